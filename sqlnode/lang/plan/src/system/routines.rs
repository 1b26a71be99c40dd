//! The rows of the system catalogs and of the information schema that describe user-defined routines and triggers.

use std::sync::Arc;

use rockpool_catalog::session::Row;
use rockpool_catalog::{
    AggregateMode, Catalog, Deferral, Parameter, ParameterMode, Routine, RoutineBody, RoutineKind, RoutineType,
    StoredExpr, SupportFunction, Table, TableTrigger, Trigger, TriggerEvent, TriggerMode, TriggerTiming,
    routine_type_name,
};
use rockpool_types::func::Volatility;
use rockpool_types::{CastContext, EvalContext, INFORMATION_SCHEMA, PG_CATALOG, Result, RoutineText, Type, Value};

use super::TableDefinition;
use super::relations::schema_oid;
use super::row::{boolean, catalog_vector, char, int2, int4, nullable_text, oid, text};

pub(super) const ROWS: &[TableDefinition] = &[("pg_trigger", pg_trigger)];
pub(super) const TABLE_DEFINITIONS: &[TableDefinition] = &[
    ("routines", routines),
    ("parameters", parameters),
    ("triggers", triggers),
    ("triggered_update_columns", triggered_update_columns),
];

pub(super) const PG_PROC_OID: u32 = 1255;
const PG_CAST_OID: u32 = 2605;
const PG_OPERATOR_OID: u32 = 2617;
pub(super) const PG_TRIGGER_OID: u32 = 2620;
pub(super) const LANGUAGES: [(u32, &str); 3] = [(12, "internal"), (14, "sql"), (13_567, "plpgsql")];

/// Returns the OID of the system table that lists a routine or a trigger.
pub(super) fn class_of(catalog: &Catalog, id: u32) -> Option<u32> {
    catalog
        .routines
        .by_id(id)
        .map(|it| class_of_kind(it.kind))
        .or(catalog.routines.trigger_by_id(id).map(|_| PG_TRIGGER_OID))
}

pub(super) fn class_of_kind(kind: RoutineKind) -> u32 {
    match kind {
        RoutineKind::Operator => PG_OPERATOR_OID,
        RoutineKind::Cast => PG_CAST_OID,
        _ => PG_PROC_OID,
    }
}

fn initial(word: &str) -> Value {
    char(word.chars().next().unwrap_or_default().to_ascii_lowercase())
}

fn source(routine: &Routine) -> &str {
    match &routine.body {
        RoutineBody::Sql(source) | RoutineBody::Plpgsql(source) => source,
        RoutineBody::Pinned(_) | RoutineBody::Standard { .. } | RoutineBody::Operator(_) | RoutineBody::Cast(..) => "",
        RoutineBody::Aggregate(_) => "aggregate_dummy",
    }
}

/// Returns the columns of `pg_proc` from `pronargs` to `proargnames`.
fn parameter_columns(routine: &Routine) -> Row {
    let each = |wanted: bool, ty, value: fn(&Parameter) -> Value| {
        if wanted { Value::array(ty, routine.parameters.iter().map(value).collect()) } else { Value::Null }
    };
    let has_modes = routine.parameters.iter().any(|it| it.mode != ParameterMode::In);
    vec![
        int2(routine.inputs().count()),
        int2(routine.inputs().filter(|it| it.default.is_some()).count()),
        oid(routine.result.oid()),
        catalog_vector(Type::Oid, routine.input_types().map(|ty| oid(ty.oid())).collect()),
        each(has_modes, Type::Oid, |it| oid(it.ty.oid())),
        each(has_modes, Type::CharByte, |it| match it.mode {
            ParameterMode::InOut => char('b'),
            ParameterMode::Table => char('t'),
            mode => initial(mode.name()),
        }),
        each(routine.parameters.iter().any(|it| !it.name.is_empty()), Type::Text, |it| text(&it.name)),
    ]
}

