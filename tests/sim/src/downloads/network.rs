//! Real peers in one pool, with a reliable cluster and rate-limited links that break when a device crashes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use rockpool_base::Rng;
use rockpool_overlay::Tree;
use rockpool_peer_core::{
    Call, CallError, CallReply, Candidate, ChannelId, Config, ConnectionId, DeviceKeys, DeviceType, EntryId,
    Fingerprint, Input, LinkCommand, Manifest, Member, MemberDevice, MembershipStatus, Now, Output, Peer, Purpose,
    RangeJob, RestoredState, Role, Roster, RosterChange, RosterNode, Seed, Table, Time, View,
};
use rockpool_proto::{AccountId, DeviceId, PoolId};

use super::conditions::{Conditions, Conduct, Rate, Uplink, as_old_release};

pub(super) const DEVICES: usize = 3;
const LATENCY_US: u64 = 10_000;

/// A device's end of a connection.
type End = (usize, ConnectionId);

pub(crate) struct Network {
    pub(crate) now: Time,
    pub(crate) conditions: Conditions,
    rng: Rng,
    devices: Vec<Device>,
    /// Scheduled inputs, by time and sequence number. A crash drops those of its device.
    inputs: BTreeMap<(Time, u64), (usize, Input)>,
    sequence: u64,
    /// Maps each end of a connection to the other, and to the time when its last message will have been sent.
    links: BTreeMap<End, (End, Time)>,
    tree: Tree,
    roster_sequence: u64,
    /// The outputs that are left to the caller: file commands, replies and events.
    outputs: VecDeque<(usize, Output)>,
    jobs: VecDeque<(usize, RangeJob)>,
}

struct Device {
    id: DeviceId,
    member: Member,
    peer: Option<Peer>,
    log: Arc<LogStore>,
    presence_epoch: u64,
    conduct: Conduct,
    uplink: Uplink,
}

/// A device's message log. Writes are durable at once, since pool runs cover their loss.
#[derive(Debug, Default)]
struct LogStore(Mutex<BTreeMap<(Table, Vec<u8>), Bytes>>);

impl View for LogStore {
    fn scan(&self, table: Table, from: &[u8], take: &mut dyn FnMut(&[u8], &[u8]) -> bool) {
        let records = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for ((at, key), value) in records.range((table, from.to_vec())..) {
            if *at != table || !take(key, value) {
                return;
            }
        }
    }
}

fn keys(device: usize) -> DeviceKeys {
    DeviceKeys::from_secret(&[device as u8 + 1; 32])
}

impl Device {
    fn new(index: usize) -> Device {
        let keys = keys(index);
        let device = MemberDevice {
            key: keys.public().clone(),
            name: String::new(),
            device_type: DeviceType::Unknown,
            exchange_key: None,
            revoked_at_ms: None,
            suspended: false,
        };
        let member = Member {
            account: AccountId([index as u8 + 1; 16]),
            login_name: format!("user{index}"),
            display_name: String::new(),
            standing: MembershipStatus::Member(Role::Member),
            since_change: 1,
            reads_from_ms: 0,
            retention: None,
            devices: vec![device],
        };
        Device {
            id: keys.device_id(),
            member,
            peer: None,
            log: Arc::default(),
            presence_epoch: 0,
            conduct: Conduct::Honest,
            uplink: Uplink::default(),
        }
    }
}

impl Network {
    pub(crate) fn new(seed: u64) -> Network {
        let rate = Rate::PerConnection(Rng::new(seed, "rate").between(300_000, 3_000_000));
        Network::with(
            seed,
            Conditions { devices: DEVICES, latency_us: LATENCY_US, rate, overlay_only: false, cut: BTreeSet::new() },
        )
    }

