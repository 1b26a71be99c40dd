//! Login sessions with rotating refresh tokens and replay detection. Each login has one row.
//!
//! A refresh token is exchanged once. But the reply can be lost, and a device that could not retry would be logged out
//! by a bad network. So the last exchanged token stays valid until its successor is *used*, as an access or a refresh
//! token. Presenting it again yields another pair and invalidates the unused one. Once a successor has been used, the
//! earlier token is a replay, which ends the session:
//!
//! ```text
//!   R0 -> R1 (reply lost)    R0 -> R2, R1 is spent       the device continues
//!   R0 -> R1, A1 used        R0: replayed                two parties hold R0; the session ends
//!   R0 -> R1 (to a thief)    R0 -> R2, then R1: replayed the same, whichever party is second
//! ```

use rockpool_proto::{AccountId, DeviceId};
use rockpool_types::Value;

use super::accounts;
use super::model::{Caller, SessionId};
use super::presence::{self, EndedPresence};
use super::secrets::{Token, constant_time_eq, token_hash};
use crate::database::{DbError, Environment, Refusal, RefusalKind, Row, Tx, count, time, uuid};
use crate::network::Network;

#[doc(hidden)]
pub use crate::aliases::sessions::*;

/// Lifetime of an access token.
pub const ACCESS_TOKEN_TTL_US: i64 = 15 * 60 * 1_000_000;
/// Lifetime of a refresh token.
pub const REFRESH_TOKEN_TTL_US: i64 = 30 * 24 * 60 * 60 * 1_000_000;

/// Maximum number of ended sessions retained per device.
const ENDED_SESSIONS_MAX: usize = 16;
/// Maximum spent refresh tokens deleted per login. A month-long session has thousands.
const DELETED_PER_LOGIN_MAX: u64 = 500;

/// A new access token and refresh token, as sent to the client.
#[derive(Clone)]
pub struct Tokens {
    /// The token sent with every call.
    pub access: Token,
    /// The token that is exchanged once for the next pair.
    pub refresh: Token,
    pub access_expires_us: i64,
    pub refresh_expires_us: i64,
}

impl Tokens {
    /// Generates a pair of tokens whose lifetimes start now.
    pub fn fresh(environment: &dyn Environment) -> Self {
        let now_us = environment.now_us();
        Self {
            access: environment.random(),
            refresh: environment.random(),
            access_expires_us: now_us.saturating_add(ACCESS_TOKEN_TTL_US),
            // A clock that is behind must not end the session when it is corrected.
            refresh_expires_us: now_us
                .max(environment.fallback_us().unwrap_or(now_us))
                .saturating_add(REFRESH_TOKEN_TTL_US),
        }
    }
}

/// Starts a login session. This ends the device's earlier sessions, and any presence that they opened.
pub(crate) fn begin_session(
    tx: &mut Tx<'_>,
    id: SessionId,
    account: AccountId,
    device: DeviceId,
    tokens: &Tokens,
    network: Option<Network>,
) -> Result<Option<EndedPresence>, DbError> {
    accounts::must_not_have_expired(tx, account)?;
    let now = time(tx.now_us());
    prune_ended_sessions(tx, device)?;
    tx.execute(
        "UPDATE meta.sessions SET ended_at = $2, end_reason = 'replaced' WHERE device_id = $1 AND ended_at IS NULL",
        &[uuid(device.as_bytes()), now.clone()],
    )?;
    let withdrawn = presence::withdraw(tx, device, |_| true)?;
    tx.execute(
        "INSERT INTO meta.sessions (session_id, account_id, device_id, access_hash, access_expires_at, \
         refresh_hash, refresh_expires_at, created_at, network) VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9)",
        &[
            uuid(&id.0),
            uuid(account.as_bytes()),
            uuid(device.as_bytes()),
            Value::bytes(token_hash(&tokens.access)),
            time(tokens.access_expires_us),
            Value::bytes(token_hash(&tokens.refresh)),
            time(tokens.refresh_expires_us),
            now,
            network.map_or(Value::Null, |network| Value::text(network.to_string())),
        ],
    )?;
    Ok(withdrawn)
}

