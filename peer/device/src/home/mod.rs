//! A device's persistent state: keys, login session, cluster address, cached pool list and contacts.
//!
//! Each is a small file in a [`FileStore`], replaced atomically. The message log and downloads are stored elsewhere.

mod authorities;
mod commits;
mod compat;
pub mod contacts;
mod damage;
mod deleted;
#[doc(hidden)]
pub mod followed;
pub(crate) mod ignored;
mod lan;
mod marks;
mod mirrors;
pub(crate) mod password_form;
mod privacy;
pub(crate) mod resync;
mod revoked;
mod shared_settings;
pub(crate) mod transfers;
mod warnings;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use rockpool_proto::{AccountId, PoolId};
use rockpool_trust::AccountKeys;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

pub use self::compat::UnsignedPool;
pub use self::revoked::RevokedDevice;
pub use self::warnings::StoredWarning;
use crate::api::{ApiError, ErrorCode, Remedy};

#[doc(hidden)]
pub use crate::aliases::home::*;

/// A guard that releases its lock when dropped.
pub type LockGuard = Box<dyn Send>;

/// Storage for small named files that only this user can read.
#[async_trait::async_trait]
pub trait FileStore: fmt::Debug + Send + Sync {
    /// Returns a file's contents, or `None` if it does not exist.
    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, ApiError>;
    /// Replaces a file durably: a crash leaves the old one or the new one.
    fn replace(&self, name: &str, bytes: &[u8]) -> Result<(), ApiError>;
    /// Removes a file if it exists.
    fn remove(&self, name: &str) -> Result<(), ApiError>;
    /// Returns the names of all files.
    fn names(&self) -> Result<Vec<String>, ApiError>;
    /// Removes a pool's files that the user could no longer see or delete: copies of drag-and-dropped files, and a
    /// tab's downloads.
    fn remove_files_of(&self, pool: PoolId);

    /// Like [`FileStore::remove_files_of`], when no person has asked for it. Uses the trash, if there is one.
    #[doc(hidden)]
    fn set_aside_files_of(&self, pool: PoolId) {
        self.remove_files_of(pool);
    }
    /// Like [`FileStore::read`], with the file's stamp: a text that no copy of the file shares. It may be empty.
    #[doc(hidden)]
    fn read_stamped(&self, name: &str) -> Result<Option<(Vec<u8>, String)>, ApiError> {
        Ok(self.read(name)?.map(|bytes| (bytes, String::new())))
    }
    /// Like [`FileStore::replace`], for contents that include the new file's stamp.
    #[doc(hidden)]
    fn replace_stamped(&self, name: &str, contents: &dyn Fn(String) -> Vec<u8>) -> Result<(), ApiError> {
        self.replace(name, &contents(String::new()))
    }
    /// Returns a file's location, for use in error messages.
    fn place(&self, name: &str) -> String;
    /// Takes a short-lived lock against other threads and processes. Blocks; must not be held across an `await`.
    fn lock(&self, name: &str) -> Result<LockGuard, ApiError>;
    /// Takes the lock that serializes token refreshes.
    async fn lock_session(&self) -> Result<LockGuard, ApiError>;
}

/// A device's home. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Home {
    files: Arc<dyn FileStore>,
}

/// The cluster that this device talks to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Server {
    /// `HOST:PORT` of the nodes' gRPC listeners, in the order to try them.
    pub addresses: Vec<String>,
    /// Lower-case hex SHA-256 of the certificate authority's certificate (DER).
    pub fingerprint: String,
    /// The certificate authority's certificate, PEM.
    pub authority_pem: String,
    /// The cluster id in hex, empty until the cluster has reported it.
    #[serde(default)]
    pub cluster_id: String,
}

/// The account and tokens of this device's login.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoginSession {
    /// The account's id, in hex.
    pub account_id: String,
    pub login_name: String,
    pub display_name: String,
    /// The device's id, in hex.
    pub device_id: String,
    pub device_name: String,
    /// The token that authorizes calls, in hex.
    pub access_token: String,
    /// The token that renews the access token, in hex.
    pub refresh_token: String,
    /// The access token's expiry, in microseconds since 1970 UTC by the cluster's clock.
    pub access_expires_at_us: i64,
}

impl LoginSession {
    /// Returns whether the login name is the one that the cluster generates for a guest.
    pub fn is_guest(&self) -> bool {
        self.login_name == format!("guest-{:.8}", self.account_id)
    }
}

