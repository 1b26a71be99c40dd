//! CRC-32 framing for messages between nodes, so that the receiver detects bits flipped in memory or in transit.

use super::CodecError;
use bytes::{Buf, BufMut, Bytes, BytesMut};

const CHECKSUM_BYTES: usize = 4;

/// Returns the CRC-32 of the concatenation of `pieces`.
pub(crate) fn checksum(pieces: &[&[u8]]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    for piece in pieces {
        hasher.update(piece);
    }
    hasher.finalize()
}

/// Returns a function that computes [`checksum`] of one piece. It detects the CPU's features only once.
pub(crate) fn checksummer() -> impl Fn(&[u8]) -> u32 {
    let empty = crc32fast::Hasher::new();
    move |bytes| {
        let mut hasher = empty.clone();
        hasher.update(bytes);
        hasher.finalize()
    }
}

/// Encodes a message, prefixed with its checksum.
pub(super) fn encode_frame(message: &impl prost::Message) -> Bytes {
    let mut frame = BytesMut::with_capacity(CHECKSUM_BYTES + message.encoded_len());
    frame.put_u32_le(0);
    message.encode(&mut frame).expect("the buffer grows as needed");
    let sum = checksum(&[&frame[CHECKSUM_BYTES..]]);
    frame[..CHECKSUM_BYTES].copy_from_slice(&sum.to_le_bytes());
    frame.freeze()
}

/// Verifies the checksum and decodes the message. Its `Bytes` fields are slices of `frame`, not copies.
pub(super) fn decode_frame<M: prost::Message + Default>(mut frame: Bytes, bytes_max: usize) -> Result<M, CodecError> {
    if frame.len() < CHECKSUM_BYTES || frame.len() > bytes_max {
        return Err(CodecError::new(format!("a frame of {} bytes", frame.len())));
    }
    let sum = frame.get_u32_le();
    if checksum(&[&frame]) != sum {
        return Err(CodecError::new("checksum mismatch"));
    }
    Ok(M::decode(frame)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rockpool_proto::engine::v1::Span;

    #[test]
    fn checksum_detects_any_flipped_bit() {
        let span = Span { start: Bytes::from_static(b"a"), end: Bytes::from_static(b"b") };
        let frame = encode_frame(&span);
        assert_eq!(decode_frame::<Span>(frame.clone(), 100).unwrap(), span);
        for bit in 0..frame.len() * 8 {
            let mut bad = frame.to_vec();
            bad[bit / 8] ^= 1 << (bit % 8);
            decode_frame::<Span>(bad.into(), 100).unwrap_err();
        }
        decode_frame::<Span>(frame.slice(..3), 100).unwrap_err();
        decode_frame::<Span>(frame, 5).unwrap_err();
    }
}
