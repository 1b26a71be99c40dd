//! Compiles a regular expression into a Thompson NFA.
//!
//! Each part of the pattern is a range of states. It is entered at the first and left at the one after the last, so it
//! can be simulated on its own. The NFA reads a back reference as a copy of its group's pattern, and so accepts more
//! than the pattern does; the search for groups makes the exact test.

use std::ops::Range;

use super::syntax::{Atom, Constraint, Node, Preference, Repetition, Tables, too_complex_error};
use crate::context::EvalContext;
use crate::error::Result;

/// Maximum states of a program and nodes compiled for it, besides those proportional to the pattern's length.
const STATES_MAX: usize = 200_000;

/// An NFA state. Targets are relative, so that a range of states can be copied.
#[derive(Clone, Copy, Debug)]
pub(super) enum State {
    Consume(Atom),
    Require(Constraint),
    /// Continues both at the next state and at this one.
    Split(isize),
    Jump(isize),
}

/// A part of the pattern, divided as far as is needed to find its groups.
#[derive(Debug)]
pub(super) struct Part {
    pub(super) states: Range<usize>,
    /// The numbers of the groups inside.
    pub(super) groups: Range<usize>,
    pub(super) prefers_shortest: bool,
    pub(super) has_back_reference: bool,
    pub(super) shape: Shape,
}

#[derive(Debug)]
pub(super) enum Shape {
    /// Nothing inside needs to be located.
    Plain,
    Group(usize, Box<Part>),
    BackReference(usize),
    Sequence(Vec<Part>),
    Alternatives(Vec<Part>),
    Repetition {
        body: Box<Part>,
        least: usize,
        most: Option<usize>,
    },
}

#[derive(Debug)]
pub(super) struct Program {
    pub(super) states: Vec<State>,
    /// For each state, those that lead to it without consuming a character.
    pub(super) predecessors: Vec<Vec<u32>>,
    pub(super) root: Part,
    /// The states of each lookaround.
    pub(super) lookarounds: Vec<Range<usize>>,
    pub(super) tables: Tables,
}

impl Program {
    pub(super) fn compile(
        root: &Node,
        tables: Tables,
        pattern_bytes: usize,
        context: &EvalContext<'_>,
    ) -> Result<Program> {
        let budget = STATES_MAX + 4 * pattern_bytes;
        let mut compiler = Compiler { tables: &tables, states: Vec::new(), budget, in_back_reference: false, context };
        let root = compiler.part(root)?;
        let lookarounds =
            tables.lookarounds.iter().map(|it| Ok(compiler.part(&it.body)?.states)).collect::<Result<_>>()?;
        let states = compiler.states;
        let mut predecessors = vec![Vec::new(); states.len() + 1];
        for (at, state) in states.iter().enumerate() {
            if let State::Split(distance) | State::Jump(distance) = state {
                predecessors[at.wrapping_add_signed(*distance)].push(at as u32);
            }
            if let State::Split(_) | State::Require(_) = state {
                predecessors[at + 1].push(at as u32);
            }
        }
        Ok(Program { states, predecessors, root, lookarounds, tables })
    }

    pub(super) fn matches(&self, atom: Atom, c: char) -> bool {
        match atom {
            Atom::Char(one, other) => c == one || c == other,
            Atom::Any => true,
            Atom::AnyButNewline => c != '\n',
            Atom::Set(index) => self.tables.sets[index].contains(c),
        }
    }
}

/// The properties of a node that decide how a match is divided.
#[derive(Clone, Default)]
struct Traits {
    /// The preference of the first part that has one.
    preference: Option<Preference>,
    /// True if its parts have different preferences.
    is_mixed: bool,
    groups: Range<usize>,
    has_back_reference: bool,
}

impl Traits {
    fn preferring(preference: Option<Preference>) -> Traits {
        Traits { preference, ..Traits::default() }
    }

    fn followed_by(&self, next: &Traits) -> Traits {
        let start = if self.groups.is_empty() { next.groups.start } else { self.groups.start };
        Traits {
            preference: self.preference.or(next.preference),
            is_mixed: self.is_mixed
                || next.is_mixed
                || self.preference.zip(next.preference).is_some_and(|it| it.0 != it.1),
            groups: start..self.groups.end.max(next.groups.end),
            has_back_reference: self.has_back_reference || next.has_back_reference,
        }
    }

    fn needs_locating(&self) -> bool {
        !self.groups.is_empty() || self.has_back_reference
    }
}

struct Compiler<'a> {
    tables: &'a Tables,
    states: Vec<State>,
    budget: usize,
    /// True while a group's pattern is copied for a back reference.
    in_back_reference: bool,
    context: &'a EvalContext<'a>,
}

