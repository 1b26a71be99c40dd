//! SQL data types, with PostgreSQL's OIDs, names and type modifiers.
//!
//! A type includes its modifier (`numeric(10,2)`, `varchar(20)`), so equality compares it too. [`Type::base`] removes
//! it.

use std::fmt;
use std::sync::Arc;

use super::base::BASE_TYPES;
use super::derived::{DerivedType, RANGE_TYPES};
use super::names::name_parts;
use crate::context::PG_CATALOG;

/// A SQL data type, with its modifier if it has one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Type {
    /// A literal or parameter whose type is not yet known.
    Unknown,
    Bool,
    /// The single-byte `"char"` type of the system catalog.
    CharByte,
    /// SQL's `smallint`.
    Int2,
    /// SQL's `integer`.
    Int4,
    /// SQL's `bigint`.
    Int8,
    /// SQL's `real`.
    Float4,
    /// SQL's `double precision`.
    Float8,
    /// SQL's `numeric`, with an optional precision and scale.
    Numeric(Option<(u16, i16)>),
    Text,
    /// SQL's `varchar`, with an optional maximum length in characters.
    Varchar(Option<u32>),
    /// The blank-padded `char(n)`. Without a length it is `bpchar`, the type in which such values are compared.
    Char(Option<u32>),
    /// PostgreSQL's `name` type for identifiers, at most 63 bytes.
    Name,
    Bytea,
    Uuid,
    /// SQL's `timestamp with time zone`, with an optional number of fractional digits.
    Timestamptz(Option<u8>),
    /// SQL's `timestamp without time zone`, with an optional number of fractional digits.
    Timestamp(Option<u8>),
    Date,
    /// SQL's `time without time zone`, with an optional number of fractional digits.
    Time(Option<u8>),
    /// SQL's `interval`, with an optional number of fractional digits.
    /// Values above 6 also hold fields: read them with [`Type::fraction`] and [`Type::interval_fields`].
    Interval(Option<u8>),
    Jsonb,
    /// The `json` type, which keeps its text.
    Json,
    Oid,
    /// `regclass`: the oid of a relation.
    Regclass,
    /// `regtype`: the oid of a type.
    Regtype,
    /// `regproc`: the oid of a function.
    Regproc,
    /// `regprocedure`: the OID of a function, printed with its argument types.
    Regprocedure,
    /// `regnamespace`: the oid of a schema.
    Regnamespace,
    /// `int2vector`: a zero-based array of smallints, used in the system catalog.
    Int2vector,
    /// `oidvector`: a zero-based array of OIDs, used in the system catalog.
    Oidvector,
    /// `pg_node_tree`: an expression in the system catalog, stored here as SQL text.
    NodeTree,
    /// An array of this element type, with any number of dimensions.
    Array(Box<Type>),
    /// `record`: an anonymous row.
    Record,
    /// `void`: the result of a function called for its effect.
    Void,
    /// A host address, with the length of its network's prefix.
    Inet,
    /// A network address.
    Cidr,
    /// SQL's `time with time zone`, with an optional number of fractional digits.
    Timetz(Option<u8>),
    /// SQL's `bit(n)`. Without a length it is the type of literals and of the operators' results.
    Bit(Option<u32>),
    /// SQL's `bit varying`, with an optional maximum length.
    Varbit(Option<u32>),
    /// An enum, a domain, a composite type, a range or a multirange.
    Derived(Arc<DerivedType>),
    /// An SQL/JSON path.
    Jsonpath,
    /// A document prepared for text search.
    Tsvector,
    /// A text search query.
    Tsquery,
    /// `regconfig`: the OID of a text search configuration.
    Regconfig,
    /// `regdictionary`: the OID of a text search dictionary.
    Regdictionary,
}

/// PostgreSQL's type categories, which decide what is preferred when several conversions are possible.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TypeCategory {
    Array,
    Boolean,
    DateTime,
    /// Numeric types, including OIDs.
    Numeric,
    /// The pseudo-types `record` and `void`, and the types whose values are records.
    Pseudo,
    String,
    /// The `interval` type.
    Timespan,
    /// Types without a category of their own (uuid, bytea, jsonb).
    User,
    /// The type of untyped literals.
    Unknown,
    /// The catalog's internal types `"char"` and `pg_node_tree`.
    Internal,
    Network,
    BitString,
}

