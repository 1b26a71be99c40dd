//! Finds links, codes and keys in pasted text, after undoing what mail programs and word processors do to them.
//!
//! Nothing here validates a code. The caller checks the candidates against the code's checksum or exact length.

use unicode_normalization::UnicodeNormalization as _;
use zeroize::Zeroizing;

use crate::lines::is_layout_mark;

/// The most characters of a text that are searched.
const CHARS_MAX: usize = 256 * 1024;
/// The most layers of percent-encoding that are removed. Each forwarding mail server may add one.
const ENCODING_LAYERS_MAX: usize = 4;
/// The most readings of one code's long dashes that are tried.
const READINGS_MAX: usize = 64;
/// Stands for space and quoting marks during cleaning.
const GAP: u8 = b' ';
/// Stands for an en or em dash, which a word processor makes of one, two or three hyphens.
const LONG_DASH: u8 = 0x01;
/// Stands for any other character outside ASCII.
const OTHER: u8 = 0x02;

/// Pasted text without line breaks, space, quoting marks, invisible characters and percent-encoding. Positions count
/// the characters that remain.
pub struct Pasted {
    ascii: Zeroizing<Vec<u8>>,
    /// The ascending positions before which space was removed. A word may end there.
    gaps: Vec<usize>,
}

impl Pasted {
    /// Cleans a text, which may be a whole mail.
    pub fn new(text: &str) -> Pasted {
        let mut text = to_ascii(text);
        for _ in 0..ENCODING_LAYERS_MAX {
            text = to_ascii(&Zeroizing::new(String::from_utf8_lossy(&decode_escapes(&text)).into_owned()));
        }
        let mut pasted = Pasted { ascii: Zeroizing::new(Vec::with_capacity(text.len())), gaps: Vec::new() };
        for &byte in text.iter() {
            match byte {
                GAP => pasted.gaps.push(pasted.ascii.len()),
                byte => pasted.ascii.push(byte),
            }
        }
        pasted
    }

    /// Returns the position behind each occurrence of `marker`, ignoring case.
    pub fn after<'a>(&'a self, marker: &'a str) -> impl Iterator<Item = usize> + 'a {
        let is_same = |(found, wanted): (&u8, u8)| with_hyphen(*found).eq_ignore_ascii_case(&wanted);
        let windows = self.ascii.windows(marker.len().max(1)).enumerate();
        windows.filter(move |(_, found)| found.iter().zip(marker.bytes()).all(is_same)).map(|(at, _)| at + marker.len())
    }

    /// Returns the characters from a position on, with each dash as a hyphen.
    pub fn chars_from(&self, at: usize) -> impl Iterator<Item = char> {
        self.ascii.iter().skip(at).map(|byte| char::from(with_hyphen(*byte)))
    }

    /// Returns whether a word may end before this position.
    pub fn is_word_boundary(&self, at: usize) -> bool {
        let is_in_word = |at: usize| self.ascii.get(at).is_some_and(u8::is_ascii_alphanumeric);
        at == 0 || !is_in_word(at - 1) || !is_in_word(at) || self.gaps.binary_search(&at).is_ok()
    }

    /// Returns the starts of the words that have at least `length` characters of base64url before any space.
    pub fn long_words(&self, length: usize) -> impl Iterator<Item = usize> {
        let is_word = move |at: &usize| {
            let next_gap = self.gaps.get(self.gaps.partition_point(|gap| gap <= at));
            self.ascii
                .get(*at..at + length)
                .is_some_and(|word| word.iter().all(|byte| is_base64url(with_hyphen(*byte))))
                && next_gap.is_none_or(|gap| *gap >= at + length)
                && self.is_word_boundary(*at)
        };
        (0..self.ascii.len()).filter(is_word)
    }

