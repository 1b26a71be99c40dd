//! The advisory locks of one session, with their hold counts and scopes.
//!
//! A lock has one claim in the table however often it is acquired, and is released when all acquisitions are undone.
//! Session-scoped ones need one unlock each. Transaction-scoped ones end with the transaction, or on rollback to an
//! earlier savepoint. As in PostgreSQL, a session-scoped lock survives a rollback.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rockpool_sql::{
    AdvisoryLockInfo, AdvisoryLocks, Caches, LockKey, LockMode, LockScope, SessionInfo, SqlError, Store,
};
use rockpool_types::DatabaseId;
use tokio::runtime::Handle;
use tokio::sync::Notify;

use super::Locks;
use super::table::{FENCING_QUERY, Incarnation, LockName, list_live_claims};
use crate::cancel::{CancelCause, CancelSlot, locks_lost_error};
use crate::database::{sql_error, uuid};
use crate::log_target;
use crate::roles::{DATABASE, ROOT};

/// A held advisory lock: its entry in the lock table (its claim), and how often it is held in session and in
/// transaction scope.
#[derive(Clone, Copy, Debug)]
struct HeldLock {
    incarnation: Incarnation,
    claim: i64,
    session: u32,
    transaction: u32,
}

#[derive(Debug, Default)]
struct State {
    held: BTreeMap<(LockName, LockMode), HeldLock>,
    /// The transaction-scoped acquisitions, in order.
    transaction: Vec<(LockName, LockMode)>,
    /// Savepoints, each with the number of transaction-scoped acquisitions before it.
    marks: Vec<(String, usize)>,
    /// The lock acquisitions made by the current attempt at executing a statement.
    attempt: Vec<(LockName, LockMode, LockScope)>,
    /// Whether a lock request is in progress.
    claiming: bool,
    warnings: Vec<String>,
    lock_timeout: Option<Duration>,
}

impl State {
    /// Undoes one acquisition of a lock. If it was the last, returns the lock table entry to release.
    fn undo_acquisition(&mut self, key: LockName, mode: LockMode, scope: LockScope) -> Option<(LockName, i64)> {
        let held = self.held.get_mut(&(key, mode))?;
        match scope {
            LockScope::Session => held.session = held.session.checked_sub(1)?,
            LockScope::Transaction => held.transaction = held.transaction.checked_sub(1)?,
        }
        if held.session > 0 || held.transaction > 0 {
            return None;
        }
        self.held.remove(&(key, mode)).map(|held| (key, held.claim))
    }

    /// Undoes all but the first `retained` transaction-scoped acquisitions, and returns the lock table entries to
    /// release.
    fn undo_acquisitions_after(&mut self, retained: usize) -> Vec<(LockName, i64)> {
        let taken = self.transaction.split_off(retained.min(self.transaction.len()));
        taken.into_iter().filter_map(|(key, mode)| self.undo_acquisition(key, mode, LockScope::Transaction)).collect()
    }
}

pub struct SessionLocks {
    locks: Locks,
    database: DatabaseId,
    process: i32,
    slot: Arc<CancelSlot>,
    state: Mutex<State>,
    lost: AtomicBool,
    losing: Notify,
}

impl fmt::Debug for SessionLocks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SessionLocks({})", self.process)
    }
}

impl SessionLocks {
    /// Creates and registers the lock state of the session with this process id. `slot` cancels its statements.
    pub fn new(locks: &Locks, database: DatabaseId, process: i32, slot: Arc<CancelSlot>) -> Arc<SessionLocks> {
        let session = Arc::new(SessionLocks {
            locks: locks.clone(),
            database,
            process,
            slot,
            state: Mutex::default(),
            lost: AtomicBool::new(false),
            losing: Notify::new(),
        });
        locks.register_session(process, &session);
        session
    }

    pub(super) fn process_id(&self) -> i32 {
        self.process
    }

    pub(super) fn lock_timeout(&self) -> Option<Duration> {
        self.state.lock().lock_timeout
    }

    /// Resolves when the running statement is cancelled.
    pub(super) async fn statement_cancelled(&self) {
        self.slot.cancelled().await;
    }

    pub(super) fn cancellation_error(&self) -> SqlError {
        if self.has_lost_locks() { locks_lost_error() } else { self.slot.cancellation_error() }
    }

