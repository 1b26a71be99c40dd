//! An ICE agent (RFC 8445, sections 7 and 8): paced connectivity checks, nomination and keepalives.
//!
//! The controlling side nominates one pair. Browsers nominate several, so the controlled side takes the best of them,
//! and then follows the peer's data.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use rtc_ice::Credentials;
use rtc_ice::candidate::CandidateType;
use rtc_ice::rand::{generate_pwd, generate_ufrag};
use rtc_stun::attributes::{
    ATTR_ICE_CONTROLLED, ATTR_ICE_CONTROLLING, ATTR_PRIORITY, ATTR_USE_CANDIDATE, ATTR_USERNAME,
    ATTR_XORMAPPED_ADDRESS, AttrType,
};
use rtc_stun::message::{CLASS_ERROR_RESPONSE, CLASS_REQUEST, CLASS_SUCCESS_RESPONSE, METHOD_BINDING, TransactionId};

use super::address::is_private;
use super::checklist::{Addresses, Checklist, Claim, End, Entry, Pair};
use super::stun::Stun;

/// The least time between two checks ("Ta").
const PACE: Duration = Duration::from_millis(10);
/// The wait for a check's answer. It doubles up to the keepalive interval.
const CHECK_TIMEOUT: Duration = Duration::from_millis(125);
pub(super) const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// The checks of a spare pair. Other pairs are checked until one is selected, since the peer may start much later.
const SPARE_ATTEMPTS_MAX: u32 = 2;
/// The attempts at a nomination, or at a pair on which the peer is heard after the selection.
const ATTEMPTS_MAX: u32 = 8;
/// How long the nomination of a pair waits for a better one.
const SERVER_REFLEXIVE_WAIT: Duration = Duration::from_millis(500);
const PEER_REFLEXIVE_WAIT: Duration = Duration::from_secs(1);
const RELAY_WAIT: Duration = Duration::from_secs(2);
const ROLE_CONFLICT: u16 = 487;

pub(super) struct Agent {
    pub(super) local: Credentials,
    pub(super) remote: Option<Credentials>,
    pub(super) list: Checklist,
    is_controlling: bool,
    tie_breaker: [u8; 8],
    started_at: Instant,
    first_valid_at: Option<Instant>,
    next_check_at: Instant,
    nominating: Option<Addresses>,
    selected: Option<Addresses>,
    pub(super) datagrams: VecDeque<(Pair, Vec<u8>)>,
}

impl Agent {
    pub(super) fn new(now: Instant, hosts: Vec<End>, tie_breaker: [u8; 8]) -> Agent {
        Agent {
            local: Credentials { ufrag: generate_ufrag(), pwd: generate_pwd() },
            remote: None,
            list: Checklist::new(hosts),
            is_controlling: false,
            tie_breaker,
            started_at: now,
            first_valid_at: None,
            next_check_at: now,
            nominating: None,
            selected: None,
            datagrams: VecDeque::new(),
        }
    }

    pub(super) fn start(&mut self, now: Instant, is_controlling: bool, remote: Credentials) {
        (self.started_at, self.is_controlling, self.remote) = (now, is_controlling, Some(remote));
    }

    pub(super) fn selected(&self) -> Option<&Entry> {
        self.list.get(self.selected?)
    }

    pub(super) fn best_valid(&self) -> Option<&Entry> {
        self.list.entries.iter().filter(|entry| entry.is_valid).max_by_key(|entry| entry.pair.priority())
    }

    /// Returns the local addresses to keep after the selection. A browser may still move to any valid pair, so their
    /// sockets stay. Allocations cost the server, so only the selected one does.
    pub(super) fn needed_addresses(&self) -> Vec<SocketAddr> {
        let sockets = self.list.entries.iter().filter(|entry| entry.is_valid && !entry.pair.is_relayed());
        sockets.map(|entry| entry.pair.addresses()).chain(self.selected).map(|it| it.0).collect()
    }

    /// Counts authentic data as a sign of life, which matters when congestion drops the keepalives.
    pub(super) fn handle_data(&mut self, now: Instant, addresses: Addresses) {
        let Some(entry) = self.list.get_mut(addresses) else { return };
        entry.heard_at = now;
        if entry.is_valid && entry.is_nominated {
            self.selected = Some(addresses);
        }
    }