/// Returns whether the account has recently logged in from this address.
pub(crate) fn has_logged_in_from(tx: &mut Tx<'_>, account: AccountId, network: Network) -> Result<bool, DbError> {
    let row = tx.query_opt(
        "SELECT session_id FROM meta.sessions WHERE account_id = $1 AND network = $2 LIMIT 1",
        &[uuid(account.as_bytes()), Value::text(network.to_string())],
    )?;
    Ok(row.is_some())
}

/// Deletes a device's ended sessions that are past the token lifetime or too many, so that repeated logins do not fill
/// the tables.
fn prune_ended_sessions(tx: &mut Tx<'_>, device: DeviceId) -> Result<(), DbError> {
    let ended = tx.query(
        "SELECT session_id, ended_at FROM meta.sessions WHERE device_id = $1 AND ended_at IS NOT NULL \
         ORDER BY created_at DESC",
        &[uuid(device.as_bytes())],
    )?;
    let long_ago_us = tx.expiry_us().saturating_sub(REFRESH_TOKEN_TTL_US);
    let mut budget = DELETED_PER_LOGIN_MAX;
    for (newer, row) in ended.iter().enumerate().rev() {
        if budget == 0 || (newer < ENDED_SESSIONS_MAX && row.time_us(1)? >= long_ago_us) {
            break;
        }
        let session = uuid(&row.uuid(0)?);
        let spent = tx.query(
            "SELECT refresh_hash FROM meta.spent_refresh_tokens WHERE session_id = $1 LIMIT $2",
            &[session.clone(), count(budget)],
        )?;
        for token in &spent {
            let token = [token.value(0)?.clone()];
            tx.execute("DELETE FROM meta.spent_refresh_tokens WHERE refresh_hash = $1", &token)?;
        }
        budget = budget.saturating_sub(spent.len() as u64);
        if budget > 0 {
            tx.execute("DELETE FROM meta.sessions WHERE session_id = $1", &[session])?;
        }
    }
    Ok(())
}

fn unauthenticated_error(text: &str) -> DbError {
    Refusal::new(RefusalKind::Unauthenticated, text).into()
}

/// Authenticates an access token with one point read, so an ended session is refused on every node as soon as that
/// commits. The first use of a token pair also writes, to invalidate the refresh token that was exchanged for it.
pub fn caller(tx: &mut Tx<'_>, access: &[u8]) -> Result<Caller, DbError> {
    let row = tx.query_opt(
        "SELECT session_id, account_id, device_id, access_expires_at, ended_at, end_reason, unconfirmed_hash \
         FROM meta.sessions WHERE access_hash = $1",
        &[Value::bytes(token_hash(access))],
    )?;
    let Some(row) = row else {
        return Err(unauthenticated_error("The access token is not known (any more). Refresh the session, or log in."));
    };
    if row.time_us_opt(4)?.is_some() {
        return Err(unauthenticated_error(session_ended_message(row.text(5).unwrap_or_default())));
    }
    if row.time_us(3)? <= tx.now_us() {
        return Err(unauthenticated_error("The access token has expired. Refresh the session."));
    }
    accounts::must_not_have_expired(tx, AccountId(row.uuid(1)?))?;
    if !row.value(6)?.is_null() {
        tx.execute("UPDATE meta.sessions SET unconfirmed_hash = NULL WHERE session_id = $1", &[uuid(&row.uuid(0)?)])?;
    }
    Ok(Caller { session: SessionId(row.uuid(0)?), account: AccountId(row.uuid(1)?), device: DeviceId(row.uuid(2)?) })
}

fn session_ended_message(reason: &str) -> &'static str {
    match reason {
        "revoked" => "This device was revoked, so its sessions are over. Log in with a new device key.",
        "replayed" => {
            "A refresh token of this session was used twice, so somebody else may have had it; the session was ended. Log in again."
        }
        "password" => "The password was changed on another device, which ended this session. Log in with the new one.",
        "operator" => "The cluster's operator ended this session. Log in again.",
        "closed" => "This account was deleted, by its owner or by the cluster's operator.",
        _ => "This session was ended. Log in again.",
    }
}

