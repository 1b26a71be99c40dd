//! Binds the names of tables, views and sequences in FROM.
//!
//! A view is expanded by binding its stored text. Names in that text are not looked up again: the view's
//! [`ViewSource`]s tell which relation and columns each meant when the view was defined. The same goes for the
//! statements of an unquoted routine body.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use rockpool_catalog::access::Securable;
use rockpool_catalog::{PinnedBody, Relation, Sequence, Table, View, ViewSource};
use rockpool_parser::name::name_parts;
use rockpool_parser::{SyntaxTree, parse};
use rockpool_plan::system::SystemTable;
use rockpool_plan::{Access, ColumnId, CompareOp, Expr, OutputColumn, Plan, Scan, SharedCtePlan, TableAccess};
use rockpool_types::{Direction, INFORMATION_SCHEMA, PG_CATALOG, Privileges, Result, SqlError, SqlState, Type, Value};
use sqlparser::ast;

use super::{Aggregates, Binder, BoundQuery, Scope, ScopeColumn, ScopeTable};

/// Maximum number of view expansions per statement. Views that each read the previous one twice expand exponentially.
const VIEW_EXPANSIONS_MAX: usize = 1_000;
/// Maximum depth of the expressions around a reference to a view. The parser limits only the depth of each text.
const VIEW_EXPR_DEPTH_MAX: usize = 300;

/// The position of a column, and whether an expression refers to it.
type ColumnUse = (usize, Rc<Cell<bool>>);

#[derive(Default)]
pub(super) struct ViewContext {
    /// The view whose text is being bound.
    pub(super) expanding: Option<Arc<View>>,
    expansions: usize,
    /// The body that the statement is part of.
    pub(super) body: Option<Arc<PinnedBody>>,
    /// While a view or body is defined: the objects that it names, with the columns of each reference.
    defining: Option<Vec<(ViewSource, Vec<ColumnUse>)>>,
}

impl ViewContext {
    pub(super) fn is_expanding(&self) -> bool {
        self.expanding.is_some()
    }

    /// Returns true while a view or policy is defined.
    pub(super) fn is_defining(&self) -> bool {
        self.defining.is_some() && self.body.is_none()
    }

    /// Returns the body whose own text is being bound.
    pub(super) fn body(&self) -> Option<&PinnedBody> {
        self.body.as_deref().filter(|_| !self.is_expanding())
    }

    /// Returns what the names in the text being bound mean, if that text is stored.
    pub(super) fn pinned(&self) -> Option<&View> {
        self.expanding.as_deref().or(self.body().map(|body| &body.view))
    }

    pub(super) fn is_partly_pinned(&self) -> bool {
        self.body().is_some_and(|body| !body.is_complete)
    }
}

pub(super) fn visible_column_names(table: &Table) -> Vec<(usize, String)> {
    table.visible_columns().map(|(at, column)| (at, column.name.clone())).collect()
}

fn is_plain_view(table: &Table) -> bool {
    table.view.as_ref().is_some_and(|view| !view.materialized)
}

/// Returns the scope entry for a table or view, whose columns have these ids by position.
pub(super) fn scope_entry(table: &Table, alias: &str, ids: &[ColumnId], names: Vec<(usize, String)>) -> ScopeTable {
    let column = |at: usize, name: &str| ScopeColumn {
        source: Some((table.id, at as i16 + 1)),
        ..ScopeColumn::new(name, ids[at], table.columns[at].ty.clone())
    };
    let mut entry = ScopeTable {
        name: Some(alias.to_string()),
        schema: (alias == table.name).then(|| table.schema.clone()),
        columns: names.iter().map(|(at, name)| column(*at, name)).collect(),
        ..ScopeTable::default()
    };
    if !is_plain_view(table) {
        let key = &table.primary_index().columns;
        (entry.oid, entry.marker) = (Some(table.id), key.first().map(|at| column(*at, "*")));
        entry.key = key.iter().filter(|_| table.has_primary_key()).map(|at| ids[*at]).collect();
    }
    entry
}

