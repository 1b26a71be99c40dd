//! The single-threaded event loop of the cluster simulation: nodes, network and clients.

mod clients;
mod event;
mod faults;
mod locking_clients;
mod membership;
mod readers;
mod staged_commits;
mod targeted_faults;
mod upgrade;
mod write_follower;
mod wrong_stores;

use crate::build::Build;
use crate::client::{CLIENT_TIMEOUT_US, Client, Phase};
use crate::disk::StorageFault;
use crate::history::{Event, Requests, TxnOutcome};
use crate::host::Host;
use crate::invariants::Invariants;
use crate::mutant::Mutant;
use crate::network::Network;
use crate::plan::{Plan, TargetedFault, Trigger};
use crate::trace::{Trace, mark};
use crate::wire;
use crate::workload::WorkloadTxn;
pub(crate) use event::SimEvent;
use rockpool_base::Rng;
use rockpool_directory::reconciler::{Input as ReconcilerInput, Membership};
use rockpool_engine::kv::StateStore;
use rockpool_engine::{
    Fatal, GroupId, GroupStatus, Input, MembershipChange, NodeId, Notice, Output, Refusal, Reply, RequestId, Role,
    Time, Timestamp, TrafficClass, Transaction, TransactionError, TxnId, UnknownVersion,
};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};
pub(crate) use write_follower::WriteFollower;

/// The interval, in log entries, at which replica states are compared.
const OBSERVED_INDEX_STEP: u64 = 64;
/// The transaction rate above which clients pause between bursts. Unthrottled clients on fast disks would make a run
/// take minutes without adding coverage.
const TRANSACTIONS_PER_SECOND: u64 = 200;
/// The pause between two bursts of transactions.
const THROTTLE_PAUSE_US: u64 = 300_000;
/// The maximum thread wake-up delay during a read-heavy phase.
const READ_HEAVY_WAKE_US: u64 = 100;
/// The downtime of a node that a storage fault stopped.
const FAULT_RESTART_DELAY_US: u64 = 50_000;
/// The maximum duration of an occasional slow flush, long enough to fill a small log.
const SLOW_FLUSH_US: u64 = 1_000_000;
/// The upper bound of the random size limit for running an apply task inline. About half of all tasks qualify.
const SHORT_TASK_BYTES_MAX: u64 = 400;

