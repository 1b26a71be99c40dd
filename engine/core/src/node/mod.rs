//! The engine's top-level state machine: a node and its replicas.
//!
//! Inputs change a group's state immediately, but the resulting log writes and messages are produced only when the
//! driver polls. Inputs passed in together therefore share one disk write and one message per follower.

mod batching;
mod dedup;
mod disk_space;
mod disk_stall;
mod gateway;
mod group;
mod leader;
mod leader_state;
mod locking;
mod log_identity;
mod membership;
mod open;
mod read_index;
mod retention;
mod snapshot;
mod staged_commit;
mod staging;
mod upgrade;
mod wall_clock;

use crate::codec;
use crate::config::Config;
use crate::error::Fatal;
use crate::input::{Input, RequestId};
use crate::kv::{LogImage, LogStore, StateStore};
use crate::output::{Notice, Output, Reply, TrafficClass};
use crate::request::{Refusal, Timestamp};
use crate::status::{ReadLease, Status};
use bytes::Bytes;
use group::Group;
use rockpool_base::{Now, Time, mix};
use rockpool_proto::{GroupId, NodeId};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

pub use disk_space::{DiskUsage, SpacePlan, SpacePolicy};
pub(crate) use log_identity::check as check_log_identity;
pub use log_identity::{applied_position, stored_version};
pub use staged_commit::{StagedCommit, StagedStep};

/// The maximum number of missed ticks replayed after a process pause. A paused node received no heartbeats, and must
/// not start an election because of that.
const TICKS_CAUGHT_UP_MAX: u32 = 2;

/// The node-wide state that a group uses while it handles an input.
struct Context<'a> {
    now: Now,
    config: &'a Config,
    /// The node's incarnation id, which differs on each start.
    boot: u64,
    outputs: &'a mut VecDeque<Output>,
    /// The sequence number of the last [`Output::Persist`].
    persist_seq: &'a mut u64,
}

impl Context<'_> {
    fn reply(&mut self, request: RequestId, reply: Reply) {
        self.outputs.push_back(Output::Reply { request, reply });
    }

    fn emit_notice(&mut self, notice: Notice) {
        self.outputs.push_back(Output::Notice(notice));
    }

    fn send(&mut self, group: GroupId, to: NodeId, class: TrafficClass, message: codec::NodeMessage) {
        let bytes: Bytes = codec::encode(group, self.config.versions, message);
        self.outputs.push_back(Output::Send { to, class, bytes });
    }
}

/// A node's sans-IO state machine. The crate documentation explains how to drive it.
pub struct Node {
    config: Config,
    boot: u64,
    groups: BTreeMap<GroupId, Group>,
    outputs: VecDeque<Output>,
    now: Now,
    next_tick: Time,
    persist_seq: u64,
    persisted_seq: u64,
    /// True if inputs have arrived since the groups last produced their outputs.
    dirty: bool,
    /// The fatal error that stopped the node, returned on the next input.
    fatal: Option<Fatal>,
}

impl Node {
    /// Loads the log, [opens](Node::open) the node, and marks the log and state stores as a pair, so that the next
    /// start detects a lost, swapped or restored log. Blocks on both stores.
    pub fn start(config: Config, store: Arc<dyn StateStore>, log: &mut dyn LogStore, now: Now) -> Result<Node, Fatal> {
        let logs = log.load()?;
        let identity = |group| logs.iter().find(|log| log.group == group).and_then(|log| log.identity);
        let found = config.groups.iter().map(|&group| (group, identity(group))).collect();
        let mut node = Node::open(config, Arc::clone(&store), logs, now)?;
        node.groups.values_mut().for_each(|group| group.retention.reader = log.reader());
        log_identity::renew_log_identity(found, mix(node.boot, node.config.node.0), &*store, log)?;
        Ok(node)
    }

    /// Opens the node on its stores. `logs` is the result of [`LogStore::load`]. The only writes to the state store are
    /// crash cleanup and a new group's initial state, which is flushed.
    pub fn open(config: Config, store: Arc<dyn StateStore>, logs: Vec<LogImage>, now: Now) -> Result<Node, Fatal> {
        if let Some(stray) = logs.iter().find(|log| !config.groups.contains(&log.group)) {
            return Err(Fatal::Start { what: format!("the log of {} is here, which is not hosted", stray.group) });
        }
        let boot = mix(mix(config.seed, now.wall_ms), now.time.0);
        let mut groups = BTreeMap::new();
        for &group in &config.groups {
            let log = logs.iter().find(|log| log.group == group);
            groups.insert(group, open::open_group(&config, group, &store, log)?);
        }
        groups.values_mut().for_each(|group| group.set_time(now.time));
        let next_tick = now.time.plus_us(config.timing.tick_us);
        Ok(Node {
            config,
            boot,
            groups,
            outputs: VecDeque::new(),
            now,
            next_tick,
            persist_seq: 0,
            persisted_seq: 0,
            dirty: true,
            fatal: None,
        })
    }

