//! String functions. Lengths and positions count characters, not bytes.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::{GeneralPurpose, PAD};
use md5::{Digest, Md5};

use super::arguments::{
    array_arg, bool_arg, bytes_arg, check_result_size, int_arg, int4_value, invalid_parameter_error,
    join_within_size_limit, padded_arg, text_arg,
};
use super::entry::{Call, Entry};
use crate::datum::size_limits::SizeCounter;
use crate::datum::{CastContext, Encoding, Type, Value, cast, encode_text, quote_identifier};
use crate::error::{Result, SqlError, SqlState};

static BASE64: GeneralPurpose =
    GeneralPurpose::new(&base64::alphabet::STANDARD, PAD.with_decode_allow_trailing_bits(true));

fn map_text_arg(a: &[Value], f: impl Fn(&str) -> String) -> Result<Value> {
    Ok(Value::text(f(text_arg(&a[0]))))
}

fn length(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(int4_value(text_arg(&a[0]).chars().count()))
}

fn octets(a: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(int4_value(padded_arg(a, call).len()))
}

fn bits(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(int4_value(text_arg(&a[0]).len().saturating_mul(8)))
}

fn bytea_length(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(int4_value(bytes_arg(&a[0]).len()))
}

/// Maps each character of `keys` to the next of `values`. The first occurrence of a character counts.
fn char_map<T>(keys: &str, values: impl Iterator<Item = T>, call: &Call<'_>) -> Result<BTreeMap<char, T>> {
    let mut map = BTreeMap::new();
    for (key, value) in keys.chars().zip(values) {
        call.context.check_cancel()?;
        map.entry(key).or_insert(value);
    }
    Ok(map)
}

/// Removes the given characters, by default spaces, from the `start` and the `end` of a string.
fn trim(a: &[Value], call: &Call<'_>, start: bool, end: bool) -> Result<Value> {
    let set = char_map(a.get(1).map_or(" ", text_arg), std::iter::repeat(()), call)?;
    let mut chars = text_arg(&a[0]).chars();
    while start && chars.clone().next().is_some_and(|c| set.contains_key(&c)) {
        call.context.check_cancel()?;
        chars.next();
    }
    while end && chars.clone().next_back().is_some_and(|c| set.contains_key(&c)) {
        call.context.check_cancel()?;
        chars.next_back();
    }
    Ok(Value::text(chars.as_str()))
}

fn trim_both(a: &[Value], call: &Call<'_>) -> Result<Value> {
    trim(a, call, true, true)
}

fn trim_left(a: &[Value], call: &Call<'_>) -> Result<Value> {
    trim(a, call, true, false)
}

fn trim_right(a: &[Value], call: &Call<'_>) -> Result<Value> {
    trim(a, call, false, true)
}

/// Converts a substring's start and length into counts to skip and take. Positions before 1 use up length but yield
/// nothing.
pub(super) fn substring_range(start: i64, length: Option<i64>) -> Result<(usize, usize)> {
    let skip = start.saturating_sub(1).max(0) as usize;
    let take = match length {
        None => usize::MAX,
        Some(length) if length < 0 => {
            return Err(SqlError::new(SqlState::SUBSTRING_ERROR, "negative substring length not allowed"));
        }
        Some(length) => start.saturating_add(length).saturating_sub(start.max(1)).max(0) as usize,
    };
    Ok((skip, take))
}

fn substring(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let (skip, take) = substring_range(int_arg(&a[1]), a.get(2).map(int_arg))?;
    Ok(Value::text(text_arg(&a[0]).chars().skip(skip).take(take).collect::<String>()))
}

fn substring_bytes(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let (skip, take) = substring_range(int_arg(&a[1]), a.get(2).map(int_arg))?;
    Ok(Value::bytes(bytes_arg(&a[0]).iter().skip(skip).take(take).copied().collect::<Vec<u8>>()))
}

fn overlay(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let replacement = text_arg(&a[1]);
    let start = int_arg(&a[2]);
    if start < 1 {
        return Err(SqlError::new(SqlState::SUBSTRING_ERROR, "negative substring length not allowed"));
    }
    let length = a.get(3).map_or(replacement.chars().count() as i64, int_arg);
    let head: String = text_arg(&a[0]).chars().take(start as usize - 1).collect();
    let tail: String =
        text_arg(&a[0]).chars().skip(start.saturating_add(length).saturating_sub(1).max(0) as usize).collect();
    Ok(Value::text(format!("{head}{replacement}{tail}")))
}

