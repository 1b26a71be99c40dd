//! A device's exchange with the mailbox, and the deletion of what the mailbox may no longer hold.

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message as _;
use rockpool_proto::internal::meta::v1::{MailboxChain, MailboxDeviceRecord};
use rockpool_proto::limits::{
    ENTRY_BODY_BYTES_MAX, ENTRY_HEADER_BYTES_MAX, MAILBOX_BYTES_PER_ACCOUNT_MAX, MAILBOX_BYTES_PER_DEVICE_MAX,
    MAILBOX_BYTES_PER_POOL_MAX, MAILBOX_CHAINS_PER_CALL_MAX, MAILBOX_DEVICES_MAX, MAILBOX_ENTRIES_PER_CALL_MAX,
    MAILBOX_KEYS_MAX, MAILBOX_LIFE_MS,
};
use rockpool_proto::meta::v1::{MailboxEntry, MailboxReply, MailboxRequest, MailboxStatus};
use rockpool_proto::peer::v1::{EntryKind, EntryRef};
use rockpool_proto::{DeviceId, Epoch, PoolId};

use super::chain::{Chain, HeldEntry};
use super::keys::{self, Records};
use super::moderation;
use super::store::{MailboxError, MailboxStore, Outcome, decode, encode};
use crate::account::has_ledger;
use crate::identity::SigningContext;
use crate::ledger::Ledger;

/// The size at which the entries of a reply are cut off.
const REPLY_BYTES: usize = 512 * 1024;
/// Earlier entries for a newcomer leave room for new ones: their bodies stop at the first size, their headers at the
/// second.
const BACKFILL_BODIES_BYTES: u64 = MAILBOX_BYTES_PER_DEVICE_MAX / 2;
const BACKFILL_BYTES: u64 = MAILBOX_BYTES_PER_DEVICE_MAX / 4 * 3;
/// The bytes that an entry may have besides its header and body: signature, outer encryption and whisper tags.
const ENTRY_OVERHEAD_BYTES_MAX: usize = 4 * 1024;
/// The bytes of salt in front of a control entry's body.
const SALT_BYTES: usize = 16;
/// The precision of a device's `seen_ms`, so that an idle poll writes nothing.
const SEEN_PRECISION_MS: u64 = 24 * 60 * 60 * 1_000;

/// The body of a `Retract` entry, with the hash that follows it if the target is in another chain.
#[derive(prost::Message)]
struct Retraction {
    #[prost(bytes = "vec", tag = "1")]
    device_id: Vec<u8>,
    #[prost(uint64, tag = "2")]
    counter: u64,
    #[prost(bytes = "vec", tag = "15")]
    hash: Vec<u8>,
}

/// The result of [`PoolMailbox::exchange`].
#[derive(Debug)]
#[non_exhaustive]
pub struct ExchangeOutcome {
    pub reply: MailboxReply,
    /// The devices of other accounts for which a message, whisper or file offer was just stored.
    pub recipients: Vec<DeviceId>,
    /// The size of the entries that were stored, as the quotas count it.
    pub stored_bytes: u64,
}

/// One pool's mailbox, for one operation in one transaction.
pub struct PoolMailbox<'a, S> {
    pub(super) store: &'a mut S,
    pool: PoolId,
    pub(super) ledger: &'a Ledger,
    now_ms: u64,
    /// The date of new entries.
    arrival_ms: u64,
    keep_ms: Option<u64>,
    pub(super) records: Records,
    /// The records as they are in the store.
    stored: Records,
    admitted: Vec<DeviceId>,
    /// What the quotas across pools left for the caller's account and for the cluster, before this operation.
    account_room: u64,
    cluster_room: u64,
    stored_bytes: u64,
    kept_authors: Vec<DeviceId>,
    head_tags: Vec<u64>,
}

