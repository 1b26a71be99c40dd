//! Resolves the relation that a statement modifies: a table, or an automatically updatable view.
//!
//! A view is updatable if it selects from exactly one table or updatable view, and each of its rows is one row of that
//! relation. The statement then modifies the table underneath, restricted by the views' conditions.

use std::sync::Arc;

use rockpool_catalog::{CheckOption, Relation, Table, TriggerEvent};
use rockpool_parser::name::{case_fold_ident, name_parts};
use rockpool_plan::{ColumnId, Expr, Plan, Scan, ViewCheck};
use rockpool_types::{Privileges, Result, SqlError, SqlState};
use sqlparser::ast::{self, GroupByExpr, SetExpr, TableFactor};

use super::{Binder, Scope, ScopeTable};

pub(super) struct Target {
    /// A scan of the stored table. Its column defaults are those of the views, where they have any.
    pub(super) scan: Scan,
    /// The relation as the statement sees it.
    pub(super) entry: ScopeTable,
    /// The relation's name, for errors.
    pub(super) name: String,
    pub(super) is_view: bool,
    /// The views' conditions, innermost first, and for each whether new rows must satisfy it.
    conditions: Vec<(ViewCheck, bool)>,
    /// The rows of a view with an INSTEAD OF trigger, which then takes the place of the stored table.
    view_rows: Option<Plan>,
    /// True if one of the views is a security barrier.
    has_barrier: bool,
}

impl Target {
    pub(super) fn table(&self) -> &Arc<Table> {
        &self.scan.table
    }

    pub(super) fn row(&self) -> Vec<ColumnId> {
        self.scan.columns.iter().map(|(id, _)| *id).collect()
    }

    /// Returns the plan for the rows that the statement can see.
    pub(super) fn rows(&self) -> Plan {
        self.conditions.iter().fold(
            self.view_rows.clone().unwrap_or_else(|| Plan::Scan(self.scan.clone())),
            |rows, (check, _)| {
                let rows = rows.with_filter(check.condition.clone().into_conjuncts());
                if self.has_barrier { rows.with_barrier() } else { rows }
            },
        )
    }

    pub(super) fn view_checks(&self) -> Vec<ViewCheck> {
        self.conditions.iter().filter(|(_, is_checked)| *is_checked).map(|(check, _)| check.clone()).collect()
    }

    /// Returns the position in the stored table of a column that the statement writes.
    pub(super) fn position(&self, name: &str) -> Result<usize> {
        let Some(column) = self.entry.columns.iter().find(|column| column.name == name) else {
            let message = format!("column \"{name}\" of relation \"{}\" does not exist", self.name);
            return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message));
        };
        self.position_of(column.id).ok_or_else(|| {
            SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                format!("cannot change column \"{name}\" of view \"{}\"", self.name),
            )
            .with_detail("Only the columns that a view takes unchanged from its table are updatable.")
        })
    }

    fn position_of(&self, column: ColumnId) -> Option<usize> {
        self.scan.columns.iter().position(|(id, _)| *id == column)
    }
}

