//! Keeps a transaction from conflicting with its own reservations of sequence values.
//!
//! A reservation commits apart, after the transaction's snapshot, and writes the sequence's counter. `setval`, RESTART and
//! DROP write that key too. So such a write waits under a pending key, where savepoints apply to it, until the snapshot has
//! advanced for the commit. A later reservation by anybody else is still a conflict.

use rockpool_engine::Timestamp;
use rockpool_sql::sequence_value_key;
use rockpool_types::{Result, SqlError, SqlState, Store, StoreError};

use super::EngineStore;
use crate::convert::store_error;

pub(super) struct Reserved {
    /// The counter as the reservation left it.
    pub(super) last: i64,
    /// The transaction's snapshot at that time.
    after: Timestamp,
}

/// No value is ever committed under this key. An empty one stands for a deletion.
pub(super) fn pending_key(counter: &[u8]) -> Vec<u8> {
    [counter, &[2]].concat()
}

impl EngineStore {
    /// Records that a sequence's values up to `last` have just been reserved for this transaction.
    #[doc(hidden)]
    pub fn note_reserved_values(&mut self, sequence: u32, last: i64) {
        let key = sequence_value_key(sequence);
        // A pending write knew nothing of these values, so it must conflict.
        if !self.is_pending(&key) {
            self.counters.insert(key, Reserved { last, after: self.read_timestamp() });
        }
    }

    /// Returns true if the driver must advance to the latest snapshot and call [`Self::write_pending_counters`] before the commit.
    #[doc(hidden)]
    pub fn has_pending_counters(&self) -> bool {
        self.counters.keys().any(|key| self.is_pending(key))
    }

    #[doc(hidden)]
    pub fn write_pending_counters(&mut self) -> Result<()> {
        for (key, reserved) in std::mem::take(&mut self.counters) {
            let Some(value) = self.pending_write(&key)? else { continue };
            if self.get(&key)?.is_none_or(|stored| stored != reserved.last.to_be_bytes()) {
                let message = "could not serialize access: another session has used a sequence that this one changes";
                return Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, message));
            }
            self.delete(pending_key(&key))?;
            if value.is_empty() { self.delete(key) } else { self.put(key, value) }?;
        }
        Ok(())
    }

    pub(super) fn read_counter(&self, key: &[u8], reserved: i64) -> std::result::Result<Option<Vec<u8>>, StoreError> {
        let value = self.pending_write(key)?.unwrap_or_else(|| reserved.to_be_bytes().to_vec());
        Ok(Some(value).filter(|value| !value.is_empty()))
    }

    /// Forgets the reservations that a newer snapshot has in it, unless a write waits for them.
    pub(super) fn forget_visible_counters(&mut self) {
        let mut counters = std::mem::take(&mut self.counters);
        counters.retain(|key, reserved| reserved.after == self.read_timestamp() || self.is_pending(key));
        self.counters = counters;
    }

    /// A failed read counts as pending, so that the commit reports it.
    fn is_pending(&self, key: &[u8]) -> bool {
        !matches!(self.pending_write(key), Ok(None))
    }

    fn pending_write(&self, key: &[u8]) -> std::result::Result<Option<Vec<u8>>, StoreError> {
        self.inner.peek(&self.database.stored_key(pending_key(key))).map_err(store_error)
    }
}
