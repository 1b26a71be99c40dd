//! The ICE checklist (RFC 8445, section 6.1.2): which candidate pairs are worth a check, and which give way to others.
//!
//! A remote address is nearly always reached from the socket that the routing table chooses for it. Pairs with other
//! sockets are spare, so the work grows with the number of addresses and not with its square.

use std::cmp::Reverse;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use rtc_ice::candidate::{Candidate, CandidateType};
use rtc_stun::message::TransactionId;

use super::address::{is_private, is_virtual};

const PAIRS_MAX: usize = 100;
/// The head start of all other pairs over a spare one.
const SPARE_DELAY: Duration = Duration::from_millis(500);

/// One end of a pair. A local one is a socket or a relayed address.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct End {
    pub(super) address: SocketAddr,
    pub(super) kind: CandidateType,
    pub(super) priority: u32,
}

impl End {
    /// Gives a candidate of ours its priority (section 5.1.2.1). Within a kind, the lower rank is preferred.
    pub(super) fn local(address: SocketAddr, kind: CandidateType, rank: usize) -> End {
        let preference = u16::MAX - u16::try_from(rank).unwrap_or(u16::MAX);
        End { address, kind, priority: u32::from(kind.preference()) << 24 | u32::from(preference) << 8 | 255 }
    }

    pub(super) fn of(candidate: &Candidate) -> End {
        End { address: candidate.addr(), kind: candidate.candidate_type(), priority: candidate.priority() }
    }

    pub(super) fn is_relayed(self) -> bool {
        self.kind == CandidateType::Relay
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Pair {
    pub(super) local: End,
    pub(super) remote: End,
}

/// The local and the remote address, which identify a pair.
pub(super) type Addresses = (SocketAddr, SocketAddr);

impl Pair {
    pub(super) fn addresses(self) -> Addresses {
        (self.local.address, self.remote.address)
    }

    pub(super) fn is_relayed(self) -> bool {
        self.local.is_relayed() || self.remote.is_relayed()
    }

    /// Orders pairs from worst to best: by their number of relays, and then as in section 6.1.2.3.
    pub(super) fn priority(self) -> (Reverse<u8>, u32, u32) {
        let Pair { local, remote } = self;
        let relays = u8::from(local.is_relayed()) + u8::from(remote.is_relayed());
        (Reverse(relays), local.priority.min(remote.priority), local.priority.max(remote.priority))
    }
}

/// A pair's claim to a place in a full list, from weakest to strongest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Claim {
    Spare,
    /// To one of the peer's own addresses, of which it may have many.
    Host,
    /// To an address that a server has seen or granted.
    Public,
    /// The last resort, which must never be crowded out.
    BetweenRelays,
    /// The peer has been heard on it.
    Heard,
}

pub(super) struct Entry {
    pub(super) pair: Pair,
    pub(super) claim: Claim,
    /// The check that has no answer yet, and how often it was sent.
    pub(super) check: Option<TransactionId>,
    pub(super) attempts: u32,
    /// The earliest time of the next check.
    pub(super) due: Instant,
    /// Whether a check was answered.
    pub(super) is_valid: bool,
    pub(super) is_nominated: bool,
    pub(super) heard_at: Instant,
}

pub(super) struct Checklist {
    locals: Vec<End>,
    remotes: Vec<End>,
    pub(super) entries: Vec<Entry>,
}

impl Checklist {
    pub(super) fn new(hosts: Vec<End>) -> Checklist {
        Checklist { locals: hosts, remotes: Vec::new(), entries: Vec::new() }
    }

    pub(super) fn get(&self, addresses: Addresses) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.pair.addresses() == addresses)
    }

    pub(super) fn get_mut(&mut self, addresses: Addresses) -> Option<&mut Entry> {
        self.entries.iter_mut().find(|entry| entry.pair.addresses() == addresses)
    }

    pub(super) fn add_relay(&mut self, now: Instant, local: End) {
        self.locals.push(local);
        self.remotes.clone().into_iter().for_each(|remote| self.pair_up(now, Pair { local, remote }, &[]));
    }

    /// Adds a signalled candidate, which these sockets may reach. All but the first make spare pairs.
    pub(super) fn add_remote(&mut self, now: Instant, remote: End, sockets: &[SocketAddr]) {
        if self.remotes.iter().any(|known| known.address == remote.address) {
            return;
        }
        self.remotes.push(remote);
        // The peer's check may have overtaken the signal.
        let known = self.entries.iter_mut().filter(|entry| entry.pair.remote.address == remote.address);
        known.for_each(|entry| entry.pair.remote = remote);
        self.locals.clone().into_iter().for_each(|local| self.pair_up(now, Pair { local, remote }, sockets));
    }

    fn pair_up(&mut self, now: Instant, pair: Pair, sockets: &[SocketAddr]) {
        let (local, remote) = pair.addresses();
        let claim = match (pair.local.is_relayed(), pair.remote.kind) {
            (true, _) if !relay_may_reach(local, remote) => return,
            (false, _) if !sockets.contains(&local) => return,
            (false, _) if sockets.first() != Some(&local) => Claim::Spare,
            (true, CandidateType::Relay) => Claim::BetweenRelays,
            (_, CandidateType::Host) => Claim::Host,
            _ => Claim::Public,
        };
        self.insert(now, pair, claim);
    }

    /// Returns the pair on which an authentic check has arrived, and adds it if it is new (section 7.3.1.3).
    pub(super) fn learn(&mut self, now: Instant, addresses: Addresses, priority: u32) -> Option<&mut Entry> {
        let (local, address) = addresses;
        let local = *self.locals.iter().find(|it| it.address == local && (it.is_relayed() || !is_virtual(address)))?;
        let signalled = self.remotes.iter().find(|known| known.address == address).copied();
        let remote = signalled.unwrap_or(End { address, kind: CandidateType::PeerReflexive, priority });
        self.insert(now, Pair { local, remote }, Claim::Heard);
        self.get_mut(addresses)
    }

    fn insert(&mut self, now: Instant, pair: Pair, claim: Claim) {
        if self.get(pair.addresses()).is_some() {
            return;
        }
        let due = if claim == Claim::Spare { now + SPARE_DELAY } else { now };
        let entry =
            Entry { pair, claim, check: None, attempts: 0, due, is_valid: false, is_nominated: false, heard_at: now };
        if self.entries.len() < PAIRS_MAX {
            self.entries.push(entry);
        } else if let Some(weakest) = self.entries.iter_mut().min_by_key(|it| (it.claim, it.pair.priority()))
            && weakest.claim < claim
        {
            *weakest = entry;
        }
    }

    /// Keeps only these local addresses, and their valid pairs.
    pub(super) fn retain(&mut self, kept: &[SocketAddr]) {
        self.locals.retain(|local| kept.contains(&local.address));
        self.entries.retain(|entry| entry.is_valid && kept.contains(&entry.pair.local.address));
    }
}

fn relay_may_reach(relayed: SocketAddr, remote: SocketAddr) -> bool {
    relayed.is_ipv4() == remote.is_ipv4()
        && is_virtual(relayed) == is_virtual(remote)
        && (is_private(relayed) || !is_private(remote))
        && (relayed.ip().is_loopback() || !remote.ip().is_loopback())
}
