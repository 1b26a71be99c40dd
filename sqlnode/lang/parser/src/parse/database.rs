//! Parses CREATE, ALTER, DROP and COMMENT ON DATABASE.

use sqlparser::ast::{Ident, Owner};
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;

use super::definition::{take_any, take_words, unexpected};
use super::dialect::peek_word_uppercase;
use super::kind::SetValue;
use crate::name::case_fold_ident;

type Parsed<T> = Result<T, ParserError>;

/// An option's name in lower case, and its value unless that is DEFAULT.
pub type DatabaseOption = (String, Option<String>);

#[derive(Clone, Debug)]
pub struct DatabaseStatement {
    pub name: Ident,
    pub action: DatabaseAction,
    pub tag: &'static str,
}

#[derive(Clone, Debug)]
pub enum DatabaseAction {
    Create(Vec<DatabaseOption>),
    Drop { if_exists: bool, force: bool },
    Alter(DatabaseChange),
}

#[derive(Clone, Debug)]
pub enum DatabaseChange {
    Options(Vec<DatabaseOption>),
    Rename(Ident),
    Owner(Owner),
    Set(String, SetValue),
    SetFromCurrent(String),
    ResetAll,
    Comment(Option<String>),
}

pub(super) fn parse_database_statement(parser: &mut Parser<'_>) -> Parsed<Option<DatabaseStatement>> {
    let heads = ["CREATE DATABASE", "ALTER DATABASE", "DROP DATABASE", "COMMENT ON DATABASE"];
    let verb = peek_word_uppercase(parser, 0);
    let Some(head) = heads.into_iter().find(|head| head.starts_with(&verb) && take_words(parser, head)) else {
        return Ok(None);
    };
    let if_exists = head == "DROP DATABASE" && take_words(parser, "IF EXISTS");
    let name = parser.parse_identifier()?;
    let action = match head {
        "CREATE DATABASE" => DatabaseAction::Create(parse_options(parser)?),
        "ALTER DATABASE" => DatabaseAction::Alter(parse_change(parser)?),
        "DROP DATABASE" => DatabaseAction::Drop { if_exists, force: parse_force(parser)? },
        _ if take_words(parser, "IS NULL") => DatabaseAction::Alter(DatabaseChange::Comment(None)),
        _ if take_words(parser, "IS") => DatabaseAction::Alter(DatabaseChange::Comment(Some(parse_value(parser)?))),
        _ => return unexpected(parser, "IS"),
    };
    Ok(Some(DatabaseStatement { name, action, tag: head.trim_end_matches(" ON DATABASE") }))
}

fn parse_force(parser: &mut Parser<'_>) -> Parsed<bool> {
    if !take_words(parser, "WITH") && parser.peek_token_ref().token != Token::LParen {
        return Ok(false);
    }
    parser.expect_token(&Token::LParen)?;
    parser.parse_comma_separated(|it| if take_words(it, "FORCE") { Ok(()) } else { unexpected(it, "FORCE") })?;
    parser.expect_token(&Token::RParen).map(|_| true)
}

fn parse_options(parser: &mut Parser<'_>) -> Parsed<Vec<DatabaseOption>> {
    take_words(parser, "WITH");
    let mut options = Vec::new();
    while matches!(parser.peek_token_ref().token, Token::Word(_)) {
        let is_limit = take_words(parser, "CONNECTION LIMIT");
        let name = if is_limit { "connection_limit".to_owned() } else { parse_value(parser)? };
        let _ = parser.consume_token(&Token::Eq);
        options.push((name, (!take_words(parser, "DEFAULT")).then(|| parse_value(parser)).transpose()?));
    }
    Ok(options)
}

/// Parses a word, a string or a signed number.
fn parse_value(parser: &mut Parser<'_>) -> Parsed<String> {
    let is_negative = !parser.consume_token(&Token::Plus) && parser.consume_token(&Token::Minus);
    let value = match &parser.peek_token_ref().token {
        Token::Number(digits, _) if is_negative => format!("-{digits}"),
        _ if is_negative => return unexpected(parser, "a number"),
        Token::Word(_) => return parser.parse_identifier().map(|word| case_fold_ident(&word)),
        Token::Number(text, _) | Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => text.clone(),
        Token::DollarQuotedString(quoted) => quoted.value.clone(),
        _ => return unexpected(parser, "a value"),
    };
    parser.advance_token();
    Ok(value)
}

fn parse_change(parser: &mut Parser<'_>) -> Parsed<DatabaseChange> {
    Ok(match () {
        () if take_words(parser, "RENAME TO") => DatabaseChange::Rename(parser.parse_identifier()?),
        () if take_words(parser, "OWNER TO") => DatabaseChange::Owner(parser.parse_owner()?),
        () if take_words(parser, "REFRESH COLLATION VERSION") => DatabaseChange::Options(Vec::new()),
        () if take_words(parser, "SET TABLESPACE") => {
            DatabaseChange::Options(vec![("tablespace".to_owned(), Some(parse_value(parser)?))])
        }
        () if take_words(parser, "RESET ALL") => DatabaseChange::ResetAll,
        () if take_any(parser, &["RESET TIME ZONE", "SET TIME ZONE LOCAL"]) => {
            DatabaseChange::Set("timezone".to_owned(), SetValue::Default)
        }
        () if take_words(parser, "RESET") => DatabaseChange::Set(parse_setting_name(parser)?, SetValue::Default),
        () if take_words(parser, "SET TIME ZONE") => parse_setting_value(parser, "timezone".to_owned())?,
        () if take_words(parser, "SET") => match parse_setting_name(parser)? {
            name if take_words(parser, "FROM CURRENT") => DatabaseChange::SetFromCurrent(name),
            name if take_words(parser, "TO") || parser.consume_token(&Token::Eq) => parse_setting_value(parser, name)?,
            _ => return unexpected(parser, "TO"),
        },
        () => DatabaseChange::Options(parse_options(parser)?),
    })
}

fn parse_setting_name(parser: &mut Parser<'_>) -> Parsed<String> {
    let mut parts = vec![parser.parse_identifier()?.value];
    while parser.consume_token(&Token::Period) {
        parts.push(parser.parse_identifier()?.value);
    }
    Ok(parts.join(".").to_lowercase())
}

fn parse_setting_value(parser: &mut Parser<'_>, name: String) -> Parsed<DatabaseChange> {
    let values = (!take_words(parser, "DEFAULT")).then(|| parser.parse_comma_separated(parse_value)).transpose()?;
    Ok(DatabaseChange::Set(name, values.map_or(SetValue::Default, SetValue::Values)))
}
