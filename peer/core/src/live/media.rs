//! What is broadcast, and how it is written inside a block's seal.

use bytes::{Buf, BufMut, Bytes};
use rockpool_proto::DeviceId;
use rockpool_proto::limits::{LIVE_PICTURE_BYTES_MAX, LIVE_SOUND_BYTES_MAX, LIVE_TITLE_CHARS_MAX};

/// Frames in one block: 40 ms of the shortest that Opus has, and as many again.
pub(super) const BLOCK_FRAMES_MAX: usize = 32;

/// What a frame holds. The machine never looks inside.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Medium {
    /// One Opus packet.
    Sound,
    /// A JPEG, PNG or WebP file. Each stands alone, so who comes late begins anywhere.
    Picture,
}

impl Medium {
    /// Bytes in one frame.
    pub fn bytes_max(self) -> usize {
        match self {
            Medium::Sound => LIVE_SOUND_BYTES_MAX,
            Medium::Picture => LIVE_PICTURE_BYTES_MAX,
        }
    }
}

/// A piece of sound, or a picture.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// Which of both.
    pub medium: Medium,
    /// Its place in the broadcast, by the speaker's clock. 48 bits travel.
    pub at_us: u64,
    /// As its encoder made it.
    pub data: Bytes,
}

/// What a speaker says of a broadcast.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Programme {
    /// For people; may be empty.
    pub title: String,
    /// Whether there is something to hear.
    pub sound: bool,
    /// Whether there is something to see.
    pub pictures: bool,
}

/// Names a broadcast.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lease {
    /// Who speaks.
    pub source: DeviceId,
    /// When the cluster gave the lease, in microseconds since 1970 UTC: later for each broadcast of a pool.
    pub since_us: u64,
}

/// What has passed this device of one broadcast.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Frames that were sent, or handed out.
    pub frames: u64,
    /// Frames that the speaker's cap left out, or that did not come in time.
    pub lost_frames: u64,
    /// Bytes of packets, each counted once.
    pub stream_bytes: u64,
    /// Bytes of all copies that this device sent.
    pub sent_bytes: u64,
}

/// A broadcast as one device sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broadcast {
    /// Whose it is.
    pub lease: Lease,
    /// What it is.
    pub programme: Programme,
    /// How it goes.
    pub counts: Counts,
}

/// Why a broadcast is over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// Its speaker has ended it.
    Stopped,
    /// Nothing of it comes any more. If that changes, it starts anew.
    Silent,
    /// Its speaker has lost the lease or the role, or has left.
    Deposed,
}

/// What a device's owner is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LiveEvent {
    /// Of any device, this one too.
    Started(Broadcast),
    /// This device's own broadcast goes on: at its start, and twice a second.
    OnAir(Broadcast),
    /// To be played: each once, in order, and never one of this device's own.
    Frame {
        /// Who has signed it.
        source: DeviceId,
        /// Counts the frames of its medium from 0; a gap is a loss.
        sequence: u32,
        /// What it holds.
        frame: Frame,
    },
    /// Follows each `Started`.
    Ended(Broadcast, Ending),
}

impl Programme {
    pub(super) fn encode(&self) -> Vec<u8> {
        [&[u8::from(self.sound) | u8::from(self.pictures) << 1], self.title.as_bytes()].concat()
    }

    pub(super) fn decode(plain: &[u8]) -> Option<Programme> {
        let (flags, title) = plain.split_first()?;
        let title = String::from_utf8_lossy(title).chars().take(LIVE_TITLE_CHARS_MAX).collect();
        Some(Programme { title, sound: flags & 1 != 0, pictures: flags & 2 != 0 })
    }
}

/// Frames that follow each other, from the number `first` on.
pub(super) fn encode_frames(first: u32, frames: &[Frame]) -> Vec<u8> {
    let mut plain = first.to_be_bytes().to_vec();
    for frame in frames {
        plain.put_uint(frame.at_us, 6);
        plain.put_uint(frame.data.len() as u64, 3);
        plain.put_slice(&frame.data);
    }
    plain
}

/// The frames with their numbers, as far as they can be read.
pub(super) fn decode_frames(medium: Medium, mut plain: Bytes) -> impl Iterator<Item = (u32, Frame)> {
    let first = plain.try_get_u32().unwrap_or(u32::MAX);
    (first..u32::MAX).take(BLOCK_FRAMES_MAX).map_while(move |sequence| {
        let (at_us, bytes) = (plain.try_get_uint(6).ok()?, plain.try_get_uint(3).ok()? as usize);
        let fits = bytes <= plain.len().min(medium.bytes_max());
        fits.then(|| (sequence, Frame { medium, at_us, data: plain.split_to(bytes) }))
    })
}
