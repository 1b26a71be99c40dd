//! SQL login roles, stored in `system.roles` with SCRAM verifiers instead of passwords.
//!
//! The first node creates `root`. `RoleChange` decides who may run a statement about roles.
//! A session acts as a role only while that same role exists and may log in; see `SessionRole`.

mod description;
mod expiry;
mod last_superuser;
mod quota;
mod session_role;
mod settings;
mod verifier;

use rockpool_sql::{
    RoleAction, RoleChange, RoleExecutor, RoleStatement, SessionInfo, SqlError, SqlState, Statement, StatementKind,
    Store, Type, Value,
};
use rockpool_types::{DatabaseId, DatabaseStore};

use crate::database::{Database, DbError, EngineExecutor, Tx, sql_error, time};
pub use description::{describe, split_description};
use last_superuser::{has_usable_superuser, lockout_error};
pub use session_role::SessionRole;
use verifier::ParamCounts;
pub use verifier::Verifier;
pub use verifier::{Key, hmac};

/// The name of a cluster's main database.
pub const DATABASE: &str = "rockpool";
/// The superuser role that the first node creates.
pub const ROOT: &str = "root";
/// Prefix that marks a supplied password as an already hashed SCRAM verifier.
pub const VERIFIER_PREFIX: &str = "SCRAM-SHA-256$";
/// Maximum length of a role name in bytes, the same as for any identifier.
const NAME_BYTES_MAX: usize = 63;
/// Maximum length of a password in bytes.
const PASSWORD_BYTES_MAX: usize = 1_024;

/// Definition of the roles table, part of the system schema.
pub const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS system.roles (
        name text PRIMARY KEY,
        verifier text,
        login bool NOT NULL,
        superuser bool NOT NULL,
        created_at timestamptz NOT NULL,
        connection_limit integer,
        settings text[]
    );
";
/// The columns of `system.roles` that a cluster created by an early release gets on first use, with their types.
const LIMIT_COLUMNS: [(&str, &str); 2] = [("connection_limit", "integer"), ("settings", "text[]")];

/// Maximum number of roles sampled so that decoy verifiers have realistic parameters.
const DECOY_SAMPLE_MAX: i64 = 256;

/// Returns a role's verifier and whether it is a superuser. For a name that may not log in, returns a decoy that
/// matches no password but resembles real verifiers. `secret` makes the decoy deterministic.
pub async fn fetch_login_verifier(database: &Database, name: &str, secret: &Key) -> Result<(Verifier, bool), DbError> {
    database.transaction(|tx| read_login_verifier(tx, name, secret)).await
}

/// Looks up a role's verifier, or a decoy, within an existing transaction.
pub fn read_login_verifier(tx: &mut Tx<'_>, name: &str, secret: &Key) -> Result<(Verifier, bool), DbError> {
    let known = verifier_of(tx, name)?;
    // Sample the verifiers for a decoy even if the role exists, or timing would reveal which roles exist.
    let mut param_counts = ParamCounts::new();
    for row in tx.query(
        "SELECT verifier FROM system.roles WHERE login AND verifier IS NOT NULL ORDER BY name LIMIT $1",
        &[Value::Int8(DECOY_SAMPLE_MAX)],
    )? {
        // A damaged verifier fails only its own role's logins.
        if let Some(verifier) = Verifier::parse(row.text(0)?) {
            *param_counts.entry(verifier.params()).or_default() += 1;
        }
    }
    Ok(known.unwrap_or_else(|| (Verifier::decoy(name, secret, &param_counts), false)))
}

/// Returns the verifier of a role that may log in and whose password has not expired, and whether it is a superuser.
pub fn verifier_of(tx: &mut Tx<'_>, name: &str) -> Result<Option<(Verifier, bool)>, DbError> {
    let sql = "SELECT verifier, superuser FROM system.roles r WHERE name = $1 AND login AND verifier IS NOT NULL
               AND coalesce((to_jsonb(r) ->> 'valid_until')::timestamptz >= $2, true)";
    let Some(row) = tx.query_opt(sql, &[Value::text(name), time(tx.now_us())])? else { return Ok(None) };
    let damaged =
        || SqlError::corrupted(format!("the stored password of role \"{name}\" is unreadable; set a new one"));
    Ok(Some((Verifier::parse(row.text(0)?).ok_or_else(damaged)?, row.bool(1)?)))
}

/// Returns root's stored verifier, or `None` if its password was removed.
pub async fn root_verifier(database: &Database) -> Result<Option<String>, DbError> {
    database
        .transaction(|tx| {
            let row = tx.query_opt(
                "SELECT verifier FROM system.roles WHERE name = $1 AND verifier IS NOT NULL",
                &[Value::text(ROOT)],
            )?;
            row.map(|row| row.text(0).map(str::to_owned)).transpose()
        })
        .await
}

