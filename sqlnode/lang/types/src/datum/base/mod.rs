//! The built-in types that [`Type`] has no variant for. Their values are [`Value::Bytea`] and sort by those bytes.

pub(crate) mod mac_address;
pub(crate) mod money;
pub(crate) mod point;
pub(crate) mod role;

use std::sync::LazyLock;

use super::text::invalid_input_error;
use super::{CastContext, Type, TypeCategory, TypeKind, Value, cast, find_cast};
use crate::context::{EvalContext, PG_CATALOG, TextContext};
use crate::error::Result;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BaseType {
    Macaddr,
    Macaddr8,
    Money,
    PgLsn,
    Point,
    Regrole,
}

/// The types in the order of [`BaseType`]'s variants.
pub(super) static BASE_TYPES: LazyLock<[Type; 6]> = LazyLock::new(|| {
    let types = [
        (BaseType::Macaddr, "macaddr", (829, 1040)),
        (BaseType::Macaddr8, "macaddr8", (774, 775)),
        (BaseType::Money, "money", (790, 791)),
        (BaseType::PgLsn, "pg_lsn", (3220, 3221)),
        (BaseType::Point, "point", (600, 1017)),
        (BaseType::Regrole, "regrole", (4096, 4097)),
    ];
    types.map(|(base, name, oids)| Type::derive(oids, PG_CATALOG, name, TypeKind::Base(base)))
});

impl Type {
    #[inline]
    pub fn base_type(&self) -> Option<BaseType> {
        match self.kind()? {
            TypeKind::Base(base) => Some(*base),
            _ => None,
        }
    }
}

fn bytes_of(value: &Value) -> &[u8] {
    if let Value::Bytea(bytes) = value { bytes } else { &[] }
}

/// Returns the first eight bytes of a value as a number.
pub(crate) fn first_word(value: &Value) -> u64 {
    bytes_of(value).first_chunk().map_or(0, |word| u64::from_be_bytes(*word))
}

fn parse_log_position(text: &str) -> Option<Value> {
    let half =
        |digits: &str| u32::from_str_radix(digits, 16).ok().filter(|_| digits.len() <= 8 && !digits.starts_with('+'));
    let (high, low) = text.split_once('/')?;
    Some(Value::bytes([half(high)?, half(low)?].map(u32::to_be_bytes).concat()))
}

impl BaseType {
    pub fn ty(self) -> &'static Type {
        &BASE_TYPES[self as usize]
    }

    /// Returns the size of the binary format.
    pub(super) fn length(self) -> i16 {
        match self {
            BaseType::Regrole => 4,
            BaseType::Macaddr => 6,
            BaseType::Macaddr8 | BaseType::Money | BaseType::PgLsn => 8,
            BaseType::Point => 16,
        }
    }

    pub(super) fn category(self) -> TypeCategory {
        match self {
            BaseType::Money => TypeCategory::Numeric,
            // The text of these depends on the session, so the planner must not fold their casts.
            BaseType::Point | BaseType::Regrole => TypeCategory::Pseudo,
            _ => TypeCategory::User,
        }
    }

    pub(super) fn parse(self, text: &str, context: &TextContext<'_>) -> Result<Value> {
        let value = match self {
            BaseType::Macaddr => mac_address::parse_short(text.trim_ascii())?,
            BaseType::Macaddr8 => mac_address::parse_long(text.trim_ascii()),
            BaseType::Money => money::parse(text)?,
            BaseType::PgLsn => parse_log_position(text),
            BaseType::Point => point::parse(text.trim_ascii(), context)?,
            BaseType::Regrole => Some(role::find(text, context.catalog, None)?),
        };
        value.ok_or_else(|| invalid_input_error(self.ty(), text))
    }

    pub(super) fn print(self, value: &Value, context: &TextContext<'_>) -> String {
        match self {
            BaseType::Macaddr | BaseType::Macaddr8 => {
                Vec::from_iter(bytes_of(value).chunks(1).map(hex::encode)).join(":")
            }
            BaseType::Money => money::print(money::cents(value)),
            BaseType::PgLsn => format!("{:X}/{:X}", first_word(value) >> 32, first_word(value) as u32),
            BaseType::Point => point::print(value, context),
            BaseType::Regrole => role::print(value),
        }
    }

    pub(super) fn write_binary(self, value: &Value, out: &mut Vec<u8>) {
        match self {
            BaseType::Money => out.extend(money::cents(value).to_be_bytes()),
            _ => out.extend(bytes_of(value).iter().take(self.length() as usize)),
        }
    }

    pub(super) fn read_binary(self, bytes: &[u8], context: &TextContext<'_>) -> Result<Value> {
        let value = Value::bytes(bytes);
        match self {
            BaseType::Macaddr8 if bytes.len() == 6 => Ok(mac_address::widen(bytes)),
            _ if bytes.len() != self.length() as usize => Err(super::binary::malformed_binary_error(self.ty())),
            BaseType::Money => Ok(money::from_cents(first_word(&value) as i64)),
            BaseType::Regrole => self.parse(&role::oid(&value).to_string(), context),
            _ => Ok(value),
        }
    }
}

/// Like [`find_cast`], for two different types that are not text.
pub(super) fn find_base_cast(from: &Type, to: &Type) -> Option<CastContext> {
    use BaseType::{Macaddr, Macaddr8, Money, Regrole};
    let is_number = |ty: &Type| matches!(ty, Type::Int2 | Type::Int4 | Type::Int8 | Type::Oid);
    match (from.base_type(), to.base_type()) {
        (Some(Macaddr), Some(Macaddr8)) | (Some(Macaddr8), Some(Macaddr)) => Some(CastContext::Implicit),
        (_, Some(Money)) if matches!(from, Type::Int4 | Type::Int8 | Type::Numeric(_)) => Some(CastContext::Assignment),
        (Some(Money), _) if matches!(to, Type::Numeric(_)) => Some(CastContext::Assignment),
        (_, Some(Regrole)) if is_number(from) => Some(CastContext::Implicit),
        (Some(Regrole), _) if is_number(to) => find_cast(&Type::Oid, to),
        _ => None,
    }
}

/// Applies a cast that [`find_base_cast`] has found.
pub(super) fn cast_base(value: &Value, from: &Type, to: &Type, context: &EvalContext<'_>) -> Result<Value> {
    let convert = |value: &Value, from: &Type, to: &Type| cast(value, from, to, CastContext::Explicit, context);
    match (from.base_type(), to.base_type()) {
        (_, Some(BaseType::Macaddr)) => mac_address::narrow(bytes_of(value)),
        (_, Some(BaseType::Macaddr8)) => Ok(mac_address::widen(bytes_of(value))),
        (_, Some(BaseType::Money)) => money::from_number(value),
        (Some(BaseType::Money), _) => convert(&money::to_numeric(value), &Type::Numeric(None), to),
        (Some(_), _) => convert(&Value::Oid(role::oid(value)), &Type::Oid, to),
        (None, _) => role::find(
            &convert(value, from, &Type::Oid)?.as_i64().unwrap_or_default().to_string(),
            context.catalog,
            context.store,
        ),
    }
}
