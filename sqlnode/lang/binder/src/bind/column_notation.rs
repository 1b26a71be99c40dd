//! Binds `row.f` as the call `f(row)`, and `f(row)` as the field `row.f`, where the usual meaning does not exist.

use rockpool_parser::name::case_fold_ident;
use rockpool_plan::Expr;
use rockpool_types::func::function_exists;
use rockpool_types::{Result, SqlError, SqlState};
use sqlparser::ast::{self, FunctionArg, FunctionArgExpr, FunctionArguments};

use super::Binder;
use super::table_function::plain_call;

impl Binder<'_> {
    /// Calls a function with one argument. Returns `missing`, the error for the field, if there is no such function.
    pub(super) fn bind_field_as_call(&mut self, row: Expr, field: &ast::Ident, missing: SqlError) -> Result<Expr> {
        let name = case_fold_ident(field);
        if !function_exists(&name) && self.find_routines(&[name]).is_empty() {
            return Err(missing);
        }
        let args = vec![FunctionArg::Unnamed(FunctionArgExpr::Expr(self.placeholder_for(row)))];
        let list = ast::FunctionArgumentList { duplicate_treatment: None, args, clauses: vec![] };
        let call = plain_call(ast::ObjectName::from(vec![field.clone()]), list);
        self.bind_expr(&ast::Expr::Function(call)).map_err(|_| missing)
    }

    /// Handles the error of a call, which may be a field of the named row that is its only argument.
    pub(super) fn bind_call_as_field(&mut self, call: &ast::Function, error: SqlError) -> Result<Expr> {
        let (FunctionArguments::List(list), [name], None) = (&call.args, call.name.0.as_slice(), &call.over) else {
            return Err(error);
        };
        let row = match list.args.as_slice() {
            _ if error.state != SqlState::UNDEFINED_FUNCTION => return Err(error),
            [FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(table))] => self.bind_star_as_row(table),
            [
                FunctionArg::Unnamed(FunctionArgExpr::Expr(
                    row @ (ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_)),
                )),
            ] => self.bind_expr(row),
            _ => return Err(error),
        };
        let (name, fields) = (name.as_ident().map(case_fold_ident), self.expand_record(&row?)?.unwrap_or_default());
        fields.into_iter().find(|(field, _)| Some(field) == name.as_ref()).map(|(_, value)| value).ok_or(error)
    }
}
