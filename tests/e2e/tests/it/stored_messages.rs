//! End-to-end tests of saved messages, notices and announcements, and that the cluster stores them only as ciphertext.

use anyhow::{Context, Result};
use rockpool_e2e::tap::Tap;
use rockpool_e2e::{Device, Node, OpenPool, files, sql, wait_until};
use serde_json::Value;
use std::fs;
use std::time::Duration;
use tempfile::TempDir;

const PASSWORD: &str = "correct horse battery";
const POOL: &str = "reef";
const DEADLINE: Duration = Duration::from_secs(15);

/// Test fixture: one node, and Ann with a pool.
struct Fixture {
    node: Node,
    ann: Device,
    folder: TempDir,
}

impl Fixture {
    fn new() -> Result<Fixture> {
        Ok(Fixture::with_node_starter(|node| node.start(None).and_then(|()| node.wait_ready()))?.0)
    }

    fn with_node_starter<T>(start: impl FnOnce(&mut Node) -> Result<T>) -> Result<(Fixture, T)> {
        let folder = tempfile::tempdir()?;
        let mut node = Node::new(&folder.path().join("node"))?;
        let started = start(&mut node)?;
        let ann = Device::new(folder.path(), "ann", &node.address()?)?;
        ann.sign_up("ann", "ann", PASSWORD)?;
        ann.must(&["pool", "create", POOL])?;
        Ok((Fixture { node, ann, folder }, started))
    }

    fn device(&self, name: &str) -> Result<Device> {
        Device::new(self.folder.path(), name, &self.node.address()?)
    }

    fn add_online_member(&self, name: &str) -> Result<(Device, OpenPool)> {
        let device = self.device(name)?;
        device.sign_up(name, name, PASSWORD)?;
        device.must_with(&["pool", "join", "-"], &field(&self.ann.must(&["pool", "invite", POOL])?, "invite")?)?;
        let open = open_and_join_group(&device)?;
        Ok((device, open))
    }

    /// Adds a member who has opened the pool once and is now offline.
    fn add_offline_member(&self, name: &str) -> Result<Device> {
        let (device, _open) = self.add_online_member(name)?;
        device.must(&["close"])?;
        self.wait_for_row_count(
            &format!("meta.presence JOIN meta.devices USING (device_id) WHERE name = '{name}' AND pool_id IS NOT NULL"),
            0,
        )?;
        Ok(device)
    }

    /// Runs a SQL statement as root, and returns the number of rows returned or changed.
    fn execute_sql(&self, statement: &str) -> Result<u64> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async { Ok(sql::connect(&self.node).await?.execute(statement, &[]).await?) })
    }

    fn wait_for_row_count(&self, from: &str, count: u64) -> Result<()> {
        let differs = |found: &Result<u64>| found.as_ref().is_ok_and(|found| *found != count);
        let found = || Some(self.execute_sql(&format!("SELECT 1 FROM {from}"))).filter(|found| !differs(found));
        wait_until(&format!("{count} rows in {from}"), DEADLINE, found)?.map(drop)
    }
}

/// Opens the pool and sends a message, which ensures that the device has the group key.
fn open_and_join_group(device: &Device) -> Result<OpenPool> {
    let open = device.open(POOL)?;
    wait_until("the cluster", DEADLINE, || {
        (device.must(&["status"]).ok()?["cluster_connected"] == true).then_some(())
    })?;
    device.must(&["say", "hello"])?;
    Ok(open)
}

fn field(value: &Value, name: &str) -> Result<String> {
    Ok(value[name].as_str().with_context(|| format!("no {name} in {value}"))?.to_owned())
}

/// Runs a command and returns the id of what it created.
fn created_id(device: &Device, words: &[&str]) -> Result<String> {
    field(&device.must(words)?, "id")
}

fn wait_for_event(open: &mut OpenPool, kind: &str, id: &str) -> Result<Value> {
    Ok(open.wait_for(kind, DEADLINE, |event| event["event"] == kind && event["id"] == id)?.1)
}

fn event_texts(open: &mut OpenPool, kind: &str) -> Vec<Value> {
    open.seen().filter(|event| event["event"] == kind).map(|event| event["text"].clone()).collect()
}

fn texts(list: &Value) -> Vec<&str> {
    list.as_array().expect("a list").iter().filter_map(|it| it["text"].as_str()).collect()
}

