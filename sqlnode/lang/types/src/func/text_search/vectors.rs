//! The functions that make and change a `tsvector`.

use std::collections::BTreeSet;

use super::dictionary::Analyzer;
use crate::datum::json_text::{RawJson, json_source};
use crate::datum::text_search::vector::{Lexeme, Position, VectorBuilder, lexemes, weight_by_letter};
use crate::datum::{Json, Type, Value};
use crate::error::{Result, SqlError, SqlState};
use crate::func::arguments::{array_arg, bytes_arg, int4_value, invalid_parameter_error, json_arg, text_arg};
use crate::func::entry::{Call, Entry};

/// The names for the parts of a JSON document in the filter of `json_to_tsvector`, and in [`RawJson::type_name`].
const JSON_PARTS: [(&str, &str); 4] =
    [("key", "key"), ("string", "string"), ("numeric", "number"), ("boolean", "boolean")];

struct Indexer<'a> {
    analyzer: Analyzer<'a>,
    vector: VectorBuilder,
    position: usize,
}

impl Indexer<'_> {
    fn add_text(&mut self, text: &str) -> Result<()> {
        let (start, mut has_lexemes) = (self.position, false);
        for word in self.analyzer.words(text) {
            let word = word?;
            self.position = start + word.position;
            if let Some(lexeme) = word.lexeme {
                self.vector.add(&lexeme, [Position::clamped(self.position, 0)])?;
                has_lexemes = true;
            }
        }
        // The gap keeps a phrase from matching across two values of a JSON document.
        self.position += usize::from(has_lexemes);
        Ok(())
    }

    fn add_json(&mut self, json: RawJson<'_>, parts: &BTreeSet<&str>) -> Result<()> {
        self.analyzer.context.check_cancel()?;
        for (key, value) in json.members().into_iter().flatten() {
            if parts.contains("key") {
                self.add_text(&key.unquoted()?)?;
            }
            self.add_json(value, parts)?;
        }
        json.elements().into_iter().flatten().try_for_each(|element| self.add_json(element, parts))?;
        if parts.contains(json.type_name()) { self.add_text(&json.unquoted()?) } else { Ok(()) }
    }
}

fn json_parts(filter: &Json) -> Result<BTreeSet<&'static str>> {
    let mut parts = BTreeSet::new();
    for flag in if let Json::Array(flags) = filter { flags } else { std::slice::from_ref(filter) } {
        let is = |name: &str| matches!(flag, Json::String(flag) if flag.eq_ignore_ascii_case(name));
        let named: Vec<&str> =
            JSON_PARTS.iter().filter(|(name, _)| is(name) || is("all")).map(|(_, part)| *part).collect();
        if named.is_empty() {
            return Err(invalid_parameter_error(format!("wrong flag in flag array: {flag}"))
                .with_hint("Use \"string\", \"numeric\", \"boolean\", \"key\" or \"all\"."));
        }
        parts.extend(named);
    }
    Ok(parts)
}

pub(super) fn from_text(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let (analyzer, a) = Analyzer::of_call(a, call)?;
    let mut indexer = Indexer { analyzer, vector: VectorBuilder::default(), position: 0 };
    indexer.add_text(text_arg(&a[0]))?;
    Ok(Value::bytes(indexer.vector.finish_document()))
}

fn from_json(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let (analyzer, a) = Analyzer::of_call(a, call)?;
    let parts = a.get(1).map_or_else(|| Ok(["string"].into()), |filter| json_parts(json_arg(filter)))?;
    let mut indexer = Indexer { analyzer, vector: VectorBuilder::default(), position: 0 };
    indexer.add_json(RawJson::new(&json_source(&a[0])), &parts)?;
    Ok(Value::bytes(indexer.vector.finish_document()))
}

fn from_array(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let mut vector = VectorBuilder::default();
    for lexeme in &array_arg(&a[0]).values {
        match lexeme.as_str() {
            None => return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "a lexeme must not be null")),
            Some("") => {
                return Err(SqlError::new(SqlState::ZERO_LENGTH_CHARACTER_STRING, "a lexeme must not be empty"));
            }
            Some(text) => vector.add(text, [])?,
        }
    }
    Ok(Value::bytes(vector.finish()))
}

