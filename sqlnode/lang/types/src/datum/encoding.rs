//! The character encodings of clients and of COPY data. Stored text is always UTF-8.

use std::borrow::Cow;
use std::fmt;
use std::sync::LazyLock;

use crate::context::TextContext;
use crate::error::{Result, SqlError, SqlState};

/// PostgreSQL's encodings of several bytes per character, other than UTF-8, by their normalized names.
const MULTIBYTE_NAMES: &str = "big5 eucjis2004 euccn eucjp euckr euctw gb18030 gbk johab mskanji muleinternal shiftjis \
    shiftjis2004 sjis uhc win932 win936 win949 win950 windows932 windows936 windows949 windows950";

struct Definition {
    name: &'static str,
    number: i32,
    aliases: &'static str,
    /// The characters of the bytes from 0x80 on, with NUL for none. Empty if text is not converted.
    upper_half: Vec<char>,
}

static DEFINITIONS: LazyLock<Vec<Definition>> = LazyLock::new(|| {
    let tables = include_str!("encodings").lines().filter(|line| !line.starts_with('#'));
    ["UTF8 6 unicode", "SQL_ASCII 0 -"].into_iter().chain(tables).filter_map(parse_definition).collect()
});

fn parse_definition(line: &'static str) -> Option<Definition> {
    let mut words = line.split(' ');
    let (name, number, aliases) = (words.next()?, words.next()?.parse().ok()?, words.next()?);
    let code_point = |digits| char::from_u32(u32::from_str_radix(digits, 16).ok()?);
    let mut upper_half = Vec::new();
    for run in words {
        let (first, last) = run.split_once('-').unwrap_or((run, run));
        upper_half.extend(code_point(first)?..=code_point(last)?);
    }
    Some(Definition { name, number, aliases, upper_half })
}

/// Only the letters and digits of an encoding's name count, in any case.
fn normalize_name(name: &str) -> String {
    name.chars().filter(char::is_ascii_alphanumeric).map(|c| c.to_ascii_lowercase()).collect()
}

/// UTF-8, which is the default, or a single-byte encoding that extends ASCII. `SQL_ASCII` asks for no conversion, and
/// so means UTF-8 too.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Encoding(usize);

impl Encoding {
    /// Looks up an encoding by any of its names. Fails for one that PostgreSQL knows and this server does not.
    pub fn by_name(name: &str) -> Result<Option<Encoding>> {
        if let Some(at) = DEFINITIONS.iter().position(|known| known.name == name) {
            return Ok(Some(Encoding(at)));
        }
        let normal = normalize_name(name);
        if MULTIBYTE_NAMES.split(' ').any(|known| known == normal) {
            return Err(SqlError::unsupported(format!("the encoding \"{name}\"")).with_hint("Use UTF8."));
        }
        let is_named = |known: &Definition| {
            normalize_name(known.name) == normal || known.aliases.split(',').any(|it| it == normal)
        };
        Ok(DEFINITIONS.iter().position(is_named).map(Encoding))
    }

    /// Returns the encoding that a validated `client_encoding` setting names, or UTF-8 if it is not set.
    pub fn of_setting(value: Option<&str>) -> Encoding {
        value.and_then(|name| Encoding::by_name(name).ok().flatten()).unwrap_or_default()
    }

    pub(crate) fn by_number(number: i64) -> Option<Encoding> {
        DEFINITIONS.iter().position(|known| i64::from(known.number) == number).map(Encoding)
    }

