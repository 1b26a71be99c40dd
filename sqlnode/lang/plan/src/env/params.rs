//! Parameters of user-defined types, which are decoded only when the statement runs. Until then its transaction has
//! not read the catalog, and an enum may have gained a label since the statement was prepared.

use std::borrow::Cow;

use rockpool_catalog::Catalog;
use rockpool_catalog::session::SessionInfo;
use rockpool_types::{Result, Type, Value, decode_from_client};

use super::runtime::{Runtime, value_memory_bytes};

/// Wraps the bytes that a client sent for a parameter of a [user-defined](Type::user_defined) type.
pub fn undecoded_param(bytes: &[u8], binary: bool) -> Value {
    // No SQL value is an array of `void`.
    Value::array(Type::Void, vec![Value::bytes(bytes), Value::Bool(binary)])
}

pub fn decode_params<'p>(
    params: &'p [Value],
    types: &[Type],
    catalog: &Catalog,
    session: &SessionInfo,
) -> Result<Cow<'p, [Value]>> {
    let (mut decoded, mut runtime) = (Cow::Borrowed(params), None);
    for (at, (param, ty)) in params.iter().zip(types).enumerate() {
        if let Value::Array(wrapper) = param
            && let (Type::Void, [Value::Bytea(bytes), Value::Bool(binary)]) = (&wrapper.element, &wrapper.values[..])
        {
            let runtime = runtime.get_or_insert_with(|| Runtime::new(catalog, session, &[]));
            let value = decode_from_client(bytes, ty, *binary, &runtime.eval_context().text())?.bounded()?;
            runtime.charge_memory_bytes(value_memory_bytes(&value))?;
            decoded.to_mut()[at] = value;
        }
    }
    Ok(decoded)
}
