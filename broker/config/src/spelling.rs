//! Reads a value as people and their templates write it, for the strict parser of its [`Kind`].

use std::net::{AddrParseError, SocketAddr};

use super::{Given, Kind, Row, forms::begins_with_ipv6, quantity};

const ON: [&str; 4] = ["true", "yes", "on", "1"];
const OFF: [&str; 4] = ["false", "no", "off", "0"];

/// The same value in the one spelling that [`Kind::parse`] takes. An invalid value stays invalid.
pub(super) fn plain(row: &Row, given: &Given) -> Given {
    let list = |entries: Vec<&str>| {
        let mut plain: Vec<_> = entries.iter().map(|entry| single(row, entry)).collect();
        if row.name == "client-addr" {
            // As in the default: a client's `localhost` can be either address.
            for addr in entries.into_iter().filter_map(port_of_localhost).map(|port| format!("[::1]:{port}"))
            {
                if !plain.contains(&addr) {
                    plain.push(addr);
                }
            }
        }
        Given::List(plain)
    };
    match (row.kind, given) {
        // A path may begin or end with a space.
        (Kind::Path, _) | (_, Given::Contents(_)) => given.clone(),
        (_, Given::List(entries)) => list(entries.iter().map(String::as_str).collect()),
        (Kind::List(_), Given::Text(text)) => list(entries(row, text)),
        (_, Given::Text(text)) => Given::Text(single(row, text)),
    }
}

fn single(row: &Row, text: &str) -> String {
    let mut text = text.trim();
    if matches!(row.name, "peers" | "peer-addr" | "advertise-addr") {
        text = text.trim_start_matches("udp://").trim_start_matches("quic://");
    }
    let word = text.to_ascii_lowercase();
    match row.kind {
        Kind::Bool if ON.contains(&&*word) => true.to_string(),
        Kind::Bool if OFF.contains(&&*word) => false.to_string(),
        Kind::Choice(_) => word,
        Kind::Number { .. } => {
            let time = row.unit_ms().and_then(|unit_ms| quantity::parse_time(text, unit_ms));
            time.map_or(word, |number| number.to_string())
        }
        _ if matches!(row.kind, Kind::Addr) || row.name == "client-addr" => {
            parse_addr(text).map_or(word, |addr| addr.to_string())
        }
        _ => text.to_owned(),
    }
}

/// Parses an IP address with its port. `localhost` stands for 127.0.0.1.
pub fn parse_addr(text: &str) -> Result<SocketAddr, AddrParseError> {
    port_of_localhost(text).map_or_else(|| text.parse(), |port| format!("127.0.0.1:{port}").parse())
}

fn port_of_localhost(text: &str) -> Option<&str> {
    let (host, port) = text.trim().split_once(':')?;
    host.eq_ignore_ascii_case("localhost").then_some(port)
}

/// Splits at commas, semicolons and white space. An empty entry stays, and is refused: it often stands for a variable that is
/// not set, and a shorter list of peers would form a smaller cluster.
pub(super) fn entries<'a>(row: &Row, text: &'a str) -> Vec<&'a str> {
    // Where spaces are the only separator, a spare one is such an empty entry.
    if row.name == "peers" && !text.contains([',', ';', '\n', '"']) && text.split(' ').any(str::is_empty) {
        return text.split(' ').collect();
    }
    let text = text.trim();
    // JSON, YAML and Helm's templates put a list in brackets.
    let list = text
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
        .filter(|inner| !begins_with_ipv6(inner))
        .unwrap_or(text);
    let mut entries = Vec::new();
    for part in list.split([',', ';']).map(unquoted) {
        if part.is_empty() || part.starts_with("unix://") {
            entries.push(part);
        } else {
            entries.extend(part.split_whitespace().map(unquoted));
        }
    }
    entries
}

fn unquoted(text: &str) -> &str {
    text.trim().trim_matches(['"', '\'']).trim()
}

