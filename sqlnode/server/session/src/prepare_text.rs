//! Takes apart the text of `PREPARE name (types) AS statement` and `EXECUTE name (arguments)`, which the parser has
//! already accepted.

/// Returns the length of the string, quoted name, comment, word or other character that `text` starts with.
fn token_bytes(text: &str) -> usize {
    let is_word = |c: char| c.is_alphanumeric() || c == '_' || !c.is_ascii();
    let word_bytes = |text: &str| text.find(|c| !is_word(c) && c != '$').unwrap_or(text.len());
    let bytes = text.as_bytes();
    let quoted = |start: usize, has_escapes: bool| {
        let mut at = start + 1;
        while at < bytes.len() {
            let closes = bytes[at] == bytes[start];
            match (closes && bytes.get(at + 1) == Some(&bytes[start])) || (has_escapes && bytes[at] == b'\\') {
                true => at += 2,
                false if closes => return at + 1,
                false => at += 1,
            }
        }
        bytes.len()
    };
    match bytes {
        [b'\'' | b'"', ..] => quoted(0, false),
        [b'e' | b'E', b'\'', ..] => quoted(1, true),
        [b'-', b'-', ..] => text.find('\n').unwrap_or(text.len()),
        [b'/', b'*', ..] => {
            let (mut depth, mut at) = (1, 2);
            while depth > 0 && at < bytes.len() {
                match &bytes[at..] {
                    [b'/', b'*', ..] => (depth, at) = (depth + 1, at + 2),
                    [b'*', b'/', ..] => (depth, at) = (depth - 1, at + 2),
                    _ => at += 1,
                }
            }
            at
        }
        [b'$', ..] => match text[1..].find(|c| !is_word(c)).filter(|end| bytes[end + 1] == b'$') {
            Some(end) => {
                let (tag, rest) = text.split_at(end + 2);
                rest.find(tag).map_or(text.len(), |content| content + 2 * tag.len())
            }
            None => 1,
        },
        _ => word_bytes(text).max(1),
    }
}

/// Returns the tokens with their byte offsets, without whitespace and comments.
fn tokens(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut end = 0;
    let all = std::iter::from_fn(move || {
        let start = Some(end).filter(|start| *start < text.len())?;
        end += token_bytes(&text[start..]);
        Some((start, &text[start..end]))
    });
    all.filter(|(_, token)| !(token.trim().is_empty() || token.starts_with("--") || token.starts_with("/*")))
}

/// Returns the items in the brackets after the statement's name, and the byte offset of what follows `AS`.
pub(crate) fn split_statement(text: &str) -> (Vec<&str>, usize) {
    let (mut items, mut depth, mut item) = (Vec::new(), 0usize, None::<(usize, usize)>);
    for (at, token) in tokens(text).skip(2) {
        match (token, depth) {
            (_, 0) if token.eq_ignore_ascii_case("as") => return (items, at + token.len()),
            (_, 0) => {}
            ("," | ")", 1) => items.extend(item.take().map(|(start, end)| &text[start..end])),
            _ => item = Some((item.map_or(at, |(start, _)| start), at + token.len())),
        }
        match token {
            "(" | "[" => depth += 1,
            ")" | "]" => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    (items, text.len())
}

/// Returns whether an expression is a string literal or NULL, which takes whatever type is expected.
pub(crate) fn is_untyped(expression: &str) -> bool {
    let mut inner = tokens(expression).map(|(_, token)| token).filter(|token| !matches!(*token, "(" | ")"));
    inner.all(|token| token.ends_with(['\'', '$']) || token.eq_ignore_ascii_case("null"))
}

pub(crate) fn has_subquery(expression: &str) -> bool {
    tokens(expression).any(|(_, token)| token.eq_ignore_ascii_case("select"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commas_and_brackets_in_literals_and_comments_do_not_split() {
        let arguments = ["'a'',)'", r"E'\',é'", "$x$,$$)$x$", "f(1, ARRAY[2, 3])", "1 /* , /* ) */ , */ + \"a,\""];
        let text = format!("EXECUTE \"p(\" -- (\n({})", arguments.join(" , "));
        assert_eq!(split_statement(&text), (arguments.to_vec(), text.len()));
        assert_eq!(arguments.map(is_untyped), [true, true, true, false, false]);
        assert_eq!(split_statement("PREPARE p (numeric(4, 2), int[]) as x"), (vec!["numeric(4, 2)", "int[]"], 35));
    }
}
