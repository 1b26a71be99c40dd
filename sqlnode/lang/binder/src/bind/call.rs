//! Binds calls to scalar, aggregate and set-returning functions, and function-like syntax such as `COALESCE`.

use std::borrow::Cow;

use rockpool_parser::name::{case_fold_ident, name_parts};
use rockpool_plan::{AggregateCall, Expr, FunctionCall, Intrinsic, Position, SequenceCall, SortKey, SubqueryKind};
use rockpool_types::func::{FunctionKind, Signature, all_functions, function_exists, function_kind, resolve_function};
use rockpool_types::{CastContext, INFORMATION_SCHEMA, PG_CATALOG, Result, SqlError, SqlState, Type, Value, can_cast};
use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::ast::{self, FunctionArg, FunctionArgExpr, FunctionArguments};

use super::named_arguments::parameter_names;
use super::user_type::check_result_of;
use super::{Aggregates, Binder, SetFunctions};

/// SQL functions that are called without parentheses.
const FUNCTIONS_WITHOUT_PARENTHESES: [&str; 10] = [
    "current_catalog",
    "current_date",
    "current_role",
    "current_time",
    "current_timestamp",
    "current_user",
    "localtime",
    "localtimestamp",
    "session_user",
    "user",
];

/// The parts of a function call's syntax that the binder supports.
pub(super) struct CallParts<'a> {
    pub(super) name: String,
    /// The parts of the name, and the user-defined routines that it can mean.
    pub(super) written: Vec<String>,
    pub(super) routines: Vec<std::sync::Arc<rockpool_catalog::Routine>>,
    pub(super) args: Vec<&'a ast::Expr>,
    /// Named arguments, which follow the positional ones.
    pub(super) named: Vec<(String, &'a ast::Expr)>,
    /// True if the last argument is marked VARIADIC.
    pub(super) variadic: bool,
    pub(super) star: bool,
    pub(super) distinct: bool,
    pub(super) order: &'a [ast::OrderByExpr],
    pub(super) filter: Option<&'a ast::Expr>,
}

const CURRENT_TIME: &str = "_current_time";

/// Turns `CURRENT_TIME` into `LOCALTIME`, and returns whether it was that. Earlier releases gave it the type `time`,
/// so it still goes where only that type does.
pub(super) fn drop_zone_of_current_time(expr: &mut Expr) -> bool {
    let Expr::Call { function, .. } = expr else { return false };
    function.name == CURRENT_TIME
        && resolve_function("localtime", &function.arguments).map(|local| *function = local.into()).is_ok()
}

/// The name that the parser gives an argument marked VARIADIC.
const VARIADIC_MARKER: &str = "\0variadic";

