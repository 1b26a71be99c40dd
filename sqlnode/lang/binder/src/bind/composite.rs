//! Binds composite expressions: rows, arrays, quantified comparisons and subqueries.

use rockpool_plan::{CompareOp, Expr, Plan, Position, Subquery, SubqueryKind};
use rockpool_types::{ARRAY_DIMENSIONS_MAX, CastContext, Result, SqlError, SqlState, Type, Value, can_cast};
use sqlparser::ast::{self, BinaryOperator};

use super::Binder;
use super::expr::{not, operator_symbol, row_fields};
use super::record::has_starred_field;
use super::select::unnested;
use super::user_type::without_domain;

/// Wider rows are ordered by a CASE. No index matches that, but the expansion with OR is quadratic.
const EXPANDED_FIELDS_MAX: usize = 32;

fn too_many_dimensions(dimensions: usize) -> SqlError {
    let message =
        format!("number of array dimensions ({dimensions}) exceeds the maximum allowed ({ARRAY_DIMENSIONS_MAX})");
    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
}

impl Binder<'_> {
    /// Binds a row comparison such as `(a, b) = (1, 2)`. Returns `None` if the expression is not one.
    pub(super) fn bind_row_comparison(
        &mut self,
        left: &ast::Expr,
        op: &BinaryOperator,
        right: &ast::Expr,
    ) -> Result<Option<Expr>> {
        let is_row = |side: &ast::Expr| row_fields(side).is_some() || has_starred_field(side);
        if !is_row(left) || !(is_row(right) || matches!(unnested(right), ast::Expr::Subquery(_))) {
            return Ok(None);
        }
        let (left, right) = (&*self.without_stars(left)?, &*self.without_stars(right)?);
        if let (Some(lefts), ast::Expr::Subquery(query)) = (row_fields(left), unnested(right))
            && let Some(symbol) = operator_symbol(op).filter(|symbol| CompareOp::parse(symbol).is_some())
        {
            return self.bind_row_and_subquery(&lefts, &symbol, query, self.expr_position(left)).map(Some);
        }
        let (Some(lefts), Some(rights)) = (row_fields(left), row_fields(right)) else {
            return Ok(None);
        };
        if *op == BinaryOperator::Overlaps {
            let pos = self.expr_position(left);
            if lefts.len() != 2 || rights.len() != 2 {
                let message = "each side of OVERLAPS must have two values";
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(pos.get()));
            }
            let ends = lefts.iter().chain(&rights).map(|end| self.bind_expr(end)).collect::<Result<_>>()?;
            return self.resolve_scalar_function("overlaps", ends, pos).map(Some);
        }
        let Some(op) = operator_symbol(op).and_then(|symbol| CompareOp::parse(&symbol)) else {
            return Ok(None);
        };
        if lefts.len() != rights.len() {
            let message = "unequal number of entries in row expressions";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(self.expr_position(right).get()));
        }
        let mut equal = Vec::new();
        for (left, right) in lefts.iter().zip(&rights) {
            equal.push(self.bind_field_comparison(left, "=", right)?);
        }
        if op == CompareOp::Eq {
            return Ok(Some(Expr::And(equal)));
        }
        if op == CompareOp::NotEq {
            return Ok(Some(not(Expr::And(equal))));
        }
        let strict = if matches!(op, CompareOp::Lt | CompareOp::LtEq) { "<" } else { ">" };
        if lefts.len() > EXPANDED_FIELDS_MAX {
            let mut branches = Vec::new();
            for ((left, right), equal) in lefts.iter().zip(&rights).zip(equal) {
                branches.push((
                    not(Expr::IsTruth(Box::new(equal), true)),
                    self.bind_field_comparison(left, strict, right)?,
                ));
            }
            let otherwise = Box::new(Expr::boolean(op.is_satisfied_by(std::cmp::Ordering::Equal)));
            return Ok(Some(Expr::Case { branches, otherwise, ty: Type::Bool }));
        }
        // Expand `(a, b) < (x, y)` to `a < x OR a = x AND b < y`.
        let mut any = Vec::new();
        for at in 0..lefts.len() {
            let symbol = if at + 1 == lefts.len() { op.symbol() } else { strict };
            let mut all: Vec<Expr> = equal[..at].to_vec();
            all.push(self.bind_field_comparison(lefts[at], symbol, rights[at])?);
            any.push(Expr::And(all));
        }
        Ok(Some(Expr::Or(any)))
    }

    /// Compares two fields. If they are rows themselves, NULLs in them are equal.
    fn bind_field_comparison(&mut self, left: &ast::Expr, symbol: &str, right: &ast::Expr) -> Result<Expr> {
        let comparison = self.bind_compare(left, symbol, right)?;
        if let (Expr::Call { args, .. }, Some(op)) = (&comparison, CompareOp::parse(symbol))
            && let [left @ Expr::Record(..), right @ Expr::Record(..)] = args.as_slice()
        {
            return Ok(Expr::Compare { op, left: Box::new(left.clone()), right: Box::new(right.clone()) });
        }
        Ok(comparison)
    }

    pub(super) fn bind_array(&mut self, items: &[ast::Expr], element: Option<&Type>) -> Result<Expr> {
        let (mut dimensions, mut inner) = (1, items.first());
        while let Some(ast::Expr::Array(array)) = inner {
            (dimensions, inner) = (dimensions + 1, array.elem.first());
        }
        if dimensions > ARRAY_DIMENSIONS_MAX {
            return Err(too_many_dimensions(dimensions));
        }
        let mut bound = Vec::new();
        for item in items {
            let nested = element.cloned().map(|it| if row_fields(item).is_some() { it } else { Type::array_of(it) });
            bound.push((self.bind_with_type_hint(item, nested.as_ref())?, self.expr_position(item)));
        }
        let types: Vec<Type> = bound.iter().map(|(item, _)| item.ty()).collect();
        let common = match element {
            Some(element) if !types.iter().any(|ty| matches!(ty, Type::Array(_))) => element.clone(),
            _ if items.is_empty() => {
                let message = "cannot determine type of empty array";
                return Err(SqlError::new(SqlState::INDETERMINATE_DATATYPE, message)
                    .with_hint("Explicitly cast to the desired type, for example ARRAY[]::integer[]."));
            }
            _ => self.common_type_at(&types, "ARRAY", bound[0].1)?,
        };
        let mut list = Vec::new();
        for (item, pos) in bound {
            list.push(self.coerce(item, &common, CastContext::Explicit, pos)?);
        }
        Ok(Expr::Array(list, Type::array_of(common)))
    }

    pub(super) fn bind_subscript(
        &mut self,
        root: &ast::Expr,
        chain: &[ast::AccessExpr],
        whole: &ast::Expr,
    ) -> Result<Expr> {
        // The parser reads `a.b` here as a field access, even when `a` is a table name.
        let mut names = Vec::new();
        if let ast::Expr::Identifier(first) = root {
            names.push(first.clone());
        }
        let dots = match names.is_empty() {
            true => 0,
            false => chain.iter().take_while(|access| matches!(access, ast::AccessExpr::Dot(_))).count(),
        };
        for access in &chain[..dots] {
            match access {
                ast::AccessExpr::Dot(ast::Expr::Identifier(name)) => names.push(name.clone()),
                _ => return Err(self.unsupported_error("this kind of field", whole)),
            }
        }
        if let (ast::Expr::Array(_), Some(ast::AccessExpr::Subscript(_))) = (root, chain.first()) {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "syntax error at or near \"[\"")
                .at(self.expr_position(whole).get())
                .with_hint("Put the array into parentheses: (ARRAY[...])[1]."));
        }
        let mut value = match dots {
            0 => self.bind_expr(root)?,
            _ => self.bind_expr(&ast::Expr::CompoundIdentifier(names))?,
        };
        let is_subscript = |access: &ast::AccessExpr| matches!(access, ast::AccessExpr::Subscript(_));
        for step in chain[dots..].chunk_by(|a, b| is_subscript(a) && is_subscript(b)) {
            value = match step {
                [ast::AccessExpr::Dot(field)] => self.bind_field(value, field, whole)?,
                subscripts => self.apply_subscripts(without_domain(value), subscripts, root, whole)?,
            };
        }
        Ok(value)
    }

    fn apply_subscripts(
        &mut self,
        array: Expr,
        chain: &[ast::AccessExpr],
        root: &ast::Expr,
        whole: &ast::Expr,
    ) -> Result<Expr> {
        if array.ty().base_type() == Some(rockpool_types::BaseType::Point) {
            let coordinates = self.resolve_scalar_function("_point_coordinates", vec![array], Position::default())?;
            return self.apply_subscripts(coordinates, chain, root, whole);
        }
        if array.ty().element().is_some() && chain.len() > ARRAY_DIMENSIONS_MAX {
            return Err(too_many_dimensions(chain.len()).at(self.expr_position(whole).get()));
        }
        let is_slice = |access: &ast::AccessExpr| {
            matches!(access, ast::AccessExpr::Subscript(ast::Subscript::Slice { stride: None, .. }))
        };
        if matches!(array.ty(), Type::Array(_)) && chain.iter().any(is_slice) {
            return self.bind_slice(array, chain, whole);
        }
        let mut indexes = Vec::new();
        for access in chain {
            if array.ty() == Type::Jsonb && is_slice(access) {
                let message = "jsonb subscript does not support slices";
                return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).at(self.expr_position(whole).get()));
            }
            let ast::AccessExpr::Subscript(ast::Subscript::Index { index }) = access else {
                return Err(self.unsupported_error("this kind of subscript", whole));
            };
            let pos = self.expr_position(index);
            let bound = self.bind_expr(index)?;
            indexes.push((bound, pos));
        }
        match array.ty() {
            ty if ty.element().is_some() => {
                let element = ty.element().cloned().unwrap_or(Type::Unknown);
                let mut bound = Vec::new();
                for (index, pos) in indexes {
                    bound.push(self.coerce(index, &Type::Int4, CastContext::Assignment, pos)?);
                }
                Ok(Expr::Subscript { array: Box::new(array), indexes: bound, ty: element })
            }
            Type::Jsonb => {
                let (pos, path) = (self.expr_position(root), self.jsonb_subscript_path(indexes)?);
                self.resolve_binary_operator("#>", (array, pos), (path, pos))
            }
            // A name's characters are numbered from 0. `pg_dump` recognizes array types by the first.
            Type::Name if indexes.len() == 1 => {
                let (index, pos) = indexes.swap_remove(0);
                let one = || Expr::Constant(Value::Int4(1), Type::Int4);
                let index = self.coerce(index, &Type::Int4, CastContext::Assignment, pos)?;
                let start = self.resolve_binary_operator("+", (index, pos), (one(), pos))?;
                let text = self.coerce(array, &Type::Text, CastContext::Explicit, pos)?;
                let character = self.resolve_call("substr", vec![text, start, one()], &[pos; 3], pos)?;
                self.coerce(character, &Type::CharByte, CastContext::Explicit, pos)
            }
            ty => {
                let message = format!("cannot subscript type {ty} because it does not support subscripting");
                Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).at(self.expr_position(whole).get()))
            }
        }
    }

    fn jsonb_subscript_path(&mut self, indexes: Vec<(Expr, Position)>) -> Result<Expr> {
        let mut path = Vec::new();
        for (index, pos) in indexes {
            let ty = index.ty();
            if !can_cast(&ty, &Type::Int4, CastContext::Implicit) && !can_cast(&ty, &Type::Text, CastContext::Implicit)
            {
                let message = format!("subscript type {ty} is not supported");
                return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message)
                    .at(pos.get())
                    .with_hint("jsonb subscript must be coercible to either integer or text."));
            }
            path.push(self.coerce(index, &Type::Text, CastContext::Explicit, pos)?);
        }
        Ok(Expr::Array(path, Type::array_of(Type::Text)))
    }

    pub(super) fn bind_jsonb_assignment(
        &mut self,
        before: Expr,
        subscripts: &[ast::AccessExpr],
        value: &ast::Expr,
    ) -> Result<Expr> {
        let (pos, mut indexes) = (self.expr_position(value), Vec::new());
        for subscript in subscripts {
            let ast::AccessExpr::Subscript(ast::Subscript::Index { index }) = subscript else {
                return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, "jsonb subscript does not support slices"));
            };
            indexes.push((self.bind_expr(index)?, self.expr_position(index)));
        }
        let is_array = indexes.first().is_some_and(|(index, _)| matches!(index.ty(), Type::Int2 | Type::Int4));
        let (path, value) = (self.jsonb_subscript_path(indexes)?, self.bind_expr(value)?);
        let value = self.coerce_for_assignment(value, &Type::Jsonb, "")?;
        self.resolve_scalar_function("_jsonb_assign", vec![before, path, value, Expr::boolean(is_array)], pos)
    }

    /// Binds an array slice such as `array[2:3][:]`. If one subscript is a slice, all are, and a plain `n` means `1:n`.
    fn bind_slice(&mut self, array: Expr, chain: &[ast::AccessExpr], whole: &ast::Expr) -> Result<Expr> {
        let mut subscripts = Vec::new();
        for access in chain {
            match access {
                ast::AccessExpr::Subscript(subscript) => subscripts.push(subscript),
                ast::AccessExpr::Dot(_) => return Err(self.unsupported_error("this kind of subscript", whole)),
            }
        }
        let (lowers, uppers) = self.bind_slice_bounds(&subscripts)?;
        self.resolve_scalar_function("array_slice", vec![array, lowers, uppers], self.expr_position(whole))
    }

    /// Binds slice subscripts into an array of lower bounds and an array of upper bounds.
    pub(super) fn bind_slice_bounds(&mut self, subscripts: &[&ast::Subscript]) -> Result<(Expr, Expr)> {
        let mut bound = |ast: Option<&ast::Expr>, otherwise: i32| match ast {
            // An omitted bound becomes an extreme value, which is later clamped to the array's bounds.
            None => Ok(Expr::Constant(Value::Int4(otherwise), Type::Int4)),
            Some(ast) => {
                let pos = self.expr_position(ast);
                let index = self.bind_expr(ast)?;
                self.coerce(index, &Type::Int4, CastContext::Assignment, pos)
            }
        };
        let (mut lowers, mut uppers) = (Vec::new(), Vec::new());
        for subscript in subscripts {
            match subscript {
                ast::Subscript::Slice { lower_bound, upper_bound, stride: None } => {
                    lowers.push(bound(lower_bound.as_ref(), i32::MIN)?);
                    uppers.push(bound(upper_bound.as_ref(), i32::MAX)?);
                }
                ast::Subscript::Index { index } => {
                    lowers.push(bound(None, 1)?);
                    uppers.push(bound(Some(index), 1)?);
                }
                ast::Subscript::Slice { stride: Some(step), .. } => {
                    return Err(self.unsupported_error("a slice with steps", step));
                }
            }
        }
        let integers = || Type::array_of(Type::Int4);
        Ok((Expr::Array(lowers, integers()), Expr::Array(uppers, integers())))
    }

    /// Binds `left op ANY (...)` or `ALL (...)` over a subquery or an array.
    pub(super) fn bind_any_all(
        &mut self,
        left: &ast::Expr,
        op: &BinaryOperator,
        right: &ast::Expr,
        all: bool,
        whole: &ast::Expr,
    ) -> Result<Expr> {
        let Some(symbol) = operator_symbol(op) else {
            return Err(self.unsupported_error(&format!("the operator {op}"), whole));
        };
        let mut inner = right;
        while let ast::Expr::Nested(nested) = inner {
            inner = nested;
        }
        let position = self.expr_position(left);
        if let ast::Expr::Subquery(query) = inner {
            return self.bind_quantified_subquery(left, &symbol, query, all, position);
        }
        let left = self.bind_expr(left)?;
        let array_pos = self.expr_position(inner);
        let array = match self.bind_expr(inner)? {
            array if array.ty() == Type::Unknown => {
                let element = if left.ty() == Type::Unknown { Type::Text } else { left.ty() };
                self.coerce(array, &Type::array_of(element.without_domain().base()), CastContext::Implicit, array_pos)?
            }
            array => without_domain(array),
        };
        let Some(element) = array.ty().element().cloned() else {
            let message = "op ANY/ALL (array) requires array on right side";
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(array_pos.get()));
        };
        let (left, comparison) = self.bind_any_all_comparison(&symbol, left, position, element)?;
        let comparison = self.apply_collation(comparison, Some([&left, &array]))?;
        Ok(Expr::Quantified { left: Box::new(left), array: Box::new(array), comparison: Box::new(comparison), all })
    }

    /// Builds the comparison for ANY or ALL, over two [`Expr::Element`] placeholders. Also returns the typed left
    /// operand.
    fn bind_any_all_comparison(
        &mut self,
        symbol: &str,
        left: Expr,
        position: Position,
        element: Type,
    ) -> Result<(Expr, Expr)> {
        let left = match left.ty() {
            Type::Unknown => self.coerce(left, &element.without_domain().base(), CastContext::Implicit, position)?,
            _ => left,
        };
        let operands = ((Expr::Element(0, left.ty()), position), (Expr::Element(1, element), position));
        let comparison = self.resolve_binary_operator(symbol, operands.0, operands.1)?;
        if comparison.ty() != Type::Bool {
            let message = "op ANY/ALL requires operator to yield boolean";
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(position.get()));
        }
        Ok((left, comparison))
    }

    pub(super) fn bind_quantified_subquery(
        &mut self,
        left: &ast::Expr,
        symbol: &str,
        query: &ast::Query,
        all: bool,
        position: Position,
    ) -> Result<Expr> {
        let left = &*self.without_stars(left)?;
        if let Some(fields) = row_fields(left) {
            return self.bind_row_in_subquery(&fields, symbol, query, all, position);
        }
        let left = self.bind_expr(left)?;
        let query = self.bind_expression_subquery(query)?;
        let element_ty = single_column_type(&query.columns, position, "subquery has too many columns")?;
        let element = Expr::column(query.columns[0].id, element_ty.clone());
        let (left, comparison) = self.bind_any_all_comparison(symbol, left, position, element_ty)?;
        let comparison = self.apply_collation(comparison, Some([&left, &element]))?;
        let kind = SubqueryKind::Quantified { left: Box::new(left), comparison: Box::new(comparison), all };
        Ok(self.subquery_expr(kind, query.plan, Type::Bool, position))
    }

    /// Binds `(a, b) IN (SELECT x, y ...)` as a comparison of records.
    fn bind_row_in_subquery(
        &mut self,
        fields: &[&ast::Expr],
        symbol: &str,
        query: &ast::Query,
        all: bool,
        position: Position,
    ) -> Result<Expr> {
        let (left, plan) = self.bind_row_and_query_as_records(fields, query, position)?;
        self.reject_collated_rows(symbol, &left, &plan)?;
        let comparison = compare_by_field(symbol, Expr::Element(0, Type::Record), Expr::Element(1, Type::Record))?;
        let kind = SubqueryKind::Quantified { left: Box::new(left), comparison: Box::new(comparison), all };
        Ok(self.subquery_expr(kind, plan, Type::Bool, position))
    }

    /// Binds `(a, b) = (SELECT x, y ...)`, which compares a row with a single-row subquery.
    fn bind_row_and_subquery(
        &mut self,
        fields: &[&ast::Expr],
        symbol: &str,
        query: &ast::Query,
        position: Position,
    ) -> Result<Expr> {
        let (left, plan) = self.bind_row_and_query_as_records(fields, query, position)?;
        self.reject_collated_rows(symbol, &left, &plan)?;
        let right = self.subquery_expr(SubqueryKind::Scalar, plan, Type::Record, position);
        compare_by_field(symbol, left, right)
    }

    /// Binds a row constructor and a subquery as records, casting each pair of fields to the operand types of `=`.
    fn bind_row_and_query_as_records(
        &mut self,
        fields: &[&ast::Expr],
        query: &ast::Query,
        position: Position,
    ) -> Result<(Expr, Plan)> {
        let query = self.bind_expression_subquery(query)?;
        if fields.len() != query.columns.len() {
            let which = if fields.len() < query.columns.len() { "many" } else { "few" };
            let message = format!("subquery has too {which} columns");
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(position.get()));
        }
        let (mut lefts, mut rights) = (Vec::new(), Vec::new());
        for (field, column) in fields.iter().zip(&query.columns) {
            let pos = self.expr_position(field);
            let left = self.bind_expr(field)?;
            let right = Expr::column(column.id, column.ty.clone());
            let function = rockpool_types::func::resolve_operator("=", Some(&left.ty()), &right.ty())
                .map_err(|error| error.at(pos.get()))?;
            lefts.push(self.coerce(left, &function.arguments[0], CastContext::Implicit, pos)?);
            rights.push(self.coerce(right, &function.arguments[1], CastContext::Implicit, pos)?);
        }
        let columns = vec![(self.new_column_id(), Expr::Record(rights, None))];
        let plan = Plan::Project { input: Box::new(query.plan), columns };
        Ok((Expr::Record(lefts, None), plan))
    }

    pub(super) fn subquery_expr(&mut self, kind: SubqueryKind, plan: Plan, ty: Type, position: Position) -> Expr {
        Expr::Subquery(Box::new(Subquery {
            id: Some(self.new_column_id()),
            kind,
            plan,
            ty,
            once: None,
            memo: None,
            position,
        }))
    }
}

/// Compares two records as row constructors are compared, where a NULL field can make the result unknown.
pub(super) fn compare_by_field(symbol: &str, left: Expr, right: Expr) -> Result<Expr> {
    let function = rockpool_types::func::resolve_operator(symbol, Some(&Type::Record), &Type::Record)?;
    Ok(Expr::Call { function: function.into(), args: vec![left, right], position: Position::default() })
}

pub(super) fn single_column_type(columns: &[super::OutputColumn], position: Position, many: &str) -> Result<Type> {
    match columns {
        [column] => Ok(column.ty.clone()),
        [] => Err(SqlError::new(SqlState::SYNTAX_ERROR, "subquery has no columns").at(position.get())),
        _ => Err(SqlError::new(SqlState::SYNTAX_ERROR, many).at(position.get())),
    }
}
