//! Defines an operator from its function.

use rockpool_catalog::{Operator, Routine, RoutineBody};
use rockpool_parser::{RoutineOption, parse_expression};
use rockpool_types::{Result, SqlError, Type};
use sqlparser::ast::Expr;

use super::attributes::{example_types, generalize};
use super::create::definition_error;
use crate::ddl::Ddl;

const ATTRIBUTES: [&str; 9] =
    ["function", "leftarg", "rightarg", "commutator", "negator", "restrict", "join", "hashes", "merges"];

/// Refuses a name that expressions would not read as this one operator.
fn check_symbol(symbol: &str, is_binary: bool) -> Result<()> {
    let (left, kind) = if is_binary { ("a", "binary") } else { ("", "prefix") };
    match &parse_expression(&format!("{left} {symbol} b")) {
        Ok(Expr::BinaryOp { op, .. }) if op.to_string() == symbol => Ok(()),
        Ok(Expr::UnaryOp { op, .. }) if op.to_string() == symbol => Ok(()),
        _ => Err(SqlError::unsupported(format!("{symbol} as the name of a {kind} operator"))),
    }
}

impl Ddl<'_> {
    pub(super) fn define_operator(&self, routine: &mut Routine, options: &[RoutineOption]) -> Result<()> {
        let attributes = self.read_attributes(options, |name| ATTRIBUTES.contains(&name));
        let (Some(function), Some(_)) = (attributes.function("function"), attributes.ty("rightarg")) else {
            return Err(definition_error("an operator needs FUNCTION and RIGHTARG"));
        };
        let (function, resolved) = self.support_function(function, &example_types(routine.input_types())?)?;
        let (is_binary, has_any) =
            (routine.parameters.len() == 2, |names: &[&str]| names.iter().any(|name| attributes.get(name).is_some()));
        if !is_binary && has_any(&["commutator", "join", "hashes", "merges"]) {
            return Err(definition_error("only binary operators can have COMMUTATOR, JOIN, HASHES or MERGES"));
        }
        if resolved.result != Type::Bool && has_any(&["negator", "restrict", "join", "hashes", "merges"]) {
            return Err(definition_error("only boolean operators can have NEGATOR, RESTRICT, JOIN, HASHES or MERGES"));
        }
        if attributes.text("negator").as_ref() == Some(&routine.name) {
            return Err(definition_error("an operator cannot be its own negator"));
        }
        check_symbol(&routine.name, is_binary)?;
        routine.result = generalize(resolved.result, routine.input_types());
        routine.body = RoutineBody::Operator(Operator {
            function,
            commutator: attributes.text("commutator"),
            negator: attributes.text("negator"),
            hashes: attributes.flag("hashes")?,
            merges: attributes.flag("merges")?,
        });
        Ok(())
    }
}
