//! Tests of the real `rockpool` binary against an in-process daemon.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use crate::hub::{self, Hub};
use rockpool_peer::api::{Event, OfferView, Reply, ReplyBody, Request, StatusView};
use rockpool_peer::daemon::Daemon;
use rockpool_peer::home::HomeFolder;
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};
use tokio::time::timeout;

const DEADLINE: Duration = Duration::from_secs(60);

struct Device {
    folder: tempfile::TempDir,
    home: HomeFolder,
    daemon: Daemon,
}

impl Device {
    async fn open(hub: &Hub, name: &str) -> Device {
        let folder = tempfile::tempdir().unwrap();
        let home = HomeFolder::open(Some(&folder.path().join("home"))).unwrap();
        let daemon = hub::start_daemon(&home, name, hub.address).await;
        Device { folder, home, daemon }
    }

    fn path(&self) -> &Path {
        self.folder.path()
    }

    async fn send_request(&self, request: Request) -> Reply {
        let mut lines = self.daemon.ask(request).await;
        loop {
            match timeout(DEADLINE, lines.recv()).await.expect("in time").expect("an answer") {
                ReplyBody::Ok(reply) => return reply,
                ReplyBody::Event(_) => {}
                ReplyBody::Error(error) => panic!("{error}"),
            }
        }
    }

    async fn create_and_offer_file(&self, name: &str, bytes: usize) -> OfferView {
        let file = self.path().join(name);
        std::fs::write(&file, &Vec::from_iter(0..251).repeat(bytes.div_ceil(251))[..bytes]).unwrap();
        match self.send_request(Request::Send { paths: vec![file], portable: false }).await {
            Reply::Offered(offer) => offer,
            other => panic!("{other:?}"),
        }
    }

    async fn status(&self) -> StatusView {
        match self.send_request(Request::Status).await {
            Reply::Status(status) => status,
            other => panic!("{other:?}"),
        }
    }

    /// Waits until this device knows the offer.
    async fn wait_for_offer(&self, id: &str) {
        let seen = async {
            loop {
                match self.send_request(Request::Offers).await {
                    Reply::Offers(offers) if offers.iter().any(|offer| offer.id == id) => return,
                    _ => tokio::time::sleep(Duration::from_millis(10)).await,
                }
            }
        };
        timeout(DEADLINE, seen).await.expect("the offer arrives");
    }

    fn spawn_cli(&self, arguments: &[&str]) -> Child {
        Command::new(env!("CARGO_BIN_EXE_rockpool"))
            .arg("--home")
            .arg(self.home.root())
            .args(arguments)
            .env("HOME", self.path())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .unwrap()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn get_stops_its_download_on_any_termination_signal() {
    let hub = Hub::start().await;
    let (ann, bob) = (Device::open(&hub, "ann").await, Device::open(&hub, "bob").await);
    for signal in [Signal::INT, Signal::TERM, Signal::HUP] {
        let offer = ann.create_and_offer_file(&format!("{signal:?}"), 200 << 20).await;
        bob.wait_for_offer(&offer.id).await;
        // On a busy machine the download may finish before the signal arrives; retry in that case.
        while !signal_interrupts_get(&bob, &offer.id, signal).await {
            std::fs::remove_dir_all(bob.path().join("in")).unwrap();
        }
        bob.send_request(Request::Cancel { offer: offer.id, discard: true }).await;
    }
}

/// Signals a running `get`, and returns whether the signal arrived before the download finished.
async fn signal_interrupts_get(bob: &Device, offer: &str, signal: Signal) -> bool {
    let mut events = bob.daemon.ask(Request::Subscribe).await;
    let mut get = bob.spawn_cli(&["get", offer, "--to=~/in"]);
    let under_way = async {
        loop {
            match events.recv().await.expect("events") {
                ReplyBody::Event(Event::Progress(progress)) if progress.done_bytes > 0 => return,
                _ => {}
            }
        }
    };
    timeout(DEADLINE, under_way).await.expect("the download begins");
    let process = Pid::from_raw(i32::try_from(get.id().unwrap()).unwrap()).unwrap();
    kill_process(process, signal).unwrap();
    let ended = timeout(DEADLINE, get.wait()).await.expect("it ends").unwrap();
    if ended.success() {
        return false;
    }
    assert_eq!(ended.code(), Some(130), "{signal:?}");
    assert_eq!(bob.status().await.downloads, Vec::<String>::new(), "{signal:?}");
    let parts = std::fs::read_dir(bob.path().join("in")).unwrap().count();
    assert_eq!(parts, 1, "the partial download is kept, under the user's home directory");
    true
}

#[tokio::test(flavor = "multi_thread")]
async fn get_lists_contents_and_prompts_only_on_a_terminal() {
    let hub = Hub::start().await;
    let (ann, bob) = (Device::open(&hub, "ann").await, Device::open(&hub, "bob").await);
    let offer = ann.create_and_offer_file(".profile", 9).await;
    bob.wait_for_offer(&offer.id).await;
    let to = bob.path().join("in");
    let get = ["get", &offer.id, "--to", to.to_str().unwrap()];

    // `script` runs the command on a pseudo-terminal.
    let program = env!("CARGO_BIN_EXE_rockpool");
    let typed = format!("{program} --home {} {}", bob.home.root().display(), get.join(" "));
    for (answer, code) in [("n\n", 130), ("y\n", 0)] {
        let mut script = Command::new("script");
        script.args(["-qec", &typed, "/dev/null"]).stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut script = script.spawn().unwrap();
        let mut said = script.stdout.take().unwrap();
        let mut text = Vec::new();
        let asked = async {
            while !text.ends_with(b"[Y/n] ") {
                assert_ne!(said.read_buf(&mut text).await.unwrap(), 0, "{}", String::from_utf8_lossy(&text));
            }
        };
        timeout(DEADLINE, asked).await.expect("a question");
        let listed = String::from_utf8_lossy(&text).into_owned();
        assert!(listed.contains("Hidden: .profile; without --hidden"), "{listed}");
        assert!(!to.exists(), "nothing is downloaded before confirmation");
        script.stdin.as_mut().unwrap().write_all(answer.as_bytes()).await.unwrap();
        let rest = async {
            said.read_to_end(&mut text).await.unwrap();
            script.wait().await.unwrap()
        };
        let ended = timeout(DEADLINE, rest).await.expect("it ends");
        assert_eq!(ended.code(), Some(code), "{}", String::from_utf8_lossy(&text));
    }
    assert!(to.join("%2Eprofile").exists());

    // Without a terminal there is no prompt.
    std::fs::remove_dir_all(&to).unwrap();
    let ended = timeout(DEADLINE, bob.spawn_cli(&[&get[..], &["--hidden"]].concat()).wait()).await.expect("it ends");
    assert!(ended.unwrap().success());
    assert!(to.join(".profile").exists());
}
