//! The engine's API for reading the past.

use super::{Engine, expect_done};
use crate::change_capture::WriteIndexHold;
use crate::error::EngineError;
use rockpool_engine::{FoundWrites, History, Input, Now, Timestamp, Transaction, WriteQuery};
use std::sync::atomic::Ordering;
use tokio_util::sync::DropGuard;

/// Keeps the cluster's safe point at or before a timestamp until it is dropped, whichever node is the leader.
#[derive(Debug)]
pub struct HistoryHold {
    _renewal: DropGuard,
}

impl Engine {
    /// Reads the clock that dates commits: the voters' median, which follows a jump only after minutes. It is valid once a
    /// transaction has begun.
    #[doc(hidden)]
    pub fn commit_clock(&self) -> Now {
        let (time, offset_ms) = (crate::clock::now().time, self.shared.commit_clock.offset_ms.load(Ordering::Relaxed));
        Now { time, wall_ms: (time.0 / 1_000).saturating_add_signed(offset_ms) }
    }

    /// Makes the timestamps that this node assigns as the leader run ahead of that clock.
    #[doc(hidden)]
    pub fn set_timestamp_lead(&self, lead_ms: u64) {
        self.shared.commit_clock.lead_ms.store(lead_ms, Ordering::Relaxed);
    }

    /// Begins a transaction that sees the commits up to `at`. Fails with
    /// [`TransactionError::TooOld`](rockpool_engine::TransactionError::TooOld) unless `at` lies between the safe point
    /// and the read timestamp of a transaction on this node.
    pub fn begin_at(&self, at: Timestamp) -> Result<Transaction, EngineError> {
        self.transaction_at(at)
    }

    /// Returns this replica's history as it is now. It pins a view of the store, so it should not be kept for long.
    pub fn history(&self) -> Result<History, EngineError> {
        let store = self.shared.store.lock().clone().ok_or(EngineError::ShuttingDown)?;
        let view = store.view().map_err(|error| self.stop_on_store_error(&error))?;
        History::read(view, self.shared.group).map_err(|error| self.handle_begin_error(error))
    }

    /// Answers a query from the index of this replica's latest writes, which the first call starts. Returns `None` if
    /// only a scan can answer it.
    pub fn find_indexed_writes(&self, history: &History, query: &WriteQuery) -> Option<FoundWrites> {
        self.shared.capture.feed_index.lock().find(history, query)
    }

    /// Frees the index that [`Engine::find_indexed_writes`] started.
    pub fn stop_indexing_writes(&self) {
        self.shared.capture.stop_feed_index();
    }

    /// Registers a user of that index, which is freed when its last user has gone.
    pub fn keep_write_index(&self) -> WriteIndexHold {
        self.shared.capture.hold_feed_index()
    }

    /// Asks the leader to keep the history from `at` on. This has no effect if the safe point has passed `at`, or
    /// before cluster version 4, so a reader must still check the safe point.
    pub fn hold_history(&self, at: Timestamp) -> HistoryHold {
        HistoryHold { _renewal: self.hold(self.new_txn_id(), at) }
    }

    /// Advances the safe point to the last commit, so that nothing earlier can be read. Open transactions that began
    /// before that commit fail.
    pub async fn forget_history(&self) -> Result<(), EngineError> {
        let (group, safe_point) = (self.shared.group, self.begin().await?.read_timestamp());
        expect_done(self.request(|request| Input::Collect { request, group, safe_point }).await?)
    }
}
