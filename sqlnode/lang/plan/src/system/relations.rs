//! System tables that describe tables, columns, indexes, constraints and sequences.

use std::sync::{Arc, LazyLock};

use rockpool_catalog::sequences::read_position;
use rockpool_catalog::session::Row;
use rockpool_catalog::{
    CONSTRAINT_COMMENT_COLUMN, Catalog, CheckOption, DEFAULT_OWNER, Deferral, FIRST_USER_OID, ForeignKey, Identity,
    Index, ReferentialAction, Sequence, StoredExpr, Table, TableColumn, View, is_temporary_schema,
};
use rockpool_types::{EvalContext, Result, Type, Value};

use super::row::{
    BTREE_AM_OID, HEAP_AM_OID, PG_CLASS_OID, PG_CONSTRAINT_OID, PG_NAMESPACE_OID, boolean, catalog_vector, char,
    collation_oid, column_number_array, int2, int4, nullable_text, oid, text,
};
use super::{TABLES as SYSTEM_TABLES, TableDefinition};

pub(super) const ROWS: &[TableDefinition] = &[
    ("pg_class", pg_class),
    ("pg_attribute", pg_attribute),
    ("pg_attrdef", pg_attrdef),
    ("pg_index", pg_index),
    ("pg_constraint", pg_constraint),
    ("pg_sequence", pg_sequence),
    ("pg_description", pg_description),
    ("pg_tables", pg_tables),
    ("pg_indexes", pg_indexes),
    ("pg_sequences", pg_sequences),
];

/// The unit of `pg_class.relpages`.
const PAGE_BYTES: f64 = 8_192.0;

pub(super) fn schema_oid(catalog: &Catalog, name: &str) -> u32 {
    catalog.schema(name).map_or(0, |schema| schema.id)
}

/// Returns a table's columns with their 1-based numbers, including dropped ones. `pg_dump` allows no gap in the numbers, so
/// only the hidden columns at the end are left out, and the others must be shown as dropped.
pub(super) fn numbered_columns(table: &Table) -> impl Iterator<Item = (usize, &TableColumn)> {
    let count = table.columns.iter().rposition(|column| !column.hidden).map_or(0, |last| last + 1);
    table.columns[..count].iter().enumerate().map(|(at, column)| (at + 1, column))
}

/// Returns a table's indexes, except the one on hidden row ids.
pub(super) fn visible_indexes(table: &Table) -> impl Iterator<Item = &Index> {
    let skip = usize::from(!table.has_primary_key());
    table.indexes.iter().skip(skip)
}

/// The OIDs and names of the index methods for which a btree is built.
pub(super) const REPLACED_METHODS: [(u32, &str); 4] =
    [(405, "hash"), (783, "gist"), (3_580, "brin"), (4_000, "spgist")];

fn method_oid(index: &Index) -> u32 {
    let declared = REPLACED_METHODS.iter().find(|(_, name)| index.tuning.method.as_deref() == Some(*name));
    declared.map_or(if index.is_inverted() { super::row::GIN_AM_OID } else { BTREE_AM_OID }, |(id, _)| *id)
}

/// Returns every visible index with its table.
fn all_indexes(catalog: &Catalog) -> impl Iterator<Item = (&Arc<Table>, &Index)> {
    catalog.tables().flat_map(|table| visible_indexes(table).map(move |index| (table, index)))
}

#[derive(Default)]
struct Relation<'a> {
    owner: u32,
    id: u32,
    name: &'a str,
    schema: u32,
    row_type: u32,
    method: u32,
    kind: char,
    columns: usize,
    checks: usize,
    has_index: bool,
    has_triggers: bool,
    temporary: bool,
    of_type: u32,
    unlogged: bool,
    replica_identity: Option<u8>,
    parameters: &'a [(String, String)],
    view: Option<&'a View>,
    summary: Option<&'a rockpool_catalog::TableSummary>,
}

