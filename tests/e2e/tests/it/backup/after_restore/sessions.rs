//! Tests which accounts, devices and login sessions get back in after a restore, and which stay out.

use anyhow::{Context, Result};
use rockpool_e2e::Device;

use super::scene::{PASSWORD, Scene, invite, join, must_fail, pools, wait_problem, wait_recovered};

const NEW_PASSWORD: &str = "another horse battery";

/// Makes a device look like one that an earlier release has left, which stored no session ticket.
fn remove_ticket(device: &Device) -> Result<()> {
    Ok(std::fs::remove_file(device.home.join("resync.json"))?)
}

#[test]
fn account_from_after_the_backup_returns_with_its_password_although_its_name_is_taken() -> Result<()> {
    let mut scene = Scene::new()?;
    scene.back_up()?;
    let [dan, eve] = [scene.person("dan")?, scene.person("eve")?];
    let (dan_before, eve_before) = (dan.must(&["whoami"])?, eve.must(&["whoami"])?);
    scene.restore()?;

    assert_eq!(eve.must(&["whoami"])?, eve_before);
    scene.device("eve's phone")?.log_in("eve", PASSWORD)?;

    let newcomer = scene.device("newcomer")?;
    newcomer.sign_up("dan", "Another Dan", NEW_PASSWORD)?;
    let outcome = dan.run(&["whoami"])?;
    let name = outcome.json["login_name"].as_str().context("a login name")?;
    assert_eq!(outcome.json["account_id"], dan_before["account_id"]);
    assert!(name.starts_with("dan-") && outcome.stderr.contains(name), "{outcome:?}");
    scene.device("dan's phone")?.log_in(name, PASSWORD)?;
    assert_eq!(newcomer.must(&["whoami"])?["login_name"], "dan");
    Ok(())
}

#[test]
fn revoked_devices_ended_sessions_and_old_passwords_stay_out() -> Result<()> {
    let mut scene = Scene::new()?;
    let (ann, stolen, old) = (scene.person("ann")?, scene.device("stolen")?, scene.device("old")?);
    stolen.log_in("ann", PASSWORD)?;
    old.log_in("ann", PASSWORD)?;
    scene.back_up()?;
    let (newer, warned) = (scene.device("newer")?, scene.device("warned")?);
    newer.log_in("ann", PASSWORD)?;
    warned.log_in("ann", PASSWORD)?;
    scene.renew_sessions(&[&ann, &stolen])?;
    let id = stolen.must(&["whoami"])?["device_id"].as_str().context("an id")?.to_owned();
    ann.must(&["device", "revoke", &id])?;
    ann.must_with(&["password", "--end-others"], &format!("{PASSWORD}\n{NEW_PASSWORD}\n"))?;
    must_fail(&warned, &["whoami"], "has ended")?;
    scene.restore()?;

    // A device that has heard of its session's end does not try again. Ann's device tells the cluster of the others.
    must_fail(&warned, &["whoami"], "has ended")?;
    ann.must(&["whoami"])?;
    for (device, words) in [(&stolen, "revoked"), (&old, "has ended"), (&newer, "has ended")] {
        must_fail(device, &["whoami"], words)?;
    }
    assert!(stolen.log_in("ann", NEW_PASSWORD).is_err() && old.log_in("ann", PASSWORD).is_err());
    old.log_in("ann", NEW_PASSWORD)?;
    Ok(())
}

#[test]
fn revocation_returns_with_any_members_copy_of_the_ledger() -> Result<()> {
    let mut scene = Scene::new()?;
    let [ann, bob] = scene.pool_of(["ann", "bob"])?;
    let stolen = scene.device("stolen")?;
    stolen.link(&ann)?;
    scene.back_up()?;
    let id = stolen.must(&["whoami"])?["device_id"].as_str().context("an id")?.to_owned();
    ann.must(&["device", "revoke", &id])?;
    bob.must(&["pool", "members", "reef"])?;
    scene.restore()?;

    pools(&bob)?;
    must_fail(&stolen, &["whoami"], "revoked")
}

