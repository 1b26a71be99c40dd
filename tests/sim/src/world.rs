//! The world: events in a heap, nodes, network, clients, one thread.

mod ambush;
mod clients;
mod faults;
mod happening;
mod membership;
mod readers;
mod upgrade;
mod wrong_stores;

use crate::build::Build;
use crate::client::{Client, PATIENCE_US, Phase};
use crate::disk::Defect;
use crate::history::{Event, Fate, Requests};
use crate::host::Host;
use crate::invariants::Invariants;
use crate::mutant::Mutant;
use crate::network::Network;
use crate::plan::{Blow, Moment, Plan};
use crate::trace::{Trace, mark};
use crate::wire;
use crate::workload::Work;
pub(crate) use happening::Happening;
use rockpool_base::Stream;
use rockpool_directory::reconciler::{Input as Told, Membership};
use rockpool_engine::kv::StateStore;
use rockpool_engine::{
    Class, Fatal, GroupId, GroupStatus, Input, MembershipChange, NodeId, Notice, Output, Refusal, Reply, RequestId,
    Role, Time, Timestamp, Transaction, TransactionError, TxnId, UnknownVersion,
};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};

/// Replicas are compared at multiples of this index.
const OBSERVED_INDEX_STEP: u64 = 64;
/// Beyond this, clients work in bursts: a run of eager clients on fast disks would take minutes and show no more.
const TRANSACTIONS_PER_SECOND: u64 = 200;
/// How long they rest between two bursts.
const REST_US: u64 = 300_000;
/// The longest that a thread takes to wake up in a lull.
const LULL_WAKE_US: u64 = 100;
/// How long a node stays down that a defect has stopped.
const RESTART_US: u64 = 50_000;
/// Now and then a flush takes so long that a small log fills up.
const SLOW_FLUSH_US: u64 = 1_000_000;
/// About half of all tasks count as short.
const SHORT_TASK_BYTES_MAX: u64 = 400;

/// Who asked for something.
enum Asker {
    Client(usize),
    /// With what to count when it is done.
    Operator(Option<&'static str>),
    /// An operator who is about to change the list of members.
    Order(MembershipChange),
    /// The node's own reconciler, which is about to read it.
    Look,
    /// The same, of a change of the group.
    Change,
    /// This node, of another: whether it was removed.
    Other(NodeId),
    /// Whoever drives this world as a part of its own: see [`World::ask`].
    Outside,
}

pub(crate) struct World {
    pub(crate) plan: Plan,
    pub(crate) now: Time,
    heap: BinaryHeap<Reverse<(Time, u64, usize)>>,
    waiting: BTreeMap<usize, Happening>,
    next_number: u64,
    pub(crate) hosts: BTreeMap<NodeId, Host>,
    pub(crate) network: Network,
    clients: Vec<Client>,
    requests: Requests,
    askers: BTreeMap<RequestId, Asker>,
    /// What was answered to [`World::ask`], to be taken from here.
    pub(crate) answers: VecDeque<(RequestId, Reply)>,
    pub(crate) history: Vec<Event>,
    pub(crate) invariants: Invariants,
    pub(crate) trace: Trace,
    operator: Stream,
    membership: Membership,
    /// What nodes have asked others, who may be silent.
    questions: BTreeMap<NodeId, RequestId>,
    /// The highest safe point that was asked for.
    pub(crate) safe_point: Timestamp,
    /// Read timestamps of transactions whose fate somebody outside may still ask for.
    pub(crate) pinned: BTreeMap<TxnId, Timestamp>,
    /// Faults strike no more; clients settle what is open and begin nothing.
    pub(crate) healed: bool,
    ambushes: Vec<(Moment, Blow, u64)>,
    lull_until: Time,
    elected_at: Time,
    /// Until when nothing is written.
    hushed_until: Time,
}

/// Why a run failed.
pub(crate) type Failure = String;

impl World {
    pub(crate) fn new(plan: Plan, print: bool) -> World {
        let network = Network::new(&plan);
        let operator = Stream::new(plan.seed, "operator");
        let mut world = World {
            now: Time::default(),
            heap: BinaryHeap::new(),
            waiting: BTreeMap::new(),
            next_number: 0,
            hosts: BTreeMap::new(),
            network,
            clients: Vec::new(),
            requests: Requests::default(),
            askers: BTreeMap::new(),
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
            ambushes: Vec::new(),
            lull_until: Time::default(),
            elected_at: Time::default(),
            hushed_until: Time::default(),
            plan,
        };
        for number in 1..=world.plan.nodes {
            world.hosts.insert(NodeId(number), Host::new(&world.plan, NodeId(number)));
            world.after(0, Happening::Start { node: NodeId(number) });
            world.membership.members.insert(NodeId(number), String::new());
        }
        for id in 0..world.plan.clients {
            world.clients.push(Client::new(world.plan.seed, id + 1));
            world.after(600_000 + id * 1_000, Happening::Client { client: id as usize, step: 0 });
        }
        for (at, fault) in world.plan.faults.clone() {
            world.after(at, Happening::Fault(fault));
        }
        world
    }

