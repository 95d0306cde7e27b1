//! `carillon status`, `carillon nodes` and `carillon drain`. They use the admin port of a running node.

use std::{fmt::Write as _, process::ExitCode};

use serde_json::Value;

use super::{AdminSettings, ask, line};

/// Prints the status of a node and its cluster.
pub fn status(settings: &AdminSettings) -> ExitCode {
    show(settings, "/nodes", |status| {
        if status["role"] == "sidecar" {
            sidecar_summary(status)
        } else if is_single_node(status) {
            summary(status)
        } else {
            format!("{}\n{}", summary(status), nodes_table(status))
        }
    })
}

/// A member of a cluster has no role at first either, but then it is not in the view.
fn is_single_node(status: &Value) -> bool {
    status["role"].is_null() && status["in_view"] == true
}

/// Prints the nodes of a cluster. Warnings go to standard error, because scripts read the table.
pub fn nodes(settings: &AdminSettings) -> ExitCode {
    show(settings, "/nodes", |status| {
        for warning in warnings(status).into_iter().chain(troubles(status)) {
            eprintln!("carillon: {warning}");
        }
        nodes_table(status)
    })
}

/// What the table hides: a dead node stays in the view for some seconds, and without a majority the view cannot change.
fn warnings(status: &Value) -> Vec<String> {
    let members = status["members"].as_array().into_iter().flatten();
    let silent = members.filter(|member| member["in_view"] == true && member["status"].is_null());
    let own = status["reason"].as_str().map(|why| {
        let (name, why) = (text(&status["name"]), line::printable(why));
        format!("{name} does not serve, so its table can be outdated: {why}")
    });
    own.into_iter().chain(silent.map(|member| format!("{} does not answer", text(&member["name"])))).collect()
}

/// What the nodes report about themselves.
fn troubles(status: &Value) -> Vec<String> {
    let mib = |bytes: &Value| bytes.as_u64().unwrap_or_default() >> 20;
    let mut all = Vec::new();
    // A new node knows no members before it has the snapshot.
    let others =
        status["members"].as_array().into_iter().flatten().filter(|member| member["name"] != status["name"]);
    for node in [status].into_iter().chain(others.map(|member| &member["status"])) {
        let (name, keys) = (text(&node["name"]), &node["keys"]);
        all.extend(node["warnings"].as_array().into_iter().flatten().map(text));
        if let snapshot @ Value::Object(_) = &node["snapshot"] {
            let total = snapshot["total_bytes"]
                .as_u64()
                .map(|bytes| format!(" of {}", bytes >> 20))
                .unwrap_or_default();
            all.push(format!(
                "{name} receives a snapshot of the keys: {}{total} MiB",
                mib(&snapshot["bytes"])
            ));
        }
        if keys["volume_nearly_full"] == true {
            let (bytes, capacity) = (mib(&keys["bytes"]), mib(&keys["capacity"]));
            all.push(format!("the volume of {name} is nearly full: it has {bytes} MiB of keys, and can hold {capacity}; enlarge it"));
        }
    }
    // Both ends of a link report it.
    all.sort_unstable();
    all.dedup();
    all
}

/// Drains a node.
pub fn drain(settings: &AdminSettings) -> ExitCode {
    match ask(settings, "/drain", Some("")) {
        Ok(_) => {
            super::print_line("the node disconnects its clients, leaves the view and stops");
            ExitCode::SUCCESS
        }
        Err(text) => fail(&text),
    }
}

/// Prints a node's answer, as JSON or formatted. The answer can contain names that strangers chose.
pub(super) fn show(settings: &AdminSettings, path: &str, form: impl Fn(&Value) -> String) -> ExitCode {
    let answer = ask(settings, path, None).and_then(|body| {
        let status =
            serde_json::from_str(&body).map_err(|error| format!("the answer is not JSON: {error}"))?;
        Ok((body, status))
    });
    let (body, status): (_, Value) = match answer {
        Ok(answer) => answer,
        Err(text) => return fail(&text),
    };
    super::print_line(if settings.json { escape_json(&body) } else { form(&status) }.trim_end());
    // Only a sidecar has this field.
    if status["mistake"].is_string() { ExitCode::FAILURE } else { ExitCode::SUCCESS }
}

