//! The protocol's two formats of values. Which bytes a type has is the language's knowledge; here stands only who asked for
//! which.

use rockpool_types::{SqlError, SqlState, TextContext, Type, Value, decode_binary, decode_text};

/// How a value is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i16)]
pub enum Format {
    /// As people read it.
    Text = 0,
    /// PostgreSQL's binary format.
    Binary = 1,
}

impl Format {
    /// The format with that code.
    pub(crate) fn from_code(code: i16) -> Result<Format, SqlError> {
        match code {
            0 => Ok(Format::Text),
            1 => Ok(Format::Binary),
            _ => Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("unsupported format code: {code}"))),
        }
    }
}

/// Reads a value that a client sent.
pub fn decode(bytes: &[u8], ty: &Type, format: Format, context: &TextContext<'_>) -> Result<Value, SqlError> {
    match format {
        Format::Binary => decode_binary(bytes, ty),
        Format::Text => {
            let text = std::str::from_utf8(bytes).map_err(|_| {
                SqlError::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, "invalid byte sequence for encoding \"UTF8\"")
            })?;
            decode_text(text, ty, context)
        }
    }
}
