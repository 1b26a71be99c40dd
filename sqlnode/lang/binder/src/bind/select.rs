//! Binds one SELECT: FROM, WHERE, grouping and the select list.
//!
//! ```text
//!   FROM -> WHERE -> GROUP BY, aggregates -> HAVING -> windows -> set-returning functions -> select list -> DISTINCT
//! ```
//!
//! ORDER BY belongs to the enclosing query, but can refer to anything that the select list can. So its expressions are
//! bound here and carried as extra columns.

use rockpool_parser::name::{EMPTY_LIST_MARKER, case_fold_ident};
use rockpool_plan::{ColumnId, Expr, FunctionCall, JoinKind, Plan, SortKey, Window};
use rockpool_types::{CastContext, Result, SqlError, SqlState, Type};
use sqlparser::ast::{self, GroupByExpr, SelectItem, SelectItemQualifiedWildcardKind};

use super::grouping::Grouping;
use super::output_name::default_column_name;
use super::window::{WindowCalls, add_window_nodes};
use super::{Aggregates, Binder, OutputColumn, ScopeColumn, SetFunctions};

/// Maximum number of columns in a select list, after expanding `*`.
pub(super) const OUTPUT_COLUMNS_MAX: usize = 1_664;

/// A bound SELECT: its plan, output columns and sort keys.
pub(super) struct BoundSelect {
    pub(super) plan: Plan,
    pub(super) columns: Vec<OutputColumn>,
    pub(super) order: Vec<SortKey>,
}

/// One column of the select list.
pub(super) struct SelectListItem {
    pub(super) name: String,
    pub(super) expr: Expr,
    source: Option<(u32, i16)>,
    /// The item as written, if it has a subquery. Subqueries can be compared only in that form.
    written: Option<Box<ast::Expr>>,
}

/// An ORDER BY or DISTINCT ON key, with its position in the select list if it refers to that.
type ListKey<T> = (T, Option<usize>);