/// The catalog metadata of one built-in type.
struct TypeInfo {
    ty: Type,
    oid: u32,
    array_oid: u32,
    /// The name in `pg_type.typname`.
    internal: &'static str,
    /// The name that `format_type` prints.
    display: &'static str,
    /// The size in `pg_type.typlen`.
    length: i16,
    category: TypeCategory,
    preferred: bool,
}

macro_rules! rows {
    ($($ty:expr, $oid:literal, $array:literal, $internal:literal, $display:literal, $length:literal, $category:ident $preferred:literal;)*) => {
        &[$(TypeInfo {
            ty: $ty, oid: $oid, array_oid: $array, internal: $internal, display: $display, length: $length,
            category: TypeCategory::$category, preferred: $preferred,
        }),*]
    };
}

const BUILT_IN_TYPES: &[TypeInfo] = rows! {
    Type::Unknown,        705,  0,    "unknown",      "unknown",                     -2, Unknown  false;
    Type::Bool,           16,   1000, "bool",         "boolean",                      1, Boolean  true;
    Type::CharByte,       18,   1002, "char",         "\"char\"",                     1, Internal false;
    Type::Int2,           21,   1005, "int2",         "smallint",                     2, Numeric  false;
    Type::Int4,           23,   1007, "int4",         "integer",                      4, Numeric  false;
    Type::Int8,           20,   1016, "int8",         "bigint",                       8, Numeric  false;
    Type::Float4,         700,  1021, "float4",       "real",                         4, Numeric  false;
    Type::Float8,         701,  1022, "float8",       "double precision",             8, Numeric  true;
    Type::Numeric(None),  1700, 1231, "numeric",      "numeric",                     -1, Numeric  false;
    Type::Text,           25,   1009, "text",         "text",                        -1, String   true;
    Type::Varchar(None),  1043, 1015, "varchar",      "character varying",           -1, String   false;
    Type::Char(None),     1042, 1014, "bpchar",       "character",                   -1, String   false;
    Type::Name,           19,   1003, "name",         "name",                        64, String   false;
    Type::Bytea,          17,   1001, "bytea",        "bytea",                       -1, User     false;
    Type::Uuid,           2950, 2951, "uuid",         "uuid",                        16, User     false;
    Type::Timestamptz(None), 1184, 1185, "timestamptz",  "timestamp with time zone",     8, DateTime true;
    Type::Timestamp(None), 1114, 1115, "timestamp",    "timestamp without time zone",  8, DateTime false;
    Type::Date,           1082, 1182, "date",         "date",                         4, DateTime false;
    Type::Time(None),     1083, 1183, "time",         "time without time zone",       8, DateTime false;
    Type::Interval(None), 1186, 1187, "interval",     "interval",                    16, Timespan true;
    Type::Jsonb,          3802, 3807, "jsonb",        "jsonb",                       -1, User     false;
    Type::Json,           114,  199,  "json",         "json",                        -1, User     false;
    Type::Oid,            26,   1028, "oid",          "oid",                          4, Numeric  true;
    Type::Regclass,       2205, 2210, "regclass",     "regclass",                     4, Numeric  false;
    Type::Regtype,        2206, 2211, "regtype",      "regtype",                      4, Numeric  false;
    Type::Regproc,        24,   1008, "regproc",      "regproc",                      4, Numeric  false;
    Type::Regprocedure,   2202, 2207, "regprocedure", "regprocedure",                 4, Numeric  false;
    Type::Regnamespace,   4089, 4090, "regnamespace", "regnamespace",                 4, Numeric  false;
    Type::Int2vector,     22,   1006, "int2vector",   "int2vector",                  -1, Array    false;
    Type::Oidvector,      30,   1013, "oidvector",    "oidvector",                   -1, Array    false;
    Type::NodeTree,       194,  0,    "pg_node_tree", "pg_node_tree",                -1, Internal false;
    Type::Record,         2249, 2287, "record",       "record",                      -1, Pseudo   false;
    Type::Void,           2278, 0,    "void",         "void",                         4, Pseudo   false;
    Type::Inet,           869,  1041, "inet",         "inet",                        -1, Network  true;
    Type::Cidr,           650,  651,  "cidr",         "cidr",                        -1, Network  false;
    Type::Timetz(None),   1266, 1270, "timetz",       "time with time zone",         12, DateTime false;
    Type::Bit(None),      1560, 1561, "bit",          "bit",                         -1, BitString false;
    Type::Varbit(None),   1562, 1563, "varbit",       "bit varying",                 -1, BitString true;
    Type::Jsonpath,       4072, 4073, "jsonpath",     "jsonpath",                    -1, User     false;
    Type::Tsvector,       3614, 3643, "tsvector",     "tsvector",                    -1, User     false;
    Type::Tsquery,        3615, 3645, "tsquery",      "tsquery",                     -1, User     false;
    Type::Regconfig,      3734, 3735, "regconfig",    "regconfig",                    4, Numeric  false;
    Type::Regdictionary,  3769, 3770, "regdictionary", "regdictionary",                4, Numeric  false;
};

