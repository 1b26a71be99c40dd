//! Rebuilds the accounts and devices that a restore has lost, from ledger commits and session tickets.
//!
//! A commit gives only ids, keys and a login name. The resulting *placeholder* account has no password, and the
//! placeholder device has never been seen. They reserve the name until the owner's ticket completes them.

use rockpool_proto::meta::v1::{self as wire, TicketDevice};
use rockpool_proto::{AccountId, DeviceId, PoolId};
use rockpool_types::Value;

use super::model::{Account, AccountKind, DeviceKind};
use super::passwords::PasswordHash;
use super::presence::EndedPresence;
use super::restrictions::Subject;
use super::secrets::device_id;
use super::session_tickets::Ticket;
use super::validate::{self, LoginName};
use super::{accounts, restore, session_tickets, sessions, unlinked_devices};
use crate::database::{DbError, Tx, time, uuid};

/// The number of characters of a taken login name that its replacement starts with.
const REPLACED_NAME_CHARS_MAX: usize = 16;

/// What the caller must finish after returned commits or a ticket were applied to the tables.
#[derive(Default)]
pub(crate) struct Effects {
    /// Devices to revoke in the same transaction, each with the time of its original revocation.
    pub(crate) to_revoke: Vec<(DeviceId, i64)>,
    /// Presences that ended because their account left the pool.
    pub(crate) left: Vec<EndedPresence>,
    /// Presences that ended with their login session.
    pub(crate) logged_out: Vec<EndedPresence>,
    /// Pools whose coordinators must reload their members.
    pub(crate) changed_pools: Vec<PoolId>,
}

fn find_account(tx: &mut Tx<'_>, id: AccountId) -> Result<Option<Account>, DbError> {
    let row = tx.query_opt("SELECT kind FROM meta.accounts WHERE account_id = $1", &[uuid(&id.0)])?;
    row.map(|_| accounts::account(tx, id)).transpose()
}

pub(super) fn account_exists(tx: &mut Tx<'_>, id: AccountId) -> Result<bool, DbError> {
    Ok(find_account(tx, id)?.is_some())
}

/// Creates a placeholder for an account that a ledger names, or makes a guest a full account if the ledger has its
/// login name. `login_name` is `None` for a guest, who stays until `guest_until_us`.
pub(super) fn ensure_account(
    tx: &mut Tx<'_>,
    id: AccountId,
    login_name: Option<&str>,
    guest_until_us: i64,
) -> Result<(), DbError> {
    let known = find_account(tx, id)?;
    let is_upgraded = |known: &Account| known.kind == AccountKind::Guest && login_name.is_some();
    if let Some(known) = &known
        && (!is_upgraded(known) || accounts::is_closed(tx, id)?)
    {
        return Ok(());
    }
    let name = login_name.map_or_else(|| format!("guest-{}", hex::encode(&id.0[..4])), str::to_owned);
    let display_name = known.map(|known| known.display_name);
    put_account(tx, id, &name, display_name.as_deref(), login_name.is_none().then_some(guest_until_us))
}

fn put_account(
    tx: &mut Tx<'_>,
    id: AccountId,
    login_name: &str,
    display_name: Option<&str>,
    guest_until_us: Option<i64>,
) -> Result<(), DbError> {
    let key_of = |name: &str| validate::login_name(name).map_or_else(|_| name.to_lowercase(), |login| login.key);
    restore::suspend_if_listed(tx, Subject::Account(id), |listed| key_of(listed) == key_of(login_name))?;
    let login = free_login_name(tx, id, login_name)?;
    tx.execute(
        "INSERT INTO meta.accounts (account_id, login_name, login_key, display_name, kind, expires_at, created_at) \
         VALUES ($1, $2, $3, $4, $5, $6, $7) ON CONFLICT (account_id) DO UPDATE SET login_name = excluded.login_name, \
         login_key = excluded.login_key, display_name = excluded.display_name, kind = excluded.kind, \
         expires_at = excluded.expires_at",
        &[
            uuid(&id.0),
            Value::text(&login.name),
            Value::text(&login.key),
            Value::text(display_name.unwrap_or(&login.name)),
            Value::text(if guest_until_us.is_some() { "guest" } else { "person" }),
            guest_until_us.map_or(Value::Null, time),
            time(tx.now_us()),
        ],
    )?;
    tx.execute("DELETE FROM meta.guests WHERE account_id = $1", &[uuid(&id.0)])?;
    if let Some(until_us) = guest_until_us {
        tx.execute("INSERT INTO meta.guests (account_id, expires_at) VALUES ($1, $2)", &[uuid(&id.0), time(until_us)])?;
    } else {
        super::account_wait::begin(tx, id)?;
    }
    Ok(())
}

