//! System information functions, which describe the server, the session and the catalog.

use super::arguments::{bool_arg, int_arg, numeric_arg, text_arg};
use super::entry::{Call, Entry};
use crate::context::PG_CATALOG;
use crate::datum::{Encoding, Numeric, Type, Value};
use crate::error::{Result, SqlError, SqlState};

/// The PostgreSQL version whose dialect and catalog are emulated.
const SERVER_VERSION: &str = "15.0";
fn version(_: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::text(format!("PostgreSQL {SERVER_VERSION} (Rockpool {})", env!("CARGO_PKG_VERSION"))))
}

fn name_value(text: impl AsRef<str>) -> Result<Value> {
    Ok(Value::text(text))
}

fn current_schema(_: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(visible_schemas(call).next().map_or(Value::Null, Value::text))
}

/// Returns the schemas in the search path that exist.
fn visible_schemas<'a>(call: &'a Call<'_>) -> impl Iterator<Item = &'a str> {
    let path = call.context.search_path.iter().map(|name| if name == "$user" { call.context.user } else { name });
    path.filter(|name| call.context.catalog.schema_oid(name).is_some())
}

fn current_schemas(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let listed = call.context.search_path.iter().any(|name| name == PG_CATALOG);
    let implicit = (bool_arg(&a[0]) && !listed).then_some(PG_CATALOG);
    let schemas = implicit.into_iter().chain(visible_schemas(call));
    Ok(Value::array(Type::Name, schemas.map(Value::text).collect()))
}

fn temporary_schema(_: &[Value], call: &Call<'_>) -> Result<Value> {
    let name = call.context.settings.temporary_schema();
    Ok(Value::Oid(name.and_then(|name| call.context.catalog.schema_oid(&name)).unwrap_or(0)))
}

fn is_other_temporary_schema(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let name = call.context.catalog.schema_name(int_arg(&a[0]) as u32).filter(|name| name.starts_with("pg_temp_"));
    Ok(Value::Bool(name.is_some() && name != call.context.settings.temporary_schema()))
}

fn role_name(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let oid = int_arg(&a[0]) as u32;
    let roles = |store| call.context.catalog.try_roles(store).map(|all| all.into_iter().find(|role| role.oid == oid));
    // Look among the roles that are known without the store first, and read the roles table only if that fails.
    let found = match roles(None)? {
        None => roles(call.context.store)?,
        known => known,
    };
    name_value(found.map_or_else(|| format!("unknown (OID={oid})"), |role| role.name))
}

fn format_type(a: &[Value], call: &Call<'_>) -> Result<Value> {
    if a[0].is_null() {
        return Ok(Value::Null);
    }
    let typmod = if a[1].is_null() { -1 } else { int_arg(&a[1]) as i32 };
    let oid = int_arg(&a[0]) as u32;
    name_value(match Type::from_oid(oid, typmod) {
        Some(ty) if a[1].is_null() => ty.name_without_modifier(),
        Some(ty) => ty.to_string(),
        None if oid == 0 => "-".to_string(),
        None => call.context.catalog.user_type_name(oid).unwrap_or_else(|| "???".to_string()),
    })
}

fn type_is_visible(a: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(Value::Bool(call.context.catalog.user_type_is_visible(int_arg(&a[0]) as u32).unwrap_or(true)))
}

fn table_is_visible(a: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(call.context.catalog.relation_is_visible(int_arg(&a[0]) as u32).map_or(Value::Null, Value::Bool))
}

fn always_true(_: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Bool(true))
}

fn always_false(_: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Bool(false))
}

fn shobj_description(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let comment = call.context.catalog.database_comment(int_arg(&a[0]) as u32).flatten();
    Ok(comment.filter(|_| text_arg(&a[1]) == "pg_database").map_or(Value::Null, Value::text))
}

fn always_null(_: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Null)
}

fn relation_is_updatable(a: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(Value::Int4(call.context.catalog.updatability(int_arg(&a[0]) as u32, None, a[1] == Value::Bool(true))))
}

pub(super) const UPDATABILITY_FUNCTIONS: &[Entry] =
    &[Entry::scalar("pg_column_is_updatable", "regclass int2 bool", "bool", column_is_updatable).stable()];

