//! A stateless node's background task. It finishes startup once the database answers, and then polls it for the members,
//! the cluster version and the CA.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rockpool_admin::rotation::locked_out_error;
use rockpool_cluster::cluster::{not_a_member_message, prepare_database, read_ca_state};
use rockpool_cluster::error::StartError;
use rockpool_cluster::listen::ReadyState;
use rockpool_database::database::{Database, DbError, ExternalStore, Tx};
use rockpool_database::roles;
use rockpool_runtime::ClusterVersion;
use tokio::time::{sleep, timeout};

use super::explain;
use super::record::{self, Phase, StoreRecord};
use crate::node::maintenance::{
    announce_to_others, maintain_tables, open_services, refresh_members, retry_until_majority,
};
use crate::node::root_password::RootPasswordSync;
use crate::node::{NodeContext, NodeState};

/// How often the members and the record are read. It bounds how long a removed node keeps serving.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const OUTCOME_SWEEP_INTERVAL: Duration = Duration::from_secs(3_600);

/// Finishes the node's startup, then runs its background maintenance.
pub(in crate::node) async fn run(context: Arc<NodeContext>) {
    let Some(store) = context.database.external() else { return };
    let Some(Err(error)) = context.stopping.run_until_cancelled(serve(&context, store)).await else { return };
    context.ready.store(false, Ordering::SeqCst);
    context.stage.send_replace(NodeState::Failed(Arc::new(explain(error))));
}

async fn serve(context: &NodeContext, store: &ExternalStore) -> Result<Infallible, StartError> {
    finish_startup(context, store).await?;
    context.ready.store(true, Ordering::SeqCst);
    context.stage.send_replace(NodeState::Ready);
    tokio::select! {
        failure = follow_cluster(context, store) => Err(failure),
        never = maintain_tables(context) => Ok(never),
        never = confirm_writes_forever(store) => Ok(never),
        never = delete_old_outcomes_forever(store) => Ok(never),
    }
}

async fn finish_startup(context: &NodeContext, store: &ExternalStore) -> Result<(), StartError> {
    let (cluster_id, own) = (context.identity.cluster_id, context.table.own());
    let activate = || record::advance(store, cluster_id, &Phase::RESUMABLE, Phase::Active);
    retry_until_majority(context, "the cluster's record", activate).await?;
    if retry_until_majority(context, "the cluster's CA", || refresh_record(context, store)).await? == Trust::Retired {
        return Err(locked_out_error(&context.folder));
    }
    let announce = || context.members.announce(cluster_id, own, env!("CARGO_PKG_VERSION"));
    let members = retry_until_majority(context, "its members", announce).await?;
    // The others would otherwise refuse this node's calls until their next poll.
    announce_to_others(context, own.node_id, &members).await?;
    // The first node may be gone, so any member creates the system tables of its release.
    let verifier = roles::new_verifier(&context.database, &context.root_password.current()).map_err(DbError::from)?;
    let prepare = || prepare_database(&context.database, cluster_id, own, &verifier);
    retry_until_majority(context, "its system tables", prepare).await?;
    retry_until_majority(context, "a first write", || store.confirm_writes()).await?;
    open_services(context).await
}

/// Polls the database until it shows that this node must stop, and returns why.
async fn follow_cluster(context: &NodeContext, store: &ExternalStore) -> StartError {
    let mut root = RootPasswordSync::default();
    loop {
        match poll(context, store, &mut root).await.map_err(explain) {
            Ok(()) => {}
            Err(error @ (StartError::Foreign(_) | StartError::Removed(_) | StartError::Refused(_))) => return error,
            Err(error) => tracing::debug!(%error, "the member list can't be read now"),
        }
        tokio::select! {
            () = context.changed.notified() => {}
            () = sleep(POLL_INTERVAL) => {}
        }
    }
}

async fn poll(context: &NodeContext, store: &ExternalStore, root: &mut RootPasswordSync) -> Result<(), StartError> {
    if refresh_record(context, store).await? == Trust::Retired {
        return Err(locked_out_error(&context.folder));
    }
    let node = context.identity.node_id;
    let is_member = refresh_members(context, root).await?.members.contains_key(&node);
    if is_member { Ok(()) } else { Err(StartError::Removed(not_a_member_message(node))) }
}

/// Whether the cluster still trusts the CA that this node uses.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Trust {
    Current,
    Retired,
}

/// Checks that the database is the cluster's copy in use, and adopts its cluster version.
async fn refresh_record(context: &NodeContext, store: &ExternalStore) -> Result<Trust, DbError> {
    let used = context.table.tls().authority.clone();
    let (found, authorities) = store.report(|tx| Ok((record::read(tx)?, read_ca_state(tx)?))).await?;
    store.set_cluster_version(record::check(found, context.identity.cluster_id, &[Phase::Active])?.version);
    let is_retired = authorities.is_some_and(|state| state.trusted().all(|trusted| trusted.0 != used));
    // The node may have followed a rotation meanwhile.
    Ok(if is_retired && context.table.tls().authority == used { Trust::Retired } else { Trust::Current })
}

async fn confirm_writes_forever(store: &ExternalStore) -> Infallible {
    loop {
        sleep(POLL_INTERVAL).await;
        if let Err(error) = store.confirm_writes().await {
            tracing::debug!(%error, "the node is not ready until a write is committed");
        }
    }
}

async fn delete_old_outcomes_forever(store: &ExternalStore) -> Infallible {
    loop {
        sleep(OUTCOME_SWEEP_INTERVAL).await;
        if let Err(error) = store.delete_old_outcomes().await {
            tracing::warn!(%error, "old outcomes of commits could not be removed; it is tried again later");
        }
    }
}

pub(in crate::node) async fn check_readiness(store: &ExternalStore, within: Duration) -> ReadyState {
    match timeout(within, store.report(record::read)).await {
        Ok(Ok(_)) => store.problem().map_or(ReadyState::Ready, ReadyState::NotReady),
        Ok(Err(error)) => ReadyState::NotReady(error.to_string()),
        Err(_) => ReadyState::NotReady(store.problem().unwrap_or_else(|| "the database does not answer".to_owned())),
    }
}

/// Raises the cluster version in the record. Each node adopts it at its next poll.
pub(in crate::node) async fn raise_version(database: &Database, to: ClusterVersion) -> Result<(), DbError> {
    let raise = |tx: &mut Tx<'_>| -> Result<(), DbError> {
        let lower = record::read(tx)?.filter(|found| found.version < to);
        lower.map_or(Ok(()), |found| record::write(tx, StoreRecord { version: to, ..found }))
    };
    database.transaction(raise).await
}
