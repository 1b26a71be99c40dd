//! Messages as the user sees them: whispers decrypted, edits and reactions applied.
//!
//! A [`Message`] is computed from the set of entries, so the order of arrival does not matter. Among the author's
//! edits, and among one account's changes to one reaction, the last by signed time and id wins. Memory holds only the
//! references between entries; the text stays on disk, where whispers stay encrypted.

use std::collections::{BTreeMap, BTreeSet};

use rockpool_proto::limits::{AMENDMENTS_PER_MESSAGE_MAX, REACTION_SIGNS_MAX};
use rockpool_proto::{AccountId, DeviceId};
use rockpool_seal::ExchangeSecret;
use rockpool_text::caseless;

use super::conversation_index::WhisperInfo;
use super::{Ignore, MessageLog};
use crate::entry::envelope::Envelope;
use crate::entry::whisper::OpenedWhisper;
use crate::entry::{Body, EntryId, Kind, OfferPreview, Reaction, Recipient, StoredEntry, Text, Whisper};
use crate::roster::Directory;

/// A text message with its edits and reactions applied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Message {
    /// The message, with the text of its latest edit.
    pub text: Text,
    /// The recipient, if the message is a whisper.
    pub to: Option<Recipient>,
    /// Whether the text comes from an edit.
    pub edited: bool,
    /// Each reaction with the accounts that added it, most frequent first.
    pub reactions: Vec<(String, BTreeSet<AccountId>)>,
}

/// Returns whether `device` may read a whisper from `author` to `to`.
fn is_recipient(directory: &Directory, author: DeviceId, to: Recipient, device: DeviceId) -> bool {
    directory.same_account(author, device)
        || match to {
            Recipient::Person(account) => directory.member_of(device).is_some_and(|owner| owner.account == account),
            Recipient::Device(only) => only == device,
        }
}

impl MessageLog {
    /// Indexes the stored whispers and amendments after a restart. `secret` decrypts whispers from now on.
    pub(crate) fn restore_conversation(&mut self, directory: &Directory, secret: Option<ExchangeSecret>) {
        self.conversation.secret = secret;
        self.conversation.keys.load(&*self.disk.view());
        for id in self.entries_with_bodies(&[Kind::Later]) {
            if self.restore_from_gist(directory, id).is_none()
                && let Some(entry) = self.entry(id)
            {
                self.index_handover(directory, &entry).iter().for_each(|opened| _ = self.gists.remove(opened));
            }
        }
        for id in self.entries_with_bodies(&[Kind::Whisper, Kind::Edit, Kind::Reaction]) {
            if self.restore_from_gist(directory, id).is_none()
                && let Some(entry) = self.entry(id)
            {
                self.index_conversation(directory, &entry);
            }
        }
        self.gists.clear();
    }

    /// Sets the whisper decryption secret when an open pool gets a ledger. No whisper was readable before, so none
    /// needs indexing.
    pub(crate) fn set_exchange_secret(&mut self, secret: ExchangeSecret) {
        self.conversation.secret = Some(secret);
    }

    /// Indexes a whisper or an amendment. Returns its plaintext body, if it is for this device and not deleted.
    pub(crate) fn index_conversation(&mut self, directory: &Directory, entry: &StoredEntry) -> Option<Body> {
        let id = entry.id;
        self.chains.get(&id.device)?.summary_at(id.counter).filter(|known| known.has_body)?;
        let ((said, to), key) = match entry.body {
            Body::Envelope(_) => {
                self.conversation.keys.record_whisper(entry);
                let (opened, has_slot) = self.open_whisper(directory, entry)?;
                self.conversation.keys.record_use(self.me, entry, &opened, has_slot);
                ((*opened.whisper.said, Some(opened.whisper.to)), Some(opened.key.key))
            }
            _ => (self.plaintext(directory, entry)?, None),
        };
        let (target, kind) = match &said {
            Body::Edit(edit) => (edit.target, Kind::Edit),
            Body::Reaction(reaction) => (reaction.target, Kind::Reaction),
            _ => {
                let mut whispers = WhisperInfo { to: to?, files: None };
                if let Body::FileOffer(offer) = &said {
                    whispers.files = Some(offer.manifest_root);
                    self.index_offer(entry, offer, Some(&key?));
                }
                self.conversation.whispers.insert(id, whispers);
                return Some(Body::Whisper(Whisper { to: whispers.to, said: Box::new(said) }));
            }
        };
        self.index_amendment(directory, entry, kind, target).then_some(said)
    }