pub(super) fn pg_proc_rows(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let owner_oid = super::roles::owner_oids(context)?;
    let row = |routine: &Arc<Routine>| {
        let (options, language) = (&routine.options, LANGUAGES.iter().find(|(_, name)| *name == routine.language()));
        let variadic = routine.inputs().find(|it| it.mode == ParameterMode::Variadic).and_then(|it| it.ty.element());
        let settings: Vec<Value> =
            options.settings.iter().map(|(name, value)| text(format!("{name}={value}"))).collect();
        let mut row = vec![
            oid(routine.id),
            text(&routine.name),
            oid(schema_oid(catalog, &routine.schema)),
            oid(owner_oid(&routine.owner)),
            oid(language.map_or(0, |(id, _)| *id)),
            Value::Float4(options.cost),
            Value::Float4(if routine.returns_set { options.rows } else { 0.0 }),
            oid(variadic.map_or(0, |ty| ty.oid())),
            oid(0),
            initial(routine.kind.name()),
        ];
        row.extend([options.security_definer, options.leakproof, options.strict, routine.returns_set].map(boolean));
        row.push(char(match options.volatility {
            Volatility::Immutable => 'i',
            Volatility::Stable => 's',
            Volatility::Volatile => 'v',
        }));
        row.push(initial(options.parallel.name()));
        row.extend(parameter_columns(routine));
        row.extend([Value::Null, Value::Null, text(source(routine)), Value::Null]);
        row.push(nullable_text(context.catalog.routine_text(routine.id, RoutineText::StandardBody)));
        row.extend([if settings.is_empty() { Value::Null } else { Value::array(Type::Text, settings) }, Value::Null]);
        row
    };
    Ok(catalog.routines.callable().map(row).collect())
}

fn support_oid(routine: &Routine, function: Option<&SupportFunction>) -> Value {
    oid(match function {
        Some(SupportFunction::Routine(id)) => *id,
        Some(SupportFunction::BuiltIn(name)) => {
            let inputs: Vec<u32> = routine.input_types().map(RoutineType::oid).collect();
            super::operators::find_procedure_oid(name, &inputs)
                .unwrap_or_else(|| super::operators::any_function_oid(name))
        }
        None => 0,
    })
}

pub(super) fn pg_aggregate_rows(catalog: &Catalog) -> impl Iterator<Item = Row> {
    catalog.routines.all().filter_map(|routine| {
        let (aggregate, mut row) = (routine.aggregate()?, vec![oid(routine.id), char('n'), int2(0)]);
        let (moving, inverse) = aggregate.moving.as_ref().map(|(mode, inverse)| (mode, inverse)).unzip();
        let modes: [Option<&AggregateMode>; 2] = [Some(&aggregate.plain), moving];
        let (steps, finishes) = (modes.map(|mode| Some(&mode?.transition)), modes.map(|mode| mode?.finish.as_ref()));
        let functions = [steps[0], finishes[0], aggregate.combine.as_ref(), None, None, steps[1], inverse, finishes[1]];
        row.extend(functions.map(|function| support_oid(routine, function)));
        row.extend(modes.map(|mode| boolean(mode.is_some_and(|it| it.finish_takes_inputs))));
        row.extend(modes.map(|mode| char(mode.map_or('r', |it| it.finish_modifies.into()))));
        row.push(oid(0));
        for mode in modes {
            row.extend([oid(mode.map_or(0, |it| it.state.oid())), int4(mode.map_or(0, |it| it.state_bytes as i32))]);
        }
        row.extend(modes.map(|mode| nullable_text(mode.and_then(|it| it.initial.as_ref()))));
        Some(row)
    })
}

pub(super) fn pg_operator_rows(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let owner_oid = super::roles::owner_oids(context)?;
    let row = |routine: &Arc<Routine>| {
        let RoutineBody::Operator(operator) = &routine.body else { return None };
        let operands = |it: &Routine| {
            [2, 1].map(|back| it.parameters.len().checked_sub(back).map_or(0, |at| it.parameters[at].ty.oid()))
        };
        let related = |name: &Option<String>, types| {
            let mut named =
                name.iter().flat_map(|name| catalog.routines.in_schema(routine.kind, &routine.schema, name));
            named.find(|other| operands(other) == types).map_or(0, |other| other.id)
        };
        let [left, right] = operands(routine);
        let mut row = vec![
            oid(routine.id),
            text(&routine.name),
            oid(schema_oid(catalog, &routine.schema)),
            oid(owner_oid(&routine.owner)),
        ];
        row.extend([char(if left == 0 { 'l' } else { 'b' }), boolean(operator.merges), boolean(operator.hashes)]);
        row.extend([left, right, routine.result.oid()].map(oid));
        row.extend([related(&operator.commutator, [right, left]), related(&operator.negator, [left, right])].map(oid));
        row.extend([support_oid(routine, Some(&operator.function)), oid(0), oid(0)]);
        Some(row)
    };
    Ok(catalog.routines.all().filter_map(row).collect())
}

