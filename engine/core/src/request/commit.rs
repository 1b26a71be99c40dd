//! The commit request that a transaction sends to the leader.

use super::{LockTicket, Timestamp};
use rockpool_proto::GroupId;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// A unique transaction id, chosen by the caller. It makes a retried commit idempotent. Its outcome is cheapest to
/// store if the id begins with a recent commit timestamp, in big-endian order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TxnId(pub [u8; 16]);

impl fmt::Display for TxnId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for TxnId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TxnId({self})")
    }
}

/// Keys with `start <= key < end`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Span {
    /// The lower bound, inclusive.
    pub start: Vec<u8>,
    /// The upper bound, exclusive.
    pub end: Vec<u8>,
}

/// The keys and ranges that a transaction read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReadSet {
    /// Keys read by point lookups, whether or not they existed.
    pub keys: BTreeSet<Vec<u8>>,
    /// Scanned ranges, disjoint and sorted.
    pub spans: Vec<Span>,
}

/// A transaction to be committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommitRequest {
    /// The group that holds the transaction's keys.
    pub group: GroupId,
    /// Identifies the transaction, so that a repeated request takes effect once.
    pub txn: TxnId,
    /// The timestamp of the transaction's snapshot, which includes every commit up to it and none after.
    pub read_timestamp: Timestamp,
    pub reads: ReadSet,
    /// The write set. `None` deletes the key.
    pub writes: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    /// The ticket for the row locks that the commit relies on and releases.
    pub ticket: Option<LockTicket>,
}

/// The size charged per write in addition to its key and value. It covers the encoding overhead, so that many small
/// writes cannot make a log entry too large for a message.
const WRITE_OVERHEAD_BYTES: usize = 16;

/// Returns the size that one write counts towards
/// [`limits::TRANSACTION_WRITES_BYTES_MAX`](rockpool_proto::limits::TRANSACTION_WRITES_BYTES_MAX).
pub(crate) fn write_size_bytes(key: &[u8], value: Option<&Vec<u8>>) -> usize {
    key.len() + value.map_or(0, Vec::len) + WRITE_OVERHEAD_BYTES
}

impl CommitRequest {
    /// Returns the size that the write set counts towards the transaction size limit.
    pub fn writes_size_bytes(&self) -> usize {
        self.writes.iter().map(|(key, value)| write_size_bytes(key, value.as_ref())).sum()
    }

    /// Returns the request's approximate memory use while it is queued.
    pub(crate) fn size_bytes(&self) -> usize {
        let keys = self.reads.keys.iter().map(Vec::len);
        let spans = self.reads.spans.iter().map(|span| span.start.len() + span.end.len());
        self.writes_size_bytes() + keys.chain(spans).sum::<usize>()
    }
}

impl fmt::Display for CommitRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "commit({} {} read@{} keys={} spans={} writes={})",
            self.group,
            self.txn,
            self.read_timestamp,
            self.reads.keys.len(),
            self.reads.spans.len(),
            self.writes.len()
        )
    }
}
