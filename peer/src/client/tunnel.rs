//! A byte stream to a node behind a reverse proxy, in a WebSocket.
//!
//! The cluster's own TLS runs inside, so the proxy's certificate protects nothing and is not checked. That also lets it
//! be one from a private CA, or from a company's intercepting proxy.

use std::future::ready;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures::{SinkExt as _, TryStreamExt as _};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::{DigitallySignedStruct, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_util::io::{CopyToBytes, SinkWriter, StreamReader};

use super::dial::{DialError, Io, connector, server_name};

/// A message holds one TLS record.
const MESSAGE_BYTES_MAX: usize = 64 * 1024;

pub(super) async fn open(socket: TcpStream, address: &str) -> Result<Box<dyn Io>, DialError> {
    let stream = connector(Arc::new(AnyCertificate), b"http/1.1").connect(server_name(address)?, socket).await?;
    let limit = Some(MESSAGE_BYTES_MAX);
    let config = WebSocketConfig::default().read_buffer_size(16 * 1024).max_message_size(limit).max_frame_size(limit);
    let url = format!("wss://{}/tunnel", address.strip_suffix(":443").unwrap_or(address));
    let socket = match tokio_tungstenite::client_async_with_config(url, stream, Some(config)).await {
        Ok((socket, _)) => socket,
        Err(Error::Http(response)) => return Err(DialError::Http(response.status())),
        Err(error) => return Err(DialError::Io(error.to_string())),
    };
    let bytes = socket
        .map_err(io::Error::other)
        .sink_map_err(io::Error::other)
        .try_filter_map(|message| ready(Ok(message.is_binary().then(|| message.into_data()))))
        .with(|bytes: Bytes| ready(io::Result::Ok(Message::Binary(bytes))));
    Ok(Box::new(SinkWriter::new(StreamReader::new(CopyToBytes::new(bytes)))))
}

#[derive(Debug)]
struct AnyCertificate;

type Signed = Result<HandshakeSignatureValid, rustls::Error>;

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, _: &[u8], _: &CertificateDer<'_>, _: &DigitallySignedStruct) -> Signed {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(&self, _: &[u8], _: &CertificateDer<'_>, _: &DigitallySignedStruct) -> Signed {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        rustls::crypto::ring::default_provider().signature_verification_algorithms.supported_schemes()
    }
}
