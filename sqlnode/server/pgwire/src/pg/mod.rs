//! The PostgreSQL wire protocol server: authentication, and one task per connection.
//!
//! ```text
//!   accept --> startup      TLS, startup packet, SCRAM                      (one deadline)
//!          --> connection   reads messages, writes replies                  (the loop)
//!                |-- rockpool_session::SqlSession   the state machine that decides what to do
//!                |-- run, copy                      executes it in the store's transaction
//!                |-- respond                        encodes replies and rows
//!                |-- activity                       session state, for monitoring
//!                |-- backends, session_service      lists and signals the sessions of all nodes
//!                |-- streamed                       runs the queries of large cursors and portals
//!                |-- notifications                  finds notifications for the sessions that listen
//!                |-- client_stream                  notices a disconnect during a statement
//!                |-- audit_trail                    records role and schema changes
//! ```
//!
//! pgwire's types stay inside this folder.

mod activity;
mod audit_trail;
mod backends;
mod client_stream;
mod connection;
mod copy;
mod frontend;
mod login_throttle;
mod notifications;
mod past_query;
mod respond;
mod run;
mod scram;
mod session_service;
mod sessions;
mod startup;
mod streamed;

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

pub use activity::SESSION_STATES;
use rockpool_cluster::admission::{AdmissionControl, ConnectionLimits, ConnectionSlot};
use rockpool_cluster::cluster::{LocalNode, MemberTable};
use rockpool_cluster::config::PlaintextPolicy;
use rockpool_cluster::identity::RootPassword;
use rockpool_database::audit::AuditLog;
use rockpool_database::cancel::{CancelRegistry, is_pid_of};
use rockpool_database::database::{Database, DbError, sql_error, statement_stats};
use rockpool_database::locks::{LockTimes, Locks};
use rockpool_database::log_target;
use rockpool_database::metrics::Metrics;
use rockpool_proto::NodeId;
use rockpool_proto::cluster::v1::sql_sessions_server::SqlSessionsServer;
use rockpool_sql::{AdvisoryLockInfo, MemoryBudget, SqlError, SqlState};
pub use startup::{WRONG_PASSWORD_PAUSE, too_many_failed_logins};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Time allowed from connecting to completing the login.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(20);
/// Idle time before TCP keepalive probes start. Without them, a client whose host lost power would hold its connection
/// slot forever.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);
/// Interval between TCP keepalive probes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// Number of unanswered TCP keepalive probes after which the connection is closed.
const KEEPALIVE_PROBES: u32 = 4;
/// Connections beyond the configured limit that only superusers get, so that they can end the sessions that fill it.
const SUPERUSER_CONNECTIONS: usize = 3;
/// How long a stopping node tries to release its advisory locks.
const LOCKS_RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// A connection's byte stream, with or without TLS.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

/// The credentials and secrets of the PostgreSQL listener.
pub struct PgSecrets {
    /// The TLS configuration, with certificate and key.
    pub tls: Arc<rustls::ServerConfig>,
    /// SHA-256 of the certificate, for SCRAM channel binding.
    pub certificate_hash: [u8; 32],
    /// Secret from which the decoy salts of nonexistent roles are derived. Like real salts, they must be the same on
    /// every node and after every restart, or they would reveal which roles exist.
    pub nobody_secret: [u8; 32],
    /// This node's `pgpass` copy of root's password, if it maintains one.
    pub root_password: Option<Arc<RootPassword>>,
}

/// Settings of the PostgreSQL listener.
#[derive(Clone, Debug)]
pub struct PgOptions {
    /// The policy for connections without TLS.
    pub plaintext: PlaintextPolicy,
    /// Maximum number of concurrent connections. Superusers may open three more.
    pub connections_max: usize,
    /// Memory limit for all sessions together, in bytes.
    pub sql_memory: usize,
    /// Default statement timeout, which a session may override. Zero means no limit.
    pub statement_timeout: Duration,
    /// How long an explicit transaction may be idle. Zero means no limit.
    pub idle_in_transaction_timeout: Duration,
    /// This node's id, which distinguishes its advisory locks from those of other nodes.
    pub node: NodeId,
    /// The heartbeat interval and lease durations of advisory locks.
    pub lock_times: LockTimes,
}

