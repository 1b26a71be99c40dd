//! Type casts: which exist, the contexts that allow them, and their evaluation.
//!
//! The rules follow `pg_cast`. Numbers widen implicitly and narrow on assignment. Any type converts to text on
//! assignment, but text converts to other types only explicitly. An untyped literal converts implicitly to any type, by
//! parsing its text.

use std::sync::Arc;

use super::calendar::{DAY_MICROS, Zone, check_timestamp_range, is_finite};
use super::derived_cast::{cast_derived, find_derived_cast};
use super::network::Network;
use super::text::{fit_text_to_length, out_of_range, round_fractional_seconds, truncate_name};
use super::zoned_time::ZonedTime;
use super::{Array, BaseType, Json, Numeric, Type, TypeCategory, Value, bits, decode_text, encode_text};
use crate::context::EvalContext;
use crate::error::{Result, SqlError, SqlState};

/// The context in which a cast occurs. Each variant allows all casts that the earlier ones allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CastContext {
    /// An automatic conversion in an expression.
    Implicit,
    /// A conversion when storing into a column.
    Assignment,
    /// A conversion requested with `CAST` or `::`.
    Explicit,
}

use CastContext::{Assignment, Explicit, Implicit};

/// Ranks the numeric types from narrow to wide. Each casts implicitly to those of higher rank.
fn numeric_type_rank(ty: &Type) -> Option<u8> {
    Some(match ty {
        Type::Int2 => 0,
        Type::Int4 => 1,
        Type::Int8 => 2,
        Type::Numeric(_) => 3,
        Type::Float4 => 4,
        Type::Float8 => 5,
        _ => return None,
    })
}

/// Returns the most restrictive context that allows a cast, or `None` if the cast does not exist.
pub fn find_cast(from: &Type, to: &Type) -> Option<CastContext> {
    if from.same_base(to) || *from == Type::Unknown {
        return Some(Implicit);
    }
    if let (Some(a), Some(b)) = (numeric_type_rank(from), numeric_type_rank(to)) {
        return Some(if a < b { Implicit } else { Assignment });
    }
    Some(match (from, to) {
        (Type::Derived(_), _) | (_, Type::Derived(_)) => return find_derived_cast(from, to),
        (Type::Array(a), Type::Array(b)) => return find_cast(a, b),
        (Type::Int2vector | Type::Oidvector, Type::Array(element)) => {
            return (from.element() == Some(element)).then_some(Implicit);
        }
        (_, Type::Unknown | Type::Void) | (Type::Void, _) => return None,
        (Type::Record, to) => return to.is_text().then_some(Assignment),
        (_, Type::Record) => return None,
        // Casts between string types.
        (Type::CharByte, Type::Text) => Implicit,
        (Type::Text | Type::Varchar(_) | Type::Char(_), Type::CharByte) => Assignment,
        (Type::Text | Type::Varchar(_) | Type::Char(_) | Type::Name, Type::Text | Type::Varchar(_) | Type::Char(_)) => {
            if *from == Type::Name && matches!(to, Type::Varchar(_) | Type::Char(_)) {
                Assignment
            } else {
                Implicit
            }
        }
        (Type::Text | Type::Varchar(_) | Type::Char(_), Type::Name) => Implicit,
        (Type::Text | Type::Varchar(_), Type::Regclass) => Implicit,
        (from, to) if to.is_text() && !from.is_text() => Assignment,
        (from, _) if from.is_text() => Explicit,
        // Casts to and from OID types.
        (Type::Regproc, Type::Regprocedure) | (Type::Regprocedure, Type::Regproc) => Implicit,
        (Type::Int2 | Type::Int4 | Type::Int8, to) if to.is_oid() => Implicit,
        (from, Type::Oid) if from.is_oid() => Implicit,
        (Type::Oid, to) if to.is_oid() => Implicit,
        (from, Type::Int4 | Type::Int8) if from.is_oid() => Assignment,
        // Casts between integer and boolean or `"char"`.
        (Type::Bool, Type::Int4) | (Type::Int4, Type::Bool) => Explicit,
        (Type::CharByte, Type::Int4) | (Type::Int4, Type::CharByte) => Explicit,
        // Casts between date and time types.
        (Type::Date, Type::Timestamp(_) | Type::Timestamptz(_)) | (Type::Timestamp(_), Type::Timestamptz(_)) => {
            Implicit
        }
        (Type::Time(_), Type::Interval(_)) => Implicit,
        (Type::Timestamptz(_) | Type::Timestamp(_), Type::Timestamp(_) | Type::Date | Type::Time(_)) => Assignment,
        (Type::Interval(_), Type::Time(_)) => Assignment,
        (Type::Time(_), Type::Timetz(_)) => Implicit,
        (Type::Timetz(_), Type::Time(_)) | (Type::Timestamptz(_), Type::Timetz(_)) => Assignment,
        // Casts of network addresses and bit strings.
        (Type::Cidr, Type::Inet) | (Type::Bit(_), Type::Varbit(_)) | (Type::Varbit(_), Type::Bit(_)) => Implicit,
        (Type::Inet, Type::Cidr) => Assignment,
        (Type::Int4 | Type::Int8, Type::Bit(_)) | (Type::Bit(_), Type::Int4 | Type::Int8) => Explicit,
        // Casts from JSON types.
        (Type::Json, Type::Jsonb) | (Type::Jsonb, Type::Json) => Assignment,
        (Type::Jsonb, Type::Bool) => Explicit,
        (Type::Jsonb, to) if numeric_type_rank(to).is_some() => Explicit,
        _ => return None,
    })
}

