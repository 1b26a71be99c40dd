//! End-to-end tests of the `downloads`, `report` and `reports` commands.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use rockpool_e2e::{Cluster, Device, Process, files, wait_until};
use serde_json::{Value, json};

pub(crate) const POOL: &str = "reef";
const DEADLINE: Duration = Duration::from_secs(60);

/// Starts a node and creates a pool owned by the first of the named users, each with one device.
pub(crate) fn start_pool_with_users<const N: usize>(folder: &Path, names: [&str; N]) -> Result<(Cluster, [Device; N])> {
    let cluster = Cluster::start(folder, 1)?;
    let mut devices: Vec<Device> = Vec::new();
    for name in names {
        let device = Device::new(folder, name, &cluster.address()?)?;
        device.sign_up(name, name, "correct horse battery")?;
        match devices.first() {
            None => device.must(&["pool", "create", POOL])?,
            Some(owner) => {
                device.must_with(&["pool", "join", "-"], as_str(&owner.must(&["pool", "invite", POOL])?["invite"]))?
            }
        };
        devices.push(device);
    }
    Ok((cluster, devices.try_into().ok().context("one for each name")?))
}

fn as_str(value: &Value) -> &str {
    value.as_str().expect("a string")
}

/// Returns each download's state, by name.
fn download_states(device: &Device) -> Result<Value> {
    let all = device.must(&["downloads"])?;
    Ok(all.as_array().context("a list")?.iter().map(|it| (as_str(&it["name"]), it["state"].clone())).collect())
}

#[test]
fn every_command_that_joins_a_stalled_download_is_told_why_it_waits() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (_cluster, [ann, bob]) = start_pool_with_users(folder.path(), ["ann", "bob"])?;
    let (source, to) = (folder.path().join("film"), folder.path().join("to"));
    files::generate(&source, 100_000, 1)?;
    let (mut at_ann, mut at_bob) = (ann.open(POOL)?, bob.open(POOL)?);
    let id = ann.must(&["send", &source.to_string_lossy()])?["id"].clone();
    at_bob.wait_for("the offer", DEADLINE, |event| event["event"] == "offer" && event["id"] == id)?;
    at_ann.process.terminate(DEADLINE)?;

    let (offers, get) = (["offers", as_str(&id)], ["get", as_str(&id), "--to", &to.to_string_lossy()]);
    let mut waiting = Vec::new();
    for words in [&offers[..], &offers, &get, &get] {
        let mut process = Process::start("bob", bob.command(words)?, &folder.path().join("get.log"), true)?;
        let event: Value = serde_json::from_str(&process.take_lines(DEADLINE)?.next().context("no output")??)?;
        assert!(event["waiting"].is_string(), "{words:?}: {event}");
        waiting.push(process);
    }
    Ok(())
}

