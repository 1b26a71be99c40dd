//! When a device refreshes its own MLS leaf, and when it drops another device's.
//!
//! A copied leaf secret decrypts every later commit until that leaf is replaced (RFC 9420, 16.6), and only the leaf's
//! own device can replace it. A dropped device stays a member, and joins the group again when it returns.

use rockpool_proto::DeviceId;
use rockpool_trust::Ledger;

use crate::roster::Roster;

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;
/// The age at which a device refreshes its leaf. Each refresh is a commit that every member stores for ever.
const REFRESH_AFTER_MS: u64 = 14 * DAY_MS;
/// The age at which an absent device's leaf is dropped.
const DROP_AFTER_MS: u64 = 3 * REFRESH_AFTER_MS;

/// Returns whether a device's last commit of a leaf is so old that it must commit a new one.
pub(super) fn needs_refresh(ledger: &Ledger, device: DeviceId, now_ms: u64) -> bool {
    age_ms(ledger, device, now_ms) > REFRESH_AFTER_MS
}

/// Returns the leaves to drop. Present devices stay: they refresh their own, or run a release that would not rejoin.
pub(super) fn expired(ledger: &Ledger, roster: &Roster, now_ms: u64) -> Vec<DeviceId> {
    let is_expired =
        |device: &DeviceId| age_ms(ledger, *device, now_ms) > DROP_AFTER_MS && roster.node(*device).is_none();
    ledger.holders().iter().copied().filter(is_expired).collect()
}

fn age_ms(ledger: &Ledger, device: DeviceId, now_ms: u64) -> u64 {
    ledger.leaf_refreshed_ms(device).map_or(0, |refreshed_ms| now_ms.saturating_sub(refreshed_ms))
}
