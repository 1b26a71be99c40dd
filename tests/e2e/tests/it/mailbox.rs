//! End-to-end tests for members who are never online together: the mailbox, unread counts, Web Push and mirrors.

mod parcels;

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use anyhow::{Context, Result};
use rockpool_e2e::process::{Process, TIMEOUT_FACTOR};
use rockpool_e2e::{Device, Node, files, sql, wait_until};
use serde_json::{Value, json};
use tempfile::TempDir;

const PASSWORD: &str = "correct horse battery";
const POOL: &str = "reef";
const DEADLINE: Duration = Duration::from_secs(30);

/// One node, and a pool of Ann, Bob and Cat that none of them has opened.
struct Fixture {
    node: Node,
    people: [Device; 3],
    folder: TempDir,
}

impl Fixture {
    fn new(mailbox: &str, node_flags: &[&str]) -> Result<Fixture> {
        let folder = tempfile::tempdir()?;
        let mut node = Node::new(&folder.path().join("node"))?;
        let mut start = node.start_command()?;
        start.args(node_flags);
        node.process = Some(Process::start("node", start, &node.log, false)?);
        node.wait_ready()?;
        let person = |name| {
            let device = Device::new(folder.path(), name, &node.address()?)?;
            device.sign_up(name, name, PASSWORD).map(|_| device)
        };
        let people = [person("ann")?, person("bob")?, person("cat")?];
        people[0].must(&["pool", "create", POOL, "--mailbox", mailbox])?;
        let invite = text(&people[0].must(&["pool", "invite", POOL, "--uses", "2"])?["invite"])?;
        people[1..].iter().try_for_each(|it| it.must_with(&["pool", "join", "-"], &invite).map(drop))?;
        Ok(Fixture { node, people, folder })
    }

    /// Runs a SQL statement as root, and returns the number of rows returned or changed.
    fn sql(&self, statement: &str) -> Result<u64> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async { Ok(sql::connect(&self.node).await?.execute(statement, &[]).await?) })
    }

    fn wait_for_rows(&self, from: &str, count: u64) -> Result<()> {
        let has_count = || (self.sql(&format!("SELECT 1 FROM {from}")).ok()? == count).then_some(());
        wait_until(&format!("{count} rows in {from}"), DEADLINE, has_count)
    }

    /// Opens the pool, waits for the `expected` texts, runs `commands` and closes the pool at once.
    fn visit(&self, device: &Device, expected: &[&str], commands: &[&[&str]]) -> Result<Vec<Value>> {
        let mut open = device.open(POOL)?;
        wait_until(&format!("{expected:?} at {}", device.name), DEADLINE, || {
            let history = device.must(&["history"]).ok()?;
            let texts = history.as_array()?.iter().filter(|it| it["retracted"] == false).map(|it| &it["text"]);
            (texts.eq(expected) && device.must(&["status"]).ok()?["cluster_connected"] == true).then_some(())
        })?;
        let replies = commands.iter().map(|words| device.must(words)).collect();
        device.must(&["close"])?;
        open.process.wait(DEADLINE * TIMEOUT_FACTOR)?;
        self.wait_for_rows("meta.presence WHERE pool_id IS NOT NULL", 0)?;
        replies
    }
}

fn text(value: &Value) -> Result<String> {
    Ok(value.as_str().with_context(|| format!("{value} is no text"))?.to_owned())
}

/// Returns the counts of messages, whispers, mentions and announcements that `pool ls` shows.
fn unread(device: &Device) -> Result<Value> {
    let counts = &device.must(&["pool", "ls"])?[0]["unread"];
    let kinds = ["messages", "whispers", "mentions", "announcements"];
    Ok(kinds.into_iter().map(|kind| counts[kind].as_u64().unwrap_or(0)).collect())
}

