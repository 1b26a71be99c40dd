//! The ids of messages on a discarded branch. Each now names another entry, while the user may still mean the old one.
//!
//! | key in `Table::Kept` | value |
//! |---|---|
//! | `ids/`, device, counter | a bit for each `IdUse` that the user was warned of; then the recipients of the whispers that had the id |

use std::collections::BTreeMap;

use rockpool_proto::DeviceId;

use super::MessageLog;
use crate::common::content::Root;
use crate::common::record::{Record, Table, View};
use crate::entry::{EntryId, Kind, Recipient};

const KEY_PREFIX: &[u8] = b"ids/";
/// With two, every entry differs from one of them.
const RECIPIENTS_MAX: usize = 2;

/// What a command does with a message. The values are stored.
#[derive(Clone, Copy)]
pub(crate) enum IdUse {
    Retract = 1,
    Edit = 2,
    Save = 4,
    Enclose = 8,
    Announce = 16,
    Reply = 32,
    React = 64,
}

#[derive(Debug, Default)]
pub(super) struct ReusedId {
    warned_uses: u8,
    recipients: Vec<[u8; 16]>,
}

pub(super) fn load(view: &dyn View) -> BTreeMap<EntryId, ReusedId> {
    let mut ids = BTreeMap::new();
    view.scan(Table::Kept, KEY_PREFIX, &mut |key, value| {
        ids.extend(decode(key, value));
        key.starts_with(KEY_PREFIX)
    });
    ids
}

fn decode(key: &[u8], value: &[u8]) -> Option<(EntryId, ReusedId)> {
    let (device, counter) = key.strip_prefix(KEY_PREFIX)?.split_first_chunk()?;
    let id = EntryId { device: DeviceId(*device), counter: u64::from_be_bytes(counter.try_into().ok()?) };
    let (warned, recipients) = value.split_first()?;
    Some((id, ReusedId { warned_uses: *warned, recipients: recipients.as_chunks().0.to_vec() }))
}

fn record(id: EntryId, reused: Option<&ReusedId>) -> Record {
    let key = [KEY_PREFIX, id.device.as_bytes(), &id.counter.to_be_bytes()].concat();
    let value = reused.map(|it| [&[it.warned_uses], it.recipients.as_flattened()].concat().into());
    Record { table: Table::Kept, key, value }
}

impl MessageLog {
    /// Remembers the ids of a chain's messages from `first` on, before they are discarded.
    pub(super) fn remember_reused_ids(&mut self, device: DeviceId, first: u64) {
        let id = |counter| EntryId { device, counter };
        // So the chain's quota bounds these records too.
        let deleted = id(0)..=id(self.chains.get(&device).map_or(0, |chain| chain.deleted_up_to()));
        for (id, _) in self.reused_ids.extract_if(deleted, |_, _| true) {
            self.disk.put_record(record(id, None));
        }
        for id in (first..=self.chain_length(device)).map(id) {
            let recipient = self.recipient_id(id);
            // A whisper that was retracted no longer says whom it was for.
            let recipient =
                recipient.or((self.kind(id) == Some(Kind::Whisper) && self.is_erased(id)).then_some([0; 16]));
            if recipient.is_none() && !matches!(self.kind(id), Some(Kind::Text | Kind::FileOffer)) {
                continue;
            }
            let reused = self.reused_ids.entry(id).or_default();
            reused.warned_uses = 0;
            reused.recipients.extend(recipient);
            reused.recipients.dedup();
            reused.recipients.truncate(RECIPIENTS_MAX);
            self.disk.put_record(record(id, Some(reused)));
        }
    }

    /// Returns whether this id has passed to another entry since the user last used it in this way.
    fn has_reuse_warning(&self, id: EntryId, id_use: IdUse) -> bool {
        let is_ambiguous = match id_use {
            // Only an answer to a whisper can do harm. `has_changed_readers` covers the whispers that are still known.
            IdUse::Reply | IdUse::React => self.replacements(id).any(|it| self.may_be_retracted_whisper(it)),
            _ => self.reused_ids.contains_key(&id) || self.replacements(id).next().is_some(),
        };
        is_ambiguous
            && self.kind(id).is_some()
            && self.reused_ids.get(&id).is_none_or(|it| it.warned_uses & id_use as u8 == 0)
    }

