//! Chooses the offers that a mirror downloads and evicts: it holds the newest that fit its disk limit.

use std::collections::{BTreeMap, BTreeSet};

use rockpool_peer_core::Root;

/// An open offer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate {
    pub(super) root: Root,
    pub(super) bytes: u64,
    /// Whether a device that has the files is online. An offer that cannot be fetched evicts no other.
    pub(super) is_available: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct MirrorPlan {
    /// The downloads to start, newest first. They fit beside all that is held, including what is being evicted.
    pub(super) fetch: Vec<Root>,
    pub(super) evict: Vec<Root>,
}

/// Plans the next steps of a mirror that has the downloads `held`, with their sizes.
pub(super) fn plan(limit_bytes: u64, newest_first: &[Candidate], held: &BTreeMap<Root, u64>) -> MirrorPlan {
    let (mut wanted, mut fetch) = (BTreeSet::new(), Vec::new());
    let mut unassigned = limit_bytes;
    let mut free = held.values().fold(limit_bytes, |free, bytes| free.saturating_sub(*bytes));
    for offer in newest_first {
        let is_held = held.contains_key(&offer.root);
        if offer.bytes > unassigned || !(is_held || offer.is_available) || !wanted.insert(offer.root) {
            continue;
        }
        unassigned -= offer.bytes;
        if !is_held && offer.bytes <= free {
            free -= offer.bytes;
            fetch.push(offer.root);
        }
    }
    MirrorPlan { fetch, evict: held.keys().copied().filter(|root| !wanted.contains(root)).collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn root(number: u8) -> Root {
        Root::try_from(&[number; 32][..]).unwrap()
    }

    /// Plans for a limit of 100 bytes. Offers are given as number, size and availability.
    fn steps(newest_first: &[(u8, u64, bool)], held: &[(u8, u64)]) -> MirrorPlan {
        let offers =
            newest_first.iter().map(|&(it, bytes, is_available)| Candidate { root: root(it), bytes, is_available });
        plan(100, &Vec::from_iter(offers), &held.iter().map(|&(it, bytes)| (root(it), bytes)).collect())
    }

    #[test]
    fn oldest_offer_is_evicted_before_a_new_one_is_fetched() {
        let offers = [(3, 40, true), (2, 40, true), (1, 40, true)];
        assert_eq!(steps(&offers, &[(1, 40), (2, 40)]), MirrorPlan { fetch: vec![], evict: vec![root(1)] });
        assert_eq!(steps(&offers, &[(2, 40)]), MirrorPlan { fetch: vec![root(3)], evict: vec![] });
        assert_eq!(steps(&offers, &[(2, 40), (3, 40)]), MirrorPlan::default());
    }

    #[test]
    fn oversized_unavailable_and_repeated_offers_evict_nothing() {
        let offers = [(4, u64::MAX, true), (3, 90, false), (2, 40, true), (2, 40, true), (1, 60, false)];
        assert_eq!(steps(&offers, &[(1, 60)]), MirrorPlan { fetch: vec![root(2)], evict: vec![] });
    }

    #[test]
    fn withdrawn_offer_is_evicted() {
        assert_eq!(steps(&[], &[(1, 1)]), MirrorPlan { fetch: vec![], evict: vec![root(1)] });
    }
}
