//! Parses PostgreSQL's advanced regular expressions and their flags into a tree.

use super::class::{CharSet, Class, class_by_letter, class_by_name, is_space};
use super::posix::{Flavor, character_by_name, to_advanced};
use crate::error::{Result, SqlError, SqlState};
use crate::func::letters::{Letters, lowercase_char, uppercase_char};

/// Maximum length of a pattern.
const PATTERN_BYTES_MAX: usize = 1 << 20;
/// Maximum bracket expressions and class escapes in a pattern.
const CLASSES_MAX: usize = 4_096;
/// Maximum Unicode properties in a pattern, each of which is compiled separately.
const PROPERTIES_MAX: usize = 32;
/// Maximum nesting of parentheses.
const DEPTH_MAX: usize = 100;
/// Maximum bound of a repetition.
const REPETITIONS_MAX: usize = 100_000;

/// Whether the longest or the shortest possible match is preferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Preference {
    Longest,
    Shortest,
}

/// A part of a pattern that matches one character.
#[derive(Clone, Copy, Debug)]
pub(super) enum Atom {
    /// Either of two characters, which differ if case is ignored.
    Char(char, char),
    Any,
    AnyButNewline,
    /// A member of the set with this index.
    Set(usize),
}

/// A part of a pattern that matches a position.
#[derive(Clone, Copy, Debug)]
pub(super) enum Constraint {
    TextStart,
    TextEnd,
    LineStart,
    LineEnd,
    WordStart,
    WordEnd,
    WordBoundary,
    NoWordBoundary,
    /// The lookahead or lookbehind with this index.
    Lookaround(usize),
}

#[derive(Debug)]
pub(super) enum Node {
    Atom(Atom),
    Constraint(Constraint),
    /// The capturing group with this number, counted from 1.
    Group(usize),
    BackReference(usize),
    Sequence(Vec<Node>),
    Alternatives(Vec<Node>),
    Repetition(Box<Repetition>),
}

#[derive(Debug)]
pub(super) struct Repetition {
    pub(super) body: Node,
    pub(super) least: usize,
    pub(super) most: Option<usize>,
    /// `None` for an exact count, which has the preference of its body.
    pub(super) preference: Option<Preference>,
}

#[derive(Debug)]
pub(super) struct Lookaround {
    pub(super) body: Node,
    pub(super) is_behind: bool,
    pub(super) is_negated: bool,
}

/// The parts of a pattern that its nodes refer to by number.
#[derive(Debug, Default)]
pub(super) struct Tables {
    /// The body of each group, or `None` while it is being parsed.
    pub(super) groups: Vec<Option<Node>>,
    pub(super) sets: Vec<CharSet>,
    /// An inner lookaround comes before the one that contains it.
    pub(super) lookarounds: Vec<Lookaround>,
    pub(super) ignore_case: bool,
    pub(super) letters: Letters,
}

impl Tables {
    /// Returns a character in lower and upper case if case is ignored, and otherwise twice as it is.
    pub(super) fn cases(&self, c: char) -> (char, char) {
        if self.ignore_case && self.letters.knows(c) { (lowercase_char(c), uppercase_char(c)) } else { (c, c) }
    }
}

fn invalid_regex_error(reason: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_REGULAR_EXPRESSION, format!("invalid regular expression: {reason}"))
}

pub(super) fn too_complex_error() -> SqlError {
    invalid_regex_error("regular expression is too complex")
}

fn invalid_escape_error() -> SqlError {
    invalid_regex_error("invalid escape \\ sequence")
}

