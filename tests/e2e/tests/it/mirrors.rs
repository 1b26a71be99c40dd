//! One machine as the always-on member of several pools.

use std::time::Duration;

use anyhow::{Context, Result};
use rockpool_e2e::{Cluster, Device, wait_until};

const DEADLINE: Duration = Duration::from_secs(60);

/// Ends a background process, also after a failure.
struct Closing(Device);

impl Drop for Closing {
    fn drop(&mut self) {
        let _ = self.0.run(&["close", "--yes"]);
    }
}

#[test]
fn a_pool_is_mirrored_by_its_own_device_while_another_is_open() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (cluster, photo) = (Cluster::start(folder.path(), 1)?, folder.path().join("photo"));
    let (server, laptop) = (
        Device::new(folder.path(), "server", &cluster.address()?)?,
        Device::new(folder.path(), "laptop", &cluster.address()?)?,
    );
    server.sign_up("ann", "Ann", "correct horse battery staple")?;
    laptop.link(&server)?;
    server.must(&["pool", "create", "reef"])?;
    let crew = server.must(&["pool", "create", "crew"])?;
    let mut further = Closing(Device::unconfigured(folder.path(), "further"));
    further.0.home = server.home.join("devices").join(crew["pool_id"].as_str().context("an id")?);
    let _open = [server.open("reef")?, laptop.open("crew")?];
    for _ in 0..2 {
        assert_eq!(server.must(&["mirror", "crew", "--disk", "1MB", "--own-device"])?["open"], true);
    }
    assert_eq!(server.must(&["device", "ls"])?.as_array().context("a list")?.len(), 3);
    std::fs::write(&photo, "tide")?;
    laptop.must(&["send", photo.to_str().context("UTF-8")?])?;
    wait_until("the copy", DEADLINE, || (server.must(&["mirror", "crew"]).ok()?["offers"] == 1).then_some(()))?;
    assert_eq!(server.must(&["status"])?["pool"], "reef");
    server.must(&["privacy", "--read-marks", "off"])?;
    wait_until("the setting", DEADLINE, || (further.0.must(&["privacy"]).ok()?["read_marks"] == false).then_some(()))?;
    server.must(&["mirror", "crew", "--off"])?;
    assert!(further.0.must(&["mirror", "crew"])?["disk_bytes"].is_null());
    laptop.must(&["device", "revoke", "server"])?;
    assert_ne!(further.0.run(&["whoami"])?.code, Some(0));
    wait_until("the closing", DEADLINE, || further.0.must(&["status"]).is_err().then_some(()))?;
    wait_until("the closing", DEADLINE, || server.must(&["status"]).is_err().then_some(()))?;
    server.must(&["mirror", "crew", "--off"])?;
    Ok(())
}

#[test]
fn mirror_tells_of_an_offer_that_has_outgrown_it() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (cluster, film) = (Cluster::start(folder.path(), 1)?, folder.path().join("film"));
    let device = |name| Device::new(folder.path(), name, &cluster.address()?);
    let (server, laptop) = (device("server")?, device("laptop")?);
    server.sign_up("ann", "Ann", "correct horse battery staple")?;
    laptop.link(&server)?;
    server.must(&["pool", "create", "reef"])?;
    let (mut open, _at_laptop) = (server.open("reef")?, laptop.open("reef")?);
    server.must(&["mirror", "reef", "--disk", "1MB"])?;
    for (size, count) in [(1, "offers"), (2 << 20, "lacking")] {
        std::fs::write(&film, vec![1; size])?;
        laptop.must(&["send", film.to_str().context("UTF-8")?])?;
        wait_until(count, DEADLINE, || (server.must(&["mirror", "reef"]).ok()?[count] == 1).then_some(()))?;
    }
    open.wait_for("the warning", DEADLINE, |event| event.to_string().contains("has outgrown the mirror")).map(drop)
}

#[test]
fn a_restored_mirror_fills_its_own_folder_and_leaves_the_old_homes_alone() -> Result<()> {
    let (folder, password) = (tempfile::tempdir()?, "correct horse battery staple");
    let (cluster, path) = (Cluster::start(folder.path(), 1)?, |name| folder.path().join(name).display().to_string());
    let (server, laptop) = (
        Device::new(folder.path(), "server", &cluster.address()?)?,
        Device::new(folder.path(), "laptop", &cluster.address()?)?,
    );
    server.sign_up("ann", "Ann", password)?;
    laptop.link(&server)?;
    server.must(&["pool", "create", "reef"])?;
    let (mut open, _at_laptop) = (server.open("reef")?, laptop.open("reef")?);
    server.must(&["mirror", "reef", "--disk", "1MB"])?;
    std::fs::write(path("photo"), "tide")?;
    let offer = laptop.must(&["send", &path("photo")])?;
    let copy_at = |device: &Device| {
        wait_until("the copy", DEADLINE, || {
            let mirror = device.must(&["mirror", "reef"]).ok().filter(|it| it["offers"] == 1)?;
            Some(std::path::PathBuf::from_iter([mirror["folder"].as_str()?, offer["id"].as_str()?, "photo"]))
        })
    };
    let (old, restored) = (copy_at(&server)?, Device::unconfigured(folder.path(), "restored"));
    open.process.terminate(DEADLINE)?;
    server.must_with(&["backup", &path("backup"), "--passphrase-file", "-"], password)?;
    restored.must_with(&["restore", &path("backup"), "--passphrase-file", "-"], password)?;
    let (_open, new) = (restored.open("reef")?, copy_at(&restored)?);
    assert!(new.is_file() && new != old);
    restored.must(&["mirror", "reef", "--off"])?;
    wait_until("the deletion", DEADLINE, || (!new.exists()).then_some(()))?;
    assert!(old.is_file());
    Ok(())
}

