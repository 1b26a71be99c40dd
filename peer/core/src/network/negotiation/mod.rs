//! WebRTC connection setup: one state machine for all of this device's connections.
//!
//! A link to a device is two connections, Control and Bulk. Each goes through:
//!
//! ```text
//!              wanted, we offer                  answer signed, accepted            DTLS up, fingerprint right
//!   Idle ------------------------> Offering -----------------------> Connecting --------------------------> Up
//!    |   wanted, they offer                         offer signed, accepted   ^        lost for 2 s, or network  |
//!    +-----------------> Waiting -------------------------------------------+        changed: ICE restart      |
//!                         (asks for an offer now and then)                            (round + 1) <-------------+
//!   any failure or deadline -> Backoff (1 s doubling to 30 s) -> Offering or Waiting with a new generation
//! ```
//!
//! * The device with the higher placement number offers. If rosters briefly differ and both offer, the higher device id
//!   wins. The side that offered a connection also restarts it, whatever the roster says by then.
//! * Each attempt has a generation higher than any known one. Signals and driver events of another generation are stale
//!   and ignored.
//! * An established connection is never closed just because the cluster or the roster dropped the other side. Only
//!   failure, Goodbye or revocation closes it.
//! * The answering side requests an offer early, because after a crash only the restarted process knows that its
//!   connections are gone. A request for a higher generation asks for a new connection; one for the current generation
//!   asks for an ICE restart.
//! * Bulk is set up once Control is ready, with signals sent over Control, and closes with it. So both are
//!   re-established after a crash.
//! * A restart of Control is also signalled over Control, whose old path may still work. So it needs no cluster, and
//!   its signals may arrive twice.
//! * Candidates that arrive before their description are buffered. Their number is capped, and implausible ones are
//!   dropped.

mod command;
mod session;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use rockpool_proto::{DeviceId, PresenceEpoch};

pub use self::command::{ChannelId, ConnectionId, LinkCommand};
use self::session::{Session, State};
use crate::common::time::{Now, Time};
use crate::network::candidate::{CANDIDATES_MAX, filter_candidates, is_acceptable_candidate};
use crate::network::capabilities::Features;
use crate::network::overlay::{Role, WantedLink};
use crate::network::signal::{Candidate, Fingerprint, Purpose, Signal, SignalKind, fingerprint_of_sdp};

/// The timeout from receiving the remote description until DTLS is up.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// The timeout for the answer to an offer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(8);
/// How long the answering side waits for an offer before requesting one.
const OFFER_WAIT: Duration = Duration::from_millis(500);
/// The initial interval between requests for an SDP offer. It doubles with each request.
const REQUEST_OFFER_EVERY: Duration = Duration::from_secs(4);
/// How long ICE may try to recover by itself after it reports a disconnection, before it is restarted.
const DISCONNECTED_GRACE: Duration = Duration::from_secs(2);
/// The timeout for an ICE restart to find a path.
const RESTART_TIMEOUT: Duration = Duration::from_secs(10);
const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(30);

/// An output of the connection negotiation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Command(LinkCommand),
    Signal {
        to: DeviceId,
        purpose: Purpose,
        generation: u64,
        round: u32,
        kind: SignalKind,
    },
    /// DTLS is up with the expected certificate.
    Up(ConnectionId),
    /// An established connection was lost.
    Down(ConnectionId),
    /// Send a message that the other side must answer. ICE is being restarted on the connection, and a reply shows that
    /// its path works.
    Probe(ConnectionId),
    Mismatch(DeviceId),
}

type Key = (DeviceId, Purpose);

/// The negotiation state of all of this device's connections.
#[derive(Debug)]
pub(crate) struct Negotiation {
    me: DeviceId,
    sessions: BTreeMap<Key, Session>,
    wanted: BTreeMap<DeviceId, WantedLink>,
    /// Devices whose `Control` channel is ready, and can carry the signals that set up the `Bulk` connection.
    ready: BTreeMap<DeviceId, Features>,
    cluster: bool,
    /// Whether other devices can relay signals.
    relay_available: bool,
    actions: VecDeque<Action>,
}

