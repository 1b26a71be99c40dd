//! Tests of the console's API, metrics, traces, session lists and the audit log on complete nodes.
//! `tests/web/console.spec.ts` tests the page.

mod administration;
mod audit;
mod login;
mod metric_names;
mod sessions;
mod statistics;
mod traces;

use std::path::Path;
use std::time::Duration;

use rockpool_proto::meta::v1::WhoAmIRequest;
use rockpool_proto::meta::v1::auth_client::AuthClient;
use rockpool_sqlnode::node::Node;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_postgres::{Client, NoTls};
use tonic::transport::{Certificate, Channel, ClientTlsConfig};

use crate::cluster;

/// Timeout that is generous enough for slow machines.
const TIMEOUT: Duration = Duration::from_secs(120);

async fn start(folder: &Path, flags: &[(&'static str, String)]) -> Node {
    cluster::start(folder, &[flags, &[("pg_plaintext_loopback", "yes".to_owned())]].concat()).await.unwrap()
}

fn root_password(node: &Node) -> String {
    let pgpass = std::fs::read_to_string(node.folder().path().join("pgpass")).unwrap();
    pgpass.trim().rsplit(':').next().unwrap().to_owned()
}

async fn connect_sql(node: &Node, role: &str, password: &str) -> Result<Client, tokio_postgres::Error> {
    let mut config: tokio_postgres::Config = format!("postgres://{}/rockpool", node.addresses().pg).parse()?;
    let (client, connection) = config.user(role).password(password).connect(NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

/// Makes a gRPC call without an access token, which must fail.
async fn call_unauthenticated(node: &Node) {
    let channel = cluster::client(node.folder().path(), &node.addresses().grpc).into_channel();
    AuthClient::new(channel).who_am_i(WhoAmIRequest {}).await.unwrap_err();
}

/// Returns a gRPC channel that presents no certificate.
fn anonymous_channel(node: &Node) -> Channel {
    let authority = Certificate::from_pem(std::fs::read(node.folder().path().join("ca.crt")).unwrap());
    let endpoint = Channel::from_shared(format!("https://{}", node.addresses().grpc)).unwrap();
    endpoint.tls_config(ClientTlsConfig::new().ca_certificate(authority)).unwrap().connect_lazy()
}

/// Returns the code blocks of one language in a page of the manual.
fn code_blocks<'a>(page: &'a str, language: &'a str) -> impl Iterator<Item = &'a str> {
    page.split("```").skip(1).step_by(2).filter_map(move |block| block.strip_prefix(language)?.strip_prefix('\n'))
}

/// Sends `METHOD /path` and returns the response's status and body.
async fn http_request(node: &Node, request: &str, headers: &str, body: &str) -> (u16, String) {
    let mut socket = tokio::net::TcpStream::connect(&node.addresses().http).await.unwrap();
    let length = body.len();
    let request = format!(
        "{request} HTTP/1.1\r\n{headers}\r\nContent-Type: application/json\r\nContent-Length: {length}\r\n\r\n{body}"
    );
    socket.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).await.unwrap();
    (answer[9..12].parse().unwrap(), answer.split_once("\r\n\r\n").unwrap().1.to_owned())
}

async fn fetch_metrics(node: &Node) -> String {
    http_request(node, "GET /metrics", "Host: prometheus.example", "").await.1
}

/// Logs in to the console and returns the session ticket, or the error status and body.
async fn log_in(node: &Node, role: &str, password: &str) -> Result<String, (u16, String)> {
    match http_request(
        node,
        "POST /api/login",
        "Host: localhost",
        &json!({ "role": role, "password": password }).to_string(),
    )
    .await
    {
        (200, body) => Ok(body.parse::<Value>().unwrap()["ticket"].as_str().unwrap().to_owned()),
        refusal => Err(refusal),
    }
}

async fn api_request(node: &Node, ticket: &str, request: &str) -> Result<Value, u16> {
    match http_request(node, request, &format!("Host: localhost\r\nAuthorization: Bearer {ticket}"), "").await {
        (200, body) => Ok(body.parse().unwrap()),
        (status, _) => Err(status),
    }
}

/// Polls until the closure returns a value.
async fn poll_until<T>(what: &str, look: impl AsyncFn() -> Option<T>) -> T {
    let deadline = std::time::Instant::now() + TIMEOUT;
    loop {
        if let Some(found) = look().await {
            return found;
        }
        assert!(std::time::Instant::now() < deadline, "timed out waiting for {what}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}
