//! Binds the expressions that the catalog stores: defaults, checks and index predicates.
//!
//! They are bound when defined and stored in bound form ([`plan::store`](rockpool_plan::store)). Their meaning must not
//! depend on the session that evaluates them, so literals are evaluated immediately, whereas ordinary statements defer
//! that to execution.

use rockpool_catalog::Table;
use rockpool_plan::{ColumnId, Expr};
use rockpool_types::{CastContext, Result, SqlError, SqlState, Type};
use sqlparser::ast;

use super::scope::Scope;
use super::{Aggregates, Binder};

impl Binder<'_> {
    /// Binds an expression that reads only one table's columns, identified by position, and evaluates its literals.
    pub fn bind_stored_expr(&mut self, ast: &ast::Expr, over: Option<&Table>, ty: &Type) -> Result<Expr> {
        let mut bound = self.bind_stored_expr_unfolded(ast, over, ty)?;
        self.freeze_session_literals(&mut bound)?;
        Ok(bound)
    }

    /// Binds an element of a key, which keeps its own type, as it does as the operand of IS NULL.
    pub fn bind_key_expr(&mut self, ast: &ast::Expr, table: &Table) -> Result<Expr> {
        match self.bind_stored_expr(&ast::Expr::IsNull(Box::new(ast.clone())), Some(table), &Type::Bool)? {
            Expr::IsNull(bound) => Ok(*bound),
            _ => Err(SqlError::unsupported("this expression as a key")),
        }
    }

    /// Like [`bind_stored_expr`](Self::bind_stored_expr), but leaves session-dependent literals to be evaluated at
    /// execution time.
    pub fn bind_stored_expr_unfolded(&mut self, ast: &ast::Expr, over: Option<&Table>, ty: &Type) -> Result<Expr> {
        let mut scope = Scope::default();
        if let Some(table) = over {
            let (mut entry, ids) = self.table_scope(table, &table.name);
            for column in &mut entry.columns {
                let place = ids.iter().find(|(id, _)| *id == column.id).map(|(_, place)| *place);
                column.id = ColumnId::at_position(
                    place.ok_or_else(|| SqlError::internal("column has no position in its table"))?,
                );
            }
            self.note_table_collations(table, ColumnId::all_for_table(table));
            entry.is_target = self.views.body().is_some();
            scope.tables.push(entry);
        }
        self.without_outer_scopes(|binder| {
            binder.scopes.push(scope);
            let aggregates = std::mem::replace(&mut binder.aggregates, Aggregates::Refused("this clause"));
            let result = binder.without_set_functions("this clause", |binder| {
                let expr = binder.bind_expr(ast)?;
                binder.coerce_for_assignment(expr, ty, "")
            });
            binder.aggregates = aggregates;
            result
        })
    }

    /// Replaces session-dependent literals (time zone, search path, current time) with their current values.
    pub(super) fn freeze_session_literals(&self, expr: &mut Expr) -> Result<()> {
        expr.children_mut().into_iter().try_for_each(|part| self.freeze_session_literals(part))?;
        if let Expr::Cast { expr: literal, to, context, position } = expr
            && let Expr::Constant(value, Type::Unknown) = literal.as_ref()
        {
            let value =
                self.runtime.with_eval_context(|eval| rockpool_types::cast(value, &Type::Unknown, to, *context, eval));
            let constant = Expr::Constant(value.map_err(|error| error.at(position.get()))?, to.clone());
            if to.has_domain() { **literal = constant } else { *expr = constant }
        }
        Ok(())
    }

    /// Casts a column's default to the column's new type.
    pub fn convert_default(&mut self, default: Expr, column: &str, to: &Type) -> Result<Expr> {
        // Strip the implicit cast to the column's old type.
        let default = match default {
            Expr::Cast { expr, context: CastContext::Implicit | CastContext::Assignment, .. } => *expr,
            other => other,
        };
        self.coerce_for_assignment(default, to, column).map_err(|_| {
            let message = format!("default for column \"{column}\" cannot be cast automatically to type {to}");
            SqlError::new(SqlState::DATATYPE_MISMATCH, message)
        })
    }
}