/// Returns whether a cast is allowed in the given context.
pub fn can_cast(from: &Type, to: &Type, context: CastContext) -> bool {
    find_cast(from, to).is_some_and(|least| least <= context)
}

/// Returns whether a cast is immutable, that is, independent of the time zone, formatting settings and catalog.
pub fn is_immutable_cast(from: &Type, to: &Type) -> bool {
    use Type::{Date, Interval, Record, Time, Timestamp, Timestamptz, Timetz};
    // PostgreSQL treats the text forms of arrays, records, dates, timestamps, intervals and `reg*` types as
    // session-dependent. Do the same, even where ours are not.
    let depends = |ty: &Type| {
        matches!(ty, Type::Array(_) | Date | Interval(_) | Record | Timestamp(_) | Timestamptz(_))
            || (ty.is_oid() && *ty != Type::Oid)
            || (ty.kind().is_some() && matches!(ty.base_type(), None | Some(BaseType::Regrole)))
    };
    match (from.without_domain(), to.without_domain()) {
        (from, to) if from.same_base(to) => true,
        (Type::Array(from), Type::Array(to)) => is_immutable_cast(from, to),
        (from, to) if from.is_text() => to.is_text() || !(depends(to) || matches!(to, Time(_) | Timetz(_))),
        (from, to) if to.is_text() => !depends(from),
        (Date | Timestamp(_), Timestamptz(_)) | (Timestamptz(_), Date | Timestamp(_) | Time(_)) => false,
        (Time(_) | Timestamptz(_), Timetz(_)) => false,
        (_, to) => to.base_type() != Some(BaseType::Regrole),
    }
}

pub(super) fn cast_error(from: &Type, to: &Type) -> SqlError {
    SqlError::new(SqlState::CANNOT_COERCE, format!("cannot cast type {from} to {to}"))
}