impl<'a, S: MailboxStore> PoolMailbox<'a, S> {
    /// Reads the devices' records. `keep_ms` is the pool's retention period.
    pub fn open(store: &'a mut S, ledger: &'a Ledger, now_ms: u64, keep_ms: Option<u64>) -> Outcome<Self, S> {
        let mut records = Records::new();
        for (device, record) in store.devices()? {
            records.insert(device, decode::<_, S::Error>(&record)?);
        }
        let (pool, admitted, stored) = (ledger.pool(), ledger.admitted_devices().collect(), records.clone());
        Ok(PoolMailbox {
            store,
            pool,
            ledger,
            now_ms,
            arrival_ms: now_ms,
            keep_ms,
            records,
            stored,
            admitted,
            account_room: u64::MAX,
            cluster_room: u64::MAX,
            stored_bytes: 0,
            kept_authors: Vec::new(),
            head_tags: Vec::new(),
        })
    }

    /// Limits an exchange to the bytes that the quotas across pools leave for the caller's account and for the cluster.
    pub fn with_room(self, account_room: u64, cluster_room: u64) -> Self {
        PoolMailbox { account_room, cluster_room, ..self }
    }

    /// Dates new entries by a later time that may prove right, so that they lose none of their life if it does.
    #[doc(hidden)]
    pub fn arriving_at(self, arrival_ms: u64) -> Self {
        PoolMailbox { arrival_ms: arrival_ms.max(self.now_ms), ..self }
    }

    /// Keeps these authors' entries even if all have fetched them.
    #[doc(hidden)]
    pub fn keeping_fetched(self, kept_authors: Vec<DeviceId>) -> Self {
        PoolMailbox { kept_authors, ..self }
    }

    /// Gives the [tags](head_tag) of the request's heads. Without them, each head is taken to be on the held branch.
    #[doc(hidden)]
    pub fn with_head_tags(self, head_tags: &[u64]) -> Self {
        PoolMailbox { head_tags: head_tags.to_vec(), ..self }
    }

    /// Stores what `caller` sends, deletes what every device has, and returns what the caller lacks.
    pub fn exchange(mut self, caller: DeviceId, request: &MailboxRequest) -> Outcome<ExchangeOutcome, S> {
        let mut reply = MailboxReply { ledger_epoch: self.ledger.epoch().0, ..MailboxReply::default() };
        let is_on = self.ledger.mailbox_since().is_some() && self.ledger.admits(caller);
        if !is_on || self.admitted.len() > MAILBOX_DEVICES_MAX {
            reply.set_status(if is_on { MailboxStatus::TooManyDevices } else { MailboxStatus::Off });
            return Ok(ExchangeOutcome { reply, recipients: Vec::new(), stored_bytes: 0 });
        }
        let lists = [request.wanted_epochs.len(), request.received_epochs.len(), request.keys.len()];
        if lists.into_iter().any(|count| count > MAILBOX_KEYS_MAX) {
            return Err(MailboxError::Invalid("it names too many keys"));
        }
        if request.entries.len() > MAILBOX_ENTRIES_PER_CALL_MAX {
            return Err(MailboxError::Invalid("it has too many entries"));
        }
        if request.heads.len().max(request.skipped_device_ids.len()) > MAILBOX_CHAINS_PER_CALL_MAX {
            return Err(MailboxError::Invalid("it names too many chains"));
        }
        let heads_before = self.record_request(caller, request);
        if request.restart {
            self.chain(caller).clear()?;
        }
        reply.set_status(MailboxStatus::Open);
        let newest_message = self.store_entries(caller, &request.entries, &mut reply)?;
        request.keys.iter().for_each(|key| keys::store(&mut self.records, self.ledger, caller, key, self.now_ms));
        for author in self.authors() {
            let (head, last) = (self.head(caller, author), self.range(author).last);
            let is_confirmed = self.check_head(caller, author, request)?;
            if is_confirmed || author == caller || head < last || head != head_in(&heads_before, author) {
                self.prune_chain(author)?;
            }
            if author != caller && !reply.more && !request.skipped_device_ids.iter().any(|id| *id == author.0[..]) {
                self.deliver(caller, author, &mut reply)?;
            }
        }
        if !self.head_tags.is_empty() && !reply.more && !request.skipped_device_ids.iter().any(|id| *id == caller.0[..])
        {
            self.deliver(caller, caller, &mut reply)?;
            // The caller sees from the range whether there is more of its own.
            reply.more = false;
        }
        self.describe(caller, &mut reply);
        let own = self.ledger.owner_of(caller).map_or(&[][..], |person| &person.devices);
        let lacks_message = |device: &DeviceId| {
            self.head(*device, caller) < newest_message && own.iter().all(|key| key.device_id() != *device)
        };
        let recipients = self.admitted.iter().copied().filter(lacks_message).collect();
        let stored_bytes = self.stored_bytes;
        self.save()?;
        Ok(ExchangeOutcome { reply, recipients, stored_bytes })
    }

