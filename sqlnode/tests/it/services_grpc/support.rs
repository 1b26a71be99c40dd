//! Test fixtures for the gRPC services: nodes, accounts and signalling streams.

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use ed25519_dalek::{Signer, SigningKey};
use parking_lot::Mutex;
use rockpool_metadata::coordinators::nodes::Caller;
use rockpool_metadata::coordinators::{Coordinators, Nodes};
use rockpool_metadata::ice::IceServers;
use rockpool_metadata::meta::model::SignUpRule;
use rockpool_metadata::services::{PasswordlessSettings, Services};
use rockpool_metadata::web_push::PushSettings;
use rockpool_proto::NodeId;
use rockpool_proto::limits::SIGN_UPS_PER_HOUR_MAX;
use rockpool_proto::meta::v1::accounts_client::AccountsClient;
use rockpool_proto::meta::v1::auth_client::AuthClient;
use rockpool_proto::meta::v1::devices_client::DevicesClient;
use rockpool_proto::meta::v1::kept_client::KeptClient;
use rockpool_proto::meta::v1::pools_client::PoolsClient;
use rockpool_proto::meta::v1::signalling_client::SignallingClient;
use rockpool_proto::meta::v1::{self as wire, from_cluster::Kind, to_cluster};
use rockpool_sqlnode::database::{Database, Environment, SystemEnvironment, count};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Request, Status, Streaming};

use super::push_recorder::PushRecorder;
use super::test_store::TestStore;

/// Timeout that is generous enough for a busy machine.
pub(super) const DEADLINE: Duration = Duration::from_secs(30);
pub(super) const PASSWORD: &str = "correct horse battery";
/// The web origin for which passkeys are registered.
pub(super) const PASSKEY_ORIGIN: &str = "https://pools.example.org";
/// The push service that nodes allow. No request is sent to it.
pub(super) const PUSH_ORIGIN: &str = "https://push.invalid";

/// The system clock plus an offset that tests can change while nodes run.
#[derive(Debug, Default)]
pub(super) struct ShiftedClock {
    shift_us: AtomicI64,
    /// While set, the unshifted time is the trusted one.
    pub(super) is_doubted: std::sync::atomic::AtomicBool,
}

impl ShiftedClock {
    /// Adds to the clock's offset; negative values move it back.
    pub(super) fn shift_by_us(&self, distance_us: i64) {
        self.shift_us.fetch_add(distance_us, Ordering::SeqCst);
    }
}

impl Environment for ShiftedClock {
    fn fallback_us(&self) -> Option<i64> {
        self.is_doubted.load(Ordering::SeqCst).then(|| SystemEnvironment.now_us())
    }

    fn now_us(&self) -> i64 {
        SystemEnvironment.now_us().saturating_add(self.shift_us.load(Ordering::SeqCst))
    }

    fn fill_random(&self, bytes: &mut [u8]) {
        SystemEnvironment.fill_random(bytes);
    }
}

/// Nodes that share a store and a clock.
pub(super) struct Cluster {
    pub store: TestStore,
    pub clock: Arc<ShiftedClock>,
    /// ICE servers advertised by nodes that are started later.
    pub ice: IceServers,
    /// Sign-up policy of nodes that are started later.
    pub sign_ups: SignUpRule,
    pub relays: bool,
    /// The limit on all mailboxes, for nodes that are started later.
    pub mailbox_bytes: u64,
    pub pushes: Arc<PushRecorder>,
    directory: Arc<Mutex<HashMap<NodeId, SocketAddr>>>,
    /// Address overrides, by calling and called node.
    redirects: Arc<Mutex<HashMap<(NodeId, NodeId), SocketAddr>>>,
}

impl Cluster {
    pub(super) async fn new() -> Self {
        Self::with_members(1).await
    }

    /// Creates a cluster whose store has `members` replicas.
    pub(super) async fn with_members(members: u64) -> Self {
        Self::on(TestStore::start(members).await)
    }

    pub(super) fn on(store: TestStore) -> Self {
        Self {
            store,
            clock: Arc::default(),
            ice: IceServers::default(),
            sign_ups: SignUpRule::Open,
            relays: false,
            mailbox_bytes: u64::MAX,
            pushes: Arc::new(PushRecorder::new()),
            directory: Arc::default(),
            redirects: Arc::default(),
        }
    }

    /// Creates a cluster and starts one node.
    pub(super) async fn with_single_node() -> (Self, Node) {
        let cluster = Self::new().await;
        let node = cluster.start(1).await;
        (cluster, node)
    }

