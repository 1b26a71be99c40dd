//! Opens a session with one server: TCP, TLS and login.

use std::error::Error as _;
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpStream, UnixStream};
use tokio::task::AbortHandle;
use tokio::time::timeout;
use tokio_postgres::error::SqlState;
use tokio_postgres::tls::MakeTlsConnect;
use tokio_postgres::{AsyncMessage, Client};
use tokio_postgres_rustls::MakeRustlsConnect;
use tokio_util::either::Either;

use super::config::{Server, StorePassword, StoreUrl};
use super::error::{ConnectError, describe};
use super::tls::client_config;

/// The idle time before TCP keepalive probes, and the time between them.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// How long data or probes may stay unacknowledged before the kernel closes the connection.
const UNACKNOWLEDGED_TIMEOUT: Duration = Duration::from_secs(15);

/// A logged-in session. Dropping it closes the socket at once, and the server rolls back what is open.
pub(super) struct Session {
    pub(super) client: Client,
    task: AbortHandle,
    warned: Arc<AtomicBool>,
}

impl Drop for Session {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Session {
    pub(super) async fn open(
        url: &StoreUrl,
        server: &Server,
        password: Option<&StorePassword>,
    ) -> Result<Session, ConnectError> {
        let mut config = url.login.clone();
        config.ssl_mode(server.tls).application_name(url.login.get_application_name().unwrap_or("rockpool-node"));
        if let Some(password) = password {
            config.password(password.read().map_err(ConnectError::Misconfigured)?.as_bytes());
        }
        let mut tls = MakeRustlsConnect::new(client_config(&url.tls, server.tls).map_err(ConnectError::Misconfigured)?);
        let tls = MakeTlsConnect::<Socket>::make_tls_connect(&mut tls, &server.host);
        let tls = tls.map_err(|error| ConnectError::Misconfigured(error.to_string()))?;
        let socket = open_socket(server, url.connect_timeout()).await;
        let socket = socket.map_err(|error| ConnectError::Unavailable(error.to_string()))?;
        let (client, mut socket) =
            timeout(url.connect_timeout(), config.connect_raw(socket, tls)).await?.map_err(connect_error)?;
        let warned = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&warned);
        let task = tokio::spawn(async move {
            // After an error the socket is dropped, which fails the pending calls.
            while let Some(Ok(message)) = poll_fn(|context| socket.poll_message(context)).await {
                if matches!(&message, AsyncMessage::Notice(notice) if *notice.code() == SqlState::WARNING) {
                    flag.store(true, Ordering::SeqCst);
                }
            }
        });
        Ok(Session { client, task: task.abort_handle(), warned })
    }

    /// Returns whether the server has sent a general warning since the last call.
    pub(super) fn take_warning(&self) -> bool {
        self.warned.swap(false, Ordering::SeqCst)
    }
}

type Socket = Either<UnixStream, TcpStream>;

async fn open_socket(server: &Server, deadline: Duration) -> io::Result<Socket> {
    if server.host.starts_with('/') {
        return Ok(Either::Left(UnixStream::connect(format!("{}/.s.PGSQL.{}", server.host, server.port)).await?));
    }
    let socket = rockpool_os::connect(&server.to_string(), deadline).await?;
    let options = SockRef::from(&socket);
    options.set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE_INTERVAL).with_interval(KEEPALIVE_INTERVAL))?;
    options.set_tcp_user_timeout(Some(UNACKNOWLEDGED_TIMEOUT))?;
    Ok(Either::Right(socket))
}

fn tls_advice(error: &rustls::Error) -> &'static str {
    use rustls::CertificateError::*;
    match error {
        rustls::Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. }) => {
            "The certificate must name the URL's host, unless the URL has sslmode=verify-ca and sslrootcert=FILE"
        }
        rustls::Error::InvalidCertificate(
            Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. },
        ) => "Renew the server's certificate, or correct this host's clock",
        rustls::Error::InvalidCertificate(_) => {
            "The URL's sslrootcert=FILE must hold the server's certificate or a valid CA of it, also with sslmode=require"
        }
        _ => "Check the server's TLS settings, and the URL's sslcert and sslkey",
    }
}

fn connect_error(error: tokio_postgres::Error) -> ConnectError {
    let text = describe(&error);
    let io_error = error.source().and_then(|cause| cause.downcast_ref::<io::Error>());
    if let Some(cause) = io_error.and_then(|cause| cause.get_ref()?.downcast_ref()) {
        return ConnectError::Misconfigured(format!("{text}. {}", tls_advice(cause)));
    }
    let advice = match (error.code().map(SqlState::code), io_error) {
        (Some("28000" | "28P01" | "42501"), _) => "Check the user, --store-password-file and pg_hba.conf",
        (Some("3D000"), _) => "Create the database, with that user as its owner",
        (Some(_), _) => return ConnectError::Unavailable(text),
        (None, None) if !error.is_closed() => "Check --store-password-file, and the server's TLS or the URL's sslmode",
        (None, _) => return ConnectError::Unavailable(text),
    };
    ConnectError::Misconfigured(format!("{text}. {advice}"))
}