impl Relation<'_> {
    fn to_pg_class_row(&self) -> Row {
        vec![
            oid(self.id),
            text(self.name),
            oid(self.schema),
            oid(self.row_type),
            oid(self.of_type),
            oid(self.owner),
            oid(self.method),
            oid(self.id),
            oid(0),
            int4(self.summary.map_or(0, |it| (it.bytes as f64 / PAGE_BYTES).ceil() as i32)),
            Value::Float4(self.summary.map_or(-1.0, |it| it.rows as f32)),
            int4(0),
            oid(0),
            boolean(self.has_index),
            boolean(false),
            char(if self.temporary {
                't'
            } else if self.unlogged {
                'u'
            } else {
                'p'
            }),
            char(self.kind),
            int2(self.columns),
            int2(self.checks),
            boolean(self.view.is_some()),
            boolean(self.has_triggers),
            boolean(false),
            boolean(false),
            boolean(false),
            boolean(self.view.is_none_or(|view| view.populated)),
            char(if matches!(self.kind, 'r' | 'm') && self.id >= FIRST_USER_OID {
                self.replica_identity.unwrap_or(b'd').into()
            } else {
                'n'
            }),
            boolean(false),
            oid(0),
            Value::Null,
            Value::Null,
            Value::Null,
            match self.view.map(|view| view.check) {
                Some(CheckOption::Local) => Value::array(Type::Text, vec![text("check_option=local")]),
                Some(CheckOption::Cascaded) => Value::array(Type::Text, vec![text("check_option=cascaded")]),
                _ if self.parameters.is_empty() => Value::Null,
                _ => Value::array(
                    Type::Text,
                    self.parameters.iter().map(|(name, value)| text(format!("{name}={value}"))).collect(),
                ),
            },
            Value::Null,
        ]
    }
}

fn pg_class(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let (mut relations, owner_oid) = (Vec::new(), super::roles::owner_oids(context)?);
    let summaries = super::distributions::table_summaries(catalog, context)?;
    let placed = |schema: &str, owner: &str| Relation {
        schema: schema_oid(catalog, schema),
        owner: owner_oid(owner),
        temporary: is_temporary_schema(schema),
        ..Relation::default()
    };
    for table in catalog.tables_and_views() {
        let (kind, method) = match &table.view {
            None => ('r', HEAP_AM_OID),
            Some(view) if view.materialized => ('m', HEAP_AM_OID),
            Some(_) => ('v', 0),
        };
        relations.push(Relation {
            id: table.id,
            name: &table.name,
            row_type: if table.has_row_type() { table.id } else { 0 },
            method,
            kind,
            columns: numbered_columns(table).count(),
            checks: table.checks.len(),
            has_index: visible_indexes(table).next().is_some(),
            // PostgreSQL enforces foreign keys with triggers, so its tools look for foreign keys only on tables that
            // report having triggers.
            has_triggers: !table.foreign_keys.is_empty()
                || catalog.triggers_on(table.id).next().is_some()
                || catalog.referencing_foreign_keys(table.id).next().is_some(),
            view: table.view.as_deref(),
            summary: summaries.get(&table.id),
            of_type: table.of_type.unwrap_or(0),
            unlogged: table.tuning.unlogged,
            parameters: &table.tuning.parameters,
            replica_identity: table.tuning.replica_identity,
            ..placed(&table.schema, &table.owner)
        });
        for index in visible_indexes(table) {
            let (id, name, columns) = (index.id, index.name.as_str(), index.columns.len() + index.included.len());
            relations.push(Relation {
                id,
                name,
                method: method_oid(index),
                kind: 'i',
                parameters: &index.tuning.parameters,
                unlogged: table.tuning.unlogged,
                columns,
                ..placed(&table.schema, &table.owner)
            });
        }
    }
    for sequence in catalog.sequences() {
        let (id, name, owner) = (sequence.id, sequence.name.as_str(), sequence_owner(catalog, sequence));
        relations.push(Relation { id, name, kind: 'S', columns: 3, ..placed(&sequence.schema, owner) });
    }
    for (entry, attributes) in catalog.user_types().filter_map(|entry| Some((entry, entry.attributes()?))) {
        let (id, name, columns) = (entry.id, entry.name.as_str(), attributes.len());
        relations.push(Relation { id, name, row_type: id, kind: 'c', columns, ..placed(&entry.schema, &entry.owner) });
    }
    for table in SYSTEM_TABLES.iter() {
        let (kind, method) = if table.is_view { ('v', 0) } else { ('r', HEAP_AM_OID) };
        let (id, name, columns) = (table.oid, table.name, table.columns.len());
        relations.push(Relation { id, name, method, kind, columns, ..placed(table.schema, DEFAULT_OWNER) });
    }
    Ok(super::partitions::amend_pg_class(catalog, relations.iter().map(Relation::to_pg_class_row).collect()))
}

