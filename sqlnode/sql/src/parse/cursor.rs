//! `DECLARE`, `FETCH`, `MOVE` and `CLOSE`, as they are written. A session keeps the cursors; the language only runs the query
//! behind one.

use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;

use super::dialect::word;
use crate::name::fold;

/// `DECLARE name [BINARY] [INSENSITIVE] [[NO] SCROLL] CURSOR [{WITH | WITHOUT} HOLD] FOR query`
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeclareCursor {
    /// The cursor's name.
    pub name: String,
    /// Rows come in the binary format where the client asks for none.
    pub binary: bool,
    /// It can go back; `NO SCROLL` forbids it.
    pub scroll: bool,
    /// It outlives a transaction that commits.
    pub hold: bool,
}

/// Where `FETCH` and `MOVE` go from the row that a cursor is on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leap {
    /// Over so many rows, all of them returned: towards the start if negative.
    Rows(i64),
    /// Over all rows up to the end, or to the start.
    All {
        /// To the start.
        back: bool,
    },
    /// To the row of this number, from the end if negative.
    Absolute(i64),
    /// To the row so many places away.
    Relative(i64),
}

/// `FETCH [way] [FROM | IN] name`, or `MOVE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchCursor {
    /// The cursor's name.
    pub name: String,
    /// How far the cursor moves, and in which direction.
    pub leap: Leap,
    /// `MOVE`: no row is returned.
    pub only_move: bool,
}

/// What stands between DECLARE and the query. The query is left to the parser.
pub(crate) fn declare(parser: &mut Parser<'_>) -> Result<DeclareCursor, ParserError> {
    let name = fold(&parser.parse_identifier()?);
    let (mut binary, mut scroll) = (false, true);
    loop {
        match word(parser, 0).as_str() {
            "BINARY" => binary = true,
            // A cursor sees what there was when it was declared, whatever it is called.
            "INSENSITIVE" | "ASENSITIVE" => {}
            "SCROLL" => scroll = true,
            "NO" => {
                parser.advance_token();
                if word(parser, 0) != "SCROLL" {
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
    let hold = match word(parser, 0).as_str() {
        with @ ("WITH" | "WITHOUT") => {
            parser.advance_token();
            if word(parser, 0) != "HOLD" {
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

/// What follows FETCH or MOVE.
pub(crate) fn fetch(parser: &mut Parser<'_>, only_move: bool) -> Result<FetchCursor, ParserError> {
    // Every word of the ways may be a cursor's name too: it is one where nothing follows it.
    let last = matches!(parser.peek_nth_token_ref(1).token, Token::EOF | Token::SemiColon);
    let leap = match last {
        true => Leap::Rows(1),
        false => leap(parser)?,
    };
    if !last {
        let _ = parser.parse_one_of_keywords(&[Keyword::FROM, Keyword::IN]);
    }
    Ok(FetchCursor { name: fold(&parser.parse_identifier()?), leap, only_move })
}

fn leap(parser: &mut Parser<'_>) -> Result<Leap, ParserError> {
    if let Some(count) = number(parser)? {
        return Ok(Leap::Rows(count));
    }
    let way = word(parser, 0);
    let simple = match way.as_str() {
        "NEXT" => Leap::Rows(1),
        "PRIOR" => Leap::Rows(-1),
        "FIRST" => Leap::Absolute(1),
        "LAST" => Leap::Absolute(-1),
        "ALL" => Leap::All { back: false },
        "ABSOLUTE" | "RELATIVE" | "FORWARD" | "BACKWARD" => {
            parser.advance_token();
            return counted(parser, &way);
        }
        _ => return Ok(Leap::Rows(1)),
    };
    parser.advance_token();
    Ok(simple)
}

/// The ways that a number may follow, or has to.
fn counted(parser: &mut Parser<'_>, way: &str) -> Result<Leap, ParserError> {
    let back = way == "BACKWARD";
    let turned = |count: i64| if back { count.saturating_neg() } else { count };
    Ok(match (way, number(parser)?) {
        ("ABSOLUTE", Some(place)) => Leap::Absolute(place),
        ("RELATIVE", Some(distance)) => Leap::Relative(distance),
        ("ABSOLUTE" | "RELATIVE", None) => return parser.expected_ref("a number", parser.peek_token_ref()),
        (_, Some(count)) => Leap::Rows(turned(count)),
        (_, None) if word(parser, 0) == "ALL" => {
            parser.advance_token();
            Leap::All { back }
        }
        (_, None) => Leap::Rows(turned(1)),
    })
}

/// A number with its sign, if one stands here.
fn number(parser: &mut Parser<'_>) -> Result<Option<i64>, ParserError> {
    let sign = match parser.peek_token_ref().token {
        Token::Minus => -1,
        Token::Plus => 1,
        Token::Number(..) => return digits(parser).map(Some),
        _ => return Ok(None),
    };
    parser.advance_token();
    Ok(Some(sign * digits(parser)?))
}

fn digits(parser: &mut Parser<'_>) -> Result<i64, ParserError> {
    // PostgreSQL takes what fits 32 bits, so that a sign never overflows.
    match &parser.peek_token_ref().token {
        Token::Number(digits, _) if digits.parse::<i32>().is_ok() => {
            let count = digits.parse::<i32>().map_or(0, i64::from);
            parser.advance_token();
            Ok(count)
        }
        _ => parser.expected_ref("a number", parser.peek_token_ref()),
    }
}
