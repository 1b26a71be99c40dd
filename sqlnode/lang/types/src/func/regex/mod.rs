//! Regular expressions with PostgreSQL's syntax and its rules of matching. Every search can be cancelled.
//!
//! Of the matches that start earliest, the longest wins, or the shortest if the pattern's first quantifier is
//! non-greedy. A search has three steps: a backward pass marks where matches start, a forward pass finds the end, and
//! `groups` divides the match. Without groups, one search takes time linear in the text's length.

mod class;
mod groups;
mod posix;
mod prefilter;
mod program;
mod simulation;
mod syntax;

use std::cell::{Cell, OnceCell, RefCell};
use std::ops::{ControlFlow, Range};
use std::rc::Rc;

use regex::Regex;

use super::letters::Letters;
use crate::context::EvalContext;
use crate::error::Result;
pub(super) use groups::Groups;
use program::Program;
use simulation::{Offsets, Origin, Simulation};

/// Number of compiled regular expressions cached per thread.
const CACHED_PATTERNS_MAX: usize = 8;
/// Maximum states of a cached pattern, which no session's memory accounts for.
const CACHED_STATES_MAX: usize = 20_000;
/// The bytes that a pattern must have searched before it pays to compile a prefilter.
const PREFILTER_AFTER_BYTES: usize = 8 << 10;
/// Maximum NFA steps that a search by the prefilter, which cannot be cancelled, may take at worst.
const UNINTERRUPTED_STEPS_MAX: usize = 32_000_000;

thread_local! {
    /// LRU cache of pattern, flags and compiled form, most recent first. It affects only speed, never results.
    static CACHE: RefCell<Vec<(String, String, Rc<Pattern>)>> = const { RefCell::new(Vec::new()) };
}

/// A compiled regular expression.
#[derive(Debug)]
pub(super) struct Pattern {
    root: syntax::Node,
    program: Program,
    searched_bytes: Cell<usize>,
    prefilter: OnceCell<Option<Regex>>,
}

impl Pattern {
    /// Compiles a pattern with PostgreSQL's syntax and flags. Recent ones are cached, because a statement usually
    /// applies the same pattern to every row.
    pub(super) fn compile(pattern: &str, flags: &str, context: &EvalContext<'_>) -> Result<Rc<Pattern>> {
        Pattern::compile_for(Letters::Simple, pattern, flags, context)
    }

    pub(super) fn compile_for(
        letters: Letters,
        pattern: &str,
        flags: &str,
        context: &EvalContext<'_>,
    ) -> Result<Rc<Pattern>> {
        CACHE.with_borrow_mut(|recent| {
            if let Some(at) = recent.iter().position(|cached| {
                cached.0 == pattern && cached.1 == flags && cached.2.program.tables.letters == letters
            }) {
                recent[..=at].rotate_right(1);
                return Ok(Rc::clone(&recent[0].2));
            }
            let (root, tables) = syntax::parse(pattern, flags, letters)?;
            let program = Program::compile(&root, tables, pattern.len(), context)?;
            let compiled = Rc::new(Pattern { root, program, searched_bytes: Cell::new(0), prefilter: OnceCell::new() });
            if compiled.program.states.len().max(pattern.len()) <= CACHED_STATES_MAX {
                recent.truncate(CACHED_PATTERNS_MAX - 1);
                recent.insert(0, (pattern.to_string(), flags.to_string(), Rc::clone(&compiled)));
            }
            Ok(compiled)
        })
    }

    pub(super) fn is_match(&self, subject: &str, context: &EvalContext<'_>) -> Result<bool> {
        if self.program.root.has_back_reference {
            return Ok(self.matches(subject, Some(0), context)?.next().transpose()?.is_some());
        }
        if let Some(prefilter) = self.prefilter_for(subject) {
            return Ok(prefilter.is_match(subject));
        }
        let (mut simulation, mut found) = (Simulation::new(&self.program, subject, context)?, false);
        simulation.find_ends(&self.program.root.states, 0..subject.len(), Origin::Anywhere, |_| {
            found = true;
            ControlFlow::Break(())
        })?;
        Ok(found)
    }