    /// Marks the session's locks as lost and terminates it, since other sessions may now hold them.
    pub fn mark_locks_lost(&self) {
        self.lost.store(true, Ordering::SeqCst);
        self.losing.notify_waiters();
        self.slot.cancel(CancelCause::LocksLost);
    }

    /// Terminates the session if it holds or is requesting locks.
    pub(super) fn lose_if_using_locks(&self) {
        let concerned = {
            let state = self.state.lock();
            state.claiming || !state.held.is_empty()
        };
        if concerned {
            self.mark_locks_lost();
        }
    }

    /// Returns whether the session has lost locks that it held.
    pub(crate) fn has_lost_locks(&self) -> bool {
        self.lost.load(Ordering::SeqCst)
    }

    /// Resolves when the session loses its locks.
    pub async fn wait_until_locks_lost(&self) {
        loop {
            let losing = self.losing.notified();
            tokio::pin!(losing);
            losing.as_mut().enable();
            if self.has_lost_locks() {
                return;
            }
            losing.await;
        }
    }

    /// Starts an attempt at a statement. On a retry (`again`), undoes the previous attempt's acquisitions.
    pub async fn begin_attempt(&self, lock_timeout: Option<Duration>, again: bool) {
        let undone: Vec<(LockName, i64)> = {
            let mut state = self.state.lock();
            state.lock_timeout = lock_timeout;
            let taken = std::mem::take(&mut state.attempt);
            if !again {
                return;
            }
            let undo = |(key, mode, scope)| {
                if scope == LockScope::Transaction {
                    state.transaction.pop();
                }
                state.undo_acquisition(key, mode, scope)
            };
            taken.into_iter().rev().filter_map(undo).collect()
        };
        self.release_now(undone).await;
    }

    /// Returns whether the current attempt at a statement acquired locks.
    pub fn attempt_acquired_locks(&self) -> bool {
        !self.state.lock().attempt.is_empty()
    }

    /// Records a savepoint.
    pub fn record_savepoint(&self, name: &str) {
        let mut state = self.state.lock();
        let taken = state.transaction.len();
        state.marks.push((name.to_owned(), taken));
    }

    /// Forgets a savepoint and all later ones.
    pub fn release_savepoint(&self, name: &str) {
        let mut state = self.state.lock();
        if let Some(at) = state.marks.iter().rposition(|(mark, _)| mark == name) {
            state.marks.truncate(at);
        }
    }

    /// Releases the transaction-scoped locks acquired since a savepoint.
    pub async fn roll_back_to(&self, name: &str) {
        let undone = {
            let mut state = self.state.lock();
            let Some(at) = state.marks.iter().rposition(|(mark, _)| mark == name) else { return };
            state.marks.truncate(at + 1);
            let retained = state.marks[at].1;
            state.undo_acquisitions_after(retained)
        };
        self.release_now(undone).await;
    }

    /// Releases the transaction-scoped locks acquired since the last savepoint, after a statement in an explicit
    /// transaction failed.
    pub async fn release_since_last_savepoint(&self) {
        let undone = {
            let mut state = self.state.lock();
            let retained = state.marks.last().map_or(0, |(_, taken)| *taken);
            state.undo_acquisitions_after(retained)
        };
        self.release_now(undone).await;
    }

    /// Releases all transaction-scoped locks and forgets the savepoints.
    pub async fn release_transaction_locks(&self) {
        let undone = {
            let mut state = self.state.lock();
            state.marks.clear();
            state.undo_acquisitions_after(0)
        };
        self.release_now(undone).await;
    }

    /// Releases all session-scoped locks.
    pub async fn unlock_all(&self) {
        let undone: Vec<(LockName, i64)> = {
            let mut state = self.state.lock();
            let mut undone = Vec::new();
            state.held.retain(|(key, _), held| {
                held.session = 0;
                if held.transaction == 0 {
                    undone.push((*key, held.claim));
                }
                held.transaction > 0
            });
            undone
        };
        self.release_now(undone).await;
    }

    /// Releases locks now, or queues them for release in the background if that fails.
    async fn release_now(&self, claims: Vec<(LockName, i64)>) {
        if let Err(error) = self.locks.release_now(&claims).await {
            tracing::debug!(target: log_target!(), %error, "the release of advisory locks is deferred");
            self.locks.release_later(claims);
        }
    }

