//! Applies log entries: a pure function from the state and entries to a write batch and each command's result.
//!
//! A failure that is the same on every replica (a transaction that has already ended or is too old) is a
//! [`CommandEffect`]. A failure local to this replica is [`Fatal`].

mod staging;

use super::garbage::GarbageRule;
use super::log_driven_gc::run_gc_step;
use super::outcome::{Outcome, read_outcome_record, write_outcome};
use super::shared_outcomes::{SharedOutcomes, may_share, write_shared_outcome};
use crate::codec::{Command, CommitCommand, LogRecord, Membership, StateKeys, StateMeta, Version};
use crate::error::Fatal;
use crate::kv::{View, WriteBatch};
use crate::rare_branches::RareBranch;
use crate::request::{Span, Timestamp, TxnId};
use crate::version::{VERSION_2, VersionRange};
use bytes::Bytes;
use rockpool_proto::{GroupId, LogIndex, Term};
use std::collections::BTreeMap;

/// A committed log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ApplyItem {
    pub(crate) index: LogIndex,
    pub(crate) term: Term,
    pub(crate) kind: ItemKind,
}

impl ApplyItem {
    /// Returns the entry's approximate size in the log.
    pub(crate) fn size_bytes(&self) -> usize {
        const OVERHEAD_BYTES: usize = 64;
        match &self.kind {
            ItemKind::Record(bytes) => bytes.len() + OVERHEAD_BYTES,
            ItemKind::Empty | ItemKind::Membership(_) => OVERHEAD_BYTES,
        }
    }
}

/// The content of a committed log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ItemKind {
    /// A no-op: a new leader's first entry, or a rejected membership change.
    Empty,
    /// An encoded [`LogRecord`].
    Record(Bytes),
    /// The group's new membership.
    Membership(Membership),
}

/// The result of applying a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CommandEffect {
    /// A transaction's writes took effect.
    Committed { txn: TxnId, timestamp: Timestamp, keys: Vec<Vec<u8>> },
    /// The transaction already had this outcome, or this command aborted it.
    Ended { txn: TxnId, outcome: Outcome },
    /// The transaction's read timestamp is before the safe point, so the command had no effect.
    TooOld { txn: TxnId },
    /// A safe point or cluster version was set, or key ranges were dropped.
    Set,
    /// A garbage collection step ran.
    Collected,
    /// A request to stage blocks was applied.
    Staged(StageResult),
    /// A staged transaction's writes, all inside `write_spans`, took effect.
    Published { txn: TxnId, timestamp: Timestamp, write_spans: Vec<Span> },
    /// A merge step ran.
    Merged,
}

/// The result of applying a request to stage blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StageResult {
    /// The blocks are stored, by this request or by a duplicate.
    Staged,
    /// The transaction has ended, or the blocks do not continue those that are stored.
    Ended,
    /// The transaction's read timestamp is before the safe point.
    TooOld,
    /// A limit on the size or number of staged transactions was reached.
    Full,
}

/// Accumulates the writes and metadata changes of a run of log entries.
pub(super) struct Applier<'a> {
    view: &'a dyn View,
    group: GroupId,
    keys: StateKeys,
    meta: StateMeta,
    batch: WriteBatch,
    /// Outcome records in `batch`, which are not yet visible in `view`.
    fresh: BTreeMap<TxnId, (Outcome, Timestamp)>,
    shared: SharedOutcomes,
    /// The last commit before the current entry.
    anchor: Timestamp,
    /// The current entry's commits whose outcome record is not written yet.
    sharing: Vec<(TxnId, Timestamp)>,
}

/// The result of applying entries: the writes, the new metadata, and each effect with its log index.
pub(super) struct AppliedBatch {
    pub(super) batch: WriteBatch,
    pub(super) meta: StateMeta,
    pub(super) effects: Vec<(LogIndex, CommandEffect)>,
}

