//! ICE (RFC 8445) across restarts: chooses the pair that carries the data, and watches whether it works.
//!
//! A restart adds a generation. The selected pair of the one before stays in use until the new one has selected its
//! own (section 9), so a restart that fails costs nothing. Without a working selected pair, data takes the best valid
//! one (section 12.1), so a link opens while the nomination still waits for a better path.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use rtc_ice::Credentials;

use super::agent::KEEPALIVE_INTERVAL;
use super::checklist::{Addresses, Entry, Pair};
use super::gather::{Gatherer, Inbound};
use super::generation::{CHECKING_TIMEOUT, Generation, Phase, REMOTE_CANDIDATES_MAX};
use super::io::{Datagram, Request, Via};
use crate::error::LinkError;
use crate::path::Path;
use crate::servers::IceServer;

/// After these times without traffic a pair gives way to any newer valid one, is disconnected, and has failed.
const DOUBTFUL_TIMEOUT: Duration = KEEPALIVE_INTERVAL.saturating_mul(2);
const DISCONNECTED_TIMEOUT: Duration = Duration::from_secs(5);
const FAILED_TIMEOUT: Duration = Duration::from_secs(15);
/// How often data on one pair is counted as a sign of life.
const LIVENESS_INTERVAL: Duration = Duration::from_millis(250);
/// The generations that may hold sockets, however fast the peer restarts.
const GENERATIONS_MAX: usize = 5;

pub(super) enum IceEvent {
    /// A local candidate to signal, or `None` when gathering is complete.
    Candidate(Option<String>),
    /// Data takes another pair, or its pair works again.
    Connected,
    /// The pair in use was selected, or is selected and works again.
    Selected,
    Disconnected,
    Failed,
}

/// The pair that carries the data.
#[derive(Clone, Copy)]
struct InUse {
    generation: u64,
    pair: Pair,
    is_selected: bool,
    heard_at: Instant,
}

pub(super) struct Ice {
    /// Oldest first, and never empty. Descriptions and signalled candidates belong to the last.
    generations: Vec<Generation>,
    tie_breaker: [u8; 8],
    in_use: Option<InUse>,
    is_disconnected: bool,
    /// Remote candidates that arrived before the description that they belong to.
    early: Vec<String>,
    last_data: Option<(Addresses, Instant)>,
    /// `advance` runs for every batch of data, and has work only after an input or at `due`.
    has_input: bool,
    due: Option<Instant>,
    events: VecDeque<IceEvent>,
}

impl Ice {
    pub(super) fn new(now: Instant, tie_breaker: [u8; 8]) -> Ice {
        Ice {
            generations: vec![Generation::new(now, Gatherer::default(), tie_breaker, None)],
            tie_breaker,
            in_use: None,
            is_disconnected: false,
            early: Vec::new(),
            last_data: None,
            has_input: false,
            due: None,
            events: VecDeque::new(),
        }
    }

    pub(super) fn newest(&self) -> &Generation {
        self.generations.last().expect("the newest generation is never removed")
    }

    fn newest_mut(&mut self) -> &mut Generation {
        self.has_input = true;
        self.generations.last_mut().expect("the newest generation is never removed")
    }

    /// Gives an input to all generations. Each ignores what is not its own.
    pub(super) fn update_all(&mut self, input: impl FnMut(&mut Generation)) {
        self.has_input = true;
        self.generations.iter_mut().for_each(input);
    }

    /// Begins a generation, with new credentials and candidates.
    pub(super) fn start(&mut self, now: Instant, sockets: &[SocketAddr], servers: &[IceServer]) {
        let (last, in_use) = (self.newest().gatherer.generation, self.in_use.map(|it| it.generation));
        let is_in_use = |it: &Generation| Some(it.gatherer.generation) == in_use;
        self.update_all(|it| {
            // The peer may have moved to the last generation already.
            let is_promising = it.gatherer.generation == last && it.agent.best_valid().is_some();
            if !is_in_use(it) && !is_promising {
                it.retire(now);
            }
        });
        if self.generations.len() == GENERATIONS_MAX {
            self.generations.remove(usize::from(is_in_use(&self.generations[0])));
        }
        self.events.retain(|event| !matches!(event, IceEvent::Candidate(_)));
        let gatherer = Gatherer::start(now, last + 1, sockets, servers);
        self.generations.push(Generation::new(now, gatherer, self.tie_breaker, in_use.map(|_| now + CHECKING_TIMEOUT)));
    }

