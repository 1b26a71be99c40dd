//! Session tokens, challenges and proofs of device keys. Passwords have their own module.
//!
//! * **Tokens** are 32 random bytes, stored as BLAKE3 hashes. With that much entropy a fast hash is as safe as a slow
//!   one, and a copy of the tables gives access to no session.
//! * **Challenges** are stateless, so any node can verify one issued by another: random bytes, an expiry, and an HMAC
//!   over both under a cluster-wide secret. A challenge can be reused within its two minutes, which is harmless: it
//!   still proves that the client currently holds the device key.

use ed25519_dalek::{Signature, VerifyingKey};
use hmac::{Hmac, KeyInit, Mac};
use rockpool_proto::DeviceId;
use sha2::Sha256;
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use super::model::KeyRecord;
use crate::database::{Environment, Refusal, RefusalKind};

#[doc(hidden)]
pub use crate::aliases::secrets::*;

/// How long a challenge remains valid.
const CHALLENGE_TTL_US: i64 = 2 * 60 * 1_000_000;
/// How far a node's clock may be behind that of the node that issued a challenge.
const CHALLENGE_SKEW_US: i64 = 60 * 1_000_000;
const CHALLENGE_NONCE_BYTES: usize = 16;
const CHALLENGE_BYTES: usize = CHALLENGE_NONCE_BYTES + 8 + 32;
/// Domain separator for a device's registration signature, which covers the challenge and its exchange key.
const REGISTRATION_CONTEXT: &[u8] = b"rockpool 2026 device registration v1\0";
/// Domain separator for a device's signature on an exchange key and its number.
const EXCHANGE_KEY_CONTEXT: &[u8] = b"rockpool 2026 exchange key v1\0";
/// Key derivation context for computing a device's id from its signing key.
const DEVICE_ID_CONTEXT: &str = "rockpool 2026 device id v1";
/// Key derivation context for hashing session tokens.
const TOKEN_HASH_CONTEXT: &str = "rockpool 2026 session token v1";
/// Key derivation context for hashing invite secrets.
const INVITE_HASH_CONTEXT: &str = "rockpool 2026 invite secret v1";

/// A random bearer token. It is given to its owner once, and only its hash is stored.
pub type Token = [u8; 32];

/// Hashes a session token for storage.
pub fn token_hash(token: &[u8]) -> [u8; 32] {
    blake3::derive_key(TOKEN_HASH_CONTEXT, token)
}

/// Hashes an invite's secret for storage.
pub fn invite_hash(secret: &[u8; 16]) -> [u8; 32] {
    blake3::derive_key(INVITE_HASH_CONTEXT, secret)
}

/// Compares two byte strings in constant time.
pub fn constant_time_eq(a: &[u8], b: &[u8]) -> bool {
    a.ct_eq(b).into()
}

/// Derives a device's id from its signing key.
pub fn device_id(signing_key: &[u8; 32]) -> DeviceId {
    let hash = blake3::derive_key(DEVICE_ID_CONTEXT, signing_key);
    let mut id = [0; DeviceId::LENGTH];
    id.copy_from_slice(&hash[..DeviceId::LENGTH]);
    DeviceId(id)
}

/// Issues and verifies stateless login challenges.
pub struct Challenger {
    secret: Zeroizing<[u8; 32]>,
}

impl Challenger {
    /// Creates a challenger that uses the cluster's shared secret.
    pub fn new(secret: [u8; 32]) -> Self {
        Self { secret: Zeroizing::new(secret) }
    }

    /// Issues a challenge that is valid for two minutes, on any node.
    pub fn challenge(&self, environment: &dyn Environment) -> Vec<u8> {
        let mut challenge = environment.random::<CHALLENGE_NONCE_BYTES>().to_vec();
        challenge.extend_from_slice(&(environment.now_us().saturating_add(CHALLENGE_TTL_US)).to_be_bytes());
        let mac = self.mac(&challenge).finalize().into_bytes();
        challenge.extend_from_slice(&mac);
        challenge
    }

    fn mac(&self, signed: &[u8]) -> Hmac<Sha256> {
        let mut mac = Hmac::<Sha256>::new_from_slice(&*self.secret).expect("HMAC takes keys of any length");
        mac.update(signed);
        mac
    }

