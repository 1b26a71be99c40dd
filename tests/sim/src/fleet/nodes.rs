//! The simulated driver of streams and coordinators, in place of `rockpool-metadata`'s.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use rockpool_base::Now;
use rockpool_directory::balance::Load;
use rockpool_directory::coordinator::{
    self, ConnectionId, Coordinator, DisconnectKind, EndReason, Identity, KEEPALIVE_INTERVAL, Member, Message,
    PoolSnapshot, PresenceRecord,
};
use rockpool_directory::ownership::{Heartbeat, Lease, LeaseOutcome, claim};
use rockpool_directory::signalling::{
    AttachRequest, CoordinatorMessage, DeviceMessage, Input, OpenRequest, Output, Presence, SignallingStream,
};
use rockpool_proto::{AccountId, ChangeNumber, DeviceId, NodeId, PresenceEpoch};

use super::devices::seat_in;
use super::world::{
    DEVICE_DELAY, Down, Event, Host, NODE_DELAY, Node, POOL_DEVICES, Stream, World, device_number, id_bytes,
};

const TRANSACTION_TIME: Duration = Duration::from_millis(5);
const ELECTION_TIME: Duration = Duration::from_secs(1);

fn identity(device: usize) -> Identity {
    Identity { account: AccountId(id_bytes(device)), device: DeviceId(id_bytes(device)) }
}

impl World {
    pub(super) fn kill_node(&mut self, node: usize) {
        self.nodes[node].is_up = false;
        self.election_ends = self.now.after(ELECTION_TIME);
        for pool in 0..self.hosts.len() {
            let Some(host) = self.hosts[pool].take_if(|host| host.node == node) else { continue };
            for (connection, stream) in host.streams {
                self.after(NODE_DELAY, Event::FromCoordinator { stream, connection, message: None });
            }
        }
        for stream in std::mem::take(&mut self.nodes[node].streams) {
            self.close_stream(stream);
        }
    }

    /// Starts a new node, with a new id, in the place of a dead one.
    pub(super) fn replace_node(&mut self, node: usize) {
        self.nodes[node] = Node::new(self.nodes.len());
    }

    pub(super) fn run_round(&mut self) {
        let (now, clock) = (self.now, self.clock());
        for node in 0..self.nodes.len() {
            for (device, epoch) in std::mem::take(&mut self.nodes[node].keepalives) {
                if let Some(host) = self.hosts[device / POOL_DEVICES].as_mut().filter(|_| self.nodes[node].is_up) {
                    host.coordinator.handle_keepalive(clock, DeviceId(id_bytes(device)), epoch);
                }
            }
        }
        for pool in 0..self.hosts.len() {
            if self.hosts[pool].as_ref().and_then(|host| host.coordinator.poll_timeout()).is_some_and(|due| due <= now)
            {
                self.drive_coordinator(pool, coordinator::Input::Timeout);
            }
        }
        for stream in 0..self.streams.len() {
            if self.streams[stream].as_ref().and_then(|it| it.machine.poll_timeout()).is_some_and(|due| due <= now) {
                self.feed(stream, Input::Timeout);
            }
        }
        if self.is_balancing {
            self.balance();
        }
    }

    /// Has each node plan its redirects by the loads of the last round, and then learn the current ones.
    fn balance(&mut self) {
        let load = |node: &Node| Load { devices: node.streams.len(), is_available: !node.limiter.is_busy() };
        let running = self.nodes.iter().enumerate().filter(|(_, node)| node.is_up);
        let loads: Vec<(usize, NodeId, Load)> =
            running.map(|(index, node)| (index, node.owner.node, load(node))).collect();
        for &(own, _, own_load) in &loads {
            for (target, count) in self.nodes[own].balancer.plan(self.now, own_load) {
                if let Some(&(node, ..)) = loads.iter().find(|(_, id, _)| *id == target) {
                    self.redirect(own, node, count);
                }
            }
            for &(_, id, other_load) in loads.iter().filter(|(other, ..)| *other != own) {
                self.nodes[own].balancer.record(self.now, id, other_load);
            }
        }
    }

    fn redirect(&mut self, from: usize, node: usize, count: usize) {
        let is_movable = |stream: &usize| self.streams[*stream].as_ref().is_some_and(|it| it.is_movable);
        let chosen: Vec<usize> = self.nodes[from].streams.iter().copied().filter(is_movable).take(count).collect();
        for stream in chosen {
            if let Some(state) = &mut self.streams[stream] {
                state.is_movable = false;
            }
            let delay = self.up_to(KEEPALIVE_INTERVAL);
            self.after(delay, Event::Redirect { stream, node });
        }
    }

    // ---- Streams -----------------------------------------------------------------------------------------------------

