//! Cursors and portals whose rows are computed as they are fetched.
//!
//! The driver runs such a query on a copy of the transaction's snapshot, and the session holds only a [`StreamHandle`].
//! A [`StreamCursor`] keeps one batch of rows. To move backwards past that batch, it runs the query again, which gives
//! the same rows.

use std::sync::{Arc, Weak};

use rockpool_sql::{FetchDirection, Row, SqlError, SqlState};

/// The session's reference to a query that its driver streams. The query is closed once all clones are dropped.
#[derive(Clone, Debug)]
pub struct StreamHandle(Arc<()>);

/// The driver's reference to a [`StreamHandle`].
#[derive(Debug)]
pub struct StreamKey(Weak<()>);

impl StreamHandle {
    /// Creates a handle for the session, and the key by which the driver recognizes it.
    pub fn with_key() -> (StreamHandle, StreamKey) {
        let handle = Arc::new(());
        let key = StreamKey(Arc::downgrade(&handle));
        (StreamHandle(handle), key)
    }
}

impl StreamKey {
    pub fn belongs_to(&self, handle: &StreamHandle) -> bool {
        std::ptr::eq(self.0.as_ptr(), Arc::as_ptr(&handle.0))
    }

    /// Returns whether the cursor or portal has been closed.
    pub fn is_closed(&self) -> bool {
        self.0.strong_count() == 0
    }
}

/// A FETCH, MOVE or Execute on a streamed query, for the driver to carry out with [`StreamCursor::fetch`].
#[derive(Clone, Debug)]
pub struct StreamFetch {
    pub(crate) handle: StreamHandle,
    pub(crate) direction: FetchDirection,
    pub(crate) scroll: bool,
    pub(crate) only_move: bool,
}

impl StreamFetch {
    pub fn handle(&self) -> &StreamHandle {
        &self.handle
    }
}

/// A query that yields its rows in batches.
pub trait RowBatches {
    /// Returns the next rows, or none at the end.
    fn next_batch(&mut self) -> Result<Vec<Row>, SqlError>;
    /// Makes the next batch the query's first.
    fn rewind(&mut self);
}

/// The position in a streamed query, with the batch that was read last.
#[derive(Debug, Default)]
pub struct StreamCursor {
    /// The current row's number, from 1. Zero is before the first row, and one more than the count is after the last.
    at: u64,
    batch: Vec<Row>,
    /// The number of rows before the batch.
    skipped: u64,
    /// The number of rows, once the query has run to its end.
    count: Option<u64>,
}

impl StreamCursor {
    /// Starts the query and reads its first batch, without moving.
    pub fn open(query: &mut dyn RowBatches) -> Result<StreamCursor, SqlError> {
        let mut cursor = StreamCursor::default();
        cursor.row(1, query)?;
        Ok(cursor)
    }

    /// Moves as `fetch` specifies, passes the rows that it returns to `send`, and counts them.
    pub fn fetch(
        &mut self,
        fetch: &StreamFetch,
        query: &mut dyn RowBatches,
        send: &mut dyn FnMut(&Row) -> Result<(), SqlError>,
    ) -> Result<u64, SqlError> {
        let mut send = |row: &Row| if fetch.only_move { Ok(()) } else { send(row) };
        let (steps, back) = match fetch.direction {
            FetchDirection::All { back } => (u64::MAX, back),
            FetchDirection::Rows(distance) if distance != 0 => (distance.unsigned_abs(), distance < 0),
            direction => {
                let to = self.destination(direction, query)?;
                let is_on_row = to != 0 && self.count.is_none_or(|count| to <= count);
                if !fetch.scroll && (to < self.at || (to == self.at && is_on_row)) {
                    return Err(forward_only_error());
                }
                return self.move_to(to, query, &mut send).map(u64::from);
            }
        };
        if back && !fetch.scroll {
            return Err(forward_only_error());
        }
        if back && fetch.only_move {
            let passed = steps.min(self.at.saturating_sub(1));
            self.at = self.at.saturating_sub(steps);
            return Ok(passed);
        }
        let mut passed = 0;
        while passed < steps {
            let next = if back { self.at.saturating_sub(1) } else { self.at + 1 };
            if !self.move_to(next, query, &mut send)? {
                break;
            }
            passed += 1;
        }
        Ok(passed)
    }