impl Negotiation {
    pub(crate) fn new(me: DeviceId) -> Negotiation {
        Negotiation {
            me,
            sessions: BTreeMap::new(),
            wanted: BTreeMap::new(),
            ready: BTreeMap::new(),
            cluster: false,
            relay_available: false,
            actions: VecDeque::new(),
        }
    }

    pub(crate) fn poll_action(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        self.sessions.values().filter_map(Session::deadline).min()
    }

    /// Returns whether `connection` is the current attempt, connecting or established.
    pub(crate) fn is_current(&self, connection: ConnectionId) -> bool {
        self.sessions
            .get(&(connection.device, connection.purpose))
            .is_some_and(|session| session.generation == connection.generation && session.is_open())
    }

    /// Returns whether the overlay wants a link to this device.
    pub(crate) fn wants(&self, device: DeviceId) -> bool {
        self.wanted.contains_key(&device)
    }

    /// Returns the devices to which a link is wanted.
    pub(crate) fn wanted(&self) -> impl Iterator<Item = DeviceId> {
        self.wanted.keys().copied()
    }

    /// Returns whether we made the offer for the established link to `device`.
    pub(crate) fn offered(&self, device: DeviceId) -> bool {
        let control = self.sessions.get(&(device, Purpose::Control));
        control.is_some_and(|session| session.is_up() && session.role == Some(Role::Offers))
    }

    /// Returns the devices with connections that are being set up or are established.
    pub(crate) fn open_devices(&self) -> BTreeSet<DeviceId> {
        self.sessions.iter().filter(|(_, session)| session.is_open()).map(|(key, _)| key.0).collect()
    }

    /// Records whether the cluster can relay signals.
    pub(crate) fn set_cluster(&mut self, now: Now, reachable: bool) {
        self.cluster = reachable;
        if reachable {
            // Signals that were in flight when the stream to the cluster ended may be lost, so retry at once instead of
            // waiting.
            for key in self.keys_of(Purpose::Control) {
                self.with_session(key, |this, session| match session.state {
                    State::Offering { .. } | State::Waiting { .. } | State::Backoff { .. } => {
                        this.start_over(now, &key, session);
                    }
                    State::Up { restart_at: Some(_), .. } => this.restart(now, &key, session),
                    _ => {}
                });
            }
        }
        self.reconcile(now);
    }

    /// Records whether other devices can relay signals in place of the cluster.
    pub(crate) fn set_relay_available(&mut self, now: Now, relay_available: bool) {
        if std::mem::replace(&mut self.relay_available, relay_available) != relay_available {
            self.reconcile(now);
        }
    }

    /// Records that the Control channel to `device` is ready, so Bulk can be set up.
    pub(crate) fn set_ready(&mut self, now: Now, device: DeviceId, features: Features) {
        self.ready.insert(device, features);
        self.reconcile(now);
    }

    /// Returns whether the link to `device` can carry the signals of its own ICE restart.
    pub(crate) fn restarts_over_link(&self, device: DeviceId) -> bool {
        self.ready.get(&device).is_some_and(|features| features.contains(Features::RESTARTS_OVER_LINK))
    }

    /// Replaces the set of links that the overlay wants.
    pub(crate) fn set_wanted(&mut self, now: Now, links: Vec<WantedLink>) {
        self.wanted = links.into_iter().map(|link| (link.device, link)).collect();
        self.reconcile(now);
    }

    /// Closes both connections to a device that left or was removed.
    pub(crate) fn drop_device(&mut self, device: DeviceId) {
        self.wanted.remove(&device);
        for purpose in [Purpose::Control, Purpose::Bulk] {
            if let Some(mut session) = self.sessions.remove(&(device, purpose)) {
                self.close(&(device, purpose), &mut session);
            }
        }
        self.ready.remove(&device);
    }

