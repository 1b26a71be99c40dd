//! System tables for the supported functions, operators, casts and operator classes, using PostgreSQL's OIDs.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use rockpool_catalog::session::Row;
use rockpool_catalog::{Catalog, INVERTED_CLASSES, IndexColumnOptions, InvertedClassInfo};
use rockpool_types::func::{FunctionKind, Signature, all_functions, operator_exists};
use rockpool_types::{EvalContext, Result, Type, TypeKind, Value};

use super::TableDefinition;
use super::data::{self, data_lines, split_fields};
use super::row::{BTREE_AM_OID, GIN_AM_OID, ROOT_ROLE_OID, boolean, catalog_vector, char, int2, oid, text};

pub(super) const ROWS: &[TableDefinition] = &[
    ("pg_proc", pg_proc),
    ("pg_aggregate", pg_aggregate),
    ("pg_operator", pg_operator),
    ("pg_cast", pg_cast),
    ("pg_opclass", pg_opclass),
    ("pg_opfamily", pg_opfamily),
];

pub(super) const PG_CATALOG_OID: u32 = 11;
/// The OID of `internal`, the language of built-in functions.
const INTERNAL_LANGUAGE_OID: u32 = 12;
/// The first OID for functions that PostgreSQL does not have.
const FIRST_CUSTOM_FUNCTION_OID: u32 = 14_000;

/// A function's entry in `pg_proc`.
pub(super) struct Procedure {
    oid: u32,
    pub(super) name: &'static str,
    kind: char,
    pub(super) set: bool,
    volatility: char,
    strict: bool,
    pub(super) variadic: u32,
    pub(super) result: u32,
    pub(super) arguments: Vec<u32>,
}

/// The OIDs of PostgreSQL's types by name, including unsupported types.
static TYPE_OIDS: LazyLock<BTreeMap<&'static str, u32>> = LazyLock::new(|| {
    data_lines(data::TYPES_DATA)
        .map(|line| {
            let [name, oid] = split_fields(line, ' ');
            (name, parse_oid_or_zero(oid))
        })
        .collect()
});

fn parse_oid_or_zero(digits: &str) -> u32 {
    digits.parse().unwrap_or(0)
}

/// Returns the OID of a type by its internal name, or 0 if it is unknown.
pub(super) fn type_oid(name: &str) -> u32 {
    match name.strip_prefix('_') {
        Some(element) => Type::by_name(name).map_or_else(
            || {
                data_lines(data::TYPES_DATA)
                    .map(|line| split_fields::<3>(line, ' '))
                    .find(|w| w[0] == element)
                    .map_or(0, |w| parse_oid_or_zero(w[2]))
            },
            |ty| ty.oid(),
        ),
        None => TYPE_OIDS.get(name).copied().unwrap_or(0),
    }
}

/// Returns the internal name of the type with this OID.
pub(super) fn type_name(oid: u32) -> Option<&'static str> {
    TYPE_OIDS.iter().find(|(_, other)| **other == oid).map(|(name, _)| *name)
}

fn first_char(word: &str) -> char {
    word.chars().next().unwrap_or(' ')
}

/// The functions listed in PostgreSQL's own `pg_proc` data.
static POSTGRES_PROCEDURES: LazyLock<Vec<Procedure>> = LazyLock::new(|| {
    let procedure = |line: &'static str| {
        let [oid, name, kind, set, volatility, strict, variadic, result, arguments] = split_fields(line, ' ');
        Procedure {
            oid: parse_oid_or_zero(oid),
            name,
            kind: first_char(kind),
            set: set == "t",
            volatility: first_char(volatility),
            strict: strict == "t",
            variadic: type_oid(variadic),
            result: type_oid(result),
            arguments: if arguments == "-" { vec![] } else { arguments.split(',').map(type_oid).collect() },
        }
    };
    data_lines(data::FUNCTIONS_DATA).map(procedure).collect()
});

/// All `pg_proc` entries: PostgreSQL's functions, followed by those that only Rockpool has.
static PROCEDURES: LazyLock<Vec<Procedure>> = LazyLock::new(|| {
    let own = |(at, signature): (usize, Signature)| {
        let arguments: Vec<u32> = signature.arguments.iter().map(|name| type_oid(name)).collect();
        let listed =
            POSTGRES_PROCEDURES.iter().any(|other| other.name == signature.name && other.arguments == arguments);
        (!listed).then(|| Procedure {
            oid: FIRST_CUSTOM_FUNCTION_OID + at as u32,
            name: signature.name,
            kind: if signature.kind == FunctionKind::Aggregate { 'a' } else { 'f' },
            set: signature.kind == FunctionKind::Set,
            volatility: signature.volatility,
            strict: signature.strict,
            variadic: if signature.variadic { arguments.last().copied().unwrap_or(0) } else { 0 },
            result: type_oid(&signature.result),
            arguments,
        })
    };
    let own: Vec<Procedure> = all_functions().enumerate().filter_map(own).collect();
    let copy = |other: &Procedure| Procedure { arguments: other.arguments.clone(), ..*other };
    POSTGRES_PROCEDURES.iter().map(copy).chain(own).collect()
});

