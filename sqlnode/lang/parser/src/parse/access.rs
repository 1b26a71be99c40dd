//! Parses GRANT, REVOKE, SET ROLE, default privileges, policies, DROP OWNED and REASSIGN OWNED.

use std::ops::Range;

use rockpool_catalog::ObjectClass;
use rockpool_types::Privileges;
use sqlparser::ast::{self, Ident, ObjectName, Owner};
use sqlparser::parser::{IsOptional, Parser, ParserError};
use sqlparser::tokenizer::{Location, Token};

use super::definition::{take_any, take_words, unexpected};
use super::dialect::peek_word_uppercase;
use super::kind::{SetValue, StatementKind};
use crate::name::case_fold_ident;

type Parsed<T> = Result<T, ParserError>;

#[derive(Clone, Debug)]
pub enum AccessStatement {
    Privileges(Grant, Targets),
    /// The items of the grant are roles.
    Membership {
        grant: Grant,
        tag: &'static str,
    },
    Defaults {
        roles: Vec<Owner>,
        schemas: Vec<Ident>,
        class: ObjectClass,
        grant: Grant,
    },
    Policy {
        name: Ident,
        table: ObjectName,
        action: Box<PolicyAction>,
    },
    DropOwned {
        roles: Vec<Owner>,
        cascade: bool,
    },
    ReassignOwned {
        roles: Vec<Owner>,
        to: Owner,
    },
}

/// What all forms of GRANT and REVOKE share.
#[derive(Clone, Debug, Default)]
pub struct Grant {
    pub is_revoke: bool,
    /// Each privilege with the columns that it is limited to. `None` stands for ALL.
    pub items: Vec<(Option<Ident>, Vec<Ident>)>,
    pub grantees: Vec<Owner>,
    /// True if the grant or admin option is granted too, or if it alone is revoked.
    pub option: bool,
    pub granted_by: Option<Owner>,
    pub cascade: bool,
}