impl Binder<'_> {
    pub(super) fn bind_select(
        &mut self,
        select: &ast::Select,
        order: &[ast::OrderByExpr],
        expected: Option<&[Type]>,
    ) -> Result<BoundSelect> {
        reject_unsupported_clauses(select)?;
        let (from, scope) = self.bind_from(&select.from)?;
        self.scopes.push(scope);
        let aggregates = std::mem::replace(&mut self.aggregates, Aggregates::Refused("WHERE"));
        let windows = std::mem::replace(&mut self.windows, WindowCalls::Refused("window definitions"));
        let grouping_calls = std::mem::take(&mut self.grouping_calls);
        let result =
            self.without_set_functions("WHERE", |binder| binder.bind_select_clauses(select, order, expected, from));
        (self.aggregates, self.windows, self.grouping_calls) = (aggregates, windows, grouping_calls);
        self.scopes.pop();
        result
    }

    fn bind_select_clauses(
        &mut self,
        select: &ast::Select,
        order: &[ast::OrderByExpr],
        expected: Option<&[Type]>,
        from: Plan,
    ) -> Result<BoundSelect> {
        let mut plan = match &select.selection {
            Some(condition) => {
                let condition = self.bind_condition(condition, "WHERE")?;
                super::routines::add_where_filters(from, condition)
            }
            None => from,
        };
        // Bind the select list, where aggregates are allowed.
        self.aggregates = Aggregates::Allowed(vec![]);
        self.set_functions = SetFunctions::Allowed(vec![]);
        self.bind_named_windows(&select.named_window)?;
        let mut items = self.bind_select_list(&select.projection, expected)?;
        let mut order_exprs = Vec::new();
        for key in order {
            order_exprs.push(self.bind_order_by_item(key, &items)?);
        }
        let mut distinct_on = match &select.distinct {
            Some(ast::Distinct::On(exprs)) => {
                let mut keys = Vec::new();
                for expr in exprs {
                    keys.push(self.bind_output_reference(expr, &items, "DISTINCT ON")?);
                }
                keys
            }
            _ => vec![],
        };
        let mut windows = match std::mem::replace(&mut self.windows, WindowCalls::Refused("HAVING")) {
            WindowCalls::Allowed(windows) => windows.used,
            WindowCalls::Refused(_) => vec![],
        };
        let mut having = match &select.having {
            Some(condition) => {
                let bound = self.without_set_functions("HAVING", |binder| binder.bind_expr(condition))?;
                Some(self.coerce_to_boolean(bound, "HAVING")?)
            }
            None => None,
        };
        let found = std::mem::replace(&mut self.aggregates, Aggregates::Refused("GROUP BY"));
        let Aggregates::Allowed(aggregates) = found else {
            return Err(SqlError::internal("aggregate state changed while binding the select list"));
        };
        let window_columns: Vec<ColumnId> =
            windows.iter().flat_map(|window| &window.calls).map(|(id, _)| *id).collect();
        let mut grouping = self.bind_group_by(&select.group_by, &items, aggregates, &window_columns)?;
        let found = std::mem::replace(&mut self.set_functions, SetFunctions::Refused("WHERE"));
        let mut set_functions = match found {
            SetFunctions::Allowed(found) => found,
            SetFunctions::Refused(_) => vec![],
        };
        if !grouping.aggregates.is_empty() || having.is_some() || has_group_by(&select.group_by) {
            // Set-returning functions in GROUP BY are expanded before grouping.
            let (grouped, above) = split_set_functions(set_functions, &grouping.groups);
            let is_aggregate = |id: &ColumnId| grouping.aggregates.iter().any(|(aggregate, _)| aggregate == id);
            if grouped.iter().flat_map(|call| &call.args).flat_map(Expr::referenced_columns).any(|id| is_aggregate(&id))
            {
                let message = "aggregate functions are not allowed in GROUP BY";
                return Err(SqlError::new(SqlState::GROUPING_ERROR, message));
            }
            plan = join_set_functions(plan, grouped);
            set_functions = above;
            let all = items.iter_mut().map(|item| &mut item.expr).chain(having.as_mut());
            let all = all.chain(order_exprs.iter_mut().map(|(key, _)| &mut key.expr));
            let all = all.chain(distinct_on.iter_mut().map(|(key, _)| key));
            // A frame offset is evaluated without a row, so it must not become a grouped value.
            let all = all
                .chain(windows.iter_mut().flat_map(Window::exprs_mut).filter(|it| !it.referenced_columns().is_empty()));
            for expr in all.chain(set_functions.iter_mut().flat_map(|call| &mut call.args)) {
                self.rewrite_for_grouping(expr, &mut grouping)?;
            }
            let Grouping { groups, aggregates, sets, .. } = grouping;
            plan = Plan::Aggregate { input: Box::new(plan), groups, aggregates, sets };
            plan = plan.with_filter(having.map(Expr::into_conjuncts).unwrap_or_default());
        }
        plan = add_window_nodes(plan, windows);
        if is_distinct_before_expansion(&order_exprs, &distinct_on, &set_functions) {
            let order: Vec<SortKey> = order_exprs.iter().map(|(key, _)| key.clone()).collect();
            plan = add_distinct_on(plan, &order, distinct_on.drain(..).map(|(key, _)| key).collect())?;
        }
        self.add_projection(select, join_set_functions(plan, set_functions), items, order_exprs, distinct_on)
    }

    /// Adds the projection for the select list and any extra ORDER BY columns, then applies DISTINCT.
    fn add_projection(
        &mut self,
        select: &ast::Select,
        plan: Plan,
        items: Vec<SelectListItem>,
        mut order: Vec<ListKey<SortKey>>,
        mut distinct_on: Vec<ListKey<Expr>>,
    ) -> Result<BoundSelect> {
        let mut computed: Vec<(ColumnId, Expr)> = Vec::new();
        let (mut columns, own) = (Vec::new(), plan.output_columns());
        for item in items {
            let id = self.output_column_for(&mut computed, &own, item.expr.clone());
            let ty = item.expr.ty();
            columns.push(OutputColumn { name: item.name, id, ty, source: item.source });
        }
        let outputs = computed.len();
        let keys = order.iter_mut().map(|(key, item)| (&mut key.expr, *item));
        for (expr, item) in keys.chain(distinct_on.iter_mut().map(|(key, item)| (key, *item))) {
            let expr = expr.uncollated_mut();
            if !matches!(expr, Expr::Constant(..)) {
                // A key that repeats a volatile expression of the list means that column's value.
                let repeated = || {
                    computed.iter().find(|(_, other)| other.uncollated().is_structurally_equal(expr)).map(|(id, _)| *id)
                };
                let id = item.map(|at| columns[at].id).or_else(repeated);
                *expr = Expr::column(
                    id.unwrap_or_else(|| self.output_column_for(&mut computed, &own, expr.clone())),
                    expr.ty(),
                );
            }
        }
        let order: Vec<SortKey> = order.into_iter().map(|(key, _)| key).collect();
        let distinct_on: Vec<Expr> = distinct_on.into_iter().map(|(key, _)| key).collect();
        let more = computed.len() > outputs;
        let mut plan = Plan::Project { input: Box::new(plan), columns: computed };
        match &select.distinct {
            None | Some(ast::Distinct::All) => {}
            Some(ast::Distinct::Distinct) => {
                if more {
                    let message = "for SELECT DISTINCT, ORDER BY expressions must appear in select list";
                    return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message));
                }
                let keys = columns.iter().map(|column| Expr::column(column.id, column.ty.clone())).collect();
                plan = Plan::Distinct { input: Box::new(plan), keys };
            }
            Some(ast::Distinct::On(_)) if distinct_on.is_empty() => {}
            Some(ast::Distinct::On(_)) => plan = add_distinct_on(plan, &order, distinct_on)?,
        }
        self.note_plan_collations(&plan);
        Ok(BoundSelect { plan, columns, order })
    }

    /// Returns the output column for an expression, reusing an equal earlier expression or one of the input's `own`
    /// columns. An outer query's column gets a new id, or the plan would seem to produce it.
    fn output_column_for(&mut self, computed: &mut Vec<(ColumnId, Expr)>, own: &[ColumnId], expr: Expr) -> ColumnId {
        if let Expr::Column { id, .. } = &expr
            && own.contains(id)
        {
            let id = *id;
            if !computed.iter().any(|(other, _)| *other == id) {
                computed.push((id, expr));
            }
            return id;
        }
        if !expr.is_volatile()
            && let Some(at) = computed.iter().rposition(|(_, other)| other.is_structurally_equal(&expr))
            && !(expr.any_subexpr(&is_stable_call) && computed[at..].iter().any(|(_, later)| later.is_volatile()))
        {
            return computed[at].0;
        }
        let id = self.new_column_id();
        self.remember_fields(id, self.fields_of(&expr));
        computed.push((id, expr));
        id
    }

    fn bind_select_list(
        &mut self,
        projection: &[SelectItem],
        expected: Option<&[Type]>,
    ) -> Result<Vec<SelectListItem>> {
        let mut items = Vec::new();
        for item in projection {
            match item {
                SelectItem::UnnamedExpr(ast::Expr::Identifier(name)) if name.value == EMPTY_LIST_MARKER => {}
                SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }
                    if super::expr::is_star(expr) =>
                {
                    let fields = self.bind_star(expr)?.into_iter().flatten();
                    items.extend(fields.map(|(name, expr)| SelectListItem { name, expr, source: None, written: None }));
                }
                SelectItem::UnnamedExpr(ast) => {
                    let item = self.bind_select_item(ast, None, expected.and_then(|types| types.get(items.len())))?;
                    items.push(item);
                }
                SelectItem::ExprWithAlias { expr, alias } => {
                    let item =
                        self.bind_select_item(expr, Some(alias), expected.and_then(|types| types.get(items.len())))?;
                    items.push(item);
                }
                SelectItem::Wildcard(options) => {
                    reject_wildcard_options(options)?;
                    let scope = self.scopes.last().cloned().unwrap_or_default();
                    if scope.tables.is_empty() {
                        let message = "SELECT * with no tables specified is not valid";
                        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
                    }
                    items.extend(self.star_items(scope.star_columns().take(OUTPUT_COLUMNS_MAX + 1))?);
                }
                SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), options) => {
                    reject_wildcard_options(&ast::WildcardAdditionalOptions { opt_alias: None, ..options.clone() })?;
                    items.extend(self.star_items(self.find_star_table(name)?.columns.iter())?);
                }
                _ => return Err(SqlError::unsupported("this item of a select list")),
            }
            if items.len() > OUTPUT_COLUMNS_MAX {
                let message = format!("target lists can have at most {OUTPUT_COLUMNS_MAX} entries");
                return Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message));
            }
        }
        self.charge_column_memory()?;
        Ok(items)
    }

    /// Binds a RETURNING list, which is a select list over the modified rows.
    pub(super) fn bind_returning_items(&mut self, items: &[SelectItem]) -> Result<Vec<(OutputColumn, Expr)>> {
        let items = self.bind_select_list(items, None)?;
        let output = |item: SelectListItem| {
            let (id, ty) = (self.new_column_id(), item.expr.ty());
            self.note_collation(id, [&item.expr]);
            self.remember_fields(id, self.fields_of(&item.expr));
            (OutputColumn { name: item.name, id, ty, source: item.source }, item.expr)
        };
        Ok(items.into_iter().map(output).collect())
    }

    fn star_items<'c>(&self, columns: impl Iterator<Item = &'c ScopeColumn>) -> Result<Vec<SelectListItem>> {
        let item = |column: &ScopeColumn| {
            Ok(SelectListItem {
                name: column.name.clone(),
                expr: self.column_reference(column, None)?,
                source: column.source,
                written: None,
            })
        };
        columns.map(item).collect()
    }

    fn bind_select_item(
        &mut self,
        ast: &ast::Expr,
        alias: Option<&ast::Ident>,
        expected: Option<&Type>,
    ) -> Result<SelectListItem> {
        // The parser accepts a single-quoted alias, but PostgreSQL reports a syntax error.
        if let Some(alias) = alias {
            let refuse =
                |message: &str| Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(self.ident_position(alias)));
            if alias.quote_style == Some('\'') {
                return refuse("an alias cannot be single-quoted; use || to concatenate literals");
            }
        }
        let mut expr = self.bind_expr(ast)?;
        if let (Type::Unknown, Some(ty)) = (expr.ty(), expected) {
            expr = self.coerce(expr, ty, CastContext::Assignment, self.expr_position(ast))?;
        }
        // A literal or parameter in one operand of a set operation may still take its type from another operand.
        let open = expected == Some(&Type::Unknown) && matches!(expr, Expr::Constant(..) | Expr::Param(..));
        let expr = if open { expr } else { self.default_to_text(expr)? };
        let source = match &expr {
            Expr::Column { id, .. } => self.scopes.last().and_then(|scope| {
                let column = scope.table_of_column(*id)?.columns.iter().find(|column| column.id == *id)?;
                column.source
            }),
            _ => None,
        };
        let name =
            alias.map_or_else(|| default_column_name(ast).unwrap_or_else(|| "?column?".to_string()), case_fold_ident);
        self.note_ctid_output(&name, ast);
        let written = expr.has_subquery().then(|| Box::new(ast.clone()));
        Ok(SelectListItem { name, expr, source, written })
    }

    /// Returns the position of the select list's item that has a subquery and is written like this.
    pub(super) fn find_written_item(&mut self, items: &[SelectListItem], ast: &ast::Expr) -> Option<usize> {
        let at = items.iter().position(|item| item.written.as_deref() == Some(ast))?;
        self.note_repeated_literals(items[at].written.as_deref()?, ast);
        Some(at)
    }

    /// Binds an ORDER BY item: an output column's position or name, or an expression over the input.
    fn bind_order_by_item(&mut self, key: &ast::OrderByExpr, items: &[SelectListItem]) -> Result<ListKey<SortKey>> {
        let (expr, item) = self.bind_output_reference(&key.expr, items, "ORDER BY")?;
        Ok((self.sort_key(expr, key)?, item))
    }

    fn bind_output_reference(
        &mut self,
        ast: &ast::Expr,
        items: &[SelectListItem],
        clause: &str,
    ) -> Result<ListKey<Expr>> {
        if let Some(position) = column_ordinal(ast) {
            return match position.checked_sub(1).and_then(|at| items.get(at)) {
                Some(item) => Ok((item.expr.clone(), Some(position - 1))),
                None => {
                    let message = format!("{clause} position {position} is not in select list");
                    Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message).at(self.expr_position(ast).get()))
                }
            };
        }
        if let ast::Expr::Identifier(ident) = unnested(ast) {
            let name = case_fold_ident(ident);
            let mut named = items.iter().enumerate().filter(|(_, item)| item.name == name);
            if let Some((at, first)) = named.next() {
                if named.any(|(_, other)| !other.expr.is_structurally_equal(&first.expr)) {
                    let message = format!("{clause} \"{name}\" is ambiguous");
                    return Err(SqlError::new(SqlState::AMBIGUOUS_COLUMN, message).at(self.ident_position(ident)));
                }
                return Ok((first.expr.clone(), Some(at)));
            }
        }
        match self.find_written_item(items, ast) {
            Some(at) => Ok((items[at].expr.clone(), Some(at))),
            None => Ok((self.bind_defaulting_to_text(ast)?, None)),
        }
    }
}

