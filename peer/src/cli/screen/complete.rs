//! Tab completion for the word before the cursor: commands, options, members, messages, offers and paths.

use super::transcript::Transcript;
use crate::api::{MemberView, OfferView};
use crate::cli::{chat_input, print, slash};

/// A function that lists the folder at a typed path. Subfolder names end with a slash.
pub(super) type ListFolder = fn(&str) -> Vec<String>;

/// The data that completion candidates are drawn from.
pub(super) struct CompletionSources<'a> {
    pub people: &'a [MemberView],
    pub offers: &'a [OfferView],
    pub transcript: &'a Transcript,
    pub list: ListFolder,
}

/// One completion candidate.
pub(super) struct Candidate {
    /// The text that replaces the word being completed.
    pub text: String,
    /// The text shown in the candidate list.
    pub label: String,
}

/// Returns the byte offset of the line's last word and the candidates for it.
pub(super) fn candidates_for_line(line: &str, known: &CompletionSources<'_>) -> (usize, Vec<Candidate>) {
    let mut start = line.trim_end_matches(|c: char| !c.is_whitespace()).len();
    let logins = || known.people.iter().map(|person| person.login_name.clone());
    // In a script without spaces, a mention follows other text directly.
    if let Some(at) =
        line[start..].rfind('@').filter(|at| line[..start + at].ends_with(rockpool_text::is_unspaced_script))
    {
        start += at;
    }
    if line[start..].starts_with('@') || !line.starts_with('/') {
        let word = format!("@{}", line[start..].trim_start_matches('@'));
        return (start, candidates_with_prefix(&word, logins().map(|login| format!("@{login}"))));
    }
    // A space inside quotes does not end a word.
    if line[..start].matches('"').count() % 2 == 1 {
        start = line[..start].rfind('"').unwrap_or(start);
    }
    let word = line[start..].replace('"', "");
    if start == 0 {
        let all = format!("{} {}", slash::command_names(), chat_input::CHAT_ONLY_COMMANDS);
        return (start, candidates_with_prefix(&word, all.split(' ').map(str::to_owned)));
    }
    let before = slash::split_words(&line[1..start]).unwrap_or_default();
    let choices = match before.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        _ if word.starts_with('-') => candidates_with_prefix(&word, slash::completions_after(&before).into_iter()),
        ["send" | "export", ..] | ["get", _, ..] | ["whisper", _, "--file" | "-f", ..] => {
            path_candidates(&word, known.list)
        }
        ["get" | "offers" | "withdraw" | "cancel"] | ["downloads", _] => offer_candidates(&word, known.offers),
        ["edit" | "retract"] => message_candidates(&word, known.transcript, true),
        ["reply" | "react" | "save"] | ["propose", "retract" | "announce"] => {
            message_candidates(&word, known.transcript, false)
        }
        ["whisper" | "report"] if word.contains('/') => {
            let devices = known.people.iter().flat_map(|person| {
                person.devices.iter().map(|device| format!("{}/{}", person.login_name, device.name))
            });
            candidates_with_prefix(&word, devices)
        }
        ["whisper" | "report"] | ["pool", "remove" | "role"] | ["propose" | "contact", _] | [.., "--from"] => {
            candidates_with_prefix(&word, logins())
        }
        _ if word.starts_with(['.', '/', '~']) => path_candidates(&word, known.list),
        _ => candidates_with_prefix(
            &word,
            slash::completions_after(&before).into_iter().filter(|name| !name.starts_with('-')),
        ),
    };
    (start, choices)
}

fn starts_with_ignore_case(name: &str, word: &str) -> bool {
    rockpool_text::fold(name).starts_with(&rockpool_text::fold(word))
}

/// Returns the printable names that start with `word`, sorted.
fn candidates_with_prefix(word: &str, names: impl Iterator<Item = String>) -> Vec<Candidate> {
    let mut names: Vec<_> =
        names.filter(|name| starts_with_ignore_case(name, word) && print::sanitize_line(name) == *name).collect();
    names.sort();
    names.into_iter().map(|name| Candidate { text: quote_for_insertion(&name), label: name }).collect()
}

/// Quotes a name if needed, and appends a space unless it is a folder.
fn quote_for_insertion(name: &str) -> String {
    let end = if name.ends_with('/') { "" } else { " " };
    match name.contains(|c: char| c.is_whitespace() || c == '"' || c == '\'') {
        true => format!("\"{}\"{end}", name.replace('"', "\"'\"'\"")),
        false => format!("{name}{end}"),
    }
}

fn path_candidates(word: &str, list: ListFolder) -> Vec<Candidate> {
    let (folder, begun) = word.split_at(word.rfind('/').map_or(0, |slash| slash + 1));
    let names = list(folder).into_iter().filter(|name| !begun.is_empty() || !name.starts_with('.'));
    let whole = |Candidate { label, .. }| Candidate { text: quote_for_insertion(&format!("{folder}{label}")), label };
    candidates_with_prefix(begun, names).into_iter().map(whole).collect()
}

/// Returns the offers whose id or name starts with `word`.
fn offer_candidates(word: &str, offers: &[OfferView]) -> Vec<Candidate> {
    let meant = offers
        .iter()
        .rev()
        .filter(|offer| starts_with_ignore_case(&offer.id, word) || starts_with_ignore_case(&offer.name, word));
    meant
        .map(|offer| Candidate { text: format!("{:.12} ", offer.id), label: print::sanitize_line(&offer.name) })
        .collect()
}

/// Returns the messages whose short id starts with `word`, newest first.
fn message_candidates(word: &str, transcript: &Transcript, own: bool) -> Vec<Candidate> {
    let open = transcript.messages().rev().filter(|message| !message.retracted && (message.from.this_device || !own));
    open.filter(|message| starts_with_ignore_case(&message.marks.short_id, word))
        .map(|message| Candidate {
            text: format!("{} ", message.marks.short_id),
            label: print::sanitize_line(&format!("{}: {:.20}", message.from.author, message.text)),
        })
        .collect()
}