    pub(crate) fn with(seed: u64, conditions: Conditions) -> Network {
        let (inputs, links, tree, outputs, jobs) = Default::default();
        let (rng, devices) = (Rng::new(seed, "network"), (0..conditions.devices).map(Device::new).collect());
        Network {
            now: Time(0),
            conditions,
            rng,
            devices,
            inputs,
            sequence: 0,
            links,
            tree,
            roster_sequence: 0,
            outputs,
            jobs,
        }
    }

    pub(crate) fn conduct(&self, device: usize) -> Conduct {
        self.devices[device].conduct
    }

    pub(crate) fn set_conduct(&mut self, device: usize, conduct: Conduct) {
        self.devices[device].conduct = conduct;
    }

    /// Returns the devices to which a device has a bulk connection.
    pub(crate) fn linked_to(&self, device: usize) -> impl Iterator<Item = usize> {
        let ends = self.links.iter().filter(move |((from, it), _)| *from == device && it.purpose == Purpose::Bulk);
        ends.map(|(_, (other, _))| other.0)
    }

    pub(crate) fn poll_range_job(&mut self) -> Option<(usize, RangeJob)> {
        self.jobs.pop_front()
    }

    pub(crate) fn clock(&self) -> Now {
        Now { time: self.now, wall_ms: 1_800_000_000_000 + self.now.0 / 1_000 }
    }

    pub(crate) fn peer(&self, device: usize) -> Option<&Peer> {
        self.devices[device].peer.as_ref()
    }

    pub(crate) fn start(&mut self, device: usize, offers: Vec<(EntryId, Arc<Manifest>)>, seeds: Vec<Arc<Manifest>>) {
        let (now, members) = (self.clock(), self.members());
        let seed = Seed::new(*blake3::hash(&self.rng.next_u64().to_le_bytes()).as_bytes());
        let this = &mut self.devices[device];
        let restored = RestoredState { view: this.log.clone(), members: members.clone(), offers, seeds };
        let config = Config { pool: PoolId([1; 16]), keys: keys(device), seed, secrets: None };
        let peer = this.peer.insert(Peer::new(now, config, restored));
        if this.conduct != Conduct::Old {
            peer.enable_range_jobs();
        }
        this.presence_epoch += 1;
        let presence_epoch = this.presence_epoch;
        self.tree.join(this.id);
        let roster = self.announce_roster(device);
        self.input(device, Input::Attached { presence_epoch, roster, members, absence: None });
    }

    pub(crate) fn crash(&mut self, device: usize) {
        self.devices[device].peer = None;
        self.inputs.retain(|_, (to, _)| *to != device);
        self.jobs.retain(|(from, _)| *from != device);
        self.devices[device].uplink = Uplink::default();
        self.outputs.retain(|(from, _)| *from != device);
        for end in self.links.keys().copied().filter(|end| end.0 == device).collect::<Vec<_>>() {
            self.close(end);
        }
        self.tree.remove(self.devices[device].id, false);
        self.announce_roster(device);
    }

    /// Returns the time of the next scheduled input or timeout.
    pub(crate) fn next_time(&self) -> Option<Time> {
        let timeouts = self.devices.iter().filter_map(|device| device.peer.as_ref()?.poll_timeout());
        let uplinks = self.devices.iter().filter_map(|device| device.uplink.next_time());
        timeouts.chain(uplinks).chain(self.inputs.first_key_value().map(|((at, _), _)| *at)).min()
    }

    /// Delivers one input that is due, or else the timeouts that are.
    pub(crate) fn step(&mut self) {
        if let Some(due) = self.inputs.first_entry().filter(|entry| entry.key().0 <= self.now) {
            return match due.remove() {
                (device, Input::Frame(connection, ..)) if !self.links.contains_key(&(device, connection)) => {}
                (device, input) => self.input(device, input),
            };
        }
        for device in 0..self.devices.len() {
            if self.devices[device].uplink.next_time().is_some_and(|at| at <= self.now) {
                self.step_uplink(device);
            }
            if self.peer(device).and_then(Peer::poll_timeout).is_some_and(|at| at <= self.now) {
                self.input(device, Input::Timeout);
            }
        }
    }

