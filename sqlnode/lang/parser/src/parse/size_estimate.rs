//! Estimates the memory needed to parse a SQL text, before allocating it.
//!
//! ```text
//!   SELECT 1,1,1,...        8 MiB
//!     tokens                   0.7 GiB    one for each character
//!     syntax tree              3.2 GiB    a select item for each "1"
//! ```
//!
//! There are two passes: an allocation-free one counts the tokens, and a second estimates the syntax tree from the
//! tokens. A text is rejected as soon as an estimate exceeds the limit.
//!
//! The first pass must find the true end of every literal and comment, or tokens could hide in what only looks like
//! one. So it mirrors `sqlparser`'s tokenizer exactly, including its quirks, and a randomized test compares the two.

use rockpool_types::{NUMERIC_INTEGER_DIGITS_MAX, Result, SqlError, SqlState};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// Maximum estimated memory for one SQL text's tokens, or for its syntax trees and plans.
const PARSE_MEMORY_BYTES_MAX: usize = 256 << 20;
/// Estimated memory per token, including its text and its copy during token rewriting.
const BYTES_PER_TOKEN: usize = 250;
/// Estimated memory per whitespace token.
const BYTES_PER_WHITESPACE_TOKEN: usize = 90;
/// Number of copies of the SQL text that a memory estimate includes. It applies to both the token estimate and the
/// syntax tree estimate.
const SQL_TEXT_COPIES: usize = 3;

/// Returns a text's token count and the tokens' estimated memory. Fails if that exceeds the limit.
pub(super) fn estimate_token_memory(sql: &str) -> Result<(usize, usize)> {
    let TokenCount { whitespace, significant } = count_tokens(sql);
    let bytes = check_parse_memory_limit(
        sql.len() * SQL_TEXT_COPIES + significant * BYTES_PER_TOKEN + whitespace * BYTES_PER_WHITESPACE_TOKEN,
    )?;
    Ok((whitespace + significant, bytes))
}

/// Estimates the memory for the syntax trees and plans of these tokens. Fails if that exceeds the limit.
///
/// Lists dominate, because each element is as large as the largest item variant, and a `Vec` starts with capacity four.
pub(super) fn estimate_tree_memory(sql: &str, tokens: &[TokenWithSpan]) -> Result<usize> {
    const BYTES_PER_STATEMENT: usize = 4_000;
    const BYTES_PER_QUERY: usize = 12_500;
    const BYTES_PER_TABLE: usize = 3_500;
    const BYTES_PER_SELECT_ITEM: usize = 2_200;
    const BYTES_PER_VALUE: usize = 520;
    const BYTES_PER_LIST: usize = 1_900;
    const BYTES_PER_CALL: usize = 3_300;
    const BYTES_PER_OPERATOR: usize = 800;
    const BYTES_PER_WORD: usize = 120;
    // A stack with one entry per open level of parentheses: the estimated bytes per item of the list at that level.
    let mut lists = vec![BYTES_PER_VALUE];
    let mut bytes = sql.len() * SQL_TEXT_COPIES + BYTES_PER_STATEMENT + exponent_literal_bytes(sql);
    let mut behind_word = false;
    for token in tokens.iter().filter(|token| !matches!(token.token, Token::Whitespace(_))) {
        let item = lists.last_mut().expect("the outermost level is never left");
        let after_word = std::mem::replace(&mut behind_word, false);
        bytes += match &token.token {
            Token::SemiColon => {
                lists = vec![BYTES_PER_VALUE];
                BYTES_PER_STATEMENT
            }
            Token::Comma => *item,
            Token::LParen => {
                lists.push(BYTES_PER_VALUE);
                if after_word { BYTES_PER_CALL } else { BYTES_PER_LIST }
            }
            Token::LBracket => {
                lists.push(BYTES_PER_VALUE);
                BYTES_PER_LIST
            }
            Token::RParen | Token::RBracket => {
                if lists.len() > 1 {
                    lists.pop();
                }
                0
            }
            Token::Word(word) => match word.keyword {
                Keyword::SELECT | Keyword::RETURNING => {
                    *item = BYTES_PER_SELECT_ITEM;
                    BYTES_PER_QUERY
                }
                Keyword::FROM | Keyword::USING | Keyword::JOIN | Keyword::TABLE => {
                    *item = BYTES_PER_TABLE;
                    BYTES_PER_TABLE
                }
                Keyword::VALUES | Keyword::WHERE | Keyword::SET | Keyword::BY => {
                    *item = BYTES_PER_VALUE;
                    BYTES_PER_LIST
                }
                Keyword::NoKeyword => {
                    behind_word = true;
                    BYTES_PER_WORD
                }
                Keyword::NULL | Keyword::TRUE | Keyword::FALSE | Keyword::DEFAULT | Keyword::AS => BYTES_PER_WORD,
                _ => BYTES_PER_OPERATOR,
            },
            Token::Number(..) | Token::SingleQuotedString(_) | Token::Placeholder(_) | Token::Period => BYTES_PER_WORD,
            _ => BYTES_PER_OPERATOR,
        };
    }
    check_parse_memory_limit(bytes)
}

