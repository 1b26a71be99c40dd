//! Sequence value allocation. Values are reserved in blocks and passed to a statement as an input, like the current
//! time.
//!
//! A counter updated inside each transaction would be a hot key: of two concurrent inserts into a table with a serial
//! column, one would always have to retry. So `nextval` only consumes the [`SequenceValues`] passed in with the
//! statement. The caller reserves them in advance with [`reserve_sequence_values`], many at once and usually in a
//! separate transaction. As in PostgreSQL, a consumed value is never reused, even if the statement fails.
//!
//! ```text
//!   Prepared::sequences --> reserve_sequence_values --> SequenceValues --> execute_with --> Outcome::Done
//!                                      ^                                        |
//!                                      +---- SequenceRequest ------- Outcome::NeedNumbers
//! ```
//!
//! A statement that runs out of values is rolled back and rerun with more: first one, then four times as many each
//! time. `rockpool_sql::execute` does all of this within the statement's own transaction.
//!
//! ```text
//!   02 <sequence id>       the last reserved value
//!   02 <sequence id> 00    the epoch: a random number, replaced by CREATE, RESTART and setval()
//!   02 <sequence id> 01    the last value again, if RESTART or setval(..., false) wrote it
//!   02 <sequence id> 02    within a transaction only: a write of the last value that waits for the commit
//! ```
//!
//! A request reads the epoch in the statement's transaction, and values are valid only for their epoch. So a statement
//! never gets a value from before a `setval` that it can see. An uncommitted epoch is visible only to the transaction
//! that wrote it. [`reserve_sequence_values`] returns nothing for it elsewhere, and values are reserved in that
//! transaction instead ([`SequenceValues::reserve_in_transaction`]).

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use rockpool_types::{Result, SqlError, SqlState, Store};

use crate::catalog::{Sequence, sequence_epoch_key, sequence_uncalled_key, sequence_value_key};

/// A statement's request for values of a sequence.
#[derive(Clone, Debug)]
pub struct SequenceRequest {
    sequence: Arc<Sequence>,
    epoch: u64,
    count: u32,
    /// The position of the `nextval` call in the SQL text, for errors.
    position: Option<usize>,
}

impl SequenceRequest {
    pub fn new(sequence: &Arc<Sequence>, count: u32, store: &dyn Store) -> Result<Self> {
        let epoch = read_epoch(store, sequence.id)?;
        Ok(SequenceRequest { sequence: Arc::clone(sequence), epoch, count, position: None })
    }

    pub fn with_position(self, position: Option<usize>) -> Self {
        SequenceRequest { position, ..self }
    }

    /// Returns the sequence's OID and epoch (a random number replaced at each reset). Together they identify the values
    /// that can satisfy this request.
    pub fn key(&self) -> (u32, u64) {
        (self.sequence.id, self.epoch)
    }

    /// Returns the number of values requested.
    pub fn count(&self) -> u32 {
        self.count
    }

    /// Returns this request with a different count.
    pub fn with_count(self, count: u32) -> SequenceRequest {
        SequenceRequest { count, ..self }
    }

    /// Returns the largest block to reserve in advance, so that an unused block wastes little of the sequence's range.
    pub fn block_max(&self) -> u32 {
        max_block_size(&self.sequence)
    }
}

fn max_block_size(sequence: &Sequence) -> u32 {
    let range = sequence.max.abs_diff(sequence.min) / sequence.increment.unsigned_abs().max(1);
    u32::try_from(range / 1_024).unwrap_or(u32::MAX).max(1)
}

/// A block of consecutive sequence values that are reserved but not yet used.
#[derive(Clone, Debug)]
pub struct SequenceBlock {
    sequence: Arc<Sequence>,
    /// The value just before the block, or `None` if the block starts the sequence.
    last: Option<i64>,
    left: u32,
    /// The last value in the block.
    end: i64,
}

impl SequenceBlock {
    /// Returns the number of values left in the block.
    pub fn count(&self) -> u32 {
        self.left
    }

    #[doc(hidden)]
    pub fn end(&self) -> i64 {
        self.end
    }

