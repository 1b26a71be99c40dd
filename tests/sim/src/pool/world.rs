//! The event loop of a pool run, which shares its clock with the engine's simulation.

use super::calls::Calls;
use super::checks::Checks;
use super::database::PendingTxn;
use super::device::Device;
use super::ledger_model::LedgerModel;
use super::links::{End, Links};
use super::members::CliCommand;
use super::misbehaviour::MisbehaviourTest;
use super::people::People;
use super::process::{NodeEvent, Process, ResultRecipient};
use super::restores::Restores;
use super::streams::{Stream, ToCluster, ToDevice};
use super::tables::Statement;
use crate::mutant::Mutant;
use crate::plan::Plan;
use crate::sql::Sessions;
use crate::world::Failure;
use bytes::Bytes;
use rockpool_base as base;
use rockpool_engine::{NodeId, RequestId, Time};
use rockpool_peer_core::{CallError, CallReply, ChannelId, CommandId, Input, Record, Root};
use std::collections::BTreeMap;
use std::fmt::{Arguments, Display};

/// How often `run_until` checks its stop condition.
const STOP_CHECK_INTERVAL_US: u64 = 250_000;
/// How often an operator retries an unfinished request.
const OPERATOR_RETRY_US: u64 = 1_000_000;

/// The account of each device in a pool that is too large for a full mesh.
const LARGE_POOL_ACCOUNTS: &[u64] = &[0, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 9, 10];
const LARGE_POOL_PERMILLE: u64 = 100;
/// The share of runs whose pools predate ledgers.
const OLD_POOLS_PERMILLE: u64 = 250;

/// A scheduled event of a pool run. Events with an incarnation are dropped if the process has restarted since.
pub(super) enum PoolEvent {
    NodeEvent(NodeId, u64, NodeEvent),
    Device(usize, u64, Input),
    /// A write to a device's disk completes.
    Write {
        device: usize,
        incarnation: u64,
        sequence: u64,
        records: Vec<Record>,
    },
    /// A device's timer fires.
    Wake(usize, u64),
    /// A device connects to the cluster.
    Connect(usize, u64),
    /// A device crashes.
    Die(usize, u64),
    /// A frame arrives on a data channel.
    Frame(End, ChannelId, Bytes),
    ToCluster(u64, ToCluster),
    ToDevice(u64, ToDevice),
    Ping(u64),
    /// A paused node resumes.
    Resume,
    /// A coordinator's node is isolated from the other nodes and presumed dead, while some devices stay connected to
    /// it.
    CutOff,
    /// A device's RPC reaches the cluster.
    Request(u64, Statement),
    /// A device's RPC completes, unless it already has.
    Response(u64, Result<CallReply, CallError>),
    /// A CLI command tries to write a ledger commit.
    CliCommand(usize),
    /// The cluster is restored from a backup.
    Restore,
    /// A device returns its commits to the restored cluster.
    ReturnCommits(usize),
    /// A user considers voting on an open proposal.
    Vote(usize),
    /// The next user action.
    Act,
    /// An operator's request is attempted, and repeated until done.
    OperatorRequest(usize),
    /// The delivery deadline of a message.
    Delivered(CommandId),
}

/// A transaction that an external operator retries until it commits.
pub(super) struct OperatorRequest {
    pub(super) statement: Statement,
    pub(super) done: bool,
}

pub(super) struct World {
    /// The engine's nodes, their network and the clock.
    pub(super) cluster: crate::world::World,
    /// The SQL clients that share the nodes.
    pub(super) sessions: Sessions,
    pub(super) mutant: Option<Mutant>,
    pub(super) people: People,
    pub(super) pools: u64,
    pub(super) devices: Vec<Device>,
    pub(super) links: Links,
    pub(super) misbehaviour: MisbehaviourTest,
    pub(super) link_delay_us: u64,
    pub(super) signal_loss_permille: u64,
    /// The process of each running node.
    pub(super) processes: BTreeMap<NodeId, Process>,
    pub(super) streams: BTreeMap<u64, Stream>,
    pub(super) pending_txns: BTreeMap<RequestId, PendingTxn>,
    pub(super) operator_requests: Vec<OperatorRequest>,
    pub(super) calls: Calls,
    pub(super) cli_commands: Vec<CliCommand>,
    pub(super) restores: Restores,
    pub(super) has_ledgers: bool,
    pub(super) ledger_models: Vec<LedgerModel>,
    /// File offers whose entries are not durable yet.
    pub(super) offering: BTreeMap<CommandId, Root>,
    pub(super) checks: Checks,
    pub(super) rng: base::Stream,
    /// The RNG for user actions.
    pub(super) user_rng: base::Stream,
    later: BTreeMap<(Time, u64), PoolEvent>,
    /// Events waiting for paused nodes, in order.
    stalled: Vec<PoolEvent>,
    next_number: u64,
    pub(super) last_stream: u64,
    pub(super) last_command: u64,
    pub(super) transactions: u64,
}