    fn after(&mut self, delay_us: u64, happening: Happening) {
        self.at(self.now.plus_us(delay_us), happening);
    }

    fn at(&mut self, time: Time, happening: Happening) {
        self.next_number += 1;
        let slot = self.next_number as usize;
        self.heap.push(Reverse((time, self.next_number, slot)));
        self.waiting.insert(slot, happening);
    }

    /// Lets everything happen up to `until`, or until `enough` says so.
    pub(crate) fn run_until(&mut self, until: Time, mut enough: impl FnMut(&World) -> bool) -> Result<(), Failure> {
        let mut checked = 0u64;
        while self.next_at().is_some_and(|time| time <= until) {
            self.step()?;
            checked += 1;
            if checked.is_multiple_of(64) && enough(self) {
                return Ok(());
            }
        }
        self.now = self.now.max(until);
        Ok(())
    }

    /// When the next thing happens.
    pub(crate) fn next_at(&self) -> Option<Time> {
        self.heap.peek().map(|Reverse((time, _, _))| *time)
    }

    /// Lets the next thing happen.
    pub(crate) fn step(&mut self) -> Result<(), Failure> {
        let Some(Reverse((time, _, slot))) = self.heap.pop() else { return Ok(()) };
        let Some(happening) = self.waiting.remove(&slot) else { return Ok(()) };
        self.now = self.now.max(time);
        self.happen(happening)
    }

    /// Asks a node for something, as the process around its machine does. The reply goes to `answers`, unless the node dies
    /// before; none when that run of the node is over.
    pub(crate) fn ask(&mut self, node: NodeId, life: u64, input: impl FnOnce(RequestId) -> Input) -> Option<RequestId> {
        self.hosts.get(&node).filter(|host| host.life == life && host.machine.is_some())?;
        let request = self.requests.next();
        self.askers.insert(request, Asker::Outside);
        self.input(node, Some(life), Class::Log, input(request));
        Some(request)
    }

