//! Whose messages may be missing: devices that were in the pool while this one was not.
//!
//! ```text
//!   cluster: bob and cid were here meanwhile  -> both marked
//!   bob says what he has (Have)               -> only cid is: what bob has and we lack is known now, and asked for
//!   cid comes back after a week, says so too  -> nobody is: no message can be missing unnoticed
//! ```
//!
//! Only a device itself knows for certain how much it wrote. Until it has said so, counters can't show a gap; the mark does.
//! Who was linked all the time, while only the cluster was away, is never marked.
//!
//! A mark outlives the program. On disk it stays until the entries are there too, since what others claimed is not kept.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use rockpool_proto::DeviceId;
use rockpool_proto::limits::ABSENCE_DEVICES_MAX;
use rockpool_proto::meta::v1 as meta;

use crate::record::{Record, Table, View};
use crate::time::Time;

/// The values of [`Table::Marks`].
const MARKED: &[u8] = b"marked";
const HEARD: &[u8] = b"heard";

/// Devices that are marked at once; one is enough for people to be warned.
const MARKS_MAX: usize = 4_096;
/// How long the others have to say what they have before people are told: most do so at once.
const TELL_AFTER: Duration = Duration::from_secs(10);

/// What the cluster knows of the time in which this device was away.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Absence {
    /// Other devices that were in the pool meanwhile.
    pub others: Vec<DeviceId>,
}

impl Absence {
    /// From the cluster. What is no device id is left out.
    pub fn from_wire(absence: &meta::Absence) -> Absence {
        let others = absence.others.iter().take(ABSENCE_DEVICES_MAX);
        Absence { others: others.filter_map(|other| DeviceId::try_from(other.device_id.as_ref()).ok()).collect() }
    }
}

/// The devices that are marked.
#[derive(Debug, Default)]
pub(crate) struct Unheard {
    devices: BTreeSet<DeviceId>,
    /// Of these, the ones that only an earlier run has marked.
    old: BTreeSet<DeviceId>,
    /// Their heads have come, their entries perhaps not.
    coming: BTreeSet<DeviceId>,
    /// Both have, and we have not lost touch since.
    heard: BTreeSet<DeviceId>,
    records: Vec<Record>,
    tell_at: Option<Time>,
    /// What people know.
    told: BTreeSet<DeviceId>,
}

impl Unheard {
    /// What an earlier run knew.
    pub(crate) fn open(now: Time, view: &dyn View) -> Unheard {
        let mut unheard = Unheard::default();
        view.scan(Table::Marks, &[], &mut |key, value| {
            let set = if value == HEARD { &mut unheard.heard } else { &mut unheard.devices };
            set.extend(DeviceId::try_from(key));
            true
        });
        unheard.old.clone_from(&unheard.devices);
        unheard.add(now, []);
        unheard
    }

    fn keep(&mut self, device: DeviceId, value: Option<&'static [u8]>) {
        self.records.push(Record { table: Table::Marks, key: device.0.to_vec(), value: value.map(Bytes::from_static) });
    }

    /// What is to be made durable.
    pub(crate) fn take_records(&mut self) -> Vec<Record> {
        std::mem::take(&mut self.records)
    }

    /// These were here while we were not.
    pub(crate) fn add(&mut self, now: Time, devices: impl IntoIterator<Item = DeviceId>) {
        for device in devices {
            for set in [&mut self.old, &mut self.coming, &mut self.heard] {
                set.remove(&device);
            }
            if self.devices.len() < MARKS_MAX && self.devices.insert(device) {
                self.keep(device, Some(MARKED));
            }
        }
        if self.devices != self.told {
            self.tell_at.get_or_insert(now.after(TELL_AFTER));
        }
    }

    /// These have said what they have, or never will.
    pub(crate) fn remove(&mut self, gone: impl Fn(DeviceId) -> bool) {
        self.coming.extend(self.devices.extract_if(.., |device| gone(*device)));
    }

    /// It is known how much this one has written, marked or not.
    pub(crate) fn hear(&mut self, device: DeviceId) {
        if !self.is_heard(device) {
            self.devices.remove(&device);
            self.coming.insert(device);
        }
    }

    /// Those whose entries may be on their way.
    pub(crate) fn coming(&self) -> impl Iterator<Item = DeviceId> {
        self.coming.iter().copied()
    }

    /// They have arrived.
    pub(crate) fn caught_up(&mut self, device: DeviceId) {
        self.coming.remove(&device);
        self.heard.insert(device);
        self.keep(device, Some(HEARD));
    }

    /// It was here together with us, and out of reach: no mark, but we can't speak for it.
    pub(crate) fn doubt(&mut self, device: DeviceId) {
        self.coming.remove(&device);
        if self.heard.remove(&device) {
            self.keep(device, None);
        }
    }

    pub(crate) fn is_heard(&self, device: DeviceId) -> bool {
        self.heard.contains(&device)
    }

    /// Whether anybody is marked for an absence that ended in this run. Those of before may never come back.
    pub(crate) fn has_recent(&self) -> bool {
        !self.devices.is_subset(&self.old)
    }

    pub(crate) fn devices(&self) -> &BTreeSet<DeviceId> {
        &self.devices
    }

    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        self.tell_at
    }

    /// What is to be told to people now: at first after a while, then whenever fewer are missing.
    pub(crate) fn poll_news(&mut self, now: Time) -> Option<Vec<DeviceId>> {
        let due = self.tell_at.is_some_and(|at| at <= now);
        let fewer = self.devices.len() < self.told.len() && self.devices.is_subset(&self.told);
        if due {
            self.tell_at = None;
        }
        if !(due || fewer) || self.devices == self.told {
            return None;
        }
        self.told.clone_from(&self.devices);
        Some(self.devices.iter().copied().collect())
    }
}
