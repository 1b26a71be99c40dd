//! Tokenizer for date, time and interval strings.
//!
//! ```text
//!   "Jan 2, 2024 3:04 +01"  ->  Word jan   Number 2   Number 2024   Time 3:04   Signed +01
//!   "1 day -2:30"           ->  Number 1   Word day   Signed -2:30
//! ```

use super::calendar::SECOND_MICROS;
use crate::error::{SqlError, SqlState};

const MONTH_NAMES: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const WEEKDAY_NAMES: &str = "sun sunday mon monday tue tues tuesday wed weds wednesday thu thur thurs thursday fri friday sat \
                        saturday";

/// Maximum number of tokens in a date, time or interval string.
const TOKENS_MAX: usize = 25;

/// An error in a date, time or interval string.
pub(super) enum ParseError {
    Format,
    Range,
    /// A UTC offset outside the valid range.
    Displacement,
    /// An unknown time zone name.
    Zone(String),
}

pub(super) type ParseResult<T> = std::result::Result<T, ParseError>;

impl ParseError {
    pub(super) fn into_sql_error(self, kind: &str, text: &str) -> SqlError {
        let (state, message) = match self {
            ParseError::Format => {
                (SqlState::INVALID_DATETIME_FORMAT, format!("invalid input syntax for type {kind}: \"{text}\""))
            }
            ParseError::Range if kind == "interval" => {
                (SqlState::INTERVAL_FIELD_OVERFLOW, format!("interval field value out of range: \"{text}\""))
            }
            ParseError::Range => {
                (SqlState::DATETIME_FIELD_OVERFLOW, format!("date/time field value out of range: \"{text}\""))
            }
            ParseError::Displacement => (
                SqlState::INVALID_TIME_ZONE_DISPLACEMENT_VALUE,
                format!("time zone displacement out of range: \"{text}\""),
            ),
            ParseError::Zone(name) => {
                (SqlState::INVALID_PARAMETER_VALUE, format!("time zone \"{name}\" not recognized"))
            }
        };
        SqlError::new(state, message)
    }
}

/// The lexical class of a date or time token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TokenKind {
    /// An unsigned number, such as `12` or `1.5`.
    Number,
    /// A date or zone name with separators, such as `2024-01-02`, `2-Jan-2024` or `Europe/Berlin`.
    Date,
    /// A time with colons, such as `12:34:56.7`.
    Time,
    /// A signed number or offset, such as `+02`, `-1.5` or `-12:30`.
    Signed,
    Word,
}

pub(super) struct Token {
    pub(super) kind: TokenKind,
    pub(super) text: String,
}

/// Splits a date or time string into lower-case tokens. Fails on an invalid character or too many tokens.
pub(super) fn tokenize(text: &str) -> ParseResult<Vec<Token>> {
    fn count_leading_bytes(text: &str, inside: impl Fn(u8) -> bool) -> usize {
        text.bytes().take_while(|byte| inside(*byte)).count()
    }
    let digit = |byte: u8| byte.is_ascii_digit();
    let lower = text.to_ascii_lowercase();
    let mut rest = lower.as_str();
    let mut tokens = Vec::new();
    while let Some(first) = rest.bytes().next()
        && tokens.len() <= TOKENS_MAX
    {
        let byte = |at: usize| rest.as_bytes().get(at).copied().unwrap_or(0);
        let digits = count_leading_bytes(rest, digit);
        let (kind, length) = match first {
            b'0'..=b'9' => match byte(digits) {
                b':' => (TokenKind::Time, count_leading_bytes(rest, |b| digit(b) || b == b':' || b == b'.')),
                separator @ (b'-' | b'/' | b'.') => {
                    let second = digits + 1;
                    let more = count_leading_bytes(&rest[second..], digit);
                    if more == 0 {
                        // No digit follows the date's first separator, so the month may be a name, as in `2-Jan-2024`.
                        let end = count_leading_bytes(&rest[second..], |b| b.is_ascii_alphanumeric() || b == separator);
                        (TokenKind::Date, second + end)
                    } else if byte(second + more) == separator {
                        (TokenKind::Date, second + count_leading_bytes(&rest[second..], |b| digit(b) || b == separator))
                    } else {
                        (if separator == b'.' { TokenKind::Number } else { TokenKind::Date }, second + more)
                    }
                }
                _ => (TokenKind::Number, digits),
            },
            b'.' => (TokenKind::Number, 1 + count_leading_bytes(&rest[1..], digit)),
            b'a'..=b'z' => {
                let letters = count_leading_bytes(rest, |b| b.is_ascii_alphabetic());
                let glued = match byte(letters) {
                    b'-' | b'/' | b'.' => true,
                    // `T12:00` is two tokens, but `EST5EDT` is one.
                    b'+' | b'0'..=b'9' => Keyword::from_word(&rest[..letters]).is_none(),
                    _ => false,
                };
                match glued {
                    true => (
                        TokenKind::Date,
                        count_leading_bytes(rest, |b| b.is_ascii_alphanumeric() || b"+-/_.:".contains(&b)),
                    ),
                    false => (TokenKind::Word, letters),
                }
            }
            b'+' | b'-' => {
                // Whitespace may follow the sign.
                let blanks = count_leading_bytes(&rest[1..], is_blank);
                let body = &rest[1 + blanks..];
                let (kind, length) = match body.bytes().next() {
                    Some(b'0'..=b'9') => {
                        (TokenKind::Signed, count_leading_bytes(body, |b| digit(b) || b":.-".contains(&b)))
                    }
                    Some(b'a'..=b'z') => (TokenKind::Word, count_leading_bytes(body, |b| b.is_ascii_alphabetic())),
                    _ => return Err(ParseError::Format),
                };
                tokens.push(Token { kind, text: format!("{}{}", first as char, &body[..length]) });
                rest = &body[length..];
                continue;
            }
            other if is_blank(other) || other.is_ascii_punctuation() => {
                rest = &rest[1..];
                continue;
            }
            _ => return Err(ParseError::Format),
        };
        tokens.push(Token { kind, text: rest[..length].to_string() });
        rest = &rest[length..];
    }
    if tokens.len() > TOKENS_MAX { Err(ParseError::Format) } else { Ok(tokens) }
}

