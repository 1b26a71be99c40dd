//! Executes CREATE TABLE.

use rockpool_catalog::{
    Identity, Index, OnCommit, StoredExpr, TABLE_COLUMNS_MAX, Table, TableColumn, check_identifier_length,
    is_system_column, is_temporary_schema,
};
use rockpool_parser::name::{case_fold_ident, name_parts};
use rockpool_parser::{UNTYPED_MARKER, type_of_typed_table};
use rockpool_plan::{Expr, Position, SequenceCall, encode_stored_expr};
use rockpool_types::{CastContext, Result, SqlError, SqlState, Type, Value};
use sqlparser::ast::{self, ColumnOption};

use super::{Ddl, fail, validate_new_identifier};

/// Name of the hidden key column of a table without a primary key.
const HIDDEN_ROW_ID_COLUMN: &str = "rowid";

/// Returns the hidden column that identifies the rows of a table without a primary key.
pub(super) fn row_id_column() -> TableColumn {
    TableColumn { not_null: true, hidden: true, ..TableColumn::new(HIDDEN_ROW_ID_COLUMN.to_string(), Type::Int8) }
}

impl Ddl<'_> {
    pub(super) fn create_table(&mut self, create: &ast::CreateTable) -> Result<&'static str> {
        let Some(mut table) = self.start_table(create)? else { return Ok("CREATE TABLE") };
        let (parents, mut models) = (self.start_child(&mut table, create)?, Vec::new());
        let parent = self.add_given_columns(&mut table, create)?;
        for column in create.columns.iter().filter(|_| create.partition_of.is_none()) {
            match self.add_like_columns(&mut table, column)? {
                Some(model) => models.push(model),
                None => self.add_column(&mut table, column)?,
            }
        }
        self.preview = Some(self.catalog.with_new_table(&table, &self.created_sequences));
        self.add_defaults(&mut table, &create.columns)?;
        self.add_generation_expressions(&mut table, &create.columns)?;
        self.finish_child(&mut table, &parents, &create.columns)?;
        models.iter().try_for_each(|model| self.add_like_constraints(&mut table, model))?;
        let of_columns =
            create.columns.iter().map(super::constraint::constraints_of_column).collect::<Result<Vec<_>>>()?;
        self.add_constraints(&mut table, of_columns.into_iter().flatten().chain(create.constraints.clone()).collect())?;
        self.finish_partitioning(&mut table, create, parent.as_ref())?;
        add_row_id_key(&mut table);
        self.writer.put_table(&table)?;
        Ok("CREATE TABLE")
    }

    /// Adds the columns of a partition or typed table. Returns the parent of a partition.
    fn add_given_columns(&mut self, table: &mut Table, create: &ast::CreateTable) -> Result<Option<Table>> {
        let parent = match (type_of_typed_table(create), &create.partition_of) {
            (Some(ty), _) => self.add_columns_of_type(table, &ty).map(|()| None)?,
            (None, Some(name)) => Some(self.table_for_update(name)?),
            (None, None) => return Ok(None),
        };
        parent.iter().try_for_each(|parent| self.inherit_columns(parent, 0, table))?;
        Self::apply_column_options(table, create).map(|()| parent)
    }

    /// Returns the empty definition that CREATE TABLE starts from, or `None` if IF NOT EXISTS skips the statement.
    pub(super) fn start_table(&mut self, create: &ast::CreateTable) -> Result<Option<Table>> {
        reject_unsupported_clauses(create)?;
        let has_key = self.source.extracted_clauses().partition_by(&create.name).is_some();
        if create.query.is_some() && (has_key || create.inherits.is_some() || create.partition_of.is_some()) {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "CREATE TABLE AS cannot have parents or partitions"));
        }
        let place = self.resolve_new_relation_name(&create.name, create.if_not_exists, create.temporary)?;
        let Some((schema, name)) = place else { return Ok(None) };
        let on_commit = match create.on_commit {
            Some(_) if !is_temporary_schema(&schema) => {
                let message = "ON COMMIT can only be used on temporary tables";
                return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
            }
            None | Some(ast::OnCommit::PreserveRows) => OnCommit::PreserveRows,
            Some(ast::OnCommit::DeleteRows) => OnCommit::DeleteRows,
            Some(ast::OnCommit::Drop) => OnCommit::Drop,
        };
        let mut table = Table { on_commit, ..self.new_table(schema, name) };
        self.tune_new_table(&mut table, create).map(|()| Some(table))
    }

    /// Creates a table definition with no columns and an empty primary index.
    pub(super) fn new_table(&mut self, schema: String, name: String) -> Table {
        let owner = self.runtime.session.user.clone();
        let mut table = Table {
            id: self.writer.allocate_oid(),
            schema,
            name,
            columns: vec![],
            indexes: vec![],
            foreign_keys: vec![],
            checks: vec![],
            owner,
            job: None,
            view: None,
            on_commit: OnCommit::PreserveRows,
            parents: vec![],
            of_type: None,
            tuning: Default::default(),
        };
        // The primary index is always first, regardless of declaration order.
        table.indexes.push(Index { id: self.writer.allocate_oid(), unique: true, primary: true, ..Index::default() });
        table
    }

    /// Adds a column with its type, sequence and NOT NULL. The rest is added once all columns exist.
    pub(super) fn add_column(&mut self, table: &mut Table, def: &ast::ColumnDef) -> Result<()> {
        let place = self.source.char_position(def.name.span.start);
        let name = validate_new_identifier(&def.name).map_err(|error| error.at(place))?;
        if matches!(&def.data_type, ast::DataType::Custom(ty, _) if name_parts(ty)? == [UNTYPED_MARKER]) {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("column \"{name}\" needs a type")).at(place));
        }
        let at = check_column_options(def)
            .and_then(|()| Self::place_for_column(table, &name))
            .map_err(|error| error.at(place))?;
        let mut column = TableColumn::new(name, Type::Text);
        let serial = serial_type(&def.data_type);
        column.ty = match &serial {
            Some(ty) => ty.clone(),
            None => self.binder().bind_type(&def.data_type).map_err(|error| error.at(place))?,
        };
        check_column_type(&column.ty).map_err(|error| error.at(place))?;
        if serial.is_some() {
            column.not_null = true;
            column.default = Some(self.create_owned_sequence(table, &column, at, None, &[])?);
        }
        for option in &def.options {
            match &option.option {
                ColumnOption::NotNull => column.not_null = true,
                ColumnOption::Collation(name) => column.collation = self.binder().column_collation(name, &column.ty)?,
                ColumnOption::Generated { generated_as, sequence_options, generation_expr: None, .. } => {
                    column.identity = Some(match generated_as {
                        ast::GeneratedAs::Always => Identity::Always,
                        ast::GeneratedAs::ByDefault => Identity::ByDefault,
                        ast::GeneratedAs::ExpStored => {
                            return Err(SqlError::unsupported("a generated column").at(place));
                        }
                    });
                    column.not_null = true;
                    let options = sequence_options.as_deref().unwrap_or_default();
                    column.default = Some(self.create_owned_sequence(table, &column, at, None, options)?);
                }
                _ => {}
            }
        }
        self.put_column(table, at, column)
    }

    /// Gives new columns their declared defaults, which may name the sequences of later columns.
    pub(super) fn add_defaults(&self, table: &mut Table, defs: &[ast::ColumnDef]) -> Result<()> {
        for def in defs {
            for option in &def.options {
                if let ColumnOption::Default(expr) = &option.option {
                    let at = table.column_or_error(&case_fold_ident(&def.name))?;
                    table.columns[at].default = self.bind_column_default(expr, &table.columns[at].ty)?;
                }
            }
        }
        Ok(())
    }

    /// Binds a column default of the given type. Returns `None` for NULL, which equals having no default.
    pub(super) fn bind_column_default(&self, given: &ast::Expr, ty: &Type) -> Result<Option<StoredExpr>> {
        let bound =
            self.with_preview_binder(|binder| binder.bind_stored_expr(given, None, ty)).map_err(|mut error| {
                if error.state == SqlState::UNDEFINED_COLUMN {
                    error.state = SqlState::FEATURE_NOT_SUPPORTED;
                    error.message = "cannot use column reference in DEFAULT expression".to_string();
                }
                error
            })?;
        if bound.has_subquery() {
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot use subquery in DEFAULT expression"));
        }
        match bound {
            Expr::Constant(Value::Null, _) => Ok(None),
            bound => self.store_expression(&bound).map(Some),
        }
    }

    /// Creates the sequence for a serial or identity column, and returns the column's default.
    pub(super) fn create_owned_sequence(
        &mut self,
        table: &Table,
        column: &TableColumn,
        at: usize,
        name: Option<String>,
        options: &[ast::SequenceOptions],
    ) -> Result<StoredExpr> {
        if !matches!(column.ty, Type::Int2 | Type::Int4 | Type::Int8) {
            let message = "identity column type must be smallint, integer, or bigint";
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        let name = name.unwrap_or_else(|| {
            super::names::default_name(&table.name, &column.name, "seq", |name| self.is_relation_name(table, name))
        });
        let mut sequence = self.build_sequence(table.schema.clone(), name, &column.ty, options)?;
        sequence.owned_by = Some((table.id, at));
        self.writer.put_sequence(&sequence, self.runtime.random_nonce())?;
        let default = nextval_default(sequence.id, &column.ty)?;
        self.created_sequences.push(sequence);
        Ok(default)
    }
}

