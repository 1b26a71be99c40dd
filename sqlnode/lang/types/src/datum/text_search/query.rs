//! The type `tsquery`: a tree of lexemes and operators, or nothing.
//!
//! ```text
//!   query  :=  nodes u32, text bytes u32, { item }        an operator, then its right and its left operand
//!   item   :=  00, !operator u8, !distance u16  |  01, !checksum u32, lexeme, 00, weights u8, is prefix u8
//! ```

use std::fmt::{self, Display, Formatter};

use super::scanner::{check_sizes, quote, take_array, take_terminated};
use super::vector::Position;
use crate::error::{Result, SqlError, SqlState};

/// Maximum height of the tree, which is traversed recursively.
const HEIGHT_MAX: usize = 1_000;
pub(super) const NODES_MAX: usize = 100_000;
const DISTANCE_MAX: u16 = 16_384;
const HEADER_BYTES: usize = 8;

#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Term {
    pub(crate) text: String,
    /// One bit for each weight that matches, or 0 if all do.
    pub(crate) weights: u8,
    pub(crate) is_prefix: bool,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Operator {
    Or,
    And,
    /// The right operand follows the left one at this distance.
    Phrase(u16),
}

#[derive(Clone)]
pub(crate) enum Query {
    Term(Term),
    Not(Box<Query>),
    Binary(Operator, Box<Query>, Box<Query>),
}

/// A node without its operands.
pub(crate) enum Item {
    Term(Term),
    /// A stop word, which disappears but counts in the distances of phrases.
    Skipped,
    Not,
    Binary(Operator),
}

pub(super) fn too_complex_error() -> SqlError {
    SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "tsquery is too complex")
}

impl Term {
    pub(crate) fn accepts_text(&self, lexeme: &str) -> bool {
        if self.is_prefix { lexeme.starts_with(&self.text) } else { lexeme == self.text }
    }

    pub(crate) fn accepts_weight(&self, weight: u8) -> bool {
        self.weights == 0 || self.weights >> weight & 1 == 1
    }

    /// Returns the number by which PostgreSQL orders lexemes: a CRC-32 with the reflected table, shifted left.
    pub(crate) fn sort_rank(&self) -> u32 {
        let table = |index: u32| (0..8).fold(index, |bits, _| (bits >> 1) ^ ((bits & 1) * 0xedb8_8320));
        self.text.bytes().fold(u32::MAX, |crc, byte| table((crc >> 24) ^ u32::from(byte)) ^ (crc << 8)) ^ (1 << 31)
    }
}

impl Operator {
    pub(crate) fn phrase(distance: impl TryInto<u16>) -> Result<Operator> {
        distance.try_into().ok().filter(|distance| *distance <= DISTANCE_MAX).map(Operator::Phrase).ok_or_else(|| {
            let message = format!("distance in phrase operator must be between 0 and {DISTANCE_MAX}");
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
        })
    }

    pub(super) fn precedence(self) -> u8 {
        match self {
            Operator::Or => 1,
            Operator::And => 2,
            Operator::Phrase(_) => 3,
        }
    }

    /// Returns the operator's number in the wire format, and its distance.
    pub(crate) fn code(self) -> (u8, u16) {
        match self {
            Operator::And => (2, 0),
            Operator::Or => (3, 0),
            Operator::Phrase(distance) => (PHRASE_CODE, distance),
        }
    }
}

pub(crate) const NOT_CODE: u8 = 1;
pub(super) const PHRASE_CODE: u8 = 4;

impl Item {
    pub(super) fn by_code(code: u8, distance: u16) -> Option<Item> {
        let binary = [Operator::And, Operator::Or, Operator::phrase(distance).ok()?];
        binary.into_iter().find(|it| it.code().0 == code).map(Item::Binary).or((code == NOT_CODE).then_some(Item::Not))
    }
}

/// A subtree under construction, with the distances that stop words take up at its two ends.
#[derive(Default)]
struct Operand {
    query: Option<Query>,
    height: usize,
    gaps: (u16, u16),
}

impl Operand {
    fn join(self, operator: Operator, right: Operand) -> Operand {
        let distance = self.gaps.1.saturating_add(operator.code().1).saturating_add(right.gaps.0).min(DISTANCE_MAX);
        let is_phrase = matches!(operator, Operator::Phrase(_));
        let height = self.height.max(right.height) + usize::from(self.query.is_some() && right.query.is_some());
        let (query, gaps) = match (self.query, right.query) {
            (None, None) => (None, if is_phrase { (distance, distance) } else { self.gaps.max(right.gaps) }),
            (None, only) => (only, if is_phrase { (distance, right.gaps.1) } else { right.gaps }),
            (only, None) => (only, if is_phrase { (self.gaps.0, distance) } else { self.gaps }),
            (Some(first), Some(second)) if is_phrase => {
                (Some(Query::binary(Operator::Phrase(distance), first, second)), (self.gaps.0, right.gaps.1))
            }
            (Some(first), Some(second)) => (Some(Query::binary(operator, first, second)), (0, 0)),
        };
        Operand { query, height, gaps }
    }
}

/// Builds a query from items in postfix order, within the limits.
#[derive(Default)]
pub(crate) struct QueryBuilder {
    stack: Vec<Operand>,
    nodes: usize,
    text_bytes: usize,
}

fn malformed_error() -> SqlError {
    SqlError::new(SqlState::INVALID_BINARY_REPRESENTATION, "the operators and operands of a tsquery do not match")
}

