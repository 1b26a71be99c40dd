//! A scripted device: the real cluster client with a home in memory, and without a peer.

use super::workers::{Census, DEVICES_PER_POOL};
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::StreamExt as _;
use parking_lot::Mutex;
use rockpool_device::api::ApiError;
use rockpool_device::client::{
    Channel, Cluster, ClusterEvent, Incoming, REPLY_BYTES_MAX, Signalling, SignallingHandle, Transport,
};
use rockpool_device::home::{FileStore, Home, LockGuard, LoginSession, Server};
use rockpool_proto::meta::v1::signalling_client::SignallingClient;
use rockpool_proto::meta::v1::{self as meta, from_cluster::Kind};
use rockpool_proto::{DeviceId, PoolId};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Notify, mpsc};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint};
use tonic::{Request, Status};
use tower::ServiceExt as _;

/// How long one operation may take, retries included.
pub(super) const OPERATION_TIMEOUT: Duration = Duration::from_secs(120);
/// The time that the native program allows for TCP and TLS together.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// About the size of a signed SDP offer.
const SIGNAL_BYTES: usize = 1_024;

/// Returns the endpoint of a node. It has a TLS configuration of its own, so that no session is resumed.
pub(super) fn endpoint(address: &str, authority_pem: &str) -> Result<Endpoint, tonic::transport::Error> {
    let authority = Certificate::from_pem(authority_pem);
    let tls = ClientTlsConfig::new().ca_certificate(authority).domain_name("rockpool.internal");
    Endpoint::from_shared(format!("https://{address}"))?.tls_config(tls)
}

pub(super) struct Device {
    pub(super) id: DeviceId,
    home: Home,
    online: Option<(SignallingHandle, Arc<Observer>)>,
}

/// Where a device connects.
pub(super) struct Route {
    pub(super) authority_pem: Arc<str>,
    /// The nodes, in the order in which the device tries them.
    pub(super) addresses: Vec<String>,
    /// The device's own loopback address. Nodes limit the connections from one address.
    pub(super) source: IpAddr,
}

impl Device {
    /// Stores a login, and makes the calls that follow every login over `channel`, so that no join includes them.
    pub(super) async fn new(login: &meta::LoginReply, channel: tonic::transport::Channel) -> Result<Device> {
        let (account, device) =
            (login.account.clone().context("an account")?, login.device.clone().context("a device")?);
        let tokens = login.tokens.as_ref().context("tokens")?;
        let home = Home::new(MemoryFiles::default());
        home.save_server(&server(vec![String::new()]))?;
        home.save_session(&LoginSession {
            account_id: hex::encode(&account.account_id),
            login_name: account.login_name,
            display_name: account.display_name,
            device_id: hex::encode(&device.device_id),
            device_name: device.name,
            access_token: hex::encode(&tokens.access_token),
            refresh_token: hex::encode(&tokens.refresh_token),
            access_expires_at_us: tokens.access_expires_at_us,
        })?;
        Cluster::new(&home, Connections::Shared(channel))?.who_am_i().await?;
        Ok(Device { id: DeviceId::try_from(&device.device_id[..])?, home, online: None })
    }

    /// Opens a pool over a new connection, and waits for the welcome. The device then reconnects by itself.
    pub(super) async fn join(&mut self, pool: PoolId, route: Route) -> Result<()> {
        let Route { authority_pem, addresses, source } = route;
        self.home.save_server(&server(addresses))?;
        let observer = Arc::new(Observer::default());
        let connections = Connections::Own { authority_pem, source, observer: Arc::clone(&observer) };
        let (handle, events) = Signalling::start(Cluster::new(&self.home, connections)?, pool, self.id, None);
        tokio::spawn(Arc::clone(&observer).follow(events));
        let welcomed = timeout(OPERATION_TIMEOUT, observer.welcomed.notified()).await;
        welcomed.with_context(|| format!("a device was not welcomed: {}", observer.view.lock().last_loss))?;
        self.online = Some((handle, observer));
        Ok(())
    }

