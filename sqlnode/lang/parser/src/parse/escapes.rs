//! Decodes `E'...'`, `U&'...'` and `U&"..."`, of which `sqlparser` knows only some forms.
//!
//! The tokenizer gets a text in which each is a plain string with the same lines and columns. Its token is then
//! replaced.

use std::ops::Range;

use rockpool_types::{Result, SqlError, SqlState};
use sqlparser::tokenizer::Token;

/// The escaped literals and names of a text, in order, with their ranges of bytes.
pub(super) type Escaped = Vec<(Range<usize>, Token)>;

fn syntax_error(message: &str) -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, message)
}

fn is_name_part(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_' || !c.is_ascii()
}

fn strip_word<'a>(text: &'a str, word: &str) -> Option<&'a str> {
    text.split_at_checked(word.len()).filter(|(head, _)| head.eq_ignore_ascii_case(word)).map(|(_, rest)| rest)
}

pub(super) fn find_escaped(sql: &str) -> Result<Escaped> {
    let (mut found, mut rest) = (Vec::new(), if sql.contains('\\') || sql.contains('&') { sql } else { "" });
    while !rest.is_empty() {
        let start = sql.len() - rest.len();
        match read_escaped(&mut rest).map_err(|error| error.at(Some(sql[..start].chars().count() + 1)))? {
            Some(token) => found.push((start..sql.len() - rest.len(), token)),
            // The tokenizer reports what is not terminated.
            None => rest = skip_token(rest).unwrap_or_default(),
        }
    }
    Ok(found)
}

/// Replaces each range with a string of as many characters and lines.
pub(super) fn mask(sql: &str, escaped: &Escaped) -> String {
    let (mut out, mut end) = (String::with_capacity(sql.len()), 0);
    for (range, _) in escaped {
        out.extend([&sql[end..range.start], "E'"]);
        out.extend(sql[range.start + 2..range.end - 1].chars().map(|c| if c == '\n' { c } else { ' ' }));
        out.push('\'');
        end = range.end;
    }
    out + &sql[end..]
}

/// Skips a comment, a quoted text, a word or one other character.
fn skip_token(text: &str) -> Option<&str> {
    let first = text.chars().next()?;
    let rest = &text[first.len_utf8()..];
    Some(match first {
        '\'' | '"' => rest.split_once(first)?.1,
        '-' if rest.starts_with('-') => rest.split_once(['\n', '\r'])?.1,
        '/' if rest.starts_with('*') => skip_comment(&rest[1..])?,
        '$' => match rest.trim_start_matches(is_name_part).strip_prefix('$') {
            Some(body) => body.split_once(&text[..text.len() - body.len()])?.1,
            None => rest,
        },
        _ if is_name_part(first) => rest.trim_start_matches(|c| is_name_part(c) || c == '$'),
        _ => rest,
    })
}

fn skip_comment(text: &str) -> Option<&str> {
    let (mut at, mut depth) = (0usize, 1usize);
    while depth > 0 {
        (at, depth) = match text.as_bytes().get(at..at + 2)? {
            b"/*" => (at + 2, depth + 1),
            b"*/" => (at + 2, depth - 1),
            _ => (at + 1, depth),
        };
    }
    text.get(at..)
}

/// Consumes an escaped literal or name, if one comes next.
fn read_escaped(rest: &mut &str) -> Result<Option<Token>> {
    if let Some(body) = strip_word(rest, "E'") {
        *rest = body;
        return decode(&read_quoted(rest, '\'', true)?, '\\', c_escape)
            .map(|text| Some(Token::EscapedStringLiteral(text)));
    }
    let Some((quote, body)) =
        ['\'', '"'].into_iter().find_map(|quote| Some((quote, strip_word(rest, "U&")?.strip_prefix(quote)?)))
    else {
        return Ok(None);
    };
    *rest = body;
    let (text, escape) = (read_quoted(rest, quote, false)?, read_escape_clause(rest)?);
    let text = decode(&text, escape, |rest| unicode_escape(rest, escape))?;
    Ok(Some(if quote == '"' { Token::make_word(&text, Some(quote)) } else { Token::SingleQuotedString(text) }))
}

/// Consumes text up to its closing quote. A string continues if only space with a line break precedes the next one.
fn read_quoted(rest: &mut &str, quote: char, backslash_escapes: bool) -> Result<String> {
    let (mut text, mut chars) = (String::new(), rest.chars());
    while let Some(c) = chars.next() {
        let after = chars.as_str();
        if c != quote {
            text.push(c);
            if c == '\\' && backslash_escapes {
                text.extend(chars.next());
            }
        } else if after.starts_with(quote) {
            text.extend(chars.next());
        } else if let Some(next) = after.trim_ascii_start().strip_prefix('\'')
            && quote == '\''
            && after[..after.len() - next.len()].contains('\n')
        {
            chars = next.chars();
        } else {
            *rest = after;
            return Ok(text);
        }
    }
    Err(syntax_error("unterminated quoted string"))
}