/// A cached entry of the account's pool list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct KnownPool {
    /// The pool's id, in hex.
    pub pool_id: String,
    /// The pool's name, as users see it.
    pub name: String,
    /// This account's role: `owner`, `admin` or `member`.
    pub role: String,
    /// The number of members.
    pub members: u32,
}

/// The secret keys of a device.
#[derive(Zeroize, ZeroizeOnDrop)]
pub struct DeviceSecret {
    /// The seed of the Ed25519 signing key.
    pub signing: [u8; 32],
    /// The X25519 secret key for decrypting whispers.
    pub exchange: [u8; 32],
}

impl Home {
    /// Creates a home backed by the given file store.
    pub fn new(files: impl FileStore + 'static) -> Home {
        Home { files: Arc::new(files) }
    }

    /// Returns the configured cluster, if any.
    pub fn server(&self) -> Result<Option<Server>, ApiError> {
        self.read_json("server.json")
    }

    /// Returns the configured cluster, or an error that explains how to add one.
    pub fn must_server(&self) -> Result<Server, ApiError> {
        self.server()?.ok_or_else(|| {
            ApiError::new(ErrorCode::Denied, "no cluster is known here yet").with_remedy(
                Remedy::AddServer,
                ". Ask its operator for the address and run: rockpool server add rockpool://HOST:7400/#FINGERPRINT",
            )
        })
    }

    pub fn save_server(&self, server: &Server) -> Result<(), ApiError> {
        self.write_json("server.json", server)
    }

    /// Returns the login session, if any.
    pub fn session(&self) -> Result<Option<LoginSession>, ApiError> {
        self.read_json("session.json")
    }

    /// Returns the login session, or an error that explains how to log in.
    pub fn must_session(&self) -> Result<LoginSession, ApiError> {
        self.must_not_be_revoked()?;
        self.session()?.ok_or_else(|| {
            if self.is_account_deleted() {
                return Home::deleted_account_error();
            }
            ApiError::new(ErrorCode::Denied, "nobody is logged in here")
                .with_remedy(Remedy::LogIn, ". Run: rockpool login NAME   (or: rockpool signup NAME)")
        })
    }

    pub fn save_session(&self, session: &LoginSession) -> Result<(), ApiError> {
        self.set_account_deleted(false);
        self.write_json("session.json", session)
    }

    /// Returns the cached pool list.
    pub fn known_pools(&self) -> Result<Vec<KnownPool>, ApiError> {
        Ok(self.read_json("pools.json")?.unwrap_or_default())
    }

    /// Stores the pool list, and removes the files of pools that are no longer on it.
    pub fn save_known_pools(&self, pools: &[KnownPool]) -> Result<(), ApiError> {
        let before = self.known_pools().unwrap_or_default().into_iter().map(|known| known.pool_id);
        for gone in before.filter(|id| pools.iter().all(|known| known.pool_id != *id)) {
            if let Some(pool) = hex::decode(gone).ok().and_then(|id| PoolId::try_from(&id[..]).ok()) {
                self.files.set_aside_files_of(pool);
            }
        }
        self.write_json("pools.json", &pools)
    }

    /// Removes the files of a pool whose history is erased. The ledger of a pool that the account is still in stays,
    /// so that the cluster cannot roll it back.
    pub fn erase_files_of(&self, pool: PoolId) -> Result<(), ApiError> {
        self.files.remove_files_of(pool);
        let is_member = self.known_pools()?.iter().any(|known| known.pool_id == pool.to_string());
        if is_member { Ok(()) } else { self.files.remove(&format!("{pool}.commits")) }
    }

    /// Returns this device's own retention period for a pool, if set.
    pub fn retention(&self, pool: PoolId) -> Result<Option<Duration>, ApiError> {
        Ok(self.read_retention_periods()?.remove(&hex::encode(pool.as_bytes())).map(Duration::from_secs))
    }

    /// Sets or clears this device's own retention period for a pool.
    pub fn save_retention(&self, pool: PoolId, keep: Option<Duration>) -> Result<(), ApiError> {
        let (mut seconds, pool) = (self.read_retention_periods()?, hex::encode(pool.as_bytes()));
        match keep {
            Some(keep) => seconds.insert(pool, keep.as_secs()),
            None => seconds.remove(&pool),
        };
        self.write_json("retention.json", &seconds)
    }