    pub(super) fn address_of(&self, node: u64) -> SocketAddr {
        self.directory.lock()[&NodeId(node)]
    }

    /// Makes node `from` connect to `address` whenever it calls node `to`.
    pub(super) fn redirect_connections(&self, from: u64, to: u64, address: SocketAddr) {
        self.redirects.lock().insert((NodeId(from), NodeId(to)), address);
    }

    /// Starts a node that treats every caller as a node, since these tests have no TLS client certificates.
    pub(super) async fn start(&self, id: u64) -> Node {
        self.start_with(id, true).await
    }

    /// Starts a node. With `trust_anonymous`, anonymous callers may use the node-to-node services.
    pub(super) async fn start_with(&self, id: u64, trust_anonymous: bool) -> Node {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .thread_name(format!("node-{id}"))
            .enable_all()
            .build()
            .unwrap();
        let nodes = Directory {
            me: NodeId(id),
            trust_anonymous,
            addresses: Arc::clone(&self.directory),
            redirects: Arc::clone(&self.redirects),
        };
        let database = self.database();
        let (ice, sign_ups, mailbox_bytes) = (self.ice.clone(), self.sign_ups, self.mailbox_bytes);
        let mut push = PushSettings::new(Arc::clone(&self.pushes) as _);
        push.more_origins.push(PUSH_ORIGIN.to_owned());
        let relay = self.relays.then_some(rockpool_metadata::relay::RelaySettings { urls: Vec::new(), udp: None });
        let (ready, started) = oneshot::channel();
        runtime.spawn(async move {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap();
            let rooms = Coordinators::start(database.clone(), Arc::new(nodes), ice);
            let services = Services::open(database.clone(), rooms.clone(), sign_ups, SIGN_UPS_PER_HOUR_MAX);
            let services = services.await.unwrap().with_mailbox_limit(mailbox_bytes);
            if let Some(settings) = relay {
                services.start_relay(settings).await.unwrap();
            }
            let entrances =
                PasswordlessSettings { passkey_origin: PASSKEY_ORIGIN.parse().ok(), ..PasswordlessSettings::default() };
            let routes = services.with_passwordless(entrances).with_push(push).routes();
            ready.send((address, rooms, database)).ok().unwrap();
            Server::builder().add_routes(routes).serve_with_incoming(TcpListenerStream::new(listener)).await.unwrap();
        });
        let (address, rooms, database) = timeout(DEADLINE, started).await.unwrap().unwrap();
        self.directory.lock().insert(NodeId(id), address);
        let channel = Endpoint::from_shared(format!("http://{address}")).unwrap().connect_lazy();
        Node { rooms, database, channel, runtime: Some(runtime) }
    }

    pub(super) fn database(&self) -> Database {
        self.store.database(self.clock.clone())
    }

    /// Returns the number of pool coordinators that a node owns.
    pub(super) async fn coordinators_owned_by(&self, node: u64) -> i64 {
        let sql = "SELECT count(*) FROM meta.coordinator_leases WHERE node_id = $1";
        self.database().transaction(|tx| tx.query_one(sql, &[count(node)])?.int(0)).await.unwrap()
    }

    /// Returns every key and value in the store.
    pub(super) async fn stored_bytes(&self) -> Vec<Vec<u8>> {
        self.store.stored_bytes().await
    }
}

struct Directory {
    me: NodeId,
    trust_anonymous: bool,
    addresses: Arc<Mutex<HashMap<NodeId, SocketAddr>>>,
    redirects: Arc<Mutex<HashMap<(NodeId, NodeId), SocketAddr>>>,
}

impl Nodes for Directory {
    fn me(&self) -> NodeId {
        self.me
    }

    fn channel(&self, node: NodeId) -> Option<Channel> {
        let redirects = self.redirects.lock().get(&(self.me, node)).copied();
        let address = redirects.or_else(|| self.addresses.lock().get(&node).copied())?;
        let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
        Some(endpoint.connect_timeout(Duration::from_secs(1)).connect_lazy())
    }

    fn addresses(&self) -> Vec<String> {
        self.addresses.lock().values().map(ToString::to_string).collect()
    }

    fn other_members(&self) -> Vec<(NodeId, String)> {
        let addresses = self.addresses.lock();
        addresses.iter().filter(|(node, _)| **node != self.me).map(|(node, at)| (*node, at.to_string())).collect()
    }

    fn cluster_id(&self) -> [u8; 16] {
        [7; 16]
    }

    fn require_node(&self, caller: Caller) -> Result<(), Status> {
        match caller {
            Caller::Anonymous if !self.trust_anonymous => Err(Status::permission_denied("not a node")),
            _ => Ok(()),
        }
    }
}

