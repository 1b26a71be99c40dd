//! Opens a session with one server: TCP, TLS and login.

use std::error::Error as _;
use std::future::poll_fn;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hyper_rustls::ConfigBuilderExt;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use tokio::task::AbortHandle;
use tokio_postgres::config::SslMode;
use tokio_postgres::error::SqlState;
use tokio_postgres::{AsyncMessage, Client};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::config::{Server, StorePassword, StoreUrl};
use super::error::{ConnectError, describe};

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
        let mut config = tokio_postgres::Config::new();
        config.host(server.host.as_str()).port(server.port).dbname(url.database.as_str());
        config.application_name("rockpool-node").tcp_user_timeout(UNACKNOWLEDGED_TIMEOUT);
        config.keepalives_idle(KEEPALIVE_INTERVAL).keepalives_interval(KEEPALIVE_INTERVAL);
        config.ssl_mode(if server.uses_tls { SslMode::Require } else { SslMode::Disable });
        if let Some(user) = &url.user {
            config.user(user.as_str());
        }
        if let Some(options) = &url.options {
            config.options(options.as_str());
        }
        if let Some(password) = password {
            config.password(password.read().map_err(ConnectError::Misconfigured)?.as_bytes());
        }
        let tls = tls_config(url, server).map_err(ConnectError::Misconfigured)?;
        let (client, mut socket) = config.connect(MakeRustlsConnect::new(tls)).await.map_err(connect_error)?;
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

fn tls_config(url: &StoreUrl, server: &Server) -> Result<ClientConfig, String> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| error.to_string())?;
    let builder = match &url.root_certificate {
        _ if !server.uses_tls => builder.with_root_certificates(RootCertStore::empty()),
        Some(path) => builder.with_root_certificates(read_roots(path)?),
        None => builder
            .try_with_platform_verifier()
            .map_err(|error| format!("this host trusts no CA ({error}); add sslrootcert=FILE to the URL"))?,
    };
    Ok(builder.with_no_client_auth())
}

fn read_roots(path: &Path) -> Result<RootCertStore, String> {
    let unusable = |why: String| format!("sslrootcert {} can't be used: {why}", path.display());
    let text = rockpool_text::decode_lossy(&std::fs::read(path).map_err(|error| unusable(error.to_string()))?);
    let pem = rockpool_text::trimmed_lines(&text).collect::<Vec<_>>().join("\n");
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(pem.as_bytes()).map_while(Result::ok));
    if roots.is_empty() { Err(unusable("it holds no certificate in PEM".to_owned())) } else { Ok(roots) }
}

fn connect_error(error: tokio_postgres::Error) -> ConnectError {
    let text = describe(&error);
    let io_error = error.source().and_then(|cause| cause.downcast_ref::<io::Error>());
    let advice = match (error.code().map(SqlState::code), io_error) {
        (Some("28000" | "28P01" | "42501"), _) => "Check the user, --store-password-file and pg_hba.conf",
        (Some("3D000"), _) => "Create the database, with that user as its owner",
        (Some(_), _) => return ConnectError::Unavailable(text),
        (None, Some(cause)) if cause.get_ref().is_some_and(|inner| inner.is::<rustls::Error>()) => {
            "The certificate must name the URL's host. For a private CA, add sslrootcert=FILE to the URL"
        }
        (None, None) if !error.is_closed() => "Check --store-password-file, and the server's TLS or the URL's sslmode",
        (None, _) => return ConnectError::Unavailable(text),
    };
    ConnectError::Misconfigured(format!("{text}. {advice}"))
}
