//! API types for message metadata (replies, mentions, reactions) and for search.

use serde::{Deserialize, Serialize};

use super::delivery::DeliveryView;

/// A message's metadata: whisper recipient, reply target, mentions, edits and reactions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(default)]
pub struct MessageMetadata {
    /// The message id with the shortest device prefix that is unique here, such as `3f9:12`. Accepted wherever an id
    /// is.
    pub short_id: String,
    /// The recipient, if the message is a whisper: a login name or `name/device`.
    pub whispered_to: Option<String>,
    /// The message that this one replies to.
    pub reply_to: Option<MessageRef>,
    /// Login names of the mentioned members.
    pub mentions: Vec<String>,
    /// The `@names` in the text that mention nobody. Set only in the reply to the request that wrote the text.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(test, ts(as = "Option<_>", optional))]
    pub unmatched_mentions: Vec<String>,
    /// Whether the message mentions this account.
    pub mentions_me: bool,
    pub edited: bool,
    /// Reactions, most frequent first.
    pub reactions: Vec<ReactionView>,
    /// How far the message has come, if this device wrote it and knows.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(optional))]
    pub delivery: Option<DeliveryView>,
    /// Whether the message is pinned as an announcement and was edited since. The announcement keeps the first text.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(test, ts(as = "Option<_>", optional))]
    pub edited_since_announced: bool,
    /// Whether this device has muted the author, so that the message must cause no notification.
    pub muted: bool,
}

/// A person with whom this account has exchanged whispers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[non_exhaustive]
pub struct WhisperThread {
    /// The other person's login name.
    pub with: String,
    /// The time of the newest whisper that the person has sent, if any, in milliseconds since 1970 UTC.
    pub received_ms: Option<u64>,
}

/// A reference to another message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct MessageRef {
    /// The full message id.
    pub id: String,
    /// The abbreviated id, for display.
    pub short_id: String,
}

/// One kind of reaction to a message, with its count.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct ReactionView {
    /// The reaction: an emoji or a short word.
    pub sign: String,
    /// The number of members who reacted this way.
    pub count: usize,
    /// Login names of the first few members who reacted.
    pub by: Vec<String>,
}

/// A message search query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(default)]
pub struct Search {
    /// Search terms. All must occur in the text; case and accents are ignored.
    pub words: Vec<String>,
    /// Matches only messages whose author has this login name.
    #[cfg_attr(test, ts(optional = nullable))]
    pub from: Option<String>,
    /// Matches only messages that mention this account.
    #[cfg_attr(test, ts(as = "Option<_>", optional))]
    pub mentions: bool,
    /// The pagination cursor from the previous reply.
    #[cfg_attr(test, ts(optional = nullable))]
    pub before: Option<String>,
}
