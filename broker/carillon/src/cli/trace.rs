//! `carillon trace`: prints the lines that a node writes about the messages of its cluster.

use std::{
    io::{self, BufRead as _, BufReader, Write as _},
    process::ExitCode,
    sync::mpsc,
    time::Duration,
};

use clap::Args;

use super::{
    AdminSettings,
    admin::{in_query, send},
    status::fail,
};

/// A node sends an empty line after a third of this time.
const SILENCE_MAX: Duration = Duration::from_secs(15);

/// Lines are written together up to this size.
const BATCH_BYTES: usize = 64 * 1024;

/// Settings of `carillon trace`.
#[derive(Args, Clone, Debug)]
pub struct TraceSettings {
    /// Show only the messages for exactly this room, channel or stream.
    #[arg(value_name = "ROOM or CHANNEL")]
    pub name: Option<String>,
    /// Show only the event with this name, or a call such as "fetchSockets".
    #[arg(long, value_name = "NAME")]
    pub event: Option<String>,
    /// Show only senders that have this text in their name, pod or address.
    #[arg(long, value_name = "TEXT")]
    pub sender: Option<String>,
    /// Show the arguments of events. They can contain personal data.
    #[arg(long)]
    pub payloads: bool,
    /// The node.
    #[command(flatten)]
    pub admin: AdminSettings,
}

/// Prints lines until a signal arrives, or the node or the reader is gone.
pub fn trace(settings: TraceSettings) -> ExitCode {
    let (addr, (next, batches)) = (settings.admin.admin_addr, mpsc::sync_channel(1));
    // The HTTP client has no timeout for a single read.
    std::thread::spawn(move || next.send(Err(receive(&settings, &next))));
    loop {
        let silent =
            |_| Err(format!("{addr} has sent nothing for {} s; try another node", SILENCE_MAX.as_secs()));
        match batches
            .recv_timeout(SILENCE_MAX)
            .unwrap_or_else(silent)
            .map(|lines| io::stdout().write_all(&lines))
        {
            Ok(Ok(())) => {}
            // The reader has closed the pipe, like `| head`.
            Ok(Err(error)) if error.kind() == io::ErrorKind::BrokenPipe => return ExitCode::SUCCESS,
            Ok(Err(error)) => return fail(&format!("cannot write to standard output: {error}")),
            Err(text) => return fail(&text),
        }
    }
}

/// Forwards the node's lines, and skips empty ones. Returns the reason for the end of the trace.
fn receive(settings: &TraceSettings, next: &mpsc::SyncSender<Result<Vec<u8>, String>>) -> String {
    let TraceSettings { name, event, sender, payloads, admin } = settings;
    let filters = [("name", name), ("event", event), ("sender", sender)]
        .map(|(key, value)| value.as_ref().map_or_default(|value| format!("&{key}={}", in_query(value))));
    let path = format!("/trace?payloads={payloads}&json={}{}", admin.json, filters.concat());
    let mut lines = match send(admin, &path, Some(""), None) {
        Ok(answer) => BufReader::with_capacity(BATCH_BYTES, answer.into_reader()),
        Err(failure) => return failure.into(),
    };
    let mut batch = Vec::new();
    while let Ok(len @ 1..) = lines.read_until(b'\n', &mut batch) {
        if len == 1 {
            batch.pop();
        }
        if !lines.buffer().contains(&b'\n') {
            let _ = next.send(Ok(std::mem::take(&mut batch)));
        }
    }
    format!(
        "{} has ended the trace: the node stops, or nothing has read the output for a minute",
        admin.admin_addr
    )
}
