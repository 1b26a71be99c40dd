//! Two and three daemons in one process, over real links on loopback and a small relay instead of a cluster.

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
use rockpool_peer::home::Home;
use tokio::sync::mpsc;
use tokio::time::Instant;

const DEADLINE: Duration = Duration::from_secs(30);
const ALL: Allowed = Allowed { hidden: true, executable: true };

struct Person {
    _folder: tempfile::TempDir,
    home: Home,
    daemon: Option<Daemon>,
    name: &'static str,
}

impl Person {
    async fn open(hub: &Hub, name: &'static str) -> Person {
        let folder = tempfile::tempdir().unwrap();
        let home = Home::open(Some(&folder.path().join("home"))).unwrap();
        let daemon = Some(hub::open(&home, name, hub.address).await);
        Person { _folder: folder, home, daemon, name }
    }

    fn daemon(&self) -> &Daemon {
        self.daemon.as_ref().expect("this one is open")
    }

    async fn close(&mut self) {
        self.daemon.take().expect("this one is open").stop().await.unwrap();
    }

    async fn reopen(&mut self, hub: &Hub) {
        self.daemon = Some(hub::open(&self.home, self.name, hub.address).await);
    }

    async fn ask(&self, request: Request) -> Result<Reply, ApiError> {
        answer(&mut self.daemon().ask(request).await).await
    }

    async fn say(&self, text: &str) -> MessageView {
        match self.ask(Request::Say { text: text.into() }).await {
            Ok(Reply::Message(message)) => message,
            other => panic!("{other:?}"),
        }
    }

    async fn history(&self) -> Vec<MessageView> {
        match self.ask(Request::History { limit: 100, before: None }).await {
            Ok(Reply::History(messages)) => messages,
            other => panic!("{other:?}"),
        }
    }

    async fn status(&self) -> StatusView {
        match self.ask(Request::Status).await {
            Ok(Reply::Status(status)) => status,
            other => panic!("{other:?}"),
        }
    }

    async fn offers(&self) -> Vec<OfferView> {
        match self.ask(Request::Offers).await {
            Ok(Reply::Offers(offers)) => offers,
            other => panic!("{other:?}"),
        }
    }

    async fn offer(&self, path: &Path) -> OfferView {
        match self.ask(Request::Send { paths: vec![path.to_owned()], portable: false }).await {
            Ok(Reply::Offered(offer)) => offer,
            other => panic!("{other:?}"),
        }
    }

    async fn get(&self, offer: &str, to: &Path) -> Result<DownloadView, ApiError> {
        self.get_with(offer, to, Allowed::default()).await
    }

    async fn get_with(&self, offer: &str, to: &Path, allow: Allowed) -> Result<DownloadView, ApiError> {
        match self.ask(Request::Get { offer: offer.into(), to: to.to_owned(), allow }).await? {
            Reply::Downloaded(download) => Ok(download),
            other => panic!("{other:?}"),
        }
    }

    async fn look(&self, offer: &str) -> ContentsView {
        match self.ask(Request::Contents { offer: offer.into() }).await {
            Ok(Reply::Contents(contents)) => contents,
            other => panic!("{other:?}"),
        }
    }

    async fn linked(&self, count: usize) {
        until(async || self.status().await.linked.len() == count).await;
    }

    async fn sees_offer(&self, id: &str) {
        until(async || self.offers().await.iter().any(|offer| offer.id == id)).await;
    }

    async fn hears(&self, text: &str) {
        until(async || self.history().await.iter().any(|message| message.text == text)).await;
    }
}

