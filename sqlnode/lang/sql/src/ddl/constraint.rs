//! Adds column and table constraints: it dispatches all kinds, and defines PRIMARY KEY, UNIQUE and CHECK.

use rockpool_catalog::{Check, Deferral, Index, StoredExpr, Table};
use rockpool_parser::name::case_fold_ident;
use rockpool_types::{Result, SqlError, SqlState, Type};
use sqlparser::ast::{self, ColumnOption, Spanned, TableConstraint};

use super::Ddl;

/// Returns a column's constraints as constraints of its table.
pub(super) fn constraints_of_column(def: &ast::ColumnDef) -> Result<Vec<TableConstraint>> {
    let mut found = Vec::new();
    for ast::ColumnOptionDef { name, option } in def.options.iter().cloned() {
        let columns = vec![ast::IndexColumn::from(def.name.clone())];
        found.push(match option {
            ColumnOption::PrimaryKey(key) => {
                TableConstraint::PrimaryKey(ast::PrimaryKeyConstraint { name, columns, ..key })
            }
            ColumnOption::Unique(key) => TableConstraint::Unique(ast::UniqueConstraint { name, columns, ..key }),
            ColumnOption::ForeignKey(key) => {
                TableConstraint::ForeignKey(ast::ForeignKeyConstraint { name, columns: vec![def.name.clone()], ..key })
            }
            ColumnOption::Check(check) => TableConstraint::Check(ast::CheckConstraint { name, ..check }),
            ColumnOption::Null
            | ColumnOption::NotNull
            | ColumnOption::Default(_)
            | ColumnOption::Generated { .. }
            | ColumnOption::Collation(_) => continue,
            other => return Err(SqlError::unsupported(format!("the column option {other}"))),
        });
    }
    Ok(found)
}

