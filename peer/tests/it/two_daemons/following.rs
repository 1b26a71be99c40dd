//! Tests of where following ends, and of which files a new version replaces.

use super::*;

/// Writes files while the pool is closed, so that they are checked at once.
async fn change(device: &mut TestDevice, hub: &Hub, files: &[(&str, &str)]) {
    device.close().await;
    write_files(device.folder(), files);
    device.reopen(hub).await;
}

#[cfg(unix)]
#[tokio::test(flavor = "multi_thread")]
async fn following_pauses_at_a_new_link_or_ignore_rule() {
    let hub = Hub::start().await;
    let (mut ann, bob) = open_pair(&hub).await;
    write_files(ann.folder(), &[("up/docs/x", "public"), ("private/docs/x", "a secret"), ("code/env", "none")]);
    let sent = [ann.send_to(&bob, &["up/docs", "--follow"]).await, ann.send_to(&bob, &["code", "--follow"]).await];
    fs::remove_dir_all(ann.folder().join("up")).unwrap();
    std::os::unix::fs::symlink("private", ann.folder().join("up")).unwrap();
    change(&mut ann, &hub, &[("code/.rockpoolignore", "env"), ("code/env", "a secret")]).await;
    wait_until(async || ann.uploads().await.iter().all(|it| it.paused.is_some() || !sent.contains(&it.offer))).await;
    assert_eq!(Vec::from_iter(ann.offers().await.into_iter().map(|it| it.id)), sent);
}

