//! Tests that warnings, and the reason why a pool ended, are stored until they are read.

use rockpool_proto::meta::v1::ended::Reason;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn new_device_is_reported_once_even_after_a_restart() {
    let hub = Hub::start().await;
    let mut ann = TestDevice::open(&hub, "ann").await;
    wait_until(async || ann.status().await.cluster_connected).await;
    let phone = HomeFolder::open(Some(&ann.folder().join("phone"))).unwrap();
    hub.add_device("ann", &phone);
    wait_until(async || ann.home.root().join("warnings.json").exists()).await;
    ann.close().await;
    ann.reopen(&hub).await;
    wait_until(async || ann.status().await.cluster_connected).await;
    let status = ann.expect(&["status", "--json"], 0, &["\"warnings\":[", "\"pool_id\""]).await;
    assert_eq!(status.matches("rockpool device revoke").count(), 1);
    assert!(!ann.expect(&["status"], 0, &[]).await.contains("new device"));
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_say_why_the_last_pool_ended() {
    let hub = Hub::start().await;
    let mut ann = TestDevice::open(&hub, "ann").await;
    for is_read in [true, false] {
        wait_until(async || ann.status().await.cluster_connected).await;
        hub.end_presence(&ann.status().await.me.device_id, Reason::Fenced);
        ann.daemon.take().unwrap().wait().await.unwrap_err();
        for command in [&["status"][..], &["say", "hello"]].into_iter().filter(|_| is_read) {
            ann.expect(command, 5, &["no pool is open", "test was closed at", "Fenced"]).await;
        }
        ann.reopen(&hub).await;
        assert_eq!(ann.expect(&["status"], 0, &[]).await.contains("Fenced"), !is_read);
    }
    // A process that is killed leaves the record that it wrote at its start.
    let (path, record) =
        (ann.home.root().join("daemon.ended"), fs::read(ann.home.root().join("daemon.ended")).unwrap());
    ann.close().await;
    assert_eq!(ann.expect(&["status"], 5, &[]).await.lines().count(), 1);
    fs::write(path, record).unwrap();
    ann.expect(&["status"], 5, &["never closed"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_warnings_are_bounded_and_go_to_the_next_subscriber() {
    let hub = Hub::start().await;
    let ann = TestDevice::open(&hub, "ann").await;
    for number in 0..100 {
        ann.home.store_warning(number, "reef", format!("warning {}", number / 2).into()).unwrap();
    }
    let mut events = ann.daemon().ask(Request::Subscribe).await;
    let mut texts = Vec::new();
    while texts.len() < 32 {
        if let Some(ReplyBody::Event(Event::Warning { text })) =
            tokio::time::timeout(DEADLINE, events.recv()).await.unwrap()
        {
            texts.push(text);
        }
    }
    assert_eq!(texts[31], "while reef was open: warning 31");
    assert!(ann.home.take_warnings().unwrap().is_empty());
}

#[test]
fn repeated_warning_moves_to_the_end() {
    let folder = tempfile::tempdir().unwrap();
    let home = HomeFolder::open(Some(&folder.path().join("home"))).unwrap();
    for (at_ms, text) in [(1, "on"), (2, "off"), (3, "on")] {
        home.store_warning(at_ms, "reef", text.to_owned().into()).unwrap();
    }
    let stored = home.take_warnings().unwrap();
    assert_eq!(Vec::from_iter(stored.iter().map(|it| (it.at_ms, it.warning.text.as_str()))), [(2, "off"), (3, "on")]);
}

#[test]
fn frequent_warnings_make_room_for_a_rare_one() {
    let folder = tempfile::tempdir().unwrap();
    let home = HomeFolder::open(Some(&folder.path().join("home"))).unwrap();
    let frequent = (0..40).map(|number| format!("the earlier {number} went to the trash"));
    for text in ["first".to_owned()].into_iter().chain(frequent).chain(["last".to_owned()]) {
        home.store_warning(1, "reef", text.into()).unwrap();
    }
    let stored = home.take_warnings().unwrap();
    assert_eq!((stored.len(), &*stored[0].warning.text, &*stored[31].warning.text), (32, "first", "last"));
}
