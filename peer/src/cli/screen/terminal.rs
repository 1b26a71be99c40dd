//! Puts the terminal in full-screen mode, and restores it on exit, on Ctrl-Z and before a panic is printed.

use std::io::{self, BufWriter, IsTerminal, Stdout, Write};
use std::sync::Once;

use parking_lot::Mutex;
use ratatui::backend::CrosstermBackend;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::{Frame, TerminalOptions, Viewport};
use rockpool_os::terminal::{Mode, stdout_size, supports_cursor_movement};

use super::repaint::repaint_uncertain_rows;

/// Enables the alternate screen, bracketed paste and focus events.
const ENTER_FULL_SCREEN: &str = "\x1b[?1049h\x1b[?2004h\x1b[?1004h";
/// Reverts `ENTER_FULL_SCREEN`, and restores line wrapping, default attributes and the cursor.
const LEAVE_FULL_SCREEN: &str = "\x1b[?1004l\x1b[?2004l\x1b[?7h\x1b[0m\x1b[?1049l\x1b[?25h";
const CLEAR_SCREEN: &str = "\x1b[0m\x1b[H\x1b[2J";
/// Disables auto-wrap, so that a row that the terminal renders wider than expected cannot spill into the next.
const DISABLE_AUTO_WRAP: &str = "\x1b[?7l";
const ENABLE_AUTO_WRAP: &str = "\x1b[?7h";
/// Maximum number of columns and rows used.
const SCREEN_DIMENSION_MAX: u16 = 1_000;

/// The original terminal settings, saved while the chat controls the terminal.
static SAVED_MODE: Mutex<Option<Mode>> = Mutex::new(None);

/// Returns whether there is a terminal that reports its size and supports cursor movement.
pub(super) fn supports_full_screen() -> bool {
    io::stdin().is_terminal() && supports_cursor_movement() && screen_area().is_ok_and(|area| !area.is_empty())
}

fn screen_area() -> io::Result<Rect> {
    let (columns, rows) = stdout_size()?;
    Ok(Rect::new(0, 0, columns.min(SCREEN_DIMENSION_MAX), rows.min(SCREEN_DIMENSION_MAX)))
}

pub(super) fn write_and_flush(text: &str) -> io::Result<()> {
    let mut out = io::stdout();
    out.write_all(text.as_bytes()).and_then(|()| out.flush())
}

fn restore_terminal() {
    let Some(before) = SAVED_MODE.lock().take() else { return };
    // Errors are ignored: a closed terminal needs no restoring.
    let _ = write_and_flush(LEAVE_FULL_SCREEN);
    let _ = before.apply();
}

/// The kind of content currently on the screen.
enum ScreenContent {
    Unknown,
    Text,
    /// The chat, and the cells that were drawn last.
    Picture(Box<ratatui::Terminal<CrosstermBackend<BufWriter<Stdout>>>>, Buffer),
}

/// A guard that keeps the terminal in full-screen mode until dropped.
pub(super) struct Terminal(ScreenContent);

impl Terminal {
    pub(super) fn enter_full_screen() -> io::Result<Terminal> {
        static INSTALL_PANIC_HOOK: Once = Once::new();
        INSTALL_PANIC_HOOK.call_once(|| {
            let report = std::panic::take_hook();
            std::panic::set_hook(Box::new(move |panic| {
                restore_terminal();
                report(panic);
            }));
        });
        let mut terminal = Terminal(ScreenContent::Unknown);
        terminal.resume()?;
        Ok(terminal)
    }

    /// Enters raw full-screen mode, regardless of what a shell has changed in the meantime.
    pub(super) fn resume(&mut self) -> io::Result<()> {
        let mode = Mode::current()?;
        if let before @ None = &mut *SAVED_MODE.lock() {
            *before = Some(mode.clone());
            write_and_flush(ENTER_FULL_SCREEN)?;
        }
        self.force_repaint();
        mode.into_raw().apply()
    }

    /// Suspends the process as Ctrl-Z normally does, and returns when the job is resumed.
    pub(super) fn suspend(&mut self) -> io::Result<()> {
        restore_terminal();
        rockpool_os::terminal::suspend()?;
        self.resume()
    }

    /// Returns whether the panic hook has already restored the terminal.
    pub(super) fn was_restored(&self) -> bool {
        SAVED_MODE.lock().is_none()
    }

    /// Makes the next draw clear the screen and read the terminal's size again.
    pub(super) fn force_repaint(&mut self) {
        self.0 = ScreenContent::Unknown;
    }

    pub(super) fn draw(&mut self, draw: impl FnOnce(&mut Frame<'_>)) -> io::Result<()> {
        if !matches!(self.0, ScreenContent::Picture(..)) {
            write_and_flush(&format!("{CLEAR_SCREEN}{DISABLE_AUTO_WRAP}"))?;
            let backend = CrosstermBackend::new(BufWriter::new(io::stdout()));
            let area = screen_area()?;
            let options = TerminalOptions { viewport: Viewport::Fixed(area) };
            self.0 = ScreenContent::Picture(
                Box::new(ratatui::Terminal::with_options(backend, options)?),
                Buffer::empty(area),
            );
        }
        if let ScreenContent::Picture(picture, before) = &mut self.0 {
            let now = picture.draw(draw)?.buffer;
            repaint_uncertain_rows(&mut BufWriter::new(io::stdout()), before, now)?;
            before.clone_from(now);
        }
        Ok(())
    }

    /// Shows only this sanitized text, once. The terminal does the wrapping, so a long line can be copied in one piece.
    pub(super) fn show_plain_text(&mut self, text: &str) -> io::Result<()> {
        match std::mem::replace(&mut self.0, ScreenContent::Text) {
            ScreenContent::Text => Ok(()),
            _ => write_and_flush(&format!("{CLEAR_SCREEN}{ENABLE_AUTO_WRAP}{}", text.replace('\n', "\r\n"))),
        }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        self.force_repaint();
        restore_terminal();
    }
}
