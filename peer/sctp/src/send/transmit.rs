//! Fills packets with retransmissions and then new data, as the windows and the pacer allow.

use super::Sender;
use super::scoreboard::State;
use crate::time::Micros;
use crate::wire::{Control, DATA_HEADER_BYTES, HEADER_BYTES, MAX_TSN_OFFSET, Writer, flag};

/// A message is not split to fill less room than this.
const MIN_FRAGMENT_BYTES: usize = 4;

impl Sender {
    /// Returns a FORWARD TSN, or a part of an oversized retransmission.
    pub(crate) fn poll_control(&mut self, now: Micros) -> Option<Control> {
        if std::mem::take(&mut self.forward_tsn_due)
            && let Some((tsn, chunk)) = self.board.forward_tsn()
            && (tsn > self.forwarded.0 || now >= self.forwarded.1 + self.rtt.smoothed().unwrap_or(0))
        {
            self.forwarded = (tsn, now);
            return Some(chunk);
        }
        self.parts.pop_front()
    }

    /// Appends DATA chunks to a packet.
    pub(crate) fn write(&mut self, now: Micros, writer: &mut Writer) {
        self.bbr.set_packet_bytes(self.mtu.packet_bytes());
        let first_order = self.transmissions + 1;
        self.probe.take_if(|tsn| !self.board.tsns().contains(tsn) || self.board.get(*tsn).state != State::InFlight);
        if let Some(tsn) = self.probe {
            if self.fits(tsn, writer) {
                self.probe = None;
                self.retransmit(now, tsn, writer, flag::IMMEDIATE);
            }
            if !writer.is_empty() || !self.parts.is_empty() {
                return;
            }
        }
        // Chunks that the peer's SACKs leave out count as in flight. Only filling the gaps before them clears that.
        let fills_gap = self.board.first_lost().zip(self.rack.visible_end()).is_some_and(|(tsn, end)| tsn < end);
        let window_is_full = self.board.in_flight() >= self.bbr.window();
        if window_is_full && !(fills_gap && self.expiries == 0) {
            return self.pacer.pause();
        }
        if self.board.first_lost().is_none() && (self.queue.unsent_bytes() == 0 || self.new_data_room() == 0) {
            if self.bbr.is_underused(self.board.in_flight()) {
                self.delivery.set_app_limited(self.board.in_flight());
            }
            return self.pacer.pause();
        }
        if !self.pacer.allows(now, self.bbr.pacing_rate(), self.mtu.packet_bytes()) {
            return;
        }
        while let Some(tsn) = self.board.first_lost() {
            if !self.fits(tsn, writer) {
                // New data may fill the packet only behind a retransmission, or it would always overtake this one.
                if self.transmissions < first_order {
                    return;
                }
                break;
            }
            let flags = self.immediate_flag(writer);
            self.retransmit(now, tsn, writer, flags);
            if !self.parts.is_empty() {
                return;
            }
        }
        while !window_is_full && self.write_new(now, writer).is_some() {}
    }

    /// Returns whether the chunk can be retransmitted now: in this packet, or in parts if no packet holds it.
    fn fits(&self, tsn: u64, writer: &Writer) -> bool {
        writer.is_empty() || self.board.get(tsn).wire_bytes() <= writer.room()
    }

    fn retransmit(&mut self, now: Micros, tsn: u64, writer: &mut Writer, flags: u8) {
        if !self.board.get(tsn).may_retransmit(now) {
            return self.abandon(now, tsn);
        }
        let in_flight = self.board.in_flight();
        self.board.set_state(tsn, State::InFlight);
        self.counters.bytes_retransmitted += self.board.get(tsn).fragment.payload.len() as u64;
        self.transmit(now, tsn, writer, flags, in_flight);
        self.rack.on_retransmit(tsn, self.transmissions);
    }

