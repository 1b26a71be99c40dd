//! The storage interface of a pool's mailbox, and the format of its records.

use prost::Message;
use rockpool_proto::DeviceId;

/// The first byte of every record.
const FORMAT_VERSION: u8 = 1;

/// One pool's mailbox records, within a transaction.
pub trait MailboxStore {
    type Error;

    /// Returns the record of each device.
    fn devices(&mut self) -> Result<Vec<(DeviceId, Vec<u8>)>, Self::Error>;

    /// Replaces a device's record, or deletes it.
    fn put_device(&mut self, device: DeviceId, record: Option<&[u8]>) -> Result<(), Self::Error>;

    /// Returns the records of an author's entries with counters from `first` to `last`, in order.
    fn entries(&mut self, author: DeviceId, first: u64, last: u64) -> Result<Vec<Vec<u8>>, Self::Error>;

    fn put_entry(&mut self, author: DeviceId, counter: u64, record: &[u8]) -> Result<(), Self::Error>;

    /// Deletes an author's entries with counters from `first` to `last`.
    fn delete_entries(&mut self, author: DeviceId, first: u64, last: u64) -> Result<(), Self::Error>;

    /// Returns whether the cluster was told of an entry's retraction.
    fn is_retracted(&mut self, author: DeviceId, counter: u64) -> Result<bool, Self::Error>;

    /// Deletes the copy of a message to the whole pool that the store has for mentioned members, if it has one.
    fn delete_notice(&mut self, _author: DeviceId, _counter: u64) -> Result<(), Self::Error> {
        Ok(())
    }

    /// Like [`is_retracted`](Self::is_retracted), for a store that tells entries with one counter apart by their hashes.
    #[doc(hidden)]
    fn is_entry_retracted(&mut self, author: DeviceId, counter: u64, _hash: [u8; 32]) -> Result<bool, Self::Error> {
        self.is_retracted(author, counter)
    }

    /// Like [`delete_notice`](Self::delete_notice), but spares an entry with another hash.
    #[doc(hidden)]
    fn delete_entry_notice(
        &mut self,
        author: DeviceId,
        counter: u64,
        _hash: Option<[u8; 32]>,
    ) -> Result<(), Self::Error> {
        self.delete_notice(author, counter)
    }

    /// Records the new size of an author's entries, for a store that has quotas across pools.
    fn put_usage(&mut self, _author: DeviceId, _bytes: u64) -> Result<(), Self::Error> {
        Ok(())
    }
}

/// Why a mailbox operation failed. Its transaction must be rolled back.
#[derive(Debug, PartialEq, Eq)]
pub enum MailboxError<E> {
    /// The request is malformed or exceeds a limit, as the text says.
    Invalid(&'static str),
    /// A record is missing, corrupt or of a later format.
    Unreadable,
    Store(E),
}

impl<E> From<E> for MailboxError<E> {
    fn from(error: E) -> Self {
        MailboxError::Store(error)
    }
}

pub(super) type Outcome<T, S> = Result<T, MailboxError<<S as MailboxStore>::Error>>;

pub(super) fn encode(record: &impl Message) -> Vec<u8> {
    [&[FORMAT_VERSION][..], &record.encode_to_vec()].concat()
}

pub(super) fn decode<M: Message + Default, E>(bytes: &[u8]) -> Result<M, MailboxError<E>> {
    bytes.strip_prefix(&[FORMAT_VERSION]).and_then(|record| M::decode(record).ok()).ok_or(MailboxError::Unreadable)
}
