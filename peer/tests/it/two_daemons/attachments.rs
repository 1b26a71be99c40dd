//! Tests of offers as messages: their number, marks, mentions and edits, and their place in the history.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn the_oldest_of_many_offers_is_served_also_when_its_file_is_back() {
    let hub = Hub::start().await;
    let (mut ann, bob) = open_pair(&hub).await;
    let mut ids = Vec::new();
    for name in (0..600).map(|number| format!("note-{number}")) {
        write_files(ann.folder(), &[(&name, &name)]);
        ids.push(ann.offer(&ann.folder().join(name)).await.id);
    }
    ann.close().await;
    fs::remove_file(ann.folder().join("note-1")).unwrap();
    ann.reopen(&hub).await;
    bob.wait_for_offer(&ids[599]).await;
    wait_until(async || ann.uploads().await.iter().any(|it| it.paused.is_some())).await;
    assert!(!ann.expect(&["status"], 0, &[]).await.contains("It resumes by itself"));
    write_files(ann.folder(), &[("note-1", "note-1")]);
    for id in &ids[..2] {
        bob.download(id, &bob.folder().join("in")).await.unwrap();
    }
    assert_eq!(bob.expect(&["history", "-n", "999"], 0, &[]).await.matches("* offer").count(), 600);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offer_has_marks_mentions_and_edits() {
    let hub = Hub::start().await;
    let (ann, bob) = open_pair(&hub).await;
    write_files(ann.folder(), &[("beach.jpg", "sand")]);
    ann.send_to(&bob, &["beach.jpg", "--caption", "look, @bob"]).await;
    let marks = bob.offers().await.remove(0).marks;
    bob.expect(&["history"], 0, &["(@you) look"]).await;
    assert!(!bob.expect(&["get", "beach.jpg"], 0, &[]).await.contains("new version"));
    bob.send_request(Request::MarkRead { message: marks.message.clone() }).await.unwrap();
    wait_until(async || ann.run(&["history"]).await.1.contains("[read by bob]")).await;

    assert_ne!(bob.run(&["edit", &marks.short_id, "mine"]).await.0, 0);
    ann.expect(&["edit", &marks.short_id, "low tide"], 0, &[]).await;
    wait_until(async || bob.run(&["search", "tide"]).await.1.contains("(edited) low tide")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn history_goes_to_a_date_and_around_a_message_also_in_a_closed_pool() {
    let hub = Hub::start().await;
    let mut ann = TestDevice::open(&hub, "ann").await;
    let pool = ann.status().await.pool;
    write_files(ann.folder(), &[("=c=", "")]);
    let first = ann.send_text("=a=").await;
    ann.send_text("=b=").await;
    ann.offer(&ann.folder().join("=c=")).await;
    let middle = ann.send_text("=d=").await;
    tokio::time::sleep(Duration::from_millis(5)).await;
    let time = jiff::Timestamp::from_millisecond(ann.send_text("=e=").await.at_ms.cast_signed()).unwrap().to_string();
    ann.send_text("=f=").await;
    let cases = [
        (["--around", &middle.marks.short_id], "cde"),
        (["--around", &first.id], "abc"),
        (["--since", &time], "ef"),
        (["--since", " 2020-02-29\u{a0}18:00 "], "abc"),
        (["--since", "9000-01-01"], ""),
    ];
    for source in [&[][..], &["--pool", &pool]] {
        if !source.is_empty() {
            ann.close().await;
        }
        for (start, expected) in &cases {
            let shown = ann.expect(&[&["history", "-n", "3"][..], start, source].concat(), 0, &[]).await;
            assert_eq!(String::from_iter(shown.split('=').skip(1).step_by(2)), *expected, "{start:?}");
        }
    }
    ann.expect(&["history", "--since", "2021-02-29"], 2, &["a day that exists"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offer_without_a_caption_expires_unless_it_is_followed() {
    let hub = Hub::start().await;
    let mut ann = TestDevice::open(&hub, "ann").await;
    let pool = ann.status().await.pool;
    write_files(ann.folder(), &[("backup", "1"), ("snapshot", "2")]);
    ann.expect(&["send", "backup", "--follow"], 0, &[]).await;
    ann.expect(&["send", "snapshot"], 0, &[]).await;
    ann.close().await;
    ann.home.save_retention(hub::POOL, Some(Duration::from_secs(1))).unwrap();
    wait_until(async || !ann.expect(&["history", "--pool", &pool], 0, &["backup"]).await.contains("snapshot")).await;
}
