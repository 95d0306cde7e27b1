//! The parts of the Helm chart that describe settings.

use std::fmt::Write as _;

use super::{Kind, RETIRED, Row, TABLE};

const SCHEMA: &str = "deploy/helm/carillon/values.schema.json";

/// The lines before and after the generated part.
const BEGIN: &str =
    "      \"$comment\": \"The properties are made from the table of settings: change them there.\",\n";
const END: &str = "\n      }\n";

/// Settings that the chart sets itself, in its file or as a variable, and those that contradict them. A test
/// of the chart compares them.
const OF_THE_CHART: &[&str] = &[
    "admin-addr",
    "admin-token-file",
    "advertise-addr",
    "announce-client-addr",
    "app-password-file",
    "client-addr",
    "cluster-facade",
    "cluster-secret-file",
    "data-dir",
    "drain-ms",
    "expect",
    "link-cert-file",
    "link-key-file",
    "machine",
    "metrics-allow-anonymous",
    "name",
    "password-file",
    "peer-addr",
    "peer-ca-file",
    "peer-cert-file",
    "peer-cert-name",
    "peer-key-file",
    "peers",
    "previous-app-password-file",
    "previous-cluster-secret-file",
    "previous-password-file",
    "sentinel-addr",
    "tls-addr",
    "tls-cert-file",
    "tls-key-file",
    "tls-only",
];

fn schema_of(row: &Row) -> String {
    let with_unit = |min: u64, max: u64, units: &str| {
        format!(
            r#"{{ "type": ["integer", "string"], "minimum": {min}, "maximum": {max}, "pattern": "^[0-9]+([.][0-9]+)? ?{units}$" }}"#
        )
    };
    match row.kind {
        Kind::Bool => r#"{ "type": "boolean" }"#.to_owned(),
        Kind::Number { min, max } if row.unit_ms().is_some() => with_unit(min, max, "(ms|s|sec|m|min|h)"),
        Kind::Number { min, max } => {
            format!(r#"{{ "type": "integer", "minimum": {min}, "maximum": {max} }}"#)
        }
        Kind::Bytes { min, max } => with_unit(min, max, "([kKmMgG]|[kKmMgGtT][iI])?[bB]?"),
        Kind::Choice(words) => format!("{{ \"enum\": {words:?} }}"),
        Kind::Addr | Kind::Path | Kind::Text(_) => r#"{ "type": "string" }"#.to_owned(),
        Kind::List(_) => r#"{ "type": ["array", "string"], "items": { "type": "string" } }"#.to_owned(),
    }
}

fn properties() -> String {
    let mut text = "      \"properties\": {".to_owned();
    let rows = TABLE.iter().filter(|row| row.is_of_node() && !OF_THE_CHART.contains(&row.name));
    let known = rows.map(|row| (row.name, schema_of(row)));
    // Values of earlier versions are still accepted. The node reports that they have no effect.
    let retired =
        RETIRED.iter().map(|row| (row.name, r#"{ "$comment": "Has no effect any more." }"#.to_owned()));
    let mut all: Vec<_> = known.chain(retired).collect();
    all.sort();
    for (at, (name, schema)) in all.iter().enumerate() {
        let comma = if at == 0 { "" } else { "," };
        let _ = write!(text, "{comma}\n        \"{name}\": {schema}");
    }
    text
}

#[test]
fn what_is_written_in_the_charts_schema_matches_the_settings_table() {
    for name in OF_THE_CHART {
        assert!(super::row(name).is_some(), "there is no setting {name}");
    }
    let written = std::fs::read_to_string(carillon_pages::file(SCHEMA)).expect("the schema");
    let (head, rest) = written.split_once(BEGIN).expect("the comment");
    let (_, tail) = rest.split_once(END).expect("the end of the properties");
    carillon_pages::assert_is(SCHEMA, &format!("{head}{BEGIN}{}{END}{tail}", properties()));
}

#[test]
fn what_is_written_about_live_settings_in_the_chart_matches_the_table() {
    let live: Vec<_> =
        TABLE.iter().filter(|row| row.is_live).map(|row| format!("- {}\n", row.name)).collect();
    let head =
        "# The settings that a running node applies. broker/config/src/chart.rs generates this file.\n";
    carillon_pages::assert_is("deploy/helm/carillon/live-settings.yaml", &format!("{head}{}", live.concat()));
}
