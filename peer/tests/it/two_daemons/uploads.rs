//! Tests of the sender's view of its receivers, of rate limits, and of automatic downloads.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn sender_sees_who_fetches_and_who_is_done_and_is_warned_of_cutting_off() {
    let hub = Hub::start().await;
    let (mut ann, bob) = open_pair(&hub).await;
    fs::write(ann.folder().join("film"), pseudo_random_bytes(1, 8 << 20)).unwrap();
    let id = ann.send_to(&bob, &["film"]).await;
    ann.expect(&["uploads"], 0, &["no other device is known to have it"]).await;
    ann.expect(&["limit", "--up", "5"], 2, &["the lowest limit"]).await;
    ann.expect(&["limit", "--up", "256KiB"], 0, &[]).await;
    let mut lines = bob.start_download(&id, &bob.folder().join("in"), 0).await;
    wait_until(async || ann.uploads().await[0].receivers.iter().any(|it| it.sent_bytes > 0)).await;
    ann.expect(&["status"], 0, &["upload    film: bob", "is fetching"]).await;
    ann.expect(&["close"], 0, &["is fetching film, and is cut off"]).await;
    ann.daemon.take().unwrap().wait().await.unwrap();

    ann.reopen(&hub).await;
    ann.expect(&["limit"], 0, &["up    256.00 KiB/s"]).await;
    ann.expect(&["limit", "--up", "off"], 0, &["up    no limit"]).await;
    wait_for_final_reply(&mut lines).await.unwrap();
    wait_until(async || ann.run(&["uploads"]).await.1.contains("is done")).await;
    assert!(!ann.expect(&["withdraw", &id], 0, &[]).await.contains("cut off"));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_new_small_offers_of_accepted_devices_arrive_unasked_and_only_once() {
    let hub = Hub::start().await;
    let ((ann, mut bob), cleo) = (open_pair(&hub).await, TestDevice::open(&hub, "cleo").await);
    write_files(
        ann.folder(),
        &[("before", "0"), ("large", "too large"), ("doc", "1"), ("deleted", "d"), ("after", "a")],
    );
    write_files(cleo.folder(), &[("other", "o")]);
    ann.send_to(&bob, &["before"]).await;
    bob.expect(&["accept", "nobody", "--to", "in"], 3, &["nobody"]).await;
    bob.expect(&["accept", "ann", "--to", "in", "--max-size", "5"], 0, &["offers of up to 5 B"]).await;
    cleo.send_to(&bob, &["other"]).await;
    ann.send_to(&bob, &["large"]).await;
    ann.send_to(&bob, &["doc"]).await;
    let (deleted, to) = (ann.send_to(&bob, &["deleted"]).await, bob.folder().join("in"));
    let finished = async |bob: &TestDevice| bob.run(&["downloads"]).await.1.matches("finished").count();
    wait_until(async || finished(&bob).await == 2).await;
    bob.expect(&["status"], 0, &["larger than the limit"]).await;
    bob.expect(&["downloads", "delete", &deleted, "--yes"], 0, &[]).await;

    bob.close().await;
    write_files(ann.folder(), &[("doc", "22")]);
    let new = ann.send_to(&ann, &["doc"]).await;
    bob.reopen(&hub).await;
    wait_until(async || bob.run(&["downloads"]).await.1.contains(&format!("{new:.12}  finished"))).await;
    bob.expect(&["accept", "ann", "--undo"], 0, &["No offers are accepted"]).await;
    ann.send_to(&bob, &["after"]).await;
    assert_eq!(bob.expect(&["downloads"], 0, &[]).await.matches("begun").count(), 1);
    assert_eq!(list_files(&to), ["doc=22"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn terminal_asks_before_cutting_off_and_another_own_device_can_withdraw() {
    let hub = Hub::start().await;
    let (ann, bob) = open_pair(&hub).await;
    fs::write(ann.folder().join("film"), pseudo_random_bytes(1, 8 << 20)).unwrap();
    let id = ann.send_to(&bob, &["film"]).await;
    ann.expect(&["limit", "--up", "50kB"], 0, &[]).await;
    let mut lines = bob.start_download(&id, &bob.folder().join("in"), 0).await;
    wait_until(async || !ann.uploads().await[0].receivers.is_empty()).await;
    for command in ["close".to_owned(), format!("withdraw {id}")] {
        let pty = ann.run_in_terminal(&format!("\"$ROCKPOOL\" --home home {command}"));
        pty.wait_for_text(&["is fetching film", "[y/N]"]).await;
        pty.type_keys("\r").wait_for_text(&["ended with 130"]).await;
    }

    let folder = tempfile::tempdir().unwrap();
    let home = HomeFolder::open(Some(&folder.path().join("home"))).unwrap();
    hub.add_device("ann", &home);
    let daemon = Some(hub::start_daemon(&home, "ann", hub.address).await);
    let phone = TestDevice { _folder: folder, home, daemon, name: "ann" };
    phone.wait_for_offer(&id).await;
    bob.expect(&["withdraw", &id], 4, &["somebody else's"]).await;
    let mut events = bob.daemon().ask(Request::Subscribe).await;
    phone.expect(&["withdraw", &id], 0, &[]).await;
    assert_eq!(wait_for_final_reply(&mut lines).await.unwrap_err().code, ErrorCode::NotFound);
    let is_withdrawal = |line| matches!(line, ReplyBody::Event(Event::Withdrawn { offer, .. }) if offer == id);
    wait_until(async || std::iter::from_fn(|| events.try_recv().ok()).any(is_withdrawal)).await;
    wait_until(async || ann.uploads().await.is_empty()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn retracting_files_asks_a_person_but_not_a_script_on_their_terminal() {
    let hub = Hub::start().await;
    let (ann, bob) = open_pair(&hub).await;
    fs::write(ann.folder().join("film"), "frames").unwrap();
    ann.send_to(&bob, &["film"]).await;
    let retract = format!("\"$ROCKPOOL\" --home home retract {}", ann.offers().await[0].marks.message);
    let pty = ann.run_in_terminal(&retract);
    pty.wait_for_text(&["Retract it?"]).await;
    pty.type_keys("\r").wait_for_text(&["ended with 130"]).await;
    ann.run_in_terminal(&format!("sh -c '{retract}; exit $?'")).wait_for_text(&["Warning", "ended with 0"]).await;
    wait_until(async || bob.offers().await.is_empty()).await;
}
