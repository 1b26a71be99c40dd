//! SQL queries on accounts and their devices, shared by several services.

use rockpool_proto::limits::{DEVICES_PER_ACCOUNT_EVER_MAX, DEVICES_PER_ACCOUNT_MAX};
use rockpool_proto::{AccountId, DeviceId, PoolId};
use rockpool_types::Value;

use super::compat::unsigned_keys;
use super::exchange_keys;
use super::model::{Account, AccountKind, Device, DeviceKind, KeyRecord};
use super::passwords::{PASSWORD_ALGORITHM, PasswordHash};
use super::pictures::{self, PictureOf};
use super::restrictions::{self, Quota, Subject};
use super::secrets::DeviceProof;
use super::validate::LoginName;
use super::words::Word;
use crate::database::{DbError, Refusal, RefusalKind, Row, Tx, time, uuid};

/// The column list that [`device_from_row`] expects, from `meta.devices d` joined with `key_of_device!`.
macro_rules! device_columns {
    () => {
        "d.device_id, d.account_id, d.name, d.kind, d.signing_key, d.created_at, d.revoked_at, d.last_seen_at, \
         k.number, coalesce(k.exchange_key, d.exchange_key), k.signature"
    };
}
pub(super) use device_columns;

/// SQL fragment that joins each device `d` with its newest exchange key.
macro_rules! key_of_device {
    () => {
        " LEFT JOIN meta.exchange_keys k ON k.device_id = d.device_id AND k.number = d.key_number "
    };
}
pub(super) use key_of_device;

/// Decodes a device from a row of `device_columns`.
pub fn device_from_row(row: &Row) -> Result<Device, DbError> {
    Ok(Device {
        id: DeviceId(row.uuid(0)?),
        account: AccountId(row.uuid(1)?),
        name: row.text(2)?.to_owned(),
        kind: DeviceKind::from_column(row, 3)?,
        signing_key: row.array(4)?,
        created_at_us: row.time_us(5)?,
        revoked_at_us: row.time_us_opt(6)?,
        last_seen_us: row.time_us_opt(7)?,
        suspended_until_us: None,
        key_record: match row.value(8)?.is_null() {
            true => unsigned_keys::from_column(row, 9)?,
            false => Some(KeyRecord { number: row.count(8)?, exchange_key: row.array(9)?, signature: row.array(10)? }),
        },
    })
}

/// The column list that [`account_from_row`] expects, from `meta.accounts a`.
macro_rules! account_columns {
    () => {
        "a.account_id, a.login_name, a.display_name, a.kind, a.expires_at"
    };
}
pub(super) use account_columns;

/// Decodes an account from a row that begins with `account_columns`.
pub fn account_from_row(row: &Row) -> Result<Account, DbError> {
    Ok(Account {
        id: AccountId(row.uuid(0)?),
        login_name: row.text(1)?.to_owned(),
        display_name: row.text(2)?.to_owned(),
        kind: AccountKind::from_column(row, 3)?,
        expires_us: row.time_us_opt(4)?,
    })
}

/// Loads an account that must exist.
pub fn account(tx: &mut Tx<'_>, id: AccountId) -> Result<Account, DbError> {
    let sql = concat!("SELECT ", account_columns!(), " FROM meta.accounts a WHERE a.account_id = $1");
    account_from_row(&tx.query_one(sql, &[uuid(id.as_bytes())])?)
}

/// Returns false for an account that is suspended, deleted or expired. Whatever acts for an account without a call from
/// it, or waits for one, must ask this.
pub(crate) fn is_active(tx: &mut Tx<'_>, id: AccountId) -> Result<bool, DbError> {
    match must_not_have_expired(tx, id) {
        Err(DbError::Refused(_)) => Ok(false),
        checked => checked.map(|_| true),
    }
}

/// Refuses an account that has expired or is suspended. Otherwise returns its expiry time, if it has one.
pub fn must_not_have_expired(tx: &mut Tx<'_>, id: AccountId) -> Result<Option<i64>, DbError> {
    restrictions::must_be_unrestricted(tx, Subject::Account(id))?;
    let row = tx.query_one("SELECT expires_at FROM meta.accounts WHERE account_id = $1", &[uuid(id.as_bytes())])?;
    let expires_us = row.time_us_opt(0)?;
    if expires_us.is_some_and(|expires_us| expires_us <= tx.now_us()) {
        let text = "This guest account had a time limit, and that is over. To come back, start as a new device (another \
                    --home), and there join with a new invite or sign up.";
        return Err(Refusal::new(RefusalKind::Forbidden, text).into());
    }
    Ok(expires_us)
}