    /// Deletes whatever has expired or is no longer needed, and everything if the mailbox is off.
    pub fn prune(mut self) -> Outcome<(), S> {
        for device in Vec::from_iter(self.records.keys().copied()) {
            let is_on = self.ledger.mailbox_since().is_some();
            if is_on {
                self.prune_chain(device)?
            } else {
                self.chain(device).clear()?
            }
            let record = self.records.entry(device).or_default();
            keys::delete_expired(record, self.now_ms);
            if !is_on || !self.ledger.admits(device) {
                // A former member's last messages are still delivered.
                record.keys.clear();
                if record.chain.as_ref().is_none_or(|chain| chain.bytes == 0) {
                    self.records.remove(&device);
                }
            }
        }
        self.save()
    }

    fn save(self) -> Outcome<(), S> {
        for device in self.stored.keys().filter(|device| !self.records.contains_key(device)) {
            self.store.put_device(*device, None)?;
            self.store.put_usage(*device, 0)?;
        }
        for (device, record) in self.records.iter().filter(|(device, it)| self.stored.get(device) != Some(*it)) {
            self.store.put_device(*device, Some(&encode(record)))?;
            if held_bytes(record) != self.stored.get(device).map_or(0, held_bytes) {
                self.store.put_usage(*device, held_bytes(record))?;
            }
        }
        Ok(())
    }