    fn happen(&mut self, happening: Happening) -> Result<(), Failure> {
        if let Some(host) = happening.process().and_then(|node| self.hosts.get_mut(&node))
            && host.stands_still(self.now)
        {
            // Its threads stand still, all of them: what reaches them waits, in order.
            host.stalled.push_back(happening);
            return Ok(());
        }
        match happening {
            Happening::Arrive { to, from, class, bytes } => {
                self.input(to, None, class, Input::Message { from, bytes });
                Ok(())
            }
            Happening::Request { node, life, input } => {
                self.input(node, Some(life), Class::Log, input);
                Ok(())
            }
            Happening::Wake { node, life } => {
                if let Some(host) = self.hosts.get_mut(&node).filter(|host| host.life == life) {
                    host.wake_at = None;
                    self.wake(node);
                }
                Ok(())
            }
            Happening::Turn { node, life } => self.turn(node, life),
            Happening::Synced { node, life, seq, pending } => {
                let Some(host) = self.hosts.get_mut(&node).filter(|host| host.life == life) else { return Ok(()) };
                if let Some(pending) = pending {
                    host.log.sync(pending).map_err(|error| error.to_string())?;
                }
                self.input(node, Some(life), Class::Log, Input::Persisted { seq });
                Ok(())
            }
            Happening::Apply { node, life, task } => {
                let Some(host) = self.hosts.get_mut(&node).filter(|host| host.life == life && host.machine.is_some())
                else {
                    return Ok(());
                };
                let group = task.group();
                // Both ways in which the driver that ships runs a task.
                let short = task.try_run(&host.disk, host.draw.below(SHORT_TASK_BYTES_MAX) as usize);
                let done = short.map_or_else(|| task.run(&host.disk), Ok);
                self.invariants.ledger(group).explains(node, &wire::meta(&host.state, group))?;
                match done {
                    Ok(done) => {
                        self.input(node, Some(life), Class::Log, Input::Applied(done));
                        self.check_records(node)
                    }
                    Err(fatal) => self.died(node, &fatal),
                }
            }
            Happening::FlushBegin { group, node, life } => {
                let Some(host) = self.hosts.get_mut(&node).filter(|host| host.life == life) else { return Ok(()) };
                let pending = host.state.begin_flush();
                let longest_us = if host.draw.permille(30) { SLOW_FLUSH_US } else { self.plan.sync_us.1 * 4 };
                let delay = host.draw.between(self.plan.sync_us.0, longest_us);
                self.after(delay, Happening::FlushEnd { group, node, life, pending });
                Ok(())
            }
            Happening::FlushEnd { group, node, life, pending } => {
                let Some(host) = self.hosts.get_mut(&node).filter(|host| host.life == life) else { return Ok(()) };
                host.state.finish_flush(pending);
                self.input(node, Some(life), Class::Log, Input::Flushed { group });
                Ok(())
            }
            Happening::Start { node } => self.start(node),
            Happening::Resume { node } => self.resume(node),
            Happening::Fault(fault) => self.fault(fault),
            Happening::Mend { number } => {
                self.network.mend(number);
                self.trace.line(self.now, "net", format_args!("mends {number}"));
                Ok(())
            }
            Happening::Client { client, step } => self.client_acts(client, step),
            Happening::Impatience { client, step } => {
                if self.clients[client].step == step
                    && let Some((_, node)) = self.clients[client].waits_for()
                {
                    self.trace.mark(mark::IMPATIENT);
                    self.client_loses(client, node);
                }
                Ok(())
            }
            Happening::Enlist { node } => {
                self.order_membership(MembershipChange::Add(node));
                Ok(())
            }
            Happening::Dismiss { node } => {
                self.order_membership(MembershipChange::Remove(node));
                Ok(())
            }
            Happening::Reconcile { node, life } if self.lives(node, life) => self.reconcile(node, Some(Told::Timeout)),
            Happening::NoAnswer { node, life, question } if self.lives(node, life) => {
                self.other_answers(node, question, None)
            }
            Happening::LateRead { node, life, reader } if self.lives(node, life) => self.read_late(node, *reader),
            Happening::Reconcile { .. } | Happening::NoAnswer { .. } | Happening::LateRead { .. } => Ok(()),
            Happening::Read { node } => {
                self.read_at(node);
                Ok(())
            }
            Happening::Lull => {
                self.read_in_lull();
                Ok(())
            }
            Happening::Upgrade => {
                self.upgrade();
                Ok(())
            }
        }
    }

