//! The `information_schema` views on domains and composite types.

use rockpool_catalog::session::Row;
use rockpool_catalog::{Catalog, Domain, UserType};
use rockpool_types::{EvalContext, Result, Type, Value};

use super::TableDefinition;
use super::information_schema::{TypeDescription, listed_tables, nulls, type_name_columns, yes_or_no};
use super::row::{int4, text};
use super::user_types::default_text;

pub(super) const TABLE_DEFINITIONS: &[TableDefinition] = &[
    ("domains", domains),
    ("domain_constraints", domain_constraints),
    ("domain_udt_usage", domain_udt_usage),
    ("column_domain_usage", |catalog, context| Ok(column_usage(catalog, context, |ty| ty.is_domain().then_some(ty)))),
    ("column_udt_usage", |catalog, context| Ok(column_usage(catalog, context, |ty| Some(ty.without_domain())))),
    ("user_defined_types", user_defined_types),
    ("attributes", attributes),
];

fn name_columns(entry: &UserType, context: &EvalContext<'_>) -> Row {
    vec![text(context.database), text(&entry.schema), text(&entry.name)]
}

fn all_domains(catalog: &Catalog) -> impl Iterator<Item = (&UserType, &Domain)> {
    catalog.user_types().filter_map(|entry| Some((entry, entry.as_domain()?)))
}

/// Returns the columns from `data_type` to `interval_precision`.
fn type_columns(ty: &Type) -> impl Iterator<Item = Value> {
    let TypeDescription { name_and_lengths, precisions } = TypeDescription::of(ty);
    name_and_lengths.into_iter().chain(nulls(6)).chain(precisions).chain(nulls(2))
}

fn domains(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |(entry, domain): (&UserType, &Domain)| {
        let mut row = name_columns(entry, context);
        row.extend(type_columns(&domain.base).chain([default_text(domain, context)]));
        if domain.base.element().is_some() {
            // This view alone gives an array's type in place of `ARRAY`.
            row[3] = domain
                .base
                .user_defined()
                .map_or_else(|| text(domain.base.base().to_string()), |_| text("USER-DEFINED"));
        }
        row.extend(type_name_columns(&domain.base, context).into_iter().chain(nulls(4)).chain([text("1")]));
        row
    };
    Ok(all_domains(catalog).map(row).collect())
}

fn domain_constraints(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let rows = all_domains(catalog).flat_map(|(entry, domain)| {
        let name = name_columns(entry, context);
        domain.checks.iter().map(move |it| [&name[..2], &[text(&it.name)], &name, &[false; 2].map(yes_or_no)].concat())
    });
    Ok(rows.collect())
}

fn domain_udt_usage(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    Ok(all_domains(catalog)
        .map(|(entry, it)| [type_name_columns(&it.base, context), name_columns(entry, context)].concat())
        .collect())
}

/// Lists the columns for whose type `used` returns one.
fn column_usage(catalog: &Catalog, context: &EvalContext<'_>, used: fn(&Type) -> Option<&Type>) -> Vec<Row> {
    let rows = listed_tables(catalog, context).flat_map(|table| {
        table.visible_columns().filter_map(move |(_, column)| {
            let mut row = type_name_columns(used(&column.ty)?, context);
            row.extend([context.database, &table.schema, &table.name, &column.name].map(text));
            Some(row)
        })
    });
    rows.collect()
}

fn user_defined_types(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |entry| {
        name_columns(entry, context).into_iter().chain([text("STRUCTURED"), yes_or_no(true)]).chain(nulls(24)).collect()
    };
    Ok(catalog.user_types().filter(|entry| entry.attributes().is_some()).map(row).collect())
}

fn attributes(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for entry in catalog.user_types() {
        for (number, attribute) in (1..).zip(entry.attributes().unwrap_or_default()).filter(|(_, it)| !it.dropped) {
            let mut row = name_columns(entry, context);
            let is_nullable = catalog.domain(&attribute.ty).is_none_or(|domain| !domain.not_null);
            row.extend([text(&attribute.name), int4(number), Value::Null, yes_or_no(is_nullable)]);
            row.extend(type_columns(&attribute.ty).chain(type_name_columns(&attribute.ty, context)).chain(nulls(4)));
            row.extend([text(number.to_string()), yes_or_no(false)]);
            rows.push(row);
        }
    }
    Ok(rows)
}
