//! `carillon status` and `carillon nodes`. They use the admin port of a running node.

use std::{collections::BTreeMap, fmt::Write as _, process::ExitCode};

use carillon_status::{Diagnosis, KeysStatus, MemberStatus, NodeStatus, SidecarStatus, Stage, Status};
use carillon_trace::{doctor::counted, escaped};
use clap::Args;
use serde::de::DeserializeOwned;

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

/// Prints the status of a node and its cluster, or of a sidecar.
pub fn status(settings: &StatusSettings) -> ExitCode {
    exit_code(show(&settings.admin, "/nodes", |status| match status {
        Status::Sidecar(sidecar) => format!("{}\n{}", sidecar_verdict(sidecar), sidecar_summary(sidecar)),
        Status::Node(node) => {
            let table = if is_single_node(node) { String::new() } else { nodes_table(node, settings.wide) };
            format!("{}\n{}\n{table}", verdict(node), summary(node, settings.wide))
        }
    }))
}

/// Prints the nodes of a cluster. With `--wide`, the verdict goes to standard error, because scripts read that table.
pub fn nodes(settings: &StatusSettings) -> ExitCode {
    exit_code(show(&settings.admin, "/nodes", |status| match status {
        Status::Sidecar(_) => "This is a sidecar, which does not know the cluster; ask a node.".to_owned(),
        Status::Node(node) if settings.wide => {
            eprint!("{}", verdict(node));
            nodes_table(node, true)
        }
        Status::Node(node) => format!("{}\n{}", verdict(node), nodes_table(node, false)),
    }))
}

/// Of all troubles, only a mistake in the settings of a sidecar changes it.
fn exit_code(status: Result<Status, String>) -> ExitCode {
    match status {
        Ok(Status::Sidecar(sidecar)) if sidecar.mistake.is_some() => ExitCode::FAILURE,
        Ok(_) => ExitCode::SUCCESS,
        Err(text) => fail(&text),
    }
}

/// A member has no part about its cluster at first either, but then it is not in the view.
fn is_single_node(node: &NodeStatus) -> bool {
    node.cluster.is_none() && node.in_view
}

fn verdict(node: &NodeStatus) -> String {
    let serving = node.members().iter().filter(|member| member.serves()).count();
    let start = match node.healthy {
        Some(true) if is_single_node(node) => "Healthy: this node serves.\n".to_owned(),
        Some(true) => format!("Healthy: the cluster serves with {}.\n", counted(serving, "node")),
        _ => "Not healthy: ".to_owned(),
    };
    start + &lines(node.troubles.as_deref().unwrap_or_default())
}

fn sidecar_verdict(sidecar: &SidecarStatus) -> String {
    let start = match (sidecar.healthy, &sidecar.problem) {
        (Some(false), _) => "Not healthy: ".to_owned(),
        (_, Some(problem)) => format!("Not healthy: {}.\n", escaped(problem)),
        (_, None) => "Healthy: this sidecar reaches a node.\n".to_owned(),
    };
    start + &lines(&sidecar.troubles)
}

fn lines(troubles: &[Diagnosis]) -> String {
    troubles.iter().map(|trouble| escaped(&trouble.to_string()) + "\n").collect()
}

/// Prints a node's answer, as JSON or formatted. The answer can contain names that strangers chose.
pub(super) fn show<T: DeserializeOwned>(
    settings: &AdminSettings,
    path: &str,
    form: impl Fn(&T) -> String,
) -> Result<T, String> {
    let body = ask(settings, path, None)?;
    let answer = super::admin::parse(body.as_bytes())?;
    super::print_line(if settings.json { escaped(&body) } else { form(&answer) }.trim_end());
    Ok(answer)
}

pub(super) fn fail(text: &str) -> ExitCode {
    eprintln!("carillon: {text}");
    ExitCode::FAILURE
}

/// A value without control characters, or `-`.
fn cell(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| escaped(&value.to_string()))
}

