//! Parses PARTITION BY, ATTACH PARTITION and DETACH PARTITION.

use sqlparser::ast::{self, ForValues, Ident, ObjectName, PartitionBoundValue};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;

use super::definition::take_words;

type Parsed<T> = Result<T, ParserError>;

/// An expression with its operator class, as in a partition key or the target of ON CONFLICT.
pub type KeyElement = (ast::Expr, Option<ObjectName>);

#[derive(Clone, Debug)]
pub struct PartitionBy {
    pub strategy: Ident,
    pub key: Vec<KeyElement>,
}

#[derive(Clone, Debug)]
pub enum PartitionChange {
    AttachTable(ForValues),
    AttachIndex,
    Detach,
}

fn parse_list<'a, T>(parser: &mut Parser<'a>, item: impl FnMut(&mut Parser<'a>) -> Parsed<T>) -> Parsed<Vec<T>> {
    parser.expect_token(&Token::LParen)?;
    let items = parser.parse_comma_separated(item)?;
    parser.expect_token(&Token::RParen).map(|_| items)
}

pub(super) fn parse_key_elements(parser: &mut Parser<'_>) -> Parsed<Vec<KeyElement>> {
    parse_list(parser, |parser| {
        let expr = parser.parse_expr()?;
        let has_class = matches!(parser.peek_token_ref().token, Token::Word(_));
        Ok((expr, has_class.then(|| parser.parse_object_name(false)).transpose()?))
    })
}

/// Parses ATTACH PARTITION or DETACH PARTITION, if one comes next.
pub(super) fn parse_partition_change(
    parser: &mut Parser<'_>,
    of_index: bool,
) -> Parsed<Option<(ObjectName, PartitionChange)>> {
    if take_words(parser, "ATTACH PARTITION") {
        let name = parser.parse_object_name(false)?;
        let change =
            if of_index { PartitionChange::AttachIndex } else { PartitionChange::AttachTable(parse_bound(parser)?) };
        return Ok(Some((name, change)));
    }
    if of_index || !take_words(parser, "DETACH PARTITION") {
        return Ok(None);
    }
    let name = parser.parse_object_name(false)?;
    // Detaching never blocks readers.
    take_words(parser, "CONCURRENTLY");
    Ok(Some((name, PartitionChange::Detach)))
}

fn parse_bound(parser: &mut Parser<'_>) -> Parsed<ForValues> {
    if parser.parse_keyword(Keyword::DEFAULT) {
        return Ok(ForValues::Default);
    }
    parser.expect_keywords(&[Keyword::FOR, Keyword::VALUES])?;
    match parser.expect_one_of_keywords(&[Keyword::IN, Keyword::FROM, Keyword::WITH])? {
        Keyword::IN => parse_list(parser, Parser::parse_expr).map(ForValues::In),
        Keyword::FROM => {
            let from = parse_list(parser, parse_range_end)?;
            parser.expect_keyword(Keyword::TO)?;
            Ok(ForValues::From { from, to: parse_list(parser, parse_range_end)? })
        }
        _ => {
            let mut number = |before: Token, name: Keyword| {
                parser.expect_token(&before)?;
                parser.expect_keyword(name)?;
                parser.parse_literal_uint()
            };
            let (modulus, remainder) =
                (number(Token::LParen, Keyword::MODULUS)?, number(Token::Comma, Keyword::REMAINDER)?);
            parser.expect_token(&Token::RParen).map(|_| ForValues::With { modulus, remainder })
        }
    }
}

fn parse_range_end(parser: &mut Parser<'_>) -> Parsed<PartitionBoundValue> {
    match parser.parse_one_of_keywords(&[Keyword::MINVALUE, Keyword::MAXVALUE]) {
        Some(Keyword::MINVALUE) => Ok(PartitionBoundValue::MinValue),
        Some(_) => Ok(PartitionBoundValue::MaxValue),
        None => parser.parse_expr().map(PartitionBoundValue::Expr),
    }
}
