//! Root's password, which the first node generates and every node stores in a `pgpass` file for `psql`.

use std::fmt;
use std::path::{Path, PathBuf};

use parking_lot::RwLock;
use zeroize::Zeroizing;

use super::folder::{read_small_file, write_atomically};
use crate::error::StartError;

/// 32 letters and digits that are hard to confuse, so each carries five bits.
const ALPHABET: &[u8; 32] = b"abcdefghijkmnpqrstuvwxyz23456789";

/// Encodes 20 random bytes as a password of 32 characters (160 bits), none of which needs escaping in a pgpass file.
pub fn generate_password(random: [u8; 20]) -> String {
    let mut password = String::with_capacity(32);
    for chunk in random.chunks(5) {
        let bits = chunk.iter().fold(0u64, |bits, byte| bits << 8 | u64::from(*byte));
        for place in (0..8).rev() {
            password.push(char::from(ALPHABET[(bits >> (place * 5)) as usize & 31]));
        }
    }
    password
}

/// Writes `DIR/pgpass` with one line for root on any host and port, so that it works for every node of the cluster.
pub fn write_pgpass(folder: &Path, password: &str) -> Result<(), StartError> {
    let mut line = String::from(PGPASS_LINE_PREFIX);
    for letter in password.chars() {
        if matches!(letter, ':' | '\\') {
            line.push('\\');
        }
        line.push(letter);
    }
    line.push('\n');
    write_atomically(&folder.join("pgpass"), line.as_bytes(), 0o600)
}

/// Reads root's password from the folder's `pgpass`, if it is there.
pub fn read_pgpass(folder: &Path) -> Result<Option<String>, StartError> {
    let text = read_small_file(&folder.join("pgpass"))?;
    let Some(line) = text.as_deref().and_then(|text| {
        rockpool_text::numbered_lines(text).find_map(|(_, line)| line.strip_prefix(PGPASS_LINE_PREFIX))
    }) else {
        return Ok(None);
    };
    let mut password = String::new();
    let mut letters = line.chars();
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => password.extend(letters.next()),
            ':' => break,
            _ => password.push(letter),
        }
    }
    Ok(Some(password))
}

const PGPASS_LINE_PREFIX: &str = "*:*:*:root:";

/// This node's copy of root's password, which is stored in `pgpass` and sent to joining nodes.
pub struct RootPassword {
    folder: PathBuf,
    current: RwLock<Zeroizing<String>>,
}

impl fmt::Debug for RootPassword {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RootPassword(..)")
    }
}

impl RootPassword {
    /// Wraps the password that is currently stored in the folder.
    pub fn new(folder: &Path, current: Zeroizing<String>) -> Self {
        RootPassword { folder: folder.to_owned(), current: RwLock::new(current) }
    }

    pub fn current(&self) -> Zeroizing<String> {
        self.current.read().clone()
    }

    /// Replaces the password in memory and in `pgpass`.
    pub fn replace(&self, password: &str) -> Result<(), String> {
        if password.contains(['\n', '\r']) {
            return Err("a pgpass file can't hold one with line breaks".to_owned());
        }
        let mut current = self.current.write();
        write_pgpass(&self.folder, password).map_err(|error| error.to_string())?;
        *current = Zeroizing::new(password.to_owned());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_password_file_is_for_its_owner_only_and_reads_back() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(read_pgpass(folder.path()).unwrap(), None);
        let password = generate_password([0xa5; 20]);
        assert_eq!(password.len(), 32);
        write_pgpass(folder.path(), &password).unwrap();
        assert_eq!(read_pgpass(folder.path()).unwrap(), Some(password));
        let mode = std::fs::metadata(folder.path().join("pgpass")).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }

    #[test]
    fn password_with_special_characters_round_trips_and_newline_is_rejected() {
        let folder = tempfile::tempdir().unwrap();
        let kept = RootPassword::new(folder.path(), Zeroizing::new("first".to_owned()));
        let chosen = r"a:b\c # d\\:";
        kept.replace(chosen).unwrap();
        assert_eq!(read_pgpass(folder.path()).unwrap().as_deref(), Some(chosen));
        assert!(kept.replace("two\nlines").is_err());
        assert_eq!(kept.current().as_str(), chosen);
        assert_eq!(read_pgpass(folder.path()).unwrap().as_deref(), Some(chosen));
    }
}