fn position_in(subject: &str, part: &str) -> Value {
    subject.find(part).map_or(Value::Int4(0), |at| int4_value(subject[..at].chars().count() + 1))
}

fn position(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(position_in(text_arg(&a[0]), text_arg(&a[1])))
}

fn replace(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let (subject, from, to) = (text_arg(&a[0]), text_arg(&a[1]), text_arg(&a[2]));
    if from.is_empty() {
        return Ok(a[0].clone());
    }
    let growth = subject.matches(from).count().saturating_mul(to.len());
    check_result_size(subject.len().saturating_add(growth))?;
    Ok(Value::text(subject.replace(from, to)))
}

fn split_part(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let (subject, delimiter, field) = (text_arg(&a[0]), text_arg(&a[1]), int_arg(&a[2]));
    if field == 0 {
        return Err(invalid_parameter_error("field position must not be zero"));
    }
    let parts = || subject.splitn(if delimiter.is_empty() { 1 } else { usize::MAX }, delimiter);
    let at = if field > 0 { field - 1 } else { parts().count() as i64 + field };
    Ok(Value::text(usize::try_from(at).ok().and_then(|at| parts().nth(at)).unwrap_or("")))
}

/// Returns the number of characters that `left` or `right` takes. A count of `-n` means all but `n`.
fn chars_to_take(subject: &str, count: i64) -> usize {
    let length = subject.chars().count() as i64;
    if count >= 0 { count.min(length) as usize } else { (length + count).max(0) as usize }
}

fn left(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let subject = text_arg(&a[0]);
    Ok(Value::text(subject.chars().take(chars_to_take(subject, int_arg(&a[1]))).collect::<String>()))
}

fn right(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let subject = text_arg(&a[0]);
    let length = subject.chars().count();
    Ok(Value::text(subject.chars().skip(length - chars_to_take(subject, int_arg(&a[1]))).collect::<String>()))
}

/// Returns the padding and the possibly truncated string for `lpad` and `rpad`.
fn padding_and_subject(a: &[Value]) -> Result<(String, String)> {
    let wanted = int_arg(&a[1]).max(0) as usize;
    let fill = a.get(2).map_or(" ", text_arg);
    let subject: String = text_arg(&a[0]).chars().take(wanted).collect();
    let missing = wanted - subject.chars().count();
    check_result_size(missing.saturating_mul(4))?;
    let fill = if fill.is_empty() { String::new() } else { fill.chars().cycle().take(missing).collect() };
    Ok((fill, subject))
}

fn pad_left(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let (fill, subject) = padding_and_subject(a)?;
    Ok(Value::text(fill + &subject))
}

fn pad_right(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let (fill, subject) = padding_and_subject(a)?;
    Ok(Value::text(subject + &fill))
}

fn concat(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let mut out = String::new();
    for (value, ty) in a.iter().zip(call.types) {
        call.context.check_cancel()?;
        out.push_str(&encode_text(value, ty, &call.context.text()));
        check_result_size(out.len())?;
    }
    Ok(Value::text(out))
}

fn concat_ws(a: &[Value], call: &Call<'_>) -> Result<Value> {
    if a[0].is_null() {
        return Ok(Value::Null);
    }
    let given = a.iter().zip(call.types).skip(1).filter(|(value, _)| !value.is_null());
    join_within_size_limit(
        given.map(|(value, ty)| encode_text(value, ty, &call.context.text())),
        text_arg(&a[0]),
        call.context,
    )
}

fn repeat(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let count = int_arg(&a[1]).max(0) as usize;
    check_result_size(text_arg(&a[0]).len().saturating_mul(count))?;
    Ok(Value::text(text_arg(&a[0]).repeat(count)))
}

fn md5_text(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::text(hex::encode(Md5::digest(text_arg(&a[0]).as_bytes()))))
}

fn digest<D: Digest>(a: &[Value]) -> Value {
    Value::Bytea(D::digest(bytes_arg(&a[0])).to_vec().into())
}

fn md5_bytes(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::text(hex::encode(Md5::digest(bytes_arg(&a[0])))))
}

fn unknown_encoding_error(name: &str) -> SqlError {
    invalid_parameter_error(format!("unrecognized encoding: \"{name}\""))
}

