//! The pool as a picture.

use serde::{Deserialize, Serialize};

use super::{DeviceView, PathView};

/// Who is present, and who links to whom.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MapView {
    /// This one first, then those that it has links with, then the rest.
    pub devices: Vec<MappedDevice>,
    /// The links that the overlay asks for, as positions in `devices`. Whether one stands, only its ends know.
    pub links: Vec<(usize, usize)>,
    /// This device's connections.
    pub own: Vec<OwnLink>,
}

/// A device in the overlay.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MappedDevice {
    /// Which.
    #[serde(flatten)]
    pub device: DeviceView,
    /// None in a pool so small that everybody links to everybody.
    pub place: Option<PlaceView>,
}

/// Where a device sits in the tree.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlaceView {
    /// The panel's path from the centre: 0, 1 or 2, then 0 or 1 for each level.
    pub panel: Vec<u8>,
    /// 0, 1 or 2.
    pub seat: u8,
}

/// A connection, and what it has carried since it was made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnLink {
    /// To whom, and which way.
    #[serde(flatten)]
    pub path: PathView,
    /// Of frames, without what WebRTC adds.
    pub sent_bytes: u64,
    /// The same the other way.
    pub received_bytes: u64,
}
