//! Parses the forms of SET, RESET, SHOW and ALTER ROLE that `sqlparser` lacks.

use sqlparser::ast::{self, AlterRoleOperation};
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;

use super::custom::SyntaxTree;
use super::definition::take_words;
use super::dialect::peek_word_uppercase;
use super::kind::{RoleAction, RoleSetting, RoleStatement, SetValue, StatementKind, parse_setting_value, setting_name};
use crate::name::case_fold_ident;

type Parsed<T> = Result<T, ParserError>;

/// Returns `None`, and consumes nothing, if the statement is of another kind.
pub(super) fn parse_session_form(parser: &mut Parser<'_>) -> Parsed<Option<(SyntaxTree, StatementKind)>> {
    let kind = match peek_word_uppercase(parser, 0).as_str() {
        "ALTER" => return parse_alter_role(parser),
        "RESET" if take_words(parser, "RESET TIME ZONE") => Some(StatementKind::Reset(Some("timezone".to_owned()))),
        "SHOW" if take_words(parser, "SHOW SESSION AUTHORIZATION") => {
            Some(StatementKind::Show("session_authorization".to_owned()))
        }
        "SET" => parse_set(parser)?,
        _ => None,
    };
    Ok(kind.map(|kind| (SyntaxTree::Kind, kind)))
}

/// Parses `SET SCHEMA 'name'` and `SET XML OPTION choice`.
fn parse_set(parser: &mut Parser<'_>) -> Parsed<Option<StatementKind>> {
    let scope = peek_word_uppercase(parser, 1);
    let at = 1 + usize::from(scope == "LOCAL" || scope == "SESSION");
    let (name, words) = match peek_word_uppercase(parser, at).as_str() {
        "SCHEMA" if matches!(parser.peek_nth_token_ref(at + 1).token, Token::SingleQuotedString(_)) => {
            ("search_path", 1)
        }
        "XML" if peek_word_uppercase(parser, at + 1) == "OPTION" => ("xmloption", 2),
        _ => return Ok(None),
    };
    (0..at + words).for_each(|_| parser.advance_token());
    let value = SetValue::Values(vec![parser.parse_identifier()?.value]);
    Ok(Some(StatementKind::Set { name: name.to_owned(), value, local: scope == "LOCAL" }))
}

/// Parses `ALTER GROUP ... RENAME`, and `ALTER ROLE ... SET`, whose value may be a list.
fn parse_alter_role(parser: &mut Parser<'_>) -> Parsed<Option<(SyntaxTree, StatementKind)>> {
    let verb = peek_word_uppercase(parser, 3);
    let renames = verb == "RENAME" && take_words(parser, "ALTER GROUP");
    if !(renames || (verb == "SET" && peek_word_uppercase(parser, 5) != "FROM" && take_words(parser, "ALTER ROLE"))) {
        return Ok(None);
    }
    let name = parser.parse_identifier()?;
    let mut role = RoleStatement::new(RoleAction::Alter, vec![case_fold_ident(&name)], false);
    parser.advance_token();
    let operation = if renames {
        parser.expect_keyword(sqlparser::keywords::Keyword::TO)?;
        AlterRoleOperation::RenameRole { role_name: parser.parse_identifier()? }
    } else {
        role.setting = Some(parse_assignment(parser)?);
        AlterRoleOperation::WithOptions { options: Vec::new() }
    };
    Ok(Some((SyntaxTree::Sql(ast::Statement::AlterRole { name, operation }), StatementKind::Role(role))))
}

fn parse_assignment(parser: &mut Parser<'_>) -> Parsed<RoleSetting> {
    let name = parser.parse_object_name(false)?;
    if !parser.consume_token(&Token::Eq) && !take_words(parser, "TO") {
        return parser.expected_ref("TO", parser.peek_token_ref());
    }
    let values = parser.parse_comma_separated(Parser::parse_expr)?;
    let setting = setting_name(&name)
        .and_then(|name| parse_setting_value(&name, &values).map(|value| RoleSetting::Set(name, value)));
    setting.map_err(|error| ParserError::ParserError(error.message.clone()))
}
