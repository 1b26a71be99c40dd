//! Tracks possibly missed messages, by flagging the devices that were in the pool while this one was offline.
//!
//! ```text
//!   cluster: bob and cid were here meanwhile  -> both are flagged
//!   bob sends his chain heads (Have)          -> only cid is flagged: we know which of bob's entries we lack, and request them
//!   cid returns a week later and does too     -> no flags: no message can be missing unnoticed
//! ```
//!
//! Only a device itself knows for certain how much it wrote. Until it reports that, counters cannot reveal a gap, so
//! the flag (the "mark") stands in for them. A device that stayed linked while only the cluster was unreachable is
//! never flagged.
//!
//! Flags survive restarts. On disk a flag stays until the entries are stored too, because the heads that others claimed
//! are not persisted.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use rockpool_proto::DeviceId;
use rockpool_proto::limits::ABSENCE_DEVICES_MAX;
use rockpool_proto::meta::v1 as meta;

use crate::common::record::{Record, Table, View};
use crate::common::time::Time;

/// The values stored in [`Table::Marks`], which say whether messages from a device may have been missed.
const FLAGGED_VALUE: &[u8] = b"marked";
const CAUGHT_UP_VALUE: &[u8] = b"heard";

/// The maximum number of devices flagged as having written messages that may have been missed. One flag is enough to
/// warn the user.
const FLAGGED_DEVICES_MAX: usize = 4_096;
/// How long to wait before warning the user of possibly missed messages, so that the devices concerned can send their
/// chain heads. Most send them at once.
const WARNING_GRACE_PERIOD: Duration = Duration::from_secs(10);

/// The cluster's record of who was in the pool while this device was offline.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Absence {
    /// Other devices that were in the pool while this one was offline.
    pub others: Vec<DeviceId>,
}

impl Absence {
    /// Converts the cluster's message, skipping invalid device ids.
    pub fn from_wire(absence: &meta::Absence) -> Absence {
        let others = absence.others.iter().take(ABSENCE_DEVICES_MAX);
        Absence { others: others.filter_map(|other| DeviceId::try_from(other.device_id.as_ref()).ok()).collect() }
    }
}

/// The devices flagged as having written messages that this device may have missed.
#[derive(Debug, Default)]
pub(crate) struct MissedMessageFlags {
    devices: BTreeSet<DeviceId>,
    /// Devices whose chain heads have arrived, but perhaps not yet their entries.
    awaiting_entries: BTreeSet<DeviceId>,
    /// Devices whose heads and entries have all arrived, and that have stayed reachable since.
    caught_up: BTreeSet<DeviceId>,
    records: Vec<Record>,
    report_at: Option<Time>,
    /// The devices from which messages may have been missed, as last reported to the user.
    reported: BTreeSet<DeviceId>,
}

impl MissedMessageFlags {
    /// Loads the "may have missed messages" flags that were stored before the restart.
    pub(crate) fn open(now: Time, view: &dyn View) -> MissedMessageFlags {
        let mut flags = MissedMessageFlags::default();
        view.scan(Table::Marks, &[], &mut |key, value| {
            let set = if value == CAUGHT_UP_VALUE { &mut flags.caught_up } else { &mut flags.devices };
            set.extend(DeviceId::try_from(key));
            true
        });
        flags.flag_devices(now, []);
        flags
    }

    fn persist(&mut self, device: DeviceId, value: Option<&'static [u8]>) {
        self.records.push(Record { table: Table::Marks, key: device.0.to_vec(), value: value.map(Bytes::from_static) });
    }

    /// Takes the records that must be persisted.
    pub(crate) fn take_records(&mut self) -> Vec<Record> {
        std::mem::take(&mut self.records)
    }

    /// Flags devices that were present while this one was offline.
    pub(crate) fn flag_devices(&mut self, now: Time, devices: impl IntoIterator<Item = DeviceId>) {
        for device in devices {
            for set in [&mut self.awaiting_entries, &mut self.caught_up] {
                set.remove(&device);
            }
            if self.devices.len() < FLAGGED_DEVICES_MAX && self.devices.insert(device) {
                self.persist(device, Some(FLAGGED_VALUE));
            }
        }
        if self.devices != self.reported {
            self.report_at.get_or_insert(now.after(WARNING_GRACE_PERIOD));
        }
    }

    /// Clears the "may have missed messages" flags of devices that have sent their chain heads, or never will.
    pub(crate) fn clear_flags(&mut self, gone: impl Fn(DeviceId) -> bool) {
        self.awaiting_entries.extend(self.devices.extract_if(.., |device| gone(*device)));
    }

    /// Records that the length of `device`'s chain is now known, whether or not it was flagged.
    pub(crate) fn record_chain_head(&mut self, device: DeviceId) {
        if !self.is_caught_up(device) {
            self.devices.remove(&device);
            self.awaiting_entries.insert(device);
        }
    }

    /// Returns the devices whose entries may still be in transit.
    pub(crate) fn devices_awaiting_entries(&self) -> impl Iterator<Item = DeviceId> {
        self.awaiting_entries.iter().copied()
    }

    /// Records that all of `device`'s entries have arrived.
    pub(crate) fn mark_caught_up(&mut self, device: DeviceId) {
        self.awaiting_entries.remove(&device);
        self.caught_up.insert(device);
        self.persist(device, Some(CAUGHT_UP_VALUE));
    }

    /// Records that `device` was present but unreachable. It is not flagged, but we can no longer confirm its chain
    /// head to others.
    pub(crate) fn mark_unreachable(&mut self, device: DeviceId) {
        self.awaiting_entries.remove(&device);
        if self.caught_up.remove(&device) {
            self.persist(device, None);
        }
    }

    pub(crate) fn is_caught_up(&self, device: DeviceId) -> bool {
        self.caught_up.contains(&device)
    }

    pub(crate) fn flagged_devices(&self) -> &BTreeSet<DeviceId> {
        &self.devices
    }

    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        self.report_at
    }

    /// Returns the devices from which messages may have been missed, if the user should be notified now: first after a
    /// grace period, then whenever the set shrinks.
    pub(crate) fn poll_update(&mut self, now: Time) -> Option<Vec<DeviceId>> {
        let due = self.report_at.is_some_and(|at| at <= now);
        let fewer = self.devices.len() < self.reported.len() && self.devices.is_subset(&self.reported);
        if due {
            self.report_at = None;
        }
        if !(due || fewer) || self.devices == self.reported {
            return None;
        }
        self.reported.clone_from(&self.devices);
        Some(self.devices.iter().copied().collect())
    }
}
