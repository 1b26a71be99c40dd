//! Periodic counts of accounts, devices and pools. Counting scans whole tables, so it runs less often as they grow.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rockpool_cluster::admission::thread_cpu_time;
use rockpool_database::database::{Database, DbError, Tx};
use rockpool_database::log_target;

/// The pause between counts, as a multiple of the CPU time that the last count took.
const RECOUNT_DELAY_CPU_MULTIPLE: u32 = 100;
const RECOUNT_DELAY_MIN: Duration = Duration::from_secs(10);
const RECOUNT_DELAY_MAX: Duration = Duration::from_secs(600);
/// Minimum pause after a failed count, as happens before the tables exist.
const FAILED_COUNT_RETRY_DELAY: Duration = Duration::from_secs(1);

/// The name, help text and SQL query of each usage metric.
pub(super) const USAGE_METRIC_QUERIES: [(&str, &str, &str); 7] = [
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

/// One number for each of [`USAGE_METRIC_QUERIES`].
pub(super) type UsageCounts = Vec<u64>;

fn count_usage(tx: &mut Tx<'_>) -> Result<UsageCounts, DbError> {
    USAGE_METRIC_QUERIES.iter().map(|(.., sql)| tx.query_one(sql, &[])?.count(0)).collect()
}

/// Recounts periodically from this node's replica, which needs no majority and no network traffic, or from a snapshot of
/// the external database.
pub(super) async fn recount_forever(database: &Database, latest: &Mutex<Option<UsageCounts>>) {
    loop {
        let mut took = Duration::ZERO;
        let counted = match database.external() {
            Some(store) => {
                let began = Instant::now();
                let counted = store.report(count_usage).await;
                // A failure may have waited for the database, which cost that nothing.
                took = if counted.is_ok() { began.elapsed() } else { took };
                counted
            }
            None => database.begin_stale().and_then(|mut view| {
                let began = thread_cpu_time();
                let counted = tokio::task::block_in_place(|| database.run_in_open_transaction(&mut view, count_usage));
                took = thread_cpu_time().saturating_sub(began);
                counted
            }),
        };
        let least = if counted.is_ok() { RECOUNT_DELAY_MIN } else { FAILED_COUNT_RETRY_DELAY };
        *latest.lock() = counted
            .inspect_err(|error| tracing::debug!(target: log_target!(), %error, "pools could not be counted"))
            .ok();
        tokio::time::sleep((took * RECOUNT_DELAY_CPU_MULTIPLE).clamp(least, RECOUNT_DELAY_MAX)).await;
    }
}
