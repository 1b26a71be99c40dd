//! Binds `ROWS FROM (f(), g())`, as a full join of the functions on the numbers of their rows.

use rockpool_plan::{CompareOp, Expr, JoinKind, Plan, Position, SortKey};
use rockpool_types::{Result, SqlError, SqlState, Type};
use sqlparser::ast::{self, FunctionArg, FunctionArgExpr, FunctionArguments};

use super::from::build_join;
use super::{Binder, Scope, ScopeColumn, ScopeTable};

/// Each function makes the plan deeper.
const FUNCTIONS_MAX: usize = 32;

/// Returns a function's name, arguments and column definitions. The parser wraps one with definitions in a subquery.
fn as_call(item: &FunctionArg) -> Result<(&ast::ObjectName, ast::FunctionArgumentList, Option<&ast::TableAlias>)> {
    if let FunctionArg::Unnamed(FunctionArgExpr::Expr(ast::Expr::Subquery(query))) = item
        && let Some(from) = query.body.as_select().filter(|it| it.projection.is_empty()).and_then(|it| it.from.first())
        && let ast::TableFactor::Table { name, args: Some(list), alias, .. } = &from.relation
    {
        let list = ast::FunctionArgumentList { duplicate_treatment: None, args: list.args.clone(), clauses: vec![] };
        return Ok((name, list, alias.as_ref()));
    }
    match item {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(ast::Expr::Function(ast::Function {
            name,
            args: FunctionArguments::List(list),
            over: None,
            filter: None,
            ..
        }))) => Ok((name, list.clone(), None)),
        other => Err(SqlError::unsupported(format!("{other} in ROWS FROM"))),
    }
}

impl Binder<'_> {
    pub(super) fn bind_rows_from(
        &mut self,
        items: &[FunctionArg],
        alias: Option<&ast::TableAlias>,
        ordinality: bool,
        left: Option<&Scope>,
    ) -> Result<(Plan, Scope, bool)> {
        match items {
            [] => return Err(SqlError::new(SqlState::SYNTAX_ERROR, "ROWS FROM needs a function")),
            [only] if as_call(only)?.2.is_none() => {
                return as_call(only)
                    .and_then(|(name, list, _)| self.bind_function_factor(name, list, alias, ordinality, left));
            }
            _ if items.len() > FUNCTIONS_MAX => {
                return Err(SqlError::new(
                    SqlState::STATEMENT_TOO_COMPLEX,
                    format!("ROWS FROM takes at most {FUNCTIONS_MAX} functions"),
                ));
            }
            _ => {}
        }
        let (mut plan, mut entry, mut numbers) = (Plan::single_empty_row(), ScopeTable::default(), Vec::new());
        for item in items {
            let (name, list, definitions) = as_call(item)?;
            let (rows, mut scope, _) = self.bind_function_factor(name, list, definitions, true, left)?;
            let mut own = scope.tables.pop().unwrap_or_default();
            let number = own.columns.pop().ok_or_else(|| SqlError::internal("a function's rows have no numbers"))?;
            let (earlier, number) = (Expr::Coalesce(numbers.clone(), Type::Int8), number.to_expr(Position::default()));
            let on = Expr::Compare { op: CompareOp::Eq, left: Box::new(earlier), right: Box::new(number.clone()) };
            plan = if numbers.is_empty() { rows } else { build_join(JoinKind::Full, plan, rows, vec![on], false) };
            numbers.push(number);
            entry.name = entry.name.or(own.name);
            entry.columns.extend(own.columns);
        }
        let number = self.new_column_id();
        entry.columns.extend(ordinality.then(|| ScopeColumn::new("ordinality", number, Type::Int8)));
        let input = Box::new(plan.with_columns(vec![(number, Expr::Coalesce(numbers, Type::Int8))]));
        let keys = vec![SortKey { expr: Expr::column(number, Type::Int8), descending: false, nulls_first: false }];
        Ok((Plan::Sort { input, keys, top: None }, Scope { tables: vec![self.apply_alias(entry, alias)?] }, true))
    }
}
