//! The functions and operators for LIKE, SIMILAR TO and regular expressions.

use std::ops::Range;
use std::rc::Rc;

use super::arguments::{
    bytes_arg, check_result_size, int_arg, int4_value, invalid_parameter_error, padded_arg, text_arg,
};
use super::entry::{Call, Entry};
use super::regex::{Groups, Matches, Pattern};
use crate::context::EvalContext;
use crate::datum::size_limits::SizeCounter;
use crate::datum::{Type, Value};
use crate::error::{Result, SqlError, SqlState};

/// One token of a LIKE pattern.
enum LikeToken {
    Exactly(char),
    AnyOne,
    AnyMany,
    /// A backslash at the end, which is an error only if the match reaches it.
    LoneEscape,
}

fn parse_like(pattern: &str) -> Vec<LikeToken> {
    let (mut steps, mut chars) = (Vec::new(), pattern.chars());
    while let Some(c) = chars.next() {
        steps.push(match c {
            '\\' => chars.next().map_or(LikeToken::LoneEscape, LikeToken::Exactly),
            '%' => LikeToken::AnyMany,
            '_' => LikeToken::AnyOne,
            c => LikeToken::Exactly(c),
        });
    }
    steps
}

/// Matches a LIKE pattern greedily, backtracking only to the last `%`. Takes O(text × pattern) time.
fn like(subject: &str, pattern: &str, context: &EvalContext<'_>) -> Result<bool> {
    if !pattern.bytes().any(|byte| matches!(byte, b'_' | b'\\')) {
        return Ok(has_parts_in_order(subject, pattern));
    }
    rockpool_budget::make_room(pattern.len() * size_of::<LikeToken>() + subject.len() * size_of::<char>());
    let (steps, subject) = (parse_like(pattern), Vec::from_iter(subject.chars()));
    let (mut at, mut step) = (0, 0);
    let mut back: Option<(usize, usize)> = None;
    while at < subject.len() {
        match steps.get(step) {
            Some(LikeToken::AnyMany) => {
                back = Some((at, step));
                step += 1;
            }
            Some(LikeToken::LoneEscape) => {
                let message = "LIKE pattern must not end with escape character";
                return Err(SqlError::new(SqlState::INVALID_ESCAPE_SEQUENCE, message));
            }
            Some(LikeToken::AnyOne) => (at, step) = (at + 1, step + 1),
            Some(LikeToken::Exactly(c)) if *c == subject[at] => (at, step) = (at + 1, step + 1),
            _ => match &mut back {
                Some((from, many)) => {
                    context.check_cancel()?;
                    *from += 1;
                    (at, step) = (*from, *many + 1);
                }
                None => return Ok(false),
            },
        }
    }
    Ok(steps[step..].iter().all(|step| matches!(step, LikeToken::AnyMany)))
}

/// Matches a LIKE pattern whose only special character is `%`, by substring search.
fn has_parts_in_order(subject: &str, pattern: &str) -> bool {
    let Some((prefix, rest)) = pattern.split_once('%') else { return subject == pattern };
    let (middle, suffix) = rest.rsplit_once('%').unwrap_or(("", rest));
    let Some(between) = subject.strip_prefix(prefix).and_then(|rest| rest.strip_suffix(suffix)) else { return false };
    middle.split('%').try_fold(between, |rest, part| Some(rest.split_once(part)?.1)).is_some()
}

fn matches_like(a: &[Value], call: &Call<'_>, fold: bool, wanted: bool) -> Result<Value> {
    let (subject, pattern) = (padded_arg(a, call), text_arg(&a[1]));
    let matches = match fold {
        true => like(&call.letters.lowercase(&subject), &call.letters.lowercase(pattern), call.context)?,
        false => like(&subject, pattern, call.context)?,
    };
    Ok(Value::Bool(matches == wanted))
}

/// Returns the single character of an ESCAPE string, or `None` if the string is empty.
fn escape_character(escape: &str) -> Result<Option<char>> {
    let mut chars = escape.chars();
    let first = chars.next();
    if chars.next().is_some() {
        return Err(SqlError::new(SqlState::INVALID_ESCAPE_SEQUENCE, "invalid escape string")
            .with_hint("Escape string must be empty or one character."));
    }
    Ok(first)
}

