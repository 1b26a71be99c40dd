//! Extends `sqlparser`'s PostgreSQL dialect with syntax that it lacks.

use std::any::TypeId;
use std::ops::ControlFlow;

use sqlparser::ast::{self, ColumnOption, Expr, GeneratedAs, SequenceOptions, Statement};
use sqlparser::dialect::{Dialect, PostgreSqlDialect, Precedence};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;

/// The SQL dialect that this crate accepts.
#[derive(Debug)]
pub(super) struct RockpoolDialect;

const POSTGRESQL: PostgreSqlDialect = PostgreSqlDialect {};

macro_rules! as_postgresql {
    ($($name:ident)*) => { $(fn $name(&self) -> bool { POSTGRESQL.$name() })* };
}

impl Dialect for RockpoolDialect {
    fn dialect(&self) -> TypeId {
        TypeId::of::<PostgreSqlDialect>()
    }

    fn identifier_quote_style(&self, identifier: &str) -> Option<char> {
        POSTGRESQL.identifier_quote_style(identifier)
    }

    fn is_delimited_identifier_start(&self, ch: char) -> bool {
        POSTGRESQL.is_delimited_identifier_start(ch)
    }

    fn is_identifier_start(&self, ch: char) -> bool {
        POSTGRESQL.is_identifier_start(ch)
    }

    fn is_identifier_part(&self, ch: char) -> bool {
        POSTGRESQL.is_identifier_part(ch)
    }

    fn is_custom_operator_part(&self, ch: char) -> bool {
        POSTGRESQL.is_custom_operator_part(ch)
    }

    fn is_reserved_for_identifier(&self, keyword: Keyword) -> bool {
        POSTGRESQL.is_reserved_for_identifier(keyword)
    }

    fn is_table_alias(&self, keyword: &Keyword, parser: &mut Parser<'_>) -> bool {
        rockpool_budget::step();
        matches!(keyword, Keyword::FORMAT | Keyword::GLOBAL | Keyword::OPEN | Keyword::OUTPUT | Keyword::PARTITION)
            || POSTGRESQL.is_table_alias(keyword, parser)
    }

    fn is_column_alias(&self, keyword: &Keyword, parser: &mut Parser<'_>) -> bool {
        use Keyword as K;
        matches!(keyword, K::ANALYZE | K::CLUSTER | K::EXCLUDE | K::EXPLAIN | K::LATERAL | K::VALUES | K::VIEW)
            || (*keyword == K::END && (parser.peek_keyword(K::FROM) || parser.peek_token_ref().token == Token::Comma))
            || (!matches!(keyword, K::ON | K::FOR | K::WINDOW) && POSTGRESQL.is_column_alias(keyword, parser))
    }

    fn get_next_precedence(&self, parser: &Parser<'_>) -> Option<Result<u8, ParserError>> {
        rockpool_budget::step();
        match parser.peek_token_ref().token {
            // These bind tighter than `=`. They stay below `||`, since `a ~ b || c` has always been accepted.
            Token::Tilde | Token::TildeAsterisk | Token::ExclamationMarkTilde | Token::ExclamationMarkTildeAsterisk => {
                Some(Ok(self.prec_value(Precedence::PgOther) - 1))
            }
            _ if parser.peek_keyword(Keyword::MATCH) => Some(Ok(self.prec_unknown())),
            _ if parser.peek_keyword(Keyword::OPERATOR) && parser.peek_nth_token_ref(1).token != Token::LParen => {
                Some(Ok(self.prec_unknown()))
            }
            _ => POSTGRESQL.get_next_precedence(parser),
        }
    }

    fn prec_value(&self, precedence: Precedence) -> u8 {
        POSTGRESQL.prec_value(precedence)
    }

    as_postgresql! {
        supports_unicode_string_literal
        supports_filter_during_aggregation
        supports_group_by_expr
        supports_alter_user_as_alter_role
        allow_extract_custom
        allow_extract_single_quotes
        supports_create_index_with_clause
        supports_explain_with_utility_options
        supports_listen_notify
        supports_exclude_constraint
        supports_factorial_operator
        supports_bitwise_shift_operators
        supports_comment_on
        supports_load_extension
        supports_named_fn_args_with_colon_operator
        supports_named_fn_args_with_expr_name
        supports_empty_projections
        supports_nested_comments
        supports_string_escape_constant
        supports_numeric_literal_underscores
        supports_array_typedef_with_brackets
        supports_geometric_types
        supports_order_by_using_operator
        supports_set_names
        supports_alter_column_type_using
        supports_left_associative_joins_without_parens
        supports_notnull_operator
        supports_interval_options
        supports_insert_table_alias
        supports_create_table_like_parenthesized
        supports_select_wildcard_with_alias
        supports_comma_separated_trim
        supports_xml_expressions
        supports_aliased_function_args
    }

