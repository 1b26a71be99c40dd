//! A recovery key: 155 random bits on paper, which log in to an account and open its secret.
//!
//! It is not derived from the account's secret, and no device keeps it. So a stolen device, once revoked, can't recover the account.

use zeroize::Zeroizing;

use crate::key::{Key, NONCE_BYTES};
use crate::letters;

/// What is printed: eight groups of four characters.
pub struct RecoveryKey(Zeroizing<[u8; 31]>);

impl RecoveryKey {
    /// From secret random bytes.
    pub fn new(chance: [u8; 31]) -> RecoveryKey {
        RecoveryKey(Zeroizing::new(letters::digits(chance)))
    }

    /// What somebody typed; `None` after a slip.
    pub fn parse(text: &str) -> Option<RecoveryKey> {
        letters::read(text).map(RecoveryKey::new)
    }

    /// What is shown.
    pub fn text(&self) -> String {
        letters::write(&*self.0)
    }

    /// The seed of the signing key by which the cluster knows its holder.
    pub fn signing_secret(&self) -> Zeroizing<[u8; 32]> {
        Zeroizing::new(blake3::derive_key("rockpool 2026 recovery signing key v1", &*self.0))
    }

    /// An account's secret, for the cluster to keep.
    pub fn seal(&self, nonce: [u8; NONCE_BYTES], account: &[u8], secret: &[u8; 32]) -> Vec<u8> {
        self.key().seal(nonce, account, secret)
    }

    /// The secret, if this key has sealed it for this account.
    pub fn open(&self, account: &[u8], sealed: &[u8]) -> Option<Zeroizing<[u8; 32]>> {
        Zeroizing::new(self.key().open(account, sealed)?)[..].try_into().ok().map(Zeroizing::new)
    }

    fn key(&self) -> Key {
        Key::new(blake3::derive_key("rockpool 2026 recovery sealing key v1", &*self.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_opens_only_what_it_sealed_for_that_account() {
        let key = RecoveryKey::new([200; 31]);
        let sealed = key.seal([0; 16], b"ann", &[7; 32]);
        assert_eq!(*RecoveryKey::parse(&key.text()).unwrap().open(b"ann", &sealed).unwrap(), [7; 32]);
        assert!(key.open(b"bob", &sealed).is_none());
        assert!(RecoveryKey::new([201; 31]).open(b"ann", &sealed).is_none());
    }
}