/// Returns `wanted`, or a name with a suffix if another account has taken it since the restore. That account keeps it.
fn free_login_name(tx: &mut Tx<'_>, id: AccountId, wanted: &str) -> Result<LoginName, DbError> {
    // The names in a pool's upgrade commit are the owner's claim, and need not be valid.
    let mut login = validate::login_name(wanted).or_else(|_| validate::login_name("member"))?;
    let base: String = login.name.chars().take(REPLACED_NAME_CHARS_MAX).collect();
    let mut suffix = u32::from(u16::from_be_bytes([id.0[0], id.0[1]]));
    loop {
        let holder =
            tx.query_opt("SELECT account_id FROM meta.accounts WHERE login_key = $1", &[Value::text(&login.key)])?;
        if holder.map(|row| row.uuid(0)).transpose()? == Some(id.0) {
            return Ok(login);
        }
        match accounts::must_be_unused_login(tx, &login) {
            Err(DbError::Refused(_)) => login = validate::login_name(&format!("{base}-{suffix:04x}"))?,
            checked => return checked.map(|()| login),
        }
        suffix += 1;
    }
}

/// Creates a placeholder for a device, unless the device is known.
pub(super) fn ensure_device(
    tx: &mut Tx<'_>,
    account: AccountId,
    signing_key: &[u8; 32],
    kind: DeviceKind,
    created_at_us: i64,
) -> Result<DeviceId, DbError> {
    let id = device_id(signing_key);
    tx.execute(
        "INSERT INTO meta.devices (device_id, account_id, name, kind, signing_key, created_at) \
         VALUES ($1, $2, $3, $4, $5, $6) ON CONFLICT DO NOTHING",
        &[
            uuid(&id.0),
            uuid(&account.0),
            Value::text(hex::encode(&id.0[..4])),
            Value::text(kind.as_str()),
            Value::bytes(signing_key),
            time(created_at_us),
        ],
    )?;
    Ok(id)
}

/// Queues the revocation of a device, if it is the account's and was not revoked earlier.
pub(super) fn revoke_own_device(
    tx: &mut Tx<'_>,
    account: AccountId,
    (id, at_us): (DeviceId, i64),
    effects: &mut Effects,
) -> Result<(), DbError> {
    if accounts::device(tx, id)?
        .is_some_and(|device| device.account == account && device.revoked_at_us.is_none_or(|us| us > at_us))
    {
        restore::discard_late(tx, None, id, at_us)?;
        effects.to_revoke.push((id, at_us));
    }
    Ok(())
}

