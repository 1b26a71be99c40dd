//! The terms under which an inverted (GIN) index lists a value, and the terms that a search must find.
//!
//! A search may yield rows that do not match, since the condition is always checked on the row. It never misses one.

use std::collections::BTreeSet;

use super::key::{KeyOrder, encode_key};
use crate::datum::json_path::{self, Comparison, Node, Operator, Step};
use crate::datum::text_search::query::{self, Query};
use crate::datum::text_search::vector::lexemes;
use crate::datum::{Json, Value};
use crate::error::Result;

/// The bytes of a term that are kept. The rest is replaced by a hash.
const TERM_BYTES_MAX: usize = 64;
/// Maximum depth of a search. Deeper conditions are left to the check on the row.
const SEARCH_DEPTH_MAX: usize = 16;
/// The term of an empty array, which every array contains.
const EMPTY_ARRAY_TERM: &[u8] = &[];
const EMPTY_HASH: u64 = 0xcbf2_9ce4_8422_2325;

/// An operator class of inverted indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum InvertedClass {
    /// The terms are an array's elements.
    Array,
    /// The terms are a document's keys and scalars.
    Jsonb,
    /// The terms are a document's scalars, each with a hash of the keys above it.
    JsonbPath,
    /// The terms are a vector's lexemes.
    Tsvector,
}

/// A condition on the terms of a value.
#[derive(Clone, Debug, PartialEq)]
pub enum TermSearch {
    Term(Vec<u8>),
    /// Any term that starts with these bytes.
    Prefix(Vec<u8>),
    /// A conjunction. If it is empty, the index cannot narrow the search.
    All(Vec<TermSearch>),
    Any(Vec<TermSearch>),
}

impl TermSearch {
    pub const EVERYTHING: TermSearch = TermSearch::All(Vec::new());

    pub fn all(parts: impl IntoIterator<Item = TermSearch>) -> TermSearch {
        let flat =
            parts.into_iter().flat_map(|part| if let TermSearch::All(inner) = part { inner } else { vec![part] });
        TermSearch::All(flat.collect())
    }

    pub fn any(parts: impl IntoIterator<Item = TermSearch>) -> TermSearch {
        let parts: Vec<TermSearch> = parts.into_iter().collect();
        if parts.contains(&TermSearch::EVERYTHING) { TermSearch::EVERYTHING } else { TermSearch::Any(parts) }
    }
}