    /// Returns whether the edit or reaction has a target that it may change.
    pub(super) fn index_amendment(
        &mut self,
        directory: &Directory,
        entry: &StoredEntry,
        kind: Kind,
        target: EntryId,
    ) -> bool {
        let target = self.resolve(entry, target);
        if kind == Kind::Edit && target.is_some_and(|it| self.is_retracted(directory, it)) {
            self.drop_body(entry.id);
            return false;
        }
        self.references.insert(entry);
        target.inspect(|target| self.conversation.attach(entry.id, kind, *target)).is_some()
    }

    /// Indexes a whispered text without decrypting it. Returns `None` unless its key has opened another whisper.
    pub(super) fn index_text_in_thread(
        &mut self,
        directory: &Directory,
        entry: &StoredEntry,
        key_check: [u8; 32],
        to: Recipient,
        has_slot: bool,
    ) -> Option<()> {
        if is_recipient(directory, entry.id.device, to, self.me) {
            self.conversation.keys.record_further_use(self.me, entry, (entry.id.device, key_check), has_slot)?;
            self.conversation.whispers.insert(entry.id, WhisperInfo { to, files: None });
        }
        Some(())
    }

    /// Returns an entry's plaintext body, with the recipient if it is a whisper; `None` for a whisper to others.
    pub(super) fn plaintext(&self, directory: &Directory, entry: &StoredEntry) -> Option<(Body, Option<Recipient>)> {
        let whisper = match &entry.body {
            Body::Envelope(_) => self.open_whisper(directory, entry)?.0.whisper,
            Body::Whisper(whisper) => whisper.clone(),
            open => return Some((open.clone(), None)),
        };
        is_recipient(directory, entry.id.device, whisper.to, self.me).then_some((*whisper.said, Some(whisper.to)))
    }

    /// Decrypts a whisper that is meant for this device. Also returns whether it has a slot for it.
    fn open_whisper(&self, directory: &Directory, entry: &StoredEntry) -> Option<(OpenedWhisper, bool)> {
        self.decrypt_whisper(entry).filter(|(it, _)| is_recipient(directory, entry.id.device, it.whisper.to, self.me))
    }

    pub(super) fn decrypt_whisper(&self, entry: &StoredEntry) -> Option<(OpenedWhisper, bool)> {
        let Body::Envelope(sealed) = &entry.body else { return None };
        let (author, envelope) = (entry.id.device, Envelope::decode(self.pool, entry.id, sealed)?);
        let in_slot = envelope.key_in_slot(self.conversation.secret.as_ref()?);
        let has_slot = in_slot.is_some();
        let key = in_slot.or_else(|| self.conversation.keys.find_given(author, &envelope))?;
        Some((OpenedWhisper::new(author, &envelope, key)?, has_slot))
    }

    fn shown_plaintext(&self, directory: &Directory, entry: &StoredEntry) -> Option<(Body, Option<Recipient>)> {
        self.plaintext(directory, entry).filter(|_| !self.awaits_expiry(entry.id))
    }

    /// Returns the current state of a text message, if this device can read it.
    pub fn message(&self, directory: &Directory, entry: &StoredEntry) -> Option<Message> {
        let (Body::Text(text), to) = self.shown_plaintext(directory, entry)? else { return None };
        Some(self.amended(directory, entry.id, Message { text, to, ..Message::default() }))
    }