/// Estimates the memory of numbers such as `1e100000` once parsed, whether or not they are quoted.
fn exponent_literal_bytes(sql: &str) -> usize {
    let is_digit = |letter: char| letter.is_ascii_digit();
    let exponent = |(at, _): (usize, &str)| {
        let (before, after) = (&sql[..at], sql[at + 1..].trim_start_matches('+'));
        let (outside_before, outside_after) = (before.trim_end_matches(is_digit), after.trim_start_matches(is_digit));
        // Digits inside a word, such as a hex hash, are not an exponent.
        let in_word = outside_before.ends_with(char::is_alphabetic) || outside_after.starts_with(char::is_alphabetic);
        after[..after.len() - outside_after.len()].parse::<usize>().ok().filter(|_| !in_word)
    };
    let exponents = sql.match_indices(['e', 'E']).filter_map(exponent);
    exponents.filter(|digits| *digits <= NUMERIC_INTEGER_DIGITS_MAX as usize).sum()
}

fn check_parse_memory_limit(bytes: usize) -> Result<usize> {
    if bytes <= PARSE_MEMORY_BYTES_MAX {
        return Ok(bytes);
    }
    let message = format!("parsing the statement would need {} MiB of memory", bytes >> 20);
    Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message).with_hint(format!(
        "The limit is {} MiB. Use COPY for many rows, = ANY($1) for long lists, or several smaller statements.",
        PARSE_MEMORY_BYTES_MAX >> 20
    )))
}

/// The number of tokens in a SQL text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct TokenCount {
    /// Whitespace and comment tokens.
    pub(super) whitespace: usize,
    /// All tokens other than whitespace and comments.
    pub(super) significant: usize,
}

/// Counts tokens without allocating. For invalid SQL, the count includes at least the tokens before the error.
pub(super) fn count_tokens(sql: &str) -> TokenCount {
    let mut scanner = Scanner { text: sql, bytes: sql.as_bytes(), at: 0 };
    let mut count = TokenCount::default();
    while let Some(first) = scanner.peek(0) {
        match scanner.skip_token(first) {
            true => count.whitespace += 1,
            false => count.significant += 1,
        }
    }
    count
}

/// A token other than whitespace or a comment.
pub(super) struct SignificantToken<'a> {
    /// True if whitespace or a comment precedes the token.
    pub(super) spaced: bool,
    pub(super) text: &'a str,
}

/// Iterates over the tokens other than whitespace and comments, stopping at a lexical error.
pub(super) fn significant_tokens(sql: &str) -> impl Iterator<Item = SignificantToken<'_>> + Clone {
    let mut scanner = Scanner { text: sql, bytes: sql.as_bytes(), at: 0 };
    std::iter::from_fn(move || {
        let before = scanner.at;
        loop {
            let begins = scanner.at;
            if !scanner.skip_token(scanner.peek(0)?) {
                return Some(SignificantToken { spaced: begins > before, text: sql.get(begins..scanner.at)? });
            }
        }
    })
}

#[derive(Clone)]
struct Scanner<'a> {
    text: &'a str,
    bytes: &'a [u8],
    at: usize,
}

fn is_word_part(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$') || !byte.is_ascii()
}

fn is_operator_part(byte: u8) -> bool {
    b"+-*/<>=~!@#%^&|`?".contains(&byte)
}