/// Casts a value. The binder has already checked that the cast is allowed ([`find_cast`]); `how` only decides whether
/// overlong text is truncated or rejected.
pub fn cast(value: &Value, from: &Type, to: &Type, how: CastContext, context: &EvalContext<'_>) -> Result<Value> {
    let text = context.text();
    Ok(match (value, to) {
        (Value::Null, _) => Value::Null,
        _ if from.kind().is_some() || to.kind().is_some() => cast_derived(value, from, to, how, context)?,
        // Casts that only change the type modifier.
        (Value::Text(content), Type::Varchar(Some(length)) | Type::Char(Some(length))) => {
            Value::Text(fit_text_to_length(content, *length, to, how == Explicit)?)
        }
        (Value::Text(content), Type::Char(None)) => Value::text(content.trim_end_matches(' ')),
        (Value::Text(content), Type::Name) => Value::text(truncate_name(content)),
        (Value::Text(_), Type::Text | Type::Varchar(None) | Type::Unknown) => value.clone(),
        // An explicit cast truncates text that is too long for `varchar(n)`, including array elements.
        (Value::Text(content), Type::Array(_)) if how == Explicit && to.base() != *to => {
            cast(&decode_text(content, &to.base(), &text)?, &to.base(), to, how, context)?
        }
        // Only the cast of an element has the store in which to look up a role.
        (Value::Text(content), Type::Array(element)) if element.base_type() == Some(BaseType::Regrole) => {
            let names = Type::array_of(Type::Text);
            cast(&decode_text(content, &names, &text)?, &names, to, how, context)?
        }
        (Value::Text(content), Type::Bit(_) | Type::Varbit(_)) => {
            bits::fit(bits::parse(content)?, to, how == Explicit)?
        }
        (Value::Text(content), _) => decode_text(content, to, &text)?,
        (Value::Array(_), Type::Int2vector | Type::Oidvector) => value.clone(),
        (Value::Array(array), Type::Array(element)) => {
            if array.element == **element {
                return Ok(value.clone());
            }
            let values = array.values.iter().map(|item| {
                rockpool_budget::checkpoint();
                cast(item, &array.element, element, how, context)
            });
            Value::Array(Arc::new(Array {
                element: (**element).clone(),
                dimensions: array.dimensions.clone(),
                values: values.collect::<Result<_>>()?,
            }))
        }
        (Value::Numeric(number), Type::Numeric(Some((precision, scale)))) => {
            Value::Numeric(number.fit(*precision, *scale)?)
        }
        (Value::Bool(value), to) if to.is_text() => {
            // A cast to text gives `true` or `false`, whereas output gives `t` or `f`.
            let word = Value::text(if *value { "true" } else { "false" });
            cast(&word, &Type::Text, to, how, context)?
        }
        (value, to) if to.is_text() => {
            // A cast of `inet` always shows the prefix length, as `cidr` does.
            let printed = Value::text(encode_text(value, if *from == Type::Inet { &Type::Cidr } else { from }, &text));
            cast(&printed, &Type::Text, to, how, context)?
        }
        (Value::Jsonb(json), to) if !matches!(to, Type::Jsonb | Type::Json) => {
            return cast_json(json, to, how, context);
        }
        (Value::Bytea(_), Type::Inet | Type::Jsonpath | Type::Tsvector | Type::Tsquery) => value.clone(),
        (Value::Bytea(_), Type::Cidr) => Network::of(value).without_host().to_value(),
        (Value::Bytea(_), Type::Bit(_) | Type::Varbit(_)) => bits::fit(bits::bits_of(value), to, how == Explicit)?,
        (Value::Bytea(_), Type::Int4) => {
            Value::Int4(bits::to_integer(value, 32).ok_or_else(|| out_of_range(to))? as i32)
        }
        (Value::Bytea(_), Type::Int8) => Value::Int8(bits::to_integer(value, 64).ok_or_else(|| out_of_range(to))?),
        (Value::Int4(_) | Value::Int8(_), Type::Bit(length)) => {
            bits::from_integer(value.as_i64().unwrap_or_default(), length.unwrap_or(1))?
        }
        (Value::Oid(oid), Type::Int8) => Value::Int8(i64::from(*oid)),
        (Value::Oid(oid), Type::Int4) => Value::Int4(*oid as i32),
        (Value::Oid(_), to) if to.is_oid() => value.clone(),
        (Value::Int2(_) | Value::Int4(_) | Value::Int8(_), to) if to.is_oid() => {
            let number = value.as_i64().unwrap_or_default();
            // In a cast to an OID, a negative smallint or integer wraps as in C. A negative bigint is an error.
            let wrapped = || i32::try_from(number).ok().filter(|_| !matches!(value, Value::Int8(_))).map(|v| v as u32);
            let oid = u32::try_from(number).ok().or_else(wrapped);
            Value::Oid(oid.ok_or_else(|| out_of_range(&Type::Oid))?)
        }
        (Value::Bool(value), Type::Int4) => Value::Int4(i32::from(*value)),
        (Value::Int4(value), Type::Bool) => Value::Bool(*value != 0),
        (Value::CharByte(byte), Type::Int4) => Value::Int4(i32::from(*byte as i8)),
        (Value::Int4(value), Type::CharByte) => {
            Value::CharByte(i8::try_from(*value).map_err(|_| out_of_range(&Type::CharByte))? as u8)
        }
        (value, to) if numeric_type_rank(to).is_some() && is_number(value) => cast_number(value, to)?,
        (value, to) => {
            round_fractional_seconds(cast_time(value, to, context)?.ok_or_else(|| cast_error(from, to))?, to)?
        }
    })
}

