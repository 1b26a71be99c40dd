//! Positions in the change feed, and their text form.

use std::fmt;
use std::str::FromStr;

use rockpool_engine::Timestamp;
use rockpool_types::{SqlError, SqlState};

/// The parts of one commit's events, in order. Only a schema change or a snapshot has the first three.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// Dropped tables, by name.
    Drops,
    /// New and altered tables, by name.
    Tables,
    /// All rows of the tables that were reset, by storage key.
    Rows,
    /// Changed rows of the other tables, by storage key.
    Changes,
}

/// The letters of the stages in a cursor's text, which are capitals in a snapshot.
const STAGE_LETTERS: [(Stage, char); 4] =
    [(Stage::Drops, 'd'), (Stage::Tables, 't'), (Stage::Rows, 'r'), (Stage::Changes, 'c')];

/// A position between two events. It depends only on the replicated state, so it is valid on every node.
///
/// Its text is a timestamp, which stands for the end of all commits up to it. Within a commit, a slash and the last
/// event's stage and key follow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeedCursor {
    pub(super) timestamp: Timestamp,
    /// `None` after all events of the timestamp.
    pub(super) stage: Option<Stage>,
    /// The last name or key passed in the stage. Empty at its start.
    pub(super) passed: Vec<u8>,
    /// True while the events are not those of a commit, but the whole state at the timestamp.
    pub(super) in_snapshot: bool,
}

impl FeedCursor {
    /// Returns the position after all commits up to `timestamp`.
    pub fn after(timestamp: Timestamp) -> FeedCursor {
        FeedCursor { timestamp, stage: None, passed: Vec::new(), in_snapshot: false }
    }

    /// Returns the position from which the feed first gives every table and row as of `timestamp`.
    pub fn snapshot_at(timestamp: Timestamp) -> FeedCursor {
        FeedCursor { stage: Some(Stage::Drops), in_snapshot: true, ..FeedCursor::after(timestamp) }
    }

    pub(super) fn within_commit(timestamp: Timestamp, stage: Stage, passed: Vec<u8>) -> FeedCursor {
        FeedCursor { timestamp, stage: Some(stage), passed, in_snapshot: false }
    }

    /// Returns the timestamp of the commit that this position is in or after.
    pub fn timestamp(&self) -> Timestamp {
        self.timestamp
    }

    /// Returns true if this position is not inside a commit or a snapshot.
    pub fn is_between_commits(&self) -> bool {
        self.stage.is_none()
    }

    /// Returns the earliest timestamp that a feed from this position reads. The safe point must not pass it.
    pub fn oldest_needed(&self) -> Timestamp {
        let reads_previous_state = self.stage.is_some() && !self.in_snapshot;
        Timestamp(self.timestamp.0.saturating_sub(u64::from(reads_previous_state)))
    }

    pub(super) fn start_stage(&mut self, stage: Stage) {
        (self.stage, self.passed) = (Some(stage), Vec::new());
    }
}

impl fmt::Display for FeedCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.timestamp.0)?;
        let Some(&(_, letter)) = STAGE_LETTERS.iter().find(|(stage, _)| Some(*stage) == self.stage) else {
            return Ok(());
        };
        let letter = if self.in_snapshot { letter.to_ascii_uppercase() } else { letter };
        write!(f, "/{letter}{}", hex::encode(&self.passed))
    }
}

impl FromStr for FeedCursor {
    type Err = SqlError;

    fn from_str(text: &str) -> Result<FeedCursor, SqlError> {
        parse(text).ok_or_else(|| {
            let message = format!("\"{}\" is not a cursor of the change feed", text.escape_debug());
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
        })
    }
}

fn parse(text: &str) -> Option<FeedCursor> {
    let Some((timestamp, step)) = text.split_once('/') else {
        return Some(FeedCursor::after(Timestamp(text.parse().ok()?)));
    };
    let mut step = step.chars();
    let letter = step.next()?;
    let &(stage, lower) = STAGE_LETTERS.iter().find(|(_, lower)| lower.eq_ignore_ascii_case(&letter))?;
    let cursor = FeedCursor::within_commit(Timestamp(timestamp.parse().ok()?), stage, hex::decode(step.as_str()).ok()?);
    let in_snapshot = letter != lower;
    (!(in_snapshot && stage == Stage::Changes)).then_some(FeedCursor { in_snapshot, ..cursor })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_round_trip_and_know_what_they_need() {
        for (text, needed) in [("70", 70), ("70/d", 69), ("70/t61", 69), ("70/c0300", 69), ("70/D", 70), ("70/R03", 70)]
        {
            let cursor: FeedCursor = text.parse().unwrap();
            assert_eq!((cursor.to_string().as_str(), cursor.oldest_needed().0), (text, needed));
        }
        for text in ["", "x", "-1", "70/", "/c", "70/x", "70/é", "70/c0", "70/C03", "70/c03/"] {
            assert!(text.parse::<FeedCursor>().is_err(), "{text}");
        }
    }
}
