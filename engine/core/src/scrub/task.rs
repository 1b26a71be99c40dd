//! The scrub's work on the store: plain blocking calls, run in the order in which they were handed out.

use super::piece::{END, Piece, cut};
use crate::codec::{Payloads, ScrubAnswer, Slice, StateKeys, StateMeta};
use crate::kv::{Rebuild, StateStore, StoreError, WriteBatch};
use bytes::Bytes;
use rockpool_proto::{GroupId, NodeId};
use std::sync::Arc;

/// Bytes of stored pairs after which a slice ends.
const SLICE_BYTES: usize = if cfg!(test) { 300 } else { 1 << 20 };
/// The same for a slice that another asks about: more, as garbage and later commits lie between its pairs.
const ANSWER_BYTES: usize = 2 * SLICE_BYTES;

/// Work for a [`ScrubWorker`].
#[derive(Debug)]
pub struct ScrubTask(pub(super) Work);

#[derive(Debug)]
pub(super) enum Work {
    /// Read the own next slice.
    Read {
        start: Bytes,
        end: Bytes,
    },
    /// Read what another asks about.
    Answer {
        to: NodeId,
        id: u64,
        slice: Slice,
        fetch: bool,
    },
    /// Write a repair and make it durable: no log would bring it back.
    Repair(WriteBatch),
    BeginRebuild(StateKeys),
    Copy(WriteBatch),
    FinishRebuild,
    DropRebuild,
    Collect,
}

/// What came of a [`ScrubTask`].
#[derive(Debug)]
pub struct ScrubDone {
    pub(super) done: Done,
    /// Whether the store knows of a damaged file by now.
    pub(super) files_damaged: bool,
}

#[derive(Debug)]
pub(super) enum Done {
    /// None without state.
    Read(Result<Option<Box<(StateMeta, Piece)>>, StoreError>),
    Answer {
        to: NodeId,
        id: u64,
        answer: Result<ScrubAnswer, StoreError>,
    },
    Written(Result<(), StoreError>),
    /// Work that no pass waits for.
    Aside(Result<(), StoreError>),
}

/// Runs the tasks of one group's scrub.
pub struct ScrubWorker {
    store: Arc<dyn StateStore>,
    group: GroupId,
    rebuild: Option<Box<dyn Rebuild>>,
}

impl ScrubWorker {
    /// A worker on the store that holds the group.
    pub fn new(store: Arc<dyn StateStore>, group: GroupId) -> Self {
        ScrubWorker { store, group, rebuild: None }
    }

    /// Runs a task. What comes of it goes back to the machine, failures too.
    pub fn run(&mut self, task: ScrubTask) -> ScrubDone {
        const BEGUN: &str = "the machine goes on with a rebuild only when it was begun";
        let done = match task.0 {
            Work::Read { start, end } => Done::Read(self.read(&start, &end)),
            Work::Answer { to, id, slice, fetch } => Done::Answer { to, id, answer: self.answer(slice, fetch) },
            Work::Repair(batch) => Done::Written(self.store.write(&batch).and_then(|()| self.store.flush())),
            Work::BeginRebuild(keys) => {
                let (start, end) = keys.bounds();
                self.rebuild = None;
                Done::Written(self.store.rebuild(&start, &end).map(|rebuild| self.rebuild = Some(rebuild)))
            }
            Work::Copy(batch) => Done::Written(self.rebuild.as_ref().expect(BEGUN).write(&batch)),
            Work::FinishRebuild => Done::Written(self.rebuild.take().expect(BEGUN).finish()),
            Work::DropRebuild => {
                self.rebuild = None;
                Done::Aside(Ok(()))
            }
            Work::Collect => Done::Aside(self.store.collect(self.group)),
        };
        ScrubDone { done, files_damaged: self.store.is_damaged() }
    }

    fn read(&self, start: &Bytes, end: &Bytes) -> Result<Option<Box<(StateMeta, Piece)>>, StoreError> {
        let view = self.store.view()?;
        let Some(meta) = StateMeta::read(&*view, self.group)? else { return Ok(None) };
        let StateMeta { applied_index: index, last_commit, safe_point, generation, .. } = meta;
        // The safe point may have moved since the bounds were chosen.
        let (start, end) = (cut(start, safe_point), cut(end, safe_point));
        let slice = Slice { end: if start < end { end } else { END }, start, index, last_commit, safe_point };
        let piece = Piece::read(&*view, StateKeys { group: self.group, generation }, slice, SLICE_BYTES)?;
        Ok(Some(Box::new((meta, piece))))
    }

    fn answer(&self, slice: Slice, fetch: bool) -> Result<ScrubAnswer, StoreError> {
        let view = self.store.view()?;
        let meta = StateMeta::read(&*view, self.group)?.filter(|meta| meta.applied_index >= slice.index);
        let Some(meta) = meta else { return Ok(ScrubAnswer::Behind) };
        if meta.safe_point > slice.safe_point {
            return Ok(ScrubAnswer::Ahead);
        }
        let piece =
            Piece::read(&*view, StateKeys { group: self.group, generation: meta.generation }, slice, ANSWER_BYTES)?;
        Ok(ScrubAnswer::Holds(piece.summary(), if fetch { piece.pairs } else { Payloads::new() }))
    }
}
