//! Binds WITH clauses: ordinary, recursive and data-modifying CTEs, and the references to them.

use std::sync::Arc;

use rockpool_parser::Traversal;
use rockpool_parser::name::case_fold_ident;
use rockpool_plan::{Change, Expr, JoinKind, Plan, Position, Recursion, SharedCtePlan};
use rockpool_types::{CastContext, Result, SqlError, SqlState, Type, common_type};
use sqlparser::ast::{self, SetExpr, SetOperator, SetQuantifier};

use super::query::{has_only_body, without_parentheses};
use super::{
    Aggregates, Binder, BoundQuery, CTE_BINDINGS_MAX, Cte, OuterQuery, OutputColumn, Scope, SharedCte, SharedRows,
};

/// More CTEs can form a chain that is too long to drop on a thread's own stack.
const SHALLOW_CTES_MAX: usize = 16;
/// The assumed number of rows that a data-modifying CTE returns.
const RETURNING_ROWS_ESTIMATE: f64 = 10.0;

/// Turns "relation does not exist" into a clearer error for a recursive CTE that lacks the form `base UNION step`.
fn malformed_recursion_error(name: &str, recursive: bool, error: SqlError) -> SqlError {
    let itself =
        error.state == SqlState::UNDEFINED_TABLE && error.message == format!("relation \"{name}\" does not exist");
    if !recursive || !itself {
        return error;
    }
    let message =
        format!("recursive query \"{name}\" does not have the form non-recursive-term UNION [ALL] recursive-term");
    SqlError::new(SqlState::INVALID_RECURSION, message).at(error.position)
}

fn not_recursive_error() -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, "SEARCH and CYCLE need a recursive WITH query")
}

/// Returns true if a recursive CTE's working table is on the nullable side of an outer join.
fn work_table_is_nullable(plan: &Plan, number: usize, nullable: bool) -> bool {
    match plan {
        Plan::Work { number: own, .. } => nullable && *own == number,
        Plan::Join(join) => {
            let (left, right) = match join.kind {
                JoinKind::Inner => (false, false),
                JoinKind::Left | JoinKind::Semi | JoinKind::Anti => (false, true),
                JoinKind::Right => (true, false),
                JoinKind::Full => (true, true),
            };
            work_table_is_nullable(&join.left, number, nullable || left)
                || work_table_is_nullable(&join.right, number, nullable || right)
        }
        other => other.inputs().into_iter().any(|input| work_table_is_nullable(input, number, nullable)),
    }
}

fn change_statement(query: &ast::Query) -> Option<&ast::Statement> {
    match query.body.as_ref() {
        SetExpr::Insert(inner) | SetExpr::Update(inner) | SetExpr::Delete(inner) | SetExpr::Merge(inner) => Some(inner),
        _ => None,
    }
}

