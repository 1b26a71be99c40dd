//! What a leader asks the store about a transaction that began before all that it remembers.

use super::outcome::{Outcome, read_outcome};
use super::since::{Written, WrittenSince};
use crate::codec::{StateKeys, StateMeta};
use crate::kv::{StoreError, View};
use crate::request::{Span, Timestamp, TxnId};
use rockpool_proto::GroupId;
use std::sync::Arc;

/// Has this transaction ended, and was any of this written since it began?
#[derive(Clone, Debug)]
pub(crate) struct Lookup {
    pub(crate) txn: TxnId,
    pub(crate) since: Timestamp,
    pub(crate) keys: Vec<Vec<u8>>,
    pub(crate) spans: Vec<Span>,
}

/// The store's answer.
#[derive(Clone, Debug)]
pub(crate) enum Found {
    Ended(Outcome),
    /// It has not ended, and this key was written since.
    Written(Vec<u8>),
    /// It has not ended, and nothing was written up to and with this commit.
    NothingUntil(Timestamp),
    /// The state does not go back so far, or there is too much to look through.
    Unknown,
}

impl Lookup {
    pub(super) fn run(&self, view: Arc<dyn View>, group: GroupId) -> Result<Found, StoreError> {
        let Some(meta) = StateMeta::read(&*view, group)? else { return Ok(Found::Unknown) };
        if let Some(outcome) = read_outcome(&*view, StateKeys { group, generation: meta.generation }, &self.txn)? {
            return Ok(Found::Ended(outcome));
        }
        let Some(mut written) = WrittenSince::new(view, group, self.since)? else { return Ok(Found::Unknown) };
        let decisive = |written| match written {
            Written::Nothing => None,
            Written::Key(key) => Some(Found::Written(key)),
            Written::TooMuch => Some(Found::Unknown),
        };
        for key in &self.keys {
            if let Some(found) = decisive(written.key(key)?) {
                return Ok(found);
            }
        }
        for span in &self.spans {
            if let Some(found) = decisive(written.span(span)?) {
                return Ok(found);
            }
        }
        Ok(Found::NothingUntil(meta.last_commit))
    }
}
