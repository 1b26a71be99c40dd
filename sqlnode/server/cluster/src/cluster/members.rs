//! Cluster membership, stored in the SQL tables `system.nodes`, `system.join_tokens` and `system.cluster`.
//!
//! Node ids are never reused: the counter only grows, and the rows of former nodes stay. A node that was given an id
//! but never started does not reserve its address, and the next node to join from that address takes it over.
//!
//! Each change of the member list increments its revision in the same transaction, so that of two lists the later is
//! known. A node that reverted to an old list would call members at stale addresses, and might not reach a majority.

use std::collections::BTreeSet;
use std::time::Duration;

use rockpool_database::database::{Database, DbError, Refusal, RefusalKind, Tx, count, time};
use rockpool_database::locks;
use rockpool_database::roles::{self, Verifier};
use rockpool_proto::NodeId;
use rockpool_sql::{CatalogFormat, Value};

use super::convert::{Addresses, MemberList};
use crate::identity::{ClusterId, Fingerprint, JoinToken};

/// Default lifetime of a join token.
const TOKEN_TTL_DEFAULT: Duration = Duration::from_secs(3_600);
/// Maximum lifetime of a join token.
pub const TOKEN_TTL_MAX: Duration = Duration::from_secs(7 * 24 * 3_600);
/// Maximum number of unused, unexpired join tokens.
const JOIN_TOKENS_MAX: u64 = 100;
/// Maximum number of nodes in a cluster.
const NODES_MAX: usize = 64;

const SCHEMA_SQL: &str = "
    CREATE SCHEMA IF NOT EXISTS system;
    CREATE TABLE IF NOT EXISTS system.cluster (
        name text PRIMARY KEY,
        value text NOT NULL
    );
    CREATE TABLE IF NOT EXISTS system.nodes (
        node_id int8 PRIMARY KEY,
        grpc text NOT NULL,
        pg text NOT NULL,
        http text NOT NULL,
        version text NOT NULL,
        joined_at timestamptz NOT NULL,
        announced_at timestamptz,
        removed_at timestamptz
    );
    CREATE TABLE IF NOT EXISTS system.join_tokens (
        token_id bytea PRIMARY KEY,
        secret_hash bytea NOT NULL,
        expires_at timestamptz NOT NULL,
        created_by int8 NOT NULL
    );
";

pub fn create_system_tables(tx: &mut Tx<'_>) -> Result<(), DbError> {
    tx.execute_script(SCHEMA_SQL)?;
    tx.execute_script(locks::SCHEMA)?;
    rockpool_metadata::meta::audit::AUDIT_TABLES.iter().try_for_each(|sql| tx.execute_script(sql))?;
    tx.execute_script(roles::SCHEMA)
}

/// Creates the system tables, the first node's row and the role `root`. It is idempotent, and the first node calls it
/// at every start.
pub async fn prepare_database(
    database: &Database,
    cluster_id: ClusterId,
    first: &Addresses,
    root: &Verifier,
) -> Result<(), DbError> {
    database.transaction(create_system_tables).await?;
    database
        .transaction(|tx| {
            roles::ensure_root(tx, root)?;
            tx.execute(
                "INSERT INTO system.cluster (name, value) VALUES ('id', $1), ('next_node', $2)
                 ON CONFLICT (name) DO NOTHING",
                &[Value::text(cluster_id.to_string()), Value::text((first.node_id.0 + 1).to_string())],
            )?;
            let known = tx.query_opt("SELECT 1 FROM system.nodes WHERE node_id = $1", &[count(first.node_id.0)])?;
            if known.is_none() { insert_member(tx, first) } else { Ok(()) }
        })
        .await
}

/// Reads and changes cluster membership in the database.
#[derive(Clone)]
pub struct Members {
    database: Database,
    cluster_id: ClusterId,
}

fn refusal_error(kind: RefusalKind, text: impl Into<String>) -> DbError {
    Refusal::new(kind, text).into()
}

impl Members {
    pub fn new(database: Database, cluster_id: ClusterId) -> Members {
        Members { database, cluster_id }
    }

    pub fn cluster_id(&self) -> ClusterId {
        self.cluster_id
    }

    pub(super) fn is_stateless(&self) -> bool {
        self.database.external().is_some()
    }