struct Attribute<'a> {
    relation: u32,
    name: &'a str,
    ty: &'a Type,
    number: usize,
    not_null: bool,
    has_default: bool,
    has_missing: bool,
    collation: Option<u32>,
    generated: bool,
    identity: Option<Identity>,
    dropped: bool,
    is_local: bool,
    /// The number of parents that have the column.
    parents: usize,
}

impl Attribute<'_> {
    fn to_pg_attribute_row(&self) -> Row {
        let name =
            if self.dropped { format!("........pg.dropped.{}........", self.number) } else { self.name.to_string() };
        let length = self.ty.length();
        let varies = length < 0;
        vec![
            oid(self.relation),
            text(name),
            oid(if self.dropped { 0 } else { self.ty.oid() }),
            int4(-1),
            Value::Int2(length),
            int2(self.number),
            int4(i32::from(self.ty.element().is_some())),
            int4(-1),
            int4(self.ty.typmod()),
            boolean(!varies && length <= 8),
            super::row::alignment(self.ty),
            super::row::storage_strategy(self.ty),
            Value::CharByte(0),
            boolean(self.not_null),
            boolean(self.has_default),
            boolean(self.has_missing),
            match self.identity {
                Some(Identity::Always) => char('a'),
                Some(Identity::ByDefault) => char('d'),
                None => Value::CharByte(0),
            },
            if self.generated { char('s') } else { Value::CharByte(0) },
            boolean(self.dropped),
            boolean(self.is_local),
            int4(self.parents as i32),
            oid(self.collation.unwrap_or_else(|| collation_oid(self.ty))),
            Value::Null,
            Value::Null,
            Value::Null,
            Value::Null,
        ]
    }
}

fn pg_attribute(catalog: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for table in catalog.tables_and_views() {
        for (number, column) in numbered_columns(table) {
            rows.push(
                Attribute {
                    relation: table.id,
                    name: &column.name,
                    ty: &column.ty,
                    number,
                    not_null: column.not_null && !column.hidden,
                    has_default: shown_default(column).is_some(),
                    collation: column.collation,
                    has_missing: !column.missing.is_null(),
                    generated: column.generated.is_some() && !column.hidden,
                    identity: column.identity,
                    dropped: column.dropped || column.hidden,
                    is_local: column.is_local,
                    parents: catalog
                        .parents_of(table)
                        .filter_map(|parent| parent.column_position(&column.name))
                        .count(),
                }
                .to_pg_attribute_row(),
            );
        }
        for index in visible_indexes(table) {
            for (at, column) in index.columns.iter().chain(&index.included).enumerate() {
                let column = &table.columns[*column];
                rows.push(simple_attribute_row(index.id, &column.name, &column.ty, at + 1, false));
            }
        }
    }
    for sequence in catalog.sequences() {
        let columns = [("last_value", &Type::Int8), ("log_cnt", &Type::Int8), ("is_called", &Type::Bool)];
        for (at, (name, ty)) in columns.into_iter().enumerate() {
            rows.push(simple_attribute_row(sequence.id, name, ty, at + 1, true));
        }
    }
    for entry in catalog.user_types() {
        for (number, it) in (1..).zip(entry.attributes().unwrap_or_default()) {
            rows.push(
                Attribute { dropped: it.dropped, ..simple_attribute(entry.id, &it.name, &it.ty, number, false) }
                    .to_pg_attribute_row(),
            );
        }
    }
    let mut rows = super::partitions::amend_pg_attribute(catalog, rows);
    rows.extend(SYSTEM_ATTRIBUTES.iter().cloned());
    Ok(rows)
}

/// Builds the `pg_attribute` row for a column without a default or identity.
fn simple_attribute_row(relation: u32, name: &str, ty: &Type, number: usize, not_null: bool) -> Row {
    simple_attribute(relation, name, ty, number, not_null).to_pg_attribute_row()
}

