//! The generations of an account's secret that this device can open, and what it owes the cluster. No I/O.
//!
//! A generation's secret is a hash of the account's first secret and a random seed, which is encrypted to each
//! remaining device and to the recovery key. A revoked device lacks the seed, and the cluster lacks the first secret.

use std::collections::BTreeMap;

use rockpool_proto::meta::v1::{SecretGeneration, SecretRecipient, SecretShare, SyncSecretsReply, SyncSecretsRequest};
use rockpool_seal::{ExchangeSecret, Key, RecoveryKey};
use rockpool_trust::AccountKeys;
use zeroize::Zeroizing;

use crate::api::ApiError;
use crate::home::random;

const GENERATION_FORMAT: u32 = 1;
/// The most shares in one request, which keeps it below the limit on a call's size.
const SHARES_PER_REQUEST_MAX: usize = 1_024;

pub(crate) struct Keyring {
    first: AccountKeys,
    /// The seeds by generation. All match the cluster's last reply, except one that was proposed since.
    seeds: BTreeMap<u32, Key>,
}

impl Keyring {
    pub(super) fn new(first: AccountKeys) -> Keyring {
        Keyring { first, seeds: BTreeMap::new() }
    }

    /// Returns the keys of every generation that this device has, newest first.
    pub(crate) fn newest_first(&self) -> Vec<AccountKeys> {
        let rotated = self.seeds.values().rev().map(|seed| self.secret_of(seed));
        let secrets = rotated.chain([Key::new(*self.first.secret())]);
        secrets.map(|secret| AccountKeys::new(self.first.id(), secret.as_bytes())).collect()
    }

    /// Decrypts the reply's shares with any of `openers`, and forgets seeds that match no generation.
    pub(super) fn absorb(&mut self, reply: &SyncSecretsReply, openers: &[ExchangeSecret]) {
        let mut proposed = std::mem::take(&mut self.seeds);
        for generation in reply.generations.iter().filter(|it| it.format == GENERATION_FORMAT) {
            let context = self.share_context(generation.number);
            let shares = reply.shares.iter().filter(|share| share.generation == generation.number);
            let opened = shares.filter_map(|share| {
                let wrapped = share.wrapped_seed[..].try_into().ok()?;
                openers.iter().find_map(|opener| opener.unwrap_key(&context, wrapped))
            });
            let mut candidates = proposed.remove(&generation.number).into_iter().chain(opened);
            if let Some(seed) = candidates.find(|seed| self.secret_of(seed).check()[..] == generation.check) {
                self.seeds.insert(generation.number, seed);
            }
        }
    }

    /// Returns the next request, if a rotation is due or a recipient lacks a seed that this device has. With
    /// `needs_newest`, a device that cannot open the newest generation also rotates.
    pub(super) fn next_request(
        &mut self,
        reply: &SyncSecretsReply,
        needs_newest: bool,
    ) -> Result<Option<SyncSecretsRequest>, ApiError> {
        let newest = reply.generations.last().map(|generation| generation.number);
        let lacks_newest = newest.is_some_and(|number| !self.seeds.contains_key(&number));
        let mut request = SyncSecretsRequest::default();
        if reply.rotation_due || (needs_newest && lacks_newest) {
            let (number, seed) = (newest.unwrap_or(0).saturating_add(1), Key::new(random()?));
            let check = self.secret_of(&seed).check().to_vec().into();
            request.new_generation = Some(SecretGeneration { number, format: GENERATION_FORMAT, check });
            self.seeds.insert(number, seed);
        }
        // The new generation's shares go first, so that they are stored together with it.
        let new = request.new_generation.iter().flat_map(|new| reply.recipients.iter().map(|to| (to, new.number)));
        let missing = reply.recipients.iter().flat_map(|to| to.missing_generations.iter().map(move |it| (to, *it)));
        let owed = new.chain(missing).filter(|(_, number)| self.seeds.contains_key(number));
        let mut shares = Vec::new();
        for (recipient, number) in owed.take(SHARES_PER_REQUEST_MAX) {
            shares.extend(self.share(recipient, number, &random()?));
        }
        request.shares = shares;
        Ok((request != SyncSecretsRequest::default()).then_some(request))
    }