/// The originator of a request to a node.
enum Requester {
    Client(usize),
    /// An operator, with the coverage counter to increment on success.
    Operator(Option<&'static str>),
    /// An operator who is about to change the member list.
    Order(MembershipChange),
    /// The node's reconciler, which is about to read the member list.
    Look,
    /// The node's reconciler, which is changing the Raft configuration.
    Change,
    /// The given node, which is asking another whether it was removed.
    Other(NodeId),
    /// An enclosing simulation; see [`World::send_request`].
    Outside,
}

pub(crate) struct World {
    pub(crate) plan: Plan,
    pub(crate) now: Time,
    heap: BinaryHeap<Reverse<(Time, u64, usize)>>,
    waiting: BTreeMap<usize, SimEvent>,
    next_number: u64,
    pub(crate) hosts: BTreeMap<NodeId, Host>,
    pub(crate) network: Network,
    clients: Vec<Client>,
    requests: Requests,
    requesters: BTreeMap<RequestId, Requester>,
    /// Replies to [`World::send_request`], for the enclosing simulation to take.
    pub(crate) answers: VecDeque<(RequestId, Reply)>,
    pub(crate) history: Vec<Event>,
    pub(crate) invariants: Invariants,
    pub(crate) trace: Trace,
    operator: Rng,
    membership: Membership,
    /// Each node's pending query whether it was removed, which may go unanswered.
    questions: BTreeMap<NodeId, RequestId>,
    /// The highest safe point requested so far.
    pub(crate) safe_point: Timestamp,
    /// Read timestamps of the transactions whose outcome an enclosing simulation may still query.
    pub(crate) pinned: BTreeMap<TxnId, Timestamp>,
    /// Whether the fault phase is over. Clients then finish open transactions and start none.
    pub(crate) healed: bool,
    pending_triggers: Vec<(Trigger, TargetedFault, u64)>,
    read_heavy_until: Time,
    elected_at: Time,
    /// The end of the current period without writes.
    no_writes_until: Time,
    /// The reader of the store's writes, in store runs only.
    pub(crate) follower: Option<WriteFollower>,
}

/// The failure message of a run.
pub(crate) type Failure = String;

impl World {
    pub(crate) fn new(plan: Plan, print: bool) -> World {
        let network = Network::new(&plan);
        let operator = Rng::new(plan.seed, "operator");
        let mut world = World {
            now: Time::default(),
            heap: BinaryHeap::new(),
            waiting: BTreeMap::new(),
            next_number: 0,
            hosts: BTreeMap::new(),
            network,
            clients: Vec::new(),
            requests: Requests::default(),
            requesters: BTreeMap::new(),
            answers: VecDeque::new(),
            history: Vec::new(),
            invariants: Invariants::new(&plan.groups, plan.leases),
            trace: Trace::new(print),
            operator,
            membership: Membership::default(),
            questions: BTreeMap::new(),
            safe_point: Timestamp::ZERO,
            pinned: BTreeMap::new(),
            healed: false,
            pending_triggers: Vec::new(),
            read_heavy_until: Time::default(),
            elected_at: Time::default(),
            no_writes_until: Time::default(),
            follower: None,
            plan,
        };
        for number in 1..=world.plan.nodes {
            world.hosts.insert(NodeId(number), Host::new(&world.plan, NodeId(number)));
            world.after(0, SimEvent::Start { node: NodeId(number) });
            world.membership.members.insert(NodeId(number), String::new());
        }
        for id in 0..world.plan.clients + world.plan.locking_clients {
            world.clients.push(Client::new(world.plan.seed, id + 1));
            world.after(600_000 + id * 1_000, SimEvent::Client { client: id as usize, step: 0 });
        }
        for (at, fault) in world.plan.faults.clone() {
            world.after(at, SimEvent::Fault(fault));
        }
        world
    }

    fn after(&mut self, delay_us: u64, event: SimEvent) {
        self.at(self.now.plus_us(delay_us), event);
    }

    fn at(&mut self, time: Time, event: SimEvent) {
        self.next_number += 1;
        let slot = self.next_number as usize;
        self.heap.push(Reverse((time, self.next_number, slot)));
        self.waiting.insert(slot, event);
    }

    /// Runs events until the time `until`, or until `enough` returns true.
    pub(crate) fn run_until(&mut self, until: Time, mut enough: impl FnMut(&World) -> bool) -> Result<(), Failure> {
        let mut checked = 0u64;
        while self.next_event_time().is_some_and(|time| time <= until) {
            self.step()?;
            checked += 1;
            if checked.is_multiple_of(64) && enough(self) {
                return Ok(());
            }
        }
        self.now = self.now.max(until);
        Ok(())
    }

    /// Returns the time of the next event.
    pub(crate) fn next_event_time(&self) -> Option<Time> {
        self.heap.peek().map(|Reverse((time, _, _))| *time)
    }

    /// Runs the next event.
    pub(crate) fn step(&mut self) -> Result<(), Failure> {
        let Some(Reverse((time, _, slot))) = self.heap.pop() else { return Ok(()) };
        let Some(event) = self.waiting.remove(&slot) else { return Ok(()) };
        self.now = self.now.max(time);
        self.handle_event(event)
    }

