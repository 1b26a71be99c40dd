//! Work for the driver's apply thread.
//!
//! The machine hands out [`ApplyTask`]s, the driver runs them in order and hands the [`ApplyDone`]s back. A task touches
//! nothing but the store it is given. Each writes its data and the meta that describes it in one batch.

use super::apply::{ApplyItem, DecodedItem, DecodedKind, Effect, apply, decode_item, needs_own_view};
use super::lookup::{Found, Lookup};
use super::transfer::{ChunkPairs, ChunkRead, SnapshotSource, clear_leftovers, write_chunk};
use crate::codec::{Held, LogNote, SnapshotChunk, StateKeys, StateMeta, StreamId, meta_key, seal};
use crate::error::Fatal;
use crate::kv::{StateStore, WriteBatch};
use crate::version::VersionRange;
use rockpool_proto::{GroupId, LogIndex, NodeId, Term};
use std::fmt;

/// Work on the state store, to be run in the order in which it was handed out.
#[derive(Clone, Debug)]
pub struct ApplyTask {
    group: GroupId,
    work: Work,
}

#[derive(Clone, Debug)]
enum Work {
    /// Apply committed entries, on a node that can run these versions.
    Entries { versions: VersionRange, items: Vec<ApplyItem> },
    /// Answer a question of the leader of this term.
    Lookup { term: Term, lookup: Lookup },
    /// Take a view of the state for a follower that needs a snapshot.
    Source { to: NodeId },
    /// Read a chunk of such a view.
    Read { to: NodeId, stream: StreamId, read: Box<ChunkRead> },
    /// Write a snapshot's chunk into the next generation.
    Chunk(Box<SnapshotChunk>),
    /// Change over to the next generation and make that durable.
    Install { meta: StateMeta },
    /// Clear the next generation.
    Discard,
}

/// What came of an [`ApplyTask`].
#[derive(Clone, Debug)]
pub struct ApplyDone {
    pub(crate) group: GroupId,
    pub(crate) done: Done,
}

#[derive(Clone, Debug)]
pub(crate) enum Done {
    Entries { meta: StateMeta, effects: Vec<(LogIndex, Effect)> },
    Found { term: Term, found: Found },
    Source { to: NodeId, source: Option<SnapshotSource> },
    Read { to: NodeId, stream: StreamId, chunk: ChunkPairs },
    Chunk { stream: StreamId, seq: u64, held: Held },
    Installed { meta: StateMeta },
    Discarded,
}

impl ApplyTask {
    pub(crate) fn entries(group: GroupId, versions: VersionRange, items: Vec<ApplyItem>) -> Self {
        ApplyTask { group, work: Work::Entries { versions, items } }
    }

    pub(crate) fn lookup(group: GroupId, term: Term, lookup: Lookup) -> Self {
        ApplyTask { group, work: Work::Lookup { term, lookup } }
    }

    pub(crate) fn source(group: GroupId, to: NodeId) -> Self {
        ApplyTask { group, work: Work::Source { to } }
    }

    pub(crate) fn read(group: GroupId, to: NodeId, stream: StreamId, read: ChunkRead) -> Self {
        ApplyTask { group, work: Work::Read { to, stream, read: Box::new(read) } }
    }

    pub(crate) fn chunk(group: GroupId, chunk: SnapshotChunk) -> Self {
        ApplyTask { group, work: Work::Chunk(Box::new(chunk)) }
    }

    pub(crate) fn install(group: GroupId, meta: StateMeta) -> Self {
        ApplyTask { group, work: Work::Install { meta } }
    }

    pub(crate) fn discard(group: GroupId) -> Self {
        ApplyTask { group, work: Work::Discard }
    }

    /// Whose state it works on. Tasks of different groups may run at the same time.
    pub fn group(&self) -> GroupId {
        self.group
    }

    /// Runs it if it is short: plain entries of `bytes_max` at most, in one write. Otherwise, or if anything fails, nothing
    /// has changed and the task is still to be [`run`](Self::run): so `store` may be one that refuses where it would wait.
    pub fn try_run(&self, store: &dyn StateStore, bytes_max: usize) -> Option<ApplyDone> {
        let (Work::Entries { versions, items }, group) = (&self.work, self.group) else { return None };
        if items.iter().map(ApplyItem::size_bytes).sum::<usize>() > bytes_max {
            return None;
        }
        let is_plain = |item: &DecodedItem| !matches!(&item.kind, DecodedKind::Record(it) if needs_own_view(it));
        let decode = |item: &ApplyItem| decode_item(group, *versions, item.clone()).ok().filter(is_plain);
        let items = items.iter().map(decode).collect::<Option<_>>()?;
        let view = store.view().ok()?;
        let mut step = apply(&*view, group, StateMeta::read(&*view, group).ok()??, items).ok()?;
        put_meta(&mut step.batch, group, &step.meta);
        store.write(&step.batch).ok()?;
        Some(ApplyDone { group, done: Done::Entries { meta: step.meta, effects: step.effects } })
    }

