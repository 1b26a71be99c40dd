//! Splits a document into words, numbers, addresses, paths and markup.
//!
//! Each `after_…` function returns the text after its pattern, if the text starts with that.

use super::token::{Kind, Token};

pub(super) struct Tokenizer<'a> {
    rest: &'a str,
    mode: Mode,
    /// True within `<script>` and `<style>`, whose content is blank.
    is_in_script: bool,
    /// No host starts where more bytes than this remain. Without it, `a_a_a…` would take quadratic time.
    host_limit: usize,
    /// False once a search for the end of a comment has failed, for the same reason.
    comments_end: bool,
}

/// What the next token is, after a compound token.
#[derive(Clone, Copy)]
enum Mode {
    Plain,
    HyphenatedParts,
    UrlHost { length: usize },
    UrlPath,
}

/// The kind of a token, and the text after it.
type Found<'a> = (Kind, &'a str);

fn is_digit(c: char) -> bool {
    c.is_ascii_digit()
}

/// The digits of other scripts count as letters.
fn is_letter(c: char) -> bool {
    c.is_alphabetic() || (('\u{660}'..'\u{2000}').contains(&c) && c.is_numeric())
}

fn is_alphanumeric(c: char) -> bool {
    is_digit(c) || is_letter(c)
}

fn continues_word(c: char) -> bool {
    is_alphanumeric(c) || (!c.is_ascii() && unicode_normalization::char::is_combining_mark(c))
}

fn is_ascii_alphanumeric(c: char) -> bool {
    c.is_ascii_alphanumeric()
}

fn before<'a>(text: &'a str, rest: &str) -> &'a str {
    &text[..text.len() - rest.len()]
}

fn after_some(text: &str, test: fn(char) -> bool) -> Option<&str> {
    Some(text.strip_prefix(test)?.trim_start_matches(test))
}

fn after_fraction(text: &str) -> Option<&str> {
    after_some(text.strip_prefix('.')?, is_digit)
}

fn after_exponent(text: &str) -> Option<&str> {
    let text = text.strip_prefix(['e', 'E'])?;
    after_some(text.strip_prefix(['+', '-']).unwrap_or(text), is_digit)
}

/// Reads what makes an integer part of a longer number.
fn number_suffix(text: &str) -> Option<Found<'_>> {
    let fraction = after_fraction(text);
    let version = std::iter::successors(fraction.and_then(after_fraction), |rest| after_fraction(rest)).last();
    let forms = [
        (Kind::Version, version),
        (Kind::Scientific, after_exponent(fraction.unwrap_or(text))),
        (Kind::Decimal, fraction),
    ];
    forms.into_iter().find_map(|(kind, rest)| Some((kind, rest?)))
}

fn signed_number(after_sign: &str) -> Option<Found<'_>> {
    let rest = after_some(after_sign, is_digit)?;
    Some(match number_suffix(rest) {
        Some((Kind::Version, _)) => (Kind::Blank, after_sign),
        other => other.unwrap_or((Kind::Signed, rest)),
    })
}

/// A word consists of letters and digits, but not only of digits.
fn after_word(text: &str) -> Option<&str> {
    text.strip_prefix(is_alphanumeric)?;
    after_some(text.trim_start_matches(is_digit), continues_word)
}

fn word_kind(word: &str, [ascii, other, with_digits]: [Kind; 3]) -> Kind {
    match word.contains(is_digit) {
        true => with_digits,
        false if word.is_ascii() => ascii,
        false => other,
    }
}

/// Reads labels separated by `.`, `-` or `_`. Returns the text after the longest host among them, and after all.
fn scan_labels(text: &str) -> (Option<&str>, &str) {
    let (mut host, mut rest) = (None, text.trim_start_matches(is_ascii_alphanumeric));
    while let Some(label) = rest.strip_prefix(['.', '-', '_'])
        && let Some(after) = after_some(label, is_ascii_alphanumeric)
    {
        let label = before(label, after);
        if rest.starts_with('.') && label.len() >= 2 && !label.contains(is_digit) {
            host = Some(after.strip_prefix(':').and_then(|port| after_some(port, is_digit)).unwrap_or(after));
        }
        rest = after;
    }
    (host, rest)
}

fn may_start_host(text: &str) -> bool {
    text.starts_with(is_ascii_alphanumeric) && after_some(text, is_digit).and_then(after_exponent).is_none()
}