/// State shared by all PostgreSQL connections of a node.
pub(crate) struct PgShared {
    pub(crate) database: Database,
    /// The TLS acceptor, and the hash of its certificate for channel binding.
    tls: parking_lot::RwLock<(TlsAcceptor, [u8; 32])>,
    pub(crate) plaintext: PlaintextPolicy,
    pub(crate) options: PgOptions,
    pub(crate) cancels: Arc<CancelRegistry>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) nobody_secret: [u8; 32],
    pub(crate) root_password: Option<Arc<RootPassword>>,
    pub(crate) locks: Locks,
    throttle: login_throttle::LoginThrottle,
    admission: Arc<AdmissionControl>,
    sessions: Arc<sessions::Sessions>,
    notifications: notifications::Notifications,
    stats_table: Arc<statement_stats::StatsTable>,
    /// Accounts for the memory used by all sessions.
    memory: MemoryBudget,
    pub(crate) stopping: CancellationToken,
    audit: AuditLog,
    /// The cluster's members, unless the listener runs without a node.
    members: OnceLock<Arc<MemberTable>>,
}

impl PgShared {
    fn member_ids(&self) -> Vec<NodeId> {
        let listed = |members: &Arc<MemberTable>| members.all().iter().map(|member| member.node_id).collect();
        self.members.get().map_or_else(|| vec![self.options.node], listed)
    }

    fn node_of_pid(&self, pid: i32) -> Option<NodeId> {
        self.member_ids().into_iter().find(|node| is_pid_of(pid, *node))
    }
}

/// The PostgreSQL listener of a node.
pub struct PgServer {
    shared: Arc<PgShared>,
    tasks: TaskTracker,
}

/// The reason that a PostgreSQL connection ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectionEnd {
    /// The client closed the connection.
    #[error("closed by the client")]
    Closed,
    #[error("{0}")]
    Io(#[from] std::io::Error),
    /// The server ends the connection, and sends this error to the client.
    #[error("{0}")]
    Refused(SqlError),
}

impl ConnectionEnd {
    /// Returns the error for a protocol violation by the client.
    pub(crate) fn protocol_violation(message: &str) -> ConnectionEnd {
        ConnectionEnd::Refused(SqlError::new(SqlState::PROTOCOL_VIOLATION, message))
    }
}

impl From<frontend::FrameError> for ConnectionEnd {
    fn from(error: frontend::FrameError) -> Self {
        ConnectionEnd::protocol_violation(&error.to_string())
    }
}

impl From<DbError> for ConnectionEnd {
    fn from(error: DbError) -> Self {
        ConnectionEnd::Refused(sql_error(error))
    }
}

impl PgServer {
    /// Creates the server without starting to listen.
    pub fn new(database: Database, secrets: PgSecrets, options: PgOptions, metrics: Arc<Metrics>) -> PgServer {
        let locks = Locks::new(database.clone(), options.node, options.lock_times);
        let throttle = login_throttle::LoginThrottle::new(Arc::clone(database.environment()), secrets.nobody_secret);
        // Clients count against the connection limit only once authenticated, so there is no separate limit per
        // address.
        let limits = ConnectionLimits::of(options.connections_max, options.connections_max);
        let admitted = limits.admitted.saturating_add(SUPERUSER_CONNECTIONS);
        let admission =
            AdmissionControl::new("SQL", ConnectionLimits { admitted, admitted_per_address: admitted, ..limits });
        let shared = PgShared {
            memory: MemoryBudget::of_node(options.sql_memory),
            audit: AuditLog::new(database.clone(), options.node),
            members: OnceLock::new(),
            database,
            tls: (TlsAcceptor::from(secrets.tls), secrets.certificate_hash).into(),
            plaintext: options.plaintext,
            cancels: Arc::new(CancelRegistry::for_node(options.node)),
            options,
            metrics,
            nobody_secret: secrets.nobody_secret,
            root_password: secrets.root_password,
            locks,
            throttle,
            admission,
            sessions: Arc::default(),
            notifications: Default::default(),
            stats_table: Arc::default(),
            stopping: CancellationToken::new(),
        };
        PgServer { shared: Arc::new(shared), tasks: TaskTracker::new() }
    }

