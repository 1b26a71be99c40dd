//! Tests of message delivery, order and history, with and without the cluster.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn all_devices_see_the_same_message_order_across_restarts() {
    let hub = Hub::start().await;
    let mut ann = TestDevice::open(&hub, "ann").await;
    let bob = TestDevice::open(&hub, "bob").await;
    ann.wait_for_links(1).await;
    bob.wait_for_links(1).await;
    ann.send_text("hello bob").await;
    bob.wait_for_message("hello bob").await;
    bob.send_text("hello ann").await;
    ann.wait_for_message("hello ann").await;
    let (hers, his) = (ann.history().await, bob.history().await);
    assert_eq!(hers.len(), 2);
    let ids = |messages: &[MessageView]| messages.iter().map(|message| message.id.clone()).collect::<Vec<_>>();
    assert_eq!(ids(&hers), ids(&his));
    assert_eq!(his[0].from.author, "ann");
    assert!(!his[0].from.this_device && his[1].from.this_device);

    ann.close().await;
    bob.send_text("are you there").await;
    ann.reopen(&hub).await;
    ann.wait_for_message("are you there").await;
    assert_eq!(ids(&ann.history().await), ids(&bob.history().await));
    let taken_back = ann.history().await[0].id.clone();
    ann.send_request(Request::Retract { message: taken_back.clone() }).await.unwrap();
    wait_until(async || bob.history().await.iter().any(|message| message.id == taken_back && message.retracted)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn long_history_is_paged_to_fit_the_line_limit() {
    let hub = Hub::start().await;
    let ann = TestDevice::open(&hub, "ann").await;
    // Each repeated character of the message text takes six bytes in JSON.
    let texts: Vec<String> = (0..60).map(|number| format!("{number} {}", "\u{1}".repeat(4_900))).collect();
    for text in &texts {
        ann.send_text(text).await;
    }
    let mut found: Vec<MessageView> = Vec::new();
    loop {
        let before = found.first().map(|message| message.id.clone());
        let Ok(Reply::History(part)) = ann.send_request(Request::History { limit: 1_000, before }).await else {
            panic!()
        };
        assert!(serde_json::to_vec(&part).unwrap().len() < rockpool_peer::api::LINE_BYTES_MAX);
        if part.is_empty() {
            break;
        }
        found.splice(0..0, part);
    }
    assert_eq!(found.into_iter().map(|message| message.text).collect::<Vec<_>>(), texts);
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_and_transfers_work_without_the_cluster() {
    let hub = Hub::start().await;
    let (ann, bob) = (TestDevice::open(&hub, "ann").await, TestDevice::open(&hub, "bob").await);
    ann.wait_for_links(1).await;
    bob.wait_for_links(1).await;
    hub.start_outage();
    wait_until(async || !ann.status().await.cluster_connected && !bob.status().await.cluster_connected).await;
    ann.send_text("still here").await;
    bob.wait_for_message("still here").await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("file");
    fs::write(&file, pseudo_random_bytes(1, 3_000_000)).unwrap();
    let offer = ann.offer(&file).await;
    bob.wait_for_offer(&offer.id).await;
    bob.download(&offer.id, &folder.path().join("to")).await.unwrap();
    assert_eq!(fs::read(folder.path().join("to/file")).unwrap(), pseudo_random_bytes(1, 3_000_000));
    hub.end_outage();
    wait_until(async || ann.status().await.cluster_connected).await;
    ann.send_text("and back").await;
    bob.wait_for_message("and back").await;
}

/// A device restored from a backup replaces a stale offer only once it is known to have all of its own log entries.
/// Writing at once would reuse an entry counter that other devices already have, and they would reject everything
/// further from this device.
#[tokio::test(flavor = "multi_thread")]
async fn device_restored_from_backup_replaces_a_stale_offer_and_can_still_send() {
    let hub = Hub::start().await;
    let (mut ann, bob) = (TestDevice::open(&hub, "ann").await, TestDevice::open(&hub, "bob").await);
    let folder = tempfile::tempdir().unwrap();
    let (file, backup) = (folder.path().join("file"), folder.path().join("backup"));
    fs::write(&file, pseudo_random_bytes(6, 1_000)).unwrap();
    let offer = ann.send_to(&bob, &[file.to_str().unwrap(), "--follow"]).await;
    ann.close().await;
    fs::copy(ann.home.store_path(), &backup).unwrap();
    ann.reopen(&hub).await;
    ann.send_text("not in the backup").await;
    bob.wait_for_message("not in the backup").await;
    ann.close().await;

    fs::copy(&backup, ann.home.store_path()).unwrap();
    fs::write(&file, "changed").unwrap();
    ann.reopen(&hub).await;
    wait_until(async || matches!(&bob.offers().await[..], [only] if only.id != offer)).await;
    ann.send_text("still here").await;
    bob.wait_for_message("still here").await;
}
