//! Control frames: the messages on a link's control channel. Decoding checks every bound.

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message as _;
use rockpool_proto::internal::peer::v1 as wire;
use rockpool_proto::internal::peer::v1::peer_frame::Kind;
use rockpool_proto::{DeviceId, PoolId, limits};

use crate::common::content::{GroupRange, Root};
use crate::common::segment_set::SegmentSet;
use crate::entry::handover::{ReadPositions, positions_from_wire, positions_to_wire};
use crate::entry::{EntryId, StoredEntry};
use crate::network::capabilities::{Capabilities, Features};
use crate::network::packet::{PacketError, RoutedPacket};

/// The most chain heads in one Have frame.
pub(crate) const HEADS_PER_FRAME_MAX: usize = 1_500;
/// The most bytes of entries in one Entries frame.
pub(crate) const ENTRIES_FRAME_BYTES_MAX: usize = limits::PEER_FRAME_BYTES_MAX - 4 * 1024;
/// The most manifest bytes in one page.
pub(crate) const MANIFEST_PAGE_BYTES_MAX: usize = 48 * 1024;
/// The most pieces in one ranges request.
pub(crate) const PIECES_PER_REQUEST_MAX: usize = 1_024;
/// The most manifest roots in one Seeding frame.
pub(crate) const ROOTS_PER_FRAME_MAX: usize = 1_500;
/// The most devices in each list of a Reach frame.
pub(crate) const REACH_DEVICES_MAX: usize = 64;

/// A message on the control channel.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Frame {
    Hello { speaks: Capabilities, device: DeviceId, pool: PoolId, frame_bytes_max: u32, wall_ms: u64 },
    HelloAck(Capabilities),
    Have(Vec<(DeviceId, u64)>),
    HeardRequest(Vec<DeviceId>),
    Heard(Vec<(DeviceId, u64)>),
    Receipts(Vec<wire::DeliveryReceipt>),
    Typing(bool),
    Reach(Reach),
    ReadPositions(ReadPositions),
    EntriesRequest { device: DeviceId, first_counter: u64, last_counter: u64 },
    Entries { entries: Vec<wire::Entry>, answers: Option<DeviceId> },
    Seeding { roots: Vec<Root>, stopped: Vec<Root> },
    SeedersRequest(EntryId),
    SeederHere(EntryId),
    ManifestRequest { root: Root, offset: u64 },
    ManifestPage { root: Root, offset: u64, total_bytes: u64, data: Bytes },
    RangesRequest { request: u32, root: Root, pieces: Vec<(u32, GroupRange)> },
    RangesRefused { request: u32, reason: RefusedReason },
    RangesCancel { request: u32 },
    SegmentsHeld { root: Root, held: Option<SegmentSet>, wants_reply: bool },
    SegmentsAssigned { root: Root, assigned: SegmentSet },
    RelayRequest { offer: EntryId, relays_max: u32 },
    RelayRoute { offer: EntryId, path: Vec<DeviceId> },
    FileTimes { root: Root, first_item: u32, modified_ns: Vec<i64> },
    DownloadDone(Root),
    ExtraConnection(wire::ExtraConnection),
    Ping { nonce: u64 },
    Pong { nonce: u64 },
    Signal(wire::SignedSignal),
    Goodbye,
    Package(RoutedPacket),
    Ledger(wire::LedgerNews),
}

/// What a device tells a neighbour about missing links.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reach {
    /// The devices to which the sender wants a link and has none.
    pub(crate) missing: BTreeSet<DeviceId>,
    /// Those of the receiver's missing devices that the sender is linked to.
    pub(crate) linked: BTreeSet<DeviceId>,
    pub(crate) carries_tunnels: bool,
}

/// Why a seeder doesn't serve a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RefusedReason {
    NotSeeded,
    SourceChanged,
    Busy,
    Invalid,
    ReadFailed,
}