#[test]
fn members_who_are_never_online_together_hold_a_conversation() -> Result<()> {
    let fixture = Fixture::new("on", &[])?;
    let [ann, bob, cat] = &fixture.people;
    assert_eq!(bob.must(&["pool", "settings", POOL])?["mailbox"], true);
    let refused = bob.run(&["pool", "settings", POOL, "--mailbox", "off"])?;
    assert!(refused.code == Some(4) && refused.stdout.contains("only an owner"), "{refused:?}");
    assert!(refused.stderr.contains("deletes the messages that wait"), "{refused:?}");

    let first = [&["say", "oops"][..], &["say", "hello @cat"], &["whisper", "bob", "psst"], &["announce", "tide"]];
    let oops = text(&fixture.visit(ann, &[], &first)?[0]["id"])?;
    fixture.visit(ann, &["oops", "hello @cat", "psst", "tide"], &[&["retract", &oops]])?;
    assert_eq!(
        [unread(ann)?, unread(bob)?, unread(cat)?],
        [json!([0, 0, 0, 0]), json!([2, 1, 0, 1]), json!([2, 0, 1, 1])]
    );

    fixture.visit(bob, &["hello @cat", "psst", "tide"], &[&["say", "hi"]])?;
    assert_eq!(unread(ann)?, json!([1, 0, 0, 0]));
    assert!(unread(bob)?[0] == 0 && unread(bob)?[1] == 0);
    fixture.visit(ann, &["hello @cat", "psst", "tide", "hi"], &[])?;
    fixture.visit(cat, &["hello @cat", "tide", "hi"], &[])?;
    fixture.wait_for_rows("meta.mailbox_entries", 0)?;

    fixture.visit(cat, &["hello @cat", "tide", "hi"], &[&["say", "held"]])?;
    fixture.wait_for_rows("meta.mailbox_entries", 1)?;
    ann.must(&["pool", "settings", POOL, "--mailbox", "off"])?;
    fixture.visit(cat, &["hello @cat", "tide", "hi", "held"], &[&["say", "not held"]])?;
    assert_eq!(fixture.sql("SELECT 1 FROM meta.mailbox_entries UNION ALL SELECT 1 FROM meta.mailbox_devices")?, 0);
    Ok(())
}

/// Starts a push service on loopback. Returns its origin and the head of each request, in lower case.
fn start_push_service() -> Result<(String, Receiver<String>)> {
    let (listener, (sender, requests)) = (TcpListener::bind("127.0.0.1:0")?, channel());
    let origin = format!("http://{}", listener.local_addr()?);
    let location = format!("{origin}/redirected");
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map_while(Result::ok) {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
            let head = Vec::from_iter(lines).join("\n").to_lowercase();
            let status = if head.starts_with("post /moved ") { "307 Temporary Redirect" } else { "410 Gone" };
            let _ = write!(stream, "HTTP/1.1 {status}\r\nlocation: {location}\r\nconnection: close\r\n\r\n");
            if sender.send(head).is_err() {
                return;
            }
        }
    });
    Ok((origin, requests))
}

#[test]
fn node_sends_an_empty_push_to_a_listed_service_and_follows_no_redirect() -> Result<()> {
    let ((origin, requests), (unlisted, unlisted_requests)) = (start_push_service()?, start_push_service()?);
    let fixture = Fixture::new("on", &["--push-services", &origin])?;
    for endpoint in [format!("{origin}/moved"), format!("{unlisted}/x"), format!("{origin}/gone")] {
        fixture.sql(&format!(
            "INSERT INTO meta.push_subscriptions (device_id, endpoint, account_id, created_at) \
             SELECT device_id, '{endpoint}', account_id, now() FROM meta.devices WHERE name = 'bob'"
        ))?;
    }
    fixture.visit(&fixture.people[0], &[], &[&["say", "wake up"]])?;
    let mut heads = [(); 2].map(|()| requests.recv_timeout(DEADLINE * TIMEOUT_FACTOR).unwrap());
    heads.sort();
    for (head, start) in heads.iter().zip(["post /gone ", "post /moved "]) {
        let headers = ["\ncontent-length: 0", "\nttl: ", "\nauthorization: vapid t="];
        assert!(head.starts_with(start) && headers.iter().all(|header| head.contains(header)), "{head}");
    }
    fixture.wait_for_rows("meta.push_subscriptions", 2)?;
    let log = || std::fs::read_to_string(&fixture.node.log).ok().filter(|log| log.contains("status 307"));
    assert!(!wait_until("the failure's warning", DEADLINE, log)?.contains("/moved"), "the endpoint is a secret");
    assert!(requests.try_recv().is_err() && unlisted_requests.try_recv().is_err());
    Ok(())
}

