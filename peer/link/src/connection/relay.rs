//! A TURN client (RFC 8656): one allocation, over UDP or a stream.
//!
//! Each peer address gets a channel, whose binding also installs the permission. So a refusal concerns one peer only.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use rtc_stun::attributes::{
    ATTR_ALTERNATE_DOMAIN, ATTR_CHANNEL_NUMBER, ATTR_DATA, ATTR_LIFETIME, ATTR_NONCE, ATTR_REALM,
    ATTR_REQUESTED_TRANSPORT, ATTR_USERNAME, ATTR_XOR_PEER_ADDRESS, ATTR_XOR_RELAYED_ADDRESS,
};
use rtc_stun::message::{
    CLASS_ERROR_RESPONSE, CLASS_INDICATION, CLASS_REQUEST, CLASS_SUCCESS_RESPONSE, METHOD_ALLOCATE,
    METHOD_CHANNEL_BIND, METHOD_DATA, METHOD_REFRESH, TransactionId,
};

use super::io::{ServerId, Via};
use super::stun::{Stun, long_term_key};
use crate::servers::IceServer;

/// The interval for refreshing the allocation and the channels in use. A permission lasts five minutes.
const REFRESH_INTERVAL: Duration = Duration::from_secs(120);
const LIFETIME_SECONDS: u32 = 600;
/// The pause after a refresh or a binding has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// The wait for the first answer. It doubles with each attempt, so a request fails after 12.6 s.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(200);
const ATTEMPTS_MAX: u32 = 6;
/// How often one request is repeated with a new nonce.
const CHALLENGES_MAX: u32 = 3;
/// The longest realm or nonce (RFC 8489, sections 14.9 and 14.10).
const CHALLENGE_BYTES_MAX: usize = 763;
const FIRST_CHANNEL: u16 = 0x4000;
const CHANNELS_MAX: usize = 128;
/// The datagrams that may wait for a channel's binding.
const HELD_DATAGRAMS_MAX: usize = 4;
const TRANSPORT_UDP: [u8; 4] = [17, 0, 0, 0];

const TRY_ALTERNATE: u16 = 300;
const UNAUTHENTICATED: u16 = 401;
const FORBIDDEN: u16 = 403;
const ALLOCATION_MISMATCH: u16 = 437;
const STALE_NONCE: u16 = 438;
const QUOTA_REACHED: u16 = 486;
const INSUFFICIENT_CAPACITY: u16 = 508;

pub(super) struct Relay {
    pub(super) server: ServerId,
    pub(super) via: Via,
    /// The relayed address, from its grant until its release.
    pub(super) address: Option<SocketAddr>,
    account: IceServer,
    challenge: Option<Challenge>,
    transactions: Vec<Transaction>,
    refresh_at: Option<Instant>,
    is_released: bool,
    /// In the order of their numbers. A server refuses a second number for a peer, so none is ever removed.
    channels: Vec<Channel>,
    pub(super) events: VecDeque<RelayEvent>,
    pub(super) datagrams: VecDeque<Vec<u8>>,
}

/// All but `Allocated` are a relay's last event.
pub(super) enum RelayEvent {
    Allocated(SocketAddr),
    /// The server names another one, and perhaps the name in that one's certificate.
    Redirected(SocketAddr, Option<String>),
    Failed(String),
    Released,
}

struct Challenge {
    realm: Vec<u8>,
    nonce: Vec<u8>,
    key: Vec<u8>,
}

#[derive(Clone, Copy, PartialEq)]
enum Operation {
    Allocate,
    Refresh,
    Bind(usize),
    Release,
}

struct Transaction {
    operation: Operation,
    id: TransactionId,
    request: Vec<u8>,
    attempts: u32,
    challenges: u32,
    due: Instant,
}

struct Channel {
    peer: SocketAddr,
    is_bound: bool,
    /// Whether anything was sent since the last binding. Other channels are left to expire.
    is_used: bool,
    /// When to bind it, if it is used. `None` while a request is open, and after a refusal.
    bind_at: Option<Instant>,
    held: Vec<Vec<u8>>,
}

impl Relay {
    /// Requests an allocation.
    pub(super) fn allocate(now: Instant, server: ServerId, via: Via, account: IceServer) -> Relay {
        let mut relay = Relay {
            server,
            via,
            address: None,
            account,
            challenge: None,
            transactions: Vec::new(),
            refresh_at: None,
            is_released: false,
            channels: Vec::new(),
            events: VecDeque::new(),
            datagrams: VecDeque::new(),
        };
        relay.request(now, Operation::Allocate, 0);
        relay
    }

    pub(super) fn has_answered(&self) -> bool {
        self.challenge.is_some() || self.address.is_some()
    }