/// Runs `check` on a mirror that has the only copy of `docs/y`, and has lost `docs/x`. Its sender is away.
fn with_damaged_mirror(check: impl FnOnce(&Device, &Device, &std::path::Path) -> Result<()>) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (cluster, docs) = (Cluster::start(folder.path(), 1)?, folder.path().join("docs"));
    let device = |name| Device::new(folder.path(), name, &cluster.address()?);
    let (Closing(server), laptop) = (&Closing(device("server")?), device("laptop")?);
    server.sign_up("ann", "Ann", "correct horse battery staple")?;
    laptop.link(server)?;
    server.must(&["pool", "create", "reef"])?;
    let (mirror, _at_laptop) = (server.must(&["mirror", "reef", "--disk", "1MB"])?, laptop.open("reef")?);
    std::fs::create_dir(&docs)?;
    ["x", "y"].iter().try_for_each(|name| std::fs::write(docs.join(name), name.repeat(6_000)))?;
    let sent = laptop.must(&["send", docs.to_str().context("UTF-8")?])?;
    wait_for_one(server, "offers")?;
    laptop.must(&["close", "--yes"])?;
    server.must(&["close", "--yes"])?;
    let (folders, id) = mirror["folder"].as_str().zip(sent["id"].as_str()).context("a folder and an id")?;
    std::fs::remove_file(format!("{folders}/{id}/docs/x"))?;
    server.must(&["mirror", "reef", "--disk", "1MB"])?;
    wait_for_repair_to_stall(server)?;
    check(server, &laptop, folder.path())
}

fn wait_for_repair_to_stall(server: &Device) -> Result<()> {
    let is_waiting = || server.must(&["downloads"]).ok()?.to_string().contains("waiting").then_some(());
    wait_until("the repair", DEADLINE, is_waiting)
}

fn wait_for_one(device: &Device, count: &str) -> Result<()> {
    wait_until(count, DEADLINE, || (device.must(&["mirror", "reef"]).ok()?[count] == 1).then_some(()))
}

#[test]
fn intact_file_is_picked_from_a_damaged_mirror_whose_repair_then_goes_on() -> Result<()> {
    with_damaged_mirror(|server, laptop, folder| {
        for to in ["one", "two"].map(|name| folder.join(name)) {
            let get = |name| server.must(&["get", "docs/", "--only", name, "--yes", "--to", &to.to_string_lossy()]);
            assert!(get("x").is_err_and(|why| why.to_string().contains("the mirror is still fetching")));
            // The mirror may still be checking which files it has.
            wait_until("the intact file", DEADLINE, || get("y").ok())?;
            assert_eq!(std::fs::read(to.join("docs/y"))?, [b'y'; 6_000]);
            wait_for_one(server, "fetching")?;
            server.must(&["close", "--yes"])?;
            server.must(&["mirror", "reef", "--disk", "1MB"])?;
            wait_for_repair_to_stall(server)?;
        }
        let _open = laptop.open("reef")?;
        wait_for_one(server, "offers")
    })
}

#[test]
fn lower_limit_warns_of_last_copies_before_and_after() -> Result<()> {
    with_damaged_mirror(|server, _, _| {
        let printed = |args: &[&str]| -> Result<String> {
            let output = server.command(args)?.output()?;
            Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
        };
        assert!(!printed(&["mirror", "reef", "--disk", "500kB"])?.contains("Warning"));
        let mut shown = printed(&["mirror", "reef", "--disk", "15kB"])?;
        assert!(shown.contains("no other reachable device has 1"), "{shown}");
        wait_until("the warning", DEADLINE, || {
            shown += &printed(&["status"]).ok()?;
            shown.contains("the mirror is full").then_some(())
        })?;
        wait_until("the trash", DEADLINE, || printed(&["trash"]).ok().filter(|it| it.contains("docs")))?;
        assert!(printed(&["mirror", "reef", "--disk", "5kB"])?.contains("the trash has 1"));
        assert!(printed(&["mirror", "reef", "--off"])?.contains("the trash has 1"));
        Ok(())
    })
}
