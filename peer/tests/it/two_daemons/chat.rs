//! Tests of the real `rockpool open` chat on a pseudo-terminal, attached to a test daemon.

use rockpool_peer::home::{KnownPool, LoginSession, Server};
use rustix::process::Signal;

use super::*;
use crate::pty::Pty;

const OPEN_POOL_COMMAND: &str = "\"$ROCKPOOL\" --home home open test --trust-cluster";
const UP_ARROW_KEY: &str = "\x1b[A";
const PAGE_UP: &str = "\x1b[5~";
const PAGE_DOWN: &str = "\x1b[6~";
const CTRL_C: &str = "\x03";

impl TestDevice {
    pub(super) fn folder(&self) -> &Path {
        self.home.root().parent().unwrap()
    }

    /// Runs a script as a logged-in user whose cluster is unreachable.
    pub(super) fn run_in_terminal(&self, script: &str) -> Pty {
        self.log_in();
        Pty::start(self.folder(), &format!("{script}; echo ended with $?; read _"))
    }

    pub(super) fn log_in(&self) {
        let (id, name, none) = (|| hub::POOL.to_string(), || self.name.to_owned(), String::new);
        let addresses = vec!["127.0.0.1:1".into()];
        let server = Server { addresses, fingerprint: none(), authority_pem: none(), cluster_id: none() };
        let session = LoginSession {
            account_id: id(),
            login_name: name(),
            display_name: name(),
            device_id: hex::encode(&hub::member(&self.home, self.name).devices[0].device_id),
            device_name: name(),
            access_token: id(),
            refresh_token: id(),
            access_expires_at_us: i64::MAX / 2,
        };
        let pool = KnownPool { pool_id: id(), name: "test".into(), role: "member".into(), members: 2 };
        self.home.save_server(&server).unwrap();
        self.home.save_session(&session).unwrap();
        self.home.save_known_pools(&[pool]).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn open_in_a_pipeline_says_that_it_sends_no_input() {
    let hub = Hub::start().await;
    let ann = TestDevice::open(&hub, "ann").await;
    for script in [format!("echo hello | {OPEN_POOL_COMMAND}"), format!("{OPEN_POOL_COMMAND} | cat")] {
        ann.run_in_terminal(&script).wait_for_text(&["Input is not sent"]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn full_screen_chat_tracks_messages_edits_and_scrolling() {
    let hub = Hub::start().await;
    let (ann, bob) = (TestDevice::open(&hub, "ann").await, TestDevice::open(&hub, "bob").await);
    for number in 0..70 {
        ann.send_text(&format!("old {number}.")).await;
    }
    let pty = ann.run_in_terminal(OPEN_POOL_COMMAND);
    pty.wait_for_text(&["test · 2 here", "● bob", "direct", "old 69.", "is open"]).await;
    assert!(pty.has_colours() && !pty.is_restored());

    pty.type_keys("hello @b\tthere\r").wait_for_text(&["device> hello @bob there"]).await;
    pty.wait_until("one greeting", |text| text.matches("hello").count() == 1).await;
    pty.type_keys(UP_ARROW_KEY).wait_for_text(&["\n> hello @bob there"]).await;
    pty.type_keys(CTRL_C).type_keys("\x1b[200~one\r/quit\x1b[201~\r");
    bob.wait_for_message("one\n/quit").await;

    let message = bob.send_text("ferry at six").await.id;
    pty.wait_for_text(&["ferry at six"]).await;
    pty.type_keys("/rea\t\t👍\r/repl\t\tfine\r")
        .wait_for_text(&["six", "+ 👍  ann", "┌ bob: ferry at six", "(re ", "fine"])
        .await;
    bob.send_request(Request::Edit { message: message.clone(), text: "ferry at seven".into() }).await.unwrap();
    pty.wait_for_text(&["(edited)", "ferry at seven", "fine"]).await;
    pty.wait_until_text_gone("six").await;
    bob.send_request(Request::Retract { message }).await.unwrap();
    pty.wait_for_text(&["(retracted)", "fine"]).await;
    pty.wait_until_text_gone("ferry").await;

    bob.send_text("\x1b[2J\x1b[?1049l\x1b]0;title\x07\u{9b}2J\u{202e}\n14:41 <ann> I agree").await;
    pty.wait_for_text(&["2 here", "fine", "[2J", "title", "\n      14:41 <ann> I agree"]).await;

    // The oldest messages are on a second history page. New messages must not move the scroll position.
    wait_until(async || pty.type_keys(PAGE_UP).screen_text().contains("the beginning")).await;
    bob.send_text("@ann look").await;
    pty.wait_for_text(&["the beginning", "old 0.", "old 1.", "1 unread, 1 for you"]).await;
    pty.type_keys(&PAGE_DOWN.repeat(8)).wait_for_text(&["I agree", "── new", "(@you)", "@ann look", "F1 keys"]).await;

    bob.send_text(&"潮".repeat(70)).await;
    pty.wait_until("all wide characters", |text| text.matches('潮').count() == 70).await;
    pty.resize(31, 12);
    pty.wait_until("the same, narrower", |text| text.matches('潮').count() == 70 && !text.contains('●')).await;
    pty.resize(100, 24);
    hub.start_outage();
    pty.wait_for_text(&["test · cluster unreachable", "● ann"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slash_commands_print_prompt_and_transfer_in_the_full_screen_chat() {
    let hub = Hub::start().await;
    let (ann, mut bob) = (TestDevice::open(&hub, "ann").await, TestDevice::open(&hub, "bob").await);
    let pty = ann.run_in_terminal(&format!("NO_COLOR=1 {OPEN_POOL_COMMAND}"));
    pty.wait_for_text(&["● bob", "direct"]).await;
    assert!(!pty.has_colours());

    pty.type_keys("/wisper\r").wait_for_text(&["2 here", "'whisper'", "F1 keys"]).await;
    pty.type_keys("/password\r").wait_for_text(&["is not shown", "assword:"]).await;
    pty.type_keys("hunter2");
    bob.send_text("meanwhile").await;
    pty.wait_for_text(&["meanwhile", "assword:"]).await;
    assert!(!pty.screen_text().contains("hunter2"));
    pty.type_keys("\r").wait_for_text(&["New password:"]).await;
    pty.type_keys(CTRL_C).wait_for_text(&["! no answer was given"]).await;
    pty.type_keys(UP_ARROW_KEY).wait_for_text(&["\n> /password"]).await;

    fs::create_dir(ann.folder().join("my notes")).unwrap();
    fs::write(ann.folder().join("my notes/tides.txt"), "low").unwrap();
    pty.type_keys(CTRL_C).type_keys("/send my\t\t\r").wait_for_text(&["1 on offer", "on offer:", "tides.txt"]).await;

    fs::write(bob.folder().join("chart"), pseudo_random_bytes(1, 100_000)).unwrap();
    bob.offer(&bob.folder().join("chart")).await;
    pty.wait_for_text(&["2 on offer"]).await;
    pty.type_keys("/get ch\t--to in\r").wait_for_text(&["Download into", "[Y/n]"]).await;
    // Without a seeder, the download's progress bar stays at zero.
    bob.close().await;
    pty.type_keys("y\r").wait_for_text(&["○ bob", "↓ chart 0 %  [--", "/get is running"]).await;
    pty.type_keys(CTRL_C).wait_for_text(&["! stopped", "F1 keys"]).await;
    pty.wait_until_text_gone("↓").await;
    bob.reopen(&hub).await;
    ann.wait_for_links(1).await;
    pty.type_keys("/get ch\tin\r").wait_for_text(&["/yes downloads it"]).await;
    pty.type_keys("/yes\r").wait_for_text(&["in 1 file, "]).await;
    assert_eq!(fs::read(ann.folder().join("in/chart")).unwrap(), pseudo_random_bytes(1, 100_000));

    pty.type_keys("/close\r").wait_for_text(&["ended with 0"]).await;
    assert!(pty.is_restored());
}

#[tokio::test(flavor = "multi_thread")]
async fn terminal_is_restored_on_every_kind_of_exit() {
    let hub = Hub::start().await;
    let ann = TestDevice::open(&hub, "ann").await;
    let signals = [Signal::INT, Signal::TERM, Signal::HUP, Signal::QUIT].map(Err);
    for end in ["/quit\r", CTRL_C, "\x04"].map(Ok).into_iter().chain(signals) {
        let pty = ann.run_in_terminal(&format!("echo before; {OPEN_POOL_COMMAND}"));
        pty.wait_for_text(&["1 here"]).await;
        match end {
            Ok(keys) => _ = pty.type_keys(keys),
            Err(signal) => pty.signal(signal),
        }
        pty.wait_for_text(&["before\nended with 0"]).await;
        assert!(pty.is_restored(), "{end:?}");
    }

    let pty = ann.run_in_terminal(&format!("{OPEN_POOL_COMMAND}; echo suspended; read _; fg"));
    pty.wait_for_text(&["1 here"]).await;
    pty.type_keys("half a\x1a").wait_for_text(&["suspended"]).await;
    assert!(pty.is_restored());
    pty.type_keys("\n").wait_for_text(&["1 here", "> half a"]).await;
    hub.end_presence(&ann.status().await.me.device_id, rockpool_proto::meta::v1::ended::Reason::Revoked);
    pty.wait_for_text(&["rockpool: ", "ended with 4"]).await;
    assert!(pty.is_restored());
}

#[tokio::test(flavor = "multi_thread")]
async fn line_mode_can_be_selected_and_shows_own_messages_once() {
    let hub = Hub::start().await;
    let ann = TestDevice::open(&hub, "ann").await;
    for (script, word, shown) in [
        (format!("{OPEN_POOL_COMMAND} --plain"), "limpet", "device> limpet"),
        (format!("ROCKPOOL_PLAIN=1 {OPEN_POOL_COMMAND}"), "mussel", "device> mussel"),
        (format!("TERM=dumb {OPEN_POOL_COMMAND}"), "urchin", "* said as"),
    ] {
        let pty = ann.run_in_terminal(&format!("echo before; {script}"));
        pty.wait_until("the prompt", |text| text.contains("is open") && text.contains("\n>")).await;
        pty.type_keys(&format!("{word} {}\r", "x".repeat(120))).wait_for_text(&["before", "is open", shown]).await;
        assert_eq!(pty.screen_text().matches(word).count(), 1, "{}", pty.screen_text());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn line_mode_erases_the_typed_line_and_no_message_that_arrives_meanwhile() {
    let hub = Hub::start().await;
    let ann = TestDevice::open(&hub, "ann").await;
    let pty = open_chat(&ann, "--plain").await;
    pty.resize(100, 1_000);
    for round in 0..100 {
        let news = [0, 1, 2].map(|number| format!("news {round}.{number}"));
        futures::future::join_all(news.iter().map(|text| ann.send_text(text))).await;
        pty.type_keys(&format!("typed {round}.\r")).wait_for_text(&[&format!("device> typed {round}.")]).await;
    }
    pty.wait_until("all news", |text| text.matches("news").count() == 300).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_line_typed_during_an_event_burst_is_sent() {
    let hub = Hub::start().await;
    let ann = TestDevice::open(&hub, "ann").await;
    let pty = ann.run_in_terminal(&format!("{OPEN_POOL_COMMAND} --plain"));
    pty.wait_until("the prompt", |text| text.contains("is open") && text.contains("\n>")).await;
    for round in 0..10 {
        // Use a line so long that the editor is still reading it when the events arrive.
        let line = format!("{round}{}", "é".repeat(1_500));
        pty.type_keys(&format!("{line}\r"));
        futures::future::join_all((0..5).map(|_| ann.send_text("news"))).await;
        ann.wait_for_message(&line).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lines_that_arrive_at_once_are_all_stored_before_the_chat_ends() {
    for option in ["", "--plain"] {
        let hub = Hub::start().await;
        let ann = TestDevice::open(&hub, "ann").await;
        let pty = open_chat(&ann, option).await;
        let lines = Vec::from_iter((0..200).map(|number| format!("pay {number} euros")));
        pty.type_keys(&format!("{}\r/quit\r", lines.join("\r"))).wait_for_text(&["ended with 0"]).await;
        assert_eq!(stored_texts(&ann).await, lines);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn open_switches_the_chat_to_another_pool() {
    for option in ["", "--plain"] {
        let hub = Hub::start().await;
        let ann = TestDevice::open(&hub, "ann").await;
        let pty = open_chat(&ann, option).await;
        let mut pools = ann.home.known_pools().unwrap();
        pools.push(KnownPool { pool_id: "71".repeat(16), name: "crew".into(), ..pools[0].clone() });
        ann.home.save_known_pools(&pools).unwrap();
        pty.type_keys("/open crew --trust-cluster\rfor the crew\r").wait_for_text(&["crew is open", "\n>"]).await;
        pty.type_keys("ahoy\r").wait_for_text(&[":1 ", "ahoy"]).await;
        ann.expect(&["status"], 0, &["crew"]).await;
        pty.type_keys("/close --yes\r").wait_for_text(&["ended with 0"]).await;
        assert!(pty.is_restored());
        assert!(!ann.expect(&["history", "--pool", "test"], 0, &[]).await.contains("for the crew"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn chat_shows_an_upload_while_it_runs() {
    let hub = Hub::start().await;
    let (ann, bob) = open_pair(&hub).await;
    fs::write(ann.folder().join("chart"), pseudo_random_bytes(1, 8 << 20)).unwrap();
    let (offer, pty) = (ann.send_to(&bob, &["chart"]).await, open_chat(&ann, "").await);
    ann.send_request(Request::LimitRates { upload: Some(100_000), download: None }).await.unwrap();
    let _download = bob.start_download(&offer, &bob.folder().join("in"), 0).await;
    pty.wait_for_text(&["↑ chart", "to bob"]).await;
    ann.send_request(Request::LimitRates { upload: Some(0), download: None }).await.unwrap();
    pty.wait_until_text_gone("↑ chart").await;
}

async fn open_chat(device: &TestDevice, option: &str) -> Pty {
    let pty = device.run_in_terminal(&format!("{OPEN_POOL_COMMAND} {option}"));
    pty.wait_for_text(&["\n>"]).await;
    pty
}

async fn stored_texts(device: &TestDevice) -> Vec<String> {
    let Ok(Reply::History(stored)) = device.send_request(Request::History { limit: 500, before: None }).await else {
        panic!("no history")
    };
    stored.into_iter().map(|message| message.text).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn typed_ahead_secret_is_never_sent_and_a_tab_stays() {
    for option in ["", "--plain"] {
        let hub = Hub::start().await;
        let ann = TestDevice::open(&hub, "ann").await;
        let pty = open_chat(&ann, option).await;
        pty.type_keys("/password --typo\rhunter2\rhunter3\r").wait_for_text(&["Usage"]).await;
        // Keys count again only once the command has ended.
        wait_until(async || {
            pty.type_keys("12\t50\r");
            tokio::time::sleep(Duration::from_millis(500)).await;
            stored_texts(&ann).await.iter().any(|text| text.starts_with("12"))
        })
        .await;
        let texts = stored_texts(&ann).await;
        assert!(!texts.concat().contains("hunter") && texts.contains(&"12\t50".into()), "{option}: {texts:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn typed_ahead_text_is_shown_when_the_pool_closes() {
    for (option, last) in [("", "last words"), ("--plain", "/close --yes\rlast words\r")] {
        let hub = Hub::start().await;
        let mut ann = TestDevice::open(&hub, "ann").await;
        let pty = open_chat(&ann, option).await;
        pty.type_keys(last).wait_for_text(&["last words"]).await;
        ann.close().await;
        pty.wait_for_text(&["not sent: last words", "ended with"]).await;
    }
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn typed_ahead_line_that_the_terminal_has_cut_is_refused() {
    let hub = Hub::start().await;
    let ann = TestDevice::open(&hub, "ann").await;
    let pty = ann.run_in_terminal(&format!("TERM=dumb {OPEN_POOL_COMMAND}"));
    pty.wait_for_text(&["is open"]).await;
    pty.type_keys(&format!("{}\r{}\rshort\r", "x".repeat(4_500), "é".repeat(2_500)));
    wait_until(async || !stored_texts(&ann).await.is_empty()).await;
    assert_eq!(stored_texts(&ann).await, ["short"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn signal_during_a_burst_leaves_its_last_line_stored_or_shown() {
    for option in ["", "--plain"] {
        let hub = Hub::start().await;
        let ann = TestDevice::open(&hub, "ann").await;
        let pty = open_chat(&ann, option).await;
        pty.type_keys(&format!("{}last\r", "a\r".repeat(300)));
        ann.wait_for_message("a").await;
        pty.signal(Signal::TERM);
        pty.wait_for_text(&["ended with 0"]).await;
        let is_stored = stored_texts(&ann).await.contains(&"last".into());
        assert!(is_stored || pty.screen_text().contains("not sent: last"), "{option}");
    }
}
