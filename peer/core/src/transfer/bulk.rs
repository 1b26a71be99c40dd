//! The binary layout of bulk frames. They avoid protobuf so that payloads can be zero-copy slices of the received
//! message.
//!
//! ```text
//!   0      1      2             4                    8                    12                   16
//!   | kind | zero | count (u16) | request (u32)      | file (u32)         | first group (u32)  | payload ...
//! ```
//!
//! Numbers are big-endian. The fields by kind, where `-` means zero:
//!
//! | kind | count | request | file | first group | payload |
//! |---|---|---|---|---|---|
//! | 1 HELLO | - | - | - | - | none; each side's first message, repeated until acknowledged |
//! | 2 HELLO_ACK | - | - | - | - | none; nothing else is sent until it arrives |
//! | 3 PROOF | groups proven | request | index in the manifest | first group | hashes, 32 bytes each |
//! | 4 DATA | groups, 1 to 3 | request | index | first group | their bytes |
//! | 5 SMALL | files | request | - | - | for each: index (u32), length (u32), bytes |
//! | 6 ZEROS | groups | request | index | first group | none; equivalent to DATA with all zeros |
//! | 7 MARK | - | - | - | - | a byte count (u64); links with extra connections consume it before decoding |
//! | 8 TUNNEL | - | - | - | - | a `TunnelFrame`; also consumed before decoding |
//!
//! Version and features are negotiated on the control channel, before the bulk connection exists. Kinds from later
//! versions have the same header and are skipped. The reserved zero byte is ignored.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use rockpool_proto::limits;

use super::GroupRange;

/// The size of a chunk group, the unit in which file data is verified.
pub const GROUP_BYTES: usize = 16 * 1024;
pub(crate) const HASH_BYTES: usize = 32;

/// The hash of a non-root subtree of a file's Merkle tree.
pub type GroupHash = [u8; HASH_BYTES];

/// The size of a bulk frame's header.
pub(crate) const HEADER_BYTES: usize = 16;
/// The most whole chunk groups that fit in one frame.
pub(crate) const DATA_GROUPS_MAX: u32 = ((limits::PEER_FRAME_BYTES_MAX - HEADER_BYTES) / GROUP_BYTES) as u32;
/// The size of each file's header in a SMALL frame.
const SMALL_HEADER_BYTES: usize = 8;

/// The type of a bulk frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BulkKind {
    Hello = 1,
    HelloAck = 2,
    Proof = 3,
    Data = 4,
    Small = 5,
    Zeros = 6,
}

/// The 16-byte header of a bulk frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BulkHeader {
    pub kind: BulkKind,
    pub count: u16,
    pub request: u32,
    pub file: u32,
    pub first: u64,
}

impl BulkHeader {
    pub(super) fn encode(&self, buffer: &mut BytesMut) {
        buffer.put_u8(self.kind as u8);
        buffer.put_u8(0);
        buffer.put_u16(self.count);
        buffer.put_u32(self.request);
        buffer.put_u32(self.file);
        buffer.put_u32(u32::try_from(self.first).expect("manifests bound the size of files"));
    }
}

/// A decoded bulk frame. Its slices share the message's memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BulkFrame {
    Hello,
    HelloAck,
    Proof {
        request: u32,
        file: u32,
        range: GroupRange,
        hashes: Bytes,
    },
    Data {
        request: u32,
        file: u32,
        range: GroupRange,
        data: Bytes,
    },
    Small {
        request: u32,
        files: Vec<(u32, Bytes)>,
    },
    Zeros {
        request: u32,
        file: u32,
        range: GroupRange,
    },
    /// A kind from a later version, which is skipped.
    Unknown,
}

