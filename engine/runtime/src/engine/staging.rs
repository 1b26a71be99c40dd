//! Drives large transactions: gives them temporary files, holds the safe point for them, and runs their staged commits.

use super::{Engine, SharedState, reply_to_error};
use crate::error::EngineError;
use rockpool_engine::kv::StoreError;
use rockpool_engine::{
    Input, Reply, RetryReason, SpillFile, SpillSpace, StagedCommit, StagedRequest, StagedStep, Timestamp, Transaction,
    TransactionError, TxnId,
};
use std::sync::{Arc, OnceLock, Weak};
use tokio_util::sync::DropGuard;

/// One transaction's spill space. From its first file on it holds the safe point, so that the transaction may run for
/// longer than old versions are otherwise kept.
struct TransactionSpace {
    engine: Weak<SharedState>,
    hold: OnceLock<DropGuard>,
}

impl SpillSpace for TransactionSpace {
    fn create_file(&self, read_timestamp: Timestamp) -> Result<Box<dyn SpillFile>, StoreError> {
        let stopped = || StoreError::Io { text: "the engine has stopped".to_owned(), full: false };
        let engine = Engine { shared: self.engine.upgrade().ok_or_else(stopped)? };
        self.hold.get_or_init(|| engine.hold(engine.new_txn_id(), read_timestamp));
        let space = engine.shared.space.clone();
        engine.shared.staging.folder.create_file(move |bytes| space.policy.lock().admit_large(bytes))
    }

    fn is_full(&self) -> bool {
        self.engine.upgrade().is_some_and(|shared| shared.space.status.lock().full)
    }
}

impl Engine {
    pub(super) fn with_spill_space(&self, transaction: Transaction) -> Transaction {
        let space = TransactionSpace { engine: Arc::downgrade(&self.shared), hold: OnceLock::new() };
        transaction.with_spill_space(Arc::new(space), self.shared.staging.limits)
    }

    /// Renews a [hold](StagedRequest::hold) in the background, and releases it once the guard is dropped.
    pub(super) fn hold(&self, txn: TxnId, read_timestamp: Timestamp) -> DropGuard {
        let (ended, engine) = (self.shared.stop.child_token(), Arc::downgrade(&self.shared));
        let (guard, period) = (ended.clone().drop_guard(), self.shared.staging.hold_period);
        self.shared.staging.runtime.spawn(async move {
            let send = |step| {
                let engine = engine.upgrade().map(|shared| Engine { shared });
                async move { engine?.send_staged(step).await.ok().flatten() }
            };
            while !ended.is_cancelled() {
                let held = send(StagedRequest::hold(txn, read_timestamp)).await;
                tracing::debug!(%txn, ?held, "renewed a hold on the safe point");
                ended.run_until_cancelled(tokio::time::sleep(period)).await;
            }
            // If the release is lost, the leader ends the hold after a timeout.
            send(StagedRequest::release(txn, read_timestamp)).await;
        });
        guard
    }

    async fn send_staged(&self, step: StagedRequest) -> Result<Option<Reply>, EngineError> {
        let group = self.shared.group;
        self.try_request(|request| Input::Staged { request, group, step }).await
    }

    /// Commits a spilled transaction. Dropping the future aborts it, unless it is already published.
    pub(super) async fn commit_staged(&self, transaction: Transaction) -> Result<Timestamp, EngineError> {
        self.admit_staged_writes(transaction.total_writes_bytes())?;
        let txn = self.new_txn_id();
        let _hold = self.hold(txn, transaction.read_timestamp());
        let commit = StagedCommit::new(transaction, txn);
        let (group, lock_owner) = (commit.group(), commit.lock_owner());
        let ended = self.run_staged_commit(commit).await;
        if let Some(owner) = lock_owner {
            self.shared.inbox.push_internal(Input::Unlock { group, owner });
        }
        match ended {
            Some(Ok(Reply::Committed { timestamp })) => Ok(timestamp),
            Some(Ok(Reply::Unknown)) | None => Err(self.unknown_outcome_error()),
            Some(Ok(failure)) => Err(self.outage().unwrap_or_else(|| reply_to_error(failure))),
            Some(Err(error)) => Err(EngineError::Transaction(error)),
        }
    }

    /// Returns the result of a staged commit, or `None` if the engine stopped first.
    async fn run_staged_commit(&self, mut commit: StagedCommit) -> Option<Result<Reply, TransactionError>> {
        let mut reply = None;
        loop {
            let store = self.shared.store.lock().clone()?;
            let stepping = tokio::task::spawn_blocking(move || match commit.step(reply, &*store) {
                StagedStep::Send(step) => Ok((step, commit)),
                StagedStep::Done(ended) => Err(ended),
            });
            let step;
            (step, commit) = match stepping.await.ok()? {
                Ok(next) => next,
                Err(ended) => return Some(ended),
            };
            reply = Some(match self.send_staged(step).await {
                Err(EngineError::Retry(_)) => Reply::Retry(RetryReason::Overloaded),
                sent => sent.ok()??,
            });
        }
    }
}
