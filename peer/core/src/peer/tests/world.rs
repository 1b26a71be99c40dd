//! A deterministic test environment for peers: in-memory cluster, links, disks and files, with one seed and virtual
//! time.
//!
//! Connections are ordered and lossless until they break, like data channels. Signals get lost and reordered, disks
//! write with a delay, and a crash loses unwritten data.

mod files;
mod lan;
mod live;
mod mailbox;
mod queries;
mod sequencing;
mod webrtc;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use rockpool_overlay::Tree;
use rockpool_proto::{AccountId, DeviceId, PoolId};

pub(super) use self::files::{DownloadFiles, Source};
use crate::common::record::memory::Memory;
use crate::*;

pub(super) const POOL: PoolId = PoolId([0x11; 16]);

/// An event scheduled in virtual time.
#[derive(Debug)]
enum ScheduledEvent {
    Input(usize, u64, Input),
    /// A batch of records reaches the disk.
    Write(usize, u64, u64, Vec<Record>),
    /// A message reaches the other end of a data channel.
    Deliver(usize, ConnectionId, Bytes),
    /// A multicast datagram reaches a device.
    Datagram(usize, Bytes),
}

/// One simulated device with its driver.
pub(super) struct Node {
    pub(super) keys: [u8; 32],
    pub(super) id: DeviceId,
    pub(super) account: AccountId,
    pub(super) peer: Option<Peer>,
    /// The process incarnation. Pending events of an earlier one are dropped.
    run: u64,
    pub(super) disk: Memory,
    pub(super) sources: BTreeMap<Root, Source>,
    pub(super) offers: Vec<(EntryId, Root)>,
    pub(super) downloads: BTreeMap<DownloadId, DownloadFiles>,
    /// Checkpointed partial downloads by root, which survive a crash.
    pub(super) parts: BTreeMap<Root, DownloadFiles>,
    pub(super) events: Vec<Event>,
    pub(super) replies: BTreeMap<CommandId, Result<Reply, Refusal>>,
    pub(super) clock_off_ms: i64,
    pub(super) disk_full_after: Option<u64>,
    epoch: u64,
    /// When the device's last presence ended.
    left_us: u64,
    pub(super) woken: Option<u64>,
    writing_until: u64,
    pub(super) certificate: u8,
    /// The byte from which the next run draws its randomness.
    pub(super) seed: u8,
    /// The certificate of a man in the middle who terminates DTLS in place of this device.
    pub(super) intercepted: Option<u8>,
    pub(super) sent_bytes: u64,
    pub(super) link_commands: u64,
    /// The number of control frames sent to this device that name any content or offer.
    pub(super) transfer_frames: u64,
}

pub(super) struct World {
    rng: ChaCha8Rng,
    /// The cluster's ledger state, if the pool has a ledger.
    sequencing: Option<sequencing::MockSequencer>,
    pub(super) now_us: u64,
    sequence: u64,
    later: BTreeMap<(u64, u64), ScheduledEvent>,
    pub(super) nodes: Vec<Node>,
    /// Open data channels, mapping each end's (node, connection) to the other's.
    channels: BTreeMap<(usize, ConnectionId), (usize, ConnectionId)>,
    /// The arrival time of each channel's newest message, to keep messages in order.
    arrivals: BTreeMap<(usize, ConnectionId), u64>,
    pub(super) cluster_up: bool,
    pub(super) signal_loss: f64,
    /// Pairs of devices that cannot link.
    pub(super) cut: BTreeSet<(usize, usize)>,
    roster_sequence: u64,
    placements: u64,
    /// The devices' seats in the overlay tree.
    tree: Tree,
    next_command: u64,
    /// A pair of devices, of which the first has not been told that the second's account is a member.
    pub(super) unannounced_member: Option<(usize, usize)>,
    /// A device whose account may read only what is written from the given time on.
    pub(super) newcomer: Option<(usize, u64)>,
    /// The device whose account owns the pool.
    pub(super) owner: Option<usize>,
    /// The accounts that the cluster has removed, with the time.
    pub(super) removed: BTreeMap<AccountId, u64>,
    /// The member list requests that the cluster received, with their senders.
    pub(super) calls: Vec<(usize, CallId)>,
    /// The misbehaviour reports that the cluster received.
    pub(super) reports: Vec<rockpool_trust::Report>,
    /// The features that every handshake is rewritten to, as with an earlier release.
    pub(super) features: Option<Features>,
    /// A device that ignores requests for entries.
    pub(super) ignores_requests: Option<usize>,
    /// The calls about stored messages that the cluster received. `deposits` is what it returns for `Collect`.
    pub(super) stored_message_calls: Vec<StoredMessageCall>,
    pub(super) deposits: Vec<StoredNotice>,
    pub(super) mailbox: mailbox::MockMailbox,
    /// Every signal that was sent: sender, receiver and payload.
    pub(super) signals: Vec<(usize, usize, Bytes)>,
    /// The pool's broadcast lease, and its expiry.
    pub(super) lease: Option<(crate::live::Lease, u64)>,
    /// Every message sent on an unreliable channel. If `loses_media` is set, none is delivered.
    pub(super) media: Vec<Bytes>,
    pub(super) loses_media: bool,
    pub(super) delay_us: u64,
    /// The delay of bulk connections, if it differs from `delay_us`.
    pub(super) bulk_delay_us: Option<u64>,
    /// The bytes per second that each connection carries, if that is limited.
    pub(super) connection_rate: Option<u64>,
    /// The number of datagrams that were sent on the LAN.
    pub(super) datagrams: usize,
    /// Whether devices serve unfinished downloads and relay, from their next start on.
    pub(super) runs_range_jobs: bool,
}

