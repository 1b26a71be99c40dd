//! What a statement is, for the session machine: transaction control, settings and roles are its own business.

use rockpool_types::interval::parse_interval;
use rockpool_types::{Result, SECOND_MICROS, SqlError, SqlState, time_zone_of_offset};
use sqlparser::ast::{self, Expr, Ident, ObjectName, Statement as Ast, Value as Literal};

use super::{DeclareCursor, FetchCursor, Source};
use crate::copy::CopyStatement;
use crate::name::{fold, name_parts};

/// An isolation level as it was asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// `READ UNCOMMITTED`
    ReadUncommitted,
    /// `READ COMMITTED`
    ReadCommitted,
    /// `REPEATABLE READ`
    RepeatableRead,
    /// `SERIALIZABLE`
    Serializable,
}

/// What SET assigns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SetValue {
    /// Back to the default.
    Default,
    /// These words, numbers and strings, unquoted.
    Values(Vec<String>),
}

/// What a session forgets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Discard {
    /// `DISCARD ALL`.
    All,
    /// Plans that are kept.
    Plans,
    /// What `currval` and `lastval` know.
    Sequences,
    /// Temporary tables.
    Temp,
}

/// What is done to a role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoleAction {
    /// `CREATE ROLE` or `CREATE USER`
    Create,
    /// `ALTER ROLE`
    Alter,
    /// `DROP ROLE`
    Drop,
}

/// What sessions of a role begin with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RoleSetting {
    /// `SET name = value`
    Set(String, SetValue),
    /// `RESET name`, or everything.
    Reset(Option<String>),
}

/// A statement about a role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoleStatement {
    /// What is done.
    pub action: RoleAction,
    /// The roles that the statement names.
    pub names: Vec<String>,
    /// `IF EXISTS` or `IF NOT EXISTS`
    pub tolerant: bool,
    /// `PASSWORD 'x'`; the inner `None` is `PASSWORD NULL`.
    pub password: Option<Option<String>>,
    /// `LOGIN`, `NOLOGIN`
    pub login: Option<bool>,
    /// `SUPERUSER`, `NOSUPERUSER`
    pub superuser: Option<bool>,
    /// `CONNECTION LIMIT n`; -1 for none.
    pub connection_limit: Option<i32>,
    /// `ALTER ROLE name SET ...`, or `RESET`
    pub setting: Option<RoleSetting>,
}

