//! The ids of messages that this device held on a discarded branch. Each now names another entry, while the user may
//! still mean the old one.
//!
//! | key in `Table::Kept` | value |
//! |---|---|
//! | `ids/`, device, counter | 1 if the user was warned, else 0; then the recipients of the whispers that had the id |

use std::collections::BTreeMap;

use rockpool_proto::DeviceId;

use super::MessageLog;
use crate::common::record::{Record, Table, View};
use crate::entry::{EntryId, Kind, Recipient};

const KEY_PREFIX: &[u8] = b"ids/";
/// With two, every entry differs from one of them.
const RECIPIENTS_MAX: usize = 2;

#[derive(Debug, Default)]
pub(super) struct ReusedId {
    is_warned: bool,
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
    Some((id, ReusedId { is_warned: *warned == 1, recipients: recipients.as_chunks().0.to_vec() }))
}

fn record(id: EntryId, reused: Option<&ReusedId>) -> Record {
    let key = [KEY_PREFIX, id.device.as_bytes(), &id.counter.to_be_bytes()].concat();
    let value = reused.map(|it| [&[u8::from(it.is_warned)], it.recipients.as_flattened()].concat().into());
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
            reused.is_warned = false;
            reused.recipients.extend(recipient);
            reused.recipients.dedup();
            reused.recipients.truncate(RECIPIENTS_MAX);
            self.disk.put_record(record(id, Some(reused)));
        }
    }

    /// Returns whether this id has passed to another entry since the user last used it.
    pub(crate) fn take_reuse_warning(&mut self, id: EntryId) -> bool {
        let exists = self.kind(id).is_some();
        let Some(reused) = self.reused_ids.get_mut(&id).filter(|it| exists && !it.is_warned) else { return false };
        reused.is_warned = true;
        self.disk.put_record(record(id, Some(reused)));
        true
    }

    /// Returns whether this id named a whisper, and now names an entry for other readers.
    pub(crate) fn has_changed_readers(&self, id: EntryId) -> bool {
        let remembered = self.reused_ids.get(&id).into_iter().flat_map(|it| it.recipients.iter().copied());
        // The records are missing if the store was lost since, or an earlier release discarded the branch.
        let replacements = self.chains.get(&id.device).into_iter().flat_map(|chain| chain.replacements_at(id.counter));
        let replaced = replacements.filter_map(|counter| self.recipient_id(EntryId { counter, ..id }));
        remembered.chain(replaced).any(|to| Some(to) != self.recipient_id(id))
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
