//! Translates `sqlparser` errors into PostgreSQL-style syntax errors.
//!
//! The parser's messages expose its internals, so only their location is used, plus the expected token if it is
//! readable. The quoted text always comes from the client's SQL.

use rockpool_types::{SqlError, SqlState};
use sqlparser::parser::ParserError;
use sqlparser::tokenizer::{Location, Token, TokenWithSpan, TokenizerError};

use super::{PARSE_DEPTH_MAX, Source};

/// Maximum number of characters of SQL text quoted in an error.
const QUOTED_CHARS_MAX: usize = 100;

/// Builds the error `syntax error at or near "x"` for a token.
pub(super) fn syntax_error_near(token: &TokenWithSpan, source: &Source) -> SqlError {
    match token.token {
        Token::EOF => syntax_error_at_end(source),
        _ => syntax_error_at_location(token.span.start, source),
    }
}

pub(super) fn syntax_error_at_location(location: Location, source: &Source) -> SqlError {
    let Some(shown) = token_at(location, source) else { return syntax_error_at_end(source) };
    let message = format!("syntax error at or near \"{shown}\"");
    SqlError::new(SqlState::SYNTAX_ERROR, message).at(source.char_position(location))
}

fn syntax_error_at_end(source: &Source) -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, "syntax error at end of input").at(Some(source.end_position()))
}

/// Returns the source text of the token that starts at this location.
fn token_at(location: Location, source: &Source) -> Option<String> {
    let tokens = source.tokens(0).ok()?;
    let place = |token: &TokenWithSpan| (token.span.start.line, token.span.start.column);
    let at = tokens.binary_search_by_key(&(location.line, location.column), place).ok()?;
    let token = tokens.get(at)?;
    if matches!(token.token, Token::Whitespace(_) | Token::EOF) {
        return None;
    }
    let text = &source.text()[source.byte_offset(token.span.start)..source.byte_offset(token.span.end)];
    Some(text.chars().take(QUOTED_CHARS_MAX).collect())
}

/// Converts a `sqlparser` error into a `SqlError`.
pub(super) fn syntax_error(error: ParserError, source: &Source) -> SqlError {
    let text = match error {
        ParserError::TokenizerError(text) | ParserError::ParserError(text) => text,
        ParserError::RecursionLimitExceeded => {
            let message = "statement is nested too deeply";
            let hint = format!("At most {PARSE_DEPTH_MAX} levels of nesting are allowed.");
            return SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message).with_hint(hint);
        }
    };
    let (sentence, location) = match text.rsplit_once(" at Line: ") {
        Some((sentence, place)) => (sentence, parse_location(place)),
        None => (text.as_str(), None),
    };
    let error = match location {
        Some(location) if location.line > 0 => syntax_error_at_location(location, source),
        _ => syntax_error_at_end(source),
    };
    match sentence.strip_prefix("Expected: ").and_then(|rest| rest.split_once(", found: ")) {
        Some((expected, _)) if is_user_readable(expected) => error.with_detail(format!("Expected {expected}.")),
        _ => error,
    }
}

/// Returns true if the text reads as SQL tokens rather than as `Debug` output of parser internals.
fn is_user_readable(text: &str) -> bool {
    let debug = ["{", "}", "Token", "Keyword", "Word", "Span", "Some(", "None", "::"];
    text.len() <= 200 && !debug.iter().any(|sign| text.contains(sign))
}

fn parse_location(place: &str) -> Option<Location> {
    let (line, column) = place.split_once(", Column: ")?;
    Some(Location { line: line.trim().parse().ok()?, column: column.trim().parse().ok()? })
}

/// Converts a tokenizer error, usually an unterminated literal, into a `SqlError`.
pub(super) fn token_error(error: &TokenizerError, source: &Source) -> SqlError {
    let message = error.message.to_lowercase();
    let what = match message.as_str() {
        text if text.contains("comment") => "unterminated /* comment",
        text if text.contains("dollar") => "unterminated dollar-quoted string",
        text if text.contains("close delimiter") => "unterminated quoted identifier",
        text if text.contains("literal") || text.contains("string") => "unterminated quoted string",
        _ => "syntax error",
    };
    let rest: String = source.text()[source.byte_offset(error.location)..].chars().take(QUOTED_CHARS_MAX).collect();
    let message = match rest.is_empty() {
        true => format!("{what} at end of input"),
        false => format!("{what} at or near \"{rest}\""),
    };
    SqlError::new(SqlState::SYNTAX_ERROR, message).at(source.char_position(error.location))
}
