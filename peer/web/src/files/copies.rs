//! Copies of the files that this tab offers. A browser forgets picked files at a reload, so a tab serves them after one
//! only from a copy.
//!
//! A copy is a pack file and a record. The record is written first and deleted last, so no crash leaves a pack file
//! that nothing leads to.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use rockpool_device::pool::{OpenPool, view};
use rockpool_peer_core::{EntryId, Manifest, Root};
use rockpool_proto::PoolId;

use super::pack::{Pack, PackLayout};
use super::source::Source;
use super::{Files, Offers};
use crate::browser::Browser;
use crate::records::{Records, key};

const TABLE: &str = "offer_copies";
const FORMAT_VERSION: u32 = 1;
/// A larger offer stays in place, since copying would double its space and its delay.
const COPY_BYTES_MAX: u64 = 1 << 30;
const COPIED_AT_ONCE_BYTES: usize = 2 << 20;

#[derive(Clone, PartialEq, prost::Message)]
struct StoredCopy {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(bytes = "vec", tag = "2")]
    root: Vec<u8>,
    #[prost(bytes = "bytes", tag = "3")]
    manifest: Bytes,
    /// The ids of the offers that the copy serves. Empty until the pack file is complete and offered.
    #[prost(string, repeated, tag = "4")]
    offers: Vec<String>,
}

/// The copies of one pool.
#[derive(Clone)]
pub(super) struct Copies {
    browser: Browser,
    pool: PoolId,
    records: Records,
    /// `None` while the pack file is incomplete or missing.
    by_root: Rc<RefCell<BTreeMap<Root, Option<Rc<Source>>>>>,
}

impl Copies {
    /// Loads the copies that the browser still has, and adds their offers to `offers`.
    pub(super) fn open(
        browser: Browser,
        pool: PoolId,
        records: Records,
        offers: &Offers,
        file_names: &BTreeSet<String>,
    ) -> Copies {
        let copies = Copies { browser, pool, records, by_root: Rc::default() };
        for stored in copies.records.decode_all_in_table::<StoredCopy>(TABLE) {
            let Ok(root) = Root::try_from(&stored.root[..]) else { continue };
            let (FORMAT_VERSION, Ok(manifest)) = (stored.version, Manifest::decode(root, stored.manifest)) else {
                continue;
            };
            let is_whole = !stored.offers.is_empty() && file_names.contains(&copies.pack_name(root));
            let source = is_whole.then(|| copies.source(Arc::new(manifest)));
            if let Some(source) = &source {
                let ids = stored.offers.iter().filter_map(|id| id.parse::<EntryId>().ok());
                offers.0.borrow_mut().extend(ids.map(|id| (id, source.clone())));
            }
            copies.by_root.borrow_mut().insert(root, source);
        }
        copies
    }

    /// Returns a source that reads from a copy, or `dropped` itself if it is too large or the browser has no room.
    pub(super) async fn copy_if_small(&self, dropped: Source) -> Rc<Source> {
        let root = dropped.manifest.root();
        if let Some(copy) = self.by_root.borrow().get(&root) {
            return copy.clone().unwrap_or_else(|| Rc::new(dropped));
        }
        if dropped.manifest.size_bytes() > COPY_BYTES_MAX {
            return Rc::new(dropped);
        }
        self.by_root.borrow_mut().insert(root, None);
        let source = self.write_pack(&dropped).await;
        self.by_root.borrow_mut().insert(root, source.clone());
        source.unwrap_or_else(|| Rc::new(dropped))
    }

    /// Records which of `offers` the copy of `root` serves, if there is one.
    pub(super) fn record_offers(&self, root: Root, offers: &Offers) {
        if let Some(source) = self.by_root.borrow().get(&root).and_then(Option::as_ref) {
            self.store_record(&source.manifest, offer_ids(offers, root).iter().map(EntryId::to_string).collect());
        }
    }

    async fn write_pack(&self, dropped: &Source) -> Option<Rc<Source>> {
        let manifest = &dropped.manifest;
        self.store_record(manifest, Vec::new());
        self.records.flush().await.ok()?;
        let layout = PackLayout::for_manifest(manifest.clone());
        let pack = Pack::open(&self.browser, &self.pack_name(manifest.root()), layout).await.ok()?;
        for (position, item) in (0..).zip(manifest.items()) {
            let Some(file) = dropped.file(&self.browser, position).await else { continue };
            for at in (0..item.size_bytes()).step_by(COPIED_AT_ONCE_BYTES) {
                let bytes = self.browser.read_blob(file.byte_range(at, COPIED_AT_ONCE_BYTES as u64)).await.ok()?;
                pack.write_within_item(position, at, &bytes).ok()?;
            }
            pack.write_within_item(position, item.size_bytes(), &dropped.group_hashes(position)?).ok()?;
        }
        pack.sync().ok()?;
        drop(pack);
        Some(self.source(manifest.clone()))
    }

    fn source(&self, manifest: Arc<Manifest>) -> Rc<Source> {
        let name = self.pack_name(manifest.root());
        Rc::new(Source::from_pack(PackLayout::for_manifest(manifest), name))
    }

    fn store_record(&self, manifest: &Manifest, offers: Vec<String>) {
        let root = manifest.root();
        let stored =
            StoredCopy { version: FORMAT_VERSION, root: root.0.into(), manifest: manifest.encoded().clone(), offers };
        // A failed write also fails the pool's next one, which reports it.
        self.records.put(vec![(key(TABLE, &root.0), Some(stored.encode_to_vec().into()))], drop);
    }

    /// The page looks for this name too (`host/main.ts`).
    fn pack_name(&self, root: Root) -> String {
        format!("{}-offer-{root}", self.pool)
    }
}

impl Files {
    /// Forgets the restored offers that the log no longer lists as open.
    pub(crate) fn forget_ended_offers(&mut self, open: &OpenPool) {
        let is_open = |source: &Source| !view::own_offers_of(open.peer(), source.manifest.root()).is_empty();
        self.offers.0.borrow_mut().retain(|_, source| is_open(source));
    }

    /// Deletes the copies that are incomplete or serve no offer. Waits while an offer is being made, which may need one.
    pub(crate) async fn delete_unused_copies(&mut self) {
        if !self.hashing.is_empty() || !self.pending_offers.is_empty() || !std::mem::take(&mut self.has_unused_copies) {
            return;
        }
        let offered = BTreeSet::from_iter(self.offers.0.borrow().values().map(|source| source.manifest.root()));
        let is_unused = |root: Root, copy: &Option<Rc<Source>>| copy.is_none() || !offered.contains(&root);
        let unused = Vec::from_iter(
            self.copies.by_root.borrow().iter().filter(|(root, copy)| is_unused(**root, copy)).map(|(root, _)| *root),
        );
        for root in unused {
            if self.browser.remove(&self.copies.pack_name(root)).await.is_ok() {
                self.copies.by_root.borrow_mut().remove(&root);
                self.records.put(vec![(key(TABLE, &root.0), None)], drop);
            }
        }
    }
}

fn offer_ids(offers: &Offers, root: Root) -> Vec<EntryId> {
    offers.0.borrow().iter().filter(|(_, source)| source.manifest.root() == root).map(|(id, _)| *id).collect()
}
