//! Partition pruning: finds the leaves that can hold rows of a scan.
//!
//! It happens when the scan starts, so parameters, `now()` and the outer rows of a join all count.

use std::collections::{BTreeMap, BTreeSet};

use rockpool_catalog::{PartitionKeyPart, PartitionStrategy, Partitioning, RangeEnd, Table};
use rockpool_plan::Scan;
use rockpool_plan::env::Context;
use rockpool_types::codec::{KeyOrder, decode_key, encode_key, key_is_ordered, prefix_end};
use rockpool_types::{Result, Value};

use crate::exec::eval::Env;
use crate::exec::spans::{NULL_KEY_TAG, Span, spans_for_key_part};

/// Maximum number of whole keys that are looked up one by one.
const KEYS_MAX: usize = 10_000;

/// For each constrained column, the sorted and disjoint ranges that its encoded value lies in.
pub(super) type Allowed<'a> = BTreeMap<&'a str, Vec<Span>>;

pub(super) fn allowed_values<'a>(scan: &'a Scan, env: Env<'_>, ctx: &Context<'_>) -> Result<Allowed<'a>> {
    let columns = scan.pruning.columns.iter().map(|at| &scan.table.columns[*at]).zip(&scan.pruning.path.parts);
    columns.map(|(column, part)| Ok((column.name.as_str(), spans_for_key_part(part, &column.ty, env, ctx)?))).collect()
}

/// Returns the leaves to read, in the order of their bounds.
pub(super) fn leaves_to_scan<'a>(scan: &'a Scan, env: Env<'_>, ctx: &Context<'a>) -> Result<Vec<&'a Table>> {
    let (catalog, allowed) = (ctx.runtime.catalog, allowed_values(scan, env, ctx)?);
    let (mut open, mut leaves) = (vec![scan.table.as_ref()], Vec::new());
    while let Some(table) = open.pop() {
        ctx.runtime.count_row_and_check_cancel()?;
        let Some(partitioning) = catalog.partitions.partitioning(table.id) else {
            leaves.push(table);
            continue;
        };
        let kept = matching_partitions(table, partitioning, &allowed)?;
        open.extend(kept.into_iter().rev().filter_map(|id| catalog.table_by_id(id).map(AsRef::as_ref)));
    }
    Ok(leaves)
}

fn matching_partitions(table: &Table, partitioning: &Partitioning, allowed: &Allowed<'_>) -> Result<Vec<u32>> {
    let spans_of = |part: &PartitionKeyPart| allowed.get(table.columns[part.column?].name.as_str());
    let kept: BTreeSet<u32> =
        match (whole_keys(partitioning, spans_of), spans_of(&partitioning.key[0]), partitioning.strategy) {
            (Some(keys), ..) => keys.iter().filter_map(|key| partitioning.find(key)).collect(),
            (_, Some(spans), PartitionStrategy::Range) if key_is_ordered(&partitioning.key[0].ty) => {
                matching_ranges(partitioning, spans)?
            }
            (_, Some(spans), PartitionStrategy::List) => matching_lists(partitioning, spans)?,
            _ => return Ok(partitioning.partitions()),
        };
    Ok(match kept.len() {
        0 | 1 => kept.into_iter().collect(),
        _ => partitioning.partitions().into_iter().filter(|id| kept.contains(id)).collect(),
    })
}

/// Lists the possible keys, if every column of the key is limited to a few values.
fn whole_keys<'a>(
    partitioning: &Partitioning,
    spans_of: impl Fn(&PartitionKeyPart) -> Option<&'a Vec<Span>>,
) -> Option<Vec<Vec<Value>>> {
    let mut keys: Vec<Vec<Value>> = vec![vec![]];
    for part in &partitioning.key {
        let spans = spans_of(part)
            .filter(|spans| spans.len() * keys.len() <= KEYS_MAX && spans.iter().all(|span| span.point))?;
        let decode = |span: &Span| decode_key(&mut span.start.as_slice(), &part.ty, KeyOrder::ASCENDING).ok();
        let values: Vec<Value> = spans.iter().map(decode).collect::<Option<_>>()?;
        keys = keys
            .iter()
            .flat_map(|key| values.iter().map(move |value| [key, std::slice::from_ref(value)].concat()))
            .collect();
    }
    Some(keys)
}

fn encoded(value: &Value) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    encode_key(value, KeyOrder::ASCENDING, &mut bytes).map(|()| bytes)
}

fn overlaps(spans: &[Span], start: &[u8], end: &[u8]) -> bool {
    let next = spans.get(spans.partition_point(|span| span.end.as_slice() <= start));
    start < end && next.is_some_and(|span| span.start.as_slice() < end)
}

fn matching_lists(partitioning: &Partitioning, spans: &[Span]) -> Result<BTreeSet<u32>> {
    let mut kept = BTreeSet::from_iter(partitioning.default);
    for (value, id) in &partitioning.values {
        let start = encoded(value)?;
        kept.extend(overlaps(spans, &start, &prefix_end(&start)).then_some(*id));
    }
    Ok(kept)
}

/// Compares the first column of each range. The default partition has the gaps, and any key with a NULL in it.
fn matching_ranges(partitioning: &Partitioning, spans: &[Span]) -> Result<BTreeSet<u32>> {
    let first_column = |ends: &[RangeEnd]| match &ends[0] {
        RangeEnd::Min => Ok(vec![]),
        RangeEnd::At(value) => encoded(value),
        RangeEnd::Max => Ok(vec![NULL_KEY_TAG]),
    };
    let has_more_columns = partitioning.key.len() > 1;
    let (mut kept, mut covered, mut meets_gap) = (BTreeSet::new(), Vec::new(), has_more_columns);
    for (from, (to, id)) in &partitioning.ranges {
        let (start, end) = (first_column(from)?, first_column(to)?);
        meets_gap |= overlaps(spans, &covered, &start);
        covered = if has_more_columns { prefix_end(&end) } else { end };
        kept.extend(overlaps(spans, &start, &covered).then_some(*id));
    }
    kept.extend(partitioning.default.filter(|_| meets_gap || overlaps(spans, &covered, &[u8::MAX])));
    Ok(kept)
}