fn add_distinct_on(mut plan: Plan, order: &[SortKey], distinct_on: Vec<Expr>) -> Result<Plan> {
    let is_first = |at: &usize| !distinct_on[..*at].iter().any(|it| it.is_structurally_equal(&distinct_on[*at]));
    let mut leading = order.iter().take((0..distinct_on.len()).filter(is_first).count());
    if !leading.all(|key| distinct_on.iter().any(|expr| expr.uncollated().is_structurally_equal(key.expr.uncollated())))
    {
        let message = "SELECT DISTINCT ON expressions must match initial ORDER BY expressions";
        return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message));
    }
    if !order.is_empty() {
        plan = Plan::Sort { input: Box::new(plan), keys: order.to_vec(), top: None };
    }
    Ok(Plan::Distinct { input: Box::new(plan), keys: distinct_on })
}

/// With ORDER BY, set-returning functions run after DISTINCT ON, unless a key needs them.
fn is_distinct_before_expansion(
    order: &[ListKey<SortKey>],
    distinct_on: &[ListKey<Expr>],
    calls: &[FunctionCall],
) -> bool {
    let mut keys = order.iter().map(|(key, _)| &key.expr).chain(distinct_on.iter().map(|(key, _)| key));
    let reads_call = |key: &Expr| calls.iter().any(|call| key.referenced_columns().contains(&call.column));
    !calls.is_empty()
        && !order.is_empty()
        && !distinct_on.is_empty()
        && !keys.any(|key| key.is_volatile() || reads_call(key))
}

