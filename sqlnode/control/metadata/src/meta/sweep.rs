//! Garbage collection of expired rows in the metadata tables.
//!
//! An active device cleans up its own rows. This handles those of revoked, abandoned or deleted devices.

use rockpool_proto::limits::NOTICE_LIFE_MS;
use rockpool_types::Value;

use super::sessions::REFRESH_TOKEN_TTL_US;
use crate::database::{Backend, DbError, time};

const DAY_US: i64 = 24 * 60 * 60 * 1_000_000;

/// A rule for deleting a table's rows at a certain age.
struct ExpiryRule {
    age_us: i64,
    /// Query for the keys of one batch of rows older than `$1`.
    find: &'static str,
    key_columns: usize,
    remove: &'static str,
}

/// The expiry rules. Spent tokens are deleted before the sessions that they refer to.
const EXPIRY_RULES: [ExpiryRule; 10] = [
    ExpiryRule {
        age_us: 365 * DAY_US,
        find: "SELECT pool_id FROM meta.deleted_pools WHERE deleted_at < $1 LIMIT 100",
        key_columns: 1,
        remove: "DELETE FROM meta.deleted_pools WHERE pool_id = $1",
    },
    ExpiryRule {
        age_us: 0,
        find: "SELECT slot FROM meta.links WHERE expires_at < $1 LIMIT 100",
        key_columns: 1,
        remove: "DELETE FROM meta.links WHERE slot = $1",
    },
    ExpiryRule {
        age_us: DAY_US,
        find: "SELECT challenge FROM meta.spent_challenges WHERE spent_at < $1 LIMIT 100",
        key_columns: 1,
        remove: "DELETE FROM meta.spent_challenges WHERE challenge = $1",
    },
    ExpiryRule {
        age_us: REFRESH_TOKEN_TTL_US,
        find: "SELECT refresh_hash FROM meta.spent_refresh_tokens WHERE spent_at < $1 LIMIT 100",
        key_columns: 1,
        remove: "DELETE FROM meta.spent_refresh_tokens WHERE refresh_hash = $1",
    },
    ExpiryRule {
        age_us: DAY_US,
        // A session that nobody has ended stays, for its device's key to renew. Tickets must name an ended one for a while.
        find: "SELECT session_id FROM meta.sessions WHERE refresh_expires_at < $1 \
               AND ended_at + interval '30 days' < $1 LIMIT 100",
        key_columns: 1,
        remove: "DELETE FROM meta.sessions WHERE session_id = $1",
    },
    ExpiryRule {
        age_us: super::reports::REPORT_OPEN_DURATION_US,
        find: "SELECT pool_id, device_id, account_id, cheat FROM meta.reports WHERE filed_at < $1 LIMIT 100",
        key_columns: 4,
        remove: "DELETE FROM meta.reports WHERE pool_id = $1 AND device_id = $2 AND account_id = $3 AND cheat = $4",
    },
    ExpiryRule {
        age_us: 30 * DAY_US,
        find: "SELECT pool_id, device_id FROM meta.suspensions WHERE ends_at < $1 LIMIT 100",
        key_columns: 2,
        remove: "DELETE FROM meta.suspensions WHERE pool_id = $1 AND device_id = $2",
    },
    ExpiryRule {
        age_us: NOTICE_LIFE_MS as i64 * 1_000,
        find: "SELECT pool_id, device_id, counter FROM meta.deposits WHERE left_at < $1 LIMIT 100",
        key_columns: 3,
        remove: "DELETE FROM meta.deposits WHERE pool_id = $1 AND device_id = $2 AND counter = $3",
    },
    ExpiryRule {
        age_us: 30 * DAY_US,
        find: "SELECT pool_id, device_id, counter FROM meta.retractions WHERE retracted_at < $1 LIMIT 100",
        key_columns: 3,
        remove: "DELETE FROM meta.retractions WHERE pool_id = $1 AND device_id = $2 AND counter = $3",
    },
    ExpiryRule {
        age_us: 365 * DAY_US,
        find: "SELECT device_id, presence_epoch FROM meta.presence_intervals WHERE left_at < $1 LIMIT 100",
        key_columns: 2,
        remove: "DELETE FROM meta.presence_intervals WHERE device_id = $1 AND presence_epoch = $2",
    },
];

/// Deletes all expired rows, in small transactions. Safe to run on several nodes at once.
pub async fn sweep(database: &dyn Backend) -> Result<(), DbError> {
    for expiring in &EXPIRY_RULES {
        while delete_expired_batch(database, expiring).await? > 0 {}
    }
    super::orphans::sweep(database).await?;
    super::held_retractions::sweep(database).await?;
    super::mailbox::sweep(database).await
}

async fn delete_expired_batch(database: &dyn Backend, expiring: &ExpiryRule) -> Result<usize, DbError> {
    let swept = database.transaction(|tx| {
        if tx.holds_deletions() {
            return Ok(0);
        }
        let before = time(tx.expiry_us().saturating_sub(expiring.age_us));
        let rows = tx.query(expiring.find, &[before])?;
        for row in &rows {
            let key: Result<Vec<Value>, _> = (0..expiring.key_columns).map(|at| row.value(at).cloned()).collect();
            tx.execute(expiring.remove, &key?)?;
        }
        Ok(rows.len())
    });
    swept.await
}