    pub(super) fn accept_stream(&mut self, device: usize) {
        let (node, stream) = (self.devices[device].node, self.streams.len());
        let machine = SignallingStream::new(self.clock(), identity(device), None);
        self.streams.push(Some(Box::new(Stream { node, device, machine, route: None, is_movable: false })));
        self.nodes[node].streams.insert(stream);
        self.devices[device].stream = Some(stream);
        let pool_id = Bytes::copy_from_slice(&id_bytes(device / POOL_DEVICES));
        let open = OpenRequest { pool_id, claim: self.devices[device].seat, weak: None };
        self.feed(stream, Input::FromDevice(DeviceMessage::Open(open)));
    }

    pub(super) fn accept_features(&mut self, stream: usize) {
        let Some(state) = &mut self.streams[stream] else { return };
        state.is_movable = true;
        self.drive_stream(stream, |machine, now| machine.handle_accept(now, true));
    }

    pub(super) fn answer_ping(&mut self, stream: usize) {
        let Some((node, device)) = self.streams[stream].as_ref().map(|it| (it.node, it.device)) else { return };
        let (devices, mut keepalive) = (self.nodes[node].streams.len(), None);
        self.drive_stream(stream, |machine, now| {
            machine.handle_ping(now, (), Down::Pong, true);
            machine.update_pacing(devices, Down::Pacing);
            keepalive = machine.poll_keepalive();
        });
        self.nodes[node].keepalives.extend(keepalive.map(|(_, epoch)| (device, epoch)));
    }

    fn feed(&mut self, stream: usize, input: Input<(), Down>) {
        self.drive_stream(stream, |machine, now| machine.handle_input(now, input));
    }

    pub(super) fn drive_stream(&mut self, stream: usize, act: impl FnOnce(&mut SignallingStream<(), Down>, Now)) {
        let clock = self.clock();
        let Some(state) = &mut self.streams[stream] else { return };
        act(&mut state.machine, clock);
        let (node, device) = (state.node, state.device);
        while let Some(output) = self.streams[stream].as_mut().and_then(|it| it.machine.poll_output()) {
            match output {
                Output::OpenPresence { .. } => self.queue_join(stream, node, device),
                Output::ReadAbsence { .. } => self.feed(stream, Input::AbsenceRead),
                Output::OpenRoute(request) => {
                    self.break_route(stream);
                    self.at(
                        self.now.max(self.election_ends).after(TRANSACTION_TIME),
                        Event::OpenRoute { stream, request },
                    );
                }
                Output::Forward(()) => {
                    if let Some(connection) = self.streams[stream].as_ref().and_then(|it| it.route) {
                        self.drive_coordinator(
                            device / POOL_DEVICES,
                            coordinator::Input::Ping { connection, nonce: 0 },
                        );
                    }
                }
                // Devices do not watch for silence here.
                Output::Deliver(Down::Pong) => {}
                Output::Deliver(message) | Output::DeliverWelcome(message) => {
                    self.after(DEVICE_DELAY, Event::ToDevice { device, stream, message });
                }
                Output::WithdrawPresence { presence_epoch } => self.end_presence(device, presence_epoch),
                Output::Close(_) => self.close_stream(stream),
                other => unreachable!("no device of this model leads to {other:?}"),
            }
        }
    }

    fn queue_join(&mut self, stream: usize, node: usize, device: usize) {
        let state = &mut self.nodes[node];
        match state.limiter.admit(self.now) {
            Ok(()) => {
                state.busy_until = state.busy_until.max(self.now).max(self.election_ends).after(self.join_time);
                let done = state.busy_until.after(TRANSACTION_TIME);
                self.at(done, Event::PresenceOpened { stream });
            }
            Err(retry_after) => {
                self.counts.refused += 1;
                self.after(DEVICE_DELAY, Event::ToDevice { device, stream, message: Down::Refused { retry_after } });
                self.feed(stream, Input::Failed);
            }
        }
    }

    pub(super) fn open_presence(&mut self, stream: usize) {
        let Some((node, device)) = self.streams[stream].as_ref().map(|it| (it.node, it.device)) else { return };
        self.nodes[node].limiter.finish();
        let epoch = self.presences[device].epoch.next();
        self.presences[device] = PresenceRecord { epoch, here: true };
        self.feed(
            stream,
            Input::PresenceOpened(Presence { epoch, replaced: None, expires_us: None, weak_by_kind: false }),
        );
    }

    fn end_presence(&mut self, device: usize, epoch: PresenceEpoch) {
        if self.presences[device].epoch == epoch {
            self.presences[device].here = false;
        }
    }

    /// Passes a stream a message of its coordinator, or the end of its route.
    pub(super) fn relay(&mut self, stream: usize, connection: ConnectionId, message: Option<Down>) {
        let Some(state) = self.streams[stream].as_mut().filter(|it| it.route == Some(connection)) else { return };
        let Some(Down::Coordinator(sent)) = message else { return self.feed(stream, Input::RouteBroken) };
        let down = Down::Coordinator(Rc::clone(&sent));
        let input = match &sent.0 {
            Message::Welcome { roster, .. } => {
                if let Some(seat) = seat_in(roster, state.device) {
                    state.machine.record_seat(seat);
                }
                Input::FromCoordinator(CoordinatorMessage::Welcome(down))
            }
            Message::Pong { .. } => Input::FromCoordinator(CoordinatorMessage::Pong(Down::Pong)),
            Message::Ended(EndReason::Moved) => Input::RouteBroken,
            Message::Ended(_) => Input::FromCoordinator(CoordinatorMessage::Ended(down)),
            _ => Input::FromCoordinator(CoordinatorMessage::Other(down)),
        };
        self.feed(stream, input);
    }