/// A running node. Dropping it kills it.
pub(super) struct Node {
    pub rooms: Coordinators,
    pub database: Database,
    pub channel: Channel,
    runtime: Option<Runtime>,
}

impl Node {
    /// Stops all of the node's tasks at once, as a crash would.
    pub(super) fn kill(mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }

    pub(super) fn resync(&self) -> wire::resync_client::ResyncClient<Channel> {
        wire::resync_client::ResyncClient::new(self.channel.clone())
    }

    pub(super) fn auth(&self) -> AuthClient<Channel> {
        AuthClient::new(self.channel.clone())
    }

    pub(super) fn accounts(&self) -> AccountsClient<Channel> {
        AccountsClient::new(self.channel.clone())
    }

    pub(super) fn pools(&self) -> PoolsClient<Channel> {
        PoolsClient::new(self.channel.clone())
    }

    pub(super) fn stored_messages_client(&self) -> KeptClient<Channel> {
        KeptClient::new(self.channel.clone())
    }

    pub(super) fn devices(&self) -> DevicesClient<Channel> {
        DevicesClient::new(self.channel.clone())
    }

    pub(super) fn signalling(&self) -> SignallingClient<Channel> {
        SignallingClient::new(self.channel.clone()).max_decoding_message_size(64 << 20)
    }

    /// Creates an account with its first device.
    pub(super) async fn sign_up(&self, name: &str) -> Login {
        let device = TestDevice::new(&format!("{name}'s laptop"));
        let request = wire::SignUpRequest {
            login_name: name.into(),
            display_name: name.to_uppercase(),
            password: PASSWORD.into(),
            device: Some(device.signed_claim(self).await),
            ..Default::default()
        };
        let reply = self.auth().sign_up(request).await.unwrap().into_inner();
        Login::new(device, reply)
    }

    /// Logs a device in.
    pub(super) async fn login(&self, name: &str, password: &str, device: &TestDevice) -> Result<Login, Status> {
        let request = wire::LoginRequest {
            login_name: name.into(),
            password: password.into(),
            device: Some(device.signed_claim(self).await),
        };
        let reply = self.auth().login(request).await?.into_inner();
        Ok(Login::new(device.clone(), reply))
    }

    /// Creates a pool with `owner` as its owner and `others` as members.
    pub(super) async fn create_pool(&self, owner: &Login, others: &[&Login]) -> Vec<u8> {
        let request = owner.authorized(wire::CreatePoolRequest { name: "Kitchen".into(), ..Default::default() });
        let pool_id = self.pools().create(request).await.unwrap().into_inner().pool_id;
        for other in others {
            let request = owner.authorized(wire::InviteRequest { pool_id: pool_id.clone(), ..Default::default() });
            let invite = self.pools().invite(request).await.unwrap().into_inner().invite;
            self.pools().join(other.authorized(wire::JoinRequest { invite })).await.unwrap();
        }
        pool_id.to_vec()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // Waits for the node's runtime to shut down, so that no task holds the store when the test ends.
        if let Some(runtime) = self.runtime.take() {
            tokio::task::block_in_place(|| runtime.shutdown_timeout(DEADLINE));
        }
    }
}

/// A device's keys.
#[derive(Clone)]
pub(super) struct TestDevice {
    pub name: String,
    pub key: SigningKey,
    pub exchange_key: [u8; 32],
    pub key_number: u64,
    pub kind: wire::DeviceType,
    pub weak: Option<bool>,
}

impl TestDevice {
    pub(super) fn new(name: &str) -> Self {
        let (mut seed, mut exchange_key) = ([0; 32], [0; 32]);
        getrandom::fill(&mut seed).unwrap();
        getrandom::fill(&mut exchange_key).unwrap();
        Self {
            name: name.into(),
            key: SigningKey::from_bytes(&seed),
            exchange_key,
            key_number: 1,
            kind: wire::DeviceType::Desktop,
            weak: None,
        }
    }

    /// Returns the device's signed exchange key record.
    pub(super) fn key_record(&self) -> wire::KeyRecord {
        let number = self.key_number;
        let signed = [&b"rockpool 2026 exchange key v1\0"[..], &number.to_be_bytes(), &self.exchange_key].concat();
        wire::KeyRecord {
            number,
            exchange_key: self.exchange_key.to_vec().into(),
            signature: self.key.sign(&signed).to_bytes().to_vec().into(),
        }
    }