fn is_number(value: &Value) -> bool {
    use Value::{Float4, Float8, Int2, Int4, Int8, Numeric};
    matches!(value, Int2(_) | Int4(_) | Int8(_) | Float4(_) | Float8(_) | Numeric(_))
}

/// Rounds a number to the nearest integer. Ties go to even for floats, and away from zero for decimals.
fn to_integer(value: &Value) -> Option<i64> {
    let float = |value: f64| {
        let rounded = value.round_ties_even();
        (-9_223_372_036_854_775_808.0..9_223_372_036_854_775_808.0).contains(&rounded).then_some(rounded as i64)
    };
    match value {
        Value::Float4(value) => float(f64::from(*value)),
        Value::Float8(value) => float(*value),
        Value::Numeric(value) => value.to_i64(),
        other => other.as_i64(),
    }
}

fn to_float(value: &Value) -> f64 {
    match value {
        Value::Float4(value) => f64::from(*value),
        Value::Float8(value) => *value,
        Value::Numeric(value) => value.to_f64(),
        other => other.as_i64().unwrap_or_default() as f64,
    }
}

fn cast_number(value: &Value, to: &Type) -> Result<Value> {
    let overflow = || out_of_range(to);
    let integer = || {
        let what = match value {
            Value::Numeric(Numeric::NaN) => "NaN",
            Value::Numeric(Numeric::PositiveInfinity | Numeric::NegativeInfinity) => "infinity",
            _ => return to_integer(value).ok_or_else(overflow),
        };
        Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, format!("cannot convert {what} to {to}")))
    };
    Ok(match to {
        Type::Int2 => Value::Int2(integer()?.try_into().map_err(|_| overflow())?),
        Type::Int4 => Value::Int4(integer()?.try_into().map_err(|_| overflow())?),
        Type::Int8 => Value::Int8(integer()?),
        Type::Float4 => {
            let wide = to_float(value);
            let narrow = match value {
                Value::Numeric(number) => number.to_string().parse().unwrap_or(wide as f32),
                Value::Float4(value) => *value,
                _ => wide as f32,
            };
            let finite = wide.is_finite() || matches!(value, Value::Numeric(Numeric::Finite { .. }));
            if (narrow.is_infinite() && finite) || (narrow == 0.0 && wide != 0.0) {
                return Err(overflow());
            }
            Value::Float4(narrow)
        }
        Type::Float8 => {
            let wide = to_float(value);
            if (wide.is_infinite() || wide == 0.0)
                && matches!(value, Value::Numeric(number @ Numeric::Finite { .. }) if number.signum() != 0)
            {
                return Err(overflow());
            }
            Value::Float8(wide)
        }
        Type::Numeric(modifier) => {
            let number = match value {
                Value::Numeric(number) => number.clone(),
                Value::Float4(value) => Numeric::from_float(f64::from(*value), 6)?,
                Value::Float8(value) => Numeric::from_float(*value, 15)?,
                other => Numeric::from(other.as_i64().unwrap_or_default()),
            };
            Value::Numeric(match modifier {
                Some((precision, scale)) => number.fit(*precision, *scale)?,
                None => number,
            })
        }
        _ => return Err(cast_error(&Type::Numeric(None), to)),
    })
}

fn cast_json(json: &Json, to: &Type, how: CastContext, context: &EvalContext<'_>) -> Result<Value> {
    match json {
        Json::Number(number) if numeric_type_rank(to).is_some() => {
            cast(&Value::Numeric(number.clone()), &Type::Numeric(None), to, how, context)
        }
        Json::Bool(value) if *to == Type::Bool => Ok(Value::Bool(*value)),
        other => Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("cannot cast jsonb {} to type {to}", other.type_name()),
        )),
    }
}