#[test]
fn a_saved_message_is_read_on_a_new_device_while_all_others_are_offline() -> Result<()> {
    let fixture = Fixture::new()?;
    let (ann, _open) = (&fixture.ann, open_and_join_group(&fixture.ann)?);
    let (first, second) =
        (created_id(ann, &["say", "low tide is at five"])?, created_id(ann, &["say", "bring boots"])?);
    assert_eq!(ann.must(&["save", &first])?["quota"]["messages"], 1);
    ann.must(&["edit", &first, "low tide is at six"])?;
    let quota = &ann.must(&["save", &first])?["quota"];
    assert_eq!(quota["messages"], 1, "saved again, it is there once");
    assert_eq!(texts(&ann.must(&["history", "--saved"])?), ["hello", "low tide is at six", "bring boots"]);

    fixture.execute_sql(&format!("UPDATE meta.saved SET bytes = {}", quota["bytes_max"]))?;
    let full = ann.run(&["save", &second])?;
    assert!(full.code == Some(8) && full.stdout.contains("quota is used up"), "{full:?}");
    ann.must(&["close"])?;

    let (thief, phone) = (fixture.device("thief")?, fixture.device("phone")?);
    thief.log_in("ann", PASSWORD)?;
    assert_eq!(thief.run(&["saved"])?.code, Some(4), "the password, which the cluster sees, opens nothing");
    phone.link(ann)?;
    let saved = &phone.must(&["saved"])?["saved"];
    assert_eq!(texts(saved), ["low tide is at six"]);
    assert_eq!([&saved[0]["author"], &saved[0]["pool"]], ["ann", POOL]);
    let _open = phone.open(POOL)?;
    assert_eq!(texts(&phone.must(&["history", "--saved"])?), ["low tide is at six"]);
    assert_eq!(phone.must(&["saved", "--delete", &first])?["quota"]["messages"], 0);
    fixture.wait_for_row_count("meta.saved", 0)
}

#[test]
fn mention_notifies_online_and_offline_members_and_no_others() -> Result<()> {
    let fixture = Fixture::new()?;
    let cat = fixture.add_offline_member("cat")?;
    let (ann, mut at_ann) = (&fixture.ann, open_and_join_group(&fixture.ann)?);
    let (bob, mut at_bob) = fixture.add_online_member("bob")?;
    at_ann.wait_linked("bob")?;

    wait_for_event(&mut at_bob, "notice", &created_id(ann, &["say", "@bob look"])?)?;
    let bare = created_id(ann, &["say", "@cat call me"])?;
    let whole = ann.must(&["say", "--leave-copy", "@cat the door is open"])?;
    assert_eq!(whole["left_for"][0]["login_name"], "cat");
    wait_for_event(&mut at_bob, "message", &field(&whole, "id")?)?;
    bob.must(&["notices", "--mute"])?;
    wait_for_event(&mut at_bob, "message", &created_id(ann, &["say", "@bob again"])?)?;
    assert_eq!(texts(&bob.must(&["notices"])?["notices"]), ["@bob look"]);
    fixture.wait_for_row_count("meta.readers JOIN meta.accounts USING (account_id) WHERE login_name = 'cat'", 2)?;
    assert_eq!(fixture.execute_sql("SELECT 1 FROM meta.deposits")?, 2, "the cluster knows nothing of Bob's");
    ann.must(&["close"])?;
    bob.must(&["close"])?;

    let mut at_cat = cat.open(POOL)?;
    let notice = wait_for_event(&mut at_cat, "notice", &bare)?;
    assert!(notice["author"] == "ann" && notice["text"].is_null(), "{notice}");
    assert_eq!(wait_for_event(&mut at_cat, "notice", &field(&whole, "id")?)?["text"], "@cat the door is open");

    let _at_ann = ann.open(POOL)?;
    at_cat.wait_message("@bob again")?;
    wait_for_event(&mut at_cat, "message", &created_id(&cat, &["say", "back"])?)?;
    assert_eq!(event_texts(&mut at_cat, "notice").len(), 2, "receiving the messages creates no new notices");
    assert_eq!(texts(&cat.must(&["notices"])?["notices"]), ["@cat call me", "@cat the door is open"]);
    Ok(())
}

