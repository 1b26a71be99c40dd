//! Rate limiting with token buckets: one bucket, and a table with a bucket for each key.
//!
//! A caller either checks first ([`TokenBucket::try_take`]), or takes what it has already received and lets the bucket go into
//! debt ([`TokenBucket::take`]). The arithmetic is exact, and a clock that goes back adds no tokens.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::time::Time;

/// A token bucket's capacity and refill rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rate {
    burst: u64,
    tokens: u64,
    period_us: u64,
}

impl Rate {
    /// A capacity of `burst` tokens, refilled with `tokens` each second.
    pub const fn per_second(burst: u64, tokens: u64) -> Rate {
        assert!(tokens > 0, "the bucket would never refill");
        Rate { burst, tokens, period_us: 1_000_000 }
    }

    /// A capacity of `burst` tokens, refilled with one each `interval`.
    pub const fn one_per(burst: u64, interval: Duration) -> Rate {
        let us = interval.as_micros();
        let period_us = if us > u64::MAX as u128 { u64::MAX } else { us as u64 };
        Rate { burst, tokens: 1, period_us: if period_us == 0 { 1 } else { period_us } }
    }

    pub const fn burst(self) -> u64 {
        self.burst
    }

    /// Converts tokens to the unit of [`TokenBucket::missing`].
    fn to_scaled_tokens(self, tokens: u64) -> u128 {
        u128::from(tokens) * u128::from(self.period_us)
    }

    fn time_to_refill_us(self, scaled: u128) -> u64 {
        u64::try_from(scaled.div_ceil(self.tokens.into())).unwrap_or(u64::MAX)
    }
}

/// A token bucket, which starts full.
#[derive(Clone, Copy, Debug)]
pub struct TokenBucket {
    rate: Rate,
    updated: Time,
    /// The number of tokens by which the bucket was short of full at `updated`. It is multiplied by the rate's period,
    /// so that a refill never rounds.
    missing: u128,
}

impl TokenBucket {
    pub const fn new(rate: Rate) -> TokenBucket {
        TokenBucket { rate, updated: Time(0), missing: 0 }
    }

    /// Takes tokens even if there are too few. The debt is paid off before tokens are available again.
    pub fn take(&mut self, now: Time, tokens: u64) {
        self.missing = self.deficit_at(now).saturating_add(self.rate.to_scaled_tokens(tokens));
        self.updated = now;
    }

    /// Takes tokens if there are enough, or returns how long to wait for them.
    pub fn try_take(&mut self, now: Time, tokens: u64) -> Result<(), Duration> {
        let wait = self.wait(now, tokens);
        // Update the bucket's time even when the tokens are refused, so that refilling resumes after the clock went
        // back.
        self.take(now, if wait.is_zero() { tokens } else { 0 });
        if wait.is_zero() { Ok(()) } else { Err(wait) }
    }

    /// Returns the number of whole tokens in the bucket.
    pub fn available(&self, now: Time) -> u64 {
        let missing = self.deficit_at(now).div_ceil(self.rate.period_us.into());
        self.rate.burst.saturating_sub(u64::try_from(missing).unwrap_or(u64::MAX))
    }

    /// Returns the time until the bucket holds `tokens`; for zero tokens, until it is out of debt.
    ///
    /// If `tokens` exceeds the bucket's capacity, the result is never zero.
    pub fn wait(&self, now: Time, tokens: u64) -> Duration {
        let needed = self.deficit_at(now).saturating_add(self.rate.to_scaled_tokens(tokens));
        Duration::from_micros(
            self.rate.time_to_refill_us(needed.saturating_sub(self.rate.to_scaled_tokens(self.rate.burst))),
        )
    }

    fn full_at(&self) -> Time {
        self.updated.plus_us(self.rate.time_to_refill_us(self.missing))
    }

    fn deficit_at(&self, now: Time) -> u128 {
        self.missing.saturating_sub(u128::from(now.since_us(self.updated)) * u128::from(self.rate.tokens))
    }
}

/// The table size below which full buckets are not worth dropping.
const SWEEP_SIZE_MIN: usize = 64;

/// A token bucket for each key. Full buckets are dropped, so idle keys cost no memory.
///
/// Each call names the rate, which may differ between keys. A key's bucket keeps its rate until it is full again.
#[derive(Debug)]
pub struct RateLimiter<K> {
    buckets: BTreeMap<K, TokenBucket>,
    /// The table size at which full buckets are next dropped.
    sweep_size: usize,
    /// No bucket is full before this time, so an earlier sweep would drop nothing.
    none_full_before: Time,
}

impl<K> Default for RateLimiter<K> {
    fn default() -> Self {
        RateLimiter { buckets: BTreeMap::new(), sweep_size: SWEEP_SIZE_MIN, none_full_before: Time(u64::MAX) }
    }
}

impl<K: Ord> RateLimiter<K> {
    /// Returns a copy of the key's bucket, to ask what is [available](TokenBucket::available) or how long to
    /// [wait](TokenBucket::wait).
    pub fn bucket(&self, key: &K, rate: Rate) -> TokenBucket {
        self.buckets.get(key).copied().unwrap_or(TokenBucket::new(rate))
    }

    /// Calls [`TokenBucket::take`] on the key's bucket.
    pub fn take(&mut self, now: Time, key: K, rate: Rate, tokens: u64) {
        self.update_bucket(now, key, rate, |bucket| bucket.take(now, tokens));
    }

