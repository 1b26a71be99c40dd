//! Binds calls with named arguments, such as `make_interval(days => 10)`.

use rockpool_plan::{Expr, Position};
use rockpool_types::{Result, SqlError, SqlState, Type, Value};
use sqlparser::ast;

use super::Binder;
use super::call::CallParts;

/// The functions whose parameters have names.
const PARAMETER_NAMES: [(&str, &[&str]); 9] = [
    ("jsonb_insert", &["jsonb_in", "path", "replacement", "insert_after"]),
    ("jsonb_set", &["jsonb_in", "path", "replacement", "create_if_missing"]),
    ("jsonb_set_lax", &["jsonb_in", "path", "replacement", "create_if_missing", "null_value_treatment"]),
    ("make_date", &["year", "month", "day"]),
    ("make_interval", &["years", "months", "weeks", "days", "hours", "mins", "secs"]),
    ("make_time", &["hour", "min", "sec"]),
    ("make_timestamp", &["year", "month", "mday", "hour", "min", "sec"]),
    ("make_timestamptz", &["year", "month", "mday", "hour", "min", "sec", "timezone"]),
    ("parse_ident", &["str", "strict"]),
];

pub(super) fn parameter_names(function: &str) -> Option<&'static [&'static str]> {
    if function.starts_with("jsonb_path_") {
        return Some(&["target", "path", "vars", "silent"]);
    }
    PARAMETER_NAMES.iter().find(|(name, _)| *name == function).map(|(_, names)| *names)
}

/// Returns the default of a parameter that can be left out although later ones are given.
fn default_argument(function: &str, parameter: &str) -> Option<Expr> {
    match (function, parameter) {
        ("make_interval", _) => Some(Expr::Constant(Value::Int4(0), Type::Int4)),
        (_, "create_if_missing") => Some(Expr::boolean(true)),
        (_, "vars") => Some(Expr::Constant(Value::text("{}"), Type::Unknown)),
        _ => None,
    }
}

impl Binder<'_> {
    pub(super) fn bind_call_with_names(&mut self, call: &CallParts<'_>, pos: Position) -> Result<Expr> {
        let args = self.bind_named_arguments(call, pos)?;
        self.resolve_scalar_function(&call.name, args, pos)
    }

    /// Binds a call's arguments in the order of the function's parameters.
    pub(super) fn bind_named_arguments(&mut self, call: &CallParts<'_>, pos: Position) -> Result<Vec<Expr>> {
        let names = parameter_names(&call.name).unwrap_or_default();
        let undefined = |name: &str| {
            let message = format!("function {}({name} => ...) does not exist", call.name);
            SqlError::new(SqlState::UNDEFINED_FUNCTION, message).at(pos.get())
        };
        let mut args: Vec<Option<&ast::Expr>> = call.args.iter().copied().map(Some).collect();
        // Only `make_interval` has no overloads without its last parameters.
        let has_defaults = call.name == "make_interval";
        for (name, arg) in &call.named {
            let at = names.iter().position(|known| known == name).filter(|at| *at >= call.args.len());
            let at = at.ok_or_else(|| undefined(name))?;
            args.resize(if has_defaults { names.len() } else { args.len().max(at + 1) }, None);
            if args[at].replace(arg).is_some() {
                let message = format!("argument name \"{name}\" used more than once");
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(pos.get()));
            }
        }
        let bound = args.into_iter().enumerate().map(|(at, arg)| match arg {
            Some(arg) => self.bind_expr(arg),
            None => default_argument(&call.name, names[at]).ok_or_else(|| undefined(&call.named[0].0)),
        });
        bound.collect()
    }
}
