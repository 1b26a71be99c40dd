//! Adapter over the replicated engine: the only place that translates the engine's transactions and errors into the
//! database's.

mod locks;

use rockpool_runtime::{Engine, EngineError, ErrorClass, LockOwner, Refusal, RetryReason, Timestamp, TransactionError};
use rockpool_session::PastTime;
use rockpool_sql::two_phase::is_two_phase_key;
use rockpool_sql::{Direction, Savepoint, Scan, Store, StoreError};
use rockpool_sqlstore::{CommitStep, EngineStore, store_error};
use rockpool_types::{DatabaseId, LockReason, RowLockStatus, RowLockStrength, Scratch, ValueScan};

use super::{Database, DbError};

/// A read snapshot of the store plus buffered writes, for SQL to run in. Dropping it rolls it back.
pub struct Transaction {
    store: EngineStore,
    /// Releases the transaction's row locks when it is dropped. Created by the first lock call.
    owner: Option<LockOwner>,
    /// The snapshot that the current statement reads instead of `store`, after `AS OF SYSTEM TIME`.
    past: Option<Box<(PastTime, EngineStore)>>,
}

impl Transaction {
    pub(super) fn from_begin_result(
        database: DatabaseId,
        begun: Result<rockpool_runtime::Transaction, EngineError>,
    ) -> Result<Transaction, DbError> {
        begun.map(|inner| Transaction::from_store(EngineStore::in_database(inner, database))).map_err(begin_error)
    }

    #[doc(hidden)]
    pub fn from_store(store: EngineStore) -> Transaction {
        Transaction { store, owner: None, past: None }
    }

    /// Returns the timestamp up to which this transaction sees commits.
    #[doc(hidden)]
    pub fn read_timestamp(&self) -> Timestamp {
        self.store.read_timestamp()
    }

    #[doc(hidden)]
    pub fn store(&self) -> &EngineStore {
        &self.store
    }

    #[doc(hidden)]
    pub fn store_mut(&mut self) -> &mut EngineStore {
        &mut self.store
    }

    /// Returns the time at which the current statement reads, or `None` for the transaction's own snapshot.
    #[doc(hidden)]
    pub fn past_time(&self) -> Option<PastTime> {
        self.past.as_ref().map(|past| past.0)
    }

    /// Makes statements read the snapshot of another transaction, or this one's own again.
    #[doc(hidden)]
    pub fn set_past(&mut self, past: Option<(PastTime, Transaction)>) {
        self.past = past.map(|(time, transaction)| Box::new((time, transaction.store)));
    }

    /// Returns the store that the current statement reads.
    #[doc(hidden)]
    pub fn statement_store(&self) -> &EngineStore {
        self.past.as_ref().map_or(&self.store, |past| &past.1)
    }

    /// Returns the store that the current statement runs on and, if that is of the past, the transaction's own.
    #[doc(hidden)]
    pub fn statement_stores(&mut self) -> (&mut EngineStore, Option<&mut EngineStore>) {
        match &mut self.past {
            Some(past) => (&mut past.1, Some(&mut self.store)),
            None => (&mut self.store, None),
        }
    }

    pub(super) async fn commit(mut self, database: &Database) -> Result<Option<Timestamp>, DbError> {
        let engine = database.engine()?;
        match self.store.start_commit() {
            CommitStep::Nothing => Ok(None),
            CommitStep::ReleaseLocks => Box::pin(self.request_locks_from_leader(engine)).await.map(|_| None),
            CommitStep::Write => {
                if let Some(conflict) = self.store.check_reservations()? {
                    return Err(conflict.into());
                }
                let releases_locks = self.store.holds_locks();
                let committed = engine
                    .commit_classified(self.store.into_transaction(), &|writes| database.classify(writes))
                    .await
                    .map_err(database_error)?;
                self.owner.filter(|_| releases_locks).into_iter().for_each(LockOwner::committed);
                Ok(committed)
            }
        }
    }
}

pub(super) fn estimate_bytes(engine: &Engine, start: &[u8], end: &[u8]) -> Result<u64, DbError> {
    let view = engine.begin_stale().map_err(begin_error)?;
    view.estimate_bytes(start, end).map_err(|error| DbError::Fatal(error.to_string()))
}

/// Converts an error from beginning a transaction. A snapshot that was garbage-collected is a conflict; other retryable
/// errors mean that the cluster is unavailable.
fn begin_error(error: EngineError) -> DbError {
    match (error.class(), &error) {
        (_, EngineError::Transaction(TransactionError::TooOld)) => DbError::Conflict(error.to_string()),
        (_, EngineError::Retry(_) | EngineError::Refused(_)) => database_error(error),
        (ErrorClass::Retry, _) => DbError::Unavailable(error.to_string()),
        _ => database_error(error),
    }
}

/// Explains a conflict on a stored key. The engine does not say whether that was written or is locked.
fn conflict_cause(key: &[u8]) -> String {
    if is_two_phase_key(key) {
        return "another transaction was prepared or finished meanwhile".to_owned();
    }
    format!(
        "another transaction changed what this one used, or has locked it or its table, at key \"{}\"",
        key.escape_ascii()
    )
}

