//! Scans a [union table](Table::to_union), and converts rows between it and its members.

use rockpool_catalog::session::Row;
use rockpool_catalog::{
    Index, Table, decode_columns, decode_stored_row, encode_stored_row, index_prefix, is_temporary_schema,
};
use rockpool_plan::Scan;
use rockpool_plan::env::Context;
use rockpool_types::{Direction, Result, SqlError, Value};

use super::pruning::{Allowed, allowed_values};
use super::routing::{TableRow, matching_position};
use crate::exec::eval::{Env, all_true};
use crate::exec::spans::Span;
use crate::exec::{Frame, Rows, snapshot};

fn origin_value(member: &Table, stored: &[u8]) -> Value {
    Value::Bytea([&member.id.to_be_bytes(), stored].concat().into())
}

/// Returns the OID of the member that stores a union's row, and the stored bytes. A row that MERGE inserts has none.
pub(super) fn origin_of<'a>((table, row): TableRow<'a>) -> Option<(u32, &'a [u8])> {
    let Value::Bytea(origin) = table.is_union().then(|| &row[table.columns.len() - 1])? else { return None };
    origin.split_first_chunk().map(|(id, stored)| (u32::from_be_bytes(*id), stored))
}

/// Returns the positions of each of a union's visible columns in the union and in a member.
fn shared_columns(union: &Table, member: &Table) -> impl Iterator<Item = (usize, usize)> {
    union.visible_columns().filter_map(|(at, _)| Some((at, matching_position(union, at, member)?)))
}

/// Returns a union's row with all columns of its member.
pub(super) fn member_row((union, row): TableRow<'_>, member: &Table) -> Row {
    // `check_origin` reports bytes that do not decode, before anything is written.
    let stored = origin_of((union, row))
        .filter(|(id, _)| *id == member.id)
        .and_then(|(_, stored)| decode_stored_row(member, stored).ok());
    let mut whole = stored.unwrap_or_else(|| row.to_vec());
    whole.resize(member.columns.len(), Value::Null);
    shared_columns(union, member).for_each(|(at, own)| whole[own] = row[at].clone());
    whole
}

/// Fails if [`member_row`] cannot restore the columns that only the member has.
pub(super) fn check_origin(row: TableRow<'_>, member: &Table) -> Result<()> {
    origin_of(row).map_or(Ok(()), |(_, stored)| decode_stored_row(member, stored).map(drop))
}

/// The inverse of [`member_row`].
pub(super) fn union_row((member, row): TableRow<'_>, union: &Table) -> Row {
    let mut shared = vec![Value::Null; union.columns.len() - 1];
    shared_columns(union, member).for_each(|(at, own)| shared[at] = row[own].clone());
    shared.push(origin_value(member, &encode_stored_row(member, row).unwrap_or_default()));
    shared
}

/// Reads one member after the other, leaving out the temporary tables of other sessions.
pub(super) fn open_union_scan<'a>(
    scan: &'a Scan,
    frame: Option<&'a Frame<'a>>,
    ctx: &'a Context<'a>,
) -> Result<Rows<'a>> {
    let (allowed, own) = (allowed_values(scan, Env::new(&[], frame), ctx)?, ctx.runtime.session.temporary_schema());
    let members = ctx.runtime.catalog.table_and_descendants(scan.table.id).into_iter();
    let visible = members.filter(move |it| !is_temporary_schema(&it.schema) || own.as_ref() == Some(&it.schema));
    Ok(Box::new(visible.flat_map(move |member| {
        let mut cursor = MemberCursor::new(scan, member, &allowed);
        std::iter::from_fn(move || cursor.next_row(frame, ctx).transpose())
    })))
}

/// Chooses an index whose first column is constrained, preferably to single values. Returns it with the ranges to read.
fn choose_index<'a>(member: &'a Table, allowed: &Allowed<'_>) -> Option<(&'a Index, Vec<Span>)> {
    let complete = member.declared_indexes().iter().filter(|index| index.predicate.is_none() && !index.is_inverted());
    let constrained = complete.filter_map(|index| {
        let column = Some(&member.columns[index.columns[0]]).filter(|column| !column.hidden)?;
        Some((index, allowed.get(column.name.as_str())?))
    });
    let (index, spans) = constrained.min_by_key(|(_, spans)| !spans.iter().all(|span| span.point))?;
    let key = |value: &[u8]| [&index_prefix(member.id, index.id), value].concat();
    Some((index, spans.iter().map(|span| Span { start: key(&span.start), end: key(&span.end), ..*span }).collect()))
}

struct MemberCursor<'a> {
    scan: &'a Scan,
    member: &'a Table,
    index: &'a Index,
    /// The position of each column to decode, in ascending order, with its place in the scan's row.
    columns: Vec<(usize, usize)>,
    /// The place of the origin in the scan's row, if the statement needs it.
    origin: Option<usize>,
    spans: std::vec::IntoIter<Span>,
    entries: Option<rockpool_types::Scan<'a>>,
}

impl<'a> MemberCursor<'a> {
    fn new(scan: &'a Scan, member: &'a Table, allowed: &Allowed<'_>) -> Self {
        let primary = member.primary_index();
        let (index, spans) =
            choose_index(member, allowed).unwrap_or_else(|| (primary, vec![Span::whole_index(member, primary)]));
        let output = |wanted: usize| scan.columns.iter().position(|(_, at)| *at == wanted);
        let mut columns: Vec<_> =
            shared_columns(&scan.table, member).filter_map(|(at, own)| Some((own, output(at)?))).collect();
        columns.sort_unstable();
        let origin = output(scan.table.columns.len() - 1);
        MemberCursor { scan, member, index, columns, origin, spans: spans.into_iter(), entries: None }
    }

    fn next_row(&mut self, frame: Option<&Frame<'_>>, ctx: &'a Context<'a>) -> Result<Option<Row>> {
        loop {
            ctx.runtime.count_row_and_check_cancel()?;
            let Some(entry) = self.entries.as_mut().and_then(Iterator::next) else {
                let Some(span) = self.spans.next() else { return Ok(None) };
                self.entries = Some(snapshot::scan(&span.start, &span.end, Direction::Forward, ctx)?);
                continue;
            };
            let row = self.decode(entry?.1, ctx)?;
            if all_true(&self.scan.conditions, Env::new(&row, frame), ctx)? {
                return Ok(Some(row));
            }
        }
    }

    fn decode(&self, mut stored: Vec<u8>, ctx: &Context<'_>) -> Result<Row> {
        let (member, mut row) = (self.member, vec![Value::Null; self.scan.columns.len()]);
        if self.index.id != member.primary_index().id {
            let key = [index_prefix(member.id, member.primary_index().id), stored].concat();
            stored = snapshot::get(&key, ctx)?.ok_or_else(|| SqlError::corrupted("an index entry has no row"))?;
        }
        decode_columns(member, &stored, self.columns.iter().map(|(own, output)| (*output, *own)), &mut row)?;
        if let Some(at) = self.origin {
            row[at] = origin_value(member, &stored);
        }
        Ok(row)
    }
}
