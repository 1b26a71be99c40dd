//! One outcome record for the commits of a log entry.
//!
//! The record is stored under the last commit timestamp before the entry, its *anchor*. To find it again, a
//! transaction's id must say where to look: drivers begin an id with a recent commit timestamp, its *hint*. A
//! transaction joins a record only if the anchor lies shortly after the hint, and any other keeps a record of its own.
//! So a lookup reads one short range and is exact, whatever the id is.

use crate::codec::{StateKeys, StateMeta, add_checksum, decode_shared_outcome, encode_shared_outcome, verify_checksum};
use crate::kv::{Direction, StoreError, View, WriteBatch};
use crate::request::{Timestamp, TxnId};
use crate::version::VERSION_5;
use rockpool_proto::ClusterVersion;
use std::collections::BTreeMap;

/// An anchor is less than this after a hint. It is part of the format.
const REACH_MS: u64 = 100;

/// Returns the anchors of the records that may hold a transaction.
fn anchors(txn: &TxnId) -> std::ops::Range<Timestamp> {
    let hint = (u128::from_be_bytes(txn.0) >> 64) as u64;
    Timestamp(hint)..Timestamp(hint.saturating_add(Timestamp::from_wall_ms(REACH_MS).0))
}

/// Returns true if a transaction's commit may join the record at `anchor`.
pub(super) fn may_share(version: ClusterVersion, txn: &TxnId, anchor: Timestamp) -> bool {
    version >= VERSION_5 && anchors(txn).contains(&anchor)
}

/// Records commits, which must be in order and [allowed to share](may_share) a record.
pub(super) fn write_shared_outcome(
    batch: &mut WriteBatch,
    keys: StateKeys,
    anchor: Timestamp,
    commits: &[(TxnId, Timestamp)],
) {
    let key = keys.shared_outcome(anchor);
    let value = add_checksum(&key, &encode_shared_outcome(commits));
    batch.put(key, value);
}

/// Looks up transactions in the shared records of one view. The latest records, which most lookups need, are read once.
pub(super) struct SharedOutcomes {
    /// Every record from this anchor on has been read.
    read_from: Timestamp,
    commits: BTreeMap<TxnId, Timestamp>,
}

impl SharedOutcomes {
    /// `meta` must be that of the view.
    pub(super) fn new(meta: &StateMeta) -> SharedOutcomes {
        // A record's anchor is before its commits.
        let read_from = if meta.version >= VERSION_5 { meta.last_commit } else { Timestamp::ZERO };
        SharedOutcomes { read_from, commits: BTreeMap::new() }
    }

