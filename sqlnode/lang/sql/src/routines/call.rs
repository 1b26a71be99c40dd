//! Sets up calls: parses the body, and passes arguments and results.

use std::sync::Arc;

use rockpool_binder::Shape;
use rockpool_catalog::session::Row;
use rockpool_catalog::{Catalog, CompiledBody, Routine, RoutineBody, RoutineKind, TriggerTiming};
use rockpool_executor::row_value;
use rockpool_plan::env::TriggerCall;
use rockpool_plpgsql::{Returns, Signature};
use rockpool_types::func::ResolvedFunction;
use rockpool_types::{Result, SqlError, SqlState, Type, Value};

use super::executor::Executor;
use super::plpgsql::{Callee, Frame, SavedFrame};
use super::sql_body::{run_sql_body, split_statements};

const TRIGGER_VARIABLES: [&str; 12] = [
    "old",
    "new",
    "tg_name",
    "tg_when",
    "tg_level",
    "tg_op",
    "tg_relid",
    "tg_relname",
    "tg_table_name",
    "tg_table_schema",
    "tg_nargs",
    "tg_argv",
];

/// Returns a routine's parsed body.
pub(crate) fn compile<'r>(routine: &'r Routine, catalog: &Catalog) -> Result<&'r CompiledBody> {
    if let Some(compiled) = routine.compiled.get() {
        return Ok(compiled);
    }
    let compiled = match &routine.body {
        RoutineBody::Sql(text) => CompiledBody::Sql(split_statements(routine, text)?, None),
        RoutineBody::Pinned(_) | RoutineBody::Standard { .. } => {
            let body = catalog.unquoted_body(routine).unwrap_or_default();
            let text = match routine.result.as_sql().filter(|ty| **ty != Type::Record && **ty != Type::Void) {
                // An untyped NULL takes the result's type here, whereas a SELECT would make it text.
                Some(ty) if body.is_expression && body.view.query.eq_ignore_ascii_case("select null") => {
                    format!("SELECT NULL::{}", ty.qualified_name())
                }
                _ => catalog.view_query(&body.view),
            };
            CompiledBody::Sql(split_statements(routine, &text)?, Some(body))
        }
        RoutineBody::Plpgsql(text) => {
            let returns = match (routine.returns_set, routine.outputs().next().is_some()) {
                _ if routine.kind == RoutineKind::Procedure => Returns::Procedure,
                (true, true) => Returns::SetOfOutputs,
                (true, false) => Returns::Set,
                (false, false) if routine.result.as_sql() != Some(&Type::Void) => Returns::Value,
                (false, _) => Returns::Implicitly,
            };
            let parameters: Vec<&str> = routine.parameters.iter().map(|parameter| parameter.name.as_str()).collect();
            let implicit = if routine.result.is_trigger() { &TRIGGER_VARIABLES[..] } else { &["$0"] };
            let signature = Signature { name: &routine.name, parameters: &parameters, implicit, returns };
            CompiledBody::Plpgsql(rockpool_plpgsql::parse(text, &signature)?)
        }
        RoutineBody::Aggregate(_) | RoutineBody::Operator(_) | RoutineBody::Cast(..) => CompiledBody::Sql(vec![], None),
    };
    Ok(routine.compiled.get_or_init(|| Arc::new(compiled)))
}

/// Returns the values of a function's set, or its value. No value means NULL.
pub(crate) fn call_function(
    routine: &Routine,
    function: &ResolvedFunction,
    arguments: &[Value],
    catalog: &Catalog,
    executor: &dyn Executor,
) -> Result<Vec<Value>> {
    if routine.result.is_trigger() {
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "trigger functions can only be called as triggers"));
    }
    let types = routine.call_types(&function.arguments).filter(|_| routine.inputs().count() == arguments.len());
    let types = types.ok_or_else(|| SqlError::internal("a call does not match its function"))?;
    let mut result = Shape::of(&types.result);
    result.fields = result.fields.or(types.outputs).or_else(|| function.routine()?.fields.clone());
    let program = match compile(routine, catalog)? {
        CompiledBody::Sql(statements, body) => {
            return run_sql_body(
                routine,
                (statements, body.as_ref()),
                (&function.arguments, arguments),
                &result,
                executor,
            );
        }
        CompiledBody::Plpgsql(program) => program,
    };
    let mut inputs = arguments.iter().cloned();
    let values =
        routine.parameters.iter().map(|it| it.mode.is_input().then(|| inputs.next()).flatten().unwrap_or(Value::Null));
    let variables = types.parameters.into_iter().zip(values).chain([(types.result, Value::Null)]);
    Frame::new(program, Some(routine), result, executor).run(variables)
}

