//! Converts index conditions into sorted, disjoint key ranges. The ranges are as narrow as possible, because everything
//! that a scan covers enters the transaction's read set.

use std::ops::{Bound, Range};

use rockpool_catalog::{Index, Table, index_prefix};
use rockpool_plan::{CompareOp, Conversion, Expr, KeyPart, KeyPath, KeyTest, like_prefix};
use rockpool_types::codec::{KeyOrder, encode_key, key_is_ordered, prefix_end};
use rockpool_types::{Json, Result, SqlError, Type, Value};

use super::Context;
use super::cast_ranges::{ValueRange, matching_ranges};
use super::eval::{Env, eval, try_borrow_value};

/// A half-open key range, `start..end`.
#[derive(Clone, Debug)]
pub(super) struct Span {
    pub(super) start: Vec<u8>,
    pub(super) end: Vec<u8>,
    /// True if the range is exactly the keys that have one given value in each index column processed so far.
    pub(super) point: bool,
    /// True if `start` is the only possible key in the range, which allows a point lookup.
    pub(super) single: bool,
}

/// The first byte of an encoded non-NULL key column. NULL sorts after all values.
const NON_NULL_KEY_TAG: u8 = 0x02;
pub(super) const NULL_KEY_TAG: u8 = 0x03;

impl Span {
    pub(super) fn range(start: Vec<u8>, end: Vec<u8>) -> Span {
        Span { start, end, point: false, single: false }
    }

    fn point(start: Vec<u8>) -> Span {
        Span { end: prefix_end(&start), start, point: true, single: false }
    }

    /// Returns the range of a whole index.
    pub(super) fn whole_index(table: &Table, index: &Index) -> Span {
        let prefix = index_prefix(table.id, index.id);
        let end = prefix_end(&prefix);
        Span::range(prefix, end)
    }
}

/// Returns the union of the key ranges that `paths` select. Each path is a set of conditions on an index's leading
/// columns.
pub(super) fn spans_for_paths(
    table: &Table,
    index: &Index,
    paths: &[KeyPath],
    env: Env<'_>,
    ctx: &Context<'_>,
) -> Result<Vec<Span>> {
    let mut all = Vec::new();
    for path in paths {
        spans_for_path(table, index, path, env, ctx, &mut all)?;
    }
    Ok(if paths.len() > 1 { merge_overlapping(all) } else { all })
}

/// Returns true if the ranges start at the index's first value, as for a LIKE pattern with a leading wildcard.
pub(super) fn covers_whole_index(spans: &[Span], table: &Table, index: &Index) -> bool {
    let mut start = index_prefix(table.id, index.id);
    start.push(NON_NULL_KEY_TAG);
    spans.iter().any(|span| span.start == start && !span.point)
}

fn spans_for_path(
    table: &Table,
    index: &Index,
    path: &KeyPath,
    env: Env<'_>,
    ctx: &Context<'_>,
    out: &mut Vec<Span>,
) -> Result<()> {
    if let Some(key) = key_of_equalities(table, index, path, env, ctx)? {
        let single = index.is_immediately_unique() && path.parts.len() == index.columns.len();
        out.push(Span { single, ..Span::point(key) });
        return Ok(());
    }
    let mut so_far = vec![Span::point(index_prefix(table.id, index.id))];
    let mut has_null = false;
    for (part, &column) in path.parts.iter().zip(&index.columns) {
        let found = spans_for_key_part(part, table.columns[column].ty.without_domain(), env, ctx)?;
        has_null |= found.iter().any(|span| span.start == [NULL_KEY_TAG]);
        let mut longer = Vec::with_capacity(so_far.len() * found.len());
        for before in &so_far {
            if !before.point {
                return Err(SqlError::internal("only the last column of a key path may be a range"));
            }
            for next in &found {
                let [start, end] = [&next.start, &next.end].map(|bytes| [before.start.as_slice(), bytes].concat());
                longer.push(match next.point {
                    true => Span::point(start),
                    false => Span::range(start, end),
                });
            }
        }
        so_far = longer;
    }
    // An index key that contains a NULL has the row's primary key appended, so it can't be read by a point lookup.
    let full = index.is_immediately_unique() && !has_null && path.parts.len() == index.columns.len();
    out.extend(so_far.into_iter().map(|span| Span { single: full && span.point, ..span }));
    Ok(())
}

