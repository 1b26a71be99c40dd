//! People and pools in numbers. Counting reads whole tables, so the larger they are, the more rarely it is done.

use std::time::Duration;

use parking_lot::Mutex;

use crate::database::{Database, DbError};
use crate::door::thread_time;

/// The pause between two counts is so many times the processor time of one.
const PAUSE_FACTOR: u32 = 100;
const PAUSE_MIN: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_secs(600);
/// The least pause after a count that failed, as before the tables are there.
const AGAIN_AFTER: Duration = Duration::from_secs(1);

/// Each metric, its meaning, and what counts it.
pub(super) const COUNTS: [(&str, &str, &str); 7] = [
    (
        "accounts",
        "Accounts that have not ended",
        "SELECT count(*) FROM meta.accounts WHERE coalesce(expires_at > now(), true)",
    ),
    ("devices", "Devices that are not revoked", "SELECT count(*) - count(revoked_at) FROM meta.devices"),
    ("devices_present", "Devices that have a pool open", "SELECT count(pool_id) FROM meta.presence"),
    (
        "accounts_present",
        "Accounts with a device that has a pool open",
        "SELECT count(DISTINCT account_id) FROM meta.presence WHERE pool_id IS NOT NULL",
    ),
    ("pools", "Pools that have members", "SELECT count(DISTINCT pool_id) FROM meta.members"),
    ("pools_open", "Pools in which a device is present", "SELECT count(DISTINCT pool_id) FROM meta.presence"),
    ("pool_memberships", "Members of all pools together", "SELECT count(*) FROM meta.members"),
];

/// One number for each of [`COUNTS`].
pub(super) type Census = Vec<u64>;

/// Counts again and again, in this node's copy: it needs no majority, and no message.
pub(super) async fn keep(database: &Database, latest: &Mutex<Option<Census>>) {
    loop {
        let mut took = Duration::ZERO;
        let counted: Result<Census, DbError> = database.begin_stale().and_then(|mut view| {
            let began = thread_time();
            let counted = tokio::task::block_in_place(|| {
                database.read(&mut view, |tx| COUNTS.iter().map(|(.., sql)| tx.query_one(sql, &[])?.count(0)).collect())
            });
            took = thread_time().saturating_sub(began);
            counted
        });
        let least = if counted.is_ok() { PAUSE_MIN } else { AGAIN_AFTER };
        *latest.lock() = counted.inspect_err(|error| tracing::debug!(%error, "pools could not be counted")).ok();
        tokio::time::sleep((took * PAUSE_FACTOR).clamp(least, PAUSE_MAX)).await;
    }
}
