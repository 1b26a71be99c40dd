//! Tests that a node with many devices redirects some to a new node.

use rockpool_directory::balance::DIFFERENCE_TOLERATED;
use rockpool_proto::meta::v1::{self as wire, from_cluster::Kind};

use super::support::{Cluster, PASSWORD, TestDevice};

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
