//! A device's route to its pool's coordinator, on this node or another.

use std::time::Duration;

use rockpool_directory::ownership::ConnectFailure;
use rockpool_directory::signalling::AttachRequest;
use rockpool_proto::cluster::v1::{RoomLeave, RoomOpen, RoomUp, room_up};
use rockpool_proto::meta::v1::{FromCluster, ToCluster, to_cluster};
use rockpool_proto::{ChangeNumber, DeviceId, NodeId};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::{Code, Status, Streaming};

use super::Coordinators;
use super::convert::{self, Input};
use super::host::Attachment;
use super::outbox::Unboxed;
use crate::log_targets;
use crate::meta::convert::id;

/// How long the coordinator's node may take to answer before it counts as unresponsive.
const OWNER_RESPONSE_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Capacity of the queue of messages to the coordinator's node.
const UPSTREAM_QUEUE_MAX: usize = 64;

/// A device's two-way channel to its pool's coordinator.
pub(super) enum Route {
    /// The coordinator is on this node.
    Here(Attachment),
    /// The coordinator is on another node.
    There {
        node: NodeId,
        /// Messages to the coordinator's node. Dropping this without a `leave` counts as a broken connection.
        up: mpsc::Sender<Box<RoomUp>>,
        /// Messages from the coordinator's node.
        down: Box<Streaming<FromCluster>>,
        /// The coordinator's first message, which was read while connecting and is not yet delivered.
        first: Option<Box<FromCluster>>,
    },
}

impl Route {
    /// Opens a route to a coordinator on another node.
    pub(super) async fn open_remote(
        coordinators: &Coordinators,
        node: NodeId,
        request: &AttachRequest,
        change_number: Option<ChangeNumber>,
    ) -> Result<Route, ConnectFailure> {
        let channel = coordinators.nodes().channel(node).ok_or(ConnectFailure::Gone)?;
        let (up, upward) = mpsc::channel(UPSTREAM_QUEUE_MAX);
        let open = RoomOpen {
            pool_id: id(request.pool.as_bytes()),
            account_id: id(request.identity.account.as_bytes()),
            device_id: id(request.identity.device.as_bytes()),
            presence_epoch: request.presence_epoch.0,
            last_place: request.claim.map(convert::place),
            weak: request.weak,
            change_number: change_number.unwrap_or_default().0,
        };
        up.try_send(upstream(room_up::Kind::Open(open))).expect("a new channel has capacity for one message");
        let answered = timeout(OWNER_RESPONSE_TIMEOUT, async {
            let mut client = coordinators.client(channel);
            let mut down = client.attach(Unboxed(upward)).await?.into_inner();
            let first = down.message().await?;
            Ok::<_, Status>((down, first))
        });
        match answered.await {
            Ok(Ok((down, Some(first)))) => {
                Ok(Route::There { node, up, down: Box::new(down), first: Some(Box::new(first)) })
            }
            Ok(Ok((_, None))) => Err(ConnectFailure::NotOwner),
            Ok(Err(status)) if status.code() == Code::FailedPrecondition => Err(ConnectFailure::NotOwner),
            Ok(Err(status)) if is_connection_refused(&status) => Err(ConnectFailure::Gone),
            Ok(Err(status)) => {
                tracing::debug!(
                    target: log_targets::ROUTE, %node, %status,
                    "the owner of a pool's coordinator did not answer"
                );
                Err(ConnectFailure::Silent)
            }
            Err(_) => Err(ConnectFailure::Silent),
        }
    }

    /// Returns the coordinator's node, if that is another one.
    pub(super) fn other_node(&self) -> Option<NodeId> {
        match self {
            Route::Here(_) => None,
            Route::There { node, .. } => Some(*node),
        }
    }

    /// Forwards a device's message to the coordinator. Returns false if the route is broken.
    pub(super) async fn send(&self, message: ToCluster) -> bool {
        match self {
            Route::Here(attachment) => match message.kind {
                Some(to_cluster::Kind::Ping(ping)) => {
                    attachment.send(|connection| Input::Ping { connection, nonce: ping.nonce }).await
                }
                Some(to_cluster::Kind::Signal(signal)) => {
                    // Drop a signal with a malformed recipient id, since signals may be lost anyway.
                    let Ok(to) = DeviceId::try_from(&signal.to_device_id[..]) else { return true };
                    attachment.send(|connection| Input::Signal { connection, to, payload: signal.payload }).await
                }
                Some(to_cluster::Kind::Open(_) | to_cluster::Kind::Accept(_)) | None => true,
            },
            Route::There { up, .. } => up.send(upstream(room_up::Kind::Message(message))).await.is_ok(),
        }
    }

    /// Tells the coordinator that the device closed its stream deliberately.
    pub(super) async fn leave(self) {
        match self {
            Route::Here(mut attachment) => attachment.leave().await,
            Route::There { up, mut down, .. } => {
                if up.send(upstream(room_up::Kind::Leave(RoomLeave {}))).await.is_ok() {
                    drop(up);
                    // Wait for the other node to close the call: cancelling it now could overtake the leave message.
                    let closed = async { while let Ok(Some(_)) = down.message().await {} };
                    timeout(OWNER_RESPONSE_TIMEOUT, closed).await.ok();
                }
            }
        }
    }

    /// Receives the next message for the device, or `None` if the route is broken.
    pub(super) async fn next(&mut self) -> Option<FromCluster> {
        match self {
            Route::Here(attachment) => attachment.next().await,
            Route::There { down, first, .. } => match first.take() {
                Some(first) => Some(*first),
                None => down.message().await.ok().flatten(),
            },
        }
    }
}

fn upstream(kind: room_up::Kind) -> Box<RoomUp> {
    Box::new(RoomUp { kind: Some(kind) })
}

/// Returns whether a call failed because the connection was refused.
fn is_connection_refused(status: &Status) -> bool {
    let mut cause = std::error::Error::source(status);
    while let Some(error) = cause {
        let io = error.downcast_ref::<std::io::Error>();
        if io.is_some_and(|error| error.kind() == std::io::ErrorKind::ConnectionRefused) {
            return true;
        }
        cause = error.source();
    }
    false
}
