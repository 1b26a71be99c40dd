//! The `information_schema` views. As in PostgreSQL, they leave out materialized views.

use std::sync::Arc;

use rockpool_catalog::session::Row;
use rockpool_catalog::{
    Catalog, CheckOption, Deferral, Identity, ReferentialAction, Sequence, Table, ViewSource, is_temporary_schema,
};
use rockpool_types::{EvalContext, Result, Type, Value};

use super::TableDefinition;
use super::relations::{numbered_columns, visible_indexes};
use super::row::{int4, nullable_text, text};

pub(super) const TABLE_DEFINITIONS: &[TableDefinition] = &[
    ("information_schema_catalog_name", |_, context| Ok(vec![vec![text(context.database)]])),
    ("constraint_table_usage", constraint_table_usage),
    ("schemata", schemata_rows),
    ("tables", tables_rows),
    ("views", views_rows),
    ("view_table_usage", view_table_usage),
    ("view_column_usage", view_column_usage),
    ("collations", super::collations::standard_rows),
    ("columns", columns_rows),
    ("table_constraints", table_constraints),
    ("key_column_usage", key_column_usage),
    ("constraint_column_usage", constraint_column_usage),
    ("referential_constraints", referential_constraints),
    ("check_constraints", check_constraints),
    ("sequences", sequences_rows),
];

pub(super) fn yes_or_no(value: bool) -> Value {
    text(if value { "YES" } else { "NO" })
}

pub(super) fn nulls(count: usize) -> impl Iterator<Item = Value> {
    std::iter::repeat_n(Value::Null, count)
}

fn schemata_rows(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |schema: &rockpool_catalog::Schema| {
        let mut row = vec![text(context.database), text(&schema.name), text(&schema.owner)];
        row.extend(nulls(4));
        row
    };
    Ok(catalog.schemas().map(row).collect())
}

/// Returns the tables and plain views that the user can use, except the temporary ones of other sessions.
pub(super) fn listed_tables<'a>(
    catalog: &'a Catalog,
    context: &'a EvalContext<'_>,
) -> impl Iterator<Item = &'a Arc<Table>> {
    let sees_all = context.catalog.has_open_access();
    let is_usable =
        |table: &Table| context.catalog.privileges(context.user, table.id, Some(0)).is_some_and(|it| !it.is_empty());
    let is_foreign = |table: &Table| {
        is_temporary_schema(&table.schema) && context.catalog.relation_is_visible(table.id) != Some(true)
    };
    catalog
        .tables_and_views()
        .filter(move |table| (table.view.is_none() || table.is_plain_view()) && !is_foreign(table))
        .filter(move |table| sees_all || is_usable(table))
}

fn views_rows(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |table: &Arc<Table>| {
        let check = match table.view.as_ref()?.check {
            CheckOption::None => "NONE",
            CheckOption::Local => "LOCAL",
            CheckOption::Cascaded => "CASCADED",
        };
        let mut row = vec![text(context.database), text(&table.schema), text(&table.name)];
        row.extend([nullable_text(context.catalog.view_definition(table.id)), text(check)]);
        row.extend([is_updatable(table), is_updatable(table)].map(yes_or_no));
        row.extend(super::routines::instead_of_events(catalog, table).map(yes_or_no));
        Some(row)
    };
    Ok(listed_tables(catalog, context).filter_map(row).collect())
}

fn is_updatable(table: &Table) -> bool {
    table.view.as_ref().is_none_or(|view| view.updatable)
}

/// Returns each relation that a view reads, with the first six columns of its usage rows.
fn view_sources<'a>(catalog: &'a Catalog, context: &'a EvalContext<'_>) -> Vec<(Row, &'a Table, &'a ViewSource)> {
    let mut found = Vec::new();
    for view in listed_tables(catalog, context) {
        for source in view.view.iter().flat_map(|view| &view.sources).filter(|source| !source.is_type()) {
            let Some(table) = catalog.table_by_id(source.id) else { continue };
            let names = [view, table].map(|it| [text(context.database), text(&it.schema), text(&it.name)]);
            found.push((names.concat(), table.as_ref(), source));
        }
    }
    found
}

