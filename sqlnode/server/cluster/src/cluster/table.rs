//! Local cache of the cluster's member list: in memory for lookups, and on disk so that a node can start without a
//! majority.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};
use rockpool_database::log_target;
use rockpool_metadata::coordinators::Nodes;
use rockpool_proto::NodeId;
use rockpool_proto::meta::v1::DescribeReply;
use tokio::sync::watch;
use tonic::transport::Channel;

use super::client::NodeClient;
use super::convert::{Addresses, MemberList};
use crate::error::StartError;
use crate::identity::{Identity, NodeTls, read_small_file, write_atomically};

/// This node's cache of the cluster's member list.
pub struct MemberTable {
    identity: Identity,
    own: Addresses,
    /// This node's credentials, which change when the CA is rotated.
    tls: watch::Sender<NodeTls>,
    path: PathBuf,
    /// Held while the list is compared, written and swapped, because all writers share one temporary file.
    changing: Mutex<()>,
    members: RwLock<Arc<Vec<Addresses>>>,
    /// Revision of the last member list received from the cluster, or zero before the first.
    revision: Mutex<u64>,
    /// Addresses that override or extend the member list: announced ones that the cluster has not committed yet, and
    /// those of removed nodes, which must stay reachable until they leave the Raft group.
    announced: Mutex<BTreeMap<NodeId, String>>,
    /// Former members. Their certificates never expire, so they are rejected by id.
    former: RwLock<BTreeSet<NodeId>>,
    /// Where devices reach those members that have said so. They reach the others at their gRPC addresses.
    device_addresses: Mutex<BTreeMap<NodeId, String>>,
    other_site: Mutex<Option<(String, String)>>,
    /// One client per node, created on first use.
    clients: Mutex<HashMap<NodeId, (String, NodeClient)>>,
}

impl MemberTable {
    /// Loads the member list from the data folder, or uses `joined` if the node has just joined.
    pub fn open(
        folder: &Path,
        identity: Identity,
        own: Addresses,
        tls: NodeTls,
        joined: Vec<Addresses>,
    ) -> Result<MemberTable, StartError> {
        let path = folder.join("nodes.toml");
        let mut members = if joined.is_empty() { read_members_file(&path)? } else { joined };
        members.retain(|member| member.node_id != identity.node_id);
        members.push(own.clone());
        members.sort_by_key(|member| member.node_id);
        write_members_file(&path, &members)?;
        Ok(MemberTable {
            identity,
            own,
            tls: watch::Sender::new(tls),
            path,
            changing: Mutex::default(),
            members: RwLock::new(Arc::new(members)),
            revision: Mutex::default(),
            announced: Mutex::default(),
            former: RwLock::default(),
            device_addresses: Mutex::default(),
            other_site: Mutex::default(),
            clients: Mutex::default(),
        })
    }

    /// Adopts a member list unless a later one is already cached, and returns whether the members changed. On a change,
    /// the callback receives the engine's new peer addresses.
    pub fn replace(
        &self,
        list: MemberList,
        update_peers: impl FnOnce(&BTreeMap<NodeId, String>) -> Result<(), StartError>,
    ) -> Result<bool, StartError> {
        let _changing = self.changing.lock();
        let MemberList { revision, nodes: members } = list;
        if revision < *self.revision.lock() {
            return Ok(false);
        }
        let before = self.all();
        if *before != members {
            write_members_file(&self.path, &members)?;
        }
        *self.revision.lock() = revision;
        if *before == members {
            return Ok(false);
        }
        // A newly committed address supersedes one that the member announced earlier.
        let mut announced = self.announced.lock();
        announced.retain(|node, _| {
            let now = grpc_address_of(&members, *node);
            now.is_none() || now == grpc_address_of(&before, *node)
        });
        for removed in before.iter().filter(|member| grpc_address_of(&members, member.node_id).is_none()) {
            announced.entry(removed.node_id).or_insert_with(|| removed.grpc.clone());
        }
        drop(announced);
        *self.members.write() = Arc::new(members);
        update_peers(&self.engine_peers())?;
        Ok(true)
    }