#[test]
fn mirror_serves_the_newest_offers_within_its_limit_while_their_author_is_away() -> Result<()> {
    let fixture = Fixture::new("off", &[])?;
    let [ann, bob, cat] = &fixture.people;
    let (mut at_ann, _at_bob) = (ann.open(POOL)?, bob.open(POOL)?);
    at_ann.wait_linked("bob")?;
    let folder = std::path::PathBuf::from(text(&bob.must(&["mirror", POOL, "--disk", "250kB"])?["folder"])?);
    let wait_for_mirror = |names: &[&str]| {
        wait_until(&format!("{names:?} in the mirror"), DEADLINE, || {
            let (mirror, paths) = (bob.must(&["mirror", POOL]).ok()?, files::fingerprints(&folder).ok()?);
            let mut held = Vec::from_iter(paths.keys().filter_map(|path| path.file_name()?.to_str()));
            held.retain(|name| names.is_empty() || !name.ends_with(".manifest"));
            held.sort_unstable();
            (mirror["offers"] == names.len() && mirror["fetching"] == 0 && held == names).then_some(())
        })
    };
    let offer = |name: &str, bytes: u64| {
        let path = fixture.folder.path().join(name);
        files::generate(&path, bytes, bytes)?;
        text(&ann.must(&["send", &path.to_string_lossy()])?["id"])
    };
    offer("a", 100_001)?;
    let second = offer("b", 100_002)?;
    wait_for_mirror(&["a", "b"])?;
    offer("too large", 300_000)?;
    let third = offer("c", 100_003)?;
    wait_for_mirror(&["b", "c"])?;
    ann.must(&["withdraw", &second])?;
    wait_for_mirror(&["a", "c"])?;
    ann.must(&["close"])?;

    let (mut at_cat, to) = (cat.open(POOL)?, fixture.folder.path().join("downloads"));
    at_cat.wait_for("the offer", DEADLINE, |event| event["event"] == "offer" && event["id"] == *third)?;
    cat.must(&["get", &third, "--to", &to.to_string_lossy()])?;
    assert_eq!(files::hash(&to.join("c"))?, files::hash(&fixture.folder.path().join("c"))?);
    assert!(bob.must(&["mirror", POOL, "--off"])?["disk_bytes"].is_null());
    wait_for_mirror(&[])
}

#[test]
fn mirror_keeps_its_own_copy_of_what_its_user_accepts() -> Result<()> {
    let fixture = Fixture::new("off", &[])?;
    let ([ann, bob, _], inbox) = (&fixture.people, fixture.folder.path().join("inbox"));
    let (mut at_ann, mut at_bob) = (ann.open(POOL)?, bob.open(POOL)?);
    at_ann.wait_linked("bob")?;
    let mirror = std::path::PathBuf::from(text(&bob.must(&["mirror", POOL, "--disk", "1MB"])?["folder"])?);
    std::fs::create_dir(&inbox)?;
    bob.must(&["accept", "ann", "--to", &inbox.to_string_lossy()])?;
    at_bob.process.kill9()?;
    // More than the mirror fetches at once.
    for number in 0..6 {
        let path = fixture.folder.path().join(number.to_string());
        files::generate(&path, 1_000 + number, number)?;
        ann.must(&["send", &path.to_string_lossy()])?;
    }
    let _at_bob = bob.open(POOL)?;
    wait_until("the accepted files", DEADLINE, || (0..6).all(|it| inbox.join(it.to_string()).exists()).then_some(()))?;
    assert_eq!(
        files::fingerprints(&mirror).unwrap_or_default().keys().filter(|it| it.extension().is_none()).count(),
        6
    );
    wait_until("the count", DEADLINE, || (bob.must(&["mirror", POOL]).ok()?["offers"] == 6).then_some(()))
}

#[test]
fn every_way_out_reports_what_it_strands() -> Result<()> {
    let fixture = Fixture::new("off", &[])?;
    let [ann, bob, cat] = &fixture.people;
    for device in &fixture.people {
        fixture.visit(device, &[], &[&["say", "bye"]])?;
    }
    assert_eq!(ann.must(&["logout"])?["undelivered"], 1);
    assert_eq!(ann.must(&["pool", "erase", POOL, "--yes"])?["undelivered"], 1);
    assert_eq!(cat.must(&["device", "revoke", "cat"])?["undelivered"], 1);
    let _open = bob.open(POOL)?;
    assert_eq!(bob.must(&["pool", "leave", POOL])?["undelivered"], 1);
    Ok(())
}

