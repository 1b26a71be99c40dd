//! Fuzz targets for a device. The victim, Ann, is linked to Eve, a malicious pool member who signs arbitrary data.

// The in-memory disk is shared with the simulator, which uses parts that the fuzzer does not.
#[allow(dead_code)]
#[path = "../../../sim/src/pool/disk.rs"]
mod disk;
#[allow(dead_code)]
#[path = "../../../sim/src/pool/files.rs"]
mod files;
mod pair;

use bytes::Bytes;
use prost::Message;
use rockpool_peer_core::entry::{EntryHash, EntryRange, Header, HybridTime, LastEntry, Snapshot, Span, Stroke};
use rockpool_peer_core::identity::SigningContext;
use rockpool_peer_core::*;
use rockpool_proto::AccountId;
use rockpool_proto::peer::v1::{self as wire, peer_frame::Kind as Frame, signal_content::Kind as Says};

use crate::script::{encode_steps, parse_steps};
use pair::{ANN, Device, EVE, HONEST_RUN, POOL, WALL_MS, keys};

// Step kinds of a fuzz script. Any other kind advances the clock by that many seconds.
const STEP_CONTROL_FRAME: u8 = 1;
const STEP_BULK_FRAME: u8 = 2;
const STEP_SIGNAL_VIA_CLUSTER: u8 = 3;

/// Placeholder for the previous entry's hash, which changes whenever that entry is mutated.
const PREVIOUS_HASH_PLACEHOLDER: EntryHash = EntryHash([0xee; 32]);

fn linked_device() -> Device {
    let mut ann = Device::start(ANN, Default::default());
    HONEST_RUN.linking.iter().for_each(|input| ann.feed_input(input.clone()));
    ann.events.clear();
    ann
}

fn frame_input(purpose: Purpose, frame: Bytes) -> Input {
    let connection = HONEST_RUN.linking.iter().find_map(|input| match input {
        Input::ChannelOpen(connection, _) if connection.purpose == purpose => Some(*connection),
        _ => None,
    });
    Input::Frame(connection.expect("both connections are open"), ChannelId::Reliable, frame)
}

fn encode_frame(kind: Frame) -> Bytes {
    let asks = matches!(kind, Frame::EntriesRequest(_) | Frame::RangesCancel(_));
    let requester_device_id = if asks { id_bytes(EVE) } else { Bytes::new() };
    wire::PeerFrame { kind: Some(kind), requester_device_id }.encode_to_vec().into()
}

fn id_bytes(who: u8) -> Bytes {
    Bytes::copy_from_slice(keys(who).device_id().as_bytes())
}

/// Exercises the device normally after the fuzz input. Returns true if it had reported no warning or lost link.
fn check_still_works(ann: &mut Device) -> bool {
    let content = !ann.events.iter().any(|event| matches!(event, Event::Warning(_) | Event::LinkDown(_)));
    ann.command(Command::Say("still here".into()));
    for entry in ann.peer.history(None, 100) {
        let _ = (ann.peer.has_gap_before(&entry), entry.shown_ms(WALL_MS));
    }
    let _ = (ann.peer.missing_entries(), ann.peer.offers());
    let board = ann.peer.board();
    board.read(board.devices().flat_map(|device| board.shown(EntryRange::whole(device)))).for_each(drop);
    [25, 60].into_iter().for_each(|seconds| ann.advance_seconds(seconds));
    content
}

/// Fuzzes control and bulk frames while each device downloads a file from the other.
pub(crate) fn fuzz_frames(input: &[u8]) -> bool {
    let mut ann = linked_device();
    HONEST_RUN.offering.iter().for_each(|input| ann.feed_input(input.clone()));
    for (kind, frame) in parse_steps(input) {
        match kind {
            STEP_CONTROL_FRAME => ann.feed_input(frame_input(Purpose::Control, frame)),
            STEP_BULK_FRAME => ann.feed_input(frame_input(Purpose::Bulk, frame)),
            seconds => ann.advance_seconds(seconds.into()),
        }
    }
    check_still_works(&mut ann)
}

