//! Formats settings: the effective ones, a sample file, and the reference.

use std::fmt::Write as _;

use super::{Configuration, Group, Kind, Row, Settings, TABLE, Value};

/// Width of comments in the sample file.
const COLUMNS: usize = 100;

const SAMPLE_HEAD: &str = "\
# All settings of `carillon serve --config FILE`, with their defaults. Flags take precedence over environment variables, and
# those over this file. `carillon check --config FILE` validates the file and prints the source of each value. A node reloads
# the file when it changes and at SIGHUP. Generated from the table of settings.
";

const REFERENCE_HEAD: &str = "\
# Settings

Most installations set only addresses and secrets. You can give each setting in three ways. A flag overrides a variable, which overrides the file:

| as | example |
|---|---|
| a flag | `--recent-ms 30s` |
| a variable; an empty one counts as not set | `CARILLON_RECENT_MS=30s` |
| a line in the TOML file of `--config`. In Helm, a key under `settings` | `recent-ms = \"30s\"` |

`carillon check` takes the same settings as a node, and prints each value with its source. Run it before you restart a node.
[The sample file](../deploy/carillon.toml) and `carillon serve --help` give all ranges, and the reason for each default.

| kind of value | examples |
|---|---|
| size | `256MiB`, `256Mi`, `256mb`, `1.5Gi`. A number without a unit is bytes, and `256m` is 256 million, as in Redis |
| time | `500ms`, `15s`, `10m`, `1h`. A number without a unit has the unit that ends the setting's name |
| switch | `true`, `yes`, `on`, `1`, and `false`, `no`, `off`, `0`. The flag alone means `true` |
| list of addresses | `a:7379,b:7379`. Spaces, semicolons and a JSON list work, too |
| address to listen on | `0.0.0.0:6379`, `[::1]:6379`, `localhost:6379` |

A node does not do a shell's work. It refuses a value that still has its quotes, a leading `~`, or a variable such as `$(POD_IP)`, because env files and
manifests pass these on as they are. If a folder really has such a name, write `./~`. A password can contain these signs, so it is refused only if all of it is `$(…)` or `${…}`.

A node reloads its file when it changes, and at SIGHUP. Settings marked **live** then take effect, and replace values of CONFIG SET. For the others, the log
asks for a restart. If the file is invalid, the node keeps all its present values.

Files with secrets, certificates and users are reloaded, too. They can be UTF-8 or UTF-16, and white space around a password or token does not count.
Some of these settings list a variable, such as `CARILLON_PASSWORD`, which holds the secret itself instead of a path. A node reads such a variable
only at its start, and prefers the file if you give both.

<!-- broker/config/src/table.rs generates this page. -->
";

impl Configuration {
    /// The effective settings as a configuration file, with their sources. Omits contents that a program has
    /// provided.
    pub fn to_toml(&self) -> String {
        self.toml_of(Row::get)
    }

    /// The same for output: without the names of missing files that may be their secret contents.
    pub fn to_shown_toml(&self) -> String {
        self.toml_of(Row::get_for_output)
    }

    fn toml_of(&self, get: fn(&Row, &Settings) -> Value) -> String {
        let mut lines = Vec::new();
        for group in Group::ALL {
            lines.push((format!("# {}", group.heading()), None));
            for (row, _, origin) in self.rows().filter(|(row, _, _)| row.group == group && row.is_of_node()) {
                let (value, origin) = (get(row, &self.settings), origin.of(row).to_string());
                lines.push(match row.kind.toml(&value) {
                    Some(text) => (format!("{} = {text}", row.name), Some(origin)),
                    None if value == Value::Unset => (format!("# {} is not set", row.name), None),
                    None => (format!("# {} is {}", row.name, row.kind.show(&value)), Some(origin)),
                });
            }
        }
        let is_aligned = |width: &usize| *width <= COLUMNS / 2;
        let widths =
            lines.iter().filter(|(_, origin)| origin.is_some()).map(|(line, _)| line.chars().count());
        let width = widths.filter(is_aligned).max().unwrap_or_default();
        let mut text = String::new();
        for (line, origin) in lines {
            // Writing to a string cannot fail.
            let _ = match origin {
                Some(origin) => writeln!(text, "{line:<width$}  # {}", origin.escape_debug()),
                None => writeln!(text, "{line}"),
            };
        }
        text
    }
}

