//! The local API server: JSON lines over a local socket in the home folder (see [`crate::api`]).
//!
//! Only the owner can use the socket ([`rockpool_os::local_socket`]). A stale socket file from a killed process is
//! replaced, which is safe because the caller holds the home's lock.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use rockpool_os::local_socket::{Listener, Stream};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;

use super::LoopEvent;
use crate::api::LINE_BYTES_MAX;
use crate::local_client::{Line, Outcome};
use rockpool_device::pool::Call;
use rockpool_device::pool::lines::{self, ParsedLine};

/// Maximum number of concurrent local API connections.
const CONNECTIONS_MAX: usize = 64;

/// The event loop's queues for requests.
#[derive(Clone)]
pub(super) struct Queues {
    pub(super) calls: mpsc::Sender<Call>,
    pub(super) loop_events: mpsc::Sender<LoopEvent>,
}

/// The listening socket. Its file is removed on drop.
pub(super) struct LocalSocket {
    listener: Listener,
}

impl LocalSocket {
    /// Listens at `path`, replacing any existing file.
    pub(super) fn bind(path: PathBuf) -> io::Result<LocalSocket> {
        Ok(LocalSocket { listener: Listener::bind(path)? })
    }

    /// Serves connections until `stop` is set, then lets each flush its pending replies.
    pub(super) async fn serve(self, queues: Queues, mut stop: watch::Receiver<bool>) {
        let mut connections = JoinSet::new();
        loop {
            let accepted = tokio::select! {
                accepted = self.listener.accept() => accepted,
                Some(_) = connections.join_next() => continue,
                _ = stop.wait_for(|stop| *stop) => break,
            };
            match accepted {
                Ok(stream) if connections.len() < CONNECTIONS_MAX && stream.is_trusted() => {
                    connections.spawn(serve_connection(stream, queues.clone(), stop.clone()));
                }
                Ok(_) => {}
                Err(error) => {
                    // Probably out of file descriptors, so back off rather than spin.
                    tracing::warn!(%error, "cannot accept a local socket connection");
                    tokio::time::sleep(std::time::Duration::from_millis(100)).await;
                }
            }
        }
        // Stop listening and remove the socket file before draining connections.
        drop(self);
        while connections.join_next().await.is_some() {}
    }
}

async fn serve_connection(stream: Stream, queues: Queues, mut stop: watch::Receiver<bool>) {
    let (read, mut write) = stream.into_split();
    let (mut asking, mut answers) = lines::connection();
    let (query_lines, mut query_answers) = mpsc::channel::<String>(1);
    let writer = async move {
        loop {
            let line = tokio::select! {
                Some(line) = answers.next() => line,
                Some(line) = query_answers.recv() => line,
                else => return,
            };
            if write.write_all((line + "\n").as_bytes()).await.is_err() {
                return;
            }
        }
    };
    let reader = async move {
        let mut read = BufReader::new(read);
        let mut line = Vec::new();
        loop {
            line.clear();
            let limit = LINE_BYTES_MAX as u64 + 1;
            match (&mut read).take(limit).read_until(b'\n', &mut line).await {
                Ok(0) | Err(_) => return,
                Ok(_) => {}
            }
            if line.last() != Some(&b'\n') || line.len() > LINE_BYTES_MAX {
                let why = format!("a line has at most {LINE_BYTES_MAX} bytes and ends with a line feed");
                return asking.refuse(&line, &why).await;
            }
            match asking.parse_line(&line).await {
                ParsedLine::Call(call) => {
                    if queues.calls.send(call).await.is_err() {
                        return;
                    }
                }
                ParsedLine::Abort => {}
                ParsedLine::Other { id, .. } if let Ok(query) = serde_json::from_slice(&line) => {
                    let (sender, answer) = oneshot::channel();
                    let _ = queues.loop_events.send(LoopEvent::Query(query, sender)).await;
                    let Ok(answer) = answer.await else { return };
                    let line = Line { id, content: answer.map_or_else(Outcome::Error, Outcome::Ok) };
                    let _ =
                        query_lines.send(serde_json::to_string(&line).expect("answers have only string keys")).await;
                }
                ParsedLine::Other { caller, refusal, .. } => match serde_json::from_slice(&line) {
                    Ok(request) => {
                        if queues.loop_events.send(LoopEvent::StoreRequest(request, caller)).await.is_err() {
                            return;
                        }
                    }
                    Err(_) => caller.answer(Err(refusal)),
                },
            }
        }
    };
    // The task that writes replies ends only once the request reader and all callers are dropped, so a half-closed
    // connection still gets its replies.
    let reader = async move {
        tokio::select! {
            () = reader => {}
            _ = stop.wait_for(|stop| *stop) => {}
        }
    };
    tokio::join!(reader, writer);
}

/// How long shutdown waits for slow clients to read their replies.
const SOCKET_FLUSH_MAX: Duration = Duration::from_secs(1);

/// The task that serves the socket.
pub(super) struct SocketServer {
    task: tokio::task::JoinHandle<()>,
    stop: watch::Sender<bool>,
}

impl SocketServer {
    /// Spawns the server task, which forwards requests to the event loop.
    pub(super) fn start(socket: LocalSocket, queues: Queues) -> SocketServer {
        let (stop, stopped) = watch::channel(false);
        SocketServer { task: tokio::spawn(socket.serve(queues, stopped)), stop }
    }

    /// Stops the server. Each connection still writes its queued replies after its last caller is dropped.
    pub(super) async fn close(mut self) {
        self.stop.send_replace(true);
        let _ = tokio::time::timeout(SOCKET_FLUSH_MAX, &mut self.task).await;
        self.task.abort();
    }
}
