//! When a leader lets commits gather instead of proposing them at once.
//!
//! A batch costs every node a sync and some messages, whatever is in it. So while one is under way, commits wait for it and
//! then go together, as in Nagle's algorithm. A lone commit never waits. Where batches take long, as between continents,
//! waiting would cost more than it saves: there they follow each other without a pause.

use crate::request::TxnId;
use rockpool_base::Time;

/// The batch under way, known by its first transaction.
#[derive(Default)]
pub(super) struct Batching {
    under_way: Option<(TxnId, Time)>,
    last_took_us: u64,
}

impl Batching {
    /// Whether a commit is to wait for the next apply. Those of the turn that began the batch are part of it.
    pub(super) fn gathers(&self, now: Time, gather_us: u64) -> bool {
        let is_young = |(_, begun)| (1..gather_us).contains(&now.since_us(begun));
        self.last_took_us < gather_us && self.under_way.is_some_and(is_young)
    }

    pub(super) fn proposed(&mut self, now: Time, txn: TxnId) {
        self.under_way.get_or_insert((txn, now));
    }

    /// Something was applied; `is_proposed` says what still is not.
    pub(super) fn applied(&mut self, now: Time, is_proposed: impl FnOnce(&TxnId) -> bool) {
        if let Some((_, begun)) = self.under_way.take_if(|(txn, _)| !is_proposed(txn)) {
            self.last_took_us = now.since_us(begun);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commits_gather_behind_a_batch_only_while_batches_are_quick() {
        let (mut batching, txn) = (Batching::default(), TxnId([1; 16]));
        assert!(!batching.gathers(Time(5), 100));
        batching.proposed(Time(10), txn);
        assert_eq!([10, 11, 109, 110].map(|at| batching.gathers(Time(at), 100)), [false, true, true, false]);
        for (begun, gathers) in [(500, false), (520, true)] {
            batching.applied(Time(begun), |_| false);
            batching.proposed(Time(begun), txn);
            assert_eq!(batching.gathers(Time(begun + 1), 100), gathers);
        }
    }
}
