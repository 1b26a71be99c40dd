//! One connection to the database: its transaction, its prepared statements, and a deadline for every call.
//!
//! Each transaction that writes also stores its number in the connection's row of `system.commit_outcomes`. If the
//! reply to `COMMIT` is lost, that row tells another connection what happened.

use std::collections::HashMap;
use std::pin::pin;
use std::time::{Duration, Instant};

use futures::TryStreamExt;
use rockpool_metadata::database::{DbError, uuid};
use rockpool_types::Value;
use tokio::time::error::Elapsed;
use tokio::time::timeout;
use tokio_postgres::Statement;

use super::config::Durability;
use super::connect::Session;
use super::ddl::{OBJECT_EXISTS, created_objects};
use super::durability::{FACTS_QUERY, ServerFacts, is_distributed};
use super::error::{ConnectError, describe, statement_error};
use super::values::{decode_row, encode_parameters};
use crate::log_target;

/// The deadline of a call that waits for no lock and no disk.
const PROMPT_TIMEOUT: Duration = Duration::from_secs(3);
/// The deadline of a statement or a commit. The server's own timeout is shorter, and leaves the connection in order.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(6);
/// The deadline of a schema change or a report.
const LONG_TIMEOUT: Duration = Duration::from_secs(601);

/// A paused node must not hold row locks for long. A sequential scan, which the planner prefers on small tables, would
/// make a serializable transaction conflict with every write to the table.
const SESSION_SETTINGS: &str = "SET statement_timeout = 5000; SET idle_in_transaction_session_timeout = 4000; \
                                SET synchronous_commit = on; SET enable_seqscan = off";
/// The cost of a disabled sequential scan would have every such query compiled.
const POSTGRES_SETTINGS: &str = "SET jit = off";
/// CockroachDB would commit before each schema change, and leave an interrupted migration half done.
const COCKROACH_SETTINGS: &str = "SET autocommit_before_ddl = off";
/// Writers queue behind a schema change that waits for a lock, so it gives up soon and is tried again.
const SCHEMA_CHANGE_SETTINGS: &str = "SET LOCAL lock_timeout = 250";
const LONG_STATEMENT_SETTINGS: &str = "SET LOCAL statement_timeout = 600000; SET LOCAL enable_seqscan = on";

pub(super) const CREATE_OUTCOME_TABLE: &str = "
    CREATE SCHEMA IF NOT EXISTS system;
    CREATE TABLE IF NOT EXISTS system.commit_outcomes (
        connection_id uuid PRIMARY KEY,
        number int8 NOT NULL,
        changed_at timestamptz NOT NULL
    )
";
pub(super) const DELETE_OLD_OUTCOMES: &str =
    "DELETE FROM system.commit_outcomes WHERE changed_at < now() - interval '1 day'";
const RECORD_OUTCOME: &str = "INSERT INTO system.commit_outcomes (connection_id, number, changed_at) \
    VALUES ($1, $2, now()) ON CONFLICT (connection_id) DO UPDATE SET number = excluded.number, changed_at = now()";
/// Reads an outcome by writing its row. The write waits for the transaction in question to end, and its own commit
/// proves that the standby has that transaction too.
const READ_OUTCOME: &str = "INSERT INTO system.commit_outcomes (connection_id, number, changed_at) \
    VALUES ($1, 0, now()) ON CONFLICT (connection_id) DO UPDATE SET changed_at = now() RETURNING number";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Serializable,
    /// A read-only snapshot for long queries, which conflicts with nothing.
    Report,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Health {
    Usable,
    Broken,
    /// A deadline has passed, so the server may be gone.
    Unresponsive,
}

/// Identifies a commit in `system.commit_outcomes`.
#[derive(Clone, Copy, Debug)]
pub(super) struct CommitId {
    connection: [u8; 16],
    number: i64,
}

pub(super) struct CommitError {
    pub(super) cause: DbError,
    /// Set if the transaction may have committed all the same.
    pub(super) uncertain: Option<CommitId>,
}

pub(super) struct StatementResult {
    pub(super) rows: Vec<Vec<Value>>,
    /// The number of rows that were returned or changed.
    pub(super) count: u64,
}

pub(super) struct Connection {
    session: Session,
    /// The server's position in the URL.
    pub(super) server: usize,
    is_distributed: bool,
    pub(super) checked_at: Instant,
    health: Health,
    statements: HashMap<&'static str, Statement>,
    last_commit: CommitId,
    statement_timeout: Duration,
    /// Makes the commit store its outcome, which is a write in itself.
    pub(super) has_written: bool,
}

