//! The transport abstraction for RPCs to a node.

use futures::stream::BoxStream;
use rockpool_proto::internal::meta::v1::PipeMessage;
use rockpool_proto::meta::v1::{FromCluster, ToCluster};
use tokio::sync::mpsc;
use tonic::body::Body;
use tonic::{Request, Status};
use tower::util::BoxCloneSyncService;

/// The maximum size of a reply. A full pool's members and roster must fit in one.
pub const REPLY_BYTES_MAX: usize = 64 << 20;

/// A connection to one node, in the form that generated gRPC clients accept.
pub type Channel = BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Status>;

/// The cluster's half of a signalling stream.
pub type Incoming = BoxStream<'static, Result<FromCluster, Status>>;

/// The cluster's half of a pipe.
pub type IncomingPipe = BoxStream<'static, Result<PipeMessage, Status>>;

/// Connects to nodes, over gRPC or gRPC-web.
#[async_trait::async_trait]
pub trait Transport: Send + Sync {
    /// Connects to the node at `HOST:PORT`. The error is a short user-facing message.
    async fn connect(&self, address: &str) -> Result<Channel, String>;

    /// Returns whether the node of the last connection has its certificate from a successor of the pinned CA.
    fn has_seen_new_authority(&self) -> bool {
        false
    }

    /// Returns whether [`connect`](Self::connect) reaches the node that it is given, so that nodes may redirect this
    /// device.
    fn can_choose_node(&self) -> bool {
        false
    }

    /// Opens a signalling stream on `channel`. Closing `outgoing` ends the stream cleanly.
    async fn attach(&self, channel: Channel, outgoing: Request<mpsc::Receiver<ToCluster>>) -> Result<Incoming, Status>;

    /// Calls `Relay.Pipe` on `channel`.
    #[doc(hidden)]
    async fn pipe(
        &self,
        _channel: Channel,
        _outgoing: Request<mpsc::Receiver<PipeMessage>>,
    ) -> Result<IncomingPipe, Status> {
        Err(Status::unimplemented("this transport has no pipes"))
    }
}