/// Builds the key for the most common path directly: each column equals a value that is at hand and needs no conversion.
fn key_of_equalities(
    table: &Table,
    index: &Index,
    path: &KeyPath,
    env: Env<'_>,
    ctx: &Context<'_>,
) -> Result<Option<Vec<u8>>> {
    let mut key = index_prefix(table.id, index.id);
    for part in &path.parts {
        let [KeyTest::Compare { compared, op: CompareOp::Eq, value }] = &part.tests[..] else { return Ok(None) };
        let value = match value {
            Expr::Param(number, _) => ctx.runtime.params.get(*number),
            other => try_borrow_value(other, env),
        };
        let is_plain = compared.conversion == Conversion::Same && !matches!(compared.ty, Type::Char(_));
        let Some(value) = value.filter(|value| is_plain && !value.is_null()) else { return Ok(None) };
        encode_key(value, KeyOrder::ASCENDING, &mut key)?;
    }
    Ok(Some(key))
}

/// Returns the sorted, disjoint ranges of a column's key encoding that satisfy conditions with constant values.
pub fn key_ranges(part: &KeyPart, column: &Type, ctx: &Context<'_>) -> Result<Vec<Range<Vec<u8>>>> {
    let spans = spans_for_key_part(part, column.without_domain(), Env::new(&[], None), ctx)?;
    Ok(spans.into_iter().map(|span| span.start..span.end).collect())
}

/// Returns the ranges that one key column may take, encoded without the preceding columns.
pub(super) fn spans_for_key_part(part: &KeyPart, column: &Type, env: Env<'_>, ctx: &Context<'_>) -> Result<Vec<Span>> {
    let mut found: Option<Vec<Span>> = None;
    for test in &part.tests {
        let accepted = spans_for_key_test(test, column, env, ctx)?;
        found = Some(match found {
            None => accepted,
            Some(before) => intersect_spans(&before, &accepted),
        });
    }
    Ok(found.unwrap_or_else(|| vec![Span::range(vec![], vec![0xff])]))
}

fn spans_for_key_test(test: &KeyTest, column: &Type, env: Env<'_>, ctx: &Context<'_>) -> Result<Vec<Span>> {
    let mut found = Vec::new();
    match test {
        KeyTest::Compare { compared, op, value } => {
            let value = eval(value, env, ctx)?;
            if !value.is_null() {
                push_value_ranges(matching_ranges(*op, &value, column, compared, &ctx.eval), &mut found)?;
                found.extend(keys_out_of_order(*op, &value, column)?);
            }
        }
        KeyTest::In { compared, list } => {
            for value in list {
                let value = eval(value, env, ctx)?;
                if !value.is_null() {
                    push_value_ranges(matching_ranges(CompareOp::Eq, &value, column, compared, &ctx.eval), &mut found)?;
                }
            }
        }
        KeyTest::Any { compared, op, array, value } => {
            if let Value::Array(array) = eval(array, env, ctx)? {
                for element in &array.values {
                    ctx.runtime.count_row_and_check_cancel()?;
                    let elements = [Value::Null, element.clone()];
                    let value = eval(value, Env { elements: Some(&elements), ..env }, ctx)?;
                    if !value.is_null() {
                        push_value_ranges(matching_ranges(*op, &value, column, compared, &ctx.eval), &mut found)?;
                        found.extend(keys_out_of_order(*op, &value, column)?);
                    }
                }
            }
        }
        KeyTest::Null(true) => found.push(Span::point(vec![NULL_KEY_TAG])),
        KeyTest::Null(false) => found.push(Span::range(vec![NON_NULL_KEY_TAG], vec![NULL_KEY_TAG])),
        KeyTest::Same { compared, value } => match eval(value, env, ctx)? {
            Value::Null => found.push(Span::point(vec![NULL_KEY_TAG])),
            value => {
                push_value_ranges(matching_ranges(CompareOp::Eq, &value, column, compared, &ctx.eval), &mut found)?
            }
        },
        KeyTest::Like { pattern, .. } => {
            if let Value::Text(pattern) = eval(pattern, env, ctx)? {
                let (prefix, whole) = like_prefix(&pattern);
                let value = Value::text(prefix);
                let mut start = encode_key_value(&value)?;
                if whole {
                    found.push(Span::point(start));
                } else {
                    // Strip the two-byte text terminator, to match by prefix.
                    start.truncate(start.len() - 2);
                    let end = prefix_end(&start);
                    found.push(Span::range(start, end));
                }
            }
        }
        KeyTest::Or(arms) => {
            for arm in arms {
                let mut all: Option<Vec<Span>> = None;
                for test in arm {
                    let accepted = spans_for_key_test(test, column, env, ctx)?;
                    all = Some(match all {
                        None => accepted,
                        Some(before) => intersect_spans(&before, &accepted),
                    });
                }
                found.extend(all.unwrap_or_default());
            }
        }
    }
    Ok(merge_overlapping(found))
}