    /// Returns whether the session holds any advisory lock.
    pub fn holds_any_lock(&self) -> bool {
        !self.state.lock().held.is_empty()
    }

    /// Removes and returns the pending warnings for the client.
    pub fn take_warnings(&self) -> Vec<String> {
        std::mem::take(&mut self.state.lock().warnings)
    }

    /// Fences a transaction, so that it cannot commit after its session's locks have expired. It reads the row of each
    /// node incarnation under which those locks are held. Returns false if a row is gone; the transaction must then not
    /// continue or commit.
    pub fn fence_transaction(&self, store: &mut dyn Store, caches: &Caches) -> Result<bool, SqlError> {
        let mut incarnations: Vec<Incarnation> = self.state.lock().held.values().map(|held| held.incarnation).collect();
        incarnations.sort_unstable();
        incarnations.dedup();
        let session = SessionInfo::new(ROOT, DATABASE);
        for incarnation in incarnations {
            let mut rows: Vec<rockpool_sql::Row> = Vec::new();
            for statement in rockpool_sql::parse(FENCING_QUERY)? {
                let prepared = rockpool_sql::prepare(&statement, store, &session, caches, &[])?;
                rockpool_sql::execute(&prepared, &[uuid(&incarnation.0)], store, &session, &mut rows)?;
            }
            if rows.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl AdvisoryLocks for SessionLocks {
    fn acquire(&self, key: LockKey, mode: LockMode, scope: LockScope, wait: bool) -> Result<bool, SqlError> {
        let key = LockName(self.database, key);
        if self.has_lost_locks() {
            return Err(locks_lost_error());
        }
        let known = self.state.lock().held.contains_key(&(key, mode));
        if !known {
            self.state.lock().claiming = true;
            let taken = Handle::current().block_on(self.locks.acquire_lock(self, key, mode, wait));
            let mut state = self.state.lock();
            state.claiming = false;
            let Some((incarnation, claim)) = taken? else { return Ok(false) };
            state.held.insert((key, mode), HeldLock { incarnation, claim, session: 0, transaction: 0 });
        }
        let mut state = self.state.lock();
        state.attempt.push((key, mode, scope));
        let Some(held) = state.held.get_mut(&(key, mode)) else {
            return Err(SqlError::internal("a lock was released while it was being acquired"));
        };
        match scope {
            LockScope::Session => held.session += 1,
            LockScope::Transaction => {
                held.transaction += 1;
                state.transaction.push((key, mode));
            }
        }
        Ok(true)
    }

    fn release(&self, key: LockKey, mode: LockMode) -> Result<bool, SqlError> {
        let key = LockName(self.database, key);
        let undone = {
            let mut state = self.state.lock();
            if state.held.get(&(key, mode)).is_none_or(|held| held.session == 0) {
                state.warnings.push(format!("you don't own a lock of type {}", mode.name()));
                return Ok(false);
            }
            // If the lock was acquired in this same attempt at the statement, forget the acquisition, so that a retry
            // has nothing to undo.
            let taken = state.attempt.iter().rposition(|taken| *taken == (key, mode, LockScope::Session));
            if let Some(at) = taken {
                state.attempt.remove(at);
            }
            state.undo_acquisition(key, mode, LockScope::Session)
        };
        Handle::current().block_on(self.release_now(undone.into_iter().collect()));
        Ok(true)
    }

    fn release_all(&self) -> Result<(), SqlError> {
        Handle::current().block_on(self.unlock_all());
        Ok(())
    }

    fn list_rows(&self) -> Result<Vec<rockpool_types::RowLockInfo>, SqlError> {
        Handle::current().block_on(self.locks.0.database.list_row_locks()).map_err(sql_error)
    }

    fn list(&self) -> Result<Vec<AdvisoryLockInfo>, SqlError> {
        let listing = self.locks.0.database.transaction(|tx| list_live_claims(tx, Some(self.database)));
        Handle::current().block_on(listing).map_err(sql_error)
    }
}

impl Drop for SessionLocks {
    fn drop(&mut self) {
        let held = std::mem::take(&mut self.state.get_mut().held);
        let claims = held.into_iter().map(|((key, _), held)| (key, held.claim)).collect();
        self.locks.unregister_session(self.process, claims);
    }
}
