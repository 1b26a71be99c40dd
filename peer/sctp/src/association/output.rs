//! Chooses and builds the next packet.

use std::time::Duration;

use super::Association;
use crate::heartbeat::Heartbeat;
use crate::time::Micros;
use crate::wire::{Control, Header, TLV_BYTES, Writer, kind};

const MAX_GREETINGS: u32 = 10;
/// Sizes above the base are probed only while this much waits to be sent. Chat alone gains nothing from them.
const PROBE_BACKLOG_BYTES: usize = 8 << 10;

impl Association {
    /// Writes the next packet to the start of `buffer` and returns its length. Call it until it returns `None` after
    /// every input.
    ///
    /// # Panics
    ///
    /// May panic if `buffer` is shorter than [`Config::max_packet_bytes`](crate::Config::max_packet_bytes).
    pub fn poll_transmit(&mut self, now: Duration, buffer: &mut [u8]) -> Option<usize> {
        let now = self.observe(now);
        let len = self.write_packet(now, buffer);
        self.packets_sent += u64::from(len.is_some());
        if self.is_established() && (self.sender.awaits_ack() || self.resets.poll_timeout().is_some()) {
            self.silent_since.get_or_insert(now);
        }
        len
    }

    fn write_packet(&mut self, now: Micros, buffer: &mut [u8]) -> Option<usize> {
        if let Some((tag, chunk)) = self.init_ack.take() {
            return Some(control_packet(buffer, &chunk).finish(self.header(tag), true));
        }
        if let Some(chunk) = self.poll_control(now) {
            return Some(self.finish_control(buffer, &chunk));
        }
        if !self.is_established() {
            return None;
        }
        if let Some(probe_bytes) = self.poll_mtu_probe(now) {
            let value = Heartbeat { sent_at: now, probe_bytes }.encode();
            let mut writer = control_packet(&mut buffer[..probe_bytes], &Control { kind: kind::HEARTBEAT, value });
            writer.chunk(kind::PAD, 0, writer.room() - TLV_BYTES).fill(0);
            return Some(self.finish(writer));
        }
        // A SACK must get through even when large packets no longer do, so it shares only a packet of the base size.
        let mut writer = Writer::new(&mut buffer[..self.sender.mtu.modest_bytes()]);
        self.receiver.write_sack(now, &mut writer);
        if writer.is_empty() {
            writer = Writer::new(&mut buffer[..self.sender.mtu.packet_bytes()]);
        }
        self.sender.write(now, &mut writer);
        if !writer.is_empty() {
            return Some(self.finish(writer));
        }
        // Writing may have split a chunk or abandoned a message, and the latter may have completed a shutdown.
        let chunk = self.poll_control(now)?;
        Some(self.finish_control(buffer, &chunk))
    }

    fn poll_mtu_probe(&mut self, now: Micros) -> Option<usize> {
        let sender = &mut self.sender;
        let is_busy =
            sender.queue.unsent_bytes() >= PROBE_BACKLOG_BYTES || (sender.mtu.is_below_base() && sender.awaits_ack());
        match sender.mtu.poll_trial() {
            None if is_busy && self.greeting.is_none() => sender.mtu.poll_probe(now, sender.rtt.rto(0)),
            trial => trial,
        }
    }

    fn poll_control(&mut self, now: Micros) -> Option<Control> {
        let chunk = self.control.pop_front().or_else(|| self.poll_lifecycle(now));
        if chunk.is_some() || !self.is_established() {
            return chunk;
        }
        self.poll_greeting(now)
            .or_else(|| self.sender.poll_control(now))
            .or_else(|| self.resets.poll_request(now, &self.sender, &mut self.events))
    }

    fn poll_greeting(&mut self, now: Micros) -> Option<Control> {
        let retry = self.greeting.as_mut().filter(|retry| now >= retry.send_at)?;
        retry.send_at = now + self.sender.rtt.rto(retry.attempts);
        retry.attempts += 1;
        self.greeting.take_if(|retry| retry.attempts >= MAX_GREETINGS);
        Some(Control { kind: kind::HEARTBEAT, value: Heartbeat { sent_at: now, probe_bytes: 0 }.encode() })
    }

    fn finish_control(&self, buffer: &mut [u8], chunk: &Control) -> usize {
        let writer = control_packet(buffer, chunk);
        match chunk.kind {
            kind::INIT => writer.finish(self.header(0), true),
            kind::COOKIE_ECHO | kind::COOKIE_ACK => writer.finish(self.header(self.peer_tag()), true),
            _ => self.finish(writer),
        }
    }

    fn finish(&self, writer: Writer) -> usize {
        let zero_checksum = self.config.zero_checksum && self.peer.is_some_and(|peer| peer.zero_checksum);
        writer.finish(self.header(self.peer_tag()), !zero_checksum)
    }

    fn header(&self, tag: u32) -> Header {
        Header { source_port: self.config.local_port, destination_port: self.config.remote_port, tag }
    }

    fn peer_tag(&self) -> u32 {
        self.peer.map_or(0, |peer| peer.tag)
    }
}

fn control_packet<'a>(buffer: &'a mut [u8], chunk: &Control) -> Writer<'a> {
    let mut writer = Writer::new(buffer);
    writer.chunk(chunk.kind, 0, chunk.value.len()).copy_from_slice(&chunk.value);
    writer
}
