//! A Pike VM: simulates all paths through an NFA at once, and checks for cancellation at every character.

use std::rc::Rc;

use super::program::{Instruction, Program};
use crate::context::EvalContext;
use crate::error::Result;

/// The byte offsets in a path's capture slots. Paths share them until one of them stores an offset.
pub(super) type Slots = Rc<Vec<Option<usize>>>;

/// The working memory of searches with one program in one text.
pub(super) struct PikeVm<'a> {
    program: &'a Program,
    subject: &'a str,
    /// For each instruction, the last step in which a path reached it.
    reached: Vec<u64>,
    step: u64,
    stack: Vec<(usize, Slots)>,
}

impl<'a> PikeVm<'a> {
    pub(super) fn new(program: &'a Program, subject: &'a str) -> Self {
        PikeVm { program, subject, reached: vec![0; program.instructions.len()], step: 0, stack: Vec::new() }
    }

    /// Finds the leftmost match from a byte offset on, preferring earlier alternatives. Fills the first `slots` slots.
    pub(super) fn search(&mut self, from: usize, slots: usize, context: &EvalContext<'_>) -> Result<Option<Slots>> {
        let unset: Slots = Rc::new(vec![None; slots]);
        let (mut paths, mut next_paths, mut found, mut at) = (Vec::new(), Vec::new(), None, from);
        self.step += 1;
        loop {
            context.check_cancel()?;
            if found.is_none() {
                self.follow(0, Rc::clone(&unset), at, &mut paths);
            }
            let next = self.subject[at..].chars().next();
            at += next.map_or(0, char::len_utf8);
            self.step += 1;
            for (instruction, slots) in paths.drain(..) {
                let consumes = match self.program.instructions[instruction] {
                    Instruction::Literal(c) => next == Some(c),
                    Instruction::Class(atom) => next.is_some_and(|c| self.program.atoms[atom].matches(c)),
                    // The path has matched, and the remaining ones are less preferred.
                    _ => {
                        found = Some(slots);
                        break;
                    }
                };
                if consumes {
                    self.follow(instruction + 1, slots, at, &mut next_paths);
                }
            }
            std::mem::swap(&mut paths, &mut next_paths);
            if next.is_none() || (found.is_some() && paths.is_empty()) {
                return Ok(found);
            }
        }
    }

    /// Follows the instructions that consume nothing, and adds the paths that remain in their order of preference.
    fn follow(&mut self, start: usize, slots: Slots, at: usize, paths: &mut Vec<(usize, Slots)>) {
        self.stack.push((start, slots));
        while let Some((mut instruction, mut slots)) = self.stack.pop() {
            while std::mem::replace(&mut self.reached[instruction], self.step) != self.step {
                let distance = match self.program.instructions[instruction] {
                    Instruction::Jump(distance) => distance,
                    Instruction::Split(preferred, other) => {
                        self.stack.push((instruction.wrapping_add_signed(other), Rc::clone(&slots)));
                        preferred
                    }
                    Instruction::Save(slot) => {
                        if slot < slots.len() {
                            Rc::make_mut(&mut slots)[slot] = Some(at);
                        }
                        1
                    }
                    Instruction::Assert(atom) if self.holds(atom, at) => 1,
                    Instruction::Assert(_) => break,
                    Instruction::Literal(_) | Instruction::Class(_) | Instruction::Match => {
                        paths.push((instruction, slots));
                        break;
                    }
                };
                instruction = instruction.wrapping_add_signed(distance);
            }
        }
    }

    /// Tests an assertion at a byte offset. It depends only on the characters before and after that offset.
    fn holds(&self, atom: usize, at: usize) -> bool {
        let before = self.subject[..at].chars().next_back().map_or(0, char::len_utf8);
        let after = self.subject[at..].chars().next().map_or(0, char::len_utf8);
        let found = self.program.atoms[atom].regex.find_at(&self.subject[at - before..at + after], before);
        found.is_some_and(|found| found.start() == before)
    }
}
