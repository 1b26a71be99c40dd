//! The table of allocations, and the requests that change it.
//!
//! TURN's permissions are not stored: a datagram passes if both allocations belong to one pool. The driver is asked
//! about each claim before its first allocation, and again every [`RECHECK_INTERVAL`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::time::Duration;

use rockpool_base::Time;
use rockpool_proto::{AccountId, NodeId, PoolId};
use rtc_stun::attributes::{
    ATTR_CHANNEL_NUMBER, ATTR_DATA, ATTR_ERROR_CODE, ATTR_LIFETIME, ATTR_NONCE, ATTR_REALM, ATTR_REQUESTED_TRANSPORT,
    ATTR_USERNAME, ATTR_XOR_PEER_ADDRESS, ATTR_XOR_RELAYED_ADDRESS, ATTR_XORMAPPED_ADDRESS,
};
use rtc_stun::error_code::{
    CODE_ALLOC_MISMATCH, CODE_ALLOC_QUOTA_REACHED, CODE_BAD_REQUEST, CODE_FORBIDDEN, CODE_INSUFFICIENT_CAPACITY,
    CODE_SERVER_ERROR, CODE_STALE_NONCE, CODE_UNAUTHORIZED, CODE_UNSUPPORTED_TRANS_PROTO, CODE_WRONG_CREDENTIALS,
    ErrorCode,
};
use rtc_stun::message::{
    CLASS_ERROR_RESPONSE, CLASS_INDICATION, CLASS_REQUEST, CLASS_SUCCESS_RESPONSE, METHOD_ALLOCATE, METHOD_BINDING,
    METHOD_CHANNEL_BIND, METHOD_CREATE_PERMISSION, METHOD_DATA, METHOD_REFRESH, METHOD_SEND, Method, TransactionId,
};

use crate::address::RelayedAddress;
use crate::credentials::{Claim, Keys};
use crate::quota::{Flow, Grant, Quotas};
use crate::wire::{self, IntegrityKey, Stun};

/// How long a revoked device, or a pool that has refused the relay, may still use it.
pub const RECHECK_INTERVAL: Duration = Duration::from_secs(10);
pub(crate) const LIFETIME_SECONDS: u32 = 600;
/// The ports of relayed addresses, which bound a node's allocations. Browsers refuse some lower ones.
const PORTS: RangeInclusive<u16> = 16_384..=u16::MAX;
/// A browser holds one allocation for each connection, TURN URL and network interface.
pub(crate) const ALLOCATIONS_PER_ACCOUNT_MAX: usize = 512;
const CHANNELS_PER_ALLOCATION_MAX: usize = 32;
const PROTOCOL_UDP: u8 = 17;
/// What each datagram is charged beyond its data, for its headers.
const DATAGRAM_OVERHEAD_BYTES: usize = 32;

/// The way to one client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Client {
    /// `local` is the address that the client sends to, where the system tells it.
    Udp {
        remote: SocketAddr,
        local: Option<IpAddr>,
    },
    Stream {
        remote: SocketAddr,
        id: u64,
    },
}

impl Client {
    pub fn remote(self) -> SocketAddr {
        let (Client::Udp { remote, .. } | Client::Stream { remote, .. }) = self;
        remote
    }
}

/// A datagram on its way between two allocations.
#[derive(Debug, PartialEq, Eq)]
pub struct Datagram<Data> {
    pub pool: PoolId,
    pub from: RelayedAddress,
    pub to: RelayedAddress,
    pub data: Data,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Output {
    Send(Client, Vec<u8>),
    /// To be passed to [`TurnServer::deliver`] on the node of its destination.
    Forward(Datagram<Vec<u8>>),
    /// Must be answered by [`TurnServer::handle_verdict`].
    Authorize(Claim),
}

#[derive(Clone, Copy, Debug)]
pub enum Verdict {
    Granted(Grant),
    Refused,
    /// The database did not answer. Links that exist go on.
    Unknown,
}

pub struct TurnServer {
    node: NodeId,
    keys: Keys,
    allocations: BTreeMap<Client, Allocation>,
    by_port: BTreeMap<u16, Client>,
    next_port: u16,
    users: BTreeMap<Claim, User>,
    counts: BTreeMap<AccountId, usize>,
    quotas: Quotas,
    next_sweep: Time,
    indications: u64,
    outputs: VecDeque<Output>,
}

struct Allocation {
    claim: Claim,
    key: IntegrityKey,
    port: u16,
    /// The Allocate request, whose retransmissions get the same response.
    request: TransactionId,
    /// `None` until that request is answered.
    grant: Option<Grant>,
    expires: Time,
    channels: Vec<(u16, RelayedAddress)>,
    flow: Flow,
}

/// A claim that has allocations, or is being checked.
#[derive(Default)]
struct User {
    clients: BTreeSet<Client>,
    grant: Option<Grant>,
    is_being_checked: bool,
}

impl TurnServer {
    pub fn new(node: NodeId, keys: Keys) -> Self {
        Self {
            node,
            keys,
            allocations: BTreeMap::new(),
            by_port: BTreeMap::new(),
            next_port: *PORTS.start(),
            users: BTreeMap::new(),
            counts: BTreeMap::new(),
            quotas: Quotas::default(),
            next_sweep: Time::default(),
            indications: 0,
            outputs: VecDeque::new(),
        }
    }