    fn parse_prefix(&self, parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
        rockpool_budget::step();
        if let Some((op, precedence)) = prefix_operator(&parser.peek_token_ref().token) {
            parser.advance_token();
            let operand = parser.parse_subexpr(self.prec_value(precedence));
            return Some(operand.map(|operand| Expr::UnaryOp { op, expr: Box::new(operand) }));
        }
        if starts_unusual_subquery(parser, 0) {
            parser.advance_token();
            let query = parser.parse_query();
            return Some(query.and_then(|query| parser.expect_token(&Token::RParen).map(|_| Expr::Subquery(query))));
        }
        if starts_literal_of_named_type(parser) {
            return Some(parse_literal_of_named_type(parser));
        }
        // `sqlparser` drops the precision of `INTERVAL(3) '...'`, so parse that form here.
        if !parser.peek_keyword(Keyword::INTERVAL) || parser.peek_nth_token_ref(1).token != Token::LParen {
            return None;
        }
        let precision = match &parser.peek_nth_token_ref(2).token {
            Token::Number(digits, false) => digits.parse().ok()?,
            _ => return None,
        };
        if !matches!(parser.peek_nth_token_ref(4).token, Token::SingleQuotedString(_)) {
            return None;
        }
        (0..4).for_each(|_| parser.advance_token());
        let data_type = ast::DataType::Interval { fields: None, precision: Some(precision) };
        let typed = |value| Expr::TypedString(ast::TypedString { data_type, value, uses_odbc_syntax: false });
        Some(parser.parse_value().map(typed))
    }

    fn parse_infix(&self, parser: &mut Parser<'_>, expr: &Expr, _precedence: u8) -> Option<Result<Expr, ParserError>> {
        if parser.parse_keyword(Keyword::COLLATE) {
            let collation = parser.parse_object_name(false);
            return Some(collation.map(|collation| Expr::Collate { expr: Box::new(expr.clone()), collation }));
        }
        if starts_unusual_quantifier(parser) {
            return Some(parse_quantified(parser, expr));
        }
        let not: &[Keyword] = if parser.peek_keyword(Keyword::NOT) { &[Keyword::NOT] } else { &[] };
        if parser.parse_keywords(&[not, &[Keyword::BETWEEN, Keyword::SYMMETRIC]].concat()) {
            return Some(parse_between_symmetric(parser, expr, !not.is_empty()));
        }
        // `sqlparser` takes the list in `IN ((SELECT 1), 2)` for a subquery.
        if token_after_inner_query(parser, not.len() + 1)
            .is_some_and(|next| *next != Token::RParen && !continues_query(next))
            && parser.parse_keywords(&[not, &[Keyword::IN]].concat())
        {
            return Some(parse_in_list(parser, expr, !not.is_empty()));
        }
        let plain = [not, &[Keyword::BETWEEN, Keyword::ASYMMETRIC]].concat();
        if parser.parse_keywords(&plain) {
            let between =
                parse_between_bounds(parser).map(|(low, high)| between_expr(expr, low, high, !not.is_empty()));
            return Some(between);
        }
        None
    }

    fn parse_statement(&self, parser: &mut Parser<'_>) -> Option<Result<Statement, ParserError>> {
        let temporary = match () {
            () if parser.parse_keywords(&[Keyword::CREATE, Keyword::SEQUENCE])
                || parser.parse_keywords(&[Keyword::CREATE, Keyword::UNLOGGED, Keyword::SEQUENCE]) =>
            {
                false
            }
            () if parser.parse_keywords(&[Keyword::CREATE, Keyword::TEMPORARY, Keyword::SEQUENCE])
                || parser.parse_keywords(&[Keyword::CREATE, Keyword::TEMP, Keyword::SEQUENCE]) =>
            {
                true
            }
            () => return None,
        };
        Some(parse_create_sequence(parser, temporary))
    }

