//! Parses the statements on enums, domains and composite types.

use sqlparser::ast::{self, DataType, Ident, ObjectName};
use sqlparser::keywords::Keyword;
use sqlparser::parser::Parser;
use sqlparser::tokenizer::Token;

use super::definition::{Parsed, take_any, take_words, unexpected};
use super::dialect::peek_word_uppercase;

#[derive(Clone, Debug)]
pub struct TypeStatement {
    pub tag: &'static str,
    /// True if the statement says DOMAIN, and so takes no other kind of type.
    pub domain_only: bool,
    /// Only DROP has more than one.
    pub names: Vec<ObjectName>,
    pub action: TypeAction,
}

#[derive(Clone, Debug)]
pub enum TypeAction {
    CreateEnum(Vec<String>),
    CreateComposite(Vec<AttributeChange>),
    CreateDomain(DataType, Vec<DomainChange>),
    Drop {
        if_exists: bool,
        cascade: bool,
    },
    Comment {
        constraint: Option<Ident>,
        text: Option<String>,
    },
    Rename(Ident),
    SetSchema(Ident),
    Owner(ast::Owner),
    Enum(EnumChange),
    /// Each change, and whether CASCADE passes it on to typed tables.
    Attributes(Vec<(AttributeChange, bool)>),
    Domain(DomainChange),
    Unsupported(&'static str),
}

#[derive(Clone, Debug)]
pub enum EnumChange {
    /// `beside` is an existing label, and whether the new one comes after it.
    Add {
        label: String,
        if_not_exists: bool,
        beside: Option<(String, bool)>,
    },
    Rename(String, String),
}

#[derive(Clone, Debug)]
pub enum AttributeChange {
    Add(Ident, DataType, Option<ObjectName>),
    Retype(Ident, DataType, Option<ObjectName>),
    Drop { name: Ident, if_exists: bool },
    Rename(Ident, Ident),
}

#[derive(Clone, Debug)]
pub enum DomainChange {
    Default(Option<Box<ast::Expr>>),
    NotNull(bool),
    Collate(ObjectName),
    AddCheck { name: Option<Ident>, condition: Box<ast::Expr>, valid: bool },
    DropCheck { name: Ident, if_exists: bool },
    RenameCheck(Ident, Ident),
    Validate(Ident),
}

const FIRST_WORDS: [&str; 8] = [
    "CREATE TYPE",
    "CREATE DOMAIN",
    "ALTER TYPE",
    "ALTER DOMAIN",
    "DROP TYPE",
    "DROP DOMAIN",
    "COMMENT ON TYPE",
    "COMMENT ON DOMAIN",
];

pub(super) fn parse_type_statement(parser: &mut Parser<'_>) -> Parsed<Option<TypeStatement>> {
    if ![Keyword::CREATE, Keyword::ALTER, Keyword::DROP, Keyword::COMMENT].into_iter().any(|it| parser.peek_keyword(it))
    {
        return Ok(None);
    }
    let constraint = parse_constraint_on_domain(parser)?;
    let words = constraint.as_ref().map(|_| "COMMENT ON DOMAIN");
    let Some(words) = words.or_else(|| FIRST_WORDS.into_iter().find(|words| take_words(parser, words))) else {
        return Ok(None);
    };
    let (domain_only, drops) = (words.ends_with("DOMAIN"), words.starts_with("DROP"));
    let if_exists = drops && take_words(parser, "IF EXISTS");
    let mut names = vec![parser.parse_object_name(false)?];
    while drops && parser.consume_token(&Token::Comma) {
        names.push(parser.parse_object_name(false)?);
    }
    let (tag, action) = match words {
        "CREATE TYPE" => (words, parse_create_type(parser)?),
        "CREATE DOMAIN" => (words, parse_create_domain(parser)?),
        "ALTER TYPE" | "ALTER DOMAIN" => (words, parse_alter(parser, domain_only)?),
        _ if drops => (words, TypeAction::Drop { if_exists, cascade: parse_cascade(parser) }),
        _ => {
            parser.expect_keyword(Keyword::IS)?;
            let text = if take_words(parser, "NULL") { None } else { Some(parse_string(parser)?) };
            ("COMMENT", TypeAction::Comment { constraint, text })
        }
    };
    Ok(Some(TypeStatement { tag, domain_only, names, action }))
}

/// Consumes `COMMENT ON CONSTRAINT name ON DOMAIN`, unless `domain` is the name of a table there.
fn parse_constraint_on_domain(parser: &mut Parser<'_>) -> Parsed<Option<Ident>> {
    let has_name =
        matches!(parser.peek_nth_token_ref(6).token, Token::Word(_)) && peek_word_uppercase(parser, 6) != "IS";
    if !has_name || peek_word_uppercase(parser, 5) != "DOMAIN" || !take_words(parser, "COMMENT ON CONSTRAINT") {
        return Ok(None);
    }
    let name = parser.parse_identifier()?;
    parser.expect_keywords(&[Keyword::ON, Keyword::DOMAIN]).map(|()| Some(name))
}

fn parse_string(parser: &mut Parser<'_>) -> Parsed<String> {
    let text = match &parser.peek_token_ref().token {
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) | Token::UnicodeStringLiteral(text) => {
            text.clone()
        }
        Token::DollarQuotedString(quoted) => quoted.value.clone(),
        _ => return unexpected(parser, "a string"),
    };
    parser.advance_token();
    Ok(text)
}