/// Creates the role `root` if it does not exist, as at the first node's first start.
pub fn ensure_root(tx: &mut Tx<'_>, verifier: &Verifier) -> Result<(), DbError> {
    let now = time(tx.now_us());
    tx.execute(
        "INSERT INTO system.roles (name, verifier, login, superuser, created_at)
         VALUES ($1, $2, true, true, $3) ON CONFLICT (name) DO NOTHING",
        &[Value::text(ROOT), Value::text(verifier.to_string()), now],
    )?;
    Ok(())
}

/// Executes CREATE, ALTER or DROP ROLE for a session in a transaction of its own, and returns the command tag.
pub async fn execute_role_statement(
    database: &Database,
    session: &SessionInfo,
    parsed: &Statement,
    statement: &RoleStatement,
) -> Result<&'static str, SqlError> {
    let verifier = check_and_hash(database, parsed, statement)?;
    database
        .engine_transaction(|executor| change_roles(executor, session, parsed, statement, verifier.as_deref()))
        .await
        .map_err(sql_error)
}

/// Executes role statements in sessions' transactions. It holds the main database.
pub struct TransactionalRoles(pub Database);

impl std::fmt::Debug for TransactionalRoles {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TransactionalRoles")
    }
}

impl RoleExecutor for TransactionalRoles {
    fn execute(
        &self,
        sql: &str,
        store: &mut dyn Store,
        session: &SessionInfo,
    ) -> Result<(&'static str, String), SqlError> {
        let statements = rockpool_sql::parse(sql)?;
        let Some((parsed, StatementKind::Role(statement))) = statements.first().map(|it| (it, it.kind())) else {
            return Err(SqlError::internal("a role statement was expected"));
        };
        if statement.password.is_some() && statement.names.iter().any(|name| name == ROOT) {
            return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, "a routine cannot change root's password"));
        }
        let verifier = check_and_hash(&self.0, parsed, statement)?;
        let main = &mut DatabaseStore::new(store, DatabaseId::MAIN);
        let tag = change_roles(&mut self.0.executor(main), session, parsed, statement, verifier.as_deref());
        Ok((tag.map_err(sql_error)?, describe(parsed, statement)))
    }
}

/// Checks a statement's names, and returns the verifier of its password.
fn check_and_hash(
    database: &Database,
    parsed: &Statement,
    statement: &RoleStatement,
) -> Result<Option<String>, SqlError> {
    statement.names.iter().try_for_each(|name| check_name(name, statement.action))?;
    RoleChange::new_name(parsed).map_or(Ok(()), |name| check_name(&name, RoleAction::Create))?;
    match &statement.password {
        Some(Some(password)) => Ok(Some(new_verifier(database, password)?.to_string())),
        _ => Ok(None),
    }
}

fn change_roles(
    executor: &mut EngineExecutor<'_>,
    session: &SessionInfo,
    parsed: &Statement,
    statement: &RoleStatement,
    verifier: Option<&str>,
) -> Result<&'static str, DbError> {
    let change = executor.with_store(|store, _, caches| RoleChange::check(parsed, store, session, caches))?;
    let mut had_superuser = false;
    for name in &statement.names {
        session.limits.check_cancel()?;
        let stored = executor.with_store(|store, _, caches| rockpool_sql::stored_role(name, store, caches))?;
        had_superuser |= stored.is_some_and(|it| it.role.superuser) && has_usable_superuser(executor)?;
    }
    write_role_rows(&mut executor.tx(), statement, verifier, change.valid_until(), session)?;
    if had_superuser && !has_usable_superuser(executor)? {
        return Err(lockout_error().into());
    }
    if let (Some(new), [old]) = (RoleChange::new_name(parsed), &statement.names[..]) {
        executor
            .tx()
            .execute("UPDATE system.roles SET name = $2 WHERE name = $1", &[Value::text(old), Value::text(new)])?;
    }
    executor.with_store(|store, own_session, caches| change.apply(store, own_session, caches))?;
    Ok(match statement.action {
        RoleAction::Create => "CREATE ROLE",
        RoleAction::Alter => "ALTER ROLE",
        RoleAction::Drop => "DROP ROLE",
    })
}

/// Creates a verifier with a fresh salt. Hashing takes milliseconds, so call this outside a retry loop.
pub fn new_verifier(database: &Database, password: &str) -> Result<Verifier, SqlError> {
    if password.is_empty() || password.len() > PASSWORD_BYTES_MAX || password.contains('\0') {
        let message = format!("a password has 1 to {PASSWORD_BYTES_MAX} bytes");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    if password.starts_with(VERIFIER_PREFIX) {
        let malformed = || SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "this is not a valid SCRAM verifier");
        return Verifier::parse(password).ok_or_else(malformed);
    }
    Ok(Verifier::of_password(password, database.environment().random()))
}

fn check_name(name: &str, action: RoleAction) -> Result<(), SqlError> {
    if name.is_empty() || name.len() > NAME_BYTES_MAX || name.chars().any(char::is_control) {
        let message = format!("a role's name has 1 to {NAME_BYTES_MAX} bytes");
        return Err(SqlError::new(SqlState::INVALID_NAME, message));
    }
    if action == RoleAction::Create && (name.starts_with("pg_") || name == "public" || name == "none") {
        return Err(SqlError::new(SqlState::RESERVED_NAME, format!("role name \"{name}\" is reserved")));
    }
    Ok(())
}

