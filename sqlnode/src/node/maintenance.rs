//! A node's background task. It finishes startup once there is a majority, then keeps the member list current and
//! executes the commands of `rockpool_directory::reconciler`.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use rockpool_admin::rotation::wait_until_locked_out;
use rockpool_base::{Now, Time};
use rockpool_cluster::cluster::{MemberList, MemberTable, REMOVED_BUT_VOTING, not_a_member_message, prepare_database};
use rockpool_cluster::compat::{self, Rollout};
use rockpool_cluster::error::StartError;
use rockpool_cluster::listen::with_instrumentation;
use rockpool_database::database::{DbError, RefusalKind};
use rockpool_database::roles;
use rockpool_directory::reconciler::{Change, Input, Membership, Output, Reconciler, Replica};
use rockpool_metadata::coordinators::Coordinators;
use rockpool_metadata::meta::background_migrations;
use rockpool_metadata::meta::guests;
use rockpool_metadata::meta::sweep::sweep;
use rockpool_metadata::services::{Services, reconcile_parts};
use rockpool_runtime::{Engine, GroupStatus, NodeId, Role};
use tokio::time::{Instant, sleep_until};

use super::folder_check::{engine_failure, root_cause};
use super::full_disk::hand_over_when_full;
use super::root_password::RootPasswordSync;
use super::{NodeContext, NodeState, clock, identify};

/// Timeout for announcing this node's addresses to another member.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(3);
/// Retry interval while there is no majority.
const NO_MAJORITY_RETRY_DELAY: Duration = Duration::from_millis(300);
/// Interval between sweeps for expired rows.
const SWEEP_INTERVAL: Duration = Duration::from_secs(3_600);
/// Interval between comparisons of the parcels' records with their store.
const PART_SWEEP_INTERVAL: Duration = Duration::from_secs(600);
/// Interval between removals of expired guests, which bounds how long one stays listed in a pool.
const GUEST_EXPIRY_INTERVAL: Duration = Duration::from_secs(3);

/// Finishes the node's startup, then runs its background maintenance.
pub(super) async fn run(context: Arc<NodeContext>, engine: Engine) {
    let locked_out = || wait_until_locked_out(&context.table, &engine, &context.folder);
    let brought_up = tokio::select! {
        () = context.stopping.cancelled() => return,
        brought_up = finish_startup(&context) => brought_up,
        failure = engine_failure(&engine) => Err(failure),
        refusal = locked_out() => Err(refusal),
    };
    let has_services = match brought_up {
        Ok(has_services) => has_services,
        Err(error) => {
            context.stage.send_replace(NodeState::Failed(Arc::new(root_cause(&engine, error))));
            return;
        }
    };
    context.ready.store(true, Ordering::SeqCst);
    context.stage.send_replace(NodeState::Ready);
    let reconciled = tokio::select! {
        biased;
        reconciled = run_reconciler(&context, &engine) => reconciled,
        never = hand_over_when_full(&context, &engine) => match never {},
        Err(error) = maintain_services(&context, has_services) => Err(error),
        refusal = locked_out() => Err(refusal),
    };
    let failed = match reconciled {
        Ok(()) => return,
        Err(failed) => failed,
    };
    context.ready.store(false, Ordering::SeqCst);
    context.stage.send_replace(NodeState::Failed(Arc::new(root_cause(&engine, failed))));
}

/// Runs the periodic work of the services for devices. During an upgrade from the first release, it first waits until
/// all nodes are upgraded, and then starts those services.
async fn maintain_services(context: &NodeContext, are_open: bool) -> Result<Infallible, StartError> {
    if !are_open {
        // Check the catalog too: another node may already have detected the end of the upgrade and migrated it.
        while !matches!(compat::is_catalog_outdated(&context.database).await, Ok(false))
            && compat::query_rollout_progress(&context.table).await != Rollout::Done
        {
            tokio::time::sleep(NO_MAJORITY_RETRY_DELAY).await;
        }
        prepare_tables(context).await?;
        open_services(context).await?;
        context.stage.send_replace(NodeState::Ready);
        tracing::info!("the cluster's data is migrated: this node serves devices and schema changes now");
    }
    tokio::select! {
        never = maintain_tables(context) => Ok(never),
        never = context.database.maintain_schema() => Ok(never),
    }
}

