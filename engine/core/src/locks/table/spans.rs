//! Finds the locks that a staged transaction's writes could violate.

use super::{LockOwnerId, LockTable};
use crate::locks::mode::Mode;
use crate::request::{LockStrength, Span};

/// What another transaction's lock forbids a commit to do with a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Forbidden {
    Deletion,
    AnyWrite,
}

impl LockTable {
    /// Returns true if any of the spans reaches into a table that `owner` may not write to.
    pub(crate) fn blocks_spans(&self, owner: Option<LockOwnerId>, spans: &[Span]) -> bool {
        self.unwritable_tables(owner).any(|table| {
            spans.iter().any(|span| span.start.starts_with(table) || (*span.start < *table && *table < *span.end))
        })
    }

    /// Lists the keys in `spans` whose locks restrict the commit of `owner`, by the rules of [`LockTable::admits`].
    pub(crate) fn restricted_keys<'a>(
        &'a self,
        owner: Option<LockOwnerId>,
        spans: &'a [Span],
    ) -> impl Iterator<Item = (&'a Vec<u8>, Forbidden)> {
        let inside = |span: &'a Span| self.locks.range(span.start.clone()..).take_while(|(key, _)| **key < span.end);
        spans.iter().flat_map(inside).filter_map(move |(key, lock)| {
            let keeps_keys =
                owner.is_some_and(|owner| lock.holders.contains(&(owner, Mode::Row(LockStrength::NoKeyUpdate))));
            let forbidden = lock.holders.iter().filter_map(|&(holder, strength)| match strength {
                _ if Some(holder) == owner => None,
                Mode::Row(LockStrength::Claim) if owner.is_some() => None,
                Mode::Row(LockStrength::KeyShare) if keeps_keys => Some(Forbidden::Deletion),
                Mode::Table { .. } => None,
                Mode::Row(_) => Some(Forbidden::AnyWrite),
            });
            Some((key, forbidden.max()?))
        })
    }
}