    /// Returns a file offer as a message whose text is its caption, if this device can read it.
    pub fn offer_as_message(&self, directory: &Directory, entry: &StoredEntry) -> Option<Message> {
        let (Body::FileOffer(offer), to) = self.shown_plaintext(directory, entry)? else { return None };
        let text = offer.preview.map(|preview| preview.caption().into()).unwrap_or_default();
        Some(self.amended(directory, entry.id, Message { text, to, ..Message::default() }))
    }

    /// Reads the caption and thumbnails of a file offer from disk.
    pub fn offer_preview(&self, directory: &Directory, id: EntryId) -> Option<OfferPreview> {
        let (Body::FileOffer(offer), _) = self.shown_plaintext(directory, &*self.entry(id)?)? else { return None };
        offer.preview.map(|preview| *preview)
    }

    /// Applies the edits and reactions of entry `target` to its message.
    fn amended(&self, directory: &Directory, target: EntryId, mut message: Message) -> Message {
        // Spellings of one reaction, such as an emoji with and without U+FE0F, count together under the first.
        let mut signs: BTreeMap<String, (String, BTreeSet<AccountId>)> = BTreeMap::new();
        let amendments =
            self.newest_amendments(target, Kind::Edit).chain(self.newest_amendments(target, Kind::Reaction));
        let amendments = amendments.filter(|id| self.amends(directory, *id) == Some(target));
        let amendments = amendments.filter(|id| self.ignores(directory, id.device) != Some(Ignore::Blocked));
        let mut amendments: Vec<_> = amendments.filter_map(|id| self.entry(id)).collect();
        amendments.sort_by_key(|amendment| (amendment.header.time, amendment.id));
        for amendment in amendments {
            match (self.plaintext(directory, &amendment), directory.member_of(amendment.id.device)) {
                (Some((Body::Edit(edit), _)), _) => (message.text.text, message.edited) = (edit.text, true),
                (Some((Body::Reaction(reaction), _)), Some(by)) => {
                    let (_, people) = signs.entry(caseless(&reaction.sign)).or_insert((reaction.sign, BTreeSet::new()));
                    match reaction.removed {
                        true => people.remove(&by.account),
                        false => people.insert(by.account),
                    };
                }
                _ => {}
            }
        }
        message.reactions = signs.into_values().filter(|(_, people)| !people.is_empty()).collect();
        message.reactions.sort_by_key(|(_, people)| std::cmp::Reverse(people.len()));
        message.reactions.truncate(REACTION_SIGNS_MAX);
        message
    }

    /// Returns the edit whose text a message shows.
    #[doc(hidden)]
    pub fn latest_edit(&self, directory: &Directory, target: EntryId) -> Option<EntryId> {
        let edits = self.newest_amendments(target, Kind::Edit);
        let valid = edits.filter(|id| self.has_body(*id) && self.amends(directory, *id) == Some(target));
        valid.max_by_key(|id| (self.entry(*id).map(|edit| edit.header.time), *id))
    }

    /// Returns this account's amendments that a new one should replace, but that a fast clock has dated after it.
    pub(crate) fn amendments_dated_after(&self, directory: &Directory, new: &Body) -> Vec<EntryId> {
        let (target, kind) = match new {
            Body::Whisper(whisper) => return self.amendments_dated_after(directory, &whisper.said),
            Body::Edit(edit) => (edit.target, Kind::Edit),
            Body::Reaction(reaction) => (reaction.target, Kind::Reaction),
            _ => return Vec::new(),
        };
        let own = self.newest_amendments(target, kind).filter(|id| directory.same_account(id.device, self.me));
        let later = own.filter_map(|id| self.entry(id)).filter(|it| !self.clock.has_reached(it.header.time));
        let replaced = later.filter(|entry| match (self.plaintext(directory, entry), new) {
            (Some((Body::Reaction(old), _)), Body::Reaction(new)) => caseless(&old.sign) == caseless(&new.sign),
            (old, _) => matches!(old, Some((Body::Edit(_), _))),
        });
        replaced.map(|entry| entry.id).collect()
    }

