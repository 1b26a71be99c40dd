//! Resets the SQL role `root`.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use rockpool_cluster::cluster::MemberTable;
use rockpool_cluster::identity::{RootPassword, generate_password};
use rockpool_database::database::{Database, DbError};
use rockpool_database::log_target;
use rockpool_database::roles::{self, DATABASE, ROOT, Verifier};
use rockpool_pgwire::pg::PgServer;
use rockpool_proto::cluster::v1::SignalSqlSessionRequest;
use rockpool_proto::cluster::v1::signal_sql_session_request::Signal;
use rockpool_proto::cluster::v1::sql_sessions_client::SqlSessionsClient;
use rockpool_sql::{SessionInfo, SqlError, StatementKind, Value, stored_tables, table_of_key};
use rockpool_types::DatabaseId;
use tokio::time::{sleep, timeout};
use tonic::Status;
use zeroize::Zeroizing;

/// How long sessions may hold up the recovery before they are ended.
const LOCK_GRACE: Duration = Duration::from_secs(1);
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(50);
const SIGNAL_TIMEOUT: Duration = Duration::from_secs(1);

/// Makes root a superuser that can log in with a new password. The other nodes fetch that from this one.
pub(super) async fn recover(
    database: &Database,
    pg: &PgServer,
    members: &MemberTable,
    stored: &RootPassword,
) -> Result<(), Status> {
    let clear_the_way = async {
        sleep(LOCK_GRACE).await;
        loop {
            match list_blockers(database).await {
                Ok(pids) => drop(join_all(pids.into_iter().map(|pid| end_session(pg, members, pid))).await),
                Err(error) => tracing::debug!(target: log_target!(), %error, "the locks on roles can't be listed"),
            }
            sleep(LOCK_POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        outcome = reset(database, stored) => outcome,
        never = clear_the_way, if database.external().is_none() => never,
    }
}

/// Returns the sessions that hold or await a lock on `system.roles`. Without root, nobody may be able to end them.
async fn list_blockers(database: &Database) -> Result<BTreeSet<i32>, DbError> {
    let roles = stored_tables(&database.begin_stale()?, |schema, name| (schema, name) == ("system", "roles"))?;
    let is_of_roles = |key: &[u8]| {
        let (database, key) = DatabaseId::split_key(key);
        database == DatabaseId::MAIN && roles.iter().any(|it| table_of_key(it.row_prefix()) == table_of_key(key))
    };
    Ok(database.list_row_locks().await?.iter().filter(|it| is_of_roles(&it.key_prefix)).map(|it| it.pid).collect())
}

async fn end_session(pg: &PgServer, members: &MemberTable, pid: i32) {
    tracing::warn!(target: log_target!(), pid, "ending a session whose lock holds up the recovery of root");
    if !pg.terminate_session(pid)
        && let Some(client) = pg.node_of_pid(pid).and_then(|node| members.client(node))
    {
        let request = SignalSqlSessionRequest { pid, signal: Signal::Terminate.into(), only_role: None };
        // A node that does not answer soon loses its locks anyway.
        let _ = timeout(SIGNAL_TIMEOUT, SqlSessionsClient::new(client.into_channel()).signal(request)).await;
    }
}

async fn reset(database: &Database, stored: &RootPassword) -> Result<(), Status> {
    let password = Zeroizing::new(generate_password(database.environment().random()));
    let verifier = Verifier::of_password(&password, database.environment().random());
    // A new row has no expiry, limit, setting or quota, whichever columns hold those. It also ends root's sessions.
    let replaced = database.transaction(|tx| {
        tx.execute("DELETE FROM system.roles WHERE name = $1", &[Value::text(ROOT)])?;
        roles::ensure_root(tx, &verifier)
    });
    replaced.await?;
    stored.replace(&password).map_err(|why| Status::internal(format!("{why}; then run the command again")))?;
    if database.external().is_none() {
        list_as_superuser(database).await.map_err(DbError::from)?;
    }
    Ok(())
}

/// The catalog has its own list of superusers.
async fn list_as_superuser(database: &Database) -> Result<(), SqlError> {
    let session = SessionInfo::new(ROOT, DATABASE);
    database.tell_cluster_version(&session);
    for statement in rockpool_sql::parse("ALTER ROLE root SUPERUSER")? {
        if let StatementKind::Role(role) = statement.kind() {
            roles::execute_role_statement(database, &session, &statement, role).await?;
        }
    }
    Ok(())
}
