//! Extracts ONLY, PARTITION BY of a table, the target of ON CONFLICT, the count of FETCH FIRST, and SEARCH and CYCLE.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rockpool_types::Result;
use sqlparser::ast::{self, Ident};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Location, Token, TokenWithSpan};

use super::{ExtractedClauses, Rewriter};
use crate::parse::definition::take_words;
use crate::parse::partitions::{KeyElement, PartitionBy, parse_key_elements};
use crate::parse::respell::{is_word, starts_with};

/// The number of tokens within which SEARCH and CYCLE must end.
const TRAVERSAL_TOKENS_MAX: usize = 256;

#[derive(Debug, Default)]
pub(super) struct TableClauses {
    /// The locations of the names that follow ONLY.
    only: BTreeSet<Location>,
    /// Keyed by the location of the table's name.
    partition_keys: BTreeMap<Location, PartitionBy>,
    /// Keyed by the location of the first element.
    conflict_targets: BTreeMap<Location, Vec<KeyElement>>,
    /// Keyed by the location of the parenthesis that closes the WITH query.
    traversals: BTreeMap<Location, Arc<Traversal>>,
    /// Keyed by the location of their first token.
    fetch_counts: BTreeMap<Location, ast::Expr>,
}

/// The SEARCH and CYCLE clauses of a recursive query.
#[derive(Debug)]
pub struct Traversal {
    pub search: Option<Search>,
    pub cycle: Option<Cycle>,
}

#[derive(Debug)]
pub struct Search {
    pub depth_first: bool,
    pub by: Vec<Ident>,
    pub sequence: Ident,
}

#[derive(Debug)]
pub struct Cycle {
    pub by: Vec<Ident>,
    pub mark: Ident,
    /// The mark of a row that closes a cycle, and that of other rows.
    pub values: [ast::Expr; 2],
    pub path: Ident,
}

impl TableClauses {
    /// Notes where ONLY stands, before it is removed from the tokens.
    pub(super) fn new(tokens: &[TokenWithSpan]) -> Self {
        let after_only = (1..tokens.len()).filter(|at| is_word(tokens.get(at - 1), "ONLY"));
        let names = after_only.filter_map(|at| tokens.get(at + usize::from(tokens[at].token == Token::LParen)));
        TableClauses { only: names.map(|name| name.span.start).collect(), ..Self::default() }
    }
}

fn name_location(name: &ast::ObjectName) -> Option<Location> {
    Some(name.0.first()?.as_ident()?.span.start)
}

impl ExtractedClauses {
    pub fn follows_only(&self, table: &ast::ObjectName) -> bool {
        name_location(table).is_some_and(|at| self.tables.only.contains(&at))
    }

    pub fn partition_by(&self, table: &ast::ObjectName) -> Option<&PartitionBy> {
        self.tables.partition_keys.get(&name_location(table)?)
    }

    /// Returns the elements of the ON CONFLICT target that a placeholder stands for.
    pub fn conflict_target(&self, placeholder: &Ident) -> Option<&[KeyElement]> {
        self.tables.conflict_targets.get(&placeholder.span.start).map(Vec::as_slice)
    }

    /// Returns the count of FETCH FIRST, for which the syntax tree may only have a placeholder.
    pub fn fetch_count<'e>(&'e self, count: &'e ast::Expr) -> &'e ast::Expr {
        match count {
            ast::Expr::Value(value) => self.tables.fetch_counts.get(&value.span.start).unwrap_or(count),
            _ => count,
        }
    }

    pub fn traversal(&self, cte: &ast::Cte) -> Option<Arc<Traversal>> {
        self.tables.traversals.get(&cte.closing_paren_token.0.span.start).cloned()
    }
}

