//! Tests that bytes at hand are not fetched again, and that missing files hold up nothing else.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn files_of_any_message_to_the_pool_are_copied_and_not_fetched() {
    let hub = Hub::start().await;
    let (ann, mut bob) = open_pair(&hub).await;
    write_files(bob.folder(), &[("sent", "from bob")]);
    write_files(ann.folder(), &[("fetched", "from ann"), ("all/a", "from ann"), ("all/b", "from bob"), ("all/c", "3")]);
    bob.send_to(&ann, &["sent"]).await;
    bob.download(&ann.send_to(&bob, &["fetched"]).await, &bob.folder().join("first")).await.unwrap();
    bob.close().await;
    bob.reopen(&hub).await;
    let (id, to) = (ann.send_to(&bob, &["all"]).await, bob.folder().join("in"));
    assert_eq!(bob.download(&id, &to).await.unwrap().received_bytes, 1);
    assert_eq!(list_files(&to), ["all/a=from ann", "all/b=from bob", "all/c=3"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_changed_parts_of_a_file_are_fetched() {
    let hub = Hub::start().await;
    let (mut ann, bob) = open_pair(&hub).await;
    let (mut bytes, mut id) = (Vec::new(), String::new());
    type Edit = fn(&mut Vec<u8>);
    let edits: [(Edit, u64); 5] = [
        (|it| *it = pseudo_random_bytes(1, 5_000_000), 5_000_000),
        (|it| it.extend([7; 1_000]), 40_000),
        (|it| it[2_000_000..2_100_000].fill(0), 500_000),
        (|it| it.truncate(3_000_001), 20_000),
        (|it| it.extend(pseudo_random_bytes(2, 2_500_000)), 2_800_000),
    ];
    for (edit, bytes_max) in edits {
        edit(&mut bytes);
        fs::write(ann.folder().join("log"), &bytes).unwrap();
        id = ann.send_to(&bob, &["log"]).await;
        let to = bob.folder().join(&id);
        let received = bob.download(&id, &to).await.unwrap().received_bytes;
        assert!(received <= bytes_max, "{received} of {}", bytes.len());
        assert!(fs::read(to.join("log")).unwrap() == bytes);
    }
    ann.close().await;
    let cleo = TestDevice::open(&hub, "cleo").await;
    cleo.wait_for_offer(&id).await;
    assert_eq!(cleo.download(&id, &cleo.folder().join("in")).await.unwrap().received_bytes, bytes.len() as u64);
}

/// Otherwise the requests would tell the sender what the user has written.
#[tokio::test(flavor = "multi_thread")]
async fn an_edited_download_is_not_compared_with_a_new_version() {
    let hub = Hub::start().await;
    let (ann, bob) = open_pair(&hub).await;
    let (mut bytes, to) = (pseudo_random_bytes(1, 1 << 20), bob.folder().join("in"));
    fs::write(ann.folder().join("log"), &bytes).unwrap();
    bob.download(&ann.send_to(&bob, &["log"]).await, &to).await.unwrap();
    fs::write(to.join("log"), [b"mine", &bytes[4..]].concat()).unwrap();
    bytes.push(1);
    fs::write(ann.folder().join("log"), &bytes).unwrap();
    assert_eq!(bob.download(&ann.send_to(&bob, &["log"]).await, &to).await.unwrap().received_bytes, (1 << 20) + 1);
    assert!(fs::read(to.join("log (1)")).unwrap() == bytes);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_file_is_named_and_the_rest_of_its_folder_arrives() {
    let hub = Hub::start().await;
    let (ann, bob) = open_pair(&hub).await;
    write_files(ann.folder(), &[("trip/a", "1"), ("trip/b", "2"), ("trip/c", "3")]);
    let (id, to) = (ann.send_to(&bob, &["trip"]).await, bob.folder().join("in"));
    fs::rename(ann.folder().join("trip/b"), ann.folder().join("b")).unwrap();
    let mut lines = bob.start_download(&id, &to, 0).await;
    wait_until(async || to.join("trip/a").exists() && to.join("trip/c").exists()).await;
    let mut line = String::new();
    while !line.contains("trip/b") {
        line = format!("{:?}", tokio::time::timeout(DEADLINE, lines.recv()).await.unwrap().unwrap());
    }
    wait_until(async || bob.offers().await[0].seeders == 0).await;
    let cleo = TestDevice::open(&hub, "cleo").await;
    cleo.wait_for_links(2).await;
    wait_until(async || cleo.offers().await.iter().any(|it| it.seeders == 0)).await;

    fs::rename(ann.folder().join("b"), ann.folder().join("trip/b")).unwrap();
    wait_for_final_reply(&mut lines).await.unwrap();
    wait_until(async || cleo.offers().await[0].seeders == 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sender_gets_back_the_file_that_it_has_just_deleted() {
    let hub = Hub::start().await;
    let (ann, bob) = open_pair(&hub).await;
    write_files(ann.folder(), &[("photo", "sea")]);
    let id = ann.send_to(&bob, &["photo"]).await;
    bob.download(&id, &bob.folder().join("in")).await.unwrap();
    fs::remove_file(ann.folder().join("photo")).unwrap();
    ann.download(&id, &ann.folder().join("back")).await.unwrap();
    assert_eq!(list_files(&ann.folder().join("back")), ["photo=sea"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grown_folder_is_one_offer() {
    let hub = Hub::start().await;
    let (ann, bob) = open_pair(&hub).await;
    for name in ["trip/a", "trip/b"] {
        write_files(ann.folder(), &[(name, name)]);
        ann.send_to(&bob, &["trip"]).await;
    }
    wait_until(async || bob.offers().await.len() == 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn devices_that_have_each_lost_a_file_supply_the_folder_together() {
    for restarts in [false, true] {
        let hub = Hub::start().await;
        let (ann, mut bob) = open_pair(&hub).await;
        write_files(ann.folder(), &[("trip/a", "1"), ("trip/b", "2")]);
        let id = ann.send_to(&bob, &["trip"]).await;
        bob.download(&id, &bob.folder().join("in")).await.unwrap();
        write_files(bob.folder(), &[("in/trip/a", "mine")]);
        fs::remove_file(ann.folder().join("trip/b")).unwrap();
        if restarts {
            bob.close().await;
            bob.reopen(&hub).await;
        }
        let cleo = TestDevice::open(&hub, "cleo").await;
        cleo.wait_for_offer(&id).await;
        cleo.download(&id, &cleo.folder().join("in")).await.unwrap();
        assert_eq!(list_files(&cleo.folder().join("in")), ["trip/a=1", "trip/b=2"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn mirror_finds_and_repairs_rot_that_nobody_has_asked_for() {
    let hub = Hub::start().await;
    let (ann, mut bob) = open_pair(&hub).await;
    bob.send_request(Request::Mirror { disk_bytes: Some(1 << 20) }).await.unwrap();
    write_files(ann.folder(), &[("photo", "tide")]);
    let copy =
        bob.home.root().join(format!("mirror/{}", hub::POOL)).join(ann.send_to(&bob, &["photo"]).await).join("photo");
    wait_until(async || bob.run(&["downloads"]).await.1.contains("finished")).await;
    bob.close().await;
    fs::write(&copy, "tidy").unwrap();
    fs::write(bob.home.root().join(format!("{}.checked", hub::POOL)), r#"{"began_ms":1}"#).unwrap();
    bob.reopen(&hub).await;
    wait_until(async || fs::read(&copy).is_ok_and(|bytes| bytes == b"tide")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn holders_are_counted_and_deleting_the_last_copy_says_so() {
    let hub = Hub::start().await;
    let (mut ann, bob) = open_pair(&hub).await;
    write_files(ann.folder(), &[("photo", "sea")]);
    let id = ann.send_to(&bob, &["photo"]).await;
    bob.download(&id, &bob.folder().join("in")).await.unwrap();
    wait_until(async || bob.run(&["offers"]).await.1.contains("2 devices have it")).await;
    let warns = async || bob.expect(&["downloads", "delete", &id], 2, &[]).await.contains("No other reachable");
    assert!(!warns().await);
    ann.close().await;
    wait_until(warns).await;
}