/// Runs the periodic work on the services' tables, which is the same in every store.
pub(super) async fn maintain_tables(context: &NodeContext) -> Infallible {
    tokio::select! {
        never = sweep_forever(context) => never,
        never = reconcile_parts_forever(context) => never,
        never = expire_guests_forever(context) => never,
        never = background_migrations::run_then_idle(&context.database) => never,
    }
}

async fn expire_guests_forever(context: &NodeContext) -> Infallible {
    loop {
        tokio::time::sleep(GUEST_EXPIRY_INTERVAL).await;
        if let Err(error) = guests::remove_expired(&context.database).await {
            tracing::debug!(%error, "expired guests are still listed in their pools; it is tried again");
        }
    }
}

async fn reconcile_parts_forever(context: &NodeContext) -> Infallible {
    loop {
        if let Err(error) = reconcile_parts(&context.database, &*context.parcel_parts).await {
            tracing::warn!(error, "the check of the store for the mailboxes' files has found a problem");
        }
        tokio::time::sleep(PART_SWEEP_INTERVAL).await;
    }
}

async fn sweep_forever(context: &NodeContext) -> Infallible {
    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        if let Err(error) = sweep(&context.database).await {
            tracing::warn!(%error, "expired sessions could not be removed; it is tried again later");
        }
    }
}

/// Drives the cluster membership reconciler until the node stops. An error is fatal to the node: its store failed, or
/// it was removed.
async fn run_reconciler(context: &NodeContext, engine: &Engine) -> Result<(), StartError> {
    let started = Instant::now();
    let now = || Now { time: Time::default().after(started.elapsed()), wall_ms: 0 };
    let mut reconciler = Reconciler::new(context.identity.node_id);
    let mut root = RootPasswordSync::default();
    let mut status = engine.subscribe();
    loop {
        if let Some(failure) = &status.borrow_and_update().failure {
            return Err(StartError::Store(failure.to_string()));
        }
        let input = match reconciler.poll_output() {
            // On shutdown, do not wait for a transaction's retries.
            Some(output) => tokio::select! {
                biased;
                () = context.stopping.cancelled() => return Ok(()),
                input = execute_reconciler_output(context, engine, &mut root, output) => input?,
            },
            None => {
                let due = reconciler.poll_timeout().map_or(started, |due| started + due.since(Time::default()));
                tokio::select! {
                    biased;
                    () = context.stopping.cancelled() => return Ok(()),
                    () = context.changed.notified() => Input::MembersChanged,
                    () = sleep_until(due) => Input::Timeout,
                    failure = status.wait_for(|status| status.failure.is_some()) => match failure {
                        Ok(_) => continue,
                        Err(_) => return Ok(()),
                    },
                }
            }
        };
        reconciler.handle_input(now(), Input::Replicas(replica_states(Some(engine))));
        reconciler.handle_input(now(), input);
    }
}

fn replica_states(engine: Option<&Engine>) -> Vec<Replica> {
    let Some(engine) = engine else { return Vec::new() };
    let replica = |group: &GroupStatus| Replica {
        group: group.group,
        leads: group.role == Role::Leader,
        nodes: [&group.voters, &group.voters_outgoing, &group.learners].into_iter().flatten().copied().collect(),
    };
    engine.status().groups.iter().map(replica).collect()
}

/// Returns whether a node is in the Raft group, according to this node's replica.
pub(super) fn is_in_group(engine: Option<&Engine>, node: NodeId) -> bool {
    replica_states(engine).iter().any(|replica| replica.nodes.contains(&node))
}

