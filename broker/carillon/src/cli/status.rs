//! `carillon status`, `carillon nodes` and `carillon drain`. They use the admin port of a running node.

use std::{fmt::Write as _, process::ExitCode};

use carillon_trace::{
    doctor::{Finding, counted, of_cluster},
    escaped,
};
use clap::Args;
use serde_json::Value;

use super::{AdminSettings, ask};

/// Settings of `carillon status` and `carillon nodes`.
#[derive(Args, Clone, Debug)]
pub struct StatusSettings {
    /// Show the internals, too: ids, epochs, leases and links.
    #[arg(long)]
    pub wide: bool,
    /// The node.
    #[command(flatten)]
    pub admin: AdminSettings,
}

/// Prints the status of a node and its cluster.
pub fn status(settings: &StatusSettings) -> ExitCode {
    show(&settings.admin, "/nodes", |status| {
        if status["role"] == "sidecar" {
            return sidecar_summary(status);
        }
        let table = if is_single_node(status) { String::new() } else { nodes_table(status, settings.wide) };
        format!("{}\n{}\n{table}", verdict(status), summary(status, settings.wide))
    })
}

/// A member of a cluster has no role at first either, but then it is not in the view.
fn is_single_node(status: &Value) -> bool {
    status["role"].is_null() && status["in_view"] == true
}

/// Prints the nodes of a cluster. With `--wide`, the verdict goes to standard error, because scripts read that table.
pub fn nodes(settings: &StatusSettings) -> ExitCode {
    show(&settings.admin, "/nodes", |status| {
        if status["role"] == "sidecar" {
            return "This is a sidecar, which does not know the cluster; ask a node.".to_owned();
        }
        if settings.wide {
            eprint!("{}", verdict(status));
            return nodes_table(status, true);
        }
        format!("{}\n{}", verdict(status), nodes_table(status, false))
    })
}

fn members(status: &Value) -> impl Iterator<Item = &Value> {
    status["members"].as_array().into_iter().flatten()
}

/// Healthy, or what is wrong; then a line for each further trouble.
fn verdict(status: &Value) -> String {
    let mut troubles = of_cluster(status, |_| false);
    troubles.sort_by_key(|trouble| trouble.is_note);
    let serving = members(status).filter(|member| member["status"]["condition"] == "serving").count();
    let start = match troubles.first() {
        Some(first) if !first.is_note || status["condition"] != "serving" => "Not healthy: ".to_owned(),
        _ if is_single_node(status) => "Healthy: this node serves.\n".to_owned(),
        _ => format!("Healthy: the cluster serves with {}.\n", counted(serving, "node")),
    };
    troubles.iter().fold(start, |lines, Finding { seen, advice, .. }| {
        lines + &escaped(&format!("{seen} {advice}")) + "\n"
    })
}

/// Drains a node.
pub fn drain(settings: &AdminSettings) -> ExitCode {
    match ask(settings, "/drain", Some("")) {
        Ok(answer) => {
            super::print_line("the node disconnects its clients, leaves the view and stops");
            for warning in answer.lines().skip(1) {
                super::print_line(&escaped(warning));
            }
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
    super::print_line(if settings.json { escaped(&body) } else { form(&status) }.trim_end());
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
        Value::String(text) => escaped(text),
        other => escaped(&other.to_string()),
    }
}

fn sidecar_summary(status: &Value) -> String {
    let counts = |name: &str| {
        let seen = status[name].as_object().into_iter().flatten().filter(|(_, count)| **count != 0);
        let seen: Vec<_> = seen.map(|(label, count)| escaped(&format!("{count} {label}"))).collect();
        if seen.is_empty() { "none".to_owned() } else { seen.join(", ") }
    };
    let lines = [
        ("sidecar", format!("version {}", text(&status["version"]))),
        ("condition", escaped(status["problem"].as_str().unwrap_or("a node answers"))),
        ("to", text(&status["to"])),
        ("keys at", text(&status["keys_at"])),
        ("redis", text(&status["redis"])),
        ("clients", text(&status["clients"])),
        ("moves", counts("moves")),
        ("closed", counts("closed")),
    ];
    let silent_redis = status["redis"]
        .as_str()
        .filter(|state| state.starts_with("silent"))
        .map(|state| format!("the Redis is {state}"));
    let verdict = match status["problem"].as_str().or(silent_redis.as_deref()) {
        Some(problem) => format!("Not healthy: {}.", escaped(problem)),
        None => "Healthy: this sidecar reaches a node.".to_owned(),
    };
    format!("{verdict}\n\n{}", lines.map(|(label, value)| format!("{label:<10} {value}\n")).concat())
}

fn summary(status: &Value, is_wide: bool) -> String {
    let mut lines = String::new();
    let mut line = |label: &str, value: String| {
        let _ = writeln!(lines, "{label:<10} {value}");
    };
    line("node", format!("{}, version {}", text(&status["name"]), text(&status["version"])));
    let why = status["reason"].as_str().map(|why| format!(": {}", escaped(why))).unwrap_or_default();
    line("condition", format!("{}{why}", text(&status["condition"])));
    if is_single_node(status) {
        line("cluster", "none: this node runs alone".to_owned());
    } else if is_wide {
        let leader = members(status).find(|member| member["id"] == status["leader"]);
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
                text(leader.map_or(&Value::Null, |member| &member["name"]))
            ),
        );
    }
    line("clients", format!("{} at this node", text(&status["clients"])));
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
    if let Some(release) = keys["oldest_release"].as_str() {
        line("rollback", format!("versions before {} cannot open the data folder", escaped(release)));
    }
    lines
}