/// Checks that a table has room for another column, and that its name is free.
pub(super) fn check_new_column(table: &Table, name: &str) -> Result<()> {
    check_identifier_length(name)?;
    if table.columns.len() >= TABLE_COLUMNS_MAX {
        let message = format!("tables can have at most {TABLE_COLUMNS_MAX} columns");
        return Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message));
    }
    let message = match () {
        () if table.column_position(name).is_some() => format!("column \"{name}\" specified more than once"),
        () if is_system_column(name) && !table.is_plain_view() => {
            format!("column name \"{name}\" conflicts with a system column name")
        }
        () => return Ok(()),
    };
    Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message))
}

/// Adds a hidden row id column as the key of a table that declares no primary key.
pub(super) fn add_row_id_key(table: &mut Table) {
    if table.indexes[0].columns.is_empty() {
        table.indexes[0].columns = vec![table.columns.len()];
        table.indexes[0].name = format!("{}_rowid", table.name);
        table.columns.push(row_id_column());
    }
}

/// Builds the default of a serial or identity column: `nextval`, cast to the column's type.
fn nextval_default(sequence: u32, ty: &Type) -> Result<StoredExpr> {
    let position = Position::default();
    let args = vec![Expr::Constant(Value::Oid(sequence), Type::Regclass)];
    let next = Expr::Sequence { call: SequenceCall::Next, args, position };
    if *ty == Type::Int8 {
        return encode_stored_expr(&next);
    }
    encode_stored_expr(&Expr::Cast { expr: Box::new(next), to: ty.clone(), context: CastContext::Assignment, position })
}