/// Why a message could not be decoded as a control frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FrameError {
    #[error("a frame of {0} bytes is too long")]
    TooLong(usize),
    #[error("a malformed frame: {0}")]
    Malformed(&'static str),
    #[error(transparent)]
    Package(#[from] PacketError),
    /// A frame from a later version, which is skipped. The sender is not at fault.
    #[error("a frame of an unknown kind")]
    Unknown,
}

impl Frame {
    /// Decodes a message received from `sender`.
    pub(crate) fn decode(message: Bytes, sender: DeviceId) -> Result<Frame, FrameError> {
        if message.len() > limits::PEER_FRAME_BYTES_MAX {
            return Err(FrameError::TooLong(message.len()));
        }
        let frame = wire::PeerFrame::decode(message).map_err(|_| FrameError::Malformed("protobuf"))?;
        if !frame.requester_device_id.is_empty() && parse_device_id(&frame.requester_device_id)? != sender {
            // A request on behalf of another device. No version sends these yet, and the reply would go to the wrong
            // device.
            return Err(FrameError::Unknown);
        }
        Ok(match frame.kind.ok_or(FrameError::Unknown)? {
            Kind::Hello(hello) => Frame::Hello {
                speaks: Capabilities { version: hello.protocol_version, features: Features(hello.features) },
                device: parse_device_id(&hello.device_id)?,
                pool: PoolId::try_from(hello.pool_id.as_ref()).map_err(|_| FrameError::Malformed("pool id"))?,
                frame_bytes_max: hello.frame_bytes_max,
                wall_ms: hello.wall_ms,
            },
            Kind::HelloAck(ack) => {
                Frame::HelloAck(Capabilities { version: ack.protocol_version, features: Features(ack.features) })
            }
            Kind::Have(have) => {
                let heads = have.heads.iter().map(|head| Ok((parse_device_id(&head.device_id)?, head.counter)));
                Frame::Have(heads.collect::<Result<_, FrameError>>()?)
            }
            Kind::HeardRequest(request) => {
                Frame::HeardRequest(request.device_ids.iter().map(parse_device_id).collect::<Result<_, _>>()?)
            }
            Kind::Heard(heard) => {
                let heads = heard.heads.iter().map(|head| Ok((parse_device_id(&head.device_id)?, head.counter)));
                Frame::Heard(heads.collect::<Result<_, FrameError>>()?)
            }
            Kind::DeliveryReceipts(list) => Frame::Receipts(list.receipts),
            Kind::Typing(typing) => Frame::Typing(typing.active),
            Kind::ReadPositions(list) => Frame::ReadPositions(positions_from_wire(&list.positions)),
            Kind::Reach(reach) => Frame::Reach(Reach {
                missing: parse_reach_list(&reach.missing_device_ids)?,
                linked: parse_reach_list(&reach.linked_device_ids)?,
                carries_tunnels: reach.carries_tunnels,
            }),
            Kind::EntriesRequest(request) => Frame::EntriesRequest {
                device: parse_device_id(&request.device_id)?,
                first_counter: request.first_counter,
                last_counter: request.last_counter,
            },
            Kind::Entries(entries) => Frame::Entries {
                entries: entries.entries,
                answers: match entries.device_id.len() {
                    0 => None,
                    _ => Some(parse_device_id(&entries.device_id)?),
                },
            },
            Kind::Seeding(seeding) => Frame::Seeding {
                roots: parse_roots(&seeding.manifest_roots)?,
                stopped: parse_roots(&seeding.stopped_manifest_roots)?,
            },
            Kind::SeedersRequest(offer) => {
                Frame::SeedersRequest(EntryId { device: parse_device_id(&offer.device_id)?, counter: offer.counter })
            }
            Kind::SeederHere(offer) => {
                Frame::SeederHere(EntryId { device: parse_device_id(&offer.device_id)?, counter: offer.counter })
            }
            Kind::ManifestRequest(request) => {
                Frame::ManifestRequest { root: parse_root(&request.manifest_root)?, offset: request.offset }
            }
            Kind::ManifestPage(page) => Frame::ManifestPage {
                root: parse_root(&page.manifest_root)?,
                offset: page.offset,
                total_bytes: page.total_bytes,
                data: page.data,
            },
            Kind::RangesRequest(request) => {
                if request.items.is_empty() || request.items.len() > PIECES_PER_REQUEST_MAX {
                    return Err(FrameError::Malformed("number of pieces"));
                }
                let piece = |item: &wire::RangeItem| {
                    (item.file_index, GroupRange { first: item.first_group, count: item.group_count })
                };
                Frame::RangesRequest {
                    request: request.request_id,
                    root: parse_root(&request.manifest_root)?,
                    pieces: request.items.iter().map(piece).collect(),
                }
            }
            Kind::RangesRefused(refused) => {
                Frame::RangesRefused { request: refused.request_id, reason: reason_from_wire(refused.reason()) }
            }
            Kind::RangesCancel(cancel) => Frame::RangesCancel { request: cancel.request_id },
            Kind::SegmentsHeld(held) => Frame::SegmentsHeld {
                root: parse_root(&held.manifest_root)?,
                held: Some(parse_segments(&held.segments)?).filter(|_| !held.stopped),
                wants_reply: held.wants_reply,
            },
            Kind::SegmentsAssigned(assigned) => Frame::SegmentsAssigned {
                root: parse_root(&assigned.manifest_root)?,
                assigned: parse_segments(&assigned.segments)?,
            },
            Kind::RelayRequest(request) => {
                Frame::RelayRequest { offer: parse_offer(request.offer)?, relays_max: request.relays_max }
            }
            Kind::RelayRoute(route) if route.device_ids.len() > limits::RELAYS_PER_ROUTE_MAX => {
                return Err(FrameError::Malformed("length of a route"));
            }
            Kind::RelayRoute(route) => Frame::RelayRoute {
                offer: parse_offer(route.offer)?,
                path: route.device_ids.iter().map(parse_device_id).collect::<Result<_, _>>()?,
            },
            Kind::FileTimes(times) => Frame::FileTimes {
                root: parse_root(&times.manifest_root)?,
                first_item: times.first_item,
                modified_ns: times.modified_ns,
            },
            Kind::DownloadDone(done) => Frame::DownloadDone(parse_root(&done.manifest_root)?),
            Kind::ExtraConnection(signal) => Frame::ExtraConnection(signal),
            Kind::Ping(ping) => Frame::Ping { nonce: ping.nonce },
            Kind::Pong(pong) => Frame::Pong { nonce: pong.nonce },
            Kind::Signal(signal) => Frame::Signal(signal),
            Kind::Ledger(news) => Frame::Ledger(news),
            Kind::Goodbye(_) => Frame::Goodbye,
            Kind::Package(packet) => Frame::Package(RoutedPacket::from_wire(packet)?),
        })
    }

    /// Returns whether the frame makes or cancels a request.
    fn is_request(&self) -> bool {
        matches!(
            self,
            Frame::EntriesRequest { .. }
                | Frame::ManifestRequest { .. }
                | Frame::RangesRequest { .. }
                | Frame::RangesCancel { .. }
        )
    }

    /// Returns whether the frame is part of a download from one seeder, and so may travel in a tunnel.
    pub(crate) fn fits_tunnel(&self) -> bool {
        matches!(
            self,
            Frame::ManifestRequest { .. }
                | Frame::ManifestPage { .. }
                | Frame::FileTimes { .. }
                | Frame::RangesRequest { .. }
                | Frame::RangesRefused { .. }
                | Frame::RangesCancel { .. }
                | Frame::DownloadDone(_)
        )
    }

    /// Encodes the frame as a message from `sender`.
    pub(crate) fn encode(self, sender: DeviceId) -> Bytes {
        let id = |device: DeviceId| Bytes::copy_from_slice(device.as_bytes());
        let requester_device_id = if self.is_request() { id(sender) } else { Bytes::new() };
        let hash = |root: Root| Bytes::copy_from_slice(&root.0);
        let entry = |EntryId { device, counter }| wire::EntryRef { device_id: id(device), counter };
        let kind = match self {
            Frame::Hello { speaks, device, pool, frame_bytes_max, wall_ms } => Kind::Hello(wire::Hello {
                protocol_version: speaks.version,
                features: speaks.features.0,
                device_id: id(device),
                pool_id: Bytes::copy_from_slice(pool.as_bytes()),
                frame_bytes_max,
                wall_ms,
            }),
            Frame::HelloAck(agreed) => {
                Kind::HelloAck(wire::HelloAck { protocol_version: agreed.version, features: agreed.features.0 })
            }
            Frame::Have(heads) => {
                let head = |(device, counter)| wire::ChainHead { device_id: id(device), counter };
                Kind::Have(wire::Have { heads: heads.into_iter().map(head).collect() })
            }
            Frame::HeardRequest(devices) => {
                Kind::HeardRequest(wire::HeardRequest { device_ids: devices.into_iter().map(id).collect() })
            }
            Frame::Heard(heads) => {
                let head = |(device, counter)| wire::ChainHead { device_id: id(device), counter };
                Kind::Heard(wire::Have { heads: heads.into_iter().map(head).collect() })
            }
            Frame::Receipts(receipts) => Kind::DeliveryReceipts(wire::DeliveryReceipts { receipts }),
            Frame::Typing(active) => Kind::Typing(wire::Typing { active }),
            Frame::ReadPositions(it) => Kind::ReadPositions(wire::ReadPositions { positions: positions_to_wire(&it) }),
            Frame::Reach(Reach { missing, linked, carries_tunnels }) => Kind::Reach(wire::Reach {
                missing_device_ids: missing.into_iter().map(id).collect(),
                linked_device_ids: linked.into_iter().map(id).collect(),
                carries_tunnels,
            }),
            Frame::EntriesRequest { device, first_counter, last_counter } => {
                Kind::EntriesRequest(wire::EntriesRequest { device_id: id(device), first_counter, last_counter })
            }
            Frame::Entries { entries, answers } => {
                Kind::Entries(wire::Entries { entries, device_id: answers.map(id).unwrap_or_default() })
            }
            Frame::Seeding { roots, stopped } => Kind::Seeding(wire::Seeding {
                manifest_roots: roots.into_iter().map(hash).collect(),
                stopped_manifest_roots: stopped.into_iter().map(hash).collect(),
            }),
            Frame::SeedersRequest(EntryId { device, counter }) => {
                Kind::SeedersRequest(wire::EntryRef { device_id: id(device), counter })
            }
            Frame::SeederHere(EntryId { device, counter }) => {
                Kind::SeederHere(wire::EntryRef { device_id: id(device), counter })
            }
            Frame::ManifestRequest { root, offset } => {
                Kind::ManifestRequest(wire::ManifestRequest { manifest_root: hash(root), offset })
            }
            Frame::ManifestPage { root, offset, total_bytes, data } => {
                Kind::ManifestPage(wire::ManifestPage { manifest_root: hash(root), offset, total_bytes, data })
            }
            Frame::RangesRequest { request, root, pieces } => {
                let item = |(file_index, range): (u32, GroupRange)| wire::RangeItem {
                    file_index,
                    first_group: range.first,
                    group_count: range.count,
                };
                Kind::RangesRequest(wire::RangesRequest {
                    request_id: request,
                    manifest_root: hash(root),
                    items: pieces.into_iter().map(item).collect(),
                })
            }
            Frame::RangesRefused { request, reason } => {
                let mut refused = wire::RangesRefused { request_id: request, reason: 0 };
                refused.set_reason(reason_to_wire(reason));
                Kind::RangesRefused(refused)
            }
            Frame::RangesCancel { request } => Kind::RangesCancel(wire::RangesCancel { request_id: request }),
            Frame::SegmentsHeld { root, held, wants_reply } => Kind::SegmentsHeld(wire::SegmentsHeld {
                manifest_root: hash(root),
                stopped: held.is_none(),
                segments: held.unwrap_or_default().encode(),
                wants_reply,
            }),
            Frame::SegmentsAssigned { root, assigned } => Kind::SegmentsAssigned(wire::SegmentsAssigned {
                manifest_root: hash(root),
                segments: assigned.encode(),
            }),
            Frame::RelayRequest { offer, relays_max } => {
                Kind::RelayRequest(wire::RelayRequest { offer: Some(entry(offer)), relays_max })
            }
            Frame::RelayRoute { offer, path } => Kind::RelayRoute(wire::RelayRoute {
                offer: Some(entry(offer)),
                device_ids: path.into_iter().map(id).collect(),
            }),
            Frame::FileTimes { root, first_item, modified_ns } => {
                Kind::FileTimes(wire::FileTimes { manifest_root: hash(root), first_item, modified_ns })
            }
            Frame::DownloadDone(root) => Kind::DownloadDone(wire::DownloadDone { manifest_root: hash(root) }),
            Frame::ExtraConnection(signal) => Kind::ExtraConnection(signal),
            Frame::Ping { nonce } => Kind::Ping(wire::Ping { nonce }),
            Frame::Pong { nonce } => Kind::Pong(wire::Pong { nonce }),
            Frame::Signal(signal) => Kind::Signal(signal),
            Frame::Ledger(news) => Kind::Ledger(news),
            Frame::Goodbye => Kind::Goodbye(wire::Goodbye {}),
            Frame::Package(packet) => Kind::Package(packet.to_wire()),
        };
        Bytes::from(wire::PeerFrame { requester_device_id, kind: Some(kind) }.encode_to_vec())
    }

    /// Builds a frame from as many of the entries as fit. Returns it with their count.
    pub(crate) fn pack_entries<'a>(
        entries: impl IntoIterator<Item = &'a StoredEntry>,
        answers: Option<DeviceId>,
    ) -> (Frame, usize) {
        let mut bytes = 0;
        let fitting = entries.into_iter().take_while(|entry| {
            bytes += entry.wire_bytes();
            bytes <= ENTRIES_FRAME_BYTES_MAX
        });
        let entries: Vec<wire::Entry> = fitting.map(StoredEntry::to_wire).collect();
        let count = entries.len();
        (Frame::Entries { entries, answers }, count)
    }
}

