//! Reads secrets from a prompt, a file or standard input, never from an argument, which other processes can read.

use super::output_redirect;
use crate::api::{ApiError, ErrorCode};
use clap::Args;
use std::io::{BufRead, BufReader, IsTerminal, Read};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// Longest secret read from a file or from standard input.
const SECRET_BYTES_MAX: u64 = 4096;

// The password source option. Not a doc comment, because clap would use it as the command's description.
#[derive(Args, Debug)]
pub(super) struct PasswordArgs {
    /// Read the password from the first line of this file; "-" reads standard input [default: ask]
    #[arg(long, value_name = "FILE", value_parser = super::paths::value_parser())]
    password_file: Option<PathBuf>,
}

impl PasswordArgs {
    /// Reads the password. With `confirm`, a prompt asks twice.
    pub(super) fn read(&self, confirm: bool) -> Result<Zeroizing<String>, ApiError> {
        match &self.password_file {
            None if std::io::stdin().is_terminal() => prompt_with_confirmation("Password: ", confirm),
            file => read_secret_line(file.as_deref(), "the password"),
        }
    }
}

/// Reads a current secret and a new password, from prompts or from two lines of a file or standard input.
pub(super) fn read_secret_and_new_password(file: Option<&Path>, old: &str) -> Result<[Zeroizing<String>; 2], ApiError> {
    if file.is_none() && std::io::stdin().is_terminal() {
        return Ok([prompt(old)?, prompt_with_confirmation("New password: ", true)?]);
    }
    read_secret_lines(file, "the passwords")
}

/// Returns a short-lived secret from its argument, or from standard input if the argument is "-" or absent.
pub(super) fn argument_or_stdin(given: Option<String>, what: &str) -> Result<Zeroizing<String>, ApiError> {
    if let Some(given) = given.filter(|given| given != "-") {
        return Ok(Zeroizing::new(given));
    }
    if std::io::stdin().is_terminal() {
        note!("Enter {what}:");
    }
    read_secret_line(None, what)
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

/// Reads the first line of `file`, or of standard input if it is "-" or absent. `what` names the secret in messages.
pub(super) fn read_secret_line(file: Option<&Path>, what: &str) -> Result<Zeroizing<String>, ApiError> {
    read_secret_lines(file, what).map(|[line]| line)
}

fn read_secret_lines<const N: usize>(file: Option<&Path>, what: &str) -> Result<[Zeroizing<String>; N], ApiError> {
    let Some(path) = file.filter(|path| path.as_os_str() != "-") else {
        let mut lines = [(); N].map(|()| Zeroizing::default());
        for line in &mut lines {
            match output_redirect::prompt_in_chat(&format!("{what}: "), true) {
                Some(answer) => *line = answer?,
                None => return read_first_lines(std::io::stdin(), "standard input"),
            }
        }
        return Ok(lines);
    };
    let shown = path.display().to_string();
    let file = std::fs::File::open(path)
        .map_err(|error| ApiError::new(ErrorCode::Invalid, format!("cannot read {what} from {shown}: {error}")))?;
    read_first_lines(file, &shown)
}

/// Reads the first `N` lines without their line endings. Does not wait for end of input, so the user need not type
/// Ctrl-D.
fn read_first_lines<const N: usize>(from: impl Read, name: &str) -> Result<[Zeroizing<String>; N], ApiError> {
    let mut from = BufReader::new(from.take(SECRET_BYTES_MAX));
    let mut lines = [(); N].map(|()| Zeroizing::new(String::new()));
    for (at, line) in lines.iter_mut().enumerate() {
        from.read_line(line)
            .map_err(|error| ApiError::new(ErrorCode::Invalid, format!("cannot read a line from {name}: {error}")))?;
        let length = line.trim_end_matches(['\r', '\n']).len();
        line.truncate(length);
        match at {
            _ if !line.is_empty() => {}
            0 => return Err(ApiError::new(ErrorCode::Invalid, format!("the first line of {name} is empty"))),
            at => {
                let text = format!("line {} of {name} is missing or empty", at + 1);
                return Err(ApiError::new(ErrorCode::Invalid, text));
            }
        }
    }
    Ok(lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_read_from_the_leading_lines() {
        assert_eq!(*read_first_lines::<1>(&b"secret word\r\nrest"[..], "x").unwrap()[0], "secret word");
        let [old, new] = read_first_lines(&b"old one\nnew one\n"[..], "x").unwrap();
        assert_eq!((old.as_str(), new.as_str()), ("old one", "new one"));
        assert!(read_first_lines::<2>(&b"old one\n"[..], "x").unwrap_err().message.contains("line 2"));
        assert!(read_first_lines::<1>(&b"\nsecond"[..], "x").unwrap_err().message.contains("empty"));
        assert!(read_first_lines::<1>(&b"\xff\xfe"[..], "x").is_err());
    }
}
