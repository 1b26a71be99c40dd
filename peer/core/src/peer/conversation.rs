//! The rules for messages, whispers, replies, edits, reactions and retractions.
//!
//! A reply, edit or reaction to a whisper is whispered to the same people. A whisper is encrypted when it is written,
//! to the devices that the ledger admits at that time, so the cluster alone cannot add a reader. Later devices get its key
//! in a handover (`person`).

use std::sync::Arc;

use rockpool_proto::limits::{
    AMENDMENTS_PER_MESSAGE_MAX, DEVICES_PER_ACCOUNT_MAX, MESSAGE_TAGS_MAX, MESSAGE_TEXT_CHARS_MAX, REACTION_CHARS_MAX,
};
use rockpool_proto::{AccountId, DeviceId};
use rockpool_seal::Key;
use rockpool_trust::{Ledger, RuleViolation};

use super::membership::Membership;
use crate::api::event::Event;
use crate::api::output::Refusal;
use crate::common::local_device::LocalDevice;
use crate::entry::envelope::Readers;
use crate::entry::{Body, Edit, EntryId, Kind, OrderKey, Reaction, Recipient, StoredEntry, Text, Whisper};
use crate::log::{Message, MessageLog};

/// A read-only view of the pool's messages, which validates the user's commands and builds their entries.
#[derive(Clone, Copy)]
pub(super) struct Conversation<'a> {
    pub(super) membership: &'a Membership,
    pub(super) log: &'a MessageLog,
}

