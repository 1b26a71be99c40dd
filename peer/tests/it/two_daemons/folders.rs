//! Tests of listing, picking, excluding and replacing the files of a folder, and of pipes.

use std::process::Stdio;
use std::time::SystemTime;

use tokio::io::AsyncWriteExt;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn picked_files_arrive_with_their_times_and_the_rest_can_follow() {
    let hub = Hub::start().await;
    let (ann, mut bob) = open_pair(&hub).await;
    write_files(ann.folder(), &[("trip/a/1.jpg", "1"), ("trip/a/2.raw", "22"), ("trip/b/3.raw", "333")]);
    let taken = SystemTime::UNIX_EPOCH + Duration::new(1_500_000_000, 123_456_789);
    fs::File::open(ann.folder().join("trip/a/1.jpg")).unwrap().set_modified(taken).unwrap();
    let (id, to) = (ann.send_to(&bob, &["trip"]).await, bob.folder().join("in"));
    bob.expect(&["offers", &id, "--files"], 0, &["1 B   trip/a/1.jpg", "trip/b/3.raw", "6 B in 3 files"]).await;

    bob.expect(&["get", &id, "--to", "in", "--only", "*.jpg", "--only", "*.png"], 3, &["matches *.png"]).await;
    bob.expect(&["get", &id, "--to", "in", "--only", "*.png", "--json"], 3, &["matches *.png"]).await;
    bob.expect(&["get", &id, "--to", "in", "--only", "[a"], 2, &["without a ]"]).await;
    assert!(!to.exists() && bob.expect(&["downloads"], 0, &[]).await.is_empty());

    bob.expect(&["get", &id, "--to", "in", "--only", "*.jpg"], 0, &["1 B in 1 file,"]).await;
    assert!(list_files(&to) == ["trip/a/1.jpg=1"] && !to.join("trip/b").exists());
    assert_eq!(to.join("trip/a/1.jpg").metadata().unwrap().modified().unwrap(), taken);
    wait_until(async || ann.run(&["uploads"]).await.1.contains("has the files that it picked, not all")).await;
    assert_eq!(bob.offers().await[0].seeders, 1, "a part of an offer is not seeded");
    bob.close().await;
    bob.reopen(&hub).await;
    bob.expect(&["downloads"], 0, &["1 B of 1 B"]).await;

    assert_eq!(bob.download(&id, &to).await.unwrap().received_bytes, 5);
    bob.expect(&["downloads", "delete", &id, "--yes"], 0, &["3 complete files"]).await;
    bob.expect(&["search", "TRIP"], 0, &["* offer", &id[..12], "3 files"]).await;
    assert!(!bob.expect(&["search", "ferry"], 0, &[]).await.contains("offer"));
    assert_eq!(bob.expect(&["history", "--json"], 0, &[]).await.trim(), "[]");
    bob.expect(&["history", "--json", "--offers"], 0, &["\"open\":true"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replacing_fetches_only_changes_and_keeps_every_local_edit() {
    let hub = Hub::start().await;
    let (ann, bob) = open_pair(&hub).await;
    let names = ["same", "changed", "both", "old/dropped", "dropped-edited", "moved", "own"];
    write_files(&ann.folder().join("p"), &names.map(|name| (name, name)));
    let (first, to) = (ann.send_to(&bob, &["p"]).await, bob.folder().join("in"));
    write_files(&to, &[("p/own", "own")]);
    bob.download(&first, &to).await.unwrap();
    write_files(&to, &[("p/both", "BOTH"), ("p/dropped-edited", "mine"), ("p/added", "mine")]);

    fs::remove_dir_all(ann.folder().join("p")).unwrap();
    for version in ["2", "3"] {
        let files = [("same", "same"), ("changed", version), ("both", version), ("renamed", "moved")];
        write_files(&ann.folder().join("p"), &files);
        let id = ann.send_to(&bob, &["p"]).await;
        bob.expect(&["get", &id, "--to", "in", "--replace", "--json"], 0, &["\"received_bytes\":2,"]).await;
        let expected = ["added=mine", "both=BOTH", "both (1)=#", "changed=#", "dropped-edited=mine", "own=own"];
        let expected = expected.iter().chain(&["renamed=moved", "same=same"]).map(|it| it.replace('#', version));
        assert_eq!(list_files(&to.join("p")), Vec::from_iter(expected));
        assert!(!to.join("p/old").exists());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn files_and_folders_trade_places_and_an_edit_in_the_way_only_delays_updates() {
    let hub = Hub::start().await;
    let (ann, bob) = open_pair(&hub).await;
    let (from, to) = (ann.folder().join("p"), bob.folder().join("in/p"));
    write_files(&from, &[("a", "1"), ("b", "2"), ("d/e/x", "3"), ("edited", "4")]);
    bob.expect(&["get", &ann.send_to(&bob, &["p"]).await, "--to", "in"], 0, &[]).await;
    write_files(&to, &[("edited", "mine")]);

    fs::remove_dir_all(&from).unwrap();
    write_files(&from, &[("a/x", "5"), ("b", "6"), ("d", "7"), ("edited/x", "8")]);
    let id = ann.send_to(&bob, &["p"]).await;
    bob.expect(&["get", &id, "--to", "in", "--replace"], 2, &["p/edited", "move it away"]).await;
    assert_eq!(list_files(&to), ["a=1", "b=2", "d/e/x=3", "edited=mine"]);
    fs::rename(to.join("edited"), to.join("mine")).unwrap();
    bob.expect(&["get", &id, "--to", "in", "--replace"], 0, &[]).await;
    assert_eq!(list_files(&to), ["a/x=5", "b=6", "d=7", "edited/x=8", "mine=mine"]);

    write_files(&from, &[("b", "99")]);
    bob.expect(&["get", &ann.send_to(&bob, &["p"]).await, "--to", "in", "--replace"], 0, &[]).await;
    assert_eq!(list_files(&to), ["a/x=5", "b=99", "d=7", "edited/x=8", "mine=mine"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn exclusions_may_be_local_paths_or_in_an_ignore_file_that_an_editor_has_renamed() {
    let hub = Hub::start().await;
    let ann = TestDevice::open(&hub, "ann").await;
    let files = [("kept", ""), ("a [1]", ""), ("sub/b", ""), ("c", ""), (".rockpoolignore.txt", "c\r\n.*")];
    write_files(&ann.folder().join("far/p"), &files);
    let absolute = ann.folder().join("far/p/sub/b");
    let id = ann.send_to(&ann, &["far/p", "--exclude", "./far/p/a [1]", "--exclude", absolute.to_str().unwrap()]).await;
    ann.expect(&["offers", &id, "--files"], 0, &["p/kept", "in 1 file"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn another_members_offer_of_the_same_name_replaces_nothing() {
    let hub = Hub::start().await;
    let ((ann, bob), cleo) = (open_pair(&hub).await, TestDevice::open(&hub, "cleo").await);
    for (sender, file) in [(&ann, "p/a"), (&cleo, "p/b")] {
        write_files(sender.folder(), &[(file, "x")]);
        let id = sender.send_to(&bob, &["p"]).await;
        bob.expect(&["get", &id, "--to", "in", "--replace", "--json"], 0, &[]).await;
    }
    assert_eq!(list_files(&bob.folder().join("in")), ["p/a=x", "p/b=x"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn excluded_and_ignored_files_are_not_offered() {
    let hub = Hub::start().await;
    let ann = TestDevice::open(&hub, "ann").await;
    let files = [("a.rs", ""), ("a.log", ""), ("sub/a.log", ""), ("target/x", ""), (".git/HEAD", ""), ("b.mp4", "")];
    write_files(&ann.folder().join("p"), &files);
    let ignore =
        [(".gitignore", "/target\n"), (".rockpoolignore", ".*ignore\n*.log"), ("sub/.rockpoolignore", "!a.log")];
    write_files(&ann.folder().join("p"), &ignore);
    let id = ann.send_to(&ann, &["p", "--gitignore", "--exclude", "*.mp4"]).await;
    ann.expect(&["offers", &id, "--files"], 0, &["p/a.rs", "p/sub/a.log", "in 2 files"]).await;
    ann.expect(&["send", "p", "--exclude", "*.mp5"], 0, &["*.mp5, which matches no file", "in 5 files"]).await;
    ann.expect(&["send", "p", "--exclude", "p"], 2, &["everything is excluded"]).await;
    write_files(ann.folder(), &[("p/sub/.rockpoolignore", "a\nsecret[")]);
    ann.expect(&["send", "p"], 2, &[".rockpoolignore: line 2"]).await;
    wait_until(async || Vec::from_iter(ann.offers().await.iter().map(|it| it.files)) == [5]).await;
}

async fn run_piped(device: &TestDevice, arguments: &[&str], input: &[u8]) -> Vec<u8> {
    let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_rockpool"));
    command.env("ROCKPOOL_HOME", device.home.root()).args(arguments).kill_on_drop(true);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let run = async {
        child.stdin.take().unwrap().write_all(input).await.unwrap();
        child.wait_with_output().await.unwrap()
    };
    let output = tokio::time::timeout(2 * DEADLINE, run).await.expect("the command ends in time");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

#[tokio::test(flavor = "multi_thread")]
async fn pipes_carry_exact_bytes_and_leave_no_copies() {
    let hub = Hub::start().await;
    let (ann, bob) = open_pair(&hub).await;
    let content = pseudo_random_bytes(1, 300_001);
    run_piped(&ann, &["send", "-", "--name", ".a.tar"], &content).await;
    let id = ann.offers().await.remove(0).id;
    bob.wait_for_offer(&id).await;
    for device in [&ann, &bob] {
        assert!(run_piped(device, &["get", &id, "--to", "-"], b"").await == content);
    }
    assert_eq!(count_dir_entries(&bob.home.root().join("pipes").join(bob.status().await.pool_id)), 0);
    ann.expect(&["withdraw", &id], 0, &[]).await;
    ann.expect(&["send", "-", "--name", "../a"], 2, &["--name"]).await;
    wait_until(async || list_files(&ann.home.root().join("spool")).is_empty()).await;

    write_files(ann.folder(), &[("p/a", "1"), ("p/b", "2")]);
    let id = ann.send_to(&bob, &["p"]).await;
    bob.expect(&["get", &id, "--to", "-"], 2, &["needs one file, not 2"]).await;
    assert_eq!(run_piped(&bob, &["get", &id, "--to", "-", "--only", "b"], b"").await, b"2");
    bob.expect(&["get", &id, "--to", "in", "--only", "a"], 0, &[]).await;
    bob.expect(&["get", &id, "--to", "-", "--only", "b"], 2, &["was downloaded into"]).await;
    assert_eq!(list_files(&bob.folder().join("in")), ["p/a=1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn folder_that_cannot_make_room_for_a_file_stays_whole() {
    let hub = Hub::start().await;
    let (ann, bob) = open_pair(&hub).await;
    let (from, to) = (ann.folder().join("p"), bob.folder().join("in/p"));
    write_files(&from, &[("d/x", "1"), ("d/e/y", "2"), ("f/z", "3")]);
    bob.expect(&["get", &ann.send_to(&bob, &["p"]).await, "--to", "in"], 0, &[]).await;
    write_files(&to, &[("d/e/mine", "mine")]);

    fs::remove_dir_all(&from).unwrap();
    write_files(&from, &[("d", "4"), ("f", "5"), ("g", "6")]);
    // A partial download prunes nothing, like `accept`.
    let id = ann.send_to(&bob, &["p"]).await;
    bob.expect(&["get", &id, "--to", "in", "--replace", "--only", "p/d", "--only", "p/f"], 0, &[]).await;
    let mut files = list_files(&to);
    files.sort();
    assert_eq!(files, ["d (1)=4", "d/e/mine=mine", "d/e/y=2", "d/x=1", "f=5"]);
    bob.expect(&["trash", "restore", "1"], 0, &[]).await;
    assert_eq!(list_files(&to.join("f (1)")), ["z=3"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_pipe_leaves_no_copy_in_an_open_pool() {
    let hub = Hub::start().await;
    let ann = TestDevice::open(&hub, "ann").await;
    let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_rockpool"));
    command.env("ROCKPOOL_HOME", ann.home.root()).args(["send", "-"]).kill_on_drop(true);
    let mut child = command.stdin(Stdio::piped()).spawn().unwrap();
    // More than a pipe holds, so the copy has begun.
    child.stdin.as_mut().unwrap().write_all(&vec![7; 2 << 20]).await.unwrap();
    let spools = ann.home.spools_path(&hub::POOL.to_string());
    assert_eq!(count_dir_entries(&spools), 1);
    child.kill().await.unwrap();
    wait_until(async || count_dir_entries(&spools) == 0).await;
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn copied_home_keeps_what_was_piped_follows_nothing_and_is_never_offered() {
    let hub = Hub::start().await;
    let (mut ann, bob) = open_pair(&hub).await;
    run_piped(&ann, &["send", "-", "--name", "sole"], b"only here").await;
    let (piped, folder) = (ann.offers().await.remove(0).id, ann.folder().to_owned());
    write_files(&folder, &[("docs/a", "1")]);
    ann.send_to(&bob, &["docs", "--follow"]).await;
    ann.close().await;
    assert!(
        std::process::Command::new("cp").args(["-a", "home", "copy"]).current_dir(&folder).status().unwrap().success()
    );
    fs::rename(folder.join("home"), folder.join("docs/old")).unwrap();
    ann.home = HomeFolder::open(Some(&folder.join("copy"))).unwrap();
    ann.reopen(&hub).await;
    assert!(ann.uploads().await.iter().all(|it| !it.followed));
    assert_eq!(run_piped(&ann, &["get", &piped, "--to", "-"], b"").await, b"only here");
    for id in [piped, ann.send_to(&bob, &["docs"]).await] {
        bob.download(&id, &bob.folder().join("in")).await.unwrap();
    }
    assert_eq!(list_files(&bob.folder().join("in")), ["docs/a=1", "sole=only here"]);
}
