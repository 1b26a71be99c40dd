//! The text formats of enums, domains, composite types, ranges and multiranges.

use super::expansion::ExpansionLimit;
use super::range::{Bound, Range, normalize, range_value, ranges_of, value_of_ranges};
use super::size_limits::SizeCounter;
use super::{CompositeFields, Type, TypeKind, Value, decode_text, encode_text};
use crate::context::TextContext;
use crate::error::{Result, SqlError, SqlState};

pub(super) fn parse_derived(text: &str, ty: &Type, context: &TextContext<'_>) -> Result<Value> {
    let literal = |noun| Literal { noun, text, rest: text, context, expansion: ExpansionLimit::default() };
    match ty.kind() {
        Some(TypeKind::Enum(labels)) => labels.value(text).ok_or_else(|| {
            SqlError::new(
                SqlState::INVALID_TEXT_REPRESENTATION,
                format!("invalid input value for enum {ty}: \"{text}\""),
            )
        }),
        Some(TypeKind::Base(base)) => base.parse(text, context),
        Some(TypeKind::Domain(base)) => decode_text(text, base, context),
        Some(TypeKind::Composite(fields)) => literal("record").read_all(|it| it.record(fields)),
        Some(TypeKind::Range(subtype)) => {
            literal("range").read_all(|it| Ok(range_value(it.range(subtype, true)?.as_ref(), subtype)))
        }
        Some(TypeKind::Multirange(_)) => literal("multirange").read_all(|it| it.multirange(ty)),
        Some(TypeKind::Unresolved) | None => Err(SqlError::internal("a value was read before its type was resolved")),
    }
}

struct Literal<'a> {
    noun: &'static str,
    text: &'a str,
    rest: &'a str,
    context: &'a TextContext<'a>,
    expansion: ExpansionLimit,
}

impl Literal<'_> {
    fn error(&self, detail: &str) -> SqlError {
        let message = format!("malformed {} literal: \"{}\"", self.noun, self.text);
        SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message).with_detail(detail)
    }

    fn read_all(mut self, read: impl FnOnce(&mut Self) -> Result<Value>) -> Result<Value> {
        let value = read(&mut self)?;
        self.expect_end().map(|()| value)
    }

    fn expect_end(&self) -> Result<()> {
        if self.rest.trim_ascii().is_empty() { Ok(()) } else { Err(self.error("Text follows the end of the value.")) }
    }

    /// Consumes whitespace and `token`, if that comes next.
    fn take(&mut self, token: &str) -> bool {
        let split = self.rest.trim_ascii_start().split_at_checked(token.len());
        split.filter(|(start, _)| start.eq_ignore_ascii_case(token)).map(|(_, rest)| self.rest = rest).is_some()
    }

    fn expect(&mut self, token: &str, detail: &str) -> Result<()> {
        if self.take(token) { Ok(()) } else { Err(self.error(detail)) }
    }

    /// Reads a field or bound up to one of `ends` outside quotes. One without any characters is NULL.
    fn item(&mut self, ends: &[char]) -> Result<Option<String>> {
        let (mut item, mut quoted, mut chars) = (String::new(), false, self.rest.char_indices().peekable());
        while let Some((at, c)) = chars.next() {
            match c {
                '\\' => item.extend(chars.next().map(|(_, escaped)| escaped)),
                '"' if quoted && chars.next_if(|(_, next)| *next == '"').is_some() => item.push('"'),
                '"' => quoted = !quoted,
                _ if !quoted && ends.contains(&c) => {
                    self.rest = &self.rest[at..];
                    return Ok((at > 0).then_some(item));
                }
                _ => item.push(c),
            }
        }
        Err(self.error("Unexpected end of input."))
    }

    fn convert(&mut self, item: Option<String>, ty: &Type) -> Result<Value> {
        let Some(text) = item else { return Ok(Value::Null) };
        self.expansion.count_element(decode_text(&text, ty, self.context)?, text.len())
    }

    fn record(&mut self, fields: &CompositeFields) -> Result<Value> {
        self.expect("(", "Missing left parenthesis.")?;
        let mut values = Vec::new();
        for ty in fields.types() {
            if !values.is_empty() {
                self.expect(",", "Too few columns.")?;
            }
            let item = self.item(&[',', ')'])?;
            values.push(self.convert(item, ty)?);
        }
        self.expect(")", "Too many columns.")?;
        Ok(fields.value(values))
    }

    fn range(&mut self, subtype: &Type, is_alone: bool) -> Result<Option<Range>> {
        if self.take("empty") {
            return Ok(None);
        }
        let includes_lower = self.take("[");
        if !includes_lower {
            self.expect("(", "Missing left parenthesis or bracket.")?;
        }
        let lower = self.item(&[',', ')', ']'])?;
        self.expect(",", "Missing comma after lower bound.")?;
        let (upper, includes_upper) = (self.item(&[',', ')', ']'])?, self.take("]"));
        if !includes_upper {
            self.expect(")", "Too many commas.")?;
        }
        // Errors of syntax come before those of the bounds.
        if is_alone {
            self.expect_end()?;
        }
        let (lower, upper) = (self.convert(lower, subtype)?, self.convert(upper, subtype)?);
        Range::new(Bound::lower(lower, includes_lower), Bound::upper(upper, includes_upper))
    }

    fn multirange(&mut self, ty: &Type) -> Result<Value> {
        self.expect("{", "Missing left brace.")?;
        let (mut ranges, mut size, mut ended) = (Vec::new(), SizeCounter::default(), self.take("}"));
        while !ended {
            size.add(super::range::RANGE_MEMORY_BYTES)?;
            ranges.extend(self.range(ty.range_subtype().unwrap_or(ty), false)?);
            ended = self.take("}");
            if !ended {
                self.expect(",", "Missing comma or right brace.")?;
            }
        }
        Ok(value_of_ranges(&normalize(ranges), ty))
    }
}

/// Formats a value other than NULL.
pub(super) fn print_derived(value: &Value, ty: &Type, context: &TextContext<'_>) -> String {
    let print = |range: &Range| print_range(range, ty.range_subtype().unwrap_or(ty), context);
    match ty.kind() {
        Some(TypeKind::Enum(labels)) => labels.label(value).unwrap_or_default().to_owned(),
        Some(TypeKind::Base(base)) => base.print(value, context),
        Some(TypeKind::Domain(base)) => encode_text(value, base, context),
        Some(TypeKind::Range(_)) => Range::of(value).as_ref().map_or_else(|| "empty".to_owned(), print),
        Some(TypeKind::Multirange(_)) => {
            format!("{{{}}}", ranges_of(value, ty).iter().map(print).collect::<Vec<_>>().join(","))
        }
        _ => encode_text(value, &Type::Record, context),
    }
}

fn print_range(range: &Range, subtype: &Type, context: &TextContext<'_>) -> String {
    // A space is the only character in the text of a number or time that needs quotes.
    let [lower, upper] = [&range.lower, &range.upper].map(|bound| {
        let text = encode_text(bound.value(), subtype, context);
        if text.contains(' ') { format!("\"{text}\"") } else { text }
    });
    let (open, close) =
        (if range.includes_lower() { '[' } else { '(' }, if range.includes_upper() { ']' } else { ')' });
    format!("{open}{lower},{upper}{close}")
}