    /// Returns the name that `SHOW client_encoding` prints.
    pub fn name(self) -> &'static str {
        DEFINITIONS[self.0].name
    }

    pub(crate) fn number(self) -> i32 {
        DEFINITIONS[self.0].number
    }

    /// Returns whether text passes unchanged.
    pub fn is_utf8(self) -> bool {
        DEFINITIONS[self.0].upper_half.is_empty()
    }

    /// Converts bytes in this encoding to text.
    pub fn decode(self, bytes: &[u8]) -> Result<Cow<'_, str>> {
        if self.is_utf8() || bytes.is_ascii() {
            return std::str::from_utf8(bytes).map(Cow::Borrowed).map_err(|error| {
                let rest = &bytes[error.valid_up_to()..];
                let announced = Some(rest[0].leading_ones() as usize).filter(|length| (2..=4).contains(length));
                let shown = in_hex(&rest[..announced.unwrap_or(1).min(rest.len())]);
                let message = format!("invalid byte sequence for encoding \"UTF8\": {shown}");
                SqlError::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, message)
            });
        }
        let character = |&byte: &u8| match byte.checked_sub(0x80) {
            None => Ok(char::from(byte)),
            Some(at) => match DEFINITIONS[self.0].upper_half[usize::from(at)] {
                '\0' => Err(untranslatable_error(&[byte], self, Encoding::default())),
                c => Ok(c),
            },
        };
        bytes.iter().map(character).collect::<Result<String>>().map(Cow::Owned)
    }

    /// Converts text to this encoding. Fails if it lacks one of the characters.
    pub fn encode(self, text: String) -> Result<Vec<u8>> {
        if self.is_utf8() || text.is_ascii() {
            return Ok(text.into_bytes());
        }
        let missing = |c: char| untranslatable_error(c.to_string().as_bytes(), Encoding::default(), self);
        text.chars().map(|c| self.byte_of(c).ok_or_else(|| missing(c))).collect()
    }

    /// Like [`Encoding::encode`], but writes `?` for a missing character, since a message must get through.
    pub fn encode_lossy(self, text: &str) -> Vec<u8> {
        if self.is_utf8() { text.into() } else { text.chars().map(|c| self.byte_of(c).unwrap_or(b'?')).collect() }
    }

    fn byte_of(self, c: char) -> Option<u8> {
        if c.is_ascii() {
            return Some(c as u8);
        }
        DEFINITIONS[self.0].upper_half.iter().position(|known| *known == c).map(|at| 0x80 + at as u8)
    }
}

impl fmt::Debug for Encoding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl TextContext<'_> {
    /// Returns the session's `client_encoding`.
    pub fn client_encoding(&self) -> Encoding {
        Encoding::of_setting(self.catalog.setting("client_encoding"))
    }
}

fn in_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:#04x}")).collect::<Vec<_>>().join(" ")
}

fn untranslatable_error(bytes: &[u8], from: Encoding, to: Encoding) -> SqlError {
    let message = format!(
        "character with byte sequence {} in encoding \"{from:?}\" has no equivalent in encoding \"{to:?}\"",
        in_hex(bytes)
    );
    SqlError::new(SqlState::UNTRANSLATABLE_CHARACTER, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(name: &str) -> Encoding {
        Encoding::by_name(name).unwrap().unwrap()
    }

    #[test]
    fn every_byte_with_a_character_round_trips() {
        assert_eq!(DEFINITIONS.len(), 29);
        for encoding in (2..DEFINITIONS.len()).map(Encoding) {
            assert_eq!(DEFINITIONS[encoding.0].upper_half.len(), 128, "{encoding:?}");
            for byte in 1..=255 {
                if let Ok(text) = encoding.decode(&[byte]) {
                    assert_eq!(encoding.encode(text.into_owned()), Ok(vec![byte]), "{encoding:?}");
                }
            }
        }
    }

    #[test]
    fn converts_text_or_names_the_bytes_that_it_cannot() {
        assert_eq!(named("iso-8859-15").decode(b"\xa4 \xe9").unwrap(), "€ é");
        assert_eq!(named("Windows-1252").encode("€".into()).unwrap(), b"\x80");
        assert_eq!(named("latin1").encode("€".into()).unwrap_err().state, SqlState::UNTRANSLATABLE_CHARACTER);
        assert_eq!(named("latin1").encode_lossy("é€"), b"\xe9?");
        assert_eq!(named("win1252").decode(b"\x81").unwrap_err().state, SqlState::UNTRANSLATABLE_CHARACTER);
        assert!(named("utf-8").decode(b"a\xe9 b!").unwrap_err().message.ends_with(": 0xe9 0x20 0x62"));
        assert_eq!(Encoding::by_name("SJIS").unwrap_err().state, SqlState::FEATURE_NOT_SUPPORTED);
        assert_eq!(Encoding::by_name(""), Ok(None));
    }
}