/// Returns the account and device of a current or spent refresh token.
pub(crate) fn of_refresh_token(tx: &mut Tx<'_>, refresh: &[u8]) -> Result<Option<(AccountId, DeviceId)>, DbError> {
    let presented = [Value::bytes(token_hash(refresh))];
    let row =
        match tx.query_opt("SELECT account_id, device_id FROM meta.sessions WHERE refresh_hash = $1", &presented)? {
            Some(row) => Some(row),
            None => tx.query_opt(
                "SELECT s.account_id, s.device_id FROM meta.spent_refresh_tokens t \
             JOIN meta.sessions s ON s.session_id = t.session_id WHERE t.refresh_hash = $1",
                &presented,
            )?,
        };
    row.map(|row| Ok((AccountId(row.uuid(0)?), DeviceId(row.uuid(1)?)))).transpose()
}

/// The outcome of presenting a refresh token.
pub enum RefreshOutcome {
    /// The session continues with the new token pair.
    Continued,
    /// The token had already been exchanged, so the session and its presence were ended. The caller must commit this.
    Replayed(Option<EndedPresence>),
}

/// Exchanges a refresh token for a new token pair.
pub fn refresh(tx: &mut Tx<'_>, refresh: &[u8], next: &Tokens) -> Result<RefreshOutcome, DbError> {
    let presented = token_hash(refresh);
    let now_us = tx.now_us();
    let current = tx.query_opt(
        "SELECT session_id, device_id, refresh_hash, refresh_expires_at, ended_at, end_reason, account_id \
         FROM meta.sessions WHERE refresh_hash = $1",
        &[Value::bytes(presented)],
    )?;
    let row = match current {
        Some(row) => row,
        None => match look_up_spent_token(tx, presented)? {
            SpentToken::Unknown => return Err(unauthenticated_error("The refresh token is not known. Log in again.")),
            SpentToken::Replayed(session) => return Ok(RefreshOutcome::Replayed(end(tx, session, "replayed")?)),
            SpentToken::ReplyLost(row) => row,
        },
    };
    if row.time_us_opt(4)?.is_some() {
        return Err(unauthenticated_error(session_ended_message(row.text(5).unwrap_or_default())));
    }
    // A device forgets a token that is refused.
    if row.time_us(3)? <= tx.expiry_us() {
        return Err(unauthenticated_error("The refresh token has expired. Log in again."));
    }
    accounts::must_not_have_expired(tx, AccountId(row.uuid(6)?))?;
    let (session, device) = (uuid(&row.uuid(0)?), uuid(&row.uuid(1)?));
    tx.execute(
        "UPDATE meta.sessions SET access_hash = $2, access_expires_at = $3, refresh_hash = $4, refresh_expires_at = $5, \
         unconfirmed_hash = $6 WHERE session_id = $1",
        &[
            session.clone(),
            Value::bytes(token_hash(&next.access)),
            time(next.access_expires_us),
            Value::bytes(token_hash(&next.refresh)),
            time(next.refresh_expires_us),
            Value::bytes(presented),
        ],
    )?;
    // Mark the session's previous refresh token as spent. It is either the presented token or that token's unused
    // successor.
    tx.execute(
        "INSERT INTO meta.spent_refresh_tokens (refresh_hash, session_id, spent_at) VALUES ($1, $2, $3)",
        &[row.value(2)?.clone(), session.clone(), time(now_us)],
    )?;
    // Delete spent refresh tokens that have expired. A replay of one can simply be treated as unknown.
    tx.execute(
        "DELETE FROM meta.spent_refresh_tokens WHERE session_id = $1 AND spent_at < $2",
        &[session, time(tx.expiry_us().saturating_sub(REFRESH_TOKEN_TTL_US))],
    )?;
    tx.execute("UPDATE meta.devices SET last_seen_at = $2 WHERE device_id = $1", &[device, time(now_us)])?;
    Ok(RefreshOutcome::Continued)
}

