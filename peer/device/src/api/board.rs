//! Requests and answers about the pool's board.
//!
//! Subscribers hear nothing of it. Who shows it asks for [`BoardRequest::Changes`], reads the stretches that the answer names,
//! and asks again: so a slow reader gets fewer and larger answers, and misses nothing.

use serde::{Deserialize, Serialize};

use super::DeviceView;

/// What can be asked about it. A stroke's id is `device:counter`, like a message's.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "what", rename_all = "snake_case")]
pub enum BoardRequest {
    /// Draws a stroke: [`BoardView::Drawn`], once it is on this device's disk.
    Draw(Ink),
    /// Erases strokes of one's own account; an owner or an admin, anybody's.
    Erase {
        /// Their ids. Those that are gone already are skipped.
        strokes: Vec<String>,
    },
    /// Erases the newest stroke of one's own account.
    Undo,
    /// Erases all strokes of one's own account.
    Clear {
        /// And those of all others.
        #[serde(default)]
        everybody: bool,
    },
    /// Waits until the board is no longer at a version: [`BoardView::Changes`].
    Changes {
        /// Of the answer before; without it, the whole board is named at once.
        since: Option<u64>,
    },
    /// The strokes among some entries of a device, as many as fit a line: [`BoardView::Strokes`].
    Strokes {
        /// The id of the first entry.
        first: String,
        /// That of the last.
        last: String,
    },
    /// The next piece of the board as SVG: [`BoardView::Svg`].
    Svg {
        /// From the answer before.
        after: Option<SvgCursor>,
    },
}

/// What is answered, where it is more than that it was done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "what", rename_all = "snake_case")]
pub enum BoardView {
    /// It is on the board.
    Drawn {
        /// Its id.
        stroke: String,
    },
    /// What has to be read anew.
    Changes {
        /// For the next request.
        version: u64,
        /// There are no strokes outside of these stretches.
        whole: bool,
        /// Whether this account may erase the strokes of others.
        moderator: bool,
        /// At most one of each device.
        stretches: Vec<StretchView>,
    },
    /// Some strokes.
    Strokes {
        /// By counter.
        strokes: Vec<StrokeView>,
        /// The `first` of the next request, if there are more.
        next: Option<String>,
    },
    /// A piece of the document.
    Svg {
        /// Goes in front of all that has come so far: the size is known only at the end.
        front: String,
        /// Goes behind it.
        back: String,
        /// For the next request, if there is more.
        next: Option<SvgCursor>,
    },
}

/// How a stroke looks. Lengths are in quarters of a pixel; y grows downwards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ink {
    /// `#rrggbb`, on white paper.
    pub colour: String,
    /// At a pressure of 128.
    pub width: u32,
    /// x, y and pressure (0 to 255) of each point in turn.
    pub points: Vec<i32>,
}

/// A stroke on the board.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StrokeView {
    /// The same everywhere.
    pub id: String,
    /// Of two strokes, that lies on top whose `layer` sorts last.
    pub layer: String,
    /// How it looks.
    pub ink: Ink,
}

/// Consecutive entries of one device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StretchView {
    /// Whose they are.
    pub by: DeviceView,
    /// Whether that is a device of this account.
    pub mine: bool,
    /// The id of the first.
    pub first: String,
    /// That of the last.
    pub last: String,
    /// How many strokes are shown among them.
    pub strokes: usize,
}

/// How far an export has got.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SvgCursor {
    /// Of the last stroke.
    pub(crate) layer: String,
    /// Left, top, right and bottom of all so far.
    pub(crate) bounds: Option<[i32; 4]>,
}