/// Looks up an account's id and password hash by login name.
pub(crate) fn account_to_log_in(
    tx: &mut Tx<'_>,
    login: &LoginName,
) -> Result<Option<(AccountId, PasswordHash)>, DbError> {
    let row = tx.query_opt(
        "SELECT c.memory_kib, c.passes, c.salt, c.hash, a.account_id \
         FROM meta.accounts a JOIN meta.credentials c ON c.account_id = a.account_id WHERE a.login_key = $1",
        &[Value::text(&login.key)],
    )?;
    row.map(|row| Ok((AccountId(row.uuid(4)?), hash_from_row(&row)?))).transpose()
}

/// Returns an account's password hash, or `None` if it has no password, as after being closed.
pub(crate) fn read_password_hash(tx: &mut Tx<'_>, id: AccountId) -> Result<Option<PasswordHash>, DbError> {
    let sql = "SELECT memory_kib, passes, salt, hash FROM meta.credentials WHERE account_id = $1";
    tx.query_opt(sql, &[uuid(id.as_bytes())])?.as_ref().map(hash_from_row).transpose()
}

fn hash_from_row(row: &Row) -> Result<PasswordHash, DbError> {
    let cost = |column| -> Result<u32, DbError> {
        u32::try_from(row.int(column)?).map_err(|_| DbError::Fatal("a password's cost is out of range".into()))
    };
    Ok(PasswordHash {
        memory_kib: cost(0)?,
        passes: cost(1)?,
        salt: row.bytes(2)?.to_vec(),
        hash: row.bytes(3)?.to_vec(),
    })
}

/// Sets or replaces an account's password hash.
pub(crate) fn set_password(tx: &mut Tx<'_>, id: AccountId, password: &PasswordHash) -> Result<(), DbError> {
    let cost = |number: u32| Value::Int4(i32::try_from(number).unwrap_or(i32::MAX));
    // After a restore the latest password wins, so the dates must rise whatever the clock does.
    let earliest_us = super::session_tickets::password_changed_at_us(tx, id)?.map_or(0, |us| us.saturating_add(1));
    let now = time(tx.now_us().max(earliest_us));
    tx.execute(
        "INSERT INTO meta.credentials (account_id, algorithm, memory_kib, passes, salt, hash, changed_at) \
         VALUES ($1, $2, $3, $4, $5, $6, $7) ON CONFLICT (account_id) DO UPDATE SET algorithm = excluded.algorithm, \
         memory_kib = excluded.memory_kib, passes = excluded.passes, salt = excluded.salt, hash = excluded.hash, \
         changed_at = excluded.changed_at",
        &[
            uuid(id.as_bytes()),
            Value::text(PASSWORD_ALGORITHM),
            cost(password.memory_kib),
            cost(password.passes),
            Value::bytes(&password.salt),
            Value::bytes(&password.hash),
            now,
        ],
    )?;
    Ok(())
}

/// Refuses a login name that is in use or belonged to a closed account.
pub(super) fn must_be_unused_login(tx: &mut Tx<'_>, login: &LoginName) -> Result<(), DbError> {
    let sql = "SELECT account_id FROM meta.accounts WHERE login_key = $1";
    let taken = match tx.query_opt(sql, &[Value::text(&login.key)])? {
        Some(row) => Some(row),
        None => tx.query_opt(sql, &[Value::text(closed_account_login_key(&login.key))])?,
    };
    if taken.is_some() {
        let text = format!("The login name {} is taken. Choose another, or log in if it is yours.", login.name);
        return Err(Refusal::new(RefusalKind::AlreadyExists, text).into());
    }
    Ok(())
}

/// Creates an account with its password.
pub(crate) fn insert_account(
    tx: &mut Tx<'_>,
    id: AccountId,
    login: &LoginName,
    display_name: &str,
    password: &PasswordHash,
) -> Result<(), DbError> {
    must_be_unused_login(tx, login)?;
    let now = time(tx.now_us());
    tx.execute(
        "INSERT INTO meta.accounts (account_id, login_name, login_key, display_name, created_at) \
         VALUES ($1, $2, $3, $4, $5)",
        &[uuid(id.as_bytes()), Value::text(&login.name), Value::text(&login.key), Value::text(display_name), now],
    )?;
    set_password(tx, id, password)
}

/// Looks up a device by id, regardless of its owner.
pub fn device(tx: &mut Tx<'_>, id: DeviceId) -> Result<Option<Device>, DbError> {
    let sql = concat!("SELECT ", device_columns!(), " FROM meta.devices d", key_of_device!(), "WHERE d.device_id = $1");
    tx.query_opt(sql, &[uuid(id.as_bytes())])?.as_ref().map(device_from_row).transpose()
}

