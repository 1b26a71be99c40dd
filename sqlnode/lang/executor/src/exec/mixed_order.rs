//! Reads an ascending index in any order of its columns, such as `a DESC NULLS LAST, b`.
//!
//! It seeks to each value of a leading column in that column's order, and reads the entries of that value in the order
//! of the next column.

use std::ops::Range;

use rockpool_catalog::{Index, Table, index_prefix};
use rockpool_types::codec::{KeyOrder, decode_key, prefix_end};
use rockpool_types::{Direction, Result};

use super::spans::{NULL_KEY_TAG, Span};
use super::{Context, snapshot};

/// Divides a scan's key ranges into runs that can each be read in one direction.
pub(super) struct MixedOrder<'a> {
    table: &'a Table,
    index: &'a Index,
    orders: &'a [KeyOrder],
    spans: Vec<Span>,
    /// The unread parts of the index. The next one is last.
    parts: Vec<Part>,
}

/// Keys that have the same values before `column`. `prefix` encodes those values.
#[derive(Clone)]
struct Part {
    column: usize,
    prefix: Vec<u8>,
    keys: Range<Vec<u8>>,
}

impl Part {
    fn whole(column: usize, prefix: Vec<u8>) -> Part {
        Part { column, keys: prefix.clone()..prefix_end(&prefix), prefix }
    }
}

impl<'a> MixedOrder<'a> {
    /// `orders` has the order of each leading column, and is not empty.
    pub(super) fn new(table: &'a Table, index: &'a Index, orders: &'a [KeyOrder], spans: Vec<Span>) -> Self {
        MixedOrder { table, index, orders, spans, parts: vec![Part::whole(0, index_prefix(table.id, index.id))] }
    }

    /// Returns the next run: its ranges in the order of reading, and their direction.
    pub(super) fn next_run(&mut self, ctx: &Context<'_>) -> Result<Option<(Vec<Span>, Direction)>> {
        while let Some(mut part) = self.parts.pop() {
            ctx.eval.check_cancel()?;
            let (order, later) = (self.orders[part.column], &self.orders[part.column + 1..]);
            let direction = if order.descending { Direction::Backward } else { Direction::Forward };
            let nulls = [&part.prefix[..], &[NULL_KEY_TAG]].concat();
            if !is_stored_order(order) && part.keys.start < nulls && nulls < part.keys.end {
                let values = Part { keys: part.keys.start.clone()..nulls.clone(), ..part.clone() };
                part.keys.start = nulls;
                self.parts.extend(if order.nulls_first { [values, part] } else { [part, values] });
            } else if later.iter().all(|later| is_stored_order(*later) && later.descending == order.descending) {
                return Ok(Some((self.spans_within(&part.keys, direction).collect(), direction)));
            } else if let Some(group) = self.first_group(&part, direction, ctx)? {
                match direction {
                    Direction::Forward => part.keys.start.clone_from(&group.keys.end),
                    Direction::Backward => part.keys.end.clone_from(&group.keys.start),
                }
                self.parts.extend([part, group]);
            }
        }
        Ok(None)
    }

    /// Returns the keys that have the first value of a part's column.
    fn first_group(&self, part: &Part, direction: Direction, ctx: &Context<'_>) -> Result<Option<Part>> {
        for span in self.spans_within(&part.keys, direction) {
            ctx.eval.check_cancel()?;
            if let Some((key, _)) = snapshot::scan(&span.start, &span.end, direction, ctx)?.next().transpose()? {
                let mut rest = &key[part.prefix.len()..];
                decode_key(&mut rest, &self.table.columns[self.index.columns[part.column]].ty, KeyOrder::ASCENDING)?;
                return Ok(Some(Part::whole(part.column + 1, key[..key.len() - rest.len()].to_vec())));
            }
        }
        Ok(None)
    }

    fn spans_within(&self, keys: &Range<Vec<u8>>, direction: Direction) -> impl Iterator<Item = Span> {
        let rest = &self.spans[self.spans.partition_point(|span| span.end <= keys.start)..];
        let mut spans = rest[..rest.partition_point(|span| span.start < keys.end)].iter();
        std::iter::from_fn(move || if direction == Direction::Forward { spans.next() } else { spans.next_back() })
            .map(|span| Span::range((&span.start).max(&keys.start).clone(), (&span.end).min(&keys.end).clone()))
            .filter(|span| span.start < span.end)
    }
}

/// Returns true if reading an index forward or backward gives this order. NULL is stored after all values.
pub(crate) fn is_stored_order(order: KeyOrder) -> bool {
    order.nulls_first == order.descending
}
