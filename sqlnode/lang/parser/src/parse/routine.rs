//! Parses the statements that define functions, procedures, aggregates, operators and casts, and DO.

mod attributes;
mod operator;

use std::ops::Range;

use rockpool_catalog::{Parallel, ParameterMode, RoutineKind};
use rockpool_types::func::Volatility;
use sqlparser::ast::{self, Ident, ObjectName};
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Location, Token};

use super::definition::{take_any, take_words, unexpected};
use super::dialect::peek_word_uppercase;
use crate::name::case_fold_ident;
use attributes::parse_aggregate;
pub(super) use operator::join_operator;

pub(super) type Parsed<T> = Result<T, ParserError>;

/// The kind of routine that a statement names, with its ALTER and DROP tags. `ROUTINE` stands for every kind.
#[derive(Clone, Copy, Debug)]
pub struct RoutineNoun {
    pub kind: Option<RoutineKind>,
    pub alter: &'static str,
    pub drop: &'static str,
}

pub(super) const NOUNS: [(&str, RoutineNoun); 4] = [
    ("FUNCTION", RoutineNoun { kind: Some(RoutineKind::Function), alter: "ALTER FUNCTION", drop: "DROP FUNCTION" }),
    ("PROCEDURE", RoutineNoun { kind: Some(RoutineKind::Procedure), alter: "ALTER PROCEDURE", drop: "DROP PROCEDURE" }),
    ("AGGREGATE", RoutineNoun { kind: Some(RoutineKind::Aggregate), alter: "ALTER AGGREGATE", drop: "DROP AGGREGATE" }),
    ("ROUTINE", RoutineNoun { kind: None, alter: "ALTER ROUTINE", drop: "DROP ROUTINE" }),
];

#[derive(Clone, Debug)]
pub enum RoutineStatement {
    /// Without a function, the cast is `WITH INOUT`.
    CreateCast {
        types: RoutineName,
        function: Option<RoutineName>,
        is_binary: bool,
        context: rockpool_types::CastContext,
    },
    Create(Box<CreateRoutine>),
    Alter(RoutineNoun, RoutineName, RoutineChange),
    Drop {
        noun: RoutineNoun,
        names: Vec<RoutineName>,
        if_exists: bool,
        cascade: bool,
    },
    Comment(RoutineNoun, RoutineName, Option<String>),
}

#[derive(Clone, Debug)]
pub struct RoutineName {
    pub name: ObjectName,
    pub parameters: Option<Vec<ParameterSyntax>>,
}

#[derive(Clone, Debug)]
pub struct ParameterSyntax {
    /// Empty for an unnamed parameter.
    pub name: String,
    pub mode: ParameterMode,
    pub ty: TypeSyntax,
    pub default: Option<ast::Expr>,
}

#[derive(Clone, Debug)]
pub enum TypeSyntax {
    Named(ast::DataType),
    /// `table.column%TYPE`
    OfColumn(ObjectName),
}

#[derive(Clone, Debug)]
pub struct CreateRoutine {
    pub or_replace: bool,
    pub kind: RoutineKind,
    pub name: ObjectName,
    pub parameters: Vec<ParameterSyntax>,
    pub result: Option<TypeSyntax>,
    pub returns_set: bool,
    pub options: Vec<RoutineOption>,
}

#[derive(Clone, Debug)]
pub enum RoutineChange {
    Rename(Ident),
    SetSchema(Ident),
    Owner(ast::Owner),
    Options(Vec<RoutineOption>),
}

#[derive(Clone, Debug)]
pub enum RoutineOption {
    Language(String),
    Source(String),
    /// The expression of `RETURN`, or the statements of `BEGIN ATOMIC`.
    StandardBody {
        span: Range<Location>,
        is_expression: bool,
    },
    Volatility(Volatility),
    Strict(bool),
    SecurityDefiner(bool),
    Leakproof(bool),
    Parallel(Parallel),
    Cost(String),
    Rows(String),
    /// A setting with its values, or with `None` for `FROM CURRENT`.
    Set(String, Option<Vec<String>>),
    /// `RESET name`, or `RESET ALL`.
    Reset(Option<String>),
    /// An attribute of an aggregate or operator that names a function.
    FunctionAttribute(String, ObjectName),
    TypeAttribute(String, TypeSyntax),
    TextAttribute(String, String),
    Unsupported(String),
}

