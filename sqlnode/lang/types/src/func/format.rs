//! SQL's printf-style `format()` function.

use super::arguments::{check_result_size, int_arg, invalid_parameter_error, text_arg};
use super::entry::{Call, Entry};
use super::string::to_sql_literal;
use crate::context::TextContext;
use crate::datum::{Type, Value, decode_text, encode_text, quote_identifier};
use crate::error::{Result, SqlError, SqlState};

type Chars<'a> = std::iter::Peekable<std::str::Chars<'a>>;

fn parse_digits(chars: &mut Chars<'_>) -> Option<usize> {
    let mut digits = String::new();
    while let Some(digit) = chars.next_if(char::is_ascii_digit) {
        digits.push(digit);
    }
    digits.parse().ok()
}

fn too_few_arguments() -> SqlError {
    invalid_parameter_error("too few arguments for format()")
}

fn argument_position(number: Option<usize>) -> Result<usize> {
    let message = "format specifies argument 0, but arguments are numbered from 1";
    number.filter(|at| *at > 0).ok_or_else(|| invalid_parameter_error(message))
}

/// Reads a `*` width argument. A negative width means left-aligned, and NULL means no width.
fn width_from_argument(value: &Value, ty: &Type) -> Result<Option<i64>> {
    let width = match value {
        Value::Null => return Ok(None),
        value if ty.is_text() => decode_text(text_arg(value), &Type::Int4, &TextContext::utc())?,
        value => value.clone(),
    };
    Ok(Some(int_arg(&width)))
}

/// Implements `format()`, with specifiers such as `%s`, `%I`, `%L`, `%1$s`, `%-10s` and `%*s`.
fn format(a: &[Value], call: &Call<'_>) -> Result<Value> {
    if a[0].is_null() {
        return Ok(Value::Null);
    }
    let mut out = String::new();
    let mut chars = text_arg(&a[0]).chars().peekable();
    let mut next = 1usize;
    while let Some(c) = chars.next() {
        if c != '%' {
            out.push(c);
            continue;
        }
        if chars.peek() == Some(&'%') {
            out.extend(chars.next());
            continue;
        }
        call.context.check_cancel()?;
        let mut place = None;
        let first = parse_digits(&mut chars);
        let mut width = match chars.next_if_eq(&'$') {
            Some(_) => {
                place = Some(argument_position(first)?);
                None
            }
            None => first.and_then(|width| i64::try_from(width).ok()),
        };
        let mut left = chars.next_if_eq(&'-').is_some();
        while chars.next_if_eq(&'-').is_some() {}
        if width.is_none() && chars.next_if_eq(&'*').is_some() {
            let at = parse_digits(&mut chars);
            let at = match chars.next_if_eq(&'$') {
                Some(_) => argument_position(at)?,
                None if at.is_some() => {
                    return Err(invalid_parameter_error("width argument position must be ended by \"$\""));
                }
                None => next,
            };
            next = at + 1;
            width = width_from_argument(a.get(at).ok_or_else(too_few_arguments)?, &call.types[at])?;
            left |= width.is_some_and(|width| width < 0);
        }
        let width = width.or_else(|| parse_digits(&mut chars).and_then(|width| i64::try_from(width).ok()));
        next = place.unwrap_or(next);
        let kind = chars.next().ok_or_else(|| {
            invalid_parameter_error("unterminated format() type specifier").with_hint("For a single \"%\" use \"%%\".")
        })?;
        let value = a.get(next).ok_or_else(too_few_arguments)?;
        let printed = || encode_text(value, &call.types[next], &call.context.text());
        let piece = match kind {
            's' => printed(),
            'I' if value.is_null() => {
                return Err(SqlError::new(
                    SqlState::NULL_VALUE_NOT_ALLOWED,
                    "null values cannot be formatted as an SQL identifier",
                ));
            }
            'I' => quote_identifier(&printed()),
            'L' if value.is_null() => "NULL".to_string(),
            'L' => to_sql_literal(&printed()).trim_start().to_string(),
            other => {
                return Err(invalid_parameter_error(format!("unrecognized format() type specifier \"{other}\""))
                    .with_hint("For a single \"%\" use \"%%\"."));
            }
        };
        next += 1;
        let width = usize::try_from(width.unwrap_or(0).unsigned_abs()).unwrap_or(usize::MAX);
        let missing = width.saturating_sub(piece.chars().count());
        check_result_size(out.len().saturating_add(piece.len()).saturating_add(missing))?;
        if !left {
            out.extend(std::iter::repeat_n(' ', missing));
        }
        out.push_str(&piece);
        if left {
            out.extend(std::iter::repeat_n(' ', missing));
        }
    }
    Ok(Value::text(out))
}

pub(super) const FUNCTIONS: &[Entry] = &[
    Entry::scalar("format", "text", "text", format).non_strict(),
    Entry::scalar("format", "text variadic any", "text", format).stable().non_strict(),
];