fn column_is_updatable(a: &[Value], call: &Call<'_>) -> Result<Value> {
    const UPDATE_AND_DELETE: i32 = 4 | 16;
    let bits = call.context.catalog.updatability(int_arg(&a[0]) as u32, a[1].as_i64(), a[2] == Value::Bool(true));
    Ok(Value::Bool(bits & UPDATE_AND_DELETE == UPDATE_AND_DELETE))
}

fn expression(a: &[Value], call: &Call<'_>) -> Result<Value> {
    text_or_null(call.context.catalog.expression(
        text_arg(&a[0]),
        int_arg(&a[1]) as u32,
        a.get(2).is_some_and(bool_arg),
    ))
}

/// Implements `pg_get_serial_sequence`, which returns the name of a column's sequence.
fn serial_sequence(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let catalog = call.context.catalog;
    let table = catalog.relation_oid(text_arg(&a[0])).ok_or_else(|| {
        SqlError::new(SqlState::UNDEFINED_TABLE, format!("relation \"{}\" does not exist", text_arg(&a[0])))
    })?;
    text_or_null(catalog.sequence_of(table, text_arg(&a[1]))?)
}

/// Implements `pg_get_viewdef`, given a view's name or OID.
fn view_definition(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let oid =
        match a[0].as_str() {
            Some(name) => call.context.catalog.relation_oid(name).ok_or_else(|| {
                SqlError::new(SqlState::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist"))
            })?,
            None => int_arg(&a[0]) as u32,
        };
    text_or_null(call.context.catalog.view_definition(oid))
}

/// Returns the error for recovery control functions, which work only on a standby.
fn not_in_recovery(_: &[Value], _: &Call<'_>) -> Result<Value> {
    Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "recovery is not in progress")
        .with_hint("Recovery control functions can only be executed during recovery."))
}

fn text_or_null(found: Option<String>) -> Result<Value> {
    Ok(found.map_or(Value::Null, Value::text))
}

fn index_definition(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let column = a.get(1).map_or(0, int_arg) as i32;
    let pretty = a.get(2).is_some_and(bool_arg);
    text_or_null(call.context.catalog.index_definition(int_arg(&a[0]) as u32, column, pretty))
}

/// Implements `obj_description`: returns an object's comment, if the object is in the named system catalog.
fn comment(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let catalog = call.context.catalog;
    let oid = int_arg(&a[0]) as u32;
    let routine_table = catalog.routine_text(oid, crate::context::RoutineText::SystemTable);
    let of = match catalog.schema_name(oid) {
        Some(_) => "pg_namespace",
        None if catalog.collation_name(oid).is_some() => "pg_collation",
        None if catalog.user_type_name(oid).is_some()
            && catalog.relation_kind(oid) != Some(crate::context::RelationKind::Table) =>
        {
            "pg_type"
        }
        None if catalog.function_name(oid).is_some() => routine_table.as_deref().unwrap_or("pg_proc"),
        None if catalog.routine_text(oid, crate::context::RoutineText::TriggerAction).is_some() => "pg_trigger",
        None => "pg_class",
    };
    if a.get(1).is_some_and(|named| text_arg(named) != of) {
        return Ok(Value::Null);
    }
    text_or_null(call.context.catalog.comment(int_arg(&a[0]) as u32, 0))
}

fn column_comment(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let column = u32::try_from(int_arg(&a[1])).ok().filter(|column| *column > 0);
    text_or_null(column.and_then(|column| call.context.catalog.comment(int_arg(&a[0]) as u32, column)))
}

fn constraint_definition(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let pretty = a.get(1).is_some_and(bool_arg);
    text_or_null(call.context.catalog.constraint_definition(int_arg(&a[0]) as u32, pretty))
}

fn relation_size(a: &[Value], rows: bool, indexes: bool, call: &Call<'_>) -> Result<Value> {
    let bytes = call.context.catalog.stored_bytes(int_arg(&a[0]) as u32, rows, indexes, call.context)?;
    Ok(bytes.map_or(Value::Null, Value::Int8))
}

fn function_arguments(a: &[Value], call: &Call<'_>) -> Result<Value> {
    text_or_null(call.context.catalog.function_arguments(int_arg(&a[0]) as u32))
}

