//! A node's process: the pool coordinators that it hosts, and their leases.
//!
//! This mirrors the node's coordinator driver without tokio. It feeds [`Coordinator`] and [`LeaseManager`], and executes their
//! outputs as transactions, stream messages and notifications. It crashes and pauses with its node, and has no logic of
//! its own.

use super::database::{PendingTxn, TxnFailure};
use super::mutant::{Coordinator, LeaseManager};
use super::people::{pool_id, pool_number};
use super::streams::ToDevice;
use super::tables::{MemberRecord, Statement, TxnResult, lease_owner_id};
use super::world::{PoolEvent, World};
use crate::trace::mark;
use crate::world::Failure;
use rockpool_directory::coordinator::{ConnectionId, DisconnectKind, EndReason, Input, Output};
use rockpool_directory::ownership::{self, ConnectFailure, Heartbeat, HeartbeatMonitor, LEASE_DURATION};
use rockpool_engine::{NodeId, Time};
use rockpool_peer_core::CallId;
use rockpool_proto::{DeviceId, LeaseEpoch, PresenceEpoch};
use std::collections::{BTreeMap, VecDeque};

/// The retry interval for a transaction that must eventually commit.
const REQUIRED_TXN_RETRY_US: u64 = 2_000_000;

/// An event for a node's process.
pub(super) enum NodeEvent {
    /// Retries an aborted transaction.
    TryAgain(Box<PendingTxn>),
    /// Retries a transaction that must eventually commit.
    RetryUntilCommitted(Statement),
    /// A coordinator's timer.
    Coordinator { pool: u64, lease_epoch: LeaseEpoch },
    /// The lease manager's timer.
    LeaseManager,
    /// A heartbeat transaction timed out.
    HeartbeatExpired(u64),
    /// A device disconnected, or the connection that forwards its stream broke.
    Detach { pool: u64, lease_epoch: LeaseEpoch, connection: ConnectionId, ending: DisconnectKind },
    /// Another node ended a device's presence.
    Evict { pool: u64, device: DeviceId, epoch: PresenceEpoch },
    /// A device opens a stream.
    Accept { stream: u64 },
    /// Another node asks this one to attach a stream to its coordinator.
    Asked { stream: u64, attempt: u64 },
    /// The node that was asked to attach a stream does not host the coordinator, or does not respond.
    ConnectFailure { stream: u64, attempt: u64, no_line: ConnectFailure },
    /// Retries the coordinator lookup.
    Lookup { stream: u64, attempt: u64, stopped: Option<Heartbeat> },
    /// The connection between a stream's node and its coordinator is detected as dead.
    LineDead { stream: u64 },
}

/// The recipient of a transaction's result.
#[derive(Clone, Debug)]
pub(super) enum ResultRecipient {
    Nobody,
    /// No recipient, but the transaction is retried until it commits.
    RetryUntilCommitted,
    /// An external operator, who polls until the transaction is done.
    Operator(usize),
    Reported {
        device: usize,
        incarnation: u64,
        call: CallId,
    },
    Opened {
        stream: u64,
    },
    Claimed {
        pool: u64,
        stream: u64,
        attempt: u64,
    },
    Entering {
        stream: u64,
        attempt: u64,
        lease_epoch: LeaseEpoch,
    },
    HeartbeatWritten(u64),
    Held(u64),
    Refreshed {
        pool: u64,
        lease_epoch: LeaseEpoch,
    },
    /// A device that returns its commits after the restore with this number was attempted.
    Returner {
        device: usize,
        pool: u64,
        attempt: u64,
    },
    /// A device's RPC, by number.
    Caller(u64),
}

/// A coordinator hosted by this node.
pub(super) struct HostedCoordinator {
    pub(super) lease_epoch: LeaseEpoch,
    pub(super) room: Coordinator,
    /// The stream behind each of the coordinator's connections.
    pub(super) streams: BTreeMap<ConnectionId, u64>,
    pub(super) last_connection: u64,
    wakes: Option<Time>,
}

/// A pending coordinator lookup for a stream.
#[derive(Clone, Copy)]
pub(super) struct Lookup {
    pub(super) stream: u64,
    pub(super) attempt: u64,
    pub(super) stopped: Option<Heartbeat>,
}

/// One incarnation of a node's process.
pub(super) struct Process {
    pub(super) incarnation: u64,
    pub(super) coordinators: BTreeMap<u64, HostedCoordinator>,
    pub(super) lease_manager: LeaseManager,
    lease_manager_wakes: Option<Time>,
    pub(super) watch: HeartbeatMonitor,
    /// Queued lookups by pool. Only the first has a claim transaction in flight.
    pub(super) lookups: BTreeMap<u64, VecDeque<Lookup>>,
    /// The number of the heartbeat in flight.
    heartbeat_in_flight: Option<u64>,
    heartbeats: u64,
}

