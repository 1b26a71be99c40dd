//! Denial-of-service floods: many connections from many loopback addresses, each reconnecting when the node closes it.

use super::device::{NODE_DNS_NAME, sign_up_request};
use super::http2;
use anyhow::{Context, Result};
use prost::Message;
use rockpool_e2e::Node;
use rockpool_proto::meta::v1::{LoginRequest, SignUpRequest};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, ServerName};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_postgres::config::SslMode;
use tokio_postgres::tls::MakeTlsConnect;
use tokio_postgres_rustls::MakeRustlsConnect;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// Delay before a flooding client reconnects.
const RECONNECT_DELAY: Duration = Duration::from_millis(20);
/// The number of connections used by floods that are expensive to generate.
const EXPENSIVE_FLOOD_CONNECTIONS: usize = 64;
/// Number of gRPC calls started on one connection.
const CALLS_PER_CONNECTION: u32 = 100;
/// The number of bytes sent of each gRPC call that a flood leaves unfinished. All calls on a connection together fit in
/// its initial flow-control window.
const UNFINISHED_CALL_BYTES: usize = 600;
/// Number of frames of one kind sent on one connection.
const FRAMES_PER_CONNECTION: usize = 20_000;
/// Number of frames per write.
const FRAMES_PER_WRITE: usize = 500;

/// A kind of denial-of-service traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flood {
    /// Connects to every listener and sends nothing.
    Silence,
    /// Starts a TLS handshake and stalls.
    PartialTlsHandshakes,
    /// Sends a partial HTTP request head, or completes TLS and sends no request.
    PartialRequestHeads,
    /// Starts gRPC calls and never finishes them.
    UnfinishedCalls,
    /// Starts gRPC calls and cancels them at once (CVE-2023-44487).
    RapidReset,
    /// Sends only HTTP/2 PING frames, which must be acknowledged.
    Pings,
    /// Sends only HTTP/2 SETTINGS frames, which must be acknowledged.
    Settings,
    /// Sends many requests with a zero flow-control window, so that no reply can be delivered.
    SlowReading,
    /// Guesses SQL passwords.
    PasswordGuesses,
    /// Sends endless CONTINUATION frames (CVE-2024-2653 and similar).
    Continuation,
    /// Logs in with invented names, each of which costs the node a password hash.
    LogIns,
    /// Creates accounts.
    SignUps,
}

/// Concurrency and duration of a flood.
#[derive(Clone, Copy, Debug)]
pub(super) struct FloodSize {
    /// Number of concurrent connections.
    pub(super) connections: usize,
    pub(super) time: Duration,
}

/// Addresses and TLS settings of the node to flood.
#[derive(Clone)]
pub(super) struct Target {
    grpc: SocketAddr,
    sql: SocketAddr,
    http: SocketAddr,
    tls: Arc<ClientConfig>,
    http2: TlsConnector,
}

/// Raises this process's file descriptor limit to the hard limit, and returns the limit in effect.
pub(crate) fn raise_descriptor_limit() -> usize {
    let limit = getrlimit(Resource::Nofile);
    // Failing to raise the descriptor limit is harmless: the effective limit is read back below.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, maximum: limit.maximum });
    getrlimit(Resource::Nofile).current.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX)
}

impl Flood {
    /// All floods, in report order.
    pub(super) const ALL: [Flood; 12] = [
        Flood::Silence,
        Flood::PartialTlsHandshakes,
        Flood::PartialRequestHeads,
        Flood::UnfinishedCalls,
        Flood::RapidReset,
        Flood::Pings,
        Flood::Settings,
        Flood::SlowReading,
        Flood::Continuation,
        Flood::PasswordGuesses,
        Flood::LogIns,
        Flood::SignUps,
    ];

    /// Returns the flood's name in the report.
    pub(super) fn name(self) -> &'static str {
        match self {
            Flood::Silence => "silent connections",
            Flood::PartialTlsHandshakes => "half TLS handshakes",
            Flood::PartialRequestHeads => "half request heads",
            Flood::UnfinishedCalls => "unfinished calls",
            Flood::RapidReset => "rapid reset",
            Flood::Pings => "pings",
            Flood::Settings => "settings",
            Flood::SlowReading => "answers not taken",
            Flood::Continuation => "endless headers",
            Flood::PasswordGuesses => "guessed SQL passwords",
            Flood::LogIns => "log-ins",
            Flood::SignUps => "sign-ups",
        }
    }
}

