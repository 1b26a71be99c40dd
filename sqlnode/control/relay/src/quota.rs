//! Limits on the bytes that a node relays: token buckets that hold one day's allowance.
//!
//! The last tenth of an allowance is a reserve, from which each flow gets only a trickle. Messages have a connection of
//! their own, so they pass while files compete for the refill.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rockpool_base::{Rate, Time, TokenBucket};
use rockpool_proto::AccountId;

const DAY_SECONDS: u64 = 86_400;
/// How long an allowance counts as used up after it has refused something.
const USED_UP_FOR: Duration = Duration::from_secs(600);
const RESERVE_DIVISOR: u64 = 10;
/// Its burst holds a pipe's largest chunk, and its rate is four times that of ICE's keepalives.
const TRICKLE: Rate = Rate::per_second(64 << 10, 1_000);

/// One direction of a relayed connection, with its share of the reserves.
pub struct Flow(TokenBucket);

impl Default for Flow {
    fn default() -> Self {
        Flow(TokenBucket::new(TRICKLE))
    }
}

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
    newly_used_up: BTreeSet<Option<AccountId>>,
}

struct Allowance {
    bytes_per_day: u64,
    bucket: TokenBucket,
    used_up_until: Time,
}

impl Allowance {
    fn new(bytes_per_day: u64) -> Self {
        let rate = Rate::per_second(bytes_per_day, (bytes_per_day / DAY_SECONDS).max(1));
        Self { bytes_per_day, bucket: TokenBucket::new(rate), used_up_until: Time::default() }
    }

    fn used(&self, now: Time) -> u64 {
        self.bytes_per_day - self.bucket.available(now)
    }
}

impl Quotas {
    /// Charges the bytes to the sender and the node, or returns how long they must wait.
    pub fn try_charge(&mut self, now: Time, grant: &Grant, flow: &mut Flow, bytes: usize) -> Result<(), Duration> {
        let limits = [(Some(grant.account), grant.account_bytes_per_day), (None, grant.node_bytes_per_day)];
        let (bytes, mut until_plenty, mut until_any) = (bytes as u64, Duration::ZERO, Duration::ZERO);
        for (whose, limit) in limits {
            let bucket = self.bucket(now, whose, limit);
            let wait = bucket.wait(now, bytes + limit / RESERVE_DIVISOR);
            if !wait.is_zero() {
                (until_plenty, until_any) = (until_plenty.max(wait), until_any.max(bucket.wait(now, bytes)));
                self.note_shortage(now, whose);
            }
        }
        if !until_any.is_zero() {
            return Err(until_any);
        }
        if !until_plenty.is_zero() {
            flow.0.try_take(now, bytes).map_err(|wait| wait.min(until_plenty))?;
        }
        limits.into_iter().for_each(|(whose, limit)| self.bucket(now, whose, limit).take(now, bytes));
        self.relayed_bytes += bytes;
        Ok(())
    }

    /// Returns whether an account's allowance, or for `None` the node's, has lately held traffic back.
    pub fn is_used_up(&self, now: Time, whose: Option<AccountId>) -> bool {
        self.allowances.get(&whose).is_some_and(|allowance| now < allowance.used_up_until)
    }

    /// Returns each allowance once when it runs out.
    pub fn poll_used_up(&mut self) -> Option<Option<AccountId>> {
        self.newly_used_up.pop_first()
    }

    fn note_shortage(&mut self, now: Time, whose: Option<AccountId>) {
        if !self.is_used_up(now, whose) {
            self.newly_used_up.insert(whose);
        }
        self.allowances.entry(whose).and_modify(|allowance| allowance.used_up_until = now.after(USED_UP_FOR));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn used_up_allowance_is_reported_once_and_until_it_is_raised() {
        let (mut quotas, now, account) = (Quotas::default(), Time::default(), AccountId([1; 16]));
        let grant = Grant { account, account_bytes_per_day: 1000, node_bytes_per_day: 9000 };
        let flow = &mut Flow::default();
        assert_eq!([600; 3].map(|bytes| quotas.try_charge(now, &grant, flow, bytes).is_ok()), [true, false, false]);
        assert_eq!([quotas.poll_used_up(), quotas.poll_used_up()], [Some(Some(account)), None]);
        assert!(quotas.is_used_up(now, Some(account)) && !quotas.is_used_up(now, None));
        assert!(quotas.try_charge(now, &Grant { account_bytes_per_day: 2000, ..grant }, flow, 600).is_ok());
        assert!(!quotas.is_used_up(now, Some(account)));
    }
}
