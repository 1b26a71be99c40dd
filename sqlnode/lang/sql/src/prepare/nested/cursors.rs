//! The cursors that routines open, or get from their session. Each holds all its rows.

use std::collections::BTreeMap;
use std::sync::Arc;

use rockpool_catalog::session::Row;
use rockpool_parser::{DeclareCursor, FetchDirection};
use rockpool_plan::env::{Runtime, row_bytes};
use rockpool_types::func::RecordFields;
use rockpool_types::{CursorInfo, Result, SqlError, SqlState};

use crate::prepare::Prepared;

const OPEN_CURSORS_MAX: usize = 1_000;

/// A cursor that passes between routines and their session.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RoutineCursor {
    pub declared: DeclareCursor,
    pub query: Arc<Prepared>,
    pub rows: Arc<Vec<Row>>,
    /// The 1-based number of the current row, or 0 before the first.
    pub position: usize,
}

impl RoutineCursor {
    pub fn new(declared: DeclareCursor, query: Arc<Prepared>, rows: Arc<Vec<Row>>, position: usize) -> Self {
        RoutineCursor { declared, query, rows, position }
    }

    /// Returns the cursor's row of `pg_cursors`.
    pub fn info(&self, declared_us: i64) -> CursorInfo {
        let DeclareCursor { name, hold, binary, scroll } = self.declared.clone();
        CursorInfo { name, statement: self.query.statement().text().to_owned(), hold, binary, scroll, declared_us }
    }
}

struct Entry {
    cursor: RoutineCursor,
    columns: RecordFields,
    /// For a cursor of this statement: how many it had opened before, and the row of `pg_cursors`.
    opened: Option<(u64, Arc<CursorInfo>)>,
}

impl Entry {
    fn new(cursor: RoutineCursor, opened: Option<(u64, Arc<CursorInfo>)>) -> Self {
        let columns =
            cursor.query.columns().unwrap_or_default().iter().map(|it| (it.name.clone(), it.ty.clone())).collect();
        Entry { cursor, columns, opened }
    }
}

#[derive(Default)]
pub(super) struct Cursors {
    /// `None` stands for a cursor that only the client can use.
    open: BTreeMap<String, Option<Entry>>,
    pub(super) opened: u64,
}

impl Cursors {
    fn entry(&mut self, name: &str) -> Result<&mut Entry> {
        let unknown = || SqlError::new(SqlState::INVALID_CURSOR_NAME, format!("cursor \"{name}\" does not exist"));
        let entry = self.open.get_mut(name).ok_or_else(unknown)?.as_mut();
        entry.ok_or_else(|| {
            SqlError::unsupported("a routine's use of a streamed cursor, or of a held one outside a block,")
        })
    }

    pub(super) fn add_lent(&mut self, lent: &[(String, Option<RoutineCursor>)]) {
        self.open.extend(lent.iter().cloned().map(|(name, cursor)| (name, cursor.map(|it| Entry::new(it, None)))));
    }

    /// Returns where each lent cursor stands now, unless it was closed.
    pub(super) fn positions_of(&self, lent: &[(String, Option<RoutineCursor>)]) -> Vec<(String, Option<usize>)> {
        let position =
            |name: &str| Some(self.open.get(name)?.as_ref().filter(|it| it.opened.is_none())?.cursor.position);
        lent.iter().filter(|(_, cursor)| cursor.is_some()).map(|(name, _)| (name.clone(), position(name))).collect()
    }

    pub(super) fn add(&mut self, cursor: RoutineCursor, root: &Runtime<'_>) -> Result<()> {
        let (name, bytes) = (cursor.declared.name.clone(), cursor.rows.iter().map(row_bytes).sum());
        rockpool_catalog::check_identifier_length(&name)?;
        if self.open.contains_key(&name) {
            return Err(SqlError::new(SqlState::DUPLICATE_CURSOR, format!("cursor \"{name}\" already in use")));
        }
        if self.open.len() >= OPEN_CURSORS_MAX {
            let message = format!("the routines of a statement may hold {OPEN_CURSORS_MAX} cursors");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        let listed = root.session.list_cursor(cursor.info(root.session.statement_time_us));
        self.open.insert(name, Some(Entry::new(cursor, Some((self.opened, listed)))));
        self.opened += 1;
        root.charge_memory_bytes(bytes)
    }

    pub(super) fn seek(&mut self, name: &str, direction: FetchDirection) -> Result<(u64, RecordFields, Option<Row>)> {
        let Entry { cursor, columns, .. } = self.entry(name)?;
        let (from, behind) = (cursor.position as i64, cursor.rows.len() as i64 + 1);
        let wanted = match direction {
            FetchDirection::All { back: true } => 0,
            FetchDirection::All { back: false } => behind,
            FetchDirection::Rows(distance) | FetchDirection::Relative(distance) => from.saturating_add(distance),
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
        if let Entry { cursor, opened: Some(_), .. } = self.entry(name)? {
            root.release_memory(cursor.rows.iter().map(row_bytes).sum());
        }
        self.open.remove(name);
        Ok(())
    }

    pub(super) fn close_since(&mut self, opened: u64, root: &Runtime<'_>) -> Result<()> {
        let later = self.open.values().flatten().filter(|it| it.opened.as_ref().is_some_and(|(at, _)| *at >= opened));
        let later: Vec<String> = later.map(|it| it.cursor.declared.name.clone()).collect();
        later.iter().try_for_each(|name| self.close(name, root))
    }

    pub(super) fn into_opened(self) -> Vec<RoutineCursor> {
        self.open.into_values().flatten().filter(|it| it.opened.is_some()).map(|it| it.cursor).collect()
    }
}
