//! Pool coordinator tests on one or two healthy nodes: rosters, signalling and fencing.

use std::time::{Duration, Instant};

use rockpool_directory::ownership::LEASE_DURATION;
use rockpool_metadata::ice::{IceServers, TurnSecret};
use rockpool_proto::limits::ABSENCE_DEVICES_MAX;
use rockpool_proto::meta::v1::{self as wire, from_cluster::Kind};
use rockpool_sqlnode::database::{count, time, uuid};
use tonic::Code;

use super::support::{Cluster, DEADLINE, Node, PASSWORD, Stream, TestDevice};

#[tokio::test(flavor = "multi_thread")]
async fn two_devices_see_each_other_and_exchange_signals() {
    let cluster = Cluster::new().await;
    // Runs once with both devices on the coordinator's node, and once with one on the other node.
    let (one, two) = (cluster.start(1).await, cluster.start(2).await);
    for (number, second) in [&one, &two].into_iter().enumerate() {
        let ann = one.sign_up(&format!("ann{number}")).await;
        let bob = one.sign_up(&format!("bob{number}")).await;
        let pool = one.create_pool(&ann, &[&bob]).await;
        let mut ann_stream = ann.open_stream(&one, &pool).await.unwrap();
        assert_eq!(ann_stream.roster.len(), 1);
        assert_eq!((&ann_stream.seat_of(&ann).path[..], ann_stream.seat_of(&ann).seat), (&[2][..], 0));
        let mut bob_stream = bob.open_stream(second, &pool).await.unwrap();
        ann_stream.until_present(&[&ann, &bob]).await;
        assert_eq!(ann_stream.roster, bob_stream.roster);
        assert_eq!(&bob_stream.seat_of(&bob).path[..], &[1]);
        let known: Vec<_> = bob_stream.members.iter().flat_map(|member| &member.devices).collect();
        assert!(known.iter().any(|device| device.signing_key == ann.device.signing_key));

        ann_stream.signal(&bob.device_id(), b"offer").await;
        let signal = bob_stream.read_until("a signal", |kind, _| match kind {
            Kind::Signal(signal) => Some(signal.clone()),
            _ => None,
        });
        let signal = signal.await;
        assert_eq!(signal.from_device_id, ann.device.device_id, "the cluster sets the sender");
        assert_eq!(&signal.payload[..], b"offer");
        bob_stream.signal(&ann.device_id(), b"answer").await;
        ann_stream
            .read_until("an answer", |kind, _| {
                matches!(kind, Kind::Signal(it) if &it.payload[..] == b"answer").then_some(())
            })
            .await;
        // Signals to unknown or malformed device ids are ignored.
        ann_stream.signal(&[1; 16], b"?").await;
        ann_stream.signal(b"?", b"?").await;
        ann_stream.ping(7).await;

        // A clean close frees the device's seat at once.
        let leaver = bob_stream;
        drop(leaver.up);
        ann_stream.until_present(&[&ann]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn newer_stream_of_a_device_fences_the_older() {
    let cluster = Cluster::new().await;
    let (one, two) = (cluster.start(1).await, cluster.start(2).await);
    let (ann, bob) = (one.sign_up("ann").await, one.sign_up("bob").await);
    let (kitchen, cellar) = (one.create_pool(&ann, &[&bob]).await, one.create_pool(&ann, &[&bob]).await);
    let mut watching = bob.open_stream(&one, &kitchen).await.unwrap();
    let mut first = ann.open_stream(&one, &kitchen).await.unwrap();
    watching.until_present(&[&ann, &bob]).await;
    let seat = first.seat_of(&ann);

    let mut second = ann.open_stream(&two, &kitchen).await.unwrap();
    assert_eq!(first.until_ended().await, wire::ended::Reason::Fenced);
    assert!(second.presence_epoch > first.presence_epoch);
    assert_eq!(second.seat_of(&ann), seat, "the device keeps its seat");
    let epoch = second.presence_epoch;
    let device = ann.device_id();
    watching
        .read_until("the newer presence", |_, it| (it.roster.get(&device)?.presence_epoch == epoch).then_some(()))
        .await;

    // A device is in one pool at a time: opening another, on any node, ends its presence in this one.
    let _third = ann.open_stream(&one, &cellar).await.unwrap();
    assert_eq!(second.until_ended().await, wire::ended::Reason::Fenced);
    watching.until_present(&[&bob]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn logging_out_ends_the_stream_at_once_on_another_node() {
    let cluster = Cluster::new().await;
    let (one, two) = (cluster.start(1).await, cluster.start(2).await);
    let ann = one.sign_up("ann").await;
    let pool = one.create_pool(&ann, &[]).await;
    let mut stream = ann.open_stream(&one, &pool).await.unwrap();
    two.auth().logout(ann.authorized(wire::LogoutRequest {})).await.unwrap();
    let began = Instant::now();
    assert_eq!(stream.until_ended().await, wire::ended::Reason::Expired);
    assert!(began.elapsed() < LEASE_DURATION, "this took as long as a lease expiry: {:?}", began.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
async fn membership_and_device_changes_are_pushed_to_streams() {
    let cluster = Cluster::new().await;
    let (one, two) = (cluster.start(1).await, cluster.start(2).await);
    let (ann, bob) = (one.sign_up("ann").await, one.sign_up("bob").await);
    let pool = one.create_pool(&ann, &[]).await;
    let mut stream = ann.open_stream(&one, &pool).await.unwrap();
    let request = ann.authorized(wire::InviteRequest { pool_id: pool.clone().into(), ..Default::default() });
    let invite = two.pools().invite(request).await.unwrap().into_inner().invite;
    two.pools().join(bob.authorized(wire::JoinRequest { invite })).await.unwrap();
    let account = bob.account.clone();
    stream
        .read_until("a member", |kind, _| {
            matches!(kind, Kind::Member(it) if it.account.as_ref() == Some(&account)).then_some(())
        })
        .await;
    let phone = two.login("bob", PASSWORD, &TestDevice::new("phone")).await.unwrap();
    let id = phone.device.device_id.clone();
    stream
        .read_until("a device", |kind, _| match kind {
            Kind::Member(member) => member.devices.iter().any(|device| device.device_id == id).then_some(()),
            _ => None,
        })
        .await;
    two.pools().leave(bob.authorized(wire::LeaveRequest { pool_id: pool.into() })).await.unwrap();
    stream.read_until("who left", |kind, _| {
        matches!(kind, Kind::Member(it) if it.role() == wire::Role::Unspecified && it.account.as_ref() == Some(&account)).then_some(())
    }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn presence_intervals_record_start_and_end() {
    let (_cluster, node) = Cluster::with_single_node().await;
    let ann = node.sign_up("ann").await;
    let pool = node.create_pool(&ann, &[]).await;
    let first = ann.open_stream(&node, &pool).await.unwrap();
    drop(first.up);
    let intervals = || async {
        let read = node.database.transaction(|tx| {
            let rows =
                tx.query("SELECT presence_epoch, left_at FROM meta.presence_intervals ORDER BY presence_epoch", &[])?;
            rows.iter().map(|row| Ok((row.int(0)?, row.time_us_opt(1)?.is_some()))).collect::<Result<Vec<_>, _>>()
        });
        read.await.unwrap()
    };
    let began = Instant::now();
    while intervals().await != [(1, true)] {
        assert!(began.elapsed() < super::support::DEADLINE, "{:?}", intervals().await);
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let _second = ann.open_stream(&node, &pool).await.unwrap();
    assert_eq!(intervals().await, [(1, true), (2, false)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn node_to_node_calls_reject_other_callers() {
    let cluster = Cluster::new().await;
    let node = cluster.start_with(1, false).await;
    let mut rooms = rockpool_proto::cluster::v1::rooms_client::RoomsClient::new(node.channel.clone());
    let evict = rockpool_proto::cluster::v1::EvictRequest::default();
    assert_eq!(rooms.evict(evict).await.unwrap_err().code(), Code::PermissionDenied);
    let refresh = rockpool_proto::cluster::v1::RefreshRequest::default();
    assert_eq!(rooms.refresh(refresh).await.unwrap_err().code(), Code::PermissionDenied);
    let mut keepalives = rockpool_proto::cluster::v1::keepalives_client::KeepalivesClient::new(node.channel.clone());
    let batch = rockpool_proto::cluster::v1::KeepaliveBatch::default();
    assert_eq!(keepalives.deliver(batch).await.unwrap_err().code(), Code::PermissionDenied);
    let attach = rooms.attach(tokio_stream::empty()).await;
    assert_eq!(attach.err().unwrap().code(), Code::PermissionDenied);
}

#[tokio::test(flavor = "multi_thread")]
async fn logging_in_again_ends_the_previous_sessions_stream() {
    let cluster = Cluster::new().await;
    let (one, two) = (cluster.start(1).await, cluster.start(2).await);
    let ann = one.sign_up("ann").await;
    let pool = one.create_pool(&ann, &[]).await;
    let mut stream = ann.open_stream(&one, &pool).await.unwrap();
    let again = two.login("ann", PASSWORD, &ann.keys).await.unwrap();
    assert_eq!(stream.until_ended().await, wire::ended::Reason::Expired);
    again.open_stream(&one, &pool).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn opening_two_pools_concurrently_leaves_one_open() {
    let cluster = Cluster::new().await;
    let (one, two) = (cluster.start(1).await, cluster.start(2).await);
    let ann = one.sign_up("ann").await;
    let (kitchen, cellar) = (one.create_pool(&ann, &[]).await, one.create_pool(&ann, &[]).await);
    for round in 0..20 {
        let (first, second) = tokio::join!(ann.open_stream(&one, &kitchen), ann.open_stream(&two, &cellar));
        let mut open: Vec<_> = [first, second].into_iter().flatten().collect();
        open.sort_by_key(|stream| stream.presence_epoch);
        let mut newest = open.pop().expect("one of them is open");
        for mut older in open {
            assert_eq!(older.until_ended().await, wire::ended::Reason::Fenced, "round {round}");
        }
        newest.ping(1).await;
    }
}

/// Closes the last stream cleanly, and waits until the cluster records that no device is present.
async fn close_and_wait_until_empty(node: &Node, stream: Stream) {
    drop(stream);
    let here = "SELECT device_id FROM meta.presence_intervals WHERE left_at IS NULL";
    while !node.database.transaction(|tx| tx.query(here, &[])).await.unwrap().is_empty() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn device_learns_who_was_present_during_its_absence() {
    let cluster = Cluster::new().await;
    let (one, two) = (cluster.start(1).await, cluster.start(2).await);
    let (ann, bob) = (one.sign_up("ann").await, one.sign_up("bob").await);
    let pool = one.create_pool(&ann, &[&bob]).await;
    let minute = || cluster.clock.shift_by_us(60_000_000);
    let absence_of = |stream: &Stream| {
        let absence = stream.absence.as_ref().expect("the node found out");
        assert!(absence.others.iter().all(|other| other.from_us > 0 && !absence.and_more));
        // Each entry is a device id and whether that device is still present.
        let others = absence.others.iter().map(|other| (other.device_id.to_vec(), other.until_us == 0));
        (absence.since_us > 0, others.collect::<Vec<_>>())
    };
    let (here, gone) = (true, false);
    let close = async |stream: Stream| {
        close_and_wait_until_empty(&one, stream).await;
        minute();
    };
    let first = ann.open_stream(&one, &pool).await.unwrap();
    assert_eq!(absence_of(&first), (false, vec![]), "never here, and nobody else either");
    close(first).await;
    let alone = ann.open_stream(&two, &pool).await.unwrap();
    assert_eq!(absence_of(&alone), (true, vec![]));
    close(alone).await;

    let bob_alone = bob.open_stream(&two, &pool).await.unwrap();
    assert_eq!(
        absence_of(&bob_alone),
        (false, vec![(ann.device_id(), gone)]),
        "a first-time device is told of earlier visitors"
    );
    close(bob_alone).await;
    let back = ann.open_stream(&one, &pool).await.unwrap();
    assert_eq!(absence_of(&back), (true, vec![(bob.device_id(), gone)]), "somebody came and went");
    minute();
    let bob_too = bob.open_stream(&two, &pool).await.unwrap();
    assert_eq!(absence_of(&bob_too), (true, vec![(ann.device_id(), here)]), "somebody came and is still here");
    drop(bob_too);
    close(back).await;
    let neither = bob.open_stream(&one, &pool).await.unwrap();
    assert!(absence_of(&neither).0);

    // After a broken stream, it is unknown when the device's absence from the pool began, so its absence report lists
    // all present devices.
    let _ann = ann.open_stream(&two, &pool).await.unwrap();
    let again = bob.open_stream(&two, &pool).await.unwrap();
    assert_eq!(absence_of(&again), (true, vec![(ann.device_id(), here)]));
}

#[tokio::test(flavor = "multi_thread")]
async fn absence_report_lists_a_limited_number_of_devices() {
    let (cluster, node) = Cluster::with_single_node().await;
    let (ann, bob) = (node.sign_up("ann").await, node.sign_up("bob").await);
    let pool = node.create_pool(&ann, &[&bob]).await;
    close_and_wait_until_empty(&node, ann.open_stream(&node, &pool).await.unwrap()).await;
    // The time step is small, to keep all simulated times within the lifetime of Ann's access token.
    let step_us = 100_000;
    // Gives Bob one device more than fits in an absence report, which lists who was present while a device was away.
    // Each device has two presence intervals.
    for number in 1..=ABSENCE_DEVICES_MAX as i64 + 1 {
        let mut device = [0; 16];
        device[..8].copy_from_slice(&number.to_be_bytes());
        let add = node.database.transaction(|tx| {
            tx.execute(
                "INSERT INTO meta.devices (device_id, account_id, name, kind, signing_key, created_at) \
                 SELECT $2, account_id, name, kind, signing_key, created_at \
                 FROM meta.devices WHERE device_id = $1",
                &[uuid(&bob.device_id().try_into().unwrap()), uuid(&device)],
            )?;
            for (epoch, step) in [(1, 100 + 2 * number), (2, 1_000 + 2 * number)] {
                let left_us = tx.now_us() + step * step_us;
                tx.execute(
                    "INSERT INTO meta.presence_intervals (device_id, presence_epoch, account_id, pool_id, joined_at, left_at) \
                     VALUES ($1, $2, $3, $4, $5, $6)",
                    &[
                        uuid(&device),
                        count(epoch),
                        uuid(&bob.account.account_id[..].try_into().unwrap()),
                        uuid(&pool[..].try_into().unwrap()),
                        time(left_us - step_us),
                        time(left_us),
                    ],
                )?;
            }
            Ok(())
        });
        add.await.unwrap();
    }
    cluster.clock.shift_by_us(2_000 * step_us);
    let back = ann.open_stream(&node, &pool).await.unwrap();
    let absence = back.absence.unwrap();
    assert_eq!((absence.others.len(), absence.and_more), (ABSENCE_DEVICES_MAX, true));
    assert!(
        absence.others.is_sorted_by(|one, next| one.until_us > next.until_us),
        "the most recent device is listed first"
    );
    assert!(
        absence.others.iter().all(|it| it.until_us - it.from_us > 900 * step_us),
        "a device's intervals are merged into one entry"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn device_that_disconnects_before_being_seated_leaves_no_presence() {
    let cluster = Cluster::new().await;
    let (one, two) = (cluster.start(1).await, cluster.start(2).await);
    let (ann, bob) = (one.sign_up("ann").await, one.sign_up("bob").await);
    let pool = one.create_pool(&ann, &[&bob]).await;
    let mut watching = ann.open_stream(&one, &pool).await.unwrap();
    // Node 2's requests to the coordinator's node get no reply.
    let mute = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    cluster.redirect_connections(2, 1, mute.local_addr().unwrap());
    let present = async || {
        let sql = "SELECT pool_id FROM meta.presence p JOIN meta.accounts a ON a.account_id = p.account_id \
                   WHERE a.login_key = 'bob'";
        let row = one.database.transaction(|tx| tx.query_opt(sql, &[])).await.unwrap();
        row.is_some_and(|row| row.uuid_opt(0).unwrap().is_some())
    };
    {
        let opening = bob.open_stream(&two, &pool);
        tokio::pin!(opening);
        while !present().await {
            tokio::select! {
                outcome = &mut opening => panic!("the stream opened without a coordinator: {:?}", outcome.err()),
                () = tokio::time::sleep(Duration::from_millis(5)) => {}
            }
        }
    }
    let began = Instant::now();
    while present().await {
        assert!(began.elapsed() < DEADLINE, "the presence has not ended");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    watching.ping(1).await;
    assert_eq!(watching.roster.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn presence_intervals_are_capped_per_device() {
    let (_cluster, node) = Cluster::with_single_node().await;
    let ann = node.sign_up("ann").await;
    let pool = node.create_pool(&ann, &[]).await;
    let mut newest = ann.open_stream(&node, &pool).await.unwrap();
    for _ in 0..40 {
        let next = ann.open_stream(&node, &pool).await.unwrap();
        assert_eq!(newest.until_ended().await, wire::ended::Reason::Fenced);
        newest = next;
    }
    let sql = "SELECT count(*), max(presence_epoch) FROM meta.presence_intervals";
    let row = node.database.transaction(|tx| tx.query_one(sql, &[])).await.unwrap();
    assert_eq!((row.int(0).unwrap(), row.int(1).unwrap()), (16, 41));
}

#[tokio::test(flavor = "multi_thread")]
async fn presence_end_during_quorum_loss_is_recorded_later() {
    let cluster = Cluster::with_members(2).await;
    let node = cluster.start(1).await;
    let (ann, bob) = (node.sign_up("ann").await, node.sign_up("bob").await);
    let pool = node.create_pool(&ann, &[&bob]).await;
    let mut watching = ann.open_stream(&node, &pool).await.unwrap();
    let leaving = bob.open_stream(&node, &pool).await.unwrap();
    watching.until_present(&[&ann, &bob]).await;
    cluster.store.partition(2);
    drop(leaving);
    // Keeps the quorum down until the node's ordinary retries would have given up.
    assert_eq!(watching.until_ended().await, wire::ended::Reason::Moved);
    tokio::time::sleep(Duration::from_secs(3)).await;
    cluster.store.heal_partition().await;
    let began = Instant::now();
    let gone = "SELECT pool_id FROM meta.presence WHERE device_id = $1 AND pool_id IS NULL";
    let device = [uuid(&bob.device_id().try_into().unwrap())];
    while node.database.transaction(|tx| tx.query(gone, &device)).await.unwrap().is_empty() {
        assert!(began.elapsed() < DEADLINE, "the presence has not ended");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn device_receives_ice_servers_and_renewed_turn_credentials() {
    let mut cluster = Cluster::new().await;
    let urls = ["stun:stun.example.org:3478", "turn:turn.example.org:3478"].map(str::to_owned);
    cluster.ice = IceServers::new(&urls, Some(TurnSecret::new("north").unwrap()), Duration::from_secs(3));
    let node = cluster.start(1).await;
    let ann = node.sign_up("ann").await;
    let pool = node.create_pool(&ann, &[]).await;
    let mut stream = ann.open_stream(&node, &pool).await.unwrap();
    let [stun, turn] = &stream.ice_servers[..] else { panic!("{:?}", stream.ice_servers) };
    assert_eq!((&stun.urls[..], &*stun.credential, stun.expires_at_us), (&urls[..1], "", 0));
    assert_eq!((&turn.urls[..], turn.credential.len()), (&urls[1..], 28));
    let (ends, (name_ends, _)) = (turn.expires_at_us, turn.user.split_once(':').unwrap());
    assert_eq!(name_ends.parse::<i64>().unwrap() * 1_000_000, ends);
    let renewed = stream.read_until("other credentials", |kind, _| match kind {
        Kind::IceServers(renewed) => renewed.servers.last().cloned(),
        _ => None,
    });
    assert!(renewed.await.expires_at_us > ends);
}

#[tokio::test(flavor = "multi_thread")]
async fn mobile_and_weak_devices_are_seated_at_overlay_leaves() {
    let cluster = Cluster::new().await;
    let (one, two) = (cluster.start(1).await, cluster.start(2).await);
    let mut devices = vec![one.sign_up("ann").await];
    let pool = one.create_pool(&devices[0], &[]).await;
    for number in 1..10 {
        let kind = if number == 3 { wire::DeviceType::Mobile } else { wire::DeviceType::Desktop };
        let device = TestDevice { kind, weak: (number == 6).then_some(true), ..TestDevice::new("another") };
        devices.push(one.login("ann", PASSWORD, &device).await.unwrap());
    }
    // These three devices form the group (panel) above the tenth device in the overlay tree. Two of them connect
    // through the other node.
    let panel = [0, 3, 6].map(|number| &devices[number]);
    let mut streams = vec![devices[0].open_stream(&one, &pool).await.unwrap()];
    for device in &devices[1..] {
        streams.push(device.open_stream(&two, &pool).await.unwrap());
    }
    assert_eq!(panel.map(|device| streams[8].seat_of(device).path[..] == [2]), [true; 3]);
    streams[8].until_present(&devices.iter().collect::<Vec<_>>()).await;
    assert_eq!(panel.map(|device| streams[8].seat_of(device).path[..] == [2]), [true, false, false]);
    assert_eq!(streams[8].roster, streams[9].roster);
}
