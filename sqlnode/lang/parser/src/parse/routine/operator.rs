//! Parses the statements about operators and casts.

use rockpool_catalog::{ParameterMode, RoutineKind};
use rockpool_types::CastContext;
use sqlparser::ast::{Ident, ObjectName};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::attributes::{parse_attributes, unnamed_parameter};
use super::{
    CreateRoutine, ParameterSyntax, Parsed, RoutineName, RoutineNoun, RoutineStatement, expect_words, parse_bracketed,
    parse_routine_name, parse_string, parse_type, take_choice,
};
use crate::parse::definition::{take_words, unexpected};
use crate::parse::dialect::peek_word_uppercase;

const NOUNS: [(&str, RoutineNoun); 2] = [
    ("OPERATOR", RoutineNoun { kind: Some(RoutineKind::Operator), alter: "ALTER OPERATOR", drop: "DROP OPERATOR" }),
    ("CAST", RoutineNoun { kind: Some(RoutineKind::Cast), alter: "ALTER CAST", drop: "DROP CAST" }),
];

/// Maximum length of an operator's name.
const SYMBOL_BYTES_MAX: usize = 63;

fn symbol_of(token: &Token) -> Option<String> {
    match token {
        Token::Word(_) | Token::Number(..) | Token::SingleQuotedString(_) | Token::RParen => None,
        Token::Neq => Some("!=".to_owned()),
        other => Some(other.to_string()).filter(|text| text.chars().all(|c| "+-*/<>=~!@#%^&|`?".contains(c))),
    }
}

/// Appends a token to the one before it if `sqlparser` has split them out of one operator, such as `===`.
pub(in crate::parse) fn join_operator(first: &mut TokenWithSpan, second: &TokenWithSpan) -> bool {
    use Token::{Ampersand, Caret, Div, DoubleEq, Eq, Gt, GtEq, Lt, LtEq, Mod, Mul, RArrow, ShiftLeft, ShiftRight};
    // None of these can start an operand.
    let continues = matches!(
        second.token,
        Ampersand | Caret | Div | DoubleEq | Eq | Gt | GtEq | Lt | LtEq | Mod | Mul | RArrow | ShiftLeft | ShiftRight
    );
    if !continues || first.span.end != second.span.start || (first.token == Mul && second.token != Mul) {
        return false;
    }
    let Some(start) = symbol_of(&first.token).filter(|start| start.len() < SYMBOL_BYTES_MAX) else { return false };
    (first.token, first.span.end) = (Token::CustomBinaryOperator(format!("{start}{}", second.token)), second.span.end);
    true
}

pub(super) fn take_noun(parser: &mut Parser<'_>) -> Option<RoutineNoun> {
    if matches!(peek_word_uppercase(parser, 1).as_str(), "CLASS" | "FAMILY") {
        None
    } else {
        take_choice(parser, &NOUNS)
    }
}

/// Parses an operator's optional schema and its symbol.
fn parse_symbol(parser: &mut Parser<'_>) -> Parsed<(Option<Ident>, String)> {
    let (mut schema, mut symbol) = (None, String::new());
    if parser.peek_nth_token_ref(1).token == Token::Period {
        schema = Some(parser.parse_identifier()?);
        parser.advance_token();
    }
    while let Some(part) = symbol_of(&parser.peek_token_ref().token) {
        symbol += &part;
        parser.advance_token();
    }
    match symbol.as_str() {
        "" | "=>" => unexpected(parser, "an operator"),
        "!=" => Ok((schema, "<>".to_owned())),
        _ => Ok((schema, symbol)),
    }
}

fn parse_operator_name(parser: &mut Parser<'_>) -> Parsed<ObjectName> {
    let (schema, symbol) = parse_symbol(parser)?;
    Ok(Vec::from_iter(schema.into_iter().chain([Ident::with_quote('"', symbol)])).into())
}

/// Parses an attribute's value that names an operator. Returns its symbol.
pub(super) fn parse_operator_reference(parser: &mut Parser<'_>) -> Parsed<String> {
    if matches!(parser.peek_token_ref().token, Token::SingleQuotedString(_)) {
        return parse_string(parser);
    }
    let is_bracketed = take_words(parser, "OPERATOR") && parser.consume_token(&Token::LParen);
    let (_, symbol) = parse_symbol(parser)?;
    if is_bracketed {
        parser.expect_token(&Token::RParen)?;
    }
    Ok(symbol)
}

pub(super) fn parse_operator_signature(parser: &mut Parser<'_>) -> Parsed<RoutineName> {
    let name = parse_operator_name(parser)?;
    let types =
        parse_bracketed(parser, |parser| (!take_words(parser, "NONE")).then(|| parse_type(parser)).transpose())?;
    if !matches!(types[..], [_, Some(_)]) {
        return unexpected(parser, "the types of both operands, or NONE for the left one");
    }
    Ok(RoutineName { name, parameters: Some(types.into_iter().flatten().map(unnamed_parameter).collect()) })
}

pub(super) fn parse_operator(parser: &mut Parser<'_>) -> Parsed<CreateRoutine> {
    let mut create = CreateRoutine {
        or_replace: false,
        kind: RoutineKind::Operator,
        name: parse_operator_name(parser)?,
        parameters: vec![],
        result: None,
        returns_set: false,
        options: vec![],
    };
    parse_attributes(parser, &mut create, &["leftarg", "rightarg"]).map(|()| create)
}

/// Parses `(source AS target)`, which stands for a cast's name.
pub(super) fn parse_cast_types(parser: &mut Parser<'_>) -> Parsed<RoutineName> {
    parser.expect_token(&Token::LParen)?;
    let source = unnamed_parameter(parse_type(parser)?);
    expect_words(parser, "AS")?;
    let target = ParameterSyntax { mode: ParameterMode::Out, ..unnamed_parameter(parse_type(parser)?) };
    parser.expect_token(&Token::RParen)?;
    Ok(RoutineName { name: ObjectName(vec![]), parameters: Some(vec![source, target]) })
}

pub(super) fn parse_cast(parser: &mut Parser<'_>) -> Parsed<RoutineStatement> {
    let (types, is_binary) = (parse_cast_types(parser)?, take_words(parser, "WITHOUT FUNCTION"));
    let function = match is_binary || take_words(parser, "WITH INOUT") {
        true => None,
        false => Some(expect_words(parser, "WITH FUNCTION").and_then(|()| parse_routine_name(parser))?),
    };
    let context =
        take_choice(parser, &[("AS IMPLICIT", CastContext::Implicit), ("AS ASSIGNMENT", CastContext::Assignment)]);
    Ok(RoutineStatement::CreateCast { types, function, is_binary, context: context.unwrap_or(CastContext::Explicit) })
}
