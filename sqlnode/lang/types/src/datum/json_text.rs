//! The `json` type, which keeps its text: spacing, the order of keys, duplicate keys and the spelling of numbers.
//!
//! A `json` value is a [`Value::Jsonb`] if that tree prints as exactly its text, and a [`Value::Text`] otherwise.

use std::borrow::Cow;

use super::json::check_syntax;
use super::{Json, Value};
use crate::context::CatalogLookup;
use crate::error::Result;

const WHITESPACE: [char; 4] = [' ', '\t', '\n', '\r'];

/// Validates JSON text, and returns it as a value of type `json`.
pub(crate) fn json_value(text: &str, catalog: &dyn CatalogLookup) -> Result<Value> {
    if !catalog.keeps_json_text() {
        return Json::parse(text).map(Value::json);
    }
    check_syntax(text)?;
    let tree = is_spaced_like_jsonb(text).then(|| Json::parse(text).ok()).flatten();
    Ok(tree.filter(|tree| tree.to_string() == text).map_or_else(|| Value::text(text), Value::json))
}

/// Returns the text of a value of type `json` or `jsonb`.
pub(crate) fn json_source(value: &Value) -> Cow<'_, str> {
    match value {
        Value::Jsonb(json) => Cow::Owned(json.to_string()),
        other => Cow::Borrowed(other.as_str().unwrap_or("null")),
    }
}

/// Returns whether every comma and colon is followed by a space. This spares most texts the parse into a tree.
fn is_spaced_like_jsonb(text: &str) -> bool {
    punctuation(text).all(|(at, byte)| !matches!(byte, b',' | b':') || text[at + 1..].starts_with(' '))
}

/// Returns the brackets, commas and colons outside strings, with their offsets.
pub(super) fn punctuation(text: &str) -> impl Iterator<Item = (usize, u8)> {
    let (mut in_string, mut escaped) = (false, false);
    text.bytes().enumerate().filter(move |(_, byte)| {
        match byte {
            _ if escaped => escaped = false,
            b'\\' => escaped = true,
            b'"' => in_string = !in_string,
            b'[' | b']' | b'{' | b'}' | b',' | b':' => return !in_string,
            _ => {}
        }
        false
    })
}

/// The valid text of one JSON value, without surrounding whitespace.
#[derive(Clone, Copy)]
pub(crate) struct RawJson<'a>(&'a str);

impl<'a> RawJson<'a> {
    pub(crate) fn new(text: &'a str) -> Self {
        RawJson(text.trim_matches(WHITESPACE))
    }

    pub(crate) fn text(self) -> &'a str {
        self.0
    }

    /// Returns the name that `json_typeof` reports.
    pub(crate) fn type_name(self) -> &'static str {
        match self.0.as_bytes().first() {
            Some(b'{') => "object",
            Some(b'[') => "array",
            Some(b'"') => "string",
            Some(b't' | b'f') => "boolean",
            Some(b'n') | None => "null",
            Some(_) => "number",
        }
    }

    pub(crate) fn is_null(self) -> bool {
        self.0 == "null"
    }

    /// Returns an array's elements, or an object's keys and values in turn.
    fn parts(self) -> impl Iterator<Item = RawJson<'a>> {
        let (mut depth, mut start) = (0usize, 1);
        punctuation(self.0).filter_map(move |(at, byte)| {
            let ends_part = depth == 1 && !matches!(byte, b'[' | b'{');
            match byte {
                b'[' | b'{' => depth += 1,
                b']' | b'}' => depth = depth.saturating_sub(1),
                _ => {}
            }
            let part = ends_part.then(|| RawJson::new(&self.0[std::mem::replace(&mut start, at + 1)..at]));
            part.filter(|part| !part.0.is_empty())
        })
    }

    /// Returns the elements, if this is an array.
    pub(crate) fn elements(self) -> Option<impl Iterator<Item = RawJson<'a>>> {
        self.0.starts_with('[').then(|| self.parts())
    }

    /// Returns the keys and values, if this is an object.
    pub(crate) fn members(self) -> Option<impl Iterator<Item = (RawJson<'a>, RawJson<'a>)>> {
        let mut parts = self.parts();
        self.0.starts_with('{').then(|| std::iter::from_fn(move || parts.next().zip(parts.next())))
    }

    /// Returns the value of an object's last member with this key.
    pub(crate) fn member(self, key: &str) -> Result<Option<RawJson<'a>>> {
        let mut found = None;
        for (name, value) in self.members().into_iter().flatten() {
            if name.unquoted()? == key {
                found = Some(value);
            }
        }
        Ok(found)
    }

    /// Returns an array's element. A negative index counts from the end.
    pub(crate) fn element(self, index: i64) -> Option<RawJson<'a>> {
        let index = if index < 0 { index + self.elements()?.count() as i64 } else { index };
        self.elements()?.nth(usize::try_from(index).ok()?)
    }

    /// Returns a string's content, or the text of any other value.
    pub(crate) fn unquoted(self) -> Result<Cow<'a, str>> {
        Ok(match self.0.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
            Some(content) if !content.contains('\\') => Cow::Borrowed(content),
            Some(_) => match Json::parse(self.0)? {
                Json::String(content) => Cow::Owned(content),
                _ => Cow::Borrowed(self.0),
            },
            None => Cow::Borrowed(self.0),
        })
    }
}
