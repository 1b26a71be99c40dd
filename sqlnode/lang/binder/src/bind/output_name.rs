//! The names of output columns that have no alias.

use rockpool_parser::name::{case_fold_ident, name_parts};
use sqlparser::ast::{self, SelectItem};

/// Returns the name that PostgreSQL gives an output column without an alias.
pub(super) fn default_column_name(ast: &ast::Expr) -> Option<String> {
    implied_column_name(ast).map(|(name, _)| name)
}

fn first_column_name(mut body: &ast::SetExpr) -> Option<String> {
    while let ast::SetExpr::SetOperation { left, .. } = body {
        body = left;
    }
    match body {
        ast::SetExpr::Query(query) => first_column_name(&query.body),
        ast::SetExpr::Values(_) => Some("column1".to_owned()),
        ast::SetExpr::Select(select) => match select.projection.first()? {
            SelectItem::UnnamedExpr(expr) => default_column_name(expr),
            SelectItem::ExprWithAlias { alias, .. } => Some(case_fold_ident(alias)),
            _ => None,
        },
        _ => None,
    }
}

/// Returns the column name that an expression implies, and whether the name is strong. A weak name (from a cast or
/// `CASE`, for example) is used only if no inner expression has a strong one.
fn implied_column_name(ast: &ast::Expr) -> Option<(String, bool)> {
    use ast::Expr as Ast;
    let type_name = |ty: &ast::DataType| {
        let Ok(ty) = super::bind_type(ty) else {
            return Some((rockpool_parser::name::written_type_name(ty).pop()?, false));
        };
        Some((ty.element().unwrap_or(&ty).internal_name(), false))
    };
    let own = |name: &str| Some((name.to_string(), true));
    match ast {
        Ast::Identifier(ident) => Some((case_fold_ident(ident), true)),
        Ast::CompoundIdentifier(parts) => Some((case_fold_ident(parts.last()?), true)),
        Ast::Function(function) => Some((name_parts(&function.name).ok()?.pop()?, true)),
        Ast::Nested(inner) | Ast::Collate { expr: inner, .. } => implied_column_name(inner),
        Ast::CompoundFieldAccess { root, access_chain } => {
            let dots = access_chain.iter().rev().find_map(|access| match access {
                ast::AccessExpr::Dot(Ast::Identifier(field)) => Some((case_fold_ident(field), true)),
                _ => None,
            });
            dots.or_else(|| implied_column_name(root))
        }
        Ast::Cast { expr, data_type, .. } => {
            implied_column_name(expr).filter(|(_, own)| *own).or_else(|| type_name(data_type))
        }
        Ast::TypedString(typed) => type_name(&typed.data_type),
        Ast::Interval(_) => Some(("interval".to_string(), false)),
        Ast::Case { else_result, .. } => else_result
            .as_deref()
            .and_then(implied_column_name)
            .filter(|(_, own)| *own)
            .or_else(|| Some(("case".to_string(), false))),
        Ast::Exists { negated: false, .. } => own("exists"),
        Ast::Array(_) => own("array"),
        Ast::Tuple(_) => own("row"),
        Ast::Subquery(query) => own(first_column_name(&query.body).as_deref().unwrap_or("?column?")),
        Ast::Value(ast::ValueWithSpan { value: ast::Value::NationalStringLiteral(_), .. }) => {
            Some(("bpchar".to_string(), false))
        }
        Ast::QualifiedWildcard(name, _) => Some((name_parts(name).ok()?.pop()?, true)),
        Ast::BinaryOp { op: ast::BinaryOperator::Overlaps, .. } => own("overlaps"),
        Ast::AtTimeZone { .. } => own("timezone"),
        Ast::Extract { .. } => own("extract"),
        Ast::Ceil { .. } => own("ceil"),
        Ast::Floor { .. } => own("floor"),
        Ast::Position { .. } => own("position"),
        Ast::Substring { shorthand: true, .. } => own("substr"),
        Ast::Substring { .. } => own("substring"),
        Ast::Overlay { .. } => own("overlay"),
        Ast::Trim { trim_where, .. } => match trim_where {
            Some(ast::TrimWhereField::Leading) => own("ltrim"),
            Some(ast::TrimWhereField::Trailing) => own("rtrim"),
            _ => own("btrim"),
        },
        _ => None,
    }
}
