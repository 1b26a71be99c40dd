//! A saved message: a self-contained copy, readable without its pool, encrypted to one account.
//!
//! The ciphertext is bound to the account, pool and message id, so the cluster cannot substitute one saved message for
//! another.

use prost::Message as _;
use rockpool_proto::PoolId;
use rockpool_proto::meta::v1::SavedWords;
use rockpool_seal::{Key, NONCE_BYTES};
use rockpool_trust::AccountKeys;

use crate::entry::EntryId;

/// The plaintext is padded to a multiple of this, to hide the length of short messages.
const PADDED_TO_BYTES: usize = 256;

/// A copy of a message at the time it was saved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedMessage {
    pub pool_name: String,
    /// The author's name.
    pub author: String,
    /// The name of the author's device.
    pub device_name: String,
    /// When the message was written, in milliseconds since 1970-01-01 UTC.
    pub at_ms: u64,
    pub text: String,
}

impl SavedMessage {
    /// Encrypts the message for storage in the cluster. `nonce` must be random.
    pub fn seal(self, account: &AccountKeys, pool: PoolId, id: EntryId, nonce: [u8; NONCE_BYTES]) -> Vec<u8> {
        self.seal_with_recipient(None, account, pool, id, nonce)
    }

    /// Like [`SavedMessage::seal`], with the name of the recipient if the message is a whisper.
    pub fn seal_with_recipient(
        self,
        whispered_to: Option<String>,
        account: &AccountKeys,
        pool: PoolId,
        id: EntryId,
        nonce: [u8; NONCE_BYTES],
    ) -> Vec<u8> {
        let whispered_to = whispered_to.unwrap_or_default();
        let SavedMessage { pool_name, author, device_name, at_ms, text } = self;
        let mut plain =
            SavedWords { pool_name, author, device_name, at_ms, text, whispered_to }.encode_length_delimited_to_vec();
        plain.resize(plain.len().next_multiple_of(PADDED_TO_BYTES), 0);
        saved_messages_key(account).seal(nonce, &associated_data(pool, id), &plain)
    }

    /// Decrypts a saved message. Returns `None` for another account's key, another message's id, or altered bytes.
    pub fn open(account: &AccountKeys, pool: PoolId, id: EntryId, sealed: &[u8]) -> Option<SavedMessage> {
        Self::open_with_recipient(account, pool, id, sealed).map(|(message, _)| message)
    }

    /// Like [`SavedMessage::open`], with the name of the recipient if the message is a whisper.
    pub fn open_with_recipient(
        account: &AccountKeys,
        pool: PoolId,
        id: EntryId,
        sealed: &[u8],
    ) -> Option<(SavedMessage, Option<String>)> {
        let plain = saved_messages_key(account).open(&associated_data(pool, id), sealed)?;
        let SavedWords { pool_name, author, device_name, at_ms, text, whispered_to } =
            SavedWords::decode_length_delimited(plain.as_slice()).ok()?;
        Some((
            SavedMessage { pool_name, author, device_name, at_ms, text },
            Some(whispered_to).filter(|to| !to.is_empty()),
        ))
    }
}

fn saved_messages_key(account: &AccountKeys) -> Key {
    Key::new(account.derive("rockpool 2026 saved messages v1"))
}

fn associated_data(pool: PoolId, id: EntryId) -> Vec<u8> {
    [&pool.0[..], &id.device.0, &id.counter.to_be_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use rockpool_proto::{AccountId, DeviceId};

    use super::*;

    #[test]
    fn saved_message_decrypts_only_for_its_account_pool_and_id() {
        let [ann, bob] = [1, 2].map(|it| AccountKeys::new(AccountId([1; 16]), &[it; 32]));
        let (pool, id) = (PoolId([3; 16]), EntryId { device: DeviceId([4; 16]), counter: 5 });
        let saved = |text: &str| SavedMessage {
            pool_name: "reef".into(),
            author: "Ann".into(),
            device_name: "phone".into(),
            at_ms: 6,
            text: text.into(),
        };
        let sealed = saved("yes").seal(&ann, pool, id, [7; 16]);
        assert_eq!(SavedMessage::open(&ann, pool, id, &sealed), Some(saved("yes")));
        assert_eq!(saved("certainly not").seal(&ann, pool, id, [8; 16]).len(), sealed.len());
        assert_eq!(SavedMessage::open(&bob, pool, id, &sealed), None);
        assert_eq!(SavedMessage::open(&ann, PoolId([9; 16]), id, &sealed), None);
        assert_eq!(SavedMessage::open(&ann, pool, EntryId { counter: 6, ..id }, &sealed), None);
        assert_eq!(SavedMessage::open(&ann, pool, id, &sealed[..10]), None);
    }
}
