//! Read-only access to a stopped node's data, to check whether this build can read it.
//!
//! After a crash the newest writes are only in the Raft log, so the preview overlays the unapplied entries on the
//! state. Some of them may never commit, so use it only for format checks, not to serve reads.

use crate::codec::{Command, LogRecord, StateKeys, StateMeta};
use crate::kv::{Direction, EntryKind, LogImage, Pair, StoreError, View};
use crate::state::{MvccView, with_published_writes};
use rockpool_proto::{ClusterVersion, GroupId, LogIndex};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The writes of one transaction; `None` deletes.
type Writes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// A group's data as it will be once its log is applied.
pub struct Preview {
    group: GroupId,
    version: ClusterVersion,
    applied: LogIndex,
    state: MvccView,
    unapplied: Vec<Writes>,
}

impl Preview {
    /// Creates a preview of the state without the log. Returns `None` if the group has no state yet.
    pub fn of_state(view: Arc<dyn View>, group: GroupId) -> Result<Option<Preview>, StoreError> {
        let Some(meta) = StateMeta::read(&*view, group)? else { return Ok(None) };
        let keys = StateKeys { group, generation: meta.generation };
        let state = MvccView::new(with_published_writes(view, keys, &meta), keys, meta.last_commit);
        Ok(Some(Preview { group, version: meta.version, applied: meta.applied_index, state, unapplied: Vec::new() }))
    }

    /// Adds to the preview the Raft log entries that the state has not applied, up to the first that can't be decoded
    /// or that publishes a staged transaction, whose writes would not fit in memory.
    pub fn add_log(&mut self, logs: Vec<LogImage>) {
        let entries = logs.into_iter().filter(|log| log.group == self.group).flat_map(|log| log.entries);
        for entry in entries.filter(|entry| entry.index > self.applied && entry.kind == EntryKind::Normal) {
            let Ok(record) = LogRecord::decode(entry.data) else { return };
            for command in record.commands {
                match command {
                    Command::Commit(commit) => {
                        let writes = commit.writes.into_iter();
                        self.unapplied.push(writes.map(|(key, value)| (key.into(), value.map(Vec::from))).collect());
                    }
                    Command::Upgrade { version } => self.version = self.version.max(version),
                    Command::DropRanges(_) => {}
                    Command::Resolve { .. } | Command::Collect { .. } | Command::CollectStep { .. } => {}
                    Command::Stage(_) | Command::Merge => {}
                    Command::Publish(_) => return,
                }
            }
        }
    }

    pub fn version(&self) -> ClusterVersion {
        self.version
    }

    /// Returns all pairs with `start <= key < end`, in ascending order.
    pub fn pairs(&self, start: &[u8], end: &[u8]) -> Result<Vec<Pair>, StoreError> {
        let mut pairs = self.state.scan(start, end, Direction::Forward).collect::<Result<BTreeMap<_, _>, _>>()?;
        let range = start.to_vec()..end.max(start).to_vec();
        for (key, value) in
            self.unapplied.iter().flat_map(|writes| writes.range::<Vec<u8>, _>(&range.start..&range.end))
        {
            match value {
                Some(value) => pairs.insert(key.clone(), value.clone()),
                None => pairs.remove(key),
            };
        }
        Ok(pairs.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{CommitCommand, Version, add_checksum};
    use crate::kv::{LogEntry, MemoryState, StateStore, WriteBatch};
    use crate::request::{Timestamp, TxnId};
    use crate::state::put_meta;
    use bytes::Bytes;
    use rockpool_proto::{NodeId, Term};

    const GROUP: GroupId = GroupId(1);

    fn entry(index: u64, command: Command) -> LogEntry {
        let data = LogRecord { commands: vec![command] }.encode();
        LogEntry { index: LogIndex(index), term: Term(1), kind: EntryKind::Normal, data, context: Bytes::new() }
    }

    fn write(key: u8, value: Option<u8>) -> Command {
        let writes = [(vec![key], value.map(|value| vec![value]))].into();
        let (timestamp, read_timestamp) = (Timestamp(9), Timestamp(8));
        Command::Commit(CommitCommand::new(TxnId([key; 16]), timestamp, read_timestamp, writes))
    }

    #[test]
    fn unapplied_writes_and_upgrades_are_seen() {
        let store = MemoryState::new();
        assert!(Preview::of_state(store.view().unwrap(), GROUP).unwrap().is_none());
        let meta =
            StateMeta { applied_index: LogIndex(2), last_commit: Timestamp(5), ..StateMeta::bootstrap(NodeId(1)) };
        let mut batch = WriteBatch::new();
        put_meta(&mut batch, GROUP, &meta);
        for key in [1, 2, 3] {
            let full = StateKeys { group: GROUP, generation: 1 }.version_key(&[key], Timestamp(5));
            let value = add_checksum(&full, &Version::Value(&[10]).encode());
            batch.put(full, value);
        }
        store.write(&batch).unwrap();

        let mut preview = Preview::of_state(store.view().unwrap(), GROUP).unwrap().unwrap();
        assert_eq!(preview.version(), ClusterVersion(1));
        let upgrade = Command::Upgrade { version: ClusterVersion(7) };
        let commands = [write(1, Some(99)), write(2, None), write(3, Some(30)), write(4, Some(40)), upgrade];
        let entries = (2..).zip(commands).map(|(index, command)| entry(index, command)).collect();
        preview.add_log(vec![LogImage { entries, ..LogImage::new(GROUP) }]);
        assert_eq!(preview.version(), ClusterVersion(7));
        assert_eq!(preview.pairs(&[1], &[4]).unwrap(), [(vec![1], vec![10]), (vec![3], vec![30])]);
        assert_eq!(preview.pairs(&[4], &[1]).unwrap(), []);
    }
}
