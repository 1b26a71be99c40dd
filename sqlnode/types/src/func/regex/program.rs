//! Compiles a regular expression into a Thompson NFA, for the search that can be cancelled.
//!
//! The `regex` crate has already accepted the pattern. Only its structure is parsed here: sequences, alternatives,
//! groups and repetitions. The crate still decides what a character class, an escape or an anchor matches, so the two
//! searches cannot disagree about Unicode or case folding.

use std::collections::BTreeMap;

use regex::Regex;

use crate::context::EvalContext;
use crate::error::{Result, SqlError, SqlState};

/// Maximum instructions of a program, besides those that are proportional to the pattern's length.
const INSTRUCTIONS_MAX: usize = 200_000;

/// An NFA instruction. Targets are relative to the instruction, so that a fragment can be copied.
#[derive(Clone, Copy, Debug)]
pub(super) enum Instruction {
    Literal(char),
    /// Consumes a character that the atom with this index matches.
    Class(usize),
    /// Continues if the atom with this index matches at the current position.
    Assert(usize),
    /// Continues at both targets, and prefers the first.
    Split(isize, isize),
    Jump(isize),
    /// Stores the current position in this capture slot.
    Save(usize),
    Match,
}

/// A part of a pattern that matches one character or one position.
#[derive(Debug)]
pub(super) struct Atom {
    pub(super) regex: Regex,
    /// The matching ASCII characters, one bit each.
    ascii: u128,
}

impl Atom {
    pub(super) fn matches(&self, c: char) -> bool {
        if c.is_ascii() { self.ascii >> c as u32 & 1 == 1 } else { self.regex.is_match(c.encode_utf8(&mut [0; 4])) }
    }
}

#[derive(Debug)]
pub(super) struct Program {
    pub(super) instructions: Vec<Instruction>,
    pub(super) atoms: Vec<Atom>,
    /// The number of capture slots: a start and an end for the whole match and for each group.
    pub(super) slots: usize,
}

type Fragment = Vec<Instruction>;

impl Program {
    /// Compiles `source`, which has the syntax of the `regex` crate. `flags` holds the letters of the enabled flags.
    pub(super) fn compile(source: &str, flags: &str, context: &EvalContext<'_>) -> Result<Program> {
        let mut compiler = Compiler {
            rest: source,
            flags: flags.to_owned(),
            atoms: Vec::new(),
            atom_indexes: BTreeMap::new(),
            groups: 1,
            instructions_max: INSTRUCTIONS_MAX + 4 * source.len(),
            context,
        };
        let body = compiler.alternatives()?;
        let instructions = [&[Instruction::Save(0)], &body[..], &[Instruction::Save(1), Instruction::Match]].concat();
        Ok(Program { instructions, atoms: compiler.atoms, slots: 2 * compiler.groups })
    }
}

pub(super) fn too_complex_error() -> SqlError {
    SqlError::new(SqlState::INVALID_REGULAR_EXPRESSION, "invalid regular expression: regular expression is too complex")
}

struct Compiler<'a> {
    rest: &'a str,
    flags: String,
    atoms: Vec<Atom>,
    atom_indexes: BTreeMap<String, usize>,
    groups: usize,
    instructions_max: usize,
    context: &'a EvalContext<'a>,
}

impl<'a> Compiler<'a> {
    /// Skips whitespace and comments, if the `x` flag is set.
    fn skip_ignored(&mut self) {
        while self.flags.contains('x') {
            self.rest = self.rest.trim_start();
            let Some(comment) = self.rest.strip_prefix('#') else { return };
            self.rest = comment.split_once('\n').map_or("", |(_, rest)| rest);
        }
    }

