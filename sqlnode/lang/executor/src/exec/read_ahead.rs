//! The left input of a join, which can be read ahead while a large right side is hashed.
//!
//! Estimates can be wrong about which side is smaller. If the left side ends first, its keys are known, and the join
//! need not store the right rows that have none of them. The order of the result is unchanged.

use std::collections::VecDeque;

use rockpool_catalog::session::Row;
use rockpool_plan::Expr;
use rockpool_plan::env::{RowTable, row_bytes};
use rockpool_types::Result;

use super::eval::{Env, eval_into};
use super::operators::insert_distinct;
use super::reader::Reader;
use super::{Context, Frame};

pub(super) struct LeftRows<'a> {
    ahead: VecDeque<Result<Row>>,
    /// The rows after `ahead`, or `None` once they have ended or failed.
    rest: Option<Reader<'a>>,
    ctx: &'a Context<'a>,
}

impl<'a> LeftRows<'a> {
    pub(super) fn new(rows: Reader<'a>, ctx: &'a Context<'a>) -> Self {
        LeftRows { ahead: VecDeque::new(), rest: Some(rows), ctx }
    }

    pub(super) fn read_next(&mut self, row: &mut Row) -> Result<bool> {
        let Some(next) = self.ahead.pop_front() else { return self.rest.as_mut().map_or(Ok(false), |read| read(row)) };
        *row = next?;
        self.ctx.runtime.release_memory(row_bytes(row));
        Ok(true)
    }

    /// Reads until `count` rows are buffered. Returns true if there are no more. An error waits for its turn.
    pub(super) fn read_ahead(&mut self, count: usize) -> Result<bool> {
        let runtime = self.ctx.runtime;
        while self.ahead.len() < count && runtime.used_bytes() < runtime.available_bytes() {
            let mut row = Row::new();
            let found = self.rest.as_mut().map_or(Ok(false), |read| read(&mut row));
            if found != Ok(true) {
                self.ahead.extend(found.err().map(Err));
                self.rest = None;
                return Ok(true);
            }
            row.shrink_to_fit();
            runtime.charge_row_memory(&row)?;
            self.ahead.push_back(Ok(row));
        }
        Ok(false)
    }

    /// Returns the keys of the `current` row and the buffered ones, or `None` if a key can't be computed.
    pub(super) fn key_set(
        &self,
        current: &Row,
        keys: &[Expr],
        frame: Option<&Frame<'_>>,
    ) -> Result<Option<RowTable<()>>> {
        let (mut set, mut key) = (self.ctx.runtime.new_row_table(), Row::new());
        for row in std::iter::once(current).chain(self.ahead.iter().flatten()) {
            if eval_into(&mut key, keys, Env::new(row, frame), self.ctx).is_err() {
                return Ok(None);
            }
            insert_distinct(&mut set, &key, self.ctx)?;
        }
        Ok(Some(set))
    }
}