    /// Sends a request to a node's engine, as its process would. The reply goes to `answers` unless the node crashes
    /// first. Returns `None` if that incarnation has ended.
    pub(crate) fn send_request(
        &mut self,
        node: NodeId,
        incarnation: u64,
        input: impl FnOnce(RequestId) -> Input,
    ) -> Option<RequestId> {
        self.hosts.get(&node).filter(|host| host.incarnation == incarnation && host.machine.is_some())?;
        let request = self.requests.next();
        self.requesters.insert(request, Requester::Outside);
        self.queue_input(node, Some(incarnation), TrafficClass::Log, input(request));
        Some(request)
    }

    fn handle_event(&mut self, event: SimEvent) -> Result<(), Failure> {
        if let Some(host) = event.target_node().and_then(|node| self.hosts.get_mut(&node))
            && host.is_stalled(self.now)
        {
            // All of a paused node's threads are stopped, so its events queue in order.
            host.stalled.push_back(event);
            return Ok(());
        }
        match event {
            SimEvent::Arrive { to, from, class, bytes } => {
                self.queue_input(to, None, class, Input::Message { from, bytes });
                Ok(())
            }
            SimEvent::Request { node, incarnation, input } => {
                self.queue_input(node, Some(incarnation), TrafficClass::Log, input);
                Ok(())
            }
            SimEvent::Wake { node, incarnation } => {
                if let Some(host) = self.hosts.get_mut(&node).filter(|host| host.incarnation == incarnation) {
                    host.wake_at = None;
                    self.schedule_wake_up(node);
                }
                Ok(())
            }
            SimEvent::Turn { node, incarnation } => self.run_driver_iteration(node, incarnation),
            SimEvent::Synced { node, incarnation, seq, pending } => {
                let Some(host) = self.hosts.get_mut(&node).filter(|host| host.incarnation == incarnation) else {
                    return Ok(());
                };
                if let Some(pending) = pending {
                    host.log.sync(pending).map_err(|error| error.to_string())?;
                }
                self.queue_input(node, Some(incarnation), TrafficClass::Log, Input::Persisted { seq });
                Ok(())
            }
            SimEvent::Apply { node, incarnation, task } => {
                let Some(host) =
                    self.hosts.get_mut(&node).filter(|host| host.incarnation == incarnation && host.machine.is_some())
                else {
                    return Ok(());
                };
                let group = task.group();
                // Exercise both ways in which the production driver runs an apply task: inline if the task is short,
                // and on the apply thread otherwise.
                let short = task.try_run(&host.disk, host.rng.below(SHORT_TASK_BYTES_MAX) as usize);
                let done = short.map_or_else(|| task.run(&host.disk), Ok);
                self.invariants.log_model(group).check_state(node, &wire::current_meta(&host.state, group))?;
                match done {
                    Ok(done) => {
                        self.queue_input(node, Some(incarnation), TrafficClass::Log, Input::Applied(done));
                        self.follow_writes(node)?;
                        self.check_old_build_can_read(node)
                    }
                    Err(fatal) => self.handle_fatal(node, &fatal),
                }
            }
            SimEvent::FlushBegin { group, node, incarnation } => {
                let Some(host) = self.hosts.get_mut(&node).filter(|host| host.incarnation == incarnation) else {
                    return Ok(());
                };
                let pending = host.state.begin_flush();
                let longest_us = if host.rng.permille(30) { SLOW_FLUSH_US } else { self.plan.sync_us.1 * 4 };
                let delay = host.rng.between(self.plan.sync_us.0, longest_us);
                self.after(delay, SimEvent::FlushEnd { group, node, incarnation, pending });
                Ok(())
            }
            SimEvent::FlushEnd { group, node, incarnation, pending } => {
                let Some(host) = self.hosts.get_mut(&node).filter(|host| host.incarnation == incarnation) else {
                    return Ok(());
                };
                host.state.finish_flush(pending);
                self.queue_input(node, Some(incarnation), TrafficClass::Log, Input::Flushed { group });
                Ok(())
            }
            SimEvent::Start { node } => self.start_node(node),
            SimEvent::Resume { node } => self.resume_node(node),
            SimEvent::Fault(fault) => self.inject_fault(fault),
            SimEvent::HealNetwork { number } => {
                self.network.heal_fault(number);
                self.trace.append_line(self.now, "net", format_args!("mends {number}"));
                Ok(())
            }
            SimEvent::Client { client, step } => self.run_client_step(client, step),
            SimEvent::LockTimeout { client, step } if self.clients[client].step == step => {
                self.abandon_lock_wait(client)
            }
            SimEvent::LockTimeout { .. } => Ok(()),
            SimEvent::ClientTimeout { client, step } => {
                if self.clients[client].step == step
                    && let Some((_, node)) = self.clients[client].pending_request()
                {
                    self.trace.count_coverage(mark::CLIENT_TIMED_OUT);
                    self.handle_client_node_loss(client, node);
                }
                Ok(())
            }
            SimEvent::AddNode { node } => {
                self.request_membership_change(MembershipChange::Add(node));
                Ok(())
            }
            SimEvent::RemoveNode { node } => {
                self.request_membership_change(MembershipChange::Remove(node));
                Ok(())
            }
            SimEvent::Reconcile { node, incarnation } if self.is_running(node, incarnation) => {
                self.drive_reconciler(node, Some(ReconcilerInput::Timeout))
            }
            SimEvent::NoAnswer { node, incarnation, question } if self.is_running(node, incarnation) => {
                self.handle_removal_query_reply(node, question, None)
            }
            SimEvent::LateRead { node, incarnation, reader } if self.is_running(node, incarnation) => {
                self.finish_long_reader(node, *reader)
            }
            SimEvent::Reconcile { .. } | SimEvent::NoAnswer { .. } | SimEvent::LateRead { .. } => Ok(()),
            SimEvent::Read { node } => {
                self.request_read_on_node(node);
                self.list_locks_at(node);
                Ok(())
            }
            SimEvent::ReadHeavyPhase => {
                self.run_read_heavy_step();
                Ok(())
            }
            SimEvent::Upgrade => {
                self.request_upgrade();
                Ok(())
            }
        }
    }

