//! A STUN and TURN server that relays between its own allocations, and enforces nonces and lifetimes.

use rtc_stun::attributes::*;
use rtc_stun::message::*;

use super::*;
use crate::connection::stun::{Stun, long_term_key};

pub(super) const NAME: &str = "relay.example";
pub(super) const ALTERNATE: [u8; 4] = [203, 0, 113, 9];
const LIFETIME: Duration = Duration::from_secs(600);
const PERMISSION_LIFETIME: Duration = Duration::from_secs(300);

pub(super) fn addresses() -> [SocketAddr; 2] {
    ["203.0.113.1:3478", "[2001:db8::1]:3478"].map(|address| address.parse().unwrap())
}

pub(super) fn accounts(password: &str) -> Vec<IceServer> {
    let urls = vec![format!("turn:{NAME}"), format!("turn:{NAME}?transport=tcp"), format!("turns:{NAME}")];
    vec![IceServer::new(urls, "ann".into(), password.into()).unwrap()]
}

/// An end's index, and its way to the server.
type Client = (usize, Via);

#[derive(Default)]
pub(super) struct TurnServer {
    /// Whether relayed addresses look public, so that clients ask for peers that are refused.
    pub(super) looks_public: bool,
    pub(super) redirects_to: Option<[u8; 4]>,
    pub(super) nonce: u8,
    pub(super) allocations: Vec<Allocation>,
    pub(super) granted: u8,
    pub(super) errors: BTreeSet<u16>,
}

pub(super) struct Allocation {
    client: Client,
    address: SocketAddr,
    expires_at: Instant,
    /// Each with its peer, and the end of its permission.
    channels: Vec<([u8; 2], SocketAddr, Instant)>,
}

impl TurnServer {
    pub(super) fn handle(
        &mut self,
        now: Instant,
        from: Client,
        at: SocketAddr,
        bytes: &[u8],
    ) -> Option<(Client, Vec<u8>)> {
        self.allocations.retain(|it| now < it.expires_at);
        let Some(request) = Stun::parse(bytes) else {
            let source = self.allocations.iter().find(|it| it.client == from)?;
            let (_, peer, _) = source.channels.iter().find(|it| it.0 == bytes[..2])?;
            let target = self.allocations.iter().find(|it| it.address == *peer)?;
            let (number, ..) = target.channels.iter().find(|it| it.1 == source.address && now < it.2)?;
            return Some((target.client, [number, &bytes[2..]].concat()));
        };
        let (method, id, key) = (request.kind().0, request.id(), long_term_key("ann", b"realm", "secret"));
        if let (METHOD_BINDING, Via::Socket { local, .. }) = (method, from.1) {
            let mapped = if local.is_ipv4() { ([203, 0, 113, 5], local.port()).into() } else { local };
            return Some((from, rockpool_proto::stun::answer(bytes, mapped)?));
        }
        let outcome = match request.verified(&key) {
            None => Err(401),
            Some(request) if request.array(ATTR_NONCE) != Some([self.nonce]) => Err(438),
            Some(_) if self.redirects_to.is_some() && at != SocketAddr::from((ALTERNATE, 3478)) => Err(300),
            Some(request) => self.execute(now, from, &request),
        };
        let answer = outcome.map(|answer| answer.signed(key)).unwrap_or_else(|code| {
            self.errors.insert(code);
            let alternate = [[0, 1, 0x0d, 0x96], self.redirects_to.unwrap_or_default()].concat();
            let error = Stun::new(method, CLASS_ERROR_RESPONSE, id).with_error(code);
            error.with(ATTR_REALM, "realm").with(ATTR_NONCE, [self.nonce]).with(ATTR_ALTERNATE_SERVER, alternate)
        });
        Some((from, answer.encode()))
    }

    fn execute(&mut self, now: Instant, client: Client, request: &Stun) -> Result<Stun, u16> {
        let (method, network) = (request.kind().0, if self.looks_public { 198 } else { 240 });
        if method == METHOD_ALLOCATE && self.allocations.iter().all(|it| it.client != client) {
            self.granted += 1;
            let address = ([network, 18, 0, self.granted], 9).into();
            self.allocations.push(Allocation { client, address, expires_at: now + LIFETIME, channels: Vec::new() });
        }
        let peer = request.address(ATTR_XOR_PEER_ADDRESS);
        let peer = peer.filter(|peer| self.allocations.iter().any(|it| it.address == *peer));
        let index = self.allocations.iter().position(|it| it.client == client).ok_or(437_u16)?;
        let Allocation { address, expires_at, channels, .. } = &mut self.allocations[index];
        let answer = Stun::new(method, CLASS_SUCCESS_RESPONSE, request.id());
        match method {
            METHOD_ALLOCATE => return Ok(answer.with_address(ATTR_XOR_RELAYED_ADDRESS, *address)),
            METHOD_REFRESH if request.array(ATTR_LIFETIME) == Some([0; 4]) => drop(self.allocations.remove(index)),
            METHOD_REFRESH => *expires_at = now + LIFETIME,
            _ => {
                let (peer, [number @ .., _, _]) =
                    (peer.ok_or(403_u16)?, request.array::<4>(ATTR_CHANNEL_NUMBER).unwrap());
                assert!(channels.iter().all(|it| (it.0 == number) == (it.1 == peer)), "a peer has one number");
                channels.push((number, peer, now + PERMISSION_LIFETIME));
            }
        }
        Ok(answer)
    }
}