impl<'a> Compiler<'a> {
    fn group(&self, number: usize) -> &'a Node {
        self.tables.groups[number - 1].as_ref().expect("a pattern that parsed has closed all its groups")
    }

    fn traits(&self, node: &Node) -> Traits {
        let all = |first, nodes: &[Node]| nodes.iter().fold(first, |all: Traits, it| all.followed_by(&self.traits(it)));
        match node {
            Node::Atom(_) | Node::Constraint(_) => Traits::default(),
            Node::BackReference(_) => Traits { has_back_reference: true, ..Traits::default() },
            Node::Group(number) => Traits { groups: *number..number + 1, ..Traits::default() }
                .followed_by(&self.traits(self.group(*number))),
            Node::Sequence(nodes) => all(Traits::default(), nodes),
            Node::Alternatives(nodes) => all(Traits::preferring(Some(Preference::Longest)), nodes),
            Node::Repetition(it) if it.most == Some(0) => Traits::default(),
            Node::Repetition(it) => Traits::preferring(it.preference).followed_by(&self.traits(&it.body)),
        }
    }

    fn spend(&mut self, work: usize) -> Result<()> {
        self.budget = self.budget.checked_sub(work).ok_or_else(too_complex_error)?;
        self.context.check_cancel()
    }

    /// Describes the states from `start` on as a part.
    fn finish_part(&self, start: usize, traits: Traits, shape: Shape) -> Part {
        Part {
            states: start..self.states.len(),
            prefers_shortest: traits.preference == Some(Preference::Shortest),
            has_back_reference: traits.has_back_reference,
            shape: if traits.needs_locating() { shape } else { Shape::Plain },
            groups: traits.groups,
        }
    }

    /// Makes the jump or split at `from` lead to the next state that is added.
    fn link_to_end(&mut self, from: usize) {
        let length = self.states.len() - from;
        if let State::Split(distance) | State::Jump(distance) = &mut self.states[from] {
            *distance = length as isize;
        }
    }

    fn add(&mut self, state: State) -> usize {
        self.states.push(state);
        self.states.len() - 1
    }

    fn part(&mut self, node: &Node) -> Result<Part> {
        self.spend(1)?;
        let start = self.states.len();
        let shape = match node {
            Node::Atom(atom) => {
                self.add(State::Consume(*atom));
                Shape::Plain
            }
            // A constraint held where the group matched, and need not hold where its text is repeated.
            Node::Constraint(_) if self.in_back_reference => Shape::Plain,
            Node::Constraint(constraint) => {
                self.add(State::Require(*constraint));
                Shape::Plain
            }
            Node::Group(number) => Shape::Group(*number, Box::new(self.part(self.group(*number))?)),
            Node::BackReference(number) => self.back_reference(*number)?,
            Node::Sequence(nodes) => self.sequence(nodes)?,
            Node::Alternatives(nodes) => self.alternatives(nodes)?,
            Node::Repetition(repetition) => self.repetition(repetition, self.traits(node))?,
        };
        Ok(self.finish_part(start, self.traits(node), shape))
    }

    fn back_reference(&mut self, number: usize) -> Result<Shape> {
        if self.in_back_reference {
            self.repeat(&Node::Atom(Atom::Any), 0, None)?;
        } else {
            self.in_back_reference = true;
            self.part(self.group(number))?;
            self.in_back_reference = false;
        }
        Ok(Shape::BackReference(number))
    }

    /// Compiles a sequence. Neighbours without groups that agree in their preference form one part, whose total length
    /// is what that preference applies to.
    fn sequence(&mut self, nodes: &[Node]) -> Result<Shape> {
        let (mut parts, mut run_start, mut run) = (Vec::new(), self.states.len(), Traits::default());
        for node in nodes {
            let joined = run.followed_by(&self.traits(node));
            if joined.is_mixed || joined.needs_locating() {
                parts.push(self.finish_part(run_start, std::mem::take(&mut run), Shape::Plain));
                parts.push(self.part(node)?);
                run_start = self.states.len();
            } else {
                self.part(node)?;
                run = joined;
            }
        }
        parts.push(self.finish_part(run_start, run, Shape::Plain));
        parts.retain(|part| !part.states.is_empty() || !matches!(part.shape, Shape::Plain));
        Ok(Shape::Sequence(parts))
    }

    fn alternatives(&mut self, nodes: &[Node]) -> Result<Shape> {
        let (mut parts, mut jumps) = (Vec::new(), Vec::new());
        for (at, node) in nodes.iter().enumerate() {
            let split = (at + 1 < nodes.len()).then(|| self.add(State::Split(0)));
            parts.push(self.part(node)?);
            if let Some(split) = split {
                jumps.push(self.add(State::Jump(0)));
                self.link_to_end(split);
            }
        }
        jumps.into_iter().for_each(|jump| self.link_to_end(jump));
        Ok(Shape::Alternatives(parts))
    }

    fn repetition(&mut self, repetition: &Repetition, traits: Traits) -> Result<Shape> {
        let Repetition { body, least, most, .. } = repetition;
        if *least > 0 && !traits.groups.is_empty() && !traits.has_back_reference {
            // Only the last round sets groups, so the earlier ones form one plain part.
            let start = self.states.len();
            self.repeat(body, least - 1, most.map(|most| most - 1))?;
            let earlier = self.finish_part(start, Traits::preferring(traits.preference), Shape::Plain);
            return Ok(Shape::Sequence(vec![earlier, self.part(body)?]));
        }
        let body = self.repeat(body, *least, *most)?;
        Ok(body.map_or(Shape::Plain, |body| Shape::Repetition { body: Box::new(body), least: *least, most: *most }))
    }

    /// Adds the states of a repetition, and returns its first round if it has one.
    fn repeat(&mut self, body: &Node, least: usize, most: Option<usize>) -> Result<Option<Part>> {
        let (mut first, mut skips, mut last_start) = (None::<Part>, Vec::new(), 0);
        for round in 0..most.unwrap_or(least.max(1)) {
            if round >= least {
                skips.push(self.add(State::Split(0)));
            }
            last_start = self.states.len();
            match &first {
                None => first = Some(self.part(body)?),
                Some(first) => {
                    self.spend(first.states.len() + 1)?;
                    self.states.extend_from_within(first.states.clone());
                }
            }
        }
        if most.is_none() {
            self.add(State::Split(last_start as isize - self.states.len() as isize));
        }
        skips.into_iter().for_each(|skip| self.link_to_end(skip));
        Ok(first)
    }
}
