//! Scans a partitioned table.
//!
//! The plan treats it as one table. Each key range is read from the matching index of every leaf, and a k-way merge
//! restores the index's order, on which the plan may rely.

use std::collections::BTreeMap;

use rockpool_catalog::session::Row;
use rockpool_catalog::{Catalog, Table, decode_columns, index_prefix};
use rockpool_plan::env::Context;
use rockpool_plan::{Access, Scan};
use rockpool_types::codec::prefix_end;
use rockpool_types::{Direction, Result, SqlError};

use super::pruning::leaves_to_scan;
use super::routing::{matching_position, unmatched_value};
use crate::exec::eval::{Env, all_true};
use crate::exec::inverted::Candidates;
use crate::exec::spans::{Span, spans_for_paths};
use crate::exec::{Frame, Rows, snapshot};

pub(in crate::exec) fn open_partitioned_scan<'a>(
    scan: &'a Scan,
    frame: Option<&'a Frame<'a>>,
    ctx: &'a Context<'a>,
) -> Result<Rows<'a>> {
    if scan.table.is_union() {
        return super::inheritance::open_union_scan(scan, frame, ctx);
    }
    let (table, env) = (&scan.table, Env::new(&[], frame));
    let (index, mut spans) = match &scan.access {
        Access::Full | Access::Inverted(_) => (0, vec![Span::whole_index(table, table.primary_index())]),
        Access::Index { index, paths, .. } => {
            (*index, spans_for_paths(table, &table.indexes[*index], paths, env, ctx)?)
        }
    };
    if scan.direction == Direction::Backward {
        spans.reverse();
    }
    let leaf = |leaf| {
        Ok(LeafCursor {
            candidates: Candidates::open(scan, leaf, env, ctx)?,
            ..LeafCursor::new(scan, index, leaf, ctx.runtime.catalog)?
        })
    };
    let mut merge = Merge {
        scan,
        ctx,
        leaves: leaves_to_scan(scan, env, ctx)?.into_iter().map(leaf).collect::<Result<_>>()?,
        prefix: index_prefix(table.id, table.indexes[index].id),
        is_ordered: index > 0 || table.has_primary_key(),
        spans: spans.into_iter(),
        heads: BTreeMap::new(),
        taken: None,
    };
    Ok(Box::new(std::iter::from_fn(move || merge.next_row(frame).transpose())))
}

struct LeafCursor<'a> {
    table: &'a Table,
    index: usize,
    /// The ascending positions of the columns to decode, and the place of each in the scan's row.
    places: Vec<usize>,
    outputs: Vec<usize>,
    entries: Option<rockpool_types::Scan<'a>>,
    /// The rows that inverted indexes find, which are read instead of the primary index.
    candidates: Option<Candidates<'a>>,
}

/// Returns the position in a leaf of an ancestor's column, which may be an indexed expression.
fn leaf_position(table: &Table, at: usize, leaf: &Table, catalog: &Catalog) -> Option<usize> {
    matching_position(table, at, leaf).or_else(|| {
        table.declared_indexes().iter().find_map(|index| {
            let part = index.columns.iter().position(|column| *column == at)?;
            leaf.indexes[catalog.partitions.inherited_index(leaf, index.id)?].columns.get(part).copied()
        })
    })
}

impl<'a> LeafCursor<'a> {
    fn new(scan: &Scan, index: usize, table: &'a Table, catalog: &Catalog) -> Result<Self> {
        let own =
            if index == 0 { Some(0) } else { catalog.partitions.inherited_index(table, scan.table.indexes[index].id) };
        let index = own.ok_or_else(|| SqlError::corrupted(format!("partition \"{}\" lacks an index", table.name)))?;
        let columns = scan.columns.iter().enumerate();
        let found =
            columns.filter_map(|(output, (_, at))| Some((leaf_position(&scan.table, *at, table, catalog)?, output)));
        let (places, outputs) = found.collect::<BTreeMap<_, _>>().into_iter().unzip();
        Ok(LeafCursor { table, index, places, outputs, entries: None, candidates: None })
    }

    /// Starts to read a range of the ancestor's index, whose keys start with `prefix`.
    fn open(&mut self, span: &Span, prefix: &[u8], direction: Direction, ctx: &'a Context<'a>) -> Result<()> {
        if self.candidates.is_some() {
            return Ok(());
        }
        let own = index_prefix(self.table.id, self.table.indexes[self.index].id);
        let moved =
            |key: &[u8]| key.strip_prefix(prefix).map_or_else(|| prefix_end(&own), |rest| [&own, rest].concat());
        let start = moved(&span.start);
        self.entries = Some(match span.single {
            true => Box::new(snapshot::get(&start, ctx)?.map(|value| Ok((start, value))).into_iter()),
            false => snapshot::scan(&start, &moved(&span.end), direction, ctx)?,
        });
        Ok(())
    }

    fn decode(&self, scan: &Scan, mut value: Vec<u8>, ctx: &Context<'_>) -> Result<Row> {
        if self.index > 0 {
            let key = [index_prefix(self.table.id, self.table.primary_index().id), value].concat();
            value = snapshot::get(&key, ctx)?.ok_or_else(|| SqlError::corrupted("an index entry has no row"))?;
        }
        let mut row: Row = scan.columns.iter().map(|(_, at)| unmatched_value(&scan.table, *at)).collect();
        decode_columns(self.table, &value, self.outputs.iter().copied().zip(self.places.iter().copied()), &mut row)
            .map(|()| row)
    }
}

struct Merge<'a> {
    scan: &'a Scan,
    ctx: &'a Context<'a>,
    leaves: Vec<LeafCursor<'a>>,
    prefix: Vec<u8>,
    /// False for a scan by row ids, which returns one leaf after the other.
    is_ordered: bool,
    spans: std::vec::IntoIter<Span>,
    /// The next entry of each leaf, by its key and the leaf's number.
    heads: BTreeMap<(Vec<u8>, usize), Vec<u8>>,
    /// The leaf of the last row. It advances only when another row is wanted, to keep the read set small.
    taken: Option<usize>,
}

impl Merge<'_> {
    fn next_row(&mut self, frame: Option<&Frame<'_>>) -> Result<Option<Row>> {
        loop {
            self.taken.take().map_or(Ok(()), |leaf| self.advance(leaf))?;
            let head =
                if self.scan.direction == Direction::Forward { self.heads.pop_first() } else { self.heads.pop_last() };
            if let Some(((_, leaf), value)) = head {
                self.taken = Some(leaf);
                let row = self.leaves[leaf].decode(self.scan, value, self.ctx)?;
                if all_true(&self.scan.conditions, Env::new(&row, frame), self.ctx)? {
                    return Ok(Some(row));
                }
                continue;
            }
            let Some(span) = self.spans.next() else { return Ok(None) };
            for leaf in 0..self.leaves.len() {
                self.leaves[leaf].open(&span, &self.prefix, self.scan.direction, self.ctx)?;
                self.advance(leaf)?;
            }
        }
    }

    fn advance(&mut self, leaf: usize) -> Result<()> {
        self.ctx.runtime.count_row_and_check_cancel()?;
        let entry = match &mut self.leaves[leaf].candidates {
            Some(candidates) => candidates.next_row(self.ctx)?,
            None => self.leaves[leaf].entries.as_mut().and_then(Iterator::next).transpose()?,
        };
        match entry {
            Some((mut key, value)) => {
                key.drain(..if self.is_ordered { self.prefix.len() } else { key.len() });
                self.heads.insert((key, leaf), value);
            }
            None => self.leaves[leaf].entries = None,
        }
        Ok(())
    }
}