#[test]
fn offline_member_sees_each_announcement_once_and_plain_member_cannot_announce() -> Result<()> {
    let fixture = Fixture::new()?;
    let cat = fixture.add_offline_member("cat")?;
    let (ann, mut at_ann) = (&fixture.ann, open_and_join_group(&fixture.ann)?);
    let (bob, mut at_bob) = fixture.add_online_member("bob")?;

    let refused = bob.run(&["announce", "I am the king"])?;
    assert!(refused.code == Some(4) && refused.stdout.contains("--propose"), "{refused:?}");
    wait_for_event(&mut at_bob, "announcement", &created_id(ann, &["announce", "by role"])?)?;
    bob.must(&["announce", "--propose", "no majority"])?;
    let proposed = bob.must(&["announce", "--propose", "by vote"])?;
    assert_eq!(proposed["pinned"], false);
    at_ann.wait_message("by vote")?;
    ann.must(&["vote", &proposed["proposal"].to_string(), "yes"])?;
    wait_for_event(&mut at_ann, "announcement", &field(&proposed, "id")?)?;
    ann.must(&["pool", "remove", POOL, "bob", "--yes"])?;
    at_ann.wait_for("the removal", DEADLINE, |event| event["event"] == "member_out")?;
    let last = created_id(ann, &["announce", "under a new key"])?;
    ann.must(&["close"])?;
    // Devices must not accept a message as an announcement just because the cluster marks it as one.
    assert_eq!(fixture.execute_sql("UPDATE meta.deposits SET announced_epoch = 1 WHERE announced_epoch IS NULL")?, 1);

    let all = ["by role", "by vote", "under a new key"];
    let mut at_cat = cat.open(POOL)?;
    wait_for_event(&mut at_cat, "announcement", &last)?;
    assert_eq!(event_texts(&mut at_cat, "announcement"), all);
    fixture.wait_for_row_count(
        "meta.readers JOIN meta.accounts USING (account_id) WHERE login_name = 'cat' AND has_read",
        3,
    )?;
    cat.must(&["close"])?;

    let (mut at_cat, _at_ann) = (cat.open(POOL)?, open_and_join_group(ann)?);
    wait_for_event(&mut at_cat, "announcement", &created_id(ann, &["announce", "news"])?)?;
    assert_eq!(event_texts(&mut at_cat, "announcement"), ["news"]);
    assert_eq!(texts(&cat.must(&["announcements"])?)[..3], all);
    Ok(())
}

#[test]
fn retraction_deletes_cluster_copies_despite_crash_and_keeps_local_files() -> Result<()> {
    let mut fixture = Fixture::new()?;
    fixture.add_offline_member("cat")?;
    let (ann, mut at_ann) = (&fixture.ann.clone(), open_and_join_group(&fixture.ann)?);
    let (bob, mut at_bob) = fixture.add_online_member("bob")?;
    let said =
        [&["say", "--leave-copy", "@cat oops"][..], &["announce", "wrong"], &["announce", "rude"], &["say", "stays"]];
    let ids = said.iter().map(|words| created_id(ann, words)).collect::<Result<Vec<_>>>()?;
    for id in &ids {
        wait_for_event(&mut at_bob, "message", id)?;
        bob.must(&["save", id])?;
    }

    let [source, to, moved] = ["maps", "downloads", "moved"].map(|name| fixture.folder.path().join(name));
    fs::create_dir(&source)?;
    ["north", "south"].iter().try_for_each(|name| fs::write(source.join(name), name))?;
    let offer = created_id(ann, &["send", &source.to_string_lossy()])?;
    wait_for_event(&mut at_bob, "offer", &offer)?;
    bob.must(&["get", &offer, "--to", &to.to_string_lossy()])?;
    fs::rename(to.join("maps/south"), &moved)?;
    let (device, counter) = ids[3].split_once(':').context("a message's id")?;
    ann.must(&["retract", &format!("{device}:{}", counter.parse::<u64>()? + 1)])?;
    wait_until("the offer's end", DEADLINE, || (bob.must(&["status"]).ok()?["offers"] == 0).then_some(()))?;

    let proposal = bob.must(&["propose", "retract", &ids[2]])?;
    ann.must(&["vote", &proposal["number"].to_string(), "yes"])?;
    assert_eq!(texts(&bob.must(&["saved"])?["saved"]), ["@cat oops", "wrong", "stays"], "in the vote's transaction");
    assert_eq!(fixture.execute_sql("SELECT 1 FROM meta.deposits")?, 2);
    bob.must(&["close"])?;

    fixture.node.kill9()?;
    ids[..2].iter().try_for_each(|id| ann.must(&["retract", id]).map(drop))?;
    at_ann.process.kill9()?;
    fixture.node.start(None)?;
    fixture.node.wait_ready()?;
    assert_eq!(fixture.execute_sql("SELECT 1 FROM meta.saved")?, 3);
    let (_at_ann, _at_bob) = (ann.open(POOL)?, bob.open(POOL)?);
    fixture.wait_for_row_count("meta.deposits", 0)?;
    assert_eq!(fixture.execute_sql("SELECT 1 FROM meta.readers")?, 0);
    assert_eq!(texts(&bob.must(&["saved"])?["saved"]), ["stays"]);
    assert_eq!(bob.run(&["save", &ids[0]])?.code.map(|code| code != 0), Some(true));
    wait_until("nothing pinned", DEADLINE, || texts(&bob.must(&["announcements"]).ok()?).is_empty().then_some(()))?;

    let left = [source.join("north"), source.join("south"), to.join("maps/north"), moved].map(fs::read_to_string);
    assert_eq!(left.into_iter().collect::<Result<Vec<_>, _>>()?, ["north", "south", "north", "south"]);
    Ok(())
}