    /// Provisionally records the gRPC address that a member announced, or withdraws it (`None`) after the cluster
    /// refused it. Raft messages must go there before the address is committed, since the commit may need that member.
    /// `votes` means that the node is in the Raft group, even if the member list lacks it.
    pub fn set_announced_address(
        &self,
        node: NodeId,
        grpc: Option<&str>,
        votes: bool,
        update_peers: impl FnOnce(&BTreeMap<NodeId, String>) -> Result<(), StartError>,
    ) -> Result<(), StartError> {
        let _changing = self.changing.lock();
        let before = self.engine_peers();
        match grpc {
            Some(grpc) if votes || before.contains_key(&node) => self.announced.lock().insert(node, grpc.to_owned()),
            _ => self.announced.lock().remove(&node),
        };
        let peers = self.engine_peers();
        if peers == before { Ok(()) } else { update_peers(&peers) }
    }

    /// Sets the nodes that were removed from the cluster and have also left the Raft group.
    pub fn set_former(
        &self,
        former: BTreeSet<NodeId>,
        update_peers: impl FnOnce(&BTreeMap<NodeId, String>) -> Result<(), StartError>,
    ) -> Result<(), StartError> {
        let _changing = self.changing.lock();
        let before = self.engine_peers();
        self.announced.lock().retain(|node, _| !former.contains(node));
        *self.former.write() = former;
        let peers = self.engine_peers();
        if peers == before { Ok(()) } else { update_peers(&peers) }
    }

    /// Returns whether a node was removed from the cluster.
    pub fn is_former(&self, node: NodeId) -> bool {
        self.former.read().contains(&node)
    }

    /// Returns the addresses of all known members.
    pub fn all(&self) -> Arc<Vec<Addresses>> {
        Arc::clone(&self.members.read())
    }

    /// Returns this node's addresses.
    pub fn own(&self) -> &Addresses {
        &self.own
    }

    /// Returns the `HOST:PORT` at which native devices reach a member.
    #[doc(hidden)]
    pub fn device_address(&self, member: &Addresses) -> String {
        self.device_addresses.lock().get(&member.node_id).unwrap_or(&member.grpc).clone()
    }

    #[doc(hidden)]
    pub fn set_device_address(&self, node: NodeId, address: String) {
        self.device_addresses.lock().insert(node, address);
    }

    #[doc(hidden)]
    pub fn set_other_site(&self, site_and_address: Option<(String, String)>) {
        *self.other_site.lock() = site_and_address;
    }

    /// Returns the gRPC address of each Raft peer, for the engine.
    pub fn engine_peers(&self) -> BTreeMap<NodeId, String> {
        let announced = self.announced.lock();
        let address = |member: &Addresses| announced.get(&member.node_id).unwrap_or(&member.grpc).clone();
        let members = self.all();
        let listed = members.iter().map(|member| (member.node_id, address(member)));
        listed.chain(announced.iter().map(|(node, grpc)| (*node, grpc.clone()))).collect()
    }

    #[doc(hidden)]
    pub fn tls(&self) -> NodeTls {
        self.tls.borrow().clone()
    }

    #[doc(hidden)]
    pub fn subscribe_tls(&self) -> watch::Receiver<NodeTls> {
        self.tls.subscribe()
    }

    /// Replaces this node's credentials, for its clients and for all subscribers.
    #[doc(hidden)]
    pub fn replace_tls(&self, tls: NodeTls) {
        self.tls.send_replace(tls);
        self.clients.lock().clear();
    }

    /// Returns a cached client for another member.
    pub fn client(&self, node: NodeId) -> Option<NodeClient> {
        let members = self.all();
        let address = &members.iter().find(|member| member.node_id == node)?.grpc;
        let mut clients = self.clients.lock();
        if let Some((known, client)) = clients.get(&node)
            && known == address
        {
            return Some(client.clone());
        }
        match NodeClient::new(address, &self.tls()) {
            Ok(client) => {
                clients.insert(node, (address.clone(), client.clone()));
                Some(client)
            }
            Err(error) => {
                tracing::warn!(target: log_target!(), %node, %address, %error, "this address can't be used");
                None
            }
        }
    }
}

