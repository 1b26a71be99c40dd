//! The functions and operators that make, combine and apply a `tsquery`.

use std::collections::BTreeSet;

use super::dictionary::{Analyzer, Word};
use super::matching::is_match;
use super::{rewrite, vectors};
use crate::datum::Value;
use crate::datum::text_search::query::{Item, Operator, Query, QueryBuilder, Term};
use crate::datum::text_search::query_syntax::{Normalize, parse_web_search, parse_with};
use crate::datum::text_search::vector::lexemes;
use crate::error::Result;
use crate::func::arguments::{bytes_arg, int_arg, int4_value, text_arg};
use crate::func::entry::{Call, Entry};

/// Pushes the lexemes of a term's text as one operand: a phrase, or a conjunction.
fn push_lexemes(analyzer: Analyzer<'_>, term: &Term, is_phrase: bool, out: &mut QueryBuilder) -> Result<()> {
    let mut previous = None;
    for word in analyzer.words(&term.text) {
        let Word { position, lexeme: Some(text), .. } = word? else { continue };
        out.push(Item::Term(Term { text, ..*term }))?;
        if let Some(previous) = previous.replace(position) {
            out.push(Item::Binary(if is_phrase { Operator::phrase(position - previous)? } else { Operator::And }))?;
        }
    }
    if previous.is_none() { out.push(Item::Skipped) } else { Ok(()) }
}

fn from_syntax(a: &[Value], call: &Call<'_>, parse: fn(&str, Normalize<'_>) -> Result<Vec<u8>>) -> Result<Value> {
    let (analyzer, a) = Analyzer::of_call(a, call)?;
    parse(text_arg(&a[0]), &|term, out| push_lexemes(analyzer, &term, true, out)).map(Value::bytes)
}

fn from_words(a: &[Value], call: &Call<'_>, is_phrase: bool) -> Result<Value> {
    let ((analyzer, a), mut query) = (Analyzer::of_call(a, call)?, QueryBuilder::default());
    push_lexemes(analyzer, &Term { text: text_arg(&a[0]).to_owned(), ..Term::default() }, is_phrase, &mut query)?;
    query.finish().map(Value::bytes)
}

fn combine(operands: &[Value], operator: Item) -> Result<Value> {
    let mut query = QueryBuilder::default();
    operands.iter().try_for_each(|operand| query.push_encoded(bytes_arg(operand)))?;
    query.push(operator)?;
    query.finish().map(Value::bytes)
}

fn phrase(a: &[Value], _: &Call<'_>) -> Result<Value> {
    combine(&a[..2], Item::Binary(Operator::phrase(a.get(2).map_or(1, int_arg))?))
}

fn matches(vector: &Value, query: &Value, call: &Call<'_>) -> Result<Value> {
    let Some(query) = Query::decode(bytes_arg(query)) else { return Ok(Value::Bool(false)) };
    is_match(&query, &lexemes(bytes_arg(vector)).collect::<Vec<_>>(), call.context).map(Value::Bool)
}

fn has_all_lexemes(outer: &Value, inner: &Value) -> Result<Value> {
    let [outer, inner] = [outer, inner].map(|query| Query::decode(bytes_arg(query)));
    let known: BTreeSet<&String> = outer.iter().flat_map(Query::terms).map(|term| &term.text).collect();
    Ok(Value::Bool(inner.iter().flat_map(Query::terms).all(|term| known.contains(&term.text))))
}

/// Returns the part of a query that an index can search for, which has no negation.
fn searchable_part(query: Query) -> Option<Query> {
    match query {
        Query::Term(_) => Some(query),
        Query::Not(_) => None,
        Query::Binary(operator, left, right) => match (searchable_part(*left), searchable_part(*right)) {
            (Some(left), Some(right)) => Some(Query::binary(operator, left, right)),
            (left, right) => left.or(right).filter(|_| operator != Operator::Or),
        },
    }
}

fn query_tree(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let Some(query) = Query::decode(bytes_arg(&a[0])) else { return Ok(Value::text("")) };
    Ok(Value::text(searchable_part(query).map_or_else(|| "T".to_owned(), |part| part.to_string())))
}

pub(in crate::func) const VERSION_7_FUNCTIONS: &[Entry] = &[
    Entry::scalar("to_tsquery", "regconfig text", "tsquery", |a, call| from_syntax(a, call, parse_with)),
    Entry::scalar("to_tsquery", "text", "tsquery", |a, call| from_syntax(a, call, parse_with)).stable(),
    Entry::scalar("websearch_to_tsquery", "regconfig text", "tsquery", |a, call| {
        from_syntax(a, call, parse_web_search)
    }),
    Entry::scalar("websearch_to_tsquery", "text", "tsquery", |a, call| from_syntax(a, call, parse_web_search)).stable(),
    Entry::scalar("plainto_tsquery", "regconfig text", "tsquery", |a, call| from_words(a, call, false)),
    Entry::scalar("plainto_tsquery", "text", "tsquery", |a, call| from_words(a, call, false)).stable(),
    Entry::scalar("phraseto_tsquery", "regconfig text", "tsquery", |a, call| from_words(a, call, true)),
    Entry::scalar("phraseto_tsquery", "text", "tsquery", |a, call| from_words(a, call, true)).stable(),
    Entry::scalar("tsquery_phrase", "tsquery tsquery", "tsquery", phrase),
    Entry::scalar("tsquery_phrase", "tsquery tsquery int4", "tsquery", phrase),
    Entry::scalar("numnode", "tsquery", "int4", |a, _| {
        Ok(int4_value(Query::decode(bytes_arg(&a[0])).map_or(0, |query| query.nodes().count())))
    }),
    Entry::scalar("querytree", "tsquery", "text", query_tree),
    Entry::scalar("ts_rewrite", "tsquery tsquery tsquery", "tsquery", rewrite::rewrite),
];

pub(in crate::func) const VERSION_7_OPERATORS: &[Entry] = &[
    Entry::scalar("@@", "tsvector tsquery", "bool", |a, call| matches(&a[0], &a[1], call)),
    Entry::scalar("@@", "tsquery tsvector", "bool", |a, call| matches(&a[1], &a[0], call)),
    Entry::scalar("@@", "text tsquery", "bool", |a, call| matches(&vectors::from_text(a, call)?, &a[1], call)).stable(),
    Entry::scalar("@@", "text text", "bool", |a, call| {
        matches(&vectors::from_text(a, call)?, &from_words(&a[1..], call, false)?, call)
    })
    .stable(),
    Entry::scalar("&&", "tsquery tsquery", "tsquery", |a, _| combine(a, Item::Binary(Operator::And))),
    Entry::scalar("||", "tsquery tsquery", "tsquery", |a, _| combine(a, Item::Binary(Operator::Or))),
    Entry::scalar("<->", "tsquery tsquery", "tsquery", phrase),
    Entry::scalar("!!", "tsquery", "tsquery", |a, _| combine(a, Item::Not)),
    Entry::scalar("@>", "tsquery tsquery", "bool", |a, _| has_all_lexemes(&a[0], &a[1])),
    Entry::scalar("<@", "tsquery tsquery", "bool", |a, _| has_all_lexemes(&a[1], &a[0])),
];