    fn parse_column_option(
        &self,
        parser: &mut Parser<'_>,
    ) -> Result<Option<Result<Option<ColumnOption>, ParserError>>, ParserError> {
        let always = [Keyword::GENERATED, Keyword::ALWAYS, Keyword::AS, Keyword::IDENTITY];
        let by_default = [Keyword::GENERATED, Keyword::BY, Keyword::DEFAULT, Keyword::AS, Keyword::IDENTITY];
        let generated_as = match () {
            () if parser.parse_keywords(&always) => GeneratedAs::Always,
            () if parser.parse_keywords(&by_default) => GeneratedAs::ByDefault,
            () => return Ok(None),
        };
        let mut options = Vec::new();
        if parser.consume_token(&Token::LParen) {
            while let Some(option) = parse_sequence_option(parser)? {
                match option {
                    SequenceOption::Plain(option) => options.push(option),
                    // An identity column determines its sequence's type and owner, so these options are rejected.
                    SequenceOption::Type(_) | SequenceOption::OwnedBy(_) | SequenceOption::Restart(_) => {
                        return parser.expected_ref("an option of an identity's sequence", parser.peek_token_ref());
                    }
                }
            }
            parser.expect_token(&Token::RParen)?;
        }
        Ok(Some(Ok(Some(ColumnOption::Generated {
            generated_as,
            sequence_options: Some(options),
            generation_expr: None,
            generation_expr_mode: None,
            generated_keyword: true,
        }))))
    }
}

/// Returns a prefix operator with its precedence in PostgreSQL, where `-2 ^ 2` is 4 and `@ -3 + 1` is 2.
fn prefix_operator(token: &Token) -> Option<(ast::UnaryOperator, Precedence)> {
    Some(match token {
        Token::Minus => (ast::UnaryOperator::Minus, Precedence::Caret),
        Token::Plus => (ast::UnaryOperator::Plus, Precedence::Caret),
        Token::Tilde => (ast::UnaryOperator::BitwiseNot, Precedence::PgOther),
        Token::AtSign => (ast::UnaryOperator::PGAbs, Precedence::PgOther),
        Token::PGSquareRoot => (ast::UnaryOperator::PGSquareRoot, Precedence::PgOther),
        Token::PGCubeRoot => (ast::UnaryOperator::PGCubeRoot, Precedence::PgOther),
        _ => return None,
    })
}

/// Detects `(VALUES (1))` and `((SELECT 1) UNION SELECT 2)`, which `sqlparser` takes for nested expressions.
fn starts_unusual_subquery(parser: &Parser<'_>, ahead: usize) -> bool {
    let token = |at: usize| &parser.token_at(parser.index() + ahead + at).token;
    matches!((token(0), token(1), token(2)), (Token::LParen, Token::Word(word), Token::LParen) if word.keyword == Keyword::VALUES)
        || token_after_inner_query(parser, ahead).is_some_and(continues_query)
}

/// Detects `operator ANY (...)` with an operator or a subquery that `sqlparser` may not accept there.
fn starts_unusual_quantifier(parser: &Parser<'_>) -> bool {
    let [operator, quantifier, open] = parser.peek_tokens_ref().map(|it| &it.token);
    let is_quantifier =
        matches!(quantifier, Token::Word(it) if matches!(it.keyword, Keyword::ANY | Keyword::SOME | Keyword::ALL));
    match operator {
        _ if !is_quantifier || *open != Token::LParen => false,
        Token::Word(_) | Token::DoubleEq => false,
        Token::Eq | Token::Neq | Token::Lt | Token::LtEq | Token::Gt | Token::GtEq => {
            starts_unusual_subquery(parser, 2)
        }
        _ => true,
    }
}

fn parse_quantified(parser: &mut Parser<'_>, left: &Expr) -> Result<Expr, ParserError> {
    let compare_op = ast::BinaryOperator::Custom(parser.next_token().token.to_string());
    let quantifier = parser.expect_one_of_keywords(&[Keyword::ANY, Keyword::SOME, Keyword::ALL])?;
    let (left, right) = (Box::new(left.clone()), Box::new(parser.parse_prefix()?));
    Ok(match quantifier {
        Keyword::ALL => Expr::AllOp { left, compare_op, right },
        other => Expr::AnyOp { left, compare_op, right, is_some: other == Keyword::SOME },
    })
}