    /// Puts an input into a node's inbox. One of an earlier life is dropped.
    fn input(&mut self, node: NodeId, life: Option<u64>, class: Class, input: Input) {
        let now = self.now;
        let Some(host) = self.hosts.get_mut(&node) else { return };
        if host.machine.is_none() || life.is_some_and(|life| life != host.life) {
            return;
        }
        if host.stands_still(now) {
            let life = host.life;
            host.stalled.push_back(Happening::Request { node, life, input });
            return;
        }
        host.inbox.push(class, input);
        self.wake(node);
    }

    /// Lets the machine's thread take a turn soon.
    fn wake(&mut self, node: NodeId) {
        let wake_us_max = if self.is_lull() { self.plan.wake_us_max.min(LULL_WAKE_US) } else { self.plan.wake_us_max };
        let Some(host) = self.hosts.get_mut(&node) else { return };
        let life = host.life;
        if let Some(delay) = host.inbox.wake(wake_us_max) {
            self.after(delay, Happening::Turn { node, life });
        }
    }

    /// Hands a node's machine a batch of what waits, and carries out what comes of it: the turn of the driver that ships.
    fn turn(&mut self, node: NodeId, life: u64) -> Result<(), Failure> {
        let Some(host) = self.hosts.get_mut(&node).filter(|host| host.life == life) else { return Ok(()) };
        let batch = host.inbox.take();
        let applied = batch.iter().any(|input| matches!(input, Input::Applied(_))) && !host.inbox.holds_applied();
        if batch.len() > 1 {
            self.trace.mark(mark::BATCHED);
        }
        for input in batch {
            self.handle(node, input)?;
        }
        if self.timeout(node).is_some_and(|timeout| timeout <= self.now) {
            self.handle(node, Input::Timeout)?;
        }
        self.drain(node)?;
        if applied {
            self.observe_state(node)?;
        }
        if self.hosts.get(&node).is_some_and(|host| !host.inbox.is_empty()) {
            self.wake(node);
        }
        Ok(())
    }

    fn handle(&mut self, node: NodeId, input: Input) -> Result<(), Failure> {
        let now = self.now;
        let Some(host) = self.hosts.get_mut(&node) else { return Ok(()) };
        let clocks = host.clock(now);
        let Some(machine) = &mut host.machine else { return Ok(()) };
        if let Input::Message { bytes, .. } = &input {
            self.trace.bytes(bytes);
        }
        self.trace.line(now, node, format_args!("< {input}"));
        self.invariants.takes(node, now, &input);
        machine.handle_input(clocks, input).or_else(|fatal| self.died(node, &fatal))
    }

    fn timeout(&self, node: NodeId) -> Option<Time> {
        self.hosts.get(&node)?.timeout()
    }

    fn drain(&mut self, node: NodeId) -> Result<(), Failure> {
        let Some(machine) = self.hosts.get_mut(&node).and_then(|host| host.machine.as_mut()) else { return Ok(()) };
        let outputs: Vec<Output> = std::iter::from_fn(|| machine.poll_output()).collect();
        if machine.poll_timeout() == Some(Time::default()) {
            // It has to stop, and says why at the next input.
            self.handle(node, Input::Timeout)?;
        }
        for output in &outputs {
            match output {
                Output::Send { bytes, .. } => self.trace.bytes(bytes),
                Output::Persist { batches, .. } => {
                    let entries = batches.iter().flat_map(|batch| &batch.entries);
                    entries.for_each(|entry| self.trace.bytes(&entry.data));
                }
                _ => {}
            }
            self.trace.line(self.now, node, format_args!("> {output}"));
        }
        self.invariants.turned(&self.hosts, node, self.now, &outputs)?;
        let group = self.plan.group();
        match self.invariants.lease_of(group, node) {
            Some(Role::Leader) => self.trace.mark(mark::LEASE_OF_LEADER),
            Some(_) => self.trace.mark(mark::LEASE_OF_FOLLOWER),
            None => {}
        }
        for output in outputs {
            if self.hosts[&node].machine.is_none() {
                break;
            }
            let ambush = self.ambush_at(&output);
            self.carry_out(node, output)?;
            if let Some((blow, for_us)) = ambush {
                self.strike(node, blow, for_us)?;
            }
        }
        let timeout = self.timeout(node);
        let Some(host) = self.hosts.get_mut(&node) else { return Ok(()) };
        let life = host.life;
        if let Some(wake) = timeout {
            let wake = wake.max(self.now.plus_us(1));
            if host.wake_at.is_none_or(|at| wake < at) {
                host.wake_at = Some(wake);
                self.at(wake, Happening::Wake { node, life });
            }
        }
        Ok(())
    }