impl Rewriter<'_> {
    /// Extracts `PARTITION BY strategy (key)` from CREATE TABLE.
    pub(super) fn extract_partition_by(&mut self, at: usize) -> Result<Option<usize>> {
        let is_clause = self.keyword_at(at + 1) == Keyword::BY && self.is_token_at(at + 3, &Token::LParen);
        let Some(close) = is_clause.then(|| self.closing_bracket(at + 3)).flatten() else { return Ok(None) };
        let Some(name) = self.created_table.take() else { return Ok(None) };
        let name = name + starts_with(&self.tokens[name..], "IF NOT EXISTS").unwrap_or(0);
        let clause = self.parse_token_range(at + 2..close + 1, |parser| {
            Ok(PartitionBy { strategy: parser.parse_identifier()?, key: parse_key_elements(parser)? })
        })?;
        self.extracted.tables.partition_keys.insert(self.token_location(name), clause);
        Ok(Some(close + 1))
    }

    /// Extracts a count of FETCH FIRST that is signed or in parentheses.
    pub(super) fn extract_fetch_count(&mut self, at: usize) -> Result<Option<usize>> {
        let last = match (self.keyword_at(at + 1), self.tokens.get(at + 2).map(|it| &it.token)) {
            (Keyword::FIRST | Keyword::NEXT, Some(Token::LParen)) => self.closing_bracket(at + 2),
            (Keyword::FIRST | Keyword::NEXT, Some(Token::Plus | Token::Minus)) => Some(at + 3),
            _ => None,
        };
        let Some(last) = last.filter(|last| *last < self.tokens.len()) else { return Ok(None) };
        let count = self.parse_token_range(at + 2..last + 1, |parser| parser.parse_expr())?;
        self.extracted.tables.fetch_counts.insert(self.token_location(at + 2), count);
        self.copy_tokens(at..at + 2);
        self.emit_token(Token::Number("0".to_owned(), false), at + 2);
        Ok(Some(last + 1))
    }

    /// Emits `CONFLICT (...)`. A target with more than column names becomes one placeholder.
    pub(super) fn extract_conflict_target(&mut self, at: usize, close: usize) -> Result<()> {
        if (at + 3..close).step_by(2).all(|between| self.is_token_at(between, &Token::Comma)) {
            self.copy_tokens(at..close + 1);
            return Ok(());
        }
        let elements = self.parse_token_range(at + 1..close + 1, parse_key_elements)?;
        self.extracted.tables.conflict_targets.insert(self.token_location(at + 2), elements);
        self.copy_tokens(at..at + 2);
        self.emit_token(Token::make_word("\0target", Some('"')), at + 2);
        self.copy_tokens(close..close + 1);
        Ok(())
    }

    /// Returns true if SEARCH or CYCLE starts here. After a parenthesis either word could also be an alias.
    pub(super) fn starts_traversal(&self, at: usize) -> bool {
        if at == 0 || !self.is_token_at(at - 1, &Token::RParen) {
            return false;
        }
        let after_list = || (at + 2..).step_by(2).find(|next| !self.is_token_at(*next, &Token::Comma));
        ["SEARCH DEPTH FIRST", "SEARCH BREADTH FIRST"]
            .iter()
            .any(|words| starts_with(&self.tokens[at..], words).is_some())
            || (self.is_word_named(at, "cycle")
                && self.is_word(at + 1)
                && after_list().is_some_and(|next| self.keyword_at(next) == Keyword::SET))
    }

    pub(super) fn extract_traversal(&mut self, at: usize) -> Result<usize> {
        let (traversal, length) =
            self.parse_token_range(at..self.tokens.len().min(at + TRAVERSAL_TOKENS_MAX), |parser| {
                let search = take_words(parser, "SEARCH").then(|| parse_search(parser)).transpose()?;
                let cycle = take_words(parser, "CYCLE").then(|| parse_cycle(parser)).transpose()?;
                Ok((Traversal { search, cycle }, parser.index()))
            })?;
        self.extracted.tables.traversals.insert(self.token_location(at - 1), Arc::new(traversal));
        Ok(at + length)
    }
}

/// Parses `column, ... SET name`.
fn parse_columns_and_name(parser: &mut Parser<'_>) -> Result<(Vec<Ident>, Ident), ParserError> {
    let columns = parser.parse_comma_separated(Parser::parse_identifier)?;
    parser.expect_keyword(Keyword::SET)?;
    Ok((columns, parser.parse_identifier()?))
}

fn parse_search(parser: &mut Parser<'_>) -> Result<Search, ParserError> {
    let depth_first = is_word(Some(&parser.next_token()), "DEPTH");
    parser.expect_keywords(&[Keyword::FIRST, Keyword::BY])?;
    parse_columns_and_name(parser).map(|(by, sequence)| Search { depth_first, by, sequence })
}

fn parse_cycle(parser: &mut Parser<'_>) -> Result<Cycle, ParserError> {
    let (by, mark) = parse_columns_and_name(parser)?;
    let mut values = [true, false].map(|truth| ast::Expr::value(ast::Value::Boolean(truth)));
    if parser.parse_keyword(Keyword::TO) {
        values[0] = parse_constant(parser)?;
        parser.expect_keyword(Keyword::DEFAULT)?;
        values[1] = parse_constant(parser)?;
    }
    parser.expect_keyword(Keyword::USING)?;
    Ok(Cycle { by, mark, values, path: parser.parse_identifier()? })
}

fn parse_constant(parser: &mut Parser<'_>) -> Result<ast::Expr, ParserError> {
    let first = parser.peek_token();
    match parser.parse_prefix()? {
        constant @ (ast::Expr::Value(_) | ast::Expr::TypedString(_)) => Ok(constant),
        _ => parser.expected("a constant", first),
    }
}
