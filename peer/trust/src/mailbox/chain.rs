//! The held range of one device's entries: it grows at both ends, and shrinks from its start.

use bytes::Bytes;
use prost::Message as _;
use rockpool_proto::DeviceId;
use rockpool_proto::internal::meta::v1::{MailboxChain, MailboxEntry, MailboxEntryRecord};
use rockpool_proto::limits::{LOG_ENTRY_EXTRA_BYTES, MAILBOX_BYTES_PER_DEVICE_MAX, MAILBOX_LIFE_MS};
use rockpool_proto::peer::v1::{EntryHeader, EntryKind};

use super::store::{MailboxError, MailboxStore, Outcome, decode, encode};
use crate::report::header_hash;

/// The number of entries that are read from the store at once.
const PAGE_ENTRIES: u64 = 32;

/// An entry with its decoded header.
pub(super) struct HeldEntry {
    pub(super) header: EntryHeader,
    pub(super) item: MailboxEntry,
    pub(super) stored_ms: u64,
}

impl HeldEntry {
    pub(super) fn new(item: MailboxEntry, stored_ms: u64) -> Option<HeldEntry> {
        let header = EntryHeader::decode(item.entry.as_ref()?.header.clone()).ok()?;
        Some(HeldEntry { header, item, stored_ms })
    }

    pub(super) fn hash(&self) -> [u8; 32] {
        header_hash(self.item.entry.as_ref().map_or(&[][..], |entry| &entry.header[..]))
    }

    /// Returns whether a reference with this hash, or without one, means the entry.
    pub(super) fn matches(&self, hash: Option<[u8; 32]>) -> bool {
        hash.is_none_or(|hash| hash == self.hash())
    }

    /// Returns whether the entry is a message or offer to the whole pool.
    pub(super) fn is_public(&self) -> bool {
        matches!(self.header.kind(), EntryKind::Text | EntryKind::FileOffer)
    }

    pub(super) fn body(&self) -> &[u8] {
        self.item.entry.as_ref().map_or(&[], |entry| &entry.body)
    }

    /// Returns whether the entry has a body that is encrypted and may be dropped, unlike that of a control entry.
    pub(super) fn has_content(&self) -> bool {
        use EntryKind::{FileWithdraw, RemoveMember, Retract, Vouch};
        !self.body().is_empty() && !matches!(self.header.kind(), FileWithdraw | Retract | Vouch | RemoveMember)
    }

    pub(super) fn drop_content(&mut self) {
        if self.has_content() {
            self.item.entry.get_or_insert_default().body = Bytes::new();
            (self.item.outer_epoch, self.item.whisper_tags) = (0, Bytes::new());
        }
    }

    pub(super) fn quota_bytes(&self) -> u64 {
        self.item.encoded_len() as u64 + LOG_ENTRY_EXTRA_BYTES
    }
}

/// An author's held range, with the store that has its entries.
pub(super) struct Chain<'a, S> {
    pub(super) store: &'a mut S,
    pub(super) author: DeviceId,
    pub(super) range: &'a mut MailboxChain,
}

