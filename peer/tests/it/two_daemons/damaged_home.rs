//! Tests that remove, truncate and corrupt each file of a home in turn.

use std::collections::BTreeMap;

use super::*;

type Files = BTreeMap<PathBuf, Vec<u8>>;

/// Reads a home's files, without those that only coordinate processes.
fn read_home(device: &TestDevice) -> Files {
    let files = read_folder_tree(device.home.root()).into_iter().filter_map(|(name, bytes, _)| Some((name, bytes?)));
    files.filter(|(name, _)| name.extension() != Some(OsStr::new("lock"))).collect()
}

fn write_home(device: &TestDevice, files: &Files) {
    read_home(device).keys().for_each(|name| fs::remove_file(device.home.root().join(name)).unwrap());
    files.iter().for_each(|(name, bytes)| fs::write(device.home.root().join(name), bytes).unwrap());
}

/// Returns a closed device whose home has a file of every kind.
async fn used_device(hub: &Hub) -> TestDevice {
    let mut ann = TestDevice::open(hub, "ann").await;
    ann.log_in();
    for number in 0..8 {
        ann.send_text(&format!("message {number} {}", "x".repeat(900))).await;
    }
    fs::write(ann.folder().join("offered"), pseudo_random_bytes(1, 100_000)).unwrap();
    ann.offer(&ann.folder().join("offered")).await;
    ann.close().await;
    ann.home.save_account_secret(ann.home.account_id().unwrap(), &[7; 32]).unwrap();
    ann.home.save_retention(hub::POOL, Some(Duration::from_secs(1 << 30))).unwrap();
    ann.home.store_warning(1, "test", "unread".to_owned().into()).unwrap();
    fs::write(ann.home.root().join("contacts.json"), "[]").unwrap();
    fs::write(ann.home.root().join(format!("{}.commits", hub::POOL)), "").unwrap();
    ann
}

#[tokio::test(flavor = "multi_thread")]
async fn each_damaged_file_is_tolerated_or_named_and_the_others_are_untouched() {
    let hub = Hub::start().await;
    let ann = used_device(&hub).await;
    let whole = read_home(&ann);
    for (name, bytes) in &whole {
        let inverted = Vec::from_iter(bytes.iter().map(|byte| !byte).chain((bytes.is_empty()).then_some(0xff)));
        for damaged in [None, Some(Vec::new()), Some(bytes[..bytes.len() / 2].to_vec()), Some(inverted)] {
            let case = format!("{name:?} with {:?} of {} bytes", damaged.as_ref().map(Vec::len), bytes.len());
            let mut files = whole.clone();
            files.remove(name);
            files.extend(damaged.map(|bytes| (name.clone(), bytes)));
            write_home(&ann, &files);

            let (status, text) = ann.run(&["history", "--pool", "test"]).await;
            let is_named = |text: &str| text.contains(name.to_str().unwrap()) && text.to_lowercase().contains("move");
            let has_no_store = files.get(Path::new("store.redb")).is_none_or(Vec::is_empty);
            assert!(
                if status == 0 { has_no_store || text.contains("message 7") } else { is_named(&text) },
                "{case}: {text}"
            );
            let after = read_home(&ann);
            assert!(files.iter().all(|(name, bytes)| after.get(name) == Some(bytes)), "{case}: a file has changed");

            if name == Path::new("device.key") {
                ann.expect(&["open", "test"], 6, &["device.key", "rockpool login"]).await;
                assert!(read_home(&ann) == files, "{case}: the key was replaced");
                continue;
            }
            let daemon = match hub::try_start_daemon(&ann.home, "ann", hub.address).await {
                Ok(daemon) => daemon,
                Err(error) => {
                    assert!(is_named(&error.message), "{case}: {error}");
                    assert!(read_home(&ann).get(name) == files.get(name), "{case}: the damaged file has changed");
                    fs::remove_file(ann.home.root().join(name)).unwrap();
                    hub::start_daemon(&ann.home, "ann", hub.address).await
                }
            };
            let history =
                wait_for_final_reply(&mut daemon.ask(Request::History { limit: 99, before: None }).await).await;
            daemon.stop().await.unwrap();
            if name == Path::new("store.redb") {
                ann.expect(&["status"], 5, &["store.redb was missing or empty"]).await;
            } else {
                assert!(matches!(history, Ok(Reply::History(messages)) if messages.len() == 8), "{case}");
            }
            let after = read_home(&ann);
            for kept in ["device.key", "account.key", "session.json", "server.json", "contacts.json"].map(Path::new) {
                assert!(kept == name || after[kept] == whole[kept], "{case}: {kept:?} has changed");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn store_with_a_zeroed_or_altered_page_is_read_whole_or_refused_unchanged() {
    let hub = Hub::start().await;
    let ann = used_device(&hub).await;
    let (path, mut refusals) = (ann.home.store_path(), 0);
    let whole = fs::read(&path).unwrap();
    let used = whole.chunks(4096).enumerate().filter(|(_, page)| page.iter().any(|byte| *byte != 0));
    for (page, is_zeroed) in used.flat_map(|(page, _)| [(page, true), (page, false)]) {
        let mut damaged = whole.clone();
        match is_zeroed {
            true => damaged[page * 4096..][..4096].fill(0),
            false => damaged[page * 4096..][10..30].fill(0xa5),
        }
        fs::write(&path, &damaged).unwrap();
        let (status, text) = ann.run(&["export", "--pool", "test"]).await;
        if status == 0 {
            assert_eq!(text.matches("> message").count(), 8, "page {page}");
            drop(rockpool_peer::store::Store::open(&path).unwrap());
        } else {
            refusals += 1;
            assert!(status == 6 && text.contains("store.redb has a damaged"), "page {page}: {text}");
            let error = hub::try_start_daemon(&ann.home, "ann", hub.address).await.err().expect("it is refused");
            assert!(error.message.contains("move the file away"), "page {page}: {error}");
            assert!(fs::read(&path).unwrap() == damaged, "page {page}: the file has changed");
        }
    }
    assert!(refusals > 10, "{refusals}");
}

#[tokio::test(flavor = "multi_thread")]
async fn mirror_request_names_damaged_settings_and_says_what_follows_their_repair() {
    let hub = Hub::start().await;
    let ann = used_device(&hub).await;
    let path = ann.home.root().join("mirrors.json");
    fs::write(&path, "{x").unwrap();
    let daemon = hub::start_daemon(&ann.home, "ann", hub.address).await;
    for words in ["mirrors.json is damaged", "open it again"] {
        let reply = wait_for_final_reply(&mut daemon.ask(Request::Mirror { disk_bytes: None }).await).await;
        assert!(reply.as_ref().is_err_and(|error| error.message.contains(words)), "{reply:?}");
        fs::write(&path, "{}").unwrap();
    }
}
