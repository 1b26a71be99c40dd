//! Parses the COPY statement, with its options in brackets or in the older form without them.

use rockpool_types::{Result, SqlError, SqlState};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{IsOptional, Parser, ParserError};
use sqlparser::tokenizer::Token;

use super::CopyStatement;
use super::format::{ColumnSet, CopyFormat, OptionValue};
use crate::name::case_fold_ident;

type Options = Vec<(String, OptionValue)>;

/// Parses the next statement if it is a COPY. The inner error is for one that is well-formed but invalid.
pub fn parse_copy(parser: &mut Parser<'_>) -> Result<Option<Result<CopyStatement>>, ParserError> {
    if !parser.parse_keyword(Keyword::COPY) {
        return Ok(None);
    }
    let mut options = Options::new();
    let (source, table, columns) = if parser.consume_token(&Token::LParen) {
        let query = parser.parse_query()?;
        parser.expect_token(&Token::RParen)?;
        (format!("({query})"), None, Vec::new())
    } else {
        if parser.parse_keyword(Keyword::BINARY) {
            options.push(text_option("format", "binary"));
        }
        let name = parser.parse_object_name(false)?;
        let table = name.0.last().and_then(|part| part.as_ident()).map(case_fold_ident);
        (name.to_string(), table, parser.parse_parenthesized_column_list(IsOptional::Optional, false)?)
    };
    let directions: &[Keyword] = if table.is_some() { &[Keyword::FROM, Keyword::TO] } else { &[Keyword::TO] };
    let from_client = parser.expect_one_of_keywords(directions)? == Keyword::FROM;
    let on_server = !(consume_word(parser, "stdin") || consume_word(parser, "stdout"));
    if on_server {
        consume_word(parser, "program");
        parse_string(parser)?;
    }
    let using = consume_word(parser, "using");
    if consume_word(parser, "delimiters") || using {
        options.push(text_option("delimiter", &parse_string(parser)?));
    }
    consume_word(parser, "with");
    if parser.consume_token(&Token::LParen) {
        options.extend(parser.parse_comma_separated(parse_option)?);
        parser.expect_token(&Token::RParen)?;
    } else {
        while let Some(option) = parse_older_option(parser)? {
            options.push(option);
        }
    }
    let mut has_subquery = false;
    let condition = if parser.parse_keyword(Keyword::WHERE) {
        let start = parser.index();
        let condition = parser.parse_expr()?.to_string();
        let starts_query =
            |at| matches!(&parser.token_at(at).token, Token::Word(word) if word.keyword == Keyword::SELECT);
        has_subquery = (start..parser.index()).any(starts_query);
        Some(condition)
    } else {
        None
    };
    let names: Vec<String> = columns.iter().map(case_fold_ident).collect();
    let mut seen = std::collections::BTreeSet::new();
    Ok(Some(if on_server {
        Err(SqlError::unsupported("COPY with a file or program of the server")
            .with_hint("Use STDIN or STDOUT, as psql's \\copy does."))
    } else if condition.is_some() && !from_client {
        Err(SqlError::new(SqlState::SYNTAX_ERROR, "WHERE clause not allowed with COPY TO"))
    } else if has_subquery {
        Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot use subquery in COPY FROM WHERE condition"))
    } else if let Some(twice) = names.iter().find(|name| !seen.insert(*name)) {
        Err(SqlError::new(SqlState::DUPLICATE_COLUMN, format!("column \"{twice}\" specified more than once")))
    } else {
        let (table, columns) = (table.unwrap_or_default(), columns.iter().map(ToString::to_string).collect());
        CopyFormat::from_options(options, from_client).map(|format| CopyStatement {
            source,
            table,
            columns,
            from_client,
            format,
            condition,
        })
    }))
}

fn text_option(name: &str, value: &str) -> (String, OptionValue) {
    (name.to_owned(), OptionValue::Text(value.to_owned()))
}

fn consume_word(parser: &mut Parser<'_>, wanted: &str) -> bool {
    let found = matches!(&parser.peek_token_ref().token,
        Token::Word(word) if word.quote_style.is_none() && word.value.eq_ignore_ascii_case(wanted));
    if found {
        parser.advance_token();
    }
    found
}

fn parse_string(parser: &mut Parser<'_>) -> Result<String, ParserError> {
    let token = parser.next_token();
    match token.token {
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) | Token::UnicodeStringLiteral(text) => {
            Ok(text)
        }
        Token::DollarQuotedString(quoted) => Ok(quoted.value),
        _ => parser.expected("a string", token),
    }
}

/// Parses a name, a number or a string.
fn parse_text(parser: &mut Parser<'_>) -> Result<String, ParserError> {
    match parser.peek_token().token {
        Token::Word(_) => parser.parse_identifier().map(|ident| case_fold_ident(&ident)),
        Token::Number(digits, _) => {
            parser.advance_token();
            Ok(digits)
        }
        _ => parse_string(parser),
    }
}

fn parse_columns(parser: &mut Parser<'_>) -> Result<OptionValue, ParserError> {
    Ok(OptionValue::Columns(match parser.consume_token(&Token::Mul) {
        true => ColumnSet::All,
        false => ColumnSet::Named(parser.parse_comma_separated(parse_text)?),
    }))
}

fn parse_option(parser: &mut Parser<'_>) -> Result<(String, OptionValue), ParserError> {
    let name = case_fold_ident(&parser.parse_identifier()?);
    let value = match parser.peek_token_ref().token {
        Token::Comma | Token::RParen => OptionValue::Absent,
        Token::Mul => parse_columns(parser)?,
        Token::LParen => {
            parser.advance_token();
            let columns = parse_columns(parser)?;
            parser.expect_token(&Token::RParen)?;
            columns
        }
        _ => OptionValue::Text(parse_text(parser)?),
    };
    Ok((name, value))
}

fn parse_older_option(parser: &mut Parser<'_>) -> Result<Option<(String, OptionValue)>, ParserError> {
    let words = ["binary", "csv", "freeze", "header", "delimiter", "null", "quote", "escape", "encoding", "force"];
    let Some(word) = words.into_iter().find(|word| consume_word(parser, word)) else { return Ok(None) };
    Ok(Some(match word {
        "binary" | "csv" => text_option("format", word),
        "freeze" | "header" => (word.to_owned(), OptionValue::Absent),
        "force" if consume_word(parser, "quote") => ("force_quote".to_owned(), parse_columns(parser)?),
        "force" => {
            let name = if consume_word(parser, "not") { "force_not_null" } else { "force_null" };
            parser.expect_keyword(Keyword::NULL)?;
            (name.to_owned(), parse_columns(parser)?)
        }
        _ => {
            consume_word(parser, "as");
            text_option(word, &parse_string(parser)?)
        }
    }))
}