/// Rewrites `pattern ESCAPE escape` as an equivalent pattern that uses backslash as its escape.
fn like_escape(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let escape = escape_character(text_arg(&a[1]))?;
    if escape == Some('\\') {
        return Ok(a[0].clone());
    }
    let mut out = String::new();
    let mut escaped = false;
    for c in text_arg(&a[0]).chars() {
        if Some(c) == escape && !escaped {
            out.push('\\');
            escaped = true;
            continue;
        }
        if c == '\\' && !escaped {
            out.push('\\');
        }
        out.push(c);
        escaped = false;
    }
    Ok(Value::text(out))
}

/// Translates a SIMILAR TO pattern into a regular expression anchored at both ends.
fn similar_to_escape(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let escape = match a.get(1) {
        Some(escape) => escape_character(text_arg(escape))?,
        None => Some('\\'),
    };
    let mut out = String::from("^(?:");
    let (mut escaped, mut class_depth, mut class_start, mut quotes) = (false, 0usize, 0, 0usize);
    for c in text_arg(&a[0]).chars() {
        if escaped {
            match (c, quotes) {
                // The part between two escaped quotes is captured, and the part before it matches non-greedily.
                ('"', _) if class_depth > 0 => out.extend(['\\', c]),
                ('"', 0) => out.push_str("){1,1}?("),
                ('"', 1) => out.push_str("){1,1}(?:"),
                ('"', _) => {
                    let message = "SQL regular expression may not contain more than two escape-double-quote separators";
                    return Err(SqlError::new(SqlState::INVALID_USE_OF_ESCAPE_CHARACTER, message));
                }
                _ => out.extend(['\\', c]),
            }
            quotes += usize::from(c == '"' && class_depth == 0);
            escaped = false;
        } else if Some(c) == escape {
            escaped = true;
        } else if class_depth > 0 {
            if c == '\\' {
                out.push('\\');
            }
            match c {
                '[' => class_depth += 1,
                // A closing bracket in the first place is an ordinary character.
                ']' if !matches!(&out[class_start..], "" | "^") => class_depth -= 1,
                _ => {}
            }
            out.push(c);
        } else {
            match c {
                '[' => {
                    out.push(c);
                    (class_depth, class_start) = (1, out.len());
                }
                '%' => out.push_str(".*"),
                '_' => out.push('.'),
                '(' => out.push_str("(?:"),
                '\\' | '.' | '^' | '$' => out.extend(['\\', c]),
                c => out.push(c),
            }
        }
    }
    out.push_str(")$");
    Ok(Value::text(out))
}

/// Turns each byte into the character with that code.
fn latin(bytes: &Value) -> String {
    bytes_arg(bytes).iter().map(|byte| char::from(*byte)).collect()
}

fn like_escape_bytes(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let pattern = like_escape(&[Value::text(latin(&a[0])), Value::text(latin(&a[1]))], call)?;
    Ok(Value::Bytea(text_arg(&pattern).chars().map(|c| c as u8).collect()))
}

/// Implements LIKE for bytea, where `%`, `_` and backslash are the ASCII bytes.
fn like_bytes(a: &[Value], call: &Call<'_>, wanted: bool) -> Result<Value> {
    Ok(Value::Bool(like(&latin(&a[0]), &latin(&a[1]), call.context)? == wanted))
}

pub(super) fn compile(pattern: &str, flags: &str, call: &Call<'_>) -> Result<Rc<Pattern>> {
    Pattern::compile_for(call.letters, pattern, flags, call.context)
}

/// Reads an optional integer argument of a `regexp_` function, with minimum `least` and default `otherwise`.
fn optional_int_argument(a: &[Value], at: usize, name: &str, least: i64, otherwise: i64) -> Result<usize> {
    let value = a.get(at).map_or(otherwise, int_arg);
    if value < least {
        return Err(invalid_parameter_error(format!("invalid value for parameter \"{name}\": {value}")));
    }
    Ok(usize::try_from(value).unwrap_or(usize::MAX))
}