    pub(super) async fn leave(&mut self) {
        if let Some((handle, _)) = self.online.take() {
            handle.close().await;
        }
    }

    /// Sends another device a signal, and waits until it has arrived.
    pub(super) async fn signal(&self, to: &Device) -> Result<()> {
        let ((handle, _), (_, recipient)) = self.online.as_ref().zip(to.online.as_ref()).context("both have joined")?;
        ensure!(handle.signal(&to.id.0, vec![7; SIGNAL_BYTES]), "the queue of signals is full");
        timeout(OPERATION_TIMEOUT, recipient.signalled.notified()).await.context("a signal was lost")
    }

    /// Forgets earlier broken streams and departures.
    pub(super) fn mark(&self) {
        let Some((_, observer)) = &self.online else { return };
        let mut view = observer.view.lock();
        (view.broken_at, view.saw_departure) = (None, false);
    }

    pub(super) fn add_to_census(&self, marked_at: Instant, census: &mut Census) {
        let Some((_, observer)) = &self.online else { return };
        let view = observer.view.lock();
        if let Some(node) = &view.node {
            *census.online.entry(node.clone()).or_default() += 1;
            census.complete += usize::from(view.roster.values().filter(|seated| **seated).count() == DEVICES_PER_POOL);
        }
        if let Some((node, reason)) = &view.broken_at {
            *census.reasons.entry(reason.clone()).or_default() += 1;
            *census.broken.entry(node.clone()).or_default() += 1;
        }
        census.saw_departure += usize::from(view.saw_departure);
        let welcomed = view.welcomed_at.map_or(Duration::ZERO, |at| at.saturating_duration_since(marked_at));
        census.last_welcome_ms = census.last_welcome_ms.max(welcomed.as_millis() as u64);
    }
}

fn server(addresses: Vec<String>) -> Server {
    Server { addresses, fingerprint: String::new(), authority_pem: String::new(), cluster_id: String::new() }
}

/// Follows the events of a device's signalling stream.
#[derive(Default)]
struct Observer {
    view: Mutex<View>,
    welcomed: Notify,
    signalled: Notify,
}

#[derive(Default)]
struct View {
    /// The address of the latest connection.
    connected_to: String,
    /// The address of the node that has the device's stream.
    node: Option<String>,
    welcomed_at: Option<Instant>,
    /// The listed devices, and whether each has a seat.
    roster: BTreeMap<Bytes, bool>,
    /// The node at which the stream first broke, and the reason.
    broken_at: Option<(String, String)>,
    last_loss: String,
    saw_departure: bool,
}

impl Observer {
    async fn follow(self: Arc<Self>, mut events: mpsc::Receiver<ClusterEvent>) {
        while let Some(event) = events.recv().await {
            self.handle_event(event);
        }
    }

    fn handle_event(&self, event: ClusterEvent) {
        let view = &mut *self.view.lock();
        match event {
            ClusterEvent::Up(welcome) => {
                (view.node, view.welcomed_at) = (Some(view.connected_to.clone()), Some(Instant::now()));
                view.replace_roster(welcome.roster.unwrap_or_default());
                self.welcomed.notify_one();
            }
            ClusterEvent::Message(Kind::Roster(meta::RosterEvent { whole: Some(whole), .. })) => {
                view.replace_roster(whole);
            }
            ClusterEvent::Message(Kind::Roster(change)) => {
                view.saw_departure |= view.roster.remove(&change.removed_device_id).is_some();
                view.roster.extend(change.joined.into_iter().chain(change.moved).map(roster_row));
            }
            ClusterEvent::Message(Kind::Signal(_)) => self.signalled.notify_one(),
            ClusterEvent::Message(_) => {}
            ClusterEvent::Lost { text } | ClusterEvent::Ended { text, .. } => {
                view.broken_at = view.broken_at.take().or(view.node.take().map(|node| (node, text.clone())));
                view.last_loss = text;
            }
        }
    }
}

