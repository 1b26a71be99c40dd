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

/// For each copy, its files that are also another's, by number and size.
pub(super) type SharedFiles = BTreeMap<Root, Vec<(u64, u64)>>;

/// The disk space of some copies, in which a shared file counts once.
struct Space<'a> {
    shared: &'a SharedFiles,
    counted: BTreeSet<(u64, u64)>,
    used_bytes: u64,
}

impl Space<'_> {
    fn new(shared: &SharedFiles) -> Space<'_> {
        Space { shared, counted: BTreeSet::new(), used_bytes: 0 }
    }

    fn used_with(&self, root: Root, bytes: u64) -> u64 {
        let mut own = BTreeSet::new();
        let counted =
            self.shared.get(&root).into_iter().flatten().filter(|it| self.counted.contains(it) || !own.insert(**it));
        self.used_bytes.saturating_add(bytes.saturating_sub(counted.map(|(_, size)| size).sum()))
    }

    fn add(&mut self, root: Root, bytes: u64) {
        self.used_bytes = self.used_with(root, bytes);
        self.counted.extend(self.shared.get(&root).into_iter().flatten());
    }
}

pub(super) fn used_bytes(held: &BTreeMap<Root, u64>, shared: &SharedFiles) -> u64 {
    let mut space = Space::new(shared);
    held.iter().for_each(|(root, bytes)| space.add(*root, *bytes));
    space.used_bytes
}

/// Plans the next steps of a mirror that has the downloads `held`, with their sizes.
pub(super) fn plan(
    limit_bytes: u64,
    newest_first: &[Candidate],
    held: &BTreeMap<Root, u64>,
    shared: &SharedFiles,
) -> MirrorPlan {
    let all = newest_first.iter();
    let mut wanted = fitting(limit_bytes, shared, all.clone().filter(|it| it.is_complete || it.is_available));
    let complete = fitting(limit_bytes, shared, all.clone().filter(|it| it.is_complete));
    // An offer that newer copies would push out as soon as it is complete would be fetched again and again.
    let (mut space, mut newer, mut lasting) = (Space::new(shared), complete.iter().peekable(), BTreeSet::new());
    for offer in newest_first {
        lasting.extend((space.used_with(offer.root, offer.bytes) <= limit_bytes).then_some(offer.root));
        newer.next_if(|it| it.root == offer.root).into_iter().for_each(|it| space.add(it.root, it.bytes));
    }
    wanted.retain(|it| !it.is_complete && lasting.contains(&it.root));
    // A download whose seeders are away keeps its progress while there is room.
    let waiting = all.clone().filter(|it| !it.is_complete && !it.is_available && held.contains_key(&it.root));
    let unfinished = fitting(limit_bytes, shared, wanted.iter().copied().chain(waiting));

    let kept = BTreeSet::from_iter(complete.iter().chain(&unfinished).map(|it| it.root));
    let evict = Vec::from_iter(held.keys().copied().filter(|root| !kept.contains(root)));
    let free = limit_bytes.saturating_mul(2).saturating_sub(used_bytes(held, shared));
    let fetch = fitting(free, shared, wanted.into_iter().filter(|it| !held.contains_key(&it.root)));
    MirrorPlan { fetch: fetch.iter().map(|it| it.root).collect(), evict }
}

/// Takes each offer once, if it fits beside those before it.
fn fitting<'a>(
    free_bytes: u64,
    shared: &SharedFiles,
    offers: impl Iterator<Item = &'a Candidate>,
) -> Vec<&'a Candidate> {
    let (mut roots, mut space) = (BTreeSet::new(), Space::new(shared));
    let fits = |it: &&Candidate| {
        let fits = space.used_with(it.root, it.bytes) <= free_bytes && roots.insert(it.root);
        if fits {
            space.add(it.root, it.bytes);
        }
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
        plan(
            100,
            &Vec::from_iter(offers),
            &held.iter().map(|&(it, bytes)| (root(it), bytes)).collect(),
            &SharedFiles::new(),
        )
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
