//! Parses ALTER for relations and schemas, CREATE VIEW and REFRESH, of which `sqlparser` knows too few forms.

use std::ops::Range;

use rockpool_catalog::{CheckOption, Identity};
use sqlparser::ast::{self, Ident, ObjectName};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{IsOptional, Parser, ParserError};
use sqlparser::tokenizer::{Location, Token};

use super::dialect::{SequenceOption, parse_sequence_option, peek_word_uppercase};
use super::partitions::{PartitionChange, parse_partition_change};
use crate::name::case_fold_ident;

pub(super) type Parsed<T> = Result<T, ParserError>;

/// The kind of object that an ALTER statement names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectKind {
    Table,
    View,
    MaterializedView,
    Sequence,
    Index,
    Schema,
    Statistics,
}

const ALTER_TAGS: [(ObjectKind, &str); 6] = [
    (ObjectKind::Table, "ALTER TABLE"),
    (ObjectKind::View, "ALTER VIEW"),
    (ObjectKind::MaterializedView, "ALTER MATERIALIZED VIEW"),
    (ObjectKind::Sequence, "ALTER SEQUENCE"),
    (ObjectKind::Index, "ALTER INDEX"),
    (ObjectKind::Schema, "ALTER SCHEMA"),
];

#[derive(Clone, Debug)]
pub struct Alter {
    pub kind: ObjectKind,
    /// The command tag, which is also the statement's first words.
    pub tag: &'static str,
    pub if_exists: bool,
    pub name: ObjectName,
    pub actions: Vec<AlterAction>,
}

#[derive(Clone, Debug)]
pub enum AlterAction {
    Rename(Ident),
    SetSchema(Ident),
    Owner(ast::Owner),
    /// `SET (name = value, ...)` or `RESET (name, ...)`.
    Options(Vec<RelationOption>),
    /// A clause about physical storage, which has no effect. It may name a column that must exist.
    Storage(Option<Ident>),
    /// `CLUSTER ON index`, or `SET WITHOUT CLUSTER`.
    Cluster(Option<Ident>),
    /// The code in `pg_class.relreplident` unless it is the default, and the index if one is named.
    ReplicaIdentity(Option<u8>, Option<Ident>),
    /// `SET STORAGE` or `SET COMPRESSION` with a method that needs a type of variable length.
    Compressed(Ident),
    /// `SET STATISTICS`, with the name or number of the column, if any.
    StatisticsTarget(Option<Ident>, String),
    Statistics(super::StatisticsChange),
    Unlogged(bool),
    Tablespace(Ident),
    Inherit(ObjectName),
    NoInherit(ObjectName),
    /// `OF type`, or `NOT OF`.
    OfType(Option<ObjectName>),
    Identity(Ident, IdentityChange),
    DropExpression {
        column: Ident,
        if_exists: bool,
    },
    /// ATTACH PARTITION or DETACH PARTITION, which is its statement's only action.
    Partition(ObjectName, PartitionChange),
    /// `ALTER CONSTRAINT name [NOT] DEFERRABLE [INITIALLY ...]`
    Deferral(Ident, ast::ConstraintCharacteristics),
    Sequence(Vec<SequenceOption>),
    Table(Box<ast::AlterTableOperation>),
}

impl AlterAction {
    /// Returns the action if it is one that `sqlparser` has parsed.
    pub fn operation(&self) -> Option<&ast::AlterTableOperation> {
        match self {
            AlterAction::Table(operation) => Some(operation),
            _ => None,
        }
    }
}

/// An option's name in lower case, and its value unless the option is reset.
pub type RelationOption = (String, Option<String>);

#[derive(Clone, Debug)]
pub enum IdentityChange {
    Add { identity: Identity, sequence: Option<ObjectName>, options: Vec<SequenceOption> },
    Set { identity: Option<Identity>, options: Vec<SequenceOption> },
    Drop { if_exists: bool },
}