    pub fn handle_packet(&mut self, now: Time, client: Client, packet: &[u8]) {
        if packet.len() > wire::PACKET_BYTES_MAX {
            return;
        }
        if let Some((channel, data)) = wire::decode_channel_data(packet) {
            let channels = self.allocations.get(&client).map_or(&[][..], |it| &it.channels);
            if let Some(&(_, to)) = channels.iter().find(|(bound, _)| *bound == channel) {
                self.relay(now, client, to, data);
            }
            return;
        }
        let Some(message) = Stun::decode(packet) else { return };
        match (message.kind().class, message.kind().method) {
            (CLASS_INDICATION, METHOD_SEND) => {
                if let (Ok(to), Some(data)) = (peer_of(&message), message.get(ATTR_DATA)) {
                    self.relay(now, client, to, data);
                }
            }
            (CLASS_REQUEST, METHOD_BINDING) => {
                let response = rockpool_proto::stun::answer(packet, client.remote());
                self.outputs.extend(response.map(|response| Output::Send(client, response)));
            }
            (CLASS_REQUEST, _) => self.handle_request(now, client, message),
            _ => {}
        }
    }

    /// Passes a datagram to its allocation on this node.
    pub fn deliver(&mut self, Datagram { pool, from, to, data }: Datagram<&[u8]>) {
        let Some(&client) = self.by_port.get(&to.port) else { return };
        let allocation = &self.allocations[&client];
        if allocation.claim.pool != Some(pool) || allocation.grant.is_none() || data.len() > wire::PACKET_BYTES_MAX {
            return;
        }
        let packet = match allocation.channels.iter().find(|(_, peer)| *peer == from) {
            Some(&(channel, _)) => wire::encode_channel_data(channel, data),
            None => {
                self.indications += 1;
                let mut id = TransactionId::default();
                id.0[4..].copy_from_slice(&self.indications.to_be_bytes());
                let indication = Stun::new(METHOD_DATA, CLASS_INDICATION, id);
                indication.with_address(ATTR_XOR_PEER_ADDRESS, from.to_socket()).with(ATTR_DATA, data).encode()
            }
        };
        self.outputs.push_back(Output::Send(client, packet));
    }

    pub fn handle_verdict(&mut self, claim: Claim, verdict: Verdict) {
        let Some(user) = self.users.get_mut(&claim) else { return };
        user.is_being_checked = false;
        let outcome = match verdict {
            Verdict::Granted(grant) => Ok(grant),
            Verdict::Refused => Err(CODE_FORBIDDEN),
            Verdict::Unknown => user.grant.ok_or(CODE_SERVER_ERROR),
        };
        user.grant = outcome.ok();
        for client in user.clients.clone() {
            self.settle(client, outcome);
        }
    }

    /// Deletes a client's allocation, as when its stream has ended.
    pub fn release(&mut self, client: Client) {
        let Some(allocation) = self.allocations.remove(&client) else { return };
        self.by_port.remove(&allocation.port);
        if let Some(user) = self.users.get_mut(&allocation.claim) {
            user.clients.remove(&client);
        }
        if let Some(count) = allocation.grant.and_then(|grant| self.counts.get_mut(&grant.account)) {
            *count -= 1;
        }
    }

    pub fn handle_timeout(&mut self, now: Time) {
        if now < self.next_sweep {
            return;
        }
        self.next_sweep = now.after(RECHECK_INTERVAL);
        let expired = self.allocations.iter().filter(|(_, it)| it.expires <= now).map(|(client, _)| *client);
        Vec::from_iter(expired).into_iter().for_each(|client| self.release(client));
        self.counts.retain(|_, count| *count > 0);
        self.quotas.forget_unused(now);
        self.users.retain(|_, user| !user.clients.is_empty() || user.is_being_checked);
        for (claim, user) in self.users.iter_mut().filter(|(_, user)| !user.is_being_checked) {
            user.is_being_checked = true;
            self.outputs.push_back(Output::Authorize(*claim));
        }
    }

    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    pub fn poll_timeout(&self) -> Time {
        self.next_sweep
    }