/// Returns the integer type of `serial`, `bigserial` or `smallserial`.
fn serial_type(ty: &ast::DataType) -> Option<Type> {
    let ast::DataType::Custom(name, modifiers) = ty else { return None };
    let parts = name_parts(name).ok()?;
    match (parts.as_slice(), modifiers.is_empty()) {
        ([name], true) => match name.as_str() {
            "serial" | "serial4" => Some(Type::Int4),
            "bigserial" | "serial8" => Some(Type::Int8),
            "smallserial" | "serial2" => Some(Type::Int2),
            _ => None,
        },
        _ => None,
    }
}

pub(super) fn check_column_type(ty: &Type) -> Result<()> {
    match ty.element().unwrap_or(ty) {
        _ if matches!(ty, Type::Int2vector | Type::Oidvector | Type::NodeTree) => {
            Err(SqlError::unsupported(format!("a column of type {ty}")))
        }
        Type::Record | Type::Void | Type::Unknown => {
            fail(SqlState::INVALID_TABLE_DEFINITION, format!("a column cannot have pseudo-type {ty}"))
        }
        _ => Ok(()),
    }
}

/// Rejects options that contradict each other.
fn check_column_options(def: &ast::ColumnDef) -> Result<()> {
    let count = |test: fn(&ColumnOption) -> bool| def.options.iter().filter(|it| test(&it.option)).count();
    let serial = usize::from(serial_type(&def.data_type).is_some());
    let not_null = serial
        + count(|it| matches!(it, ColumnOption::NotNull | ColumnOption::Generated { generation_expr: None, .. }));
    let problem = match serial + count(|it| matches!(it, ColumnOption::Default(_) | ColumnOption::Generated { .. })) {
        2.. => "more than one default, identity or generation expression",
        _ if not_null > 0 && count(|it| *it == ColumnOption::Null) > 0 => "conflicting NULL/NOT NULL declarations",
        _ => return Ok(()),
    };
    fail(SqlState::SYNTAX_ERROR, format!("{problem} for column \"{}\"", def.name.value))
}

/// Rejects unsupported table options, including those of other SQL dialects, so that none is silently ignored.
fn reject_unsupported_clauses(create: &ast::CreateTable) -> Result<()> {
    let extras = [
        (create.transient || create.volatile, "this kind of table"),
        (create.or_replace, "CREATE OR REPLACE TABLE"),
        (create.external || create.dynamic || create.iceberg, "this kind of table"),
        (create.like.is_some() || create.clone.is_some(), "CREATE TABLE LIKE"),
        (create.partition_by.is_some(), "this form of PARTITION BY"),
        (create.without_rowid || create.strict, "this table option"),
        (create.comment.is_some() || create.order_by.is_some(), "this table option"),
        (create.primary_key.is_some() || create.cluster_by.is_some(), "this table option"),
        (create.clustered_by.is_some() || create.location.is_some(), "this table option"),
    ];
    match extras.iter().find(|(present, _)| *present) {
        Some((_, what)) => Err(SqlError::unsupported(what)),
        None => Ok(()),
    }
}
