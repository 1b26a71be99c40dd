//! The bytes that mailboxes hold, for the quotas that span pools.
//!
//! Each author has a row in each pool, and no row holds the total, so deposits in different pools do not conflict. A node
//! sums the rows now and then, and adds what it has stored since.

use std::sync::atomic::{AtomicU64, Ordering};

use rockpool_proto::limits::MAILBOXES_BYTES_DEFAULT;
use rockpool_proto::{AccountId, DeviceId, PoolId};
use tokio::sync::Mutex;

use crate::database::{Backend, DbError, Row, Tx, count, uuid};

pub(super) const TABLES: &[&str] = &[
    "CREATE TABLE IF NOT EXISTS meta.mailbox_usage (
        pool_id uuid NOT NULL REFERENCES meta.pools (pool_id) ON DELETE CASCADE,
        device_id uuid NOT NULL,
        bytes bigint NOT NULL,
        PRIMARY KEY (pool_id, device_id)
    )",
    "CREATE INDEX IF NOT EXISTS mailbox_usage_by_device ON meta.mailbox_usage (device_id)",
];

/// The age at which a node sums the rows again.
const RECOUNT_INTERVAL_US: u64 = 30_000_000;
/// A node also sums them once it has stored the limit divided by this. That bounds what other nodes do not know of.
const RECOUNT_DIVISOR: u64 = 16;

/// Records the size of an author's entries in a pool.
pub(super) fn set(tx: &mut Tx<'_>, pool: PoolId, author: DeviceId, bytes: u64) -> Result<(), DbError> {
    let row = [uuid(&pool.0), uuid(&author.0), count(bytes)];
    if bytes == 0 {
        return tx.execute("DELETE FROM meta.mailbox_usage WHERE pool_id = $1 AND device_id = $2", &row[..2]).map(drop);
    }
    let sql = "INSERT INTO meta.mailbox_usage (pool_id, device_id, bytes) VALUES ($1, $2, $3) \
               ON CONFLICT (pool_id, device_id) DO UPDATE SET bytes = excluded.bytes";
    tx.execute(sql, &row).map(drop)
}

/// Returns the bytes that an account may still store, in all its pools together.
pub(crate) fn account_room(tx: &mut Tx<'_>, account: AccountId) -> Result<u64, DbError> {
    let mut held = 0;
    for device in tx.query("SELECT device_id FROM meta.devices WHERE account_id = $1", &[uuid(&account.0)])? {
        held +=
            sum(&tx.query("SELECT bytes FROM meta.mailbox_usage WHERE device_id = $1", &[uuid(&device.uuid(0)?)])?)?;
    }
    Ok(super::policy::MAILBOX_BYTES.number_or_default(tx)?.saturating_sub(held))
}

fn sum(rows: &[Row]) -> Result<u64, DbError> {
    rows.iter().map(|row| row.count(0)).sum()
}

/// The queries that sum a table's bytes, pool by pool.
#[derive(Clone, Copy)]
pub(crate) struct SumQueries {
    pub(super) next_pools: &'static str,
    pub(super) bytes_in_range: &'static str,
}

pub(crate) const SUM_QUERIES: SumQueries = SumQueries {
    next_pools: "SELECT pool_id FROM meta.mailbox_usage WHERE pool_id > $1 ORDER BY pool_id LIMIT 1000",
    bytes_in_range: "SELECT bytes FROM meta.mailbox_usage WHERE pool_id > $1 AND pool_id <= $2",
};

/// Sums all rows, in small transactions.
async fn total(database: &dyn Backend, queries: SumQueries) -> Result<u64, DbError> {
    let (mut total, mut after) = (0, [0; 16]);
    loop {
        let page = database.transaction(|tx| sum_page(tx, queries, &after)).await?;
        let Some((bytes, last)) = page else { return Ok(total) };
        (total, after) = (total + bytes, last);
    }
}

/// Returns the bytes of some pools that follow `after`, and the last of these pools.
fn sum_page(tx: &mut Tx<'_>, queries: SumQueries, after: &[u8; 16]) -> Result<Option<(u64, [u8; 16])>, DbError> {
    let Some(last) = tx.query(queries.next_pools, &[uuid(after)])?.pop() else { return Ok(None) };
    // The limit may fall within a pool's rows, so it only chooses the range.
    let last = last.uuid(0)?;
    Ok(Some((sum(&tx.query(queries.bytes_in_range, &[uuid(after), uuid(&last)])?)?, last)))
}

/// The operator's limit on all mailboxes together, with one node's estimate of their size.
pub(crate) struct ClusterQuota {
    pub(crate) limit_bytes: u64,
    queries: SumQueries,
    /// The time and the result of the last sum.
    counted: Mutex<Option<(i64, u64)>>,
    /// What this node has stored since that sum began.
    added_bytes: AtomicU64,
}

impl Default for ClusterQuota {
    fn default() -> Self {
        ClusterQuota::new(MAILBOXES_BYTES_DEFAULT, SUM_QUERIES)
    }
}

impl ClusterQuota {
    pub(crate) fn new(limit_bytes: u64, queries: SumQueries) -> Self {
        ClusterQuota { limit_bytes, queries, counted: Mutex::new(None), added_bytes: AtomicU64::new(0) }
    }

    /// Returns the bytes that may still be stored.
    pub(crate) async fn room(&self, database: &dyn Backend) -> Result<u64, DbError> {
        let mut counted = self.counted.lock().await;
        let (now_us, added) = (database.environment().now_us(), self.added_bytes.load(Ordering::Relaxed));
        let is_due =
            |at_us: i64| now_us.abs_diff(at_us) >= RECOUNT_INTERVAL_US || added > self.limit_bytes / RECOUNT_DIVISOR;
        if let Some((at_us, bytes)) = *counted
            && !is_due(at_us)
        {
            return Ok(self.limit_bytes.saturating_sub(bytes + added));
        }
        let bytes = total(database, self.queries).await?;
        *counted = Some((now_us, bytes));
        let added_meanwhile = self.added_bytes.fetch_sub(added, Ordering::Relaxed) - added;
        Ok(self.limit_bytes.saturating_sub(bytes + added_meanwhile))
    }

    /// Records a committed deposit.
    pub(crate) fn add(&self, bytes: u64) {
        self.added_bytes.fetch_add(bytes, Ordering::Relaxed);
    }
}
