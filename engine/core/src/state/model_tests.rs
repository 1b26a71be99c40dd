//! Model-based tests: run random commands on the state and a simple model, then compare every key and span at every
//! readable timestamp.

use super::apply::{ApplyItem, CommandEffect, ItemKind};
use super::outcome::{Outcome, read_outcome};
use super::task::{ApplyWorkResult, put_meta};
use super::{ApplyTask, MvccView, fingerprint};
use crate::codec::{Command, CommitCommand, LogRecord, StateKeys, StateMeta};
use crate::kv::{Direction, MemoryState, Pair, StateStore, WriteBatch};
use crate::request::{Timestamp, TxnId};
use crate::txn::Transaction;
use crate::version::{VERSION_2, VersionRange};
use proptest::prelude::*;
use rockpool_proto::{GroupId, LogIndex, NodeId, Term};
use std::collections::BTreeMap;

const GROUP: GroupId = GroupId(1);

#[derive(Clone, Debug)]
enum Op {
    Commit(Vec<(u8, Option<u8>)>),
    /// Resends the transaction that committed this many commits ago.
    Again(usize),
    Resolve,
    /// Moves the safe point to this many commits ago.
    Collect(u64),
    Step(u32),
}

fn arbitrary_op() -> impl Strategy<Value = Op> {
    let write = (0u8..6, proptest::option::weighted(0.7, any::<u8>()));
    prop_oneof![
        6 => proptest::collection::vec(write, 1..4).prop_map(Op::Commit),
        1 => (0usize..3).prop_map(Op::Again),
        1 => Just(Op::Resolve),
        1 => (0u64..6).prop_map(Op::Collect),
        3 => (1u32..9).prop_map(Op::Step),
    ]
}

/// Returns one of six keys whose encodings are easily confused.
fn key(number: u8) -> Vec<u8> {
    [&b""[..], b"\0", b"\0\0", b"\0\xff", b"a", b"a\0"][usize::from(number % 6)].to_vec()
}

fn txn(number: u64) -> TxnId {
    let mut id = [0; 16];
    id[..8].copy_from_slice(&number.to_le_bytes());
    TxnId(id)
}

type Writes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// The reference model: a plain list of commits.
#[derive(Default)]
struct Model {
    commits: Vec<(Timestamp, Writes)>,
}

impl Model {
    fn at(&self, at: Timestamp) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let mut pairs = BTreeMap::new();
        for (_, writes) in self.commits.iter().filter(|(timestamp, _)| *timestamp <= at) {
            for (key, value) in writes {
                match value {
                    Some(value) => pairs.insert(key.clone(), value.clone()),
                    None => pairs.remove(key),
                };
            }
        }
        pairs
    }
}

fn start(store: &MemoryState) {
    let mut batch = WriteBatch::new();
    put_meta(&mut batch, GROUP, &StateMeta::bootstrap(NodeId(1)));
    store.write(&batch).unwrap();
}

fn entry(index: u64, command: Command) -> ApplyItem {
    let record = LogRecord { commands: vec![command] };
    ApplyItem { index: LogIndex(index), term: Term(1), kind: ItemKind::Record(record.encode()) }
}

