//! Tests of invites, devices, members and sessions that have lost their access.

use super::*;

#[test]
fn rejects_used_expired_and_forged_invites() -> Result<()> {
    let fixture = Fixture::new()?;
    let eve = Device::new(fixture.folder.path(), "eve-phone", &fixture.cluster.address()?)?;
    eve.sign_up("eve", "Eve", PASSWORD)?;
    let join = |invite: &str| eve.run_with(&["pool", "join", "-"], invite);

    let used = fixture.invite(&[])?;
    let cid = Device::new(fixture.folder.path(), "cid-phone", &fixture.cluster.address()?)?;
    cid.sign_up("cid", "Cid", PASSWORD)?;
    cid.must_with(&["pool", "join", "-"], &used)?;
    assert_refused(join(&used), 3, "not known, or has been used up");

    let invite = fixture.ann.must(&["pool", "invite", POOL, "--ttl", "1s"])?;
    let expires_us = u128::from(invite["expires_at_us"].as_u64().context("an expiry")?);
    wait_until("its expiry", DEADLINE, || {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).ok()?;
        (now.as_micros() > expires_us).then_some(())
    })?;
    assert_refused(join(invite["invite"].as_str().context("an invite")?), 2, "This invite has expired");

    let good = fixture.invite(&[])?;
    // Corrupts a character near the end of the invite, which is part of its secret.
    let at = good.len() - 6;
    let other = if &good[at..=at] == "A" { "B" } else { "A" };
    assert_refused(join(&format!("{}{other}{}", &good[..at], &good[at + 1..])), 2, "cut off or changed");
    let mut invented = Invite::parse(&good)?;
    invented.ticket[31] ^= 1;
    assert_refused(join(&invented.link()), 3, "not known, or has been used up");
    assert_eq!(join("rockpool://rubbish")?.code, Some(2));
    assert_eq!(eve.must(&["pool", "ls"])?.as_array().map(Vec::len), Some(0));
    eve.must_with(&["pool", "join", "-"], &good)?;
    Ok(())
}

#[test]
fn revoked_device_is_disconnected_within_a_second_and_its_keys_are_rejected() -> Result<()> {
    let fixture = Fixture::new()?;
    let (mut at_ann, mut at_bob) = fixture.open_and_link()?;
    let phone = Device::new(fixture.folder.path(), "ann-phone", &fixture.cluster.address()?)?;
    phone.link(&fixture.ann)?;
    let is_new = |event: &Value| {
        event["event"] == "warning" && event["text"].as_str().is_some_and(|text| text.contains("new device, ann-phone"))
    };
    at_ann.wait_for("the news of a new device", DEADLINE, is_new)?;
    let mut at_phone = phone.open(POOL)?;
    at_phone.wait_linked("bob-desktop")?;
    at_bob.wait_linked("ann-phone")?;
    // A thief copies the phone's keys and session.
    let thief = Device { home: fixture.folder.path().join("thief"), ..phone.clone() };
    std::fs::DirBuilder::new().mode(0o700).create(&thief.home)?;
    for name in ["device.key", "session.json", "server.json", "pools.json"] {
        std::fs::copy(phone.home.join(name), thief.home.join(name))?;
    }
    thief.must(&["whoami"])?;

    fixture.ann.must(&["device", "revoke", "ann-phone"])?;
    let revoked = Instant::now();
    let closed = |event: &Value| event["event"] == "closed" && event["reason"] == "revoked";
    let (cut, _) = at_phone.wait_for("its end", DEADLINE, closed)?;
    assert!(cut.saturating_duration_since(revoked) < Duration::from_secs(1), "{:?}", cut - revoked);
    assert_eq!(at_phone.process.wait(DEADLINE)?.code(), Some(4));
    let unlinked = |event: &Value| event["event"] == "unlinked" && event["device"] == "ann-phone";
    at_bob.wait_for("the end of the link", DEADLINE, unlinked)?;

    assert_refused(thief.run(&["whoami"]), 4, "revoked");
    assert_refused(thief.run(&["open", POOL]), 4, "revoked");
    let words = ["login", "ann", "--device", "ann-phone", "--password-file", "-"];
    assert_refused(thief.run_with(&words, &format!("{PASSWORD}\n")), 4, "revoked");
    // The other devices keep working.
    fixture.ann.must(&["say", "the phone is gone"])?;
    at_bob.wait_message("the phone is gone")?;
    Ok(())
}

