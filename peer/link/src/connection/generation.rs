//! One generation of ICE: the credentials, candidates and checks from one start or restart.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use rtc_ice::Credentials;
use rtc_ice::candidate::{Candidate, unmarshal_candidate};

use super::address::Destination;
use super::agent::Agent;
use super::checklist::{End, Pair};
use super::gather::{Gathered, Gatherer};
use super::io::Request;
use crate::error::LinkError;
use crate::path::{LinkEnd, Path, classify_route};
use crate::servers::IceTransport;

/// The time in which a pair must be selected.
pub(super) const CHECKING_TIMEOUT: Duration = Duration::from_secs(15);
/// How long unused candidates outlive the selection (RFC 8445, section 8.3).
const RELEASE_DELAY: Duration = Duration::from_secs(3);
pub(super) const REMOTE_CANDIDATES_MAX: usize = 128;
/// The maximum number of `.local` names that are looked up.
const LOCAL_NAMES_MAX: usize = 16;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Phase {
    /// No pair is selected. A first offer waits for its answer without a deadline.
    Checking {
        deadline: Option<Instant>,
    },
    Selected {
        release_at: Instant,
    },
    /// Only what the selected pair needs is left.
    Settled,
    /// It failed or was replaced, and only gives its allocations back.
    Retired,
}

pub(super) struct Generation {
    pub(super) agent: Agent,
    pub(super) gatherer: Gatherer,
    pub(super) phase: Phase,
    remote_candidates: Vec<Candidate>,
    /// Remote candidates that wait for the address of their `.local` name.
    unresolved: Vec<(String, String)>,
    names_looked_up: usize,
}

impl Generation {
    pub(super) fn new(now: Instant, gatherer: Gatherer, tie_breaker: [u8; 8], deadline: Option<Instant>) -> Generation {
        Generation {
            agent: Agent::new(now, gatherer.hosts.clone(), tie_breaker),
            gatherer,
            phase: Phase::Checking { deadline },
            remote_candidates: Vec::new(),
            unresolved: Vec::new(),
            names_looked_up: 0,
        }
    }

    pub(super) fn start_checks(&mut self, now: Instant, is_controlling: bool, remote: Credentials) {
        self.agent.start(now, is_controlling, remote);
        if let Phase::Checking { deadline } = &mut self.phase {
            *deadline = Some(now + CHECKING_TIMEOUT);
        }
    }

    pub(super) fn add_candidate(&mut self, line: &str) -> Result<(), LinkError> {
        if self.remote_candidates.len() + self.unresolved.len() >= REMOTE_CANDIDATES_MAX {
            return Err(LinkError::refused("too many ICE candidates"));
        }
        let line = line.to_ascii_lowercase();
        let candidate = unmarshal_candidate(&line).map_err(LinkError::refused)?;
        // We gather no TCP candidates to pair with.
        if line.split_whitespace().nth(2) != Some("udp") {
            return Ok(());
        }
        let name = candidate.address().to_owned();
        if !name.ends_with(".local") {
            self.gatherer.requests.push_back(Request::FindRoute(candidate.addr()));
            self.remote_candidates.push(candidate);
            return Ok(());
        }
        if !self.unresolved.iter().any(|(pending, _)| *pending == name) {
            if self.names_looked_up == LOCAL_NAMES_MAX {
                return Err(LinkError::refused("too many .local names"));
            }
            self.names_looked_up += 1;
            self.gatherer.requests.push_back(Request::ResolveLocal(name.clone()));
        }
        self.unresolved.push((name, line));
        Ok(())
    }

    /// Adds a candidate if it is usable. One that is not rules out only one path, so it does not fail the link.
    pub(super) fn try_candidate(&mut self, line: &str) {
        if let Err(error) = self.add_candidate(line) {
            tracing::debug!(%error, "ignoring an unusable ICE candidate");
        }
    }

    /// Adds the candidates that waited for a `.local` name, or drops them if it has no address.
    pub(super) fn handle_local_name(&mut self, name: &str, address: Option<IpAddr>) {
        let waiting: Vec<_> = self.unresolved.extract_if(.., |(pending, _)| pending == name).collect();
        let Some(address) = address else { return };
        waiting.iter().for_each(|(_, line)| self.try_candidate(&line.replace(name, &address.to_string())));
    }

    /// Pairs the remote candidate that waited for this route.
    pub(super) fn handle_route(&mut self, now: Instant, destination: Destination) {
        if let Some(candidate) = self.remote_candidates.iter().find(|it| it.addr() == destination.address) {
            self.agent.list.add_remote(now, End::of(candidate), &self.gatherer.choose_sockets(destination));
        }
    }

    pub(super) fn retire(&mut self, now: Instant) {
        self.phase = Phase::Retired;
        self.agent.list.retain(&[]);
        self.gatherer.release_except(now, &[]);
    }

    /// Does what is due. Passes each new local candidate to `signal`, and `None` when gathering is complete.
    pub(super) fn advance(&mut self, now: Instant, mut signal: impl FnMut(Option<String>)) {
        match self.phase {
            Phase::Checking { .. } if self.agent.selected().is_some() => {
                self.phase = Phase::Selected { release_at: now + RELEASE_DELAY };
            }
            Phase::Checking { deadline: Some(at) } if at <= now => self.retire(now),
            Phase::Selected { release_at } if release_at <= now => {
                let kept = self.agent.needed_addresses();
                self.agent.list.retain(&kept);
                self.gatherer.release_except(now, &kept);
                self.phase = Phase::Settled;
            }
            _ => {}
        }
        self.agent.advance(now);
        while let Some((pair, datagram)) = self.agent.datagrams.pop_front() {
            self.gatherer.send(now, pair, &datagram);
        }
        self.gatherer.advance(now, self.agent.best_valid().is_some());
        while let Some(gathered) = self.gatherer.gathered.pop_front() {
            let Gathered::Candidate(candidate) = gathered else {
                signal(None);
                continue;
            };
            signal(Some(format!("candidate:{}", candidate.marshal())));
            // A reflexive candidate sends from its host candidate's socket, so it needs no checks of its own.
            if End::of(&candidate).is_relayed() {
                self.agent.list.add_relay(now, End::of(&candidate));
            }
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let phase = match self.phase {
            Phase::Checking { deadline } => deadline,
            Phase::Selected { release_at } => Some(release_at),
            Phase::Settled | Phase::Retired => None,
        };
        [phase, self.agent.poll_timeout(), self.gatherer.poll_timeout()].into_iter().flatten().min()
    }

    pub(super) fn describe(&self, pair: Pair) -> Path {
        let (local, remote) = pair.addresses();
        let here = LinkEnd { chosen: local, found: &self.gatherer.candidates };
        let there = LinkEnd { chosen: remote, found: &self.remote_candidates };
        let carrier = self.gatherer.relay_carrier(local).unwrap_or(IceTransport::Udp);
        Path { way: classify_route(&here, &there, self.gatherer.has_stun()), carrier, remote }
    }
}