fn function_result(a: &[Value], call: &Call<'_>) -> Result<Value> {
    text_or_null(call.context.catalog.function_result(int_arg(&a[0]) as u32))
}

fn to_regclass(a: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(call.context.catalog.relation_oid(text_arg(&a[0])).map_or(Value::Null, Value::Oid))
}

fn to_regtype(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let name = text_arg(&a[0]);
    let oid = Type::by_written_name(name).or_else(|| Type::by_name(name)).map(|ty| ty.oid());
    Ok(oid.or_else(|| call.context.catalog.user_type_oid(name)).map_or(Value::Null, Value::Oid))
}

fn to_regnamespace(a: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(call.context.catalog.schema_oid(text_arg(&a[0])).map_or(Value::Null, Value::Oid))
}

/// Implements `pg_size_pretty`. A unit is used only once the size reaches ten of that unit.
fn size_pretty(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let (mut size, limit) = (numeric_arg(&a[0]), 10 * 1024i64);
    if !matches!(size, Numeric::Finite { .. }) {
        return name_value(format!("{size} PB"));
    }
    if size.abs() < Numeric::from(limit) {
        return name_value(format!("{size} bytes"));
    }
    let quotient = |number: &Numeric, divisor: i64| {
        let divisor = Numeric::from(divisor);
        number.subtract(&number.remainder(&divisor)?)?.divide(&divisor)?.truncate(0)
    };
    // Counting in half units leaves the rounding to the last step.
    size = quotient(&size, 512)?;
    let mut unit = "kB";
    for larger in ["MB", "GB", "TB", "PB"] {
        if size.abs() >= Numeric::from(2 * limit - 1) {
            (size, unit) = (quotient(&size, 1024)?, larger);
        }
    }
    name_value(format!("{} {unit}", quotient(&size.add(&Numeric::from(i64::from(size.signum())))?, 2)?))
}

fn unrecognized_setting_error(setting: &str) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("unrecognized configuration parameter \"{setting}\""))
}

fn current_setting(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let setting = text_arg(&a[0]);
    let missing_ok = a.get(1).is_some_and(bool_arg);
    match call.context.settings.get(&setting.to_ascii_lowercase()) {
        Some(value) => name_value(value),
        None if missing_ok => Ok(Value::Null),
        None => Err(unrecognized_setting_error(setting)),
    }
}

fn set_config(a: &[Value], call: &Call<'_>) -> Result<Value> {
    if a[0].is_null() {
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "SET requires parameter name"));
    }
    let name = text_arg(&a[0]).to_ascii_lowercase();
    let default = a[1].is_null().then(|| call.context.settings.default_value(&name)).flatten();
    let value = a[1].as_str().or(default.as_deref()).unwrap_or("");
    call.context.catalog.authorize_setting(&name, value, call.context.store)?;
    name_value(call.context.settings.set(&name, value, bool_arg(&a[2]))?)
}

fn encoding_name(a: &[Value], _: &Call<'_>) -> Result<Value> {
    name_value(Encoding::by_number(int_arg(&a[0])).map_or("", Encoding::name))
}

fn encoding_number(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Int4(Encoding::by_name(text_arg(&a[0]))?.map_or(-1, Encoding::number)))
}

fn client_encoding(_: &[Value], call: &Call<'_>) -> Result<Value> {
    name_value(call.context.settings.get("client_encoding").as_deref().unwrap_or("UTF8"))
}

fn random_uuid(_: &[Value], call: &Call<'_>) -> Result<Value> {
    let mut bytes = [0; 16];
    call.context.random.fill(&mut bytes);
    Ok(Value::Uuid(uuid::Builder::from_random_bytes(bytes).into_uuid()))
}

fn transaction_id(_: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(Value::Int8(call.context.transaction_time))
}

fn start_time(_: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(Value::Timestamptz(call.context.transaction_time))
}

fn count_nulls(a: &[Value], wanted: bool) -> Result<Value> {
    let count = a.iter().filter(|value| value.is_null() == wanted).count();
    Ok(Value::Int4(count as i32))
}

