//! Tests of delivery marks, read marks and typing indicators, through the commands and the chat.

use rockpool_peer::api::DeliveryState;

use super::*;

const OPEN_POOL_COMMAND: &str = "\"$ROCKPOOL\" --home home open test --trust-cluster";

impl TestDevice {
    async fn wait_for_state(&self, text: &str, state: DeliveryState) {
        let has_state = |it: &MessageView| it.text == text && it.marks.delivery.as_ref().unwrap().state == state;
        wait_until(async || self.history().await.iter().any(has_state)).await;
    }
}

/// Opens Ann's device in a pool whose other member has left for now.
async fn open_with_bob_away(hub: &Hub) -> (TestDevice, TestDevice) {
    let (ann, mut bob) = open_pair(hub).await;
    bob.close().await;
    ann.wait_for_links(0).await;
    (ann, bob)
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_tell_that_a_message_has_reached_nobody_and_never_block_a_script() {
    let hub = Hub::start().await;
    let (mut ann, mut bob) = open_with_bob_away(&hub).await;
    ann.expect(&["say", "ferry cancelled"], 0, &["No other device has this yet"]).await;
    ann.expect(&["status"], 0, &["1 message is only on this device"]).await;
    ann.expect(&["status", "--json"], 0, &[r#""undelivered":1"#]).await;
    ann.expect(&["history"], 0, &["[only on this device]"]).await;
    let id = ann.history().await.remove(0).marks.short_id;
    ann.expect(&["receipts", &id], 0, &["not yet    bob"]).await;

    let pty = ann.run_in_terminal("\"$ROCKPOOL\" --home home close");
    pty.wait_for_text(&["1 message is only on this device", "[y/N]"]).await;
    pty.type_keys("\r").wait_for_text(&["ended with 130"]).await;
    let ((), closed) = tokio::join!(
        async { ann.daemon.take().unwrap().ended().await.unwrap() },
        tokio::process::Command::new(env!("CARGO_BIN_EXE_rockpool"))
            .env("ROCKPOOL_HOME", ann.home.root())
            .arg("close")
            .output()
    );
    let closed = closed.unwrap();
    assert!(closed.status.success() && String::from_utf8_lossy(&closed.stderr).contains("Warning: 1 message"));

    ann.reopen(&hub).await;
    bob.reopen(&hub).await;
    ann.wait_for_state("ferry cancelled", DeliveryState::Delivered).await;
    ann.expect(&["history", "--json"], 0, &[r#""state":"delivered""#, r#""delivered_to":["bob"]"#]).await;
    ann.expect(&["receipts", &id], 0, &["delivered  bob"]).await;
    bob.expect(&["receipts", &id], 3, &["only the device that wrote"]).await;
    ann.close().await;
    ann.expect(&["history", "--pool", &hub::POOL.to_string()], 0, &["[delivered to bob]"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn switched_off_device_sends_neither_read_marks_nor_typing() {
    let hub = Hub::start().await;
    let (ann, bob) = open_pair(&hub).await;
    let mut activity = ann.daemon().ask(Request::Activity).await;
    bob.expect(&["privacy", "--read-marks", "off", "--typing", "OFF"], 0, &["read marks  off", "typing      off"])
        .await;
    let message = ann.send_text("first").await.id;
    bob.wait_for_message("first").await;
    for request in [Request::Typing { active: true }, Request::MarkRead { message: message.clone() }] {
        assert_eq!(bob.send_request(request).await, Ok(Reply::Done));
    }
    // The receipt of a later message would arrive after both, and would include the read mark.
    ann.send_text("second").await;
    ann.wait_for_state("second", DeliveryState::Delivered).await;
    ann.wait_for_state("first", DeliveryState::Delivered).await;
    let is_typing = |line| matches!(line, ReplyBody::Event(Event::Typing { devices }) if !devices.is_empty());
    assert!(!std::iter::from_fn(|| activity.try_recv().ok()).any(is_typing));

    bob.expect(&["privacy", "--read-marks", "on", "--json"], 0, &[r#"{"read_marks":true,"typing":false}"#]).await;
    bob.send_request(Request::MarkRead { message: message.clone() }).await.unwrap();
    ann.wait_for_state("first", DeliveryState::Read).await;
    fs::write(bob.home.root().join("privacy.json"), "{").unwrap();
    assert!(bob.send_request(Request::MarkRead { message }).await.unwrap_err().message.contains("privacy.json"));
}

#[tokio::test(flavor = "multi_thread")]
async fn chats_show_marks_and_typing_and_report_reading() {
    let hub = Hub::start().await;
    let (ann, mut bob) = open_with_bob_away(&hub).await;
    let screen = ann.run_in_terminal(OPEN_POOL_COMMAND);
    screen.wait_for_text(&["is open"]).await;
    screen.type_keys("anybody\r").wait_for_text(&["1 only on this device", " ○ ", "anybody"]).await;
    let lines = ann.run_in_terminal(&format!("{OPEN_POOL_COMMAND} --plain"));
    lines.wait_for_text(&["* 1 message is only on this device"]).await;
    bob.reopen(&hub).await;
    screen.wait_until("delivered", |text| text.contains(" ✓ ") && !text.contains("only on this")).await;
    lines.wait_for_text(&["no message is only on this device any more"]).await;

    let bobs_screen = bob.run_in_terminal(OPEN_POOL_COMMAND);
    screen.wait_for_text(&[" ✓✓ "]).await;
    bobs_screen.type_keys("here");
    screen.wait_for_text(&["bob is typing"]).await;
    bobs_screen.type_keys("\r");
    screen.wait_until("the answer", |text| text.contains("> here") && !text.contains("typing")).await;
    bobs_screen.wait_for_text(&[" ✓✓ "]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leaving_the_chat_waits_for_delivery_until_ctrl_c() {
    let hub = Hub::start().await;
    let (mut ann, _bob) = open_with_bob_away(&hub).await;
    ann.send_text("anybody").await;
    ann.close().await;
    let pty = ann.run_in_terminal(&format!("trap : INT; {OPEN_POOL_COMMAND}"));
    pty.wait_for_text(&["1 only on this device"]).await;
    pty.type_keys("\x04").wait_for_text(&["1 message is only on this device. The pool stays open"]).await;
    pty.type_keys("\x03").wait_for_text(&["ended with 0"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unsent_withdrawal_is_reported_by_withdraw_and_close() {
    let hub = Hub::start().await;
    let (ann, mut bob) = open_pair(&hub).await;
    let folder = tempfile::tempdir().unwrap();
    write_files(folder.path(), &[("wrong", "text")]);
    let id = ann.offer(&folder.path().join("wrong")).await.id;
    bob.wait_for_offer(&id).await;
    bob.close().await;
    ann.wait_for_links(0).await;
    ann.expect(&["withdraw", &id], 0, &["No other device has this yet"]).await;
    ann.expect(&["close"], 0, &["1 message is only on this device"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unsent_retraction_counts_as_undelivered() {
    let hub = Hub::start().await;
    let (ann, mut bob) = open_pair(&hub).await;
    let id = ann.send_text("oops").await.id;
    ann.wait_for_state("oops", DeliveryState::Delivered).await;
    bob.close().await;
    ann.wait_for_links(0).await;
    ann.expect(&["retract", &id], 0, &["No other device has this yet"]).await;
    ann.expect(&["status", "--json"], 0, &[r#""undelivered":1"#]).await;
    bob.reopen(&hub).await;
    wait_until(async || ann.send_request(Request::Undelivered).await == Ok(Reply::Undelivered(0))).await;
}
