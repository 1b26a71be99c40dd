//! Binds INSERT, UPDATE and DELETE. `plan/dml.rs` describes the resulting plans.

use std::borrow::Cow;
use std::sync::Arc;

use rockpool_catalog::{Identity, Table, TriggerEvent};
use rockpool_parser::Overriding;
use rockpool_parser::name::{case_fold_ident, name_parts};
use rockpool_plan::{
    Assignment, Change, ConflictAction, Delete, Expr, ForeignKeyActions, Insert, JoinKind, OnConflict, Plan, Returning,
    RowChecks, SequenceCall, Update, decode_stored_expr,
};
use rockpool_types::{CastContext, Result, SqlError, SqlState, Type};
use sqlparser::ast::{self, AssignmentTarget, FromTable, SelectItem, SetExpr, TableObject};

use super::foreign_key_actions::RowEvent;
use super::target::Target;
use super::{Aggregates, Binder, Scope, ScopeTable, SetFunctions};

/// An INSERT target: a column, or a field, element or slice of one.
struct InsertTarget {
    column: usize,
    part: Option<Vec<ast::AccessExpr>>,
}

/// The columns that an INSERT gives values for.
pub(super) struct InsertTargets {
    list: Vec<InsertTarget>,
    /// True if the statement has a column list.
    named: bool,
    /// Without a column list, the error for a value beyond `list`, if a view has further columns.
    beyond: Option<SqlError>,
}

impl InsertTargets {
    /// Returns the targets for rows of `width` values.
    fn take(mut self, width: usize) -> Result<Vec<InsertTarget>> {
        let syntax_error = |message| SqlError::new(SqlState::SYNTAX_ERROR, message);
        if width > self.list.len() {
            return Err(self.beyond.unwrap_or_else(|| syntax_error("INSERT has more expressions than target columns")));
        }
        if width < self.list.len() && self.named {
            return Err(syntax_error("INSERT has more target columns than expressions"));
        }
        self.list.truncate(width);
        Ok(self.list)
    }
}

