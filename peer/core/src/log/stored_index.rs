//! The stored index, from which the log opens without reading or decrypting old entries.
//!
//! | key in `Table::Kept` | value |
//! |---|---|
//! | `index/`, device, first counter | a checksum, then a [`Page`] |
//!
//! A page is a cache of what its entries say under this device's keys. It holds no judgement that depends on the members or on
//! other entries, and no text. The batch that changes an entry deletes its page, and without a page the entries are read.

use bytes::Bytes;
use prost::Message as _;
use rockpool_proto::Epoch;

use super::MessageLog;
use super::chain::quota_cost;
use super::disk::{BodyLocation, LogStorage, PAGE_ENTRIES, page_key};
use crate::common::record::{Record, Table};
use crate::entry::envelope::Envelope;
use crate::entry::{Body, EntryHash, EntryId, FileOffer, Format, Header, HybridTime, Kind, Recipient, StoredEntry};
use crate::roster::Directory;

/// The most pages that one write batch takes along, so that indexing an older store delays no message.
const PAGES_PER_BATCH: usize = 32;

#[derive(prost::Message)]
struct Page {
    /// The hash of the entry before the first.
    #[prost(bytes = "bytes", tag = "1")]
    previous: Bytes,
    #[prost(message, repeated, tag = "2")]
    rows: Vec<Row>,
}

/// One entry. It is empty for the rare ones whose header or body affects the rest of the log.
#[derive(prost::Message)]
struct Row {
    #[prost(bytes = "bytes", tag = "1")]
    hash: Bytes,
    #[prost(int32, tag = "2")]
    kind: i32,
    #[prost(fixed64, tag = "3")]
    time_ms: u64,
    #[prost(uint32, tag = "4")]
    time_counter: u32,
    /// The other times are XORed with `time_ms`, which leaves few bits.
    #[prost(uint64, tag = "5")]
    wall_ms: u64,
    #[prost(uint64, tag = "6")]
    heard_ms: u64,
    #[prost(uint32, tag = "7")]
    heard_counter: u32,
    #[prost(uint64, tag = "8")]
    epoch: u64,
    #[prost(uint32, tag = "9")]
    quota_bytes: u32,
    #[prost(bool, tag = "10")]
    is_dropped: bool,
    #[prost(oneof = "Gist", tags = "11, 12, 13, 14")]
    gist: Option<Gist>,
}

/// What the log needs of a body.
#[derive(prost::Oneof)]
pub(super) enum Gist {
    /// An encoded offer without its preview, under its epoch's key like the entry.
    #[prost(bytes, tag = "11")]
    Offer(Vec<u8>),
    #[prost(message, tag = "12")]
    Amendment(Box<Target>),
    #[prost(message, tag = "13")]
    WhisperedText(Box<WhisperedText>),
    /// A whisper or handover for which this device has no key.
    #[prost(message, tag = "14")]
    Closed(()),
}

#[derive(prost::Message)]
pub(super) struct Target {
    #[prost(bytes = "vec", tag = "1")]
    device: Vec<u8>,
    #[prost(uint64, tag = "2")]
    counter: u64,
    #[prost(bytes = "vec", tag = "3")]
    hash: Vec<u8>,
}

#[derive(prost::Message)]
pub(super) struct WhisperedText {
    #[prost(bytes = "vec", tag = "1")]
    key_check: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    to_account: Vec<u8>,
    #[prost(bool, tag = "3")]
    has_slot: bool,
}

impl Row {
    fn outline(&self, id: EntryId, previous: Option<EntryHash>) -> Option<StoredEntry> {
        let header = Header {
            previous,
            time: HybridTime { ms: self.time_ms, counter: self.time_counter },
            wall_ms: self.wall_ms ^ self.time_ms,
            heard: HybridTime { ms: self.heard_ms ^ self.time_ms, counter: self.heard_counter },
            group_epoch: self.epoch,
            ..Header::default()
        };
        Some(StoredEntry::outline(id, header, Kind::from_wire(self.kind), parse_hash(&self.hash)?))
    }
}

fn parse_hash(bytes: &[u8]) -> Option<EntryHash> {
    bytes.try_into().ok().map(EntryHash)
}

/// A release that changes what a page means changes the name here, and so discards all pages.
fn checksum(first: EntryId, page: &[u8]) -> [u8; 32] {
    let key = blake3::derive_key("rockpool 2027 log index v1", &page_key(first));
    blake3::keyed_hash(&key, page).into()
}

