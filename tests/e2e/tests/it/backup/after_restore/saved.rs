//! Tests that after a restore exactly the validly retracted messages lose their saved copies.

use anyhow::{Context, Result};
use rockpool_e2e::{Device, wait_until};

use super::scene::{DEADLINE, Scene, pools};

fn say_and_save(author: &Device, reader: &Device, text: &str) -> Result<String> {
    let id = author.must(&["say", text])?["id"].as_str().context("an id")?.to_owned();
    wait_until("the saved copy", DEADLINE, || reader.must(&["save", &id]).ok()).map(|_| id)
}

fn wait_saved(device: &Device, expected: &[&str]) -> Result<()> {
    wait_until(&format!("the saved copies {expected:?}"), DEADLINE, || {
        let saved = device.must(&["saved"]).ok()?;
        let is_expected = saved["saved"].as_array()?.iter().map(|it| &it["text"]).eq(expected);
        if !is_expected {
            // Listing is rate-limited.
            std::thread::sleep(std::time::Duration::from_secs(1));
        }
        is_expected.then_some(())
    })
}

/// Ann retracts one of two messages that Bob has saved, after the backup. `then` restores and checks.
fn with_lost_retraction(then: impl FnOnce(&mut Scene, &Device, &Device) -> Result<()>) -> Result<()> {
    let mut scene = Scene::new()?;
    let [ann, bob] = scene.pool_of(["ann", "bob"])?;
    let mut open = [ann.open("reef")?, bob.open("reef")?];
    say_and_save(&ann, &bob, "kept")?;
    let regretted = say_and_save(&ann, &bob, "regretted")?;
    scene.back_up()?;
    ann.must(&["retract", &regretted])?;
    wait_saved(&bob, &["kept"])?;
    wait_until("the retraction", DEADLINE, || bob.must(&["history"]).ok().filter(|it| it[1]["retracted"] == true))?;
    for (device, open) in [&ann, &bob].into_iter().zip(&mut open) {
        device.must(&["close"])?;
        open.process.wait(DEADLINE)?;
    }
    then(&mut scene, &ann, &bob)
}

#[test]
fn repeated_retraction_deletes_the_copy_when_the_wait_ends() -> Result<()> {
    with_lost_retraction(|scene, ann, bob| {
        scene.restore()?;
        let _at_ann = ann.open("reef")?;
        wait_until("the retraction", DEADLINE, || scene.sql("SELECT 1 FROM meta.held_retractions").ok()?.pop())?;
        wait_saved(bob, &["kept"])?;
        assert_eq!(scene.sql("SELECT count(*) FROM meta.saved")?, ["1"]);
        Ok(())
    })
}

#[test]
fn new_device_repeats_a_retraction_that_it_gets_from_a_member() -> Result<()> {
    with_lost_retraction(|scene, ann, bob| {
        scene.restore()?;
        pools(bob)?;
        let new = scene.device("new")?;
        new.link(ann)?;
        let _at_new = new.open("reef")?;
        new.must(&["say", "here"])?;
        let _at_bob = bob.open("reef")?;
        wait_saved(bob, &["kept"])
    })
}

#[test]
fn member_deletes_their_copy_if_the_author_is_gone() -> Result<()> {
    with_lost_retraction(|scene, ann, bob| {
        ann.must(&["pool", "role", "reef", "bob", "owner"])?;
        ann.must(&["pool", "leave", "reef", "--yes"])?;
        scene.restore()?;
        pools(ann)?;
        let _at_bob = bob.open("reef")?;
        wait_saved(bob, &["kept"])
    })
}

#[test]
fn copy_outlasts_the_retraction_by_a_removed_member() -> Result<()> {
    let mut scene = Scene::new()?;
    let [ann, bob, cat] = scene.pool_of(["ann", "bob", "cat"])?;
    let mut open = [bob.open("reef")?, cat.open("reef")?];
    let id = say_and_save(&bob, &cat, "kept")?;
    for (device, open) in [&bob, &cat].into_iter().zip(&mut open) {
        device.must(&["close"])?;
        open.process.wait(DEADLINE)?;
    }
    scene.back_up()?;
    ann.must(&["pool", "remove", "reef", "bob", "--yes"])?;
    scene.restore()?;

    let _at_bob = bob.open("reef")?;
    bob.must(&["retract", &id])?;
    wait_saved(&cat, &[])?;
    pools(&ann)?;
    wait_saved(&cat, &["kept"])
}
