//! Discovery and signalling over the LAN while the cluster is unreachable.
//!
//! ```text
//!   ann: beacon, challenge a              bob hears ann, but this could be a recording
//!   bob: beacon, challenge b, echo a      ann knows that bob is here now: he is her neighbour
//!   ann: beacon, challenge a, echo b      likewise for bob
//!   signals, each naming its receiver's challenge
//! ```
//!
//! Everything is multicast, so no address is trusted. Beacons have one size and a fixed interval, and only a recent echo
//! causes a reply. A recording therefore neither makes a neighbour nor reveals that a member is listening.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use rockpool_base::{Rate, TokenBucket};
use rockpool_proto::limits::FULL_MESH_DEVICES_MAX;
use rockpool_proto::{DeviceId, Epoch};
use rockpool_seal::Key;

use crate::common::local_device::LocalDevice;
use crate::common::rng::Rng;
use crate::common::time::{Now, Time};
use crate::network::lan_datagram::{Beacon, DATAGRAM_BYTES_MAX, Datagram, ECHOES};
use crate::network::signal::{Purpose, ReplayWindow, Signal};
use crate::peer::membership::Membership;

/// How long the cluster must be unreachable before the search starts, so that a start or a failover sends nothing.
const SEARCH_DELAY: Duration = Duration::from_secs(5);
const BEACON_INTERVAL: Duration = Duration::from_secs(2);
/// How long another device's challenge is echoed.
const ECHO_TTL: Duration = Duration::from_secs(6);
/// How long our own challenge is accepted.
const CHALLENGE_TTL: Duration = Duration::from_secs(12);
/// How long a silent neighbour is kept. It exceeds `CHALLENGE_TTL`, so a replay window outlives the signals in it.
const NEIGHBOUR_TTL: Duration = Duration::from_secs(20);
/// When a signal is repeated, since Wi-Fi does not retransmit multicast frames.
const REPEAT_DELAYS: [Duration; 2] = [Duration::from_millis(300), Duration::from_millis(900)];
/// The number of the pool's newest keys that are tried on a datagram.
const KEYS_MAX: usize = 16;
/// The most older keys under which a beacon is repeated, for devices that have missed a key change.
const OLDER_KEYS_MAX: usize = 3;
/// How far a beacon's time may be from ours for it to be answered under an older key, which former members may hold.
const OLDER_KEY_CLOCK_SKEW_MS: u64 = 600_000;
const RECEIVE_RATE: Rate = Rate::per_second(4_096, 512);
const SIGNAL_SEND_RATE: Rate = Rate::per_second(256, 16);
/// The distances, on the ring of device ids, at which devices link if they are too many for a full mesh.
const RING_DISTANCES: [usize; 3] = [1, 2, 4];

/// What a datagram means for the connections.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum LanEvent {
    /// A device has proved that it is on the LAN. If it has restarted, earlier connections to it are dead.
    Found { device: DeviceId, has_restarted: bool },
    /// A verified signal. Its presence epochs are zero.
    Signal(Signal),
}

/// The latest beacon of a device, which may be a recording.
#[derive(Debug)]
struct Heard {
    challenge: u64,
    wall_ms: u64,
    key_epoch: Epoch,
    until: Time,
}

/// A device that has echoed a recent challenge.
#[derive(Debug)]
struct Neighbour {
    run: u64,
    challenge: u64,
    key_epoch: Epoch,
    /// When we issued the newest challenge that it has echoed.
    echoed: Time,
    until: Time,
    window: ReplayWindow,
}

/// The state of one search, which lasts for one outage.
#[derive(Debug, Default)]
struct Search {
    beacon_at: Time,
    keys: BTreeMap<Epoch, Key>,
    /// Our recent challenges with their times of issue, oldest first.
    challenges: VecDeque<(Time, u64)>,
    heard: BTreeMap<DeviceId, Heard>,
    neighbours: BTreeMap<DeviceId, Neighbour>,
    repeats: BTreeSet<(Time, Bytes)>,
}

/// Finds the pool's devices on the LAN, and carries their signals.
#[derive(Debug)]
pub(crate) struct Lan {
    is_enabled: bool,
    rng: Rng,
    run: u64,
    last_sequence: u64,
    starts_at: Option<Time>,
    search: Option<Search>,
    receive_limit: TokenBucket,
    send_limit: TokenBucket,
    outgoing: VecDeque<Bytes>,
}

impl Lan {
    pub(crate) fn new(local: &LocalDevice) -> Lan {
        let mut rng = local.seed.derive_rng("lan");
        Lan {
            is_enabled: false,
            run: random_id(&mut rng),
            rng,
            last_sequence: 0,
            starts_at: None,
            search: None,
            receive_limit: TokenBucket::new(RECEIVE_RATE),
            send_limit: TokenBucket::new(SIGNAL_SEND_RATE),
            outgoing: VecDeque::new(),
        }
    }

