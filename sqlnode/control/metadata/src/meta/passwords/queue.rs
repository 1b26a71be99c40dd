//! Fair queue for password hashing, with three classes of client.
//!
//! Hashing is deliberately expensive, so a flood of logins always saturates the hashers, but it must not lock everyone
//! out. There is one class for devices that the account knows, one for addresses that have logged in to it before, and
//! one for the rest. Classes are served round-robin, so a flood in one does not hold up the others.
//!
//! Within a class each source gets a fair share (start-time fair queueing, Goyal and others, 1996). A request is
//! stamped with the class's virtual time, or with the finish time of its source's earlier requests if that is later.
//! The lowest stamp is served next:
//!
//! ```text
//!   a, a, a, a, a, then b        stamps a0 a4 a8 a12 a16 b0        order a b a a a a
//! ```
//!
//! So the wait grows for the flooding source, and hardly at all for others. A request is charged to its address, and at
//! a quarter of the cost to the enclosing network, so a thousand addresses of one network count as four. A full class
//! drops the request that would be served last, whether new or already waiting.

use std::collections::HashMap;
use std::net::IpAddr;

use crate::network::Network;

/// Maximum number of waiting hash requests per class of client.
const WAITING_PER_CLASS_MAX: usize = 64;
/// Virtual time that one login costs its address.
const VIRTUAL_TIME_PER_ADDRESS_LOGIN: u64 = 4;
/// Virtual time that one login costs the network enclosing its address.
const VIRTUAL_TIME_PER_NETWORK_LOGIN: u64 = 1;
/// Maximum number of sources (addresses and their networks) tracked per class of client.
const TRACKED_SOURCES_MAX: usize = 4_096;

/// The queueing class of a login, by how well the account knows the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClientClass {
    /// The device is registered to the account and has proved possession of its key.
    Device,
    /// This address has logged in to the account before.
    Address,
    /// The account knows neither the device nor the address.
    Unknown,
}

/// Identifies a request in the hashing queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct Ticket(u64);

/// The result of a successful enqueue.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Enqueued {
    pub(super) ticket: Ticket,
    /// The request that was dropped to make space, whose client is told to retry.
    pub(super) dropped: Option<Ticket>,
}

/// Error for a full queue, with the number of requests that would have been served first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct QueueFull {
    pub(super) ahead: u64,
}

/// The waiting and running requests to hash a password.
#[derive(Debug)]
pub(super) struct FairQueue {
    classes: [ClassQueue; 3],
    /// The class of client that was served last.
    served_last: usize,
    served_max: usize,
    being_served: Vec<(usize, Ticket)>,
    tickets: u64,
}

#[derive(Debug, Default)]
struct ClassQueue {
    /// The waiting requests, each with its virtual start time (stamp) and its sources: the client's address and
    /// network.
    entries: Vec<(u64, Ticket, [Source; 2])>,
    /// The fair queue's virtual time: the stamp of the request served last. A new address or network starts at this
    /// time.
    now: u64,
    /// For each address or network, the virtual start time of its next request, if that is later than the current
    /// virtual time.
    next: HashMap<Source, u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Source {
    Address(Option<Network>),
    Enclosing(Option<IpAddr>),
}

impl Source {
    fn virtual_time_cost(self) -> u64 {
        match self {
            Source::Address(_) => VIRTUAL_TIME_PER_ADDRESS_LOGIN,
            Source::Enclosing(_) => VIRTUAL_TIME_PER_NETWORK_LOGIN,
        }
    }

    fn for_address(address: Option<Network>) -> [Source; 2] {
        [Source::Address(address), Source::Enclosing(address.map(Network::enclosing))]
    }
}

impl FairQueue {
    /// Creates an empty queue for `served_max` concurrent hashers.
    pub(super) fn new(served_max: usize) -> Self {
        Self { classes: Default::default(), served_last: 0, served_max, being_served: Vec::new(), tickets: 0 }
    }

    /// Enqueues a login from an address.
    pub(super) fn enqueue(&mut self, class: ClientClass, address: Option<Network>) -> Result<Enqueued, QueueFull> {
        let ticket = Ticket(self.tickets);
        let dropped = self.classes[class as usize].enqueue(ticket, Source::for_address(address))?;
        self.tickets += 1;
        Ok(Enqueued { ticket, dropped })
    }

