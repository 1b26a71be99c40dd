//! The data path of an established connection: SCTP packets in DTLS records, in batches for segmentation offload.

use std::time::{Duration, Instant};

use rockpool_sctp::Event;

use super::channels::Channels;
use super::record::{ALERT, APPLICATION_DATA, OVERHEAD_BYTES, PAYLOAD_OFFSET, Records, split_record};

/// The kernel's limits on one segmented write.
const BATCH_BYTES_MAX: usize = 65_000;
const BATCH_SEGMENTS_MAX: usize = 64;
/// The size of the buffer that transmissions are written to: a full batch, and the largest record after it.
pub(crate) const TRANSMIT_BUFFER_BYTES: usize = BATCH_BYTES_MAX + (16 << 10) + OVERHEAD_BYTES;

const ALERT_WARNING: u8 = 1;
const ALERT_FATAL: u8 = 2;
const CLOSE_NOTIFY: u8 = 0;

/// What a datagram held.
#[derive(Default)]
pub(super) struct Contents {
    pub(super) is_authentic: bool,
    /// The peer repeats its last flight, so it has not received ours.
    pub(super) has_handshake: bool,
}

pub(super) struct Session {
    records: Records,
    pub(super) channels: Channels,
    /// The association's clock starts here.
    origin: Instant,
    /// A record that did not fit the last batch, and starts the next.
    held: Vec<u8>,
    is_closed_by_peer: bool,
}

impl Session {
    pub(super) fn new(now: Instant, records: Records, channels: Channels) -> Session {
        Session { records, channels, origin: now, held: Vec::new(), is_closed_by_peer: false }
    }

    pub(super) fn clock(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.origin)
    }

    /// Decrypts a datagram's alerts and application data in place, and handles them.
    pub(super) fn handle_datagram(&mut self, now: Instant, mut datagram: &mut [u8]) -> Contents {
        let (now, mut contents) = (self.clock(now), Contents::default());
        while let Some((record, rest)) = split_record(datagram) {
            datagram = rest;
            let content_type = record[0];
            if content_type != APPLICATION_DATA && content_type != ALERT {
                contents.has_handshake = true;
                continue;
            }
            let Some(payload) = self.records.open(record) else { continue };
            contents.is_authentic = true;
            if content_type == APPLICATION_DATA {
                self.channels.sctp.handle_packet(now, payload);
            } else if matches!(payload, [ALERT_FATAL, _] | [_, CLOSE_NOTIFY]) {
                self.is_closed_by_peer = true;
            }
        }
        contents
    }

    /// Ends the association when a key has protected `bytes_max`, because WebRTC cannot change keys. Both sides first
    /// deliver what they have queued, unless that takes a quarter more.
    pub(super) fn limit_key_use(&mut self, now: Instant, bytes_max: u64) {
        let used = self.records.used_key_bytes();
        if used >= bytes_max + bytes_max / 4 {
            self.channels.sctp.abort();
        } else if used >= bytes_max {
            self.channels.sctp.shutdown(self.clock(now));
        }
    }

    /// Returns why the session has ended, if it has. Call it until it returns `None` or a reason.
    pub(super) fn poll_closed(&mut self) -> Option<String> {
        while let Some(event) = self.channels.sctp.poll_event() {
            if let Event::Closed(reason) = event {
                return Some(reason.to_string());
            }
        }
        self.is_closed_by_peer.then(|| "the other device closed the connection".into())
    }

    /// Writes the next record to the start of `buffer`, and returns its length.
    pub(super) fn poll_record(&mut self, now: Instant, buffer: &mut [u8]) -> Option<usize> {
        if !self.held.is_empty() {
            buffer[..self.held.len()].copy_from_slice(&self.held);
            return Some(self.held.drain(..).len());
        }
        let bytes = self.channels.sctp.poll_transmit(self.clock(now), &mut buffer[PAYLOAD_OFFSET..])?;
        self.records.seal(APPLICATION_DATA, buffer, bytes)
    }

    /// Writes records of one size, of which the last may be shorter. Returns their total length and that size.
    pub(super) fn poll_batch(&mut self, now: Instant, buffer: &mut [u8]) -> Option<(usize, usize)> {
        let segment = self.poll_record(now, buffer)?;
        let mut total = segment;
        while total + segment <= BATCH_BYTES_MAX.min(segment * BATCH_SEGMENTS_MAX) {
            let Some(next) = self.poll_record(now, &mut buffer[total..]) else { break };
            // A single record before a shorter one may be a path MTU probe, whose failure would fail the whole write.
            if next > segment || (next < segment && total == segment) {
                self.held.extend_from_slice(&buffer[total..total + next]);
                break;
            }
            total += next;
            if next < segment {
                break;
            }
        }
        Some((total, segment))
    }

    /// Returns the datagrams that tell the peer that the connection is over.
    pub(super) fn close(&mut self, now: Instant) -> Vec<Vec<u8>> {
        self.channels.sctp.abort();
        self.held.clear();
        let mut buffer = vec![0; TRANSMIT_BUFFER_BYTES - BATCH_BYTES_MAX];
        let mut datagrams = Vec::from_iter(self.poll_record(now, &mut buffer).map(|bytes| buffer[..bytes].to_vec()));
        buffer[PAYLOAD_OFFSET..][..2].copy_from_slice(&[ALERT_WARNING, CLOSE_NOTIFY]);
        datagrams.extend(self.records.seal(ALERT, &mut buffer, 2).map(|bytes| buffer[..bytes].to_vec()));
        datagrams
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.origin.checked_add(self.channels.sctp.poll_timeout()?)
    }
}
