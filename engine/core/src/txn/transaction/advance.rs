//! Moving a transaction on to a newer view.
//!
//! If nothing that it read or wrote was written in between, it might as well have begun there. The reads of the statement at
//! hand are kept apart, so that a statement which is undone, and whose result nobody saw, does not count.

use super::{Transaction, alarmed};
use crate::error::TransactionError;
use crate::kv::StoreError;
use crate::request::LockTicket;
use crate::state::{Written, WrittenSince};
use crate::txn::reads::Reads;

impl Transaction {
    /// Its commit is to fail if the locks of this ticket are lost, and to free them otherwise.
    pub fn rely_on(&mut self, ticket: Option<LockTicket>) {
        self.ticket = ticket;
    }

    /// What was read so far counts, whatever becomes of the next statement.
    pub fn settle_reads(&mut self) {
        self.settled.absorb(self.reads.take());
    }

    /// What was read since [`Transaction::settle_reads`] has had no effect, and does not count.
    pub fn forget_unsettled_reads(&mut self) {
        self.reads.take();
    }

    /// Nothing that was read counts.
    pub fn forget_reads(&mut self) {
        self.reads.take();
        self.settled = Reads::default();
    }

    /// Goes on in the view of `newer`; or stays, and names a key of its own that was written in between. `written` spares
    /// looking each key up: it is what [`Input::Written`](crate::Input::Written) said after `newer` was begun.
    pub fn advance(
        &mut self,
        newer: Transaction,
        written: Option<Vec<Vec<u8>>>,
    ) -> Result<Option<Vec<u8>>, TransactionError> {
        if newer.read_timestamp <= self.read_timestamp {
            return Ok(None);
        }
        self.settle_reads();
        let conflict = match written {
            _ if self.touched() == 0 => None,
            Some(keys) => keys.into_iter().find(|key| self.writes.contains_key(key) || self.settled.contains(key)),
            None => match self.look_up(&newer).map_err(|error| alarmed(&self.alarm, error))? {
                Written::Nothing => None,
                Written::Key(key) => Some(key),
                Written::TooMuch => return Err(TransactionError::TooOld),
            },
        };
        if conflict.is_none() {
            (self.snapshot, self.read_timestamp) = (newer.snapshot, newer.read_timestamp);
        }
        Ok(conflict)
    }

    /// Whether [`Transaction::advance`] has only a few keys to look up.
    pub fn advances_cheaply(&self) -> bool {
        const KEYS_MAX: usize = 32;
        self.touched() <= KEYS_MAX && self.settled.spans().chain(self.reads.borrow().spans()).next().is_none()
    }

    fn look_up(&self, newer: &Transaction) -> Result<Written, StoreError> {
        let written = WrittenSince::new(newer.snapshot.store_view(), self.group, self.read_timestamp)?;
        let Some(mut written) = written.map(WrittenSince::unbounded) else { return Ok(Written::TooMuch) };
        let keys = self.writes.keys().chain(self.settled.keys().filter(|key| !self.writes.contains_key(*key)));
        let is_something = |found: &Result<Written, StoreError>| !matches!(found, Ok(Written::Nothing));
        let found = keys.map(|key| written.key(key)).find(is_something);
        let found = found.or_else(|| self.settled.spans().map(|span| written.span(&span)).find(is_something));
        found.unwrap_or(Ok(Written::Nothing))
    }
}