    /// Returns whether the next retraction of this id is refused, since the user may mean another entry.
    #[doc(hidden)]
    pub fn doubts_retraction(&self, id: EntryId) -> bool {
        self.has_reuse_warning(id, IdUse::Retract)
    }

    pub(crate) fn take_reuse_warning(&mut self, id: EntryId, id_use: IdUse) -> bool {
        if !self.has_reuse_warning(id, id_use) {
            return false;
        }
        let reused = self.reused_ids.entry(id).or_default();
        reused.warned_uses |= id_use as u8;
        self.disk.put_record(record(id, Some(reused)));
        true
    }

    /// Returns whether this id named a whisper, and now names an entry for other readers.
    pub(crate) fn has_changed_readers(&self, id: EntryId) -> bool {
        let remembered = self.reused_ids.get(&id).into_iter().flat_map(|it| it.recipients.iter().copied());
        let replaced = self.replacements(id).filter_map(|it| self.recipient_id(it));
        remembered.chain(replaced).any(|to| Some(to) != self.recipient_id(id))
    }

    /// Returns the ids that may now name the offer of `root` that had this id; none while a merge has yet to bring it back.
    #[doc(hidden)]
    pub fn ids_of_offer(&self, id: EntryId, root: Root) -> Vec<EntryId> {
        let content = |id: &EntryId| self.offer(*id).map(|offer| offer.manifest_root);
        let mut ids = Vec::from_iter(std::iter::once(id).chain(self.replacements(id)));
        let is_kept = self.chains.get(&id.device).is_some_and(|chain| id.counter > chain.deleted_up_to());
        let is_merging = ids.len() == 1 && is_kept && self.reused_ids.contains_key(&id);
        // An erased offer no longer says what it held.
        let wanted = (is_merging || ids.iter().any(|id| content(id) == Some(root))).then_some(root);
        ids.retain(|id| {
            content(id) == wanted
                && matches!(self.kind(*id), None | Some(Kind::FileOffer | Kind::Whisper | Kind::Later))
        });
        ids
    }

    /// Returns the id that an offer of `root` has now; `None` if other content has taken its id, and it is not back yet.
    #[doc(hidden)]
    pub fn current_offer_id(&self, id: EntryId, root: Root) -> Option<EntryId> {
        let has_root = |id: &EntryId| self.offer(*id).map(|offer| offer.manifest_root == root);
        let moved = || self.replacements(id).find(|it| has_root(it) == Some(true));
        match has_root(&id) {
            Some(true) => Some(id),
            Some(false) => moved(),
            None => moved().or(Some(id)),
        }
    }

    /// Returns the entries after `id` in which its device has offered `root`, open or not.
    #[doc(hidden)]
    pub fn later_offers_of(&self, id: EntryId, root: Root) -> impl Iterator<Item = EntryId> {
        self.offers.of_root(root).filter(move |later| later.device == id.device && later.counter > id.counter)
    }

    /// Returns the new ids of the entries that had this one. Unlike the records, they are known after the store was
    /// lost, or an earlier release discarded the branch.
    #[doc(hidden)]
    pub fn replacements(&self, id: EntryId) -> impl Iterator<Item = EntryId> {
        let counters = self.chains.get(&id.device).into_iter().flat_map(move |chain| chain.replacements_at(id.counter));
        counters.map(move |counter| EntryId { counter, ..id })
    }

    fn may_be_retracted_whisper(&self, replacement: EntryId) -> bool {
        match self.kind(replacement) {
            // What was retracted before the merge has an empty replacement.
            Some(Kind::Later) => true,
            Some(Kind::Whisper) => self.is_erased(replacement),
            _ => false,
        }
    }

    fn recipient_id(&self, id: EntryId) -> Option<[u8; 16]> {
        self.whisper_info(id).map(|whisper| match whisper.to {
            Recipient::Person(account) => account.0,
            Recipient::Device(device) => device.0,
        })
    }

    fn is_erased(&self, id: EntryId) -> bool {
        self.entry(id).is_some_and(|entry| entry.is_dropped())
    }
}
