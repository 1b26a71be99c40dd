//! The in-memory index of decrypted whispers, and of the edits and reactions to each message.

use std::collections::{BTreeMap, BTreeSet};

use rockpool_proto::DeviceId;
use rockpool_seal::ExchangeSecret;

use super::whisper_keys::WhisperKeys;
use crate::common::content::Root;
use crate::entry::handover::{ReadPositions, Settings};
use crate::entry::whisper::WhisperKeyId;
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

/// What a handover has given to whom. Only one from this device's account has settings and positions.
#[derive(Debug)]
pub(crate) struct IndexedHandover {
    pub(crate) readers: Vec<DeviceId>,
    pub(crate) keys: BTreeSet<WhisperKeyId>,
    pub(crate) settings: Settings,
    pub(crate) read_positions: ReadPositions,
}

#[derive(Debug, Default)]
pub(super) struct ConversationIndex {
    pub(super) secret: Option<ExchangeSecret>,
    pub(super) whispers: BTreeMap<EntryId, WhisperInfo>,
    pub(super) keys: WhisperKeys,
    pub(super) handovers: BTreeMap<EntryId, IndexedHandover>,
    pub(super) handover_revision: u64,
    /// Message -> its edits and reactions.
    pub(super) amendments: BTreeMap<EntryId, BTreeMap<EntryId, Kind>>,
    /// Edit or reaction -> the message it amends.
    pub(super) targets: BTreeMap<EntryId, EntryId>,
}

impl ConversationIndex {
    /// Records that an edit or reaction amends `target`, and no other message.
    pub(super) fn attach(&mut self, id: EntryId, kind: Kind, target: EntryId) {
        self.detach(id);
        self.targets.insert(id, target);
        self.amendments.entry(target).or_default().insert(id, kind);
    }

    /// Removes an entry that has left the log from the indexes.
    pub(super) fn forget(&mut self, id: EntryId) {
        self.keys.forget(id);
        self.handover_revision += u64::from(self.handovers.remove(&id).is_some());
        self.detach(id);
    }

    /// Forgets what an entry says, while it stays in the log.
    pub(super) fn detach(&mut self, id: EntryId) {
        self.whispers.remove(&id);
        let Some(target) = self.targets.remove(&id) else { return };
        let amendments = self.amendments.entry(target).or_default();
        amendments.remove(&id);
        if amendments.is_empty() {
            self.amendments.remove(&target);
        }
    }
}
