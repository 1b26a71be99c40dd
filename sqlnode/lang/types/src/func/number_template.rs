//! Formatting of numbers with a template: `to_char(number, '999,990.00')`.
//!
//! `9` is a digit or a space, `0` is always a digit, `.` or `D` is the decimal point, and `,` or `G` is the group
//! separator. `S`, `MI`, `PL`, `SG` and `PR` place the sign, `FM` removes padding, and `V` scales by a power of ten.
//! Quoted text and other characters are literals.
//!
//! ```text
//!   template    S   9   9   9   .   9   9        number -1.5, printed 1.50
//!   position        0   1   2   3   4   5
//!   output                  -1  .   5   0        the sign precedes the first non-blank position
//! ```

use super::arguments::{check_template_size, float_arg, numeric_arg, text_arg};
use super::entry::{Call, Entry};
use super::time_template::{Case, ordinal_suffix};
use crate::datum::{Numeric, Value};
use crate::error::{Result, SqlError, SqlState};

/// The number of decimal digits that a `float8` represents reliably.
const FLOAT8_DIGITS: usize = 15;
const FLOAT4_DIGITS: usize = 6;

/// One element of a number format template.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum TemplateItem {
    /// A digit position, padded with a zero or a space if the number has no digit there.
    Digit {
        zero: bool,
    },
    Point,
    Comma,
    /// `SG`: a plus or minus sign at exactly this position.
    Sign,
    Minus,
    Plus,
    /// `L`: the currency symbol, printed as a space because no locale defines one.
    Currency,
    /// `TH`: the ordinal suffix of a positive integer.
    Ordinal(Case),
    /// `RN`: a Roman numeral.
    Roman(Case),
    /// `EEEE`: scientific notation, which ignores the other items.
    Exponent,
    Literal(char),
}

/// The placement of the sign in a formatted number.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum SignPlacement {
    /// The default: a minus or a space before the number.
    Before,
    /// `S` before the digits: a plus or minus directly before the number.
    Anchored,
    /// `S` after the digits: a plus or minus directly after the number.
    Behind,
    /// `PR`: a negative number in angle brackets, such as `<1>`.
    Angles,
    /// `MI` or `SG`: the sign has its own position in the template.
    Placed,
}

pub(super) struct Template {
    pub(super) items: Vec<TemplateItem>,
    /// True if the output is padded. The `FM` modifier disables padding.
    pub(super) fill: bool,
    /// The number of digit positions after the template's `V`, which count as integer digits.
    pub(super) shift: u32,
    pub(super) sign: SignPlacement,
    /// The number of digit positions before the decimal point.
    pub(super) whole: usize,
    pub(super) places: usize,
    /// The position of the first `0` before the decimal point. Digits from there on are always printed.
    zero_from: Option<usize>,
    /// The number of digit positions up to the template's last `0`. Trailing zeros in those positions are never
    /// trimmed.
    zero_to: usize,
}

impl Template {
    fn is_roman(&self) -> bool {
        self.items.iter().any(|item| matches!(item, TemplateItem::Roman(_)))
    }
}

fn syntax_error(message: &str) -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, message)
}

/// Template keywords, accepted in upper or lower case. Each is listed before any keyword that is its prefix.
const KEYWORDS: [&str; 17] =
    ["EEEE", "FM", "MI", "PL", "PR", "RN", "SG", "SP", "TH", "B", "C", "D", "G", "L", "S", "V", "0"];