    fn take_next(&mut self) -> Option<i64> {
        self.left = self.left.checked_sub(1)?;
        // Computing the next value can't fail, because the sequence's bounds were checked when the block was reserved.
        self.last = next_value_after(&self.sequence, self.last).ok();
        self.last
    }

    /// Splits off the first `count` values, or all of them if fewer are left.
    pub fn split(&mut self, count: u32) -> SequenceBlock {
        let mut first = SequenceBlock { left: count.min(self.left), ..self.clone() };
        (0..first.left).for_each(|_| first.end = self.take_next().unwrap_or(first.end));
        first
    }

    /// Prepends the unused sequence values in `before` to this block, if they immediately precede it.
    pub fn put_back(&mut self, before: &SequenceBlock) {
        if self.last == Some(before.end) {
            self.last = before.last;
            self.left = self.left.saturating_add(before.left);
        }
    }
}

/// Reserves up to `count` sequence values, which may be used once this transaction commits. Returns `None` if this
/// transaction sees a different sequence epoch (a random number replaced at each reset) than the request did.
pub fn reserve_sequence_values(
    store: &mut dyn Store,
    wanted: &SequenceRequest,
    count: u32,
) -> Result<Option<SequenceBlock>> {
    let sequence = &wanted.sequence;
    if read_epoch(store, sequence.id)? != wanted.epoch {
        return Ok(None);
    }
    let last = read_last_value(store, sequence.id)?;
    let mut end = next_value_after(sequence, last).map_err(|error| error.at(wanted.position))?;
    let mut left = 1;
    while left < count {
        let Ok(next) = next_value_after(sequence, Some(end)) else { break };
        (end, left) = (next, left + 1);
    }
    write_last_value(store, sequence.id, end)?;
    Ok(Some(SequenceBlock { sequence: Arc::clone(sequence), last, left, end }))
}

/// The reserved sequence values that one statement may consume, by sequence OID.
#[derive(Clone, Debug, Default)]
pub struct SequenceValues(BTreeMap<u32, SuppliedValues>);

#[derive(Clone, Debug, Default)]
struct SuppliedValues {
    epoch: u64,
    allotments: VecDeque<SequenceBlock>,
    /// Total number of values supplied so far, including consumed ones.
    count: u32,
    /// True if the values were reserved in the statement's own transaction.
    in_own_transaction: bool,
}

impl SequenceValues {
    /// Adds values that were reserved in another transaction.
    pub fn give(&mut self, wanted: &SequenceRequest, numbers: SequenceBlock) {
        self.add_block(wanted, numbers, false);
    }

    /// Reserves the requested values in the statement's own transaction. Unused ones are returned after the statement.
    pub fn reserve_in_transaction(&mut self, store: &mut dyn Store, wanted: &SequenceRequest) -> Result<()> {
        let numbers = reserve_sequence_values(store, wanted, wanted.count)?;
        let other = || SqlError::internal("sequence epoch changed while reserving values");
        self.add_block(wanted, numbers.ok_or_else(other)?, true);
        Ok(())
    }

    fn add_block(&mut self, wanted: &SequenceRequest, numbers: SequenceBlock, in_own_transaction: bool) {
        if numbers.left > 0 {
            let given = self.0.entry(wanted.sequence.id).or_default();
            (given.epoch, given.in_own_transaction) = (wanted.epoch, in_own_transaction);
            given.count = given.count.saturating_add(numbers.left);
            given.allotments.push_back(numbers);
        }
    }

    pub fn take_next(&mut self, sequence: u32) -> Option<i64> {
        let given = self.0.get_mut(&sequence)?;
        loop {
            match given.allotments.front_mut()?.take_next() {
                Some(number) => return Some(number),
                None => drop(given.allotments.pop_front()),
            }
        }
    }

    /// Returns how many more sequence values to request after the statement has run out.
    pub fn next_request_size(&self, sequence: &Sequence) -> u32 {
        match self.0.get(&sequence.id) {
            Some(given) => given.count.saturating_mul(3).min(max_block_size(sequence)).max(given.count),
            None => 1,
        }
    }

