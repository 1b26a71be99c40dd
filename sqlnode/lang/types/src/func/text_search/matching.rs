//! Decides whether a document, or a part of one, matches a query.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use crate::context::EvalContext;
use crate::datum::size_limits::SizeCounter;
use crate::datum::text_search::query::{Operator, Query, Term};
use crate::datum::text_search::vector::Lexeme;
use crate::error::Result;

pub(super) trait Document {
    fn contains(&self, term: &Term) -> bool;
    /// Returns a term's positions in ascending order, or `None` if it occurs without any.
    fn positions(&self, term: &Term) -> Option<Vec<u32>>;
}

/// Returns the entries of a vector whose text a term accepts.
pub(super) fn entries_for<'a>(vector: &[Lexeme<'a>], term: &Term) -> impl Iterator<Item = Lexeme<'a>> {
    let first = vector.partition_point(|lexeme| lexeme.text < term.text.as_str());
    vector[first..].iter().copied().take_while(|lexeme| term.accepts_text(lexeme.text))
}

impl Document for Vec<Lexeme<'_>> {
    fn contains(&self, term: &Term) -> bool {
        entries_for(self, term)
            .any(|entry| !entry.has_positions() || entry.positions().any(|it| term.accepts_weight(it.weight)))
    }

    fn positions(&self, term: &Term) -> Option<Vec<u32>> {
        let all = entries_for(self, term).flat_map(Lexeme::positions).filter(|it| term.accepts_weight(it.weight));
        entries_for(self, term).all(Lexeme::has_positions).then(|| sorted(all.map(|it| it.at.into()).collect()))
    }
}

fn sorted(mut positions: Vec<u32>) -> Vec<u32> {
    positions.sort();
    positions.dedup();
    positions
}

/// For each term of a query, the words that match it: their indexes in some list, ascending, and their positions.
#[derive(Default)]
pub(super) struct Occurrences<'q> {
    by_term: BTreeMap<&'q Term, Vec<(usize, u16)>>,
    size: SizeCounter,
}

impl<'q> Occurrences<'q> {
    pub(super) fn add(&mut self, term: &'q Term, index: usize, position: u16) -> Result<()> {
        self.by_term.entry(term).or_default().push((index, position));
        self.size.add(size_of::<(usize, u16)>())
    }
}

/// The words with a range of indexes.
pub(super) struct Window<'a>(pub(super) &'a Occurrences<'a>, pub(super) RangeInclusive<usize>);

impl Window<'_> {
    fn find(&self, term: &Term) -> impl Iterator<Item = u32> {
        let all = self.0.by_term.get(term).map_or(&[][..], Vec::as_slice);
        let from_start = &all[all.partition_point(|(index, _)| index < self.1.start())..];
        from_start.iter().take_while(|(index, _)| index <= self.1.end()).map(|(_, position)| u32::from(*position))
    }
}

impl Document for Window<'_> {
    fn contains(&self, term: &Term) -> bool {
        self.find(term).next().is_some()
    }

    fn positions(&self, term: &Term) -> Option<Vec<u32>> {
        Some(sorted(self.find(term).collect()))
    }
}

pub(super) fn is_match(query: &Query, document: &dyn Document, context: &EvalContext<'_>) -> Result<bool> {
    match query {
        Query::Term(term) => context.check_cancel().map(|()| document.contains(term)),
        Query::Not(inner) => is_match(inner, document, context).map(|found| !found),
        Query::Binary(Operator::Phrase(_), ..) => {
            Ok(locate(query, document, context)?.is_some_and(|it| !it.is_empty()))
        }
        Query::Binary(operator, left, right) => match is_match(left, document, context)? {
            found if found == (*operator == Operator::Or) => Ok(found),
            _ => is_match(right, document, context),
        },
    }
}

/// The places at which part of a phrase matches.
#[derive(Default)]
struct Matches {
    /// The positions at which the matches end.
    ends: Vec<u32>,
    /// True if the matches end everywhere else instead.
    is_negated: bool,
    /// The distance from the first word of a match to its last.
    width: u32,
}

impl Matches {
    fn is_empty(&self) -> bool {
        self.ends.is_empty() && !self.is_negated
    }

    fn contains(&self, end: u32, shift: u32) -> bool {
        end.checked_sub(shift).is_some_and(|end| self.ends.binary_search(&end).is_ok()) != self.is_negated
    }
}

/// Returns `None` if the matches depend on positions that the document lacks.
fn locate(query: &Query, document: &dyn Document, context: &EvalContext<'_>) -> Result<Option<Matches>> {
    context.check_cancel()?;
    Ok(match query {
        Query::Term(term) => document.positions(term).map(|ends| Matches { ends, ..Matches::default() }),
        Query::Not(inner) => locate(inner, document, context)?.map(|it| Matches { is_negated: !it.is_negated, ..it }),
        Query::Binary(operator, left, right) => {
            combine(*operator, locate(left, document, context)?, locate(right, document, context)?)
        }
    })
}

fn combine(operator: Operator, left: Option<Matches>, right: Option<Matches>) -> Option<Matches> {
    if operator != Operator::Or && left.iter().chain(&right).any(Matches::is_empty) {
        return Some(Matches::default());
    }
    let [left, right] = [left?, right?].map(|side| if side.is_empty() { Matches::default() } else { side });
    // The operands of AND and OR start at the same position.
    let width = match operator {
        Operator::Phrase(distance) => left.width + u32::from(distance) + right.width,
        _ => left.width.max(right.width),
    };
    let shifts = (width - left.width, if matches!(operator, Operator::Phrase(_)) { 0 } else { width - right.width });
    let holds = |left: bool, right: bool| if operator == Operator::Or { left || right } else { left && right };
    let is_negated = holds(left.is_negated, right.is_negated);
    let candidates = left.ends.iter().map(|end| end + shifts.0).chain(right.ends.iter().map(|end| end + shifts.1));
    let ends =
        candidates.filter(|end| holds(left.contains(*end, shifts.0), right.contains(*end, shifts.1)) != is_negated);
    Some(Matches { ends: sorted(ends.collect()), is_negated, width })
}
