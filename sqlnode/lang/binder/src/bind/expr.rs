//! Binds scalar expressions.

use rockpool_parser::name::name_parts;
use rockpool_plan::{CompareOp, Expr, Position, SubqueryKind};
use rockpool_types::func::resolve_operator;
use rockpool_types::{CastContext, Result, SqlError, SqlState, Type, Value, common_type};
use sqlparser::ast::{self, BinaryOperator, Spanned, UnaryOperator, Value as Literal};

use super::call::drop_zone_of_current_time;
use super::composite::single_column_type;
use super::types::{cast_only_type, parse_qualified_interval, with_fraction_digits};
use super::{Aggregates, Binder, position_of};

impl Binder<'_> {
    pub(super) fn expr_position(&self, ast: &ast::Expr) -> Position {
        rockpool_budget::checkpoint();
        self.position(ast.span()).into()
    }

    /// Binds an expression in the innermost scope.
    pub(super) fn bind_expr(&mut self, ast: &ast::Expr) -> Result<Expr> {
        /// A recursive call takes about as much stack as this many links of an operator chain.
        const CALL_DEPTH: usize = 8;
        rockpool_budget::step();
        let (outer_depth, mut operand) = (self.expr_depth, ast);
        self.expr_depth += CALL_DEPTH;
        while let ast::Expr::BinaryOp { left, .. } = operand {
            (operand, self.expr_depth) = (left, self.expr_depth + 1);
        }
        let bound = self.bind_expr_by_kind(ast);
        self.expr_depth = outer_depth;
        bound
    }

    fn bind_expr_by_kind(&mut self, ast: &ast::Expr) -> Result<Expr> {
        use ast::Expr as Ast;
        match ast {
            Ast::Nested(inner) => self.bind_expr(inner),
            Ast::Identifier(ident) => self.bind_column_name(std::slice::from_ref(ident)),
            Ast::CompoundIdentifier(parts) => self.bind_column_name(parts),
            Ast::QualifiedWildcard(name, _) => self.bind_star_as_row(name),
            Ast::Value(value) => self
                .bind_literal(&value.value, self.position(value.span).into())
                .inspect(|bound| self.note_literal(bound, value.span.start)),
            Ast::TypedString(typed) => {
                let ty = self.bind_type(&typed.data_type).map_err(|error| error.at(self.expr_position(ast).get()))?;
                // Unlike casts to these types, the literals `bit '101'` and `char 'abc'` keep their length.
                let ty = match typed.data_type {
                    ast::DataType::Bit(None) | ast::DataType::Char(None) | ast::DataType::Character(None) => ty.base(),
                    _ => ty,
                };
                let text = self.bind_literal(&typed.value.value, Position::default())?;
                self.note_literal(&text, typed.value.span.start);
                self.coerce(text, &ty, CastContext::Explicit, self.position(typed.value.span).into())
            }
            Ast::BinaryOp { .. } => self.bind_binary_chain(ast),
            Ast::UnaryOp { op, expr } => self.bind_unary(op, expr, ast),
            Ast::IsNull(expr) => Ok(Expr::IsNull(Box::new(self.bind_defaulting_to_text(expr)?))),
            Ast::IsNotNull(expr) => self.bind_is_not_null(expr),
            Ast::IsTrue(expr) => self.bind_truth_test(expr, true, "IS TRUE"),
            Ast::IsNotTrue(expr) => self.bind_truth_test(expr, true, "IS NOT TRUE").map(not),
            Ast::IsFalse(expr) => self.bind_truth_test(expr, false, "IS FALSE"),
            Ast::IsNotFalse(expr) => self.bind_truth_test(expr, false, "IS NOT FALSE").map(not),
            Ast::IsUnknown(expr) => {
                let expr = self.bind_expr(expr)?;
                Ok(Expr::IsNull(Box::new(self.coerce_to_boolean(expr, "IS UNKNOWN")?)))
            }
            Ast::IsNotUnknown(expr) => {
                let expr = self.bind_expr(expr)?;
                Ok(not(Expr::IsNull(Box::new(self.coerce_to_boolean(expr, "IS NOT UNKNOWN")?))))
            }
            Ast::IsDistinctFrom(left, right) => self.bind_not_distinct(left, right).map(not),
            Ast::IsNotDistinctFrom(left, right) => self.bind_not_distinct(left, right),
            Ast::InList { expr, list, negated } => self.bind_in_list(expr, list).map(|e| negate_if(e, *negated)),
            Ast::InSubquery { expr, subquery, negated } => {
                let pos = self.expr_position(expr);
                let found = self.bind_quantified_subquery(expr, "=", subquery, false, pos)?;
                Ok(negate_if(found, *negated))
            }
            Ast::Between { expr, negated, low, high } => Ok(negate_if(self.bind_between(expr, low, high)?, *negated)),
            Ast::Like { negated, any: false, expr, pattern, escape_char } => {
                self.bind_like(if *negated { "!~~" } else { "~~" }, expr, pattern, escape_char.as_deref(), ast)
            }
            Ast::ILike { negated, any: false, expr, pattern, escape_char } => {
                self.bind_like(if *negated { "!~~*" } else { "~~*" }, expr, pattern, escape_char.as_deref(), ast)
            }
            Ast::SimilarTo { negated, expr, pattern, escape_char } => {
                let (positions, whole) =
                    ((self.expr_position(expr), self.expr_position(pattern)), self.expr_position(ast));
                let expr = self.bind_expr(expr)?;
                let mut args = vec![self.bind_expr(pattern)?];
                if let Some(escape) = escape_char {
                    args.push(self.bind_expr(escape)?);
                }
                let pattern = self.resolve_scalar_function("similar_to_escape", args, whole)?;
                self.resolve_binary_operator(
                    if *negated { "!~" } else { "~" },
                    (expr, positions.0),
                    (pattern, positions.1),
                )
            }
            Ast::AnyOp { left, compare_op, right, .. } => self.bind_any_all(left, compare_op, right, false, ast),
            Ast::AllOp { left, compare_op, right } => self.bind_any_all(left, compare_op, right, true, ast),
            Ast::Cast { kind: ast::CastKind::Cast | ast::CastKind::DoubleColon, expr, data_type, format: None } => {
                let ty = self.bind_type(data_type).or_else(|error| cast_only_type(data_type).ok_or(error));
                let ty = ty.map_err(|error| error.at(self.expr_position(ast).get()))?;
                let position = self.expr_position(expr);
                let value = self.bind_with_type_hint(expr, Some(&ty))?;
                self.reject_ctid_operand(expr)?;
                self.coerce(value, &ty, CastContext::Explicit, position)
            }
            Ast::Case { operand, conditions, else_result, .. } => {
                let (operand, otherwise) = (operand.as_deref(), else_result.as_deref());
                self.without_set_functions("CASE", |binder| binder.bind_case(operand, conditions, otherwise))
            }
            Ast::Exists { subquery, negated } => {
                let query = self.bind_expression_subquery(subquery)?;
                let found = self.subquery_expr(SubqueryKind::Exists, query.plan, Type::Bool, self.expr_position(ast));
                Ok(negate_if(found, *negated))
            }
            Ast::Subquery(query) => {
                let position = self.expr_position(ast);
                let query = self.bind_expression_subquery(query)?;
                let ty = single_column_type(&query.columns, position, "subquery must return only one column")?;
                Ok(self.subquery_expr(SubqueryKind::Scalar, query.plan, ty, position))
            }
            Ast::Tuple(items) => self.bind_row_constructor(&items.iter().collect::<Vec<_>>()),
            Ast::Array(array) => self.bind_array(&array.elem, None),
            Ast::CompoundFieldAccess { root, access_chain } => self.bind_subscript(root, access_chain, ast),
            Ast::Collate { expr, collation } => self.bind_collate(expr, collation),
            Ast::Interval(interval) if interval.leading_field.is_none() => {
                let pos = self.expr_position(&interval.value);
                let text = self.bind_expr(&interval.value)?;
                self.coerce(text, &Type::Interval(None), CastContext::Explicit, pos)
            }
            Ast::Interval(interval) => self.bind_qualified_interval(interval, ast),
            Ast::Function(function) => {
                self.bind_call(function, ast).or_else(|error| self.bind_call_as_field(function, error))
            }
            // Functions with special SQL syntax are bound as ordinary calls.
            Ast::AtTimeZone { timestamp, time_zone } => self.bind_plain_call("timezone", &[time_zone, timestamp], ast),
            Ast::Extract { field, expr, .. } => {
                let field =
                    Expr::Constant(Value::text(field.to_string().trim_matches('\'').to_lowercase()), Type::Text);
                let expr = self.bind_defaulting_to_text(expr)?;
                self.resolve_scalar_function("extract", vec![field, expr], self.expr_position(ast))
            }
            Ast::Ceil { expr, field: ast::CeilFloorKind::DateTimeField(ast::DateTimeField::NoDateTime) } => {
                self.bind_plain_call("ceil", &[expr], ast)
            }
            Ast::Floor { expr, field: ast::CeilFloorKind::DateTimeField(ast::DateTimeField::NoDateTime) } => {
                self.bind_plain_call("floor", &[expr], ast)
            }
            Ast::IsNormalized { expr, form, negated } => {
                let form = form.iter().map(|form| Expr::Constant(Value::text(form.to_string()), Type::Text));
                let args = [self.bind_expr(expr)?].into_iter().chain(form).collect();
                Ok(negate_if(self.resolve_scalar_function("is_normalized", args, self.expr_position(ast))?, *negated))
            }
            Ast::Position { expr, r#in } => self.bind_plain_call("position", &[r#in, expr], ast),
            Ast::Substring { expr, substring_from, substring_for, .. } => match (substring_from, substring_for) {
                (Some(from), Some(length)) => self.bind_plain_call("substring", &[expr, from, length], ast),
                (Some(from), None) => self.bind_plain_call("substring", &[expr, from], ast),
                (None, Some(length)) => {
                    let (expr, length) = (self.bind_defaulting_to_text(expr)?, self.bind_defaulting_to_text(length)?);
                    let from = Expr::Constant(Value::Int4(1), Type::Int4);
                    self.resolve_scalar_function("substring", vec![expr, from, length], self.expr_position(ast))
                }
                (None, None) => Err(self.unsupported_error("this form of substring", ast)),
            },
            Ast::Trim { expr, trim_where, trim_what, trim_characters } => {
                let name = match trim_where {
                    None | Some(ast::TrimWhereField::Both) => "btrim",
                    Some(ast::TrimWhereField::Leading) => "ltrim",
                    Some(ast::TrimWhereField::Trailing) => "rtrim",
                };
                let what = trim_what.as_deref().or(trim_characters.as_ref().and_then(|list| list.first()));
                match what {
                    Some(what) => self.bind_plain_call(name, &[expr, what], ast),
                    None => self.bind_plain_call(name, &[expr], ast),
                }
            }
            Ast::Overlay { expr, overlay_what, overlay_from, overlay_for } => {
                let mut args: Vec<&ast::Expr> = vec![expr, overlay_what, overlay_from];
                args.extend(overlay_for.as_deref());
                self.bind_plain_call("overlay", &args, ast)
            }
            other => Err(self.unsupported_error(&format!("the expression {other}"), other)),
        }
    }

    pub(super) fn unsupported_error(&self, what: &str, ast: &ast::Expr) -> SqlError {
        SqlError::unsupported(what).at(self.expr_position(ast).get())
    }

    /// Binds an expression whose type does not matter: an untyped one becomes text.
    pub(super) fn bind_defaulting_to_text(&mut self, ast: &ast::Expr) -> Result<Expr> {
        let expr = self.bind_expr(ast)?;
        self.default_to_text(expr)
    }

    /// Binds an expression that will be cast to `ty`. Array constructors take their element type from it.
    pub(super) fn bind_with_type_hint(&mut self, ast: &ast::Expr, ty: Option<&Type>) -> Result<Expr> {
        match ast {
            ast::Expr::Nested(inner) => self.bind_with_type_hint(inner, ty),
            ast::Expr::Array(array) => self.bind_array(&array.elem, ty.and_then(|ty| ty.without_domain().element())),
            other => self.bind_row_for(other, ty).unwrap_or_else(|| self.bind_expr(other)),
        }
    }

    fn bind_literal(&mut self, literal: &Literal, position: Position) -> Result<Expr> {
        let text = |text: &str| Ok::<_, SqlError>(Expr::Constant(Value::text(text), Type::Unknown));
        match literal {
            Literal::Null => Ok(Expr::null(Type::Unknown)),
            Literal::Boolean(truth) => Ok(Expr::boolean(*truth)),
            Literal::Number(digits, false) => self.bind_number(digits, position),
            Literal::SingleQuotedString(s) | Literal::EscapedStringLiteral(s) | Literal::UnicodeStringLiteral(s) => {
                text(s)
            }
            Literal::NationalStringLiteral(s) => {
                self.coerce(text(s)?, &Type::Char(None), CastContext::Explicit, position)
            }
            Literal::SingleQuotedByteStringLiteral(digits) | Literal::HexStringLiteral(digits) => {
                let radix = if matches!(literal, Literal::HexStringLiteral(_)) { 'x' } else { 'b' };
                self.coerce(text(&format!("{radix}{digits}"))?, &Type::Bit(None), CastContext::Explicit, position)
            }
            Literal::DollarQuotedString(quoted) => text(&quoted.value),
            Literal::Placeholder(name) => self.bind_param(name, position),
            other => Err(SqlError::unsupported(format!("the literal {other}")).at(position.get())),
        }
    }

    fn bind_number(&mut self, digits: &str, position: Position) -> Result<Expr> {
        if let Ok(number) = digits.parse::<i32>() {
            return Ok(Expr::Constant(Value::Int4(number), Type::Int4));
        }
        if let Ok(number) = digits.parse::<i64>() {
            return Ok(Expr::Constant(Value::Int8(number), Type::Int8));
        }
        if let Some((number, _)) = digits.split_once('_') {
            let message = format!("trailing junk after numeric literal at or near \"{number}_\"");
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(position.get()));
        }
        let literal = Expr::Constant(Value::text(digits), Type::Unknown);
        self.coerce(literal, &Type::Numeric(None), CastContext::Explicit, position)
    }

    /// Binds an interval literal with field qualifiers, such as `INTERVAL '1 2:03' DAY TO MINUTE`.
    fn bind_qualified_interval(&mut self, interval: &ast::Interval, whole: &ast::Expr) -> Result<Expr> {
        let pos = self.expr_position(whole);
        let (value, digits) = parse_qualified_interval(interval).map_err(|error| error.at(pos.get()))?;
        let constant = Expr::Constant(Value::Interval(value), Type::Interval(None));
        self.coerce(constant, &with_fraction_digits(Type::Interval(None), digits)?, CastContext::Explicit, pos)
    }

    /// Returns a placeholder that binds to this expression, for the methods that take syntax. No statement can spell it.
    pub(super) fn placeholder_for(&mut self, bound: Expr) -> ast::Expr {
        self.prebound.push(bound);
        ast::Expr::value(Literal::Placeholder(format!("\0{}", self.prebound.len() - 1)))
    }

    fn bind_param(&mut self, name: &str, position: Position) -> Result<Expr> {
        if let Some(bound) = name.strip_prefix('\0').and_then(|at| self.prebound.get(at.parse::<usize>().ok()?)) {
            return self.charge_expr_memory(bound).map(|()| bound.clone());
        }
        let number = name.strip_prefix('$').and_then(|digits| digits.parse::<usize>().ok());
        if let Some(variable) = self.variables().and_then(|variables| variables.bind(&[name.to_owned()])) {
            return variable;
        }
        match number {
            Some(number @ 1..=super::PARAMS_MAX) if self.variables().is_none() => {
                if self.params.len() < number {
                    self.params.resize(number, Type::Unknown);
                }
                Ok(Expr::Param(number - 1, self.params[number - 1].clone()))
            }
            _ => {
                let message = format!("there is no parameter {name}");
                Err(SqlError::new(SqlState::UNDEFINED_PARAMETER, message).at(position.get()))
            }
        }
    }

    /// Binds a left-deep chain of binary operators iteratively, to avoid deep recursion.
    fn bind_binary_chain(&mut self, ast: &ast::Expr) -> Result<Expr> {
        let mut spine = Vec::new();
        let mut first = ast;
        while let ast::Expr::BinaryOp { left, op, right } = first {
            spine.push((op, right.as_ref(), first));
            first = left;
        }
        let mut left_ast = first;
        let mut bound = None;
        while let Some((op, right, whole)) = spine.pop() {
            let left = match bound.take() {
                Some(left) => left,
                // A row comparison needs the unbound syntax of both operands.
                None => match self.bind_row_comparison(left_ast, op, right)? {
                    Some(done) => {
                        bound = Some(done);
                        left_ast = whole;
                        continue;
                    }
                    None => self.bind_expr(left_ast)?,
                },
            };
            bound = Some(self.bind_binary(left, self.expr_position(left_ast), op, right, whole)?);
            left_ast = whole;
        }
        bound.ok_or_else(|| SqlError::internal("empty binary operator chain"))
    }

    fn bind_binary(
        &mut self,
        left: Expr,
        left_pos: Position,
        op: &BinaryOperator,
        right: &ast::Expr,
        whole: &ast::Expr,
    ) -> Result<Expr> {
        let right_pos = self.expr_position(right);
        match op {
            BinaryOperator::And | BinaryOperator::Or => {
                let clause = if *op == BinaryOperator::And { "AND" } else { "OR" };
                let right = self.bind_expr(right)?;
                let (left, right) = (self.coerce_to_boolean(left, clause)?, self.coerce_to_boolean(right, clause)?);
                Ok(match (op, left, right) {
                    (BinaryOperator::And, Expr::And(mut list), right) => {
                        list.push(right);
                        Expr::And(list)
                    }
                    (BinaryOperator::Or, Expr::Or(mut list), right) => {
                        list.push(right);
                        Expr::Or(list)
                    }
                    (BinaryOperator::And, left, right) => Expr::And(vec![left, right]),
                    (_, left, right) => Expr::Or(vec![left, right]),
                })
            }
            op => {
                let right = self.bind_expr(right)?;
                if let ast::Expr::BinaryOp { left, right, .. } = whole
                    && let (operand, ast::Expr::Value(_)) | (ast::Expr::Value(_), operand) = (&**left, &**right)
                {
                    self.reject_ctid_operand(operand)?;
                }
                if let Some(call) = self.bind_user_binary(&left, op, &right, left_pos)? {
                    return Ok(call);
                }
                let Some(symbol) = operator_symbol(op) else {
                    return Err(self.unsupported_error(&format!("the operator {op}"), whole));
                };
                self.resolve_binary_operator(&symbol, (left, left_pos), (right, right_pos))
            }
        }
    }

    /// Compares two row constructors field by field, or else two values.
    pub(super) fn bind_comparison(&mut self, left: &ast::Expr, op: &BinaryOperator, right: &ast::Expr) -> Result<Expr> {
        self.bind_row_comparison(left, op, right)?.map_or_else(|| self.bind_compare(left, &op.to_string(), right), Ok)
    }

    pub(super) fn bind_compare(&mut self, left: &ast::Expr, symbol: &str, right: &ast::Expr) -> Result<Expr> {
        let positions = (self.expr_position(left), self.expr_position(right));
        let (left, right) = (self.bind_expr(left)?, self.bind_expr(right)?);
        self.resolve_binary_operator(symbol, (left, positions.0), (right, positions.1))
    }

    /// Resolves a binary operator whose operands are already bound.
    pub(super) fn resolve_binary_operator(
        &mut self,
        symbol: &str,
        mut left: (Expr, Position),
        mut right: (Expr, Position),
    ) -> Result<Expr> {
        let position = if left.1.get().is_some() { left.1 } else { right.1 };
        self.check_record_types_match(&left.0, &right.0).map_err(|error| error.at(position.get()))?;
        let function = match resolve_operator(symbol, Some(&left.0.ty()), &right.0.ty()) {
            Err(_) if [&mut left.0, &mut right.0].into_iter().any(drop_zone_of_current_time) => {
                return self.resolve_binary_operator(symbol, left, right);
            }
            found => found.map_err(|error| error.at(position.get()))?,
        };
        let [left_ty, right_ty] = function.arguments.as_slice() else {
            return Err(SqlError::internal(format!("operator {symbol} does not take two operands")));
        };
        let (left_ty, right_ty) = (left_ty.clone(), right_ty.clone());
        let left = self.coerce(left.0, &left_ty, CastContext::Implicit, left.1)?;
        let right = self.coerce(right.0, &right_ty, CastContext::Implicit, right.1)?;
        // In row constructors a NULL field makes the result unknown. In other records it equals NULL, and sorts last.
        let constructors = matches!((&left, &right), (Expr::Record(_, None), Expr::Record(_, None)));
        let plain = left_ty.same_base(&right_ty) && !matches!(left_ty, Type::Char(_)) && !constructors;
        match CompareOp::parse(symbol) {
            Some(op) if plain && function.result == Type::Bool => {
                self.apply_collation(Expr::Compare { op, left: Box::new(left), right: Box::new(right) }, None)
            }
            _ => {
                self.apply_collation(Expr::Call { function: function.into(), args: vec![left, right], position }, None)
            }
        }
    }

    fn bind_unary(&mut self, op: &UnaryOperator, operand: &ast::Expr, whole: &ast::Expr) -> Result<Expr> {
        if *op == UnaryOperator::Minus
            && let Some(number) = signed_number_literal(operand)
        {
            let negative = number.strip_prefix('-').map_or_else(|| format!("-{number}"), str::to_string);
            return self.bind_number(&negative, self.expr_position(operand));
        }
        if let Some(call) = self.bind_user_prefix(op, operand)? {
            return Ok(call);
        }
        if *op == UnaryOperator::Not {
            let expr = self.bind_expr(operand)?;
            return Ok(not(self.coerce_to_boolean(expr, "NOT")?));
        }
        let symbol = match op {
            UnaryOperator::Minus => "-",
            UnaryOperator::Plus => "+",
            UnaryOperator::BitwiseNot => "~",
            UnaryOperator::PGAbs => "@",
            UnaryOperator::PGPrefixFactorial => "!!",
            UnaryOperator::PGSquareRoot => "|/",
            UnaryOperator::PGCubeRoot => "||/",
            other => return Err(self.unsupported_error(&format!("the operator {other}"), whole)),
        };
        let position = self.expr_position(operand);
        let expr = self.bind_expr(operand)?;
        let function = resolve_operator(symbol, None, &expr.ty()).map_err(|error| error.at(position.get()))?;
        let Some(ty) = function.arguments.last().cloned() else {
            return Err(SqlError::internal(format!("operator {symbol} takes no operand")));
        };
        let arg = self.coerce(expr, &ty, CastContext::Implicit, position)?;
        Ok(Expr::Call { function: function.into(), args: vec![arg], position })
    }

    fn bind_truth_test(&mut self, expr: &ast::Expr, wanted: bool, clause: &str) -> Result<Expr> {
        let expr = self.bind_expr(expr)?;
        Ok(Expr::IsTruth(Box::new(self.coerce_to_boolean(expr, clause)?), wanted))
    }

    fn bind_not_distinct(&mut self, left: &ast::Expr, right: &ast::Expr) -> Result<Expr> {
        if let (Some(lefts), Some(rights)) = (row_fields(left), row_fields(right)) {
            if lefts.len() != rights.len() {
                let message = "unequal number of entries in row expressions";
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(self.expr_position(right).get()));
            }
            let pairs = lefts.into_iter().zip(rights);
            return Ok(Expr::And(
                pairs.map(|(left, right)| self.bind_not_distinct(left, right)).collect::<Result<_>>()?,
            ));
        }
        match self.bind_compare(left, "=", right)? {
            Expr::Compare { left, right, .. } => Ok(Expr::Same(left, right)),
            Expr::Call { mut args, .. } if args.len() == 2 => {
                let (right, left) = (args.pop(), args.pop());
                let (Some(mut left), Some(mut right)) = (left, right) else {
                    return Err(SqlError::internal("an operator without operands"));
                };
                // `=` accepts numbers of different widths, but `Expr::Same` needs both operands to have one type.
                if !left.ty().same_base(&right.ty()) {
                    let ty = self.common_type_at(&[left.ty(), right.ty()], "IS DISTINCT FROM", Position::default())?;
                    left = self.coerce(left, &ty, CastContext::Implicit, Position::default())?;
                    right = self.coerce(right, &ty, CastContext::Implicit, Position::default())?;
                }
                Ok(Expr::Same(Box::new(left), Box::new(right)))
            }
            _ => Err(self.unsupported_error("IS DISTINCT FROM over these types", left)),
        }
    }

    fn bind_in_list(&mut self, expr: &ast::Expr, list: &[ast::Expr]) -> Result<Expr> {
        if row_fields(expr).is_some() {
            return list
                .iter()
                .map(|item| self.bind_comparison(expr, &BinaryOperator::Eq, item))
                .collect::<Result<_>>()
                .map(Expr::Or);
        }
        let pos = self.expr_position(expr);
        let left = self.bind_expr(expr)?;
        let mut items = Vec::new();
        for item in list {
            items.push((self.bind_expr(item)?, self.expr_position(item)));
        }
        let types: Vec<Type> = items.iter().map(|(item, _)| item.ty()).chain([left.ty()]).collect();
        // If an `IN` list has no common type, compare item by item, so that operator resolution reports any mismatch.
        let Ok(common) = common_type(&types, "IN") else {
            let mut any = Vec::new();
            for item in items {
                any.push(self.resolve_binary_operator("=", (left.clone(), pos), item)?);
            }
            return Ok(Expr::Or(any));
        };
        if matches!(common, Type::Char(_)) || resolve_operator("=", Some(&common), &common).is_err() {
            let mut any = Vec::new();
            for item in items {
                any.push(self.resolve_binary_operator("=", (left.clone(), pos), item)?);
            }
            return Ok(Expr::Or(any));
        }
        let left = self.coerce(left, &common, CastContext::Implicit, pos)?;
        let mut list = Vec::new();
        for (item, pos) in items {
            list.push(self.coerce(item, &common, CastContext::Implicit, pos)?);
        }
        Ok(Expr::InList { expr: Box::new(left), list })
    }

    fn bind_like(
        &mut self,
        symbol: &str,
        expr: &ast::Expr,
        pattern: &ast::Expr,
        escape: Option<&ast::Expr>,
        whole: &ast::Expr,
    ) -> Result<Expr> {
        let positions = (self.expr_position(expr), self.expr_position(pattern));
        let expr = self.bind_expr(expr)?;
        let mut pattern = self.bind_expr(pattern)?;
        if let Some(escape) = escape {
            let escape = self.bind_expr(escape)?;
            pattern = self.resolve_scalar_function("like_escape", vec![pattern, escape], self.expr_position(whole))?;
        }
        self.resolve_binary_operator(symbol, (expr, positions.0), (pattern, positions.1))
    }

    /// Returns the common type of `types`, or text if all are untyped.
    pub(super) fn common_type_at(&self, types: &[Type], what: &str, position: Position) -> Result<Type> {
        common_type(types, what).map_err(|error| error.at(position.get()))
    }

    /// Binds the condition of a clause that allows neither aggregates nor set-returning functions.
    pub(super) fn bind_condition(&mut self, ast: &ast::Expr, clause: &'static str) -> Result<Expr> {
        let outer = std::mem::replace(&mut self.aggregates, Aggregates::Refused(clause));
        let bound = self.without_set_functions(clause, |binder| binder.bind_expr(ast));
        self.aggregates = outer;
        let bound = bound?;
        let position = position_of(&bound);
        self.coerce_to_boolean(bound, clause)
            .map_err(|error| error.at(position.get().or(self.expr_position(ast).get())))
    }
}

