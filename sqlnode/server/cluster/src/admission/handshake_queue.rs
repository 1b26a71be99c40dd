//! The queue in which new connections wait before their TLS handshake.
//!
//! When a node fails, all its devices connect at once. If every handshake began on arrival, none would end before its
//! client gave up, and the retries would keep the CPU busy for good. So handshakes start one at a time, when the node has
//! spare CPU, and the newest goes first because its client has the most time left.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rockpool_database::address::Network;
use rockpool_metadata::coordinators::Coordinators;
use tokio::runtime::Handle;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, timeout};

/// How long a connection may wait for its turn. A device allows four seconds for TCP and TLS together.
const QUEUE_TIME_MAX: Duration = Duration::from_secs(3);
/// The longest wait for spare CPU. It sets the lowest rate of handshakes.
const BUSY_WAIT_MAX: Duration = Duration::from_millis(50);
const BUSY_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The runtime has no spare CPU while more tasks than this wait in its global queue.
const WAITING_TASKS_MAX: usize = 32;
/// The most handshakes that have left this queue but still wait at the CPU throttle, which is first in, first out.
const STARTING_MAX: usize = 16;
/// This many waiting connections from a node's address count as one from any other address.
const NODE_WEIGHT_DIVISOR: usize = 16;
/// From this many waiting connections on, the node reports a backlog.
const BACKLOG_MIN: usize = 16;

/// The service that new connections go on to use.
pub trait JoinService: Send + Sync {
    /// Returns whether joins are waiting, so that further connections would only add to them.
    fn is_busy(&self) -> bool;

    /// Records that connections are waiting, so that no more devices are redirected to this node.
    fn record_backlog(&self);
}

/// A node's coordinators start after its listeners, and stop before them.
impl JoinService for Mutex<Option<Coordinators>> {
    fn is_busy(&self) -> bool {
        self.lock().as_ref().is_some_and(Coordinators::has_waiting_joins)
    }

    fn record_backlog(&self) {
        if let Some(coordinators) = &*self.lock() {
            coordinators.record_connection_backlog();
        }
    }
}

/// The right to start a handshake. Drop it when the handshake first runs.
pub(crate) struct HandshakePermit {
    _permit: OwnedSemaphorePermit,
}

pub(super) struct HandshakeQueue {
    order: Mutex<QueueOrder<Arc<Notify>>>,
    starting: Arc<Semaphore>,
}

impl Default for HandshakeQueue {
    fn default() -> Self {
        Self { order: Mutex::default(), starting: Arc::new(Semaphore::new(STARTING_MAX)) }
    }
}

impl HandshakeQueue {
    /// Waits until a connection may start its handshake. Returns `None` if its turn did not come in time.
    pub(super) async fn wait(
        &self,
        network: Network,
        is_node_address: bool,
        joins: Option<&dyn JoinService>,
    ) -> Option<HandshakePermit> {
        let woken = Arc::new(Notify::new());
        let (ticket, has_turn, waiting) = {
            let mut order = self.order.lock();
            let ticket = order.enter(network, is_node_address, Arc::clone(&woken));
            (ticket, order.has_turn(ticket), order.waiting)
        };
        let _place = Place { queue: self, network, ticket };
        if let Some(joins) = joins.filter(|_| waiting >= BACKLOG_MIN) {
            joins.record_backlog();
        }
        if !has_turn {
            timeout(QUEUE_TIME_MAX, woken.notified()).await.ok()?;
        }
        wait_for_spare_cpu(joins).await;
        Arc::clone(&self.starting).acquire_owned().await.ok().map(|permit| HandshakePermit { _permit: permit })
    }
}

async fn wait_for_spare_cpu(joins: Option<&dyn JoinService>) {
    // Tasks that are ready run first, so the rate of handshakes falls as the load rises.
    tokio::task::yield_now().await;
    let deadline = Instant::now() + BUSY_WAIT_MAX;
    let is_busy = || {
        Handle::current().metrics().global_queue_depth() > WAITING_TASKS_MAX || joins.is_some_and(JoinService::is_busy)
    };
    while is_busy() && Instant::now() < deadline {
        sleep(BUSY_POLL_INTERVAL).await;
    }
}

/// A connection's place in the queue. Dropping it passes on the turn, if the connection had it.
struct Place<'a> {
    queue: &'a HandshakeQueue,
    network: Network,
    ticket: u64,
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        if let Some(next) = self.queue.order.lock().leave(self.network, self.ticket) {
            next.notify_one();
        }
    }
}

/// Decides whose turn it is: the newest connection of the addresses with the fewest, so that a flood waits behind others.
#[derive(Default)]
struct QueueOrder<T> {
    last_ticket: u64,
    turn: Option<u64>,
    waiting: usize,
    by_network: BTreeMap<Network, Waiters<T>>,
}

