//! Handles SACKs, tail loss probes and retransmission timeouts.

use super::Sender;
use super::scoreboard::{Sent, State};
use crate::congestion::{Ack, SendState};
use crate::serial;
use crate::time::Micros;
use crate::wire::Sack;

/// The probes before a retransmission timeout. A probe costs one packet, and a spurious timeout up to a window.
const TAIL_LOSS_PROBES: u32 = 2;

/// A summary of the chunks that one SACK acknowledges for the first time.
#[derive(Default)]
struct NewlyAcked {
    bytes: usize,
    /// The latest transmission that certainly or probably arrived, with its order.
    newest: Option<(u64, SendState)>,
    /// The send time of the latest chunk that was sent only once (Karn's rule).
    unambiguous_sent_at: Option<Micros>,
    spurious_bytes: usize,
    /// The size and the order of the largest packet that certainly arrived.
    largest_packet: (u16, u64),
}

impl NewlyAcked {
    fn add(&mut self, chunk: &Sent, now: Micros, min_rtt: Micros) {
        let sent_at = chunk.send_state.sent_at;
        self.bytes += chunk.wire_bytes();
        // An ack sooner than any round trip is for an earlier transmission.
        let for_earlier = chunk.transmissions > 1 && now - sent_at < min_rtt;
        if for_earlier || chunk.state == State::Lost {
            self.spurious_bytes += chunk.wire_bytes();
        }
        if chunk.transmissions == 1 {
            self.unambiguous_sent_at = self.unambiguous_sent_at.max(Some(sent_at));
            self.largest_packet = self.largest_packet.max((chunk.packet_bytes, chunk.order));
        }
        if !for_earlier && self.newest.is_none_or(|(order, _)| chunk.order > order) {
            self.newest = Some((chunk.order, chunk.send_state));
        }
    }
}

impl Sender {
    pub(crate) fn handle_sack(&mut self, now: Micros, sack: &Sack) {
        let tsns = self.board.tsns();
        let cumulative = serial::widen(sack.cumulative_tsn, tsns.start);
        // An older SACK was overtaken by a newer one. One beyond what was sent is wrong.
        if cumulative + 1 < tsns.start || cumulative >= tsns.end {
            return;
        }
        let min_rtt = self.bbr.min_rtt().unwrap_or(0);
        let mut acked = NewlyAcked::default();
        self.board.acknowledge(tsns.start..cumulative + 1, |chunk| acked.add(chunk, now, min_rtt));
        self.board.release_below(cumulative + 1);
        let mut end = cumulative + 1;
        for (first, last) in sack.offsets() {
            let block = cumulative + u64::from(first)..cumulative + u64::from(last) + 1;
            end = end.max(block.end);
            self.board.acknowledge(block, |chunk| acked.add(chunk, now, min_rtt));
        }
        // Our own receiver reports the ranges that changed last, so it hides nothing.
        let (blocks, smoothed_rtt) =
            (if self.peer_is_own { 0 } else { sack.blocks.len() }, self.rtt.smoothed().unwrap_or(0));
        if self.rack.on_blocks(now, blocks, end, smoothed_rtt) {
            self.bbr.on_overshoot(now);
        }
        let late = self.rack.was_truncated(now, 2 * smoothed_rtt);

        let was_closed = self.is_peer_window_closed();
        self.peer_window = sack.window as usize;
        if was_closed && !self.is_peer_window_closed() && self.board.len() == 1 && self.expiries > 0 {
            // The peer dropped the window probe. Waiting for its backed-off timer would stall the transfer.
            self.board.lose_all();
            self.expiries = 0;
            self.restart_timer(now);
        }

        let duplicate = sack.duplicates.iter().any(|&tsn| Some(u32::from_be_bytes(tsn)) != self.last_probe);
        if (acked.spurious_bytes > 0 || duplicate) && !late {
            self.rack.on_spurious_loss(now, smoothed_rtt);
            self.bbr.on_spurious_loss(acked.spurious_bytes);
        }
        if acked.bytes > 0 {
            self.measure(now, &acked, min_rtt, late);
        }
        self.detect_loss(now);
        self.rack.lose_hidden(now, &mut self.board, smoothed_rtt);
        if acked.bytes > 0 || cumulative >= tsns.start {
            self.expiries = 0;
            self.restart_timer(now);
        }
        self.forward_tsn_due |= self.board.starts_abandoned();
    }

