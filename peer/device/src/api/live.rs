//! API types for broadcasts. Media data is base64-encoded in the JSON.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use rockpool_peer_core::live::{Frame, MediaKind};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::DeviceView;

/// A request about broadcasts. Each replies with [`Reply::Done`](super::Reply::Done).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(tag = "what", rename_all = "snake_case")]
pub enum LiveRequest {
    /// Starts a broadcast, and replies when it has ended. Emits [`Event::OnAir`](super::Event::OnAir) once frames are
    /// accepted, then twice a second. The broadcast ends if the caller disconnects.
    Start {
        /// The title shown to listeners.
        #[serde(default)]
        title: String,
        /// Whether the broadcast has audio.
        sound: bool,
        /// Whether the broadcast has images.
        pictures: bool,
        /// The upload rate limit, summed over all copies of the stream.
        #[serde(default)]
        #[cfg_attr(test, ts(optional = nullable))]
        upload_bits_per_second: Option<u64>,
    },
    /// Sends the next frame of this device's broadcast. The caller paces the frames.
    Frame(FrameView),
    /// Ends this device's broadcast.
    Stop,
    /// Subscribes to the start, frames and end of other devices' current and future broadcasts, until the pool is
    /// closed.
    Listen,
}

/// An audio frame or an image of a broadcast.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct FrameView {
    /// True for a JPEG, PNG or WebP image, false for an Opus packet.
    pub picture: bool,
    /// Microseconds since the broadcast's start.
    pub at_us: u64,
    /// The image file or the Opus packet.
    #[serde(serialize_with = "to_base64", deserialize_with = "from_base64")]
    #[cfg_attr(test, ts(type = "string"))]
    pub data: Bytes,
}

/// A broadcast as this device sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct LiveView {
    pub speaker: DeviceView,
    /// The broadcast's title, possibly empty.
    pub title: String,
    pub sound: bool,
    pub pictures: bool,
    /// The start time by the cluster's clock, in milliseconds since 1970 UTC.
    pub since_ms: u64,
    /// The number of frames sent or received.
    pub frames: u64,
    /// Frames that the speaker's rate limit dropped, or that did not arrive in time.
    pub lost_frames: u64,
    /// The total size of the broadcast's packets, each counted once.
    pub stream_bytes: u64,
    /// Bytes of all copies that this device has sent.
    pub sent_bytes: u64,
}

impl From<Frame> for FrameView {
    fn from(Frame { medium, at_us, data }: Frame) -> FrameView {
        FrameView { picture: medium == MediaKind::Picture, at_us, data }
    }
}

impl From<FrameView> for Frame {
    fn from(FrameView { picture, at_us, data }: FrameView) -> Frame {
        Frame { medium: if picture { MediaKind::Picture } else { MediaKind::Sound }, at_us, data }
    }
}

pub(super) fn to_base64<S: Serializer>(data: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&BASE64_STANDARD.encode(data))
}

pub(super) fn from_base64<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
    BASE64_STANDARD.decode(String::deserialize(deserializer)?).map(Bytes::from).map_err(serde::de::Error::custom)
}
