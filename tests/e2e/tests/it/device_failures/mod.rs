//! End-to-end tests of failures that users can meet: cluster outages, killed processes, full disks, and invalid invites
//! and sessions. No sent or received data may be lost, and each error must explain its cause.

mod access;
mod following;
mod second_copies;
mod whispered_files;

use anyhow::{Context, Result};
use rockpool_e2e::device::Outcome;
use rockpool_e2e::{Cluster, Device, OpenPool, SmallDisk, files, wait_until};
use rockpool_peer::client::Invite;
use rockpool_peer::store::{PoolView, Store};
use rockpool_peer_core::{Table, View};
use serde_json::Value;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::process::{Child, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

const PASSWORD: &str = "correct horse battery";
const POOL: &str = "reef";
const DEADLINE: Duration = Duration::from_secs(30);
/// Time limit for a download, allowing for the several seconds that it takes to detect a dead sender.
const DOWNLOAD_DEADLINE: Duration = Duration::from_secs(60);

/// Test fixture: one node, and one device each for Ann and Bob, in one pool.
struct Fixture {
    folder: tempfile::TempDir,
    cluster: Cluster,
    ann: Device,
    bob: Device,
}

impl Fixture {
    fn new() -> Result<Fixture> {
        let folder = tempfile::tempdir()?;
        let cluster = Cluster::start(folder.path(), 1)?;
        let address = cluster.address()?;
        let ann = Device::new(folder.path(), "ann-laptop", &address)?;
        let bob = Device::new(folder.path(), "bob-desktop", &address)?;
        ann.sign_up("ann", "Ann", PASSWORD)?;
        bob.sign_up("bob", "Bob", PASSWORD)?;
        ann.must(&["pool", "create", POOL])?;
        let fixture = Fixture { folder, cluster, ann, bob };
        fixture.bob.must_with(&["pool", "join", "-"], &fixture.invite(&[])?)?;
        Ok(fixture)
    }

    fn invite(&self, options: &[&str]) -> Result<String> {
        let invite = self.ann.must(&[&["pool", "invite", POOL], options].concat())?;
        Ok(invite["invite"].as_str().context("an invite")?.to_owned())
    }

    /// Opens the pool on both devices and waits until they are linked.
    fn open_and_link(&self) -> Result<(OpenPool, OpenPool)> {
        let (mut at_ann, mut at_bob) = (self.ann.open(POOL)?, self.bob.open(POOL)?);
        at_ann.wait_linked("bob-desktop")?;
        at_bob.wait_linked("ann-laptop")?;
        Ok((at_ann, at_bob))
    }

    /// Has Ann offer a generated file of the given size. Returns the offer's id once Bob has received the offer.
    fn offer_generated_file(&self, name: &str, bytes: u64, at_bob: &mut OpenPool) -> Result<String> {
        let path = self.folder.path().join(name);
        files::generate(&path, bytes, bytes)?;
        let offer = self.ann.must(&["send", path_as_utf8(&path)?])?;
        at_bob.wait_for("the offer", DEADLINE, |event| event["event"] == "offer" && event["id"] == offer["id"])?;
        Ok(offer["id"].as_str().context("an offer has an id")?.to_owned())
    }

    fn assert_download_matches(&self, name: &str, to: &Path) -> Result<()> {
        assert_eq!(files::hash(&self.folder.path().join(name))?, files::hash(&to.join(name))?);
        assert_eq!(std::fs::read_dir(to)?.count(), 1, "nothing else stays in {}", to.display());
        Ok(())
    }
}

fn path_as_utf8(path: &Path) -> Result<&str> {
    path.to_str().context("the path is not UTF-8")
}

/// A running `rockpool get`.
struct RunningDownload {
    child: Child,
    lines: Receiver<Value>,
    deadline: Instant,
}

impl RunningDownload {
    fn start(device: &Device, offer: &str, to: &Path) -> Result<RunningDownload> {
        let mut child = device.command(&["get", offer, "--to", path_as_utf8(to)?])?.stdout(Stdio::piped()).spawn()?;
        let stdout = BufReader::new(child.stdout.take().context("standard output is piped")?);
        let (sender, lines) = channel();
        std::thread::spawn(move || {
            let values = stdout.lines().map_while(|line| serde_json::from_str(&line.ok()?).ok());
            values.take_while(|value: &Value| sender.send(value.clone()).is_ok()).for_each(drop);
        });
        Ok(RunningDownload { child, lines, deadline: Instant::now() + DOWNLOAD_DEADLINE })
    }

    /// Returns the next line of output, or `None` at the end.
    fn next_output_line(&mut self) -> Result<Option<Value>> {
        match self.lines.recv_timeout(self.deadline.saturating_duration_since(Instant::now())) {
            Ok(line) => Ok(Some(line)),
            Err(RecvTimeoutError::Disconnected) => Ok(None),
            Err(RecvTimeoutError::Timeout) => {
                self.child.kill()?;
                anyhow::bail!("the download did not end within {DOWNLOAD_DEADLINE:?}")
            }
        }
    }

    /// Waits until the download has received `bytes`.
    fn wait_until_received(&mut self, bytes: u64) -> Result<()> {
        while let Some(event) = self.next_output_line()? {
            if event["event"] == "progress" && event["done_bytes"].as_u64().is_some_and(|done| done >= bytes) {
                return Ok(());
            }
        }
        anyhow::bail!("the download ended before {bytes} bytes had arrived")
    }

    /// Waits for the download to end, and returns the exit status and the last line of output.
    fn finish(mut self) -> Result<(Option<i32>, Value)> {
        let mut last = Value::Null;
        while let Some(line) = self.next_output_line()? {
            last = line;
        }
        Ok((self.child.wait()?.code(), last))
    }
}

#[track_caller]
fn assert_refused(outcome: Result<Outcome>, code: i32, sentence: &str) {
    let outcome = outcome.expect("the command runs");
    let said = outcome.json["error"]["message"].as_str().unwrap_or_default();
    assert!(said.contains(sentence), "{}{} lacks {sentence:?}", outcome.stdout, outcome.stderr);
    assert_eq!(outcome.code, Some(code), "{said}");
}

fn history_texts(device: &Device) -> Result<Vec<String>> {
    let history = device.must(&["history", "-n", "1000"])?;
    let messages = history.as_array().context("a list of messages")?;
    Ok(messages.iter().filter_map(|message| message["text"].as_str().map(str::to_owned)).collect())
}

#[test]
fn linked_devices_keep_chatting_and_sharing_while_cluster_is_down() -> Result<()> {
    let mut fixture = Fixture::new()?;
    let (mut at_ann, mut at_bob) = fixture.open_and_link()?;
    // A new pool's first key comes through the cluster, and links may be up before it.
    fixture.ann.must(&["say", "hello"])?;
    at_bob.wait_message("hello")?;
    fixture.cluster.nodes[0].kill9()?;
    for at in [&mut at_ann, &mut at_bob] {
        let lost = |event: &Value| event["event"] == "cluster" && event["connected"] == false;
        let (_, news) = at.wait_for("the news", DEADLINE, lost)?;
        assert!(news["text"].as_str().is_some_and(|text| text.contains("node") && !text.contains("h2")), "{news}");
    }
    fixture.ann.must(&["say", "is anybody there"])?;
    at_bob.wait_message("is anybody there")?;
    fixture.bob.must(&["say", "yes, and no cluster"])?;
    at_ann.wait_message("yes, and no cluster")?;
    let offer = fixture.offer_generated_file("alone", 20_000_000, &mut at_bob)?;
    let to = fixture.folder.path().join("to");
    fixture.bob.must(&["get", &offer, "--to", path_as_utf8(&to)?])?;
    fixture.assert_download_matches("alone", &to)?;
    // Commands that need the cluster fail with an error that names it.
    let refused = fixture.ann.run(&["pool", "invite", POOL])?;
    assert_eq!(refused.code, Some(5), "{}", refused.stdout);
    let said = refused.json["error"]["message"].as_str().unwrap_or_default();
    assert!(said.contains("node") || said.contains("cluster"), "{said}");

    fixture.cluster.nodes[0].start(None)?;
    fixture.cluster.nodes[0].wait_ready()?;
    for at in [&mut at_ann, &mut at_bob] {
        at.wait_for("the cluster's return", DEADLINE, |event| {
            event["event"] == "cluster" && event["connected"] == true
        })?;
    }
    assert_eq!(history_texts(&fixture.ann)?, history_texts(&fixture.bob)?);
    Ok(())
}

#[test]
fn acknowledged_messages_survive_killing_the_device() -> Result<()> {
    let fixture = Fixture::new()?;
    let (mut at_ann, _at_bob) = fixture.open_and_link()?;
    let mut said = Vec::new();
    for number in 0..20 {
        let text = format!("message {number}");
        fixture.ann.must(&["say", &text])?;
        said.push(text);
    }
    at_ann.process.kill9()?;
    let _at_ann = fixture.ann.open(POOL)?;
    assert_eq!(history_texts(&fixture.ann)?, said);
    // The restarted device continues its log, so no counter is used for two messages.
    fixture.ann.must(&["say", "back again"])?;
    said.push("back again".into());
    wait_until("Bob to have all of it", DEADLINE, || (history_texts(&fixture.bob).ok()? == said).then_some(()))
}

#[test]
fn download_resumes_after_receiver_is_killed() -> Result<()> {
    let fixture = Fixture::new()?;
    let (_at_ann, mut at_bob) = fixture.open_and_link()?;
    let bytes = 256 << 20;
    let offer = fixture.offer_generated_file("film", bytes, &mut at_bob)?;
    let to = fixture.folder.path().join("to");
    let mut get = RunningDownload::start(&fixture.bob, &offer, &to)?;
    get.wait_until_received(160 << 20)?;
    at_bob.process.kill9()?;
    let (code, _) = get.finish()?;
    assert_ne!(code, Some(0), "the waiting command fails");
    assert!(!to.join("film").exists(), "a partial file must not have the final name");

    let mut at_bob = fixture.bob.open(POOL)?;
    at_bob.wait_linked("ann-laptop")?;
    let done = fixture.bob.must(&["get", &offer, "--to", path_as_utf8(&to)?])?;
    let again = done["received_bytes"].as_u64().context("a number")?;
    // The resumed download may fetch the second quarter of the file again, because its journal may not have been synced
    // before the kill.
    assert!(again <= bytes * 3 / 4, "{again} bytes came again");
    fixture.assert_download_matches("film", &to)
}

#[test]
fn download_resumes_after_sender_is_killed() -> Result<()> {
    let fixture = Fixture::new()?;
    let (mut at_ann, mut at_bob) = fixture.open_and_link()?;
    let bytes = 256 << 20;
    let offer = fixture.offer_generated_file("film", bytes, &mut at_bob)?;
    let to = fixture.folder.path().join("to");
    let mut get = RunningDownload::start(&fixture.bob, &offer, &to)?;
    get.wait_until_received(60 << 20)?;
    at_ann.process.kill9()?;
    let _at_ann = fixture.ann.open(POOL)?;
    let (code, last) = get.finish()?;
    assert_eq!(code, Some(0), "{last}");
    let received = last["received_bytes"].as_u64().context("a number")?;
    assert!(received < bytes + (64 << 20), "{received} bytes in all");
    fixture.assert_download_matches("film", &to)
}

#[test]
fn download_reports_full_disk_and_succeeds_once_space_is_freed() -> Result<()> {
    let mut fixture = Fixture::new()?;
    let mut disk = SmallDisk::new(&fixture.folder.path().join("small"), 32 << 20, 16 << 20)?;
    fixture.bob.file_bytes_max = disk.file_bytes_max();
    let (_at_ann, mut at_bob) = fixture.open_and_link()?;
    let offer = fixture.offer_generated_file("film", 64 << 20, &mut at_bob)?;
    let to = disk.path.join("to");
    assert_refused(fixture.bob.run(&["get", &offer, "--to", path_as_utf8(&to)?]), 6, disk.full_text());
    assert!(!to.join("film").exists());

    disk.enlarge()?;
    if fixture.bob.file_bytes_max.take().is_some() {
        at_bob.process.terminate(DEADLINE)?;
        at_bob = fixture.bob.open(POOL)?;
        at_bob.wait_linked("ann-laptop")?;
    }
    fixture.bob.must(&["get", &offer, "--to", path_as_utf8(&to)?])?;
    fixture.assert_download_matches("film", &to)
}

#[test]
fn download_reports_disk_filling_midway_and_resumes_later() -> Result<()> {
    let fixture = Fixture::new()?;
    let mut disk = SmallDisk::new(&fixture.folder.path().join("small"), 24 << 20, 1 << 20)?;
    let (_at_ann, mut at_bob) = fixture.open_and_link()?;
    // Small files use more disk space than their size, so the download passes the initial check for free space.
    let folder = fixture.folder.path().join("notes");
    std::fs::create_dir(&folder)?;
    for number in 0..8_000 {
        std::fs::write(folder.join(format!("note {number}")), number.to_string())?;
    }
    let offer = fixture.ann.must(&["send", path_as_utf8(&folder)?])?;
    let offer = offer["id"].as_str().context("an offer has an id")?;
    at_bob.wait_for("the offer", DEADLINE, |event| event["event"] == "offer" && event["id"] == offer)?;
    let to = path_as_utf8(&disk.path)?.to_owned();
    // If the small disk is not a real mount, it is only a file size limit, which small files never reach.
    if disk.file_bytes_max().is_none() {
        assert_refused(fixture.bob.run(&["get", offer, "--to", &to]), 6, "the disk is full");
        assert_refused(fixture.bob.run(&["get", offer, "--to", &to]), 6, "make room, then get it again");
        disk.enlarge()?;
    }
    fixture.bob.must(&["get", offer, "--to", &to])?;
    let got = std::fs::read_dir(disk.path.join("notes"))?.filter_map(Result::ok);
    assert_eq!(got.filter(|file| !file.file_name().to_string_lossy().ends_with(".part")).count(), 8_000);
    assert_eq!(std::fs::read(disk.path.join("notes/note 7999"))?, b"7999");
    Ok(())
}

#[test]
fn sending_message_reports_full_disk_under_home() -> Result<()> {
    let fixture = Fixture::new()?;
    let disk = SmallDisk::new(&fixture.folder.path().join("small"), 16 << 20, 4 << 20)?;
    let mut phone = Device::new(&disk.path, "ann-phone", &fixture.cluster.address()?)?;
    phone.link(&fixture.ann)?;
    phone.file_bytes_max = disk.file_bytes_max();
    let mut at_phone = phone.open(POOL)?;
    // After this message, the device has its keys and makes no more background writes.
    phone.must(&["say", "hello"])?;
    if disk.file_bytes_max().is_none() {
        let mut filler = std::fs::File::create(disk.path.join("filler"))?;
        while std::io::Write::write_all(&mut filler, &[1; 65_536]).is_ok() {}
    }
    let long = "x".repeat(5_000);
    let refused = (0..4_000)
        .map(|_| phone.run(&["say", &long]))
        .find(|outcome| !matches!(outcome, Ok(said) if said.code == Some(0)));
    assert_refused(refused.context("the disk is full at some time")?, 6, "nothing can be kept any more");
    assert_eq!(at_phone.process.wait(DEADLINE)?.code(), Some(6));
    Ok(())
}

#[test]
fn log_that_cannot_be_written_ends_nothing() -> Result<()> {
    let fixture = Fixture::new()?;
    let mut command = fixture.ann.command(&["pool", "ls"])?;
    command.env("ROCKPOOL_LOG", "trace").stderr(std::fs::OpenOptions::new().write(true).open("/dev/full")?);
    assert_eq!(command.output()?.status.code(), Some(0));
    Ok(())
}

#[test]
fn concurrent_open_commands_report_consistent_results() -> Result<()> {
    let fixture = Fixture::new()?;
    fixture.ann.must(&["pool", "create", "lagoon"])?;
    let open = |pool: &'static str| {
        let device = fixture.ann.clone();
        std::thread::spawn(move || device.run(&["open", pool, "--detach"]))
    };
    for _ in 0..3 {
        let both = [open(POOL), open(POOL)].map(|one| one.join().expect("the thread does not panic"));
        let mut pids = std::collections::BTreeSet::new();
        for outcome in both {
            let outcome = outcome?;
            assert_eq!((outcome.code, &outcome.json["pool"]), (Some(0), &Value::from(POOL)), "{}", outcome.stdout);
            pids.insert(outcome.json["pid"].to_string());
        }
        assert_eq!(pids.len(), 1, "one process has the pool open");
        // The pool can be reopened immediately after it is closed.
        fixture.ann.must(&["close"])?;
        fixture.ann.must(&["open", POOL, "--detach"])?;
        fixture.ann.must(&["close"])?;
    }
    // When two different pools are opened at once, one stays open, and a success always names the requested pool.
    for (pool, one) in [POOL, "lagoon"].map(|pool| (pool, open(pool))) {
        let outcome = one.join().expect("the thread does not panic")?;
        match outcome.code {
            Some(0) => assert_eq!(outcome.json["pool"], pool),
            _ => assert_eq!(outcome.code, Some(5), "{}", outcome.stdout),
        }
    }
    let open = fixture.ann.must(&["status"])?;
    assert!(open["pool"] == POOL || open["pool"] == "lagoon", "{open}");
    fixture.ann.must(&["close"])?;
    Ok(())
}

