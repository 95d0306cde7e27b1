//! What a restore does to users and limits. It takes nothing from a backup that contradicts the settings of this node, or does not fit it.

use std::sync::Arc;

use carillon_acl::{DEFAULT, User, UserTable, to_text};
use carillon_config::{Settings, StringsWhenFull};
use carillon_keys::backup::BackupHead;
use carillon_server::{Node, check_key_limits};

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
    // An ACL file keeps its users.
    backup.users.take_if(|_| present.users.is_none());
    if !node.users().default_user().is_open() && keep_password(backup, present, &configured) {
        notes.push(
            "The default user stays as it is, because the backup would admit clients without a password."
                .to_owned(),
        );
    }
    notes.extend(changes_of_logins(backup, node, &configured));
    notes.extend(fit_limits(backup, present, node, &settings)?);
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
fn fit_limits(
    backup: &mut BackupHead,
    present: &BackupHead,
    node: &Node,
    settings: &Settings,
) -> Result<Vec<String>, String> {
    let (limits, mut notes) = (&mut backup.limits, Vec::new());
    let (string_bytes, stream_bytes) =
        (backup.bytes.saturating_sub(backup.stream_bytes), backup.stream_bytes);
    limit("strings", string_bytes, &mut limits.string_bytes_max, settings.strings_bytes_max)?;
    limit("streams", stream_bytes, &mut limits.stream_bytes_max, settings.streams_bytes_max)?;
    if let Err(why) = check_key_limits(node, *limits) {
        notes.push(format!("The limits of the backup are too high for this node: {why}."));
        // The present limit, or what the keys need with a quarter to spare.
        let lowered = |bytes: u64, present: Option<u64>| {
            present.max(Some((bytes / 4).saturating_mul(5).div_ceil(MIB).saturating_mul(MIB)))
        };
        limits.string_bytes_max =
            limits.string_bytes_max.min(lowered(string_bytes, present.limits.string_bytes_max));
        limits.stream_bytes_max =
            limits.stream_bytes_max.min(lowered(stream_bytes, present.limits.stream_bytes_max));
    }
    limits.refuses_strings =
        settings.strings_when_full.map(|choice| choice == StringsWhenFull::Refuse).or(limits.refuses_strings);
    if *limits != present.limits || !notes.is_empty() {
        let [strings, streams] =
            [limits.string_bytes_max, limits.stream_bytes_max].map(|bytes| bytes.unwrap_or_default() / MIB);
        let choice = if limits.refuses_strings == Some(true) { "refuse" } else { "evict" };
        notes.push(format!("After the restore, the limits are {strings} MiB for strings ({choice} when full), and {streams} MiB for streams."));
    }
    Ok(notes)
}

/// A setting replaces the backup's limit. The node's next start would do that anyway, and evict what exceeds it.
fn limit(kind: &str, bytes: u64, of_backup: &mut Option<u64>, setting: Option<u64>) -> Result<(), String> {
    if let Some(max) = setting.filter(|max| bytes > *max && setting < *of_backup) {
        return Err(format!(
            "the backup has {bytes} bytes of {kind}, and this node has --{kind}-bytes-max {max}; raise that setting"
        ));
    }
    *of_backup = setting.or(*of_backup);
    Ok(())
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