fn parse_device_id(bytes: &Bytes) -> Result<DeviceId, FrameError> {
    DeviceId::try_from(bytes.as_ref()).map_err(|_| FrameError::Malformed("device id"))
}

fn parse_reach_list(ids: &[Bytes]) -> Result<BTreeSet<DeviceId>, FrameError> {
    ids.iter().take(REACH_DEVICES_MAX).map(parse_device_id).collect()
}

fn parse_root(bytes: &Bytes) -> Result<Root, FrameError> {
    Root::try_from(bytes.as_ref()).map_err(|_| FrameError::Malformed("root"))
}

fn parse_roots(bytes: &[Bytes]) -> Result<Vec<Root>, FrameError> {
    bytes.iter().map(parse_root).collect()
}

fn parse_segments(bitmap: &[u8]) -> Result<SegmentSet, FrameError> {
    SegmentSet::decode(bitmap).ok_or(FrameError::Malformed("number of segments"))
}

fn parse_offer(offer: Option<wire::EntryRef>) -> Result<EntryId, FrameError> {
    let offer = offer.ok_or(FrameError::Malformed("offer"))?;
    Ok(EntryId { device: parse_device_id(&offer.device_id)?, counter: offer.counter })
}

fn reason_to_wire(reason: RefusedReason) -> wire::ranges_refused::Reason {
    match reason {
        RefusedReason::NotSeeded => wire::ranges_refused::Reason::NotSeeded,
        RefusedReason::SourceChanged => wire::ranges_refused::Reason::SourceChanged,
        RefusedReason::Busy => wire::ranges_refused::Reason::Busy,
        RefusedReason::Invalid => wire::ranges_refused::Reason::Invalid,
        RefusedReason::ReadFailed => wire::ranges_refused::Reason::ReadFailed,
    }
}