    /// Gives all allocations back.
    pub(super) fn close(&mut self, now: Instant) {
        self.in_use = None;
        self.update_all(|generation| generation.retire(now));
    }

    pub(super) fn has_remote_credentials(&self, wanted: &Credentials) -> bool {
        self.newest().agent.remote.as_ref().is_some_and(|known| known.ufrag == wanted.ufrag && known.pwd == wanted.pwd)
    }

    /// Starts the connectivity checks with the peer's credentials and the candidates of its description.
    pub(super) fn set_remote(
        &mut self,
        now: Instant,
        is_controlling: bool,
        remote: Credentials,
        candidates: &[String],
    ) {
        if !self.has_remote_credentials(&remote) {
            self.newest_mut().start_checks(now, is_controlling, remote);
        }
        for line in std::mem::take(&mut self.early).iter().chain(candidates) {
            self.newest_mut().try_candidate(line);
        }
    }

    pub(super) fn add_candidate(&mut self, line: &str) -> Result<(), LinkError> {
        let line = line.trim().trim_start_matches("a=").trim_start_matches("candidate:");
        // An empty candidate marks the end of the peer's gathering.
        if line.is_empty() {
            return Ok(());
        }
        if self.newest().agent.remote.is_some() {
            return self.newest_mut().add_candidate(line);
        }
        if self.early.len() >= REMOTE_CANDIDATES_MAX {
            return Err(LinkError::refused("too many ICE candidates"));
        }
        self.early.push(line.to_owned());
        Ok(())
    }

    /// Handles a datagram if it is from a STUN or TURN server.
    pub(super) fn handle_server_datagram(&mut self, now: Instant, via: Via, datagram: &[u8]) -> Inbound {
        let mut inbound = Inbound::Other;
        // With a fixed port, generations share a socket.
        for generation in &mut self.generations {
            match generation.gatherer.handle_datagram(now, via, datagram) {
                relayed @ Inbound::Relayed { .. } => return relayed,
                Inbound::Handled => (inbound, self.has_input) = (Inbound::Handled, true),
                Inbound::Other => {}
            }
        }
        inbound
    }

    pub(super) fn handle_stun(&mut self, now: Instant, addresses: Addresses, datagram: &[u8]) {
        self.has_input |=
            self.generations.iter_mut().any(|it| it.agent.handle_stun(now, addresses, datagram).is_some());
    }

    /// Notes where authentic data has arrived.
    pub(super) fn handle_data(&mut self, now: Instant, addresses: Addresses) {
        if self.last_data.is_none_or(|(last, at)| last != addresses || at + LIVENESS_INTERVAL <= now) {
            self.last_data = Some((addresses, now));
            self.update_all(|generation| generation.agent.handle_data(now, addresses));
        }
    }

    pub(super) fn knows_pair(&self, addresses: Addresses) -> bool {
        self.generations.iter().any(|generation| generation.agent.list.get(addresses).is_some())
    }

    /// Returns the pair that carries the data.
    pub(super) fn pair(&self) -> Option<Pair> {
        self.in_use.map(|it| it.pair)
    }

    /// Describes the pair in use, once it is selected.
    pub(super) fn path(&self) -> Option<Path> {
        let InUse { generation, pair, .. } = self.in_use.filter(|it| it.is_selected)?;
        Some(self.generations.iter().find(|it| it.gatherer.generation == generation)?.describe(pair))
    }

    pub(super) fn is_checking(&self) -> bool {
        self.generations.iter().any(|generation| matches!(generation.phase, Phase::Checking { .. }))
    }

    /// Returns the sockets that are still host candidates.
    pub(super) fn hosts(&self) -> impl Iterator<Item = SocketAddr> {
        self.generations.iter().flat_map(|generation| &generation.gatherer.hosts).map(|host| host.address)
    }

