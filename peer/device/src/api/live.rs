//! Broadcasts: what is asked, and how they look. Media is base64 in the lines.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use rockpool_peer_core::live::{Frame, Medium};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::DeviceView;

/// What can be asked about broadcasts. Each is answered with [`Reply::Done`](super::Reply::Done).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "what", rename_all = "snake_case")]
pub enum LiveRequest {
    /// Begins one, and is answered when it has ended. Says [`Event::OnAir`](super::Event::OnAir) once frames are taken, and
    /// twice a second from then on. The broadcast ends when nobody is there to hear that.
    Start {
        /// For people.
        #[serde(default)]
        title: String,
        /// Whether there will be something to hear.
        sound: bool,
        /// Whether there will be something to see.
        pictures: bool,
        /// The most to upload, all copies together.
        #[serde(default)]
        upload_bits_per_second: Option<u64>,
    },
    /// The next frame of this device's broadcast, at the moment when it is due.
    Frame(FrameView),
    /// Ends this device's broadcast.
    Stop,
    /// Start, frames and end of what other devices broadcast, now or later, until the pool is closed.
    Listen,
}

/// A piece of sound, or a picture.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrameView {
    /// A JPEG, PNG or WebP file; otherwise an Opus packet.
    pub picture: bool,
    /// Microseconds since the broadcast's start.
    pub at_us: u64,
    /// The file or the packet.
    #[serde(serialize_with = "to_base64", deserialize_with = "from_base64")]
    pub data: Bytes,
}

/// A broadcast as this device sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LiveView {
    /// Whose it is.
    pub speaker: DeviceView,
    /// May be empty.
    pub title: String,
    /// Whether there is something to hear.
    pub sound: bool,
    /// Whether there is something to see.
    pub pictures: bool,
    /// Its start by the cluster's clock: milliseconds since 1970 UTC.
    pub since_ms: u64,
    /// Frames that were sent, or have come.
    pub frames: u64,
    /// Frames that the speaker's cap left out, or that did not come in time.
    pub lost_frames: u64,
    /// Bytes of its packets, each counted once.
    pub stream_bytes: u64,
    /// Bytes of all copies that this device has sent.
    pub sent_bytes: u64,
}

impl From<Frame> for FrameView {
    fn from(Frame { medium, at_us, data }: Frame) -> FrameView {
        FrameView { picture: medium == Medium::Picture, at_us, data }
    }
}

impl From<FrameView> for Frame {
    fn from(FrameView { picture, at_us, data }: FrameView) -> Frame {
        Frame { medium: if picture { Medium::Picture } else { Medium::Sound }, at_us, data }
    }
}

fn to_base64<S: Serializer>(data: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&BASE64_STANDARD.encode(data))
}

fn from_base64<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
    BASE64_STANDARD.decode(String::deserialize(deserializer)?).map(Bytes::from).map_err(serde::de::Error::custom)
}