    fn close_stream(&mut self, stream: usize) {
        self.break_route(stream);
        let Some(state) = self.streams[stream].take() else { return };
        self.nodes[state.node].streams.remove(&stream);
        self.after(DEVICE_DELAY, Event::ToDevice { device: state.device, stream, message: Down::Closed });
    }

    fn break_route(&mut self, stream: usize) {
        let Some(state) = &mut self.streams[stream] else { return };
        let (pool, Some(connection)) = (state.device / POOL_DEVICES, state.route.take()) else { return };
        if let Some(host) = &mut self.hosts[pool] {
            host.streams.remove(&connection);
        }
        self.drive_coordinator(pool, coordinator::Input::Detach { connection, ending: DisconnectKind::Broken });
    }

    // ---- Coordinators ------------------------------------------------------------------------------------------------

    pub(super) fn open_route(&mut self, stream: usize, request: AttachRequest) {
        let Some((node, device)) = self.streams[stream].as_ref().map(|it| (it.node, it.device)) else { return };
        let pool = device / POOL_DEVICES;
        self.find_or_start_coordinator(node, pool);
        self.last_connection += 1;
        let connection = ConnectionId(self.last_connection);
        if let (Some(state), Some(host)) = (&mut self.streams[stream], &mut self.hosts[pool]) {
            state.route = Some(connection);
            host.streams.insert(connection, stream);
        }
        self.feed(stream, Input::RouteOpened);
        let AttachRequest { identity, presence_epoch, claim, weak, .. } = request;
        self.drive_coordinator(
            pool,
            coordinator::Input::Presence { device: identity.device, fact: self.presences[device] },
        );
        self.drive_coordinator(pool, coordinator::Input::Attach { connection, identity, presence_epoch, claim, weak });
    }

    fn find_or_start_coordinator(&mut self, node: usize, pool: usize) {
        let (me, lease) = (self.nodes[node].owner, self.leases[pool]);
        let hosted = self.hosts[pool].as_ref().filter(|host| host.node == node).map(|_| lease.epoch);
        let heartbeat = lease.owner.map(|owner| Heartbeat { owner, beat: 1 });
        // A dead owner refuses the connection, which shows at once that its heartbeat has stopped.
        let stopped = heartbeat.filter(|_| self.hosts[pool].is_none());
        let LeaseOutcome::Taken { lease_epoch, succeeds } = claim(me, hosted, Some(lease), heartbeat, stopped) else {
            return;
        };
        self.leases[pool] = Lease { owner: Some(me), epoch: lease_epoch };
        let coordinator = Coordinator::new(self.clock(), lease_epoch, succeeds);
        self.hosts[pool] = Some(Host { node, coordinator, streams: BTreeMap::new() });
        let mut snapshot = PoolSnapshot { change_number: ChangeNumber(1), ..PoolSnapshot::default() };
        for member in pool * POOL_DEVICES..(pool + 1) * POOL_DEVICES {
            let Identity { account, device } = identity(member);
            snapshot.members.insert(account, Member { devices: BTreeSet::from([device]), card: () });
            snapshot.presence.insert(device, self.presences[member]);
        }
        self.drive_coordinator(pool, coordinator::Input::Facts(snapshot));
    }

    fn drive_coordinator(&mut self, pool: usize, input: coordinator::Input<()>) {
        let clock = self.clock();
        let Some(mut host) = self.hosts[pool].take() else { return };
        host.coordinator.handle_input(clock, input);
        while let Some(output) = host.coordinator.poll_output() {
            match output {
                coordinator::Output::Send { connections, message } => {
                    let awaited: Vec<DeviceId> = host.coordinator.awaited().map(|(device, _)| device).collect();
                    let message = Some(Down::Coordinator(Rc::new((message, awaited))));
                    for connection in connections {
                        if let Some(&stream) = host.streams.get(&connection) {
                            self.after(
                                NODE_DELAY,
                                Event::FromCoordinator { stream, connection, message: message.clone() },
                            );
                        }
                    }
                }
                coordinator::Output::Drop { connection } => {
                    if let Some(stream) = host.streams.remove(&connection) {
                        self.after(NODE_DELAY, Event::FromCoordinator { stream, connection, message: None });
                    }
                }
                coordinator::Output::Departed { device, presence_epoch, .. } => {
                    self.end_presence(device_number(device), presence_epoch);
                }
                coordinator::Output::Vacated => {
                    self.leases[pool].owner = None;
                    return;
                }
            }
        }
        self.hosts[pool] = Some(host);
    }
}
