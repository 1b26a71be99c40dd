//! Parses statements that `sqlparser` does not support, and recognizes statements that are rejected or ignored.

use sqlparser::ast;
use sqlparser::ast::helpers::stmt_create_table::CreateTableBuilder;
use sqlparser::keywords::Keyword;
use sqlparser::parser::{IsOptional, Parser, ParserError};
use sqlparser::tokenizer::Token;

use super::cursor;
use super::definition::{Alter, CreateView, Refresh, parse_alter, parse_create_view, parse_refresh};
use super::dialect::peek_word_uppercase;
use super::kind::{StatementKind, changes_rows};

/// A statement's syntax tree.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "one for each statement, nearly all of the large kind")]
pub enum SyntaxTree {
    /// A statement parsed by `sqlparser`.
    Sql(ast::Statement),
    Access(super::AccessStatement),
    Alter(Alter),
    Database(super::database::DatabaseStatement),
    Type(super::user_type::TypeStatement),
    CreateView(CreateView),
    Refresh(Refresh),
    Channel(rockpool_catalog::session::ChannelCommand),
    Routine(super::RoutineStatement),
    Trigger(super::TriggerStatement),
    /// The PL/pgSQL code of `DO`.
    Do(String),
    /// `COMMENT ON CONSTRAINT name ON table IS ...`
    CommentOnConstraint {
        name: ast::Ident,
        table: ast::ObjectName,
        comment: Option<String>,
    },
    /// `VACUUM` or `ANALYZE`, with the named tables and columns.
    Upkeep(Vec<(ast::ObjectName, Vec<ast::Ident>)>),
    /// A statement that its `StatementKind` describes completely.
    Kind,
}

/// DROP command tags for the unsupported kinds of object.
const UNSUPPORTED_OBJECT_TAGS: &[&str] = &[
    "DROP ACCESS METHOD",
    "DROP CONVERSION",
    "DROP EVENT TRIGGER",
    "DROP EXTENSION",
    "DROP FOREIGN DATA WRAPPER",
    "DROP FOREIGN TABLE",
    "DROP LANGUAGE",
    "DROP OPERATOR CLASS",
    "DROP OPERATOR FAMILY",
    "DROP PUBLICATION",
    "DROP RULE",
    "DROP SERVER",
    "DROP SUBSCRIPTION",
    "DROP TABLESPACE",
    "DROP TEXT SEARCH",
    "DROP TRANSFORM",
    "DROP USER MAPPING",
];

/// Leading keywords of other unsupported statements.
const UNSUPPORTED_STATEMENTS: &[&str] = &[
    "ALTER LARGE OBJECT",
    "ALTER SYSTEM",
    "COMMIT PREPARED",
    "IMPORT FOREIGN SCHEMA",
    "LOAD",
    "PREPARE TRANSACTION",
    "ROLLBACK PREPARED",
];

/// Storage maintenance statements, which are accepted as no-ops.
const NO_OP_STATEMENTS: [&str; 3] = ["CHECKPOINT", "CLUSTER", "REINDEX"];

/// Modifiers that may appear between CREATE and the kind of object.
const CREATE_MODIFIERS: [&str; 10] =
    ["CONSTRAINT", "DEFAULT", "GLOBAL", "LOCAL", "OR", "PROCEDURAL", "RECURSIVE", "REPLACE", "TEMP", "TEMPORARY"];

/// Rewrites `SELECT ... INTO name` as `CREATE TABLE name AS SELECT ...`.
pub(super) fn rewrite_select_into(statement: ast::Statement) -> ast::Statement {
    let ast::Statement::Query(mut query) = statement else { return statement };
    if let ast::SetExpr::Select(select) = query.body.as_mut()
        && let Some(ast::SelectInto { targets, temporary, unlogged, .. }) = select.into.as_ref()
        && let [target] = targets.as_slice()
    {
        let name = match target {
            ast::Expr::Identifier(name) => Some(ast::ObjectName::from(vec![name.clone()])),
            ast::Expr::CompoundIdentifier(parts) => Some(ast::ObjectName::from(parts.clone())),
            _ => None,
        };
        if let Some(name) = name {
            let table = CreateTableBuilder::new(name).temporary(*temporary).unlogged(*unlogged);
            select.into = None;
            return table.query(Some(query)).build().into();
        }
    }
    ast::Statement::Query(query)
}

