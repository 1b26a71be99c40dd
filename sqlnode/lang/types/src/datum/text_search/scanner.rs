//! Reads and writes the lexemes in the text of a `tsvector` or `tsquery`.

use crate::error::{Result, SqlError, SqlState};

pub(crate) const LEXEME_BYTES_MAX: usize = 2_046;
/// Maximum size of a value's lexemes and positions.
const CONTENT_BYTES_MAX: usize = (1 << 20) - 1;

pub(super) fn check_sizes(lexeme: &str, content_bytes: usize, ty: &str) -> Result<()> {
    let message = if lexeme.len() > LEXEME_BYTES_MAX {
        format!("word is too long ({} bytes, max {LEXEME_BYTES_MAX} bytes)", lexeme.len())
    } else if content_bytes > CONTENT_BYTES_MAX {
        format!("string is too long for {ty} (max {CONTENT_BYTES_MAX} bytes)")
    } else {
        return Ok(());
    };
    Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message))
}

pub(super) fn quote(lexeme: &str) -> String {
    format!("'{}'", lexeme.replace('\\', "\\\\").replace('\'', "''"))
}

/// Takes the bytes before the next zero byte, and skips that.
pub(super) fn take_terminated<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (taken, rest) = bytes.split_at(bytes.iter().position(|byte| *byte == 0)?);
    *bytes = &rest[1..];
    Some(taken)
}

pub(super) fn take_array<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}

pub(super) struct Scanner<'a> {
    pub(super) rest: &'a str,
    whole: &'a str,
    ty: &'static str,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(text: &'a str, ty: &'static str) -> Self {
        Scanner { rest: text, whole: text, ty }
    }

    pub(super) fn error(&self) -> SqlError {
        SqlError::new(SqlState::SYNTAX_ERROR, format!("syntax error in {}: \"{}\"", self.ty, self.whole))
    }

    /// Skips whitespace, and returns whether anything follows.
    pub(super) fn has_more(&mut self) -> bool {
        self.rest = self.rest.trim_start();
        !self.rest.is_empty()
    }

    /// Consumes the next character if `read` makes something of it.
    pub(super) fn next_as<T>(&mut self, read: impl FnOnce(char) -> Option<T>) -> Option<T> {
        let mut chars = self.rest.chars();
        chars.next().and_then(read).inspect(|_| self.rest = chars.as_str())
    }

    pub(super) fn eat(&mut self, wanted: char) -> bool {
        self.next_as(|c| (c == wanted).then_some(())).is_some()
    }

    pub(super) fn take_while(&mut self, test: impl Fn(char) -> bool) -> &'a str {
        let taken;
        (taken, self.rest) = self.rest.split_at(self.rest.find(|c| !test(c)).unwrap_or(self.rest.len()));
        taken
    }

    /// Reads digits as a number, which saturates.
    pub(super) fn number(&mut self) -> Result<usize> {
        match self.take_while(|c| c.is_ascii_digit()) {
            "" => Err(self.error()),
            digits => Ok(digits.parse().unwrap_or(usize::MAX)),
        }
    }

    /// Reads a lexeme. Without quotes it ends at whitespace, a colon or one of `delimiters`.
    pub(super) fn lexeme(&mut self, delimiters: &str) -> Result<String> {
        let (is_quoted, mut lexeme) = (self.eat('\''), String::new());
        loop {
            let ends = |c: char| c.is_whitespace() || delimiters.contains(c) || (c == ':' && !lexeme.is_empty());
            match self.next_as(|c| (is_quoted || !ends(c)).then_some(c)) {
                Some('\\') => lexeme.push(self.next_as(Some).ok_or_else(|| self.error())?),
                Some('\'') if is_quoted && !self.eat('\'') => break,
                Some(c) => lexeme.push(c),
                None if is_quoted => return Err(self.error()),
                None => break,
            }
        }
        if lexeme.is_empty() { Err(self.error()) } else { Ok(lexeme) }
    }
}
