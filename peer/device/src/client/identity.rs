//! The name and keys with which a device introduces itself to the cluster.

use std::sync::Arc;

use rockpool_proto::meta::v1::{DeviceClaim, DeviceType, KeyRecord};
use rockpool_seal::ExchangeSecret;
use rockpool_trust::DeviceKeys;

use crate::home::DeviceSecret;

/// The serial number of a home's exchange key, which never changes. A future key rotation must increment it.
const EXCHANGE_KEY_NUMBER: u64 = 1;

/// A callback that signs the cluster's challenge with the device's key.
pub(super) type ChallengeSigner = Arc<dyn Fn(&[u8]) -> Vec<u8> + Send + Sync>;

/// The name and keys that a device presents when it signs up or logs in.
#[derive(Clone)]
pub struct DeviceIdentity {
    pub name: String,
    /// The kind of client that the device runs.
    pub kind: DeviceType,
    /// Ed25519 public key.
    pub signing_key: [u8; 32],
    /// The device's X25519 key, signed so that other devices can verify it.
    pub key_record: KeyRecord,
    /// Proves possession of the signing key. Given the challenge, returns the signature over "rockpool 2026 device
    /// registration v1\0" || challenge || exchange key.
    pub prove: ChallengeSigner,
}

impl DeviceIdentity {
    pub(crate) fn of(secret: &DeviceSecret, name: String, kind: DeviceType) -> DeviceIdentity {
        let keys = DeviceKeys::from_secret(&secret.signing);
        let exchange_key = ExchangeSecret::new(secret.exchange).public();
        DeviceIdentity {
            name,
            kind,
            signing_key: *keys.public().as_bytes(),
            key_record: KeyRecord {
                number: EXCHANGE_KEY_NUMBER,
                exchange_key: exchange_key.to_vec().into(),
                signature: keys.sign_exchange_key(EXCHANGE_KEY_NUMBER, &exchange_key).to_vec().into(),
            },
            prove: Arc::new(move |challenge| keys.registration_proof(challenge, &exchange_key).to_vec()),
        }
    }

    pub(super) fn signed_claim(&self, challenge: Vec<u8>) -> DeviceClaim {
        DeviceClaim {
            name: rockpool_text::trim(&self.name).into(),
            r#type: self.kind as i32,
            signing_key: self.signing_key.to_vec().into(),
            proof: (self.prove)(&challenge).into(),
            challenge: challenge.into(),
            key_record: Some(self.key_record.clone()),
            ..DeviceClaim::default()
        }
    }
}
