//! Device keys, device ids and domain-separated signatures.
//!
//! A device's id is a hash of its Ed25519 public key, so nobody, including the cluster, can substitute another key for
//! a known device. Every signature covers a context prefix, so that one made for a message cannot be replayed as one
//! for a signal. Small-order keys, under which forged signatures verify, are rejected on parsing.

use std::fmt;

use ed25519_dalek::{Signature, Signer, SigningKey, VerifyingKey};
use rockpool_proto::DeviceId;

/// The length of an Ed25519 signature.
pub const SIGNATURE_BYTES: usize = 64;

/// The purpose of a signature, used for domain separation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SigningContext {
    /// A device's registration with the cluster (`DeviceClaim.proof`).
    Registration,
    /// A device's certification of its X25519 key (`KeyRecord.signature`).
    ExchangeKey,
    /// An account's registration of its recovery key.
    RecoveryRecord,
    /// A recovery key's authorization of a new device.
    Recovery,
    /// An entry of the message log.
    LogEntry,
    /// An SDP offer or answer, or an ICE candidate.
    Signal,
    /// A packet routed through the overlay.
    Package,
    /// A packet of a broadcast.
    Live,
    /// A device's report of another device's misbehaviour.
    Report,
    /// A device's signature on a ledger commit.
    Commit,
    /// An account's certification that a commit's author is one of its devices.
    Introduction,
    /// An invite key's authorization for an account to join.
    Admission,
    /// The cluster's receipt, which assigns a commit its epoch.
    Receipt,
    /// A device's statement of which of an author's messages it has stored.
    DeliveryReceipt,
}

impl SigningContext {
    fn domain_prefix(self) -> &'static [u8] {
        match self {
            SigningContext::Registration => b"rockpool 2026 device registration v1\0",
            SigningContext::ExchangeKey => b"rockpool 2026 exchange key v1\0",
            SigningContext::RecoveryRecord => b"rockpool 2026 recovery record v1\0",
            SigningContext::Recovery => b"rockpool 2026 recovery v1\0",
            SigningContext::LogEntry => b"rockpool 2026 log entry v1\0",
            SigningContext::Signal => b"rockpool 2026 signal v1\0",
            SigningContext::Package => b"rockpool 2026 package v1\0",
            SigningContext::Live => b"rockpool 2026 live packet v1\0",
            SigningContext::Report => b"rockpool 2026 report v1\0",
            SigningContext::Commit => b"rockpool 2026 commit v1\0",
            SigningContext::Introduction => b"rockpool 2026 introduction v1\0",
            SigningContext::Admission => b"rockpool 2026 admission v1\0",
            SigningContext::Receipt => b"rockpool 2026 receipt v1\0",
            SigningContext::DeliveryReceipt => b"rockpool 2026 delivery receipt v1\0",
        }
    }

    fn message_to_sign(self, parts: &[&[u8]]) -> Vec<u8> {
        let mut message = self.domain_prefix().to_vec();
        parts.iter().for_each(|part| message.extend_from_slice(part));
        message
    }
}

/// The reason why a key or a signature is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    /// The key is not 32 bytes long, not a curve point, or of small order.
    #[error("not a usable Ed25519 key")]
    BadKey,
    /// The key hashes to another device id.
    #[error("the key doesn't belong to this device id")]
    WrongDevice,
    /// The signature does not verify for this key and message.
    #[error("the signature is invalid")]
    BadSignature,
}

/// A device's Ed25519 key pair.
pub struct DeviceKeys {
    signing: SigningKey,
    public: DevicePublicKey,
}

impl DeviceKeys {
    /// Derives the key pair from 32 secret random bytes, which the driver generates and stores.
    pub fn from_secret(secret: &[u8; 32]) -> DeviceKeys {
        let signing = SigningKey::from_bytes(secret);
        let public = DevicePublicKey::from_verifying_key(signing.verifying_key());
        DeviceKeys { signing, public }
    }

    pub fn public(&self) -> &DevicePublicKey {
        &self.public
    }

    pub fn device_id(&self) -> DeviceId {
        self.public.device_id
    }

    /// Signs the concatenation of `parts`, domain-separated by `context`.
    pub fn sign(&self, context: SigningContext, parts: &[&[u8]]) -> [u8; SIGNATURE_BYTES] {
        self.signing.sign(&context.message_to_sign(parts)).to_bytes()
    }

