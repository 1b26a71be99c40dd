mod histories;

use std::net::SocketAddr;
use std::time::Duration;

use rockpool_base::Time;
use rockpool_proto::{AccountId, NodeId, PoolId};
use rtc_stun::attributes::*;
use rtc_stun::message::*;

use crate::server::{ALLOCATIONS_PER_ACCOUNT_MAX, LIFETIME_SECONDS};
use crate::wire::{self, IntegrityKey, Stun};
use crate::*;

const GRANT: Grant =
    Grant { account: AccountId([1; 16]), account_bytes_per_day: 8_640_000, node_bytes_per_day: 12_000_000 };

fn keys() -> Keys {
    Keys::new(&[7; 32])
}

#[derive(Clone, Copy)]
struct Device {
    client: Client,
    claim: Claim,
}

fn device(port: u16, pool: u8) -> Device {
    let claim = Claim { session: [port as u8; 16], pool: (pool > 0).then_some(PoolId([pool; 16])) };
    Device { client: Client::Udp { remote: ([192, 0, 2, 1], port).into(), local: None }, claim }
}

fn request(method: Method) -> Stun {
    Stun::new(method, CLASS_REQUEST, TransactionId([1; 12])).with(ATTR_REQUESTED_TRANSPORT, &[17, 0, 0, 0])
}

impl Device {
    fn sign(self, request: Stun, password: Option<&str>) -> Vec<u8> {
        let (user, right) = keys().issue(self.claim, [0; 12]);
        let request = request
            .with(ATTR_USERNAME, user.as_bytes())
            .with(ATTR_NONCE, keys().nonce(self.client.remote()).as_bytes());
        request.encode_signed(&IntegrityKey::new(&user, password.unwrap_or(&right)))
    }
}

struct Relay {
    server: TurnServer,
    now: Time,
    verdict: Verdict,
}

impl Relay {
    fn new(node: u64) -> Relay {
        Relay { server: TurnServer::new(NodeId(node), keys()), now: Time(0), verdict: Verdict::Granted(GRANT) }
    }

    fn drain(&mut self) -> Vec<Output> {
        let mut outputs = Vec::new();
        while let Some(output) = self.server.poll_output() {
            match output {
                Output::Authorize(claim) => self.server.handle_verdict(claim, self.verdict),
                other => outputs.push(other),
            }
        }
        outputs
    }

    fn input(&mut self, from: Device, packet: &[u8]) -> Vec<Output> {
        self.server.handle_packet(self.now, from.client, packet);
        self.drain()
    }

    fn exchange(&mut self, from: Device, packet: &[u8]) -> Result<Stun, u16> {
        let [Output::Send(to, response)] = &self.input(from, packet)[..] else { panic!("one response") };
        assert!(*to == from.client && response.len() <= 120, "earlier releases read no more");
        let response = Stun::decode(response).unwrap();
        let code = response.get(ATTR_ERROR_CODE).map(|code| u16::from(code[2]) * 100 + u16::from(code[3]));
        code.map_or(Ok(response), Err)
    }

    fn call(&mut self, from: Device, request: Stun) -> Result<Stun, u16> {
        self.exchange(from, &from.sign(request, None))
    }

    fn allocate(&mut self, from: Device) -> Result<SocketAddr, u16> {
        Ok(self.call(from, request(METHOD_ALLOCATE))?.address(ATTR_XOR_RELAYED_ADDRESS).unwrap())
    }

    fn bind(&mut self, from: Device, peer: SocketAddr) -> Result<(), u16> {
        let bind = request(METHOD_CHANNEL_BIND).with(ATTR_CHANNEL_NUMBER, &[0x40, 1, 0, 0]);
        self.call(from, bind.with_address(ATTR_XOR_PEER_ADDRESS, peer)).map(drop)
    }

    fn send(&mut self, from: Device, to: SocketAddr, data: &[u8]) -> Vec<Output> {
        let send = Stun::new(METHOD_SEND, CLASS_INDICATION, TransactionId::default());
        self.input(from, &send.with_address(ATTR_XOR_PEER_ADDRESS, to).with(ATTR_DATA, data).encode())
    }

    fn wait(&mut self, seconds: u32) {
        self.now = self.now.after(Duration::from_secs(seconds.into()));
        self.server.handle_timeout(self.now);
        assert_eq!(self.drain(), []);
    }
}

#[test]
fn members_exchange_indications_and_then_channel_data() {
    let (mut relay, ann, bob) = (Relay::new(1), device(1, 1), device(2, 1));
    let (at_ann, at_bob) = (relay.allocate(ann).unwrap(), relay.allocate(bob).unwrap());
    assert_eq!(relay.allocate(ann), Ok(at_ann), "a retransmission");
    let [Output::Send(to, packet)] = &relay.send(ann, at_bob, b"hello")[..] else { panic!() };
    let data = Stun::decode(packet).unwrap();
    assert_eq!(
        (*to, data.address(ATTR_XOR_PEER_ADDRESS), data.get(ATTR_DATA)),
        (bob.client, Some(at_ann), Some(&b"hello"[..]))
    );
    relay.bind(ann, at_bob).and(relay.bind(bob, at_ann)).unwrap();
    assert_eq!(relay.input(bob, b"\x40\x01\0\x02hi"), [Output::Send(ann.client, b"\x40\x01\0\x02hi\0\0".into())]);
}

