//! What a typed line means and what its answer looks like: the same in line mode and on the whole screen.

use std::path::PathBuf;

use super::{paths, print, slash};
use crate::api::{Allowed, ApiError, ErrorCode, Reply, Request};

/// Messages that a chat begins with.
pub(super) const FIRST_MESSAGES: usize = 20;
/// The commands that only a chat has.
pub(super) const OWN_NAMES: &str = "/help /quit /who /yes";
/// To a `/yes` out of the blue.
pub(super) const NOTHING_ASKED: &str = "  Nothing was asked. /get OFFER does";

/// How a chat ends whose pool is closed.
pub(super) fn closed(reason: &str, text: String) -> Result<(), ApiError> {
    match reason {
        "asked" => Ok(()),
        _ => Err(ApiError::new(ErrorCode::Denied, text)),
    }
}

/// What a typed line asks for.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Typed {
    Nothing,
    Ask(Request),
    /// To what was listed.
    Yes,
    Quit,
    Help(String),
    /// For the command line's parser.
    Command(String),
}

impl Typed {
    /// The same, with a command that is only a request as that.
    pub(super) fn in_pool(self, pool: &str) -> Typed {
        match self {
            Typed::Command(line) => slash::request(&line, pool).map_or(Typed::Command(line), Typed::Ask),
            other => other,
        }
    }
}

const HELP: &str = "  text                say it; @name tags somebody
  //text              say /text
  /whisper WHO text   to one person
  /reply ID text      ID stands behind the time
  /edit ID text       change your own
  /react ID EMOJI     put a sign on it
  /who, /history [N]  who is here, what was said
  /send PATH...       offer files; /withdraw ends it
  /offers             what is on offer
  /get OFFER [DIR]    list it; /yes downloads it
  /cancel OFFER       stop a download
  /quit               leave (Ctrl-D does, too)
  A path with spaces stands in \"quotes\"; ~ is your home folder.";

pub(super) fn typed(line: &str) -> Typed {
    let line = line.trim();
    let Some(command) = line.strip_prefix('/') else {
        return if line.is_empty() { Typed::Nothing } else { Typed::Ask(Request::Say { text: line.to_string() }) };
    };
    if command.starts_with('/') {
        return Typed::Ask(Request::Say { text: command.to_string() });
    }
    if let Some(text) = command.strip_prefix("say ").filter(|text| !text.starts_with('-')) {
        return Typed::Ask(Request::Say { text: text.to_string() });
    }
    // The chat's own forms have no options, and leave the prompt free while they go on.
    let words = slash::words(command).filter(|words| !words.iter().any(|word| word.starts_with('-')));
    let words = words.unwrap_or_default();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let (verb, rest) = words.split_first().map_or(("", &[][..]), |(verb, rest)| (*verb, rest));
    match (verb, rest) {
        ("quit" | "q", []) => Typed::Quit,
        ("who", []) => Typed::Ask(Request::Status),
        ("offers", []) => Typed::Ask(Request::Offers),
        ("history", []) => Typed::Ask(Request::History { limit: FIRST_MESSAGES, before: None }),
        ("history", [count]) if count.parse::<usize>().is_ok() => {
            Typed::Ask(Request::History { limit: count.parse().unwrap_or(FIRST_MESSAGES), before: None })
        }
        ("send", [_, ..]) => asked(rest.iter().map(|text| paths::typed(text)).collect(), |paths| Request::Send {
            paths,
            portable: false,
        }),
        ("get", [offer, folder @ ..]) if folder.len() <= 1 => {
            asked(paths::typed(folder.first().unwrap_or(&".")), |to| get(offer, to))
        }
        ("yes", []) => Typed::Yes,
        ("withdraw", [offer]) => Typed::Ask(Request::Withdraw { offer: offer.to_string() }),
        ("cancel", [offer]) => Typed::Ask(Request::Cancel { offer: offer.to_string(), discard: false }),
        ("help" | "?", []) => Typed::Help(super::fold::folded(format!(
            "  All commands; /help NAME explains one: {}\n{HELP}",
            slash::names()
        ))),
        _ => Typed::Command(command.to_string()),
    }
}

/// A download of plain files: whoever wants more of it says so to `rockpool get`.
fn get(offer: &str, to: PathBuf) -> Request {
    Request::Get { offer: offer.to_string(), to, allow: Allowed::default() }
}

/// A request about paths, or why they are none.
fn asked<T>(typed: Result<T, String>, request: impl FnOnce(T) -> Request) -> Typed {
    typed.map_or_else(Typed::Help, |typed| Typed::Ask(request(typed)))
}

/// What to ask now. A download waits in `wanted` until what is in it was seen.
pub(super) fn listed_first(request: Request, wanted: &mut Option<Request>) -> Request {
    let Request::Get { offer, .. } = &request else { return request };
    let listing = Request::Contents { offer: offer.clone() };
    *wanted = Some(request);
    listing
}

/// What an answer looks like in the chat. What one said oneself comes as an event.
pub(super) fn answer(reply: &Reply) -> Option<String> {
    let lines = |lines: Vec<String>| Some(lines.join("\n")).filter(|text| !text.is_empty());
    match reply {
        Reply::Status(status) => {
            lines(status.present.iter().map(|device| print::reached(device, &status.paths)).collect())
        }
        Reply::History(messages) | Reply::Found { messages, .. } => {
            lines(messages.iter().map(print::message_in_history).collect())
        }
        Reply::Offers(offers) if offers.is_empty() => Some("  nothing is on offer".into()),
        Reply::Offers(offers) => lines(offers.iter().map(print::offer).collect()),
        Reply::Contents(contents) => {
            let mut shown = print::contents(contents, Some(Allowed::default()));
            shown.push("/yes downloads it".into());
            lines(shown.into_iter().map(|line| format!("  {line}")).collect())
        }
        Reply::Downloaded(download) => Some(format!("* {}", print::downloaded(download).join("\n  "))),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typed_lines_mean_what_help_says() {
        assert_eq!(typed("  hello /there "), Typed::Ask(Request::Say { text: "hello /there".into() }));
        assert_eq!(typed(" "), Typed::Nothing);
        assert_eq!(typed("/quit"), Typed::Quit);
        assert_eq!(typed("/who"), Typed::Ask(Request::Status));
        assert_eq!(typed("/history 5"), Typed::Ask(Request::History { limit: 5, before: None }));
        assert_eq!(typed("//etc is a folder"), Typed::Ask(Request::Say { text: "/etc is a folder".into() }));
        let paths = vec![PathBuf::from("/a b/c"), PathBuf::from("/it's")];
        assert_eq!(typed(r#"/send '/a b/c' "/it's""#), Typed::Ask(Request::Send { paths, portable: false }));
        assert!(matches!(typed("/send \"/a b"), Typed::Command(_)));
        let paths = vec![PathBuf::from("/a"), PathBuf::from("/b")];
        assert_eq!(typed("/send /a /b"), Typed::Ask(Request::Send { paths, portable: false }));
        assert_eq!(typed("/get 3f /tmp"), Typed::Ask(get("3f", "/tmp".into())));
        assert_eq!(typed("/yes"), Typed::Yes);
        assert!(matches!(typed("/get"), Typed::Command(_)));
        assert!(matches!(typed("/nonsense"), Typed::Command(line) if line == "nonsense"));
    }
}
