//! JSON bodies of the HTTP endpoints of `rockpool web`. They are defined here so that one generator covers all of the
//! page's types.

use serde::{Deserialize, Serialize};

use crate::api::ReplyBody;

/// The reply to `POST /enter`.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct EnterReply {
    /// The secret that the page presents with every later request.
    pub secret: String,
}

/// The body of `POST /files/drops`.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[cfg_attr(test, ts(optional_fields))]
pub struct UploadRequest {
    /// The pool that the page shows, in case another has been opened since.
    pub pool: String,
    /// The recipient, if the offer is whispered.
    pub to: Option<String>,
    pub items: Vec<UploadItem>,
    /// The offer's caption and thumbnails.
    pub preview: Option<crate::api::Preview>,
}

#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[cfg_attr(test, ts(optional_fields))]
pub struct UploadItem {
    pub path: Vec<String>,
    /// The file's size; `None` for a folder.
    pub bytes: Option<u64>,
}

/// One line of the reply to `POST /files/drops`.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(untagged)]
pub enum UploadLine {
    /// The page may now post the files' bytes under this ticket.
    Ticket {
        ticket: String,
    },
    Progress {
        event: UploadEvent,
    },
    /// An event or the result of offering the copied files.
    Offer(Box<ReplyBody>),
}

impl From<ReplyBody> for UploadLine {
    fn from(body: ReplyBody) -> UploadLine {
        UploadLine::Offer(Box::new(body))
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum UploadEvent {
    /// Files are being copied from the browser to the disk.
    Copying { done_bytes: u64, total_bytes: u64, done_files: usize, total_files: usize },
}

/// An item of the reply to `POST /files/held/OFFER`.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct ServedFile {
    pub path: Vec<String>,
    pub bytes: u64,
    pub url: String,
}
