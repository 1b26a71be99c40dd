//! Which files a pack holds, if the user has picked only some of an offer's.
//!
//! A download's journal lists the files that are left out as finished, so it cannot tell which are really there.

use std::collections::BTreeSet;

use rockpool_peer_core::Manifest;
use rockpool_peer_core::downloads::FileState;

/// The files of a pack. The default stands for all items, in manifest order.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct PackContents {
    /// Whether the pack holds only `positions`.
    #[prost(bool, tag = "1")]
    is_partial: bool,
    /// The manifest positions in the order of the pack. Files that are picked later go to the end, so none ever moves.
    #[prost(uint32, repeated, tag = "2")]
    positions: Vec<u32>,
    /// The positions that have their space, but were left out again before they were complete.
    #[prost(uint32, repeated, tag = "3")]
    abandoned: Vec<u32>,
}

impl PackContents {
    /// Returns the contents of a new pack for a download that leaves out `skipped`.
    pub(super) fn for_new_pack(skipped: &BTreeSet<u32>) -> PackContents {
        PackContents { is_partial: !skipped.is_empty(), ..PackContents::default() }
    }

    /// Returns the manifest positions that have space in the pack, in its order, unless all have.
    pub(super) fn partial_order(&self) -> Option<&[u32]> {
        self.is_partial.then_some(&self.positions)
    }

    pub(super) fn abandoned(&self) -> &[u32] {
        &self.abandoned
    }

    /// Makes room for the files that are wanted now, and gives up the incomplete ones among `skipped`.
    pub(super) fn select(&mut self, manifest: &Manifest, skipped: &BTreeSet<u32>, states: &[FileState]) {
        let all = 0..manifest.items().len() as u32;
        let placed: BTreeSet<u32> =
            self.partial_order().map_or(all.clone().collect(), |it| it.iter().copied().collect());
        let is_incomplete = |at: &&u32| states.get(**at as usize) != Some(&FileState::Complete);
        self.abandoned = placed.intersection(skipped).filter(is_incomplete).copied().collect();
        let is_new = |at: &u32| manifest.file(*at).is_some() && !skipped.contains(at) && !placed.contains(at);
        self.positions.extend(all.filter(is_new));
    }
}