    /// Derives a secret from the device key, `purpose` and `parts`. At most one part may have a variable length.
    pub fn derive(&self, purpose: &'static str, parts: &[&[u8]]) -> [u8; 32] {
        let mut hasher = blake3::Hasher::new_derive_key(purpose);
        hasher.update(self.signing.as_bytes());
        for part in parts {
            hasher.update(part);
        }
        hasher.finalize().into()
    }

    /// Returns the raw secret key for MLS, where a device's leaf uses the device key. MLS has its own domain separation
    /// (RFC 9420, 5.1.2).
    pub fn secret(&self) -> &[u8; 32] {
        self.signing.as_bytes()
    }

    /// Computes `DeviceClaim.proof`, a signature over the cluster's challenge and the X25519 key.
    pub fn registration_proof(&self, challenge: &[u8], exchange_key: &[u8; 32]) -> [u8; SIGNATURE_BYTES] {
        self.sign(SigningContext::Registration, &[challenge, exchange_key])
    }

    /// Computes `KeyRecord.signature`, over this device's X25519 key and its serial number. A replacement key needs a
    /// higher number.
    pub fn sign_exchange_key(&self, number: u64, exchange_key: &[u8; 32]) -> [u8; SIGNATURE_BYTES] {
        self.sign(SigningContext::ExchangeKey, &[&number.to_be_bytes(), exchange_key])
    }
}

impl fmt::Debug for DeviceKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DeviceKeys({})", self.device_id())
    }
}

/// A device's validated public key, with the device id derived from it.
#[derive(Clone, PartialEq, Eq)]
pub struct DevicePublicKey {
    key: VerifyingKey,
    device_id: DeviceId,
}

impl DevicePublicKey {
    fn from_verifying_key(key: VerifyingKey) -> DevicePublicKey {
        let device_id = device_id_of(key.as_bytes());
        DevicePublicKey { key, device_id }
    }

    /// Parses a public key. Rejects invalid encodings, and weak keys under which forged signatures verify.
    pub fn from_bytes(bytes: &[u8]) -> Result<DevicePublicKey, IdentityError> {
        let bytes: &[u8; 32] = bytes.try_into().map_err(|_| IdentityError::BadKey)?;
        let key = VerifyingKey::from_bytes(bytes).map_err(|_| IdentityError::BadKey)?;
        if key.is_weak() {
            return Err(IdentityError::BadKey);
        }
        Ok(DevicePublicKey::from_verifying_key(key))
    }

    /// Parses a public key and checks that it matches `device_id`.
    pub fn of_device(device_id: DeviceId, bytes: &[u8]) -> Result<DevicePublicKey, IdentityError> {
        let key = DevicePublicKey::from_bytes(bytes)?;
        if key.device_id != device_id {
            return Err(IdentityError::WrongDevice);
        }
        Ok(key)
    }

    pub fn device_id(&self) -> DeviceId {
        self.device_id
    }

    pub fn as_bytes(&self) -> &[u8; 32] {
        self.key.as_bytes()
    }

    /// Verifies this device's signature over `parts` in `context`. Rejects malleable and small-order signatures.
    pub fn verify(&self, context: SigningContext, parts: &[&[u8]], signature: &[u8]) -> Result<(), IdentityError> {
        let signature = Signature::from_slice(signature).map_err(|_| IdentityError::BadSignature)?;
        self.key.verify_strict(&context.message_to_sign(parts), &signature).map_err(|_| IdentityError::BadSignature)
    }

    /// Verifies this device's signature on an X25519 key and its serial number. Must be called before encrypting to
    /// that key.
    pub fn verify_exchange_key(
        &self,
        number: u64,
        exchange_key: &[u8; 32],
        signature: &[u8],
    ) -> Result<(), IdentityError> {
        self.verify(SigningContext::ExchangeKey, &[&number.to_be_bytes(), exchange_key], signature)
    }
}

impl fmt::Debug for DevicePublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DevicePublicKey({})", self.device_id)
    }
}