/// Splits set-returning calls into those that GROUP BY depends on, directly or through arguments, and the rest.
fn split_set_functions(
    functions: Vec<FunctionCall>,
    groups: &[(ColumnId, Expr)],
) -> (Vec<FunctionCall>, Vec<FunctionCall>) {
    let reads = |exprs: &mut dyn Iterator<Item = &Expr>| exprs.flat_map(Expr::referenced_columns).collect::<Vec<_>>();
    let mut wanted = reads(&mut groups.iter().map(|(_, expr)| expr));
    // A call is listed after the calls in its arguments, so one reverse pass finds all dependencies.
    for call in functions.iter().rev() {
        if wanted.contains(&call.column) {
            wanted.extend(reads(&mut call.args.iter()));
        }
    }
    functions.into_iter().partition(|call| wanted.contains(&call.column))
}

/// Laterally joins a plan with set-returning calls. Independent calls run in lockstep, and a call that reads another's
/// result is joined afterwards.
pub(super) fn join_set_functions(mut plan: Plan, mut functions: Vec<FunctionCall>) -> Plan {
    while !functions.is_empty() {
        let later: Vec<ColumnId> = functions.iter().map(|call| call.column).collect();
        let (ready, waiting): (Vec<_>, Vec<_>) = functions.into_iter().partition(|call| {
            let reads = call.args.iter().flat_map(Expr::referenced_columns);
            !reads.into_iter().any(|id| later.contains(&id))
        });
        let rows = Plan::Functions { functions: ready, ordinality: None };
        plan = super::from::build_join(JoinKind::Inner, plan, rows, vec![], true);
        functions = waiting;
    }
    plan
}