impl Nodes for MemberTable {
    fn me(&self) -> NodeId {
        self.identity.node_id
    }

    fn channel(&self, node: NodeId) -> Option<Channel> {
        self.client(node).map(NodeClient::into_channel)
    }

    fn addresses(&self) -> Vec<String> {
        let others = self.other_members().into_iter().map(|(_, address)| address);
        std::iter::once(self.device_address(&self.own)).chain(others).collect()
    }

    /// Leaves out members under this node's own name, since a device cannot choose among those.
    fn other_members(&self) -> Vec<(NodeId, String)> {
        let (members, own) = (self.all(), self.device_address(&self.own));
        let all = members.iter().map(|member| (member.node_id, self.device_address(member)));
        all.filter(|(node, address)| *node != self.identity.node_id && *address != own).collect()
    }

    fn other_site(&self) -> Option<(String, String)> {
        self.other_site.lock().clone()
    }

    fn cluster_id(&self) -> [u8; 16] {
        self.identity.cluster_id.0
    }

    fn describe_authorities(&self) -> DescribeReply {
        let tls = self.tls.borrow();
        DescribeReply {
            authority: tls.authority.to_vec().into(),
            earlier_fingerprints: tls.earlier_fingerprints().map(|earlier| earlier.0.to_vec().into()).collect(),
            rotating: tls.is_rotating(),
            ..Default::default()
        }
    }
}

fn grpc_address_of(members: &[Addresses], node: NodeId) -> Option<&str> {
    members.iter().find(|member| member.node_id == node).map(|member| member.grpc.as_str())
}

fn write_members_file(path: &Path, members: &[Addresses]) -> Result<(), StartError> {
    let mut text = String::from("# The members as this node last knew them. Written by rockpool-node.\n");
    for Addresses { node_id, grpc, pg, http } in members {
        text += &format!("\n[[node]]\nid = {}\ngrpc = {grpc:?}\npg = {pg:?}\nhttp = {http:?}\n", node_id.0);
    }
    write_atomically(path, text.as_bytes(), 0o644)
}

/// Reads the member list cached in a data folder.
pub fn read_members(folder: &Path) -> Result<Vec<Addresses>, StartError> {
    read_members_file(&folder.join("nodes.toml"))
}

