//! When entries arrived. A device hears of a revocation with a delay, and must then tell which entries it had before.
//!
//! While the cluster is reachable, the delay is short and the last minutes are kept in memory. During an outage, all is stored:
//!
//! | key in `Table::Kept` | value |
//! |---|---|
//! | `seen/`, device, counter | when this entry arrived, and those up to the next record |
//! | `clock-lead` | how far this device's clock was ahead of the cluster's; then its reading at that moment |

use std::collections::BTreeMap;

use rockpool_proto::DeviceId;

use crate::common::record::{Record, Table, View};
use crate::entry::{EntryId, EntryRange};

const PREFIX: &[u8] = b"seen/";
const LEAD_KEY: &[u8] = b"clock-lead";
/// A chain's entries that arrive within this time share one record, once it has [`EXACT_RECORDS_MAX`].
const PRECISION_MS: u64 = 1_000;
const EXACT_RECORDS_MAX: usize = 64;
/// Longer than it takes to notice an outage. It also bounds what a node with a slow clock can make late.
const RECENT_MS: u64 = 600_000;

#[derive(Debug, Default)]
pub(super) struct Arrivals {
    times_ms: BTreeMap<EntryId, u64>,
    is_detached: bool,
    lead_ms: u64,
    lead_since_ms: u64,
}

impl Arrivals {
    pub(super) fn load(view: &dyn View) -> Arrivals {
        let number = |bytes: &[u8]| bytes.first_chunk().copied().map(u64::from_be_bytes);
        let mut times_ms = BTreeMap::new();
        view.scan(Table::Kept, PREFIX, &mut |key, value| {
            let Some((device, counter)) = key.strip_prefix(PREFIX).and_then(<[u8]>::split_first_chunk) else {
                return false;
            };
            let id = number(counter).map(|counter| EntryId { device: DeviceId(*device), counter });
            times_ms.extend(id.zip(number(value)));
            true
        });
        let [mut lead_ms, mut lead_since_ms] = [0; 2];
        view.scan(Table::Kept, LEAD_KEY, &mut |key, value| {
            if key == LEAD_KEY {
                [lead_ms, lead_since_ms] = [0, 8].map(|at| value.get(at..).and_then(number).unwrap_or(0));
            }
            false
        });
        Arrivals { is_detached: !times_ms.is_empty(), times_ms, lead_ms, lead_since_ms }
    }

    /// Notes how fast this device's clock is, and returns the record to store. A lag is not kept: most end soon after a boot.
    pub(super) fn compare_clocks(&mut self, wall_ms: u64, cluster_ms: u64) -> Option<Record> {
        let lead_ms = wall_ms.saturating_sub(cluster_ms);
        (lead_ms.abs_diff(self.lead_ms) > PRECISION_MS).then(|| {
            (self.lead_ms, self.lead_since_ms) = (lead_ms, wall_ms);
            let value = [lead_ms, wall_ms].into_iter().flat_map(u64::to_be_bytes).collect();
            Record { table: Table::Kept, key: LEAD_KEY.to_vec(), value: Some(value) }
        })
    }

    /// Returns whether the cluster is unreachable.
    pub(super) fn is_detached(&self) -> bool {
        self.is_detached
    }

    /// Notes an arrival, and returns the record to store.
    pub(super) fn add(&mut self, id: EntryId, wall_ms: u64, cluster_ms: Option<u64>) -> Option<Record> {
        self.forget_old(id.device, cluster_ms);
        // A clock that was set back has lost its lead.
        let wall_ms = if wall_ms < self.lead_since_ms { wall_ms } else { wall_ms.saturating_sub(self.lead_ms) };
        // The estimate of the cluster's time falls behind while the machine sleeps.
        let at_ms = if self.is_detached { wall_ms.max(cluster_ms.unwrap_or(0)) } else { cluster_ms? };
        let precision_ms = self.of_device(id.device).nth(EXACT_RECORDS_MAX).map_or(0, |_| PRECISION_MS);
        if self.of_device(id.device).next_back().is_some_and(|(_, last_ms)| last_ms.abs_diff(at_ms) <= precision_ms) {
            return None;
        }
        self.times_ms.insert(id, at_ms);
        self.is_detached.then(|| record(id, Some(at_ms)))
    }

    pub(super) fn forget_old(&mut self, device: DeviceId, cluster_ms: Option<u64>) {
        let Some(now_ms) = cluster_ms.filter(|_| !self.is_detached) else { return };
        let old = self.of_device(device).take_while(|(_, at_ms)| at_ms.abs_diff(now_ms) > RECENT_MS);
        for (id, _) in Vec::from_iter(old) {
            self.times_ms.remove(&id);
        }
    }

    /// Returns the records to store. An outage began before it was noticed, so the recent arrivals are among them.
    pub(super) fn set_detached(&mut self, is_detached: bool) -> Vec<Record> {
        match (std::mem::replace(&mut self.is_detached, is_detached), is_detached) {
            (false, true) => self.times_ms.iter().map(|(id, at_ms)| record(*id, Some(*at_ms))).collect(),
            (true, false) => std::mem::take(&mut self.times_ms).into_keys().map(|id| record(id, None)).collect(),
            _ => Vec::new(),
        }
    }

    /// Returns the first counter of a chain that is known to have arrived after a time.
    pub(super) fn first_after(&self, device: DeviceId, since_ms: u64) -> Option<u64> {
        self.of_device(device).find(|(_, at_ms)| *at_ms > since_ms).map(|(id, _)| id.counter)
    }

    fn of_device(&self, device: DeviceId) -> impl DoubleEndedIterator<Item = (EntryId, u64)> {
        self.times_ms.range(EntryRange::whole(device).ids()).map(|(id, at_ms)| (*id, *at_ms))
    }
}

fn record(id: EntryId, at_ms: Option<u64>) -> Record {
    let key = [PREFIX, id.device.as_bytes(), &id.counter.to_be_bytes()].concat();
    Record { table: Table::Kept, key, value: at_ms.map(|at_ms| at_ms.to_be_bytes().to_vec().into()) }
}
