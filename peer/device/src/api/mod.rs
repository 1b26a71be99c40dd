//! The local API of a running `rockpool open`: one JSON object per line, over a socket in the home.
//!
//! ```text
//!   -> {"id":1,"kind":"say","text":"hello"}
//!   <- {"id":1,"ok":{"message":{...}}}
//!   -> {"id":2,"kind":"get","offer":"3f9a","to":"/home/ann/in"}
//!   <- {"id":2,"event":{"event":"progress",...}}            any number of these
//!   <- {"id":2,"ok":{"downloaded":{...}}}                   or  {"id":2,"error":{"code":"not_found",...}}
//! ```
//!
//! The caller chooses a request's `id`, and every line of the reply echoes it. Several requests may be in flight on one
//! connection. Only the user can access the socket (mode 0600), so there is no further authentication.
//! `{"id":2,"kind":"abort"}` cancels one request, as disconnecting cancels all, and gets no reply.
//!
//! `--json` prints the same types: `open --json` prints [`Event`]s.

mod board;
mod conversation;
mod delivery;
mod downloads;
mod error;
mod event;
mod files;
mod live;
mod map;
mod members;
mod mirror;
mod moderation;
mod previews;
mod problem;
#[doc(hidden)]
pub mod queries;
mod remedy;
mod reply;
mod request;
mod stored;
mod transfers;
mod views;
mod votes;
mod warning;

pub use board::{BoardRequest, BoardView, Ink, StretchView, StrokeView, SvgCursor};
pub use conversation::{MessageMetadata, MessageRef, ReactionView, Search, WhisperThread};
pub use delivery::{DeliveryChange, DeliveryState, DeliveryView, PrivacySettings, ReceiptView};
pub use downloads::{DeletionSummary, DownloadState, HeldFile, ListedDownload};
pub use error::{ApiError, ErrorCode};
pub use event::Event;
pub use files::{
    ContentsView, DownloadView, ListView, OfferView, PartialDownloadView, ProgressView, RenameReason, RenamedView,
};
pub use live::{FrameView, LiveRequest, LiveView};
pub use map::{MapView, MappedDevice, OwnLink, PlaceView};
pub use members::{KeyTrust, MemberDeviceView, MemberView};
pub use mirror::MirrorView;
pub use moderation::{ModerationRequest, ModerationView};
pub use previews::{CaptionedOffer, OfferMetadata, Preview, Thumbnail};
#[doc(hidden)]
pub use problem::{Obstacle, UnreachableDevice};
pub use problem::{PoolProblem, ProblemKind};
pub use remedy::Remedy;
pub use reply::Reply;
pub use request::{Allowed, Request};
pub use stored::{NoticeView, QuotaView, StoredMessageRequest, StoredMessageView};
pub use transfers::{
    AcceptedDevice, FilePage, OfferedFile, PastOffer, ReceiverState, ReceiverView, TransferSettingsView, UploadView,
};
pub use views::{DeviceView, MessageView, PathView, PersonView, StatusView};
pub use votes::{MotionText, ProposalView};
pub use warning::WarningView;

use serde::{Deserialize, Serialize};

#[doc(hidden)]
pub use crate::aliases::api::*;

/// The maximum length of a line of the local API, in either direction.
pub const LINE_BYTES_MAX: usize = 1024 * 1024;

/// A request with the caller-chosen id that its replies echo.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RequestLine {
    pub id: u64,
    #[serde(flatten)]
    pub request: Request,
}

/// A line that concerns the connection instead of the pool. It gets no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum ControlLine {
    /// Cancels the request with this id.
    Abort { id: u64 },
}

/// One line of a reply.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct ReplyLine {
    /// The id of the request.
    pub id: u64,
    #[serde(flatten)]
    pub body: ReplyBody,
}

impl ReplyLine {
    /// Parses a line. Unlike `Deserialize`, this keeps a warning's remedy, as [`Event::WarningWithRemedy`].
    pub fn parse(bytes: &[u8]) -> serde_json::Result<ReplyLine> {
        #[derive(Deserialize)]
        struct WarningLine {
            event: WarningView,
        }
        let mut line: ReplyLine = serde_json::from_slice(bytes)?;
        if let ReplyBody::Event(event @ Event::Warning { .. }) = &mut line.body {
            *event = serde_json::from_slice::<WarningLine>(bytes)?.event.into();
        }
        Ok(line)
    }
}

/// The content of a reply line. `Ok` or `Error` ends the reply.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "snake_case")]
pub enum ReplyBody {
    /// An intermediate event, such as progress.
    Event(Event),
    /// The request succeeded, with this result.
    Ok(Reply),
    /// The request failed.
    Error(ApiError),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_lines_match_the_documented_format() {
        let line: RequestLine = serde_json::from_str(r#"{"id":1,"kind":"say","text":"hello"}"#).unwrap();
        assert_eq!(line.request, Request::Say { text: "hello".into() });
        let get = |text: &str| serde_json::from_str::<RequestLine>(text).unwrap().request;
        let wanted = |hidden| Request::Get {
            offer: "3f".into(),
            to: "/in".into(),
            allow: Allowed { hidden, executable: false },
        };
        assert_eq!(get(r#"{"id":1,"kind":"get","offer":"3f","to":"/in"}"#), wanted(false));
        assert_eq!(get(r#"{"id":1,"kind":"get","offer":"3f","to":"/in","allow":{"hidden":true}}"#), wanted(true));
        let reply = ReplyLine { id: 1, body: ReplyBody::Ok(Reply::Done) };
        assert_eq!(serde_json::to_string(&reply).unwrap(), r#"{"id":1,"ok":"done"}"#);
        let refusal = ApiError::new(ErrorCode::NotFound, "no such offer");
        let reply = ReplyLine { id: 2, body: ReplyBody::Error(refusal) };
        let text = serde_json::to_string(&reply).unwrap();
        assert_eq!(text, r#"{"id":2,"error":{"code":"not_found","message":"no such offer"}}"#);
        let event = ReplyBody::Event(Event::Warning { text: "x".into() });
        let text = serde_json::to_string(&ReplyLine { id: 3, body: event }).unwrap();
        assert_eq!(text, r#"{"id":3,"event":{"event":"warning","text":"x"}}"#);
        let back: ReplyLine = serde_json::from_str(&text).unwrap();
        assert_eq!(back.id, 3);
    }
}
