//! Tests with several daemons in one process, using real links on loopback and a fake cluster.

mod accepting;
mod attachments;
mod backup;
mod chat;
mod content;
mod damaged_home;
mod delivery;
mod downloaded_files;
mod folders;
mod following;
mod local;
mod messaging;
mod offers;
mod pasting;
mod removal;
mod resuming;
mod stored_pools;
mod uploads;
mod versions;
mod warnings;

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::hub::{self, Hub};
use rockpool_peer::api::{
    Allowed, ApiError, BegunView, ContentsView, DownloadView, ErrorCode, Event, MessageView, OfferView, RenamedView,
    RenamedWhy, Reply, ReplyBody, Request, StatusView,
};
use rockpool_peer::daemon::Daemon;
use rockpool_peer::home::HomeFolder;
use tokio::sync::mpsc;
use tokio::time::Instant;

const DEADLINE: Duration = Duration::from_secs(30);
const ALLOW_ALL_FILES: Allowed = Allowed { hidden: true, executable: true };

struct TestDevice {
    _folder: tempfile::TempDir,
    home: HomeFolder,
    daemon: Option<Daemon>,
    name: &'static str,
}

impl TestDevice {
    async fn open(hub: &Hub, name: &'static str) -> TestDevice {
        let folder = tempfile::tempdir().unwrap();
        let home = HomeFolder::open(Some(&folder.path().join("home"))).unwrap();
        let daemon = Some(hub::start_daemon(&home, name, hub.address).await);
        TestDevice { _folder: folder, home, daemon, name }
    }

    fn daemon(&self) -> &Daemon {
        self.daemon.as_ref().expect("the daemon is running")
    }

    async fn close(&mut self) {
        self.daemon.take().expect("the daemon is running").stop().await.unwrap();
    }

    async fn reopen(&mut self, hub: &Hub) {
        self.daemon = Some(hub::start_daemon(&self.home, self.name, hub.address).await);
    }

    async fn send_request(&self, request: Request) -> Result<Reply, ApiError> {
        wait_for_final_reply(&mut self.daemon().ask(request).await).await
    }

    async fn send_text(&self, text: &str) -> MessageView {
        match self.send_request(Request::Say { text: text.into() }).await {
            Ok(Reply::Message(message)) => message,
            other => panic!("{other:?}"),
        }
    }

    async fn history(&self) -> Vec<MessageView> {
        match self.send_request(Request::History { limit: 100, before: None }).await {
            Ok(Reply::History(messages)) => messages,
            other => panic!("{other:?}"),
        }
    }

    async fn status(&self) -> StatusView {
        match self.send_request(Request::Status).await {
            Ok(Reply::Status(status)) => status,
            other => panic!("{other:?}"),
        }
    }

    async fn offers(&self) -> Vec<OfferView> {
        match self.send_request(Request::Offers).await {
            Ok(Reply::Offers(offers)) => offers,
            other => panic!("{other:?}"),
        }
    }

    async fn offer(&self, path: &Path) -> OfferView {
        match self.send_request(Request::Send { paths: vec![path.to_owned()], portable: false }).await {
            Ok(Reply::Offered(offer)) => offer,
            other => panic!("{other:?}"),
        }
    }

    async fn download(&self, offer: &str, to: &Path) -> Result<DownloadView, ApiError> {
        self.download_with(offer, to, Allowed::default()).await
    }

    async fn download_with(&self, offer: &str, to: &Path, allow: Allowed) -> Result<DownloadView, ApiError> {
        match self.send_request(Request::Get { offer: offer.into(), to: to.to_owned(), allow }).await? {
            Reply::Downloaded(download) => Ok(download),
            other => panic!("{other:?}"),
        }
    }

    async fn contents(&self, offer: &str) -> ContentsView {
        match self.send_request(Request::Contents { offer: offer.into() }).await {
            Ok(Reply::Contents(contents)) => contents,
            other => panic!("{other:?}"),
        }
    }

    /// Runs the program in this device's home. Returns its exit status, and its standard output and error.
    async fn run(&self, arguments: &[&str]) -> (i32, String) {
        let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_rockpool"));
        command.env("ROCKPOOL_HOME", self.home.root()).current_dir(self.folder()).args(arguments).kill_on_drop(true);
        let output = command.stdin(std::process::Stdio::null()).output();
        let output = tokio::time::timeout(2 * DEADLINE, output).await.expect("the command ends in time").unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(!text.contains("panicked"), "{arguments:?}: {text}");
        (output.status.code().expect("no signal ended it"), text)
    }

    /// Runs the program, which must end with this status and print each of `parts`. Returns all that it printed.
    async fn expect(&self, arguments: &[&str], status: i32, parts: &[&str]) -> String {
        let (found, text) = self.run(arguments).await;
        assert!(found == status && parts.iter().all(|part| text.contains(part)), "{arguments:?}: {found}: {text}");
        text
    }