/// Parses a number format template.
pub(super) fn parse_template(template: &str) -> Result<Template> {
    check_template_size(template)?;
    let mut parsed = Template {
        items: Vec::new(),
        fill: true,
        shift: 0,
        sign: SignPlacement::Before,
        whole: 0,
        places: 0,
        zero_from: None,
        zero_to: 0,
    };
    let mut rest = template;
    let (mut point, mut shifting, mut is_scientific, mut anchor) = (false, false, false, None);
    while let Some(first) = rest.chars().next() {
        let pattern = KEYWORDS
            .iter()
            .find(|pattern| rest.starts_with(**pattern) || rest.starts_with(&pattern.to_ascii_lowercase()));
        let pattern = pattern.copied().unwrap_or(match first {
            '9' => "9",
            '.' => "D",
            ',' => "G",
            _ => "",
        });
        rest = &rest[if pattern.is_empty() { first.len_utf8() } else { pattern.len() }..];
        let case = if first.is_lowercase() { Case::Lower } else { Case::Upper };
        if is_scientific && !pattern.is_empty() {
            return Err(syntax_error("\"EEEE\" must be the last pattern used"));
        }
        is_scientific |= pattern == "EEEE";
        match pattern {
            "9" | "0" => {
                if parsed.sign == SignPlacement::Angles {
                    return Err(syntax_error(&format!("\"{first}\" must be ahead of \"PR\"")));
                }
                let zero = first == '0';
                if zero && !point {
                    parsed.zero_from = parsed.zero_from.or(Some(parsed.whole - parsed.shift as usize));
                }
                parsed.shift += u32::from(shifting && !zero);
                *if point { &mut parsed.places } else { &mut parsed.whole } += 1;
                parsed.zero_to = if zero { parsed.whole + parsed.places } else { parsed.zero_to };
                parsed.items.push(TemplateItem::Digit { zero });
            }
            "D" if point => return Err(syntax_error("multiple decimal points")),
            "D" | "V" if shifting && pattern == "D" || point => {
                return Err(syntax_error("cannot use \"V\" and decimal point together"));
            }
            "D" => {
                point = true;
                parsed.items.push(TemplateItem::Point);
            }
            "V" => shifting = true,
            "G" => parsed.items.push(TemplateItem::Comma),
            "FM" => parsed.fill = false,
            "S" if matches!(parsed.sign, SignPlacement::Anchored | SignPlacement::Behind) => {
                return Err(syntax_error("cannot use \"S\" twice"));
            }
            "S" if parsed.sign != SignPlacement::Before || parsed.items.contains(&TemplateItem::Plus) => {
                return Err(syntax_error("cannot use \"S\" and \"PL\"/\"MI\"/\"SG\"/\"PR\" together"));
            }
            "S" => {
                anchor = Some(parsed.whole - parsed.shift as usize).filter(|_| !point);
                parsed.sign = SignPlacement::Behind;
            }
            "MI" | "PL" | "SG" | "PR" if matches!(parsed.sign, SignPlacement::Anchored | SignPlacement::Behind) => {
                return Err(syntax_error(&format!("cannot use \"S\" and \"{pattern}\" together")));
            }
            "MI" | "PL" | "SG" if parsed.sign == SignPlacement::Angles => {
                return Err(syntax_error(&format!("cannot use \"PR\" and \"{pattern}\" together")));
            }
            "PR" if parsed.sign == SignPlacement::Placed || parsed.items.contains(&TemplateItem::Plus) => {
                return Err(syntax_error("cannot use \"PR\" and \"S\"/\"PL\"/\"MI\"/\"SG\" together"));
            }
            "PR" => parsed.sign = SignPlacement::Angles,
            "MI" | "SG" => {
                parsed.sign = SignPlacement::Placed;
                parsed.items.push(if pattern == "MI" { TemplateItem::Minus } else { TemplateItem::Sign });
            }
            // `PL` prints a plus at this position, while a minus still precedes the number.
            "PL" => parsed.items.push(TemplateItem::Plus),
            "L" => parsed.items.push(TemplateItem::Currency),
            "B" | "C" | "SP" => {}
            "EEEE"
                if shifting
                    || !parsed.fill
                    || parsed.sign != SignPlacement::Before
                    || parsed.is_roman()
                    || parsed.items.contains(&TemplateItem::Plus) =>
            {
                return Err(syntax_error("\"EEEE\" is incompatible with other formats"));
            }
            "EEEE" => parsed.items.push(TemplateItem::Exponent),
            "RN" => parsed.items.push(TemplateItem::Roman(case)),
            "TH" => parsed.items.push(TemplateItem::Ordinal(case)),
            _ if first == '"' => {
                let mut chars = rest.chars();
                while let Some(c) = chars.next() {
                    match c {
                        '"' => break,
                        '\\' => parsed.items.push(TemplateItem::Literal(chars.next().unwrap_or('\\'))),
                        c => parsed.items.push(TemplateItem::Literal(c)),
                    }
                }
                rest = chars.as_str();
            }
            // Outside quotes, a backslash escapes only a double quote.
            _ if first == '\\' && rest.starts_with('"') => {
                parsed.items.push(TemplateItem::Literal('"'));
                rest = &rest[1..];
            }
            _ => parsed.items.push(TemplateItem::Literal(first)),
        }
    }
    if anchor.is_some_and(|before| before < parsed.whole) {
        parsed.sign = SignPlacement::Anchored;
    }
    Ok(parsed)
}

