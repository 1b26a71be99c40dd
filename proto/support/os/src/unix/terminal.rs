//! The terminal's size and input mode.

use std::io::{self, Read};
use std::os::fd::AsFd;

use rustix::process::{Signal, kill_current_process_group};
use rustix::termios::{
    LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcdrain, tcgetattr, tcgetwinsize, tcsetattr,
};

/// Whether a character that is typed with AltGr arrives with Ctrl and Alt.
pub const ALT_GR_IS_CTRL_ALT: bool = false;

/// Returns the columns and rows of the terminal on standard output. Some terminals report zeros.
pub fn stdout_size() -> io::Result<(u16, u16)> {
    size(io::stdout())
}

/// Like [`stdout_size`], for standard error.
pub fn stderr_size() -> io::Result<(u16, u16)> {
    size(io::stderr())
}

fn size(stream: impl AsFd) -> io::Result<(u16, u16)> {
    let size = tcgetwinsize(stream)?;
    Ok((size.ws_col, size.ws_row))
}

/// Returns whether the terminal obeys the escape sequences that move the cursor.
pub fn supports_cursor_movement() -> bool {
    std::env::var("TERM").is_ok_and(|kind| !matches!(kind.as_str(), "" | "dumb" | "unknown" | "emacs"))
}

/// The settings of the terminal on standard input.
#[derive(Clone, Debug)]
pub struct Mode(Termios);

impl Mode {
    /// Reads the settings.
    pub fn current() -> io::Result<Mode> {
        Ok(Mode(tcgetattr(io::stdin())?))
    }

    /// Returns these settings without echo, line editing and keys that send signals.
    pub fn into_raw(mut self) -> Mode {
        self.0.make_raw();
        self
    }

    /// Puts the settings into effect at once.
    pub fn apply(&self) -> io::Result<()> {
        Ok(tcsetattr(io::stdin(), OptionalActions::Now, &self.0)?)
    }

    /// Returns whether both echo and edit lines alike.
    pub fn has_same_line_editing(&self, other: &Mode) -> bool {
        self.0.local_modes == other.0.local_modes
    }
}

/// Appends input until it pauses for so many tenths of a second, and discards what exceeds `bytes_max`. Returns the
/// number of bytes appended.
pub fn read_until_pause(bytes: &mut Vec<u8>, pause_tenths: u8, bytes_max: u64) -> io::Result<usize> {
    let before = tcgetattr(io::stdin())?;
    // Outside canonical mode, a last line without a line break can be read too, and a read ends after a pause.
    let mut timed = before.clone();
    timed.local_modes.remove(LocalModes::ICANON);
    timed.special_codes[SpecialCodeIndex::VMIN] = 0;
    timed.special_codes[SpecialCodeIndex::VTIME] = pause_tenths;
    tcsetattr(io::stdin(), OptionalActions::Now, &timed)?;
    let read = io::stdin().take(bytes_max).read_to_end(bytes);
    tcsetattr(io::stdin(), OptionalActions::Flush, &before)?;
    read
}

/// Suspends the process as Ctrl-Z normally does, and returns when it is in the foreground again.
pub fn suspend() -> io::Result<()> {
    kill_current_process_group(Signal::TSTP)?;
    // If the job was resumed in the background (`bg`), `tcdrain` blocks until it is in the foreground (`fg`).
    Ok(tcdrain(io::stdin())?)
}