    /// Returns unused values to their sequences after the statement has run, if they were reserved in its own
    /// transaction.
    pub fn return_unused_values(&mut self, store: &mut dyn Store) -> Result<()> {
        for (id, given) in self.0.iter_mut().filter(|(_, given)| given.in_own_transaction) {
            if let Some(rest) = given.allotments.iter().find(|rest| rest.left > 0)
                && let Some(last) = rest.last
                // A changed sequence epoch means that the statement called `setval`, which invalidated the reserved
                // block.
                && read_epoch(store, *id)? == given.epoch
            {
                write_last_value(store, *id, last)?;
            }
            given.allotments.clear();
        }
        Ok(())
    }

    /// Returns the unused blocks, latest first within each sequence, each with its [`SequenceRequest::key`].
    pub fn into_unused(self) -> impl Iterator<Item = ((u32, u64), SequenceBlock)> {
        self.0.into_iter().flat_map(|(id, given)| {
            let rest = given.allotments.into_iter().rev().filter(|rest| rest.left > 0);
            rest.map(move |rest| ((id, given.epoch), rest))
        })
    }
}

pub fn read_last_value(store: &dyn Store, id: u32) -> Result<Option<i64>> {
    Ok(read_eight_bytes(store, &sequence_value_key(id))?.map(i64::from_be_bytes))
}

pub fn write_last_value(store: &mut dyn Store, id: u32, last: i64) -> Result<()> {
    Ok(store.put(sequence_value_key(id), last.to_be_bytes().to_vec())?)
}

/// Writes the last value of a sequence that is being reset. `called` is false if it merely precedes the next value.
pub fn write_position(store: &mut dyn Store, id: u32, last: i64, called: bool) -> Result<()> {
    write_last_value(store, id, last)?;
    let key = sequence_uncalled_key(id);
    Ok(if called { store.delete(key) } else { store.put(key, last.to_be_bytes().to_vec()) }?)
}

/// Returns a sequence's `last_value` and `is_called`. The reads stay out of the read set, so that they don't conflict
/// with the reservation of values.
pub fn read_position(store: &dyn Store, sequence: &Sequence) -> Result<(i64, bool)> {
    let peek = |key: Vec<u8>| Ok::<_, SqlError>(eight_bytes(store.peek(&key)?)?.map(i64::from_be_bytes));
    let Some(last) = peek(sequence_value_key(sequence.id))? else { return Ok((sequence.start, false)) };
    // Earlier releases left no mark on a value that was never returned. Within the bounds, that makes no difference.
    let precedes_range = if sequence.increment > 0 { last < sequence.min } else { last > sequence.max };
    match precedes_range || peek(sequence_uncalled_key(sequence.id))? == Some(last) {
        true => Ok((last.saturating_add(sequence.increment), false)),
        false => Ok((last, true)),
    }
}

fn read_epoch(store: &dyn Store, id: u32) -> Result<u64> {
    Ok(read_eight_bytes(store, &sequence_epoch_key(id))?.map_or(0, u64::from_be_bytes))
}

fn read_eight_bytes(store: &dyn Store, key: &[u8]) -> Result<Option<[u8; 8]>> {
    eight_bytes(store.get(key)?)
}

fn eight_bytes(stored: Option<Vec<u8>>) -> Result<Option<[u8; 8]>> {
    let Some(bytes) = stored else { return Ok(None) };
    bytes.as_slice().try_into().map(Some).map_err(|_| SqlError::corrupted("a sequence is damaged"))
}

/// Returns the value that follows `last` in a sequence, wrapping around if the sequence cycles.
pub fn next_value_after(sequence: &Sequence, last: Option<i64>) -> Result<i64> {
    let Some(last) = last else { return Ok(sequence.start) };
    let up = sequence.increment > 0;
    match last.checked_add(sequence.increment) {
        Some(next) if up && next <= sequence.max => Ok(next),
        Some(next) if !up && next >= sequence.min => Ok(next),
        _ if sequence.cycle => Ok(if up { sequence.min } else { sequence.max }),
        _ => {
            let (word, bound) = if up { ("maximum", sequence.max) } else { ("minimum", sequence.min) };
            let message = format!("nextval: reached {word} value of sequence \"{}\" ({bound})", sequence.name);
            Err(SqlError::new(SqlState::SEQUENCE_EXHAUSTED, message))
        }
    }
}