    fn keys_of(&self, purpose: Purpose) -> Vec<Key> {
        self.sessions.keys().filter(|key| key.1 == purpose).copied().collect()
    }

    fn can_signal(&self, key: &Key) -> bool {
        match key.1 {
            Purpose::Control => self.cluster || self.relay_available,
            Purpose::Bulk => self.ready.contains_key(&key.0),
        }
    }

    fn is_wanted(&self, key: &Key) -> bool {
        match key.1 {
            Purpose::Control => self.wanted.contains_key(&key.0),
            Purpose::Bulk => self.ready.contains_key(&key.0),
        }
    }

    /// Starts the wanted connections and idles the unwanted ones. Established connections are left alone.
    fn reconcile(&mut self, now: Now) {
        let mut keys: Vec<Key> = self.sessions.keys().copied().collect();
        keys.extend(self.wanted.keys().map(|device| (*device, Purpose::Control)));
        keys.extend(self.ready.keys().map(|device| (*device, Purpose::Bulk)));
        keys.sort();
        keys.dedup();
        for key in keys {
            let mut session = self.sessions.remove(&key).unwrap_or_else(Session::new);
            self.reconcile_session(now, &key, &mut session);
            if session.state != State::Idle || self.is_wanted(&key) {
                self.sessions.insert(key, session);
            }
        }
    }

    fn reconcile_session(&mut self, now: Now, key: &Key, session: &mut Session) {
        let link = self.wanted.get(&key.0).copied();
        if !session.is_open() {
            // A `Bulk` connection takes its role (offering or answering) from the `Control` connection that carries its
            // signals.
            session.role = match (key.1, self.sessions.get(&(key.0, Purpose::Control))) {
                (Purpose::Bulk, Some(control)) => control.role,
                _ => link.map(|link| link.role).or(session.role),
            };
        }
        let is_new = link.is_some_and(|link| PresenceEpoch(link.presence_epoch) > session.wanted_epoch);
        session.wanted_epoch = link.map_or(session.wanted_epoch, |link| PresenceEpoch(link.presence_epoch));
        let possible = self.is_wanted(key) && self.can_signal(key);
        match session.state {
            State::Idle if possible => self.begin(now, key, session),
            State::Waiting { .. } | State::Backoff { .. } if !possible => session.state = State::Idle,
            // The device has reconnected to the cluster with a new presence epoch, so earlier connection failures are
            // irrelevant.
            State::Waiting { .. } | State::Backoff { .. } if is_new => self.start_over(now, key, session),
            // The device was absent when the ICE restart was signalled, so repeat the restart.
            State::Up { restart_deadline: Some(_), .. } if is_new => self.restart(now, key, session),
            _ => {}
        }
    }

    fn start_over(&mut self, now: Now, key: &Key, session: &mut Session) {
        self.close(key, session);
        session.failures = 0;
        if self.is_wanted(key) && self.can_signal(key) {
            self.begin(now, key, session);
        }
    }

    fn begin(&mut self, now: Now, key: &Key, session: &mut Session) {
        match session.role {
            Some(Role::Offers) => self.offer(now, key, session),
            _ => session.state = State::Waiting { ask_at: now.time.after(OFFER_WAIT) },
        }
    }

    fn offer(&mut self, now: Now, key: &Key, session: &mut Session) {
        // Derive the connection's generation number from wall time, so that it keeps increasing across restarts. The
        // presence epoch covers a clock that was set back.
        session.generation = now.wall_ms.max(session.generation.saturating_add(1));
        session.round = 0;
        let known = self.wanted.get(&key.0).map_or(PresenceEpoch(0), |link| PresenceEpoch(link.presence_epoch));
        session.remote_epoch = session.remote_epoch.max(known);
        session.role = Some(Role::Offers);
        session.expected = None;
        (session.described, session.describing) = (false, 1);
        session.state = State::Offering { deadline: now.time.after(ANSWER_TIMEOUT) };
        let connection = connection_id(key, session);
        self.command(LinkCommand::CreateOffer { connection, ice_restart: false });
    }