#[test]
fn device_without_a_ticket_returns_by_its_key_or_a_commit_or_is_told_what_to_do() -> Result<()> {
    let mut scene = Scene::new()?;
    let [ann] = scene.pool_of(["ann"])?;
    scene.back_up()?;
    let (bob, loner, phone) = (scene.person("bob")?, scene.person("loner")?, scene.device("phone")?);
    join(&ann, &bob, "reef")?;
    phone.link(&bob)?;
    scene.renew_sessions(&[&ann])?;
    let _open = phone.open("reef")?;
    phone.must(&["say", "hello"])?;
    [&ann, &bob, &loner, &phone].into_iter().try_for_each(remove_ticket)?;
    scene.restore_with("sign_ups = \"closed\"")?;

    // The phone's commits do not have the account's name, so its pool stays open and waits for another device.
    wait_problem(&phone, "unknown_device")?;
    must_fail(&loner, &["whoami"], "sign up again")?;
    assert_eq!((pools(&bob)?, pools(&ann)?), (vec!["reef".to_owned()], vec!["reef".to_owned()]));
    wait_recovered(&phone)
}

#[test]
fn revoked_device_that_returns_first_keeps_no_hold_on_the_account() -> Result<()> {
    let mut scene = Scene::new()?;
    let ([ann], stolen, thiefs) = (scene.pool_of(["ann"])?, scene.device("stolen")?, scene.device("thief's")?);
    stolen.link(&ann)?;
    let (invite, unused) = (invite(&stolen, "reef")?, invite(&stolen, "reef")?);
    // As a fast clock would have left it.
    scene.sql("UPDATE meta.credentials SET changed_at = changed_at + interval '30 days'")?;
    scene.back_up()?;
    ann.must(&["device", "revoke", "stolen"])?;
    ann.must_with(&["password"], &format!("{PASSWORD}\n{NEW_PASSWORD}\n"))?;
    scene.restore()?;

    let attempts = [
        scene.device("linked")?.link(&stolen),
        stolen.must(&["device", "revoke", &ann.name]),
        stolen.must(&["pool", "resume", "reef", "--yes"]),
        stolen.must(&["pool", "settings", "reef", "--keep", "12h", "--yes"]),
        stolen.must_with(&["account", "recovery-key", "--password-file", "-"], &format!("{PASSWORD}\n")),
        stolen.must_with(&["password"], &format!("{PASSWORD}\na thief's horse battery\n")),
    ];
    for attempt in attempts {
        assert!(format!("{attempt:?}").contains("your account waits"), "{attempt:?}");
    }
    thiefs.log_in("ann", PASSWORD)?;
    let early = scene.person("fay")?;
    must_fail(&early, &["pool", "join", &invite], "this pool waits")?;

    scene.device("new")?.link(&ann)?;
    must_fail(&stolen, &["whoami"], "revoked")?;
    must_fail(&scene.person("eve")?, &["pool", "join", &unused], "used up")?;
    must_fail(&early, &["pool", "join", &invite], "used up")?;
    must_fail(&thiefs, &["whoami"], "has ended")?;
    thiefs.log_in("ann", NEW_PASSWORD).map(drop)
}

#[test]
fn account_waits_for_other_members_until_the_operator_or_a_day_ends_it() -> Result<()> {
    let mut scene = Scene::new()?;
    let [ann, _bob] = scene.pool_of(["ann", "bob"])?;
    scene.back_up()?;
    for statement in [
        "DELETE FROM meta.restored_accounts",
        "UPDATE system.settings SET changed_at = changed_at + interval '25 hours' WHERE name = 'restore'",
    ] {
        scene.restore()?;
        let print_key =
            || ann.must_with(&["account", "recovery-key", "--password-file", "-"], &format!("{PASSWORD}\n"));
        ann.must(&["pool", "resume", "reef", "--yes"])?;
        assert!(format!("{:?}", print_key()).contains("such as bob/"));
        must_fail(&ann, &["pool", "remove", "reef", "bob", "--yes"], "your account waits")?;
        must_fail(&ann, &["pool", "delete", "reef", "--yes"], "your account waits")?;
        scene.sql(statement)?;
        print_key()?;
    }
    Ok(())
}

