//! Administration of accounts.

use rockpool_proto::AccountId;
use rockpool_proto::cluster::v1::{self as wire, subject_change_request::Change};
use rockpool_types::Value;

use super::common::{self, Listing};
use crate::database::{Backend, DbError, Row, Tx, uuid};
use crate::meta::model::AccountKind;
use crate::meta::restrictions::{self, Quota, Subject};
use crate::meta::{accounts, convert, membership, presence, reports, sessions, stored_messages, validate};

struct AccountListing;

impl Listing for AccountListing {
    type Summary = wire::AccountSummary;
    const BATCH_QUERY: &'static str = "SELECT account_id, login_key, login_name, display_name FROM meta.accounts \
                                       WHERE login_key > $1 ORDER BY login_key LIMIT $2";

    fn parse_cursor(text: &str) -> Result<Value, DbError> {
        Ok(Value::text(text))
    }

    fn cursor(row: &Row) -> Result<String, DbError> {
        row.text(1).map(str::to_owned)
    }

    fn subject_and_names(row: &Row) -> Result<Option<(Subject, Vec<&str>)>, DbError> {
        let listed = (Subject::Account(AccountId(row.uuid(0)?)), vec![row.text(2)?, row.text(3)?]);
        Ok((!accounts::is_closed_login_key(row.text(1)?)).then_some(listed))
    }

    fn summarize(tx: &mut Tx<'_>, row: &Row) -> Result<wire::AccountSummary, DbError> {
        summary(tx, AccountId(row.uuid(0)?))
    }
}

/// Returns one page of the accounts, ordered by login name.
pub async fn list_accounts(
    database: &dyn Backend,
    request: &wire::SubjectListRequest,
) -> Result<wire::AccountPage, DbError> {
    let (accounts, next) = common::list::<AccountListing>(database, request).await?;
    Ok(wire::AccountPage { accounts, next })
}

/// Describes the account with this id or login name.
pub async fn show_account(database: &dyn Backend, name: &str) -> Result<wire::AccountDetails, DbError> {
    database.transaction(|tx| find(tx, name).and_then(|account| details(tx, account))).await
}

/// Changes the account with this id or login name, and describes it afterwards.
pub async fn change_account(
    database: &dyn Backend,
    name: &str,
    change: &Change,
) -> Result<wire::AccountDetails, DbError> {
    let account = database.transaction(|tx| find(tx, name)).await?;
    if matches!(change, Change::Delete(_)) {
        common::delete(database, |tx| apply(tx, account, change), |tx| continue_deleting(tx, account)).await?;
    } else {
        database.transaction(|tx| apply(tx, account, change)).await?;
    }
    database.transaction(|tx| details(tx, account)).await
}

fn apply(tx: &mut Tx<'_>, account: AccountId, change: &Change) -> Result<(), DbError> {
    let subject = Subject::Account(account);
    if !matches!(change, Change::Delete(_)) {
        common::must_not_be_deleted(tx, subject)?;
        if accounts::is_closed(tx, account)? {
            return Err(common::deleted_error(subject));
        }
    }
    if matches!(change, Change::Suspend(_) | Change::Resume(_)) {
        accounts::touch_pools(tx, account)?;
    }
    match change {
        Change::Resume(_) => {
            return restrictions::lift(tx, subject).and_then(|()| reports::recount_filed_by(tx, account));
        }
        Change::SetQuotas(changes) => return common::set_quotas(tx, subject, changes),
        Change::Suspend(reason) => common::suspend(tx, subject, reason)?,
        Change::Delete(_) => restrictions::restrict(tx, subject, true, "")?,
        Change::EndSessions(_) => {
            for device in accounts::devices(tx, account)? {
                sessions::end_all(tx, device.id, "operator")?;
                tx.execute("DELETE FROM meta.links WHERE sponsor = $1", &[uuid(&device.id.0)])?;
            }
        }
    }
    for device in accounts::devices(tx, account)? {
        presence::withdraw(tx, device.id, |_| true)?;
    }
    reports::recount_filed_by(tx, account)
}

