//! The state of a run, and its event queue.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use rockpool_base::{Now, Rng, Time};
use rockpool_directory::balance::Balancer;
use rockpool_directory::coordinator::{
    ConnectionId, Coordinator, KEEPALIVE_INTERVAL, Message, PresenceRecord, SeatClaim,
};
use rockpool_directory::overload::JoinLimiter;
use rockpool_directory::ownership::{Incarnation, Lease, Owner};
use rockpool_directory::signalling::{AttachRequest, SignallingStream};
use rockpool_proto::{DeviceId, LeaseEpoch, NodeId, PresenceEpoch};

pub(super) const POOL_DEVICES: usize = 4;
/// The delay between two nodes, and that between a device and its node. Fixed delays keep messages in order.
pub(super) const NODE_DELAY: Duration = Duration::from_millis(1);
pub(super) const DEVICE_DELAY: Duration = Duration::from_millis(20);

/// The size of a run.
#[derive(Clone, Copy, Debug)]
pub struct Scale {
    /// The number of devices, which is rounded down to whole pools.
    pub devices: usize,
    /// The number of nodes, at least two.
    pub nodes: usize,
    /// The presences that one node opens in a second.
    pub joins_per_second: u64,
}

pub(super) fn id_bytes(number: usize) -> [u8; 16] {
    (number as u128).to_be_bytes()
}

pub(super) fn device_number(device: DeviceId) -> usize {
    u128::from_be_bytes(device.0) as usize
}

/// A message for a device.
#[derive(Clone, Debug)]
pub(super) enum Down {
    /// A coordinator's message, with the devices that it awaits.
    Coordinator(Rc<(Message<()>, Vec<DeviceId>)>),
    Pong,
    Pacing(Duration),
    Redirect {
        node: usize,
    },
    Refused {
        retry_after: Duration,
    },
    Closed,
}

pub(super) enum Event {
    /// Once a second: timers, keepalives and balancing.
    Round,
    Connect {
        device: usize,
    },
    Ping {
        device: usize,
    },
    ToDevice {
        device: usize,
        stream: usize,
        message: Down,
    },
    PresenceOpened {
        stream: usize,
    },
    OpenRoute {
        stream: usize,
        request: AttachRequest,
    },
    /// A message on a route, or its end.
    FromCoordinator {
        stream: usize,
        connection: ConnectionId,
        message: Option<Down>,
    },
    Redirect {
        stream: usize,
        node: usize,
    },
}

#[derive(Default)]
pub(super) struct Device {
    /// The node at which the device connects next.
    pub(super) node: usize,
    pub(super) stream: Option<usize>,
    pub(super) is_welcomed: bool,
    pub(super) seat: Option<SeatClaim>,
    /// The devices of its pool that its roster lists, and those that have a seat there: one bit each.
    pub(super) listed: u8,
    pub(super) seated: u8,
    pub(super) failures: u32,
    pub(super) requested_pause: Duration,
}

impl Device {
    pub(super) fn sees_whole_pool(&self) -> bool {
        self.is_welcomed && self.seated.count_ones() as usize == POOL_DEVICES
    }
}

pub(super) struct Stream {
    pub(super) node: usize,
    pub(super) device: usize,
    pub(super) machine: SignallingStream<(), Down>,
    pub(super) route: Option<ConnectionId>,
    /// Whether the device follows redirects, and has not been chosen for one.
    pub(super) is_movable: bool,
}

pub(super) struct Node {
    pub(super) owner: Owner,
    pub(super) is_up: bool,
    pub(super) streams: BTreeSet<usize>,
    pub(super) limiter: JoinLimiter,
    /// When the node will have opened all admitted presences.
    pub(super) busy_until: Time,
    pub(super) balancer: Balancer,
    pub(super) keepalives: Vec<(usize, PresenceEpoch)>,
}

impl Node {
    pub(super) fn new(id: usize) -> Node {
        Node {
            owner: Owner { node: NodeId(id as u64), incarnation: Incarnation(id_bytes(id)) },
            is_up: true,
            streams: BTreeSet::new(),
            limiter: JoinLimiter::default(),
            busy_until: Time::default(),
            balancer: Balancer::default(),
            keepalives: Vec::new(),
        }
    }
}