fn reason_from_wire(reason: wire::ranges_refused::Reason) -> RefusedReason {
    match reason {
        wire::ranges_refused::Reason::NotSeeded => RefusedReason::NotSeeded,
        wire::ranges_refused::Reason::SourceChanged => RefusedReason::SourceChanged,
        wire::ranges_refused::Reason::Busy => RefusedReason::Busy,
        wire::ranges_refused::Reason::Invalid => RefusedReason::Invalid,
        wire::ranges_refused::Reason::ReadFailed | wire::ranges_refused::Reason::Unspecified => {
            RefusedReason::ReadFailed
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::network::packet::{Destination, PayloadKind};

    const ME: DeviceId = DeviceId([8; 16]);

    fn sample_frames() -> Vec<Frame> {
        let (device, root) = (DeviceId([3; 16]), Root([4; 32]));
        let speaks = Capabilities { version: 3, features: Features(5) };
        let packet = RoutedPacket {
            source: device,
            source_epoch: 2,
            destinations: vec![Destination { device: DeviceId([5; 16]), visited: true }],
            lane: Some(0),
            number: 0,
            signature: Bytes::new(),
            hops_left: 9,
            kind: PayloadKind::Control,
            payload: Bytes::from_static(b"frame"),
        };
        vec![
            Frame::Hello { speaks, device, pool: PoolId([1; 16]), frame_bytes_max: 65536, wall_ms: 5 },
            Frame::HelloAck(speaks),
            Frame::Have(vec![(device, 7)]),
            Frame::Receipts(vec![wire::DeliveryReceipt::default()]),
            Frame::Typing(true),
            Frame::EntriesRequest { device, first_counter: 1, last_counter: 9 },
            Frame::Entries { entries: vec![wire::Entry::default()], answers: Some(device) },
            Frame::Seeding { roots: vec![root], stopped: vec![] },
            Frame::FileTimes { root, first_item: 7, modified_ns: vec![0, -1, i64::MAX] },
            Frame::DownloadDone(root),
            Frame::ManifestRequest { root, offset: 48 },
            Frame::ManifestPage { root, offset: 48, total_bytes: 99, data: Bytes::from_static(b"data") },
            Frame::RangesRequest { request: 1, root, pieces: vec![(2, GroupRange { first: 3, count: 4 })] },
            Frame::RangesRefused { request: 1, reason: RefusedReason::Busy },
            Frame::RangesCancel { request: 1 },
            Frame::SegmentsHeld { root, held: Some(SegmentSet::from_iter([0, 77])), wants_reply: true },
            Frame::SegmentsHeld { root, held: None, wants_reply: false },
            Frame::SegmentsAssigned { root, assigned: SegmentSet::from_iter([5]) },
            Frame::RelayRequest { offer: EntryId { device, counter: 2 }, relays_max: 3 },
            Frame::RelayRoute {
                offer: EntryId { device, counter: 2 },
                path: vec![device; limits::RELAYS_PER_ROUTE_MAX],
            },
            Frame::Ping { nonce: 1 },
            Frame::Pong { nonce: 1 },
            Frame::Signal(wire::SignedSignal::default()),
            Frame::Goodbye,
            Frame::Package(packet),
        ]
    }

    #[test]
    fn frames_round_trip() {
        for frame in sample_frames() {
            assert_eq!(Frame::decode(frame.clone().encode(ME), ME), Ok(frame));
        }
    }

    #[test]
    fn oversized_and_unknown_frames_are_refused() {
        let long = Bytes::from(vec![0; limits::PEER_FRAME_BYTES_MAX + 1]);
        assert_eq!(Frame::decode(long, ME), Err(FrameError::TooLong(limits::PEER_FRAME_BYTES_MAX + 1)));
        assert_eq!(Frame::decode(Bytes::new(), ME), Err(FrameError::Unknown));
        let request = |pieces: usize| {
            let piece = (0, GroupRange { first: 0, count: 1 });
            Frame::RangesRequest { request: 1, root: Root([1; 32]), pieces: vec![piece; pieces] }.encode(ME)
        };
        for pieces in [0, PIECES_PER_REQUEST_MAX + 1] {
            assert_eq!(Frame::decode(request(pieces), ME), Err(FrameError::Malformed("number of pieces")));
        }
        let route = Frame::RelayRoute {
            offer: EntryId { device: ME, counter: 1 },
            path: vec![ME; limits::RELAYS_PER_ROUTE_MAX + 1],
        };
        assert_eq!(Frame::decode(route.encode(ME), ME), Err(FrameError::Malformed("length of a route")));
        // A frame with the unknown protobuf field 1000, as a later version might send.
        assert_eq!(Frame::decode(Bytes::from_static(&[0xc0, 0x3e, 1]), ME), Err(FrameError::Unknown));
    }

    /// A relay of a later version may make a request on behalf of another device. Such a request is skipped, because
    /// the reply would go to the wrong device.
    #[test]
    fn skips_requests_made_on_behalf_of_another_device() {
        let other = DeviceId([9; 16]);
        for frame in sample_frames() {
            let expected = if frame.is_request() { Err(FrameError::Unknown) } else { Ok(frame.clone()) };
            assert_eq!(Frame::decode(frame.encode(other), ME), expected);
        }
    }

    #[test]
    fn largest_frames_fit_size_limit() {
        let heads = Frame::Have(vec![(DeviceId([0xff; 16]), u64::MAX); HEADS_PER_FRAME_MAX]);
        let roots = Frame::Seeding { roots: vec![Root([0xff; 32]); ROOTS_PER_FRAME_MAX], stopped: vec![] };
        let piece = (u32::MAX, GroupRange { first: u64::MAX >> 1, count: u32::MAX });
        let pieces = vec![piece; PIECES_PER_REQUEST_MAX];
        let request = Frame::RangesRequest { request: u32::MAX, root: Root([0xff; 32]), pieces };
        for frame in [heads, roots, request] {
            assert!(frame.encode(ME).len() <= limits::PEER_FRAME_BYTES_MAX);
        }
    }

    proptest! {
        #[test]
        fn decoding_arbitrary_bytes_never_panics(message: Vec<u8>) {
            let _ = Frame::decode(Bytes::from(message), ME);
        }

        #[test]
        fn decoding_corrupted_frames_never_panics(which in 0..sample_frames().len(), at: usize, by: u8) {
            let mut message = sample_frames().swap_remove(which).encode(ME).to_vec();
            if !message.is_empty() {
                let at = at % message.len();
                message[at] ^= by;
            }
            let _ = Frame::decode(Bytes::from(message), ME);
        }
    }
}
