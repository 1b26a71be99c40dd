//! Checks that the index and the scan both give every write once and in order, whatever their limits.

use super::published::version_pair;
use super::{History, WriteIndex, WritePosition, WriteQuery, WriteScan, put_meta};
use crate::codec::{Block, StagedTxn, StateKeys, StateMeta, append_write, encode_stored_block};
use crate::error::TransactionError;
use crate::kv::{MemoryState, StateStore, WriteBatch};
use crate::request::{Span, Timestamp, TxnId};
use rockpool_proto::{GroupId, NodeId};

const GROUP: GroupId = GroupId(1);

struct Replica {
    store: MemoryState,
    meta: StateMeta,
    index: WriteIndex,
}

/// Asks for the keys from `a` to `w` and the key `y`, after the write of `key` at `at`.
fn query(at: u64, key: Option<u8>) -> WriteQuery {
    let span = |start: u8, end: u8| Span { start: vec![start], end: vec![end] };
    let after = WritePosition::new(Timestamp(at), key.map(|key| vec![key]));
    WriteQuery::new(after, [span(b'a', b'x'), span(b'y', b'z')].into())
}

impl Replica {
    fn new(index_bytes: usize) -> Replica {
        let (meta, index) = (StateMeta::bootstrap(NodeId(1)), WriteIndex::new(index_bytes));
        let mut replica = Replica { store: MemoryState::new(), meta, index };
        replica.commit(1, "a");
        replica
    }

    fn keys(&self) -> StateKeys {
        StateKeys { group: GROUP, generation: self.meta.generation }
    }

    fn history(&self) -> History {
        History::read(self.store.view().unwrap(), GROUP).unwrap()
    }

    /// Writes the lower-case keys, and deletes the upper-case ones.
    fn commit(&mut self, at: u64, keys: &str) {
        let mut batch = WriteBatch::new();
        for key in keys.bytes() {
            let value = key.is_ascii_lowercase().then_some(&b"v"[..]);
            let (full, stored) = version_pair(self.keys(), &[key.to_ascii_lowercase()], Timestamp(at), value);
            batch.put(full, stored);
        }
        self.meta.last_commit = self.meta.last_commit.max(Timestamp(at));
        put_meta(&mut batch, GROUP, &self.meta);
        self.index.observe(&batch);
        self.store.write(&batch).unwrap();
    }

    /// Publishes a staged transaction that writes `keys`, without merging it.
    fn publish(&mut self, at: u64, keys: &str) {
        let (txn, mut writes) = (TxnId([1; 16]), Vec::new());
        keys.bytes().for_each(|key| append_write(&mut writes, &[&[key]], Some(b"v")));
        let block = Block::decode(writes.into()).unwrap();
        let key = self.keys().staged_block(&txn, &self.keys().block_bound(block.last_key()));
        let mut batch = WriteBatch::new();
        batch.put(key.clone(), encode_stored_block(&key, 0, &block));
        self.store.write(&batch).unwrap();
        self.meta.staged.push(StagedTxn {
            txn,
            read_timestamp: Timestamp(0),
            published: Some(Timestamp(at)),
            blocks: 1,
            merged_blocks: 0,
            bytes: 0,
            step_bytes: 0,
            cursor: Vec::new(),
        });
        self.commit(at, "");
    }

    /// Repeats a query until it makes no progress, by the index or else by scans that keep `scan_bytes`.
    fn follow(&mut self, mut query: WriteQuery, scan_bytes: Option<usize>) -> Option<String> {
        let (history, mut seen) = (self.history(), Vec::new());
        loop {
            let found = match scan_bytes {
                None => self.index.find(&history, &query)?,
                Some(bytes_max) => {
                    let mut scan = WriteScan::new(query.clone(), history.last_commit(), bytes_max);
                    std::iter::repeat_with(|| scan.step(&history, bytes_max).unwrap()).flatten().next()?
                }
            };
            seen.extend(found.writes.iter().map(|write| format!("{}{}", char::from(write.key[0]), write.timestamp.0)));
            if found.covered == query.after {
                return Some(seen.join(" "));
            }
            query.after = found.covered;
        }
    }

