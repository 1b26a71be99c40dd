//! Classifies statements for the session state machine, which handles transaction control, settings and roles itself.

use rockpool_types::interval::parse_interval;
use rockpool_types::{Result, SECOND_MICROS, SqlError, SqlState, time_zone_of_offset};
use sqlparser::ast::{self, Expr, Ident, ObjectName, Statement as Ast, Value as Literal};

use super::{DeclareCursor, FetchCursor, Source};
use crate::copy::CopyStatement;
use crate::name::{case_fold_ident, name_parts};

/// The isolation level that a client requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    ReadUncommitted,
    ReadCommitted,
    RepeatableRead,
    Serializable,
}

/// The value in a SET statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SetValue {
    /// `DEFAULT`, which resets the setting.
    Default,
    /// A list of identifiers, numbers and strings, with quotes removed.
    Values(Vec<String>),
}

/// The session state that a DISCARD statement drops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Discard {
    All,
    /// Cached query plans.
    Plans,
    /// The values of `currval` and `lastval`.
    Sequences,
    /// Temporary tables.
    Temp,
}

/// The kind of a role statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoleAction {
    /// A `CREATE ROLE` or `CREATE USER` statement.
    Create,
    Alter,
    Drop,
}

/// A change to the default settings of a role's sessions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RoleSetting {
    /// `ALTER ROLE ... SET name = value`.
    Set(String, SetValue),
    /// `ALTER ROLE ... RESET name`, or `RESET ALL` if `None`.
    Reset(Option<String>),
}

/// A parsed CREATE, ALTER or DROP ROLE statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoleStatement {
    pub action: RoleAction,
    /// The roles that the statement names.
    pub names: Vec<String>,
    /// True if the statement has `IF EXISTS` or `IF NOT EXISTS`.
    pub tolerant: bool,
    /// The `PASSWORD` option. `Some(None)` is `PASSWORD NULL`.
    pub password: Option<Option<String>>,
    /// The `LOGIN` (true) or `NOLOGIN` option.
    pub login: Option<bool>,
    /// The `SUPERUSER` (true) or `NOSUPERUSER` option.
    pub superuser: Option<bool>,
    /// The `CONNECTION LIMIT` option. -1 means unlimited.
    pub connection_limit: Option<i32>,
    /// The setting changed by `ALTER ROLE name SET ...` or `RESET ...`.
    pub setting: Option<RoleSetting>,
}

impl RoleStatement {
    /// Creates a role statement without options.
    pub(super) fn new(action: RoleAction, names: Vec<String>, tolerant: bool) -> Self {
        RoleStatement {
            action,
            names,
            tolerant,
            password: None,
            login: None,
            superuser: None,
            connection_limit: None,
            setting: None,
        }
    }
}

