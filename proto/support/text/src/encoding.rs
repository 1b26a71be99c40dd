//! Detects a text's encoding and decodes it.

use zeroize::Zeroizing;

/// Decodes UTF-8, UTF-16 or UTF-32, and drops leading byte order marks. Returns `None` for anything else: a legacy code
/// page cannot be told from another, and a guess would turn a password into a different one.
pub fn decode(bytes: &[u8]) -> Option<Zeroizing<String>> {
    let (text, is_exact) = decode_replacing(bytes);
    is_exact.then_some(text)
}

/// Like [`decode`], but replaces what cannot be decoded with U+FFFD.
pub fn decode_lossy(bytes: &[u8]) -> Zeroizing<String> {
    decode_replacing(bytes).0
}

/// Returns the text, and whether nothing had to be replaced.
fn decode_replacing(bytes: &[u8]) -> (Zeroizing<String>, bool) {
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let (units, rest) = bytes.as_chunks();
        collect(char::decode_utf16(units.iter().copied().map(unit)).map(Result::ok), !rest.is_empty(), bytes.len())
    };
    let utf32 = |unit: fn([u8; 4]) -> u32| {
        let (units, rest) = bytes.as_chunks();
        collect(units.iter().copied().map(unit).map(char::from_u32), !rest.is_empty(), bytes.len())
    };
    match bytes {
        [0xff, 0xfe, 0, 0, ..] => utf32(u32::from_le_bytes),
        [0, 0, 0xfe, 0xff, ..] => utf32(u32::from_be_bytes),
        [0xff, 0xfe, ..] => utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] => utf16(u16::from_be_bytes),
        _ if is_utf16_without_mark(bytes, 1) => utf16(u16::from_le_bytes),
        _ if is_utf16_without_mark(bytes, 0) => utf16(u16::from_be_bytes),
        _ => {
            let chars = bytes
                .utf8_chunks()
                .flat_map(|chunk| chunk.valid().chars().map(Some).chain((!chunk.invalid().is_empty()).then_some(None)));
            collect(chars, false, bytes.len())
        }
    }
}

/// Recognizes UTF-16 by the byte at offset `high` of each unit. It is zero for Latin letters, and for the other small
/// alphabets a control character that UTF-8 text does not contain.
fn is_utf16_without_mark(bytes: &[u8], high: usize) -> bool {
    let units = bytes.as_chunks::<2>().0;
    let small = units.iter().filter(|unit| unit[high] < b'\t' && **unit != [0, 0]).count();
    bytes.len().is_multiple_of(2) && small * 2 > units.len()
}

fn collect(chars: impl Iterator<Item = Option<char>>, is_cut: bool, bytes: usize) -> (Zeroizing<String>, bool) {
    // Reserve the worst case, since growing would leave a copy of a secret behind.
    let (mut text, mut is_exact) = (Zeroizing::new(String::with_capacity(bytes * 3)), true);
    for c in chars.chain(is_cut.then_some(None)).skip_while(|c| *c == Some('\u{feff}')) {
        is_exact &= c.is_some();
        text.push(c.unwrap_or(char::REPLACEMENT_CHARACTER));
    }
    (text, is_exact)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_unicode_encoding_gives_the_same_text() {
        for text in ["low tide é 🌊\r\n", "отлив в полдень\n", "x"] {
            let marked = format!("\u{feff}{text}");
            let mut files = vec![Vec::from_iter(marked.chars().flat_map(|c| u32::from(c).to_le_bytes()))];
            for saved in [text, &marked, &format!("\u{feff}{marked}")] {
                files.push(saved.into());
                files.extend(
                    [u16::to_le_bytes, u16::to_be_bytes]
                        .map(|unit| saved.encode_utf16().flat_map(unit).collect::<Vec<u8>>()),
                );
            }
            for bytes in files {
                assert_eq!(decode(&bytes).as_deref().map(String::as_str), Some(text), "{bytes:?}");
            }
        }
    }

    #[test]
    fn other_bytes_are_not_guessed() {
        for bytes in [&b"caf\xe9"[..], b"\xff\xfea\0b", b"\xff\xfe\0\xd8a\0"] {
            assert!(decode(bytes).is_none() && decode_lossy(bytes).contains('\u{fffd}'), "{bytes:?}");
        }
        for text in ["", "a\0b\n", "\0\0\0\0", "a\tb\t"] {
            assert_eq!(*decode(text.as_bytes()).unwrap(), text);
        }
    }
}
