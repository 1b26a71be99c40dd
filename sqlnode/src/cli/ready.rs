//! `rockpool-node ready`: the node's `/ready` as an exit status, for health checks where there is no HTTP client.

use std::path::Path;
use std::time::Duration;

use clap::{Arg, ArgMatches, Command};
use rockpool_cluster::error::StartError;
use rockpool_database::address::{is_loopback, split_port};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::folder::KnownNodes;
use super::{block_on, data_folder, print_stdout};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: u64 = 4096;

pub(super) fn command(data: Arg) -> Command {
    Command::new("ready")
        .about("Exit with 0 if this folder's node is serving, and otherwise say why not")
        .after_help("Unlike `status`, it never asks another member, so it suits a container's health check.")
        .arg(data)
}

pub(super) fn run(matches: &ArgMatches) -> Result<(), StartError> {
    block_on(check_node_ready(&data_folder(matches)))?;
    print_stdout("ready\n")
}

pub(super) async fn check_node_ready(folder: &Path) -> Result<(), StartError> {
    let address = KnownNodes::read(folder)?.own_addresses().http.clone();
    let unreachable = |why: String| StartError::Unreachable(format!("the node doesn't answer at {address}: {why}"));
    let stream = connect(&address).await.map_err(|error| unreachable(error.to_string()))?;
    let response =
        timeout(RESPONSE_TIMEOUT, request_ready_endpoint(stream)).await.unwrap_or_else(|late| Err(late.into()));
    let response = response.map_err(|error| unreachable(error.to_string()))?;
    let (head, body) = response.split_once("\r\n\r\n").unwrap_or_default();
    match head.split(' ').nth(1) {
        Some("200") if body.trim() == "ready" => Ok(()),
        Some("503") => Err(StartError::Unreachable(format!("not ready: {}", body.trim()))),
        _ => Err(unreachable("another program listens there".to_owned())),
    }
}

/// The folder records the advertised host, but the HTTP port is often bound to loopback only.
async fn connect(address: &str) -> std::io::Result<TcpStream> {
    let advertised = timeout(CONNECT_TIMEOUT, rockpool_os::connect(address, CONNECT_TIMEOUT)).await;
    match (advertised.unwrap_or_else(|late| Err(late.into())), split_port(address)) {
        (Err(_), Some((host, Some(port)))) if !is_loopback(host) => TcpStream::connect(("127.0.0.1", port)).await,
        (result, _) => result,
    }
}

async fn request_ready_endpoint(mut stream: TcpStream) -> std::io::Result<String> {
    stream.write_all(b"GET /ready HTTP/1.0\r\nHost: localhost\r\n\r\n").await?;
    let mut response = Vec::new();
    stream.take(RESPONSE_BYTES_MAX).read_to_end(&mut response).await?;
    Ok(String::from_utf8_lossy(&response).into_owned())
}