/// The kind of a statement, with the details that a session needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StatementKind {
    /// `BEGIN` or `START TRANSACTION`.
    Begin {
        /// True for `START TRANSACTION`, which has its own command tag.
        start: bool,
        /// The requested isolation level.
        isolation: Option<Isolation>,
        /// `READ ONLY` (true) or `READ WRITE`.
        read_only: Option<bool>,
        /// `DEFERRABLE` (true) or `NOT DEFERRABLE`.
        deferrable: Option<bool>,
    },
    /// `COMMIT` or its synonym `END`.
    Commit {
        /// True for `AND CHAIN`, which starts a new transaction immediately.
        chain: bool,
    },
    /// `ROLLBACK` or its synonym `ABORT`.
    Rollback {
        /// True for `AND CHAIN`, which starts a new transaction immediately.
        chain: bool,
    },
    /// `SAVEPOINT name`
    Savepoint(String),
    /// `ROLLBACK TO name`
    RollbackTo(String),
    /// `RELEASE name`
    Release(String),
    /// `SET [LOCAL] name = value`
    Set {
        /// The setting's name, in lower case.
        name: String,
        value: SetValue,
        /// True for `SET LOCAL`, which lasts until the transaction ends.
        local: bool,
    },
    /// `SET TRANSACTION ...`, or `SET SESSION CHARACTERISTICS AS TRANSACTION ...`
    SetTransaction {
        /// The requested isolation level.
        isolation: Option<Isolation>,
        /// `READ ONLY` (true) or `READ WRITE`.
        read_only: Option<bool>,
        /// `DEFERRABLE` (true) or `NOT DEFERRABLE`.
        deferrable: Option<bool>,
        /// True if the modes become the session's defaults for later transactions.
        session: bool,
    },
    SetConstraints {
        /// Optionally qualified constraint names. Empty means `ALL`.
        names: Vec<Vec<String>>,
        /// True for `DEFERRED`, false for `IMMEDIATE`.
        deferred: bool,
    },
    /// `SHOW name`. `SHOW ALL` has the name `all`.
    Show(String),
    /// `RESET name`, or `RESET ALL` if `None`.
    Reset(Option<String>),
    /// A statement that returns rows: `SELECT`, `VALUES` or `TABLE`. Also `CALL` and `DO`, which may return none.
    Query {
        /// True if the top-level query has a locking clause such as `FOR UPDATE`.
        locks: bool,
    },
    /// `INSERT`, `UPDATE`, `DELETE` or `MERGE`, or a query that has one of them in its WITH clause.
    Dml,
    /// A schema change: `CREATE`, `ALTER`, `DROP`, `TRUNCATE` or `COMMENT`.
    Ddl,
    Explain,
    /// `PREPARE name AS ...`
    Prepare(String),
    /// `EXECUTE name(...)`
    Execute(String),
    /// `DEALLOCATE name`, or `DEALLOCATE ALL` if `None`.
    Deallocate(Option<String>),
    /// `DISCARD ALL`, `PLANS`, `SEQUENCES` or `TEMP`.
    Discard(Discard),
    /// `DECLARE name CURSOR FOR ...`
    Declare(DeclareCursor),
    /// `FETCH` or `MOVE` on a cursor.
    Fetch(FetchCursor),
    /// `CLOSE name`, or `CLOSE ALL` if `None`.
    Close(Option<String>),
    /// `LOCK TABLE`
    Lock,
    /// `COPY`, between a table and the client.
    Copy(Box<CopyStatement>),
    /// A role statement. The caller executes it, because the caller stores the passwords.
    Role(RoleStatement),
    /// `VACUUM`, `ANALYZE`, `LISTEN`, `UNLISTEN` or `NOTIFY`, with its command tag. A read-only transaction may run them.
    Upkeep(&'static str),
    /// A statement that is accepted as a no-op, such as `REINDEX` or `CHECKPOINT`, with its command tag.
    Nothing(&'static str),
    /// Valid but unsupported syntax. `rockpool_sql::prepare` fails with SQLSTATE 0A000 and this description.
    Unsupported(String),
}

fn role_name(name: &ObjectName) -> Result<String> {
    Ok(name_parts(name)?.join("."))
}

pub(super) fn setting_name(name: &ObjectName) -> Result<String> {
    Ok(name_parts(name)?.join(".").to_lowercase())
}

/// Returns the text of a literal or identifier, for setting values and passwords.
fn literal_or_ident_text(expr: &Expr) -> Result<String> {
    match expr {
        Expr::Identifier(ident) if ident.quote_style.is_none() => Ok(ident.value.to_ascii_lowercase()),
        Expr::Identifier(ident) => Ok(ident.value.clone()),
        Expr::Value(value) => match &value.value {
            Literal::Number(digits, _) => Ok(digits.clone()),
            Literal::Boolean(truth) => Ok(if *truth { "on" } else { "off" }.to_string()),
            Literal::SingleQuotedString(text) | Literal::EscapedStringLiteral(text) => Ok(text.clone()),
            Literal::DollarQuotedString(quoted) => Ok(quoted.value.clone()),
            other => Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("syntax error at or near \"{other}\""))),
        },
        Expr::UnaryOp { op: ast::UnaryOperator::Minus, expr } => Ok(format!("-{}", literal_or_ident_text(expr)?)),
        Expr::UnaryOp { op: ast::UnaryOperator::Plus, expr } => literal_or_ident_text(expr),
        other => Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("syntax error at or near \"{other}\""))),
    }
}

