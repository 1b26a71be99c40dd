//! Resolves SQL type names to types.

use rockpool_parser::name::name_parts;
use rockpool_types::interval::{FieldRange, parse_interval_within};
use rockpool_types::{BaseType, Interval, Result, SqlError, SqlState, Type};
use sqlparser::ast::{self, ArrayElemTypeDef, CharacterLength, DataType, ExactNumberInfo, TimezoneInfo};

/// Maximum precision of `numeric`, in digits.
const NUMERIC_PRECISION_MAX: u64 = 1_000;
/// Maximum `n` in `varchar(n)`.
const VARCHAR_LENGTH_MAX: u64 = 10_485_760;
/// Maximum `n` in `bit(n)`.
const BIT_LENGTH_MAX: u64 = 83_886_080;

fn bind_character_length(given: &Option<CharacterLength>, max: u64) -> Result<Option<u32>> {
    match given {
        None => Ok(None),
        Some(CharacterLength::IntegerLength { length, .. }) if (1..=max).contains(length) => Ok(Some(*length as u32)),
        Some(CharacterLength::IntegerLength { length, .. }) => {
            let message = format!("length of a character type must be between 1 and {max}, not {length}");
            Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
        }
        Some(CharacterLength::Max) => Err(SqlError::new(SqlState::SYNTAX_ERROR, "syntax error at or near \"max\"")),
    }
}

