//! What asks a process to end: Ctrl-C, `kill`, a terminal that is closed.

use crate::api::{ApiError, ErrorCode};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio_util::sync::CancellationToken;

tokio::task_local! {
    /// For a command of the full-screen chat, where Ctrl-C is a key and no signal.
    pub(super) static CTRL_C: CancellationToken;
}

/// What asks a process to end.
pub(super) struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Signal,
    key: CancellationToken,
}

impl Signals {
    /// From now on they are awaited, and end nothing by themselves.
    pub(super) fn new() -> Result<Signals, ApiError> {
        let awaited = |kind| {
            signal(kind)
                .map_err(|error| ApiError::new(ErrorCode::Internal, format!("signals cannot be awaited: {error}")))
        };
        Ok(Signals {
            terminate: awaited(SignalKind::terminate())?,
            interrupt: awaited(SignalKind::interrupt())?,
            hangup: awaited(SignalKind::hangup())?,
            key: CTRL_C.try_with(Clone::clone).unwrap_or_default(),
        })
    }

    /// The next of them.
    pub(super) async fn next(&mut self) {
        self.next_is_interrupt().await;
    }

    /// The same, and whether it was Ctrl-C.
    pub(super) async fn next_is_interrupt(&mut self) -> bool {
        tokio::select! {
            _ = self.terminate.recv() => false,
            _ = self.interrupt.recv() => true,
            () = self.key.cancelled() => true,
            _ = self.hangup.recv() => false,
        }
    }
}