impl World {
    pub(super) fn new(mut plan: Plan, print: bool) -> World {
        let seed = plan.seed;
        let mut user_rng = base::Stream::new(seed, "acts");
        let owners = *user_rng
            .pick(&[&[0, 1][..], &[0, 1, 2], &[0, 0, 1, 2], &[0, 1, 2, 3, 3], &[0, 0, 1, 1, 2, 3]])
            .expect("the list is not empty");
        let pools = user_rng.between(1, 2);
        let is_large_pool = base::Stream::new(seed, "crowd").permille(LARGE_POOL_PERMILLE);
        let (owners, pools) = if is_large_pool { (LARGE_POOL_ACCOUNTS, 1) } else { (owners, pools) };
        // The `FormerMemberHeard` mutant needs a pool without a ledger, since a ledger would tell devices of the
        // removal anyway.
        let has_ledgers = plan.mutant != Some(Mutant::FormerMemberHeard)
            && !base::Stream::new(seed, "old").permille(OLD_POOLS_PERMILLE);
        let devices = owners.iter().map(|_| Device::new(0, user_rng.below(600) as i64 - 300)).collect();
        let mut world = World {
            mutant: plan.mutant,
            people: People::new(owners),
            pools,
            devices,
            links: Links::default(),
            misbehaviour: MisbehaviourTest::default(),
            link_delay_us: *user_rng.pick(&[2_000, 20_000, 200_000]).expect("the list is not empty"),
            signal_loss_permille: *user_rng.pick(&[0, 0, 50, 200]).expect("the list is not empty"),
            processes: BTreeMap::new(),
            streams: BTreeMap::new(),
            pending_txns: BTreeMap::new(),
            operator_requests: Vec::new(),
            calls: Calls::default(),
            cli_commands: Vec::new(),
            restores: Restores::new(seed),
            has_ledgers,
            ledger_models: (0..pools).map(|_| LedgerModel::default()).collect(),
            offering: BTreeMap::new(),
            checks: Checks::default(),
            rng: base::Stream::new(seed, "pool"),
            user_rng,
            later: BTreeMap::new(),
            stalled: Vec::new(),
            next_number: 0,
            last_stream: 0,
            last_command: 0,
            transactions: 0,
            sessions: Sessions::new(&mut plan),
            cluster: crate::world::World::new(plan, print),
        };
        world.start_workload();
        world
    }

    pub(super) fn ledger_model(&self, pool: u64) -> &LedgerModel {
        &self.ledger_models[pool as usize]
    }

    // ---- Time --------------------------------------------------------------------------------------------------------

    pub(super) fn now(&self) -> Time {
        self.cluster.now
    }

    pub(super) fn schedule_after(&mut self, delay_us: u64, later: PoolEvent) {
        self.schedule_at(self.now().plus_us(delay_us), later);
    }

    pub(super) fn schedule_at(&mut self, time: Time, later: PoolEvent) {
        self.next_number += 1;
        self.later.insert((time, self.next_number), later);
    }

    /// Runs events until the time `until`, or until `enough` returns true.
    pub(super) fn run_until(&mut self, until: Time, enough: impl Fn(&World) -> bool) -> Result<(), Failure> {
        let mut look_at = self.now();
        loop {
            let own = self.later.first_key_value().map(|((at, _), _)| *at);
            let (engine, sql) = (self.cluster.next_event_time(), self.sessions.next_event_time());
            let Some(next) = own.into_iter().chain(engine).chain(sql).min().filter(|next| *next <= until) else {
                self.cluster.now = self.now().max(until);
                return Ok(());
            };
            if next >= look_at {
                if enough(self) {
                    return Ok(());
                }
                look_at = next.plus_us(STOP_CHECK_INTERVAL_US);
            }
            if engine == Some(next) {
                self.cluster.step()?;
                self.sync_processes();
                self.sessions.with_cluster(&mut self.cluster).process_cluster_events()?;
                self.handle_engine_replies()?;
            } else if sql == Some(next) {
                self.sessions.with_cluster(&mut self.cluster).step()?;
            } else if let Some(((at, _), later)) = self.later.pop_first() {
                self.cluster.now = self.now().max(at);
                self.handle_event(later)?;
            }
        }
    }