    fn carry_out(&mut self, node: NodeId, output: Output) -> Result<(), Failure> {
        let now = self.now;
        let Some(host) = self.hosts.get_mut(&node) else { return Ok(()) };
        let life = host.life;
        match output {
            Output::Send { to, .. } if self.network.queue_is_full() => {
                self.trace.mark(mark::QUEUE_FULL);
                self.input(node, Some(life), Class::Log, Input::Unreachable { node: to });
            }
            Output::Send { to, class, bytes } => {
                for (delay, bytes) in self.network.carry(&mut self.trace, to, (node, class, bytes)) {
                    self.after(delay, Happening::Arrive { to, from: node, class, bytes });
                }
                if self.network.breaks(node, to) {
                    self.trace.mark(mark::UNREACHABLE);
                    self.input(node, Some(life), Class::Log, Input::Unreachable { node: to });
                }
            }
            Output::Persist { seq, batches } => {
                let pending = host.log.submit(&batches);
                if host.disk_full_until > now {
                    // Part of it may be on the disk. The node can't know, so it stops; somebody makes room.
                    let room = host.disk_full_until;
                    self.trace.mark(mark::FULL_DISK);
                    self.crash(node)?;
                    self.at(room, Happening::Start { node });
                    return Ok(());
                }
                let done = host.disk_done(&self.plan, now);
                if self.plan.mutant == Some(Mutant::LyingDisk) {
                    self.at(now.plus_us(1), Happening::Synced { node, life, seq, pending: None });
                    // It does get there, much later.
                    self.at(done.plus_us(2_000_000), Happening::Synced { node, life, seq, pending: Some(pending) });
                } else {
                    self.at(done, Happening::Synced { node, life, seq, pending: Some(pending) });
                }
            }
            Output::Apply(task) => {
                let took = host.draw.between(self.plan.apply_us.0, self.plan.apply_us.1);
                let done = host.apply_free.max(now).plus_us(took);
                host.apply_free = done;
                self.at(done, Happening::Apply { node, life, task });
            }
            Output::Scrub { .. } => {}
            Output::Flush { group } => {
                let at = host.apply_free.max(now).plus_us(1);
                self.at(at, Happening::FlushBegin { group, node, life });
            }
            Output::Reply { request, reply } => match self.askers.remove(&request) {
                Some(Asker::Client(client)) => self.client_hears(client, node, request, reply)?,
                Some(Asker::Outside) => self.answers.push_back((request, reply)),
                Some(Asker::Order(change)) => {
                    if matches!(reply, Reply::Begun { .. }) {
                        self.change_list(node, change)?;
                    }
                }
                Some(Asker::Look) => {
                    let membership = matches!(reply, Reply::Begun { .. }).then(|| self.membership.clone());
                    self.reconcile(node, Some(Told::Looked(membership)))?;
                }
                Some(Asker::Change) => self.reconcile(node, Some(Told::ChangeEnded))?,
                Some(Asker::Other(asking)) => {
                    let knows = matches!(reply, Reply::Begun { .. }).then_some(node);
                    self.other_answers(asking, request, knows)?;
                }
                Some(Asker::Operator(Some(what))) if reply == Reply::Done => self.trace.mark(what),
                Some(Asker::Operator(_))
                    if matches!(reply, Reply::Refused(Refusal::UnknownVersion | Refusal::MemberSilent)) =>
                {
                    self.trace.mark(mark::UPGRADE_REFUSED);
                }
                Some(Asker::Operator(_)) | None => {}
            },
            Output::Notice(notice) => {
                self.notice(&notice);
                if matches!(notice, Notice::SnapshotSending { .. } | Notice::SnapshotInstalled { .. }) {
                    self.compare_state(node)?;
                }
            }
        }
        Ok(())
    }