    /// Queues an input in a node's inbox, unless it is for an earlier incarnation.
    fn queue_input(&mut self, node: NodeId, incarnation: Option<u64>, class: TrafficClass, input: Input) {
        let now = self.now;
        let Some(host) = self.hosts.get_mut(&node) else { return };
        if host.machine.is_none() || incarnation.is_some_and(|incarnation| incarnation != host.incarnation) {
            return;
        }
        if host.is_stalled(now) {
            let incarnation = host.incarnation;
            host.stalled.push_back(SimEvent::Request { node, incarnation, input });
            return;
        }
        host.inbox.push(class, input);
        self.schedule_wake_up(node);
    }

    /// Schedules a wake-up of the node's engine thread.
    fn schedule_wake_up(&mut self, node: NodeId) {
        let wake_us_max =
            if self.is_read_heavy() { self.plan.wake_us_max.min(READ_HEAVY_WAKE_US) } else { self.plan.wake_us_max };
        let Some(host) = self.hosts.get_mut(&node) else { return };
        let incarnation = host.incarnation;
        if let Some(delay) = host.inbox.schedule_wake_up(wake_us_max) {
            self.after(delay, SimEvent::Turn { node, incarnation });
        }
    }

    /// Runs one iteration of the driver loop: feeds a node a batch of inputs and executes its outputs.
    fn run_driver_iteration(&mut self, node: NodeId, incarnation: u64) -> Result<(), Failure> {
        let Some(host) = self.hosts.get_mut(&node).filter(|host| host.incarnation == incarnation) else {
            return Ok(());
        };
        let batch = host.inbox.take_batch();
        let applied = batch.iter().any(|input| matches!(input, Input::Applied(_))) && !host.inbox.has_queued_applied();
        if batch.len() > 1 {
            self.trace.count_coverage(mark::BATCHED);
        }
        for input in batch {
            self.feed_input(node, input)?;
        }
        if self.next_timeout(node).is_some_and(|timeout| timeout <= self.now) {
            self.feed_input(node, Input::Timeout)?;
        }
        self.drain_outputs(node)?;
        if applied {
            self.sample_replica_state(node)?;
        }
        if self.hosts.get(&node).is_some_and(|host| !host.inbox.is_empty()) {
            self.schedule_wake_up(node);
        }
        Ok(())
    }

