//! Validation of client input: names, passwords and ids. Every refusal says how to fix the input.

use rockpool_proto::limits::{
    DISPLAY_NAME_CHARS_MAX, LOGIN_NAME_CHARS_MAX, NAME_BRACKETS, PASSWORD_BYTES_MAX, PASSWORD_CHARS_MIN,
};

use unicode_normalization::UnicodeNormalization as _;
use unicode_normalization::char::is_combining_mark;
use zeroize::Zeroizing;

use crate::database::{Refusal, RefusalKind};

/// Maximum characters of a name that are examined. It is far above any valid length, but far below what fits in a
/// request.
const CHARS_EXAMINED_MAX: usize = 1_000;

fn invalid_input_refusal(text: String) -> Refusal {
    Refusal::new(RefusalKind::Invalid, text)
}

/// Returns whether a character is invisible but affects rendering: bidirectional controls, zero-width fillers and
/// separators, and private-use characters. They can make a name look like another, or blank.
fn is_deceptive(c: char) -> bool {
    matches!(
        c,
        '\u{00ad}' | '\u{034f}' | '\u{061c}' | '\u{115f}' | '\u{1160}' | '\u{17b4}' | '\u{17b5}' | '\u{180b}'..='\u{180f}'
            | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{2800}'
            | '\u{3164}' | '\u{feff}' | '\u{ffa0}' | '\u{fff0}'..='\u{fffb}' | '\u{1d173}'..='\u{1d17a}'
            | '\u{e0000}'..='\u{e0fff}' | '\u{e000}'..='\u{f8ff}' | '\u{f0000}'..='\u{10ffff}'
    )
}

/// Returns whether a character is a zero-width joiner or a variation selector. Some scripts and many emoji need them,
/// but in login names they would allow distinct names that look identical.
fn is_joiner(c: char) -> bool {
    matches!(c, '\u{200c}' | '\u{200d}' | '\u{fe00}'..='\u{fe0f}')
}

fn validate_name(what: &str, text: &str, chars_max: usize) -> Result<String, Refusal> {
    // Normalize to NFC, so that names that look the same are equal, whatever keyboard they were typed on.
    let text: String = text.trim().nfc().take(CHARS_EXAMINED_MAX).collect();
    let visible = |c: char| !c.is_whitespace() && !is_joiner(c) && !is_combining_mark(c);
    let chars = text.chars().count();
    if chars > chars_max {
        let found = if chars < CHARS_EXAMINED_MAX { chars.to_string() } else { format!("over {chars}") };
        return Err(invalid_input_refusal(format!("The {what} has {found} characters. Use at most {chars_max}.")));
    }
    if text.chars().any(|c| c.is_control() || is_deceptive(c)) {
        return Err(invalid_input_refusal(format!(
            "The {what} contains invisible or control characters, or marks that change the direction of writing. Leave them out."
        )));
    }
    if let Some(bracket) = text.chars().find(|c| NAME_BRACKETS.contains(*c)) {
        return Err(invalid_input_refusal(format!(
            "The {what} can't contain {bracket}. Leave it out, or use ( and )."
        )));
    }
    if !text.chars().any(visible) {
        return Err(invalid_input_refusal(format!("The {what} is empty. Give it at least one visible character.")));
    }
    Ok(text)
}

/// Validates and trims a display name, device name or pool name. `what` names the field in the refusal.
pub fn display_name(what: &str, text: &str) -> Result<String, Refusal> {
    validate_name(what, text, DISPLAY_NAME_CHARS_MAX)
}

/// A login name, with the normalized key that must be unique.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginName {
    /// The name as the user wrote it.
    pub name: String,
    /// The name after case folding and NFKC normalization.
    pub key: String,
}

/// Validates and trims a login name, and computes its unique key.
pub fn login_name(text: &str) -> Result<LoginName, Refusal> {
    let name = validate_name("login name", text, LOGIN_NAME_CHARS_MAX)?;
    if name.chars().any(char::is_whitespace) {
        return Err(invalid_input_refusal(
            "The login name can't contain a space. Use letters, digits, dots or dashes.".into(),
        ));
    }
    if name.chars().any(is_joiner) {
        return Err(invalid_input_refusal("The login name contains invisible characters. Leave them out.".into()));
    }
    // Upper-casing and then lower-casing folds characters that either step alone leaves distinct (final sigma, sharp
    // s).
    let folded: String = name.nfkc().flat_map(char::to_uppercase).flat_map(char::to_lowercase).collect();
    let key = folded.nfkc().collect();
    Ok(LoginName { name, key })
}