fn read_members_file(path: &Path) -> Result<Vec<Addresses>, StartError> {
    let Some(text) = read_small_file(path)? else { return Ok(Vec::new()) };
    let parsed: Option<Vec<Addresses>> = text.parse::<toml::Table>().ok().and_then(|table| {
        let nodes = table.get("node")?.as_array()?;
        nodes
            .iter()
            .map(|node| {
                let text = |key: &str| Some(node.get(key)?.as_str()?.to_owned());
                let node_id = node.get("id")?.as_integer().and_then(|id| u64::try_from(id).ok())?;
                Some(Addresses { node_id: NodeId(node_id), grpc: text("grpc")?, pg: text("pg")?, http: text("http")? })
            })
            .collect()
    });
    if parsed.is_none() {
        // A damaged member list file is not fatal. It is only a cache, and the node learns the members again when they
        // contact it.
        tracing::warn!(target: log_target!(), path = %path.display(), "the cached member list is damaged and was ignored");
    }
    Ok(parsed.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members<const N: usize>(ids: [u64; N], port: u16) -> [Addresses; N] {
        ids.map(|id| Addresses {
            node_id: NodeId(id),
            grpc: format!("host{id}:{port}"),
            pg: "[::1]:2".to_owned(),
            http: "h:3".to_owned(),
        })
    }

    fn table(folder: &Path) -> MemberTable {
        let authority = crate::identity::Authority::generate("test").unwrap();
        let key = crate::identity::NodeKey::generate().unwrap();
        let certificate = authority.issue(&key.request, NodeId(1), "host1").unwrap();
        let tls = key.with_certificate(&authority, certificate);
        let identity = Identity { cluster_id: crate::identity::ClusterId([7; 16]), node_id: NodeId(1) };
        let [own, other] = members([1, 2], 1);
        MemberTable::open(folder, identity, own.clone(), tls, vec![own, other]).unwrap()
    }

    fn replace<const N: usize>(table: &MemberTable, revision: u64, nodes: [Addresses; N]) -> bool {
        table.replace(MemberList { revision, nodes: nodes.to_vec() }, |_| Ok(())).unwrap()
    }

    #[test]
    fn stale_member_list_does_not_replace_newer_one() {
        let folder = tempfile::tempdir().unwrap();
        let table = table(folder.path());
        assert!(replace(&table, 4, members([1, 2], 4)));
        assert!(!replace(&table, 3, members([1, 2], 3)), "an older revision that arrives late");
        assert!(!replace(&table, 4, members([1, 2], 4)), "the same again");
        assert_eq!(table.engine_peers()[&NodeId(2)], "host2:4");
        assert_eq!(read_members(folder.path()).unwrap(), members([1, 2], 4));
        assert!(replace(&table, 5, members([1, 2, 3], 5)));
    }

    #[test]
    fn removed_node_stays_reachable_until_it_leaves_raft_group() {
        let folder = tempfile::tempdir().unwrap();
        let table = table(folder.path());
        replace(&table, 1, members([1, 2, 3], 1));
        replace(&table, 2, members([1], 1));
        assert_eq!(table.engine_peers().len(), 3);
        let mut notified = None;
        let update_peers = |peers: &BTreeMap<NodeId, String>| {
            notified = Some(peers.clone());
            Ok(())
        };
        table.set_former([NodeId(2)].into(), update_peers).unwrap();
        assert_eq!(notified, Some(table.engine_peers()));
        assert_eq!(table.engine_peers().into_keys().collect::<Vec<_>>(), [NodeId(1), NodeId(3)]);
    }

    #[test]
    fn concurrent_member_list_updates_stay_consistent() {
        let folder = tempfile::tempdir().unwrap();
        let table = table(folder.path());
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    for port in 2..50 {
                        replace(&table, 0, members([1, 2], port));
                    }
                });
            }
        });
        assert_eq!(read_members(folder.path()).unwrap(), **table.all());
    }

    #[test]
    fn announced_address_is_used_until_cluster_commits_one() {
        let folder = tempfile::tempdir().unwrap();
        let table = table(folder.path());
        let set_announced_address = |node: u64, grpc: Option<&str>| {
            let mut notified = None;
            let update_peers = |peers: &BTreeMap<NodeId, String>| {
                notified = peers.get(&NodeId(2)).cloned();
                Ok(())
            };
            table.set_announced_address(NodeId(node), grpc, false, update_peers).unwrap();
            notified
        };
        assert_eq!(set_announced_address(9, Some("host9:1")), None, "no member");
        assert_eq!(set_announced_address(2, Some("host2:1")), None, "known");
        assert_eq!(set_announced_address(2, Some("host2:2")).as_deref(), Some("host2:2"));
        assert_eq!(set_announced_address(2, Some("host2:2")), None, "unchanged address");
        assert_eq!(set_announced_address(2, None).as_deref(), Some("host2:1"), "refused");

        // A node's announced address survives other changes to the member list, until a new address is committed.
        assert_eq!(set_announced_address(2, Some("host2:2")).as_deref(), Some("host2:2"));
        replace(&table, 0, members([1, 2, 3], 1));
        assert_eq!(table.engine_peers()[&NodeId(2)], "host2:2");
        replace(&table, 0, members([1, 2, 3], 4));
        assert_eq!(table.engine_peers()[&NodeId(2)], "host2:4");
        assert_eq!(read_members(folder.path()).unwrap(), **table.all());
    }

    #[test]
    fn member_list_file_round_trips_and_corruption_is_ignored() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("nodes.toml");
        assert_eq!(read_members_file(&path).unwrap(), []);
        let members = members([1, 2], 1);
        write_members_file(&path, &members).unwrap();
        assert_eq!(read_members_file(&path).unwrap(), members);
        std::fs::write(&path, "[[node]]\nid = -3\n").unwrap();
        assert_eq!(read_members_file(&path).unwrap(), []);
    }
}
