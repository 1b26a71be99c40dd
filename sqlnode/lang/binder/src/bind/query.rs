//! Binds whole queries: set operations, VALUES, ORDER BY and LIMIT.

use rockpool_plan::{
    Expr, LimitBounds, Plan, Position, Ranking, SetOperation, SortKey, Window, WindowBuiltin, WindowCall,
    WindowFunction,
};
use rockpool_types::{CastContext, Result, SqlError, SqlState, Type, Value, common_type};
use sqlparser::ast::{self, LimitClause, OrderByKind, SetExpr, SetOperator, SetQuantifier};

use super::select::BoundSelect;
use super::{Aggregates, Binder, BoundQuery, OuterQuery, OutputColumn};

/// Maximum number of locking clauses (such as `FOR UPDATE`) per query. Each one makes the plan deeper.
const LOCK_CLAUSES_MAX: usize = 4;

/// Placeholder column types for a query that has no expected types.
static UNKNOWN_COLUMN_TYPES: [Type; super::select::OUTPUT_COLUMNS_MAX] =
    [const { Type::Unknown }; super::select::OUTPUT_COLUMNS_MAX];

/// Consecutive operands that are joined by the same set operation.
struct SetOpChain {
    op: SetOperation,
    all: bool,
    arms: Vec<BoundQuery>,
}

/// Strips the parentheses around a query body, unless there are other clauses inside them.
pub(super) fn without_parentheses(mut body: &SetExpr) -> &SetExpr {
    while let SetExpr::Query(inner) = body
        && inner.with.is_none()
        && has_only_body(inner)
    {
        body = &inner.body;
    }
    body
}

/// Returns true if a query has no clause after its body.
pub(super) fn has_only_body(query: &ast::Query) -> bool {
    let has_foreign_clause = query.for_clause.is_some() || query.settings.is_some() || query.format_clause.is_some();
    let has_limit = query.limit_clause.is_some() || query.fetch.is_some();
    query.order_by.is_none()
        && query.locks.is_empty()
        && query.pipe_operators.is_empty()
        && !has_limit
        && !has_foreign_clause
}

/// Moves the clauses after `(query)` into the parentheses, unless that query has the same ones.
fn merge_parenthesized(outer: &ast::Query) -> Option<Box<ast::Query>> {
    let SetExpr::Query(inner) = without_parentheses(&outer.body) else { return None };
    let clauses =
        |it: &ast::Query| [it.with.is_some(), it.order_by.is_some(), it.limit_clause.is_some() || it.fetch.is_some()];
    if clauses(outer).into_iter().zip(clauses(inner)).any(|(outside, inside)| outside && inside) {
        return None;
    }
    let mut merged = inner.clone();
    merged.with = merged.with.take().or_else(|| outer.with.clone());
    merged.order_by = merged.order_by.take().or_else(|| outer.order_by.clone());
    merged.limit_clause = merged.limit_clause.take().or_else(|| outer.limit_clause.clone());
    merged.fetch = merged.fetch.take().or_else(|| outer.fetch.clone());
    merged.locks.extend_from_slice(&outer.locks);
    Some(merged)
}