/// Returns true if applying the entry needs a store view that includes all earlier entries, because it reads versions or
/// staged blocks from that view.
pub(super) fn needs_own_view(record: &LogRecord) -> bool {
    record
        .commands
        .iter()
        .any(|command| matches!(command, Command::CollectStep { .. } | Command::Publish(_) | Command::Merge))
}

/// A decoded log entry.
pub(super) struct DecodedItem {
    pub(super) index: LogIndex,
    pub(super) term: Term,
    pub(super) kind: DecodedKind,
}

pub(super) enum DecodedKind {
    Empty,
    Record(LogRecord),
    Membership(Membership),
}

/// Decodes a log entry. Entries are validated before they are proposed, so a failure means corruption. Also fails at an
/// upgrade to an unsupported version, since later entries would merely look corrupt.
pub(super) fn decode_committed_entry(
    group: GroupId,
    versions: VersionRange,
    item: ApplyItem,
) -> Result<DecodedItem, Fatal> {
    let kind = match item.kind {
        ItemKind::Empty => DecodedKind::Empty,
        ItemKind::Membership(membership) => DecodedKind::Membership(membership),
        ItemKind::Record(bytes) => {
            let damaged = |error| Fatal::Log { group, what: format!("entry {}: {error}", item.index) };
            let record = LogRecord::decode(bytes).map_err(damaged)?;
            for command in &record.commands {
                if let Command::Upgrade { version } = command {
                    versions.check(*version)?;
                }
            }
            DecodedKind::Record(record)
        }
    };
    Ok(DecodedItem { index: item.index, term: item.term, kind })
}

/// Applies entries in order.
pub(super) fn apply(
    view: &dyn View,
    group: GroupId,
    meta: StateMeta,
    items: Vec<DecodedItem>,
) -> Result<AppliedBatch, Fatal> {
    let keys = StateKeys { group, generation: meta.generation };
    let (shared, anchor, fresh) = (SharedOutcomes::new(&meta), meta.last_commit, BTreeMap::new());
    let mut applier =
        Applier { view, group, keys, meta, batch: WriteBatch::new(), fresh, shared, anchor, sharing: Vec::new() };
    let mut effects = Vec::new();
    for item in items {
        let expected = applier.meta.applied_index.next();
        if item.index != expected {
            let what = format!("entry {} is to be applied where {expected} was expected", item.index);
            return Err(Fatal::Log { group, what });
        }
        match item.kind {
            DecodedKind::Empty => {}
            DecodedKind::Membership(membership) => applier.meta.membership = membership,
            DecodedKind::Record(record) => {
                for command in record.commands {
                    effects.push((item.index, applier.apply_command(command)?));
                }
            }
        }
        applier.finish_outcomes();
        applier.meta.applied_index = item.index;
        applier.meta.applied_term = item.term;
    }
    let Applier { meta, batch, .. } = applier;
    Ok(AppliedBatch { batch, meta, effects })
}

