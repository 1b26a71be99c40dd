//! File name patterns with the syntax of `.gitignore`.
//!
//! `*`, `?` and `[a-z]` match within a name, and `**` matches any number of folders. A pattern with a slash before its
//! end is anchored; any other matches at every depth. A trailing slash matches only folders, a leading `!` negates, and
//! the last pattern that matches decides. Matching takes at most the product of the two lengths, whatever the pattern.
//! Both sides are compared in NFC, since keyboards compose accents and some file systems do not.

use unicode_normalization::UnicodeNormalization as _;

use super::names::FileName;

/// The most patterns in one request.
pub const PATTERNS_MAX: usize = 256;
/// The maximum length of a pattern.
pub const PATTERN_BYTES_MAX: usize = 4_096;

/// Why a pattern is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PatternError {
    #[error("a pattern is empty")]
    Empty,
    #[error("the pattern {0:?} has a [ without a ]; write \\[ for the character itself")]
    UnclosedClass(String),
    #[error("a pattern is longer than {PATTERN_BYTES_MAX} bytes")]
    TooLong,
    #[error("more than {PATTERNS_MAX} patterns: name folders, or use *")]
    TooMany,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Token {
    Literal(char),
    AnyChar,
    AnyRun,
    Class { is_negated: bool, ranges: Vec<(char, char)> },
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Segment {
    AnyFolders,
    Name(Vec<Token>),
}

/// One parsed pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pattern {
    segments: Vec<Segment>,
    is_negated: bool,
    is_folder_only: bool,
}

/// A path in the form that patterns are matched against.
#[derive(Clone, Debug)]
pub struct MatchPath(Vec<Vec<char>>);

impl MatchPath {
    /// Converts a path. Bytes that are not UTF-8 are matched only by wildcards.
    pub fn new(path: &[FileName]) -> MatchPath {
        MatchPath(path.iter().map(|name| String::from_utf8_lossy(name.as_bytes()).nfc().collect()).collect())
    }
}

impl Pattern {
    pub fn parse(text: &str) -> Result<Pattern, PatternError> {
        if text.len() > PATTERN_BYTES_MAX {
            return Err(PatternError::TooLong);
        }
        let (is_negated, rest) = text.strip_prefix('!').map_or((false, text), |rest| (true, rest));
        let is_anchored = rest.trim_end_matches('/').contains('/');
        let mut segments = Vec::new();
        for name in rest.split('/').filter(|name| !["", "."].contains(name)) {
            segments.push(match name {
                "**" => Segment::AnyFolders,
                _ => Segment::Name(parse_name(name).ok_or_else(|| PatternError::UnclosedClass(text.into()))?),
            });
        }
        match segments.last() {
            None => return Err(PatternError::Empty),
            // `a/**` matches what is inside `a`, but not `a` itself.
            Some(Segment::AnyFolders) => segments.push(Segment::Name(vec![Token::AnyRun])),
            Some(Segment::Name(_)) => {}
        }
        if !is_anchored {
            segments.insert(0, Segment::AnyFolders);
        }
        Ok(Pattern { segments, is_negated, is_folder_only: rest.ends_with('/') })
    }

    /// Parses the patterns of a request.
    pub fn parse_all(texts: &[String]) -> Result<Vec<Pattern>, PatternError> {
        if texts.len() > PATTERNS_MAX {
            return Err(PatternError::TooMany);
        }
        texts.iter().map(|text| Pattern::parse(text)).collect()
    }

    /// Returns whether the pattern begins with `!`.
    pub fn is_negated(&self) -> bool {
        self.is_negated
    }

    /// Returns whether the pattern matches `path` without its first `skip` names.
    pub fn matches_below(&self, skip: usize, path: &MatchPath, is_folder: bool) -> bool {
        path.0.get(skip..).is_some_and(|names| self.matches_names(names, is_folder))
    }

    /// Returns whether a pattern that the user typed matches an offer's item or a folder above it. The pattern may
    /// include or omit the offer's top-level folder.
    pub fn covers(&self, path: &MatchPath, is_folder: bool) -> bool {
        (1..=path.0.len()).any(|depth| {
            let (names, is_folder) = (&path.0[..depth], is_folder || depth < path.0.len());
            self.matches_names(names, is_folder) || self.matches_names(&names[1..], is_folder)
        })
    }

    fn matches_names(&self, names: &[Vec<char>], is_folder: bool) -> bool {
        let matches_name = |segment: &Segment, name: &Vec<char>| match segment {
            Segment::Name(tokens) => matches_sequence(tokens, name, &Token::AnyRun, Token::matches),
            Segment::AnyFolders => false,
        };
        (is_folder || !self.is_folder_only)
            && matches_sequence(&self.segments, names, &Segment::AnyFolders, matches_name)
    }
}