/// Recognizes `t.*` and `(row).*`, whose star the parser passes as a field name that no statement can spell.
pub(super) fn is_star(ast: &ast::Expr) -> bool {
    match super::select::unnested(ast) {
        ast::Expr::CompoundFieldAccess { access_chain, .. } => {
            matches!(access_chain.last(), Some(ast::AccessExpr::Dot(ast::Expr::Identifier(field))) if field.value == "\0*")
        }
        other => matches!(other, ast::Expr::QualifiedWildcard(..)),
    }
}

/// Returns the fields of a row constructor that has no star.
pub(super) fn row_fields(ast: &ast::Expr) -> Option<Vec<&ast::Expr>> {
    row_items(ast).filter(|items| !items.iter().copied().any(is_star))
}

/// Returns the items of a row constructor: `(a, b)` or `ROW(a, b)`.
pub(super) fn row_items(ast: &ast::Expr) -> Option<Vec<&ast::Expr>> {
    match super::select::unnested(ast) {
        ast::Expr::Tuple(fields) => Some(fields.iter().collect()),
        ast::Expr::Function(function) if name_parts(&function.name).is_ok_and(|parts| parts == ["row"]) => {
            let ast::FunctionArguments::List(list) = &function.args else { return None };
            let fields = list.args.iter().map(|arg| match arg {
                ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(field)) => Some(field),
                _ => None,
            });
            fields.collect()
        }
        _ => None,
    }
}

