//! `pg_stats`: what ANALYZE found in each column. A role sees only the columns whose values it could read anyway.

use std::collections::BTreeMap;

use rockpool_catalog::session::Row;
use rockpool_catalog::{Catalog, ColumnStatistics, Table, TableSummary, is_temporary_schema};
use rockpool_types::codec::{KeyOrder, decode_key};
use rockpool_types::{EvalContext, Privileges, Result, Type, Value, encode_text};

use super::row::{boolean, int4, text};

/// Above this fraction of the rows, the number of distinct values is shown as a negated fraction, as in PostgreSQL.
const DISTINCT_FRACTION_MIN: f64 = 0.1;

/// Returns the stored summaries of the tables that have not been truncated or rewritten since.
pub(super) fn table_summaries(catalog: &Catalog, context: &EvalContext<'_>) -> Result<BTreeMap<u32, TableSummary>> {
    let mut summaries = context.store.map(TableSummary::read_newest).transpose()?.unwrap_or_default();
    summaries
        .retain(|id, it| catalog.table_by_id(*id).is_some_and(|table| table.primary_index().id == it.primary_index));
    Ok(summaries)
}

pub(super) fn pg_stats(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let (mut rows, summaries) = (Vec::new(), table_summaries(catalog, context)?);
    let is_visible = |table: &Table| {
        let on_schema =
            catalog.schema(&table.schema).and_then(|it| context.catalog.privileges(context.user, it.id, None));
        on_schema.is_some_and(|it| it.contains(Privileges::USAGE))
            && !is_temporary_schema(&table.schema)
            && !context.catalog.row_security_is_active(table.id)
    };
    for table in catalog.tables().filter(|table| is_visible(table)) {
        let Some((summary, store)) = summaries.get(&table.id).zip(context.store) else { continue };
        let statistics = summary.read_columns(store)?;
        for (place, column) in table.visible_columns() {
            let privileges = context.catalog.privileges(context.user, table.id, Some(place + 1)).unwrap_or_default();
            if let Some(known) =
                statistics.column(place, &column.ty).filter(|_| privileges.contains(Privileges::SELECT))
            {
                let is_inherited = catalog.partitions.is_partitioned(table.id);
                let names = [text(&table.schema), text(&table.name), text(&column.name), boolean(is_inherited)];
                rows.push(names.into_iter().chain(describe(known, &column.ty, summary.rows as f64, context)).collect());
            }
        }
    }
    Ok(rows)
}

fn describe(column: &ColumnStatistics, ty: &Type, rows: f64, context: &EvalContext<'_>) -> Row {
    let float = |number: f64| Value::Float4(number as f32);
    let frequencies: Row = column.common.iter().map(|(_, fraction)| float(*fraction)).collect();
    let mut row = vec![
        float(column.null_fraction),
        int4(column.average_bytes as i32),
        float(if column.distinct > rows * DISTINCT_FRACTION_MIN { -column.distinct / rows } else { column.distinct }),
        value_list(column.common.iter().map(|(key, _)| key), ty, context),
        if frequencies.is_empty() { Value::Null } else { Value::array(Type::Float4, frequencies) },
        value_list(column.bounds.iter(), ty, context),
    ];
    // Neither the correlation nor the elements of arrays are collected.
    row.extend([const { Value::Null }; 4]);
    row
}

/// Prints keys as an array. Returns NULL if there are none, or if the type's values can't be read back from keys.
fn value_list<'k>(keys: impl Iterator<Item = &'k Vec<u8>>, ty: &Type, context: &EvalContext<'_>) -> Value {
    let print = |key: &Vec<u8>| {
        let value = match (decode_key(&mut key.as_slice(), ty, KeyOrder::ASCENDING).ok()?, ty) {
            (Value::Numeric(number), Type::Numeric(Some((_, scale)))) => {
                Value::Numeric(number.round((*scale).into()).ok()?)
            }
            (_, Type::Json) => return None,
            (value, _) => value,
        };
        Some(text(encode_text(&value, ty, &context.text())))
    };
    let values = keys.map(print).collect::<Option<Row>>().filter(|values| !values.is_empty());
    values.map_or(Value::Null, |values| {
        text(encode_text(&Value::array(Type::Text, values), &Type::array_of(Type::Text), &context.text()))
    })
}