/// A line for each node.
fn nodes_table(status: &Value, is_wide: bool) -> String {
    let columns = |member| {
        if is_wide { wide_columns(member, status).to_vec() } else { plain_columns(member, status).to_vec() }
    };
    let mut rows: Vec<Vec<_>> =
        vec![columns(&Value::Null).into_iter().map(|(title, _)| title.to_owned()).collect()];
    rows.extend(members(status).map(|member| columns(member).into_iter().map(|(_, cell)| cell).collect()));
    let widths: Vec<usize> = (0..rows[0].len())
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

fn plain_columns(member: &Value, status: &Value) -> [(&'static str, String); 6] {
    let own = &member["status"];
    [
        ("NAME", text(&member["name"])),
        ("STATE", if own.is_null() { "unreachable".to_owned() } else { text(&own["condition"]) }),
        (
            "ROLE",
            if own["condition"] == "serving" { role_of(member, &status["leader"]) } else { "-" }.to_owned(),
        ),
        ("CLIENTS", text(&own["clients"])),
        ("VERSION", text(&own["version"])),
        ("ADDRESS", text(&member["addr"])),
    ]
}

/// Round trip, unacknowledged messages and link are those of the asked node.
fn wide_columns(member: &Value, status: &Value) -> [(&'static str, String); 12] {
    let own = &member["status"];
    let link = match member["link_up"].as_bool() {
        None => "-",
        Some(true) if own.is_null() => "silent",
        Some(true) => "up",
        Some(false) => "down",
    };
    [
        ("ID", text(&member["id"])),
        ("NAME", text(&member["name"])),
        ("ADDRESS", text(&member["addr"])),
        ("VERSION", text(&own["version"])),
        ("IN VIEW", if member["in_view"] == true { "yes" } else { "no" }.to_owned()),
        ("EPOCH", text(&own["epoch"])),
        ("ROLE", role_of(member, &status["leader"]).to_owned()),
        ("LEASE ms", text(&own["lease_ms_left"])),
        ("CLIENTS", text(&own["clients"])),
        ("LINK", link.to_owned()),
        ("RTT µs", text(&member["rtt_us"])),
        ("UNACKED", text(&member["lag"])),
    ]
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
        let shown = [verdict(&status), summary(&status, true), nodes_table(&status, false)].concat();
        assert!(!shown.chars().any(|symbol| symbol.is_control() && symbol != '\n'), "{shown:?}");
        assert!(shown.contains("a\\u001b]0;owned"), "{shown}");
        let body = escaped(&status.to_string());
        assert!(!body.contains(char::is_control), "{body:?}");
        assert_eq!(serde_json::from_str::<Value>(&body).expect("JSON as before"), status);
    }

    #[test]
    fn dead_nodes_and_a_lost_majority_do_not_look_healthy() {
        let member = |name| json!({"name": name, "in_view": true, "voter": true, "link_up": true, "status": {"condition": "serving"}});
        let members = ["a", "b", "c"].map(member);
        let mut status = json!({"name": "a", "role": "leader", "condition": "serving", "members": members});
        assert_eq!(verdict(&status), "Healthy: the cluster serves with 3 nodes.\n");
        status["members"][1]["status"].take();
        assert!(
            verdict(&status).starts_with(
                "Not healthy: b does not answer. Start it, or read its log.\nOne more lost node"
            )
        );
        assert!(nodes_table(&status, false).contains("b     unreachable"));
        (status["condition"], status["reason"]) = (json!("entering"), json!("no lease"));
        assert!(verdict(&status).starts_with(
            "Not healthy: a does not serve, so what it knows of other nodes can be outdated: no lease."
        ));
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
            nodes_table(&status, true),
            "ID  NAME  ADDRESS  VERSION  IN VIEW  EPOCH  ROLE    LEASE ms  CLIENTS  LINK  RTT µs  UNACKED\n\
             1   a     a:1      0.1.0    yes      7      leader  2400      3        up    -       -\n\
             14  bee   bee:1    -        no       -      voter   -         -        down  80      3\n"
        );
    }
}