/// Applies entries in tasks of the given sizes, cycling through them.
fn apply_all(store: &MemoryState, items: &[ApplyItem], sizes: &[usize]) -> Vec<(LogIndex, CommandEffect)> {
    let (mut rest, mut effects, mut sizes) = (items, Vec::new(), sizes.iter().cycle());
    while !rest.is_empty() {
        let size = sizes.next().map_or(1, |size| (*size).clamp(1, rest.len()));
        let task = ApplyTask::entries(GROUP, VersionRange::KNOWN, rest[..size].to_vec());
        let ApplyWorkResult::Entries { effects: some, .. } = task.run(store).unwrap().done else {
            panic!("entries were applied")
        };
        effects.extend(some);
        rest = &rest[size..];
    }
    effects
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn state_matches_reference_model(
        ops in proptest::collection::vec(arbitrary_op(), 1..40),
        sizes in proptest::collection::vec(1usize..6, 1..4),
    ) {
        let mut model = Model::default();
        let (mut items, mut expected, mut safe_point) = (Vec::new(), Vec::new(), Timestamp::ZERO);
        let last = |model: &Model| model.commits.last().map_or(Timestamp::ZERO, |(timestamp, _)| *timestamp);
        for (number, op) in (0u64..).zip(ops) {
            let index = number + 2;
            let read_timestamp = last(&model);
            let command = match op {
                Op::Commit(pairs) => {
                    let timestamp = Timestamp(read_timestamp.0 + 10);
                    let writes: Writes =
                        pairs.into_iter().map(|(name, value)| (key(name), value.map(|value| vec![value]))).collect();
                    let keys = writes.keys().cloned().collect();
                    model.commits.push((timestamp, writes.clone()));
                    expected.push((index, CommandEffect::Committed { txn: txn(timestamp.0), timestamp, keys }));
                    Command::Commit(CommitCommand::new(txn(timestamp.0), timestamp, read_timestamp, writes))
                }
                Op::Again(ago) => {
                    let Some((timestamp, writes)) = model.commits.iter().rev().nth(ago).cloned() else { continue };
                    if timestamp <= safe_point {
                        continue; // The outcome may have been collected, so the leader would reject it.
                    }
                    let outcome = Outcome::Committed(timestamp);
                    expected.push((index, CommandEffect::Ended { txn: txn(timestamp.0), outcome }));
                    let again = Timestamp(read_timestamp.0 + 10);
                    Command::Commit(CommitCommand::new(txn(timestamp.0), again, read_timestamp, writes))
                }
                Op::Resolve => {
                    let id = txn(1_000_000 + number);
                    expected.push((index, CommandEffect::Ended { txn: id, outcome: Outcome::Aborted }));
                    Command::Resolve { txn: id, read_timestamp }
                }
                Op::Collect(ago) => {
                    let wanted = Timestamp(read_timestamp.0.saturating_sub(ago * 10));
                    safe_point = safe_point.max(wanted);
                    expected.push((index, CommandEffect::Set));
                    Command::Collect { safe_point: wanted }
                }
                Op::Step(versions_max) => {
                    expected.push((index, CommandEffect::Collected));
                    Command::CollectStep { versions_max }
                }
            };
            items.push(entry(items.len() as u64 + 2, command));
        }
        let items: Vec<ApplyItem> = items;
        let store = MemoryState::new();
        start(&store);
        let effects = apply_all(&store, &items, &sizes);
        let effects: Vec<CommandEffect> = effects.into_iter().map(|(_, effect)| effect).collect();
        let expected: Vec<CommandEffect> = expected.into_iter().map(|(_, effect)| effect).collect();
        prop_assert_eq!(effects, expected);

        // The state must not depend on how entries were grouped into tasks.
        let other = MemoryState::new();
        start(&other);
        apply_all(&other, &items, &[1]);
        let view = store.view().unwrap();
        prop_assert_eq!(fingerprint(&*view, GROUP).unwrap(), fingerprint(&*other.view().unwrap(), GROUP).unwrap());

        let keys = StateKeys { group: GROUP, generation: 1 };
        for at in (safe_point.0..=last(&model).0 + 5).step_by(5).map(Timestamp) {
            let pairs = model.at(at);
            let mvcc = MvccView::new(view.clone(), keys, at);
            for name in 0..6 {
                prop_assert_eq!(mvcc.get(&key(name)).unwrap(), pairs.get(&key(name)).cloned());
            }
            for (start, end) in [(0, 5), (1, 4), (2, 3), (3, 3), (4, 1)] {
                let (start, end) = (key(start), key(end));
                let mut within: Vec<Pair> = pairs
                    .iter()
                    .filter(|(key, _)| start <= **key && **key < end)
                    .map(|(key, value)| (key.clone(), value.clone()))
                    .collect();
                let forward: Vec<Pair> = mvcc.scan(&start, &end, Direction::Forward).map(Result::unwrap).collect();
                prop_assert_eq!(&forward, &within);
                let backward: Vec<Pair> = mvcc.scan(&start, &end, Direction::Backward).map(Result::unwrap).collect();
                within.reverse();
                prop_assert_eq!(&backward, &within);
            }
        }
        for (timestamp, _) in model.commits.iter().filter(|(timestamp, _)| *timestamp >= safe_point) {
            let outcome = read_outcome(&*view, keys, &txn(timestamp.0)).unwrap();
            prop_assert_eq!(outcome, Some(Outcome::Committed(*timestamp)), "outcomes stay up to the safe point");
        }
    }

    /// One replica never drops garbage. The other drops it at every flush, and also crashes and replays.
    #[test]
    fn results_do_not_depend_on_garbage_collection_timing(
        ops in proptest::collection::vec((arbitrary_op(), 0u8..8), 1..60),
        upgrade_at in 0usize..10,
    ) {
        let (hoarder, tidy) = (MemoryState::new(), MemoryState::new());
        start(&hoarder);
        start(&tidy);
        tidy.flush().unwrap();
        let meta = |store: &MemoryState| StateMeta::read(&*store.view().unwrap(), GROUP).unwrap().unwrap();
        let all = |reader: &Transaction| -> Vec<Pair> { reader.scan(b"", b"z", Direction::Forward).map(Result::unwrap).collect() };
        let oldest = |store: &MemoryState| Transaction::new(store.view().unwrap(), GROUP, meta(store).safe_point).unwrap();
        let (mut items, mut effects, mut commits, mut held) = (Vec::new(), Vec::new(), Vec::new(), None);
        for (op, event) in ops {
            let read_timestamp = meta(&hoarder).last_commit;
            let timestamp = Timestamp(read_timestamp.0 + 10);
            let command = match op {
                _ if items.len() == upgrade_at => Command::Upgrade { version: VERSION_2 },
                Op::Commit(pairs) => {
                    let writes = pairs.into_iter().map(|(name, value)| (key(name), value.map(|value| vec![value]))).collect();
                    commits.push(Command::Commit(CommitCommand::new(txn(timestamp.0), timestamp, read_timestamp, writes)));
                    commits[commits.len() - 1].clone()
                }
                Op::Again(ago) if 3 * ago < commits.len() => commits[commits.len() - 1 - 3 * ago].clone(),
                Op::Again(_) | Op::Resolve => Command::Resolve { txn: txn(1), read_timestamp: Timestamp::ZERO },
                Op::Collect(ago) => Command::Collect { safe_point: Timestamp(read_timestamp.0.saturating_sub(ago * 10)) },
                Op::Step(versions_max) => Command::CollectStep { versions_max },
            };
            items.push(entry(items.len() as u64 + 2, command));
            effects.extend(apply_all(&hoarder, &items[items.len() - 1..], &[1]));
            let applied = meta(&tidy).applied_index.0 as usize - 1;
            prop_assert_eq!(&apply_all(&tidy, &items[applied..], &[5])[..], &effects[applied..]);
            prop_assert_eq!(fingerprint(&*tidy.view().unwrap(), GROUP), fingerprint(&*hoarder.view().unwrap(), GROUP));
            prop_assert_eq!(all(&oldest(&tidy)), all(&oldest(&hoarder)));
            match event {
                0 => held = Some((oldest(&tidy), all(&oldest(&hoarder)))),
                1 => {
                    held = None;
                    tidy.collect(GROUP).unwrap();
                    tidy.crash(0);
                }
                2..5 => tidy.flush().unwrap(),
                _ => {}
            }
            prop_assert!(held.as_ref().is_none_or(|(reader, pairs)| all(reader) == *pairs));
        }
    }

    #[test]
    fn transaction_reads_overlay_own_writes_on_snapshot(
        stored in proptest::collection::btree_map(0u8..6, any::<u8>(), 0..6),
        own in proptest::collection::vec((0u8..6, proptest::option::of(any::<u8>())), 0..6),
        undone in proptest::collection::vec((0u8..6, proptest::option::of(any::<u8>())), 0..6),
    ) {
        let store = MemoryState::new();
        start(&store);
        let pairs: BTreeMap<Vec<u8>, Vec<u8>> = stored.into_iter().map(|(name, value)| (key(name), vec![value])).collect();
        let writes = pairs.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect();
        let commit = CommitCommand::new(txn(1), Timestamp(10), Timestamp::ZERO, writes);
        apply_all(&store, &[entry(2, Command::Commit(commit))], &[1]);

        let mut transaction = Transaction::new(store.view().unwrap(), GROUP, Timestamp(10)).unwrap();
        let mut expected = pairs;
        let write = |transaction: &mut Transaction, name: u8, value: Option<u8>| match value {
            Some(value) => transaction.put(key(name), vec![value]).unwrap(),
            None => transaction.delete(key(name)).unwrap(),
        };
        for (name, value) in own {
            write(&mut transaction, name, value);
            match value {
                Some(value) => expected.insert(key(name), vec![value]),
                None => expected.remove(&key(name)),
            };
        }
        let mark = transaction.savepoint();
        for (name, value) in undone {
            write(&mut transaction, name, value);
        }
        transaction.rollback_to(mark);

        let all = |direction| -> Vec<Pair> { transaction.scan(b"", b"z", direction).map(Result::unwrap).collect() };
        let mut pairs: Vec<Pair> = expected.clone().into_iter().collect();
        prop_assert_eq!(all(Direction::Forward), pairs.clone());
        pairs.reverse();
        prop_assert_eq!(all(Direction::Backward), pairs);
        for name in 0..6 {
            prop_assert_eq!(transaction.get(&key(name)).unwrap(), expected.get(&key(name)).cloned());
        }
    }
}

#[test]
fn garbage_collection_finishes_while_safe_point_advances() {
    let store = MemoryState::new();
    start(&store);
    let (mut index, mut last) = (1, Timestamp::ZERO);
    let mut apply = |command| {
        index += 1;
        apply_all(&store, &[entry(index, command)], &[1]);
    };
    let mut commit = |name: u8| {
        let (read_timestamp, timestamp) = (last, Timestamp(last.0 + 10));
        last = timestamp;
        let writes = BTreeMap::from([(vec![name], Some(Vec::new()))]);
        (timestamp, Command::Commit(CommitCommand::new(txn(timestamp.0), timestamp, read_timestamp, writes)))
    };
    // Write more keys than one garbage collection step examines. The transaction outcome records sort after those keys.
    (0..20).for_each(|name| apply(commit(name).1));
    for _ in 0..100 {
        let (timestamp, command) = commit(20);
        apply(command);
        apply(Command::Collect { safe_point: timestamp });
        apply(Command::CollectStep { versions_max: 8 });
    }
    let print = fingerprint(&*store.view().unwrap(), GROUP).unwrap().expect("it has state");
    assert!(print.pairs < 21 + 40, "{} of 240 pairs are left", print.pairs);
}
