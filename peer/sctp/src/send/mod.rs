//! The sending half of an association. `transmit` fills packets, and `recovery` handles SACKs and timeouts.

mod queue;
mod rack;
mod recovery;
mod scoreboard;
mod transmit;

use std::collections::VecDeque;
use std::time::Duration;

pub(crate) use queue::{Fragment, Limit, SendQueue};
use rack::Rack;
use scoreboard::Scoreboard;

use crate::congestion::{Bbr, Delivery, Pacer};
use crate::mtu::PathMtu;
use crate::rtt::Rtt;
use crate::time::{Micros, SECOND};
use crate::wire::{Control, Init};
use crate::{Config, Stats, serial};

/// How long a chunk that fits no packet waits for the path MTU to rise again.
const OVERSIZED_TIMEOUT: Micros = 5 * SECOND;

pub(crate) struct Sender {
    pub(crate) queue: SendQueue,
    pub(crate) rtt: Rtt,
    pub(crate) mtu: PathMtu,
    /// Whether the peer runs this crate.
    pub(crate) peer_is_own: bool,
    board: Scoreboard,
    rack: Rack,
    bbr: Bbr,
    delivery: Delivery,
    pacer: Pacer,
    max_unacked_bytes: usize,
    peer_window: usize,
    may_abandon: bool,
    transmissions: u64,
    /// Transmissions up to this order were on an earlier path, and say nothing about the current one.
    path_changed_after: u64,
    /// When the next tail loss probe or retransmission timeout is due.
    deadline: Option<Micros>,
    /// The expiries of `deadline` since the peer last acknowledged something new.
    expiries: u32,
    /// The chunk to send as a tail loss probe, and the one last sent as such.
    probe: Option<u64>,
    last_probe: Option<u32>,
    forward_tsn_due: bool,
    /// The cumulative TSN of the last FORWARD TSN, and when it was sent.
    forwarded: (u64, Micros),
    /// The parts of a retransmission that no longer fits into a packet.
    parts: VecDeque<Control>,
    /// The packet size that such a retransmission needs if the peer takes no parts, and since when.
    oversized: Option<(usize, Micros)>,
    counters: Stats,
}

impl Sender {
    pub(crate) fn new(config: &Config, initial_tsn: u32) -> Self {
        Self {
            queue: SendQueue::default(),
            rtt: Rtt::default(),
            mtu: PathMtu::new(config.base_packet_bytes, config.max_packet_bytes),
            peer_is_own: false,
            board: Scoreboard::new(serial::first(initial_tsn)),
            rack: Rack::default(),
            bbr: Bbr::new(config.base_packet_bytes),
            delivery: Delivery::default(),
            pacer: Pacer::default(),
            max_unacked_bytes: config.max_unacked_bytes,
            peer_window: 0,
            may_abandon: false,
            transmissions: 0,
            path_changed_after: 0,
            deadline: None,
            expiries: 0,
            probe: None,
            last_probe: None,
            forward_tsn_due: false,
            forwarded: (0, 0),
            parts: VecDeque::new(),
            oversized: None,
            counters: Stats::default(),
        }
    }

    pub(crate) fn establish(&mut self, peer: &Init, streams: u16) {
        self.peer_window = peer.window as usize;
        self.may_abandon = peer.forward_tsn;
        self.queue.limit_streams(streams);
    }

    /// Takes a round-trip time that the handshake or a heartbeat measured.
    pub(crate) fn on_rtt(&mut self, now: Micros, rtt: Micros) {
        self.rtt.update(rtt);
        self.bbr.on_rtt(now, rtt);
    }

    pub(crate) fn handle_path_change(&mut self, now: Micros) {
        self.mtu.restart();
        self.bbr = Bbr::new(self.mtu.packet_bytes());
        self.delivery = Delivery::default();
        self.path_changed_after = self.transmissions;
        if self.expiries > 0 {
            // The old path had stopped delivering, so nothing in flight will arrive.
            self.board.lose_all();
            self.rack.on_timeout();
        }
        self.expiries = 0;
        self.restart_timer(now);
    }

    /// Frees all data, after the association has closed.
    pub(crate) fn clear(&mut self) {
        self.queue = SendQueue::default();
        self.board = Scoreboard::new(self.board.next_tsn());
    }

    pub(crate) fn poll_timeout(&self) -> Option<Micros> {
        [self.deadline, self.rack.deadline(), self.pacer.resume_at()].into_iter().flatten().min()
    }

    /// Returns whether every message has been acknowledged.
    pub(crate) fn is_drained(&self) -> bool {
        self.queue.unsent_bytes() == 0 && self.board.is_empty()
    }

    pub(crate) fn is_stream_drained(&self, stream: u16) -> bool {
        self.queue.is_sent_below(stream, self.board.tsns().start)
    }

    /// Returns whether a chunk can never be delivered, so that only a new association can go on.
    pub(crate) fn is_stuck(&mut self, now: Micros) -> bool {
        self.oversized.take_if(|(bytes, _)| *bytes <= self.mtu.packet_bytes() || self.board.is_empty());
        self.oversized.is_some_and(|(_, since)| now >= since + OVERSIZED_TIMEOUT)
    }

    pub(crate) fn awaits_ack(&self) -> bool {
        !self.board.is_empty()
    }

    pub(crate) fn last_tsn(&self) -> u32 {
        (self.board.next_tsn() - 1) as u32
    }

    pub(crate) fn stats(&self) -> Stats {
        Stats {
            rtt: self.rtt.smoothed().map(Duration::from_micros),
            min_rtt: self.bbr.min_rtt().map(Duration::from_micros),
            bandwidth_bytes_per_second: self.bbr.bandwidth(),
            pacing_bytes_per_second: self.bbr.pacing_rate(),
            congestion_window_bytes: self.bbr.window(),
            loss_rate: self.bbr.loss_rate(),
            packet_bytes: self.mtu.packet_bytes(),
            unsent_bytes: self.queue.unsent_bytes(),
            unacked_bytes: self.board.stored(),
            peer_window_bytes: self.peer_window,
            peer_paces: self.peer_is_own,
            messages_abandoned: self.counters.messages_abandoned + self.queue.expired(),
            ..self.counters
        }
    }
}
