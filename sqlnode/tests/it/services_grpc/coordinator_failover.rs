//! Coordinator failover tests: the node that owns a pool's coordinator crashes or shuts down.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use rockpool_directory::ownership::LEASE_DURATION;
use rockpool_metadata::meta::leases;
use rockpool_proto::PoolId;
use rockpool_proto::meta::v1 as wire;
use rockpool_sqlnode::database::uuid;
use tokio::net::TcpListener;

use super::support::{Cluster, DEADLINE, Login, Node, PASSWORD, Stream, TestDevice};

/// Reconnects to a pool and claims the device's previous seat in the overlay, as a real device does.
async fn reconnect(login: &Login, node: &Node, pool: &[u8], place: wire::Place) -> Stream {
    login.open_stream_at_seat(node, pool, Some(place)).await.expect("a new coordinator takes over")
}

#[tokio::test(flavor = "multi_thread")]
async fn coordinator_fails_over_and_devices_regain_their_seats() {
    let cluster = Cluster::new().await;
    let (one, two, three) = (cluster.start(1).await, cluster.start(2).await, cluster.start(3).await);
    let (ann, bob, cid) = (one.sign_up("ann").await, one.sign_up("bob").await, one.sign_up("cid").await);
    let pool = one.create_pool(&ann, &[&bob, &cid]).await;
    let first = ann.open_stream(&one, &pool).await.unwrap();
    let mut bob_stream = bob.open_stream(&two, &pool).await.unwrap();
    let mut cid_stream = cid.open_stream(&three, &pool).await.unwrap();
    bob_stream.until_present(&[&ann, &bob, &cid]).await;
    assert_eq!(cluster.coordinators_owned_by(1).await, 1, "the first to connect made its node the owner");
    let (bob_place, cid_place) = (bob_stream.seat_of(&bob), bob_stream.seat_of(&cid));

    one.kill();
    drop(first);
    assert_eq!(bob_stream.until_ended().await, wire::ended::Reason::Moved);
    assert_eq!(cid_stream.until_ended().await, wire::ended::Reason::Moved);
    let began = Instant::now();
    // Devices reconnect in the opposite order, to show that each gets the overlay seat that it claims.
    let mut cid_stream = reconnect(&cid, &three, &pool, cid_place.clone()).await;
    let bob_stream = reconnect(&bob, &two, &pool, bob_place.clone()).await;
    assert!(began.elapsed() < LEASE_DURATION, "this took as long as a lease expiry: {:?}", began.elapsed());
    assert!(cid_stream.lease_epoch > bob_place.lease_epoch, "the new coordinator has a higher lease epoch");
    let seatless = cid_stream.roster.values().filter(|node| node.place.is_none()).count();
    assert_eq!((cid_stream.roster.len(), seatless), (3, 2), "Ann and Bob are not shown as having left");
    cid_stream.until_seated(&bob).await;
    for (login, place) in [(&bob, bob_place), (&cid, cid_place)] {
        let now = cid_stream.seat_of(login);
        assert_eq!((now.path, now.seat, now.join_number), (place.path, place.seat, place.join_number));
    }
    bob_stream.signal(&cid.device_id(), b"still here").await;
    let signal =
        cid_stream.read_until("a signal", |kind, _| matches!(kind, wire::from_cluster::Kind::Signal(_)).then_some(()));
    signal.await;
}

#[tokio::test(flavor = "multi_thread")]
async fn draining_node_hands_over_its_coordinators() {
    let cluster = Cluster::new().await;
    let (one, two) = (cluster.start(1).await, cluster.start(2).await);
    let (ann, bob) = (one.sign_up("ann").await, one.sign_up("bob").await);
    let pool = one.create_pool(&ann, &[&bob]).await;
    let mut ann_stream = ann.open_stream(&one, &pool).await.unwrap();
    let mut bob_stream = bob.open_stream(&two, &pool).await.unwrap();
    ann_stream.until_present(&[&ann, &bob]).await;
    let place = ann_stream.seat_of(&ann);
    one.rooms.drain().await;
    assert_eq!(ann_stream.until_ended().await, wire::ended::Reason::Moved);
    assert_eq!(bob_stream.until_ended().await, wire::ended::Reason::Moved);
    // The draining node still replies, and redirects new streams.
    let refused = ann.open_stream(&one, &pool).await.err().expect("a draining node accepts no streams");
    assert!(refused.message().contains("Moved"), "{refused}");
    let mut ann_stream = reconnect(&ann, &two, &pool, place.clone()).await;
    let bob_stream = bob.open_stream(&two, &pool).await.unwrap();
    ann_stream.until_present(&[&ann, &bob]).await;
    assert_eq!(ann_stream.seat_of(&ann).path, place.path);
    assert_eq!(cluster.coordinators_owned_by(2).await, 1);
    drop(bob_stream);
}

