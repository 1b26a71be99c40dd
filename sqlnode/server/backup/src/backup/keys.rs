//! The secrets in a backup: the cluster's CA, this node's LAN CAs and root's password. They live outside the store, and
//! devices, phones and SQL clients need them to recognize a restored cluster.

use std::collections::BTreeMap;
use std::path::Path;

use rockpool_cluster::error::StartError;
use rockpool_cluster::identity::{Authority, Keyring, read_pgpass};
use rockpool_cluster::listen::web::read_lan_authorities;
use zeroize::Zeroizing;

use super::records;

const CA_CERTIFICATE_RECORD: &[u8] = b"authority certificate";
const CA_KEY_RECORD: &[u8] = b"authority key";
/// Present once the CA has been rotated.
const KEYRING_RECORD: &[u8] = b"keyring";
const ROOT_PASSWORD_RECORD: &[u8] = b"root password";
/// The host follows.
const LAN_CA_RECORD_PREFIX: &str = "lan authority ";

/// The cluster's certificate authority and root's password.
pub struct BackupKeys {
    pub(super) keyring: Keyring,
    pub(super) root_password: Option<Zeroizing<String>>,
    /// The files of LAN CAs, by host.
    pub(super) lan_authorities: BTreeMap<String, Zeroizing<Vec<u8>>>,
}

impl BackupKeys {
    /// Reads the keys from a node's data folder. A backup never requests them over the network.
    pub fn read_from_folder(folder: &Path) -> Result<BackupKeys, StartError> {
        Ok(BackupKeys {
            keyring: Keyring::read(folder)?,
            root_password: read_pgpass(folder)?.map(Zeroizing::new),
            lan_authorities: read_lan_authorities(folder)?,
        })
    }

    pub(super) fn encode(&self) -> Zeroizing<Vec<u8>> {
        let mut bytes = Zeroizing::new(Vec::new());
        records::append_record(&mut bytes, CA_CERTIFICATE_RECORD, self.keyring.current().certificate());
        records::append_record(&mut bytes, CA_KEY_RECORD, self.keyring.current().key());
        if self.keyring.was_rotated() {
            records::append_record(&mut bytes, KEYRING_RECORD, self.keyring.encode().as_bytes());
        }
        if let Some(password) = &self.root_password {
            records::append_record(&mut bytes, ROOT_PASSWORD_RECORD, password.as_bytes());
        }
        for (host, pem) in &self.lan_authorities {
            records::append_record(&mut bytes, format!("{LAN_CA_RECORD_PREFIX}{host}").as_bytes(), pem);
        }
        bytes
    }

    pub(super) fn decode(mut bytes: &[u8]) -> Option<BackupKeys> {
        let named: BTreeMap<_, _> = std::iter::from_fn(|| records::take_record(&mut bytes)).collect();
        let authority =
            Authority::from_parts(named.get(CA_CERTIFICATE_RECORD)?.to_vec(), named.get(CA_KEY_RECORD)?.to_vec())
                .ok()?;
        let keyring = match named.get(KEYRING_RECORD) {
            Some(text) => Keyring::decode(std::str::from_utf8(text).ok()?)?,
            None => authority.into(),
        };
        let password =
            named.get(ROOT_PASSWORD_RECORD).map(|bytes| String::from_utf8(bytes.to_vec())).transpose().ok()?;
        let lan_authorities = BTreeMap::from_iter(named.iter().filter_map(|(name, pem)| {
            let host = std::str::from_utf8(name).ok()?.strip_prefix(LAN_CA_RECORD_PREFIX)?;
            // The host becomes part of a file's name.
            (!host.contains('/')).then(|| (host.to_owned(), Zeroizing::new(pem.to_vec())))
        }));
        Some(BackupKeys { keyring, root_password: password.map(Zeroizing::new), lan_authorities })
    }
}