fn view_table_usage(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    Ok(view_sources(catalog, context).into_iter().map(|(row, ..)| row).collect())
}

fn view_column_usage(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let rows = view_sources(catalog, context).into_iter().flat_map(|(row, table, source)| {
        let columns = source.used.iter().filter_map(|&at| table.columns.get(at));
        columns.map(move |column| [&row[..], &[text(&column.name)]].concat())
    });
    Ok(rows.collect())
}

fn tables_rows(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |schema: &str, name: &str, kind: &str, insertable: bool| {
        let mut row = vec![text(context.database), text(schema), text(name), text(kind)];
        row.extend(nulls(5));
        row.extend([yes_or_no(insertable), yes_or_no(false), Value::Null]);
        row
    };
    let kind = |table: &Table| match () {
        () if is_temporary_schema(&table.schema) => "LOCAL TEMPORARY",
        () if table.is_plain_view() => "VIEW",
        () => "BASE TABLE",
    };
    let ours =
        listed_tables(catalog, context).map(|table| row(&table.schema, &table.name, kind(table), is_updatable(table)));
    let system = super::TABLES
        .iter()
        .map(|table| row(table.schema, table.name, if table.is_view { "VIEW" } else { "BASE TABLE" }, !table.is_view));
    Ok(ours.chain(system).collect())
}

/// A type's properties in `information_schema`: character length, precision, radix, scale and fractional-seconds
/// precision.
struct TypeAttributes {
    characters: Option<i32>,
    precision: Option<i32>,
    radix: Option<i32>,
    scale: Option<i32>,
    seconds: Option<i32>,
}

fn type_attributes(ty: &Type) -> TypeAttributes {
    let mut type_attributes =
        TypeAttributes { characters: None, precision: None, radix: None, scale: None, seconds: None };
    let binary = match ty {
        Type::Int2 => Some(16),
        Type::Int4 => Some(32),
        Type::Int8 => Some(64),
        Type::Float4 => Some(24),
        Type::Float8 => Some(53),
        _ => None,
    };
    match ty {
        Type::Varchar(length) | Type::Char(length) => type_attributes.characters = length.map(|length| length as i32),
        Type::Int2 | Type::Int4 | Type::Int8 => {
            (type_attributes.precision, type_attributes.radix, type_attributes.scale) = (binary, Some(2), Some(0));
        }
        Type::Float4 | Type::Float8 => (type_attributes.precision, type_attributes.radix) = (binary, Some(2)),
        Type::Numeric(modifier) => {
            type_attributes.precision = modifier.map(|(precision, _)| i32::from(precision));
            type_attributes.scale = modifier.map(|(_, scale)| i32::from(scale));
            type_attributes.radix = Some(10);
        }
        Type::Timestamptz(_) | Type::Timestamp(_) | Type::Time(_) | Type::Interval(_) => {
            type_attributes.seconds = Some(i32::from(ty.fraction().unwrap_or(6)));
        }
        Type::Date => type_attributes.seconds = Some(0),
        _ => {}
    }
    type_attributes
}

fn nullable_int4(value: Option<i32>) -> Value {
    value.map_or(Value::Null, int4)
}

/// The columns that describe a type in several views.
pub(super) struct TypeDescription {
    pub(super) name_and_lengths: [Value; 3],
    pub(super) precisions: [Value; 4],
}

