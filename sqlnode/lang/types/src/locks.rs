//! The interface between SQL's advisory lock functions and the session, which holds the locks.

use std::fmt;

use crate::backends::Backends;
use crate::error::Result;
use crate::store::RowLockStrength;

/// An advisory lock's key: one 64-bit or two 32-bit integers. The two forms never conflict.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LockKey {
    /// The key of `pg_advisory_lock(bigint)`.
    One(i64),
    /// The key of `pg_advisory_lock(int, int)`.
    Two(i32, i32),
}

impl LockKey {
    /// Returns the key as the `pg_locks` columns `classid`, `objid` and `objsubid`.
    pub fn parts(self) -> (u32, u32, i16) {
        match self {
            LockKey::One(key) => ((key >> 32) as u32, key as u32, 1),
            LockKey::Two(first, second) => (first as u32, second as u32, 2),
        }
    }
}

/// The mode of an advisory lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LockMode {
    /// A shared lock, which conflicts only with exclusive locks.
    Shared,
    /// An exclusive lock, which conflicts with every other session's lock on the key.
    Exclusive,
}

impl LockMode {
    /// Returns the mode's name in `pg_locks`.
    pub fn name(self) -> &'static str {
        match self {
            LockMode::Shared => "ShareLock",
            LockMode::Exclusive => "ExclusiveLock",
        }
    }
}

/// The lifetime of an advisory lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockScope {
    /// The lock is held until it is released as many times as it was acquired, or until the session ends.
    Session,
    /// The lock is held until the transaction ends.
    Transaction,
}

/// An advisory lock that is held or awaited, as listed in `pg_locks`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdvisoryLockInfo {
    pub key: LockKey,
    pub mode: LockMode,
    /// The session's backend process id.
    pub pid: i32,
    /// True if the lock is held, false if it is awaited.
    pub granted: bool,
    /// When the wait began, in microseconds since the Unix epoch.
    pub waits_since_us: Option<i64>,
}

/// A row lock that is held or awaited, as listed in `pg_locks`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowLockInfo {
    /// The prefix of the row's key that identifies its table.
    pub key_prefix: Vec<u8>,
    pub strength: RowLockStrength,
    /// The session's backend process id.
    pub pid: i32,
    /// When the wait began, in microseconds since the Unix epoch. `None` if the lock is held.
    pub waits_since_us: Option<i64>,
}

/// A session's advisory locks. The methods are called during statement execution and may block.
pub trait AdvisoryLocks: fmt::Debug + Send + Sync {
    /// Acquires a lock. Returns false if another session holds it and `wait` is not set.
    fn acquire(&self, key: LockKey, mode: LockMode, scope: LockScope, wait: bool) -> Result<bool>;
    /// Releases one acquisition of a session-scoped lock. Returns false and warns the client if the session does not
    /// hold it.
    fn release(&self, key: LockKey, mode: LockMode) -> Result<bool>;
    /// Releases all session-scoped locks.
    fn release_all(&self) -> Result<()>;
    /// Lists the advisory locks of all sessions on all nodes.
    fn list(&self) -> Result<Vec<AdvisoryLockInfo>>;
    /// Lists the row locks, which `pg_locks` shows alongside advisory locks.
    fn list_rows(&self) -> Result<Vec<RowLockInfo>>;
    /// Returns the sessions that hold and await these locks, if they can be listed and signalled.
    fn backends(&self) -> Option<&dyn Backends> {
        None
    }
}