impl RoleStatement {
    /// A statement that says nothing but whom it is about.
    fn new(action: RoleAction, names: Vec<String>, tolerant: bool) -> Self {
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

/// What a statement is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StatementKind {
    /// `BEGIN`, `START TRANSACTION`
    Begin {
        /// `START TRANSACTION`, which is answered as such.
        start: bool,
        /// The level asked for.
        isolation: Option<Isolation>,
        /// `READ ONLY` (true) or `READ WRITE`.
        read_only: Option<bool>,
        /// `DEFERRABLE` (true) or `NOT DEFERRABLE`.
        deferrable: Option<bool>,
    },
    /// `COMMIT`, `END`
    Commit {
        /// `AND CHAIN`
        chain: bool,
    },
    /// `ROLLBACK`, `ABORT`
    Rollback {
        /// `AND CHAIN`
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
        /// The setting, in lower case.
        name: String,
        /// The value to assign.
        value: SetValue,
        /// Until the transaction's end.
        local: bool,
    },
    /// `SET TRANSACTION ...`, or `SET SESSION CHARACTERISTICS AS TRANSACTION ...`
    SetTransaction {
        /// The level asked for.
        isolation: Option<Isolation>,
        /// `READ ONLY` (true) or `READ WRITE`.
        read_only: Option<bool>,
        /// `DEFERRABLE` (true) or `NOT DEFERRABLE`.
        deferrable: Option<bool>,
        /// For all later transactions too.
        session: bool,
    },
    /// `SET CONSTRAINTS`
    SetConstraints {
        /// Which, each possibly qualified; all if none is named.
        names: Vec<Vec<String>>,
        /// They wait for the transaction's end.
        deferred: bool,
    },
    /// `SHOW name`; `all` is a name too.
    Show(String),
    /// `RESET name`, or everything.
    Reset(Option<String>),
    /// `SELECT`, `VALUES`, `TABLE`: returns rows.
    Query {
        /// `FOR UPDATE` or `FOR SHARE` is asked for somewhere at the top.
        locks: bool,
    },
    /// `INSERT`, `UPDATE`, `DELETE`
    Dml,
    /// `TRUNCATE`, `CREATE ...`, `DROP ...`, `ALTER ...`, `COMMENT`
    Ddl,
    /// `EXPLAIN`
    Explain,
    /// `PREPARE name AS ...`
    Prepare(String),
    /// `EXECUTE name(...)`
    Execute(String),
    /// `DEALLOCATE name`, or all.
    Deallocate(Option<String>),
    /// `DISCARD ALL` and its parts.
    Discard(Discard),
    /// `DECLARE name CURSOR FOR ...`
    Declare(DeclareCursor),
    /// `FETCH` and `MOVE`
    Fetch(FetchCursor),
    /// `CLOSE name`, or all.
    Close(Option<String>),
    /// `LOCK TABLE`
    Lock,
    /// `COPY`, between a table and the client.
    Copy(Box<CopyStatement>),
    /// Roles are kept by whoever keeps passwords.
    Role(RoleStatement),
    /// `VACUUM`, `ANALYZE`: without effect here, but the tables must be there; the command tag.
    Upkeep(&'static str),
    /// Accepted and without effect here: `REINDEX`, `CHECKPOINT`, ...; the command tag.
    Nothing(&'static str),
    /// Known syntax that nothing here carries out; [`prepare`](crate::prepare) answers 0A000 with this name.
    Unsupported(String),
}

fn setting_name(name: &ObjectName) -> Result<String> {
    Ok(name_parts(name)?.join(".").to_lowercase())
}

/// The text of a literal or word, for settings and passwords.
fn plain_text(expr: &Expr) -> Result<String> {
    match expr {
        Expr::Identifier(ident) => Ok(ident.value.clone()),
        Expr::Value(value) => match &value.value {
            Literal::Number(digits, _) => Ok(digits.clone()),
            Literal::Boolean(truth) => Ok(if *truth { "on" } else { "off" }.to_string()),
            Literal::SingleQuotedString(text) | Literal::EscapedStringLiteral(text) => Ok(text.clone()),
            Literal::DollarQuotedString(quoted) => Ok(quoted.value.clone()),
            other => Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("syntax error at or near \"{other}\""))),
        },
        Expr::UnaryOp { op: ast::UnaryOperator::Minus, expr } => Ok(format!("-{}", plain_text(expr)?)),
        Expr::UnaryOp { op: ast::UnaryOperator::Plus, expr } => plain_text(expr),
        other => Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("syntax error at or near \"{other}\""))),
    }
}

fn set_value(values: &[Expr]) -> Result<SetValue> {
    if let [Expr::Identifier(ident)] = values
        && ident.quote_style.is_none()
        && ident.value.eq_ignore_ascii_case("default")
    {
        return Ok(SetValue::Default);
    }
    Ok(SetValue::Values(values.iter().map(plain_text).collect::<Result<_>>()?))
}

/// The zone that `SET TIME ZONE INTERVAL '+02:00' HOUR TO MINUTE` names.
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
    let text = plain_text(&interval.value)?;
    let read = parse_interval(&if text.contains(':') { text.clone() } else { format!("{text} {unit}") })?;
    let seconds = i32::try_from(read.micros / SECOND_MICROS).ok().filter(|_| (read.months, read.days) == (0, 0));
    seconds.map(time_zone_of_offset).ok_or_else(|| {
        SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("invalid value for parameter \"TimeZone\": \"INTERVAL '{text}'\""),
        )
    })
}