#[derive(Clone, Debug, Default)]
pub struct ViewFlags {
    pub or_replace: bool,
    pub temporary: bool,
    pub recursive: bool,
    pub materialized: bool,
}

#[derive(Clone, Debug)]
pub struct CreateView {
    pub flags: ViewFlags,
    pub if_not_exists: bool,
    pub name: ObjectName,
    pub columns: Vec<Ident>,
    pub options: Vec<RelationOption>,
    pub query: Box<ast::Query>,
    /// From the query's first token to the token after it.
    pub query_span: Range<Location>,
    pub check: CheckOption,
    pub with_data: bool,
}

#[derive(Clone, Debug)]
pub struct Refresh {
    pub name: ObjectName,
    pub concurrently: bool,
    pub with_data: bool,
}

/// Consumes the words of an upper-case phrase, if they come next. Not all of them are keywords to `sqlparser`.
pub(super) fn take_words(parser: &mut Parser<'_>, phrase: &str) -> bool {
    let found = phrase.split(' ').enumerate().all(|(at, word)| peek_word_uppercase(parser, at) == word);
    if found {
        phrase.split(' ').for_each(|_| parser.advance_token());
    }
    found
}

pub(super) fn take_any(parser: &mut Parser<'_>, phrases: &[&str]) -> bool {
    phrases.iter().any(|phrase| take_words(parser, phrase))
}

pub(super) fn unexpected<T>(parser: &Parser<'_>, wanted: &str) -> Parsed<T> {
    parser.expected_ref(wanted, parser.peek_token_ref())
}

pub(super) fn parse_alter(parser: &mut Parser<'_>) -> Parsed<Option<Alter>> {
    let Some((kind, tag)) = ALTER_TAGS.into_iter().find(|(_, tag)| take_words(parser, tag)) else { return Ok(None) };
    let if_exists = take_words(parser, "IF EXISTS");
    let name = parser.parse_object_name(false)?;
    let actions = if take_words(parser, "RENAME TO") {
        vec![AlterAction::Rename(parser.parse_identifier()?)]
    } else if kind != ObjectKind::Schema && kind != ObjectKind::Index && take_words(parser, "SET SCHEMA") {
        vec![AlterAction::SetSchema(parser.parse_identifier()?)]
    } else if let Some((partition, change)) = parse_partition_change(parser, kind == ObjectKind::Index)? {
        vec![AlterAction::Partition(partition, change)]
    } else {
        in_execution_order(parser.parse_comma_separated(|parser| parse_alter_action(parser, kind))?)
    };
    Ok(Some(Alter { kind, tag, if_exists, name, actions }))
}

fn parse_alter_action(parser: &mut Parser<'_>, kind: ObjectKind) -> Parsed<AlterAction> {
    if take_words(parser, "OWNER TO") {
        return parser.parse_owner().map(AlterAction::Owner);
    }
    if kind == ObjectKind::Schema {
        return unexpected(parser, "RENAME TO or OWNER TO");
    }
    if take_any(parser, &["SET WITHOUT OIDS", "SET ACCESS METHOD HEAP"]) {
        return Ok(AlterAction::Storage(None));
    }
    if let Some(action) = parse_table_property(parser)? {
        return Ok(action);
    }
    if kind == ObjectKind::Sequence {
        let options = parse_sequence_options(parser)?;
        return if options.is_empty() { unexpected(parser, "an option") } else { Ok(AlterAction::Sequence(options)) };
    }

    if let Some(options) = parse_option_change(parser)? {
        return Ok(AlterAction::Options(options));
    }
    if take_words(parser, "ALTER CONSTRAINT") {
        let name = parser.parse_identifier()?;
        return Ok(AlterAction::Deferral(name, parser.parse_constraint_characteristics()?.unwrap_or_default()));
    }
    let start = parser.index();
    if take_any(parser, &["ALTER COLUMN", "ALTER"]) {
        let column = match kind == ObjectKind::Index && matches!(parser.peek_token_ref().token, Token::Number(..)) {
            true => Ident::new(parser.next_token().to_string()),
            false => parser.parse_identifier()?,
        };
        if let Some(change) = parse_identity_change(parser)? {
            return Ok(AlterAction::Identity(column, change));
        }
        if take_words(parser, "DROP EXPRESSION") {
            return Ok(AlterAction::DropExpression { column, if_exists: take_words(parser, "IF EXISTS") });
        }
        if let Some(action) = parse_column_storage(parser, column)? {
            return Ok(action);
        }
        (start..parser.index()).for_each(|_| parser.prev_token());
    }
    let mut operation = parser.parse_alter_table_operation()?;
    if let ast::AlterTableOperation::AlterColumn { op, .. } = &mut operation
        && let ast::AlterColumnOperation::SetDataType { using: using @ None, .. } = op
        && take_words(parser, "COLLATE")
    {
        let collation = parser.parse_object_name(false)?;
        let value = take_words(parser, "USING").then(|| parser.parse_expr()).transpose()?;
        *using = Some(ast::Expr::Collate { expr: Box::new(ast::Expr::Tuple(value.into_iter().collect())), collation });
    }
    Ok(AlterAction::Table(Box::new(operation)))
}