impl World {
    /// Creates one device per element of `owners`, where `owners[i]` is the account of device `i`.
    pub(super) fn new(seed: u64, owners: &[u8]) -> World {
        let mut world = World {
            rng: ChaCha8Rng::seed_from_u64(seed),
            sequencing: None,
            now_us: 1_000_000,
            sequence: 0,
            later: BTreeMap::new(),
            nodes: Vec::new(),
            channels: BTreeMap::new(),
            arrivals: BTreeMap::new(),
            cluster_up: true,
            signal_loss: 0.0,
            cut: BTreeSet::new(),
            roster_sequence: 0,
            placements: 0,
            tree: Tree::default(),
            next_command: 0,
            unannounced_member: None,
            newcomer: None,
            owner: None,
            removed: BTreeMap::new(),
            calls: Vec::new(),
            reports: Vec::new(),
            features: None,
            ignores_requests: None,
            stored_message_calls: Vec::new(),
            deposits: Vec::new(),
            mailbox: mailbox::MockMailbox::default(),
            signals: Vec::new(),
            lease: None,
            media: Vec::new(),
            loses_media: false,
            delay_us: 20_000,
            bulk_delay_us: None,
            connection_rate: None,
            datagrams: 0,
            runs_range_jobs: false,
        };
        for (index, owner) in owners.iter().enumerate() {
            let keys = [index as u8 + 1; 32];
            world.nodes.push(Node {
                keys,
                id: DeviceKeys::from_secret(&keys).device_id(),
                account: AccountId([*owner; 16]),
                peer: None,
                run: 0,
                disk: Memory::default(),
                sources: BTreeMap::new(),
                offers: Vec::new(),
                downloads: BTreeMap::new(),
                parts: BTreeMap::new(),
                events: Vec::new(),
                replies: BTreeMap::new(),
                clock_off_ms: 0,
                disk_full_after: None,
                epoch: 0,
                left_us: 0,
                woken: None,
                writing_until: 0,
                certificate: index as u8,
                seed: index as u8,
                intercepted: None,
                sent_bytes: 0,
                link_commands: 0,
                transfer_frames: 0,
            });
        }
        world
    }

    fn now_of(&self, node: usize) -> Now {
        let wall_ms = self.wall_ms().cast_signed() + self.nodes[node].clock_off_ms;
        Now { time: Time(self.now_us), wall_ms: wall_ms.cast_unsigned() }
    }

    /// Returns the true wall-clock time.
    pub(super) fn wall_ms(&self) -> u64 {
        1_800_000_000_000 + self.now_us / 1000
    }

