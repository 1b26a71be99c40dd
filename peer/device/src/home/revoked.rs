//! Erases a revoked device's keys, and records what is needed to read its history afterwards.
//!
//! The record is written first. A process that finds it beside the keys finishes the erasure, so a crash leaves none.

use rockpool_proto::{AccountId, DeviceId};
use rockpool_trust::DeviceKeys;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::Home;
use crate::api::{ApiError, ErrorCode, Remedy};

const RECORD_FILE: &str = "revoked.json";
const RECORD_FORMAT: u32 = 1;

type ExchangeKey = Zeroizing<[u8; 32]>;

#[derive(Serialize, Deserialize)]
struct Record {
    format: u32,
    account_id: String,
    device_id: String,
    /// The secret X25519 key, in hex. It decrypts the stored whispers, and nothing is encrypted to it any more.
    exchange_key: String,
}

/// The identity of a device whose keys were erased.
#[non_exhaustive]
pub struct RevokedDevice {
    pub account: AccountId,
    pub device: DeviceId,
    /// The secret X25519 key, for reading the whispers in the history.
    pub exchange: Zeroizing<[u8; 32]>,
}

impl Home {
    /// Returns this device's former identity, if it was revoked and has erased its keys.
    pub fn revoked_device(&self) -> Result<Option<RevokedDevice>, ApiError> {
        let Some(record) = self.read_json::<Record>(RECORD_FILE)? else { return Ok(None) };
        let revoked = record.parse().ok_or_else(|| self.damaged_file_error(RECORD_FILE))?;
        match self.stored_device_keys()? {
            // The home was given another device's keys since, so the record is obsolete.
            Some((device, _)) if device != revoked.device => return Ok(None),
            Some(_) => self.remove_keys()?,
            None => {}
        }
        Ok(Some(revoked))
    }

    /// Fails if this device was revoked and has erased its keys.
    pub(crate) fn must_not_be_revoked(&self) -> Result<(), ApiError> {
        if self.revoked_device()?.is_none() {
            return Ok(());
        }
        let advice = " and has erased its keys; its history stays readable. To use this machine again, link it as a \
                      new device with another --home";
        Err(ApiError::new(ErrorCode::Denied, "this device was revoked").with_remedy(Remedy::NewDevice, advice))
    }

    /// Erases the signing key, the account key and the session. Call it only for a confirmed revocation of `device`
    /// by `account`. Does nothing if the home holds another device's or another account's key.
    pub(crate) fn erase_keys(&self, account: AccountId, device: DeviceId) -> Result<(), ApiError> {
        let Some((_, exchange)) = self.stored_device_keys()?.filter(|(stored, _)| *stored == device) else {
            return Ok(());
        };
        if self.files.read("account.key")?.map(Zeroizing::new).is_some_and(|key| !key.starts_with(&account.0)) {
            return Ok(());
        }
        let (account_id, device_id) = (account.to_string(), device.to_string());
        let record = Record { format: RECORD_FORMAT, account_id, device_id, exchange_key: hex::encode(*exchange) };
        self.write_json(RECORD_FILE, &record)?;
        self.remove_keys()
    }

    /// Removes the device key last, since its presence marks an unfinished erasure.
    fn remove_keys(&self) -> Result<(), ApiError> {
        ["account.key", "session.json", "device.key"].into_iter().try_for_each(|name| self.files.remove(name))
    }

    /// Returns the id and the exchange key in `device.key`, without creating the file.
    fn stored_device_keys(&self) -> Result<Option<(DeviceId, ExchangeKey)>, ApiError> {
        let Some(bytes) = self.files.read("device.key")?.map(Zeroizing::new) else { return Ok(None) };
        match bytes.as_chunks() {
            ([signing, exchange], []) => {
                Ok(Some((DeviceKeys::from_secret(signing).device_id(), Zeroizing::new(*exchange))))
            }
            _ => Err(self.damaged_file_error("device.key")),
        }
    }
}

impl Record {
    fn parse(&self) -> Option<RevokedDevice> {
        fn bytes<const N: usize>(text: &str) -> Option<[u8; N]> {
            hex::decode(text).ok()?.try_into().ok()
        }
        (self.format == RECORD_FORMAT).then_some(RevokedDevice {
            account: AccountId(bytes(&self.account_id)?),
            device: DeviceId(bytes(&self.device_id)?),
            exchange: Zeroizing::new(bytes(&self.exchange_key)?),
        })
    }
}