pub(crate) fn frame_seeds() -> Vec<Vec<u8>> {
    let heard = |inputs: &[Input]| {
        encode_steps(inputs.iter().filter_map(|input| match input {
            Input::Frame(on, _, frame) => {
                Some((if on.purpose == Purpose::Bulk { STEP_BULK_FRAME } else { STEP_CONTROL_FRAME }, frame))
            }
            _ => None,
        }))
    };
    let destinations = vec![wire::Destination { device_id: id_bytes(ANN), visited: false }];
    let others = [
        Frame::Have(wire::Have { heads: vec![wire::ChainHead { device_id: id_bytes(EVE), counter: 3 }] }),
        Frame::EntriesRequest(wire::EntriesRequest { device_id: id_bytes(ANN), first_counter: 1, last_counter: 9 }),
        Frame::RangesRefused(wire::RangesRefused { request_id: 1, reason: 3 }),
        Frame::RangesCancel(wire::RangesCancel { request_id: 1 }),
        Frame::Ping(wire::Ping { nonce: 1 }),
        Frame::Package(wire::Package {
            source_device_id: id_bytes(EVE),
            destinations,
            hops_left: 1,
            ..Default::default()
        }),
    ];
    let others = others.map(|kind| {
        [encode_steps([(STEP_CONTROL_FRAME, encode_frame(kind))]), heard(&HONEST_RUN.transferring)].concat()
    });
    others.into_iter().chain([heard(&HONEST_RUN.linking), heard(&HONEST_RUN.offering)]).collect()
}

/// Fuzzes log entries signed by the malicious member. Each step is an `Entry` without its signature and body salt. The
/// victim must be able to restart from whatever it stored.
pub(crate) fn fuzz_entries(input: &[u8]) -> bool {
    let (mut ann, eve, mut before) = (linked_device(), keys(EVE), PREVIOUS_HASH_PLACEHOLDER);
    for (_, step) in parse_steps(input) {
        let Ok(mut entry) = wire::Entry::decode(step) else { continue };
        if !entry.body.is_empty() {
            entry.body = [&[0; 16][..], &entry.body].concat().into();
        }
        if let Ok(mut header) = wire::EntryHeader::decode(entry.header.clone()) {
            header.body_hash = blake3::derive_key("rockpool 2026 entry body v1", &entry.body).to_vec().into();
            if header.previous_hash == PREVIOUS_HASH_PLACEHOLDER.0[..] {
                header.previous_hash = before.0.to_vec().into();
            }
            // A checkpoint lets a chain start at any counter, but only if `counter` and `first_kept` are consistent.
            header.counter = header.counter.max(header.first_kept);
            entry.header = header.encode_to_vec().into();
        }
        entry.signature = eve.sign(SigningContext::LogEntry, &[&entry.header]).to_vec().into();
        before = StoredEntry::from_wire(POOL, entry.clone()).map_or(before, |entry| entry.hash());
        let entries = wire::Entries { entries: vec![entry], device_id: Bytes::new() };
        ann.feed_input(frame_input(Purpose::Control, encode_frame(Frame::Entries(entries))));
    }
    let all = wire::EntriesRequest { device_id: id_bytes(EVE), first_counter: 1, last_counter: u64::MAX };
    ann.feed_input(frame_input(Purpose::Control, encode_frame(Frame::EntriesRequest(all))));
    if let Some(offer) = ann.peer.offers().first().map(|(offer, _)| *offer) {
        ann.command(Command::Get { offer, journal: None });
    }
    check_still_works(&mut ann);
    let mut again = Device::start(ANN, ann.disk);
    check_still_works(&mut again) && again.peer.log().have_of(eve.device_id()) > 1
}