    fn notice(&mut self, notice: &Notice) {
        match notice {
            Notice::Leader { role: Role::Leader, .. } => {
                self.elected_at = self.now;
                self.trace.mark(mark::ELECTED);
            }
            Notice::Truncated { .. } => self.trace.mark(mark::LOG_CUT),
            Notice::SnapshotSent { complete: true, .. } => self.trace.mark(mark::SNAPSHOT_SENT),
            Notice::SnapshotSent { complete: false, .. } => self.trace.mark(mark::SNAPSHOT_GIVEN_UP),
            Notice::SnapshotInstalled { .. } => self.trace.mark(mark::SNAPSHOT_INSTALLED),
            Notice::SnapshotResumed { .. } => self.trace.mark(mark::SNAPSHOT_RESUMED),
            Notice::BadMessage { .. } => self.trace.mark(mark::UNREADABLE),
            _ => {}
        }
    }

    fn start(&mut self, node: NodeId) -> Result<(), Failure> {
        let Some(host) = self.hosts.get_mut(&node) else { return Ok(()) };
        if host.machine.is_some() || host.removed {
            return Ok(());
        }
        let rotten = !self.healed && host.life > 0 && host.draw.permille(self.plan.rotten_permille);
        if rotten {
            self.trace.mark(mark::LOG_FLIPPED);
        }
        self.offer_wrong_stores(node)?;
        let Some(host) = self.hosts.get_mut(&node) else { return Ok(()) };
        match host.start(&self.plan, self.now, rotten) {
            Ok(()) => {
                self.invariants.started(host);
                if host.life == 1 && host.rate_permille != 1000 {
                    self.trace.mark(mark::DRIFT);
                }
                self.trace.line(self.now, node, format_args!("starts"));
                self.drain(node)?;
                self.reconcile(node, None)
            }
            Err(fatal) => self.died(node, &fatal),
        }
    }

    /// A machine that gives up is a failure of the run, unless its disk has failed it. And an earlier build has to stop
    /// where a later version begins.
    fn died(&mut self, node: NodeId, fatal: &Fatal) -> Result<(), Failure> {
        if let Fatal::Version(UnknownVersion { version, .. }) = fatal
            && *version == Build::next_version()
        {
            return self.take_next_build(node);
        }
        if matches!(fatal, Fatal::Store(_) | Fatal::Log { .. }) && self.is_harmed(node) {
            self.trace.line(self.now, node, format_args!("stops: {fatal}"));
            self.after(RESTART_US, Happening::Start { node });
            return self.crash(node);
        }
        Err(format!("{node} stopped: {fatal}"))
    }

    /// Whether a defect has struck a node in this life.
    fn is_harmed(&mut self, node: NodeId) -> bool {
        let Some(host) = self.hosts.get_mut(&node) else { return false };
        if let Some(defect) = host.disk.take_struck() {
            host.harmed = true;
            self.trace.mark(match defect {
                Defect::ReadError => mark::READ_ERROR,
                Defect::BitFlip => mark::STATE_FLIPPED,
                Defect::WriteError | Defect::FlushError => mark::WRITE_ERROR,
            });
        }
        host.harmed
    }

    /// Compares replicas at the indexes that all of them look at. Reading a whole state at every index would take most of
    /// a run's time.
    fn observe_state(&mut self, node: NodeId) -> Result<(), Failure> {
        let Some(host) = self.hosts.get(&node) else { return Ok(()) };
        let applied = host.status(&self.plan).map_or(0, |status| status.applied.0);
        if !applied.is_multiple_of(OBSERVED_INDEX_STEP) {
            return Ok(());
        }
        self.compare_state(node)
    }