    fn feed_input(&mut self, node: NodeId, input: Input) -> Result<(), Failure> {
        let now = self.now;
        let Some(host) = self.hosts.get_mut(&node) else { return Ok(()) };
        let clocks = host.drifted_now(now);
        let Some(machine) = &mut host.machine else { return Ok(()) };
        if let Input::Message { bytes, .. } = &input {
            self.trace.hash_bytes(bytes);
        }
        self.trace.append_line(now, node, format_args!("< {input}"));
        self.invariants.record_input(node, now, clocks.time, &input);
        machine.handle_input(clocks, input).or_else(|fatal| self.handle_fatal(node, &fatal))
    }

    fn next_timeout(&self, node: NodeId) -> Option<Time> {
        self.hosts.get(&node)?.next_timeout()
    }

    fn drain_outputs(&mut self, node: NodeId) -> Result<(), Failure> {
        let Some(machine) = self.hosts.get_mut(&node).and_then(|host| host.machine.as_mut()) else { return Ok(()) };
        let outputs: Vec<Output> = std::iter::from_fn(|| machine.poll_output()).collect();
        if machine.poll_timeout() == Some(Time::default()) {
            // A timeout at time zero means that the engine must stop. It returns the reason on its next input.
            self.feed_input(node, Input::Timeout)?;
        }
        for output in &outputs {
            match output {
                Output::Send { bytes, .. } => self.trace.hash_bytes(bytes),
                Output::Persist { batches, .. } => {
                    let entries = batches.iter().flat_map(|batch| &batch.entries);
                    entries.for_each(|entry| self.trace.hash_bytes(&entry.data));
                }
                _ => {}
            }
            self.trace.append_line(self.now, node, format_args!("> {output}"));
        }
        self.invariants.check_outputs(&self.hosts, node, self.now, &outputs)?;
        let group = self.plan.first_group();
        match self.invariants.lease_holder_role(group, node) {
            Some(Role::Leader) => self.trace.count_coverage(mark::LEASE_OF_LEADER),
            Some(_) => self.trace.count_coverage(mark::LEASE_OF_FOLLOWER),
            None => {}
        }
        for output in outputs {
            if self.hosts[&node].machine.is_none() {
                break;
            }
            let triggered = self.take_triggered_fault(&output);
            self.execute_output(node, output)?;
            if let Some((action, for_us)) = triggered {
                self.apply_targeted_fault(node, action, for_us)?;
            }
        }
        let timeout = self.next_timeout(node);
        let Some(host) = self.hosts.get_mut(&node) else { return Ok(()) };
        let incarnation = host.incarnation;
        if let Some(wake) = timeout {
            let wake = wake.max(self.now.plus_us(1));
            if host.wake_at.is_none_or(|at| wake < at) {
                host.wake_at = Some(wake);
                self.at(wake, SimEvent::Wake { node, incarnation });
            }
        }
        Ok(())
    }

