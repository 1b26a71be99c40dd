//! Value constructors and well-known OIDs for building system table rows.

use rockpool_types::{Type, Value};

/// The OID of `root`, which owns every object that has no recorded owner.
pub(super) const ROOT_ROLE_OID: u32 = 10;
/// The OID of `pg_class`.
pub(super) const PG_CLASS_OID: u32 = 1259;
pub(super) const PG_TYPE_OID: u32 = 1247;
pub(super) const PG_CONSTRAINT_OID: u32 = 2606;
/// The oid of `pg_namespace`.
pub(super) const PG_NAMESPACE_OID: u32 = 2615;
/// The OID of the extension that stands for the cluster's own tables. Below 16384, it counts as built in.
pub(super) const INTERNAL_EXTENSION_OID: u32 = 13_900;
/// The OID of the `heap` access method, reported for tables.
pub(super) const HEAP_AM_OID: u32 = 2;
/// The OID of the `btree` access method, reported for indexes.
pub(super) const BTREE_AM_OID: u32 = 403;
pub(super) const GIN_AM_OID: u32 = 2742;
pub(super) const PG_COLLATION_OID: u32 = 3456;
/// The OID of the `C` collation.
pub(super) const C_COLLATION_OID: u32 = 950;
/// The OID of the `pg_default` tablespace.
pub(super) const DEFAULT_TABLESPACE_OID: u32 = 1663;

pub(super) fn oid(value: u32) -> Value {
    Value::Oid(value)
}

pub(super) fn text(value: impl AsRef<str>) -> Value {
    Value::text(value)
}

pub(super) fn nullable_text(value: Option<impl AsRef<str>>) -> Value {
    value.map_or(Value::Null, Value::text)
}

pub(super) fn boolean(value: bool) -> Value {
    Value::Bool(value)
}

pub(super) fn int2(value: usize) -> Value {
    Value::Int2(i16::try_from(value).unwrap_or(i16::MAX))
}

pub(super) fn int4(value: i32) -> Value {
    Value::Int4(value)
}

pub(super) fn char(value: char) -> Value {
    Value::CharByte(value as u8)
}

/// Builds an `int2` array of 1-based column numbers.
pub(super) fn column_number_array(values: impl IntoIterator<Item = usize>) -> Value {
    Value::array(Type::Int2, values.into_iter().map(int2).collect())
}

/// Builds an `int2vector` or `oidvector` value.
pub(super) fn catalog_vector(element: Type, values: Vec<Value>) -> Value {
    Value::vector(element, values)
}

/// Returns the OID of a type's collation, or 0 if it has none.
pub(super) fn collation_oid(ty: &Type) -> u32 {
    match ty.without_domain() {
        Type::Name => C_COLLATION_OID,
        Type::Array(element) => collation_oid(element),
        ty if ty.is_text() && *ty != Type::Unknown => rockpool_catalog::DEFAULT_COLLATION_OID,
        _ => 0,
    }
}

/// Returns a type's `attalign` or `typalign`.
pub(super) fn alignment(ty: &Type) -> Value {
    char(match ty.length() {
        1 => 'c',
        2 => 's',
        8 | 16 => 'd',
        _ if ty.fields().is_some() => 'd',
        _ => 'i',
    })
}

/// Returns a type's `attstorage` or `typstorage`.
pub(super) fn storage_strategy(ty: &Type) -> Value {
    char(match ty.without_domain() {
        Type::Numeric(_) | Type::Inet | Type::Cidr => 'm',
        ty if ty.length() < 0 => 'x',
        _ => 'p',
    })
}