    fn start_index(&mut self) {
        assert_eq!(self.follow(query(self.meta.last_commit.0, None), None).as_deref(), Some(""));
    }
}

#[test]
fn index_and_scan_agree_from_every_position() {
    let mut replica = Replica::new(1 << 20);
    replica.start_index();
    for (at, keys) in [(2, "yxB"), (4, "abcdefg"), (5, "x"), (6, "A"), (6, "A"), (9, "ba")] {
        replica.commit(at, keys);
    }
    let all = ["b2", "y2", "a4", "b4", "c4", "d4", "e4", "f4", "g4", "a6", "a9", "b9"];
    let within = all
        .iter()
        .enumerate()
        .map(|(passed, write)| (query(write[1..].parse().unwrap(), Some(write.as_bytes()[0])), passed + 1));
    for (query, passed) in within.chain([(query(1, None), 0), (query(4, None), 9), (query(7, None), 10)]) {
        for scan_bytes in [None, Some(0), Some(200), Some(300), Some(1 << 20)] {
            let seen = replica.follow(query.clone(), scan_bytes);
            assert_eq!(seen, Some(all[passed..].join(" ")), "{query:?}, {scan_bytes:?}");
        }
    }
}

#[test]
fn large_transaction_is_never_passed_before_it_is_whole() {
    let mut replica = Replica::new(1 << 20);
    replica.start_index();
    replica.commit(2, "a");
    replica.publish(3, "abc");
    replica.commit(4, "B");
    replica.commit(3, "a");
    assert_eq!(replica.follow(query(1, None), Some(0)).unwrap(), "a2 a3 b3 c3 b4");
    assert_eq!(replica.follow(query(1, None), None).unwrap(), "a2");
    assert_eq!(replica.follow(query(3, Some(b'a')), None).unwrap(), "");
    assert_eq!(replica.follow(query(3, None), None).unwrap(), "b4");
    replica.meta.staged.clear();
    replica.commit(3, "bc");
    assert_eq!(replica.follow(query(1, None), None).unwrap(), "a2 a3 b3 c3 b4");
}

#[test]
fn index_answers_only_for_commits_that_it_saw_whole() {
    let mut replica = Replica::new(300);
    let stale = replica.history();
    replica.commit(2, "a");
    assert_eq!(replica.index.find(&stale, &query(1, None)), None);
    assert_eq!(replica.follow(query(1, None), None), None);
    replica.commit(3, "abcd");
    replica.commit(4, "e");
    assert_eq!(replica.follow(query(2, None), None), None, "some keys were dropped");
    assert_eq!(replica.follow(query(3, None), None).unwrap(), "e4");
    replica.meta.generation += 1;
    replica.commit(5, "f");
    assert_eq!(replica.follow(query(4, None), None), None, "a snapshot replaced the state");
    replica.commit(6, "g");
    assert_eq!(replica.follow(query(5, None), None).unwrap(), "g6");
    replica.index.stop();
    assert_eq!(replica.follow(query(5, None), None), None);
}

#[test]
fn history_is_refused_outside_its_bounds() {
    let mut replica = Replica::new(0);
    replica.meta.safe_point = Timestamp(2);
    replica.commit(3, "A");
    let history = replica.history();
    let values = [1, 2, 3, 4].map(|at| history.value_at(b"a", Timestamp(at)));
    assert_eq!(
        values,
        [Err(TransactionError::TooOld), Ok(Some(b"v".to_vec())), Ok(None), Err(TransactionError::TooOld)]
    );
    for query in [query(1, None), query(2, Some(b'a'))] {
        assert_eq!(WriteScan::new(query, Timestamp(3), 0).step(&history, 0), Err(TransactionError::TooOld));
    }
}
