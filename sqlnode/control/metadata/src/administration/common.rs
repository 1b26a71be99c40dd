//! The parts of administration that accounts and pools share: paging, ids, suspensions and quotas.

use rockpool_proto::cluster::v1 as wire;
use rockpool_proto::limits::{ADMINISTRATION_PAGE_ROWS_MAX, SUSPENSION_REASON_CHARS_MAX};
use rockpool_types::Value;
use uuid::Uuid;

use crate::database::{Backend, DbError, Refusal, RefusalKind, Row, Tx, count};
use crate::meta::restrictions::{self, Quota, Subject};

const PAGE_ROWS_DEFAULT: u32 = 100;
/// The number of rows that one transaction of a listing reads.
const BATCH_ROWS: usize = 500;
/// The number of transactions after which a listing returns what it has found so far.
const BATCHES_PER_CALL_MAX: usize = 100;
/// The steps of a deletion that share its first transaction, so that all but large ones are atomic.
const ATOMIC_STEPS: usize = 8;

pub(super) fn invalid(text: impl Into<String>) -> DbError {
    Refusal::new(RefusalKind::Invalid, text).into()
}

/// Parses an id in hex, with or without the dashes that SQL shows.
pub(super) fn parse_id(text: &str) -> Option<[u8; 16]> {
    Uuid::try_parse(text.trim()).ok().map(Uuid::into_bytes)
}

/// A table that is listed with keyset pagination.
pub(super) trait Listing {
    type Summary: Send;
    /// Selects at most `$2` rows after the cursor `$1`, in the cursor's order.
    const BATCH_QUERY: &'static str;