    /// Returns the matches from a byte offset on. There are none if `from` is `None`.
    pub(super) fn matches<'a>(
        &'a self,
        subject: &'a str,
        from: Option<usize>,
        context: &'a EvalContext<'a>,
    ) -> Result<Matches<'a>> {
        let mut simulation = Simulation::new(&self.program, subject, context)?;
        let starts = match self.prefilter_for(subject) {
            Some(prefilter) => Starts::Prefilter(prefilter),
            None => {
                Starts::Marked(simulation.find_starts(&self.program.root.states, 0..subject.len(), Origin::Anywhere)?)
            }
        };
        Ok(Matches { simulation, starts, from })
    }

    fn prefilter_for(&self, subject: &str) -> Option<&Regex> {
        self.searched_bytes.set(self.searched_bytes.get().saturating_add(subject.len()));
        let is_bounded = subject.len().saturating_mul(self.program.states.len()) <= UNINTERRUPTED_STEPS_MAX;
        let applies = self.searched_bytes.get() > PREFILTER_AFTER_BYTES && is_bounded && subject.is_ascii();
        applies.then(|| self.prefilter.get_or_init(|| prefilter::translate(&self.root, &self.program)).as_ref())?
    }
}

/// The source of the offsets at which a match may start.
enum Starts<'a> {
    Prefilter(&'a Regex),
    Marked(Offsets),
}

/// An iterator over non-overlapping matches. An empty match may directly follow another match.
pub(super) struct Matches<'a> {
    simulation: Simulation<'a>,
    starts: Starts<'a>,
    from: Option<usize>,
}

impl Matches<'_> {
    fn after_character(&self, at: usize) -> Option<usize> {
        self.simulation.subject[at..].chars().next().map(|next| at + next.len_utf8())
    }
}

impl Iterator for Matches<'_> {
    /// The range of the whole match, and those of its groups.
    type Item = Result<(Range<usize>, Groups)>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let (from, subject) = (self.from.take()?, self.simulation.subject);
            let start = match &self.starts {
                Starts::Prefilter(prefilter) => prefilter.find_at(subject, from)?.start(),
                Starts::Marked(starts) => (from..=subject.len()).find(|at| starts.contains(*at))?,
            };
            match self.simulation.match_at(start) {
                Ok(Some(groups)) => {
                    let whole = groups.first()?.clone()?;
                    self.from = if whole.is_empty() { self.after_character(start) } else { Some(whole.end) };
                    return Some(Ok((whole, groups)));
                }
                Ok(None) => self.from = self.after_character(start),
                Err(error) => return Some(Err(error)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::func::testing::with_context;

    #[test]
    fn refuses_patterns_that_are_too_large() {
        let copies: String = (1..9).map(|group| format!(r"((?:\{group}\{group}){{99}})")).collect();
        let nested = format!("{}a{}", "(".repeat(50), ")+".repeat(50));
        for pattern in
            [r"\w".repeat(5_000), "a".repeat(2 << 20), "(".repeat(9_999), format!("(a{{9999}}){copies}"), nested]
        {
            let error = with_context(|context| Pattern::compile(&pattern, "", context)).unwrap_err();
            assert!(error.message.ends_with("too complex"), "{error}");
        }
    }

    #[test]
    fn accepts_the_syntax_of_earlier_releases() {
        for (pattern, subject, is_match) in [
            (r"^\p{Lu}\pL+$", "Éa", true),
            (r"^[\p{Greek}\d]+$", "β2x", false),
            (r"^\P{L}$", "é", false),
            (r"^(?P<one>a)(?<two>b)\2\z", "abb", true),
            (r"^\x{e9}$", "é", true),
        ] {
            let found = with_context(|context| Pattern::compile(pattern, "", context)?.is_match(subject, context));
            assert_eq!(found, Ok(is_match), "{pattern}");
        }
        assert!(with_context(|context| Pattern::compile(r"\p{Nothing}", "", context)).is_err());
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(500))]

        #[test]
        fn prefilter_does_not_change_the_matches(
            pattern in r"([abé.|^$]|\\[mMyYwW1]|\[\^a\]|\((a|b\*|\|a|a\?\$)\)|[ab.][*+?]\??|a\{0\}|\(a\|b\)\{1,2\}){0,6}",
            flags in "[in]?",
            subject in "[abA \n]{0,8}",
        ) {
            with_context(|context| {
                let Ok(pattern) = Pattern::compile(&pattern, &flags, context) else { return };
                let search = |searched_bytes| {
                    pattern.searched_bytes.set(searched_bytes);
                    let all: Vec<_> = pattern.matches(&subject, Some(0), context).unwrap().collect();
                    assert_eq!(pattern.is_match(&subject, context), Ok(!all.is_empty()));
                    all
                };
                assert_eq!(search(0), search(usize::MAX));
            });
        }

        #[test]
        fn arbitrary_patterns_do_not_panic(pattern in r"[-aé0-2()\[\]{},?*+|^$\\:=!<.#x ]{0,12}", flags in "[ix]?") {
            with_context(|context| {
                if let Ok(pattern) = Pattern::compile(&pattern, &flags, context) {
                    assert!(pattern.matches("aaé1 a", Some(0), context).unwrap().all(|found| found.is_ok()));
                }
            });
        }
    }
}