#[test]
fn leaving_fills_the_mailbox_and_deleting_the_account_empties_it() -> Result<()> {
    let fixture = Fixture::new("off", &[])?;
    let [ann, bob, cat] = &fixture.people;
    fixture.visit(ann, &[], &[])?;
    fixture.visit(bob, &[], &[&["say", "bye"]])?;
    ann.must(&["pool", "settings", POOL, "--mailbox", "on"])?;
    fixture.visit(cat, &[], &[&["say", "lost"]])?;
    let in_mailbox = || anyhow::Ok(cat.must(&["history", "--pool", POOL])?[0]["delivery"]["in_mailbox"] == true);
    assert!(in_mailbox()?);
    assert_eq!(cat.must_with(&["account", "delete", "--password-file", "-"], PASSWORD)?["undelivered"], 1);
    assert!(!in_mailbox()?);
    assert_eq!(cat.run(&["whoami"])?.json["error"]["remedy"]["kind"], "new_device");

    assert_eq!(bob.must(&["pool", "leave", POOL])?["undelivered"], Value::Null);
    fixture.visit(ann, &["bye"], &[]).map(drop)
}

#[test]
fn leaving_tells_of_the_unread_messages_that_it_fetches() -> Result<()> {
    let fixture = Fixture::new("on", &[])?;
    let [ann, bob, _] = &fixture.people;
    fixture.visit(ann, &[], &[&["say", "hello"]])?;
    fixture.visit(bob, &["hello"], &[&["say", "news"]])?;
    assert!(ann.run(&["pool", "leave", POOL])?.stderr.contains("reef has 1 unread message:"));
    fixture.visit(ann, &["hello", "news"], &[]).map(drop)
}

#[test]
fn linked_device_has_the_privacy_settings_and_blocks_before_it_meets_another() -> Result<()> {
    let fixture = Fixture::new("off", &[])?;
    let ann = &fixture.people[0];
    fixture.visit(ann, &[], &[&["say", "hello"], &["block", "bob"], &["privacy", "--read-marks", "off"]])?;
    let phone = Device::new(fixture.folder.path(), "phone", &fixture.node.address()?)?;
    phone.link(ann)?;
    assert_eq!(phone.must(&["privacy"])?, ann.must(&["privacy"])?);
    assert!(fixture.visit(&phone, &[], &[&["block"]])?[0].to_string().contains("bob"));
    Ok(())
}

#[test]
fn refusals_name_a_suspension_or_deletion_and_advise_no_login() -> Result<()> {
    let fixture = Fixture::new("off", &[])?;
    let [ann, bob, _] = &fixture.people;
    let operate = |words: &[&str]| {
        let mut command = std::process::Command::new(rockpool_e2e::process::binary("rockpool-node")?);
        anyhow::Ok(command.args(words).arg("--data").arg(&fixture.node.data).output()?)
    };
    assert!(operate(&["accounts", "suspend", "bob"])?.status.success());
    let _open = ann.open(POOL)?;
    let refusal = || ann.run(&["whisper", "bob", "psst"]).ok().filter(|it| it.stdout.contains("they are suspended"));
    assert_eq!(wait_until("the refusal", DEADLINE, refusal)?.json["error"]["remedy"], Value::Null);
    assert!(operate(&["accounts", "delete", "bob", "--yes"])?.status.success());
    assert_eq!(bob.run(&["whoami"])?.json["error"]["remedy"]["kind"], "new_device");
    Ok(())
}

#[test]
fn mailbox_that_was_switched_off_meanwhile_does_not_count_as_delivery() -> Result<()> {
    let fixture = Fixture::new("on", &[])?;
    let [ann, bob, _] = &fixture.people;
    fixture.visit(bob, &[], &[&["say", "bye"]])?;
    ann.must(&["pool", "settings", POOL, "--mailbox", "off"])?;
    assert_eq!(bob.must(&["pool", "leave", POOL])?["undelivered"], 1);
    assert_eq!(bob.must(&["pool", "erase", POOL, "--yes"])?["undelivered"], 1);
    Ok(())
}