    /// Returns whether this node's replica has a catalog in the current format. Needs no majority.
    pub(super) fn has_current_catalog(&self) -> bool {
        let format = |mut view| self.database.executor(&mut view).catalog_format();
        matches!(self.database.begin_stale().and_then(format), Ok(CatalogFormat::Current))
    }

    /// Returns the members that have started at least once, and the ids of former members, which are never reused.
    pub async fn list(&self) -> Result<(MemberList, BTreeSet<NodeId>), DbError> {
        self.database
            .transaction(|tx| {
                let rows = tx.query("SELECT node_id FROM system.nodes WHERE removed_at IS NOT NULL", &[])?;
                let former = rows.iter().map(|row| row.count(0).map(NodeId)).collect::<Result<_, _>>()?;
                Ok((list_members(tx)?, former))
            })
            .await
    }

    /// Permanently removes a member, and returns the remaining members.
    pub async fn remove(&self, node: NodeId) -> Result<MemberList, DbError> {
        self.database
            .transaction(|tx| {
                let members = list_members(tx)?.nodes;
                if !members.iter().any(|member| member.node_id == node) {
                    return Err(refusal_error(RefusalKind::NotFound, format!("{node} is no member of this cluster")));
                }
                if members.len() == 1 {
                    let text =
                        "the last member can't be removed; to end a cluster, stop its nodes and delete their folders";
                    return Err(refusal_error(RefusalKind::FailedPrecondition, text));
                }
                mark_removed(tx, node)?;
                increment_revision(tx)?;
                list_members(tx)
            })
            .await
    }

    /// Creates a single-use join token, and returns it with its expiry (microseconds since 1970).
    pub async fn create_token(
        &self,
        fingerprint: Fingerprint,
        ttl: Option<Duration>,
        by: NodeId,
    ) -> Result<(JoinToken, i64), DbError> {
        let ttl = ttl.unwrap_or(TOKEN_TTL_DEFAULT);
        if ttl.is_zero() || ttl > TOKEN_TTL_MAX {
            return Err(refusal_error(
                RefusalKind::Invalid,
                "a token's lifetime must be between one second and seven days",
            ));
        }
        let environment = self.database.environment();
        let token = JoinToken { fingerprint, id: environment.random(), secret: environment.random() };
        let hash = JoinToken::hash(&token.secret);
        let ttl_us = i64::try_from(ttl.as_micros()).unwrap_or(i64::MAX);
        let expires_at_us = self
            .database
            .transaction(|tx| {
                let now = tx.now_us();
                tx.execute("DELETE FROM system.join_tokens WHERE expires_at <= $1", &[time(tx.expiry_us())])?;
                let open = tx.query_one("SELECT count(*) FROM system.join_tokens", &[])?.count(0)?;
                if open >= JOIN_TOKENS_MAX {
                    let text = format!("{JOIN_TOKENS_MAX} tokens are open; wait until some are used or expire");
                    return Err(refusal_error(RefusalKind::Exhausted, text));
                }
                let expires_at = now.saturating_add(ttl_us);
                tx.execute(
                    "INSERT INTO system.join_tokens (token_id, secret_hash, expires_at, created_by)
                     VALUES ($1, $2, $3, $4)",
                    &[Value::bytes(token.id), Value::bytes(hash), time(expires_at), count(by.0)],
                )?;
                Ok(expires_at)
            })
            .await?;
        Ok((token, expires_at_us))
    }

    /// Validates a join token without consuming it. Call this before doing any work for an unauthenticated caller.
    pub(super) async fn validate_token(&self, token_id: &[u8], secret: &[u8]) -> Result<(), DbError> {
        let hash = JoinToken::hash(secret);
        self.database.transaction(|tx| check_join_token(tx, token_id, &hash)).await
    }

    /// Consumes a join token and assigns the joining node an id. Returns the id and the existing members.
    pub async fn admit(
        &self,
        token_id: &[u8],
        secret: &[u8],
        addresses: &Addresses,
        version: &str,
    ) -> Result<(NodeId, Vec<Addresses>), DbError> {
        let hash = JoinToken::hash(secret);
        self.database
            .transaction(|tx| {
                check_join_token(tx, token_id, &hash)?;
                tx.execute("DELETE FROM system.join_tokens WHERE token_id = $1", &[Value::bytes(token_id)])?;
                insert_joining_node(tx, addresses, version)
            })
            .await
    }

