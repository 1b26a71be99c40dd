//! What is shown of a message besides its words, and how messages are looked for.

use serde::{Deserialize, Serialize};

/// How a message stands in its conversation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Marks {
    /// Its id with as little of the device as tells it from the others here, `3f9:12`. Good wherever an id is asked for.
    pub short_id: String,
    /// Set if it is a whisper: a login name, or `name/device`.
    pub whispered_to: Option<String>,
    /// The message that it answers.
    pub reply_to: Option<MessageRef>,
    /// Login names of those whom it tags.
    pub mentions: Vec<String>,
    /// Whether this account is among them.
    pub mentions_me: bool,
    /// Whether its author has changed its words.
    pub edited: bool,
    /// The most frequent first.
    pub reactions: Vec<ReactionView>,
}

/// Another message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageRef {
    /// For programs.
    pub id: String,
    /// For people.
    pub short_id: String,
}

/// One sign on a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReactionView {
    /// An emoji or a short word.
    pub sign: String,
    /// People who have put it there.
    pub count: usize,
    /// Login names of the first few.
    pub by: Vec<String>,
}

/// What is looked for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Search {
    /// Each must occur in the text, in any case.
    pub words: Vec<String>,
    /// Only messages of who logs in with this name.
    pub from: Option<String>,
    /// Only messages that tag this account.
    pub mentions: bool,
    /// Where the last answer has stopped.
    pub before: Option<String>,
}
