//! The chunks that were sent and are not yet acknowledged cumulatively, with the state of each.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use bytes::Bytes;

use super::queue::{Fragment, Limit};
use crate::congestion::SendState;
use crate::range_set::RangeSet;
use crate::time::Micros;
use crate::wire::{Control, DATA_HEADER_BYTES, Data, ForwardTsn, flag, padded};

/// Limits on one FORWARD TSN chunk, for its cost and its size. The rest goes into the next one.
const MAX_FORWARD_CHUNKS: usize = 4096;
const MAX_FORWARD_STREAMS: usize = 100;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum State {
    InFlight,
    /// Waiting to be retransmitted.
    Lost,
    /// Acknowledged by a gap block. The data is kept, since the peer may still drop it.
    Acked,
    Abandoned,
}

pub(super) struct Sent {
    pub(super) fragment: Fragment,
    pub(super) state: State,
    pub(super) send_state: SendState,
    /// The position of the latest transmission among all transmissions. Times alone are equal within a batch.
    pub(super) order: u64,
    pub(super) transmissions: u32,
    /// The length of its last packet, up to the end of this chunk.
    pub(super) packet_bytes: u16,
}

impl Sent {
    pub(super) fn wire_bytes(&self) -> usize {
        DATA_HEADER_BYTES + padded(self.fragment.payload.len())
    }

    pub(super) fn data(&self, tsn: u64, extra_flags: u8) -> Data<'_> {
        let Fragment { ref payload, ppid, stream, ssn, flags, .. } = self.fragment;
        Data { flags: flags | extra_flags, tsn: tsn as u32, stream, ssn, ppid, payload }
    }

    pub(super) fn may_retransmit(&self, now: Micros) -> bool {
        match self.fragment.limit {
            Limit::Retransmits(count) => self.transmissions <= count.into(),
            limit => !limit.is_expired(now),
        }
    }

    fn has(&self, flags: u8) -> bool {
        self.fragment.flags & flags == flags
    }
}

pub(super) struct Scoreboard {
    first_tsn: u64,
    chunks: VecDeque<Sent>,
    /// The TSNs that SACKs have reported, so that a repeated gap block costs one search.
    reported: RangeSet,
    lost: BTreeSet<u64>,
    /// Chunk bytes in flight, which the congestion window limits.
    in_flight: usize,
    /// Payload bytes in flight or lost, which the peer's window limits.
    outstanding: usize,
    /// Payload bytes held.
    stored: usize,
}

impl Scoreboard {
    pub(super) fn new(first_tsn: u64) -> Self {
        let (chunks, reported, lost) = Default::default();
        Self { first_tsn, chunks, reported, lost, in_flight: 0, outstanding: 0, stored: 0 }
    }

    /// Stores a fragment under the next TSN, in flight.
    pub(super) fn push(&mut self, fragment: Fragment) {
        let (state, send_state) = (State::InFlight, SendState::default());
        let chunk = Sent { fragment, state, send_state, order: 0, transmissions: 0, packet_bytes: 0 };
        self.in_flight += chunk.wire_bytes();
        self.outstanding += chunk.fragment.payload.len();
        self.stored += chunk.fragment.payload.len();
        self.chunks.push_back(chunk);
    }

    pub(super) fn set_state(&mut self, tsn: u64, state: State) {
        let chunk = &mut self.chunks[(tsn - self.first_tsn) as usize];
        let (wire, payload) = (chunk.wire_bytes(), chunk.fragment.payload.len());
        match std::mem::replace(&mut chunk.state, state) {
            State::InFlight => (self.in_flight, self.outstanding) = (self.in_flight - wire, self.outstanding - payload),
            State::Lost => {
                self.lost.remove(&tsn);
                self.outstanding -= payload;
            }
            State::Acked | State::Abandoned => {}
        }
        match state {
            State::InFlight => (self.in_flight, self.outstanding) = (self.in_flight + wire, self.outstanding + payload),
            State::Lost => {
                self.lost.insert(tsn);
                self.outstanding += payload;
            }
            State::Acked => {}
            State::Abandoned => {
                self.stored -= payload;
                chunk.fragment.payload = Bytes::new();
            }
        }
    }