fn labelled(lines: impl IntoIterator<Item = (&'static str, String)>) -> String {
    lines.into_iter().fold(String::new(), |mut text, (label, value)| {
        let _ = writeln!(text, "{label:<10} {}", escaped(&value));
        text
    })
}

fn sidecar_summary(sidecar: &SidecarStatus) -> String {
    let counts = |counts: &BTreeMap<String, u64>| {
        let seen = counts.iter().filter(|(_, count)| **count > 0);
        let seen: Vec<_> = seen.map(|(label, count)| format!("{count} {label}")).collect();
        if seen.is_empty() { "none".to_owned() } else { seen.join(", ") }
    };
    labelled([
        ("sidecar", format!("version {}", sidecar.version)),
        ("condition", if sidecar.problem.is_some() { "not ready" } else { "a node answers" }.to_owned()),
        ("to", sidecar.to.clone()),
        ("keys at", sidecar.keys_at.as_deref().unwrap_or("-").to_owned()),
        ("redis", sidecar.redis.as_deref().unwrap_or("-").to_owned()),
        ("clients", sidecar.clients.to_string()),
        ("moves", counts(&sidecar.moves)),
        ("closed", counts(&sidecar.closed)),
    ])
}

fn summary(node: &NodeStatus, is_wide: bool) -> String {
    let mut lines = vec![
        ("node", format!("{}, version {}", node.name, node.version)),
        ("condition", node.condition.label().to_owned()),
    ];
    if is_single_node(node) {
        lines.push(("cluster", "none: this node runs alone".to_owned()));
    } else if let Some(cluster) = node.cluster.as_ref().filter(|_| is_wide) {
        let leader = node.members().iter().find(|member| role_of(member, node) == "leader");
        let leader = leader.map_or("-", |member| &member.name);
        lines.extend([
            ("cluster", cluster.cluster_id.clone()),
            ("view", format!("epoch {}, lease for {} ms more", cluster.epoch, cluster.lease_ms_left)),
            ("raft", format!("{:?}, term {}, leader ", cluster.role, cluster.term).to_lowercase() + leader),
        ]);
    }
    let KeysStatus { streams, entries, strings, bytes, readers, oldest_release, .. } = &node.keys;
    lines.push(("clients", format!("{} at this node", node.clients)));
    lines.push((
        "keys",
        format!("{streams} streams with {entries} entries, {strings} strings, {bytes} bytes; {readers} readers wait for entries"),
    ));
    let rollback = |release| ("rollback", format!("versions before {release} cannot open the data folder"));
    labelled(lines.into_iter().chain(oldest_release.as_ref().map(rollback)))
}

/// A line for each node.
fn nodes_table(status: &NodeStatus, is_wide: bool) -> String {
    let columns = |member: &MemberStatus| {
        if is_wide { wide_columns(member, status).to_vec() } else { plain_columns(member, status).to_vec() }
    };
    let mut rows: Vec<Vec<_>> =
        vec![columns(&MemberStatus::default()).into_iter().map(|(title, _)| title.to_owned()).collect()];
    let mut members: Vec<_> = status.members().iter().collect();
    if !is_wide {
        // `carillon-2` comes before `carillon-10`.
        members.sort_by_key(|member| (member.name.len(), &member.name));
    }
    rows.extend(
        members.into_iter().map(|member| columns(member).into_iter().map(|(_, cell)| cell).collect()),
    );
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

fn plain_columns(member: &MemberStatus, status: &NodeStatus) -> [(&'static str, String); 6] {
    let own = member.answer();
    let is_serving = own.is_some_and(|own| own.condition == Stage::Serving);
    [
        ("NAME", escaped(&member.name)),
        ("STATE", own.map_or("unreachable", |own| own.condition.label()).to_owned()),
        ("ROLE", cell(is_serving.then(|| role_of(member, status)))),
        ("CLIENTS", cell(own.map(|own| own.clients))),
        ("VERSION", cell(own.map(|own| &own.version))),
        ("ADDRESS", cell(member.peer.as_ref().map(|peer| &peer.addr))),
    ]
}

/// Round trip, unacknowledged messages and link are those of the asked node.
fn wide_columns(member: &MemberStatus, status: &NodeStatus) -> [(&'static str, String); 12] {
    let (own, peer) = (member.answer(), member.peer.as_ref());
    let cluster = own.and_then(|own| own.cluster.as_ref());
    let link = peer.map(|peer| match (peer.link_up, own) {
        (true, None) => "silent",
        (true, Some(_)) => "up",
        (false, _) => "down",
    });
    [
        ("ID", cell(peer.map(|peer| peer.id))),
        ("NAME", escaped(&member.name)),
        ("ADDRESS", cell(peer.map(|peer| &peer.addr))),
        ("VERSION", cell(own.map(|own| &own.version))),
        ("IN VIEW", if member.in_view { "yes" } else { "no" }.to_owned()),
        ("EPOCH", cell(cluster.map(|cluster| cluster.epoch))),
        ("ROLE", role_of(member, status).to_owned()),
        ("LEASE ms", cell(cluster.map(|cluster| cluster.lease_ms_left))),
        ("CLIENTS", cell(own.map(|own| own.clients))),
        ("LINK", cell(link)),
        ("RTT µs", cell(peer.and_then(|peer| peer.rtt_us))),
        ("UNACKED", cell(peer.and_then(|peer| peer.lag))),
    ]
}

/// A node's role in Raft, as seen by the asked node.
fn role_of(member: &MemberStatus, status: &NodeStatus) -> &'static str {
    match &member.peer {
        None => "-",
        Some(peer) if status.cluster.as_ref().is_some_and(|cluster| cluster.leader == Some(peer.id)) => {
            "leader"
        }
        Some(peer) if peer.voter => "voter",
        Some(_) => "learner",
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn node(status: &Value) -> NodeStatus {
        serde_json::from_value::<NodeStatus>(status.clone()).expect("a status").with_verdict()
    }

    #[test]
    fn names_from_the_network_are_escaped() {
        let name = "a\u{1b}]0;owned\u{7}\u{9b}2J\nb";
        let status = json!({"name": name, "node": 1, "role": "leader", "critical_host": name, "members": [{"id": 1, "name": name}]});
        let shown =
            [verdict(&node(&status)), summary(&node(&status), true), nodes_table(&node(&status), false)]
                .concat();
        assert!(!shown.chars().any(|symbol| symbol.is_control() && symbol != '\n'), "{shown:?}");
        assert!(shown.contains("a\\u001b]0;owned"), "{shown}");
        let body = escaped(&status.to_string());
        assert!(!body.contains(char::is_control), "{body:?}");
        assert_eq!(serde_json::from_str::<Value>(&body).expect("JSON as before"), status);
    }

    #[test]
    fn dead_nodes_and_a_lost_majority_do_not_look_healthy() {
        let member = |name| json!({"name": name, "id": 1, "in_view": true, "voter": true, "link_up": true, "status": {"condition": "serving"}});
        let members = ["a", "b", "c"].map(member);
        let mut status =
            json!({"name": "a", "node": 1, "role": "leader", "condition": "serving", "members": members});
        assert_eq!(verdict(&node(&status)), "Healthy: the cluster serves with 3 nodes.\n");
        status["members"][1]["status"].take();
        assert!(
            verdict(&node(&status)).starts_with(
                "Not healthy: b does not answer. Start it, or read its log. See docs/RUNBOOKS.md#a-node-does-not-answer\nOne more lost node"
            )
        );
        assert!(nodes_table(&node(&status), false).contains("b     unreachable"));
        (status["condition"], status["reason"]) = (json!("entering"), json!("no lease"));
        let verdict = verdict(&node(&status));
        assert!(verdict.starts_with("Not healthy: a does not serve: no lease."), "{verdict}");
        assert!(verdict.contains("What a knows of other nodes can be outdated."), "{verdict}");
    }

    #[test]
    fn nodes_are_printed_in_columns() {
        let status = json!({
            "node": 1, "role": "leader", "leader": 1,
            "members": [
                {
                    "id": 1, "name": "a", "addr": "a:1", "in_view": true, "voter": true, "link_up": true,
                    "status": {"node": 1, "role": "leader", "version": "0.1.0", "epoch": 7, "lease_ms_left": 2400, "clients": 3},
                },
                {
                    "id": 14, "name": "bee", "addr": "bee:1", "in_view": false, "voter": true, "link_up": false,
                    "rtt_us": 80, "lag": 3, "status": null,
                },
            ],
        });
        assert_eq!(
            nodes_table(&node(&status), true),
            "ID  NAME  ADDRESS  VERSION  IN VIEW  EPOCH  ROLE    LEASE ms  CLIENTS  LINK  RTT µs  UNACKED\n\
             1   a     a:1      0.1.0    yes      7      leader  2400      3        up    -       -\n\
             14  bee   bee:1    -        no       -      voter   -         -        down  80      3\n"
        );
    }
}
