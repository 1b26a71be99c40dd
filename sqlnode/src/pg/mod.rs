//! The PostgreSQL protocol: who may connect, and one task for each connection.
//!
//! ```text
//!   accept --> startup      TLS, startup packet, SCRAM                      (one deadline)
//!          --> connection   messages in, messages out                       (the loop)
//!                |-- rockpool_session::SqlSession   what is to be done: a machine
//!                |-- run, copy                      doing it: the store's transaction, its rows
//!                |-- respond, encoding              replies and rows on their way out
//!                |-- activity, tallies              what it does and has cost, for those who watch
//! ```
//!
//! pgwire's types stay inside this folder.

mod activity;
mod connection;
mod copy;
mod encoding;
mod frontend;
mod guesses;
mod privileges;
mod respond;
mod run;
mod scram;
mod sessions;
mod startup;
mod tallies;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use rockpool_proto::NodeId;
use rockpool_sql::{LockRow, Memory, SqlError, SqlState};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::cancel::Cancels;
use crate::config::Plaintext;
use crate::database::{Database, DbError, sql_error};
use crate::door::{Door, Patient, Places, Visit};
use crate::identity::RootPassword;
use crate::locks::{LockTimes, Locks};
use crate::metrics::Metrics;
pub(crate) use activity::SESSION_STATES;
pub(crate) use startup::{WRONG_PASSWORD_PAUSE, too_many_guesses};

/// How long a client may take from connecting to its login.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(20);
/// A connection that is silent for so long is asked whether its client still lives: a host that lost its power says no
/// goodbye, and would keep its place for ever.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);
/// Between two such questions.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// Unanswered questions until it is gone.
const KEEPALIVE_QUESTIONS: u32 = 4;
/// How long a node that stops tries to give its advisory locks back.
const LOCKS_GOODBYE: Duration = Duration::from_secs(1);

/// A connection's bytes, encrypted or not.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

/// What the listener proves to its clients.
pub struct PgSecrets {
    /// Certificate and key.
    pub tls: Arc<rustls::ServerConfig>,
    /// SHA-256 of the certificate, to which clients may bind their login.
    pub certificate_hash: [u8; 32],
    /// Makes the salts of roles that are not there. The same on every node and after every start, as those of roles that
    /// are: or it would show which is which.
    pub nobody_secret: [u8; 32],
    /// Where root's password is kept for this machine's users, where it is.
    pub root_password: Option<Arc<RootPassword>>,
}

/// Settings of the listener.
#[derive(Clone, Debug)]
pub struct PgOptions {
    /// Who may go without TLS.
    pub plaintext: Plaintext,
    /// Connections served at once.
    pub connections_max: usize,
    /// Bytes that all sessions may hold together.
    pub sql_memory: usize,
    /// How long a statement may run, unless its session says otherwise; zero: no limit.
    pub statement_timeout: Duration,
    /// How long an open block may wait for its client; zero: no limit.
    pub idle_in_transaction_timeout: Duration,
    /// The node, by which its advisory locks are told from others'.
    pub node: NodeId,
    /// How long advisory locks outlive their node.
    pub lock_times: LockTimes,
}

/// What all connections share.
pub(crate) struct PgShared {
    pub(crate) database: Database,
    pub(crate) tls: TlsAcceptor,
    pub(crate) plaintext: Plaintext,
    pub(crate) options: PgOptions,
    pub(crate) cancels: Arc<Cancels>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) certificate_hash: [u8; 32],
    pub(crate) nobody_secret: [u8; 32],
    pub(crate) root_password: Option<Arc<RootPassword>>,
    pub(crate) locks: Locks,
    guard: guesses::Guard,
    door: Arc<Door>,
    sessions: Arc<sessions::Sessions>,
    tallies: Arc<tallies::Tallies>,
    /// What all sessions hold.
    memory: Memory,
    pub(crate) stopping: CancellationToken,
}

/// The listener.
pub struct PgServer {
    shared: Arc<PgShared>,
    tasks: TaskTracker,
}

/// How a connection ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Ended {
    /// The client left.
    #[error("closed by the client")]
    Closed,
    /// The network failed.
    #[error("{0}")]
    Io(#[from] std::io::Error),
    /// The client was told why, or will be.
    #[error("{0}")]
    Refused(SqlError),
}

impl Ended {
    /// The client broke the protocol.
    pub(crate) fn protocol(message: &str) -> Ended {
        Ended::Refused(SqlError::new(SqlState::PROTOCOL_VIOLATION, message))
    }
}

impl From<frontend::FrameError> for Ended {
    fn from(error: frontend::FrameError) -> Self {
        Ended::protocol(&error.to_string())
    }
}

impl From<DbError> for Ended {
    fn from(error: DbError) -> Self {
        Ended::Refused(sql_error(error))
    }
}

impl PgServer {
    /// A listener that is not yet listening.
    pub fn new(database: Database, secrets: PgSecrets, options: PgOptions, metrics: Arc<Metrics>) -> PgServer {
        let locks = Locks::new(database.clone(), options.node, options.lock_times);
        let guard = guesses::Guard::new(Arc::clone(database.environment()), secrets.nobody_secret);
        // Who has logged in is who it says, so there is no bound for one address.
        let door = Door::new("SQL", Places::of(options.connections_max, options.connections_max));
        let shared = PgShared {
            memory: Memory::of_node(options.sql_memory),
            database,
            tls: TlsAcceptor::from(secrets.tls),
            plaintext: options.plaintext,
            cancels: Arc::new(Cancels::of_node(options.node)),
            options,
            metrics,
            certificate_hash: secrets.certificate_hash,
            nobody_secret: secrets.nobody_secret,
            root_password: secrets.root_password,
            locks,
            guard,
            door,
            sessions: Arc::default(),
            tallies: Arc::default(),
            stopping: CancellationToken::new(),
        };
        PgServer { shared: Arc::new(shared), tasks: TaskTracker::new() }
    }

