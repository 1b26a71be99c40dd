//! Tests of stopping, resuming and discarding downloads.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn multi_item_download_resumes_in_its_folder_with_its_original_flags() {
    let hub = Hub::start().await;
    let (ann, mut bob) = (TestDevice::open(&hub, "ann").await, TestDevice::open(&hub, "bob").await);
    let folder = tempfile::tempdir().unwrap();
    let (film, notes, to) = (folder.path().join("film"), folder.path().join(".notes"), folder.path().join("to"));
    fs::write(&film, pseudo_random_bytes(4, 200 << 20)).unwrap();
    fs::write(&notes, "notes").unwrap();
    let paths = vec![film.clone(), notes];
    let Ok(Reply::Offered(offer)) = ann.send_request(Request::Send { paths, portable: false }).await else {
        panic!("no offer")
    };
    bob.wait_for_offer(&offer.id).await;
    start_and_stop_download(&bob, &offer, &to).await;
    bob.close().await;
    bob.reopen(&hub).await;
    bob.wait_for_offer(&offer.id).await;
    assert_eq!(bob.contents(&offer.id).await.begun, Some(BegunView { to: to.clone(), allow: Allowed::default() }));
    let refused = bob.download_with(&offer.id, &to, ALLOW_ALL_FILES).await.unwrap_err();
    assert!(refused.message.contains("begun without --hidden"), "{refused}");
    bob.download(&offer.id, &to).await.unwrap();
    let names: Vec<PathBuf> = read_folder_tree(&to).into_iter().map(|(path, ..)| path).collect();
    assert_eq!(names, ["2 items", "2 items/%2Enotes", "2 items/film"].map(PathBuf::from));
    assert_eq!(bob.contents(&offer.id).await.begun, None);
}

/// Starts a download and stops it midway. On a busy machine it may finish first; it is then deleted and retried.
async fn start_and_stop_download(bob: &TestDevice, offer: &OfferView, to: &Path) {
    while !stopped_in_time(bob, offer, to).await {
        for folder in [to.join("elsewhere"), to.to_owned()] {
            if folder.exists() {
                fs::remove_dir_all(folder).unwrap();
            }
        }
    }
}

