//! `pool resume`: gets a pool going again after its cluster was restored from a backup, by ending the wait for devices
//! that do not return, or by leaving a fork.

use rockpool_peer_core::names::sanitize_for_display;
use rockpool_proto::{AccountId, PoolId};
use rockpool_trust::{Action, Commit, Ledger, LedgerChange, LedgerRequest};

use super::{Warn, parse_id};
use crate::api::{ApiError, ErrorCode};
use crate::client::{Cluster, PoolResync};
use crate::home::Home;
use crate::home::resync::PoolFork;

/// What resuming a pool would do. The user confirms it first.
#[derive(Debug)]
#[non_exhaustive]
pub enum ResumePlan {
    /// The pool neither waits nor has forked.
    Nothing,
    /// Stop waiting for these devices, each as `LOGIN/DEVICE`.
    EndWait {
        devices: Vec<String>,
        and_more: bool,
    },
    FollowCluster(BranchChange),
}

/// A change from this device's branch of a forked ledger to the cluster's.
#[derive(Debug)]
pub struct BranchChange {
    /// The changes of this device's branch that are undone, as sentences for the user.
    pub undone: Vec<String>,
    chosen: Vec<Commit>,
    /// The undone removals and revocations, which this device tries to commit again.
    redo: Vec<(Action, String)>,
}

/// Returns the id and name of the forked pool that has this name or id prefix. Such a pool may be missing from the
/// cluster's list, if this account's joining was lost.
pub fn find_forked_pool(home: &Home, text: &str) -> Result<Option<(PoolId, String)>, ApiError> {
    let mut found = Vec::new();
    for pool in home.pools_with_commits()?.into_iter().filter(|pool| home.fork(*pool).is_some()) {
        let name = replay(pool, &home.commits(pool)?).name().to_owned();
        if rockpool_text::fold(&name) == rockpool_text::fold(rockpool_text::trim(text))
            || (!text.is_empty() && pool.to_string().starts_with(&text.to_ascii_lowercase()))
        {
            found.push((pool, name));
        }
    }
    Ok(found.pop().filter(|_| found.is_empty()))
}

fn replay(pool: PoolId, commits: &[Commit]) -> Ledger {
    let mut ledger = Ledger::new(pool);
    commits.iter().for_each(|commit| drop(ledger.restore(commit)));
    ledger
}

/// Finds out what keeps a pool from working. Changes nothing that the user must confirm.
pub async fn plan(cluster: &Cluster, pool: PoolId) -> Result<ResumePlan, ApiError> {
    // Listing the pools is the call by which a device notices a restore.
    let mut listed = cluster.pools().await?.into_iter().map(|listed| parse_id::<PoolId>(&hex::encode(listed.pool_id)));
    let (state, home) = (cluster.resync_pool(pool).await?, cluster.home());
    if matches!(home.fork(pool), None | Some(PoolFork::Resolved)) {
        return Ok(match state {
            PoolResync::Waiting(wait) => ResumePlan::EndWait {
                devices: wait.devices.iter().map(|name| sanitize_for_display(name)).collect(),
                and_more: wait.and_more,
            },
            PoolResync::Ready | PoolResync::Forked => ResumePlan::Nothing,
        });
    }
    if !home.has_seen_restore() {
        let text = "this pool's cluster has signed conflicting changes although it was never restored from a backup, \
                    so it lies. Make a new pool, on another cluster";
        return Err(ApiError::new(ErrorCode::Damaged, text));
    }
    if !listed.any(|id| id == Ok(pool)) {
        let text = "the restored cluster does not have you as a member of this pool. Ask for a new invite, and run \
                    \"rockpool pool join\" with it, then this command, then the join again";
        return Err(ApiError::new(ErrorCode::Denied, text));
    }
    let ours = home.commits(pool)?;
    let chosen = fetch_cluster_branch(cluster, pool, &ours).await?;
    Ok(ResumePlan::FollowCluster(compare_branches(pool, home.account_id()?, &ours, chosen)))
}