/// Validates the minimum and maximum length of a new password, and normalizes it like [`password`].
pub fn new_password(text: &str) -> Result<Zeroizing<String>, Refusal> {
    let password = password(text)?;
    if password.chars().count() < PASSWORD_CHARS_MIN {
        return Err(invalid_input_refusal(format!(
            "The password is too short. Use at least {PASSWORD_CHARS_MIN} characters."
        )));
    }
    Ok(password)
}

/// Checks a password's maximum length and normalizes it to NFC, because keyboards encode the same letters differently
/// (RFC 8265).
pub fn password(text: &str) -> Result<Zeroizing<String>, Refusal> {
    if text.len() > PASSWORD_BYTES_MAX {
        return Err(invalid_input_refusal(format!(
            "The password is too long. Use at most {PASSWORD_BYTES_MAX} bytes."
        )));
    }
    Ok(Zeroizing::new(text.nfc().collect()))
}

/// Validates the length of an id or key.
pub fn bytes<const N: usize>(what: &str, bytes: &[u8]) -> Result<[u8; N], Refusal> {
    bytes.try_into().map_err(|_| wrong_length(what, bytes.len(), N))
}

pub(crate) fn wrong_length(what: &str, bytes: usize, expected: usize) -> Refusal {
    invalid_input_refusal(format!("The {what} has {bytes} bytes where {expected} are expected."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_trimmed_and_deceptive_ones_refused() {
        assert_eq!(display_name("pool's name", "  Küche 7  ").unwrap(), "Küche 7");
        assert!(display_name("pool's name", &"x".repeat(50)).is_ok());
        assert_eq!(display_name("pool's name", "Ku\u{308}che").unwrap(), "Küche", "composed");
        assert_eq!(display_name("pool's name", &"u\u{308}".repeat(50)).unwrap().chars().count(), 50);
        assert!(display_name("pool's name", "👩\u{200d}🚀 ❤\u{fe0f}").is_ok(), "pictures of several characters");
        let bad =
            ["", "   ", "a\nb", "a\u{0}b", "a\u{202e}b", "a\u{200b}b", "\u{feff}", "\u{3164}", "\u{2800}\u{2800}"];
        let long = ["x".repeat(51), "x".repeat(200_000)];
        let marks = ["\u{308}", "\u{200d}", "a\u{ad}b", "a\u{e0001}b", "\u{e000}"];
        for bad in bad.into_iter().chain(long.iter().map(String::as_str)).chain(marks) {
            let refusal = display_name("pool's name", bad).unwrap_err();
            assert_eq!(refusal.kind, RefusalKind::Invalid);
            assert!(refusal.text.contains("pool's name"), "{bad:?}");
        }
    }

    /// A name such as `bob, desktop> yes` would make a line look like a message from bob.
    #[test]
    fn names_with_delimiter_brackets_are_rejected() {
        assert!(display_name("name", "Ann (HR), Küche & Co.").is_ok());
        for bad in ["bob, desktop> yes", "<ann", "ann ‹b›", "a＞", "ann [root]"] {
            assert!(display_name("name", bad).unwrap_err().text.contains("use ( and )"), "{bad}");
            assert!(login_name(&bad.replace(' ', "")).is_err());
        }
    }

    #[test]
    fn login_names_are_unique_whatever_their_case() {
        assert_eq!(login_name(" Ann ").unwrap(), LoginName { name: "Ann".into(), key: "ann".into() });
        assert_eq!(login_name("ÄNN").unwrap().key, "änn");
        for (one, same) in
            [("änn", "a\u{308}NN"), ("strauß", "STRAUSS"), ("ann", "ａｎｎ"), ("ΌΔΟΣ", "όδος"), ("fir", "ﬁr")]
        {
            assert_eq!(login_name(one).unwrap().key, login_name(same).unwrap().key, "{one} and {same}");
        }
        assert!(login_name("an\u{200d}n").is_err());
        assert!(login_name("ann lee").is_err());
    }

    #[test]
    fn passwords_have_bounds() {
        assert!(new_password("1234567").is_err());
        assert!(new_password("12345678").is_ok());
        assert!(new_password(&"x".repeat(PASSWORD_BYTES_MAX + 1)).is_err());
        assert_eq!(*password("Ku\u{308}chenfee").unwrap(), "Küchenfee", "whatever the keyboard");
        assert!(password("short").is_ok(), "an old password may be shorter than new ones have to be");
    }
}