/// Fills the template with a number that was printed with `places` decimals. The template may have more decimal
/// positions.
fn fill_template(template: &Template, printed: &str, places: usize) -> String {
    let (negative, number) = printed.strip_prefix('-').map_or((false, printed), |number| (true, number));
    let whole = number.find('.').map_or(number, |point| &number[..point]);
    let blanks = template.whole.saturating_sub(whole.len());
    let number: Vec<char> = match whole.len() > template.whole {
        true => format!("{}.{}", "#".repeat(template.whole), "#".repeat(places)).chars().collect(),
        false => number.chars().collect(),
    };
    let point = number.iter().position(|c| *c == '.');
    // With `FM`, trailing zeros of the fraction are omitted.
    let last = point.filter(|_| !template.fill && template.items.contains(&TemplateItem::Point)).map(|point| {
        let digit = number.iter().rposition(|c| *c != '0').map_or(point, |last| last.max(point));
        digit.max(template.zero_to.saturating_sub(blanks).min(number.len() - 1))
    });
    let bare_point = last.is_some() && last == point;
    let plus = if template.fill { " " } else { "" };
    let mut sign = match template.sign {
        SignPlacement::Before | SignPlacement::Angles if !negative && !template.fill => None,
        SignPlacement::Placed => None,
        sign => Some(sign),
    };
    let is_ordinal = !negative && point.is_none() && !template.items.contains(&TemplateItem::Point);
    let angles = sign == Some(SignPlacement::Angles);
    let places_all = template.whole + places + usize::from(template.items.contains(&TemplateItem::Point));
    let (mut out, mut place, mut at, mut in_number) = (String::new(), 0, 0, false);
    for item in &template.items {
        match item {
            TemplateItem::Digit { .. } | TemplateItem::Point => {
                // `0.5` prints as `.5`, but the zero stays if no digit follows the point.
                let hidden = template.zero_from.is_none() && at == 0 && number.first() == Some(&'0') && places > 0;
                let shown = place >= blanks || template.zero_from.is_some_and(|from| from <= place);
                if shown && (!hidden || bare_point) && sign != Some(SignPlacement::Behind) {
                    out.push_str(match sign.take() {
                        None => "",
                        Some(SignPlacement::Angles) if negative => "<",
                        Some(_) if negative => "-",
                        Some(SignPlacement::Anchored) => "+",
                        Some(_) => plus,
                    });
                }
                in_number = false;
                if place < blanks {
                    in_number = shown;
                    out.push_str(if shown { "0" } else { plus });
                } else if last.is_some_and(|last| at > last) && *item != (TemplateItem::Digit { zero: true }) {
                    at += 1;
                } else {
                    // The formatted output ends when the number has no digit left for the template's next position.
                    let Some(digit) = number.get(at) else { return out };
                    at += 1;
                    match digit {
                        '0' if hidden && template.fill => out.push(' '),
                        '0' if hidden && !bare_point => {}
                        digit => {
                            out.push(*digit);
                            in_number = *digit != '.' && !hidden;
                        }
                    }
                }
                place += 1;
                if place == places_all {
                    out.push_str(match sign {
                        _ if angles && negative => ">",
                        _ if angles => plus,
                        Some(SignPlacement::Behind) if negative => "-",
                        Some(SignPlacement::Behind) => "+",
                        _ => "",
                    });
                }
            }
            TemplateItem::Comma if in_number => out.push(','),
            TemplateItem::Sign => out.push(if negative { '-' } else { '+' }),
            TemplateItem::Minus if negative => out.push('-'),
            TemplateItem::Plus if !negative => out.push('+'),
            TemplateItem::Comma | TemplateItem::Minus | TemplateItem::Plus => out.push_str(plus),
            TemplateItem::Currency => out.push(' '),
            TemplateItem::Ordinal(case) if is_ordinal => out.push_str(&case.apply_to(ordinal_suffix(whole))),
            TemplateItem::Ordinal(_) | TemplateItem::Roman(_) | TemplateItem::Exponent => {}
            TemplateItem::Literal(c) => out.push(*c),
        }
    }
    out
}

