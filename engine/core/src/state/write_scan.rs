//! Finds the next writes in commit order by scanning the state, with bounded memory and in bounded steps.
//!
//! A pass reads every version in the query's spans and keeps the earliest writes that fit. The versions that it looks
//! for never change, so each step may use a newer view.

use super::history::{CommittedKey, FoundWrites, History, WritePosition, WriteQuery};
use super::mvcc::decode_version_key;
use crate::codec::{encode_data_suffix, verify_checksum};
use crate::error::TransactionError;
use crate::request::Timestamp;
use std::collections::BTreeSet;

/// One pass over the state that answers a [`WriteQuery`].
#[derive(Debug)]
pub struct WriteScan {
    query: WriteQuery,
    until: Timestamp,
    /// The suffix of the store key at which the pass continues.
    cursor: Vec<u8>,
    found: BTreeSet<CommittedKey>,
    bytes: usize,
    bytes_max: usize,
    /// The earliest write that did not fit.
    overflow: Option<CommittedKey>,
}

impl WriteScan {
    /// Starts a pass for the writes up to `until` that keeps about `bytes_max` of keys.
    pub fn new(query: WriteQuery, until: Timestamp, bytes_max: usize) -> WriteScan {
        // The rest of a commit is in key order. A pass for it alone can start at its key and stop when it is full, so a
        // commit of any size takes one pass in all.
        let (until, cursor) = match &query.after.key {
            Some(key) => (query.after.timestamp, encode_data_suffix(key, Timestamp::MAX)),
            None => (until, Vec::new()),
        };
        WriteScan { query, until, cursor, found: BTreeSet::new(), bytes: 0, bytes_max, overflow: None }
    }

    /// Reads about `read_bytes_max` more of the state. Returns the answer when the pass ends. Fails with
    /// [`TransactionError::TooOld`] unless `history` has all the writes that the pass looks for.
    pub fn step(&mut self, history: &History, read_bytes_max: usize) -> Result<Option<FoundWrites>, TransactionError> {
        history.check_covers(self.query.after.floor(), self.until)?;
        let (keys, spans, mut read_bytes) = (history.keys, self.query.spans.clone(), 0);
        let resume = keys.with_prefix(&self.cursor);
        for span in spans.iter() {
            let (start, end) = (keys.versions_start(&span.start).max(resume.clone()), keys.versions_start(&span.end));
            if start >= end {
                continue;
            }
            for pair in history.view.scan_once(&start, &end) {
                let (full, stored) = pair?;
                if read_bytes > read_bytes_max {
                    self.cursor = keys.clamped_suffix(&full).to_vec();
                    return Ok(None);
                }
                read_bytes += full.len() + stored.len();
                // The checksum covers the timestamp, so verify it before the timestamp excludes the version.
                verify_checksum(&full, &stored)?;
                let (key, timestamp) = decode_version_key(keys, &full)?;
                self.consider(CommittedKey { timestamp, key });
                if self.query.after.key.is_some() && self.overflow.is_some() {
                    return Ok(Some(self.finish()));
                }
            }
        }
        Ok(Some(self.finish()))
    }

    fn consider(&mut self, write: CommittedKey) {
        let is_wanted = self.query.after.precedes(&write) && write.timestamp <= self.until;
        if !is_wanted || self.overflow.as_ref().is_some_and(|overflow| *overflow < write) {
            return;
        }
        self.bytes += write.memory_bytes();
        self.found.insert(write);
        while self.bytes > self.bytes_max
            && self.found.len() > 1
            && let Some(latest) = self.found.pop_last()
        {
            self.bytes -= latest.memory_bytes();
            self.overflow = Some(latest);
        }
    }

    fn finish(&mut self) -> FoundWrites {
        let mut writes: Vec<CommittedKey> = std::mem::take(&mut self.found).into_iter().collect();
        let Some(overflow) = self.overflow.take() else {
            return FoundWrites { writes, covered: WritePosition::new(self.until, None) };
        };
        // End between two commits if possible, since the rest of a commit takes a pass of its own.
        let covered = match writes.partition_point(|write| write.timestamp < overflow.timestamp) {
            0 => WritePosition::new(overflow.timestamp, writes.last().map(|last| last.key.clone())),
            whole => {
                writes.truncate(whole);
                WritePosition::before(overflow.timestamp)
            }
        };
        FoundWrites { writes, covered }
    }
}