#[test]
fn retraction_after_a_rollback_deletes_the_copies_of_its_own_message_only() -> Result<()> {
    retract_after_rollback(false)
}

#[test]
fn vote_after_a_rollback_deletes_the_copies_of_its_own_message_only() -> Result<()> {
    retract_after_rollback(true)
}

fn retract_after_rollback(by_vote: bool) -> Result<()> {
    let fixture = Fixture::new()?;
    let ann = &fixture.ann;
    let at_ann = open_and_join_group(ann)?;
    let (bob, mut at_bob) = fixture.add_online_member("bob")?;
    let close = |device: &Device, mut open: OpenPool| device.must(&["close"]).and_then(|_| open.process.wait(DEADLINE));
    let wait_shown = |device: &Device, text: &str| {
        wait_until(text, DEADLINE, || {
            let history = device.must(&["history"]).ok()?;
            history.as_array()?.iter().find(|it| it["text"] == text).and_then(|it| field(it, "id").ok())
        })
    };
    let saved = |device: &Device| device.must(&["saved"]).map(|list| texts(&list["saved"]).join(", "));
    close(ann, at_ann)?;
    let [store, copy] = [ann.home.join("store.redb"), fixture.folder.path().join("copy")];
    fs::copy(&store, &copy)?;

    let at_ann = ann.open(POOL)?;
    let ids =
        ["first", "second"].map(|text| created_id(ann, &["say", text])).into_iter().collect::<Result<Vec<_>>>()?;
    wait_for_event(&mut at_bob, "message", &ids[1])?;
    bob.must(&["save", &ids[0]])?;
    close(ann, at_ann)?;
    close(&bob, at_bob)?;

    fs::copy(&copy, &store)?;
    let _at_ann = ann.open(POOL)?;
    assert_eq!([created_id(ann, &["say", "typo"])?, created_id(ann, &["say", "regret"])?], ids[..]);
    ann.must(&["save", &ids[1]])?;
    ann.must(&["retract", &ids[0]])?;
    fixture.wait_for_row_count("meta.retractions", 1)?;
    assert_eq!(saved(&bob)?, "first");

    let _at_bob = bob.open(POOL)?;
    wait_shown(ann, "second")?;
    let regret = wait_shown(&bob, "regret")?;
    ids.iter().try_for_each(|id| bob.must(&["save", id]).or_else(|_| bob.must(&["save", id])).map(drop))?;
    let refusals = [ann.run(&["save", &ids[1]])?, ann.run(&["save", &ids[1]])?];
    assert!(refusals[1].stdout.contains("saved another message"), "{refusals:?}");
    match by_vote {
        true => ann.must(&["vote", &bob.must(&["propose", "retract", &regret])?["number"].to_string(), "yes"])?,
        false => ann.must(&["retract", &regret])?,
    };
    fixture.wait_for_row_count("meta.saved", 2)?;
    assert_eq!([saved(ann)?, saved(&bob)?], ["", "first, second"]);
    Ok(())
}

#[test]
fn cluster_disk_and_traffic_contain_no_plaintext_content() -> Result<()> {
    search_cluster_for_plaintext(false)
}

#[test]
fn cluster_disk_and_traffic_contain_no_plaintext_content_with_a_mailbox() -> Result<()> {
    search_cluster_for_plaintext(true)
}

