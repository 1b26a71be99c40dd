//! Deletes the pictures and push subscriptions that outlived their owners.
//!
//! During an upgrade, a node of an earlier release deletes accounts and pools, and revokes devices, without knowing these
//! tables.

use rockpool_proto::{AccountId, DeviceId, PoolId};

use super::pictures::{self, PictureOf};
use super::push_subscriptions;
use crate::database::{Backend, DbError, Tx, uuid};

/// Deletes the rows of an id, if its owner is gone.
type DeleteIfOrphaned = fn(&mut Tx<'_>, [u8; 16]) -> Result<(), DbError>;

/// For each kind of row: the query for a batch of ids after `$1`, and what to do with each.
const RULES: [(&str, DeleteIfOrphaned); 3] = [
    (
        "SELECT subject FROM meta.picture_hashes WHERE kind = 'account' AND subject > $1 ORDER BY subject LIMIT 100",
        check_account,
    ),
    (
        "SELECT subject FROM meta.picture_hashes WHERE kind = 'pool' AND subject > $1 ORDER BY subject LIMIT 100",
        check_pool,
    ),
    ("SELECT device_id FROM meta.push_subscriptions WHERE device_id > $1 ORDER BY device_id LIMIT 100", check_device),
];

pub(super) async fn sweep(database: &dyn Backend) -> Result<(), DbError> {
    for (find, check) in RULES {
        let mut next = Some([0; 16]);
        while let Some(after) = next {
            next = database.transaction(|tx| sweep_batch(tx, find, check, after)).await?;
        }
    }
    Ok(())
}

/// Checks one batch of ids, and returns the last.
fn sweep_batch(
    tx: &mut Tx<'_>,
    find: &'static str,
    check: DeleteIfOrphaned,
    after: [u8; 16],
) -> Result<Option<[u8; 16]>, DbError> {
    let rows = tx.query(find, &[uuid(&after)])?;
    for row in &rows {
        check(tx, row.uuid(0)?)?;
    }
    rows.last().map(|row| row.uuid(0)).transpose()
}

fn is_closed(tx: &mut Tx<'_>, account: [u8; 16]) -> Result<bool, DbError> {
    let sql = "SELECT account_id FROM meta.accounts WHERE account_id = $1 AND login_name <> '(deleted)'";
    Ok(tx.query_opt(sql, &[uuid(&account)])?.is_none())
}

fn check_account(tx: &mut Tx<'_>, id: [u8; 16]) -> Result<(), DbError> {
    if is_closed(tx, id)? { pictures::delete(tx, PictureOf::Account(AccountId(id))) } else { Ok(()) }
}

fn check_pool(tx: &mut Tx<'_>, id: [u8; 16]) -> Result<(), DbError> {
    let is_gone = tx.query_opt("SELECT pool_id FROM meta.pools WHERE pool_id = $1", &[uuid(&id)])?.is_none();
    if is_gone { pictures::delete(tx, PictureOf::Pool(PoolId(id))) } else { Ok(()) }
}

fn check_device(tx: &mut Tx<'_>, id: [u8; 16]) -> Result<(), DbError> {
    let sql = "SELECT account_id FROM meta.devices WHERE device_id = $1 AND revoked_at IS NULL";
    let is_gone = match tx.query_opt(sql, &[uuid(&id)])? {
        Some(device) => is_closed(tx, device.uuid(0)?)?,
        None => true,
    };
    if is_gone { push_subscriptions::forget_device(tx, DeviceId(id)) } else { Ok(()) }
}