fn encode(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let data = bytes_arg(&a[0]);
    Ok(Value::text(match text_arg(&a[1]).to_ascii_lowercase().as_str() {
        "hex" => check_result_size(data.len() * 2).map(|()| hex::encode(data))?,
        "base64" => {
            rockpool_budget::make_room(data.len() * 3);
            // Wrap at 76 characters per line, as MIME does.
            let whole = BASE64.encode(data);
            let lines: Vec<&str> =
                whole.as_bytes().chunks(76).filter_map(|line| std::str::from_utf8(line).ok()).collect();
            lines.join("\n") + if !data.is_empty() && data.len().is_multiple_of(57) { "\n" } else { "" }
        }
        "escape" => data.iter().fold(String::new(), |mut out, byte| {
            rockpool_budget::checkpoint();
            match byte {
                b'\\' => out.push_str("\\\\"),
                0 | 0x80.. => out.push_str(&format!("\\{byte:03o}")),
                byte => out.push(*byte as char),
            }
            out
        }),
        other => return Err(unknown_encoding_error(other)),
    }))
}

fn decode(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let source = text_arg(&a[0]);
    let compact: String = source.chars().filter(|c| !c.is_ascii_whitespace()).collect();
    match text_arg(&a[1]).to_ascii_lowercase().as_str() {
        "hex" => hex::decode(&compact).map(Value::bytes).map_err(|error| {
            invalid_parameter_error(match error {
                hex::FromHexError::OddLength => "invalid hexadecimal data: odd number of digits".to_string(),
                _ => "invalid hexadecimal digit".to_string(),
            })
        }),
        "base64" => BASE64
            .decode(&compact)
            .map(Value::bytes)
            .map_err(|_| invalid_parameter_error("invalid base64 end sequence")),
        "escape" => crate::datum::decode_text(source, &Type::Bytea, &call.context.text()),
        other => Err(unknown_encoding_error(other)),
    }
}

fn to_hex(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::text(match &a[0] {
        Value::Int4(value) => format!("{value:x}"),
        other => format!("{:x}", int_arg(other)),
    }))
}

/// Quotes text as a SQL string literal, using the `E'...'` form if it contains a backslash.
pub(super) fn to_sql_literal(content: &str) -> String {
    let quoted = content.replace('\'', "''");
    if quoted.contains('\\') { format!(" E'{}'", quoted.replace('\\', "\\\\")) } else { format!("'{quoted}'") }
}

fn quote_literal(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let text = cast(&a[0], &call.types[0], &Type::Text, CastContext::Explicit, call.context)?;
    Ok(Value::text(to_sql_literal(text_arg(&text)).trim_start()))
}

fn quote_nullable(a: &[Value], call: &Call<'_>) -> Result<Value> {
    if a[0].is_null() { Ok(Value::text("NULL")) } else { quote_literal(a, call) }
}

fn ascii(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Int4(text_arg(&a[0]).chars().next().map_or(0, |c| c as i32)))
}

fn chr(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let error = |message: &str| SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message);
    match int_arg(&a[0]) {
        0 => Err(error("null character not permitted")),
        ..0 => Err(invalid_parameter_error("character number must be positive")),
        code => {
            let found = u32::try_from(code).ok().and_then(char::from_u32);
            found.map(|c| Value::text(c.to_string())).ok_or_else(|| error("requested character not valid for encoding"))
        }
    }
}

/// Implements `translate`: maps each character in `from` to the one at the same position in `to`, or deletes it if
/// there is none.
fn translate(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let replacements = text_arg(&a[2]).chars().map(Some).chain(std::iter::repeat(None));
    let map = char_map(text_arg(&a[1]), replacements, call)?;
    let mut out = String::new();
    for c in text_arg(&a[0]).chars() {
        call.context.check_cancel()?;
        out.extend(map.get(&c).copied().unwrap_or(Some(c)));
    }
    Ok(Value::text(out))
}

