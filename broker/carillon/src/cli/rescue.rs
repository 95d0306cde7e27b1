//! `carillon rescue`.

use std::{process::ExitCode, time::Duration};

use clap::Args;
use serde_json::Value;

use super::{
    AdminSettings, admin,
    confirm::{self, amounts, date},
    status::{fail, text},
};

/// How long the command waits. The node continues without it.
const TIME_MAX: Duration = Duration::from_secs(60);

/// The settings of `carillon rescue`.
#[derive(Args, Clone, Debug)]
pub struct RescueSettings {
    /// Form the new cluster without a question.
    #[arg(long)]
    pub force: bool,
    /// The node.
    #[command(flatten)]
    pub admin: AdminSettings,
}

/// Forms a new cluster from a node that has lost its majority.
pub fn rescue(settings: &RescueSettings) -> ExitCode {
    match run(settings) {
        Ok(formed) if settings.admin.json => super::print_line(&formed.to_string()),
        Ok(formed) => super::print_line(&format!(
            "Formed cluster {}. Start the other nodes with empty data folders, so that they join it.",
            text(&formed["cluster_id"])
        )),
        Err(text) => return fail(&text),
    }
    ExitCode::SUCCESS
}

fn run(RescueSettings { force, admin }: &RescueSettings) -> Result<Value, String> {
    let plan = admin::plan(admin, "/rescue", b"")?;
    let changed = plan["changed_ms"]
        .as_u64()
        .filter(|ms| *ms > 0)
        .map(|ms| format!("; the keys last changed at {}", date(ms)));
    let others: Vec<_> = plan["others"].as_array().into_iter().flatten().map(text).collect();
    eprintln!(
        "{} has {}{}.\n\
         Changes that have not reached it will be missing, even if clients got OK: counters can go back, and locks be lost.\n\
         The data folders of {} can never join the new cluster. If those nodes are only out of reach, they serve until they meet it, and what they store is lost.",
        text(&plan["name"]),
        amounts(&plan),
        changed.unwrap_or_default(),
        others.join(" and ")
    );
    confirm::require(*force, "Form a new cluster?")?;
    admin::send(admin, "/rescue", Some(""), Some(TIME_MAX)).and_then(admin::json).map_err(|failure| {
        if failure.is_refusal {
            failure.into()
        } else {
            format!("{failure}\nThe rescue may still be running; see 'carillon status'.")
        }
    })
}