/// Parses a pattern with PostgreSQL's flags (`i`, `c`, `n`, `s`, `x` and so on). The caller handles `g`.
pub(super) fn parse(pattern: &str, flags: &str, letters: Letters) -> Result<(Node, Tables)> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(too_complex_error());
    }
    let mut parser = Parser { rest: pattern, tables: Tables { letters, ..Tables::default() }, ..Parser::default() };
    for flag in flags.chars().filter(|flag| *flag != 'g') {
        // Outside the pattern, PostgreSQL takes `e` for `b`.
        if !parser.apply_flag(if flag == 'e' { 'b' } else { flag }) {
            let message = format!("invalid regular expression option: \"{flag}\"");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
    }
    parser.parse_prefixes()?;
    let translated = parser.flavor.filter(|_| !parser.is_literal).map(|flavor| to_advanced(parser.rest, flavor));
    parser.rest = translated.as_deref().unwrap_or(parser.rest);
    let root = match parser.is_literal {
        true => Node::Sequence(parser.rest.chars().map(|c| parser.literal(c as u32)).collect()),
        false => parser.alternatives(0)?,
    };
    if !parser.is_literal && !parser.rest.is_empty() {
        return Err(invalid_regex_error("parentheses () not balanced"));
    }
    Ok((root, parser.tables))
}

#[derive(Default)]
struct Parser<'a> {
    rest: &'a str,
    tables: Tables,
    is_literal: bool,
    /// `None` for an advanced regular expression.
    flavor: Option<Flavor>,
    /// True if whitespace and comments are ignored.
    is_expanded: bool,
    /// True if a dot and a negated set do not match a line break.
    stops_at_newline: bool,
    /// True if `^` and `$` also match next to a line break.
    anchors_at_newline: bool,
    in_lookaround: bool,
    /// The number of Unicode properties so far.
    properties: usize,
}

/// One item of a bracket expression.
enum Member {
    Char(u32),
    Class(Class),
}

