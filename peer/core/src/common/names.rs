//! File names and text from other devices: validation, portability checks, and sanitizing for display.
//!
//! A file name is a byte string, stored as the sender's system had it. Only names that could escape the chosen folder,
//! or that are invalid everywhere, are refused ([`check_component`]). The offering device checks them so that its user
//! finds out, and each receiver checks again because the sender may lie. If a system cannot store a name, the driver
//! escapes it. Characters that could deceive a user are escaped for display, but stored unchanged.

use std::borrow::Cow;
use std::fmt::{self, Write as _};

use bytes::Bytes;
use rockpool_proto::limits::FILE_NAME_BYTES_MAX;
use unicode_normalization::UnicodeNormalization as _;

#[doc(hidden)]
pub use crate::aliases::names::*;

/// A file or folder name as the sender's system has it: bytes, usually UTF-8.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FileName(Bytes);

impl FileName {
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns the name's bytes in a shared buffer.
    pub fn to_bytes(&self) -> Bytes {
        self.0.clone()
    }

    /// Returns the name as text, if it is valid UTF-8.
    pub fn to_str(&self) -> Option<&str> {
        std::str::from_utf8(&self.0).ok()
    }

    /// Returns whether the name starts with a dot, which hides it on most systems.
    pub fn is_hidden(&self) -> bool {
        self.0.starts_with(b".")
    }

    /// Returns the name sanitized for display: see [`sanitize_file_name`].
    pub fn shown(&self) -> String {
        sanitize_file_name(&self.0)
    }
}

impl From<&str> for FileName {
    fn from(name: &str) -> FileName {
        FileName(Bytes::copy_from_slice(name.as_bytes()))
    }
}

impl From<Vec<u8>> for FileName {
    fn from(name: Vec<u8>) -> FileName {
        FileName(name.into())
    }
}

impl From<Bytes> for FileName {
    fn from(name: Bytes) -> FileName {
        FileName(name)
    }
}

impl fmt::Debug for FileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.shown())
    }
}

/// Why a component of a path is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    /// The name has no bytes.
    #[error("an empty name")]
    Empty,
    /// The name is `.` or `..`.
    #[error("a name that means a folder above or itself")]
    Dots,
    /// The name contains `/`. This also covers absolute paths.
    #[error("a separator in a name")]
    Separator,
    /// The name contains NUL, which no system allows.
    #[error("a NUL in a name")]
    Nul,
    /// The name is longer than `FILE_NAME_BYTES_MAX`.
    #[error("a name of {0} bytes, more than 255")]
    TooLong(usize),
}

/// Validates one component of a path.
pub fn check_component(name: &[u8]) -> Result<(), NameError> {
    match name {
        b"" => Err(NameError::Empty),
        b"." | b".." => Err(NameError::Dots),
        name if name.len() > FILE_NAME_BYTES_MAX => Err(NameError::TooLong(name.len())),
        name if name.contains(&b'/') => Err(NameError::Separator),
        name if name.contains(&0) => Err(NameError::Nul),
        _ => Ok(()),
    }
}

/// Why some systems cannot store a name that is valid on others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotPortable {
    /// The name is not UTF-8, which some file systems require.
    #[error("it is not UTF-8")]
    NotText,
    /// The name contains a backslash, a separator on Windows.
    #[error("it holds a backslash")]
    Backslash,
    /// The name contains a control character, such as a line feed or an escape.
    #[error("it holds a control character")]
    Control,
    /// The name contains `:` (streams, drives) or another character that Windows forbids.
    #[error("it holds the character {0:?}")]
    Forbidden(char),
    /// The name is a Windows device such as `NUL`, `CON` or `COM1`, with or without an extension.
    #[error("it is a device on Windows")]
    Reserved,
    /// The name ends in a dot or a space, which Windows drops.
    #[error("it ends with a dot or a space")]
    TrailingDotOrSpace,
}

/// Checks that every common system can store a name.
pub fn check_portable(name: &[u8]) -> Result<(), NotPortable> {
    let name = std::str::from_utf8(name).map_err(|_| NotPortable::NotText)?;
    for c in name.chars() {
        match c {
            '\\' => return Err(NotPortable::Backslash),
            c if c.is_control() => return Err(NotPortable::Control),
            ':' | '*' | '?' | '"' | '<' | '>' | '|' => return Err(NotPortable::Forbidden(c)),
            _ => {}
        }
    }
    if name.ends_with(['.', ' ']) {
        return Err(NotPortable::TrailingDotOrSpace);
    }
    if is_reserved(name) { Err(NotPortable::Reserved) } else { Ok(()) }
}

