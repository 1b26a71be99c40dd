//! Finds the end of a match and its groups, by dividing the match among the parts of the pattern from left to right.
//!
//! Each part takes as much or as little as it prefers, provided that the rest still matches. A choice is taken back
//! only if a back reference or the bound of a repetition fails.

use std::ops::{ControlFlow, Range};

use super::program::{Part, Shape};
use super::simulation::{Origin, Simulation};
use crate::error::Result;
use crate::func::arguments::check_result_size;

/// The byte ranges of a match and of its groups. The first is the whole match.
pub(in crate::func) type Groups = Vec<Option<Range<usize>>>;

impl Simulation<'_> {
    /// Returns the preferred match that begins at `start`, with its groups.
    pub(super) fn match_at(&mut self, start: usize) -> Result<Option<Groups>> {
        let (root, mut rejected) = (&self.program.root, None);
        while let Some(end) = self.choose_end(root, start..self.subject.len(), rejected, |_| true)? {
            let mut groups = vec![None; self.program.tables.groups.len() + 1];
            if self.divide(root, start..end, &mut groups)? {
                groups[0] = Some(start..end);
                return Ok(Some(groups));
            }
            rejected = Some(end);
        }
        Ok(None)
    }

    /// Returns the end that a part prefers within a span, among those allowed and less preferred than `rejected`.
    fn choose_end(
        &mut self,
        part: &Part,
        span: Range<usize>,
        rejected: Option<usize>,
        is_allowed: impl Fn(usize) -> bool,
    ) -> Result<Option<usize>> {
        let mut best = None;
        self.find_ends(&part.states, span, Origin::Edge, |end| {
            if part.prefers_shortest {
                best = Some(end).filter(|end| Some(*end) > rejected && is_allowed(*end));
                return if best.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) };
            }
            if Some(end) == rejected {
                return ControlFlow::Break(());
            }
            best = Some(end).filter(|end| is_allowed(*end)).or(best);
            ControlFlow::Continue(())
        })?;
        Ok(best)
    }

    /// Like [`Self::divide`], for a span that the part's states may not accept.
    fn try_divide(&mut self, part: &Part, span: Range<usize>, groups: &mut Groups) -> Result<bool> {
        let accepts = self.choose_end(part, span.clone(), None, |end| end == span.end)?.is_some();
        Ok(accepts && self.divide(part, span, groups)?)
    }

    /// Sets the groups of a part whose states accept the span. Returns false, with none set, if it does not match.
    fn divide(&mut self, part: &Part, span: Range<usize>, groups: &mut Groups) -> Result<bool> {
        groups[part.groups.clone()].fill(None);
        let matches = match &part.shape {
            Shape::Plain => true,
            Shape::Group(number, body) => {
                groups[*number] = Some(span.clone());
                self.divide(body, span, groups)?
            }
            Shape::BackReference(number) => groups[*number].clone().is_some_and(|group| self.is_repeated(group, span)),
            Shape::Sequence(parts) => self.divide_sequence(parts, part.states.end, span, groups)?,
            Shape::Alternatives(parts) => {
                crate::context::try_any(parts, |it| self.try_divide(it, span.clone(), groups))?
            }
            Shape::Repetition { body, .. } if matches!(body.shape, Shape::BackReference(it) if groups[it].is_none()) => {
                false
            }
            // One empty round sets the groups, and so is preferred to none.
            Shape::Repetition { body, least, .. } if span.is_empty() => {
                let prefers_no_round = *least == 0 && body.prefers_shortest;
                let has_round = !prefers_no_round && self.try_divide(body, span, groups)?;
                has_round || *least == 0
            }
            Shape::Repetition { body, least, most } => {
                self.divide_repetition(part, body, (*least, *most), span, groups)?
            }
        };
        if !matches {
            groups[part.groups.clone()].fill(None);
        }
        Ok(matches)
    }

    fn is_repeated(&self, group: Range<usize>, span: Range<usize>) -> bool {
        let (group, text) = (&self.subject[group], &self.subject[span]);
        group == text
            || (self.program.tables.ignore_case
                && group
                    .chars()
                    .map(|c| self.program.tables.cases(c).0)
                    .eq(text.chars().map(|c| self.program.tables.cases(c).0)))
    }

    fn divide_sequence(
        &mut self,
        parts: &[Part],
        exit: usize,
        span: Range<usize>,
        groups: &mut Groups,
    ) -> Result<bool> {
        let (mut ends, mut rejected) = (Vec::new(), None);
        while let Some(part) = parts.get(ends.len()) {
            let rest = ends.last().copied().unwrap_or(span.start)..span.end;
            let end = if ends.len() + 1 == parts.len() {
                rejected.is_none().then_some(span.end)
            } else {
                let next_starts = self.find_starts(&(part.states.end..exit), rest.clone(), Origin::Edge)?;
                self.choose_end(part, rest.clone(), rejected, |end| next_starts.contains(end))?
            };
            rejected = match end {
                Some(end) if self.divide(part, rest.start..end, groups)? => {
                    ends.push(end);
                    None
                }
                Some(end) => Some(end),
                None if ends.is_empty() => return Ok(false),
                None => ends.pop(),
            };
        }
        Ok(true)
    }

    /// Divides a span into rounds that are not empty. The groups are those of the last round.
    fn divide_repetition(
        &mut self,
        whole: &Part,
        body: &Part,
        (least, most): (usize, Option<usize>),
        span: Range<usize>,
        groups: &mut Groups,
    ) -> Result<bool> {
        let next_starts =
            (least == 0).then(|| self.find_starts(&whole.states, span.clone(), Origin::Edge)).transpose()?;
        let (mut ends, mut rejected) = (Vec::new(), None);
        loop {
            let (start, round) = (ends.last().copied().unwrap_or(span.start), ends.len() + 1);
            let may_go_on = |end| most != Some(round) && next_starts.as_ref().is_none_or(|starts| starts.contains(end));
            let is_allowed = |end| end > start && (end == span.end || may_go_on(end));
            rejected = match self.choose_end(body, start..span.end, rejected, is_allowed)? {
                None if ends.is_empty() => return Ok(false),
                None => ends.pop(),
                Some(end) if end == span.end => {
                    if self.divide(body, start..end, groups)?
                        && (round >= least || self.try_divide(body, end..end, groups)?)
                    {
                        return Ok(true);
                    }
                    Some(end)
                }
                Some(end) if body.has_back_reference && !self.divide(body, start..end, groups)? => Some(end),
                Some(end) => {
                    if most.is_none() && !body.has_back_reference {
                        ends.clear();
                    }
                    ends.push(end);
                    check_result_size(size_of_val(ends.as_slice()))?;
                    None
                }
            };
        }
    }
}