/// The error for a malformed bulk frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a malformed bulk frame: {0}")]
pub struct BadBulkFrame(&'static str);

impl BulkFrame {
    /// Returns the id of the request that the frame answers.
    pub(crate) fn request(&self) -> Option<u32> {
        match self {
            BulkFrame::Proof { request, .. }
            | BulkFrame::Data { request, .. }
            | BulkFrame::Zeros { request, .. }
            | BulkFrame::Small { request, .. } => Some(*request),
            BulkFrame::Hello | BulkFrame::HelloAck | BulkFrame::Unknown => None,
        }
    }

    /// Decodes a message. Never panics, whatever the input.
    pub fn decode(mut message: Bytes) -> Result<BulkFrame, BadBulkFrame> {
        if message.len() > limits::PEER_FRAME_BYTES_MAX {
            return Err(BadBulkFrame("too long"));
        }
        if message.len() < HEADER_BYTES {
            return Err(BadBulkFrame("too short"));
        }
        let (kind, _, count) = (message.get_u8(), message.get_u8(), message.get_u16());
        let (request, file, first) = (message.get_u32(), message.get_u32(), u64::from(message.get_u32()));
        let range = GroupRange { first, count: u32::from(count) };
        Ok(match kind {
            1 => BulkFrame::Hello,
            2 => BulkFrame::HelloAck,
            3 | 4 | 6 if count == 0 => return Err(BadBulkFrame("no groups")),
            3 => BulkFrame::Proof { request, file, range, hashes: message },
            4 => BulkFrame::Data { request, file, range, data: message },
            5 => BulkFrame::Small { request, files: decode_small_files(count, message)? },
            6 if message.is_empty() => BulkFrame::Zeros { request, file, range },
            6 => return Err(BadBulkFrame("bytes behind zeros")),
            _ => BulkFrame::Unknown,
        })
    }
}

fn decode_small_files(count: u16, mut payload: Bytes) -> Result<Vec<(u32, Bytes)>, BadBulkFrame> {
    // Each file takes at least eight bytes, so a false count cannot force an allocation out of proportion to the
    // message.
    if usize::from(count) * SMALL_HEADER_BYTES > payload.len() {
        return Err(BadBulkFrame("more files than fit"));
    }
    let mut files = Vec::with_capacity(usize::from(count));
    for _ in 0..count {
        if payload.remaining() < SMALL_HEADER_BYTES {
            return Err(BadBulkFrame("a small file is cut off"));
        }
        let (file, length) = (payload.get_u32(), payload.get_u32() as usize);
        if length > payload.remaining() {
            return Err(BadBulkFrame("a small file is cut off"));
        }
        files.push((file, payload.split_to(length)));
    }
    if payload.has_remaining() { Err(BadBulkFrame("bytes behind the last file")) } else { Ok(files) }
}

fn encode_header_only(kind: BulkKind) -> Bytes {
    let mut buffer = BytesMut::with_capacity(HEADER_BYTES);
    BulkHeader { kind, count: 0, request: 0, file: 0, first: 0 }.encode(&mut buffer);
    buffer.freeze()
}

pub(crate) fn encode_hello() -> Bytes {
    encode_header_only(BulkKind::Hello)
}

pub(crate) fn encode_hello_ack() -> Bytes {
    encode_header_only(BulkKind::HelloAck)
}

pub(crate) fn encode_proof(request: u32, file: u32, range: GroupRange, proof: &[GroupHash]) -> Bytes {
    let mut buffer = BytesMut::with_capacity(HEADER_BYTES + proof.len() * HASH_BYTES);
    let count = u16::try_from(range.count).expect("a range lies within a block");
    BulkHeader { kind: BulkKind::Proof, count, request, file, first: range.first }.encode(&mut buffer);
    proof.iter().for_each(|hash| buffer.extend_from_slice(hash));
    buffer.freeze()
}

pub(super) fn encode_zeros(request: u32, file: u32, range: GroupRange) -> Bytes {
    let mut buffer = BytesMut::with_capacity(HEADER_BYTES);
    let count = u16::try_from(range.count).expect("a range lies within a block");
    BulkHeader { kind: BulkKind::Zeros, count, request, file, first: range.first }.encode(&mut buffer);
    buffer.freeze()
}

/// Packs small files into shared frames.
#[derive(Debug)]
pub(super) struct SmallBatch {
    request: u32,
    count: u16,
    buffer: BytesMut,
}

impl SmallBatch {
    pub(super) fn new(request: u32) -> SmallBatch {
        SmallBatch { request, count: 0, buffer: BytesMut::new() }
    }

    /// Reserves space for a file's bytes, for the caller to fill. A full frame is moved to `frames` first.
    pub(super) fn reserve_file(&mut self, file: u32, length: usize, frames: &mut Vec<Bytes>) -> &mut [u8] {
        debug_assert!(length <= GROUP_BYTES);
        if self.buffer.len() + SMALL_HEADER_BYTES + length > limits::PEER_FRAME_BYTES_MAX {
            self.flush(frames);
        }
        if self.buffer.is_empty() {
            self.buffer.reserve(limits::PEER_FRAME_BYTES_MAX.min(4 * GROUP_BYTES));
            self.buffer.put_bytes(0, HEADER_BYTES);
        }
        self.count += 1;
        self.buffer.put_u32(file);
        self.buffer.put_u32(u32::try_from(length).expect("at most a group"));
        let start = self.buffer.len();
        self.buffer.put_bytes(0, length);
        &mut self.buffer[start..]
    }

    pub(super) fn flush(&mut self, frames: &mut Vec<Bytes>) {
        if self.count == 0 {
            return;
        }
        let mut header = BytesMut::with_capacity(HEADER_BYTES);
        BulkHeader { kind: BulkKind::Small, count: self.count, request: self.request, file: 0, first: 0 }
            .encode(&mut header);
        self.buffer[..HEADER_BYTES].copy_from_slice(&header);
        self.count = 0;
        frames.push(std::mem::take(&mut self.buffer).freeze());
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn frames_round_trip() {
        let range = GroupRange { first: 7, count: 2 };
        let proof = encode_proof(9, 4, range, &[[1; 32], [2; 32]]);
        let expected = [[1u8; 32], [2; 32]].concat();
        let decoded = BulkFrame::Proof { request: 9, file: 4, range, hashes: expected.into() };
        assert_eq!(BulkFrame::decode(proof), Ok(decoded));
        let zeros = encode_zeros(9, 4, range);
        assert_eq!(BulkFrame::decode(zeros.clone()), Ok(BulkFrame::Zeros { request: 9, file: 4, range }));
        assert!(BulkFrame::decode([&zeros[..], &[0]].concat().into()).is_err());
        assert_eq!(BulkFrame::decode(encode_hello()), Ok(BulkFrame::Hello));
        assert_eq!(BulkFrame::decode(encode_hello_ack()), Ok(BulkFrame::HelloAck));
    }

    #[test]
    fn frames_of_later_versions_are_skipped() {
        let mut later = encode_hello().to_vec();
        (later[0], later[1]) = (200, 9);
        assert_eq!(BulkFrame::decode(later.clone().into()), Ok(BulkFrame::Unknown));
        later[0] = BulkKind::Hello as u8;
        assert_eq!(BulkFrame::decode(later.into()), Ok(BulkFrame::Hello));
    }

    #[test]
    fn small_files_share_frames_that_are_never_too_long() {
        let mut frames = Vec::new();
        let mut batch = SmallBatch::new(5);
        let files: Vec<(u32, Vec<u8>)> =
            (0..500).map(|n| (n, vec![n as u8; (n as usize * 97) % GROUP_BYTES])).collect();
        for (file, content) in &files {
            batch.reserve_file(*file, content.len(), &mut frames).copy_from_slice(content);
        }
        batch.flush(&mut frames);
        assert!(frames.iter().all(|frame| frame.len() <= limits::PEER_FRAME_BYTES_MAX));
        let mut received = Vec::new();
        for frame in frames {
            let Ok(BulkFrame::Small { request: 5, files }) = BulkFrame::decode(frame) else { panic!("a small frame") };
            received.extend(files.into_iter().map(|(file, content)| (file, content.to_vec())));
        }
        assert_eq!(received, files);
    }

    /// Known pitfall: a negative or huge length in a frame (Syncthing CVE-2021-21404, croc#1217).
    #[test]
    fn rejects_inconsistent_length_fields() {
        let small = |count: u16, length: u32, payload: &[u8]| {
            let mut buffer = BytesMut::new();
            BulkHeader { kind: BulkKind::Small, count, request: 0, file: 0, first: 0 }.encode(&mut buffer);
            buffer.put_u32(0);
            buffer.put_u32(length);
            buffer.extend_from_slice(payload);
            BulkFrame::decode(buffer.freeze())
        };
        assert!(small(1, 3, b"abc").is_ok());
        for (count, length, payload) in [
            (1, u32::MAX, &b"abc"[..]),
            (1, 4, b"abc"),
            (u16::MAX, 0, b""),
            (1, 2, b"abc"),
            (0, 0, b""),
            (2, 3, b"abc"),
        ] {
            assert!(small(count, length, payload).is_err(), "{count} {length}");
        }
        assert!(BulkFrame::decode(Bytes::from(vec![0; limits::PEER_FRAME_BYTES_MAX + 1])).is_err());
    }

    proptest! {
        #[test]
        fn decoding_arbitrary_bytes_never_panics(kind in 0u8..8, mut message: Vec<u8>) {
            let _ = BulkFrame::decode(Bytes::from(message.clone()));
            if let Some(first) = message.first_mut() {
                *first = kind;
            }
            if let Some(second) = message.get_mut(1) {
                *second = 0;
            }
            let _ = BulkFrame::decode(Bytes::from(message));
        }
    }
}