/// A pool's coordinator on a node.
pub(super) struct Host {
    pub(super) node: usize,
    pub(super) coordinator: Coordinator<()>,
    pub(super) streams: BTreeMap<ConnectionId, usize>,
}

#[derive(Default)]
pub(super) struct Counts {
    pub(super) broken: usize,
    pub(super) resumed: usize,
    pub(super) refused: usize,
    pub(super) redirected: usize,
    pub(super) departures_seen: usize,
}

pub(super) struct World {
    pub(super) now: Time,
    pub(super) rng: Rng,
    /// The time that a node takes to open one presence.
    pub(super) join_time: Duration,
    pub(super) is_balancing: bool,
    events: BTreeMap<(Time, u64), Event>,
    scheduled: u64,

    pub(super) devices: Vec<Device>,
    pub(super) nodes: Vec<Node>,
    /// Every stream that was ever opened; `None` once it is closed.
    pub(super) streams: Vec<Option<Box<Stream>>>,
    pub(super) hosts: Vec<Option<Host>>,
    pub(super) last_connection: u64,

    /// The store's rows, by device and by pool.
    pub(super) presences: Vec<PresenceRecord>,
    pub(super) leases: Vec<Lease>,
    /// Until when the store has no leader.
    pub(super) election_ends: Time,

    pub(super) counts: Counts,
    /// When a device last got its stream or its coordinator back.
    pub(super) last_return: Time,
}

impl World {
    pub(super) fn new(seed: u64, scale: Scale) -> World {
        let pools = scale.devices / POOL_DEVICES;
        let mut world = World {
            now: Time::default(),
            rng: Rng::new(seed, "fleet"),
            join_time: Duration::from_micros(1_000_000 / scale.joins_per_second),
            is_balancing: true,
            events: BTreeMap::new(),
            scheduled: 0,
            devices: (0..pools * POOL_DEVICES).map(|_| Device::default()).collect(),
            nodes: (0..scale.nodes).map(Node::new).collect(),
            streams: Vec::new(),
            hosts: (0..pools).map(|_| None).collect(),
            last_connection: 0,
            presences: vec![PresenceRecord { epoch: PresenceEpoch(0), here: false }; pools * POOL_DEVICES],
            leases: vec![Lease { owner: None, epoch: LeaseEpoch(0) }; pools],
            election_ends: Time::default(),
            counts: Counts::default(),
            last_return: Time::default(),
        };
        world.after(KEEPALIVE_INTERVAL, Event::Round);
        world
    }

    pub(super) fn clock(&self) -> Now {
        Now { time: self.now, wall_ms: 0 }
    }

    pub(super) fn after(&mut self, delay: Duration, event: Event) {
        self.at(self.now.after(delay), event);
    }

    pub(super) fn at(&mut self, time: Time, event: Event) {
        self.scheduled += 1;
        self.events.insert((time, self.scheduled), event);
    }

    /// Returns a random duration up to `limit`.
    pub(super) fn up_to(&mut self, limit: Duration) -> Duration {
        Duration::from_micros(self.rng.below(limit.as_micros() as u64 + 1))
    }

    pub(super) fn run_for(&mut self, duration: Duration) {
        let until = self.now.after(duration);
        while self.events.first_key_value().is_some_and(|((time, _), _)| *time <= until) {
            let Some(((time, _), event)) = self.events.pop_first() else { break };
            self.now = time;
            match event {
                Event::Round => {
                    self.run_round();
                    self.after(KEEPALIVE_INTERVAL, Event::Round);
                }
                Event::Connect { device } => self.connect(device),
                Event::Ping { device } => self.ping(device),
                Event::ToDevice { device, stream, message } => self.receive(device, stream, message),
                Event::PresenceOpened { stream } => self.open_presence(stream),
                Event::OpenRoute { stream, request } => self.open_route(stream, request),
                Event::FromCoordinator { stream, connection, message } => self.relay(stream, connection, message),
                Event::Redirect { stream, node } => {
                    self.drive_stream(stream, |machine, _| machine.redirect(Down::Redirect { node }))
                }
            }
        }
        self.now = until;
    }
}