impl Applier<'_> {
    fn apply_command(&mut self, command: Command) -> Result<CommandEffect, Fatal> {
        match command {
            Command::Commit(commit) => self.commit(commit),
            Command::Stage(stage) => self.stage(stage).map(CommandEffect::Staged),
            Command::Publish(publish) => self.publish(publish),
            Command::Merge => self.merge().map(|()| CommandEffect::Merged),
            Command::Resolve { txn, read_timestamp } => {
                if let Some(outcome) = self.outcome(&txn)? {
                    return Ok(CommandEffect::Ended { txn, outcome });
                }
                if read_timestamp < self.meta.safe_point {
                    return Ok(CommandEffect::TooOld { txn });
                }
                self.discard_staged(&txn);
                self.record(&txn, Outcome::Aborted, read_timestamp);
                Ok(CommandEffect::Ended { txn, outcome: Outcome::Aborted })
            }
            Command::Collect { safe_point } => {
                // A staged transaction must stay valid until it is published. Until it is merged, the tombstones that
                // shadow its writes must stay too.
                let held = self.meta.staged.iter().map(|staged| staged.read_timestamp);
                let safe_point = held.fold(safe_point.min(self.meta.last_commit), Timestamp::min);
                if safe_point > self.meta.safe_point {
                    self.meta.safe_point = safe_point;
                    // Let a running garbage collection continue. If each new safe point restarted it, it would never
                    // reach the end of a large state, where the transaction outcome records are.
                    if self.meta.version < VERSION_2 {
                        self.meta.collect_from.get_or_insert_default();
                    }
                }
                Ok(CommandEffect::Set)
            }
            Command::Upgrade { version } => {
                self.meta.version = self.meta.version.max(version);
                if self.meta.version >= VERSION_2 {
                    self.meta.collect_from = None;
                }
                Ok(CommandEffect::Set)
            }
            Command::DropRanges(ranges) => {
                for span in ranges.spans() {
                    self.batch.delete_range(self.keys.versions_start(&span.start), self.keys.versions_start(&span.end));
                }
                self.meta.last_range_drop = self.meta.applied_index.next();
                Ok(CommandEffect::Set)
            }
            Command::CollectStep { versions_max } => {
                run_gc_step(self.view, self.keys, &mut self.meta, versions_max, &mut self.batch)?;
                Ok(CommandEffect::Collected)
            }
        }
    }

    fn commit(&mut self, commit: CommitCommand) -> Result<CommandEffect, Fatal> {
        let CommitCommand { txn, timestamp, read_timestamp, writes } = commit;
        // A retried commit may appear in the log twice.
        if let Some(outcome) = self.outcome(&txn)? {
            RareBranch::CommitAfterEnd.reached();
            return Ok(CommandEffect::Ended { txn, outcome });
        }
        if read_timestamp < self.meta.safe_point {
            RareBranch::CommitBehindSafePoint.reached();
            return Ok(CommandEffect::TooOld { txn });
        }
        if timestamp <= self.meta.last_commit || timestamp <= read_timestamp {
            let what = format!("commit at {timestamp} after one at {}", self.meta.last_commit);
            return Err(Fatal::Log { group: self.group, what });
        }
        for (key, value) in &writes {
            let full = self.keys.version_key(key, timestamp);
            let stored = Version::of(value.as_deref()).stored_under(&full);
            self.batch.put(full, stored);
        }
        self.record(&txn, Outcome::Committed(timestamp), timestamp);
        self.meta.last_commit = timestamp;
        Ok(CommandEffect::Committed { txn, timestamp, keys: writes.iter().map(|(key, _)| key.to_vec()).collect() })
    }

    fn outcome(&mut self, txn: &TxnId) -> Result<Option<Outcome>, Fatal> {
        let record = match self.fresh.get(txn) {
            Some(&record) => Some(record),
            None => read_outcome_record(self.view, self.keys, &mut self.shared, txn)?,
        };
        // Treat an outcome record that is garbage as deleted, since another replica may already have dropped it.
        let kept_from = GarbageRule::of(self.group, &self.meta).safe_point;
        Ok(record.filter(|(_, marked)| kept_from <= *marked).map(|(outcome, _)| outcome))
    }

    fn record(&mut self, txn: &TxnId, outcome: Outcome, marked: Timestamp) {
        match outcome {
            Outcome::Committed(timestamp) if may_share(self.meta.version, txn, self.anchor) => {
                self.sharing.push((*txn, timestamp));
            }
            _ => write_outcome(&mut self.batch, self.keys, txn, outcome, marked),
        }
        self.fresh.insert(*txn, (outcome, marked));
    }

    /// Writes the outcome record of the entry that ends.
    fn finish_outcomes(&mut self) {
        match self.sharing[..] {
            [] => {}
            [(txn, at)] => write_outcome(&mut self.batch, self.keys, &txn, Outcome::Committed(at), at),
            _ => {
                RareBranch::OutcomeShared.reached();
                write_shared_outcome(&mut self.batch, self.keys, self.anchor, &self.sharing);
            }
        }
        self.sharing.clear();
        self.anchor = self.meta.last_commit;
    }
}