#[test]
fn device_that_was_logged_out_since_the_restore_still_returns_its_revocation() -> Result<()> {
    let mut scene = Scene::new()?;
    let (ann, stolen) = (scene.person("ann")?, scene.device("stolen")?);
    stolen.link(&ann)?;
    scene.back_up()?;
    ann.must(&["device", "revoke", "stolen"])?;
    scene.restore()?;
    scene.sql("UPDATE meta.sessions SET ended_at = now(), end_reason = 'logged out'")?;
    must_fail(&ann, &["whoami"], "has ended")?;
    assert!(format!("{:?}", stolen.log_in("ann", PASSWORD)).contains("revoked"));
    Ok(())
}

#[test]
fn password_from_after_the_restore_outdates_one_that_a_fast_clock_has_dated_later() -> Result<()> {
    let mut scene = Scene::new()?;
    let (ann, lost) = (scene.person("ann")?, scene.device("lost")?);
    scene.back_up()?;
    scene.sql("UPDATE meta.credentials SET changed_at = changed_at + interval '30 minutes'")?;
    lost.log_in("ann", PASSWORD)?;
    pools(&lost)?;
    scene.restore()?;
    ann.must_with(&["password", "--end-others"], &format!("{PASSWORD}\n{NEW_PASSWORD}\n"))?;
    must_fail(&lost, &["whoami"], "has ended")?;
    lost.log_in("ann", NEW_PASSWORD).map(drop)
}

#[test]
fn new_account_key_returns_with_its_revocations_and_its_recovery_key() -> Result<()> {
    let mut scene = Scene::new()?;
    let (lost, new, last) = (scene.person("ann")?, scene.device("new")?, scene.device("last")?);
    let old_key = lost.must_with(&["account", "recovery-key"], PASSWORD)?;
    scene.back_up()?;
    new.log_in("ann", PASSWORD)?;
    let new_key = new.must_with(&["account", "new-key", "--yes"], PASSWORD)?;
    scene.restore()?;

    pools(&new)?;
    must_fail(&lost, &["whoami"], "revoked")?;
    let recover = |key: &serde_json::Value| {
        last.must_with(&["recover"], &format!("{}\n{PASSWORD}\n", key["recovery_key"].as_str().context("a key")?))
    };
    assert!(format!("{:?}", recover(&old_key)).contains("not known here"));
    recover(&new_key).map(drop)
}

#[test]
fn revocation_returns_with_a_device_that_has_only_listed_it() -> Result<()> {
    let mut scene = Scene::new()?;
    let (ann, stolen, borrowed) = (scene.person("ann")?, scene.device("stolen")?, scene.device("borrowed")?);
    stolen.link(&ann)?;
    scene.back_up()?;
    borrowed.log_in("ann", PASSWORD)?;
    borrowed.must(&["device", "revoke", "stolen"])?;
    ann.must(&["device", "ls"])?;
    scene.restore()?;
    pools(&ann)?;
    must_fail(&stolen, &["whoami"], "revoked")
}

#[test]
fn device_that_was_logged_out_before_the_restore_returns_its_changes_when_it_logs_in() -> Result<()> {
    for is_by_operator in [false, true] {
        let mut scene = Scene::new()?;
        let (ann, stolen, last) = (scene.person("ann")?, scene.device("stolen")?, scene.device("last")?);
        stolen.link(&ann)?;
        scene.back_up()?;
        let dan = scene.person("dan")?;
        let dan_before = dan.must(&["whoami"])?;
        ann.must(&["device", "revoke", "stolen"])?;
        let key = ann.must_with(&["account", "recovery-key"], PASSWORD)?;
        ann.must_with(&["password"], &format!("{PASSWORD}\n{NEW_PASSWORD}\n"))?;
        if is_by_operator {
            scene.renew_sessions(&[&ann])?;
            scene.sql("UPDATE meta.sessions SET ended_at = now(), end_reason = 'logged out'")?;
        }
        for device in [&ann, &dan] {
            match is_by_operator {
                true => must_fail(device, &["whoami"], "has ended")?,
                false => drop(device.must(&["logout"])?),
            }
        }
        scene.restore()?;

        assert!(ann.log_in("ann", PASSWORD).is_err());
        assert!(ann.must(&["pool", "create", "reef"]).is_err(), "the ticket resumes no session");
        must_fail(&stolen, &["whoami"], "revoked")?;
        ann.log_in("ann", NEW_PASSWORD)?;
        last.must_with(&["recover"], &format!("{}\n{PASSWORD}\n", key["recovery_key"].as_str().context("a key")?))?;
        dan.log_in("dan", PASSWORD)?;
        assert_eq!(dan.must(&["whoami"])?, dan_before);
    }
    Ok(())
}