    /// Refuses a challenge that this cluster did not issue, or that has expired.
    pub(crate) fn verify_challenge(&self, now_us: i64, challenge: &[u8]) -> Result<(), Refusal> {
        let refused = |text: &str| Refusal::new(RefusalKind::Invalid, text);
        let not_ours = || refused("The challenge was not given by this cluster. Ask for a new one and sign that.");
        if challenge.len() != CHALLENGE_BYTES {
            return Err(not_ours());
        }
        let (signed, mac) = challenge.split_at(CHALLENGE_BYTES - 32);
        self.mac(signed).verify_slice(mac).map_err(|_| not_ours())?;
        let expiry = signed[CHALLENGE_NONCE_BYTES..].try_into().map_err(|_| not_ours())?;
        let expires_us = i64::from_be_bytes(expiry);
        let live = now_us <= expires_us && expires_us <= now_us.saturating_add(CHALLENGE_TTL_US + CHALLENGE_SKEW_US);
        if live { Ok(()) } else { Err(refused("The challenge is too old. Ask for a new one and sign that.")) }
    }
}

/// A device's id and public keys, after it has proved possession of its signing key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeviceProof {
    /// The device's id, derived from the signing key.
    pub id: DeviceId,
    /// Ed25519 public key.
    pub signing_key: [u8; 32],
    /// The device's exchange key, signed so that anyone can verify it.
    pub key_record: KeyRecord,
}

impl Challenger {
    /// Verifies that the client holds the signing key, and has signed the exchange key with it.
    pub fn verify(
        &self,
        now_us: i64,
        challenge: &[u8],
        signing_key: [u8; 32],
        key_record: KeyRecord,
        proof: &[u8],
    ) -> Result<DeviceProof, Refusal> {
        let key = self.verify_proof(now_us, challenge, signing_key, &key_record.exchange_key, proof)?;
        let refused = |text: &str| Refusal::new(RefusalKind::Invalid, text);
        // The exchange key's number must be positive and fit a `bigint` column.
        let Some(number) = i64::try_from(key_record.number).ok().filter(|number| *number > 0) else {
            return Err(refused("The number of the device's exchange key is out of range. Count from 1."));
        };
        let signed = [EXCHANGE_KEY_CONTEXT, &number.to_be_bytes(), &key_record.exchange_key].concat();
        key.verify_strict(&signed, &Signature::from_bytes(&key_record.signature))
            .map_err(|_| refused("The signature of the device's exchange key does not fit the key and its number."))?;
        Ok(DeviceProof { id: device_id(&signing_key), signing_key, key_record })
    }

    /// Verifies the signature over the challenge and the exchange key, and returns the key that made it.
    pub(super) fn verify_proof(
        &self,
        now_us: i64,
        challenge: &[u8],
        signing_key: [u8; 32],
        exchange_key: &[u8; 32],
        proof: &[u8],
    ) -> Result<VerifyingKey, Refusal> {
        self.verify_challenge(now_us, challenge)?;
        let refused = |text: &str| Refusal::new(RefusalKind::Invalid, text);
        let key = VerifyingKey::from_bytes(&signing_key).ok().filter(|key| !key.is_weak()).ok_or_else(|| {
            refused("The device's signing key is not a sound Ed25519 key. Make a new key pair for this device.")
        })?;
        if exchange_key_is_weak(exchange_key) {
            return Err(refused(
                "The device's exchange key is not a sound X25519 key. Make a new key pair for this device.",
            ));
        }
        let signature = Signature::from_slice(proof)
            .map_err(|_| refused("The device's proof is not an Ed25519 signature of 64 bytes."))?;
        let signed = [REGISTRATION_CONTEXT, challenge, exchange_key].concat();
        // Strict verification rejects malleable signatures and small-order components.
        key.verify_strict(&signed, &signature)
            .map_err(|_| refused("The device's proof does not fit its key, the challenge and its exchange key."))?;
        Ok(key)
    }
}