    fn execute_output(&mut self, node: NodeId, output: Output) -> Result<(), Failure> {
        let now = self.now;
        let Some(host) = self.hosts.get_mut(&node) else { return Ok(()) };
        let incarnation = host.incarnation;
        match output {
            Output::Send { to, .. } if self.network.queue_is_full() => {
                self.trace.count_coverage(mark::QUEUE_FULL);
                self.queue_input(node, Some(incarnation), TrafficClass::Log, Input::Unreachable { node: to });
            }
            Output::Send { to, class, bytes } => {
                for (delay, bytes) in self.network.transmit(&mut self.trace, to, (node, class, bytes)) {
                    self.after(delay, SimEvent::Arrive { to, from: node, class, bytes });
                }
                if self.network.should_break_connection(node, to) {
                    self.trace.count_coverage(mark::UNREACHABLE);
                    self.queue_input(node, Some(incarnation), TrafficClass::Log, Input::Unreachable { node: to });
                }
            }
            Output::Persist { seq, batches } => {
                let pending = host.log.submit(&batches);
                if host.disk_full_until > now {
                    // The disk is full and the write may be partial, so the node stops. It restarts once space is free.
                    let room = host.disk_full_until;
                    self.trace.count_coverage(mark::FULL_DISK);
                    self.crash_node(node)?;
                    self.at(room, SimEvent::Start { node });
                    return Ok(());
                }
                let done = host.next_write_durable_time(&self.plan, now);
                if self.plan.mutant == Some(Mutant::LyingDisk) {
                    self.at(now.plus_us(1), SimEvent::Synced { node, incarnation, seq, pending: None });
                    // The `LyingDisk` mutant has reported the sync at once, but the write becomes durable much later.
                    self.at(
                        done.plus_us(2_000_000),
                        SimEvent::Synced { node, incarnation, seq, pending: Some(pending) },
                    );
                } else {
                    self.at(done, SimEvent::Synced { node, incarnation, seq, pending: Some(pending) });
                }
            }
            Output::Apply(task) => {
                let took = host.rng.between(self.plan.apply_us.0, self.plan.apply_us.1);
                let done = host.apply_free.max(now).plus_us(took);
                host.apply_free = done;
                self.at(done, SimEvent::Apply { node, incarnation, task });
            }
            Output::Scrub { .. } => {}
            Output::Flush { group } => {
                let at = host.apply_free.max(now).plus_us(1);
                self.at(at, SimEvent::FlushBegin { group, node, incarnation });
            }
            Output::Reply { request, reply } => match self.requesters.remove(&request) {
                Some(Requester::Client(client)) => self.handle_client_reply(client, node, request, reply)?,
                Some(Requester::Outside) => self.answers.push_back((request, reply)),
                Some(Requester::Order(change)) => {
                    if matches!(reply, Reply::Begun { .. }) {
                        self.change_member_list(node, change)?;
                    }
                }
                Some(Requester::Look) => {
                    let membership = matches!(reply, Reply::Begun { .. }).then(|| self.membership.clone());
                    self.drive_reconciler(node, Some(ReconcilerInput::Looked(membership)))?;
                }
                Some(Requester::Change) => self.drive_reconciler(node, Some(ReconcilerInput::ChangeEnded))?,
                Some(Requester::Other(asking)) => {
                    let knows = matches!(reply, Reply::Begun { .. }).then_some(node);
                    self.handle_removal_query_reply(asking, request, knows)?;
                }
                Some(Requester::Operator(Some(what))) if reply == Reply::Done => self.trace.count_coverage(what),
                Some(Requester::Operator(_))
                    if matches!(reply, Reply::Refused(Refusal::UnknownVersion | Refusal::MemberSilent)) =>
                {
                    self.trace.count_coverage(mark::UPGRADE_REFUSED);
                }
                Some(Requester::Operator(_)) | None => {}
            },
            Output::Notice(notice) => {
                self.record_notice(&notice);
                if matches!(notice, Notice::SnapshotSending { .. } | Notice::SnapshotInstalled { .. }) {
                    self.compare_state(node)?;
                }
            }
        }
        Ok(())
    }