/// Returns the keys whose order does not tell how their values compare with this one.
fn keys_out_of_order(op: CompareOp, value: &Value, column: &Type) -> Result<Option<Span>> {
    Ok(match value {
        _ if op == CompareOp::Eq || key_is_ordered(column) => None,
        Value::Jsonb(json) if !matches!(**json, Json::Array(_) | Json::Object(_)) => {
            let key = encode_key_value(&Value::json(Json::Array(vec![])))?;
            Some(Span::range(key.clone(), prefix_end(&key)))
        }
        _ => Some(Span::range(vec![NON_NULL_KEY_TAG], vec![NULL_KEY_TAG])),
    })
}

fn encode_key_value(value: &Value) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    encode_key(value, KeyOrder::ASCENDING, &mut bytes)?;
    Ok(bytes)
}

fn push_value_ranges(ranges: Vec<ValueRange>, out: &mut Vec<Span>) -> Result<()> {
    for (low, high) in ranges {
        let start = match &low {
            Bound::Unbounded => vec![NON_NULL_KEY_TAG],
            Bound::Included(value) => encode_key_value(value)?,
            Bound::Excluded(value) => prefix_end(&encode_key_value(value)?),
        };
        let end = match &high {
            // Stop before the NULLs, which sort last.
            Bound::Unbounded => vec![NULL_KEY_TAG],
            Bound::Included(value) => prefix_end(&encode_key_value(value)?),
            Bound::Excluded(value) => encode_key_value(value)?,
        };
        if start < end {
            let point = matches!((&low, &high), (Bound::Included(a), Bound::Included(b)) if a == b);
            out.push(Span { start, end, point, single: false });
        }
    }
    Ok(())
}

/// Sorts ranges and merges overlapping ones. Adjacent points stay separate, since each may be a prefix of longer keys.
fn merge_overlapping(mut spans: Vec<Span>) -> Vec<Span> {
    spans.sort_by(|a, b| a.start.cmp(&b.start).then_with(|| b.end.cmp(&a.end)));
    let mut out: Vec<Span> = Vec::with_capacity(spans.len());
    for span in spans {
        match out.last_mut() {
            Some(last) if span.start < last.end => {
                if span.end > last.end {
                    last.end = span.end;
                    (last.point, last.single) = (false, false);
                } else if span.end < last.end {
                    (last.point, last.single) = (last.point && span.point, false);
                }
            }
            Some(last) if span.start == last.end && !last.point && !span.point => last.end = span.end,
            _ => out.push(span),
        }
    }
    out
}

/// Intersects two lists of sorted, disjoint ranges.
fn intersect_spans(a: &[Span], b: &[Span]) -> Vec<Span> {
    let (mut at, mut other) = (0, 0);
    let mut out = Vec::new();
    while at < a.len() && other < b.len() {
        let (x, y) = (&a[at], &b[other]);
        let (start, end) = ((&x.start).max(&y.start), (&x.end).min(&y.end));
        if start < end {
            // Key encodings are prefix-free, so a point lies either wholly inside a range or wholly outside it.
            let point = x.point || y.point;
            out.push(Span { start: start.clone(), end: end.clone(), point, single: false });
        }
        if x.end <= y.end { at += 1 } else { other += 1 }
    }
    out
}