    /// Marks `range` as received, and shows `newly_acked` each chunk that was in flight or lost, in that state.
    pub(super) fn acknowledge(&mut self, range: Range<u64>, mut newly_acked: impl FnMut(&Sent)) {
        let mut reported = std::mem::take(&mut self.reported);
        reported.insert(range.start.max(self.first_tsn)..range.end.min(self.next_tsn()), |new| {
            for tsn in new {
                if matches!(self.get(tsn).state, State::InFlight | State::Lost) {
                    newly_acked(self.get(tsn));
                    self.set_state(tsn, State::Acked);
                }
            }
        });
        self.reported = reported;
    }

    /// Frees the acknowledged chunks below `tsn`.
    pub(super) fn release_below(&mut self, tsn: u64) {
        for chunk in self.chunks.drain(..(tsn - self.first_tsn) as usize) {
            self.stored -= chunk.fragment.payload.len();
        }
        self.first_tsn = tsn;
        self.reported.remove_below(tsn);
    }

    /// Marks everything in flight as lost. If the peer has dropped data that it had reported, that is lost too.
    pub(super) fn lose_all(&mut self) {
        let reneged = self.chunks.front().is_some_and(|chunk| chunk.state == State::Acked);
        if reneged {
            self.reported = RangeSet::default();
        }
        for tsn in self.tsns() {
            let state = self.get(tsn).state;
            if state == State::InFlight || (reneged && state == State::Acked) {
                self.set_state(tsn, State::Lost);
            }
        }
    }

    /// Abandons every fragment of the message that `tsn` belongs to. Returns whether its last fragment was among them.
    pub(super) fn abandon_message(&mut self, tsn: u64) -> bool {
        let first = (self.first_tsn..=tsn).rev().find(|&tsn| self.get(tsn).has(flag::BEGIN)).unwrap_or(self.first_tsn);
        (first..self.next_tsn()).any(|tsn| {
            self.set_state(tsn, State::Abandoned);
            self.get(tsn).has(flag::END)
        })
    }

    /// Builds the FORWARD TSN chunk for the abandoned chunks at the front, and returns it with its cumulative TSN.
    pub(super) fn forward_tsn(&self) -> Option<(u64, Control)> {
        let (mut last, mut skipped) = (None, BTreeMap::new());
        for (tsn, chunk) in self.tsns().zip(&self.chunks).take(MAX_FORWARD_CHUNKS) {
            // Passing over received messages clears many gaps in one round trip. Only unreliable ones are safe to
            // pass, because a receiver may discard what it has not delivered yet.
            let passable = chunk.state == State::Acked
                && chunk.fragment.limit != Limit::None
                && chunk.has(flag::BEGIN | flag::END);
            if chunk.state == State::Abandoned && skipped.len() < MAX_FORWARD_STREAMS {
                last = Some(tsn);
                if !chunk.has(flag::UNORDERED) {
                    skipped.insert(chunk.fragment.stream, chunk.fragment.ssn);
                }
            } else if !passable {
                break;
            }
        }
        last.map(|tsn| (tsn, ForwardTsn::encode(tsn as u32, skipped)))
    }

    pub(super) fn get_mut(&mut self, tsn: u64) -> &mut Sent {
        &mut self.chunks[(tsn - self.first_tsn) as usize]
    }

    pub(super) fn get(&self, tsn: u64) -> &Sent {
        &self.chunks[(tsn - self.first_tsn) as usize]
    }

    pub(super) fn tsns(&self) -> Range<u64> {
        self.first_tsn..self.next_tsn()
    }

    pub(super) fn next_tsn(&self) -> u64 {
        self.first_tsn + self.chunks.len() as u64
    }

    pub(super) fn first_lost(&self) -> Option<u64> {
        self.lost.first().copied()
    }

    pub(super) fn starts_abandoned(&self) -> bool {
        self.chunks.front().is_some_and(|chunk| chunk.state == State::Abandoned)
    }

    pub(super) fn len(&self) -> usize {
        self.chunks.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    pub(super) fn in_flight(&self) -> usize {
        self.in_flight
    }

    pub(super) fn outstanding(&self) -> usize {
        self.outstanding
    }

    pub(super) fn stored(&self) -> usize {
        self.stored
    }
}