    pub(super) fn chain(&mut self, author: DeviceId) -> Chain<'_, S> {
        Chain {
            store: self.store,
            author,
            range: self.records.entry(author).or_default().chain.get_or_insert_default(),
        }
    }

    fn range(&self, author: DeviceId) -> MailboxChain {
        self.records.get(&author).and_then(|record| record.chain.clone()).unwrap_or_default()
    }

    /// Returns the devices of which entries are held.
    pub(super) fn authors(&self) -> Vec<DeviceId> {
        self.records.keys().copied().filter(|author| self.range(*author).bytes > 0).collect()
    }

    /// Returns the counter up to which `reader` has reported `author`'s entries.
    pub(super) fn head(&self, reader: DeviceId, author: DeviceId) -> u64 {
        self.records.get(&reader).map_or(0, |record| head_in(&record.heads, author))
    }

    /// Updates the caller's record, and returns its previous heads.
    fn record_request(&mut self, caller: DeviceId, request: &MailboxRequest) -> Vec<EntryRef> {
        let authors: BTreeSet<DeviceId> = self.admitted.iter().copied().chain(self.authors()).collect();
        let heads = authors.into_iter().map(|author| entry_ref(author, head_in(&request.heads, author)));
        let record = self.records.entry(caller).or_default();
        if record.seen_ms.abs_diff(self.now_ms) >= SEEN_PRECISION_MS {
            record.seen_ms = self.now_ms;
        }
        // A later time than its last rekey says that the device has listed its missing keys since.
        record.seen_ms = record.seen_ms.max(self.ledger.leaf_refreshed_ms(caller).map_or(0, |ms| ms.saturating_add(1)));
        record.moderation = moderation::accept(self.ledger, caller, request.moderation);
        record.wanted_epochs.clone_from(&request.wanted_epochs);
        record.keys.retain(|key| !request.received_epochs.contains(&key.epoch));
        keys::delete_expired(record, self.now_ms);
        std::mem::replace(&mut record.heads, heads.filter(|head| head.counter > 0).collect())
    }

    /// Stores the entries that extend the caller's range. Returns the counter of the newest message among them, or 0.
    fn store_entries(&mut self, caller: DeviceId, items: &[MailboxEntry], reply: &mut MailboxReply) -> Outcome<u64, S> {
        let mut room = self.room_for(caller);
        let mut newest_message = 0;
        for item in items {
            let mut entry = self.parse_entry(caller, item).map_err(MailboxError::<S::Error>::Invalid)?;
            let (counter, range) = (entry.header.counter, self.range(caller));
            let is_backfill = counter < range.first;
            let is_voted_out = self
                .ledger
                .retracted()
                .iter()
                .any(|pin| (pin.device, pin.counter) == (caller, counter) && entry.hash() == pin.hash);
            let has_no_room = is_backfill && range.bytes >= BACKFILL_BODIES_BYTES;
            if is_voted_out || has_no_room || self.store.is_entry_retracted(caller, counter, entry.hash())? {
                entry.drop_content();
            }
            // The caller may not know of a removal yet. It sends the entry again, under a newer key.
            let epoch = Epoch(entry.header.group_epoch.max(entry.item.outer_epoch));
            let is_unsafe = entry.has_content() && !self.ledger.is_message_key_safe_since(epoch);
            if is_unsafe || (is_backfill && range.bytes >= BACKFILL_BYTES) {
                break;
            }
            if !self.chain(caller).adjoins(&entry)? {
                continue;
            }
            if !is_backfill {
                self.confirm(caller, caller, range.last);
            }
            // This comes before the quota, so that a moderator can delete what has filled the mailbox.
            if entry.header.kind() == EntryKind::Retract {
                self.apply_retraction(caller, entry.body())?;
                room = self.room_for(caller);
            }
            let stored_bytes = self.stored_bytes + entry.quota_bytes();
            if entry.quota_bytes() > room || stored_bytes > self.account_room {
                reply.set_status(MailboxStatus::Full);
                break;
            }
            if stored_bytes > self.cluster_room {
                reply.set_status(MailboxStatus::ClusterFull);
                break;
            }
            self.chain(caller).insert(&mut entry)?;
            (room, self.stored_bytes) = (room - entry.quota_bytes(), stored_bytes);
            let is_message = matches!(entry.header.kind(), EntryKind::Text | EntryKind::Whisper | EntryKind::FileOffer);
            if is_message && entry.has_content() {
                newest_message = newest_message.max(counter);
            }
        }
        Ok(newest_message)
    }

    /// Returns the bytes that the quotas of the pool and of the caller's account leave.
    fn room_for(&self, caller: DeviceId) -> u64 {
        let held = |device: DeviceId| self.range(device).bytes;
        let own = self.ledger.owner_of(caller).into_iter().flat_map(|person| &person.devices);
        let account_bytes: u64 = own.map(|key| held(key.device_id())).sum();
        let pool_bytes: u64 = self.records.keys().map(|device| held(*device)).sum();
        MAILBOX_BYTES_PER_POOL_MAX
            .saturating_sub(pool_bytes)
            .min(MAILBOX_BYTES_PER_ACCOUNT_MAX.saturating_sub(account_bytes))
    }

    fn parse_entry(&self, caller: DeviceId, item: &MailboxEntry) -> Result<HeldEntry, &'static str> {
        if item.encoded_len() > ENTRY_HEADER_BYTES_MAX + ENTRY_BODY_BYTES_MAX + ENTRY_OVERHEAD_BYTES_MAX {
            return Err("an entry is too long");
        }
        let entry = HeldEntry::new(item.clone(), self.arrival_ms).ok_or("an entry's header does not decode")?;
        let (header, signed) = (&entry.header, item.entry.clone().unwrap_or_default());
        let mut keys = self.ledger.owner_of(caller).into_iter().flat_map(|person| &person.devices);
        let is_signed = keys.any(|key| {
            key.device_id() == caller
                && key.verify(SigningContext::LogEntry, &[&signed.header], &signed.signature).is_ok()
        });
        if !is_signed || header.device_id != caller.0[..] || header.pool_id != self.pool.0[..] {
            return Err("an entry is not the caller's own in this pool");
        }
        if !(1..1 << 62).contains(&header.counter) {
            return Err("no entry has such a counter");
        }
        // A header of format 1 has no body hash, because it contains the text.
        let is_sealed = item.outer_epoch > 0 || (header.group_epoch > 0 && (has_ledger(self.pool) || header.sealed));
        if header.body_hash.is_empty() || (entry.has_content() && !is_sealed) {
            return Err("an entry is not encrypted");
        }
        Ok(entry)
    }

    /// Deletes the body that a `Retract` entry names. An author's separate call for it may be late, or lost in a restore,
    /// and a moderator makes none.
    fn apply_retraction(&mut self, by: DeviceId, body: &[u8]) -> Outcome<(), S> {
        let Some(target) = body.get(SALT_BYTES..).and_then(|it| Retraction::decode(it).ok()) else { return Ok(()) };
        let hash = target.hash.as_slice().try_into().ok();
        let author = DeviceId::try_from(&target.device_id[..]).ok().filter(|it| self.ledger.owner_of(*it).is_some());
        let Some(author) = author else { return Ok(()) };
        let is_held = self.range(author).last > 0;
        let own = self.ledger.owner_of(by).map_or(&[][..], |person| &person.devices);
        if own.iter().any(|key| key.device_id() == author) {
            if is_held {
                self.chain(author).drop_content_at(target.counter, |it| it.matches(hash))?;
            }
        } else if moderation::may_moderate(&self.records, self.ledger, by, author) {
            self.store.delete_entry_notice(author, target.counter, hash)?;
            if is_held {
                self.chain(author).drop_content_at(target.counter, |it| it.is_public() && it.matches(hash))?;
            }
        }
        Ok(())
    }

    /// Checks whether the caller's head is on the held branch of a chain, and returns whether that confirms more of it.
    fn check_head(&mut self, caller: DeviceId, author: DeviceId, request: &MailboxRequest) -> Outcome<bool, S> {
        let Some(at) = request.heads.iter().position(|head| head.device_id == author.0[..]) else { return Ok(false) };
        let (head, range) = (request.heads[at].counter, self.range(author));
        let is_held = match self.head_tags.get(at).copied() {
            _ if head.min(range.last) <= range.confirmed => return Ok(false),
            Some(tag) => self.chain(author).get(head)?.is_some_and(|entry| head_tag(entry.hash()) == tag),
            None => true,
        };
        Ok(is_held && self.confirm(caller, author, head.min(range.last)))
    }

    /// Records that `holder` has an author's held entries up to a counter, and returns whether that is news. The author may yet
    /// be rolled back, so it confirms only what the readers have reported.
    fn confirm(&mut self, holder: DeviceId, author: DeviceId, counter: u64) -> bool {
        let counter = if holder == author { counter.min(self.fetched(author).unwrap_or(0)) } else { counter };
        let range = self.chain(author).range;
        let is_news = counter > range.confirmed;
        range.confirmed = range.confirmed.max(counter);
        is_news
    }

    /// Returns the lowest head of a chain that its readers have reported, if it has readers.
    fn fetched(&self, author: DeviceId) -> Option<u64> {
        self.admitted.iter().filter(|reader| **reader != author).map(|reader| self.head(*reader, author)).min()
    }

    fn prune_chain(&mut self, author: DeviceId) -> Outcome<(), S> {
        // After a rollback of the author, the readers' heads may all be on another branch.
        let fetched = self.fetched(author).map_or(u64::MAX, |fetched| fetched.min(self.range(author).confirmed));
        let fetched = if self.kept_authors.contains(&author) { 0 } else { fetched };
        let (now_ms, keep_ms) = (self.now_ms, self.keep_ms);
        self.chain(author).prune(fetched, now_ms, keep_ms)
    }

    /// Adds the entries that continue the reader's copy of a chain, without the bodies that it may not read.
    fn deliver(&mut self, reader: DeviceId, author: DeviceId, reply: &mut MailboxReply) -> Outcome<(), S> {
        let (ledger, first) = (self.ledger, self.head(reader, author).saturating_add(1));
        let mut bytes: usize = reply.entries.iter().map(MailboxEntry::encoded_len).sum();
        let is_complete = self.chain(author).scan(first, |mut entry| {
            if !ledger.may_read(reader, Epoch(entry.header.group_epoch)) {
                entry.drop_content();
            }
            bytes += entry.item.encoded_len();
            reply.entries.push(entry.item);
            bytes < REPLY_BYTES
        })?;
        reply.more = !is_complete;
        Ok(())
    }

    /// Tells the caller what is held of its chain, and what others need from it.
    fn describe(&self, caller: DeviceId, reply: &mut MailboxReply) {
        let MailboxChain { first, last, last_hash, bytes, bodies_from, .. } = self.range(caller);
        let readers = self.admitted.iter().filter(|reader| **reader != caller && self.is_active(**reader));
        let lacked = readers.map(|reader| self.head(*reader, caller).saturating_add(1)).min();
        reply.wanted_from = lacked.filter(|lacked| *lacked < first && bytes < BACKFILL_BYTES).unwrap_or(0);
        (reply.first, reply.last, reply.last_hash) = (first, last, last_hash);
        reply.bodies_from = bodies_from;
        let others = self.admitted.iter().filter(|reader| **reader != caller);
        reply.fetched_counter = others.map(|reader| self.head(*reader, caller)).max().unwrap_or(0);
        reply.wants_bodies = bytes < BACKFILL_BODIES_BYTES;
        reply.keys = self.records.get(&caller).map(|record| keys::stored_for(caller, record)).unwrap_or_default();
        let active = Vec::from_iter(self.admitted.iter().copied().filter(|device| self.is_active(*device)));
        reply.wanted_keys = keys::wanted(&self.records, self.ledger, caller, &active);
        let reporters = self.records.iter().filter(|(_, record)| record.seen_ms > 0).map(|(device, _)| *device);
        reply.reported_heads = reporters.map(|device| entry_ref(device, self.head(device, device))).collect();
    }

    /// Returns whether a device may still come. What expired is not stored again for one that stays away.
    fn is_active(&self, device: DeviceId) -> bool {
        let seen_ms = self.records.get(&device).map(|record| record.seen_ms);
        let joined_ms = self.ledger.owner_of(device).map(|person| person.joined.ms);
        let latest_ms = seen_ms.max(joined_ms).max(self.ledger.mailbox_since().map(|since| since.ms));
        latest_ms.is_some_and(|at_ms| self.now_ms < at_ms.saturating_add(MAILBOX_LIFE_MS))
    }
}

