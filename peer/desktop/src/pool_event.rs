//! The parts of the daemon's events (docs/reference/local-api.md) that the app uses. Other events and keys are ignored,
//! so a daemon of any release will do.

use serde::Deserialize;

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub(crate) enum PoolEvent {
    Opened {
        pool_id: String,
        pool: String,
    },
    Message(Post),
    Edited(Post),
    /// A mention of this account, unless the user has muted those or read it on another device.
    Notice(Post),
    Announcement(Post),
    Offer(Post),
    Retracted {
        message: String,
    },
    Withdrawn {
        offer: String,
    },
    /// A device came online. It may be a new one of this account.
    Joined,
    Warning {
        text: String,
    },
    Closed {
        reason: String,
        text: String,
    },
    #[serde(other)]
    Other,
}

/// A message or a file offer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(crate) struct Post {
    pub id: String,
    pub device_id: String,
    pub author: String,
    pub this_device: bool,
    /// A message's text. A notice can arrive before it.
    pub text: Option<String>,
    /// An offer's name.
    pub name: Option<String>,
    pub retracted: bool,
    /// Whether the user has muted the author.
    pub muted: bool,
    pub whispered_to: Option<String>,
}

impl PoolEvent {
    /// Returns whether the daemon may give this event to its first subscriber only.
    pub(crate) fn is_delivered_once(&self) -> bool {
        matches!(self, PoolEvent::Notice(_) | PoolEvent::Announcement(_) | PoolEvent::Warning { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignores_unknown_events_and_keys() {
        let parse = |text| serde_json::from_str::<PoolEvent>(text).unwrap();
        assert_eq!(parse(r#"{"event":"of_a_later_release","id":1}"#), PoolEvent::Other);
        assert_eq!(parse(r#"{"event":"joined","author":"Bob"}"#), PoolEvent::Joined);
        let notice = parse(r#"{"event":"notice","id":"a:1","text":null,"later":{}}"#);
        assert_eq!(notice, PoolEvent::Notice(Post { id: "a:1".into(), ..Post::default() }));
    }
}