async fn execute_reconciler_output(
    context: &NodeContext,
    engine: &Engine,
    root: &mut RootPasswordSync,
    output: Output,
) -> Result<Input, StartError> {
    Ok(match output {
        Output::Look => match refresh_members(context, root).await {
            Ok(membership) => Input::Looked(Some(membership)),
            Err(error) => {
                tracing::debug!(%error, "the member list can't be read now");
                Input::Looked(None)
            }
        },
        Output::AskOthers => Input::OthersAnswered { removed: is_removed_per_peers(context).await },
        Output::Change(change) => {
            let changed = match &change {
                Change::Add { node, address, .. } => engine.add_node(*node, address.clone()).await,
                Change::Remove { node, .. } => engine.remove_node(*node).await,
                Change::HandOver { .. } => engine.transfer_leadership(None).await,
            };
            match changed {
                Ok(()) => tracing::info!(?change, "the group has changed"),
                Err(error) => tracing::debug!(?change, %error, "the group can't be changed yet"),
            }
            Input::ChangeEnded
        }
        Output::Stop => return Err(StartError::Removed(not_a_member_message(context.identity.node_id))),
    })
}

/// Returns whether the services for devices are open. They stay closed while members run the first release, whose tables
/// this program must not migrate yet.
async fn finish_startup(context: &NodeContext) -> Result<bool, StartError> {
    // Announce to the other members first: a removed node would otherwise wait for a majority forever.
    let alone = context.table.all().len() == 1;
    if alone {
        context.dated.cancelled().await;
    } else {
        adopt_member_list(context, announce_self(context).await?)?;
    }
    while retry_until_majority(context, "its catalog", || compat::is_catalog_outdated(&context.database)).await? {
        // Refresh the member list: the cached one may be stale, and the check of the upgrade's progress counts members.
        adopt_member_list(context, retry_until_majority(context, "its members", || context.members.list()).await?.0)?;
        match compat::query_rollout_progress(&context.table).await {
            Rollout::Done => break,
            Rollout::NoMajority => tokio::time::sleep(NO_MAJORITY_RETRY_DELAY).await,
            Rollout::OldMembers(old) => {
                let old = old.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ");
                tracing::warn!(
                    "still on the first release: {old}. Until they are upgraded, this node serves SQL without schema \
                     changes, and devices use the old nodes"
                );
                return Ok(false);
            }
        }
    }
    prepare_tables(context).await?;
    if alone {
        adopt_member_list(context, announce_self(context).await?)?;
    }
    open_services(context).await?;
    Ok(true)
}

/// Migrates an outdated catalog, and on the first node creates the system tables.
async fn prepare_tables(context: &NodeContext) -> Result<(), StartError> {
    retry_until_majority(context, "its catalog", || compat::migrate(&context.database)).await?;
    if context.identity.node_id == identify::FIRST_NODE {
        let verifier = roles::new_verifier(&context.database, &context.root_password.current())
            .map_err(|error| StartError::Store(error.to_string()))?;
        let own = context.table.own();
        retry_until_majority(context, "its system tables", || {
            prepare_database(&context.database, context.identity.cluster_id, own, &verifier)
        })
        .await?;
    }
    Ok(())
}

pub(super) async fn open_services(context: &NodeContext) -> Result<(), StartError> {
    // A majority is up now, which it may not have been at the last check.
    clock::check(context).await;
    let coordinators =
        Coordinators::start(context.database.clone(), Arc::clone(&context.table) as _, context.ice.clone());
    let services = retry_until_majority(context, "the metadata services", || {
        Services::open(context.database.clone(), coordinators.clone(), Default::default(), context.sign_ups_per_hour)
    })
    .await?;
    *context.coordinators.lock() = Some(coordinators);
    let (node, setting) = (context.identity.node_id, context.reach.sign_ups);
    let database = context.database.with_reserve();
    let publish = || database.transaction(|tx| rockpool_metadata::meta::sign_up_rule::publish(tx, node, setting));
    retry_until_majority(context, "its rule for sign-ups", publish).await?;
    if let Some(settings) = &context.relay {
        let relay = retry_until_majority(context, "the relay", || services.start_relay(settings.clone())).await?;
        context.reach.relay.get_or_init(|| relay);
    }
    let services = services.with_mailbox_limit(context.mailbox_disk).with_sign_up_setting(setting);
    let services = services.with_part_store(context.parcel_parts.clone(), context.mailbox_files_disk);
    let routes = services.with_passwordless(context.passwordless.clone()).with_push(context.push.clone()).routes();
    context.late.put(with_instrumentation(routes, Arc::clone(&context.metrics)));
    Ok(())
}

