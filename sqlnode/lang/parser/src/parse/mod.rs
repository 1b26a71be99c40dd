//! Parses SQL text into statements. It wraps `sqlparser`, adding error positions, nesting limits and statement
//! classification.
//!
//! `sqlparser` reports lines and columns, whereas PostgreSQL reports a 1-based *character* offset into the client's
//! text. [`Source`] converts between them, so binder errors can point into a text of several statements. The session
//! state machine never sees the syntax tree. It uses [`Statement::kind`] for transaction control, settings and roles,
//! and passes the rest to `rockpool_sql::prepare`.
//!
//! Nesting is limited in two ways. The parser limits nested parentheses itself. Long operator chains (`1+1+1+...`)
//! parse without recursion but make a deep tree to walk or drop, so they are counted on the tokens first. Both limits
//! report SQLSTATE 54001 instead of overflowing the stack.

mod access;
mod channel;
mod cursor;
mod custom;
mod database;
mod definition;
mod dialect;
mod errors;
mod escapes;
mod fingerprint;
mod kind;
mod partitions;
pub mod policy_text;
mod respell;
mod rewrite;
mod routine;
mod schema_elements;
mod session_forms;
mod size_estimate;
mod statistics;
mod system_time;
mod table_clauses;
mod trigger;
mod user_type;
pub mod view_text;

use std::ops::Range;
use std::sync::{Arc, OnceLock};

pub use access::{AccessStatement, Grant, PolicyAction, PolicyClauses, Targets, WrittenCondition};
pub use cursor::{DeclareCursor, FetchCursor, FetchDirection};
pub use custom::SyntaxTree;
pub use database::{DatabaseAction, DatabaseChange, DatabaseOption, DatabaseStatement};
pub use definition::{
    Alter, AlterAction, CreateView, IdentityChange, ObjectKind, Refresh, RelationOption, collate_and_using,
};
use dialect::RockpoolDialect;
pub use dialect::SequenceOption;
use errors::{syntax_error, syntax_error_near};
pub use kind::changes_rows;
pub use kind::{Discard, Isolation, RoleAction, RoleSetting, RoleStatement, SetValue, StatementKind};
pub use partitions::{KeyElement, PartitionBy, PartitionChange};
pub use respell::{DISTINCT_MARKER, LIKE_MARKER, ROWS_FROM_MARKER, UNTYPED_MARKER};
pub use rewrite::KEY_LOCK_MARKER;
pub use rewrite::Overriding;
pub use rewrite::clauses::{Cycle, Search, Traversal};
use rewrite::{ExtractedClauses, rewrite_tokens};
use rockpool_budget::{allow_steps, with_enough_stack, with_large_stack_if};
use rockpool_catalog::session::{Limits, MemoryBudget, MemoryReservation};
use rockpool_types::{Result, SqlError, SqlState};
pub use routine::{
    CreateRoutine, ParameterSyntax, RoutineChange, RoutineName, RoutineOption, RoutineStatement, TypeSyntax,
};
use sqlparser::ast;
use sqlparser::keywords::Keyword;
use sqlparser::parser::Parser;
use sqlparser::tokenizer::{Location, Token, TokenWithSpan, Tokenizer};
pub use statistics::StatisticsChange;
pub use table_clauses::{referenced_table_and_set_columns, type_of_typed_table};
pub use trigger::{CreateTrigger, TriggerAction, TriggerStatement};
pub use user_type::{AttributeChange, DomainChange, EnumChange, TypeAction, TypeStatement};

