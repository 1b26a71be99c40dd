//! The multicast datagrams with which devices on one LAN find each other.
//!
//! ```text
//!   datagram   nonce (16) | ciphertext | tag (16)
//!   beacon     1 | sender (16) | run (8) | wall time (8) | key epoch (8) | challenge (8) | 64 echoes (8 each) | signature
//!   signal     2 | sender (16) | receiver (16) | SignedSignal
//! ```
//!
//! Numbers are big-endian, and unused echoes are zero. Without the key, every byte looks random.

use bytes::{Buf, BufMut, Bytes};
use rockpool_proto::{DeviceId, Epoch, PoolId};
use rockpool_seal::{Key, NONCE_BYTES};
use rockpool_trust::identity::{DeviceKeys, DevicePublicKey, SigningContext};

/// The size of the largest datagram, which fits an Ethernet frame.
pub const DATAGRAM_BYTES_MAX: usize = 1_472;
/// The number of echoes in a beacon.
pub const ECHOES: usize = 64;
const KIND_BEACON: u8 = 1;
const KIND_SIGNAL: u8 = 2;
const BEACON_FIELDS_BYTES: usize = 8 * (4 + ECHOES);
/// No protobuf message starts with a zero byte, so a beacon's signature is never that of a signal.
const BEACON_SIGNING_PREFIX: &[u8] = b"\0lan beacon v1";

/// A device's periodic announcement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Beacon {
    /// A random id of the sender's process.
    pub run: u64,
    pub wall_ms: u64,
    /// The epoch of the sender's newest key.
    pub key_epoch: Epoch,
    /// A random number that others echo to prove that their messages are recent.
    pub challenge: u64,
    /// The challenges that the sender has heard; at most [`ECHOES`].
    pub echoes: Vec<u64>,
}

/// A decrypted datagram whose signature is not verified yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Datagram {
    Beacon { from: DeviceId, signed: Bytes },
    Signal { from: DeviceId, to: DeviceId, signed: Bytes },
}

impl Beacon {
    pub fn sign(&self, pool: PoolId, keys: &DeviceKeys) -> Bytes {
        let mut bytes = Vec::with_capacity(BEACON_FIELDS_BYTES);
        let fields = [self.run, self.wall_ms, self.key_epoch.0, self.challenge];
        fields.iter().chain(&self.echoes).for_each(|number| bytes.put_u64(*number));
        bytes.resize(BEACON_FIELDS_BYTES, 0);
        let signature = keys.sign(SigningContext::Signal, &[BEACON_SIGNING_PREFIX, pool.as_bytes(), &bytes]);
        bytes.extend_from_slice(&signature);
        bytes.into()
    }

    pub fn verify(signed: &[u8], pool: PoolId, sender: &DevicePublicKey) -> Option<Beacon> {
        let (mut fields, signature) = signed.split_at_checked(BEACON_FIELDS_BYTES)?;
        sender.verify(SigningContext::Signal, &[BEACON_SIGNING_PREFIX, pool.as_bytes(), fields], signature).ok()?;
        let [run, wall_ms, key_epoch, challenge] = [(); 4].map(|()| fields.get_u64());
        let echoes = (0..ECHOES).map(|_| fields.get_u64()).filter(|echo| *echo != 0).collect();
        Some(Beacon { run, wall_ms, key_epoch: Epoch(key_epoch), challenge, echoes })
    }
}

impl Datagram {
    /// Derives the key for datagrams from one of the pool's epoch keys.
    pub fn derive_key(epoch_key: &Key) -> Key {
        Key::new(blake3::derive_key("rockpool 2026 lan datagram v1", epoch_key.as_bytes()))
    }

    pub fn encrypt(&self, pool: PoolId, key: &Key, nonce: [u8; NONCE_BYTES]) -> Bytes {
        let plain = match self {
            Datagram::Beacon { from, signed } => [&[KIND_BEACON][..], from.as_bytes(), signed].concat(),
            Datagram::Signal { from, to, signed } => {
                [&[KIND_SIGNAL][..], from.as_bytes(), to.as_bytes(), signed].concat()
            }
        };
        key.seal(nonce, pool.as_bytes(), &plain).into()
    }

    /// Returns `None` if the key does not fit, or the kind is from a later version.
    pub fn decrypt(bytes: &[u8], pool: PoolId, key: &Key) -> Option<Datagram> {
        let plain = key.open(pool.as_bytes(), bytes)?;
        let (kind, rest) = plain.split_first()?;
        let (from, rest) = rest.split_first_chunk().map(|(id, rest)| (DeviceId(*id), rest))?;
        match *kind {
            KIND_BEACON => Some(Datagram::Beacon { from, signed: Bytes::copy_from_slice(rest) }),
            KIND_SIGNAL => {
                let (to, signed) = rest.split_first_chunk()?;
                Some(Datagram::Signal { from, to: DeviceId(*to), signed: Bytes::copy_from_slice(signed) })
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const POOL: PoolId = PoolId([1; 16]);

    #[test]
    fn beacon_is_bound_to_its_signer_and_pool_and_has_one_size() {
        let [keys, other] = [1, 2].map(|byte| DeviceKeys::from_secret(&[byte; 32]));
        let beacon = Beacon { run: 1, wall_ms: 2, key_epoch: Epoch(3), challenge: 4, echoes: vec![5, 6] };
        let signed = beacon.sign(POOL, &keys);
        assert_eq!(Beacon::verify(&signed, POOL, keys.public()), Some(beacon.clone()));
        assert_eq!(Beacon::verify(&signed, POOL, other.public()), None);
        assert_eq!(Beacon::verify(&signed, PoolId([2; 16]), keys.public()), None);
        assert_eq!(Beacon { echoes: vec![7; ECHOES], ..beacon }.sign(POOL, &keys).len(), signed.len());
    }

    proptest! {
        /// A member holds the key, so the plaintext is untrusted too.
        #[test]
        fn any_plaintext_is_refused_or_encodes_back(kind in 0u8..4, rest in proptest::collection::vec(any::<u8>(), 0..700)) {
            let (key, sender) = (Key::new([1; 32]), DeviceKeys::from_secret(&[1; 32]));
            let bytes = key.seal([0; NONCE_BYTES], POOL.as_bytes(), &[&[kind][..], &rest].concat());
            if let Some(datagram) = Datagram::decrypt(&bytes, POOL, &key) {
                prop_assert_eq!(datagram.encrypt(POOL, &key, [0; NONCE_BYTES]), bytes);
            }
            prop_assert_eq!(Beacon::verify(&rest, POOL, sender.public()), None);
        }
    }
}
