//! Parsing of chat input and formatting of replies, shared by line mode and the full-screen chat.

use std::path::PathBuf;
use std::time::Duration;

use super::{paths, print, slash};
use crate::api::{Allowed, ApiError, ErrorCode, Reply, Request};

/// Number of history messages shown when a chat starts.
pub(super) const INITIAL_HISTORY_MESSAGES: usize = 20;
/// Commands that exist only in the chat.
pub(super) const CHAT_ONLY_COMMANDS: &str = "/help /quit /who /yes";
/// The response to `/yes` when no download is waiting for confirmation.
pub(super) const NOTHING_TO_CONFIRM: &str = "  There is nothing to confirm. Use /get OFFER first";

/// The pause after which a burst of input counts as over.
pub(super) const INPUT_PAUSE: Duration = Duration::from_millis(300);

/// Prints input that the pool has not stored or, if it `was_requested`, has not confirmed.
pub(super) fn print_unsent(text: &str, was_requested: bool) {
    if !text.trim().is_empty() {
        say!("! {}not sent: {}", if was_requested { "perhaps " } else { "" }, print::sanitize_multiline(text));
    }
}

/// Returns the text of a request that will be echoed back as a message.
pub(super) fn message_text(request: &Request) -> Option<&String> {
    match request {
        Request::Say { text }
        | Request::Whisper { text, .. }
        | Request::Reply { text, .. }
        | Request::Edit { text, .. } => Some(text),
        _ => None,
    }
}

/// Converts the reason why the pool closed into the chat's result. Only a requested close is a success.
pub(super) fn close_reason_to_result(reason: &str, text: String) -> Result<(), ApiError> {
    match reason {
        "asked" => Ok(()),
        _ => Err(ApiError::new(ErrorCode::Denied, text)),
    }
}

/// A parsed line of chat input.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ChatInput {
    Nothing,
    Ask(Request),
    /// Confirms the download whose contents were just listed.
    Yes,
    Quit,
    Help(String),
    /// A slash command for the CLI parser.
    Command(String),
}

impl ChatInput {
    pub(super) fn message_text(&self) -> Option<&String> {
        if let ChatInput::Ask(request) = self { message_text(request) } else { None }
    }

    /// Turns a slash command that amounts to one daemon request into `ChatInput::Ask`; leaves other input unchanged.
    pub(super) fn resolve_for_pool(self, pool: &str) -> ChatInput {
        match self {
            ChatInput::Command(line) => {
                slash::as_daemon_request(&line, pool).map_or(ChatInput::Command(line), ChatInput::Ask)
            }
            other => other,
        }
    }
}

const HELP: &str = "  text                say it; @name mentions somebody
  //text              say /text
  /whisper WHO text   to one person
  /reply ID text      ID is shown after the time
  /edit ID text       change your own
  /react ID EMOJI     add a reaction
  /who, /history [N]  who is here, what was said
  /send PATH...       offer files; /withdraw ends it
  /offers             shared files
  /get OFFER [DIR]    list it; /yes downloads it
  /cancel OFFER       stop a download
  /quit               leave (Ctrl-D does, too)
  Put a path with spaces in \"quotes\"; ~ is your home folder.";

pub(super) fn parse_input(line: &str) -> ChatInput {
    let say = |text: &str| ChatInput::Ask(Request::Say { text: text.to_owned() });
    // The first of several lines keeps its indentation, like the others.
    let indent = line[..line.len() - line.trim_start().len()].rsplit(['\r', '\n']).next().unwrap_or_default();
    let line = line.trim();
    let is_command = |rest: &str| slash::is_command(rest.split_whitespace().next().unwrap_or_default());
    if line.contains('\n') && !indent.is_empty() && !line.strip_prefix('/').is_some_and(is_command) {
        return say(&format!("{indent}{line}"));
    }
    let Some(command) = line.strip_prefix('/') else {
        return if line.is_empty() { ChatInput::Nothing } else { say(line) };
    };
    if let Some(escaped) = command.strip_prefix('/') {
        // A comment such as `// note` needs no escape, and keeps both slashes.
        return say(if escaped.starts_with(|c: char| c.is_whitespace() || "/!".contains(c)) { line } else { command });
    }
    let first = command.split(char::is_whitespace).next().unwrap_or_default();
    if first.starts_with('*') || first.split_once('/').is_some_and(|(folder, _)| !slash::is_command(folder)) {
        return say(line);
    }
    let may_have_options =
        |text: &str| text.split_whitespace().any(|word| word.starts_with(['-', '–', '—']) && word.chars().count() > 1);
    if let Some(text) = command.strip_prefix("say ").filter(|text| !may_have_options(text)) {
        return say(text);
    }
    // The chat's short forms of commands take no options, and do not block the prompt while they run.
    let words = slash::split_words(command).filter(|words| !words.iter().any(|word| word.starts_with('-')));
    let words = words.unwrap_or_default();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let (verb, rest) = words.split_first().map_or(("", &[][..]), |(verb, rest)| (*verb, rest));
    match (verb, rest) {
        ("quit" | "q", []) => ChatInput::Quit,
        ("who", []) => ChatInput::Ask(Request::Status),
        ("offers", []) => ChatInput::Ask(Request::Offers),
        ("history", []) => ChatInput::Ask(Request::History { limit: INITIAL_HISTORY_MESSAGES, before: None }),
        ("history", [count]) if count.parse::<usize>().is_ok() => {
            ChatInput::Ask(Request::History { limit: count.parse().unwrap_or(INITIAL_HISTORY_MESSAGES), before: None })
        }
        ("send", [_, ..]) => {
            request_with_paths(rest.iter().map(|text| paths::resolve_typed_path(text)).collect(), |paths| {
                Request::Send { paths, portable: false }
            })
        }
        ("get", [offer, folder @ ..]) if folder.len() <= 1 => {
            request_with_paths(paths::resolve_typed_path(folder.first().unwrap_or(&".")), |to| {
                download_request(offer, to)
            })
        }
        ("yes", []) => ChatInput::Yes,
        ("cancel", [offer]) => ChatInput::Ask(Request::Cancel { offer: offer.to_string(), discard: false }),
        ("help" | "?", []) => ChatInput::Help(super::line_wrap::wrap_to_terminal(format!(
            "  All commands; /help NAME explains one: {}\n{HELP}",
            slash::command_names()
        ))),
        _ => ChatInput::Command(command.to_string()),
    }
}

