//! Parses the cursor statements `DECLARE`, `FETCH` and `MOVE`. The session owns the cursors, and this crate only runs
//! their queries.

use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;

use super::dialect::peek_word_uppercase;
use crate::name::case_fold_ident;

/// A parsed `DECLARE name [BINARY] [INSENSITIVE] [[NO] SCROLL] CURSOR [{WITH | WITHOUT} HOLD] FOR query`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeclareCursor {
    pub name: String,
    /// True if rows use the binary format when the client requests no format.
    pub binary: bool,
    /// True if the cursor can move backwards, which `NO SCROLL` forbids.
    pub scroll: bool,
    /// True for `WITH HOLD`: the cursor stays open after its transaction commits.
    pub hold: bool,
}

/// The direction and distance of a `FETCH` or `MOVE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchDirection {
    /// Moves over this many rows and returns them all. A negative count moves backwards.
    Rows(i64),
    /// Moves over all remaining rows in one direction.
    All {
        /// True for `BACKWARD ALL`.
        back: bool,
    },
    /// Moves to the row with this number, counted from the end if negative.
    Absolute(i64),
    /// Moves to the row at this offset from the current one.
    Relative(i64),
}

/// A parsed `FETCH [direction] [FROM | IN] name`, or `MOVE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchCursor {
    pub name: String,
    /// How far the cursor moves, and in which direction.
    pub leap: FetchDirection,
    /// True for `MOVE`, which returns no rows.
    pub only_move: bool,
}

/// Parses the part of DECLARE before the query, leaving the query to the caller.
pub(crate) fn parse_declare_header(parser: &mut Parser<'_>) -> Result<DeclareCursor, ParserError> {
    let name = case_fold_ident(&parser.parse_identifier()?);
    let (mut binary, mut scroll) = (false, true);
    loop {
        match peek_word_uppercase(parser, 0).as_str() {
            "BINARY" => binary = true,
            // All cursors are insensitive: they see the data as of DECLARE, whichever keyword is given.
            "INSENSITIVE" | "ASENSITIVE" => {}
            "SCROLL" => scroll = true,
            "NO" => {
                parser.advance_token();
                if peek_word_uppercase(parser, 0) != "SCROLL" {
                    return parser.expected_ref("SCROLL", parser.peek_token_ref());
                }
                scroll = false;
            }
            "CURSOR" => break,
            _ => return parser.expected_ref("CURSOR", parser.peek_token_ref()),
        }
        parser.advance_token();
    }
    parser.advance_token();
    let hold = match peek_word_uppercase(parser, 0).as_str() {
        with @ ("WITH" | "WITHOUT") => {
            parser.advance_token();
            if peek_word_uppercase(parser, 0) != "HOLD" {
                return parser.expected_ref("HOLD", parser.peek_token_ref());
            }
            parser.advance_token();
            with == "WITH"
        }
        _ => false,
    };
    parser.expect_keyword(Keyword::FOR)?;
    Ok(DeclareCursor { name, binary, scroll, hold })
}

/// Parses the arguments of FETCH or MOVE.
pub(crate) fn parse_fetch(parser: &mut Parser<'_>, only_move: bool) -> Result<FetchCursor, ParserError> {
    // A direction keyword is also a valid cursor name. It is the name if it is the last token.
    let last = matches!(parser.peek_nth_token_ref(1).token, Token::EOF | Token::SemiColon);
    let leap = match last {
        true => FetchDirection::Rows(1),
        false => parse_direction(parser)?,
    };
    if !last {
        let _ = parser.parse_one_of_keywords(&[Keyword::FROM, Keyword::IN]);
    }
    Ok(FetchCursor { name: case_fold_ident(&parser.parse_identifier()?), leap, only_move })
}

fn parse_direction(parser: &mut Parser<'_>) -> Result<FetchDirection, ParserError> {
    if let Some(count) = parse_signed_integer(parser)? {
        return Ok(FetchDirection::Rows(count));
    }
    let keyword = peek_word_uppercase(parser, 0);
    let simple = match keyword.as_str() {
        "NEXT" => FetchDirection::Rows(1),
        "PRIOR" => FetchDirection::Rows(-1),
        "FIRST" => FetchDirection::Absolute(1),
        "LAST" => FetchDirection::Absolute(-1),
        "ALL" => FetchDirection::All { back: false },
        "ABSOLUTE" | "RELATIVE" | "FORWARD" | "BACKWARD" => {
            parser.advance_token();
            return parse_counted_direction(parser, &keyword);
        }
        _ => return Ok(FetchDirection::Rows(1)),
    };
    parser.advance_token();
    Ok(simple)
}

/// Parses the optional or required count after FORWARD, BACKWARD, ABSOLUTE or RELATIVE.
fn parse_counted_direction(parser: &mut Parser<'_>, keyword: &str) -> Result<FetchDirection, ParserError> {
    let back = keyword == "BACKWARD";
    let turned = |count: i64| if back { count.saturating_neg() } else { count };
    Ok(match (keyword, parse_signed_integer(parser)?) {
        ("ABSOLUTE", Some(place)) => FetchDirection::Absolute(place),
        ("RELATIVE", Some(distance)) => FetchDirection::Relative(distance),
        ("ABSOLUTE" | "RELATIVE", None) => return parser.expected_ref("a number", parser.peek_token_ref()),
        (_, Some(count)) => FetchDirection::Rows(turned(count)),
        (_, None) if peek_word_uppercase(parser, 0) == "ALL" => {
            parser.advance_token();
            FetchDirection::All { back }
        }
        (_, None) => FetchDirection::Rows(turned(1)),
    })
}

/// Parses a signed integer, if one comes next.
fn parse_signed_integer(parser: &mut Parser<'_>) -> Result<Option<i64>, ParserError> {
    let sign = match parser.peek_token_ref().token {
        Token::Minus => -1,
        Token::Plus => 1,
        Token::Number(..) => return parse_unsigned_count(parser).map(Some),
        _ => return Ok(None),
    };
    parser.advance_token();
    Ok(Some(sign * parse_unsigned_count(parser)?))
}

fn parse_unsigned_count(parser: &mut Parser<'_>) -> Result<i64, ParserError> {
    // PostgreSQL accepts only 32-bit counts, so negating one can't overflow.
    match &parser.peek_token_ref().token {
        Token::Number(digits, _) if digits.parse::<i32>().is_ok() => {
            let count = digits.parse::<i32>().map_or(0, i64::from);
            parser.advance_token();
            Ok(count)
        }
        _ => parser.expected_ref("a number", parser.peek_token_ref()),
    }
}
