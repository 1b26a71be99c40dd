//! Guests: accounts without a password, which end by themselves unless they become a person's.
//!
//! From its expiry on an account is refused wherever it shows a token. `meta.guests` lists those that are still to be taken
//! out of their pools then.

use std::time::Duration;

use rockpool_proto::AccountId;
use rockpool_sql::Value;

use super::model::AccountKind;
use super::passwords::PasswordHash;
use super::validate::LoginName;
use super::{accounts, membership};
use crate::database::{Database, DbError, Refusal, RefusalKind, Tx, time, uuid};

/// Adds a guest. Its login name is made up, and only tells it from others in lists.
pub(crate) fn insert(tx: &mut Tx<'_>, id: AccountId, display_name: &str, stay: Duration) -> Result<(), DbError> {
    let name = format!("guest-{}", hex::encode(&id.0[..4]));
    let expires = time(tx.now_us().saturating_add(i64::try_from(stay.as_micros()).unwrap_or(i64::MAX)));
    accounts::must_be_free(tx, &LoginName { name: name.clone(), key: name.clone() })?;
    tx.execute(
        "INSERT INTO meta.accounts (account_id, login_name, login_key, display_name, created_at, kind, expires_at) \
         VALUES ($1, $2, $2, $3, $4, 'guest', $5)",
        &[uuid(&id.0), Value::text(name), Value::text(display_name), time(tx.now_us()), expires.clone()],
    )?;
    tx.execute("INSERT INTO meta.guests (account_id, expires_at) VALUES ($1, $2)", &[uuid(&id.0), expires]).map(drop)
}

/// Whether an account is a guest's.
pub(crate) fn is_guest(tx: &mut Tx<'_>, id: AccountId) -> Result<bool, DbError> {
    Ok(accounts::account(tx, id)?.kind == AccountKind::Guest)
}

/// Refuses a guest.
pub(crate) fn must_be_person(tx: &mut Tx<'_>, id: AccountId) -> Result<(), DbError> {
    if is_guest(tx, id)? {
        let text = "A guest can't do that. Sign up first: you keep this device and your pools.";
        return Err(Refusal::new(RefusalKind::Forbidden, text).into());
    }
    Ok(())
}

/// Makes a guest's account a person's.
pub(crate) fn upgrade(
    tx: &mut Tx<'_>,
    id: AccountId,
    login: &LoginName,
    password: &PasswordHash,
) -> Result<(), DbError> {
    accounts::must_not_have_expired(tx, id)?;
    if !unlist(tx, id)? {
        return Err(Refusal::new(RefusalKind::FailedPrecondition, "You have an account already.").into());
    }
    accounts::must_be_free(tx, login)?;
    tx.execute(
        "UPDATE meta.accounts SET login_name = $2, login_key = $3, kind = 'person', expires_at = NULL WHERE account_id = $1",
        &[uuid(&id.0), Value::text(&login.name), Value::text(&login.key)],
    )?;
    accounts::set_password(tx, id, password)
}

fn unlist(tx: &mut Tx<'_>, id: AccountId) -> Result<bool, DbError> {
    Ok(tx.execute("DELETE FROM meta.guests WHERE account_id = $1", &[uuid(&id.0)])? > 0)
}

/// Takes guests whose time is over out of their pools; rooms notice by the change number. Several nodes may do so at once.
pub async fn see_off(database: &Database) -> Result<(), DbError> {
    while database.transaction(see_one_off).await? {}
    Ok(())
}

fn see_one_off(tx: &mut Tx<'_>) -> Result<bool, DbError> {
    let sql = "SELECT account_id FROM meta.guests WHERE expires_at <= $1 LIMIT 1";
    let Some(row) = tx.query_opt(sql, &[time(tx.now_us())])? else { return Ok(false) };
    let guest = AccountId(row.uuid(0)?);
    for pool in accounts::pools(tx, guest)? {
        membership::end(tx, pool, guest, None)?;
    }
    unlist(tx, guest)
}
