//! Simulates all paths through a range of NFA states at once, forwards or backwards. A pass takes time proportional to
//! the text's length times the number of states, and checks for cancellation at every character.

use std::ops::{ControlFlow, Range};

use super::class::is_word;
use super::program::{Program, State};
use super::syntax::Constraint;
use crate::context::EvalContext;
use crate::error::Result;
use crate::func::arguments::check_result_size;

/// A set of byte offsets within a span of the text, including its end.
pub(super) struct Offsets {
    start: usize,
    bits: Vec<u64>,
}

impl Offsets {
    fn new(span: &Range<usize>) -> Offsets {
        Offsets { start: span.start, bits: vec![0; span.len() / 64 + 1] }
    }

    fn insert(&mut self, at: usize) {
        self.bits[(at - self.start) / 64] |= 1 << ((at - self.start) % 64);
    }

    pub(super) fn contains(&self, at: usize) -> bool {
        self.bits[(at - self.start) / 64] >> ((at - self.start) % 64) & 1 == 1
    }
}

/// Where the paths of a pass begin.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Origin {
    /// At the end of the span from which the pass starts.
    Edge,
    Anywhere,
}

/// The working memory of searches with one program in one text.
pub(super) struct Simulation<'a> {
    pub(super) program: &'a Program,
    pub(super) subject: &'a str,
    context: &'a EvalContext<'a>,
    /// For each lookaround, the offsets at which its pattern matches.
    lookarounds: Vec<Offsets>,
    /// For each state, the last step in which a path reached it.
    reached: Vec<u64>,
    step: u64,
    /// The states that paths have entered in this step, and those from which they go on with a character.
    entered: Vec<usize>,
    waiting: Vec<usize>,
}

impl<'a> Simulation<'a> {
    pub(super) fn new(program: &'a Program, subject: &'a str, context: &'a EvalContext<'a>) -> Result<Self> {
        check_result_size(program.lookarounds.len().saturating_mul(subject.len() / 8))?;
        let (reached, entered, waiting) = (vec![0; program.states.len() + 1], Vec::new(), Vec::new());
        let mut simulation =
            Simulation { program, subject, context, lookarounds: Vec::new(), reached, step: 0, entered, waiting };
        for (states, lookaround) in program.lookarounds.iter().zip(&program.tables.lookarounds) {
            let (whole, mut offsets) = (0..subject.len(), Offsets::new(&(0..subject.len())));
            if lookaround.is_behind {
                simulation.find_ends(states, whole, Origin::Anywhere, |end| {
                    offsets.insert(end);
                    ControlFlow::Continue(())
                })?;
            } else {
                offsets = simulation.find_starts(states, whole, Origin::Anywhere)?;
            }
            simulation.lookarounds.push(offsets);
        }
        Ok(simulation)
    }

    /// Passes the offsets at which matches of `states` end to `found`, in ascending order.
    pub(super) fn find_ends(
        &mut self,
        states: &Range<usize>,
        span: Range<usize>,
        origin: Origin,
        mut found: impl FnMut(usize) -> ControlFlow<()>,
    ) -> Result<()> {
        let (mut chars, mut at) = (self.subject[span.clone()].chars(), span.start);
        self.entered.clear();
        loop {
            self.start_step((at == span.start || origin == Origin::Anywhere).then_some(states.start))?;
            while let Some(state) = self.next_entered() {
                match self.program.states.get(state).filter(|_| state != states.end) {
                    Some(State::Consume(_)) => self.waiting.push(state),
                    Some(State::Require(constraint)) if self.holds(*constraint, at) => self.entered.push(state + 1),
                    Some(State::Split(distance)) => {
                        self.entered.extend([state + 1, state.wrapping_add_signed(*distance)])
                    }
                    Some(State::Jump(distance)) => self.entered.push(state.wrapping_add_signed(*distance)),
                    Some(State::Require(_)) | None => {}
                }
            }
            let is_done = self.reached[states.end] == self.step && found(at).is_break();
            let Some(c) = chars.next().filter(|_| !is_done && self.can_go_on(origin)) else { return Ok(()) };
            self.consume(c, 1);
            at += c.len_utf8();
        }
    }

    /// Returns the offsets at which matches of `states` start.
    pub(super) fn find_starts(&mut self, states: &Range<usize>, span: Range<usize>, origin: Origin) -> Result<Offsets> {
        let (mut chars, mut at, mut starts) = (self.subject[span.clone()].chars(), span.end, Offsets::new(&span));
        self.entered.clear();
        loop {
            self.start_step((at == span.end || origin == Origin::Anywhere).then_some(states.end))?;
            while let Some(state) = self.next_entered() {
                if state > states.start && matches!(self.program.states[state - 1], State::Consume(_)) {
                    self.waiting.push(state - 1);
                }
                for before in self.program.predecessors[state].iter().map(|before| *before as usize) {
                    let is_blocked = matches!(self.program.states[before], State::Require(it) if !self.holds(it, at));
                    if states.contains(&before) && !is_blocked {
                        self.entered.push(before);
                    }
                }
            }
            if self.reached[states.start] == self.step {
                starts.insert(at);
            }
            let Some(c) = chars.next_back().filter(|_| self.can_go_on(origin)) else { return Ok(starts) };
            self.consume(c, 0);
            at -= c.len_utf8();
        }
    }

    fn start_step(&mut self, new_path: Option<usize>) -> Result<()> {
        self.step += 1;
        self.entered.extend(new_path);
        self.waiting.clear();
        self.context.check_cancel()
    }

    /// Returns an entered state that no path has reached before in this step.
    fn next_entered(&mut self) -> Option<usize> {
        loop {
            let state = self.entered.pop()?;
            if std::mem::replace(&mut self.reached[state], self.step) != self.step {
                return Some(state);
            }
        }
    }

    fn can_go_on(&self, origin: Origin) -> bool {
        origin == Origin::Anywhere || !self.waiting.is_empty()
    }

    /// Moves the waiting paths that accept a character by `distance` states.
    fn consume(&mut self, c: char, distance: usize) {
        let accepts =
            |state: &&usize| matches!(self.program.states[**state], State::Consume(it) if self.program.matches(it, c));
        self.entered.extend(self.waiting.iter().filter(accepts).map(|state| state + distance));
    }

    fn holds(&self, constraint: Constraint, at: usize) -> bool {
        let (before, after) = self.subject.split_at(at);
        let is_word = |c: char| self.program.tables.letters.knows(c) && is_word(c);
        let words = || (before.ends_with(is_word), after.starts_with(is_word));
        match constraint {
            Constraint::TextStart => before.is_empty(),
            Constraint::TextEnd => after.is_empty(),
            Constraint::LineStart => before.is_empty() || before.ends_with('\n'),
            Constraint::LineEnd => after.is_empty() || after.starts_with('\n'),
            Constraint::WordStart => words() == (false, true),
            Constraint::WordEnd => words() == (true, false),
            Constraint::WordBoundary => matches!(words(), (true, false) | (false, true)),
            Constraint::NoWordBoundary => matches!(words(), (true, true) | (false, false)),
            // A backward pass also asks about states outside its range, whose lookarounds may still be missing.
            Constraint::Lookaround(index) => self
                .lookarounds
                .get(index)
                .is_some_and(|offsets| offsets.contains(at) != self.program.tables.lookarounds[index].is_negated),
        }
    }
}