    pub(super) fn members(&self) -> Vec<Member> {
        let mut members: BTreeMap<AccountId, Member> = BTreeMap::new();
        for node in &self.nodes {
            let member = members.entry(node.account).or_insert_with(|| Member {
                account: node.account,
                login_name: format!("user{}", node.account.0[0]),
                display_name: String::new(),
                standing: match self.removed.get(&node.account) {
                    Some(since_ms) => MembershipStatus::Former { since_ms: *since_ms },
                    None if self.owner.is_some_and(|it| self.nodes[it].account == node.account) => {
                        MembershipStatus::Member(Role::Owner)
                    }
                    None => MembershipStatus::Member(Role::Member),
                },
                since_change: 1,
                retention: None,
                reads_from_ms: self
                    .newcomer
                    .filter(|(it, _)| self.nodes[*it].account == node.account)
                    .map_or(0, |it| it.1),
                devices: Vec::new(),
            });
            let key = DeviceKeys::from_secret(&node.keys).public().clone();
            member.devices.push(MemberDevice {
                key,
                name: String::new(),
                device_type: DeviceType::Unknown,
                exchange_key: self
                    .sequencing
                    .as_ref()
                    .map(|_| ExchangeKey { number: 1, key: node.secrets().exchange.public() }),
                revoked_at_ms: None,
                suspended: false,
            });
        }
        members.into_values().collect()
    }

    /// Replaces a device's store with one that holds only this entry.
    pub(super) fn replace_store_with_entry(&mut self, node: usize, entry: StoredEntry) {
        let mut directory = Directory::default();
        self.members().into_iter().for_each(|member| directory.put(member));
        let mut disk = Memory::default();
        let mut log = MessageLog::open(POOL, DeviceId([0; 16]), disk.view(), &directory, 0);
        log.insert(&directory, entry, 0);
        disk.write(log.take_batch().expect("the entry is new").1);
        self.nodes[node].disk = disk;
    }

    fn members_known_to(&self, node: usize) -> Vec<Member> {
        let unknown =
            self.unannounced_member.filter(|(late, _)| *late == node).map(|(_, member)| self.nodes[member].account);
        self.members().into_iter().filter(|member| Some(member.account) != unknown).collect()
    }

    /// Starts a device from its disk and connects it to the cluster.
    pub(super) fn start(&mut self, node: usize) {
        let now = self.now_of(node);
        let members = self.members_known_to(node);
        let this = &mut self.nodes[node];
        let offers = this.offers.iter();
        let offers = offers.filter_map(|(id, root)| Some((*id, this.sources.get(root)?.manifest.clone()))).collect();
        let restored = RestoredState { view: this.disk.view(), members, offers, seeds: Vec::new() };
        let config = Config {
            pool: self.sequencing.as_ref().map_or(POOL, |it| it.pool),
            keys: DeviceKeys::from_secret(&this.keys),
            seed: Seed::new([this.seed; 32]),
            secrets: self.sequencing.as_ref().map(|_| this.secrets()),
        };
        this.run += 1;
        this.woken = None;
        this.events.clear();
        let peer = this.peer.insert(Peer::new(now, config, restored));
        if self.runs_range_jobs {
            peer.enable_range_jobs();
        }
        self.execute_outputs(node);
        if self.cluster_up {
            self.attach_to_cluster(node);
        }
    }

    pub(super) fn attach_to_cluster(&mut self, node: usize) {
        self.nodes[node].epoch += 1;
        self.tree.join(self.nodes[node].id);
        self.placements += 1;
        self.roster_sequence += 1;
        let (roster, members) = (self.roster(), self.members_known_to(node));
        let presence_epoch = self.nodes[node].epoch;
        let left_us = self.nodes[node].left_us;
        let here = |other: &&Node| other.epoch > 0 && (other.peer.is_some() || other.left_us > left_us);
        let others = self.nodes.iter().filter(here).map(|other| other.id).collect();
        let absence = Some(Absence { others });
        self.deliver_input(node, Input::Attached { presence_epoch, roster: roster.clone(), members, absence });
        for other in self.running_nodes() {
            if other != node {
                self.deliver_input(other, Input::RosterChanged(RosterChange::Whole(roster.clone())));
            }
        }
    }