    fn write_new(&mut self, now: Micros, writer: &mut Writer) -> Option<()> {
        // Other stacks cannot take a chunk in parts, so their chunks must fit the size to which the MTU may fall.
        let packet_bytes = if self.peer_is_own { self.mtu.packet_bytes() } else { self.mtu.safe_bytes() };
        let chunk_room = packet_bytes - HEADER_BYTES - DATA_HEADER_BYTES;
        let room = writer.room().saturating_sub(DATA_HEADER_BYTES).min(chunk_room).min(self.new_data_room());
        if room < MIN_FRAGMENT_BYTES {
            return None;
        }
        let message = self.queue.peek(now, self.may_abandon)?;
        let (len, expired) = (message.payload.len(), message.limit.is_expired(now));
        // A small message stays in one piece, so that one loss is the most it can suffer.
        if len > room && len <= chunk_room && message.flags & flag::BEGIN != 0 && !writer.is_empty() {
            return None;
        }
        let (tsn, in_flight) = (self.board.next_tsn(), self.board.in_flight());
        self.board.push(self.queue.take(if expired { len } else { room }, tsn)?);
        if expired {
            self.abandon(now, tsn);
            return Some(());
        }
        self.counters.bytes_sent += len.min(room) as u64;
        let flags = self.immediate_flag(writer);
        self.transmit(now, tsn, writer, flags, in_flight);
        Some(())
    }

    fn transmit(&mut self, now: Micros, tsn: u64, writer: &mut Writer, flags: u8, in_flight: usize) {
        self.transmissions += 1;
        let chunk = self.board.get_mut(tsn);
        chunk.order = self.transmissions;
        chunk.transmissions = chunk.transmissions.saturating_add(1);
        chunk.send_state = self.delivery.on_send(now, in_flight);
        if chunk.wire_bytes() <= writer.room() {
            chunk.data(tsn, flags).write(writer);
            chunk.packet_bytes = writer.len() as u16;
        } else if self.peer_is_own {
            self.parts.extend(chunk.data(tsn, flags).split(self.mtu.packet_bytes()));
            chunk.packet_bytes = self.mtu.packet_bytes() as u16;
        } else {
            self.oversized.get_or_insert((HEADER_BYTES + chunk.wire_bytes(), now));
        }
        self.pacer.on_send(chunk.wire_bytes());
        // While the peer is silent, sending more must not put the timeout off.
        if self.deadline.is_none() {
            self.restart_timer(now);
        }
    }

    /// Asks for a prompt SACK if nothing follows this packet, since a delayed one would look like a loss.
    fn immediate_flag(&self, writer: &Writer) -> u8 {
        let last = self.queue.unsent_bytes() == 0
            || self.board.in_flight() + writer.room() >= self.bbr.window()
            || self.new_data_room() == 0;
        if last { flag::IMMEDIATE } else { 0 }
    }

    /// Returns the most payload that the next new chunk may have under flow control.
    fn new_data_room(&self) -> usize {
        // One TSN stays free for the unsent rest of an abandoned message.
        if self.board.len() as u64 >= MAX_TSN_OFFSET - 1 || self.board.stored() >= self.max_unacked_bytes {
            return 0;
        }
        let room = self.peer_window.saturating_sub(self.board.outstanding());
        if room >= self.mtu.packet_bytes().min(self.queue.unsent_bytes()) {
            room.max(MIN_FRAGMENT_BYTES)
        } else if self.board.is_empty() {
            // One chunk may always be in flight. It probes a closed window.
            self.mtu.modest_bytes() - HEADER_BYTES - DATA_HEADER_BYTES
        } else {
            0
        }
    }

    fn abandon(&mut self, now: Micros, tsn: u64) {
        if !self.board.abandon_message(tsn) {
            // The unsent rest takes a TSN too. Skipping it tells the peer to drop the fragments that it has.
            let last = self.board.next_tsn();
            if let Some(rest) = self.queue.take(usize::MAX, last) {
                self.board.push(rest);
                self.board.set_state(last, State::Abandoned);
            }
        }
        self.counters.messages_abandoned += 1;
        self.forward_tsn_due = true;
        if self.deadline.is_none() {
            self.restart_timer(now);
        }
    }
}
