//! API types for delivery marks and the privacy settings.

use serde::{Deserialize, Serialize};

/// How far a message has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum DeliveryState {
    /// No other device is known to have it.
    Local,
    /// A recipient's device has stored it and can decrypt it.
    Delivered,
    /// A recipient has seen it.
    Read,
    /// It has left this device, but no recipient has confirmed it. Unknown states of later releases parse as this.
    #[serde(other)]
    Sent,
}

/// The delivery of one of this device's messages, by person.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[non_exhaustive]
pub struct DeliveryView {
    pub state: DeliveryState,
    /// Whether only the pool's mailbox is known to have the message. `state` is then [`DeliveryState::Sent`].
    #[serde(default)]
    pub in_mailbox: bool,
    /// The number of people who have the message, including those who have read it.
    pub delivered: usize,
    /// The number of people who have read the message.
    pub read: usize,
    /// Login names of the first few people who have the message.
    pub delivered_to: Vec<String>,
    /// Login names of the first few people who have read the message.
    pub read_by: Vec<String>,
}

/// A message whose delivery has changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[non_exhaustive]
pub struct DeliveryChange {
    /// The message's id.
    pub id: String,
    pub delivery: DeliveryView,
}

/// How far a message has come on one other device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[non_exhaustive]
pub struct ReceiptView {
    /// The device's id, in hex.
    pub device_id: String,
    pub device: String,
    /// The display name of the device's account.
    pub author: String,
    /// `local` means that this device is not known to have the message.
    pub state: DeliveryState,
}

/// What this device tells others about its user, in every pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[non_exhaustive]
pub struct PrivacySettings {
    /// Whether authors learn that their messages were read.
    pub read_marks: bool,
    /// Whether others see that the user is typing.
    pub typing: bool,
}
