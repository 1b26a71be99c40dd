//! Tests of revoked devices and removed members.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_device_stops_at_once() {
    let hub = Hub::start().await;
    let (mut ann, bob) = (TestDevice::open(&hub, "ann").await, TestDevice::open(&hub, "bob").await);
    ann.wait_for_links(1).await;
    bob.wait_for_links(1).await;
    let mut events = ann.daemon().ask(Request::Subscribe).await;
    let id = ann.status().await.me.device_id;
    hub.end_presence(&id, rockpool_proto::meta::v1::ended::Reason::Revoked);
    let error = ann.daemon.take().unwrap().wait().await.unwrap_err();
    assert_eq!(error.code, ErrorCode::Denied);
    let mut last = None;
    while let Some(ReplyBody::Event(event)) = events.recv().await {
        last = Some(event);
    }
    assert!(matches!(last, Some(Event::Closed { reason, .. }) if reason == "revoked"));
    bob.wait_for_links(0).await;
}

/// The removed member's program keeps running, as if it missed or ignored the cluster's notification.
#[tokio::test(flavor = "multi_thread")]
async fn removed_member_is_unlinked_and_later_messages_are_marked() {
    let hub = Hub::start().await;
    let ann = TestDevice::open(&hub, "ann").await;
    let bob = TestDevice::open(&hub, "bob").await;
    let cid = TestDevice::open(&hub, "cid").await;
    for person in [&ann, &bob, &cid] {
        person.wait_for_links(2).await;
    }
    bob.send_text("before").await;
    ann.wait_for_message("before").await;
    cid.wait_for_message("before").await;

    hub.remove_member("bob", &["ann"]);
    ann.wait_for_links(1).await;
    // Dates count in milliseconds.
    tokio::time::sleep(Duration::from_millis(2)).await;
    bob.send_text("after").await;
    // Cid has not learned of Bob's removal yet, and so still receives his message.
    cid.wait_for_message("after").await;
    cid.send_text("did you hear that").await;
    ann.wait_for_message("did you hear that").await;
    hub.remove_member("bob", &["cid"]);
    cid.wait_for_links(1).await;
    bob.wait_for_links(0).await;
    cid.send_text("neither did I").await;
    ann.wait_for_message("neither did I").await;
    for person in [&ann, &cid] {
        person.wait_for_message("after").await;
        let authors = Vec::from_iter(person.history().await.into_iter().map(|message| message.from.author));
        assert_eq!(authors, ["bob", "bob [former member]", "cid", "cid"], "{}", person.name);
    }
}