fn after_email_domain(text: &str) -> Option<&str> {
    scan_labels(text.strip_prefix('@').filter(|host| may_start_host(host))?).0
}

fn after_url_path(text: &str) -> Option<&str> {
    after_some(text.strip_prefix('/')?, |c| c.is_ascii_graphic() && !"\"<>\\^`{|}".contains(c))
}

/// What the last characters of a file's path were.
#[derive(Clone, Copy, PartialEq)]
enum PathState {
    Name,
    Slash,
    Tilde,
    LeadingDot,
    DotAfterSlash,
    DotInName,
    TwoDots,
}

/// Returns the text after the longest continuation of a path.
fn after_path(text: &str, mut state: PathState) -> Option<&str> {
    use PathState::{DotAfterSlash, DotInName, LeadingDot, Name, Slash, Tilde, TwoDots};
    let (mut chars, mut longest) = (text.chars(), None);
    loop {
        state = match (state, chars.next()) {
            (Name, Some('-')) => Name,
            (Name | Slash | Tilde | DotAfterSlash | DotInName, Some('a'..='z' | 'A'..='Z' | '0'..='9' | '_')) => Name,
            (Name | Tilde | LeadingDot | DotAfterSlash | TwoDots, Some('/')) => Slash,
            (Name, Some('.')) => DotInName,
            (Slash, Some('.')) => DotAfterSlash,
            (Slash, Some('~')) => Tilde,
            (LeadingDot | DotAfterSlash, Some('.')) => TwoDots,
            _ => return longest,
        };
        if state == Name || (state == TwoDots && chars.clone().next().is_none_or(|c| c == '/' || c.is_whitespace())) {
            longest = Some(chars.as_str());
        }
    }
}

fn after_xml_name(text: &str) -> Option<&str> {
    let rest = text.strip_prefix(|c: char| c.is_ascii_alphabetic() || c == ':' || c == '_')?;
    Some(rest.trim_start_matches(|c| is_alphanumeric(c) || ":_.-".contains(c)))
}

fn after_entity(text: &str) -> Option<&str> {
    let rest = match text.strip_prefix('#') {
        Some(number) if number.starts_with(['x', 'X']) => after_some(&number[1..], |c| c.is_ascii_hexdigit()),
        Some(number) => after_some(number, is_digit),
        None => after_xml_name(text),
    };
    rest?.strip_prefix(';')
}

/// Reads a tag's attributes and its closing bracket.
fn after_attributes(text: &str) -> Option<&str> {
    let (mut chars, mut quote) = (text.chars(), None);
    loop {
        match (quote, chars.next()?) {
            (Some(_), '\\') => _ = chars.next(),
            (Some(open), c) => quote = (c != open).then_some(open),
            (None, '>') => return Some(chars.as_str()),
            (None, c @ ('"' | '\'')) => quote = Some(c),
            (None, c) if c.is_ascii_alphanumeric() || c.is_whitespace() || "=-_#/:.&?%~".contains(c) => {}
            (None, _) => return None,
        }
    }
}