pub(crate) fn entry_seeds() -> Vec<Vec<u8>> {
    let first = EntryId { device: keys(EVE).device_id(), counter: 1 };
    let account = AccountId([ANN; 16]);
    let step = |(counter, body): (u64, Body)| {
        let time = HybridTime { ms: WALL_MS + counter, counter: 1 };
        let previous = (counter > 1).then_some(PREVIOUS_HASH_PLACEHOLDER);
        let header = Header { previous, time, wall_ms: WALL_MS, heard: time, first_kept: 1, ..Header::default() };
        let entry = StoredEntry::write(&keys(EVE), POOL, counter, header, body).to_wire();
        (1, wire::Entry { body: entry.body.slice(16..), signature: Bytes::new(), ..entry }.encode_to_vec())
    };
    let text = Body::Text(Text { text: "hello".into(), reply_to: Some(first), tagged: vec![account] });
    let (manifest_root, name) = (Root::of(b"x"), "file".into());
    let offer = Body::FileOffer(FileOffer {
        manifest_root,
        manifest_bytes: 50,
        name,
        size_bytes: 9,
        file_count: 1,
        preview: None,
    });
    let vouch =
        Body::Vouch(vec![LastEntry { device: first.device, counter: 1, hash: Some(PREVIOUS_HASH_PLACEHOLDER) }]);
    let stroke = Stroke::new(0x1d_5fd1, 12, vec![0, 0, 128, 40, -9, 200]).expect("the stroke is within the limits");
    let snapshot = Body::Snapshot(Snapshot([(1, stroke.clone())].into()));
    let spans = [first.into(), EntryRange::whole(keys(ANN).device_id())].map(|stretch| Span { stretch, seen: 1 });
    let chains = [
        [Body::Stroke(stroke.clone()), snapshot.clone(), Body::Stroke(stroke.clone())],
        [Body::Stroke(stroke), snapshot, Body::Erasure(spans.into())],
        [text.clone(), Body::Retract(first), offer.clone()],
        [offer, Body::FileWithdraw { counter: 1 }, text.clone()],
        [text, vouch, Body::RemoveMember(Removal { account, since_change: 0 })],
    ];
    chains.map(|bodies| encode_steps((1..).zip(bodies).map(step))).into()
}

/// Fuzzes WebRTC signals signed by the malicious member, delivered over the link or through the cluster.
pub(crate) fn fuzz_signals(input: &[u8]) -> bool {
    let (mut ann, eve) = (linked_device(), keys(EVE));
    for (kind, content) in parse_steps(input) {
        let signature = eve.sign(SigningContext::Signal, &[&content]).to_vec().into();
        let signed = wire::SignedSignal { content, signature };
        match kind {
            STEP_CONTROL_FRAME => ann.feed_input(frame_input(Purpose::Control, encode_frame(Frame::Signal(signed)))),
            STEP_BULK_FRAME => ann.feed_input(Input::NetworkChanged),
            STEP_SIGNAL_VIA_CLUSTER => {
                ann.feed_input(Input::Signal { from: eve.device_id(), payload: signed.encode_to_vec().into() })
            }
            seconds => ann.advance_seconds(seconds.into()),
        }
    }
    check_still_works(&mut ann)
}

pub(crate) fn signal_seeds() -> Vec<Vec<u8>> {
    let offer = HONEST_RUN.linking.iter().find_map(|input| match input {
        Input::Signal { payload, .. } => wire::SignedSignal::decode(payload.clone()).ok(),
        _ => None,
    });
    let offer = wire::SignalContent::decode(offer.expect("Eve offers").content).expect("the recorded offer is valid");
    let candidate = "candidate:1 1 udp 1 192.0.2.1 5000 typ host".into();
    let kinds = [
        offer.kind.clone(),
        Some(Says::Candidate(wire::IceCandidate { candidate, sdp_mid: "0".into(), sdp_mline_index: 1 })),
        Some(Says::Answer(wire::SdpAnswer { sdp: crate::formats::sample_sdp() })),
        Some(Says::OfferRequest(wire::OfferRequest {})),
    ];
    let restart = |(way, purpose): (u8, wire::Purpose)| {
        encode_steps((10..).zip(kinds.clone()).map(|(sequence, kind)| {
            let signal = wire::SignalContent { sequence, kind, round: 1, purpose: purpose.into(), ..offer.clone() };
            (way, signal.encode_to_vec())
        }))
    };
    [(STEP_SIGNAL_VIA_CLUSTER, wire::Purpose::Control), (STEP_CONTROL_FRAME, wire::Purpose::Bulk)].map(restart).into()
}