    /// Runs `send` with these arguments, and returns the offer's id once `receiver` has the offer.
    async fn send_to(&self, receiver: &TestDevice, arguments: &[&str]) -> String {
        let printed = self.expect(&[&["send", "--json"][..], arguments].concat(), 0, &[]).await;
        let offer = printed.lines().find_map(|line| serde_json::from_str::<OfferView>(line).ok()).expect("an offer");
        receiver.wait_for_offer(&offer.id).await;
        offer.id
    }

    /// Starts a download, and returns its replies once `done_bytes` have arrived.
    async fn start_download(&self, offer: &str, to: &Path, done_bytes: u64) -> mpsc::Receiver<ReplyBody> {
        let request = Request::Get { offer: offer.into(), to: to.to_owned(), allow: Allowed::default() };
        let mut lines = self.daemon().ask(request).await;
        if done_bytes == 0 {
            return lines;
        }
        loop {
            match tokio::time::timeout(DEADLINE, lines.recv()).await.expect("progress in time").unwrap() {
                ReplyBody::Event(Event::Progress(progress)) if progress.done_bytes >= done_bytes => return lines,
                ReplyBody::Event(_) => {}
                other => panic!("{other:?}"),
            }
        }
    }

    async fn uploads(&self) -> Vec<rockpool_peer::api::UploadView> {
        match self.send_request(Request::Uploads).await {
            Ok(Reply::Uploads(uploads)) => uploads,
            other => panic!("{other:?}"),
        }
    }

    async fn texts(&self) -> Vec<String> {
        self.history().await.into_iter().map(|message| message.text).collect()
    }

    async fn wait_for_links(&self, count: usize) {
        wait_until(async || self.status().await.linked.len() == count).await;
    }

    async fn wait_for_offer(&self, id: &str) {
        wait_until(async || self.offers().await.iter().any(|offer| offer.id == id)).await;
    }

    async fn wait_for_message(&self, text: &str) {
        wait_until(async || self.history().await.iter().any(|message| message.text == text)).await;
    }
}

/// Opens two linked devices, `ann` and `bob`.
async fn open_pair(hub: &Hub) -> (TestDevice, TestDevice) {
    let (ann, bob) = (TestDevice::open(hub, "ann").await, TestDevice::open(hub, "bob").await);
    bob.wait_for_links(1).await;
    (ann, bob)
}

/// Writes files below `folder`, creating their parents.
fn write_files(folder: &Path, files: &[(&str, &str)]) {
    for (name, content) in files {
        fs::create_dir_all(folder.join(name).parent().unwrap()).unwrap();
        fs::write(folder.join(name), content).unwrap();
    }
}

/// Returns the files below `folder` as `path=content`, in order.
fn list_files(folder: &Path) -> Vec<String> {
    let files = read_folder_tree(folder).into_iter().filter_map(|(path, content, _)| Some((path, content?)));
    files.map(|(path, content)| format!("{}={:.20}", path.display(), String::from_utf8_lossy(&content))).collect()
}

async fn wait_until(mut holds: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + DEADLINE;
    while !holds().await {
        assert!(Instant::now() < deadline, "timed out waiting for the condition");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Waits for a request's final reply, skipping its events.
async fn wait_for_final_reply(lines: &mut mpsc::Receiver<ReplyBody>) -> Result<Reply, ApiError> {
    let read = async {
        loop {
            match lines.recv().await.expect("every request is answered") {
                ReplyBody::Event(_) => {}
                ReplyBody::Ok(reply) => return Ok(reply),
                ReplyBody::Error(error) => return Err(error),
            }
        }
    };
    tokio::time::timeout(DEADLINE, read).await.expect("an answer in time")
}

/// Returns deterministic pseudo-random bytes.
fn pseudo_random_bytes(seed: u8, bytes: usize) -> Vec<u8> {
    let mut content = vec![0; bytes];
    blake3::Hasher::new_derive_key("test content").update(&[seed]).finalize_xof().fill(&mut content);
    content
}

fn read_folder_tree(folder: &Path) -> Vec<(PathBuf, Option<Vec<u8>>, bool)> {
    fn walk(root: &Path, at: &Path, found: &mut Vec<(PathBuf, Option<Vec<u8>>, bool)>) {
        for entry in fs::read_dir(at).unwrap() {
            let path = entry.unwrap().path();
            let name = path.strip_prefix(root).unwrap().to_owned();
            if path.is_dir() {
                found.push((name, None, false));
                walk(root, &path, found);
            } else {
                let executable = fs::metadata(&path).unwrap().permissions().mode() & 0o100 != 0;
                found.push((name, Some(fs::read(&path).unwrap()), executable));
            }
        }
    }
    let mut found = Vec::new();
    walk(folder, folder, &mut found);
    found.sort();
    found
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o7777
}

fn count_dir_entries(folder: &Path) -> usize {
    fs::read_dir(folder).unwrap().count()
}