    /// Calls [`TokenBucket::try_take`] on the key's bucket.
    pub fn try_take(&mut self, now: Time, key: K, rate: Rate, tokens: u64) -> Result<(), Duration> {
        self.update_bucket(now, key, rate, |bucket| bucket.try_take(now, tokens))
    }

    /// Returns whether the key has a bucket, or fewer than `keys_max` keys have one. Callers whose keys come from
    /// untrusted clients check this first, and decide how to treat a key for which there is no space.
    pub fn has_space_for(&mut self, now: Time, key: &K, keys_max: usize) -> bool {
        if self.buckets.len() >= keys_max && !self.buckets.contains_key(key) {
            self.evict_full_buckets(now);
        }
        self.buckets.len() < keys_max || self.buckets.contains_key(key)
    }

    /// Returns the number of buckets in memory.
    pub fn tracked(&self) -> usize {
        self.buckets.len()
    }

    fn update_bucket<T>(&mut self, now: Time, key: K, rate: Rate, change: impl FnOnce(&mut TokenBucket) -> T) -> T {
        if self.buckets.len() >= self.sweep_size {
            self.evict_full_buckets(now);
        }
        let bucket = self.buckets.entry(key).or_insert(TokenBucket::new(rate));
        if bucket.deficit_at(now) == 0 {
            bucket.rate = rate;
        }
        let result = change(bucket);
        self.none_full_before = self.none_full_before.min(bucket.full_at());
        result
    }

    fn evict_full_buckets(&mut self, now: Time) {
        if now >= self.none_full_before {
            self.buckets.retain(|_, bucket| bucket.deficit_at(now) > 0);
            self.none_full_before = self.buckets.values().map(TokenBucket::full_at).min().unwrap_or(Time(u64::MAX));
        }
        self.sweep_size = (2 * self.buckets.len()).max(SWEEP_SIZE_MIN);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const THREE_THEN_ONE_IN_TEN_SECONDS: Rate = Rate::one_per(3, Duration::from_secs(10));

    fn second(n: u64) -> Time {
        Time(n * 1_000_000)
    }

    #[test]
    fn allows_a_burst_and_then_the_refill_rate() {
        let mut bucket = TokenBucket::new(THREE_THEN_ONE_IN_TEN_SECONDS);
        for left in [3, 2, 1] {
            assert_eq!(bucket.available(second(100)), left);
            bucket.try_take(second(100), 1).unwrap();
        }
        assert_eq!(bucket.try_take(second(100), 1), Err(Duration::from_secs(10)));
        assert_eq!(bucket.try_take(second(104), 1), Err(Duration::from_secs(6)), "a refusal costs nothing");
        bucket.try_take(second(110), 1).unwrap();
        assert_eq!((bucket.available(second(119)), bucket.available(second(9_999))), (0, 3));
        assert!(bucket.try_take(second(9_999), 4).is_err());
    }

    #[test]
    fn debt_is_paid_off_first() {
        let mut bucket = TokenBucket::new(Rate::per_second(100, 10));
        bucket.take(second(5), 150);
        assert_eq!(bucket.wait(second(5), 0), Duration::from_secs(5));
        assert_eq!(bucket.wait(second(5), 20), Duration::from_secs(7));
        assert_eq!((bucket.available(second(10)), bucket.available(second(12))), (0, 20));
        bucket.take(second(12), u64::MAX);
        assert_eq!(bucket.available(Time(u64::MAX)), 0);
    }

    #[test]
    fn frequent_calls_lose_no_tokens_to_rounding() {
        let mut bucket = TokenBucket::new(Rate::per_second(2, 3));
        let taken = (0..=10_000).filter(|ms| bucket.try_take(Time(ms * 1_000), 1).is_ok()).count();
        assert_eq!(taken, 2 + 30);
    }

    #[test]
    fn refilling_resumes_after_the_clock_goes_back() {
        let mut bucket = TokenBucket::new(THREE_THEN_ONE_IN_TEN_SECONDS);
        bucket.take(second(4_000), 3);
        assert_eq!(bucket.try_take(second(400), 1), Err(Duration::from_secs(10)));
        assert_eq!(bucket.try_take(second(410), 1), Ok(()));
    }

    #[test]
    fn keys_are_limited_separately_and_idle_keys_are_dropped() {
        let (mut limiter, rate) = (RateLimiter::default(), Rate::per_second(10, 10));
        for key in 0..10_000 {
            limiter.try_take(second(key), key, rate, 10).unwrap();
            limiter.try_take(second(key), key, rate, 1).unwrap_err();
            assert_eq!(limiter.bucket(&(key + 1), rate).available(second(key)), 10);
        }
        assert!(limiter.tracked() <= SWEEP_SIZE_MIN, "{}", limiter.tracked());
    }

    #[test]
    fn full_table_has_space_again_once_a_bucket_has_refilled() {
        let mut limiter = RateLimiter::default();
        for key in ["ann", "bob"] {
            assert!(limiter.has_space_for(second(0), &key, 2));
            limiter.take(second(0), key, THREE_THEN_ONE_IN_TEN_SECONDS, 1);
        }
        assert!(limiter.has_space_for(second(0), &"ann", 2) && !limiter.has_space_for(second(9), &"eve", 2));
        assert!(limiter.has_space_for(second(10), &"eve", 2));
        assert_eq!(limiter.tracked(), 0);
    }
}