/// Splits a string at a delimiter, or into characters if the delimiter is NULL. Fields equal to the third argument
/// become NULL.
pub(super) fn split_string(a: &[Value]) -> Result<Vec<Value>> {
    let Some(subject) = a[0].as_str().filter(|subject| !subject.is_empty()) else { return Ok(Vec::new()) };
    let null = a.get(2).and_then(Value::as_str);
    let field = |part: &str| if Some(part) == null { Value::Null } else { Value::text(part) };
    match a[1].as_str() {
        None => SizeCounter::collect_within_limit(subject.chars().map(|c| field(c.encode_utf8(&mut [0; 4])))),
        Some("") => Ok(vec![field(subject)]),
        Some(delimiter) => SizeCounter::collect_within_limit(subject.split(delimiter).map(field)),
    }
}

fn string_to_array(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(if a[0].is_null() { Value::Null } else { Value::array(Type::Text, split_string(a)?) })
}

fn starts_with(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Bool(text_arg(&a[0]).starts_with(text_arg(&a[1]))))
}

fn concat_operator(a: &[Value], call: &Call<'_>) -> Result<Value> {
    // `||` casts a Boolean to text, which gives `true`, whereas its output format gives `t`.
    let spell = |i: usize| match &a[i] {
        Value::Bool(value) => value.to_string().into(),
        Value::Text(text) if call.types[i] == Type::Text => std::borrow::Cow::Borrowed(&**text),
        // Likewise, only the cast of an address always shows its prefix length.
        value if call.types[i] == Type::Inet => encode_text(value, &Type::Cidr, &call.context.text()).into(),
        value => encode_text(value, &call.types[i], &call.context.text()).into(),
    };
    let (left, right) = (spell(0), spell(1));
    check_result_size(left.len().saturating_add(right.len()))?;
    Ok(Value::text([left, right].concat()))
}

fn concat_bytea(a: &[Value], _: &Call<'_>) -> Result<Value> {
    check_result_size(bytes_arg(&a[0]).len().saturating_add(bytes_arg(&a[1]).len()))?;
    Ok(Value::bytes([bytes_arg(&a[0]), bytes_arg(&a[1])].concat()))
}

fn encoding_arg(name: &Value, role: &str) -> Result<Encoding> {
    let name = text_arg(name);
    Encoding::by_name(name)?.ok_or_else(|| invalid_parameter_error(format!("invalid {role} encoding name \"{name}\"")))
}

pub(super) fn convert_from(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let text = encoding_arg(&a[1], "source")?.decode(bytes_arg(&a[0]))?;
    crate::datum::decode_text(&text, &Type::Text, &call.context.text())
}

pub(super) fn convert_to(a: &[Value], _: &Call<'_>) -> Result<Value> {
    encoding_arg(&a[1], "destination")?.encode(text_arg(&a[0]).to_owned()).map(Value::bytes)
}

fn get_byte(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let data = bytes_arg(&a[0]);
    let found = usize::try_from(int_arg(&a[1])).ok().and_then(|at| data.get(at));
    found.map(|byte| Value::Int4(i32::from(*byte))).ok_or_else(|| {
        let last = data.len() as i64 - 1;
        SqlError::new(
            SqlState::ARRAY_SUBSCRIPT_ERROR,
            format!("index {} out of valid range, 0..{last}", int_arg(&a[1])),
        )
    })
}

/// Implements `parse_ident`: splits a dotted, possibly quoted name into its parts.
fn parse_ident(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let strict = a.get(1).is_none_or(bool_arg);
    let source = text_arg(&a[0]);
    let invalid = || invalid_parameter_error(format!("string is not a valid identifier: \"{source}\""));
    let mut parts = Vec::new();
    let mut rest = source.trim();
    loop {
        let (part, after) = match rest.strip_prefix('"') {
            Some(quoted) => {
                let mut end = quoted.find('"').ok_or_else(invalid)?;
                while let Some(after) = quoted[end..].strip_prefix("\"\"") {
                    end += 2 + after.find('"').ok_or_else(invalid)?;
                }
                (quoted[..end].replace("\"\"", "\""), &quoted[end + 1..])
            }
            None if rest.starts_with(|c: char| c.is_ascii_digit() || c == '$') => return Err(invalid()),
            None => {
                let end = rest
                    .find(|c: char| !(c.is_alphanumeric() || !c.is_ascii() || c == '_' || c == '$'))
                    .unwrap_or(rest.len());
                (rest[..end].to_ascii_lowercase(), &rest[end..])
            }
        };
        if part.is_empty() {
            return Err(invalid());
        }
        rockpool_budget::checkpoint();
        parts.push(Value::text(part));
        match after.trim_start().strip_prefix('.') {
            Some(next) => rest = next.trim_start(),
            None if after.trim().is_empty() || !strict => return Ok(Value::array(Type::Text, parts)),
            None => return Err(invalid()),
        }
    }
}

