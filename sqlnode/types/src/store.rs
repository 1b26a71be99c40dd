//! The wall under SQL: one transaction's view of an ordered key space, and its own writes on top.
//!
//! SQL execution is synchronous code over a `Store`. What is behind it (MVCC, Raft, a map in memory) is not known here;
//! beginning and committing belong to whoever hands the store in. Keys sort as unsigned bytes.
//!
//! Reading sees the transaction's own writes. Every read, found or not, counts as read for serializability; a scan counts
//! for the keys from its start to the last one taken, or to its end when it ran out.

/// Key and value bytes of one pair.
pub type Pair = (Vec<u8>, Vec<u8>);

/// Pairs of a scan, in its direction.
pub type Scan<'a> = Box<dyn Iterator<Item = Result<Pair, StoreError>> + 'a>;

/// Which way a scan goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// From the start, upwards.
    Forward,
    /// From the end, downwards.
    Backward,
}

/// Why a store could not answer, by what the caller does next.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The transaction can't go on and should be run again from its start (SQLSTATE 40001).
    #[error("the transaction must be retried: {0}")]
    Retry(String),
    /// A limit of the store is reached (SQLSTATE 54000 or 53xxx); the text names it.
    #[error("a limit is reached: {0}")]
    Limit(String),
    /// The transaction writes more than one can (SQLSTATE 54000); the text says how much that is.
    #[error("{0}")]
    TransactionFull(String),
    /// The store is damaged or gone (SQLSTATE XX001 or 57P01).
    #[error("the store failed: {0}")]
    Fatal(String),
}

/// A mark in the transaction's writes to return to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Savepoint(pub usize);

/// Whom the lock of a row keeps out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowStrength {
    /// Of a unique value that is about to be taken: those who would take it too.
    Claim,
    /// `FOR KEY SHARE`
    KeyShare,
    /// `FOR SHARE`
    Share,
    /// `FOR NO KEY UPDATE`
    NoKeyUpdate,
    /// `FOR UPDATE`
    Update,
}

/// Why a row is to be locked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockReason {
    /// The query says so.
    Wait,
    /// The query says so, with `NOWAIT`.
    NoWait,
    /// The query says so, with `SKIP LOCKED`.
    SkipLocked,
    /// It is about to be changed.
    Change,
    /// A unique or foreign key depends on it.
    Constraint,
}

/// What a statement may assume of a row that it wants locked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowLocked {
    /// It is locked, and as the statement sees it.
    Yes,
    /// It is not locked: if anything depends on it, it has to count as read.
    No,
    /// Somebody else has it, and it is to be passed over.
    Skipped,
}

/// One transaction's view and write set.
pub trait Store {
    /// The value of `key`, if there is one.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError>;

    /// Pairs with `start <= key < end`, lazily.
    fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Result<Scan<'a>, StoreError>;

    /// The value of `key` as [`Store::get`] answers it, but it does not count as read: for what the reader makes up for
    /// with [`Store::note`], more narrowly.
    fn peek(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.get(key)
    }

    /// Pairs as [`Store::scan`] finds them, upwards, which do not count as read.
    fn peek_scan<'a>(&'a self, start: &[u8], end: &[u8]) -> Result<Scan<'a>, StoreError> {
        self.scan(start, end, Direction::Forward)
    }

    /// Counts `key` as read without reading it.
    fn note(&self, key: &[u8]) -> Result<(), StoreError> {
        self.get(key).map(drop)
    }

    /// As [`Store::get`], for what a query finds: under READ COMMITTED that does not count as read.
    fn glance(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.get(key)
    }

    /// As [`Store::scan`], for what a query finds.
    fn glance_scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Result<Scan<'a>, StoreError> {
        self.scan(start, end, direction)
    }

    /// Notes that `key` is to be locked. It never waits: whoever hands the store in takes the locks after the statement, and
    /// runs it again if what was answered here turns out wrong.
    fn lock(&self, _key: &[u8], _strength: RowStrength, _reason: LockReason) -> Result<RowLocked, StoreError> {
        Ok(RowLocked::No)
    }

    /// Writes a pair into the write set.
    fn put(&mut self, key: Vec<u8>, value: Vec<u8>) -> Result<(), StoreError>;

    /// Removes a key in the write set; removing what is not there is no error.
    fn delete(&mut self, key: Vec<u8>) -> Result<(), StoreError>;

    /// Marks the present state of the write set.
    fn savepoint(&mut self) -> Savepoint;

    /// Undoes the writes made since `savepoint`, which stays valid. Reads made since still count.
    fn rollback_to(&mut self, savepoint: Savepoint);
}
