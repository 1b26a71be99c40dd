//! Uses the offers, downloads, mirror, mailbox and settings in each release's `sharing.tar.gz`.

use super::{ensure_same_output, find_by_name, for_each_release_with, read_recorded_entries};
use crate::fixture::relocate::rewrite_stored_paths;
use crate::fixture::sharing::{
    ABSENT, MIRROR, RECEIVER, SENDER, answers, get, offer_id, wait_for_download, wait_for_item, wait_for_output,
};
use crate::fixture::unpack;
use crate::fixture::write::SECOND_POOL;
use crate::test_env::{DEADLINE, PASSWORD, POOL, TestEnv, path_as_utf8, run_node_checked, string_field};
use anyhow::{Context, Result, ensure};
use redb::{Database, ReadableDatabase, ReadableTableMetadata, TableHandle};
use rockpool_e2e::files::{fingerprints, hash};
use rockpool_e2e::{Device, OpenPool, wait_until};
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// Gives the check each release's folder, and its unpacked fixture.
fn for_each_fixture(check: impl Fn(&Path, &Path) -> Result<()>) -> Result<()> {
    for_each_release_with("sharing", |release| {
        let folder = unpack(release, &["sharing"])?;
        for home in [SENDER, RECEIVER, MIRROR] {
            rewrite_stored_paths(folder.path(), home)?;
        }
        check(release, folder.path())
    })
}

fn open(env: &TestEnv, home: &str, pool: &str) -> Result<(Device, OpenPool)> {
    let device = env.device(home)?;
    let open = env.open_pool(&device, pool)?;
    Ok((device, open))
}

/// Compares the file or folder `folder/name` with the one that was offered.
fn ensure_as_offered(env: &TestEnv, folder: &Path, name: &str) -> Result<()> {
    let (offered, copy) = (env.root.join("files/shared").join(name), folder.join(name));
    ensure!(copy.exists(), "{name} is missing");
    let is_same = if offered.is_dir() {
        fingerprints(&offered)? == fingerprints(&copy)?
    } else {
        hash(&offered)? == hash(&copy)?
    };
    ensure!(is_same, "{name} differs");
    Ok(())
}

fn fetch(env: &TestEnv, device: &Device, names: &[&str]) -> Result<()> {
    let fetched = env.root.join("files/fetched");
    for name in names {
        get(device, name, &fetched, &[])?;
        ensure_as_offered(env, &fetched, name)?;
    }
    Ok(())
}

#[test]
fn old_homes_show_the_same_and_old_mailboxes_deliver() -> Result<()> {
    for_each_fixture(|release, root| {
        let expected = read_recorded_entries(release, "sharing.json")?;
        ensure_same_output(&expected, &answers::replay(root, &expected)?)
    })
}

#[test]
fn old_offers_of_every_kind_are_served() -> Result<()> {
    for_each_fixture(|_, root| {
        let env = TestEnv::start(root)?;
        let (shared, fetched) = (root.join("files/shared"), root.join("files/fetched"));
        let (sender, _at_sender) = open(&env, SENDER, POOL)?;
        let (absent, _at_absent) = open(&env, ABSENT, POOL)?;
        fetch(&env, &absent, &["note.txt", "album", "versioned", "for one device.txt"])?;
        ensure!(fetched.join("album/empty folder").is_dir(), "an empty folder is missing");
        ensure!(get(&absent, "filtered", &fetched, &[])?["files"] == 1, "an excluded file is offered");
        get(&absent, "piped.txt", &fetched, &[])?;
        ensure!(fs::read(fetched.join("piped.txt"))? == b"from a pipe", "piped.txt differs");

        wait_for_item(&sender, &["uploads"], |upload| upload["name"] == "paused.txt" && upload["paused"].is_string())?;
        fs::rename(root.join("files/paused.txt"), shared.join("paused.txt"))?;
        fs::write(shared.join("for one device.txt"), "changed")?;
        fetch(&env, &absent, &["paused.txt"])?;
        // An old offer has no consent to new content.
        wait_for_item(&sender, &["uploads"], |it| {
            it["name"] == "for one device.txt" && it["paused"].as_str().is_some_and(|why| why.ends_with("changed"))
        })?;

        ensure_deleted_by(&sender.home, &fetched.join("piped.txt"), || {
            sender.must(&["withdraw", &offer_id(&sender, "piped.txt")?])
        })
    })
}

/// Checks that the home has a copy of `original` before `action`, and soon after it none.
fn ensure_deleted_by<T>(folder: &Path, original: &Path, action: impl FnOnce() -> Result<T>) -> Result<()> {
    let hash = hash(original)?;
    let content = hash.as_bytes();
    wait_until("a copy of the file", DEADLINE, || has_file(folder, content).ok()?.then_some(()))?;
    action()?;
    wait_until("the deletion of a file", DEADLINE, || (!has_file(folder, content).ok()?).then_some(()))
}

