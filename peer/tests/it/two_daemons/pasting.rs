//! Tests of pasting into a real terminal: invites at a prompt, and links and code in the chat.

use super::*;
use crate::pty::Pty;

#[tokio::test(flavor = "multi_thread")]
async fn no_line_of_a_pasted_invite_is_left_for_the_shell() {
    let folder = tempfile::tempdir().unwrap();
    let pty = Pty::start(
        folder.path(),
        "\"$ROCKPOOL\" --home home join; echo ended; read next; echo \"got [$next]\"; read _",
    );
    pty.wait_for_text(&["Enter the invite"]).await;
    pty.type_keys("rockpool://host:7400/#abab\r\rabab/invite/AAAA\rsecret").wait_for_text(&["cut off", "ended"]).await;
    pty.type_keys("typed\r").wait_for_text(&["got [typed]"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn chat_sends_pasted_code_unchanged_and_shows_links_in_one_piece() {
    let hub = Hub::start().await;
    let (ann, bob) = (TestDevice::open(&hub, "ann").await, TestDevice::open(&hub, "bob").await);
    let pty = ann.run_in_terminal("\"$ROCKPOOL\" --home home open test --trust-cluster");
    pty.wait_for_text(&["● bob", "is open"]).await;
    for text in ["    if a:\n        b()", "/etc/hosts\n/etc/passwd"] {
        pty.type_keys(&format!("\x1b[200~{text}\x1b[201~\r"));
        bob.wait_for_message(text).await;
    }
    pty.type_keys("hi @bbo\r").wait_for_text(&["nobody was notified by @bbo"]).await;

    let link = format!("https://a.example/{}", "x".repeat(150));
    bob.send_text(&format!("see {link} now")).await;
    pty.wait_for_text(&["F3 shows"]).await;
    pty.type_keys("\x1bOR").wait_for_text(&[&link, "Any key goes back"]).await;
}
