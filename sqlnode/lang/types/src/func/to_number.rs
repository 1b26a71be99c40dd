//! Parsing of numbers with a format template: `to_number('1,234.5-', '9G999D9S')`.
//!
//! Each template element consumes the text at its position leniently, so spaces, commas and signs may be missing or
//! misplaced:
//!
//! ```text
//!   template    9   G   9   9   9   D   9   S        text 1,234.5-
//!   consumed    1   ,   2   3   4   .   5-           the sign is read with the last digit
//! ```

use super::arguments::text_arg;
use super::decimal;
use super::entry::{Call, Entry};
use super::number_template::{SignPlacement, Template, TemplateItem, parse_template};
use crate::datum::{Numeric, Value};
use crate::error::{Result, SqlError, SqlState};

struct NumberParser<'a> {
    template: &'a Template,
    input: Vec<char>,
    at: usize,
    /// The number's sign, once one has been read.
    sign: Option<char>,
    /// The digits and decimal point read so far.
    number: String,
    places: usize,
}

impl NumberParser<'_> {
    fn peek(&self) -> Option<char> {
        self.input.get(self.at).copied()
    }

    fn has_decimal_point(&self) -> bool {
        self.number.contains('.')
    }

    fn has_digits(&self) -> bool {
        self.number.contains(|c: char| c.is_ascii_digit())
    }

    /// Consumes an expected sign. Skips any other character, unless it is part of the number.
    fn consume_sign(&mut self, wanted: &str) {
        match self.peek() {
            Some(sign) if wanted.contains(sign) => {
                self.sign = Some(sign);
                self.at += 1;
            }
            _ => self.skip_non_numeric(),
        }
    }

    fn skip_non_numeric(&mut self) {
        self.at += usize::from(!self.peek().is_some_and(|c| c.is_ascii_digit() || ".,+-".contains(c)));
    }

    /// Consumes the input at a digit or decimal point position of the template.
    fn consume_digit(&mut self, is_digit: bool) {
        self.at += usize::from(self.peek() == Some(' '));
        if is_digit && self.sign.is_none() && !self.has_digits() {
            match self.peek() {
                Some('<') if self.template.sign == SignPlacement::Angles => self.sign = Some('-'),
                Some(sign @ ('-' | '+')) => self.sign = Some(sign),
                _ => {}
            }
            self.at += usize::from(self.sign.is_some());
        }
        let Some(c) = self.peek() else { return };
        let taken = match c {
            '0'..='9' if self.has_decimal_point() && self.places == self.template.places => return,
            '0'..='9' => {
                self.places += usize::from(self.has_decimal_point());
                true
            }
            '.' => self.template.items.contains(&TemplateItem::Point) && !self.has_decimal_point(),
            _ => false,
        };
        if taken {
            self.number.push(c);
        }
        if self.sign.is_none() && self.has_digits() {
            self.read_trailing_sign(c, taken);
        }
    }

    /// Consumes a sign after the last digit, regardless of where the template puts it.
    fn read_trailing_sign(&mut self, here: char, taken: bool) {
        let placed =
            |item: &TemplateItem| matches!(item, TemplateItem::Minus | TemplateItem::Plus | TemplateItem::Sign);
        if matches!(self.template.sign, SignPlacement::Anchored | SignPlacement::Behind) {
            if let Some(sign @ ('-' | '+')) = self.input.get(self.at + 1).copied().filter(|_| taken) {
                self.sign = Some(sign);
                self.at += 1;
            }
        } else if !taken && matches!(here, '-' | '+') && self.template.items.iter().any(placed) {
            self.sign = Some(here);
        }
    }
}

fn to_number(a: &[Value], call: &Call<'_>) -> Result<Value> {
    if text_arg(&a[1]).is_empty() {
        return Ok(Value::Null);
    }
    let template = parse_template(text_arg(&a[1]))?;
    rockpool_budget::make_room(text_arg(&a[0]).len() * size_of::<char>());
    let input = text_arg(&a[0]).chars().collect();
    let mut reader = NumberParser { template: &template, input, at: 0, sign: None, number: String::new(), places: 0 };
    for item in &template.items {
        match item {
            TemplateItem::Roman(_) | TemplateItem::Exponent => {
                return Err(SqlError::unsupported("\"RN\" or \"EEEE\" for input"));
            }
            _ if reader.at >= reader.input.len() => break,
            TemplateItem::Ordinal(_) => (0..2).for_each(|_| reader.skip_non_numeric()),
            TemplateItem::Digit { .. } | TemplateItem::Point => {
                reader.consume_digit(*item != TemplateItem::Point);
                reader.at += 1;
            }
            TemplateItem::Comma => reader.at += usize::from(template.fill && reader.peek() == Some(',')),
            TemplateItem::Minus => reader.consume_sign("-"),
            TemplateItem::Plus => reader.consume_sign("+"),
            TemplateItem::Sign => reader.consume_sign("+-"),
            TemplateItem::Currency => reader.skip_non_numeric(),
            TemplateItem::Literal(_) => reader.at += 1,
        }
    }
    let sign = if reader.sign == Some('-') { "-" } else { "" };
    let digits = format!("{sign}{}", reader.number.trim_end_matches('.'));
    let number = Numeric::parse(&digits)?.ok_or_else(|| {
        let message = format!("invalid input syntax for type numeric: \"{digits}\"");
        SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
    })?;
    let precision = u16::try_from(template.whole + reader.places).unwrap_or(u16::MAX);
    let number = number.fit(precision, reader.places as i16)?;
    Ok(Value::Numeric(match template.shift {
        0 => number,
        shift => {
            number.multiply(&decimal::power(&Numeric::from(10), &Numeric::from(-i64::from(shift)), call.context)?)?
        }
    }))
}

pub(super) const FUNCTIONS: &[Entry] = &[Entry::scalar("to_number", "text text", "numeric", to_number).stable()];
