//! Cursors created by `DECLARE`: their positions, and which of them close at the end of a transaction or a rollback to
//! a savepoint.
//!
//! ```text
//!   at   0    1   2   3    4
//!        |   row row row   |        three rows; 0 is before the first, 4 after the last
//! ```
//!
//! The query runs when the cursor is declared and its rows are materialized, unless the driver streams it (see
//! `streamed`). Cursors and suspended portals share one limit per session on materialized rows.

use std::ops::Range;
use std::sync::Arc;

use rockpool_proto::limits::PG_PREPARED_MAX;
use rockpool_sql::{
    DeclareCursor, FetchCursor, FetchDirection, MemoryReservation, Prepared, RoutineCursor, Row, SqlError, SqlState,
    row_bytes,
};

use crate::streamed::{StreamFetch, StreamHandle, forward_only_error};

/// How a transaction ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TransactionOutcome {
    Committed,
    RolledBack,
}

#[derive(Debug)]
pub(crate) struct Cursor {
    declared: DeclareCursor,
    /// The cursor's query, which defines the result columns.
    pub(crate) query: Arc<Prepared>,
    rows: Arc<Vec<Row>>,
    /// Set if the driver streams the query, in which case there are no rows here.
    stream: Option<StreamHandle>,
    bytes: usize,
    _memory: MemoryReservation,
    _listed: Arc<rockpool_types::CursorInfo>,
    at: usize,
    /// The cursor's position in the session's order of declarations.
    number: u64,
    /// True once the declaring transaction has committed, after which no other transaction closes the cursor.
    committed: bool,
}

/// The rows that one FETCH or MOVE passed over.
#[derive(Clone, Debug)]
pub struct FetchedRows {
    query: Arc<Prepared>,
    all: Arc<Vec<Row>>,
    passed: Range<usize>,
    back: bool,
    binary: bool,
    stream: Option<StreamFetch>,
}

impl FetchedRows {
    pub(crate) fn streamed(query: Arc<Prepared>, binary: bool, fetch: StreamFetch) -> FetchedRows {
        FetchedRows { query, all: Arc::default(), passed: 0..0, back: false, binary, stream: Some(fetch) }
    }

    /// Returns the request for the rows, if they come from a query that the driver streams. The driver then answers
    /// with the number of rows that it has fetched.
    pub fn stream(&self) -> Option<&StreamFetch> {
        self.stream.as_ref()
    }

    /// The number of rows fetched.
    pub fn count(&self) -> usize {
        self.passed.len()
    }

    /// Returns the cursor's query, which defines the result columns.
    pub fn query(&self) -> &Prepared {
        &self.query
    }

    /// Returns whether the cursor was declared BINARY, which makes binary the default format of its rows.
    pub(crate) fn is_binary(&self) -> bool {
        self.binary
    }

    /// Returns the rows in the direction of the fetch.
    pub fn rows(&self) -> impl Iterator<Item = &Row> {
        let rows = &self.all[self.passed.clone()];
        let (forward, backward) = if self.back { (&[][..], rows) } else { (rows, &[][..]) };
        forward.iter().chain(backward.iter().rev())
    }
}

impl Cursor {
    /// Moves the cursor as FETCH or MOVE specifies, and returns the rows that the command counts.
    fn seek(&mut self, fetch: &FetchCursor) -> Result<FetchedRows, SqlError> {
        let (query, DeclareCursor { binary, scroll, .. }) = (Arc::clone(&self.query), &self.declared);
        if let Some(handle) = self.stream.clone() {
            let fetch = StreamFetch { handle, direction: fetch.leap, scroll: *scroll, only_move: fetch.only_move };
            return Ok(FetchedRows::streamed(query, *binary, fetch));
        }
        let (passed, back) = seek_buffered(&mut self.at, self.rows.len(), fetch.leap, *scroll)?;
        Ok(FetchedRows { query, all: Arc::clone(&self.rows), passed, back, binary: *binary, stream: None })
    }
}

/// Moves the position `at` among `count` rows. Returns the indexes of the rows that the command counts, and whether it
/// passed them backwards.
pub(crate) fn seek_buffered(
    at: &mut usize,
    count: usize,
    leap: FetchDirection,
    scroll: bool,
) -> Result<(Range<usize>, bool), SqlError> {
    let behind = count + 1;
    let add = |distance: i64| {
        let to = (*at as i64).saturating_add(distance).clamp(0, behind as i64);
        usize::try_from(to).unwrap_or_default()
    };
    let to = match leap {
        FetchDirection::All { back: true } => 0,
        FetchDirection::All { back: false } => behind,
        FetchDirection::Rows(distance) | FetchDirection::Relative(distance) => add(distance),
        FetchDirection::Absolute(place) if place < 0 => {
            behind.saturating_sub(usize::try_from(-place).unwrap_or(behind))
        }
        FetchDirection::Absolute(place) => behind.min(usize::try_from(place).unwrap_or(behind)),
    };
    let on_row = |at: usize| (1..behind).contains(&at);
    let asks_back = matches!(leap, FetchDirection::Rows(..0) | FetchDirection::All { back: true });
    if !scroll && (asks_back || to < *at || (to == *at && on_row(to))) {
        return Err(forward_only_error());
    }
    let from = std::mem::replace(at, to);
    // Row numbers start at 1, vector indexes at 0.
    let place = |number: usize| number.clamp(1, behind) - 1;
    let one = if on_row(to) { to - 1..to } else { 0..0 };
    Ok(match leap {
        FetchDirection::Rows(0) | FetchDirection::Absolute(_) | FetchDirection::Relative(_) => (one, false),
        _ if to >= from => (place(from + 1)..place(to + 1), false),
        _ => (place(to)..place(from), true),
    })
}