    fn roster(&self) -> Roster {
        let nodes = self.running_nodes().into_iter().map(|node| RosterNode {
            device: self.nodes[node].id,
            presence_epoch: self.nodes[node].epoch,
            placement_number: node as u64 + 1,
            place: self.tree.nodes().get(&self.nodes[node].id).map(|seated| seated.address),
        });
        Roster::new(1, self.roster_sequence, nodes)
    }

    pub(super) fn running_nodes(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|node| self.nodes[*node].peer.is_some()).collect()
    }

    /// Crashes a device: unwritten data is lost, and the others notice after a delay.
    pub(super) fn kill(&mut self, node: usize) {
        self.nodes[node].peer = None;
        self.tree.remove(self.nodes[node].id, false);
        self.nodes[node].left_us = self.now_us;
        self.nodes[node].run += 1;
        self.nodes[node].downloads.clear();
        let gone: Vec<_> = self.channels.keys().filter(|(owner, _)| *owner == node).copied().collect();
        for key in gone {
            if let Some((other, connection)) = self.channels.remove(&key) {
                self.channels.remove(&(other, connection));
                self.schedule_input(3_000_000, other, Input::Closed(connection));
            }
        }
        if self.cluster_up {
            self.roster_sequence += 1;
            let roster = self.roster();
            for other in self.running_nodes() {
                self.schedule_input(500_000, other, Input::RosterChanged(RosterChange::Whole(roster.clone())));
            }
        }
    }

    pub(super) fn stop_cluster(&mut self) {
        self.cluster_up = false;
        for node in self.running_nodes() {
            self.deliver_input(node, Input::Detached);
        }
    }

    pub(super) fn start_cluster(&mut self) {
        self.cluster_up = true;
        for node in self.running_nodes() {
            self.attach_to_cluster(node);
        }
    }

    /// Breaks the links between two devices and prevents new ones.
    pub(super) fn cut_links(&mut self, one: usize, other: usize) {
        self.cut.insert((one.min(other), one.max(other)));
        let broken: Vec<_> =
            self.channels.iter().filter(|(a, b)| (a.0, b.0) == (one, other)).map(|(a, b)| (*a, *b)).collect();
        for (here, there) in broken {
            self.channels.remove(&here);
            self.channels.remove(&there);
            self.schedule_input(100_000, here.0, Input::Closed(here.1));
            self.schedule_input(150_000, there.0, Input::Closed(there.1));
        }
    }

    pub(super) fn heal_network(&mut self) {
        self.cut.clear();
    }

    pub(super) fn submit_command(&mut self, node: usize, command: Command) -> CommandId {
        self.next_command += 1;
        let id = CommandId(self.next_command);
        self.deliver_input(node, Input::Command(id, command));
        id
    }

    pub(super) fn send_text(&mut self, node: usize, text: &str) {
        self.submit_command(node, Command::Say(text.into()));
    }

    /// Offers files and runs until the offer is durable.
    pub(super) fn offer_files(&mut self, node: usize, source: Source) -> EntryId {
        let manifest = source.manifest.clone();
        self.nodes[node].sources.insert(manifest.root(), source);
        let command = self.submit_command(node, Command::Offer { manifest: (*manifest).clone(), name: "files".into() });
        let end = self.now_us + 30_000_000;
        while !self.nodes[node].replies.contains_key(&command) {
            assert!(self.step() && self.now_us < end, "the offer is not written: {}", self.describe_downloads(node));
        }
        let Some(Ok(Reply::Appended(offer))) = self.nodes[node].replies.get(&command).cloned() else {
            panic!("the offer was refused: {:?}", self.nodes[node].replies.get(&command))
        };
        self.nodes[node].offers.push((offer, manifest.root()));
        offer
    }

    /// Starts a download, resuming from a stored journal if there is one.
    pub(super) fn start_download(&mut self, node: usize, offer: EntryId) -> DownloadId {
        let file_offer = self.peer(node).log().offer(offer).expect("the offer is known").clone();
        let journal = self.nodes[node].parts.get(&file_offer.manifest_root).and_then(|landing| landing.journal.clone());
        let command = self.submit_command(node, Command::Get { offer, journal });
        match self.nodes[node].replies.get(&command) {
            Some(Ok(Reply::Download(download))) => *download,
            other => panic!("the download was refused: {other:?}"),
        }
    }

    pub(super) fn peer(&self, node: usize) -> &Peer {
        self.nodes[node].peer.as_ref().expect("the peer is running")
    }

    pub(super) fn deliver_input(&mut self, node: usize, input: Input) {
        let now = self.now_of(node);
        if let Some(peer) = &mut self.nodes[node].peer {
            let is_timeout = matches!(input, Input::Timeout);
            peer.handle_input(now, input);
            let next = peer.poll_timeout();
            assert!(!is_timeout || next.is_none_or(|at| at > now.time), "the next timeout is in the past: {next:?}");
            self.execute_outputs(node);
        }
    }

    fn schedule_input(&mut self, after_us: u64, node: usize, input: Input) {
        let run = self.nodes[node].run;
        self.schedule_event(self.now_us + after_us, ScheduledEvent::Input(node, run, input));
    }

    fn schedule_event(&mut self, at: u64, later: ScheduledEvent) {
        self.sequence += 1;
        self.later.insert((at, self.sequence), later);
    }

    fn index_of(&self, device: DeviceId) -> Option<usize> {
        self.nodes.iter().position(|node| node.id == device)
    }

    /// Acts as the driver: executes the peer's outputs.
    fn execute_outputs(&mut self, node: usize) {
        while let Some(output) = self.nodes[node].peer.as_mut().and_then(Peer::poll_output) {
            match output {
                Output::SendSignal { to, payload } => {
                    let Some(other) = self.index_of(to) else { continue };
                    self.signals.push((node, other, payload.clone()));
                    if self.cluster_up && !self.rng.random_bool(self.signal_loss) {
                        let delay = self.rng.random_range(1_000..60_000);
                        let from = self.nodes[node].id;
                        self.schedule_input(delay, other, Input::Signal { from, payload });
                    }
                }
                Output::Call(id, Call::Kept(StoredMessageCall::Mailbox(request))) => {
                    let reply = self.cluster_up.then(|| Box::new(self.exchange_mailbox(node, &request).unwrap()));
                    let answer = reply.map(|reply| CallReply::Kept(StoredMessageReply::Mailbox(reply)));
                    self.schedule_input(20_000, node, Input::Called(id, answer.ok_or(CallError::Unavailable)));
                }
                Output::Call(id, Call::Kept(call)) => {
                    let reply = match call {
                        StoredMessageCall::Collect(_) => {
                            StoredMessageReply::Collected { deposits: self.deposits.clone(), muted: false }
                        }
                        _ => StoredMessageReply::Done,
                    };
                    self.stored_message_calls.push(call);
                    self.schedule_input(20_000, node, Input::Called(id, Ok(CallReply::Kept(reply))));
                }
                Output::Call(id, Call::Ledger(request)) => {
                    let answer = self.cluster_up.then(|| CallReply::Ledger(self.sequence_ledger_request(&request)));
                    self.schedule_input(20_000, node, Input::Called(id, answer.ok_or(CallError::Unavailable)));
                }
                Output::Call(id, Call::Members) => {
                    self.calls.push((node, id));
                    let answer = match self.cluster_up && !self.rng.random_bool(self.signal_loss) {
                        true => Ok(CallReply::Members(self.members())),
                        false => Err(CallError::Unavailable),
                    };
                    self.schedule_input(20_000, node, Input::Called(id, answer));
                }
                Output::Call(id, Call::Report(report)) => {
                    self.reports.extend(self.cluster_up.then_some(*report));
                    let answer = if self.cluster_up { Ok(CallReply::Reported) } else { Err(CallError::Unavailable) };
                    self.schedule_input(20_000, node, Input::Called(id, answer));
                }
                Output::Call(id, Call::Remove { account, since_ms }) => {
                    let answer = if self.cluster_up { Ok(CallReply::Removed) } else { Err(CallError::Unavailable) };
                    if self.cluster_up {
                        self.removed.insert(account, since_ms);
                        let former = self.members().into_iter().find(|member| member.account == account);
                        for other in self.running_nodes() {
                            self.schedule_input(
                                20_000,
                                other,
                                Input::MemberChanged(former.clone().expect("the account is a member")),
                            );
                        }
                    }
                    self.schedule_input(20_000, node, Input::Called(id, answer));
                }
                Output::Call(id, call @ (Call::Hold(_) | Call::Release(_))) => self.answer_lease_call(node, id, &call),
                Output::Send(connection, ChannelId::Unreliable, messages) => {
                    self.send_media(node, connection, messages)
                }
                Output::Link(command) => self.execute_link_command(node, command),
                Output::Send(connection, channel, frames) => {
                    self.count_transfer_frames(node, connection, &frames);
                    self.send_frames(node, connection, channel, frames)
                }
                Output::Persist { sequence, records } => {
                    // Records reach the simulated disk in order, at the moment they are acknowledged, so an earlier
                    // crash loses them.
                    let at = self.now_us + self.rng.random_range(500..30_000);
                    let at = at.max(self.nodes[node].writing_until);
                    self.nodes[node].writing_until = at;
                    let run = self.nodes[node].run;
                    self.schedule_event(at, ScheduledEvent::Write(node, run, sequence, records));
                }
                Output::Files(command) => self.execute_file_command(node, command),
                Output::Reply(id, result) => drop(self.nodes[node].replies.insert(id, result)),
                Output::Event(event) => self.nodes[node].events.push(event),
            }
        }
        self.run_range_jobs(node);
        self.multicast_datagrams(node);
        let timeout = self.nodes[node].peer.as_ref().and_then(Peer::poll_timeout).map(|at| at.0);
        if let Some(at) = timeout
            && self.nodes[node].woken.is_none_or(|woken| at < woken || woken <= self.now_us)
        {
            self.nodes[node].woken = Some(at.max(self.now_us + 1));
            self.schedule_input(at.saturating_sub(self.now_us).max(1), node, Input::Timeout);
        }
    }

    // ---- Time --------------------------------------------------------------------------------------------------------

    /// Runs the next scheduled event. Returns `false` if there is none.
    pub(super) fn step(&mut self) -> bool {
        let Some(((at, _), later)) = self.later.pop_first() else { return false };
        self.now_us = self.now_us.max(at);
        match later {
            ScheduledEvent::Input(node, run, input) if self.nodes[node].run == run => {
                if matches!(input, Input::Timeout) {
                    self.nodes[node].woken = None;
                }
                self.deliver_input(node, input);
            }
            ScheduledEvent::Write(node, run, sequence, records) if self.nodes[node].run == run => {
                self.nodes[node].disk.write(records);
                self.deliver_input(node, Input::Persisted(sequence));
            }
            ScheduledEvent::Deliver(node, connection, frame)
                if self.ignores_requests == Some(node)
                    && matches!(
                        network::frame::Frame::decode(frame.clone(), connection.device),
                        Ok(network::frame::Frame::EntriesRequest { .. })
                    ) => {}
            ScheduledEvent::Deliver(node, connection, frame) if self.channels.contains_key(&(node, connection)) => {
                self.deliver_input(node, Input::Frame(connection, ChannelId::Reliable, frame));
            }
            ScheduledEvent::Datagram(node, datagram) => self.deliver_datagram(node, &datagram),
            ScheduledEvent::Input(..) | ScheduledEvent::Write(..) | ScheduledEvent::Deliver(..) => {}
        }
        true
    }

    /// Runs until `condition` holds, and panics after `limit_us` of virtual time.
    pub(super) fn run_until(&mut self, limit_us: u64, condition: impl Fn(&World) -> bool) {
        let end = self.now_us + limit_us;
        let mut steps = 0;
        while !condition(self) {
            steps += 1;
            assert!(self.step() && self.now_us <= end, "the condition did not hold within {} s", limit_us / 1_000_000);
            assert!(steps < 3_000_000, "livelock at {} us", self.now_us);
        }
    }

    pub(super) fn run_for(&mut self, us: u64) {
        let end = self.now_us + us;
        while self.later.first_key_value().is_some_and(|((at, _), _)| *at <= end) {
            self.step();
        }
        self.now_us = end;
    }

    pub(super) fn random_below(&mut self, below: u64) -> u64 {
        self.rng.random_range(0..below)
    }

    /// Makes a connection lose everything from now on, without telling either end.
    pub(super) fn black_hole(&mut self, node: usize, connection: ConnectionId) {
        let other = self.channels.remove(&(node, connection)).expect("the connection is open");
        self.channels.remove(&other);
    }
}
