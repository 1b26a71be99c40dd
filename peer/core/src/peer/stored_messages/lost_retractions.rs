//! Repeats retractions at a restored cluster, whose backup may have copies of the retracted messages.
//!
//! | key in `Table::Kept` | value |
//! |---|---|
//! | `lost/` | the id of the last restore that was handled |
//! | `lost/`, device, counter | for a retraction that is still to be repeated: 1 if this device wrote it, else 0 |

use std::collections::BTreeSet;
use std::time::Duration;

use rockpool_proto::DeviceId;

use crate::common::record::{Record, Table, View};
use crate::common::time::Time;
use crate::entry::EntryId;

const PREFIX: &[u8] = b"lost/";
/// The calls after this many are paced, since they share a rate limit with the user's commands.
const BURST: usize = 64;
const INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct LostRetractions {
    restore_id: Vec<u8>,
    pending: BTreeSet<EntryId>,
    /// Other devices' retractions, which wait until it is known whether those were revoked.
    unconfirmed: BTreeSet<EntryId>,
    /// The chains take turns, so that the latest retractions of each come first.
    last_device: Option<DeviceId>,
    calls: usize,
    paused_until: Option<Time>,
    unwritten: Vec<Record>,
}

impl LostRetractions {
    pub(super) fn open(view: &dyn View) -> LostRetractions {
        let mut lost = LostRetractions::default();
        view.scan(Table::Kept, PREFIX, &mut |key, value| {
            match key.strip_prefix(PREFIX) {
                None => return false,
                Some([]) => lost.restore_id = value.to_vec(),
                Some(id) if value == [1] => lost.pending.extend(decode(id)),
                Some(id) => lost.unconfirmed.extend(decode(id)),
            }
            true
        });
        lost
    }

    /// Returns whether this restore is news.
    pub(super) fn handle_restore(&mut self, restore_id: &[u8]) -> bool {
        if restore_id.is_empty() || restore_id == self.restore_id {
            return false;
        }
        (self.restore_id, self.calls) = (restore_id.to_vec(), 0);

        self.write(PREFIX.to_vec(), Some(restore_id.to_vec()));
        true
    }

    /// Queues an entry's retraction, if the cluster was ever restored.
    pub(super) fn add(&mut self, id: EntryId, is_ours: bool) {
        if !self.restore_id.is_empty() {
            let queue = if is_ours { &mut self.pending } else { &mut self.unconfirmed };
            queue.insert(id);
            self.write(key(id), Some(vec![is_ours.into()]));
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.paused_until
    }

    pub(super) fn advance(&mut self, now: Time, knows_departures: bool) {
        if knows_departures {
            self.pending.append(&mut self.unconfirmed);
        }
        self.paused_until.take_if(|until| *until <= now);
    }

    pub(super) fn due(&self) -> Option<EntryId> {
        let next_chain =
            self.last_device.and_then(|device| self.pending.range(..EntryId { device, counter: 0 }).next_back());
        next_chain.or(self.pending.last()).copied().filter(|_| self.paused_until.is_none())
    }

    /// A refused call keeps its record, and so is made again after a restart.
    pub(super) fn handle_reply(&mut self, now: Time, id: EntryId, is_accepted: bool) {
        (self.calls, self.last_device) = (self.calls + 1, Some(id.device));
        self.paused_until = (self.calls >= BURST).then(|| now.after(INTERVAL));
        match is_accepted {
            true => self.forget(id),
            false => _ = self.pending.remove(&id),
        }
    }

    pub(super) fn forget(&mut self, id: EntryId) {
        self.pending.remove(&id);
        self.write(key(id), None);
    }

    pub(super) fn take_records(&mut self) -> impl Iterator<Item = Record> {
        self.unwritten.drain(..)
    }

    fn write(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) {
        self.unwritten.push(Record { table: Table::Kept, key, value: value.map(Into::into) });
    }
}

fn key(id: EntryId) -> Vec<u8> {
    [PREFIX, id.device.as_bytes(), &id.counter.to_be_bytes()].concat()
}

fn decode(id: &[u8]) -> Option<EntryId> {
    let (device, counter) = id.split_first_chunk()?;
    Some(EntryId { device: DeviceId(*device), counter: u64::from_be_bytes(counter.try_into().ok()?) })
}