/// The recursion limit given to `sqlparser`, covering parentheses, subqueries and other nesting.
pub const PARSE_DEPTH_MAX: usize = 60;
/// Maximum nesting of brackets and CASE. It is below the parser's recursion limit, which the parser does not always
/// report as such.
const BRACKETS_DEPTH_MAX: usize = 48;
/// Maximum number of operators in one chain, such as the ANDs of one WHERE.
const OPERATOR_CHAIN_MAX: usize = 1_000;
/// Maximum number of operators in chains that are nested in each other, together.
const NESTED_CHAINS_MAX: usize = 1_500;
/// A longer chain, or more tokens, can give trees that are too deep to copy or drop on a thread's own stack.
const SHALLOW_CHAIN_MAX: usize = 24;
const SHALLOW_TOKENS_MAX: usize = 512;
const SHALLOW_TEXT_BYTES_MAX: usize = 1_024;
/// The steps that the parser may take. It needs about two for each token, unless it backtracks.
const STEPS_MIN: usize = 20_000;
const STEPS_PER_TOKEN: usize = 32;
/// The minimum memory charged for a parsed statement.
const STATEMENT_MEMORY_BYTES_MIN: usize = 6 << 10;
/// Number of characters between two entries of a [`Source`]'s offset index.
const OFFSET_INDEX_STRIDE: usize = 256;

/// The client's SQL text, indexed for converting positions. Every token of a long statement may need its position, so
/// line starts and byte offsets are precomputed.
#[derive(Clone, Debug)]
pub struct Source(Arc<IndexedText>, Arc<ExtractedClauses>);

#[derive(Debug)]
struct IndexedText {
    sql: String,
    /// The number of characters before each line.
    lines: Vec<usize>,
    /// The byte offset of every [`OFFSET_INDEX_STRIDE`]th character.
    marks: Vec<usize>,
    chars: usize,
}

impl Source {
    pub fn new(sql: &str) -> Self {
        let (mut lines, mut marks, mut chars) = (vec![0], vec![], 0usize);
        for (byte, c) in sql.char_indices() {
            if chars.is_multiple_of(OFFSET_INDEX_STRIDE) {
                marks.push(byte);
            }
            chars += 1;
            if c == '\n' {
                lines.push(chars);
            }
        }
        Source(Arc::new(IndexedText { sql: sql.to_owned(), lines, marks, chars }), Arc::default())
    }

    /// Splits the text into tokens, of which about `count` are expected.
    fn tokens(&self, count: usize) -> Result<Vec<TokenWithSpan>> {
        let (escaped, mut tokens) = (escapes::find_escaped(self.text())?, Vec::with_capacity(count));
        let masked = (!escaped.is_empty()).then(|| escapes::mask(self.text(), &escaped));
        // A continued string can hide tokens from an estimate of the original text.
        masked.as_deref().map(size_estimate::estimate_token_memory).transpose()?;
        Tokenizer::new(&RockpoolDialect, masked.as_deref().unwrap_or(self.text()))
            .tokenize_with_location_into_buf(&mut tokens)
            .map_err(|error| errors::token_error(&error, self))?;
        let mut masks = tokens.iter_mut().filter(|it| matches!(it.token, Token::EscapedStringLiteral(_)));
        for (range, token) in escaped {
            let mask = masks.find(|it| (self.byte_offset(it.span.start)..self.byte_offset(it.span.end)) == range);
            mask.ok_or_else(|| SqlError::new(SqlState::SYNTAX_ERROR, "syntax error before an escaped string"))?.token =
                token;
        }
        allow_steps(STEPS_MIN + STEPS_PER_TOKEN * tokens.len());
        Ok(tokens)
    }

    /// Converts a parser location to a 1-based character offset. Returns `None` for an unknown location.
    pub fn char_position(&self, location: Location) -> Option<usize> {
        let line = usize::try_from(location.line).ok()?.checked_sub(1)?;
        Some(match self.0.lines.get(line) {
            Some(before) => before + location.column as usize,
            None => self.0.chars + 1,
        })
    }

    pub fn text(&self) -> &str {
        &self.0.sql
    }

    /// Returns the clauses that were extracted from the text and are missing from the syntax tree.
    pub fn extracted_clauses(&self) -> &ExtractedClauses {
        &self.1
    }

    /// Returns the position just after the last character.
    fn end_position(&self) -> usize {
        self.0.chars + 1
    }