/// Gives each lexeme new positions, or drops it for `None`.
fn rebuild(vector: &Value, change: impl Fn(Lexeme<'_>) -> Option<Vec<Position>>) -> Result<Value> {
    let mut changed = VectorBuilder::default();
    for lexeme in lexemes(bytes_arg(vector)) {
        change(lexeme).map_or(Ok(()), |positions| changed.add(lexeme.text, positions))?;
    }
    Ok(Value::bytes(changed.finish()))
}

fn weight_arg(value: &Value) -> Result<u8> {
    let Value::CharByte(byte) = *value else {
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "a weight must not be null"));
    };
    weight_by_letter(byte.into())
        .ok_or_else(|| invalid_parameter_error(format!("unrecognized weight: \"{}\"", byte.escape_ascii())))
}

/// Returns the strings of a `text` or `text[]` argument.
fn texts_arg(value: &Value) -> BTreeSet<&str> {
    match value {
        Value::Array(array) => array.values.iter().filter_map(Value::as_str).collect(),
        single => [text_arg(single)].into(),
    }
}

fn set_weight(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let (weight, only) = (weight_arg(&a[1])?, a.get(2).map(texts_arg));
    rebuild(&a[0], |lexeme| {
        let is_chosen = only.as_ref().is_none_or(|only| only.contains(lexeme.text));
        Some(lexeme.positions().map(|it| if is_chosen { Position { weight, ..it } } else { it }).collect())
    })
}

fn delete(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let unwanted = texts_arg(&a[1]);
    rebuild(&a[0], |lexeme| (!unwanted.contains(lexeme.text)).then(|| lexeme.positions().collect()))
}

fn filter(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let weights = array_arg(&a[1]).values.iter().map(weight_arg).collect::<Result<BTreeSet<u8>>>()?;
    rebuild(&a[0], |lexeme| {
        let kept: Vec<Position> = lexeme.positions().filter(|it| weights.contains(&it.weight)).collect();
        (!kept.is_empty()).then_some(kept)
    })
}

fn concatenate(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let last = lexemes(bytes_arg(&a[0])).flat_map(Lexeme::positions).map(|it| it.at).max().unwrap_or(0);
    let mut joined = VectorBuilder::default();
    for (vector, shift) in a.iter().zip([0, last]) {
        for lexeme in lexemes(bytes_arg(vector)) {
            joined
                .add(lexeme.text, lexeme.positions().map(|it| Position::clamped((it.at + shift).into(), it.weight)))?;
        }
    }
    Ok(Value::bytes(joined.finish()))
}

pub(in crate::func) const VERSION_7_FUNCTIONS: &[Entry] = &[
    Entry::scalar("to_tsvector", "regconfig text", "tsvector", from_text),
    Entry::scalar("to_tsvector", "regconfig json", "tsvector", from_json),
    Entry::scalar("to_tsvector", "regconfig jsonb", "tsvector", from_json),
    Entry::scalar("to_tsvector", "text", "tsvector", from_text).stable(),
    Entry::scalar("to_tsvector", "json", "tsvector", from_json).stable(),
    Entry::scalar("to_tsvector", "jsonb", "tsvector", from_json).stable(),
    Entry::scalar("json_to_tsvector", "regconfig json jsonb", "tsvector", from_json),
    Entry::scalar("json_to_tsvector", "json jsonb", "tsvector", from_json).stable(),
    Entry::scalar("jsonb_to_tsvector", "regconfig jsonb jsonb", "tsvector", from_json),
    Entry::scalar("jsonb_to_tsvector", "jsonb jsonb", "tsvector", from_json).stable(),
    Entry::scalar("array_to_tsvector", "text[]", "tsvector", from_array),
    Entry::scalar("tsvector_to_array", "tsvector", "text[]", |a, _| {
        Ok(Value::array(Type::Text, lexemes(bytes_arg(&a[0])).map(|lexeme| Value::text(lexeme.text)).collect()))
    }),
    Entry::scalar("length", "tsvector", "int4", |a, _| Ok(int4_value(lexemes(bytes_arg(&a[0])).count()))),
    Entry::scalar("strip", "tsvector", "tsvector", |a, _| rebuild(&a[0], |_| Some(Vec::new()))),
    Entry::scalar("setweight", "tsvector \"char\"", "tsvector", set_weight),
    Entry::scalar("setweight", "tsvector \"char\" text[]", "tsvector", set_weight),
    Entry::scalar("ts_delete", "tsvector text", "tsvector", delete),
    Entry::scalar("ts_delete", "tsvector text[]", "tsvector", delete),
    Entry::scalar("ts_filter", "tsvector \"char\"[]", "tsvector", filter),
    Entry::scalar("tsvector_concat", "tsvector tsvector", "tsvector", concatenate),
];

pub(in crate::func) const VERSION_7_OPERATORS: &[Entry] =
    &[Entry::scalar("||", "tsvector tsvector", "tsvector", concatenate)];