impl<S: MailboxStore> Chain<'_, S> {
    fn is_empty(&self) -> bool {
        self.range.last == 0 || self.range.first > self.range.last
    }

    /// Returns up to `count` entries from `first` on, and none if `first` is not held.
    fn read(&mut self, first: u64, count: u64) -> Outcome<Vec<HeldEntry>, S> {
        if self.is_empty() || !(self.range.first..=self.range.last).contains(&first) {
            return Ok(Vec::new());
        }
        let last = self.range.last.min(first + count - 1);
        let records = self.store.entries(self.author, first, last)?;
        if records.len() as u64 != last - first + 1 {
            return Err(MailboxError::Unreadable);
        }
        let parse = |record: Vec<u8>| -> Outcome<HeldEntry, S> {
            let MailboxEntryRecord { held, stored_ms } = decode::<_, S::Error>(&record)?;
            HeldEntry::new(held.unwrap_or_default(), stored_ms).ok_or(MailboxError::Unreadable)
        };
        records.into_iter().map(parse).collect()
    }

    pub(super) fn get(&mut self, counter: u64) -> Outcome<Option<HeldEntry>, S> {
        Ok(self.read(counter, 1)?.pop())
    }

    /// Visits the entries from `first` on, until `visit` returns false. Returns whether it reached the end.
    pub(super) fn scan(&mut self, mut first: u64, mut visit: impl FnMut(HeldEntry) -> bool) -> Outcome<bool, S> {
        loop {
            let page = self.read(first, PAGE_ENTRIES)?;
            if page.is_empty() {
                return Ok(true);
            }
            first += page.len() as u64;
            if !page.into_iter().all(&mut visit) {
                return Ok(false);
            }
        }
    }

    fn write(&mut self, entry: &HeldEntry) -> Outcome<(), S> {
        let record = MailboxEntryRecord { held: Some(entry.item.clone()), stored_ms: entry.stored_ms };
        Ok(self.store.put_entry(self.author, entry.header.counter, &encode(&record))?)
    }

    /// Returns whether an entry is next to the held range, and on its branch.
    pub(super) fn adjoins(&mut self, entry: &HeldEntry) -> Outcome<bool, S> {
        let counter = entry.header.counter;
        if self.range.last == 0 || counter == self.range.last + 1 {
            return Ok(self.range.last == 0 || entry.header.previous_hash == self.range.last_hash);
        }
        if counter + 1 != self.range.first {
            return Ok(false);
        }
        let successor = self.get(self.range.first)?;
        Ok(entry.hash()[..] == *successor.as_ref().map_or(&self.range.last_hash, |it| &it.header.previous_hash))
    }

    /// Stores an entry that [adjoins](Self::adjoins) the held range.
    pub(super) fn insert(&mut self, entry: &mut HeldEntry) -> Outcome<(), S> {
        let counter = entry.header.counter;
        if self.range.last == 0 {
            *self.range = MailboxChain { first: counter, bodies_from: counter + 1, ..MailboxChain::default() };
        }
        if counter > self.range.last {
            (self.range.last, self.range.last_hash) = (counter, Bytes::copy_from_slice(&entry.hash()));
        } else {
            // Entries expire from the start of the range, so none may outlive its successor.
            entry.stored_ms = self.get(self.range.first)?.map_or(entry.stored_ms, |it| it.stored_ms);
            self.range.first = counter;
        }
        if entry.has_content() {
            let (epoch, oldest) = (entry.header.group_epoch, self.range.oldest_epoch);
            self.range.oldest_epoch = if oldest == 0 { epoch } else { oldest.min(epoch) };
            self.range.bodies_from = self.range.bodies_from.min(counter);
        }
        self.range.bytes += entry.quota_bytes();
        self.write(entry)
    }

    /// Deletes an entry's encrypted body, if it is held and `is_meant`.
    pub(super) fn drop_content_at(&mut self, counter: u64, is_meant: impl Fn(&HeldEntry) -> bool) -> Outcome<(), S> {
        self.get(counter)?.filter(is_meant).map_or(Ok(()), |entry| self.drop_content(entry))
    }

    fn drop_content(&mut self, mut entry: HeldEntry) -> Outcome<(), S> {
        if !entry.has_content() {
            return Ok(());
        }
        let before = entry.quota_bytes();
        entry.drop_content();
        self.range.bytes = self.range.bytes.saturating_sub(before - entry.quota_bytes());
        self.write(&entry)
    }

    /// Deletes the entries that all readers have or that expired, and the bodies that are older than the pool's
    /// retention. Over the quota the oldest bodies go first, since a reader needs every header to accept later entries.
    pub(super) fn prune(&mut self, fetched: u64, now_ms: u64, keep_ms: Option<u64>) -> Outcome<(), S> {
        self.delete_while(|entry, _| {
            entry.header.counter <= fetched || entry.stored_ms.saturating_add(MAILBOX_LIFE_MS) <= now_ms
        })?;
        while keep_ms.is_some() || self.range.bytes > MAILBOX_BYTES_PER_DEVICE_MAX {
            let Some(entry) = self.get(self.range.bodies_from)? else { break };
            let age_ms = now_ms.saturating_sub(entry.header.clock_ms.min(entry.stored_ms));
            if self.range.bytes <= MAILBOX_BYTES_PER_DEVICE_MAX && keep_ms.is_none_or(|keep_ms| age_ms < keep_ms) {
                break;
            }
            self.drop_content(entry)?;
            self.range.bodies_from += 1;
        }
        if self.range.bytes > MAILBOX_BYTES_PER_DEVICE_MAX {
            self.delete_while(|_, bytes| bytes > MAILBOX_BYTES_PER_DEVICE_MAX)?;
        }
        Ok(())
    }

    /// Deletes entries from the start while `is_due` holds for the first entry and the range's size.
    fn delete_while(&mut self, is_due: impl Fn(&HeldEntry, u64) -> bool) -> Outcome<(), S> {
        // Usually nothing is due, so read one entry before reading pages.
        if !self.get(self.range.first)?.is_some_and(|first| is_due(&first, self.range.bytes)) {
            return Ok(());
        }
        let (mut first, mut bytes) = (self.range.first, self.range.bytes);
        self.scan(first, |entry| {
            let is_deleted = is_due(&entry, bytes);
            if is_deleted {
                (first, bytes) = (first + 1, bytes.saturating_sub(entry.quota_bytes()));
            }
            is_deleted
        })?;
        self.store.delete_entries(self.author, self.range.first, first - 1)?;
        (self.range.first, self.range.bytes, self.range.bodies_from) =
            (first, bytes, self.range.bodies_from.max(first));
        if self.is_empty() {
            self.range.oldest_epoch = 0;
        }
        Ok(())
    }

    /// Deletes the first entry that was stored after a time, and all that follow it.
    pub(super) fn truncate_after(&mut self, ms: u64) -> Outcome<(), S> {
        let (mut bytes, mut first_late) = (0, None);
        self.scan(self.range.first, |entry| {
            if entry.stored_ms > ms {
                first_late = Some(entry.header);
            } else {
                bytes += entry.quota_bytes();
            }
            first_late.is_none()
        })?;
        let Some(header) = first_late else { return Ok(()) };
        if header.counter == self.range.first {
            return self.clear();
        }
        self.store.delete_entries(self.author, header.counter, self.range.last)?;
        (self.range.last, self.range.last_hash, self.range.bytes) = (header.counter - 1, header.previous_hash, bytes);
        self.range.bodies_from = self.range.bodies_from.min(header.counter);
        self.range.confirmed = self.range.confirmed.min(self.range.last);
        Ok(())
    }

    /// Deletes all entries, and forgets where the range ended.
    pub(super) fn clear(&mut self) -> Outcome<(), S> {
        if !self.is_empty() {
            self.store.delete_entries(self.author, self.range.first, self.range.last)?;
        }
        *self.range = MailboxChain::default();
        Ok(())
    }
}