    pub fn byte_offset(&self, location: Location) -> usize {
        let end = self.0.sql.len();
        let Some(chars) = self.char_position(location).and_then(|position| position.checked_sub(1)) else { return end };
        let Some(mark) = self.0.marks.get(chars / OFFSET_INDEX_STRIDE) else { return end };
        self.0.sql[*mark..].char_indices().nth(chars % OFFSET_INDEX_STRIDE).map_or(end, |(at, _)| mark + at)
    }
}

/// One parsed SQL statement.
#[derive(Clone, Debug)]
pub struct Statement {
    source: Source,
    start: usize,
    end: usize,
    /// The syntax tree, shared with prepared statements because cloning a deep tree is costly.
    tree: Arc<SyntaxTree>,
    kind: StatementKind,
    /// Estimated memory of the statement and its plan.
    bytes: usize,
    has_long_chain: bool,
    shape: OnceLock<u64>,
    system_time: Option<String>,
    /// The statements that are nested in CREATE SCHEMA.
    pub elements: Vec<Statement>,
}

impl Statement {
    /// Returns the statement's own text, without the semicolon.
    pub fn text(&self) -> &str {
        self.source.0.sql[self.start..self.end].trim_end()
    }

    /// Returns the byte offset of [`text`](Self::text) in the client's SQL.
    pub fn offset(&self) -> usize {
        self.start
    }

    /// Returns the statement's kind, which is all that a session needs to know about it.
    pub fn kind(&self) -> &StatementKind {
        &self.kind
    }

    /// Returns the literal of the statement's `AS OF SYSTEM TIME` clause. The caller must then prepare and execute the
    /// statement on a [`Store`](rockpool_types::Store) of that time.
    pub fn system_time(&self) -> Option<&str> {
        self.system_time.as_deref()
    }

    /// Returns the command tag of a statement that must be the only one in its transaction.
    pub fn standalone_command(&self) -> Option<&'static str> {
        match self.tree() {
            SyntaxTree::Database(it) if !matches!(it.action, DatabaseAction::Alter(_)) => Some(it.tag),
            _ => None,
        }
    }

    /// Returns the setting that `ALTER DATABASE ... SET` stores, which the caller must validate.
    pub fn database_setting(&self) -> Option<(&str, &SetValue)> {
        let SyntaxTree::Database(statement) = self.tree() else { return None };
        match &statement.action {
            DatabaseAction::Alter(DatabaseChange::Set(name, value @ SetValue::Values(_))) => Some((name, value)),
            _ => None,
        }
    }

    /// Returns the statement's fingerprint, shared by statements that differ only in literal values. It is computed
    /// once.
    pub fn fingerprint(&self) -> u64 {
        *self.shape.get_or_init(|| fingerprint::fingerprint_hash(self.text(), &self.kind))
    }

    /// Returns the normalized text: without literal values or comments, and of bounded length.
    pub fn normalized_text(&self) -> String {
        fingerprint::text(self.text(), &self.kind)
    }

    /// Returns the estimated memory of the statement and of a plan proportional to its length.
    pub fn estimated_memory_bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the length of the client's whole text, which this statement keeps alive even if it is a small part of
    /// it.
    pub fn source_bytes(&self) -> usize {
        self.source.text().len()
    }

    /// Returns true if the statement must be planned on the large stack.
    #[doc(hidden)]
    pub fn may_be_deep(&self) -> bool {
        self.has_long_chain || self.end - self.start > SHALLOW_TEXT_BYTES_MAX
    }

    pub fn tree(&self) -> &SyntaxTree {
        &self.tree
    }

    /// Returns the syntax tree of a statement that is known to be a query, such as a view's.
    pub fn as_query(&self) -> Result<&ast::Query> {
        match self.tree() {
            SyntaxTree::Sql(ast::Statement::Query(query)) => Ok(query),
            _ => Err(SqlError::unsupported("SELECT INTO in a view")),
        }
    }

    pub fn source(&self) -> &Source {
        &self.source
    }
}

/// Parses any number of SQL statements separated by semicolons.
pub fn parse(sql: &str) -> Result<Vec<Statement>> {
    parse_with_budget(sql, &MemoryBudget::default()).map(|(statements, _)| statements)
}