    /// Like [`Members::admit`], for a node that has the CA's key in place of a token. Removes the member `replaced`.
    #[doc(hidden)]
    pub async fn admit_without_token(
        &self,
        addresses: &Addresses,
        replaced: Option<NodeId>,
    ) -> Result<(NodeId, Vec<Addresses>), DbError> {
        self.database
            .transaction(|tx| {
                if let Some(node) = replaced {
                    mark_removed(tx, node)?;
                    increment_revision(tx)?;
                }
                insert_joining_node(tx, addresses, env!("CARGO_PKG_VERSION"))
            })
            .await
    }

    /// Records a member's addresses and version, and returns the member list.
    pub async fn announce(
        &self,
        cluster_id: ClusterId,
        addresses: &Addresses,
        version: &str,
    ) -> Result<MemberList, DbError> {
        if cluster_id != self.cluster_id {
            let text = format!("this is cluster {}, and the node belongs to {cluster_id}", self.cluster_id);
            return Err(refusal_error(RefusalKind::FailedPrecondition, text));
        }
        self.database
            .transaction(|tx| {
                let node = addresses.node_id;
                let row = tx.query_opt(
                    "SELECT removed_at, announced_at, grpc, pg, http, version FROM system.nodes WHERE node_id = $1",
                    &[count(node.0)],
                )?;
                let unknown = || refusal_error(RefusalKind::NotFound, not_a_member_message(node));
                let row = row.ok_or_else(unknown)?;
                if row.time_us_opt(0)?.is_some() {
                    return Err(unknown());
                }
                let same = row.time_us_opt(1)?.is_some()
                    && (row.text(2)?, row.text(3)?, row.text(4)?, row.text(5)?)
                        == (&addresses.grpc, &addresses.pg, &addresses.http, version);
                if !same {
                    check_addresses_unused(tx, addresses, Some(node))?;
                    let now = time(tx.now_us());
                    tx.execute(
                        "UPDATE system.nodes SET grpc = $2, pg = $3, http = $4, version = $5, announced_at = $6
                         WHERE node_id = $1",
                        &[
                            count(node.0),
                            Value::text(&addresses.grpc),
                            Value::text(&addresses.pg),
                            Value::text(&addresses.http),
                            Value::text(version),
                            now,
                        ],
                    )?;
                    increment_revision(tx)?;
                }
                list_members(tx)
            })
            .await
    }
}

/// Assigns a joining node an id. Returns the id and the existing members.
fn insert_joining_node(
    tx: &mut Tx<'_>,
    addresses: &Addresses,
    version: &str,
) -> Result<(NodeId, Vec<Addresses>), DbError> {
    let members = list_members(tx)?.nodes;
    if members.len() >= NODES_MAX {
        return Err(refusal_error(RefusalKind::Exhausted, format!("a cluster has at most {NODES_MAX} nodes")));
    }
    check_addresses_unused(tx, addresses, None)?;
    let next: u64 = tx
        .query_one("SELECT value FROM system.cluster WHERE name = 'next_node'", &[])?
        .text(0)?
        .parse()
        .map_err(|_| DbError::Fatal("system.cluster holds no next node number".to_owned()))?;
    tx.execute(
        "UPDATE system.cluster SET value = $1 WHERE name = 'next_node'",
        &[Value::text((next + 1).to_string())],
    )?;
    let now = time(tx.now_us());
    tx.execute(
        "INSERT INTO system.nodes (node_id, grpc, pg, http, version, joined_at)
         VALUES ($1, $2, $3, $4, $5, $6)",
        &[
            count(next),
            Value::text(&addresses.grpc),
            Value::text(&addresses.pg),
            Value::text(&addresses.http),
            Value::text(version),
            now,
        ],
    )?;
    Ok((NodeId(next), members))
}

/// Returns the error message for a node that was removed or never was a member.
pub fn not_a_member_message(node: NodeId) -> String {
    format!(
        "node {node} doesn't belong to this cluster (any more); move its data folder away and join again with a new token"
    )
}