/// Detects a literal such as `mood 'ok'`, which `sqlparser` accepts only for the types that are its keywords.
fn starts_literal_of_named_type(parser: &Parser<'_>) -> bool {
    let token = |at: usize| &parser.token_at(parser.index() + at).token;
    match (token(0), token(1)) {
        (
            Token::Word(name),
            Token::SingleQuotedString(_) | Token::EscapedStringLiteral(_) | Token::DollarQuotedString(_),
        ) => matches!(name.keyword, Keyword::NoKeyword | Keyword::NAME),
        (Token::Word(_), Token::Period) => {
            matches!((token(2), token(3)), (Token::Word(_), Token::SingleQuotedString(_)))
        }
        _ => false,
    }
}

fn parse_literal_of_named_type(parser: &mut Parser<'_>) -> Result<Expr, ParserError> {
    let data_type = ast::DataType::Custom(parser.parse_object_name(false)?, vec![]);
    Ok(Expr::TypedString(ast::TypedString { data_type, value: parser.parse_value()?, uses_odbc_syntax: false }))
}

/// If `((query)` starts `ahead` tokens from here, returns the token that follows it.
fn token_after_inner_query<'p>(parser: &'p Parser<'_>, ahead: usize) -> Option<&'p Token> {
    // The tokens have no whitespace left, so they can be indexed directly.
    let token = |at: usize| &parser.token_at(parser.index() + ahead + at).token;
    let has_keyword =
        |at: usize, keywords: &[Keyword]| matches!(token(at), Token::Word(word) if keywords.contains(&word.keyword));
    let brackets = (0..).take_while(|at| *token(*at) == Token::LParen).count();
    if brackets < 2 || !has_keyword(brackets, &[Keyword::SELECT, Keyword::VALUES, Keyword::WITH]) {
        return None;
    }
    let (mut at, mut depth) = (brackets, brackets);
    while depth > 1 {
        match token(at) {
            Token::LParen => depth += 1,
            Token::RParen => depth -= 1,
            Token::EOF => return None,
            _ => {}
        }
        at += 1;
    }
    Some(token(at))
}

fn continues_query(token: &Token) -> bool {
    use Keyword as K;
    let keywords = [K::UNION, K::INTERSECT, K::EXCEPT, K::ORDER, K::LIMIT, K::OFFSET, K::FETCH, K::FOR];
    matches!(token, Token::Word(word) if keywords.contains(&word.keyword))
}

fn parse_in_list(parser: &mut Parser<'_>, expr: &Expr, negated: bool) -> Result<Expr, ParserError> {
    parser.expect_token(&Token::LParen)?;
    let list = parser.parse_comma_separated(Parser::parse_expr)?;
    parser.expect_token(&Token::RParen).map(|_| Expr::InList { expr: Box::new(expr.clone()), list, negated })
}

fn parse_between_bounds(parser: &mut Parser<'_>) -> Result<(Expr, Expr), ParserError> {
    let precedence = POSTGRESQL.prec_value(Precedence::Between);
    let low = parser.parse_subexpr(precedence)?;
    parser.expect_keyword(Keyword::AND)?;
    Ok((low, parser.parse_subexpr(precedence)?))
}

fn between_expr(expr: &Expr, low: Expr, high: Expr, negated: bool) -> Expr {
    Expr::Between { expr: Box::new(expr.clone()), negated, low: Box::new(low), high: Box::new(high) }
}

/// Expands `x BETWEEN SYMMETRIC a AND b` into an OR over both orders of the bounds.
fn parse_between_symmetric(parser: &mut Parser<'_>, expr: &Expr, negated: bool) -> Result<Expr, ParserError> {
    let (low, high) = parse_between_bounds(parser)?;
    // Each copied node counts as a step, because nesting doubles them.
    for operand in [expr, &low, &high] {
        let _ = ast::visit_expressions(operand, |_| {
            rockpool_budget::step();
            ControlFlow::<()>::Continue(())
        });
    }
    let one = between_expr(expr, low.clone(), high.clone(), false);
    rockpool_budget::checkpoint();
    let other = between_expr(expr, high, low, false);
    let either = Expr::BinaryOp { left: Box::new(one), op: ast::BinaryOperator::Or, right: Box::new(other) };
    let either = Expr::Nested(Box::new(either));
    Ok(if negated { Expr::UnaryOp { op: ast::UnaryOperator::Not, expr: Box::new(either) } } else { either })
}

