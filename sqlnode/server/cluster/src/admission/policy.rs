//! Admission and eviction policy for a listener's connections, as a state machine without I/O.
//!
//! ```text
//!   connects ──> pending    no request yet            full: evict the oldest from the address with the most
//!                   │
//!                   ├─────> admitted   has made a request   full: evict the longest without a response; if all are
//!                   │                                             receiving responses, refuse the new connection
//!                   └─────> node       has a node certificate     not counted, never evicted
//! ```
//!
//! A client that keeps connecting from one address therefore evicts only its own connections, and each address has a
//! limit on admitted connections. An address is *trusted* once a client there has presented a token, a password or a
//! node certificate. Pending connections from a trusted address count for less.
//!
//! Responses keep a connection active, not requests, because anyone can start calls and never finish them. A device's
//! signalling stream is one long response, and a client that calls occasionally has had a recent one.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use rockpool_database::address::Network;
use tokio_util::sync::CancellationToken;

use super::pending::{ConnectionId, PendingConnections};

/// How long a connection is protected from eviction after its last response. Without this, idle clients would be
/// evicted before clients that never read their responses.
const EVICTION_GRACE_PERIOD: Duration = Duration::from_secs(30);
/// Maximum size of each of the two sets of trusted addresses. When the newer set is full, it replaces the older one.
const TRUSTED_GENERATION_SIZE: usize = 32_768;
/// The most addresses of nodes that are remembered.
const NODE_ADDRESSES_MAX: usize = 1_024;

/// A listener's limits on concurrent connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionLimits {
    /// Maximum connections that have not made a request yet.
    pub pending: usize,
    /// Maximum connections that have made a request.
    pub admitted: usize,
    /// Maximum admitted connections from one address (a /64 for IPv6).
    pub admitted_per_address: usize,
}

/// Error: the connection limit is reached and every admitted connection is in use, so none can be evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the connection limit is reached, and all connections are in use")]
pub struct ListenerFull;

/// The signals for evicting a connection and waiting until it has closed.
#[derive(Clone, Debug, Default)]
pub(super) struct CloseSignals {
    /// Cancelled when the connection is evicted.
    pub(super) evicted: CancellationToken,
    /// Cancelled when the connection and its file descriptor are closed.
    pub(super) closed: CancellationToken,
}

#[derive(Debug)]
enum State {
    Pending,
    Admitted {
        /// Number of responses in progress.
        responses: usize,
        /// Logical time at which the connection's last response ended, or at which it was admitted.
        since: u64,
        /// End of the grace period after the last response, during which the connection is not evicted.
        grace_until: Option<Instant>,
    },
    Node,
}

#[derive(Debug)]
struct ConnectionEntry {
    network: Network,
    state: State,
    signals: CloseSignals,
}

/// Tracks one listener's connections, and decides which to admit and evict.
#[derive(Debug)]
pub(super) struct AdmissionPolicy {
    limits: ConnectionLimits,
    /// Logical clock that orders events.
    clock: u64,
    connections: HashMap<ConnectionId, ConnectionEntry>,
    pending: PendingConnections,
    admitted: usize,
    admitted_from: HashMap<Network, usize>,
    /// Admitted connections with no response in progress, ordered by how long they have been idle.
    idle: BTreeSet<(u64, ConnectionId)>,
    /// The idle admitted connections, grouped by address.
    idle_by_network: BTreeSet<(Network, u64, ConnectionId)>,
    /// Addresses from which a client has authenticated, as a current and a previous set. When the current set is full,
    /// it replaces the previous one.
    trusted: [HashSet<Network>; 2],
    /// Addresses from which a node has connected.
    node_addresses: HashSet<Network>,
}

impl AdmissionPolicy {
    pub(super) fn new(limits: ConnectionLimits) -> AdmissionPolicy {
        AdmissionPolicy {
            limits,
            clock: 0,
            connections: HashMap::new(),
            pending: PendingConnections::default(),
            admitted: 0,
            admitted_from: HashMap::new(),
            idle: BTreeSet::new(),
            idle_by_network: BTreeSet::new(),
            trusted: Default::default(),
            node_addresses: HashSet::new(),
        }
    }

    fn next_sequence_number(&mut self) -> u64 {
        self.clock += 1;
        self.clock
    }

    /// Registers a new connection. If another connection is evicted to make room, signals it to close and returns its
    /// signals too. The caller needs them because the evicted connection's slot is free only once it has closed.
    pub(super) fn register(&mut self, from: IpAddr) -> (ConnectionId, CloseSignals, Option<CloseSignals>) {
        let id = ConnectionId(self.next_sequence_number());
        let (network, signals) = (Network::of(from), CloseSignals::default());
        // Evict before inserting, so that the new connection is never the one evicted.
        let full = self.pending.count() >= self.limits.pending;
        let victim = if full { self.pending.choose_victim(Some(network)).and_then(|it| self.evict(it)) } else { None };
        let is_trusted = self.is_trusted(network);
        self.pending.insert(id.0, network, is_trusted, id);
        self.connections.insert(id, ConnectionEntry { network, state: State::Pending, signals: signals.clone() });
        (id, signals, victim)
    }

