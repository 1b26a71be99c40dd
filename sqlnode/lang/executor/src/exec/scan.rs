//! Scans stored tables by full scan, index range or point lookup.

use rockpool_catalog::session::Row;
use rockpool_catalog::{Table, index_prefix};
use rockpool_plan::{Access, KeyPath, Scan};
use rockpool_types::{Direction, Result, SqlError, ValueScan};

use super::eval::Env;
use super::inverted::Candidates;
use super::mixed_order::MixedOrder;
use super::reader::Reader;
use super::scan_filter::ScanFilter;
use super::spans::{Span, covers_whole_index, spans_for_paths};
use super::{Context, Frame, snapshot};

pub(super) fn open_scan<'a>(scan: &'a Scan, frame: Option<&'a Frame<'a>>, ctx: &'a Context<'a>) -> Result<Reader<'a>> {
    if scan.is_partitioned {
        return super::partitions::open_partitioned_scan(scan, frame, ctx).map(super::reader::from_rows);
    }
    if let Some(mut candidates) = Candidates::open(scan, &scan.table, Env::new(&[], frame), ctx)? {
        let mut filter = ScanFilter::new(scan, frame, ctx);
        return Ok(Box::new(move |row| {
            while let Some((_, stored)) = candidates.next_row(ctx)? {
                if filter.decode_if_matching(&stored, row)? {
                    return Ok(true);
                }
            }
            Ok(false)
        }));
    }
    let mut cursor = open_cursor(scan, frame, ctx)?;
    Ok(Box::new(move |row| cursor.read_next(row)))
}

/// The position of a running scan.
struct Cursor<'a> {
    scan: &'a Scan,
    ctx: &'a Context<'a>,
    index: usize,
    filter: ScanFilter<'a>,
    spans: std::vec::IntoIter<Span>,
    direction: Direction,
    /// Supplies further spans, if the scan has a mixed order.
    runs: Option<MixedOrder<'a>>,
    /// The unread entries of the current span.
    entries: Option<ValueScan<'a>>,
}

fn open_cursor<'a>(scan: &'a Scan, frame: Option<&'a Frame<'a>>, ctx: &'a Context<'a>) -> Result<Cursor<'a>> {
    let table = &scan.table;
    let (index, mut found) = match &scan.access {
        Access::Full | Access::Inverted(_) => (0, vec![Span::whole_index(table, table.primary_index())]),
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
    let runs = (!scan.mixed_order.is_empty())
        .then(|| MixedOrder::new(table, &table.indexes[index], &scan.mixed_order, std::mem::take(&mut found)));
    if scan.direction == Direction::Backward {
        found.reverse();
    }
    let filter = ScanFilter::new(scan, frame, ctx);
    Ok(Cursor { scan, ctx, index, filter, spans: found.into_iter(), direction: scan.direction, runs, entries: None })
}

impl Cursor<'_> {
    /// Decodes the next row that satisfies the scan's conditions into `row`. Returns false at the end.
    fn read_next(&mut self, row: &mut Row) -> Result<bool> {
        let mut accept = |entry: &[u8]| {
            self.ctx.runtime.count_row_and_check_cancel()?;
            match self.index {
                0 => self.filter.decode_if_matching(entry, row),
                index => self.filter.decode_if_matching(&fetch_row(&self.scan.table, index, entry, self.ctx)?, row),
            }
        };
        loop {
            while let Some(entries) = &mut self.entries
                && let Some(entry) = entries.next_value()?
            {
                if accept(entry)? {
                    return Ok(true);
                }
            }
            self.entries = None;
            let Some(span) = self.spans.next() else {
                let Some(runs) = &mut self.runs else { return Ok(false) };
                let Some((spans, direction)) = runs.next_run(self.ctx)? else { return Ok(false) };
                (self.spans, self.direction) = (spans.into_iter(), direction);
                continue;
            };
            if !span.single {
                self.entries = Some(snapshot::values(&span.start, &span.end, self.direction, self.ctx)?);
            } else if let Some(entry) = snapshot::get(&span.start, self.ctx)?
                && accept(&entry)?
            {
                return Ok(true);
            }
        }
    }
}

/// Reads the row whose primary key a secondary index entry holds.
fn fetch_row(table: &Table, index: usize, suffix: &[u8], ctx: &Context<'_>) -> Result<Vec<u8>> {
    let mut key = index_prefix(table.id, table.primary_index().id);
    key.extend(suffix);
    snapshot::get(&key, ctx)?
        .ok_or_else(|| SqlError::corrupted(format!("an entry of index \"{}\" has no row", table.indexes[index].name)))
}
