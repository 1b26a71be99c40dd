//! Binds the defaults, checks and index predicates that were stored as SQL text.
//!
//! The old release bound the text again in every statement, so `'now'`, a time without a zone or an unqualified
//! sequence name followed the session. An expression must go on behaving as it did. A literal therefore becomes a
//! constant only if the result is the same in two very different sessions; otherwise the expression reads its literals
//! when it runs.

use rockpool_binder::Binder;
use rockpool_catalog::session::SessionInfo;
use rockpool_catalog::{Catalog, StoredExpr, Table};
use rockpool_parser::{PARSE_DEPTH_MAX, Source};
use rockpool_plan::env::Runtime;
use rockpool_plan::{encode_stored_expr, unbound_sql_text};
use rockpool_types::{Result, SqlError, Type};
use sqlparser::ast;
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::Parser;

/// The second test session's clock. It differs from the first one's (zero) in year, month, day and time of day.
const SECOND_SESSION_TIME_US: i64 = 1_234_567_890_123_456;

/// Returns the table with its expressions bound. One that fails to bind stays text, and fails only the writes that need
/// it.
pub(super) fn bind_table_expressions(old: &Table, catalog: &Catalog) -> Table {
    let sessions = contrasting_sessions(old);
    let bind = |stored: &mut StoredExpr, over: Option<&Table>, ty: &Type| {
        if let Some(Ok(bound)) = unbound_sql_text(stored.serialized_tree())
            .map(|sql| bind_expression_text(&sql, over, ty, catalog, &sessions))
        {
            *stored = bound;
        }
    };
    let mut table = old.clone();
    for column in &mut table.columns {
        if let Some(default) = &mut column.default {
            bind(default, None, &column.ty);
        }
    }
    let predicates = table.indexes.iter_mut().filter_map(|index| index.predicate.as_mut());
    for condition in predicates.chain(table.checks.iter_mut().map(|check| &mut check.condition)) {
        bind(condition, Some(old), &Type::Bool);
    }
    table
}

/// Returns two sessions that differ in clock, time zone and search path order.
fn contrasting_sessions(table: &Table) -> [SessionInfo; 2] {
    let session = |path: [&str; 2], zone: &str, now_us| SessionInfo {
        search_path: path.map(str::to_owned).into(),
        statement_time_us: now_us,
        transaction_time_us: now_us,
        settings: [("timezone".to_owned(), zone.to_owned())].into(),
        ..SessionInfo::new(&table.owner, "")
    };
    [session(["public", &table.schema], "UTC", 0), session([&table.schema, "public"], "GMT-11", SECOND_SESSION_TIME_US)]
}

fn bind_expression_text(
    sql: &str,
    over: Option<&Table>,
    ty: &Type,
    catalog: &Catalog,
    [first, second]: &[SessionInfo; 2],
) -> Result<StoredExpr> {
    let (ast, source) = (parse_with_legacy_precedence(sql)?, Source::new(sql));
    let bind = |session: &SessionInfo, fold_literals: bool| {
        let runtime = Runtime::new(catalog, session, &[]);
        let mut binder = Binder::new(catalog, session, &runtime, &source, &[]);
        encode_stored_expr(&if fold_literals {
            binder.bind_stored_expr(&ast, over, ty)
        } else {
            binder.bind_stored_expr_unfolded(&ast, over, ty)
        }?)
    };
    match (bind(first, true), bind(second, true)) {
        (Ok(one), Ok(other)) if one == other => Ok(one),
        _ => bind(first, false),
    }
}

/// Parses as the old release did: stored rows satisfy the expression under that parser's operator precedence.
fn parse_with_legacy_precedence(sql: &str) -> Result<ast::Expr> {
    let parser = Parser::new(&PostgreSqlDialect {}).with_recursion_limit(PARSE_DEPTH_MAX).try_with_sql(sql);
    parser.and_then(|mut parser| parser.parse_expr()).map_err(|error| SqlError::corrupted(error.to_string()))
}
