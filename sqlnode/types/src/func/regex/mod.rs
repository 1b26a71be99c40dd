//! Regular expression searches that can be cancelled.
//!
//! A search by the `regex` crate cannot be interrupted, and at worst takes time proportional to the text's length times
//! the pattern's size. It is used where that product is small. Other searches run on a slower Pike VM, which polls the
//! cancel flag. Features that the crate lacks (back references, look-around) are rejected as unsupported.

mod pike_vm;
mod program;
mod syntax;

use std::cell::{OnceCell, RefCell};
use std::ops::Range;
use std::rc::Rc;

use crate::context::EvalContext;
use crate::error::Result;
use pike_vm::PikeVm;
use program::Program;

/// Number of compiled regular expressions cached per thread.
const CACHED_PATTERNS_MAX: usize = 8;
/// A text of up to this many bytes is searched quickly with any pattern that the size limit allows.
const SHORT_TEXT_BYTES: usize = 512;
/// Maximum NFA steps that a search by the `regex` crate may take at worst.
const UNINTERRUPTED_STEPS_MAX: usize = 32_000_000;
/// The number of capture slots whose copying costs as much as one NFA step.
const SLOTS_PER_STEP: usize = 16;

thread_local! {
    /// LRU cache of pattern, flags and compiled form, most recent first. It affects only speed, never results.
    static CACHE: RefCell<Vec<(String, String, Rc<Pattern>)>> = const { RefCell::new(Vec::new()) };
}

/// A compiled regular expression.
#[derive(Debug)]
pub(super) struct Pattern {
    translated: syntax::Translated,
    /// The NFA, which is compiled for the first text that is not short.
    program: OnceCell<Program>,
}

/// The byte ranges of a match and of its groups. The first is the whole match.
pub(super) type Groups = Vec<Option<Range<usize>>>;

impl Pattern {
    /// Compiles a pattern with PostgreSQL's syntax and flags. Recent ones are cached, because a statement usually
    /// applies the same pattern to every row.
    pub(super) fn compile(pattern: &str, flags: &str) -> Result<Rc<Pattern>> {
        CACHE.with_borrow_mut(|recent| {
            if let Some(at) = recent.iter().position(|cached| cached.0 == pattern && cached.1 == flags) {
                recent[..=at].rotate_right(1);
                return Ok(Rc::clone(&recent[0].2));
            }
            let compiled =
                Rc::new(Pattern { translated: syntax::translate(pattern, flags)?, program: OnceCell::new() });
            recent.truncate(CACHED_PATTERNS_MAX - 1);
            recent.insert(0, (pattern.to_string(), flags.to_string(), Rc::clone(&compiled)));
            Ok(compiled)
        })
    }

    pub(super) fn is_match(&self, subject: &str, context: &EvalContext<'_>) -> Result<bool> {
        Ok(match self.vm_if_expensive(subject, context)? {
            Some(mut vm) => vm.search(0, 0, context)?.is_some(),
            None => self.translated.regex.is_match(subject),
        })
    }

    /// Returns the matches from a byte offset on. There are none if `from` is `None`.
    pub(super) fn matches<'a>(
        &'a self,
        subject: &'a str,
        from: Option<usize>,
        context: &'a EvalContext<'a>,
    ) -> Result<Matches<'a>> {
        Ok(Matches {
            regex: &self.translated.regex,
            vm: self.vm_if_expensive(subject, context)?,
            subject,
            from,
            context,
        })
    }

    fn program(&self, context: &EvalContext<'_>) -> Result<&Program> {
        if let Some(program) = self.program.get() {
            return Ok(program);
        }
        let program = Program::compile(&self.translated.source, &self.translated.flags, context)?;
        Ok(self.program.get_or_init(|| program))
    }

    /// Returns a Pike VM for the text, if one search by the `regex` crate could take too long.
    fn vm_if_expensive<'a>(&'a self, subject: &'a str, context: &EvalContext<'_>) -> Result<Option<PikeVm<'a>>> {
        if subject.len() <= SHORT_TEXT_BYTES {
            return Ok(None);
        }
        let program = self.program(context)?;
        let steps_per_byte = program.instructions.len().saturating_mul(1 + program.slots / SLOTS_PER_STEP);
        let is_expensive = subject.len().saturating_mul(steps_per_byte) > UNINTERRUPTED_STEPS_MAX;
        Ok(is_expensive.then(|| PikeVm::new(program, subject)))
    }
}

/// An iterator over non-overlapping matches. As in PostgreSQL, and unlike in the `regex` crate, an empty match may
/// directly follow another match.
pub(super) struct Matches<'a> {
    regex: &'a regex::Regex,
    vm: Option<PikeVm<'a>>,
    subject: &'a str,
    from: Option<usize>,
    context: &'a EvalContext<'a>,
}

