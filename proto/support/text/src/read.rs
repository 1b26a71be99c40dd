//! Bounded reads of small text files and streams. The buffers are erased on drop, since they often hold secrets.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use zeroize::Zeroizing;

use crate::decode_lossy;

const FILE_BYTES_MAX: usize = 256 * 1024;
/// Lower than for a file, because a stream is searched again after each line.
const STREAM_BYTES_MAX: usize = 16 * 1024;

/// Reads a whole file of at most 256 KiB.
pub fn read_file(path: &Path) -> io::Result<Zeroizing<Vec<u8>>> {
    let mut bytes = Zeroizing::new(Vec::with_capacity(FILE_BYTES_MAX + 1));
    if File::open(path)?.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)? > FILE_BYTES_MAX {
        return Err(io::Error::other("it is larger than 256 KiB"));
    }
    Ok(bytes)
}

/// Reads an ordinary file with [`read_file`], and a pipe or a device with [`read_until`].
pub fn read_path_until(path: &Path, is_enough: impl Fn(&str) -> bool) -> io::Result<Zeroizing<Vec<u8>>> {
    if path.metadata()?.is_file() { read_file(path) } else { read_until(File::open(path)?, is_enough) }
}

/// Reads lines until `is_enough` accepts the text so far, the stream ends, or 16 KiB are read. It takes nothing beyond
/// the last line, so the writer may keep the stream open, and the next secret may follow on it.
pub fn read_until(mut from: impl Read, is_enough: impl Fn(&str) -> bool) -> io::Result<Zeroizing<Vec<u8>>> {
    let (mut bytes, mut byte) = (Zeroizing::new(Vec::with_capacity(STREAM_BYTES_MAX)), [0]);
    while bytes.len() < STREAM_BYTES_MAX {
        match from.read_exact(&mut byte) {
            Ok(()) => bytes.push(byte[0]),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => break,
            Err(error) => return Err(error),
        }
        // In UTF-16 and UTF-32, zero bytes follow a line feed, and its byte also occurs within other characters.
        if matches!(bytes[..], [.., b'\n'] | [.., b'\n', 0] | [.., b'\n', 0, 0, 0]) {
            let (text, is_wide) = (decode_lossy(&bytes), bytes.contains(&0));
            if text.ends_with('\n') && (!is_wide || bytes.len().is_multiple_of(2)) && is_enough(&text) {
                break;
            }
        }
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trimmed_lines;

    #[test]
    fn stream_is_read_up_to_the_line_that_completes_the_text() {
        let encodings: [fn(&str) -> Vec<u8>; 3] = [
            |text| text.into(),
            |text| text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            |text| text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        ];
        for (encode, mark) in encodings.into_iter().flat_map(|encode| [(encode, ""), (encode, "\u{feff}")]) {
            // U+010A has the byte of a line feed.
            let bytes = encode(&format!("{mark}\r\none\r\ntwo \u{10a} more\r\nrest\n"));
            let mut stream = &bytes[..];
            let read = read_until(&mut stream, |text| trimmed_lines(text).count() == 2).unwrap();
            assert_eq!(*decode_lossy(&read), "\r\none\r\ntwo \u{10a} more\r\n");
            assert_eq!(stream, encode("rest\n"));
        }
    }

    #[test]
    fn reads_are_bounded() {
        assert_eq!(read_until(io::repeat(b'a'), |_| false).unwrap().len(), STREAM_BYTES_MAX);
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(FILE_BYTES_MAX as u64 + 1).unwrap();
        assert!(read_path_until(file.path(), |_| true).is_err());
    }
}
