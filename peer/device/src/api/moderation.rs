//! API types for blocking, muting and the pool's moderation switch.

use serde::{Deserialize, Serialize};

/// A request about unwanted messages. Each is answered with a [`ModerationView`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(tag = "what", rename_all = "snake_case")]
#[non_exhaustive]
pub enum ModerationRequest {
    /// Changes nothing.
    Show,
    /// Hides a person's messages, whispers, offers and reactions on all your devices, in all pools; or shows them again.
    Block {
        /// A login name.
        person: String,
        on: bool,
    },
    /// Stops or resumes notifications for a person's messages on all your devices, in all pools.
    Mute {
        /// A login name.
        person: String,
        on: bool,
    },
    /// Allows or forbids that owners and admins retract messages and offers of lower roles. For owners.
    AdminsDelete { on: bool },
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[non_exhaustive]
pub struct ModerationView {
    /// The login names of the people whom this device has blocked.
    pub blocked: Vec<String>,
    /// The login names of the people whom this device has muted.
    pub muted: Vec<String>,
    /// Whether the open pool's owners and admins may retract messages and offers of lower roles.
    pub admins_delete: bool,
}