fn cast_time(value: &Value, to: &Type, context: &EvalContext<'_>) -> Result<Option<Value>> {
    let zone = || Zone::session(context.time_zone);
    let date_to_micros = |days: i32| match days {
        i32::MAX => Ok(i64::MAX),
        i32::MIN => Ok(i64::MIN),
        days => i64::from(days)
            .checked_mul(DAY_MICROS)
            .and_then(|micros| check_timestamp_range(micros).ok())
            .ok_or_else(|| SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, "date out of range for timestamp")),
    };
    let to_date = |local: i64| match local {
        i64::MAX => i32::MAX,
        i64::MIN => i32::MIN,
        local => local.div_euclid(DAY_MICROS) as i32,
    };
    let finite = |moment: i64, f: &dyn Fn(i64) -> i64| if is_finite(moment) { f(moment) } else { moment };
    let local = |moment: i64| finite(moment, &|t| zone().to_local(t));
    Ok(Some(match (value, to) {
        (Value::Timestamptz(_), Type::Timestamptz(_))
        | (Value::Timestamp(_), Type::Timestamp(_))
        | (Value::Date(_), Type::Date)
        | (Value::Time(_), Type::Time(_))
        | (Value::Interval(_), Type::Interval(_))
        | (Value::Bool(_), Type::Bool)
        | (Value::CharByte(_), Type::CharByte)
        | (Value::Bytea(_), Type::Bytea | Type::Timetz(_))
        | (Value::Uuid(_), Type::Uuid)
        | (Value::Jsonb(_), Type::Jsonb | Type::Json)
        | (Value::Record(_), Type::Record) => value.clone(),
        (Value::Date(days), Type::Timestamp(_)) => Value::Timestamp(date_to_micros(*days)?),
        (Value::Date(days), Type::Timestamptz(_)) => {
            Value::Timestamptz(finite(date_to_micros(*days)?, &|t| zone().to_utc(t)))
        }
        (Value::Timestamp(t), Type::Timestamptz(_)) => Value::Timestamptz(finite(*t, &|t| zone().to_utc(t))),
        (Value::Timestamptz(t), Type::Timestamp(_)) => Value::Timestamp(local(*t)),
        (Value::Timestamptz(t), Type::Date) => Value::Date(to_date(local(*t))),
        (Value::Timestamp(t), Type::Date) => Value::Date(to_date(*t)),
        (Value::Timestamptz(t), Type::Time(_)) if is_finite(*t) => Value::Time(local(*t).rem_euclid(DAY_MICROS)),
        (Value::Timestamp(t), Type::Time(_)) if is_finite(*t) => Value::Time(t.rem_euclid(DAY_MICROS)),
        (Value::Timestamptz(t), Type::Timetz(_)) if is_finite(*t) => ZonedTime::at(*t, zone().offset_at(*t)).to_value(),
        (Value::Timestamptz(_) | Value::Timestamp(_), Type::Time(_) | Type::Timetz(_)) => Value::Null,
        (Value::Time(t), Type::Timetz(_)) => {
            let seconds_east = zone().offset_at_local(zone().local_midnight(context.transaction_time) + t);
            ZonedTime { micros: *t, seconds_east }.to_value()
        }
        (Value::Bytea(_), Type::Time(_)) => Value::Time(ZonedTime::of(value).micros),
        (Value::Time(t), Type::Interval(_)) => Value::Interval(super::Interval { months: 0, days: 0, micros: *t }),
        (Value::Interval(interval), Type::Time(_)) => Value::Time(interval.micros.rem_euclid(DAY_MICROS)),
        _ => return Ok(None),
    }))
}

