//! An account's wait after a restore. The restore may have let a revoked device back in, so nothing that would outlast
//! its revocation is allowed until the devices that may know of one have connected.

use std::collections::BTreeSet;

use rockpool_proto::AccountId;
use rockpool_proto::limits::RECOVERY_WAIT_SECONDS;

use super::ledgers::LedgerCache;
use super::restore::Restore;
use super::{accounts, membership, recovery_wait, restore};
use crate::database::{DbError, Refusal, RefusalKind, Tx, uuid};

/// The accounts from before the latest restore, except those whose owner has used the recovery key since.
pub(super) const TABLES: &[&str] = &["CREATE TABLE IF NOT EXISTS meta.restored_accounts (account_id uuid PRIMARY KEY)"];

pub(super) fn begin(tx: &mut Tx<'_>, account: AccountId) -> Result<(), DbError> {
    let sql = "INSERT INTO meta.restored_accounts (account_id) VALUES ($1) ON CONFLICT DO NOTHING";
    tx.execute(sql, &[uuid(&account.0)]).map(drop)
}

/// Begins the waits of one batch of accounts, and returns its last. A guest has no second device.
pub(super) fn begin_after(tx: &mut Tx<'_>, after: AccountId) -> Result<Option<AccountId>, DbError> {
    let sql =
        "SELECT account_id FROM meta.accounts WHERE account_id > $1 AND kind <> 'guest' ORDER BY account_id LIMIT 1000";
    let mut last = None;
    for row in tx.query(sql, &[uuid(&after.0)])? {
        begin(tx, *last.insert(AccountId(row.uuid(0)?)))?;
    }
    Ok(last)
}

pub(crate) fn end(tx: &mut Tx<'_>, account: AccountId) -> Result<(), DbError> {
    tx.execute("DELETE FROM meta.restored_accounts WHERE account_id = $1", &[uuid(&account.0)]).map(drop)
}

/// Returns the restore after which the account may have to wait.
fn cause(tx: &mut Tx<'_>, account: AccountId) -> Result<Option<Restore>, DbError> {
    let sql = "SELECT account_id FROM meta.restored_accounts WHERE account_id = $1";
    tx.query_opt(sql, &[uuid(&account.0)])?.map_or(Ok(None), |_| restore::latest(tx))
}

/// Names a logged-in device of the account that has not connected since the restore.
fn absent_device(tx: &mut Tx<'_>, restore: Restore, account: AccountId) -> Result<Option<String>, DbError> {
    let Some(id) = recovery_wait::absent_devices(tx, restore, account)?.pop() else { return Ok(None) };
    let (owner, device) = (accounts::account(tx, account)?, accounts::own_device(tx, account, id)?);
    Ok(accounts::is_active(tx, account)?.then(|| format!("{}/{}", owner.login_name, device.name)))
}

/// Starts the timeouts of the account's pools, which a device that has never opened them would wait for without end.
pub(crate) fn start_timeouts(tx: &mut Tx<'_>, account: AccountId) -> Result<(), DbError> {
    if cause(tx, account)?.is_some() {
        for pool in accounts::list_account_pools(tx, account)? {
            recovery_wait::start_timeout(tx, pool)?;
        }
    }
    Ok(())
}

/// Names a device that the account waits for.
pub(crate) fn awaited(tx: &mut Tx<'_>, ledgers: &LedgerCache, account: AccountId) -> Result<Option<String>, DbError> {
    let Some(restore) = cause(tx, account)? else { return Ok(None) };
    let pools = accounts::list_account_pools(tx, account)?;
    for &pool in &pools {
        if recovery_wait::is_on(tx, pool)? {
            let ledger = ledgers.of(tx, pool)?;
            if let Some(mut wait) = recovery_wait::remaining(tx, pool, &ledger)? {
                return Ok(wait.devices.pop());
            }
        }
    }
    if tx.now_us().abs_diff(restore.at_us) > RECOVERY_WAIT_SECONDS * 1_000_000 {
        return Ok(None);
    }
    // This does not rest on the pools' waits, since an owner's revoked device can end those.
    let mut witnesses = BTreeSet::from([account]);
    for pool in pools {
        witnesses.extend(membership::roles(tx, pool)?.into_iter().map(|(member, _)| member));
    }
    witnesses.into_iter().find_map(|witness| absent_device(tx, restore, witness).transpose()).transpose()
}

pub(crate) fn must_be_over(tx: &mut Tx<'_>, ledgers: &LedgerCache, account: AccountId) -> Result<(), DbError> {
    awaited(tx, ledgers, account)?.map_or(Ok(()), |device| Err(waiting_error(&device)))
}

/// Refuses a waiting account only while one of its own devices is missing.
pub(crate) fn must_have_own_devices(tx: &mut Tx<'_>, ledgers: &LedgerCache, account: AccountId) -> Result<(), DbError> {
    if let Some(restore) = cause(tx, account)?
        && let Some(device) = absent_device(tx, restore, account)?
        && awaited(tx, ledgers, account)?.is_some()
    {
        return Err(waiting_error(&device));
    }
    Ok(())
}

fn waiting_error(device: &str) -> DbError {
    let text = format!(
        "The cluster was restored from a backup, and your account waits for devices that may know of a revocation, such \
         as {device}. Try again when they have connected, or in a day. If a device was stolen, use your recovery key."
    );
    Refusal::new(RefusalKind::FailedPrecondition, text).into()
}