    /// Asks the server to delete the allocation, including one whose grant is still on its way.
    pub(super) fn release(&mut self, now: Instant) {
        if std::mem::replace(&mut self.is_released, true) {
            return;
        }
        self.transactions.clear();
        self.channels.clear();
        self.events.clear();
        if self.has_answered() {
            self.request(now, Operation::Release, 0);
        } else {
            self.events.push_back(RelayEvent::Released);
        }
        (self.address, self.refresh_at) = (None, None);
    }

    fn request(&mut self, now: Instant, operation: Operation, challenges: u32) {
        let id = TransactionId::new();
        let start = |method| Stun::new(method, CLASS_REQUEST, id);
        let mut message = match operation {
            Operation::Allocate => start(METHOD_ALLOCATE).with(ATTR_REQUESTED_TRANSPORT, TRANSPORT_UDP),
            Operation::Refresh => start(METHOD_REFRESH).with(ATTR_LIFETIME, LIFETIME_SECONDS.to_be_bytes()),
            Operation::Release => start(METHOD_REFRESH).with(ATTR_LIFETIME, [0; 4]),
            Operation::Bind(index) => start(METHOD_CHANNEL_BIND)
                .with(ATTR_CHANNEL_NUMBER, [channel_number(index), [0; 2]].as_flattened())
                .with_address(ATTR_XOR_PEER_ADDRESS, self.channels[index].peer),
        };
        if let Some(Challenge { realm, nonce, key }) = &self.challenge {
            message = message.with(ATTR_USERNAME, &self.account.user);
            message = message.with(ATTR_REALM, realm).with(ATTR_NONCE, nonce).signed(key);
        }
        let (request, due) = (message.encode(), now + REQUEST_TIMEOUT);
        self.datagrams.push_back(request.clone());
        self.transactions.push(Transaction { operation, id, request, attempts: 1, challenges, due });
    }

    /// Sends a datagram to a peer. The first ones wait for `advance` to bind a channel.
    pub(super) fn send(&mut self, now: Instant, peer: SocketAddr, datagram: &[u8]) {
        let index = self.channels.iter().position(|channel| channel.peer == peer).unwrap_or(self.channels.len());
        if index == self.channels.len() && index < CHANNELS_MAX {
            self.channels.push(Channel { peer, is_bound: false, is_used: true, bind_at: Some(now), held: Vec::new() });
        }
        let (Some(channel), Ok(length)) = (self.channels.get_mut(index), u16::try_from(datagram.len())) else { return };
        let framed = [&channel_number(index)[..], &length.to_be_bytes(), datagram].concat();
        channel.is_used = true;
        if channel.is_bound {
            self.datagrams.push_back(framed);
        } else if channel.held.len() < HELD_DATAGRAMS_MAX {
            channel.held.push(framed);
        }
    }

    /// Handles a message of the server. If it carries a peer's datagram, returns that peer and the datagram.
    pub(super) fn handle_datagram(&mut self, now: Instant, datagram: &[u8]) -> Option<(SocketAddr, Vec<u8>)> {
        let (head, rest) = datagram.split_first_chunk::<4>()?;
        if let Some(index) = u16::from_be_bytes([head[0], head[1]]).checked_sub(FIRST_CHANNEL) {
            let payload = rest.get(..usize::from(u16::from_be_bytes([head[2], head[3]])))?;
            return Some((self.channels.get(usize::from(index))?.peer, payload.to_vec()));
        }
        let message = Stun::parse(datagram)?;
        if message.kind() == (METHOD_DATA, CLASS_INDICATION) {
            return Some((message.address(ATTR_XOR_PEER_ADDRESS)?, message.get(ATTR_DATA)?.to_vec()));
        }
        let index = self.transactions.iter().position(|it| it.id == message.id())?;
        match message.kind().1 {
            CLASS_SUCCESS_RESPONSE => {
                let message = if let Some(it) = &self.challenge { message.verified(&it.key)? } else { message };
                let operation = self.transactions.swap_remove(index).operation;
                self.handle_success(now, operation, &message);
            }
            CLASS_ERROR_RESPONSE => {
                let transaction = self.transactions.swap_remove(index);
                self.handle_error(now, &transaction, &message);
            }
            _ => {}
        }
        None
    }

    fn handle_success(&mut self, now: Instant, operation: Operation, message: &Stun) {
        match operation {
            Operation::Allocate | Operation::Refresh => {
                let seconds = message.array(ATTR_LIFETIME).map_or(LIFETIME_SECONDS, u32::from_be_bytes);
                let half_life = Duration::from_secs(seconds.into()) / 2;
                self.refresh_at = Some(now + half_life.clamp(RETRY_PAUSE, REFRESH_INTERVAL));
                if operation == Operation::Allocate {
                    self.address = message.address(ATTR_XOR_RELAYED_ADDRESS);
                    let failure = || RelayEvent::Failed("its answer has no relayed address".into());
                    self.events.push_back(self.address.map_or_else(failure, RelayEvent::Allocated));
                }
            }
            Operation::Bind(index) => {
                let channel = &mut self.channels[index];
                (channel.is_bound, channel.is_used, channel.bind_at) = (true, false, Some(now + REFRESH_INTERVAL));
                self.datagrams.extend(channel.held.drain(..));
            }
            Operation::Release => self.events.push_back(RelayEvent::Released),
        }
    }