    /// Returns each way to read `length` characters of base64url from a position, with the position behind it. There are
    /// several if a long dash is among them.
    pub fn base64url(&self, at: usize, length: usize) -> Vec<(Zeroizing<String>, usize)> {
        let mut unfinished = vec![Zeroizing::new(String::with_capacity(length + 2))];
        let mut readings = Vec::new();
        for (at, &byte) in self.ascii.iter().enumerate().skip(at) {
            if unfinished.is_empty() || !is_base64url(with_hyphen(byte)) {
                break;
            }
            unfinished.iter_mut().for_each(|code| code.push(char::from(with_hyphen(byte))));
            if byte == LONG_DASH && unfinished.len() * 3 <= READINGS_MAX {
                let longer = |code: &Zeroizing<String>| ["-", "--"].map(|more| Zeroizing::new([code, more].concat()));
                let longer: Vec<_> = unfinished.iter().flat_map(longer).collect();
                unfinished.extend(longer);
            }
            let finished = unfinished.extract_if(.., |code| code.len() >= length);
            readings.extend(finished.filter(|code| code.len() == length).map(|code| (code, at + 1)));
        }
        readings
    }

    /// Returns the `N` bytes whose hex digits begin at a position. Colons may separate them.
    pub fn hex<const N: usize>(&self, at: usize) -> Option<[u8; N]> {
        let mut digits = self.ascii.iter().enumerate().skip(at).filter(|(_, byte)| **byte != b':');
        let (mut bytes, mut end) = ([0; N], at);
        for byte in &mut bytes {
            let ((_, high), (last, low)) = (digits.next()?, digits.next()?);
            (*byte, end) = (hex_byte(*high, *low)?, last + 1);
        }
        let has_more_digits = self.ascii.get(end).is_some_and(u8::is_ascii_hexdigit) && !self.is_word_boundary(end);
        (!has_more_digits).then_some(bytes)
    }

    /// Returns the candidates for a code that is printed as `groups` groups of four characters. If the text has other
    /// words too, dashes must join the groups: one check character cannot tell a code from a few short words.
    pub fn grouped_codes(&self, groups: usize) -> Vec<Zeroizing<String>> {
        let letters = |text: &[u8]| {
            Zeroizing::new(String::from_iter(
                text.iter().filter(|it| it.is_ascii_alphanumeric()).map(|it| char::from(*it)),
            ))
        };
        let all = letters(&self.ascii);
        if all.len() == groups * 4 {
            return vec![all];
        }
        let length = (groups * 5).saturating_sub(1).max(1);
        let fits = |(at, byte): (usize, &u8)| match at % 5 {
            4 => with_hyphen(*byte) == b'-',
            _ => byte.is_ascii_alphanumeric(),
        };
        let is_attached = |outside: Option<usize>, gap: usize| {
            let byte = outside.and_then(|at| self.ascii.get(at));
            byte.is_some_and(|byte| byte.is_ascii_alphanumeric() || with_hyphen(*byte) == b'-')
                && self.gaps.binary_search(&gap).is_err()
        };
        let is_code = |(at, code): &(usize, &[u8])| {
            code.iter().enumerate().all(fits)
                && !is_attached(at.checked_sub(1), *at)
                && !is_attached(Some(at + length), at + length)
        };
        let mut codes: Vec<_> =
            self.ascii.windows(length).enumerate().filter(is_code).map(|(_, it)| letters(it)).collect();
        codes.dedup();
        codes
    }
}

fn with_hyphen(byte: u8) -> u8 {
    if byte == LONG_DASH { b'-' } else { byte }
}

fn is_base64url(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_')
}

fn hex_byte(high: u8, low: u8) -> Option<u8> {
    u8::try_from(char::from(high).to_digit(16)? << 4 | char::from(low).to_digit(16)?).ok()
}

/// Maps each character to the ASCII one that it was typed as, or to a placeholder.
fn to_ascii(text: &str) -> Zeroizing<Vec<u8>> {
    let mut ascii = Zeroizing::new(Vec::with_capacity(text.len().min(CHARS_MAX)));
    // Markdown puts a backslash before `_` and `-`, and JSON before `/`.
    for c in text.nfkc().filter(|c| !is_layout_mark(*c) && *c != '\\').take(CHARS_MAX) {
        ascii.push(match c {
            '\u{1}' | '\u{2013}'..='\u{2015}' => LONG_DASH,
            '\u{2}' => OTHER,
            '\u{2010}'..='\u{2012}' | '\u{2212}' => b'-',
            '×' => b'x',
            // Quoting marks count anywhere, because a one-line input field removes the line breaks before them.
            c if c.is_whitespace() || c.is_control() || matches!(c, '>' | '|') => GAP,
            c => u8::try_from(c).ok().filter(u8::is_ascii).unwrap_or(OTHER),
        });
    }
    ascii
}

