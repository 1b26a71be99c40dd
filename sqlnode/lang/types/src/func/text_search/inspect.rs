//! The functions that show how a text is parsed, and what a vector holds.

use super::dictionary::{Analyzer, undefined_error};
use super::token::{KINDS, Token};
use super::tokenizer::Tokenizer;
use crate::datum::text_search::vector::{Position, lexemes};
use crate::datum::{TextSearchConfiguration, Type, Value};
use crate::error::Result;
use crate::func::arguments::{bytes_arg, int_arg, text_arg};
use crate::func::entry::{Call, Entry, Rows};
use crate::func::outputs::records;

/// The OID of `default`, the only text search parser.
pub const TEXT_SEARCH_PARSER_OID: u32 = 3_722;

fn check_parser(parser: &Value) -> Result<()> {
    match parser {
        Value::Oid(TEXT_SEARCH_PARSER_OID) => Ok(()),
        Value::Oid(other) => Err(undefined_error("parser", other)),
        name if matches!(text_arg(name), "default" | "pg_catalog.default") => Ok(()),
        other => Err(undefined_error("parser", text_arg(other))),
    }
}

fn token_types(a: &[Value], call: &Call<'_>) -> Result<Rows> {
    check_parser(&a[0])?;
    let rows =
        KINDS.iter().map(|(kind, alias, about)| [Value::Int4(kind.id()), Value::text(alias), Value::text(about)]);
    records("ts_token_type", rows, call)
}

fn parse(a: &[Value], call: &Call<'_>) -> Result<Rows> {
    check_parser(&a[0])?;
    records(
        "ts_parse",
        Tokenizer::new(text_arg(&a[1])).map(|it| [Value::Int4(it.kind.id()), Value::text(it.text)]),
        call,
    )
}

fn lexeme_array(dictionary: &TextSearchConfiguration, word: &str) -> Value {
    Value::array(Type::Text, dictionary.lexeme(word).into_iter().map(Value::text).collect())
}

fn lexize(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let oid = int_arg(&a[0]) as u32;
    let dictionary =
        TextSearchConfiguration::by_dictionary_oid(oid).ok_or_else(|| undefined_error("dictionary", oid))?;
    Ok(lexeme_array(dictionary, text_arg(&a[1])))
}

fn debug(a: &[Value], call: &Call<'_>) -> Result<Rows> {
    let (analyzer, a) = Analyzer::of_call(a, call)?;
    let row = |token: Token<'_>| {
        let (_, alias, description) = KINDS[token.kind as usize];
        let dictionary = analyzer.configuration.dictionary_for(token.kind);
        let oid = dictionary.map(|it| Value::Oid(it.dictionary_oid));
        [
            Value::text(alias),
            Value::text(description),
            Value::text(token.text),
            Value::array(Type::Regdictionary, oid.iter().cloned().collect()),
            oid.unwrap_or(Value::Null),
            dictionary.map_or(Value::Null, |it| lexeme_array(it, token.text)),
        ]
    };
    records("ts_debug", Tokenizer::new(text_arg(&a[0])).map(row), call)
}

fn unnest(a: &[Value], call: &Call<'_>) -> Result<Rows> {
    let rows = lexemes(bytes_arg(&a[0])).map(|lexeme| {
        let array = |ty: Type, value: fn(Position) -> Value| match lexeme.has_positions() {
            true => Value::array(ty, lexeme.positions().map(value).collect()),
            false => Value::Null,
        };
        let weights = array(Type::Text, |it| Value::text(it.weight_letter().to_string()));
        [Value::text(lexeme.text), array(Type::Int2, |it| Value::Int2(it.at as i16)), weights]
    });
    records("unnest", rows, call)
}

pub(in crate::func) const VERSION_7_FUNCTIONS: &[Entry] = &[
    Entry::set_returning("ts_token_type", "text", "record", token_types).stable(),
    Entry::set_returning("ts_token_type", "oid", "record", token_types),
    Entry::set_returning("ts_parse", "text text", "record", parse).stable(),
    Entry::set_returning("ts_parse", "oid text", "record", parse),
    Entry::set_returning("ts_debug", "regconfig text", "record", debug).stable(),
    Entry::set_returning("ts_debug", "text", "record", debug).stable(),
    Entry::set_returning("unnest", "tsvector", "record", unnest),
    Entry::scalar("ts_lexize", "regdictionary text", "text[]", lexize),
    Entry::scalar("get_current_ts_config", "", "regconfig", |a, call| {
        Analyzer::of_call(a, call).map(|(analyzer, _)| Value::Oid(analyzer.configuration.oid))
    })
    .stable(),
    Entry::scalar("pg_ts_parser_is_visible", "oid", "bool", |_, _| Ok(Value::Bool(true))).stable(),
    Entry::scalar("pg_ts_template_is_visible", "oid", "bool", |_, _| Ok(Value::Bool(true))).stable(),
];