    pub(crate) fn set_enabled(&mut self, is_enabled: bool) {
        self.is_enabled = is_enabled;
    }

    pub(crate) fn is_searching(&self) -> bool {
        self.search.is_some()
    }

    pub(crate) fn neighbours(&self) -> impl Iterator<Item = DeviceId> {
        self.search.iter().flat_map(|search| search.neighbours.keys().copied())
    }

    pub(crate) fn has_neighbours(&self) -> bool {
        self.neighbours().next().is_some()
    }

    /// Returns the neighbours to link to. Devices with the same neighbours choose each other.
    pub(crate) fn wanted_links(&self, me: DeviceId) -> BTreeSet<DeviceId> {
        let others =
            Vec::from_iter(self.neighbours().filter(|it| *it > me).chain(self.neighbours().filter(|it| *it < me)));
        if others.len() < FULL_MESH_DEVICES_MAX {
            return others.into_iter().collect();
        }
        RING_DISTANCES.iter().flat_map(|distance| [others[distance - 1], others[others.len() - distance]]).collect()
    }

    pub(crate) fn poll_datagram(&mut self) -> Option<Bytes> {
        self.outgoing.pop_front()
    }

    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        let Some(search) = &self.search else { return self.starts_at };
        Some(search.repeats.first().map_or(search.beacon_at, |(at, _)| search.beacon_at.min(*at)))
    }

    /// Starts or ends the search, and sends what is due. Returns whether any neighbour was dropped.
    pub(in crate::peer) fn update(
        &mut self,
        now: Now,
        local: &LocalDevice,
        membership: &Membership,
        epoch_keys: &BTreeMap<Epoch, Key>,
    ) -> bool {
        if !self.is_enabled || membership.is_attached() || !membership.is_active() || epoch_keys.is_empty() {
            self.starts_at = None;
            self.outgoing.clear();
            return self.search.take().is_some_and(|search| !search.neighbours.is_empty());
        }
        if *self.starts_at.get_or_insert(now.time.after(SEARCH_DELAY)) > now.time {
            return false;
        }
        let search = self.search.get_or_insert_default();
        let due = search.repeats.extract_if(.., |(at, _)| *at <= now.time);
        self.outgoing.extend(due.map(|(_, datagram)| datagram));
        if search.beacon_at > now.time {
            return false;
        }
        let neighbours_before = search.neighbours.len();
        search.neighbours.retain(|device, it| it.until > now.time && !membership.is_excluded(*device));
        search.heard.retain(|_, it| it.until > now.time);
        search.challenges.retain(|(issued, _)| issued.after(CHALLENGE_TTL) > now.time);
        search.challenges.push_back((now.time, random_id(&mut self.rng)));
        let newest = epoch_keys.iter().rev().take(KEYS_MAX);
        search.keys = newest.map(|(epoch, key)| (*epoch, Datagram::derive_key(key))).collect();
        search.beacon_at = now.time.after(BEACON_INTERVAL);
        let has_dropped = search.neighbours.len() < neighbours_before;
        self.send_beacon(now, local);
        has_dropped
    }

    /// Sends a signal to a neighbour. Its epochs and sequence number are filled in here.
    pub(crate) fn send_signal(&mut self, now: Time, local: &LocalDevice, signal: Signal) {
        let Some(search) = &mut self.search else { return };
        let Some(neighbour) = search.neighbours.get(&signal.to) else { return };
        let Some((_, key)) = search.keys.range(..=neighbour.key_epoch).next_back() else { return };
        self.last_sequence += 1;
        let signal =
            Signal { from_epoch: self.run, to_epoch: neighbour.challenge, sequence: self.last_sequence, ..signal };
        let datagram = Datagram::Signal { from: local.id, to: signal.to, signed: signal.seal(&local.keys) };
        let bytes = datagram.encrypt(local.pool, key, self.rng.random_bytes());
        if bytes.len() <= DATAGRAM_BYTES_MAX && self.send_limit.try_take(now, 1).is_ok() {
            search.repeats.extend(REPEAT_DELAYS.map(|delay| (now.after(delay), bytes.clone())));
            self.outgoing.push_back(bytes);
        }
    }

    /// Handles a datagram from anybody on the LAN. Invalid ones cause no warning, since most belong to other pools.
    pub(in crate::peer) fn handle_datagram(
        &mut self,
        now: Now,
        local: &LocalDevice,
        membership: &Membership,
        bytes: &[u8],
    ) -> Option<LanEvent> {
        let search = self.search.as_mut().filter(|_| bytes.len() <= DATAGRAM_BYTES_MAX)?;
        self.receive_limit.try_take(now.time, 1).ok()?;
        let key_of = |device| {
            let is_admitted = device != local.id && !membership.is_excluded(device);
            membership.directory().device(device).filter(|_| is_admitted).map(|it| &it.key)
        };
        let datagram = search.keys.values().rev().find_map(|key| Datagram::decrypt(bytes, local.pool, key))?;
        match datagram {
            Datagram::Beacon { from, signed } => {
                let beacon = Beacon::verify(&signed, local.pool, key_of(from)?)?;
                search.record_challenge(now.time, from, &beacon);
                let found = search.confirm(now.time, from, &beacon)?;
                // The new neighbour needs our echo before it can accept our signals.
                self.send_beacon(now, local);
                Some(found)
            }
            Datagram::Signal { from, to, signed } if to == local.id => {
                search.admit_signal(now.time, local, Signal::open(signed, key_of(from)?).ok()?).map(LanEvent::Signal)
            }
            Datagram::Signal { .. } => None,
        }
    }

    fn send_beacon(&mut self, now: Now, local: &LocalDevice) {
        let Some(search) = &self.search else { return };
        let (Some((&key_epoch, _)), Some(&(_, challenge))) = (search.keys.last_key_value(), search.challenges.back())
        else {
            return;
        };
        let echoes = search.heard.values().map(|it| it.challenge).collect();
        let beacon = Beacon { run: self.run, wall_ms: now.wall_ms, key_epoch, challenge, echoes };
        let datagram = Datagram::Beacon { from: local.id, signed: beacon.sign(local.pool, &local.keys) };
        let recent = search.heard.values().filter(|it| it.wall_ms.abs_diff(now.wall_ms) <= OLDER_KEY_CLOCK_SKEW_MS);
        let epochs: BTreeSet<Epoch> = recent.map(|it| it.key_epoch).chain([key_epoch]).collect();
        for key in epochs.iter().rev().filter_map(|epoch| search.keys.get(epoch)).take(1 + OLDER_KEYS_MAX) {
            self.outgoing.push_back(datagram.encrypt(local.pool, key, self.rng.random_bytes()));
        }
    }
}