/// Parses the next statement if it needs custom handling. Returns `None` to leave it to `sqlparser`.
pub(super) fn parse_custom_statement(
    parser: &mut Parser<'_>,
) -> Result<Option<(SyntaxTree, StatementKind)>, ParserError> {
    let definition = match peek_word_uppercase(parser, 0).as_str() {
        "CREATE" | "ALTER" | "DROP" if peek_word_uppercase(parser, 1) == "STATISTICS" => {
            Some(SyntaxTree::Alter(super::statistics::parse_statistics_statement(parser)?))
        }
        "ALTER" => parse_alter(parser)?.map(SyntaxTree::Alter),
        "CREATE" => parse_create_view(parser)?.map(SyntaxTree::CreateView),
        "REFRESH" => parse_refresh(parser)?.map(SyntaxTree::Refresh),
        _ => None,
    };
    if let Some(tree) = definition {
        return Ok(Some((tree, StatementKind::Ddl)));
    }
    if matches!(peek_word_uppercase(parser, 0).as_str(), "CREATE" | "ALTER" | "DROP" | "COMMENT" | "DO")
        && let Some(parsed) = parse_procedural_statement(parser)?
    {
        return Ok(Some(parsed));
    }
    if let Some(statement) = super::user_type::parse_type_statement(parser)? {
        return Ok(Some((SyntaxTree::Type(statement), StatementKind::Ddl)));
    }
    if let Some(parsed) = super::session_forms::parse_session_form(parser)? {
        return Ok(Some(parsed));
    }
    if let Some(kind) = super::access::parse_set_role(parser)? {
        return Ok(Some((SyntaxTree::Kind, kind)));
    }
    if let Some(statement) = super::access::parse_access_statement(parser)? {
        return Ok(Some((SyntaxTree::Access(statement), StatementKind::Ddl)));
    }
    if let Some(command) = super::channel::parse_channel_command(parser)? {
        let kind = StatementKind::Upkeep(command.tag());
        return Ok(Some((SyntaxTree::Channel(command), kind)));
    }
    if let Some(statement) = super::database::parse_database_statement(parser)? {
        return Ok(Some((SyntaxTree::Database(statement), StatementKind::Ddl)));
    }
    if parser.parse_keywords(&[Keyword::COMMENT, Keyword::ON, Keyword::CONSTRAINT]) {
        return Ok(Some((comment_on_constraint(parser)?, StatementKind::Ddl)));
    }
    match peek_word_uppercase(parser, 0).as_str() {
        "DECLARE" => return parse_declare_cursor(parser).map(Some),
        verb @ ("FETCH" | "MOVE") => {
            let only_move = verb == "MOVE";
            parser.advance_token();
            return Ok(Some((SyntaxTree::Kind, StatementKind::Fetch(cursor::parse_fetch(parser, only_move)?))));
        }
        _ => {}
    }
    if peek_word_uppercase(parser, 0) == "SET" && peek_word_uppercase(parser, 1) == "CONSTRAINTS" {
        return Ok(Some((SyntaxTree::Kind, parse_set_constraints(parser)?)));
    }
    if let Some(tag) = [(Keyword::VACUUM, "VACUUM"), (Keyword::ANALYZE, "ANALYZE")]
        .into_iter()
        .find_map(|(word, tag)| parser.parse_keyword(word).then_some(tag))
    {
        return Ok(Some((parse_vacuum_or_analyze(parser)?, StatementKind::Upkeep(tag))));
    }
    let Some(kind) = classify_unsupported(parser) else { return Ok(None) };
    let mut depth = 0usize;
    loop {
        match parser.peek_token_ref().token {
            Token::EOF => break,
            Token::SemiColon if depth == 0 => break,
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            _ => {}
        }
        parser.advance_token();
    }
    Ok(Some((SyntaxTree::Kind, kind)))
}

/// Parses `DECLARE name CURSOR FOR query`. The returned syntax tree is that of the query.
fn parse_declare_cursor(parser: &mut Parser<'_>) -> Result<(SyntaxTree, StatementKind), ParserError> {
    parser.advance_token();
    let cursor = cursor::parse_declare_header(parser)?;
    let query = parser.parse_query()?;
    let kind = match changes_rows(&query) {
        true => StatementKind::Unsupported("DECLARE CURSOR for a statement that changes rows".to_string()),
        false => StatementKind::Declare(cursor),
    };
    Ok((SyntaxTree::Sql(ast::Statement::Query(query)), kind))
}

fn starts_with_words(words: &[String], name: &str) -> bool {
    name.split(' ').enumerate().all(|(at, part)| words.get(at).is_some_and(|word| word == part))
}

