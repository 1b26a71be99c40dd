//! Requests that only read a pool's history. Unlike [`Request`](super::Request), these types may grow.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{MessageView, PastOffer};

#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Query {
    /// Returns messages and offers in the pool's order, oldest first: up to `limit`, and as many as fit in a line.
    Timeline {
        start: TimelineStart,
        limit: usize,
        #[serde(default)]
        #[cfg_attr(test, ts(as = "Option<_>", optional))]
        only_offers: bool,
    },
    /// Returns the last message that the user has read on any device.
    ReadPosition {
        /// A login name, for the whispers with that person.
        #[cfg_attr(test, ts(optional = nullable))]
        with: Option<String>,
    },
    /// Returns the account id of each device that is no longer in the pool, by device id.
    FormerDevices,
    /// Returns those of these offer ids that no open offer has. A list of offers may leave out open ones.
    EndedOffers { offers: Vec<String> },
}

/// Where a part of the timeline is.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "snake_case")]
pub enum TimelineStart {
    /// It ends with the newest message.
    Newest,
    /// It ends just before this message.
    Before(String),
    /// It begins with this message.
    At(String),
    /// It begins just after this message.
    After(String),
    /// It begins with the first message from this time on, in milliseconds since 1970 UTC.
    SinceMs(u64),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    Timeline(Vec<TimelineItem>),
    ReadPosition(Option<ReadPosition>),
    FormerDevices(BTreeMap<String, String>),
    EndedOffers(Vec<String>),
}

/// A message or an offer. In JSON, only an offer has the key `offer`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(untagged)]
pub enum TimelineItem {
    Offer(PastOffer),
    Message(MessageView),
}

impl TimelineItem {
    /// Returns the message id.
    pub fn id(&self) -> &str {
        match self {
            TimelineItem::Offer(past) => &past.offer.marks.message,
            TimelineItem::Message(message) => &message.id,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct ReadPosition {
    /// The message, which this device may lack.
    pub id: String,
    pub at_ms: u64,
}
