//! Handling of termination signals: SIGINT, SIGTERM and SIGHUP.

use crate::api::{ApiError, ErrorCode};
use rockpool_os::signal::Termination;
use tokio_util::sync::CancellationToken;

tokio::task_local! {
    /// Cancels a command run from the full-screen chat, where Ctrl-C is a key press rather than a signal.
    pub(super) static CTRL_C_CANCEL_TOKEN: CancellationToken;
}

/// A listener for termination signals.
pub(super) struct Signals {
    termination: Termination,
    key: CancellationToken,
}

impl Signals {
    /// Installs the handlers. From then on these signals no longer terminate the process by default.
    pub(super) fn new() -> Result<Signals, ApiError> {
        Ok(Signals {
            termination: Termination::listen().map_err(|error| {
                ApiError::new(ErrorCode::Internal, format!("cannot install signal handlers: {error}"))
            })?,
            key: CTRL_C_CANCEL_TOKEN.try_with(Clone::clone).unwrap_or_default(),
        })
    }

    /// Waits for the next termination signal.
    pub(super) async fn next(&mut self) {
        self.next_is_interrupt().await;
    }

    /// Waits for the next termination signal, and returns whether it was Ctrl-C.
    pub(super) async fn next_is_interrupt(&mut self) -> bool {
        tokio::select! {
            is_interrupt = self.termination.next_is_interrupt() => is_interrupt,
            () = self.key.cancelled() => true,
        }
    }
}
