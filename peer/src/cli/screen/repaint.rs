//! Repaints whole rows whose width the terminal may count differently.
//!
//! Terminals disagree on the width of Indic syllables, emoji sequences and more. Updating only the changed cells of such
//! a row would write at the wrong columns, and leave stray characters for as long as the chat runs.

use std::io::{self, Write};

use ratatui::backend::{Backend, CrosstermBackend};
use ratatui::buffer::{Buffer, Cell, CellWidth};

const SAVE_CURSOR: &str = "\x1b7";
const RESTORE_CURSOR: &str = "\x1b8";
/// The left border of the member list.
const BORDER: &str = "│";

/// Erases and repaints each changed row that has or had such characters. Both buffers have the same area.
pub(super) fn repaint_uncertain_rows(out: &mut impl Write, before: &Buffer, now: &Buffer) -> io::Result<()> {
    let columns = usize::from(now.area.width).max(1);
    let is_uncertain = |row: &[Cell]| row.iter().any(|cell| !cell.symbol().is_ascii() && cell.symbol() != BORDER);
    for (y, (old, new)) in (0u16..).zip(before.content.chunks(columns).zip(now.content.chunks(columns))) {
        if old != new && (is_uncertain(old) || is_uncertain(new)) {
            write!(out, "{SAVE_CURSOR}\x1b[{};1H\x1b[2K", y + 1)?;
            paint_row(out, y, new)?;
            write!(out, "{RESTORE_CURSOR}")?;
        }
    }
    out.flush()
}

/// Lets the text run on at the terminal's own widths, and moves the cursor only to where the member list begins.
fn paint_row(out: &mut impl Write, y: u16, row: &[Cell]) -> io::Result<()> {
    let (mut visible, mut x) = (Vec::new(), 0u16);
    while let Some(cell) = row.get(usize::from(x)) {
        visible.push((x, cell));
        x += cell.symbol().cell_width().max(1);
    }
    while visible.last().is_some_and(|(_, cell)| **cell == Cell::EMPTY) {
        visible.pop();
    }
    for run in visible.chunk_by(|_, (_, next)| next.symbol() != BORDER) {
        // The backend moves the cursor wherever columns are not consecutive.
        CrosstermBackend::new(&mut *out).draw((run[0].0..).zip(run).map(|(x, (_, cell))| (x, y, *cell)))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use ratatui::layout::Rect;
    use ratatui::style::Style;

    use super::*;

    #[test]
    fn text_of_disputed_width_leaves_nothing_behind() {
        let buffer = |text: &str| {
            let mut buffer = Buffer::empty(Rect::new(0, 0, 40, 1));
            buffer.set_string(0, 0, text, Style::new());
            buffer.set_string(30, 0, "│ bob", Style::new());
            buffer
        };
        let mut terminal = vt100::Parser::new(1.try_into().unwrap(), 40.try_into().unwrap(), 0);
        let mut before = buffer("");
        for text in ["नमस्ते दुनिया x", "a b", "👨\u{200d}👩\u{200d}👧 ❤\u{fe0f} 潮 xyz", "c"]
        {
            let (now, mut out) = (buffer(text), Vec::new());
            CrosstermBackend::new(&mut out).draw(before.diff(&now).into_iter()).unwrap();
            repaint_uncertain_rows(&mut out, &before, &now).unwrap();
            terminal.process(&out);
            assert_eq!(terminal.screen().cell(0, 30).unwrap().contents(), BORDER, "{text}");
            if text.is_ascii() {
                assert_eq!(terminal.screen().contents().trim_end(), format!("{text:30}│ bob"));
            }
            before = now;
        }
    }
}
