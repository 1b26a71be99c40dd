//! Quoting and parsing of SQL identifiers inside strings, as in `'"pg_catalog"."int4"'::regtype`.

use std::collections::BTreeSet;
use std::sync::LazyLock;

/// PostgreSQL 15's keywords, one per line: the word, its category, and whether it may be a column label without AS. The
/// categories are `U` (unreserved), `C` (column name), `T` (type or function name) and `R` (reserved).
pub const KEY_WORDS: &str = include_str!("key_words");

const NAME_BYTES_MAX: usize = 63;
/// Far more than any valid name has.
const NAME_PARTS_MAX: usize = 1_000;

/// Quotes an identifier, unless it is plain lower case and either not a keyword or an unreserved one.
pub fn quote_identifier(name: &str) -> String {
    static KEYWORDS_NEEDING_QUOTES: LazyLock<BTreeSet<&'static str>> = LazyLock::new(|| {
        let entries = KEY_WORDS.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once(' '));
        entries.filter(|(_, rest)| !rest.starts_with('U')).map(|(word, _)| word).collect()
    });
    let starts = name.starts_with(|c: char| c.is_ascii_lowercase() || c == '_');
    let plain = name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_');
    match starts && plain && !KEYWORDS_NEEDING_QUOTES.contains(name) {
        true => name.to_string(),
        false => format!("\"{}\"", name.replace('"', "\"\"")),
    }
}

/// Splits the text of `search_path` into names. What is not in quotes is folded to lower case, and empty names are left out.
#[doc(hidden)]
pub fn split_name_list(text: &str) -> Vec<String> {
    let mut is_quoted = false;
    let items = text.split(|c| {
        is_quoted ^= c == '"';
        c == ',' && !is_quoted
    });
    let name = |item: &str| match item.strip_prefix('"') {
        Some(quoted) => quoted.strip_suffix('"').unwrap_or(quoted).replace("\"\"", "\""),
        None => item.to_lowercase(),
    };
    let names =
        items.map(|item| name(item.trim())).map(|name| name[..name.floor_char_boundary(NAME_BYTES_MAX)].to_owned());
    names.filter(|name| !name.is_empty()).collect()
}

/// Splits a dotted name into its parts, each with a flag for whether it was quoted. Unquoted parts are lower-cased.
/// Returns `None` for an invalid name.
pub fn name_parts(text: &str) -> Option<Vec<(String, bool)>> {
    let (mut parts, mut rest) = (Vec::new(), text.trim());
    loop {
        let part;
        match rest.strip_prefix('"') {
            Some(mut quoted) => {
                let mut name = String::new();
                loop {
                    let (before, behind) = quoted.split_once('"')?;
                    name.push_str(before);
                    match behind.strip_prefix('"') {
                        // A doubled quote is an escaped quote.
                        Some(more) => {
                            name.push('"');
                            quoted = more;
                        }
                        None => {
                            rest = behind;
                            break;
                        }
                    }
                }
                part = (name, true);
            }
            None => {
                let end = rest.find('.').unwrap_or(rest.len());
                part = (rest[..end].trim().to_lowercase(), false);
                rest = &rest[end..];
            }
        }
        if part.0.is_empty() || parts.len() == NAME_PARTS_MAX {
            return None;
        }
        parts.push(part);
        match rest.trim_start().strip_prefix('.') {
            Some(more) => rest = more.trim_start(),
            None => return rest.trim().is_empty().then_some(parts),
        }
    }
}
