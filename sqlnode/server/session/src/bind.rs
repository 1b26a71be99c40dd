//! The protocol's Bind message: decodes parameter values for a prepared statement.

use std::sync::Arc;

use rockpool_sql::{SqlError, SqlState, Type, Value, row_bytes};
use rockpool_types::NoCatalog;

use crate::block::TransactionBlock;
use crate::format::{Format, decode};
use crate::frontend::Bind;
use crate::portal::{Portal, PortalState, PreparedStatement};

/// Estimated memory per array element or JSON item.
const PER_ELEMENT_MEMORY_BYTES: usize = 48;

/// Creates a portal after checking the message against the statement, which returns `columns` columns.
pub(crate) fn bind_portal(
    bind: &Bind,
    statement: &Arc<PreparedStatement>,
    columns: usize,
    block: &TransactionBlock,
) -> Result<Portal, SqlError> {
    let types = statement.params();
    if types.len() != bind.params.len() {
        let message = format!(
            "bind message supplies {} parameters, but prepared statement \"{}\" requires {}",
            bind.params.len(),
            bind.statement,
            types.len()
        );
        return Err(SqlError::new(SqlState::PROTOCOL_VIOLATION, message));
    }
    let formats = expand_formats(&bind.param_formats, types.len(), "parameter")?;
    let given = bind.params.iter().zip(types).zip(&formats);
    let ahead =
        given.map(|((bytes, ty), format)| bytes.as_ref().map_or(0, |bytes| estimate_decode_bytes(bytes, ty, *format)));
    let ahead: usize = ahead.sum();
    let limits = &block.session_info().limits;
    let mut memory = limits.memory.hold(ahead + bind.portal.len())?;
    let mut params = Vec::with_capacity(types.len());
    if !types.is_empty() {
        let names = statement.prepared.as_ref().map(|prepared| prepared.names(block.session_info()));
        // Decoding needs the catalog, because a parameter of a type such as `regclass` may be an object's name.
        let context = match &names {
            Some(names) => block.text_context(&**names),
            None => block.text_context(&NoCatalog),
        };
        let mut read = 0;
        for (index, (bytes, ty)) in bind.params.iter().zip(types).enumerate() {
            params.push(match bytes {
                None => Value::Null,
                Some(bytes) if ty.user_defined().is_some() => {
                    rockpool_sql::undecoded_param(bytes, formats[index] == Format::Binary)
                }
                Some(bytes) => {
                    limits.enforce(ahead, || decode(bytes, ty, formats[index], &context)).map_err(|error| {
                        let detail = format!("parameter ${} of type {ty}", index + 1);
                        if error.detail.is_some() { error } else { error.with_detail(detail) }
                    })?
                }
            });
            // Update the memory reservation after each parameter: a decoded number can be far larger than its wire
            // form.
            read += row_bytes(&params[index..]);
            memory.resize(memory.bytes().max(read))?;
        }
    }
    memory.resize(row_bytes(&params) + bind.portal.len())?;
    let formats = expand_formats(&bind.result_formats, columns, "result column")?;
    Ok(Portal { statement: Arc::clone(statement), params, formats, state: PortalState::Ready, _memory: memory })
}

/// Estimates the peak memory needed to decode a parameter. An array or JSON document can have one item per two bytes.
fn estimate_decode_bytes(bytes: &[u8], ty: &Type, format: Format) -> usize {
    let begins_item = |byte: &&u8| matches!(**byte, b',' | b':' | b'[' | b'{');
    let items = match (ty.without_domain(), format) {
        // Each element of a binary array has a four-byte length prefix.
        (Type::Array(_) | Type::Derived(_), Format::Binary) => bytes.len() / 4,
        (Type::Array(_) | Type::Derived(_) | Type::Json | Type::Jsonb, _) => bytes.iter().filter(begins_item).count(),
        _ => 0,
    };
    2 * bytes.len() + PER_ELEMENT_MEMORY_BYTES * items
}

/// Expands format codes to `count` formats. No codes means text, and a single code applies to all.
fn expand_formats(codes: &[i16], count: usize, what: &str) -> Result<Vec<Format>, SqlError> {
    let formats = codes.iter().map(|code| Format::from_code(*code)).collect::<Result<Vec<_>, _>>()?;
    match formats[..] {
        [] => Ok(vec![Format::Text; count]),
        [one] => Ok(vec![one; count]),
        _ if formats.len() == count => Ok(formats),
        _ => Err(SqlError::new(
            SqlState::PROTOCOL_VIOLATION,
            format!("bind message has {} {what} formats but {count} {what}s", formats.len()),
        )),
    }
}