impl Connection {
    /// Configures a new session. `id` must be random.
    pub(super) async fn set_up(session: Session, server: usize, id: [u8; 16]) -> Result<Connection, ConnectError> {
        session.client.batch_execute(SESSION_SETTINGS).await.map_err(unavailable)?;
        let query = "SELECT version(), current_setting('server_encoding')";
        let row = session.client.query_one(query, &[]).await.map_err(unavailable)?;
        let version: String = row.try_get(0).map_err(unavailable)?;
        let encoding: String = row.try_get(1).map_err(unavailable)?;
        if encoding != "UTF8" {
            let why = format!("the database has the encoding {encoding}. Create one with ENCODING 'UTF8'");
            return Err(ConnectError::Misconfigured(why));
        }
        let is_distributed = is_distributed(&version);
        if !is_distributed {
            session.client.batch_execute(POSTGRES_SETTINGS).await.map_err(unavailable)?;
        } else if let Err(error) = session.client.batch_execute(COCKROACH_SETTINGS).await {
            tracing::debug!(target: log_target!(), error = describe(&error), "the database has no such setting");
        }
        Ok(Connection {
            session,
            server,
            is_distributed,
            checked_at: Instant::now(),
            health: Health::Usable,
            statements: HashMap::new(),
            last_commit: CommitId { connection: id, number: 0 },
            statement_timeout: STATEMENT_TIMEOUT,
            has_written: false,
        })
    }

    pub(super) fn health(&self) -> Health {
        if self.health == Health::Usable && self.session.client.is_closed() { Health::Broken } else { self.health }
    }

    /// Checks the server's role and settings. After an error the connection is not usable.
    pub(super) async fn check_server(&mut self, demanded: Durability) -> Result<(), ConnectError> {
        self.checked_at = Instant::now();
        if self.is_distributed {
            return Ok(());
        }
        let facts = timeout(PROMPT_TIMEOUT, self.read_facts()).await;
        let Ok(facts) = facts else {
            self.health = Health::Unresponsive;
            return Err(ConnectError::Unavailable("it does not answer".to_owned()));
        };
        let checked = facts.map_err(unavailable).and_then(|facts| facts.check(demanded));
        if checked.is_err() {
            self.health = Health::Broken;
        }
        checked
    }

    async fn read_facts(&self) -> Result<ServerFacts, tokio_postgres::Error> {
        let row = self.session.client.query_one(FACTS_QUERY, &[]).await?;
        Ok(ServerFacts {
            is_read_only: row.try_get(0)?,
            fsync: row.try_get(1)?,
            full_page_writes: row.try_get(2)?,
            waits_for_standby: row.try_get(3)?,
            has_standby: row.try_get(4)?,
            has_stuck_commit: row.try_get(5)?,
        })
    }

    pub(super) async fn begin(&mut self, mode: Mode) -> Result<(), DbError> {
        (self.has_written, self.statement_timeout) = (false, STATEMENT_TIMEOUT);
        match mode {
            Mode::Serializable => self.run_command("BEGIN ISOLATION LEVEL SERIALIZABLE", PROMPT_TIMEOUT).await,
            Mode::Report => {
                self.run_command("BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY", PROMPT_TIMEOUT).await?;
                self.allow_long_statements().await
            }
        }
    }

    async fn allow_long_statements(&mut self) -> Result<(), DbError> {
        if std::mem::replace(&mut self.statement_timeout, LONG_TIMEOUT) == LONG_TIMEOUT {
            return Ok(());
        }
        self.run_command(LONG_STATEMENT_SETTINGS, PROMPT_TIMEOUT).await
    }

    pub(super) async fn execute(&mut self, sql: &'static str, params: &[Value]) -> Result<StatementResult, DbError> {
        let deadline = self.statement_timeout;
        let result = timeout(deadline, self.prepare_and_run(sql, params)).await;
        let result = self.note_health(result)?;
        self.has_written |= may_have_written(sql, result.count);
        Ok(result)
    }

