//! `carillon backup`.

use std::{
    fs::{File, Permissions},
    io::{self, BufReader, IsTerminal as _, Read as _},
    os::{fd::AsFd as _, unix::fs::PermissionsExt as _},
    path::{Path, PathBuf},
    process::ExitCode,
};

use carillon_keys::backup::{BackupHead, SIGNATURE};
use carillon_status::Amounts;
use clap::Args;
use serde_json::json;

use super::{
    AdminSettings, admin,
    confirm::{amounts, date},
    status::fail,
    transfer::{Checked, while_moving},
};

const BUFFER_BYTES: usize = 256 * 1024;

/// The settings of `carillon backup`.
#[derive(Args, Clone, Debug)]
pub struct BackupSettings {
    /// The file, or `-` for standard output. An earlier backup in it stays until the new one is complete.
    pub file: PathBuf,
    /// The node.
    #[command(flatten)]
    pub admin: AdminSettings,
}

/// Writes a backup.
pub fn backup(BackupSettings { file, admin }: &BackupSettings) -> ExitCode {
    let is_piped = file == Path::new("-");
    let written = if is_piped {
        io::stdout().as_fd().try_clone_to_owned().and_then(|output| download(admin, output.into()))
    } else {
        save(admin, file)
    };
    let head = match written {
        Ok(head) => head,
        Err(error) => return fail(&format!("cannot write a backup to {}: {error}", file.display())),
    };
    describe(&head);
    if head.users.is_none() {
        eprintln!("It lacks the users, because they are in the node's --acl-file: keep that file, too.");
    }
    if admin.json && !is_piped {
        super::print_line(&json!(counts(&head)).to_string());
    }
    ExitCode::SUCCESS
}

/// Says on standard error what a backup contains.
pub(super) fn describe(head: &BackupHead) {
    eprintln!("The backup has {}, as of {}.", amounts(counts(head)), date(head.now_ms));
}

fn counts(head: &BackupHead) -> Amounts {
    Amounts { keys: head.keys, users: head.user_count() }
}

/// Replaces a file atomically. Only its owner can read it.
fn save(admin: &AdminSettings, path: &Path) -> io::Result<BackupHead> {
    if let Ok(present) = path.metadata() {
        if !present.is_file() {
            return download(admin, File::options().write(true).open(path)?);
        }
        let mut start = Vec::new();
        File::open(path)?.take(SIGNATURE.len() as u64).read_to_end(&mut start)?;
        if !SIGNATURE.starts_with(&start) {
            return Err(io::Error::other("the file exists and is no backup; choose another name"));
        }
    }
    let path = path.canonicalize().or_else(|_| std::path::absolute(path))?;
    let folder = path.parent().unwrap_or(&path);
    let partial = tempfile::Builder::new().prefix("carillon-").suffix(".partial").tempfile_in(folder)?;
    let head = download(admin, partial.as_file().try_clone()?)?;
    partial.as_file().sync_all()?;
    partial.persist(&path)?;
    File::open(folder)?.sync_all()?;
    Ok(head)
}

fn download(admin: &AdminSettings, mut output: File) -> io::Result<BackupHead> {
    if output.is_terminal() {
        return Err(io::Error::other(
            "that is a terminal; redirect the output, and run 'kubectl exec' or 'docker exec' without -t",
        ));
    }
    if output.metadata()?.is_file() {
        // The shell has created it with the mode of its umask.
        output.set_permissions(Permissions::from_mode(0o600))?;
    }
    let admin = admin.clone();
    let copied = while_moving(move |progress| {
        let answer = admin::send(&admin, "/backup", Some(""), None).map_err(io::Error::other)?;
        let mut file = Checked::new(answer.into_reader());
        file.progress = Some(progress);
        io::copy(&mut BufReader::with_capacity(BUFFER_BYTES, &mut file), &mut output)?;
        Ok(file.head.unwrap_or_default())
    });
    copied.map_err(io::Error::other)?
}
