//! Replies and events of the API server's own requests.

use serde::Serialize;

use crate::api::{ApiError, MemberView, WarningView};
use crate::home::KnownPool;
use crate::operations::invites::InvitePreview;
use crate::operations::mailbox::UnreadCounts;
use crate::operations::pictures::PictureView;
use crate::operations::pool_log::PoolLog;
use crate::operations::relay::AllSettings;
use crate::operations::reports::ReportView;
use crate::operations::saved::SavedList;

/// One line of a reply, in the format of [`ReplyLine`](crate::api::ReplyLine).
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct ServerReplyLine {
    pub(super) id: u64,
    #[serde(flatten)]
    pub(super) body: ServerReplyBody,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "snake_case")]
pub(super) enum ServerReplyBody {
    Event(ServerEvent),
    Ok(ServerReply),
    Error(ApiError),
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(tag = "event", rename_all = "snake_case")]
pub(super) enum ServerEvent {
    /// The code to enter on an existing device to link this one.
    LinkCode {
        code: String,
    },
    /// A new device waits for an `approve_link` request.
    LinkAsks {
        device_name: String,
    },
    Warning(WarningView),
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "snake_case")]
pub(super) enum ServerReply {
    Done,
    Value(ServerValue),
    #[serde(untagged)]
    Answer(crate::api::queries::Answer),
}

/// The result of a request. Untagged, since the request implies the variant.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(untagged)]
pub(super) enum ServerValue {
    Home(Box<HomeView>),
    /// The result of [`Host::doctor`](super::Host::doctor).
    Doctor(#[cfg_attr(test, ts(type = "Report | TabMeasurements"))] serde_json::Value),
    SignedUp(SignUpView),
    RecoveryKey(String),
    Devices(Vec<OwnDevice>),
    Export(String),
    PasskeyOptions(PasskeyOptions),
    Passkeys(Vec<PasskeyView>),
    InvitePreview(Option<InvitePreview>),
    PoolLog(PoolLog),
    Pictures(Vec<PictureView>),
    /// A JPEG in base64.
    Picture(Option<String>),
    Pool(KnownPool),
    Pools(Vec<KnownPool>),
    Invite(NewInvite),
    Invites(Vec<InviteView>),
    Members(Vec<MemberView>),
    SafetyNumbers(SafetyNumbers),
    Settings(AllSettings),
    Saved(SavedList),
    Reports(Vec<ReportView>),
    Unread(Vec<UnreadCounts>),
    PushKey(String),
}

impl From<ServerValue> for ServerReply {
    fn from(value: ServerValue) -> ServerReply {
        ServerReply::Value(value)
    }
}

/// The device, account and pool state that is known without calling the cluster.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct HomeView {
    /// Whether the device is a browser tab.
    pub(super) tab: bool,
    /// The cluster's `rockpool://` address.
    pub(super) server: Option<String>,
    pub(super) account: Option<AccountView>,
    pub(super) pools: Vec<KnownPool>,
    /// The id of the open pool.
    pub(super) open_pool: Option<String>,
    /// The suggested name for this device.
    pub(super) device_name: String,
    pub(super) downloads_folder: String,
    pub(super) previews_folder: String,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct AccountView {
    pub(super) account_id: String,
    pub(super) login_name: String,
    pub(super) display_name: String,
    pub(super) device_id: String,
    pub(super) device_name: String,
    pub(super) guest: bool,
    /// Whether this device has the account key, without which no pool opens. A password login does not provide it.
    pub(super) has_key: bool,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct SignUpView {
    /// `None` if the account was created but the recovery key was not.
    pub(super) recovery_key: Option<String>,
    /// The pool that the invite joined.
    pub(super) pool: Option<KnownPool>,
}

/// A device of this account.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct OwnDevice {
    pub(super) device_id: String,
    pub(super) name: String,
    pub(super) kind: &'static str,
    pub(super) this_device: bool,
    pub(super) revoked: bool,
    /// When the device last logged in, renewed its session or opened a pool; 0 if unknown.
    pub(super) last_seen_ms: u64,
}

/// What the page passes to `navigator.credentials`. The challenges are in base64.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct PasskeyOptions {
    pub(super) relying_party: String,
    pub(super) challenge: String,
    /// The authenticator's challenge for a login, which no other device can use.
    pub(super) login_challenge: String,
    pub(super) algorithms: Vec<i32>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct PasskeyView {
    /// In base64.
    pub(super) credential_id: String,
    pub(super) name: String,
    pub(super) created_ms: u64,
    /// 0 if it was never used.
    pub(super) used_ms: u64,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct NewInvite {
    pub(super) link: String,
    /// The link for browsers and the program, if the cluster serves the web app.
    pub(super) web_link: Option<String>,
    pub(super) expires_ms: u64,
}

/// An invite that is still usable.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct InviteView {
    pub(super) invite_id: String,
    /// The inviter's login name.
    pub(super) by: String,
    pub(super) uses_left: u32,
    pub(super) expires_ms: u64,
}

/// The safety numbers of this account and a contact, as words to compare.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct SafetyNumbers {
    pub(super) mine: Vec<String>,
    pub(super) theirs: Vec<String>,
    /// The text of a QR code that is the same for both users.
    pub(super) qr: String,
    /// The contact's key, to pass to the `verify` request.
    pub(super) key: String,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::ErrorCode;

    #[test]
    fn lines_have_the_format_of_the_local_api() {
        for (body, json) in [
            (ServerReplyBody::Ok(ServerReply::Done), r#"{"id":7,"ok":"done"}"#),
            (ServerReplyBody::Ok(ServerValue::RecoveryKey("k".into()).into()), r#"{"id":7,"ok":{"value":"k"}}"#),
            (ServerReplyBody::Ok(ServerValue::Pools(Vec::new()).into()), r#"{"id":7,"ok":{"value":[]}}"#),
            (
                ServerReplyBody::Event(ServerEvent::LinkCode { code: "c".into() }),
                r#"{"id":7,"event":{"event":"link_code","code":"c"}}"#,
            ),
            (
                ServerReplyBody::Event(ServerEvent::Warning(String::from("x").into())),
                r#"{"id":7,"event":{"event":"warning","text":"x"}}"#,
            ),
            (
                ServerReplyBody::Error(ApiError::new(ErrorCode::Limit, "x")),
                r#"{"id":7,"error":{"code":"limit","message":"x"}}"#,
            ),
        ] {
            assert_eq!(serde_json::to_string(&ServerReplyLine { id: 7, body }).unwrap(), json);
        }
    }
}