/// Reads the optional flags argument of a function that does not accept the `g` flag.
pub(super) fn flags_without_g<'a>(a: &'a [Value], at: usize, function: &str) -> Result<&'a str> {
    let flags = a.get(at).map_or("", text_arg);
    match flags.contains('g') {
        true => Err(invalid_parameter_error(format!("{function}() does not support the \"global\" option"))),
        false => Ok(flags),
    }
}

/// Returns the matches from the 1-based character position in argument `start_at`.
fn matches_from<'a>(regex: &'a Pattern, a: &'a [Value], start_at: usize, call: &Call<'a>) -> Result<Matches<'a>> {
    let subject = text_arg(&a[0]);
    let start = optional_int_argument(a, start_at, "start", 1, 1)?;
    // The end of the string is also a valid start, since an empty match can occur there.
    let mut places = subject.char_indices().map(|(at, _)| at).chain([subject.len()]);
    regex.matches(subject, places.nth(start - 1), call.context)
}

/// Returns the groups of the 1-based `nth` match.
fn nth_match(matches: Matches<'_>, nth: usize) -> Result<Option<Groups>> {
    for (before, found) in matches.enumerate() {
        let (_, groups) = found?;
        if before + 1 == nth {
            return Ok(Some(groups));
        }
    }
    Ok(None)
}

/// Returns the range of the group that `regexp_substr` or `regexp_instr` selects. Its number follows the argument
/// `flags_at`.
fn selected_range(a: &[Value], flags_at: usize, name: &str, call: &Call<'_>) -> Result<Option<Range<usize>>> {
    let regex = compile(text_arg(&a[1]), flags_without_g(a, flags_at, name)?, call)?;
    let nth = optional_int_argument(a, 3, "n", 1, 1)?;
    let group = optional_int_argument(a, flags_at + 1, "subexpr", 0, 0)?;
    // A pattern without groups counts as its own first group.
    let select = |groups: Groups| groups.get(if group == 1 && groups.len() == 1 { 0 } else { group })?.clone();
    Ok(nth_match(matches_from(&regex, a, 2, call)?, nth)?.and_then(select))
}

fn text_of_group(subject: &str, group: Option<Range<usize>>) -> Value {
    group.map_or(Value::Null, |range| Value::text(&subject[range]))
}

/// Implements `regexp_substr(text, pattern, start, n, flags, group)`.
fn regexp_substr(a: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(text_of_group(text_arg(&a[0]), selected_range(a, 4, "regexp_substr", call)?))
}

/// Implements `regexp_instr(text, pattern, start, n, end, flags, group)`.
fn regexp_instr(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let end = a.get(4).map_or(0, int_arg);
    if !(0..=1).contains(&end) {
        return Err(invalid_parameter_error(format!("invalid value for parameter \"endoption\": {end}")));
    }
    let at = selected_range(a, 5, "regexp_instr", call)?.map(|found| if end == 1 { found.end } else { found.start });
    Ok(int4_value(at.map_or(0, |at| text_arg(&a[0])[..at].chars().count() + 1)))
}

fn regexp_like(a: &[Value], call: &Call<'_>) -> Result<Value> {
    matches_regex(a, call, flags_without_g(a, 2, "regexp_like")?, true)
}

fn matches_regex(a: &[Value], call: &Call<'_>, flags: &str, wanted: bool) -> Result<Value> {
    Ok(Value::Bool(compile(text_arg(&a[1]), flags, call)?.is_match(&padded_arg(a, call), call.context)? == wanted))
}

/// Expands a replacement string, in which `\1` is a group, `\&` the whole match and `\\` a backslash.
fn expand_replacement(template: &str, subject: &str, groups: &Groups, out: &mut String) -> Result<()> {
    let group = |number: usize| groups.get(number).cloned().flatten().map_or("", |range| &subject[range]);
    let mut chars = template.chars();
    while let Some(c) = chars.next() {
        if c != '\\' {
            out.push(c);
            continue;
        }
        match chars.next() {
            Some('&') => out.push_str(group(0)),
            Some(digit @ '1'..='9') => out.push_str(group(digit as usize - '0' as usize)),
            Some('\\') => out.push('\\'),
            Some(other) => out.extend(['\\', other]),
            None => out.push('\\'),
        }
        check_result_size(out.len())?;
    }
    check_result_size(out.len())
}