/// Changes the rows of a role statement that has been checked.
fn write_role_rows(
    tx: &mut Tx<'_>,
    statement: &RoleStatement,
    verifier: Option<&str>,
    valid_until: Option<&Value>,
    session: &SessionInfo,
) -> Result<(), DbError> {
    for name in &statement.names {
        session.limits.check_cancel()?;
        let key = [Value::text(name)];
        match statement.action {
            RoleAction::Create if tx.query_opt("SELECT 1 FROM system.roles WHERE name = $1", &key)?.is_some() => {
                continue;
            }
            RoleAction::Create => create_role(tx, name, statement, verifier)?,
            RoleAction::Alter => alter_role(tx, name, statement, verifier)?,
            RoleAction::Drop => tx.execute("DELETE FROM system.roles WHERE name = $1", &key).map(drop)?,
        }
        valid_until.map_or(Ok(()), |until| expiry::set_expiry(tx, name, until.clone()))?;
    }
    Ok(())
}

fn create_role(tx: &mut Tx<'_>, name: &str, statement: &RoleStatement, verifier: Option<&str>) -> Result<(), DbError> {
    let now = time(tx.now_us());
    // CREATE USER is CREATE ROLE with LOGIN. A role with a password also defaults to LOGIN.
    let login = statement.login.unwrap_or(verifier.is_some());
    let superuser = statement.superuser.unwrap_or(false);
    tx.execute(
        "INSERT INTO system.roles (name, verifier, login, superuser, created_at) VALUES ($1, $2, $3, $4, $5)",
        &[
            Value::text(name),
            verifier.map_or(Value::Null, Value::text),
            Value::Bool(login),
            Value::Bool(superuser),
            now,
        ],
    )?;
    set_connection_limit(tx, name, statement)
}

fn alter_role(tx: &mut Tx<'_>, name: &str, statement: &RoleStatement, verifier: Option<&str>) -> Result<(), DbError> {
    set_connection_limit(tx, name, statement)?;
    let name = Value::text(name);
    if statement.password.is_some() {
        let verifier = verifier.map_or(Value::Null, Value::text);
        tx.execute("UPDATE system.roles SET verifier = $2 WHERE name = $1", &[name.clone(), verifier])?;
    }
    if let Some(login) = statement.login {
        tx.execute("UPDATE system.roles SET login = $2 WHERE name = $1", &[name.clone(), Value::Bool(login)])?;
    }
    if let Some(superuser) = statement.superuser {
        tx.execute("UPDATE system.roles SET superuser = $2 WHERE name = $1", &[name.clone(), Value::Bool(superuser)])?;
    }
    if let Some(setting) = &statement.setting {
        ensure_limit_columns(tx)?;
        let row = tx.query_one("SELECT settings FROM system.roles WHERE name = $1", std::slice::from_ref(&name))?;
        let settings = match settings::apply_setting_change(&settings::strings_from_array(row.value(0)?), setting)? {
            settings if settings.is_empty() => Value::Null,
            settings => Value::array(Type::Text, settings.iter().map(Value::text).collect()),
        };
        tx.execute("UPDATE system.roles SET settings = $2 WHERE name = $1", &[name, settings])?;
    }
    Ok(())
}

/// Applies a `CONNECTION LIMIT` clause. No limit is stored as NULL.
fn set_connection_limit(tx: &mut Tx<'_>, name: &str, statement: &RoleStatement) -> Result<(), DbError> {
    let Some(limit) = statement.connection_limit else { return Ok(()) };
    ensure_limit_columns(tx)?;
    let limit = if limit < 0 { Value::Null } else { Value::Int4(limit) };
    tx.execute("UPDATE system.roles SET connection_limit = $2 WHERE name = $1", &[Value::text(name), limit])?;
    Ok(())
}

/// Adds all the columns of `system.roles` that are otherwise added on first use.
pub fn ensure_newer_columns(tx: &mut Tx<'_>) -> Result<(), DbError> {
    ensure_limit_columns(tx)?;
    ensure_column(tx, expiry::COLUMN)
}

fn ensure_limit_columns(tx: &mut Tx<'_>) -> Result<(), DbError> {
    LIMIT_COLUMNS.into_iter().try_for_each(|column| ensure_column(tx, column))
}

fn ensure_column(tx: &mut Tx<'_>, (name, ty): (&str, &str)) -> Result<(), DbError> {
    match has_column(tx, name)? {
        true => Ok(()),
        false => tx.execute_script(&format!("ALTER TABLE system.roles ADD COLUMN IF NOT EXISTS {name} {ty}")),
    }
}

fn has_column(tx: &mut Tx<'_>, name: &str) -> Result<bool, DbError> {
    let sql = "SELECT 1 FROM information_schema.columns
               WHERE table_schema = 'system' AND table_name = 'roles' AND column_name::text = $1";
    Ok(tx.query_opt(sql, &[Value::text(name)])?.is_some())
}
