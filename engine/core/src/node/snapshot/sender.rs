//! The sending end: streams to followers, each with a window of chunks in flight.

use crate::codec::{Held, SnapshotAck, SnapshotChunk, StreamId};
use crate::config::{NodeLimits, Timing};
use crate::raft::OutgoingSnapshot;
use crate::state::{ChunkPairs, ChunkRead, SnapshotSource};
use crate::version::VERSION_2;
use bytes::Bytes;
use rockpool_base::Time;
use rockpool_proto::{LogIndex, NodeId, Term};
use std::collections::{BTreeMap, VecDeque};

/// A stream to one follower.
struct Sender {
    stream: StreamId,
    announcement: Bytes,
    source: SnapshotSource,
    /// What the follower has already; none until it has said so.
    held: Option<Held>,
    /// Where the next chunk begins; none while one is being read, and after the last.
    cursor: Option<Vec<u8>>,
    /// When what was sent would have left at the rate allowed.
    paced_until: Time,
    all_read: bool,
    next_seq: u64,
    /// Chunks in flight.
    unacked: VecDeque<InFlight>,
    /// How long an ack is waited for.
    retry_us: u64,
    progressed: Time,
}

struct InFlight {
    chunk: SnapshotChunk,
    first_sent: Time,
    last_sent: Time,
}

impl Sender {
    /// Makes the next chunk, and waits for its ack.
    fn send(&mut self, now: Time, pairs: Vec<(Bytes, Bytes)>) -> SnapshotChunk {
        let chunk = SnapshotChunk {
            stream: self.stream,
            seq: self.next_seq,
            pairs,
            announcement: std::mem::take(&mut self.announcement),
            meta: self.all_read.then(|| self.source.meta.clone()),
            builds_on: self.held.clone().filter(|_| self.next_seq == 1).unwrap_or_default(),
            opening: self.held.is_none().then(|| self.source.meta.clone()),
        };
        self.next_seq += 1;
        self.unacked.push_back(InFlight { chunk: chunk.clone(), first_sent: now, last_sent: now });
        chunk
    }
}

/// What an ack means for its stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::node) enum Acked {
    Going,
    /// The follower has all of it.
    Complete,
    /// The follower can't go on with it.
    Refused,
}

/// Streams that are being sent, one to a follower at most.
#[derive(Default)]
pub(in crate::node) struct SnapshotSenders {
    streams: BTreeMap<NodeId, Sender>,
    last_number: u64,
}

impl SnapshotSenders {
    /// Starts a stream; its opening, if the cluster's version knows those.
    pub(in crate::node) fn start(
        &mut self,
        now: Time,
        timing: &Timing,
        term: Term,
        snapshot: OutgoingSnapshot,
    ) -> Option<SnapshotChunk> {
        let OutgoingSnapshot { to, announcement, source } = snapshot;
        self.last_number += 1;
        let opens = source.meta.version >= VERSION_2;
        let mut sender = Sender {
            stream: StreamId { term, number: self.last_number },
            announcement,
            held: (!opens).then(Held::default),
            cursor: Some(Vec::new()),
            paced_until: now,
            source,
            all_read: false,
            next_seq: 0,
            unacked: VecDeque::new(),
            retry_us: timing.snapshot_retry_us,
            progressed: now,
        };
        let opening = opens.then(|| sender.send(now, Vec::new()));
        self.streams.insert(to, sender);
        opening
    }

    /// Followers that are being sent a snapshot.
    pub(in crate::node) fn followers(&self) -> Vec<NodeId> {
        self.streams.keys().copied().collect()
    }

    /// The lowest index that a follower will go on from.
    pub(in crate::node) fn lowest_index(&self) -> Option<LogIndex> {
        self.streams.values().map(|sender| sender.source.meta.applied_index).min()
    }

    /// The next chunk to be read for a follower, if window and rate have room for it. One at a time, so that entries are
    /// applied in between. It may run a tick ahead of the rate, since nobody looks again before that.
    pub(in crate::node) fn next_read(
        &mut self,
        now: Time,
        timing: &Timing,
        limits: &NodeLimits,
        to: NodeId,
    ) -> Option<(StreamId, ChunkRead)> {
        let sender = self.streams.get_mut(&to)?;
        if sender.unacked.len() >= limits.snapshot_chunks_inflight_max
            || sender.paced_until > now.plus_us(timing.tick_us)
        {
            return None;
        }
        let (held, from) = (sender.held.clone()?, sender.cursor.take()?);
        Some((
            sender.stream,
            ChunkRead { source: sender.source.clone(), from, held, bytes_max: limits.snapshot_chunk_bytes },
        ))
    }

    /// A chunk was read: to be sent, unless its stream has ended.
    pub(in crate::node) fn read(
        &mut self,
        now: Time,
        limits: &NodeLimits,
        to: NodeId,
        stream: StreamId,
        chunk: ChunkPairs,
    ) -> Option<SnapshotChunk> {
        let sender = self.streams.get_mut(&to).filter(|sender| sender.stream == stream)?;
        let takes_us = chunk.bytes as u64 * 1_000_000 / limits.snapshot_bytes_per_s.max(1);
        sender.paced_until = sender.paced_until.max(now).plus_us(takes_us);
        sender.all_read = chunk.next.is_none();
        sender.cursor = chunk.next;
        Some(sender.send(now, chunk.pairs))
    }

    /// A follower says how far it is.
    pub(in crate::node) fn acked(&mut self, now: Time, timing: &Timing, from: NodeId, ack: SnapshotAck) -> Acked {
        let Some(sender) = self.streams.get_mut(&from).filter(|sender| sender.stream == ack.stream) else {
            return Acked::Going;
        };
        if ack.refused {
            return Acked::Refused;
        }
        if ack.next > 0 {
            sender.held.get_or_insert(ack.held);
        }
        while let Some(acked) = sender.unacked.pop_front_if(|sent| sent.chunk.seq < ack.next) {
            sender.progressed = now;
            let patience_us = now.since_us(acked.first_sent).saturating_mul(2);
            let most_us = (timing.snapshot_deadline_us / 2).max(timing.snapshot_retry_us);
            sender.retry_us = patience_us.clamp(timing.snapshot_retry_us, most_us);
        }
        if sender.all_read && sender.unacked.is_empty() { Acked::Complete } else { Acked::Going }
    }

    /// Forgets a stream. False if there was none.
    pub(in crate::node) fn end(&mut self, to: NodeId) -> bool {
        self.streams.remove(&to).is_some()
    }

    /// Whether a follower has not got on for too long.
    pub(in crate::node) fn is_stuck(&self, now: Time, timing: &Timing, to: NodeId) -> bool {
        let sender = self.streams.get(&to);
        sender.is_some_and(|sender| now.since_us(sender.progressed) >= timing.snapshot_deadline_us)
    }

    /// The oldest chunk in flight, if its ack is overdue: to be sent again.
    pub(in crate::node) fn overdue(&mut self, now: Time, to: NodeId) -> Option<SnapshotChunk> {
        let sender = self.streams.get_mut(&to)?;
        let oldest = sender.unacked.front_mut().filter(|sent| now.since_us(sent.last_sent) >= sender.retry_us)?;
        oldest.last_sent = now;
        Some(oldest.chunk.clone())
    }
}
