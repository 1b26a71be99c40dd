//! Values as a client sends and receives them: in text or binary format, and in its character encoding.

use super::binary::{read_binary, write_binary};
use super::{Type, Value, decode_text, encode_text};
use crate::context::TextContext;
use crate::error::Result;

/// Encodes a value other than NULL for the client.
pub fn encode_for_client(value: &Value, ty: &Type, binary: bool, context: &TextContext<'_>) -> Result<Vec<u8>> {
    if binary {
        let mut bytes = Vec::new();
        write_binary(value, ty, context, &mut bytes)?;
        return Ok(bytes);
    }
    let text = encode_text(value, ty, context);
    if text.is_ascii() { Ok(text.into_bytes()) } else { context.client_encoding().encode(text) }
}

/// Decodes a value that the client has sent.
pub fn decode_from_client(bytes: &[u8], ty: &Type, binary: bool, context: &TextContext<'_>) -> Result<Value> {
    if binary {
        return read_binary(bytes, ty, context);
    }
    let encoding = if bytes.is_ascii() { Default::default() } else { context.client_encoding() };
    decode_text(&encoding.decode(bytes)?, ty, context)
}