    /// Holds a replica's state against any other that was seen at its index.
    pub(crate) fn compare_state(&mut self, node: NodeId) -> Result<(), Failure> {
        match self.hosts[&node].fingerprint(&self.plan) {
            Ok(Some(print)) => {
                if self.invariants.observe_state(node, print)? {
                    self.trace.mark(mark::STATES_COMPARED);
                }
                Ok(())
            }
            Ok(None) => Ok(()),
            Err(fatal) => Err(format!("{node}'s state can't be read: {fatal}")),
        }
    }

    /// A transaction at a node; none if what it would read there was collected.
    pub(crate) fn transaction(&self, node: NodeId, read_timestamp: Timestamp) -> Result<Option<Transaction>, Failure> {
        self.transaction_in(self.plan.group(), node, read_timestamp)
    }

    /// The same in any group.
    pub(crate) fn transaction_in(
        &self,
        group: GroupId,
        node: NodeId,
        read_timestamp: Timestamp,
    ) -> Result<Option<Transaction>, Failure> {
        let host = self.hosts.get(&node).ok_or_else(|| format!("{node} is a member that never was"))?;
        let view = host.state.view().map_err(|error| error.to_string())?;
        match Transaction::new(view, group, read_timestamp) {
            Ok(transaction) => Ok(Some(transaction)),
            Err(TransactionError::TooOld) => Ok(None),
            Err(error) => Err(format!("no transaction can begin at {node}: {error}")),
        }
    }

    /// A transaction that reads all that a node holds.
    pub(crate) fn newest(&self, node: NodeId) -> Result<Transaction, Failure> {
        let status = self.hosts.get(&node).and_then(|host| host.status(&self.plan));
        let newest = status.map_or(Timestamp::ZERO, |status| status.last_commit);
        self.transaction(node, newest)?.ok_or_else(|| format!("{node}'s newest state can't be read"))
    }

    /// Nodes that run.
    pub(crate) fn running(&self) -> impl Iterator<Item = &Host> {
        self.hosts.values().filter(|host| host.machine.is_some())
    }

    /// Any of them, for an operator to ask.
    fn any_running(&mut self) -> Option<NodeId> {
        let running: Vec<NodeId> = self.running().map(|host| host.id).collect();
        self.operator.pick(&running).copied()
    }

    /// Whether this run of a node goes on.
    fn lives(&self, node: NodeId, life: u64) -> bool {
        self.hosts.get(&node).is_some_and(|host| host.life == life && host.machine.is_some())
    }

    /// The node that leads in the highest term.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        self.leader_of(self.plan.group()).map(|(node, _)| node)
    }

    /// The same in any group, with how it is doing.
    pub(crate) fn leader_of(&self, group: GroupId) -> Option<(NodeId, GroupStatus)> {
        let all = self.hosts.values().filter_map(|host| Some((host.id, host.status_in(group)?)));
        all.filter(|(_, status)| status.role == Role::Leader).max_by_key(|(_, status)| status.term)
    }

    /// Nodes that belong to the cluster, as the leader sees it.
    pub(crate) fn members(&self) -> Vec<NodeId> {
        let status = self.leader().and_then(|leader| self.hosts.get(&leader)?.status(&self.plan));
        status.map(|status| status.voters.into_iter().chain(status.learners).collect()).unwrap_or_default()
    }

    /// Clients whose transactions have no known fate yet.
    pub(crate) fn open_fates(&self) -> usize {
        self.clients.iter().filter(|client| !matches!(client.phase, Phase::Idle)).count()
    }

    /// Asks for something as an operator would; `what` is counted when it is done.
    fn operate(&mut self, node: NodeId, what: Option<&'static str>, input: impl FnOnce(RequestId) -> Input) {
        let request = self.requests.next();
        self.askers.insert(request, Asker::Operator(what));
        self.input(node, None, Class::Log, input(request));
    }
}