impl QueryBuilder {
    pub(crate) fn push(&mut self, item: Item) -> Result<()> {
        let mut pop = || self.stack.pop().ok_or_else(malformed_error);
        let operand = match item {
            Item::Skipped => Operand::default(),
            Item::Term(term) => {
                self.text_bytes += term.text.len() + 1;
                check_sizes(&term.text, self.text_bytes, "tsquery")?;
                Operand { query: Some(Query::Term(term)), height: 1, gaps: (0, 0) }
            }
            Item::Not => {
                let Operand { query, height, gaps } = pop()?;
                Operand { query: query.map(Box::new).map(Query::Not), height: height + 1, gaps }
            }
            Item::Binary(operator) => {
                let right = pop()?;
                pop()?.join(operator, right)
            }
        };
        self.nodes += 1;
        if operand.height > HEIGHT_MAX || self.nodes > NODES_MAX {
            return Err(too_complex_error());
        }
        self.stack.push(operand);
        Ok(())
    }

    /// Pushes an encoded query as one operand.
    pub(crate) fn push_encoded(&mut self, query: &[u8]) -> Result<()> {
        let mut rest = query.get(HEADER_BYTES..).unwrap_or_default();
        let items: Vec<Item> = std::iter::from_fn(|| read_item(&mut rest)).collect();
        if items.is_empty() {
            self.push(Item::Skipped)
        } else {
            items.into_iter().rev().try_for_each(|it| self.push(it))
        }
    }

    fn into_query(mut self) -> Result<Option<Query>> {
        let root = self.stack.pop();
        if self.stack.is_empty() { Ok(root.and_then(|root| root.query)) } else { Err(malformed_error()) }
    }

    pub(crate) fn finish(self) -> Result<Vec<u8>> {
        let Some(query) = self.into_query()? else { return Ok(vec![0; HEADER_BYTES]) };
        let text_bytes = query.terms().map(|term| term.text.len()).sum();
        let mut out = [query.nodes().count(), text_bytes].map(|number| (number as u32).to_be_bytes()).concat();
        for node in query.nodes() {
            let (code, distance) = match node {
                Query::Term(term) => {
                    out.extend([1].into_iter().chain(term.sort_rank().to_be_bytes()).chain(term.text.bytes()));
                    out.extend([0, term.weights, term.is_prefix.into()]);
                    continue;
                }
                Query::Not(_) => (NOT_CODE, 0),
                Query::Binary(operator, ..) => operator.code(),
            };
            out.extend([0, !code].into_iter().chain((!distance).to_be_bytes()));
        }
        Ok(out)
    }
}

fn read_item(rest: &mut &[u8]) -> Option<Item> {
    if *rest.split_off_first()? == 0 {
        let [code, high, low] = take_array(rest)?;
        return Item::by_code(!code, !u16::from_be_bytes([high, low]));
    }
    take_array::<4>(rest)?;
    let text = String::from_utf8(take_terminated(rest)?.to_vec()).ok()?;
    take_array(rest).map(|[weights, prefix]| Item::Term(Term { text, weights, is_prefix: prefix != 0 }))
}

impl Query {
    /// Returns `None` for the empty query.
    pub(crate) fn decode(query: &[u8]) -> Option<Query> {
        let mut builder = QueryBuilder::default();
        builder.push_encoded(query).and_then(|()| builder.into_query()).ok()?
    }

    pub(crate) fn binary(operator: Operator, left: Query, right: Query) -> Query {
        Query::Binary(operator, Box::new(left), Box::new(right))
    }

    /// Returns all nodes in the order of the encoding.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = &Query> {
        let mut stack = vec![self];
        std::iter::from_fn(move || {
            let node = stack.pop()?;
            match node {
                Query::Term(_) => {}
                Query::Not(inner) => stack.push(inner),
                Query::Binary(_, left, right) => stack.extend([&**left, &**right]),
            }
            Some(node)
        })
    }

    pub(crate) fn terms(&self) -> impl Iterator<Item = &Term> {
        self.nodes().filter_map(|node| if let Query::Term(term) = node { Some(term) } else { None })
    }

    /// Writes the query, in parentheses if its operator has less than the given precedence.
    fn write(&self, precedence: u8, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Query::Term(term) => term.fmt(f),
            Query::Not(inner) => f.write_str("!").and_then(|()| inner.write(u8::MAX, f)),
            Query::Binary(operator, left, right) => {
                let own = operator.precedence();
                f.write_str(if own < precedence { "( " } else { "" })?;
                left.write(own, f)?;
                operator.fmt(f)?;
                right.write(own + u8::from(matches!(operator, Operator::Phrase(_))), f)?;
                f.write_str(if own < precedence { " )" } else { "" })
            }
        }
    }
}

impl Display for Query {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.write(0, f)
    }
}

impl Display for Operator {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Operator::Or => f.write_str(" | "),
            Operator::And => f.write_str(" & "),
            Operator::Phrase(1) => f.write_str(" <-> "),
            Operator::Phrase(distance) => write!(f, " <{distance}> "),
        }
    }
}

impl Display for Term {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let weights = (0..4).rev().filter(|weight| self.weights != 0 && self.accepts_weight(*weight));
        let letters = weights.map(|weight| Position { at: 0, weight }.weight_letter());
        let labels: String = self.is_prefix.then_some('*').into_iter().chain(letters).collect();
        write!(f, "{}{}{labels}", quote(&self.text), if labels.is_empty() { "" } else { ":" })
    }
}

pub(crate) fn print(query: &[u8]) -> String {
    Query::decode(query).map_or_else(String::new, |query| query.to_string())
}
