//! Tests of streams that outlive their pool's coordinator, and of pings that their own node answers.

use std::time::{Duration, Instant};

use rockpool_directory::coordinator::SILENCE_TIMEOUT;
use rockpool_proto::meta::v1::{self as wire, from_cluster::Kind};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::support::{Cluster, Login, Node, Stream};

/// A pool whose coordinator is on node 1 with Ann's device. Bob's is on node 2, and has accepted to be resumed.
struct Pool {
    id: Vec<u8>,
    ann: Login,
    bob: Login,
    ann_stream: Stream,
    bob_stream: Stream,
}

impl Pool {
    async fn open(one: &Node, two: &Node) -> Pool {
        let (ann, bob) = (one.sign_up("ann").await, one.sign_up("bob").await);
        let id = one.create_pool(&ann, &[&bob]).await;
        let ann_stream = ann.open_stream(one, &id).await.unwrap();
        let mut bob_stream = bob.open_stream(two, &id).await.unwrap();
        bob_stream.accept_features().await;
        Pool { id, ann, bob, ann_stream, bob_stream }
    }

    /// Checks that Bob's stream goes on under a new coordinator, which awaits Ann until she returns at `node`.
    async fn expect_resume(mut self, node: &Node) {
        let (ann_seat, bob_seat) = (self.bob_stream.seat_of(&self.ann), self.bob_stream.seat_of(&self.bob));
        let stream = &mut self.bob_stream;
        stream.read_until("a welcome", |kind, _| matches!(kind, Kind::Welcome(_)).then_some(())).await;
        assert!(stream.lease_epoch > bob_seat.lease_epoch);
        assert_eq!(stream.seat_of(&self.bob), wire::Place { lease_epoch: stream.lease_epoch, ..bob_seat });
        assert_eq!(stream.roster[&self.ann.device_id()].place, None, "Ann is listed, without a seat");
        assert_eq!(stream.absence.as_ref().map(|absence| absence.others_were_here), Some(false));

        let returned = self.ann.open_stream_at_seat(node, &self.id, Some(ann_seat)).await.unwrap();
        returned.signal(&self.bob.device_id(), b"back").await;
        let signal = stream.read_until("a signal", |kind, stream| {
            assert_eq!(stream.roster.len(), 2, "nobody is shown as having left");
            matches!(kind, Kind::Signal(_)).then_some(())
        });
        signal.await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_outlives_a_coordinator_that_crashes() {
    let cluster = Cluster::new().await;
    let (one, two) = (cluster.start(1).await, cluster.start(2).await);
    let pool = Pool::open(&one, &two).await;
    one.kill();
    pool.expect_resume(&two).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_outlives_a_coordinator_that_shuts_down() {
    let cluster = Cluster::new().await;
    let (one, two) = (cluster.start(1).await, cluster.start(2).await);
    let pool = Pool::open(&one, &two).await;
    one.rooms.drain().await;
    pool.expect_resume(&two).await;
}

/// Forwards connections to `target` until `frozen` is set. From then on they are neither answered nor closed.
async fn run_proxy(listener: TcpListener, target: std::net::SocketAddr, frozen: watch::Receiver<bool>) {
    while let Ok((mut client, _)) = listener.accept().await {
        let mut frozen = frozen.clone();
        tokio::spawn(async move {
            let mut server = TcpStream::connect(target).await;
            let copy = async {
                if let Ok(server) = &mut server {
                    tokio::io::copy_bidirectional(&mut client, server).await.ok();
                }
                std::future::pending::<()>().await;
            };
            tokio::select! {
                biased;
                _ = frozen.wait_for(|frozen| *frozen) => {}
                () = copy => {}
            }
            std::future::pending::<()>().await;
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_outlives_a_coordinator_whose_host_falls_silent() {
    let cluster = Cluster::new().await;
    let (one, two) = (cluster.start(1).await, cluster.start(2).await);
    let (listener, (freeze, frozen)) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), watch::channel(false));
    cluster.redirect_connections(2, 1, listener.local_addr().unwrap());
    tokio::spawn(run_proxy(listener, cluster.address_of(1), frozen));
    let pool = Pool::open(&one, &two).await;
    freeze.send_replace(true);
    one.kill();
    pool.expect_resume(&two).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pings_that_a_node_answers_keep_the_device_present() {
    let cluster = Cluster::new().await;
    let (one, two) = (cluster.start(1).await, cluster.start(2).await);
    let mut pool = Pool::open(&one, &two).await;
    let (began, lease_epoch, sequence) = (Instant::now(), pool.bob_stream.lease_epoch, pool.bob_stream.sequence);
    // The first pings are forwarded, until a batch of keepalives has arrived.
    while began.elapsed() < SILENCE_TIMEOUT + Duration::from_secs(5) {
        pool.ann_stream.ping(1).await;
        pool.bob_stream.ping(1).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert_eq!((pool.bob_stream.lease_epoch, pool.bob_stream.sequence), (lease_epoch, sequence));
}

#[tokio::test(flavor = "multi_thread")]
async fn devices_are_given_different_nodes_to_fail_over_to() {
    let cluster = Cluster::new().await;
    let nodes = [cluster.start(1).await, cluster.start(2).await, cluster.start(3).await];
    let mut info = wire::cluster_info_client::ClusterInfoClient::new(nodes[0].channel.clone());
    let mut lists = std::collections::BTreeSet::new();
    for _ in 0..64 {
        lists.insert(info.describe(wire::DescribeRequest {}).await.unwrap().into_inner().addresses);
    }
    let lists = Vec::from_iter(lists);
    assert!(lists.len() == 2 && lists[0][0] == lists[1][0], "{lists:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn node_without_a_majority_sends_its_devices_elsewhere() {
    let cluster = Cluster::with_members(2).await;
    let node = cluster.start(1).await;
    let ann = node.sign_up("ann").await;
    let pool = node.create_pool(&ann, &[]).await;
    let mut stream = ann.open_stream(&node, &pool).await.unwrap();
    stream.accept_features().await;
    cluster.store.partition(2);
    assert_eq!(stream.until_ended().await, wire::ended::Reason::Moved);
    cluster.store.heal_partition().await;
}
