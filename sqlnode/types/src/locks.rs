//! Advisory locks as SQL's functions ask for them. Who keeps them, and for how long, is the session's business.

use std::fmt;

use crate::error::Result;
use crate::store::RowStrength;

/// What is locked: a number, or two, which are never the same lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LockKey {
    /// `pg_advisory_lock(bigint)`
    One(i64),
    /// `pg_advisory_lock(int, int)`
    Two(i32, i32),
}

impl LockKey {
    /// The key as `pg_locks` shows it: `classid`, `objid`, `objsubid`.
    pub fn parts(self) -> (u32, u32, i16) {
        match self {
            LockKey::One(key) => ((key >> 32) as u32, key as u32, 1),
            LockKey::Two(first, second) => (first as u32, second as u32, 2),
        }
    }
}

/// Whom a lock keeps out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LockMode {
    /// Those who want it alone.
    Shared,
    /// Conflicts with every other session's lock on the key.
    Exclusive,
}

impl LockMode {
    /// As `pg_locks` shows it.
    pub fn name(self) -> &'static str {
        match self {
            LockMode::Shared => "ShareLock",
            LockMode::Exclusive => "ExclusiveLock",
        }
    }
}

/// Until when a lock is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockScope {
    /// Until it is given back as often as it was taken, or the session ends.
    Session,
    /// Until the transaction ends.
    Transaction,
}

/// A lock that is held or waited for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockRow {
    /// The key that is locked or waited for.
    pub key: LockKey,
    /// Whether the lock is shared or exclusive.
    pub mode: LockMode,
    /// The process number of the session, at its node.
    pub pid: i32,
    /// Held, or waited for.
    pub granted: bool,
    /// Since when it is waited for, microseconds since the Unix epoch.
    pub waits_since_us: Option<i64>,
}

/// The lock of a row, held or waited for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockedRow {
    /// As much of its key as says the table.
    pub key_prefix: Vec<u8>,
    /// Whom it keeps out.
    pub strength: RowStrength,
    /// The process number of the session, at its node.
    pub pid: i32,
    /// Since when it is waited for, microseconds since the Unix epoch; nothing if it is held.
    pub waits_since_us: Option<i64>,
}

/// A session's locks. Everything here may block, and is called while a statement runs.
pub trait AdvisoryLocks: fmt::Debug + Send + Sync {
    /// Takes a lock; false if others have it and `wait` is not set.
    fn acquire(&self, key: LockKey, mode: LockMode, scope: LockScope, wait: bool) -> Result<bool>;
    /// Gives back a lock of the session's once; false, and a warning for the client, if the session doesn't hold it.
    fn release(&self, key: LockKey, mode: LockMode) -> Result<bool>;
    /// Gives back all that are held until the session's end.
    fn release_all(&self) -> Result<()>;
    /// All locks, of whatever session on whatever node.
    fn list(&self) -> Result<Vec<LockRow>>;
    /// The locks of rows, which `pg_locks` shows beside them.
    fn list_rows(&self) -> Result<Vec<LockedRow>>;
}
