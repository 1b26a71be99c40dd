//! Unicode folding: keys that are equal for texts that people take for the same.
//!
//! The keys are only for comparing. They follow the Unicode tables of the build, so they are never stored or sent.
//! `peer/page/text/fold.ts` folds in the same way.

use unicode_normalization::UnicodeNormalization as _;

use crate::lines::{is_layout_mark, trim};

/// Returns a key that ignores case, normalization form, character width, variation selectors and invisible marks.
/// Accents still count.
pub fn caseless(text: &str) -> String {
    if text.is_ascii() { text.to_ascii_lowercase() } else { decomposed_caseless(text).nfc().collect() }
}

/// Returns a key that ignores what [`caseless`] does, and also accents, the typography of quotes and dashes, and the
/// kind and amount of space.
pub fn fold(text: &str) -> String {
    let mut folded = String::with_capacity(text.len());
    let mut push = |c: char| match c {
        c if is_optional_mark(c) => {}
        c if c.is_whitespace() && folded.ends_with(' ') => {}
        c if c.is_whitespace() => folded.push(' '),
        '\u{2018}'..='\u{201b}' | '\u{2bc}' | '\u{2032}' => folded.push('\''),
        '\u{201c}'..='\u{201f}' | '«' | '»' => folded.push('"'),
        '\u{2010}'..='\u{2015}' | '\u{2212}' => folded.push('-'),
        'æ' => folded.push_str("ae"),
        'œ' => folded.push_str("oe"),
        'ø' => folded.push('o'),
        'ł' => folded.push('l'),
        'đ' => folded.push('d'),
        'ħ' => folded.push('h'),
        c => folded.push(c),
    };
    match text.is_ascii() {
        true => text.chars().for_each(|c| push(c.to_ascii_lowercase())),
        false => decomposed_caseless(text).for_each(&mut push),
    }
    // Recompose, so that a Hangul syllable or a kana does not match the start of another.
    if folded.is_ascii() { folded } else { folded.nfc().collect() }
}

fn decomposed_caseless(text: &str) -> impl Iterator<Item = char> {
    let visible = text.chars().filter(|c| !is_layout_mark(*c) && !matches!(c, '\u{fe00}'..='\u{fe0f}'));
    // Going through upper case folds sharp s and final sigma, and the first step includes the capital sharp s.
    visible.nfkd().flat_map(char::to_lowercase).flat_map(char::to_uppercase).flat_map(char::to_lowercase)
}

/// Returns whether a character is a mark that writers often omit: an accent, a Hebrew point, an Arabic vowel sign or
/// the tatweel. The vowel signs of Indic scripts and Thai are not optional.
fn is_optional_mark(c: char) -> bool {
    matches!(c,
        '\u{300}'..='\u{36f}' | '\u{591}'..='\u{5bd}' | '\u{5bf}' | '\u{5c1}' | '\u{5c2}' | '\u{5c7}'
        | '\u{640}' | '\u{64b}'..='\u{65f}' | '\u{670}')
}

/// Returns whether a character belongs to a script that puts no space around a name: Thai, Lao, Tibetan, Myanmar,
/// Khmer, Chinese, Japanese, or Korean, whose particles attach to it.
pub fn is_unspaced_script(c: char) -> bool {
    matches!(c,
        '\u{e00}'..='\u{109f}' | '\u{1100}'..='\u{11ff}' | '\u{1780}'..='\u{17ff}' | '\u{2e80}'..='\u{9fff}'
        | '\u{ac00}'..='\u{d7ff}' | '\u{f900}'..='\u{faff}' | '\u{ff66}'..='\u{ffdc}' | '\u{20000}'..='\u{3ffff}')
}

/// Returns the items that a typed name stands for: those with exactly that name, or else the same [`caseless`] key, or
/// else the same [`fold`] key. So names that differ only by an accent can still be told apart.
pub fn best_matches<T>(typed: &str, items: impl IntoIterator<Item = T>, name: impl Fn(&T) -> &str) -> Vec<T> {
    let (caseless_key, folded_key) = (caseless(trim(typed)), fold(trim(typed)));
    let distance = |name: &str| match trim(name) {
        _ if name == typed => Some(0),
        name if name == trim(typed) => Some(1),
        name if caseless(name) == caseless_key => Some(2),
        name => (fold(name) == folded_key).then_some(3),
    };
    let found: Vec<_> = items.into_iter().filter_map(|item| Some((distance(name(&item))?, item))).collect();
    let best = found.iter().map(|(distance, _)| *distance).min();
    found.into_iter().filter(|(distance, _)| Some(*distance) == best).map(|(_, item)| item).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_that_read_the_same_have_the_same_key() {
        for (one, other) in [
            ("cafe", "Café"),
            ("résumé", "re\u{301}sume\u{301}"),
            ("it's", "it’s"),
            ("STRASSE", "Straße"),
            ("STRAẞE", "strasse"),
            ("ΟΔΟΣ", "οδός"),
            ("istanbul", "İSTANBUL"),
            ("Lodz", "Łódź"),
            ("\"a - b\"", "“a\u{a0}–\n b”"),
            ("office 1", "o\u{fb03}\u{ad}ce １"),
            ("ガ", "ｶﾞ"),
            ("שלום", "שָׁלוֹם\u{200f}"),
            ("احمد", "أَحْمـد"),
            ("👍", "👍\u{fe0f}"),
        ] {
            assert_eq!(fold(one), fold(other), "{one} {other}");
        }
    }

    #[test]
    fn different_letters_stay_different() {
        let scotland = "🏴\u{e0067}\u{e0062}\u{e0073}\u{e0063}\u{e0074}\u{e007f}";
        for (text, word) in [("한", "하"), ("が", "か"), ("कुल", "कल"), ("👍", "👍🏽"), ("🏴", scotland)]
        {
            assert!(!fold(text).contains(&fold(word)), "{text} {word}");
        }
        assert_ne!(caseless("zoe"), caseless("zoë"));
    }

    #[test]
    fn closest_spelling_wins() {
        let find = |typed| best_matches(typed, ["zoe", "zoë", "Reef", "reef", "Café"], |name| name);
        assert_eq!(
            [find("ZOE"), find("Zoe\u{308}"), find("reef "), find("cafe")].concat(),
            ["zoe", "zoë", "reef", "Café"]
        );
        assert_eq!(find("REEF"), ["Reef", "reef"]);
        assert!(find("").is_empty());
    }
}