async fn stopped_in_time(bob: &TestDevice, offer: &OfferView, to: &Path) -> bool {
    let mut lines =
        bob.daemon().ask(Request::Get { offer: offer.id.clone(), to: to.to_owned(), allow: Allowed::default() }).await;
    loop {
        match lines.recv().await.unwrap() {
            ReplyBody::Event(Event::Progress(progress)) if progress.done_bytes > 10 << 20 => break,
            ReplyBody::Event(_) => {}
            ReplyBody::Ok(_) => return false,
            other @ ReplyBody::Error(_) => panic!("{other:?}"),
        }
    }
    let elsewhere = bob.download(&offer.id, &to.join("elsewhere")).await;
    let cancelled = bob.send_request(Request::Cancel { offer: offer.id.clone(), discard: false }).await;
    let Err(end) = wait_for_final_reply(&mut lines).await else { return false };
    assert_eq!(end.code, ErrorCode::Cancelled);
    let elsewhere = elsewhere.unwrap_err();
    assert!(elsewhere.message.contains("is being downloaded into"), "{elsewhere}");
    cancelled.unwrap();
    true
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_download_can_begin_in_another_folder() {
    let hub = Hub::start().await;
    let (ann, bob) = (TestDevice::open(&hub, "ann").await, TestDevice::open(&hub, "bob").await);
    let folder = tempfile::tempdir().unwrap();
    let (file, first, second) = (folder.path().join("file"), folder.path().join("first"), folder.path().join("second"));
    fs::write(&file, pseudo_random_bytes(7, 200 << 20)).unwrap();
    let offer = ann.offer(&file).await;
    bob.wait_for_offer(&offer.id).await;
    start_and_stop_download(&bob, &offer, &first).await;
    bob.download(&offer.id, &second).await.unwrap();
    assert_eq!(fs::read(second.join("file")).unwrap(), pseudo_random_bytes(7, 200 << 20));
    assert_eq!(count_dir_entries(&first), 1, "what had arrived there is kept");
}

#[tokio::test(flavor = "multi_thread")]
async fn withdrawn_or_discarded_downloads_leave_no_partial_files() {
    let hub = Hub::start().await;
    let (ann, mut bob) = (TestDevice::open(&hub, "ann").await, TestDevice::open(&hub, "bob").await);
    let folder = tempfile::tempdir().unwrap();
    let [one, two, three, four] = ["one", "two", "three", "four"].map(|name| folder.path().join(name));
    let mut offers = Vec::new();
    for (seed, file) in [&one, &two, &three, &four].into_iter().enumerate() {
        fs::write(file, pseudo_random_bytes(seed as u8, 100 << 20)).unwrap();
        let offer = ann.offer(file).await;
        bob.wait_for_offer(&offer.id).await;
        offers.push(offer);
    }
    let to = |name: &str| folder.path().join("to").join(name);

    // The sender withdraws the offer of a partly finished download.
    start_and_stop_download(&bob, &offers[0], &to("one")).await;
    assert_eq!(count_dir_entries(&to("one")), 1);
    ann.send_request(Request::Withdraw { offer: offers[0].id.clone() }).await.unwrap();
    wait_until(async || count_dir_entries(&to("one")) == 0).await;

    // The receiver discards a download, both immediately and after a restart.
    start_and_stop_download(&bob, &offers[1], &to("two")).await;
    bob.send_request(Request::Cancel { offer: offers[1].id.clone(), discard: true }).await.unwrap();
    assert_eq!(count_dir_entries(&to("two")), 0);
    start_and_stop_download(&bob, &offers[2], &to("three")).await;
    start_and_stop_download(&bob, &offers[3], &to("four")).await;
    bob.close().await;
    bob.reopen(&hub).await;
    assert_eq!(count_dir_entries(&to("three")), 1);
    bob.send_request(Request::Cancel { offer: offers[2].id.clone(), discard: true }).await.unwrap();
    assert_eq!(count_dir_entries(&to("three")), 0);
    let again = bob.send_request(Request::Cancel { offer: offers[2].id.clone(), discard: true }).await.unwrap_err();
    assert_eq!(again.code, ErrorCode::NotFound);

    // The offer is withdrawn while the receiver is offline.
    bob.close().await;
    ann.send_request(Request::Withdraw { offer: offers[3].id.clone() }).await.unwrap();
    bob.reopen(&hub).await;
    wait_until(async || count_dir_entries(&to("four")) == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_download_resumes_where_it_was_stopped() {
    let hub = Hub::start().await;
    let (ann, mut bob) = (TestDevice::open(&hub, "ann").await, TestDevice::open(&hub, "bob").await);
    let folder = tempfile::tempdir().unwrap();
    let (file, to) = (folder.path().join("file"), folder.path().join("to"));
    let bytes = 200 << 20;
    fs::write(&file, pseudo_random_bytes(6, bytes)).unwrap();
    let offer = ann.offer(&file).await;
    bob.wait_for_offer(&offer.id).await;
    let mut lines =
        bob.daemon().ask(Request::Get { offer: offer.id.clone(), to: to.clone(), allow: Allowed::default() }).await;
    loop {
        match lines.recv().await.unwrap() {
            ReplyBody::Event(Event::Progress(progress)) if progress.done_bytes > 100 << 20 => break,
            ReplyBody::Event(_) => {}
            ReplyBody::Ok(_) => break, // The download finished before it could be stopped.
            other @ ReplyBody::Error(_) => panic!("{other:?}"),
        }
    }
    bob.close().await;
    bob.reopen(&hub).await;
    bob.wait_for_offer(&offer.id).await;
    let download = bob.download(&offer.id, &to).await.unwrap();
    assert!(download.received_bytes < 150 << 20, "{} bytes were downloaded again", download.received_bytes);
    assert_eq!(fs::read(to.join("file")).unwrap(), pseudo_random_bytes(6, bytes));
    assert_eq!(read_folder_tree(&to).len(), 1, "no .part file stays");
}

#[tokio::test(flavor = "multi_thread")]
async fn restart_resumes_running_downloads_but_not_stopped_ones() {
    let hub = Hub::start().await;
    let (mut ann, mut bob) = (TestDevice::open(&hub, "ann").await, TestDevice::open(&hub, "bob").await);
    let folder = tempfile::tempdir().unwrap();
    let (wanted, stopped, to) = (folder.path().join("wanted"), folder.path().join("stopped"), folder.path().join("to"));
    fs::write(&wanted, pseudo_random_bytes(7, 2_000_000)).unwrap();
    fs::write(&stopped, pseudo_random_bytes(8, 2_000_000)).unwrap();
    let (wanted, stopped) = (ann.offer(&wanted).await, ann.offer(&stopped).await);
    bob.wait_for_offer(&wanted.id).await;
    bob.wait_for_offer(&stopped.id).await;
    // Take the only seeder offline.
    ann.close().await;
    bob.wait_for_links(0).await;
    for offer in [&wanted, &stopped] {
        let mut lines =
            bob.daemon().ask(Request::Get { offer: offer.id.clone(), to: to.clone(), allow: Allowed::default() }).await;
        assert!(matches!(lines.recv().await, Some(ReplyBody::Event(Event::Progress(_)))));
    }
    bob.send_request(Request::Cancel { offer: stopped.id.clone(), discard: false }).await.unwrap();
    bob.close().await;
    bob.reopen(&hub).await;
    wait_until(async || bob.status().await.downloads == [wanted.id.clone()]).await;
    ann.reopen(&hub).await;
    wait_until(async || fs::read(to.join("wanted")).is_ok_and(|bytes| bytes == pseudo_random_bytes(7, 2_000_000)))
        .await;
    wait_until(async || bob.status().await.downloads.is_empty()).await;
    assert!(!to.join("stopped").exists());
    // The stopped download can still be resumed on request.
    bob.download(&stopped.id, &to).await.unwrap();
    assert_eq!(read_folder_tree(&to).len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn get_that_waits_for_its_first_seeder_outlasts_a_restart() {
    let hub = Hub::start().await;
    let (mut ann, mut bob) = open_pair(&hub).await;
    write_files(ann.folder(), &[("letter", "hello")]);
    let id = ann.send_to(&bob, &["letter"]).await;
    ann.close().await;
    bob.wait_for_links(0).await;
    bob.run_in_terminal(&format!("\"$ROCKPOOL\" --home home get {id} --to in"))
        .wait_for_text(&["Waiting for the list"])
        .await;
    assert!(bob.status().await.downloads.is_empty());
    let _get = bob.run_in_terminal(&format!("\"$ROCKPOOL\" --home home get {id} --to in --yes"));
    wait_until(async || bob.run(&["downloads"]).await.1.contains("letter")).await;
    bob.close().await;
    bob.reopen(&hub).await;
    ann.reopen(&hub).await;
    wait_until(async || fs::read(bob.folder().join("in/letter")).is_ok_and(|bytes| bytes == b"hello")).await;
}
