//! Records the fatal error that stopped the engine, for all threads and callers.

use crate::error::EngineError;
use crate::inbox::Inbox;
use crate::outage::DiskOutage;
use rockpool_engine::Fatal;
use rockpool_engine::kv::StoreError;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

/// The first failure that stopped the engine.
pub(crate) struct EngineFailure {
    data_dir: PathBuf,
    inbox: Arc<Inbox>,
    /// The message, and whether the cause is damaged data.
    text: OnceLock<(Arc<str>, bool)>,
    /// The state of any temporary disk outage.
    pub(crate) outage: DiskOutage,
}

impl EngineFailure {
    pub(crate) fn new(data_dir: PathBuf, inbox: Arc<Inbox>) -> Self {
        EngineFailure { outage: DiskOutage::new(data_dir.clone()), data_dir, inbox, text: OnceLock::new() }
    }

    /// Stops the engine after a store error.
    pub(crate) fn stop_on_store_error(&self, what: &str, error: &StoreError) {
        self.stop_engine(
            describe_store_error(&self.data_dir, what, error),
            matches!(error, StoreError::Corrupt { .. }),
        );
    }

    /// Stops the engine after a fatal error from the node or one of its tasks.
    pub(crate) fn stop_on_fatal_error(&self, error: &Fatal) {
        match error {
            Fatal::Store(error) => self.stop_on_store_error("the state", error),
            other => self.stop_engine(other.to_string(), matches!(other, Fatal::Consensus { .. })),
        }
    }

    /// Stops the engine because the scrub found corruption that it cannot repair.
    pub(crate) fn stop_on_unrepairable_corruption(&self, why: &str) {
        self.stop_engine(format!("the state in {} is damaged: {why}", self.data_dir.display()), true);
    }

    /// Stops the engine because one of its threads panicked.
    pub(crate) fn stop_on_thread_panic(&self, thread: &str) {
        let text = format!(
            "an internal error ({thread}; the message is on standard error). Start the node again; nothing that was \
             acknowledged is lost. If it comes back, please report it"
        );
        self.stop_engine(text, false);
    }

    fn stop_engine(&self, text: String, is_damage: bool) {
        tracing::error!(%text, "the engine stops");
        // Keep only the first failure. Later ones are usually its consequences.
        let _ = self.text.set((text.into(), is_damage));
        self.inbox.close();
        self.outage.cancel_retries();
    }

    /// Returns the failure message, if the engine has failed.
    pub(crate) fn failure_message(&self) -> Option<Arc<str>> {
        self.text.get().map(|(text, _)| text.clone())
    }

    /// Returns the failure, if its cause is damaged data.
    pub(crate) fn damage(&self) -> Option<EngineError> {
        let (why, _) = self.text.get().filter(|(_, is_damage)| *is_damage)?;
        Some(EngineError::Damaged { folder: self.data_dir.clone(), why: why.to_string() })
    }

    /// Returns the error for a request that got no reply because the engine stopped.
    pub(crate) fn to_engine_error(&self) -> EngineError {
        self.failure_message().map_or(EngineError::ShuttingDown, EngineError::Stopped)
    }
}

/// Converts a store error that prevents a start.
pub(crate) fn open_error(data_dir: &Path, what: &str, error: &StoreError) -> EngineError {
    let (folder, why) = (data_dir.to_owned(), describe_store_error(data_dir, what, error));
    match error {
        StoreError::Corrupt { .. } => EngineError::Damaged { folder, why },
        StoreError::Io { .. } => EngineError::Open { folder, why },
    }
}

/// Describes a store error for the operator.
pub(crate) fn describe_store_error(data_dir: &Path, what: &str, error: &StoreError) -> String {
    let folder = data_dir.display();
    match error {
        StoreError::Io { full: true, .. } => format!(
            "the disk is full, {what} in {folder} can't be written. Make room and start the node again; \
             nothing that was acknowledged is lost"
        ),
        StoreError::Io { text, .. } => format!(
            "{what} in {folder} can't be written or read: {text}. Check the disk, then start the node again; \
             nothing that was acknowledged is lost"
        ),
        StoreError::Corrupt { what: place } => format!("{what} in {folder} is damaged: {place}"),
    }
}
