//! The receiving end: chunks are put in order, written, and acknowledged when they are.
//!
//! ```text
//!   receive ─► written ─► announced ─┬─► take ─► installing ─► installed
//!                                    └─► settle (the library did not take it)
//! ```

use crate::codec::{Held, SnapshotAck, SnapshotChunk, StateMeta, StreamId};
use crate::rare::Rare;
use bytes::Bytes;
use rockpool_base::Time;
use rockpool_proto::{LogIndex, NodeId, Term};
use std::collections::BTreeMap;

/// Chunks kept until those before them have come.
const EARLY_CHUNKS_MAX: u64 = 8;

/// A stream that is being received.
struct Receiving {
    from: NodeId,
    stream: StreamId,
    /// The chunk that is to come.
    next: u64,
    /// The chunk that is to be written.
    written: u64,
    announcement: Bytes,
    /// Chunks that overtook others.
    early: BTreeMap<u64, SnapshotChunk>,
    /// Came with the last chunk.
    meta: Option<StateMeta>,
    /// Goes with the ack of the chunk last written.
    held: Held,
}

/// What follows from a chunk that came in.
#[derive(Debug, Default, PartialEq)]
pub(in crate::node) struct Received {
    /// To be sent to where it came from.
    pub(in crate::node) ack: Option<SnapshotAck>,
    /// To be written, in this order.
    pub(in crate::node) write: Vec<SnapshotChunk>,
}

impl Received {
    fn ack(stream: StreamId, next: u64, held: Held) -> Received {
        Received { ack: Some(SnapshotAck { stream, next, refused: false, held }), write: Vec::new() }
    }

    fn refuse(stream: StreamId) -> Received {
        Received { ack: Some(SnapshotAck { stream, next: 0, refused: true, held: Held::default() }), write: Vec::new() }
    }
}

/// What follows from a chunk that was written.
pub(in crate::node) struct Written {
    /// Where the stream comes from.
    pub(in crate::node) from: NodeId,
    pub(in crate::node) ack: SnapshotAck,
    /// After the last one: the library's announcement, and the meta of the state received.
    pub(in crate::node) complete: Option<(Bytes, StateMeta)>,
}

/// The stream that is being received, if any.
#[derive(Default)]
pub(in crate::node) struct SnapshotReceiver {
    current: Option<Receiving>,
    /// The store holds a part of a snapshot, perhaps from before the node started.
    pub(in crate::node) has_part: bool,
    /// When the last chunk came.
    heard: Option<Time>,
    /// The last stream that was received whole, and its number of chunks: its last ack may get lost.
    complete: Option<(StreamId, u64)>,
    /// The library was told of it; whether it takes it shows in its next ready.
    announced: bool,
    /// The state of a snapshot that the library took is being put in place.
    installing: bool,
}

impl SnapshotReceiver {
    /// A chunk came in, while this replica is in `term`.
    pub(in crate::node) fn receive(
        &mut self,
        now: Time,
        term: Term,
        from: NodeId,
        chunk: SnapshotChunk,
    ) -> Result<Received, String> {
        if self.installing || self.announced {
            return Ok(Received::default()); // It will be sent again.
        }
        let stream = chunk.stream;
        if let Some((_, chunks)) = self.complete.filter(|(complete, _)| *complete == stream) {
            return Ok(Received::ack(stream, chunks, Held::default()));
        }
        let newer = self.current.as_ref().is_none_or(|current| current.stream < stream);
        if stream.term < term || (newer && chunk.seq > 0 && self.current.is_none()) {
            return Ok(Received::refuse(stream));
        }
        if newer {
            if chunk.seq > 0 {
                return Ok(Received::default()); // Its first chunk is still on the way.
            }
            self.current = Some(Receiving {
                from,
                stream,
                next: 0,
                written: 0,
                announcement: chunk.announcement.clone(),
                early: BTreeMap::new(),
                meta: None,
                held: Held::default(),
            });
        }
        let Some(current) = self.current.as_mut().filter(|current| current.stream == stream) else {
            return Ok(Received::refuse(stream));
        };
        if current.from != from {
            return Err("a chunk of another node's snapshot".to_owned());
        }
        if (chunk.seq, current.next) == (1, 1) && !chunk.builds_on.through.is_empty() && chunk.builds_on != current.held
        {
            Rare::OpeningTwice.reached();
            // The opening came twice, and the sender has the answer from before a crash, which took some of that away.
            return Ok(Received::refuse(stream));
        }
        (self.has_part, self.heard) = (true, Some(now));
        let mut received = Received::default();
        if chunk.seq < current.next {
            received = Received::ack(stream, current.written, current.held.clone());
        } else if chunk.seq < current.next + EARLY_CHUNKS_MAX {
            current.early.insert(chunk.seq, chunk);
        }
        while let Some(mut chunk) = current.early.remove(&current.next) {
            current.next += 1;
            current.meta = chunk.meta.take();
            received.write.push(chunk);
        }
        Ok(received)
    }

    /// A chunk is written. None if another stream took its place.
    pub(in crate::node) fn written(&mut self, stream: StreamId, seq: u64, held: Held) -> Option<Written> {
        let current = self.current.as_mut().filter(|current| current.stream == stream)?;
        current.written = seq + 1;
        current.held = held.clone();
        let ack = SnapshotAck { stream, next: current.written, refused: false, held };
        let meta = current.meta.clone().filter(|_| current.written == current.next);
        if meta.is_some() {
            self.complete = Some((stream, ack.next));
            self.announced = true;
        }
        Some(Written { from: current.from, ack, complete: meta.map(|meta| (current.announcement.clone(), meta)) })
    }

    /// The library took a snapshot at `index`: the meta of its state, which is put in place next. None if that state was
    /// not received.
    pub(in crate::node) fn take(&mut self, index: LogIndex) -> Option<StateMeta> {
        self.announced = false;
        let meta = self.current.take()?.meta.filter(|meta| meta.applied_index == index)?;
        (self.installing, self.has_part) = (true, false);
        Some(meta)
    }

    /// The library has had its say. True if it did not take the snapshot, because the log has what it has: what was
    /// written of it goes.
    pub(in crate::node) fn settle(&mut self) -> bool {
        let refused = std::mem::take(&mut self.announced);
        if refused {
            Rare::SnapshotNotTaken.reached();
            (self.current, self.has_part) = (None, false);
        }
        refused
    }

    /// The state of a snapshot is in place.
    pub(in crate::node) fn installed(&mut self) {
        self.installing = false;
    }

    /// Gives up a part that nobody has added to for so long. True if there was one: it goes.
    pub(in crate::node) fn expire(&mut self, now: Time, patience_us: u64) -> bool {
        let expired = self.has_part && !self.announced && now.since_us(*self.heard.get_or_insert(now)) >= patience_us;
        if expired {
            (self.current, self.has_part) = (None, false);
        }
        expired
    }
}