    /// Restarts ICE on a path that may still work. Without the cluster it is tried once over that path, and no deadline
    /// puts the link at risk.
    fn restart_early(&mut self, now: Now, key: &Key, session: &mut Session) {
        self.restart(now, key, session);
        if key.1 == Purpose::Control && !self.cluster && self.restarts_over_link(key.0) {
            self.begin_round(key, session);
        }
    }

    fn restart(&mut self, now: Now, key: &Key, session: &mut Session) {
        // Do not signal an ICE restart of a `Control` connection through relaying devices: they may be unreachable too,
        // and a failed restart closes a link that might have recovered.
        if !self.can_signal(key) || (key.1 == Purpose::Control && !self.cluster) {
            // A restart cannot be signalled. The path may recover by itself, and the driver reports if it fails for
            // good.
            session.state = State::Up { restart_at: Some(now.time.after(DISCONNECTED_GRACE)), restart_deadline: None };
            return;
        }
        session.state = State::Up { restart_at: None, restart_deadline: Some(now.time.after(RESTART_TIMEOUT)) };
        self.begin_round(key, session);
    }

    fn begin_round(&mut self, key: &Key, session: &mut Session) {
        self.actions.push_back(Action::Probe(connection_id(key, session)));
        if session.role != Some(Role::Offers) {
            // Only the offering side restarts ICE. Ask it to, in case it has not noticed that the path was lost.
            return self.signal(key, session.generation, session.round, SignalKind::OfferRequest);
        }
        session.round = session.round.saturating_add(1);
        session.described = false;
        session.describing += 1;
        let connection = connection_id(key, session);
        self.command(LinkCommand::CreateOffer { connection, ice_restart: true });
    }

    fn command(&mut self, command: LinkCommand) {
        self.actions.push_back(Action::Command(command));
    }

    fn signal(&mut self, key: &Key, generation: u64, round: u32, kind: SignalKind) {
        self.actions.push_back(Action::Signal { to: key.0, purpose: key.1, generation, round, kind });
    }

    fn close(&mut self, key: &Key, session: &mut Session) {
        if session.is_open() {
            let connection = connection_id(key, session);
            self.command(LinkCommand::Close(connection));
            if session.is_up() {
                self.actions.push_back(Action::Down(connection));
            }
        }
        session.state = State::Idle;
        session.expected = None;
        if key.1 == Purpose::Control {
            self.ready.remove(&key.0);
            self.with_session((key.0, Purpose::Bulk), |this, bulk| {
                this.close(&(key.0, Purpose::Bulk), bulk);
                bulk.failures = 0;
            });
        }
    }

    /// Closes the connection, and retries after a backoff if it is still wanted.
    fn fail(&mut self, now: Now, key: &Key, session: &mut Session) {
        self.close(key, session);
        let wait = BACKOFF_MIN.saturating_mul(1 << session.failures.min(5)).min(BACKOFF_MAX);
        session.failures = session.failures.saturating_add(1);
        session.state = State::Backoff { until: now.time.after(wait) };
        self.reconcile_session(now, key, session);
    }

    /// Runs `change` on one session, if there is one.
    fn with_session(&mut self, key: Key, change: impl FnOnce(&mut Negotiation, &mut Session)) {
        if let Some(mut session) = self.sessions.remove(&key) {
            change(self, &mut session);
            self.sessions.insert(key, session);
        }
    }

    /// Runs `change` on this connection's session, unless that attempt has ended.
    fn with_connection(&mut self, connection: ConnectionId, change: impl FnOnce(&mut Negotiation, &Key, &mut Session)) {
        let key = (connection.device, connection.purpose);
        self.with_session(key, |this, session| {
            if session.generation == connection.generation && session.is_open() {
                change(this, &key, session);
            }
        });
    }