    /// Returns the quotas, to which pipes are charged too.
    pub fn quotas(&mut self) -> &mut Quotas {
        &mut self.quotas
    }

    pub fn has_allocation(&self, client: Client) -> bool {
        self.allocations.get(&client).is_some_and(|allocation| allocation.grant.is_some())
    }

    pub fn allocation_count(&self) -> usize {
        self.allocations.len()
    }

    fn relay(&mut self, now: Time, client: Client, to: RelayedAddress, data: &[u8]) {
        let Some(allocation) = self.allocations.get_mut(&client) else { return };
        let (Some(grant), Some(pool)) = (&allocation.grant, allocation.claim.pool) else { return };
        if self.quotas.try_charge(now, grant, &mut allocation.flow, data.len() + DATAGRAM_OVERHEAD_BYTES).is_err() {
            return;
        }
        let from = RelayedAddress { node: self.node, port: allocation.port };
        if to.node == self.node {
            self.deliver(Datagram { pool, from, to, data });
        } else {
            self.outputs.push_back(Output::Forward(Datagram { pool, from, to, data: data.to_vec() }));
        }
    }

    fn handle_request(&mut self, now: Time, client: Client, mut request: Stun) {
        let (method, id, nonce) = (request.kind().method, request.id(), self.keys.nonce(client.remote()));
        let (claim, key) = match self.authenticate(&mut request, &nonce) {
            Ok(authenticated) => authenticated,
            Err(code) => {
                let challenge = error_response(method, id, code).with(ATTR_REALM, wire::REALM.as_bytes());
                return self
                    .outputs
                    .push_back(Output::Send(client, challenge.with(ATTR_NONCE, nonce.as_bytes()).encode()));
            }
        };
        let outcome = match method {
            METHOD_ALLOCATE => self.allocate(now, client, &request, claim, &key),
            _ => self.change_allocation(now, client, &request, claim).map(Some),
        };
        let response = outcome.unwrap_or_else(|code| Some(error_response(method, id, code)));
        self.outputs.extend(response.map(|response| Output::Send(client, response.encode_signed(&key))));
    }

    fn authenticate(&self, request: &mut Stun, nonce: &str) -> Result<(Claim, IntegrityKey), ErrorCode> {
        let user = request.get(ATTR_USERNAME).and_then(|user| str::from_utf8(user).ok()).ok_or(CODE_UNAUTHORIZED)?;
        let claim = self.keys.open(user).ok_or(CODE_UNAUTHORIZED)?;
        let key = IntegrityKey::new(user, &self.keys.password(user));
        if !request.verify(&key) {
            return Err(CODE_UNAUTHORIZED);
        }
        if request.get(ATTR_NONCE) == Some(nonce.as_bytes()) { Ok((claim, key)) } else { Err(CODE_STALE_NONCE) }
    }

    /// Starts an allocation, which [`Self::settle`] answers. Returns a response only for a retransmission.
    fn allocate(
        &mut self,
        now: Time,
        client: Client,
        request: &Stun,
        claim: Claim,
        key: &IntegrityKey,
    ) -> Result<Option<Stun>, ErrorCode> {
        if let Some(known) = self.allocations.get(&client).filter(|it| it.request == request.id() && it.claim == claim)
        {
            return Ok(known.grant.map(|_| known.success_response(self.node, client)));
        }
        if request.get(ATTR_REQUESTED_TRANSPORT).ok_or(CODE_BAD_REQUEST)?.first() != Some(&PROTOCOL_UDP) {
            return Err(CODE_UNSUPPORTED_TRANS_PROTO);
        }
        // The nonce shows that the address is this client's now, as when a NAT has reused the port of a crashed one.
        self.release(client);
        let user = self.users.entry(claim).or_default();
        if user.clients.len() >= ALLOCATIONS_PER_ACCOUNT_MAX {
            return Err(CODE_ALLOC_QUOTA_REACHED);
        }
        if self.by_port.len() == PORTS.len() {
            return Err(CODE_INSUFFICIENT_CAPACITY);
        }
        let mut ports = (self.next_port..=*PORTS.end()).chain(PORTS);
        let port = ports.find(|port| !self.by_port.contains_key(port)).expect("not all ports are taken");
        self.next_port = port.checked_add(1).unwrap_or(*PORTS.start());
        self.by_port.insert(port, client);
        user.clients.insert(client);
        let (key, request, expires) = (key.clone(), request.id(), expiry(now));
        let (channels, flow) = Default::default();
        self.allocations.insert(client, Allocation { claim, key, port, request, grant: None, expires, channels, flow });
        if let Some(grant) = user.grant {
            self.settle(client, Ok(grant));
        } else if !std::mem::replace(&mut user.is_being_checked, true) {
            self.outputs.push_back(Output::Authorize(claim));
        }
        Ok(None)
    }

