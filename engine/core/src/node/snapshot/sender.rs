//! The sending end: streams to followers, each with a window of chunks in flight.

use crate::codec::{SnapshotAck, SnapshotChunk, StateKeys, StreamId, damaged, open};
use crate::config::{NodeLimits, Timing};
use crate::kv::{Direction, StoreError};
use crate::raft::{OutgoingSnapshot, SnapshotSource};
use bytes::Bytes;
use rockpool_base::Time;
use rockpool_proto::{GroupId, LogIndex, NodeId, Term};
use std::collections::{BTreeMap, VecDeque};

/// A stream to one follower.
struct Sender {
    stream: StreamId,
    announcement: Bytes,
    source: SnapshotSource,
    keys: StateKeys,
    /// The next pair's full key.
    cursor: Vec<u8>,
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
    /// Reads the next chunk, at least one pair of it.
    fn read_chunk(&mut self, bytes_max: usize) -> Result<SnapshotChunk, StoreError> {
        let (_, end) = self.keys.bounds();
        let mut pairs = Vec::new();
        let mut bytes = 0;
        self.all_read = true;
        for pair in self.source.view.scan(&self.cursor, &end, Direction::Forward) {
            let (key, value) = pair?;
            if bytes >= bytes_max {
                self.cursor = key;
                self.all_read = false;
                break;
            }
            let payload = open(&key, &value)?;
            let suffix = self.keys.suffix(&key).map_err(|error| damaged(&key, &error.to_string()))?;
            bytes += suffix.len() + payload.len();
            pairs.push((Bytes::copy_from_slice(suffix), Bytes::copy_from_slice(payload)));
        }
        let seq = self.next_seq;
        self.next_seq += 1;
        Ok(SnapshotChunk {
            stream: self.stream,
            seq,
            pairs,
            announcement: if seq == 0 { self.announcement.clone() } else { Bytes::new() },
            meta: self.all_read.then(|| self.source.meta.clone()),
        })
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
    /// Starts a stream; its chunks come from [`SnapshotSenders::fill_window`].
    pub(in crate::node) fn start(
        &mut self,
        now: Time,
        timing: &Timing,
        group: GroupId,
        term: Term,
        snapshot: OutgoingSnapshot,
    ) {
        let OutgoingSnapshot { to, announcement, source } = snapshot;
        self.last_number += 1;
        let keys = StateKeys { group, generation: source.meta.generation };
        let sender = Sender {
            stream: StreamId { term, number: self.last_number },
            announcement,
            cursor: keys.bounds().0,
            source,
            keys,
            all_read: false,
            next_seq: 0,
            unacked: VecDeque::new(),
            retry_us: timing.snapshot_retry_us,
            progressed: now,
        };
        self.streams.insert(to, sender);
    }

    /// Followers that are being sent a snapshot.
    pub(in crate::node) fn followers(&self) -> Vec<NodeId> {
        self.streams.keys().copied().collect()
    }

    /// The lowest index that a follower will go on from.
    pub(in crate::node) fn lowest_index(&self) -> Option<LogIndex> {
        self.streams.values().map(|sender| sender.source.meta.applied_index).min()
    }

    /// The next chunks to a follower, as many as the window has room for.
    pub(in crate::node) fn fill_window(
        &mut self,
        now: Time,
        limits: &NodeLimits,
        to: NodeId,
    ) -> Result<Vec<SnapshotChunk>, StoreError> {
        let mut chunks = Vec::new();
        let Some(sender) = self.streams.get_mut(&to) else { return Ok(chunks) };
        while !sender.all_read && sender.unacked.len() < limits.snapshot_chunks_inflight_max {
            let chunk = sender.read_chunk(limits.snapshot_chunk_bytes)?;
            sender.unacked.push_back(InFlight { chunk: chunk.clone(), first_sent: now, last_sent: now });
            chunks.push(chunk);
        }
        Ok(chunks)
    }

    /// A follower says how far it is.
    pub(in crate::node) fn acked(&mut self, now: Time, timing: &Timing, from: NodeId, ack: SnapshotAck) -> Acked {
        let Some(sender) = self.streams.get_mut(&from).filter(|sender| sender.stream == ack.stream) else {
            return Acked::Going;
        };
        if ack.refused {
            return Acked::Refused;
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