#[test]
fn closing_tells_of_a_retraction_that_the_mailbox_lacks() -> Result<()> {
    let mut fixture = Fixture::new("on", &[])?;
    let ann = &fixture.people[0];
    let said = fixture.visit(ann, &[], &[&["say", "oops"]])?;
    fixture.node.kill9()?;
    let _open = ann.open(POOL)?;
    ann.must(&["retract", &text(&said[0]["id"])?])?;
    let warning = String::from_utf8(ann.command(&["close"])?.output()?.stderr)?;
    assert!(warning.contains("may still deliver what you took back"), "{warning}");
    Ok(())
}

#[test]
fn privacy_setting_that_cannot_be_recorded_is_not_changed() -> Result<()> {
    let fixture = Fixture::new("off", &[])?;
    let ann = &fixture.people[0];
    std::fs::create_dir(ann.home.join("shared-settings.json"))?;
    assert_eq!(ann.run(&["privacy", "--typing", "off"])?.code, Some(6));
    assert_eq!(ann.must(&["privacy"])?["typing"], true);
    Ok(())
}

#[test]
fn settings_from_another_device_hold_while_they_cannot_be_stored() -> Result<()> {
    let fixture = Fixture::new("off", &[])?;
    let (ann, phone) = (&fixture.people[0], Device::new(fixture.folder.path(), "phone", &fixture.node.address()?)?);
    phone.link(ann)?;
    let (open, _at_phone) = (ann.open(POOL)?, phone.open(POOL)?);
    let obstacle = ann.home.join(format!("privacy.{}.new", open.process.pid()));
    std::fs::create_dir(&obstacle)?;
    phone.must(&["privacy", "--read-marks", "off"])?;
    phone.must(&["block", "bob"])?;
    wait_until("the block", DEADLINE, || (ann.must(&["block"]).ok()?["blocked"][0] == "bob").then_some(()))?;
    assert_eq!(ann.must(&["privacy"])?["read_marks"], false);
    assert!(!ann.home.join("privacy.json").exists());
    std::fs::remove_dir(obstacle)?;
    wait_until("the stored setting", DEADLINE, || {
        ann.must(&["privacy"]).ok()?;
        ann.home.join("privacy.json").exists().then_some(())
    })
}

#[test]
fn files_that_were_whispered_first_are_shown_as_public_and_mirrored() -> Result<()> {
    let fixture = Fixture::new("off", &[])?;
    let [notes, inbox] = ["notes", "in"].map(|name| fixture.folder.path().join(name).display().to_string());
    std::fs::write(&notes, "text")?;
    let [ann, bob, _] = &fixture.people;
    let _open = (bob.open(POOL)?, ann.open(POOL)?);
    wait_until("the members", DEADLINE, || ann.must(&["whisper", "bob", "--file", &notes]).ok())?;
    wait_until("the whisper", DEADLINE, || bob.must(&["get", "notes", "--to", &inbox, "--yes"]).ok())?;
    let sent = ann.must(&["send", &notes])?;
    assert_eq!(ann.must(&["offers"])?[0]["also_public"], true);
    wait_until("Bob's copy", DEADLINE, || ann.must(&["offers"]).ok().filter(|it| it[0]["seeders"] == 2))?;
    wait_until("the offer", DEADLINE, || bob.must(&["offers"]).ok().filter(|it| it[0]["also_public"] == true))?;
    ann.must(&["close", "--yes"])?;
    // The whisper's copy is no source for the offer to the pool.
    wait_until("no seeder", DEADLINE, || bob.must(&["downloads"]).ok().filter(|it| it[0]["seeders"] == 0))?;
    bob.must(&["mirror", POOL, "--disk", "1MB"])?;
    let _reopened = ann.open(POOL)?;
    let mirror =
        wait_until("the mirror", DEADLINE, || bob.must(&["mirror", POOL]).ok().filter(|it| it["offers"] == 1))?;
    bob.must(&["get", "notes", "--to", &inbox, "--yes"])?;
    let copy = std::path::Path::new(&text(&mirror["folder"])?).join(text(&sent["id"])?);
    assert!(copy.exists());
    ann.must(&["retract", &text(&sent["message"])?])?;
    wait_until("the copy's end", DEADLINE, || (!copy.exists()).then_some(()))?;
    assert_eq!(std::fs::read_to_string(format!("{inbox}/notes"))?, "text");
    Ok(())
}