    pub(crate) fn poll_output(&mut self) -> Option<(usize, Output)> {
        self.outputs.pop_front()
    }

    pub(crate) fn schedule(&mut self, after_us: u64, device: usize, input: Input) {
        if self.peer(device).is_some() {
            self.sequence += 1;
            self.inputs.insert((self.now.plus_us(after_us), self.sequence), (device, input));
        }
    }

    pub(crate) fn input(&mut self, device: usize, input: Input) {
        let now = self.clock();
        let Some(peer) = &mut self.devices[device].peer else { return };
        let is_timeout = matches!(input, Input::Timeout);
        peer.handle_input(now, input);
        assert!(!is_timeout || peer.poll_timeout().is_none_or(|at| at > now.time), "the next timeout is in the past");
        self.jobs.extend(std::iter::from_fn(|| peer.poll_range_job()).map(|job| (device, job)));
        while let Some(output) = self.devices[device].peer.as_mut().and_then(Peer::poll_output) {
            match output {
                Output::SendSignal { to, payload } => {
                    let from = self.devices[device].id;
                    self.schedule(self.conditions.latency_us, self.index_of(to), Input::Signal { from, payload });
                }
                Output::Call(id, call) => {
                    let reply = match call {
                        Call::Members => Some(CallReply::Members(self.members())),
                        Call::Report(_) => Some(CallReply::Reported),
                        _ => None,
                    };
                    self.schedule(
                        self.conditions.latency_us,
                        device,
                        Input::Called(id, reply.ok_or(CallError::Unavailable)),
                    );
                }
                Output::Link(command) => self.link(device, command),
                Output::Send(connection, channel, frames) => self.send((device, connection), channel, frames),
                Output::Persist { sequence, records } => {
                    let mut log = self.devices[device].log.0.lock().unwrap_or_else(PoisonError::into_inner);
                    for record in records {
                        match record.value {
                            Some(value) => log.insert((record.table, record.key), value),
                            None => log.remove(&(record.table, record.key)),
                        };
                    }
                    drop(log);
                    self.schedule(0, device, Input::Persisted(sequence));
                }
                output @ (Output::Files(_) | Output::Reply(..) | Output::Event(_)) => {
                    self.outputs.push_back((device, output))
                }
            }
        }
    }

    fn members(&self) -> Vec<Member> {
        self.devices.iter().map(|device| device.member.clone()).collect()
    }

    pub(crate) fn index_of(&self, id: DeviceId) -> usize {
        self.devices.iter().position(|device| device.id == id).expect("peers address only members")
    }

    /// Sends the current roster to all devices but `except`, and returns it.
    fn announce_roster(&mut self, except: usize) -> Roster {
        self.roster_sequence += 1;
        let present = (1..).zip(&self.devices).filter(|(_, device)| device.peer.is_some());
        let nodes = present.map(|(placement_number, device)| RosterNode {
            device: device.id,
            presence_epoch: device.presence_epoch,
            placement_number,
            place: self.tree.nodes().get(&device.id).map(|seated| seated.address),
        });
        let roster = Roster::new(1, self.roster_sequence, nodes);
        for other in (0..self.devices.len()).filter(|other| *other != except) {
            self.schedule(self.conditions.latency_us, other, Input::RosterChanged(RosterChange::Whole(roster.clone())));
        }
        roster
    }

