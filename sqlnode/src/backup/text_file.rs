//! Reads small text files that people save with any editor: keys and credentials.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use zeroize::Zeroizing;

const FILE_BYTES_MAX: u64 = 256 * 1024;

/// Reads a file in UTF-8 or UTF-16, with or without a byte order mark.
pub(super) fn read_text_file(path: &Path) -> io::Result<Zeroizing<String>> {
    let mut bytes = Zeroizing::new(Vec::new());
    if File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other("it is too large to be a file of keys"));
    }
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        String::from_utf16_lossy(&Zeroizing::new(bytes.as_chunks().0.iter().copied().map(unit).collect::<Vec<_>>()))
    };
    Ok(Zeroizing::new(match bytes[..] {
        [0xff, 0xfe, ..] | [_, 0, ..] => utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, _, ..] => utf16(u16::from_be_bytes),
        _ => String::from_utf8_lossy(&bytes).into_owned(),
    }))
}

/// Returns the numbered lines that are neither empty nor comments, without surrounding space and invisible characters.
pub(super) fn content_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let is_padding =
        |letter: char| letter.is_whitespace() || letter.is_control() || "\u{feff}\u{200b}".contains(letter);
    let lines = text.lines().zip(1..).flat_map(|(line, number)| line.split('\r').map(move |line| (number, line)));
    let lines = lines.map(move |(number, line)| (number, line.trim_matches(is_padding)));
    lines.filter(|(_, line)| !line.is_empty() && !line.starts_with(['#', ';']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoding_line_ends_and_space_do_not_change_the_content() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for text in ["# é\none\ntwo", "\u{feff}one\r\n\r\n  two\u{a0}\r\n", "\tone\rtwo\r\u{1a}"] {
            let units = || text.encode_utf16();
            let utf16 = [u16::to_le_bytes, u16::to_be_bytes].map(|bytes| units().flat_map(bytes).collect::<Vec<u8>>());
            for bytes in utf16.into_iter().chain([text.as_bytes().to_vec()]) {
                std::fs::write(&file, bytes).unwrap();
                let read = read_text_file(file.path()).unwrap();
                assert_eq!(content_lines(&read).map(|(_, line)| line).collect::<Vec<_>>(), ["one", "two"], "{text:?}");
            }
        }
        assert!(read_text_file(Path::new("/dev/zero")).is_err());
    }
}