    /// Handles an input. An error is fatal: the node produces no further output.
    pub fn handle_input(&mut self, now: Now, input: Input) -> Result<(), Fatal> {
        if let Some(fatal) = &self.fatal {
            return Err(fatal.clone());
        }
        self.now = Now { time: now.time.max(self.now.time), wall_ms: now.wall_ms };
        self.groups.values_mut().for_each(|group| group.set_time(self.now.time));
        let handled = self.advance_time().and_then(|()| self.dispatch_input(input));
        self.dirty = true;
        if let Err(fatal) = handled {
            return Err(self.stop(fatal));
        }
        Ok(())
    }

    /// Returns the next output. Poll until `None`, then pass in the inputs that arrived meanwhile.
    pub fn poll_output(&mut self) -> Option<Output> {
        if self.outputs.is_empty() && self.dirty && self.fatal.is_none() {
            self.dirty = false;
            let persisted = self.persisted_seq;
            let pumped = self.for_each_group(|group, context| group.produce_outputs(context, persisted));
            if let Err(fatal) = pumped {
                self.stop(fatal);
            }
        }
        self.outputs.pop_front()
    }

    /// Returns the deadline for the next [`Input::Timeout`].
    pub fn poll_timeout(&self) -> Option<Time> {
        let next =
            self.groups.values().filter_map(|group| group.replica.next_deadline()).fold(self.next_tick, Time::min);
        Some(if self.fatal.is_some() { Time::default() } else { next })
    }

    /// Returns the read lease, which lets transactions begin on any thread without an [`Input::Begin`] until it
    /// expires. A driver that uses it must fetch it again after each poll to `None`, and publish it *before* sending
    /// any message or reply from those outputs.
    pub fn read_lease(&self, group: GroupId) -> Option<ReadLease> {
        self.groups.get(&group).filter(|_| self.fatal.is_none())?.read_lease()
    }

    /// Returns the timestamp of this replica's last applied commit, which may be stale. A writing transaction may read
    /// at it without a begin request, because a successful commit proves that its reads were current. Until then its
    /// reads must not be relied on. Returns `None` while no leader is known: a begin request then fails sooner than a
    /// commit would, and with a definite outcome.
    pub fn last_commit(&self, group: GroupId) -> Option<Timestamp> {
        Some(self.groups.get(&group).filter(|group| group.replica.leader().is_some())?.meta.as_ref()?.last_commit)
    }

    /// Sets the disk space that each group's log may take, which is 1 GiB at first. Beyond it the node flushes and
    /// truncates early, and sends snapshots to lagging followers. [`SpacePolicy`] derives it from the free space.
    pub fn set_log_space(&mut self, bytes: u64) {
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        self.groups.values_mut().for_each(|group| group.retention.space_bytes = bytes);
    }

    /// Returns the wall time by which this node would date a commit, without the lead.
    #[doc(hidden)]
    pub fn commit_clock_ms(&self, group: GroupId, now: Now) -> u64 {
        self.groups.get(&group).map_or(now.wall_ms, |group| group.clocks.clamped_wall_ms(now))
    }

    /// Makes commit timestamps run ahead of the clock. They never decrease, so after a clock was set back, only a known
    /// lead lets them tell the time.
    #[doc(hidden)]
    pub fn set_timestamp_lead(&mut self, lead_ms: u64) {
        for group in self.groups.values_mut() {
            group.clocks.lead_ms = lead_ms;
        }
    }

    pub fn status(&self) -> Status {
        Status { node: self.config.node, groups: self.groups.values().map(Group::status).collect() }
    }

    fn stop(&mut self, fatal: Fatal) -> Fatal {
        self.outputs.clear();
        self.fatal = Some(fatal.clone());
        fatal
    }