    fn link(&mut self, device: usize, command: LinkCommand) {
        match command {
            LinkCommand::CreateOffer { connection, .. } | LinkCommand::AcceptOffer { connection, .. } => {
                let sdp = format!("v=0\r\na=fingerprint:sha-256 {}\r\n", vec![format!("{device:02X}"); 32].join(":"));
                self.schedule(1_000, device, Input::LocalDescription { connection, sdp });
                let candidate = Candidate { candidate: "candidate:1".into(), sdp_mid: "0".into(), sdp_mline_index: 0 };
                self.schedule(2_000, device, Input::LocalCandidate { connection, candidate: Some(candidate) });
            }
            LinkCommand::AcceptAnswer { connection, .. } => {
                let here = (device, connection);
                let there =
                    (self.index_of(connection.device), ConnectionId { device: self.devices[device].id, ..connection });
                if !self.can_link(device, there.0) {
                    return;
                }
                for ((device, connection), other) in [(here, there), (there, here)] {
                    self.links.insert((device, connection), (other, self.now));
                    let remote = Fingerprint([other.0 as u8; 32]);
                    self.schedule(self.conditions.latency_us, device, Input::Connected { connection, remote });
                    for channel in [ChannelId::Unreliable, ChannelId::Reliable] {
                        self.schedule(self.conditions.latency_us, device, Input::ChannelOpen(connection, channel));
                    }
                }
            }
            LinkCommand::AddCandidate { .. } => {}
            LinkCommand::Close(connection) => self.close((device, connection)),
        }
    }

    fn close(&mut self, end: End) {
        if let Some((other, _)) = self.links.remove(&end) {
            self.links.remove(&other);
            let noticed_us = self.rng.between(self.conditions.latency_us, 1_000_000);
            self.schedule(noticed_us, other.0, Input::Closed(other.1));
        }
    }

    fn can_link(&self, one: usize, other: usize) -> bool {
        let is_neighbour =
            || self.tree.seating().links(self.devices[one].id).iter().any(|it| it.device == self.devices[other].id);
        self.peer(other).is_some()
            && !self.conditions.cut.contains(&(one.min(other), one.max(other)))
            && (!self.conditions.overlay_only || is_neighbour())
    }

    fn send(&mut self, end: End, channel: ChannelId, frames: Vec<Bytes>) {
        for frame in frames {
            let Some((_, busy_until)) = self.links.get_mut(&end) else { return };
            match (&self.conditions.rate, end.1.purpose) {
                (Rate::PerConnection(rate), _) => {
                    *busy_until = self.now.max(*busy_until).plus_us(frame.len() as u64 * 1_000_000 / rate);
                    let sent_us = busy_until.since_us(self.now);
                    self.transmit(end, channel, frame, sent_us);
                }
                (Rate::PerDevice(_), Purpose::Control) => self.transmit(end, channel, frame, 0),
                (Rate::PerDevice(_), Purpose::Bulk) => self.devices[end.0].uplink.push(end.1, frame),
            }
        }
    }

    /// Starts to send the next frame on a device's uplink.
    fn step_uplink(&mut self, device: usize) {
        let uplink = &mut self.devices[device].uplink;
        let (Rate::PerDevice(rates), Some((connection, frame))) = (&self.conditions.rate, uplink.pop()) else { return };
        if self.links.contains_key(&(device, connection)) {
            let sent_us = (frame.len() as u64 * 1_000_000).div_ceil(rates[device]);
            uplink.busy_until = self.now.plus_us(sent_us);
            self.transmit((device, connection), ChannelId::Reliable, frame, sent_us);
        }
    }

    /// Schedules the end of a frame's transmission, and its arrival.
    fn transmit(&mut self, end: End, channel: ChannelId, mut frame: Bytes, sent_us: u64) {
        let (other, _) = self.links[&end];
        self.schedule(sent_us, end.0, Input::Sent(end.1, channel, frame.len() as u64));
        if end.1.purpose == Purpose::Control && [end.0, other.0].iter().any(|it| self.conduct(*it) == Conduct::Old) {
            frame = as_old_release(frame);
        }
        if let Some(frame) = self.conduct(end.0).tamper(end.1.purpose, frame) {
            self.schedule(sent_us + self.conditions.latency_us, other.0, Input::Frame(other.1, channel, frame));
        }
    }
}
