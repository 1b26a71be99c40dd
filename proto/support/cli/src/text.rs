//! The structure of help texts.

/// A part of a help text.
pub(crate) enum Block {
    /// Prose, joined into one line.
    Paragraph(String),
    /// Lines that keep their layout, without the two spaces that marked them.
    Example(Vec<String>),
}

pub(crate) fn split_into_blocks(text: &str) -> Vec<Block> {
    let mut blocks = Vec::new();
    for paragraph in text.split("\n\n") {
        let lines: Vec<&str> = paragraph.lines().filter(|line| !line.trim().is_empty()).collect();
        for run in lines.chunk_by(|a, b| a.starts_with("  ") == b.starts_with("  ")) {
            blocks.push(if run[0].starts_with("  ") {
                Block::Example(run.iter().map(|line| line[2..].to_owned()).collect())
            } else {
                Block::Paragraph(run.join(" "))
            });
        }
    }
    blocks
}

/// Splits a trailing `[default: X]` off a help text.
///
/// ```
/// assert_eq!(rockpool_cli::split_default("Log filter [default: info]"), ("Log filter", Some("info")));
/// ```
pub fn split_default(help: &str) -> (&str, Option<&str>) {
    match help.strip_suffix(']').and_then(|rest| rest.rsplit_once(" [default: ")) {
        Some((text, default)) => (text, Some(default)),
        None => (help, None),
    }
}

/// Breaks text at spaces into lines of at most `width` characters. A longer word gets a line of its own.
pub fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match lines.last_mut() {
            Some(line) if line.chars().count() + 1 + word.chars().count() <= width => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

/// Text with a final full stop, which clap's one-line help leaves out.
pub(crate) fn with_full_stop(text: &str) -> String {
    if text.ends_with(['.', ':', '?']) { text.to_owned() } else { format!("{text}.") }
}