    fn eat(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).inspect(|rest| self.rest = rest).is_some()
    }

    fn take(&mut self, bytes: usize) -> &'a str {
        let taken;
        (taken, self.rest) = self.rest.split_at(bytes);
        taken
    }

    /// Consumes the text up to the first of `ends`, and returns it with the character that ended it.
    fn take_until(&mut self, ends: &[char]) -> Result<(&'a str, &'a str)> {
        let at = self.rest.find(ends).ok_or_else(too_complex_error)?;
        Ok((self.take(at), self.take(1)))
    }

    fn check_size(&self, instructions: usize) -> Result<()> {
        if instructions > self.instructions_max { Err(too_complex_error()) } else { self.context.check_cancel() }
    }

    fn alternatives(&mut self) -> Result<Fragment> {
        let (mut all, mut jumps) = (Vec::new(), Vec::new());
        loop {
            let branch = self.sequence()?;
            self.check_size(all.len() + branch.len())?;
            if !self.eat("|") {
                all.extend(branch);
                break;
            }
            all.push(Instruction::Split(1, branch.len() as isize + 2));
            all.extend(branch);
            jumps.push(all.len());
            all.push(Instruction::Jump(0));
        }
        for at in jumps {
            all[at] = Instruction::Jump((all.len() - at) as isize);
        }
        Ok(all)
    }

    fn sequence(&mut self) -> Result<Fragment> {
        let (mut all, mut last_start) = (Vec::new(), 0);
        loop {
            self.skip_ignored();
            self.check_size(all.len())?;
            let piece = match self.rest.chars().next() {
                None | Some('|' | ')') => return Ok(all),
                Some('*' | '+' | '?' | '{') => self.repetition(&all.split_off(last_start))?,
                Some('(') => self.group()?,
                Some(first) => vec![self.atom(first)?],
            };
            last_start = all.len();
            all.extend(piece);
        }
    }

    fn group(&mut self) -> Result<Fragment> {
        self.take(1);
        self.skip_ignored();
        let outer_flags = self.flags.clone();
        let named = self.eat("?P<") || self.eat("?<");
        if named {
            self.take_until(&['>'])?;
        }
        let slot = if !named && self.eat("?") {
            let (changes, end) = self.take_until(&[':', ')'])?;
            let (on, off) = changes.split_once('-').unwrap_or((changes, ""));
            self.flags.retain(|flag| !changes.contains(flag));
            self.flags.extend(on.chars().filter(|flag| !off.contains(*flag)));
            // `(?flags)` has no body, and applies to the rest of the enclosing group.
            if end == ")" {
                return Ok(Vec::new());
            }
            None
        } else {
            self.groups += 1;
            Some(2 * (self.groups - 1))
        };
        let body = self.alternatives()?;
        self.eat(")");
        self.flags = outer_flags;
        Ok(match slot {
            Some(slot) => [&[Instruction::Save(slot)], &body[..], &[Instruction::Save(slot + 1)]].concat(),
            None => body,
        })
    }

    /// Parses a quantifier, and returns its minimum and maximum.
    fn quantifier(&mut self) -> Result<(usize, Option<usize>)> {
        match self.take(1) {
            "*" => return Ok((0, None)),
            "+" => return Ok((1, None)),
            "?" => return Ok((0, Some(1))),
            _ => {}
        }
        let mut bounds = String::new();
        while !self.eat("}") {
            let next = self.rest.chars().next().ok_or_else(too_complex_error)?;
            bounds.push_str(self.take(next.len_utf8()).trim());
            self.skip_ignored();
        }
        self.skip_ignored();
        let number = |text: &str| text.parse::<usize>().map_err(|_| too_complex_error());
        let (least, most) = bounds.split_once(',').unwrap_or((&bounds, &bounds));
        Ok((number(least)?, if most.is_empty() { None } else { Some(number(most)?) }))
    }

    fn repetition(&mut self, body: &[Instruction]) -> Result<Fragment> {
        let (least, most) = self.quantifier()?;
        let greedy = self.eat("?") == self.flags.contains('U');
        if body.is_empty() {
            return Ok(Vec::new());
        }
        self.check_size(most.unwrap_or(least).max(1).saturating_mul(body.len() + 1))?;
        let split = |more, done| if greedy { Instruction::Split(more, done) } else { Instruction::Split(done, more) };
        let (mut all, length) = (body.repeat(least), body.len() as isize);
        match most {
            Some(most) => {
                for left in (1..=most.saturating_sub(least) as isize).rev() {
                    all.push(split(1, left * (length + 1)));
                    all.extend(body);
                }
            }
            None => {
                // `x*` is compiled as `(x+)?`, which keeps the order of preference if `x` can match the empty string.
                if least == 0 {
                    all.push(split(1, length + 2));
                    all.extend(body);
                }
                all.push(split(-length, 1));
            }
        }
        Ok(all)
    }

    fn atom(&mut self, first: char) -> Result<Instruction> {
        if !matches!(first, '.' | '^' | '$' | '[' | '\\') && !self.flags.contains('i') {
            self.take(first.len_utf8());
            return Ok(Instruction::Literal(first));
        }
        let (rest, second) = (self.rest, self.rest.chars().nth(1).unwrap_or_default());
        let is_assertion = matches!((first, second), ('^' | '$', _) | ('\\', 'A' | 'z' | 'b' | 'B' | '<' | '>'));
        let word_edge = [r"\b{start}", r"\b{end}", r"\b{start-half}", r"\b{end-half}"];
        let shortest = word_edge.iter().find(|edge| rest.starts_with(**edge)).map_or(1, |edge| edge.len());
        // The atom is the shortest prefix that is a valid pattern. Only a `]` can end a class.
        let ends = rest.char_indices().filter(|(_, c)| first != '[' || *c == ']').map(|(at, c)| at + c.len_utf8());
        for end in ends.filter(|end| *end >= shortest) {
            self.context.check_cancel()?;
            if let Some(index) = self.atom_index(&rest[..end]) {
                self.take(end);
                return Ok(if is_assertion { Instruction::Assert(index) } else { Instruction::Class(index) });
            }
        }
        Err(too_complex_error())
    }

    /// Compiles an atom under the current flags, unless it has occurred before. Returns `None` if it is incomplete.
    fn atom_index(&mut self, text: &str) -> Option<usize> {
        let source = if self.flags.is_empty() { text.to_owned() } else { format!("(?{}){text}", self.flags) };
        if let Some(index) = self.atom_indexes.get(&source) {
            return Some(*index);
        }
        let regex = Regex::new(&source).ok()?;
        let matching = (0..128u8).filter(|byte| regex.is_match(char::from(*byte).encode_utf8(&mut [0; 4])));
        let ascii = matching.fold(0, |bits, byte| bits | 1 << byte);
        self.atoms.push(Atom { regex, ascii });
        self.atom_indexes.insert(source, self.atoms.len() - 1);
        Some(self.atoms.len() - 1)
    }
}
