//! Decides how many connections carry a link's file data, by hill climbing on their total rate.
//!
//! The number is doubled as a trial, which stands only if the rate rises. Doubling makes a gain stand out from the noise
//! of loss-based congestion control, which one connection more would not.

use std::time::Duration;

use crate::common::time::Time;

/// The most connections for the data of one link in one direction, including its Bulk connection.
pub(super) const CONNECTIONS_MAX: usize = 8;
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// The rate after a trial, in percent of the rate before it, from which the trial stands.
const GAIN_PERCENT_MIN: u64 = 120;
/// The wait after a failed trial. It doubles with each further one, up to 16 times.
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// How long nothing may be delivered before the extra connections are closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The state of a link's sending side.
#[derive(Clone, Copy, Debug)]
pub(super) struct Observation {
    /// All bytes that the receiver has confirmed so far.
    pub(super) delivered_bytes: u64,
    /// Whether any data is unconfirmed.
    pub(super) is_busy: bool,
    /// Whether a connection is still being opened or closed.
    pub(super) is_changing: bool,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    began: Time,
    delivered_bytes: u64,
    busy_us: u64,
}

#[derive(Debug, Default)]
pub(super) struct Growth {
    extra_connections: usize,
    /// During a trial, the number of extra connections before it and their total rate.
    before_trial: Option<(usize, u64)>,
    /// The sample in progress; `None` while the link is idle.
    sample: Option<Sample>,
    /// The latest consecutive rates with this number of connections, in bytes per second.
    rates: Vec<u64>,
    delivered: (Time, u64),
    busy_since: Option<Time>,
    failures: u32,
    retry_at: Time,
}

impl Growth {
    /// Returns the number of connections that should be open besides Bulk.
    pub(super) fn extra_connections(&self) -> usize {
        self.extra_connections
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.sample.map(|sample| sample.began.after(SAMPLE_INTERVAL))
    }

    /// Records that a connection failed or was refused. Only a later trial replaces it.
    pub(super) fn handle_loss(&mut self) {
        self.extra_connections = self.extra_connections.saturating_sub(1);
        self.rates.clear();
    }

    pub(super) fn update(&mut self, now: Time, seen: Observation) {
        let new_sample = Sample { began: now, delivered_bytes: seen.delivered_bytes, busy_us: 0 };
        let busy_since = std::mem::replace(&mut self.busy_since, seen.is_busy.then_some(now));
        if seen.delivered_bytes != self.delivered.1 {
            self.delivered = (now, seen.delivered_bytes);
            self.sample.get_or_insert(new_sample);
        }
        let Some(sample) = &mut self.sample else { return };
        sample.busy_us += busy_since.map_or(0, |since| now.since_us(since.max(sample.began)));
        if now < sample.began.after(SAMPLE_INTERVAL) {
            return;
        }
        let Sample { began, delivered_bytes, busy_us } = std::mem::replace(sample, new_sample);
        let (bytes, elapsed_us) = (seen.delivered_bytes - delivered_bytes, now.since_us(began));
        if now.since(self.delivered.0) >= IDLE_TIMEOUT {
            *self = Growth { delivered: self.delivered, ..Growth::default() };
        } else if seen.is_changing || busy_us < elapsed_us / 2 {
            // Such a sample does not measure what the connections can carry.
            self.rates.clear();
        } else {
            self.handle_rate(now, bytes.saturating_mul(1_000_000) / elapsed_us);
        }
    }

    fn handle_rate(&mut self, now: Time, rate: u64) {
        self.rates.push(rate);
        // The first sample is left out, since it includes slow start.
        let [_, earlier, later] = self.rates[..] else { return };
        self.rates.remove(0);
        let mean = earlier.midpoint(later);
        match self.before_trial.take() {
            Some((count, before)) if self.extra_connections > count && is_gain(before, mean) => {
                self.failures = 0;
                self.start_trial(mean);
            }
            Some((count, _)) => {
                self.extra_connections = self.extra_connections.min(count);
                self.retry_at = now.after(RETRY_DELAY * (1 << self.failures.min(4)));
                self.failures += 1;
            }
            // A rate that still rises by itself would be credited to the trial.
            None if self.retry_at <= now && mean > 0 && !is_gain(earlier, later) => self.start_trial(mean),
            None => {}
        }
    }

    fn start_trial(&mut self, rate: u64) {
        if self.extra_connections + 1 < CONNECTIONS_MAX {
            self.before_trial = Some((self.extra_connections, rate));
            self.extra_connections = (2 * (self.extra_connections + 1)).min(CONNECTIONS_MAX) - 1;
            self.rates.clear();
        }
    }
}

fn is_gain(before: u64, after: u64) -> bool {
    after > 0 && after.saturating_mul(100) >= before.saturating_mul(GAIN_PERCENT_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default)]
    struct Run {
        growth: Growth,
        now: Time,
        delivered_bytes: u64,
    }

    impl Run {
        /// Sends for some seconds, at the rate that `rate` gives for a number of connections and a second. Returns the
        /// number of connections in each second.
        fn send(&mut self, seconds: u64, is_busy: bool, rate: impl Fn(u64, u64) -> u64) -> Vec<usize> {
            let step = |second| {
                self.now = self.now.after(SAMPLE_INTERVAL);
                self.delivered_bytes += rate(self.growth.extra_connections() as u64 + 1, second);
                let seen = Observation { delivered_bytes: self.delivered_bytes, is_busy, is_changing: false };
                self.growth.update(self.now, seen);
                self.growth.extra_connections() + 1
            };
            (0..seconds).map(step).collect()
        }
    }

    #[test]
    fn lossy_link_doubles_up_to_the_limit_and_is_back_at_one_when_idle() {
        let mut run = Run::default();
        assert_eq!(run.send(14, true, |count, _| count * 400_000), [1, 1, 1, 2, 2, 2, 4, 4, 4, 8, 8, 8, 8, 8]);
        assert_eq!(run.send(10, false, |_, _| 0)[8..], [8, 1]);
        assert_eq!(run.growth.poll_timeout(), None);
    }

    #[test]
    fn growth_stops_where_the_link_is_full() {
        let counts = Run::default().send(20, true, |count, _| count.min(4) * 400_000);
        assert_eq!(counts[9..], [8, 8, 8, 4, 4, 4, 4, 4, 4, 4, 4]);
    }

    #[test]
    fn clean_link_keeps_one_connection_and_is_tried_less_and_less_often() {
        let counts = Run::default().send(600, true, |count, _| 10_000_000 / count);
        let trials = Vec::from_iter((1..600).filter(|at| counts[*at] > counts[at - 1]));
        assert_eq!(trials, [3, 16, 39, 82, 165, 328, 491]);
        assert_eq!(counts.iter().max(), Some(&2));
    }

    #[test]
    fn no_trial_starts_while_the_rate_rises_or_the_sender_waits_or_nothing_arrives() {
        assert_eq!(Run::default().send(10, true, |_, second| 1_000 << second), [1; 10]);
        assert_eq!(Run::default().send(10, false, |_, _| 1_000), [1; 10]);
        assert_eq!(Run::default().send(20, true, |_, second| u64::from(second == 0)), [1; 20]);
    }

    #[test]
    fn trial_whose_connection_failed_is_not_credited_with_a_gain() {
        let mut run = Run::default();
        assert_eq!(run.send(4, true, |_, _| 1_000)[3], 2);
        run.growth.handle_loss();
        assert_eq!(run.send(12, true, |_, _| 5_000), [1; 12]);
    }
}
