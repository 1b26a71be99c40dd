//! What the pool's mailbox has done with our entries, by the cluster's word. It is stored, so that marks are right before
//! the first reply after a start.

use rockpool_proto::peer::v1 as wire;

use super::ranges::Ranges;
use crate::api::delivery::DeliveryState;

/// What a reply of the mailbox says about our chain. The default says that nothing is held.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::peer) struct MailboxProgress {
    /// The entries from `first` to `last` are held with their bodies.
    pub(in crate::peer) first: u64,
    pub(in crate::peer) last: u64,
    /// The highest head of our chain that another device has reported.
    pub(in crate::peer) fetched_counter: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Mailed {
    held: Ranges,
    fetched: Ranges,
    fetched_counter: u64,
}

impl Mailed {
    /// Applies a reply. A reported head has no hash and may be on a branch that we abandoned, so it counts only for the
    /// entries that it passed while the mailbox held them.
    pub(super) fn update(&mut self, progress: MailboxProgress) {
        let passed = self.held.up_to(progress.fetched_counter).without(&Ranges::span(0, self.fetched_counter));
        self.fetched.add(&passed);
        self.fetched.trim();
        self.held = Ranges::span(progress.first.max(1), progress.last);
        // Without held entries the counter decides nothing, and storing it would cost a write.
        self.fetched_counter = progress.fetched_counter.min(if self.holds_any() { progress.last } else { 0 });
    }

    pub(super) fn holds_any(&self) -> bool {
        self.held != Ranges::default()
    }

    /// Forgets the entries after `last`.
    pub(super) fn truncate(&mut self, last: u64) {
        (self.held, self.fetched) = (self.held.up_to(last), self.fetched.up_to(last));
    }

    pub(super) fn state_of(&self, counter: u64) -> DeliveryState {
        if self.fetched.contains(counter) {
            DeliveryState::Sent
        } else if self.held.contains(counter) {
            DeliveryState::InMailbox
        } else {
            DeliveryState::Local
        }
    }

    /// Returns the last entry that the mailbox has delivered or can still deliver. It deletes what all have fetched.
    pub(super) fn last_safe(&self, is_lost: bool, is_any_fetch_enough: bool) -> u64 {
        let last = |ranges: &Ranges| ranges.counters().next_back().unwrap_or(0);
        match (is_lost, is_any_fetch_enough) {
            (false, _) => last(&self.held).max(last(&self.fetched)),
            (true, true) => last(&self.fetched),
            (true, false) => last(&self.fetched.without(&self.held)),
        }
    }

    /// Returns those of `counters` that are neither held nor fetched.
    pub(super) fn unmailed(&self, counters: &Ranges) -> Ranges {
        counters.without(&self.held).without(&self.fetched)
    }

    /// Returns the counters whose state may differ from that in `before`.
    pub(super) fn changes_since(&self, before: &Mailed) -> Ranges {
        let mut changed = self.held.without(&before.held);
        changed.add(&before.held.without(&self.held));
        changed.add(&self.fetched.without(&before.fetched));
        changed
    }

    pub(super) fn to_wire(&self) -> wire::MailboxDeliveryRecord {
        let (held, fetched) = (self.held.encode(), self.fetched.encode());
        wire::MailboxDeliveryRecord { held, fetched, fetched_counter: self.fetched_counter }
    }

    pub(super) fn from_wire(record: &wire::MailboxDeliveryRecord) -> Option<Mailed> {
        let (held, fetched) = (Ranges::decode(&record.held)?, Ranges::decode(&record.fetched)?);
        Some(Mailed { held, fetched, fetched_counter: record.fetched_counter })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::delivery::DeliveryState::{InMailbox, Local, Sent};

    #[test]
    fn head_counts_only_for_entries_that_it_passed_while_they_were_held() {
        let mut mailed = Mailed::default();
        let mut update = |first, last, fetched_counter| {
            mailed.update(MailboxProgress { first, last, fetched_counter });
            assert_eq!(Mailed::from_wire(&mailed.to_wire()).as_ref(), Some(&mailed));
            [1, 2, 3].map(|counter| mailed.state_of(counter))
        };
        assert_eq!(update(1, 3, 1), [InMailbox; 3]);
        assert_eq!(update(1, 3, 2), [InMailbox, Sent, InMailbox]);
        assert_eq!(update(4, 3, 2), [Local, Sent, Local]);
    }
}