    pub(crate) fn handle_local_description(&mut self, connection: ConnectionId, sdp: String) {
        self.with_connection(connection, |this, key, session| {
            session.describing = session.describing.saturating_sub(1);
            if session.describing > 0 {
                return;
            }
            let offers = session.role == Some(Role::Offers);
            let kind = if offers { SignalKind::Offer(sdp) } else { SignalKind::Answer(sdp) };
            this.signal(key, session.generation, session.round, kind);
        });
    }

    pub(crate) fn handle_local_candidate(&mut self, connection: ConnectionId, candidate: Option<Candidate>) {
        self.with_connection(connection, |this, key, session| {
            this.signal(key, session.generation, session.round, SignalKind::Candidate(candidate));
        });
    }

    pub(crate) fn handle_connected(&mut self, now: Now, connection: ConnectionId, remote: Fingerprint) {
        self.with_connection(connection, |this, key, session| {
            if session.expected != Some(remote) {
                this.actions.push_back(Action::Mismatch(key.0));
                return this.fail(now, key, session);
            }
            let was_up = session.is_up();
            session.state = State::Up { restart_at: None, restart_deadline: None };
            session.failures = 0;
            if !was_up {
                this.actions.push_back(Action::Up(connection));
            }
        });
        self.reconcile(now);
    }

    /// Records that a message arrived on the connection, which proves that its path works.
    pub(crate) fn handle_alive(&mut self, connection: ConnectionId) {
        self.with_connection(connection, |_, _, session| {
            if session.is_up() {
                session.state = State::Up { restart_at: None, restart_deadline: None };
            }
        });
    }

    pub(crate) fn handle_disconnected(&mut self, now: Now, connection: ConnectionId) {
        self.with_connection(connection, |_, _, session| {
            if let State::Up { restart_at: at @ None, restart_deadline: None } = &mut session.state {
                *at = Some(now.time.after(DISCONNECTED_GRACE));
            }
        });
    }

    /// Handles a connection that failed, was closed by the other side, or had its description refused.
    pub(crate) fn handle_closed(&mut self, now: Now, connection: ConnectionId) {
        self.with_connection(connection, |this, key, session| this.fail(now, key, session));
        self.reconcile(now);
    }

    pub(crate) fn handle_network_changed(&mut self, now: Now) {
        for key in self.sessions.keys().copied().collect::<Vec<_>>() {
            self.with_session(key, |this, session| match session.state {
                State::Up { .. } => this.restart_early(now, &key, session),
                State::Backoff { .. } => session.state = State::Backoff { until: now.time },
                _ => {}
            });
        }
    }

    pub(crate) fn handle_timeout(&mut self, now: Now) {
        for key in self.sessions.keys().copied().collect::<Vec<_>>() {
            self.with_session(key, |this, session| {
                if session.deadline().is_none_or(|deadline| deadline > now.time) {
                    return;
                }
                match session.state {
                    State::Idle => {}
                    State::Waiting { .. } => {
                        let above = session.generation.saturating_add(1);
                        this.signal(&key, above, 0, SignalKind::OfferRequest);
                        let wait = REQUEST_OFFER_EVERY.saturating_mul(1 << session.failures.min(3)).min(BACKOFF_MAX);
                        session.failures = session.failures.saturating_add(1);
                        session.state = State::Waiting { ask_at: now.time.after(wait) };
                    }
                    State::Offering { .. } | State::Connecting { .. } => this.fail(now, &key, session),
                    State::Up { restart_deadline: Some(deadline), .. } if deadline <= now.time => {
                        this.fail(now, &key, session);
                    }
                    State::Up { .. } => this.restart(now, &key, session),
                    State::Backoff { .. } => {
                        session.state = State::Idle;
                        this.reconcile_session(now, &key, session);
                    }
                }
            });
        }
        self.reconcile(now);
    }

