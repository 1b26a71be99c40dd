//! Carries out `PREPARE TRANSACTION`, `COMMIT PREPARED` and `ROLLBACK PREPARED`.

use std::time::Duration;

use rockpool_base::Backoff;
use rockpool_database::database::{DbError, Transaction, sql_error};
use rockpool_runtime::Timestamp;
use rockpool_session::AdvanceTarget;
use rockpool_sql::SqlError;
use rockpool_sql::two_phase::TwoPhaseAction;
use tokio::task::block_in_place;

use super::Connection;

/// The back-off after a conflict on the list of prepared transactions, or with another session's lock.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(64));

impl Connection {
    pub(in crate::pg) async fn run_two_phase_step(
        &mut self,
        action: TwoPhaseAction,
        gid: String,
    ) -> Result<(), SqlError> {
        self.database.tell_cluster_version(self.session.info());
        match (action, self.transaction.take()) {
            (TwoPhaseAction::Prepare, Some(transaction)) => self.prepare_transaction(transaction, &gid).await,
            (TwoPhaseAction::Prepare, None) => Err(SqlError::internal("no transaction was begun")),
            _ => self.finish_prepared(&gid, action == TwoPhaseAction::Commit).await,
        }
    }

    /// Commits an ordinary transaction. That fails if one was prepared in its tables after its snapshot, so a block first
    /// advances where two-phase commit is in use. So does a transaction that has changed a sequence after using it.
    pub(super) async fn commit_on_recent_snapshot(
        &mut self,
        mut transaction: Transaction,
    ) -> Result<Option<Timestamp>, DbError> {
        let store = transaction.store();
        let may_meet_prepared =
            !self.session.is_single_statement() && !store.is_read_only() && store.sees_two_phase_commit();
        if may_meet_prepared || store.has_pending_counters() {
            Box::pin(transaction.advance_read_snapshot(&self.database, AdvanceTarget::Latest)).await?;
            transaction.store_mut().write_pending_counters().map_err(DbError::Sql)?;
        }
        self.database.commit(transaction).await
    }

    async fn prepare_transaction(&mut self, mut transaction: Transaction, gid: &str) -> Result<(), SqlError> {
        self.check_before_commit(&mut transaction)?;
        // A transaction without writes is serialized at its snapshot, so its reads need no reservation.
        transaction.store_mut().try_drop_reads();
        transaction.advance_read_snapshot(&self.database, AdvanceTarget::Latest).await.map_err(sql_error)?;
        transaction.store_mut().write_pending_counters()?;
        if transaction.store().holds_locks() {
            transaction.acquire_pending_locks(&self.database).await.map_err(sql_error)?;
        }
        self.open.session_role.check_still_valid(&transaction, self.database.caches())?;
        let preparation =
            block_in_place(|| transaction.store_mut().start_prepare(gid, self.session.info(), self.database.caches()))?;
        let mut attempts = 0;
        loop {
            let attempt =
                Transaction::from_store(block_in_place(|| transaction.store().prepare_attempt(&preparation))?);
            if self.commit_or_back_off(attempt, &mut attempts).await? {
                // This only releases the locks, which the reservation has replaced. It is harmless if they were lost.
                let _ = self.database.commit(transaction).await;
                return Ok(());
            }
            // This fails if the conflict was about anything that the client's statements used.
            transaction.advance_read_snapshot(&self.database, AdvanceTarget::Latest).await.map_err(sql_error)?;
        }
    }

    async fn finish_prepared(&mut self, gid: &str, commits: bool) -> Result<(), SqlError> {
        let mut attempts = 0;
        loop {
            let mut transaction = self.new_transaction(false).await?;
            let (info, caches) = (self.session.info(), self.database.caches());
            self.open.session_role.check_still_valid(&transaction, caches)?;
            block_in_place(|| transaction.store_mut().finish_prepared(gid, commits, info, caches))?;
            if self.commit_or_back_off(transaction, &mut attempts).await? {
                return Ok(());
            }
        }
    }

    /// Returns false after a conflict. Like a wait for a lock, the attempts go on until the statement is cancelled.
    async fn commit_or_back_off(&mut self, transaction: Transaction, attempts: &mut u32) -> Result<bool, SqlError> {
        match self.database.commit(transaction).await {
            Ok(timestamp) => {
                self.last_commit = timestamp.unwrap_or(self.last_commit);
                Ok(true)
            }
            Err(DbError::Conflict(_)) => {
                let pause = RETRY_BACKOFF.pause(*attempts, u64::from_le_bytes(self.database.environment().random()));
                *attempts = attempts.saturating_add(1);
                let slot = &self.registered.slot;
                tokio::time::timeout(pause, slot.cancelled())
                    .await
                    .map_or(Ok(false), |()| Err(slot.cancellation_error()))
            }
            Err(error) => Err(sql_error(error)),
        }
    }
}