/// Returns the part of an entry's hash that accompanies a reported head.
#[doc(hidden)]
pub fn head_tag(hash: [u8; 32]) -> u64 {
    u64::from_le_bytes(*hash.first_chunk().expect("a hash has more than eight bytes"))
}

/// Deletes the encrypted body of a retracted entry, if the mailbox holds it.
pub fn retract<S: MailboxStore>(store: &mut S, author: DeviceId, counter: u64) -> Outcome<(), S> {
    retract_entry(store, author, counter, None)
}

/// Like [`retract`], but spares an entry with another hash.
#[doc(hidden)]
pub fn retract_entry<S: MailboxStore>(
    store: &mut S,
    author: DeviceId,
    counter: u64,
    hash: Option<[u8; 32]>,
) -> Outcome<(), S> {
    change_chain(store, author, |mut chain| chain.drop_content_at(counter, |it| it.matches(hash)))
}

/// Deletes what a device stored after a departure that a restored cluster had forgotten. Readers would trust it.
#[doc(hidden)]
pub fn discard_late<S: MailboxStore>(store: &mut S, author: DeviceId, departed_ms: u64) -> Outcome<(), S> {
    change_chain(store, author, |mut chain| chain.truncate_after(departed_ms))
}

fn change_chain<S: MailboxStore>(
    store: &mut S,
    author: DeviceId,
    change: impl FnOnce(Chain<'_, S>) -> Outcome<(), S>,
) -> Outcome<(), S> {
    let Some((_, stored)) = store.devices()?.into_iter().find(|(device, _)| *device == author) else { return Ok(()) };
    let mut record: MailboxDeviceRecord = decode::<_, S::Error>(&stored)?;
    let Some(range) = &mut record.chain else { return Ok(()) };
    change(Chain { store, author, range })?;
    store.put_usage(author, held_bytes(&record))?;
    Ok(store.put_device(author, Some(&encode(&record)))?)
}

fn held_bytes(record: &MailboxDeviceRecord) -> u64 {
    record.chain.as_ref().map_or(0, |chain| chain.bytes)
}

fn head_in(heads: &[EntryRef], author: DeviceId) -> u64 {
    heads.iter().find(|head| head.device_id == author.0[..]).map_or(0, |head| head.counter)
}

pub(super) fn entry_ref(device: DeviceId, counter: u64) -> EntryRef {
    EntryRef { device_id: Bytes::copy_from_slice(&device.0), counter }
}
