//! Requests that change nothing on the device. Unlike [`Request`](super::Request), these types may grow.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::{MessageView, PastOffer, UploadView};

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
    /// Asks the holders of these offers to leave them in the mailbox, without starting downloads. Returns whether that holds files.
    RequestFiles { offers: Vec<String> },
    /// Returns what this device has yet to leave in the mailbox.
    MailboxUploads,
    /// Returns the uploads that a device is fetching now.
    ActiveUploads,
    /// Returns how far this device's clock is ahead of the cluster's, if that is known.
    ClockLeadMs,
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
    RequestFiles(bool),
    MailboxUploads(MailboxUploads),
    ActiveUploads(Vec<UploadView>),
    ClockLeadMs(Option<i64>),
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
    /// Returns the time that is shown with the item.
    #[doc(hidden)]
    pub fn at_ms(&self) -> u64 {
        match self {
            TimelineItem::Message(message) => message.at_ms,
            TimelineItem::Offer(past) => past.at_ms,
        }
    }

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

/// Whether the pool's mailbox holds an offer's files, or why it does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "snake_case")]
pub enum MailboxFiles {
    Uploading,
    Held,
    TooLarge,
    Unreadable,
    Full,
    ClusterFull,
    NoStore,
}

impl fmt::Display for MailboxFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            MailboxFiles::Uploading => "on the way to the mailbox",
            MailboxFiles::Held => "in the mailbox",
            MailboxFiles::TooLarge => "too large for the mailbox",
            MailboxFiles::Unreadable => "not in the mailbox, because they have changed or are missing",
            MailboxFiles::Full => "not in the mailbox, because your share of it has no room",
            MailboxFiles::ClusterFull => "not in the mailbox, because the cluster has no room",
            MailboxFiles::NoStore => "not in the mailbox, because the cluster cannot store files at present",
        })
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct MailboxUploads {
    /// The number of this device's offers that are on their way.
    pub uploading: usize,
    /// Rises while they make progress.
    pub sent_parts: u64,
    /// Why others were refused.
    pub problem: Option<MailboxFiles>,
    /// The number of messages and offers that the mailbox may deliver until it has this device's retraction or withdrawal.
    pub retractions: usize,
}