    /// Handles a signal that is already checked: signed, addressed to us, not replayed, and from a device that we may
    /// link to.
    pub(crate) fn handle_signal(&mut self, now: Now, signal: Signal) {
        let key = (signal.from, signal.purpose);
        let mut session = self.sessions.remove(&key).unwrap_or_else(Session::new);
        match signal.kind {
            SignalKind::Offer(ref sdp) => self.accept_offer(now, &key, &mut session, &signal, sdp),
            SignalKind::Answer(ref sdp) => self.accept_answer(now, &key, &mut session, &signal, sdp),
            SignalKind::Candidate(ref candidate) => {
                let (theirs, ours) = ((signal.generation, signal.round), (session.generation, session.round));
                if candidate.as_ref().is_some_and(|candidate| !is_acceptable_candidate(&candidate.candidate)) {
                    // Ignore a candidate whose address no device can have.
                } else if theirs == ours && session.is_open() && session.described {
                    self.add_candidate(&key, &mut session, candidate.clone());
                } else if theirs > ours || (theirs == ours && session.is_open()) {
                    if session.early.len() == CANDIDATES_MAX {
                        session.early.remove(0);
                    }
                    session.early.push((signal.generation, signal.round, candidate.clone()));
                }
            }
            SignalKind::OfferRequest => self.handle_offer_request(now, &key, &mut session, &signal),
        }
        self.sessions.insert(key, session);
    }

    fn accept_offer(&mut self, now: Now, key: &Key, session: &mut Session, signal: &Signal, sdp: &str) {
        if signal.round > 0 {
            return self.accept_restart(now, key, session, signal, sdp);
        }
        let glare =
            matches!(session.state, State::Offering { .. }) && PresenceEpoch(signal.from_epoch) <= session.remote_epoch;
        if glare && self.me > key.0 {
            return; // Our offer wins; the other side drops its own when it sees ours.
        }
        let newer = signal.generation > session.generation || PresenceEpoch(signal.from_epoch) > session.remote_epoch;
        if !(newer || glare || !session.is_open()) {
            return;
        }
        let Some(fingerprint) = fingerprint_of_sdp(sdp) else { return };
        self.close(key, session);
        session.generation = signal.generation;
        session.round = 0;
        session.remote_epoch = session.remote_epoch.max(PresenceEpoch(signal.from_epoch));
        session.role = Some(Role::Answers);
        session.expected = Some(fingerprint);
        session.state = State::Connecting { deadline: now.time.after(CONNECT_TIMEOUT) };
        session.describing = 1;
        let connection = connection_id(key, session);
        let sdp = take_candidates(session, sdp);
        self.command(LinkCommand::AcceptOffer { connection, sdp });
        self.release_candidates(key, session);
    }

    /// Handles an ICE restart offer for the current connection. One for another connection is ignored.
    fn accept_restart(&mut self, now: Now, key: &Key, session: &mut Session, signal: &Signal, sdp: &str) {
        if !session.is_open() {
            // The other side was asleep and does not know that this end closed, so request a new connection.
            return self.signal(key, signal.generation.saturating_add(1), 0, SignalKind::OfferRequest);
        }
        let fits = session.generation == signal.generation
            && session.role == Some(Role::Answers)
            && signal.round > session.round;
        let Some(fingerprint) = fingerprint_of_sdp(sdp).filter(|_| fits) else { return };
        if session.expected != Some(fingerprint) {
            // An ICE restart keeps the certificate; a different one means a different connection.
            return self.fail(now, key, session);
        }
        session.round = signal.round;
        session.describing += 1;
        if session.is_up() {
            let deadline = now.time.after(RESTART_TIMEOUT);
            session.state = State::Up { restart_at: None, restart_deadline: Some(deadline) };
            self.actions.push_back(Action::Probe(connection_id(key, session)));
        }
        let connection = connection_id(key, session);
        let sdp = take_candidates(session, sdp);
        self.command(LinkCommand::AcceptOffer { connection, sdp });
        self.release_candidates(key, session);
    }