const PLAIN_OPTIONS: &[(&str, RoutineOption)] = &[
    ("IMMUTABLE", RoutineOption::Volatility(Volatility::Immutable)),
    ("STABLE", RoutineOption::Volatility(Volatility::Stable)),
    ("VOLATILE", RoutineOption::Volatility(Volatility::Volatile)),
    ("STRICT", RoutineOption::Strict(true)),
    ("RETURNS NULL ON NULL INPUT", RoutineOption::Strict(true)),
    ("CALLED ON NULL INPUT", RoutineOption::Strict(false)),
    ("SECURITY DEFINER", RoutineOption::SecurityDefiner(true)),
    ("SECURITY INVOKER", RoutineOption::SecurityDefiner(false)),
    ("EXTERNAL SECURITY DEFINER", RoutineOption::SecurityDefiner(true)),
    ("EXTERNAL SECURITY INVOKER", RoutineOption::SecurityDefiner(false)),
    ("LEAKPROOF", RoutineOption::Leakproof(true)),
    ("NOT LEAKPROOF", RoutineOption::Leakproof(false)),
    ("RESET ALL", RoutineOption::Reset(None)),
];

pub(super) fn take_choice<T: Clone>(parser: &mut Parser<'_>, choices: &[(&str, T)]) -> Option<T> {
    choices.iter().find(|(phrase, _)| take_words(parser, phrase)).map(|(_, choice)| choice.clone())
}

pub(super) fn expect_words(parser: &mut Parser<'_>, phrase: &str) -> Parsed<()> {
    if take_words(parser, phrase) { Ok(()) } else { unexpected(parser, phrase) }
}

pub(super) fn rewind(parser: &mut Parser<'_>, start: usize) {
    (start..parser.index()).for_each(|_| parser.prev_token());
}

fn is_at_end(parser: &Parser<'_>) -> bool {
    matches!(parser.peek_token_ref().token, Token::EOF | Token::SemiColon)
}

fn skip_statement(parser: &mut Parser<'_>) {
    while !is_at_end(parser) {
        parser.advance_token();
    }
}

fn parse_string(parser: &mut Parser<'_>) -> Parsed<String> {
    let token = parser.next_token();
    match token.token {
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => Ok(text),
        Token::DollarQuotedString(quoted) => Ok(quoted.value),
        _ => parser.expected("a string", token),
    }
}

/// Parses a name, a number or a string as text.
pub(super) fn parse_word_or_literal(parser: &mut Parser<'_>) -> Parsed<String> {
    match parser.peek_token_ref().token {
        Token::Word(_) => Ok(case_fold_ident(&parser.parse_identifier()?)),
        Token::Number(..) | Token::Minus | Token::Plus => Ok(parser.parse_number()?.to_string()),
        _ => parse_string(parser),
    }
}

pub(super) fn parse_comment_text(parser: &mut Parser<'_>) -> Parsed<Option<String>> {
    expect_words(parser, "IS")?;
    Ok((!take_words(parser, "NULL")).then(|| parse_string(parser)).transpose()?.filter(|text| !text.is_empty()))
}

pub(super) fn parse_cascade(parser: &mut Parser<'_>) -> bool {
    !take_words(parser, "RESTRICT") && take_words(parser, "CASCADE")
}

pub(super) fn parse_bracketed<T>(parser: &mut Parser<'_>, item: fn(&mut Parser<'_>) -> Parsed<T>) -> Parsed<Vec<T>> {
    parser.expect_token(&Token::LParen)?;
    let items = parser.parse_comma_separated0(item, Token::RParen)?;
    parser.expect_token(&Token::RParen).map(|_| items)
}

/// Parses the rest of `DO`. Returns the language and the code.
pub(super) fn parse_do(parser: &mut Parser<'_>) -> Parsed<(String, String)> {
    let language = |parser: &mut Parser<'_>| take_words(parser, "LANGUAGE").then(|| parse_word_or_literal(parser));
    let (before, code) = (language(parser), parse_string(parser)?);
    Ok((before.or_else(|| language(parser)).transpose()?.unwrap_or_else(|| "plpgsql".to_owned()), code))
}