impl TypeDescription {
    pub(super) fn of(ty: &Type) -> Self {
        let TypeAttributes { characters, precision, radix, scale, seconds } = type_attributes(ty);
        let name = match ty {
            Type::Array(_) => text("ARRAY"),
            Type::Char(_) => text("character"),
            _ if ty.user_defined().is_some() => text("USER-DEFINED"),
            other => text(other.base().to_string()),
        };
        let octets = match ty {
            Type::Text | Type::Varchar(None) => Some(1 << 30),
            _ => characters.map(|length| length.saturating_mul(4)),
        };
        TypeDescription {
            name_and_lengths: [name, nullable_int4(characters), nullable_int4(octets)],
            precisions: [precision, radix, scale, seconds].map(nullable_int4),
        }
    }
}

/// Returns the database, schema and name of a type.
pub(super) fn type_name_columns(ty: &Type, context: &EvalContext<'_>) -> Row {
    vec![
        text(context.database),
        text(ty.user_defined().map_or("pg_catalog", |it| &it.schema)),
        text(ty.internal_name()),
    ]
}

struct ColumnRow<'a> {
    schema: &'a str,
    table: &'a str,
    name: &'a str,
    ty: &'a Type,
    position: usize,
    default: Option<String>,
    generation: Option<String>,
    /// The schema and name of the collation, unless it is the default.
    collation: Option<[&'a str; 2]>,
    not_null: bool,
    is_updatable: bool,
    identity: Option<(Identity, &'a Arc<Sequence>)>,
}

impl ColumnRow<'_> {
    fn to_row(&self, context: &EvalContext<'_>) -> Row {
        let base = if let Some(rockpool_types::TypeKind::Domain(base)) = self.ty.kind() { base } else { self.ty };
        let TypeDescription { name_and_lengths, precisions } = TypeDescription::of(base);
        let mut row = vec![
            text(context.database),
            text(self.schema),
            text(self.table),
            text(self.name),
            int4(self.position as i32),
            nullable_text(self.default.as_deref()),
            yes_or_no(!self.not_null),
        ];
        let fields = base.interval_fields().map(|_| base.to_string().replace("interval ", "").to_uppercase());
        row.extend(name_and_lengths.into_iter().chain(precisions).chain([nullable_text(fields)]).chain(nulls(4)));
        row.extend(
            self.collation
                .map_or([None; 3], |[schema, name]| [context.database, schema, name].map(Some))
                .map(nullable_text),
        );
        row.extend(if self.ty.is_domain() { type_name_columns(self.ty, context) } else { nulls(3).collect() });
        row.extend(type_name_columns(base, context));
        row.extend(nulls(4));
        row.extend([text(self.position.to_string()), yes_or_no(false), yes_or_no(self.identity.is_some())]);
        match self.identity {
            Some((identity, sequence)) => {
                row.push(text(match identity {
                    Identity::Always => "ALWAYS",
                    Identity::ByDefault => "BY DEFAULT",
                }));
                let numbers = [sequence.start, sequence.increment, sequence.max, sequence.min];
                row.extend(numbers.map(|number| text(number.to_string())));
                row.push(yes_or_no(sequence.cycle));
            }
            None => {
                row.extend(nulls(5));
                row.push(yes_or_no(false));
            }
        }
        row.extend([
            text(if self.generation.is_some() { "ALWAYS" } else { "NEVER" }),
            nullable_text(self.generation.as_ref()),
            yes_or_no(self.is_updatable),
        ]);
        row
    }
}

