//! A stable external merge sort. Groups, DISTINCT and hash joins that outgrow their memory use it too, and return their
//! rows in the same order as in memory. So a cursor that reruns its query sees no difference.

use std::cmp::Ordering;
use std::rc::Rc;

use rockpool_catalog::session::Row;
use rockpool_plan::SortKey;
use rockpool_plan::env::row_bytes;
use rockpool_types::{Result, Value};

use super::cancellable_sort::sort_cancellably;
use super::held_memory::HeldMemory;
use super::operators::compare_in_order;
use super::spill_file::{Run, SpillFile};
use super::{Context, Rows};

/// The number of runs that are merged at once.
const MERGED_RUNS_MAX: usize = 16;

/// For each key, whether it is descending and whether NULLs come first. A row's last values are its key.
#[derive(Clone)]
struct RowOrder(Rc<[(bool, bool)]>);

impl RowOrder {
    fn compare(&self, a: &[Value], b: &[Value]) -> Ordering {
        let (a, b) = (&a[a.len() - self.0.len()..], &b[b.len() - self.0.len()..]);
        let mut orders = a.iter().zip(b).zip(self.0.iter()).map(|((a, b), key)| compare_in_order(a, b, key.0, key.1));
        orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
    }
}

pub(super) struct Sorter<'a> {
    order: RowOrder,
    /// The number of rows that will be read.
    wanted: usize,
    /// True if the first `wanted` of `rows` are sorted, so that a row after the last of them can be dropped.
    has_cutoff: bool,
    rows: Vec<Row>,
    memory: HeldMemory<'a>,
    file: Option<SpillFile>,
    runs: Vec<Run>,
    ctx: &'a Context<'a>,
}

impl<'a> Sorter<'a> {
    /// Creates a sorter of whose result only the first `wanted` rows are valid.
    pub(super) fn new(keys: &[SortKey], wanted: usize, ctx: &'a Context<'a>) -> Self {
        let order = RowOrder(keys.iter().map(|key| (key.descending, key.nulls_first)).collect());
        let (wanted, memory) = (wanted.max(1), HeldMemory::new(ctx));
        Sorter { order, wanted, has_cutoff: false, rows: vec![], memory, file: None, runs: vec![], ctx }
    }

    /// Creates a sorter for an operator that has begun to spill to `file`.
    pub(super) fn ascending(key_width: usize, file: &SpillFile, ctx: &'a Context<'a>) -> Self {
        let order = RowOrder(vec![(false, false); key_width].into());
        Sorter { order, file: Some(file.clone()), ..Sorter::new(&[], usize::MAX, ctx) }
    }

    /// Adds the concatenation of `parts`, the last of which ends in its key.
    pub(super) fn push(&mut self, parts: &[&[Value]]) -> Result<()> {
        if self.has_cutoff && self.order.compare(parts[parts.len() - 1], &self.rows[self.wanted - 1]).is_ge() {
            return Ok(());
        }
        let row = parts.concat();
        self.memory.charge(row_bytes(&row))?;
        self.rows.push(row);
        // Top-N sort: truncating at twice the limit keeps the cost linear in the input.
        if self.rows.len() >= self.wanted.saturating_mul(2).saturating_add(64) {
            self.sort()?;
            self.rows.drain(self.wanted..).for_each(|row| self.memory.release(row_bytes(&row)));
            self.has_cutoff = true;
        }
        if self.memory.is_full() {
            self.file = self.file.take().or_else(|| self.memory.scratch_if_full().map(SpillFile::new));
            self.spill()?;
        }
        Ok(())
    }

    fn sort(&mut self) -> Result<()> {
        sort_cancellably(&mut self.rows, |a, b| self.order.compare(a, b), &self.ctx.eval)
    }

    fn spill(&mut self) -> Result<()> {
        let Some(file) = self.file.clone() else { return Ok(()) };
        self.sort()?;
        let rows = std::mem::take(&mut self.rows).into_iter();
        self.runs.push(file.write_run(rows.map(|row| self.ctx.eval.check_cancel().map(|()| row)))?);
        (self.memory, self.has_cutoff) = (HeldMemory::new(self.ctx), false);
        Ok(())
    }

    /// Returns the sorted rows, each followed by its key.
    fn finish_with_keys(mut self) -> Result<Rows<'a>> {
        let Some(file) = self.file.clone().filter(|_| !self.runs.is_empty()) else {
            self.sort()?;
            let Sorter { rows, mut memory, ctx, .. } = self;
            return Ok(Box::new(rows.into_iter().map(move |row| {
                memory.release(row_bytes(&row));
                ctx.eval.check_cancel().map(|()| row)
            })));
        };
        self.spill()?;
        while self.runs.len() > MERGED_RUNS_MAX {
            let mut runs = std::mem::take(&mut self.runs).into_iter();
            while runs.len() > 0 {
                let merged = merge(runs.by_ref().take(MERGED_RUNS_MAX).collect(), self.order.clone(), self.ctx);
                self.runs.push(file.write_run(merged)?);
            }
        }
        Ok(merge(self.runs, self.order, self.ctx))
    }

    pub(super) fn finish(self) -> Result<Rows<'a>> {
        let key_width = self.order.0.len();
        Ok(Box::new(self.finish_with_keys()?.map(move |row| {
            let mut row = row?;
            row.truncate(row.len() - key_width);
            Ok(row)
        })))
    }
}

/// Merges sorted runs. Among equal rows, those of earlier runs come first.
fn merge<'a>(mut runs: Vec<Run>, order: RowOrder, ctx: &'a Context<'a>) -> Rows<'a> {
    let (mut unread, mut memory) = (0..runs.len(), HeldMemory::new(ctx));
    // Each run's next row, in descending order.
    let mut heads: Vec<(Row, usize)> = Vec::new();
    let mut next = move || -> Result<Option<Row>> {
        ctx.eval.check_cancel()?;
        for run in unread.by_ref() {
            let Some(row) = runs[run].next_row()? else { continue };
            memory.charge(row_bytes(&row))?;
            let at = heads.partition_point(|(head, other)| order.compare(head, &row).then(other.cmp(&run)).is_gt());
            heads.insert(at, (row, run));
        }
        let Some((row, run)) = heads.pop() else { return Ok(None) };
        memory.release(row_bytes(&row));
        unread = run..run + 1;
        Ok(Some(row))
    };
    Box::new(std::iter::from_fn(move || next().transpose()))
}

/// Sorted rows, read one key at a time.
pub(super) struct KeyGroups<'a> {
    rows: Rows<'a>,
    key_width: usize,
    next: Option<Row>,
}

impl<'a> KeyGroups<'a> {
    pub(super) fn new(sorter: Sorter<'a>) -> Result<Self> {
        let key_width = sorter.order.0.len();
        let mut rows = sorter.finish_with_keys()?;
        Ok(KeyGroups { next: rows.next().transpose()?, rows, key_width })
    }

    pub(super) fn next_key(&self) -> Option<&[Value]> {
        self.next.as_ref().map(|row| &row[row.len() - self.key_width..])
    }

    /// Returns the next row, without its key, if it has this key.
    pub(super) fn next_with_key(&mut self, key: &[Value]) -> Result<Option<Row>> {
        if self.next_key() != Some(key) {
            return Ok(None);
        }
        let mut row = std::mem::replace(&mut self.next, self.rows.next().transpose()?).unwrap_or_default();
        row.truncate(row.len() - self.key_width);
        Ok(Some(row))
    }
}