impl Search {
    /// Records a challenge to echo. A later beacon wins, so a recording cannot displace that of a present device.
    fn record_challenge(&mut self, now: Time, from: DeviceId, beacon: &Beacon) {
        if self.heard.get(&from).map_or(self.heard.len() < ECHOES, |known| beacon.wall_ms > known.wall_ms) {
            let Beacon { challenge, wall_ms, key_epoch, .. } = *beacon;
            self.heard.insert(from, Heard { challenge, wall_ms, key_epoch, until: now.after(ECHO_TTL) });
        }
    }

    /// Makes the sender a neighbour if it echoes a newer challenge than before. Returns an event if its run is new.
    fn confirm(&mut self, now: Time, from: DeviceId, beacon: &Beacon) -> Option<LanEvent> {
        let echoed = beacon.echoes.iter().filter_map(|echo| self.issued_at(now, *echo)).max()?;
        let known = self.neighbours.get(&from);
        if known.map_or(self.neighbours.len() >= ECHOES, |known| echoed <= known.echoed) {
            return None;
        }
        let Beacon { run, challenge, key_epoch, .. } = *beacon;
        let (has_restarted, window) = (known.is_some(), known.filter(|it| it.run == run).map(|it| it.window));
        let until = now.after(NEIGHBOUR_TTL);
        self.neighbours
            .insert(from, Neighbour { run, challenge, key_epoch, echoed, until, window: window.unwrap_or_default() });
        window.is_none().then_some(LanEvent::Found { device: from, has_restarted })
    }

    fn admit_signal(&mut self, now: Time, local: &LocalDevice, signal: Signal) -> Option<Signal> {
        self.issued_at(now, signal.to_epoch)?;
        let neighbour = self.neighbours.get_mut(&signal.from).filter(|it| it.run == signal.from_epoch)?;
        let is_ours = signal.pool == local.pool && signal.to == local.id && signal.purpose == Purpose::Control;
        if !is_ours || !neighbour.window.admit(0, signal.sequence) {
            return None;
        }
        neighbour.until = now.after(NEIGHBOUR_TTL);
        Some(Signal { from_epoch: 0, to_epoch: 0, ..signal })
    }

    /// Returns when we issued a challenge, unless it is not ours or has expired.
    fn issued_at(&self, now: Time, challenge: u64) -> Option<Time> {
        let issued = self.challenges.iter().find(|(_, ours)| *ours == challenge)?.0;
        (issued.after(CHALLENGE_TTL) > now).then_some(issued)
    }
}

/// Returns a random number with the top bit set, so that it is neither zero nor a presence epoch.
fn random_id(rng: &mut Rng) -> u64 {
    u64::from_be_bytes(rng.random_bytes()) | 1 << 63
}
