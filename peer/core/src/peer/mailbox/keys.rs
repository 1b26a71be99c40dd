//! Wraps epoch keys for absent devices, and unwraps those that were left for this one.

use bytes::Bytes;
use rockpool_proto::limits::MAILBOX_KEYS_MAX;
use rockpool_proto::meta::v1::MailboxKey;
use rockpool_proto::{DeviceId, Epoch, PoolId};
use rockpool_trust::mailbox::LATER_EPOCHS;

use super::context::{MailboxContext, device_id};
use crate::common::rng::Rng;

/// Returns the newest epochs whose keys this device lacks and may have.
pub(super) fn missing_epochs(ctx: &MailboxContext<'_>) -> Vec<u64> {
    let Ok(state) = ctx.membership.authority().require() else { return Vec::new() };
    let (ledger, later) = (state.ledger(), state.group().may_miss_next_key().then_some(LATER_EPOCHS));
    let is_missing = |epoch: &Epoch| !ctx.log.epoch_keys().contains_key(epoch) && ledger.may_read(ctx.local.id, *epoch);
    let missing = ledger.key_checks().keys().rev().copied().filter(is_missing);
    later.into_iter().chain(missing.map(|epoch| epoch.0)).take(MAILBOX_KEYS_MAX).collect()
}

/// Wraps the wanted keys that this device has. The cluster's list is only a hint: the ledger decides who gets a key, and
/// each device has signed its exchange key.
pub(super) fn wrap(ctx: &MailboxContext<'_>, wanted: &[MailboxKey], rng: &mut Rng) -> Vec<MailboxKey> {
    let wrap_one = |wanted: &MailboxKey| {
        let (device, epoch) = (device_id(&wanted.device_id)?, Epoch(wanted.epoch));
        if !ctx.membership.authority().ledger()?.may_read(device, epoch) || ctx.membership.is_excluded(device) {
            return None;
        }
        let (key, to) = (ctx.log.epoch_keys().get(&epoch)?, ctx.membership.directory().device(device)?.exchange_key?);
        let wrapped = key.wrap(&to.key, &wrap_context(ctx.local.pool, device, epoch), &rng.random_bytes())?;
        Some(MailboxKey { wrapped: Bytes::copy_from_slice(&wrapped), ..wanted.clone() })
    };
    wanted.iter().filter_map(wrap_one).take(MAILBOX_KEYS_MAX).collect()
}

/// Adds the keys that match the ledger's check values to its pending effects. Returns the epochs that were examined, so
/// that the cluster deletes those copies, and asks for a wrong one again.
pub(super) fn unwrap(ctx: &mut MailboxContext<'_>, keys: &[MailboxKey]) -> Vec<u64> {
    let Ok(state) = ctx.membership.authority_mut().require_mut() else { return Vec::new() };
    let mut examined = Vec::new();
    for MailboxKey { epoch, wrapped, .. } in keys.iter().take(MAILBOX_KEYS_MAX) {
        let epoch = Epoch(*epoch);
        let Some(check) = state.ledger().key_checks().get(&epoch).copied() else { continue };
        examined.push(epoch.0);
        let context = wrap_context(ctx.local.pool, ctx.local.id, epoch);
        let key =
            wrapped[..].try_into().ok().and_then(|wrapped| state.secrets().exchange.unwrap_key(&context, wrapped));
        if let Some(key) = key.filter(|key| key.check() == check && !ctx.log.epoch_keys().contains_key(&epoch)) {
            state.group_mut().add_key(epoch, key);
        }
    }
    examined
}

fn wrap_context(pool: PoolId, device: DeviceId, epoch: Epoch) -> Vec<u8> {
    [b"rockpool 2026 mailbox key v1".as_slice(), &pool.0, &device.0, &epoch.0.to_be_bytes()].concat()
}
