//! Limits on the bytes that a node relays: token buckets that hold one day's allowance.
//!
//! An account that has used up its allowance is slowed to the rate of the refill, so its messages still pass.

use std::collections::BTreeMap;
use std::time::Duration;

use rockpool_base::{Rate, Time, TokenBucket};
use rockpool_proto::AccountId;

const DAY_SECONDS: u64 = 86_400;

/// Permission to use the relay, with the operator's current limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grant {
    pub account: AccountId,
    pub account_bytes_per_day: u64,
    pub node_bytes_per_day: u64,
}

#[derive(Default)]
pub struct Quotas {
    /// The allowances of accounts, and under `None` that of the node.
    allowances: BTreeMap<Option<AccountId>, Allowance>,
    relayed_bytes: u64,
}

struct Allowance {
    bytes_per_day: u64,
    bucket: TokenBucket,
}

impl Allowance {
    fn new(bytes_per_day: u64) -> Self {
        let rate = Rate::per_second(bytes_per_day, (bytes_per_day / DAY_SECONDS).max(1));
        Self { bytes_per_day, bucket: TokenBucket::new(rate) }
    }

    fn used(&self, now: Time) -> u64 {
        self.bytes_per_day - self.bucket.available(now)
    }
}

impl Quotas {
    /// Charges the bytes to the sender and the node, or returns how long they must wait.
    pub fn try_charge(&mut self, now: Time, grant: &Grant, bytes: usize) -> Result<(), Duration> {
        let bytes = bytes as u64;
        let wait = self.bucket(now, Some(grant.account), grant.account_bytes_per_day).wait(now, bytes);
        if !wait.is_zero() {
            return Err(wait);
        }
        self.bucket(now, None, grant.node_bytes_per_day).try_take(now, bytes)?;
        self.bucket(now, Some(grant.account), grant.account_bytes_per_day).take(now, bytes);
        self.relayed_bytes += bytes;
        Ok(())
    }

    fn bucket(&mut self, now: Time, whose: Option<AccountId>, bytes_per_day: u64) -> &mut TokenBucket {
        let allowance = self.allowances.entry(whose).or_insert_with(|| Allowance::new(bytes_per_day));
        if allowance.bytes_per_day != bytes_per_day {
            let used = allowance.used(now).min(bytes_per_day);
            *allowance = Allowance::new(bytes_per_day);
            allowance.bucket.take(now, used);
        }
        &mut allowance.bucket
    }

    pub(crate) fn forget_unused(&mut self, now: Time) {
        self.allowances.retain(|_, allowance| allowance.used(now) > 0);
    }

    /// Returns all bytes charged since the start.
    pub fn relayed_bytes(&self) -> u64 {
        self.relayed_bytes
    }
}
