//! Resets the SQL role `root`.

use rockpool_cluster::identity::{RootPassword, generate_password};
use rockpool_database::database::{Database, DbError};
use rockpool_database::roles::{self, DATABASE, ROOT, Verifier};
use rockpool_sql::{SessionInfo, SqlError, StatementKind, Value};
use tonic::Status;
use zeroize::Zeroizing;

/// Makes root a superuser that can log in with a new password. The other nodes fetch that from this one.
pub(super) async fn recover(database: &Database, stored: &RootPassword) -> Result<(), Status> {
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