    /// Respells a new reaction as this account last added it, or else as the message first got it. Devices of
    /// earlier releases compare reactions byte for byte, and then count the same.
    pub(crate) fn respell_reaction(&self, directory: &Directory, reaction: Reaction) -> Reaction {
        let (target, key) = (reaction.target, caseless(&reaction.sign));
        let ids =
            self.newest_amendments(target, Kind::Reaction).filter(|id| self.amends(directory, *id) == Some(target));
        let mut added = Vec::new();
        for entry in ids.filter_map(|id| self.entry(id)) {
            if let Some((Body::Reaction(earlier), _)) = self.plaintext(directory, &entry)
                && !earlier.removed
                && caseless(&earlier.sign) == key
            {
                added.push((entry.header.time, entry.id, earlier.sign));
            }
        }
        added.sort();
        let own = added.iter().rfind(|(_, id, _)| directory.same_account(id.device, self.me));
        match own.or(added.first()) {
            Some((_, _, sign)) => Reaction { sign: sign.clone(), ..reaction },
            None => reaction,
        }
    }

    /// Returns the message that an edit or reaction changes, if that message is here and the change is permitted. A
    /// whisper can be amended only in whispers from its participants, and a public message only publicly.
    pub fn amends(&self, directory: &Directory, id: EntryId) -> Option<EntryId> {
        let target = *self.conversation.targets.get(&id).filter(|_| !self.is_late(id))?;
        let is_in_place = match self.kind(id)? {
            Kind::Whisper => self.is_whispered_to(directory, target, id.device),
            _ => matches!(self.kind(target)?, Kind::Text | Kind::FileOffer),
        };
        let is_edit = *self.conversation.amendments.get(&target)?.get(&id)? == Kind::Edit;
        (is_in_place && (!is_edit || directory.same_account(id.device, target.device))).then_some(target)
    }

    /// Returns a message's amendments of one kind, valid or not, by device and counter.
    pub(crate) fn amendments(&self, target: EntryId, kind: Kind) -> impl DoubleEndedIterator<Item = EntryId> {
        let all = self.conversation.amendments.get(&target).into_iter().flatten();
        all.filter(move |(_, its)| **its == kind).map(|(id, _)| *id)
    }

    /// Returns only each device's last few amendments, so that no device can make a message slow to display.
    fn newest_amendments(&self, target: EntryId, kind: Kind) -> impl Iterator<Item = EntryId> {
        let (mut device, mut count) = (None, 0);
        self.amendments(target, kind).rev().filter(move |id| {
            count = if device.replace(id.device) == Some(id.device) { count + 1 } else { 1 };
            count <= AMENDMENTS_PER_MESSAGE_MAX
        })
    }

    /// Deletes the bodies of an entry and of its edits.
    pub(crate) fn delete_body_and_edits(&mut self, id: EntryId) {
        self.strokes.mark_entry_changed(id);
        for id in self.amendments(id, Kind::Edit).chain([id]).collect::<Vec<_>>() {
            self.drop_body(id);
        }
    }

    /// Returns the details of a whispered text or offer; `None` for other entries, and for whispers to others.
    pub fn whisper_info(&self, id: EntryId) -> Option<WhisperInfo> {
        self.conversation.whispers.get(&id).copied()
    }

    /// Returns whether a whisper that this device decrypted is also addressed to `device`.
    #[doc(hidden)]
    pub fn is_whispered_to(&self, directory: &Directory, id: EntryId, device: DeviceId) -> bool {
        self.whisper_info(id).is_some_and(|whispers| is_recipient(directory, id.device, whispers.to, device))
    }
}
