//! Suspensions, deletions and quotas that the operator sets for an account or a pool.
//!
//! The rows have no foreign keys. A pool's id is chosen by its creator, so a restriction must outlive the pool, or the
//! pool could be created again without it.

use std::collections::BTreeSet;

use rockpool_proto::limits::{DEVICES_PER_ACCOUNT_MAX, POOL_MEMBERS_MAX, POOLS_PER_ACCOUNT_MAX, SAVED_BYTES_MAX};
use rockpool_proto::{AccountId, PoolId};
use rockpool_trust::{Action, Commit};
use rockpool_types::Value;

use crate::database::{DbError, Refusal, RefusalKind, Tx, count, time, uuid};

pub(super) const TABLES: &[&str] = &[
    "CREATE TABLE IF NOT EXISTS meta.restrictions (
        kind text NOT NULL,
        subject uuid NOT NULL,
        deleted boolean NOT NULL,
        reason text NOT NULL,
        since timestamptz NOT NULL,
        PRIMARY KEY (kind, subject)
    )",
    "CREATE TABLE IF NOT EXISTS meta.quotas (
        kind text NOT NULL,
        subject uuid NOT NULL,
        name text NOT NULL,
        maximum bigint NOT NULL,
        PRIMARY KEY (kind, subject, name)
    )",
];

/// The account or pool that a restriction or a quota applies to.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Subject {
    Account(AccountId),
    Pool(PoolId),
}

impl Subject {
    pub(crate) fn kind(self) -> &'static str {
        match self {
            Subject::Account(_) => "account",
            Subject::Pool(_) => "pool",
        }
    }

    pub(crate) fn id(self) -> [u8; 16] {
        let (Subject::Account(AccountId(id)) | Subject::Pool(PoolId(id))) = self;
        id
    }

    /// Returns the quotas that can be set for this kind of subject.
    pub(crate) fn quotas(self) -> &'static [Quota] {
        match self {
            Subject::Account(_) => &[Quota::Devices, Quota::Pools, Quota::SavedBytes],
            Subject::Pool(_) => &[Quota::Members],
        }
    }

    /// Returns SQL parameters: the kind as `$1` and the id as `$2`, followed by `more`.
    fn params_with<const N: usize>(self, more: [Value; N]) -> Vec<Value> {
        [Value::text(self.kind()), uuid(&self.id())].into_iter().chain(more).collect()
    }
}

/// A built-in limit that the operator can lower for one subject.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Quota {
    Devices,
    Pools,
    SavedBytes,
    Members,
}

impl Quota {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Quota::Devices => "devices",
            Quota::Pools => "pools",
            Quota::SavedBytes => "saved_bytes",
            Quota::Members => "members",
        }
    }

    pub(crate) fn built_in_limit(self) -> u64 {
        match self {
            Quota::Devices => DEVICES_PER_ACCOUNT_MAX as u64,
            Quota::Pools => POOLS_PER_ACCOUNT_MAX as u64,
            Quota::SavedBytes => SAVED_BYTES_MAX,
            Quota::Members => POOL_MEMBERS_MAX as u64,
        }
    }
}

/// A suspension, or the record of a deletion.
pub(crate) struct Restriction {
    pub(crate) deleted: bool,
    pub(crate) reason: String,
    pub(crate) since_us: i64,
}

pub(crate) fn restriction(tx: &mut Tx<'_>, subject: Subject) -> Result<Option<Restriction>, DbError> {
    let sql = "SELECT deleted, reason, since FROM meta.restrictions WHERE kind = $1 AND subject = $2";
    let Some(row) = tx.query_opt(sql, &subject.params_with([]))? else { return Ok(None) };
    Ok(Some(Restriction { deleted: row.bool(0)?, reason: row.text(1)?.to_owned(), since_us: row.time_us(2)? }))
}

/// Returns the members of a pool whose accounts are suspended, or are being deleted.
pub(crate) fn restricted_members(tx: &mut Tx<'_>, pool: PoolId) -> Result<BTreeSet<AccountId>, DbError> {
    let sql = "SELECT m.account_id FROM meta.members m \
               JOIN meta.restrictions r ON r.kind = 'account' AND r.subject = m.account_id WHERE m.pool_id = $1";
    tx.query(sql, &[uuid(pool.as_bytes())])?.iter().map(|row| row.uuid(0).map(AccountId)).collect()
}

