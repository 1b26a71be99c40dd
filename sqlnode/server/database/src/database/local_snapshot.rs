//! Service transactions that begin on this node's replica, which saves a follower the round trip for a read index.

use std::sync::atomic::Ordering;

use rockpool_metadata::database::Work;
use rockpool_runtime::Timestamp;

use super::{Database, DbError, Transaction};

impl Database {
    /// Runs `work` on the local replica, and again as a usual transaction unless that run commits a write.
    pub(super) async fn write_from_local_snapshot(&self, work: &mut Work<'_>) -> Result<(), DbError> {
        if let Some(transaction) = self.run_on_local_snapshot(work).await
            && !transaction.store().is_read_only()
        {
            match self.commit(transaction).await {
                Err(error) if error.is_retryable() && !matches!(error, DbError::Overloaded(_)) => {}
                outcome => return outcome.map(drop),
            }
        }
        Box::pin(self.transaction(work)).await
    }

    /// Runs read-only `work` on the local replica, and as a usual transaction if that fails.
    pub(super) async fn read_local_snapshot(&self, work: &mut Work<'_>) -> Result<(), DbError> {
        let is_done = self.run_on_local_snapshot(work).await.is_some_and(|it| it.store().is_read_only());
        if is_done { Ok(()) } else { Box::pin(self.transaction(work)).await }
    }

    /// Returns the open transaction if `work` succeeds. An error may come from stale data, so it is not reported.
    async fn run_on_local_snapshot(&self, work: &mut Work<'_>) -> Option<Transaction> {
        let at_least = Timestamp(self.shared.last_commit.load(Ordering::SeqCst));
        let mut transaction = self.begin_local(at_least).await.ok()?;
        self.run_in_open_transaction(&mut transaction, |tx| work(tx)).ok()?;
        Some(transaction)
    }
}
