//! The file offers in the log, by entry and by content. The log's quota bounds them.

use std::collections::{BTreeMap, BTreeSet};

use crate::common::content::Root;
use crate::entry::{EntryId, FileOffer};

#[derive(Debug, Default)]
pub(super) struct OfferIndex {
    by_id: BTreeMap<EntryId, FileOffer>,
    by_root: BTreeSet<(Root, Option<EntryId>)>,
    pub(super) removed_count: u64,
}

impl OfferIndex {
    /// Adds an offer without its preview, which stays on disk.
    pub(super) fn insert(&mut self, id: EntryId, offer: &FileOffer) {
        self.remove(&id);
        self.by_root.insert((offer.manifest_root, Some(id)));
        self.by_id.insert(id, FileOffer { preview: None, name: offer.name.clone(), ..*offer });
    }

    pub(super) fn remove(&mut self, id: &EntryId) {
        if let Some(offer) = self.by_id.remove(id) {
            self.by_root.remove(&(offer.manifest_root, Some(*id)));
            self.removed_count += 1;
        }
    }

    pub(super) fn get(&self, id: &EntryId) -> Option<&FileOffer> {
        self.by_id.get(id)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (EntryId, &FileOffer)> {
        self.by_id.iter().map(|(id, offer)| (*id, offer))
    }

    pub(super) fn of_root(&self, root: Root) -> impl Iterator<Item = EntryId> {
        self.by_root.range((root, None)..).map_while(move |(its, id)| id.filter(|_| *its == root))
    }
}
