//! Tests of offers whose files are touched, missing or changed.

use super::*;

const VIDEO_BYTES: usize = 4 << 20;

/// Offers a folder with a large file that sorts after a small one, and slows the receiver down.
async fn offer_project(ann: &TestDevice, bob: &TestDevice) -> String {
    write_files(ann.folder(), &[("proj/notes.txt", "one")]);
    fs::write(ann.folder().join("proj/video"), pseudo_random_bytes(1, VIDEO_BYTES)).unwrap();
    bob.expect(&["limit", "--down", "100kB"], 0, &[]).await;
    ann.send_to(bob, &["proj", "--follow"]).await
}

async fn set_download_limit(device: &TestDevice, bytes_per_second: u64) {
    device.send_request(Request::LimitRates { upload: None, download: Some(bytes_per_second) }).await.unwrap();
}

fn assert_project(to: &Path, notes: &str) {
    assert_eq!(count_dir_entries(&to.join("proj")), 2, "{:?}", list_files(to));
    assert_eq!(fs::read_to_string(to.join("proj/notes.txt")).unwrap(), notes);
    assert!(fs::read(to.join("proj/video")).unwrap() == pseudo_random_bytes(1, VIDEO_BYTES));
}

#[tokio::test(flavor = "multi_thread")]
async fn running_download_follows_a_new_version_and_keeps_its_verified_bytes() {
    let hub = Hub::start().await;
    let (ann, bob) = open_pair(&hub).await;
    let (old, to) = (offer_project(&ann, &bob).await, bob.folder().join("in"));
    let mut lines = bob.start_download(&old, &to, 200_000).await;
    write_files(ann.folder(), &[("proj/notes.txt", "one, two")]);
    wait_until(async || bob.offers().await.iter().all(|offer| offer.id != old)).await;
    set_download_limit(&bob, 0).await;

    let Ok(Reply::Downloaded(download)) = wait_for_final_reply(&mut lines).await else { panic!("it failed") };
    assert!(download.offer != old && download.received_bytes < VIDEO_BYTES as u64 - 190_000, "{download:?}");
    assert_project(&to, "one, two");
    ann.expect(&["status"], 0, &["notes.txt changed", &download.offer[..12]]).await;
    bob.expect(&["get", &old], 3, &["the new version is", &download.offer[..12]]).await;
    bob.expect(&["history"], 0, &["replaced by"]).await;
    assert!(!bob.expect(&["downloads"], 0, &["finished"]).await.contains(&old[..12]));
    bob.expect(&["downloads", "delete", &download.offer, "--yes"], 0, &["2 complete files"]).await;
    assert_eq!(count_dir_entries(&to), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_download_keeps_its_bytes_over_restarts_and_two_versions() {
    let hub = Hub::start().await;
    let (mut ann, mut bob) = open_pair(&hub).await;
    let (old, to) = (offer_project(&ann, &bob).await, bob.folder().join("in"));
    drop(bob.start_download(&old, &to, 200_000).await);
    bob.expect(&["cancel", &old], 0, &[]).await;
    bob.close().await;
    ann.close().await;
    write_files(ann.folder(), &[("proj/notes.txt", "two")]);
    ann.reopen(&hub).await;
    wait_until(async || ann.uploads().await[0].paused.as_ref().is_some_and(|it| it.contains("another device"))).await;
    bob.reopen(&hub).await;
    wait_until(async || ann.offers().await.iter().all(|offer| offer.id != old)).await;
    write_files(ann.folder(), &[("proj/notes.txt", "three")]);
    ann.send_to(&bob, &["proj"]).await;
    wait_until(async || bob.offers().await.len() == 1).await;
    assert!(bob.status().await.downloads.is_empty());

    set_download_limit(&bob, 0).await;
    let download = bob.download(&old, &to).await.unwrap();
    assert!(download.received_bytes < VIDEO_BYTES as u64 - 190_000, "{download:?}");
    assert_project(&to, "three");
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_folder_pauses_an_offer_and_a_copy_with_other_inodes_and_times_resumes_it() {
    let hub = Hub::start().await;
    let (mut ann, bob) = open_pair(&hub).await;
    let (id, to) = (offer_project(&ann, &bob).await, bob.folder().join("in"));
    let mut lines = bob.start_download(&id, &to, 1).await;
    ann.close().await;
    fs::rename(ann.folder().join("proj"), ann.folder().join("away")).unwrap();
    ann.reopen(&hub).await;
    wait_until(async || ann.uploads().await[0].paused.is_some()).await;
    ann.expect(&["status"], 0, &["paused", "notes.txt is missing"]).await;
    wait_until(async || bob.run(&["downloads"]).await.1.contains("no device can supply the rest")).await;

    write_files(ann.folder(), &[("copy/notes.txt", "one")]);
    fs::write(ann.folder().join("copy/video"), pseudo_random_bytes(1, VIDEO_BYTES)).unwrap();
    fs::rename(ann.folder().join("copy"), ann.folder().join("proj")).unwrap();
    set_download_limit(&bob, 0).await;
    assert!(matches!(wait_for_final_reply(&mut lines).await, Ok(Reply::Downloaded(it)) if it.offer == id));
    assert_project(&to, "one");
    wait_until(async || ann.uploads().await[0].paused.is_none()).await;
    assert_eq!(Vec::from_iter(ann.offers().await.into_iter().map(|offer| offer.id)), [id]);
}

#[tokio::test(flavor = "multi_thread")]
async fn edit_that_keeps_size_and_time_is_found_when_the_file_is_read() {
    let hub = Hub::start().await;
    let (ann, bob) = open_pair(&hub).await;
    let file = ann.folder().join("a");
    fs::write(&file, pseudo_random_bytes(1, 1 << 20)).unwrap();
    let (id, modified) = (ann.send_to(&bob, &["a", "--follow"]).await, file.metadata().unwrap().modified().unwrap());
    fs::write(&file, pseudo_random_bytes(2, 1 << 20)).unwrap();
    fs::File::open(&file).unwrap().set_modified(modified).unwrap();
    let download = bob.download(&id, &bob.folder().join("in")).await.unwrap();
    assert!(fs::read(bob.folder().join("in/a")).unwrap() == pseudo_random_bytes(2, 1 << 20));
    assert_eq!(ann.offer(&file).await.id, download.offer);
}

#[tokio::test(flavor = "multi_thread")]
async fn finished_download_is_seeded_after_its_file_got_another_inode() {
    let hub = Hub::start().await;
    let (mut ann, mut bob) = open_pair(&hub).await;
    fs::write(ann.folder().join("a"), pseudo_random_bytes(1, 100_000)).unwrap();
    let (id, to) = (ann.send_to(&bob, &["a"]).await, bob.folder().join("in"));
    bob.download(&id, &to).await.unwrap();
    ann.close().await;
    bob.close().await;
    fs::copy(to.join("a"), to.join("b")).and_then(|_| fs::rename(to.join("b"), to.join("a"))).unwrap();
    bob.reopen(&hub).await;
    let cleo = TestDevice::open(&hub, "cleo").await;
    cleo.wait_for_offer(&id).await;
    assert_eq!(cleo.download(&id, &cleo.folder().join("in")).await.unwrap().received_bytes, 100_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn changed_file_is_shared_only_by_another_send_and_the_old_one_can_be_restored() {
    let hub = Hub::start().await;
    let (mut ann, bob) = open_pair(&hub).await;
    let to = bob.folder().join("in");
    write_files(ann.folder(), &[("docs/scan", "public"), ("docs/other", "same")]);
    fs::set_permissions(ann.folder().join("docs"), fs::Permissions::from_mode(0o555)).unwrap();
    let old = ann.send_to(&bob, &["docs"]).await;
    bob.download(&old, &to).await.unwrap();
    assert_eq!(mode(&to.join("docs")) & 0o700, 0o700);
    fs::set_permissions(to.join("docs/scan"), fs::Permissions::from_mode(0o600)).unwrap();

    ann.close().await;
    write_files(ann.folder(), &[("docs/scan", "private")]);
    ann.reopen(&hub).await;
    wait_until(async || ann.uploads().await[0].paused.is_some()).await;
    ann.expect(&["status"], 0, &["scan changed", "not shared"]).await;
    assert_eq!(Vec::from_iter(ann.offers().await.into_iter().map(|offer| offer.id)), [old]);

    fs::set_permissions(ann.folder().join("docs"), fs::Permissions::from_mode(0o755)).unwrap();
    fs::remove_file(ann.folder().join("docs/other")).unwrap();
    let new = ann.send_to(&bob, &["docs"]).await;
    bob.expect(&["get", &new, "--to", "in", "--replace"], 0, &["there before", "2 earlier files", "trash restore 1"])
        .await;
    assert_eq!((list_files(&to), mode(&to.join("docs/scan"))), (vec!["docs/scan=private".to_owned()], 0o600));
    bob.expect(&["trash", "show", "1"], 0, &["docs/other", "docs/scan"]).await;
    bob.expect(&["trash", "restore", "1"], 0, &[]).await;
    assert_eq!(list_files(&to), ["docs/other=same", "docs/scan=private", "docs/scan (1)=public"]);
    bob.expect(&["trash"], 0, &["empty"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn retracting_a_followed_offer_ends_its_versions() {
    let hub = Hub::start().await;
    let (mut ann, bob) = open_pair(&hub).await;
    write_files(ann.folder(), &[("notes", "one")]);
    ann.send_to(&bob, &["notes", "--follow"]).await;
    let first = ann.offers().await.remove(0);
    ann.close().await;
    write_files(ann.folder(), &[("notes", "one, two")]);
    ann.reopen(&hub).await;
    wait_until(async || bob.offers().await.iter().all(|offer| offer.id != first.id)).await;
    ann.send_request(Request::Retract { message: first.marks.message }).await.unwrap();
    wait_until(async || bob.offers().await.is_empty()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mirror_returns_an_overwritten_file_and_keeps_nothing_that_is_retracted() {
    let hub = Hub::start().await;
    let (mut ann, mut bob) = open_pair(&hub).await;
    bob.send_request(Request::Mirror { disk_bytes: Some(1 << 20) }).await.unwrap();
    write_files(ann.folder(), &[("notes", "one")]);
    let offer = ann.offer(&ann.folder().join("notes")).await;
    wait_until(async || matches!(bob.send_request(Request::Mirror { disk_bytes: None }).await, Ok(Reply::Mirror(it)) if it.offers == 1)).await;
    ann.close().await;
    bob.wait_for_links(0).await;
    bob.expect(&["get", &offer.id, "--only", "notes", "--to", "in", "-y"], 0, &[]).await;
    wait_until(async || matches!(bob.send_request(Request::Mirror { disk_bytes: None }).await, Ok(Reply::Mirror(it)) if it.offers == 1)).await;
    bob.close().await;
    bob.reopen(&hub).await;

    write_files(ann.folder(), &[("notes", "overwritten")]);
    ann.reopen(&hub).await;
    wait_until(async || ann.uploads().await[0].paused.is_some()).await;
    ann.download(&offer.id, &ann.folder().join("back")).await.unwrap();
    assert_eq!(list_files(&ann.folder().join("back")), ["notes=one"]);

    ann.send_request(Request::Withdraw { offer: offer.id }).await.unwrap();
    wait_until(async || bob.run(&["trash"]).await.1.contains("notes")).await;
    bob.close().await;
    ann.send_request(Request::Retract { message: offer.marks.message }).await.unwrap();
    bob.reopen(&hub).await;
    wait_until(async || bob.run(&["trash"]).await.1.contains("is empty")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_a_download_finds_its_files_under_their_numbered_names() {
    let hub = Hub::start().await;
    let (ann, bob) = open_pair(&hub).await;
    write_files(ann.folder(), &[("docs/a", "one"), ("docs/b", "two")]);
    write_files(bob.folder(), &[("in/docs/a", "mine"), ("in/docs/b", "mine")]);
    let id = ann.send_to(&bob, &["docs"]).await;
    bob.expect(&["get", &id, "--to", "in"], 0, &[]).await;
    fs::remove_file(bob.folder().join("in/docs/a")).unwrap();
    write_files(bob.folder(), &[("in/docs/b", "two")]);
    bob.expect(&["downloads", "delete", &id, "--yes"], 0, &[]).await;
    assert_eq!(list_files(&bob.folder().join("in")), ["docs/b=two"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn replacing_a_download_finds_its_files_under_their_numbered_names() {
    let hub = Hub::start().await;
    let (ann, bob) = open_pair(&hub).await;
    write_files(ann.folder(), &[("docs/a", "one"), ("docs/b", "two"), ("docs/c", "three")]);
    write_files(bob.folder(), &[("in/docs/a", "mine"), ("in/docs/b", "mine")]);
    let old = ann.send_to(&bob, &["docs"]).await;
    bob.expect(&["get", &old, "--to", "in"], 0, &[]).await;
    fs::remove_file(bob.folder().join("in/docs/a")).unwrap();
    write_files(bob.folder(), &[("in/docs/b", "two")]);
    for name in ["docs/a", "docs/b"] {
        fs::remove_file(ann.folder().join(name)).unwrap();
    }
    let new = ann.send_to(&bob, &["docs"]).await;
    bob.expect(&["get", &new, "--to", "in", "--replace"], 0, &[]).await;
    assert_eq!(list_files(&bob.folder().join("in")), ["docs/b=two", "docs/c=three"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn moved_and_copied_files_stay_the_users_through_another_get() {
    for is_new_version in [true, false] {
        let hub = Hub::start().await;
        let (ann, bob) = open_pair(&hub).await;
        write_files(ann.folder(), &[("docs/a", "one"), ("docs/b", "two"), ("docs/c", "three")]);
        write_files(bob.folder(), &[("in/docs/a", "mine"), ("in/docs/b", "mine")]);
        let mut id = ann.send_to(&bob, &["docs"]).await;
        bob.expect(&["get", &id, "--to", "in"], 0, &[]).await;
        let docs = bob.folder().join("in/docs");
        fs::rename(docs.join("a (1)"), docs.join("a")).unwrap();
        fs::copy(docs.join("b (1)"), docs.join("b")).unwrap();
        if is_new_version {
            write_files(ann.folder(), &[("docs/c", "four")]);
            id = ann.send_to(&bob, &["docs"]).await;
        }
        bob.expect(&["get", &id, "--to", "in", "--replace"], 0, &[]).await;
        bob.expect(&["downloads", "delete", &id, "--yes"], 0, &[]).await;
        assert_eq!(list_files(&docs), ["a=one", "b=two"]);
        assert_eq!(bob.run(&["downloads", "--json"]).await.1.trim(), "[]");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_download_counts_as_a_copy_only_while_its_files_are_there() {
    let hub = Hub::start().await;
    let (ann, bob) = open_pair(&hub).await;
    write_files(ann.folder(), &[("letter", "hello")]);
    let id = ann.send_to(&bob, &["letter"]).await;
    bob.expect(&["get", &id, "--to", "in"], 0, &[]).await;
    wait_until(async || ann.offers().await[0].seeders == 2).await;
    for (from, to, copies) in [("in", "away", 1), ("away", "in", 2)] {
        fs::rename(bob.folder().join(from), bob.folder().join(to)).unwrap();
        wait_until(async || ann.offers().await[0].seeders == copies).await;
    }
}