/// One option of CREATE or ALTER SEQUENCE. Options may appear in any order.
#[derive(Clone, Debug)]
pub enum SequenceOption {
    Plain(SequenceOptions),
    /// `AS type`
    Type(ast::DataType),
    /// `OWNED BY table.column`; `None` is `OWNED BY NONE`.
    OwnedBy(Option<ast::ObjectName>),
    /// `RESTART [WITH n]`
    Restart(Option<Expr>),
}

/// Parses the next sequence option, if there is one.
pub(super) fn parse_sequence_option(parser: &mut Parser<'_>) -> Result<Option<SequenceOption>, ParserError> {
    use SequenceOption::Plain;
    Ok(Some(if parser.parse_keyword(Keyword::INCREMENT) {
        let by = parser.parse_keyword(Keyword::BY);
        Plain(SequenceOptions::IncrementBy(parser.parse_number()?, by))
    } else if parser.parse_keyword(Keyword::MINVALUE) {
        Plain(SequenceOptions::MinValue(Some(parser.parse_number()?)))
    } else if parser.parse_keyword(Keyword::MAXVALUE) {
        Plain(SequenceOptions::MaxValue(Some(parser.parse_number()?)))
    } else if parser.parse_keywords(&[Keyword::NO, Keyword::MINVALUE]) {
        Plain(SequenceOptions::MinValue(None))
    } else if parser.parse_keywords(&[Keyword::NO, Keyword::MAXVALUE]) {
        Plain(SequenceOptions::MaxValue(None))
    } else if parser.parse_keywords(&[Keyword::NO, Keyword::CYCLE]) {
        Plain(SequenceOptions::Cycle(true))
    } else if parser.parse_keyword(Keyword::CYCLE) {
        Plain(SequenceOptions::Cycle(false))
    } else if parser.parse_keyword(Keyword::START) {
        let with = parser.parse_keyword(Keyword::WITH);
        Plain(SequenceOptions::StartWith(parser.parse_number()?, with))
    } else if parser.parse_keyword(Keyword::CACHE) {
        Plain(SequenceOptions::Cache(parser.parse_number()?))
    } else if parser.parse_keyword(Keyword::RESTART) {
        let with = parser.parse_keyword(Keyword::WITH);
        let signed = matches!(parser.peek_token_ref().token, Token::Number(..) | Token::Minus | Token::Plus);
        SequenceOption::Restart(if with || signed { Some(parser.parse_number()?) } else { None })
    } else if parser.parse_keyword(Keyword::AS) {
        SequenceOption::Type(parser.parse_data_type()?)
    } else if parser.parse_keywords(&[Keyword::OWNED, Keyword::BY]) {
        let none = parser.parse_keyword(Keyword::NONE);
        SequenceOption::OwnedBy(if none { None } else { Some(parser.parse_object_name(false)?) })
    } else {
        return Ok(None);
    }))
}

fn parse_create_sequence(parser: &mut Parser<'_>, temporary: bool) -> Result<Statement, ParserError> {
    let if_not_exists = parser.parse_keywords(&[Keyword::IF, Keyword::NOT, Keyword::EXISTS]);
    let name = parser.parse_object_name(false)?;
    let (mut data_type, mut owned_by, mut sequence_options) = (None, None, Vec::new());
    while let Some(option) = parse_sequence_option(parser)? {
        match option {
            SequenceOption::Plain(option) => sequence_options.push(option),
            SequenceOption::Type(ty) => data_type = Some(ty),
            SequenceOption::OwnedBy(column) => owned_by = column,
            SequenceOption::Restart(_) => {
                parser.prev_token();
                return parser.expected_ref("an option of CREATE SEQUENCE", parser.peek_token_ref());
            }
        }
    }
    Ok(Statement::CreateSequence { temporary, if_not_exists, name, data_type, sequence_options, owned_by })
}

/// Returns the unquoted word `at` tokens ahead in upper case, or an empty string for any other token.
pub(super) fn peek_word_uppercase(parser: &Parser<'_>, at: usize) -> String {
    match &parser.peek_nth_token_ref(at).token {
        Token::Word(word) if word.quote_style.is_none() => word.value.to_uppercase(),
        _ => String::new(),
    }
}
