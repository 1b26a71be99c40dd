//! What an older version wrote and sent: this one must read it, whatever has been added since.
//!
//! `tests/data/protocol-N.txt` holds bytes that the first program with version N of the protocol made, and is never changed. A
//! new version of the protocol gets a file of its own, made by
//!
//!     ROCKPOOL_RECORD=1 cargo test -p rockpool-peer-core recorded -- --nocapture | grep -E '^(entry|frame|bulk|signal) '

use bytes::Bytes;
use prost::Message as _;
use rockpool_proto::peer::v1 as wire;
use rockpool_proto::{AccountId, DeviceId};

use super::world::{POOL, Source, World};
use crate::entry::{Header, HybridTime};
use crate::frame::{Frame, RefusedReason};
use crate::log::Inserted;
use crate::package::{Destination, Package, PayloadKind};
use crate::signal::{Signal, SignalKind};
use crate::transfer::GroupRange;
use crate::transfer::bulk::BulkFrame;
use crate::*;

const RECORDED: [&str; 1] = [include_str!("../../../tests/data/protocol-3.txt")];

/// Who sends the frames.
const SENDER: DeviceId = DeviceId([8; 16]);

fn keys(n: u8) -> DeviceKeys {
    DeviceKeys::from_secret(&[n; 32])
}

/// One entry of each kind, and what else a header can hold.
fn entries() -> Vec<StoredEntry> {
    let (ann, bob) = (keys(1), keys(2));
    let mut last: Option<StoredEntry> = None;
    let mut write = |keys: &DeviceKeys, counter: u64, first_kept: u64, body: Body| {
        let previous = last.take().filter(|last| last.id.device == keys.device_id()).map(|last| last.hash());
        let time =
            HybridTime { ms: 1_800_000_000_000 + counter, counter: u32::from(keys.device_id() == bob.device_id()) };
        let header = Header { previous, time, wall_ms: time.ms, first_kept, group_epoch: 7, ..Header::default() };
        let entry = StoredEntry::write(keys, POOL, counter, header, body);
        last = Some(entry.clone());
        entry
    };
    let hello = write(&ann, 1, 0, Body::Text("hello".into()));
    let offer = FileOffer {
        manifest_root: Root([4; 32]),
        manifest_bytes: 70,
        name: "photos".into(),
        size_bytes: 1 << 33,
        file_count: 12,
    };
    let offer = write(&ann, 2, 0, Body::FileOffer(offer));
    let withdraw = write(&ann, 3, 0, Body::FileWithdraw { counter: 2 });
    let first = write(&bob, 1, 0, Body::Text("long ago".into()));
    let oops = write(&bob, 2, 0, Body::Text("oops".into()));
    let retract = write(&bob, 3, 0, Body::Retract(oops.id));
    let checkpoint = write(&bob, 4, 2, Body::Text(reply()));
    vec![hello, offer, withdraw, first, oops.without_body(), retract, checkpoint]
}

fn reply() -> Text {
    let hello = EntryId { device: keys(1).device_id(), counter: 1 };
    Text { text: "h\u{e9}, you".into(), reply_to: Some(hello), tagged: vec![AccountId([1; 16])] }
}

fn frames() -> Vec<Frame> {
    let (device, root) = (DeviceId([3; 16]), Root([4; 32]));
    let range = GroupRange { first: 3, count: 4 };
    let speaks = Agreement { version: 3, features: Features(0) };
    let package = Package {
        source: device,
        source_epoch: 2,
        destinations: vec![Destination { device: SENDER, visited: true }],
        lane: Some(0),
        number: 0,
        signature: Bytes::new(),
        hops_left: 9,
        kind: PayloadKind::Control,
        payload: Bytes::from_static(b"frame"),
    };
    vec![
        Frame::Hello { speaks, device, pool: POOL, frame_bytes_max: 65_536, wall_ms: 5 },
        Frame::HelloAck(speaks),
        Frame::Signal(signals()[0].seal_to_wire(&keys(1))),
        Frame::Package(package),
        Frame::Have(vec![(device, 7)]),
        Frame::EntriesRequest { device, first_counter: 1, last_counter: 9 },
        Frame::Entries { entries: entries().iter().map(StoredEntry::to_wire).collect(), answers: Some(device) },
        Frame::Seeding { roots: vec![root], stopped: vec![root] },
        Frame::ManifestRequest { root, offset: 48 },
        Frame::ManifestPage { root, offset: 48, total_bytes: 99, data: Bytes::from_static(b"data") },
        Frame::RangesRequest { request: 1, root, pieces: vec![(2, range)] },
        Frame::RangesRefused { request: 1, reason: RefusedReason::Busy },
        Frame::RangesCancel { request: 1 },
        Frame::Ping { nonce: 1 },
        Frame::Pong { nonce: 1 },
        Frame::Goodbye,
    ]
}