impl Binder<'_> {
    /// Resolves the tables of ANALYZE or VACUUM, and checks that their columns exist. An empty list means all tables.
    pub fn bind_analyzed_tables(&mut self, named: &[(ast::ObjectName, Vec<ast::Ident>)]) -> Result<Vec<Arc<Table>>> {
        if named.is_empty() {
            let own = self.session.temporary_schema();
            let is_visible =
                |schema: &String| !rockpool_catalog::is_temporary_schema(schema) || own.as_ref() == Some(schema);
            return Ok(self.catalog.tables().filter(|table| is_visible(&table.schema)).cloned().collect());
        }
        let mut tables = Vec::new();
        for (name, columns) in named {
            if self.find_system_table(&name_parts(name)?).is_none() {
                let table = self.resolve_modified_relation(name)?;
                columns.iter().try_for_each(|column| table.column_or_error(&case_fold_ident(column)).map(drop))?;
                tables.push(table);
            }
        }
        Ok(tables)
    }

    pub(super) fn resolve_modified_relation(&mut self, name: &ast::ObjectName) -> Result<Arc<Table>> {
        let (parts, pos) = (name_parts(name)?, self.name_position(name));
        self.check_database(&parts).map_err(|error| error.at(pos))?;
        match self.find_relation(&parts).map_err(|error| error.at(pos))? {
            Some(Relation::Table(table) | Relation::View(table)) => {
                self.record_table_access(&table, true);
                Ok(table)
            }
            Some(other) => {
                let message = format!("cannot change {} \"{}\"", other.kind_name(), parts.join("."));
                Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(pos))
            }
            None => Err(self.undefined_relation_error(&parts, pos)),
        }
    }

    /// Binds the target of an UPDATE, DELETE or MERGE.
    pub(super) fn bind_target_factor(&mut self, factor: &TableFactor) -> Result<Target> {
        let TableFactor::Table { name, alias, args: None, sample: None, version: None, .. } = factor else {
            return Err(SqlError::unsupported("a target other than a table"));
        };
        if alias.as_ref().is_some_and(|alias| !alias.columns.is_empty()) {
            return Err(SqlError::unsupported("a column alias list on the target table"));
        }
        self.bind_target(name, alias.as_ref().map(|alias| case_fold_ident(&alias.name)))
    }

    pub(super) fn bind_target(&mut self, name: &ast::ObjectName, alias: Option<String>) -> Result<Target> {
        let (table, written) = (self.resolve_modified_relation(name)?, name_parts(name)?);
        let table =
            if self.routines.event == Some(TriggerEvent::Insert) { table } else { self.with_children(table, name) };
        let (ids_before, changes) = (self.next_column, Privileges::INSERT | Privileges::UPDATE | Privileges::DELETE);
        let mut target = match &table.view {
            Some(view) if view.materialized => {
                let message = format!("cannot change materialized view \"{}\"", table.name);
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
            Some(_) if self.has_instead_trigger(&table) => self.bind_instead_target(&table, &written)?,
            Some(_) => self.as_view_owner(&table, changes | Privileges::SELECT, |binder| {
                binder.bind_view_target(&table, &written)
            })?,
            None => {
                let scan = self.full_scan(table.clone());
                let ids: Vec<ColumnId> = scan.columns.iter().map(|(id, _)| *id).collect();
                let entry = self.relation_scope(&table, &written, &ids);
                Target {
                    scan,
                    entry,
                    name: table.name.clone(),
                    is_view: false,
                    conditions: vec![],
                    view_rows: None,
                    has_barrier: false,
                }
            }
        };
        target.scan.conditions.extend(self.excludes_partitions(name, &target.entry).then(|| Expr::boolean(false)));
        target.has_barrier |= self.is_barrier_view(&table);
        target.entry.is_target = true;
        self.note_target(name, alias.as_deref(), &target.entry);
        self.record_view_source(&table, &written, Some(&mut target.entry));
        self.track_target(&table, &mut target.entry, ids_before);
        if let Some(alias) = alias {
            target.scan.alias = alias.clone();
            (target.entry.name, target.entry.schema) = (Some(alias), None);
        }
        Ok(target)
    }

    /// Tells for each column of a view whether statements can write it. The list is empty if they cannot change its rows
    /// at all. The view need not be in the catalog yet.
    pub fn updatable_columns(&mut self, view: &Table) -> Vec<bool> {
        let Ok(target) = self.bind_view_target(view, std::slice::from_ref(&view.name)) else { return vec![] };
        target.entry.columns.iter().map(|column| target.position_of(column.id).is_some()).collect()
    }

    fn bind_instead_target(&mut self, view: &Arc<Table>, written: &[String]) -> Result<Target> {
        let scan = self.full_scan(Arc::clone(view));
        let ids: Vec<ColumnId> = scan.columns.iter().map(|(id, _)| *id).collect();
        let query = self.as_view_owner(view, Privileges::SELECT, |binder| binder.bind_view_query(view))?;
        let columns =
            ids.iter().zip(query.columns).map(|(id, column)| (*id, Expr::column(column.id, column.ty))).collect();
        let input = Box::new(if self.is_barrier_view(view) { query.plan.with_barrier() } else { query.plan });
        let (entry, view_rows) = (self.relation_scope(view, written, &ids), Some(Plan::Project { input, columns }));
        Ok(Target {
            scan,
            entry,
            name: view.name.clone(),
            is_view: true,
            conditions: vec![],
            view_rows,
            has_barrier: false,
        })
    }

    fn bind_view_target(&mut self, view: &Table, written: &[String]) -> Result<Target> {
        let (mut target, condition, values) =
            self.within_view(view, |binder, query| binder.bind_updatable_query(view, query))?;
        let check = view.view.as_ref().map_or(CheckOption::None, |view| view.check);
        target.conditions.iter_mut().for_each(|(_, is_checked)| *is_checked |= check == CheckOption::Cascaded);
        let own =
            condition.map(|condition| (ViewCheck { view: view.name.clone(), condition }, check != CheckOption::None));
        target.conditions.extend(own);
        let mut ids = Vec::new();
        for (column, value) in view.columns.iter().zip(&values) {
            let id = match value {
                Expr::Column { id, .. } => *id,
                _ => self.new_column_id(),
            };
            if let (Some(at), Some(default)) = (target.position_of(id), &column.default) {
                Arc::make_mut(&mut target.scan.table).columns[at].default = Some(default.clone());
            }
            ids.push(id);
        }
        let mut entry = self.relation_scope(view, written, &ids);
        for column in
            entry.columns.iter_mut().chain(&mut entry.row).filter(|column| target.position_of(column.id).is_none())
        {
            column.value = ids.iter().position(|id| *id == column.id).map(|at| Arc::new(values[at].clone()));
        }
        Ok(Target { entry, name: view.name.clone(), is_view: true, ..target })
    }

    /// Returns the relation that a view selects from, the view's condition, and the values of its columns.
    fn bind_updatable_query(&mut self, view: &Table, query: &ast::Query) -> Result<(Target, Option<Expr>, Vec<Expr>)> {
        let not_updatable = || {
            SqlError::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!("cannot change the rows of view \"{}\"", view.name),
            )
            .with_detail(
                "A view is updatable if it selects from one table or updatable view, without WITH, \
                     DISTINCT, grouping, LIMIT, OFFSET, set operations, or aggregate, window or set-returning \
                     functions.",
            )
        };
        let (select, name, alias) = simple_select(query).ok_or_else(not_updatable)?;
        let is_changeable = |table: &Table| table.view.as_ref().is_none_or(|view| !view.materialized);
        match self.find_relation(&name_parts(name)?)? {
            Some(Relation::Table(table) | Relation::View(table)) if is_changeable(&table) => {}
            _ => return Err(not_updatable()),
        }
        let target = self.bind_target(name, None)?;
        self.scopes.push(Scope { tables: vec![self.apply_alias(target.entry.clone(), alias)?] });
        let condition = select.selection.as_ref().map(|condition| self.bind_condition(condition, "WHERE")).transpose();
        let items = self.without_set_functions("this view", |binder| binder.bind_returning_items(&select.projection));
        self.scopes.pop();
        // The view is valid, so these errors come from aggregate, window and set-returning functions.
        let refused = [SqlState::GROUPING_ERROR, SqlState::WINDOWING_ERROR, SqlState::FEATURE_NOT_SUPPORTED];
        let items = items.map_err(|error| if refused.contains(&error.state) { not_updatable() } else { error })?;
        if items.len() != view.columns.len() {
            return Err(not_updatable());
        }
        Ok((target, condition?, items.into_iter().map(|(_, value)| value).collect()))
    }
}

/// Returns the SELECT, the relation's name and its alias, if a query has only the clauses of an updatable view.
fn simple_select(query: &ast::Query) -> Option<(&ast::Select, &ast::ObjectName, Option<&ast::TableAlias>)> {
    if query.with.is_some() || query.limit_clause.is_some() || query.fetch.is_some() {
        return None;
    }
    let select = match query.body.as_ref() {
        SetExpr::Select(select) => select,
        SetExpr::Query(inner) => return simple_select(inner),
        _ => return None,
    };
    let is_plain = matches!(select.distinct, None | Some(ast::Distinct::All))
        && matches!(&select.group_by, GroupByExpr::Expressions(exprs, _) if exprs.is_empty())
        && select.having.is_none();
    match select.from.as_slice() {
        [ast::TableWithJoins { relation: TableFactor::Table { name, alias, args: None, sample: None, .. }, joins }]
            if is_plain && joins.is_empty() =>
        {
            Some((select, name, alias.as_ref()))
        }
        _ => None,
    }
}