#[derive(Default)]
struct Waiters<T> {
    is_node_address: bool,
    by_ticket: BTreeMap<u64, T>,
}

impl<T: Default> QueueOrder<T> {
    /// Adds a connection, and returns its ticket. It has the turn at once if nobody else has.
    fn enter(&mut self, network: Network, is_node_address: bool, waiter: T) -> u64 {
        self.last_ticket += 1;
        if self.turn.is_none() {
            self.turn = Some(self.last_ticket);
        } else {
            let waiters = self.by_network.entry(network).or_default();
            waiters.is_node_address = is_node_address;
            waiters.by_ticket.insert(self.last_ticket, waiter);
            self.waiting += 1;
        }
        self.last_ticket
    }

    fn has_turn(&self, ticket: u64) -> bool {
        self.turn == Some(ticket)
    }

    /// Removes a connection. If it had the turn, returns the waiter that has it now.
    fn leave(&mut self, network: Network, ticket: u64) -> Option<T> {
        if !self.has_turn(ticket) {
            self.remove(network, ticket);
            return None;
        }
        let ranked = self.by_network.iter().filter_map(|(network, waiters)| {
            let divisor = if waiters.is_node_address { NODE_WEIGHT_DIVISOR } else { 1 };
            Some((Reverse(waiters.by_ticket.len() / divisor), *waiters.by_ticket.last_key_value()?.0, *network))
        });
        let next = ranked.max();
        self.turn = next.map(|(_, ticket, _)| ticket);
        next.and_then(|(_, ticket, network)| self.remove(network, ticket))
    }

    fn remove(&mut self, network: Network, ticket: u64) -> Option<T> {
        let waiters = self.by_network.get_mut(&network)?;
        let waiter = waiters.by_ticket.remove(&ticket)?;
        if waiters.by_ticket.is_empty() {
            self.by_network.remove(&network);
        }
        self.waiting -= 1;
        Some(waiter)
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;
    use std::sync::atomic::{AtomicBool, Ordering};

    use futures::future::join_all;

    use super::*;

    const NODE: u8 = 7;

    fn network(from: u8) -> Network {
        Network::of(IpAddr::from([10, 0, 0, from]))
    }

    /// Queues connections from these addresses behind one that has the turn. Returns their positions in the order served.
    fn serve(addresses: &[u8]) -> Vec<usize> {
        let mut order = QueueOrder::default();
        let mut holder = (network(0), order.enter(network(0), false, usize::MAX));
        let enter = |(position, from): (usize, &u8)| order.enter(network(*from), *from == NODE, position);
        let tickets: Vec<u64> = addresses.iter().enumerate().map(enter).collect();
        let mut served = Vec::new();
        while let Some(position) = order.leave(holder.0, holder.1) {
            served.push(position);
            holder = (network(addresses[position]), tickets[position]);
        }
        assert!(order.turn.is_none() && order.waiting == 0 && order.by_network.is_empty());
        served
    }

    #[test]
    fn newest_connection_goes_first_but_a_flood_goes_last_and_nodes_before_all() {
        assert_eq!(serve(&[1, 2, 3]), [2, 1, 0]);
        assert_eq!(serve(&[1, 9, 9, 2, 9]), [3, 0, 4, 2, 1]);
        assert_eq!(serve(&[NODE, NODE, 1, 2]), [1, 0, 3, 2]);
        assert_eq!(serve(&[[NODE; 40].as_slice(), &[1]].concat())[0], 40);
    }

    #[derive(Default)]
    struct BusyService {
        has_backlog: AtomicBool,
    }

    impl JoinService for BusyService {
        fn is_busy(&self) -> bool {
            true
        }

        fn record_backlog(&self) {
            self.has_backlog.store(true, Ordering::Relaxed);
        }
    }

    #[tokio::test]
    async fn busy_node_starts_a_few_handshakes_and_drops_the_oldest_connections() {
        let (queue, service) = (HandshakeQueue::default(), BusyService::default());
        let (queue, service) = (&queue, &service);
        let waits =
            (0..=200).map(|from| async move { queue.wait(network(from), false, Some(service)).await.is_some() });
        let started = join_all(waits).await;
        assert!(started[0] && !started[1] && started[200]);
        assert!(started.iter().filter(|started| **started).count() < 100);
        assert!(service.has_backlog.load(Ordering::Relaxed));
        assert!(queue.wait(network(1), false, None).await.is_some(), "the turn was not lost");
    }

    #[tokio::test]
    async fn idle_node_starts_every_handshake() {
        let queue = &HandshakeQueue::default();
        let waits = (0..=200).map(|from| async move { queue.wait(network(from), false, None).await.is_some() });
        assert!(join_all(waits).await.into_iter().all(|started| started));
    }
}