/// Fetches and verifies the cluster's whole ledger, which must start with the same commit as ours.
async fn fetch_cluster_branch(cluster: &Cluster, pool: PoolId, ours: &[Commit]) -> Result<Vec<Commit>, ApiError> {
    let (mut ledger, mut chosen) = (Ledger::new(pool), Vec::new());
    ours.first().into_iter().for_each(|first| ledger.expect_upgrade(first));
    loop {
        let reply =
            cluster.exchange(pool, &LedgerRequest { after: ledger.epoch(), ..LedgerRequest::default() }).await?;
        let is_last = reply.commits.is_empty() || reply.commits.last().is_some_and(|last| last.epoch() >= reply.epoch);
        let verified = reply.commits.iter().try_for_each(|commit| ledger.append(commit).map(drop));
        if verified.is_err() || !ours.first().is_some_and(|first| ledger.contains(first)) {
            let text = "the cluster has another pool under this id. Make a new pool, and tell its operator";
            return Err(ApiError::new(ErrorCode::Damaged, text));
        }
        chosen.extend(reply.commits);
        if is_last {
            return Ok(chosen);
        }
    }
}

fn compare_branches(pool: PoolId, me: AccountId, ours: &[Commit], chosen: Vec<Commit>) -> BranchChange {
    let (common, lost) = ours.split_at(ours.iter().zip(&chosen).take_while(|(a, b)| a.hash() == b.hash()).count());
    let (mut ledger, theirs) = (replay(pool, common), replay(pool, &chosen));
    let (forked_after, mut undone, mut redo) = (ledger.epoch(), Vec::new(), Vec::new());
    for commit in lost {
        let changes = ledger.restore(commit).unwrap_or_default();
        let name =
            |id: AccountId| sanitize_for_display(&ledger.people().get(&id).map(|it| it.name(id)).unwrap_or_default());
        let author = name(commit.account());
        let action = match commit.act() {
            act if act.mailbox_setting().or(act.mailbox_files_setting()).is_some() => {
                Some(format!("a change of the mailbox setting by {author}"))
            }
            act if act.relay_setting().is_some() => Some(format!("a change of the relay setting by {author}")),
            Action::Invite { .. } => Some(format!("an invite by {author}")),
            Action::EndInvite(_) => Some(format!("the end of an invite, by {author}")),
            Action::SetRules(_) => Some(format!("a change of the settings by {author}")),
            Action::Propose(_) | Action::Vote(..) => Some(format!("a proposal or vote by {author}")),
            Action::Revoke(device) => {
                let text = format!("the revocation of device {:.12} of {author}", device.to_string());
                redo.extend((commit.account() == me).then(|| (commit.act().clone(), text.clone())));
                Some(text)
            }
            _ => None,
        };
        undone.extend(action);
        for change in changes {
            match change {
                LedgerChange::Joined(account) => undone.push(format!("the joining of {}", name(account))),
                LedgerChange::Role(account, _) => undone.push(format!("the new role of {}", name(account))),
                LedgerChange::Announced(_) => undone.push("an announcement".into()),
                LedgerChange::Left(account) => {
                    let text = format!("the removal of {}", name(account));
                    let is_still_in = theirs.member(account).is_some_and(|it| it.joined.epoch <= forked_after);
                    let removal = Action::Remove { account, since_ms: None };
                    redo.extend((is_still_in && account != me).then(|| (removal, text.clone())));
                    undone.push(text);
                }
                _ => {}
            }
        }
    }
    redo.retain(|(act, _)| !matches!(act, Action::Remove { account, .. } if ledger.member(*account).is_some()));
    BranchChange { undone, chosen, redo }
}

/// Carries out a plan. After a change of branch the pool must be opened again.
pub async fn execute(cluster: &Cluster, pool: PoolId, plan: ResumePlan, warn: Warn<'_>) -> Result<(), ApiError> {
    match plan {
        ResumePlan::Nothing => Ok(()),
        ResumePlan::EndWait { .. } => cluster.end_recovery_wait(pool).await,
        ResumePlan::FollowCluster(BranchChange { chosen, redo, .. }) => {
            cluster.home().save_chosen_branch(pool, &chosen)?;
            for (act, what) in redo {
                if let Err(error) = cluster.act(pool, act).await {
                    warn(format!(
                        "Only the cluster enforces {what} now, because it could not be repeated here: {error}"
                    ));
                }
            }
            Ok(())
        }
    }
}