impl Matches<'_> {
    fn search(&mut self, from: usize) -> Result<Option<Groups>> {
        self.context.check_cancel()?;
        let Some(vm) = &mut self.vm else {
            let found = self.regex.captures_at(self.subject, from);
            return Ok(found.map(|groups| groups.iter().map(|group| Some(group?.range())).collect()));
        };
        let found = vm.search(from, 2 * self.regex.captures_len(), self.context)?;
        Ok(found.map(|slots| slots.chunks(2).map(|ends| Some(ends[0]?..ends[1]?)).collect()))
    }
}

impl Iterator for Matches<'_> {
    /// The range of the whole match, and those of its groups.
    type Item = Result<(Range<usize>, Groups)>;

    fn next(&mut self) -> Option<Self::Item> {
        let from = self.from.take()?;
        let groups = match self.search(from) {
            Ok(found) => found?,
            Err(error) => return Some(Err(error)),
        };
        let whole = groups.first()?.clone()?;
        self.from = match whole.is_empty() {
            true => self.subject[whole.end..].chars().next().map(|next| whole.end + next.len_utf8()),
            false => Some(whole.end),
        };
        Some(Ok((whole, groups)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::func::testing::with_context;

    #[test]
    fn regular_expressions_are_translated() {
        let is_match = |pattern: &str, flags: &str, subject: &str| {
            with_context(|context| Pattern::compile(pattern, flags).unwrap().is_match(subject, context)).unwrap()
        };
        let refusal = |pattern: &str, flags: &str| Pattern::compile(pattern, flags).unwrap_err().state.to_string();
        assert!(is_match("^(pool)$", "", "pool"));
        assert!(is_match(r"\mfoo\M", "", "a foo b"));
        assert!(is_match("[]a]", "", "]"));
        assert!(is_match("[[:digit:]]+", "", "12"));
        assert!(is_match("^pg_toast", "", "pg_toast_1"));
        assert!(is_match("^a+?b??(?:c)?$", "", "aac"));
        assert!(is_match("(?in)^B", "", "a\nb"));
        assert!(is_match("[[:<:]]foo[[:>:]]", "", "a foo b"));
        assert!(is_match("a.b", "q", "a.b") && !is_match("a.b", "q", "axb"));
        assert_eq!(refusal("(", ""), "2201B");
        assert_eq!(refusal(r"(a)\1", ""), "0A000");
        assert_eq!(refusal("a(?=b)", ""), "0A000");
        assert_eq!(refusal("a**", ""), "2201B");
        assert_eq!(refusal("a{2,é}", ""), "2201B");
        assert_eq!(refusal("a", "z"), "22023");
        assert_eq!(refusal(&r"\w".repeat(5_000), ""), "2201B");
        assert_eq!(refusal(&"a".repeat(2 << 20), ""), "2201B");
    }

    /// Checks that the Pike VM finds the same matches and groups as the `regex` crate.
    fn assert_same_matches(source: &str, flags: &str, subjects: &[&str]) {
        let pattern = Pattern::compile(source, flags).unwrap_or_else(|error| panic!("{source}: {error}"));
        with_context(|context| {
            for subject in subjects {
                let all = |vm| {
                    let matches = Matches { regex: &pattern.translated.regex, vm, subject, from: Some(0), context };
                    matches.collect::<Result<Vec<_>>>().unwrap()
                };
                let vm = PikeVm::new(pattern.program(context).unwrap(), subject);
                assert_eq!(all(Some(vm)), all(None), "{source:?} with flags {flags:?} in {subject:?}");
            }
        });
    }

    #[test]
    fn both_searches_agree_on_the_syntax() {
        let patterns = [
            "",
            "foo|foobar|",
            r"\mfoo\M|\ya\Y",
            r"^\s*(\w+)\W(\d{2,4})?$",
            r"\A.|.\Z",
            "[]a]+[^]b][[:digit:]x-z]",
            r"[\]\\&~[]+",
            r"\x41\u00e9\x{42}?\pL\p{Greek}.\.",
            "a(?i)b|é(?-i:É)",
            "(?P<first>a+?)(?<second>b*)(c){0}",
            "^(?U:a*)(a+)(?U:b*?)",
            "a {1, 2} # comment ( \n b ?",
            "(a|ab)(c|bcd)(d*)",
            "(?:){3}x{2,}?",
        ];
        let subjects = ["", "foobar foo ab", " été 2024", "aab\naaabcd\nxxx", "]ac7 \\&[", "AéBzαβ.", "aB ÉÉ éé"];
        for flags in ["", "i", "n", "x"] {
            let valid = patterns.iter().filter(|pattern| flags == "x" || !pattern.contains('#'));
            valid.for_each(|pattern| assert_same_matches(pattern, flags, &subjects));
        }
    }

    #[test]
    fn both_searches_agree_on_nested_repetitions() {
        let quantifiers = ["", "*", "+?", "?", "*?", "{2}", "{1,2}"];
        for body in ["a", "a|b", "|a", "a|", "(a)|(b)"] {
            for inner in quantifiers {
                for outer in quantifiers {
                    let pattern = format!("(({body}){inner}b?){outer}(a|$)");
                    assert_same_matches(&pattern, "", &["", "aaa", "abab", "bbaacab"]);
                }
            }
        }
    }
}
