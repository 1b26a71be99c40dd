//! The `jsonb` data model: a tree whose object keys are unique and ordered by length, then by bytes.

use std::cmp::Ordering;
use std::fmt;

use super::Numeric;
use super::expansion::ExpansionLimit;
use super::json_text::punctuation;
use super::size_limits::{SizeCounter, UNCHECKED_BYTES_MAX, VALUE_BYTES_MAX, check_result_size};
use crate::context::try_any;
use crate::error::{Result, SqlError, SqlState};

/// Maximum nesting depth of JSON arrays and objects.
pub const JSON_DEPTH_MAX: usize = 256;

/// A parsed JSON value.
#[derive(Clone, Debug)]
pub enum Json {
    Null,
    Bool(bool),
    /// A number, always finite.
    Number(Numeric),
    String(String),
    Array(Vec<Json>),
    /// An object, with its pairs sorted by key length, then by bytes.
    Object(Vec<(String, Json)>),
}

impl Json {
    /// Parses JSON text.
    pub fn parse(text: &str) -> Result<Json> {
        const NODES_MAX: usize = VALUE_BYTES_MAX / size_of::<Json>();
        // Counting is far quicker than building a tree up to the limit. Every element and member ends at such a mark.
        if text.len() > NODES_MAX {
            let nodes = punctuation(text).filter(|(_, mark)| matches!(mark, b',' | b']' | b'}'));
            let nodes = nodes.filter(|(at, _)| !matches!(text.as_bytes()[..*at].trim_ascii_end(), [.., b'[' | b'{']));
            check_result_size(nodes.take(NODES_MAX + 1).count() * size_of::<Json>())?;
        }
        Parser::run(text, Purpose::Tree)
    }

    /// Builds an object from key-value pairs. For duplicate keys, the last value wins.
    pub fn object(mut pairs: Vec<(String, Json)>) -> Json {
        pairs.sort_by(|a, b| compare_object_keys(&a.0, &b.0));
        let mut unique: Vec<(String, Json)> = Vec::with_capacity(pairs.len());
        for pair in pairs {
            match unique.last_mut() {
                Some(last) if last.0 == pair.0 => *last = pair,
                _ => unique.push(pair),
            }
        }
        Json::Object(unique)
    }

    /// Returns an object's value for a key.
    pub fn member(&self, key: &str) -> Option<&Json> {
        let Json::Object(pairs) = self else { return None };
        pairs.binary_search_by(|pair| compare_object_keys(&pair.0, key)).ok().map(|at| &pairs[at].1)
    }

    /// Returns an array's element. A negative index counts from the end.
    pub fn element(&self, index: i64) -> Option<&Json> {
        let Json::Array(values) = self else { return None };
        let index = if index < 0 { index.checked_add(values.len() as i64)? } else { index };
        values.get(usize::try_from(index).ok()?)
    }

    /// Returns an array's element, treating a scalar as a one-element array as PostgreSQL's operators do.
    pub(crate) fn element_or_self(&self, index: i64) -> Option<&Json> {
        match self {
            Json::Array(_) | Json::Object(_) => self.element(index),
            bare => (index == 0 || index == -1).then_some(bare),
        }
    }

    /// Returns the value's approximate size in memory.
    pub fn memory_bytes(&self) -> usize {
        std::mem::size_of::<Json>()
            + match self {
                Json::String(text) => text.len(),
                Json::Number(number) => number.memory_bytes(),
                Json::Array(values) => values.iter().map(Json::memory_bytes).sum(),
                Json::Object(pairs) => pairs.iter().map(|(key, value)| key.len() + 24 + value.memory_bytes()).sum(),
                _ => 0,
            }
    }

