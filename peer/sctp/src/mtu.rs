//! Packetization layer path MTU discovery (RFC 8899): a binary search with padded heartbeats.
//!
//! Loss alone never lowers the size, since an outage looks the same as a black hole. Lasting loss starts a trial: one
//! probe of the current size and one of the smallest. The size falls if only the small ones are answered.

use crate::time::{Micros, SECOND};

/// 576 bytes less IPv4, UDP, TURN channel data and DTLS with AES-GCM, rounded down to a multiple of 4.
const MIN_PACKET_BYTES: usize = 504;
const PROBES_PER_SIZE: u32 = 3;
/// The search ends when less than this could be gained.
const PRECISION_BYTES: usize = 16;
const SEARCH_INTERVAL: Micros = 600 * SECOND;

pub(crate) struct PathMtu {
    base: usize,
    max: usize,
    current: usize,
    /// The largest size that is known to have arrived on this path.
    confirmed: usize,
    /// The smallest size that failed in this search.
    too_large: Option<usize>,
    /// The size being probed, and how many probes of it were sent.
    probe: Option<(usize, u32)>,
    next_probe_at: Micros,
    doubt: Option<Doubt>,
}

/// A packet was lost, and none as large has arrived since.
struct Doubt {
    lost_bytes: usize,
    /// When the loss was noticed, or the last trial began.
    since: Micros,
    /// The probes of the trial that are still to be sent.
    probes_due: u8,
    failed_trials: u32,
}

impl Doubt {
    fn start_trial(&mut self, now: Micros) {
        (self.since, self.probes_due) = (now, 2);
    }
}

impl PathMtu {
    pub(crate) fn new(base: usize, max: usize) -> Self {
        let (current, confirmed) = (base, MIN_PACKET_BYTES);
        Self { base, max, current, confirmed, too_large: None, probe: None, next_probe_at: 0, doubt: None }
    }

    /// Returns the size of a trial's probe to send now. The large one goes first, so its answer would come first.
    pub(crate) fn poll_trial(&mut self) -> Option<usize> {
        let doubt = self.doubt.as_mut()?;
        doubt.probes_due = doubt.probes_due.checked_sub(1)?;
        Some(if doubt.probes_due == 0 { MIN_PACKET_BYTES } else { self.current })
    }

    /// Returns the size of the search's probe to send now. Only a busy sender asks, so the search needs no timer.
    pub(crate) fn poll_probe(&mut self, now: Micros, timeout: Micros) -> Option<usize> {
        if now < self.next_probe_at || self.current == self.max {
            return None;
        }
        if let Some((size, _)) = self.probe.take_if(|(_, count)| *count >= PROBES_PER_SIZE) {
            self.too_large = Some(size);
        }
        let size = match (self.probe, self.too_large) {
            (Some((size, _)), _) => size,
            (None, None) if self.is_below_base() => self.base,
            (None, None) => self.max,
            (None, Some(limit)) if limit > self.current + PRECISION_BYTES => self.current.midpoint(limit) & !3,
            (None, Some(_)) => {
                (self.too_large, self.next_probe_at) = (None, now + SEARCH_INTERVAL);
                return None;
            }
        };
        self.probe = Some((size, self.probe.map_or(1, |(_, count)| count + 1)));
        self.next_probe_at = now + timeout;
        Some(size)
    }

    pub(crate) fn on_probe_acked(&mut self, now: Micros, size: usize) {
        if self.probe.take_if(|(probed, _)| *probed == size).is_some() {
            (self.current, self.next_probe_at) = (size, now);
        }
        self.on_arrival(size);
        let Some(doubt) = self.doubt.as_mut().filter(|_| size == MIN_PACKET_BYTES) else { return };
        doubt.failed_trials += 1;
        doubt.start_trial(now);
        if doubt.failed_trials == PROBES_PER_SIZE {
            let current = if self.current > self.base { self.base } else { MIN_PACKET_BYTES };
            *self = Self { current, ..Self::new(self.base, self.max) };
        }
    }

    /// Notes that a packet of at least `bytes` has arrived.
    pub(crate) fn on_arrival(&mut self, bytes: usize) {
        self.confirmed = self.confirmed.max(bytes.min(self.current));
        self.doubt.take_if(|doubt| bytes >= doubt.lost_bytes);
    }

    /// Notes that a packet of at least `bytes` was lost. A timeout counts as the loss of a full one sent just now.
    pub(crate) fn on_loss(&mut self, now: Micros, sent_at: Micros, bytes: usize) {
        if bytes <= MIN_PACKET_BYTES || bytes > self.current {
            return;
        }
        let doubt = self.doubt.get_or_insert(Doubt { lost_bytes: bytes, since: now, probes_due: 0, failed_trials: 0 });
        doubt.lost_bytes = doubt.lost_bytes.max(bytes);
        if sent_at >= doubt.since {
            doubt.start_trial(now);
        }
    }

    pub(crate) fn set_max(&mut self, max: usize) {
        if max != self.max {
            *self = Self { current: self.current.min(max), ..Self::new(self.base, max) };
        }
    }

    /// Forgets what was learned about the path.
    pub(crate) fn restart(&mut self) {
        *self = Self::new(self.base, self.max);
    }

    pub(crate) fn packet_bytes(&self) -> usize {
        self.current
    }

    pub(crate) fn is_below_base(&self) -> bool {
        self.current < self.base
    }

    /// Returns the base size, or the current one if that is smaller.
    pub(crate) fn modest_bytes(&self) -> usize {
        self.base.min(self.current)
    }

    /// Returns a size that this path has carried, and that the next one is likely to carry too.
    pub(crate) fn safe_bytes(&self) -> usize {
        // Until the base size has arrived, the size may yet fall below one that happened to pass.
        if self.confirmed < self.base && !self.is_below_base() {
            MIN_PACKET_BYTES
        } else {
            self.base.min(self.confirmed)
        }
    }
}