/// Floods the node and returns the number of connection attempts.
pub(super) async fn run(flood: Flood, target: &Target, size: FloodSize, challenge: Vec<u8>) -> Result<u64> {
    let many = size.connections;
    let few = many.min(EXPENSIVE_FLOOD_CONNECTIONS);
    let Target { grpc, sql, http, .. } = *target;
    Ok(match flood {
        Flood::Silence => {
            let listeners = [grpc, sql, http];
            repeat_on_workers(size, many, move |worker| async move {
                hold_open(connect(worker, listeners[worker % 3]).await?).await
            })
            .await
        }
        Flood::PartialTlsHandshakes => {
            repeat_on_workers(size, many, move |worker| async move {
                let mut stream = connect(worker, grpc).await?;
                // Announces a TLS record of 512 bytes and sends only the start of a ClientHello.
                stream.write_all(b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03").await?;
                hold_open(stream).await
            })
            .await
        }
        Flood::PartialRequestHeads => {
            let http2 = target.http2.clone();
            repeat_on_workers(size, many, move |worker| {
                let http2 = http2.clone();
                async move {
                    if worker % 4 == 0 {
                        return hold_open(tls_handshake(&http2, connect(worker, grpc).await?).await?).await;
                    }
                    let mut stream = connect(worker, http).await?;
                    stream.write_all(b"GET /health HTTP/1.1\r\nHost: ").await?;
                    hold_open(stream).await
                }
            })
            .await
        }
        Flood::UnfinishedCalls => {
            let calls = (0..CALLS_PER_CONNECTION).flat_map(|call| {
                let stream = 2 * call + 1;
                // The gRPC length prefix announces a message of 200,000 bytes.
                let message = [&[0, 0, 3, 13, 64][..], &[7; UNFINISHED_CALL_BYTES]].concat();
                [
                    http2::grpc_headers_frame(stream, "/rockpool.meta.v1.Auth/Login"),
                    http2::data_frame(stream, &message, false),
                ]
            });
            let calls = calls.collect::<Vec<_>>().concat();
            let size = FloodSize { connections: few * 4, ..size };
            send_frames(target, size, http2::settings_frame(65_535), calls, 1).await
        }
        Flood::RapidReset => {
            let calls = (0..FRAMES_PER_CONNECTION as u32).flat_map(|call| {
                let stream = 2 * call + 1;
                [
                    http2::grpc_headers_frame(stream, "/rockpool.meta.v1.ClusterInfo/Describe"),
                    http2::rst_stream_frame(stream),
                ]
            });
            send_frames(
                target,
                FloodSize { connections: few, ..size },
                http2::settings_frame(65_535),
                calls.collect::<Vec<_>>().concat(),
                1,
            )
            .await
        }
        Flood::Pings => {
            let pings = http2::ping().repeat(FRAMES_PER_WRITE);
            let size = FloodSize { connections: few / 4, ..size };
            send_frames(target, size, http2::settings_frame(65_535), pings, FRAMES_PER_CONNECTION / FRAMES_PER_WRITE)
                .await
        }
        Flood::Settings => {
            let settings = http2::empty_settings().repeat(FRAMES_PER_WRITE);
            let size = FloodSize { connections: few / 4, ..size };
            send_frames(target, size, http2::settings_frame(65_535), settings, FRAMES_PER_CONNECTION / FRAMES_PER_WRITE)
                .await
        }
        Flood::SlowReading => {
            let calls = (0..CALLS_PER_CONNECTION).flat_map(|call| {
                let stream = 2 * call + 1;
                [
                    http2::grpc_headers_frame(stream, "/rockpool.meta.v1.ClusterInfo/Describe"),
                    http2::data_frame(stream, &[0; 5], true),
                ]
            });
            let size = FloodSize { connections: few * 4, ..size };
            send_frames(target, size, http2::settings_frame(0), calls.collect::<Vec<_>>().concat(), 1).await
        }
        Flood::Continuation => {
            let headers = http2::endless_headers(FRAMES_PER_WRITE);
            send_frames(target, FloodSize { connections: few, ..size }, http2::settings_frame(65_535), headers, 1).await
        }
        Flood::LogIns | Flood::SignUps => {
            let (http2, numbers) = (target.http2.clone(), AtomicU64::new(1));
            repeat_on_workers(size, few * 2, move |worker| {
                let request = sign_up_request(numbers.fetch_add(1, Ordering::Relaxed), &challenge);
                let (path, message) = match flood {
                    Flood::SignUps => ("/rockpool.meta.v1.Auth/SignUp", request.encode_to_vec()),
                    _ => {
                        let SignUpRequest { login_name, password, device, .. } = request;
                        ("/rockpool.meta.v1.Auth/Login", LoginRequest { login_name, password, device }.encode_to_vec())
                    }
                };
                let http2 = http2.clone();
                async move {
                    http2::call_once(tls_handshake(&http2, connect(worker, grpc).await?).await?, path, &message).await
                }
            })
            .await
        }
        Flood::PasswordGuesses => {
            let tls = Arc::clone(&target.tls);
            repeat_on_workers(size, few * 4, move |worker| {
                let mut tls = MakeRustlsConnect::new((*tls).clone());
                async move {
                    let stream = connect(worker, sql).await?;
                    let tls = MakeTlsConnect::<TcpStream>::make_tls_connect(&mut tls, "localhost")?;
                    let mut login = tokio_postgres::Config::new();
                    login
                        .user("root")
                        .password(format!("guess {worker}"))
                        .dbname("rockpool")
                        .ssl_mode(SslMode::Require);
                    drop(login.connect_raw(stream, tls).await?);
                    Ok(())
                }
            })
            .await
        }
    })
}

impl Target {
    /// Reads the node's addresses and CA certificate.
    pub(super) fn new(node: &Node) -> Result<Target> {
        let mut roots = RootCertStore::empty();
        for certificate in CertificateDer::pem_file_iter(node.data.join("ca.crt")).context("ca.crt")? {
            roots.add(certificate?)?;
        }
        let tls = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let mut http2 = tls.clone();
        http2.alpn_protocols.push(b"h2".to_vec());
        Ok(Target {
            grpc: node.grpc.parse()?,
            sql: SocketAddr::from((Ipv4Addr::LOCALHOST, node.pg_port)),
            http: node.http.parse()?,
            tls: Arc::new(tls),
            http2: TlsConnector::from(Arc::new(http2)),
        })
    }
}

/// Runs `attempt` repeatedly on `workers` tasks until the time is up, ignoring failures. Returns the number of
/// attempts.
async fn repeat_on_workers<A: Future<Output = Result<()>> + Send + 'static>(
    size: FloodSize,
    workers: usize,
    attempt: impl Fn(usize) -> A + Send + Sync + 'static,
) -> u64 {
    let until = Instant::now() + size.time;
    let (attempt, made) = (Arc::new(attempt), Arc::new(AtomicU64::new(0)));
    let mut tasks = JoinSet::new();
    for worker in 0..workers {
        let (attempt, made) = (Arc::clone(&attempt), Arc::clone(&made));
        tasks.spawn(async move {
            while Instant::now() < until {
                made.fetch_add(1, Ordering::Relaxed);
                let _ = timeout_at(until, attempt(worker)).await;
                sleep(RECONNECT_DELAY).await;
            }
        });
    }
    while tasks.join_next().await.is_some() {}
    made.load(Ordering::Relaxed)
}