fn read_members_revision(tx: &mut Tx<'_>) -> Result<u64, DbError> {
    let row = tx.query_opt("SELECT value FROM system.cluster WHERE name = 'members_revision'", &[])?;
    let Some(row) = row else { return Ok(0) };
    row.text(0)?.parse().map_err(|_| DbError::Fatal("system.cluster has an invalid members_revision".to_owned()))
}

fn increment_revision(tx: &mut Tx<'_>) -> Result<(), DbError> {
    let next = Value::text((read_members_revision(tx)? + 1).to_string());
    tx.execute(
        "INSERT INTO system.cluster (name, value) VALUES ('members_revision', $1)
         ON CONFLICT (name) DO UPDATE SET value = excluded.value",
        &[next],
    )?;
    Ok(())
}

fn list_members(tx: &mut Tx<'_>) -> Result<MemberList, DbError> {
    let revision = read_members_revision(tx)?;
    let rows = tx.query(
        "SELECT node_id, grpc, pg, http FROM system.nodes
         WHERE removed_at IS NULL AND announced_at IS NOT NULL ORDER BY node_id",
        &[],
    )?;
    let address = |row: rockpool_database::database::Row| {
        Ok(Addresses {
            node_id: NodeId(row.count(0)?),
            grpc: row.text(1)?.to_owned(),
            pg: row.text(2)?.to_owned(),
            http: row.text(3)?.to_owned(),
        })
    };
    Ok(MemberList { revision, nodes: rows.into_iter().map(address).collect::<Result<_, DbError>>()? })
}

fn insert_member(tx: &mut Tx<'_>, addresses: &Addresses) -> Result<(), DbError> {
    let now = time(tx.now_us());
    tx.execute(
        "INSERT INTO system.nodes (node_id, grpc, pg, http, version, joined_at, announced_at)
         VALUES ($1, $2, $3, $4, $5, $6, $6)",
        &[
            count(addresses.node_id.0),
            Value::text(&addresses.grpc),
            Value::text(&addresses.pg),
            Value::text(&addresses.http),
            Value::text(env!("CARGO_PKG_VERSION")),
            now,
        ],
    )?;
    Ok(())
}

/// Checks that a join token is valid. The error does not reveal which part was wrong.
fn check_join_token(tx: &mut Tx<'_>, token_id: &[u8], hash: &[u8; 32]) -> Result<(), DbError> {
    use subtle::ConstantTimeEq;
    let text = "the token is unknown, used or expired; ask for a new one with `rockpool-node token` on a member";
    let wrong = || refusal_error(RefusalKind::Unauthenticated, text);
    let row = tx.query_opt(
        "SELECT secret_hash, expires_at FROM system.join_tokens WHERE token_id = $1",
        &[Value::bytes(token_id)],
    )?;
    let row = row.ok_or_else(wrong)?;
    let fits: bool = row.bytes(0)?.ct_eq(hash).into();
    if !fits || row.time_us(1)? <= tx.now_us() {
        return Err(wrong());
    }
    Ok(())
}

/// Rejects addresses that another member uses. If that member never started, removes it instead of rejecting the
/// addresses.
fn check_addresses_unused(tx: &mut Tx<'_>, addresses: &Addresses, own: Option<NodeId>) -> Result<(), DbError> {
    let rows =
        tx.query("SELECT node_id, announced_at, grpc, pg, http FROM system.nodes WHERE removed_at IS NULL", &[])?;
    for row in rows {
        let node = NodeId(row.count(0)?);
        let wanted = [&addresses.grpc, &addresses.pg, &addresses.http];
        let theirs = [row.text(2)?, row.text(3)?, row.text(4)?];
        let Some(shared) = wanted.into_iter().find(|wanted| theirs.contains(&wanted.as_str())) else { continue };
        if Some(node) == own {
            continue;
        }
        if row.time_us_opt(1)?.is_some() {
            let text = format!(
                "{shared} belongs to node {node}, which is a member: start that node with its own data folder, or give \
                 this one other addresses"
            );
            return Err(refusal_error(RefusalKind::FailedPrecondition, text));
        }
        mark_removed(tx, node)?;
    }
    Ok(())
}

fn mark_removed(tx: &mut Tx<'_>, node: NodeId) -> Result<(), DbError> {
    let now = time(tx.now_us());
    tx.execute("UPDATE system.nodes SET removed_at = $2 WHERE node_id = $1", &[count(node.0), now]).map(drop)
}
