//! Adds column and table constraints: PRIMARY KEY, UNIQUE, CHECK and FOREIGN KEY.

use rockpool_binder::Binder;
use rockpool_catalog::{
    Check, Deferral, ForeignKey, Index, OnCommit, ReferentialAction, Relation, StoredExpr, Table, TableColumn,
    is_temporary_schema,
};
use rockpool_parser::name::{case_fold_ident, name_parts};
use rockpool_types::{Result, SqlError, SqlState, Type};
use sqlparser::ast::{self, ColumnOption, Spanned, TableConstraint};

use super::Ddl;

impl Ddl<'_> {
    pub(super) fn add_column_constraints(&mut self, table: &mut Table, def: &ast::ColumnDef) -> Result<()> {
        let at = table.column_or_error(&case_fold_ident(&def.name))?;
        for option in &def.options {
            let name = option.name.as_ref().map(case_fold_ident);
            match &option.option {
                ColumnOption::Null | ColumnOption::NotNull | ColumnOption::Default(_) => {}
                ColumnOption::Generated { .. } => {}
                ColumnOption::PrimaryKey(key) => {
                    reject_deferrable_primary_key(&key.characteristics)?;
                    self.add_primary_key(table, name, vec![at])?;
                }
                ColumnOption::Unique(unique) => {
                    self.add_unique_constraint(table, name, vec![at], vec![], unique)?;
                }
                ColumnOption::ForeignKey(key) => {
                    self.add_foreign_key(table, key.name.as_ref().map(case_fold_ident).or(name), vec![at], key)?;
                }
                ColumnOption::Check(check) => {
                    self.add_check_constraint(
                        table,
                        check.name.as_ref().map(case_fold_ident).or(name),
                        &check.expr,
                        Some(at),
                    )?;
                }
                ColumnOption::Collation(_) => {}
                other => return Err(SqlError::unsupported(format!("the column option {other}"))),
            }
        }
        Ok(())
    }

    pub(super) fn add_table_constraint(&mut self, table: &mut Table, constraint: &TableConstraint) -> Result<()> {
        match constraint {
            TableConstraint::PrimaryKey(key) => {
                reject_deferrable_primary_key(&key.characteristics)?;
                let columns = self.constraint_columns(table, &key.columns)?;
                let included = self.include_column_positions(table, &key.include)?;
                self.add_primary_key(table, key.name.as_ref().map(case_fold_ident), columns)?;
                table.indexes[0].included = included;
                Ok(())
            }
            TableConstraint::Unique(unique) => {
                let columns = self.constraint_columns(table, &unique.columns)?;
                let included = self.include_column_positions(table, &unique.include)?;
                self.add_unique_constraint(table, unique.name.as_ref().map(case_fold_ident), columns, included, unique)
            }
            TableConstraint::ForeignKey(key) => {
                let mut columns = Vec::new();
                for column in &key.columns {
                    columns.push(self.key_column_position(table, column)?);
                }
                self.add_foreign_key(table, key.name.as_ref().map(case_fold_ident), columns, key)
            }
            TableConstraint::Check(check) => {
                self.add_check_constraint(table, check.name.as_ref().map(case_fold_ident), &check.expr, None)
            }
            other => Err(SqlError::unsupported(format!("the constraint {other}"))),
        }
    }

    fn key_column_position(&self, table: &Table, ident: &ast::Ident) -> Result<usize> {
        let name = case_fold_ident(ident);
        table.column_position(&name).ok_or_else(|| {
            let message = format!("column \"{name}\" named in key does not exist");
            SqlError::new(SqlState::UNDEFINED_COLUMN, message).at(self.source.char_position(ident.span.start))
        })
    }

    /// Resolves the columns of an INCLUDE clause to their positions.
    pub(super) fn include_column_positions(&self, table: &Table, names: &[ast::Ident]) -> Result<Vec<usize>> {
        let place = |name: &ast::Ident| {
            table.column_position(&case_fold_ident(name)).ok_or_else(|| {
                let message = format!("column \"{}\" does not exist", case_fold_ident(name));
                SqlError::new(SqlState::UNDEFINED_COLUMN, message).at(self.source.char_position(name.span.start))
            })
        };
        names.iter().map(place).collect()
    }

    fn constraint_columns(&self, table: &Table, columns: &[ast::IndexColumn]) -> Result<Vec<usize>> {
        let mut places = Vec::new();
        for column in columns {
            let options = &column.column.options;
            if options.sort.is_some() || options.nulls_first.is_some() || column.operator_class.is_some() {
                let message = "constraint columns cannot specify a sort order or operator class";
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message)
                    .at(self.source.char_position(column.column.expr.span().start)));
            }
            let ast::Expr::Identifier(ident) = &column.column.expr else {
                return Err(SqlError::unsupported("an expression in a constraint"));
            };
            let at = self.key_column_position(table, ident)?;
            if places.contains(&at) {
                let message = format!("column \"{}\" appears twice in constraint", case_fold_ident(ident));
                return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
            }
            places.push(at);
        }
        Ok(places)
    }

    /// Rejects key columns whose type has no ordering.
    pub(super) fn check_key_types(&self, table: &Table, columns: &[usize]) -> Result<()> {
        for &at in columns {
            let ty = &table.columns[at].ty;
            if matches!(ty, Type::Json) || rockpool_types::func::resolve_operator("<", Some(ty), ty).is_err() {
                let message = format!("data type {ty} has no default operator class for access method \"btree\"");
                return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
            }
        }
        Ok(())
    }

    /// Returns the given constraint name after checking that it is unused, or generates one from the table and column
    /// names.
    pub(super) fn choose_constraint_name(
        &self,
        table: &Table,
        given: Option<String>,
        columns: &[usize],
        suffix: &str,
    ) -> Result<String> {
        let taken: Vec<String> = table
            .indexes
            .iter()
            .map(|index| &index.name)
            .chain(table.foreign_keys.iter().map(|key| &key.name))
            .chain(table.checks.iter().map(|check| &check.name))
            .chain([&table.name])
            .chain(&self.claimed_names)
            .cloned()
            .collect();
        match given {
            Some(name) => {
                rockpool_catalog::check_identifier_length(&name)?;
                if taken.contains(&name) {
                    let message = format!("constraint \"{name}\" for relation \"{}\" already exists", table.name);
                    return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
                }
                // The index behind a key constraint shares the namespace of relations.
                if matches!(suffix, "pkey" | "key") && self.catalog.relation(&table.schema, &name).is_some() {
                    let message = format!("relation \"{name}\" already exists");
                    return Err(SqlError::new(SqlState::DUPLICATE_TABLE, message));
                }
                Ok(name)
            }
            None => {
                let mut parts = vec![table.name.as_str()];
                parts.extend(columns.iter().map(|&at| name_in_index(&table.columns[at])));
                parts.push(suffix);
                Ok(self.catalog.unused_name(&table.schema, &parts.join("_"), &taken))
            }
        }
    }

    pub(super) fn add_primary_key(
        &mut self,
        table: &mut Table,
        name: Option<String>,
        columns: Vec<usize>,
    ) -> Result<()> {
        let is_new = table.indexes[0].columns.is_empty();
        if !is_new && table.has_primary_key() {
            let message = format!("multiple primary keys for table \"{}\" are not allowed", table.name);
            return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
        self.check_key_types(table, &columns)?;
        let name = self.choose_constraint_name(table, name, &[], "pkey")?;
        let before = (!is_new).then(|| table.clone());
        for &at in &columns {
            table.columns[at].not_null = true;
        }
        let index = &mut table.indexes[0];
        index.columns = columns;
        index.name = name;
        index.constraint = true;
        match before {
            Some(before) => self.switch_to_new_primary_key(&before, table),
            None => Ok(()),
        }
    }

    fn add_unique_constraint(
        &mut self,
        table: &mut Table,
        name: Option<String>,
        columns: Vec<usize>,
        included: Vec<usize>,
        given: &ast::UniqueConstraint,
    ) -> Result<()> {
        let deferral = deferral_from_ast(&given.characteristics)?;
        let nulls_not_distinct = given.nulls_distinct == ast::NullsDistinctOption::NotDistinct;
        if nulls_not_distinct && deferral != Deferral::Never {
            return Err(SqlError::unsupported("a deferrable constraint with NULLS NOT DISTINCT"));
        }
        self.check_key_types(table, &columns)?;
        let name = self.choose_constraint_name(table, name, &columns, "key")?;
        let id = self.writer.allocate_oid();
        let (unique, primary, constraint, predicate) = (true, false, true, None);
        let forms = vec![];
        table.indexes.push(Index {
            id,
            name,
            columns,
            unique,
            primary,
            constraint,
            predicate,
            forms,
            included,
            deferral,
            nulls_not_distinct,
        });
        Ok(())
    }

    /// Binds a CHECK condition against the table's new definition.
    pub(super) fn bind_check_condition(&self, table: &Table, given: &ast::Expr) -> Result<StoredExpr> {
        let mut binder = Binder::new(self.catalog, self.runtime.session, self.runtime, self.source, &[]);
        let bound = binder.bind_stored_expr(given, Some(table), &Type::Bool)?;
        if bound.has_subquery() {
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot use subquery in check constraint"));
        }
        self.store_expression(&bound)
    }

    pub(super) fn add_check_constraint(
        &mut self,
        table: &mut Table,
        name: Option<String>,
        condition: &ast::Expr,
        column: Option<usize>,
    ) -> Result<()> {
        let condition = self.bind_check_condition(table, condition)?;
        let columns: Vec<usize> = match (column, condition.referenced_columns()) {
            (Some(at), _) => vec![at],
            (None, [only]) => vec![*only],
            (None, _) => vec![],
        };
        let name = self.choose_constraint_name(table, name, &columns, "check")?;
        let id = self.writer.allocate_oid();
        table.checks.push(Check { id, name, condition, valid: true });
        Ok(())
    }

    pub(super) fn add_foreign_key(
        &mut self,
        table: &mut Table,
        name: Option<String>,
        columns: Vec<usize>,
        key: &ast::ForeignKeyConstraint,
    ) -> Result<()> {
        let deferral = deferral_from_ast(&key.characteristics)?;
        let can_store_full = self.runtime.session.require_version(7, "MATCH FULL on several columns");
        let match_full = match key.match_kind {
            None | Some(ast::ConstraintReferenceMatchKind::Simple) => false,
            // The two differ only for a key in which some columns, but not all, are NULL.
            Some(ast::ConstraintReferenceMatchKind::Full) if columns.len() == 1 => can_store_full.is_ok(),
            Some(ast::ConstraintReferenceMatchKind::Full) => can_store_full.map(|()| true)?,
            Some(_) => return Err(SqlError::unsupported("MATCH PARTIAL")),
        };
        let parts = name_parts(&key.foreign_table)?;
        let own = parts.last() == Some(&table.name)
            && match parts.as_slice() {
                [_] => self.path.contains(&table.schema),
                [schema, _] => *schema == table.schema,
                _ => false,
            };
        let found = match self.find_relation(&key.foreign_table)? {
            // A new temporary table hides any other of its name.
            _ if own && is_temporary_schema(&table.schema) => None,
            Some(Relation::Table(parent)) if parent.id == table.id => None,
            None if own => None,
            _ => Some(self.table_for_update(&key.foreign_table)?),
        };
        let parent = found.as_ref().unwrap_or(table);
        if is_temporary_schema(&parent.schema) != is_temporary_schema(&table.schema) {
            let kind = if is_temporary_schema(&table.schema) { "temporary" } else { "permanent" };
            let message = format!("constraints on {kind} tables may reference only {kind} tables");
            return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
        if parent.on_commit == OnCommit::DeleteRows && table.on_commit == OnCommit::PreserveRows {
            return Err(SqlError::unsupported(
                "a foreign key to a table that ON COMMIT empties, from one that it keeps",
            ));
        }
        let mut parent_columns = Vec::new();
        for column in &key.referred_columns {
            let name = case_fold_ident(column);
            parent_columns.push(parent.column_position(&name).ok_or_else(|| {
                let message = format!("column \"{name}\" referenced in foreign key constraint does not exist");
                SqlError::new(SqlState::UNDEFINED_COLUMN, message).at(self.source.char_position(column.span.start))
            })?);
        }
        if parent_columns.is_empty() {
            if !parent.has_primary_key() || parent.primary_index().columns.is_empty() {
                let message = format!("there is no primary key for referenced table \"{}\"", parent.name);
                return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
            }
            parent_columns = parent.primary_index().columns.clone();
        }
        if parent_columns.len() != columns.len() {
            let message = "number of referencing and referenced columns for foreign key disagree";
            return Err(SqlError::new(SqlState::INVALID_FOREIGN_KEY, message));
        }
        if !parent.indexes.iter().any(|index| {
            index.can_be_referenced_by(&parent_columns) && self.catalog.is_complete_index(parent.id, index.id)
        }) {
            let same = |index: &&Index| {
                index.columns.len() == parent_columns.len()
                    && index.columns.iter().all(|column| parent_columns.contains(column))
            };
            if parent.indexes.iter().filter(same).any(|index| index.unique && index.deferral != Deferral::Never) {
                let message =
                    format!("cannot use a deferrable unique constraint for referenced table \"{}\"", parent.name);
                return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
            }
            let message =
                format!("there is no unique constraint matching given keys for referenced table \"{}\"", parent.name);
            return Err(SqlError::new(SqlState::INVALID_FOREIGN_KEY, message));
        }
        for (&child, &other) in columns.iter().zip(&parent_columns) {
            let (a, b) = (&table.columns[child].ty, &parent.columns[other].ty);
            if !fk_types_compatible(a, b) {
                let name = name.unwrap_or_else(|| format!("{}_{}_fkey", table.name, table.columns[child].name));
                let message = format!("foreign key constraint \"{name}\" cannot be implemented");
                return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).with_detail(format!(
                    "Key columns \"{}\" and \"{}\" are of incompatible types: {a} and {b}.",
                    table.columns[child].name, parent.columns[other].name
                )));
            }
        }
        let (on_delete, on_update) =
            (referential_action_from_ast(key.on_delete), referential_action_from_ast(key.on_update));
        let sets_value = |action| matches!(action, ReferentialAction::SetNull | ReferentialAction::SetDefault);
        if (sets_value(on_delete) || sets_value(on_update) || on_update == ReferentialAction::Cascade)
            && columns.iter().any(|&at| table.columns[at].generated.is_some())
        {
            let message = "invalid action for foreign key constraint containing generated column";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
        if (sets_value(on_update) || on_update == ReferentialAction::Cascade)
            && parent_columns.iter().any(|&at| parent.columns[at].generated.is_some())
        {
            return Err(SqlError::unsupported("an ON UPDATE action for a reference to a generated column"));
        }
        self.require_on_table(parent, &parent_columns, rockpool_types::Privileges::REFERENCES)?;
        let parent_id = parent.id;
        let name = self.choose_constraint_name(table, name, &columns, "fkey")?;
        table.foreign_keys.push(ForeignKey {
            id: self.writer.allocate_oid(),
            name,
            columns,
            parent: parent_id,
            match_full,
            parent_columns,
            on_delete,
            on_update,
            deferral,
            valid: true,
        });
        Ok(())
    }

    /// Executes ALTER CONSTRAINT, which changes when a foreign key is checked.
    pub(super) fn alter_deferral(
        &self,
        table: &mut Table,
        name: &ast::Ident,
        given: ast::ConstraintCharacteristics,
    ) -> Result<()> {
        let name = case_fold_ident(name);
        self.require_constraint(table, &name)?;
        let Some(key) = table.foreign_keys.iter_mut().find(|key| key.name == name) else {
            let message =
                format!("constraint \"{name}\" of relation \"{}\" is not a foreign key constraint", table.name);
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        };
        key.deferral = deferral_from_ast(&Some(given))?;
        Ok(())
    }
}