/// Continues a call after the end of its transaction. Returns its output parameters.
pub(crate) fn resume_call(
    saved: &SavedFrame,
    catalog: &Catalog,
    executor: &dyn Executor,
) -> Result<Vec<(Type, Value)>> {
    let returned = match &saved.callee {
        Callee::InlineBlock(code) => with_inline_frame(code, executor, |frame| frame.resume(saved))?,
        Callee::Procedure(routine) => match compile(routine, catalog)? {
            CompiledBody::Plpgsql(program) => {
                Frame::new(program, Some(routine), saved.result.clone(), executor).resume(saved)?
            }
            CompiledBody::Sql(..) => return Err(SqlError::internal("a SQL procedure was suspended")),
        },
    };
    Ok(if let [Value::Record(outputs)] = &returned[..] { outputs.iter().cloned().collect() } else { vec![] })
}

pub(crate) fn run_inline_block(code: &str, executor: &dyn Executor) -> Result<Vec<Value>> {
    with_inline_frame(code, executor, |frame| frame.run(std::iter::empty()))
}

fn with_inline_frame<T>(code: &str, executor: &dyn Executor, run: impl FnOnce(Frame<'_>) -> Result<T>) -> Result<T> {
    let signature =
        Signature { name: "inline_code_block", parameters: &[], implicit: &[], returns: Returns::Implicitly };
    let mut memory = super::executor::CallMemory::new(executor);
    memory.charge(code.len() * super::plpgsql::MEMORY_PER_SOURCE_BYTE)?;
    let program = rockpool_plpgsql::parse(code, &signature)?;
    run(Frame::new(&program, None, Shape::of(&Type::Void), executor))
}

/// Runs a trigger's function. Returns the table row that it returned, unless that has no meaning.
pub(crate) fn call_trigger(
    routine: &Routine,
    call: &TriggerCall<'_>,
    catalog: &Catalog,
    executor: &dyn Executor,
) -> Result<Option<Row>> {
    let CompiledBody::Plpgsql(program) = compile(routine, catalog)? else {
        return Err(SqlError::corrupted("a trigger's function is not written in PL/pgSQL"));
    };
    let (trigger, table, ty) = (call.trigger, call.table, catalog.trigger_row_type(call.table));
    let row = |row: Option<&[Value]>| (ty.clone(), row.map_or(Value::Null, |row| row_value(table, &ty, row)));
    let (name, text) = (|name: &str| (Type::Name, Value::text(name)), |text: &str| (Type::Text, Value::text(text)));
    let arguments: Vec<Value> = trigger.arguments.iter().map(Value::text).collect();
    let variables: [_; TRIGGER_VARIABLES.len()] = [
        row(call.old),
        row(call.new),
        name(&trigger.name),
        text(trigger.timing.name()),
        text(trigger.level_name()),
        text(call.event.name()),
        (Type::Oid, Value::Oid(table.id)),
        name(&table.name),
        name(&table.name),
        name(&table.schema),
        (Type::Int4, Value::Int4(arguments.len() as i32)),
        (
            Type::array_of(Type::Text),
            if arguments.is_empty() { Value::Null } else { Value::vector(Type::Text, arguments) },
        ),
    ];
    let mut frame =
        Frame::new(program, Some(routine), Shape::of(if trigger.per_row { &ty } else { &Type::Record }), executor);
    for (name, rows) in [&trigger.old_table, &trigger.new_table].into_iter().zip(call.transition.into_iter().flatten())
    {
        frame
            .tables
            .extend(name.as_deref().map(|name| (Shape { table: Some(name.into()), ..Shape::of(&ty) }, rows.clone())));
    }
    let returned = frame.run(variables.into_iter())?.pop().filter(|_| trigger.timing != TriggerTiming::After);
    let (Some(Value::Record(record)), Some(row)) = (returned, call.new.or(call.old)) else { return Ok(None) };
    let mut row = row.to_vec();
    for ((at, column), field) in table.visible_columns().zip(record.iter()) {
        row[at] = if field.0 == column.ty {
            field.1.clone()
        } else {
            super::convert::convert(field.clone(), &column.ty, executor)?
        };
    }
    Ok(Some(row))
}