/// One signal of each kind, from Ann.
fn signals() -> Vec<Signal> {
    let candidate = Candidate { candidate: "candidate:1".into(), sdp_mid: "0".into(), sdp_mline_index: 0 };
    let kinds = [
        SignalKind::Offer("v=0".into()),
        SignalKind::Answer("v=0".into()),
        SignalKind::Candidate(Some(candidate)),
        SignalKind::Candidate(None),
        SignalKind::OfferRequest,
    ];
    let signal = |(sequence, kind)| Signal {
        pool: POOL,
        from: keys(1).device_id(),
        to: keys(2).device_id(),
        from_epoch: 4,
        to_epoch: 5,
        sequence,
        purpose: if sequence % 2 == 0 { Purpose::Control } else { Purpose::Bulk },
        generation: 1_800_000_000_000,
        round: 1,
        kind,
    };
    (0..).zip(kinds).map(signal).collect()
}

/// What a seeder answers when it is asked for a small file, and for one that is all zeros but for its last byte.
fn bulk_frames() -> Vec<Bytes> {
    let mut long = vec![0; 16 * 1024 + 1];
    long[16 * 1024] = 7;
    let source = Source::new(&[("long", long), ("small", b"hi".to_vec())]);
    let pieces = [(0, 0), (0, 1), (1, 0)].map(|(file, first)| {
        let (size_bytes, root) = source.manifest.file(file).unwrap();
        ReadPiece { file, range: GroupRange { first, count: 1 }, size_bytes, root }
    });
    let range = ReadRange { manifest_root: source.manifest.root(), request: 9, pieces: pieces.to_vec() };
    source.read(&range).unwrap()
}

/// The kind of a frame, as its name.
fn name(frame: &impl std::fmt::Debug) -> String {
    format!("{frame:?}").split([' ', '(']).next().unwrap().to_owned()
}

/// As lines of a data file.
fn record() -> String {
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let entries = entries().into_iter().map(|entry| format!("entry {}\n", hex(&entry.to_wire().encode_to_vec())));
    let frames =
        frames().into_iter().map(|frame| format!("frame {} {}\n", name(&frame), hex(&frame.clone().encode(SENDER))));
    let bulk = bulk_frames().into_iter().map(|message| {
        let frame = BulkFrame::decode(message.clone()).unwrap();
        format!("bulk {} {}\n", name(&frame), hex(&message))
    });
    let signals = signals().into_iter().map(|signal| format!("signal {}\n", hex(&signal.seal(&keys(1)))));
    entries.chain(frames).chain(bulk).chain(signals).collect()
}

fn unhex(text: &str) -> Bytes {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap()).collect()
}

fn check(recorded: &str) {
    let mut directory = Directory::default();
    World::new(0, &[1, 2]).members().into_iter().for_each(|member| directory.put(member));
    let mut log = MessageLog::open(POOL, DeviceId([9; 16]), Restored::default().view, &directory, 0);
    let (mut frames, mut bulk, mut opened) = (0, Vec::new(), Vec::new());
    for line in recorded.lines() {
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["entry", bytes] => {
                let entry = wire::Entry::decode(unhex(bytes)).unwrap();
                let entry = StoredEntry::from_wire(POOL, entry).unwrap();
                assert!(matches!(log.insert(&directory, entry, 0), Inserted::Entries(_)), "{line}");
            }
            ["frame", name, bytes] => {
                let frame = Frame::decode(unhex(bytes), SENDER).unwrap();
                assert_eq!(self::name(&frame), name, "{line}");
                assert_eq!(frame.encode(SENDER), unhex(bytes), "{line}");
                frames += 1;
            }
            ["bulk", name, bytes] => {
                assert_eq!(self::name(&BulkFrame::decode(unhex(bytes)).unwrap()), name, "{line}");
                bulk.push(unhex(bytes));
            }
            ["signal", bytes] => opened.push(Signal::open(unhex(bytes), keys(1).public()).unwrap()),
            _ => panic!("{line}"),
        }
    }
    assert_eq!((frames, bulk, opened), (16, bulk_frames(), signals()));
    let (ann, bob) = (keys(1).device_id(), keys(2).device_id());
    let id = |device, counter| EntryId { device, counter };
    let said: Vec<_> = log.in_order().map(|id| (id, log.entry(id).unwrap().body.clone())).collect();
    let offer = log.offer(id(ann, 2)).unwrap().clone();
    assert_eq!((offer.name.as_str(), offer.manifest_root, offer.size_bytes), ("photos", Root([4; 32]), 1 << 33));
    let expected = [
        (id(ann, 1), Body::Text("hello".into())),
        (id(ann, 2), Body::FileOffer(offer)),
        (id(bob, 2), Body::Dropped),
        (id(ann, 3), Body::FileWithdraw { counter: 2 }),
        (id(bob, 3), Body::Retract(id(bob, 2))),
        (id(bob, 4), Body::Text(reply())),
    ];
    assert_eq!(said, expected);
    assert!(log.offers(&directory).is_empty());
    assert_eq!(log.entry(id(bob, 4)).unwrap().header.group_epoch, 7);
}

#[test]
#[allow(clippy::disallowed_methods)] // A setting of the test run, not of the machine.
fn what_older_versions_recorded_is_read() {
    if std::env::var("ROCKPOOL_RECORD").is_ok() {
        println!("\n{}", record());
    }
    RECORDED.into_iter().for_each(check);
    check(&record());
}