/// Returns a column's part in the default name of an index: for an expression, its function's name or `expr`.
fn name_in_index(column: &TableColumn) -> &str {
    let is_name = |name: &&str| {
        !name.is_empty() && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_')
    };
    match column.hidden {
        true => column.name.split_once('(').map(|(name, _)| name).filter(is_name).unwrap_or("expr"),
        false => &column.name,
    }
}

/// Returns true if a foreign key column of type `a` may reference a column of type `b`.
pub(super) fn fk_types_compatible(a: &Type, b: &Type) -> bool {
    let (a, b) = (a.without_domain(), b.without_domain());
    let integers = |ty: &Type| matches!(ty, Type::Int2 | Type::Int4 | Type::Int8);
    let texts = |ty: &Type| matches!(ty, Type::Text | Type::Varchar(_));
    a.same_base(b) || (integers(a) && integers(b)) || (texts(a) && texts(b))
}

fn referential_action_from_ast(given: Option<ast::ReferentialAction>) -> ReferentialAction {
    match given {
        None | Some(ast::ReferentialAction::NoAction) => ReferentialAction::NoAction,
        Some(ast::ReferentialAction::Restrict) => ReferentialAction::Restrict,
        Some(ast::ReferentialAction::Cascade) => ReferentialAction::Cascade,
        Some(ast::ReferentialAction::SetNull) => ReferentialAction::SetNull,
        Some(ast::ReferentialAction::SetDefault) => ReferentialAction::SetDefault,
    }
}