#[test]
fn nothing_reaches_a_real_address_another_pool_or_a_connection_check() {
    let (mut relay, ann, check) = (Relay::new(1), device(1, 1), device(3, 0));
    let [at_ann, stranger, at_check] = [ann, device(2, 2), check].map(|it| relay.allocate(it).unwrap());
    for real in ["192.0.2.1:2", "127.0.0.1:7432", "[f000::1]:16384", "255.255.255.255:16384"] {
        let real = real.parse::<SocketAddr>().unwrap();
        assert_eq!((relay.bind(ann, real), relay.send(ann, real, b"x")), (Err(403), vec![]));
    }
    for (from, to) in [(ann, stranger), (ann, at_check), (check, at_ann), (check, at_check), (device(9, 1), at_ann)] {
        assert_eq!(relay.send(from, to, b"x"), []);
    }
}

#[test]
fn requests_need_the_password_and_the_nonce_of_their_address() {
    let (mut relay, ann) = (Relay::new(1), device(1, 1));
    assert_eq!(relay.exchange(ann, &request(METHOD_ALLOCATE).encode()).err(), Some(401));
    assert_eq!(relay.exchange(ann, &ann.sign(request(METHOD_ALLOCATE), Some("wrong"))).err(), Some(401));
    assert_eq!(relay.exchange(device(2, 1), &ann.sign(request(METHOD_ALLOCATE), None)).err(), Some(438));
    assert_eq!(relay.server.allocation_count(), 0);
    relay.allocate(ann).unwrap();
    assert_eq!(relay.call(Device { client: ann.client, ..device(2, 1) }, request(METHOD_REFRESH)).err(), Some(441));
    let appended = Stun::decode(&ann.sign(request(METHOD_REFRESH), None)).unwrap().with(ATTR_LIFETIME, &[0; 4]);
    relay.exchange(ann, &appended.encode()).unwrap();
    assert!(relay.server.has_allocation(ann.client), "an attribute after the signature does not count");
}

#[test]
fn allocations_outlive_an_outage_but_not_a_refusal() {
    let (mut relay, ann, bob) = (Relay::new(1), device(1, 1), device(2, 1));
    let at_bob = relay.allocate(ann).and(relay.allocate(bob)).unwrap();
    relay.verdict = Verdict::Unknown;
    relay.wait(10);
    assert_eq!((relay.send(ann, at_bob, b"x").len(), relay.allocate(device(3, 1))), (1, Err(500)));
    relay.verdict = Verdict::Refused;
    relay.wait(10);
    assert_eq!(
        (relay.send(ann, at_bob, b"x"), relay.allocate(ann), relay.server.allocation_count()),
        (vec![], Err(403), 0)
    );
}

#[test]
fn allocations_are_bounded_and_end_unless_refreshed() {
    let mut relay = Relay::new(1);
    let made = (0..).take_while(|port| relay.allocate(device(*port, 1)) != Err(486)).count();
    assert_eq!(made, ALLOCATIONS_PER_ACCOUNT_MAX);
    relay.call(device(0, 1), request(METHOD_REFRESH).with(ATTR_LIFETIME, &[0; 4])).unwrap();
    relay.allocate(device(9_000, 1)).unwrap();
    relay.wait(LIFETIME_SECONDS / 2);
    relay.call(device(1, 1), request(METHOD_REFRESH)).unwrap();
    relay.wait(LIFETIME_SECONDS / 2);
    assert_eq!((relay.server.allocation_count(), relay.server.has_allocation(device(1, 1).client)), (1, true));
}

#[test]
fn used_up_quota_slows_to_a_trickle_and_a_new_limit_counts_what_was_used() {
    let (mut relay, ann, bob) = (Relay::new(1), device(1, 1), device(2, 1));
    let at_bob = relay.allocate(ann).and(relay.allocate(bob)).unwrap();
    let kilobytes = |relay: &mut Relay| (0..).take_while(|_| !relay.send(ann, at_bob, &[0; 968]).is_empty()).count();
    assert_eq!(kilobytes(&mut relay), 7_776 + 65, "all but the reserve, and one burst");
    relay.wait(20);
    assert_eq!(kilobytes(&mut relay), 20);
    relay.verdict = Verdict::Granted(Grant { account_bytes_per_day: 9_640_000, ..GRANT });
    relay.wait(10);
    assert_eq!(kilobytes(&mut relay), 818 + 10);
    relay.verdict = Verdict::Granted(Grant { account_bytes_per_day: 99_000_000, ..GRANT });
    relay.wait(10);
    assert_eq!(kilobytes(&mut relay), 2_116 + 10, "the rest of the node's allowance");
}

#[test]
fn messages_pass_beside_a_flow_that_takes_all_it_can() {
    let (mut relay, files, chat) = (Relay::new(1), device(1, 1), device(2, 1));
    let (at_files, at_chat) = (relay.allocate(files).unwrap(), relay.allocate(chat).unwrap());
    for round in 0..20 {
        while !relay.send(files, at_chat, &[0; 968]).is_empty() {}
        assert!(!relay.send(chat, at_files, &[0; 1200]).is_empty(), "round {round}");
        relay.wait(10);
    }
}

#[test]
fn datagrams_cross_nodes() {
    let (mut one, mut two, ann, bob) = (Relay::new(1), Relay::new(2), device(1, 1), device(2, 1));
    let (at_ann, at_bob) = (one.allocate(ann).unwrap(), two.allocate(bob).unwrap());
    two.bind(bob, at_ann).unwrap();
    let Some(Output::Forward(Datagram { pool, from, to, data })) = one.send(ann, at_bob, b"x").pop() else { panic!() };
    two.server.deliver(Datagram { pool, from: RelayedAddress::from_wire(from.to_wire()), to, data: &data });
    assert_eq!(
        (to.node, two.drain()),
        (NodeId(2), vec![Output::Send(bob.client, wire::encode_channel_data(0x4001, b"x"))])
    );
}
