//! Tests that a node with many devices redirects some to a new node.

use rockpool_directory::balance::DIFFERENCE_TOLERATED;
use rockpool_directory::coordinator::KEEPALIVE_INTERVAL;
use rockpool_proto::meta::v1::{self as wire, from_cluster::Kind};

use super::support::{Cluster, Node, PASSWORD, TestDevice};

#[tokio::test(flavor = "multi_thread")]
async fn only_devices_that_accept_it_are_redirected_and_they_keep_their_seats() {
    let (cluster, one) = Cluster::with_single_node().await;
    let (ann, bob) = (one.sign_up("ann").await, one.sign_up("bob").await);
    let pool = one.create_pool(&ann, &[&bob]).await;
    let phone = one.login("ann", PASSWORD, &TestDevice::new("phone")).await.unwrap();
    let two = cluster.start(2).await;
    let mut earlier_release = ann.open_stream(&one, &pool).await.unwrap();
    let mut stream = phone.open_stream(&one, &pool).await.unwrap();
    stream.accept_features().await;
    // A stream counts from its start, so Bob's need not name a pool.
    let mut unopened = Vec::new();
    for _ in 0..DIFFERENCE_TOLERATED {
        let request = bob.authorized(tokio_stream::pending::<wire::ToCluster>());
        unopened.push(one.signalling().attach(request).await.unwrap());
    }

    let redirect = stream.read_until("a redirect", |kind, _| match kind {
        Kind::Redirect(redirect) => Some(redirect.address.clone()),
        _ => None,
    });
    assert_eq!(redirect.await, cluster.address_of(2).to_string());
    assert_eq!(stream.until_ended().await, wire::ended::Reason::Moved);
    let moved = phone.open_stream(&two, &pool).await.unwrap();
    assert_eq!(moved.seat_of(&phone), stream.seat_of(&phone));
    let (device, epoch) = (phone.device_id(), moved.presence_epoch);
    let returned = earlier_release.read_until("the phone's return", |kind, stream| {
        assert!(matches!(kind, Kind::Roster(_) | Kind::Member(_)), "{kind:?}");
        assert!(!matches!(kind, Kind::Roster(event) if !event.removed_device_id.is_empty()), "nobody has left");
        (stream.roster.get(&device)?.presence_epoch == epoch).then_some(())
    });
    returned.await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_device_is_redirected_to_a_node_that_has_just_failed() {
    let (cluster, one) = Cluster::with_single_node().await;
    let (ann, bob) = (one.sign_up("ann").await, one.sign_up("bob").await);
    let pool = one.create_pool(&ann, &[]).await;
    let two = cluster.start(2).await;
    let mut stream = ann.open_stream(&one, &pool).await.unwrap();
    stream.accept_features().await;
    let mut unopened = Vec::new();
    let mut add_streams = async |node: &Node, count: usize| {
        for _ in 0..count {
            let request = bob.authorized(tokio_stream::pending::<wire::ToCluster>());
            unopened.push(node.signalling().attach(request).await.unwrap());
        }
    };
    // The nodes are balanced, and learn each other's load.
    add_streams(&two, 4).await;
    add_streams(&one, DIFFERENCE_TOLERATED).await;
    tokio::time::sleep(KEEPALIVE_INTERVAL * 5 / 2).await;

    two.kill();
    add_streams(&one, 8).await;
    let redirect = stream.read_until("a redirect", |kind, _| matches!(kind, Kind::Redirect(_)).then_some(()));
    assert!(tokio::time::timeout(KEEPALIVE_INTERVAL * 2, redirect).await.is_err());
}
