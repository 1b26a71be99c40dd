//! Splits a program into tokens. Embedded SQL is tokenized only as far as needed to find its end and its names.

use std::ops::Range;

use rockpool_types::{Result, SqlError, SqlState};

const LONG_SYMBOLS: [&str; 6] = [":=", "::", "..", "<<", ">>", "=>"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A keyword, an unquoted name or `$n`.
    Word,
    QuotedName,
    String,
    /// A number or punctuation.
    Symbol,
}

#[derive(Debug)]
pub(crate) struct Token {
    pub(crate) kind: Kind,
    /// The text without quotes and escapes. A word is in lower case.
    pub(crate) text: String,
    pub(crate) bytes: Range<usize>,
    pub(crate) line: usize,
}

pub(crate) fn tokenize(source: &str) -> Result<Vec<Token>> {
    let (mut tokens, mut at, mut line) = (Vec::new(), 0, 1);
    while at < source.len() {
        let mut length = blank_length(&source[at..])?;
        if length == 0 {
            let (kind, text, taken) = next_token(&source[at..])?;
            tokens.push(Token { kind, text, bytes: at..at + taken, line });
            length = taken;
        }
        line += source[at..at + length].matches('\n').count();
        at += length;
    }
    Ok(tokens)
}

fn unterminated(what: &str) -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, format!("unterminated {what}"))
}

fn prefix_length(text: &str, belongs: impl Fn(char) -> bool) -> usize {
    text.find(|c| !belongs(c)).unwrap_or(text.len())
}

fn is_letter(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_' || !c.is_ascii()
}

/// Returns the length of the whitespace or comment at the start of a text.
fn blank_length(text: &str) -> Result<usize> {
    if text.starts_with("--") {
        return Ok(prefix_length(text, |c| c != '\n' && c != '\r'));
    }
    if !text.starts_with("/*") {
        return Ok(prefix_length(text, |c| c.is_ascii_whitespace()));
    }
    let (mut at, mut depth) = (2, 1usize);
    while depth > 0 {
        (at, depth) = match text.as_bytes().get(at..at + 2).ok_or_else(|| unterminated("/* comment"))? {
            b"/*" => (at + 2, depth + 1),
            b"*/" => (at + 2, depth - 1),
            _ => (at + 1, depth),
        };
    }
    Ok(at)
}

fn next_token(text: &str) -> Result<(Kind, String, usize)> {
    let plain = |kind, length: usize| Ok((kind, text[..length].to_lowercase(), length));
    match text.as_bytes() {
        [b'"', ..] => quoted(text, 1, Kind::QuotedName),
        [b'\'', ..] => quoted(text, 1, Kind::String),
        [b'e' | b'E', b'\'', ..] => quoted(text, 2, Kind::String),
        [b'$', b'0'..=b'9', ..] => plain(Kind::Word, 1 + prefix_length(&text[1..], |c| c.is_ascii_digit())),
        [b'$', ..] => {
            let end = 1 + prefix_length(&text[1..], is_letter);
            let Some(body) = text[end..].strip_prefix('$') else { return plain(Kind::Symbol, 1) };
            let (body, _) = body.split_once(&text[..=end]).ok_or_else(|| unterminated("dollar-quoted string"))?;
            Ok((Kind::String, body.to_owned(), body.len() + 2 * (end + 1)))
        }
        [b'0'..=b'9', ..] => plain(Kind::Symbol, prefix_length(text, |c| c.is_ascii_digit())),
        _ if text.starts_with(is_letter) => plain(Kind::Word, prefix_length(text, |c| is_letter(c) || c == '$')),
        _ => plain(Kind::Symbol, if LONG_SYMBOLS.iter().any(|symbol| text.starts_with(symbol)) { 2 } else { 1 }),
    }
}

/// Reads a quoted token whose content begins at `start`. A prefix before the quote enables backslash escapes.
fn quoted(text: &str, start: usize, kind: Kind) -> Result<(Kind, String, usize)> {
    let (quote, what) = if kind == Kind::String { ('\'', "quoted string") } else { ('"', "quoted identifier") };
    let (mut content, mut rest) = (String::new(), text[start..].chars());
    loop {
        match rest.next().ok_or_else(|| unterminated(what))? {
            '\\' if start > 1 => content.extend(unescape(&mut rest)),
            c if c != quote => content.push(c),
            _ if rest.as_str().starts_with(quote) => content.extend(rest.next()),
            _ => return Ok((kind, content, text.len() - rest.as_str().len())),
        }
    }
}

fn unescape(rest: &mut std::str::Chars<'_>) -> Option<char> {
    let text = rest.as_str();
    let (digits, radix, most) = match rest.next()? {
        'b' => return Some('\u{8}'),
        'f' => return Some('\u{c}'),
        'n' => return Some('\n'),
        'r' => return Some('\r'),
        't' => return Some('\t'),
        'x' => (&text[1..], 16, 2),
        'u' => (&text[1..], 16, 4),
        'U' => (&text[1..], 16, 8),
        '0'..='7' => (text, 8, 3),
        other => return Some(other),
    };
    let length = digits.chars().take(most).take_while(|c| c.is_digit(radix)).count();
    *rest = digits[length..].chars();
    char::from_u32(u32::from_str_radix(&digits[..length], radix).ok()?).filter(|c| *c != '\0')
}
