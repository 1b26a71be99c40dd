//! Tests that neither reuse nor following passes on a whispered file.

use super::*;

const WHISPER: &[&str] = &["whisper", "bob", "--file"];

#[test]
fn a_whispered_file_is_copied_only_for_a_whisper_of_its_reader() -> Result<()> {
    let fixture = Fixture::new()?;
    let (root, ann) = (fixture.folder.path(), &fixture.ann);
    let cy = Device::new(root, "cy-laptop", &fixture.cluster.address()?)?;
    cy.sign_up("cy", "Cy", PASSWORD)?;
    cy.must_with(&["pool", "join", "-"], &fixture.invite(&[])?)?;
    let ((_at_ann, mut at_bob), mut at_cy) = (fixture.open_and_link()?, cy.open(POOL)?);
    at_cy.wait_linked("bob-desktop")?;
    let cases =
        [(ann, WHISPER, "one", 6), (ann, WHISPER, "two", 0), (&cy, WHISPER, "three", 6), (ann, &["send"], "four", 6)];
    for (from, command, name, received_bytes) in cases {
        std::fs::write(root.join(name), "secret")?;
        from.must(&[command, &[path_as_utf8(&root.join(name))?]].concat())?;
        at_bob.wait_for("the offer", DEADLINE, |event| event["event"] == "offer" && event["name"] == name)?;
        let done = fixture.bob.must(&["get", name, "--to", path_as_utf8(&root.join("in"))?])?;
        assert_eq!(done["received_bytes"], received_bytes, "{name}");
    }
    Ok(())
}

#[test]
fn following_is_refused_where_a_whisper_is_arriving() -> Result<()> {
    let fixture = Fixture::new()?;
    let (_at_ann, mut at_bob) = fixture.open_and_link()?;
    let (docs, to) = (fixture.folder.path().join("docs"), fixture.folder.path().join("in"));
    std::fs::create_dir(&docs)?;
    ["x", "y"].into_iter().try_for_each(|name| std::fs::write(docs.join(name), name))?;
    fixture.ann.must(&[WHISPER, &[path_as_utf8(&docs)?]].concat())?;
    std::fs::remove_file(docs.join("y"))?;
    at_bob.wait_for("the offer", DEADLINE, |event| event["event"] == "offer")?;
    let mut get = RunningDownload::start(&fixture.bob, "docs", &to)?;
    get.wait_until_received(1)?;
    assert_refused(fixture.bob.run(&["send", "--follow", path_as_utf8(&to)?]), 2, "a whisper is being downloaded");
    fixture.bob.must(&["close"])?;
    get.finish().map(drop)
}

#[test]
fn a_file_of_another_pool_is_fetched_like_any_other() -> Result<()> {
    let fixture = Fixture::new()?;
    let (root, bob) = (fixture.folder.path(), &fixture.bob);
    files::generate(&root.join("plan"), 9_000, 9_000)?;
    bob.must(&["pool", "create", "work"])?;
    let mut work = bob.open("work")?;
    bob.must(&["send", path_as_utf8(&root.join("plan"))?])?;
    bob.must(&["close"])?;
    work.process.wait(DEADLINE)?;
    let (_at_ann, mut at_bob) = fixture.open_and_link()?;
    let id = fixture.offer_generated_file("guess", 9_000, &mut at_bob)?;
    assert_eq!(bob.must(&["get", &id, "--to", path_as_utf8(&root.join("in"))?])?["received_bytes"], 9_000);
    assert_eq!(files::hash(&root.join("in/guess"))?, files::hash(&root.join("plan"))?);
    Ok(())
}

#[test]
fn a_whispered_file_counts_as_available_only_while_its_sender_has_it() -> Result<()> {
    let fixture = Fixture::new()?;
    let (_open, photo) = (fixture.open_and_link()?, fixture.folder.path().join("photo"));
    let wait_for_holders = |count: u64| {
        let is_shown = || (fixture.bob.must(&["offers"]).ok()?[0]["seeders"] == count).then_some(());
        rockpool_e2e::wait_until(&format!("{count} holders"), DEADLINE, is_shown)
    };
    std::fs::write(&photo, "tide")?;
    fixture.ann.must(&[WHISPER, &[path_as_utf8(&photo)?]].concat())?;
    wait_for_holders(1)?;
    std::fs::remove_file(&photo)?;
    wait_for_holders(0)?;
    std::fs::write(&photo, "tide")?;
    wait_for_holders(1)
}

#[test]
fn exports_and_searches_list_attachments_and_whispered_ones_on_request() -> Result<()> {
    let fixture = Fixture::new()?;
    let ((_at_ann, mut at_bob), root) = (fixture.open_and_link()?, fixture.folder.path());
    for (command, name) in [(WHISPER, "letter"), (&["send", "--caption", "@bob the pier"], "photo")] {
        std::fs::write(root.join(name), name)?;
        fixture.ann.must(&[command, &[path_as_utf8(&root.join(name))?]].concat())?;
    }
    at_bob.wait_for("the offer", DEADLINE, |event| event["name"] == "photo")?;
    for (command, expected) in [
        (&["export"][..], [false, false]),
        (&["export", "--offers"], [true, false]),
        (&["export", "--offers", "--whispers"], [true, true]),
        (&["search", "--offers", "--mentions"], [true, false]),
    ] {
        let printed = fixture.bob.run(command)?.stdout;
        assert_eq!(["the pier", "letter"].map(|it| printed.contains(it)), expected, "{command:?}");
    }
    Ok(())
}

#[test]
fn files_of_one_whisper_are_not_served_for_another_persons_whisper_of_the_same() -> Result<()> {
    let fixture = Fixture::new()?;
    let (root, ann, bob) = (fixture.folder.path(), &fixture.ann, &fixture.bob);
    let cy = Device::new(root, "cy-laptop", &fixture.cluster.address()?)?;
    cy.sign_up("cy", "Cy", PASSWORD)?;
    cy.must_with(&["pool", "join", "-"], &fixture.invite(&[])?)?;
    std::fs::write(root.join("notes"), "the same")?;
    for author in [ann, &cy] {
        let mut open = [author.open(POOL)?, bob.open(POOL)?];
        open[0].wait_linked("bob-desktop")?;
        let offer = author.must(&[WHISPER, &[path_as_utf8(&root.join("notes"))?]].concat())?;
        open[1].wait_for("the offer", DEADLINE, |event| event["event"] == "offer")?;
        bob.must(&["get", offer["id"].as_str().context("an id")?, "--to", path_as_utf8(&root.join("in"))?])?;
        open.iter_mut().try_for_each(|it| it.process.terminate(DEADLINE).map(drop))?;
    }
    std::fs::remove_file(root.join("notes"))?;
    let (_at_bob, mut at_cy) = (bob.open(POOL)?, cy.open(POOL)?);
    at_cy.wait_linked("bob-desktop")?;
    let get = RunningDownload::start(&cy, "notes", &root.join("guessed"))?;
    let _at_ann = ann.open(POOL)?;
    ann.must(&["get", "notes", "--to", path_as_utf8(&root.join("back"))?])?;
    cy.must(&["close"])?;
    assert_ne!(get.finish()?.0, Some(0));
    assert!(root.join("back/notes").exists() && !root.join("guessed/notes").exists());
    Ok(())
}
