//! The storage interface of the SQL layer: one transaction's snapshot of an ordered key space, plus its own writes.
//!
//! SQL execution is synchronous code over a `Store`, independent of the implementation (MVCC, Raft, an in-memory map).
//! The caller that supplies the store begins and commits the transaction. Keys sort as unsigned bytes.
//!
//! Reads see the transaction's own writes. Every read joins the read set for serializability, even if the key is
//! absent. A scan adds the range from its start to the last key consumed, or to its end if it was exhausted.

/// A key and its value, as bytes.
pub type Pair = (Vec<u8>, Vec<u8>);

/// An iterator over the key-value pairs of a range scan.
pub type Scan<'a> = Box<dyn Iterator<Item = Result<Pair, StoreError>> + 'a>;

/// A range scan that lends each value instead of allocating it, and skips the keys.
pub trait ValueCursor {
    fn next_value(&mut self) -> Result<Option<&[u8]>, StoreError>;
}

/// The values of a range scan.
pub type ValueScan<'a> = Box<dyn ValueCursor + 'a>;

/// Reduces a scan to its values.
pub fn scan_values(pairs: Scan<'_>) -> ValueScan<'_> {
    Box::new(PairValues { pairs, current: None })
}

struct PairValues<'a> {
    pairs: Scan<'a>,
    current: Option<Pair>,
}

impl ValueCursor for PairValues<'_> {
    fn next_value(&mut self) -> Result<Option<&[u8]>, StoreError> {
        self.current = self.pairs.next().transpose()?;
        Ok(self.current.as_ref().map(|(_, value)| value.as_slice()))
    }
}

/// The direction of a range scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Ascending key order.
    Forward,
    /// Descending key order.
    Backward,
}

/// A store error, classified by how the caller should react.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The transaction cannot continue and should be retried from the start (SQLSTATE 40001).
    #[error("the transaction must be retried: {0}")]
    Retry(String),
    /// A store limit was reached (SQLSTATE 54000 or 53xxx). The message names the limit.
    #[error("a limit is reached: {0}")]
    Limit(String),
    /// The transaction's writes exceed the size limit (SQLSTATE 54000). The message states the limit.
    #[error("{0}")]
    TransactionFull(String),
    /// The store is corrupt or unavailable (SQLSTATE XX001 or 57P01).
    #[error("the store failed: {0}")]
    Fatal(String),
}

/// How the message of [`StoreError::disk_full`] begins. A variant of its own would break callers' exhaustive matches.
const DISK_FULL_PREFIX: &str = "no disk space is left for ";

impl StoreError {
    /// Returns the [`Limit`](Self::Limit) for a lack of disk space (SQLSTATE 53100). `what` says what needed it.
    pub fn disk_full(what: &str) -> StoreError {
        StoreError::Limit(format!("{DISK_FULL_PREFIX}{what}"))
    }

    pub fn is_disk_full(&self) -> bool {
        matches!(self, StoreError::Limit(text) if text.starts_with(DISK_FULL_PREFIX))
    }
}

/// A position in the transaction's writes that can be rolled back to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Savepoint(pub usize);

/// The mode of a row lock, which determines the locks that it conflicts with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowLockStrength {
    /// A lock on a unique value about to be inserted. Blocks other transactions that insert the same value.
    Claim,
    /// The lock taken by `SELECT ... FOR KEY SHARE`.
    KeyShare,
    /// The lock taken by `SELECT ... FOR SHARE`.
    Share,
    /// The lock taken by `SELECT ... FOR NO KEY UPDATE`.
    NoKeyUpdate,
    /// The lock taken by `SELECT ... FOR UPDATE`.
    Update,
}

/// Why a row is to be locked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockReason {
    /// A locking clause such as `FOR UPDATE`, which waits for the lock.
    Wait,
    /// A locking clause with `NOWAIT`.
    NoWait,
    /// A locking clause with `SKIP LOCKED`.
    SkipLocked,
    /// The statement is about to modify the row.
    Change,
    /// A unique or foreign key constraint depends on the row.
    Constraint,
}

