//! Tests of offline recovery. Log entry `n` writes the key `[n]` at timestamp `n`.

use super::*;
use crate::codec::{Block, Command, CommitCommand, LogRecord, Membership, PublishCommand, StageRequest, append_write};
use crate::kv::MemoryState;
use crate::request::TxnId;
use bytes::Bytes;
use rockpool_proto::Term;
use std::convert::Infallible;

const GROUP: GroupId = GroupId(1);

fn entry(index: u8, txn: u8) -> LogEntry {
    let (timestamp, read_timestamp) = (Timestamp(index.into()), Timestamp(1));
    let writes = [(vec![index], Some(vec![index]))].into();
    let commit = CommitCommand::new(TxnId([txn; 16]), timestamp, read_timestamp, writes);
    let data = LogRecord { commands: vec![Command::Commit(commit)] }.encode();
    LogEntry { index: LogIndex(index.into()), term: Term(1), kind: EntryKind::Normal, data, context: Bytes::new() }
}

fn log(indexes: impl IntoIterator<Item = u8>, commit: u64) -> SalvagedLog {
    let entries: Vec<_> = indexes.into_iter().map(|index| entry(index, index)).collect();
    let last_index = entries.last().unwrap().index;
    SalvagedLog { commit: LogIndex(commit), last_index, entries, ..SalvagedLog::default() }
}

/// Returns the state of a group of three after entry `applied`, in which the values of the `corrupt` keys are damaged.
fn state(applied: u8, corrupt: &[u8]) -> Result<Arc<dyn View>, String> {
    let (store, mut batch) = (MemoryState::new(), WriteBatch::new());
    let membership = Membership { voters: [1, 2, 3].map(NodeId).into(), ..Membership::default() };
    put_meta(&mut batch, GROUP, &StateMeta { membership, ..StateMeta::bootstrap(NodeId(1)) });
    store.write(&batch).unwrap();
    let item = |entry: LogEntry| ApplyItem { index: entry.index, term: entry.term, kind: ItemKind::Record(entry.data) };
    let items = log(2..=applied, 0).entries.into_iter().map(item).collect();
    ApplyTask::entries(GROUP, VersionRange::KNOWN, items).run(&store).unwrap();
    let mut batch = WriteBatch::new();
    for &key in corrupt {
        batch.put(StateKeys { group: GROUP, generation: 1 }.version_key(&[key], Timestamp(key.into())), vec![0; 9]);
    }
    store.write(&batch).unwrap();
    Ok(store.view().unwrap())
}

/// Returns the recovered keys, and the keys from 2 to 9 that are in a range reported as lost.
fn keys_of(salvage: &Salvage) -> (Vec<u8>, Vec<u8>) {
    let mut keys = Vec::new();
    let emit = |(key, _): Pair| {
        keys.push(key[0]);
        Ok::<_, Infallible>(())
    };
    let Ok(damaged) = salvage.scan(emit);
    let is_lost = |key: &u8| damaged.iter().any(|it| !it.is_recovered && it.start <= vec![*key] && vec![*key] < it.end);
    (keys, (2..=9).filter(is_lost).collect())
}

#[test]
fn unapplied_entries_are_replayed_and_unconfirmed_ones_counted() {
    for (committed_only, keys) in [(false, vec![2, 3, 4, 5, 6]), (true, vec![2, 3, 4])] {
        let salvage = Salvage::new(GROUP, state(3, &[]), log(3..=6, 4), committed_only).unwrap();
        assert_eq!(salvage.report.last_commit, Timestamp(u64::from(*keys.last().unwrap())));
        assert_eq!(keys_of(&salvage), (keys, vec![]));
        assert_eq!((salvage.report.unconfirmed_entries, salvage.report.lost_commits), (2, None));
    }
}

#[test]
fn large_transaction_is_recovered_once_it_is_published() {
    let (txn, read_timestamp, mut writes) = (TxnId([99; 16]), Timestamp(1), Vec::new());
    [7, 8].into_iter().for_each(|key| append_write(&mut writes, &[&[key]], Some(b"v")));
    let blocks = vec![Block::decode(writes.into()).unwrap()];
    let commands = [
        Command::Upgrade { version: crate::version::VERSION_4 },
        Command::Stage(StageRequest { txn, read_timestamp, first_block: 0, blocks, staged_bytes_max: u64::MAX }),
        Command::Publish(PublishCommand {
            txn,
            timestamp: Timestamp(6),
            read_timestamp,
            blocks: 1,
            write_spans: Vec::new(),
            contended_keys: Vec::new(),
            referenced_keys: Vec::new(),
        }),
    ];
    let mut log = log(4..=6, 5);
    for (entry, command) in log.entries.iter_mut().zip(commands) {
        entry.data = LogRecord { commands: vec![command] }.encode();
    }
    for (committed_only, keys) in [(true, vec![2, 3]), (false, vec![2, 3, 7, 8])] {
        let log = SalvagedLog { entries: log.entries.clone(), commit: log.commit, ..self::log(4..=6, 5) };
        assert_eq!(keys_of(&Salvage::new(GROUP, state(3, &[]), log, committed_only).unwrap()).0, keys);
    }
}

#[test]
fn retried_commit_is_applied_once() {
    let mut log = log(4..=5, 5);
    log.entries[0] = entry(4, 2);
    assert_eq!(keys_of(&Salvage::new(GROUP, state(3, &[]), log, false).unwrap()).0, [2, 3, 5]);
}

#[test]
fn gap_in_the_log_loses_commits_only_after_the_state() {
    let before = Salvage::new(GROUP, state(4, &[]), log([2, 4, 5], 5), false).unwrap();
    assert_eq!((keys_of(&before).0, before.report.lost_commits), (vec![2, 3, 4, 5], None));
    let after = Salvage::new(GROUP, state(3, &[]), log([3, 4, 6], 6), false).unwrap();
    assert_eq!(keys_of(&after).0, [2, 3, 4]);
    assert!(after.report.lost_commits.is_some());
    let rolled_back = Salvage::new(GROUP, state(5, &[]), log(2..=3, 3), false).unwrap();
    assert!(rolled_back.report.lost_commits.is_some());
}

#[test]
fn log_of_another_history_is_not_replayed() {
    let mut log = log(3..=5, 5);
    log.entries[0].term = Term(2);
    let salvage = Salvage::new(GROUP, state(3, &[]), log, false).unwrap();
    assert_eq!(keys_of(&salvage).0, [2, 3]);
    assert!(salvage.report.lost_commits.is_some());
}

#[test]
fn damaged_state_is_filled_from_the_log_or_reported() {
    let all: Vec<u8> = (2..=9).collect();
    let whole_log = Salvage::new(GROUP, state(9, &[3, 7]), log(2..=9, 9), false).unwrap();
    assert_eq!(keys_of(&whole_log), (all.clone(), vec![]));
    let truncated_log = Salvage::new(GROUP, state(9, &[3, 7]), log(6..=9, 9), false).unwrap();
    assert_eq!(keys_of(&truncated_log), (vec![2, 4, 5, 6, 7, 8, 9], vec![3, 7]));

    let gone = || Err("gone".to_owned());
    assert_eq!(keys_of(&Salvage::new(GROUP, gone(), log(2..=9, 9), false).unwrap()), (all, vec![]));
    assert!(matches!(Salvage::new(GROUP, gone(), log(3..=9, 9), false), Err(SalvageError::NoState(_))));
}
