//! The delivery state of this device's own messages.

use rockpool_proto::DeviceId;

/// How far a message has come, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum DeliveryState {
    /// No other device is known to have the message.
    Local,
    /// The pool's mailbox holds the message, and no other device is known to have fetched it.
    InMailbox,
    /// Another device has the message and can pass it on, but has not confirmed it as a recipient. It may be unable to
    /// decrypt it, belong to the author's account, or run a release that sends no receipts. An announcement is also
    /// in this state once the cluster holds it, and a message once it was fetched from the mailbox.
    Sent,
    /// A recipient's device has stored the message durably, and can decrypt it.
    Delivered,
    /// A recipient has seen the message.
    Read,
}

/// The delivery of one message.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Delivery {
    /// The overall state, which is at least that of each of `devices`.
    pub state: DeliveryState,
    /// The other devices that have the message.
    pub devices: Vec<(DeviceId, DeliveryState)>,
}

/// The copies of this device's entries that an act puts out of the members' reach, besides its own.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct LostCopies {
    pub in_mailbox: bool,
    pub on_own_devices: bool,
    /// Nobody can pass anything on afterwards.
    pub on_all_devices: bool,
}