impl Binder<'_> {
    pub(super) fn bind_table(
        &mut self,
        name: &ast::ObjectName,
        alias: Option<&ast::TableAlias>,
    ) -> Result<(Plan, Scope)> {
        let (parts, pos) = (name_parts(name)?, self.name_position(name));
        if let [cte] = parts.as_slice()
            && let Some(at) = self.ctes.iter().rposition(|candidate| candidate.name == *cte)
        {
            return self.bind_cte(at, alias);
        }
        if let Some(bound) = self.bind_transition_table(&parts, alias)? {
            return Ok(bound);
        }
        let (mut plan, entry) = self.bind_relation(name, &parts).map_err(|error| error.at(pos))?;
        if self.literals.is_some() && !self.views.is_expanding() {
            self.routines.name_sites.extend(pos.zip(entry.relation));
        }
        if self.excludes_partitions(name, &entry) {
            plan = plan.with_filter(vec![Expr::boolean(false)]);
        }
        let scope = Scope { tables: vec![self.apply_alias(entry, alias)?] };
        match &mut plan {
            Plan::Scan(scan) => scan.alias = scope.tables[0].name.clone().unwrap_or_default(),
            view => self.note_nested_scans(view, &scope),
        }
        Ok((plan, scope))
    }

    fn bind_relation(&mut self, name: &ast::ObjectName, parts: &[String]) -> Result<(Plan, ScopeTable)> {
        self.check_database(parts)?;
        if let Some(table) = self.find_system_table(parts) {
            return Ok(self.bind_system_table(table));
        }
        let ids_before = self.next_column;
        let (table, plan) = match self.find_relation(parts)? {
            Some(Relation::Table(table)) => {
                if table.view.as_ref().is_some_and(|view| !view.populated) && self.views.defining.is_none() {
                    let message = format!("materialized view \"{}\" has not been populated", table.name);
                    return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                        .with_hint("Use the REFRESH MATERIALIZED VIEW command."));
                }
                let table = self.with_children(table, name);
                (table.clone(), Plan::Scan(self.full_scan(table)))
            }
            Some(Relation::View(view)) => (view.clone(), self.bind_view_query(&view)?.plan),
            Some(Relation::Sequence(sequence)) => return Ok(self.bind_sequence_state(&sequence, parts)),
            Some(other) => {
                let message = format!("cannot read from {} \"{}\"", other.kind_name(), parts.join("."));
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
            None => return Err(self.undefined_relation_error(parts, None)),
        };
        self.record_table_access(&table, false);
        let ids = plan.output_columns();
        let mut entry = self.relation_scope(&table, parts, &ids);
        self.record_view_source(&table, parts, Some(&mut entry));
        Ok((self.secure_source(&table, plan, &mut entry, ids_before)?, entry))
    }

    pub(super) fn full_scan(&mut self, table: Arc<Table>) -> Scan {
        let columns: Vec<_> = (0..table.columns.len()).map(|at| (self.new_column_id(), at)).collect();
        self.note_table_collations(&table, columns.iter().map(|(id, _)| *id));
        Scan {
            alias: table.name.clone(),
            is_partitioned: self.catalog.routes_rows(&table),
            pruning: Default::default(),
            table: self.catalog.with_complete_indexes(table),
            columns,
            conditions: vec![],
            access: Access::Full,
            partial_indexes: vec![],
            direction: Direction::Forward,
            mixed_order: vec![],
        }
    }

    /// Returns the scope entry for a relation under the name `written`, which may be an earlier one.
    pub(super) fn relation_scope(&self, table: &Table, written: &[String], ids: &[ColumnId]) -> ScopeTable {
        let entry = scope_entry(table, written.last().unwrap_or(&table.name), ids, self.column_names(table, written));
        ScopeTable {
            schema: Some(written.iter().rev().nth(1).unwrap_or(&table.schema).clone()),
            relation: Some(table.id),
            row: self
                .views
                .pinned()
                .map_or(vec![], |_| scope_entry(table, "", ids, visible_column_names(table)).columns),
            ..entry
        }
    }

    /// Returns the positions and names of the columns that the text being bound can see.
    pub(super) fn column_names(&self, table: &Table, written: &[String]) -> Vec<(usize, String)> {
        match self.view_source(written) {
            Some(source) => source.columns.iter().filter(|(at, _)| *at < table.columns.len()).cloned().collect(),
            None => visible_column_names(table),
        }
    }

    pub(super) fn view_source(&self, written: &[String]) -> Option<&ViewSource> {
        self.views.pinned()?.sources.iter().find(|source| source.written == written)
    }

    pub(super) fn find_relation(&self, parts: &[String]) -> Result<Option<Relation>> {
        let Some(source) = self.view_source(parts) else {
            return Ok(self.catalog.resolve_relation(parts, &self.search_path())?.cloned());
        };
        Ok(match self.catalog.table_by_id(source.id).cloned() {
            Some(table) if is_plain_view(&table) => Some(Relation::View(table)),
            Some(table) => Some(Relation::Table(table)),
            None => self.catalog.sequence_by_id(source.id).cloned().map(Relation::Sequence),
        })
    }

    /// Returns the plan that reads a system table, and the table's scope entry.
    pub(super) fn bind_system_table(&mut self, table: &'static SystemTable) -> (Plan, ScopeTable) {
        let ids: Vec<ColumnId> = table.columns.iter().map(|_| self.new_column_id()).collect();
        let columns = table.columns.iter().zip(&ids).enumerate().map(|(at, ((name, ty), id))| ScopeColumn {
            source: (table.oid != 0).then_some((table.oid, at as i16 + 1)),
            ..ScopeColumn::new(name, *id, ty.clone())
        });
        let entry = ScopeTable {
            name: Some(table.name.to_string()),
            schema: Some(table.schema.to_string()),
            columns: columns.collect(),
            oid: (!table.is_view).then_some(table.oid),
            ..ScopeTable::default()
        };
        (Plan::System { table, columns: ids }, entry)
    }

    /// Binds a sequence as a table of one row. Its last column in the system table is the sequence's OID.
    fn bind_sequence_state(&mut self, sequence: &Sequence, written: &[String]) -> (Plan, ScopeTable) {
        self.require_on_relation(&Securable::sequence(self.catalog, sequence), Privileges::SELECT);
        self.touched.push(TableAccess { schema: sequence.schema.clone(), name: sequence.name.clone(), change: false });
        self.runtime.mark_catalog_dependency();
        self.add_view_source(
            ViewSource { written: written.to_vec(), id: sequence.id, columns: vec![], used: vec![] },
            None,
        );
        let (plan, mut entry) = self.bind_system_table(rockpool_plan::system::sequence_states());
        let is_this = entry.columns.pop().map(|oid| Expr::Compare {
            op: CompareOp::Eq,
            left: Box::new(Expr::column(oid.id, oid.ty)),
            right: Box::new(Expr::Constant(Value::Oid(sequence.id), Type::Oid)),
        });
        let entry = ScopeTable {
            name: written.last().cloned(),
            schema: Some(sequence.schema.clone()),
            oid: Some(sequence.id),
            ..entry
        };
        (plan.with_filter(is_this.into_iter().collect()), entry)
    }

    /// Binds the stored query of a view or materialized view.
    pub fn bind_view_query(&mut self, view: &Table) -> Result<BoundQuery> {
        let bind = |binder: &mut Self| binder.within_view(view, |binder, query| binder.bind_subquery(query));
        let query = self.as_view_owner(view, Privileges::SELECT, bind)?;
        if query.columns.len() != view.visible_columns().count() {
            return Err(SqlError::corrupted(format!("the query of view \"{}\" does not match its columns", view.name)));
        }
        Ok(query)
    }

    /// Calls `run` with a view's query, in a context where nothing of the statement is visible.
    pub(super) fn within_view<T>(
        &mut self,
        table: &Table,
        run: impl FnOnce(&mut Self, &ast::Query) -> Result<T>,
    ) -> Result<T> {
        let damaged = || SqlError::corrupted(format!("view \"{}\" has no query", table.name));
        let view = table.view.clone().ok_or_else(damaged)?;
        self.views.expansions += 1;
        if self.views.expansions > VIEW_EXPANSIONS_MAX {
            let message = format!("a statement may read at most {VIEW_EXPANSIONS_MAX} views, counting each reference");
            return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message));
        }
        if self.expr_depth > VIEW_EXPR_DEPTH_MAX {
            let message = "a view is read from too deep inside expressions";
            return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message));
        }
        self.runtime.mark_catalog_dependency();
        let statement = parse(&self.catalog.view_query(&view))?.pop().ok_or_else(damaged)?;
        self.runtime.charge_memory_bytes(statement.estimated_memory_bytes())?;
        let SyntaxTree::Sql(ast::Statement::Query(query)) = statement.tree() else { return Err(damaged()) };
        let source = std::mem::replace(&mut self.source, statement.source().clone());
        let (ctes, expanding) = (std::mem::take(&mut self.ctes), self.views.expanding.replace(view));
        let aggregates = std::mem::replace(&mut self.aggregates, Aggregates::Refused("this clause"));
        let bound = self.without_outer_scopes(|binder| binder.with_subquery_depth(|binder| run(binder, query)));
        (self.source, self.ctes, self.views.expanding, self.aggregates) = (source, ctes, expanding, aggregates);
        // A position in the view's text means nothing to the client.
        bound.map_err(|mut error| {
            error.position = None;
            error
        })
    }

    /// Binds the query of CREATE VIEW. Returns its columns, and the relations that it names.
    pub fn bind_view_definition(&mut self, query: &ast::Query) -> Result<(Vec<OutputColumn>, Vec<ViewSource>)> {
        let (BoundQuery { plan, columns }, mut sources) =
            self.collect_sources(|binder| binder.with_subquery_depth(|binder| binder.bind_subquery(query)))?;
        if !self.params.is_empty() {
            return Err(SqlError::new(
                SqlState::UNDEFINED_PARAMETER,
                format!("there is no parameter ${}", self.params.len()),
            ));
        }
        let mut plans = vec![&plan];
        for cte in &self.shared {
            match cte {
                SharedCtePlan::Plan(_, plan) => plans.push(plan),
                SharedCtePlan::Recursion(recursion) => plans.extend([&recursion.base, &recursion.step]),
            }
        }
        let mut types = BTreeSet::new();
        for plan in plans {
            plan.walk_exprs(&mut |expr| types.extend(super::user_type::type_relied_on(expr)));
        }
        sources.extend(types.iter().map(|ty| ViewSource::of_type(&[], ty)));
        Ok((columns, sources))
    }

    /// Calls `bind`, and also returns the objects that its text names.
    pub(super) fn collect_sources<T>(
        &mut self,
        bind: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<(T, Vec<ViewSource>)> {
        self.views.defining = Some(vec![]);
        let bound = bind(self);
        let sources = self.views.defining.take().into_iter().flatten().map(|(mut source, uses)| {
            source.used.extend(uses.iter().filter(|(_, is_read)| is_read.get()).map(|(at, _)| *at));
            source.used.sort_unstable();
            source.used.dedup();
            source
        });
        Ok((bound?, sources.collect()))
    }

    /// Notes a relation that the text being defined names. Without a scope `entry`, it uses all columns.
    pub(super) fn record_view_source(&mut self, table: &Table, written: &[String], entry: Option<&mut ScopeTable>) {
        if self.views.defining.is_some() {
            let columns = visible_column_names(table);
            let used = columns.iter().filter(|_| entry.is_none()).map(|(at, _)| *at).collect();
            self.add_view_source(ViewSource { written: written.to_vec(), id: table.id, columns, used }, entry);
        }
    }

    pub(super) fn record_written_columns(&mut self, relation: u32, columns: &[usize]) {
        let sources = self.views.defining.iter_mut().flatten().map(|(source, _)| source);
        sources.filter(|it| it.id == relation && !it.is_type()).for_each(|it| it.used.extend(columns));
    }

    pub(super) fn add_view_source(&mut self, source: ViewSource, entry: Option<&mut ScopeTable>) {
        let (Some(sources), None) = (&mut self.views.defining, &self.views.expanding) else { return };
        let columns = source.columns.iter().zip(entry.into_iter().flat_map(|entry| &mut entry.columns));
        let uses: Vec<_> = columns.map(|((at, _), it)| (*at, Rc::clone(it.is_read.get_or_insert_default()))).collect();
        match sources.iter_mut().find(|(known, _)| known.written == source.written) {
            Some((known, earlier)) => {
                known.used.extend(source.used);
                earlier.extend(uses);
            }
            None => sources.push((source, uses)),
        }
    }

    /// Rejects cross-database references.
    pub(super) fn check_database(&self, parts: &[String]) -> Result<()> {
        match parts {
            [database, _, _] if *database != self.session.database => {
                let message = format!("cross-database references are not implemented: \"{}\"", parts.join("."));
                Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn undefined_relation_error(&self, parts: &[String], pos: Option<usize>) -> SqlError {
        let message = format!("relation \"{}\" does not exist", parts.join("."));
        SqlError::new(SqlState::UNDEFINED_TABLE, message).at(pos)
    }

    /// Returns the schemas that are searched for unqualified names, in order.
    pub fn search_path(&self) -> Vec<String> {
        self.catalog.usable_search_path(self.session)
    }

    pub(super) fn find_system_table(&self, parts: &[String]) -> Option<&'static SystemTable> {
        match parts {
            _ if self.view_source(parts).is_some() => None,
            [name] if self.views.pinned().is_some() => rockpool_plan::system::find_table(PG_CATALOG, name)
                .or_else(|| rockpool_plan::system::find_table(INFORMATION_SCHEMA, name)),
            [name] => {
                let path = self.search_path();
                let before = path.iter().take_while(|schema| self.catalog.relation(schema, name).is_none());
                before.into_iter().find_map(|schema| rockpool_plan::system::find_table(schema, name))
            }
            [schema, name] | [_, schema, name] => rockpool_plan::system::find_table(schema, name),
            _ => None,
        }
    }
}