pub(super) fn parse_setting_value(name: &str, values: &[Expr]) -> Result<SetValue> {
    if let [Expr::Identifier(ident)] = values
        && ident.quote_style.is_none()
        && ident.value.eq_ignore_ascii_case("default")
    {
        return Ok(SetValue::Default);
    }
    let text = |value: &Expr| match value {
        // These name objects, whose names are folded beyond ASCII too.
        Expr::Identifier(ident) if matches!(name, "search_path" | "role" | "session_authorization") => {
            Ok(case_fold_ident(ident))
        }
        other => literal_or_ident_text(other),
    };
    Ok(SetValue::Values(values.iter().map(text).collect::<Result<_>>()?))
}

/// Converts the interval in `SET TIME ZONE INTERVAL '+02:00' HOUR TO MINUTE` to a time zone name.
fn zone_of_interval(interval: &ast::Interval) -> Result<String> {
    use ast::DateTimeField::{Hour, Minute};
    let unit = match (&interval.leading_field, &interval.last_field) {
        (None, None) => "",
        (Some(Hour), None) => "hour",
        (Some(Hour), Some(Minute)) => "minute",
        _ => {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "time zone interval must be HOUR or HOUR TO MINUTE"));
        }
    };
    let text = literal_or_ident_text(&interval.value)?;
    let read = parse_interval(&if text.contains(':') { text.clone() } else { format!("{text} {unit}") })?;
    let seconds = i32::try_from(read.micros / SECOND_MICROS).ok().filter(|_| (read.months, read.days) == (0, 0));
    seconds.map(time_zone_of_offset).ok_or_else(|| {
        SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("invalid value for parameter \"TimeZone\": \"INTERVAL '{text}'\""),
        )
    })
}

fn parse_transaction_modes(modes: &[ast::TransactionMode]) -> Result<(Option<Isolation>, Option<bool>)> {
    let (mut isolation, mut read_only) = (None, None);
    for mode in modes {
        match mode {
            ast::TransactionMode::AccessMode(mode) => {
                read_only = Some(*mode == ast::TransactionAccessMode::ReadOnly);
            }
            ast::TransactionMode::IsolationLevel(level) => {
                isolation = Some(match level {
                    ast::TransactionIsolationLevel::ReadUncommitted => Isolation::ReadUncommitted,
                    ast::TransactionIsolationLevel::ReadCommitted => Isolation::ReadCommitted,
                    ast::TransactionIsolationLevel::RepeatableRead => Isolation::RepeatableRead,
                    ast::TransactionIsolationLevel::Serializable => Isolation::Serializable,
                    ast::TransactionIsolationLevel::Snapshot => {
                        return Err(SqlError::new(SqlState::SYNTAX_ERROR, "syntax error at or near \"SNAPSHOT\""));
                    }
                });
            }
        }
    }
    Ok((isolation, read_only))
}

fn classify_set_statement(set: &ast::Set) -> Result<StatementKind> {
    Ok(match set {
        ast::Set::SingleAssignment { scope, variable, values, .. } => StatementKind::Set {
            name: setting_name(variable)?,
            value: parse_setting_value(&setting_name(variable)?, values)?,
            local: matches!(scope, Some(ast::ContextModifier::Local)),
        },
        ast::Set::SetTimeZone { local, value } => {
            let value = match value {
                Expr::Identifier(ident) if ident.quote_style.is_none() && ident.value.eq_ignore_ascii_case("local") => {
                    SetValue::Default
                }
                Expr::Interval(interval) => SetValue::Values(vec![zone_of_interval(interval)?]),
                value => parse_setting_value("timezone", std::slice::from_ref(value))?,
            };
            StatementKind::Set { name: "timezone".to_string(), value, local: *local }
        }
        ast::Set::SetNames { charset_name, .. } => StatementKind::Set {
            name: "client_encoding".to_string(),
            value: SetValue::Values(vec![charset_name.value.clone()]),
            local: false,
        },
        ast::Set::SetNamesDefault {} => {
            StatementKind::Set { name: "client_encoding".to_string(), value: SetValue::Default, local: false }
        }
        ast::Set::SetTransaction { modes: list, session, snapshot: None } => {
            let (isolation, read_only) = parse_transaction_modes(list)?;
            StatementKind::SetTransaction { isolation, read_only, deferrable: None, session: *session }
        }
        _ => StatementKind::Unsupported("this form of SET".to_string()),
    })
}

