//! Renders transcript entries into rows of a given width.
//!
//! As in line mode, continuation lines are indented and labels precede the author, so that no text can imitate another
//! message. All untrusted text is sanitized here.

use ratatui::style::{Color, Style, Stylize};
use ratatui::text::{Line, Span};
use rockpool_peer_core::names::sanitize_lines_for_display;
use unicode_width::UnicodeWidthStr;

use super::transcript::{Body, NoteStyle, Transcript};
use crate::api::{DeliveryState, MessageView};
use crate::cli::line_wrap::CONTINUATION_INDENT;
use crate::cli::print::{self, sanitize_line};

pub(super) type Row = Line<'static>;

/// Renders one transcript entry into at least one row.
pub(super) fn render_entry(transcript: &Transcript, at: usize, columns: usize) -> Vec<Row> {
    match &transcript.entries[at].body {
        Body::Message(view, _) => render_message(transcript, view, columns),
        Body::Note(tone, text) => {
            let style = match tone {
                NoteStyle::News => Style::new().dim(),
                NoteStyle::Warning => Style::new().yellow().bold(),
                NoteStyle::Output => Style::new(),
                NoteStyle::Picture => Style::new().white().on_black(),
            };
            sanitized(text).split('\n').flat_map(|line| wrap(&[Span::styled(line, style)], columns)).collect()
        }
    }
}

/// Removes all control characters except line breaks, and expands tabs.
pub(super) fn sanitized(text: &str) -> String {
    sanitize_lines_for_display(text).replace('\t', "    ")
}

/// Returns a stable colour for a name, from the terminal's palette.
pub(super) fn colour_for_name(name: &str) -> Color {
    const NAME_COLOURS: [Color; 5] = [Color::Cyan, Color::Green, Color::Magenta, Color::LightBlue, Color::LightRed];
    NAME_COLOURS[name.bytes().map(usize::from).sum::<usize>() % NAME_COLOURS.len()]
}

/// Returns a horizontal rule with a label.
pub(super) fn horizontal_rule(words: &str, columns: usize) -> Row {
    let begun = if words.is_empty() { String::new() } else { format!("── {words} ") };
    Line::from(format!("{begun}{}", "─".repeat(columns.saturating_sub(begun.width()))))
}

fn render_message(transcript: &Transcript, view: &MessageView, columns: usize) -> Vec<Row> {
    let (marks, mut rows) = (&view.marks, Vec::new());
    if transcript.first_unread.as_ref() == Some(&view.id) {
        rows.push(horizontal_rule("new", columns).red());
    }
    if view.gap_before {
        rows.push(horizontal_rule(print::HISTORY_GAP_TEXT, columns).yellow());
    }
    if let Some(answered) = marks.reply_to.as_ref().and_then(|target| transcript.find_message(&target.id)) {
        let words = if answered.retracted { "(retracted)" } else { answered.text.lines().next().unwrap_or_default() };
        rows.push(Line::from(format!("    ┌ {}: {}", sanitize_line(&answered.from.author), sanitized(words))).dim());
    }
    let mark = match (marks.mentions_me, &marks.whispered_to) {
        (true, _) => Style::new().yellow().bold(),
        (_, Some(_)) => Style::new().magenta().bold(),
        _ => Style::new().dim(),
    };
    let (text, style) = match view.retracted {
        true => ("(retracted)".to_owned(), Style::new().dim().italic()),
        false if marks.whispered_to.is_some() => (sanitized(&view.text), Style::new().italic()),
        false => (sanitized(&view.text), Style::new()),
    };
    let mut lines = text.split('\n').map(|line| Span::styled(line, style));
    let first = [
        print::format_local_time(view.at_ms).dim(),
        delivery_mark(view),
        format!(" {}", marks.short_id).dim(),
        Span::styled(print::format_message_labels(marks), mark),
        " <".dim(),
        sanitize_line(&view.from.author).fg(colour_for_name(&view.from.author)).bold(),
        format!(", {}> ", sanitize_line(&view.from.device)).dim(),
        lines.next().unwrap_or_default(),
    ];
    rows.extend(wrap(&first, columns));
    rows.extend(lines.flat_map(|line| wrap(&[indent(columns).into(), line], columns)));
    if !marks.reactions.is_empty() {
        let signs: Vec<String> = marks.reactions.iter().map(print::format_reaction).collect();
        rows.extend(wrap(&[format!("    {}", signs.join("   ")).dim()], columns));
    }
    rows
}

fn delivery_mark(view: &MessageView) -> Span<'static> {
    match view.marks.delivery.as_ref().filter(|_| !view.retracted).map(|delivery| delivery.state) {
        None => Span::default(),
        Some(DeliveryState::Local) => " ○".yellow().bold(),
        Some(DeliveryState::Delivered) => " ✓".dim(),
        Some(DeliveryState::Read) => " ✓✓".green(),
        Some(_) if view.marks.delivery.as_ref().is_some_and(|delivery| delivery.in_mailbox) => " ◇".dim(),
        Some(_) => " →".dim(),
    }
}

fn indent(columns: usize) -> &'static str {
    &CONTINUATION_INDENT[..CONTINUATION_INDENT.len().min(columns / 3)]
}

/// Wraps a line between words where possible, and never inside a grapheme cluster.
pub(super) fn wrap(spans: &[Span<'_>], columns: usize) -> Vec<Row> {
    let signs: Vec<_> = spans.iter().flat_map(|span| span.styled_graphemes(Style::new())).collect();
    let (mut rest, mut rows) = (&signs[..], Vec::new());
    while !rest.is_empty() || rows.is_empty() {
        let lead = if rows.is_empty() { "" } else { indent(columns) };
        let mut used = lead.len();
        let over = rest.iter().position(|sign| {
            used += sign.symbol.width();
            used > columns
        });
        let end = over.map_or(rest.len(), |over| {
            let space = rest[..=over].iter().rposition(|sign| sign.symbol == " ");
            space.filter(|space| *space > over / 2).map_or(over.max(1), |space| space + 1)
        });
        let runs = rest[..end].chunk_by(|one, next| one.style == next.style);
        let runs = runs.map(|run| Span::styled(run.iter().map(|sign| sign.symbol).collect::<String>(), run[0].style));
        rows.push(Line::from_iter([Span::raw(lead)].into_iter().chain(runs)));
        rest = &rest[end..];
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrapping_preserves_text_fits_the_width_and_indents() {
        let text = "tide 潮だまりの生き物たち 👨‍👩‍👧 cafe\u{301} averyveryverylongwordindeed 14:41 <bob> yes";
        for columns in 0..60 {
            let rows: Vec<String> = wrap(&[text.into()], columns).iter().map(Line::to_string).collect();
            assert_eq!(rows.concat().replace(' ', ""), text.replace(' ', ""));
            assert!(rows.iter().all(|row| row.trim_end().width() <= columns.max(2)), "{rows:?}");
            assert!(rows[1..].iter().all(|row| row.starts_with(indent(columns))));
            assert!(rows.iter().any(|row| row.contains("👨‍👩‍👧")));
        }
    }
}