    /// Handles a request on a connection. The first request needs a slot among the admitted connections.
    pub(super) fn admit(&mut self, now: Instant, id: ConnectionId) -> Result<(), ListenerFull> {
        let network = match self.connections.get(&id) {
            Some(ConnectionEntry { network, state: State::Pending, .. }) => *network,
            Some(_) => return Ok(()),
            // The connection was evicted while it was making its request.
            None => return Err(ListenerFull),
        };
        self.evict_to_free_slot(now, network)?;
        self.pending.remove(network, id);
        self.admitted += 1;
        *self.admitted_from.entry(network).or_default() += 1;
        let since = self.next_sequence_number();
        if let Some(entry) = self.connections.get_mut(&id) {
            entry.state = State::Admitted { responses: 0, since, grace_until: None };
        }
        self.mark_idle(network, since, id);
        Ok(())
    }

    /// Counts a proxy's connection towards the client of its latest request, which must be admitted again.
    pub(super) fn reassign(&mut self, id: ConnectionId, network: Network) {
        let is_idle = |state: &State| matches!(state, State::Pending | State::Admitted { responses: 0, .. });
        let Some(entry) = self.connections.get(&id).filter(|it| it.network != network && is_idle(&it.state)) else {
            return;
        };
        let signals = entry.signals.clone();
        self.remove(id);
        let (now, is_trusted) = (self.next_sequence_number(), self.is_trusted(network));
        self.pending.insert(now, network, is_trusted, id);
        self.connections.insert(id, ConnectionEntry { network, state: State::Pending, signals });
    }

    pub(super) fn reach_login_step(&mut self, id: ConnectionId, step: u8) {
        let now = self.next_sequence_number();
        if let Some(entry) = self.connections.get(&id) {
            self.pending.reach_step(now, entry.network, id, step);
        }
    }

    /// Records that a response has started on a connection.
    pub(super) fn begin_response(&mut self, id: ConnectionId) {
        let Some(ConnectionEntry { network, state: State::Admitted { responses, since, .. }, .. }) =
            self.connections.get_mut(&id)
        else {
            return;
        };
        *responses += 1;
        if *responses == 1 {
            let (network, since) = (*network, *since);
            self.unmark_idle(network, since, id);
        }
    }

    /// Records that a response was fully sent or abandoned.
    pub(super) fn end_response(&mut self, now: Instant, id: ConnectionId) {
        let tick = self.next_sequence_number();
        let Some(ConnectionEntry { network, state: State::Admitted { responses, since, grace_until }, .. }) =
            self.connections.get_mut(&id)
        else {
            return;
        };
        // A response that began while the connection was being reassigned was not counted.
        let Some(left) = responses.checked_sub(1) else { return };
        *responses = left;
        if *responses == 0 {
            (*since, *grace_until) = (tick, Some(now + EVICTION_GRACE_PERIOD));
            let network = *network;
            self.mark_idle(network, tick, id);
        }
    }

    fn mark_idle(&mut self, network: Network, since: u64, id: ConnectionId) {
        self.idle.insert((since, id));
        self.idle_by_network.insert((network, since, id));
    }

    fn unmark_idle(&mut self, network: Network, since: u64, id: ConnectionId) {
        self.idle.remove(&(since, id));
        self.idle_by_network.remove(&(network, since, id));
    }

    /// Marks the address of an authenticated connection as trusted.
    pub(super) fn mark_authenticated(&mut self, id: ConnectionId) {
        let [current, before] = &mut self.trusted;
        if current.len() >= TRUSTED_GENERATION_SIZE {
            *before = std::mem::take(current);
        }
        if let Some(entry) = self.connections.get(&id) {
            current.insert(entry.network);
            self.pending.mark_trusted(entry.network);
        }
    }

    pub(super) fn is_trusted(&self, network: Network) -> bool {
        self.trusted.iter().any(|networks| networks.contains(&network))
    }

    /// Marks a connection as coming from a cluster node, which exempts it from limits and eviction.
    pub(super) fn mark_as_node(&mut self, id: ConnectionId) {
        if let Some(entry) = self.connections.get_mut(&id)
            && matches!(entry.state, State::Pending)
        {
            self.pending.remove(entry.network, id);
            entry.state = State::Node;
            if self.node_addresses.len() >= NODE_ADDRESSES_MAX {
                self.node_addresses.clear();
            }
            self.node_addresses.insert(entry.network);
        }
    }