fn parse_password(password: &ast::Password) -> Result<Option<String>> {
    match password {
        ast::Password::Password(expr) => literal_or_ident_text(expr).map(Some),
        ast::Password::NullPassword => Ok(None),
    }
}

fn classify_create_role(role: &ast::CreateRole) -> Result<StatementKind> {
    if role.replication == Some(true) {
        return Ok(StatementKind::Unsupported("the role option REPLICATION".to_owned()));
    }
    let mut names = Vec::new();
    for name in &role.names {
        names.push(role_name(name)?);
    }
    Ok(StatementKind::Role(RoleStatement {
        password: role.password.as_ref().map(parse_password).transpose()?,
        login: role.login,
        superuser: role.superuser,
        connection_limit: role.connection_limit.as_ref().map(parse_connection_limit).transpose()?,
        ..RoleStatement::new(RoleAction::Create, names, role.if_not_exists)
    }))
}

fn parse_connection_limit(limit: &Expr) -> Result<i32> {
    let given = literal_or_ident_text(limit)?;
    given
        .parse()
        .ok()
        .filter(|limit| *limit >= -1)
        .ok_or_else(|| SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid connection limit: {given}")))
}

/// Parses the RESET clause of ALTER ROLE. Returns `None` for unsupported forms.
fn parse_role_setting(operation: &ast::AlterRoleOperation) -> Result<Option<RoleSetting>> {
    use ast::{AlterRoleOperation as Operation, ResetConfig};
    Ok(match operation {
        Operation::Reset { config_name: ResetConfig::ALL, in_database: None } => Some(RoleSetting::Reset(None)),
        Operation::Reset { config_name: ResetConfig::ConfigName(name), in_database: None } => {
            Some(RoleSetting::Reset(Some(setting_name(name)?)))
        }
        _ => None,
    })
}

fn classify_alter_role(name: &Ident, operation: &ast::AlterRoleOperation) -> Result<StatementKind> {
    let mut role = RoleStatement::new(RoleAction::Alter, vec![case_fold_ident(name)], false);
    let ast::AlterRoleOperation::WithOptions { options } = operation else {
        role.setting = parse_role_setting(operation)?;
        return Ok(match role.setting {
            Some(_) => StatementKind::Role(role),
            None if matches!(operation, ast::AlterRoleOperation::RenameRole { .. }) => StatementKind::Role(role),
            None => StatementKind::Unsupported("this form of ALTER ROLE".to_string()),
        });
    };
    for option in options {
        match option {
            ast::RoleOption::Password(given) => role.password = Some(parse_password(given)?),
            ast::RoleOption::Login(login) => role.login = Some(*login),
            ast::RoleOption::SuperUser(superuser) => role.superuser = Some(*superuser),
            ast::RoleOption::ConnectionLimit(limit) => role.connection_limit = Some(parse_connection_limit(limit)?),
            // `RoleChange` reads these from the syntax tree.
            ast::RoleOption::Inherit(_) | ast::RoleOption::CreateRole(_) | ast::RoleOption::CreateDB(_) => {}
            ast::RoleOption::BypassRLS(_) | ast::RoleOption::Replication(false) => {}
            ast::RoleOption::ValidUntil(_) => {}
            other => return Ok(StatementKind::Unsupported(format!("the role option {other}"))),
        }
    }
    Ok(StatementKind::Role(role))
}

/// Returns true if a query's body, or one of its WITH queries, is an INSERT, UPDATE, DELETE or MERGE.
pub fn changes_rows(query: &ast::Query) -> bool {
    use ast::SetExpr::{Delete, Insert, Merge, Update};
    let ctes = query.with.iter().flat_map(|with| &with.cte_tables).map(|cte| cte.query.as_ref());
    ctes.chain([query]).any(|query| matches!(*query.body, Insert(_) | Update(_) | Delete(_) | Merge(_)))
}

pub(super) fn classify_statement(statement: &Ast, _source: &Source) -> Result<StatementKind> {
    use StatementKind as Kind;
    Ok(match statement {
        Ast::StartTransaction { modes: list, begin, modifier: None, statements, exception: None, .. }
            if statements.is_empty() =>
        {
            let (isolation, read_only) = parse_transaction_modes(list)?;
            Kind::Begin { start: !begin, isolation, read_only, deferrable: None }
        }
        Ast::Commit { chain, modifier: None, .. } => Kind::Commit { chain: *chain },
        Ast::Rollback { chain, savepoint: None } => Kind::Rollback { chain: *chain },
        Ast::Rollback { savepoint: Some(name), .. } => Kind::RollbackTo(case_fold_ident(name)),
        Ast::Savepoint { name } => Kind::Savepoint(case_fold_ident(name)),
        Ast::ReleaseSavepoint { name } => Kind::Release(case_fold_ident(name)),
        Ast::Set(set) => classify_set_statement(set)?,
        Ast::ShowVariable { variable } => {
            let words: Vec<String> = variable.iter().map(|word| word.value.to_lowercase()).collect();
            match words.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
                ["time", "zone"] => Kind::Show("timezone".to_string()),
                ["transaction", "isolation", "level"] => Kind::Show("transaction_isolation".to_string()),
                ["session", "authorization"] => Kind::Show("session_authorization".to_string()),
                _ => Kind::Show(words.join(".")),
            }
        }
        Ast::Reset(reset) => match &reset.reset {
            ast::Reset::ALL => Kind::Reset(None),
            ast::Reset::SessionAuthorization => Kind::Reset(Some("session_authorization".to_string())),
            ast::Reset::ConfigurationParameter(name) => Kind::Reset(Some(setting_name(name)?)),
        },
        Ast::Query(query) if changes_rows(query) => Kind::Dml,
        Ast::Query(query) => Kind::Query { locks: !query.locks.is_empty() },
        Ast::Insert(_) | Ast::Update(_) | Ast::Delete(_) | Ast::Merge(_) => Kind::Dml,
        Ast::CreateTable(_)
        | Ast::CreateIndex(_)
        | Ast::CreateSchema { .. }
        | Ast::CreateSequence { .. }
        | Ast::Comment { .. }
        | Ast::CreateExtension(_)
        | Ast::CreateCollation(_)
        | Ast::AlterCollation(_)
        | Ast::Truncate(_) => Kind::Ddl,
        Ast::Drop { object_type: ast::ObjectType::Role | ast::ObjectType::User, if_exists, names, .. } => {
            let names = names.iter().map(role_name).collect::<Result<_>>()?;
            Kind::Role(RoleStatement::new(RoleAction::Drop, names, *if_exists))
        }
        Ast::Drop { .. } => Kind::Ddl,
        Ast::Call(_) => Kind::Query { locks: false },
        Ast::Explain { .. } => Kind::Explain,
        Ast::Prepare { name, .. } => Kind::Prepare(case_fold_ident(name)),
        Ast::Execute { name: Some(name), .. } => Kind::Execute(setting_name(name)?),
        Ast::Deallocate { name, .. } if name.quote_style.is_none() && name.value.eq_ignore_ascii_case("all") => {
            Kind::Deallocate(None)
        }
        Ast::Deallocate { name, .. } => Kind::Deallocate(Some(case_fold_ident(name))),
        Ast::Discard { object_type } => Kind::Discard(match object_type {
            ast::DiscardObject::ALL => Discard::All,
            ast::DiscardObject::PLANS => Discard::Plans,
            ast::DiscardObject::SEQUENCES => Discard::Sequences,
            ast::DiscardObject::TEMP => Discard::Temp,
        }),
        Ast::Lock(_) => Kind::Lock,
        Ast::CreateRole(role) => classify_create_role(role)?,
        Ast::AlterRole { name, operation } => classify_alter_role(name, operation)?,
        Ast::Close { cursor: ast::CloseCursor::All } => Kind::Close(None),
        Ast::Close { cursor: ast::CloseCursor::Specific { name } } => Kind::Close(Some(case_fold_ident(name))),
        other => {
            let text = other.to_string();
            let words: Vec<&str> = text.split_whitespace().take(2).collect();
            Kind::Unsupported(words.join(" "))
        }
    })
}
