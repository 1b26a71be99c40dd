//! Seeded histories on two nodes, with late verdicts and reused ports, checked against a model of who may reach whom.

use std::collections::BTreeMap;

use rockpool_base::Rng;

use super::*;

const PLENTY: Grant = Grant { account_bytes_per_day: 1 << 40, node_bytes_per_day: 1 << 40, ..GRANT };

struct Expected {
    claim: Claim,
    /// `None` while the request waits for its verdict.
    address: Option<SocketAddr>,
    expires: Time,
}

struct Node {
    server: TurnServer,
    allocations: BTreeMap<Client, Expected>,
    unanswered: Vec<Claim>,
    granted: Vec<Claim>,
}

impl Node {
    fn new(id: u64) -> Node {
        let (allocations, unanswered, granted) = Default::default();
        Node { server: TurnServer::new(NodeId(id), keys()), allocations, unanswered, granted }
    }

    fn answer(&mut self, index: usize, verdict: Verdict) {
        let claim = self.unanswered.swap_remove(index);
        match verdict {
            Verdict::Granted(_) => self.granted.push(claim),
            Verdict::Refused => {
                self.granted.retain(|it| *it != claim);
                self.allocations.retain(|_, it| it.claim != claim);
            }
            Verdict::Unknown => self.allocations.retain(|_, it| it.claim != claim || it.address.is_some()),
        }
        self.server.handle_verdict(claim, verdict);
    }

    /// Takes the outputs, and returns the addresses that were allocated.
    fn drain(&mut self) -> Vec<SocketAddr> {
        let mut addresses = Vec::new();
        while let Some(output) = self.server.poll_output() {
            match output {
                Output::Authorize(claim) => self.unanswered.push(claim),
                Output::Send(client, packet) => {
                    let Some(address) = Stun::decode(&packet).unwrap().address(ATTR_XOR_RELAYED_ADDRESS) else {
                        continue;
                    };
                    let expected = self.allocations.get_mut(&client).expect("a request waits");
                    assert!(self.granted.contains(&expected.claim));
                    assert_eq!(expected.address.replace(address), None);
                    addresses.push(address);
                }
                Output::Forward(_) => panic!("nothing was sent"),
            }
        }
        assert_eq!(self.server.allocation_count(), self.allocations.len());
        assert!(self.allocations.values().all(|it| it.address.is_some() || self.unanswered.contains(&it.claim)));
        addresses
    }
}

/// Sends a datagram, checks who gets it, and returns whether anybody did.
fn check_datagram(nodes: &mut [Node; 2], now: Time, (at, from): (usize, Client), to: SocketAddr) -> bool {
    let sender = nodes[at].allocations.get(&from).and_then(|it| it.address.zip(it.claim.pool));
    let expected = sender.and_then(|(address, pool)| {
        let mut all = nodes.iter().flat_map(|node| &node.allocations);
        Some((*all.find(|(_, it)| it.address == Some(to) && it.claim.pool == Some(pool))?.0, address))
    });
    let send = Stun::new(METHOD_SEND, CLASS_INDICATION, TransactionId::default());
    nodes[at].server.handle_packet(
        now,
        from,
        &send.with_address(ATTR_XOR_PEER_ADDRESS, to).with(ATTR_DATA, b"x").encode(),
    );
    let mut output = nodes[at].server.poll_output();
    if let Some(Output::Forward(Datagram { pool, from, to, data })) = output {
        nodes[1 - at].server.deliver(Datagram { pool, from, to, data: &data });
        output = nodes[1 - at].server.poll_output();
    }
    let got = output.map(|output| {
        let Output::Send(client, packet) = output else { panic!("{output:?}") };
        (client, Stun::decode(&packet).unwrap().address(ATTR_XOR_PEER_ADDRESS).unwrap())
    });
    assert_eq!(got, expected);
    got.is_some()
}

/// Returns how many datagrams arrived.
fn run(seed: u64) -> usize {
    println!("seed {seed}");
    let (mut rng, mut nodes, mut now) = (Rng::new(seed, "relay"), [1, 2].map(Node::new), Time(0));
    let (mut addresses, mut arrived) = (Vec::new(), 0);
    for step in 0..=u8::MAX {
        let (at, client) = (rng.below(2) as usize, device(rng.below(4) as u16, 0).client);
        let from = Device { client, ..device(rng.below(2) as u16, rng.below(3) as u8) };
        let (node, expires) = (&mut nodes[at], now.after(Duration::from_secs(LIFETIME_SECONDS.into())));
        match rng.below(12) {
            0..3 => {
                let allocate = Stun::new(METHOD_ALLOCATE, CLASS_REQUEST, TransactionId([step; 12]));
                let allocate = from.sign(allocate.with(ATTR_REQUESTED_TRANSPORT, &[17, 0, 0, 0]), None);
                node.server.handle_packet(now, client, &allocate);
                node.allocations.insert(client, Expected { claim: from.claim, address: None, expires });
            }
            3..7 if !node.unanswered.is_empty() => {
                let bad = [Verdict::Refused, Verdict::Unknown].get(rng.below(6) as usize).copied();
                node.answer(rng.below(node.unanswered.len() as u64) as usize, bad.unwrap_or(Verdict::Granted(PLENTY)));
            }
            7 => {
                node.server.release(client);
                node.allocations.remove(&client);
            }
            8 => {
                now = now.after(RECHECK_INTERVAL * rng.between(1, 40) as u32);
                node.server.handle_timeout(now);
                node.allocations.retain(|_, it| it.expires > now);
            }
            _ => {
                node.server.handle_packet(now, client, &from.sign(request(METHOD_REFRESH), None));
                if let Some(own) = node.allocations.get_mut(&client).filter(|it| it.claim == from.claim) {
                    own.expires = expires;
                }
            }
        }
        addresses.extend(node.drain());
        // Some of these have been released.
        for to in addresses.iter().rev().take(8) {
            arrived += usize::from(check_datagram(&mut nodes, now, (at, client), *to));
        }
    }
    arrived
}

#[test]
fn datagrams_reach_exactly_the_granted_allocations_of_their_pool() {
    assert!((0..200).map(run).sum::<usize>() > 1_000);
}
