//! What was written since a timestamp, by the versions that the state keeps.
//!
//! Every version newer than the safe point is there, removals too, so for a timestamp that is not older than it the answer
//! is exact. It costs reads from the store, while entries wait to be applied; so there is a bound on them.

use super::mvcc::encoded_timestamp;
use crate::codec::{StateKeys, StateMeta};
use crate::kv::{Direction, StoreError, View};
use crate::request::{Span, Timestamp};
use rockpool_proto::GroupId;
use std::sync::Arc;

/// Steps that one check may take. A version looked at is one.
const STEPS_MAX: usize = if cfg!(test) { 200 } else { 8_192 };
/// Steps that finding the place of a key or span counts: what a cold store reads for it.
const STEPS_PER_SEEK: usize = 16;

/// What was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Written {
    Nothing,
    Key(Vec<u8>),
    /// It would take too long to find out.
    TooMuch,
}

/// Looks for what was written since a timestamp.
pub(crate) struct WrittenSince {
    view: Arc<dyn View>,
    keys: StateKeys,
    since: Timestamp,
    steps_left: usize,
}

impl WrittenSince {
    /// Nothing if the state does not go back to `since`.
    pub(crate) fn new(view: Arc<dyn View>, group: GroupId, since: Timestamp) -> Result<Option<Self>, StoreError> {
        let meta = StateMeta::read(&*view, group)?.filter(|meta| meta.safe_point <= since);
        let keys = meta.map(|meta| StateKeys { group, generation: meta.generation });
        Ok(keys.map(|keys| WrittenSince { view, keys, since, steps_left: STEPS_MAX }))
    }

    /// Without the bound, for a thread that nothing else waits for.
    pub(crate) fn unbounded(self) -> Self {
        WrittenSince { steps_left: usize::MAX, ..self }
    }

    /// Whether this key was.
    pub(crate) fn key(&mut self, key: &[u8]) -> Result<Written, StoreError> {
        let Some(left) = self.steps_left.checked_sub(STEPS_PER_SEEK) else { return Ok(Written::TooMuch) };
        self.steps_left = left;
        // Newer versions sort first.
        let newest = self.view.version_from(&self.keys.data(key, Timestamp::MAX))?;
        let is_newer = newest.is_some_and(|(full, _)| full < self.keys.data(key, self.since));
        Ok(if is_newer { Written::Key(key.to_vec()) } else { Written::Nothing })
    }

    /// A key of the span that was.
    pub(crate) fn span(&mut self, span: &Span) -> Result<Written, StoreError> {
        if span.start >= span.end {
            return Ok(Written::Nothing);
        }
        let (from, to) = (&self.keys.data_from(&span.start), &self.keys.data_from(&span.end));
        let Some(left) = self.steps_left.checked_sub(STEPS_PER_SEEK) else { return Ok(Written::TooMuch) };
        self.steps_left = left;
        for version in self.view.scan(from, to, Direction::Forward) {
            let (full, _) = version?;
            let (key, timestamp) = encoded_timestamp(self.keys, &full)?;
            if timestamp > self.since {
                return Ok(Written::Key(key));
            }
            let Some(left) = self.steps_left.checked_sub(1) else { return Ok(Written::TooMuch) };
            self.steps_left = left;
        }
        Ok(Written::Nothing)
    }
}
