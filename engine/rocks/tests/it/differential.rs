//! Differential tests: the on-disk and in-memory stores must give the same results for random operations.

use proptest::prelude::*;
use rockpool_engine::kv::{Direction, EntryKind, HardState, LogBatch, LogEntry, LogStore, StateStore, WriteBatch};
use rockpool_proto::{GroupId, LogIndex, Term};
use rockpool_rocks::{RocksLog, RocksState, SegmentLog, StateOptions};
use rockpool_stores::{MemoryLog, MemoryState, Mirror};

#[derive(Clone, Debug)]
enum StateStep {
    Write(Vec<(u8, u8, Option<u8>)>),
    Flush,
    View,
    Check(u8, u8),
}

fn arbitrary_state_step() -> impl Strategy<Value = StateStep> {
    let op = (0u8..40, 0u8..40, any::<Option<u8>>());
    prop_oneof![
        4 => proptest::collection::vec(op, 1..6).prop_map(StateStep::Write),
        1 => Just(StateStep::Flush),
        1 => Just(StateStep::View),
        2 => (0u8..40, 0u8..41).prop_map(|(from, to)| StateStep::Check(from, to)),
    ]
}

#[derive(Clone, Debug)]
enum LogStep {
    Append { back: u64, count: u64 },
    Truncate { ahead: u64, other_term: bool },
    Vote,
    Reload,
}

fn arbitrary_log_step() -> impl Strategy<Value = LogStep> {
    prop_oneof![
        5 => (0u64..4, 1u64..5).prop_map(|(back, count)| LogStep::Append { back, count }),
        2 => (1u64..6, proptest::bool::weighted(0.2)).prop_map(|(ahead, other_term)| LogStep::Truncate { ahead, other_term }),
        1 => Just(LogStep::Vote),
        1 => Just(LogStep::Reload),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn rocksdb_state_matches_memory_state(steps in proptest::collection::vec(arbitrary_state_step(), 1..60)) {
        let folder = tempfile::tempdir().unwrap();
        let rocks = RocksState::open(folder.path(), StateOptions::default()).unwrap();
        let store = Mirror { first: rocks, second: MemoryState::new() };
        let mut views = vec![store.view().unwrap()];
        for step in steps {
            match step {
                StateStep::Write(ops) => {
                    let mut batch = WriteBatch::new();
                    for (key, end, value) in ops {
                        match value {
                            Some(value) if value < 200 => batch.put(vec![key], vec![value]),
                            Some(_) => batch.delete_range(vec![key], vec![end]),
                            None => batch.delete(vec![key]),
                        }
                    }
                    store.write(&batch).unwrap();
                }
                StateStep::Flush => store.flush().unwrap(),
                StateStep::View => views.push(store.view().unwrap()),
                StateStep::Check(from, to) => {
                    for view in &views {
                        view.get(&[from]).unwrap();
                        view.scan(&[from], &[to], Direction::Forward).for_each(|pair| drop(pair.unwrap()));
                        view.scan(&[from], &[to], Direction::Backward).for_each(|pair| drop(pair.unwrap()));
                    }
                }
            }
        }
    }

    #[test]
    fn disk_logs_match_memory_log(calls in proptest::collection::vec(proptest::collection::vec(arbitrary_log_step(), 1..4), 1..20)) {
        let folder = tempfile::tempdir().unwrap();
        let second = MemoryLog::new();
        let open = || Mirror {
            first: SegmentLog::open(&folder.path().join("segments")).unwrap(),
            second: Mirror { first: RocksLog::open(&folder.path().join("rocks")).unwrap(), second: second.clone() },
        };
        let mut log = open();
        // A reference copy of the log, used to generate valid batches.
        let mut model = rockpool_engine::kv::LogImage::new(GroupId(1));
        let mut term = 1;
        for call in calls {
            let mut batches = Vec::new();
            let mut reload = false;
            for step in call {
                let mut batch = LogBatch::new(GroupId(1));
                match step {
                    LogStep::Append { back, count } => {
                        term += u64::from(back > 0);
                        let first = model.last_index().0.saturating_sub(back).max(model.truncated_to.0.0) + 1;
                        let entry = |index| LogEntry {
                            index: LogIndex(index), term: Term(term), kind: EntryKind::Normal, data: vec![term as u8; 9].into(), context: Default::default(),
                        };
                        batch.entries = (first..first + count).map(entry).collect();
                    }
                    LogStep::Truncate { ahead, other_term } => {
                        let index = LogIndex(model.truncated_to.0.0 + ahead);
                        let found = model.entries.get(ahead as usize - 1).map_or(term, |entry| entry.term.0);
                        batch.truncate_to = Some((index, Term(found + u64::from(other_term))));
                    }
                    LogStep::Vote => {
                        batch.hard_state = Some(HardState { term: Term(term), vote: 1, commit: model.truncated_to.0 });
                    },
                    LogStep::Reload => reload = true,
                }
                model.apply_batch(&batch).unwrap();
                batches.push(batch);
            }
            log.write(&batches).unwrap();
            if reload {
                drop(log);
                log = open();
            }
            let empty = model == rockpool_engine::kv::LogImage::new(GroupId(1));
            prop_assert_eq!(log.load().unwrap(), if empty { vec![] } else { vec![model.clone()] });
            let reader = log.first.reader().unwrap();
            for (at, entry) in model.entries.iter().enumerate() {
                let read = reader.read(GroupId(1), entry.index..=model.last_index(), usize::MAX).unwrap();
                prop_assert_eq!(&read[..], &model.entries[at..]);
            }
        }
    }
}
