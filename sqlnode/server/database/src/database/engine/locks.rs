//! Sends a transaction's lock calls to the engine, and moves the transaction to newer snapshots.

use rockpool_runtime::{Engine, EngineError, ListedLock};
use rockpool_session::{AdvanceTarget, LockResult};
use rockpool_sql::Prepared;
use rockpool_sqlstore::sql_lock_strength;
use rockpool_types::RowLockInfo;

use super::{Transaction, begin_error, database_error};
use crate::database::{Database, DbError};

impl Transaction {
    /// Waits for the row locks that the statement asked for, and releases those that were dropped.
    #[doc(hidden)]
    pub async fn acquire_pending_locks(&mut self, database: &Database) -> Result<LockResult, DbError> {
        self.request_locks_from_leader(database.engine()?).await
    }

    /// Moves the transaction to a newer read snapshot.
    #[doc(hidden)]
    pub async fn advance_read_snapshot(&mut self, database: &Database, to: AdvanceTarget) -> Result<(), DbError> {
        let (engine, granted_at) = (database.engine()?, self.store.granted_at());
        let advanced = match to {
            AdvanceTarget::LockGrant => engine.advance_to(self.store.transaction_mut(), granted_at).await,
            AdvanceTarget::Latest => engine.advance(self.store.transaction_mut()).await,
        };
        advanced.map_err(advance_error)
    }

    /// Moves the transaction to this node's applied state if `plan` is valid there, and otherwise to the latest one.
    #[doc(hidden)]
    pub async fn advance_locally(&mut self, database: &Database, plan: &Prepared) -> Result<(), DbError> {
        database.engine()?.advance_locally(self.store.transaction_mut()).await.map_err(advance_error)?;
        if plan.is_stale(&self.store).map_err(DbError::Sql)? {
            self.advance_read_snapshot(database, AdvanceTarget::Latest).await?;
        }
        Ok(())
    }

    pub(super) async fn request_locks_from_leader(&mut self, engine: &Engine) -> Result<LockResult, DbError> {
        let owner = self.owner.get_or_insert_with(|| engine.lock_owner()).number();
        let (outcome, at) = engine.lock(self.store.lock_call(owner)).await.map_err(database_error)?;
        self.store.lock_answered(outcome, at).map_err(DbError::Sql)
    }
}

fn advance_error(error: EngineError) -> DbError {
    match error {
        EngineError::Conflict { .. } => database_error(error),
        _ => begin_error(error),
    }
}

impl Database {
    /// Returns true if this node can read the latest state without asking another.
    #[doc(hidden)]
    pub fn has_read_lease(&self) -> bool {
        self.engine().is_ok_and(Engine::has_read_lease)
    }

    /// Lists the row locks of all sessions on all nodes.
    #[doc(hidden)]
    pub async fn list_row_locks(&self) -> Result<Vec<RowLockInfo>, DbError> {
        let locks = self.engine()?.locks().await.map_err(database_error)?;
        let row = |lock: ListedLock| RowLockInfo {
            key_prefix: lock.region,
            strength: sql_lock_strength(lock.strength),
            pid: lock.label,
            waits_since_us: lock.waits_since_ms.map(|ms| i64::try_from(ms.saturating_mul(1000)).unwrap_or(i64::MAX)),
        };
        Ok(locks.into_iter().map(row).collect())
    }
}