fn columns_rows(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let ours = listed_tables(catalog, context).flat_map(|table| {
        numbered_columns(table).filter(|(_, column)| !column.dropped && !column.hidden).map(
            move |(position, column)| {
                // An identity column is shown without a default.
                let default = column.identity.is_none().then(|| context.catalog.column_default(table.id, position - 1));
                let default = default.flatten();
                let numbering =
                    catalog.sequences().find(|sequence| sequence.owned_by == Some((table.id, position - 1)));
                ColumnRow {
                    schema: &table.schema,
                    table: &table.name,
                    name: &column.name,
                    ty: &column.ty,
                    position,
                    default,
                    collation: column
                        .collation
                        .and_then(|id| catalog.collation(id))
                        .map(|it| [catalog.schema_of_collation(it), &it.name]),
                    generation: column
                        .generated
                        .as_ref()
                        .and_then(|it| context.catalog.expression(it.to_pg_node_tree().as_str()?, table.id, false)),
                    not_null: column.not_null || catalog.domain(&column.ty).is_some_and(|it| it.not_null),
                    identity: column.identity.zip(numbering),
                    is_updatable: is_updatable(table) && !column.read_only,
                }
                .to_row(context)
            },
        )
    });
    let system = super::TABLES.iter().flat_map(|table| {
        table.columns.iter().enumerate().map(move |(at, (name, ty))| {
            let (schema, table, position) = (table.schema, table.name, at + 1);
            let (default, identity) = (None, None);
            ColumnRow {
                schema,
                table,
                name,
                ty,
                position,
                default,
                generation: None,
                collation: None,
                not_null: false,
                is_updatable: false,
                identity,
            }
            .to_row(context)
        })
    });
    Ok(ours.chain(system).collect())
}

/// A constraint as `information_schema` shows it. A foreign key's `parent` has the referenced table, its columns and
/// both actions.
struct Constraint<'a> {
    table: &'a Arc<Table>,
    name: &'a str,
    kind: &'static str,
    columns: &'a [usize],
    parent: Option<(&'a Arc<Table>, &'a [usize], ReferentialAction, ReferentialAction)>,
    deferral: Deferral,
}

fn collect_constraints(catalog: &Catalog) -> Vec<Constraint<'_>> {
    let mut found = Vec::new();
    for table in catalog.tables() {
        for index in visible_indexes(table).filter(|index| index.constraint && index.unique) {
            let kind = if index.primary { "PRIMARY KEY" } else { "UNIQUE" };
            let (name, columns, deferral) = (&index.name, &index.columns, index.deferral);
            found.push(Constraint { table, name, kind, columns, parent: None, deferral });
        }
        for key in &table.foreign_keys {
            let parent = catalog
                .table_by_id(key.parent)
                .map(|parent| (parent, key.parent_columns.as_slice(), key.on_update, key.on_delete));
            let (name, columns, deferral) = (&key.name, &key.columns, key.deferral);
            found.push(Constraint { table, name, kind: "FOREIGN KEY", columns, parent, deferral });
        }
        for check in &table.checks {
            let (name, deferral) = (&check.name, Deferral::Never);
            found.push(Constraint { table, name, kind: "CHECK", columns: &[], parent: None, deferral });
        }
    }
    found
}

fn table_constraints(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |constraint: Constraint<'_>| {
        vec![
            text(context.database),
            text(&constraint.table.schema),
            text(constraint.name),
            text(context.database),
            text(&constraint.table.schema),
            text(&constraint.table.name),
            text(constraint.kind),
            yes_or_no(constraint.deferral != Deferral::Never),
            yes_or_no(constraint.deferral == Deferral::Deferred),
            yes_or_no(true),
            match constraint
                .table
                .indexes
                .iter()
                .find(|index| constraint.kind == "UNIQUE" && index.name == constraint.name)
            {
                Some(index) => yes_or_no(!index.nulls_not_distinct),
                None => Value::Null,
            },
        ]
    };
    Ok(collect_constraints(catalog).into_iter().map(row).collect())
}

fn key_column_usage(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for constraint in collect_constraints(catalog) {
        for (at, column) in constraint.columns.iter().enumerate() {
            // Find the referenced column's position within its unique key.
            let position = constraint.parent.and_then(|(parent, columns, ..)| {
                let key = parent.indexes.iter().find(|index| {
                    index.unique
                        && columns.len() == index.columns.len()
                        && columns.iter().all(|c| index.columns.contains(c))
                })?;
                key.columns.iter().position(|column| *column == columns[at])
            });
            rows.push(vec![
                text(context.database),
                text(&constraint.table.schema),
                text(constraint.name),
                text(context.database),
                text(&constraint.table.schema),
                text(&constraint.table.name),
                text(&constraint.table.columns[*column].name),
                int4(at as i32 + 1),
                nullable_int4(position.map(|position| position as i32 + 1)),
            ]);
        }
    }
    Ok(rows)
}