fn parse_cascade(parser: &mut Parser<'_>) -> bool {
    !take_words(parser, "RESTRICT") && take_words(parser, "CASCADE")
}

/// Parses a list in parentheses, which may be empty.
fn parse_list<T>(parser: &mut Parser<'_>, item: fn(&mut Parser<'_>) -> Parsed<T>) -> Parsed<Vec<T>> {
    parser.expect_token(&Token::LParen)?;
    let items = parser.parse_comma_separated0(item, Token::RParen)?;
    parser.expect_token(&Token::RParen).map(|_| items)
}

fn parse_renaming<T>(parser: &mut Parser<'_>, name: fn(&mut Parser<'_>) -> Parsed<T>) -> Parsed<(T, T)> {
    let old = name(parser)?;
    parser.expect_keyword(Keyword::TO)?;
    Ok((old, name(parser)?))
}

fn skip_unsupported(parser: &mut Parser<'_>, what: &'static str) -> TypeAction {
    while !matches!(parser.peek_token_ref().token, Token::EOF | Token::SemiColon) {
        parser.advance_token();
    }
    TypeAction::Unsupported(what)
}

fn parse_create_type(parser: &mut Parser<'_>) -> Parsed<TypeAction> {
    match () {
        () if take_words(parser, "AS ENUM") => parse_list(parser, parse_string).map(TypeAction::CreateEnum),
        () if take_words(parser, "AS RANGE") => Ok(skip_unsupported(parser, "CREATE TYPE AS RANGE")),
        () if take_words(parser, "AS") => parse_list(parser, parse_attribute).map(TypeAction::CreateComposite),
        () if matches!(parser.peek_token_ref().token, Token::Word(_)) => unexpected(parser, "AS"),
        () => Ok(skip_unsupported(parser, "CREATE TYPE for a base type or a shell type")),
    }
}

fn parse_collation(parser: &mut Parser<'_>) -> Parsed<Option<ObjectName>> {
    take_words(parser, "COLLATE").then(|| parser.parse_object_name(false)).transpose()
}

fn parse_attribute(parser: &mut Parser<'_>) -> Parsed<AttributeChange> {
    Ok(AttributeChange::Add(parser.parse_identifier()?, parser.parse_data_type()?, parse_collation(parser)?))
}

fn parse_create_domain(parser: &mut Parser<'_>) -> Parsed<TypeAction> {
    take_words(parser, "AS");
    let (base, mut clauses) = (parser.parse_data_type()?, Vec::new());
    while !matches!(parser.peek_token_ref().token, Token::EOF | Token::SemiColon) {
        let name = parse_constraint_name(parser)?;
        let start = parser.peek_token();
        // As a column option, a default ends before NOT NULL.
        clauses.push(match parser.parse_optional_column_option()? {
            Some(ast::ColumnOption::NotNull) => DomainChange::NotNull(true),
            Some(ast::ColumnOption::Null) => DomainChange::NotNull(false),
            Some(ast::ColumnOption::Default(value)) => DomainChange::Default(Some(Box::new(value))),
            Some(ast::ColumnOption::Collation(collation)) => DomainChange::Collate(collation),
            Some(ast::ColumnOption::Check(check)) => {
                DomainChange::AddCheck { name, condition: check.expr, valid: true }
            }
            _ => return parser.expected_ref("a constraint of a domain", &start),
        });
    }
    Ok(TypeAction::CreateDomain(base, clauses))
}