/// Like [`parse`], but charges the statements' memory to a budget, and fails if it is exhausted.
pub fn parse_with_budget(sql: &str, memory: &MemoryBudget) -> Result<(Vec<Statement>, MemoryReservation)> {
    parse_with_limits(sql, &Limits { memory: memory.clone(), ..Limits::default() })
}

/// Like [`parse_with_budget`], and can be cancelled.
#[doc(hidden)]
pub fn parse_with_limits(sql: &str, limits: &Limits) -> Result<(Vec<Statement>, MemoryReservation)> {
    limits.enforce(0, || {
        let (parsed, usage) = rockpool_budget::measure(|| parse_and_reserve(sql, &limits.memory));
        let (mut statements, mut held) = parsed?;
        // This is what the estimate has missed, such as copied operands.
        held.resize(held.bytes() + usage.heap_bytes)?;
        statements.iter_mut().for_each(|statement| statement.bytes += usage.heap_bytes);
        Ok((statements, held))
    })
}

fn parse_and_reserve(sql: &str, memory: &MemoryBudget) -> Result<(Vec<Statement>, MemoryReservation)> {
    let (count, bytes_of_tokens) = size_estimate::estimate_token_memory(sql)?;
    let mut held = memory.hold(bytes_of_tokens)?;
    let source = Source::new(sql);
    let tokens = source.tokens(count)?;
    let has_long_chain = check_operator_chain_depth(&tokens, &source)? > SHALLOW_CHAIN_MAX;
    let bytes = size_estimate::estimate_tree_memory(sql, &tokens)?;
    held.resize(bytes_of_tokens + bytes)?;
    let mut tokens = Some(tokens);
    let attempt = || parse_tokens(tokens.take().map_or_else(|| source.tokens(count), Ok)?, source.clone());
    let mut statements =
        with_large_stack_if(has_long_chain || count > SHALLOW_TOKENS_MAX, || with_enough_stack(attempt))?;
    for statement in &mut statements {
        // Split the total estimate among the statements by text length.
        statement.bytes = bytes / sql.len().max(1) * (statement.end - statement.start) + STATEMENT_MEMORY_BYTES_MIN;
        statement.has_long_chain = has_long_chain;
    }
    held.resize(bytes)?;
    Ok((statements, held))
}

fn parse_tokens(tokens: Vec<TokenWithSpan>, mut source: Source) -> Result<Vec<Statement>> {
    let (mut tokens, extracted) = rewrite_tokens(tokens, &source)?;
    source.1 = Arc::new(extracted);
    let system_times = system_time::extract_system_times(&mut tokens, |location| source.char_position(location))?;
    let users = users_as_roles(&mut tokens);
    let mut statements = Vec::new();
    let parser = Parser::new(&RockpoolDialect).with_recursion_limit(PARSE_DEPTH_MAX);
    parse_statements(parser.with_tokens_with_locations(tokens), &users, &source, &mut statements)?;
    schema_elements::nest_elements(&mut statements);
    system_times.into_iter().try_for_each(|clause| attach_system_time(clause, &mut statements, &source))?;
    Ok(statements)
}

fn attach_system_time(
    clause: system_time::SystemTimeClause,
    statements: &mut [Statement],
    source: &Source,
) -> Result<()> {
    let offset = source.byte_offset(clause.location);
    let at = statements.partition_point(|statement| statement.end <= offset);
    let takes_clause = |kind: &StatementKind| match kind {
        StatementKind::Query { locks } => !locks,
        StatementKind::SetTransaction { session, .. } => !session,
        StatementKind::Copy(copy) => !copy.is_from_client(),
        StatementKind::Begin { .. } | StatementKind::Declare(_) | StatementKind::Explain => true,
        _ => false,
    };
    match statements.get_mut(at) {
        Some(statement) if statement.start <= offset && takes_clause(&statement.kind) => {
            statement.system_time = Some(clause.value);
            Ok(())
        }
        _ => Err(system_time::misplaced_error().at(source.char_position(clause.location))),
    }
}

