//! Reads addresses and TLS credentials from a node's data folder, for the commands that call a running node.

use std::path::Path;

use rockpool_cluster::cluster::{Addresses, NodeClient, not_a_member_message, read_members};
use rockpool_cluster::error::{ConfigError, StartError};
use rockpool_cluster::identity::{Keyring, NodeTls, check_not_writable_by_others, read_identity};
use rockpool_database::address::host_of;
use rockpool_proto::NodeId;
use tonic::transport::Channel;
use tonic::{Code, Status};

/// Addresses and TLS credentials for calling a data folder's node and the other members that it last knew.
pub(super) struct KnownNodes {
    own: Addresses,
    others: Vec<Addresses>,
    tls: NodeTls,
}

impl KnownNodes {
    /// Returns the addresses of this folder's node.
    pub(super) fn own_addresses(&self) -> &Addresses {
        &self.own
    }

    /// Returns the addresses of all members, this folder's node first.
    pub(super) fn members(&self) -> Vec<Addresses> {
        std::iter::once(&self.own).chain(&self.others).cloned().collect()
    }

    pub(super) fn tls(&self) -> &NodeTls {
        &self.tls
    }

    /// Returns a client for this folder's node only.
    pub(super) fn local_node_client(&self) -> Result<NodeClient, StartError> {
        NodeClient::new(&self.own.grpc, &self.tls)
    }

    /// Returns a client for each member, this folder's node first.
    pub(super) fn clients(&self) -> Result<Vec<(NodeId, NodeClient)>, StartError> {
        let members = std::iter::once(&self.own).chain(&self.others);
        members.map(|member| Ok((member.node_id, NodeClient::new(&member.grpc, &self.tls)?))).collect()
    }

    pub(super) fn read(folder: &Path) -> Result<KnownNodes, StartError> {
        check_not_writable_by_others(folder)?;
        let record = read_identity(folder)?.ok_or_else(|| StartError::Damaged {
            path: folder.to_owned(),
            reason: "no node has been started with this folder; give the right one with --data".to_owned(),
        })?;
        let members = read_members(folder)?;
        let node = record.identity.node_id;
        if !members.is_empty() && members.iter().all(|member| member.node_id != node) {
            return Err(StartError::Removed(not_a_member_message(node)));
        }
        let (own, others): (Vec<_>, Vec<_>) =
            members.into_iter().partition(|member| member.node_id == record.identity.node_id);
        let own = own.into_iter().next().ok_or_else(|| StartError::Damaged {
            path: folder.join("nodes.toml"),
            reason: "the list of members is missing or damaged; it is written again when the node starts".to_owned(),
        })?;
        let mut tls = NodeTls::read(folder)?;
        if !tls.is_consistent() {
            tls = Keyring::read(folder)?.issue(node, &host_of(&own.grpc))?;
        }
        Ok(KnownNodes { own, others, tls })
    }

    /// Calls this folder's node, and no other.
    pub(super) async fn call_own_node<T>(
        &self,
        call: impl AsyncFnOnce(Channel) -> Result<T, Status>,
    ) -> Result<T, StartError> {
        let node = self.local_node_client()?;
        call(node.clone().into_channel()).await.map_err(|status| match node.to_operator_error(&status) {
            _ if status.code() == Code::Unimplemented => {
                StartError::Refused("the node runs an earlier release; restart it with this one".to_owned())
            }
            _ if status.code() == Code::InvalidArgument => ConfigError::Combination(status.message().to_owned()).into(),
            StartError::Unreachable(why) => StartError::Unreachable(format!("{why}; start this folder's node first")),
            other => other,
        })
    }

    /// Calls this folder's node, then the other known members, until one answers.
    pub(super) async fn call_any_node<T, F>(&self, call: impl Fn(NodeClient) -> F) -> Result<T, StartError>
    where
        F: Future<Output = Result<T, StartError>>,
    {
        let (mut first, mut undecided) = (None, None);
        for member in std::iter::once(&self.own).chain(&self.others) {
            match call(NodeClient::new(&member.grpc, &self.tls)?).await {
                Err(error @ StartError::Unreachable(_)) => {
                    first.get_or_insert(error);
                }
                // Try the next member, which may be in the majority partition.
                Err(error @ StartError::Undecided(_)) => {
                    undecided.get_or_insert(error);
                }
                answered => return answered,
            }
        }
        if let Some(error) = undecided {
            return Err(error);
        }
        let why = first.map(|error| error.to_string()).unwrap_or_default();
        Err(StartError::Unreachable(format!(
            "no node answers ({why}); is `rockpool-node start` running with this folder?"
        )))
    }
}