fn has_file(folder: &Path, content: &[u8; 32]) -> Result<bool> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if (path.is_dir() && has_file(&path, content)?) || (path.is_file() && hash(&path)? == *content) {
            return Ok(true);
        }
    }
    Ok(false)
}

#[test]
fn old_downloads_go_on_from_every_state() -> Result<()> {
    for_each_fixture(|_, root| {
        let env = TestEnv::start(root)?;
        let got = root.join("files/got");
        let (_sender, _at_sender) = open(&env, SENDER, POOL)?;
        let (receiver, _at_receiver) = open(&env, RECEIVER, POOL)?;

        // These two resume by themselves.
        wait_for_download(&receiver, "waiting.txt", "finished")?;
        ensure_as_offered(&env, &got, "waiting.txt")?;
        wait_for_download(&receiver, "3 items", "finished")?;
        let items = got.join("3 items");
        ensure_as_offered(&env, &items, "running.bin")?;
        ensure_as_offered(&env, &items, ".hidden")?;
        ensure!(items.join("running.bin").metadata()?.permissions().mode() & 0o100 != 0, "--executable is forgotten");
        ensure!(!items.join("unwanted.txt").exists(), "--only is forgotten");

        wait_for_download(&receiver, "stopped.bin", "stopped")?;
        for (name, flags) in
            [("stopped.bin", &[][..]), ("outdated", &[]), ("picked", &[]), ("versioned", &["--replace"])]
        {
            let done = get(&receiver, name, &got, flags)?;
            let bytes = done["received_bytes"].as_u64().zip(done["bytes"].as_u64());
            ensure!(bytes.is_some_and(|(received, all)| received < all), "{name} began again: {done}");
            ensure_as_offered(&env, &got, name)?;
        }
        get(&receiver, "failed", &got, &[])?;
        ensure_as_offered(&env, &got, "failed")?;

        let files = [("merged/had.txt", "merged/new.txt"), ("note.txt", "note (1).txt")];
        ensure!(files.iter().all(|(_, downloaded)| got.join(downloaded).exists()), "a downloaded file is missing");
        for name in ["merged", "note.txt", "gone.bin"] {
            let id = string_field(find_by_name(&receiver.must(&["downloads"])?, name)?, "offer")?;
            receiver.must(&["downloads", "delete", &id, "--yes"])?;
        }
        for (kept, deleted) in files {
            ensure!(got.join(kept).exists(), "{kept} was there before its download, and is deleted with it");
            ensure!(!got.join(deleted).exists(), "{deleted} is not deleted with its download");
        }
        Ok(())
    })
}

#[test]
fn old_downloads_are_seeded_and_old_accept_rules_apply() -> Result<()> {
    for_each_fixture(|_, root| {
        let env = TestEnv::start(root)?;
        let (receiver, _at_receiver) = open(&env, RECEIVER, POOL)?;
        let (absent, _at_absent) = open(&env, ABSENT, POOL)?;
        fetch(&env, &absent, &["album", "note.txt", "merged", "preview.jpg", "accepted.txt"])?;

        let (mirror, _at_mirror) = open(&env, MIRROR, POOL)?;
        let (inbox, changed) = (root.join("files/inbox"), root.join("files/shared/accepted.txt"));
        fs::write(&changed, "changed")?;
        let version = mirror.must(&["send", path_as_utf8(&changed)?])?;
        wait_for_item(&receiver, &["downloads"], |it| it["offer"] == version["id"] && it["state"] == "finished")?;
        for name in ["accepted.txt", "while away.txt", "in the mailbox.txt"] {
            wait_for_download(&receiver, name, "finished")?;
            ensure_as_offered(&env, &inbox, name)?;
        }
        let files = fingerprints(&inbox)?;
        ensure!(files.len() == 3, "the rule has fetched offers that it had handled: {:?}", files.keys());
        Ok(())
    })
}