impl Token {
    fn matches(&self, found: &char) -> bool {
        match self {
            Token::Literal(wanted) => wanted == found,
            Token::AnyChar | Token::AnyRun => true,
            Token::Class { is_negated, ranges } => {
                ranges.iter().any(|(low, high)| (low..=high).contains(&found)) != *is_negated
            }
        }
    }
}

/// Returns `None` if a character class is not closed.
fn parse_name(name: &str) -> Option<Vec<Token>> {
    let (mut chars, mut tokens) = (name.nfc().peekable(), Vec::new());
    while let Some(next) = chars.next() {
        tokens.push(match next {
            '*' => Token::AnyRun,
            '?' => Token::AnyChar,
            '\\' => Token::Literal(chars.next().unwrap_or('\\')),
            '[' => {
                let is_negated = chars.next_if(|it| ['!', '^'].contains(it)).is_some();
                let mut listed = vec![chars.next()?];
                while chars.next_if_eq(&']').is_none() {
                    listed.push(chars.next()?);
                }
                let (mut rest, mut ranges) = (&listed[..], Vec::new());
                loop {
                    let (range, after) = match rest {
                        [low, '-', high, after @ ..] => ((*low, *high), after),
                        [only, after @ ..] => ((*only, *only), after),
                        [] => break Token::Class { is_negated, ranges },
                    };
                    ranges.push(range);
                    rest = after;
                }
            }
            other => Token::Literal(other),
        });
    }
    Some(tokens)
}

/// Wildcard matching that backtracks only to the latest `star`, and so never takes exponential time.
fn matches_sequence<P: PartialEq, T>(pattern: &[P], text: &[T], star: &P, matches: impl Fn(&P, &T) -> bool) -> bool {
    let (mut in_pattern, mut in_text, mut retry) = (0, 0, None);
    while let Some(found) = text.get(in_text) {
        match (pattern.get(in_pattern), retry) {
            (Some(wanted), _) if wanted == star => {
                in_pattern += 1;
                retry = Some((in_pattern, in_text));
            }
            (Some(wanted), _) if matches(wanted, found) => (in_pattern, in_text) = (in_pattern + 1, in_text + 1),
            (_, Some((after_star, from))) => {
                (in_pattern, in_text) = (after_star, from + 1);
                retry = Some((in_pattern, in_text));
            }
            (_, None) => return false,
        }
    }
    pattern[in_pattern..].iter().all(|wanted| wanted == star)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(text: &str) -> MatchPath {
        MatchPath::new(&Vec::from_iter(text.split('/').map(FileName::from)))
    }

    #[test]
    fn patterns_match_as_in_gitignore() {
        let cases = [
            ("*.o", "a/b/c.o", true),
            ("*.o", "c.org", false),
            ("/c.o", "a/c.o", false),
            ("./c.o", "c.o", true),
            ("a/*.o", "a/b/c.o", false),
            ("a/**/c.o", "a/c.o", true),
            ("a/**/c.o", "a/b/b/c.o", true),
            ("a/**", "a", false),
            ("a/**", "a/b/c", true),
            ("build/", "build", false),
            ("img?[0-9][!x].*", "imgé1y.png", true),
            ("[]-]", "-", true),
            ("\\[1]\\*", "[1]*", true),
            ("\\!a", "!a", true),
            ("B\u{fc}ro", "Bu\u{308}ro", true),
            ("B[u\u{308}]ro", "B\u{fc}ro", true),
            ("B?ro", "Bu\u{308}ro", true),
        ];
        for (pattern, text, expected) in cases {
            let found = Pattern::parse(pattern).unwrap().matches_below(0, &path(text), false);
            assert_eq!(found, expected, "{pattern} {text}");
        }
    }

    #[test]
    fn typed_pattern_covers_a_folders_contents_with_or_without_the_top_level_name() {
        let covers = |pattern| Pattern::parse(pattern).unwrap().covers(&path("proj/src/a.rs"), false);
        assert!(["src", "src/", "/src", "proj/src", "src/*.rs", "proj/src/a.rs", "**"].into_iter().all(covers));
        assert!(!["a.rs/", "/a.rs", "sr"].into_iter().any(covers));
    }

    #[test]
    fn malformed_patterns_are_refused_and_many_stars_do_not_backtrack_exponentially() {
        assert!(["", "!", "/", "a[", "[a", "[!"].iter().all(|text| Pattern::parse(text).is_err()));
        assert_eq!(Pattern::parse_all(&vec!["a".into(); PATTERNS_MAX + 1]), Err(PatternError::TooMany));
        assert!(!Pattern::parse(&format!("{}b", "*a".repeat(100))).unwrap().covers(&path(&"a".repeat(255)), false));
    }
}