    fn parse_cursor(text: &str) -> Result<Value, DbError>;
    fn cursor(row: &Row) -> Result<String, DbError>;
    /// Returns a row's subject and the names to search, or `None` if the row is never listed.
    fn subject_and_names(row: &Row) -> Result<Option<(Subject, Vec<&str>)>, DbError>;
    fn summarize(tx: &mut Tx<'_>, row: &Row) -> Result<Self::Summary, DbError>;
}

/// Returns one page of matching rows and the cursor of the next, which is empty at the end.
pub(super) async fn list<L: Listing>(
    database: &dyn Backend,
    request: &wire::SubjectListRequest,
) -> Result<(Vec<L::Summary>, String), DbError> {
    let limit = if request.limit == 0 { PAGE_ROWS_DEFAULT } else { request.limit };
    if limit > ADMINISTRATION_PAGE_ROWS_MAX {
        return Err(invalid(format!("a page has at most {ADMINISTRATION_PAGE_ROWS_MAX} rows; ask for fewer")));
    }
    let (mut found, mut after) = (Vec::new(), request.after.clone());
    for _ in 0..BATCHES_PER_CALL_MAX {
        let wanted = limit as usize - found.len();
        let (batch, next) = database.transaction(|tx| read_batch::<L>(tx, request, &after, wanted)).await?;
        found.extend(batch);
        after = next;
        if after.is_empty() || found.len() == limit as usize {
            break;
        }
    }
    Ok((found, after))
}

fn read_batch<L: Listing>(
    tx: &mut Tx<'_>,
    request: &wire::SubjectListRequest,
    after: &str,
    wanted: usize,
) -> Result<(Vec<L::Summary>, String), DbError> {
    let rows = tx.query(L::BATCH_QUERY, &[L::parse_cursor(after)?, count(BATCH_ROWS as u64)])?;
    let search = rockpool_text::fold(rockpool_text::trim(&request.search));
    let (mut found, mut next) = (Vec::new(), String::new());
    for row in &rows {
        if found.len() == wanted {
            return Ok((found, next));
        }
        next = L::cursor(row)?;
        let Some((subject, names)) = L::subject_and_names(row)? else { continue };
        let is_match = names.iter().any(|name| rockpool_text::fold(name).contains(&search))
            || hex::encode(subject.id()).starts_with(&search);
        if is_match && (!request.suspended_only || restrictions::restriction(tx, subject)?.is_some()) {
            found.push(L::summarize(tx, row)?);
        }
    }
    Ok((found, if rows.len() == BATCH_ROWS { next } else { String::new() }))
}

pub(super) fn restriction(tx: &mut Tx<'_>, subject: Subject) -> Result<Option<wire::Restriction>, DbError> {
    let found = restrictions::restriction(tx, subject)?;
    Ok(found.map(|it| wire::Restriction { deleted: it.deleted, reason: it.reason, since_us: it.since_us }))
}

/// Refuses a change to a subject that the operator has deleted, or has begun to delete.
pub(super) fn must_not_be_deleted(tx: &mut Tx<'_>, subject: Subject) -> Result<(), DbError> {
    match restrictions::restriction(tx, subject)?.is_some_and(|it| it.deleted) {
        true => Err(deleted_error(subject)),
        false => Ok(()),
    }
}

/// Runs `begin`, and then `step` until it returns false. An error says what is in the way, such as an operator's foreign
/// key, and whether anything is deleted.
pub(super) async fn delete(
    database: &dyn Backend,
    begin: impl Fn(&mut Tx<'_>) -> Result<(), DbError> + Sync,
    step: impl Fn(&mut Tx<'_>) -> Result<bool, DbError> + Sync,
) -> Result<(), DbError> {
    let refusal = |text: String| DbError::from(Refusal::new(RefusalKind::FailedPrecondition, text));
    let begun = database.transaction(|tx| {
        begin(tx)?;
        (0..ATOMIC_STEPS).try_fold(true, |has_more, _| Ok(has_more && step(tx)?))
    });
    let mut has_more = begun.await.map_err(|error| match error {
        DbError::Sql(error) => refusal(format!("{error}. Nothing was changed")),
        other => other,
    })?;
    while has_more {
        let unfinished = |error| refusal(format!("{error}. The deletion has begun: run it again with the id"));
        has_more = database.transaction(&step).await.map_err(unfinished)?;
    }
    Ok(())
}

pub(super) fn deleted_error(subject: Subject) -> DbError {
    Refusal::new(RefusalKind::FailedPrecondition, format!("this {} is deleted", subject.kind())).into()
}

pub(super) fn suspend(tx: &mut Tx<'_>, subject: Subject, reason: &str) -> Result<(), DbError> {
    if reason.chars().count() > SUSPENSION_REASON_CHARS_MAX || reason.trim().chars().any(char::is_control) {
        return Err(invalid(format!(
            "give the reason as one line of at most {SUSPENSION_REASON_CHARS_MAX} characters"
        )));
    }
    restrictions::restrict(tx, subject, false, reason.trim())
}

pub(super) fn set_quotas(tx: &mut Tx<'_>, subject: Subject, changes: &wire::QuotaChanges) -> Result<(), DbError> {
    for wire::QuotaChange { name, limit } in &changes.changes {
        let Some(&quota) = subject.quotas().iter().find(|quota| quota.name() == name) else {
            let names: Vec<_> = subject.quotas().iter().map(|quota| quota.name()).collect();
            return Err(invalid(format!("this {} has no such quota; it has: {}", subject.kind(), names.join(", "))));
        };
        let most = quota.built_in_limit();
        if limit.is_some_and(|limit| limit > most) {
            return Err(invalid(format!("a quota can only lower a built-in limit; give at most {most} for {name}")));
        }
        restrictions::set_quota(tx, subject, quota, *limit)?;
    }
    Ok(())
}

pub(super) fn quota_usage(
    tx: &mut Tx<'_>,
    subject: Subject,
    quota: Quota,
    used: u64,
) -> Result<wire::QuotaUsage, DbError> {
    let set = restrictions::own_quota(tx, subject, quota)?;
    let limit = restrictions::quota(tx, subject, quota)?.unwrap_or(quota.built_in_limit());
    Ok(wire::QuotaUsage { name: quota.name().to_owned(), used, limit, is_default: set.is_none() })
}

/// Converts rows of an id, a name and a role.
pub(super) fn memberships(rows: &[Row]) -> Result<Vec<wire::MembershipSummary>, DbError> {
    let membership = |row: &Row| {
        let (name, role) = (row.text(1)?.to_owned(), row.text(2)?.to_owned());
        Ok(wire::MembershipSummary { id: row.uuid(0)?.to_vec().into(), name, role })
    };
    rows.iter().map(membership).collect()
}

/// Returns the refusal of an unknown account or pool, which devices may still return to a restored cluster.
pub(super) fn not_found(tx: &mut Tx<'_>, kind: &str, text: &str) -> Result<DbError, DbError> {
    let advice = crate::meta::restore::latest(tx)?.map(|_| {
        format!(
            ". One that is newer than the restored backup returns with its devices. To keep it out, run in SQL: \
             INSERT INTO meta.suspend_on_return VALUES ('{kind}', 'NAME')"
        )
    });
    Ok(Refusal::new(RefusalKind::NotFound, format!("{text}{}", advice.unwrap_or_default())).into())
}
