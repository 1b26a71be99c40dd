//! Reads a backup's passphrase. It is the same whether it is typed, or saved by any editor.

use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::path::Path;

use zeroize::Zeroizing;

use crate::api::{ApiError, ErrorCode};
use crate::cli::{print, secret};

const FILE_BYTES_MAX: u64 = 8192;

/// Reads the passphrase from a file, from standard input for "-", or from a prompt. With `confirm`, a prompt asks twice.
pub(super) fn read(file: Option<&Path>, confirm: bool) -> Result<Zeroizing<String>, ApiError> {
    let passphrase = read_unchecked(file, confirm)?;
    if confirm && rockpool_text::trim(&passphrase) != passphrase.as_str() {
        let text =
            "the passphrase begins or ends with an invisible character, which you could not type later. Remove it";
        return Err(ApiError::new(ErrorCode::Invalid, text));
    }
    Ok(passphrase)
}

/// Returns the passphrase as one would type it: pasting turns spaces into no-break ones.
pub(super) fn with_plain_spaces(passphrase: &str) -> Zeroizing<String> {
    let mut plain = Zeroizing::new(String::with_capacity(passphrase.len()));
    plain.extend(passphrase.chars().map(|c| if c.is_whitespace() && !c.is_control() { ' ' } else { c }));
    plain
}

fn read_unchecked(file: Option<&Path>, confirm: bool) -> Result<Zeroizing<String>, ApiError> {
    let invalid = |text| ApiError::new(ErrorCode::Invalid, text);
    let (name, from): (String, io::Result<Box<dyn Read>>) = match file.filter(|file| file.as_os_str() != "-") {
        Some(file) => (print::format_path(file), File::open(file).map(|file| Box::new(file) as _)),
        None if io::stdin().is_terminal() => {
            return Ok(Zeroizing::new(secret::prompt_with_confirmation("Passphrase: ", confirm)?.trim().to_owned()));
        }
        None => ("standard input".into(), Ok(Box::new(io::stdin()))),
    };
    let mut bytes = Zeroizing::new(Vec::new());
    let read = from.and_then(|from| from.take(FILE_BYTES_MAX).read_to_end(&mut bytes));
    read.map_err(|error| invalid(format!("cannot read the passphrase from {name}: {error}")))?;
    first_line(&bytes)
        .ok_or_else(|| invalid(format!("{name} holds no passphrase: it is empty, or not UTF-8 or UTF-16")))
}

/// Returns the first line that is not blank, without surrounding space. Nothing else may be trimmed, since the keys of
/// existing backups are derived from exactly this.
fn first_line(bytes: &[u8]) -> Option<Zeroizing<String>> {
    let text = rockpool_text::decode(bytes)?;
    let mut lines = text.split(['\r', '\n']).map(str::trim);
    lines.find(|line| !line.is_empty()).map(|line| Zeroizing::new(line.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::first_line;

    #[test]
    fn every_editors_encoding_gives_the_same_passphrase() {
        for text in ["low tide é", "\u{feff}low tide é\r\n", "\n  low tide é \t\nmore"] {
            let utf_16 = |bytes: fn(u16) -> [u8; 2]| Vec::from_iter(text.encode_utf16().flat_map(bytes));
            for bytes in [text.into(), utf_16(u16::to_le_bytes), utf_16(u16::to_be_bytes)] {
                assert_eq!(first_line(&bytes).as_deref().map(String::as_str), Some("low tide é"), "{bytes:?}");
            }
        }
        assert!([&b""[..], b" \r\n", b"caf\xe9"].into_iter().all(|bytes| first_line(bytes).is_none()));
    }
}