impl Conversation<'_> {
    // ---- Reading -----------------------------------------------------------------------------------------------------

    pub(super) fn is_retracted(self, id: EntryId) -> bool {
        self.log.is_retracted(self.membership.directory(), id)
    }

    pub(super) fn is_announced(self, id: EntryId) -> bool {
        self.membership.authority().announcements().any(|it| self.log.current_id(it.entry) == id)
    }

    pub(super) fn message(self, id: EntryId) -> Option<Message> {
        let entry = self.log.entry(id).filter(|_| !self.is_retracted(id))?;
        self.log.message(self.membership.directory(), &entry)
    }

    pub(super) fn offer_as_message(self, id: EntryId) -> Option<Message> {
        let entry = self.log.entry(id).filter(|_| !self.is_retracted(id))?;
        self.log.offer_as_message(self.membership.directory(), &entry)
    }

    pub(super) fn history(self, before: Option<OrderKey>, limit: usize) -> Vec<Arc<StoredEntry>> {
        let shown = self.log.before(before).filter(|id| !self.is_retracted(*id) && !self.log.awaits_expiry(*id));
        let shown = shown.filter(|id| !self.log.kind(*id).is_some_and(Kind::is_board));
        let shown = shown.filter_map(|id| self.log.entry(id)).filter(|entry| !entry.is_dropped());
        let mut shown: Vec<_> = shown.take(limit).collect();
        shown.reverse();
        shown
    }

    /// Returns this account's unretracted edits of a message.
    pub(super) fn own_edits(self, target: EntryId) -> Vec<EntryId> {
        let edits = self.log.amendments(target, Kind::Edit).filter(|id| !self.is_retracted(*id));
        edits.filter(|id| self.membership.is_own_account(id.device)).collect()
    }

    /// Returns the event for a new whisper or amendment with the decrypted `body`, if it concerns this device's user.
    pub(super) fn event_for(self, entry: &StoredEntry, body: Body) -> Option<Event> {
        let amends = self.log.amends(self.membership.directory(), entry.id);
        (matches!(body, Body::Whisper(_)) || amends.is_some_and(|id| !self.is_retracted(id))).then(|| {
            let mut opened = entry.clone();
            opened.body = body;
            Event::Entry(Arc::new(opened))
        })
    }

    /// Returns the event for a retracted entry, if the user could have seen that entry.
    pub(super) fn event_for_retracted(self, id: EntryId) -> Option<Event> {
        match (self.log.kind(id), self.log.whisper_info(id)) {
            (Some(Kind::Whisper | Kind::Edit | Kind::Reaction), None) => None,
            (Some(Kind::FileOffer), _) => Some(Event::OfferWithdrawn(id)),
            (_, Some(whisper)) if whisper.files.is_some() => Some(Event::OfferWithdrawn(id)),
            _ => Some(Event::Retracted(id)),
        }
    }

    // ---- Writing -----------------------------------------------------------------------------------------------------

    pub(super) fn text_body(self, text: Text, to: Option<Recipient>) -> Result<Body, Refusal> {
        check_text_length(&text.text)?;
        if text.tagged.len() > MESSAGE_TAGS_MAX {
            return Err(Refusal::TooMany { what: "people tagged in one message", max: MESSAGE_TAGS_MAX });
        }
        let may_be_private = |id| self.log.kind(id) == Some(Kind::Whisper) || self.log.has_changed_readers(id);
        let to = match text.reply_to {
            Some(target) if to.is_none() && may_be_private(target) => self.reply_recipient(target)?,
            _ => to,
        };
        Ok(wrap_for_recipient(Body::Text(text), to))
    }

    pub(super) fn edit_body(self, edit: Edit) -> Result<Body, Refusal> {
        check_text_length(&edit.text)?;
        self.message(edit.target).or_else(|| self.offer_as_message(edit.target)).ok_or(Refusal::NotFound("message"))?;
        let to = self.reply_recipient(edit.target)?;
        if !self.membership.is_own_account(edit.target.device) {
            return Err(Refusal::NotYours);
        }
        if self.own_edits(edit.target).len() >= AMENDMENTS_PER_MESSAGE_MAX {
            return Err(Refusal::TooMany { what: "edits of one message", max: AMENDMENTS_PER_MESSAGE_MAX });
        }
        Ok(wrap_for_recipient(Body::Edit(edit), to))
    }

    pub(super) fn reaction_body(self, reaction: Reaction) -> Result<Body, Refusal> {
        if !reaction.is_valid() {
            return Err(Refusal::NoSign(REACTION_CHARS_MAX));
        }
        let to = self.reply_recipient(reaction.target)?;
        Ok(wrap_for_recipient(Body::Reaction(self.log.respell_reaction(self.membership.directory(), reaction)), to))
    }

    pub(super) fn retraction_body(self, target: EntryId) -> Result<Body, Refusal> {
        // A control entry cannot be retracted, or retracted content could be brought back.
        self.log.kind(target).filter(|kind| !kind.is_control_entry()).ok_or(Refusal::NotFound("message"))?;
        let is_allowed = self.log.may_retract(self.membership.directory(), self.membership.me(), target);
        is_allowed.then_some(Body::Retract(target)).ok_or(Refusal::NotYours)
    }

    pub(super) fn moderation_body(self, on: bool) -> Result<Body, Refusal> {
        let is_allowed = self.log.may_set_moderation(self.membership.directory(), self.membership.me());
        is_allowed.then_some(Body::Moderation(on)).ok_or(RuleViolation::RoleTooLow.into())
    }

    /// Encrypts a whisper for this device's next entry. Other bodies are returned unchanged.
    pub(super) fn encrypt_whisper(self, local: &LocalDevice, body: Body) -> Result<Body, Refusal> {
        let Body::Whisper(whisper) = body else { return Ok(body) };
        let readers = self.reader_keys(self.membership.authority().require()?.ledger(), whisper.to);
        if readers.is_empty() {
            return Err(Refusal::NoReader);
        }
        self.encrypt_for(local, whisper, readers)
    }

    /// Encrypts a whisper that was sent on an abandoned branch. A recipient who has left or was suspended since may return.
    pub(super) fn encrypt_whisper_again(self, local: &LocalDevice, body: Body) -> Result<Body, Refusal> {
        let Body::Whisper(whisper) = body else { return Ok(body) };
        let ledger = self.membership.authority().require()?.ledger();
        let mut readers = self.reader_keys(ledger, whisper.to);
        if readers.is_empty() {
            readers = self.keys_of_devices(ledger, whisper.to, |device| {
                ledger.owner_of(device).is_some()
                    && self.membership.directory().device(device).is_some_and(|it| it.revoked_at_ms.is_none())
            });
        }
        self.encrypt_for(local, whisper, readers)
    }

    fn encrypt_for(self, local: &LocalDevice, whisper: Whisper, mut readers: Readers) -> Result<Body, Refusal> {
        let state = self.membership.authority().require()?;
        readers.extend(self.reader_keys(state.ledger(), Recipient::Person(self.account_of_reader(local.id)?)));
        readers.insert(local.id, state.secrets().exchange.public());
        let thread_key = self.thread_key(local, state.ledger(), whisper.to, &readers);
        let id = EntryId { device: local.id, counter: self.log.chain_length(local.id) + 1 };
        // An id is used again after our chain was cut back, but a content key must not be.
        let mut rng = local.seed.derive_rng(&format!("whisper {id} {}", self.log.rewind_count()));
        Ok(Body::Envelope(whisper.encrypt(local.pool, id, &thread_key, &readers, &mut rng)))
    }

    /// Derives the key of our whispers to these readers. It also changes with the devices that are no readers, since
    /// one that has come and gone may have been handed the earlier key.
    fn thread_key(self, local: &LocalDevice, ledger: &Ledger, to: Recipient, readers: &Readers) -> Key {
        let (addressee, account) = match to {
            Recipient::Person(account) => (account.0, Some(account)),
            Recipient::Device(device) => (device.0, ledger.account_of(device)),
        };
        let mut circle = Vec::new();
        for person in [ledger.account_of(local.id), account].iter().flatten().filter_map(|it| ledger.people().get(it)) {
            for device in person.devices.iter().map(|key| key.device_id()) {
                circle.extend(device.0);
                let standing =
                    [readers.contains_key(&device), ledger.admits(device), self.membership.is_excluded(device)];
                circle.extend(standing.map(u8::from));
                // A suspended device may return, be handed this key, and be shut out again.
                let is_suspended = ledger.admits(device) && self.membership.is_excluded(device);
                let mut newest = self.log.handovers().iter().rev().take_while(|_| is_suspended);
                let last = newest.find(|(id, it)| id.device == local.id && it.readers.contains(&device));
                circle.extend(last.map_or(0, |(id, _)| id.counter).to_be_bytes());
                circle.push(self.membership.directory().invalid_since_ms(device).is_some().into());
            }
        }
        Key::new(local.keys.derive("rockpool 2027 whisper thread v1", &[&local.pool.0, &addressee, &circle]))
    }

    /// Returns the recipient for a reply or amendment to a message; `None` means the whole pool.
    fn reply_recipient(self, target: EntryId) -> Result<Option<Recipient>, Refusal> {
        // The user may still mean the whisper.
        if self.log.has_changed_readers(target) {
            return Err(Refusal::NotFound("message to refer to: a restored device used this id for a whisper too"));
        }
        match self.message(target).or_else(|| self.offer_as_message(target)).ok_or(Refusal::NotFound("message"))?.to {
            Some(_) if !self.membership.is_own_account(target.device) => {
                Ok(Some(Recipient::Person(self.account_of_reader(target.device)?)))
            }
            to => Ok(to),
        }
    }

    fn account_of_reader(self, device: DeviceId) -> Result<AccountId, Refusal> {
        self.membership.directory().member_of(device).map(|member| member.account).ok_or(Refusal::NoReader)
    }

    /// Returns the exchange keys of a recipient's devices, each signed by a device that the ledger admits.
    pub(super) fn reader_keys(self, ledger: &Ledger, to: Recipient) -> Readers {
        self.keys_of_devices(ledger, to, |device| ledger.admits(device) && !self.membership.is_excluded(device))
    }

    fn keys_of_devices(self, ledger: &Ledger, to: Recipient, may_read: impl Fn(DeviceId) -> bool) -> Readers {
        let devices = match to {
            Recipient::Device(device) => vec![device],
            Recipient::Person(account) => ledger
                .people()
                .get(&account)
                .iter()
                .flat_map(|person| &person.devices)
                .map(|key| key.device_id())
                .collect(),
        };
        let admitted = devices.into_iter().rev().filter(|device| may_read(*device));
        let keys =
            admitted.filter_map(|device| Some((device, self.membership.directory().device(device)?.exchange_key?.key)));
        keys.take(DEVICES_PER_ACCOUNT_MAX).collect()
    }
}

