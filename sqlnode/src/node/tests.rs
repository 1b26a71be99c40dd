//! Tests of a running node that change its private state.

use std::path::Path;
use std::time::Duration;

use rockpool_cluster::cluster::{Members, NodeClient};
use rockpool_cluster::config::Config;

use super::Node;

const DEADLINE: Duration = Duration::from_secs(60);

async fn start(folder: &Path, first: Option<&Node>) -> Node {
    let mut flags = vec![("data", folder.to_str().unwrap().to_owned())];
    flags.extend(["grpc", "pg", "http"].map(|listener| (listener, "127.0.0.1:0".to_owned())));
    if let Some(first) = first {
        let token = client(first).create_token(None).await.unwrap().0;
        flags.extend([("join", first.addresses.grpc.clone()), ("token", token)]);
    }
    let node = Node::start(Config::gather(&flags, |_| None, None).unwrap()).await.unwrap();
    node.ready().await.unwrap();
    node
}

fn client(node: &Node) -> NodeClient {
    NodeClient::new(&node.addresses.grpc, &node.table.tls()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn node_that_lacks_the_leaders_address_learns_it_from_another() {
    let folders = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let leader = start(folders[0].path(), None).await;
    let second = start(folders[1].path(), Some(&leader)).await;
    let third = start(folders[2].path(), Some(&leader)).await;
    let members = Members::new(third.database.clone(), third.identity.cluster_id);

    let mut list = members.list().await.unwrap().0;
    list.nodes.retain(|member| member.node_id != leader.identity.node_id);
    let peers = list.nodes.iter().map(|member| (member.node_id, member.grpc.clone())).collect();
    let set_peers = |_: &_| {
        third.engine.as_ref().unwrap().set_peers(&peers).unwrap();
        Ok(())
    };
    third.table.replace(list, set_peers).unwrap();

    // A write needs the leader, whatever lease this node still has.
    let recovered = async {
        while third.database.transaction(|tx| tx.execute_script("CREATE TABLE IF NOT EXISTS t (a int)")).await.is_err()
        {
        }
    };
    tokio::time::timeout(DEADLINE, recovered).await.expect("the node serves again");
    assert!(third.table.all().contains(&leader.addresses));
    for node in [third, second, leader] {
        node.stop().await;
    }
}
