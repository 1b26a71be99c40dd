//! Store and forward for receipts: the latest of each neighbour for each absent author.

use std::collections::BTreeMap;

use rockpool_proto::DeviceId;
use rockpool_proto::limits::RECEIPTS_CARRIED_MAX;
use rockpool_proto::peer::v1 as wire;

use super::receipt::parties;
use super::records;
use crate::common::record::{Record, View};

/// Sealed receipts by author and reader. They stay after they were forwarded, since the author may crash before it
/// has stored them.
#[derive(Debug, Default)]
pub(super) struct Carried(BTreeMap<(DeviceId, DeviceId), wire::DeliveryReceipt>);

impl Carried {
    pub(super) fn open(view: &dyn View) -> Carried {
        let stored = records::load::<wire::DeliveryReceipt>(view, records::CARRIED).into_iter();
        Carried(stored.filter_map(|(_, sealed)| Some((parties(&sealed)?, sealed))).collect())
    }

    /// Stores a receipt. Beyond the limit it evicts one of the reader that has most, so that none can crowd others out.
    pub(super) fn put(&mut self, key: (DeviceId, DeviceId), sealed: wire::DeliveryReceipt, writes: &mut Vec<Record>) {
        if self.0.get(&key) == Some(&sealed) {
            return;
        }
        if !self.0.contains_key(&key) && self.0.len() >= RECEIPTS_CARRIED_MAX {
            let mut counts = BTreeMap::new();
            self.0.keys().for_each(|(_, reader)| *counts.entry(*reader).or_insert(0) += 1);
            if let Some(evicted) = self.0.keys().max_by_key(|(_, reader)| counts[reader]).copied() {
                self.0.remove(&evicted);
                writes.push(records::record(records::CARRIED, &[evicted.0, evicted.1], None::<&()>));
            }
        }
        writes.push(records::record(records::CARRIED, &[key.0, key.1], Some(&sealed)));
        self.0.insert(key, sealed);
    }

    pub(super) fn for_author(&self, author: DeviceId) -> Vec<wire::DeliveryReceipt> {
        let readers = (author, DeviceId([0; DeviceId::LENGTH]))..=(author, DeviceId([u8::MAX; DeviceId::LENGTH]));
        self.0.range(readers).map(|(_, sealed)| sealed.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_reader_cannot_crowd_out_another() {
        let (mut carried, mut writes) = (Carried::default(), Vec::new());
        let device = |number: usize| DeviceId((number as u128).to_be_bytes());
        carried.put((device(usize::MAX), device(1)), wire::DeliveryReceipt::default(), &mut writes);
        for author in 0..RECEIPTS_CARRIED_MAX + 20 {
            carried.put((device(author), device(2)), wire::DeliveryReceipt::default(), &mut writes);
        }
        assert_eq!((carried.0.len(), carried.for_author(device(usize::MAX)).len()), (RECEIPTS_CARRIED_MAX, 1));
        assert_eq!(writes.iter().filter(|record| record.value.is_none()).count(), 21);
    }
}