impl<'a> Tokenizer<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Tokenizer { rest: text, mode: Mode::Plain, is_in_script: false, host_limit: text.len(), comments_end: true }
    }

    fn after_tag(&mut self, text: &'a str) -> Option<&'a str> {
        if let Some(comment) = text.strip_prefix("!--").filter(|_| self.comments_end) {
            let end = comment.split_once("-->");
            self.comments_end = end.is_some();
            return Some(end?.1);
        }
        if ["!D", "!d", "?x"].iter().any(|start| text.starts_with(start)) {
            return after_attributes(&text[2..]);
        }
        let closed = text.strip_prefix('/').filter(|name| name.starts_with(|c: char| c.is_ascii_alphabetic()));
        let rest = after_xml_name(closed.unwrap_or(text))?;
        if !rest.starts_with(|c: char| c == '>' || c.is_whitespace()) {
            return rest.strip_prefix("/>");
        }
        let name = before(closed.unwrap_or(text), rest);
        if name.eq_ignore_ascii_case("script") || name.eq_ignore_ascii_case("style") {
            self.is_in_script = closed.is_none();
        }
        after_attributes(rest)
    }

    /// Reads an email address, a URL or a host.
    fn address(&mut self) -> Option<Found<'a>> {
        if self.rest.len() > self.host_limit || !may_start_host(self.rest) {
            return None;
        }
        let (host, after_labels) = scan_labels(self.rest);
        if let Some(rest) = after_email_domain(after_labels) {
            return Some((Kind::Email, rest));
        }
        self.host_limit = after_labels.len();
        let Some(rest) = after_url_path(host?) else { return Some((Kind::Host, host?)) };
        self.mode = Mode::UrlHost { length: before(self.rest, host?).len() };
        Some((Kind::Url, rest))
    }

    /// Reads a token that starts with a letter or a digit, and is no address.
    fn word_or_number(&mut self) -> Found<'a> {
        let text = self.rest;
        if let Some(number) = after_some(text, is_digit).and_then(number_suffix) {
            return number;
        }
        let (kind, rest) = match after_word(text) {
            Some(rest) => (word_kind(before(text, rest), [Kind::AsciiWord, Kind::Word, Kind::NumWord]), rest),
            None => (Kind::Unsigned, text.trim_start_matches(is_digit)),
        };
        let longer = match (kind, rest.chars().next()) {
            (Kind::NumWord, Some('@')) => after_email_domain(rest).map(|rest| (Kind::Email, rest)),
            (Kind::AsciiWord, Some(':')) => rest.strip_prefix("://").map(|rest| (Kind::Protocol, rest)),
            (Kind::AsciiWord | Kind::NumWord, Some('.' | '/')) | (Kind::Unsigned, Some('/')) => {
                after_path(rest, PathState::Name).map(|rest| (Kind::File, rest))
            }
            (Kind::AsciiWord | Kind::Word | Kind::NumWord, Some('-')) => self.hyphenated(rest),
            _ => None,
        };
        longer.unwrap_or((kind, rest))
    }

    fn hyphenated(&mut self, after_first: &'a str) -> Option<Found<'a>> {
        let rest =
            std::iter::successors(Some(after_first), |rest| after_word(rest.strip_prefix('-')?)).skip(1).last()?;
        self.mode = Mode::HyphenatedParts;
        Some((word_kind(before(self.rest, rest), [Kind::AsciiHyphenated, Kind::Hyphenated, Kind::NumHyphenated]), rest))
    }

    fn hyphenated_part(&mut self) -> Option<Found<'a>> {
        let found = match after_word(self.rest) {
            Some(rest) => (word_kind(before(self.rest, rest), [Kind::AsciiPart, Kind::Part, Kind::NumPart]), rest),
            None => (Kind::Blank, self.rest.strip_prefix('-').filter(|rest| rest.starts_with(continues_word))?),
        };
        self.mode = Mode::HyphenatedParts;
        Some(found)
    }

    fn plain(&mut self) -> Option<Found<'a>> {
        let first = self.rest.chars().next()?;
        let rest = &self.rest[first.len_utf8()..];
        let file = |state| after_path(rest, state).map(|rest| (Kind::File, rest));
        let found = match first {
            '<' => self.after_tag(rest).map(|rest| (Kind::Tag, rest)),
            _ if self.is_in_script => None,
            '-' | '+' => signed_number(rest),
            '&' => after_entity(rest).map(|rest| (Kind::Entity, rest)),
            '~' => file(PathState::Tilde),
            '/' => file(PathState::Slash),
            '.' => file(PathState::LeadingDot),
            c => is_alphanumeric(c).then(|| self.address().unwrap_or_else(|| self.word_or_number())),
        };
        let is_blank = |c: char| c != '<' && (self.is_in_script || !(is_alphanumeric(c) || "-+&/".contains(c)));
        found.or_else(|| Some((Kind::Blank, rest.trim_start_matches(is_blank))))
    }
}

impl<'a> Iterator for Tokenizer<'a> {
    type Item = Token<'a>;

    fn next(&mut self) -> Option<Token<'a>> {
        let (kind, rest) = match std::mem::replace(&mut self.mode, Mode::Plain) {
            Mode::Plain => self.plain()?,
            Mode::HyphenatedParts => self.hyphenated_part().or_else(|| self.plain())?,
            Mode::UrlHost { length } => {
                self.mode = Mode::UrlPath;
                (Kind::Host, &self.rest[length..])
            }
            Mode::UrlPath => (Kind::UrlPath, after_url_path(self.rest)?),
        };
        let text = before(self.rest, rest);
        if !kind.is_compound() {
            self.rest = rest;
        }
        Some(Token { kind, text })
    }
}
