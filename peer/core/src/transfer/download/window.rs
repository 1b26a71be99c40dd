//! The request window for one seeder: a multiple of the bandwidth-delay product, as measured from its replies.
//!
//! A window of twice the product keeps the link full, and lets a limited rate double in each round trip. A larger one
//! would only queue at the seeder, and commit the download to pieces that another device could send sooner.

use std::time::Duration;

use crate::common::time::Time;

/// The bounds of the window. The upper one is 2.7 round trips of 1 Gbit/s at 100 ms.
const WINDOW_BYTES_MIN: u64 = 128 << 10;
const WINDOW_BYTES_MAX: u64 = 32 << 20;
/// Time added to the round trip, for the pauses of disks and schedulers.
const LATENCY_MARGIN: Duration = Duration::from_millis(50);
/// The shortest period for which the highest rate is remembered.
const RATE_PERIOD_MIN: Duration = Duration::from_secs(1);

/// The state of a window when a request was sent, against which the replies are measured.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Issued {
    pub(crate) at: Time,
    delivered_bytes: u64,
}

/// Estimates a seeder's delivery rate and round-trip time.
#[derive(Debug, Default)]
pub(crate) struct Window {
    delivered_bytes: u64,
    delivered_at: Time,
    round_trip: Option<Duration>,
    /// The highest rates in bytes per second, of the current period and of the one before.
    rates: [u64; 2],
    period_began: Time,
}

impl Window {
    pub(crate) fn issue(&self, now: Time) -> Issued {
        Issued { at: now, delivered_bytes: self.delivered_bytes }
    }

    /// Records the first frame that answers a request. Call it before [`Window::record_delivery`].
    pub(crate) fn record_first_reply(&mut self, now: Time, issued: Issued) {
        let sample = now.since(issued.at);
        // A reply that waited behind earlier ones overstates the round trip. One that ends a silence does not, so only
        // that may raise the estimate.
        let ends_silence = now.since(self.delivered_at) >= sample / 2;
        self.round_trip = Some(match self.round_trip {
            None => sample,
            Some(known) if ends_silence => sample.min(2 * known + LATENCY_MARGIN),
            Some(known) => sample.min(known),
        });
    }

    /// Records a frame with `bytes` of file data.
    pub(crate) fn record_delivery(&mut self, now: Time, issued: Issued, bytes: u64) {
        (self.delivered_bytes, self.delivered_at) = (self.delivered_bytes + bytes, now);
        if now.since(self.period_began) >= RATE_PERIOD_MIN.max(4 * self.round_trip()) {
            (self.rates, self.period_began) = ([0, self.rates[0]], now);
        }
        self.rates[0] = self.rates[0].max(self.rate_since(now, issued));
    }

    /// Forgets the rate, after the seeder has failed.
    pub(crate) fn shrink(&mut self) {
        self.rates = [0; 2];
    }

    /// Returns how many requested bytes may be outstanding before no further request is sent.
    pub(crate) fn bytes(&self) -> u64 {
        let latency_us = (self.round_trip() + LATENCY_MARGIN).as_micros() as u64;
        (self.rate().saturating_mul(2 * latency_us) / 1_000_000).clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX)
    }

    pub(crate) fn round_trip(&self) -> Duration {
        self.round_trip.unwrap_or_default()
    }

    /// Returns the recent rate in bytes per second, or 0 if it is unknown.
    pub(crate) fn rate(&self) -> u64 {
        self.rates[0].max(self.rates[1])
    }

    /// Returns the average rate since a request was sent. Unlike [`Window::rate`], it falls while the seeder is silent.
    pub(crate) fn rate_since(&self, now: Time, issued: Issued) -> u64 {
        (self.delivered_bytes - issued.delivered_bytes).saturating_mul(1_000_000) / now.since_us(issued.at).max(1_000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Requests `bytes` at `*now`, and delivers them in ten frames at `rate`, after `latency_us`.
    fn fetch(window: &mut Window, now: &mut Time, bytes: u64, rate: u64, latency_us: u64) {
        let issued = window.issue(*now);
        *now = now.plus_us(latency_us);
        window.record_first_reply(*now, issued);
        for _ in 0..10 {
            *now = now.plus_us(bytes * 100_000 / rate);
            window.record_delivery(*now, issued, bytes / 10);
        }
    }

    #[test]
    fn window_grows_past_the_bandwidth_delay_product_and_follows_a_falling_rate() {
        let (mut window, mut now) = (Window::default(), Time(0));
        for _ in 0..8 {
            let bytes = window.bytes();
            fetch(&mut window, &mut now, bytes, 125_000_000, 100_000);
        }
        assert!(window.bytes() > 12_500_000, "{window:?}");
        for _ in 0..4 {
            fetch(&mut window, &mut now, 1 << 20, 1_000_000, 100_000);
        }
        assert!(window.bytes() < 400_000, "{window:?}");
    }

    #[test]
    fn round_trip_rises_with_the_latency_but_not_with_queued_requests() {
        let (mut window, mut now) = (Window::default(), Time(0));
        fetch(&mut window, &mut now, 1 << 20, 1 << 20, 10_000);
        let queued = window.issue(now);
        fetch(&mut window, &mut now, 1 << 20, 1 << 20, 10_000);
        window.record_first_reply(now, queued);
        assert_eq!(window.round_trip(), Duration::from_millis(10));
        (0..4).for_each(|_| fetch(&mut window, &mut now, 1 << 20, 1 << 20, 300_000));
        assert_eq!(window.round_trip(), Duration::from_millis(300));
    }
}
