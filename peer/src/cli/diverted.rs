//! Where words go while the chat has the whole screen.
//!
//! Commands print, log and ask as ever. While a [`Diversion`] lives, all that is queued for the screen instead of being written
//! across it. A process has one terminal, so there is one queue.

use std::collections::VecDeque;
use std::io::{IsTerminal, Write};
use std::sync::mpsc::{SyncSender, sync_channel};

use parking_lot::Mutex;
use tokio::sync::Notify;
use zeroize::Zeroizing;

use crate::api::{ApiError, ErrorCode};

/// Lines that wait to be shown. The oldest go, as they would from the screen.
const QUEUED_MAX: usize = 5_000;

static QUEUE: Mutex<Option<VecDeque<Said>>> = Mutex::new(None);
static QUEUED: Notify = Notify::const_new();

/// Takes the answer to a question. Dropping it refuses one.
pub(super) type Asker = SyncSender<Zeroizing<String>>;

/// What would have gone to the terminal.
pub(super) enum Said {
    Printed(String),
    Logged(String),
    Asked { question: String, secret: bool, asker: Asker },
}

/// The screen's end of the queue.
pub(super) struct Diversion(());

impl Diversion {
    pub(super) fn begin() -> Diversion {
        *QUEUE.lock() = Some(VecDeque::new());
        Diversion(())
    }

    /// Waits until there may be something to take.
    pub(super) async fn ready(&self) {
        QUEUED.notified().await;
    }

    pub(super) fn take(&self) -> VecDeque<Said> {
        QUEUE.lock().as_mut().map(std::mem::take).unwrap_or_default()
    }
}

impl Drop for Diversion {
    fn drop(&mut self) {
        *QUEUE.lock() = None;
    }
}

pub(super) fn is_on() -> bool {
    QUEUE.lock().is_some()
}

/// Whether the screen has taken it.
pub(super) fn tell(said: impl FnOnce() -> Said) -> bool {
    let mut queue = QUEUE.lock();
    let Some(queue) = queue.as_mut() else { return false };
    if queue.len() == QUEUED_MAX {
        queue.pop_front();
    }
    queue.push_back(said());
    QUEUED.notify_one();
    true
}

/// Asks in the screen, and blocks until it is answered. `None` where there is no screen.
pub(super) fn ask(question: &str, secret: bool) -> Option<Result<Zeroizing<String>, ApiError>> {
    let (asker, answer) = sync_channel(1);
    tell(|| Said::Asked { question: question.to_owned(), secret, asker })
        .then(|| answer.recv().map_err(|_| ApiError::new(ErrorCode::Cancelled, "no answer was given")))
}

/// Standard error, for the log. Each write is one record.
pub(super) struct Log;

impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        match std::io::stderr().is_terminal()
            && tell(|| Said::Logged(uncoloured(String::from_utf8_lossy(bytes).trim_end())))
        {
            true => Ok(bytes.len()),
            false => std::io::stderr().write(bytes),
        }
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// A text of our own, less the sequences that colour it.
pub(super) fn uncoloured(text: &str) -> String {
    let mut parts = text.split("\x1b[");
    parts.next().into_iter().chain(parts.map(|part| part.split_once('m').map_or(part, |(_, rest)| rest))).collect()
}
