//! The file offers in the log, by entry and by content. The log's quota bounds them.

use std::collections::{BTreeMap, BTreeSet};

use rockpool_proto::Epoch;
use rockpool_seal::Key;
use rockpool_trust::mailbox::parcels::{ID_BYTES, files_id};

use super::MessageLog;
use crate::common::content::Root;
use crate::entry::{EntryId, FileOffer, StoredEntry};

/// A secret that only an offer's readers can derive. It names and encrypts the offer's files in the mailbox.
#[derive(Debug)]
pub(crate) struct OfferSecret(Key);

impl OfferSecret {
    pub(crate) fn token(&self) -> [u8; 32] {
        blake3::derive_key("rockpool 2027 parcel token v1", self.0.as_bytes())
    }

    pub(crate) fn parcel_id(&self) -> [u8; ID_BYTES] {
        files_id(&self.token())
    }

    /// Mixes in a current key of the pool, since a former member may know the secret.
    pub(crate) fn parcel_key(&self, epoch_key: &Key) -> Key {
        Key::new(blake3::keyed_hash(self.0.as_bytes(), epoch_key.as_bytes()).into())
    }
}

#[derive(Debug, Default)]
pub(super) struct OfferIndex {
    by_id: BTreeMap<EntryId, FileOffer>,
    by_root: BTreeSet<(Root, Option<EntryId>)>,
    secrets: BTreeMap<EntryId, OfferSecret>,
    by_parcel: BTreeMap<[u8; ID_BYTES], EntryId>,
    pub(super) removed_count: u64,
}

impl OfferIndex {
    /// Adds an offer without its preview, which stays on disk.
    fn insert(&mut self, id: EntryId, offer: &FileOffer, secret: Option<OfferSecret>) {
        self.remove(&id);
        if let Some(secret) = secret {
            self.by_parcel.insert(secret.parcel_id(), id);
            self.secrets.insert(id, secret);
        }
        self.by_root.insert((offer.manifest_root, Some(id)));
        self.by_id.insert(id, FileOffer { preview: None, name: offer.name.clone(), ..*offer });
    }

    pub(super) fn remove(&mut self, id: &EntryId) {
        if let Some(offer) = self.by_id.remove(id) {
            self.by_root.remove(&(offer.manifest_root, Some(*id)));
            self.removed_count += 1;
        }
        if let Some(secret) = self.secrets.remove(id) {
            self.by_parcel.remove(&secret.parcel_id());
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

impl MessageLog {
    pub(super) fn index_offer(&mut self, entry: &StoredEntry, offer: &FileOffer, whisper_key: Option<&Key>) {
        let (epoch, body) = (Epoch(entry.header.group_epoch), entry.to_wire().body);
        // The root alone could be guessed. A body from before the ledger has a salt, and never goes into the mailbox.
        let hidden = match whisper_key.or(self.keys.get(&epoch)) {
            Some(key) => Some(&key.as_bytes()[..]),
            None => (epoch.0 == 0 && !body.is_empty()).then_some(&body[..]),
        };
        let secret = hidden.map(|hidden| {
            let mut hasher = blake3::Hasher::new_derive_key("rockpool 2027 offer secret v1");
            OfferSecret(Key::new(
                hasher.update(&entry.hash().0).update(&offer.manifest_root.0).update(hidden).finalize().into(),
            ))
        });
        self.offers.insert(entry.id, offer, secret);
    }

    pub(crate) fn offer_secret(&self, id: EntryId) -> Option<&OfferSecret> {
        self.offers.secrets.get(&id)
    }

    pub(crate) fn offer_in_parcel(&self, parcel_id: &[u8]) -> Option<EntryId> {
        self.offers.by_parcel.get(parcel_id).copied()
    }

    /// Returns this device's durable offers after a counter.
    pub(crate) fn own_offers_after(&self, counter: u64) -> impl Iterator<Item = EntryId> {
        let later = self.offers.by_id.range(EntryId { device: self.me, counter: counter.saturating_add(1) }..);
        later.map(|(id, _)| *id).take_while(|id| id.device == self.me && id.counter <= self.own_durable)
    }
}