/// Returns the COLLATE and USING clauses of ALTER COLUMN TYPE. The syntax tree has no place for the first, so it is put
/// around a row of at most one field, which no statement can spell.
pub fn collate_and_using(using: Option<&ast::Expr>) -> (Option<&ast::ObjectName>, Option<&ast::Expr>) {
    if let Some(ast::Expr::Collate { expr, collation }) = using
        && let ast::Expr::Tuple(fields) = expr.as_ref()
        && fields.len() <= 1
    {
        return (Some(collation), fields.first());
    }
    (None, using)
}

/// Parses a clause about a column's storage or statistics, if one comes next.
fn parse_column_storage(parser: &mut Parser<'_>, column: Ident) -> Parsed<Option<AlterAction>> {
    const COMPRESSED: [&str; 5] = [
        "SET STORAGE EXTERNAL",
        "SET STORAGE EXTENDED",
        "SET STORAGE MAIN",
        "SET COMPRESSION PGLZ",
        "SET COMPRESSION LZ4",
    ];
    if take_words(parser, "SET STATISTICS") {
        return Ok(Some(AlterAction::StatisticsTarget(Some(column), parser.parse_number()?.to_string())));
    }
    if take_any(parser, &COMPRESSED) {
        return Ok(Some(AlterAction::Compressed(column)));
    }
    let found =
        take_any(parser, &["SET STORAGE PLAIN", "SET COMPRESSION DEFAULT"]) || parse_option_change(parser)?.is_some();
    Ok(found.then_some(AlterAction::Storage(Some(column))))
}

fn parse_table_property(parser: &mut Parser<'_>) -> Parsed<Option<AlterAction>> {
    Ok(Some(match () {
        () if take_words(parser, "SET LOGGED") => AlterAction::Unlogged(false),
        () if take_words(parser, "SET UNLOGGED") => AlterAction::Unlogged(true),
        () if take_words(parser, "SET TABLESPACE") => AlterAction::Tablespace(parser.parse_identifier()?),
        () if take_words(parser, "CLUSTER ON") => AlterAction::Cluster(Some(parser.parse_identifier()?)),
        () if take_words(parser, "SET WITHOUT CLUSTER") => AlterAction::Cluster(None),
        () if take_words(parser, "REPLICA IDENTITY DEFAULT") => AlterAction::ReplicaIdentity(None, None),
        () if take_words(parser, "REPLICA IDENTITY FULL") => AlterAction::ReplicaIdentity(Some(b'f'), None),
        () if take_words(parser, "REPLICA IDENTITY NOTHING") => AlterAction::ReplicaIdentity(Some(b'n'), None),
        () if take_words(parser, "REPLICA IDENTITY USING INDEX") => {
            AlterAction::ReplicaIdentity(Some(b'i'), Some(parser.parse_identifier()?))
        }
        () if take_words(parser, "INHERIT") => AlterAction::Inherit(parser.parse_object_name(false)?),
        () if take_words(parser, "NO INHERIT") => AlterAction::NoInherit(parser.parse_object_name(false)?),
        () if take_words(parser, "OF") => AlterAction::OfType(Some(parser.parse_object_name(false)?)),
        () if take_words(parser, "NOT OF") => AlterAction::OfType(None),
        () => return Ok(None),
    }))
}

