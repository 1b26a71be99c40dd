//! The mock cluster's mailbox: the production rules over maps.

use std::collections::BTreeMap;
use std::convert::Infallible;

use prost::Message as _;
use rockpool_proto::DeviceId;
use rockpool_proto::meta::v1::{MailboxEntry, MailboxEntryRecord, MailboxReply};
use rockpool_trust::mailbox::MailboxStore;

#[derive(Clone, Default)]
pub(crate) struct MockMailbox {
    pub(crate) devices: BTreeMap<DeviceId, Vec<u8>>,
    pub(crate) entries: BTreeMap<(DeviceId, u64), Vec<u8>>,
    /// The pool's retention period.
    pub(crate) keep_ms: Option<u64>,
    /// Changes each reply, as a malicious cluster would.
    pub(crate) tamper: Option<fn(&mut MailboxReply)>,
    pub(crate) calls: usize,
}

impl MockMailbox {
    /// Returns the held entries that have a body, in order.
    pub(crate) fn bodies(&self) -> Vec<MailboxEntry> {
        let held = self.entries.values().map(|record| MailboxEntryRecord::decode(&record[1..]).unwrap().held.unwrap());
        held.filter(|item| !item.entry.as_ref().unwrap().body.is_empty()).collect()
    }
}

impl MailboxStore for MockMailbox {
    type Error = Infallible;

    fn devices(&mut self) -> Result<Vec<(DeviceId, Vec<u8>)>, Infallible> {
        Ok(self.devices.clone().into_iter().collect())
    }

    fn put_device(&mut self, device: DeviceId, record: Option<&[u8]>) -> Result<(), Infallible> {
        self.devices.remove(&device);
        self.devices.extend(record.map(|record| (device, record.to_vec())));
        Ok(())
    }

    fn entries(&mut self, author: DeviceId, first: u64, last: u64) -> Result<Vec<Vec<u8>>, Infallible> {
        Ok(self.entries.range((author, first)..=(author, last)).map(|(_, record)| record.clone()).collect())
    }

    fn put_entry(&mut self, author: DeviceId, counter: u64, record: &[u8]) -> Result<(), Infallible> {
        self.entries.insert((author, counter), record.to_vec());
        Ok(())
    }

    fn delete_entries(&mut self, author: DeviceId, first: u64, last: u64) -> Result<(), Infallible> {
        self.entries.retain(|key, _| !((author, first)..=(author, last)).contains(key));
        Ok(())
    }

    fn is_retracted(&mut self, _: DeviceId, _: u64) -> Result<bool, Infallible> {
        Ok(false)
    }
}