    fn accept_answer(&mut self, now: Now, key: &Key, session: &mut Session, signal: &Signal, sdp: &str) {
        let current = session.generation == signal.generation && session.round == signal.round && !session.described;
        if !current || !session.is_open() {
            return;
        }
        let Some(fingerprint) = fingerprint_of_sdp(sdp) else { return self.fail(now, key, session) };
        match session.state {
            State::Offering { .. } => {
                session.expected = Some(fingerprint);
                session.state = State::Connecting { deadline: now.time.after(CONNECT_TIMEOUT) };
            }
            _ if session.expected != Some(fingerprint) => return self.fail(now, key, session),
            _ => {}
        }
        let connection = connection_id(key, session);
        let sdp = take_candidates(session, sdp);
        self.command(LinkCommand::AcceptAnswer { connection, sdp });
        self.release_candidates(key, session);
    }

    /// Passes a remote candidate to the driver, unless the cap is reached.
    fn add_candidate(&mut self, key: &Key, session: &mut Session, candidate: Option<Candidate>) {
        if session.candidates < CANDIDATES_MAX && !session.trickled.contains(&candidate) {
            session.trickled.push(candidate.clone());
            session.candidates += 1;
            self.command(LinkCommand::AddCandidate { connection: connection_id(key, session), candidate });
        }
    }

    fn release_candidates(&mut self, key: &Key, session: &mut Session) {
        session.described = true;
        let current = (session.generation, session.round);
        for (generation, round, candidate) in std::mem::take(&mut session.early) {
            if (generation, round) == current {
                self.add_candidate(key, session, candidate);
            } else if (generation, round) > current {
                session.early.push((generation, round, candidate));
            }
        }
    }

    /// Handles the answering side's request for an offer. Either that side has no working connection with a generation
    /// number below the request's, or the current connection has lost its path.
    fn handle_offer_request(&mut self, now: Now, key: &Key, session: &mut Session, signal: &Signal) {
        let has_restarted = PresenceEpoch(signal.from_epoch) > session.remote_epoch;
        let gone = has_restarted || signal.generation > session.generation;
        match session.state {
            State::Up { restart_deadline, .. } if signal.generation == session.generation => {
                let is_answered = signal.round < session.round && session.described;
                if restart_deadline.is_none() && session.role == Some(Role::Offers) && !is_answered {
                    self.restart_early(now, key, session);
                }
            }
            // Either the offer request is stale, or the other side dropped the connection while this device slept.
            // Probe the connection to find out.
            State::Up { restart_at: None, restart_deadline: None } if !gone => {
                session.state =
                    State::Up { restart_at: Some(now.time.after(DISCONNECTED_GRACE)), restart_deadline: None };
                self.actions.push_back(Action::Probe(connection_id(key, session)));
            }
            State::Up { .. } | State::Connecting { .. } | State::Offering { .. } if !gone => {}
            // Repeated requests must not make us open connections faster than the minimum backoff.
            State::Backoff { until } if !has_restarted => {
                session.state = State::Backoff { until: until.min(now.time.after(BACKOFF_MIN)) };
                session.generation = session.generation.max(signal.generation.saturating_sub(1));
            }
            _ => {
                let known = self.wanted.contains_key(&key.0) || session.is_up() || self.ready.contains_key(&key.0);
                self.close(key, session);
                session.remote_epoch = session.remote_epoch.max(PresenceEpoch(signal.from_epoch));
                session.generation = session.generation.max(signal.generation.saturating_sub(1));
                session.role = Some(Role::Offers);
                if known && self.can_signal(key) {
                    self.offer(now, key, session);
                }
            }
        }
    }
}

/// Filters the ICE candidates in the remote description of a new offer/answer round, and restarts the session's
/// candidate count.
fn take_candidates(session: &mut Session, sdp: &str) -> String {
    let (sdp, candidates) = filter_candidates(sdp);
    session.candidates = candidates;
    session.trickled.clear();
    sdp.into_owned()
}

fn connection_id(key: &Key, session: &Session) -> ConnectionId {
    ConnectionId { device: key.0, purpose: key.1, generation: session.generation }
}

#[cfg(test)]
mod tests;