    /// Runs it: plain blocking calls on the store, no other effect. What it fails with stops the node.
    pub fn run(self, store: &dyn StateStore) -> Result<ApplyDone, Fatal> {
        let group = self.group;
        let done = match self.work {
            Work::Entries { versions, items } => apply_entries(store, group, versions, items)?,
            Work::Source { to } => Done::Source { to, source: SnapshotSource::take(store, group)? },
            Work::Read { to, stream, read } => Done::Read { to, stream, chunk: read.run(group)? },
            Work::Chunk(chunk) => {
                let (stream, seq) = (chunk.stream, chunk.seq);
                Done::Chunk { stream, seq, held: write_chunk(store, next_generation(store, group)?, *chunk)? }
            }
            Work::Lookup { term, lookup } => Done::Found { term, found: lookup.run(store.view()?, group)? },
            Work::Install { mut meta } => {
                let keys = next_generation(store, group)?;
                meta.generation = keys.generation;
                let mut batch = WriteBatch::new();
                batch.delete(keys.receipt());
                put_meta(&mut batch, group, &meta);
                LogNote::Installed.put(&mut batch, group, meta.applied_index.0);
                store.write(&batch)?;
                // The log is reset only after this: a log without the state that it continues would be lost for good.
                store.flush()?;
                clear_leftovers(store, keys)?;
                Done::Installed { meta }
            }
            Work::Discard => {
                let (start, end) = next_generation(store, group)?.bounds();
                let mut batch = WriteBatch::new();
                batch.delete_range(start, end);
                store.write(&batch)?;
                Done::Discarded
            }
        };
        Ok(ApplyDone { group, done })
    }
}

/// Adds the meta to the batch that it describes.
pub(crate) fn put_meta(batch: &mut WriteBatch, group: GroupId, meta: &StateMeta) {
    let key = meta_key(group);
    let value = seal(&key, &meta.encode());
    batch.put(key, value);
}

/// Where a snapshot is received.
fn next_generation(store: &dyn StateStore, group: GroupId) -> Result<StateKeys, Fatal> {
    let meta = StateMeta::read(&*store.view()?, group)?;
    Ok(StateKeys { group, generation: meta.map_or(0, |meta| meta.generation) + 1 })
}

fn apply_entries(
    store: &dyn StateStore,
    group: GroupId,
    versions: VersionRange,
    items: Vec<ApplyItem>,
) -> Result<Done, Fatal> {
    let no_state = || Fatal::Log { group, what: "entries are committed, but there is no state".to_owned() };
    let mut view = store.view()?;
    let mut meta = StateMeta::read(&*view, group)?.ok_or_else(no_state)?;
    let mut effects = Vec::new();
    let mut gathered: Vec<DecodedItem> = Vec::new();
    let mut items = items.into_iter().peekable();
    while let Some(item) = items.next() {
        let item = decode_item(group, versions, item)?;
        let alone = matches!(&item.kind, DecodedKind::Record(record) if needs_own_view(record));
        // A collection looks at the state, so what it sees must not depend on how entries were gathered here.
        let segments = if alone {
            vec![std::mem::take(&mut gathered), vec![item]]
        } else {
            gathered.push(item);
            if items.peek().is_some() {
                continue;
            }
            vec![std::mem::take(&mut gathered)]
        };
        for segment in segments.into_iter().filter(|segment| !segment.is_empty()) {
            let mut step = apply(&*view, group, meta, segment)?;
            put_meta(&mut step.batch, group, &step.meta);
            store.write(&step.batch)?;
            meta = step.meta;
            effects.append(&mut step.effects);
            view = store.view()?;
        }
    }
    Ok(Done::Entries { meta, effects })
}

impl fmt::Display for ApplyTask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.work {
            Work::Entries { items, .. } => {
                let index = |item: Option<&ApplyItem>| item.map_or(LogIndex(0), |item| item.index);
                write!(f, "{} entries {}..{}", self.group, index(items.first()), index(items.last()))
            }
            Work::Source { to } => write!(f, "{} take a snapshot for {to}", self.group),
            Work::Read { to, .. } => write!(f, "{} read a chunk for {to}", self.group),
            Work::Chunk(chunk) => {
                let SnapshotChunk { stream, seq, pairs, .. } = &**chunk;
                write!(f, "{} chunk {seq} of {}.{}, {} pairs", self.group, stream.term, stream.number, pairs.len())
            }
            Work::Lookup { lookup, .. } => write!(f, "{} look up {}", self.group, lookup.txn),
            Work::Install { meta } => write!(f, "{} install snapshot@{}", self.group, meta.applied_index),
            Work::Discard => write!(f, "{} discard snapshot", self.group),
        }
    }
}

impl fmt::Display for ApplyDone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.done {
            Done::Entries { meta, .. } => write!(f, "{} to {}", self.group, meta.applied_index),
            Done::Source { to, .. } => write!(f, "{} took a snapshot for {to}", self.group),
            Done::Read { to, chunk, .. } => write!(f, "{} read {} pairs for {to}", self.group, chunk.pairs.len()),
            Done::Chunk { stream, seq, .. } => {
                write!(f, "{} chunk {seq} of {}.{}", self.group, stream.term, stream.number)
            }
            Done::Found { .. } => write!(f, "{} looked up", self.group),
            Done::Installed { meta } => write!(f, "{} installed snapshot@{}", self.group, meta.applied_index),
            Done::Discarded => write!(f, "{} discarded snapshot", self.group),
        }
    }
}
