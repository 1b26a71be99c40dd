//! An envelope that every device stores and forwards, but only its readers can decrypt.
//!
//! ```text
//!   one-time public key | check of the content key | slots: tag, wrapped content key | encrypted and padded content
//! ```
//!
//! The envelope does not name its readers. A device finds its slot by a tag that only it and the author can compute,
//! so an envelope for others costs it one key exchange. Dummy slots hide the number of readers. Tags, wrapped keys and
//! content are bound to pool, author and counter, so an envelope copied into another entry cannot be decrypted.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use rockpool_proto::limits::WHISPER_SLOTS_MIN;
use rockpool_proto::peer::v1 as wire;
use rockpool_proto::{DeviceId, PoolId};
use rockpool_seal::{ExchangeSecret, Key};

use super::EntryId;
use crate::common::rng::Rng;

/// The byte that marks the end of the plaintext. Zero padding follows.
const PADDING_MARK: u8 = 0x80;
/// The length of the tag at the start of each slot.
pub(super) const TAG_BYTES: usize = 8;

/// The devices that get slots, with their exchange keys.
pub(crate) type Readers = BTreeMap<DeviceId, [u8; 32]>;

pub(crate) struct Envelope {
    context: Vec<u8>,
    wire: wire::Envelope,
}

impl Envelope {
    /// Encrypts `content` under a key that is derived from `thread_key`, padded to a power of two from `bytes_min` on.
    pub(super) fn seal(
        context: &[u8],
        mut content: Vec<u8>,
        bytes_min: usize,
        thread_key: &Key,
        readers: &Readers,
        rng: &mut Rng,
    ) -> Bytes {
        let once = ExchangeSecret::new(rng.random_bytes());
        let key = content_key(thread_key, &once.public());
        let mut readers = Vec::from_iter(readers.values().copied());
        let count = readers.len().max(WHISPER_SLOTS_MIN).next_power_of_two();
        readers.resize_with(count, || ExchangeSecret::new(rng.random_bytes()).public());
        let slot = |reader| {
            let wrapped = key.wrap(reader, context, &rng.random_bytes())?;
            Some(Bytes::from([&once.shared_tag(reader, context)[..], &wrapped].concat()))
        };
        let mut slots: Vec<Bytes> = readers.iter().filter_map(slot).collect();
        slots.sort();

        content.push(PADDING_MARK);
        content.resize(content.len().max(bytes_min).next_power_of_two(), 0);
        let envelope = wire::Envelope {
            public_key: once.public().to_vec().into(),
            key_check: key.check().to_vec().into(),
            slots,
            sealed: key.seal(rng.random_bytes(), context, &content).into(),
        };
        envelope.encode_to_vec().into()
    }

    pub(crate) fn decode(pool: PoolId, id: EntryId, bytes: &Bytes) -> Option<Envelope> {
        Some(Envelope { context: associated_data(pool, id), wire: wire::Envelope::decode(bytes.clone()).ok()? })
    }

    pub(crate) fn key_check(&self) -> Option<[u8; 32]> {
        self.wire.key_check.as_ref().try_into().ok()
    }

    /// Returns the content key, if a slot holds it for the owner of `secret`.
    pub(crate) fn key_in_slot(&self, secret: &ExchangeSecret) -> Option<Key> {
        let tag = secret.shared_tag(self.wire.public_key.as_ref().try_into().ok()?, &self.context);
        let wrapped = self.wire.slots.iter().find_map(|slot| slot.strip_prefix(&tag))?;
        secret.unwrap_key(&self.context, wrapped.try_into().ok()?).filter(|key| self.commits_to(key))
    }

    /// Returns the content key, if it was derived from `thread_key`.
    pub(crate) fn key_in_thread(&self, thread_key: &Key) -> Option<Key> {
        Some(content_key(thread_key, &self.wire.public_key)).filter(|key| self.commits_to(key))
    }

    /// Without this check an author could make two devices decrypt different messages.
    fn commits_to(&self, key: &Key) -> bool {
        self.wire.key_check == key.check()[..]
    }

    pub(super) fn open<T: prost::Message + Default>(&self, key: &Key) -> Option<T> {
        let content = key.open(&self.context, &self.wire.sealed)?;
        let end = content.iter().rposition(|byte| *byte != 0).filter(|end| content[*end] == PADDING_MARK)?;
        T::decode(&content[..end]).ok()
    }
}

fn content_key(thread_key: &Key, one_time_key: &[u8]) -> Key {
    Key::new(blake3::keyed_hash(thread_key.as_bytes(), one_time_key).into())
}

pub(super) fn associated_data(pool: PoolId, id: EntryId) -> Vec<u8> {
    [b"rockpool 2026 whisper v1".as_slice(), &pool.0, &id.device.0, &id.counter.to_be_bytes()].concat()
}

pub(super) fn readers_to_wire(readers: &Readers) -> Vec<Bytes> {
    readers.keys().map(|device| device.0.to_vec().into()).collect()
}

pub(super) fn readers_from_wire(ids: &[Bytes]) -> Vec<DeviceId> {
    let most = 2 * rockpool_proto::limits::DEVICES_PER_ACCOUNT_MAX + 1;
    ids.iter().take(most).filter_map(|id| id.as_ref().try_into().ok()).collect()
}
