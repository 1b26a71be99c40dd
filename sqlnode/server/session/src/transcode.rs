//! Converts the names, statements and messages in protocol frames between UTF-8 and the client's encoding. Values are
//! converted when they are encoded or decoded.

use bytes::{Buf, BufMut, BytesMut};
use rockpool_types::{Encoding, SqlError};

/// The type byte and the length field of a frame.
const HEADER_BYTES: usize = 5;
/// The bytes that follow each column's name in a RowDescription.
const COLUMN_DETAILS_BYTES: usize = 18;

fn put_frame(buffer: &mut BytesMut, kind: u8, body: &[u8]) {
    buffer.put_u8(kind);
    buffer.put_i32(i32::try_from(body.len() + 4).unwrap_or(i32::MAX));
    buffer.put_slice(body);
}

/// Converts the first frame in a client's input to UTF-8, if it is complete; it must then be consumed before the next
/// call. A frame with an invalid character is removed.
pub fn transcode_client_frame(input: &mut BytesMut, encoding: Encoding) -> Result<(), SqlError> {
    let (kind, strings) = match input.first() {
        _ if encoding.is_utf8() => return Ok(()),
        Some(&kind @ (b'Q' | b'D' | b'C' | b'E')) => (kind, 1),
        Some(&kind @ (b'P' | b'B')) => (kind, 2),
        _ => return Ok(()),
    };
    let length = input.get(1..HEADER_BYTES).map(|mut bytes| bytes.get_u32() as usize);
    let Some(body) = length.and_then(|length| input.get(HEADER_BYTES..length + 1)) else { return Ok(()) };
    let text_bytes = body.split_inclusive(|byte| *byte == 0).take(strings).map(<[u8]>::len).sum();
    if body[..text_bytes].is_ascii() {
        return Ok(());
    }
    let frame_bytes = HEADER_BYTES + body.len();
    let frame = input.split_to(frame_bytes);
    let (text, rest) = frame[HEADER_BYTES..].split_at(text_bytes);
    let mut converted = BytesMut::new();
    put_frame(&mut converted, kind, &[encoding.decode(text)?.as_bytes(), rest].concat());
    converted.put_slice(input);
    *input = converted;
    Ok(())
}

/// Converts the last frame in the output, which begins at `start`, to the client's encoding.
pub fn transcode_server_frame(output: &mut BytesMut, start: usize, encoding: Encoding) {
    if encoding.is_utf8() || !matches!(output.get(start), Some(b'E' | b'N' | b'S' | b'T')) {
        return;
    }
    let frame = output.split_off(start);
    let convert = |text: &[u8]| encoding.encode_lossy(&String::from_utf8_lossy(text));
    let body = match (frame[0], &frame[HEADER_BYTES..]) {
        (b'T', [high, low, columns @ ..]) => {
            let (mut body, mut rest) = (vec![*high, *low], columns);
            while let Some(name_bytes) = rest.iter().position(|byte| *byte == 0)
                && let Some((column, others)) = rest.split_at_checked(name_bytes + 1 + COLUMN_DETAILS_BYTES)
            {
                body.extend(convert(&column[..name_bytes]));
                body.extend(&column[name_bytes..]);
                rest = others;
            }
            body
        }
        (_, strings) => convert(strings),
    };
    put_frame(output, frame[0], &body);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: u8, body: &[u8]) -> BytesMut {
        let mut buffer = BytesMut::new();
        put_frame(&mut buffer, kind, body);
        buffer
    }

    #[test]
    fn converts_the_strings_of_a_complete_client_frame() {
        let encoding = Encoding::of_setting(Some("WIN1252"));
        let convert = |bytes: &[u8]| {
            let mut input = BytesMut::from(bytes);
            (transcode_client_frame(&mut input, encoding).is_ok(), input.to_vec())
        };
        let (parse, sync) = (frame(b'P', b"\xe9\0'\x80'\0\0\x01\0\0\x0e\xda"), frame(b'S', b""));
        let expected = frame(b'P', &["é\0'€'\0".as_bytes(), b"\0\x01\0\0\x0e\xda"].concat());
        assert_eq!(convert(&[&parse[..], &sync].concat()), (true, [&expected[..], &sync].concat()));
        assert_eq!(convert(&[&frame(b'Q', b"\x81\0")[..], &sync].concat()), (false, sync.to_vec()));
        for incomplete in (0..parse.len()).map(|length| &parse[..length]).chain([&b"Q\0\0\0\0\xe9"[..]]) {
            assert_eq!(convert(incomplete), (true, incomplete.to_vec()));
        }
    }

    #[test]
    fn converts_column_names_and_messages() {
        let convert = |kind, body: &[u8]| {
            let mut output = BytesMut::from(&[b"\xff", &frame(kind, body)[..]].concat()[..]);
            transcode_server_frame(&mut output, 1, Encoding::of_setting(Some("LATIN1")));
            output.split_off(1)
        };
        let columns = |name: &[u8]| [b"\0\x02", name, &[0], &[0xff; 18], name, &[0; 19]].concat();
        assert_eq!(convert(b'T', &columns("é".as_bytes())), frame(b'T', &columns(b"\xe9")));
        assert_eq!(convert(b'E', "Mé €\0\0".as_bytes()), frame(b'E', b"M\xe9 ?\0\0"));
    }
}
