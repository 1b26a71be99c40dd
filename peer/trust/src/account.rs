//! The keys of an account, and the id of a pool that an account founds.
//!
//! An account has one secret, which all its devices hold and the cluster never sees. A password opens a session with the cluster;
//! only this secret makes a device the account's in the eyes of others.

use std::fmt;

use rockpool_proto::{AccountId, PoolId};
use zeroize::Zeroizing;

use crate::identity::{DeviceKeys, DevicePublicKey, SIGNATURE_BYTES, SigningContext};

/// The byte of a UUID that has its version in the upper half.
const VERSION_AT: usize = 6;

/// The secret of an account.
pub struct AccountKeys {
    id: AccountId,
    secret: Zeroizing<[u8; 32]>,
    signing: DeviceKeys,
}

impl AccountKeys {
    /// From 32 secret random bytes.
    pub fn new(id: AccountId, secret: &[u8; 32]) -> AccountKeys {
        let signing = DeviceKeys::from_secret(&blake3::derive_key("rockpool 2026 account signing key v1", secret));
        AccountKeys { id, secret: Zeroizing::new(*secret), signing }
    }

    /// The account that they belong to.
    pub fn id(&self) -> AccountId {
        self.id
    }

    /// The secret, to keep it or to hand it to another device of the account.
    pub fn secret(&self) -> &[u8; 32] {
        &self.secret
    }

    /// The half that everybody may know.
    pub fn public(&self) -> AccountKey {
        AccountKey(*self.signing.public().as_bytes())
    }

    /// Signs the parts, one after the other, for one purpose.
    pub fn sign(&self, context: SigningContext, parts: &[&[u8]]) -> [u8; SIGNATURE_BYTES] {
        self.signing.sign(context, parts)
    }

    /// A secret that all devices of the account have, for one purpose.
    pub fn derive(&self, purpose: &'static str) -> [u8; 32] {
        blake3::derive_key(purpose, &*self.secret)
    }
}

impl fmt::Debug for AccountKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AccountKeys({})", self.id)
    }
}

/// An account's public Ed25519 key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AccountKey(pub [u8; 32]);

impl AccountKey {
    /// Whether the account signed these parts for this purpose.
    pub fn has_signed(&self, context: SigningContext, parts: &[&[u8]], signature: &[u8]) -> bool {
        is_signed(&self.0, context, parts, signature)
    }

    /// The id of a pool that only this account can found: the nonce, then a hash of it and this key, marked by [`has_ledger`].
    pub fn pool_id(&self, nonce: [u8; 3]) -> PoolId {
        let hash = blake3::derive_key("rockpool 2026 pool id v1", &[&self.0[..], &nonce].concat());
        let mut id = [0; 16];
        id[..3].copy_from_slice(&nonce);
        id[3..].copy_from_slice(&hash[..13]);
        id[VERSION_AT] = MARK;
        PoolId(id)
    }

    /// Whether a pool's id was made from this key.
    pub fn founds(&self, pool: PoolId) -> bool {
        self.pool_id([pool.0[0], pool.0[1], pool.0[2]]) == pool
    }
}

/// Version 8 of UUIDs: laid out by whoever makes them (RFC 9562, 5.8).
const MARK: u8 = 0x88;

/// Whether a pool has a ledger. It is written into the id, so that the cluster can't say otherwise.
pub fn has_ledger(pool: PoolId) -> bool {
    pool.0[VERSION_AT] == MARK
}

/// Whether a usable Ed25519 key has signed these parts for this purpose.
pub(crate) fn is_signed(key: &[u8; 32], context: SigningContext, parts: &[&[u8]], signature: &[u8]) -> bool {
    DevicePublicKey::from_bytes(key).and_then(|key| key.verify(context, parts, signature)).is_ok()
}