/// Parses the next statement, which starts at `position`.
fn parse_statement(
    parser: &mut Parser<'_>,
    position: Option<usize>,
    source: &Source,
) -> Result<(SyntaxTree, StatementKind)> {
    let syntax = |error| syntax_error(error, source);
    if let Some(copy) = crate::copy::parse_copy(parser).map_err(syntax)? {
        return Ok((SyntaxTree::Kind, StatementKind::Copy(Box::new(copy.map_err(|error| error.at(position))?))));
    }
    if let Some(own) = custom::parse_custom_statement(parser).map_err(syntax)? {
        return Ok(own);
    }
    let ast = custom::rewrite_select_into(parser.parse_statement().map_err(syntax)?);
    let kind = kind::classify_statement(&ast, source).map_err(|error| error.at(position))?;
    Ok((SyntaxTree::Sql(ast), kind))
}

fn parse_statements(
    mut parser: Parser<'_>,
    users: &[Location],
    source: &Source,
    statements: &mut Vec<Statement>,
) -> Result<()> {
    loop {
        rockpool_budget::checkpoint();
        while parser.consume_token(&Token::SemiColon) {}
        let first = parser.peek_token();
        if first.token == Token::EOF {
            return Ok(());
        }
        let (tree, mut kind) = parse_statement(&mut parser, source.char_position(first.span.start), source)?;
        let next = parser.peek_token();
        let end = match next.token {
            Token::SemiColon => source.byte_offset(next.span.start),
            Token::EOF => source.0.sql.len(),
            _ => return Err(syntax_error_near(&next, source)),
        };
        if let StatementKind::Role(role) = &mut kind
            && users.binary_search(&first.span.start).is_ok()
        {
            // CREATE USER differs from CREATE ROLE only in defaulting to LOGIN.
            role.login = role.login.or(Some(true));
        }
        if let StatementKind::Begin { deferrable, .. } | StatementKind::SetTransaction { deferrable, .. } = &mut kind {
            *deferrable = source.extracted_clauses().deferrable.get(&first.span.start).copied();
        }
        statements.push(Statement {
            start: source.byte_offset(first.span.start),
            end,
            source: source.clone(),
            tree: Arc::new(tree),
            kind,
            bytes: 0,
            has_long_chain: false,
            shape: OnceLock::new(),
            system_time: None,
            elements: vec![],
        });
    }
}

/// Rewrites statements about users and groups as statements about roles, which `sqlparser` supports better.
/// Returns the locations of the CREATE USER statements.
fn users_as_roles(tokens: &mut [TokenWithSpan]) -> Vec<Location> {
    let mut created = Vec::new();
    let words: Vec<usize> = (0..tokens.len()).filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_))).collect();
    for (number, pair) in words.windows(2).enumerate() {
        let begins = number == 0 || tokens[words[number - 1]].token == Token::SemiColon;
        let keyword = |at: usize| match &tokens[at].token {
            Token::Word(word) => word.keyword,
            _ => Keyword::NoKeyword,
        };
        let (first, second) = (keyword(pair[0]), keyword(pair[1]));
        if begins && matches!(first, Keyword::CREATE | Keyword::DROP) && second == Keyword::GROUP {
            tokens[pair[1]].token = Token::make_keyword("ROLE");
        }
        if begins && matches!(first, Keyword::CREATE | Keyword::ALTER) && second == Keyword::USER {
            if first == Keyword::CREATE {
                created.push(tokens[pair[0]].span.start);
            }
            tokens[pair[1]].token = Token::make_keyword("ROLE");
        }
    }
    created
}

/// Parses a text that holds one statement.
pub fn parse_one(sql: &str) -> Result<Statement> {
    parse(sql)?.pop().ok_or_else(|| SqlError::internal("a statement is missing"))
}

/// Splits a text into its tokens as written, without whitespace and comments, each with its range of bytes.
pub fn tokenize(sql: &str) -> Result<Vec<(Token, Range<usize>)>> {
    let source = Source::new(sql);
    let mut tokens = source.tokens(0)?;
    tokens.dedup_by(|token, before| routine::join_operator(before, token));
    let place = |it: TokenWithSpan| (it.token, source.byte_offset(it.span.start)..source.byte_offset(it.span.end));
    Ok(tokens.into_iter().filter(|token| !matches!(token.token, Token::Whitespace(_))).map(place).collect())
}

