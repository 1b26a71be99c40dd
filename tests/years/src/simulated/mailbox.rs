//! The rows under the production mailbox.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;

use rockpool_proto::DeviceId;
use rockpool_trust::mailbox::MailboxStore;

#[derive(Default)]
pub(super) struct MailboxRows {
    devices: BTreeMap<DeviceId, Vec<u8>>,
    entries: BTreeMap<(DeviceId, u64), Vec<u8>>,
    pub(super) retracted: BTreeSet<(DeviceId, u64, Option<[u8; 32]>)>,
}

impl MailboxStore for MailboxRows {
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

    fn is_retracted(&mut self, author: DeviceId, counter: u64) -> Result<bool, Infallible> {
        Ok(self.retracted.contains(&(author, counter, None)))
    }

    fn is_entry_retracted(&mut self, author: DeviceId, counter: u64, hash: [u8; 32]) -> Result<bool, Infallible> {
        Ok(self.is_retracted(author, counter)? || self.retracted.contains(&(author, counter, Some(hash))))
    }
}