pub(super) fn fail(text: &str) -> ExitCode {
    eprintln!("carillon: {text}");
    ExitCode::FAILURE
}

/// Formats a value on one line, without control characters.
pub(super) fn text(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => line::printable(text),
        other => line::printable(&other.to_string()),
    }
}

/// JSON strings may contain control characters from U+007F to U+009F, which terminals execute: escape them.
fn escape_json(body: &str) -> String {
    body.chars().fold(String::with_capacity(body.len()), |mut escaped, symbol| {
        if symbol.is_control() && !symbol.is_ascii_whitespace() {
            let _ = write!(escaped, "\\u{:04x}", u32::from(symbol));
        } else {
            escaped.push(symbol);
        }
        escaped
    })
}

fn sidecar_summary(status: &Value) -> String {
    let counts = |name: &str| {
        let seen = status[name].as_object().into_iter().flatten().filter(|(_, count)| **count != 0);
        let seen: Vec<_> = seen.map(|(label, count)| line::printable(&format!("{count} {label}"))).collect();
        if seen.is_empty() { "none".to_owned() } else { seen.join(", ") }
    };
    let lines = [
        ("sidecar", format!("version {}", text(&status["version"]))),
        ("condition", line::printable(status["problem"].as_str().unwrap_or("a node answers"))),
        ("to", text(&status["to"])),
        ("keys at", text(&status["keys_at"])),
        ("redis", text(&status["redis"])),
        ("clients", text(&status["clients"])),
        ("moves", counts("moves")),
        ("closed", counts("closed")),
    ];
    lines.map(|(label, value)| format!("{label:<10} {value}\n")).concat()
}

fn summary(status: &Value) -> String {
    let mut lines = String::new();
    let mut line = |label: &str, value: String| {
        let _ = writeln!(lines, "{label:<10} {value}");
    };
    let id = if is_single_node(status) { String::new() } else { format!(" (id {})", text(&status["node"])) };
    line("node", format!("{}{id}, version {}", text(&status["name"]), text(&status["version"])));
    let why = status["reason"].as_str().map(|why| format!(": {}", line::printable(why))).unwrap_or_default();
    line("condition", format!("{}{why}", text(&status["condition"])));
    if is_single_node(status) {
        line("cluster", "none: this node runs alone".to_owned());
    } else {
        line("cluster", text(&status["cluster_id"]));
        line(
            "view",
            format!("epoch {}, lease for {} ms more", text(&status["epoch"]), text(&status["lease_ms_left"])),
        );
        line(
            "raft",
            format!(
                "{}, term {}, leader {}",
                text(&status["role"]),
                text(&status["term"]),
                text(&status["leader"])
            ),
        );
    }
    for foreign in status["foreign_clusters"].as_array().into_iter().flatten() {
        let [name, addr, id] = ["name", "addr", "cluster_id"].map(|field| text(&foreign[field]));
        line("WARNING", format!("{name} at {addr} belongs to another cluster: {id}"));
    }
    if let Some(host) = status["critical_host"].as_str().map(line::printable) {
        let advice = "the cluster stops if it fails; move voters to other hosts, one at a time";
        line("WARNING", format!("a majority depends on the host {host}: {advice}"));
    }
    for trouble in troubles(status) {
        line("WARNING", trouble);
    }
    line("clients", text(&status["clients"]));
    let keys = &status["keys"];
    line(
        "keys",
        format!(
            "{} streams with {} entries, {} strings, {} bytes; {} readers wait for entries",
            text(&keys["streams"]),
            text(&keys["entries"]),
            text(&keys["strings"]),
            text(&keys["bytes"]),
            text(&keys["readers"])
        ),
    );
    lines
}

