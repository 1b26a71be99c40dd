//! The cursors of a session, which `DECLARE` makes: where each stands in its rows, and which of them a transaction's end,
//! or a return to a savepoint, takes along.
//!
//! ```text
//!   at   0    1   2   3    4
//!        |   row row row   |        three rows; 0 is before the first, 4 behind the last
//! ```
//!
//! The query has run when a cursor is declared, and its rows are kept, so what a cursor shows never changes and it can go
//! back. What they take is bounded by the session, together with the rows that wait in portals.

use std::ops::Range;
use std::sync::Arc;

use rockpool_proto::limits::PG_PREPARED_MAX;
use rockpool_sql::{DeclareCursor, HeldMemory, Leap, Prepared, Row, SqlError, SqlState, row_bytes};

/// How a transaction ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// Its writes are there.
    Committed,
    /// The transaction's changes are discarded.
    RolledBack,
}

#[derive(Debug)]
pub(crate) struct Cursor {
    declared: DeclareCursor,
    /// The query, which knows the columns.
    pub(crate) query: Arc<Prepared>,
    rows: Arc<Vec<Row>>,
    bytes: usize,
    _memory: HeldMemory,
    at: usize,
    /// Which declaration of the session it was.
    number: u64,
    /// Its transaction has committed: no other takes it along.
    settled: bool,
}

/// Rows that a cursor went over.
#[derive(Clone, Debug)]
pub struct Fetched {
    query: Arc<Prepared>,
    all: Arc<Vec<Row>>,
    passed: Range<usize>,
    back: bool,
    binary: bool,
}

impl Fetched {
    /// The number of rows fetched.
    pub fn count(&self) -> usize {
        self.passed.len()
    }

    /// The cursor's query, which knows the columns.
    pub fn query(&self) -> &Prepared {
        &self.query
    }

    /// The cursor was declared BINARY: so its rows are sent to whoever has not said how they want them.
    pub(crate) fn is_binary(&self) -> bool {
        self.binary
    }

    /// The rows, in the order in which they were passed.
    pub fn rows(&self) -> impl Iterator<Item = &Row> {
        let rows = &self.all[self.passed.clone()];
        let (forward, backward) = if self.back { (&[][..], rows) } else { (rows, &[][..]) };
        forward.iter().chain(backward.iter().rev())
    }
}

impl Cursor {
    /// Goes where FETCH or MOVE says, and answers with the rows that they count.
    fn go(&mut self, leap: Leap) -> Result<Fetched, SqlError> {
        let behind = self.rows.len() + 1;
        let add = |distance: i64| {
            let to = (self.at as i64).saturating_add(distance).clamp(0, behind as i64);
            usize::try_from(to).unwrap_or_default()
        };
        let to = match leap {
            Leap::All { back: true } => 0,
            Leap::All { back: false } => behind,
            Leap::Rows(distance) | Leap::Relative(distance) => add(distance),
            Leap::Absolute(place) if place < 0 => behind.saturating_sub(usize::try_from(-place).unwrap_or(behind)),
            Leap::Absolute(place) => behind.min(usize::try_from(place).unwrap_or(behind)),
        };
        let on_row = |at: usize| (1..behind).contains(&at);
        let asks_back = matches!(leap, Leap::Rows(..0) | Leap::All { back: true });
        if !self.declared.scroll && (asks_back || to < self.at || (to == self.at && on_row(to))) {
            let message = "cursor can only scan forward";
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_hint("Declare it with SCROLL option to enable backward scan."));
        }
        let from = std::mem::replace(&mut self.at, to);
        // Rows are counted from 1, their places in the list from 0.
        let place = |number: usize| number.clamp(1, behind) - 1;
        let one = if on_row(to) { to - 1..to } else { 0..0 };
        let (passed, back) = match leap {
            Leap::Rows(0) | Leap::Absolute(_) | Leap::Relative(_) => (one, false),
            _ if to >= from => (place(from + 1)..place(to + 1), false),
            _ => (place(to)..place(from), true),
        };
        let (query, all) = (Arc::clone(&self.query), Arc::clone(&self.rows));
        Ok(Fetched { query, all, passed, back, binary: self.declared.binary })
    }
}

/// All cursors of a session.
#[derive(Debug, Default)]
pub(crate) struct Cursors {
    open: Vec<Cursor>,
    declared: u64,
}

impl Cursors {
    /// Whether one more may have this name.
    pub(crate) fn check_new(&self, name: &str) -> Result<(), SqlError> {
        if self.get(name).is_ok() {
            return Err(SqlError::new(SqlState::DUPLICATE_CURSOR, format!("cursor \"{name}\" already exists")));
        }
        if self.open.len() >= PG_PREPARED_MAX {
            let message = format!("a session may hold {PG_PREPARED_MAX} cursors");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        Ok(())
    }

    /// Adds a cursor before its first row. `settled`: the transaction that made it has committed. `memory`: what it takes.
    pub(crate) fn add(
        &mut self,
        declared: DeclareCursor,
        query: Arc<Prepared>,
        rows: Vec<Row>,
        settled: bool,
        memory: HeldMemory,
    ) {
        self.declared += 1;
        let bytes = rows.iter().map(row_bytes).sum();
        let (rows, number) = (Arc::new(rows), self.declared);
        self.open.push(Cursor { declared, query, rows, bytes, _memory: memory, at: 0, number, settled });
    }

    /// The cursor of that name.
    pub(crate) fn get(&self, name: &str) -> Result<&Cursor, SqlError> {
        self.open.iter().find(|cursor| cursor.declared.name == name).ok_or_else(|| no_cursor(name))
    }

    /// Has a cursor go where FETCH or MOVE says.
    pub(crate) fn go(&mut self, name: &str, leap: Leap) -> Result<Fetched, SqlError> {
        let cursor = self.open.iter_mut().find(|cursor| cursor.declared.name == name);
        cursor.ok_or_else(|| no_cursor(name))?.go(leap)
    }

    /// What the rows of all of them take.
    pub(crate) fn bytes(&self) -> usize {
        self.open.iter().map(|cursor| cursor.bytes).sum()
    }

    /// Closes one, or all.
    pub(crate) fn close(&mut self, name: Option<&str>) -> Result<&'static str, SqlError> {
        let Some(name) = name else {
            self.open.clear();
            return Ok("CLOSE CURSOR ALL");
        };
        self.get(name)?;
        self.open.retain(|cursor| cursor.declared.name != name);
        Ok("CLOSE CURSOR")
    }

    /// How many were ever declared: for [`forget_since`](Self::forget_since).
    pub(crate) fn declared(&self) -> u64 {
        self.declared
    }

    /// A return to a savepoint closes what was declared behind it.
    pub(crate) fn forget_since(&mut self, declared: u64) {
        self.open.retain(|cursor| cursor.settled || cursor.number <= declared);
    }

    /// A transaction's end closes its cursors, but those WITH HOLD if it commits.
    pub(crate) fn transaction_ended(&mut self, outcome: Outcome) {
        self.open.retain(|cursor| cursor.settled || (outcome == Outcome::Committed && cursor.declared.hold));
        self.open.iter_mut().for_each(|cursor| cursor.settled = true);
    }
}

fn no_cursor(name: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_CURSOR_NAME, format!("cursor \"{name}\" does not exist"))
}
