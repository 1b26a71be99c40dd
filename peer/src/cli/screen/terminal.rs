//! Taking the terminal, and giving it back as it was: at the end, for Ctrl-Z, and before a panic is reported.

use std::io::{self, BufWriter, IsTerminal, Stdout, Write};
use std::sync::Once;

use parking_lot::Mutex;
use ratatui::backend::CrosstermBackend;
use ratatui::layout::Rect;
use ratatui::{Frame, TerminalOptions, Viewport};
use rustix::process::{Signal, kill_current_process_group};
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};

use crate::cli::fold;

/// The other screen, pasting in brackets, news of the focus.
const ENTER: &str = "\x1b[?1049h\x1b[?2004h\x1b[?1004h";
/// Undoes that, with wrapping, plain letters and a cursor.
const LEAVE: &str = "\x1b[?1004l\x1b[?2004l\x1b[?7h\x1b[0m\x1b[?1049l\x1b[?25h";
const CLEAR: &str = "\x1b[0m\x1b[H\x1b[2J";
/// Without wrapping, a row that the terminal takes for wider than we do can't run into the next.
const NO_WRAP: &str = "\x1b[?7l";
const WRAP: &str = "\x1b[?7h";
/// Columns and rows beyond this stay empty.
const SIDE_MAX: u16 = 1_000;

/// How the terminal was set, while it is ours.
static BEFORE: Mutex<Option<Termios>> = Mutex::new(None);

/// Whether there is a terminal that knows its size and can move its cursor.
pub(super) fn is_capable() -> bool {
    io::stdin().is_terminal() && fold::moves_cursor() && area().is_ok_and(|area| !area.is_empty())
}

fn area() -> io::Result<Rect> {
    let size = tcgetwinsize(io::stdout())?;
    Ok(Rect::new(0, 0, size.ws_col.min(SIDE_MAX), size.ws_row.min(SIDE_MAX)))
}

pub(super) fn write(text: &str) -> io::Result<()> {
    let mut out = io::stdout();
    out.write_all(text.as_bytes()).and_then(|()| out.flush())
}

fn give_back() {
    let Some(before) = BEFORE.lock().take() else { return };
    // A terminal that is gone needs neither.
    let _ = write(LEAVE);
    let _ = tcsetattr(io::stdin(), OptionalActions::Now, &before);
}

/// What stands on the screen.
enum Shown {
    Unknown,
    Text,
    Picture(Box<ratatui::Terminal<CrosstermBackend<BufWriter<Stdout>>>>),
}

/// The terminal, for as long as this lives.
pub(super) struct Terminal(Shown);

impl Terminal {
    pub(super) fn take() -> io::Result<Terminal> {
        static HOOK: Once = Once::new();
        HOOK.call_once(|| {
            let report = std::panic::take_hook();
            std::panic::set_hook(Box::new(move |panic| {
                give_back();
                report(panic);
            }));
        });
        let mut terminal = Terminal(Shown::Unknown);
        terminal.resume()?;
        Ok(terminal)
    }

    /// Sets it our way, whatever a shell has done to it meanwhile.
    pub(super) fn resume(&mut self) -> io::Result<()> {
        let mut mode = tcgetattr(io::stdin())?;
        if let before @ None = &mut *BEFORE.lock() {
            *before = Some(mode.clone());
            write(ENTER)?;
        }
        mode.make_raw();
        self.repaint();
        Ok(tcsetattr(io::stdin(), OptionalActions::Now, &mode)?)
    }

    /// Does what Ctrl-Z does elsewhere, and returns when the job goes on.
    pub(super) fn suspend(&mut self) -> io::Result<()> {
        give_back();
        kill_current_process_group(Signal::TSTP)?;
        // After `bg` this waits for `fg`.
        rustix::termios::tcdrain(io::stdin())?;
        self.resume()
    }

    /// Whether a panic on some thread has given it back.
    pub(super) fn is_lost(&self) -> bool {
        BEFORE.lock().is_none()
    }

    /// The next drawing begins with an empty screen, of the size that it has then.
    pub(super) fn repaint(&mut self) {
        self.0 = Shown::Unknown;
    }

    pub(super) fn draw(&mut self, draw: impl FnOnce(&mut Frame<'_>)) -> io::Result<()> {
        if !matches!(self.0, Shown::Picture(_)) {
            write(&format!("{CLEAR}{NO_WRAP}"))?;
            let backend = CrosstermBackend::new(BufWriter::new(io::stdout()));
            let options = TerminalOptions { viewport: Viewport::Fixed(area()?) };
            self.0 = Shown::Picture(Box::new(ratatui::Terminal::with_options(backend, options)?));
        }
        if let Shown::Picture(picture) = &mut self.0 {
            picture.draw(draw)?;
        }
        Ok(())
    }

    /// Shows a clean text alone and once. The terminal wraps it, and so copies a long line in one piece.
    pub(super) fn show(&mut self, text: &str) -> io::Result<()> {
        match std::mem::replace(&mut self.0, Shown::Text) {
            Shown::Text => Ok(()),
            _ => write(&format!("{CLEAR}{WRAP}{}", text.replace('\n', "\r\n"))),
        }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        self.repaint();
        give_back();
    }
}
