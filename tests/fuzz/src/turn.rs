//! Packets for the node's relay, from two members of one pool and one of another.

use std::time::Duration;

use rockpool_base::Time;
use rockpool_proto::{AccountId, NodeId, PoolId};
use rockpool_relay::wire::{self, IntegrityKey, Stun};
use rockpool_relay::{Claim, Client, Grant, Keys, Output, RelayedAddress, TurnServer, Verdict};
use rtc_stun::attributes::{
    ATTR_CHANNEL_NUMBER, ATTR_DATA, ATTR_FINGERPRINT, ATTR_LIFETIME, ATTR_NONCE, ATTR_REQUESTED_TRANSPORT,
    ATTR_USERNAME, ATTR_XOR_PEER_ADDRESS,
};
use rtc_stun::message::{
    CLASS_INDICATION, CLASS_REQUEST, METHOD_ALLOCATE, METHOD_BINDING, METHOD_CHANNEL_BIND, METHOD_CREATE_PERMISSION,
    METHOD_REFRESH, METHOD_SEND, TransactionId,
};

use crate::script::{encode_steps, parse_steps};

/// The kinds of step. The first byte of each chooses the sender, or the verdict.
const RAW: u8 = 1;
/// A message to which the harness adds the sender's credentials.
const SIGNED: u8 = 2;
const STREAM: u8 = 3;
const WAIT: u8 = 4;

const GRANT: Grant = Grant { account: AccountId([1; 16]), account_bytes_per_day: 5_000, node_bytes_per_day: 9_000 };

fn client(who: u8) -> Client {
    Client::Udp { remote: ([192, 0, 2, 1], u16::from(who % 3)).into(), local: None }
}

fn pool_of(client: Client) -> PoolId {
    PoolId([client.remote().port() as u8 / 2; 16])
}

fn sign(keys: &Keys, from: Client, message: Stun) -> Vec<u8> {
    let (user, password) =
        keys.issue(Claim { session: [from.remote().port() as u8; 16], pool: Some(pool_of(from)) }, [0; 12]);
    let message = message.with(ATTR_USERNAME, user.as_bytes()).with(ATTR_NONCE, keys.nonce(from.remote()).as_bytes());
    message.encode_signed(&IntegrityKey::new(&user, &password))
}

pub(crate) fn fuzz_packets(input: &[u8]) -> bool {
    let keys = Keys::new(&[7; 32]);
    let (mut server, mut now, mut checks, mut has_relayed) =
        (TurnServer::new(NodeId(1), keys.clone()), Time(0), vec![], false);
    for (kind, bytes) in parse_steps(input) {
        let Some((&who, mut bytes)) = bytes.split_first() else { continue };
        let from = client(who);
        match kind {
            // A message with a fingerprint cannot be signed.
            SIGNED if let Some(message) = Stun::decode(bytes).filter(|it| it.get(ATTR_FINGERPRINT).is_none()) => {
                server.handle_packet(now, from, &sign(&keys, from, message));
            }
            STREAM => {
                while let Some(length) = bytes.first_chunk().copied().and_then(wire::stream_packet_length)
                    && let Some(packet) = bytes.split_off(..length)
                {
                    server.handle_packet(now, from, packet);
                }
            }
            WAIT => {
                let verdict = [Verdict::Granted(GRANT), Verdict::Unknown, Verdict::Refused][usize::from(who % 3)];
                checks.drain(..).for_each(|claim| server.handle_verdict(claim, verdict));
                now = now.after(Duration::from_secs(bytes.iter().copied().map(u64::from).sum()));
                server.handle_timeout(now);
            }
            _ => server.handle_packet(now, from, bytes),
        }
        while let Some(output) = server.poll_output() {
            match output {
                Output::Authorize(claim) => checks.push(claim),
                Output::Forward(datagram) => assert_eq!(datagram.pool, pool_of(from)),
                Output::Send(to, _) if to != from && kind != WAIT => {
                    assert_eq!(pool_of(to), pool_of(from));
                    has_relayed = true;
                }
                Output::Send(..) => {}
            }
        }
    }
    has_relayed
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let request = |method| Stun::new(method, CLASS_REQUEST, TransactionId([1; 12]));
    let to = |message: Stun, who: u16| {
        message.with_address(ATTR_XOR_PEER_ADDRESS, RelayedAddress { node: NodeId(1), port: 16_384 + who }.to_socket())
    };
    let allocate = || request(METHOD_ALLOCATE).with(ATTR_REQUESTED_TRANSPORT, &[17, 0, 0, 0]);
    let bind = |who| to(request(METHOD_CHANNEL_BIND).with(ATTR_CHANNEL_NUMBER, &[0x40, 0, 0, 0]), who).encode();
    let send = |who| {
        to(Stun::new(METHOD_SEND, CLASS_INDICATION, TransactionId::default()), who).with(ATTR_DATA, b"tide").encode()
    };
    let steps = [
        (RAW, 0, request(METHOD_BINDING).encode()),
        (RAW, 0, allocate().encode()),
        (RAW, 0, sign(&Keys::new(&[7; 32]), client(0), allocate())),
        (SIGNED, 1, allocate().encode()),
        (SIGNED, 2, allocate().encode()),
        (WAIT, 0, vec![11]),
        (SIGNED, 0, to(request(METHOD_CREATE_PERMISSION), 1).encode()),
        (RAW, 0, send(1)),
        (RAW, 2, send(1)),
        (SIGNED, 0, bind(1)),
        (SIGNED, 1, bind(0)),
        (STREAM, 1, [wire::encode_channel_data(0x4000, b"ebb"), send(0)].concat()),
        (SIGNED, 0, request(METHOD_REFRESH).encode()),
        (SIGNED, 1, request(METHOD_REFRESH).with(ATTR_LIFETIME, &[0; 4]).encode()),
        (WAIT, 1, vec![255; 3]),
    ];
    vec![encode_steps(steps.map(|(kind, who, bytes)| (kind, [vec![who], bytes].concat())))]
}
