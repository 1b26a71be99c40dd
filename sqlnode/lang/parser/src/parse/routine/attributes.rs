//! Parses CREATE AGGREGATE, and the list of attributes that it shares with CREATE OPERATOR.

use rockpool_catalog::ParameterMode;
use sqlparser::ast::Ident;
use sqlparser::parser::Parser;
use sqlparser::tokenizer::Token;

use super::operator::parse_operator_reference;
use super::{
    CreateRoutine, ParameterSyntax, Parsed, RoutineOption, TypeSyntax, parse_bracketed, parse_parallel,
    parse_parameter, parse_string, parse_type, parse_word_or_literal, refuse_rest,
};
use crate::name::case_fold_ident;

pub(super) fn parse_aggregate(parser: &mut Parser<'_>, create: &mut CreateRoutine) -> Parsed<()> {
    let mut rest = (parser.index()..)
        .map(|at| &parser.token_at(at).token)
        .take_while(|it| !matches!(it, Token::EOF | Token::SemiColon));
    if rest.any(|token| matches!(token, Token::Word(word) if word.keyword == sqlparser::keywords::Keyword::ORDER)) {
        create.options.push(refuse_rest(parser, "a user-defined ordered-set aggregate"));
        return Ok(());
    }
    // The old syntax has no parameter list, but the option BASETYPE.
    if parser.peek_nth_token_ref(2).token != Token::Eq
        && !parser.consume_tokens(&[Token::LParen, Token::Mul, Token::RParen])
    {
        create.parameters = parse_bracketed(parser, parse_parameter)?;
    }
    parse_attributes(parser, create, &["basetype"])
}

pub(super) fn unnamed_parameter(ty: TypeSyntax) -> ParameterSyntax {
    ParameterSyntax { name: String::new(), mode: ParameterMode::In, ty, default: None }
}

/// Parses `(name = value, ...)`. The attributes in `parameters` give the types of the parameters.
pub(super) fn parse_attributes(parser: &mut Parser<'_>, create: &mut CreateRoutine, parameters: &[&str]) -> Parsed<()> {
    create.options = parse_bracketed(parser, parse_attribute)?;
    for wanted in parameters {
        create.parameters.extend(create.options.iter().rev().find_map(|option| match option {
            RoutineOption::TypeAttribute(name, ty) if name == wanted => Some(unnamed_parameter(ty.clone())),
            _ => None,
        }));
    }
    Ok(())
}

fn parse_attribute(parser: &mut Parser<'_>) -> Parsed<RoutineOption> {
    let name = match case_fold_ident(&parser.parse_identifier()?).as_str() {
        "procedure" => "function",
        old @ ("sfunc1" | "stype1" | "initcond1") => old.trim_end_matches('1'),
        other => other,
    }
    .to_owned();
    if !parser.consume_token(&Token::Eq) {
        return Ok(RoutineOption::TextAttribute(name, "true".to_owned()));
    }
    let is_any = parser.peek_token_ref().to_string().trim_matches(['"', '\'']).eq_ignore_ascii_case("any");
    Ok(match name.as_str() {
        "parallel" => parse_parallel(parser)?,
        "stype" | "mstype" | "basetype" | "leftarg" | "rightarg" if !is_any => {
            RoutineOption::TypeAttribute(name, parse_type(parser)?)
        }
        "commutator" | "negator" | "sortop" => RoutineOption::TextAttribute(name, parse_operator_reference(parser)?),
        other if other.ends_with("func") || matches!(other, "function" | "restrict" | "join") => {
            let function = match parser.peek_token_ref().token {
                Token::SingleQuotedString(_) => vec![Ident::with_quote('"', parse_string(parser)?)].into(),
                _ => parser.parse_object_name(false)?,
            };
            RoutineOption::FunctionAttribute(name, function)
        }
        _ => RoutineOption::TextAttribute(name, parse_word_or_literal(parser)?),
    })
}