/// The status of a row lock that a statement requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowLockStatus {
    /// The row is locked, and its latest version is the one that the statement sees.
    Yes,
    /// The row is not locked, so it must join the read set if any result depends on it.
    No,
    /// Another transaction holds the lock, and the statement must skip the row.
    Skipped,
}

/// A temporary map of any size in bounded memory, for a statement's intermediate data. Dropping it frees its space.
pub trait Scratch {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError>;

    fn put(&mut self, key: Vec<u8>, value: Vec<u8>) -> Result<(), StoreError>;
}

/// A database's OID, which is never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DatabaseId(pub u32);

impl Default for DatabaseId {
    fn default() -> Self {
        DatabaseId::MAIN
    }
}

impl DatabaseId {
    /// The database `rockpool`, which also holds everything that belongs to the whole cluster.
    pub const MAIN: DatabaseId = DatabaseId(5);
}

/// One transaction's read snapshot and write set.
pub trait Store {
    /// Returns the database whose keys this store takes. A store that wraps another must pass this on.
    fn database(&self) -> DatabaseId {
        DatabaseId::MAIN
    }

    /// Returns the value of `key`, if any.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError>;

    /// Lazily iterates over the pairs with `start <= key < end`.
    fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Result<Scan<'a>, StoreError>;

    /// Like [`Store::get`], but does not add the key to the read set. The caller must record a narrower dependency with
    /// [`Store::note`].
    fn peek(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.get(key)
    }

    /// Like a forward [`Store::scan`], but does not add the range to the read set.
    fn peek_scan<'a>(&'a self, start: &[u8], end: &[u8]) -> Result<Scan<'a>, StoreError> {
        self.scan(start, end, Direction::Forward)
    }

    /// Adds `key` to the read set without returning its value.
    fn note(&self, key: &[u8]) -> Result<(), StoreError> {
        self.get(key).map(drop)
    }

    /// Like [`Store::get`], for rows that a query reads. Under READ COMMITTED the key is not added to the read set.
    fn glance(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.get(key)
    }

    /// Like [`Store::scan`], for rows that a query reads. Under READ COMMITTED the range is not added to the read set.
    fn glance_scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Result<Scan<'a>, StoreError> {
        self.scan(start, end, direction)
    }

    /// Like [`Store::glance_scan`], but lends the values.
    fn glance_values<'a>(
        &'a self,
        start: &[u8],
        end: &[u8],
        direction: Direction,
    ) -> Result<ValueScan<'a>, StoreError> {
        self.glance_scan(start, end, direction).map(scan_values)
    }

    /// Records a request to lock `key`, without blocking. The store's owner acquires the locks after the statement, and
    /// reruns the statement if the status returned here turns out to be wrong.
    fn lock(&self, _key: &[u8], _strength: RowLockStrength, _reason: LockReason) -> Result<RowLockStatus, StoreError> {
        Ok(RowLockStatus::No)
    }

    /// Returns temporary storage for a caller that holds `held_bytes` of intermediate data in memory. Returns `None` if
    /// that is little enough to stay there, or if the store has no such storage.
    fn scratch(&self, _held_bytes: usize) -> Option<Box<dyn Scratch>> {
        None
    }

    /// Adds a key-value pair to the write set.
    fn put(&mut self, key: Vec<u8>, value: Vec<u8>) -> Result<(), StoreError>;

    /// Adds a deletion to the write set. Deleting an absent key is not an error.
    fn delete(&mut self, key: Vec<u8>) -> Result<(), StoreError>;

    /// Returns a savepoint for the current state of the write set.
    fn savepoint(&mut self) -> Savepoint;

    /// Undoes the writes made since `savepoint`, which stays valid. Reads made since then remain in the read set.
    fn rollback_to(&mut self, savepoint: Savepoint);
}