/// Retries an operation until the cluster has a majority, or its external database answers. Any other failure is
/// returned.
pub(super) async fn retry_until_majority<T, F: Future<Output = Result<T, DbError>>>(
    context: &NodeContext,
    what: &str,
    work: impl Fn() -> F,
) -> Result<T, StartError> {
    let awaited = if context.engine.is_some() { "a majority of the members" } else { "the database" };
    context.stage.send_replace(NodeState::Waiting(format!("waiting for {awaited}, for {what}")));
    loop {
        match work().await {
            Ok(done) => return Ok(done),
            Err(error) if error.is_retryable() || matches!(error, DbError::OutcomeUnknown(_)) => {
                let why = format!("waiting for {awaited}, for {what}: {error}");
                tracing::info!("{why}");
                context.stage.send_replace(NodeState::Waiting(why));
            }
            Err(DbError::Disk { why, .. }) => drop(context.stage.send_replace(NodeState::Waiting(why))),
            Err(error) => return Err(error.into()),
        }
        if let Some(engine) = &context.engine
            && let Some(failure) = &engine.status().failure
        {
            return Err(StartError::Store(failure.to_string()));
        }
        tokio::time::sleep(NO_MAJORITY_RETRY_DELAY).await;
    }
}

/// Announces this node's addresses through any member that answers, and returns the member list.
async fn announce_self(context: &NodeContext) -> Result<MemberList, StartError> {
    let own = context.table.own();
    let cluster_id = context.identity.cluster_id;
    let others: Vec<NodeId> =
        context.table.all().iter().map(|member| member.node_id).filter(|node| *node != own.node_id).collect();
    let mut last = None;
    let why = "waiting for a majority of the members, to announce this node's addresses".to_owned();
    context.stage.send_replace(NodeState::Waiting(why));
    loop {
        for node in &others {
            let Some(client) = context.table.client(*node) else { continue };
            match client.announce(cluster_id, own).await {
                Ok(members) => {
                    announce_to_others(context, *node, &members).await?;
                    return Ok(members);
                }
                Err(StartError::Unreachable(why) | StartError::Undecided(why)) => last = Some(why),
                Err(refused) => return Err(refused),
            }
        }
        // If no other member answers, record this node's addresses through its own replica: this node may be the
        // majority, or part of it.
        match context.members.announce(cluster_id, own, env!("CARGO_PKG_VERSION")).await {
            Ok(members) => return Ok(members),
            Err(DbError::Refused(refusal)) if refusal.kind == RefusalKind::NotFound => {
                if !is_in_group(context.engine.as_ref(), own.node_id) {
                    return Err(StartError::Removed(refusal.to_string()));
                }
                context.stage.send_replace(NodeState::Waiting(REMOVED_BUT_VOTING.to_owned()));
                transfer_leadership(context).await;
            }
            Err(DbError::Refused(refusal)) if refusal.kind != RefusalKind::Unavailable => {
                return Err(StartError::Refused(refusal.to_string()));
            }
            Err(error) => {
                let why = last.take().unwrap_or_else(|| error.to_string());
                let why = format!("waiting for a majority of the members: {why}");
                tracing::info!("{why}");
                context.stage.send_replace(NodeState::Waiting(why));
            }
        }
        tokio::time::sleep(NO_MAJORITY_RETRY_DELAY).await;
    }
}

/// Transfers Raft leadership from this removed node to a current member. Does nothing unless this node is the leader.
///
/// Only the leader removes nodes from the Raft group, but a removed node never runs that step. The target must be a
/// member, since another removed node would only hand over again.
async fn transfer_leadership(context: &NodeContext) {
    let (Some(engine), Ok((list, _))) = (&context.engine, context.members.list().await) else { return };
    for member in list.nodes.iter().filter(|member| is_in_group(Some(engine), member.node_id)) {
        match engine.transfer_leadership(Some(member.node_id)).await {
            Ok(()) => return,
            Err(error) => tracing::debug!(node = %member.node_id, %error, "the leadership transfer failed"),
        }
    }
}