    /// Handles a check or its answer. Returns `None` if it is not for this agent.
    pub(super) fn handle_stun(&mut self, now: Instant, addresses: Addresses, datagram: &[u8]) -> Option<()> {
        let (remote, message) = (self.remote.as_ref()?, Stun::parse(datagram)?);
        match message.kind() {
            (METHOD_BINDING, CLASS_REQUEST) => {
                message.get(ATTR_USERNAME).filter(|name| *name == user_name(&self.local, remote).as_bytes())?;
                self.handle_check(now, addresses, &message.verified(&self.local.pwd)?)
            }
            (METHOD_BINDING, class @ (CLASS_SUCCESS_RESPONSE | CLASS_ERROR_RESPONSE)) => {
                self.list.get(addresses).filter(|entry| entry.check == Some(message.id()))?;
                match (class, message.verified(&remote.pwd)?.error()) {
                    (CLASS_SUCCESS_RESPONSE, _) => self.handle_success(now, addresses),
                    (_, error) => (error == Some(ROLE_CONFLICT)).then(|| self.switch_role()),
                }
            }
            _ => None,
        }
    }

    fn handle_check(&mut self, now: Instant, addresses: Addresses, check: &Stun) -> Option<()> {
        // If both sides claim one role, the larger tie-breaker controls (section 7.3.1.1).
        let keeps_role = check.array(self.role()).map(|theirs| (self.tie_breaker >= theirs) == self.is_controlling);
        if keeps_role == Some(false) {
            self.switch_role();
        }
        let entry = self.list.learn(now, addresses, check.array(ATTR_PRIORITY).map_or(0, u32::from_be_bytes))?;
        let answer = |class| Stun::new(METHOD_BINDING, class, check.id());
        let answer = match keeps_role {
            Some(true) => answer(CLASS_ERROR_RESPONSE).with_error(ROLE_CONFLICT),
            _ => answer(CLASS_SUCCESS_RESPONSE).with_address(ATTR_XORMAPPED_ADDRESS, addresses.1),
        };
        self.datagrams.push_back((entry.pair, answer.signed(&self.local.pwd).encode()));
        // A triggered check: the peer's NAT has just opened for us.
        if !entry.is_valid && (entry.claim != Claim::Heard || entry.attempts >= ATTEMPTS_MAX) {
            (entry.attempts, entry.due) = (0, now);
        }
        (entry.claim, entry.heard_at) = (Claim::Heard, now);
        if !self.is_controlling && !entry.is_nominated && check.get(ATTR_USE_CANDIDATE).is_some() {
            entry.is_nominated = true;
            self.select_if_better(addresses);
        }
        Some(())
    }

    fn handle_success(&mut self, now: Instant, addresses: Addresses) -> Option<()> {
        let entry = self.list.get_mut(addresses)?;
        (entry.check, entry.attempts, entry.due) = (None, 0, now + KEEPALIVE_INTERVAL);
        (entry.claim, entry.heard_at, entry.is_valid) = (Claim::Heard, now, true);
        entry.is_nominated |= self.nominating.take_if(|it| *it == addresses).is_some();
        self.first_valid_at.get_or_insert(now);
        self.select_if_better(addresses);
        Some(())
    }

    fn select_if_better(&mut self, addresses: Addresses) {
        let priority = |entry: &Entry| entry.pair.priority();
        let offered = self.list.get(addresses).filter(|entry| entry.is_valid && entry.is_nominated);
        if offered.map(priority) > self.selected().map(priority) {
            self.selected = Some(addresses);
        }
    }

    fn role(&self) -> AttrType {
        if self.is_controlling { ATTR_ICE_CONTROLLING } else { ATTR_ICE_CONTROLLED }
    }

    fn switch_role(&mut self) {
        (self.is_controlling, self.nominating) = (!self.is_controlling, None);
        // Refusals of checks in the old role must not switch it back.
        self.list.entries.iter_mut().for_each(|entry| entry.check = None);
    }