    /// Builds the device's registration claim, signing a fresh challenge from `node`.
    pub(super) async fn signed_claim(&self, node: &Node) -> wire::DeviceClaim {
        self.claim_for_challenge(node.auth().challenge(wire::ChallengeRequest {}).await.unwrap().into_inner().challenge)
    }

    pub(super) fn claim_for_challenge(&self, challenge: bytes::Bytes) -> wire::DeviceClaim {
        let signed = [&b"rockpool 2026 device registration v1\0"[..], &challenge, &self.exchange_key].concat();
        wire::DeviceClaim {
            name: self.name.clone(),
            r#type: self.kind.into(),
            signing_key: self.key.verifying_key().to_bytes().to_vec().into(),
            challenge,
            proof: self.key.sign(&signed).to_bytes().to_vec().into(),
            key_record: Some(self.key_record()),
            ..wire::DeviceClaim::default()
        }
    }
}

/// A device that has logged in.
#[derive(Clone)]
pub(super) struct Login {
    pub keys: TestDevice,
    pub account: wire::Account,
    pub device: wire::Device,
    pub tokens: wire::SessionTokens,
}

impl Login {
    fn new(keys: TestDevice, reply: wire::LoginReply) -> Self {
        Self { keys, account: reply.account.unwrap(), device: reply.device.unwrap(), tokens: reply.tokens.unwrap() }
    }

    pub(super) fn device_id(&self) -> Vec<u8> {
        self.device.device_id.to_vec()
    }

    /// Wraps a message in a request that carries this login's access token.
    pub(super) fn authorized<T>(&self, message: T) -> Request<T> {
        with_bearer_token(&self.tokens.access_token, message)
    }

    /// Connects to a pool and waits for the coordinator's welcome message.
    pub(super) async fn open_stream(&self, node: &Node, pool: &[u8]) -> Result<Stream, Status> {
        self.open_stream_at_seat(node, pool, None).await
    }

    /// Connects to a pool, claiming the device's previous seat in the overlay.
    pub(super) async fn open_stream_at_seat(
        &self,
        node: &Node,
        pool: &[u8],
        last_place: Option<wire::Place>,
    ) -> Result<Stream, Status> {
        let (up, messages) = mpsc::channel(16);
        let open = wire::Open { pool_id: pool.to_vec().into(), last_place, weak: self.keys.weak };
        up.send(wire::ToCluster { kind: Some(to_cluster::Kind::Open(open)) }).await.unwrap();
        let attach = async {
            let mut down = node.signalling().attach(self.authorized(ReceiverStream::new(messages))).await?.into_inner();
            let first = down.message().await?;
            Ok::<_, Status>((down, first))
        };
        let (down, first) = timeout(DEADLINE, attach).await.expect("an answer to Open")?;
        match first.and_then(|message| message.kind) {
            Some(Kind::Welcome(welcome)) => Ok(Stream::new(up, down, welcome)),
            Some(Kind::Ended(ended)) => Err(Status::aborted(format!("{:?}: {}", ended.reason(), ended.text))),
            other => panic!("the first message down is {other:?}"),
        }
    }
}

/// Wraps a message in a request with the given bearer token.
pub(super) fn with_bearer_token<T>(token: &[u8], message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("authorization", format!("Bearer {}", hex::encode(token)).parse().unwrap());
    request
}

/// A device's signalling stream, which tracks the roster as a real device does.
pub(super) struct Stream {
    pub up: mpsc::Sender<wire::ToCluster>,
    pub down: Streaming<wire::FromCluster>,
    pub presence_epoch: u64,
    pub members: Vec<wire::Member>,
    pub absence: Option<wire::Absence>,
    pub features: u64,
    pub ice_servers: Vec<wire::IceServer>,
    pub roster: BTreeMap<Vec<u8>, wire::RosterNode>,
    pub lease_epoch: u64,
    pub sequence: u64,
}

impl Stream {
    fn new(up: mpsc::Sender<wire::ToCluster>, down: Streaming<wire::FromCluster>, welcome: wire::Welcome) -> Self {
        let roster = welcome.roster.unwrap();
        Self {
            up,
            down,
            presence_epoch: welcome.presence_epoch,
            members: welcome.members,
            absence: welcome.absence,
            features: welcome.features,
            ice_servers: welcome.ice_servers,
            lease_epoch: roster.lease_epoch,
            sequence: roster.sequence,
            roster: roster.nodes.into_iter().map(|node| (node.device_id.to_vec(), node)).collect(),
        }
    }

    pub(super) async fn send(&self, kind: to_cluster::Kind) {
        self.up.send(wire::ToCluster { kind: Some(kind) }).await.unwrap();
    }