async fn until(mut holds: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + DEADLINE;
    while !holds().await {
        assert!(Instant::now() < deadline, "it did not come to hold");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// The last line of an answer.
async fn answer(lines: &mut mpsc::Receiver<ReplyBody>) -> Result<Reply, ApiError> {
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

/// Bytes that no two offsets share.
fn content(seed: u8, bytes: usize) -> Vec<u8> {
    let mut content = vec![0; bytes];
    blake3::Hasher::new_derive_key("test content").update(&[seed]).finalize_xof().fill(&mut content);
    content
}

fn tree(folder: &Path) -> Vec<(PathBuf, Option<Vec<u8>>, bool)> {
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

#[tokio::test(flavor = "multi_thread")]
async fn people_talk_and_all_see_the_same_order_also_after_a_restart() {
    let hub = Hub::start().await;
    let mut ann = Person::open(&hub, "ann").await;
    let bob = Person::open(&hub, "bob").await;
    ann.linked(1).await;
    bob.linked(1).await;
    ann.say("hello bob").await;
    bob.hears("hello bob").await;
    bob.say("hello ann").await;
    ann.hears("hello ann").await;
    let (hers, his) = (ann.history().await, bob.history().await);
    assert_eq!(hers.len(), 2);
    let ids = |messages: &[MessageView]| messages.iter().map(|message| message.id.clone()).collect::<Vec<_>>();
    assert_eq!(ids(&hers), ids(&his));
    assert_eq!(his[0].from.author, "ann");
    assert!(!his[0].from.this_device && his[1].from.this_device);

    ann.close().await;
    bob.say("are you there").await;
    ann.reopen(&hub).await;
    ann.hears("are you there").await;
    assert_eq!(ids(&ann.history().await), ids(&bob.history().await));
    let taken_back = ann.history().await[0].id.clone();
    ann.ask(Request::Retract { message: taken_back.clone() }).await.unwrap();
    until(async || bob.history().await.iter().any(|message| message.id == taken_back && message.retracted)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_arrives_as_it_was() {
    let hub = Hub::start().await;
    let (ann, bob) = (Person::open(&hub, "ann").await, Person::open(&hub, "bob").await);
    let folder = tempfile::tempdir().unwrap();
    let (from, to) = (folder.path().join("from/share"), folder.path().join("to"));
    fs::create_dir_all(from.join("deep/er")).unwrap();
    fs::create_dir_all(from.join("nothing in it")).unwrap();
    for (name, bytes) in [
        ("empty", 0),
        ("one", 1),
        ("group", 16384),
        ("group+1", 16385),
        ("deep/er/block", 1 << 20),
        ("large", 5_000_003),
    ] {
        fs::write(from.join(name), content(bytes as u8, bytes)).unwrap();
    }
    for number in 0..500 {
        fs::write(from.join(format!("deep/small{number}")), content(number as u8, number * 7)).unwrap();
    }
    fs::set_permissions(from.join("one"), fs::Permissions::from_mode(0o755)).unwrap();
    let offer = ann.offer(&from).await;
    assert_eq!(offer.name, "share");
    bob.sees_offer(&offer.id).await;
    let download = bob.get_with(&offer.id[..8], &to, ALL).await.unwrap();
    assert_eq!(download.paths, [to.canonicalize().unwrap().join("share")]);
    assert_eq!(download.files, 506);
    assert_eq!(tree(&from.join("..")), tree(&to));

    // Getting it again moves nothing and changes nothing.
    let again = bob.get(&offer.id, &to).await.unwrap();
    assert_eq!(again.received_bytes, 0);
    assert_eq!(tree(&from.join("..")), tree(&to));

    // Nothing of one's own is overwritten, and people are told of the other name.
    let other = folder.path().join("other");
    fs::create_dir_all(other.join("share")).unwrap();
    fs::write(other.join("share/one"), b"mine").unwrap();
    let download = bob.get(&offer.id, &other).await.unwrap();
    assert_eq!(fs::read(other.join("share/one")).unwrap(), b"mine");
    assert_eq!(fs::read(other.join("share/one (1)")).unwrap(), content(1, 1));
    let renamed = RenamedView {
        path: other.canonicalize().unwrap().join("share/one (1)"),
        offered: "share/one".into(),
        why: RenamedWhy::Taken,
    };
    assert_eq!(download.renamed, [renamed]);
}

#[tokio::test(flavor = "multi_thread")]
async fn names_and_modes_arrive_as_they_are() {
    let hub = Hub::start().await;
    let (ann, bob) = (Person::open(&hub, "ann").await, Person::open(&hub, "bob").await);
    let folder = tempfile::tempdir().unwrap();
    let (from, to) = (folder.path().join("from/share"), folder.path().join("to"));
    fs::create_dir_all(from.join("Set/in")).unwrap();
    fs::create_dir_all(from.join("set")).unwrap();
    let names = [
        "Screenshot from 2014-05-30 19:20:29.png",
        "a|b<c>d*e?\"f",
        "ends with a dot.",
        "ends with a space ",
        "CON",
        "back\\slash",
        "line\nfeed",
        "می\u{200c}خواهم",
        "👩\u{200d}👧",
        "soft\u{ad}hyphen",
        "photo\u{202e}gpj.exe",
        "100%3A",
        "Makefile",
        "makefile",
        "xt_A.h",
        "xt_a.h",
        "\u{e9}",
        "e\u{301}",
        "Set/in/x",
        "set/y",
    ];
    for (number, name) in names.iter().enumerate() {
        fs::write(from.join(name), content(number as u8, number * 2_000)).unwrap();
    }
    fs::write(from.join(OsStr::from_bytes(b"caf\xe9")), b"latin").unwrap();
    let modes = [("Makefile", 0o775), ("makefile", 0o400), ("xt_A.h", 0o4755), ("xt_a.h", 0o604), ("Set/in", 0o500)];
    for (name, mode) in modes {
        fs::set_permissions(from.join(name), fs::Permissions::from_mode(mode)).unwrap();
    }
    let offer = ann.offer(&from).await;
    bob.sees_offer(&offer.id).await;
    let download = bob.get_with(&offer.id, &to, ALL).await.unwrap();
    assert_eq!(download.renamed, []);
    assert_eq!(tree(&from.join("..")), tree(&to));
    let umask = 0o777 & !mode(&to);
    for (name, sent) in modes {
        assert_eq!(mode(&to.join("share").join(name)), sent & 0o777 & !umask, "{name}");
    }
    assert_eq!(bob.get(&offer.id, &to).await.unwrap().received_bytes, 0);
    // Whoever must reach every system is told what can't.
    let paths = vec![from.clone()];
    let error = ann.ask(Request::Send { paths, portable: true }).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::Invalid);
    assert!(error.message.contains("19:20:29.png: it holds the character ':'"), "{error}");
    fs::set_permissions(to.join("share/Set/in"), fs::Permissions::from_mode(0o700)).unwrap();
    fs::set_permissions(from.join("Set/in"), fs::Permissions::from_mode(0o700)).unwrap();
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o7777
}

#[tokio::test(flavor = "multi_thread")]
async fn what_lies_in_the_folder_already_does_not_come_again() {
    let hub = Hub::start().await;
    let (ann, bob) = (Person::open(&hub, "ann").await, Person::open(&hub, "bob").await);
    let folder = tempfile::tempdir().unwrap();
    let (from, to) = (folder.path().join("share"), folder.path().join("to"));
    fs::create_dir_all(&from).unwrap();
    for (name, seed) in [("there", 1), ("other", 2), ("missing", 3)] {
        fs::write(from.join(name), content(seed, 1 << 20)).unwrap();
    }
    // Copied by other means: a stick, an earlier tool.
    fs::create_dir_all(to.join("share")).unwrap();
    fs::write(to.join("share/there"), content(1, 1 << 20)).unwrap();
    fs::write(to.join("share/other"), content(9, 1 << 20)).unwrap();
    let offer = ann.offer(&from).await;
    bob.sees_offer(&offer.id).await;
    let download = bob.get(&offer.id, &to).await.unwrap();
    assert_eq!((download.received_bytes, download.files), (2 << 20, 3));
    assert_eq!(fs::read(to.join("share/other")).unwrap(), content(9, 1 << 20), "what was there stays");
    assert_eq!(fs::read(to.join("share/other (1)")).unwrap(), content(2, 1 << 20));
    assert_eq!(fs::read(to.join("share/missing")).unwrap(), content(3, 1 << 20));
    assert_eq!(fs::read_dir(to.join("share")).unwrap().count(), 4);

    // All of it there: nothing comes, and it is served like any other download.
    let copy = folder.path().join("copy");
    fs::create_dir_all(&copy).unwrap();
    fs::rename(to.join("share"), copy.join("share")).unwrap();
    fs::rename(copy.join("share/other (1)"), copy.join("share/other")).unwrap();
    let cleo = Person::open(&hub, "cleo").await;
    cleo.sees_offer(&offer.id).await;
    let download = cleo.get(&offer.id, &copy).await.unwrap();
    assert_eq!((download.received_bytes, download.renamed.len()), (0, 0));
    assert_eq!(tree(&copy.join("share")), tree(&from));
}

/// croc#593: what somebody offered lay hidden in the home folder, and ran at the next login.
#[tokio::test(flavor = "multi_thread")]
async fn an_offer_hides_nothing_runs_nothing_and_mixes_with_nothing() {
    let hub = Hub::start().await;
    let (ann, bob) = (Person::open(&hub, "ann").await, Person::open(&hub, "bob").await);
    let folder = tempfile::tempdir().unwrap();
    let (from, to) = (folder.path().join("from"), folder.path().join("to"));
    for path in [from.join(".ssh"), from.join("bin"), to.join("bin"), to.join("4 items")] {
        fs::create_dir_all(path).unwrap();
    }
    for name in [".ssh/authorized_keys", ".bash_login", "bin/ls", "notes"] {
        fs::write(from.join(name), name).unwrap();
    }
    fs::set_permissions(from.join("bin/ls"), fs::Permissions::from_mode(0o755)).unwrap();
    let paths = [".ssh", ".bash_login", "bin", "notes"].map(|name| from.join(name)).to_vec();
    let Ok(Reply::Offered(offer)) = ann.ask(Request::Send { paths, portable: false }).await else { panic!("no offer") };
    bob.sees_offer(&offer.id).await;

    let contents = bob.look(&offer.id).await;
    assert_eq!(contents.top.first, [".bash_login", ".ssh/", "bin/", "notes"]);
    assert_eq!(contents.hidden.first, [".bash_login", ".ssh/"]);
    assert_eq!((contents.executable.count, contents.executable.first), (1, vec!["bin/ls".to_owned()]));
    assert_eq!(ann.look(&offer.id).await.top, contents.top, "one's own can be looked into, too");

    let download = bob.get(&offer.id, &to).await.unwrap();
    let own = to.canonicalize().unwrap().join("4 items (1)");
    assert_eq!(download.paths, std::slice::from_ref(&own));
    assert!(download.renamed.iter().all(|renamed| renamed.why == RenamedWhy::Hidden), "{:?}", download.renamed);
    let names = |folder: &Path| tree(folder).into_iter().map(|(path, ..)| path).collect::<Vec<_>>();
    let stored = ["%2Ebash_login", "%2Essh", "%2Essh/authorized_keys", "bin", "bin/ls", "notes"].map(PathBuf::from);
    assert_eq!(names(&own), stored);
    assert_eq!(mode(&own.join("bin/ls")) & 0o111, 0);
    assert_eq!(fs::read_dir(to.join("bin")).unwrap().count(), 0, "what was there is as it was");
    assert_eq!(fs::read_dir(&to).unwrap().count(), 3);
    let again = bob.get(&offer.id, &to).await.unwrap();
    assert_eq!((again.received_bytes, again.paths), (0, vec![own.clone()]));

    // Whoever wants it as it is says so, also afterwards.
    bob.get_with(&offer.id, &to, Allowed { executable: true, hidden: false }).await.unwrap();
    assert_eq!(mode(&own.join("bin/ls")) & 0o100, 0o100);
    let elsewhere = folder.path().join("elsewhere");
    let download = bob.get_with(&offer.id, &elsewhere, ALL).await.unwrap();
    assert_eq!(download.renamed, []);
    assert_eq!(tree(&elsewhere.join("4 items")), tree(&from));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_download_of_several_things_goes_on_in_its_folder_and_as_it_was_begun() {
    let hub = Hub::start().await;
    let (ann, mut bob) = (Person::open(&hub, "ann").await, Person::open(&hub, "bob").await);
    let folder = tempfile::tempdir().unwrap();
    let (film, notes, to) = (folder.path().join("film"), folder.path().join(".notes"), folder.path().join("to"));
    fs::write(&film, content(4, 200 << 20)).unwrap();
    fs::write(&notes, "notes").unwrap();
    let paths = vec![film.clone(), notes];
    let Ok(Reply::Offered(offer)) = ann.ask(Request::Send { paths, portable: false }).await else { panic!("no offer") };
    bob.sees_offer(&offer.id).await;
    stopped(&bob, &offer, &to).await;
    bob.close().await;
    bob.reopen(&hub).await;
    bob.sees_offer(&offer.id).await;
    assert_eq!(bob.look(&offer.id).await.begun, Some(BegunView { to: to.clone(), allow: Allowed::default() }));
    let refused = bob.get_with(&offer.id, &to, ALL).await.unwrap_err();
    assert!(refused.message.contains("begun without --hidden"), "{refused}");
    bob.get(&offer.id, &to).await.unwrap();
    let names: Vec<PathBuf> = tree(&to).into_iter().map(|(path, ..)| path).collect();
    assert_eq!(names, ["2 items", "2 items/%2Enotes", "2 items/film"].map(PathBuf::from));
    assert_eq!(bob.look(&offer.id).await.begun, None);
}

/// A download that was stopped in the middle. Its lines end with the refusal. On a busy machine all of it may have come before
/// anybody could stop it: then it is thrown away and tried again.
async fn stopped(bob: &Person, offer: &OfferView, to: &Path) {
    while !stopped_in_time(bob, offer, to).await {
        for folder in [to.join("elsewhere"), to.to_owned()] {
            if folder.exists() {
                fs::remove_dir_all(folder).unwrap();
            }
        }
    }
}

async fn stopped_in_time(bob: &Person, offer: &OfferView, to: &Path) -> bool {
    let mut lines =
        bob.daemon().ask(Request::Get { offer: offer.id.clone(), to: to.to_owned(), allow: Allowed::default() }).await;
    loop {
        match lines.recv().await.unwrap() {
            ReplyBody::Event(Event::Progress(progress)) if progress.done_bytes > 10 << 20 => break,
            ReplyBody::Event(_) => {}
            ReplyBody::Ok(_) => return false,
            other @ ReplyBody::Error(_) => panic!("{other:?}"),
        }
    }
    let elsewhere = bob.get(&offer.id, &to.join("elsewhere")).await;
    let cancelled = bob.ask(Request::Cancel { offer: offer.id.clone(), discard: false }).await;
    let Err(end) = answer(&mut lines).await else { return false };
    assert_eq!(end.code, ErrorCode::Cancelled);
    let elsewhere = elsewhere.unwrap_err();
    assert!(elsewhere.message.contains("is being downloaded into"), "{elsewhere}");
    cancelled.unwrap();
    true
}

fn count(folder: &Path) -> usize {
    fs::read_dir(folder).unwrap().count()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_download_can_begin_in_another_folder() {
    let hub = Hub::start().await;
    let (ann, bob) = (Person::open(&hub, "ann").await, Person::open(&hub, "bob").await);
    let folder = tempfile::tempdir().unwrap();
    let (file, first, second) = (folder.path().join("file"), folder.path().join("first"), folder.path().join("second"));
    fs::write(&file, content(7, 200 << 20)).unwrap();
    let offer = ann.offer(&file).await;
    bob.sees_offer(&offer.id).await;
    stopped(&bob, &offer, &first).await;
    bob.get(&offer.id, &second).await.unwrap();
    assert_eq!(fs::read(second.join("file")).unwrap(), content(7, 200 << 20));
    assert_eq!(count(&first), 1, "what had arrived there is kept");
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_left_of_downloads_that_can_not_go_on_or_are_given_up() {
    let hub = Hub::start().await;
    let (mut ann, mut bob) = (Person::open(&hub, "ann").await, Person::open(&hub, "bob").await);
    let folder = tempfile::tempdir().unwrap();
    let [one, two, three, four] = ["one", "two", "three", "four"].map(|name| folder.path().join(name));
    let mut offers = Vec::new();
    for (seed, file) in [&one, &two, &three, &four].into_iter().enumerate() {
        fs::write(file, content(seed as u8, 100 << 20)).unwrap();
        let offer = ann.offer(file).await;
        bob.sees_offer(&offer.id).await;
        offers.push(offer);
    }
    let to = |name: &str| folder.path().join("to").join(name);

    // The sender takes it back.
    stopped(&bob, &offers[0], &to("one")).await;
    assert_eq!(count(&to("one")), 1);
    ann.ask(Request::Withdraw { offer: offers[0].id.clone() }).await.unwrap();
    until(async || count(&to("one")) == 0).await;

    // The receiver wants nothing of it, at once and after a restart.
    stopped(&bob, &offers[1], &to("two")).await;
    bob.ask(Request::Cancel { offer: offers[1].id.clone(), discard: true }).await.unwrap();
    assert_eq!(count(&to("two")), 0);
    stopped(&bob, &offers[2], &to("three")).await;
    stopped(&bob, &offers[3], &to("four")).await;
    bob.close().await;
    bob.reopen(&hub).await;
    assert_eq!(count(&to("three")), 1);
    bob.ask(Request::Cancel { offer: offers[2].id.clone(), discard: true }).await.unwrap();
    assert_eq!(count(&to("three")), 0);
    let again = bob.ask(Request::Cancel { offer: offers[2].id.clone(), discard: true }).await.unwrap_err();
    assert_eq!(again.code, ErrorCode::NotFound);

    // The file changes while the receiver is away.
    bob.close().await;
    fs::write(&four, b"another").unwrap();
    ann.close().await;
    ann.reopen(&hub).await;
    bob.reopen(&hub).await;
    until(async || count(&to("four")) == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn own_offers_are_not_waited_for() {
    let hub = Hub::start().await;
    let ann = Person::open(&hub, "ann").await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("file");
    fs::write(&file, b"mine").unwrap();
    let offer = ann.offer(&file).await;
    let error = ann.get(&offer.id, &folder.path().join("to")).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::Invalid);
    assert!(!folder.path().join("to").exists(), "no folder is made for nothing");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_history_comes_in_parts_that_fit_a_line() {
    let hub = Hub::start().await;
    let ann = Person::open(&hub, "ann").await;
    // Each of these characters takes six bytes in JSON.
    let texts: Vec<String> = (0..60).map(|number| format!("{number} {}", "\u{1}".repeat(4_900))).collect();
    for text in &texts {
        ann.say(text).await;
    }
    let mut found: Vec<MessageView> = Vec::new();
    loop {
        let before = found.first().map(|message| message.id.clone());
        let Ok(Reply::History(part)) = ann.ask(Request::History { limit: 1_000, before }).await else { panic!() };
        assert!(serde_json::to_vec(&part).unwrap().len() < rockpool_peer::api::LINE_BYTES_MAX);
        if part.is_empty() {
            break;
        }
        found.splice(0..0, part);
    }
    assert_eq!(found.into_iter().map(|message| message.text).collect::<Vec<_>>(), texts);
}

#[tokio::test(flavor = "multi_thread")]
async fn whoever_gets_the_lock_of_a_closed_pool_can_open_its_store() {
    let hub = Hub::start().await;
    let mut ann = Person::open(&hub, "ann").await;
    for number in 0..5 {
        ann.say(&format!("message {number}")).await;
        let home = ann.home.clone();
        let next = std::thread::spawn(move || {
            let _lock = loop {
                match home.lock_daemon() {
                    Ok(lock) => break lock,
                    Err(_) => std::hint::spin_loop(),
                }
            };
            rockpool_peer::store::Store::open(&home.store_path()).map(drop).map_err(|error| error.to_string())
        });
        ann.close().await;
        assert_eq!(next.join().unwrap(), Ok(()));
        ann.reopen(&hub).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn talk_and_transfers_go_on_without_the_cluster() {
    let hub = Hub::start().await;
    let (ann, bob) = (Person::open(&hub, "ann").await, Person::open(&hub, "bob").await);
    ann.linked(1).await;
    bob.linked(1).await;
    hub.cut();
    until(async || !ann.status().await.cluster_connected && !bob.status().await.cluster_connected).await;
    ann.say("still here").await;
    bob.hears("still here").await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("file");
    fs::write(&file, content(1, 3_000_000)).unwrap();
    let offer = ann.offer(&file).await;
    bob.sees_offer(&offer.id).await;
    bob.get(&offer.id, &folder.path().join("to")).await.unwrap();
    assert_eq!(fs::read(folder.path().join("to/file")).unwrap(), content(1, 3_000_000));
    hub.heal();
    until(async || ann.status().await.cluster_connected).await;
    ann.say("and back").await;
    bob.hears("and back").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn who_has_finished_serves_others_and_offers_survive_a_restart() {
    let hub = Hub::start().await;
    let (mut ann, mut bob) = (Person::open(&hub, "ann").await, Person::open(&hub, "bob").await);
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("file");
    fs::write(&file, content(2, 2_500_000)).unwrap();
    let offer = ann.offer(&file).await;
    bob.sees_offer(&offer.id).await;
    bob.get(&offer.id, &folder.path().join("bob")).await.unwrap();

    // Whoever looks at the list sees that two have it.
    until(async || ann.offers().await[0].seeders == 2).await;
    assert_eq!(bob.offers().await[0].seeders, 2);

    // The offer's own device restarts and still serves it.
    ann.close().await;
    ann.reopen(&hub).await;
    let cleo = Person::open(&hub, "cleo").await;
    cleo.sees_offer(&offer.id).await;
    cleo.get(&offer.id, &folder.path().join("cleo")).await.unwrap();

    // It goes; who has finished serves, after a restart too.
    bob.close().await;
    bob.reopen(&hub).await;
    ann.close().await;
    let dora = Person::open(&hub, "dora").await;
    dora.sees_offer(&offer.id).await;
    dora.get(&offer.id, &folder.path().join("dora")).await.unwrap();
    assert_eq!(fs::read(folder.path().join("dora/file")).unwrap(), content(2, 2_500_000));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offer_whose_file_changed_or_went_is_withdrawn() {
    let hub = Hub::start().await;
    let (mut ann, bob) = (Person::open(&hub, "ann").await, Person::open(&hub, "bob").await);
    let folder = tempfile::tempdir().unwrap();
    let (changing, going) = (folder.path().join("changing"), folder.path().join("going"));
    fs::write(&changing, content(3, 2_000_000)).unwrap();
    fs::write(&going, content(4, 2_000_000)).unwrap();
    let (first, second) = (ann.offer(&changing).await, ann.offer(&going).await);
    bob.sees_offer(&first.id).await;
    bob.sees_offer(&second.id).await;

    // Noticed when it is asked for.
    fs::write(&changing, content(5, 2_000_000)).unwrap();
    let error = bob.get(&first.id, &folder.path().join("to")).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::NotFound, "{error}");
    assert!(!folder.path().join("to/changing").exists());
    until(async || ann.offers().await.iter().all(|offer| offer.id != first.id)).await;

    // Noticed at the start.
    ann.close().await;
    fs::remove_file(&going).unwrap();
    ann.reopen(&hub).await;
    until(async || bob.offers().await.is_empty()).await;
}

/// The machine takes such an offer back once its own chain is known to be whole. Were it written at once, others would have
/// another entry with that counter, and nothing from this device would reach them any more.
#[tokio::test(flavor = "multi_thread")]
async fn a_home_that_was_set_back_takes_an_offer_back_and_can_still_talk() {
    let hub = Hub::start().await;
    let (mut ann, bob) = (Person::open(&hub, "ann").await, Person::open(&hub, "bob").await);
    let folder = tempfile::tempdir().unwrap();
    let (file, backup) = (folder.path().join("file"), folder.path().join("backup"));
    fs::write(&file, content(6, 1_000)).unwrap();
    let offer = ann.offer(&file).await;
    bob.sees_offer(&offer.id).await;
    ann.close().await;
    fs::copy(ann.home.store_path(), &backup).unwrap();
    ann.reopen(&hub).await;
    ann.say("not in the backup").await;
    bob.hears("not in the backup").await;
    ann.close().await;

    fs::copy(&backup, ann.home.store_path()).unwrap();
    fs::remove_file(&file).unwrap();
    ann.reopen(&hub).await;
    until(async || bob.offers().await.is_empty()).await;
    ann.say("still here").await;
    bob.hears("still here").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_download_resumes_where_it_was_stopped() {
    let hub = Hub::start().await;
    let (ann, mut bob) = (Person::open(&hub, "ann").await, Person::open(&hub, "bob").await);
    let folder = tempfile::tempdir().unwrap();
    let (file, to) = (folder.path().join("file"), folder.path().join("to"));
    let bytes = 200 << 20;
    fs::write(&file, content(6, bytes)).unwrap();
    let offer = ann.offer(&file).await;
    bob.sees_offer(&offer.id).await;
    let mut lines =
        bob.daemon().ask(Request::Get { offer: offer.id.clone(), to: to.clone(), allow: Allowed::default() }).await;
    loop {
        match lines.recv().await.unwrap() {
            ReplyBody::Event(Event::Progress(progress)) if progress.done_bytes > 100 << 20 => break,
            ReplyBody::Event(_) => {}
            ReplyBody::Ok(_) => break, // Faster than anybody could stop it.
            other @ ReplyBody::Error(_) => panic!("{other:?}"),
        }
    }
    bob.close().await;
    bob.reopen(&hub).await;
    bob.sees_offer(&offer.id).await;
    let download = bob.get(&offer.id, &to).await.unwrap();
    assert!(download.received_bytes < 150 << 20, "{} bytes came again", download.received_bytes);
    assert_eq!(fs::read(to.join("file")).unwrap(), content(6, bytes));
    assert_eq!(tree(&to).len(), 1, "no .part file stays");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_under_way_goes_on_by_itself_after_a_restart_and_what_was_stopped_does_not() {
    let hub = Hub::start().await;
    let (mut ann, mut bob) = (Person::open(&hub, "ann").await, Person::open(&hub, "bob").await);
    let folder = tempfile::tempdir().unwrap();
    let (wanted, stopped, to) = (folder.path().join("wanted"), folder.path().join("stopped"), folder.path().join("to"));
    fs::write(&wanted, content(7, 2_000_000)).unwrap();
    fs::write(&stopped, content(8, 2_000_000)).unwrap();
    let (wanted, stopped) = (ann.offer(&wanted).await, ann.offer(&stopped).await);
    bob.sees_offer(&wanted.id).await;
    bob.sees_offer(&stopped.id).await;
    // Nobody has it any more, for now.
    ann.close().await;
    bob.linked(0).await;
    for offer in [&wanted, &stopped] {
        let mut lines =
            bob.daemon().ask(Request::Get { offer: offer.id.clone(), to: to.clone(), allow: Allowed::default() }).await;
        assert!(matches!(lines.recv().await, Some(ReplyBody::Event(Event::Progress(_)))));
    }
    bob.ask(Request::Cancel { offer: stopped.id.clone(), discard: false }).await.unwrap();
    bob.close().await;
    bob.reopen(&hub).await;
    until(async || bob.status().await.downloads == [wanted.id.clone()]).await;
    ann.reopen(&hub).await;
    until(async || fs::read(to.join("wanted")).is_ok_and(|bytes| bytes == content(7, 2_000_000))).await;
    until(async || bob.status().await.downloads.is_empty()).await;
    assert!(!to.join("stopped").exists());
    // It still can be had.
    bob.get(&stopped.id, &to).await.unwrap();
    assert_eq!(tree(&to).len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_device_stops_at_once() {
    let hub = Hub::start().await;
    let (mut ann, bob) = (Person::open(&hub, "ann").await, Person::open(&hub, "bob").await);
    ann.linked(1).await;
    bob.linked(1).await;
    let mut events = ann.daemon().ask(Request::Subscribe).await;
    let id = ann.status().await.me.device_id;
    hub.end(&id, rockpool_proto::meta::v1::ended::Reason::Revoked);
    let error = ann.daemon.take().unwrap().wait().await.unwrap_err();
    assert_eq!(error.code, ErrorCode::Denied);
    let mut last = None;
    while let Some(ReplyBody::Event(event)) = events.recv().await {
        last = Some(event);
    }
    assert!(matches!(last, Some(Event::Closed { reason, .. }) if reason == "revoked"));
    bob.linked(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_requests_are_refused_with_a_sentence() {
    let hub = Hub::start().await;
    let ann = Person::open(&hub, "ann").await;
    let folder = tempfile::tempdir().unwrap();
    let code = |answer: Result<Reply, ApiError>| answer.unwrap_err().code;
    assert_eq!(code(ann.ask(Request::Say { text: String::new() }).await), ErrorCode::Invalid);
    assert_eq!(code(ann.ask(Request::Say { text: "x".repeat(5_001) }).await), ErrorCode::Invalid);
    assert_eq!(
        code(ann.ask(Request::Get { offer: "ab".into(), to: "/tmp".into(), allow: Allowed::default() }).await),
        ErrorCode::NotFound
    );
    assert_eq!(
        code(ann.ask(Request::Send { paths: vec![folder.path().join("no")], portable: false }).await),
        ErrorCode::Invalid
    );
    assert_eq!(
        code(ann.ask(Request::Send { paths: vec!["relative".into()], portable: false }).await),
        ErrorCode::Invalid
    );
    assert_eq!(code(ann.ask(Request::Retract { message: "x".into() }).await), ErrorCode::Invalid);
    // A second daemon on the same home.
    let error = hub::try_open(&ann.home, "ann", hub.address).await.err().unwrap();
    assert!(error.message.contains("has a pool open"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_socket_speaks_json_lines_and_survives_nonsense() {
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
    let hub = Hub::start().await;
    let mut ann = Person::open(&hub, "ann").await;
    let path = ann.home.socket_path();
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    let stream = tokio::net::UnixStream::connect(&path).await.unwrap();
    let (read, mut write) = stream.into_split();
    let mut lines = BufReader::new(read).lines();
    write
        .write_all(b"nonsense\n{\"id\":7,\"kind\":\"unknown\"}\n{\"id\":8,\"kind\":\"say\",\"text\":\"hi\"}\n")
        .await
        .unwrap();
    let first = lines.next_line().await.unwrap().unwrap();
    assert!(first.starts_with(r#"{"id":0,"error":{"code":"invalid""#), "{first}");
    let second = lines.next_line().await.unwrap().unwrap();
    assert!(second.starts_with(r#"{"id":7,"error""#), "{second}");
    let third = lines.next_line().await.unwrap().unwrap();
    assert!(third.starts_with(r#"{"id":8,"ok":{"message""#), "{third}");
    // A line without an end is cut off at its limit.
    let stream = tokio::net::UnixStream::connect(&path).await.unwrap();
    let (read, mut write) = stream.into_split();
    let endless = tokio::spawn(async move { while write.write_all(&[b'x'; 65536]).await.is_ok() {} });
    let mut lines = BufReader::new(read).lines();
    assert!(lines.next_line().await.unwrap().unwrap().contains("a line has at most"));
    assert!(!matches!(lines.next_line().await, Ok(Some(_))));
    drop(lines);
    endless.await.unwrap();
    ann.close().await;
    assert!(!path.exists());
}

/// A program that goes on although its owner was removed: it hears nothing of the cluster, or doesn't care.
#[tokio::test(flavor = "multi_thread")]
async fn who_was_removed_is_unlinked_and_what_they_write_counts_for_nobody() {
    let hub = Hub::start().await;
    let ann = Person::open(&hub, "ann").await;
    let bob = Person::open(&hub, "bob").await;
    let cid = Person::open(&hub, "cid").await;
    for person in [&ann, &bob, &cid] {
        person.linked(2).await;
    }
    bob.say("before").await;
    ann.hears("before").await;
    cid.hears("before").await;

    hub.remove("bob", &["ann"]);
    ann.linked(1).await;
    bob.say("after").await;
    // The news is late here.
    cid.hears("after").await;
    cid.say("did you hear that").await;
    ann.hears("did you hear that").await;
    hub.remove("bob", &["cid"]);
    cid.linked(1).await;
    bob.linked(0).await;
    cid.say("neither did I").await;
    ann.hears("neither did I").await;
    for person in [&ann, &cid] {
        let texts: Vec<_> = person.history().await.into_iter().map(|message| message.text).collect();
        assert_eq!(texts, ["before", "did you hear that", "neither did I"], "{}", person.name);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_hidden_is_added_to_a_folder_that_is_there() {
    let hub = Hub::start().await;
    let (ann, bob) = (Person::open(&hub, "ann").await, Person::open(&hub, "bob").await);
    let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    for folder in [&from, &to] {
        fs::create_dir_all(folder.path().join("site/.git")).unwrap();
    }
    fs::write(from.path().join("site/.git/commondir"), "../planted").unwrap();
    let paths = vec![from.path().join("site")];
    let Ok(Reply::Offered(offer)) = ann.ask(Request::Send { paths, portable: false }).await else { panic!("no offer") };
    bob.sees_offer(&offer.id).await;
    bob.get(&offer.id, to.path()).await.unwrap();
    assert!(!to.path().join("site/.git/commondir").exists());
    assert!(to.path().join("site (1)/site/.git/commondir").exists());
}
