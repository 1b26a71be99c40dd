//! Tests of what a changed file shares, and of what ends `send --follow`.

use super::*;

#[test]
fn followed_file_modified_during_transfer_arrives_as_its_new_version() -> Result<()> {
    let fixture = Fixture::new()?;
    let (_at_ann, mut at_bob) = fixture.open_and_link()?;
    let offer = fixture.offer_generated_file("draft", 256 << 20, &mut at_bob)?;
    fixture.ann.must(&["send", "--follow", &fixture.folder.path().join("draft").to_string_lossy()])?;
    let to = fixture.folder.path().join("to");
    let mut get = RunningDownload::start(&fixture.bob, &offer, &to)?;
    get.wait_until_received(16 << 20)?;
    files::generate(&fixture.folder.path().join("draft"), 256 << 20, 99)?;
    let (code, last) = get.finish()?;
    assert_eq!(code, Some(0), "{last}");
    at_bob.wait_for("its withdrawal", DEADLINE, |event| event["event"] == "withdrawn" && event["offer"] == *offer)?;
    assert!(std::fs::read(to.join("draft"))? == std::fs::read(fixture.folder.path().join("draft"))?);
    assert_eq!(std::fs::read_dir(&to)?.count(), 1);
    Ok(())
}

#[test]
fn edit_that_keeps_size_and_time_goes_out_when_sent_again_or_followed() -> Result<()> {
    let fixture = Fixture::new()?;
    let (_open, folder) = (fixture.open_and_link()?, fixture.folder.path());
    fixture.bob.must(&["accept", "ann", "--to", path_as_utf8(&folder.join("in"))?])?;
    let path = folder.join("vault");
    for (byte, words) in [(1, &["send"][..]), (2, &["send", "--follow"]), (3, &[])] {
        // Large enough for its hash to be cached.
        let content = vec![byte; 1 << 20];
        std::fs::write(&path, &content)?;
        std::fs::File::open(&path)?.set_modified(std::time::UNIX_EPOCH + DEADLINE)?;
        if !words.is_empty() {
            fixture.ann.must(&[words, &[path_as_utf8(&path)?]].concat())?;
        }
        wait_until("the copy", DEADLINE, || std::fs::read(folder.join("in/vault")).ok().filter(|it| *it == content))?;
    }
    Ok(())
}