/// Ends one of the account's memberships, or closes the account if none is left. Returns whether there is more to do.
fn continue_deleting(tx: &mut Tx<'_>, account: AccountId) -> Result<bool, DbError> {
    if let Some(pool) = accounts::list_account_pools(tx, account)?.pop() {
        return membership::end(tx, pool, account, None).map(|_| true);
    }
    if !accounts::is_closed(tx, account)? {
        tx.execute("DELETE FROM meta.guests WHERE account_id = $1", &[uuid(&account.0)])?;
        accounts::close_account(tx, account)?;
    }
    Ok(false)
}

/// Looks up an account. An id comes first, because a user can choose a login name that spells another account's id.
fn find(tx: &mut Tx<'_>, name: &str) -> Result<AccountId, DbError> {
    let mut row = None;
    if let Some(id) = common::parse_id(name) {
        row = tx.query_opt("SELECT account_id FROM meta.accounts WHERE account_id = $1", &[uuid(&id)])?;
    }
    if let (None, Ok(login)) = (&row, validate::login_name(name)) {
        row = tx.query_opt("SELECT account_id FROM meta.accounts WHERE login_key = $1", &[Value::text(&login.key)])?;
    }
    let text = "no account has that login name or id; search with `rockpool-node accounts list --search TEXT`";
    let Some(row) = row else { return Err(common::not_found(tx, "account", text)?) };
    row.uuid(0).map(AccountId)
}

fn summary(tx: &mut Tx<'_>, id: AccountId) -> Result<wire::AccountSummary, DbError> {
    let (account, key) = (accounts::account(tx, id)?, [uuid(&id.0)]);
    let created = tx.query_one("SELECT created_at FROM meta.accounts WHERE account_id = $1", &key)?;
    let sql = "SELECT count(*) - count(revoked_at), max(last_seen_at) FROM meta.devices WHERE account_id = $1";
    let devices = tx.query_one(sql, &key)?;
    Ok(wire::AccountSummary {
        account_id: convert::id(&id.0),
        login_name: account.login_name,
        display_name: account.display_name,
        guest: account.kind == AccountKind::Guest,
        created_at_us: created.time_us(0)?,
        last_seen_us: devices.time_us_opt(1)?,
        devices: devices.count(0)?,
        pools: accounts::list_account_pools(tx, id)?.len() as u64,
        restriction: common::restriction(tx, Subject::Account(id))?,
        ended: account.expires_us.is_some_and(|expires_us| expires_us <= tx.now_us()),
    })
}

fn details(tx: &mut Tx<'_>, id: AccountId) -> Result<wire::AccountDetails, DbError> {
    let (account, subject) = (summary(tx, id)?, Subject::Account(id));
    let mut devices = Vec::new();
    for device in accounts::devices(tx, id)? {
        let sql = "SELECT count(*) FROM meta.sessions WHERE device_id = $1 AND ended_at IS NULL";
        let sessions = tx.query_one(sql, &[uuid(&device.id.0)])?.count(0)?;
        devices.push(wire::AccountDevice {
            device_id: convert::id(&device.id.0),
            name: device.name,
            kind: device.kind.as_str().to_owned(),
            last_seen_us: device.last_seen_us,
            revoked: device.revoked_at_us.is_some(),
            logged_in: sessions > 0,
        });
    }
    let sql = "SELECT p.pool_id, p.name, m.role FROM meta.members m JOIN meta.pools p ON p.pool_id = m.pool_id \
               WHERE m.account_id = $1 ORDER BY m.joined_at, m.pool_id";
    let pools = common::memberships(&tx.query(sql, &[uuid(&id.0)])?)?;
    let (_, saved_bytes) = stored_messages::saved_size(tx, id)?;
    let quotas = vec![
        common::quota_usage(tx, subject, Quota::Devices, account.devices)?,
        common::quota_usage(tx, subject, Quota::Pools, account.pools)?,
        common::quota_usage(tx, subject, Quota::SavedBytes, saved_bytes)?,
    ];
    Ok(wire::AccountDetails { account: Some(account), devices, pools, quotas })
}
