//! Tests that pools survive a restore: devices return the lost ledger commits before the cluster orders new ones.

use anyhow::Result;

use super::scene::{DEADLINE, PASSWORD, Scene, invite, join, members, must_fail, pools, wait_problem, wait_recovered};

#[test]
fn unused_invite_after_the_backup_does_not_end_the_pool() -> Result<()> {
    let mut scene = Scene::new()?;
    let [ann, bob] = scene.pool_of(["ann", "bob"])?;
    scene.back_up()?;
    let lost = invite(&ann, "reef")?;
    scene.restore()?;

    assert_eq!(members(&ann, "reef")?, ["ann", "bob"]);
    ann.must(&["pool", "show", "reef"])?;
    must_fail(&ann, &["pool", "invite", "reef"], "bob/bob")?;
    // Bob opens the pool for the first time, which needs a commit.
    let (mut at_bob, mut at_ann) = (bob.open("reef")?, ann.open("reef")?);
    bob.must(&["say", "from bob"])?;
    at_ann.wait_message("from bob")?;
    ann.must(&["say", "from ann"])?;
    at_bob.wait_message("from ann")?;

    let cid = scene.person("cid")?;
    assert_eq!(cid.run_with(&["pool", "join", "-"], &lost)?.code, Some(3));
    join(&ann, &cid, "reef")?;
    ann.must(&["pool", "remove", "reef", "bob", "--yes"])?;
    assert_eq!(members(&cid, "reef")?, ["ann", "cid"]);
    Ok(())
}

#[test]
fn removed_stay_out_and_added_get_back_in_whoever_returns_first() -> Result<()> {
    let mut scene = Scene::new()?;
    let [ann, bob, cid] = scene.pool_of(["ann", "bob", "cid"])?;
    ann.must(&["pool", "create", "gone"])?;
    join(&ann, &bob, "gone")?;
    pools(&bob)?;
    ann.must(&["pool", "remove", "gone", "bob", "--yes"])?;
    ann.must(&["pool", "leave", "gone"])?;
    scene.back_up()?;
    let dan = scene.person("dan")?;
    join(&ann, &dan, "reef")?;
    ann.must(&["pool", "remove", "reef", "bob", "--yes"])?;
    ann.must(&["pool", "role", "reef", "dan", "admin"])?;
    dan.must(&["pool", "create", "new"])?;
    join(&dan, &cid, "new")?;

    // The same backup is restored twice.
    for _ in 0..2 {
        scene.restore()?;
        // The removed member returns first, and then devices with longer and longer copies of the ledger.
        assert_eq!(pools(&bob)?, ["reef"]);
        must_fail(&bob, &["pool", "invite", "reef"], "restored from a backup")?;
        must_fail(&bob, &["pool", "resume", "reef", "--yes"], "Only an owner")?;
        assert_eq!(pools(&cid)?, ["new", "reef"]);
        assert_eq!(pools(&dan)?, ["new", "reef"]);
        assert_eq!(pools(&ann)?, ["reef"]);
        assert!(pools(&bob)?.is_empty());
        assert_eq!(members(&ann, "reef")?, ["ann", "cid", "dan"]);
        assert_eq!(dan.must(&["pool", "ls"])?[0]["role"], "admin");
        assert!(scene.sql("SELECT pool_id FROM meta.recovering_pools")?.is_empty());
        invite(&dan, "new")?;
    }
    Ok(())
}

#[test]
fn open_pool_stays_open_and_a_closed_one_returns_what_it_committed() -> Result<()> {
    let mut scene = Scene::new()?;
    let [ann, bob] = scene.pool_of(["ann", "bob"])?;
    scene.back_up()?;
    // Cid's account and device, the pool's keys and its coordinator's lease are all newer than the backup.
    let cid = scene.person("cid")?;
    join(&ann, &cid, "reef")?;
    scene.renew_sessions(&[&ann, &bob])?;
    let (mut at_ann, mut at_cid, mut at_bob) = (ann.open("reef")?, cid.open("reef")?, bob.open("reef")?);
    bob.must(&["say", "before"])?;
    at_ann.wait_message("before")?;
    at_cid.wait_message("before")?;
    at_bob.process.kill9()?;

    scene.restore_with("sign_ups = \"closed\"")?;
    let problem = wait_problem(&ann, "recovering")?;
    assert_eq!(problem["can_write"], true);
    cid.must(&["say", "during"])?;
    at_ann.wait_message("during")?;
    let mut at_bob = bob.open("reef")?;
    at_bob.wait_message("during")?;
    [&ann, &bob, &cid].into_iter().try_for_each(wait_recovered)?;
    cid.must(&["say", "after"])?;
    at_bob.wait_message("after")?;
    let is_bad = |event: &serde_json::Value| event["event"] == "closed" || event["event"] == "warning";
    assert_eq!(at_ann.seen().chain(at_cid.seen()).find(|event| is_bad(event)), None);
    Ok(())
}