fn read_page(disk: &LogStorage, first: EntryId) -> Option<Page> {
    let value = disk.get(Table::Kept, &page_key(first))?;
    let (_, encoded) = value.split_first_chunk().filter(|(sum, page)| **sum == checksum(first, page))?;
    let mut page = Page { rows: Vec::with_capacity(PAGE_ENTRIES as usize), previous: Bytes::new() };
    page.merge(value.slice_ref(encoded)).ok().map(|()| page)
}

impl MessageLog {
    /// Indexes all durable entries in memory, by device and counter.
    pub(super) fn restore_entries(&mut self, disk: &LogStorage, wall_ms: u64, trusts_pages: bool) {
        let mut from = None;
        while let Some(mut id) = disk.visit_until_next_page(from, |it, place| self.restore_header(it, place, wall_ms)) {
            if !trusts_pages {
                self.disk.delete_page_of(id);
            }
            while trusts_pages && let Some(page) = read_page(disk, id) {
                self.restore_page(id, page, wall_ms);
                id.counter += PAGE_ENTRIES;
            }
            self.disk.missing_pages.insert(id);
            from = Some(id);
        }
    }

    /// An earlier release may have replaced entries and left their pages. A chain's last hash covers all before it.
    pub(super) fn agrees_with_disk(&self) -> bool {
        self.chains.iter().filter(|(_, chain)| !chain.is_empty()).all(|(&device, chain)| {
            let last = self.disk.read_header(EntryId { device, counter: chain.last_counter() });
            last.is_some_and(|(entry, _)| self.contains(&entry))
        })
    }

    fn restore_header(&mut self, entry: StoredEntry, place: BodyLocation, wall_ms: u64) {
        let apart = if let BodyLocation::Separate(bytes) = place { bytes as usize } else { 0 };
        let bytes = quota_cost(entry.wire_bytes() + apart);
        self.restore_entry(&self.unseal(entry), place != BodyLocation::Dropped, bytes, wall_ms);
    }

    fn restore_page(&mut self, first: EntryId, page: Page, wall_ms: u64) {
        let mut previous = parse_hash(&page.previous);
        for (counter, row) in (first.counter..).zip(page.rows) {
            let id = EntryId { counter, ..first };
            let Some(mut entry) = row.outline(id, previous) else {
                let Some((entry, place)) = self.disk.read_header(id) else { return };
                previous = Some(entry.hash());
                self.restore_header(entry, place, wall_ms);
                continue;
            };
            match row.gist {
                Some(Gist::Offer(sealed)) => {
                    let offer = self.keys.get(&Epoch(row.epoch)).and_then(|key| key.open(&row.hash, &sealed));
                    entry.body = offer.map_or(Body::Dropped, |offer| Body::decode(entry.kind, offer.into()));
                }
                Some(gist) => _ = self.gists.insert(id, (row.epoch, gist)),
                None => {}
            }
            previous = Some(entry.hash());
            self.restore_entry(&entry, !row.is_dropped, row.quota_bytes, wall_ms);
        }
    }

    /// Indexes a whisper, amendment or handover by its gist. Returns `None` if its body must be read.
    pub(super) fn restore_from_gist(&mut self, directory: &Directory, id: EntryId) -> Option<()> {
        let (group_epoch, gist) = self.gists.remove(&id)?;
        let known = self.chains.get(&id.device)?.summary_at(id.counter).filter(|known| known.has_body)?;
        let header = Header { time: known.time, group_epoch, ..Header::default() };
        let mut entry = StoredEntry::outline(id, header, known.kind, known.hash);
        if entry.kind == Kind::Whisper {
            self.conversation.keys.record_whisper(&entry);
        }
        match gist {
            Gist::Amendment(target) => {
                entry.target_hash = parse_hash(&target.hash);
                let target = EntryId { device: target.device[..].try_into().ok()?, counter: target.counter };
                self.index_amendment(directory, &entry, entry.kind, target);
                Some(())
            }
            Gist::WhisperedText(text) => {
                let to = Recipient::Person(text.to_account[..].try_into().ok()?);
                self.index_text_in_thread(directory, &entry, text.key_check[..].try_into().ok()?, to, text.has_slot)
            }
            Gist::Offer(_) | Gist::Closed(()) => Some(()),
        }
    }