#[test]
fn mirror_counts_a_damaged_copy_as_lacking_until_its_author_is_unblocked() -> Result<()> {
    let fixture = Fixture::new("off", &[])?;
    let ([ann, bob, _], docs) = (&fixture.people, fixture.folder.path().join("docs"));
    std::fs::create_dir(&docs)?;
    ["x", "y"].iter().try_for_each(|name| std::fs::write(docs.join(name), name))?;
    let (_at_ann, mut at_bob) = (ann.open(POOL)?, bob.open(POOL)?);
    let folder = text(&bob.must(&["mirror", POOL, "--disk", "1MB"])?["folder"])?;
    let id = text(&ann.must(&["send", &docs.to_string_lossy()])?["id"])?;
    let wait_for_one =
        |count: &str| wait_until(count, DEADLINE, || bob.must(&["mirror", POOL]).ok().filter(|it| it[count] == 1));
    wait_for_one("offers")?;
    bob.must(&["block", "ann"])?;
    at_bob.process.terminate(DEADLINE)?;
    std::fs::remove_file(format!("{folder}/{id}/docs/x"))?;
    let _at_bob = bob.open(POOL)?;
    assert_eq!(wait_for_one("lacking")?["fetching"], 0);
    bob.must(&["block", "ann", "--undo"])?;
    wait_for_one("offers").map(drop)
}

/// Has `author` say something while only `reader` is online.
fn say_to(author: &Device, reader: &Device) -> Result<()> {
    let mut open = [author.open(POOL)?, reader.open(POOL)?];
    let id = text(&author.must(&["say", "bye"])?["id"])?;
    wait_until("the receipt", DEADLINE, || {
        author.must(&["receipts", &id]).ok().filter(|it| it[0]["state"] != "local")
    })?;
    open.iter_mut().try_for_each(|it| it.process.terminate(DEADLINE).map(drop))
}

#[test]
fn copies_that_depart_too_are_no_delivery() -> Result<()> {
    let fixture = Fixture::new("off", &[])?;
    let [ann, bob, cat] = &fixture.people;
    let phone = Device::new(fixture.folder.path(), "phone", &fixture.node.address()?)?;
    phone.link(bob)?;
    say_to(bob, ann)?;
    say_to(bob, &phone)?;
    assert_eq!(bob.must(&["pool", "leave", POOL])?["undelivered"], 1);

    say_to(ann, cat)?;
    ann.must(&["pool", "settings", POOL, "--mailbox", "on"])?;
    fixture.visit(ann, &["bye", "bye"], &[&["say", "the end"]])?;
    assert_eq!(ann.must(&["pool", "delete", POOL, "--yes"])?["undelivered"], 1);
    Ok(())
}

#[test]
fn copy_on_a_revoked_device_is_no_delivery() -> Result<()> {
    let fixture = Fixture::new("off", &[])?;
    let (bob, phone) = (&fixture.people[1], Device::new(fixture.folder.path(), "phone", &fixture.node.address()?)?);
    phone.link(bob)?;
    say_to(bob, &phone)?;
    bob.must_with(&["device", "revoke", "phone", "--passwords-file", "-"], &format!("{PASSWORD}\nanother {PASSWORD}"))?;
    let _open = bob.open(POOL)?;
    let is_local = |history: &Value| history[0]["delivery"]["state"] == "local";
    wait_until("the mark", DEADLINE, || bob.must(&["history"]).ok().filter(is_local))?;
    assert_eq!(bob.must(&["close"])?["undelivered"], 1);
    Ok(())
}

