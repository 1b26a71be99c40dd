//! Runs routines that are written in SQL.

use std::sync::Arc;

use rockpool_binder::{Shape, SharedBody};
use rockpool_catalog::session::Row;
use rockpool_catalog::{PinnedBody, Routine, RoutineBody};
use rockpool_parser::parse;
use rockpool_plan::env::value_memory_bytes;
use rockpool_plpgsql::{Name, NameConflict, Sql};
use rockpool_types::func::RecordFields;
use rockpool_types::{CastContext, Result, SqlError, SqlState, Type, Value, can_cast};

use super::convert::{convert, convert_row, is_row, record, with_types};
use super::executor::{CallMemory, Executor, Request, add_context};

/// Splits a body into statements, each of which can name the input parameters.
pub(super) fn split_statements(routine: &Routine, text: &str) -> Result<Vec<Arc<Sql>>> {
    let mut names = Vec::new();
    let own_name = if let RoutineBody::Pinned(body) = &routine.body { &body.routine_name } else { &routine.name };
    for (slot, input) in routine.inputs().enumerate() {
        let forms =
            [vec![format!("${}", slot + 1)], vec![input.name.clone()], vec![own_name.clone(), input.name.clone()]];
        names.extend(
            forms.into_iter().take(if input.name.is_empty() { 1 } else { 3 }).map(|parts| Name { parts, slot }),
        );
    }
    let statement = |text: &str| {
        let folded = text.replace("\"\"", "\"").to_lowercase();
        let used = names.iter().filter(|name| name.parts.iter().all(|part| folded.contains(&part.to_lowercase())));
        let text = match (&routine.body, text.split_at_checked("return".len())) {
            (RoutineBody::Standard { .. }, Some((verb, value))) if verb.eq_ignore_ascii_case("return") => {
                format!("SELECT{value}")
            }
            _ => text.to_owned(),
        };
        Arc::new(Sql { text, names: used.cloned().collect() })
    };
    Ok(parse(text)?.iter().map(|parsed| statement(parsed.text())).collect())
}

/// Returns true if the only column is the result, rather than its first field.
fn is_whole_result(columns: &[(String, Type)], result: &Shape) -> bool {
    let has_one_output = result.ty == Type::Record && result.fields.as_ref().is_some_and(|fields| fields.len() == 1);
    matches!(columns, [(_, ty)] if !has_one_output && can_cast(ty, &result.ty, CastContext::Assignment))
}

/// Checks that the columns of a body's last statement can be cast to the result.
pub(crate) fn check_result_columns(columns: Option<&[(String, Type)]>, result: &Shape) -> Result<()> {
    let detail = match (columns, &result.fields) {
        _ if result.ty == Type::Void => return Ok(()),
        (None, _) => "The last statement must return rows.".to_owned(),
        (Some(columns), _) if is_whole_result(columns, result) => return Ok(()),
        (Some(_), None) if is_row(&result.ty) => return Ok(()),
        (Some(columns), Some(fields))
            if columns.len() == fields.len()
                && columns
                    .iter()
                    .zip(fields.iter())
                    .all(|((_, from), (_, to))| can_cast(from, to, CastContext::Assignment)) =>
        {
            return Ok(());
        }
        (Some(columns), _) => {
            let types: Vec<String> = columns.iter().map(|(_, ty)| ty.to_string()).collect();
            format!("The last statement returns ({}).", types.join(", "))
        }
    };
    let message = format!("return type mismatch in function declared to return {}", result.ty);
    Err(SqlError::new(SqlState::INVALID_FUNCTION_DEFINITION, message).with_detail(detail))
}

fn result_value(columns: &RecordFields, mut row: Row, result: &Shape, executor: &dyn Executor) -> Result<Value> {
    let value = match &result.fields {
        _ if is_whole_result(columns, result) => (columns[0].1.clone(), row.swap_remove(0)),
        Some(fields) => (result.ty.clone(), convert_row(with_types(columns, row), fields, executor)?),
        None => return record(columns, row),
    };
    match (&value.1, &result.fields) {
        (Value::Record(given), Some(fields)) if given.len() != fields.len() => Err(SqlError::new(
            SqlState::DATATYPE_MISMATCH,
            "the function's row does not have the expected number of columns",
        )),
        (Value::Record(given), Some(fields)) if result.ty == Type::Record => {
            convert_row(given.iter().cloned(), fields, executor)
        }
        _ => convert(value, &result.ty, executor),
    }
}

pub(super) fn run_sql_body(
    routine: &Routine,
    (statements, body): (&[Arc<Sql>], Option<&Arc<PinnedBody>>),
    (types, arguments): (&[Type], &[Value]),
    result: &Shape,
    executor: &dyn Executor,
) -> Result<Vec<Value>> {
    let (mut values, mut memory, mut columns) = (Vec::new(), CallMemory::new(executor), None);
    for (sql, number) in statements.iter().zip(1..) {
        let argument =
            |name: &Name| (Shape::of_value(&types[name.slot], &arguments[name.slot]), arguments[name.slot].clone());
        let (shapes, given) = sql.names.iter().map(argument).unzip();
        let request = Request {
            sql: Arc::clone(sql),
            shapes,
            values: given,
            conflict: NameConflict::UseColumn,
            is_dynamic: false,
            is_loop: false,
            body: body.cloned().map(SharedBody),
        };
        let completed = executor.run(&request, &mut |columns, row| {
            if number < statements.len() || result.ty == Type::Void {
                return Ok(true);
            }
            check_result_columns(Some(columns), result)?;
            let value = result_value(columns, row, result, executor)?;
            memory.charge(value_memory_bytes(&value))?;
            values.push(value);
            Ok(routine.returns_set)
        });
        columns = completed
            .map_err(|error| add_context(error, &format!("SQL function \"{}\" statement {number}", routine.name)))?
            .columns;
    }
    check_result_columns(columns.as_deref(), result).map(|()| values)
}