/// Loads a device, or returns NOT_FOUND if it does not belong to `owner`.
pub fn own_device(tx: &mut Tx<'_>, owner: AccountId, id: DeviceId) -> Result<Device, DbError> {
    device(tx, id)?.filter(|device| device.account == owner).ok_or_else(|| {
        let text = "Your account has no such device. List your devices to see which there are.";
        Refusal::new(RefusalKind::NotFound, text).into()
    })
}

/// Refuses a device that was revoked after its call was authenticated, in an earlier transaction.
pub(crate) fn must_not_be_revoked(tx: &mut Tx<'_>, owner: AccountId, id: DeviceId) -> Result<(), DbError> {
    match own_device(tx, owner, id)?.revoked_at_us {
        Some(_) => Err(Refusal::new(RefusalKind::Unauthenticated, "This device was revoked.").into()),
        None => Ok(()),
    }
}

/// Lists an account's devices, oldest first.
pub fn devices(tx: &mut Tx<'_>, owner: AccountId) -> Result<Vec<Device>, DbError> {
    let sql = concat!(
        "SELECT ",
        device_columns!(),
        " FROM meta.devices d",
        key_of_device!(),
        "WHERE d.account_id = $1 ORDER BY d.created_at, d.device_id"
    );
    tx.query(sql, &[uuid(owner.as_bytes())])?.iter().map(device_from_row).collect()
}

/// Registers a device that has proved possession of its key. A known device keeps its name. Also returns the pools
/// whose members must be notified.
pub fn admit_device(
    tx: &mut Tx<'_>,
    owner: AccountId,
    proof: &DeviceProof,
    name: &str,
    kind: DeviceKind,
) -> Result<(Device, Vec<PoolId>), DbError> {
    let now_us = tx.now_us();
    if let Some(known) = device(tx, proof.id)? {
        let refused = |kind, text| Err(Refusal::new(kind, text).into());
        if known.account != owner {
            let text =
                "This device key belongs to another account. Start as a new device (another --home) for this one.";
            return refused(RefusalKind::FailedPrecondition, text);
        }
        if known.revoked_at_us.is_some() {
            let text = "This device was revoked and stays so. Log in with a new device key.";
            return refused(RefusalKind::Forbidden, text);
        }
        // The placeholder of a device that a restore has lost has no name yet.
        let name = if known.last_seen_us.is_none() { name.to_owned() } else { known.name.clone() };
        tx.execute(
            "UPDATE meta.devices SET last_seen_at = $2, name = $3 WHERE device_id = $1",
            &[uuid(proof.id.as_bytes()), time(now_us), Value::text(&name)],
        )?;
        let key_record =
            Some(exchange_keys::store_key_record(tx, proof.id, known.key_record.clone(), &proof.key_record)?);
        let news = if known.key_record == key_record { Vec::new() } else { touch_pools(tx, owner)? };
        return Ok((Device { name, key_record, last_seen_us: Some(now_us), ..known }, news));
    }
    let ever = tx.query_one(
        "SELECT count(*), count(revoked_at) FROM meta.devices WHERE account_id = $1",
        &[uuid(owner.as_bytes())],
    )?;
    let (ever, revoked) = (ever.count(0)?, ever.count(1)?);
    restrictions::must_be_below_quota(tx, Subject::Account(owner), Quota::Devices, ever - revoked)?;
    if ever - revoked >= DEVICES_PER_ACCOUNT_MAX as u64 {
        let text = format!("This account has {DEVICES_PER_ACCOUNT_MAX} devices, which is the most. Revoke one first.");
        return Err(Refusal::new(RefusalKind::Exhausted, text).into());
    }
    if ever >= DEVICES_PER_ACCOUNT_EVER_MAX as u64 {
        let text = format!(
            "This account has had {DEVICES_PER_ACCOUNT_EVER_MAX} devices, which is the most: its pools keep the keys of \
             revoked ones as well. Log in from one of its devices, or sign up for another account."
        );
        return Err(Refusal::new(RefusalKind::Exhausted, text).into());
    }
    tx.execute(
        "INSERT INTO meta.devices (device_id, account_id, name, kind, signing_key, created_at, last_seen_at) \
         VALUES ($1, $2, $3, $4, $5, $6, $6)",
        &[
            uuid(proof.id.as_bytes()),
            uuid(owner.as_bytes()),
            Value::text(name),
            Value::text(kind.as_str()),
            Value::bytes(proof.signing_key),
            time(now_us),
        ],
    )?;
    let device = Device {
        id: proof.id,
        account: owner,
        name: name.to_owned(),
        kind,
        signing_key: proof.signing_key,
        key_record: Some(exchange_keys::store_key_record(tx, proof.id, None, &proof.key_record)?),
        created_at_us: now_us,
        revoked_at_us: None,
        suspended_until_us: None,
        last_seen_us: Some(now_us),
    };
    Ok((device, touch_pools(tx, owner)?))
}