    pub(super) fn is_node_address(&self, network: Network) -> bool {
        self.node_addresses.contains(&network)
    }

    /// Removes a closed connection.
    pub(super) fn remove(&mut self, id: ConnectionId) {
        let Some(entry) = self.connections.remove(&id) else { return };
        match entry.state {
            State::Pending => self.pending.remove(entry.network, id),
            State::Node => {}
            State::Admitted { since, .. } => {
                self.unmark_idle(entry.network, since, id);
                self.release_slot(entry.network);
            }
        }
    }

    /// Evicts the least active connection, for when the process has run out of file descriptors despite the limits.
    pub(super) fn evict_least_active(&mut self) -> Option<CloseSignals> {
        let longest_idle = self.idle.first().map(|(_, id)| *id);
        let victim = self.pending.choose_victim(None).or(longest_idle)?;
        self.evict(victim)
    }

    /// Signals all connections to close.
    pub(super) fn close_all(&mut self) {
        self.connections.values().for_each(|entry| entry.signals.evicted.cancel());
    }

    /// Returns whether a connection has yet to make its first request.
    pub(super) fn is_pending(&self, id: ConnectionId) -> bool {
        self.connections.get(&id).is_some_and(|entry| matches!(entry.state, State::Pending))
    }

    /// Returns the number of admitted connections, excluding nodes.
    pub(super) fn admitted_count(&self) -> usize {
        self.admitted
    }

    fn release_slot(&mut self, network: Network) {
        self.admitted -= 1;
        if let Some(count) = self.admitted_from.get_mut(&network) {
            *count -= 1;
            if *count == 0 {
                self.admitted_from.remove(&network);
            }
        }
    }

    fn evict_to_free_slot(&mut self, now: Instant, network: Network) -> Result<(), ListenerFull> {
        let in_grace = |id: &ConnectionId| match self.connections.get(id).map(|entry| &entry.state) {
            Some(State::Admitted { grace_until: Some(until), .. }) => now < *until,
            _ => false,
        };
        let from_there = self.admitted_from.get(&network).copied().unwrap_or_default();
        let victim = if from_there >= self.limits.admitted_per_address {
            let own = self.idle_by_network.range((network, 0, ConnectionId(0))..);
            own.take_while(|(from, ..)| *from == network).map(|(.., id)| *id).find(|it| !in_grace(it))
        } else if self.admitted >= self.limits.admitted {
            self.idle.iter().map(|(_, id)| *id).find(|it| !in_grace(it))
        } else {
            return Ok(());
        };
        self.evict(victim.ok_or(ListenerFull)?);
        Ok(())
    }