pub(super) fn pg_cast_rows(catalog: &Catalog) -> impl Iterator<Item = Row> {
    catalog.routines.all().filter_map(|cast| {
        let RoutineBody::Cast(context, function) = &cast.body else { return None };
        let context = match context {
            CastContext::Implicit => 'i',
            CastContext::Assignment => 'a',
            CastContext::Explicit => 'e',
        };
        let mut row: Row = [cast.id, cast.input_types().next()?.oid(), cast.result.oid()].map(oid).into();
        row.extend([
            support_oid(cast, function.as_ref()),
            char(context),
            char(if function.is_some() { 'f' } else { 'i' }),
        ]);
        Some(row)
    })
}

/// Returns the bits of `pg_trigger.tgtype`.
fn trigger_type(trigger: &Trigger) -> usize {
    let timing = match trigger.timing {
        TriggerTiming::After => 0,
        TriggerTiming::Before => 2,
        TriggerTiming::InsteadOf => 64,
    };
    let events = TriggerEvent::ALL.iter().zip([4, 8, 16, 32]).filter(|(event, _)| trigger.events.contains(event));
    usize::from(trigger.per_row) + timing + events.map(|(_, bit)| bit).sum::<usize>()
}

fn pg_trigger(catalog: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |TableTrigger { id, parent, table, definition: it }: TableTrigger<'_>| {
        let position = |at: &usize| table.column_position(&catalog.table_by_id(it.table)?.columns[*at].name);
        vec![
            oid(id),
            oid(table.id),
            oid(parent),
            text(&it.name),
            oid(it.function),
            int2(trigger_type(it)),
            char(match catalog.trigger_mode(it, table.id) {
                TriggerMode::Origin => 'O',
                TriggerMode::Disabled => 'D',
                TriggerMode::Replica => 'R',
                TriggerMode::Always => 'A',
            }),
            boolean(false),
            oid(it.referenced_table),
            oid(0),
            oid(it.constraint.map_or(0, |_| it.id)),
            boolean(it.constraint.unwrap_or_default() != Deferral::Never),
            boolean(it.constraint == Some(Deferral::Deferred)),
            int2(it.arguments.len()),
            catalog_vector(Type::Int2, it.columns.iter().filter_map(position).map(|at| int2(at + 1)).collect()),
            Value::bytes(it.arguments.iter().flat_map(|argument| [argument, "\0"]).collect::<String>()),
            it.condition.as_ref().map_or(Value::Null, StoredExpr::to_pg_node_tree),
            nullable_text(it.old_table.as_ref()),
            nullable_text(it.new_table.as_ref()),
        ]
    };
    Ok(catalog.table_triggers().into_iter().map(row).collect())
}

/// Builds a row of a wide view of the information schema. Each run of values starts at a named column.
fn sparse_row(view: &str, runs: Vec<(&str, Row)>) -> Row {
    let columns = super::find_table(INFORMATION_SCHEMA, view).map_or(&[][..], |view| &view.columns);
    let mut row = vec![Value::Null; columns.len()];
    for (first, values) in runs {
        row.iter_mut()
            .zip(columns)
            .skip_while(|(_, (name, _))| *name != first)
            .zip(values)
            .for_each(|((place, _), value)| *place = value);
    }
    row
}

fn type_runs<'n>(ty: &RoutineType, name_column: &'n str, context: &EvalContext<'_>) -> [(&'n str, Row); 2] {
    let (name, sql) = (routine_type_name(ty, context.catalog), ty.as_sql());
    let shown = match sql {
        Some(Type::Array(_)) => "ARRAY",
        Some(ty) if ty.user_defined().is_some() => "USER-DEFINED",
        _ => &name,
    };
    let names = sql.map_or_else(
        || [context.database, PG_CATALOG, &name].map(text).into(),
        |ty| super::information_schema::type_name_columns(ty, context),
    );
    [("data_type", vec![text(shown)]), (name_column, names)]
}

fn specific_name(routine: &Routine, context: &EvalContext<'_>) -> (&'static str, Row) {
    (
        "specific_catalog",
        vec![text(context.database), text(&routine.schema), text(format!("{}_{}", routine.name, routine.id))],
    )
}

