//! A reference model of a group's committed log and the state that it produces, without garbage collection.

use super::staged_model::StagedModel;
use super::{CheckResult, ensure};
use bytes::Bytes;
use prost::Message;
use rockpool_engine::kv::{EntryKind, LogEntry};
use rockpool_engine::{LogIndex, NodeId, Term, Timestamp, TxnId};
use rockpool_proto::engine::v1::{CommitCommand, LogRecord, PublishCommand, StateMeta, command};
use std::collections::{BTreeMap, BTreeSet};

/// The model's state after one log entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ModelState {
    pub(crate) term: Term,
    pub(crate) last_commit: Timestamp,
    pub(crate) safe_point: Timestamp,
}

pub(crate) struct LogModel {
    /// The state after each entry, by log index.
    states: Vec<ModelState>,
    /// Finished transactions, with the commit timestamp of those that committed.
    outcomes: BTreeMap<TxnId, Option<Timestamp>>,
    /// Transactions that were reported to a client as aborted.
    denied: BTreeSet<TxnId>,
    /// The commit timestamps of each key's writes, in order.
    writes: BTreeMap<Bytes, Vec<Timestamp>>,
    /// Every write with its value, by commit and key.
    changes: BTreeMap<(Timestamp, Bytes), Option<Bytes>>,
    staged: StagedModel,
}

impl Default for LogModel {
    /// A group's initial state counts as entry 1 of term 1.
    fn default() -> LogModel {
        let states = vec![ModelState::default(), ModelState { term: Term(1), ..ModelState::default() }];
        LogModel {
            states,
            outcomes: BTreeMap::new(),
            denied: BTreeSet::new(),
            writes: BTreeMap::new(),
            changes: BTreeMap::new(),
            staged: StagedModel::default(),
        }
    }
}

impl LogModel {
    pub(super) fn commit_index(&self) -> LogIndex {
        LogIndex(self.states.len() as u64 - 1)
    }

    pub(crate) fn state_at(&self, index: LogIndex) -> Option<ModelState> {
        self.states.get(index.0 as usize).copied()
    }

    pub(crate) fn newest_state(&self) -> ModelState {
        self.states.last().copied().unwrap_or_default()
    }

    /// Returns a transaction's commit timestamp, if it has committed.
    pub(crate) fn commit_timestamp(&self, txn: TxnId) -> Option<Timestamp> {
        self.outcomes.get(&txn).copied().flatten()
    }

    /// Returns the state after the commit at `at`, without the later commits of its entry.
    pub(super) fn at_commit(&self, at: Timestamp) -> ModelState {
        ModelState { last_commit: at, ..self.states[self.states.partition_point(|state| state.last_commit < at)] }
    }

    /// Returns the timestamp of the first commit after `since` that wrote `key`.
    pub(super) fn first_write_after(&self, key: &[u8], since: Timestamp) -> Option<Timestamp> {
        let writes = self.writes.get(key)?;
        writes.get(writes.partition_point(|at| *at <= since)).copied()
    }

    /// Returns the writes of the commits from `from` on, in the change feed's order.
    pub(crate) fn changes_from(&self, from: Timestamp) -> impl Iterator<Item = (Timestamp, &[u8], Option<&[u8]>)> {
        self.changes.range((from, Bytes::new())..).map(|((at, key), value)| (*at, &key[..], value.as_deref()))
    }