impl Process {
    pub(super) fn new(incarnation: u64, lease_manager: LeaseManager) -> Process {
        Process {
            incarnation,
            coordinators: BTreeMap::new(),
            lease_manager,
            lease_manager_wakes: None,
            watch: HeartbeatMonitor::default(),
            lookups: BTreeMap::new(),
            heartbeat_in_flight: None,
            heartbeats: 0,
        }
    }
}

impl World {
    pub(super) fn handle_node_event(&mut self, node: NodeId, event: NodeEvent) -> Result<(), Failure> {
        match event {
            NodeEvent::TryAgain(work) => self.request_begin(*work),
            NodeEvent::RetryUntilCommitted(statement) => {
                self.start_transaction(node, statement, ResultRecipient::RetryUntilCommitted)
            }
            NodeEvent::Coordinator { pool, lease_epoch } => {
                if let Some(hosted) = self.hosted_coordinator(node, pool, lease_epoch) {
                    hosted.wakes = None;
                    self.coordinator_input(node, pool, Input::Timeout)?;
                }
            }
            NodeEvent::LeaseManager => {
                if let Some(process) = self.processes.get_mut(&node) {
                    process.lease_manager_wakes = None;
                }
                self.lease_manager_input(node, ownership::Input::Timeout)?;
            }
            NodeEvent::HeartbeatExpired(number) => self.finish_heartbeat(node, number, Err(TxnFailure::Unavailable))?,
            NodeEvent::Detach { pool, lease_epoch, connection, ending } => {
                if let Some(hosted) = self.hosted_coordinator(node, pool, lease_epoch) {
                    hosted.streams.remove(&connection);
                    self.coordinator_input(node, pool, Input::Detach { connection, ending })?;
                }
            }
            NodeEvent::Evict { pool, device, epoch } => {
                let input = Input::Evict { device, presence_epoch_max: epoch, reason: EndReason::Fenced };
                self.coordinator_input(node, pool, input)?;
            }
            NodeEvent::Accept { stream } => self.accept_stream(node, stream),
            NodeEvent::Asked { stream, attempt } => {
                self.look_up_coordinator(node, Lookup { stream, attempt, stopped: None })
            }
            NodeEvent::ConnectFailure { stream, attempt, no_line } => {
                self.handle_attach_failure(node, stream, attempt, no_line)
            }
            NodeEvent::Lookup { stream, attempt, stopped } => {
                self.look_up_coordinator(node, Lookup { stream, attempt, stopped })
            }
            NodeEvent::LineDead { stream } => self.end_stream(stream),
        }
        Ok(())
    }

    /// Delivers a transaction's result to its recipient.
    pub(super) fn deliver_txn_result(
        &mut self,
        node: NodeId,
        statement: Statement,
        recipient: ResultRecipient,
        answer: Result<TxnResult, TxnFailure>,
    ) -> Result<(), Failure> {
        match recipient {
            ResultRecipient::Nobody => Ok(()),
            ResultRecipient::Reported { device, incarnation, call } => {
                self.on_report_result(device, incarnation, call, answer.ok())
            }
            ResultRecipient::RetryUntilCommitted => {
                if answer.is_err() {
                    self.schedule_at_node(node, REQUIRED_TXN_RETRY_US, NodeEvent::RetryUntilCommitted(statement));
                }
                Ok(())
            }
            ResultRecipient::Operator(order) => {
                self.operator_requests[order].done |= answer.is_ok();
                Ok(())
            }
            ResultRecipient::Opened { stream } => self.on_presence_opened(node, stream, answer),
            ResultRecipient::Claimed { pool, stream, attempt } => {
                self.on_lease_claim_result(node, pool, stream, attempt, answer)
            }
            ResultRecipient::Entering { stream, attempt, lease_epoch } => {
                self.attach_to_coordinator(node, stream, attempt, lease_epoch, answer)
            }
            ResultRecipient::Returner { device, pool, attempt } => {
                self.handle_return_result((device, pool, attempt), answer.ok())
            }
            ResultRecipient::Caller(number) => self.send_rpc_response(number, &statement, answer.ok()),
            ResultRecipient::HeartbeatWritten(number) => {
                let me = self.lease_owner_id(node);
                match answer {
                    Ok(_) => self.start_transaction(node, Statement::HeldLease { me }, ResultRecipient::Held(number)),
                    Err(none) => self.finish_heartbeat(node, number, Err(none))?,
                }
                Ok(())
            }
            ResultRecipient::Held(number) => self.finish_heartbeat(node, number, answer),
            ResultRecipient::Refreshed { pool, lease_epoch } => match answer {
                Ok(TxnResult::PoolSnapshot(facts)) if self.hosted_coordinator(node, pool, lease_epoch).is_some() => {
                    let change_number = facts.change_number;
                    self.coordinator_input(node, pool, Input::Facts(facts))?;
                    self.lease_manager_input(
                        node,
                        ownership::Input::Told { pool: pool_id(pool), lease_epoch, change_number },
                    )
                }
                _ => Ok(()),
            },
        }
    }