    /// Handles the cumulative ack of a SHUTDOWN chunk.
    pub(crate) fn handle_cumulative_ack(&mut self, now: Micros, cumulative_tsn: u32) {
        self.handle_sack(now, &Sack { cumulative_tsn, window: self.peer_window as u32, blocks: &[], duplicates: &[] });
    }

    pub(crate) fn handle_timeout(&mut self, now: Micros) {
        if self.rack.deadline().is_some_and(|at| now >= at) {
            self.detect_loss(now);
        }
        if self.deadline.is_none_or(|at| now < at) {
            return;
        }
        self.forward_tsn_due |= self.board.starts_abandoned();
        if self.expiries < TAIL_LOSS_PROBES {
            // The ack of the highest chunk shows the fate of all before it, whichever copy it is for.
            let tsns = self.board.tsns();
            let visible = tsns.start..self.rack.visible_end().map_or(tsns.end, |end| end.min(tsns.end));
            self.probe = visible.rev().find(|&tsn| self.board.get(tsn).state == State::InFlight);
            self.last_probe = self.probe.map(|tsn| tsn as u32);
            self.counters.tail_loss_probes += u64::from(self.probe.is_some());
        } else {
            self.board.lose_all();
            self.rack.on_timeout();
            if !self.is_peer_window_closed() {
                self.counters.retransmission_timeouts += 1;
                self.bbr.on_timeout();
            }
            self.mtu.on_loss(now, now, self.mtu.packet_bytes());
        }
        self.expiries = self.expiries.saturating_add(1);
        self.restart_timer(now);
    }

    pub(super) fn restart_timer(&mut self, now: Micros) {
        let wait = match self.expiries.checked_sub(TAIL_LOSS_PROBES) {
            None => self.rtt.probe_timeout() << self.expiries,
            Some(timeouts) => self.rtt.rto(timeouts),
        };
        self.deadline = (!self.board.is_empty()).then_some(now + wait);
    }

    fn measure(&mut self, now: Micros, acked: &NewlyAcked, min_rtt: Micros, late: bool) {
        let rtt = acked.unambiguous_sent_at.filter(|_| !late).map(|sent_at| now - sent_at);
        if let Some(rtt) = rtt {
            self.rtt.update(rtt);
        }
        if acked.largest_packet.1 > self.path_changed_after {
            self.mtu.on_arrival(acked.largest_packet.0.into());
        }
        if let Some((order, sent)) = acked.newest {
            let longest = self.rtt.smoothed().filter(|_| late).unwrap_or(Micros::MAX);
            self.rack.on_delivered(order, (now - sent.sent_at).min(longest));
        }
        let newest = acked.newest.filter(|&(order, _)| order > self.path_changed_after).map(|(_, sent)| sent);
        let sample = self.delivery.on_ack(now, acked.bytes, newest, min_rtt);
        let rtt = rtt.filter(|_| newest.is_some());
        self.bbr.on_ack(now, Ack { bytes: acked.bytes, in_flight: self.board.in_flight(), rtt, sample, late });
    }

    fn detect_loss(&mut self, now: Micros) {
        let rtts = (self.bbr.min_rtt().unwrap_or(0), self.rtt.smoothed().unwrap_or(0));
        self.rack.detect(now, &mut self.board, rtts, |chunk| {
            if chunk.order > self.path_changed_after {
                self.bbr.on_loss(chunk.wire_bytes());
                self.mtu.on_loss(now, chunk.send_state.sent_at, chunk.packet_bytes.into());
            }
        });
    }

    fn is_peer_window_closed(&self) -> bool {
        self.peer_window < self.mtu.packet_bytes()
    }
}