#[cfg(test)]
mod tests {
    use crate::{Given, Settings, Sources, row};

    fn read(name: &str, text: &str) -> Option<String> {
        let row = row(name).expect("a setting");
        row.parse(&Given::Text(text.to_owned())).map(|value| row.kind.show(&value))
    }

    #[test]
    fn the_usual_spellings_are_read() {
        for (name, texts, plain) in [
            ("clients-bytes-max", &["256Mi", "256 MB", "0.25Gi", "256MiB\n"][..], "256MiB"),
            ("recent-ms", &["15s", "15 s", "15000ms", "0.25m", " 15000"], "15000"),
            ("dead-after-s", &["600s", "10m", "10min", "600000ms"], "600"),
            ("ephemeral", &["1", "yes", "True", "ON", "true\r"], "true"),
            ("ephemeral", &["0", "No", "FALSE", "off"], "false"),
            ("log-format", &["JSON"], "json"),
            ("log-level", &["warning"], "warning"),
            ("advertise-addr", &["udp://a:1"], "a:1"),
            ("peer-addr", &["localhost:1", "udp://LocalHost:1"], "127.0.0.1:1"),
            ("client-addr", &["localhost:1", "localhost:1,[::1]:1"], "127.0.0.1:1,[::1]:1"),
            ("to", &["[::1], [::2]", "[[::1] [::2]]"], "[::1],[::2]"),
            ("to", &["unix:///a b"], "unix:///a b"),
            ("node-streams", &["a-[12], b", "[a-[12] b]", "['a-[12]', 'b']"], "a-[12],b"),
        ] {
            for text in texts {
                assert_eq!(read(name, text).as_deref(), Some(plain), "--{name} {text}");
            }
        }
    }

    #[test]
    fn every_form_of_a_list_names_the_same_peers() {
        for text in [
            "[::1]:1, b:2",
            "[::1]:1; b:2",
            "[::1]:1 b:2",
            "[::1]:1\nb:2\n",
            "udp://[::1]:1,udp://b:2",
            r#"["[::1]:1", "b:2"]"#,
            r#""[::1]:1,b:2""#,
            "[[::1]:1 b:2]",
        ] {
            assert_eq!(read("peers", text).as_deref(), Some("[::1]:1,b:2"), "{text}");
        }
    }

    #[test]
    fn an_unclear_value_is_refused() {
        for (name, texts) in [
            (
                "peers",
                &[
                    "",
                    "[]",
                    "a:1,,c:3",
                    "a:1,",
                    "a:1 b",
                    "tcp://a:1",
                    "n1=a:1",
                    "a:1|b:2",
                    "a:x",
                    ":1",
                    "a:1  c:3",
                    "a:1 b:2 ",
                    ".svc:1",
                    "a:1:1",
                    "fd00::1",
                ][..],
            ),
            ("dead-after-s", &["500ms", "1.5", "1.5s", "-1s"]),
            ("clients-max", &["15s"]),
            ("ephemeral", &["2", "maybe"]),
        ] {
            for text in texts {
                assert_eq!(read(name, text), None, "--{name} {text}");
            }
        }
    }

    #[test]
    fn a_size_that_cannot_work_is_refused_with_its_likely_unit() {
        for (name, text, likely) in [
            ("clients-bytes-max", "512", "512MiB"),
            ("recent-bytes-max", "64", "64MiB"),
            ("strings-bytes-max", "256", "256MiB"),
            ("payload-bytes-max", "512", "512KiB"),
            ("unauthenticated-input-bytes-max", "16", "16KiB"),
        ] {
            let mut sources = Sources::default();
            sources.add_flag(name, Given::Text(text.to_owned()));
            let error = sources.load().expect_err(name).to_string();
            assert!(error.ends_with(&format!("did you mean {likely}?")), "{error}");
        }
        assert_eq!(read("clients-bytes-max", "0").as_deref(), Some("0"));
        assert!(Settings::default().clients_bytes_max(512).check().is_err());
    }
}