    /// Adds missing pages to the current batch, as far as all their entries are here.
    pub(super) fn write_missing_pages(&mut self) {
        // After an upgrade or a handover thousands are missing, which is worth batches of their own.
        let is_behind =
            self.disk.missing_pages.len() > PAGES_PER_BATCH && self.disk.is_written(self.disk.newest_batch());
        if !self.disk.has_changes() && !is_behind {
            return;
        }
        for _ in 0..PAGES_PER_BATCH {
            let Some(first) = self.disk.missing_pages.pop_last() else { return };
            if let Some(page) = self.build_page(first).map(|page| page.encode_to_vec()) {
                let value = [&checksum(first, &page)[..], &page].concat();
                self.put_record(Record { table: Table::Kept, key: page_key(first), value: Some(value.into()) });
            }
        }
    }

    fn build_page(&self, first: EntryId) -> Option<Page> {
        let ids = (first.counter..first.counter + PAGE_ENTRIES).map(|counter| EntryId { counter, ..first });
        self.kind(ids.clone().next_back()?)?;
        let previous = self.entry(first)?.header.previous.map(|hash| hash.0.to_vec().into()).unwrap_or_default();
        let rows = ids.map(|id| Some(self.build_row(&*self.entry(id)?))).collect::<Option<_>>()?;
        Some(Page { previous, rows })
    }

    fn build_row(&self, entry: &StoredEntry) -> Row {
        let Header { time, wall_ms, heard, group_epoch, first_kept, ref spans, .. } = entry.header;
        let is_plain = entry.format == Format::Two && first_kept == 0 && spans.is_empty() && !entry.is_replacement();
        if !is_plain || entry.kind.is_control_entry() {
            return Row::default();
        }
        Row {
            hash: entry.hash().0.to_vec().into(),
            kind: entry.kind.to_wire().into(),
            time_ms: time.ms,
            time_counter: time.counter,
            wall_ms: wall_ms ^ time.ms,
            heard_ms: heard.ms ^ time.ms,
            heard_counter: heard.counter,
            epoch: group_epoch,
            quota_bytes: quota_cost(entry.wire_bytes()),
            is_dropped: entry.is_dropped(),
            gist: self.gist_of(entry),
        }
    }

    fn gist_of(&self, entry: &StoredEntry) -> Option<Gist> {
        let amendment = |EntryId { device, counter }| {
            let hash = entry.target_hash.map(|hash| hash.0.to_vec()).unwrap_or_default();
            Some(Gist::Amendment(Box::new(Target { device: device.0.to_vec(), counter, hash })))
        };
        match &entry.body {
            // The secret of an offer from before the ledger derives from its whole body.
            Body::FileOffer(offer) if entry.header.group_epoch > 0 => {
                let offer = FileOffer { preview: None, name: offer.name.clone(), ..*offer };
                let (key, hash) = (self.keys.get(&Epoch(entry.header.group_epoch))?, entry.hash().0);
                Some(Gist::Offer(key.seal(*hash.first_chunk()?, &hash, &Body::FileOffer(offer).encode())))
            }
            Body::Edit(edit) => amendment(edit.target),
            Body::Reaction(reaction) => amendment(reaction.target),
            Body::Envelope(_) if self.conversation.secret.is_some() => {
                let Some((opened, has_slot)) = self.decrypt_whisper(entry) else { return Some(Gist::Closed(())) };
                let (Body::Text(_), Recipient::Person(to)) = (*opened.whisper.said, opened.whisper.to) else {
                    return None;
                };
                let text = WhisperedText { key_check: opened.key.id().1.to_vec(), to_account: to.0.to_vec(), has_slot };
                Some(Gist::WhisperedText(Box::new(text)))
            }
            Body::Later => {
                let envelope =
                    Envelope::decode(self.pool, entry.id, entry.handover.as_ref().filter(|it| !it.is_empty())?)?;
                envelope.key_in_slot(self.conversation.secret.as_ref()?).is_none().then_some(Gist::Closed(()))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
impl MessageLog {
    /// Describes all that opening derives from the entries.
    pub(crate) fn describe_indexes(&self) -> String {
        let MessageLog { chains, order, ahead, retractions, references, offers, conversation, strokes, .. } = self;
        let rest = (&self.missing_bodies, &self.sealed, &self.moderation, &self.clock, self.latest_date_ms);
        format!("{:?}", (chains, order, ahead, retractions, references, offers, conversation, strokes, rest))
    }
}