#[test]
fn removed_member_is_disconnected_within_two_seconds_and_cannot_rejoin() -> Result<()> {
    let fixture = Fixture::new()?;
    let (mut at_ann, mut at_bob) = fixture.open_and_link()?;
    let cid = Device::new(fixture.folder.path(), "cid-phone", &fixture.cluster.address()?)?;
    cid.sign_up("cid", "Cid", PASSWORD)?;
    cid.must_with(&["pool", "join", "-"], &fixture.invite(&[])?)?;
    let mut at_cid = cid.open(POOL)?;
    at_cid.wait_linked("bob-desktop")?;
    at_bob.wait_linked("cid-phone")?;
    let back_door = fixture.bob.must(&["pool", "invite", POOL, "--uses", "1000", "--ttl", "30d"])?;
    let back_door = back_door["invite"].as_str().context("an invite")?.to_owned();

    assert_refused(fixture.bob.run(&["pool", "remove", POOL, "ann", "--yes"]), 4, "whose role is above theirs");
    assert_refused(fixture.ann.run(&["pool", "remove", POOL, "bob"]), 2, "--yes");
    assert_refused(fixture.ann.run(&["pool", "leave", POOL]), 2, "Make somebody else an owner");
    fixture.ann.must(&["pool", "remove", POOL, "Bob", "--yes"])?;
    let removed = Instant::now();
    let unlinked = |event: &Value| event["event"] == "unlinked" && event["device"] == "bob-desktop";
    for at in [&mut at_ann, &mut at_cid] {
        let (cut, _) = at.wait_for("the end of the link", DEADLINE, unlinked)?;
        assert!(cut.saturating_duration_since(removed) < Duration::from_secs(2), "{:?}", cut - removed);
    }
    at_bob.wait_for("his end", DEADLINE, |event| event["event"] == "closed" && event["reason"] == "left")?;
    assert_eq!(at_bob.process.wait(DEADLINE)?.code(), Some(4));
    assert_refused(fixture.bob.run_with(&["pool", "join", "-"], &back_door), 3, "not known, or has been used up");
    assert_refused(fixture.bob.run(&["open", POOL]), 3, "no pool of yours");
    assert_eq!(fixture.ann.must(&["pool", "invites", POOL])?, Value::Array(Vec::new()));
    fixture.ann.must(&["say", "where were we"])?;
    at_cid.wait_message("where were we")?;

    // The owner transfers ownership and leaves.
    fixture.ann.must(&["pool", "role", POOL, "cid", "owner"])?;
    fixture.ann.must(&["pool", "leave", POOL])?;
    let shown = cid.must(&["pool", "show", POOL])?;
    assert_eq!((&shown["role"], shown["members"].as_array().map(Vec::len)), (&Value::from("owner"), Some(1)));
    Ok(())
}

#[test]
fn copied_session_is_rejected_after_logout() -> Result<()> {
    let fixture = Fixture::new()?;
    let thief = Device { home: fixture.folder.path().join("thief"), ..fixture.ann.clone() };
    std::fs::DirBuilder::new().mode(0o700).create(&thief.home)?;
    for name in ["device.key", "session.json", "server.json"] {
        std::fs::copy(fixture.ann.home.join(name), thief.home.join(name))?;
    }
    fixture.ann.must(&["logout"])?;
    assert_refused(thief.run(&["whoami"]), 4, "session was ended");
    assert_refused(thief.run(&["pool", "ls"]), 4, "session was ended");
    Ok(())
}

#[test]
fn password_change_ends_other_sessions_and_account_can_be_deleted() -> Result<()> {
    let fixture = Fixture::new()?;
    let thief = Device::new(fixture.folder.path(), "elsewhere", &fixture.cluster.address()?)?;
    thief.log_in("ann", PASSWORD)?;
    let logins = fixture.ann.must(&["logins"])?;
    let devices: Vec<_> = logins.as_array().context("a list")?.iter().map(|login| &login["device"]).collect();
    assert_eq!(devices, ["elsewhere", "ann-laptop"]);

    let passwords = format!("{PASSWORD}\nanother password\n");
    let changed = fixture.ann.must_with(&["password", "--end-others"], &passwords)?;
    assert_eq!(changed["ended_sessions"], 1);
    assert_refused(thief.run(&["whoami"]), 4, "password was changed");
    fixture.ann.must(&["whoami"])?;

    let delete = ["account", "delete", "--password-file", "-"];
    assert_refused(fixture.bob.run_with(&delete, "not the password\n"), 4, "password is wrong");
    fixture.bob.must_with(&delete, &format!("{PASSWORD}\n"))?;
    assert_eq!(fixture.bob.run(&["whoami"])?.code, Some(4));
    assert_eq!(fixture.ann.must(&["pool", "ls"])?[0]["members"], 1);
    assert_eq!(
        fixture.ann.must(&["pool", "members", POOL])?.as_array().map(Vec::len),
        Some(1),
        "the deleted account is no longer a member"
    );
    Ok(())
}