fn parse_constraint_name(parser: &mut Parser<'_>) -> Parsed<Option<Ident>> {
    take_words(parser, "CONSTRAINT").then(|| parser.parse_identifier()).transpose()
}

fn parse_alter(parser: &mut Parser<'_>, is_domain: bool) -> Parsed<TypeAction> {
    Ok(match () {
        () if take_words(parser, "RENAME TO") => TypeAction::Rename(parser.parse_identifier()?),
        () if take_words(parser, "SET SCHEMA") => TypeAction::SetSchema(parser.parse_identifier()?),
        () if take_words(parser, "OWNER TO") => TypeAction::Owner(parser.parse_owner()?),
        () if is_domain => TypeAction::Domain(parse_domain_change(parser)?),
        () if take_words(parser, "ADD VALUE") => {
            let (if_not_exists, label) = (take_words(parser, "IF NOT EXISTS"), parse_string(parser)?);
            let after = take_words(parser, "AFTER");
            let beside =
                if after || take_words(parser, "BEFORE") { Some((parse_string(parser)?, after)) } else { None };
            TypeAction::Enum(EnumChange::Add { label, if_not_exists, beside })
        }
        () if take_words(parser, "RENAME VALUE") => {
            let (old, new) = parse_renaming(parser, parse_string)?;
            TypeAction::Enum(EnumChange::Rename(old, new))
        }
        () if take_words(parser, "SET") => skip_unsupported(parser, "ALTER TYPE ... SET"),
        () => TypeAction::Attributes(
            parser.parse_comma_separated(|parser| Ok((parse_attribute_change(parser)?, parse_cascade(parser))))?,
        ),
    })
}

fn parse_attribute_change(parser: &mut Parser<'_>) -> Parsed<AttributeChange> {
    Ok(match () {
        () if take_words(parser, "ADD ATTRIBUTE") => parse_attribute(parser)?,
        () if take_words(parser, "DROP ATTRIBUTE") => {
            AttributeChange::Drop { if_exists: take_words(parser, "IF EXISTS"), name: parser.parse_identifier()? }
        }
        () if take_words(parser, "RENAME ATTRIBUTE") => {
            let (old, new) = parse_renaming(parser, |parser| parser.parse_identifier())?;
            AttributeChange::Rename(old, new)
        }
        () if take_words(parser, "ALTER ATTRIBUTE") => {
            let name = parser.parse_identifier()?;
            if !take_any(parser, &["TYPE", "SET DATA TYPE"]) {
                return unexpected(parser, "TYPE");
            }
            AttributeChange::Retype(name, parser.parse_data_type()?, parse_collation(parser)?)
        }
        () => return unexpected(parser, "an action of ALTER TYPE"),
    })
}

fn parse_domain_change(parser: &mut Parser<'_>) -> Parsed<DomainChange> {
    Ok(match () {
        () if take_words(parser, "SET DEFAULT") => DomainChange::Default(Some(Box::new(parser.parse_expr()?))),
        () if take_words(parser, "DROP DEFAULT") => DomainChange::Default(None),
        () if take_words(parser, "SET NOT NULL") => DomainChange::NotNull(true),
        () if take_words(parser, "DROP NOT NULL") => DomainChange::NotNull(false),
        () if take_words(parser, "VALIDATE CONSTRAINT") => DomainChange::Validate(parser.parse_identifier()?),
        () if take_words(parser, "RENAME CONSTRAINT") => {
            let (old, new) = parse_renaming(parser, |parser| parser.parse_identifier())?;
            DomainChange::RenameCheck(old, new)
        }
        () if take_words(parser, "DROP CONSTRAINT") => {
            let (if_exists, name) = (take_words(parser, "IF EXISTS"), parser.parse_identifier()?);
            parse_cascade(parser);
            DomainChange::DropCheck { name, if_exists }
        }
        () => {
            parser.expect_keyword(Keyword::ADD)?;
            let name = parse_constraint_name(parser)?;
            parser.expect_keyword(Keyword::CHECK)?;
            parser.expect_token(&Token::LParen)?;
            let condition = Box::new(parser.parse_expr()?);
            parser.expect_token(&Token::RParen)?;
            DomainChange::AddCheck { name, condition, valid: !take_words(parser, "NOT VALID") }
        }
    })
}