/// Suspends a subject or marks it as deleted, replacing any earlier suspension.
pub(crate) fn restrict(tx: &mut Tx<'_>, subject: Subject, deleted: bool, reason: &str) -> Result<(), DbError> {
    lift(tx, subject)?;
    let params = subject.params_with([Value::Bool(deleted), Value::text(reason), time(tx.now_us())]);
    let sql = "INSERT INTO meta.restrictions (kind, subject, deleted, reason, since) VALUES ($1, $2, $3, $4, $5)";
    tx.execute(sql, &params).map(drop)
}

pub(crate) fn lift(tx: &mut Tx<'_>, subject: Subject) -> Result<(), DbError> {
    tx.execute("DELETE FROM meta.restrictions WHERE kind = $1 AND subject = $2", &subject.params_with([])).map(drop)
}

/// Refuses a subject that the operator has suspended or deleted, with the operator's reason.
pub(crate) fn must_be_unrestricted(tx: &mut Tx<'_>, subject: Subject) -> Result<(), DbError> {
    let Some(Restriction { deleted, reason, .. }) = restriction(tx, subject)? else { return Ok(()) };
    let kind = subject.kind();
    let reason = if reason.is_empty() { reason } else { format!(" ({reason})") };
    let text = match deleted {
        true => format!("The cluster's operator has deleted this {kind}."),
        false => format!("The cluster's operator has suspended this {kind}{reason}. Ask them to resume it."),
    };
    Err(Refusal::new(RefusalKind::Forbidden, text).into())
}

/// Refuses a commit to a suspended pool's ledger, unless it removes a member or revokes a device.
pub(crate) fn check_commit(tx: &mut Tx<'_>, pool: PoolId, commit: &Commit) -> Result<(), DbError> {
    match commit.act() {
        Action::Remove { .. } | Action::Revoke(_) => Ok(()),
        _ => must_be_unrestricted(tx, Subject::Pool(pool)),
    }
}

/// Returns the limit that the operator has set for a subject, or else in the policy.
pub(crate) fn quota(tx: &mut Tx<'_>, subject: Subject, quota: Quota) -> Result<Option<u64>, DbError> {
    match own_quota(tx, subject, quota)? {
        None => super::policy::Entry::default_of(quota).number(tx),
        own => Ok(own),
    }
}

pub(crate) fn own_quota(tx: &mut Tx<'_>, subject: Subject, quota: Quota) -> Result<Option<u64>, DbError> {
    let sql = "SELECT maximum FROM meta.quotas WHERE kind = $1 AND subject = $2 AND name = $3";
    tx.query_opt(sql, &subject.params_with([Value::text(quota.name())]))?.map(|row| row.count(0)).transpose()
}

/// Sets a limit. `None` restores the default.
pub(crate) fn set_quota(tx: &mut Tx<'_>, subject: Subject, quota: Quota, limit: Option<u64>) -> Result<(), DbError> {
    let sql = "DELETE FROM meta.quotas WHERE kind = $1 AND subject = $2 AND name = $3";
    tx.execute(sql, &subject.params_with([Value::text(quota.name())]))?;
    let Some(limit) = limit else { return Ok(()) };
    let sql = "INSERT INTO meta.quotas (kind, subject, name, maximum) VALUES ($1, $2, $3, $4)";
    tx.execute(sql, &subject.params_with([Value::text(quota.name()), count(limit)])).map(drop)
}

/// Refuses one more device, pool or member if `used` has reached the operator's limit.
pub(crate) fn must_be_below_quota(tx: &mut Tx<'_>, subject: Subject, which: Quota, used: u64) -> Result<(), DbError> {
    let Some(limit) = quota(tx, subject, which)?.filter(|limit| used >= *limit) else { return Ok(()) };
    let text = format!(
        "This {} has reached the quota that the cluster's operator set for it ({}: {limit}). Ask them to raise it.",
        subject.kind(),
        which.name()
    );
    Err(Refusal::new(RefusalKind::Exhausted, text).into())
}

/// Returns the number of bytes that an account's saved messages may take.
pub(crate) fn saved_bytes_limit(tx: &mut Tx<'_>, account: AccountId) -> Result<u64, DbError> {
    Ok(quota(tx, Subject::Account(account), Quota::SavedBytes)?.unwrap_or(SAVED_BYTES_MAX))
}