    /// Returns the row number that a fetch of a single row asks for, which may be beyond the end.
    fn destination(&mut self, direction: FetchDirection, query: &mut dyn RowBatches) -> Result<u64, SqlError> {
        Ok(match direction {
            FetchDirection::Absolute(from_end @ ..0) => {
                self.row(u64::MAX, query)?;
                (self.count.unwrap_or_default() + 1).saturating_add_signed(from_end)
            }
            FetchDirection::Absolute(number) => number.unsigned_abs(),
            FetchDirection::Relative(distance) => self.at.saturating_add_signed(distance),
            FetchDirection::Rows(_) | FetchDirection::All { .. } => self.at,
        })
    }

    /// Moves to a row and sends it. If there is none, moves before the first or after the last and returns false.
    fn move_to(
        &mut self,
        number: u64,
        query: &mut dyn RowBatches,
        send: &mut dyn FnMut(&Row) -> Result<(), SqlError>,
    ) -> Result<bool, SqlError> {
        let found = self.row(number, query)?.map(send).transpose()?.is_some();
        self.at = self.count.map_or(number, |count| number.min(count + 1));
        Ok(found)
    }

    fn row(&mut self, number: u64, query: &mut dyn RowBatches) -> Result<Option<&Row>, SqlError> {
        if number == 0 || self.count.is_some_and(|count| number > count) {
            return Ok(None);
        }
        if number <= self.skipped {
            self.rewind(query);
        }
        while number > self.skipped + self.batch.len() as u64 {
            // A query that has failed cannot continue, but the cursor may be used again after a ROLLBACK TO.
            let next = query.next_batch().inspect_err(|_| self.rewind(query))?;
            if next.is_empty() {
                self.count = Some(self.skipped + self.batch.len() as u64);
                return Ok(None);
            }
            self.skipped += std::mem::replace(&mut self.batch, next).len() as u64;
        }
        Ok(self.batch.get((number - self.skipped - 1) as usize))
    }

    fn rewind(&mut self, query: &mut dyn RowBatches) {
        query.rewind();
        (self.batch, self.skipped) = (Vec::new(), 0);
    }
}

pub(crate) fn forward_only_error() -> SqlError {
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "cursor can only scan forward")
        .with_hint("Declare it with SCROLL option to enable backward scan.")
}

#[cfg(test)]
mod tests {
    use rockpool_sql::Value;

    use super::*;
    use crate::cursors::seek_buffered;

    struct Batches {
        rows: Vec<Row>,
        given: usize,
    }

    impl RowBatches for Batches {
        fn next_batch(&mut self) -> Result<Vec<Row>, SqlError> {
            let batch: Vec<Row> = self.rows.iter().skip(self.given).take(2).cloned().collect();
            self.given += batch.len();
            Ok(batch)
        }

        fn rewind(&mut self) {
            self.given = 0;
        }
    }

    #[test]
    fn moves_like_a_buffered_cursor() {
        use FetchDirection::{Absolute, All, Relative, Rows};
        let mut directions = vec![All { back: false }, All { back: true }];
        directions.extend([-9, -2, -1, 0, 1, 3, 9].into_iter().flat_map(|n| [Rows(n), Absolute(n), Relative(n)]));
        let triples = directions.iter().flat_map(|a| directions.iter().map(move |b| [*a, *b, Rows(1)]));
        for (moves, count) in triples.flat_map(|moves| [(moves, 0), (moves, 5)]) {
            for (scroll, only_move) in [(true, false), (true, true), (false, false)] {
                let rows: Vec<Row> = (1..=count).map(|number| vec![Value::Int4(number)]).collect();
                let mut query = Batches { rows: rows.clone(), given: 0 };
                let (mut cursor, mut at) = (StreamCursor::open(&mut query).unwrap(), 0);
                for direction in moves {
                    let fetch = StreamFetch { handle: StreamHandle::with_key().0, direction, scroll, only_move };
                    let mut sent = Vec::new();
                    let fetched = cursor.fetch(&fetch, &mut query, &mut |row| {
                        sent.push(row.clone());
                        Ok(())
                    });
                    let expected = seek_buffered(&mut at, rows.len(), direction, scroll).map(|(passed, back)| {
                        let mut passed = rows[passed].to_vec();
                        if back {
                            passed.reverse();
                        }
                        (passed.len() as u64, if only_move { Vec::new() } else { passed })
                    });
                    assert_eq!(fetched.map(|count| (count, sent)), expected, "{moves:?} in {count} rows, {scroll}");
                    assert_eq!(cursor.at, at as u64, "{moves:?} in {count} rows");
                }
            }
        }
    }
}
