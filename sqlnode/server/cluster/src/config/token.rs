//! Sources of the join token. A file or the environment is preferred to an argument, which every process on a host can
//! read.

use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

use rockpool_text::{decode_lossy, read_path_until, read_until};
use zeroize::Zeroizing;

use crate::error::{ConfigError, Origin};
use crate::identity::JoinToken;

/// The source of a join token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TokenSource {
    /// A token given directly, as in the environment or the configuration file.
    Given(JoinToken),
    /// A file that contains a token, or standard input for `-`. It is read only when needed, since the file may be
    /// deleted after the node has joined.
    File(PathBuf),
}

impl TokenSource {
    /// Reads the token, blocking until it is available.
    pub fn read(&self) -> Result<JoinToken, ConfigError> {
        let path = match self {
            TokenSource::Given(token) => return Ok(token.clone()),
            TokenSource::File(path) => path,
        };
        let refused = |reason: String| ConfigError::BadValue {
            origin: Origin::Flag("--token-file".to_owned()),
            key: "token_file",
            value: path.display().to_string(),
            reason,
        };
        let bytes = read_up_to_token(path).map_err(|error| refused(format!("it can't be read ({error})")))?;
        decode_lossy(&bytes).parse().map_err(|_| {
            refused("it contains no token, or several; `rockpool-node token` on a member prints one".to_owned())
        })
    }

    /// Returns the token if it can be read without prompting. Used by a node that has already joined.
    pub fn peek(&self) -> Option<JoinToken> {
        let asks = matches!(self, TokenSource::File(path) if is_standard_input(path)) && io::stdin().is_terminal();
        if asks { None } else { self.read().ok() }
    }
}

fn is_standard_input(path: &Path) -> bool {
    path.as_os_str() == "-"
}

fn read_up_to_token(path: &Path) -> io::Result<Zeroizing<Vec<u8>>> {
    let has_token = |text: &str| text.parse::<JoinToken>().is_ok();
    if !is_standard_input(path) {
        return read_path_until(path, has_token);
    }
    let is_typed = io::stdin().is_terminal();
    if is_typed {
        // Prompt, so that the user sees why the program is waiting.
        let _ = io::Write::write_all(&mut io::stderr(), b"Token (an empty line gives up): ");
    }
    read_until(io::stdin().lock(), |text| has_token(text) || (is_typed && (text == "\n" || text.ends_with("\n\n"))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::Fingerprint;

    #[test]
    fn token_is_read_from_any_editors_file_and_errors_hide_file_contents() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("token");
        let token = JoinToken { fingerprint: Fingerprint([1; 32]), id: [2; 8], secret: [3; 32] };
        let source = TokenSource::File(path.clone());
        assert!(source.read().unwrap_err().to_string().contains("can't be read"));
        std::fs::write(&path, format!("{token}\nand more")).unwrap();
        assert_eq!(source.read().unwrap(), token);
        let mail = format!("\u{feff}Here it is:\r\n\r\n> {token}.\r\n");
        std::fs::write(&path, Vec::from_iter(mail.encode_utf16().flat_map(u16::to_le_bytes))).unwrap();
        assert_eq!(source.peek(), Some(token));
        std::fs::write(&path, "swordfish").unwrap();
        let error = source.read().unwrap_err().to_string();
        assert!(error.contains("no token") && !error.contains("swordfish"), "{error}");
        assert_eq!(source.peek(), None);
    }
}