impl Binder<'_> {
    /// Splits a function call into its parts, rejecting unsupported syntax.
    pub(super) fn call_parts<'a>(&self, function: &'a ast::Function, pos: Position) -> Result<CallParts<'a>> {
        let refuse = |what: &str| Err(SqlError::unsupported(what).at(pos.get()));
        let parts = name_parts(&function.name)?;
        let routines = self.find_routines(&parts);
        let name = match parts.as_slice() {
            [.., name] if !routines.is_empty() => name.clone(),
            [name] => name.clone(),
            [schema, name] if schema == PG_CATALOG => name.clone(),
            // Dumps name the schema into which `uuid-ossp` or `pgcrypto` was installed.
            [schema, name]
                if matches!(name.as_str(), "uuid_generate_v4" | "gen_random_uuid")
                    && self.catalog.schema(schema).is_some() =>
            {
                name.clone()
            }
            [schema, name] if schema == INFORMATION_SCHEMA && name == "_pg_expandarray" => name.clone(),
            _ => {
                let message = format!("function {} does not exist", parts.join("."));
                return Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message).at(pos.get()));
            }
        };
        if function.null_treatment.is_some() {
            return refuse("IGNORE NULLS or RESPECT NULLS");
        }
        if !matches!(function.parameters, FunctionArguments::None) || function.uses_odbc_syntax {
            return refuse("this form of call");
        }
        let mut call = CallParts {
            name,
            written: parts,
            routines,
            args: vec![],
            named: vec![],
            variadic: false,
            star: false,
            distinct: false,
            order: &[],
            filter: function.filter.as_deref(),
        };
        match &function.args {
            FunctionArguments::None => {}
            FunctionArguments::Subquery(_) => return refuse("a subquery as the only argument"),
            FunctionArguments::List(list) => {
                call.distinct = list.duplicate_treatment == Some(ast::DuplicateTreatment::Distinct);
                for arg in &list.args {
                    match arg {
                        FunctionArg::Named { name, arg: FunctionArgExpr::Expr(expr), .. } => {
                            call.named.push((case_fold_ident(name), expr));
                        }
                        FunctionArg::ExprNamed {
                            name: ast::Expr::Identifier(name),
                            arg: FunctionArgExpr::Expr(expr),
                            ..
                        } => call.named.push((case_fold_ident(name), expr)),
                        FunctionArg::Unnamed(_) if !call.named.is_empty() => {
                            let message = "positional argument cannot follow named argument";
                            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(pos.get()));
                        }
                        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => call.args.push(expr),
                        FunctionArg::Unnamed(FunctionArgExpr::Wildcard) => call.star = true,
                        _ => return refuse("a named argument"),
                    }
                }
                for clause in &list.clauses {
                    match clause {
                        ast::FunctionArgumentClause::OrderBy(order) => call.order = order,
                        _ => return refuse("this clause of a call"),
                    }
                }
            }
        }
        if let [(name, array)] = call.named.as_slice()
            && name == VARIADIC_MARKER
        {
            call.args.push(*array);
            (call.named, call.variadic) = (vec![], true);
            if function_kind(&call.name).is_some_and(|kind| kind != FunctionKind::Scalar)
                || (function.over.is_some() && call.routines.is_empty())
            {
                return refuse("VARIADIC with this function");
            }
        }
        call.narrow_routines();
        match call.named.first() {
            Some((name, _)) if call.routines.is_empty() && parameter_names(&call.name).is_none() => {
                let message = format!("function {}({name} => ...) does not exist", call.name);
                Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message).at(pos.get()))
            }
            _ => Ok(call),
        }
    }

    pub(super) fn bind_call(&mut self, function: &ast::Function, whole: &ast::Expr) -> Result<Expr> {
        let pos: Position = function
            .name
            .0
            .first()
            .and_then(|part| part.as_ident())
            .and_then(|ident| self.ident_position(ident))
            .or(self.expr_position(whole).get())
            .into();
        if let FunctionArguments::Subquery(query) = &function.args
            && name_parts(&function.name)? == ["array"]
        {
            let query = self.bind_expression_subquery(query)?;
            let [column] = query.columns.as_slice() else {
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, "subquery must return only one column").at(pos.get()));
            };
            let element = column.ty.clone();
            let ty = Type::array_of(element.clone());
            return Ok(self.subquery_expr(SubqueryKind::Array(element), query.plan, ty, pos));
        }
        let function = &*with_stars_as_rows(function);
        let call = self.call_parts(function, pos)?;
        if !function.within_group.is_empty() {
            return self.bind_ordered_set_aggregate(function, &call, pos);
        }
        if let Some(over) = &function.over {
            return self.bind_window_call(&call, over, pos);
        }
        if !call.routines.is_empty() {
            return self.bind_routine_expr(call, pos);
        }
        self.routines.usage.takes_advisory_lock |= call.name.contains("_advisory_");
        super::table_function::reject_outside_from(&call.name).map_err(|error| error.at(pos.get()))?;
        super::ordered_set::reject_missing_clause(&call).map_err(|error| error.at(pos.get()))?;
        let brackets = matches!(&function.args, FunctionArguments::List(list) if list.args.is_empty());
        if brackets && FUNCTIONS_WITHOUT_PARENTHESES.contains(&call.name.as_str()) {
            let message = "syntax error at or near \")\"";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(pos.get()));
        }
        match function_kind(&call.name) {
            Some(FunctionKind::Aggregate) => return self.bind_aggregate(call, pos),
            Some(FunctionKind::Set) => return self.bind_set_function(call, None, pos),
            _ => {}
        }
        if call.star || call.distinct || call.filter.is_some() || !call.order.is_empty() {
            return Err(match function_exists(&call.name) {
                true => {
                    let message = format!("{} is not an aggregate function", call.name);
                    SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(pos.get())
                }
                false => {
                    let message = format!("function {}() does not exist", call.name);
                    SqlError::new(SqlState::UNDEFINED_FUNCTION, message).at(pos.get())
                }
            });
        }
        match call.name.as_str() {
            _ if call.variadic => self.bind_variadic_call(&call, pos),
            _ if !call.named.is_empty() => self.bind_call_with_names(&call, pos),
            "row" => self.bind_row_constructor(&call.args),
            "grouping" => self.bind_grouping_call(&call.args, pos),
            name => self.bind_plain_call(name, &call.args, whole),
        }
    }

    /// Binds `f(a, VARIADIC array)`, which passes the array's elements as the last arguments.
    fn bind_variadic_call(&mut self, call: &CallParts<'_>, pos: Position) -> Result<Expr> {
        let mut args = call.args.iter().map(|arg| self.bind_expr(arg)).collect::<Result<Vec<_>>>()?;
        let is_variadic =
            |known: &Signature| known.name == call.name && known.variadic && known.arguments.len() == args.len();
        let (Some(signature), Some(array)) = (all_functions().find(is_variadic), args.pop()) else {
            let message = format!("function {} with VARIADIC does not exist", call.name);
            return Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message).at(pos.get()));
        };
        let element = match (
            array.ty().without_domain().element(),
            signature.arguments.last().and_then(|name| Type::by_name(name)),
        ) {
            (Some(element), _) => element.clone(),
            (None, Some(declared)) if array.ty() == Type::Unknown => declared,
            (None, _) => {
                return Err(
                    SqlError::new(SqlState::DATATYPE_MISMATCH, "VARIADIC argument must be an array").at(pos.get())
                );
            }
        };
        let types: Vec<Type> = args.iter().map(Expr::ty).chain([element]).collect();
        let function = resolve_function(&call.name, &types).map_err(|error| error.at(pos.get()))?;
        let mut wanted = function.arguments.clone();
        wanted.last_mut().into_iter().for_each(|last| *last = Type::array_of(last.clone()));
        args.push(array);
        let (args, ty) = (self.coerce_args(args, &wanted, &[], pos)?, function.result.clone());
        Ok(Expr::intrinsic(Intrinsic::Variadic(function.into()), args, ty))
    }

    /// Binds a call to a scalar function, or function-like syntax such as `COALESCE`.
    pub(super) fn bind_plain_call(&mut self, name: &str, args: &[&ast::Expr], whole: &ast::Expr) -> Result<Expr> {
        let pos = match whole {
            ast::Expr::Function(function) => function
                .name
                .0
                .first()
                .and_then(|part| part.as_ident())
                .and_then(|ident| self.ident_position(ident))
                .into(),
            other => self.expr_position(other),
        };
        let mut positions = Vec::new();
        for arg in args {
            positions.push(self.expr_position(arg));
        }
        let all = |binder: &mut Self| args.iter().map(|arg| binder.bind_expr(arg)).collect::<Result<Vec<_>>>();
        let mut bound = match name {
            "coalesce" => self.without_set_functions("COALESCE", all)?,
            _ => all(self)?,
        };
        match (name, bound.len()) {
            ("coalesce", 1..) => {
                let (list, ty) = self.coerce_to_common_type(bound, &positions, "COALESCE", pos)?;
                Ok(Expr::Coalesce(list, ty))
            }
            ("greatest" | "least", 1..) => {
                let (list, ty) = self.coerce_to_common_type(
                    bound,
                    &positions,
                    if name == "least" { "LEAST" } else { "GREATEST" },
                    pos,
                )?;
                rockpool_types::func::resolve_operator("<", Some(&ty), &ty).map_err(|error| error.at(pos.get()))?;
                self.apply_collation(Expr::Extreme(name == "greatest", list, ty), None)
            }
            // A view is stored as text, and one from an earlier release has a column of type `time`.
            ("current_time", _)
                if self.session.require_version(7, name).is_ok()
                    && !self.views.is_expanding()
                    && !self.views.is_defining() =>
            {
                self.resolve_call(CURRENT_TIME, bound, &positions, pos)
            }
            ("pg_typeof", 1) if matches!(bound[0], Expr::Constant(_, Type::Unknown)) => {
                Ok(Expr::Constant(Value::Oid(Type::Unknown.oid()), Type::Regtype))
            }
            // Unlike `substring`, `substr` takes no pattern.
            ("substring", 2..)
                if matches!(whole, ast::Expr::Substring { shorthand: true, .. }) && bound[1].ty() == Type::Unknown =>
            {
                bound[1] = self.coerce(bound[1].clone(), &Type::Int4, CastContext::Implicit, positions[1])?;
                self.resolve_call(name, bound, &positions, pos)
            }
            ("pg_collation_for", 1) => self.bind_collation_for(&bound[0]),
            ("nullif", 2) => {
                let (right, left) = (bound.pop(), bound.pop());
                let (Some(left), Some(right)) = (left, right) else {
                    return Err(SqlError::internal("NULLIF is missing an argument"));
                };
                self.bind_nullif((left, positions[0]), (right, positions[1]))
            }
            ("nextval" | "currval", 1) | ("lastval", 0) | ("setval", 2 | 3) => {
                self.bind_sequence_call(name, bound, pos)
            }
            _ => self.resolve_call(name, bound, &positions, pos),
        }
    }

    /// Resolves a scalar function call whose arguments are already bound.
    pub(super) fn resolve_scalar_function(&mut self, name: &str, args: Vec<Expr>, pos: Position) -> Result<Expr> {
        self.resolve_call(name, args, &[], pos)
    }

    pub(super) fn resolve_call(
        &mut self,
        name: &str,
        mut args: Vec<Expr>,
        positions: &[Position],
        pos: Position,
    ) -> Result<Expr> {
        let types: Vec<Type> = args.iter().map(Expr::ty).collect();
        let function = match resolve_function(name, &types) {
            Ok(function) => function,
            Err(_) if args.iter_mut().any(drop_zone_of_current_time) => {
                return self.resolve_call(name, args, positions, pos);
            }
            Err(error) => {
                // A one-argument call to a type name is a cast, unless it fits a function of that name.
                let ty = self
                    .type_named(name)
                    .filter(|to| matches!(&types[..], [from] if can_cast(from, to, CastContext::Explicit)));
                let (ty, arg) = ty.zip(args.pop()).ok_or_else(|| error.at(pos.get()))?;
                return self.coerce(arg, &ty, CastContext::Explicit, pos);
            }
        };
        let args = self.coerce_args(args, &function.arguments, positions, pos)?;
        self.apply_collation(check_result_of(name, Expr::Call { function: function.into(), args, position: pos }), None)
    }

    fn type_named(&mut self, name: &str) -> Option<Type> {
        let name = ast::ObjectName::from(vec![ast::Ident::with_quote('"', name)]);
        self.bind_type(&ast::DataType::Custom(name, vec![])).ok().filter(|ty| ty.fields().is_none())
    }

    pub(super) fn coerce_args(
        &mut self,
        args: Vec<Expr>,
        types: &[Type],
        positions: &[Position],
        pos: Position,
    ) -> Result<Vec<Expr>> {
        let mut coerced = Vec::new();
        for (at, arg) in args.into_iter().enumerate() {
            let ty = types.get(at).cloned().unwrap_or_else(|| arg.ty());
            let pos = positions.get(at).copied().unwrap_or(pos);
            let ty = if ty == Type::Unknown { Type::Text } else { ty };
            coerced.push(self.coerce(arg, &ty, CastContext::Implicit, pos)?);
        }
        Ok(coerced)
    }

    pub(super) fn coerce_to_common_type(
        &mut self,
        args: Vec<Expr>,
        positions: &[Position],
        what: &str,
        pos: Position,
    ) -> Result<(Vec<Expr>, Type)> {
        let types: Vec<Type> = args.iter().map(Expr::ty).collect();
        let ty = with_common_length(self.common_type_at(&types, what, pos)?, &args);
        let mut list = Vec::new();
        for (arg, pos) in args.into_iter().zip(positions) {
            list.push(self.coerce(arg, &ty, CastContext::Implicit, *pos)?);
        }
        Ok((list, ty))
    }

    fn bind_sequence_call(&mut self, name: &str, args: Vec<Expr>, pos: Position) -> Result<Expr> {
        let (call, types): (_, &[Type]) = match name {
            "nextval" => (SequenceCall::Next, &[Type::Regclass]),
            "currval" => (SequenceCall::Curr, &[Type::Regclass]),
            "lastval" => (SequenceCall::Last, &[]),
            _ => (SequenceCall::Set, &[Type::Regclass, Type::Int8, Type::Bool]),
        };
        let mut list = Vec::new();
        for (arg, ty) in args.into_iter().zip(types) {
            let arg = match (&arg.ty(), ty) {
                (Type::Text | Type::Varchar(_), Type::Regclass) => Expr::Cast {
                    expr: Box::new(arg),
                    to: Type::Regclass,
                    context: CastContext::Explicit,
                    position: pos,
                },
                _ => self.coerce(arg, ty, CastContext::Implicit, pos)?,
            };
            list.push(arg);
        }
        self.calls_nextval |= call == SequenceCall::Next;
        Ok(Expr::Sequence { call, args: list, position: pos })
    }

    pub(super) fn bind_aggregate(&mut self, call: CallParts<'_>, pos: Position) -> Result<Expr> {
        let bound = self.within_aggregate(|binder| binder.bind_aggregate_call(&call, pos))?;
        self.add_aggregate(bound, pos)
    }

    /// Calls `run` to bind the arguments of an aggregate.
    pub(super) fn within_aggregate<T>(&mut self, run: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let outer = std::mem::replace(&mut self.aggregates, Aggregates::Refused(""));
        let bound = self.without_set_functions("", run);
        self.aggregates = outer;
        bound
    }

    /// Adds an aggregate to the innermost query level whose columns it reads, or to the current level if it reads none.
    /// Returns its result column.
    pub(super) fn add_aggregate(&mut self, bound: AggregateCall, pos: Position) -> Result<Expr> {
        let mut level = None;
        let exprs = bound.args.iter().chain(&bound.filter).chain(bound.order.iter().map(|key| &key.expr));
        exprs.for_each(|expr| self.find_innermost_scope(expr, &mut level));
        let new = self.new_column_id();
        self.note_collation(new, &bound.args);
        if let ("array_agg", [value]) = (bound.function.name, bound.args.as_slice()) {
            self.remember_fields(new, self.fields_of(value));
        }
        let outer_query =
            level.and_then(|level| self.outer_queries.iter_mut().find(|outer_query| outer_query.scopes == level + 1));
        let list = match outer_query.map_or(&mut self.aggregates, |outer_query| &mut outer_query.aggregates) {
            Aggregates::Allowed(list) => list,
            Aggregates::Refused(clause) => {
                let message = match *clause {
                    "" => "aggregate function calls cannot be nested".to_string(),
                    clause => format!("aggregate functions are not allowed in {clause}"),
                };
                return Err(SqlError::new(SqlState::GROUPING_ERROR, message).at(pos.get()));
            }
        };
        // Reject nested aggregates that belong to the same outer query, even though the nesting happens through a
        // subquery.
        let reads = bound.args.iter().chain(&bound.filter).chain(bound.order.iter().map(|key| &key.expr));
        if reads.flat_map(Expr::referenced_columns).any(|id| list.iter().any(|(other, _)| *other == id)) {
            let message = "aggregate function calls cannot be nested";
            return Err(SqlError::new(SqlState::GROUPING_ERROR, message).at(pos.get()));
        }
        let alike = |other: &AggregateCall| {
            other.function.is_same_overload(&bound.function)
                && other.distinct == bound.distinct
                && other.order.len() == bound.order.len()
                && other.order.iter().zip(&bound.order).all(|(a, b)| {
                    (a.descending, a.nulls_first) == (b.descending, b.nulls_first)
                        && a.expr.is_structurally_equal(&b.expr)
                        && !a.expr.is_volatile()
                })
                && other.args.len() == bound.args.len()
                && other.args.iter().zip(&bound.args).all(|(a, b)| a.is_structurally_equal(b))
                && match (&other.filter, &bound.filter) {
                    (None, None) => true,
                    (Some(a), Some(b)) => a.is_structurally_equal(b),
                    _ => false,
                }
        };
        let ty = bound.function.result.clone();
        if let Some((id, _)) = list.iter().find(|(_, other)| alike(other)) {
            return Ok(Expr::column(*id, ty));
        }
        list.push((new, bound));
        Ok(Expr::column(new, ty))
    }

    /// Finds the innermost scope whose columns or aggregates `expr` reads, including in its subqueries.
    fn find_innermost_scope(&self, expr: &Expr, level: &mut Option<usize>) {
        expr.walk(&mut |part| match part {
            Expr::Column { id, .. } => {
                let scope = self.scopes.iter().rposition(|scope| scope.contains_column(*id));
                let aggregate = || {
                    self.outer_queries.iter().find_map(|outer_query| match &outer_query.aggregates {
                        Aggregates::Allowed(list) if list.iter().any(|(other, _)| other == id) => {
                            outer_query.scopes.checked_sub(1)
                        }
                        _ => None,
                    })
                };
                *level = scope.or_else(aggregate).max(*level);
            }
            Expr::Subquery(subquery) => {
                let mut inner = Vec::new();
                subquery.plan.walk_exprs(&mut |part| {
                    if matches!(part, Expr::Column { .. }) {
                        inner.push(part.clone());
                    }
                });
                inner.iter().for_each(|column| self.find_innermost_scope(column, level));
            }
            _ => {}
        });
    }

    pub(super) fn bind_aggregate_call(&mut self, call: &CallParts<'_>, pos: Position) -> Result<AggregateCall> {
        if call.star && !call.args.is_empty() {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "syntax error at or near \",\"").at(pos.get()));
        }
        if call.star && call.name != "count" && call.routines.is_empty() {
            let message = format!("function {}() does not exist", call.name);
            return Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message).at(pos.get()));
        }
        if call.star && call.distinct {
            let message = "DISTINCT cannot be used with *";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(pos.get()));
        }
        if call.args.is_empty() && !call.star {
            let message = format!("{}(*) must be used to call a parameterless aggregate function", call.name);
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(pos.get()));
        }
        let (function, args) = if call.routines.is_empty() {
            let mut args = Vec::new();
            let mut positions = Vec::new();
            for arg in &call.args {
                args.push(self.bind_expr(arg)?);
                positions.push(self.expr_position(arg));
            }
            let types: Vec<Type> = args.iter().map(Expr::ty).collect();
            let function = resolve_function(&call.name, &types).map_err(|error| error.at(pos.get()))?;
            let args = self.coerce_args(args, &function.arguments, &positions, pos)?;
            (function, args)
        } else {
            self.resolve_routine_call(call, None, pos)?
        };
        if function.kind != FunctionKind::Aggregate {
            let message = format!("{} is not an aggregate function", call.name);
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(pos.get()));
        }
        let filter = match call.filter {
            Some(filter) => {
                let filter = self.bind_expr(filter)?;
                Some(self.coerce_to_boolean(filter, "FILTER")?)
            }
            None => None,
        };
        let mut order = Vec::new();
        for key in call.order {
            let expr = self.bind_expr(&key.expr)?;
            let expr = self.default_to_text(expr)?;
            if call.distinct && !args.iter().any(|arg| as_written(arg).is_structurally_equal(as_written(&expr))) {
                let message = "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list";
                return Err(
                    SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message).at(self.expr_position(&key.expr).get())
                );
            }
            order.push(self.sort_key(expr, key)?);
        }
        self.collate_aggregate(AggregateCall {
            function: function.into(),
            args,
            distinct: call.distinct,
            filter,
            order,
        })
    }

    /// Binds a set-returning function in a select list. The input row is repeated for each row that it returns.
    pub(super) fn bind_set_function(
        &mut self,
        call: CallParts<'_>,
        bound: Option<FunctionCall>,
        pos: Position,
    ) -> Result<Expr> {
        if let SetFunctions::Refused(clause) = self.set_functions {
            let message = match clause {
                "" => "aggregate function calls cannot contain set-returning function calls".to_string(),
                clause => format!("set-returning functions are not allowed in {clause}"),
            };
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).at(pos.get()));
        }
        let bound = bound.map_or_else(|| self.bind_function_call(&call, pos), Ok)?;
        let ty = bound.function.result.clone();
        let fields = match (bound.function.name, bound.args.as_slice()) {
            ("unnest", [array]) if array.ty() != Type::Tsvector => self.fields_of(array),
            _ => super::table_function::output_fields(&bound.function),
        };
        self.remember_fields(bound.column, fields);
        self.note_collation(bound.column, &bound.args);
        let SetFunctions::Allowed(list) = &mut self.set_functions else {
            return Err(SqlError::internal("set-returning function state changed while binding arguments"));
        };
        // Identical set-returning calls share one column, so ORDER BY can repeat a call from the select list.
        let alike = |other: &&FunctionCall| {
            other.function.is_same_overload(&bound.function)
                && other.args.len() == bound.args.len()
                && other.args.iter().zip(&bound.args).all(|(a, b)| a.is_structurally_equal(b) && !a.is_volatile())
        };
        if let Some(same) = list.iter().find(alike) {
            return Ok(check_result_of(&call.name, Expr::column(same.column, ty)));
        }
        let column = bound.column;
        list.push(bound);
        Ok(check_result_of(&call.name, Expr::column(column, ty)))
    }

    /// Binds a call that is used as a row source, in FROM or in a select list.
    pub(super) fn bind_function_call(&mut self, call: &CallParts<'_>, pos: Position) -> Result<FunctionCall> {
        if call.star || call.distinct || call.filter.is_some() || !call.order.is_empty() {
            let message = format!("{} is not an aggregate function", call.name);
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(pos.get()));
        }
        let args = self.bind_named_arguments(call, pos)?;
        let positions: Vec<Position> = call.args.iter().map(|arg| self.expr_position(arg)).collect();
        let types: Vec<Type> = args.iter().map(Expr::ty).collect();
        let function = resolve_function(&call.name, &types).map_err(|error| error.at(pos.get()))?;
        if function.kind == FunctionKind::Aggregate {
            let message = "aggregate functions are not allowed in functions in FROM";
            return Err(SqlError::new(SqlState::GROUPING_ERROR, message).at(pos.get()));
        }
        let args = self.coerce_args(args, &function.arguments, &positions, pos)?;
        let column = self.new_column_id();
        self.collate_row_source(FunctionCall { function: function.into(), args, column })
    }

    /// Builds a sort key from a bound expression and the `ASC`, `DESC`, `USING` and `NULLS ...` options.
    pub(super) fn sort_key(&self, expr: Expr, key: &ast::OrderByExpr) -> Result<SortKey> {
        if key.with_fill.is_some() {
            return Err(SqlError::unsupported("WITH FILL"));
        }
        let ty = expr.ty();
        rockpool_types::func::resolve_operator("<", Some(&ty), &ty).map_err(|_| {
            let message = format!("could not identify an ordering operator for type {ty}");
            SqlError::new(SqlState::UNDEFINED_FUNCTION, message).at(self.expr_position(&key.expr).get())
        })?;
        let descending = match &key.options.sort {
            None | Some(ast::OrderBySort::Asc) => false,
            Some(ast::OrderBySort::Desc) => true,
            Some(ast::OrderBySort::Using(operator)) => match name_parts(operator)?.last().map(String::as_str) {
                Some("<") => false,
                Some(">") => true,
                Some(symbol @ ("~<~" | "~>~")) if ty.without_domain().is_text() => {
                    let descending = symbol == "~>~";
                    return Ok(SortKey {
                        expr,
                        descending,
                        nulls_first: key.options.nulls_first.unwrap_or(descending),
                    });
                }
                _ => return Err(self.unsupported_error("ORDER BY USING an operator other than < and >", &key.expr)),
            },
        };
        let expr = self.collated_sort_key(expr)?;
        Ok(SortKey { expr, descending, nulls_first: key.options.nulls_first.unwrap_or(descending) })
    }
}

