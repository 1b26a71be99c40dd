//! Binds the FROM clause: tables, subqueries, functions and joins.

use rockpool_parser::name::{case_fold_ident, name_parts};
use rockpool_plan::{Expr, Join, JoinKind, Plan, Position, Strategy};
use rockpool_types::{CastContext, Result, SqlError, SqlState, Type, common_type};
use sqlparser::ast::{self, JoinConstraint, JoinOperator, TableFactor};

use super::{Binder, BoundQuery, Scope, ScopeColumn, ScopeTable};

/// Maximum number of tables in one FROM clause. Each join uses stack space during execution.
const FROM_TABLES_MAX: usize = 64;

impl Binder<'_> {
    /// Binds and cross-joins all items of a FROM clause. Only LATERAL items can refer to earlier ones.
    pub(super) fn bind_from(&mut self, items: &[ast::TableWithJoins]) -> Result<(Plan, Scope)> {
        if items.iter().map(|item| 1 + item.joins.len()).sum::<usize>() > FROM_TABLES_MAX {
            let message = format!("a FROM clause may join at most {FROM_TABLES_MAX} tables");
            return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message));
        }
        let mut result: Option<(Plan, Scope)> = None;
        for item in items {
            let left = result.as_ref().map(|(_, scope)| scope.clone());
            let (plan, scope, lateral) = self.bind_table_with_joins(item, left)?;
            result = Some(match result {
                None => (plan, scope),
                Some((left, mut names)) => {
                    names.merge(scope)?;
                    (build_join(JoinKind::Inner, left, plan, vec![], lateral), names)
                }
            });
        }
        Ok(result.unwrap_or_else(|| (Plan::single_empty_row(), Scope::default())))
    }

    fn bind_table_with_joins(
        &mut self,
        item: &ast::TableWithJoins,
        left: Option<Scope>,
    ) -> Result<(Plan, Scope, bool)> {
        let (mut plan, mut scope, mut lateral) = self.bind_table_factor(&item.relation, left.as_ref())?;
        for step in &item.joins {
            if step.global {
                return Err(SqlError::unsupported("GLOBAL JOIN"));
            }
            let mut visible = left.clone().unwrap_or_default();
            visible.tables.extend(scope.tables.iter().cloned());
            let (mut right, mut names, mut right_lateral) = self.bind_table_factor(&step.relation, Some(&visible))?;
            let none = JoinConstraint::None;
            let (kind, constraint) = match &step.join_operator {
                JoinOperator::Join(constraint) | JoinOperator::Inner(constraint) => (JoinKind::Inner, constraint),
                JoinOperator::Left(constraint) | JoinOperator::LeftOuter(constraint) => (JoinKind::Left, constraint),
                JoinOperator::Right(constraint) | JoinOperator::RightOuter(constraint) => (JoinKind::Right, constraint),
                JoinOperator::FullOuter(constraint) => (JoinKind::Full, constraint),
                JoinOperator::CrossJoin(JoinConstraint::None) => (JoinKind::Inner, &none),
                _ => return Err(SqlError::unsupported("this kind of join")),
            };
            let cross = matches!(step.join_operator, JoinOperator::CrossJoin(_));
            if matches!(constraint, JoinConstraint::None) && !cross {
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, "JOIN needs ON, USING or NATURAL"));
            }
            lateral |= right_lateral;
            if right_lateral && matches!(kind, JoinKind::Right | JoinKind::Full) {
                if right.outer_columns().keys().any(|id| scope.contains_column(*id)) {
                    let message = "the combining JOIN type must be INNER or LEFT for a LATERAL reference";
                    return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message));
                }
                right_lateral = false;
            }
            if matches!(kind, JoinKind::Right | JoinKind::Full) {
                plan = self.make_nullable(plan, &mut scope);
            }
            if matches!(kind, JoinKind::Left | JoinKind::Full) {
                right = self.make_nullable(right, &mut names);
            }
            (plan, scope) = self.bind_join(kind, (plan, scope), (right, names), constraint, right_lateral)?;
        }
        Ok((plan, scope, lateral))
    }

    /// Prepares the nullable side of an outer join: gives each of its tables a column that tells a missing row from a
    /// row of NULLs. The optimizer removes that column unless something reads it.
    fn make_nullable(&mut self, plan: Plan, scope: &mut Scope) -> Plan {
        let mut added = None;
        for table in &mut scope.tables {
            table.nullable = true;
            if table.marker.is_none() && table.name.is_some() {
                let id = *added.get_or_insert_with(|| self.new_column_id());
                table.marker = Some(ScopeColumn::new("*", id, Type::Bool));
            }
        }
        match added {
            Some(id) => plan.with_columns(vec![(id, Expr::boolean(true))]),
            None => plan,
        }
    }

    fn bind_join(
        &mut self,
        kind: JoinKind,
        (left, left_scope): (Plan, Scope),
        (right, right_scope): (Plan, Scope),
        constraint: &JoinConstraint,
        lateral: bool,
    ) -> Result<(Plan, Scope)> {
        let names = match constraint {
            JoinConstraint::None => vec![],
            JoinConstraint::On(condition) => {
                let mut scope = left_scope;
                scope.merge(right_scope)?;
                self.scopes.push(scope);
                let bound = self.bind_condition(condition, "JOIN/ON");
                let scope = self.scopes.pop().unwrap_or_default();
                return Ok((build_join(kind, left, right, bound?.into_conjuncts(), lateral), scope));
            }
            JoinConstraint::Using(columns) => {
                let mut names = Vec::new();
                for column in columns {
                    match name_parts(column)?.as_slice() {
                        [name] if names.contains(name) => {
                            let message = format!("column name \"{name}\" appears more than once in USING clause");
                            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
                        }
                        [name] => names.push(name.clone()),
                        _ => return Err(SqlError::new(SqlState::SYNTAX_ERROR, "USING takes bare column names")),
                    }
                }
                let alias = match columns.first().and_then(|name| name.0.first()).and_then(|part| part.as_ident()) {
                    Some(first) => self.source.extracted_clauses().using_alias(first).map(case_fold_ident),
                    None => None,
                };
                let (plan, mut scope) =
                    self.bind_using(kind, (left, left_scope), (right, right_scope), &names, lateral)?;
                if let Some(alias) = alias {
                    // `USING (...) AS alias` exposes the merged columns under the alias. `*` already includes them.
                    let merged = scope.tables.first().map_or(vec![], |merged| merged.columns.clone());
                    let columns = merged.into_iter().map(|column| ScopeColumn { bare: false, ..column }).collect();
                    let entry = ScopeTable { name: Some(alias), columns, ..ScopeTable::default() };
                    scope.merge(Scope { tables: vec![entry] })?;
                }
                return Ok((plan, scope));
            }
            JoinConstraint::Natural => {
                let right: std::collections::BTreeSet<&str> =
                    right_scope.star_columns().map(|column| column.name.as_str()).collect();
                let shared = left_scope.star_columns().filter(|column| right.contains(&column.name.as_str()));
                shared.map(|column| column.name.clone()).collect()
            }
        };
        self.bind_using(kind, (left, left_scope), (right, right_scope), &names, lateral)
    }

    fn bind_using(
        &mut self,
        kind: JoinKind,
        (left, mut left_scope): (Plan, Scope),
        (right, mut right_scope): (Plan, Scope),
        names: &[String],
        lateral: bool,
    ) -> Result<(Plan, Scope)> {
        let mut on = Vec::new();
        let mut merged = Vec::new();
        let mut computed = Vec::new();
        for name in names {
            rockpool_budget::checkpoint();
            let take = |scope: &mut Scope, side: &str| -> Result<ScopeColumn> {
                let Some(found) = scope.find_column(name)?.cloned() else {
                    let message = format!("column \"{name}\" specified in USING clause does not exist in {side} table");
                    return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message));
                };
                for table in &mut scope.tables {
                    table
                        .columns
                        .iter_mut()
                        .filter(|c| c.id == found.id && c.name == *name)
                        .for_each(|c| c.bare = false);
                }
                Ok(found)
            };
            let a = take(&mut left_scope, "left")?;
            let b = take(&mut right_scope, "right")?;
            let pos = Position::default();
            let (left_expr, right_expr) = (a.to_expr(pos), b.to_expr(pos));
            on.push(self.resolve_binary_operator("=", (left_expr.clone(), pos), (right_expr.clone(), pos))?);
            let ty = common_type(&[a.ty.clone(), b.ty.clone()], "JOIN/USING")?;
            let same = a.ty == ty && b.ty == ty;
            merged.push(match kind {
                JoinKind::Inner | JoinKind::Left if a.ty == ty => a,
                JoinKind::Right if b.ty == ty => b,
                _ => {
                    let id = self.new_column_id();
                    let expr = if same || kind == JoinKind::Full {
                        let left = self.coerce(left_expr, &ty, CastContext::Implicit, pos)?;
                        let right = self.coerce(right_expr, &ty, CastContext::Implicit, pos)?;
                        Expr::Coalesce(vec![left, right], ty.clone())
                    } else {
                        let side = if kind == JoinKind::Right { right_expr } else { left_expr };
                        self.coerce(side, &ty, CastContext::Implicit, pos)?
                    };
                    self.note_collation(id, [&expr]);
                    computed.push((id, expr));
                    ScopeColumn::new(name, id, ty)
                }
            });
        }
        let mut plan = build_join(kind, left, right, on, lateral);
        if !computed.is_empty() {
            plan = plan.with_columns(computed);
        }
        let columns = merged.into_iter().map(|column| ScopeColumn { bare: true, ..column }).collect();
        let mut scope = Scope { tables: vec![ScopeTable { columns, ..ScopeTable::default() }] };
        scope.merge(left_scope)?;
        scope.merge(right_scope)?;
        Ok((plan, scope))
    }

    /// Binds one FROM item. Returns its plan, its scope, and whether it is lateral (may refer to earlier items).
    fn bind_table_factor(&mut self, factor: &TableFactor, left: Option<&Scope>) -> Result<(Plan, Scope, bool)> {
        self.charge_column_memory()?;
        match factor {
            TableFactor::Table {
                name,
                alias,
                args: None,
                with_hints,
                version: None,
                with_ordinality: false,
                partitions,
                json_path: None,
                sample,
                index_hints,
            } if with_hints.is_empty() && partitions.is_empty() && index_hints.is_empty() => {
                let (plan, scope) = self.bind_table(name, alias.as_ref())?;
                let sample = sample.as_ref().map(|sample| self.bind_sample(sample, &scope)).transpose()?;
                Ok((plan.with_filter(Vec::from_iter(sample)), scope, false))
            }
            TableFactor::Table { name, alias, args: Some(args), with_ordinality, sample: None, .. }
                if args.settings.is_none() =>
            {
                let list =
                    ast::FunctionArgumentList { duplicate_treatment: None, args: args.args.clone(), clauses: vec![] };
                self.bind_function_factor(name, list, alias.as_ref(), *with_ordinality, left)
            }
            TableFactor::Function { name, args, with_ordinality, alias, .. } => {
                let list = ast::FunctionArgumentList { duplicate_treatment: None, args: args.clone(), clauses: vec![] };
                self.bind_function_factor(name, list, alias.as_ref(), *with_ordinality, left)
            }
            TableFactor::UNNEST { alias, array_exprs, with_offset: false, with_ordinality, .. } => {
                let (plan, scope) = self
                    .with_lateral(left, |binder| binder.bind_unnest(array_exprs, alias.as_ref(), *with_ordinality))?;
                Ok((plan, scope, true))
            }
            // A subquery's alias is optional, as in PostgreSQL 16.
            TableFactor::Derived { lateral, subquery, alias, sample: None } => {
                let left = if *lateral { left } else { None };
                let query = self
                    .with_lateral(left, |binder| binder.with_subquery_depth(|binder| binder.bind_subquery(subquery)))?;
                let scope = self.derived_table_scope(&query, alias.as_ref())?;
                self.note_nested_scans(&query.plan, &scope);
                Ok((query.plan, scope, *lateral))
            }
            TableFactor::NestedJoin { table_with_joins, alias: None } => {
                self.bind_table_with_joins(table_with_joins, left.cloned())
            }
            // An alias on a join hides the tables inside it.
            TableFactor::NestedJoin { table_with_joins, alias } => {
                let (plan, scope, lateral) = self.bind_table_with_joins(table_with_joins, left.cloned())?;
                let entry = ScopeTable { columns: scope.star_columns().cloned().collect(), ..ScopeTable::default() };
                Ok((plan, Scope { tables: vec![self.apply_alias(entry, alias.as_ref())?] }, lateral))
            }
            other => Err(SqlError::unsupported(format!("the FROM item {other}"))),
        }
    }

    /// Calls `run` with the earlier FROM items visible as an outer scope.
    pub(super) fn with_lateral<T>(
        &mut self,
        left: Option<&Scope>,
        run: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let pushed = left.is_some();
        self.scopes.extend(left.cloned());
        let outer = std::mem::replace(&mut self.aggregates, super::Aggregates::Refused("FROM"));
        let result = run(self);
        self.aggregates = outer;
        if pushed {
            self.scopes.pop();
        }
        result
    }

    /// Applies `AS alias (column, ...)`.
    pub(super) fn apply_alias(&self, mut entry: ScopeTable, alias: Option<&ast::TableAlias>) -> Result<ScopeTable> {
        let Some(alias) = alias else { return Ok(entry) };
        if alias.at.is_some() {
            return Err(SqlError::unsupported("AT"));
        }
        let name = case_fold_ident(&alias.name);
        if alias.columns.len() > entry.columns.len() {
            let message = format!(
                "table \"{name}\" has {} columns available but {} columns specified",
                entry.columns.len(),
                alias.columns.len()
            );
            return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message).at(self.ident_position(&alias.name)));
        }
        for (column, given) in entry.columns.iter_mut().zip(&alias.columns) {
            if given.data_type.is_some() {
                return Err(SqlError::unsupported("a column definition list").at(self.ident_position(&given.name)));
            }
            column.name = case_fold_ident(&given.name);
        }
        entry.name = Some(name);
        entry.schema = None;
        Ok(entry)
    }

    /// Builds the scope through which the enclosing query sees a subquery's columns.
    pub(super) fn derived_table_scope(&self, query: &BoundQuery, alias: Option<&ast::TableAlias>) -> Result<Scope> {
        let columns = query
            .columns
            .iter()
            .map(|column| ScopeColumn {
                source: column.source,
                ..ScopeColumn::new(&column.name, column.id, column.ty.clone())
            })
            .collect();
        let entry = ScopeTable { columns, ..ScopeTable::default() };
        Ok(Scope { tables: vec![self.apply_alias(entry, alias)?] })
    }
}

pub(super) fn build_join(kind: JoinKind, left: Plan, right: Plan, on: Vec<Expr>, lateral: bool) -> Plan {
    // A cross join with the single row of an empty FROM clause is a no-op.
    if let (Plan::Rows { columns, rows }, JoinKind::Inner, true) = (&left, kind, on.is_empty())
        && columns.is_empty()
        && rows.len() == 1
    {
        return right;
    }
    let strategy = if lateral { Strategy::Lateral } else { Strategy::Nested };
    Plan::Join(Box::new(Join { kind, left, right, on, strategy }))
}