#[test]
fn device_that_returns_after_the_wait_leaves_the_fork_and_its_removal_holds() -> Result<()> {
    let mut scene = Scene::new()?;
    let [ann, bob, cid] = scene.pool_of(["ann", "bob", "cid"])?;
    ann.must(&["pool", "role", "reef", "cid", "admin"])?;
    scene.back_up()?;
    cid.must(&["pool", "remove", "reef", "bob", "--yes"])?;
    let mut at_cid = cid.open("reef")?;
    cid.must(&["say", "on the lost branch"])?;
    at_cid.process.terminate(DEADLINE)?;

    scene.restore()?;
    assert_eq!(ann.run(&["pool", "resume", "reef"])?.code, Some(2), "it asks first");
    assert_eq!(ann.must(&["pool", "resume", "reef", "--yes"])?["action"], "ended_wait");
    let mut at_ann = ann.open("reef")?;
    ann.must(&["say", "on the new branch"])?;

    let mut at_cid = cid.open("reef")?;
    assert_eq!(wait_problem(&cid, "forked")?["can_write"], false);
    must_fail(&cid, &["say", "refused"], "rockpool status")?;
    must_fail(&cid, &["pool", "members", "reef"], "rockpool pool resume")?;
    assert!(pools(&bob)?.is_empty(), "the cluster enforces the removal of the other branch");
    let resumed = cid.must(&["pool", "resume", "reef", "--yes"])?;
    assert_eq!(resumed["details"], serde_json::json!(["the removal of bob"]));
    at_cid.wait_for("the end", DEADLINE, |event| event["event"] == "closed")?;
    drop(at_cid);

    for text in ["rejoined", "restarted"] {
        let mut at_cid = cid.open("reef")?;
        cid.must(&["say", text])?;
        at_ann.wait_message(text)?;
        let has_both =
            |history: String| history.contains("on the lost branch") && history.contains("on the new branch");
        let history = || has_both(cid.must(&["history"]).ok()?.to_string()).then_some(());
        rockpool_e2e::process::wait_until("both branches' messages", DEADLINE, history)?;
        at_cid.process.terminate(DEADLINE)?;
    }
    wait_recovered(&ann)?;
    assert_eq!(members(&ann, "reef")?, ["ann", "cid"]);
    Ok(())
}

/// Runs the SQL of the operator's manual, as it is written there.
#[test]
fn wait_for_a_device_that_never_returns_times_out_or_is_ended_by_the_operator() -> Result<()> {
    let manual = include_str!("../../../../../../docs/operating/after-restore.md");
    let blocks: Vec<&str> = manual.split("```sql\n").skip(1).filter_map(|rest| rest.split("```").next()).collect();
    let [_, list, end, _] = blocks[..] else { anyhow::bail!("the manual has {} blocks of SQL", blocks.len()) };
    let mut scene = Scene::new()?;
    let [ann, _bob] = scene.pool_of(["ann", "bob"])?;
    scene.back_up()?;
    for statement in [end, "UPDATE meta.recovering_pools SET waits_until = now()"] {
        scene.restore()?;
        must_fail(&ann, &["pool", "invite", "reef"], "in 24 h")?;
        assert_eq!(scene.sql(list)?, ["reef"]);
        scene.sql(statement)?;
        invite(&ann, "reef")?;
        assert!(scene.sql(list)?.is_empty());
    }
    Ok(())
}

#[test]
fn mailbox_of_the_backup_is_delivered_after_a_restore() -> Result<()> {
    let mut scene = Scene::new()?;
    let [ann, bob] = scene.pool_of(["ann", "bob"])?;
    ann.must(&["pool", "settings", "reef", "--mailbox", "on"])?;
    let mut at_ann = ann.open("reef")?;
    ann.must(&["say", "in the backup"])?;
    ann.must(&["close"])?;
    at_ann.process.wait(DEADLINE)?;
    scene.back_up()?;
    scene.restore()?;
    bob.open("reef")?.wait_message("in the backup").map(drop)
}

#[test]
fn device_that_is_new_during_the_wait_is_told_why_it_has_no_link() -> Result<()> {
    let mut scene = Scene::new()?;
    let [ann, bob, _absent] = scene.pool_of(["ann", "bob", "cid"])?;
    ann.must(&["pool", "settings", "reef", "--mailbox", "on"])?;
    let key = bob.must_with(&["account", "recovery-key"], PASSWORD)?;
    let _at_ann = ann.open("reef")?;
    ann.must(&["say", "before"])?;
    scene.back_up()?;
    scene.restore()?;

    let new = scene.device("new")?;
    new.must_with(&["recover"], &format!("{}\n{PASSWORD}\n", key["recovery_key"].as_str().unwrap()))?;
    let _at_new = new.open("reef")?;
    let told = rockpool_e2e::wait_until("a cause", DEADLINE, || {
        new.must(&["status"]).ok()?["problem"]["unreachable"].get(0).cloned()
    })?;
    assert!(told["obstacle"] == "not_admitted" && told["by_mailbox"] == false, "{told}");
    Ok(())
}
