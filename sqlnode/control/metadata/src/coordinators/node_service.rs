//! The node-to-node gRPC service for pool coordinators. Every call must come from a node of the cluster.

use std::pin::Pin;
use std::time::Duration;

use futures::Stream;
use rockpool_directory::coordinator::Identity;
use rockpool_directory::signalling::AttachRequest;
use rockpool_proto::cluster::v1::rooms_server::{Rooms as RoomsService, RoomsServer};
use rockpool_proto::cluster::v1::{EvictReply, EvictRequest, RefreshReply, RefreshRequest, RoomUp, room_up};
use rockpool_proto::limits::CLIENT_RPC_BYTES_MAX;
use rockpool_proto::meta::v1::FromCluster;
use rockpool_proto::{AccountId, ChangeNumber, DeviceId, IdError, PoolId, PresenceEpoch};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::{Request, Response, Status, Streaming};

use super::host::Attachment;
use super::nodes::require_node;
use super::outbox::Unboxed;
use super::route::Route;
use super::{Coordinators, convert};

/// How long another node may take to send the first message, which identifies the device.
const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(5);
/// Capacity of the queue of messages to the other node.
const DOWNSTREAM_QUEUE_MAX: usize = 64;
/// Maximum size of a message between nodes: a client's message plus its envelope.
const FORWARDED_BYTES_MAX: usize = CLIENT_RPC_BYTES_MAX + 1024;

impl Coordinators {
    /// Returns the gRPC service for other nodes. Mount it on a listener that verifies client certificates.
    pub fn node_server(&self) -> RoomsServer<Coordinators> {
        RoomsServer::new(self.clone()).max_decoding_message_size(FORWARDED_BYTES_MAX)
    }
}

pub(super) fn malformed_id_status(error: IdError) -> Status {
    Status::invalid_argument(format!("A node sent {error}."))
}

#[tonic::async_trait]
impl RoomsService for Coordinators {
    type AttachStream = Pin<Box<dyn Stream<Item = Result<FromCluster, Status>> + Send>>;

    async fn attach(&self, request: Request<Streaming<RoomUp>>) -> Result<Response<Self::AttachStream>, Status> {
        require_node(&**self.nodes(), &request)?;
        let mut up = request.into_inner();
        let first = timeout(FIRST_MESSAGE_TIMEOUT, up.message()).await;
        let first = first.map_err(|_| Status::deadline_exceeded("A node opened a stream but sent no message."))??;
        let Some(room_up::Kind::Open(open)) = first.and_then(|message| message.kind) else {
            return Err(Status::invalid_argument("The first message of a stream between nodes has to be RoomOpen."));
        };
        let identity = Identity {
            account: AccountId::try_from(&open.account_id[..]).map_err(malformed_id_status)?,
            device: DeviceId::try_from(&open.device_id[..]).map_err(malformed_id_status)?,
        };
        let pool = PoolId::try_from(&open.pool_id[..]).map_err(malformed_id_status)?;
        let attach_request = AttachRequest {
            pool,
            identity,
            presence_epoch: PresenceEpoch(open.presence_epoch),
            claim: convert::seat_claim_from_wire(open.last_place.as_ref()),
            weak: open.weak,
        };
        let change_number = (open.change_number > 0).then_some(ChangeNumber(open.change_number));
        let Some(attachment) = self.attach_locally_or_claim(&attach_request, change_number).await? else {
            return Err(Status::failed_precondition(
                "This node does not host that pool's coordinator. Look its owner up again.",
            ));
        };
        let (down, stream) = mpsc::channel(DOWNSTREAM_QUEUE_MAX);
        tokio::spawn(relay(attachment, Box::new(up), down));
        Ok(Response::new(Box::pin(Unboxed(stream))))
    }

    async fn evict(&self, request: Request<EvictRequest>) -> Result<Response<EvictReply>, Status> {
        require_node(&**self.nodes(), &request)?;
        let request = request.into_inner();
        let reason = convert::end_reason_from(request.reason());
        let pool = PoolId::try_from(&request.pool_id[..]).map_err(malformed_id_status)?;
        let device = DeviceId::try_from(&request.device_id[..]).map_err(malformed_id_status)?;
        self.evict_from_local_coordinator(pool, device, PresenceEpoch(request.presence_epoch_max), reason).await;
        Ok(Response::new(EvictReply {}))
    }

    async fn refresh(&self, request: Request<RefreshRequest>) -> Result<Response<RefreshReply>, Status> {
        require_node(&**self.nodes(), &request)?;
        let pool = PoolId::try_from(&request.into_inner().pool_id[..]).map_err(malformed_id_status)?;
        self.refresh_local_coordinator(pool).await;
        Ok(Response::new(RefreshReply {}))
    }
}

/// Relays messages between a local coordinator and the node that accepted the device's stream.
async fn relay(
    attachment: Attachment,
    mut up: Box<Streaming<RoomUp>>,
    down: mpsc::Sender<Box<Result<FromCluster, Status>>>,
) {
    let mut route = Route::Here(attachment);
    loop {
        tokio::select! {
            message = up.message() => match message.ok().flatten().and_then(|message| message.kind) {
                Some(room_up::Kind::Message(message)) => {
                    if !route.send(message).await {
                        return;
                    }
                }
                Some(room_up::Kind::Leave(_)) => return Box::pin(route.leave()).await,
                // The stream broke, or the message is one that no node sends here.
                Some(room_up::Kind::Open(_)) | None => return,
            },
            message = route.next() => match message {
                Some(message) => {
                    if down.send(Box::new(Ok(message))).await.is_err() {
                        return;
                    }
                }
                None => return,
            },
        }
    }
}