fn classify_unsupported(parser: &Parser<'_>) -> Option<StatementKind> {
    let words: Vec<String> = (0..8).map(|at| peek_word_uppercase(parser, at)).collect();
    if let Some(tag) = NO_OP_STATEMENTS.iter().find(|name| starts_with_words(&words, name)) {
        return Some(StatementKind::Nothing(tag));
    }
    if let Some(name) = UNSUPPORTED_STATEMENTS.iter().find(|name| starts_with_words(&words, name)) {
        return Some(StatementKind::Unsupported(name.to_string()));
    }
    let verb = words.first().filter(|verb| matches!(verb.as_str(), "CREATE" | "ALTER" | "DROP"))?;
    let skipped = match verb.as_str() {
        "CREATE" => words[1..].iter().take_while(|word| CREATE_MODIFIERS.contains(&word.as_str())).count(),
        _ => 0,
    };
    let (tag, object) = UNSUPPORTED_OBJECT_TAGS
        .iter()
        .filter_map(|tag| Some((*tag, tag.strip_prefix("DROP ")?)))
        .find(|(_, object)| starts_with_words(&words[1 + skipped..], object))?;
    let behind = 1 + skipped + object.split(' ').count();
    if verb == "CREATE" && object == "EXTENSION" {
        // Leave this to the DDL code, since some extensions are built in.
        return None;
    }
    match (verb.as_str(), starts_with_words(&words[behind..], "IF EXISTS")) {
        // Objects of this kind never exist, so DROP IF EXISTS is a no-op.
        ("DROP", true) => Some(StatementKind::Nothing(tag)),
        ("DROP", _) if object == "EXTENSION" && names_built_in_extension(parser, behind) => {
            Some(StatementKind::Nothing(tag))
        }
        _ => Some(StatementKind::Unsupported(format!("{verb} {object}"))),
    }
}

/// Returns true if the token at this position is the only name, and that of an extension whose creation stores nothing.
fn names_built_in_extension(parser: &Parser<'_>, at: usize) -> bool {
    let Token::Word(name) = &parser.peek_nth_token_ref(at).token else { return false };
    ["uuid-ossp", "pgcrypto", "btree_gist"].contains(&name.value.to_lowercase().as_str())
        && parser.peek_nth_token_ref(at + 1).token != Token::Comma
}

fn comment_on_constraint(parser: &mut Parser<'_>) -> Result<SyntaxTree, ParserError> {
    let name = parser.parse_identifier()?;
    parser.expect_keyword(Keyword::ON)?;
    let table = parser.parse_object_name(false)?;
    parser.expect_keyword(Keyword::IS)?;
    let comment = if parser.parse_keyword(Keyword::NULL) { None } else { Some(parser.parse_literal_string()?) };
    Ok(SyntaxTree::CommentOnConstraint { name, table, comment })
}

/// Parses the arguments of `VACUUM` or `ANALYZE`: options, which are ignored, and table names.
fn parse_vacuum_or_analyze(parser: &mut Parser<'_>) -> Result<SyntaxTree, ParserError> {
    if parser.consume_token(&Token::LParen) {
        while !parser.consume_token(&Token::RParen) {
            if parser.next_token().token == Token::EOF {
                return parser.expected_ref("a closing bracket", parser.peek_token_ref());
            }
        }
    }
    let options = [Keyword::FULL, Keyword::FREEZE, Keyword::VERBOSE, Keyword::ANALYZE];
    while parser.parse_one_of_keywords(&options).is_some() {}
    if matches!(parser.peek_token_ref().token, Token::EOF | Token::SemiColon) {
        return Ok(SyntaxTree::Upkeep(vec![]));
    }
    let tables = parser.parse_comma_separated(|parser| {
        let name = parser.parse_object_name(false)?;
        Ok((name, parser.parse_parenthesized_column_list(IsOptional::Optional, false)?))
    })?;
    Ok(SyntaxTree::Upkeep(tables))
}

/// Parses `SET CONSTRAINTS { ALL | name, ... } { DEFERRED | IMMEDIATE }`.
fn parse_set_constraints(parser: &mut Parser<'_>) -> Result<StatementKind, ParserError> {
    parser.advance_token();
    parser.advance_token();
    let names = match parser.parse_keyword(Keyword::ALL) {
        true => vec![],
        false => parser.parse_comma_separated(|parser| parser.parse_object_name(false))?,
    };
    let names = names.iter().map(crate::name::name_parts).collect::<rockpool_types::Result<_>>();
    let names = names.map_err(|error| ParserError::ParserError(error.message.clone()))?;
    let deferred = parser.expect_one_of_keywords(&[Keyword::DEFERRED, Keyword::IMMEDIATE])? == Keyword::DEFERRED;
    Ok(StatementKind::SetConstraints { names, deferred })
}

fn parse_procedural_statement(parser: &mut Parser<'_>) -> Result<Option<(SyntaxTree, StatementKind)>, ParserError> {
    if parser.parse_keyword(Keyword::DO) {
        return Ok(Some(match super::routine::parse_do(parser)? {
            (language, code) if language == "plpgsql" => (SyntaxTree::Do(code), StatementKind::Query { locks: false }),
            (language, _) => (SyntaxTree::Kind, StatementKind::Unsupported(format!("DO in the language {language}"))),
        }));
    }
    let tree = match super::routine::parse_routine_statement(parser)? {
        Some(statement) => Some(SyntaxTree::Routine(statement)),
        None => super::trigger::parse_trigger_statement(parser)?.map(SyntaxTree::Trigger),
    };
    Ok(tree.map(|tree| (tree, StatementKind::Ddl)))
}