    /// Dequeues the next request, or returns `None` if all hashers are busy or nothing is waiting.
    pub(super) fn dequeue(&mut self) -> Option<Ticket> {
        if self.being_served.len() >= self.served_max {
            return None;
        }
        let turns = (1..=self.classes.len()).map(|step| (self.served_last + step) % self.classes.len());
        // Unknown clients get at most one hasher, which leaves the other CPUs to existing users.
        let is_taken =
            |class: usize| class == ClientClass::Unknown as usize && self.being_served.iter().any(|it| it.0 == class);
        let class = turns.into_iter().find(|class| !self.classes[*class].entries.is_empty() && !is_taken(*class))?;
        let ticket = self.classes[class].pop_next()?;
        self.served_last = class;
        self.being_served.push((class, ticket));
        Some(ticket)
    }

    /// Removes a request that has finished or was abandoned.
    pub(super) fn remove_request(&mut self, ticket: Ticket) {
        self.being_served.retain(|(_, served)| *served != ticket);
        for class in &mut self.classes {
            class.entries.retain(|(_, waiting, _)| *waiting != ticket);
        }
    }
}

impl ClassQueue {
    fn enqueue(&mut self, ticket: Ticket, sources: [Source; 2]) -> Result<Option<Ticket>, QueueFull> {
        if self.entries.is_empty() {
            // With an empty queue, no address or network has exceeded its fair share, so reset the virtual time.
            (self.now, self.next) = (0, HashMap::new());
        }
        let stamp_of = |source| self.next.get(&source).map_or(self.now, |next| (*next).max(self.now));
        let stamp = sources.into_iter().map(stamp_of).max().unwrap_or(self.now);
        let mut dropped = None;
        if self.entries.len() >= WAITING_PER_CLASS_MAX {
            let last = (0..self.entries.len()).max_by_key(|place| (self.entries[*place].0, self.entries[*place].1));
            let last = last.filter(|last| self.entries[*last].0 > stamp).ok_or_else(|| QueueFull {
                ahead: self.entries.len() as u64 + (stamp - self.now) / VIRTUAL_TIME_PER_ADDRESS_LOGIN,
            })?;
            let (_, last, asked_by) = self.entries.swap_remove(last);
            for source in asked_by {
                self.next.entry(source).and_modify(|next| *next = next.saturating_sub(source.virtual_time_cost()));
            }
            dropped = Some(last);
        }
        for source in sources {
            let next = self.next.entry(source).or_insert(self.now);
            *next = (*next).max(self.now) + source.virtual_time_cost();
        }
        // An address's next request must be served after its current one, whatever the virtual start time of its
        // network.
        self.next.insert(sources[0], stamp + VIRTUAL_TIME_PER_ADDRESS_LOGIN);
        self.entries.push((stamp, ticket, sources));
        self.prune_sources();
        Ok(dropped)
    }

    fn pop_next(&mut self) -> Option<Ticket> {
        let first = (0..self.entries.len()).min_by_key(|place| (self.entries[*place].0, self.entries[*place].1))?;
        let (stamp, ticket, _) = self.entries.swap_remove(first);
        self.now = self.now.max(stamp);
        Some(ticket)
    }

