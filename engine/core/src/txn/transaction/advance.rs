//! Refreshes a transaction's read timestamp, moving it to a newer view.
//!
//! This is safe if no key in its read or write set was written in between. The current statement's reads are tracked
//! separately, so that they can be discarded if it is undone before its result is seen.

use super::{Transaction, report_read_error};
use crate::error::TransactionError;
use crate::kv::StoreError;
use crate::request::LockTicket;
use crate::state::{WriteSearchResult, WrittenSince};
use crate::txn::reads::ReadSetBuilder;

impl Transaction {
    /// Attaches a lock ticket. The commit fails if those locks were lost, and releases them otherwise.
    pub fn rely_on(&mut self, ticket: Option<LockTicket>) {
        self.ticket = ticket;
    }

    /// Keeps the reads so far in the read set, even if the next statement is undone.
    pub fn settle_reads(&mut self) {
        if self.has_dropped_reads() {
            self.drop_reads_of_written_keys();
        }
        self.settled.merge(self.reads.take());
    }

    /// Discards the reads made since [`Transaction::settle_reads`]. They must have had no effect.
    pub fn forget_unsettled_reads(&mut self) {
        self.reads.take();
    }

    /// Clears the whole read set.
    pub fn forget_reads(&mut self) {
        self.reads.take();
        self.settled = ReadSetBuilder::default();
    }

    /// Moves the transaction to the view of `newer`. If a key that it read or wrote was written in between, it stays
    /// and that key is returned. `written` avoids per-key lookups: pass the reply to an
    /// [`Input::Written`](crate::Input::Written) sent after `newer` began.
    pub fn advance(
        &mut self,
        newer: Transaction,
        written: Option<Vec<Vec<u8>>>,
    ) -> Result<Option<Vec<u8>>, TransactionError> {
        if newer.read_timestamp <= self.read_timestamp {
            return Ok(None);
        }
        self.settle_reads();
        if let Some(key) = self.find_spilled_conflict(&newer, written.as_deref())? {
            return Ok(Some(key));
        }
        let conflict = match written {
            _ if self.touched() == 0 => None,
            Some(keys) => keys.into_iter().find(|key| self.writes.contains_key(key) || self.settled.contains(key)),
            None => match self
                .search_store_for_conflict(&newer)
                .map_err(|error| report_read_error(&self.on_error, error))?
            {
                WriteSearchResult::Nothing => None,
                WriteSearchResult::Key(key) => Some(key),
                WriteSearchResult::TooMuch => return Err(TransactionError::TooOld),
            },
        };
        if conflict.is_none() {
            (self.snapshot, self.read_timestamp) = (newer.snapshot, newer.read_timestamp);
            self.gaps.take();
        }
        Ok(conflict)
    }

    /// Returns true if [`Transaction::advance`] has only a few keys to look up.
    pub fn advances_cheaply(&self) -> bool {
        const KEYS_MAX: usize = 32;
        !self.is_spilled()
            && self.touched() <= KEYS_MAX
            && self.settled.spans().chain(self.reads.borrow().spans()).next().is_none()
    }

    fn search_store_for_conflict(&self, newer: &Transaction) -> Result<WriteSearchResult, StoreError> {
        let written = WrittenSince::new(newer.snapshot.store_view(), self.group, self.read_timestamp)?;
        let Some(mut written) = written.map(WrittenSince::without_budget) else {
            return Ok(WriteSearchResult::TooMuch);
        };
        let keys = self.writes.keys().chain(self.settled.keys().filter(|key| !self.writes.contains_key(*key)));
        let is_something =
            |found: &Result<WriteSearchResult, StoreError>| !matches!(found, Ok(WriteSearchResult::Nothing));
        let found = keys.map(|key| written.key(key)).find(is_something);
        let found = found.or_else(|| self.settled.spans().map(|span| written.span(&span)).find(is_something));
        found.unwrap_or(Ok(WriteSearchResult::Nothing))
    }
}