    // ---- Ownership ---------------------------------------------------------------------------------------------------

    /// Returns the lease owner id of a node's current incarnation.
    pub(super) fn lease_owner_id(&self, node: NodeId) -> ownership::Owner {
        lease_owner_id(node, self.incarnation(node))
    }

    fn finish_heartbeat(
        &mut self,
        node: NodeId,
        number: u64,
        answer: Result<TxnResult, TxnFailure>,
    ) -> Result<(), Failure> {
        let Some(process) = self.processes.get_mut(&node) else { return Ok(()) };
        if process.heartbeat_in_flight.take_if(|heartbeat_in_flight| *heartbeat_in_flight == number).is_none() {
            return Ok(());
        }
        let held = match answer {
            Ok(TxnResult::HeldLease(held)) => Some(held),
            _ => None,
        };
        self.lease_manager_input(node, ownership::Input::Beaten(held))
    }

    pub(super) fn lease_manager_input(&mut self, node: NodeId, input: ownership::Input) -> Result<(), Failure> {
        let now = self.node_now(node);
        let Some(process) = self.processes.get_mut(&node) else { return Ok(()) };
        process.lease_manager.handle_input(now, input);
        let me = self.lease_owner_id(node);
        while let Some(output) = self.processes.get_mut(&node).and_then(|process| process.lease_manager.poll_output()) {
            match output {
                ownership::Output::Beat => {
                    let Some(process) = self.processes.get_mut(&node) else { return Ok(()) };
                    process.heartbeats += 1;
                    let number = process.heartbeats;
                    process.heartbeat_in_flight = Some(number);
                    self.schedule_at_node(node, LEASE_DURATION.as_micros() as u64, NodeEvent::HeartbeatExpired(number));
                    self.start_transaction(
                        node,
                        Statement::Heartbeat { me },
                        ResultRecipient::HeartbeatWritten(number),
                    );
                }
                ownership::Output::Refresh { pool } => {
                    let pool = pool_number(pool);
                    let hosted = self.processes.get(&node).and_then(|process| process.coordinators.get(&pool));
                    if let Some(lease_epoch) = hosted.map(|hosted| hosted.lease_epoch) {
                        self.start_transaction(
                            node,
                            Statement::PoolSnapshot { pool },
                            ResultRecipient::Refreshed { pool, lease_epoch },
                        );
                    }
                }
                ownership::Output::Close { pool, lease_epoch } => {
                    self.cluster.trace.count_coverage(mark::COORDINATOR_LEASE_LOST);
                    self.close_coordinator(node, pool_number(pool), lease_epoch)?;
                }
                ownership::Output::Release { pool, lease_epoch } => {
                    let pool = pool_number(pool);
                    self.start_transaction(node, Statement::Release { me, pool, lease_epoch }, ResultRecipient::Nobody);
                }
            }
        }
        let now = self.now();
        let Some(process) = self.processes.get_mut(&node) else { return Ok(()) };
        if let Some(due) = process.lease_manager.poll_timeout().map(|due| due.max(now.plus_us(1)))
            && process.lease_manager_wakes.is_none_or(|wakes| due < wakes)
        {
            process.lease_manager_wakes = Some(due);
            self.schedule_at_node(node, due.since_us(now), NodeEvent::LeaseManager);
        }
        Ok(())
    }

    // ---- Coordinators ------------------------------------------------------------------------------------------------

    /// Returns a coordinator hosted by this node, if it still has the given lease epoch.
    pub(super) fn hosted_coordinator(
        &mut self,
        node: NodeId,
        pool: u64,
        lease_epoch: LeaseEpoch,
    ) -> Option<&mut HostedCoordinator> {
        let hosted = self.processes.get_mut(&node)?.coordinators.get_mut(&pool)?;
        (hosted.lease_epoch == lease_epoch).then_some(hosted)
    }

    pub(super) fn open_coordinator(
        &mut self,
        node: NodeId,
        pool: u64,
        lease_epoch: LeaseEpoch,
        succeeds: bool,
    ) -> Result<(), Failure> {
        if let Some(older) = self.processes.get(&node).and_then(|process| process.coordinators.get(&pool)) {
            self.close_coordinator(node, pool, older.lease_epoch)?;
        }
        self.checks.record_coordinator_opened(pool, lease_epoch, node, self.now())?;
        if succeeds {
            self.cluster.trace.count_coverage(mark::COORDINATOR_TAKEN_OVER);
        }
        let room = Coordinator::new(self.node_now(node), lease_epoch, succeeds, self.mutant, self.cluster.plan.seed);
        let hosted = HostedCoordinator { lease_epoch, room, streams: BTreeMap::new(), last_connection: 0, wakes: None };
        if let Some(process) = self.processes.get_mut(&node) {
            process.coordinators.insert(pool, hosted);
        }
        self.lease_manager_input(node, ownership::Input::Opened { pool: pool_id(pool), lease_epoch })?;
        self.drain_coordinator_outputs(node, pool)
    }

