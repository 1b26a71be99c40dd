//! The keys and the true time of a simulated world.

use std::path::Path;

use anyhow::Result;
use rockpool_peer::home::{HomeFolder, LoginSession};
use rockpool_proto::meta::v1 as meta;
use rockpool_proto::{AccountId, PoolId};
use rockpool_seal::ExchangeSecret;
use rockpool_trust::{AccountKeys, DeviceKeys};
use tokio::time::Instant;

use crate::world::{Device, NAMES, Person};

/// The start of 2030, so that a slow clock still looks as if it was set.
const START_MS: u64 = 1_893_456_000_000;

#[derive(Clone, Copy)]
pub(super) struct Clock(pub(super) Instant);

impl Clock {
    pub(super) fn now_ms(self) -> u64 {
        START_MS + self.0.elapsed().as_millis() as u64
    }
}

/// Derives every secret from a seed.
#[derive(Clone, Copy)]
pub(super) struct Keys(pub(super) u64);

impl Keys {
    pub(super) fn secret(self, purpose: &str, number: usize) -> [u8; 32] {
        *blake3::hash(format!("{} {purpose} {number}", self.0).as_bytes()).as_bytes()
    }

    pub(super) fn pool(self) -> PoolId {
        self.account(0).public().pool_id([0; 3])
    }

    pub(super) fn account_id(self, person: Person) -> AccountId {
        AccountId(self.secret("account id", person).as_chunks().0[0])
    }

    pub(super) fn account(self, person: Person) -> AccountKeys {
        AccountKeys::new(self.account_id(person), &self.secret("account", person))
    }

    pub(super) fn device(self, device: Device) -> DeviceKeys {
        DeviceKeys::from_secret(&self.secret("signing", device))
    }

    pub(super) fn device_record(self, person: Person, device: Device) -> meta::Device {
        let (keys, exchange) = (self.device(device), ExchangeSecret::new(self.secret("exchange", device)).public());
        let signature = keys.sign_exchange_key(1, &exchange).to_vec().into();
        meta::Device {
            device_id: keys.device_id().0.to_vec().into(),
            account_id: self.account_id(person).0.to_vec().into(),
            name: format!("d{device}"),
            signing_key: keys.public().as_bytes().to_vec().into(),
            key_record: Some(meta::KeyRecord { number: 1, exchange_key: exchange.to_vec().into(), signature }),
            ..Default::default()
        }
    }

    /// Writes the home that signing up or linking leaves.
    pub(super) fn write_home(self, folder: &Path, person: Person, device: Device) -> Result<()> {
        let home = HomeFolder::open(Some(folder))?;
        // This creates the file with its permissions.
        home.device_secret()?;
        std::fs::write(
            folder.join("device.key"),
            [self.secret("signing", device), self.secret("exchange", device)].concat(),
        )?;
        home.save_account_secret(self.account_id(person), &self.secret("account", person))?;
        Ok(home.save_session(&LoginSession {
            account_id: self.account_id(person).to_string(),
            login_name: NAMES[person].into(),
            display_name: NAMES[person].into(),
            device_id: self.device(device).device_id().to_string(),
            device_name: format!("d{device}"),
            access_token: String::new(),
            refresh_token: String::new(),
            access_expires_at_us: i64::MAX,
        })?)
    }
}