fn replace(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let flags = a.get(3).map_or("", text_arg);
    let regex = compile(text_arg(&a[1]), flags, call)?;
    let which = if flags.contains('g') { None } else { Some(1) };
    replace_matches(a, regex.matches(text_arg(&a[0]), Some(0), call.context)?, which)
}

/// Implements `regexp_replace(text, pattern, replacement, start, n, flags)`. An `n` of zero replaces all matches.
fn regexp_replace_from(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let regex = compile(text_arg(&a[1]), a.get(5).map_or("", text_arg), call)?;
    let which = Some(optional_int_argument(a, 4, "n", 0, 1)?).filter(|n| *n > 0);
    replace_matches(a, matches_from(&regex, a, 3, call)?, which)
}

/// Replaces the match with the 1-based number `which`, or all matches if it is `None`.
fn replace_matches(a: &[Value], matches: Matches<'_>, which: Option<usize>) -> Result<Value> {
    let subject = text_arg(&a[0]);
    let mut out = String::with_capacity(subject.len());
    let mut last = 0;
    for (at, found) in matches.enumerate() {
        let (whole, groups) = found?;
        if which.is_some_and(|which| at + 1 < which) {
            continue;
        }
        out.push_str(&subject[last..whole.start]);
        expand_replacement(text_arg(&a[2]), subject, &groups, &mut out)?;
        last = whole.end;
        if which.is_some() {
            break;
        }
    }
    out.push_str(&subject[last..]);
    Ok(Value::text(out))
}

/// Implements `regexp_match`: returns the first match's capture groups, or the whole match if there are no groups.
fn first_match(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let regex = compile(text_arg(&a[1]), flags_without_g(a, 2, "regexp_match")?, call)?;
    let subject = text_arg(&a[0]);
    let found = nth_match(regex.matches(subject, Some(0), call.context)?, 1)?;
    found.map_or(Ok(Value::Null), |groups| groups_to_array(subject, groups))
}

fn groups_to_array(subject: &str, groups: Groups) -> Result<Value> {
    let skip = usize::from(groups.len() > 1);
    let texts = groups.into_iter().skip(skip).map(|group| text_of_group(subject, group));
    Ok(Value::array(Type::Text, SizeCounter::collect_within_limit(texts)?))
}

fn all_matches(a: &[Value], call: &Call<'_>) -> Result<super::entry::Rows> {
    let (subject, flags) = (text_arg(&a[0]), a.get(2).map_or("", text_arg));
    let regex = compile(text_arg(&a[1]), flags, call)?;
    let limit = if flags.contains('g') { usize::MAX } else { 1 };
    let mut size = SizeCounter::default();
    let found = regex.matches(subject, Some(0), call.context)?.take(limit);
    let found: Vec<Value> =
        found.map(|found| size.count_element(groups_to_array(subject, found?.1)?)).collect::<Result<_>>()?;
    Ok(Box::new(found.into_iter().map(Ok)))
}

fn count(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let regex = compile(text_arg(&a[1]), flags_without_g(a, 3, "regexp_count")?, call)?;
    matches_from(&regex, a, 2, call)?.try_fold(0, |count, found| found.map(|_| count + 1)).map(int4_value)
}

/// Splits a string at the matches of a regular expression.
pub(super) fn split_by_regex(subject: &str, regex: &Pattern, context: &EvalContext<'_>) -> Result<Vec<Value>> {
    let (mut parts, mut size) = (Vec::new(), SizeCounter::default());
    let mut last = 0;
    for found in regex.matches(subject, Some(0), context)? {
        let (found, _) = found?;
        // An empty match at either end of the string, or directly after another match, does not split.
        if found.start == subject.len() && found.is_empty() || found.end == last {
            continue;
        }
        parts.push(size.count_element(Value::text(&subject[last..found.start]))?);
        last = found.end;
    }
    parts.push(Value::text(&subject[last..]));
    Ok(parts)
}