fn is_blank(byte: u8) -> bool {
    byte.is_ascii_whitespace() || byte == 0x0b
}

/// Parses a string of digits. An empty string gives zero.
pub(super) fn parse_digits(digits: &str) -> ParseResult<i64> {
    match digits {
        "" => Ok(0),
        digits if digits.bytes().all(|byte| byte.is_ascii_digit()) => digits.parse().map_err(|_| ParseError::Range),
        _ => Err(ParseError::Format),
    }
}

/// Parses a string of digits whose value must fit in an `i32`.
pub(super) fn parse_digits_i32(digits: &str) -> ParseResult<i64> {
    parse_digits(digits).and_then(|value| if value > i64::from(i32::MAX) { Err(ParseError::Range) } else { Ok(value) })
}

/// Splits a number into its integer digits and its fraction: `12.5` gives `12` and 0.5.
pub(super) fn split_fraction(number: &str) -> ParseResult<(&str, f64)> {
    let Some(point) = number.find('.') else { return Ok((number, 0.0)) };
    let fraction = match &number[point..] {
        "." => 0.0,
        fraction => fraction.parse().map_err(|_| ParseError::Format)?,
    };
    Ok((&number[..point], fraction))
}

pub(super) fn fraction_to_micros(fraction: f64) -> i64 {
    (fraction * SECOND_MICROS as f64).round_ties_even() as i64
}

/// Parses `HH:MM`, `HH:MM:SS[.ffffff]` or `MM:SS.ffffff` into hours and the remaining microseconds.
pub(super) fn parse_clock(text: &str) -> ParseResult<(i64, i64)> {
    let (body, fraction) = split_fraction(text)?;
    let parts = body.split(':').take(4).map(parse_digits).collect::<ParseResult<Vec<i64>>>()?;
    let (hours, minutes, seconds) = match parts[..] {
        [minutes, seconds] if body.len() < text.len() => (0, minutes, seconds),
        [hours, minutes] => (hours, minutes, 0),
        [hours, minutes, seconds] => (hours, minutes, seconds),
        _ => return Err(ParseError::Format),
    };
    if minutes > 59 || seconds > 60 {
        return Err(ParseError::Range);
    }
    Ok((hours, (minutes * 60 + seconds) * SECOND_MICROS + fraction_to_micros(fraction)))
}

/// A keyword in a date or time string.
#[derive(Clone, Copy)]
pub(super) enum Keyword {
    Infinity,
    NegativeInfinity,
    Epoch,
    Now,
    /// `yesterday`, `today` or `tomorrow`, as an offset in days.
    Today(i64),
    /// `allballs`, PostgreSQL's keyword for midnight UTC.
    AllBalls,
    Month(i64),
    Weekday,
    Afternoon(bool),
    BeforeChrist(bool),
    /// A marker that a Julian day number follows.
    Julian,
    /// The ISO 8601 `T`, which marks that the time follows.
    Time,
    /// A noise word (`at`, `on`), which is ignored.
    Filler,
    /// The unit of the following number, as in `y2001m12d27`. Minutes are `i`.
    Label(char),
    /// `DST`, which adds an hour to the zone before it.
    DaylightSaving,
}

impl Keyword {
    pub(super) fn from_word(word: &str) -> Option<Keyword> {
        Some(match word {
            "infinity" => Keyword::Infinity,
            "-infinity" => Keyword::NegativeInfinity,
            "epoch" => Keyword::Epoch,
            "now" => Keyword::Now,
            "yesterday" => Keyword::Today(-1),
            "today" => Keyword::Today(0),
            "tomorrow" => Keyword::Today(1),
            "allballs" => Keyword::AllBalls,
            "am" | "pm" => Keyword::Afternoon(word == "pm"),
            "ad" | "bc" => Keyword::BeforeChrist(word == "bc"),
            "j" | "jd" | "julian" => Keyword::Julian,
            "t" => Keyword::Time,
            "at" | "on" => Keyword::Filler,
            "y" | "m" | "d" | "h" | "s" => Keyword::Label(word.chars().next()?),
            "mm" => Keyword::Label('i'),
            "dst" => Keyword::DaylightSaving,
            "sept" => Keyword::Month(9),
            _ if WEEKDAY_NAMES.split_ascii_whitespace().any(|day| day == word) => Keyword::Weekday,
            _ => {
                let month = MONTH_NAMES.iter().position(|month| word == *month || word == &month[..3])?;
                Keyword::Month(month as i64 + 1)
            }
        })
    }
}
