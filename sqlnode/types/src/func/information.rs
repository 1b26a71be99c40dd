//! Functions that report on the clock, time zones and indexes.

use super::arguments::{array_arg, int_arg, raw_time_arg, text_arg};
use super::datetime::clock_time;
use super::entry::{Call, Entry, Rows};
use super::outputs::records;
use super::time_template::timestamptz_to_char;
use crate::datum::calendar::to_jiff_timestamp;
use crate::datum::time_zone::zone_abbreviation;
use crate::datum::{Interval, SECOND_MICROS, Type, Value, encode_text};
use crate::error::Result;

fn time_of_day(_: &[Value], call: &Call<'_>) -> Result<Value> {
    let now = clock_time(&[], call)?;
    let zone = zone_abbreviation(call.context.time_zone, raw_time_arg(&now));
    let time = timestamptz_to_char(&[now, Value::text("Dy Mon DD HH24:MI:SS.US YYYY")], call)?;
    Ok(Value::text(format!("{} {zone}", text_arg(&time))))
}

fn time_zone_names(_: &[Value], call: &Call<'_>) -> Result<Rows> {
    let rows = jiff::tz::db().available().filter_map(|name| {
        let zone = jiff::tz::db().get(name.as_str()).ok()?;
        let now = zone.to_offset_info(to_jiff_timestamp(call.context.transaction_time));
        let offset = Interval { micros: i64::from(now.offset().seconds()) * SECOND_MICROS, ..Interval::default() };
        Some([
            Value::text(name.as_str()),
            Value::text(now.abbreviation()),
            Value::Interval(offset),
            Value::Bool(now.dst().is_dst()),
        ])
    });
    records("pg_timezone_names", rows, call)
}

fn type_names(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let names: Vec<String> =
        array_arg(&a[0]).values.iter().map(|oid| encode_text(oid, &Type::Regtype, &call.context.text())).collect();
    Ok(Value::text(names.join(", ")))
}

fn index_property(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let (column, name) = ((a.len() == 3).then(|| int_arg(&a[1]) as i32), text_arg(&a[a.len() - 1]).to_lowercase());
    Ok(call.context.catalog.index_property(int_arg(&a[0]) as u32, column, &name).map_or(Value::Null, Value::Bool))
}

pub(super) const VERSION_7_FUNCTIONS: &[Entry] = &[
    Entry::scalar("timeofday", "", "text", time_of_day).volatile(),
    Entry::set_returning("pg_timezone_names", "", "record", time_zone_names).stable(),
    Entry::scalar("oidvectortypes", "oidvector", "text", type_names).stable(),
    Entry::scalar("pg_index_has_property", "regclass text", "bool", index_property).stable(),
    Entry::scalar("pg_index_column_has_property", "regclass int4 text", "bool", index_property).stable(),
];
