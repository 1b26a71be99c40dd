//! Tests of reading, listing and erasing the pools on a device's disk.

use rockpool_peer::daemon::DaemonParts;
use rockpool_peer::link::LinkConfig;
use rockpool_proto::PoolId;

use super::*;

/// Opens a second pool, whose cluster is never reachable.
async fn open_other_pool(home: &HomeFolder) -> Daemon {
    let connect = Box::new(|_| hub::unreachable_cluster());
    let links = LinkConfig { listen: vec!["127.0.0.1:0".into()], ..LinkConfig::default() };
    let parts = DaemonParts { home: home.clone(), pool: PoolId([0x71; 16]), pool_name: "other".into(), links, connect };
    Daemon::start_parts(parts).await.unwrap()
}

async fn assert_is_readable(ann: &TestDevice) {
    ann.expect(&["pool", "ls", "--local"], 0, &["707070707070  test  2 messages, not a member"]).await;
    let newest = ann.expect(&["history", "--pool", "test", "-n", "1"], 0, &["<bob", "low tide"]).await;
    let found = ann.expect(&["search", "--pool", "7070", "FERRY"], 0, &["the ferry"]).await;
    assert!(!newest.contains("ferry") && !found.contains("tide"));
    assert_eq!(ann.expect(&["export", "--pool", "test", "--json"], 0, &[]).await.lines().count(), 2);
    ann.expect(&["history", "--pool", "reef"], 3, &["pool ls --local"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn former_member_reads_and_erases_a_pool_without_a_login_whether_or_not_another_is_open() {
    for is_other_open in [false, true] {
        let hub = Hub::start().await;
        let (mut ann, bob) = (TestDevice::open(&hub, "ann").await, TestDevice::open(&hub, "bob").await);
        ann.send_text("the ferry").await;
        bob.wait_for_message("the ferry").await;
        bob.send_text("low tide").await;
        ann.wait_for_message("low tide").await;
        ann.expect(&["pool", "erase", "test", "--yes"], 4, &["rockpool close"]).await;
        hub.remove_member("ann", &["ann", "bob"]);
        ann.close().await;

        let other = if is_other_open { Some(open_other_pool(&ann.home).await) } else { None };
        assert_is_readable(&ann).await;
        ann.expect(&["pool", "erase", "test"], 2, &["--yes"]).await;
        ann.expect(&["pool", "erase", "test", "--yes"], 0, &["Erased test"]).await;
        ann.expect(&["history", "--pool", "test"], 3, &[]).await;
        if let Some(other) = other {
            other.stop().await.unwrap();
        }
        for (name, bytes, _) in read_folder_tree(ann.home.root()) {
            assert!(!bytes.unwrap_or_default().windows(8).any(|bytes| bytes == b"low tide"), "{name:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_that_expired_while_the_pool_was_closed_are_not_shown() {
    let hub = Hub::start().await;
    let mut ann = TestDevice::open(&hub, "ann").await;
    ann.send_text("fleeting").await;
    ann.close().await;
    ann.expect(&["export", "--pool", "test"], 0, &["fleeting"]).await;
    ann.home.save_retention(hub::POOL, Some(Duration::from_secs(1))).unwrap();
    wait_until(async || ann.expect(&["export", "--pool", "test"], 0, &[]).await.is_empty()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leaving_asks_first_on_a_terminal() {
    let hub = Hub::start().await;
    let ann = TestDevice::open(&hub, "ann").await;
    let pty = ann.run_in_terminal("$ROCKPOOL --home home pool leave test");
    pty.wait_for_text(&["Leave test", "[y/N]"]).await;
    pty.type_keys("\r").wait_for_text(&["nothing was changed", "ended with 130"]).await;
}
