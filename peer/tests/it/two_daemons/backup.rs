//! Tests of `backup` and `restore`, and of a device that goes on from an old copy.

use super::*;

const BACKUP: [&str; 4] = ["backup", "laptop.age", "--passphrase-file", "passphrase.txt"];
const RESTORE: [&str; 4] = ["restore", "laptop.age", "--passphrase-file", "passphrase.txt"];

#[tokio::test(flavor = "multi_thread")]
async fn device_restored_from_a_backup_of_an_open_pool_loses_no_message_and_keeps_its_new_offer() {
    let hub = Hub::start().await;
    let (mut ann, mut bob) = (TestDevice::open(&hub, "ann").await, TestDevice::open(&hub, "bob").await);
    let folder = ann.folder().to_owned();
    ann.log_in();
    ann.send_text("in the backup").await;
    fs::write(folder.join("passphrase.txt"), "low\u{a0}tide at noon\n").unwrap();
    ann.expect(&BACKUP, 0, &["1 pool"]).await;
    assert_eq!(mode(&folder.join("laptop.age")), 0o600);
    assert!(!fs::read(folder.join("laptop.age")).unwrap().windows(6).any(|bytes| bytes == b"backup"));
    for (name, seed) in [("lost", 1), ("new", 2)] {
        fs::write(folder.join(name), pseudo_random_bytes(seed, 50_000)).unwrap();
    }
    let lost = ann.offer(&folder.join("lost")).await;
    bob.wait_for_offer(&lost.id).await;
    bob.download(&lost.id, &bob.folder().join("kept")).await.unwrap();
    ann.send_text("after the backup").await;
    bob.wait_for_message("after the backup").await;
    ann.close().await;
    bob.close().await;

    fs::remove_dir_all(ann.home.root()).unwrap();
    fs::write(folder.join("passphrase.txt"), "\u{feff}low tide\u{202f}at noon \r\n").unwrap();
    ann.expect(&RESTORE, 0, &["1 pool", "rockpool login ann"]).await;
    assert_eq!(mode(&ann.home.root().join("device.key")), 0o600);
    ann.reopen(&hub).await;
    let offer = ann.offer(&folder.join("new")).await;
    ann.send_text("alone").await;
    bob.reopen(&hub).await;
    bob.wait_for_message("alone").await;
    for device in [&ann, &bob] {
        assert_eq!(device.texts().await, ["in the backup", "after the backup", "alone"]);
    }
    ann.expect(&["status"], 0, &["sent again under new ids"]).await;
    wait_until(async || bob.offers().await.len() == 2).await;
    ann.expect(&["status"], 0, &["no record of its files"]).await;
    ann.download(&lost.id, &folder.join("back")).await.unwrap();
    bob.download(&offer.id, &bob.folder().join("first")).await.unwrap();
    ann.close().await;
    ann.reopen(&hub).await;
    ann.send_text("restarted").await;
    bob.wait_for_message("restarted").await;
    bob.download(&offer.id, &bob.folder().join("second")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_refuses_bad_input_and_overwrites_nothing() {
    let hub = Hub::start().await;
    let mut ann = TestDevice::open(&hub, "ann").await;
    for number in 0..30 {
        ann.send_text(&format!("{number} {}", "long ".repeat(800))).await;
    }
    ann.close().await;
    let (folder, home) = (ann.folder().to_owned(), read_folder_tree(ann.home.root()));
    fs::write(folder.join("passphrase.txt"), "short").unwrap();
    ann.expect(&BACKUP, 2, &["at least 8"]).await;
    fs::write(folder.join("passphrase.txt"), "low tide at noon").unwrap();
    ann.expect(&BACKUP, 0, &[]).await;
    ann.expect(&BACKUP, 2, &["exists"]).await;
    ann.expect(&RESTORE, 2, &["overwrites nothing"]).await;
    let without_lock =
        |tree: Vec<(PathBuf, _, _)>| Vec::from_iter(tree.into_iter().filter(|it| it.0 != Path::new("daemon.lock")));
    assert!(without_lock(read_folder_tree(ann.home.root())) == without_lock(home));

    let restore = [&RESTORE[..], &["--home", "restored"]].concat();
    let whole = fs::read(folder.join("laptop.age")).unwrap();
    let mut flipped = whole.clone();
    flipped[whole.len() - 100] ^= 1;
    for (bytes, passphrase, status, why) in [
        (&whole[..], "high tide at noon", 4, "passphrase"),
        (&whole[..whole.len() - 1], "low tide at noon", 7, "damaged or incomplete"),
        (&flipped, "low tide at noon", 7, "damaged or incomplete"),
        (&b"some other file, which is long enough\n".repeat(9), "low tide at noon", 2, "not a device's backup"),
    ] {
        fs::write(folder.join("laptop.age"), bytes).unwrap();
        fs::write(folder.join("passphrase.txt"), passphrase).unwrap();
        ann.expect(&restore, status, &[why]).await;
        assert!(read_folder_tree(&folder.join("restored")).iter().all(|it| it.0 == Path::new("daemon.lock")));
    }
    fs::write(folder.join("laptop.age"), whole).unwrap();
    ann.expect(&restore, 0, &[]).await;
    ann.expect(&["--home", "restored", "history", "--pool", "test"], 0, &["> 0 long", "> 29 long"]).await;
}
