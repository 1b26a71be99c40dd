//! Who belongs to a pool.

use serde::{Deserialize, Serialize};

/// Somebody in the list of members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberView {
    /// In hex.
    pub account_id: String,
    /// What they log in with.
    pub login_name: String,
    /// What they call themselves.
    pub display_name: String,
    /// `owner`, `admin`, `member`, `guest`, `banned`, or `unsigned` for who is a member by the cluster's word alone.
    pub role: String,
    /// Whether it is who asks.
    pub me: bool,
    /// None for oneself, and for who has no key in the pool.
    pub standing: Option<Standing>,
    /// Those that are let in.
    pub devices: Vec<MemberDeviceView>,
}

/// A device of a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberDeviceView {
    /// In hex.
    pub device_id: String,
    /// What its owner calls it.
    pub name: String,
    /// `desktop`, `mobile`, `browser`, `server` or `unknown`.
    pub kind: String,
}

/// How a key compares with what is remembered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Standing {
    /// It is the first that was seen.
    Unverified,
    /// Two people have compared it.
    Verified,
    /// It is not the remembered one.
    Changed,
}
