//! The types of the settings for programs in JavaScript.

use std::fmt::Write as _;

use super::{Kind, Row, Settings, TABLE};

const HEAD: &str = "\
// Generated from the table in `broker/config/src/table.rs`.

/** The settings of a node in this process. They are those of the broker, in the spelling of JavaScript. */
export interface BrokerSettings {
";

fn type_of(row: &Row) -> String {
    let is_contents = row.contents_variable().is_some();
    match row.kind {
        Kind::Bool => "boolean".to_owned(),
        Kind::Number { .. } if row.unit_ms().is_none() => "number".to_owned(),
        Kind::Number { .. } | Kind::Bytes { .. } => "number | string".to_owned(),
        Kind::Choice(words) => words.iter().map(|word| format!("'{word}'")).collect::<Vec<_>>().join(" | "),
        Kind::Path if is_contents => "string | Uint8Array".to_owned(),
        Kind::Addr | Kind::Path | Kind::Text(_) => "string".to_owned(),
        Kind::List(_) => "string | readonly string[]".to_owned(),
    }
}

/// Converts `lease-ms` to `leaseMs`.
fn name(row: &Row) -> String {
    let mut words = row.name.split('-');
    let first = words.next().unwrap_or_default().to_owned();
    words.fold(first, |name, word| name + &word[..1].to_uppercase() + &word[1..])
}

fn types() -> String {
    let mut text = HEAD.to_owned();
    for row in TABLE.iter().filter(|row| row.is_of_node()) {
        let help = row.help().split_whitespace().collect::<Vec<_>>().join(" ");
        let help = TABLE.iter().fold(help, |help, other| {
            help.replace(&format!("`--{}`", other.name), &format!("`{}`", name(other)))
        });
        let default = match row.show(&Settings::default()) {
            _ if matches!(row.name, "client-addr" | "admin-addr") => {
                " Without it, there is no such port.".to_owned()
            }
            default if default.is_empty() => String::new(),
            default => format!(" Default: `{default}`."),
        };
        let _ = writeln!(text, "  /** {help}{default} */\n  {}?: {};", name(row), type_of(row));
    }
    text + "}\n"
}

#[test]
fn what_is_written_for_javascript_matches_the_settings() {
    carillon_pages::assert_is("client/node/src/settings.ts", &types());
}