/// Closes an account that has left all pools. It can no longer log in, and its login name is never reused. Its devices'
/// keys and names remain, for members who still have its messages.
pub(crate) fn close_account(tx: &mut Tx<'_>, id: AccountId) -> Result<(), DbError> {
    super::stored_messages::forget_account(tx, id)?;
    super::mailbox::forget_account(tx, id)?;
    super::push_subscriptions::forget_account(tx, id)?;
    let key = [uuid(id.as_bytes())];
    let login_key = tx.query_one("SELECT login_key FROM meta.accounts WHERE account_id = $1", &key)?;
    let [account] = key.clone();
    tx.execute(
        "UPDATE meta.accounts SET login_name = '(deleted)', login_key = $2, expires_at = $3 WHERE account_id = $1",
        &[account.clone(), Value::text(closed_account_login_key(login_key.text(0)?)), time(tx.now_us())],
    )?;
    pictures::delete(tx, PictureOf::Account(id))?;
    tx.execute("DELETE FROM meta.account_keys WHERE account_id = $1", &key)?;
    tx.execute("DELETE FROM meta.passkeys WHERE account_id = $1", &key)?;
    tx.execute("DELETE FROM meta.credentials WHERE account_id = $1", &key)?;
    tx.execute("DELETE FROM meta.secret_shares WHERE account_id = $1", &key)?;
    tx.execute("DELETE FROM meta.secret_generations WHERE account_id = $1", &key)?;
    let now = time(tx.now_us());
    tx.execute(
        "UPDATE meta.sessions SET ended_at = $2, end_reason = 'closed' WHERE account_id = $1 AND ended_at IS NULL",
        &[account.clone(), now.clone()],
    )?;
    tx.execute("UPDATE meta.sessions SET network = NULL WHERE account_id = $1", &key)?;
    tx.execute(
        "UPDATE meta.devices SET revoked_at = $2 WHERE account_id = $1 AND revoked_at IS NULL",
        &[account, now],
    )?;
    Ok(())
}

/// Returns whether an account was deleted, by its owner or by the operator.
pub(crate) fn is_closed(tx: &mut Tx<'_>, id: AccountId) -> Result<bool, DbError> {
    let row = tx.query_one("SELECT login_key FROM meta.accounts WHERE account_id = $1", &[uuid(id.as_bytes())])?;
    row.text(0).map(is_closed_login_key)
}

pub(crate) fn is_closed_login_key(login_key: &str) -> bool {
    login_key.starts_with("closed ")
}

/// Returns the hashed key that reserves a closed account's login name. It contains a space, so it cannot collide with a
/// real login name.
fn closed_account_login_key(login_key: &str) -> String {
    format!(
        "closed {}",
        blake3::Hash::from(blake3::derive_key("rockpool 2026 closed login name v1", login_key.as_bytes()))
    )
}

/// Lists the pools that an account belongs to.
pub(crate) fn list_account_pools(tx: &mut Tx<'_>, account: AccountId) -> Result<Vec<PoolId>, DbError> {
    let rows = tx.query("SELECT pool_id FROM meta.members WHERE account_id = $1", &[uuid(account.as_bytes())])?;
    rows.iter().map(|row| row.uuid(0).map(PoolId)).collect()
}

/// Marks all of an account's pools as changed, and returns them. Each pool's coordinator notices by its next heartbeat.
pub fn touch_pools(tx: &mut Tx<'_>, account: AccountId) -> Result<Vec<PoolId>, DbError> {
    let pools = list_account_pools(tx, account)?;
    for pool in &pools {
        touch_pool(tx, *pool)?;
    }
    Ok(pools)
}

/// Increments and returns a pool's change number, or returns 0 if the pool does not exist.
pub fn touch_pool(tx: &mut Tx<'_>, pool: PoolId) -> Result<u64, DbError> {
    super::pool_changes::mark(tx, pool)?;
    let sql = "UPDATE meta.pools SET change_number = change_number + 1 WHERE pool_id = $1 RETURNING change_number";
    tx.query_opt(sql, &[uuid(pool.as_bytes())])?.map_or(Ok(0), |row| row.count(0))
}
