//! Reads an invite, a code or a name from an argument, a file, a pipe or the terminal, however many lines it has.

use std::io::{self, IsTerminal};
use std::path::Path;

use rockpool_text::{decode_lossy, read_path_until, read_until, trimmed_lines};
use zeroize::Zeroizing;

use super::{output_redirect, print};
use crate::api::{ApiError, ErrorCode};

/// The pause that ends a paste, in tenths of a second.
const PASTE_PAUSE_TENTHS: u8 = 3;
const PASTE_BYTES_MAX: u64 = 256 * 1024;

/// Parses the argument, or standard input if the argument is "-" or absent. `what` names the text in messages.
pub(super) fn from_argument<T>(
    given: Option<&str>,
    what: &str,
    parse: impl Fn(&str) -> Result<T, ApiError>,
) -> Result<T, ApiError> {
    match given.filter(|given| *given != "-") {
        Some(given) => parse(given),
        None => from_file(None, what, parse),
    }
}

/// Parses a file, or standard input if it is "-" or absent. A pipe is read only until `parse` accepts the text.
pub(super) fn from_file<T>(
    file: Option<&Path>,
    what: &str,
    parse: impl Fn(&str) -> Result<T, ApiError>,
) -> Result<T, ApiError> {
    let is_complete = |text: &str| parse(text).is_ok();
    let (name, bytes) = match file.filter(|path| path.as_os_str() != "-") {
        Some(path) => (print::format_path(path), read_path_until(path, is_complete)),
        None => match output_redirect::prompt_in_chat(&format!("{what}: "), true) {
            Some(answer) => return parse(&answer?),
            None if io::stdin().is_terminal() => {
                note!("Enter {what}:");
                ("the terminal".into(), read_paste())
            }
            None => ("standard input".into(), read_until(io::stdin(), is_complete)),
        },
    };
    let invalid = |why: String| ApiError::new(ErrorCode::Invalid, format!("cannot read {what} from {name}: {why}"));
    let text = decode_lossy(&bytes.map_err(|error| invalid(error.to_string()))?);
    if trimmed_lines(&text).next().is_none() { Err(invalid("it is empty".into())) } else { parse(&text) }
}

/// Reads a line from the terminal, and the rest of the paste that it began. The shell would run what is left unread.
fn read_paste() -> io::Result<Zeroizing<Vec<u8>>> {
    let mut bytes = read_until(io::stdin(), |_| true)?;
    let rest = rockpool_os::terminal::read_until_pause(&mut bytes, PASTE_PAUSE_TENTHS, PASTE_BYTES_MAX)?;
    if rest > 0 && !bytes.ends_with(b"\n") {
        note!("");
    }
    Ok(bytes)
}