    /// Replaces the certificate for new connections.
    #[doc(hidden)]
    pub fn replace_tls(&self, config: rustls::ServerConfig, certificate_hash: [u8; 32]) {
        *self.shared.tls.write() = (Arc::new(config).into(), certificate_hash);
    }

    /// Accepts connections until [`PgServer::stop`].
    pub async fn serve(&self, listener: TcpListener) {
        self.tasks.spawn(sessions::recheck_roles_periodically(Arc::clone(&self.shared)));
        self.tasks.spawn(sessions::watch_clients(Arc::clone(&self.shared)));
        let accept = |slot, socket, from| self.spawn_connection(slot, socket, from);
        self.shared.admission.accept_loop(listener, &self.shared.stopping, accept).await;
    }

    fn spawn_connection(&self, slot: ConnectionSlot, socket: TcpStream, from: SocketAddr) {
        let shared = Arc::clone(&self.shared);
        self.tasks.spawn(async move {
            if let Err(error) = set_socket_options(&socket) {
                tracing::debug!(target: log_target!(), %from, %error, "the options of a connection could not be set");
            }
            let logging_in = slot.cpu.run_throttled(startup::log_in(socket, from, &slot, &shared));
            let logged_in = tokio::select! {
                logged_in = tokio::time::timeout(STARTUP_TIMEOUT, logging_in) => logged_in,
                () = shared.stopping.cancelled() => return,
                () = slot.wait_for_eviction() => {
                    tracing::debug!(target: log_target!(), %from, "a PostgreSQL client that was slow to log in was evicted");
                    return;
                }
            };
            let logged_in = match logged_in {
                Ok(Ok(logged_in)) => logged_in,
                Ok(Err(ended)) => {
                    tracing::debug!(target: log_target!(), %from, %ended, "a PostgreSQL connection ended before its login");
                    return;
                }
                Err(_) => {
                    tracing::debug!(target: log_target!(), %from, "a PostgreSQL client took too long to log in");
                    return;
                }
            };
            slot.mark_authenticated();
            let slot = Arc::new(slot);
            let reserved = if logged_in.superuser { SUPERUSER_CONNECTIONS } else { 0 };
            if slot.admit_within(shared.options.connections_max.saturating_add(reserved)).is_err() {
                let rejection = reject_too_many_clients(logged_in.stream, shared.options.connections_max);
                // Do not wait indefinitely for a client that does not read the error.
                let _ = tokio::time::timeout(STARTUP_TIMEOUT, rejection).await;
                return;
            }
            // A logged-in connection is never evicted.
            let _response = slot.begin_response();
            let ended = connection::serve(logged_in, from, &shared).await;
            tracing::debug!(target: log_target!(), %from, %ended, "a PostgreSQL connection ended");
        });
    }

    /// Stops accepting connections. Idle ones are closed immediately, and those in a transaction may finish it.
    pub fn stop(&self) {
        self.shared.stopping.cancel();
        self.tasks.close();
    }

    /// Waits until all connections have ended. If `deadline` passes first, cancels the running statements.
    pub async fn drained(&self, deadline: Duration) {
        if tokio::time::timeout(deadline, self.tasks.wait()).await.is_err() {
            self.shared.cancels.cancel_all();
            let _ = tokio::time::timeout(Duration::from_secs(1), self.tasks.wait()).await;
        }
        // Release the advisory locks so that waiters need not wait for this node's lease to expire. If releasing fails,
        // the lease expires anyway.
        let released = tokio::time::timeout(LOCKS_RELEASE_TIMEOUT, self.shared.locks.release_all_and_stop());
        let _ = tokio::join!(released, self.shared.audit.close());
    }