/// Returns whether Windows reserves the name for a device, whatever follows the first dot.
pub fn is_reserved(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or(name).trim_end().to_ascii_uppercase();
    match stem.as_str() {
        "CON" | "PRN" | "AUX" | "NUL" | "CONIN$" | "CONOUT$" => true,
        stem => {
            let number = stem.strip_prefix("COM").or_else(|| stem.strip_prefix("LPT"));
            number.is_some_and(|number| {
                let mut digits = number.chars();
                matches!((digits.next(), digits.next()), (Some('0'..='9' | '¹' | '²' | '³'), None))
            })
        }
    }
}

/// Returns whether a character has no width or changes how its neighbours are displayed.
pub fn is_invisible(c: char) -> bool {
    matches!(c,
        '\u{00ad}' | '\u{034f}' | '\u{061c}' | '\u{115f}' | '\u{1160}' | '\u{17b4}' | '\u{17b5}'
        | '\u{180b}'..='\u{180f}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}'
        | '\u{3164}' | '\u{feff}' | '\u{ffa0}' | '\u{fff0}'..='\u{fffb}' | '\u{1d173}'..='\u{1d17a}'
        | '\u{e0000}'..='\u{e0fff}')
        || matches!(c, '\u{e000}'..='\u{f8ff}' | '\u{f0000}'..='\u{10ffff}')
}

/// Returns a case-folded, normalized key that is equal for names that collide on some system.
pub fn collision_key(name: &FileName) -> Cow<'_, [u8]> {
    let Some(name) = name.to_str() else { return Cow::Borrowed(name.as_bytes()) };
    // Upper-casing and then lower-casing also folds final sigma and sharp s, which a single step does not.
    let folded: String = name.nfkc().flat_map(char::to_uppercase).flat_map(char::to_lowercase).collect();
    Cow::Owned(folded.nfc().collect::<String>().into_bytes())
}

/// Sanitizes text from another device for a terminal: one line, with no escape sequences, invisible characters or
/// bidirectional overrides. Such characters are shown as `\u{..}`.
pub fn sanitize_for_display(text: &str) -> String {
    sanitize(text, DisplayMode::Line)
}

/// Sanitizes a multi-line message for a terminal, keeping tabs and any system's line breaks. Soft hyphens, zero-width
/// spaces and direction marks are normal in prose, so they are left out instead of escaped.
pub fn sanitize_lines_for_display(text: &str) -> String {
    sanitize(&unix_lines(text), DisplayMode::Lines)
}

/// Sanitizes a file name for a terminal, so that it cannot be mistaken for another. Besides what is escaped in any
/// text, repeated, leading and trailing spaces and look-alikes of the extension dot and the separator are shown as
/// `\u{..}`. A backslash is doubled, and bytes that are not UTF-8 are shown as `\x{..}`.
pub fn sanitize_file_name(name: &[u8]) -> String {
    let mut shown = String::with_capacity(name.len());
    for chunk in name.utf8_chunks() {
        shown.push_str(&sanitize(chunk.valid(), DisplayMode::Name));
        for byte in chunk.invalid() {
            write!(shown, "\\x{{{byte:02x}}}").expect("writing to a string can't fail");
        }
    }
    shown
}

/// Sanitizes a path for display by applying [`sanitize_file_name`] to each component.
pub fn sanitize_path(path: &[u8]) -> String {
    path.split(|byte| *byte == b'/').map(sanitize_file_name).collect::<Vec<_>>().join("/")
}

/// The maximum length of a name made by [`folder_name`].
const FOLDER_NAME_BYTES_MAX: usize = 100;

/// Derives a safe folder name from another device's text: portable, without hidden characters, and not mistakable for
/// another name or a command-line option.
pub fn folder_name(text: &str) -> String {
    let is_plain = |c: char| {
        let is_odd = c.is_control() || is_invisible(c) || matches!(c, '/' | '\\' | '%');
        !is_odd && !matches!(c, ':' | '*' | '?' | '"' | '<' | '>' | '|') && !is_deceptive(Some('x'), c, Some('x'))
    };
    let plain: String = text.chars().map(|c| if is_plain(c) { c } else { '_' }).collect();
    let words = plain.split_whitespace().collect::<Vec<_>>().join(" ");
    let name = words.trim_start_matches(['.', '-', '~', ' ']);
    let name = name[..name.floor_char_boundary(FOLDER_NAME_BYTES_MAX)].trim_end_matches(['.', ' ']);
    match name {
        "" => "offer".into(),
        name if is_reserved(name) => format!("_{name}"),
        name => name.into(),
    }
}