#[test]
fn chat_restores_terminal_settings_on_exit() -> Result<()> {
    let fixture = Fixture::new()?;
    let program = rockpool_e2e::process::binary("rockpool")?;
    // Leaving the chat waits until its message is delivered.
    let _at_bob = fixture.bob.open(POOL)?;
    for leaves in ["by itself", "because the pool is closed"] {
        // `script` runs the chat in a pseudo-terminal.
        let chat = format!(
            "stty -a > before; {} --home {} open {POOL}; stty -a > after",
            program.display(),
            fixture.ann.home.display()
        );
        let mut script = std::process::Command::new("script");
        script.args(["-qec", &chat, "/dev/null"]).current_dir(fixture.folder.path());
        let mut script = script.stdin(Stdio::piped()).stdout(Stdio::null()).spawn()?;
        wait_until("the chat", DEADLINE, || fixture.ann.run(&["status"]).ok().filter(|status| status.code == Some(0)))?;
        let mut stdin = script.stdin.take().context("standard input is piped")?;
        // Types a message first, to make sure that the line editor is active.
        let hello = format!("left {leaves}");
        std::io::Write::write_all(&mut stdin, format!("{hello}\r").as_bytes())?;
        wait_until("what was typed", DEADLINE, || history_texts(&fixture.ann).ok()?.contains(&hello).then_some(()))?;
        match leaves {
            "by itself" => std::io::Write::write_all(&mut stdin, b"/quit\r")?,
            _ => drop(fixture.ann.must(&["close"])?),
        }
        assert!(script.wait()?.success());
        let [before, after] = ["before", "after"].map(|name| std::fs::read_to_string(fixture.folder.path().join(name)));
        assert_eq!(before?, after?, "it left {leaves}");
    }
    Ok(())
}

