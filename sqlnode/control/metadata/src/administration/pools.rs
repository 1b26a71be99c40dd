//! Administration of pools.

use rockpool_proto::cluster::v1::{self as wire, subject_change_request::Change};
use rockpool_proto::{DeviceId, PoolId};
use rockpool_types::Value;

use super::common::{self, Listing};
use crate::database::{Backend, DbError, Row, Tx, count, uuid};
use crate::meta::restrictions::{self, Quota, Subject};
use crate::meta::{convert, ledgers, membership, pools, presence};

/// The number of ledger commits that one transaction deletes.
const COMMITS_PER_BATCH: u64 = 2_000;

struct PoolListing;

impl Listing for PoolListing {
    type Summary = wire::PoolSummary;
    // A creator chooses a pool's id, so even the lowest id may be in use. The cursor is therefore inclusive.
    const BATCH_QUERY: &'static str =
        "SELECT pool_id, name FROM meta.pools WHERE pool_id >= $1 ORDER BY pool_id LIMIT $2";

    fn parse_cursor(text: &str) -> Result<Value, DbError> {
        let first = if text.is_empty() { Some([0; 16]) } else { common::parse_id(text) };
        first.map(|id| uuid(&id)).ok_or_else(|| common::invalid("that is no cursor of a list of pools; start again"))
    }

    fn cursor(row: &Row) -> Result<String, DbError> {
        let next = u128::from_be_bytes(row.uuid(0)?).checked_add(1);
        Ok(next.map(|next| format!("{next:032x}")).unwrap_or_default())
    }

    fn subject_and_names(row: &Row) -> Result<Option<(Subject, Vec<&str>)>, DbError> {
        Ok(Some((Subject::Pool(PoolId(row.uuid(0)?)), vec![row.text(1)?])))
    }

    fn summarize(tx: &mut Tx<'_>, row: &Row) -> Result<wire::PoolSummary, DbError> {
        summary(tx, PoolId(row.uuid(0)?))
    }
}

/// Returns one page of the pools, ordered by id.
pub async fn list_pools(database: &dyn Backend, request: &wire::SubjectListRequest) -> Result<wire::PoolPage, DbError> {
    let (pools, next) = common::list::<PoolListing>(database, request).await?;
    Ok(wire::PoolPage { pools, next })
}

/// Describes the pool with this id or unique name.
pub async fn show_pool(database: &dyn Backend, name: &str) -> Result<wire::PoolDetails, DbError> {
    database.transaction(|tx| find(tx, name).and_then(|pool| details(tx, pool))).await
}

/// Changes the pool with this id or unique name, and describes it afterwards.
pub async fn change_pool(database: &dyn Backend, name: &str, change: &Change) -> Result<wire::PoolDetails, DbError> {
    // A lookup by name scans the table. In the writing transaction it would conflict with a change to any pool.
    let pool = database.transaction(|tx| find(tx, name)).await?;
    if matches!(change, Change::Delete(_)) {
        common::delete(database, |tx| apply(tx, pool, change), |tx| continue_deleting(tx, pool)).await?;
    } else {
        database.transaction(|tx| apply(tx, pool, change)).await?;
    }
    database.transaction(|tx| details(tx, pool)).await
}

fn apply(tx: &mut Tx<'_>, pool: PoolId, change: &Change) -> Result<(), DbError> {
    let subject = Subject::Pool(pool);
    if !matches!(change, Change::Delete(_)) {
        common::must_not_be_deleted(tx, subject)?;
    }
    match change {
        Change::Resume(_) => return restrictions::lift(tx, subject),
        Change::SetQuotas(changes) => return common::set_quotas(tx, subject, changes),
        Change::EndSessions(_) => return Err(common::invalid("a pool has no sessions; suspend it instead")),
        Change::Suspend(reason) => common::suspend(tx, subject, reason)?,
        Change::Delete(_) => restrictions::restrict(tx, subject, true, "")?,
    }
    for row in tx.query("SELECT device_id FROM meta.presence WHERE pool_id = $1", &[uuid(&pool.0)])? {
        presence::withdraw(tx, DeviceId(row.uuid(0)?), |_| true)?;
    }
    Ok(())
}

/// Deletes the members and one batch of commits, or the pool once few are left. Returns whether there is more to do.
fn continue_deleting(tx: &mut Tx<'_>, pool: PoolId) -> Result<bool, DbError> {
    tx.execute("DELETE FROM meta.members WHERE pool_id = $1", &[uuid(&pool.0)])?;
    let kept = ledgers::last_epoch(tx, pool)?.0.saturating_sub(COMMITS_PER_BATCH);
    if kept > 0 {
        tx.execute("DELETE FROM meta.commits WHERE pool_id = $1 AND epoch > $2", &[uuid(&pool.0), count(kept)])?;
        return Ok(true);
    }
    tx.execute("DELETE FROM meta.reports WHERE pool_id = $1", &[uuid(&pool.0)])?;
    membership::delete_pool(tx, pool).map(|()| false)
}

/// Looks up a pool. An id comes first, because a user can choose a name that spells another pool's id.
fn find(tx: &mut Tx<'_>, name: &str) -> Result<PoolId, DbError> {
    if let Some(pool) = common::parse_id(name).map(PoolId)
        && (name_and_creation(tx, pool)?.is_some() || restrictions::restriction(tx, Subject::Pool(pool))?.is_some())
    {
        return Ok(pool);
    }
    let advice = "find its id with `rockpool-node pools list --search TEXT`";
    match &tx.query("SELECT pool_id FROM meta.pools WHERE name = $1 LIMIT 2", &[Value::text(name.trim())])?[..] {
        [row] => row.uuid(0).map(PoolId),
        [] => Err(common::not_found(tx, "pool", &format!("no pool has that name or id; {advice}"))?),
        _ => Err(common::invalid(format!("several pools have that name; {advice}"))),
    }
}

fn name_and_creation(tx: &mut Tx<'_>, pool: PoolId) -> Result<Option<(String, i64)>, DbError> {
    let row = tx.query_opt("SELECT name, created_at FROM meta.pools WHERE pool_id = $1", &[uuid(&pool.0)])?;
    row.map(|row| Ok((row.text(0)?.to_owned(), row.time_us(1)?))).transpose()
}

fn summary(tx: &mut Tx<'_>, pool: PoolId) -> Result<wire::PoolSummary, DbError> {
    let (name, created_at_us) = name_and_creation(tx, pool)?.unwrap_or_default();
    let present = tx.query_one("SELECT count(*) FROM meta.presence WHERE pool_id = $1", &[uuid(&pool.0)])?;
    Ok(wire::PoolSummary {
        pool_id: convert::id(&pool.0),
        name,
        created_at_us,
        members: pools::member_count(tx, pool)?,
        devices_present: present.count(0)?,
        restriction: common::restriction(tx, Subject::Pool(pool))?,
    })
}

fn details(tx: &mut Tx<'_>, id: PoolId) -> Result<wire::PoolDetails, DbError> {
    let pool = summary(tx, id)?;
    let sql = "SELECT a.account_id, a.login_name, m.role FROM meta.members m \
               JOIN meta.accounts a ON a.account_id = m.account_id WHERE m.pool_id = $1 ORDER BY m.joined_at, m.account_id";
    let members = common::memberships(&tx.query(sql, &[uuid(&id.0)])?)?;
    let quotas = vec![common::quota_usage(tx, Subject::Pool(id), Quota::Members, pool.members)?];
    Ok(wire::PoolDetails { pool: Some(pool), members, quotas })
}
