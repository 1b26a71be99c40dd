//! Tests of the signalling task through its public handle, against in-memory nodes.

use super::driver::QUEUE_MESSAGES_MAX;
use super::{ClusterEvent, Signalling, SignallingHandle};
use crate::api::ApiError;
use crate::client::{Channel, Cluster, Incoming, Transport};
use crate::home::{FileStore, Home, LockGuard, LoginSession, Server};
use futures::StreamExt as _;
use futures::channel::mpsc::{UnboundedSender, unbounded};
use parking_lot::Mutex;
use rockpool_proto::meta::v1::{self as meta, from_cluster, to_cluster};
use rockpool_proto::{DeviceId, PoolId};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tonic::{Request, Status};

#[derive(Debug, Default)]
struct MemoryFiles(Mutex<BTreeMap<String, Vec<u8>>>);

#[async_trait::async_trait]
impl FileStore for MemoryFiles {
    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, ApiError> {
        Ok(self.0.lock().get(name).cloned())
    }

    fn replace(&self, name: &str, bytes: &[u8]) -> Result<(), ApiError> {
        self.0.lock().insert(name.into(), bytes.into());
        Ok(())
    }

    fn remove(&self, name: &str) -> Result<(), ApiError> {
        self.0.lock().remove(name);
        Ok(())
    }

    fn names(&self) -> Result<Vec<String>, ApiError> {
        Ok(self.0.lock().keys().cloned().collect())
    }

    fn remove_files_of(&self, _: PoolId) {}

    fn place(&self, name: &str) -> String {
        name.into()
    }

    fn lock(&self, _: &str) -> Result<LockGuard, ApiError> {
        Ok(Box::new(()))
    }

    async fn lock_session(&self) -> Result<LockGuard, ApiError> {
        Ok(Box::new(()))
    }
}

/// A transport that hands each attempt to open a stream to the test.
struct MemoryTransport {
    address: Mutex<String>,
    attempts: mpsc::UnboundedSender<Attempt>,
}

/// An attempt to open a stream, as the node sees it.
struct Attempt {
    address: String,
    from_device: mpsc::Receiver<meta::ToCluster>,
    reply: oneshot::Sender<Incoming>,
}

#[async_trait::async_trait]
impl Transport for MemoryTransport {
    async fn connect(&self, address: &str) -> Result<Channel, String> {
        *self.address.lock() = address.into();
        Ok(Channel::new(tower::service_fn(|_| async { Err(Status::unimplemented("only signalling")) })))
    }

    fn can_choose_node(&self) -> bool {
        true
    }

    async fn attach(&self, _: Channel, outgoing: Request<mpsc::Receiver<meta::ToCluster>>) -> Result<Incoming, Status> {
        let (reply, replied) = oneshot::channel();
        let address = self.address.lock().clone();
        let _ = self.attempts.send(Attempt { address, from_device: outgoing.into_inner(), reply });
        replied.await.map_err(|_| Status::unavailable("refused"))
    }
}

/// The node's end of an accepted stream.
struct NodeStream {
    from_device: mpsc::Receiver<meta::ToCluster>,
    to_device: UnboundedSender<Result<meta::FromCluster, Status>>,
}

impl Attempt {
    async fn accept(mut self) -> NodeStream {
        let first = self.from_device.recv().await.and_then(|message| message.kind);
        assert!(matches!(first, Some(to_cluster::Kind::Open(_))), "{first:?}");
        let (to_device, incoming) = unbounded();
        assert!(self.reply.send(incoming.boxed()).is_ok());
        NodeStream { from_device: self.from_device, to_device }
    }
}

impl NodeStream {
    fn send(&self, kind: from_cluster::Kind) {
        self.to_device.unbounded_send(Ok(meta::FromCluster { kind: Some(kind) })).unwrap();
    }

    /// Returns the payload of the next signal, or `None` once the device has closed its half.
    async fn next_signal(&mut self) -> Option<Vec<u8>> {
        loop {
            if let Some(to_cluster::Kind::Signal(signal)) = soon(self.from_device.recv()).await?.kind {
                return Some(signal.payload.to_vec());
            }
        }
    }
}

