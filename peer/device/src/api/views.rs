//! Devices, people, messages and the status, as front ends show them.

use serde::{Deserialize, Serialize};

use super::{LiveView, MessageMetadata, PoolProblem};

/// A device with its display names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct DeviceView {
    /// The device's id, in hex.
    pub device_id: String,
    pub device: String,
    /// The display name of the device's account.
    pub author: String,
    pub this_device: bool,
}

/// The network route of a connection to another device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct PathView {
    pub to: DeviceView,
    /// True for the file connection, false for the message connection.
    pub files: bool,
    /// The route type: `direct`, `reflexive` (device to device through NATs) or `relayed`.
    #[cfg_attr(test, ts(type = r#""direct" | "reflexive" | "relayed""#))]
    pub way: String,
    /// The transport that this device uses: `UDP`, or also `TCP` or `TLS` to a relay.
    pub over: String,
    /// The address of the remote device, its router or its relay. Empty if a browser hides it.
    pub address: String,
    /// A user-facing explanation of why no better route was found.
    pub why: Option<String>,
}

/// A person's login name and display name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct PersonView {
    /// The unique login name.
    pub login_name: String,
    /// The display name.
    pub name: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct MessageView {
    /// The globally unique message id: the device id in hex and the entry counter, as `hex:counter`.
    pub id: String,
    #[serde(flatten)]
    pub from: DeviceView,
    /// The display time in milliseconds since 1970 UTC, by the author's clock where plausible. Never in the future, and
    /// not used for ordering.
    pub at_ms: u64,
    /// The message text, empty if retracted.
    pub text: String,
    pub retracted: bool,
    /// Whether known but missing messages may belong directly before this one.
    pub gap_before: bool,
    /// Metadata: whisper recipient, reply target, mentions, edits and reactions.
    #[serde(flatten)]
    pub marks: Box<MessageMetadata>,
}

/// The status of an open pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct StatusView {
    /// The pool's id, in hex.
    pub pool_id: String,
    /// The pool's name, as users see it.
    pub pool: String,
    pub me: DeviceView,
    /// Whether the cluster is reachable.
    pub cluster_connected: bool,
    /// Devices present, this one included.
    pub present: Vec<DeviceView>,
    /// Ids of the devices with a direct link to this one.
    pub linked: Vec<String>,
    /// The network route of each connection.
    #[serde(default)]
    pub paths: Vec<PathView>,
    /// Ids of the devices to which a link is being set up. Messages from non-neighbours are relayed by linked devices.
    #[serde(default)]
    pub connecting: Vec<String>,
    /// The number of messages in the local history.
    pub messages: u64,
    /// Whether the history has known gaps.
    pub gaps: bool,
    /// Devices that were present while this one was not, and have not been seen since. Messages from them may be
    /// missing without showing as a gap.
    pub unheard: Vec<DeviceView>,
    /// The current broadcast, if any.
    #[serde(default)]
    pub live: Option<Box<LiveView>>,
    /// Whether this account's role allows broadcasting.
    #[serde(default)]
    pub may_broadcast: bool,
    /// Why the pool waits, cannot be written or lacks links, if it does.
    #[serde(default)]
    pub problem: Option<Box<PoolProblem>>,
    pub offers: u64,
    pub downloads: Vec<String>,
    /// Process id; 0 in a tab.
    pub pid: u32,
}