    /// Encrypts a generation's seed to a recipient. Returns `None` if the recipient's key is unusable.
    fn share(&self, to: &SecretRecipient, generation: u32, randomness: &[u8; 32]) -> Option<SecretShare> {
        let key = to.key[..].try_into().ok()?;
        let key = if to.is_recovery_key { RecoveryKey::exchange_key_of(&key)? } else { key };
        let wrapped = self.seeds.get(&generation)?.wrap(&key, &self.share_context(generation), randomness)?;
        Some(SecretShare { generation, recipient_key: to.key.clone(), wrapped_seed: wrapped.to_vec().into() })
    }

    fn secret_of(&self, seed: &Key) -> Key {
        let material = Zeroizing::new([&self.first.secret()[..], seed.as_bytes()].concat());
        Key::new(blake3::derive_key("rockpool 2026 rotated account secret v1", &material))
    }

    fn share_context(&self, generation: u32) -> Vec<u8> {
        [&b"rockpool 2026 secret share v1"[..], &self.first.id().0, &generation.to_be_bytes()].concat()
    }
}

#[cfg(test)]
mod tests {
    use rockpool_proto::AccountId;
    use rockpool_trust::DeviceKeys;

    use super::*;

    fn keyring(first_secret: u8) -> Keyring {
        Keyring::new(AccountKeys::new(AccountId([1; 16]), &[first_secret; 32]))
    }

    /// Returns the newest secret that a holder of `first_secret` and `opener` gets from a reply.
    fn newest_secret(first_secret: u8, opener: ExchangeSecret, reply: &SyncSecretsReply) -> [u8; 32] {
        let mut keyring = keyring(first_secret);
        keyring.absorb(reply, &[opener]);
        *keyring.newest_first()[0].secret()
    }

    /// Rotates for a device with the exchange secret `[2; 32]` and a recovery key, and returns the cluster's next reply.
    fn rotate(keyring: &mut Keyring, recovery: &RecoveryKey) -> SyncSecretsReply {
        let recovery_key = *DeviceKeys::from_secret(&recovery.signing_secret()).public().as_bytes();
        let recipients = [(ExchangeSecret::new([2; 32]).public(), false), (recovery_key, true)];
        let recipients = recipients.map(|(key, is_recovery_key)| SecretRecipient {
            key: key.to_vec().into(),
            is_recovery_key,
            missing_generations: Vec::new(),
        });
        let due = SyncSecretsReply { recipients: recipients.into(), rotation_due: true, ..Default::default() };
        let SyncSecretsRequest { new_generation, shares } = keyring.next_request(&due, false).unwrap().unwrap();
        SyncSecretsReply { generations: Vec::from_iter(new_generation), shares, rotation_due: false, ..due }
    }

    #[test]
    fn new_secret_needs_both_the_first_secret_and_a_share() {
        let (mut rotating, recovery) = (keyring(7), RecoveryKey::new([9; 31]));
        let reply = rotate(&mut rotating, &recovery);
        rotating.absorb(&reply, &[]);
        let new = *rotating.newest_first()[0].secret();
        assert_ne!(new, [7; 32]);
        assert_eq!(rotating.next_request(&reply, true).unwrap(), None);
        assert_eq!(newest_secret(7, ExchangeSecret::new([2; 32]), &reply), new, "a remaining device");
        assert_eq!(newest_secret(7, recovery.exchange_secret(), &reply), new, "the recovery key");
        assert_eq!(newest_secret(7, ExchangeSecret::new([3; 32]), &reply), [7; 32], "the revoked device");
        assert_eq!(newest_secret(8, ExchangeSecret::new([2; 32]), &reply), [8; 32], "a device that the cluster added");
    }

    #[test]
    fn device_that_loses_a_race_drops_its_seed_and_rotates_only_to_write() {
        let (mut loser, recovery) = (keyring(7), RecoveryKey::new([9; 31]));
        rotate(&mut loser, &recovery);
        let reply = rotate(&mut keyring(7), &recovery);
        loser.absorb(&reply, &[]);
        assert_eq!(loser.newest_first().len(), 1);
        assert_eq!(loser.next_request(&reply, false).unwrap(), None);
        assert_eq!(loser.next_request(&reply, true).unwrap().unwrap().new_generation.unwrap().number, 2);
    }
}