    /// Returns the number of logged-in connections.
    pub fn connections(&self) -> usize {
        self.shared.admission.admitted_count()
    }

    #[doc(hidden)]
    pub fn connections_max(&self) -> usize {
        self.shared.options.connections_max
    }

    /// Lets SQL list and signal the sessions of the other `members`, and returns the service through which they reach
    /// those of this node.
    #[doc(hidden)]
    pub fn share_sessions(
        &self,
        node: Arc<dyn LocalNode>,
        members: Arc<MemberTable>,
    ) -> SqlSessionsServer<session_service::SessionService> {
        self.shared.members.get_or_init(|| members);
        session_service::SessionService::server(node, Arc::clone(&self.shared.sessions))
    }

    /// Returns the member that hosts the session with this process id.
    #[doc(hidden)]
    pub fn node_of_pid(&self, pid: i32) -> Option<NodeId> {
        self.shared.node_of_pid(pid)
    }

    #[doc(hidden)]
    pub fn audit_log(&self) -> &AuditLog {
        &self.shared.audit
    }

    /// Lists this node's sessions with their current activity.
    #[doc(hidden)]
    pub fn sessions(&self) -> Vec<activity::SessionRow> {
        self.shared.sessions.list_sessions()
    }

    /// Terminates the session with this process id, and returns whether it existed.
    #[doc(hidden)]
    pub fn terminate_session(&self, pid: i32) -> bool {
        self.shared.sessions.terminate(pid)
    }

    /// Lists the statement statistics of one role or of all, most expensive first.
    #[doc(hidden)]
    pub fn statement_stats(&self, role: Option<&str>) -> Vec<statement_stats::StatementRow> {
        self.shared.stats_table.list_statements(role)
    }

    /// Lists the advisory locks of all nodes.
    #[doc(hidden)]
    pub async fn advisory_locks(&self) -> Result<Vec<AdvisoryLockInfo>, DbError> {
        self.shared.locks.list_all_locks().await
    }

    /// Starts a login attempt from outside the SQL protocol, such as the console, under the same throttle as SQL
    /// logins. If throttled, returns the time to wait as the error.
    #[doc(hidden)]
    pub async fn begin_login_attempt(&self, role: &str, from: IpAddr) -> Result<login_throttle::Attempt<'_>, Duration> {
        self.shared.throttle.begin_attempt(role, from).await
    }

    /// Returns the secret for the decoy salts of nonexistent roles. See [`PgSecrets::nobody_secret`].
    #[doc(hidden)]
    pub fn decoy_secret(&self) -> &[u8; 32] {
        &self.shared.nobody_secret
    }
}

async fn reject_too_many_clients(mut stream: Box<dyn Stream>, most: usize) {
    let error = SqlError::new(SqlState::TOO_MANY_CONNECTIONS, "sorry, too many clients already").with_hint(format!(
        "This node takes {most}, and {SUPERUSER_CONNECTIONS} more of superusers; see pg_connections_max, or connect to \
             another node."
    ));
    let mut output = respond::Outbox::default();
    output.put_error(respond::Severity::Fatal, &error);
    // Ignore write errors: the client may already be gone.
    let _ = stream.write_all(&output.buffer).await;
    let _ = stream.shutdown().await;
}

fn set_socket_options(socket: &TcpStream) -> std::io::Result<()> {
    use rustix::net::sockopt::{
        set_socket_keepalive, set_tcp_keepcnt, set_tcp_keepidle, set_tcp_keepintvl, set_tcp_nodelay,
    };
    set_tcp_nodelay(socket, true)?;
    set_socket_keepalive(socket, true)?;
    set_tcp_keepidle(socket, KEEPALIVE_IDLE)?;
    set_tcp_keepintvl(socket, KEEPALIVE_INTERVAL)?;
    Ok(set_tcp_keepcnt(socket, KEEPALIVE_PROBES)?)
}