    /// Returns the type name that `jsonb_typeof` reports.
    pub fn type_name(&self) -> &'static str {
        match self {
            Json::Null => "null",
            Json::Bool(_) => "boolean",
            Json::Number(_) => "number",
            Json::String(_) => "string",
            Json::Array(_) => "array",
            Json::Object(_) => "object",
        }
    }

    /// Implements `@>`: returns whether everything in `other` occurs at the same path in `self`.
    pub fn contains(&self, other: &Json) -> bool {
        let Ok(contains) = self.contains_checking(other, &|| Ok::<(), std::convert::Infallible>(()));
        contains
    }

    /// Like [`Json::contains`], which takes quadratic time, but calls `check` before each comparison and stops if that
    /// fails.
    pub(crate) fn contains_checking<E>(
        &self,
        other: &Json,
        check: &impl Fn() -> std::result::Result<(), E>,
    ) -> std::result::Result<bool, E> {
        let nested = |have: &Json, wanted: &Json| {
            check()?;
            match (have, wanted) {
                (Json::Array(_), Json::Array(_)) | (Json::Object(_), Json::Object(_)) => {
                    have.contains_checking(wanted, check)
                }
                _ => Ok(have.cmp(wanted) == Ordering::Equal),
            }
        };
        Ok(match (self, other) {
            (Json::Object(_), Json::Object(wanted)) => !try_any(wanted, |(key, value)| {
                self.member(key).map_or(Ok(true), |have| nested(have, value).map(|found| !found))
            })?,
            (Json::Array(have), Json::Array(wanted)) => {
                !try_any(wanted, |value| try_any(have, |candidate| nested(candidate, value)).map(|found| !found))?
            }
            // Only at the top level does an array contain a bare scalar that is one of its elements.
            (Json::Array(have), scalar) if !matches!(scalar, Json::Object(_)) => {
                try_any(have, |candidate| nested(candidate, scalar))?
            }
            (a, b) => a.cmp(b) == Ordering::Equal,
        })
    }

    /// Formats the value with indentation, as `jsonb_pretty` does.
    pub fn pretty(&self) -> String {
        let mut out = String::new();
        self.write_pretty(&mut out, 0);
        out
    }

    fn write_pretty(&self, out: &mut String, depth: usize) {
        let indent = |out: &mut String, depth: usize| {
            out.push('\n');
            out.extend(std::iter::repeat_n(' ', depth * 4));
        };
        match self {
            Json::Array(values) => {
                out.push('[');
                for (i, value) in values.iter().enumerate() {
                    out.push_str(if i > 0 { "," } else { "" });
                    indent(out, depth + 1);
                    value.write_pretty(out, depth + 1);
                }
                indent(out, depth);
                out.push(']');
            }
            Json::Object(pairs) => {
                out.push('{');
                for (i, (key, value)) in pairs.iter().enumerate() {
                    out.push_str(if i > 0 { "," } else { "" });
                    indent(out, depth + 1);
                    write_string(out, key);
                    out.push_str(": ");
                    value.write_pretty(out, depth + 1);
                }
                indent(out, depth);
                out.push('}');
            }
            scalar => out.push_str(&scalar.to_string()),
        }
    }

    fn type_sort_rank(&self) -> u8 {
        match self {
            Json::Null => 0,
            Json::String(_) => 1,
            Json::Number(_) => 2,
            Json::Bool(_) => 3,
            Json::Array(_) => 4,
            Json::Object(_) => 5,
        }
    }
}

/// Compares object keys in jsonb order: by length, then by bytes.
pub(crate) fn compare_object_keys(a: &str, b: &str) -> Ordering {
    a.len().cmp(&b.len()).then_with(|| a.as_bytes().cmp(b.as_bytes()))
}

impl PartialEq for Json {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Json {}

impl PartialOrd for Json {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// jsonb's btree order: null < string < number < boolean < array < object, containers by size first.
impl Ord for Json {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Json::String(a), Json::String(b)) => a.as_bytes().cmp(b.as_bytes()),
            (Json::Number(a), Json::Number(b)) => a.cmp(b),
            (Json::Bool(a), Json::Bool(b)) => a.cmp(b),
            (Json::Array(a), Json::Array(b)) => a.len().cmp(&b.len()).then_with(|| a.cmp(b)),
            (Json::Object(a), Json::Object(b)) => a.len().cmp(&b.len()).then_with(|| {
                let pairs = a.iter().zip(b).map(|(x, y)| x.0.cmp(&y.0).then_with(|| x.1.cmp(&y.1)));
                pairs.fold(Ordering::Equal, Ordering::then)
            }),
            _ => self.type_sort_rank().cmp(&other.type_sort_rank()),
        }
    }
}