impl Binder<'_> {
    /// Binds a query. `expected` gives the target column types if the query feeds another statement.
    pub fn bind_query(&mut self, query: &ast::Query, expected: Option<&[Type]>) -> Result<BoundQuery> {
        self.is_in_statement = true;
        let visible = self.ctes.len();
        let aggregates = std::mem::replace(&mut self.aggregates, Aggregates::Refused("VALUES"));
        self.outer_queries.push(OuterQuery { aggregates, scopes: self.scopes.len() });
        let result = self.without_set_functions("VALUES", |binder| binder.bind_query_clauses(query, expected));
        self.ctes.truncate(visible);
        if let Some(outer_query) = self.outer_queries.pop() {
            self.aggregates = outer_query.aggregates;
        }
        result
    }

    pub(super) fn bind_expression_subquery(&mut self, query: &ast::Query) -> Result<BoundQuery> {
        self.outside_recursion(|binder| binder.with_subquery_depth(|binder| binder.bind_subquery(query)))
    }

    /// Binds a subquery that has no expected column types.
    pub(super) fn bind_subquery(&mut self, query: &ast::Query) -> Result<BoundQuery> {
        self.bind_query(query, None)
    }

    fn bind_query_clauses(&mut self, query: &ast::Query, expected: Option<&[Type]>) -> Result<BoundQuery> {
        let extras = [
            (query.for_clause.is_some(), "FOR XML, FOR JSON and FOR BROWSE"),
            (query.settings.is_some(), "SETTINGS"),
            (query.format_clause.is_some(), "FORMAT"),
            (!query.pipe_operators.is_empty(), "the pipe operator"),
        ];
        if let Some((_, what)) = extras.iter().find(|(present, _)| *present) {
            return Err(SqlError::unsupported(what));
        }
        if let Some(merged) = merge_parenthesized(query) {
            return self.with_subquery_depth(|binder| binder.bind_query_clauses(&merged, expected));
        }
        let is_top_level = std::mem::take(&mut self.is_top_level);
        if let Some(with) = &query.with {
            self.bind_with(with, is_top_level)?;
        }
        let order: &[ast::OrderByExpr] = match &query.order_by {
            None => &[],
            Some(ast::OrderBy { kind: OrderByKind::Expressions(order), interpolate: None }) => order,
            Some(_) => return Err(SqlError::unsupported("ORDER BY ALL")),
        };
        let body = without_parentheses(&query.body);
        if let Some(lock) = query.locks.first()
            && !matches!(body, SetExpr::Select(_))
        {
            return Err(SqlError::unsupported(format!(
                "FOR {} with UNION, INTERSECT, EXCEPT or VALUES",
                lock.lock_type
            )));
        }
        let bound = self.bind_query_body(body, order, expected)?;
        let BoundSelect { mut plan, columns, order } = bound;
        let mut bounds = self.bind_limit(query)?;
        let late = super::routines::postpone_volatile_calls(&mut plan, &order);
        if query.fetch.as_ref().is_some_and(|fetch| fetch.with_ties) {
            plan = self.keep_ties(plan, order, &mut bounds)?;
        } else if !order.is_empty() {
            plan = Plan::Sort { input: Box::new(plan), keys: order, top: None };
        }
        if query.locks.len() > LOCK_CLAUSES_MAX {
            let message = format!("a query may have at most {LOCK_CLAUSES_MAX} locking clauses");
            return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message));
        }
        self.has_locking_clause |= !query.locks.is_empty();
        plan =
            query.locks.iter().try_fold(plan, |plan, lock| super::lock::add_lock_node(plan, lock, &self.lock_names))?;
        self.secure_locks(&mut plan)?;
        if let Some(columns) = late {
            plan = Plan::Project { input: Box::new(plan), columns };
        }
        if let Some(bounds) = bounds {
            plan = Plan::Limit { input: Box::new(plan), bounds };
        }
        Ok(self.project_outputs(plan, columns))
    }

    /// Drops the columns that were only needed for sorting. A column that is selected again gets its own id, since an
    /// enclosing query can group by only one of the two.
    fn project_outputs(&mut self, plan: Plan, mut columns: Vec<OutputColumn>) -> BoundQuery {
        if plan.output_columns().into_iter().eq(columns.iter().map(|column| column.id)) {
            return BoundQuery { plan, columns };
        }
        let mut values: Vec<(_, Expr)> = Vec::new();
        for column in &mut columns {
            let value = Expr::column(column.id, column.ty.clone());
            if values.iter().any(|(id, _)| *id == column.id) {
                column.id = self.copy_column_id(column.id);
                self.remember_fields(column.id, self.fields_of(&value));
            }
            values.push((column.id, value));
        }
        BoundQuery { plan: Plan::Project { input: Box::new(plan), columns: values }, columns }
    }

    /// Plans `FETCH FIRST n ROWS WITH TIES`: sorts the rows and keeps those whose rank is at most the offset plus `n`.
    fn keep_ties(&mut self, plan: Plan, order: Vec<SortKey>, bounds: &mut Option<LimitBounds>) -> Result<Plan> {
        if order.is_empty() {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "WITH TIES cannot be specified without ORDER BY clause"));
        }
        let Some(LimitBounds { limit: Some(limit), offset }) = bounds else {
            let message = "row count cannot be null in FETCH FIRST ... WITH TIES clause";
            return Err(SqlError::new(SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE, message));
        };
        let (id, pos, zero) = (self.new_column_id(), Position::default(), Expr::Constant(Value::Int8(0), Type::Int8));
        let function = WindowFunction::Builtin(WindowBuiltin::Rank(Ranking::Rank), vec![]);
        let window =
            Window { partition: vec![], order, calls: vec![(id, WindowCall { function, frame: Default::default() })] };
        let skipped = Expr::Coalesce(offset.iter().cloned().chain([zero.clone()]).collect(), Type::Int8);
        let place = self.resolve_binary_operator("-", (Expr::column(id, Type::Int8), pos), (skipped, pos))?;
        let is_beyond = self.resolve_binary_operator(">", (place, pos), (limit.clone(), pos))?;
        // The limit stays in force only where it returns no row, or fails.
        let is_positive = self.resolve_binary_operator(">", (limit.clone(), pos), (zero, pos))?;
        *limit = Expr::Case {
            branches: vec![(is_positive, Expr::null(Type::Int8))],
            otherwise: Box::new(limit.clone()),
            ty: Type::Int8,
        };
        let ranked = Plan::Window { input: Box::new(plan), window: Box::new(window) };
        Ok(ranked.with_filter(vec![super::expr::not(Expr::IsTruth(Box::new(is_beyond), true))]))
    }

    pub(super) fn bind_query_body(
        &mut self,
        body: &SetExpr,
        order: &[ast::OrderByExpr],
        expected: Option<&[Type]>,
    ) -> Result<BoundSelect> {
        match body {
            SetExpr::Select(select) => self.bind_select(select, order, expected),
            SetExpr::Query(query) => {
                let query = self.with_subquery_depth(|binder| binder.bind_query(query, expected))?;
                self.bind_order_by_output(query, order)
            }
            SetExpr::Values(values) => {
                let query = self.bind_values(values, expected)?;
                self.bind_order_by_output(query, order)
            }
            SetExpr::SetOperation { .. } => {
                let query = self.with_subquery_depth(|binder| binder.bind_set_operations(body, expected))?;
                self.bind_order_by_output(query, order)
            }
            SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_) => {
                Err(SqlError::unsupported("a data-modifying statement in a subquery"))
            }
            SetExpr::Table(_) => Err(SqlError::unsupported("TABLE name")),
        }
    }

    /// Binds an ORDER BY that may only refer to output columns, by position or by name. VALUES also takes expressions.
    fn bind_order_by_output(&mut self, query: BoundQuery, order: &[ast::OrderByExpr]) -> Result<BoundSelect> {
        self.note_plan_collations(&query.plan);
        let mut keys: Vec<SortKey> = Vec::new();
        let scope = self.derived_table_scope(&query, None)?;
        for key in order {
            let expr = match super::select::column_ordinal(&key.expr) {
                Some(number) => {
                    let at: usize = number;
                    let Some(column) = at.checked_sub(1).and_then(|at| query.columns.get(at)) else {
                        let message = format!("ORDER BY position {number} is not in select list");
                        return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message)
                            .at(self.expr_position(&key.expr).get()));
                    };
                    Expr::column(column.id, column.ty.clone())
                }
                None => {
                    self.scopes.push(scope.clone());
                    let bound = self.bind_expr(&key.expr);
                    self.scopes.pop();
                    match bound? {
                        column if matches!(column.uncollated(), Expr::Column { .. }) => column,
                        expr if matches!(query.plan, Plan::Rows { .. }) => self.default_to_text(expr)?,
                        _ => {
                            let message = "invalid UNION/INTERSECT/EXCEPT ORDER BY clause";
                            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                                .with_detail("Only result column names can be used, not expressions or functions.")
                                .at(self.expr_position(&key.expr).get()));
                        }
                    }
                }
            };
            keys.push(self.sort_key(expr, key)?);
        }
        Ok(BoundSelect { plan: query.plan, columns: query.columns, order: keys })
    }

    /// Binds a left-associative chain of set operations, `a UNION b EXCEPT c ...`. Consecutive UNIONs of the same kind
    /// form a balanced tree, so that a long chain does not make a deep plan.
    fn bind_set_operations(&mut self, body: &SetExpr, expected: Option<&[Type]>) -> Result<BoundQuery> {
        let mut steps = Vec::new();
        let mut first = body;
        while let SetExpr::SetOperation { op, set_quantifier, left, right } = first {
            steps.push((*op, *set_quantifier, right.as_ref()));
            first = left.as_ref();
        }
        let left = self.bind_set_operand(first, expected.unwrap_or(&UNKNOWN_COLUMN_TYPES))?;
        let mut types: Vec<Type> = left.columns.iter().map(|column| column.ty.clone()).collect();
        let mut run = SetOpChain { op: SetOperation::Union, all: true, arms: vec![left] };
        let mut runs = 0;
        for (op, quantifier, right) in steps.into_iter().rev() {
            let (op, name) = match op {
                SetOperator::Union => (SetOperation::Union, "UNION"),
                SetOperator::Intersect => (SetOperation::Intersect, "INTERSECT"),
                SetOperator::Except => (SetOperation::Except, "EXCEPT"),
                SetOperator::Minus => {
                    return Err(SqlError::new(SqlState::SYNTAX_ERROR, "syntax error at or near \"MINUS\""));
                }
            };
            let all = match quantifier {
                SetQuantifier::All => true,
                SetQuantifier::None | SetQuantifier::Distinct => false,
                _ => return Err(SqlError::unsupported(format!("{name} BY NAME"))),
            };
            // An untyped literal in the right operand takes the type of the left operand's column.
            let literal_types: Vec<Type> = types.iter().map(|ty| ty.without_domain().clone()).collect();
            let right = self.bind_set_operand(right, expected.unwrap_or(&literal_types))?;
            if types.len() != right.columns.len() {
                let message = format!("each {name} query must have the same number of columns");
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
            }
            let before = types.clone();
            for (ty, column) in types.iter_mut().zip(&right.columns) {
                let both = [ty.clone(), column.ty.clone()];
                if both.iter().any(|ty| *ty != Type::Unknown) {
                    *ty = common_type(&both, name)?;
                }
            }
            let goes_on = op == SetOperation::Union && run.op == op && (run.all == all || run.arms.len() == 1);
            // UNION without ALL removes duplicates from all earlier UNION operands too, so it can join their chain of
            // operands.
            let swallows = op == SetOperation::Union && run.op == op && !all;
            if !goes_on && !swallows && run.arms.len() > 1 {
                runs += 1;
                if self.depth + runs > super::QUERY_DEPTH_MAX {
                    let message = "statement is nested too deeply";
                    let hint =
                        format!("At most {} set operations of different kinds in a row.", super::QUERY_DEPTH_MAX);
                    return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message).with_hint(hint));
                }
                let left = self.combine_set_operands(run, &before)?;
                run = SetOpChain { op, all, arms: vec![left] };
            }
            (run.op, run.all) = (op, all);
            run.arms.push(right);
        }
        // A column that is untyped in all operands becomes text.
        types.iter_mut().filter(|ty| **ty == Type::Unknown).for_each(|ty| *ty = Type::Text);
        self.combine_set_operands(run, &types)
    }

    /// Combines a chain of set operands into one plan, casting their columns to `types`.
    fn combine_set_operands(&mut self, run: SetOpChain, types: &[Type]) -> Result<BoundQuery> {
        let names: Vec<String> = run.arms[0].columns.iter().map(|column| column.name.clone()).collect();
        let fields_at = |at: usize| {
            let columns = run.arms.iter().map(|arm| &arm.columns[at]);
            self.common_fields(
                columns.map(|column| Expr::column(column.id, column.ty.clone())).collect::<Vec<_>>().iter(),
            )
        };
        let fields: Vec<_> =
            types.iter().enumerate().map(|(at, ty)| fields_at(at).filter(|_| *ty == Type::Record)).collect();
        let mut arms = Vec::new();
        for arm in run.arms {
            let mut columns = Vec::new();
            for (column, ty) in arm.columns.iter().zip(types) {
                if column.ty == Type::Unknown {
                    self.note_column_type(&arm.plan, column.id, ty);
                }
                let expr = Expr::column(column.id, column.ty.clone());
                let expr = self.coerce(expr, ty, CastContext::Implicit, Position::default())?;
                columns.push((self.new_column_id(), expr));
            }
            arms.push(Plan::Project { input: Box::new(arm.plan), columns });
        }
        let plan = self.build_balanced_tree(run.op, run.all, arms, types.len());
        plan.output_columns().into_iter().zip(fields).for_each(|(id, fields)| self.remember_fields(id, fields));
        let column = |((name, ty), id): ((String, &Type), _)| OutputColumn { name, id, ty: ty.clone(), source: None };
        let columns = names.into_iter().zip(types).zip(plan.output_columns()).map(column).collect();
        Ok(BoundQuery { plan, columns })
    }

    fn build_balanced_tree(&mut self, op: SetOperation, all: bool, mut arms: Vec<Plan>, width: usize) -> Plan {
        let half = |binder: &mut Self, mut arms: Vec<Plan>| match arms.len() {
            1 => Box::new(arms.swap_remove(0)),
            // In a balanced tree of set operations, only the root removes duplicates.
            _ => Box::new(binder.build_balanced_tree(op, true, arms, width)),
        };
        let right = arms.split_off(arms.len().div_ceil(2));
        let (left, right) = (half(self, arms), half(self, right));
        let columns = (0..width).map(|_| self.new_column_id()).collect();
        Plan::SetOperation { op, all, left, right, columns }
    }

    /// Binds one operand of a set operation. Untyped literals stay untyped where no type is expected.
    fn bind_set_operand(&mut self, body: &SetExpr, expected: &[Type]) -> Result<BoundQuery> {
        let bound = self.bind_query_body(body, &[], Some(expected))?;
        Ok(BoundQuery { plan: bound.plan, columns: bound.columns })
    }

    fn bind_values(&mut self, values: &ast::Values, expected: Option<&[Type]>) -> Result<BoundQuery> {
        if values.explicit_row || values.value_keyword {
            return Err(SqlError::unsupported("ROW in VALUES"));
        }
        let written = self.expand_values(&values.rows)?;
        let width = written.first().map_or(0, |row| row.content.len());
        let mut bound = Vec::new();
        for row in written.iter() {
            if row.content.len() != width {
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, "VALUES lists must all be the same length"));
            }
            let mut items = Vec::new();
            for ast in &row.content {
                items.push((self.bind_expr(ast)?, self.expr_position(ast)));
            }
            bound.push(items);
        }
        let mut columns = Vec::new();
        for at in 0..width {
            let types: Vec<Type> = bound.iter().map(|row| row[at].0.ty()).collect();
            let untyped = types.iter().all(|ty| *ty == Type::Unknown);
            let ty = match expected.and_then(|types| types.get(at)) {
                Some(ty) if untyped => ty.base(),
                _ => self.common_type_at(&types, "VALUES", bound[0][at].1)?,
            };
            columns.push(OutputColumn {
                name: format!("column{}", at + 1),
                id: self.new_column_id(),
                ty,
                source: None,
            });
        }
        let mut rows = Vec::new();
        for row in bound {
            let mut items = Vec::new();
            for ((expr, pos), column) in row.into_iter().zip(&columns) {
                items.push(self.coerce(expr, &column.ty, CastContext::Implicit, pos)?);
            }
            rows.push(items);
        }
        let ids = columns.iter().map(|column| column.id).collect();
        Ok(BoundQuery { plan: Plan::Rows { columns: ids, rows }, columns })
    }

    fn bind_limit(&mut self, query: &ast::Query) -> Result<Option<LimitBounds>> {
        let (mut limit, offset) = match &query.limit_clause {
            None => (None, None),
            Some(LimitClause::LimitOffset { limit, offset, limit_by }) if limit_by.is_empty() => {
                (limit.as_ref(), offset.as_ref().map(|offset| &offset.value))
            }
            Some(_) => return Err(SqlError::unsupported("this form of LIMIT")),
        };
        let one = ast::Expr::Value(ast::Value::Number("1".to_string(), false).into());
        let source = self.source.clone();
        if let Some(fetch) = &query.fetch {
            if fetch.percent || limit.is_some() {
                return Err(SqlError::unsupported("this form of FETCH"));
            }
            limit = Some(source.extracted_clauses().fetch_count(fetch.quantity.as_ref().unwrap_or(&one)));
        }
        // LIMIT ALL and LIMIT NULL mean no limit.
        let mut bind = |ast: Option<&ast::Expr>, clause: &'static str| -> Result<Option<Expr>> {
            let Some(ast) = ast else { return Ok(None) };
            let pos = self.expr_position(ast);
            self.aggregates = Aggregates::Refused(clause);
            let expr = self.without_set_functions(clause, |binder| binder.bind_expr(ast))?;
            if expr.ty() != Type::Unknown && !rockpool_types::can_cast(&expr.ty(), &Type::Int8, CastContext::Assignment)
            {
                let message = format!("argument of {clause} must be type bigint, not type {}", expr.ty());
                return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).at(pos.get()));
            }
            let expr = self.coerce(expr, &Type::Int8, CastContext::Assignment, pos)?;
            Ok((!matches!(expr, Expr::Constant(Value::Null, _))).then_some(expr))
        };
        let bounds = LimitBounds { limit: bind(limit, "LIMIT")?, offset: bind(offset, "OFFSET")? };
        Ok((bounds.limit.is_some() || bounds.offset.is_some()).then_some(bounds))
    }
}
