//! The connections of a listener that have not made a request yet, and the choice of which to evict.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use rockpool_database::address::Network;

/// When choosing a connection to evict, this many from a trusted address count as one from any other address.
const TRUSTED_WEIGHT_DIVISOR: usize = 16;

/// Identifies a connection. Ids increase in order of arrival.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct ConnectionId(pub(super) u64);

#[derive(Debug, Default)]
pub(super) struct PendingConnections {
    by_network: BTreeMap<Network, Group>,
    count: usize,
}

/// The pending connections of one address.
#[derive(Debug, Default)]
struct Group {
    is_trusted: bool,
    connections: Vec<Connection>,
}

#[derive(Debug)]
struct Connection {
    id: ConnectionId,
    /// The step of its login that the connection has reached, and the logical time at which it did.
    step: u8,
    since: u64,
}

impl PendingConnections {
    pub(super) fn count(&self) -> usize {
        self.count
    }

    pub(super) fn insert(&mut self, now: u64, network: Network, is_trusted: bool, id: ConnectionId) {
        let group = self.by_network.entry(network).or_default();
        group.is_trusted = is_trusted;
        group.connections.push(Connection { id, step: 0, since: now });
        self.count += 1;
    }

    pub(super) fn remove(&mut self, network: Network, id: ConnectionId) {
        let Some(group) = self.by_network.get_mut(&network) else { return };
        let Some(position) = group.connections.iter().position(|connection| connection.id == id) else { return };
        group.connections.swap_remove(position);
        self.count -= 1;
        if group.connections.is_empty() {
            self.by_network.remove(&network);
        }
    }

    pub(super) fn reach_step(&mut self, now: u64, network: Network, id: ConnectionId, step: u8) {
        let Some(group) = self.by_network.get_mut(&network) else { return };
        if let Some(connection) = group.connections.iter_mut().find(|connection| connection.id == id) {
            (connection.step, connection.since) = (step, now);
        }
    }

    pub(super) fn mark_trusted(&mut self, network: Network) {
        if let Some(group) = self.by_network.get_mut(&network) {
            group.is_trusted = true;
        }
    }

    /// Chooses among the addresses with the most connections: the oldest at the login step with the most. So
    /// connections that stall or queue at one step evict only each other. `newcomer` counts as having one more.
    pub(super) fn choose_victim(&self, newcomer: Option<Network>) -> Option<ConnectionId> {
        let weight = |(network, group): (&Network, &Group)| {
            let count = group.connections.len() + usize::from(Some(*network) == newcomer);
            if group.is_trusted { count / TRUSTED_WEIGHT_DIVISOR } else { count }
        };
        let heaviest = self.by_network.iter().map(weight).max()?;
        let busiest = self.by_network.iter().filter(|entry| weight(*entry) == heaviest);
        let candidates = busiest.flat_map(|(_, group)| &group.connections);
        let mut at_step = [0usize; 1 << u8::BITS];
        candidates.clone().for_each(|connection| at_step[usize::from(connection.step)] += 1);
        let victim = candidates.max_by_key(|it| (at_step[usize::from(it.step)], Reverse(it.since)))?;
        Some(victim.id)
    }
}