#[derive(Clone, Debug)]
pub enum Targets {
    /// Objects of the kind that a keyword names.
    Named(&'static str, Vec<ObjectName>),
    /// `ALL ... IN SCHEMA`, with the singular keyword.
    InSchemas(&'static str, Vec<Ident>),
    Routines(Option<rockpool_catalog::RoutineKind>, Vec<super::RoutineName>),
    Unsupported(&'static str),
}

#[derive(Clone, Debug)]
pub enum PolicyAction {
    Create { is_permissive: bool, command: Option<Privileges>, clauses: PolicyClauses },
    Alter(PolicyClauses),
    Rename(Ident),
    Comment(Option<String>),
    Drop { if_exists: bool },
}

#[derive(Clone, Debug)]
pub struct PolicyClauses {
    pub roles: Option<Vec<Owner>>,
    pub using: Option<WrittenCondition>,
    pub check: Option<WrittenCondition>,
}

/// A condition with its place in the text, including its parentheses.
pub type WrittenCondition = (ast::Expr, Range<Location>);

pub(super) fn parse_access_statement(parser: &mut Parser<'_>) -> Parsed<Option<AccessStatement>> {
    Ok(Some(match peek_word_uppercase(parser, 0).as_str() {
        "GRANT" | "REVOKE" => parse_grant(parser)?,
        "ALTER" if take_words(parser, "ALTER DEFAULT PRIVILEGES") => parse_defaults(parser)?,
        "ALTER" if take_words(parser, "ALTER GROUP") => parse_alter_group(parser)?,
        "DROP" if take_words(parser, "DROP OWNED BY") => {
            AccessStatement::DropOwned { roles: parse_roles(parser)?, cascade: parse_cascade(parser) }
        }
        "REASSIGN" if take_words(parser, "REASSIGN OWNED BY") => {
            let roles = parse_roles(parser)?;
            expect(parser, "TO")?;
            AccessStatement::ReassignOwned { roles, to: parser.parse_owner()? }
        }
        verb @ ("CREATE" | "ALTER" | "DROP") if take_words(parser, &format!("{verb} POLICY")) => {
            parse_policy(parser, verb)?
        }
        "COMMENT" if take_words(parser, "COMMENT ON POLICY") => parse_policy(parser, "COMMENT")?,
        _ => return Ok(None),
    }))
}

/// Parses `SET [SESSION | LOCAL] { ROLE | SESSION AUTHORIZATION } [TO] name`.
pub(super) fn parse_set_role(parser: &mut Parser<'_>) -> Parsed<Option<StatementKind>> {
    const FORMS: [&str; 6] = [
        "SET ROLE",
        "SET SESSION ROLE",
        "SET LOCAL ROLE",
        "SET SESSION AUTHORIZATION",
        "SET SESSION SESSION AUTHORIZATION",
        "SET LOCAL SESSION AUTHORIZATION",
    ];
    // A setting such as `role.name` is no role.
    if peek_word_uppercase(parser, 0) != "SET" || (2..4).any(|at| parser.peek_nth_token_ref(at).token == Token::Period)
    {
        return Ok(None);
    }
    let Some(form) = FORMS.into_iter().find(|form| take_words(parser, form)) else { return Ok(None) };
    if !parser.consume_token(&Token::Eq) {
        take_words(parser, "TO");
    }
    let value = match take_words(parser, "DEFAULT") {
        true => SetValue::Default,
        false => SetValue::Values(vec![case_fold_ident(&parser.parse_identifier()?)]),
    };
    let name = if form.ends_with("ROLE") { "role" } else { "session_authorization" };
    Ok(Some(StatementKind::Set { name: name.to_owned(), value, local: form.contains("LOCAL") }))
}

fn expect(parser: &mut Parser<'_>, phrase: &str) -> Parsed<()> {
    if take_words(parser, phrase) { Ok(()) } else { unexpected(parser, phrase) }
}

/// Consumes one of several phrases, and returns the value that goes with it.
fn choose<T: Copy>(parser: &mut Parser<'_>, choices: &[(&str, T)]) -> Parsed<T> {
    let chosen = choices.iter().find(|(phrase, _)| take_words(parser, phrase));
    chosen.map_or_else(|| unexpected(parser, choices[0].0), |(_, value)| Ok(*value))
}

fn parse_roles(parser: &mut Parser<'_>) -> Parsed<Vec<Owner>> {
    parser.parse_comma_separated(|parser| {
        take_words(parser, "GROUP");
        parser.parse_owner()
    })
}

fn parse_cascade(parser: &mut Parser<'_>) -> bool {
    !take_words(parser, "RESTRICT") && take_words(parser, "CASCADE")
}

fn parse_grant(parser: &mut Parser<'_>) -> Parsed<AccessStatement> {
    let is_admin_option = peek_word_uppercase(parser, 1) == "ADMIN";
    let head = parse_grant_head(parser)?;
    if !(head.option && is_admin_option) && take_words(parser, "ON") {
        let targets = parse_targets(parser)?;
        return Ok(AccessStatement::Privileges(parse_grant_tail(parser, head, "WITH GRANT OPTION")?, targets));
    }
    if (head.option && !is_admin_option)
        || head.items.iter().any(|(name, columns)| name.is_none() || !columns.is_empty())
    {
        return unexpected(parser, "ON");
    }
    let tag = if head.is_revoke { "REVOKE ROLE" } else { "GRANT ROLE" };
    Ok(AccessStatement::Membership { grant: parse_grant_tail(parser, head, "WITH ADMIN OPTION")?, tag })
}

fn parse_grant_head(parser: &mut Parser<'_>) -> Parsed<Grant> {
    let is_revoke = choose(parser, &[("GRANT", false), ("REVOKE", true)])?;
    let option = is_revoke && take_any(parser, &["GRANT OPTION FOR", "ADMIN OPTION FOR"]);
    let columns = |parser: &mut Parser<'_>| parser.parse_parenthesized_column_list(IsOptional::Optional, false);
    let items = match take_any(parser, &["ALL PRIVILEGES", "ALL"]) {
        true => vec![(None, columns(parser)?)],
        false => parser.parse_comma_separated(|parser| Ok((Some(parser.parse_identifier()?), columns(parser)?)))?,
    };
    Ok(Grant { is_revoke, option, items, ..Grant::default() })
}

fn parse_grant_tail(parser: &mut Parser<'_>, mut grant: Grant, option: &str) -> Parsed<Grant> {
    expect(parser, if grant.is_revoke { "FROM" } else { "TO" })?;
    grant.grantees = parse_roles(parser)?;
    grant.option |= !grant.is_revoke && take_words(parser, option);
    grant.granted_by = take_words(parser, "GRANTED BY").then(|| parser.parse_owner()).transpose()?;
    grant.cascade = grant.is_revoke && parse_cascade(parser);
    Ok(grant)
}

/// Returns true if the token at this distance ends the list of a grant's objects.
fn ends_targets(parser: &Parser<'_>, at: usize) -> bool {
    matches!(parser.peek_nth_token_ref(at).token, Token::EOF | Token::SemiColon)
        || matches!(peek_word_uppercase(parser, at).as_str(), "TO" | "FROM")
}

fn parse_targets(parser: &mut Parser<'_>) -> Parsed<Targets> {
    const IN_SCHEMAS: [&str; 5] = ["TABLE", "SEQUENCE", "FUNCTION", "PROCEDURE", "ROUTINE"];
    const NAMED: [&str; 7] = ["TABLE", "SEQUENCE", "SCHEMA", "DATABASE", "TYPE", "DOMAIN", "LANGUAGE"];
    const UNSUPPORTED: [&str; 5] =
        ["FOREIGN DATA WRAPPER", "FOREIGN SERVER", "LARGE OBJECT", "PARAMETER", "TABLESPACE"];
    if let Some(kind) = IN_SCHEMAS.into_iter().find(|kind| take_words(parser, &format!("ALL {kind}S IN SCHEMA"))) {
        return Ok(Targets::InSchemas(kind, parser.parse_comma_separated(Parser::parse_identifier)?));
    }
    // A word such as `language` is a table's name unless another name follows it.
    let has_kind = matches!(parser.peek_nth_token_ref(1).token, Token::Word(_)) && !ends_targets(parser, 1);
    if let Some(kind) = UNSUPPORTED.into_iter().find(|kind| has_kind && take_words(parser, kind)) {
        while !ends_targets(parser, 0) {
            parser.advance_token();
        }
        return Ok(Targets::Unsupported(kind));
    }
    if has_kind && let Some(noun) = super::routine::take_choice(parser, &super::routine::NOUNS) {
        return Ok(Targets::Routines(noun.kind, parser.parse_comma_separated(super::routine::parse_routine_name)?));
    }
    let kind = NAMED.into_iter().find(|kind| has_kind && take_words(parser, kind)).unwrap_or("TABLE");
    Ok(Targets::Named(kind, parser.parse_comma_separated(|parser| parser.parse_object_name(false))?))
}

fn parse_defaults(parser: &mut Parser<'_>) -> Parsed<AccessStatement> {
    use ObjectClass::{Function, Schema, Sequence, Table, Type};
    let (mut roles, mut schemas) = (Vec::new(), Vec::new());
    loop {
        if roles.is_empty() && take_any(parser, &["FOR ROLE", "FOR USER"]) {
            roles = parse_roles(parser)?;
        } else if schemas.is_empty() && take_words(parser, "IN SCHEMA") {
            schemas = parser.parse_comma_separated(Parser::parse_identifier)?;
        } else {
            break;
        }
    }
    let head = parse_grant_head(parser)?;
    expect(parser, "ON")?;
    let classes = [
        ("TABLES", Table),
        ("SEQUENCES", Sequence),
        ("FUNCTIONS", Function),
        ("ROUTINES", Function),
        ("TYPES", Type),
        ("SCHEMAS", Schema),
    ];
    let class = choose(parser, &classes)?;
    Ok(AccessStatement::Defaults { roles, schemas, class, grant: parse_grant_tail(parser, head, "WITH GRANT OPTION")? })
}

fn parse_alter_group(parser: &mut Parser<'_>) -> Parsed<AccessStatement> {
    let items = vec![(Some(parser.parse_identifier()?), vec![])];
    let is_revoke = choose(parser, &[("ADD USER", false), ("DROP USER", true)])?;
    let grant = Grant { is_revoke, items, grantees: parse_roles(parser)?, ..Grant::default() };
    Ok(AccessStatement::Membership { grant, tag: "ALTER ROLE" })
}

fn parse_policy(parser: &mut Parser<'_>, verb: &str) -> Parsed<AccessStatement> {
    let if_exists = verb == "DROP" && take_words(parser, "IF EXISTS");
    let name = parser.parse_identifier()?;
    expect(parser, "ON")?;
    let table = parser.parse_object_name(false)?;
    let action = match verb {
        "CREATE" => {
            use Privileges as P;
            let commands = [("SELECT", P::SELECT), ("INSERT", P::INSERT), ("UPDATE", P::UPDATE), ("DELETE", P::DELETE)];
            let is_permissive = take_words(parser, "AS PERMISSIVE") || !take_words(parser, "AS RESTRICTIVE");
            let has_command = !take_words(parser, "FOR ALL") && take_words(parser, "FOR");
            let command = has_command.then(|| choose(parser, &commands)).transpose()?;
            PolicyAction::Create { is_permissive, command, clauses: parse_policy_clauses(parser)? }
        }
        "ALTER" if take_words(parser, "RENAME TO") => PolicyAction::Rename(parser.parse_identifier()?),
        "ALTER" => PolicyAction::Alter(parse_policy_clauses(parser)?),
        "COMMENT" if take_words(parser, "IS NULL") => PolicyAction::Comment(None),
        "COMMENT" => PolicyAction::Comment(Some(expect(parser, "IS").and_then(|()| parser.parse_literal_string())?)),
        _ => {
            parse_cascade(parser);
            PolicyAction::Drop { if_exists }
        }
    };
    Ok(AccessStatement::Policy { name, table, action: Box::new(action) })
}

fn parse_policy_clauses(parser: &mut Parser<'_>) -> Parsed<PolicyClauses> {
    Ok(PolicyClauses {
        roles: take_words(parser, "TO").then(|| parse_roles(parser)).transpose()?,
        using: take_words(parser, "USING").then(|| parse_condition(parser)).transpose()?,
        check: take_words(parser, "WITH CHECK").then(|| parse_condition(parser)).transpose()?,
    })
}

fn parse_condition(parser: &mut Parser<'_>) -> Parsed<WrittenCondition> {
    let start = parser.expect_token(&Token::LParen)?.span.start;
    let condition = parser.parse_expr()?;
    Ok((condition, start..parser.expect_token(&Token::RParen)?.span.end))
}