/// Implements `unistr`, which replaces the escapes `\XXXX`, `\uXXXX`, `\+XXXXXX`, `\UXXXXXXXX` and `\\`.
fn unistr(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let syntax_error = |message: &str| SqlError::new(SqlState::SYNTAX_ERROR, message);
    let (mut rest, mut units) = (text_arg(&a[0]), Vec::new());
    while let Some((before, escape)) = rest.split_once('\\') {
        units.extend(before.encode_utf16());
        let (start, end) = match escape.as_bytes().first() {
            Some(b'\\') => (1, 1),
            Some(b'u') => (1, 5),
            Some(b'+') => (1, 7),
            Some(b'U') => (1, 9),
            _ => (0, 4),
        };
        let digits = escape.get(start..end).filter(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit()));
        let code = u32::from_str_radix(digits.ok_or_else(|| syntax_error("invalid Unicode escape"))?, 16);
        let code = code.unwrap_or(u32::from('\\'));
        match (u16::try_from(code), char::from_u32(code)) {
            (Ok(unit @ 1..), _) => units.push(unit),
            (Err(_), Some(c)) => units.extend_from_slice(c.encode_utf16(&mut [0; 2])),
            _ => return Err(invalid_parameter_error(format!("invalid Unicode code point: {code:04X}"))),
        }
        rest = &escape[end..];
    }
    let text = String::from_utf16(&units).map_err(|_| syntax_error("invalid Unicode surrogate pair"))?;
    Ok(Value::text(text + rest))
}

fn trim_array(a: &[Value], _: &Call<'_>) -> Result<Value> {
    // `trim_array(array, n)` removes the last n elements.
    let mut array = (*array_arg(&a[0])).clone();
    let length = array.dimensions.first().map_or(0, |(length, _)| *length);
    let error = || {
        let message = format!("number of elements to trim must be between 0 and {length}");
        SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message)
    };
    let trim = usize::try_from(int_arg(&a[1])).ok().filter(|trim| *trim <= length).ok_or_else(error)?;
    if trim == length {
        return Ok(Value::array(array.element, Vec::new()));
    }
    array.values.truncate(array.values.len() / length.max(1) * (length - trim));
    array.dimensions[0].0 = length - trim;
    // The result of `trim_array` is an array slice, so its lower bounds are 1.
    array.dimensions.iter_mut().for_each(|dimension| dimension.1 = 1);
    Ok(Value::Array(std::sync::Arc::new(array)))
}