/// A line for each node. Round trip, unacknowledged messages and link are those of the asked node.
fn nodes_table(status: &Value) -> String {
    let header = [
        "ID", "NAME", "ADDRESS", "VERSION", "IN VIEW", "EPOCH", "ROLE", "LEASE ms", "CLIENTS", "LINK",
        "RTT µs", "UNACKED",
    ];
    let mut rows = vec![header.map(str::to_owned).to_vec()];
    for member in status["members"].as_array().into_iter().flatten() {
        let own = &member["status"];
        let link = match member["link_up"].as_bool() {
            None => "-",
            Some(true) => "up",
            Some(false) => "down",
        };
        rows.push(vec![
            text(&member["id"]),
            text(&member["name"]),
            text(&member["addr"]),
            text(&own["version"]),
            if member["in_view"] == true { "yes" } else { "no" }.to_owned(),
            text(&own["epoch"]),
            role_of(member, &status["leader"]).to_owned(),
            text(&own["lease_ms_left"]),
            text(&own["clients"]),
            link.to_owned(),
            text(&member["rtt_us"]),
            text(&member["lag"]),
        ]);
    }
    let widths: Vec<usize> = (0..header.len())
        .map(|column| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or_default())
        .collect();
    let mut table = String::new();
    for row in rows {
        let cells: Vec<String> =
            row.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}")).collect();
        let _ = writeln!(table, "{}", cells.join("  ").trim_end());
    }
    table
}

/// A node's role in Raft, as seen by the asked node.
fn role_of(member: &Value, leader: &Value) -> &'static str {
    match member["voter"].as_bool() {
        None => "-",
        Some(_) if member["id"] == *leader => "leader",
        Some(true) => "voter",
        Some(false) => "learner",
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn names_from_the_network_are_escaped() {
        let name = "a\u{1b}]0;owned\u{7}\u{9b}2J\nb";
        let status = json!({"name": name, "critical_host": name, "members": [{"id": 1, "name": name}]});
        let shown = format!("{}{}", summary(&status), nodes_table(&status));
        assert!(!shown.chars().any(|symbol| symbol.is_control() && symbol != '\n'), "{shown:?}");
        assert!(shown.contains("a\\u{1b}]0;owned"), "{shown}");
        let body = escape_json(&status.to_string());
        assert!(!body.contains(char::is_control), "{body:?}");
        assert_eq!(serde_json::from_str::<Value>(&body).expect("JSON as before"), status);
    }

    #[test]
    fn dead_nodes_and_a_lost_majority_do_not_look_healthy() {
        let mut status = json!({"name": "a", "reason": null, "members": [
            {"name": "a", "in_view": true, "status": {}},
            {"name": "b", "in_view": true, "status": null},
            {"name": "c", "in_view": false, "status": null},
        ]});
        assert_eq!(warnings(&status), ["b does not answer"]);
        status["reason"] = json!("no lease");
        assert_eq!(warnings(&status)[0], "a does not serve, so its table can be outdated: no lease");
    }

    #[test]
    fn nodes_are_printed_in_columns() {
        let status = json!({
            "leader": 1,
            "members": [
                {
                    "id": 1, "name": "a", "addr": "a:1", "in_view": true, "voter": true, "link_up": true,
                    "status": {"version": "0.1.0", "epoch": 7, "lease_ms_left": 2400, "clients": 3},
                },
                {
                    "id": 14, "name": "bee", "addr": "bee:1", "in_view": false, "voter": true, "link_up": false,
                    "rtt_us": 80, "lag": 3, "status": null,
                },
            ],
        });
        assert_eq!(
            nodes_table(&status),
            "ID  NAME  ADDRESS  VERSION  IN VIEW  EPOCH  ROLE    LEASE ms  CLIENTS  LINK  RTT µs  UNACKED\n\
             1   a     a:1      0.1.0    yes      7      leader  2400      3        up    -       -\n\
             14  bee   bee:1    -        no       -      voter   -         -        down  80      3\n"
        );
    }
}
