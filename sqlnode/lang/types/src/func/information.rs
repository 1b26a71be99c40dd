//! Functions that report on the clock, time zones, roles and indexes.

use super::arguments::{array_arg, int_arg, text_arg};
use super::datetime::clock_time;
use super::entry::{Call, Entry, Rows};
use super::outputs::records;
use super::time_template::timestamptz_to_char;
use crate::datum::base::role;
use crate::datum::calendar::{Zone, to_jiff_timestamp, zone_abbreviations};
use crate::datum::{Interval, SECOND_MICROS, Type, Value, encode_text};
use crate::error::{Result, SqlState};

const DAYLIGHT_ABBREVIATIONS: &str = "\
    ACDT ACSST ADT AEDT AESST AKDT ALMST AWSST AZOST BDST BRST BST CADT CDT CEST CETDST CHADT CLST CLT EASST EAST \
    EDT EEST EETDST EGST FJST FNST IDT KDT KGST LHDT MDT MEST MESZ METDST MSD MUST NDT NZDT PDT PKST PMDT PYST \
    SADT ULAST UYST UZST WADT WDT WETDST WGST YEKST";

fn time_of_day(_: &[Value], call: &Call<'_>) -> Result<Value> {
    timestamptz_to_char(&[clock_time(&[], call)?, Value::text("Dy Mon DD HH24:MI:SS.US YYYY TZ")], call)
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

fn time_zone_abbreviations(_: &[Value], call: &Call<'_>) -> Result<Rows> {
    let rows = zone_abbreviations().filter_map(|name| {
        let seconds = Zone::by_name(&name)?.offset_at(call.context.transaction_time);
        let offset = Interval { micros: i64::from(seconds) * SECOND_MICROS, ..Interval::default() };
        Some([
            Value::text(&name),
            Value::Interval(offset),
            Value::Bool(DAYLIGHT_ABBREVIATIONS.split(' ').any(|it| it == name)),
        ])
    });
    records("pg_timezone_abbrevs", rows, call)
}

fn to_regrole(a: &[Value], call: &Call<'_>) -> Result<Value> {
    match role::find(text_arg(&a[0]), call.context.catalog, call.context.store) {
        Err(error) if error.state == SqlState::UNDEFINED_OBJECT => Ok(Value::Null),
        found => found,
    }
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
    Entry::set_returning("pg_timezone_abbrevs", "", "record", time_zone_abbreviations).stable(),
    Entry::scalar("to_regrole", "text", "regrole", to_regrole).stable(),
    Entry::scalar("oidvectortypes", "oidvector", "text", type_names).stable(),
    Entry::scalar("pg_index_has_property", "regclass text", "bool", index_property).stable(),
    Entry::scalar("pg_index_column_has_property", "regclass int4 text", "bool", index_property).stable(),
];