    fn evict(&mut self, id: ConnectionId) -> Option<CloseSignals> {
        let signals = self.connections.get(&id)?.signals.clone();
        self.remove(id);
        signals.evicted.cancel();
        Some(signals)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    const LIMITS: ConnectionLimits = ConnectionLimits { pending: 4, admitted: 3, admitted_per_address: 2 };

    /// Test harness for the admission policy. Clients are identified by the last byte of their address.
    struct Harness {
        now: Instant,
        policy: AdmissionPolicy,
        signals_by_id: BTreeMap<ConnectionId, (u8, CloseSignals)>,
    }

    impl Harness {
        fn new() -> Harness {
            Harness { now: Instant::now(), policy: AdmissionPolicy::new(LIMITS), signals_by_id: BTreeMap::new() }
        }

        fn register(&mut self, from: u8) -> ConnectionId {
            let (id, signals, _) = self.policy.register(IpAddr::from([10, 0, 0, from]));
            self.signals_by_id.insert(id, (from, signals));
            id
        }

        /// Connects and makes a request.
        fn admit(&mut self, from: u8) -> Result<ConnectionId, ListenerFull> {
            let id = self.register(from);
            self.policy.admit(self.now, id).map(|()| id)
        }

        /// Admits a test connection, and marks it as sending a long-lived response.
        fn start_long_response(&mut self, from: u8) -> ConnectionId {
            let id = self.admit(from).unwrap();
            self.policy.begin_response(id);
            id
        }

        /// Returns the clients evicted since the last call, oldest first.
        fn take_evicted(&mut self) -> Vec<u8> {
            let evicted = self.signals_by_id.extract_if(.., |_, (_, signals)| signals.evicted.is_cancelled());
            evicted.map(|(_, (from, _))| from).collect()
        }
    }

    #[test]
    fn oldest_pending_connection_is_evicted() {
        let mut harness = Harness::new();
        for from in [1, 2, 3, 4] {
            harness.register(from);
        }
        assert!(harness.take_evicted().is_empty());
        harness.register(5);
        harness.register(6);
        assert_eq!(harness.take_evicted(), [1, 2]);
    }

    #[test]
    fn queued_connections_do_not_evict_one_whose_handshake_has_started() {
        let mut harness = Harness::new();
        let started = harness.register(1);
        harness.policy.reach_login_step(started, 1);
        for from in 2..100 {
            harness.register(from);
        }
        assert_eq!(harness.take_evicted(), Vec::from_iter(2..97));
    }

    #[test]
    fn flooding_address_evicts_only_its_own_connections() {
        let mut harness = Harness::new();
        harness.register(1);
        harness.register(2);
        for _ in 0..100 {
            harness.register(9);
        }
        assert_eq!(harness.take_evicted(), [9; 98]);
        harness.register(3);
        assert_eq!(harness.take_evicted(), [9]);
    }

    #[test]
    fn pending_connections_never_evict_admitted_ones() {
        let mut harness = Harness::new();
        let admitted = harness.admit(1).unwrap();
        for _ in 0..100 {
            harness.register(1);
        }
        assert!(harness.take_evicted().len() == 96 && harness.signals_by_id.contains_key(&admitted));
    }

    #[test]
    fn recently_answered_connection_outlasts_unanswered_ones() {
        let mut harness = Harness::new();
        let connections = [1, 2, 3].map(|from| harness.admit(from).unwrap());
        for _ in 0..3 {
            harness.policy.begin_response(connections[0]);
            harness.policy.end_response(harness.now, connections[0]);
        }
        harness.admit(4).unwrap();
        harness.admit(5).unwrap();
        assert_eq!(harness.take_evicted(), [2, 3]);
        harness.policy.admit(harness.now, connections[0]).expect("it may ask for more");
    }

    #[test]
    fn connection_is_not_evicted_during_a_response() {
        let mut harness = Harness::new();
        let connections = [1, 2, 3].map(|from| harness.start_long_response(from));
        assert_eq!(harness.admit(4), Err(ListenerFull));
        assert!(harness.take_evicted().is_empty() && harness.policy.admitted_count() == 3);
        harness.policy.end_response(harness.now, connections[1]);
        assert_eq!(harness.admit(4), Err(ListenerFull), "still in its grace period");
        harness.now += EVICTION_GRACE_PERIOD;
        harness.admit(4).unwrap();
        assert_eq!(harness.take_evicted(), [2]);
    }

    #[test]
    fn address_at_its_limit_evicts_its_own_idle_connection() {
        let mut harness = Harness::new();
        let [first, _] = [1, 1].map(|from| harness.start_long_response(from));
        assert_eq!(harness.admit(1), Err(ListenerFull));
        harness.policy.end_response(harness.now, first);
        harness.now += EVICTION_GRACE_PERIOD;
        harness.admit(1).unwrap();
        assert_eq!(harness.take_evicted(), [1]);
        harness.admit(2).expect("other addresses are still admitted");
    }

    #[test]
    fn node_connections_are_not_counted_or_evicted() {
        let mut harness = Harness::new();
        for from in 0..20 {
            let node = harness.register(from);
            harness.policy.mark_as_node(node);
            harness.policy.admit(harness.now, node).unwrap();
        }
        for from in [1, 2, 3] {
            harness.start_long_response(from);
        }
        assert_eq!(harness.admit(4), Err(ListenerFull));
        assert_eq!(std::iter::from_fn(|| harness.policy.evict_least_active()).count(), 1);
        assert_eq!(harness.take_evicted(), [4], "only idle connections that are not nodes");
    }

    #[test]
    fn closed_connections_free_their_slots() {
        let mut harness = Harness::new();
        for _ in 0..10 {
            let connections =
                [harness.start_long_response(1), harness.start_long_response(2), harness.admit(3).unwrap()];
            harness.policy.end_response(harness.now, connections[0]);
            connections.into_iter().for_each(|id| harness.policy.remove(id));
            let silent = harness.register(1);
            harness.policy.remove(silent);
        }
        let AdmissionPolicy { connections, pending, admitted, admitted_from, idle, idle_by_network, .. } =
            harness.policy;
        assert!(connections.is_empty() && pending.count() == 0 && admitted == 0 && admitted_from.is_empty());
        assert!(idle.is_empty() && idle_by_network.is_empty());
    }

    #[test]
    fn distributed_flood_does_not_evict_trusted_address() {
        let mut harness = Harness::new();
        let known = harness.admit(1).unwrap();
        harness.policy.mark_authenticated(known);
        for from in [1, 1].into_iter().chain(10..100) {
            harness.register(from);
        }
        assert!(!harness.take_evicted().contains(&1));
    }

    #[test]
    fn eviction_skips_connection_in_grace_period() {
        let mut harness = Harness::new();
        let resting = harness.start_long_response(1);
        harness.policy.end_response(harness.now, resting);
        assert!([2, 3, 4].map(|from| harness.admit(from)).iter().all(Result::is_ok));
        assert_eq!(harness.take_evicted(), [2]);
    }
}