#[tokio::test(flavor = "multi_thread")]
async fn seat_is_reserved_for_device_whose_node_crashes() {
    let cluster = Cluster::new().await;
    let (one, two) = (cluster.start(1).await, cluster.start(2).await);
    let (ann, bob) = (one.sign_up("ann").await, one.sign_up("bob").await);
    let pool = one.create_pool(&ann, &[&bob]).await;
    let mut ann_stream = ann.open_stream(&one, &pool).await.unwrap();
    let bob_stream = bob.open_stream(&two, &pool).await.unwrap();
    ann_stream.until_present(&[&ann, &bob]).await;
    let (place, epoch) = (bob_stream.seat_of(&bob), bob_stream.presence_epoch);
    two.kill();
    drop(bob_stream);
    let again = reconnect(&bob, &one, &pool, place.clone()).await;
    assert_eq!(again.seat_of(&bob), place);
    let device = bob.device_id();
    ann_stream.read_until("bob's return", |_, it| (it.roster.get(&device)?.presence_epoch > epoch).then_some(())).await;
    assert_eq!(ann_stream.roster.len(), 2, "Bob stayed in the roster");
}

/// Returns an address that refuses connections.
fn refusing_address() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], crate::ports::claim_port().unwrap()))
}

#[tokio::test(flavor = "multi_thread")]
async fn unreachable_coordinator_is_replaced_and_steps_down() {
    let cluster = Cluster::new().await;
    let (one, two) = (cluster.start(1).await, cluster.start(2).await);
    let (ann, bob) = (one.sign_up("ann").await, one.sign_up("bob").await);
    let pool = one.create_pool(&ann, &[&bob]).await;
    let mut ann_stream = ann.open_stream(&one, &pool).await.unwrap();
    let place = ann_stream.seat_of(&ann);
    cluster.redirect_connections(2, 1, refusing_address());
    let mut bob_stream = bob.open_stream(&two, &pool).await.unwrap();
    assert!(bob_stream.lease_epoch > ann_stream.lease_epoch);
    assert_eq!(
        ann_stream.until_ended().await,
        wire::ended::Reason::Moved,
        "the old owner finds out at its next heartbeat"
    );
    // Node 1 accepts the device again and forwards its stream to node 2, which it can reach.
    let ann_stream = reconnect(&ann, &one, &pool, place.clone()).await;
    assert_eq!(ann_stream.lease_epoch, bob_stream.lease_epoch);
    bob_stream.until_present(&[&ann, &bob]).await;
    assert_eq!(cluster.coordinators_owned_by(2).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn unresponsive_coordinator_is_replaced_when_its_heartbeat_stops() {
    let cluster = Cluster::new().await;
    let (one, two) = (cluster.start(1).await, cluster.start(2).await);
    let ann = one.sign_up("ann").await;
    let pool = one.create_pool(&ann, &[]).await;
    let stream = ann.open_stream(&one, &pool).await.unwrap();
    let place = stream.seat_of(&ann);
    // Simulates a host without power: connections are neither answered nor refused.
    let mute = TcpListener::bind("127.0.0.1:0").await.unwrap();
    cluster.redirect_connections(2, 1, mute.local_addr().unwrap());
    one.kill();
    let began = Instant::now();
    let again = reconnect(&ann, &two, &pool, place.clone()).await;
    assert!(began.elapsed() < LEASE_DURATION, "this took as long as a lease expiry: {:?}", began.elapsed());
    assert_eq!(again.seat_of(&ann).path, place.path);
}

#[tokio::test(flavor = "multi_thread")]
async fn unresponsive_coordinator_is_not_replaced_while_it_heartbeats() {
    let cluster = Cluster::new().await;
    let (one, two) = (cluster.start(1).await, cluster.start(2).await);
    let (ann, bob) = (one.sign_up("ann").await, one.sign_up("bob").await);
    let pool = one.create_pool(&ann, &[&bob]).await;
    let mut ann_stream = ann.open_stream(&one, &pool).await.unwrap();
    let mute = TcpListener::bind("127.0.0.1:0").await.unwrap();
    cluster.redirect_connections(2, 1, mute.local_addr().unwrap());
    let opening = bob.open_stream(&two, &pool);
    let patience = Duration::from_secs(4);
    assert!(tokio::time::timeout(patience, opening).await.is_err(), "node 2 keeps retrying");
    assert_eq!(cluster.coordinators_owned_by(2).await, 0);
    ann_stream.ping(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn coordinator_heartbeat_detects_undelivered_revocation() {
    let cluster = Cluster::new().await;
    let (one, two) = (cluster.start(1).await, cluster.start(2).await);
    let ann = one.sign_up("ann").await;
    let phone = one.login("ann", PASSWORD, &TestDevice::new("phone")).await.unwrap();
    let pool = one.create_pool(&ann, &[]).await;
    let mut stream = phone.open_stream(&one, &pool).await.unwrap();
    cluster.redirect_connections(2, 1, refusing_address());
    let revoke = wire::RevokeDeviceRequest { device_id: phone.device.device_id.clone() };
    two.devices().revoke(ann.authorized(revoke)).await.unwrap();
    let began = Instant::now();
    assert_eq!(stream.until_ended().await, wire::ended::Reason::Revoked);
    assert!(began.elapsed() < LEASE_DURATION, "this took as long as a lease expiry: {:?}", began.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
async fn seats_survive_temporary_quorum_loss() {
    let cluster = Cluster::with_members(2).await;
    let node = cluster.start(1).await;
    let ann = node.sign_up("ann").await;
    let pool = node.create_pool(&ann, &[]).await;
    let mut stream = ann.open_stream(&node, &pool).await.unwrap();
    // Ten devices are one more than the overlay's centre can seat.
    let mut others = Vec::new();
    for number in 2..=10 {
        let login = node.login("ann", PASSWORD, &TestDevice::new(&format!("device {number}"))).await.unwrap();
        others.push((login.open_stream(&node, &pool).await.unwrap(), login));
    }
    let (last_stream, last) = others.pop().unwrap();
    let place = last_stream.seat_of(&last);
    assert_eq!(place.path.len(), 2);
    cluster.store.partition(2);
    assert_eq!(
        stream.until_ended().await,
        wire::ended::Reason::Moved,
        "an owner that cannot commit heartbeats steps down"
    );
    cluster.store.heal_partition().await;
    // The first device to return gets its old overlay seat, although the seat above it in the tree is still empty.
    let again = reconnect(&last, &node, &pool, place.clone()).await;
    assert_eq!((again.seat_of(&last).path, again.seat_of(&last).seat), (place.path, place.seat));
}

#[tokio::test(flavor = "multi_thread")]
async fn coordinator_heartbeat_does_not_conflict_with_pool_changes() {
    let cluster = Cluster::new().await;
    let (one, two) = (cluster.start(1).await, cluster.start(2).await);
    let ann = one.sign_up("ann").await;
    let pool = one.create_pool(&ann, &[]).await;
    let stream = ann.open_stream(&one, &pool).await.unwrap();
    let owner = two.database.transaction(|tx| leases::owner(tx, PoolId(pool.clone().try_into().unwrap())));
    let owner = owner.await.unwrap().unwrap();
    one.kill(); // The node's own heartbeats would conflict with the test's.
    drop(stream);
    // The killed node's last lease heartbeat may still be in flight, so commit one more, which is ordered after it.
    two.database.transaction(|tx| leases::heartbeat(tx, owner)).await.unwrap();
    // The pool's row changes during each of the first heartbeat attempts, as when a device is renamed.
    let tries = async |looks_at_pools: bool| {
        let mut tries = 0;
        let beat = two.database.transaction(|tx| {
            tries += 1;
            leases::heartbeat(tx, owner)?;
            if looks_at_pools {
                assert_eq!(leases::held_leases(tx, owner)?.len(), 1);
            }
            if tries < 4 {
                let changes = "UPDATE meta.pools SET change_number = change_number + 1 WHERE pool_id = $1";
                let pool = uuid(pool[..].try_into().unwrap());
                futures::executor::block_on(
                    two.database.transaction(|tx| tx.execute(changes, std::slice::from_ref(&pool))),
                )?;
            }
            Ok(())
        });
        beat.await.unwrap();
        tries
    };
    // Injected faults cause further attempts.
    assert!(tries(false).await == 1 || cluster.store.proxy().is_some());
    // PostgreSQL can order the heartbeat before the change, while the engine validates at the time of the commit.
    if cluster.store.is_embedded() {
        assert_eq!(tries(true).await, 4, "a heartbeat that also reads the pools conflicts");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn changed_pool_is_marked_for_its_owner_until_that_has_read_it() {
    let cluster = Cluster::new().await;
    let (one, two) = (cluster.start(1).await, cluster.start(2).await);
    let ann = one.sign_up("ann").await;
    let (open, closed) = (one.create_pool(&ann, &[]).await, one.create_pool(&ann, &[]).await);
    let _stream = ann.open_stream(&one, &open).await.unwrap();
    let [open, closed] = [open, closed].map(|pool| PoolId(pool.try_into().unwrap()));
    let sql = "SELECT node_id, pool_id FROM meta.pool_changes";
    let marked = two.database.transaction(|tx| {
        for pool in [open, closed] {
            rockpool_metadata::meta::accounts::touch_pool(tx, pool)?;
        }
        tx.query(sql, &[])?.iter().map(|row| Ok((row.count(0)?, PoolId(row.uuid(1)?)))).collect::<Result<Vec<_>, _>>()
    });
    assert_eq!(marked.await.unwrap(), [(1, open)]);
    let began = Instant::now();
    while !two.database.transaction(|tx| tx.query(sql, &[])).await.unwrap().is_empty() {
        assert!(began.elapsed() < DEADLINE, "the mark is still there");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