fn derived_built_ins() -> impl Iterator<Item = &'static Type> {
    RANGE_TYPES.iter().flatten().chain(BASE_TYPES.iter())
}

impl Type {
    /// Maximum `n` of `char(n)`. Limited because padding is added on output, outside memory accounting.
    pub const PADDED_CHARS_MAX: u32 = 8_192;
    /// Maximum length of a type name to parse. No valid name is longer, and each `[]` costs a level of recursion.
    const NAME_BYTES_MAX: usize = 256;

    /// Returns the array type of an element type. As in PostgreSQL, arrays do not nest, so an array type is returned
    /// unchanged.
    pub fn array_of(element: Type) -> Type {
        match element {
            Type::Array(_) => element,
            other => Type::Array(Box::new(other)),
        }
    }

    /// Returns the type without its modifier.
    pub fn base(&self) -> Type {
        match self {
            Type::Numeric(_) => Type::Numeric(None),
            Type::Varchar(_) => Type::Varchar(None),
            Type::Char(_) => Type::Char(None),
            Type::Timestamptz(_) => Type::Timestamptz(None),
            Type::Timestamp(_) => Type::Timestamp(None),
            Type::Time(_) => Type::Time(None),
            Type::Timetz(_) => Type::Timetz(None),
            Type::Bit(_) => Type::Bit(None),
            Type::Varbit(_) => Type::Varbit(None),
            Type::Interval(_) => Type::Interval(None),
            Type::Array(element) => Type::Array(Box::new(element.base())),
            other => other.clone(),
        }
    }

    /// Returns whether two types are equal apart from their modifiers.
    pub fn same_base(&self, other: &Type) -> bool {
        self.oid() == other.oid()
    }

    /// Returns all built-in types, including pseudo-types, without modifiers.
    pub fn all() -> impl Iterator<Item = Type> {
        BUILT_IN_TYPES.iter().map(|row| row.ty.clone()).chain(derived_built_ins().cloned())
    }

    /// Looks up a type by OID and modifier (-1 for none), as they appear in `pg_attribute` and the wire protocol.
    pub fn from_oid(oid: u32, typmod: i32) -> Option<Type> {
        let Some(row) = BUILT_IN_TYPES.iter().find(|row| row.oid == oid || (row.array_oid == oid && oid != 0)) else {
            let range = derived_built_ins().find(|ty| ty.oid() == oid || ty.array_oid() == oid)?.clone();
            return Some(if range.oid() == oid { range } else { Type::array_of(range) });
        };
        let element = row.ty.with_typmod(typmod);
        Some(if row.oid == oid { element } else { Type::array_of(element) })
    }

    /// Looks up a type by a name that may be quoted, qualified with `pg_catalog`, or suffixed with `[]`.
    pub fn by_written_name(text: &str) -> Option<Type> {
        let text = Some(text.trim()).filter(|text| text.len() <= Type::NAME_BYTES_MAX)?;
        if let Some(element) = text
            .strip_suffix(']')
            .and_then(|rest| rest.trim_end_matches(|c: char| c.is_ascii_digit()).strip_suffix('['))
        {
            return Type::by_written_name(element).map(Type::array_of);
        }
        let parts = name_parts(text)?;
        let (name, quoted) = match parts.as_slice() {
            [name] => name,
            [(schema, _), name] if schema == PG_CATALOG => name,
            _ => return None,
        };
        // A quoted name must be the catalog name (`int4`), not a SQL alias (`integer`).
        let internal = |name: &str| Type::all().find(|ty| ty.internal_name() == name);
        match quoted {
            true => internal(name).or_else(|| internal(name.strip_prefix('_')?).map(Type::array_of)),
            false => Type::by_name(name),
        }
    }