fn bind_bit_length(length: u64) -> Result<u32> {
    if !(1..=BIT_LENGTH_MAX).contains(&length) {
        let message = format!("length for type bit must be between 1 and {BIT_LENGTH_MAX}");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    Ok(length as u32)
}

fn bind_numeric_type(info: &ExactNumberInfo) -> Result<Type> {
    let (precision, scale) = match info {
        ExactNumberInfo::None => return Ok(Type::Numeric(None)),
        ExactNumberInfo::Precision(precision) => (*precision, 0),
        ExactNumberInfo::PrecisionAndScale(precision, scale) => (*precision, *scale),
    };
    if !(1..=NUMERIC_PRECISION_MAX).contains(&precision) {
        let message = format!("NUMERIC precision {precision} must be between 1 and {NUMERIC_PRECISION_MAX}");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    match i16::try_from(scale) {
        Ok(scale) if (-1_000..=1_000).contains(&scale) => Ok(Type::Numeric(Some((precision as u16, scale)))),
        _ => {
            let message = format!("NUMERIC scale {scale} must be between -1000 and 1000");
            Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
        }
    }
}

/// Applies a fractional-seconds precision to a time type. As in PostgreSQL, it is capped at six digits.
pub(super) fn with_fraction_digits(ty: Type, digits: Option<u64>) -> Result<Type> {
    Ok(match digits {
        None => ty,
        Some(digits) => ty.with_fraction(digits.min(6) as u8).unwrap_or(ty),
    })
}

/// Parses a literal such as `INTERVAL '...' DAY TO SECOND(3)` into its value and fractional-seconds precision.
pub(super) fn parse_qualified_interval(interval: &ast::Interval) -> Result<(Interval, Option<u64>)> {
    let name = |field: &Option<ast::DateTimeField>| field.as_ref().map(ToString::to_string).unwrap_or_default();
    let (first, last) = (name(&interval.leading_field), name(&interval.last_field));
    let seconds = interval.leading_field == Some(ast::DateTimeField::Second);
    let fields = FieldRange::named(&first, if last.is_empty() { &first } else { &last });
    let fields = fields.filter(|_| interval.leading_precision.is_none() || seconds).ok_or_else(|| {
        let message = format!("syntax error at or near \"{}\"", if last.is_empty() { &first } else { &last });
        SqlError::new(SqlState::SYNTAX_ERROR, message)
    })?;
    match interval.value.as_ref() {
        ast::Expr::Value(ast::ValueWithSpan { value: ast::Value::SingleQuotedString(text), .. }) => {
            let digits = if seconds { interval.leading_precision } else { interval.fractional_seconds_precision };
            Ok((parse_interval_within(text, fields)?, digits))
        }
        _ => Err(SqlError::new(SqlState::SYNTAX_ERROR, "interval value must be a string literal")),
    }
}

/// Resolves the parsed name of a built-in type.
pub fn bind_type(ty: &DataType) -> Result<Type> {
    Ok(match ty {
        DataType::Bool | DataType::Boolean => Type::Bool,
        DataType::SmallInt(None) | DataType::Int2(None) => Type::Int2,
        DataType::Int(None) | DataType::Integer(None) | DataType::Int4(None) => Type::Int4,
        DataType::BigInt(None) | DataType::Int8(None) => Type::Int8,
        DataType::Real | DataType::Float4 => Type::Float4,
        DataType::Float8 | DataType::DoublePrecision => Type::Float8,
        DataType::Double(ExactNumberInfo::None) | DataType::Float(ExactNumberInfo::None) => Type::Float8,
        DataType::Float(ExactNumberInfo::Precision(bits)) if (1..=24).contains(bits) => Type::Float4,
        DataType::Float(ExactNumberInfo::Precision(bits)) if (25..=53).contains(bits) => Type::Float8,
        DataType::Float(ExactNumberInfo::Precision(_)) => {
            let message = "precision for type float must be between 1 and 53 bits";
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        DataType::Numeric(info) | DataType::Decimal(info) | DataType::Dec(info) => bind_numeric_type(info)?,
        DataType::Text => Type::Text,
        DataType::Varchar(given) | DataType::CharacterVarying(given) | DataType::CharVarying(given) => {
            Type::Varchar(bind_character_length(given, VARCHAR_LENGTH_MAX)?)
        }
        DataType::Char(given) | DataType::Character(given) => {
            Type::Char(Some(bind_character_length(given, Type::PADDED_CHARS_MAX.into())?.unwrap_or(1)))
        }
        DataType::Bytea => Type::Bytea,
        DataType::Uuid => Type::Uuid,
        DataType::Timestamp(digits, TimezoneInfo::WithTimeZone | TimezoneInfo::Tz) => {
            with_fraction_digits(Type::Timestamptz(None), *digits)?
        }
        DataType::Timestamp(digits, _) => with_fraction_digits(Type::Timestamp(None), *digits)?,
        DataType::Date => Type::Date,
        DataType::Time(digits, TimezoneInfo::None | TimezoneInfo::WithoutTimeZone) => {
            with_fraction_digits(Type::Time(None), *digits)?
        }
        DataType::Time(digits, _) => with_fraction_digits(Type::Timetz(None), *digits)?,
        DataType::Bit(length) => Type::Bit(Some(bind_bit_length(length.unwrap_or(1))?)),
        DataType::BitVarying(length) | DataType::VarBit(length) => {
            Type::Varbit(length.map(bind_bit_length).transpose()?)
        }
        DataType::Interval { fields: None, precision } => with_fraction_digits(Type::Interval(None), *precision)?,
        DataType::Interval { fields: Some(fields), precision } => {
            Type::interval_with_fields(&fields.to_string(), precision.map(|digits| digits.min(6) as u8)).ok_or_else(
                || SqlError::new(SqlState::SYNTAX_ERROR, "only the seconds of an interval have a precision"),
            )?
        }
        DataType::JSON => Type::Json,
        DataType::JSONB => Type::Jsonb,
        DataType::TsVector => Type::Tsvector,
        DataType::TsQuery => Type::Tsquery,
        DataType::GeometricType(ast::GeometricTypeKind::Point) => BaseType::Point.ty().clone(),
        DataType::Regclass => Type::Regclass,
        DataType::Array(
            ArrayElemTypeDef::SquareBracket(element, _)
            | ArrayElemTypeDef::Qualified(element, _)
            | ArrayElemTypeDef::AngleBracket(element),
        ) => Type::array_of(bind_type(element)?),
        DataType::Custom(name, modifiers) => bind_custom_type(&name_parts(name)?, modifiers)?,
        other => return Err(unknown_type_error(&other.to_string().to_lowercase())),
    })
}

/// Resolves the pseudo-types that a cast may name, but a column may not.
pub(super) fn cast_only_type(written: &DataType) -> Option<Type> {
    let DataType::Custom(name, modifiers) = written else { return None };
    Type::by_name(&name_parts(name).ok()?.join("."))
        .filter(|ty| modifiers.is_empty() && matches!(ty, Type::Record | Type::Void))
}

fn unknown_type_error(name: &str) -> SqlError {
    const UNSUPPORTED: &str = "box cid circle line lseg path pg_snapshot polygon regcollation regoper regoperator tid \
        txid_snapshot xid xid8 xml";
    if UNSUPPORTED.split(' ').any(|known| known == name) {
        return SqlError::unsupported(format!("the type {name}"));
    }
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("type \"{name}\" does not exist"))
}

fn bind_custom_type(parts: &[String], modifiers: &[String]) -> Result<Type> {
    let name = match parts {
        [name] => name,
        [schema, name] if schema == rockpool_types::PG_CATALOG => name,
        _ => return Err(unknown_type_error(&parts.join("."))),
    };
    if !modifiers.is_empty() {
        return with_modifiers(&bind_custom_type(parts, &[])?, modifiers);
    }
    Ok(match name.as_str() {
        "name" => Type::Name,
        "oid" => Type::Oid,
        "regtype" => Type::Regtype,
        "regproc" => Type::Regproc,
        "regnamespace" => Type::Regnamespace,
        "timestamptz" => Type::Timestamptz(None),
        "bpchar" => Type::Char(None),
        "char" => Type::CharByte,
        "nchar" => Type::Char(Some(1)),
        "string" => return Err(unknown_type_error(name)),
        other => match other.strip_prefix('_') {
            Some(element) => Type::array_of(by_internal_name(element)?),
            None => by_internal_name(other)?,
        },
    })
}

/// Applies modifiers to a type that is written with its name in the catalog, as in `pg_catalog.numeric(4, 1)`.
fn with_modifiers(ty: &Type, modifiers: &[String]) -> Result<Type> {
    if ty.with_typmod(5) == ty.base() {
        return Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            format!("type modifier is not allowed for type \"{}\"", ty.internal_name()),
        ));
    }
    Type::by_name(&format!("{}({})", ty.internal_name(), modifiers.join(",")))
        .ok_or_else(|| SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid modifier for type {ty}")))
}

fn by_internal_name(name: &str) -> Result<Type> {
    Type::all()
        .find(|ty| ty.internal_name() == name && !matches!(ty, Type::Unknown | Type::Void | Type::Record))
        .ok_or_else(|| unknown_type_error(name))
}
