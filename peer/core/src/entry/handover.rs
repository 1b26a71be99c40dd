//! A handover: whisper keys, settings and read positions, in an envelope for the devices of one or two people.
//!
//! Its entry has [`Kind::Later`](super::Kind::Later), as it has for the releases that only store and forward it.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use rockpool_proto::internal::peer::v1 as wire;
use rockpool_proto::{AccountId, DeviceId, PoolId};
use rockpool_seal::{ExchangeSecret, Key};

use super::envelope::{Envelope, Readers, associated_data, readers_from_wire, readers_to_wire};
use super::whisper::WhisperKey;
use super::{EntryId, HybridTime, OrderKey};
use crate::common::rng::Rng;

pub(super) const ENTRY_KIND: i32 = wire::EntryKind::Handover as i32;
/// The limit on a setting's name and value together.
const SETTING_BYTES_MAX: usize = 400;

/// A setting that all of a person's devices share. Of two, the greater wins.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Setting {
    /// The time of the change in milliseconds since 1970, and above the version that it replaced.
    pub version: u64,
    pub value: String,
}

/// Settings by name.
pub type Settings = BTreeMap<String, Setting>;

/// The last message read: of the whispers with each person, and under `None` of the whole conversation.
pub(crate) type ReadPositions = BTreeMap<Option<AccountId>, OrderKey>;

#[derive(Clone, Debug, Default)]
pub(crate) struct Handover {
    pub(crate) keys: Vec<WhisperKey>,
    pub(crate) settings: Settings,
    pub(crate) read_positions: ReadPositions,
}

impl Handover {
    pub(crate) fn encrypt(
        &self,
        pool: PoolId,
        id: EntryId,
        bytes_min: usize,
        readers: &Readers,
        rng: &mut Rng,
    ) -> Bytes {
        let setting = |(name, Setting { version, value })| wire::PersonalSetting { name, version, value };
        let content = wire::Handover {
            reader_device_ids: readers_to_wire(readers),
            keys: self.keys.iter().map(WhisperKey::to_wire).collect(),
            settings: self.settings.clone().into_iter().map(setting).collect(),
            read_positions: positions_to_wire(&self.read_positions),
        };
        let key = Key::new(rng.random_bytes());
        Envelope::seal(&associated_data(pool, id), content.encode_to_vec(), bytes_min, &key, readers, rng)
    }

    /// Decrypts a handover, and returns it with its readers.
    pub(crate) fn open(envelope: &Envelope, secret: &ExchangeSecret) -> Option<(Handover, Vec<DeviceId>)> {
        let content: wire::Handover = envelope.open(&envelope.key_in_slot(secret)?)?;
        let settings =
            content.settings.into_iter().map(|it| (it.name, Setting { version: it.version, value: it.value }));
        let handover = Handover {
            keys: content.keys.iter().filter_map(WhisperKey::from_wire).collect(),
            settings: settings.filter(|(name, setting)| setting.fits(name)).collect(),
            read_positions: positions_from_wire(&content.read_positions),
        };
        Some((handover, readers_from_wire(&content.reader_device_ids)))
    }
}

impl Setting {
    pub(crate) fn fits(&self, name: &str) -> bool {
        name.len() + self.value.len() <= SETTING_BYTES_MAX
    }
}

pub(crate) fn positions_to_wire(positions: &ReadPositions) -> Vec<wire::ReadPosition> {
    let convert = |(with, OrderKey { time, id }): (&Option<AccountId>, &OrderKey)| wire::ReadPosition {
        with_account_id: with.map(|account| account.0.to_vec().into()).unwrap_or_default(),
        message: Some(wire::EntryRef { device_id: id.device.0.to_vec().into(), counter: id.counter }),
        clock_ms: time.ms,
        clock_counter: time.counter,
    };
    positions.iter().map(convert).collect()
}

pub(crate) fn positions_from_wire(positions: &[wire::ReadPosition]) -> ReadPositions {
    let convert = |it: &wire::ReadPosition| {
        let with = (!it.with_account_id.is_empty()).then(|| it.with_account_id.as_ref().try_into()).transpose().ok()?;
        let message = it.message.as_ref()?;
        let id = EntryId { device: message.device_id.as_ref().try_into().ok()?, counter: message.counter };
        Some((with, OrderKey { time: HybridTime { ms: it.clock_ms, counter: it.clock_counter }, id }))
    };
    positions.iter().filter_map(convert).collect()
}
