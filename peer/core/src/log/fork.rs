//! Proof that a device has signed two entries for one place in its chain.
//!
//! An honest device never does. Both headers are kept with their signatures, so that somebody who has seen nothing else can
//! check it. One proof for each device is enough.

use bytes::Bytes;
use prost::Message as _;
use rockpool_proto::PoolId;
use rockpool_proto::peer::v1 as wire;

use crate::entry::{EntryId, StoredEntry};
use rockpool_trust::identity::DevicePublicKey;

/// Two entries of one device, without what they say, of which only one can be in its chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fork {
    /// The one that was known here first, and is in the log.
    pub first: StoredEntry,
    /// Has the same counter, or the next one and follows another entry than `first`.
    pub second: StoredEntry,
}

impl Fork {
    pub(super) fn new(first: &StoredEntry, second: &StoredEntry) -> Fork {
        Fork { first: first.without_body(), second: second.without_body() }
    }

    /// Where the chain parts.
    pub fn at(&self) -> EntryId {
        self.first.id
    }

    /// Whether the owner of this key has signed both, and they contradict each other.
    pub(super) fn is_proof(&self, key: &DevicePublicKey) -> bool {
        let (first, second) = (&self.first, &self.second);
        let contradict = match second.id.counter.checked_sub(first.id.counter) {
            Some(0) => first.hash() != second.hash(),
            Some(1) => second.header.previous != Some(first.hash()),
            _ => false,
        };
        contradict && first.verify(key).is_ok() && second.verify(key).is_ok()
    }

    pub(super) fn to_bytes(&self) -> Bytes {
        let entries = vec![self.first.to_wire(), self.second.to_wire()];
        wire::Entries { entries, device_id: Bytes::new() }.encode_to_vec().into()
    }

    pub(super) fn from_bytes(pool: PoolId, bytes: Bytes) -> Option<Fork> {
        let entries = wire::Entries::decode(bytes).ok()?.entries;
        let mut entries = entries.into_iter().map(|entry| StoredEntry::from_wire(pool, entry).ok());
        Some(Fork { first: entries.next()??, second: entries.next()?? })
    }
}