/// Connects from a source address that is unique to the worker; all of 127.0.0.0/8 is loopback.
async fn connect(worker: usize, to: SocketAddr) -> Result<TcpStream> {
    let from = Ipv4Addr::new(127, 1, (worker / 250) as u8, (worker % 250) as u8 + 1);
    let socket = TcpSocket::new_v4()?;
    socket.bind(SocketAddr::from((from, 0)))?;
    Ok(socket.connect(to).await?)
}

async fn tls_handshake(connector: &TlsConnector, stream: TcpStream) -> Result<TlsStream<TcpStream>> {
    Ok(connector.connect(ServerName::try_from(NODE_DNS_NAME)?, stream).await?)
}

/// Keeps the connection open, discarding input, until the node closes it.
async fn hold_open(mut stream: impl tokio::io::AsyncRead + Unpin) -> Result<()> {
    let mut ignored = [0; 4_096];
    while stream.read(&mut ignored).await? > 0 {}
    Ok(())
}

/// Sends the same frames `times` times on each of many connections, then leaves the connections idle.
async fn send_frames(target: &Target, size: FloodSize, settings: Vec<u8>, frames: Vec<u8>, times: usize) -> u64 {
    let (http2, grpc) = (target.http2.clone(), target.grpc);
    let payload = Arc::new(([http2::PREFACE, &settings[..]].concat(), frames));
    repeat_on_workers(size, size.connections, move |worker| {
        let (http2, payload) = (http2.clone(), Arc::clone(&payload));
        async move {
            let (reader, mut writer) = tokio::io::split(tls_handshake(&http2, connect(worker, grpc).await?).await?);
            let sending = async {
                writer.write_all(&payload.0).await?;
                for _ in 0..times {
                    writer.write_all(&payload.1).await?;
                }
                writer.flush().await?;
                std::future::pending::<Result<()>>().await
            };
            // Read the node's replies while flooding it, or it would block on a full send buffer.
            tokio::select! {
                ended = sending => ended,
                ended = hold_open(reader) => ended,
            }
        }
    })
    .await
}
