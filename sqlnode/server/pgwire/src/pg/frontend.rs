//! Panic-free decoder for the messages that PostgreSQL clients send.
//!
//! pgwire's decoders read past the end of a truncated body, so they are not used for input. Here a complete frame is
//! split off first, and every field is read from that frame only. Output does use pgwire's messages.

use bytes::{Buf, Bytes, BytesMut};
use rockpool_session::{Bind, Frontend, Target};

/// A framing or decoding error. Except for invalid text, it ends the connection, since the two sides no longer agree on
/// message boundaries.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FrameError {
    /// The length field is below the minimum or above the limit.
    #[error("invalid message length {0}; {1} bytes are the most")]
    Length(i64, usize),
    /// The message type is unknown.
    #[error("invalid frontend message type {0}")]
    Type(u8),
    /// The message body is truncated or has trailing bytes.
    #[error("invalid message format")]
    Body,
    /// A string is not valid UTF-8, from this byte on.
    #[error("invalid byte sequence for encoding \"UTF8\": {0:#04x}")]
    Text(u8),
}

/// The first message of a connection, which has no type byte.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OpeningMessage {
    Tls,
    Gss,
    Cancel { process: i32, secret: Bytes },
    Startup(StartupPacket),
}

/// The protocol version and parameters of a StartupMessage.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StartupPacket {
    pub(crate) minor: u16,
    pub(crate) parameters: Vec<(String, String)>,
}

const CANCEL_REQUEST_CODE: i32 = 80_877_102;
const SSL_REQUEST_CODE: i32 = 80_877_103;
const GSSENC_REQUEST_CODE: i32 = 80_877_104;
const PROTOCOL_MAJOR: i32 = 3;

/// Removes and decodes the next message in `buffer`, or returns `None` if it is incomplete.
pub(crate) fn next_message(buffer: &mut BytesMut, bytes_max: usize) -> Result<Option<Frontend>, FrameError> {
    let Some(&kind) = buffer.first() else { return Ok(None) };
    // Check the type first, so that garbage is reported as such and not as an oversized message.
    if !b"QPBDECHSXpdcfF".contains(&kind) {
        return Err(FrameError::Type(kind));
    }
    let Some(length) = frame_length(&buffer[1..], 4, bytes_max)? else { return Ok(None) };
    if buffer.len() < 1 + length {
        return Ok(None);
    }
    let mut frame = buffer.split_to(1 + length).freeze();
    frame.advance(5);
    decode(kind, MessageBody(frame)).map(Some)
}

/// The bytes of a complete Sync message.
const SYNC_MESSAGE: &[u8] = b"S\0\0\0\x04";

/// Returns whether the next message is a Sync, or `None` if too few bytes have arrived to decide.
pub(crate) fn next_is_sync(buffer: &[u8]) -> Option<bool> {
    match buffer.starts_with(SYNC_MESSAGE) {
        true => Some(true),
        false if SYNC_MESSAGE.starts_with(buffer) => None,
        false => Some(false),
    }
}

/// Removes and decodes a connection's opening message, or returns `None` if it is incomplete.
pub(crate) fn next_opening_message(
    buffer: &mut BytesMut,
    bytes_max: usize,
) -> Result<Option<OpeningMessage>, FrameError> {
    let Some(length) = frame_length(buffer, 8, bytes_max)? else { return Ok(None) };
    if buffer.len() < length {
        return Ok(None);
    }
    let mut frame = buffer.split_to(length).freeze();
    frame.advance(4);
    let mut body = MessageBody(frame);
    let code = body.read_i32()?;
    match code {
        SSL_REQUEST_CODE => body.expect_end(OpeningMessage::Tls),
        GSSENC_REQUEST_CODE => body.expect_end(OpeningMessage::Gss),
        CANCEL_REQUEST_CODE => Ok(OpeningMessage::Cancel { process: body.read_i32()?, secret: body.0 }),
        _ if code >> 16 == PROTOCOL_MAJOR => decode_startup_message(code as u16, body),
        _ => Err(FrameError::Body),
    }
    .map(Some)
}

fn decode_startup_message(minor: u16, mut body: MessageBody) -> Result<OpeningMessage, FrameError> {
    let mut parameters = Vec::new();
    loop {
        let name = body.read_cstring()?;
        if name.is_empty() {
            return body.expect_end(OpeningMessage::Startup(StartupPacket { minor, parameters }));
        }
        parameters.push((name, body.read_cstring()?));
    }
}

