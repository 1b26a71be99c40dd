//! A node's copy of the cluster's certificate authorities with their keys.
//!
//! `ca.crt` lists the trusted CAs, the current one first. `tls/ca.key` holds their keys, and after a rotation also the
//! cross-certificates and the decoy secret. A key counts only while `ca.crt` names its CA, so replacing that one file
//! switches between two states atomically.

use std::path::Path;

use rockpool_proto::NodeId;
use rustls::pki_types::CertificateDer;
use zeroize::Zeroizing;

use super::authority::{Authority, Fingerprint, NodeKey, NodeTls};
use super::ca_state::{CaState, StoredCertificate};
use super::folder::{read_small_file, write_atomically};
use super::pem::{CERTIFICATE, PRIVATE_KEY, damaged_file, decode_blocks, der_to_pem, read_blocks, read_text};
use crate::error::StartError;

// The number in a label is its format version.
const CHAIN_LABEL: &str = "ROCKPOOL CHAIN 1";
const DECOY_LABEL: &str = "ROCKPOOL DECOY SECRET 1";

type Key = Zeroizing<Vec<u8>>;

#[derive(Clone)]
pub struct Keyring {
    current: Authority,
    previous: Option<Authority>,
    /// The keys of CAs that are not trusted: not yet, or no longer.
    spare_keys: Vec<Key>,
    /// See [`CaState::chain`].
    chain: Vec<CertificateDer<'static>>,
    /// Derived from the first CA, and kept: if decoy salts changed while real ones stay, they would reveal the roles.
    decoy_secret: [u8; 32],
}

impl From<Authority> for Keyring {
    fn from(current: Authority) -> Keyring {
        let decoy_secret = current.decoy_secret();
        Keyring { current, previous: None, spare_keys: Vec::new(), chain: Vec::new(), decoy_secret }
    }
}

/// Removes a certificate's key from `keys`, and returns the CA.
fn take_authority(certificate: &[u8], keys: &mut Vec<Key>) -> Option<Authority> {
    let pair = |(at, key): (usize, &Key)| Some((at, Authority::from_parts(certificate.to_vec(), key.to_vec()).ok()?));
    let (at, authority) = keys.iter().enumerate().find_map(pair)?;
    keys.remove(at);
    Some(authority)
}

impl Keyring {
    pub fn current(&self) -> &Authority {
        &self.current
    }

    /// Returns the trusted CAs, the current one first.
    pub fn trusted(&self) -> impl Iterator<Item = &Authority> {
        std::iter::once(&self.current).chain(&self.previous)
    }

    pub fn decoy_secret(&self) -> [u8; 32] {
        self.decoy_secret
    }

    pub fn key_count(&self) -> usize {
        self.trusted().count() + self.spare_keys.len()
    }

    pub fn was_rotated(&self) -> bool {
        self.previous.is_some() || !self.chain.is_empty()
    }

    /// Returns whether a fingerprint is that of the current CA, or of one that it replaced.
    pub fn descends_from(&self, fingerprint: Fingerprint) -> bool {
        self.current.fingerprint() == fingerprint || self.chain.iter().any(|it| Fingerprint::of(it) == fingerprint)
    }

    fn keys(&self) -> Vec<Key> {
        let trusted = self.trusted().map(|authority| Zeroizing::new(authority.key().to_vec()));
        trusted.chain(self.spare_keys.iter().cloned()).collect()
    }

    /// Returns the state that this keyring is in.
    pub fn state(&self) -> CaState {
        let stored = |authority: &Authority| StoredCertificate(authority.certificate().clone());
        CaState {
            current: stored(&self.current),
            previous: self.previous.as_ref().map(stored),
            next: None,
            chain: self.chain.iter().cloned().map(StoredCertificate).collect(),
            rotated_at_us: 0,
        }
    }

    /// Returns the keyring that `state` calls for, with no other keys. Returns `None` if a trusted CA's key is missing.
    pub fn follow(&self, state: &CaState) -> Option<Keyring> {
        let mut keys = self.keys();
        let mut take = |certificate: &StoredCertificate| take_authority(&certificate.0, &mut keys);
        let current = take(&state.current)?;
        let previous = state.previous.as_ref().map_or(Some(None), |previous| take(previous).map(Some))?;
        let next = state.next.as_ref().and_then(take);
        Some(Keyring {
            current,
            previous,
            spare_keys: next.iter().map(|next| Zeroizing::new(next.key().to_vec())).collect(),
            chain: state.chain.iter().map(|certificate| certificate.0.clone()).collect(),
            decoy_secret: self.decoy_secret,
        })
    }