    pub(super) fn relay_routes(&self) -> impl Iterator<Item = Via> {
        self.generations.iter().flat_map(|generation| generation.gatherer.relay_routes())
    }

    /// Queues a datagram on the pair in use.
    pub(super) fn send(&mut self, now: Instant, datagram: &[u8]) {
        if let Some(InUse { generation, pair, .. }) = self.in_use
            && let Some(generation) = self.generations.iter_mut().find(|it| it.gatherer.generation == generation)
        {
            generation.gatherer.send(now, pair, datagram);
        }
    }

    pub(super) fn poll_datagram(&mut self) -> Option<Datagram> {
        self.generations.iter_mut().find_map(|generation| generation.gatherer.poll_datagram())
    }

    pub(super) fn poll_request(&mut self) -> Option<Request> {
        self.generations.iter_mut().find_map(|generation| generation.gatherer.requests.pop_front())
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.due
    }

    /// Does what is due, and returns the next event.
    pub(super) fn poll_event(&mut self, now: Instant) -> Option<IceEvent> {
        if std::mem::take(&mut self.has_input) || self.due.is_some_and(|due| due <= now) {
            self.advance(now);
        }
        self.events.pop_front()
    }

    fn advance(&mut self, now: Instant) {
        let (newest, mut is_replaced) = (self.newest().gatherer.generation, false);
        for generation in self.generations.iter_mut().rev() {
            if is_replaced {
                generation.retire(now);
            }
            let is_newest = generation.gatherer.generation == newest;
            generation.advance(now, |found| self.events.extend(is_newest.then_some(IceEvent::Candidate(found))));
            is_replaced |= generation.phase == Phase::Settled;
        }
        self.generations.retain(|Generation { phase, gatherer, .. }| {
            *phase != Phase::Retired || gatherer.generation == newest || !gatherer.is_idle()
        });
        self.update_pair(now);
        let timeouts = [DOUBTFUL_TIMEOUT, DISCONNECTED_TIMEOUT, FAILED_TIMEOUT].into_iter();
        let silence = self.in_use.and_then(|it| timeouts.map(|timeout| it.heard_at + timeout).find(|at| now < *at));
        self.due = self.generations.iter().filter_map(Generation::poll_timeout).chain(silence).min();
    }

    fn choose_pair(&self, now: Instant) -> Option<InUse> {
        let mut valid = None;
        for Generation { agent, gatherer, .. } in self.generations.iter().rev() {
            let (generation, is_selected) = (gatherer.generation, agent.selected().is_some());
            let describe = |&Entry { pair, heard_at, .. }: &Entry| InUse { generation, pair, is_selected, heard_at };
            if let Some(selected) = agent.selected().map(describe) {
                return valid.filter(|_| selected.heard_at + DOUBTFUL_TIMEOUT <= now).or(Some(selected));
            }
            valid = valid.or(agent.best_valid().map(describe));
        }
        valid
    }

    fn update_pair(&mut self, now: Instant) {
        let (before, chosen) = (self.in_use, self.choose_pair(now));
        self.in_use = chosen;
        let heard_within = |timeout| chosen.filter(|it| now < it.heard_at + timeout);
        if let Some(InUse { generation, pair, is_selected, .. }) = heard_within(DISCONNECTED_TIMEOUT) {
            let route = |pair: Pair| (pair.addresses(), pair.is_relayed());
            let same = before.filter(|it| (it.generation, route(it.pair)) == (generation, route(pair)));
            let same = same.filter(|_| !self.is_disconnected);
            self.events.extend(same.is_none().then_some(IceEvent::Connected));
            self.events.extend((is_selected && same.is_none_or(|it| !it.is_selected)).then_some(IceEvent::Selected));
            self.is_disconnected = false;
        } else if heard_within(FAILED_TIMEOUT).is_none() && !self.is_checking() {
            self.events.push_back(IceEvent::Failed);
        } else if before.is_some() && !std::mem::replace(&mut self.is_disconnected, true) {
            self.events.push_back(IceEvent::Disconnected);
        }
    }
}