pub(super) fn parse_routine_statement(parser: &mut Parser<'_>) -> Parsed<Option<RoutineStatement>> {
    let start = parser.index();
    let verb =
        ["CREATE OR REPLACE", "CREATE", "ALTER", "DROP", "COMMENT ON"].into_iter().find(|it| take_words(parser, it));
    let Some((verb, noun)) =
        verb.and_then(|verb| Some((verb, take_choice(parser, &NOUNS).or_else(|| operator::take_noun(parser))?)))
    else {
        rewind(parser, start);
        return Ok(None);
    };
    let parse_name: fn(&mut Parser<'_>) -> Parsed<RoutineName> = match noun.kind {
        Some(RoutineKind::Operator) => operator::parse_operator_signature,
        Some(RoutineKind::Cast) => operator::parse_cast_types,
        _ => parse_routine_name,
    };
    Ok(Some(match (verb, noun.kind) {
        ("CREATE", Some(RoutineKind::Cast)) => operator::parse_cast(parser)?,
        ("CREATE", Some(RoutineKind::Operator)) => {
            RoutineStatement::Create(Box::new(operator::parse_operator(parser)?))
        }
        ("ALTER", Some(RoutineKind::Cast)) | ("CREATE OR REPLACE", Some(RoutineKind::Cast | RoutineKind::Operator)) => {
            return unexpected(parser, "another kind of object");
        }
        ("ALTER", _) => RoutineStatement::Alter(noun, parse_name(parser)?, parse_change(parser)?),
        ("COMMENT ON", _) => RoutineStatement::Comment(noun, parse_name(parser)?, parse_comment_text(parser)?),
        ("DROP", _) => RoutineStatement::Drop {
            noun,
            if_exists: take_words(parser, "IF EXISTS"),
            names: parser.parse_comma_separated(parse_name)?,
            cascade: parse_cascade(parser),
        },
        (_, None) => return unexpected(parser, "FUNCTION or PROCEDURE"),
        (_, Some(kind)) => {
            let (or_replace, name) = (verb != "CREATE", parser.parse_object_name(false)?);
            let mut create = CreateRoutine {
                or_replace,
                kind,
                name,
                parameters: vec![],
                result: None,
                returns_set: false,
                options: vec![],
            };
            match kind {
                RoutineKind::Aggregate => parse_aggregate(parser, &mut create)?,
                _ => parse_function(parser, &mut create)?,
            }
            RoutineStatement::Create(Box::new(create))
        }
    }))
}

pub(super) fn parse_routine_name(parser: &mut Parser<'_>) -> Parsed<RoutineName> {
    let name = parser.parse_object_name(false)?;
    let parameters = match parser.consume_tokens(&[Token::LParen, Token::Mul, Token::RParen]) {
        true => Some(vec![]),
        false if parser.peek_token_ref().token == Token::LParen => Some(parse_bracketed(parser, parse_parameter)?),
        false => None,
    };
    Ok(RoutineName { name, parameters })
}

pub(super) fn parse_type(parser: &mut Parser<'_>) -> Parsed<TypeSyntax> {
    let start = parser.index();
    if let Ok(name) = parser.parse_object_name(false)
        && parser.consume_token(&Token::Mod)
    {
        return expect_words(parser, "TYPE").map(|()| TypeSyntax::OfColumn(name));
    }
    rewind(parser, start);
    parser.parse_data_type().map(TypeSyntax::Named)
}

fn parse_mode(parser: &mut Parser<'_>) -> Option<ParameterMode> {
    use ParameterMode::{In, InOut, Out, Variadic};
    // `respell` has turned a leading VARIADIC into a named argument.
    if parser.consume_tokens(&[Token::make_word("\0variadic", Some('"')), Token::RArrow]) {
        return Some(Variadic);
    }
    take_choice(parser, &[("IN OUT", InOut), ("INOUT", InOut), ("IN", In), ("OUT", Out), ("VARIADIC", Variadic)])
}

fn parse_parameter(parser: &mut Parser<'_>) -> Parsed<ParameterSyntax> {
    let (mut mode, mut name, start) = (parse_mode(parser), String::new(), parser.index());
    let is_unnamed = parse_type(parser).is_ok()
        && (matches!(parser.peek_token_ref().token, Token::Comma | Token::RParen | Token::Eq)
            || peek_word_uppercase(parser, 0) == "DEFAULT");
    rewind(parser, start);
    if !is_unnamed {
        name = case_fold_ident(&parser.parse_identifier()?);
        mode = mode.or_else(|| parse_mode(parser));
    }
    let ty = parse_type(parser)?;
    let default = (take_words(parser, "DEFAULT") || parser.consume_token(&Token::Eq)).then(|| parser.parse_expr());
    Ok(ParameterSyntax { name, mode: mode.unwrap_or(ParameterMode::In), ty, default: default.transpose()? })
}

