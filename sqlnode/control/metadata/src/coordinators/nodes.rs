//! The [`Nodes`] trait, through which coordinators reach and authenticate other nodes. The cluster layer implements it.

use rockpool_proto::NodeId;
use rockpool_proto::meta::v1::DescribeReply;
use tonic::transport::Channel;
use tonic::{Request, Status};

/// A node's view of the other nodes in its cluster.
pub trait Nodes: Send + Sync + 'static {
    /// Returns this node's id.
    fn me(&self) -> NodeId;

    /// Returns a channel to another node's gRPC listener, authenticated with this node's certificate, or `None` if
    /// there is no such node. It may connect lazily, and should give up connecting after about a second.
    fn channel(&self, node: NodeId) -> Option<Channel>;

    /// Returns `HOST:PORT` of every node's gRPC listener, this node's first.
    fn addresses(&self) -> Vec<String>;

    /// Returns the other nodes, with `HOST:PORT` of their gRPC listeners. Devices are redirected only to these.
    fn other_members(&self) -> Vec<(NodeId, String)> {
        Vec::new()
    }

    fn cluster_id(&self) -> [u8; 16];

    /// Returns the site of another member that answers, and where native devices reach that member.
    #[doc(hidden)]
    fn other_site(&self) -> Option<(String, String)> {
        None
    }

    /// Returns the part of the cluster's description that names its certificate authorities.
    fn describe_authorities(&self) -> DescribeReply {
        DescribeReply::default()
    }

    /// Checks that a caller is a node of this cluster. By default it must have presented a certificate, which the
    /// listener has verified against the cluster's CA.
    fn require_node(&self, caller: Caller) -> Result<(), Status> {
        match caller {
            Caller::Certified => Ok(()),
            Caller::Anonymous => Err(Status::permission_denied(
                "This call is for nodes of the cluster, which show their certificate. Clients have no use for it.",
            )),
        }
    }
}

/// Whether a gRPC caller presented a client certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caller {
    /// The caller presented a certificate that the listener accepted.
    Certified,
    Anonymous,
}

impl Caller {
    /// Classifies the caller of a request.
    pub fn of<T>(request: &Request<T>) -> Self {
        match request.peer_certs() {
            Some(certificates) if !certificates.is_empty() => Self::Certified,
            _ => Self::Anonymous,
        }
    }
}

/// Refuses a request that does not come from a node of the cluster.
pub fn require_node<T>(nodes: &dyn Nodes, request: &Request<T>) -> Result<(), Status> {
    nodes.require_node(Caller::of(request))
}
