//! What the key and row encodings share for values that are records: composite values, ranges and multiranges.

use std::sync::Arc;

use crate::datum::range::range_field_type;
use crate::datum::{Record, Type, TypeKind, Value};
use crate::error::{Result, SqlError};

/// Returns the fields without the NULLs at the end, so that adding a field to a type changes no stored value.
pub(super) fn stored_fields(record: &Record) -> impl Iterator<Item = &Value> {
    let count = record.iter().rposition(|(_, value)| !value.is_null()).map_or(0, |last| last + 1);
    record.iter().take(count).map(|(_, value)| value)
}

/// Decodes a record. `next` reads a field of the given type, or returns `None` after the last.
pub(super) fn decode_record(ty: &Type, mut next: impl FnMut(&Type) -> Result<Option<Value>>) -> Result<Value> {
    let mut fields = Vec::new();
    loop {
        let field = match ty.kind() {
            Some(TypeKind::Composite(composite)) => composite.types().get(fields.len()),
            Some(TypeKind::Range(subtype)) => range_field_type(subtype, fields.len()),
            Some(TypeKind::Multirange(range)) => Some(range),
            _ => None,
        };
        let Some(value) = next(field.unwrap_or(&Type::Void))? else { break };
        fields.push((field.ok_or_else(|| SqlError::corrupted("a stored value has too many fields"))?.clone(), value));
    }
    Ok(match ty.fields() {
        Some(composite) => composite.value(fields.into_iter().map(|(_, value)| value)),
        None => Value::Record(Arc::new(Record { fields, names: None })),
    })
}
