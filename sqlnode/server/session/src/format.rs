//! The text and binary format codes of PostgreSQL's protocol. The encodings themselves are in `rockpool-types`.

use rockpool_types::{SqlError, SqlState, TextContext, Type, Value, decode_from_client};

/// The wire format of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i16)]
pub enum Format {
    /// PostgreSQL's text format.
    Text = 0,
    /// PostgreSQL's binary format.
    Binary = 1,
}

impl Format {
    /// Parses a format code from the protocol.
    pub(crate) fn from_code(code: i16) -> Result<Format, SqlError> {
        match code {
            0 => Ok(Format::Text),
            1 => Ok(Format::Binary),
            _ => Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("unsupported format code: {code}"))),
        }
    }
}

/// Decodes a text or binary value sent by a client.
pub fn decode(bytes: &[u8], ty: &Type, format: Format, context: &TextContext<'_>) -> Result<Value, SqlError> {
    decode_from_client(bytes, ty, format == Format::Binary, context)
}