pub(super) const FUNCTIONS: &[Entry] = &[
    Entry::scalar("version", "", "text", version).stable(),
    Entry::scalar("current_database", "", "name", |_, call| name_value(call.context.database)).stable(),
    Entry::scalar("current_catalog", "", "name", |_, call| name_value(call.context.database)).stable(),
    Entry::scalar("current_schema", "", "name", current_schema).stable(),
    Entry::scalar("current_schemas", "bool", "name[]", current_schemas).stable(),
    Entry::scalar("current_user", "", "name", |_, call| name_value(call.context.user)).stable(),
    Entry::scalar("current_role", "", "name", |_, call| name_value(call.context.user)).stable(),
    Entry::scalar("user", "", "name", |_, call| name_value(call.context.user)).stable(),
    Entry::scalar("session_user", "", "name", |_, call| name_value(call.context.session_user)).stable(),
    Entry::scalar("pg_backend_pid", "", "int4", |_, call| Ok(Value::Int4(call.context.backend_pid))).stable(),
    Entry::scalar("pg_get_userbyid", "oid", "name", role_name).stable(),
    Entry::scalar("format_type", "oid int4", "text", format_type).stable().non_strict(),
    Entry::scalar("pg_table_is_visible", "oid", "bool", table_is_visible).stable(),
    Entry::scalar("pg_type_is_visible", "oid", "bool", type_is_visible).stable(),
    Entry::scalar("pg_function_is_visible", "oid", "bool", super::routine::is_visible).stable(),
    Entry::scalar("pg_opclass_is_visible", "oid", "bool", always_true).stable(),
    Entry::scalar("pg_operator_is_visible", "oid", "bool", super::routine::is_visible).stable(),
    Entry::scalar("pg_collation_is_visible", "oid", "bool", always_true).stable(),
    Entry::scalar("pg_statistics_obj_is_visible", "oid", "bool", always_true).stable(),
    Entry::scalar("pg_get_expr", "pg_node_tree oid", "text", expression).stable(),
    Entry::scalar("pg_get_expr", "pg_node_tree oid bool", "text", expression).stable(),
    Entry::scalar("pg_get_indexdef", "oid", "text", index_definition).stable(),
    Entry::scalar("pg_get_indexdef", "oid int4 bool", "text", index_definition).stable(),
    Entry::scalar("pg_get_constraintdef", "oid", "text", constraint_definition).stable(),
    Entry::scalar("pg_get_constraintdef", "oid bool", "text", constraint_definition).stable(),
    Entry::scalar("pg_get_viewdef", "text", "text", view_definition).stable(),
    Entry::scalar("pg_get_viewdef", "text bool", "text", view_definition).stable(),
    Entry::scalar("pg_get_viewdef", "oid", "text", view_definition).stable(),
    Entry::scalar("pg_get_viewdef", "oid bool", "text", view_definition).stable(),
    Entry::scalar("pg_get_viewdef", "oid int4", "text", view_definition).stable(),
    Entry::scalar("pg_get_functiondef", "oid", "text", super::routine::definition).stable(),
    Entry::scalar("pg_get_triggerdef", "oid", "text", super::routine::trigger_definition).stable(),
    Entry::scalar("pg_get_triggerdef", "oid bool", "text", super::routine::trigger_definition).stable(),
    Entry::scalar("pg_get_ruledef", "oid", "text", always_null).stable(),
    Entry::scalar("pg_get_ruledef", "oid bool", "text", always_null).stable(),
    Entry::scalar("pg_get_partkeydef", "oid", "text", |a, call| {
        Ok(call.context.catalog.partition_key_definition(int_arg(&a[0]) as u32).map_or(Value::Null, Value::text))
    })
    .stable(),
    Entry::scalar("pg_get_statisticsobjdef_columns", "oid", "text", always_null).stable(),
    Entry::scalar("pg_get_serial_sequence", "text text", "text", serial_sequence).stable(),
    Entry::scalar("pg_get_function_result", "oid", "text", function_result).stable(),
    Entry::scalar("pg_get_function_arguments", "oid", "text", function_arguments).stable(),
    Entry::scalar("pg_get_function_identity_arguments", "oid", "text", super::routine::identity_arguments).stable(),
    Entry::scalar("pg_relation_is_publishable", "regclass", "bool", always_false).stable(),
    Entry::scalar("pg_relation_is_updatable", "regclass bool", "int4", relation_is_updatable).stable(),
    Entry::scalar("pg_is_in_recovery", "", "bool", always_false).stable(),
    Entry::scalar("pg_is_wal_replay_paused", "", "bool", not_in_recovery).stable(),
    Entry::scalar("pg_get_wal_replay_pause_state", "", "text", not_in_recovery).stable(),
    Entry::scalar("pg_last_xact_replay_timestamp", "", "timestamptz", always_null).stable(),
    Entry::scalar("pg_is_other_temp_schema", "oid", "bool", is_other_temporary_schema).stable(),
    Entry::scalar("pg_my_temp_schema", "", "oid", temporary_schema).stable(),
    Entry::scalar("obj_description", "oid name", "text", comment).stable(),
    Entry::scalar("obj_description", "oid", "text", comment).stable(),
    Entry::scalar("col_description", "oid int4", "text", column_comment).stable(),
    Entry::scalar("shobj_description", "oid name", "text", shobj_description).stable(),
    Entry::scalar("pg_relation_size", "regclass", "int8", |a, call| relation_size(a, true, false, call)).stable(),
    Entry::scalar("pg_table_size", "regclass", "int8", |a, call| relation_size(a, true, false, call)).stable(),
    Entry::scalar("pg_total_relation_size", "regclass", "int8", |a, call| relation_size(a, true, true, call)).stable(),
    Entry::scalar("pg_indexes_size", "regclass", "int8", |a, call| relation_size(a, false, true, call)).stable(),
    Entry::scalar("pg_database_size", "name", "int8", always_null).stable(),
    Entry::scalar("pg_database_size", "oid", "int8", always_null).stable(),
    Entry::scalar("pg_tablespace_size", "oid", "int8", always_null).stable(),
    Entry::scalar("pg_tablespace_location", "oid", "text", |_, _| name_value("")).stable(),
    Entry::scalar("pg_size_pretty", "int8", "text", size_pretty),
    Entry::scalar("pg_size_pretty", "numeric", "text", size_pretty),
    Entry::scalar("to_regclass", "text", "regclass", to_regclass).stable(),
    Entry::scalar("to_regtype", "text", "regtype", to_regtype).stable(),
    Entry::scalar("to_regnamespace", "text", "regnamespace", to_regnamespace).stable(),
    Entry::scalar("current_setting", "text", "text", current_setting).stable(),
    Entry::scalar("current_setting", "text bool", "text", current_setting).stable(),
    Entry::scalar("set_config", "text text bool", "text", set_config).volatile().non_strict(),
    Entry::scalar("pg_encoding_to_char", "int4", "name", encoding_name).stable(),
    Entry::scalar("pg_char_to_encoding", "name", "int4", encoding_number).stable(),
    Entry::scalar("pg_ts_config_is_visible", "oid", "bool", always_true).stable(),
    Entry::scalar("pg_ts_dict_is_visible", "oid", "bool", always_true).stable(),
    Entry::scalar("pg_conversion_is_visible", "oid", "bool", always_true).stable(),
    Entry::scalar("pg_client_encoding", "", "name", client_encoding).stable(),
    Entry::scalar("getdatabaseencoding", "", "name", |_, _| name_value("UTF8")).stable(),
    Entry::scalar("gen_random_uuid", "", "uuid", random_uuid).volatile(),
    Entry::scalar("uuid_generate_v4", "", "uuid", random_uuid).volatile(),
    Entry::scalar("txid_current", "", "int8", transaction_id).stable(),
    Entry::scalar("pg_postmaster_start_time", "", "timestamptz", start_time).stable(),
    Entry::scalar("pg_conf_load_time", "", "timestamptz", start_time).stable(),
    Entry::scalar("inet_server_addr", "", "text", always_null).stable(),
    Entry::scalar("inet_server_port", "", "int4", always_null).stable(),
    Entry::scalar("inet_client_addr", "", "text", always_null).stable(),
    Entry::scalar("inet_client_port", "", "int4", always_null).stable(),
    Entry::scalar("pg_stat_get_numscans", "oid", "int8", |_, _| Ok(Value::Int8(0))).stable(),
    Entry::scalar("num_nulls", "variadic any", "int4", |a, _| count_nulls(a, true)).non_strict(),
    Entry::scalar("num_nonnulls", "variadic any", "int4", |a, _| count_nulls(a, false)).non_strict(),
];