/// Returns an argument without its collation and the cast to its parameter's type.
fn as_written(argument: &Expr) -> &Expr {
    match argument.uncollated() {
        Expr::Cast { expr, context: CastContext::Implicit, .. } => expr.uncollated(),
        other => other,
    }
}

/// Gives `bpchar` the length of the `char(n)` values that it is the common type of, if all others are NULL. Their
/// padding would be lost without it.
pub(super) fn with_common_length<'e>(common: Type, values: impl IntoIterator<Item = &'e Expr>) -> Type {
    let mut types = values.into_iter().filter(|it| !matches!(it, Expr::Constant(Value::Null, _))).map(Expr::ty);
    types
        .next()
        .filter(|first| common == Type::Char(None) && first.same_base(&common) && types.all(|ty| ty == *first))
        .unwrap_or(common)
}

/// Turns each argument of the form `t.*` into an expression.
pub(super) fn with_stars_as_rows(function: &ast::Function) -> Cow<'_, ast::Function> {
    let is_star = |arg: &FunctionArg| matches!(arg, FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(_)));
    let mut function = Cow::Borrowed(function);
    if matches!(&function.args, FunctionArguments::List(list) if list.args.iter().any(is_star))
        && let FunctionArguments::List(list) = &mut function.to_mut().args
    {
        for arg in &mut list.args {
            if let FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name)) = arg {
                let row = ast::Expr::QualifiedWildcard(name.clone(), AttachedToken::empty());
                *arg = FunctionArg::Unnamed(FunctionArgExpr::Expr(row));
            }
        }
    }
    function
}