impl Binder<'_> {
    /// Binds a data-modifying statement with its WITH clause. Returns `None` if the query is not one.
    pub fn bind_change_query(&mut self, query: &ast::Query) -> Result<Option<Change>> {
        let Some(statement) = change_statement(query) else { return Ok(None) };
        let is_top_level = std::mem::take(&mut self.is_top_level);
        if !has_only_body(query) {
            return Err(SqlError::unsupported("ORDER BY, LIMIT or FOR UPDATE on a data-modifying statement"));
        }
        let visible = self.ctes.len();
        query.with.iter().try_for_each(|with| self.bind_with(with, is_top_level))?;
        let change = self.bind_change(statement);
        self.ctes.truncate(visible);
        change.map(Some)
    }

    /// Binds a CTE that modifies data. Returns `None` if it is an ordinary query.
    fn bind_changing_cte(&mut self, query: &ast::Query, is_top_level: bool) -> Result<Option<SharedCte>> {
        match change_statement(query) {
            None => return Ok(None),
            Some(ast::Statement::Merge(_)) => return Err(SqlError::unsupported("MERGE in WITH")),
            Some(_) if is_top_level => self.charge_cte_limit()?,
            Some(_) => {
                let message = "WITH clause containing a data-modifying statement must be at the top level";
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
        }
        let Some(change) = self.bind_change_query(query)? else { return Ok(None) };
        let columns = change.returning_columns();
        self.next_cte += 1;
        self.changes.push((self.next_cte, change));
        let rows = SharedRows::Change { returns: columns.is_some() };
        Ok(Some(SharedCte { number: self.next_cte, rows, columns: columns.unwrap_or_default() }))
    }

    pub(super) fn bind_with(&mut self, with: &ast::With, is_top_level: bool) -> Result<()> {
        let mut names = Vec::new();
        for cte in super::with_order::in_dependency_order(with)? {
            let name = case_fold_ident(&cte.alias.name);
            if cte.from.is_some() {
                return Err(SqlError::unsupported("FROM in WITH"));
            }
            let aliases: Vec<String> = cte.alias.columns.iter().map(|column| case_fold_ident(&column.name)).collect();
            let visible = self.ctes.len();
            if names.contains(&name) {
                let message = format!("WITH query name \"{name}\" specified more than once");
                return Err(SqlError::new(SqlState::DUPLICATE_ALIAS, message).at(self.ident_position(&cte.alias.name)));
            }
            names.push(name.clone());
            let traversal = self.source.extracted_clauses().traversal(cte);
            if traversal.is_some() && (!with.recursive || change_statement(&cte.query).is_some()) {
                return Err(not_recursive_error());
            }
            let changing = self.bind_changing_cte(&cte.query, is_top_level);
            let shared = match changing.map_err(|error| malformed_recursion_error(&name, with.recursive, error))? {
                None => {
                    self.bind_uncorrelated_cte(&name, &aliases, &cte.query, with.recursive, traversal.as_deref())?
                }
                changing => changing,
            };
            if let Some(shared) = &shared
                && aliases.len() > shared.columns.len()
            {
                let message = format!(
                    "WITH query \"{name}\" has {} columns available but {} columns specified",
                    shared.columns.len(),
                    aliases.len()
                );
                return Err(
                    SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message).at(self.ident_position(&cte.alias.name))
                );
            }
            let (query, recursive) = ((*cte.query).clone(), with.recursive);
            if cte.materialized == Some(ast::CteAsMaterialized::Materialized) {
                self.used_ctes.extend(shared.as_ref().map(|shared| shared.number));
            }
            let outer = (self.scopes.len(), self.outer_queries.len());
            self.ctes.push(Cte {
                name,
                query,
                aliases,
                shared,
                visible,
                outer,
                hidden_scopes: self.hidden_scopes,
                traversal,
                recursive,
            });
        }
        Ok(())
    }

    /// Counts one CTE binding against the statement's limit.
    pub(super) fn charge_cte_limit(&mut self) -> Result<()> {
        self.ctes_bound += 1;
        if self.ctes_bound > SHALLOW_CTES_MAX {
            rockpool_budget::require_large_stack();
        }
        if self.ctes_bound > CTE_BINDINGS_MAX {
            let message =
                format!("a statement may have at most {CTE_BINDINGS_MAX} WITH queries, counting each reference");
            return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message));
        }
        Ok(())
    }

    /// Binds an uncorrelated CTE, which is computed once for all references. Returns `None` if the CTE may be
    /// correlated, which a top-level one never is.
    fn bind_uncorrelated_cte(
        &mut self,
        name: &str,
        aliases: &[String],
        query: &ast::Query,
        recursive: bool,
        traversal: Option<&Traversal>,
    ) -> Result<Option<SharedCte>> {
        let is_work = |cte: &Cte| matches!(cte.shared, Some(SharedCte { rows: SharedRows::Work { .. }, .. }));
        let at_top = self.scopes.is_empty() && !self.ctes.iter().any(|cte| cte.shared.is_none() || is_work(cte));
        self.recursion_barriers += 1;
        let bound = self.without_outer_scopes(|binder| {
            if recursive
                && let Some((recursion, columns)) = binder.try_bind_recursive_cte(name, aliases, query, traversal)?
            {
                let (number, recursion) = (recursion.number, Arc::new(recursion));
                binder.shared.push(SharedCtePlan::Recursion(Arc::clone(&recursion)));
                return Ok(SharedCte { number, rows: SharedRows::Recursion(recursion), columns });
            }
            binder.charge_cte_limit()?;
            let bound = binder.with_subquery_depth(|binder| binder.bind_subquery(query));
            let BoundQuery { plan, columns } =
                bound.map_err(|error| malformed_recursion_error(name, recursive, error))?;
            binder.next_cte += 1;
            let (number, plan) = (binder.next_cte, Arc::new(plan));
            binder.shared.push(SharedCtePlan::Plan(number, Arc::clone(&plan)));
            Ok(SharedCte { number, rows: SharedRows::Plan(plan), columns })
        });
        self.recursion_barriers -= 1;
        match bound {
            Ok(shared) => Ok(Some(shared)),
            Err(error) if at_top => Err(error),
            // A CTE that fails to bind without outer scopes is either correlated or invalid. Binding it at each
            // reference will show which.
            Err(_) => Ok(None),
        }
    }

    /// Binds a correlated CTE at one of its references.
    pub(super) fn bind_correlated_cte(&mut self, cte: &Cte) -> Result<BoundQuery> {
        if cte.recursive
            && let Some((recursion, mut columns)) =
                self.try_bind_recursive_cte(&cte.name, &cte.aliases, &cte.query, cte.traversal.as_deref())?
        {
            for column in &mut columns {
                column.id = self.copy_column_id(column.id);
            }
            let (name, ids) = (cte.name.clone(), columns.iter().map(|column| column.id).collect());
            let plan = Plan::Recursive {
                name,
                recursion: Arc::new(Recursion { correlated: true, ..recursion }),
                columns: ids,
            };
            return Ok(BoundQuery { plan, columns });
        }
        self.charge_cte_limit()?;
        let bound = self.with_subquery_depth(|binder| binder.bind_subquery(&cte.query));
        bound.map_err(|error| malformed_recursion_error(&cte.name, cte.recursive, error))
    }

    /// Plans a recursive CTE, `base UNION [ALL] step`. Returns `None` if the step does not reference the CTE.
    fn try_bind_recursive_cte(
        &mut self,
        name: &str,
        aliases: &[String],
        query: &ast::Query,
        traversal: Option<&Traversal>,
    ) -> Result<Option<(Recursion, Vec<OutputColumn>)>> {
        let not_recursive = || traversal.map_or(Ok(None), |_| Err(not_recursive_error()));
        let SetExpr::SetOperation { op: SetOperator::Union, set_quantifier, left, right } =
            without_parentheses(&query.body)
        else {
            return not_recursive();
        };
        let (visible, right) = (self.ctes.len(), without_parentheses(right));
        self.charge_cte_limit()?;
        self.next_cte += 1;
        let number = self.next_cte;
        let aggregates = std::mem::replace(&mut self.aggregates, Aggregates::Refused("VALUES"));
        self.outer_queries.push(OuterQuery { aggregates, scopes: self.scopes.len() });
        let bound = self.without_set_functions("VALUES", |binder| {
            binder
                .with_subquery_depth(|binder| query.with.iter().try_for_each(|with| binder.bind_with(with, false)))?;
            binder.bind_recursive_union(number, name, aliases, query, (left, right))
        });
        self.ctes.truncate(visible);
        if let Some(outer_query) = self.outer_queries.pop() {
            self.aggregates = outer_query.aggregates;
        }
        let (base, step) = bound?;
        if !self.recursive.contains(&number) {
            return not_recursive();
        }
        if !has_only_body(query) {
            return Err(SqlError::unsupported("ORDER BY, LIMIT, OFFSET or a locking clause in a recursive query"));
        }
        let mut columns = base.columns.clone();
        let (base, step) = (self.project_base_term(base), self.project_recursive_term(name, step, &columns)?);
        if work_table_is_nullable(&step, number, false) {
            let message = format!("recursive reference to query \"{name}\" must not appear within an outer join");
            return Err(SqlError::new(SqlState::INVALID_RECURSION, message));
        }
        let all = *set_quantifier == SetQuantifier::All;
        let mut recursion = Recursion { number, base, step, all, correlated: false };
        if let Some(traversal) = traversal {
            recursion = self.add_traversal(traversal, recursion, &mut columns, aliases)?;
        }
        Ok(Some((recursion, columns)))
    }

    fn bind_recursive_union(
        &mut self,
        number: usize,
        name: &str,
        aliases: &[String],
        query: &ast::Query,
        (left, right): (&SetExpr, &SetExpr),
    ) -> Result<(BoundQuery, BoundQuery)> {
        let arm = |binder: &mut Self, body: &SetExpr, expected: Option<&[Type]>| {
            let bound = binder.with_subquery_depth(|binder| binder.bind_query_body(body, &[], expected))?;
            Ok::<_, SqlError>(BoundQuery { plan: bound.plan, columns: bound.columns })
        };
        let base = arm(self, left, None).map_err(|error| malformed_recursion_error(name, true, error))?;
        let types: Vec<Type> = base.columns.iter().map(|column| column.ty.clone()).collect();
        let rows = SharedRows::Work { barriers: self.recursion_barriers };
        let shared = Some(SharedCte { number, rows, columns: base.columns.clone() });
        let (visible, aliases) = (self.ctes.len(), aliases.to_vec());
        let (name, query) = (name.to_string(), query.clone());
        self.ctes.push(Cte {
            name,
            query,
            aliases,
            shared,
            visible,
            outer: (0, 0),
            hidden_scopes: 0,
            traversal: None,
            recursive: true,
        });
        let step = arm(self, right, Some(&types));
        self.ctes.truncate(visible);
        Ok((base, step?))
    }

    /// Projects the non-recursive term of a CTE to exactly its output columns, in order.
    fn project_base_term(&mut self, base: BoundQuery) -> Plan {
        let column = |column: &OutputColumn| Expr::column(column.id, column.ty.clone());
        let columns = base.columns.iter().map(|output| (self.new_column_id(), column(output))).collect();
        Plan::Project { input: Box::new(base.plan), columns }
    }

    /// Casts the columns of a CTE's recursive term to the types of its non-recursive term.
    fn project_recursive_term(&mut self, name: &str, step: BoundQuery, wanted: &[OutputColumn]) -> Result<Plan> {
        if step.columns.len() != wanted.len() {
            let message = "each UNION query must have the same number of columns";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
        let mut columns = Vec::new();
        for (number, (column, wanted)) in step.columns.iter().zip(wanted).enumerate() {
            let both = match wanted.ty == column.ty {
                true => wanted.ty.clone(),
                false => common_type(&[wanted.ty.clone(), column.ty.clone()], "UNION")?.base(),
            };
            // If a CTE's recursive and non-recursive terms differ in length or precision, the overall type has no
            // modifier.
            if both != wanted.ty {
                let message = format!(
                    "recursive query \"{name}\" column {} has type {} in non-recursive term but type {both} overall",
                    number + 1,
                    wanted.ty
                );
                return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message)
                    .with_hint("Cast the output of the non-recursive term to the correct type."));
            }
            let expr = Expr::column(column.id, column.ty.clone());
            let expr = self.coerce(expr, &wanted.ty, CastContext::Implicit, Position::default())?;
            columns.push((self.new_column_id(), expr));
        }
        Ok(Plan::Project { input: Box::new(step.plan), columns })
    }

    pub(super) fn bind_cte(&mut self, at: usize, alias: Option<&ast::TableAlias>) -> Result<(Plan, Scope)> {
        let cte = self.ctes[at].clone();
        let mut query = match &cte.shared {
            Some(shared) => {
                // Each reference to a CTE has its own column ids, so that the CTE can be joined with itself. The first
                // takes those of the CTE's plan, so that the optimizer can put the plan in its place.
                let is_first = matches!(shared.rows, SharedRows::Plan(_)) && self.used_ctes.insert(shared.number);
                match is_first {
                    true => self.single_use_ctes.insert(shared.number),
                    false => self.single_use_ctes.remove(&shared.number),
                };
                let mut columns = shared.columns.clone();
                for column in columns.iter_mut().filter(|_| !is_first) {
                    let fields = self.record_fields.get(&column.id).cloned();
                    column.id = self.copy_column_id(column.id);
                    self.remember_fields(column.id, fields);
                }
                let ids = columns.iter().map(|column| column.id).collect();
                let (number, name) = (shared.number, cte.name.clone());
                let plan = match &shared.rows {
                    SharedRows::Plan(plan) => Plan::With { number, name, plan: plan.clone(), rows: 0.0, columns: ids },
                    SharedRows::Change { returns: true } => {
                        // The executor stores the rows before anything reads them, so the plan is never run.
                        let plan = Arc::new(Plan::no_rows(vec![]));
                        Plan::With { number, name, plan, rows: RETURNING_ROWS_ESTIMATE, columns: ids }
                    }
                    SharedRows::Change { returns: false } => {
                        let message = format!("WITH query \"{name}\" does not have a RETURNING clause");
                        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
                    }
                    SharedRows::Recursion(recursion) => {
                        Plan::Recursive { name, recursion: recursion.clone(), columns: ids }
                    }
                    SharedRows::Work { barriers } if *barriers == self.recursion_barriers => {
                        self.recursive.insert(number);
                        Plan::Work { number, columns: ids }
                    }
                    SharedRows::Work { .. } => {
                        let message =
                            format!("recursive reference to query \"{name}\" must not appear within a subquery");
                        return Err(SqlError::new(SqlState::INVALID_RECURSION, message));
                    }
                };
                BoundQuery { plan, columns }
            }
            None => {
                // The CTE sees only what was visible where it is defined. If that is not visible here, this is an
                // attempt to bind a CTE as uncorrelated.
                if cte.hidden_scopes != self.hidden_scopes {
                    return Err(SqlError::unsupported("a correlated WITH query in this place"));
                }
                let hidden = self.ctes.split_off(cte.visible);
                let (scopes, outer_queries) =
                    (self.scopes.split_off(cte.outer.0), self.outer_queries.split_off(cte.outer.1));
                let query = self.bind_correlated_cte(&cte);
                self.ctes.extend(hidden);
                self.scopes.extend(scopes);
                self.outer_queries.extend(outer_queries);
                query?
            }
        };
        for (column, name) in query.columns.iter_mut().zip(&cte.aliases) {
            column.name = name.clone();
        }
        let mut scope = self.derived_table_scope(&query, None)?;
        for table in &mut scope.tables {
            table.name = Some(cte.name.clone());
        }
        let tables = scope.tables.into_iter().map(|table| self.apply_alias(table, alias)).collect::<Result<_>>()?;
        Ok((query.plan, Scope { tables }))
    }
}
