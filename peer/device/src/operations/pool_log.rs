//! Who joined and left a pool, and who renamed it, from the ledger.

use rockpool_proto::{AccountId, PoolId};
use rockpool_trust::{Action, Commit, Ledger, LedgerChange};
use serde::Serialize;

use super::{Warn, pools};
use crate::api::{ApiError, ErrorCode};
use crate::client::Cluster;

const CHANGES_MAX: usize = 1_000;

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[non_exhaustive]
pub struct PoolLog {
    /// The newest changes, oldest first. Empty for a pool without a ledger.
    pub changes: Vec<PoolChange>,
    /// This account may not read what was said before this time. 0 if it may read everything.
    pub reads_from_ms: u64,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[non_exhaustive]
pub struct PoolChange {
    /// Milliseconds since 1970 UTC, by the cluster's clock.
    pub at_ms: u64,
    pub what: PoolChangeKind,
    /// The id in hex of the person who did it or was removed.
    pub account_id: String,
    pub login_name: String,
    /// The pool's name after the change.
    pub pool: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum PoolChangeKind {
    Created,
    Joined,
    Left,
    Removed,
    Renamed,
}

/// Returns a pool's log, and caches a new name from it. While the cluster is unreachable, the log is as this device last
/// saw it.
pub async fn read(cluster: &Cluster, pool: PoolId, warn: Warn<'_>) -> Result<PoolLog, ApiError> {
    if let Err(error) = cluster.ledger(pool).await
        && error.code != ErrorCode::Unavailable
    {
        return Err(error);
    }
    let log = replay(pool, &cluster.home().commits(pool)?, cluster.home().account_id()?);
    // A node of an earlier release gives no hint of a rename.
    if let Some(rename) = log.changes.iter().rfind(|change| change.what == PoolChangeKind::Renamed) {
        pools::cache_name(cluster.home(), pool, &rename.pool, warn);
    }
    Ok(log)
}

fn replay(pool: PoolId, commits: &[Commit], me: AccountId) -> PoolLog {
    let (mut ledger, mut changes) = (Ledger::new(pool), Vec::new());
    for commit in commits {
        let Ok(effects) = ledger.restore(commit) else { break };
        let mut events = Vec::from_iter(effects.into_iter().filter_map(|effect| membership_event(commit, effect)));
        let rename = ledger.renames().last().filter(|rename| rename.at.epoch == commit.epoch());
        events.extend(rename.map(|rename| (PoolChangeKind::Renamed, rename.by)));
        changes.extend(events.into_iter().map(|(what, account)| PoolChange {
            at_ms: ledger.at_ms(),
            what,
            account_id: hex::encode(account.0),
            login_name: ledger.people().get(&account).map(|person| person.name(account)).unwrap_or_default(),
            pool: ledger.current_name().to_owned(),
        }));
    }
    let changes = changes.split_off(changes.len().saturating_sub(CHANGES_MAX));
    PoolLog { changes, reads_from_ms: ledger.member(me).map_or(0, |person| person.reads_from.ms) }
}

fn membership_event(commit: &Commit, effect: LedgerChange) -> Option<(PoolChangeKind, AccountId)> {
    match (effect, commit.act()) {
        (LedgerChange::Joined(account), Action::Found { .. }) => Some((PoolChangeKind::Created, account)),
        (LedgerChange::Joined(account), _) => Some((PoolChangeKind::Joined, account)),
        (LedgerChange::Left(account), Action::Remove { .. }) if account == commit.account() => {
            Some((PoolChangeKind::Left, account))
        }
        (LedgerChange::Left(account), _) => Some((PoolChangeKind::Removed, account)),
        _ => None,
    }
}
