//! Reads secrets from a prompt, a file or standard input, never from an argument, which other processes can read.

use super::output_redirect;
use crate::api::{ApiError, ErrorCode};
use clap::Args;
use rockpool_device::client::trim_password;
use rockpool_text::{decode, read_path_until, read_until, trimmed_lines};
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

// The password source option. Not a doc comment, because clap would use it as the command's description.
#[derive(Args, Debug)]
pub(super) struct PasswordArgs {
    /// Read the password from the first line of this file; "-" reads standard input [default: ask]
    #[arg(long, value_name = "FILE", value_parser = super::paths::value_parser())]
    password_file: Option<PathBuf>,
}

impl PasswordArgs {
    /// Reads the password. A prompt asks twice for one that `is_new`.
    pub(super) fn read(&self, is_new: bool) -> Result<Zeroizing<String>, ApiError> {
        let [password] = match &self.password_file {
            None if std::io::stdin().is_terminal() => return prompt_with_confirmation("Password: ", is_new),
            file => read_secret_lines(file.as_deref(), "the password")?,
        };
        if is_new { checked_new_password(&password) } else { Ok(password) }
    }
}

/// Reads a current secret and a new password, from prompts or from two lines of a file or standard input.
pub(super) fn read_secret_and_new_password(file: Option<&Path>, old: &str) -> Result<[Zeroizing<String>; 2], ApiError> {
    if file.is_none() && std::io::stdin().is_terminal() {
        return Ok([prompt(old)?, prompt_with_confirmation("New password: ", true)?]);
    }
    let [old, new] = read_secret_lines(file, "the passwords")?;
    Ok([old, checked_new_password(&new)?])
}

/// Trims a new password from a file, and makes sure that its owner can type it.
fn checked_new_password(line: &str) -> Result<Zeroizing<String>, ApiError> {
    let password = trim_password(line);
    if password.contains(|c: char| c.is_control() && c != '\t') {
        let text = "the new password contains a control character. Save its file as UTF-8 text; nothing was changed";
        return Err(ApiError::new(ErrorCode::Invalid, text));
    }
    if password.starts_with(['"', '\'', '“']) && password.ends_with(['"', '\'', '”']) {
        note!("Note: the quotes around the new password are part of it");
    }
    Ok(password)
}

fn prompt(text: &str) -> Result<Zeroizing<String>, ApiError> {
    if let Some(answer) = output_redirect::prompt_in_chat(text, true) {
        return answer;
    }
    rpassword::prompt_password(text)
        .map(Zeroizing::new)
        .map_err(|error| ApiError::new(ErrorCode::Cancelled, format!("no password was given: {error}")))
}

pub(super) fn prompt_with_confirmation(question: &str, confirm: bool) -> Result<Zeroizing<String>, ApiError> {
    let password = prompt(question)?;
    if confirm && *prompt("Again: ")? != *password {
        return Err(ApiError::new(ErrorCode::Invalid, "the two passwords differ; nothing was changed"));
    }
    Ok(password)
}

/// Reads `N` secrets from the lines of `file`, or of standard input if it is "-" or absent. `what` names them in
/// messages. Does not wait for the end of input, so the user need not type Ctrl-D.
fn read_secret_lines<const N: usize>(file: Option<&Path>, what: &str) -> Result<[Zeroizing<String>; N], ApiError> {
    let has_all = |text: &str| trimmed_lines(text).count() >= N;
    let (name, bytes) = match file.filter(|path| path.as_os_str() != "-") {
        Some(path) => (path.display().to_string(), read_path_until(path, has_all)),
        None if output_redirect::is_active() => {
            let mut lines = [(); N].map(|()| Zeroizing::default());
            for line in &mut lines {
                *line = prompt(&format!("{what}: "))?;
            }
            return Ok(lines);
        }
        None => ("standard input".into(), read_until(std::io::stdin(), has_all)),
    };
    let invalid = |why: String| ApiError::new(ErrorCode::Invalid, format!("cannot read {what} from {name}: {why}"));
    first_lines(&bytes.map_err(|error| invalid(error.to_string()))?).map_err(invalid)
}

/// Returns the first `N` lines that are not blank. The very first keeps the space and byte order mark that earlier
/// releases took for part of a password, so that the cluster client can try both forms.
fn first_lines<const N: usize>(bytes: &[u8]) -> Result<[Zeroizing<String>; N], String> {
    let (text, lossy) = (decode(bytes), rockpool_text::decode_lossy(bytes));
    let mut found = trimmed_lines(&lossy);
    let mut lines = [(); N].map(|()| Zeroizing::new(String::new()));
    for (at, line) in lines.iter_mut().enumerate() {
        line.push_str(match found.next() {
            Some(line) if text.is_none() && line.contains(char::REPLACEMENT_CHARACTER) => {
                return Err("it is not UTF-8 or UTF-16; save it as UTF-8".into());
            }
            Some(line) => line,
            None if at == 0 => return Err("it is empty".into()),
            None => return Err(format!("line {} is missing or empty", at + 1)),
        });
    }
    let verbatim = bytes.split(|byte| *byte == b'\n').next().and_then(|line| str::from_utf8(line).ok());
    if let Some((first, verbatim)) = lines.first_mut().zip(verbatim.map(|line| line.trim_end_matches('\r')))
        && trim_password(verbatim) == trim_password(first)
    {
        *first = Zeroizing::new(verbatim.to_owned());
    }
    Ok(lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_editors_file_gives_the_same_passwords() {
        for text in ["old é\nnew é", "\u{feff}old é \r\nnew\u{a0}é\u{a0}\r\n\r\n", "\r old é\r\r\tnew é\rrest"] {
            let utf16 = |unit: fn(u16) -> [u8; 2]| Vec::from_iter(text.encode_utf16().flat_map(unit));
            for bytes in [text.into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
                assert_eq!(
                    first_lines(&bytes).unwrap().map(|line| trim_password(&line).to_string()),
                    ["old é", "new é"]
                );
            }
        }
    }

    #[test]
    fn first_line_stays_as_earlier_releases_read_it() {
        for (file, line) in [("\u{feff}secret word \r\nrest", "\u{feff}secret word "), ("p\0w\0\r\0\n\0", "p\0w\0\r\0")]
        {
            assert_eq!(*first_lines::<1>(file.as_bytes()).unwrap()[0], line);
        }
    }

    #[test]
    fn missing_lines_and_other_encodings_are_refused() {
        assert!(first_lines::<2>(b"old one\n").unwrap_err().contains("line 2"));
        assert!(first_lines::<1>(b"\xff\xfe").unwrap_err().contains("empty"));
        assert!(first_lines::<1>(b"caf\xe9 au lait").unwrap_err().contains("UTF-8"));
        assert!(checked_new_password("long\u{4}enough").is_err());
    }
}
