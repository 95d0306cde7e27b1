//! What a restore does to users and limits. It takes nothing from a backup that contradicts the settings of this node, or does not fit it.

use std::sync::Arc;

use carillon_acl::{DEFAULT, User, UserTable, to_text};
use carillon_config::Settings;
use carillon_keys::{ChosenLimits, LIMITS, WhenFull, backup::BackupHead};
use carillon_server::{Node, key_limits};

use super::{admin_api::AdminApi, configured_users::ConfiguredUsers};

const MIB: u64 = 1 << 20;

/// Changes users and limits of a backup for this node. Returns what the operator must know.
pub(super) fn adapt(
    backup: &mut BackupHead,
    present: &BackupHead,
    api: &AdminApi,
) -> Result<Vec<String>, String> {
    let (node, configured) = (&*api.node, api.users.configured());
    let (settings, mut notes) = (node.settings.live.current(), Vec::new());
    key_limits::check_upgraded(node, "a restore")?;
    // An ACL file keeps its users.
    backup.users.take_if(|_| present.users.is_none());
    if !node.users().default_user().is_open() && keep_password(backup, present, &configured) {
        notes.push(
            "The default user stays as it is, because the backup would admit clients without a password."
                .to_owned(),
        );
    }
    notes.extend(changes_of_logins(backup, node, &configured));
    notes.extend(fit_limits(backup, node, &settings)?);
    Ok(notes)
}

/// Names the users whose present passwords will fail. Their open connections hide that until the application restarts.
fn changes_of_logins(backup: &BackupHead, node: &Node, configured: &ConfiguredUsers) -> Vec<String> {
    let Some(rules) = &backup.users else { return Vec::new() };
    let restored = configured.with(&UserTable::default().with_rules(rules.by_name.clone()));
    let change = |user: &Arc<User>| {
        let name = to_text(&user.name);
        let Some(after) = restored.get(&user.name) else {
            return Some(format!("The user '{name}' is not in the backup, so it is deleted."));
        };
        let has_all =
            !user.is_nopass() && user.passwords().iter().all(|hash| after.passwords().contains(hash));
        (!has_all && !after.is_nopass()).then(|| {
            let source = if rules.by_name.contains_key(&name) { "the backup" } else { "--password-file" };
            format!(
                "The password of the user '{name}' changes to that of {source}. Open connections stay, but the next login with \
                 the present one fails; to keep it, run 'ACL SETUSER {name} >PASSWORD' after the restore."
            )
        })
    };
    node.users().iter().filter_map(change).collect()
}

/// Gives the backup limits that hold its keys, agree with the settings, and fit this node.
fn fit_limits(backup: &mut BackupHead, node: &Node, settings: &Settings) -> Result<Vec<String>, String> {
    let (of_backup, set, mut notes) =
        (chosen_in(backup), key_limits::chosen_by(settings).without_resets(), Vec::new());
    let (present, when_full) = node.keys.limits();
    // A setting replaces the backup's limit, because the node's next start would do that anyway.
    let mut limits = set.or(of_backup);
    let is_too_high = key_limits::check_key_limits(node, limits)
        .inspect_err(|why| notes.push(format!("The limits of the backup are too high for this node: {why}.")))
        .is_err();
    let fit = |kind: &str, bytes: u64, limit: &mut Option<u64>, setting: Option<u64>, present: u64| {
        if let Some(max) = setting.filter(|max| bytes > *max) {
            return Err(format!(
                "the backup has {bytes} bytes of {kind}, and this node has --{kind}-bytes-max {max}; raise that setting"
            ));
        }
        // What the keys need, with a quarter to spare.
        let needed = (bytes / 4).saturating_mul(5).div_ceil(MIB).saturating_mul(MIB).min(1024 * MIB);
        *limit = match *limit {
            Some(limit) if is_too_high => Some(limit.min(needed.max(present))),
            None if bytes > present => Some(needed),
            limit => limit,
        };
        Ok(limit.unwrap_or(present))
    };
    let (string_bytes, before) = (
        backup.bytes.saturating_sub(backup.stream_bytes),
        [present.string_bytes_max, present.stream_bytes_max].map(|bytes| bytes as u64),
    );
    let after = [
        fit("strings", string_bytes, &mut limits.string_bytes_max, set.string_bytes_max, before[0])?,
        fit("streams", backup.stream_bytes, &mut limits.stream_bytes_max, set.stream_bytes_max, before[1])?,
    ];
    let choice = if limits.when_full.is_some() { limits.when_full() } else { when_full };
    if (after, choice) != (before, when_full) || !notes.is_empty() {
        let ([strings, streams], choice) = (after.map(|bytes| bytes / MIB), key_limits::setting_for(choice));
        notes.push(format!("After the restore, the limits are {strings} MiB for strings ({choice} when full), and {streams} MiB for streams."));
    }
    backup.limits = limits;
    Ok(notes)
}

/// The limits that operators had chosen. Backups up to 0.4.0 also name the defaults of their time, and eviction was one of them.
fn chosen_in(backup: &BackupHead) -> ChosenLimits {
    let Some(refuses) = backup.limits.refuses_strings else { return backup.limits };
    let chosen = |bytes: Option<u64>, default: usize| bytes.filter(|bytes| *bytes != default as u64);
    let limits = ChosenLimits {
        string_bytes_max: chosen(backup.limits.string_bytes_max, LIMITS.string_bytes_max),
        stream_bytes_max: chosen(backup.limits.stream_bytes_max, LIMITS.stream_bytes_max),
        ..ChosenLimits::default()
    };
    limits.with_when_full(refuses.then_some(WhenFull::Refuse))
}

/// Gives the backup the present default user, if its own would need no password here. Returns whether it did.
fn keep_password(backup: &mut BackupHead, present: &BackupHead, configured: &ConfiguredUsers) -> bool {
    let Some(users) = backup.users.as_mut().map(|users| &mut users.by_name) else { return false };
    let is_open = configured.with(&UserTable::default().with_rules(users.clone())).default_user().is_open();
    if is_open {
        let name = to_text(DEFAULT);
        users.remove(&name);
        users.extend(present.rules_of(&name).map(|rules| (name, rules.clone())));
    }
    is_open
}