    /// Accepts until [`PgServer::stop`].
    pub async fn serve(&self, listener: TcpListener) {
        self.tasks.spawn(sessions::watch_roles(Arc::clone(&self.shared)));
        let accept = |visit, socket, from| self.accept(visit, socket, from);
        self.shared.door.receive(listener, &self.shared.stopping, accept).await;
    }

    fn accept(&self, visit: Visit, socket: TcpStream, from: SocketAddr) {
        let shared = Arc::clone(&self.shared);
        self.tasks.spawn(async move {
            if let Err(error) = prepare(&socket) {
                tracing::debug!(%from, %error, "the options of a connection could not be set");
            }
            let logging_in = visit.tab.paced(startup::log_in(socket, from, &shared));
            let logged_in = tokio::select! {
                logged_in = tokio::time::timeout(STARTUP_TIMEOUT, logging_in) => logged_in,
                () = shared.stopping.cancelled() => return,
                () = visit.told_to_leave() => {
                    tracing::debug!(%from, "a PostgreSQL client that was slow to log in made room for others");
                    return;
                }
            };
            let mut logged_in = match logged_in {
                Ok(Ok(logged_in)) => logged_in,
                Ok(Err(ended)) => {
                    tracing::debug!(%from, %ended, "a PostgreSQL connection ended before its login");
                    return;
                }
                Err(_) => {
                    tracing::debug!(%from, "a PostgreSQL client took too long to log in");
                    return;
                }
            };
            visit.prove();
            let visit = Arc::new(visit);
            if visit.admit().is_err() {
                let told = too_many(logged_in.stream, shared.options.connections_max);
                // Who doesn't listen either is not waited for.
                let _ = tokio::time::timeout(STARTUP_TIMEOUT, told).await;
                return;
            }
            // Who has logged in stays for as long as they like.
            let _answering = visit.answer();
            // A result that is not taken holds up its transaction as a client does that says nothing more.
            let patient = Patient::new(logged_in.stream, shared.options.idle_in_transaction_timeout);
            logged_in.stream = Box::new(patient);
            let ended = connection::serve(logged_in, from, &shared).await;
            tracing::debug!(%from, %ended, "a PostgreSQL connection ended");
        });
    }

    /// Stops accepting; idle connections end at once, those in a transaction may finish.
    pub fn stop(&self) {
        self.shared.stopping.cancel();
        self.tasks.close();
    }

    /// Waits until the last connection is gone; when `deadline` passes first, running statements are stopped.
    pub async fn drained(&self, deadline: Duration) {
        if tokio::time::timeout(deadline, self.tasks.wait()).await.is_err() {
            self.shared.cancels.cancel_all();
            let _ = tokio::time::timeout(Duration::from_secs(1), self.tasks.wait()).await;
        }
        // Whoever waits for them need not find out that the node is gone. If nobody can write that down, they will.
        let _ = tokio::time::timeout(LOCKS_GOODBYE, self.shared.locks.stop()).await;
    }

    /// Connections that are being served.
    pub fn connections(&self) -> usize {
        self.shared.door.admitted()
    }

    pub(crate) fn connections_max(&self) -> usize {
        self.shared.options.connections_max
    }

    /// What each session is doing.
    pub(crate) fn sessions(&self) -> Vec<activity::SessionRow> {
        self.shared.sessions.rows()
    }

    /// Ends the session with that process number; whether there was one.
    pub(crate) fn terminate(&self, pid: i32) -> bool {
        self.shared.sessions.terminate(pid)
    }

    /// What the statements of one role, or of all, have cost: the dearest first.
    pub(crate) fn statements(&self, role: Option<&str>) -> Vec<tallies::StatementRow> {
        self.shared.tallies.rows(role)
    }

    /// Those of all nodes.
    pub(crate) async fn advisory_locks(&self) -> Result<Vec<LockRow>, DbError> {
        self.shared.locks.list().await
    }

    /// A try of a password elsewhere, counted together with those here; or how long to wait.
    pub(crate) async fn attempt(&self, role: &str, from: IpAddr) -> Result<guesses::Attempt<'_>, Duration> {
        self.shared.guard.attempt(role, from).await
    }

    /// See [`PgSecrets::nobody_secret`].
    pub(crate) fn nobody_secret(&self) -> &[u8; 32] {
        &self.shared.nobody_secret
    }
}

async fn too_many(mut stream: Box<dyn Stream>, most: usize) {
    let error = SqlError::new(SqlState::TOO_MANY_CONNECTIONS, "sorry, too many clients already")
        .with_hint(format!("This node takes {most}; see pg_connections_max, or connect to another node."));
    let mut output = respond::Outbox::default();
    output.error(respond::Severity::Fatal, &error);
    // The client may be gone; there is nobody else to tell.
    let _ = stream.write_all(&output.buffer).await;
    let _ = stream.shutdown().await;
}

fn prepare(socket: &TcpStream) -> std::io::Result<()> {
    use rustix::net::sockopt::{
        set_socket_keepalive, set_tcp_keepcnt, set_tcp_keepidle, set_tcp_keepintvl, set_tcp_nodelay,
    };
    set_tcp_nodelay(socket, true)?;
    set_socket_keepalive(socket, true)?;
    set_tcp_keepidle(socket, KEEPALIVE_IDLE)?;
    set_tcp_keepintvl(socket, KEEPALIVE_INTERVAL)?;
    Ok(set_tcp_keepcnt(socket, KEEPALIVE_QUESTIONS)?)
}