#[tokio::test(flavor = "multi_thread")]
async fn following_outlasts_a_mistyped_send_and_is_withdrawn_by_the_first_id() {
    let hub = Hub::start().await;
    let (mut ann, bob) = open_pair(&hub).await;
    write_files(ann.folder(), &[("notes", "one")]);
    let first = ann.send_to(&bob, &["notes", "--follow"]).await;
    assert_ne!(ann.run(&["send", "--follow", "notes", "nosuch"]).await.0, 0);
    change(&mut ann, &hub, &[("notes", "one, two")]).await;
    wait_until(async || bob.offers().await.iter().all(|offer| offer.id != first)).await;

    ann.send_request(Request::Withdraw { offer: first }).await.unwrap();
    wait_until(async || bob.offers().await.is_empty()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn withdrawing_makes_no_version_of_another_file_with_the_same_name() {
    let hub = Hub::start().await;
    let (ann, bob) = open_pair(&hub).await;
    write_files(ann.folder(), &[("x/scan", "one"), ("y/scan", "another")]);
    let first = ann.send_to(&bob, &["x/scan"]).await;
    ann.send_to(&bob, &["y/scan"]).await;
    ann.send_request(Request::Withdraw { offer: first }).await.unwrap();
    assert!(!ann.expect(&["history"], 0, &["scan"]).await.contains("replaced by"));
}

#[tokio::test(flavor = "multi_thread")]
async fn version_replaces_every_outdated_offer_and_no_copy_of_the_user() {
    let hub = Hub::start().await;
    let (ann, bob) = open_pair(&hub).await;
    let to = bob.folder().join("in");
    bob.expect(&["accept", "ann", "--to", "in"], 0, &[]).await;
    let send = async |files: &[(&str, &str)], excluded: &str| {
        write_files(ann.folder(), files);
        let id = ann.send_to(&bob, &["d", "--exclude", excluded]).await;
        wait_until(async || {
            bob.run(&["downloads"]).await.1.lines().any(|it| it.contains(&id[..12]) && it.contains("finished"))
        })
        .await;
    };
    send(&[("d/x", "1"), ("d/z", "3")], "y").await;
    send(&[("d/y", "2")], "x").await;
    write_files(&to, &[("d/z", "edited"), ("d/z (1)", "3")]);
    send(&[("d/x", "11"), ("d/y", "22"), ("d/z", "33")], "none").await;
    assert_eq!(list_files(&to), ["d/x=11", "d/y=22", "d/z=edited", "d/z (1)=3", "d/z (2)=33"]);
    assert_eq!(ann.offers().await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn offer_is_served_although_an_equal_one_has_changed() {
    let hub = Hub::start().await;
    let (mut ann, bob) = open_pair(&hub).await;
    write_files(ann.folder(), &[("one/form", "blank"), ("two/form", "blank")]);
    let id = ann.send_to(&bob, &["one/form"]).await;
    ann.send_to(&bob, &["two/form", "--caption", "again"]).await;
    change(&mut ann, &hub, &[("two/form", "filled in")]).await;
    bob.download(&id, &bob.folder().join("in")).await.unwrap();
    assert_eq!(list_files(&bob.folder().join("in")), ["form=blank"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn following_a_copy_leaves_the_offer_of_the_original() {
    let hub = Hub::start().await;
    let (mut ann, bob) = open_pair(&hub).await;
    write_files(ann.folder(), &[("one/form", "blank"), ("two/form", "blank")]);
    let id = ann.send_to(&bob, &["one/form"]).await;
    ann.send_to(&bob, &["two/form", "--follow"]).await;
    change(&mut ann, &hub, &[("two/form", "filled in")]).await;
    wait_until(async || bob.offers().await.iter().any(|offer| offer.id != id)).await;
    bob.download(&id, &bob.folder().join("in")).await.unwrap();
    assert_eq!(list_files(&bob.folder().join("in")), ["form=blank"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn following_backs_up_new_files_until_the_ignore_rules_change() {
    let hub = Hub::start().await;
    let (mut ann, bob) = open_pair(&hub).await;
    let to = bob.folder().join("in/camera");
    bob.expect(&["accept", "ann", "--to", "in"], 0, &[]).await;
    write_files(ann.folder(), &[("camera/.rockpoolignore", "*.key"), ("camera/1", "one")]);
    ann.send_to(&bob, &["camera", "--follow"]).await;
    wait_until(async || bob.run(&["downloads"]).await.1.contains("finished")).await;
    fs::remove_file(ann.folder().join("camera/1")).unwrap();
    change(&mut ann, &hub, &[("camera/may/2", "two"), ("camera/a.key", "secret")]).await;
    wait_until(async || to.join("may/2").exists() && bob.offers().await.len() == 1).await;
    assert!(to.join("1").exists());

    fs::remove_file(ann.folder().join("camera/.rockpoolignore")).unwrap();
    change(&mut ann, &hub, &[]).await;
    wait_until(async || ann.uploads().await[0].paused.as_ref().is_some_and(|it| it.contains("ignore files"))).await;
    assert!(!ann.expect(&["offers", "camera/", "--files"], 0, &["may/2"]).await.contains("a.key"));
}

#[tokio::test(flavor = "multi_thread")]
async fn following_does_not_move_with_an_offer() {
    let hub = Hub::start().await;
    let (ann, bob) = open_pair(&hub).await;
    write_files(ann.folder(), &[("a/docs/x", "1")]);
    ann.send_to(&bob, &["a/docs", "--follow"]).await;
    fs::rename(ann.folder().join("a"), ann.folder().join("b")).unwrap();
    ann.expect(&["send", "b/docs"], 0, &["no longer followed"]).await;
    assert!(!ann.uploads().await[0].followed);
}

#[tokio::test(flavor = "multi_thread")]
async fn following_keeps_to_portable_names_and_to_exclusions_of_later_paths() {
    let hub = Hub::start().await;
    let (mut ann, bob) = open_pair(&hub).await;
    write_files(ann.folder(), &[("docs/x", "1")]);
    let later = ann.folder().join("docs/later");
    let id = ann.send_to(&bob, &["docs", "--follow", "--portable", "--exclude", later.to_str().unwrap()]).await;
    change(&mut ann, &hub, &[("docs/y", "2"), ("docs/later/key", "secret")]).await;
    wait_until(async || ann.offers().await.iter().all(|it| it.id != id)).await;
    assert_eq!(ann.offers().await[0].files, 2);
    wait_until(async || ann.uploads().await[0].followed).await;
    change(&mut ann, &hub, &[("docs/19:20", "3")]).await;
    wait_until(async || ann.uploads().await[0].paused.as_ref().is_some_and(|it| it.contains("19:20"))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_a_deleted_nor_a_busy_file_holds_up_a_followed_folder() {
    let hub = Hub::start().await;
    let (ann, bob) = open_pair(&hub).await;
    write_files(ann.folder(), &[("docs/log", "1"), ("docs/brief", "2")]);
    let (id, to) = (ann.send_to(&bob, &["docs", "--follow"]).await, bob.folder().join("in"));
    fs::remove_file(ann.folder().join("docs/brief")).unwrap();
    bob.download(&id, &to).await.unwrap();
    assert_eq!(list_files(&to), ["docs/log=1"]);

    write_files(ann.folder(), &[("docs/new", "3")]);
    let mut log = String::new();
    wait_until(async || {
        log.push('.');
        write_files(ann.folder(), &[("docs/log", &log)]);
        bob.offers().await.iter().any(|it| it.files == 2)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn following_covers_neither_an_export_nor_a_folder_in_place_of_a_file() {
    let hub = Hub::start().await;
    let (mut ann, bob) = open_pair(&hub).await;
    write_files(ann.folder(), &[("docs/x", "1"), ("single", "2")]);
    ann.send_to(&bob, &["docs", "--follow"]).await;
    ann.expect(&["export", "docs/all.txt"], 0, &["no longer followed"]).await;
    ann.send_to(&bob, &["single", "--follow"]).await;
    fs::remove_file(ann.folder().join("single")).unwrap();
    change(&mut ann, &hub, &[("single/key", "secret")]).await;
    wait_until(async || ann.uploads().await[1].paused.as_ref().is_some_and(|it| it.contains("now a folder"))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn file_that_returns_replaces_its_unedited_backup() {
    let hub = Hub::start().await;
    let (mut ann, bob) = open_pair(&hub).await;
    let to = bob.folder().join("in/camera");
    let has_arrived = async |name| to.join(name).exists() && bob.status().await.downloads.is_empty();
    bob.expect(&["accept", "ann", "--to", "in"], 0, &[]).await;
    write_files(ann.folder(), &[("camera/1", "old"), ("camera/2", "other")]);
    ann.send_to(&bob, &["camera", "--follow"]).await;
    wait_until(async || has_arrived("2").await).await;
    fs::remove_dir_all(ann.folder().join("camera")).unwrap();
    change(&mut ann, &hub, &[("camera/3", "three")]).await;
    wait_until(async || has_arrived("3").await).await;
    fs::write(to.join("2"), "edit").unwrap();
    change(&mut ann, &hub, &[("camera/1", "new"), ("camera/2", "again")]).await;
    wait_until(async || has_arrived("2 (1)").await && !to.join("1 (1)").exists()).await;
    assert_eq!(list_files(&to), ["1=new", "2=edit", "2 (1)=again", "3=three"]);
    wait_until(async || bob.run(&["trash", "show", "1"]).await.1.contains("camera/1")).await;
    wait_until(async || bob.run(&["status"]).await.1.contains("2 (1), since another file")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn following_never_stops_without_a_word() {
    let hub = Hub::start().await;
    let (mut ann, bob) = open_pair(&hub).await;
    write_files(ann.folder(), &[("one/docs/form", "blank"), ("two/docs/form", "blank")]);
    ann.send_to(&bob, &["one/docs"]).await;
    ann.send_to(&bob, &["two/docs", "--follow"]).await;
    change(&mut ann, &hub, &[("two/docs/.rockpoolignore", "x"), ("two/docs/19:20", "")]).await;
    wait_until(async || ann.run(&["status"]).await.1.contains("no new files go out")).await;
    ann.expect(&["send", "two/docs", "--follow", "--portable"], 2, &["not followed now"]).await;
}

/// Withdraws a followed offer, puts the home's earlier files back, and opens the pool alone with a secret in its place.
async fn roll_back_withdrawal(hub: &Hub, put_back: fn(&Path, &Path)) -> (TestDevice, TestDevice) {
    let (mut ann, mut bob) = open_pair(hub).await;
    write_files(ann.folder(), &[("notes", "public"), ("other", "1")]);
    ann.send_to(&bob, &["other"]).await;
    let offer = ann.send_to(&bob, &["notes", "--follow"]).await;
    ann.close().await;
    let (home, old) = (ann.home.root().to_owned(), ann.folder().to_owned());
    fs::copy(home.join("store.redb"), old.join("store.redb")).unwrap();
    fs::hard_link(home.join("following.json"), old.join("following.json")).unwrap();
    ann.reopen(hub).await;
    ann.send_request(Request::Withdraw { offer }).await.unwrap();
    wait_until(async || bob.offers().await.len() == 1).await;
    ann.close().await;
    bob.close().await;
    for name in ["store.redb", "following.json"] {
        put_back(&old.join(name), &home.join(name));
    }
    write_files(ann.folder(), &[("notes", "a secret"), ("other", "22")]);
    ann.reopen(hub).await;
    wait_until(async || ann.uploads().await.iter().filter(|it| it.paused.is_some()).count() == 2).await;
    (ann, bob)
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn home_that_is_restored_in_place_follows_nothing() {
    let hub = Hub::start().await;
    let (ann, _bob) = roll_back_withdrawal(&hub, |old, new| fs::write(new, fs::read(old).unwrap()).unwrap()).await;
    assert!(ann.uploads().await.iter().all(|it| !it.followed));
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_makes_no_version_of_an_offer_that_was_withdrawn_since() {
    let hub = Hub::start().await;
    let (ann, mut bob) = roll_back_withdrawal(&hub, |old, new| fs::rename(old, new).unwrap()).await;
    assert!(ann.uploads().await.iter().any(|it| it.followed));
    bob.reopen(&hub).await;
    wait_until(async || ann.offers().await.len() == 1).await;
    assert_eq!(bob.offers().await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn withdrawal_elsewhere_ends_an_unheard_version_but_not_another_send() {
    let hub = Hub::start().await;
    let (mut ann, mut bob) = open_pair(&hub).await;
    let folder = tempfile::tempdir().unwrap();
    let home = HomeFolder::open(Some(&folder.path().join("home"))).unwrap();
    hub.add_device("ann", &home);
    let daemon = Some(hub::start_daemon(&home, "ann", hub.address).await);
    let mut phone = TestDevice { _folder: folder, home, daemon, name: "ann" };
    write_files(ann.folder(), &[("notes", "1"), ("plain", "2")]);
    let old = [ann.send_to(&phone, &["plain"]).await, ann.send_to(&phone, &["notes", "--follow"]).await];
    phone.close().await;
    change(&mut ann, &hub, &[("notes", "11"), ("plain", "22")]).await;
    let plain = ann.send_to(&bob, &["plain"]).await;
    wait_until(async || bob.offers().await.iter().all(|it| !old.contains(&it.id))).await;
    ann.close().await;
    bob.close().await;
    phone.reopen(&hub).await;
    for offer in old {
        phone.send_request(Request::Withdraw { offer }).await.unwrap();
    }
    bob.reopen(&hub).await;
    wait_until(async || bob.offers().await.iter().all(|it| it.id == plain)).await;
    assert_eq!(phone.offers().await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn adopted_edit_stays_the_users_and_a_restored_device_withdraws_the_versions_that_it_forgot() {
    let hub = Hub::start().await;
    let (mut ann, mut bob) = open_pair(&hub).await;
    let copy_store = async |device: &mut TestDevice, from, to| {
        device.close().await;
        fs::copy(device.folder().join(from), device.folder().join(to)).unwrap();
        device.reopen(&hub).await;
    };
    write_files(ann.folder(), &[("notes", "1")]);
    let offer = ann.send_to(&bob, &["notes", "--follow"]).await;
    bob.expect(&["get", &offer, "--to", "in"], 0, &[]).await;
    copy_store(&mut ann, "home/store.redb", "old").await;
    for text in ["22", "333"] {
        let old = bob.offers().await.remove(0).id;
        change(&mut ann, &hub, &[("notes", text)]).await;
        wait_until(async || bob.offers().await.iter().all(|it| it.id != old)).await;
        if text == "22" {
            // Bob's edit equals the new version.
            write_files(bob.folder(), &[("in/notes", text)]);
        }
        bob.expect(&["get", "notes", "--to", "in", "--replace"], 0, &[]).await;
        assert_eq!(fs::read_to_string(bob.folder().join("in/notes")).unwrap(), "22");
    }
    bob.close().await;
    bob.expect(&["pool", "ls", "--local"], 0, &["3 offers"]).await;
    copy_store(&mut ann, "old", "home/store.redb").await;
    ann.send_request(Request::Withdraw { offer }).await.unwrap();
    bob.reopen(&hub).await;
    wait_until(async || bob.offers().await.is_empty()).await;
}
