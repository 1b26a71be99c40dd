//! Offers that are older than the retention period, and whose bodies this device lacks.
//!
//! One without a caption does not expire, but only its body says so, and the mailbox drops that all the same. So each
//! other device is asked for them, once.
//!
//! | key in `Table::Kept` | value |
//! |---|---|
//! | `asked/`, neighbour, author | the counter up to which the neighbour has answered |

use std::collections::{BTreeMap, BTreeSet};

use rockpool_proto::DeviceId;

use super::{MessageLog, RetentionScope};
use crate::common::record::{Record, Table, View};
use crate::entry::{EntryId, EntryRange};

const KEY_PREFIX: &[u8] = b"asked/";

#[derive(Debug, Default)]
pub(super) struct OldOffers {
    pub(super) ids: BTreeSet<EntryId>,
    answered: BTreeMap<(DeviceId, DeviceId), u64>,
}

impl OldOffers {
    pub(super) fn load(view: &dyn View) -> OldOffers {
        let mut old = OldOffers::default();
        view.scan(Table::Kept, KEY_PREFIX, &mut |key, value| {
            let Some((&[neighbour, author], _)) = key.strip_prefix(KEY_PREFIX).map(<[u8]>::as_chunks) else {
                return false;
            };
            old.answered
                .extend(value.try_into().map(|it| ((DeviceId(neighbour), DeviceId(author)), u64::from_be_bytes(it))));
            true
        });
        old
    }

    /// Returns the counters after `behind` for which a neighbour has not answered.
    pub(super) fn unanswered(
        &self,
        neighbour: DeviceId,
        author: DeviceId,
        behind: u64,
    ) -> impl DoubleEndedIterator<Item = u64> {
        let first = self.answered.get(&(neighbour, author)).map_or(behind, |it| behind.max(*it)).saturating_add(1);
        self.ids.range(EntryRange { first, ..EntryRange::whole(author) }.ids()).map(|id| id.counter)
    }
}

impl MessageLog {
    /// Returns those that their authors were not asked for. Under this device's own rule, others would send expired ones for ever.
    pub(crate) fn old_offers_to_request(&self) -> impl DoubleEndedIterator<Item = EntryId> {
        let authors =
            self.chains.keys().filter(|it| **it != self.me && !self.sweeps.contains_key(&RetentionScope::Device));
        authors.flat_map(|&device| {
            self.old_offers.unanswered(device, device, 0).map(move |counter| EntryId { device, counter })
        })
    }

    /// Records that a neighbour has sent what it has of an entry.
    pub(crate) fn record_answer(&mut self, neighbour: DeviceId, id: EntryId) {
        if self.old_offers.unanswered(neighbour, id.device, 0).next() == Some(id.counter) {
            self.old_offers.answered.insert((neighbour, id.device), id.counter);
            let key = [KEY_PREFIX, neighbour.as_bytes(), id.device.as_bytes()].concat();
            self.put_record(Record { table: Table::Kept, key, value: Some(id.counter.to_be_bytes().to_vec().into()) });
        }
    }
}