impl Binder<'_> {
    pub fn bind_change(&mut self, statement: &ast::Statement) -> Result<Change> {
        (self.is_top_level, self.is_in_statement) = (false, true);
        self.routines.event = match statement {
            ast::Statement::Insert(_) => Some(TriggerEvent::Insert),
            ast::Statement::Update(_) => Some(TriggerEvent::Update),
            ast::Statement::Delete(_) => Some(TriggerEvent::Delete),
            _ => None,
        };
        let mut change = match statement {
            ast::Statement::Insert(insert) => Change::Insert(Box::new(self.bind_insert(insert)?)),
            ast::Statement::Update(update) => Change::Update(Box::new(self.bind_update(update)?)),
            ast::Statement::Delete(delete) => Change::Delete(Box::new(self.bind_delete(delete)?)),
            ast::Statement::Merge(merge) => Change::Merge(Box::new(self.bind_merge(merge)?)),
            _ => return Err(SqlError::unsupported("this data-modifying statement")),
        };
        self.secure_change(&mut change).map(|()| change)
    }

    /// Returns a column's default expression, or NULL if it has none.
    pub fn default_value(&mut self, table: &Table, column: usize) -> Result<Expr> {
        let column = &table.columns[column];
        if column.hidden && column.generated.is_none() && column.ty == Type::Int8 {
            return Ok(Expr::RowId);
        }
        if column.dropped || column.generated.is_some() {
            return Ok(Expr::null(column.ty.clone()));
        }
        let of_domain = self.catalog.domain(&column.ty).map(|domain| domain.default.as_ref());
        let stored = column.default.as_ref().or(of_domain.flatten());
        stored.iter().flat_map(|it| it.referenced_relations()).for_each(|id| self.note_routine(*id));
        let default = match stored {
            Some(default) => decode_stored_expr(default, None)?,
            None => Expr::null(column.ty.without_domain().clone()),
        };
        self.calls_nextval |=
            default.any_subexpr(&|part| matches!(part, Expr::Sequence { call: SequenceCall::Next, .. }));
        if of_domain.is_some() { self.coerce_for_assignment(default, &column.ty, &column.name) } else { Ok(default) }
    }

    fn bind_insert(&mut self, insert: &ast::Insert) -> Result<Insert> {
        let extras = [
            (insert.or.is_some() || insert.ignore || insert.replace_into, "INSERT OR, IGNORE or REPLACE"),
            (insert.overwrite || insert.partitioned.is_some(), "INSERT OVERWRITE"),
            (!insert.assignments.is_empty(), "INSERT ... SET"),
            (insert.priority.is_some() || insert.insert_alias.is_some(), "this form of INSERT"),
            (insert.output.is_some() || insert.settings.is_some() || insert.format_clause.is_some(), "OUTPUT"),
            (insert.multi_table_insert_type.is_some() || !insert.after_columns.is_empty(), "this form of INSERT"),
            (insert.has_table_keyword || !insert.optimizer_hints.is_empty(), "this form of INSERT"),
        ];
        if let Some((_, what)) = extras.iter().find(|(present, _)| *present) {
            return Err(SqlError::unsupported(what));
        }
        let TableObject::TableName(name) = &insert.table else {
            return Err(SqlError::unsupported("INSERT into anything but a table"));
        };
        let target = self.bind_target(name, insert.table_alias.as_ref().map(|alias| case_fold_ident(&alias.alias)))?;
        let (table, targets) = (target.table().clone(), self.bind_insert_targets(&insert.columns, &target)?);
        let source = self.bind_insert_source(insert, &table, targets)?;
        let checks = RowChecks::for_table(&table)?;
        let conflict = match &insert.on {
            None => None,
            Some(ast::OnInsert::OnConflict(conflict)) => Some(self.bind_on_conflict(conflict, &target, name)?),
            Some(_) => return Err(SqlError::unsupported("ON DUPLICATE KEY UPDATE")),
        };
        let referrers = match &conflict {
            Some(OnConflict { action: ConflictAction::Update { assignments, .. }, .. }) => {
                self.plan_foreign_key_actions(&table, [update_event(assignments)])?
            }
            _ => ForeignKeyActions::default(),
        };
        let (mut row, view_checks, xmax) = (target.row(), target.view_checks(), self.new_column_id());
        self.scopes.push(Scope { tables: vec![ScopeTable { xmax: Some(xmax), ..target.entry }] });
        let returning = self.bind_returning(insert.returning.as_deref());
        self.scopes.pop();
        let returning = returning?;
        if returning.iter().flatten().any(|(_, value)| value.referenced_columns().contains(&xmax)) {
            row.push(xmax);
        }
        Ok(Insert { table, source, checks, conflict, referrers, row, view_checks, returning })
    }

    pub(super) fn bind_insert_targets(&self, columns: &[ast::ObjectName], target: &Target) -> Result<InsertTargets> {
        let mut targets = InsertTargets { list: vec![], named: !columns.is_empty(), beyond: None };
        let add = |list: &mut Vec<InsertTarget>, name: &str, part: Option<Vec<ast::AccessExpr>>| {
            let at = target.position(name)?;
            if list.iter().any(|other| other.column == at && (part.is_none() || other.part.is_none())) {
                let message = format!("column \"{name}\" specified more than once");
                return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
            }
            list.push(InsertTarget { column: at, part });
            Ok(())
        };
        for column in columns {
            let (name, part) = self.split_target(column)?;
            self.note_target_column(column.0.first().and_then(|part| part.as_ident()), target);
            add(&mut targets.list, &name, part).map_err(|error| error.at(self.name_position(column)))?;
        }
        if !targets.named {
            targets.beyond =
                target.entry.columns.iter().find_map(|column| add(&mut targets.list, &column.name, None).err());
        }
        Ok(targets)
    }

    /// Binds the INSERT that fills a new table from a query, for CREATE TABLE AS.
    pub fn bind_insert_from_query(&mut self, table: Arc<Table>, query: super::BoundQuery) -> Result<Insert> {
        let mut given = Vec::new();
        for (at, column) in query.columns.iter().enumerate() {
            let value = Expr::column(column.id, column.ty.clone());
            given.push((at, self.coerce_for_assignment(value, &table.columns[at].ty, &column.name)?));
        }
        let source = self.fill_defaults(&table, query.plan, &given)?;
        let checks = RowChecks::for_table(&table)?;
        let row = table.columns.iter().map(|_| self.new_column_id()).collect();
        let referrers = ForeignKeyActions::default();
        Ok(Insert { table, source, checks, conflict: None, referrers, row, view_checks: vec![], returning: None })
    }

    /// Binds the source of an INSERT as a plan that yields complete rows of the table.
    fn bind_insert_source(&mut self, insert: &ast::Insert, table: &Table, targets: InsertTargets) -> Result<Plan> {
        let overriding = self.source.extracted_clauses().overriding_clause(insert);
        let Some(query) = &insert.source else {
            // An INSERT without a source is `INSERT ... DEFAULT VALUES`.
            return self.fill_defaults(table, Plan::single_empty_row(), &[]);
        };
        if let SetExpr::Values(values) = super::query::without_parentheses(&query.body)
            && query.order_by.is_none()
            && query.limit_clause.is_none()
            && query.fetch.is_none()
            && query.with.is_none()
        {
            return self.plan_insert_values(table, &values.rows, targets, overriding);
        }
        let type_of =
            |it: &InsertTarget| if it.part.is_some() { Type::Unknown } else { table.columns[it.column].ty.clone() };
        let types: Vec<Type> = targets.list.iter().map(type_of).collect();
        let query = self.bind_query(query, Some(&types))?;
        if targets.list.iter().any(|target| target.part.is_some()) {
            let values = query.columns.iter().map(|it| self.placeholder_for(Expr::column(it.id, it.ty.clone())));
            let row = ast::Parens::with_empty_span(values.collect());
            let row = self.bind_insert_values(table, &[row], targets, overriding)?.concat();
            return Ok(self.project_row(query.plan, row));
        }
        let targets = targets.take(query.columns.len())?;
        self.access.inserted.extend(targets.iter().map(|target| target.column));
        let mut given = Vec::new();
        for (&InsertTarget { column: at, .. }, column) in targets.iter().zip(&query.columns) {
            let target = &table.columns[at];
            match overriding {
                _ if overriding.is_none() || target.generated.is_some() => {
                    self.reject_generated_always(table, at, false)?
                }
                Some(Overriding::User) if target.identity.is_some() => continue,
                _ => {}
            }
            let value =
                self.coerce_for_assignment(Expr::column(column.id, column.ty.clone()), &target.ty, &target.name)?;
            given.push((at, value));
        }
        self.fill_defaults(table, query.plan, &given)
    }

    /// Plans the VALUES of an INSERT. A single row may call set-returning functions.
    fn plan_insert_values(
        &mut self,
        table: &Table,
        rows: &[ast::Parens<Vec<ast::Expr>>],
        targets: InsertTargets,
        overriding: Option<Overriding>,
    ) -> Result<Plan> {
        let allowed = if rows.len() == 1 { SetFunctions::Allowed(vec![]) } else { SetFunctions::Refused("VALUES") };
        let outer = std::mem::replace(&mut self.set_functions, allowed);
        let rows = self.bind_insert_values(table, rows, targets, overriding);
        Ok(match std::mem::replace(&mut self.set_functions, outer) {
            SetFunctions::Allowed(calls) if !calls.is_empty() => {
                self.project_row(super::select::join_set_functions(Plan::single_empty_row(), calls), rows?.concat())
            }
            _ => Plan::Rows { columns: table.columns.iter().map(|_| self.new_column_id()).collect(), rows: rows? },
        })
    }

    fn project_row(&mut self, input: Plan, row: Vec<Expr>) -> Plan {
        Plan::Project {
            input: Box::new(input),
            columns: row.into_iter().map(|value| (self.new_column_id(), value)).collect(),
        }
    }

    /// Binds VALUES as complete rows of the table.
    pub(super) fn bind_insert_values(
        &mut self,
        table: &Table,
        rows: &[ast::Parens<Vec<ast::Expr>>],
        targets: InsertTargets,
        overriding: Option<Overriding>,
    ) -> Result<Vec<Vec<Expr>>> {
        let rows = &*self.expand_values(rows)?;
        let width = rows.first().map_or(0, |row| row.content.len());
        let targets = targets.take(width)?;
        self.access.inserted.extend(targets.iter().map(|target| target.column));
        let mut bound = Vec::new();
        // Omitted columns use the same default expression in every row.
        let mut rest = Vec::new();
        for at in 0..table.columns.len() {
            let given = targets.iter().any(|target| target.column == at);
            rest.push(if given { None } else { Some(self.default_value(table, at)?) });
        }
        for row in rows {
            if row.content.len() != width {
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, "VALUES lists must all be the same length"));
            }
            let mut values = rest.clone();
            for (ast, target) in row.content.iter().zip(&targets) {
                let at = target.column;
                let numbers_itself = table.columns[at].identity.is_some();
                let own = is_default_keyword(ast) || (numbers_itself && overriding == Some(Overriding::User));
                values[at] = Some(if let Some(part) = &target.part {
                    let before = values[at].take().unwrap_or_else(|| Expr::null(table.columns[at].ty.clone()));
                    self.bind_part_assignment(before, &table.columns[at].name, part, ast)?
                } else if own {
                    self.default_value(table, at)?
                } else {
                    if overriding.is_none() || table.columns[at].generated.is_some() {
                        self.reject_generated_always(table, at, false)?;
                    }
                    self.bind_column_value(ast, table, at)?
                });
            }
            let complete: Option<Vec<Expr>> = values.into_iter().collect();
            bound.push(complete.ok_or_else(|| SqlError::internal("INSERT row is missing a column value"))?);
        }
        Ok(bound)
    }

    /// Binds an expression that is assigned to a column, casting it to the column's type.
    fn bind_column_value(&mut self, ast: &ast::Expr, table: &Table, at: usize) -> Result<Expr> {
        self.bind_assigned_value(ast, &table.columns[at].ty, &table.columns[at].name)
    }

    pub(super) fn bind_assigned_value(&mut self, ast: &ast::Expr, ty: &Type, name: &str) -> Result<Expr> {
        let expr = self.bind_row_for(ast, Some(ty)).unwrap_or_else(|| self.bind_expr(ast))?;
        let pos = self.expr_position(ast);
        match expr.ty() {
            Type::Unknown => self.coerce(expr, ty, CastContext::Assignment, pos),
            _ => self.coerce_for_assignment(expr, ty, name).map_err(|error| error.at(pos.get())),
        }
    }

    fn reject_generated_always(&self, table: &Table, at: usize, update: bool) -> Result<()> {
        let column = &table.columns[at];
        if column.identity != Some(Identity::Always) && column.generated.is_none() {
            return Ok(());
        }
        let name = &column.name;
        let message = match update {
            true => format!("column \"{name}\" can only be updated to DEFAULT"),
            false => format!("cannot insert a non-DEFAULT value into column \"{name}\""),
        };
        let error = SqlError::new(SqlState::GENERATED_ALWAYS, message);
        if column.generated.is_some() {
            return Err(error.with_detail(format!("Column \"{name}\" is a generated column.")));
        }
        let error = error.with_detail(format!("Column \"{name}\" is an identity column defined as GENERATED ALWAYS."));
        Err(if update { error } else { error.with_hint("Use OVERRIDING SYSTEM VALUE to override.") })
    }

    /// Adds a projection that fills in the defaults of omitted columns.
    fn fill_defaults(&mut self, table: &Table, input: Plan, given: &[(usize, Expr)]) -> Result<Plan> {
        let mut columns = Vec::new();
        for at in 0..table.columns.len() {
            let value = match given.iter().find(|(column, _)| *column == at) {
                Some((_, value)) => value.clone(),
                None => self.default_value(table, at)?,
            };
            columns.push((self.new_column_id(), value));
        }
        Ok(Plan::Project { input: Box::new(input), columns })
    }

    fn bind_on_conflict(
        &mut self,
        conflict: &ast::OnConflict,
        target: &Target,
        relation: &ast::ObjectName,
    ) -> Result<OnConflict> {
        let table = target.table();
        let indexes = match &conflict.conflict_target {
            None => vec![],
            Some(ast::ConflictTarget::Columns(names)) => {
                let given = match names
                    .first()
                    .and_then(|first| self.source.extracted_clauses().on_conflict_condition(first).cloned())
                {
                    Some(condition) => {
                        let table = self.table_as_written(target);
                        self.in_stored_form(|binder| binder.bind_arbiter_predicate(&condition, &table))?
                    }
                    None => vec![],
                };
                let wanted = self.in_stored_form(|binder| binder.bind_arbiter_keys(names, target))?;
                let mut found = Vec::new();
                for (at, index) in table.indexes.iter().enumerate() {
                    if !index.is_immediately_unique() || !super::arbiter::has_keys(table, index, &wanted)? {
                        continue;
                    }
                    // A partial index can be the arbiter only if the ON CONFLICT condition implies its predicate.
                    let covers = match &index.predicate {
                        None => true,
                        Some(_) if given.is_empty() => false,
                        Some(predicate) => {
                            let parts = decode_stored_expr(predicate, Some(table))?.into_conjuncts();
                            parts.iter().all(|part| given.iter().any(|other| other.is_structurally_equal(part)))
                        }
                    };
                    if covers {
                        found.push(at);
                    }
                }
                if found.is_empty() {
                    let message = "there is no unique or exclusion constraint matching the ON CONFLICT specification";
                    return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message));
                }
                found
            }
            Some(ast::ConflictTarget::OnConstraint(written)) => {
                let name = name_parts(written)?.pop().unwrap_or_default();
                let found = self.find_arbiter_constraint(written, &name, table);
                let found = found.ok_or_else(|| {
                    let message = format!("constraint \"{name}\" for table \"{}\" does not exist", table.name);
                    SqlError::new(SqlState::UNDEFINED_OBJECT, message)
                })?;
                if table.indexes[found].is_exclusion() {
                    if conflict.action != ast::OnConflictAction::DoNothing {
                        let message = "ON CONFLICT DO UPDATE not supported with exclusion constraints";
                        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
                    }
                } else if !table.indexes[found].is_immediately_unique() {
                    let message = "ON CONFLICT does not support deferrable unique constraints/exclusion constraints \
                                   as arbiters";
                    return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
                }
                vec![found]
            }
        };
        self.note_arbiters(relation, table, &indexes);
        let mut all = target.row();
        let action = match &conflict.action {
            ast::OnConflictAction::DoNothing => ConflictAction::Nothing,
            ast::OnConflictAction::DoUpdate(update) => {
                if indexes.is_empty() {
                    let message = "ON CONFLICT DO UPDATE requires inference specification or constraint name";
                    return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
                }
                let excluded = self.bind_target(relation, Some("excluded".to_string()))?;
                all.extend(excluded.row());
                let mut excluded = ScopeTable { oid: None, ..excluded.entry };
                // In `ON CONFLICT DO UPDATE`, an unqualified column name refers to the existing row, as in Rockpool's
                // first release. PostgreSQL rejects it as ambiguous.
                excluded.columns.iter_mut().for_each(|column| column.bare = false);
                self.scopes.push(Scope { tables: vec![target.entry.clone(), excluded] });
                let assignments = self.bind_assignments(&update.assignments, target);
                let condition =
                    update.selection.as_ref().map(|ast| self.bind_condition(ast, "ON CONFLICT ... WHERE")).transpose();
                self.scopes.pop();
                ConflictAction::Update { assignments: assignments?, condition: condition? }
            }
        };
        Ok(OnConflict { indexes, columns: all, action })
    }

    /// Binds the index predicate of an ON CONFLICT target and returns its conjuncts.
    fn bind_arbiter_predicate(&mut self, condition: &ast::Expr, table: &Table) -> Result<Vec<Expr>> {
        Ok(self.bind_stored_expr(condition, Some(table), &Type::Bool)?.into_conjuncts())
    }

    pub(super) fn bind_assignments(
        &mut self,
        assignments: &[ast::Assignment],
        target: &Target,
    ) -> Result<Vec<Assignment>> {
        let outer = std::mem::replace(&mut self.aggregates, Aggregates::Refused("UPDATE"));
        let result = self.bind_assignment_list(assignments, target);
        self.aggregates = outer;
        result
    }

    /// Pairs each column of an assignment with its value.
    fn split_assignment<'v>(
        &mut self,
        assignment: &'v ast::Assignment,
    ) -> Result<Vec<(&'v ast::ObjectName, Cow<'v, ast::Expr>)>> {
        let (names, value) = match &assignment.target {
            AssignmentTarget::ColumnName(name) => return Ok(vec![(name, Cow::Borrowed(&assignment.value))]),
            AssignmentTarget::Tuple(names) => (names, super::select::unnested(&assignment.value)),
        };
        let row = self.without_stars(value)?;
        let values = match (value, super::expr::row_fields(&row)) {
            (_, Some(fields)) => fields.into_iter().cloned().collect(),
            (ast::Expr::Subquery(query), _) => {
                let fields = self.bind_subquery_fields(query, self.expr_position(value))?;
                fields.into_iter().map(|field| self.placeholder_for(field)).collect()
            }
            _ if names.len() == 1 => vec![value.clone()],
            _ => return Err(self.unsupported_error("this form of multiple assignment", value)),
        };
        if values.len() != names.len() {
            let message = "number of columns does not match number of values";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(self.expr_position(value).get()));
        }
        Ok(names.iter().zip(values.into_iter().map(Cow::Owned)).collect())
    }

    fn bind_assignment_list(&mut self, assignments: &[ast::Assignment], target: &Target) -> Result<Vec<Assignment>> {
        let table = target.table();
        let mut bound: Vec<Assignment> = Vec::new();
        let mut parts_of: Vec<usize> = Vec::new();
        for assignment in assignments {
            for (name, value) in self.split_assignment(assignment)? {
                let pos = name.0.first().and_then(|part| part.as_ident()).and_then(|ident| self.ident_position(ident));
                let (column, part) = self.split_target(name)?;
                self.note_target_column(name.0.first().and_then(|part| part.as_ident()), target);
                let at = target.position(&column).map_err(|error| error.at(pos))?;
                let earlier = bound.iter().position(|other| other.column == at);
                if earlier.is_some_and(|earlier| part.is_none() || !parts_of.contains(&earlier)) {
                    let message = format!("multiple assignments to same column \"{column}\"");
                    return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(pos));
                }
                let value = &*value;
                if let Some(part) = part {
                    // Several assignments to elements of one column are applied in order.
                    let before = match earlier {
                        Some(earlier) => std::mem::replace(&mut bound[earlier].value, Expr::null(Type::Unknown)),
                        None => Expr::column(target.scan.columns[at].0, table.columns[at].ty.clone()),
                    };
                    let value = self.bind_part_assignment(before, &table.columns[at].name, &part, value)?;
                    match earlier {
                        Some(earlier) => bound[earlier].value = value,
                        None => {
                            parts_of.push(bound.len());
                            bound.push(Assignment { column: at, value });
                        }
                    }
                    continue;
                }
                let value = if is_default_keyword(value) {
                    self.default_value(table, at)?
                } else {
                    self.reject_generated_always(table, at, true)?;
                    self.bind_column_value(value, table, at)?
                };
                bound.push(Assignment { column: at, value });
            }
        }
        Ok(bound)
    }

    fn bind_target_item(&mut self, item: &ast::TableWithJoins) -> Result<Target> {
        if !item.joins.is_empty() {
            return Err(SqlError::unsupported("a join as the target table"));
        }
        self.bind_target_factor(&item.relation)
    }

    /// Plans the rows to modify: the target table joined with the FROM or USING items, filtered by WHERE.
    fn bind_dml_source(
        &mut self,
        target: &Target,
        others: &[ast::TableWithJoins],
        selection: Option<&ast::Expr>,
    ) -> Result<(Plan, Scope)> {
        let mut scope = Scope { tables: vec![target.entry.clone()] };
        let mut plan = target.rows();
        if !others.is_empty() {
            let (other, names) = self.bind_from(others)?;
            scope.merge(names)?;
            plan = super::from::build_join(JoinKind::Inner, plan, other, vec![], false);
        }
        if let Some(condition) = selection {
            self.scopes.push(scope);
            let condition = self.bind_condition(condition, "WHERE");
            scope = self.scopes.pop().unwrap_or_default();
            plan = super::routines::add_where_filters(plan, condition?);
        }
        Ok((plan, scope))
    }

    fn bind_update(&mut self, update: &ast::Update) -> Result<Update> {
        let extras = [
            (update.or.is_some() || update.output.is_some(), "this form of UPDATE"),
            (!update.order_by.is_empty() || update.limit.is_some(), "UPDATE with ORDER BY or LIMIT"),
        ];
        if let Some((_, what)) = extras.iter().find(|(present, _)| *present) {
            return Err(SqlError::unsupported(what));
        }
        let target = self.bind_target_item(&update.table)?;
        let table = target.table().clone();
        let others: &[ast::TableWithJoins] = match &update.from {
            None => &[],
            Some(ast::UpdateTableFromKind::AfterSet(others)) => others,
            Some(_) => return Err(SqlError::unsupported("FROM before SET")),
        };
        let (source, scope) = self.bind_dml_source(&target, others, update.selection.as_ref())?;
        self.scopes.push(scope);
        let assignments = self.bind_assignments(&update.assignments, &target);
        let returning = self.bind_returning(update.returning.as_deref());
        self.scopes.pop();
        let (assignments, checks) = (assignments?, RowChecks::for_table(&table)?);
        let referrers = self.plan_foreign_key_actions(&table, [update_event(&assignments)])?;
        Ok(Update {
            table,
            source,
            assignments,
            checks,
            referrers,
            view_checks: target.view_checks(),
            returning: returning?,
        })
    }

    fn bind_delete(&mut self, delete: &ast::Delete) -> Result<Delete> {
        let extras = [
            (!delete.tables.is_empty() || delete.output.is_some(), "this form of DELETE"),
            (!delete.order_by.is_empty() || delete.limit.is_some(), "DELETE with ORDER BY or LIMIT"),
        ];
        if let Some((_, what)) = extras.iter().find(|(present, _)| *present) {
            return Err(SqlError::unsupported(what));
        }
        let FromTable::WithFromKeyword(from) = &delete.from else {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "DELETE needs FROM"));
        };
        let [item] = from.as_slice() else {
            return Err(SqlError::unsupported("DELETE from several tables"));
        };
        let target = self.bind_target_item(item)?;
        let table = target.table().clone();
        let others = delete.using.as_deref().unwrap_or_default();
        let (source, scope) = self.bind_dml_source(&target, others, delete.selection.as_ref())?;
        self.scopes.push(scope);
        let returning = self.bind_returning(delete.returning.as_deref());
        self.scopes.pop();
        let referrers = self.plan_foreign_key_actions(&table, [RowEvent::Removed])?;
        Ok(Delete { table, source, referrers, returning: returning? })
    }

    fn bind_returning(&mut self, items: Option<&[SelectItem]>) -> Result<Returning> {
        let Some(items) = items else { return Ok(None) };
        items.iter().for_each(|item| self.note_returned_star(item));
        let outer = std::mem::replace(&mut self.aggregates, Aggregates::Refused("RETURNING"));
        let items = self.bind_returning_items(items);
        self.aggregates = outer;
        items.map(Some)
    }
}

pub(super) fn update_event(assignments: &[Assignment]) -> RowEvent {
    RowEvent::Changed(assignments.iter().map(|assignment| assignment.column).collect())
}

pub(super) fn is_default_keyword(ast: &ast::Expr) -> bool {
    matches!(ast, ast::Expr::Identifier(ident) if ident.quote_style.is_none() && ident.value.eq_ignore_ascii_case("default"))
}
