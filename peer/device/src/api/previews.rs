//! API types for the captions, thumbnails and reactions of file offers.

use std::path::PathBuf;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::conversation::ReactionView;
use super::live::{from_base64, to_base64};

/// Files to offer with a caption or thumbnails.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(default)]
#[non_exhaustive]
pub struct CaptionedOffer {
    /// Absolute paths. Several paths make one offer.
    pub paths: Vec<PathBuf>,
    /// The recipient, if the offer is whispered: a login name or `name/device`.
    #[cfg_attr(test, ts(optional = nullable))]
    pub to: Option<String>,
    pub preview: Preview,
    /// Rejects file names that are not valid on every operating system.
    #[cfg_attr(test, ts(as = "Option<_>", optional))]
    pub portable: bool,
    /// Patterns, as in `.gitignore`, for the files and folders to leave out. Not for whispers.
    #[cfg_attr(test, ts(as = "Option<_>", optional))]
    pub exclude: Vec<String>,
    /// Also obeys `.gitignore` files, and leaves out `.git`. Not for whispers.
    #[cfg_attr(test, ts(as = "Option<_>", optional))]
    pub gitignore: bool,
    /// Offers a new version whenever a file changes or is added. A tab has only copies, which never change.
    #[doc(hidden)]
    #[cfg_attr(test, ts(as = "Option<_>", optional))]
    pub follow: bool,
    /// Ends the earlier offer of these paths even if its files wait in the mailbox.
    #[doc(hidden)]
    #[cfg_attr(test, ts(as = "Option<_>", optional))]
    pub replace: bool,
}

impl CaptionedOffer {
    pub fn new(paths: Vec<PathBuf>, to: Option<String>, preview: Preview) -> CaptionedOffer {
        CaptionedOffer { paths, to, preview, ..CaptionedOffer::default() }
    }
}

/// The part of an offer that members see without fetching a file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(default)]
pub struct Preview {
    /// At most [`rockpool_proto::limits::CAPTION_CHARS_MAX`] characters.
    pub caption: String,
    /// Limited by [`rockpool_proto::limits::THUMBNAILS_MAX`] and [`rockpool_proto::limits::THUMBNAIL_BYTES_MAX`].
    pub thumbnails: Vec<Thumbnail>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct Thumbnail {
    /// The name of the top-level file that it shows.
    pub name: String,
    /// The image, in base64. Its pixel size is the author's choice: check it before decoding.
    #[serde(serialize_with = "to_base64", deserialize_with = "from_base64")]
    #[cfg_attr(test, ts(type = "string"))]
    pub jpeg: Bytes,
}

/// An offer's place in the conversation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(default)]
#[non_exhaustive]
pub struct OfferMetadata {
    /// The message id by which to reply or react to the offer, or to retract it.
    pub message: String,
    /// The abbreviated message id, for display.
    pub short_id: String,
    /// The caption; empty if there is none.
    pub caption: String,
    /// The number of thumbnails, which [`Request::Thumbnails`](super::Request::Thumbnails) returns.
    pub thumbnails: usize,
    /// Reactions, most frequent first.
    pub reactions: Vec<ReactionView>,
    /// Whether this device has muted the author, so that the offer must cause no notification.
    pub muted: bool,
    /// Login names of the members whom the caption mentions.
    #[doc(hidden)]
    pub mentions: Vec<String>,
    #[doc(hidden)]
    pub mentions_me: bool,
    #[doc(hidden)]
    pub edited: bool,
    /// How far the offer has come, if this device wrote it. It says nothing of the files.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(optional))]
    pub delivery: Option<super::delivery::DeliveryView>,
    /// Set if the mailbox holds the files for this device, or should hold them for the readers of its own offer.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(optional))]
    pub mailbox_files: Option<super::queries::MailboxFiles>,
    /// Set if a download asks the mailbox for the files when no device has them.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(optional))]
    pub asks_mailbox: Option<bool>,
    /// Set for a whisper whose files are also offered to the whole pool.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(optional))]
    pub also_public: Option<bool>,
}
