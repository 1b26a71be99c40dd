//! The text of a policy's condition that uses other objects.

use rockpool_catalog::{Catalog, Table, View};
use rockpool_types::{CatalogLookup, Result, SqlError, quote_identifier};
use sqlparser::tokenizer::Token;

use super::tokenize;
use super::view_text::{is_keyword, render_view};

/// Returns the part of the stored query that precedes the condition.
pub fn query_head(table: &[String]) -> String {
    format!("SELECT 1 FROM {} WHERE ", table.iter().map(|part| quote_identifier(part)).collect::<Vec<_>>().join("."))
}

/// Renders a condition so that it means the same under today's names.
pub fn render_condition(catalog: &Catalog, table: &Table, view: &View, lookup: &dyn CatalogLookup) -> Result<String> {
    const HEAD: &str = "SELECT 1 WHERE ";
    let damaged = || SqlError::corrupted(format!("a policy of table \"{}\" is damaged", table.name));
    let own = view.sources.first().ok_or_else(damaged)?;
    let written = view.query.strip_prefix(&query_head(&own.written)).ok_or_else(damaged)?;
    let alone = View { query: format!("{HEAD}{written}"), ..view.clone() };
    let rendered = render_view(catalog, &Table { columns: vec![], ..table.clone() }, &alone, lookup)?;
    let condition = rendered.trim_start().strip_prefix(HEAD).and_then(|it| it.strip_suffix(';')).ok_or_else(damaged)?;
    let condition = without_outer_parentheses(condition)?;
    let used = || {
        own.columns
            .iter()
            .filter(|(at, _)| own.used.contains(at))
            .filter_map(|(at, old)| Some((&table.columns.get(*at)?.name, old)))
    };
    let old_name = own.written.last().ok_or_else(damaged)?;
    if *old_name == table.name && used().all(|(name, old)| name == old) {
        return Ok(format!("({condition})"));
    }
    // A subquery gives the row the names that the text uses.
    let row = used().map(|(name, old)| format!("{} AS {}", quote_identifier(name), quote_identifier(old)));
    let (row, alias) = (row.collect::<Vec<_>>().join(", "), quote_identifier(old_name));
    Ok(format!("(EXISTS (SELECT 1 FROM (SELECT {row}) {alias} WHERE ({condition})))"))
}

/// Removes the parentheses around a condition, of which each dump adds a pair. Those of a subquery stay.
fn without_outer_parentheses(text: &str) -> Result<&str> {
    let tokens = tokenize(text)?;
    let mut rest = tokens.as_slice();
    while let [(Token::LParen, _), inner @ .., (Token::RParen, _)] = rest {
        let depth = |depth: usize, (token, _): &(Token, _)| match token {
            Token::LParen => Some(depth + 1),
            Token::RParen => depth.checked_sub(1),
            _ if depth == 0 && is_keyword(token, &["SELECT", "VALUES", "UNION", "EXCEPT", "INTERSECT"]) => None,
            _ => Some(depth),
        };
        if inner.iter().try_fold(0, depth).is_none() {
            break;
        }
        rest = inner;
    }
    Ok(rest.first().zip(rest.last()).map_or(text, |((_, first), (_, last))| &text[first.start..last.end]))
}
