//! The messages between the page and the app. `ui/bridge.js` carries them, and `peer/page/desktop/shell.ts` has their
//! TypeScript types.
//!
//! The page cannot name a path or a program: it names an offer, or gets the paths that the user picked. A page and an
//! app of different releases may meet, so requests and keys may only be added.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::error::{Error, Result};
use crate::link::Link;
use crate::settings::NotifyLevel;

const REQUEST_BYTES_MAX: usize = 4096;
const OFFER_ID_DIGITS: usize = 64;

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(crate) enum Request {
    /// Announces that the page listens for [`PageEvent`]s.
    Hello,
    /// Changes the settings that are given, and returns all of them.
    Settings(SettingsChange),
    /// Shows a file dialog, and returns the chosen paths.
    Pick {
        folder: bool,
    },
    ShowInFolder {
        offer: OfferId,
    },
    Open {
        offer: OfferId,
    },
    /// Returns the `rockpool://` address of the cluster behind a web invite.
    FindCluster {
        invite: String,
    },
    Quit,
}

#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
pub(crate) struct SettingsChange {
    pub notify: Option<NotifyLevel>,
    pub previews: Option<bool>,
    pub autostart: Option<bool>,
}

/// An offer's full id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct OfferId(String);

impl TryFrom<String> for OfferId {
    type Error = &'static str;

    fn try_from(text: String) -> std::result::Result<OfferId, Self::Error> {
        let is_id = text.len() == OFFER_ID_DIGITS && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        is_id.then_some(OfferId(text)).ok_or("not an offer's id")
    }
}

/// A message to the page that answers no request.
#[derive(Debug, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(crate) enum PageEvent {
    Link(Link),
    /// Whether files are being dragged over the window, which WebKitGTK does not tell the page.
    Dragging {
        over: bool,
    },
    Dropped {
        paths: Vec<String>,
    },
    /// An event that the daemon delivers only once, and that the page may therefore have missed.
    PoolEvent {
        pool: String,
        event: Value,
    },
    SettingsChanged,
}

/// Returns a request's id and the request, or `None` if there is no id to send an error to.
pub(crate) fn parse_request(text: &str) -> Option<(u64, Result<Request>)> {
    let value: Value = serde_json::from_str(Some(text).filter(|text| text.len() <= REQUEST_BYTES_MAX)?).ok()?;
    let id = value.get("id")?.as_u64()?;
    let refused = |_| Error::invalid("this version of the app cannot do that. Quit it and start it again");
    Some((id, serde_json::from_value(value).map_err(refused)))
}

pub(crate) fn reply_script(id: u64, reply: Result<Value>) -> String {
    script(&match reply {
        Ok(value) => json!({ "id": id, "ok": value }),
        Err(error) => json!({ "id": id, "error": error.message }),
    })
}

pub(crate) fn event_script(event: &PageEvent) -> String {
    script(&json!({ "event": event }))
}

/// JSON is a subset of JavaScript's expressions, so no text in `message` can end the call.
fn script(message: &Value) -> String {
    format!("window.rockpoolDesktop?.receive({message})")
}

/// Converts paths to text, which the local API needs.
pub(crate) fn path_texts(paths: Vec<PathBuf>) -> Result<Vec<String>> {
    let refused = |path| Error::invalid(format!("the name {path:?} is not UTF-8. Rename it, then share it"));
    paths.into_iter().map(|path| path.into_os_string().into_string().map_err(refused)).collect()
}

#[cfg(test)]
mod tests {
    use std::os::unix::ffi::OsStrExt as _;

    use super::*;

    #[test]
    fn parses_requests() {
        let offer = "a".repeat(64);
        for (text, expected) in [
            (json!({ "id": 7, "kind": "hello" }), Request::Hello),
            (json!({ "id": 7, "kind": "open", "offer": offer }), Request::Open { offer: OfferId(offer.clone()) }),
            (
                json!({ "id": 7, "kind": "settings", "previews": false }),
                Request::Settings(SettingsChange { previews: Some(false), ..SettingsChange::default() }),
            ),
        ] {
            assert_eq!(parse_request(&text.to_string()), Some((7, Ok(expected))));
        }
    }

    #[test]
    fn refuses_unknown_requests_and_anything_but_an_id_as_an_offer() {
        for text in [
            r#"{"id":1,"kind":"run","program":"a"}"#,
            r#"{"id":1,"kind":"open","offer":"/home/ann/a.txt"}"#,
            r#"{"id":1,"kind":"open","path":"/home/ann/a.txt"}"#,
            r#"{"id":1,"kind":"settings","notify":"loudly"}"#,
        ] {
            assert!(matches!(parse_request(text), Some((1, Err(_)))), "{text}");
        }
        let long = format!(r#"{{"id":1,"kind":"hello"{}}}"#, " ".repeat(REQUEST_BYTES_MAX));
        for text in ["", "[]", r#"{"kind":"quit"}"#, r#"{"id":-1,"kind":"quit"}"#, &long] {
            assert_eq!(parse_request(text), None);
        }
    }

    #[test]
    fn text_stays_inside_its_string_in_a_script() {
        let script = event_script(&PageEvent::Dropped { paths: vec!["/a\"]});\nx(\\".into()] });
        let expected = r#"window.rockpoolDesktop?.receive({"event":{"kind":"dropped","paths":["/a\"]});\nx(\\"]}})"#;
        assert_eq!(script, expected);
    }

    #[test]
    fn refuses_a_path_that_is_not_utf8() {
        let error = path_texts(vec![std::ffi::OsStr::from_bytes(b"/caf\xe9").into()]).unwrap_err();
        assert!(error.message.contains("Rename"), "{error:?}");
    }
}
