//! Finds the `@names` in a message, and the members that they stand for.
//!
//! A text stores the accounts, so devices need not agree on the rules. A caption has no room for them, so each device
//! resolves it.

use std::collections::BTreeSet;

use rockpool_proto::AccountId;
use rockpool_text::{caseless, fold, is_unspaced_script};

use crate::roster::{Directory, Member};

/// The characters after an `@` that are compared. Enough for the longest name in decomposed form.
const NAME_CHARS_MAX: usize = 256;
/// The most `@` signs in one text that are resolved.
const SIGNS_MAX: usize = 1_000;
/// The most unmatched names that are reported.
const UNMATCHED_MAX: usize = 8;

/// A name that may follow an `@`.
struct Name<T> {
    caseless: String,
    folded: String,
    is_login: bool,
    /// `None` for a name that mentions nobody but keeps others from taking it: a former member's login name, or the
    /// display name of a member with an account.
    who: Option<T>,
}

impl<T> Name<T> {
    fn new(name: &str, is_login: bool, who: Option<T>) -> Name<T> {
        Name { caseless: caseless(name), folded: fold(name), is_login, who }
    }
}

pub fn is_guest(member: &Member) -> bool {
    member.login_name.strip_prefix("guest-").is_some_and(|id| id == &member.account.to_string()[..8])
}

fn names_in_pool(directory: &Directory) -> Vec<Name<AccountId>> {
    let mut names = Vec::new();
    for member in directory.members() {
        let current = Some(member.account).filter(|account| directory.belongs(*account));
        names.push(Name::new(&member.login_name, true, current));
        if current.is_some() {
            names.push(Name::new(&member.display_name, false, current.filter(|_| is_guest(member))));
        }
    }
    names
}

/// Returns the members that a text mentions.
pub fn mentioned_accounts(directory: &Directory, text: &str) -> Vec<AccountId> {
    let mut signs = after_signs(text).peekable();
    let names = signs.peek().map(|_| names_in_pool(directory)).unwrap_or_default();
    BTreeSet::from_iter(signs.filter_map(|at| resolve(&text[at..], &names))).into_iter().collect()
}

/// Returns the `@names` that a text has but that did not mention anybody, as those that an edit has added.
pub fn unmatched_names(directory: &Directory, text: &str, tagged: &[AccountId]) -> Vec<String> {
    after_signs(text).next().map(|_| unmatched(text, &names_in_pool(directory), tagged)).unwrap_or_default()
}

fn unmatched<T: Copy + PartialEq>(text: &str, names: &[Name<T>], tagged: &[T]) -> Vec<String> {
    let is_code = |at: usize| text[..at].matches('`').count() % 2 == 1 && text[at..].contains('`');
    let is_tagged = |at: usize| resolve(&text[at..], names).is_some_and(|who| tagged.contains(&who));
    let mut words = Vec::new();
    for at in after_signs(text).filter(|at| !is_code(*at) && !is_tagged(*at)) {
        let word = text[at..].split(|c: char| c.is_whitespace() || c == '@').next().unwrap_or_default();
        let word = String::from_iter(word.trim_end_matches(|c: char| c.is_ascii_punctuation()).chars().take(32));
        if word.starts_with(char::is_alphabetic) && !words.contains(&word) && words.len() < UNMATCHED_MAX {
            words.push(word);
        }
    }
    words
}

/// Returns whether a character continues a word in a script that separates words by spaces.
fn is_spaced_letter(c: char) -> bool {
    c.is_alphanumeric() && !is_unspaced_script(c)
}

/// Returns the offset behind each `@` that is not part of a mail address or of a link.
fn after_signs(text: &str) -> impl Iterator<Item = usize> {
    let is_in_link = |before: &str| before.rsplit(char::is_whitespace).next().is_some_and(|word| word.contains("://"));
    let signs = text.match_indices(['@', '＠']).take(SIGNS_MAX);
    signs
        .filter(move |(at, _)| {
            let before = &text[..*at];
            !(before.ends_with(is_spaced_letter) || (before.ends_with('/') && is_in_link(before)))
        })
        .map(|(at, sign)| at + sign.len())
}

/// Returns the one member whose name a text starts with. A login name goes before a display name, then the longest
/// name wins, and then the one with the same accents.
fn resolve<T: Copy>(text: &str, names: &[Name<T>]) -> Option<T> {
    let text = text.char_indices().nth(NAME_CHARS_MAX).map_or(text, |(end, _)| &text[..end]);
    let (caseless_text, folded_text) = (caseless(text), fold(text));
    let starts_with = |text: &str, name: &str| {
        let goes_on = |rest: &str| rest.trim_start_matches(['.', '-', '_']).starts_with(is_spaced_letter);
        !name.is_empty()
            && text.strip_prefix(name).is_some_and(|rest| !goes_on(rest) || name.ends_with(is_unspaced_script))
    };
    let rank = |name: &Name<T>| {
        (name.is_login, name.folded.len(), name.is_login && starts_with(&caseless_text, &name.caseless))
    };
    let fitting = Vec::from_iter(names.iter().filter(|name| starts_with(&folded_text, &name.folded)));
    let best = fitting.iter().map(|name| rank(name)).max()?;
    let mut winners = fitting.into_iter().filter(|name| rank(name) == best);
    winners.next().filter(|_| winners.next().is_none())?.who
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names() -> Vec<Name<u8>> {
        let logins = [("ann", 1), ("ann.lee", 2), ("zoë", 3), ("zoe", 4), ("José", 5), ("小明", 6)];
        let shown = [("Gus", Some(7)), ("ann is", Some(8)), ("Kim", Some(9)), ("Kím", None), ("Left", Some(10))];
        let logins = logins.map(|(name, who)| Name::new(name, true, Some(who)));
        let shown = shown.map(|(name, who)| Name::new(name, false, who));
        logins.into_iter().chain(shown).chain([Name::new("left", true, None)]).collect()
    }

    fn mentioned(text: &str) -> Vec<u8> {
        after_signs(text).filter_map(|at| resolve(&text[at..], &names())).collect()
    }

    #[test]
    fn mentions_match_whole_names_but_not_addresses() {
        assert_eq!(mentioned("@ann, (@ZOE\u{308}) and @zoe. @ann.lee's @jose"), [1, 3, 4, 2, 5]);
        assert!(mentioned("bob@ann @anna @ann.other ann @ https://social.example/@ann").is_empty());
    }

    #[test]
    fn mentions_need_no_spaces_in_scripts_that_have_none() {
        assert_eq!(mentioned("请@ann看一下 ＠ａｎｎさん @ann님 ขอบคุณ@annครับ @小明ok"), [1, 1, 1, 1, 6]);
    }

    #[test]
    fn guests_display_name_never_takes_another_members_mention() {
        assert_eq!(mentioned("@gus! @ann is here"), [7, 1]);
        assert!(mentioned("@Kim @left").is_empty());
    }

    #[test]
    fn names_that_mention_nobody_are_listed_once() {
        let text = "@ann @anm, @anm @gus `@Override` @ 5 @10:30 a@b.example";
        assert_eq!(unmatched(text, &names(), &[1]), ["anm", "gus"]);
    }
}