    fn close_coordinator(&mut self, node: NodeId, pool: u64, lease_epoch: LeaseEpoch) -> Result<(), Failure> {
        if self.hosted_coordinator(node, pool, lease_epoch).is_none() {
            return Ok(());
        }
        self.coordinator_input(node, pool, Input::Close)?;
        if let Some(process) = self.processes.get_mut(&node) {
            process.coordinators.remove(&pool);
        }
        let over = ownership::Input::Over { pool: pool_id(pool), lease_epoch, vacated: false };
        self.lease_manager_input(node, over)
    }

    pub(super) fn coordinator_input(
        &mut self,
        node: NodeId,
        pool: u64,
        input: Input<MemberRecord>,
    ) -> Result<(), Failure> {
        let now = self.node_now(node);
        let Some(hosted) = self.processes.get_mut(&node).and_then(|process| process.coordinators.get_mut(&pool)) else {
            return Ok(());
        };
        hosted.room.handle_input(now, input);
        self.drain_coordinator_outputs(node, pool)
    }

    fn drain_coordinator_outputs(&mut self, node: NodeId, pool: u64) -> Result<(), Failure> {
        let mut vacated = false;
        loop {
            let process = self.processes.get_mut(&node);
            let Some(hosted) = process.and_then(|process| process.coordinators.get_mut(&pool)) else { return Ok(()) };
            let Some(output) = hosted.room.poll_output() else { break };
            match output {
                Output::Send { connections, message } => {
                    let streams: Vec<u64> =
                        connections.iter().filter_map(|connection| hosted.streams.get(connection).copied()).collect();
                    for stream in streams {
                        self.send_to_device(stream, ToDevice::Message(message.clone()));
                    }
                }
                Output::Drop { connection } => {
                    if let Some(stream) = hosted.streams.remove(&connection) {
                        self.send_to_device(stream, ToDevice::Closed);
                    }
                }
                Output::Departed { device, presence_epoch, .. } => {
                    if let Some(device) = self.people.device_index(device) {
                        let statement = Statement::Depart { device, epoch: presence_epoch };
                        self.start_transaction(node, statement, ResultRecipient::RetryUntilCommitted);
                    }
                }
                Output::Vacated => vacated = true,
            }
        }
        let now = self.now();
        let process = self.processes.get_mut(&node);
        let Some(hosted) = process.and_then(|process| process.coordinators.get_mut(&pool)) else { return Ok(()) };
        let lease_epoch = hosted.lease_epoch;
        if vacated {
            if let Some(process) = self.processes.get_mut(&node) {
                process.coordinators.remove(&pool);
            }
            let over = ownership::Input::Over { pool: pool_id(pool), lease_epoch, vacated: true };
            return self.lease_manager_input(node, over);
        }
        if let Some(due) = hosted.room.poll_timeout().map(|due| due.max(now.plus_us(1)))
            && hosted.wakes.is_none_or(|wakes| due < wakes)
        {
            hosted.wakes = Some(due);
            self.schedule_at_node(node, due.since_us(now), NodeEvent::Coordinator { pool, lease_epoch });
        }
        Ok(())
    }

    // ---- Crash and restart -------------------------------------------------------------------------------------------

    /// Stops and starts processes for the nodes that crashed or started since the last call.
    pub(super) fn sync_processes(&mut self) {
        let nodes: Vec<(NodeId, Option<u64>)> = self
            .cluster
            .hosts
            .values()
            .map(|host| (host.id, host.machine.as_ref().map(|_| host.incarnation)))
            .collect();
        for (node, incarnation) in nodes {
            let known = self.processes.get(&node).map(|process| process.incarnation);
            if known == incarnation {
                continue;
            }
            if self.processes.remove(&node).is_some() {
                self.pending_txns.retain(|_, work| work.node != node);
                self.end_streams_of_node(node);
            }
            if let Some(incarnation) = incarnation {
                self.processes.insert(node, Process::new(incarnation, LeaseManager::new(self.mutant)));
            }
        }
    }

    /// Schedules an event for a node's current incarnation.
    pub(super) fn schedule_at_node(&mut self, node: NodeId, delay_us: u64, event: NodeEvent) {
        let incarnation = self.incarnation(node);
        self.schedule_after(delay_us, PoolEvent::NodeEvent(node, incarnation, event));
    }
}
