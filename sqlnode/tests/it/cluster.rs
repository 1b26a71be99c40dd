//! Cluster membership tests with complete nodes in one process: bootstrap, joins, rejections, restarts and leader
//! shutdown.

use std::path::Path;
use std::time::Duration;

use rockpool_proto::cluster::v1::membership_client::MembershipClient;
use rockpool_proto::cluster::v1::{JoinRequest, VersionRange};
use rockpool_sqlnode::cluster::NodeClient;
use rockpool_sqlnode::config::Config;
use rockpool_sqlnode::error::StartError;
use rockpool_sqlnode::identity::NodeTls;
use rockpool_sqlnode::node::{Node, NodeState};

pub(crate) fn config(folder: &Path, flags: &[(&'static str, String)]) -> Config {
    let mut all = vec![("data", folder.to_str().unwrap().to_owned())];
    for listener in ["grpc", "pg", "http"] {
        if flags.iter().all(|(key, _)| *key != listener) {
            all.push((listener, format!("127.0.0.1:{}", crate::ports::claim_port().unwrap())));
        }
    }
    all.extend(flags.iter().cloned());
    Config::gather(&all, |_| None, None).unwrap()
}

pub(crate) async fn start(folder: &Path, flags: &[(&'static str, String)]) -> Result<Node, StartError> {
    let node = Node::start(config(folder, flags)).await?;
    match tokio::time::timeout(Duration::from_secs(60), node.ready()).await.expect("the node is ready in time") {
        Ok(()) => Ok(node),
        Err(error) => {
            let text = error.to_string();
            node.stop().await;
            Err(StartError::Refused(text))
        }
    }
}

pub(crate) fn client(folder: &Path, address: &str) -> NodeClient {
    NodeClient::new(address, &NodeTls::read(folder).unwrap()).unwrap()
}

pub(crate) async fn create_join_token(folder: &Path, node: &Node) -> String {
    client(folder, &node.addresses().grpc).create_token(None).await.unwrap().0
}

pub(crate) fn join_flags(node: &Node, token: &str) -> Vec<(&'static str, String)> {
    vec![("join", node.addresses().grpc.clone()), ("token", token.to_owned())]
}

/// Returns the flags that restart a node on the same ports.
pub(crate) fn same_port_flags(node: &Node) -> Vec<(&'static str, String)> {
    let addresses = node.addresses();
    vec![("grpc", addresses.grpc.clone()), ("pg", addresses.pg.clone()), ("http", addresses.http.clone())]
}

async fn voter_count(folder: &Path, node: &Node) -> usize {
    let report = client(folder, &node.addresses().grpc).report().await.unwrap();
    report.replicas[0].voters.len()
}

pub(crate) async fn wait_for_voters(folder: &Path, node: &Node, count: usize) {
    let deadline = std::time::Instant::now() + Duration::from_secs(30);
    while voter_count(folder, node).await != count {
        assert!(std::time::Instant::now() < deadline, "timed out waiting for {count} voters");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_join_serve_and_survive_the_first_one_stopping() {
    let folders = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let [first, second, third] = start_three_nodes(&folders).await;
    let others = vec![second, third];
    let ids: Vec<u64> = others.iter().map(|node| node.identity().node_id.0).collect();
    assert_eq!(ids, [2, 3]);

    let write = async |node: &Node, key: i64| {
        node.database()
            .transaction(|tx| {
                tx.execute_script("CREATE TABLE IF NOT EXISTS t (id int8 PRIMARY KEY)")?;
                tx.execute("INSERT INTO t VALUES ($1)", &[rockpool_sql::Value::Int8(key)])
            })
            .await
    };
    let read = async |node: &Node| {
        let counted = node.database().transaction(|tx| tx.query_one("SELECT count(*) FROM t", &[])?.int(0)).await;
        counted.unwrap()
    };
    write(&others[0], 1).await.unwrap();
    assert_eq!(read(&others[1]).await, 1);

    let status = client(folders[2].path(), &others[1].addresses().grpc).status().await.unwrap();
    assert_eq!(status.nodes.len(), 3);
    assert!(status.nodes.iter().all(|node| node.report.is_ok()), "{status:?}");

    // Stops the first node, which is the leader. The others keep serving.
    let ports = same_port_flags(&first);
    let began = std::time::Instant::now();
    first.stop().await;
    assert!(began.elapsed() < Duration::from_secs(10), "stopping took {:?}", began.elapsed());
    write(&others[1], 2).await.unwrap();
    assert_eq!(read(&others[0]).await, 2);
    let status = client(folders[1].path(), &others[0].addresses().grpc).status().await.unwrap();
    assert_eq!(status.nodes.iter().filter(|node| node.report.is_err()).count(), 1);

    // The first node restarts with its old id and catches up.
    let first = start(folders[0].path(), &ports).await.unwrap();
    assert_eq!(first.identity().node_id.0, 1);
    assert_eq!(read(&first).await, 2);
    first.stop().await;
    for node in others {
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_joins_report_the_reason() {
    let [one, two, three, elsewhere, scratch] = [(); 5].map(|()| tempfile::tempdir().unwrap());
    let first = start(one.path(), &[]).await.unwrap();
    let used = create_join_token(one.path(), &first).await;
    let second = start(two.path(), &join_flags(&first, &used)).await.unwrap();
    let third = create_join_token(one.path(), &first).await;
    let third = start(three.path(), &join_flags(&first, &third)).await.unwrap();
    wait_for_voters(one.path(), &first, 3).await;
    let refused = async |folder: &Path, flags: Vec<(&'static str, String)>| {
        start(folder, &flags).await.map(drop).unwrap_err().to_string()
    };

    let text = refused(scratch.path(), join_flags(&first, &used)).await;
    assert!(text.contains("unknown, used or expired"), "{text}");

    // The token is checked before the certificate request is parsed.
    let request = JoinRequest {
        addresses: Some(first.addresses().clone().into()),
        certificate_request: "junk".into(),
        versions: Some(VersionRange { oldest: 0, newest: u64::MAX }),
        ..Default::default()
    };
    let mut membership = MembershipClient::new(client(one.path(), &first.addresses().grpc).into_channel());
    let status = membership.join(request).await.unwrap_err();
    assert!(status.message().contains("unknown, used or expired"), "{status}");

    // Rejects a second process on the same data folder.
    let text = refused(one.path(), Vec::new()).await;
    assert!(text.contains("in use by another rockpool-node process"), "{text}");

    // A port conflict is detected before the token is consumed.
    let fresh = create_join_token(one.path(), &first).await;
    let mut flags = join_flags(&first, &fresh);
    flags.push(("pg", first.addresses().pg.clone()));
    let text = refused(scratch.path(), flags).await;
    assert!(text.contains("is in use by another program; choose another address with --pg"), "{text}");

    // Rejects an empty folder that joins with an existing member's address.
    let ports = same_port_flags(&second);
    second.stop().await;
    let mut flags = join_flags(&first, &fresh);
    flags.extend(ports.clone());
    let text = refused(scratch.path(), flags).await;
    assert!(text.contains("belongs to node n2, which is a member"), "{text}");

    // Once the second node is removed, its address is free and its old certificate is rejected.
    let at_first = client(one.path(), &first.addresses().grpc);
    at_first.remove_node(rockpool_proto::NodeId(2)).await.unwrap();
    assert!(at_first.remove_node(rockpool_proto::NodeId(2)).await.unwrap_err().to_string().contains("no member"));
    wait_for_voters(one.path(), &first, 2).await;
    let removed = client(two.path(), &first.addresses().grpc);
    assert!(removed.create_token(None).await.is_err());
    // Even calls that are open to any node are rejected for a removed node. Members learn of the removal within a
    // second.
    let deadline = std::time::Instant::now() + Duration::from_secs(20);
    while removed.report().await.is_ok() {
        assert!(std::time::Instant::now() < deadline, "a removed node's certificate is still accepted");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let text = refused(two.path(), ports.clone()).await;
    assert!(text.contains("doesn't belong to this cluster (any more)"), "{text}");
    let mut flags = join_flags(&first, &fresh);
    flags.extend(ports.clone());
    let fourth = start(scratch.path(), &flags).await.unwrap();
    assert_eq!(fourth.identity().node_id.0, 4);
    wait_for_voters(one.path(), &first, 3).await;
    fourth.stop().await;
    std::fs::remove_dir_all(scratch.path()).unwrap();
    let fresh = create_join_token(one.path(), &first).await;

    // Rejects a folder that has its old identity but a wiped store.
    for folder in ["state", "log"] {
        std::fs::remove_dir_all(two.path().join("store").join(folder)).unwrap();
    }
    let text = refused(two.path(), ports).await;
    assert!(text.contains("its store is gone"), "{text}");

    // Rejects a data folder that belongs to another cluster.
    let other = start(elsewhere.path(), &[]).await.unwrap();
    other.stop().await;
    let text = refused(elsewhere.path(), join_flags(&first, &fresh)).await;
    assert!(text.contains("the token lets into another cluster"), "{text}");

    // Rejects a join token from another cluster.
    let other = start(elsewhere.path(), &[]).await.unwrap();
    let text = refused(scratch.path(), join_flags(&other, &fresh)).await;
    assert!(text.contains("belongs to another cluster than the token"), "{text}");
    other.stop().await;
    first.stop().await;
    third.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn admin_calls_require_a_node_certificate() {
    let folder = tempfile::tempdir().unwrap();
    let first = start(folder.path(), &[]).await.unwrap();
    // TLS rejects a certificate from another CA; the service rejects a client without a certificate.
    let stranger = tempfile::tempdir().unwrap();
    std::fs::create_dir(stranger.path().join("tls")).unwrap();
    let authority = rockpool_sqlnode::identity::Authority::generate("stranger").unwrap();
    let key = rockpool_sqlnode::identity::NodeKey::generate().unwrap();
    let certificate = authority.issue(&key.request, rockpool_proto::NodeId(1), "localhost").unwrap();
    key.with_certificate(&authority, certificate).write(stranger.path()).unwrap();
    std::fs::copy(folder.path().join("ca.crt"), stranger.path().join("ca.crt")).unwrap();
    let forged = client(stranger.path(), &first.addresses().grpc);
    assert!(forged.create_token(None).await.is_err());
    assert!(forged.status().await.is_err());

    let roots = std::fs::read_to_string(folder.path().join("ca.crt")).unwrap();
    let tls = tonic::transport::ClientTlsConfig::new()
        .ca_certificate(tonic::transport::Certificate::from_pem(roots))
        .domain_name("rockpool.internal");
    let address = format!("https://{}", first.addresses().grpc);
    let channel = tonic::transport::Endpoint::from_shared(address).unwrap().tls_config(tls).unwrap().connect_lazy();
    let mut admin = rockpool_proto::cluster::v1::admin_client::AdminClient::new(channel);
    let status = admin.create_token(rockpool_proto::cluster::v1::CreateTokenRequest::default()).await.unwrap_err();
    assert_eq!(status.code(), tonic::Code::Unauthenticated);
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_node_stops_promptly_during_membership_checks() {
    let folder = tempfile::tempdir().unwrap();
    for _ in 0..4 {
        let node = start(folder.path(), &[]).await.unwrap();
        // Each announcement of the node's addresses triggers a membership check, so the node always has a check pending
        // when it stops.
        let (cluster_id, own) = (node.identity().cluster_id, node.addresses().clone());
        let own = rockpool_sqlnode::cluster::Addresses { node_id: node.identity().node_id, ..own };
        let at_node = client(folder.path(), &own.grpc);
        at_node.announce(cluster_id, &own).await.unwrap();
        let announcing = tokio::spawn(async move { while at_node.announce(cluster_id, &own).await.is_ok() {} });
        let began = std::time::Instant::now();
        node.stop().await;
        assert!(began.elapsed() < Duration::from_secs(4), "stopping took {:?}", began.elapsed());
        announcing.await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn member_restarted_on_new_address_is_reachable_before_quorum() {
    let folders = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let [first, second, third] = start_three_nodes(&folders).await;
    let others = vec![second, third];
    let ports = same_port_flags(&first);
    for node in std::iter::once(first).chain(others) {
        node.stop().await;
    }

    // Two of three nodes start, the second at a new address that the first does not know. Committing that address needs
    // both nodes.
    let first = Node::start(config(folders[0].path(), &ports)).await.unwrap();
    let second = start(folders[1].path(), &[]).await.unwrap();
    first.ready().await.unwrap();
    let known = client(folders[0].path(), &first.addresses().grpc).status().await.unwrap();
    let known = known.nodes.iter().find(|node| node.addresses.node_id == second.identity().node_id).unwrap();
    assert_eq!(known.addresses.grpc, second.addresses().grpc);
    second.stop().await;

    // A node without a quorum is not reported as unreachable. Either of two errors is possible: if the leader's lease
    // has not expired, the request gets as far as the commit.
    let says_so = |text: &str| text.contains("can't decide") || text.contains("lost contact while it was deciding");
    let error = client(folders[0].path(), &first.addresses().grpc).create_token(None).await.unwrap_err();
    assert!(matches!(&error, StartError::Undecided(text) if says_so(text)), "{error:?}");
    first.stop().await;
    let error = client(folders[0].path(), &ports[0].1).create_token(None).await.unwrap_err();
    assert!(matches!(error, StartError::Unreachable(_)), "{error:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_node_with_incompatible_cluster_version() {
    use rockpool_proto::cluster::v1 as wire;
    let folder = tempfile::tempdir().unwrap();
    let first = start(folder.path(), &[]).await.unwrap();
    let roots = std::fs::read_to_string(folder.path().join("ca.crt")).unwrap();
    let tls = NodeTls::read(folder.path()).unwrap();
    let tls = tonic::transport::ClientTlsConfig::new()
        .ca_certificate(tonic::transport::Certificate::from_pem(roots))
        .identity(tonic::transport::Identity::from_pem(tls.chain_pem(), tls.key_pem().as_bytes()))
        .domain_name("rockpool.internal");
    let address = format!("https://{}", first.addresses().grpc);
    let channel = tonic::transport::Endpoint::from_shared(address).unwrap().tls_config(tls).unwrap().connect_lazy();
    let mut membership = wire::membership_client::MembershipClient::new(channel);
    let versions = Some(wire::VersionRange { oldest: 1_000, newest: 1_001 });
    let joining = membership.join(wire::JoinRequest { versions, ..Default::default() }).await.unwrap_err();
    let cluster_id = first.identity().cluster_id.0.to_vec().into();
    let own = rockpool_sqlnode::cluster::Addresses { node_id: first.identity().node_id, ..first.addresses().clone() };
    let addresses = Some(own.into());
    let announcing = wire::AnnounceRequest { cluster_id, addresses, versions, ..Default::default() };
    let announcing = membership.announce(announcing).await.unwrap_err();
    for refused in [joining, announcing] {
        assert_eq!(refused.code(), tonic::Code::FailedPrecondition, "{refused}");
        assert!(refused.message().contains("knows versions 1000 to 1001: start it with an earlier"), "{refused}");
    }

    // All members run this program, so there is no newer cluster version to upgrade to.
    let operator = client(folder.path(), &first.addresses().grpc);
    for check in [true, false] {
        let upgrade = operator.upgrade(check).await.unwrap();
        assert_eq!(upgrade.from, upgrade.to);
    }
    first.stop().await;
}

async fn start_three_nodes(folders: &[tempfile::TempDir; 3]) -> [Node; 3] {
    let first = start(folders[0].path(), &[("pg_plaintext_loopback", "yes".to_owned())]).await.unwrap();
    let mut others = Vec::new();
    for folder in &folders[1..] {
        let token = create_join_token(folders[0].path(), &first).await;
        others.push(start(folder.path(), &join_flags(&first, &token)).await.unwrap());
    }
    wait_for_voters(folders[0].path(), &first, 3).await;
    let third = others.pop().unwrap();
    [first, others.pop().unwrap(), third]
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_node_stops_and_refuses_to_restart() {
    let folders = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let [first, second, third] = start_three_nodes(&folders).await;
    // Removes the first node, which is the leader and maintains the system tables. That node must stop, and not block
    // on work that cannot finish.
    let ports = same_port_flags(&first);
    let at_second = client(folders[1].path(), &second.addresses().grpc);
    at_second.remove_node(rockpool_proto::NodeId(1)).await.unwrap();
    let failed = tokio::time::timeout(Duration::from_secs(30), first.failed()).await.expect("the removed node stops");
    assert!(matches!(&*failed, StartError::Removed(text) if text.contains("n1 doesn't belong")), "{failed}");
    assert_eq!(failed.exit_code(), 3);
    first.stop().await;
    let text = start(folders[0].path(), &ports).await.map(drop).unwrap_err().to_string();
    assert!(text.contains("n1 doesn't belong to this cluster (any more)"), "{text}");
    second.stop().await;
    third.stop().await;
}

/// If both removed nodes stopped as soon as they learned of it, the remaining node would never regain a quorum.
#[tokio::test(flavor = "multi_thread")]
async fn two_of_three_nodes_can_be_removed_consecutively() {
    let folders = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let [first, second, third] = start_three_nodes(&folders).await;
    let at_first = client(folders[0].path(), &first.addresses().grpc);
    for node in [2, 3] {
        at_first.remove_node(rockpool_proto::NodeId(node)).await.unwrap();
    }
    wait_for_voters(folders[0].path(), &first, 1).await;
    for node in [&second, &third] {
        tokio::time::timeout(Duration::from_secs(30), node.failed()).await.expect("the removed node stops");
    }
    at_first.create_token(None).await.expect("the remaining node commits alone");
    for node in [first, second, third] {
        node.stop().await;
    }
}

/// Removed nodes that restart while still in the Raft configuration must keep voting, since they form its majority.
#[tokio::test(flavor = "multi_thread")]
async fn restarted_removed_nodes_vote_until_no_longer_needed() {
    let folders = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let nodes = start_three_nodes(&folders).await;
    let ports = nodes.each_ref().map(same_port_flags);
    // Marks the nodes as removed directly, then stops all nodes before the reconciler's next pass (once a second).
    let removed = "UPDATE system.nodes SET removed_at = now() WHERE node_id IN (2, 3)";
    nodes[0].database().transaction(|tx| tx.execute(removed, &[]).map(drop)).await.unwrap();
    futures::future::join_all(nodes.map(Node::stop)).await;

    let [first, second, third] = [0, 1, 2].map(|at| config(folders[at].path(), &ports[at]));
    let again = [Node::start(second).await.unwrap(), Node::start(third).await.unwrap()];
    for node in &again {
        let has_heard = |stage: &NodeState| match stage {
            NodeState::Waiting(why) => why.contains("this node was removed"),
            NodeState::Ready | NodeState::Failed(_) => true,
        };
        let heard = async { node.stage().wait_for(has_heard).await.map(drop) };
        tokio::time::timeout(Duration::from_secs(30), heard).await.expect("the node learns of its removal").unwrap();
    }
    let stopping = again.map(|node| {
        tokio::spawn(async move {
            let failed = node.failed().await;
            node.stop().await;
            failed
        })
    });
    let first = Node::start(first).await.unwrap();
    let ready = tokio::time::timeout(Duration::from_secs(60), first.ready()).await;
    ready.expect("the remaining node reaches a quorum").unwrap();
    for stopped in stopping {
        let failed =
            tokio::time::timeout(Duration::from_secs(30), stopped).await.expect("the removed node stops").unwrap();
        assert!(matches!(&*failed, StartError::Removed(_)), "{failed}");
    }
    wait_for_voters(folders[0].path(), &first, 1).await;
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refuses_node_removal_that_would_lose_quorum() {
    let folders = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let [first, second, third] = start_three_nodes(&folders).await;
    third.stop().await;
    let at_first = client(folders[0].path(), &first.addresses().grpc);
    let text = at_first.remove_node(rockpool_proto::NodeId(2)).await.unwrap_err().to_string();
    assert!(text.contains("without n2 only 1 of the remaining 2 members would answer"), "{text}");
    assert!(text.contains("Bring n3 back first"), "{text}");
    // The node that is down may be removed.
    at_first.remove_node(rockpool_proto::NodeId(3)).await.unwrap();
    wait_for_voters(folders[0].path(), &first, 2).await;
    first.stop().await;
    second.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_root_password_updates_pgpass_on_every_node() {
    use rockpool_sqlnode::identity::read_pgpass;
    let folders = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let [first, second, third] = start_three_nodes(&folders).await;
    let port = first.addresses().pg.rsplit_once(':').unwrap().1.parse().unwrap();
    let mut login = tokio_postgres::Config::new();
    login.host("127.0.0.1").port(port).user("root").dbname("rockpool");
    login.password(read_pgpass(folders[0].path()).unwrap().unwrap());
    let (root, connection) = login.connect(tokio_postgres::NoTls).await.unwrap();
    tokio::spawn(connection);
    let password = r"new: a\b";
    root.batch_execute(&format!("ALTER ROLE root PASSWORD '{password}'")).await.unwrap();
    // The node that ran the statement updates its pgpass at once; the others follow shortly.
    assert_eq!(read_pgpass(folders[0].path()).unwrap().as_deref(), Some(password));
    let deadline = std::time::Instant::now() + Duration::from_secs(20);
    for folder in &folders {
        while read_pgpass(folder.path()).unwrap().as_deref() != Some(password) {
            assert!(std::time::Instant::now() < deadline, "a pgpass still holds the old password");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
    login.password(password);
    drop(login.connect(tokio_postgres::NoTls).await.unwrap());
    for node in [first, second, third] {
        node.stop().await;
    }
}