    /// Parses a type name such as `int`, `pg_catalog.int4`, `varchar(20)` or `text[]`.
    pub fn by_name(name: &str) -> Option<Type> {
        if name.trim().len() > Type::NAME_BYTES_MAX {
            return None;
        }
        let lower = name.trim().to_ascii_lowercase();
        let lower = lower.strip_prefix("pg_catalog.").unwrap_or(&lower);
        if let Some(element) = lower.strip_suffix("[]") {
            return Some(Type::array_of(Type::by_name(element)?));
        }
        if name.trim() == "\"char\"" {
            return Some(Type::CharByte);
        }
        // The modifiers need not come last: `time(3) with time zone`.
        let (before, (modifiers, after)) = match lower.split_once('(') {
            Some((before, rest)) => (before, rest.split_once(')')?),
            None => (lower, ("", "")),
        };
        let word = Vec::from_iter(before.split_whitespace().chain(after.split_whitespace())).join(" ");
        let (word, modifiers) = (word.as_str(), Vec::from_iter(modifiers.split_terminator(',').map(str::trim)));
        let base = match word {
            "int" => Type::Int4,
            "decimal" | "dec" => Type::Numeric(None),
            "float" => Type::Float8,
            "char varying" => Type::Varchar(None),
            _ if let Some(fields) = word.strip_prefix("interval ") => return Type::interval_with_fields(fields, None),
            _ if let Some(ty) = derived_built_ins().find(|ty| matches!(ty, Type::Derived(it) if it.name == word)) => {
                ty.clone()
            }
            "char" => Type::Char(Some(1)),
            "character" if modifiers.is_empty() => Type::Char(Some(1)),
            _ => {
                if let Some(element) = word.strip_prefix('_') {
                    return Some(Type::array_of(Type::by_name(element)?));
                }
                let row = BUILT_IN_TYPES.iter().find(|row| row.internal == word || row.display == word)?;
                row.ty.clone()
            }
        };
        let numbers: Vec<i32> = modifiers.iter().map(|text| text.parse().ok()).collect::<Option<_>>()?;
        Some(match (base, &numbers[..]) {
            (base, []) => base,
            (_, [1..=24]) if word == "float" => Type::Float4,
            (base, [25..=53]) if word == "float" => base,
            (Type::Numeric(_), [precision @ 1..=1000]) => Type::Numeric(Some((*precision as u16, 0))),
            (Type::Numeric(_), [precision @ 1..=1000, scale @ -1000..=1000]) => {
                Type::Numeric(Some((*precision as u16, *scale as i16)))
            }
            (Type::Varchar(_), [length @ 1..=10_485_760]) => Type::Varchar(Some(*length as u32)),
            (Type::Char(_), [length @ 1..=i32::MAX]) if *length as u32 <= Type::PADDED_CHARS_MAX => {
                Type::Char(Some(*length as u32))
            }
            (base @ (Type::Bit(_) | Type::Varbit(_)), [length @ 1..=83_886_080]) => base.with_typmod(*length),
            (base, [digits @ 0..=6]) => base.with_fraction(*digits as u8)?,
            _ => return None,
        })
    }

    /// Returns this time type with the given fractional-second precision, or `None` for types without seconds.
    pub fn with_fraction(&self, digits: u8) -> Option<Type> {
        let digits = Some(digits.min(6));
        Some(match self {
            Type::Timestamptz(_) => Type::Timestamptz(digits),
            Type::Timestamp(_) => Type::Timestamp(digits),
            Type::Time(_) => Type::Time(digits),
            Type::Timetz(_) => Type::Timetz(digits),
            Type::Interval(_) => Type::Interval(digits),
            _ => return None,
        })
    }

    /// Returns the fractional-second precision set by [`Type::with_fraction`].
    pub fn fraction(&self) -> Option<u8> {
        match self {
            Type::Timestamptz(digits) | Type::Timestamp(digits) | Type::Time(digits) | Type::Timetz(digits) => *digits,
            Type::Interval(modifier) => modifier.and_then(super::interval_fields::precision),
            _ => None,
        }
    }

    /// Returns the type's OID in `pg_type`.
    pub fn oid(&self) -> u32 {
        match self {
            Type::Array(element) => element.array_oid(),
            Type::Derived(derived) => derived.oid,
            other => other.info().oid,
        }
    }

