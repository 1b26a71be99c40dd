//! The rows of `pg_catalog` that describe user-defined types, row types and ranges.

use rockpool_catalog::session::Row;
use rockpool_catalog::{Catalog, Domain, StoredExpr, TypeDefinition};
use rockpool_types::{EvalContext, Result, Type, TypeKind, Value};

use super::TableDefinition;
use super::operators::{operator_class_oid, type_support_function_oid};
use super::relations::schema_oid;
use super::row::{alignment, boolean, char, collation_oid, int4, nullable_text, oid, storage_strategy, text};

pub(super) const ROWS: &[TableDefinition] = &[("pg_enum", pg_enum), ("pg_range", pg_range)];

fn pg_enum(catalog: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for entry in catalog.user_types() {
        if let TypeDefinition::Enum(labels) = &entry.definition {
            rows.extend(
                labels.iter().map(|it| vec![oid(it.id), oid(entry.id), Value::Float4(it.sort_order), text(&it.label)]),
            );
        }
    }
    Ok(rows)
}

fn pg_range(_: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |subtype: Type| {
        let [range, multirange] = subtype.range_types()?;
        let oids = [range.oid(), subtype.oid(), multirange.oid(), 0, operator_class_oid(&subtype, &Default::default())];
        let functions = ["canonical", "subdiff"].map(|name| type_support_function_oid(&format!("{range}_{name}")));
        Some(oids.into_iter().chain(functions).map(oid).collect())
    };
    Ok(Type::all().filter_map(row).collect())
}

/// Returns the user-defined types and row types, each with its owner.
pub(super) fn owned_types(catalog: &Catalog) -> impl Iterator<Item = (Type, &str)> {
    let entries = catalog.user_types().map(|entry| (entry.id, &entry.owner));
    let all = entries.chain(catalog.tables_and_views().map(|table| (table.id, &table.owner)));
    all.filter_map(|(id, owner)| Some((catalog.type_by_oid(id)?, owner.as_str())))
}

pub(super) fn default_text(domain: &Domain, context: &EvalContext<'_>) -> Value {
    nullable_text(
        domain.default.as_ref().and_then(|it| context.catalog.expression(it.to_pg_node_tree().as_str()?, 0, false)),
    )
}

// Positions in a row of `pg_type`.
const CATEGORY: usize = 7;
const FORMAT_FUNCTIONS: std::ops::Range<usize> = 15..19;

/// Returns the `pg_type` rows of these types and their arrays. A domain shares some columns with its `built_in` base.
pub(super) fn type_rows(catalog: &Catalog, built_in: &[Row], context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let function = |name: &str| oid(type_support_function_oid(name));
    let [of_array, of_enum, of_record, of_domain] = ["array", "enum", "record", "domain"]
        .map(|kind| ["in", "out", "recv", "send"].map(|it| function(&format!("{kind}_{it}"))));
    let (subscript, analyze) = (function("array_subscript_handler"), function("array_typanalyze"));
    let owner_oid = super::roles::owner_oids(context)?;
    let row = |ty: &Type, owner: &str| {
        let (base, domain) = (ty.without_domain(), catalog.domain(ty));
        let (kind, category, mut formats) = match base.kind() {
            Some(TypeKind::Enum(_)) => ('e', char('E'), of_enum.to_vec()),
            Some(TypeKind::Composite(_)) => ('c', char('C'), of_record.to_vec()),
            _ if base.element().is_some() => ('b', char('A'), of_array.to_vec()),
            _ => built_in
                .iter()
                .find(|row| row[0] == oid(base.oid()))
                .map(|row| ('b', row[CATEGORY].clone(), row[FORMAT_FUNCTIONS].to_vec()))?,
        };
        let kind = domain.map_or(kind, |_| 'd');
        if domain.is_some() {
            [formats[0], _, formats[2], _] = of_domain.clone();
        }
        let if_array = |value: &Value| ty.element().map_or(oid(0), |_| value.clone());
        let schema = schema_oid(catalog, &ty.user_defined()?.schema);
        let mut row = vec![oid(ty.oid()), text(ty.internal_name()), oid(schema), oid(owner_oid(owner))];
        row.extend([Value::Int2(ty.length()), boolean((1..=8).contains(&ty.length())), char(kind), category]);
        row.extend([boolean(false), boolean(true), char(','), oid(if kind == 'c' { ty.oid() } else { 0 })]);
        row.extend([if_array(&subscript), oid(ty.element().map_or(0, Type::oid)), oid(ty.array_oid())]);
        row.extend(formats);
        row.extend([oid(0), oid(0), if_array(&analyze), alignment(ty), storage_strategy(ty)]);
        row.extend([
            boolean(domain.is_some_and(|it| it.not_null)),
            oid(domain.map_or(0, |it| it.base.oid())),
            int4(domain.map_or(-1, |it| it.base.typmod())),
            int4(domain.is_some_and(|it| it.base.element().is_some()).into()),
            oid(collation_oid(ty)),
            domain.and_then(|it| it.default.as_ref()).map_or(Value::Null, StoredExpr::to_pg_node_tree),
            domain.map_or(Value::Null, |it| default_text(it, context)),
            Value::Null,
        ]);
        Some(row)
    };
    Ok(owned_types(catalog)
        .flat_map(|(ty, owner)| [row(&ty, owner), row(&Type::array_of(ty), owner)])
        .flatten()
        .collect())
}

/// Returns the `pg_constraint` rows of the domains.
pub(super) fn constraint_rows(catalog: &Catalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for entry in catalog.user_types() {
        for check in entry.as_domain().into_iter().flat_map(|domain| &domain.checks) {
            let mut row = vec![oid(check.id), text(&check.name), oid(schema_oid(catalog, &entry.schema)), char('c')];
            row.extend([false, false, check.valid].map(boolean));
            row.extend([0, entry.id, 0, 0, 0].map(oid));
            row.extend([char(' '), char(' '), char(' '), boolean(true), int4(0), boolean(false)]);
            row.extend(std::iter::repeat_n(Value::Null, 7).chain([check.condition.to_pg_node_tree()]));
            rows.push(row);
        }
    }
    rows
}