#[test]
fn old_mirrors_serve_without_the_sender_and_go_on_mirroring() -> Result<()> {
    for_each_fixture(|_, root| {
        let env = TestEnv::start(root)?;
        let shared = root.join("files/shared");
        let (mirror, _at_mirror) = open(&env, MIRROR, POOL)?;
        let (absent, _at_absent) = open(&env, ABSENT, POOL)?;
        fetch(&env, &absent, &["album", "versioned", "picked", "preview.jpg"])?;
        let usage = mirror.must(&["mirror", POOL])?;
        ensure!(usage["disk_bytes"] == 2_000_000 && usage["offers"] == 7, "the mirror has changed: {usage}");

        fs::rename(root.join("files/paused.txt"), shared.join("paused.txt"))?;
        let (sender, _at_sender) = open(&env, SENDER, POOL)?;
        wait_for_output(&mirror, &["mirror", POOL], |usage| (usage["offers"] == 9).then_some(()))?;
        ensure_deleted_by(&mirror.home.join("mirror"), &shared.join("preview.jpg"), || {
            sender.must(&["withdraw", &offer_id(&sender, "preview.jpg")?])
        })?;
        // The withdrawn file is in the trash until mirroring ends.
        ensure_deleted_by(&mirror.home, &shared.join("preview.jpg"), || {
            ensure_deleted_by(&mirror.home, &shared.join("album/a.jpg"), || mirror.must(&["mirror", POOL, "--off"]))
        })?;
        ensure_as_offered(&env, &root.join("files/eve"), "note.txt").context("the user's own download")
    })
}

#[test]
fn old_unsent_messages_gaps_and_warnings_are_kept() -> Result<()> {
    for_each_fixture(|_, root| {
        let env = TestEnv::start(root)?;
        let (absent, mut at_absent) = open(&env, ABSENT, SECOND_POOL)?;
        ensure!(absent.must(&["status"])?["unheard"].get(0).is_some(), "the device forgot whom it has missed");
        let (_sender, mut at_sender) = open(&env, SENDER, SECOND_POOL)?;
        at_absent.wait_message("@ben written offline")?;
        at_sender.wait_message("only on Ben's device")?;

        let (receiver, mut at_receiver) = open(&env, RECEIVER, POOL)?;
        at_receiver.wait_for("stored warning", DEADLINE, |event| event.to_string().contains("vanished.txt"))?;
        env.close_pool(&receiver, at_receiver)?;
        let (receiver, _at_receiver) = open(&env, RECEIVER, SECOND_POOL)?;
        ensure!(receiver.must(&["notices"])?["muted"] == true, "the pool is no longer muted");
        Ok(())
    })
}

fn ensure_suspension(env: &TestEnv) -> Result<()> {
    let login = env.device("suspended")?.run_with(&["login", "gus", "--password-file", "-"], PASSWORD)?;
    ensure!(login.stdout.contains("wrote twice"), "the suspension is lost: {login:?}");
    Ok(())
}

#[test]
fn old_restrictions_recovery_keys_and_ca_rotations_hold() -> Result<()> {
    for_each_fixture(|_, root| {
        let env = TestEnv::start(root)?;
        ensure_suspension(&env)?;
        let mirror = env.device(MIRROR)?;
        env.run_on_node("ca retire", &[])?;
        wait_for_output(&mirror, &["pool", "create", "more"], |it| (it["error"]["code"] == "limit").then_some(()))?;
        let secrets = format!("{}\n{PASSWORD}\n", fs::read_to_string(root.join("files/recovery.key"))?);
        env.device("recovered")?.must_with(&["recover", "--secrets-file", "-"], &secrets).map(drop)
    })
}

#[test]
fn old_encrypted_backups_of_clusters_and_devices_restore() -> Result<()> {
    for_each_fixture(|_, root| {
        let path = |name: &str| anyhow::Ok(path_as_utf8(&root.join(name))?.to_owned());
        let (backups, key, data) = (path("files/backups")?, path("files/backup.key")?, path("node")?);
        fs::remove_dir_all(&data)?;
        run_node_checked(&["restore", "--from", &backups, "--identity", &key, "--data", &data])?;
        let env = TestEnv::start(root)?;
        ensure_suspension(&env)?;

        let device = Device::unconfigured(root, "restored");
        device.must_with(&["restore", &path("files/device.age")?, "--passphrase-file", "-"], PASSWORD)?;
        let history = device.must(&["history", "--pool", SECOND_POOL])?;
        ensure!(history[0]["text"] == "only on Ben's device", "the history is lost: {history}");
        Ok(())
    })
}

/// Without this, a recording could silently stop covering a table.
#[test]
fn every_table_of_the_store_has_rows_in_some_home() -> Result<()> {
    for_each_fixture(|_, root| {
        let mut rows = BTreeMap::<String, u64>::new();
        for home in [SENDER, RECEIVER, ABSENT] {
            let store = Database::open(root.join(home).join("store.redb"))?;
            let transaction = store.begin_read()?;
            for table in transaction.list_tables()? {
                *rows.entry(table.name().to_owned()).or_default() +=
                    transaction.open_untyped_table(table.clone())?.len()?;
            }
        }
        ensure!(rows.values().min() > Some(&0), "a table is empty: {rows:?}");
        Ok(())
    })
}
