//! The engine's API for reading the past.

use super::{Engine, expect_done};
use crate::error::EngineError;
use rockpool_engine::{Input, Timestamp, Transaction};

impl Engine {
    /// Begins a transaction that sees the commits up to `at`. Fails with
    /// [`TransactionError::TooOld`](rockpool_engine::TransactionError::TooOld) unless `at` lies between the safe point
    /// and the read timestamp of a transaction on this node.
    pub fn begin_at(&self, at: Timestamp) -> Result<Transaction, EngineError> {
        self.transaction_at(at)
    }

    /// Advances the safe point to the last commit, so that nothing earlier can be read. Open transactions that began
    /// before that commit fail.
    pub async fn forget_history(&self) -> Result<(), EngineError> {
        let (group, safe_point) = (self.shared.group, self.begin().await?.read_timestamp());
        expect_done(self.request(|request| Input::Collect { request, group, safe_point }).await?)
    }
}
