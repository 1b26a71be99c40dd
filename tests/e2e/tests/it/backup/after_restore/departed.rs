//! Tests of devices whose revocation or removal a restore has undone for a while.

use anyhow::{Context, Result};
use rockpool_e2e::{Device, wait_until};
use serde_json::Value;

use super::scene::{DEADLINE, Scene, must_fail, pools, wait_problem, wait_recovered};

/// Opens the pool for one command, and returns its reply.
fn visit(device: &Device, command: &[&str]) -> Result<Value> {
    let mut open = device.open("reef")?;
    wait_until("the cluster", DEADLINE, || device.must(&["status"]).ok().filter(|it| it["cluster_connected"] == true))?;
    let reply = device.must(command)?;
    device.must(&["close"])?;
    open.process.wait(DEADLINE).map(|_| reply)
}

fn wait_texts(device: &Device, expected: &[&str]) -> Result<()> {
    wait_until(&format!("{expected:?} at {}", device.name), DEADLINE, || {
        let history = device.must(&["history"]).ok()?;
        let kept = history.as_array()?.iter().filter(|it| it["retracted"] == false);
        kept.map(|it| &it["text"]).eq(expected).then_some(())
    })
}

#[test]
fn revoked_device_that_returns_first_retracts_nothing_through_the_mailbox() -> Result<()> {
    let mut scene = Scene::new()?;
    let ([ann], stolen) = (scene.pool_of(["ann"])?, scene.device("stolen")?);
    stolen.link(&ann)?;
    ann.must(&["pool", "settings", "reef", "--mailbox", "on"])?;
    let said = visit(&stolen, &["say", "fetched"])?;
    let mut at_ann = ann.open("reef")?;
    wait_texts(&ann, &["fetched"])?;
    ann.must(&["close"])?;
    at_ann.process.wait(DEADLINE)?;
    visit(&stolen, &["say", "in the backup"])?;
    scene.back_up()?;
    ann.must(&["device", "revoke", stolen.must(&["whoami"])?["device_id"].as_str().context("an id")?])?;
    scene.restore()?;

    visit(&stolen, &["retract", said["id"].as_str().context("an id")?])?;
    let _at_ann = ann.open("reef")?;
    wait_texts(&ann, &["fetched", "in the backup"])
}

#[test]
fn retraction_by_a_removed_member_is_undone_when_the_removal_returns() -> Result<()> {
    let mut scene = Scene::new()?;
    let [ann, bob, cat] = scene.pool_of(["ann", "bob", "cat"])?;
    ann.must(&["pool", "settings", "reef", "--mailbox", "on"])?;
    let said = visit(&bob, &["say", "kept"])?;
    scene.back_up()?;
    ann.must(&["pool", "remove", "reef", "bob", "--yes"])?;
    scene.restore()?;

    let _at_cat = cat.open("reef")?;
    wait_texts(&cat, &["kept"])?;
    visit(&bob, &["retract", said["id"].as_str().context("an id")?])?;
    wait_texts(&cat, &[])?;
    pools(&ann)?;
    wait_texts(&cat, &["kept"])
}

#[test]
fn revocation_by_a_spare_device_marks_only_the_mail_from_after_it() -> Result<()> {
    let mut scene = Scene::new()?;
    let ([ann, bob], spare) = (scene.pool_of(["ann", "bob"])?, scene.device("spare")?);
    spare.link(&bob)?;
    ann.must(&["pool", "settings", "reef", "--mailbox", "on"])?;
    visit(&bob, &["say", "in time"])?;
    scene.back_up()?;
    spare.must(&["device", "revoke", bob.must(&["whoami"])?["device_id"].as_str().context("an id")?])?;

    scene.restore()?;

    visit(&bob, &["say", "late"])?;
    let _at_ann = ann.open("reef")?;

    wait_texts(&ann, &["in time", "late"])?;
    wait_problem(&ann, "recovering")?;
    pools(&spare)?;
    wait_recovered(&ann)?;
    wait_until("the right marks", DEADLINE, || {
        let history = ann.must(&["history"]).ok()?;
        let unmarked = history.as_array()?.iter().filter(|it| !it.to_string().contains("[revoked device]"));
        unmarked.map(|it| &it["text"]).eq(["in time"]).then_some(())
    })
}

#[test]
fn mirror_keeps_a_file_that_a_removed_member_retracts() -> Result<()> {
    let (mut scene, folder) = (Scene::new()?, tempfile::tempdir()?);
    let ([ann, bob, cat], path) = (scene.pool_of(["ann", "bob", "cat"])?, folder.path().join("photo"));
    scene.back_up()?;
    std::fs::write(&path, "the last copy")?;
    let is_mirrored = || cat.must(&["mirror", "reef"]).ok().filter(|it| it["offers"] == 1 && it["fetching"] == 0);
    let open = [bob.open("reef")?, cat.open("reef")?];
    cat.must(&["mirror", "reef", "--disk", "1MB"])?;
    bob.must(&["send", &path.to_string_lossy()])?;
    wait_until("the copy", DEADLINE, is_mirrored)?;
    for (device, mut open) in [&bob, &cat].into_iter().zip(open) {
        device.must(&["close"])?;
        open.process.wait(DEADLINE)?;
    }
    ann.must(&["pool", "remove", "reef", "bob", "--yes"])?;
    scene.restore()?;

    let _open = [bob.open("reef")?, cat.open("reef")?];
    wait_problem(&cat, "recovering")?;
    bob.must(&["retract", &format!("{}:1", bob.must(&["whoami"])?["device_id"].as_str().context("an id")?)])?;
    let lists = |count| (cat.must(&["offers"]).ok()?.as_array()?.len() == count).then_some(());
    wait_until("the retraction", DEADLINE, || lists(0))?;
    // Asking makes the mirror act at once.
    cat.must(&["mirror", "reef"])?;
    pools(&ann)?;
    wait_until("the offer and its copy", DEADLINE, || lists(1).and(is_mirrored())).map(drop)
}

