//! Tests of automatic downloads where they meet versions, mirrors and each other.

use super::*;

async fn accepting_pair(hub: &Hub) -> (TestDevice, TestDevice) {
    let (ann, bob) = open_pair(hub).await;
    bob.expect(&["accept", "ann", "--to", "in"], 0, &[]).await;
    (ann, bob)
}

async fn send_text_file(device: &TestDevice, path: &str, text: &str) -> String {
    write_files(device.folder(), &[(path, text)]);
    device.offer(&device.folder().join(path.split('/').next().unwrap())).await.id
}

async fn wait_for_file(device: &TestDevice, path: &str, text: &str) {
    wait_until(async || fs::read_to_string(device.folder().join(path)).is_ok_and(|it| it == text)).await;
}

async fn wait_for_mirrored(device: &TestDevice, count: u64) {
    let ask = || device.send_request(Request::Mirror { disk_bytes: None });
    wait_until(async || matches!(ask().await, Ok(Reply::Mirror(it)) if it.offers == count)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn downloads_without_a_source_hold_up_no_others() {
    let hub = Hub::start().await;
    let ((mut ann, mut bob), cleo) = (accepting_pair(&hub).await, TestDevice::open(&hub, "cleo").await);
    bob.wait_for_links(2).await;
    bob.expect(&["accept", "cleo", "--to", "in"], 0, &[]).await;
    bob.close().await;
    for number in 0..20 {
        send_text_file(&ann, &format!("photo{number}"), "old").await;
    }
    wait_until(async || cleo.offers().await.len() == 20).await;
    ann.close().await;
    bob.reopen(&hub).await;
    wait_until(async || bob.offers().await.len() == 20).await;
    send_text_file(&cleo, "new", "1").await;
    wait_for_file(&bob, "in/new", "1").await;
    ann.reopen(&hub).await;
    wait_for_file(&bob, "in/photo19", "old").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn file_that_is_sent_again_arrives_again_and_is_replaced_by_its_next_version() {
    let hub = Hub::start().await;
    let (ann, mut bob) = accepting_pair(&hub).await;
    let offer = send_text_file(&ann, "doc", "1").await;
    wait_until(async || bob.run(&["downloads"]).await.1.contains("finished")).await;
    fs::remove_file(bob.folder().join("in/doc")).unwrap();
    ann.expect(&["withdraw", &offer], 0, &[]).await;
    send_text_file(&ann, "doc", "1").await;
    wait_for_file(&bob, "in/doc", "1").await;

    bob.close().await;
    ann.expect(&["withdraw", &offer], 0, &[]).await;
    send_text_file(&ann, "doc", "1").await;
    send_text_file(&ann, "doc", "22").await;
    bob.reopen(&hub).await;
    wait_for_file(&bob, "in/doc", "22").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn oldest_file_of_a_growing_folder_is_replaced() {
    let hub = Hub::start().await;
    let (ann, bob) = accepting_pair(&hub).await;
    for number in 0..18 {
        send_text_file(&ann, &format!("camera/{number}"), "old").await;
        wait_for_file(&bob, &format!("in/camera/{number}"), "old").await;
    }
    send_text_file(&ann, "camera/0", "edited").await;
    wait_for_file(&bob, "in/camera/0", "edited").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mirrored_file_reaches_the_inbox_and_is_mirrored_again_when_edited() {
    let hub = Hub::start().await;
    let (mut ann, mut bob) = accepting_pair(&hub).await;
    bob.send_request(Request::Mirror { disk_bytes: Some(1 << 20) }).await.unwrap();
    fs::remove_dir(bob.folder().join("in")).unwrap();
    send_text_file(&ann, "doc", "1").await;
    wait_for_mirrored(&bob, 1).await;
    ann.close().await;
    bob.close().await;
    fs::create_dir(bob.folder().join("in")).unwrap();
    bob.reopen(&hub).await;
    wait_for_file(&bob, "in/doc", "1").await;
    wait_until(async || bob.run(&["downloads"]).await.1.contains("finished")).await;

    bob.close().await;
    write_files(bob.folder(), &[("in/doc", "edited")]);
    ann.reopen(&hub).await;
    bob.reopen(&hub).await;
    wait_for_mirrored(&bob, 1).await;
    assert_eq!(list_files(&bob.folder().join("in")), ["doc=edited"]);
}

async fn wait_for_finished(device: &TestDevice, count: usize) {
    wait_until(async || device.run(&["downloads"]).await.1.matches("finished").count() == count).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_a_download_leaves_the_files_that_another_shares() {
    let hub = Hub::start().await;
    let (ann, bob) = accepting_pair(&hub).await;
    let first = send_text_file(&ann, "d/a", "1").await;
    wait_for_finished(&bob, 1).await;
    write_files(ann.folder(), &[("other/d/a", "1"), ("other/d/b", "2")]);
    ann.send_to(&bob, &["other/d"]).await;
    wait_for_finished(&bob, 2).await;
    bob.expect(&["downloads", "delete", &first, "--yes"], 0, &[]).await;
    assert_eq!(list_files(&bob.folder().join("in")), ["d/a=1", "d/b=2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn mirror_keeps_its_copy_whatever_becomes_of_the_users() {
    let hub = Hub::start().await;
    let (mut ann, mut bob) = open_pair(&hub).await;
    bob.send_request(Request::Mirror { disk_bytes: Some(1 << 20) }).await.unwrap();
    let offers = [send_text_file(&ann, "moved", "1").await, send_text_file(&ann, "deleted", "2").await];
    wait_for_mirrored(&bob, 2).await;
    ann.close().await;
    for offer in &offers {
        bob.expect(&["get", offer, "--to", "got", "--yes"], 0, &[]).await;
    }
    bob.close().await;
    fs::remove_file(bob.folder().join("got/moved")).unwrap();
    bob.reopen(&hub).await;
    wait_for_mirrored(&bob, 1).await;
    bob.expect(&["downloads", "delete", &offers[1], "--yes"], 0, &[]).await;
    wait_for_mirrored(&bob, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn running_mirror_fetches_a_copy_when_the_users_is_edited() {
    let hub = Hub::start().await;
    let (ann, bob) = accepting_pair(&hub).await;
    send_text_file(&ann, "doc", "1").await;
    wait_for_finished(&bob, 1).await;
    bob.send_request(Request::Mirror { disk_bytes: Some(1 << 20) }).await.unwrap();
    write_files(bob.folder(), &[("in/doc", "edited")]);
    wait_for_mirrored(&bob, 1).await;
    assert_eq!(list_files(&bob.folder().join("in")), ["doc=edited"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn other_content_with_the_same_size_and_time_is_a_new_version() {
    let hub = Hub::start().await;
    let (ann, bob) = accepting_pair(&hub).await;
    let path = ann.folder().join("doc");
    for text in ["1", "2"] {
        fs::write(&path, text).unwrap();
        fs::File::options().write(true).open(&path).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        ann.offer(&path).await;
        wait_for_file(&bob, "in/doc", text).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn mirror_names_the_old_files_while_it_lacks_their_new_version() {
    let hub = Hub::start().await;
    let (ann, bob) = open_pair(&hub).await;
    bob.send_request(Request::Mirror { disk_bytes: Some(10_000) }).await.unwrap();
    let old = send_text_file(&ann, "notes", "short").await;
    wait_for_mirrored(&bob, 1).await;
    let new = send_text_file(&ann, "notes", &"long".repeat(10_000)).await;
    wait_until(async || bob.offers().await.iter().map(|it| &it.id).eq([&new])).await;
    bob.expect(&["get", &old], 3, &["still has the old files", &old]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mirror_alone_supplies_two_downloads_and_leaves_nothing_when_it_ends() {
    let hub = Hub::start().await;
    let (mut ann, bob) = open_pair(&hub).await;
    bob.send_request(Request::Mirror { disk_bytes: Some(1 << 20) }).await.unwrap();
    let offer = send_text_file(&ann, "notes", "text").await;
    wait_for_mirrored(&bob, 1).await;
    ann.close().await;
    for folder in ["one", "two"] {
        bob.expect(&["get", &offer, "--to", folder, "--yes"], 0, &[]).await;
        assert_eq!(list_files(&bob.folder().join(folder)), ["notes=text"]);
    }
    let Ok(Reply::Mirror(mirror)) = bob.send_request(Request::Mirror { disk_bytes: Some(0) }).await else { panic!() };
    wait_until(async || fs::read_dir(&mirror.folder).into_iter().flatten().count() == 0).await;
    wait_until(async || bob.run(&["trash"]).await.1.contains("is empty")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_version_replaces_an_accepted_file_that_was_also_fetched_elsewhere() {
    let hub = Hub::start().await;
    let (ann, mut bob) = accepting_pair(&hub).await;
    let old = send_text_file(&ann, "notes", "one").await;
    wait_until(async || bob.run(&["downloads"]).await.1.contains("finished")).await;
    bob.expect(&["get", &old, "--to", "copy", "--yes"], 0, &[]).await;
    bob.close().await;
    bob.reopen(&hub).await;
    send_text_file(&ann, "notes", "second").await;
    wait_for_file(&bob, "in/notes", "second").await;
    assert_eq!(list_files(&bob.folder().join("copy")), ["notes=one"]);
    bob.expect(&["downloads"], 0, &[&old[..12]]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn file_in_the_way_of_an_accepted_folder_causes_a_warning_and_a_later_retry() {
    let hub = Hub::start().await;
    let (ann, mut bob) = accepting_pair(&hub).await;
    send_text_file(&ann, "d/b", "1").await;
    wait_until(async || bob.run(&["downloads"]).await.1.contains("finished")).await;
    write_files(bob.folder(), &[("in/d/b", "mine")]);
    fs::remove_file(ann.folder().join("d/b")).unwrap();
    send_text_file(&ann, "d/b/c", "2").await;
    wait_until(async || bob.run(&["status"]).await.1.contains("a folder is needed")).await;
    bob.close().await;
    fs::remove_file(bob.folder().join("in/d/b")).unwrap();
    bob.reopen(&hub).await;
    wait_for_file(&bob, "in/d/b/c", "2").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn running_mirror_fetches_a_file_that_its_disk_has_lost() {
    let hub = Hub::start().await;
    let (ann, bob) = open_pair(&hub).await;
    bob.send_request(Request::Mirror { disk_bytes: Some(1 << 20) }).await.unwrap();
    let id = send_text_file(&ann, "photo", "sea").await;
    wait_for_mirrored(&bob, 1).await;
    let Ok(Reply::Mirror(mirror)) = bob.send_request(Request::Mirror { disk_bytes: None }).await else { panic!() };
    let copy = mirror.folder.join(id).join("photo");
    fs::remove_file(&copy).unwrap();
    wait_until(async || fs::read(&copy).is_ok_and(|it| it == b"sea")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mirror_serves_its_intact_files_and_replaces_a_damaged_one() {
    let hub = Hub::start().await;
    let (mut ann, bob) = open_pair(&hub).await;
    let Ok(Reply::Mirror(mirror)) = bob.send_request(Request::Mirror { disk_bytes: Some(1 << 20) }).await else {
        panic!()
    };
    write_files(ann.folder(), &[("d/a", "1"), ("d/b", "2")]);
    let id = ann.send_to(&bob, &["d"]).await;
    wait_for_mirrored(&bob, 1).await;
    ann.close().await;
    write_files(&mirror.folder.join(&id), &[("d/a", "x")]);
    let cleo = TestDevice::open(&hub, "cleo").await;
    cleo.wait_for_offer(&id).await;
    let _lines = cleo.start_download(&id, &cleo.folder().join("in"), 0).await;
    wait_for_file(&cleo, "in/d/b", "2").await;
    wait_for_mirrored(&bob, 0).await;
    let dan = TestDevice::open(&hub, "dan").await;
    dan.wait_for_links(2).await;
    dan.wait_for_offer(&id).await;
    cleo.expect(&["cancel", &id], 0, &[]).await;
    dan.expect(&["get", &id, "--only", "b", "--to", "in", "--yes"], 0, &[]).await;
    wait_until(async || bob.run(&["uploads", "--json"]).await.1.contains(r#""done""#)).await;
    ann.reopen(&hub).await;
    wait_for_mirrored(&bob, 1).await;
    assert_eq!(list_files(&mirror.folder.join(&id)), ["d/a=1", "d/b=2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn mirror_stores_and_counts_a_file_once_and_a_restored_copy_is_the_users_own() {
    let hub = Hub::start().await;
    let (ann, mut bob) = open_pair(&hub).await;
    let Ok(Reply::Mirror(mirror)) = bob.send_request(Request::Mirror { disk_bytes: Some(1 << 20) }).await else {
        panic!()
    };
    let (video, mut ids) = ("wave".repeat(150_000), Vec::new());
    for (count, path) in (1..).zip(["one/video", "two/video", "three/video"]) {
        ids.push(send_text_file(&ann, path, &video).await);
        wait_for_mirrored(&bob, count).await;
    }
    bob.download(&ids[2], &bob.folder().join("in")).await.unwrap();
    bob.close().await;
    let last = mirror.folder.join(&ids[2]).join("three/video");
    fs::write(&last, "damaged").unwrap();
    bob.reopen(&hub).await;
    wait_for_mirrored(&bob, 3).await;
    assert_eq!(std::os::unix::fs::MetadataExt::nlink(&last.metadata().unwrap()), 3);
    ann.expect(&["withdraw", &ids[0]], 0, &[]).await;
    wait_until(async || bob.run(&["trash", "restore", "1", "--to", "back"]).await.0 == 0).await;
    fs::write(bob.folder().join("back/one/video"), "cut").unwrap();
    assert!(fs::read_to_string(last).unwrap() == video);
}

#[tokio::test(flavor = "multi_thread")]
async fn mirror_fetches_an_offer_from_which_the_user_has_picked_before() {
    let hub = Hub::start().await;
    let (ann, bob) = open_pair(&hub).await;
    write_files(ann.folder(), &[("d/a", "1"), ("d/b", "2")]);
    let id = ann.send_to(&bob, &["d"]).await;
    bob.expect(&["get", &id, "--only", "a", "--to", "in", "--yes"], 0, &[]).await;
    bob.send_request(Request::Mirror { disk_bytes: Some(1 << 20) }).await.unwrap();
    wait_for_mirrored(&bob, 1).await;
    assert_eq!(list_files(&bob.folder().join("in")), ["d/a=1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn mirror_fetches_only_what_a_version_changes() {
    let hub = Hub::start().await;
    let (ann, bob) = open_pair(&hub).await;
    bob.send_request(Request::Mirror { disk_bytes: Some(1 << 24) }).await.unwrap();
    let log = "tide".repeat(250_000);
    write_files(ann.folder(), &[("d/video", &"wave".repeat(250_000))]);
    send_text_file(&ann, "d/log", &log).await;
    wait_for_mirrored(&bob, 1).await;
    let new = send_text_file(&ann, "d/log", &format!("{log}!")).await;
    wait_until(async || bob.run(&["downloads"]).await.1.contains(&format!("{new:.12}  finished"))).await;
    let upload = ann.uploads().await.into_iter().find(|it| it.offer == new).unwrap();
    assert!(upload.receivers[0].sent_bytes < 100_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn get_on_a_mirror_repairs_the_rot_that_it_meets() {
    let hub = Hub::start().await;
    let (ann, bob) = open_pair(&hub).await;
    let Ok(Reply::Mirror(mirror)) = bob.send_request(Request::Mirror { disk_bytes: Some(1 << 20) }).await else {
        panic!()
    };
    let id = send_text_file(&ann, "a", "whole").await;
    let copy = mirror.folder.join(&id).join("a");
    for (to, output) in [("-", "whole"), ("in", "1 file")] {
        wait_until(async || bob.send_request(Request::Held { offer: id.clone() }).await.is_ok()).await;
        let modified = copy.metadata().unwrap().modified().unwrap();
        fs::write(&copy, "whale").unwrap();
        fs::File::options().write(true).open(&copy).unwrap().set_modified(modified).unwrap();
        bob.expect(&["get", &id, "--to", to], 0, &[output]).await;
        wait_until(async || fs::read(&copy).is_ok_and(|it| it == b"whole")).await;
    }
}
