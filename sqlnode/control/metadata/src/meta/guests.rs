//! Guest accounts, which have no password and expire unless they are upgraded to full accounts.
//!
//! An expired account's tokens are refused everywhere. `meta.guests` lists the guests that must be removed from their
//! pools when they expire.

use std::time::Duration;

use rockpool_proto::AccountId;
use rockpool_types::Value;

use super::model::AccountKind;
use super::passwords::PasswordHash;
use super::validate::LoginName;
use super::{accounts, membership};
use crate::database::{Backend, DbError, Refusal, RefusalKind, Tx, time, uuid};

#[doc(hidden)]
pub use crate::aliases::guests::*;

/// Creates a guest account. Its login name is generated, and only serves to distinguish it in lists.
pub(crate) fn insert_guest(tx: &mut Tx<'_>, id: AccountId, display_name: &str, stay: Duration) -> Result<(), DbError> {
    let name = format!("guest-{}", hex::encode(&id.0[..4]));
    let expires = time(tx.now_us().saturating_add(i64::try_from(stay.as_micros()).unwrap_or(i64::MAX)));
    accounts::must_be_unused_login(tx, &LoginName { name: name.clone(), key: name.clone() })?;
    tx.execute(
        "INSERT INTO meta.accounts (account_id, login_name, login_key, display_name, created_at, kind, expires_at) \
         VALUES ($1, $2, $2, $3, $4, 'guest', $5)",
        &[uuid(&id.0), Value::text(name), Value::text(display_name), time(tx.now_us()), expires.clone()],
    )?;
    tx.execute("INSERT INTO meta.guests (account_id, expires_at) VALUES ($1, $2)", &[uuid(&id.0), expires]).map(drop)
}

/// Returns whether an account is a guest account.
pub(crate) fn is_guest(tx: &mut Tx<'_>, id: AccountId) -> Result<bool, DbError> {
    Ok(accounts::account(tx, id)?.kind == AccountKind::Guest)
}

/// Refuses the request if the account is a guest account.
pub(crate) fn must_not_be_guest(tx: &mut Tx<'_>, id: AccountId) -> Result<(), DbError> {
    if is_guest(tx, id)? {
        let text = "A guest can't do that. Sign up first: you keep this device and your pools.";
        return Err(Refusal::new(RefusalKind::Forbidden, text).into());
    }
    Ok(())
}

/// Upgrades a guest account to a full account with a login name and password.
pub(crate) fn upgrade_to_full_account(
    tx: &mut Tx<'_>,
    id: AccountId,
    login: &LoginName,
    password: &PasswordHash,
) -> Result<(), DbError> {
    accounts::must_not_have_expired(tx, id)?;
    if !delete_guest_row(tx, id)? {
        return Err(Refusal::new(RefusalKind::FailedPrecondition, "You have an account already.").into());
    }
    accounts::must_be_unused_login(tx, login)?;
    tx.execute(
        "UPDATE meta.accounts SET login_name = $2, login_key = $3, kind = 'person', expires_at = NULL WHERE account_id = $1",
        &[uuid(&id.0), Value::text(&login.name), Value::text(&login.key)],
    )?;
    accounts::set_password(tx, id, password)
}

fn delete_guest_row(tx: &mut Tx<'_>, id: AccountId) -> Result<bool, DbError> {
    Ok(tx.execute("DELETE FROM meta.guests WHERE account_id = $1", &[uuid(&id.0)])? > 0)
}

/// Removes expired guests from their pools; coordinators notice by the change number. Safe to run on several nodes at
/// once.
pub async fn remove_expired(database: &dyn Backend) -> Result<(), DbError> {
    while database.transaction(remove_one_expired).await? {}
    Ok(())
}

fn remove_one_expired(tx: &mut Tx<'_>) -> Result<bool, DbError> {
    if tx.holds_deletions() {
        return Ok(false);
    }
    let sql = "SELECT account_id FROM meta.guests WHERE expires_at <= $1 LIMIT 1";
    let Some(row) = tx.query_opt(sql, &[time(tx.expiry_us())])? else { return Ok(false) };
    let guest = AccountId(row.uuid(0)?);
    for pool in accounts::list_account_pools(tx, guest)? {
        membership::end(tx, pool, guest, None)?;
    }
    delete_guest_row(tx, guest)
}
