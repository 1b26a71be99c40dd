//! Executes the actions of ALTER TABLE on columns and constraints.

use rockpool_binder::Binder;
use rockpool_catalog::sequences;
use rockpool_catalog::session::Row;
use rockpool_catalog::{ColumnConversion, Table, decode_stored_row, encode_stored_row, index_prefix, is_system_column};
use rockpool_executor as exec;
use rockpool_parser::name::case_fold_ident;
use rockpool_plan::env::Context;
use rockpool_plan::{CacheIdAllocator, Expr, Plan, RowChecks, decode_stored_expr, resolve_exprs};
use rockpool_types::codec::prefix_end;
use rockpool_types::{CastContext, Direction, Result, SqlError, SqlState, Store, Type, Value, cast};
use sqlparser::ast::{self, AlterColumnOperation, AlterTableOperation as Op};

use super::generated::drop_unused_expressions;
use super::{Ddl, validate_new_identifier};

/// Rows per batch when rewriting a table.
const BATCH_ROWS: usize = 1_024;

/// Returns the position of a column that ALTER TABLE names.
pub(super) fn altered_column(table: &Table, name: &ast::Ident) -> Result<usize> {
    let name = case_fold_ident(name);
    table.column_or_error(&name).map_err(|missing| match is_system_column(&name) {
        true => SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, format!("cannot alter system column \"{name}\"")),
        false => missing,
    })
}

/// Returns the columns that an operation drops, renames or gives another type.
pub(super) fn redefined_columns(operation: &Op) -> &[ast::Ident] {
    match operation {
        Op::DropColumn { column_names, .. } => column_names,
        Op::RenameColumn { old_column_name: name, .. }
        | Op::AlterColumn { column_name: name, op: AlterColumnOperation::SetDataType { .. } } => {
            std::slice::from_ref(name)
        }
        _ => &[],
    }
}

