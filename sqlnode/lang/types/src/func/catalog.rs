//! Functions that dump and administration tools call to describe the catalog.

use std::sync::Arc;

use super::arguments::{array_arg, int_arg, text_arg};
use super::entry::{Call, Entry, Rows};
use crate::acl::quote_role_name;
use crate::datum::{Record, Type, Value};
use crate::error::{Result, SqlError, SqlState};

/// Implements `acldefault`: the privileges that PUBLIC and the owner have on a new object of some kind.
fn default_privileges(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let kind = if let Value::CharByte(kind) = a[0] { char::from(kind) } else { '?' };
    let (public, own) = match kind {
        'c' => ("", ""),
        'r' => ("", "arwdDxt"),
        's' => ("", "rwU"),
        'n' => ("", "UC"),
        'd' => ("Tc", "CTc"),
        'f' => ("X", "X"),
        'l' | 'T' => ("U", "U"),
        'F' | 'S' => ("", "U"),
        't' => ("", "C"),
        'L' => ("", "rw"),
        'p' => ("", "sA"),
        _ => {
            let message = format!("unrecognized object type abbreviation: {kind}");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
    };
    let (oid, roles) = (int_arg(&a[1]), call.context.catalog.roles(call.context.store));
    let owner = roles.iter().find(|role| i64::from(role.oid) == oid);
    let owner = owner.map_or_else(|| oid.to_string(), |role| quote_role_name(&role.name));
    let grants = [("", public), (owner.as_str(), own)].into_iter().filter(|(_, rights)| !rights.is_empty());
    Ok(Value::array(Type::Text, grants.map(|(to, rights)| Value::text(format!("{to}={rights}/{owner}"))).collect()))
}

/// Returns the name and the value, if any, of each `name=value` in an array.
fn options(a: &[Value]) -> impl Iterator<Item = [Value; 2]> + use<> {
    array_arg(&a[0]).values.clone().into_iter().map(|option| match text_arg(&option).split_once('=') {
        Some((name, value)) => [Value::text(name), Value::text(value)],
        None => [option.clone(), Value::Null],
    })
}

fn options_to_table(a: &[Value], _: &Call<'_>) -> Result<Rows> {
    let names: Arc<[String]> = ["option_name".to_string(), "option_value".to_string()].into();
    Ok(Box::new(options(a).map(move |option| {
        let fields = option.map(|part| (Type::Text, part)).into();
        Ok(Value::Record(Arc::new(Record { fields, names: Some(names.clone()) })))
    })))
}

fn sequence_last_value(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let last = call.context.catalog.sequence_last_value(int_arg(&a[0]) as u32, call.context.store)?;
    Ok(last.map_or(Value::Null, Value::Int8))
}

fn always_null(_: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Value::Null)
}

pub(super) const VERSION_6_FUNCTIONS: &[Entry] = &[
    Entry::scalar("acldefault", "\"char\" oid", "text[]", default_privileges).stable(),
    Entry::set_returning("pg_options_to_table", "text[]", "record", options_to_table),
    Entry::set_returning("_pg_option_names", "text[]", "text", |a, _| {
        Ok(Box::new(options(a).map(|[name, _]| Ok(name))))
    }),
    Entry::set_returning("_pg_option_values", "text[]", "text", |a, _| Ok(Box::new(options(a).map(|[_, it]| Ok(it))))),
    Entry::scalar("pg_get_partition_constraintdef", "oid", "text", |a, call| {
        Ok(call.context.catalog.partition_constraint(int_arg(&a[0]) as u32).map_or(Value::Null, Value::text))
    })
    .stable(),
    Entry::scalar("pg_partition_root", "regclass", "regclass", |a, call| {
        Ok(call.context.catalog.partition_ancestors(int_arg(&a[0]) as u32).pop().map_or(Value::Null, Value::Oid))
    })
    .stable(),
    Entry::scalar("pg_sequence_last_value", "regclass", "int8", sequence_last_value).volatile(),
    // These describe objects and states that do not exist here.
    Entry::scalar("pg_get_function_sqlbody", "oid", "text", super::routine::standard_body).stable(),
    Entry::scalar("pg_get_function_arg_default", "oid int4", "text", super::routine::parameter_default).stable(),
    Entry::scalar("pg_get_statisticsobjdef", "oid", "text", always_null).stable(),
    Entry::scalar("pg_relation_filepath", "regclass", "text", always_null).stable(),
    Entry::scalar("pg_column_compression", "any", "text", always_null).stable(),
    Entry::scalar("pg_jit_available", "", "bool", |_, _| Ok(Value::Bool(false))).stable(),
    Entry::scalar("pg_trigger_depth", "", "int4", |_, call| {
        Ok(Value::Int4(call.context.catalog.trigger_depth() as i32))
    })
    .stable(),
    Entry::scalar("pg_opfamily_is_visible", "oid", "bool", |_, _| Ok(Value::Bool(true))).stable(),
];