    /// Returns the OID of the array type with this element type, or 0 if there is none.
    pub fn array_oid(&self) -> u32 {
        match self {
            Type::Array(_) => 0,
            Type::Derived(derived) => derived.array_oid,
            other => other.info().array_oid,
        }
    }

    /// Returns the type modifier in PostgreSQL's integer encoding, or -1 if there is none.
    pub fn typmod(&self) -> i32 {
        match self {
            Type::Numeric(Some((precision, scale))) => (i32::from(*precision) << 16 | (i32::from(*scale) & 0x7ff)) + 4,
            Type::Varchar(Some(length)) | Type::Char(Some(length)) => {
                i32::try_from(*length).unwrap_or(i32::MAX - 4) + 4
            }
            Type::Bit(Some(length)) | Type::Varbit(Some(length)) => i32::try_from(*length).unwrap_or(i32::MAX),
            Type::Interval(Some(modifier)) => super::interval_fields::to_typmod(*modifier),
            Type::Array(element) => element.typmod(),
            other => other.fraction().map_or(-1, i32::from),
        }
    }

    /// Returns this type with a modifier given in PostgreSQL's integer encoding.
    pub fn with_typmod(&self, typmod: i32) -> Type {
        if typmod < 0 {
            return self.base();
        }
        if let Type::Interval(_) = self {
            return super::interval_fields::from_typmod(typmod);
        }
        if let Some(ty) = self.with_fraction((typmod & 0xff) as u8) {
            return ty;
        }
        let bits = typmod - 4;
        if bits < 0 && !matches!(self, Type::Array(_) | Type::Bit(_) | Type::Varbit(_)) {
            return self.base();
        }
        match self {
            Type::Numeric(_) => {
                let scale = ((bits & 0x7ff) ^ 1024) - 1024;
                Type::Numeric(Some(((bits >> 16) as u16, scale as i16)))
            }
            Type::Varchar(_) => Type::Varchar(Some(bits as u32)),
            Type::Char(_) => Type::Char(Some(bits as u32)),
            Type::Bit(_) => Type::Bit(Some(typmod as u32)),
            Type::Varbit(_) => Type::Varbit(Some(typmod as u32)),
            Type::Array(element) => Type::array_of(element.with_typmod(typmod)),
            other => other.clone(),
        }
    }

    /// Returns the name in `pg_type.typname`, such as `int4` or `_text`.
    pub fn internal_name(&self) -> String {
        match self {
            Type::Array(element) => format!("_{}", element.internal_name()),
            Type::Derived(derived) => derived.name.clone(),
            other => other.info().internal.to_string(),
        }
    }

    /// Returns `pg_type.typlen`: the size in bytes, or -1 for variable-length types.
    pub fn length(&self) -> i16 {
        match self {
            Type::Array(_) => -1,
            Type::Derived(derived) => derived.length(),
            other => other.info().length,
        }
    }

    pub fn category(&self) -> TypeCategory {
        match self {
            Type::Array(_) => TypeCategory::Array,
            Type::Derived(derived) => derived.category(),
            other => other.info().category,
        }
    }

    /// True for the type preferred in its category.
    pub fn is_preferred(&self) -> bool {
        match self {
            Type::Array(_) | Type::Derived(_) => false,
            other => other.info().preferred,
        }
    }

    /// Returns the element type of an array, `int2vector` or `oidvector`.
    #[inline]
    pub fn element(&self) -> Option<&Type> {
        match self {
            Type::Array(element) => Some(element),
            Type::Int2vector => Some(&Type::Int2),
            Type::Oidvector => Some(&Type::Oid),
            _ => None,
        }
    }

    /// True for types whose values are [`Value::Text`](super::Value::Text).
    #[inline]
    pub fn is_text(&self) -> bool {
        matches!(self, Type::Text | Type::Varchar(_) | Type::Char(_) | Type::Name | Type::Unknown)
    }

    /// True for types whose values are [`Value::Bytea`](super::Value::Bytea).
    #[inline]
    pub(crate) fn is_bytes(&self) -> bool {
        matches!(self, Type::Bytea | Type::Inet | Type::Cidr | Type::Timetz(_) | Type::Bit(_) | Type::Varbit(_))
            || matches!(self, Type::Jsonpath | Type::Tsvector | Type::Tsquery)
            || self.base_type().is_some()
    }