impl Scanner<'_> {
    fn peek(&self, ahead: usize) -> Option<u8> {
        self.bytes.get(self.at + ahead).copied()
    }

    fn skip_while(&mut self, goes_on: impl Fn(u8) -> bool) {
        let rest = &self.bytes[self.at.min(self.bytes.len())..];
        self.at += rest.iter().take_while(|byte| goes_on(**byte)).count();
    }

    /// Skips one token. Returns true if it was whitespace or a comment.
    fn skip_token(&mut self, first: u8) -> bool {
        let second = self.peek(1);
        match first {
            b'\r' if second == Some(b'\n') => self.at += 2,
            b' ' | b'\t'..=b'\r' => self.at += 1,
            b'-' if second == Some(b'-') => self.skip_while(|byte| !matches!(byte, b'\n' | b'\r')),
            b'/' if second == Some(b'*') => self.skip_comment(),
            _ => {
                self.skip_significant_token(first, second);
                return false;
            }
        }
        true
    }

    fn skip_significant_token(&mut self, first: u8, second: Option<u8>) {
        match first {
            b'\'' | b'"' => self.skip_quoted(first, false),
            b'b' | b'B' if matches!(second, Some(b'\'' | b'"')) => {
                self.at += 1;
                self.skip_quoted(second.unwrap_or_default(), false);
            }
            b'n' | b'N' | b'e' | b'E' | b'x' | b'X' if second == Some(b'\'') => {
                self.at += 1;
                self.skip_quoted(b'\'', !matches!(first, b'n' | b'N'));
            }
            b'u' | b'U' if second == Some(b'&') && self.peek(2) == Some(b'\'') => {
                self.at += 2;
                self.skip_quoted(b'\'', false);
            }
            b'0'..=b'9' | b'.' => self.skip_number(first, second),
            b'$' => self.skip_dollar_token(),
            _ if is_word_part(first) => self.skip_while(is_word_part),
            _ => self.skip_operator(first, second),
        }
    }

    /// Skips a string literal or quoted identifier. A doubled quote, or with `escapes` a backslash-escaped one, does
    /// not end it.
    fn skip_quoted(&mut self, quote: u8, escapes: bool) {
        self.at += 1;
        while let Some(byte) = self.peek(0) {
            self.at += 1;
            match byte {
                b'\\' if escapes => self.at += 1,
                _ if byte != quote => {}
                _ if self.peek(0) == Some(quote) => self.at += 1,
                _ => return,
            }
        }
    }

    /// Skips a block comment, including nested ones.
    fn skip_comment(&mut self) {
        self.at += 2;
        let mut depth = 1;
        while let Some(byte) = self.peek(0) {
            match (byte, self.peek(1)) {
                (b'/', Some(b'*')) => (self.at, depth) = (self.at + 2, depth + 1),
                (b'*', Some(b'/')) => (self.at, depth) = (self.at + 2, depth - 1),
                _ => self.at += 1,
            }
            if depth == 0 {
                return;
            }
        }
    }

    fn skip_digits(&mut self, is_digit: fn(&u8) -> bool) {
        while let Some(byte) = self.peek(0) {
            let separates = byte == b'_' && self.peek(1).is_some_and(|next| is_digit(&next));
            if !is_digit(&byte) && !separates {
                return;
            }
            self.at += 1;
        }
    }

    fn skip_number(&mut self, first: u8, second: Option<u8>) {
        if first == b'.' && second == Some(b'_') {
            self.at += 1;
            return;
        }
        let begins = self.at;
        self.skip_digits(u8::is_ascii_digit);
        if first == b'0' && self.at == begins + 1 && self.peek(0) == Some(b'x') {
            self.at += 1;
            return self.skip_digits(u8::is_ascii_hexdigit);
        }
        if self.peek(0) == Some(b'.') {
            self.at += 1;
        }
        self.skip_digits(u8::is_ascii_digit);
        if first == b'.' && self.at == begins + 1 {
            return;
        }
        if matches!(self.peek(0), Some(b'e' | b'E')) {
            let sign = usize::from(matches!(self.peek(1), Some(b'+' | b'-')));
            if self.peek(1 + sign).is_some_and(|byte| byte.is_ascii_digit() || byte == b'_') {
                self.at += 1 + sign;
                self.skip_digits(u8::is_ascii_digit);
            }
        }
        if self.peek(0) == Some(b'L') {
            self.at += 1;
        }
    }

    /// Skips a parameter (`$1`) or a dollar-quoted string (`$$text$$`, `$tag$text$tag$`).
    fn skip_dollar_token(&mut self) {
        let behind = &self.text[self.at + 1..];
        let tag = behind.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(behind.len());
        if !behind[tag..].starts_with('$') {
            self.at += 1 + tag;
            return;
        }
        let delimiter = &self.text[self.at..self.at + tag + 2];
        let begins = self.at + delimiter.len();
        let ends = self.text[begins..].find(delimiter).map(|length| begins + length + delimiter.len());
        self.at = ends.unwrap_or(self.text.len());
    }

    /// Skips an operator. Most operators greedily consume all following operator characters, even ones that look like
    /// the start of a comment.
    fn skip_operator(&mut self, first: u8, second: Option<u8>) {
        let third = self.peek(2);
        if (first, second) == (b'&', Some(b'>')) {
            // After `&>`, `sqlparser`'s tokenizer consumes the next character, even if it is a quote.
            self.at += 2 + self.text[self.at + 2..].chars().next().map_or(0, char::len_utf8);
            return;
        }
        let (length, takes_along) = match (first, second, third) {
            (b'<', Some(b'='), Some(b'+' | b'-')) => (2, false),
            (b'<', Some(b'+'), _) => (1, false),
            (b'<', Some(b'-'), third) => (1, third == Some(b'>')),
            (b'@', Some(b'@' | b'>' | b'?'), _) | (b'^', Some(b'@'), _) => (2, false),
            (b'&', Some(b'<'), Some(b'|')) | (b'@', Some(b'-'), Some(b'@')) => (3, false),
            (b'@', Some(b'-'), _) | (b'-' | b'%' | b'|' | b'<' | b'>' | b'&' | b'~' | b'#', _, _) => (1, true),
            (b'=', Some(b'>' | b'='), _) | (b':', Some(b':' | b'='), _) => (2, false),
            (b'!', Some(b'=' | b'!'), _) => (2, false),
            (b'!', Some(b'~'), _) => {
                let tildes = if third == Some(b'~') { 3 } else { 2 };
                (tildes + usize::from(self.peek(tildes) == Some(b'*')), false)
            }
            (b'?', Some(b'|'), Some(b'|')) | (b'?', Some(b'-'), Some(b'|')) => (3, false),
            (b'?', Some(b'|' | b'&' | b'-' | b'#'), _) => (2, false),
            _ => (1, false),
        };
        self.at += length;
        if takes_along {
            self.skip_while(is_operator_part);
        }
    }
}