/// FNV-1a. A collision only costs the check of a row.
fn hash(state: u64, bytes: &[u8]) -> u64 {
    bytes.iter().chain(&[0]).fold(state, |state, byte| (state ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

/// Encodes the start of a term, with `00` as `00 FF`.
fn term_prefix(bytes: &[u8]) -> Vec<u8> {
    bytes
        .iter()
        .take(TERM_BYTES_MAX)
        .flat_map(|byte| std::iter::once(*byte).chain((*byte == 0).then_some(0xff)))
        .collect()
}

/// Encodes a term so that none is a prefix of another.
fn term(bytes: &[u8]) -> Vec<u8> {
    let mut term = term_prefix(bytes);
    match bytes.len() > TERM_BYTES_MAX {
        true => term.extend([0, 2].into_iter().chain(hash(EMPTY_HASH, bytes).to_be_bytes())),
        false => term.extend([0, 1]),
    }
    term
}

fn value_term(mut bytes: Vec<u8>, value: &Value) -> Result<Vec<u8>> {
    encode_key(value, KeyOrder::ASCENDING, &mut bytes).map(|()| term(&bytes))
}

impl InvertedClass {
    /// Returns the terms of a value. NULL has none.
    pub fn terms(self, value: &Value) -> Result<BTreeSet<Vec<u8>>> {
        Ok(match value {
            Value::Array(array) if array.values.is_empty() => [term(EMPTY_ARRAY_TERM)].into(),
            Value::Array(array) => array.values.iter().map(|it| value_term(Vec::new(), it)).collect::<Result<_>>()?,
            Value::Bytea(vector) => lexemes(vector).map(|lexeme| term(lexeme.text.as_bytes())).collect(),
            Value::Jsonb(json) => {
                let mut terms = BTreeSet::new();
                self.add_json_terms(json, EMPTY_HASH, &mut terms)?;
                terms
            }
            _ => BTreeSet::new(),
        })
    }

    fn add_json_terms(self, json: &Json, path: u64, terms: &mut BTreeSet<Vec<u8>>) -> Result<()> {
        match json {
            Json::Array(elements) => elements.iter().try_for_each(|element| self.add_json_terms(element, path, terms)),
            Json::Object(pairs) => pairs.iter().try_for_each(|(key, value)| {
                terms.extend((self == InvertedClass::Jsonb).then(|| term(key.as_bytes())));
                self.add_json_terms(value, hash(path, key.as_bytes()), terms)
            }),
            scalar => self.scalar_term(scalar, path).map(|term| terms.extend([term])),
        }
    }

    fn scalar_term(self, scalar: &Json, path: u64) -> Result<Vec<u8>> {
        match (self, scalar) {
            // A string has the same term as a key, since `?` finds both.
            (InvertedClass::Jsonb, Json::String(text)) => Ok(term(text.as_bytes())),
            (InvertedClass::Jsonb, _) => value_term(Vec::new(), &Value::json(scalar.clone())),
            _ => value_term(path.to_be_bytes().into(), &Value::json(scalar.clone())),
        }
    }

    /// Returns whether an index can search for `column operator value`.
    pub fn supports(self, operator: &str) -> bool {
        match self {
            InvertedClass::Array => matches!(operator, "@>" | "<@" | "&&" | "="),
            InvertedClass::Jsonb => matches!(operator, "@>" | "@?" | "@@" | "?" | "?|" | "?&"),
            InvertedClass::JsonbPath => matches!(operator, "@>" | "@?" | "@@"),
            InvertedClass::Tsvector => operator == "@@",
        }
    }

    /// Returns the search for `column operator value`, given an operator that the class [supports](Self::supports).
    pub fn search(self, operator: &str, value: &Value) -> Result<TermSearch> {
        let terms = || self.terms(value).map(|terms| terms.into_iter().map(TermSearch::Term));
        let key = |key: &str| TermSearch::Term(term(key.as_bytes()));
        Ok(match (operator, value) {
            (_, Value::Null) => TermSearch::any([]),
            ("@>", Value::Array(array)) if array.values.is_empty() => TermSearch::EVERYTHING,
            ("@>" | "=", _) => TermSearch::all(terms()?),
            ("&&", _) => TermSearch::any(terms()?),
            ("<@", _) => TermSearch::any(terms()?.chain([TermSearch::Term(term(EMPTY_ARRAY_TERM))])),
            ("?", Value::Text(text)) => key(text),
            ("?|", Value::Array(keys)) => TermSearch::any(keys.values.iter().filter_map(Value::as_str).map(key)),
            ("?&", Value::Array(keys)) => TermSearch::all(keys.values.iter().filter_map(Value::as_str).map(key)),
            (_, Value::Bytea(query)) if self == InvertedClass::Tsvector => {
                TermSearch::any(Query::decode(query).map(|query| search_lexemes(&query, 0)))
            }
            ("@?", Value::Bytea(path)) => self.search_items(&json_path::parse(path)?.root, None, None)?,
            ("@@", Value::Bytea(path)) => self.search_predicate(&json_path::parse(path)?.root, None)?,
            _ => TermSearch::EVERYTHING,
        })
    }

    /// Searches for the documents in which a predicate is true. `current` is the hash of the keys above `@`, if known.
    fn search_predicate(self, predicate: &Node, current: Option<u64>) -> Result<TermSearch> {
        match predicate {
            Node::Binary(operator @ (Operator::And | Operator::Or), left, right) => {
                let both = [self.search_predicate(left, current)?, self.search_predicate(right, current)?];
                Ok(if *operator == Operator::And { TermSearch::all(both) } else { TermSearch::any(both) })
            }
            Node::Binary(Operator::Compare(Comparison::Equal), left, right) => match (&**left, &**right) {
                (path, Node::Literal(scalar)) | (Node::Literal(scalar), path) => {
                    self.search_items(path, current, Some(scalar))
                }
                _ => Ok(TermSearch::EVERYTHING),
            },
            Node::Exists(path) => self.search_items(path, current, None),
            _ => Ok(TermSearch::EVERYTHING),
        }
    }

    /// Searches for the documents in which a path yields an item, or the given scalar.
    fn search_items(self, node: &Node, current: Option<u64>, scalar: Option<&Json>) -> Result<TermSearch> {
        let (base, steps) = if let Node::Access(base, steps) = node { (&**base, &steps[..]) } else { (node, &[][..]) };
        let (mut path, mut needed) = match base {
            Node::Document => (Some(EMPTY_HASH), Vec::new()),
            Node::Current => (current, Vec::new()),
            _ => return Ok(TermSearch::EVERYTHING),
        };
        for step in steps {
            match step {
                Step::Member(key) if self == InvertedClass::Jsonb => {
                    needed.push(TermSearch::Term(term(key.as_bytes())))
                }
                Step::Member(key) => path = path.map(|path| hash(path, key.as_bytes())),
                Step::AllMembers | Step::Descendants(..) => path = path.filter(|_| self == InvertedClass::Jsonb),
                Step::Elements(_) | Step::AllElements => {}
                Step::Filter(condition) => needed.push(self.search_predicate(condition, path)?),
                // The result of a method is not part of the document.
                Step::Method(_) | Step::DateTime(_) => return Ok(TermSearch::all(needed)),
            }
        }
        if let (Some(scalar), Some(path)) = (scalar, path) {
            needed.push(TermSearch::Term(self.scalar_term(scalar, path)?));
        }
        Ok(TermSearch::all(needed))
    }
}

fn search_lexemes(query: &Query, depth: usize) -> TermSearch {
    let is_or = match query {
        Query::Term(wanted) if wanted.is_prefix => return TermSearch::Prefix(term_prefix(wanted.text.as_bytes())),
        Query::Term(wanted) => return TermSearch::Term(term(wanted.text.as_bytes())),
        Query::Binary(operator, ..) if depth < SEARCH_DEPTH_MAX => *operator == query::Operator::Or,
        _ => return TermSearch::EVERYTHING,
    };
    let (mut pending, mut parts) = (vec![query], Vec::new());
    while let Some(operand) = pending.pop() {
        match operand {
            Query::Binary(inner, left, right) if (*inner == query::Operator::Or) == is_or => {
                pending.extend([&**left, &**right])
            }
            other => parts.push(search_lexemes(other, depth + 1)),
        }
    }
    if is_or { TermSearch::any(parts) } else { TermSearch::all(parts) }
}
