//! Fuzz target for the datagrams of LAN discovery.

use rockpool_peer_core::DeviceKeys;
use rockpool_peer_core::lan_datagram::{Beacon, Datagram, ECHOES};
use rockpool_proto::{DeviceId, Epoch, PoolId};
use rockpool_seal::{Key, NONCE_BYTES};

const POOL: PoolId = PoolId([1; 16]);
const NONCE: [u8; NONCE_BYTES] = [2; NONCE_BYTES];

fn keys() -> (Key, DeviceKeys) {
    (Key::new([3; 32]), DeviceKeys::from_secret(&[4; 32]))
}

/// Reads the input as a stranger's datagram, and as the plaintext of a member's. An accepted one must encode back.
pub(crate) fn fuzz_datagrams(input: &[u8]) -> bool {
    let (key, sender) = keys();
    assert_eq!(Datagram::decrypt(input, POOL, &key), None);
    let sealed = key.seal(NONCE, POOL.as_bytes(), input);
    let Some(datagram) = Datagram::decrypt(&sealed, POOL, &key) else { return false };
    assert_eq!(datagram.encrypt(POOL, &key, NONCE), sealed);
    match datagram {
        Datagram::Beacon { signed, .. } => Beacon::verify(&signed, POOL, sender.public()).is_some(),
        Datagram::Signal { .. } => true,
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let ((key, sender), from) = (keys(), DeviceId([5; 16]));
    let beacon = |echoes: usize| {
        let beacon = Beacon { run: 1, wall_ms: 2, key_epoch: Epoch(3), challenge: 4, echoes: vec![5; echoes] };
        Datagram::Beacon { from, signed: beacon.sign(POOL, &sender) }
    };
    let signal = Datagram::Signal { from, to: DeviceId([6; 16]), signed: vec![7; 8].into() };
    let plaintext = |it: Datagram| key.open(POOL.as_bytes(), &it.encrypt(POOL, &key, NONCE)).expect("the key fits");
    [beacon(0), beacon(ECHOES), signal].map(plaintext).into()
}