impl Ddl<'_> {
    pub(super) fn apply_alter_operation(&mut self, table: &mut Table, operation: &Op) -> Result<()> {
        match operation {
            Op::AddColumn { if_not_exists, column_def, column_position: None, .. } => {
                self.alter_add_column(table, column_def, *if_not_exists)
            }
            Op::DropColumn { column_names, if_exists, drop_behavior, .. } => {
                let cascade = matches!(drop_behavior, Some(ast::DropBehavior::Cascade));
                column_names.iter().try_for_each(|name| self.drop_column(table, name, *if_exists, cascade))
            }
            Op::RenameColumn { old_column_name, new_column_name } => {
                let at = altered_column(table, old_column_name)?;
                let name = validate_new_identifier(new_column_name)?;
                if table.column_position(&name).is_some() || (is_system_column(&name) && !table.is_plain_view()) {
                    let message = format!("column \"{name}\" of relation \"{}\" already exists", table.name);
                    return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
                }
                table.columns[at].name = name;
                Ok(())
            }
            Op::AddConstraint { constraint, not_valid } => self.add_constraint(table, constraint, !not_valid),
            Op::DropConstraint { if_exists, name, drop_behavior } => {
                let cascade = matches!(drop_behavior, Some(ast::DropBehavior::Cascade));
                self.drop_constraint(table, &case_fold_ident(name), *if_exists, cascade)
            }
            Op::RenameConstraint { old_name, new_name } => self.rename_constraint(table, old_name, new_name),
            Op::ValidateConstraint { name } => self.validate_constraint(table, &case_fold_ident(name)),
            Op::AlterColumn { column_name, op } => {
                let at = altered_column(table, column_name)?;
                self.alter_column(table, at, op)
            }
            other => Err(SqlError::unsupported(format!("ALTER TABLE ... {other}"))),
        }
    }

    pub(super) fn alter_column(&mut self, table: &mut Table, at: usize, op: &AlterColumnOperation) -> Result<()> {
        let column = &table.columns[at];
        let changes_default = matches!(op, AlterColumnOperation::SetDefault { .. } | AlterColumnOperation::DropDefault);
        let computed = match (column.identity, &column.generated) {
            (Some(_), _) if changes_default || *op == AlterColumnOperation::DropNotNull => Some("an identity"),
            (_, Some(_)) if changes_default => Some("a generated"),
            _ => None,
        };
        if let Some(kind) = computed {
            let message = format!("column \"{}\" of relation \"{}\" is {kind} column", column.name, table.name);
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
        match op {
            AlterColumnOperation::SetDefault { value } => {
                table.columns[at].default = self.bind_column_default(value, &table.columns[at].ty)?;
                Ok(())
            }
            AlterColumnOperation::DropDefault => {
                table.columns[at].default = None;
                Ok(())
            }
            AlterColumnOperation::SetNotNull if table.columns[at].not_null => Ok(()),
            AlterColumnOperation::SetNotNull => {
                let name = table.columns[at].name.clone();
                self.for_each_row(table, |table, row, _| match row[at].is_null() {
                    true => Err(contains_nulls_error(table, &name)),
                    false => Ok(()),
                })?;
                table.columns[at].not_null = true;
                Ok(())
            }
            AlterColumnOperation::DropNotNull => {
                if table.primary_key_constraint().is_some_and(|key| key.columns.contains(&at)) {
                    let message = format!("column \"{}\" is in a primary key", table.columns[at].name);
                    return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
                }
                table.columns[at].not_null = false;
                Ok(())
            }
            AlterColumnOperation::SetDataType { data_type, using, .. } => {
                let ty = self.binder().bind_type(data_type)?;
                self.reject_type_change_under_view(table, at)?;
                self.reject_type_change_under_policy(table, at)?;
                let (collation, using) = rockpool_parser::collate_and_using(using.as_ref());
                self.change_collation(table, at, &ty, collation)?;
                super::table::check_column_type(&ty)?;
                self.change_type_and_expressions(table, at, &ty, using)?;
                let Some(mut sequence) = self.identity_sequence(table, at).filter(|it| it.ty != ty) else {
                    return Ok(());
                };
                // If a job fails, the sequence is left with bounds that are only wider than those of its column.
                if !matches!((&sequence.ty, &ty), (Type::Int2, _) | (_, Type::Int8)) {
                    self.forbid_job();
                }
                self.retype_sequence(&mut sequence, ty)?;
                self.writer.put_sequence_keeping_values(&sequence)
            }
            other => Err(SqlError::unsupported(format!("ALTER COLUMN ... {other}"))),
        }
    }

    /// Returns true if the statement is being planned as a job, and notes that the job must read every row.
    pub(super) fn leaves_scan_to_job(&mut self) -> bool {
        self.row_work.as_mut().map(|work| work.scans = true).is_some()
    }

    /// Keeps the statement from starting a job, because it changes something that a failed job would not undo.
    pub(super) fn forbid_job(&mut self) {
        self.row_work.iter_mut().for_each(|work| work.needs_transaction = true);
    }

    /// Visits all rows of a table, unless that is left to a job.
    pub(super) fn for_each_row(
        &mut self,
        table: &Table,
        mut visit: impl FnMut(&Table, &Row, &Context<'_>) -> Result<()>,
    ) -> Result<()> {
        if self.leaves_scan_to_job() {
            return Ok(());
        }
        let prefix = index_prefix(table.id, table.primary_index().id);
        let store = self.writer.store();
        let _owner = self.runtime.as_owner_for_maintenance(table);
        let ctx = Context::new(&*store, self.runtime);
        for pair in store.scan(&prefix, &prefix_end(&prefix), Direction::Forward)? {
            self.runtime.count_row_and_check_cancel()?;
            visit(table, &decode_stored_row(table, &pair?.1)?, &ctx)?;
        }
        Ok(())
    }

    fn alter_add_column(&mut self, table: &mut Table, def: &ast::ColumnDef, if_not_exists: bool) -> Result<()> {
        let name = case_fold_ident(&def.name);
        if table.column_position(&name).is_some() {
            if if_not_exists {
                let message = format!("column \"{name}\" of relation \"{}\" already exists, skipping", table.name);
                self.send_notice(SqlState::DUPLICATE_COLUMN, message);
                return Ok(());
            }
            let message = format!("column \"{name}\" of relation \"{}\" already exists", table.name);
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        }
        let (keys, indexes, checks) = (table.foreign_keys.len(), table.indexes.len(), table.checks.len());
        self.add_column(table, def)?;
        self.add_defaults(table, std::slice::from_ref(def))?;
        let at = table.columns.len() - 1;
        self.add_generation_expressions(table, std::slice::from_ref(def))?;
        let is_generated = table.columns[at].generated.is_some();
        if is_generated { self.fill_generated_column(table, at) } else { self.fill_new_column(table, at) }?;
        self.add_constraints(table, super::constraint::constraints_of_column(def)?)?;
        // A column without a default is NULL in every row, which satisfies any foreign key.
        let keys = if table.columns[at].default.is_none() && !is_generated && !table.columns[at].ty.is_domain() {
            table.foreign_keys.len()
        } else {
            keys
        };
        self.validate_new_constraints(table, keys, indexes, checks)
    }

    /// Gives existing rows a new column's default. A default that is the same for all rows is stored in the catalog.
    pub(super) fn fill_new_column(&mut self, table: &mut Table, at: usize) -> Result<()> {
        let column = &table.columns[at];
        let default = match column.ty.is_domain() {
            true if !self.has_rows(table)? => return Ok(()),
            true => Some(self.store_expression(&self.binder().default_value(table, at)?)?),
            false => column.default.clone(),
        };
        let value = match &default {
            None => Value::Null,
            Some(stored) => {
                let mut default = decode_stored_expr(stored, None)?;
                if self.is_eager() || default.is_volatile() {
                    let Some(work) = &mut self.row_work else { return self.backfill_column_default(table, at) };
                    work.rewrites = true;
                    work.conversions.push(ColumnConversion { column: at, value: stored.clone(), input: table.clone() });
                    return Ok(());
                }
                resolve_exprs(&mut [&mut default], &[], &mut CacheIdAllocator::default())?;
                exec::eval_constant(&default, &Context::new(self.writer.store(), self.runtime))?
            }
        };
        if column.not_null && value.is_null() && self.has_rows(table)? {
            return Err(contains_nulls_error(table, &column.name));
        }
        table.columns[at].missing = value;
        Ok(())
    }

    fn has_rows(&mut self, table: &Table) -> Result<bool> {
        let prefix = index_prefix(table.id, table.primary_index().id);
        let mut rows = self.writer.store().scan(&prefix, &prefix_end(&prefix), Direction::Forward)?;
        Ok(rows.next().transpose()?.is_some())
    }

    /// Writes a new column's default into all existing rows.
    fn backfill_column_default(&mut self, table: &Table, at: usize) -> Result<()> {
        let column = &table.columns[at];
        // A new serial or identity column's sequence is not yet in the catalog that expressions see, so advance it
        // directly.
        let used = column.default.as_ref().map_or(&[][..], |default| default.referenced_relations());
        let is_new = |id: u32| used.contains(&id) && self.catalog.sequence_by_id(id).is_none();
        let sequence = self.created_sequences.iter().find(|sequence| is_new(sequence.id)).cloned();
        let mut binder = Binder::new(self.catalog, self.runtime.session, self.runtime, self.source, &[]);
        let mut default = match sequence {
            Some(_) => Expr::null(column.ty.clone()),
            None => binder.default_value(table, at)?,
        };
        rockpool_plan::resolve_column_slots(&mut Plan::single_empty_row(), &mut [&mut default], &mut binder.once)?;
        // The tables of a tree take their values one after the other.
        let mut last =
            sequence.as_ref().map_or(Ok(None), |it| sequences::read_last_value(self.writer.store(), it.id))?;
        let runtime = self.runtime;
        self.rewrite_rows(table, |store, key, bytes| {
            let mut row = decode_stored_row(table, &bytes)?;
            row[at] = match &sequence {
                Some(sequence) => {
                    let next = sequences::next_value_after(sequence, last)?;
                    last = Some(next);
                    let ctx = Context::new(&*store, runtime);
                    cast(&Value::Int8(next), &Type::Int8, &column.ty, CastContext::Assignment, &ctx.eval)?
                }
                None => exec::eval_constant(&default, &Context::new(&*store, runtime))?,
            };
            if column.not_null && row[at].is_null() {
                return Err(contains_nulls_error(table, &column.name));
            }
            Ok(store.put(key, encode_stored_row(table, &row)?)?)
        })?;
        match (sequence, last) {
            (Some(sequence), Some(last)) => sequences::write_last_value(self.writer.store(), sequence.id, last),
            _ => Ok(()),
        }
    }

    /// Reads a table's stored rows in batches and passes each to `write`, which may modify the store. Does
    /// nothing if that is left to a job.
    pub(super) fn rewrite_rows(
        &mut self,
        table: &Table,
        mut write: impl FnMut(&mut dyn Store, Vec<u8>, Vec<u8>) -> Result<()>,
    ) -> Result<()> {
        if let Some(work) = &mut self.row_work {
            work.rewrites = true;
            return Ok(());
        }
        let prefix = index_prefix(table.id, table.primary_index().id);
        let end = prefix_end(&prefix);
        let mut start = prefix;
        loop {
            let store = self.writer.store();
            let batch: Vec<(Vec<u8>, Vec<u8>)> =
                store.scan(&start, &end, Direction::Forward)?.take(BATCH_ROWS).collect::<Result<_, _>>()?;
            let Some((last, _)) = batch.last() else { return Ok(()) };
            start = last.clone();
            start.push(0);
            for (key, bytes) in batch {
                self.runtime.count_row_and_check_cancel()?;
                write(store, key, bytes)?;
            }
        }
    }

    /// Validates new constraints against existing rows, and builds new indexes.
    pub(super) fn validate_new_constraints(
        &mut self,
        table: &Table,
        keys: usize,
        indexes: usize,
        checks: usize,
    ) -> Result<()> {
        for at in indexes..table.indexes.len() {
            self.build_index(table, at)?;
        }
        (checks..table.checks.len()).try_for_each(|at| self.validate_check(table, at))?;
        (keys..table.foreign_keys.len()).try_for_each(|at| self.validate_foreign_key(table, at))
    }

    /// Checks the existing rows against a CHECK constraint, unless it is NOT VALID.
    fn validate_check(&mut self, table: &Table, at: usize) -> Result<()> {
        if !table.checks[at].valid {
            return Ok(());
        }
        let mut bound = RowChecks::for_table(table)?;
        bound.resolve_slots()?;
        let (name, condition) = &bound.checks[at];
        self.for_each_row(table, |table, row, ctx| match exec::eval_row(condition, row, ctx)?.as_bool() {
            Some(false) => Err(check_violation_error(table, name)),
            _ => Ok(()),
        })
    }

    /// Checks the existing rows against a foreign key, unless it is NOT VALID.
    fn validate_foreign_key(&mut self, table: &Table, at: usize) -> Result<()> {
        let key = &table.foreign_keys[at];
        if key.valid {
            self.for_each_row(table, |table, row, ctx| exec::check_foreign_key(table, key, row, ctx))
        } else {
            Ok(())
        }
    }

    fn validate_constraint(&mut self, table: &mut Table, name: &str) -> Result<()> {
        self.require_constraint(table, name)?;
        if let Some(at) = table.checks.iter().position(|check| check.name == name) {
            let was_valid = std::mem::replace(&mut table.checks[at].valid, true);
            return if was_valid { Ok(()) } else { self.validate_check(table, at) };
        }
        if let Some(at) = table.foreign_keys.iter().position(|key| key.name == name) {
            let was_valid = std::mem::replace(&mut table.foreign_keys[at].valid, true);
            return if was_valid { Ok(()) } else { self.validate_foreign_key(table, at) };
        }
        let message =
            format!("constraint \"{name}\" of relation \"{}\" is not a foreign key or check constraint", table.name);
        Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message))
    }

    fn add_constraint(&mut self, table: &mut Table, constraint: &ast::TableConstraint, valid: bool) -> Result<()> {
        if !valid && !matches!(constraint, ast::TableConstraint::Check(_) | ast::TableConstraint::ForeignKey(_)) {
            let message = "only CHECK and FOREIGN KEY constraints can be marked NOT VALID";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        match constraint {
            ast::TableConstraint::PrimaryKeyUsingIndex(given) => {
                return self.add_constraint_using_index(table, given, true);
            }
            ast::TableConstraint::UniqueUsingIndex(given) => {
                return self.add_constraint_using_index(table, given, false);
            }
            _ => {}
        }
        let (keys, indexes, checks) = (table.foreign_keys.len(), table.indexes.len(), table.checks.len());
        self.add_table_constraint(table, constraint)?;
        table.foreign_keys[keys..].iter_mut().for_each(|key| key.valid = valid);
        table.checks[checks..].iter_mut().for_each(|check| check.valid = valid);

        self.validate_new_constraints(table, keys, indexes, checks)
    }

    fn drop_constraint(&mut self, table: &mut Table, name: &str, if_exists: bool, cascade: bool) -> Result<()> {
        if let Some(at) = table.checks.iter().position(|check| check.name == name) {
            table.checks.remove(at);
            return Ok(());
        }
        if let Some(at) = table.foreign_keys.iter().position(|key| key.name == name) {
            table.foreign_keys.remove(at);
            return Ok(());
        }
        if let Some(at) = table.indexes.iter().position(|index| index.constraint && index.name == name) {
            self.release_index(table, at, cascade)?;
            if at == 0 {
                self.drop_primary_key(table)?;
                return self.drop_views_of_primary_key(table, name, cascade);
            }
            let index = table.indexes.remove(at);
            drop_unused_expressions(table);
            return self.discard_index(table.id, index.id);
        }
        if if_exists {
            let message = format!("constraint \"{name}\" of relation \"{}\" does not exist, skipping", table.name);
            self.send_notice(SqlState::SUCCESSFUL_COMPLETION, message);
            return Ok(());
        }
        let message = format!("constraint \"{name}\" of relation \"{}\" does not exist", table.name);
        Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message))
    }
}

pub(crate) fn check_violation_error(table: &Table, name: &str) -> SqlError {
    let message = format!("check constraint \"{name}\" of relation \"{}\" is violated by some row", table.name);
    SqlError::new(SqlState::CHECK_VIOLATION, message).with_table(&table.schema, &table.name).with_constraint(name)
}

pub(crate) fn contains_nulls_error(table: &Table, column: &str) -> SqlError {
    let message = format!("column \"{column}\" of relation \"{}\" contains null values", table.name);
    SqlError::new(SqlState::NOT_NULL_VIOLATION, message).with_table(&table.schema, &table.name).with_column(column)
}