    /// Adds a key. Returns `None` unless it belongs to a CA that `state` names.
    pub fn with_key(&self, key: &[u8], state: &CaState) -> Option<Keyring> {
        let key = Zeroizing::new(key.to_vec());
        let fits = |named: &StoredCertificate| take_authority(&named.0, &mut vec![key.clone()]).is_some();
        state.trusted().chain(&state.next).any(fits).then(|| self.with_spare_keys([key.clone()]))
    }

    fn with_spare_keys(&self, keys: impl IntoIterator<Item = Key>) -> Keyring {
        let (mut keyring, held) = (self.clone(), self.keys());
        keyring.spare_keys.extend(keys.into_iter().filter(|key| !held.contains(key)));
        keyring
    }

    /// Issues a node's credentials, with a new key.
    pub fn issue(&self, node: NodeId, host: &str) -> Result<NodeTls, StartError> {
        let key = NodeKey::generate()?;
        let issue = |authority: &Authority| authority.issue(&key.request, node, host);
        let (certificate, previous_certificate) =
            (issue(&self.current)?, self.previous.as_ref().map(issue).transpose()?);
        let mut tls = key.with_certificate(&self.current, certificate);
        tls.previous_authority = self.previous.as_ref().map(|previous| previous.certificate().clone());
        tls.previous_certificate = previous_certificate;
        tls.chain.clone_from(&self.chain);
        Ok(tls)
    }

    /// Updates a node's credentials to this keyring. A retirement keeps the certificate, and with it the connections.
    pub fn renew(&self, tls: &NodeTls, node: NodeId, host: &str) -> Result<NodeTls, StartError> {
        if self.previous.is_some() || tls.authority != *self.current.certificate() {
            return self.issue(node, host);
        }
        let mut tls = tls.clone();
        (tls.previous_authority, tls.previous_certificate, tls.chain) = (None, None, self.chain.clone());
        Ok(tls)
    }

    fn certificates_pem(&self) -> String {
        self.trusted().map(|authority| der_to_pem(CERTIFICATE, authority.certificate())).collect()
    }

    /// Returns the text of `tls/ca.key`. The keys come last, so that a truncated file is noticed.
    fn keys_pem(&self) -> Zeroizing<String> {
        let mut text = Zeroizing::new(String::new());
        if self.key_count() > 1 || self.decoy_secret != self.current.decoy_secret() {
            *text += &der_to_pem(DECOY_LABEL, &self.decoy_secret);
        }
        text.extend(self.chain.iter().map(|certificate| der_to_pem(CHAIN_LABEL, certificate)));
        text.extend(self.keys().iter().rev().map(|key| der_to_pem(PRIVATE_KEY, key)));
        text
    }

    /// Returns the whole keyring as one text, for a joining node or a backup.
    pub fn encode(&self) -> Zeroizing<String> {
        Zeroizing::new(self.certificates_pem() + &self.keys_pem())
    }

    pub fn decode(text: &str) -> Option<Keyring> {
        let certificates = decode_blocks(text, CERTIFICATE)?;
        Keyring::from_parts(certificates.first()?, certificates.get(1), text)
    }

    fn from_parts(current: &[u8], previous: Option<&Vec<u8>>, keys_pem: &str) -> Option<Keyring> {
        let mut keys = decode_blocks(keys_pem, PRIVATE_KEY)?.into_iter().map(Zeroizing::new).collect();
        let current = take_authority(current, &mut keys)?;
        let previous = previous.and_then(|certificate| take_authority(certificate, &mut keys));
        let decoy_secret = match decode_blocks(keys_pem, DECOY_LABEL)?.first() {
            Some(secret) => secret[..].try_into().ok()?,
            None => current.decoy_secret(),
        };
        let chain = decode_blocks(keys_pem, CHAIN_LABEL)?.into_iter().map(CertificateDer::from).collect();
        Some(Keyring { current, previous, spare_keys: keys, chain, decoy_secret })
    }

    pub fn read(folder: &Path) -> Result<Keyring, StartError> {
        let path = folder.join("tls/ca.key");
        let read = || {
            let (current, others) = read_blocks(&folder.join("ca.crt"), CERTIFICATE)?;
            Keyring::from_parts(&current, others.first(), &read_text(&path)?).ok_or_else(|| damaged_file(&path))
        };
        // A running node may replace both files between the two reads.
        read().or_else(|_| read())
    }

    /// Writes the keyring into a folder that has none.
    pub fn write(&self, folder: &Path) -> Result<(), StartError> {
        self.replace(self, folder)
    }