impl View {
    fn replace_roster(&mut self, roster: meta::Roster) {
        let before = std::mem::replace(&mut self.roster, roster.nodes.into_iter().map(roster_row).collect());
        self.saw_departure |= before.keys().any(|device| !self.roster.contains_key(device));
    }
}

fn roster_row(node: meta::RosterNode) -> (Bytes, bool) {
    (node.device_id, node.place.is_some())
}

/// Lets a worker start one connection in each round of its event loop. Real devices do not share a CPU, so one's
/// handshake must not keep another from answering in time.
async fn wait_for_spare_cpu() {
    static TURN: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let _turn = TURN.lock().await;
    tokio::task::yield_now().await;
}

/// A device's transport to the nodes.
enum Connections {
    /// A connection of the worker, for calls that are not measured.
    Shared(tonic::transport::Channel),
    /// Connections of the device's own, with the native program's settings.
    Own { authority_pem: Arc<str>, source: IpAddr, observer: Arc<Observer> },
}

#[async_trait::async_trait]
impl Transport for Connections {
    async fn connect(&self, address: &str) -> Result<Channel, String> {
        let channel = match self {
            Connections::Shared(channel) => channel.clone(),
            Connections::Own { authority_pem, source, observer } => {
                wait_for_spare_cpu().await;
                let endpoint = endpoint(address, authority_pem)
                    .map_err(|error| error.to_string())?
                    .local_address(Some(*source))
                    .http2_keep_alive_interval(Duration::from_secs(5))
                    .keep_alive_timeout(Duration::from_secs(5));
                let connected = timeout(CONNECT_TIMEOUT, endpoint.connect()).await;
                let channel = connected.map_err(|error| error.to_string())?.map_err(|error| format!("{error:?}"))?;
                observer.view.lock().connected_to = address.to_owned();
                channel
            }
        };
        Ok(Channel::new(channel.map_err(|error| Status::from_error(Box::new(error)))))
    }

    fn can_choose_node(&self) -> bool {
        true
    }

    async fn attach(
        &self,
        channel: Channel,
        outgoing: Request<mpsc::Receiver<meta::ToCluster>>,
    ) -> Result<Incoming, Status> {
        let mut client = SignallingClient::new(channel).max_decoding_message_size(REPLY_BYTES_MAX);
        Ok(client.attach(outgoing.map(ReceiverStream::new)).await?.into_inner().boxed())
    }
}

#[derive(Debug, Default)]
struct MemoryFiles {
    files: Mutex<BTreeMap<String, Vec<u8>>>,
    session_lock: Arc<tokio::sync::Mutex<()>>,
}

#[async_trait::async_trait]
impl FileStore for MemoryFiles {
    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, ApiError> {
        Ok(self.files.lock().get(name).cloned())
    }

    fn replace(&self, name: &str, bytes: &[u8]) -> Result<(), ApiError> {
        self.files.lock().insert(name.into(), bytes.into());
        Ok(())
    }

    fn remove(&self, name: &str) -> Result<(), ApiError> {
        self.files.lock().remove(name);
        Ok(())
    }

    fn names(&self) -> Result<Vec<String>, ApiError> {
        Ok(self.files.lock().keys().cloned().collect())
    }

    fn remove_files_of(&self, _: PoolId) {}

    fn place(&self, name: &str) -> String {
        name.into()
    }

    // A worker has one thread, and this lock is never held across an `await`.
    fn lock(&self, _: &str) -> Result<LockGuard, ApiError> {
        Ok(Box::new(()))
    }

    async fn lock_session(&self) -> Result<LockGuard, ApiError> {
        let held = Arc::clone(&self.session_lock).lock_owned().await;
        Ok(Box::new(held))
    }
}
