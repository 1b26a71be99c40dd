//! The text of a notification. Names and messages come from other members, and notification servers read markup.

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Notification {
    pub title: String,
    /// Plain text.
    pub body: String,
}

impl Notification {
    /// Returns the title for a server. The specification makes it plain text, but some servers read tags in it, and
    /// the others would show entities. Angle brackets are therefore replaced by similar characters.
    pub(crate) fn safe_title(&self) -> String {
        self.title.replace('<', "‹").replace('>', "›")
    }

    /// Returns the body for a server with the capability `body-markup`.
    pub(crate) fn escaped_body(&self) -> String {
        self.body.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
    }
}

/// Shortens text to one line, without control characters or those that change the direction of what follows.
pub(crate) fn single_line(text: &str, chars_max: usize) -> String {
    let is_hidden = |c: char| c.is_control() || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    let words = text.split(|c: char| c.is_whitespace() || is_hidden(c)).filter(|word| !word.is_empty());
    let mut chars = words.flat_map(|word| " ".chars().chain(word.chars())).skip(1);
    let mut line: String = chars.by_ref().take(chars_max).collect();
    if chars.next().is_some() {
        line.push('…');
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markup_stays_text() {
        let text = r#"<a href="x">A &amp; B</a>"#;
        let notification = Notification { title: text.into(), body: text.into() };
        assert_eq!(notification.safe_title(), r#"‹a href="x"›A &amp; B‹/a›"#);
        assert_eq!(notification.escaped_body(), r#"&lt;a href="x"&gt;A &amp;amp; B&lt;/a&gt;"#);
    }

    #[test]
    fn a_line_has_no_breaks_or_controls_and_is_cut_between_characters() {
        assert_eq!(single_line(" a\r\nAnn:\u{2028}b\0\u{202e}c ", 20), "a Ann: b c");
        assert_eq!(single_line("äöü", 3), "äöü");
        assert_eq!(single_line("äöüß", 3), "äöü…");
    }
}
