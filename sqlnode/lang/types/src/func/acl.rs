//! Functions on access control lists, whose entries are texts, and on row-level security.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::arguments::{array_arg, bool_arg, int_arg, text_arg};
use super::entry::{Call, Entry, Rows};
use super::privilege::{resolve_relation_arg, unrecognized_privilege_error};
use crate::acl::{AclItem, Privileges};
use crate::datum::{Record, Type, Value};
use crate::error::{Result, SqlError, SqlState};

/// Returns the grantor, grantee, keyword and grant option of each privilege in a list.
fn explode(list: &Value, call: &Call<'_>) -> Result<impl Iterator<Item = [Value; 4]> + use<>> {
    let roles = call.context.catalog.try_roles(call.context.store)?.into_iter().map(|role| (role.name, role.oid));
    let oids: BTreeMap<String, u32> = roles.chain([(AclItem::PUBLIC.to_owned(), 0)]).collect();
    let oid = |name: &str| {
        let missing = || SqlError::new(SqlState::UNDEFINED_OBJECT, format!("role \"{name}\" does not exist"));
        oids.get(name).copied().or_else(|| name.parse().ok()).ok_or_else(missing)
    };
    let mut items = Vec::new();
    for text in array_arg(list).values.iter().map(|item| item.as_str().unwrap_or_default()) {
        let invalid = || SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, format!("invalid ACL entry \"{text}\""));
        let item = AclItem::parse(text).ok_or_else(invalid)?;
        items.push((oid(&item.grantor)?, oid(&item.grantee)?, item.privileges));
    }
    Ok(items.into_iter().flat_map(|(from, to, privileges)| {
        privileges
            .names()
            .map(move |(name, option)| [Value::Oid(from), Value::Oid(to), Value::text(name), Value::Bool(option)])
    }))
}

fn exploded_records(a: &[Value], call: &Call<'_>) -> Result<Rows> {
    let names: Arc<[String]> = ["grantor", "grantee", "privilege_type", "is_grantable"].map(str::to_owned).into();
    Ok(Box::new(explode(&a[0], call)?.map(move |values| {
        let fields = [Type::Oid, Type::Oid, Type::Text, Type::Bool].into_iter().zip(values).collect();
        Ok(Value::Record(Arc::new(Record { fields, names: Some(names.clone()) })))
    })))
}

fn exploded_field<const AT: usize>(a: &[Value], call: &Call<'_>) -> Result<Rows> {
    Ok(Box::new(explode(&a[0], call)?.map(|values| Ok(values[AT].clone()))))
}

fn make_item(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let roles = call.context.catalog.try_roles(call.context.store)?;
    let name = |oid: i64| match roles.iter().find(|role| i64::from(role.oid) == oid) {
        Some(role) => role.name.clone(),
        None if oid == 0 => AclItem::PUBLIC.to_owned(),
        None => oid.to_string(),
    };
    let privilege =
        Privileges::by_name(text_arg(&a[2])).ok_or_else(|| unrecognized_privilege_error(text_arg(&a[2])))?;
    let privileges = if bool_arg(&a[3]) { privilege.with_options() } else { privilege };
    Ok(Value::text(AclItem { grantee: name(int_arg(&a[0])), grantor: name(int_arg(&a[1])), privileges }.to_string()))
}

fn row_security_active(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let table = resolve_relation_arg(&a[0], &call.types[0], call)?;
    Ok(Value::Bool(table.is_some_and(|(oid, _)| call.context.catalog.row_security_is_active(oid))))
}

pub(super) const VERSION_7_FUNCTIONS: &[Entry] = &[
    Entry::set_returning("aclexplode", "text[]", "record", exploded_records).stable(),
    Entry::set_returning("_pg_acl_grantors", "text[]", "oid", exploded_field::<0>).stable(),
    Entry::set_returning("_pg_acl_grantees", "text[]", "oid", exploded_field::<1>).stable(),
    Entry::set_returning("_pg_acl_privileges", "text[]", "text", exploded_field::<2>).stable(),
    Entry::set_returning("_pg_acl_options", "text[]", "bool", exploded_field::<3>).stable(),
    Entry::scalar("makeaclitem", "oid oid text bool", "text", make_item).stable(),
    Entry::scalar("row_security_active", "any", "bool", row_security_active).stable(),
];