#[test]
fn operator_keeps_out_accounts_and_pools_that_the_backup_lacks() -> Result<()> {
    let mut scene = Scene::new()?;
    let [ann] = scene.pool_of(["ann"])?;
    scene.back_up()?;
    let [bob, cat, dan] = [scene.person("bob")?, scene.person("cat")?, scene.person("dan")?];
    [&bob, &cat, &dan].into_iter().try_for_each(|guest| join(&ann, guest, "reef"))?;
    ann.must(&["pool", "members", "reef"])?;
    ann.must(&["pool", "create", "spam"])?;
    let id = cat.must(&["whoami"])?["account_id"].as_str().context("an id")?.to_owned();
    cat.must(&["logout"])?;
    scene.restore()?;
    let rows = format!("('account', ' Bob'), ('account', '{id}'), ('pool', 'spam'), ('pool', 'dan')");
    scene.sql(&format!("INSERT INTO meta.suspend_on_return VALUES {rows}"))?;

    must_fail(&bob, &["pool", "ls"], "suspended")?;
    assert_eq!(
        scene.sql("SELECT login_name FROM meta.accounts JOIN meta.restrictions ON subject = account_id")?,
        ["bob"]
    );
    pools(&ann)?;
    must_fail(&bob, &["pool", "ls"], "suspended")?;
    assert!(format!("{:?}", cat.log_in("cat", PASSWORD)).contains("suspended"));
    must_fail(&ann, &["pool", "invite", "spam"], "suspended")?;
    assert_eq!(pools(&dan)?, ["reef"]);
    scene.sql("DELETE FROM meta.restrictions")?;
    assert_eq!(pools(&bob)?, ["reef"]);
    Ok(())
}

#[test]
fn home_that_cannot_be_written_refuses_new_secrets_and_warns_of_departures() -> Result<()> {
    let scene = Scene::new()?;
    let ([_ann, bob], spare) = (scene.pool_of(["ann", "bob"])?, scene.device("spare")?);
    spare.log_in("bob", PASSWORD)?;
    let lock = bob.home.join("commits.lock");
    std::fs::remove_file(&lock).and_then(|()| std::fs::create_dir(&lock))?;

    let both = format!("{PASSWORD}\n{NEW_PASSWORD}\n");
    for (command, input) in [(&["password"][..], &*both), (&["account", "recovery-key"], PASSWORD)] {
        let outcome = format!("{:?}", bob.must_with(command, input));
        assert!(outcome.contains("Nothing was changed"), "{outcome}");
    }
    spare.log_in("bob", PASSWORD)?;
    for command in [&["pool", "leave", "reef"][..], &["device", "revoke", "spare"]] {
        let outcome = bob.run(command)?;
        assert!(outcome.stderr.contains("the change is made"), "{outcome:?}");
    }
    assert!(pools(&bob)?.is_empty());
    must_fail(&spare, &["whoami"], "revoked")
}

#[test]
fn leaving_says_that_the_mirror_went_to_the_trash() -> Result<()> {
    let scene = Scene::new()?;
    let [_ann, bob] = scene.pool_of(["ann", "bob"])?;
    let folder = bob.home.join("mirror").join(bob.must(&["pool", "ls"])?[0]["pool_id"].as_str().context("an id")?);
    std::fs::create_dir_all(&folder).and_then(|()| std::fs::write(folder.join("kept"), "1"))?;
    let outcome = bob.run(&["pool", "leave", "reef"])?;
    assert!(outcome.stderr.contains("went to the trash"), "{outcome:?}");
    Ok(())
}