#[cfg(test)]
mod tests {
    use sqlparser::tokenizer::Tokenizer;

    use super::super::dialect::RockpoolDialect;
    use super::*;

    /// Text fragments that start or end tokens, or look as if they do.
    const TOKEN_FRAGMENTS: [&str; 48] = [
        "'", "'", "'", "\"", "`", "$", "$", "e", "E", "x", "X", "0", "1", "a", "b", "u", "&", "n", "_", ".", "-", "-",
        "/", "*", "<", "=", "+", ">", "@", "~", "|", "!", "#", "%", "?", "^", ":", ";", "(", ",", "\\", "\n", "\r",
        " ", "é", "€", "L", "\u{b}",
    ];

    #[test]
    fn token_count_matches_the_tokenizer() {
        // A fixed-seed xorshift generator keeps the test deterministic.
        let mut state = 0x2545_f491_4f6c_dd1d_u64;
        let mut below = |most: usize| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            (state >> 20) as usize % most
        };
        let (mut counted, mut there) = (0, 0);
        for _ in 0..100_000 {
            let sql: String = (0..=below(14)).map(|_| TOKEN_FRAGMENTS[below(TOKEN_FRAGMENTS.len())]).collect();
            let mut tokens = Vec::new();
            let whole = Tokenizer::new(&RockpoolDialect, &sql).tokenize_with_location_into_buf(&mut tokens).is_ok();
            let whitespace = tokens.iter().filter(|token| matches!(token.token, Token::Whitespace(_))).count();
            let made = TokenCount { whitespace, significant: tokens.len() - whitespace };
            let count = count_tokens(&sql);
            if !whole {
                continue;
            }
            counted += count.whitespace + count.significant;
            there += made.whitespace + made.significant;
            assert!(
                count.whitespace >= made.whitespace && count.significant >= made.significant,
                "{sql:?}: {count:?} for {made:?}"
            );
        }
        // The scanner may overcount slightly, since it splits some operators that the tokenizer reads as one.
        assert!(counted <= there + there / 100, "{counted} tokens counted where {there} are");
    }

    #[test]
    fn size_estimate_counts_exponents_but_not_hex_hashes() {
        assert_eq!(
            exponent_literal_bytes("SELECT 1e100000, '{2.E+500}', 1e-9, 'ab1e9999', '1e9999f', 1e999999999"),
            100_500
        );
    }
}
