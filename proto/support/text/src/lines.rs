//! Trims text and splits it into lines.

/// Returns whether a character is invisible and only affects layout: soft hyphens, zero-width spaces and bidirectional
/// controls. Editors and web pages add these to copied text.
pub(crate) fn is_layout_mark(c: char) -> bool {
    matches!(c,
        '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{180e}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}'
        | '\u{2060}'..='\u{206f}' | '\u{feff}')
}

/// Removes surrounding space, control characters, byte order marks and other invisible layout marks.
pub fn trim(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || c.is_control() || is_layout_mark(c))
}

/// Splits text at LF, CRLF and CR, and numbers the lines from 1.
pub fn numbered_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    (1..).zip(text.split('\n').flat_map(|line| line.trim_end_matches('\r').split('\r')))
}

/// Returns the lines that are not blank, [trimmed](trim).
pub fn trimmed_lines(text: &str) -> impl Iterator<Item = &str> {
    text.split(['\r', '\n']).map(trim).filter(|line| !line.is_empty())
}

/// Returns the numbered, [trimmed](trim) lines that are neither blank nor comments, which begin with `#` or `;`.
pub fn content_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let lines = numbered_lines(text).map(|(number, line)| (number, trim(line)));
    lines.filter(|(_, line)| !line.is_empty() && !line.starts_with(['#', ';']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_endings_and_padding_do_not_change_the_content() {
        for text in ["# é\none\ntwo", "\r\n\u{feff}one\r\r\n  two\u{a0}\r\n", "\r\tone\u{200b}\rtwo\r\u{1a}"] {
            assert_eq!(Vec::from_iter(content_lines(text)), [(2, "one"), (3, "two")], "{text:?}");
        }
    }

    #[test]
    fn trimming_keeps_the_inside_and_the_end_of_an_emoji() {
        assert_eq!(trim("\u{202a} a\u{200c} b ❤\u{fe0f}\u{202c}\n"), "a\u{200c} b ❤\u{fe0f}");
    }
}