/// Reads and validates a frame's length field.
fn frame_length(buffer: &[u8], least: usize, most: usize) -> Result<Option<usize>, FrameError> {
    let Some(bytes) = buffer.first_chunk::<4>() else { return Ok(None) };
    let length = i32::from_be_bytes(*bytes);
    match usize::try_from(length) {
        Ok(length) if (least..=most).contains(&length) => Ok(Some(length)),
        _ => Err(FrameError::Length(i64::from(length), most)),
    }
}

fn decode(kind: u8, mut body: MessageBody) -> Result<Frontend, FrameError> {
    match kind {
        b'Q' => {
            let sql = body.read_cstring()?;
            body.expect_end(Frontend::Query(sql))
        }
        b'P' => {
            let (name, sql) = (body.read_cstring()?, body.read_cstring()?);
            let types = body.read_list(|body| body.read_i32().map(|oid| oid as u32))?;
            body.expect_end(Frontend::Parse { name, sql, types })
        }
        b'B' => {
            let (portal, statement) = (body.read_cstring()?, body.read_cstring()?);
            let param_formats = body.read_list(MessageBody::read_i16)?;
            let params = body.read_list(MessageBody::read_nullable_bytes)?;
            let result_formats = body.read_list(MessageBody::read_i16)?;
            body.expect_end(Frontend::Bind(Bind { portal, statement, param_formats, params, result_formats }))
        }
        b'D' => {
            let (target, name) = body.read_target()?;
            body.expect_end(Frontend::Describe(target, name))
        }
        b'C' => {
            let (target, name) = body.read_target()?;
            body.expect_end(Frontend::Close(target, name))
        }
        b'E' => {
            let (portal, rows_max) = (body.read_cstring()?, body.read_i32()?);
            body.expect_end(Frontend::Execute { portal, rows_max })
        }
        b'H' => body.expect_end(Frontend::Flush),
        b'S' => body.expect_end(Frontend::Sync),
        b'X' => body.expect_end(Frontend::Terminate),
        b'p' => Ok(Frontend::Password(body.0)),
        b'd' => Ok(Frontend::CopyData(body.0)),
        b'c' => body.expect_end(Frontend::CopyDone),
        // The client's reason is only quoted, so it need not be valid UTF-8.
        b'f' => match &body.0[..] {
            [why @ .., 0] if !why.contains(&0) => Ok(Frontend::CopyFail(String::from_utf8_lossy(why).into_owned())),
            _ => Err(FrameError::Body),
        },
        b'F' => Ok(Frontend::FunctionCall),
        other => Err(FrameError::Type(other)),
    }
}

/// Cursor over the body of one message.
pub(crate) struct MessageBody(pub(crate) Bytes);

impl MessageBody {
    /// Reads a NUL-terminated string.
    pub(crate) fn read_cstring(&mut self) -> Result<String, FrameError> {
        let end = self.0.iter().position(|byte| *byte == 0).ok_or(FrameError::Body)?;
        let text = std::str::from_utf8(&self.0[..end])
            .map_err(|error| FrameError::Text(self.0[error.valid_up_to()]))?
            .to_owned();
        self.0.advance(end + 1);
        Ok(text)
    }

    fn read_i16(&mut self) -> Result<i16, FrameError> {
        self.0.try_get_i16().map_err(|_| FrameError::Body)
    }

    /// Reads a big-endian `i32`.
    pub(crate) fn read_i32(&mut self) -> Result<i32, FrameError> {
        self.0.try_get_i32().map_err(|_| FrameError::Body)
    }

    /// Reads a length-prefixed value. A length of -1 means NULL.
    pub(crate) fn read_nullable_bytes(&mut self) -> Result<Option<Bytes>, FrameError> {
        match self.read_i32()? {
            -1 => Ok(None),
            length => {
                let length = usize::try_from(length).map_err(|_| FrameError::Body)?;
                if length > self.0.len() {
                    return Err(FrameError::Body);
                }
                Ok(Some(self.0.split_to(length)))
            }
        }
    }

