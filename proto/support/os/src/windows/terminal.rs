//! The console's size and input mode.

use std::io;
use std::time::Duration;

use crossterm::event::{self, Event, KeyCode, KeyEventKind};
use winapi_util::{AsHandleRef, console};

/// Whether a character that is typed with AltGr arrives with Ctrl and Alt.
pub const ALT_GR_IS_CTRL_ALT: bool = true;

const ENABLE_PROCESSED_INPUT: u32 = 0x1;
const ENABLE_LINE_INPUT: u32 = 0x2;
const ENABLE_ECHO_INPUT: u32 = 0x4;
const ENABLE_WINDOW_INPUT: u32 = 0x8;
const LINE_EDITING: u32 = ENABLE_PROCESSED_INPUT | ENABLE_LINE_INPUT | ENABLE_ECHO_INPUT;
const ENABLE_PROCESSED_OUTPUT: u32 = 0x1;
const ENABLE_VIRTUAL_TERMINAL_PROCESSING: u32 = 0x4;

/// Returns the columns and rows of the console window on standard output.
pub fn stdout_size() -> io::Result<(u16, u16)> {
    size(io::stdout())
}

/// Like [`stdout_size`], for standard error.
pub fn stderr_size() -> io::Result<(u16, u16)> {
    size(io::stderr())
}

fn size(stream: impl AsHandleRef) -> io::Result<(u16, u16)> {
    let window = console::screen_buffer_info(stream)?.window_rect();
    Ok((window.right.abs_diff(window.left) + 1, window.bottom.abs_diff(window.top) + 1))
}

pub(super) fn enable_escape_sequences(stream: impl AsHandleRef) -> io::Result<()> {
    console::set_mode(&stream, console::mode(&stream)? | ENABLE_PROCESSED_OUTPUT | ENABLE_VIRTUAL_TERMINAL_PROCESSING)
}

/// Returns whether the console obeys the escape sequences that move the cursor. It sets no `$TERM`.
pub fn supports_cursor_movement() -> bool {
    std::env::var_os("TERM").is_none_or(|kind| kind != "dumb") && enable_escape_sequences(io::stdout()).is_ok()
}

/// The settings of the console on standard input.
#[derive(Clone, Debug)]
pub struct Mode(u32);

impl Mode {
    /// Reads the settings.
    pub fn current() -> io::Result<Mode> {
        console::mode(io::stdin()).map(Mode)
    }

    /// Returns these settings without echo and line editing, with Ctrl-C as a key and with resize events.
    pub fn into_raw(self) -> Mode {
        Mode((self.0 & !LINE_EDITING) | ENABLE_WINDOW_INPUT)
    }

    /// Puts the settings into effect at once.
    pub fn apply(&self) -> io::Result<()> {
        console::set_mode(io::stdin(), self.0)
    }

    /// Returns whether both echo and edit lines alike.
    pub fn has_same_line_editing(&self, other: &Mode) -> bool {
        self.0 & LINE_EDITING == other.0 & LINE_EDITING
    }
}

/// Appends input until it pauses for so many tenths of a second, and discards what exceeds `bytes_max`. Returns the
/// number of bytes appended.
pub fn read_until_pause(bytes: &mut Vec<u8>, pause_tenths: u8, bytes_max: u64) -> io::Result<usize> {
    let start = bytes.len();
    while event::poll(Duration::from_millis(100 * u64::from(pause_tenths)))? {
        let Event::Key(key) = event::read()? else { continue };
        let typed = match key.code {
            KeyCode::Char(typed) => typed,
            KeyCode::Enter => '\n',
            KeyCode::Tab => '\t',
            _ => continue,
        };
        if key.kind != KeyEventKind::Release && ((bytes.len() - start) as u64) < bytes_max {
            bytes.extend_from_slice(typed.encode_utf8(&mut [0; 4]).as_bytes());
        }
    }
    Ok(bytes.len() - start)
}

/// Returns at once: a process cannot be suspended.
pub fn suspend() -> io::Result<()> {
    Ok(())
}