fn read_escape_clause(rest: &mut &str) -> Result<char> {
    let Some(clause) = strip_word(rest.trim_ascii_start(), "UESCAPE").filter(|it| !it.starts_with(is_name_part)) else {
        return Ok('\\');
    };
    *rest = clause
        .trim_ascii_start()
        .strip_prefix('\'')
        .ok_or_else(|| syntax_error("UESCAPE must be followed by a simple string literal"))?;
    let escape = read_quoted(rest, '\'', false)?.parse::<char>().ok();
    escape
        .filter(|c| c.is_ascii_graphic() && !c.is_ascii_hexdigit() && !"+'\"".contains(*c))
        .ok_or_else(|| syntax_error("invalid Unicode escape character"))
}

/// What an escape sequence stands for.
enum Unit {
    Byte(u8),
    CodePoint(u32),
}

/// Consumes between `least` and `most` digits.
fn number(rest: &mut &str, radix: u32, least: usize, most: usize) -> Option<u32> {
    let (digits, after) = rest.split_at(rest.chars().take(most).take_while(|c| c.is_digit(radix)).count());
    *rest = after;
    u32::from_str_radix(digits, radix).ok().filter(|_| digits.len() >= least)
}

fn c_escape(rest: &mut &str) -> Result<Unit> {
    if let Some(code) = number(rest, 8, 1, 3) {
        return Ok(Unit::Byte(code as u8));
    }
    let mut chars = rest.chars();
    let letter = chars.next().unwrap_or('\\');
    *rest = chars.as_str();
    let invalid = || SqlError::new(SqlState::INVALID_ESCAPE_SEQUENCE, "invalid Unicode escape");
    Ok(match letter {
        'b' => Unit::Byte(0x08),
        'f' => Unit::Byte(0x0c),
        'n' => Unit::Byte(b'\n'),
        'r' => Unit::Byte(b'\r'),
        't' => Unit::Byte(b'\t'),
        'x' => Unit::Byte(number(rest, 16, 1, 2).map_or(b'x', |code| code as u8)),
        'u' => Unit::CodePoint(number(rest, 16, 4, 4).ok_or_else(invalid)?),
        'U' => Unit::CodePoint(number(rest, 16, 8, 8).ok_or_else(invalid)?),
        other => Unit::CodePoint(other.into()),
    })
}

fn unicode_escape(rest: &mut &str, escape: char) -> Result<Unit> {
    if let Some(after) = rest.strip_prefix(escape) {
        *rest = after;
        return Ok(Unit::CodePoint(escape.into()));
    }
    let digits = if rest.starts_with('+') { 6 } else { 4 };
    *rest = rest.strip_prefix('+').unwrap_or(rest);
    number(rest, 16, digits, digits).map(Unit::CodePoint).ok_or_else(|| syntax_error("invalid Unicode escape"))
}

fn decode(mut rest: &str, escape: char, read: impl Fn(&mut &str) -> Result<Unit>) -> Result<String> {
    let unpaired = || syntax_error("invalid Unicode surrogate pair");
    let mut bytes = Vec::with_capacity(rest.len());
    while let Some((plain, after)) = rest.split_once(escape) {
        bytes.extend(plain.bytes());
        rest = after;
        let code = match read(&mut rest)? {
            Unit::Byte(byte) => {
                bytes.push(byte);
                continue;
            }
            Unit::CodePoint(high @ 0xd800..0xdc00) => {
                rest = rest.strip_prefix(escape).ok_or_else(unpaired)?;
                let Unit::CodePoint(low @ 0xdc00..0xe000) = read(&mut rest)? else { return Err(unpaired()) };
                0x10000 + ((high & 0x3ff) << 10) + (low & 0x3ff)
            }
            Unit::CodePoint(code) => code,
        };
        let c =
            char::from_u32(code).filter(|c| *c != '\0').ok_or_else(|| syntax_error("invalid Unicode escape value"))?;
        bytes.extend(c.encode_utf8(&mut [0; 4]).bytes());
    }
    bytes.extend(rest.bytes());
    let text = String::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
    text.ok_or_else(|| {
        SqlError::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, "invalid byte sequence for encoding \"UTF8\"")
    })
}