fn simple_attribute<'a>(relation: u32, name: &'a str, ty: &'a Type, number: usize, not_null: bool) -> Attribute<'a> {
    Attribute {
        relation,
        name,
        ty,
        number,
        not_null,
        has_default: false,
        has_missing: false,
        collation: None,
        generated: false,
        identity: None,
        dropped: false,
        is_local: true,
        parents: 0,
    }
}

/// The `pg_attribute` rows of the system tables, cached because they are numerous and constant.
static SYSTEM_ATTRIBUTES: LazyLock<Vec<Row>> = LazyLock::new(|| {
    let columns = SYSTEM_TABLES.iter().flat_map(|table| {
        table
            .columns
            .iter()
            .enumerate()
            .map(|(at, (name, ty))| simple_attribute_row(table.oid, name, ty, at + 1, false))
    });
    columns.collect()
});

/// Returns the expression that `pg_attrdef` has for a column: its default or its generation expression.
pub(super) fn shown_default(column: &TableColumn) -> Option<&StoredExpr> {
    column.default.as_ref().or(column.generated.as_ref()).filter(|_| !column.hidden && column.identity.is_none())
}

/// Derives an OID for a column's default, which has none, from the table and the column's number.
pub(super) fn default_oid(table: &Table, number: usize) -> u32 {
    table.id.wrapping_mul(1_600).wrapping_add(number as u32)
}

fn pg_attrdef(catalog: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let defaults = catalog.tables_and_views().flat_map(|table| {
        numbered_columns(table).filter_map(|(number, column)| {
            let default = shown_default(column)?.to_pg_node_tree();
            Some(vec![oid(default_oid(table, number)), oid(table.id), int2(number), default])
        })
    });
    Ok(defaults.collect())
}

fn pg_index(catalog: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |(table, index): (&Arc<Table>, &Index)| {
        let each = |value: &dyn Fn(usize) -> Value| index.columns.iter().map(|&at| value(at)).collect::<Vec<_>>();
        let keys = each(&|at| int2(if table.columns[at].hidden { 0 } else { at + 1 }))
            .into_iter()
            .chain(index.included.iter().map(|at| int2(at + 1)));
        let form = |at: usize| index.forms.get(at).cloned().unwrap_or_default();
        let classes = index
            .columns
            .iter()
            .enumerate()
            .map(|(at, &column)| oid(super::operators::operator_class_oid(&table.columns[column].ty, &form(at))));
        let collations = index.columns.iter().map(|&at| &table.columns[at]).enumerate().map(|(at, column)| {
            oid(form(at).collation.or(column.collation).unwrap_or_else(|| collation_oid(&column.ty)))
        });
        let options = (0..index.columns.len()).map(|at| {
            let form = form(at);
            Value::Int2(i16::from(form.descending) | i16::from(form.nulls_first) << 1)
        });
        vec![
            oid(index.id),
            oid(table.id),
            int2(index.columns.len() + index.included.len()),
            int2(index.columns.len()),
            boolean(index.unique),
            boolean(index.nulls_not_distinct),
            boolean(index.primary),
            boolean(index.is_exclusion()),
            boolean(index.deferral == Deferral::Never),
            boolean(index.tuning.is_clustered),
            boolean(true),
            boolean(false),
            boolean(true),
            boolean(true),
            boolean(index.tuning.is_replica_identity),
            catalog_vector(Type::Int2, keys.collect()),
            catalog_vector(Type::Oid, collations.collect()),
            catalog_vector(Type::Oid, classes.collect()),
            catalog_vector(Type::Int2, options.collect()),
            index
                .columns
                .iter()
                .find_map(|&at| table.columns[at].indexed_expression())
                .map_or(Value::Null, StoredExpr::to_pg_node_tree),
            index.predicate.as_ref().map_or(Value::Null, StoredExpr::to_pg_node_tree),
        ]
    };
    Ok(super::partitions::amend_pg_index(catalog, all_indexes(catalog).map(row).collect()))
}

