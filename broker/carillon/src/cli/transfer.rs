//! Moves the bytes of a backup, checks them on the way, and notices when they stop.

use std::{
    io::{self, Read},
    sync::mpsc::{self, RecvTimeoutError, SyncSender},
    thread,
    time::Duration,
};

use carillon_keys::backup::{BackupDecoder, BackupHead, Record};

/// Longer than a node waits for the next bytes.
const IDLE_TIME_MAX: Duration = Duration::from_secs(70);

/// Reads a backup, and fails where it is damaged or incomplete.
pub(super) struct Checked<R> {
    source: R,
    decoder: BackupDecoder,
    pub(super) head: Option<BackupHead>,
    /// Gets a signal for each read.
    pub(super) progress: Option<SyncSender<()>>,
    /// Why a read has failed.
    pub(super) problem: Option<String>,
}

impl<R: Read> Checked<R> {
    pub(super) fn new(source: R) -> Self {
        Self { source, decoder: BackupDecoder::default(), head: None, progress: None, problem: None }
    }

    /// Returns the head, and the bytes that were read for it.
    pub(super) fn read_head(&mut self) -> io::Result<(BackupHead, Vec<u8>)> {
        let (mut start, mut buffer) = (Vec::new(), [0; 4096]);
        loop {
            let len = self.read(&mut buffer)?;
            start.extend_from_slice(&buffer[..len]);
            if let Some(head) = &self.head {
                return Ok((head.clone(), start));
            }
        }
    }

    fn read_and_check(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = self.source.read(buffer)?;
        self.decoder.push(&buffer[..len]);
        while let Some(record) = self.decoder.next_record().map_err(io::Error::other)? {
            if let Record::Head(head) = record {
                self.head = Some(head);
            }
        }
        if len == 0 && !buffer.is_empty() {
            self.decoder.finish().map_err(io::Error::other)?;
        }
        Ok(len)
    }
}

impl<R: Read> Read for Checked<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.progress.iter().for_each(|progress| _ = progress.try_send(()));
        self.read_and_check(buffer).inspect_err(|error| self.problem = Some(error.to_string()))
    }
}

/// Runs a transfer as long as it signals progress. The HTTP client has only limits for the whole time.
pub(super) fn while_moving<T: Send + 'static>(
    transfer: impl FnOnce(SyncSender<()>) -> T + Send + 'static,
) -> Result<T, String> {
    let (progress, signals) = mpsc::sync_channel(1);
    let transfer = thread::spawn(move || transfer(progress));
    loop {
        match signals.recv_timeout(IDLE_TIME_MAX) {
            // Signals are dropped meanwhile, which spares a wake-up for each read.
            Ok(()) => thread::sleep(Duration::from_millis(10)),
            Err(RecvTimeoutError::Timeout) => {
                return Err(format!("no bytes have moved for {} s", IDLE_TIME_MAX.as_secs()));
            }
            Err(RecvTimeoutError::Disconnected) => {
                return Ok(transfer.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
            }
        }
    }
}