    /// Returns a transaction's commit timestamp if a shared record has it, even one that is garbage.
    pub(super) fn find(
        &mut self,
        view: &dyn View,
        keys: StateKeys,
        txn: &TxnId,
    ) -> Result<Option<Timestamp>, StoreError> {
        let anchors = anchors(txn);
        if anchors.start < self.read_from {
            let (start, end) =
                (keys.shared_outcome(anchors.start), keys.shared_outcome(anchors.end.min(self.read_from)));
            for pair in view.scan(&start, &end, Direction::Forward) {
                let (key, value) = pair?;
                // The records of single transactions lie in between, under longer keys.
                if key.len() == start.len() {
                    self.commits.extend(decode_shared_outcome(&key, verify_checksum(&key, &value)?)?);
                }
            }
            if self.read_from <= anchors.end {
                self.read_from = anchors.start;
            }
        }
        Ok(self.commits.get(txn).copied())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{Command, CommitCommand, LogRecord};
    use crate::kv::{MemoryState, StateStore};
    use crate::state::outcome::{Outcome, read_outcome};
    use crate::state::{ApplyItem, ApplyTask, ApplyWorkResult, CommandEffect, GarbageRule, GarbageStatus, ItemKind};
    use crate::state::{fingerprint, put_meta};
    use crate::version::VersionRange;
    use proptest::prelude::*;
    use rockpool_proto::{GroupId, LogIndex, NodeId, Term};

    const KEYS: StateKeys = StateKeys { group: GroupId(1), generation: 1 };

    fn txn(hint: Timestamp, number: usize) -> TxnId {
        TxnId(((u128::from(hint.0) << 64) | number as u128).to_be_bytes())
    }

    fn commit(txn: TxnId, timestamp: Timestamp, read_timestamp: Timestamp) -> Command {
        Command::Commit(CommitCommand::new(txn, timestamp, read_timestamp, [(b"k".to_vec(), None)].into()))
    }

    /// Applies entries to a new state, `at_once` in each task.
    fn apply(version: ClusterVersion, entries: &[Vec<Command>], at_once: usize) -> (MemoryState, Vec<CommandEffect>) {
        let (store, mut batch, mut all) = (MemoryState::new(), WriteBatch::new(), Vec::new());
        put_meta(&mut batch, KEYS.group, &StateMeta { version, ..StateMeta::bootstrap(NodeId(1)) });
        store.write(&batch).unwrap();
        let item = |(commands, index): (&Vec<Command>, u64)| {
            let kind = ItemKind::Record(LogRecord { commands: commands.clone() }.encode());
            ApplyItem { index: LogIndex(index), term: Term(1), kind }
        };
        for items in entries.iter().zip(2..).map(item).collect::<Vec<_>>().chunks(at_once) {
            let versions = VersionRange { newest: version, ..VersionRange::KNOWN };
            let done = ApplyTask::entries(KEYS.group, versions, items.to_vec()).run(&store).unwrap().done;
            let ApplyWorkResult::Entries { effects, .. } = done else { panic!("entries were applied") };
            all.extend(effects.into_iter().map(|(_, effect)| effect));
        }
        (store, all)
    }

    fn outcome_statuses(store: &MemoryState) -> Vec<GarbageStatus> {
        let view = store.view().unwrap();
        let mut filter = GarbageRule::of(KEYS.group, &StateMeta::read(&*view, KEYS.group).unwrap().unwrap()).filter();
        let records = view.scan(&KEYS.outcomes_start(), &KEYS.generation_bounds().1, Direction::Forward);
        records.map(Result::unwrap).map(|(key, value)| filter.classify(&key, &value)).collect()
    }

    #[test]
    fn entry_has_one_record_which_lasts_as_long_as_its_last_commit() {
        let ids = [1, 2, 3].map(|number| txn(Timestamp::ZERO, number));
        let shared: Vec<_> = ids.iter().zip(1..).map(|(id, at)| commit(*id, Timestamp(at), Timestamp::ZERO)).collect();
        let later = vec![commit(TxnId([9; 16]), Timestamp(9), Timestamp::ZERO)];
        let entries = |at| [shared.clone(), later.clone(), vec![Command::Collect { safe_point: Timestamp(at) }]];
        assert_eq!(outcome_statuses(&apply(ClusterVersion(4), &entries(0), 1).0).len(), 4);
        assert_eq!(outcome_statuses(&apply(VERSION_5, &entries(4), 1).0), [GarbageStatus::Dead, GarbageStatus::Live]);
        let (store, _) = apply(VERSION_5, &entries(3), 1);
        assert_eq!(outcome_statuses(&store), [GarbageStatus::Live; 2]);
        let outcomes = ids.map(|id| read_outcome(&*store.view().unwrap(), KEYS, &id).unwrap());
        assert_eq!(outcomes, [None, None, Some(Outcome::Committed(Timestamp(3)))]);
    }

    proptest! {
        /// Each command is (kind, the milliseconds since the last commit, how many commits back it refers).
        #[test]
        fn sharing_changes_no_effect_and_no_outcome(
            script in prop::collection::vec(prop::collection::vec((0u8..8, 0u64..60, 0usize..6), 1..5), 1..12),
            at_once in 1usize..5,
        ) {
            let mut last = Timestamp::from_wall_ms(1_000);
            let mut commits = vec![(TxnId([0xff; 16]), last)];
            let mut command = |(kind, pause_ms, back): (u8, u64, usize)| {
                let (earlier, then) = commits[commits.len().saturating_sub(back + 1)];
                let read_timestamp = last;
                last = last.advance(last.wall_ms() + pause_ms);
                match kind {
                    0 => commit(earlier, last, Timestamp(then.0 - 1)),
                    1 => Command::Resolve { txn: earlier, read_timestamp },
                    2 => Command::Collect { safe_point: then },
                    _ => {
                        let id = txn(then, commits.len());
                        commits.push((id, last));
                        commit(id, last, read_timestamp)
                    }
                }
            };
            let entries = script.into_iter().map(|entry| entry.into_iter().map(&mut command).collect());
            let entries: Vec<Vec<Command>> = entries.collect();
            let (single, expected) = apply(ClusterVersion(4), &entries, 1);
            let (shared, effects) = apply(VERSION_5, &entries, at_once);
            let (replica, _) = apply(VERSION_5, &entries, 1);
            prop_assert_eq!(effects, expected);
            let [single, shared, replica] = [single, shared, replica].map(|store| store.view().unwrap());
            prop_assert_eq!(fingerprint(&*shared, KEYS.group).unwrap(), fingerprint(&*replica, KEYS.group).unwrap());
            for (id, _) in &commits {
                prop_assert_eq!(read_outcome(&*shared, KEYS, id), read_outcome(&*single, KEYS, id));
            }
        }
    }
}