/// Moves new constraints after the changes to columns, as PostgreSQL does, and what relies on them further back.
fn in_execution_order(mut actions: Vec<AlterAction>) -> Vec<AlterAction> {
    use ast::AlterTableOperation as Op;
    // A new column's foreign key may rely on a key that is written before it.
    let adds_reference = |action: &AlterAction| match action.operation() {
        Some(Op::AddColumn { column_def, .. }) => {
            column_def.options.iter().any(|it| matches!(it.option, ast::ColumnOption::ForeignKey(_)))
        }
        _ => false,
    };
    if !actions.iter().any(adds_reference) {
        actions.sort_by_key(|action| match (action, action.operation()) {
            (_, Some(Op::AddConstraint { constraint: ast::TableConstraint::ForeignKey(_), .. })) => 2,
            (_, Some(Op::AddConstraint { .. })) => 1,
            (AlterAction::DropExpression { .. } | AlterAction::Identity(_, IdentityChange::Drop { .. }), _) => 0,
            (_, Some(Op::ValidateConstraint { .. } | Op::RenameConstraint { .. }) | None) => 3,
            _ => 0,
        });
    }
    actions
}

fn parse_option_change(parser: &mut Parser<'_>) -> Parsed<Option<Vec<RelationOption>>> {
    let verb = peek_word_uppercase(parser, 0);
    if !matches!(verb.as_str(), "SET" | "RESET") || parser.peek_nth_token_ref(1).token != Token::LParen {
        return Ok(None);
    }
    parser.advance_token();
    parse_option_list(parser, verb == "SET").map(Some)
}

/// Parses `(name [= value], ...)`. An option that is set without a value is true.
fn parse_option_list(parser: &mut Parser<'_>, sets: bool) -> Parsed<Vec<RelationOption>> {
    parser.expect_token(&Token::LParen)?;
    let options = parser.parse_comma_separated(|parser| {
        let name = parser.parse_object_name(false)?.to_string().to_lowercase();
        if !sets || !parser.consume_token(&Token::Eq) {
            return Ok((name, sets.then(|| "true".to_owned())));
        }
        let value = match parser.peek_token_ref().token {
            Token::Word(_) | Token::SingleQuotedString(_) => case_fold_ident(&parser.parse_identifier()?),
            _ => parser.parse_number()?.to_string(),
        };
        Ok((name, Some(value)))
    })?;
    parser.expect_token(&Token::RParen)?;
    Ok(options)
}

fn parse_sequence_options(parser: &mut Parser<'_>) -> Parsed<Vec<SequenceOption>> {
    std::iter::from_fn(|| parse_sequence_option(parser).transpose()).collect()
}

fn parse_identity_kind(parser: &mut Parser<'_>) -> Parsed<Identity> {
    match () {
        () if take_words(parser, "ALWAYS") => Ok(Identity::Always),
        () if take_words(parser, "BY DEFAULT") => Ok(Identity::ByDefault),
        () => unexpected(parser, "ALWAYS or BY DEFAULT"),
    }
}

