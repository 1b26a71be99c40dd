//! Sets of characters: bracket expressions and the named classes, as PostgreSQL has them in the locale `C.UTF-8`.

use std::sync::LazyLock;

use regex::Regex;

use crate::func::letters::{Letters, lowercase_char, uppercase_char};

static DECIMAL_DIGIT: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\p{Nd}").expect("the pattern is valid"));
static ASSIGNED: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\p{Assigned}").expect("the pattern is valid"));

#[derive(Debug)]
pub(super) enum Class {
    Named(fn(char) -> bool),
    /// A class that is the same in all collations.
    Fixed(fn(char) -> bool),
    /// A Unicode property, such as `\p{L}`.
    Property(Regex),
}

impl Class {
    fn contains(&self, c: char, letters: Letters) -> bool {
        match self {
            // The last code point is unassigned, and so in no class.
            Class::Named(test) if !letters.knows(c) => test(char::MAX),
            Class::Named(test) if letters.is_icu() && c.is_numeric() && has_property(&DECIMAL_DIGIT, c) => test('0'),
            Class::Named(test) | Class::Fixed(test) => test(c),
            Class::Property(property) => has_property(property, c),
        }
    }
}

fn has_property(property: &Regex, c: char) -> bool {
    property.is_match(c.encode_utf8(&mut [0; 4]))
}

/// Only `0` to `9` are digits. The digits of other scripts count as letters.
fn is_letter(c: char) -> bool {
    c.is_alphabetic() || (!c.is_ascii() && c.is_numeric() && has_property(&DECIMAL_DIGIT, c))
}

pub(super) fn is_word(c: char) -> bool {
    c.is_ascii_digit() || c == '_' || is_letter(c)
}

/// No-break spaces are not spaces.
pub(super) fn is_space(c: char) -> bool {
    c.is_whitespace() && !matches!(c, '\u{85}' | '\u{a0}' | '\u{2007}' | '\u{202f}')
}

fn is_printable(c: char) -> bool {
    !c.is_control() && !matches!(c, '\u{2028}' | '\u{2029}') && (c.is_ascii() || has_property(&ASSIGNED, c))
}

pub(super) fn class_by_name(name: &str, ignore_case: bool) -> Option<Class> {
    Some(Class::Named(match name {
        "alpha" => is_letter,
        "upper" | "lower" if ignore_case => is_letter,
        "upper" => |c: char| c.is_uppercase() || lowercase_char(c) != c,
        "lower" => |c: char| c.is_lowercase() || uppercase_char(c) != c,
        "alnum" => |c| c != '_' && is_word(c),
        "word" => is_word,
        "digit" => |c: char| c.is_ascii_digit(),
        "xdigit" => return Some(Class::Fixed(|c| c.is_ascii_hexdigit())),
        "ascii" => return Some(Class::Fixed(|c| c.is_ascii())),
        "space" => is_space,
        "blank" => |c| matches!(c, ' ' | '\t'),
        "cntrl" => char::is_control,
        "print" => is_printable,
        "graph" => |c| is_printable(c) && !is_space(c),
        "punct" => |c| is_printable(c) && !is_space(c) && (c == '_' || !is_word(c)),
        _ => return None,
    }))
}

/// Returns the class of an escape such as `\d`.
pub(super) fn class_by_letter(letter: char) -> Option<Class> {
    Some(Class::Named(match letter {
        'd' => |c: char| c.is_ascii_digit(),
        'D' => |c: char| !c.is_ascii_digit(),
        's' => is_space,
        'S' => |c| !is_space(c),
        'w' => is_word,
        'W' => |c| !is_word(c),
        _ => return None,
    }))
}

#[derive(Debug)]
pub(super) struct CharSet {
    /// Sorted ranges of code points that do not overlap.
    ranges: Vec<(u32, u32)>,
    classes: Vec<Class>,
    negated: bool,
    ignore_case: bool,
    letters: Letters,
    /// The ASCII members, one bit each.
    pub(super) ascii: u128,
}

impl CharSet {
    pub(super) fn new(
        mut ranges: Vec<(u32, u32)>,
        classes: Vec<Class>,
        negated: bool,
        ignore_case: bool,
        letters: Letters,
    ) -> CharSet {
        ranges.sort_unstable();
        ranges.dedup_by(|next, kept| {
            let overlaps = next.0 <= kept.1;
            kept.1 = if overlaps { kept.1.max(next.1) } else { kept.1 };
            overlaps
        });
        let set = CharSet { ranges, classes, negated, ignore_case, letters, ascii: 0 };
        let ascii = (0..128u8).filter(|byte| set.test(char::from(*byte))).fold(0, |bits, byte| bits | 1 << byte);
        CharSet { ascii, ..set }
    }

    pub(super) fn contains(&self, c: char) -> bool {
        if c.is_ascii() { self.ascii >> c as u32 & 1 == 1 } else { self.test(c) }
    }

    fn test(&self, c: char) -> bool {
        let in_ranges = |c: char| {
            let at = self.ranges.partition_point(|range| range.1 < c as u32);
            self.ranges.get(at).is_some_and(|range| range.0 <= c as u32)
        };
        let in_other_case = || {
            self.ignore_case && self.letters.knows(c) && (in_ranges(lowercase_char(c)) || in_ranges(uppercase_char(c)))
        };
        (in_ranges(c) || in_other_case() || self.classes.iter().any(|class| class.contains(c, self.letters)))
            != self.negated
    }
}