    async fn prepare_and_run(&mut self, sql: &'static str, params: &[Value]) -> Result<StatementResult, DbError> {
        let statement = match self.statements.get(sql).cloned() {
            Some(statement) => statement,
            None => {
                let statement = self.session.client.prepare(sql).await.map_err(statement_error)?;
                self.statements.insert(sql, statement.clone());
                statement
            }
        };
        let params = encode_parameters(params, statement.params())?;
        let stream = self.session.client.query_raw(&statement, params).await.map_err(statement_error)?;
        let mut stream = pin!(stream);
        let mut rows = Vec::new();
        while let Some(row) = stream.try_next().await.map_err(statement_error)? {
            rows.push(decode_row(&row)?);
        }
        Ok(StatementResult { count: stream.rows_affected().unwrap_or(rows.len() as u64), rows })
    }

    pub(super) async fn execute_script(&mut self, sql: &str) -> Result<(), DbError> {
        if self.is_needless(sql).await? {
            return Ok(());
        }
        self.has_written = true;
        self.allow_long_statements().await?;
        self.run_command(SCHEMA_CHANGE_SETTINGS, PROMPT_TIMEOUT).await?;
        self.run_command(sql, LONG_TIMEOUT).await
    }

    async fn is_needless(&mut self, script: &str) -> Result<bool, DbError> {
        let Some(objects) = created_objects(script) else { return Ok(false) };
        for (schema, name) in objects {
            if self.execute(OBJECT_EXISTS, &[Value::text(schema), Value::text(name)]).await?.count == 0 {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(super) async fn commit(&mut self) -> Result<(), CommitError> {
        let failed = |cause| CommitError { cause, uncertain: None };
        if !self.has_written {
            return self.run_command("COMMIT", STATEMENT_TIMEOUT).await.map_err(failed);
        }
        self.last_commit.number += 1;
        let id = self.last_commit;
        // The row must be locked before the commit is sent, or a reader of the outcome could overtake the commit.
        let record = [uuid(&id.connection), Value::Int8(id.number)];
        if let Err(cause) = self.execute(RECORD_OUTCOME, &record).await {
            self.roll_back().await;
            return Err(failed(cause));
        }
        self.session.take_warning();
        let cause = match self.run_command("COMMIT", STATEMENT_TIMEOUT).await {
            // PostgreSQL reports success, with a warning, if somebody cancels the wait for the standby.
            Ok(()) if self.session.take_warning() => {
                self.health = Health::Broken;
                DbError::Unavailable("the standby has not confirmed the commit".to_owned())
            }
            Ok(()) => return Ok(()),
            Err(cause @ DbError::Conflict(_)) => return Err(failed(cause)),
            Err(cause) => cause,
        };
        Err(CommitError { cause, uncertain: Some(id) })
    }

    /// Ends the transaction. If that fails, the connection is not usable, and closing it ends the transaction.
    pub(super) async fn roll_back(&mut self) {
        if self.health == Health::Usable && self.run_command("ROLLBACK", PROMPT_TIMEOUT).await.is_err() {
            tracing::debug!(target: log_target!(), "a rollback failed, so its connection to the database is closed");
        }
    }

    /// Returns whether another connection's commit took effect. The answer counts once this transaction has committed.
    pub(super) async fn read_outcome(&mut self, id: CommitId) -> Result<bool, DbError> {
        let params = [uuid(&id.connection)];
        let result = self.execute(READ_OUTCOME, &params).await?;
        Ok(result.rows.iter().flatten().any(|number| number.as_i64() == Some(id.number)))
    }

    async fn run_command(&mut self, sql: &str, deadline: Duration) -> Result<(), DbError> {
        let result = timeout(deadline, self.session.client.batch_execute(sql)).await;
        self.note_health(result.map(|result| result.map_err(statement_error)))
    }

    /// Passes a call's result on. Only a conflict leaves the connection usable: other errors are rare, and may concern
    /// the session.
    fn note_health<T>(&mut self, result: Result<Result<T, DbError>, Elapsed>) -> Result<T, DbError> {
        let Ok(result) = result else {
            self.health = Health::Unresponsive;
            return Err(DbError::Unavailable("the database does not answer in time".to_owned()));
        };
        if !matches!(result, Ok(_) | Err(DbError::Conflict(_))) {
            self.health = Health::Broken;
        }
        result
    }
}

fn unavailable(error: tokio_postgres::Error) -> ConnectError {
    ConnectError::Unavailable(describe(&error))
}

/// Returns false if a statement that returned or changed `count` rows has certainly written nothing.
fn may_have_written(sql: &str, count: u64) -> bool {
    match sql.split_whitespace().next() {
        Some("SELECT") => false,
        Some("INSERT" | "UPDATE" | "DELETE") => count > 0,
        _ => true,
    }
}