fn split_array(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let flags = flags_without_g(a, 2, "regexp_split_to_array")?;
    Ok(Value::array(
        Type::Text,
        split_by_regex(text_arg(&a[0]), &*compile(text_arg(&a[1]), flags, call)?, call.context)?,
    ))
}

/// Implements `substring(text FROM pattern)`: returns the first capture group, or the whole match.
fn substring_regex(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let (subject, regex) = (text_arg(&a[0]), compile(text_arg(&a[1]), "", call)?);
    let found = nth_match(regex.matches(subject, Some(0), call.context)?, 1)?;
    Ok(text_of_group(subject, found.and_then(|groups| groups[usize::from(groups.len() > 1)].clone())))
}

/// Implements `substring(text SIMILAR pattern ESCAPE character)`: returns the part between the escaped quotes, or the
/// whole match.
fn substring_similar(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let pattern = similar_to_escape(&a[1..], call)?;
    substring_regex(&[a[0].clone(), pattern], call)
}

pub(super) const FUNCTIONS: &[Entry] = &[
    Entry::scalar("like", "text text", "bool", |a, call| matches_like(a, call, false, true)),
    Entry::scalar("like_escape", "text text", "text", like_escape),
    Entry::scalar("similar_to_escape", "text", "text", similar_to_escape),
    Entry::scalar("similar_to_escape", "text text", "text", similar_to_escape),
    Entry::scalar("regexp_like", "text text", "bool", regexp_like),
    Entry::scalar("regexp_like", "text text text", "bool", regexp_like),
    Entry::scalar("regexp_substr", "text text", "text", regexp_substr),
    Entry::scalar("regexp_substr", "text text int4", "text", regexp_substr),
    Entry::scalar("regexp_substr", "text text int4 int4", "text", regexp_substr),
    Entry::scalar("regexp_substr", "text text int4 int4 text", "text", regexp_substr),
    Entry::scalar("regexp_substr", "text text int4 int4 text int4", "text", regexp_substr),
    Entry::scalar("regexp_instr", "text text", "int4", regexp_instr),
    Entry::scalar("regexp_instr", "text text int4", "int4", regexp_instr),
    Entry::scalar("regexp_instr", "text text int4 int4", "int4", regexp_instr),
    Entry::scalar("regexp_instr", "text text int4 int4 int4", "int4", regexp_instr),
    Entry::scalar("regexp_instr", "text text int4 int4 int4 text", "int4", regexp_instr),
    Entry::scalar("regexp_instr", "text text int4 int4 int4 text int4", "int4", regexp_instr),
    Entry::scalar("notlike", "text text text", "bool", |a, call| matches_like(a, call, false, false)),
    Entry::scalar("ilike", "text text text", "bool", |a, call| matches_like(a, call, true, true)),
    Entry::scalar("notilike", "text text text", "bool", |a, call| matches_like(a, call, true, false)),
    Entry::scalar("regexp_replace", "text text text", "text", replace),
    Entry::scalar("regexp_replace", "text text text text", "text", replace),
    Entry::scalar("regexp_replace", "text text text int4", "text", regexp_replace_from),
    Entry::scalar("regexp_replace", "text text text int4 int4", "text", regexp_replace_from),
    Entry::scalar("regexp_replace", "text text text int4 int4 text", "text", regexp_replace_from),
    Entry::scalar("regexp_match", "text text", "text[]", first_match),
    Entry::scalar("regexp_match", "text text text", "text[]", first_match),
    Entry::set_returning("regexp_matches", "text text", "text[]", all_matches),
    Entry::set_returning("regexp_matches", "text text text", "text[]", all_matches),
    Entry::scalar("regexp_count", "text text", "int4", count),
    Entry::scalar("regexp_count", "text text int4", "int4", count),
    Entry::scalar("regexp_count", "text text int4 text", "int4", count),
    Entry::scalar("regexp_split_to_array", "text text", "text[]", split_array),
    Entry::scalar("regexp_split_to_array", "text text text", "text[]", split_array),
    Entry::scalar("substring", "text text", "text", substring_regex),
    Entry::scalar("substring", "text text text", "text", substring_similar),
];