fn database_error(error: EngineError) -> DbError {
    let text = error.to_string();
    match (error.class(), &error) {
        (_, EngineError::Conflict { key }) => DbError::Conflict(conflict_cause(key)),
        (_, EngineError::Disk { full, .. }) => DbError::Disk { full: *full, why: text },
        (_, EngineError::ShuttingDown) => DbError::Stopping,
        (_, EngineError::Retry(RetryReason::TooOld)) => DbError::Conflict(text),
        (_, EngineError::Retry(RetryReason::Overloaded) | EngineError::Refused(Refusal::Overloaded)) => {
            DbError::Overloaded(text)
        }
        (_, EngineError::Refused(refusal @ Refusal::StagingFull)) => DbError::Limit(format!(
            "{refusal}; write less in one transaction, wait for the others or raise --large-transaction-disk"
        )),
        (_, EngineError::Transaction(spill @ TransactionError::Spill(_))) => store_error(spill.clone()).into(),
        // A refusal means that the node cannot serve now: it has no leader, or no Raft state yet.
        (_, EngineError::Retry(_) | EngineError::Refused(_)) => DbError::Unavailable(text),
        (ErrorClass::Retry, _) => DbError::Conflict(text),
        (ErrorClass::Unknown, _) => DbError::OutcomeUnknown(text),
        (ErrorClass::Limit, _) => DbError::Limit(text),
        (ErrorClass::Fatal, _) => DbError::Fatal(text),
    }
}

impl Store for Transaction {
    fn database(&self) -> DatabaseId {
        self.store.database()
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.store.get(key)
    }

    fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Result<Scan<'a>, StoreError> {
        self.store.scan(start, end, direction)
    }

    fn peek(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.store.peek(key)
    }

    fn peek_scan<'a>(&'a self, start: &[u8], end: &[u8]) -> Result<Scan<'a>, StoreError> {
        self.store.peek_scan(start, end)
    }

    fn note(&self, key: &[u8]) -> Result<(), StoreError> {
        self.store.note(key)
    }

    fn glance(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.store.glance(key)
    }

    fn glance_scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Result<Scan<'a>, StoreError> {
        self.store.glance_scan(start, end, direction)
    }

    fn glance_values<'a>(
        &'a self,
        start: &[u8],
        end: &[u8],
        direction: Direction,
    ) -> Result<ValueScan<'a>, StoreError> {
        self.store.glance_values(start, end, direction)
    }

    fn lock(&self, key: &[u8], strength: RowLockStrength, reason: LockReason) -> Result<RowLockStatus, StoreError> {
        self.store.lock(key, strength, reason)
    }

    fn scratch(&self, held_bytes: usize) -> Option<Box<dyn Scratch>> {
        self.store.scratch(held_bytes)
    }

    fn put(&mut self, key: Vec<u8>, value: Vec<u8>) -> Result<(), StoreError> {
        self.store.put(key, value)
    }

    fn delete(&mut self, key: Vec<u8>) -> Result<(), StoreError> {
        self.store.delete(key)
    }

    fn savepoint(&mut self) -> Savepoint {
        self.store.savepoint()
    }

    fn rollback_to(&mut self, savepoint: Savepoint) {
        self.store.rollback_to(savepoint);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::sql_error;
    use rockpool_sql::ErrorClass as SqlClass;

    /// "Too old" and "overloaded" need retryable SQLSTATEs of their own: clients do not retry 57P03.
    #[test]
    fn engine_errors_map_to_sqlstates_and_only_conflicts_are_retried() {
        let again = |error: DbError| {
            let error = sql_error(error);
            (error.state.to_string(), error.class() == SqlClass::Retry)
        };
        let expect = |code: &str, retried: bool| (code.to_owned(), retried);
        let conflict = EngineError::Conflict { key: b"k".to_vec() };
        assert_eq!(again(database_error(conflict)), expect("40001", true));
        assert_eq!(again(database_error(EngineError::Retry(RetryReason::TooOld))), expect("40001", true));
        assert_eq!(again(database_error(EngineError::Retry(RetryReason::Overloaded))), expect("53000", false));
        assert_eq!(again(database_error(EngineError::Retry(RetryReason::NoLeader))), expect("57P03", false));
        assert_eq!(again(database_error(EngineError::Refused(Refusal::NoGroup))), expect("57P03", false));
        assert_eq!(again(database_error(EngineError::Aborted)), expect("40001", true));
        assert_eq!(again(database_error(EngineError::Unknown("why".into()))), expect("40003", false));
        assert_eq!(again(database_error(EngineError::ShuttingDown)), expect("57P01", false));
        let disk = |full| database_error(EngineError::Disk { full, why: "why".into() });
        assert_eq!(again(disk(true)), expect("53100", false));
        assert_eq!(again(disk(false)), expect("58000", false));
        let too_old = EngineError::Transaction(TransactionError::TooOld);
        assert_eq!(again(begin_error(too_old)), expect("40001", true));
        assert_eq!(again(begin_error(EngineError::Retry(RetryReason::Overloaded))), expect("53000", false));
        assert_eq!(again(begin_error(EngineError::Retry(RetryReason::NoLeader))), expect("57P03", false));
        assert_eq!(again(store_error(TransactionError::TooOld).into()), expect("40001", true));
    }
}