#[test]
fn following_ends_with_a_send_to_another_pool_a_withdrawal_elsewhere_or_leaving() -> Result<()> {
    let fixture = Fixture::new()?;
    let (bob, path) = (&fixture.bob, fixture.folder.path().join("notes"));
    let (notes, phone) =
        (path_as_utf8(&path)?, Device::new(fixture.folder.path(), "phone", &fixture.cluster.address()?)?);
    phone.link(bob)?;
    bob.must(&["pool", "create", "work"])?;
    let in_pool = |pool: &str, words: &[&str]| -> Result<Value> {
        let mut open = bob.open(pool)?;
        let answer = bob.must(words);
        open.process.terminate(DEADLINE)?;
        answer
    };
    let is_followed = || in_pool(POOL, &["uploads"]).map(|it| it.to_string().contains(r#""followed":true"#));
    std::fs::write(&path, "one")?;
    in_pool(POOL, &["send", "--follow", notes])?;
    assert!(is_followed()?);
    in_pool("work", &["send", notes])?;
    assert!(!is_followed()?);

    in_pool(POOL, &["send", "--follow", notes])?;
    phone.must(&["pool", "leave", POOL])?;
    phone.must_with(&["pool", "join", "-"], &fixture.invite(&[])?)?;
    wait_until("the end of following", DEADLINE, || is_followed().ok().filter(|it| !it))?;

    let (mut at_bob, mut at_phone) = (bob.open(POOL)?, phone.open(POOL)?);
    std::fs::write(&path, "one, two")?;
    let offer = bob.must(&["send", "--follow", notes])?;
    at_phone.wait_for("the offer", DEADLINE, |event| event["event"] == "offer" && event["id"] == offer["id"])?;
    at_bob.process.terminate(DEADLINE)?;
    phone.must(&["withdraw", offer["id"].as_str().context("an id")?])?;
    at_phone.process.terminate(DEADLINE)?;
    // Ann lacks the retraction, and confirms what Bob has written.
    let _at_ann = fixture.ann.open(POOL)?;
    let mut at_bob = bob.open(POOL)?;
    std::fs::write(&path, "one, two, three")?;
    let next = at_bob.wait_for("a version", DEADLINE, |event| event["event"] == "offer" && event["bytes"] == 15)?;
    let _at_phone = phone.open(POOL)?;
    at_bob.wait_for("its withdrawal", DEADLINE, |event| {
        event["event"] == "withdrawn" && event["offer"] == next.1["id"]
    })?;
    Ok(())
}

#[test]
fn whisper_that_replaces_a_followed_file_ends_following() -> Result<()> {
    let fixture = Fixture::new()?;
    let (_open, folder, bob) = (fixture.open_and_link()?, fixture.folder.path(), &fixture.bob);
    bob.must(&["accept", "ann", "--to", path_as_utf8(&folder.join("in"))?])?;
    let (original, copy) = (folder.join("doc"), folder.join("in/doc"));
    let whisper = |text: &str| {
        std::fs::write(&original, text)?;
        fixture.ann.must(&["whisper", "bob", "--file", path_as_utf8(&original)?])?;
        wait_until("the file", DEADLINE, || std::fs::read_to_string(&copy).ok().filter(|it| it == text))
    };
    let is_followed = || bob.must(&["uploads"]).map(|it| it.to_string().contains(r#""followed":true"#));
    whisper("draft")?;
    wait_until("its end", DEADLINE, || {
        bob.must(&["downloads"]).ok().filter(|it| it.to_string().contains(r#":"finished""#))
    })?;
    bob.must(&["send", "--follow", path_as_utf8(&copy)?])?;
    assert!(is_followed()?);
    whisper("a secret")?;
    assert!(!is_followed()?);
    Ok(())
}

#[test]
fn whispering_a_changed_file_again_keeps_the_earlier_caption() -> Result<()> {
    let fixture = Fixture::new()?;
    let (_open, path) = (fixture.open_and_link()?, fixture.folder.path().join("notes"));
    for text in ["hello", "once more"] {
        std::fs::write(&path, text)?;
        fixture.ann.must(&["whisper", "bob", "--file", path_as_utf8(&path)?, "--caption", text])?;
    }
    assert!(fixture.ann.run(&["offers"])?.stdout.contains("hello"));
    Ok(())
}

#[test]
fn sending_again_reaches_a_newcomer_or_says_that_nothing_was_sent() -> Result<()> {
    let fixture = Fixture::new()?;
    let (ann, path) = (&fixture.ann, fixture.folder.path().join("notes"));
    ann.must(&["pool", "settings", POOL, "--history", "since-joining"])?;
    std::fs::write(&path, "hello")?;
    let (mut at_ann, send) = (ann.open(POOL)?, ["send", path_as_utf8(&path)?]);
    ann.must(&send)?;
    assert!(ann.run(&send)?.stdout.contains("on offer already"));

    let cat = Device::new(fixture.folder.path(), "cat-phone", &fixture.cluster.address()?)?;
    cat.sign_up("cat", "Cat", PASSWORD)?;
    cat.must_with(&["pool", "join", "-"], &fixture.invite(&[])?)?;
    let mut at_cat = cat.open(POOL)?;
    at_ann.wait_linked("cat-phone")?;
    ann.must(&send)?;
    at_cat.wait_for("the offer", DEADLINE, |event| event["event"] == "offer").map(drop)
}

#[test]
fn following_ends_when_private_files_arrive_by_a_side_route() -> Result<()> {
    let fixture = Fixture::new()?;
    let (ann, bob, folder) = (&fixture.ann, &fixture.bob, fixture.folder.path());
    ann.must(&["pool", "create", "work"])?;
    let invite = ann.must(&["pool", "invite", "work"])?;
    bob.must_with(&["pool", "join", "-"], invite["invite"].as_str().context("an invite")?)?;
    let [original, to, copy, link] = ["doc", "in", "in/doc", "link"].map(|name| folder.join(name));
    let _at_ann = ann.open("work")?;
    let fetch_at_work = |text: &str| -> Result<OpenPool> {
        std::fs::write(&original, text)?;
        let (mut at_bob, offer) = (bob.open("work")?, ann.must(&["send", path_as_utf8(&original)?])?);
        let get = ["get", offer["id"].as_str().context("an id")?, "--to", path_as_utf8(&to)?, "--replace", "--yes"];
        wait_until("the download", DEADLINE, || bob.must(&get).ok())?;
        at_bob.process.terminate(DEADLINE)?;
        bob.open(POOL)
    };
    let is_followed = || bob.must(&["uploads"]).map(|it| it.to_string().contains(r#""followed":true"#));
    let follow = || bob.must(&["send", "--follow", path_as_utf8(&copy)?]).and_then(|_| is_followed());

    let mut at_bob = fetch_at_work("draft")?;
    assert!(follow()?);
    at_bob.process.terminate(DEADLINE)?;
    let _at_bob = fetch_at_work("a secret")?;
    assert!(!is_followed()? && follow()?);

    let in_trash = bob.home.join("trash/1");
    assert!(bob.run(&["trash", "restore", "1", "--to", path_as_utf8(&in_trash)?])?.stdout.contains("is in the trash"));
    bob.must(&["trash", "restore", "1"])?;
    assert!(!is_followed()? && follow()?);

    std::fs::hard_link(&copy, &link)?;
    bob.must(&["whisper", "ann", "--file", path_as_utf8(&link)?])?;
    assert!(!is_followed()?);
    Ok(())
}

#[test]
fn accepting_a_person_warns_of_the_next_device() -> Result<()> {
    let fixture = Fixture::new()?;
    let (mut at_ann, _at_bob) = fixture.open_and_link()?;
    let (inbox, notes) = (fixture.folder.path().join("inbox"), fixture.folder.path().join("notes"));
    fixture.ann.must(&["accept", "bob", "--to", path_as_utf8(&inbox)?])?;
    let phone = Device::new(fixture.folder.path(), "phone", &fixture.cluster.address()?)?;
    phone.link(&fixture.bob)?;
    let _at_phone = phone.open(POOL)?;
    std::fs::write(&notes, "one")?;
    phone.must(&["send", path_as_utf8(&notes)?])?;
    at_ann.wait_for("a warning", DEADLINE, |event| event.to_string().contains("its files are not accepted")).map(drop)
}

/// Has Ann follow a folder that Bob accepts, and rolls her store back behind its second version. Returns the first offer.
fn forget_a_version(fixture: &Fixture) -> Result<Value> {
    let (ann, folder) = (&fixture.ann, fixture.folder.path());
    let (mut at_ann, mut at_bob) = fixture.open_and_link()?;
    fixture.bob.must(&["accept", "ann", "--to", path_as_utf8(&folder.join("in"))?])?;
    std::fs::create_dir(folder.join("docs"))?;
    std::fs::write(folder.join("docs/notes"), "1")?;
    let first = follow_docs(fixture)?;
    wait_for_copy(fixture, "1")?;
    at_ann.process.terminate(DEADLINE)?;
    std::fs::copy(ann.home.join("store.redb"), folder.join("old"))?;
    std::fs::write(folder.join("docs/notes"), "22")?;
    let mut at_ann = ann.open(POOL)?;
    wait_for_copy(fixture, "22")?;
    at_ann.process.terminate(DEADLINE)?;
    at_bob.process.terminate(DEADLINE)?;
    std::fs::copy(folder.join("old"), ann.home.join("store.redb"))?;
    std::fs::remove_file(ann.home.join("following.json"))?;
    Ok(first)
}

fn follow_docs(fixture: &Fixture) -> Result<Value> {
    fixture.ann.must(&["send", "--follow", path_as_utf8(&fixture.folder.path().join("docs"))?])
}

fn wait_for_copy(fixture: &Fixture, text: &str) -> Result<String> {
    let copy = fixture.folder.path().join("in/docs/notes");
    wait_until("the copy", DEADLINE, || std::fs::read_to_string(&copy).ok().filter(|it| it == text))
}

fn wait_until_unlisted(device: &Device) -> Result<()> {
    wait_until("the end of every version", DEADLINE, || {
        device.must(&["offers"]).ok().filter(|it| !it.to_string().contains("docs")).map(drop)
    })
}

#[test]
fn following_goes_on_after_a_forgotten_version_was_sent_again() -> Result<()> {
    let fixture = Fixture::new()?;
    forget_a_version(&fixture)?;
    let _at_ann = fixture.ann.open(POOL)?;
    follow_docs(&fixture)?;
    fixture.ann.must(&["say", "merged"])?;
    let mut at_bob = fixture.bob.open(POOL)?;
    at_bob.wait_for("the merge", DEADLINE, |event| event["text"] == "merged")?;
    std::fs::write(fixture.folder.path().join("docs/notes"), "333")?;
    wait_for_copy(&fixture, "333").map(drop)
}

#[test]
fn withdrawing_what_was_sent_again_ends_a_forgotten_version() -> Result<()> {
    let fixture = Fixture::new()?;
    forget_a_version(&fixture)?;
    let _at_ann = fixture.ann.open(POOL)?;
    fixture.ann.must(&["withdraw", follow_docs(&fixture)?["id"].as_str().context("an id")?])?;
    let _at_bob = fixture.bob.open(POOL)?;
    wait_until_unlisted(&fixture.bob)
}

#[test]
fn retracting_a_replaced_version_needs_no_record_of_following() -> Result<()> {
    let fixture = Fixture::new()?;
    let first = forget_a_version(&fixture)?;
    let _open = fixture.open_and_link()?;
    wait_until("the second version", DEADLINE, || {
        fixture.ann.must(&["offers"]).ok().filter(|it| !it.to_string().contains(&first["id"].to_string()))
    })?;
    fixture.ann.must(&["retract", first["message"].as_str().context("a message")?])?;
    wait_until_unlisted(&fixture.bob)
}

#[test]
fn retraction_ends_a_forgotten_version_that_takes_its_id() -> Result<()> {
    let fixture = Fixture::new()?;
    let first = forget_a_version(&fixture)?;
    let _at_ann = fixture.ann.open(POOL)?;
    fixture.ann.must(&["retract", first["message"].as_str().context("a message")?])?;
    let _at_bob = fixture.bob.open(POOL)?;
    wait_until_unlisted(&fixture.bob)
}

#[test]
fn forgotten_version_that_ends_following_or_stays_open_is_reported() -> Result<()> {
    let fixture = Fixture::new()?;
    forget_a_version(&fixture)?;
    std::fs::write(fixture.folder.path().join("docs/notes"), "1")?;
    let mut at_ann = fixture.ann.open(POOL)?;
    follow_docs(&fixture)?;
    let _at_bob = fixture.bob.open(POOL)?;
    at_ann.wait_for("a warning", DEADLINE, |event| event.to_string().contains("is no longer followed"))?;
    follow_docs(&fixture)?;
    at_ann.wait_for("a warning", DEADLINE, |event| event.to_string().contains("is on offer too")).map(drop)
}

#[test]
fn forgotten_offer_that_was_never_followed_is_reported_when_it_returns() -> Result<()> {
    let fixture = Fixture::new()?;
    let (ann, notes, old) = (&fixture.ann, fixture.folder.path().join("notes"), fixture.folder.path().join("old"));
    ann.open(POOL)?.process.terminate(DEADLINE)?;
    std::fs::copy(ann.home.join("store.redb"), &old)?;
    let (mut at_ann, mut at_bob) = fixture.open_and_link()?;
    fixture.offer_generated_file("notes", 10, &mut at_bob)?;
    at_ann.process.terminate(DEADLINE)?;
    at_bob.process.terminate(DEADLINE)?;
    std::fs::copy(old, ann.home.join("store.redb"))?;
    let mut at_ann = ann.open(POOL)?;
    std::fs::write(&notes, "less")?;
    ann.must(&["send", path_as_utf8(&notes)?])?;
    let _at_bob = fixture.bob.open(POOL)?;
    at_ann.wait_for("a warning", DEADLINE, |event| event.to_string().contains("is on offer too")).map(drop)
}