pub(super) const FUNCTIONS: &[Entry] = &[
    Entry::scalar("length", "text", "int4", length),
    Entry::scalar("length", "bpchar", "int4", length),
    Entry::scalar("length", "bytea", "int4", bytea_length),
    Entry::scalar("char_length", "text", "int4", length),
    Entry::scalar("character_length", "text", "int4", length),
    Entry::scalar("octet_length", "text", "int4", octets),
    Entry::scalar("octet_length", "bytea", "int4", bytea_length),
    Entry::scalar("bit_length", "text", "int4", bits),
    Entry::scalar("lower", "text", "text", |a, call| map_text_arg(a, |text| call.letters.lowercase(text))),
    Entry::scalar("upper", "text", "text", |a, call| map_text_arg(a, |text| call.letters.uppercase(text))),
    Entry::scalar("initcap", "text", "text", |a, call| map_text_arg(a, |text| call.letters.capitalize(text))),
    Entry::scalar("btrim", "text", "text", trim_both),
    Entry::scalar("btrim", "text text", "text", trim_both),
    Entry::scalar("trim", "text", "text", trim_both),
    Entry::scalar("trim", "text text", "text", trim_both),
    Entry::scalar("ltrim", "text", "text", trim_left),
    Entry::scalar("ltrim", "text text", "text", trim_left),
    Entry::scalar("rtrim", "text", "text", trim_right),
    Entry::scalar("rtrim", "text text", "text", trim_right),
    Entry::scalar("substr", "text int4", "text", substring),
    Entry::scalar("substr", "text int4 int4", "text", substring),
    Entry::scalar("substring", "text int4", "text", substring),
    Entry::scalar("substring", "text int4 int4", "text", substring),
    Entry::scalar("substr", "bytea int4", "bytea", substring_bytes),
    Entry::scalar("substr", "bytea int4 int4", "bytea", substring_bytes),
    Entry::scalar("substring", "bytea int4", "bytea", substring_bytes),
    Entry::scalar("substring", "bytea int4 int4", "bytea", substring_bytes),
    Entry::scalar("overlay", "text text int4", "text", overlay),
    Entry::scalar("overlay", "text text int4 int4", "text", overlay),
    Entry::scalar("position", "text text", "int4", position),
    Entry::scalar("strpos", "text text", "int4", position),
    Entry::scalar("replace", "text text text", "text", replace),
    Entry::scalar("split_part", "text text int4", "text", split_part),
    Entry::scalar("left", "text int4", "text", left),
    Entry::scalar("right", "text int4", "text", right),
    Entry::scalar("lpad", "text int4", "text", pad_left),
    Entry::scalar("lpad", "text int4 text", "text", pad_left),
    Entry::scalar("rpad", "text int4", "text", pad_right),
    Entry::scalar("rpad", "text int4 text", "text", pad_right),
    Entry::scalar("concat", "variadic any", "text", concat).stable().non_strict(),
    Entry::scalar("concat_ws", "text variadic any", "text", concat_ws).stable().non_strict(),
    Entry::scalar("repeat", "text int4", "text", repeat),
    Entry::scalar("reverse", "text", "text", |a, _| map_text_arg(a, |text| text.chars().rev().collect())),
    Entry::scalar("md5", "text", "text", md5_text),
    Entry::scalar("md5", "bytea", "text", md5_bytes),
    Entry::scalar("sha224", "bytea", "bytea", |a, _| Ok(digest::<sha2::Sha224>(a))),
    Entry::scalar("sha256", "bytea", "bytea", |a, _| Ok(digest::<sha2::Sha256>(a))),
    Entry::scalar("sha384", "bytea", "bytea", |a, _| Ok(digest::<sha2::Sha384>(a))),
    Entry::scalar("sha512", "bytea", "bytea", |a, _| Ok(digest::<sha2::Sha512>(a))),
    Entry::scalar("encode", "bytea text", "text", encode),
    Entry::scalar("decode", "text text", "bytea", decode),
    Entry::scalar("convert_from", "bytea text", "text", convert_from),
    Entry::scalar("convert_to", "text text", "bytea", convert_to),
    Entry::scalar("get_byte", "bytea int4", "int4", get_byte),
    Entry::scalar("to_hex", "int4", "text", to_hex),
    Entry::scalar("to_hex", "int8", "text", to_hex),
    Entry::scalar("quote_ident", "text", "text", |a, _| map_text_arg(a, quote_identifier)),
    Entry::scalar("quote_literal", "text", "text", quote_literal),
    Entry::scalar("quote_literal", "any", "text", quote_literal).stable(),
    Entry::scalar("quote_nullable", "any", "text", quote_nullable).stable().non_strict(),
    Entry::scalar("ascii", "text", "int4", ascii),
    Entry::scalar("chr", "int4", "text", chr),
    Entry::scalar("translate", "text text text", "text", translate),
    Entry::scalar("string_to_array", "text text", "text[]", string_to_array).non_strict(),
    Entry::scalar("string_to_array", "text text text", "text[]", string_to_array).non_strict(),
    Entry::scalar("starts_with", "text text", "bool", starts_with),
    Entry::scalar("parse_ident", "text", "text[]", parse_ident),
    Entry::scalar("parse_ident", "text bool", "text[]", parse_ident),
    Entry::scalar("trim_array", "anyarray int4", "anyarray", trim_array),
];

pub(super) const VERSION_6_FUNCTIONS: &[Entry] = &[Entry::scalar("unistr", "text", "text", unistr)];

pub(super) const OPERATORS: &[Entry] = &[
    Entry::scalar("||", "text text", "text", concat_operator),
    Entry::scalar("||", "text anynonarray", "text", concat_operator).stable(),
    Entry::scalar("||", "anynonarray text", "text", concat_operator).stable(),
    Entry::scalar("||", "bytea bytea", "bytea", concat_bytea),
    Entry::scalar("^@", "text text", "bool", starts_with),
];