#[test]
fn leaving_a_closed_pool_trusts_no_carrier_or_mailbox_from_before() -> Result<()> {
    let fixture = Fixture::new("off", &[])?;
    let [ann, bob, cat] = &fixture.people;
    say_to(bob, cat)?;
    ann.must(&["pool", "settings", POOL, "--mailbox", "on"])?;
    fixture.visit(cat, &["bye"], &[&["say", "mailed"]])?;
    for setting in ["off", "on"] {
        ann.must(&["pool", "settings", POOL, "--mailbox", setting])?;
    }
    cat.must(&["pool", "create", "work"])?;
    let _open = cat.open("work")?;
    assert_eq!(cat.must(&["pool", "leave", POOL])?["undelivered"], 1);
    ann.must(&["pool", "settings", POOL, "--mailbox", "off"])?;
    assert_eq!(bob.must(&["pool", "leave", POOL])?["undelivered"], 1);
    Ok(())
}

#[test]
fn suspended_carrier_and_the_mailbox_of_a_former_pool_are_considered() -> Result<()> {
    let fixture = Fixture::new("off", &[])?;
    let [ann, bob, cat] = &fixture.people;
    let operate = |verb: &str| {
        let mut command = std::process::Command::new(rockpool_e2e::process::binary("rockpool-node")?);
        anyhow::Ok(command.args(["accounts", verb, "cat", "--data"]).arg(&fixture.node.data).output()?.status.success())
    };
    say_to(bob, cat)?;
    assert!(operate("suspend")?);
    assert_eq!(bob.must(&["pool", "leave", POOL])?["undelivered"], 1);

    assert!(operate("resume")?);
    ann.must(&["pool", "settings", POOL, "--mailbox", "on"])?;
    fixture.visit(cat, &["bye"], &[&["say", "mailed"]])?;
    assert_eq!(cat.must(&["pool", "leave", POOL])?["undelivered"], Value::Null);
    assert_eq!(cat.must_with(&["account", "delete", "--password-file", "-"], PASSWORD)?["undelivered"], 1);
    Ok(())
}

#[test]
fn whispers_and_blocks_reach_a_linked_device_that_meets_nobody_after_all_logins_have_lapsed() -> Result<()> {
    let fixture = Fixture::new("on", &[])?;
    let [ann, bob, _] = &fixture.people;
    let new_device = |name| Device::new(fixture.folder.path(), name, &fixture.node.address()?);
    let lapse = "UPDATE meta.sessions SET access_expires_at = created_at, refresh_expires_at = created_at";
    fixture.visit(bob, &[], &[&["whisper", "ann", "one"], &["block", "cat"], &["privacy", "--typing", "off"]])?;
    fixture.visit(ann, &["one"], &[&["whisper", "bob", "two"]])?;
    let phone = new_device("phone")?;
    phone.link(bob)?;
    fixture.visit(&phone, &[], &[&["say", "new"]])?;
    fixture.sql(lapse)?;
    let all = ["one", "two", "new"];
    [bob, ann].into_iter().try_for_each(|device| fixture.visit(device, &all, &[]).map(drop))?;
    let shown = fixture.visit(&phone, &all, &[&["block"], &["privacy"]])?;
    assert_eq!((&shown[0]["blocked"], &shown[1]["typing"]), (&json!(["cat"]), &json!(false)));
    Ok(())
}

#[test]
fn commands_do_without_what_they_can_tell_themselves() -> Result<()> {
    let fixture = Fixture::new("off", &[])?;
    let [ann, bob, _] = &fixture.people;
    bob.must(&["limit", "--up", "2MB"])?;
    let mut open = [ann.open(POOL)?, bob.open(POOL)?];
    assert_eq!(bob.must(&["open", "--detach"])?["pool"], POOL);
    assert_eq!(bob.must(&["limit"])?["upload_bytes_per_second"], 2_000_000);

    open[0].wait_linked("bob")?;
    ann.must_with(&["whisper", "bob", "--file", "-", "--name", "note"], "piped")?;
    let to = fixture.folder.path().join("in");
    wait_until("the offer", DEADLINE, || bob.must(&["get", "note", "--to", &to.to_string_lossy()]).ok())?;
    assert_eq!(std::fs::read_to_string(to.join("note"))?, "piped");

    bob.must(&["mirror", POOL, "--disk", "1MB"])?;
    ann.must(&["pool", "remove", POOL, "bob", "--yes"])?;
    open[1].process.wait(DEADLINE * TIMEOUT_FACTOR)?;
    assert!(bob.must(&["mirror", POOL, "--off"])?["disk_bytes"].is_null());
    Ok(())
}
