//! Binds user-defined operators, as calls of their functions.

use std::sync::Arc;

use rockpool_catalog::{Routine, RoutineKind, SupportFunction, ViewSource};
use rockpool_plan::{Expr, Position};
use rockpool_types::func::{ResolvedFunction, operator_exists, resolve_operator};
use rockpool_types::{CastContext, PG_CATALOG, Result, SqlError, SqlState, Type};
use sqlparser::ast::{self, BinaryOperator, UnaryOperator};

use super::overload::{Notation, aggregate_function, best_candidates, undetermined_error};
use crate::bind::Binder;

fn operator_name(op: &BinaryOperator) -> Vec<String> {
    match op {
        BinaryOperator::PGCustomBinaryOperator(parts) if let [schema @ .., symbol] = &parts[..] => {
            let schema = rockpool_types::name_parts(&schema.join(".")).into_iter().flatten().map(|(part, _)| part);
            schema.filter(|part| !part.is_empty()).chain([symbol.clone()]).collect()
        }
        other => vec![other.to_string()],
    }
}

fn resolve_built_in(name: &[String], types: &[Type]) -> Result<ResolvedFunction> {
    match (name, types) {
        ([symbol], [left @ .., right]) => resolve_operator(symbol, left.first(), right),
        _ => Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("operator does not exist: {}", name.join(".")))),
    }
}

impl Binder<'_> {
    fn find_operators(&self, name: &[String]) -> Vec<Arc<Routine>> {
        let routines = &self.catalog.routines;
        match self.views.pinned() {
            Some(view) => view
                .routines_named(name)
                .filter_map(|id| routines.by_id(id))
                .filter(|it| it.kind == RoutineKind::Operator)
                .cloned()
                .collect(),
            None => {
                routines.resolve_as(RoutineKind::Operator, name, &self.search_path()).into_iter().cloned().collect()
            }
        }
    }

    /// Returns the user-defined operator for these operands, unless a built-in one is the better match.
    fn choose_operator(&self, name: &[String], operands: &[&Expr]) -> Result<Option<Arc<Routine>>> {
        let operators = self.find_operators(name);
        let types: Vec<Type> = operands.iter().map(|operand| self.argument_type(operand, &operators)).collect();
        let notation = Notation { positional: types.len(), names: vec![], passes_array: false };
        // An untyped literal is first tried with the type of the other operand.
        let alike: Vec<Type> = types
            .iter()
            .zip(types.iter().rev())
            .map(|(own, other)| if *own == Type::Unknown { other } else { own })
            .cloned()
            .collect();
        let mut best = best_candidates(&operators, &notation, &alike);
        if !best.iter().any(|candidate| candidate.is_exact(&alike)) {
            best = best_candidates(&operators, &notation, &types);
        }
        match (&best[..], resolve_built_in(name, &types)) {
            ([], Err(error)) if matches!(name, [schema, _] if schema != PG_CATALOG) => Err(error),
            ([], _) => Ok(None),
            ([first, ..], Ok(built_in)) if !self.overrides(first, &built_in, &alike) => Ok(None),
            ([only], _) => Ok(Some(Arc::clone(&only.routine))),
            _ => {
                Err(SqlError::new(SqlState::AMBIGUOUS_FUNCTION, format!("operator is not unique: {}", name.join("."))))
            }
        }
    }

    fn call_operator(
        &mut self,
        operator: &Routine,
        name: &[String],
        operands: Vec<Expr>,
        pos: Position,
    ) -> Result<Expr> {
        // A dump must qualify the name, which it can do only where that changes neither precedence nor other operators.
        let is_stored = self.views.is_defining() && !self.views.is_expanding();
        if is_stored && name.len() == 1 && (operands.len() == 1 || operator_exists(&operator.name)) {
            return Err(SqlError::unsupported(format!(
                "the unqualified user-defined operator {} in a view or policy",
                operator.name
            ))
            .with_hint("Write OPERATOR(schema.name) between the operands, or call the operator's function."));
        }
        self.require_schema_usage(&operator.schema);
        self.note_operator_or_cast(name, operator);
        let types =
            operator.call_types(&operands.iter().map(Expr::ty).collect::<Vec<_>>()).ok_or_else(undetermined_error)?;
        let function =
            operator.support_functions().pop().ok_or_else(|| SqlError::corrupted("an operator has no function"))?;
        self.call_support_function(function, &types.parameters, operands, pos)
    }

    pub(super) fn note_operator_or_cast(&mut self, name: &[String], routine: &Routine) {
        self.routines.uses_operator_or_cast = true;
        self.add_view_source(ViewSource::of_routine(name, routine.id), None);
    }

    pub(super) fn call_support_function(
        &mut self,
        function: &SupportFunction,
        types: &[Type],
        args: Vec<Expr>,
        position: Position,
    ) -> Result<Expr> {
        if let SupportFunction::Routine(id) = function {
            self.note_call(*id);
        }
        self.call_resolved(aggregate_function(function, types, self.catalog)?, args, position)
    }

    fn call_resolved(&mut self, function: ResolvedFunction, args: Vec<Expr>, position: Position) -> Result<Expr> {
        let args = self.coerce_args(args, &function.arguments, &[], position)?;
        self.apply_collation(Expr::Call { function: function.into(), args, position }, None)
    }

    /// Returns `None` if the expression needs neither a user-defined operator nor a user-defined cast.
    pub(in crate::bind) fn bind_user_binary(
        &mut self,
        left: &Expr,
        op: &BinaryOperator,
        right: &Expr,
        pos: Position,
    ) -> Result<Option<Expr>> {
        if !self.catalog.routines.has_operators_or_casts() {
            return Ok(None);
        }
        let (name, types) = (operator_name(op), [left.ty(), right.ty()]);
        if let Some(operator) = self.choose_operator(&name, &[left, right])? {
            return self.call_operator(&operator, &name, vec![left.clone(), right.clone()], pos).map(Some);
        }
        if resolve_built_in(&name, &types).is_ok() {
            return Ok(None);
        }
        let of_left = self.implicit_cast_targets(&types[0]).into_iter().map(|ty| [ty, types[1].clone()]);
        let of_right = self.implicit_cast_targets(&types[1]).into_iter().map(|ty| [types[0].clone(), ty]);
        let fitting: Vec<_> = of_left.chain(of_right).filter(|types| resolve_built_in(&name, types).is_ok()).collect();
        let [[left_type, right_type]] = &fitting[..] else { return Ok(None) };
        let left = self.coerce(left.clone(), left_type, CastContext::Implicit, pos)?;
        let right = self.coerce(right.clone(), right_type, CastContext::Implicit, pos)?;
        self.resolve_binary_operator(&name[0], (left, pos), (right, pos)).map(Some)
    }

    /// Returns `None` if no user-defined operator has this name.
    pub(in crate::bind) fn bind_user_prefix(
        &mut self,
        op: &UnaryOperator,
        operand: &ast::Expr,
    ) -> Result<Option<Expr>> {
        let name = self.catalog.routines.has_operators_or_casts().then(|| [op.to_string()]);
        let Some(name) = name.filter(|name| !self.find_operators(name).is_empty()) else { return Ok(None) };
        let (pos, operand) = (self.expr_position(operand), self.bind_expr(operand)?);
        match self.choose_operator(&name, &[&operand])? {
            Some(operator) => self.call_operator(&operator, &name, vec![operand], pos).map(Some),
            None => self.call_resolved(resolve_built_in(&name, &[operand.ty()])?, vec![operand], pos).map(Some),
        }
    }
}