/// Returns the name of the function with this OID, for printing `regproc`.
pub fn function_name(oid: u32) -> Option<&'static str> {
    PROCEDURES.iter().find(|procedure| procedure.oid == oid).map(|procedure| procedure.name)
}

/// Returns the OID of the function with this name, unless it is overloaded.
pub(super) fn unique_function_oid(name: &str) -> Option<u32> {
    let mut found = PROCEDURES.iter().filter(|procedure| procedure.name == name);
    let first = found.next()?;
    found.next().is_none().then_some(first.oid)
}

/// Returns the OID of the function with this name and these argument types.
pub(super) fn find_procedure_oid(name: &str, arguments: &[u32]) -> Option<u32> {
    let same = |procedure: &&Procedure| procedure.name == name && procedure.arguments == arguments;
    PROCEDURES.iter().find(same).map(|procedure| procedure.oid)
}

pub(super) fn procedure_by_oid(oid: u32) -> Option<&'static Procedure> {
    PROCEDURES.iter().find(|procedure| procedure.oid == oid)
}

/// Returns the OID of a type's support function, whose name is unique, or 0 if there is none.
pub(super) fn type_support_function_oid(name: &str) -> u32 {
    POSTGRES_PROCEDURES.iter().find(|procedure| procedure.name == name).map_or(0, |procedure| procedure.oid)
}

pub(super) fn any_function_oid(name: &str) -> u32 {
    PROCEDURES.iter().find(|procedure| procedure.name == name).map_or(0, |procedure| procedure.oid)
}

fn pg_proc(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |procedure: &Procedure| {
        let mut row = vec![
            oid(procedure.oid),
            text(procedure.name),
            oid(PG_CATALOG_OID),
            oid(ROOT_ROLE_OID),
            oid(INTERNAL_LANGUAGE_OID),
            Value::Float4(1.0),
            Value::Float4(if procedure.set { 1000.0 } else { 0.0 }),
            oid(procedure.variadic),
            oid(0),
            char(procedure.kind),
            boolean(false),
            boolean(false),
            boolean(procedure.strict),
            boolean(procedure.set),
            char(procedure.volatility),
            char('s'),
            int2(procedure.arguments.len()),
            int2(0),
            oid(procedure.result),
            catalog_vector(Type::Oid, procedure.arguments.iter().map(|id| oid(*id)).collect()),
        ];
        row.extend(std::iter::repeat_n(Value::Null, 5));
        row.push(text(procedure.name));
        row.extend(std::iter::repeat_n(Value::Null, 4));
        row
    };
    Ok(PROCEDURES.iter().map(row).chain(super::routines::pg_proc_rows(catalog, context)?).collect())
}

fn pg_aggregate(catalog: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |procedure: &Procedure| {
        let mut row = vec![oid(procedure.oid), char('n'), int2(0)];
        row.extend(std::iter::repeat_n(oid(0), 8));
        row.extend([boolean(false), boolean(false), char('r'), char('r'), oid(0), oid(procedure.result)]);
        row.extend([Value::Int4(0), oid(0), Value::Int4(0), Value::Null, Value::Null]);
        row
    };
    Ok(PROCEDURES
        .iter()
        .filter(|procedure| procedure.kind == 'a')
        .map(row)
        .chain(super::routines::pg_aggregate_rows(catalog))
        .collect())
}

fn pg_operator(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |line: &'static str| {
        let [id, name, kind, left, right, result, commutator, negator, function, merges, hashes] =
            split_fields(line, ' ');
        let is_known = |ty: &str| type_oid(ty) == 0 || ty.starts_with("any") || Type::by_name(ty).is_some();
        (operator_exists(name) && [left, right, result].into_iter().all(is_known)).then(|| {
            vec![
                oid(parse_oid_or_zero(id)),
                text(name),
                oid(PG_CATALOG_OID),
                oid(ROOT_ROLE_OID),
                char(first_char(kind)),
                boolean(merges == "t"),
                boolean(hashes == "t"),
                oid(type_oid(left)),
                oid(type_oid(right)),
                oid(type_oid(result)),
                oid(parse_oid_or_zero(commutator)),
                oid(parse_oid_or_zero(negator)),
                oid(parse_oid_or_zero(function)),
                oid(0),
                oid(0),
            ]
        })
    };
    Ok(data_lines(data::OPERATORS_DATA)
        .filter_map(row)
        .chain(super::routines::pg_operator_rows(catalog, context)?)
        .collect())
}