    fn record_notice(&mut self, notice: &Notice) {
        match notice {
            Notice::Leader { role: Role::Leader, .. } => {
                self.elected_at = self.now;
                self.trace.count_coverage(mark::ELECTED);
            }
            Notice::Truncated { .. } => self.trace.count_coverage(mark::LOG_CUT),
            Notice::SnapshotSent { complete: true, .. } => self.trace.count_coverage(mark::SNAPSHOT_SENT),
            Notice::SnapshotSent { complete: false, .. } => self.trace.count_coverage(mark::SNAPSHOT_GIVEN_UP),
            Notice::SnapshotInstalled { .. } => self.trace.count_coverage(mark::SNAPSHOT_INSTALLED),
            Notice::SnapshotResumed { .. } => self.trace.count_coverage(mark::SNAPSHOT_RESUMED),
            Notice::BadMessage { .. } => self.trace.count_coverage(mark::UNREADABLE),
            _ => {}
        }
    }

    fn start_node(&mut self, node: NodeId) -> Result<(), Failure> {
        let Some(host) = self.hosts.get_mut(&node) else { return Ok(()) };
        if host.machine.is_some() || host.removed {
            return Ok(());
        }
        let flip_log_bit = !self.healed && host.incarnation > 0 && host.rng.permille(self.plan.log_flip_permille);
        if flip_log_bit {
            self.trace.count_coverage(mark::LOG_FLIPPED);
        }
        self.check_refuses_wrong_stores(node)?;
        let Some(host) = self.hosts.get_mut(&node) else { return Ok(()) };
        match host.start(&self.plan, self.now, flip_log_bit) {
            Ok(()) => {
                self.invariants.on_node_started(host);
                if host.incarnation == 1 && host.rate_permille != 1000 {
                    self.trace.count_coverage(mark::DRIFT);
                }
                self.trace.append_line(self.now, node, format_args!("starts"));
                self.drain_outputs(node)?;
                self.drive_reconciler(node, None)
            }
            Err(fatal) => self.handle_fatal(node, &fatal),
        }
    }

    /// Handles a fatal engine error. It fails the run unless a storage fault caused it, or an old build stopped at a
    /// newer cluster version.
    fn handle_fatal(&mut self, node: NodeId, fatal: &Fatal) -> Result<(), Failure> {
        if let Fatal::Version(UnknownVersion { version, .. }) = fatal
            && *version == Build::next_version()
        {
            return self.restart_with_next_build(node);
        }
        if matches!(fatal, Fatal::Store(_) | Fatal::Log { .. }) && self.had_storage_fault(node) {
            self.trace.append_line(self.now, node, format_args!("stops: {fatal}"));
            self.after(FAULT_RESTART_DELAY_US, SimEvent::Start { node });
            return self.crash_node(node);
        }
        Err(format!("{node} stopped: {fatal}"))
    }

    /// Returns whether a storage fault has fired in the node's current incarnation.
    fn had_storage_fault(&mut self, node: NodeId) -> bool {
        let Some(host) = self.hosts.get_mut(&node) else { return false };
        if let Some(storage_fault) = host.disk.take_fired() {
            host.had_storage_fault = true;
            self.trace.count_coverage(match storage_fault {
                StorageFault::ReadError => mark::READ_ERROR,
                StorageFault::BitFlip => mark::STATE_FLIPPED,
                StorageFault::WriteError | StorageFault::FlushError => mark::WRITE_ERROR,
            });
        }
        host.had_storage_fault
    }

    /// Compares replica states at sampled log indexes. Reading the whole state at every index would dominate the run
    /// time.
    fn sample_replica_state(&mut self, node: NodeId) -> Result<(), Failure> {
        let Some(host) = self.hosts.get(&node) else { return Ok(()) };
        let applied = host.status(&self.plan).map_or(0, |status| status.applied.0);
        if !applied.is_multiple_of(OBSERVED_INDEX_STEP) {
            return Ok(());
        }
        self.compare_state(node)
    }

    /// Checks a replica's state against any other seen at the same index.
    pub(crate) fn compare_state(&mut self, node: NodeId) -> Result<(), Failure> {
        match self.hosts[&node].fingerprint(&self.plan) {
            Ok(Some(print)) => {
                if self.invariants.compare_state_fingerprint(node, print)? {
                    self.trace.count_coverage(mark::STATES_COMPARED);
                }
                Ok(())
            }
            Ok(None) => Ok(()),
            Err(fatal) => Err(format!("{node}'s state can't be read: {fatal}")),
        }
    }