/// All cursors of a session.
#[derive(Debug, Default)]
pub(crate) struct Cursors {
    open: Vec<Cursor>,
    declared: u64,
}

impl Cursors {
    /// Checks that the name is unused and the session is below its cursor limit.
    pub(crate) fn check_can_declare(&self, name: &str) -> Result<(), SqlError> {
        if self.get(name).is_ok() {
            return Err(SqlError::new(SqlState::DUPLICATE_CURSOR, format!("cursor \"{name}\" already exists")));
        }
        if self.open.len() >= PG_PREPARED_MAX {
            let message = format!("a session may hold {PG_PREPARED_MAX} cursors");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        Ok(())
    }

    /// Adds a cursor, positioned before its first row. `committed` means that the declaring transaction has committed;
    /// `memory` is the reservation for the rows.
    pub(crate) fn add(
        &mut self,
        (declared, listed): (DeclareCursor, Arc<rockpool_types::CursorInfo>),
        query: Arc<Prepared>,
        rows: Vec<Row>,
        stream: Option<StreamHandle>,
        committed: bool,
        memory: MemoryReservation,
    ) {
        self.declared += 1;
        let bytes = rows.iter().map(row_bytes).sum();
        let (rows, number) = (Arc::new(rows), self.declared);
        self.open.push(Cursor {
            declared,
            query,
            rows,
            stream,
            bytes,
            _memory: memory,
            _listed: listed,
            at: 0,
            number,
            committed,
        });
    }

    /// Lists the cursors for a statement's routines, which can use the materialized ones if `may_move`.
    pub(crate) fn lend(&self, may_move: bool) -> Vec<(String, Option<RoutineCursor>)> {
        let copy =
            |it: &Cursor| RoutineCursor::new(it.declared.clone(), Arc::clone(&it.query), Arc::clone(&it.rows), it.at);
        self.open
            .iter()
            .map(|it| (it.declared.name.clone(), (may_move && it.stream.is_none()).then(|| copy(it))))
            .collect()
    }

    pub(crate) fn set_position(&mut self, name: &str, at: usize) {
        self.open.iter_mut().filter(|cursor| cursor.declared.name == name).for_each(|cursor| cursor.at = at);
    }

    pub(crate) fn get(&self, name: &str) -> Result<&Cursor, SqlError> {
        self.open.iter().find(|cursor| cursor.declared.name == name).ok_or_else(|| unknown_cursor_error(name))
    }

    /// Moves the named cursor as FETCH or MOVE specifies.
    pub(crate) fn seek(&mut self, fetch: &FetchCursor) -> Result<FetchedRows, SqlError> {
        let cursor = self.open.iter_mut().find(|cursor| cursor.declared.name == fetch.name);
        cursor.ok_or_else(|| unknown_cursor_error(&fetch.name))?.seek(fetch)
    }

    /// Returns the memory used by the rows of all cursors.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.open.iter().map(|cursor| cursor.bytes).sum()
    }

    /// Closes the named cursor, or all cursors if `name` is `None`.
    pub(crate) fn close(&mut self, name: Option<&str>) -> Result<&'static str, SqlError> {
        let Some(name) = name else {
            self.open.clear();
            return Ok("CLOSE CURSOR ALL");
        };
        self.get(name)?;
        self.open.retain(|cursor| cursor.declared.name != name);
        Ok("CLOSE CURSOR")
    }

    /// Returns the number of cursors declared so far, for use with
    /// [`close_declared_since`](Self::close_declared_since).
    pub(crate) fn declared_count(&self) -> u64 {
        self.declared
    }

    /// Closes the cursors declared after a savepoint, when rolling back to it.
    pub(crate) fn close_declared_since(&mut self, declared: u64) {
        self.open.retain(|cursor| cursor.committed || cursor.number <= declared);
    }

    /// Closes the ending transaction's cursors, except those declared WITH HOLD if it committed.
    pub(crate) fn on_transaction_ended(&mut self, outcome: TransactionOutcome) {
        self.open
            .retain(|cursor| cursor.committed || (outcome == TransactionOutcome::Committed && cursor.declared.hold));
        self.open.iter_mut().for_each(|cursor| cursor.committed = true);
    }
}

fn unknown_cursor_error(name: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_CURSOR_NAME, format!("cursor \"{name}\" does not exist"))
}
