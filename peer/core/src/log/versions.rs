//! Which offers are versions of which, as their withdrawals say.
//!
//! Following makes a version under the consent for the one before. If the user ends an offer on a device that is behind or
//! restored, that must also end the versions which this device had not heard of.

use std::collections::{BTreeMap, BTreeSet};

use rockpool_trust::EntryPin;

use super::MessageLog;
use crate::entry::{Ending, EntryId, Kind, WithdrawalCause};
use crate::roster::Directory;

/// By offer, and the counter of its withdrawal. An offer has several if its device was rolled back.
pub(super) type Endings = BTreeMap<(EntryId, u64), Ending>;

#[derive(Clone, Copy)]
struct Withdrawal {
    id: EntryId,
    cause: WithdrawalCause,
    next: Option<EntryId>,
}

impl MessageLog {
    /// Returns what to write with our next entry, a withdrawal. A new version is the offer that is written with it.
    pub(super) fn ending_for(&self, cause: WithdrawalCause) -> Ending {
        let mut earlier = (self.own_durable + 1..=self.chain_length(self.me))
            .rev()
            .map(|counter| EntryId { device: self.me, counter });
        let next = earlier
            .find(|id| !matches!(self.kind(*id), Some(Kind::FileWithdraw | Kind::Later)))
            .filter(|id| cause != WithdrawalCause::Final && self.kind(*id) == Some(Kind::FileOffer));
        Ending { cause, next: next.and_then(|id| Some((id.counter, self.hash_of(id)?))) }
    }

    fn withdrawals_of(&self, offer: EntryId) -> impl Iterator<Item = Withdrawal> {
        let find = move |(counter, hash): (u64, crate::entry::EntryHash)| {
            self.find_pinned(EntryPin { device: offer.device, counter, hash: hash.0 }).filter(|next| *next > offer)
        };
        let all = self.endings.range((offer, 0)..=(offer, u64::MAX)).map(move |(&(_, counter), ending)| Withdrawal {
            id: EntryId { counter, ..offer },
            cause: ending.cause,
            next: ending.next.and_then(find),
        });
        all.filter(|it| !self.is_late(it.id))
    }

    /// Returns these entries, and the versions that following has made of them, directly or not.
    #[doc(hidden)]
    pub fn with_followed_versions(&self, mut pending: Vec<EntryId>) -> BTreeSet<EntryId> {
        let mut found = BTreeSet::new();
        while let Some(id) = pending.pop() {
            if found.insert(id) {
                let followed = self.withdrawals_of(id).filter(|it| it.cause == WithdrawalCause::Followed);
                pending.extend(followed.filter_map(|it| it.next));
            }
        }
        found
    }

    /// Returns whether the cluster has yet to say which devices are revoked, so that their retractions may still be undone.
    #[doc(hidden)]
    pub fn may_undo_retractions(&self) -> bool {
        self.late.arrivals.is_detached()
    }

    /// Returns the versions of the user's retracted offers that are still to be retracted. Our retractions would outlast one
    /// that is undone, so that does not count yet.
    #[doc(hidden)]
    pub fn versions_to_retract(&self, directory: &Directory) -> BTreeSet<EntryId> {
        let offers = self.endings.keys().map(|(offer, _)| *offer);
        let is_own = |device| directory.same_account(device, self.me);
        let is_final = |by| by == self.me || (is_own(by) && !self.may_undo_retractions());
        let retracted = offers.filter(|id| self.retracting_devices(*id).any(is_final) && is_own(id.device));
        let mut versions = self.with_followed_versions(retracted.collect());
        versions.retain(|id| self.kind(*id) == Some(Kind::FileOffer) && !self.is_retracted(directory, *id));
        versions
    }

    /// Returns our open offers that have replaced another.
    #[doc(hidden)]
    pub fn open_versions(&self, directory: &Directory) -> BTreeSet<EntryId> {
        let offers = self.endings.keys().map(|(offer, _)| *offer).filter(|offer| offer.device == self.me);
        let withdrawals = offers.flat_map(|id| self.withdrawals_of(id));
        withdrawals.filter_map(|it| it.next).filter(|id| !self.is_withdrawn(directory, *id)).collect()
    }

    /// Returns our open versions of offers that the user has ended on another branch of our chain.
    #[doc(hidden)]
    pub fn versions_to_withdraw(&self, directory: &Directory) -> BTreeSet<EntryId> {
        let offers = || self.endings.keys().map(|(offer, _)| *offer).filter(|offer| offer.device == self.me);
        let mut ended = Vec::new();
        for (offer, _) in offers().zip(offers().skip(1)).filter(|(one, next)| one == next) {
            for followed in self.withdrawals_of(offer).filter(|it| it.cause == WithdrawalCause::Followed) {
                let mut others = self.withdrawals_of(offer).filter(|it| it.next != followed.next);
                if others.any(|other| self.leads_to_end(other, followed.id)) {
                    ended.extend(followed.next);
                }
            }
        }
        let mut versions = self.with_followed_versions(ended);
        versions.retain(|id| self.offer(*id).is_some() && !self.is_withdrawn(directory, *id));
        versions
    }

    /// Returns whether the versions from `first` on were ended before their branch met that of `unheard`. Afterwards the user
    /// sees both, and may end either.
    fn leads_to_end(&self, first: Withdrawal, unheard: EntryId) -> bool {
        let is_before_merge = |id: EntryId| {
            id < unheard || self.entry(id).is_some_and(|it| it.replaces.iter().any(|it| it.first <= unheard.counter))
        };
        let steps = std::iter::successors(Some(first), |it| self.withdrawals_of(it.next?).next());
        let last = steps.last().unwrap_or(first);
        match last.next {
            None => last.cause == WithdrawalCause::Final && (last.id == first.id || is_before_merge(last.id)),
            Some(newest) => self
                .retractions
                .get(&newest)
                .into_iter()
                .flatten()
                .any(|by| by.device == self.me && is_before_merge(*by)),
        }
    }
}