#[test]
fn mirror_serves_its_copy_again_when_an_accepted_version_proves_to_be_a_removed_members() -> Result<()> {
    let (mut scene, folder) = (Scene::new()?, tempfile::tempdir()?);
    let [ann, bob, cat] = scene.pool_of(["ann", "bob", "cat"])?;
    let [path, inbox, got] = ["photo", "in", "got"].map(|name| folder.path().join(name));
    let send = |text: &str| {
        std::fs::write(&path, text)?;
        let open = [bob.open("reef")?, cat.open("reef")?];
        cat.must(&["mirror", "reef", "--disk", "1MB"])?;
        wait_until("the rule", DEADLINE, || cat.must(&["accept", "bob", "--to", &inbox.to_string_lossy()]).ok())?;
        let offer = bob.must(&["send", &path.to_string_lossy()])?;
        wait_until(text, DEADLINE, || {
            let is_alone = cat.must(&["downloads"]).ok()?.as_array()?.len() == 1;
            (is_alone && std::fs::read_to_string(inbox.join("photo")).ok()? == text).then_some(())
        })?;
        cat.must(&["mirror", "reef"])?;
        for (device, mut open) in [&bob, &cat].into_iter().zip(open) {
            device.must(&["close"])?;
            open.process.wait(DEADLINE)?;
        }
        anyhow::Ok(offer)
    };
    let offer = send("the last copy")?;
    scene.back_up()?;
    ann.must(&["pool", "remove", "reef", "bob", "--yes"])?;
    scene.restore()?;
    send("defaced")?;

    let _open = [ann.open("reef")?, cat.open("reef")?];
    let get = ["get", offer["id"].as_str().context("an id")?, "--to", &got.to_string_lossy()];
    wait_until("the mirror's copy", DEADLINE, || {
        cat.must(&["downloads"]).ok()?.to_string().contains(get[1]).then_some(())
    })?;
    wait_until("the download", DEADLINE, || ann.must(&get).ok())?;
    assert_eq!(std::fs::read_to_string(got.join("photo"))?, "the last copy");
    Ok(())
}

#[test]
fn online_member_fetches_a_spare_devices_revocation_before_its_idle_poll() -> Result<()> {
    let scene = Scene::new()?;
    let ([ann, bob], spare) = (scene.pool_of(["ann", "bob"])?, scene.device("spare")?);
    spare.link(&bob)?;
    let _at_ann = ann.open("reef")?;
    ann.must(&["say", "online"])?;
    spare.must(&["device", "revoke", bob.must(&["whoami"])?["device_id"].as_str().context("an id")?])?;
    // These are what a device returns to a restored cluster.
    let commits = |device: &Device| {
        let mut paths = std::fs::read_dir(&device.home).ok()?.flatten().map(|it| it.path());
        std::fs::read(paths.find(|path| path.extension().is_some_and(|it| it == "commits"))?).ok()
    };
    let half_the_poll = std::time::Duration::from_secs(30) / rockpool_e2e::process::TIMEOUT_FACTOR;
    wait_until("the commit", half_the_poll, || commits(&ann)?.starts_with(&commits(&spare)?).then_some(()))
}

#[test]
fn saving_waits_and_a_copy_is_marked_if_a_revocation_returns_later() -> Result<()> {
    let mut scene = Scene::new()?;
    let ([ann, bob], spare) = (scene.pool_of(["ann", "bob"])?, scene.device("spare")?);
    spare.link(&bob)?;
    ann.must(&["pool", "settings", "reef", "--mailbox", "on"])?;
    let early = visit(&bob, &["say", "early"])?;
    scene.back_up()?;
    spare.must(&["device", "revoke", bob.must(&["whoami"])?["device_id"].as_str().context("an id")?])?;
    scene.restore()?;

    let _at_ann = ann.open("reef")?;
    let late = visit(&bob, &["say", "late"])?;
    wait_texts(&ann, &["early", "late"])?;
    must_fail(&ann, &["save", early["id"].as_str().context("an id")?], "restored from a backup")?;
    scene.sql("DELETE FROM meta.restored_accounts")?;
    for said in [early, late] {
        ann.must(&["save", said["id"].as_str().context("an id")?])?;
    }
    pools(&spare)?;
    wait_until("the mark", DEADLINE, || {
        let list = ann.must(&["saved"]).ok()?;
        let marked = list["saved"].as_array()?.iter().map(|it| it["author"].to_string().contains("[revoked device]"));
        marked.eq([false, true]).then_some(())
    })
}