/// Parses the type of a PL/pgSQL variable.
pub fn parse_type_name(sql: &str) -> Result<TypeSyntax> {
    let source = Source::new(sql);
    let tokens = source.tokens(0)?;
    check_operator_chain_depth(&tokens, &source)?;
    let (tokens, _) = rewrite_tokens(tokens, &source)?;
    let mut parser =
        Parser::new(&RockpoolDialect).with_recursion_limit(PARSE_DEPTH_MAX).with_tokens_with_locations(tokens);
    routine::parse_type(&mut parser)
        .and_then(|ty| parser.expect_token(&Token::EOF).map(|_| ty))
        .map_err(|error| syntax_error(error, &source))
}

/// Parses a standalone expression, such as a deparsed default or check.
pub fn parse_expression(sql: &str) -> Result<ast::Expr> {
    let source = Source::new(sql);
    let tokens = source.tokens(0)?;
    let (tokens, _) = rewrite_tokens(tokens, &source)?;
    let parser = Parser::new(&RockpoolDialect).with_recursion_limit(PARSE_DEPTH_MAX);
    parser.with_tokens_with_locations(tokens).parse_expr().map_err(|error| syntax_error(error, &source))
}

/// Rejects operator chains that would make the syntax tree too deep to walk. Operators are counted per list item, and
/// set operations across lists. Returns the greatest depth.
fn check_operator_chain_depth(tokens: &[TokenWithSpan], source: &Source) -> Result<usize> {
    let mut counts = vec![ChainCounts::default()];
    let mut bracket_before = false;
    let (mut cases, mut deepest) = (0usize, 0);
    for token in tokens.iter().filter(|token| !matches!(token.token, Token::Whitespace(_))) {
        if let Token::Word(word) = &token.token {
            match word.keyword {
                Keyword::CASE => cases += 1,
                Keyword::END => cases = cases.saturating_sub(1),
                _ => {}
            }
        }
        if counts.len() + cases > BRACKETS_DEPTH_MAX + 1 {
            return Err(too_deep_error(token, source));
        }
        let behind_bracket = std::mem::replace(&mut bracket_before, token.token == Token::RBracket);
        let outermost = counts.len() == 1;
        let chain = counts.last_mut().expect("the outermost level is never popped");
        match &token.token {
            Token::LParen => counts.push(ChainCounts::default()),
            // Count consecutive subscripts or array dimensions.
            Token::LBracket => {
                chain.subscripts = if behind_bracket { chain.subscripts + 1 } else { 1 };
                if chain.subscripts > BRACKETS_DEPTH_MAX {
                    return Err(too_deep_error(token, source));
                }
                counts.push(ChainCounts::default());
            }
            Token::RParen | Token::RBracket if !outermost => {
                let inner = counts.pop().map_or(0, |inner| inner.deepest_item.max(inner.depth()));
                let chain = counts.last_mut().expect("the outermost level is never popped");
                chain.nested = chain.nested.max(inner);
                chain.check_within_limit(token, source)?;
            }
            Token::Comma => {
                chain.deepest_item = chain.deepest_item.max(chain.depth());
                (chain.operators, chain.words, chain.nested) = (0, 0, 0);
            }
            Token::SemiColon => *chain = ChainCounts::default(),
            Token::Number(..) | Token::SingleQuotedString(_) | Token::Period => {}
            Token::Placeholder(_) | Token::RParen | Token::RBracket | Token::EOF => {}
            Token::Word(word) if may_be_operator(word) => {
                chain.words += 1;
                chain.check_within_limit(token, source)?;
            }
            Token::Word(word) if !is_operator_word(word.keyword) => {}
            Token::Word(word)
                if matches!(word.keyword, Keyword::UNION | Keyword::EXCEPT | Keyword::INTERSECT | Keyword::MINUS) =>
            {
                chain.queries += 1;
                // MINUS can also be a column in the middle of a chain.
                if word.keyword != Keyword::MINUS {
                    (chain.operators, chain.words) = (0, 0);
                }
                chain.check_within_limit(token, source)?;
            }
            _ => {
                chain.operators += 1;
                chain.check_within_limit(token, source)?;
            }
        }
        deepest = deepest.max(counts.last().map_or(0, ChainCounts::depth));
    }
    Ok(deepest)
}

