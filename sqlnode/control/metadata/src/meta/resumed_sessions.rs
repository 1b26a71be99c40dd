//! Resumes a login session that has lapsed or that a restore has lost, for a device that has proved possession of its key.
//!
//! The key alone is not enough. One of these must show that the device was logged in:
//!
//! * the last refresh token, however old, of a session that nobody has ended;
//! * the backup has a live session of the device, which nobody has used since the restore;
//! * the device's ticket, if its session is later than every ended one;
//! * for a device that the backup lacks, a ledger commit that it wrote.
//!
//! The last two do not count if the account's password was changed after them.

use rockpool_proto::limits::GUEST_STAY_SECONDS;
use rockpool_proto::meta::v1::TicketDevice;
use rockpool_proto::meta::v1::resume_session_reply::Outcome;
use rockpool_proto::{AccountId, DeviceId};
use rockpool_trust::{Action, Commit};
use rockpool_types::Value;

use super::ledgers::LedgerCache;
use super::model::{Device, DeviceKind};
use super::restore::Restore;
use super::returned_accounts::{self, Effects, unusable_token_hash};
use super::secrets::{DeviceProof, Token, token_hash};
use super::session_tickets::{Ticket, latest_session, password_changed_at_us};
use super::sessions::{self, REFRESH_TOKEN_TTL_US};
use super::{accounts, restore, validate};
use crate::database::{DbError, Tx, time, uuid};

/// A request to resume a session, whose signatures the caller has verified.
pub(crate) struct Resumption<'a> {
    pub(crate) proof: &'a DeviceProof,
    pub(crate) name: &'a str,
    pub(crate) kind: DeviceKind,
    pub(crate) refresh_token: Token,
    /// The device's own ticket.
    pub(crate) ticket: Option<&'a Ticket>,
    /// A commit that the device wrote and this cluster ordered.
    pub(crate) commit: Option<&'a Commit>,
}

/// The login session to resume.
struct Login {
    session: [u8; 16],
    account: AccountId,
    at_us: i64,
}

/// Renews the device's session if the refresh token is its last. Returns `None` if the cluster does not know the token.
pub(crate) fn renew_known_token(tx: &mut Tx<'_>, request: &Resumption<'_>) -> Result<Option<Outcome>, DbError> {
    let presented = Value::bytes(token_hash(&request.refresh_token));
    // The reply to the device's last refresh may have been lost.
    let sql = "SELECT session_id FROM meta.sessions \
               WHERE device_id = $1 AND ended_at IS NULL AND (refresh_hash = $2 OR unconfirmed_hash = $2)";
    let Some(live) = tx.query_opt(sql, &[uuid(&request.proof.id.0), presented.clone()])? else {
        return Ok(sessions::of_refresh_token(tx, &request.refresh_token)?.map(|_| Outcome::Ended));
    };
    tx.execute("DELETE FROM meta.spent_refresh_tokens WHERE refresh_hash = $1", std::slice::from_ref(&presented))?;
    tx.execute(
        "UPDATE meta.sessions SET refresh_hash = $2, refresh_expires_at = $3, unconfirmed_hash = NULL WHERE session_id = $1",
        &[uuid(&live.uuid(0)?), presented, time(tx.now_us().saturating_add(REFRESH_TOKEN_TTL_US))],
    )?;
    Ok(Some(Outcome::Resumed))
}

/// Makes the request's refresh token valid, if the device was logged in. The caller must commit whatever the outcome.
pub(crate) fn resume(
    tx: &mut Tx<'_>,
    ledgers: &LedgerCache,
    restore: Restore,
    request: &Resumption<'_>,
    effects: &mut Effects,
) -> Result<Outcome, DbError> {
    let id = request.proof.id;
    let ticket = request.ticket.filter(|ticket| ticket.restore_id != restore.id[..]);
    if let Some(ticket) = ticket {
        add_ticket_holder(tx, ticket, request.proof, request.kind, effects)?;
    } else if let Some(commit) = request.commit {
        add_commit_author(tx, commit, request.kind)?;
    }
    let Some(device) = accounts::device(tx, id)? else { return Ok(Outcome::UnknownDevice) };
    let is_placeholder = device.last_seen_us.is_none();
    if device.revoked_at_us.is_some() || (is_placeholder && is_revoked_in_a_ledger(tx, ledgers, device.account, id)?) {
        return Ok(Outcome::Ended);
    }
    let login = match find_login(tx, restore, &device, ticket)? {
        Ok(login) => login,
        Err(outcome) => return Ok(outcome),
    };
    accounts::must_not_have_expired(tx, login.account)?;
    if is_placeholder {
        let kind = if ticket.is_some() && device.kind != DeviceKind::Unspecified { device.kind } else { request.kind };
        let sql = "UPDATE meta.devices SET kind = $2 WHERE device_id = $1";
        tx.execute(sql, &[uuid(&id.0), Value::text(kind.as_str())])?;
    }
    effects
        .changed_pools
        .extend(accounts::admit_device(tx, login.account, request.proof, request.name, request.kind)?.1);
    tx.execute(
        "INSERT INTO meta.sessions (session_id, account_id, device_id, access_hash, access_expires_at, refresh_hash, \
         refresh_expires_at, created_at) VALUES ($1, $2, $3, $4, $5, $6, $7, $8) ON CONFLICT (session_id) DO UPDATE SET \
         refresh_hash = excluded.refresh_hash, refresh_expires_at = excluded.refresh_expires_at, \
         created_at = excluded.created_at, unconfirmed_hash = NULL",
        &[
            uuid(&login.session),
            uuid(&login.account.0),
            uuid(&id.0),
            unusable_token_hash(&login.session),
            time(restore.at_us),
            Value::bytes(token_hash(&request.refresh_token)),
            time(tx.now_us().saturating_add(REFRESH_TOKEN_TTL_US)),
            time(login.at_us),
        ],
    )?;
    Ok(Outcome::Resumed)
}