fn pg_description(catalog: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |(id, column, comment): (u32, u32, &str)| {
        if column == 0 && catalog.user_type(id).is_some() {
            return vec![oid(id), oid(super::row::PG_TYPE_OID), int4(0), text(comment)];
        }
        if catalog.collations.contains_key(&id) {
            return vec![oid(id), oid(super::row::PG_COLLATION_OID), int4(0), text(comment)];
        }
        if column == CONSTRAINT_COMMENT_COLUMN {
            return vec![oid(id), oid(PG_CONSTRAINT_OID), int4(0), text(comment)];
        }
        let class = if catalog.schemas().any(|schema| schema.id == id) { PG_NAMESPACE_OID } else { PG_CLASS_OID };
        let class = super::routines::class_of(catalog, id).unwrap_or(class);
        vec![oid(id), oid(class), int4(column as i32), text(comment)]
    };
    Ok(catalog.comments().map(row).collect())
}

fn referential_action_code(action: ReferentialAction) -> Value {
    char(match action {
        ReferentialAction::NoAction => 'a',
        ReferentialAction::Restrict => 'r',
        ReferentialAction::Cascade => 'c',
        ReferentialAction::SetNull => 'n',
        ReferentialAction::SetDefault => 'd',
    })
}

struct Constraint<'a> {
    id: u32,
    name: &'a str,
    kind: char,
    columns: &'a [usize],
    index: u32,
    foreign: Option<&'a ForeignKey>,
    condition: Option<&'a StoredExpr>,
    deferral: Deferral,
    valid: bool,
}

impl Constraint<'_> {
    fn to_pg_constraint_row(&self, catalog: &Catalog, table: &Table) -> Row {
        let foreign = |f: &dyn Fn(&ForeignKey) -> Value, other: Value| self.foreign.map_or(other, f);
        vec![
            oid(self.id),
            text(self.name),
            oid(schema_oid(catalog, &table.schema)),
            char(self.kind),
            boolean(self.deferral != Deferral::Never),
            boolean(self.deferral == Deferral::Deferred),
            boolean(self.valid),
            oid(table.id),
            oid(0),
            oid(self.index),
            oid(0),
            foreign(&|key| oid(key.parent), oid(0)),
            foreign(&|key| referential_action_code(key.on_update), char(' ')),
            foreign(&|key| referential_action_code(key.on_delete), char(' ')),
            foreign(&|key| char(if key.match_full { 'f' } else { 's' }), char(' ')),
            boolean(true),
            int4(0),
            boolean(table.checks.iter().all(|check| check.id != self.id || check.no_inherit)),
            if self.columns.is_empty() {
                Value::Null
            } else {
                column_number_array(self.columns.iter().map(|column| column + 1))
            },
            foreign(&|key| column_number_array(key.parent_columns.iter().map(|column| column + 1)), Value::Null),
            Value::Null,
            Value::Null,
            Value::Null,
            self.foreign
                .filter(|key| !key.set_on_delete.is_empty())
                .map_or(Value::Null, |key| column_number_array(key.set_on_delete.iter().map(|at| at + 1))),
            Value::Null,
            self.condition.map_or(Value::Null, StoredExpr::to_pg_node_tree),
        ]
    }
}

fn pg_constraint(catalog: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let mut rows = super::user_types::constraint_rows(catalog);
    for table in catalog.tables() {
        for index in visible_indexes(table).filter(|index| index.constraint) {
            let kind = if index.primary {
                'p'
            } else if index.unique {
                'u'
            } else {
                'x'
            };
            let (id, name, columns) = (index.id, index.name.as_str(), index.columns.as_slice());
            let (foreign, condition, deferral) = (None, None, index.deferral);
            rows.push(
                Constraint { id, name, kind, columns, index: id, foreign, condition, deferral, valid: true }
                    .to_pg_constraint_row(catalog, table),
            );
        }
        for key in &table.foreign_keys {
            // Find the index on the referenced columns.
            let parent = catalog.table_by_id(key.parent);
            let unique = parent
                .and_then(|parent| parent.indexes.iter().find(|index| index.can_be_referenced_by(&key.parent_columns)));
            let (id, name, columns, kind) = (key.id, key.name.as_str(), key.columns.as_slice(), 'f');
            let index = unique.map_or(0, |index| index.id);
            let (foreign, condition, deferral) = (Some(key), None, key.deferral);
            rows.push(
                Constraint { id, name, kind, columns, index, foreign, condition, deferral, valid: key.valid }
                    .to_pg_constraint_row(catalog, table),
            );
        }
        for (trigger, deferral) in
            catalog.routines.triggers_of(table.id).iter().filter_map(|it| Some((it, it.constraint?)))
        {
            let (id, name, foreign, condition) = (trigger.id, trigger.name.as_str(), None, None);
            rows.push(
                Constraint { id, name, kind: 't', columns: &[], index: 0, foreign, condition, deferral, valid: true }
                    .to_pg_constraint_row(catalog, table),
            );
        }
        for check in &table.checks {
            let (id, name, condition) = (check.id, check.name.as_str(), Some(&check.condition));
            let (kind, index, foreign, deferral) = ('c', 0, None, Deferral::Never);
            let columns = check.condition.referenced_columns();
            rows.push(
                Constraint { id, name, kind, columns, index, foreign, condition, deferral, valid: check.valid }
                    .to_pg_constraint_row(catalog, table),
            );
        }
    }
    Ok(super::partitions::amend_pg_constraint(catalog, rows))
}