/// Returns whether two names are equal apart from case and Unicode normalization, which some file systems change.
pub fn is_same_name(one: &[u8], other: &[u8]) -> bool {
    collision_key(&FileName::from(one.to_vec())) == collision_key(&FileName::from(other.to_vec()))
}

/// Converts all line endings to line feeds.
pub fn unix_lines(text: &str) -> Cow<'_, str> {
    match text.contains('\r') {
        true => Cow::Owned(text.replace("\r\n", "\n").replace('\r', "\n")),
        false => Cow::Borrowed(text),
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum DisplayMode {
    Line,
    Lines,
    Name,
}

fn sanitize(text: &str, what: DisplayMode) -> String {
    let mut shown = String::with_capacity(text.len());
    let mut marks = 0;
    let mut before = None;
    let mut characters = text.chars().peekable();
    while let Some(c) = characters.next() {
        if c == '🏴'
            && what != DisplayMode::Name
            && let Some(tags) = flag_tags(characters.clone())
        {
            shown.push(c);
            shown.extend(characters.by_ref().take(tags));
            (before, marks) = (Some(c), 0);
            continue;
        }
        let after = characters.peek().copied();
        // Limit stacked combining marks, which would cover the neighbouring lines.
        marks = if unicode_normalization::char::is_combining_mark(c) { marks + 1 } else { 0 };
        let is_kept = match c {
            '\n' | '\t' => what == DisplayMode::Lines,
            c if c.is_control() => false,
            '\u{200c}' | '\u{200d}' => is_legitimate_joiner(before, c, after),
            '\u{fe00}'..='\u{fe0f}' => before.is_some_and(|before| !before.is_ascii() || is_keycap(before)),
            c if is_invisible(c) => false,
            c if what == DisplayMode::Name => !is_deceptive(before, c, after),
            _ => true,
        };
        if c == '\\' && what == DisplayMode::Name {
            shown.push_str("\\\\");
        } else if is_kept && marks <= 8 {
            shown.push(c);
        } else if what != DisplayMode::Lines || !is_typographic(c) {
            write!(shown, "\\u{{{:x}}}", u32::from(c)).expect("writing to a string can't fail");
        }
        before = Some(c);
    }
    shown
}

/// Returns whether an invisible character only guides hyphenation, line breaks, shaping or the direction of a script.
/// Bidirectional overrides, which reverse letters, are not among these.
fn is_typographic(c: char) -> bool {
    matches!(c,
        '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{180b}'..='\u{180f}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202c}'
        | '\u{2060}' | '\u{2066}'..='\u{2069}' | '\u{fe00}'..='\u{fe0f}' | '\u{feff}' | '\u{e0100}'..='\u{e01ef}')
}

/// Returns the number of tag characters that turn a preceding black flag into a region's flag, such as Scotland's.
fn flag_tags(after: impl Iterator<Item = char>) -> Option<usize> {
    let is_letter_or_digit = |c: char| matches!(c, '\u{e0030}'..='\u{e0039}' | '\u{e0061}'..='\u{e007a}');
    let (letters, end) = after.take(7).enumerate().find(|(_, c)| !is_letter_or_digit(*c))?;
    (letters >= 3 && end == '\u{e007f}').then_some(letters + 1)
}

/// Returns whether a zero-width joiner or non-joiner is legitimate here: between letters of a script that needs it, or
/// within an emoji.
fn is_legitimate_joiner(before: Option<char>, joiner: char, after: Option<char>) -> bool {
    let is_letter = |c: char| {
        matches!(c, '\u{600}'..='\u{8ff}' | '\u{900}'..='\u{dff}' | '\u{1000}'..='\u{109f}' | '\u{1780}'..='\u{18af}'
            | '\u{fb50}'..='\u{fdff}' | '\u{fe70}'..='\u{fefc}' | '\u{11000}'..='\u{11fff}')
    };
    let is_emoji = |c: char| matches!(c, '\u{2190}'..='\u{2bff}' | '\u{fe0f}' | '\u{1f000}'..='\u{1faff}');
    match (before, after) {
        (Some(before), Some(after)) if is_letter(before) && is_letter(after) => true,
        (Some(before), Some(after)) => joiner == '\u{200d}' && is_emoji(before) && is_emoji(after),
        _ => false,
    }
}

fn is_keycap(c: char) -> bool {
    matches!(c, '0'..='9' | '#' | '*')
}

/// Returns whether a character could disguise a name: padding that hides the extension, a fake dot, or a fake
/// separator.
fn is_deceptive(before: Option<char>, c: char, after: Option<char>) -> bool {
    match c {
        c if c.is_whitespace() => before.is_none_or(char::is_whitespace) || after.is_none(),
        '\u{2024}' | '\u{fe52}' | '\u{ff0e}' => after.is_some_and(|after| after.is_ascii_alphanumeric()),
        '\u{2044}' | '\u{2215}' | '\u{29f8}' | '\u{ff0f}' => true,
        '\u{2800}' => true, // The Braille blank looks like a space.
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_name_refused(name: &str, why: NameError) {
        assert_eq!(check_component(name.as_bytes()), Err(why), "{name:?}");
    }

    fn collision_key_of(name: &str) -> Vec<u8> {
        collision_key(&name.into()).into_owned()
    }

    fn sanitized_name(name: &str) -> String {
        sanitize_file_name(name.as_bytes())
    }

    /// Path traversal, as reported in croc#593, magic-wormhole 0.23 and 0.24, GSConnect#2163 and LocalSend#3263.
    #[test]
    fn prose_shows_no_escapes_for_typography_and_flags() {
        let scotland = "🏴\u{e0067}\u{e0062}\u{e0073}\u{e0063}\u{e0074}\u{e007f}";
        let text = format!("שלום\u{200f} co\u{ad}op \u{2068}a\u{2069} {scotland}");
        assert_eq!(sanitize_lines_for_display(&text), format!("שלום coop a {scotland}"));
        assert_eq!(sanitize_for_display(scotland), scotland);
        assert_eq!(sanitize_lines_for_display("\u{202e}🏴\u{e0067}"), "\\u{202e}🏴\\u{e0067}");
        assert_eq!(sanitize_file_name("co\u{ad}op".as_bytes()), "co\\u{ad}op");
    }

    #[test]
    fn rejects_path_traversal_names() {
        assert_name_refused("..", NameError::Dots);
        assert_name_refused(".", NameError::Dots);
        assert_name_refused("", NameError::Empty);
        assert_name_refused("/etc", NameError::Separator);
        assert_name_refused("a/../../b", NameError::Separator);
        assert_name_refused("./x", NameError::Separator);
        assert_name_refused("a\0b", NameError::Nul);
        for name in ["...", "..a", "..\\b"] {
            assert_eq!(check_component(name.as_bytes()), Ok(()), "an ordinary name: {name}");
        }
    }

    #[test]
    fn names_are_bounded_in_bytes() {
        assert_eq!(check_component("a".repeat(255).as_bytes()), Ok(()));
        assert_name_refused(&"a".repeat(300), NameError::TooLong(300));
        assert_name_refused(&"ä".repeat(128), NameError::TooLong(256));
    }

    #[test]
    fn accepts_unusual_but_safe_names() {
        let odd = [
            "Screenshot from 2014-05-30 19:20:29.png",
            "what?",
            "a|b",
            "a.",
            "CON",
            "می\u{200c}خواهم.txt",
            "\u{202e}x",
        ];
        for name in odd {
            assert_eq!(check_component(name.as_bytes()), Ok(()), "{name}");
        }
        assert_eq!(check_component(b"caf\xe9"), Ok(()));
    }

    /// Names that are not portable, as reported in floe#310.
    #[test]
    fn detects_non_portable_names() {
        let why = |name: &str| check_portable(name.as_bytes()).unwrap_err();
        for name in ["NUL", "nul.txt", "Con", "com1", "LPT9.tar.gz", "aux .c", "COM²"] {
            assert_eq!(why(name), NotPortable::Reserved, "{name}");
        }
        assert_eq!(why("a:b"), NotPortable::Forbidden(':'));
        assert_eq!(why("a."), NotPortable::TrailingDotOrSpace);
        assert_eq!(why("a "), NotPortable::TrailingDotOrSpace);
        assert_eq!(why("a\\b"), NotPortable::Backslash);
        assert_eq!(why("a\nb"), NotPortable::Control);
        assert_eq!(check_portable(b"caf\xe9"), Err(NotPortable::NotText));
        let sound =
            ["COM", "COM10", "console", "nullable.rs", "conf", ".gitignore", "Übung 3.pdf", "日本語.txt", "🎉.png"];
        for name in sound {
            assert_eq!(check_portable(name.as_bytes()), Ok(()), "{name}");
        }
    }

    #[test]
    fn collision_keys_fold_case_and_composition() {
        assert_eq!(collision_key_of("README"), collision_key_of("readme"));
        assert_eq!(collision_key_of("a\u{308}"), collision_key_of("Ä"));
        assert_eq!(collision_key_of("ﬁle"), collision_key_of("FILE"));
        assert_eq!(collision_key_of("straße"), collision_key_of("STRASSE"));
        assert_ne!(collision_key_of("a"), collision_key_of("b"));
        let odd = FileName::from(b"\xff".to_vec());
        assert_ne!(collision_key(&odd), collision_key(&FileName::from(b"\xfe".to_vec())));
    }

    #[test]
    fn derived_folder_names_are_portable_and_not_deceptive() {
        for plain in ["5 items", "Übung 3", "日本語", "v1.2"] {
            assert_eq!(folder_name(plain), plain);
        }
        let odd = [
            ("../../etc", "_.._etc"),
            (".ssh", "ssh"),
            ("...", "offer"),
            ("", "offer"),
            ("-rf ~", "rf ~"),
            ("nul.txt", "_nul.txt"),
            ("a  b\nc\u{202e}", "a b_c_"),
            ("a\u{2215}b: 100%. ", "a_b_ 100_"),
        ];
        for (text, expected) in odd {
            assert_eq!(folder_name(text), expected, "{text:?}");
        }
        for name in odd.map(|(text, _)| folder_name(text)).into_iter().chain([folder_name(&"ü".repeat(200))]) {
            assert_eq!(check_portable(name.as_bytes()), Ok(()), "{name:?}");
            assert_eq!(sanitized_name(&name), name);
            assert!(name.len() <= FOLDER_NAME_BYTES_MAX);
        }
    }

    #[test]
    fn sanitized_text_has_no_escape_sequences() {
        assert_eq!(sanitize_for_display("a\x1b[31mb\u{202e}c\nd"), "a\\u{1b}[31mb\\u{202e}c\\u{a}d");
        assert_eq!(sanitize_lines_for_display("a\r\nb\tc\rd\n"), "a\nb\tc\nd\n");
        assert_eq!(sanitize_for_display("grüße 🎉"), "grüße 🎉");
        assert!(sanitize_for_display(&format!("z{}", "\u{301}".repeat(50))).contains("\\u{301}"));
    }

    #[test]
    fn keeps_zero_width_joiners_only_where_scripts_need_them() {
        for text in [
            "می\u{200c}خواهم",
            "👩\u{200d}👩\u{200d}👧",
            "🏳\u{fe0f}\u{200d}🌈",
            "क\u{94d}\u{200d}ष",
            "1\u{fe0f}\u{20e3}",
        ] {
            assert_eq!(sanitize_for_display(text), text);
            assert_eq!(sanitized_name(text), text);
        }
        assert_eq!(sanitized_name("pay\u{200d}pal"), "pay\\u{200d}pal");
        assert_eq!(sanitized_name("pay\u{200c}pal"), "pay\\u{200c}pal");
        assert_eq!(sanitized_name("a\u{fe0f}b"), "a\\u{fe0f}b");
        assert_eq!(sanitized_name("soft\u{ad}hyphen"), "soft\\u{ad}hyphen");
    }

    /// File name spoofing, as fixed in croc a6cc6104 and 21b92295, and magic-wormhole 0.13.
    #[test]
    fn escapes_file_name_spoofing_characters() {
        assert_eq!(sanitized_name("photo\u{202e}gpj.exe"), "photo\\u{202e}gpj.exe");
        assert_eq!(sanitized_name("photo.jpg    .exe"), "photo.jpg \\u{20}\\u{20}\\u{20}.exe");
        assert_eq!(sanitized_name("photo.jpg "), "photo.jpg\\u{20}");
        assert_eq!(sanitized_name("report\u{2024}pdf"), "report\\u{2024}pdf");
        assert_eq!(sanitized_name("etc\u{2215}passwd"), "etc\\u{2215}passwd");
        assert_eq!(sanitized_name("a\\u{202e}"), "a\\\\u{202e}");
        assert_eq!(sanitize_file_name(b"caf\xe9"), "caf\\x{e9}");
        let plain = ["Screenshot at 1.00.00\u{202f}PM.png", "第３．１章", "my file.tar.gz", "Übung 3.pdf"];
        for name in plain {
            assert_eq!(sanitized_name(name), name);
        }
    }
}