/// Wraps a body in a whisper if it has a recipient.
pub(super) fn wrap_for_recipient(said: Body, to: Option<Recipient>) -> Body {
    match to {
        Some(to) => Body::Whisper(Whisper { to, said: Box::new(said) }),
        None => said,
    }
}

fn check_text_length(text: &str) -> Result<(), Refusal> {
    match text.chars().count() {
        1..=MESSAGE_TEXT_CHARS_MAX => Ok(()),
        found => Err(Refusal::TextLength { found, max: MESSAGE_TEXT_CHARS_MAX }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::test_fixture::{BOB, Fixture, text, written_by};

    #[test]
    fn only_own_messages_can_be_edited_or_retracted() {
        let mut f = Fixture::new();
        let (own, theirs) = (f.append(text("mine")).id, written_by(BOB, [text("his")]).remove(0));
        f.log.insert(f.membership.directory(), (*theirs).clone(), f.now.wall_ms);
        let retraction = f.append(Body::Retract(EntryId { counter: 9, ..own })).id;
        let conversation = Conversation { membership: &f.membership, log: &f.log };
        let edit = |target| conversation.edit_body(Edit { target, text: "new".into() }).err();
        assert_eq!([edit(own), edit(theirs.id)], [None, Some(Refusal::NotYours)]);
        let refusals = [own, theirs.id, retraction].map(|target| conversation.retraction_body(target).err());
        assert_eq!(refusals, [None, Some(Refusal::NotYours), Some(Refusal::NotFound("message"))]);
    }
}
