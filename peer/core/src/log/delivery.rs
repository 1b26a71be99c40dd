//! The queries on the message log that delivery receipts are made from and checked against.

use std::ops::RangeInclusive;

use rockpool_proto::DeviceId;

use super::MessageLog;
use crate::entry::{Body, EntryHash, EntryId, Kind};

impl MessageLog {
    /// Returns the number of the write batch that holds the latest change.
    pub(crate) fn newest_batch(&self) -> u64 {
        self.disk.newest_batch()
    }

    pub(crate) fn is_batch_written(&self, batch: u64) -> bool {
        self.disk.is_written(batch)
    }

    /// Returns the counters of a chain's entries that no checkpoint has deleted.
    pub(crate) fn retained_counters(&self, device: DeviceId) -> RangeInclusive<u64> {
        self.chains.get(&device).map_or(0, |chain| chain.deleted_up_to()) + 1..=self.chain_length(device)
    }

    pub(crate) fn hash_of(&self, id: EntryId) -> Option<EntryHash> {
        Some(self.chains.get(&id.device)?.summary_at(id.counter)?.hash)
    }

    /// Returns whether an entry can hold the text or the attachment of a message.
    pub(crate) fn may_hold_text(&self, id: EntryId) -> bool {
        matches!(self.kind(id), Some(Kind::Text | Kind::FileOffer | Kind::Whisper | Kind::Edit))
    }

    pub(crate) fn has_body(&self, id: EntryId) -> bool {
        self.chains.get(&id.device).and_then(|chain| chain.summary_at(id.counter)).is_some_and(|known| known.has_body)
    }

    /// Returns whether an entry is in the log, but its body or the key to it has yet to arrive.
    pub(crate) fn awaits_body_or_key(&self, id: EntryId) -> bool {
        self.missing_bodies.contains(&id) || (self.has_body(id) && self.sealed.contains_key(&id))
    }

    /// Returns whether a receipt may list an entry. Entries whose delivery an author never asks about are listed too,
    /// so that they split no range: those without text, and those that the same chain retracts.
    pub(crate) fn may_confirm(&self, id: EntryId) -> bool {
        !self.may_hold_text(id)
            || (self.has_body(id) && !self.sealed.contains_key(&id))
            || self.retracting_devices(id).any(|by| by == id.device)
    }

    /// Returns whether an entry is a whisper that this device has decrypted.
    pub(crate) fn is_opened_whisper(&self, id: EntryId) -> bool {
        self.kind(id) == Some(Kind::Whisper)
            && (self.conversation.whispers.contains_key(&id) || self.conversation.targets.contains_key(&id))
    }

    /// Returns the message that an entry is or edits, unless the entry's body is gone.
    pub(crate) fn message_written_by(&self, id: EntryId) -> Option<EntryId> {
        let is_edit = |target: &&EntryId| self.amendments(**target, Kind::Edit).any(|edit| edit == id);
        let message = self.conversation.targets.get(&id).filter(is_edit).copied().unwrap_or(id);
        let is_message = self.kind(message) == Some(Kind::Text)
            || self.whisper_info(message).is_some()
            || (self.kind(message) == Some(Kind::FileOffer) && !self.has_withdrawal(message));
        (is_message && self.has_body(id) && self.has_body(message)).then_some(message)
    }

    /// Returns whether an entry is a retraction or a withdrawal.
    pub(crate) fn is_retraction(&self, id: EntryId) -> bool {
        matches!(self.kind(id), Some(Kind::Retract | Kind::FileWithdraw))
    }

    /// Returns whether the arrival of an entry makes a reader send a receipt.
    pub(crate) fn needs_receipt(&self, id: EntryId) -> bool {
        self.may_hold_text(id) || self.is_retraction(id)
    }

    /// Returns the message, whisper or file offer that an entry retracts or withdraws.
    pub(crate) fn message_retracted_by(&self, id: EntryId) -> Option<EntryId> {
        let target = match self.is_retraction(id).then(|| self.entry(id))??.body {
            Body::Retract(target) => target,
            Body::FileWithdraw { counter } => EntryId { counter, ..id },
            _ => return None,
        };
        matches!(self.kind(target), Some(Kind::Text | Kind::Whisper | Kind::FileOffer)).then_some(target)
    }

    /// Returns whether an abandoned branch of our own chain has an entry with this counter.
    pub(crate) fn has_abandoned_own_counter(&self, counter: u64) -> bool {
        self.has_displaced() || self.chains.get(&self.me).is_some_and(|it| it.replacements_at(counter).next().is_some())
    }
}
