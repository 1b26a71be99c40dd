//! Files and history that wait in the mailbox.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use rockpool_e2e::{Device, files, wait_until};
use serde_json::Value;

use super::{DEADLINE, Fixture, POOL, text};

const HELD: &str = "meta.parcels WHERE bytes > 0";

fn arg(path: &Path) -> &str {
    path.to_str().expect("the temporary folder's name is UTF-8")
}

/// Runs a command without `--json`.
fn plain(device: &Device, words: &[&str]) -> Result<std::process::Output> {
    let program = device.command(&[])?.get_program().to_owned();
    Ok(std::process::Command::new(program).arg("--home").arg(&device.home).args(words).output()?)
}

fn wait_for_state(device: &Device, name: &str, state: &str) -> Result<()> {
    wait_until(&format!("{name} is {state} at {}", device.name), DEADLINE, || {
        let offers = device.must(&["offers"]).ok()?;
        let states = offers.as_array()?.iter().filter(|it| it["name"] == name).map(|it| it["mailbox_files"] == state);
        states.min()?.then_some(())
    })
}

impl Fixture {
    fn with_files(node_flags: &[&str]) -> Result<Fixture> {
        let fixture = Fixture::new("off", node_flags)?;
        let settings = fixture.people[0].must(&["pool", "settings", POOL, "--mailbox-files", "on"])?;
        assert!(settings["mailbox"] == true && settings["mailbox_files"] == true, "{settings}");
        Ok(fixture)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn file(&self, name: &str, size: u64) -> Result<PathBuf> {
        fs::create_dir_all(self.path(name).parent().context("a folder")?)?;
        files::generate(&self.path(name), size, size).map(|()| self.path(name))
    }

    /// Runs `work` while the device alone has the pool open.
    fn alone<T>(&self, device: &Device, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let mut open = device.open(POOL)?;
        let is_connected = || (device.must(&["status"]).ok()?["cluster_connected"] == true).then_some(());
        wait_until("the cluster", DEADLINE, is_connected)?;
        let outcome = work()?;
        device.must(&["close"])?;
        open.process.wait(DEADLINE)?;
        self.wait_for_rows("meta.presence WHERE pool_id IS NOT NULL", 0).map(|()| outcome)
    }

    /// Sends a file with the command that `words` begin, and waits for its state in the mailbox.
    fn mail(&self, device: &Device, words: &[&str], name: &str, state: &str) -> Result<Value> {
        let offer = device.must(&[words, &[arg(&self.path(name))]].concat())?;
        wait_for_state(device, name, state).map(|()| offer)
    }

    fn fetch(&self, device: &Device, name: &str) -> Result<PathBuf> {
        let to = self.path(&format!("got-{}", device.name));
        wait_for_state(device, name, "held")?;
        device.must(&["get", name, "--to", arg(&to)]).map(|_| to.join(name))
    }

    fn parts(&self) -> Result<Vec<PathBuf>> {
        let store = self.path("node/mailbox-files");
        Ok(files::fingerprints(&store)?.into_keys().map(|path| store.join(path)).collect())
    }
}

#[test]
fn files_reach_members_who_are_never_online_together_and_then_leave_the_cluster() -> Result<()> {
    let fixture = Fixture::with_files(&[])?;
    let [ann, bob, cat] = &fixture.people;
    assert_eq!(bob.run(&["pool", "settings", POOL, "--mailbox-files", "off", "--yes"])?.code, Some(4));
    for (name, size) in [("a", 0), ("b", 9), ("c", 16_384), ("d", 16_385), ("sub/e", 2_500_000), ("sub/f", 70)] {
        fixture.file(&format!("album/{name}"), size)?;
    }
    fs::write(fixture.path("album/zeros"), vec![0; 200_000])?;
    fs::write(fixture.path("album/telltale"), "telltale ".repeat(9_000))?;
    let secret = fixture.file("secret.txt", 50_000)?;
    fixture.alone(ann, || {
        fixture.mail(ann, &["whisper", "bob", "--file"], "secret.txt", "held")?;
        // `close` waits for the upload.
        ann.must(&["send", arg(&fixture.path("album")), "--caption", "for @cat"])
    })?;
    assert!(fixture.parts()?.len() > 20);
    for part in fixture.parts()? {
        assert!(!String::from_utf8_lossy(&fs::read(part)?).contains("telltale"));
    }

    let got = fixture.alone(cat, || {
        let has_notice = || (cat.must(&["notices"]).ok()?["notices"][0]["text"] == "for @cat").then_some(());
        wait_until("the caption's notice", DEADLINE, has_notice).and_then(|()| fixture.fetch(cat, "album"))
    })?;
    assert_eq!(files::fingerprints(&got)?, files::fingerprints(&fixture.path("album"))?);
    assert_eq!(got.join("d").metadata()?.modified()?, fixture.path("album/d").metadata()?.modified()?);
    fixture.alone(bob, || {
        assert_eq!(files::hash(&fixture.fetch(bob, "secret.txt")?)?, files::hash(&secret)?);
        fixture.fetch(bob, "album")
    })?;
    fixture.alone(ann, || Ok(()))?;
    fixture.wait_for_rows(HELD, 0)?;
    wait_until("an empty store", DEADLINE, || fixture.parts().ok()?.is_empty().then_some(()))
}

#[test]
fn sender_hears_of_a_full_quota_and_ended_offers_make_room() -> Result<()> {
    let fixture = Fixture::with_files(&["--mailbox-files-disk", "4MB"])?;
    let [ann, bob, _] = &fixture.people;
    for (name, size) in [("one.bin", 700_000), ("two.bin", 700_001), ("small.bin", 10), ("bobs.bin", 700_002)] {
        fixture.file(name, size)?;
    }
    fs::File::create(fixture.path("huge.bin"))?.set_len(101 << 20)?;
    let mut open = ann.open(POOL)?;
    let one = fixture.mail(ann, &["send"], "one.bin", "held")?;
    fixture.mail(ann, &["send"], "two.bin", "full")?;
    open.wait_for("the warning", DEADLINE, |event| event.to_string().contains("your share of it has no room"))?;
    let small = fixture.mail(ann, &["send"], "small.bin", "held")?;
    fixture.mail(ann, &["send"], "huge.bin", "too_large")?;
    ann.must(&["withdraw", &text(&one["id"])?])?;
    ann.must(&["retract", &text(&small["message"])?])?;
    wait_for_state(ann, "two.bin", "held")?;
    // A new version makes room too, although the mailbox has as many parcels as before.
    fixture.file("large.bin", 700_003).and_then(|_| fixture.mail(ann, &["send"], "large.bin", "full"))?;
    fixture.file("two.bin", 700_004).and_then(|path| ann.must(&["send", "--replace", arg(&path)]))?;
    wait_for_state(ann, "two.bin", "full")?;
    ann.must(&["close"])?;
    fixture.wait_for_rows(HELD, 1)?;
    fixture.alone(bob, || fixture.mail(bob, &["send"], "bobs.bin", "held"))?;
    ann.must(&["pool", "settings", POOL, "--mailbox-files", "off", "--yes"])?;
    fixture.wait_for_rows(HELD, 0)
}

#[test]
fn damaged_parcel_is_replaced_by_any_holder() -> Result<()> {
    let fixture = Fixture::with_files(&[])?;
    let [ann, bob, cat] = &fixture.people;
    let (scan, to) = (fixture.file("scan.bin", 400_000)?, fixture.path("got-cat"));
    fixture.alone(ann, || fixture.mail(ann, &["send"], "scan.bin", "held"))?;
    fixture.alone(bob, || fixture.fetch(bob, "scan.bin"))?;
    fs::write(fixture.parts()?.iter().find(|part| part.ends_with("1")).context("a part")?, "rot")?;
    let mut get = fixture.alone(cat, || {
        wait_for_state(cat, "scan.bin", "held")?;
        let get = cat.command(&["get", "scan.bin", "--to", arg(&to)])?.spawn()?;
        fixture.wait_for_rows(HELD, 0).map(|()| get)
    })?;
    get.wait()?;
    fixture.alone(bob, || fixture.wait_for_rows(HELD, 1))?;
    let hash = fixture.alone(cat, || wait_until("the file", DEADLINE, || files::hash(&to.join("scan.bin")).ok()))?;
    assert_eq!(hash, files::hash(&scan)?);
    Ok(())
}

#[test]
fn new_device_hears_that_the_mailbox_may_have_files_that_wait_for_others() -> Result<()> {
    let fixture = Fixture::with_files(&[])?;
    let ([ann, bob, _], sent) = (&fixture.people, fixture.file("chart", 1_000)?);
    fixture.alone(ann, || fixture.mail(ann, &["send"], "chart", "held"))?;
    let phone = Device::new(fixture.folder.path(), "phone", &fixture.node.address()?)?;
    phone.link(bob)?;
    let _open = [bob.open(POOL)?, phone.open(POOL)?];
    wait_until("the hint", DEADLINE, || (phone.must(&["offers"]).ok()?[0]["asks_mailbox"] == true).then_some(()))?;
    phone.must(&["get", "chart", "--to", arg(&fixture.path("got"))])?;
    assert_eq!(fs::read(fixture.path("got/chart"))?, fs::read(sent)?);
    Ok(())
}

#[test]
fn file_in_the_mailbox_gives_way_to_the_next_one_from_its_path_only_on_request() -> Result<()> {
    let fixture = Fixture::with_files(&[])?;
    let ann = &fixture.people[0];
    for (name, file, first, again) in [
        ("scan", "scan", &["whisper", "bob", "--file"][..], &["whisper", "bob", "--file"][..]),
        ("out", "out/scan", &["send"], &["send", "--follow"]),
    ] {
        let path = fixture.file(file, 100).map(|_| fixture.path(name))?;
        let old = text(&fixture.alone(ann, || fixture.mail(ann, first, name, "held"))?["id"])?;
        fixture.file(file, 200)?;
        fixture.alone(ann, || {
            let is_open = || ann.must(&["offers"]).map(|it| it.to_string().contains(&old));
            assert!(ann.must(&[again, &[arg(&path)]].concat()).is_err_and(|it| it.to_string().contains("--replace")));
            assert!(is_open()?);
            ann.must(&[again, &[arg(&path), "--replace"]].concat())?;
            wait_until("its end", DEADLINE, || is_open().ok().filter(|it| !it))
        })?;
    }
    fixture.alone(ann, || {
        // It is followed, which is consent enough.
        wait_for_state(ann, "out", "held")?;
        fixture.file("out/scan", 300).and(fixture.file("out/secret", 1))?;
        let old = text(&fixture.mail(ann, &["send"], "out", "held")?["id"])?;
        fixture.mail(ann, &["send", "--exclude", "secret", "--replace"], "out", "held")?;
        wait_until("its end", DEADLINE, || {
            ann.must(&["offers"]).ok().filter(|it| !it.to_string().contains(&old)).map(drop)
        })
    })
}

#[test]
fn leaving_hands_over_the_files_and_retractions_that_another_member_cannot() -> Result<()> {
    let mut fixture = Fixture::with_files(&[])?;
    let (sent, [ann, bob, cat]) = (fixture.file("gift", 1_000)?, &fixture.people);
    fixture.visit(ann, &[], &[])?;
    let said = fixture.visit(bob, &[], &[&["say", "oops"]])?;
    let mut open = [bob.open(POOL)?, cat.open(POOL)?];
    wait_until("the link", DEADLINE, || bob.must(&["status"]).ok()?["linked"].get(0).map(drop))?;
    fixture.node.kill9()?;
    bob.must(&["retract", &text(&said[0]["id"])?])?;
    bob.must(&["send", arg(&sent)])?;
    let last = text(&bob.must(&["say", "bye"])?["id"])?;
    wait_until("the receipt", DEADLINE, || bob.must(&["receipts", &last]).ok().filter(|it| it[0]["state"] != "local"))?;
    open.iter_mut().try_for_each(|it| it.process.terminate(DEADLINE).map(drop))?;
    fixture.node.start(None)?;
    fixture.node.wait_ready()?;
    bob.must(&["pool", "leave", POOL])?;
    let mut at_ann = ann.open(POOL)?;
    assert_eq!(fs::read(fixture.fetch(ann, "gift")?)?, fs::read(sent)?);
    assert!(!ann.must(&["history"])?.to_string().contains("oops"));
    at_ann.process.terminate(DEADLINE).map(drop)
}

#[test]
fn files_that_wait_for_a_revoked_device_reach_its_replacement() -> Result<()> {
    let fixture = Fixture::with_files(&[])?;
    let (sent, [ann, bob, cat]) = (fixture.file("gift", 1_000)?, &fixture.people);
    cat.must(&["pool", "leave", POOL])?;
    fixture.visit(bob, &[], &[])?;
    fixture.alone(ann, || fixture.mail(ann, &["send"], "gift", "held"))?;
    let bytes = fs::read(&sent)?;
    fs::remove_file(sent)?;
    let phone = Device::new(fixture.folder.path(), "phone", &fixture.node.address()?)?;
    phone.link(bob)?;
    let revoked = plain(&phone, &["device", "revoke", "bob", "--yes"])?;
    assert!(revoked.status.success());
    let _open = [ann.open(POOL)?, phone.open(POOL)?];
    assert_eq!(fs::read(fixture.fetch(&phone, "gift")?)?, bytes);
    assert!(String::from_utf8(revoked.stderr)?.contains("that this device lacks"));
    fixture.wait_for_rows(HELD, 0)
}

#[test]
fn followed_offer_that_the_mailbox_has_expired_comes_with_the_history() -> Result<()> {
    let fixture = Fixture::with_files(&[])?;
    let (_, [ann, bob, _]) = (fixture.file("diary", 10)?, &fixture.people);
    // The request for history and its answer must each outlast a visit.
    ann.must(&["pool", "settings", POOL, "--keep", "20s", "--yes"])?;
    fixture.visit(bob, &[], &[])?;
    fixture.alone(ann, || ann.must(&["send", "--follow", arg(&fixture.path("diary"))]))?;
    std::thread::sleep(Duration::from_secs(21));
    let visit = |device: &Device| {
        let list = || {
            std::thread::sleep(Duration::from_secs(1));
            device.must(&["offers"])
        };
        fixture.alone(device, list).ok()?.get(0).map(drop)
    };
    wait_until("the offer", DEADLINE, || visit(ann).and(visit(bob)))
}

#[test]
fn logging_out_of_a_closed_pool_neither_accepts_nor_follows() -> Result<()> {
    let fixture = Fixture::with_files(&[])?;
    let [ann, bob, _] = &fixture.people;
    fixture.file("docs/old", 1).and(fixture.file("gift", 2)).and(fixture.file("slow", 1_000_000))?;
    fixture.alone(bob, || {
        bob.must(&["accept", "ann", "--to", arg(&fixture.path("in"))])?;
        fixture.mail(bob, &["send", "--follow"], "docs", "held")
    })?;
    // An unfinished upload keeps the pool open for some seconds.
    let mut open = bob.open(POOL)?;
    bob.must(&["limit", "--up", "200kB"])?;
    bob.must(&["send", arg(&fixture.path("slow"))])?;
    bob.must(&["close", "--yes"])?;
    open.process.wait(DEADLINE)?;
    fixture.alone(ann, || fixture.mail(ann, &["send"], "gift", "held"))?;
    fixture.file("docs/private", 3)?;
    bob.must(&["logout"])?;
    assert!(!fixture.path("in/gift").exists());
    let docs = fixture.alone(ann, || fixture.fetch(ann, "slow").and_then(|_| fixture.fetch(ann, "docs")))?;
    assert!(!docs.join("private").exists());
    Ok(())
}

#[test]
fn history_of_a_revoked_device_reaches_its_successor_through_another_member() -> Result<()> {
    let fixture = Fixture::new("on", &[])?;
    let ([ann, bob, cat], said) = (&fixture.people, ["from the old phone", "psst"]);
    fixture.visit(ann, &[], &[&["say", said[0]], &["whisper", "bob", said[1]]])?;
    fixture.visit(bob, &said, &[])?;
    fixture.visit(cat, &said[..1], &[])?;
    fixture.wait_for_rows("meta.mailbox_entries", 0)?;
    let new = Device::new(fixture.folder.path(), "new", &fixture.node.address()?)?;
    new.link(ann)?;
    new.must(&["device", "revoke", &text(&ann.must(&["whoami"])?["device_id"])?])?;
    fixture.alone(&new, || {
        let id = text(&new.must(&["whoami"])?["device_id"])?;
        fixture.wait_for_rows(&format!("meta.parcels WHERE encode(record, 'hex') LIKE '%{id}%'"), 1)
    })?;
    fixture.alone(bob, || wait_until("a parcel", DEADLINE, || fixture.parts().ok()?.pop()))?;
    let history = fixture.visit(&new, &said, &[&["history"]])?;
    assert_eq!(history[0][0]["author"], "ann");
    Ok(())
}

#[test]
fn sender_fills_a_restored_cluster_again_and_hears_of_files_that_it_has_lost() -> Result<()> {
    let mut fixture = Fixture::with_files(&[])?;
    let ([ann, bob, _], backup) = (&fixture.people.clone(), fixture.path("backup"));
    let names = ["before.bin", "after.bin", "gone.bin"];
    names.iter().zip(50_000..).try_for_each(|(name, size)| fixture.file(name, size).map(drop))?;
    fixture.alone(ann, || {
        fixture.mail(ann, &["send"], names[0], "held")?;
        assert!(fixture.node.run(&["backup", "--to", arg(&backup)])?.status.success());
        names[1..].iter().try_for_each(|name| fixture.mail(ann, &["send"], name, "held").map(drop))
    })?;
    fixture.node.kill9()?;
    fs::remove_dir_all(fixture.path("node"))?;
    fs::remove_file(fixture.path(names[2]))?;
    let restored = fixture.node.run(&["restore", "--from", arg(&backup)])?;
    assert!(restored.status.success(), "{restored:?}");
    fixture.node.start(None)?;
    fixture.node.wait_ready()?;
    fixture.wait_for_rows(HELD, 0)?;
    fixture.alone(ann, || {
        names.iter().zip(["held", "held", "unreadable"]).try_for_each(|(name, state)| wait_for_state(ann, name, state))
    })?;
    fixture.alone(bob, || names[..2].iter().try_for_each(|name| fixture.fetch(bob, name).map(drop)))
}

#[test]
fn files_wait_in_the_store_that_the_operator_names() -> Result<()> {
    let store = tempfile::tempdir()?;
    let fixture = Fixture::with_files(&["--mailbox-files-store", arg(store.path())])?;
    let ([ann, bob, _], scan) = (&fixture.people, fixture.file("scan.bin", 50_000)?);
    fixture.alone(ann, || fixture.mail(ann, &["send"], "scan.bin", "held"))?;
    assert!(!files::fingerprints(store.path())?.is_empty());
    assert_eq!(files::hash(&fixture.alone(bob, || fixture.fetch(bob, "scan.bin"))?)?, files::hash(&scan)?);
    Ok(())
}

#[test]
fn a_pipe_keeps_the_last_copy_and_a_caption_is_saved_and_never_erased_unannounced() -> Result<()> {
    let fixture = Fixture::with_files(&[])?;
    let ([ann, bob, _], sent) = (&fixture.people, fixture.file("tide", 500)?);
    let piped = || Some(files::fingerprints(&bob.home.join("pipes")).ok()?.len());
    let (offer, low) = fixture.alone(ann, || {
        let mail = |name, size| fixture.file(name, size).and_then(|_| fixture.mail(ann, &["send"], name, "held"));
        mail("flow", 1)?;
        Ok((fixture.mail(ann, &["send", "--caption", "low"], "tide", "held")?, mail("low", 2)?))
    })?;
    fixture.alone(bob, || {
        wait_for_state(bob, "tide", "held")?;
        assert_eq!(plain(bob, &["get", "tide", "--to", "-"])?.stdout, fs::read(&sent)?);
        assert_eq!(piped(), Some(1));
        bob.must(&["get", "tide", "--to", arg(&fixture.path("in"))])?;
        wait_until("the removal", DEADLINE, || (piped() == Some(0)).then_some(()))?;
        for name in ["low", "flow"] {
            wait_for_state(bob, name, "held")?;
            plain(bob, &["get", name, "--to", "-"])?;
        }
        assert_eq!(piped(), Some(2));

        bob.must(&["save", offer["message"].as_str().context("an id")?])?;
        assert!(bob.must(&["saved"])?.to_string().contains("[tide] low"));
        let warning = String::from_utf8(plain(bob, &["withdraw", "tide"])?.stderr)?;
        assert!(warning.contains("only its author") && !warning.contains("caption"), "{warning}");
        Ok(())
    })?;
    let phone = Device::new(fixture.folder.path(), "phone", &fixture.node.address()?)?;
    phone.link(ann)?;
    let _open = [ann.open(POOL)?, phone.open(POOL)?];
    wait_until("the offer", DEADLINE, || (phone.must(&["offers"]).ok()?.as_array()?.len() == 3).then_some(()))?;
    let warnings = |device, words: &[&str]| -> Result<_> { Ok(String::from_utf8(plain(device, words)?.stderr)?) };
    let namesake = fixture.file("other/tide", 3)?;
    assert!(warnings(&phone, &["send", "--replace", arg(&namesake)])?.contains("stays open, since another device"));
    let warning = warnings(&phone, &["withdraw", &text(&offer["id"])?])?;
    assert!(warning.contains("erases its caption") && warning.contains("last copy"), "{warning}");
    ann.must_with(&["send", "-", "--name", "pipe"], "data")?;
    assert!(String::from_utf8(plain(ann, &["withdraw", "pipe"])?.stderr)?.contains("came from a pipe"));
    let message = text(&ann.must_with(&["send", "-"], "more")?["short_id"])?;
    assert!(warnings(ann, &["retract", &message])?.contains("came from a pipe"));
    let intact = text(&ann.must(&["send", arg(&fixture.file("intact", 6)?)])?["short_id"])?;
    assert!(warnings(ann, &["retract", &intact])?.contains("of all versions"));
    let (ending, current) = (ann.home.join("daemon.ended"), "follows_only_on_request");
    let record = std::fs::read_to_string(&ending)?;
    std::fs::write(&ending, record.replace(current, "unknown"))?;
    for words in [&["send", "--replace", "-"][..], &["whisper", "bob", "--replace", "--file", "-"]] {
        assert!(ann.run(words)?.stdout.contains("has no --replace"));
    }
    std::fs::write(&ending, record)?;
    let whispered = plain(ann, &["whisper", "bob", "--replace", "--file", arg(&fixture.path("flow"))])?;
    assert!(String::from_utf8(whispered.stderr)?.contains("stays open, since it is for other readers"));
    let [kept, secret] = [fixture.file("kept", 4)?, fixture.file("secret", 5)?];
    let both = text(&ann.must(&["send", arg(&kept), arg(&secret)])?["id"])?;
    assert!(warnings(ann, &["send", "--replace", arg(&kept)])?.contains("stays open, since it has other paths"));
    let apart = ann.must(&["send", arg(&secret)])?;
    ann.must(&["send", "--replace", arg(&kept), arg(&secret), "--exclude", "secret"])?;
    ann.must(&["withdraw", &text(&apart["id"])?])?;
    wait_until("its end", DEADLINE, || ann.must(&["offers"]).ok().filter(|it| !it.to_string().contains(&both)))?;
    fixture.mail(ann, &["whisper", "bob", "--file"], "kept", "held")?;
    fs::remove_file(kept)?;
    let warning = warnings(ann, &["withdraw", "kept"])?;
    assert!(warning.contains("to bob") && warning.contains("originals are gone"), "{warning}");

    let mut at_bob = bob.open(POOL)?;
    ann.must(&["retract", low["message"].as_str().context("an id")?])?;
    wait_until("the erasure", DEADLINE, || (piped() == Some(1)).then_some(()))?;
    at_bob.process.terminate(DEADLINE)?;
    bob.must(&["pool", "erase", POOL, "--yes"])?;
    assert_eq!(piped(), Some(0));
    Ok(())
}
