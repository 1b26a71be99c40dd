//! The output columns of the set-returning functions that yield whole records.

use std::sync::Arc;

use super::entry::{Call, Rows};
use crate::datum::size_limits::SizeCounter;
use crate::datum::{Record, Type, Value};
use crate::error::Result;

const OUTPUTS: [(&str, &str); 6] = [
    ("pg_timezone_abbrevs", "abbrev text, utc_offset interval, is_dst bool"),
    ("pg_timezone_names", "name text, abbrev text, utc_offset interval, is_dst bool"),
    (
        "ts_debug",
        "alias text, description text, token text, dictionaries regdictionary[], dictionary regdictionary, lexemes text[]",
    ),
    ("ts_parse", "tokid int4, token text"),
    ("ts_token_type", "tokid int4, alias text, description text"),
    ("unnest", "lexeme text, positions int2[], weights text[]"),
];

/// Returns the names and types of the fields of a function's records, if they are declared here.
pub fn record_outputs(function: &str, arguments: &[Type]) -> Option<Vec<(String, Type)>> {
    let (_, list) = OUTPUTS
        .iter()
        .find(|(name, _)| *name == function && (function != "unnest" || arguments == [Type::Tsvector]))?;
    let field = |text: &str| text.split_once(' ').and_then(|(name, ty)| Some((name.to_owned(), Type::by_name(ty)?)));
    list.split(", ").map(field).collect()
}

pub(super) fn records<const N: usize>(
    function: &str,
    rows: impl Iterator<Item = [Value; N]>,
    call: &Call<'_>,
) -> Result<Rows> {
    let (names, types): (Vec<String>, Vec<Type>) = record_outputs(function, call.types).into_iter().flatten().unzip();
    let (names, mut size) = (Some(Arc::<[String]>::from(names)), SizeCounter::default());
    let records = rows.map(|row| {
        call.context.check_cancel()?;
        let fields = types.iter().cloned().zip(row).collect();
        size.count_element(Value::Record(Arc::new(Record { fields, names: names.clone() })))
    });
    Ok(Box::new(records.collect::<Result<Vec<_>>>()?.into_iter().map(Ok)))
}
