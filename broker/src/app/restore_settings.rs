//! What a restore must not take from a backup, because the operator of this node has decided otherwise.

use carillon_acl::{DEFAULT, User, UserTable, to_text};
use carillon_config::{Settings, StringsWhenFull};
use carillon_keys::backup::BackupHead;
use carillon_server::Node;

/// Changes users and limits of a backup for this node. Returns what the operator must know.
pub(super) fn adapt(
    backup: &mut BackupHead,
    present: &BackupHead,
    node: &Node,
) -> Result<Vec<String>, String> {
    let (settings, mut notes) = (node.settings.live.current(), Vec::new());
    // An ACL file keeps its users.
    backup.users.take_if(|_| present.users.is_none());
    if !node.users().default_user().is_open() && keep_password(backup, present, &settings) {
        notes.push(
            "The default user stays as it is, because the backup would admit clients without a password."
                .to_owned(),
        );
    }
    let (limits, string_bytes) = (&mut backup.limits, backup.bytes.saturating_sub(backup.stream_bytes));
    let strings = limit("strings", string_bytes, &mut limits.string_bytes_max, settings.strings_bytes_max)?;
    let streams =
        limit("streams", backup.stream_bytes, &mut limits.stream_bytes_max, settings.streams_bytes_max)?;
    limits.refuses_strings =
        settings.strings_when_full.map(|choice| choice == StringsWhenFull::Refuse).or(limits.refuses_strings);
    if *limits != present.limits {
        let choice = if limits.refuses_strings == Some(true) { "refuse" } else { "evict" };
        notes.push(format!("The limits are now {strings} MiB for strings ({choice} when full), and {streams} MiB for streams."));
    }
    Ok(notes)
}

/// A setting replaces the backup's limit. The node's next start would do that anyway, and evict what exceeds it. Returns the limit in MiB.
fn limit(kind: &str, bytes: u64, of_backup: &mut Option<u64>, setting: Option<u64>) -> Result<u64, String> {
    if let Some(max) = setting.filter(|max| bytes > *max && setting < *of_backup) {
        return Err(format!(
            "the backup has {bytes} bytes of {kind}, and this node has --{kind}-bytes-max {max}; raise that setting"
        ));
    }
    *of_backup = setting.or(*of_backup);
    Ok(of_backup.unwrap_or_default() >> 20)
}

/// Gives the backup the present default user, if its own would need no password here. Returns whether it did.
fn keep_password(backup: &mut BackupHead, present: &BackupHead, settings: &Settings) -> bool {
    let Some(users) = backup.users.as_mut().map(|users| &mut users.by_name) else { return false };
    let unstored =
        if settings.password_file.is_some() { User::new(DEFAULT) } else { User::unrestricted(DEFAULT) };
    let is_open = UserTable::default().with_rules(users.clone()).users(unstored).default_user().is_open();
    if is_open {
        let name = to_text(DEFAULT);
        users.remove(&name);
        users.extend(present.rules_of(&name).map(|rules| (name, rules.clone())));
    }
    is_open
}