/// Returns whether a key is a small-order point on Curve25519 (RFC 7748, section 6.1; libsodium's list), which makes
/// every shared secret predictable. The highest bit is ignored.
fn exchange_key_is_weak(key: &[u8; 32]) -> bool {
    const WEAK_KEYS_HEX: [&str; 7] = [
        "0000000000000000000000000000000000000000000000000000000000000000",
        "0100000000000000000000000000000000000000000000000000000000000000",
        "e0eb7a7c3b41b8ae1656e3faf19fc46ada098deb9c32b1fd866205165f49b800",
        "5f9c95bca3508c24b1d0b1559c83ef5b04445cc4581c8e86d8224eddd09f1157",
        "ecffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
        "edffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
        "eeffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
    ];
    let mut masked = *key;
    masked[31] &= 0x7f;
    WEAK_KEYS_HEX.contains(&hex::encode(masked).as_str())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::SystemEnvironment;
    use ed25519_dalek::{Signer, SigningKey};

    fn sign_registration(key: &SigningKey, challenge: &[u8], exchange: &[u8; 32]) -> Vec<u8> {
        key.sign(&[REGISTRATION_CONTEXT, challenge, exchange].concat()).to_bytes().to_vec()
    }

    fn signed_key_record(key: &SigningKey, number: u64, exchange_key: [u8; 32]) -> KeyRecord {
        let signed = [EXCHANGE_KEY_CONTEXT, &number.to_be_bytes(), &exchange_key].concat();
        KeyRecord { number, exchange_key, signature: key.sign(&signed).to_bytes() }
    }

    #[test]
    fn device_proof_is_bound_to_key_challenge_and_exchange_key() {
        let environment = SystemEnvironment;
        let challenger = Challenger::new([7; 32]);
        let key = SigningKey::from_bytes(&[1; 32]);
        let public = key.verifying_key().to_bytes();
        let challenge = challenger.challenge(&environment);
        let good = sign_registration(&key, &challenge, &[9; 32]);
        let now_us = environment.now_us();
        let verify_at = |now_us, challenger: &Challenger, exchange, proof: &[u8]| {
            challenger.verify(now_us, &challenge, public, signed_key_record(&key, 1, exchange), proof)
        };
        let verify = |challenger: &Challenger, exchange, proof: &[u8]| verify_at(now_us, challenger, exchange, proof);
        assert_eq!(verify(&challenger, [9; 32], &good).unwrap().id, device_id(&public));
        assert!(verify(&challenger, [8; 32], &good).is_err(), "another exchange key");
        assert!(verify(&challenger, [9; 32], &good[1..]).is_err(), "not a signature");
        assert!(verify(&Challenger::new([8; 32]), [9; 32], &good).is_err(), "another cluster's challenge");
        let (later_us, earlier_us) = (now_us + CHALLENGE_TTL_US + 1_000_000, now_us - 2 * CHALLENGE_TTL_US);
        assert!(verify_at(later_us, &challenger, [9; 32], &good).is_err(), "too old");
        assert!(verify_at(earlier_us, &challenger, [9; 32], &good).is_err(), "from too far in the future");
    }

    #[test]
    fn exchange_key_record_needs_device_signature_over_its_number() {
        let environment = SystemEnvironment;
        let challenger = Challenger::new([7; 32]);
        let key = SigningKey::from_bytes(&[1; 32]);
        let challenge = challenger.challenge(&environment);
        let proof = sign_registration(&key, &challenge, &[9; 32]);
        let verify = |record| {
            let public = key.verifying_key().to_bytes();
            challenger.verify(environment.now_us(), &challenge, public, record, &proof).map(|proof| proof.key_record)
        };
        let good = signed_key_record(&key, 3, [9; 32]);
        assert_eq!(verify(good.clone()).unwrap(), good);
        let others = signed_key_record(&SigningKey::from_bytes(&[2; 32]), 3, [9; 32]);
        let renumbered = KeyRecord { number: 4, ..good };
        for bad in [others, renumbered, signed_key_record(&key, 0, [9; 32]), signed_key_record(&key, u64::MAX, [9; 32])]
        {
            assert!(verify(bad).unwrap_err().text.contains("exchange key"));
        }
    }

    #[test]
    fn weak_keys_are_refused() {
        let environment = SystemEnvironment;
        let challenger = Challenger::new([7; 32]);
        let challenge = challenger.challenge(&environment);
        let mut small_order = [0; 32];
        small_order[0] = 1;
        let key = SigningKey::from_bytes(&[1; 32]);
        let good = signed_key_record(&key, 1, [9; 32]);
        let refused = challenger.verify(environment.now_us(), &challenge, small_order, good, &[0; 64]).unwrap_err();
        assert!(refused.text.contains("signing key"), "{refused}");
        let proof = sign_registration(&key, &challenge, &[0; 32]);
        let public = key.verifying_key().to_bytes();
        let weak = signed_key_record(&key, 1, [0; 32]);
        let refused = challenger.verify(environment.now_us(), &challenge, public, weak, &proof).unwrap_err();
        assert!(refused.text.contains("exchange key"), "{refused}");
    }
}
