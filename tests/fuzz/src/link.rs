//! Fuzz targets for a link's DTLS records, data channel messages and multicast DNS answers.

use std::time::{Duration, Instant};

use rockpool_link::fuzzing::{HandshakeEnd, SessionEnd, find_address};
use rockpool_sctp::{Message, SendOptions};

use crate::script::{encode_steps, parse_steps};

/// A datagram as it is. In `dtls_records`, any other kind of step is the content type of a record that the harness seals.
const DATAGRAM: u8 = 1;
const ALERT: u8 = 21;
const APPLICATION_DATA: u8 = 23;
const RECORD_HEADER_BYTES: usize = 13;

/// A message's step starts with a byte each for its stream and its payload protocol identifier.
const ORDERED: u8 = 1;
const UNORDERED: u8 = 2;
const RESET: u8 = 3;

const TICK: Duration = Duration::from_millis(20);
const LOCAL_NAME: &[u8] = b"\x03tab\x05local\0";

/// Runs a handshake, in which each step changes one datagram. Cookies and keys are new each time, so a step is a mask
/// to XOR, and its kind cuts bytes off the end.
pub(crate) fn fuzz_handshake(input: &[u8]) -> bool {
    let now = Instant::now();
    let mut ends = [true, false].map(|is_client| HandshakeEnd::new(now, is_client));
    let (mut steps, mut flights) = (parse_steps(input), 0);
    for side in [0, 1].repeat(3) {
        let flight = ends[side].transmit();
        flights += usize::from(!flight.is_empty());
        for mut datagram in flight {
            let (kind, mask) = steps.next().unwrap_or_default();
            datagram.iter_mut().zip(mask).for_each(|(byte, mask)| *byte ^= mask);
            datagram.truncate(datagram.len().saturating_sub(kind.saturating_sub(DATAGRAM).into()));
            if !ends[1 - side].receive(now, &datagram) {
                return false;
            }
        }
    }
    flights == 6
}

pub(crate) fn handshake_seeds() -> Vec<Vec<u8>> {
    // Odd lengths keep the mutator from reading the zeros as protobuf.
    [2 * RECORD_HEADER_BYTES + 1, 151, 701].map(|bytes| encode_steps(vec![(DATAGRAM, vec![0; bytes]); 6])).into()
}

pub(crate) fn fuzz_records(input: &[u8]) -> bool {
    let now = Instant::now();
    let (mut server, mut seal) = (SessionEnd::new(now, false, true), SessionEnd::client_sealer());
    let mut is_authentic = false;
    for (kind, bytes) in parse_steps(input) {
        let Some(datagram) = (if kind == DATAGRAM { Some(bytes.to_vec()) } else { seal(kind, &bytes) }) else {
            continue;
        };
        is_authentic |= server.receive(now, &datagram);
        assert!(!server.receive(now, &datagram), "a replayed record is accepted");
        server.transmit(now);
    }
    is_authentic
}

pub(crate) fn record_seeds() -> Vec<Vec<u8>> {
    let (_, datagrams) = converse(&channel_seeds()[0], true);
    vec![
        encode_steps([(DATAGRAM, datagrams.concat())]),
        encode_steps(datagrams.iter().map(|datagram| (DATAGRAM, datagram))),
        encode_steps([(APPLICATION_DATA, &[0; 17][..]), (ALERT, &[1, 90]), (ALERT, &[2, 40]), (ALERT, &[1, 0])]),
    ]
}

/// Sends the steps to an end that has opened the channels, and to one that waits for them.
pub(crate) fn fuzz_channels(input: &[u8]) -> bool {
    [true, false].map(|server_opens| converse(input, server_opens).0).iter().all(|frames| *frames > 0)
}

/// Returns the number of frames that the server received, and the client's datagrams.
fn converse(input: &[u8], server_opens: bool) -> (usize, Vec<Vec<u8>>) {
    let (start, mut clock, mut sent) = (Instant::now(), Duration::ZERO, Vec::new());
    let (mut client, mut server) = (SessionEnd::new(start, true, false), SessionEnd::new(start, false, server_opens));
    for (kind, bytes) in parse_steps(input) {
        match (kind, &bytes[..]) {
            (RESET, &[stream, ..]) => client.association().reset_stream(stream.into()),
            (_, &[stream, ppid, ..]) => {
                let message = Message { stream: stream.into(), ppid: ppid.into(), payload: bytes.slice(2..) };
                let options = SendOptions { unordered: kind == UNORDERED, ..SendOptions::default() };
                // A refusal is a correct outcome, for example on a stream that is being reset.
                let _ = client.association().send(clock, message, options);
            }
            _ => {}
        }
        for _ in 0..3 {
            clock += TICK;
            for datagram in client.transmit(start + clock) {
                server.receive(start + clock, &datagram);
                sent.push(datagram);
            }
            for datagram in server.transmit(start + clock) {
                client.receive(start + clock, &datagram);
            }
        }
    }
    (server.frames, sent)
}

pub(crate) fn channel_seeds() -> Vec<Vec<u8>> {
    let open = |stream: u8, label: &str| {
        [&[stream, 50, 3, 0, 1, 0, 0, 0, 0, 0, 0, label.len() as u8, 0, 0], label.as_bytes()].concat()
    };
    vec![encode_steps([
        (ORDERED, open(1, "rockpool")),
        (ORDERED, open(3, "rockpool-live")),
        (ORDERED, open(5, "unknown")),
        (ORDERED, vec![1, 50, 2]),
        (ORDERED, vec![1, 53, 7, 7, 7]),
        (UNORDERED, vec![3, 57, 0]),
        (RESET, vec![3]),
        (RESET, vec![1]),
    ])]
}

pub(crate) fn fuzz_mdns(input: &[u8]) -> bool {
    let address = find_address(input, LOCAL_NAME);
    assert!(address.is_none_or(|it| !it.is_multicast() && !it.is_unspecified()));
    address.is_some()
}

pub(crate) fn mdns_seeds() -> Vec<Vec<u8>> {
    let record = |name: &[u8], kind: u8, data: &[u8]| {
        [name, &[0, kind, 0x80, 1, 0, 0, 0, 120, 0, data.len() as u8], data].concat()
    };
    let header = |questions: u8, answers: u8| vec![0, 0, 0x84, 0, 0, questions, 0, answers, 0, 0, 0, 0];
    vec![
        [header(1, 1), LOCAL_NAME.to_vec(), vec![0, 1, 0, 1], record(&[0xc0, 12], 1, &[192, 0, 2, 7])].concat(),
        [header(0, 2), record(LOCAL_NAME, 16, b"\x01x"), record(b"\x03TAB\xc0\x10", 28, &[0x20; 16])].concat(),
    ]
}