/// Formats JSON on one line with a space after `:` and `,`, as jsonb prints.
impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Json::Null => f.write_str("null"),
            Json::Bool(value) => write!(f, "{value}"),
            Json::Number(value) => write!(f, "{value}"),
            Json::String(value) => {
                let mut out = String::with_capacity(value.len() + 2);
                write_string(&mut out, value);
                f.write_str(&out)
            }
            Json::Array(values) => {
                f.write_str("[")?;
                for (i, value) in values.iter().enumerate() {
                    write!(f, "{}{value}", if i > 0 { ", " } else { "" })?;
                }
                f.write_str("]")
            }
            Json::Object(pairs) => {
                f.write_str("{")?;
                for (i, (key, value)) in pairs.iter().enumerate() {
                    let mut out = String::with_capacity(key.len() + 2);
                    write_string(&mut out, key);
                    write!(f, "{}{out}: {value}", if i > 0 { ", " } else { "" })?;
                }
                f.write_str("}")
            }
        }
    }
}

/// Appends a JSON string literal.
pub(crate) fn write_string(out: &mut String, text: &str) {
    if text.len() > UNCHECKED_BYTES_MAX {
        rockpool_budget::make_room(text.len() + 5 * text.bytes().filter(|byte| *byte < b' ').count());
    }
    out.push('"');
    for c in text.chars() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\u{8}' => out.push_str("\\b"),
            '\u{c}' => out.push_str("\\f"),
            c if c < ' ' => {
                if out.len() > UNCHECKED_BYTES_MAX {
                    rockpool_budget::checkpoint();
                }
                out.push_str(&format!("\\u{:04x}", c as u32));
            }
            c => out.push(c),
        }
    }
    out.push('"');
}

/// Checks the syntax of JSON text. Numbers of any size and Unicode escapes of any value pass.
pub(super) fn check_syntax(text: &str) -> Result<()> {
    Parser::run(text, Purpose::Syntax).map(drop)
}

/// Checks that all strings in JSON text can be converted to SQL text.
pub(crate) fn check_escapes(text: &str) -> Result<()> {
    if text.contains("\\u") { Parser::run(text, Purpose::Escapes).map(drop) } else { Ok(()) }
}

/// What a parse is for. Only [`Purpose::Tree`] gives a meaningful value.
#[derive(Clone, Copy, PartialEq)]
enum Purpose {
    Tree,
    Syntax,
    Escapes,
}

struct Parser<'a> {
    purpose: Purpose,
    text: &'a str,
    at: usize,
    expansion: ExpansionLimit,
    size: SizeCounter,
}