/// Strips the parentheses around an expression.
pub(super) fn unnested(mut ast: &ast::Expr) -> &ast::Expr {
    while let ast::Expr::Nested(inner) = ast {
        ast = inner;
    }
    ast
}

fn has_group_by(group_by: &GroupByExpr) -> bool {
    !matches!(group_by, GroupByExpr::Expressions(exprs, _) if exprs.is_empty())
}

/// Returns the output column position, if the expression is a plain integer literal.
pub(super) fn column_ordinal(ast: &ast::Expr) -> Option<usize> {
    match unnested(ast) {
        ast::Expr::Value(ast::ValueWithSpan { value: ast::Value::Number(digits, _), .. }) => digits.parse().ok(),
        _ => None,
    }
}

fn reject_wildcard_options(options: &ast::WildcardAdditionalOptions) -> Result<()> {
    let plain = options.opt_ilike.is_none()
        && options.opt_exclude.is_none()
        && options.opt_except.is_none()
        && options.opt_replace.is_none()
        && options.opt_rename.is_none()
        && options.opt_alias.is_none();
    if plain { Ok(()) } else { Err(SqlError::unsupported("an option of *")) }
}

/// Rejects SELECT clauses from other SQL dialects, which the parser accepts, so that none is silently ignored.
fn reject_unsupported_clauses(select: &ast::Select) -> Result<()> {
    let extras: [(bool, &str); 15] = [
        (!select.optimizer_hints.is_empty(), "an optimizer hint"),
        (select.select_modifiers.is_some(), "a SELECT modifier"),
        (select.top.is_some(), "TOP"),
        (select.exclude.is_some(), "EXCLUDE"),
        (select.into.is_some(), "SELECT INTO"),
        (!select.lateral_views.is_empty(), "LATERAL VIEW"),
        (select.prewhere.is_some(), "PREWHERE"),
        (!select.connect_by.is_empty(), "CONNECT BY"),
        (!select.cluster_by.is_empty(), "CLUSTER BY"),
        (!select.distribute_by.is_empty(), "DISTRIBUTE BY"),
        (!select.sort_by.is_empty(), "SORT BY"),
        (select.qualify.is_some(), "QUALIFY"),
        (select.value_table_mode.is_some(), "SELECT AS VALUE"),
        (select.flavor != ast::SelectFlavor::Standard, "FROM before SELECT"),
        (select.top_before_distinct, "TOP"),
    ];
    match extras.iter().find(|(present, _)| *present) {
        Some((_, what)) => Err(SqlError::unsupported(what)),
        None => Ok(()),
    }
}

/// A volatile call between two of these may change their result, as `set_config` does.
fn is_stable_call(expr: &Expr) -> bool {
    matches!(expr, Expr::Call { function, .. } if function.volatility == rockpool_types::func::Volatility::Stable)
}
