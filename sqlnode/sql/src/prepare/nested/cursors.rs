//! The cursors that routines open. Each holds all its rows.

use std::collections::BTreeMap;
use std::sync::Arc;

use rockpool_catalog::session::Row;
use rockpool_parser::{DeclareCursor, FetchDirection};
use rockpool_plan::env::{Runtime, row_bytes};
use rockpool_types::func::RecordFields;
use rockpool_types::{Result, SqlError, SqlState};

use crate::prepare::Prepared;

const OPEN_CURSORS_MAX: usize = 1_000;

/// A cursor that a routine has left open, for the client to fetch from.
#[derive(Debug)]
#[non_exhaustive]
pub struct RoutineCursor {
    pub declared: DeclareCursor,
    pub query: Arc<Prepared>,
    pub rows: Vec<Row>,
    /// The 1-based number of the current row, or 0 before the first.
    pub position: usize,
}

#[derive(Default)]
pub(super) struct Cursors {
    /// Each cursor comes with its columns, and the value of `opened` before it.
    open: BTreeMap<String, (RoutineCursor, RecordFields, u64)>,
    pub(super) opened: u64,
}

fn unknown_cursor_error(name: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_CURSOR_NAME, format!("cursor \"{name}\" does not exist"))
}

impl Cursors {
    pub(super) fn add(&mut self, cursor: RoutineCursor, columns: RecordFields, root: &Runtime<'_>) -> Result<()> {
        let (name, bytes) = (cursor.declared.name.clone(), cursor.rows.iter().map(row_bytes).sum());
        rockpool_catalog::check_identifier_length(&name)?;
        if self.open.contains_key(&name) {
            return Err(SqlError::new(SqlState::DUPLICATE_CURSOR, format!("cursor \"{name}\" already in use")));
        }
        if self.open.len() >= OPEN_CURSORS_MAX {
            let message = format!("the routines of a statement may hold {OPEN_CURSORS_MAX} cursors");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        self.open.insert(name, (cursor, columns, self.opened));
        self.opened += 1;
        root.charge_memory_bytes(bytes)
    }

    pub(super) fn seek(&mut self, name: &str, direction: FetchDirection) -> Result<(u64, RecordFields, Option<Row>)> {
        let (cursor, columns, _) = self.open.get_mut(name).ok_or_else(|| unknown_cursor_error(name))?;
        let (from, behind) = (cursor.position as i64, cursor.rows.len() as i64 + 1);
        let wanted = match direction {
            FetchDirection::All { back: true } => 0,
            FetchDirection::All { back: false } => behind,
            FetchDirection::Rows(distance) | FetchDirection::Relative(distance) => from + distance,
            FetchDirection::Absolute(row) if row < 0 => behind + row,
            FetchDirection::Absolute(row) => row,
        };
        if !cursor.declared.scroll && (wanted < from || matches!(direction, FetchDirection::Absolute(..0))) {
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "cursor can only scan forward"));
        }
        let to = wanted.clamp(0, behind);
        cursor.position = to as usize;
        let row = cursor.position.checked_sub(1).and_then(|at| cursor.rows.get(at)).cloned();
        let between = match direction {
            FetchDirection::All { .. } | FetchDirection::Rows(_) => from.abs_diff(to).saturating_sub(1),
            FetchDirection::Absolute(_) | FetchDirection::Relative(_) => 0,
        };
        Ok((between + u64::from(row.is_some()), Arc::clone(columns), row))
    }

    pub(super) fn close(&mut self, name: &str, root: &Runtime<'_>) -> Result<()> {
        let (cursor, ..) = self.open.remove(name).ok_or_else(|| unknown_cursor_error(name))?;
        root.release_memory(cursor.rows.iter().map(row_bytes).sum());
        Ok(())
    }

    pub(super) fn close_since(&mut self, opened: u64, root: &Runtime<'_>) -> Result<()> {
        let later: Vec<String> =
            self.open.iter().filter(|(_, it)| it.2 >= opened).map(|(name, _)| name.clone()).collect();
        later.iter().try_for_each(|name| self.close(name, root))
    }

    pub(super) fn into_open(self) -> Vec<RoutineCursor> {
        self.open.into_values().map(|(cursor, ..)| cursor).collect()
    }
}
