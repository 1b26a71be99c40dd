//! What an open pool reports by itself.

use serde::{Deserialize, Serialize};

use super::{
    DeliveryChange, DeviceView, FrameView, LiveView, MessageView, NoticeView, OfferView, PathView, PersonView,
    ProgressView, ProposalView, StatusView, WarningView,
};
#[cfg(doc)]
use super::{ReplyLine, Request};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum Event {
    /// The pool is open. This device is present, or working offline if the cluster is unreachable.
    Opened(StatusView),
    /// A new message, including this device's own. Each is emitted once.
    Message(MessageView),
    /// A message was edited. Carries the updated message.
    Edited(MessageView),
    /// A member added or removed a reaction.
    Reacted {
        message: Box<MessageView>,
        by: DeviceView,
        /// The reaction: an emoji or a short word.
        sign: String,
        /// Whether the reaction was removed.
        removed: bool,
    },
    /// A message was retracted.
    Retracted {
        /// The message's id ([`MessageView::id`]).
        message: String,
    },
    /// Messages of this device have come further. Of many, only the newest are listed. See [`Request::Activity`].
    Delivery { messages: Vec<DeliveryChange> },
    /// The other people who are typing. Each event replaces the previous list. See [`Request::Activity`].
    Typing { devices: Vec<DeviceView> },
    /// A new member joined the pool.
    MemberIn(PersonView),
    /// A member left the pool or was removed.
    MemberOut(PersonView),
    /// A message mentions this account. Emitted once, when there is first a subscriber.
    Notice(NoticeView),
    /// A message was pinned as an announcement. Emitted once, when there is first a subscriber.
    Announcement(NoticeView),
    /// The cluster lists a previously unknown device for a member.
    NewDevice(DeviceView),
    /// A member rejoined with a different account key, and may be a different person.
    KeyChanged(PersonView),
    /// A proposal was made, voted on or decided.
    Proposal(ProposalView),
    /// The pool's owners changed its retention period.
    Retention {
        /// The age at which every device deletes messages, or `None` for no limit.
        keep_seconds: Option<u64>,
    },
    /// A device is now present.
    Joined(DeviceView),
    /// A device is no longer present.
    Left(DeviceView),
    /// A direct link to a device came up.
    Linked(DeviceView),
    /// A direct link to a device went down.
    Unlinked(DeviceView),
    /// ICE selected a route for a connection to a device.
    Path {
        path: PathView,
        /// Whether the connection used a different route before, or the device was unreachable.
        changed: bool,
    },
    /// A broadcast started, or this device joined one in progress.
    LiveStarted(LiveView),
    /// Statistics of this device's broadcast, sent to the client that supplies the frames.
    OnAir(LiveView),
    /// A broadcast frame to play, sent to listening clients.
    LiveFrame {
        /// The id of the device that signed the frame. Never this device.
        source: String,
        /// The sequence number, counted separately for images and audio. A gap means loss.
        sequence: u32,
        #[serde(flatten)]
        frame: FrameView,
    },
    /// A broadcast is over.
    LiveEnded {
        /// The broadcast's final state.
        #[serde(flatten)]
        live: LiveView,
        /// The reason for the end, unless the speaker stopped the broadcast.
        trouble: Option<String>,
    },
    /// A new file offer.
    Offer(OfferView),
    /// An offer was withdrawn.
    Withdrawn {
        /// The offer's id ([`OfferView::id`]).
        offer: String,
        /// A user-facing reason.
        reason: String,
    },
    /// Files are being read for an offer.
    Hashing {
        /// Bytes read so far.
        done_bytes: u64,
        /// The total number of bytes to read.
        total_bytes: u64,
        done_files: u64,
        total_files: u64,
    },
    /// A download made progress.
    Progress(ProgressView),
    /// Messages may be missing from devices that were present while this one was not. Each event replaces the previous
    /// list; an empty list means that nothing is missing.
    MayHaveMissed {
        /// The devices whose messages may be missing.
        devices: Vec<DeviceView>,
    },
    /// The cluster became reachable or unreachable.
    Cluster {
        /// Whether the cluster is reachable.
        connected: bool,
        /// A sentence to show to the user.
        text: String,
    },
    /// Events were dropped here because the subscriber read too slowly.
    Skipped {
        /// The number of events that the subscriber missed.
        count: u64,
    },
    /// A non-fatal problem.
    #[cfg_attr(test, ts(skip))]
    Warning {
        /// A sentence to show to the user.
        text: String,
    },
    /// A warning that has a remedy. In JSON it is a `warning` with more keys, which deserializes as [`Event::Warning`]
    /// except through [`ReplyLine::parse`].
    #[serde(rename = "warning", skip_deserializing)]
    WarningWithRemedy(WarningView),
    /// The pool was closed.
    Closed {
        /// A machine-readable reason: `fenced`, `revoked`, `left`, `expired` or `asked`.
        reason: String,
        /// A sentence to show to the user.
        text: String,
    },
}