    /// Runs `work` on every group.
    fn for_each_group(
        &mut self,
        mut work: impl FnMut(&mut Group, &mut Context<'_>) -> Result<(), Fatal>,
    ) -> Result<(), Fatal> {
        let mut context = Context {
            now: self.now,
            config: &self.config,
            boot: self.boot,
            outputs: &mut self.outputs,
            persist_seq: &mut self.persist_seq,
        };
        self.groups.values_mut().try_for_each(|group| work(group, &mut context))
    }

    fn advance_time(&mut self) -> Result<(), Fatal> {
        let mut ticks = 0;
        while self.next_tick <= self.now.time && ticks < TICKS_CAUGHT_UP_MAX {
            self.next_tick = self.next_tick.plus_us(self.config.timing.tick_us);
            ticks += 1;
            self.for_each_group(|group, context| group.tick(context))?;
        }
        if self.next_tick <= self.now.time {
            self.next_tick = self.now.time.plus_us(self.config.timing.tick_us);
        }
        Ok(())
    }

    fn dispatch_input(&mut self, input: Input) -> Result<(), Fatal> {
        match input {
            Input::Timeout => Ok(()),
            Input::Message { from, bytes } => self.message(from, bytes),
            Input::Unreachable { node } => self.for_each_group(|group, _| {
                group.report_unreachable(node);
                Ok(())
            }),
            Input::Persisted { seq } => {
                self.persisted_seq = self.persisted_seq.max(seq);
                Ok(())
            }
            Input::Applied(done) => {
                let id = done.group;
                self.with_group(id, |group, context| group.applied(context, done.done)).unwrap_or(Ok(()))
            }
            Input::Scrub { group: id, to, bytes } => {
                self.with_group(id, |_, context| {
                    context.send(id, to, TrafficClass::Bulk, codec::NodeMessage::Scrub(bytes))
                });
                Ok(())
            }
            Input::Flushed { group } => {
                self.with_group(group, Group::flushed);
                Ok(())
            }
            Input::Begin { request, group } => {
                self.route_request(request, group, |group, context| group.begin(context, request));
                Ok(())
            }
            Input::Commit { request, commit } => {
                self.route_request(request, commit.group, |group, context| group.commit(context, request, commit));
                Ok(())
            }
            Input::Staged { request, group, step } => {
                self.route_request(request, group, |group, context| match step.forwarded {
                    Some(wanted) => group.queue_for_leader(context, request, wanted),
                    None => group.begin(context, request),
                });
                Ok(())
            }
            Input::Lock { request, group, call } => {
                self.route_request(request, group, |group, context| group.lock(context, request, call));
                Ok(())
            }
            Input::Unlock { group, owner } => {
                self.with_group(group, |group, _| group.lock_client.end(owner));
                Ok(())
            }
            Input::Written { request, group, since, until } => {
                self.route_request(request, group, |group, context| {
                    context.reply(request, Reply::Written(group.window.keys_written_between(since, until)))
                });
                Ok(())
            }
            Input::QueryOutcome { request, group, txn, read_timestamp } => {
                let wanted = codec::ForwardedRequest::Resolve { txn, read_timestamp };
                self.route_request(request, group, |group, context| group.queue_for_leader(context, request, wanted));
                Ok(())
            }
            Input::ChangeMembership { request, group, change } => {
                let wanted = codec::ForwardedRequest::Membership(change);
                self.route_request(request, group, |group, context| group.queue_for_leader(context, request, wanted));
                Ok(())
            }
            Input::TransferLeadership { request, group, to } => {
                self.route_request(request, group, |group, context| group.transfer_leadership(context, request, to));
                Ok(())
            }
            Input::Upgrade { request, group, version } => {
                let wanted = codec::ForwardedRequest::Upgrade(version);
                self.route_request(request, group, |group, context| group.queue_for_leader(context, request, wanted));
                Ok(())
            }
            Input::DropRanges { request, group, ranges } => {
                let wanted = codec::ForwardedRequest::DropRanges(ranges);
                self.route_request(request, group, |group, context| group.queue_for_leader(context, request, wanted));
                Ok(())
            }
            Input::Collect { request, group, safe_point } => {
                let wanted = codec::ForwardedRequest::Collect { safe_point };
                self.route_request(request, group, |group, context| group.queue_for_leader(context, request, wanted));
                Ok(())
            }
        }
    }

    fn with_group<T>(&mut self, id: GroupId, work: impl FnOnce(&mut Group, &mut Context<'_>) -> T) -> Option<T> {
        let group = self.groups.get_mut(&id)?;
        let mut context = Context {
            now: self.now,
            config: &self.config,
            boot: self.boot,
            outputs: &mut self.outputs,
            persist_seq: &mut self.persist_seq,
        };
        Some(work(group, &mut context))
    }

    /// Passes a request to its group, or refuses it if this node does not host the group.
    fn route_request(&mut self, request: RequestId, id: GroupId, work: impl FnOnce(&mut Group, &mut Context<'_>)) {
        if self.with_group(id, work).is_none() {
            self.outputs.push_back(Output::Reply { request, reply: Reply::Refused(Refusal::NoGroup) });
        }
    }

    fn message(&mut self, from: NodeId, bytes: Bytes) -> Result<(), Fatal> {
        let bad = |what: String| Output::Notice(Notice::BadMessage { from, what });
        let (group, versions, message) = match codec::decode(bytes) {
            Ok(decoded) => decoded,
            Err(error) => {
                self.outputs.push_back(bad(error.to_string()));
                return Ok(());
            }
        };
        let heard = self.with_group(group, |group, context| {
            group.record_versions(context.now.time, from, versions);
            group.message(context, from, message)
        });
        match heard {
            Some(Ok(Ok(()))) => Ok(()),
            Some(Ok(Err(what))) => {
                self.outputs.push_back(bad(what));
                Ok(())
            }
            Some(Err(fatal)) => Err(fatal),
            None => {
                self.outputs.push_back(bad(format!("this node does not host {group}")));
                Ok(())
            }
        }
    }
}