fn too_deep_error(token: &TokenWithSpan, source: &Source) -> SqlError {
    let hint = format!("At most {BRACKETS_DEPTH_MAX} levels of brackets and CASE are allowed.");
    SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "statement is nested too deeply")
        .at(source.char_position(token.span.start))
        .with_hint(hint)
}

/// Counts of chained operators, set operations and subscripts at one level of brackets.
#[derive(Default)]
struct ChainCounts {
    operators: usize,
    /// The words that may be operators.
    words: usize,
    queries: usize,
    subscripts: usize,
    /// The greatest depth of the brackets in the current list item.
    nested: usize,
    /// The greatest depth of the earlier list items.
    deepest_item: usize,
}

impl ChainCounts {
    /// Bounds the current item's depth in the syntax tree, up to a small factor.
    fn depth(&self) -> usize {
        self.operators.max(self.words).max(self.queries) + self.nested
    }

    fn check_within_limit(&self, token: &TokenWithSpan, source: &Source) -> Result<()> {
        if self.operators.max(self.queries) <= OPERATOR_CHAIN_MAX && self.depth() <= NESTED_CHAINS_MAX {
            return Ok(());
        }
        let hint = format!("At most {OPERATOR_CHAIN_MAX} operators in a row; use IN (...) or = ANY(...).");
        Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "expression has too many operators")
            .at(source.char_position(token.span.start))
            .with_hint(hint))
    }
}

fn is_operator_word(keyword: Keyword) -> bool {
    use Keyword as K;
    matches!(
        keyword,
        K::AND
            | K::OR
            | K::NOT
            | K::IS
            | K::LIKE
            | K::ILIKE
            | K::UNION
            | K::EXCEPT
            | K::INTERSECT
            | K::BETWEEN
            | K::COLLATE
            | K::AT
            | K::JOIN
            | K::CASE
            | K::SIMILAR
            | K::IN
            | K::MINUS
    )
}