    /// Returns the pair to nominate, and when.
    fn next_nomination(&self) -> Option<(Addresses, Instant)> {
        if !self.is_controlling || self.selected.or(self.nominating).is_some() {
            return None;
        }
        let pair = self.best_valid()?.pair;
        let (local, remote) = pair.addresses();
        let wait = match pair.remote.kind {
            _ if pair.is_relayed() => RELAY_WAIT,
            CandidateType::ServerReflexive => SERVER_REFLEXIVE_WAIT,
            CandidateType::PeerReflexive if !is_private(remote) && remote.ip() != local.ip() => PEER_REFLEXIVE_WAIT,
            _ => Duration::ZERO,
        };
        // Slow signalling must not use up the whole wait.
        Some((pair.addresses(), (self.started_at + wait).max(self.first_valid_at? + wait / 2)))
    }

    fn is_in_use(&self, entry: &Entry) -> bool {
        self.selected.or(self.nominating) == Some(entry.pair.addresses())
    }

    /// Returns the pairs that have a check ahead of them.
    fn scheduled(&self) -> impl Iterator<Item = &Entry> {
        self.list.entries.iter().filter(|entry| match entry.claim {
            _ if entry.is_valid => self.is_in_use(entry),
            claim if self.selected.is_some() => claim == Claim::Heard && entry.attempts < ATTEMPTS_MAX,
            Claim::Spare => entry.attempts < SPARE_ATTEMPTS_MAX,
            _ => true,
        })
    }

    /// Nominates a pair and sends a check, if either is due.
    pub(super) fn advance(&mut self, now: Instant) {
        if let Some(entry) = self.nominating.and_then(|it| self.list.get_mut(it))
            && entry.attempts >= ATTEMPTS_MAX
        {
            (entry.is_valid, entry.check, self.nominating) = (false, None, None);
        }
        if let Some((addresses, _)) = self.next_nomination().filter(|(_, at)| *at <= now) {
            // Not paced, so that the path is known by the time that the link opens.
            self.nominating = Some(addresses);
            self.send_check(now, addresses);
        }
        if now < self.next_check_at {
            return;
        }
        let next = self.scheduled().filter(|entry| entry.due <= now).min_by_key(|entry| {
            let urgency = (!self.is_in_use(entry), entry.claim < Claim::BetweenRelays, entry.claim == Claim::Spare);
            (urgency, entry.attempts, Reverse(entry.pair.priority()))
        });
        if let Some(addresses) = next.map(|entry| entry.pair.addresses()) {
            self.send_check(now, addresses);
        }
    }

    fn send_check(&mut self, now: Instant, addresses: Addresses) {
        let role = self.role();
        let (Some(remote), Some(entry)) = (&self.remote, self.list.get_mut(addresses)) else { return };
        // The priority that our address has if the peer learns it from this check. A relay stays the last resort.
        let End { kind, priority, .. } = entry.pair.local;
        let preference = kind.preference().min(CandidateType::PeerReflexive.preference());
        let mut check = Stun::new(METHOD_BINDING, CLASS_REQUEST, *entry.check.get_or_insert_with(TransactionId::new))
            .with(ATTR_USERNAME, user_name(remote, &self.local))
            .with(role, self.tie_breaker)
            .with(ATTR_PRIORITY, (u32::from(preference) << 24 | priority & 0x00ff_ffff).to_be_bytes());
        if self.nominating == Some(addresses) {
            check = check.with(ATTR_USE_CANDIDATE, []);
        }
        self.datagrams.push_back((entry.pair, check.signed(&remote.pwd).encode()));
        let is_keepalive = self.selected == Some(addresses);
        entry.due = now + if is_keepalive { KEEPALIVE_INTERVAL } else { CHECK_TIMEOUT * (1 << entry.attempts.min(3)) };
        entry.attempts = entry.attempts.saturating_add(1);
        self.next_check_at = now + PACE;
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let checks = self.scheduled().map(|entry| entry.due.max(self.next_check_at));
        checks.chain(self.next_nomination().map(|(_, at)| at)).min()
    }
}

fn user_name(receiver: &Credentials, sender: &Credentials) -> String {
    format!("{}:{}", receiver.ufrag, sender.ufrag)
}
