//! A bounded pool of connections to the first of the URL's servers that can commit.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rockpool_metadata::database::{DbError, Environment};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::config::{StoreConfig, StoreUrl};
use super::connect::Session;
use super::connection::{Connection, Health, Mode};
use super::error::ConnectError;
use crate::log_target;

/// How long a transaction waits for a free connection.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a failure to connect is repeated to callers without a new attempt.
const RECONNECT_DELAY: Duration = Duration::from_millis(250);
/// How often a connection in use checks its server again, whose settings can be reloaded.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct Pool {
    pub(super) url: StoreUrl,
    config: StoreConfig,
    pub(super) environment: Arc<dyn Environment>,
    permits: Arc<Semaphore>,
    idle: Mutex<Vec<Connection>>,
    /// The position of the server to try first, modulo their number.
    first_server: AtomicUsize,
    /// The last failure to connect, unless a transaction has begun since.
    failure: Mutex<Option<(Instant, ConnectError)>>,
}

/// A connection in use. Dropping it closes the connection; [`Pool::release`] keeps it.
pub(super) struct PooledConnection {
    pub(super) connection: Connection,
    _permit: OwnedSemaphorePermit,
}

impl Pool {
    pub(super) fn new(url: StoreUrl, config: StoreConfig, environment: Arc<dyn Environment>) -> Pool {
        Pool {
            url,
            permits: Arc::new(Semaphore::new(config.connections_max)),
            config,
            environment,
            idle: Mutex::default(),
            first_server: AtomicUsize::new(0),
            failure: Mutex::default(),
        }
    }

    /// Begins a transaction on a free connection.
    pub(super) async fn begin(&self, mode: Mode) -> Result<PooledConnection, DbError> {
        let permit = match timeout(QUEUE_TIMEOUT, Arc::clone(&self.permits).acquire_owned()).await {
            Ok(Ok(permit)) => permit,
            Ok(Err(_)) => return Err(DbError::Stopping),
            Err(_) => {
                let busy = || DbError::Overloaded("all connections to the database are busy".to_owned());
                return Err(self.problem().map_or_else(busy, DbError::Unavailable));
            }
        };
        let mut connection = self.take_or_connect().await.map_err(|error| DbError::Unavailable(error.to_string()))?;
        if let Err(error) = connection.begin(mode).await {
            self.discard(connection);
            return Err(error);
        }
        if self.failure.lock().take().is_some() {
            tracing::info!(target: log_target!(), "the database can be used again");
        }
        Ok(PooledConnection { connection, _permit: permit })
    }

    /// Takes back a connection whose transaction has ended.
    pub(super) fn release(&self, pooled: PooledConnection) {
        match pooled.connection.health() {
            Health::Usable => self.idle.lock().push(pooled.connection),
            Health::Broken | Health::Unresponsive => self.discard(pooled.connection),
        }
    }

    /// Returns why the database could not be used when that was last tried.
    pub(super) fn problem(&self) -> Option<String> {
        self.failure.lock().as_ref().map(|(_, error)| error.to_string())
    }

    /// Refuses further transactions, and closes the idle connections.
    pub(super) fn close(&self) {
        self.permits.close();
        self.idle.lock().clear();
    }

    fn discard(&self, connection: Connection) {
        // Otherwise each idle connection to a server that is gone would cost its own timeout.
        if connection.health() == Health::Unresponsive {
            self.idle.lock().retain(|other| other.server != connection.server);
            self.first_server.store(connection.server + 1, Ordering::Relaxed);
        }
    }

    async fn take_or_connect(&self) -> Result<Connection, ConnectError> {
        while let Some(mut connection) = self.take_idle() {
            let is_checked = connection.checked_at.elapsed() < RECHECK_INTERVAL;
            if connection.health() == Health::Usable
                && (is_checked || connection.check_server(self.config.durability).await.is_ok())
            {
                return Ok(connection);
            }
            self.discard(connection);
        }
        match self.recent_failure() {
            Some(error) => Err(error),
            None => self.connect().await,
        }
    }

    fn take_idle(&self) -> Option<Connection> {
        self.idle.lock().pop()
    }

    fn recent_failure(&self) -> Option<ConnectError> {
        self.failure.lock().clone().filter(|(at, _)| at.elapsed() < RECONNECT_DELAY).map(|(_, error)| error)
    }

    /// Tries each server in turn. The error describes them all, and is a misconfiguration only if each is.
    pub(super) async fn connect(&self) -> Result<Connection, ConnectError> {
        let (first, count) = (self.first_server.load(Ordering::Relaxed), self.url.servers.len());
        let (mut reasons, mut errors) = (Vec::new(), Vec::new());
        for offset in 0..count {
            let server = (first + offset) % count;
            let error = match self.connect_to(server).await {
                Ok(connection) => {
                    self.first_server.store(server, Ordering::Relaxed);
                    return Ok(connection);
                }
                Err(error) => error,
            };
            reasons.push(format!("{}: {error}", self.url.servers[server]));
            errors.push(error);
        }
        let why = format!("the database can't be used: {}", reasons.join("; "));
        let error = if errors.iter().all(|error| matches!(error, ConnectError::Unavailable(_))) {
            ConnectError::Unavailable(why)
        } else if errors.iter().all(|error| matches!(error, ConnectError::Misconfigured(_))) {
            ConnectError::Misconfigured(why)
        } else {
            ConnectError::Unfit(why)
        };
        let before = self.failure.lock().replace((Instant::now(), error.clone()));
        if before.is_none_or(|(_, before)| before != error) {
            tracing::warn!(target: log_target!(), "{error}");
        }
        Err(error)
    }

    async fn connect_to(&self, server: usize) -> Result<Connection, ConnectError> {
        let session = Session::open(&self.url, &self.url.servers[server], self.config.password.as_ref()).await?;
        let setting_up = Connection::set_up(session, server, self.environment.random());
        let mut connection = timeout(self.url.connect_timeout(), setting_up).await??;
        connection.check_server(self.config.durability).await?;
        Ok(connection)
    }
}