/// Builds a download request without hidden names or execute bits, which need `rockpool get`'s options.
fn download_request(offer: &str, to: PathBuf) -> Request {
    Request::Get { offer: offer.to_string(), to, allow: Allowed::default() }
}

/// Builds a request from expanded paths, or shows the expansion error.
fn request_with_paths<T>(typed: Result<T, String>, request: impl FnOnce(T) -> Request) -> ChatInput {
    typed.map_or_else(ChatInput::Help, |typed| ChatInput::Ask(request(typed)))
}

/// Returns the request to send now. A download is parked in `wanted`, and its contents are requested first.
pub(super) fn defer_download(request: Request, wanted: &mut Option<Request>) -> Request {
    let Request::Get { offer, .. } = &request else { return request };
    let listing = Request::Contents { offer: offer.clone() };
    *wanted = Some(request);
    listing
}

/// Formats a reply for the chat. The user's own messages are skipped, since they also arrive as events.
pub(super) fn format_reply(reply: &Reply) -> Option<String> {
    let lines = |lines: Vec<String>| Some(lines.join("\n")).filter(|text| !text.is_empty());
    match reply {
        Reply::Status(status) => {
            lines(status.present.iter().map(|device| print::device_with_route(device, &status.paths)).collect())
        }
        Reply::History(messages) | Reply::Found { messages, .. } => {
            lines(messages.iter().map(print::message_in_history).collect())
        }
        Reply::Offers(offers) if offers.is_empty() => Some("  no files are shared".into()),
        Reply::Offers(offers) => lines(offers.iter().map(print::format_offer).collect()),
        Reply::Contents(contents) => {
            let mut shown = print::format_offer_contents(contents, Some(Allowed::default()));
            shown.push("/yes downloads it".into());
            lines(shown.into_iter().map(|line| format!("  {line}")).collect())
        }
        Reply::Message(message) => print::format_unmatched_mentions(message).map(|text| format!("! {text}")),
        Reply::Downloaded(download) => Some(format!("* {}", print::format_download_summary(download).join("\n  "))),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pasted_paths_and_code_are_sent_unchanged() {
        for text in ["/etc/hosts has it\n/etc/passwd too", "    if a:\n        b()", "// note\nlet a;", "/* note */"] {
            assert_eq!(parse_input(&format!("\n{text}\n")), ChatInput::Ask(Request::Say { text: text.into() }));
        }
        assert!(matches!(parse_input(" /whisper bob two\nlines"), ChatInput::Command(_)));
        assert!(matches!(parse_input("/whisper/bob a secret"), ChatInput::Command(_)));
        assert!(matches!(parse_input("/say hi --leave-copy"), ChatInput::Command(_)));
    }

    #[test]
    fn chat_input_parses_as_documented() {
        assert_eq!(parse_input("  hello /there "), ChatInput::Ask(Request::Say { text: "hello /there".into() }));
        assert_eq!(parse_input(" "), ChatInput::Nothing);
        assert_eq!(parse_input("/quit"), ChatInput::Quit);
        assert_eq!(parse_input("/who"), ChatInput::Ask(Request::Status));
        assert_eq!(parse_input("/history 5"), ChatInput::Ask(Request::History { limit: 5, before: None }));
        assert_eq!(parse_input("//etc is a folder"), ChatInput::Ask(Request::Say { text: "/etc is a folder".into() }));
        let paths = vec![PathBuf::from("/a b/c"), PathBuf::from("/it's")];
        assert_eq!(parse_input(r#"/send '/a b/c' "/it's""#), ChatInput::Ask(Request::Send { paths, portable: false }));
        assert!(matches!(parse_input("/send \"/a b"), ChatInput::Command(_)));
        let paths = vec![PathBuf::from("/a"), PathBuf::from("/b")];
        assert_eq!(parse_input("/send /a /b"), ChatInput::Ask(Request::Send { paths, portable: false }));
        assert_eq!(parse_input("/get 3f /tmp"), ChatInput::Ask(download_request("3f", "/tmp".into())));
        assert_eq!(parse_input("/yes"), ChatInput::Yes);
        assert!(matches!(parse_input("/get"), ChatInput::Command(_)));
        assert!(matches!(parse_input("/nonsense"), ChatInput::Command(line) if line == "nonsense"));
    }
}
