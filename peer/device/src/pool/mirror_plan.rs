//! Chooses the offers that a mirror downloads and evicts: it holds the newest that fit its disk limit.
//!
//! Only complete offers push others out, since a new one may never arrive. So unfinished ones have the same room again.

use std::collections::{BTreeMap, BTreeSet};

use rockpool_peer_core::Root;

/// An offer that is worth holding.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate {
    pub(super) root: Root,
    pub(super) bytes: u64,
    /// Whether a device that has the files is online.
    pub(super) is_available: bool,
    /// Whether the mirror has all its files.
    pub(super) is_complete: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct MirrorPlan {
    /// The downloads to start, newest first.
    pub(super) fetch: Vec<Root>,
    pub(super) evict: Vec<Root>,
}

/// Plans the next steps of a mirror that has the downloads `held`, with their sizes.
pub(super) fn plan(limit_bytes: u64, newest_first: &[Candidate], held: &BTreeMap<Root, u64>) -> MirrorPlan {
    let all = newest_first.iter();
    let mut wanted = fitting(limit_bytes, all.clone().filter(|it| it.is_complete || it.is_available));
    let complete = fitting(limit_bytes, all.clone().filter(|it| it.is_complete));
    // An offer that newer copies would push out as soon as it is complete would be fetched again and again.
    let (mut room, mut newer, mut lasting) = (limit_bytes, complete.iter().peekable(), BTreeSet::new());
    for offer in newest_first {
        lasting.extend((offer.bytes <= room).then_some(offer.root));
        room -= newer.next_if(|it| it.root == offer.root).map_or(0, |it| it.bytes);
    }
    wanted.retain(|it| !it.is_complete && lasting.contains(&it.root));
    // A download whose seeders are away keeps its progress while there is room.
    let waiting = all.clone().filter(|it| !it.is_complete && !it.is_available && held.contains_key(&it.root));
    let unfinished = fitting(limit_bytes, wanted.iter().copied().chain(waiting));

    let kept = BTreeSet::from_iter(complete.iter().chain(&unfinished).map(|it| it.root));
    let evict = Vec::from_iter(held.keys().copied().filter(|root| !kept.contains(root)));
    let free = held.values().fold(limit_bytes.saturating_mul(2), |free, bytes| free.saturating_sub(*bytes));
    let fetch = fitting(free, wanted.into_iter().filter(|it| !held.contains_key(&it.root)));
    MirrorPlan { fetch: fetch.iter().map(|it| it.root).collect(), evict }
}

/// Takes each offer once, if it fits beside those before it.
fn fitting<'a>(mut free_bytes: u64, offers: impl Iterator<Item = &'a Candidate>) -> Vec<&'a Candidate> {
    let mut roots = BTreeSet::new();
    let fits = |it: &&Candidate| {
        let fits = it.bytes <= free_bytes && roots.insert(it.root);
        free_bytes -= if fits { it.bytes } else { 0 };
        fits
    };
    offers.filter(fits).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn root(number: u8) -> Root {
        Root::try_from(&[number; 32][..]).unwrap()
    }

    /// Plans for a limit of 100 bytes. Offers are given as number, size and availability; one held at another size is unfinished.
    fn steps(newest_first: &[(u8, u64, bool)], held: &[(u8, u64)]) -> MirrorPlan {
        let offers = newest_first.iter().map(|&(it, bytes, is_available)| Candidate {
            root: root(it),
            bytes,
            is_available,
            is_complete: held.contains(&(it, bytes)),
        });
        plan(100, &Vec::from_iter(offers), &held.iter().map(|&(it, bytes)| (root(it), bytes)).collect())
    }

    #[test]
    fn oldest_offer_is_evicted_only_once_the_new_one_is_complete() {
        let offers = [(3, 40, true), (2, 40, true), (1, 40, true)];
        assert_eq!(steps(&offers, &[(1, 40), (2, 40)]), MirrorPlan { fetch: vec![root(3)], evict: vec![] });
        assert_eq!(steps(&offers, &[(1, 40), (2, 40), (3, 5)]), MirrorPlan::default());
        assert_eq!(steps(&offers, &[(1, 40), (2, 40), (3, 40)]), MirrorPlan { fetch: vec![], evict: vec![root(1)] });
        assert_eq!(steps(&offers, &[(2, 40), (3, 40)]), MirrorPlan::default());
    }

    #[test]
    fn oversized_unavailable_and_repeated_offers_evict_nothing() {
        let offers = [(4, u64::MAX, true), (3, 90, false), (2, 40, true), (2, 40, true), (1, 60, false)];
        assert_eq!(steps(&offers, &[(1, 60)]), MirrorPlan { fetch: vec![root(2)], evict: vec![] });
    }

    #[test]
    fn offer_that_would_be_evicted_at_once_is_not_fetched() {
        let offers = [(3, 60, true), (2, 80, true), (1, 30, true)];
        assert_eq!(steps(&offers, &[(3, 5), (2, 80)]), MirrorPlan::default());
    }

    #[test]
    fn withdrawn_offer_is_evicted() {
        assert_eq!(steps(&[], &[(1, 1)]), MirrorPlan { fetch: vec![], evict: vec![root(1)] });
    }
}