impl Parser<'_> {
    /// Applies a flag. Returns false if there is no such flag.
    fn apply_flag(&mut self, flag: char) -> bool {
        match flag {
            'i' | 'c' => self.tables.ignore_case = flag == 'i',
            'n' | 'm' | 's' | 'p' | 'w' => {
                self.stops_at_newline = matches!(flag, 'n' | 'm' | 'p');
                self.anchors_at_newline = matches!(flag, 'n' | 'm' | 'w');
            }
            'x' | 't' => self.is_expanded = flag == 'x',
            'q' => self.is_literal = true,
            'b' => (self.flavor, self.is_literal) = (Some(Flavor::Basic), false),
            'e' => (self.flavor, self.is_literal) = (Some(Flavor::Extended), false),
            _ => return false,
        }
        true
    }

    /// Parses `***=`, `***:` and embedded flags such as `(?i)`, which only the start of a pattern can have.
    fn parse_prefixes(&mut self) -> Result<()> {
        self.is_literal = self.is_literal || self.eat("***=");
        if self.is_literal {
            return Ok(());
        }
        if self.eat("***:") {
            self.flavor = None;
        }
        let Some(rest) =
            self.rest.strip_prefix("(?").filter(|rest| rest.starts_with(char::is_alphabetic) && self.flavor.is_none())
        else {
            return Ok(());
        };
        let invalid = || invalid_regex_error("invalid embedded option");
        let (flags, rest) = rest.split_once(')').ok_or_else(invalid)?;
        self.rest = rest;
        flags.chars().try_for_each(|flag| if self.apply_flag(flag) { Ok(()) } else { Err(invalid()) })
    }

    fn eat(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).inspect(|rest| self.rest = rest).is_some()
    }

    fn next_char(&mut self) -> Option<char> {
        self.rest.chars().next().inspect(|c| self.rest = &self.rest[c.len_utf8()..])
    }

    /// Skips comments, and whitespace if the syntax is expanded.
    fn skip_ignored(&mut self) {
        loop {
            if self.is_expanded {
                self.rest = self.rest.trim_start_matches(is_space);
            }
            let end = match () {
                () if self.eat("(?#") => ')',
                () if self.is_expanded && self.eat("#") => '\n',
                () => return,
            };
            self.rest = self.rest.split_once(end).map_or("", |(_, rest)| rest);
        }
    }

    /// Consumes up to `digits_max` digits, and returns their value if there are at least `digits_min`.
    fn number(&mut self, radix: u32, digits_min: usize, digits_max: usize) -> Option<u32> {
        let length = self.rest.chars().take(digits_max).take_while(|c| c.is_digit(radix)).count();
        let (digits, rest) = self.rest.split_at(length);
        self.rest = rest;
        (length >= digits_min).then(|| u32::from_str_radix(digits, radix).unwrap_or(u32::MAX))
    }

    fn alternatives(&mut self, depth: usize) -> Result<Node> {
        if depth > DEPTH_MAX {
            return Err(too_complex_error());
        }
        let (mut branches, mut branch) = (Vec::new(), Vec::new());
        loop {
            self.skip_ignored();
            if self.eat("|") {
                branches.push(Node::Sequence(std::mem::take(&mut branch)));
            } else if self.rest.is_empty() || self.rest.starts_with(')') {
                break;
            } else {
                let node = self.atom(depth)?;
                branch.push(if matches!(node, Node::Constraint(_)) { node } else { self.quantified(node)? });
            }
        }
        if branches.is_empty() {
            return Ok(Node::Sequence(branch));
        }
        branches.push(Node::Sequence(branch));
        Ok(Node::Alternatives(branches))
    }

    /// Returns whether a bound comes next. A brace that no digit follows is an ordinary character.
    fn at_bound(&self) -> bool {
        let inside =
            self.rest.strip_prefix('{').map(|rest| rest.trim_start_matches(|c| self.is_expanded && is_space(c)));
        inside.is_some_and(|inside| inside.starts_with(|c: char| c.is_ascii_digit()))
    }

    fn count(&mut self) -> Option<usize> {
        self.skip_ignored();
        let count = self.number(10, 1, usize::MAX);
        self.skip_ignored();
        count.map(|count| count as usize)
    }

    /// Applies the quantifier that follows an atom, if there is one.
    fn quantified(&mut self, body: Node) -> Result<Node> {
        self.skip_ignored();
        let (least, most, is_exact) = match () {
            () if self.eat("*") => (0, None, false),
            () if self.eat("+") => (1, None, false),
            () if self.eat("?") => (0, Some(1), false),
            () if self.at_bound() && self.eat("{") => {
                let least = self.count().unwrap_or_default();
                let bounds = if self.eat(",") { (least, self.count(), false) } else { (least, Some(least), true) };
                if self.rest.is_empty() {
                    return Err(invalid_regex_error("braces {} not balanced"));
                }
                if !self.eat("}") || !(least..=REPETITIONS_MAX).contains(&bounds.1.unwrap_or(least)) {
                    return Err(invalid_regex_error("invalid repetition count(s)"));
                }
                bounds
            }
            () => return Ok(body),
        };
        let preference = if self.eat("?") { Preference::Shortest } else { Preference::Longest };
        Ok(Node::Repetition(Box::new(Repetition { body, least, most, preference: (!is_exact).then_some(preference) })))
    }

    fn atom(&mut self, depth: usize) -> Result<Node> {
        if self.rest.starts_with(['*', '+', '?']) || self.at_bound() {
            return Err(invalid_regex_error("quantifier operand invalid"));
        }
        let by_line = self.anchors_at_newline;
        Ok(match self.next_char().unwrap_or_default() {
            '(' => self.parenthesized(depth + 1)?,
            '[' if self.eat("[:<:]]") => Node::Constraint(Constraint::WordStart),
            '[' if self.eat("[:>:]]") => Node::Constraint(Constraint::WordEnd),
            '[' => self.bracket_expression()?,
            '\\' => self.escape()?,
            '.' => Node::Atom(if self.stops_at_newline { Atom::AnyButNewline } else { Atom::Any }),
            '^' => Node::Constraint(if by_line { Constraint::LineStart } else { Constraint::TextStart }),
            '$' => Node::Constraint(if by_line { Constraint::LineEnd } else { Constraint::TextEnd }),
            c => self.literal(c as u32),
        })
    }

    fn literal(&self, code: u32) -> Node {
        // No text contains NUL, so it stands for a code that is no character.
        let (lower, upper) = self.tables.cases(char::from_u32(code).unwrap_or_default());
        Node::Atom(Atom::Char(lower, upper))
    }

    fn parenthesized(&mut self, depth: usize) -> Result<Node> {
        let lookaround = ["?=", "?!", "?<=", "?<!"].into_iter().find(|prefix| self.eat(prefix));
        let was_in_lookaround = self.in_lookaround;
        self.in_lookaround |= lookaround.is_some();
        let is_plain = lookaround.is_none() && self.eat("?:");
        // A group's name is ignored.
        if lookaround.is_none() && !is_plain && (self.eat("?P<") || self.eat("?<")) {
            self.take_until('>').ok_or_else(|| invalid_regex_error("quantifier operand invalid"))?;
        }
        let group = (!is_plain && !self.in_lookaround).then(|| {
            self.tables.groups.push(None);
            self.tables.groups.len()
        });
        let body = self.alternatives(depth)?;
        self.in_lookaround = was_in_lookaround;
        if !self.eat(")") {
            return Err(invalid_regex_error("parentheses () not balanced"));
        }
        Ok(match (lookaround, group) {
            (Some(prefix), _) => {
                let (is_behind, is_negated) = (prefix.contains('<'), prefix.contains('!'));
                self.tables.lookarounds.push(Lookaround { body, is_behind, is_negated });
                Node::Constraint(Constraint::Lookaround(self.tables.lookarounds.len() - 1))
            }
            (None, Some(number)) => {
                self.tables.groups[number - 1] = Some(body);
                Node::Group(number)
            }
            (None, None) => body,
        })
    }

    /// Parses what follows a backslash outside brackets.
    fn escape(&mut self) -> Result<Node> {
        use Constraint::{NoWordBoundary, TextEnd, TextStart, WordBoundary, WordEnd, WordStart};
        let constraints = [
            ("A", TextStart),
            ("Z", TextEnd),
            ("z", TextEnd),
            ("m", WordStart),
            ("M", WordEnd),
            ("y", WordBoundary),
            ("Y", NoWordBoundary),
        ];
        if let Some((_, constraint)) = constraints.into_iter().find(|(letter, _)| self.eat(letter)) {
            return Ok(Node::Constraint(constraint));
        }
        if let Some(number) = self.back_reference() {
            let is_closed = self.tables.groups.get(number - 1).is_some_and(Option::is_some);
            return match is_closed && !self.in_lookaround {
                true => Ok(Node::BackReference(number)),
                false => Err(invalid_regex_error("invalid backreference number")),
            };
        }
        match self.escaped_member()? {
            Member::Char(code) => Ok(self.literal(code)),
            Member::Class(class) => self.set(Vec::new(), vec![class], false),
        }
    }

    /// Consumes a group's number. Several digits that are no group's number are an octal code instead.
    fn back_reference(&mut self) -> Option<usize> {
        let before = Some(self.rest).filter(|rest| !rest.starts_with('0'))?;
        let number = self.number(10, 1, 255)? as usize;
        if number <= self.tables.groups.len().max(9) {
            return Some(number);
        }
        self.rest = before;
        None
    }

    /// Parses an escape that stands for a character or a class.
    fn escaped_member(&mut self) -> Result<Member> {
        if self.rest.starts_with(|c: char| c.is_ascii_digit()) {
            let digits = if self.rest.starts_with(['0', '1', '2', '3']) { 3 } else { 2 };
            let code = if self.back_reference().is_some() { None } else { self.number(8, 1, digits) };
            return code.map(Member::Char).ok_or_else(invalid_escape_error);
        }
        let letter = self.next_char().ok_or_else(invalid_escape_error)?;
        let code = match letter {
            'a' => Some(0x07),
            'b' => Some(0x08),
            'B' => Some(u32::from('\\')),
            'c' => self.next_char().map(|c| c as u32 & 0x1f),
            'e' => Some(0x1b),
            'f' => Some(0x0c),
            'n' => Some(0x0a),
            'r' => Some(0x0d),
            't' => Some(0x09),
            'v' => Some(0x0b),
            'u' => self.number(16, 4, 4),
            'U' => self.number(16, 8, 8),
            'x' if self.eat("{") => self.number(16, 1, 8).filter(|_| self.eat("}")),
            'x' => self.number(16, 1, 255),
            'p' | 'P' => return self.property(letter).map(Member::Class),
            _ if letter.is_ascii_alphanumeric() => {
                return class_by_letter(letter).map(Member::Class).ok_or_else(invalid_escape_error);
            }
            _ => Some(letter as u32),
        };
        code.filter(|code| *code < 0x7fff_ffff).map(Member::Char).ok_or_else(invalid_escape_error)
    }

    /// Consumes the text up to and including `end`, and returns it without that.
    fn take_until(&mut self, end: char) -> Option<String> {
        let (text, rest) = self.rest.split_once(end)?;
        self.rest = rest;
        Some(text.to_owned())
    }

    /// Parses the name after `\p` or `\P`. PostgreSQL has no such escape, but stored constraints may use it.
    fn property(&mut self, letter: char) -> Result<Class> {
        self.properties += 1;
        if self.properties > PROPERTIES_MAX {
            return Err(too_complex_error());
        }
        let name = if self.eat("{") { self.take_until('}') } else { self.next_char().map(String::from) };
        let flags = if self.tables.ignore_case { "(?i)" } else { "" };
        let property = name.and_then(|name| regex::Regex::new(&format!("{flags}\\{letter}{{{name}}}")).ok());
        property.map(Class::Property).ok_or_else(invalid_escape_error)
    }

    fn set(&mut self, ranges: Vec<(u32, u32)>, classes: Vec<Class>, negated: bool) -> Result<Node> {
        if self.tables.sets.len() >= CLASSES_MAX || classes.len() > 64 {
            return Err(too_complex_error());
        }
        self.tables.sets.push(CharSet::new(ranges, classes, negated, self.tables.ignore_case, self.tables.letters));
        Ok(Node::Atom(Atom::Set(self.tables.sets.len() - 1)))
    }

    fn bracket_expression(&mut self) -> Result<Node> {
        let invalid_range = || invalid_regex_error("invalid character range");
        let (negated, mut ranges, mut classes) = (self.eat("^"), Vec::new(), Vec::new());
        // A closing bracket in the first place is an ordinary character.
        while (ranges.is_empty() && classes.is_empty()) || !self.eat("]") {
            let is_range = |parser: &Self| parser.rest.starts_with('-') && !parser.rest.starts_with("-]");
            if is_range(self) && !(ranges.is_empty() && classes.is_empty()) {
                return Err(invalid_range());
            }
            match self.bracket_member()? {
                Member::Class(class) => classes.push(class),
                Member::Char(first) if is_range(self) && self.eat("-") => match self.bracket_member()? {
                    Member::Char(last) if first <= last => ranges.push((first, last)),
                    _ => return Err(invalid_range()),
                },
                Member::Char(code) => ranges.push((code, code)),
            }
        }
        if negated && self.stops_at_newline {
            ranges.push((0x0a, 0x0a));
        }
        self.set(ranges, classes, negated)
    }

    fn bracket_member(&mut self) -> Result<Member> {
        let unbalanced = || invalid_regex_error("brackets [] not balanced");
        let Some((_, end)) = [("[:", ":]"), ("[.", ".]"), ("[=", "=]")].into_iter().find(|it| self.eat(it.0)) else {
            return match self.next_char().ok_or_else(unbalanced)? {
                '\\' => self.escaped_member(),
                c => Ok(Member::Char(c as u32)),
            };
        };
        let (name, rest) = self.rest.split_once(end).ok_or_else(unbalanced)?;
        self.rest = rest;
        match name.parse::<char>() {
            _ if end == ":]" => class_by_name(name, self.tables.ignore_case)
                .map(Member::Class)
                .ok_or_else(|| invalid_regex_error("invalid character class")),
            Ok(c) => Ok(Member::Char(c as u32)),
            Err(_) => character_by_name(name)
                .map(Member::Char)
                .ok_or_else(|| invalid_regex_error("invalid collating element")),
        }
    }
}