/// Resolves the common type of several inputs, for UNION, CASE, COALESCE, VALUES and ARRAY.
///
/// `what` names the construct in the error.
pub fn common_type(types: &[Type], what: &str) -> Result<Type> {
    let mut known = types.iter().filter(|ty| **ty != Type::Unknown);
    let Some(first) = known.next() else { return Ok(Type::Text) };
    if known.clone().all(|ty| ty == first) {
        // Keep the type modifier only if all inputs share it. An untyped literal has none.
        let alike = types.iter().all(|ty| ty == first);
        return Ok(if alike { first.clone() } else { first.without_domain().base() });
    }
    let mut best = first.without_domain().base();
    for ty in known {
        let ty = ty.without_domain().base();
        if ty == best {
            continue;
        }
        if ty.category() != best.category() {
            let message = format!("{what} types {best} and {ty} cannot be matched");
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        let (forward, backward) = (can_cast(&best, &ty, Implicit), can_cast(&ty, &best, Implicit));
        // `char` and `name` give way to `text`, whose trailing spaces or length they would lose.
        if forward && !best.is_preferred() && (!backward || (ty.is_preferred() && best != Type::Varchar(None))) {
            best = ty;
        } else if !backward {
            let message = format!("{what} could not convert type {ty} to {best}");
            return Err(SqlError::new(SqlState::CANNOT_COERCE, message));
        }
    }
    debug_assert!(best.category() != TypeCategory::Unknown, "unknown types were filtered out");
    Ok(best)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::func::testing::with_context;

    fn cast_text(text: &str, from: &Type, to: &Type, how: CastContext) -> Result<String> {
        with_context(|context| {
            let value = decode_text(text, from, &context.text())?;
            Ok(encode_text(&cast(&value, from, to, how, context)?, to, &context.text()))
        })
    }

    #[test]
    fn allowed_casts_match_postgresql() {
        for (from, to, least) in [
            (Type::Int4, Type::Int8, Some(Implicit)),
            (Type::Int8, Type::Int4, Some(Assignment)),
            (Type::Int8, Type::Numeric(None), Some(Implicit)),
            (Type::Numeric(None), Type::Float8, Some(Implicit)),
            (Type::Float8, Type::Numeric(None), Some(Assignment)),
            (Type::Text, Type::Int4, Some(Explicit)),
            (Type::Int4, Type::Text, Some(Assignment)),
            (Type::Varchar(Some(3)), Type::Text, Some(Implicit)),
            (Type::Bool, Type::Int4, Some(Explicit)),
            (Type::Bool, Type::Int8, None),
            (Type::Date, Type::Timestamptz(None), Some(Implicit)),
            (Type::Uuid, Type::Int4, None),
            (Type::Unknown, Type::Uuid, Some(Implicit)),
            (Type::Oid, Type::Regclass, Some(Implicit)),
            (Type::array_of(Type::Int4), Type::array_of(Type::Text), Some(Assignment)),
        ] {
            assert_eq!(find_cast(&from, &to), least, "{from} to {to}");
        }
    }

    #[test]
    fn casts_values_between_types() {
        let number = Type::Numeric(None);
        assert_eq!(cast_text("2.5", &Type::Float8, &Type::Int4, Assignment).unwrap(), "2");
        assert_eq!(cast_text("2.5", &number, &Type::Int4, Assignment).unwrap(), "3");
        assert_eq!(cast_text("0.1", &Type::Float8, &number, Assignment).unwrap(), "0.1");
        assert_eq!(cast_text("t", &Type::Bool, &Type::Text, Assignment).unwrap(), "true");
        assert_eq!(cast_text("abc", &Type::Text, &Type::Varchar(Some(2)), Explicit).unwrap(), "ab");
        assert_eq!(
            cast_text("abc", &Type::Text, &Type::Varchar(Some(2)), Assignment).unwrap_err().state.as_str(),
            "22001"
        );
        assert_eq!(cast_text("3000000000", &Type::Int8, &Type::Int4, Assignment).unwrap_err().state.as_str(), "22003");
        assert_eq!(cast_text("x", &Type::Text, &Type::Int4, Explicit).unwrap_err().state.as_str(), "22P02");
        assert_eq!(
            cast_text("2024-01-02", &Type::Date, &Type::Timestamptz(None), Implicit).unwrap(),
            "2024-01-02 00:00:00+00"
        );
        assert_eq!(
            cast_text("{1,2}", &Type::array_of(Type::Int4), &Type::array_of(Type::Text), Explicit).unwrap(),
            "{1,2}"
        );
        assert_eq!(cast_text("12.5", &Type::Jsonb, &Type::Int4, Explicit).unwrap(), "13");
    }

    #[test]
    fn resolves_common_type() {
        let common = |types: &[Type]| common_type(types, "CASE").map(|ty| ty.to_string());
        assert_eq!(common(&[Type::Int4, Type::Unknown, Type::Int8]).unwrap(), "bigint");
        assert_eq!(common(&[Type::Int4, Type::Float8, Type::Numeric(None)]).unwrap(), "double precision");
        assert_eq!(common(&[Type::Unknown, Type::Unknown]).unwrap(), "text");
        assert_eq!(common(&[Type::Varchar(Some(3)), Type::Varchar(Some(3))]).unwrap(), "character varying(3)");
        assert_eq!(common(&[Type::Varchar(Some(3)), Type::Unknown]).unwrap(), "character varying");
        assert_eq!(common(&[Type::Numeric(Some((5, 2))), Type::Unknown]).unwrap(), "numeric");
        assert_eq!(common(&[Type::Bytea, Type::Uuid]).unwrap_err().state.as_str(), "42846");
        assert_eq!(common(&[Type::Name, Type::Text]).unwrap(), "text");
        assert_eq!(common(&[Type::Int4, Type::Text]).unwrap_err().state.as_str(), "42804");
    }
}
