//! The trigger functions that are built in.

use rockpool_catalog::session::Row;
use rockpool_catalog::{BuiltInTrigger, TriggerTiming};
use rockpool_plan::env::TriggerCall;
use rockpool_types::func::resolve_function;
use rockpool_types::{EvalContext, Result, SqlError, SqlState, Type, Value, codec, decode_text};

/// Separates the texts of two columns. No token contains it.
const COLUMN_SEPARATOR: &str = "\u{1}";

pub(crate) fn call_built_in_trigger(
    function: BuiltInTrigger,
    call: &TriggerCall<'_>,
    context: &EvalContext<'_>,
) -> Result<Option<Row>> {
    let misused = |events: &str| {
        let message = format!("trigger \"{}\" must fire BEFORE {events}, for each row", call.trigger.name);
        Err(SqlError::new(SqlState::TRIGGER_PROTOCOL_VIOLATED, message))
    };
    match (function, call.old, call.new.filter(|_| call.trigger.timing == TriggerTiming::Before)) {
        (BuiltInTrigger::SuppressRedundantUpdates, Some(old), Some(new)) => {
            let stored = |row: &[Value]| {
                let columns = call.table.visible_columns().filter(|(_, column)| column.generated.is_none());
                codec::encode_row(columns.map(|(at, _)| (codec::ColumnId(at as u32), &row[at])))
            };
            Ok((stored(old)? != stored(new)?).then(|| new.to_vec()))
        }
        (BuiltInTrigger::SuppressRedundantUpdates, ..) => misused("UPDATE"),
        (_, _, Some(new)) => update_vector(function, call, new.to_vec(), context).map(Some),
        (_, _, None) => misused("INSERT or UPDATE"),
    }
}

fn update_vector(
    function: BuiltInTrigger,
    call: &TriggerCall<'_>,
    mut row: Row,
    context: &EvalContext<'_>,
) -> Result<Row> {
    let invalid = |message: &str| Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    let ([vector, configuration, texts @ ..], 3..) = (&call.trigger.arguments[..], call.trigger.arguments.len()) else {
        return invalid("the trigger needs a tsvector column, a configuration and text columns as arguments");
    };
    let column = |name: &str, wanted: Type| {
        let at = call.table.column_or_error(name)?;
        match call.table.columns[at].ty.without_domain() {
            ty if *ty == wanted || (ty.is_text() && wanted.is_text()) => Ok(at),
            _ => Err(SqlError::new(SqlState::DATATYPE_MISMATCH, format!("column \"{name}\" is not of type {wanted}"))),
        }
    };
    let vector = column(vector, Type::Tsvector)?;
    let configuration = match function {
        BuiltInTrigger::TsvectorUpdateByColumn => row[column(configuration, Type::Regconfig)?].clone(),
        _ if !configuration.contains('.') => return invalid("the text search configuration must be schema-qualified"),
        _ => decode_text(configuration, &Type::Regconfig, &context.text())?,
    };
    if configuration.is_null() {
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "the configuration column must not be null"));
    }
    let texts = texts.iter().map(|name| column(name, Type::Text)).collect::<Result<Vec<usize>>>()?;
    let sets_only_vector =
        call.old.is_some_and(|old| old[vector] != row[vector] && texts.iter().all(|&at| old[at] == row[at]));
    if !sets_only_vector {
        let document =
            Value::text(texts.iter().filter_map(|&at| row[at].as_str()).collect::<Vec<_>>().join(COLUMN_SEPARATOR));
        row[vector] = resolve_function("to_tsvector", &[Type::Regconfig, Type::Text])?
            .call(&[configuration, document], context)?;
    }
    Ok(row)
}