/// A sample configuration file: every setting is a comment with its default.
pub fn sample() -> String {
    let defaults = Settings::default();
    let mut text = SAMPLE_HEAD.to_owned();
    for group in Group::ALL {
        let _ = write!(text, "\n#\n# {}\n#\n", group.heading());
        for row in group.rows() {
            let mut about = row.help().to_owned();
            if let Some(why) = row.why {
                let _ = write!(about, " Reason for the default: {why}.");
            }
            let _ = write!(about, " Allowed: {}.", row.allowed());
            if row.is_live {
                about.push_str(" Can change at run time.");
            }
            text.push('\n');
            for line in wrapped(&about) {
                let _ = writeln!(text, "# {line}");
            }
            let value = row.kind.toml(&row.get(&defaults)).unwrap_or_else(|| example(row));
            let _ = writeln!(text, "#{} = {value}", row.name);
        }
    }
    text
}

/// An example for a setting without a default.
fn example(row: &Row) -> String {
    match row.kind {
        Kind::Bool => "true".to_owned(),
        Kind::Number { min, .. } | Kind::Bytes { min, .. } => min.to_string(),
        Kind::List(_) => format!("[\"{}\"]", row.kind.value_name()),
        _ => format!("\"{}\"", row.kind.value_name()),
    }
}

fn wrapped(text: &str) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in text.split(' ') {
        let last = lines.last().map_or(0, |line| line.chars().count());
        if last > 0 && last + 1 + word.chars().count() > COLUMNS {
            lines.push(String::new());
        }
        if let Some(line) = lines.last_mut() {
            if !line.is_empty() {
                line.push(' ');
            }
            line.push_str(word);
        }
    }
    lines
}

/// The reference of all settings, in Markdown.
pub fn reference() -> String {
    let defaults = Settings::default();
    let mut text = REFERENCE_HEAD.to_owned();
    let (shared, own): (Vec<_>, _) =
        TABLE.iter().filter(|row| row.is_of_sidecar()).partition(|row| row.is_of_node());
    let of_node = Group::ALL.map(|group| (group.heading(), group.rows().collect()));
    for (heading, rows) in of_node.into_iter().chain([("Sidecar", own)]) {
        let _ = write!(text, "\n## {heading}\n\n");
        text.push_str("| setting | default | meaning |\n|---|---|---|\n");
        for row in rows {
            let default = row.show(&defaults);
            let default = if default.is_empty() { default } else { format!("`{default}`") };
            let contents = row.contents_variable().map_or_default(|name| format!(", `{name}`"));
            let allowed = row.narrowed.map_or_default(|values| format!(" Allowed: {values}."));
            let live = if row.is_live { " **Live.**" } else { "" };
            let cells =
                [format!("`--{}`{contents}", row.name), default, format!("{}{allowed}{live}", row.help())];
            let _ = writeln!(text, "| {} |", cells.map(|cell| cell.replace('|', "\\|")).join(" | "));
        }
    }
    let shared = shared.iter().map(|row| format!("`--{}`", row.name)).collect::<Vec<_>>().join(", ");
    let _ = writeln!(
        text,
        "\n[A sidecar](CONNECTING.md#the-sidecar) also takes {shared}. It reads its settings only at its start, but reloads certificates and passwords."
    );
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_about_the_settings_matches_their_table() {
        carillon_pages::assert_is("docs/SETTINGS.md", &reference());
        carillon_pages::assert_is("deploy/carillon.toml", &sample());
    }

    #[test]
    fn the_sample_file_contains_the_defaults() {
        let with_defaults: Vec<String> = sample()
            .lines()
            .filter(|line| !line.starts_with("# "))
            .map(|line| line.trim_start_matches('#').to_owned())
            .filter(|line| {
                let name = line.split(' ').next().unwrap_or_default();
                super::super::row(name).is_some_and(|row| row.get(&Settings::default()) != Value::Unset)
            })
            .collect();
        let text = with_defaults.join("\n").replace("[\"HOST:PORT\"]", "[]");
        let read = Configuration::from_toml(&text).expect("is right");
        assert_eq!(read.settings, Settings::default());
        assert!(with_defaults.len() > TABLE.len() / 2, "{with_defaults:?}");
        for row in TABLE.iter().filter(|row| row.is_of_node()) {
            assert!(sample().contains(&format!("\n#{} = ", row.name)), "{}", row.name);
        }
    }

    #[test]
    fn printed_settings_name_their_sources_and_round_trip() {
        let text = "payload-bytes-max = 100000\nlog-level = 'info,x=debug'\npeers = []\nname = 'ä\"\\b'";
        let configuration = Configuration::from_toml(text).expect("is right");
        let printed = configuration.to_toml();
        assert!(printed.contains("payload-bytes-max = 100000"), "{printed}");
        for line in ["# carillon.toml:1\n", "# default\n", "# peer-addr is not set\n", "\"32MiB\""] {
            assert!(printed.contains(line), "no {line} in {printed}");
        }
        assert_eq!(Configuration::from_toml(&printed).expect("is right").settings, configuration.settings);
    }
}
