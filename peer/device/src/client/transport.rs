//! What carries calls to a node.

use futures::stream::BoxStream;
use rockpool_proto::meta::v1::{FromCluster, ToCluster};
use tokio::sync::mpsc;
use tonic::body::Body;
use tonic::{Request, Status};
use tower::util::BoxCloneSyncService;

/// Bytes in one answer: a full pool's members and roster come in one.
pub const REPLY_BYTES_MAX: usize = 64 << 20;

/// A connection to one node, as generated clients take it.
pub type Channel = BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Status>;

/// The cluster's half of a signalling stream.
pub type Incoming = BoxStream<'static, Result<FromCluster, Status>>;

/// A way to reach nodes.
#[async_trait::async_trait]
pub trait Transport: Send + Sync {
    /// Connects to the node at `HOST:PORT`. The error is a few words for people.
    async fn connect(&self, address: &str) -> Result<Channel, String>;

    /// Opens a signalling stream at the node behind `channel`. The end of `outgoing` says goodbye.
    async fn attach(&self, channel: Channel, outgoing: Request<mpsc::Receiver<ToCluster>>) -> Result<Incoming, Status>;
}