fn routines(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |it: &Arc<Routine>| {
        let (yes, is_function) = (|is| text(if is { "YES" } else { "NO" }), it.kind != RoutineKind::Procedure);
        let kind = nullable_text((it.kind != RoutineKind::Aggregate).then(|| it.kind.name().to_uppercase()));
        let mut runs = vec![
            specific_name(it, context),
            ("routine_catalog", vec![text(context.database), text(&it.schema), text(&it.name), kind]),
            ("routine_body", vec![text(if it.language() == "sql" { "SQL" } else { "EXTERNAL" }), text(source(it))]),
            ("external_language", vec![text(it.language().to_uppercase()), text("GENERAL")]),
            ("is_deterministic", vec![yes(it.options.volatility == Volatility::Immutable), text("MODIFIES")]),
            ("is_null_call", Vec::from_iter(is_function.then(|| yes(it.options.strict)))),
            ("schema_level_routine", vec![yes(true), int4(0)]),
            ("security_type", vec![text(if it.options.security_definer { "DEFINER" } else { "INVOKER" })]),
        ];
        runs.extend(type_runs(&it.result, "type_udt_catalog", context).into_iter().filter(|_| is_function));
        sparse_row("routines", runs)
    };
    Ok(catalog.routines.callable().map(row).collect())
}

fn parameters(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |routine: &Routine, at: usize| {
        let Parameter { name, mode, ty, .. } = &routine.parameters[at];
        let mut runs = vec![
            specific_name(routine, context),
            ("ordinal_position", vec![int4(at as i32 + 1), text(if mode.is_output() { mode.name() } else { "IN" })]),
            ("is_result", vec![text("NO"), text("NO"), nullable_text(Some(name).filter(|name| !name.is_empty()))]),
            (
                "parameter_default",
                vec![nullable_text(context.catalog.routine_text(routine.id, RoutineText::Default(at)))],
            ),
        ];
        runs.extend(type_runs(ty, "udt_catalog", context));
        sparse_row("parameters", runs)
    };
    Ok(catalog
        .routines
        .callable()
        .flat_map(|routine| (0..routine.parameters.len()).map(move |at| row(routine, at)))
        .collect())
}

fn triggers_with_tables(catalog: &Catalog) -> impl Iterator<Item = (&Arc<Trigger>, &Arc<Table>)> {
    catalog.routines.triggers().filter_map(|trigger| Some((trigger, catalog.table_by_id(trigger.table)?)))
}

fn triggers(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for TableTrigger { table, definition: it, .. } in catalog.table_triggers() {
        for event in it.events.iter().filter(|event| **event != TriggerEvent::Truncate) {
            let earlier = catalog.triggers_on(table.id).filter(|other| other.name <= it.name);
            let order = earlier
                .filter(|other| {
                    (other.timing, other.per_row) == (it.timing, it.per_row) && other.events.contains(event)
                })
                .count();
            let mut row: Row =
                [context.database, &table.schema, &it.name, event.name(), context.database, &table.schema, &table.name]
                    .map(text)
                    .into();
            row.push(int4(order as i32));
            row.extend(
                [RoutineText::TriggerCondition, RoutineText::TriggerAction]
                    .map(|part| nullable_text(context.catalog.routine_text(it.id, part))),
            );
            row.extend([text(it.level_name()), text(it.timing.name())]);
            row.extend([it.old_table.as_ref(), it.new_table.as_ref(), None, None, None].map(nullable_text));
            rows.push(row);
        }
    }
    Ok(rows)
}

fn triggered_update_columns(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let rows = triggers_with_tables(catalog).flat_map(|(it, table)| {
        it.columns.iter().map(|at| {
            [
                context.database,
                &table.schema,
                &it.name,
                context.database,
                &table.schema,
                &table.name,
                &table.columns[*at].name,
            ]
            .map(text)
            .into()
        })
    });
    Ok(rows.collect())
}

/// Returns whether a view has INSTEAD OF triggers for UPDATE, DELETE and INSERT.
pub(super) fn instead_of_events(catalog: &Catalog, view: &Table) -> [bool; 3] {
    [TriggerEvent::Update, TriggerEvent::Delete, TriggerEvent::Insert].map(|event| {
        catalog.triggers_on(view.id).any(|it| it.timing == TriggerTiming::InsteadOf && it.events.contains(&event))
    })
}