fn modes(modes: &[ast::TransactionMode]) -> Result<(Option<Isolation>, Option<bool>)> {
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

fn set_kind(set: &ast::Set) -> Result<StatementKind> {
    Ok(match set {
        ast::Set::SingleAssignment { scope, variable, values, .. } => StatementKind::Set {
            name: setting_name(variable)?,
            value: set_value(values)?,
            local: matches!(scope, Some(ast::ContextModifier::Local)),
        },
        ast::Set::SetTimeZone { local, value } => {
            let value = match value {
                Expr::Identifier(ident) if ident.quote_style.is_none() && ident.value.eq_ignore_ascii_case("local") => {
                    SetValue::Default
                }
                Expr::Interval(interval) => SetValue::Values(vec![zone_of_interval(interval)?]),
                value => set_value(std::slice::from_ref(value))?,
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
            let (isolation, read_only) = modes(list)?;
            StatementKind::SetTransaction { isolation, read_only, deferrable: None, session: *session }
        }
        ast::Set::SetRole { context_modifier, role_name } => StatementKind::Set {
            name: "role".to_string(),
            value: SetValue::Values(vec![role_name.as_ref().map_or("none".to_string(), fold)]),
            local: matches!(context_modifier, Some(ast::ContextModifier::Local)),
        },
        ast::Set::SetSessionAuthorization(role) => StatementKind::Set {
            name: "session_authorization".to_string(),
            value: match &role.kind {
                ast::SetSessionAuthorizationParamKind::Default => SetValue::Default,
                ast::SetSessionAuthorizationParamKind::User(name) => SetValue::Values(vec![fold(name)]),
            },
            local: matches!(role.scope, ast::ContextModifier::Local),
        },
        _ => StatementKind::Unsupported("this form of SET".to_string()),
    })
}

fn password(password: &ast::Password) -> Result<Option<String>> {
    match password {
        ast::Password::Password(expr) => plain_text(expr).map(Some),
        ast::Password::NullPassword => Ok(None),
    }
}

fn create_role(role: &ast::CreateRole) -> Result<StatementKind> {
    let mut names = Vec::new();
    for name in &role.names {
        names.push(setting_name(name)?);
    }
    Ok(StatementKind::Role(RoleStatement {
        password: role.password.as_ref().map(password).transpose()?,
        login: role.login,
        superuser: role.superuser,
        connection_limit: role.connection_limit.as_ref().map(connection_limit).transpose()?,
        ..RoleStatement::new(RoleAction::Create, names, role.if_not_exists)
    }))
}

fn connection_limit(limit: &Expr) -> Result<i32> {
    let given = plain_text(limit)?;
    given
        .parse()
        .ok()
        .filter(|limit| *limit >= -1)
        .ok_or_else(|| SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid connection limit: {given}")))
}

/// What follows SET or RESET of a role; nothing for a form that is not known here.
fn role_setting(operation: &ast::AlterRoleOperation) -> Result<Option<RoleSetting>> {
    use ast::{AlterRoleOperation as Operation, ResetConfig, SetConfigValue};
    Ok(match operation {
        Operation::Set { config_name, config_value, in_database: None } => {
            let value = match config_value {
                SetConfigValue::Default => SetValue::Default,
                SetConfigValue::Value(value) => set_value(std::slice::from_ref(value))?,
                SetConfigValue::FromCurrent => return Ok(None),
            };
            Some(RoleSetting::Set(setting_name(config_name)?, value))
        }
        Operation::Reset { config_name: ResetConfig::ALL, in_database: None } => Some(RoleSetting::Reset(None)),
        Operation::Reset { config_name: ResetConfig::ConfigName(name), in_database: None } => {
            Some(RoleSetting::Reset(Some(setting_name(name)?)))
        }
        _ => None,
    })
}

fn alter_role(name: &Ident, operation: &ast::AlterRoleOperation) -> Result<StatementKind> {
    let mut role = RoleStatement::new(RoleAction::Alter, vec![fold(name)], false);
    let ast::AlterRoleOperation::WithOptions { options } = operation else {
        role.setting = role_setting(operation)?;
        return Ok(match role.setting {
            Some(_) => StatementKind::Role(role),
            None => StatementKind::Unsupported("this form of ALTER ROLE".to_string()),
        });
    };
    for option in options {
        match option {
            ast::RoleOption::Password(given) => role.password = Some(password(given)?),
            ast::RoleOption::Login(login) => role.login = Some(*login),
            ast::RoleOption::SuperUser(superuser) => role.superuser = Some(*superuser),
            ast::RoleOption::ConnectionLimit(limit) => role.connection_limit = Some(connection_limit(limit)?),
            other => return Ok(StatementKind::Unsupported(format!("the role option {other}"))),
        }
    }
    Ok(StatementKind::Role(role))
}

pub(super) fn kind_of(statement: &Ast, _source: &Source) -> Result<StatementKind> {
    use StatementKind as Kind;
    Ok(match statement {
        Ast::StartTransaction { modes: list, begin, modifier: None, statements, exception: None, .. }
            if statements.is_empty() =>
        {
            let (isolation, read_only) = modes(list)?;
            Kind::Begin { start: !begin, isolation, read_only, deferrable: None }
        }
        Ast::Commit { chain, modifier: None, .. } => Kind::Commit { chain: *chain },
        Ast::Rollback { chain, savepoint: None } => Kind::Rollback { chain: *chain },
        Ast::Rollback { savepoint: Some(name), .. } => Kind::RollbackTo(fold(name)),
        Ast::Savepoint { name } => Kind::Savepoint(fold(name)),
        Ast::ReleaseSavepoint { name } => Kind::Release(fold(name)),
        Ast::Set(set) => set_kind(set)?,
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
        // A change may have a WITH before it.
        Ast::Query(query)
            if matches!(
                query.body.as_ref(),
                ast::SetExpr::Insert(_) | ast::SetExpr::Update(_) | ast::SetExpr::Delete(_)
            ) =>
        {
            Kind::Dml
        }
        Ast::Query(query) => Kind::Query { locks: !query.locks.is_empty() },
        Ast::Insert(_) | Ast::Update(_) | Ast::Delete(_) => Kind::Dml,
        Ast::CreateTable(_)
        | Ast::CreateIndex(_)
        | Ast::AlterTable(_)
        | Ast::AlterIndex { .. }
        | Ast::CreateSchema { .. }
        | Ast::CreateSequence { .. }
        | Ast::Comment { .. }
        | Ast::CreateExtension(_)
        | Ast::Truncate(_) => Kind::Ddl,
        Ast::Drop { object_type: ast::ObjectType::Role | ast::ObjectType::User, if_exists, names, .. } => {
            let names = names.iter().map(setting_name).collect::<Result<_>>()?;
            Kind::Role(RoleStatement::new(RoleAction::Drop, names, *if_exists))
        }
        Ast::Drop { .. } => Kind::Ddl,
        Ast::Explain { .. } => Kind::Explain,
        Ast::Prepare { name, .. } => Kind::Prepare(fold(name)),
        Ast::Execute { name: Some(name), .. } => Kind::Execute(setting_name(name)?),
        Ast::Deallocate { name, .. } if name.quote_style.is_none() && name.value.eq_ignore_ascii_case("all") => {
            Kind::Deallocate(None)
        }
        Ast::Deallocate { name, .. } => Kind::Deallocate(Some(fold(name))),
        Ast::Discard { object_type } => Kind::Discard(match object_type {
            ast::DiscardObject::ALL => Discard::All,
            ast::DiscardObject::PLANS => Discard::Plans,
            ast::DiscardObject::SEQUENCES => Discard::Sequences,
            ast::DiscardObject::TEMP => Discard::Temp,
        }),
        Ast::Lock(_) => Kind::Lock,
        Ast::CreateRole(role) => create_role(role)?,
        Ast::AlterRole { name, operation } => alter_role(name, operation)?,
        Ast::Copy { source, to, target, options, legacy_options, .. } => {
            Kind::Copy(Box::new(CopyStatement::of(source, *to, target, options, legacy_options)?))
        }
        Ast::Close { cursor: ast::CloseCursor::All } => Kind::Close(None),
        Ast::Close { cursor: ast::CloseCursor::Specific { name } } => Kind::Close(Some(fold(name))),
        // There are no channels, so none is left open: pools say so before they lend a connection again.
        Ast::UNLISTEN { .. } => Kind::Nothing("UNLISTEN"),
        other => {
            let text = other.to_string();
            let words: Vec<&str> = text.split_whitespace().take(2).collect();
            Kind::Unsupported(words.join(" "))
        }
    })
}