fn constraint_column_usage(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for constraint in collect_constraints(catalog) {
        let (table, columns) = constraint.parent.map_or((constraint.table, constraint.columns), |(p, c, ..)| (p, c));
        rows.extend(columns.iter().map(|column| {
            vec![
                text(context.database),
                text(&table.schema),
                text(&table.name),
                text(&table.columns[*column].name),
                text(context.database),
                text(&constraint.table.schema),
                text(constraint.name),
            ]
        }));
    }
    Ok(rows)
}

fn referential_action_value(action: ReferentialAction) -> Value {
    text(match action {
        ReferentialAction::NoAction => "NO ACTION",
        ReferentialAction::Restrict => "RESTRICT",
        ReferentialAction::Cascade => "CASCADE",
        ReferentialAction::SetNull => "SET NULL",
        ReferentialAction::SetDefault => "SET DEFAULT",
    })
}

fn referential_constraints(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |constraint: Constraint<'_>| {
        let (parent, columns, on_update, on_delete) = constraint.parent?;
        let key = parent.indexes.iter().find(|index| index.unique && index.columns == columns);
        Some(vec![
            text(context.database),
            text(&constraint.table.schema),
            text(constraint.name),
            text(context.database),
            text(&parent.schema),
            nullable_text(key.map(|key| &key.name)),
            text(if constraint.table.foreign_keys.iter().any(|key| key.name == constraint.name && key.match_full) {
                "FULL"
            } else {
                "NONE"
            }),
            referential_action_value(on_update),
            referential_action_value(on_delete),
        ])
    };
    Ok(collect_constraints(catalog).into_iter().filter_map(row).collect())
}

fn check_constraints(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let of_domains = catalog.user_types().filter_map(|entry| Some((&entry.schema, &entry.as_domain()?.checks)));
    let rows =
        catalog.tables().map(|table| (&table.schema, &table.checks)).chain(of_domains).flat_map(|(schema, checks)| {
            checks.iter().map(move |check| {
                // Show only the condition of the `CHECK (...)` definition.
                let definition = context.catalog.constraint_definition(check.id, false).unwrap_or_default();
                let condition = definition.strip_prefix("CHECK ").unwrap_or_default();
                vec![text(context.database), text(schema), text(&check.name), text(condition)]
            })
        });
    Ok(rows.collect())
}

fn sequences_rows(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let identity = |(table, at): (u32, usize)| catalog.table_by_id(table)?.columns.get(at)?.identity;
    let rows = catalog.sequences().filter(|it| it.owned_by.and_then(identity).is_none()).map(|sequence| {
        vec![
            text(context.database),
            text(&sequence.schema),
            text(&sequence.name),
            text(sequence.ty.to_string()),
            nullable_int4(type_attributes(&sequence.ty).precision),
            int4(2),
            int4(0),
            text(sequence.start.to_string()),
            text(sequence.min.to_string()),
            text(sequence.max.to_string()),
            text(sequence.increment.to_string()),
            yes_or_no(sequence.cycle),
        ]
    });
    Ok(rows.collect())
}

/// Lists the table that each key constraint uses, which for a foreign key is the referenced table.
fn constraint_table_usage(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |constraint: Constraint<'_>| {
        let table = constraint.parent.map_or(constraint.table, |(parent, ..)| parent);
        let database = || text(context.database);
        (constraint.kind != "CHECK").then(|| {
            let mut row = vec![database(), text(&table.schema), text(&table.name)];
            row.extend([database(), text(&constraint.table.schema), text(constraint.name)]);
            row
        })
    };
    Ok(collect_constraints(catalog).into_iter().filter_map(row).collect())
}