/// Starts the task for a logged-in device that knows the nodes `a` and `b`.
fn start() -> (SignallingHandle, mpsc::Receiver<ClusterEvent>, mpsc::UnboundedReceiver<Attempt>) {
    let (home, none) = (Home::new(MemoryFiles::default()), String::new);
    let addresses = vec!["a".into(), "b".into()];
    home.save_server(&Server { addresses, fingerprint: none(), authority_pem: none(), cluster_id: none() }).unwrap();
    let session = LoginSession {
        account_id: none(),
        login_name: none(),
        display_name: none(),
        device_id: none(),
        device_name: none(),
        access_token: none(),
        refresh_token: none(),
        access_expires_at_us: i64::MAX,
    };
    home.save_session(&session).unwrap();
    let (attempts, attempted) = mpsc::unbounded_channel();
    let cluster = Cluster::new(&home, MemoryTransport { address: Mutex::default(), attempts }).unwrap();
    let (handle, events) = Signalling::start(cluster, PoolId([7; 16]), DeviceId([1; 16]), None);
    (handle, events, attempted)
}

async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(30), future).await.expect("the task makes progress")
}

#[tokio::test]
async fn signals_queued_while_connecting_are_bounded_and_sent_before_the_close() {
    let (handle, _events, mut attempts) = start();
    let attempt = soon(attempts.recv()).await.unwrap();
    let payloads = || (0..QUEUE_MESSAGES_MAX).map(|number| number.to_be_bytes().to_vec());
    assert!(payloads().all(|payload| handle.signal(&[2; 16], payload)));
    tokio::task::yield_now().await;
    assert!(!handle.signal(&[2; 16], Vec::new()));
    drop(handle);
    let mut node = attempt.accept().await;
    for payload in payloads() {
        assert_eq!(node.next_signal().await, Some(payload));
    }
    assert_eq!(node.next_signal().await, None);
}

#[tokio::test]
async fn redirect_leads_to_a_node_that_the_device_did_not_know() {
    let (_handle, mut events, mut attempts) = start();
    let node = soon(attempts.recv()).await.unwrap().accept().await;
    node.send(from_cluster::Kind::Redirect(meta::Redirect { address: "c".into() }));
    assert_eq!(soon(attempts.recv()).await.unwrap().address, "c");
    // That attempt is refused, which is the first loss that the caller hears of.
    assert_eq!(soon(events.recv()).await, Some(ClusterEvent::Lost { text: "refused".into() }));
    assert_eq!(soon(attempts.recv()).await.unwrap().address, "a");
}

#[tokio::test]
async fn slow_caller_loses_no_events_and_a_closed_stream_fails_over() {
    let (_handle, mut events, mut attempts) = start();
    let attempt = soon(attempts.recv()).await.unwrap();
    assert_eq!(attempt.address, "a");
    let node = attempt.accept().await;
    (0..2 * QUEUE_MESSAGES_MAX).for_each(|sequence| node.send(roster_change(sequence)));
    node.to_device.close_channel();
    soon(async {
        while events.len() < QUEUE_MESSAGES_MAX {
            tokio::task::yield_now().await;
        }
    })
    .await;
    for sequence in 0..2 * QUEUE_MESSAGES_MAX {
        assert_eq!(soon(events.recv()).await, Some(ClusterEvent::Message(roster_change(sequence))));
    }
    assert!(matches!(soon(events.recv()).await, Some(ClusterEvent::Lost { .. })));
    assert_eq!(soon(attempts.recv()).await.unwrap().address, "b");
}

fn roster_change(sequence: usize) -> from_cluster::Kind {
    from_cluster::Kind::Roster(meta::RosterEvent { sequence: sequence as u64, ..meta::RosterEvent::default() })
}

#[tokio::test]
async fn probe_cancels_a_pending_attempt() {
    let (handle, mut events, mut attempts) = start();
    let stuck = soon(attempts.recv()).await.unwrap();
    handle.probe();
    assert!(matches!(soon(events.recv()).await, Some(ClusterEvent::Lost { .. })));
    assert!(stuck.reply.is_closed());
    assert_eq!(soon(attempts.recv()).await.unwrap().address, "b");
}

#[tokio::test]
async fn task_ends_after_a_permanent_refusal() {
    let (_handle, mut events, mut attempts) = start();
    let node = soon(attempts.recv()).await.unwrap().accept().await;
    let reason = meta::ended::Reason::Fenced;
    node.send(from_cluster::Kind::Ended(meta::Ended { reason: reason as i32, text: "why".into() }));
    assert_eq!(soon(events.recv()).await, Some(ClusterEvent::Ended { reason, text: "why".into() }));
    assert_eq!(soon(events.recv()).await, None);
    assert!(node.to_device.is_closed());
}
