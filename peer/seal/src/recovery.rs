//! Recovery keys: 155 random bits, written on paper, that log in to an account and decrypt its secret.
//!
//! A recovery key is not derived from the account's secret, and no device stores it. A stolen device therefore cannot
//! recover the account once it is revoked.

use ed25519_dalek::{SigningKey, VerifyingKey};
use zeroize::Zeroizing;

use crate::base32;
use crate::key::{ExchangeSecret, Key, NONCE_BYTES};

/// A recovery key, printed as eight groups of four characters.
pub struct RecoveryKey(Zeroizing<[u8; 31]>);

impl RecoveryKey {
    /// Creates a key from secret random bytes.
    pub fn new(random: [u8; 31]) -> RecoveryKey {
        RecoveryKey(Zeroizing::new(base32::digits_from_random_bytes(random)))
    }

    /// Parses a typed key. Returns `None` if the check character reveals a typo.
    pub fn parse(text: &str) -> Option<RecoveryKey> {
        base32::parse_and_verify(text).map(RecoveryKey::new)
    }

    /// Formats the key for display.
    pub fn text(&self) -> String {
        base32::format_with_check_digit(&*self.0)
    }

    /// Derives the seed of the signing key with which the holder authenticates to the cluster.
    pub fn signing_secret(&self) -> Zeroizing<[u8; 32]> {
        Zeroizing::new(blake3::derive_key("rockpool 2026 recovery signing key v1", &*self.0))
    }

    /// Returns the X25519 form of the signing key. Devices encrypt rotated secrets to it, since the signing key's
    /// public half is all that they know of a recovery key.
    pub fn exchange_secret(&self) -> ExchangeSecret {
        ExchangeSecret::new(SigningKey::from_bytes(&self.signing_secret()).to_scalar_bytes())
    }

    /// Converts a recovery key's public signing key to the public half of [`RecoveryKey::exchange_secret`].
    pub fn exchange_key_of(signing_key: &[u8; 32]) -> Option<[u8; 32]> {
        VerifyingKey::from_bytes(signing_key).ok().map(|key| key.to_montgomery().to_bytes())
    }

    /// Encrypts an account's secret for storage in the cluster.
    pub fn seal(&self, nonce: [u8; NONCE_BYTES], account: &[u8], secret: &[u8; 32]) -> Vec<u8> {
        self.derive_encryption_key().seal(nonce, account, secret)
    }

    /// Decrypts an account's secret, if this key encrypted it for this account.
    pub fn open(&self, account: &[u8], sealed: &[u8]) -> Option<Zeroizing<[u8; 32]>> {
        Zeroizing::new(self.derive_encryption_key().open(account, sealed)?)[..].try_into().ok().map(Zeroizing::new)
    }

    fn derive_encryption_key(&self) -> Key {
        Key::new(blake3::derive_key("rockpool 2026 recovery sealing key v1", &*self.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decrypts_only_with_the_same_key_and_account() {
        let key = RecoveryKey::new([200; 31]);
        let sealed = key.seal([0; 16], b"ann", &[7; 32]);
        assert_eq!(*RecoveryKey::parse(&key.text()).unwrap().open(b"ann", &sealed).unwrap(), [7; 32]);
        assert!(key.open(b"bob", &sealed).is_none());
        assert!(RecoveryKey::new([201; 31]).open(b"ann", &sealed).is_none());
    }
}
