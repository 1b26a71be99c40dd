//! Translates PostgreSQL's regular expressions and their flags into the syntax of the `regex` crate.

use regex::{Regex, RegexBuilder};

use super::program::too_complex_error;
use crate::error::{Result, SqlError, SqlState};

/// Maximum size of a compiled regular expression.
const REGEX_BYTES_MAX: usize = 1 << 20;
/// Maximum length of a pattern. Compiling cannot be cancelled, and the size limit applies only at its end.
const PATTERN_BYTES_MAX: usize = 1 << 20;
/// Maximum character classes in a pattern. Each may expand to hundreds of Unicode ranges.
const CLASSES_MAX: usize = 4_096;

/// A pattern in the syntax of the `regex` crate.
#[derive(Debug)]
pub(super) struct Translated {
    pub(super) source: String,
    /// The letters of the crate's flags that are enabled at the start of the pattern.
    pub(super) flags: String,
    pub(super) regex: Regex,
}

fn invalid_regex_error(reason: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_REGULAR_EXPRESSION, format!("invalid regular expression: {reason}"))
}

fn count_classes(source: &str) -> usize {
    let (mut count, mut chars) = (0, source.chars());
    while let Some(c) = chars.next() {
        count +=
            usize::from(c == '[' || (c == '\\' && chars.next().is_some_and(|escaped| "dDsSwWpP".contains(escaped))));
    }
    count
}

/// Compiles a pattern with PostgreSQL's syntax and flags (`i`, `c`, `n`, `s`, `x` and so on). The caller handles `g`.
pub(super) fn translate(pattern: &str, flags: &str) -> Result<Translated> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(too_complex_error());
    }
    let mut pattern = pattern;
    let mut flags = flags.to_string();
    if let Some(rest) = pattern.strip_prefix("***:") {
        pattern = rest;
    } else if let Some(rest) = pattern.strip_prefix("***=") {
        pattern = rest;
        flags.push('q');
    }
    // A pattern may start with embedded flags, as in `(?i)abc`.
    if !flags.contains('q')
        && let Some((embedded, rest)) = pattern.strip_prefix("(?").and_then(|rest| rest.split_once(')'))
        && !embedded.is_empty()
        && embedded.bytes().all(|b| b.is_ascii_lowercase())
    {
        flags.push_str(embedded);
        pattern = rest;
    }
    let source = if flags.contains('q') { regex::escape(pattern) } else { translate_regex_syntax(pattern)? };
    if count_classes(&source) > CLASSES_MAX {
        return Err(too_complex_error());
    }
    // By default a dot and a negated class match a line break, and anchors match at the ends of the text only.
    let (mut ignore_case, mut dot_all, mut multi_line, mut extended) = (false, true, false, false);
    for flag in flags.chars() {
        match flag {
            'i' | 'c' => ignore_case = flag == 'i',
            'n' | 'm' => (dot_all, multi_line) = (false, true),
            's' => (dot_all, multi_line) = (true, false),
            'p' => (dot_all, multi_line) = (false, false),
            'w' => (dot_all, multi_line) = (true, true),
            'x' => extended = true,
            'g' | 't' | 'q' => {}
            'b' | 'e' => return Err(SqlError::unsupported(format!("the regular expression option \"{flag}\""))),
            other => {
                let message = format!("invalid regular expression option: \"{other}\"");
                return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
            }
        }
    }
    let mut builder = RegexBuilder::new(&source);
    builder.case_insensitive(ignore_case).dot_matches_new_line(dot_all).multi_line(multi_line);
    let regex =
        builder.ignore_whitespace(extended).size_limit(REGEX_BYTES_MAX).build().map_err(|error| match error {
            regex::Error::CompiledTooBig(_) => too_complex_error(),
            other => {
                let text = other.to_string();
                if text.contains("look-around") {
                    return SqlError::unsupported("lookahead or lookbehind in a regular expression");
                }
                invalid_regex_error(text.lines().last().unwrap_or("syntax error").trim().trim_start_matches("error: "))
            }
        })?;
    let flags = [('i', ignore_case), ('s', dot_all), ('m', multi_line), ('x', extended)];
    Ok(Translated { source, flags: flags.iter().filter(|(_, on)| *on).map(|(letter, _)| letter).collect(), regex })
}

/// Rewrites the escapes and bracket syntax that differ between PostgreSQL and the `regex` crate.
fn translate_regex_syntax(pattern: &str) -> Result<String> {
    let mut out = String::with_capacity(pattern.len());
    let mut chars = pattern.chars().peekable();
    let mut in_class = false;
    // True after a quantifier, which cannot itself be quantified. A following `?` makes it non-greedy.
    let mut quantified = false;
    while let Some(c) = chars.next() {
        if !in_class && matches!(c, '*' | '+' | '?' | '{') {
            if quantified {
                return Err(invalid_regex_error("quantifier operand invalid"));
            }
            out.push(c);
            if c == '{' {
                for inner in chars.by_ref() {
                    out.push(inner);
                    if inner == '}' {
                        break;
                    }
                }
            }
            if chars.peek() == Some(&'?') {
                out.extend(chars.next());
            }
            // A `?` after an opening parenthesis, as in `(?:`, is not a quantifier.
            quantified = !(c == '?' && out.ends_with("(?"));
            continue;
        }
        quantified = false;
        match c {
            '\\' => match chars.next() {
                Some('m') => out.push_str(r"\b{start}"),
                Some('M') => out.push_str(r"\b{end}"),
                Some('y') => out.push_str(r"\b"),
                Some('Y') => out.push_str(r"\B"),
                Some('Z') => out.push_str(r"\z"),
                Some('e') => out.push_str(r"\x1b"),
                Some('1'..='9') if !in_class => {
                    return Err(SqlError::unsupported("a back reference in a regular expression"));
                }
                Some(other) if other.is_ascii_alphanumeric() => out.extend(['\\', other]),
                Some(other) => out.push_str(&regex::escape(&other.to_string())),
                None => return Err(invalid_regex_error("invalid escape \\ sequence")),
            },
            '[' if !in_class => {
                // `[[:<:]]` and `[[:>:]]` match the start and end of a word.
                let rest: String = chars.clone().take(6).collect();
                if rest == "[:<:]]" || rest == "[:>:]]" {
                    out.push_str(if rest == "[:<:]]" { r"\b{start}" } else { r"\b{end}" });
                    chars.nth(5);
                    continue;
                }
                in_class = true;
                out.push('[');
                if chars.peek() == Some(&'^') {
                    out.extend(chars.next());
                }
                // A `]` at the start of a character class is a literal.
                if chars.peek() == Some(&']') {
                    chars.next();
                    out.push_str(r"\]");
                }
            }
            // POSIX classes such as `[:alpha:]` need no translation. Any other `[` inside a class is a literal.
            '[' if chars.peek() == Some(&':') => {
                out.push('[');
                while let Some(c) = chars.next() {
                    out.push(c);
                    if c == ':' && chars.peek() == Some(&']') {
                        out.extend(chars.next());
                        break;
                    }
                }
            }
            '[' | '&' | '~' if in_class => out.extend(['\\', c]),
            ']' if in_class => {
                in_class = false;
                out.push(']');
            }
            c => out.push(c),
        }
    }
    Ok(out)
}