    fn handle_event(&mut self, later: PoolEvent) -> Result<(), Failure> {
        if self.must_defer_event(&later) {
            self.stalled.push(later);
            return Ok(());
        }
        match later {
            PoolEvent::NodeEvent(node, incarnation, event) if self.incarnation(node) == incarnation => {
                self.handle_node_event(node, event)
            }
            PoolEvent::Device(device, incarnation, input) if self.devices[device].incarnation == incarnation => {
                self.device_input(device, input)
            }
            PoolEvent::Write { device, incarnation, sequence, records }
                if self.devices[device].incarnation == incarnation =>
            {
                self.complete_disk_write(device, sequence, records)
            }
            PoolEvent::Wake(device, incarnation) if self.devices[device].incarnation == incarnation => {
                self.wake_device(device)
            }
            PoolEvent::Connect(device, incarnation) if self.devices[device].incarnation == incarnation => {
                self.connect_device(device);
                Ok(())
            }
            PoolEvent::Die(device, incarnation) if self.devices[device].incarnation == incarnation => {
                let stream_breaks = self.rng.permille(700);
                self.kill_device(device, stream_breaks);
                Ok(())
            }
            PoolEvent::Frame(end, channel, frame) if self.links.is_open(end) => {
                self.device_input(end.0, Input::Frame(end.1, channel, frame))
            }
            PoolEvent::NodeEvent(..)
            | PoolEvent::Device(..)
            | PoolEvent::Write { .. }
            | PoolEvent::Wake(..)
            | PoolEvent::Connect(..)
            | PoolEvent::Die(..)
            | PoolEvent::Frame(..) => Ok(()),
            PoolEvent::ToCluster(stream, message) => self.handle_message_from_device(stream, message),
            PoolEvent::ToDevice(stream, message) => self.handle_message_to_device(stream, message),
            PoolEvent::Ping(stream) => self.ping_stream(stream),
            PoolEvent::Resume => self.deliver_deferred_events(),
            PoolEvent::CutOff => self.partition_coordinator_node(),
            PoolEvent::Request(number, statement) => {
                self.run_rpc_on_node(number, statement);
                Ok(())
            }
            PoolEvent::Response(number, result) => self.handle_rpc_response(number, result),
            PoolEvent::CliCommand(cli_command) => {
                self.run_cli_command(cli_command, None);
                Ok(())
            }
            PoolEvent::Restore => {
                self.attempt_restore();
                Ok(())
            }
            PoolEvent::ReturnCommits(device) => {
                self.return_commits(device);
                Ok(())
            }
            PoolEvent::Vote(device) => self.cast_random_vote(device),
            PoolEvent::Act => self.perform_random_action(),
            PoolEvent::OperatorRequest(order) => {
                self.attempt_operator_request(order);
                Ok(())
            }
            PoolEvent::Delivered(command) => self.check_reached_neighbours(command),
        }
    }

    /// Returns the nodes involved in an event.
    fn nodes_of(&self, later: &PoolEvent) -> Vec<NodeId> {
        match later {
            PoolEvent::NodeEvent(node, _, _) => vec![*node],
            PoolEvent::ToCluster(stream, _) | PoolEvent::ToDevice(stream, _) => self.nodes_on_stream(*stream),
            _ => Vec::new(),
        }
    }

    /// Returns whether an event must wait, because a node involved is paused or has earlier events queued.
    fn must_defer_event(&mut self, later: &PoolEvent) -> bool {
        let nodes = self.nodes_of(later);
        if nodes.is_empty() {
            return false;
        }
        let paused = nodes.iter().filter_map(|node| self.cluster.hosts.get(node)).map(|host| host.paused_until);
        let until = paused.max().filter(|until| *until > self.now());
        if let Some(until) = until {
            self.schedule_at(until, PoolEvent::Resume);
        }
        until.is_some() || self.stalled.iter().any(|before| self.nodes_of(before).iter().any(|at| nodes.contains(at)))
    }

    /// Delivers the events that were queued for paused nodes.
    pub(super) fn deliver_deferred_events(&mut self) -> Result<(), Failure> {
        std::mem::take(&mut self.stalled).into_iter().try_for_each(|later| self.handle_event(later))
    }

    // ---- Nodes -------------------------------------------------------------------------------------------------------

    /// Returns a node's current incarnation, or 0 while it is down.
    pub(super) fn incarnation(&self, node: NodeId) -> u64 {
        self.processes.get(&node).map_or(0, |process| process.incarnation)
    }

    pub(super) fn node_now(&self, node: NodeId) -> base::Now {
        let time = self.now();
        self.cluster.hosts.get(&node).map_or(base::Now { time, wall_ms: 0 }, |host| host.undrifted_now(time))
    }

    fn attempt_operator_request(&mut self, order: usize) {
        if self.operator_requests[order].done {
            return;
        }
        let running: Vec<NodeId> = self.processes.keys().copied().collect();
        if let Some(node) = self.rng.pick(&running).copied() {
            self.start_transaction(
                node,
                self.operator_requests[order].statement.clone(),
                ResultRecipient::Operator(order),
            );
        }
        self.schedule_after(OPERATOR_RETRY_US, PoolEvent::OperatorRequest(order));
    }

    /// Adds a line to the trace.
    pub(super) fn trace_line(&mut self, who: impl Display, what: Arguments<'_>) {
        self.cluster.trace.append_line(self.cluster.now, who, what);
    }
}
