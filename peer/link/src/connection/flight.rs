//! Repeats the last flight of a DTLS handshake (RFC 6347, section 4.2.4).
//!
//! The library stops its own timer at any handshake record, even a duplicate or a part of a flight. After one loss, both
//! sides could then wait for ever.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::BytesMut;

use super::record::split_record;

const REPEAT_INTERVAL: Duration = Duration::from_secs(1);
const REPEATS_MAX: u32 = 15;

#[derive(Default)]
pub(super) struct Flight {
    datagrams: Vec<BytesMut>,
    unsent: VecDeque<BytesMut>,
    pub(super) repeat_at: Option<Instant>,
    repeats: u32,
    plaintext_records: u64,
}

impl Flight {
    /// Takes what the library has just produced, if anything, in place of the flight before.
    pub(super) fn replace(&mut self, now: Instant, datagrams: Vec<BytesMut>) {
        if !datagrams.is_empty() {
            self.datagrams = datagrams;
            self.send(now);
        }
    }

    /// Repeats the flight if that is due. Returns whether there is still hope for an answer.
    pub(super) fn handle_timeout(&mut self, now: Instant) -> bool {
        if self.repeat_at.is_some_and(|at| at <= now) {
            self.repeats += 1;
            self.send(now);
        }
        self.repeats <= REPEATS_MAX
    }

    fn send(&mut self, now: Instant) {
        (self.unsent, self.repeat_at) = (self.datagrams.clone().into(), Some(now + REPEAT_INTERVAL));
    }

    /// Returns the next datagram. Records of epoch 0 are numbered here, so that a repetition is not dropped as a replay.
    pub(super) fn poll_datagram(&mut self) -> Option<BytesMut> {
        let mut datagram = self.unsent.pop_front()?;
        let mut rest = &mut datagram[..];
        while let Some((record, after)) = split_record(rest) {
            let epoch_and_number = &mut record[3..11];
            if epoch_and_number.starts_with(&[0, 0]) {
                epoch_and_number.copy_from_slice(&self.plaintext_records.to_be_bytes());
                self.plaintext_records += 1;
            }
            rest = after;
        }
        Some(datagram)
    }
}