#[test]
fn rejects_non_utf8_paths_with_clear_error() -> Result<()> {
    use std::os::unix::ffi::OsStrExt;
    let fixture = Fixture::new()?;
    let _at_ann = fixture.ann.open(POOL)?;
    let folder = fixture.folder.path().join(std::ffi::OsStr::from_bytes(b"caf\xe9"));
    std::fs::create_dir(&folder)?;
    std::fs::write(folder.join("menu"), b"tea")?;
    let output = fixture.ann.command(&["send"])?.arg(folder.join("menu")).output()?;
    assert_eq!(output.status.code(), Some(2), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(String::from_utf8_lossy(&output.stdout).contains("not UTF-8"));
    Ok(())
}

#[test]
fn messages_follow_pool_and_device_retention_settings() -> Result<()> {
    let fixture = Fixture::new()?;
    let (mut at_ann, mut at_bob) = fixture.open_and_link()?;
    let shows = |device: &Device, words: &str| device.must(&["history"]).unwrap().to_string().contains(words);
    fixture.ann.must(&["say", "from before"])?;
    at_bob.wait_message("from before")?;
    assert_refused(fixture.bob.run(&["pool", "set", POOL, "--keep", "1s"]), 4, "owner");
    fixture.ann.must(&["pool", "set", POOL, "--keep", "1d"])?;
    assert_refused(fixture.ann.run(&["pool", "set", POOL, "--keep", "1s"]), 2, "--yes");
    fixture.ann.must(&["pool", "set", POOL, "--keep", "1s", "--yes"])?;
    for at in [&mut at_ann, &mut at_bob] {
        at.wait_for("the rule", DEADLINE, |event| event["event"] == "retention" && event["keep_seconds"] == 1)?;
    }
    fixture.ann.must(&["say", "soon gone"])?;
    for device in [&fixture.ann, &fixture.bob] {
        wait_until("the words to go", DEADLINE, || (!shows(device, "soon gone")).then_some(()))?;
        assert!(shows(device, "from before"));
    }
    // Message bodies are stored encrypted beside their key, so the test checks that the ciphertext leaves the file.
    fixture.bob.must(&["close"])?;
    let (pool, mut bodies) = (Invite::parse(&fixture.invite(&[])?)?.pool, Vec::new());
    PoolView::new(Store::open(&fixture.bob.home.join("store.redb"))?, pool, drop).scan(
        Table::Bodies,
        &[],
        &mut |_, body| {
            bodies.push(body.to_vec());
            true
        },
    );
    let sealed = bodies.first().context("the words from before")?;
    let _at_bob = fixture.bob.open(POOL)?;
    assert_refused(fixture.bob.run(&["pool", "keep", POOL, "1s"]), 2, "--yes");
    fixture.bob.must(&["pool", "keep", POOL, "1s", "--yes"])?;
    assert!(!shows(&fixture.bob, "from before") && shows(&fixture.ann, "from before"));
    assert_eq!(fixture.bob.must(&["pool", "show", POOL])?["keep_here_seconds"], 1);
    fixture.ann.must(&["close"])?;
    fixture.bob.must(&["close"])?;
    let holds = |device: &Device| {
        std::fs::read(device.home.join("store.redb"))
            .map(|file| file.windows(sealed.len()).any(|bytes| bytes == sealed))
    };
    assert!(holds(&fixture.ann)? && !holds(&fixture.bob)?);
    let _again = fixture.ann.open(POOL)?;
    assert!(shows(&fixture.ann, "from before"));
    Ok(())
}

#[test]
fn unusual_file_names_are_offered_but_symlinks_are_not() -> Result<()> {
    let fixture = Fixture::new()?;
    let _at_ann = fixture.ann.open(POOL)?;
    let folder = |names: &[&str]| -> Result<std::path::PathBuf> {
        let folder = tempfile::tempdir_in(fixture.folder.path())?.keep();
        names.iter().try_for_each(|name| std::fs::write(folder.join(name), name))?;
        Ok(folder)
    };
    let refused = |names: &[&str], sentence: &str| -> Result<()> {
        assert_refused(fixture.ann.run(&["send", "--portable", path_as_utf8(&folder(names)?)?]), 2, sentence);
        Ok(())
    };
    refused(&["README", "readme"], "it is one with")?;
    refused(&["line\nfeed"], "it holds a control character")?;
    refused(&["..\\up"], "it holds a backslash")?;
    refused(&["NUL.txt"], "it is a device on Windows")?;
    assert_eq!(fixture.ann.must(&["offers"])?.as_array().map(Vec::len), Some(0));

    let odd = folder(&["README", "readme", "a\u{202e}gpj.exe", "line\nfeed", "..\\up", "NUL.txt", "19:20"])?;
    let offered = fixture.ann.run(&["send", path_as_utf8(&odd)?])?;
    assert_eq!((offered.code, &offered.json["files"]), (Some(0), &Value::from(7)), "{}", offered.stdout);
    let deceiving = folder(&["x"])?.join("a\u{202e}gpj.exe");
    std::fs::write(&deceiving, b"x")?;
    let offered = fixture.ann.run(&["send", path_as_utf8(&deceiving)?])?;
    assert_eq!(offered.json["name"], "a\\u{202e}gpj.exe", "{}", offered.stdout);
    assert!(!offered.stdout.contains('\u{202e}'), "{}", offered.stdout);

    let links = folder(&["honest"])?;
    std::os::unix::fs::symlink("/etc/passwd", links.join("passwd"))?;
    let offered = fixture.ann.run(&["send", path_as_utf8(&links)?])?;
    assert_eq!((offered.code, &offered.json["files"]), (Some(0), &Value::from(1)), "{}", offered.stdout);
    assert!(offered.stdout.contains("a symbolic link (links are not followed) is not offered"), "{}", offered.stdout);
    assert_refused(
        fixture.ann.run(&["send", path_as_utf8(&links.join("passwd"))?]),
        2,
        "a symbolic link (links are not followed) cannot be offered",
    );
    Ok(())
}