fn write_roman(template: &Template, number: Option<i64>) -> String {
    const SYMBOLS: [&str; 13] = ["M", "CM", "D", "CD", "C", "XC", "L", "XL", "X", "IX", "V", "IV", "I"];
    const VALUES: [i64; 13] = [1000, 900, 500, 400, 100, 90, 50, 40, 10, 9, 5, 4, 1];
    const WIDTH: usize = 15;
    let numeral = match number {
        Some(mut rest @ 1..4000) => SYMBOLS.iter().zip(VALUES).fold(String::new(), |numeral, (symbol, value)| {
            let count = rest / value;
            rest %= value;
            numeral + &symbol.repeat(count as usize)
        }),
        _ => "#".repeat(WIDTH),
    };
    let numeral = if template.fill { format!("{numeral:>WIDTH$}") } else { numeral };
    let write = |item: &TemplateItem| match item {
        TemplateItem::Roman(case) => case.apply_to(&numeral),
        TemplateItem::Literal(c) => c.to_string(),
        _ => String::new(),
    };
    template.items.iter().map(write).collect()
}

/// Formats a mantissa and an exponent, or `None` for a number that is not finite.
fn write_scientific(template: &Template, parts: Option<(&str, i64)>) -> String {
    match parts {
        Some((mantissa, exponent)) => {
            format!("{}{mantissa}e{exponent:+03}", if mantissa.starts_with('-') { "" } else { " " })
        }
        None => format!(" {}.{}", "#".repeat(template.whole), "#".repeat(template.places + 4)),
    }
}

fn write_scientific_numeric(template: &Template, number: &Numeric) -> Result<String> {
    let Numeric::Finite { digits, scale } = number else { return Ok(write_scientific(template, None)) };
    let text = digits.to_string();
    let (first, rest) = text.split_at(1 + usize::from(number.signum() < 0));
    let exponent = if number.signum() == 0 { 0 } else { rest.len() as i64 - i64::from(*scale) };
    let mantissa = Numeric::parse(&format!("{first}.{}", &rest[..rest.len().min(template.places + 1)]))?;
    let mantissa = mantissa.unwrap_or(Numeric::NaN).round(template.places as i32)?;
    Ok(write_scientific(template, Some((&mantissa.to_string(), exponent))))
}

fn numeric_to_char(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let template = parse_template(text_arg(&a[1]))?;
    if template.is_roman() {
        return Ok(Value::text(write_roman(&template, numeric_arg(&a[0]).to_i64())));
    }
    if template.items.contains(&TemplateItem::Exponent) {
        return Ok(Value::text(match a[0] {
            Value::Int4(number) => write_float(&template, number.into(), FLOAT8_DIGITS),
            _ => write_scientific_numeric(&template, &numeric_arg(&a[0]))?,
        }));
    }

    let shifted = numeric_arg(&a[0]).multiply(&Numeric::new(num_bigint::BigInt::from(10u8).pow(template.shift), 0)?)?;
    let printed = shifted.round(template.places as i32)?.to_string();
    Ok(Value::text(fill_template(&template, &printed, template.places)))
}

fn float4_to_char(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let template = parse_template(text_arg(&a[1]))?;
    let shifted = float_arg(&a[0]) as f32 * 10f64.powi(template.shift as i32) as f32;
    Ok(Value::text(write_float(&template, f64::from(shifted), FLOAT4_DIGITS)))
}

fn float8_to_char(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let template = parse_template(text_arg(&a[1]))?;
    let shifted = float_arg(&a[0]) * 10f64.powi(template.shift as i32);
    Ok(Value::text(write_float(&template, shifted, FLOAT8_DIGITS)))
}

/// Formats a float with at most `digits` significant digits.
fn write_float(template: &Template, value: f64, digits: usize) -> String {
    if template.is_roman() {
        return write_roman(template, Some(value.round_ties_even() as i64));
    }
    if template.items.contains(&TemplateItem::Exponent) {
        let text = format!("{value:.*e}", template.places);
        return write_scientific(
            template,
            text.split_once('e').and_then(|(mantissa, exponent)| Some((mantissa, exponent.parse().ok()?))),
        );
    }
    let print = |places: usize| match value {
        value if value.is_nan() => "NaN".to_string(),
        value if value.is_infinite() => if value > 0.0 { "Infinity" } else { "-Infinity" }.to_string(),
        value => format!("{value:.places$}"),
    };
    let whole = print(0).trim_start_matches('-').len();
    let places = template.places.min(digits.saturating_sub(whole));
    fill_template(template, &print(places), places)
}

pub(super) const FUNCTIONS: &[Entry] = &[
    Entry::scalar("to_char", "int4 text", "text", numeric_to_char),
    Entry::scalar("to_char", "int8 text", "text", numeric_to_char),
    Entry::scalar("to_char", "numeric text", "text", numeric_to_char),
    Entry::scalar("to_char", "float4 text", "text", float4_to_char),
    Entry::scalar("to_char", "float8 text", "text", float8_to_char),
];