fn parse_function(parser: &mut Parser<'_>, create: &mut CreateRoutine) -> Parsed<()> {
    create.parameters = parse_bracketed(parser, parse_parameter)?;
    if create.kind == RoutineKind::Function && peek_word_uppercase(parser, 1) != "NULL" && take_words(parser, "RETURNS")
    {
        if take_words(parser, "TABLE") {
            let columns = parse_bracketed(parser, parse_parameter)?.into_iter();
            create.parameters.extend(columns.map(|column| ParameterSyntax { mode: ParameterMode::Table, ..column }));
            create.returns_set = true;
        } else {
            (create.returns_set, create.result) = (take_words(parser, "SETOF"), Some(parse_type(parser)?));
        }
    }
    while !is_at_end(parser) {
        create.options.push(match () {
            () if take_words(parser, "LANGUAGE") => RoutineOption::Language(parse_word_or_literal(parser)?),
            () if take_words(parser, "AS") => RoutineOption::Source(parse_string(parser)?),
            () if take_words(parser, "RETURN") => parse_standard_body(parser, true)?,
            () if take_words(parser, "BEGIN ATOMIC") => parse_standard_body(parser, false)?,
            () if parser.consume_token(&Token::Comma) => refuse_rest(parser, "a function in a shared library"),
            () => parse_option(parser)?,
        });
    }
    Ok(())
}

fn refuse_rest(parser: &mut Parser<'_>, what: &str) -> RoutineOption {
    skip_statement(parser);
    RoutineOption::Unsupported(what.to_owned())
}

fn parse_standard_body(parser: &mut Parser<'_>, is_expression: bool) -> Parsed<RoutineOption> {
    let start = parser.peek_token_ref().span.start;
    if is_expression {
        parser.parse_expr()?;
        return Ok(RoutineOption::StandardBody { span: start..parser.peek_token_ref().span.start, is_expression });
    }
    while peek_word_uppercase(parser, 0) != "END" {
        skip_statement(parser);
        parser.expect_token(&Token::SemiColon)?;
    }
    Ok(RoutineOption::StandardBody { span: start..parser.next_token().span.start, is_expression })
}

fn parse_parallel(parser: &mut Parser<'_>) -> Parsed<RoutineOption> {
    let word = parse_word_or_literal(parser)?;
    let found = Parallel::ALL.into_iter().find(|known| known.name().eq_ignore_ascii_case(&word));
    found.map_or_else(|| unexpected(parser, "SAFE, RESTRICTED or UNSAFE"), |found| Ok(RoutineOption::Parallel(found)))
}

fn parse_setting_name(parser: &mut Parser<'_>) -> Parsed<String> {
    Ok(parser.parse_object_name(false)?.to_string().replace('"', "").to_lowercase())
}

fn parse_option(parser: &mut Parser<'_>) -> Parsed<RoutineOption> {
    if let Some(option) = take_choice(parser, PLAIN_OPTIONS) {
        return Ok(option);
    }
    let word = peek_word_uppercase(parser, 0);
    Ok(match () {
        () if take_words(parser, "PARALLEL") => parse_parallel(parser)?,
        () if take_words(parser, "COST") => RoutineOption::Cost(parser.parse_number()?.to_string()),
        () if take_words(parser, "ROWS") => RoutineOption::Rows(parser.parse_number()?.to_string()),
        () if take_words(parser, "RESET") => RoutineOption::Reset(Some(parse_setting_name(parser)?)),
        () if take_words(parser, "SET TIME ZONE") => {
            RoutineOption::Set("timezone".to_owned(), Some(vec![parse_word_or_literal(parser)?]))
        }
        () if take_words(parser, "SET ROLE") => refuse_rest(parser, "SET ROLE as an option of a routine"),
        () if word == "SET" && parser.peek_nth_token_ref(1).token == Token::LParen => {
            refuse_rest(parser, "changing an operator's estimators")
        }
        () if take_words(parser, "SET") => match parse_setting_name(parser)? {
            name if take_words(parser, "FROM CURRENT") => RoutineOption::Set(name, None),
            _ if !parser.consume_token(&Token::Eq) && !take_words(parser, "TO") => return unexpected(parser, "TO"),
            name if take_words(parser, "DEFAULT") => RoutineOption::Reset(Some(name)),
            name => RoutineOption::Set(name, Some(parser.parse_comma_separated(parse_word_or_literal)?)),
        },
        () if take_any(parser, &["WINDOW", "SUPPORT", "TRANSFORM", "DEPENDS"]) => {
            refuse_rest(parser, &format!("the routine option {word}"))
        }
        () => return unexpected(parser, "an option"),
    })
}

fn parse_change(parser: &mut Parser<'_>) -> Parsed<RoutineChange> {
    Ok(match () {
        () if take_words(parser, "RENAME TO") => RoutineChange::Rename(parser.parse_identifier()?),
        () if take_words(parser, "SET SCHEMA") => RoutineChange::SetSchema(parser.parse_identifier()?),
        () if take_words(parser, "OWNER TO") => RoutineChange::Owner(parser.parse_owner()?),
        () => {
            let mut options = vec![parse_option(parser)?];
            while !take_words(parser, "RESTRICT") && !is_at_end(parser) {
                options.push(parse_option(parser)?);
            }
            RoutineChange::Options(options)
        }
    })
}