    fn read_retention_periods(&self) -> Result<BTreeMap<String, u64>, ApiError> {
        Ok(self.read_json("retention.json")?.unwrap_or_default())
    }

    /// Returns the id of the logged-in account.
    pub fn account_id(&self) -> Result<AccountId, ApiError> {
        let id = hex::decode(self.must_session()?.account_id).ok().and_then(|id| id.try_into().ok());
        id.map(AccountId).ok_or_else(|| self.damaged_file_error("session.json"))
    }

    /// Returns the logged-in account's keys, or an error that explains how to get them.
    pub fn must_account_keys(&self) -> Result<AccountKeys, ApiError> {
        let account = self.account_id()?;
        let cause = "this device lacks your account's key, which a password can't bring: the cluster never has it";
        let advice = ". Run: rockpool device link   (or, with no other device left: rockpool recover; \
                      if none ever had one: rockpool account new-key)";
        let missing = || ApiError::new(ErrorCode::Denied, cause).with_remedy(Remedy::LinkDevice, advice);
        let secret = self.account_secret(account)?.ok_or_else(missing)?;
        Ok(AccountKeys::new(account, &secret))
    }

    pub(crate) async fn lock_session(&self) -> Result<LockGuard, ApiError> {
        self.files.lock_session().await
    }

    /// Deletes the login session, but not the device's keys or history.
    pub fn forget_session(&self) -> Result<(), ApiError> {
        self.files.remove("session.json")
    }

    /// Returns this device's secret keys, generating them on first use.
    pub fn device_secret(&self) -> Result<DeviceSecret, ApiError> {
        self.must_not_be_revoked()?;
        if let Some(secret) = self.existing_device_secret()? {
            return Ok(secret);
        }
        let secret = DeviceSecret { signing: random()?, exchange: random()? };
        self.files.replace("device.key", &Zeroizing::new([secret.signing, secret.exchange].concat()))?;
        Ok(secret)
    }

    /// Returns an account's secret, if this device has it.
    pub fn account_secret(&self, account: AccountId) -> Result<Option<Zeroizing<[u8; 32]>>, ApiError> {
        let Some(bytes) = self.files.read("account.key")?.map(Zeroizing::new) else { return Ok(None) };
        let secret = bytes.strip_prefix(&account.0[..]);
        secret
            .map(|secret| secret.try_into().map(Zeroizing::new).map_err(|_| self.damaged_file_error("account.key")))
            .transpose()
    }

    pub fn save_account_secret(&self, account: AccountId, secret: &[u8; 32]) -> Result<(), ApiError> {
        self.files.replace("account.key", &Zeroizing::new([&account.0[..], secret].concat()))
    }

    /// Records a pending sign-up, so that a later login can finish it if the reply is lost.
    pub(crate) fn record_pending_sign_up(&self, login_name: &str) -> Result<(), ApiError> {
        self.write_json("sign-up.json", &rockpool_text::trim(login_name).to_lowercase())
    }

    pub(crate) fn has_begun_sign_up(&self, login_name: &str) -> Result<bool, ApiError> {
        Ok(self.read_json::<String>("sign-up.json")? == Some(login_name.to_lowercase()))
    }

    /// Generates and stores the secret of the newly created account.
    pub(crate) fn finish_sign_up(&self) -> Result<(), ApiError> {
        self.save_account_secret(self.account_id()?, &random()?)?;
        self.files.remove("sign-up.json")
    }

    fn read_json<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, ApiError> {
        self.files.read(name)?.map(|bytes| self.parse_json(name, &bytes)).transpose()
    }

    fn parse_json<T: DeserializeOwned>(&self, name: &str, bytes: &[u8]) -> Result<T, ApiError> {
        // The user may have edited the file, and saved it in another encoding.
        let parsed =
            rockpool_text::decode(bytes).and_then(|text| serde_json::from_str(rockpool_text::trim(&text)).ok());
        parsed.ok_or_else(|| self.damaged_file_error(name))
    }

    fn write_json<T: Serialize>(&self, name: &str, value: &T) -> Result<(), ApiError> {
        self.files.replace(name, &serde_json::to_vec_pretty(value).expect("these types have string keys only"))
    }
}

/// Returns bytes from the operating system's RNG.
pub fn random<const N: usize>() -> Result<[u8; N], ApiError> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|error| {
        ApiError::new(ErrorCode::Internal, format!("the system's random number generator failed: {error}"))
    })?;
    Ok(bytes)
}