    /// Applies the next committed entry to the model.
    pub(super) fn apply_entry(&mut self, entry: &LogEntry) -> CheckResult {
        let mut now = ModelState { term: entry.term, ..self.newest_state() };
        let data = if entry.kind == EntryKind::Normal { entry.data.clone() } else { Bytes::new() };
        let record = LogRecord::decode(data).map_err(|error| format!("entry {}: {error}", entry.index))?;
        for command in record.commands.into_iter().filter_map(|command| command.kind) {
            match command {
                command::Kind::Commit(commit) => self.apply_commit(&mut now, commit)?,
                command::Kind::Resolve(resolve) => {
                    self.outcomes.entry(txn_id(&resolve.txn)).or_default();
                    self.staged.abort(&resolve.txn);
                }
                command::Kind::Collect(collect) => {
                    let allowed = now.last_commit.min(self.staged.safe_point_max());
                    now.safe_point = now.safe_point.max(Timestamp(collect.safe_point).min(allowed));
                }
                command::Kind::Stage(stage) if self.is_open(&now, &stage.txn, stage.read_timestamp) => {
                    self.staged.stage(stage);
                }
                command::Kind::Publish(publish) if self.is_open(&now, &publish.txn, publish.read_timestamp) => {
                    self.apply_publish(&mut now, publish)?;
                }
                command::Kind::Merge(_) => self.staged.merge(),
                _ => {}
            }
        }
        self.states.push(now);
        Ok(())
    }

    /// Returns whether a transaction may still commit.
    fn is_open(&self, now: &ModelState, txn: &[u8], read_timestamp: u64) -> bool {
        !self.outcomes.contains_key(&txn_id(txn)) && read_timestamp >= now.safe_point.0
    }

    fn apply_publish(&mut self, now: &mut ModelState, publish: PublishCommand) -> CheckResult {
        let Some(writes) = self.staged.publish(&publish) else {
            self.outcomes.insert(txn_id(&publish.txn), None);
            self.staged.abort(&publish.txn);
            return Ok(());
        };
        let PublishCommand { txn, timestamp, read_timestamp, .. } = publish;
        self.apply_commit(now, CommitCommand { txn, timestamp, read_timestamp, writes })
    }

    fn apply_commit(&mut self, now: &mut ModelState, commit: CommitCommand) -> CheckResult {
        let (txn, at) = (txn_id(&commit.txn), Timestamp(commit.timestamp));
        if !self.is_open(now, &commit.txn, commit.read_timestamp) {
            return Ok(());
        }
        ensure!(!self.denied.contains(&txn), "true answers: {txn} takes effect, and was told that it never would");
        ensure!(at > now.last_commit, "timestamps grow: {txn} commits at {at}, after one at {}", now.last_commit);
        for write in commit.writes {
            let unseen = self.first_write_after(&write.key, Timestamp(commit.read_timestamp));
            ensure!(unseen.is_none(), "first writer wins: {txn} overwrites what it has not seen");
            self.changes.insert((at, write.key.clone()), write.value);
            self.writes.entry(write.key).or_default().push(at);
        }
        self.outcomes.insert(txn, Some(at));
        now.last_commit = at;
        Ok(())
    }

    /// Checks a transaction outcome reported by a node: a commit timestamp, or `None` for aborted.
    pub(super) fn check_reported_outcome(&mut self, node: NodeId, txn: TxnId, told: Option<Timestamp>) -> CheckResult {
        let truth = self.commit_timestamp(txn);
        ensure!(told == truth, "true answers: {node} says that {txn} took effect at {told:?}, the log says {truth:?}");
        if told.is_none() {
            self.denied.insert(txn);
        }
        Ok(())
    }

    /// Checks that a node's state matches the model at its applied index.
    pub(crate) fn check_state(&self, node: NodeId, meta: &StateMeta) -> CheckResult {
        let (last_commit, safe_point) = (Timestamp(meta.last_commit), Timestamp(meta.safe_point));
        let holds = ModelState { term: Term(meta.applied_term), last_commit, safe_point };
        let index = LogIndex(meta.applied_index);
        let due = self.state_at(index);
        ensure!(Some(holds) == due, "state follows log: at {index} {node} holds {holds:?}, the log makes {due:?}");
        Ok(())
    }
}

fn txn_id(bytes: &[u8]) -> TxnId {
    TxnId(bytes.try_into().unwrap_or_default())
}