    /// Applies a claim's verdict to one of its allocations, and answers the Allocate request if it still waits.
    fn settle(&mut self, client: Client, mut outcome: Result<Grant, ErrorCode>) {
        let allocation = self.allocations.get_mut(&client).expect("a user's clients have allocations");
        if allocation.grant.is_none() {
            match outcome.map(|grant| self.counts.entry(grant.account).or_default()) {
                Ok(count) if *count < ALLOCATIONS_PER_ACCOUNT_MAX => *count += 1,
                Ok(_) => outcome = Err(CODE_ALLOC_QUOTA_REACHED),
                Err(_) => {}
            }
            let response = match outcome {
                Ok(_) => allocation.success_response(self.node, client),
                Err(code) => error_response(METHOD_ALLOCATE, allocation.request, code),
            };
            self.outputs.push_back(Output::Send(client, response.encode_signed(&allocation.key)));
        }
        match outcome {
            Ok(grant) => allocation.grant = Some(grant),
            Err(_) => self.release(client),
        }
    }

    fn change_allocation(
        &mut self,
        now: Time,
        client: Client,
        request: &Stun,
        claim: Claim,
    ) -> Result<Stun, ErrorCode> {
        let allocation = self.allocations.get_mut(&client).ok_or(CODE_ALLOC_MISMATCH)?;
        if allocation.claim != claim {
            return Err(CODE_WRONG_CREDENTIALS);
        }
        let success = Stun::new(request.kind().method, CLASS_SUCCESS_RESPONSE, request.id());
        match request.kind().method {
            METHOD_REFRESH if request.get(ATTR_LIFETIME) == Some(&[0; 4]) => {
                self.release(client);
                Ok(success.with(ATTR_LIFETIME, &[0; 4]))
            }
            METHOD_REFRESH => {
                allocation.expires = expiry(now);
                Ok(success.with(ATTR_LIFETIME, &LIFETIME_SECONDS.to_be_bytes()))
            }
            METHOD_CREATE_PERMISSION => peer_of(request).map(|_| success),
            METHOD_CHANNEL_BIND => allocation.bind_channel(request).map(|()| success),
            _ => Err(CODE_BAD_REQUEST),
        }
    }
}

impl Allocation {
    fn success_response(&self, node: NodeId, client: Client) -> Stun {
        Stun::new(METHOD_ALLOCATE, CLASS_SUCCESS_RESPONSE, self.request)
            .with_address(ATTR_XOR_RELAYED_ADDRESS, RelayedAddress { node, port: self.port }.to_socket())
            .with_address(ATTR_XORMAPPED_ADDRESS, client.remote())
            .with(ATTR_LIFETIME, &LIFETIME_SECONDS.to_be_bytes())
    }

    /// Binds a channel, in place of the one that was refreshed longest ago if there is no room.
    fn bind_channel(&mut self, request: &Stun) -> Result<(), ErrorCode> {
        let number = request.get(ATTR_CHANNEL_NUMBER).and_then(<[u8]>::first_chunk).copied().map(u16::from_be_bytes);
        let channel = number.filter(|channel| wire::CHANNELS.contains(channel)).ok_or(CODE_BAD_REQUEST)?;
        let peer = peer_of(request)?;
        self.channels.retain(|bound| bound.0 != channel && bound.1 != peer);
        self.channels.truncate(CHANNELS_PER_ALLOCATION_MAX - 1);
        self.channels.insert(0, (channel, peer));
        Ok(())
    }
}

fn expiry(now: Time) -> Time {
    now.after(Duration::from_secs(LIFETIME_SECONDS.into()))
}

fn peer_of(message: &Stun) -> Result<RelayedAddress, ErrorCode> {
    RelayedAddress::from_socket(message.address(ATTR_XOR_PEER_ADDRESS).ok_or(CODE_BAD_REQUEST)?).ok_or(CODE_FORBIDDEN)
}

/// Builds an error response. It has no reason phrase, so that it is of little use for amplification.
fn error_response(method: Method, id: TransactionId, ErrorCode(code): ErrorCode) -> Stun {
    Stun::new(method, CLASS_ERROR_RESPONSE, id).with(ATTR_ERROR_CODE, &[0, 0, (code / 100) as u8, (code % 100) as u8])
}
