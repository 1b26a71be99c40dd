//! Parses the statements that define triggers.

use rockpool_catalog::{Deferral, Trigger, TriggerEvent, TriggerTiming};
use sqlparser::ast::{self, Ident, ObjectName};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::Token;

use super::definition::{take_any, take_words, unexpected};
use super::routine::{
    Parsed, expect_words, parse_bracketed, parse_cascade, parse_comment_text, parse_word_or_literal, take_choice,
};
use crate::name::case_fold_ident;

#[derive(Clone, Debug)]
pub struct TriggerStatement {
    pub name: Ident,
    pub table: ObjectName,
    pub action: TriggerAction,
}

#[derive(Clone, Debug)]
pub enum TriggerAction {
    Create(Box<CreateTrigger>),
    Rename(Ident),
    Drop { if_exists: bool },
    Comment(Option<String>),
}

#[derive(Clone, Debug)]
pub struct CreateTrigger {
    pub or_replace: bool,
    /// The definition, without the parts that need the catalog.
    pub trigger: Trigger,
    pub columns: Vec<Ident>,
    pub referenced_table: Option<ObjectName>,
    pub condition: Option<ast::Expr>,
    pub function: ObjectName,
}

pub(super) fn parse_trigger_statement(parser: &mut Parser<'_>) -> Parsed<Option<TriggerStatement>> {
    const HEADS: [&str; 8] = [
        "CREATE TRIGGER",
        "CREATE OR REPLACE TRIGGER",
        "CREATE CONSTRAINT TRIGGER",
        "CREATE OR REPLACE CONSTRAINT TRIGGER",
        "ALTER TRIGGER",
        "DROP TRIGGER IF EXISTS",
        "DROP TRIGGER",
        "COMMENT ON TRIGGER",
    ];
    let Some(head) = HEADS.into_iter().find(|head| take_words(parser, head)) else { return Ok(None) };
    let name = parser.parse_identifier()?;
    if head.starts_with("CREATE") {
        let (table, create) = parse_create(parser, head.contains("REPLACE"), head.contains("CONSTRAINT"))?;
        return Ok(Some(TriggerStatement { name, table, action: TriggerAction::Create(Box::new(create)) }));
    }
    let table = parse_table(parser)?;
    let action = match head {
        "ALTER TRIGGER" => {
            TriggerAction::Rename(expect_words(parser, "RENAME TO").and_then(|()| parser.parse_identifier())?)
        }
        "COMMENT ON TRIGGER" => TriggerAction::Comment(parse_comment_text(parser)?),
        _ => {
            parse_cascade(parser);
            TriggerAction::Drop { if_exists: head.ends_with("EXISTS") }
        }
    };
    Ok(Some(TriggerStatement { name, table, action }))
}

fn parse_table(parser: &mut Parser<'_>) -> Parsed<ObjectName> {
    expect_words(parser, "ON")?;
    parser.parse_object_name(false)
}

fn parse_create(parser: &mut Parser<'_>, or_replace: bool, is_constraint: bool) -> Parsed<(ObjectName, CreateTrigger)> {
    let mut timings = TriggerTiming::ALL.into_iter().filter(|timing| !is_constraint || *timing == TriggerTiming::After);
    let Some(timing) = timings.find(|timing| take_words(parser, timing.name())) else {
        return unexpected(parser, "AFTER");
    };
    let (mut trigger, mut referenced_table) = (Trigger { timing, ..Trigger::default() }, None);
    let (columns, table) = (parse_events(parser, &mut trigger.events)?, parse_table(parser)?);
    if is_constraint {
        referenced_table = take_words(parser, "FROM").then(|| parser.parse_object_name(false)).transpose()?;
        (trigger.constraint, trigger.per_row) = (Some(parse_deferral(parser)?), true);
        expect_words(parser, "FOR EACH ROW")?;
    } else {
        parse_transition_tables(parser, &mut trigger)?;
        trigger.per_row = !take_any(parser, &["FOR EACH STATEMENT", "FOR STATEMENT"])
            && take_any(parser, &["FOR EACH ROW", "FOR ROW"]);
    }
    let mut condition = None;
    if take_words(parser, "WHEN") {
        parser.expect_token(&Token::LParen)?;
        condition = Some(parser.parse_expr()?);
        parser.expect_token(&Token::RParen)?;
    }
    if !take_words(parser, "EXECUTE PROCEDURE") {
        expect_words(parser, "EXECUTE FUNCTION")?;
    }
    let function = parser.parse_object_name(false)?;
    trigger.arguments = parse_bracketed(parser, parse_word_or_literal)?;
    Ok((table, CreateTrigger { or_replace, trigger, columns, referenced_table, condition, function }))
}

/// Parses the list of events. Returns the columns of `UPDATE OF`.
fn parse_events(parser: &mut Parser<'_>, events: &mut Vec<TriggerEvent>) -> Parsed<Vec<Ident>> {
    let mut columns = Vec::new();
    while events.is_empty() || take_words(parser, "OR") {
        let found =
            TriggerEvent::ALL.into_iter().find(|event| !events.contains(event) && take_words(parser, event.name()));
        let Some(event) = found else { return unexpected(parser, "another event") };
        if event == TriggerEvent::Update && take_words(parser, "OF") {
            columns = parser.parse_comma_separated(Parser::parse_identifier)?;
        }
        events.push(event);
    }
    events.sort();
    Ok(columns)
}

fn parse_deferral(parser: &mut Parser<'_>) -> Parsed<Deferral> {
    let given = parser.parse_constraint_characteristics()?.unwrap_or_default();
    Ok(match (given.deferrable, given.initially) {
        (Some(false), Some(ast::DeferrableInitial::Deferred)) => return unexpected(parser, "DEFERRABLE"),
        (_, Some(ast::DeferrableInitial::Deferred)) => Deferral::Deferred,
        (Some(true), _) => Deferral::Immediate,
        _ => Deferral::Never,
    })
}

fn parse_transition_tables(parser: &mut Parser<'_>, trigger: &mut Trigger) -> Parsed<()> {
    if !take_words(parser, "REFERENCING") {
        return Ok(());
    }
    while let Some(is_old) = take_choice(parser, &[("OLD TABLE", true), ("NEW TABLE", false)]) {
        take_words(parser, "AS");
        let name = if is_old { &mut trigger.old_table } else { &mut trigger.new_table };
        if name.replace(case_fold_ident(&parser.parse_identifier()?)).is_some() {
            return unexpected(parser, "one name for each transition table");
        }
    }
    Ok(())
}
