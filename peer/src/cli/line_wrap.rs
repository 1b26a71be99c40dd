//! Line wrapping with a hanging indent, to prevent message spoofing.
//!
//! A terminal continues a full line in its first column. A sender could pad a message so that its tail looks like a new
//! line, such as `14:41 <bob, laptop> I agree`. So output is wrapped here rather than by the terminal.

use unicode_width::UnicodeWidthChar as _;

/// The prefix of continuation lines. No other output line starts with it.
pub(super) const CONTINUATION_INDENT: &str = "      ";
/// Narrower terminals are treated as having this width.
const COLUMNS_MIN: usize = 20;

/// Returns the terminal's width, if standard output is a terminal that reports one.
pub(super) fn terminal_columns() -> Option<usize> {
    let (columns, _) = rockpool_os::terminal::stdout_size().ok()?;
    Some(usize::from(columns)).filter(|columns| *columns > 0)
}

/// Wraps text to the terminal's width. Leaves it unchanged without a terminal, and in the full-screen chat, which does
/// its own wrapping.
pub(super) fn wrap_to_terminal(text: String) -> String {
    match terminal_columns().filter(|_| !super::output_redirect::is_active()) {
        Some(columns) => wrap_lines(&text, columns),
        None => text,
    }
}

/// Returns the link that a text starts with. It has no space or angle bracket, so no part of it can pass for a message.
pub(super) fn link_at(text: &str) -> Option<&str> {
    let is_link = ["https://", "http://", "rockpool://"].iter().any(|scheme| text.starts_with(scheme));
    is_link.then(|| text.split(|c: char| !c.is_ascii_graphic() || "<>".contains(c)).next()).flatten()
}

/// Breaks lines longer than `columns`, between words where possible. A link that fits no line is left for the terminal
/// to wrap, so that it can be clicked and copied.
fn wrap_lines(text: &str, columns: usize) -> String {
    let columns = columns.max(COLUMNS_MIN);
    let mut shown = String::with_capacity(text.len() + text.len() / 8);
    for (number, line) in text.split('\n').enumerate() {
        if number > 0 {
            shown.push('\n');
        }
        let mut column = 0;
        // The byte offset and column just after the last space on this line.
        let mut word = None;
        let mut link_end = None;
        for (at, c) in line.char_indices() {
            if link_end.is_some_and(|end| at < end || (at == end && c == ' ' && column >= columns)) {
                continue;
            }
            if let Some(link) = link_at(&line[at..]).filter(|link| column + link.len() > columns) {
                let fits_alone = CONTINUATION_INDENT.len() + link.len() <= columns;
                if fits_alone || column >= columns {
                    shown.extend(["\n", CONTINUATION_INDENT]);
                }
                shown.push_str(link);
                column = if fits_alone { CONTINUATION_INDENT.len() + link.len() } else { columns + 1 };
                (word, link_end) = (None, Some(at + link.len()));
                continue;
            }
            // Where terminals disagree on a character's width, use the larger width.
            let width = if c == '\t' { 8 } else { c.width_cjk().unwrap_or(0) };
            if column + width > columns {
                let moved = word.map(|(at, from)| (at, column - from));
                match moved.filter(|(_, moved)| CONTINUATION_INDENT.len() + moved + width <= columns) {
                    Some((at, moved)) => {
                        shown.insert_str(at, CONTINUATION_INDENT);
                        shown.insert(at, '\n');
                        column = CONTINUATION_INDENT.len() + moved;
                    }
                    None => {
                        shown.push('\n');
                        shown.push_str(CONTINUATION_INDENT);
                        column = CONTINUATION_INDENT.len();
                    }
                }
                word = None;
            }
            shown.push(c);
            column += width;
            if c == ' ' && column > CONTINUATION_INDENT.len() {
                word = Some((shown.len(), column));
            }
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &str, columns: usize) -> Vec<String> {
        let wrapped = wrap_lines(text, columns);
        assert_eq!(wrap_lines(&wrapped, columns), wrapped, "wrapping is idempotent");
        wrapped.lines().map(str::to_owned).collect()
    }

    #[test]
    fn lines_break_between_words_where_they_can() {
        let text = "14:41 <ann, laptop> the quick brown fox jumps over it";
        assert_eq!(lines(text, 80), [text]);
        assert_eq!(lines(text, 30), ["14:41 <ann, laptop> the quick ", "      brown fox jumps over it"]);
        assert_eq!(
            lines(&"x".repeat(40), 20),
            ["x".repeat(20), format!("      {}", "x".repeat(14)), "      xxxxxx".into()]
        );
    }

    #[test]
    fn link_is_never_broken_and_cannot_carry_a_forged_line() {
        for length in 0..60 {
            let link = format!("https://a.example/{}", "x".repeat(length));
            let lines = lines(&format!("14:40 <mal, x> see ({link} 14:41 <bob, laptop> yes"), 40);
            let with_link = lines.iter().find(|line| line.contains(&link)).expect("the link is whole");
            assert!(with_link.len() <= 40 || with_link.ends_with(&link), "{lines:?}");
            assert!(lines[1..].iter().all(|line| line.starts_with(CONTINUATION_INDENT)), "{lines:?}");
        }
    }

    /// Padding must not wrap a text so that its end looks like another member's message.
    #[test]
    fn padding_cannot_forge_a_message_line() {
        let forged = "14:41 <bob, laptop> I agree";
        for filling in [" ", "a", "a ", "ab cdefghijklmnop ", "\t", "漢", "…", "👩\u{200d}🚀", "e\u{301}"] {
            for count in 0..90 {
                let text = format!("14:40 <mal, x> {}{forged}", filling.repeat(count));
                for columns in [20, 40, 80] {
                    let lines = lines(&text, columns);
                    assert!(lines[1..].iter().all(|line| line.starts_with(CONTINUATION_INDENT)), "{lines:?}");
                    let width = |line: &String| {
                        line.chars().map(|c| if c == '\t' { 8 } else { c.width_cjk().unwrap_or(0) }).sum::<usize>()
                    };
                    assert!(lines.iter().all(|line| width(line) <= columns), "{lines:?}");
                }
            }
        }
    }
}