fn pg_sequence(catalog: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let rows = catalog.sequences().map(|sequence| {
        vec![
            oid(sequence.id),
            oid(sequence.ty.oid()),
            Value::Int8(sequence.start),
            Value::Int8(sequence.increment),
            Value::Int8(sequence.max),
            Value::Int8(sequence.min),
            Value::Int8(sequence.cache),
            boolean(sequence.cycle),
        ]
    });
    Ok(rows.collect())
}

fn pg_tables(catalog: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let ours = catalog.tables().filter(|table| table.view.is_none()).map(|table| {
        let has_index = visible_indexes(table).next().is_some();
        (
            table.schema.as_str(),
            table.name.as_str(),
            table.owner.as_str(),
            has_index,
            !table.foreign_keys.is_empty() || catalog.triggers_on(table.id).next().is_some(),
        )
    });
    let catalog_tables = SYSTEM_TABLES.iter().filter(|table| table.schema == "pg_catalog");
    let system = catalog_tables.map(|table| (table.schema, table.name, "root", false, false));
    let row = |(schema, name, owner, has_index, has_triggers): (&str, &str, &str, bool, bool)| {
        vec![
            text(schema),
            text(name),
            text(owner),
            Value::Null,
            boolean(has_index),
            boolean(false),
            boolean(has_triggers),
            boolean(false),
        ]
    };
    Ok(ours.chain(system).map(row).collect())
}

fn pg_indexes(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |(table, index): (&Arc<Table>, &Index)| {
        let definition = context.catalog.index_definition(index.id, 0, false);
        vec![text(&table.schema), text(&table.name), text(&index.name), Value::Null, nullable_text(definition)]
    };
    Ok(all_indexes(catalog).map(row).collect())
}

/// Returns the role that owns a sequence, which is its table's owner if it belongs to a column.
fn sequence_owner<'a>(catalog: &'a Catalog, sequence: &'a Sequence) -> &'a str {
    sequence.owned_by.and_then(|(table, _)| catalog.table_by_id(table)).map_or(&sequence.owner, |table| &table.owner)
}

fn pg_sequences(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |sequence: &Arc<Sequence>| {
        let owner = sequence_owner(catalog, sequence);
        let mut row = vec![text(&sequence.schema), text(&sequence.name), text(owner), oid(sequence.ty.oid())];
        row.extend([sequence.start, sequence.min, sequence.max, sequence.increment].map(Value::Int8));
        let last = context.catalog.sequence_last_value(sequence.id, context.store)?;
        row.extend([boolean(sequence.cycle), Value::Int8(sequence.cache), last.map_or(Value::Null, Value::Int8)]);
        Ok(row)
    };
    catalog.sequences().map(row).collect()
}

pub(super) fn sequence_state_rows(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let Some(store) = context.store else { return Ok(vec![]) };
    let row = |sequence: &Arc<Sequence>| {
        let (last, called) = read_position(store, sequence)?;
        Ok(vec![Value::Int8(last), Value::Int8(0), boolean(called), oid(sequence.id)])
    };
    catalog.sequences().map(row).collect()
}