fn pg_cast(catalog: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |line: &'static str| {
        let [id, from, to, function, context, method] = split_fields(line, ' ');
        let both = Type::by_name(from).is_some() && Type::by_name(to).is_some();
        both.then(|| {
            let mut row = vec![
                oid(parse_oid_or_zero(id)),
                oid(type_oid(from)),
                oid(type_oid(to)),
                oid(parse_oid_or_zero(function)),
            ];
            row.extend([char(first_char(context)), char(first_char(method))]);
            row
        })
    };
    Ok(data_lines(data::CASTS_DATA).filter_map(row).chain(super::routines::pg_cast_rows(catalog)).collect())
}

/// An operator class of btree indexes.
pub struct OperatorClass {
    oid: u32,
    name: &'static str,
    family: u32,
    family_name: &'static str,
    ty: &'static str,
    /// True if this is the default class for its type.
    pub is_default: bool,
}

impl OperatorClass {
    /// Returns true if this class can index columns of the given type.
    pub fn accepts_type(&self, ty: &Type) -> bool {
        match (self.ty, ty.without_domain()) {
            ("anyenum", ty) => ty.enum_labels().is_some(),
            ("anyrange", ty) => matches!(ty.kind(), Some(TypeKind::Range(_))),
            ("anymultirange", ty) => matches!(ty.kind(), Some(TypeKind::Multirange(_))),
            ("record", ty) => ty.fields().is_some(),
            ("anyarray", ty) => ty.element().is_some(),
            ("text", ty) => matches!(ty, Type::Text | Type::Varchar(_)),
            (name, ty) => ty.internal_name() == name,
        }
    }
}

static BTREE_OPERATOR_CLASSES: LazyLock<Vec<OperatorClass>> = LazyLock::new(|| {
    let class = |line: &'static str| {
        let [oid, name, family, family_name, ty, is_default] = split_fields(line, ' ');
        let is_default = is_default == "t";
        OperatorClass {
            oid: parse_oid_or_zero(oid),
            name,
            family: parse_oid_or_zero(family),
            family_name,
            ty,
            is_default,
        }
    };
    data_lines(data::OPERATOR_CLASSES).map(class).collect()
});

pub fn operator_class(name: &str) -> Option<&'static OperatorClass> {
    BTREE_OPERATOR_CLASSES.iter().find(|class| class.name == name)
}

/// Returns the OID of an index column's operator class: the named one, or its type's default.
pub(super) fn operator_class_oid(ty: &Type, form: &IndexColumnOptions) -> u32 {
    if let Some(info) = InvertedClassInfo::of(form) {
        return info.oid;
    }
    let class = match &form.class {
        Some(name) => operator_class(name),
        None => BTREE_OPERATOR_CLASSES.iter().find(|class| class.is_default && class.accepts_type(ty)),
    };
    class.map_or(0, |class| class.oid)
}

fn pg_opclass(_: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |class: &OperatorClass| {
        let mut row =
            vec![oid(class.oid), oid(BTREE_AM_OID), text(class.name), oid(PG_CATALOG_OID), oid(ROOT_ROLE_OID)];
        row.extend([oid(class.family), oid(type_oid(class.ty)), boolean(class.is_default), oid(0)]);
        row
    };
    let inverted = INVERTED_CLASSES.iter().map(|info| {
        let mut row = vec![oid(info.oid), oid(GIN_AM_OID), text(info.name), oid(PG_CATALOG_OID), oid(ROOT_ROLE_OID)];
        row.extend([oid(info.family), oid(type_oid(info.type_name)), boolean(info.is_default()), oid(0)]);
        row
    });
    Ok(BTREE_OPERATOR_CLASSES.iter().map(row).chain(inverted).collect())
}

fn pg_opfamily(_: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let families: BTreeMap<u32, &str> =
        BTREE_OPERATOR_CLASSES.iter().map(|class| (class.family, class.family_name)).collect();
    let row =
        |(id, name): (u32, &str)| vec![oid(id), oid(BTREE_AM_OID), text(name), oid(PG_CATALOG_OID), oid(ROOT_ROLE_OID)];
    let inverted = INVERTED_CLASSES
        .iter()
        .map(|info| vec![oid(info.family), oid(GIN_AM_OID), text(info.name), oid(PG_CATALOG_OID), oid(ROOT_ROLE_OID)]);
    Ok(families.into_iter().map(row).chain(inverted).collect())
}
