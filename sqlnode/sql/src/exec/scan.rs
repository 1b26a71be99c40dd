//! Scans stored tables by full scan, index range or point lookup.

use rockpool_types::{Direction, Result, SqlError, Value};

use super::eval::{Env, all_true};
use super::spans::{Span, covers_whole_index, spans_for_paths};
use super::{Context, Frame, Rows, snapshot};
use crate::catalog::{decode_columns, index_prefix};
use crate::plan::{Access, KeyPath, Scan};
use crate::session::Row;

pub(super) fn open_scan<'a>(scan: &'a Scan, frame: Option<&'a Frame<'a>>, ctx: &'a Context<'a>) -> Result<Rows<'a>> {
    let (mut cursor, mut row) = (open_cursor(scan, frame, ctx)?, Row::new());
    Ok(Box::new(std::iter::from_fn(move || {
        cursor.read_next(&mut row).map(|found| found.then(|| std::mem::take(&mut row))).transpose()
    })))
}

/// Like [`open_scan`], but decodes all rows into one buffer.
pub(super) fn for_each_scanned(
    scan: &Scan,
    frame: Option<&Frame<'_>>,
    ctx: &Context<'_>,
    visit: &mut dyn FnMut(&[Value]) -> Result<()>,
) -> Result<()> {
    let (mut cursor, mut row) = (open_cursor(scan, frame, ctx)?, Row::new());
    while cursor.read_next(&mut row)? {
        visit(&row)?;
    }
    Ok(())
}

/// The position of a running scan.
struct Cursor<'a> {
    scan: &'a Scan,
    frame: Option<&'a Frame<'a>>,
    ctx: &'a Context<'a>,
    index: usize,
    /// The positions in the table of the columns to decode.
    places: Vec<usize>,
    spans: std::vec::IntoIter<Span>,
    /// The unread entries of the current span.
    entries: Option<rockpool_types::Scan<'a>>,
}

fn open_cursor<'a>(scan: &'a Scan, frame: Option<&'a Frame<'a>>, ctx: &'a Context<'a>) -> Result<Cursor<'a>> {
    let table = &scan.table;
    let (index, mut found) = match &scan.access {
        Access::Full => (0, vec![Span::whole_index(table, table.primary_index())]),
        Access::Index { index, paths, .. } => {
            let chosen = &table.indexes[*index];
            let found = spans_for_paths(table, chosen, paths, Env::new(&[], frame), ctx)?;
            // Scanning a whole secondary index is no faster than scanning the table.
            let vague = *index > 0 && paths.iter().any(KeyPath::may_be_full_scan);
            match vague && covers_whole_index(&found, table, chosen) {
                true => (0, vec![Span::whole_index(table, table.primary_index())]),
                false => (*index, found),
            }
        }
    };
    if scan.direction == Direction::Backward {
        found.reverse();
    }
    let places = scan.columns.iter().map(|(_, place)| *place).collect();
    Ok(Cursor { scan, frame, ctx, index, places, spans: found.into_iter(), entries: None })
}

impl Cursor<'_> {
    /// Decodes the next row that satisfies the scan's conditions into `row`. Returns false at the end.
    fn read_next(&mut self, row: &mut Row) -> Result<bool> {
        while let Some(value) = self.next_entry()? {
            self.ctx.runtime.count_row_and_check_cancel()?;
            let bytes = if self.index == 0 { value } else { self.fetch_row(&value)? };
            row.resize(self.places.len(), Value::Null);
            decode_columns(&self.scan.table, &bytes, &self.places, |at, value| row[at] = value)?;
            if all_true(&self.scan.conditions, Env::new(row, self.frame), self.ctx)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the value of the next index entry.
    fn next_entry(&mut self) -> Result<Option<Vec<u8>>> {
        loop {
            if let Some(pair) = self.entries.as_mut().and_then(Iterator::next) {
                return Ok(Some(pair?.1));
            }
            self.entries = None;
            let Some(span) = self.spans.next() else { return Ok(None) };
            if !span.single {
                self.entries = Some(snapshot::scan(&span.start, &span.end, self.scan.direction, self.ctx)?);
            } else if let Some(value) = snapshot::get(&span.start, self.ctx)? {
                return Ok(Some(value));
            }
        }
    }

    /// Reads the row whose primary key a secondary index entry holds.
    fn fetch_row(&self, suffix: &[u8]) -> Result<Vec<u8>> {
        let table = &self.scan.table;
        let mut key = index_prefix(table.id, table.primary_index().id);
        key.extend(suffix);
        snapshot::get(&key, self.ctx)?.ok_or_else(|| {
            SqlError::corrupted(format!("an entry of index \"{}\" has no row", table.indexes[self.index].name))
        })
    }
}
