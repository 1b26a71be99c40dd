//! A proxy in front of PostgreSQL that makes some commits fail, and that can hold back all messages.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// Among this many commits, each fault occurs once.
pub(super) const FAULT_PERIOD: u64 = 15;
/// Ends a transaction as a commit does that fails with `40001`.
const FAILED_COMMIT: &[u8] = b"ROLLBACK; DO $$ BEGIN RAISE serialization_failure; END $$\0";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    SerializationFailure,
    LostCommit,
    LostReply,
}

struct State {
    commits: AtomicU64,
    is_connected: watch::Sender<bool>,
}

impl State {
    fn fault_of_next_commit(&self) -> Option<Fault> {
        match self.commits.fetch_add(1, Ordering::SeqCst) % FAULT_PERIOD {
            4 => Some(Fault::SerializationFailure),
            9 => Some(Fault::LostCommit),
            14 => Some(Fault::LostReply),
            _ => None,
        }
    }
}

/// Runs until the test's runtime ends. Its clients must not use TLS.
pub(super) struct FaultProxy {
    pub(super) address: SocketAddr,
    state: Arc<State>,
}

impl FaultProxy {
    pub(super) async fn start(server: SocketAddr) -> FaultProxy {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let state = Arc::new(State { commits: AtomicU64::new(0), is_connected: watch::Sender::new(true) });
        let proxy = FaultProxy { address: listener.local_addr().unwrap(), state: Arc::clone(&state) };
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(forward(client, server, Arc::clone(&state)));
            }
        });
        proxy
    }

    /// While the proxy is not connected, connections stay open and the server receives nothing.
    pub(super) fn set_connected(&self, is_connected: bool) {
        self.state.is_connected.send_replace(is_connected);
    }

    pub(super) fn commits(&self) -> u64 {
        self.state.commits.load(Ordering::SeqCst)
    }
}

async fn forward(mut client: TcpStream, server: SocketAddr, state: Arc<State>) -> io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((from_client, mut to_client), (mut from_server, to_server)) = (client.split(), server.split());
    tokio::select! {
        ended = forward_requests(from_client, to_server, &state) => ended,
        ended = tokio::io::copy(&mut from_server, &mut to_client) => ended.map(drop),
    }
}

/// Returns when the connection is to be lost.
async fn forward_requests(mut client: ReadHalf<'_>, mut server: WriteHalf<'_>, state: &State) -> io::Result<()> {
    let mut is_connected = state.is_connected.subscribe();
    // Only the first message has no type.
    let mut kind: Vec<u8> = Vec::new();
    loop {
        let length = client.read_u32().await?;
        let mut body = vec![0; length as usize - 4];
        client.read_exact(&mut body).await?;
        is_connected.wait_for(|is_connected| *is_connected).await.map(drop).map_err(io::Error::other)?;
        let fault = if kind == b"Q" && body == b"COMMIT\0" { state.fault_of_next_commit() } else { None };
        match fault {
            Some(Fault::LostCommit) => return Ok(()),
            Some(Fault::SerializationFailure) => body = FAILED_COMMIT.to_vec(),
            Some(Fault::LostReply) | None => {}
        }
        let length = (body.len() as u32 + 4).to_be_bytes();
        let message = [&kind[..], &length[..], &body[..]].concat();
        server.write_all(&message).await?;
        if fault == Some(Fault::LostReply) {
            return Ok(());
        }
        kind = vec![client.read_u8().await?];
    }
}