/// Applies a ticket from before the restore: its account, its secrets if they are newer, and the revocations and
/// logouts of the account's other devices. Tickets may be applied in any order, and repeatedly. Returns the account.
pub(crate) fn apply_ticket(tx: &mut Tx<'_>, ticket: &Ticket, effects: &mut Effects) -> Result<AccountId, DbError> {
    let account = ticket.account.clone().unwrap_or_default();
    let id = AccountId(validate::bytes("ticket's account", &account.account_id)?);
    let known = find_account(tx, id)?;
    if known.is_some() && accounts::is_closed(tx, id)? {
        return Ok(id);
    }
    let changed_at_us = session_tickets::password_changed_at_us(tx, id)?;
    let guest_until_us = (account.kind() == wire::AccountKind::Guest).then_some(account.expires_at_us);
    let was_upgraded = guest_until_us.is_some() && known.is_some_and(|known| known.kind == AccountKind::Person);
    if changed_at_us.is_none() && !was_upgraded {
        put_account(tx, id, &account.login_name, Some(&account.display_name), guest_until_us)?;
        effects.changed_pools.extend(accounts::touch_pools(tx, id)?);
    }
    if let Some(password) = ticket.password.as_ref().filter(|password| Some(password.changed_at_us) > changed_at_us)
        && !restore::is_renewed(tx, id, restore::Secret::Password)?
    {
        let (memory_kib, passes) = (password.memory_kib, password.passes);
        let hash = PasswordHash { memory_kib, passes, salt: password.salt.to_vec(), hash: password.hash.to_vec() };
        accounts::set_password(tx, id, &hash)?;
        let sql = "UPDATE meta.credentials SET changed_at = $2 WHERE account_id = $1";
        tx.execute(sql, &[uuid(&id.0), time(password.changed_at_us)])?;
        end_logins_by_old_password(tx, id, effects)?;
    }
    super::recovery_keys::take_back(tx, id, &ticket.recovery)?;
    // This precedes the placeholders, which would otherwise count as linked.
    for device in ticket.device.iter().chain(&ticket.ended) {
        let mark = if device.is_unlinked { unlinked_devices::mark_if_new } else { unlinked_devices::mark_linked };
        mark(tx, device_id(&validate::bytes("ticket's device", &device.signing_key)?))?;
    }
    for ended in &ticket.ended {
        let key = validate::bytes("ticket's device", &ended.signing_key)?;
        let device = ensure_device(tx, id, &key, ended.r#type().into(), ended.created_at_us)?;
        match ended.revoked_at_us {
            0 => apply_logout(tx, id, device, ended, effects)?,
            at_us => revoke_own_device(tx, id, (device, at_us), effects)?,
        }
    }
    Ok(id)
}

/// Ends the sessions that began after the restore and rest on a password alone, since that was outdated.
fn end_logins_by_old_password(tx: &mut Tx<'_>, account: AccountId, effects: &mut Effects) -> Result<(), DbError> {
    let Some(restore) = restore::latest(tx)? else { return Ok(()) };
    for login in sessions::list_logins(tx, account)? {
        if login.ended_at_us.is_none()
            && login.at_us > restore.at_us
            && unlinked_devices::is_unlinked(tx, login.device)?
        {
            sessions::end_all(tx, login.device, "password")?;
            effects.logged_out.extend(super::presence::withdraw(tx, login.device, |_| true)?);
        }
    }
    Ok(())
}

/// Ends a device's session unless it is later than the one that the ticket reports as ended, and records that one, so
/// that it cannot be resumed.
fn apply_logout(
    tx: &mut Tx<'_>,
    account: AccountId,
    device: DeviceId,
    ended: &TicketDevice,
    effects: &mut Effects,
) -> Result<(), DbError> {
    let latest = session_tickets::latest_session(tx, device)?;
    if let Some(live) = latest.filter(|it| it.ended_at_us.is_none() && it.created_at_us <= ended.logged_in_at_us) {
        effects.logged_out.extend(sessions::end(tx, super::model::SessionId(live.id), "logged out")?);
    }
    let session: [u8; 16] = validate::bytes("ticket's session", &ended.session_id)?;
    tx.execute(
        "INSERT INTO meta.sessions (session_id, account_id, device_id, access_hash, access_expires_at, refresh_hash, \
         refresh_expires_at, created_at, ended_at, end_reason) VALUES ($1, $2, $3, $4, $5, $4, $6, $7, $5, 'logged out') \
         ON CONFLICT DO NOTHING",
        &[
            uuid(&session),
            uuid(&account.0),
            uuid(&device.0),
            unusable_token_hash(&session),
            time(ended.logged_out_at_us),
            time(ended.logged_out_at_us.saturating_add(sessions::REFRESH_TOKEN_TTL_US)),
            time(ended.logged_in_at_us),
        ],
    )?;
    Ok(())
}

/// Returns a unique value for a session's token column that no token hashes to.
pub(super) fn unusable_token_hash(session: &[u8; 16]) -> Value {
    Value::bytes(session)
}