/// Removes one layer of percent-encoding, of quoted-printable and of Proofpoint's link encoding.
fn decode_escapes(text: &[u8]) -> Zeroizing<Vec<u8>> {
    const PROOFPOINT: &[u8] = b"/v2/url?u=";
    let mut decoded = Zeroizing::new(Vec::with_capacity(text.len()));
    let (mut rest, mut is_proofpoint) = (text, false);
    while let Some((&byte, after)) = rest.split_first() {
        if let Some(link) = rest.strip_prefix(PROOFPOINT) {
            decoded.push(GAP);
            (rest, is_proofpoint) = (link, true);
            continue;
        }
        is_proofpoint &= byte != b'&';
        let is_escape = byte == b'%' || (is_proofpoint && byte == b'-');
        let (byte, skipped) = match (byte, after, is_escape.then(|| escaped_byte(after)).flatten()) {
            (_, _, Some(escaped)) => escaped,
            (b'_', ..) if is_proofpoint => (b'/', 0),
            (b'=', [b'3', b'D', ..], _) => (b'=', 2),
            (b'=', [GAP, ..], _) => (GAP, 0),
            _ => (byte, 0),
        };
        decoded.push(byte);
        rest = &after[skipped..];
    }
    decoded
}

/// Reads the two hex digits of an escape, which a line break may divide. Returns the byte and the length read.
fn escaped_byte(text: &[u8]) -> Option<(u8, usize)> {
    let mut digits = text.iter().enumerate().take(16).filter(|(_, byte)| **byte != GAP);
    let ((_, high), (last, low)) = (digits.next()?, digits.next()?);
    Some((hex_byte(*high, *low)?, last + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn codes(text: &str) -> Vec<String> {
        let pasted = Pasted::new(text);
        let readings = pasted.after("#/key/").flat_map(|at| pasted.base64url(at, 8));
        readings.filter(|(_, end)| pasted.is_word_boundary(*end)).map(|(code, _)| code.to_string()).collect()
    }

    #[test]
    fn code_survives_mail_and_word_processors() {
        for text in [
            "Join us: <https://h/#/key/a--b_0x1>. Bye",
            "> https://h/#/k\r\n> ey/a--b\r\n> _0x1 bye",
            "Приглашаю тебя присоединиться к нашей замечательной группе: h/#/key/a--b_0x1",
            "https://h/%23/key/a--b_0x1",
            "https://safe.example/?url=https%3A%2F%2Fh%2F%25\n23%2Fkey%2Fa--b_0x1&data=05",
            "https://urldefense.example/v2/url?u=https-3A__h_-23_key_a-2D-2Db-5F0x1&d=Dw",
            "“https://h/#/KEY/a—b_0×1”",
            "https://h/#/key/a-=\r\n-b\\_\u{200b}0\u{ad}x1%E2%80%8B",
            "ｈｔｔｐｓ://h/#/key/ａ\u{2011}-b_0x1。",
        ] {
            assert_eq!(codes(text), ["a--b_0x1"], "{text}");
        }
        assert!(codes("#/key/a--b_0x").is_empty() && codes("#/key/a--b_0x12").is_empty());
    }

    #[test]
    fn readings_of_dashes_are_bounded() {
        assert!(Pasted::new(&"—".repeat(500)).base64url(0, 88).len() <= READINGS_MAX);
    }

    #[test]
    fn hex_has_an_exact_length() {
        let hex = |text| Pasted::new(text).hex::<2>(0);
        assert_eq!(["0aFf", "0A:FF.", "0a\nff be there"].map(hex), [Some([10, 255]); 3]);
        assert_eq!(["0af", "0aff0", "0afg"].map(hex), [None; 3]);
    }

    #[test]
    fn grouped_code_is_found_among_words_only_with_its_dashes() {
        let found = |text| Vec::from_iter(Pasted::new(text).grouped_codes(2).iter().map(|code| code.to_string()));
        for text in ["7G2M Q4XD.", "«7G2M–Q4XD»", "Your code:  7G2M-\n> Q4XD then wait"] {
            assert_eq!(found(text), ["7G2MQ4XD"], "{text}");
        }
        for text in ["your code 7G2M Q4XD", "7G2M-Q4XD-09TB", "7G2M-Q4XD0", ""] {
            assert!(found(text).is_empty(), "{text}");
        }
    }
}