    /// Returns whether nodes below cluster version 6 lack this type, so that nothing stored may use it.
    pub fn needs_version_6(&self) -> bool {
        let ty = self.element().unwrap_or(self);
        matches!(ty, Type::Inet | Type::Cidr | Type::Timetz(_) | Type::Bit(_) | Type::Varbit(_))
    }

    /// Like [`needs_version_6`](Self::needs_version_6), for cluster version 7.
    pub fn needs_version_7(&self) -> bool {
        let ty = self.element().unwrap_or(self);
        matches!(ty, Type::Jsonpath | Type::Tsvector | Type::Tsquery | Type::Regconfig | Type::Regdictionary)
            || ty.interval_fields().is_some()
            || ty.kind().is_some()
    }

    /// Returns the type's name when no modifier is known. `character` and `bit` then do not mean a length of one.
    pub(crate) fn name_without_modifier(&self) -> String {
        match self {
            Type::Array(element) => format!("{}[]", element.name_without_modifier()),
            Type::Derived(derived) => derived.to_string(),
            other => other.info().display.to_owned(),
        }
    }

    /// True for types whose values are [`Value::Oid`](super::Value::Oid).
    #[inline]
    pub fn is_oid(&self) -> bool {
        matches!(
            self,
            Type::Oid | Type::Regclass | Type::Regtype | Type::Regproc | Type::Regprocedure | Type::Regnamespace
        ) || matches!(self, Type::Regconfig | Type::Regdictionary)
    }

    fn info(&self) -> &'static TypeInfo {
        let base = self.base();
        BUILT_IN_TYPES.iter().find(|row| row.ty == base).unwrap_or(&BUILT_IN_TYPES[0])
    }
}

/// Formats the type as `format_type` does: `numeric(10,2)`, `character varying(20)[]`.
impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Type::Numeric(Some((precision, scale))) => write!(f, "numeric({precision},{scale})"),
            Type::Varchar(Some(length)) => write!(f, "character varying({length})"),
            Type::Char(Some(length)) => write!(f, "character({length})"),
            Type::Char(None) => f.write_str("bpchar"),
            Type::Bit(None) => f.write_str("\"bit\""),
            Type::Bit(Some(length)) | Type::Varbit(Some(length)) => write!(f, "{}({length})", self.info().display),
            Type::Array(element) => write!(f, "{element}[]"),
            Type::Derived(derived) => write!(f, "{derived}"),
            Type::Interval(_) => {
                let fields = self.interval_fields().map(|fields| format!(" {fields}")).unwrap_or_default();
                write!(f, "interval{fields}{}", self.fraction().map(|digits| format!("({digits})")).unwrap_or_default())
            }
            other => match (other.info().display, other.fraction()) {
                // The precision follows the first word: `timestamp(3) with time zone`.
                (display, Some(digits)) => match display.split_once(' ') {
                    Some((word, rest)) => write!(f, "{word}({digits}) {rest}"),
                    None => write!(f, "{display}({digits})"),
                },
                (display, None) => f.write_str(display),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_are_found_by_oid_and_name() {
        for ty in Type::all() {
            assert_eq!(Type::from_oid(ty.oid(), ty.typmod()).as_ref(), Some(&ty), "{ty}");
            let name = if ty == Type::CharByte { "\"char\"".to_string() } else { ty.internal_name() };
            assert_eq!(Type::by_name(&name).map(|ty| ty.base()), Some(ty.clone()), "{ty}");
        }
        let number = Type::Numeric(Some((10, 2)));
        assert_eq!(Type::from_oid(1700, number.typmod()), Some(number));
        for ty in [
            "timestamptz(0)",
            "timestamp(3)",
            "time(6)",
            "interval(2)",
            "timestamptz(4)[]",
            "varchar(1)[]",
            "bit(1)",
            "varbit(3)[]",
            "timetz(2)",
        ] {
            let ty = Type::by_name(ty).unwrap();
            assert_eq!(Type::from_oid(ty.oid(), ty.typmod()), Some(ty.clone()), "{ty}");
        }
        assert_eq!(Type::Timestamptz(Some(3)).to_string(), "timestamp(3) with time zone");
        assert_eq!(Type::Interval(Some(0)).to_string(), "interval(0)");
        assert_eq!(Type::by_name("character varying(20)[]").unwrap().to_string(), "character varying(20)[]");
        assert_eq!(Type::from_oid(1007, -1), Some(Type::array_of(Type::Int4)));
        assert_eq!(Type::by_name("nothing"), None);
    }
}