/// Returns true for a word that `sqlparser` chains like an operator, but that may also be a column's name.
fn may_be_operator(word: &sqlparser::tokenizer::Word) -> bool {
    use Keyword as K;
    matches!(word.keyword, K::NOTNULL | K::OPERATOR | K::OVERLAPS | K::MEMBER | K::XOR | K::DIV | K::GLOB)
        || matches!(word.keyword, K::REGEXP | K::RLIKE | K::PIVOT | K::UNPIVOT)
        || word.value.eq_ignore_ascii_case("isnull")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn several_statements_keep_their_text() {
        let statements = parse("select 1; ; insert into t values ('é') ;").unwrap();
        let texts: Vec<&str> = statements.iter().map(Statement::text).collect();
        assert_eq!(texts, ["select 1", "insert into t values ('é')"]);
        assert!(parse(" ; -- nothing\n").unwrap().is_empty());
        let statements = parse("vacuum (analyze, verbose) t, u; analyze t (a); vacuum analyze t; vacuum full").unwrap();
        let texts: Vec<&str> = statements.iter().map(Statement::text).collect();
        assert_eq!(texts, ["vacuum (analyze, verbose) t, u", "analyze t (a)", "vacuum analyze t", "vacuum full"]);
        assert_eq!(*statements[1].kind(), StatementKind::Upkeep("ANALYZE"));
        assert_eq!(*statements[2].kind(), StatementKind::Upkeep("VACUUM"));
        let statements = parse("copy t from stdin; select 1; copy t to stdout").unwrap();
        let texts: Vec<&str> = statements.iter().map(Statement::text).collect();
        assert_eq!(texts, ["copy t from stdin", "select 1", "copy t to stdout"]);
    }

    #[test]
    fn create_user_is_create_role_with_login() {
        let role = |sql: &str| match parse(sql).unwrap()[0].kind() {
            StatementKind::Role(role) => (role.names.clone(), role.login, role.password.clone()),
            other => panic!("{other:?}"),
        };
        let ann = || vec!["ann".to_string()];
        let password = || Some(Some("x".to_string()));
        assert_eq!(role("create user ann password 'x'"), (ann(), Some(true), password()));
        assert_eq!(role("create user ann with nologin"), (ann(), Some(false), None));
        assert_eq!(role("create role ann password 'x'"), (ann(), None, password()));
        assert_eq!(
            role("select 1; alter user ann with password 'x'".split_once(';').unwrap().1),
            (ann(), None, password())
        );
        let statements = parse("create table user_ (a int); create user ann; create role bob").unwrap();
        let login = |at: usize| match statements[at].kind() {
            StatementKind::Role(role) => role.login,
            other => panic!("{other:?}"),
        };
        assert_eq!((login(1), login(2)), (Some(true), None));
    }

    #[test]
    fn error_positions_count_characters_not_bytes() {
        let error = parse("select 'äöü',\n 'é' frm frm t").unwrap_err();
        assert_eq!((error.state, error.position), (SqlState::SYNTAX_ERROR, Some(24)));
        let error = parse("select 1 +").unwrap_err();
        assert_eq!(error.state, SqlState::SYNTAX_ERROR, "{}", error.message);
    }

    #[test]
    fn positions_are_correct_in_long_sql_texts() {
        let row = "('é', 'long enough to pass some marks on the way, and with an ü')";
        let sql = format!("insert into t values {};\nselect 'ö' from t; select 1", vec![row; 300].join(",\n"));
        let statements = parse(&sql).unwrap();
        let texts: Vec<&str> = statements[1..].iter().map(Statement::text).collect();
        assert_eq!(texts, ["select 'ö' from t", "select 1"]);
        assert_eq!(statements[2].offset(), sql.len() - "select 1".len());
        let error = parse(&format!("{sql} +")).unwrap_err();
        assert_eq!(error.position, Some(sql.chars().count() + 3));
        let source = Source::new(&sql);
        let last = Location { line: 301, column: 1 };
        assert_eq!(source.byte_offset(last), sql.find("select").unwrap());
        assert_eq!(source.byte_offset(Location { line: 999, column: 1 }), sql.len());
        assert_eq!(source.char_position(Location { line: 0, column: 0 }), None);
    }

    #[test]
    fn rejects_deep_nesting_without_stack_overflow() {
        let run = || {
            for depth in [100, 1_000, 100_000] {
                let nested = format!("select {}1{}", "(".repeat(depth), ")".repeat(depth));
                assert_eq!(parse(&nested).unwrap_err().state, SqlState::STATEMENT_TOO_COMPLEX);
                let subqueries = format!("select {}1{}", "(select ".repeat(depth), ")".repeat(depth));
                assert_eq!(parse(&subqueries).unwrap_err().state, SqlState::STATEMENT_TOO_COMPLEX);
            }
            for unit in ["+1", " and true", "::int", " union select 1", " union select 1, 2", "- -1", " is null", "[1]"]
            {
                let chain = format!("select 1{}", unit.repeat(50_000));
                assert_eq!(parse(&chain).unwrap_err().state, SqlState::STATEMENT_TOO_COMPLEX, "{unit}");
            }
            let dimensions = format!("select null::int{}", "[]".repeat(50_000));
            assert_eq!(parse(&dimensions).unwrap_err().state, SqlState::STATEMENT_TOO_COMPLEX);
            let nots = format!("select {} true", "not ".repeat(50_000));
            assert_eq!(parse(&nots).unwrap_err().state, SqlState::STATEMENT_TOO_COMPLEX);
        };
        std::thread::Builder::new().stack_size(2 << 20).spawn(run).unwrap().join().unwrap();
    }
}