    /// Accepts all features that the node offers, and waits until it has read that.
    pub(super) async fn accept_features(&mut self) {
        self.send(to_cluster::Kind::Accept(wire::Accept { features: self.features })).await;
        self.ping(u64::MAX).await;
    }

    /// Waits for a pong, which shows that all earlier messages have been processed.
    pub(super) async fn ping(&mut self, nonce: u64) {
        self.send(to_cluster::Kind::Ping(wire::Ping { nonce })).await;
        self.read_until("a pong", |kind, _| matches!(kind, Kind::Pong(pong) if pong.nonce == nonce).then_some(()))
            .await;
    }

    pub(super) async fn signal(&self, to: &[u8], payload: &[u8]) {
        let signal =
            wire::Signal { to_device_id: to.to_vec().into(), payload: payload.to_vec().into(), ..Default::default() };
        self.send(to_cluster::Kind::Signal(signal)).await;
    }

    /// Receives the next message, and applies it to the roster and the member list.
    pub(super) async fn next(&mut self) -> Result<Option<Kind>, Status> {
        let message = timeout(DEADLINE, self.down.message()).await.expect("another message in time")?;
        let kind = message.map(|message| message.kind.expect("the node sends no empty messages"));
        match &kind {
            Some(Kind::Roster(event)) => self.apply_roster_event(event.clone()),
            Some(Kind::Member(member)) => self.members.push(member.clone()),
            Some(Kind::Welcome(welcome)) => {
                assert_eq!(welcome.presence_epoch, self.presence_epoch, "a resumed stream keeps its presence");
                let roster = welcome.roster.clone().unwrap();
                (self.lease_epoch, self.sequence) = (roster.lease_epoch, roster.sequence);
                self.roster = roster.nodes.into_iter().map(|node| (node.device_id.to_vec(), node)).collect();
                self.absence.clone_from(&welcome.absence);
            }
            _ => {}
        }
        Ok(kind)
    }

    fn apply_roster_event(&mut self, event: wire::RosterEvent) {
        assert_eq!(event.lease_epoch, self.lease_epoch, "a stream belongs to one owner");
        assert_eq!(event.sequence, self.sequence + 1, "no roster event is missing");
        self.sequence = event.sequence;
        if let Some(whole) = event.whole {
            self.roster = whole.nodes.into_iter().map(|node| (node.device_id.to_vec(), node)).collect();
            return;
        }
        if !event.removed_device_id.is_empty() {
            assert!(self.roster.remove(&event.removed_device_id[..]).is_some(), "the removed device was in the roster");
        }
        for node in event.joined.into_iter().chain(event.moved) {
            self.roster.insert(node.device_id.to_vec(), node);
        }
    }

    /// Reads messages until `wanted` returns a value. It is given each message, and the stream's state after that
    /// message.
    pub(super) async fn read_until<T>(&mut self, what: &str, mut wanted: impl FnMut(&Kind, &Self) -> Option<T>) -> T {
        loop {
            match self.next().await {
                Ok(Some(kind)) => {
                    if let Some(found) = wanted(&kind, self) {
                        return found;
                    }
                }
                ended => panic!("{what} was expected, and the stream ended: {ended:?}"),
            }
        }
    }

    /// Reads messages until a device has a seat.
    pub(super) async fn until_seated(&mut self, login: &Login) {
        while self.roster.get(&login.device_id()).is_none_or(|node| node.place.is_none()) {
            self.read_until("a roster event", |kind, _| matches!(kind, Kind::Roster(_)).then_some(())).await;
        }
    }

    /// Reads messages until exactly these devices are in the roster.
    pub(super) async fn until_present(&mut self, devices: &[&Login]) {
        let mut wanted: Vec<Vec<u8>> = devices.iter().map(|login| login.device_id()).collect();
        wanted.sort();
        while !self.roster.keys().eq(wanted.iter()) {
            self.read_until("a roster event", |kind, _| matches!(kind, Kind::Roster(_)).then_some(())).await;
        }
    }

    /// Reads messages until the cluster ends the stream, and returns the reason.
    pub(super) async fn until_ended(&mut self) -> wire::ended::Reason {
        let reason = self
            .read_until("an end", |kind, _| if let Kind::Ended(ended) = kind { Some(ended.reason()) } else { None })
            .await;
        assert!(matches!(self.next().await, Ok(None)), "nothing follows the end");
        reason
    }

    pub(super) fn seat_of(&self, login: &Login) -> wire::Place {
        self.roster[&login.device_id()].place.clone().unwrap()
    }
}