    /// Starts a transaction in a node's first group. Returns `None` if its snapshot was garbage-collected.
    pub(crate) fn begin_transaction_at(
        &self,
        node: NodeId,
        read_timestamp: Timestamp,
    ) -> Result<Option<Transaction>, Failure> {
        self.begin_transaction_in_group(self.plan.first_group(), node, read_timestamp)
    }

    /// Starts a transaction in the given group. Returns `None` if its snapshot was garbage-collected.
    pub(crate) fn begin_transaction_in_group(
        &self,
        group: GroupId,
        node: NodeId,
        read_timestamp: Timestamp,
    ) -> Result<Option<Transaction>, Failure> {
        let host = self.hosts.get(&node).ok_or_else(|| format!("{node} is listed as a member but does not exist"))?;
        let view = host.state.view().map_err(|error| error.to_string())?;
        match Transaction::new(view, group, read_timestamp) {
            Ok(transaction) => Ok(Some(transaction)),
            Err(TransactionError::TooOld) => Ok(None),
            Err(error) => Err(format!("no transaction can begin at {node}: {error}")),
        }
    }

    /// Starts a transaction on a node's newest state.
    pub(crate) fn begin_on_newest_state(&self, node: NodeId) -> Result<Transaction, Failure> {
        let status = self.hosts.get(&node).and_then(|host| host.status(&self.plan));
        let newest = status.map_or(Timestamp::ZERO, |status| status.last_commit);
        self.begin_transaction_at(node, newest)?.ok_or_else(|| format!("{node}'s newest state can't be read"))
    }

    /// Returns the running nodes.
    pub(crate) fn running_hosts(&self) -> impl Iterator<Item = &Host> {
        self.hosts.values().filter(|host| host.machine.is_some())
    }

    /// Picks a random running node for an operator's request.
    fn random_running_node(&mut self) -> Option<NodeId> {
        let running: Vec<NodeId> = self.running_hosts().map(|host| host.id).collect();
        self.operator.pick(&running).copied()
    }

    /// Returns whether the given incarnation of a node is still running.
    fn is_running(&self, node: NodeId, incarnation: u64) -> bool {
        self.hosts.get(&node).is_some_and(|host| host.incarnation == incarnation && host.machine.is_some())
    }

    /// Returns the first group's leader with the highest term.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        self.leader_of(self.plan.first_group()).map(|(node, _)| node)
    }

    /// Returns a group's leader with the highest term, and its status.
    pub(crate) fn leader_of(&self, group: GroupId) -> Option<(NodeId, GroupStatus)> {
        let all = self.hosts.values().filter_map(|host| Some((host.id, host.status_in(group)?)));
        all.filter(|(_, status)| status.role == Role::Leader).max_by_key(|(_, status)| status.term)
    }

    /// Returns the cluster's voters and learners, according to the leader.
    pub(crate) fn members(&self) -> Vec<NodeId> {
        let status = self.leader().and_then(|leader| self.hosts.get(&leader)?.status(&self.plan));
        status.map(|status| status.voters.into_iter().chain(status.learners).collect()).unwrap_or_default()
    }

    /// Returns the number of clients with an unfinished transaction.
    pub(crate) fn unfinished_client_count(&self) -> usize {
        self.clients.iter().filter(|client| !matches!(client.phase, Phase::Idle)).count()
    }

    /// Sends an operator's request to a node. `what` is the coverage counter to increment on success.
    fn send_operator_request(
        &mut self,
        node: NodeId,
        what: Option<&'static str>,
        input: impl FnOnce(RequestId) -> Input,
    ) {
        let request = self.requests.next();
        self.requesters.insert(request, Requester::Operator(what));
        self.queue_input(node, None, TrafficClass::Log, input(request));
    }
}