/// The status of a refresh token that is not its session's current one.
enum SpentToken {
    /// There is no record of the token.
    Unknown,
    /// The token was exchanged, and its successor has since been used or exchanged.
    Replayed(SessionId),
    /// The refresh token is the one exchanged most recently, and the tokens issued for it are unused. Carries the
    /// session's row, as [`refresh`] reads it.
    ReplyLost(Row),
}

fn look_up_spent_token(tx: &mut Tx<'_>, presented: [u8; 32]) -> Result<SpentToken, DbError> {
    let row = tx.query_opt(
        "SELECT session_id FROM meta.spent_refresh_tokens WHERE refresh_hash = $1",
        &[Value::bytes(presented)],
    )?;
    let Some(row) = row else { return Ok(SpentToken::Unknown) };
    let session = row.uuid(0)?;
    let row = tx.query_one(
        "SELECT session_id, device_id, refresh_hash, refresh_expires_at, ended_at, end_reason, account_id, \
         unconfirmed_hash \
         FROM meta.sessions WHERE session_id = $1",
        &[uuid(&session)],
    )?;
    let lost = !row.value(7)?.is_null() && constant_time_eq(row.bytes(7)?, &presented);
    Ok(if lost { SpentToken::ReplyLost(row) } else { SpentToken::Replayed(SessionId(session)) })
}

/// Ends a session, and the presence that was opened under it.
pub fn end(tx: &mut Tx<'_>, session: SessionId, reason: &str) -> Result<Option<EndedPresence>, DbError> {
    let row = tx.query_opt("SELECT device_id FROM meta.sessions WHERE session_id = $1", &[uuid(&session.0)])?;
    let Some(row) = row else { return Ok(None) };
    tx.execute(
        "UPDATE meta.sessions SET ended_at = $2, end_reason = $3 WHERE session_id = $1 AND ended_at IS NULL",
        &[uuid(&session.0), time(tx.now_us()), Value::text(reason)],
    )?;
    presence::withdraw(tx, DeviceId(row.uuid(0)?), |present| present.session == session)
}

/// Ends all of an account's sessions except the caller's. Returns their number and the presences that ended.
pub(crate) fn end_others(tx: &mut Tx<'_>, caller: &Caller, reason: &str) -> Result<(u32, Vec<EndedPresence>), DbError> {
    let others = tx.query(
        "SELECT session_id FROM meta.sessions WHERE account_id = $1 AND ended_at IS NULL AND session_id <> $2",
        &[uuid(caller.account.as_bytes()), uuid(&caller.session.0)],
    )?;
    let mut withdrawn = Vec::new();
    for other in &others {
        withdrawn.extend(end(tx, SessionId(other.uuid(0)?), reason)?);
    }
    Ok((others.len() as u32, withdrawn))
}

/// An entry in an account's login history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PastLogin {
    pub(crate) device: DeviceId,
    pub(crate) at_us: i64,
    /// The client's address. It is unknown for old logins.
    pub(crate) network: Option<String>,
    /// The time at which the session ended, if it has.
    pub(crate) ended_at_us: Option<i64>,
}

/// Lists an account's retained logins, newest first.
pub(crate) fn list_logins(tx: &mut Tx<'_>, account: AccountId) -> Result<Vec<PastLogin>, DbError> {
    let rows = tx.query(
        "SELECT device_id, created_at, network, ended_at FROM meta.sessions WHERE account_id = $1 \
         ORDER BY created_at DESC",
        &[uuid(account.as_bytes())],
    )?;
    let login = |row: &Row| {
        Ok(PastLogin {
            device: DeviceId(row.uuid(0)?),
            at_us: row.time_us(1)?,
            network: if row.value(2)?.is_null() { None } else { Some(row.text(2)?.to_owned()) },
            ended_at_us: row.time_us_opt(3)?,
        })
    };
    rows.iter().map(login).collect()
}

/// Ends every session of a device.
pub fn end_all(tx: &mut Tx<'_>, device: DeviceId, reason: &str) -> Result<(), DbError> {
    tx.execute(
        "UPDATE meta.sessions SET ended_at = $2, end_reason = $3 WHERE device_id = $1 AND ended_at IS NULL",
        &[uuid(device.as_bytes()), time(tx.now_us()), Value::text(reason)],
    )?;
    Ok(())
}