    fn handle_error(&mut self, now: Instant, transaction: &Transaction, message: &Stun) {
        let (&Transaction { operation, challenges, .. }, code) = (transaction, message.error());
        let may_repeat = match code {
            Some(UNAUTHENTICATED) => challenges == 0,
            Some(STALE_NONCE) => challenges < CHALLENGES_MAX,
            _ => false,
        };
        if may_repeat && let Some(challenge) = self.read_challenge(message) {
            self.challenge = Some(challenge);
            self.request(now, operation, challenges + 1);
        } else if (operation, code) == (Operation::Allocate, Some(TRY_ALTERNATE))
            && let Some(server) = message.alternate_server()
        {
            let name = message.get(ATTR_ALTERNATE_DOMAIN).and_then(|name| String::from_utf8(name.to_vec()).ok());
            self.events.push_back(RelayEvent::Redirected(server, name));
        } else {
            self.handle_failure(now, operation, code);
        }
    }

    fn read_challenge(&self, message: &Stun) -> Option<Challenge> {
        let read = |name| message.get(name).filter(|value| value.len() <= CHALLENGE_BYTES_MAX).map(<[u8]>::to_vec);
        let realm = read(ATTR_REALM).or_else(|| Some(self.challenge.as_ref()?.realm.clone()))?;
        let key = long_term_key(&self.account.user, &realm, &self.account.credential);
        Some(Challenge { realm, nonce: read(ATTR_NONCE)?, key })
    }

    /// Handles a request that got this error, or no answer.
    fn handle_failure(&mut self, now: Instant, operation: Operation, code: Option<u16>) {
        match (operation, code) {
            (Operation::Release, _) => self.events.push_back(RelayEvent::Released),
            (Operation::Allocate, _) | (Operation::Refresh, Some(ALLOCATION_MISMATCH)) => {
                self.events.push_back(RelayEvent::Failed(describe_failure(code)));
            }
            (Operation::Refresh, _) => self.refresh_at = Some(now + RETRY_PAUSE),
            (Operation::Bind(index), _) => {
                let channel = &mut self.channels[index];
                tracing::debug!(code, peer = %channel.peer, "a TURN server bound no channel");
                (channel.is_used, channel.bind_at) = (false, (code != Some(FORBIDDEN)).then_some(now + RETRY_PAUSE));
            }
        }
    }

    /// Sends the requests that are due.
    pub(super) fn advance(&mut self, now: Instant) {
        while let Some(index) = self.transactions.iter().position(|it| it.due <= now && it.attempts == ATTEMPTS_MAX) {
            let operation = self.transactions.swap_remove(index).operation;
            self.handle_failure(now, operation, None);
        }
        for transaction in self.transactions.iter_mut().filter(|it| it.due <= now) {
            transaction.due = now + REQUEST_TIMEOUT * (1 << transaction.attempts);
            transaction.attempts += 1;
            if matches!(self.via, Via::Socket { .. }) {
                self.datagrams.push_back(transaction.request.clone());
            }
        }
        if self.refresh_at.take_if(|at| *at <= now).is_some() {
            self.request(now, Operation::Refresh, 0);
        }
        for index in 0..self.channels.len() {
            let channel = &mut self.channels[index];
            if channel.is_used && channel.bind_at.take_if(|at| *at <= now).is_some() {
                self.request(now, Operation::Bind(index), 0);
            }
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let bindings = self.channels.iter().filter(|channel| channel.is_used).filter_map(|channel| channel.bind_at);
        self.transactions.iter().map(|it| it.due).chain(bindings).chain(self.refresh_at).min()
    }
}

fn channel_number(index: usize) -> [u8; 2] {
    (FIRST_CHANNEL + index as u16).to_be_bytes()
}

fn describe_failure(code: Option<u16>) -> String {
    match code {
        None => "no answer".into(),
        Some(UNAUTHENTICATED) => "it refuses the credential".into(),
        Some(FORBIDDEN) => "it does not relay for this device".into(),
        Some(QUOTA_REACHED) => "the quota of connections there is used up".into(),
        Some(INSUFFICIENT_CAPACITY) => "it is full".into(),
        Some(code) => format!("it answers with TURN error {code}"),
    }
}