/// Applies a ticket, and creates a placeholder for its device. Returns the account.
pub(crate) fn add_ticket_holder(
    tx: &mut Tx<'_>,
    ticket: &Ticket,
    proof: &DeviceProof,
    kind: DeviceKind,
    effects: &mut Effects,
) -> Result<AccountId, DbError> {
    let account = returned_accounts::apply_ticket(tx, ticket, effects)?;
    let TicketDevice { created_at_us, r#type, .. } = ticket.device.clone().unwrap_or_default();
    let kind = r#type.try_into().map_or(kind, |kind: rockpool_proto::meta::v1::DeviceType| kind.into());
    returned_accounts::ensure_device(tx, account, &proof.signing_key, kind, created_at_us)?;
    Ok(account)
}

/// Creates placeholders for a commit's device and account. An unknown account needs a commit that has its name.
fn add_commit_author(tx: &mut Tx<'_>, commit: &Commit, kind: DeviceKind) -> Result<(), DbError> {
    let at_us = i64::try_from(commit.at_ms().saturating_mul(1_000)).unwrap_or(i64::MAX);
    let guest_until_us = at_us.saturating_add(GUEST_STAY_SECONDS.cast_signed() * 1_000_000);
    let login_name = match commit.act() {
        Action::Found { login_name, .. } | Action::Name(login_name) => Some(Some(login_name.as_str())),
        Action::Join { login_name, .. } => Some(login_name.as_deref()),
        _ => None,
    };
    match login_name {
        Some(login_name) => returned_accounts::ensure_account(tx, commit.account(), login_name, guest_until_us)?,
        None if returned_accounts::account_exists(tx, commit.account())? => {}
        None => return Ok(()),
    }
    returned_accounts::ensure_device(tx, commit.account(), commit.device().as_bytes(), kind, at_us).map(drop)
}

/// Returns whether a returned ledger revoked the device while the cluster did not know it yet.
fn is_revoked_in_a_ledger(
    tx: &mut Tx<'_>,
    ledgers: &LedgerCache,
    account: AccountId,
    device: DeviceId,
) -> Result<bool, DbError> {
    for pool in accounts::list_account_pools(tx, account)? {
        if ledgers.of(tx, pool)?.people().get(&account).is_some_and(|person| person.revoked.contains_key(&device)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Applies the rules in the module's documentation. The inner error is the outcome if none holds.
fn find_login(
    tx: &mut Tx<'_>,
    restore: Restore,
    device: &Device,
    ticket: Option<&Ticket>,
) -> Result<Result<Login, Outcome>, DbError> {
    let (account, holder) = (device.account, ticket.and_then(|ticket| ticket.device.as_ref()));
    let latest = latest_session(tx, device.id)?;
    if let Some(live) = latest.as_ref().filter(|session| session.ended_at_us.is_none()) {
        let at_us = live.created_at_us.max(holder.map_or(0, |holder| holder.logged_in_at_us));
        let is_unused = live.access_expires_at_us <= restore.at_us;
        return Ok(if is_unused { Ok(Login { session: live.id, account, at_us }) } else { Err(Outcome::Ended) });
    }
    // `valid_at_us` is the last time at which the session is known to have been valid.
    let (login, valid_at_us, expires_at_us) = match (ticket.zip(holder), &latest) {
        (Some((ticket, holder)), _) => {
            let session = validate::bytes("ticket's session", &holder.session_id)?;
            let login = Login { session, account, at_us: holder.logged_in_at_us };
            let password_us = ticket.password.as_ref().map_or(0, |it| it.changed_at_us);
            (login, ticket.issued_at_us.max(password_us), ticket.issued_at_us.saturating_add(REFRESH_TOKEN_TTL_US))
        }
        (None, None) if device.last_seen_us.is_none() => {
            let login = Login { session: device.id.0, account, at_us: device.created_at_us };
            (login, device.created_at_us, restore.at_us.saturating_add(REFRESH_TOKEN_TTL_US))
        }
        (None, _) => return Ok(Err(Outcome::Ended)),
    };
    let has_ended = latest.is_some_and(|ended| ended.created_at_us >= login.at_us || ended.id == login.session);
    let is_stale = expires_at_us <= tx.now_us()
        || password_changed_at_us(tx, account)? > Some(valid_at_us)
        || restore::is_renewed(tx, account, restore::Secret::Password)?;
    Ok(if has_ended || is_stale { Err(Outcome::Ended) } else { Ok(login) })
}
