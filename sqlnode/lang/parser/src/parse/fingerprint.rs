//! Statement normalization and fingerprinting. With literals removed, a statement can be shown to operators and grouped
//! in statistics.
//!
//! ```text
//!   INSERT INTO t /* who */ VALUES (1, 'a'), (2, 'b')     INSERT INTO t VALUES (?, ...)
//!   ALTER ROLE ann PASSWORD 'secret'                      ALTER ROLE ...
//! ```
//!
//! Literal boundaries come from the scanner in `size_estimate`, which is tested against the real tokenizer.

use super::kind::StatementKind;
use super::size_estimate::{SignificantToken, significant_tokens};

/// A statement's normalized text is truncated at this many bytes.
const TEXT_BYTES_MAX: usize = 1_000;

/// Hashes the normalized statement (FNV-1a), ignoring whitespace and the case of unquoted words. Does not allocate.
pub(super) fn fingerprint_hash(sql: &str, kind: &StatementKind) -> u64 {
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    for_each_normalized_token(sql, kind, |_, piece| {
        let quoted = piece.starts_with('"');
        for byte in piece.bytes().map(|byte| if quoted { byte } else { byte.to_ascii_lowercase() }).chain([0]) {
            hash = (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
        }
    });
    hash
}

pub(super) fn text(sql: &str, kind: &StatementKind) -> String {
    let mut text = String::new();
    for_each_normalized_token(sql, kind, |spaced, piece| {
        for letter in spaced.then_some(' ').into_iter().chain(piece.chars()) {
            if text.len() >= TEXT_BYTES_MAX {
                break;
            }
            text.push(letter);
        }
    });
    if text.len() >= TEXT_BYTES_MAX { text + " ..." } else { text }
}

/// Passes each token of the normalized statement to `piece`, with whether whitespace precedes it.
fn for_each_normalized_token(sql: &str, kind: &StatementKind, mut piece: impl FnMut(bool, &str)) {
    let mut tokens = significant_tokens(sql);
    let mut count = 0;
    while let Some(SignificantToken { spaced, text }) = tokens.next() {
        count += 1;
        // In role, SET and unsupported statements an unquoted word may be a value, so omit the text from where values
        // can start.
        let values_follow = match kind {
            StatementKind::Role(_) | StatementKind::Unsupported(_) => count > 2,
            StatementKind::Set { .. } => text.starts_with('=') || text.eq_ignore_ascii_case("to"),
            _ => false,
        };
        if values_follow {
            return piece(true, "...");
        }
        if !is_literal_or_param(text) {
            piece(spaced, text);
            continue;
        }
        piece(spaced, "?");
        let mut is_list = false;
        while let Some(behind) = skip_next_value(tokens.clone()) {
            (tokens, is_list) = (behind, true);
        }
        if is_list {
            piece(false, ", ...");
        }
    }
}

/// Skips `, VALUE` or `), (VALUE` if it comes next, returning the remaining tokens.
fn skip_next_value<'a, I: Iterator<Item = SignificantToken<'a>>>(mut tokens: I) -> Option<I> {
    let mut next = || tokens.next().map(|token| token.text);
    let goes_on = match next()? {
        ")" => next()? == "," && next()? == "(",
        other => other == ",",
    };
    if !goes_on {
        return None;
    }
    let value = next().filter(|sign| *sign != "-").or_else(next)?;
    (is_literal_or_param(value) || value.eq_ignore_ascii_case("null")).then_some(tokens)
}

/// Returns true for a literal or a parameter.
fn is_literal_or_param(token: &str) -> bool {
    match token.as_bytes() {
        [b'"', ..] => false,
        [b'0'..=b'9' | b'$', ..] | [b'.', _, ..] | [.., b'\'' | b'"'] => true,
        _ => token.eq_ignore_ascii_case("true") || token.eq_ignore_ascii_case("false"),
    }
}
