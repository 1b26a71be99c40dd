//! Enforces exclusion constraints.
//!
//! The constraint has an ordinary index. Its leading `=` columns give a range of entries, whose rows are compared one by
//! one. The range joins the read set, so of two transactions that add conflicting rows only one commits.

use rockpool_catalog::session::Row;
use rockpool_catalog::{Index, Table, decode_stored_row, index_prefix};
use rockpool_plan::env::Context;
use rockpool_types::codec::{KeyOrder, encode_key, prefix_end};
use rockpool_types::func::{ResolvedFunction, resolve_operator};
use rockpool_types::{Direction, Result, SqlError, SqlState, Value};

use super::dml::format_key;

enum Operator {
    Equal,
    NotEqual,
    Other(ResolvedFunction),
}

/// Returns the position and the operator of each column.
fn operators(table: &Table, index: &Index) -> Result<Vec<(usize, Operator)>> {
    let resolve = |(at, name): (&usize, &str)| {
        let ty = table.columns[*at].ty.without_domain();
        Ok((
            *at,
            match name {
                "=" => Operator::Equal,
                "<>" => Operator::NotEqual,
                _ => Operator::Other(resolve_operator(name, Some(ty), ty)?),
            },
        ))
    };
    index.columns.iter().zip(index.forms.iter().filter_map(|form| form.exclusion.as_deref())).map(resolve).collect()
}

fn conflicts(operators: &[(usize, Operator)], a: &[Value], b: &[Value], ctx: &Context<'_>) -> Result<bool> {
    for (at, operator) in operators {
        let (a, b) = (&a[*at], &b[*at]);
        let holds = match operator {
            _ if b.is_null() => false,
            Operator::Equal => a == b,
            Operator::NotEqual => a != b,
            Operator::Other(function) => function.call(&[a.clone(), b.clone()], &ctx.eval)?.as_bool() == Some(true),
        };
        if !holds {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the primary key and the values of a row that conflicts with `row`, which is not in the index yet.
pub(super) fn find_conflict(
    table: &Table,
    index: &Index,
    row: &[Value],
    ctx: &Context<'_>,
) -> Result<Option<(Vec<u8>, Row)>> {
    if index.columns.iter().any(|at| row[*at].is_null()) {
        return Ok(None);
    }
    let (operators, mut start) = (operators(table, index)?, index_prefix(table.id, index.id));
    for (at, _) in operators.iter().take_while(|(_, operator)| matches!(operator, Operator::Equal)) {
        encode_key(&row[*at], KeyOrder::ASCENDING, &mut start)?;
    }
    for entry in ctx.store.scan(&start, &prefix_end(&start), Direction::Forward)? {
        ctx.runtime.count_row_and_check_cancel()?;
        let (_, suffix) = entry?;
        let stored = ctx.store.peek(&[&index_prefix(table.id, table.primary_index().id), &suffix[..]].concat())?;
        let other = decode_stored_row(table, &stored.ok_or_else(|| SqlError::corrupted("an index entry has no row"))?)?;
        if conflicts(&operators, row, &other, ctx)? {
            return Ok(Some((suffix, other)));
        }
    }
    Ok(None)
}

/// Fails if a row that is about to enter the index conflicts with another.
pub fn check_exclusion(table: &Table, index: &Index, row: &[Value], ctx: &Context<'_>) -> Result<()> {
    let Some((_, other)) = find_conflict(table, index, row, ctx)? else { return Ok(()) };
    let [new, old] = [row, &other[..]].map(|row| format_key(table, &index.columns, row, ctx));
    let message = format!("conflicting key value violates exclusion constraint \"{}\"", index.name);
    Err(SqlError::new(SqlState::EXCLUSION_VIOLATION, message)
        .with_detail(format!("Key {new} conflicts with existing key {old}."))
        .with_table(&table.schema, &table.name)
        .with_constraint(&index.name))
}