    /// Replaces `old` in a folder. After a crash at any point, the folder trusts the CAs of one of the two.
    pub fn replace(&self, old: &Keyring, folder: &Path) -> Result<(), StartError> {
        self.writes(old).iter().try_for_each(|(name, text, mode)| {
            let path = folder.join(name);
            let is_stored = read_small_file(&path)?.map(Zeroizing::new).as_ref() == Some(text);
            if is_stored { Ok(()) } else { write_atomically(&path, text.as_bytes(), *mode) }
        })
    }

    fn writes(&self, old: &Keyring) -> [(&'static str, Zeroizing<String>, u32); 3] {
        [
            ("tls/ca.key", self.with_spare_keys(old.keys()).keys_pem(), 0o600),
            ("ca.crt", self.certificates_pem().into(), 0o644),
            ("tls/ca.key", self.keys_pem(), 0o600),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the state and the keyring after each step of a rotation.
    fn rotate(old: &Keyring) -> [(CaState, Keyring); 3] {
        let (next, cross) = old.current().generate_successor(&format!("x {}", old.current().fingerprint())).unwrap();
        let certificate = StoredCertificate(next.certificate().clone());
        let preparing = old.state().prepare(certificate.clone()).unwrap();
        let rotating = preparing.clone().activate(certificate, StoredCertificate(cross), 1).unwrap();
        assert!(old.follow(&rotating).is_none(), "without the key");
        assert!(old.with_key(next.key(), &old.state()).is_none(), "a key that the state does not name");
        let mut keyring = old.with_key(next.key(), &preparing).unwrap();
        [preparing, rotating.clone(), rotating.retire().unwrap()].map(|state| {
            keyring = keyring.follow(&state).unwrap();
            (state, keyring.clone())
        })
    }

    fn first() -> Keyring {
        Authority::generate("x").unwrap().into()
    }

    fn accepts(verifier: &Keyring, presenter: &Keyring) -> bool {
        let [verifier, presenter] = [verifier, presenter].map(|keyring| keyring.issue(NodeId(1), "host").unwrap());
        verifier.trusts(&presenter.full_chain())
    }

    #[test]
    fn nodes_one_step_apart_accept_each_other_and_a_retired_ca_is_refused() {
        let old = first();
        let [(_, preparing), (_, rotating), (_, retired)] = rotate(&old);
        for (one, other) in [(&old, &rotating), (&preparing, &rotating), (&rotating, &retired)] {
            assert!(accepts(one, other) && accepts(other, one));
        }
        assert!(accepts(&old, &retired) && !accepts(&retired, &old));
        // The holder of the old key can present the public chain too.
        let mut forged = old.issue(NodeId(1), "host").unwrap().full_chain();
        let tls = retired.issue(NodeId(2), "host").unwrap();
        forged.extend(tls.full_chain().into_iter().skip(1));
        assert!(!tls.trusts(&forged));
    }

    #[test]
    fn the_last_four_replaced_authorities_lead_to_the_current_one() {
        let mut history = vec![first()];
        for at in 0..5 {
            let [.., (_, retired)] = rotate(&history[at]);
            history.push(retired);
        }
        let last = &history[5];
        assert_eq!(
            history.iter().map(|pinned| accepts(pinned, last)).collect::<Vec<_>>(),
            [false, true, true, true, true, true]
        );
        assert!(last.descends_from(history[1].current().fingerprint()));
        assert!(!last.descends_from(history[0].current().fingerprint()));
    }

    #[test]
    fn a_crash_after_any_write_leaves_a_folder_that_finishes_the_step() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("tls")).unwrap();
        let original = first();
        let mut old = original.clone();
        for (state, new) in rotate(&original) {
            for crash_after in 1..=3 {
                old.write(folder.path()).unwrap();
                for (name, text, _) in &new.writes(&old)[..crash_after] {
                    std::fs::write(folder.path().join(name), text).unwrap();
                }
                let found = Keyring::read(folder.path()).unwrap();
                assert!([&old, &new].iter().any(|it| it.certificates_pem() == found.certificates_pem()));
                assert_eq!(found.decoy_secret(), original.decoy_secret());
                found.follow(&state).unwrap().replace(&found, folder.path()).unwrap();
                assert_eq!(Keyring::read(folder.path()).unwrap().encode(), new.encode());
            }
            assert_eq!(Keyring::decode(&new.encode()).unwrap().encode(), new.encode());
            old = new;
        }
        assert_eq!(old.key_count(), 1);
        assert!(!old.encode().contains(&der_to_pem(PRIVATE_KEY, original.current().key())));
    }

    #[test]
    fn a_truncated_key_file_is_refused() {
        let [_, (_, rotating), _] = rotate(&first());
        let text = rotating.encode();
        let last_block_end = text.rfind("-----END").unwrap();
        assert!((0..last_block_end).step_by(7).all(|length| Keyring::decode(&text[..length]).is_none()));
    }
}
