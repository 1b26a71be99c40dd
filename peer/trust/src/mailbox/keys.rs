//! Hand-over of epoch keys through the mailbox, for devices that were not in the MLS group when a key was made.

use std::collections::BTreeMap;

use bytes::Bytes;
use rockpool_proto::internal::meta::v1::{MailboxDeviceRecord, MailboxKey, MailboxKeyRecord};
use rockpool_proto::limits::{MAILBOX_KEYS_MAX, MAILBOX_LIFE_MS};
use rockpool_proto::{DeviceId, Epoch};

use crate::ledger::Ledger;

/// The size of a wrapped key, with room for another cipher suite.
const WRAPPED_BYTES_MAX: usize = 128;

/// The wanted epoch by which a device says that it may be unable to derive the next keys.
#[doc(hidden)]
pub const LATER_EPOCHS: u64 = u64::MAX;

pub(super) type Records = BTreeMap<DeviceId, MailboxDeviceRecord>;

/// Stores a key that both the caller and its recipient may have. The first copy stays until the recipient has fetched it.
pub(super) fn store(records: &mut Records, ledger: &Ledger, caller: DeviceId, key: &MailboxKey, now_ms: u64) {
    let Ok(device) = DeviceId::try_from(&key.device_id[..]) else { return };
    let is_key = ledger.key_checks().contains_key(&Epoch(key.epoch)) && key.wrapped.len() <= WRAPPED_BYTES_MAX;
    if is_key && ledger.may_read(caller, Epoch(key.epoch)) && ledger.may_read(device, Epoch(key.epoch)) {
        let keys = &mut records.entry(device).or_default().keys;
        if keys.len() < MAILBOX_KEYS_MAX && keys.iter().all(|stored| stored.epoch != key.epoch) {
            keys.push(MailboxKeyRecord { epoch: key.epoch, wrapped: key.wrapped.clone(), stored_ms: now_ms });
        }
    }
}

pub(super) fn delete_expired(record: &mut MailboxDeviceRecord, now_ms: u64) {
    record.keys.retain(|key| now_ms < key.stored_ms.saturating_add(MAILBOX_LIFE_MS));
}

pub(super) fn stored_for(device: DeviceId, record: &MailboxDeviceRecord) -> Vec<MailboxKey> {
    record.keys.iter().map(|key| to_wire(device, key.epoch, key.wrapped.clone())).collect()
}

/// Returns whether a device lacks no keys but those that it asked for. Its leaf in the ledger does not prove that: it lacks
/// the keys from before it joined, and may have stopped before it learned that its commit was accepted.
fn follows_group(ledger: &Ledger, device: DeviceId, record: &MailboxDeviceRecord) -> bool {
    ledger.holders().contains(&device)
        && ledger.leaf_refreshed_ms(device) < Some(record.seen_ms)
        && !record.wanted_epochs.contains(&LATER_EPOCHS)
}

/// Lists the keys that `caller` could store for other devices: those that `active` ones asked for, and, for a device that may
/// not follow the MLS group, those of the held entries. The latter lets it read at its next visit, when the authors may be gone.
pub(super) fn wanted(records: &Records, ledger: &Ledger, caller: DeviceId, active: &[DeviceId]) -> Vec<MailboxKey> {
    let held = records.values().filter_map(|record| Some(record.chain.as_ref()?.oldest_epoch));
    let oldest = held.filter(|epoch| *epoch > 0).min().unwrap_or(u64::MAX);
    let (mut wanted, no_record) = (Vec::new(), MailboxDeviceRecord::default());
    for device in &Vec::from_iter(ledger.admitted_devices().filter(|device| *device != caller)) {
        let record = records.get(device).unwrap_or(&no_record);
        let mut epochs = if active.contains(device) { record.wanted_epochs.clone() } else { Vec::new() };
        if !follows_group(ledger, *device, record) {
            let unasked = ledger.key_checks().range(Epoch(oldest)..).rev().map(|(epoch, _)| epoch.0);
            let unasked = Vec::from_iter(unasked.take(MAILBOX_KEYS_MAX).filter(|epoch| !epochs.contains(epoch)));
            epochs.extend(unasked);
        }
        let is_open = |epoch: &u64| {
            *epoch != LATER_EPOCHS
                && ledger.may_read(*device, Epoch(*epoch))
                && ledger.may_read(caller, Epoch(*epoch))
                && record.keys.iter().all(|stored| stored.epoch != *epoch)
        };
        let room = MAILBOX_KEYS_MAX.saturating_sub(record.keys.len());
        wanted.extend(epochs.into_iter().filter(is_open).take(room).map(|epoch| to_wire(*device, epoch, Bytes::new())));
    }
    wanted
}

fn to_wire(device: DeviceId, epoch: u64, wrapped: Bytes) -> MailboxKey {
    MailboxKey { device_id: Bytes::copy_from_slice(&device.0), epoch, wrapped }
}