impl Parser<'_> {
    fn run(text: &str, purpose: Purpose) -> Result<Json> {
        let mut parser = Parser { purpose, text, at: 0, expansion: Default::default(), size: SizeCounter::default() };
        let value = parser.parse_value(0)?;
        parser.skip_whitespace();
        if parser.at < text.len() { Err(parser.syntax_error()) } else { Ok(value) }
    }

    fn syntax_error(&self) -> SqlError {
        let rest: String = self.text[self.at..].chars().take_while(|c| !c.is_whitespace()).take(20).collect();
        let detail = if rest.is_empty() {
            "The input string ended unexpectedly.".to_string()
        } else {
            format!("Token \"{rest}\" is invalid.")
        };
        SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, "invalid input syntax for type json").with_detail(detail)
    }

    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    fn skip_whitespace(&mut self) {
        while matches!(self.peek(), Some(b' ' | b'\t' | b'\n' | b'\r')) {
            self.at += 1;
        }
    }

    fn consume_if(&mut self, byte: u8) -> bool {
        self.skip_whitespace();
        let found = self.peek() == Some(byte);
        self.at += usize::from(found);
        found
    }

    fn parse_keyword(&mut self, word: &str, value: Json) -> Result<Json> {
        if !self.text[self.at..].starts_with(word) {
            return Err(self.syntax_error());
        }
        self.at += word.len();
        Ok(value)
    }

    fn parse_value(&mut self, depth: usize) -> Result<Json> {
        if depth > JSON_DEPTH_MAX {
            return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "JSON is nested too deeply"));
        }
        if self.text.len() > UNCHECKED_BYTES_MAX {
            rockpool_budget::checkpoint();
        }
        let builds = self.purpose == Purpose::Tree;
        if builds {
            self.size.add(size_of::<Json>().max(4 * depth))?;
        }
        self.skip_whitespace();
        match self.peek() {
            Some(b'n') => self.parse_keyword("null", Json::Null),
            Some(b't') => self.parse_keyword("true", Json::Bool(true)),
            Some(b'f') => self.parse_keyword("false", Json::Bool(false)),
            Some(b'"') => Ok(Json::String(self.parse_string()?)),
            Some(b'-' | b'0'..=b'9') => self.parse_number(),
            Some(b'[') => {
                self.at += 1;
                let mut values = Vec::new();
                if self.consume_if(b']') {
                    return Ok(Json::Array(values));
                }
                loop {
                    values.extend(Some(self.parse_value(depth + 1)?).filter(|_| builds));
                    if self.consume_if(b']') {
                        return Ok(Json::Array(values));
                    }
                    if !self.consume_if(b',') {
                        return Err(self.syntax_error());
                    }
                }
            }
            Some(b'{') => {
                self.at += 1;
                let mut pairs = Vec::new();
                if self.consume_if(b'}') {
                    return Ok(Json::Object(pairs));
                }
                loop {
                    self.skip_whitespace();
                    if self.peek() != Some(b'"') {
                        return Err(self.syntax_error());
                    }
                    let key = self.parse_string()?;
                    if !self.consume_if(b':') {
                        return Err(self.syntax_error());
                    }
                    pairs.extend(Some((key, self.parse_value(depth + 1)?)).filter(|_| builds));
                    if self.consume_if(b'}') {
                        return Ok(Json::object(pairs));
                    }
                    if !self.consume_if(b',') {
                        return Err(self.syntax_error());
                    }
                }
            }
            _ => Err(self.syntax_error()),
        }
    }

    fn parse_number(&mut self) -> Result<Json> {
        let start = self.at;
        let digits = |parser: &mut Self| {
            let from = parser.at;
            while matches!(parser.peek(), Some(b'0'..=b'9')) {
                parser.at += 1;
            }
            parser.at - from
        };
        self.at += usize::from(self.peek() == Some(b'-'));
        let leading_zero = self.peek() == Some(b'0');
        let count = digits(self);
        if count == 0 || (leading_zero && count > 1) {
            self.at = start;
            return Err(self.syntax_error());
        }
        if self.peek() == Some(b'.') {
            self.at += 1;
            if digits(self) == 0 {
                return Err(self.syntax_error());
            }
        }
        if matches!(self.peek(), Some(b'e' | b'E')) {
            self.at += 1;
            self.at += usize::from(matches!(self.peek(), Some(b'+' | b'-')));
            if digits(self) == 0 {
                return Err(self.syntax_error());
            }
        }
        if self.purpose != Purpose::Tree {
            return Ok(Json::Null);
        }
        let number = Numeric::parse(&self.text[start..self.at])?;
        let number = number.ok_or_else(|| self.syntax_error())?;
        self.expansion.count_number(number).map(Json::Number)
    }

    fn parse_hex4(&mut self) -> Result<u32> {
        let digits = self.text.get(self.at..self.at + 4).ok_or_else(|| self.syntax_error())?;
        if !digits.bytes().all(|b| b.is_ascii_hexdigit()) {
            return Err(self.syntax_error());
        }
        self.at += 4;
        u32::from_str_radix(digits, 16).map_err(|_| self.syntax_error())
    }

    fn parse_string(&mut self) -> Result<String> {
        self.at += 1;
        let mut out = String::new();
        loop {
            let rest = &self.text[self.at..];
            let Some(stop) = rest.find(|c: char| c == '"' || c == '\\' || c < ' ') else {
                self.at = self.text.len();
                return Err(self.syntax_error());
            };
            out.push_str(&rest[..stop]);
            self.at += stop;
            match self.peek() {
                Some(b'"') => {
                    self.at += 1;
                    return Ok(out);
                }
                Some(b'\\') => {
                    self.at += 1;
                    let escape = self.peek().ok_or_else(|| self.syntax_error())?;
                    if !escape.is_ascii() {
                        return Err(self.syntax_error());
                    }
                    self.at += 1;
                    out.push(match escape {
                        b'"' | b'\\' | b'/' => escape as char,
                        b'b' => '\u{8}',
                        b'f' => '\u{c}',
                        b'n' => '\n',
                        b'r' => '\r',
                        b't' => '\t',
                        b'u' => self.parse_unicode_escape()?,
                        _ => return Err(self.syntax_error()),
                    });
                }
                _ => return Err(self.syntax_error()),
            }
        }
    }

    fn parse_unicode_escape(&mut self) -> Result<char> {
        let first = self.parse_hex4()?;
        if self.purpose == Purpose::Syntax {
            return Ok(char::REPLACEMENT_CHARACTER);
        }
        let code = if (0xd800..0xdc00).contains(&first) {
            if !self.text[self.at..].starts_with("\\u") {
                return Err(self.syntax_error());
            }
            self.at += 2;
            let second = self.parse_hex4()?;
            if !(0xdc00..0xe000).contains(&second) {
                return Err(self.syntax_error());
            }
            0x10000 + ((first - 0xd800) << 10) + (second - 0xdc00)
        } else {
            first
        };
        match char::from_u32(code) {
            Some('\0') => Err(SqlError::new(SqlState::UNTRANSLATABLE_CHARACTER, "unsupported Unicode escape sequence")
                .with_detail("\\u0000 cannot be converted to text.")),
            Some(c) => Ok(c),
            None => Err(self.syntax_error()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sorts_object_keys_and_keeps_last_duplicate() {
        let json = Json::parse(r#" {"bb":1, "a":[1.50,true,null], "bb": "x\u00e9\n" , "c":{}} "#).unwrap();
        assert_eq!(json.to_string(), r#"{"a": [1.50, true, null], "c": {}, "bb": "xé\n"}"#);
    }

    #[test]
    fn rejects_malformed_json() {
        for bad in [
            "",
            "{",
            "[1,]",
            "01",
            "1.",
            "\"\\x\"",
            "\"\u{1}\"",
            "nul",
            "{\"a\" 1}",
            "1 2",
            "\"\\u0000\"",
            "\"\\ud800\"",
        ] {
            assert!(Json::parse(bad).is_err(), "{bad}");
        }
        assert!(Json::parse(&"[".repeat(100_000)).is_err());
    }

    #[test]
    fn containment_follows_structure() {
        let contains = |a: &str, b: &str| Json::parse(a).unwrap().contains(&Json::parse(b).unwrap());
        assert!(contains(r#"{"a":{"b":1,"c":2}}"#, r#"{"a":{"c":2}}"#));
        assert!(contains("[1,2,[3,4]]", "[[4],2]"));
        assert!(contains("[1,2]", "1"));
        assert!(!contains("[[1,2]]", "[1]"));
        assert!(!contains(r#"{"a":1}"#, r#"{"a":2}"#));
        assert!(!contains(r#"{"a":[1]}"#, r#"{"a":1}"#));
    }
}
