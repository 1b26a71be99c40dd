//! Duplicate removal for DISTINCT and UNION: by hashing while memory lasts, and by sorting for the remaining rows.

use rockpool_catalog::session::Row;
use rockpool_plan::Expr;
use rockpool_plan::env::{RowTable, row_bytes};
use rockpool_types::{Result, Value};

use super::eval::Env;
use super::held_memory::HeldMemory;
use super::reader::{Reader, eval_or_borrow};
use super::sorter::{KeyGroups, Sorter};
use super::spill_file::SpillFile;
use super::{Context, Frame, Rows};

/// Returns the first row for each value of the keys, in input order. Without `keys`, whole rows are compared.
pub(super) fn distinct_rows<'a>(
    read: Reader<'a>,
    keys: Option<&'a [Expr]>,
    frame: Option<&'a Frame<'a>>,
    ctx: &'a Context<'a>,
) -> Rows<'a> {
    let (seen, memory) = (ctx.runtime.new_row_table(), HeldMemory::new(ctx));
    let mut distinct =
        Distinct { read, keys, frame, ctx, seen, memory, row: Row::new(), key: Row::new(), sorted: None };
    Box::new(std::iter::from_fn(move || distinct.next_row().transpose()))
}

struct Distinct<'a> {
    read: Reader<'a>,
    keys: Option<&'a [Expr]>,
    frame: Option<&'a Frame<'a>>,
    ctx: &'a Context<'a>,
    seen: RowTable<()>,
    memory: HeldMemory<'a>,
    row: Row,
    key: Row,
    /// The rest of the result, once `seen` is full.
    sorted: Option<Rows<'a>>,
}

impl<'a> Distinct<'a> {
    fn next_row(&mut self) -> Result<Option<Row>> {
        if let Some(scratch) = self.memory.scratch_if_full() {
            self.sorted = Some(self.sort_rest(&SpillFile::new(scratch))?);
        }
        if let Some(sorted) = &mut self.sorted {
            return sorted.next().transpose();
        }
        let Some(key) = self.read_unseen()? else { return Ok(None) };
        self.seen.get_or_insert(&key, || self.memory.charge(row_bytes(&key)))?;
        Ok(Some(self.row.clone()))
    }

    /// Reads the next row whose key is not in `seen`, and returns that key.
    fn read_unseen(&mut self) -> Result<Option<Row>> {
        while (self.read)(&mut self.row)? {
            let key = match self.keys {
                Some(keys) => eval_or_borrow(&mut self.key, keys, Env::new(&self.row, self.frame), self.ctx)?,
                None => &self.row,
            };
            if self.seen.get(key).is_none() {
                return Ok(Some(key.to_vec()));
            }
        }
        Ok(None)
    }

    fn sort_rest(&mut self, file: &SpillFile) -> Result<Rows<'a>> {
        let mut by_key = Sorter::ascending(self.keys.map_or(self.row.len(), <[Expr]>::len), file, self.ctx);
        for position in 0.. {
            let Some(key) = self.read_unseen()? else { break };
            by_key.push(&[&self.row, &[Value::Int8(position)], &key])?;
        }
        (self.seen, self.memory) = (self.ctx.runtime.new_row_table(), HeldMemory::new(self.ctx));
        let (mut groups, mut by_position) = (KeyGroups::new(by_key)?, Sorter::ascending(1, file, self.ctx));
        while let Some(key) = groups.next_key().map(<[Value]>::to_vec)
            && let Some(first) = groups.next_with_key(&key)?
        {
            by_position.push(&[&first])?;
            while groups.next_with_key(&key)?.is_some() {}
        }
        by_position.finish()
    }
}