    /// Reads a count-prefixed list. The vector is not preallocated from the untrusted count.
    fn read_list<T>(
        &mut self,
        mut item: impl FnMut(&mut MessageBody) -> Result<T, FrameError>,
    ) -> Result<Vec<T>, FrameError> {
        let count = self.read_i16()? as u16;
        let mut items = Vec::new();
        for _ in 0..count {
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn read_target(&mut self) -> Result<(Target, String), FrameError> {
        let target = match self.0.try_get_u8() {
            Ok(b'S') => Target::Statement,
            Ok(b'P') => Target::Portal,
            _ => return Err(FrameError::Body),
        };
        Ok((target, self.read_cstring()?))
    }

    /// Returns `message` if the body has been fully consumed.
    fn expect_end<T>(&self, message: T) -> Result<T, FrameError> {
        if self.0.is_empty() { Ok(message) } else { Err(FrameError::Body) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode_all(bytes: &[u8]) -> Result<Vec<Frontend>, FrameError> {
        let mut buffer = BytesMut::from(bytes);
        let mut messages = Vec::new();
        while let Some(message) = next_message(&mut buffer, 1 << 20)? {
            messages.push(message);
        }
        Ok(messages)
    }

    #[test]
    fn messages_are_framed_and_decoded() {
        let bytes = b"Q\0\0\0\x0dselect 1\0S\0\0\0\x04E\0\0\0\x09\0\0\0\0\x07S\0\0";
        let messages = decode_all(bytes).unwrap();
        let expected = [
            Frontend::Query("select 1".to_owned()),
            Frontend::Sync,
            Frontend::Execute { portal: String::new(), rows_max: 7 },
        ];
        assert_eq!(messages, expected);
        assert_eq!(next_is_sync(b"S\0\0\0\x04more"), Some(true));
        assert_eq!([next_is_sync(b""), next_is_sync(b"S\0\0")], [None; 2]);
        assert_eq!([next_is_sync(b"H\0"), next_is_sync(b"S\0\0\0\x05")], [Some(false); 2]);
    }

    #[test]
    fn lengths_types_and_bodies_are_checked() {
        assert_eq!(decode_all(b"Q\0\0\0\x03"), Err(FrameError::Length(3, 1 << 20)));
        assert_eq!(decode_all(b"Q\x7f\xff\xff\xff"), Err(FrameError::Length(0x7fff_ffff, 1 << 20)));
        assert_eq!(decode_all(b"Q\xff\xff\xff\xff"), Err(FrameError::Length(-1, 1 << 20)));
        assert_eq!(decode_all(b"G"), Err(FrameError::Type(b'G')));
        assert_eq!(decode_all(b"Q\0\0\0\x06ab"), Err(FrameError::Body));
        assert_eq!(decode_all(b"Q\0\0\0\x06\xff\0"), Err(FrameError::Text(0xff)));
        assert_eq!(decode_all(b"S\0\0\0\x05\0"), Err(FrameError::Body));
        // Bind messages that claim 65,535 parameters, or one of 2 GiB, but contain none.
        assert_eq!(decode_all(b"B\0\0\0\x0a\0\0\0\0\xff\xff"), Err(FrameError::Body));
        assert_eq!(decode_all(b"B\0\0\0\x0e\0\0\0\0\0\x01\x7f\xff\xff\xff"), Err(FrameError::Body));
    }

    #[test]
    fn opening_messages_are_distinguished() {
        let open = |bytes: &[u8]| next_opening_message(&mut BytesMut::from(bytes), 10_000);
        assert_eq!(open(b"\0\0\0\x08\x04\xd2\x16\x2f"), Ok(Some(OpeningMessage::Tls)));
        assert_eq!(open(b"\0\0\0\x08\x04\xd2\x16\x30"), Ok(Some(OpeningMessage::Gss)));
        let packet = StartupPacket { minor: 0, parameters: vec![("user".to_owned(), "x".to_owned())] };
        assert_eq!(open(b"\0\0\0\x10\0\x03\0\0user\0x\0\0"), Ok(Some(OpeningMessage::Startup(packet))));
        assert_eq!(open(b"\0\0\0\x0f\0\x03\0\0user\0x\0"), Err(FrameError::Body));
        assert_eq!(open(b"\0\0\0\x08\0\x02\0\0"), Err(FrameError::Body));
        assert_eq!(open(b"\0\0\0\x10\0\x02\0\0user\0x\0\0"), Err(FrameError::Body), "version 2");
        assert_eq!(open(b"GET / HTTP/1.1\r\n"), Err(FrameError::Length(0x4745_5420, 10_000)));
        assert_eq!(open(b"\0\0\0"), Ok(None));
    }

    #[test]
    fn decoder_does_not_panic_on_random_bytes() {
        // Generate message-shaped bytes with a small PRNG, so that the body decoders are reached.
        let mut state = 0x2545_f491_4f6c_dd1du64;
        let mut next = || {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state as u8
        };
        for _ in 0..20_000 {
            let length = usize::from(next() % 40);
            let mut bytes = vec![b"QPBDECHSXpdcfF"[usize::from(next()) % 14], 0, 0, 0, 4 + length as u8];
            bytes.extend((0..length).map(|_| next() % 5));
            let _ = decode_all(&bytes);
            let _ = next_opening_message(&mut BytesMut::from(&bytes[1..]), 10_000);
        }
    }
}