fn parse_identity_change(parser: &mut Parser<'_>) -> Parsed<Option<IdentityChange>> {
    if take_words(parser, "DROP IDENTITY") {
        return Ok(Some(IdentityChange::Drop { if_exists: take_words(parser, "IF EXISTS") }));
    }
    if take_words(parser, "ADD GENERATED") {
        let identity = parse_identity_kind(parser)?;
        parser.expect_keywords(&[Keyword::AS, Keyword::IDENTITY])?;
        let (mut sequence, mut options) = (None, Vec::new());
        if parser.consume_token(&Token::LParen) {
            options = parse_sequence_options(parser)?;
            if take_words(parser, "SEQUENCE NAME") {
                sequence = Some(parser.parse_object_name(false)?);
                options.extend(parse_sequence_options(parser)?);
            }
            parser.expect_token(&Token::RParen)?;
        }
        return Ok(Some(IdentityChange::Add { identity, sequence, options }));
    }
    let (mut identity, mut options) = (None, Vec::new());
    loop {
        let sets_option = ["INCREMENT", "MINVALUE", "MAXVALUE", "NO", "CYCLE", "START", "CACHE"]
            .contains(&peek_word_uppercase(parser, 1).as_str());
        if take_words(parser, "SET GENERATED") {
            identity = Some(parse_identity_kind(parser)?);
        } else if peek_word_uppercase(parser, 0) == "RESTART" || (sets_option && take_words(parser, "SET")) {
            let Some(option) = parse_sequence_option(parser)? else { return unexpected(parser, "an option") };
            options.push(option);
        } else {
            return Ok((identity.is_some() || !options.is_empty()).then_some(IdentityChange::Set { identity, options }));
        }
    }
}

pub(super) fn parse_create_view(parser: &mut Parser<'_>) -> Parsed<Option<CreateView>> {
    let start = parser.index();
    if !take_words(parser, "CREATE") {
        return Ok(None);
    }
    let materialized = take_words(parser, "MATERIALIZED");
    let flags = ViewFlags {
        or_replace: !materialized && take_words(parser, "OR REPLACE"),
        temporary: !materialized && take_any(parser, &["TEMP", "TEMPORARY", "LOCAL TEMP", "LOCAL TEMPORARY"]),
        recursive: !materialized && take_words(parser, "RECURSIVE"),
        materialized,
    };
    if !take_words(parser, "VIEW") {
        (start..parser.index()).for_each(|_| parser.prev_token());
        return Ok(None);
    }
    let if_not_exists = materialized && take_words(parser, "IF NOT EXISTS");
    let name = parser.parse_object_name(false)?;
    let optional = if flags.recursive { IsOptional::Mandatory } else { IsOptional::Optional };
    let columns = parser.parse_parenthesized_column_list(optional, false)?;
    let options = if take_words(parser, "WITH") { parse_option_list(parser, true)? } else { vec![] };
    parser.expect_keyword(Keyword::AS)?;
    let query_start = parser.peek_token_ref().span.start;
    let query = parser.parse_query()?;
    let query_span = query_start..parser.peek_token_ref().span.start;
    let check = match () {
        () if materialized => CheckOption::None,
        () if take_words(parser, "WITH LOCAL CHECK OPTION") => CheckOption::Local,
        () if take_any(parser, &["WITH CHECK OPTION", "WITH CASCADED CHECK OPTION"]) => CheckOption::Cascaded,
        () => CheckOption::None,
    };
    let with_data = materialized && parse_with_data(parser);
    Ok(Some(CreateView { flags, if_not_exists, name, columns, options, query, query_span, check, with_data }))
}

fn parse_with_data(parser: &mut Parser<'_>) -> bool {
    take_words(parser, "WITH DATA") || !take_words(parser, "WITH NO DATA")
}

pub(super) fn parse_refresh(parser: &mut Parser<'_>) -> Parsed<Option<Refresh>> {
    if !take_words(parser, "REFRESH MATERIALIZED VIEW") {
        return Ok(None);
    }
    let concurrently = take_words(parser, "CONCURRENTLY");
    let name = parser.parse_object_name(false)?;
    Ok(Some(Refresh { name, concurrently, with_data: parse_with_data(parser) }))
}
