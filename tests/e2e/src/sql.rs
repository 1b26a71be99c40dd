//! PostgreSQL client connections, using TLS with the cluster's CA and SCRAM with the pgpass file.

use crate::node::Node;
use anyhow::{Context, Result};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use std::path::Path;
use std::sync::Arc;
use tokio_postgres::config::SslMode;
use tokio_postgres::{Client, Config};
use tokio_postgres_rustls::MakeRustlsConnect;

/// Connects to a node as `root`.
pub async fn connect(node: &Node) -> Result<Client> {
    connect_at(&node.data, node.pg_port).await
}

/// Runs statements as one transaction of `root`, again after each serialization failure, as any client must whose rows
/// the node's services write too.
pub fn run_transaction(node: &Node, statements: &str) -> Result<()> {
    const ATTEMPTS_MAX: usize = 50;
    tokio::runtime::Runtime::new()?.block_on(async {
        let client = connect(node).await?;
        for _ in 1..ATTEMPTS_MAX {
            match client.batch_execute(statements).await {
                Err(error) if error.code().is_some_and(|state| state.code() == "40001") => {}
                outcome => return Ok(outcome?),
            }
        }
        Ok(client.batch_execute(statements).await?)
    })
}

/// Connects to any PostgreSQL server by URL, with libpq's defaults: TLS if the server supports it, unless the URL says
/// otherwise, and no certificate verification. The password may come from `$PGPASSWORD`.
pub async fn connect_url(url: &str) -> Result<Client> {
    let mut config: Config =
        url.parse().context("that is not a PostgreSQL URL such as postgres://user@host:5432/database")?;
    if config.get_password().is_none()
        && let Ok(password) = std::env::var("PGPASSWORD")
    {
        config.password(password);
    }
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let tls = ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AnyCertificate(provider)))
        .with_no_client_auth();
    let (client, connection) = config.connect(MakeRustlsConnect::new(tls)).await?;
    tokio::spawn(connection);
    Ok(client)
}

/// A TLS verifier that accepts any certificate, like libpq's `sslmode=require`. Only for benchmarks and tests.
#[derive(Debug)]
struct AnyCertificate(Arc<CryptoProvider>);

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> std::result::Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.0.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.0.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}

/// Connects to a loopback port with the credentials in a node's data folder.
pub async fn connect_at(data: &Path, port: u16) -> Result<Client> {
    let pgpass = std::fs::read_to_string(data.join("pgpass"))?;
    let password =
        pgpass.lines().next().and_then(|line| line.rsplit(':').next()).context("pgpass has a line")?.to_string();
    let mut config = Config::new();
    config.host("localhost").port(port).user("root").dbname("rockpool").password(password).ssl_mode(SslMode::Require);
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_file_iter(data.join("ca.crt")).context("ca.crt")? {
        roots.add(certificate?)?;
    }
    let tls = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    let (client, connection) = config.connect(MakeRustlsConnect::new(tls)).await?;
    tokio::spawn(connection);
    Ok(client)
}