pub(super) const VERSION_6_FUNCTIONS: &[Entry] = &[Entry::scalar("similar_escape", "text text", "text", |a, call| {
    if a[0].is_null() { Ok(Value::Null) } else { similar_to_escape(if a[1].is_null() { &a[..1] } else { a }, call) }
})
.non_strict()];

pub(super) const VERSION_7_FUNCTIONS: &[Entry] =
    &[Entry::scalar("like_escape", "bytea bytea", "bytea", like_escape_bytes)];

/// Comparisons by bytes, whatever the collation.
pub(super) const VERSION_7_OPERATORS: &[Entry] = &[
    Entry::scalar("~<~", "text text", "bool", |a, _| Ok(Value::Bool(a[0] < a[1]))),
    Entry::scalar("~<=~", "text text", "bool", |a, _| Ok(Value::Bool(a[0] <= a[1]))),
    Entry::scalar("~>=~", "text text", "bool", |a, _| Ok(Value::Bool(a[0] >= a[1]))),
    Entry::scalar("~>~", "text text", "bool", |a, _| Ok(Value::Bool(a[0] > a[1]))),
];

pub(super) const OPERATORS: &[Entry] = &[
    Entry::scalar("~~", "text text", "bool", |a, call| matches_like(a, call, false, true)),
    Entry::scalar("!~~", "text text", "bool", |a, call| matches_like(a, call, false, false)),
    Entry::scalar("~~", "bytea bytea", "bool", |a, call| like_bytes(a, call, true)),
    Entry::scalar("!~~", "bytea bytea", "bool", |a, call| like_bytes(a, call, false)),
    Entry::scalar("~~*", "text text", "bool", |a, call| matches_like(a, call, true, true)),
    Entry::scalar("!~~*", "text text", "bool", |a, call| matches_like(a, call, true, false)),
    Entry::scalar("~", "text text", "bool", |a, call| matches_regex(a, call, "", true)),
    Entry::scalar("!~", "text text", "bool", |a, call| matches_regex(a, call, "", false)),
    Entry::scalar("~*", "text text", "bool", |a, call| matches_regex(a, call, "i", true)),
    Entry::scalar("!~*", "text text", "bool", |a, call| matches_regex(a, call, "i", false)),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::func::testing::with_context;

    #[test]
    fn like_matches_as_postgresql_does() {
        let like = |subject: &str, pattern: &str| with_context(|context| like(subject, pattern, context)).unwrap();
        assert!(like("abc", "a%"));
        assert!(like("abc", "_b_"));
        assert!(like("a%c", r"a\%c"));
        assert!(!like("abc", "b"));
        assert!(like("", "%"));
        assert!(like("aaab", "%a%ab"));
        assert!(like("é", "_"));
        assert!(with_context(|context| super::like("x", "\\", context)).is_err());
    }

    #[test]
    fn empty_matches_do_not_split() {
        let parts = |subject, pattern| {
            with_context(|context| split_by_regex(subject, &Pattern::compile(pattern, "", context).unwrap(), context))
                .unwrap()
                .len()
        };
        assert_eq!(parts("a,b,c", ","), 3);
        assert_eq!(parts("abc", ""), 3);
        assert_eq!(parts("abcé", "b*"), 3);
        let regex = with_context(|context| Pattern::compile("b*", "", context)).unwrap();
        assert_eq!(with_context(|context| regex.matches("foobar", Some(0), context).unwrap().count()), 7);
    }

    #[test]
    fn backtracking_like_can_be_cancelled() {
        let set = true.into();
        let matched = with_context(|context| like("aaa", "%a_b", &EvalContext { cancel: Some(&set), ..*context }));
        assert_eq!(matched.unwrap_err().state, SqlState::QUERY_CANCELED);
    }
}
