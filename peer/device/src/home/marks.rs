//! A copy of the marks of a pool's late messages, for the saved messages, which are listed without the pool's log.

use std::ops::RangeInclusive;

use rockpool_peer_core::{EntryId, Peer};
use rockpool_proto::PoolId;
use serde::{Deserialize, Serialize};

use super::Home;
use crate::api::ApiError;

#[derive(Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct LateMarks {
    ranges: Vec<MarkedRange>,
}

#[derive(PartialEq, Serialize, Deserialize)]
struct MarkedRange {
    device: String,
    counters: RangeInclusive<u64>,
    mark: String,
}

impl LateMarks {
    /// Adds the mark that a message has got since its author's name was copied.
    pub(crate) fn apply(&self, id: EntryId, author: String) -> String {
        match self.ranges.iter().find(|it| it.counters.contains(&id.counter) && it.device == id.device.to_string()) {
            Some(range) if !author.ends_with(&range.mark) => author + &range.mark,
            _ => author,
        }
    }
}

impl Home {
    pub(crate) fn late_marks(&self, pool: PoolId) -> LateMarks {
        self.read_versioned(&format!("{pool}.marks")).unwrap_or_default()
    }

    pub(crate) fn save_late_marks(&self, pool: PoolId, peer: &Peer) -> Result<(), ApiError> {
        let ranges = peer.log().late_ranges().map(|(first, last)| MarkedRange {
            device: first.device.to_string(),
            counters: first.counter..=last,
            mark: peer.log().author_mark(peer.directory(), first).to_owned(),
        });
        let marks = LateMarks { ranges: ranges.collect() };
        if marks == self.late_marks(pool) { Ok(()) } else { self.write_versioned(&format!("{pool}.marks"), marks) }
    }
}
