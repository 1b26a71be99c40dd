//! Parses CREATE, ALTER and DROP STATISTICS. A statistics object is part of a table's definition.

use sqlparser::ast::{self, Ident, ObjectName};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{IsOptional, Parser};

use super::definition::{Alter, AlterAction, ObjectKind, Parsed, take_any, take_words, unexpected};

#[derive(Clone, Debug)]
pub enum StatisticsChange {
    Create { name: ObjectName, if_not_exists: bool, kinds: Vec<Ident>, keys: Vec<ast::Expr> },
    Drop(ObjectName),
}

pub(super) fn parse_statistics_statement(parser: &mut Parser<'_>) -> Parsed<Alter> {
    if take_words(parser, "CREATE STATISTICS") {
        return parse_create(parser);
    }
    let drops = take_words(parser, "DROP STATISTICS");
    take_words(parser, "ALTER STATISTICS");
    let (kind, if_exists) = (ObjectKind::Statistics, take_words(parser, "IF EXISTS"));
    if drops {
        let names = parser.parse_comma_separated(|parser| parser.parse_object_name(false))?;
        take_any(parser, &["CASCADE", "RESTRICT"]);
        let actions = names.iter().cloned().map(StatisticsChange::Drop).map(AlterAction::Statistics).collect();
        return Ok(Alter { kind, tag: "DROP STATISTICS", if_exists, name: names[0].clone(), actions });
    }
    let name = parser.parse_object_name(false)?;
    let action = match () {
        () if take_words(parser, "RENAME TO") => AlterAction::Rename(parser.parse_identifier()?),
        () if take_words(parser, "SET SCHEMA") => AlterAction::SetSchema(parser.parse_identifier()?),
        () if take_words(parser, "OWNER TO") => AlterAction::Owner(parser.parse_owner()?),
        () if take_words(parser, "SET STATISTICS") => {
            AlterAction::StatisticsTarget(None, parser.parse_number()?.to_string())
        }
        () => return unexpected(parser, "RENAME, OWNER or SET"),
    };
    Ok(Alter { kind, tag: "ALTER STATISTICS", if_exists, name, actions: vec![action] })
}

fn parse_create(parser: &mut Parser<'_>) -> Parsed<Alter> {
    let (if_not_exists, name) = (take_words(parser, "IF NOT EXISTS"), parser.parse_object_name(false)?);
    let kinds = parser.parse_parenthesized_column_list(IsOptional::Optional, false)?;
    parser.expect_keyword(Keyword::ON)?;
    let keys = parser.parse_comma_separated(Parser::parse_expr)?;
    parser.expect_keyword(Keyword::FROM)?;
    let actions = vec![AlterAction::Statistics(StatisticsChange::Create { name, if_not_exists, kinds, keys })];
    Ok(Alter {
        kind: ObjectKind::Table,
        tag: "CREATE STATISTICS",
        if_exists: false,
        name: parser.parse_object_name(false)?,
        actions,
    })
}