/// Returns a numeric literal with its sign, so that `-9223372036854775808` can be read as one constant.
pub(super) fn signed_number_literal(ast: &ast::Expr) -> Option<String> {
    match ast {
        ast::Expr::Nested(inner) => signed_number_literal(inner),
        ast::Expr::UnaryOp { op: UnaryOperator::Minus, expr } => {
            let number = signed_number_literal(expr)?;
            Some(number.strip_prefix('-').map_or_else(|| format!("-{number}"), str::to_string))
        }
        ast::Expr::Value(value) => match &value.value {
            Literal::Number(digits, false) => Some(digits.clone()),
            _ => None,
        },
        _ => None,
    }
}

pub(super) fn not(expr: Expr) -> Expr {
    Expr::Not(Box::new(expr))
}

fn negate_if(expr: Expr, negated: bool) -> Expr {
    if negated { not(expr) } else { expr }
}

/// Returns the operator's name in PostgreSQL's catalog.
pub(super) fn operator_symbol(op: &BinaryOperator) -> Option<String> {
    use BinaryOperator as Op;
    let symbol = match op {
        Op::NotEq => "<>",
        Op::BitwiseXor | Op::PGBitwiseXor => "#",
        Op::PGExp => "^",
        Op::PGCustomBinaryOperator(parts) => {
            let symbol = match parts.as_slice() {
                [symbol] => symbol,
                [schema, symbol] if schema.eq_ignore_ascii_case(rockpool_types::PG_CATALOG) => symbol,
                _ => return None,
            };
            if symbol == "!=" { "<>" } else { symbol }
        }
        Op::Custom(symbol) => symbol,
        Op::And | Op::Or | Op::Xor | Op::Spaceship | Op::DuckIntegerDivide | Op::MyIntegerDivide => return None,
        Op::Match | Op::Regexp | Op::Glob | Op::Overlaps | Op::Assignment => return None,
        other => return Some(other.to_string()),
    };
    Some(symbol.to_string())
}