fn search_cluster_for_plaintext(has_mailbox: bool) -> Result<()> {
    const SECRET_CANARY: &str = "q7Zk2vXw9Lp4Tn8R";
    // Positive control: this text is in a device's name, which the cluster is meant to know.
    const POSITIVE_CONTROL_TEXT: &str = "c3Hb6mYd1Gs5Jf0W";
    let marked = |what: &str| format!("{what} {SECRET_CANARY}");
    let (mut fixture, tap) = Fixture::with_node_starter(Tap::start)?;
    fixture.ann.must(&["pool", "settings", POOL, "--mailbox", if has_mailbox { "on" } else { "off" }])?;
    let cat = fixture.add_offline_member("cat")?;
    let (ann, _at_ann) = (&fixture.ann, open_and_join_group(&fixture.ann)?);
    let (bob, mut at_bob) = fixture.add_online_member("bob")?;
    fixture.device(POSITIVE_CONTROL_TEXT)?.log_in("cat", PASSWORD)?;

    let text = created_id(ann, &["say", &marked("@bob @cat")])?;
    ann.must(&["edit", &text, &marked("edited")])?;
    for id in [text, created_id(ann, &["whisper", "bob", &marked("whispered")])?] {
        wait_for_event(&mut at_bob, "message", &id)?;
        bob.must(&["save", &id])?;
    }
    let notice = created_id(ann, &["say", "--leave-copy", &marked("@cat")])?;
    let announcement = created_id(ann, &["announce", &marked("announced")])?;
    let [file, to] = [SECRET_CANARY, "downloads"].map(|name| fixture.folder.path().join(name));
    fs::write(&file, SECRET_CANARY)?;
    let offer = created_id(ann, &["send", &file.to_string_lossy()])?;
    wait_for_event(&mut at_bob, "offer", &offer)?;
    bob.must(&["get", &offer, "--to", &to.to_string_lossy()])?;
    ann.must(&["close"])?;
    bob.must(&["close"])?;

    let held = tokio::runtime::Runtime::new()?.block_on(async {
        anyhow::Ok(sql::connect(&fixture.node).await?.query("SELECT record FROM meta.mailbox_entries", &[]).await?)
    })?;
    // Ann's greeting and the six entries above, and Bob's greeting.
    assert_eq!(held.len(), if has_mailbox { 8 } else { 0 });

    // With the other devices offline, Cat's notice and announcement can come only from the cluster.
    let mut at_cat = cat.open(POOL)?;
    assert_eq!(wait_for_event(&mut at_cat, "notice", &notice)?["text"], marked("@cat"));
    assert_eq!(wait_for_event(&mut at_cat, "announcement", &announcement)?["text"], marked("announced"));
    assert_eq!(texts(&bob.must(&["saved"])?["saved"])[1], marked("whispered"));
    if has_mailbox {
        wait_for_event(&mut at_cat, "offer", &offer)?;
    }
    let sealed = tokio::runtime::Runtime::new()?.block_on(async {
        let all = "SELECT sealed FROM meta.saved UNION ALL SELECT entry FROM meta.deposits";
        anyhow::Ok(sql::connect(&fixture.node).await?.query(all, &[]).await?)
    })?;
    assert_eq!(sealed.len(), 5);

    fixture.node.kill9()?;
    let mut disk = fs::read(&fixture.node.log)?;
    for path in files::fingerprints(&fixture.node.data)?.keys() {
        disk.extend(fs::read(fixture.node.data.join(path))?);
    }
    let in_hex: String = SECRET_CANARY.bytes().map(|byte| format!("{byte:02x}")).collect();
    for (place, bytes) in [("disk", disk), ("traffic", tap.into_traffic())] {
        let has = |wanted: &[u8]| memchr::memmem::find(&bytes, wanted).is_some();
        assert!(has(POSITIVE_CONTROL_TEXT.as_bytes()), "the positive control was not found in the {place}");
        // Searches for either of two fragments of each encrypted row, because frame and block boundaries may split a
        // row anywhere.
        let is_seen = |row: &[u8]| row.rchunks_exact(16).take(2).any(has);
        assert!(sealed.iter().all(|row| is_seen(row.get(0))), "stored ciphertext was not found in the {place}");
        let is_held_seen = |record: &[u8]| record.chunks_exact(16).any(has);
        assert!(held.iter().all(|row| is_held_seen(row.get(0))), "the mailbox's entries were not found in the {place}");
        for marker in [&SECRET_CANARY[..8], &SECRET_CANARY[8..], &in_hex] {
            assert!(!has(marker.as_bytes()), "{marker} is in the cluster's {place}");
        }
    }
    Ok(())
}
