//! API types for a pool's member list.

use serde::{Deserialize, Serialize};

/// An entry in the member list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct MemberView {
    /// The account id, in hex.
    pub account_id: String,
    pub login_name: String,
    pub display_name: String,
    /// `owner`, `admin`, `member`, `guest`, `banned`, `unsigned` for a member that the cluster lists but the ledger
    /// does not, or `deleted` for one whose account the operator has deleted.
    #[cfg_attr(test, ts(type = r#""owner" | "admin" | "member" | "guest" | "banned" | "unsigned" | "deleted""#))]
    pub role: String,
    /// Whether this is the requesting account.
    pub me: bool,
    /// The verification state of the member's key. `None` for this account and for members without a key in the pool.
    pub standing: Option<KeyTrust>,
    /// The member's admitted devices.
    pub devices: Vec<MemberDeviceView>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct MemberDeviceView {
    /// The device id, in hex.
    pub device_id: String,
    pub name: String,
    /// The device type: `desktop`, `mobile`, `browser`, `server` or `unknown`.
    pub kind: String,
}

/// The verification state of a contact's key (trust on first use).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "lowercase")]
pub enum KeyTrust {
    /// The key is the first one seen, and has not been verified.
    Unverified,
    /// The two users have compared safety numbers for this key.
    Verified,
    /// The key differs from the stored one.
    Changed,
}