#[test]
fn downloads_survive_restart_retry_and_delete_without_touching_user_files() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (_cluster, [ann, bob]) = start_pool_with_users(folder.path(), ["ann", "bob"])?;
    let (from, to) = (folder.path().join("from"), folder.path().join("to"));
    let paths = [
        "album/deep/plain",
        "album/moved",
        "album/changed",
        "album/had",
        "film/a",
        "film/b",
        "doomed/a",
        "doomed/b",
        "late",
    ];
    for (seed, path) in (1..).zip(paths) {
        fs::create_dir_all(from.join(path).parent().context("a folder")?)?;
        files::generate(&from.join(path), if path.ends_with("/a") { 1 << 20 } else { 100 }, seed)?;
    }
    let (mut at_ann, mut at_bob) = (ann.open(POOL)?, bob.open(POOL)?);
    let mut offer = |name: &str| -> Result<String> {
        let id = ann.must(&["send", &from.join(name).to_string_lossy()])?["id"].clone();
        at_bob.wait_for("the offer", DEADLINE, |event| event["event"] == "offer" && event["id"] == id)?;
        Ok(as_str(&id).into())
    };
    let (album, film, doomed, late) = (offer("album")?, offer("film")?, offer("doomed")?, offer("late")?);
    let into = to.to_string_lossy();
    fs::create_dir_all(to.join("album"))?;
    fs::copy(from.join("album/had"), to.join("album/had"))?;
    bob.must(&["get", &album, "--to", &into])?;
    // A folder blocks the second file's `.part` path, so the download fails only when that file's data arrives.
    for (name, id) in [("film", &film), ("doomed", &doomed)] {
        let obstacle = to.join(format!("{name}/.rockpool-{id:.8}-2.part"));
        fs::create_dir_all(&obstacle)?;
        assert_eq!(bob.run(&["get", id, "--to", &into])?.code, Some(6));
        fs::remove_dir(obstacle)?;
    }
    at_ann.process.terminate(DEADLINE)?;
    let mut waiting = bob.command(&["get", &late, "--to", &into])?.stdout(std::process::Stdio::null()).spawn()?;
    wait_until("the last one is listed", DEADLINE, || {
        download_states(&bob).ok().filter(|all| all["late"] == "waiting")
    })?;
    at_bob.process.kill9()?;
    waiting.wait()?;

    let _at_bob = bob.open(POOL)?;
    assert_eq!(
        download_states(&bob)?,
        json!({"album": "finished", "film": "failed", "doomed": "failed", "late": "waiting"})
    );
    let _at_ann = ann.open(POOL)?;
    wait_until("it goes on by itself", DEADLINE, || {
        download_states(&bob).ok().filter(|all| all["late"] == "finished")
    })?;
    let verified = bob.must(&["downloads"])?[1]["done_bytes"].as_u64().context("a number")?;
    let retried = bob.must(&["downloads", "retry", &film[..8]])?;
    assert!(retried["received_bytes"].as_u64().context("a number")? + verified <= (1 << 20) + 100, "{retried}");
    assert_eq!(files::fingerprints(&to.join("film"))?, files::fingerprints(&from.join("film"))?);

    fs::rename(to.join("album/moved"), to.join("mine"))?;
    fs::write(to.join("album/changed"), [0; 100])?;
    assert_eq!(bob.run(&["downloads", "delete", &album])?.code, Some(2), "deleting needs --yes");
    assert_eq!(bob.must(&["downloads", "delete", &album, "--yes"])?, json!({"removed": 1, "spared": 3}));
    for id in [film, doomed, late] {
        bob.must(&["downloads", "delete", &id, "--yes"])?;
    }
    let left: Vec<_> = files::fingerprints(&to)?.into_keys().collect();
    assert_eq!(left, ["album/changed", "album/had", "mine"].map(Path::new));
    assert!(!to.join("album/deep").exists());
    assert_eq!(download_states(&bob)?, json!({}));
    Ok(())
}

#[test]
fn three_reports_suspend_device_until_owner_dismisses_them() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (_cluster, [ann, bob, cid, eve]) = start_pool_with_users(folder.path(), ["ann", "bob", "cid", "eve"])?;
    let (mut at_ann, mut at_eve) = (ann.open(POOL)?, eve.open(POOL)?);
    at_ann.wait_linked("eve")?;
    for (strikes, by) in (1..).zip([&ann, &bob, &cid]) {
        assert_eq!(by.must(&["report", "eve", "flood", "--pool", POOL])?["strikes"], strikes);
    }
    let (_, closed) = at_eve.wait_for("its end", DEADLINE, |event| event["event"] == "closed")?;
    assert!(as_str(&closed["text"]).contains("suspended"), "{closed}");
    at_eve.process.wait(DEADLINE)?;
    let newest = &eve.must(&["reports", "--pool", POOL])?[0];
    assert_eq!((as_str(&newest["reporter"]), as_str(&newest["evidence"])), ("cid/cid", "testimony"));
    ann.must(&["reports", "--dismiss", "eve"])?;
    eve.open(POOL)?.wait_linked("ann")
}

#[test]
fn waiting_download_of_a_whisper_follows_a_version_that_was_retracted_unread() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (_cluster, [ann, bob]) = start_pool_with_users(folder.path(), ["ann", "bob"])?;
    let (file, to) = (folder.path().join("note"), folder.path().join("to"));
    let whisper = |content: &str| -> Result<String> {
        fs::write(&file, content)?;
        Ok(as_str(&ann.must(&["whisper", "bob", "--file", &file.to_string_lossy()])?["id"]).into())
    };
    let (mut at_ann, mut at_bob) = (ann.open(POOL)?, bob.open(POOL)?);
    at_ann.wait_linked("bob")?;
    let first = whisper("1")?;
    at_bob.wait_for("the offer", DEADLINE, |event| event["event"] == "offer")?;
    at_ann.process.terminate(DEADLINE)?;
    let mut get = bob.command(&["get", &first, "--to", &to.to_string_lossy()])?;
    let mut waiting = get.stdout(std::process::Stdio::null()).spawn()?;
    wait_until("it waits", DEADLINE, || download_states(&bob).ok().filter(|all| all["note"] == "waiting"))?;
    at_bob.process.kill9()?;
    waiting.wait()?;

    let _at_ann = ann.open(POOL)?;
    whisper("22")?;
    whisper("333")?;
    let _at_bob = bob.open(POOL)?;
    wait_until("the last version arrives", DEADLINE, || fs::read(to.join("note")).ok().filter(|it| it == b"333"))?;
    Ok(())
}