/// Converts a constraint's DEFERRABLE and INITIALLY clauses to a `Deferral`.
pub(super) fn deferral_from_ast(characteristics: &Option<ast::ConstraintCharacteristics>) -> Result<Deferral> {
    let Some(given) = characteristics else { return Ok(Deferral::Never) };
    if given.enforced == Some(false) {
        return Err(SqlError::unsupported("an unenforced constraint"));
    }
    match (given.deferrable, given.initially) {
        (Some(false), Some(ast::DeferrableInitial::Deferred)) => {
            let message = "constraint declared INITIALLY DEFERRED must be DEFERRABLE";
            Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
        }
        (_, Some(ast::DeferrableInitial::Deferred)) => Ok(Deferral::Deferred),
        (Some(true), _) => Ok(Deferral::Immediate),
        _ => Ok(Deferral::Never),
    }
}

/// Rejects a deferrable primary key. Rows are stored under that key, so even temporary duplicates are impossible.
pub(super) fn reject_deferrable_primary_key(characteristics: &Option<ast::ConstraintCharacteristics>) -> Result<()> {
    match deferral_from_ast(characteristics)? {
        Deferral::Never => Ok(()),
        Deferral::Immediate | Deferral::Deferred => Err(SqlError::unsupported("a deferrable primary key")),
    }
}