/// Announces this node's addresses to all other members. Each must know them before another node fails, or the rest
/// could not find each other. An unreachable member learns them from the others when it returns.
pub(super) async fn announce_to_others(
    context: &NodeContext,
    told: NodeId,
    members: &MemberList,
) -> Result<(), StartError> {
    adopt_member_list(context, members.clone())?;
    let own = context.table.own();
    let others = members.nodes.iter().map(|member| member.node_id);
    let others = others.filter(|node| *node != told && *node != own.node_id);
    let clients = others.filter_map(|node| Some((node, context.table.client(node)?)));
    let calls = clients.map(|(node, client)| async move {
        let told = tokio::time::timeout(ANNOUNCE_TIMEOUT, client.announce(context.identity.cluster_id, own)).await;
        if !matches!(told, Ok(Ok(_))) {
            tracing::debug!(%node, "could not be sent this node's addresses");
        }
    });
    join_all(calls).await;
    Ok(())
}

fn adopt_member_list(context: &NodeContext, members: MemberList) -> Result<(), StartError> {
    apply_member_list(&context.table, context.engine.as_ref(), members)
}

/// Adopts the cluster's member list for this node's clients, data folder and engine.
pub(super) fn apply_member_list(
    table: &MemberTable,
    engine: Option<&Engine>,
    members: MemberList,
) -> Result<(), StartError> {
    let count = members.nodes.len();
    if table.replace(members, |peers| set_engine_peers(engine, peers))? {
        tracing::info!(members = count, "the members have changed");
    }
    Ok(())
}

/// Records or withdraws a member's announced address. See [`MemberTable::set_announced_address`].
pub(super) fn record_announced_address(
    table: &MemberTable,
    engine: Option<&Engine>,
    node: NodeId,
    grpc: Option<&str>,
) -> Result<(), StartError> {
    table.set_announced_address(node, grpc, is_in_group(engine, node), |peers| set_engine_peers(engine, peers))
}

fn set_engine_peers(engine: Option<&Engine>, peers: &BTreeMap<NodeId, String>) -> Result<(), StartError> {
    let Some(engine) = engine else { return Ok(()) };
    engine.set_peers(peers).map_err(|error| StartError::Store(error.to_string()))
}

/// Reads the member list and adopts it for this node's clients, data folder and engine. Also syncs root's password.
pub(super) async fn refresh_members(
    context: &NodeContext,
    root: &mut RootPasswordSync,
) -> Result<Membership, StartError> {
    let (list, former) = context.members.list().await?;
    let nodes = list.nodes.clone();
    let members: BTreeMap<_, _> = nodes.iter().map(|member| (member.node_id, member.grpc.clone())).collect();
    // A removed node keeps its old member list, because it still has to reach the other nodes.
    if members.contains_key(&context.identity.node_id) {
        adopt_member_list(context, list)?;
        // A removed node's messages must be accepted while it is still in the Raft group.
        let counted: BTreeSet<NodeId> =
            replica_states(context.engine.as_ref()).into_iter().flat_map(|replica| replica.nodes).collect();
        context.table.set_former(&former - &counted, |peers| set_engine_peers(context.engine.as_ref(), peers))?;
        root.sync(context, &nodes).await?;
    }
    Ok(Membership { members, former })
}

/// Asks the other members whether this node was removed. A node removed from the Raft group receives no more messages,
/// which it cannot tell apart from a lost majority. Their member lists are adopted too: a node that lacks the leader's
/// address can't read the list itself.
async fn is_removed_per_peers(context: &NodeContext) -> bool {
    let (own, cluster_id) = (context.table.own(), context.identity.cluster_id);
    let members = context.table.all();
    let others = members.iter().map(|member| member.node_id).filter(|node| *node != own.node_id);
    let clients = others.filter_map(|node| context.table.client(node));
    let calls = clients
        .map(|client| async move { tokio::time::timeout(ANNOUNCE_TIMEOUT, client.announce(cluster_id, own)).await });
    let mut is_removed = false;
    for answer in join_all(calls).await.into_iter().flatten() {
        match answer.and_then(|members| adopt_member_list(context, members)) {
            Ok(()) => {}
            Err(StartError::Removed(_)) => is_removed = true,
            Err(error) => tracing::debug!(%error, "no member list was adopted from another node"),
        }
    }
    is_removed
}