/// Derives a device id from an Ed25519 public key.
pub fn device_id_of(public_key: &[u8; 32]) -> DeviceId {
    let hash = blake3::derive_key("rockpool 2026 device id v1", public_key);
    DeviceId(*hash.first_chunk().expect("the array has at least 16 bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn device_id_derivation_is_stable() {
        let keys = DeviceKeys::from_secret(&[7; 32]);
        assert_eq!(keys.device_id(), device_id_of(keys.public().as_bytes()));
        // A golden value: other devices store ids, so the derivation must not change.
        let recorded = "26580a14c9bdefb870962006ef53a0db";
        assert_eq!(DeviceKeys::from_secret(&[1; 32]).device_id().to_string(), recorded);
        assert_ne!(keys.device_id(), DeviceKeys::from_secret(&[8; 32]).device_id());
    }

    #[test]
    fn signature_verifies_only_in_its_own_context() {
        let keys = DeviceKeys::from_secret(&[1; 32]);
        let signature = keys.sign(SigningContext::LogEntry, &[b"hello"]);
        assert_eq!(keys.public().verify(SigningContext::LogEntry, &[b"hello"], &signature), Ok(()));
        assert_eq!(keys.public().verify(SigningContext::LogEntry, &[b"hel", b"lo"], &signature), Ok(()));
        assert_eq!(
            keys.public().verify(SigningContext::Signal, &[b"hello"], &signature),
            Err(IdentityError::BadSignature)
        );
        assert_eq!(
            keys.public().verify(SigningContext::LogEntry, &[b"hallo"], &signature),
            Err(IdentityError::BadSignature)
        );
        assert_eq!(
            keys.public().verify(SigningContext::LogEntry, &[b"hello"], &signature[..63]),
            Err(IdentityError::BadSignature)
        );
    }

    #[test]
    fn registration_binds_challenge_and_exchange_key() {
        let keys = DeviceKeys::from_secret(&[1; 32]);
        let proof = keys.registration_proof(b"nonce", &[9; 32]);
        let verify = |challenge: &[u8], exchange_key: &[u8; 32]| {
            keys.public().verify(SigningContext::Registration, &[challenge, exchange_key], &proof)
        };
        assert_eq!(verify(b"nonce", &[9; 32]), Ok(()));
        assert!(verify(b"nonce", &[8; 32]).is_err());
        assert!(verify(b"other", &[9; 32]).is_err());
    }

    #[test]
    fn exchange_key_signature_binds_key_number_and_device() {
        let (keys, other) = (DeviceKeys::from_secret(&[1; 32]), DeviceKeys::from_secret(&[2; 32]));
        let signature = keys.sign_exchange_key(1, &[9; 32]);
        assert_eq!(keys.public().verify_exchange_key(1, &[9; 32], &signature), Ok(()));
        assert!(keys.public().verify_exchange_key(2, &[9; 32], &signature).is_err());
        assert!(keys.public().verify_exchange_key(1, &[8; 32], &signature).is_err());
        assert!(other.public().verify_exchange_key(1, &[9; 32], &signature).is_err());
    }

    /// Under a small-order key one signature verifies for many messages (a known pitfall, as in vodozemac before 0.10).
    #[test]
    fn small_order_public_keys_are_refused() {
        let identity = {
            let mut bytes = [0u8; 32];
            bytes[0] = 1;
            bytes
        };
        let order_eight: [u8; 32] = [
            0xc7, 0x17, 0x6a, 0x70, 0x3d, 0x4d, 0xd8, 0x4f, 0xba, 0x3c, 0x0b, 0x76, 0x0d, 0x10, 0x67, 0x0f, 0x2a, 0x20,
            0x53, 0xfa, 0x2c, 0x39, 0xcc, 0xc6, 0x4e, 0xc7, 0xfd, 0x77, 0x92, 0xac, 0x03, 0x7a,
        ];
        for weak in [[0u8; 32], identity, order_eight] {
            assert_eq!(DevicePublicKey::from_bytes(&weak), Err(IdentityError::BadKey));
        }
        assert_eq!(DevicePublicKey::from_bytes(&[1; 31]), Err(IdentityError::BadKey));
    }

    #[test]
    fn a_key_under_another_devices_id_is_refused() {
        let (ann, bob) = (DeviceKeys::from_secret(&[1; 32]), DeviceKeys::from_secret(&[2; 32]));
        assert_eq!(
            DevicePublicKey::of_device(ann.device_id(), bob.public().as_bytes()),
            Err(IdentityError::WrongDevice)
        );
    }
}
