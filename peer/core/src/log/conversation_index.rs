//! The in-memory index of decrypted whispers, and of the edits and reactions to each message.

use std::collections::BTreeMap;

use rockpool_seal::ExchangeSecret;

use crate::common::content::Root;
use crate::entry::{EntryId, Kind, Recipient};

/// Details of a whispered text or offer that this device has decrypted since it started. They outlast the deletion of
/// its body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WhisperInfo {
    /// The recipient.
    pub to: Recipient,
    /// The manifest's root, if the whisper offers files.
    pub files: Option<Root>,
}

#[derive(Debug, Default)]
pub(super) struct ConversationIndex {
    pub(super) secret: Option<ExchangeSecret>,
    pub(super) whispers: BTreeMap<EntryId, WhisperInfo>,
    /// Message -> its edits and reactions.
    pub(super) amendments: BTreeMap<EntryId, BTreeMap<EntryId, Kind>>,
    /// Edit or reaction -> the message it amends.
    pub(super) targets: BTreeMap<EntryId, EntryId>,
}

impl ConversationIndex {
    /// Records that an edit or reaction amends `target`, and no other message.
    pub(super) fn attach(&mut self, id: EntryId, kind: Kind, target: EntryId) {
        self.forget(id);
        self.targets.insert(id, target);
        self.amendments.entry(target).or_default().insert(id, kind);
    }

    /// Removes an entry that has left the log from the indexes.
    pub(super) fn forget(&mut self, id: EntryId) {
        self.whispers.remove(&id);
        let Some(target) = self.targets.remove(&id) else { return };
        let amendments = self.amendments.entry(target).or_default();
        amendments.remove(&id);
        if amendments.is_empty() {
            self.amendments.remove(&target);
        }
    }
}