    /// Bounds the number of tracked addresses and networks: advances fair queuing's virtual time until few enough
    /// still wait for a later turn, and forgets the rest.
    fn prune_sources(&mut self) {
        while self.next.len() > TRACKED_SOURCES_MAX {
            self.now += 1;
            let now = self.now;
            self.next.retain(|_, next| *next > now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(number: u32) -> Option<Network> {
        Some(Network::of(IpAddr::V4(number.into())))
    }

    /// Returns an address in a different network for each number.
    fn address_in_distinct_network(number: u32) -> Option<Network> {
        address((number + 1) << 16)
    }

    /// Drains the queue, and returns the tickets in the order served.
    fn drain_in_order(queue: &mut FairQueue) -> Vec<u64> {
        std::iter::from_fn(|| {
            let ticket = queue.dequeue()?;
            queue.remove_request(ticket);
            Some(ticket.0)
        })
        .collect()
    }

    #[test]
    fn flood_of_unknown_clients_does_not_delay_known_ones() {
        let mut queue = FairQueue::new(1);
        for number in 0..1_000 {
            let _ = queue.enqueue(ClientClass::Unknown, address_in_distinct_network(number));
        }
        assert_eq!(
            queue.enqueue(ClientClass::Unknown, address_in_distinct_network(1_000)),
            Err(QueueFull { ahead: 64 })
        );
        let device = queue.enqueue(ClientClass::Device, address_in_distinct_network(0)).unwrap().ticket;
        let known = queue.enqueue(ClientClass::Address, address_in_distinct_network(0)).unwrap().ticket;
        let order = drain_in_order(&mut queue);
        let place = |ticket: Ticket| order.iter().position(|served| *served == ticket.0).unwrap();
        assert!(place(device) < 3 && place(known) < 3, "{order:?}");
        assert_eq!(order.len(), WAITING_PER_CLASS_MAX + 2);
    }

    #[test]
    fn flooding_source_waits_but_new_source_does_not() {
        let mut queue = FairQueue::new(1);
        let flood: Vec<_> = (0..40)
            .map(|_| queue.enqueue(ClientClass::Unknown, address_in_distinct_network(1)).unwrap().ticket.0)
            .collect();
        let other = queue.enqueue(ClientClass::Unknown, address_in_distinct_network(2)).unwrap().ticket.0;
        let order = drain_in_order(&mut queue);
        assert_eq!(order[..3], [flood[0], other, flood[1]]);
    }

    #[test]
    fn a_thousand_addresses_of_one_network_count_like_a_few() {
        let mut queue = FairQueue::new(1);
        for number in 0..60 {
            queue.enqueue(ClientClass::Unknown, address(number)).unwrap();
        }
        let other = |queue: &mut FairQueue| {
            queue.enqueue(ClientClass::Unknown, address_in_distinct_network(9)).unwrap().ticket.0
        };
        let others = [other(&mut queue), other(&mut queue), other(&mut queue)];
        let order = drain_in_order(&mut queue);
        let entries = others.map(|other| order.iter().position(|served| *served == other).unwrap());
        assert_eq!(entries, [1, 6, 11], "{order:?}");
    }

    #[test]
    fn full_queue_drops_request_that_would_be_served_last() {
        let mut queue = FairQueue::new(1);
        let flood: Vec<_> = (0..WAITING_PER_CLASS_MAX)
            .map(|_| queue.enqueue(ClientClass::Unknown, address_in_distinct_network(1)).unwrap().ticket)
            .collect();
        let more = queue.enqueue(ClientClass::Unknown, address_in_distinct_network(1)).unwrap_err();
        assert_eq!(more, QueueFull { ahead: 2 * WAITING_PER_CLASS_MAX as u64 }, "behind clients from other addresses");
        let other = queue.enqueue(ClientClass::Unknown, address_in_distinct_network(2)).unwrap();
        assert_eq!(other.dropped, flood.last().copied());
        let order = drain_in_order(&mut queue);
        assert_eq!((order.len(), order[1]), (WAITING_PER_CLASS_MAX, other.ticket.0));
    }

    #[test]
    fn cancelled_requests_are_skipped_and_concurrency_is_limited() {
        let mut queue = FairQueue::new(2);
        let [a, b, c, d] =
            [0, 1, 2, 3].map(|n| queue.enqueue(ClientClass::Address, address_in_distinct_network(n)).unwrap().ticket);
        assert_eq!([queue.dequeue(), queue.dequeue(), queue.dequeue()], [Some(a), Some(b), None]);
        queue.remove_request(c);
        queue.remove_request(a);
        assert_eq!([queue.dequeue(), queue.dequeue()], [Some(d), None]);
    }

    #[test]
    fn sources_are_forgotten_when_there_are_too_many() {
        let mut queue = FairQueue::new(1);
        queue.enqueue(ClientClass::Unknown, address_in_distinct_network(0)).unwrap();
        for number in 1..20_000 {
            queue.enqueue(ClientClass::Unknown, address_in_distinct_network(number)).unwrap();
            let ticket = queue.dequeue().unwrap();
            queue.remove_request(ticket);
        }
        assert!(queue.classes[ClientClass::Unknown as usize].next.len() <= TRACKED_SOURCES_MAX);
    }
}