impl Ddl<'_> {
    /// Adds the constraints of a new table or column. A unique constraint without a name is left out if it repeats a key.
    pub(super) fn add_constraints(&mut self, table: &mut Table, mut constraints: Vec<TableConstraint>) -> Result<()> {
        constraints.sort_by_key(|it| {
            (!matches!(it, TableConstraint::PrimaryKey(_)), matches!(it, TableConstraint::ForeignKey(_)))
        });
        for constraint in &constraints {
            self.add_table_constraint(table, constraint)?;
            if let (TableConstraint::Unique(ast::UniqueConstraint { name: None, .. }), [earlier @ .., new]) =
                (constraint, &table.indexes[..])
                && earlier
                    .iter()
                    .any(|it| *it == Index { id: it.id, name: it.name.clone(), primary: it.primary, ..new.clone() })
            {
                table.indexes.pop();
            }
        }
        Ok(())
    }

    fn key_index(&self, table: &Table, columns: &[ast::IndexColumn], include: &[ast::Ident]) -> Result<Index> {
        let (columns, included) =
            (self.constraint_columns(table, columns)?, self.include_column_positions(table, include)?);
        Ok(Index { columns, included, unique: true, constraint: true, ..Index::default() })
    }

    pub(super) fn add_table_constraint(&mut self, table: &mut Table, constraint: &TableConstraint) -> Result<()> {
        match constraint {
            TableConstraint::PrimaryKey(key) => {
                let index = Index {
                    primary: true,
                    deferral: deferral_from_ast(&key.characteristics)?,
                    ..self.key_index(table, &key.columns, &key.include)?
                };
                self.add_index(table, key.name.as_ref().map(case_fold_ident), index).map(drop)
            }
            TableConstraint::Unique(key) => {
                let nulls_not_distinct = key.nulls_distinct == ast::NullsDistinctOption::NotDistinct;
                let index = Index {
                    nulls_not_distinct,
                    deferral: deferral_from_ast(&key.characteristics)?,
                    ..self.key_index(table, &key.columns, &key.include)?
                };
                self.add_index(table, key.name.as_ref().map(case_fold_ident), index).map(drop)
            }
            TableConstraint::Exclude(given) => self.add_exclusion_constraint(table, given),
            TableConstraint::ForeignKey(key) => {
                let mut columns = Vec::new();
                for column in &key.columns {
                    columns.push(self.key_column_position(table, column)?);
                }
                self.add_foreign_key(table, key.name.as_ref().map(case_fold_ident), columns, key)
            }
            TableConstraint::Check(check) => self
                .add_check_constraint(table, check.name.as_ref().map(case_fold_ident), &check.expr, check.no_inherit)
                .map(drop),
            other => Err(SqlError::unsupported(format!("the constraint {other}"))),
        }
    }

    pub(super) fn key_column_position(&self, table: &Table, ident: &ast::Ident) -> Result<usize> {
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

    /// Gives an index its name and OID, adds it to a table and returns its position. The caller builds a secondary one.
    pub(super) fn add_index(&mut self, table: &mut Table, name: Option<String>, mut index: Index) -> Result<usize> {
        if index.primary && table.primary_key_constraint().is_some() {
            let message = format!("multiple primary keys for table \"{}\" are not allowed", table.name);
            return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
        if index.nulls_not_distinct && index.deferral != Deferral::Never {
            return Err(SqlError::unsupported("a deferrable constraint with NULLS NOT DISTINCT"));
        }
        self.check_key_types(table, &index.columns)?;
        let label = match () {
            () if index.primary => "pkey",
            () if index.is_exclusion() => "excl",
            () if index.constraint => "key",
            () => "idx",
        };
        let named = if index.primary { vec![] } else { [&index.columns[..], &index.included].concat() };
        index.name = self.choose_constraint_name(table, name, &named, label)?;
        // Rows cannot be stored under a deferrable key, which may have duplicates for a while.
        if index.primary && index.deferral == Deferral::Never {
            return self.store_rows_under(table, index).map(|()| 0);
        }
        for at in index.columns.iter().filter(|_| index.primary) {
            self.alter_column(table, *at, &ast::AlterColumnOperation::SetNotNull)?;
        }
        table.indexes.push(Index { id: self.writer.allocate_oid(), ..index });
        Ok(table.indexes.len() - 1)
    }

    fn store_rows_under(&mut self, table: &mut Table, key: Index) -> Result<()> {
        let before = (!table.primary_index().columns.is_empty()).then(|| table.clone());
        key.columns.iter().for_each(|at| table.columns[*at].not_null = true);
        table.indexes[0] = Index { id: table.indexes[0].id, nulls_not_distinct: false, ..key };
        before.map_or(Ok(()), |before| self.switch_to_new_primary_key(&before, table))
    }

    /// Binds a CHECK condition against the table's new definition.
    pub(super) fn bind_check_condition(&self, table: &Table, given: &ast::Expr) -> Result<StoredExpr> {
        let bound = self.with_preview_binder(|binder| binder.bind_stored_expr(given, Some(table), &Type::Bool))?;
        if bound.has_subquery() {
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot use subquery in check constraint"));
        }
        self.store_expression(&bound)
    }

    /// Adds a check, or makes the same inherited one the table's own too. Returns its OID.
    pub(super) fn add_check_constraint(
        &mut self,
        table: &mut Table,
        name: Option<String>,
        condition: &ast::Expr,
        no_inherit: bool,
    ) -> Result<u32> {
        let condition = self.bind_check_condition(table, condition)?;
        let mut check = Check {
            no_inherit,
            ..Check::new(self.writer.allocate_oid(), name.clone().unwrap_or_default(), condition, false)
        };
        if let Some(at) = table.checks.iter().position(|it| it.name == check.name && !it.is_local)
            && self.has_matching_check(table, &check, table)?
        {
            self.notice_merge("constraint", &check.name);
            table.checks[at].is_local = true;
            return Ok(table.checks[at].id);
        }
        let columns = Some(check.condition.referenced_columns()).filter(|columns| columns.len() == 1);
        (check.name, check.valid) =
            (self.choose_constraint_name(table, name, columns.unwrap_or_default(), "check")?, true);
        let id = check.id;
        table.checks.push(check);
        Ok(id)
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
