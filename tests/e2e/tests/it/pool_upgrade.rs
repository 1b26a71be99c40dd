//! Tests `pool upgrade` on the node data and device homes that the first release wrote.
//!
//! Ann owns `reef` and `cove`, and has the devices `laptop` and `phone`. Bob is a member of `reef`, on `desktop`.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rockpool_e2e::{Device, Node, OpenPool, sql, wait_until};
use serde_json::{Value, json};

const POOL: &str = "reef";
const PASSWORD: &str = "throwaway test password";
const OLD_MESSAGE: &str = "hello from desktop";
const DEADLINE: Duration = Duration::from_secs(30);

struct Fixture {
    node: Node,
    folder: tempfile::TempDir,
}

impl Fixture {
    fn new() -> Result<(Fixture, [Device; 3])> {
        let folder = tempfile::tempdir()?;
        let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../releases/8261900");
        for archive in ["node.tar.gz", "devices.tar.gz"] {
            let mut tar = Command::new("tar");
            tar.args(["--extract", "--gzip", "--no-same-owner", "--same-permissions", "--warning=no-timestamp"]);
            let status =
                tar.arg("--file").arg(fixtures.join(archive)).arg("--directory").arg(folder.path()).status()?;
            ensure!(status.success(), "tar could not read {archive}");
        }
        let mut node = Node::new(&folder.path().join("node"))?;
        node.start(None)?;
        node.wait_ready()?;
        let fixture = Fixture { node, folder };
        let devices = [fixture.device("laptop")?, fixture.device("phone")?, fixture.device("desktop")?];
        Ok((fixture, devices))
    }

    fn device(&self, name: &str) -> Result<Device> {
        Device::new(self.folder.path(), name, &self.node.address()?)
    }

    /// Changes the cluster's tables, as its operator can.
    fn run_operator_sql(&self, statements: &str) -> Result<()> {
        let statements = format!("{statements}; UPDATE meta.pools SET change_number = change_number + 1");
        sql::run_transaction(&self.node, &statements)
    }
}

fn upgrade(device: &Device) -> Result<Value> {
    device.must(&["pool", "upgrade", POOL, "--yes"])
}

fn invite(by: &Device) -> Result<String> {
    Ok(by.must(&["pool", "invite", POOL])?["invite"].as_str().context("an invite")?.to_owned())
}

fn history(device: &Device) -> Result<Vec<Value>> {
    let messages = device.must(&["history"])?;
    let fields = |it: &Value| json!([it["id"], it["author"], it["at_ms"], it["text"]]);
    Ok(messages.as_array().context("a list")?.iter().map(fields).collect())
}

/// Returns the warnings so far, except that the fixture's offered files are gone.
/// The warnings so far, except those about the fixture's offers, whose files are not in its archive.
fn warnings(open: &mut OpenPool) -> Vec<String> {
    let all = open.seen().filter(|event| event["event"] == "warning").map(|event| event["text"].to_string());
    all.filter(|text| !text.contains("your offer")).collect()
}

fn wait_warning(open: &mut OpenPool, words: &str) -> Result<()> {
    let says = |event: &Value| event["text"].as_str().is_some_and(|text| text.contains(words));
    open.wait_for(words, DEADLINE, |event| event["event"] == "warning" && says(event)).map(drop)
}

fn close(device: &Device, mut open: OpenPool) -> Result<()> {
    device.must(&["close"])?;
    open.process.wait(DEADLINE).map(drop)
}

fn store_contains(device: &Device, text: &str) -> Result<bool> {
    let store = std::fs::read(device.home.join("store.redb"))?;
    Ok(store.windows(text.len()).any(|window| window == text.as_bytes()))
}

fn run_failing(device: &Device, words: &[&str]) -> Result<(Option<i32>, String)> {
    let outcome = device.run(words)?;
    Ok((outcome.code, outcome.json["error"]["message"].as_str().unwrap_or_default().to_owned()))
}

#[test]
fn an_upgraded_pool_keeps_its_history_and_works_like_a_new_one() -> Result<()> {
    let (fixture, [ann, phone, bob]) = Fixture::new()?;
    let (mut at_ann, mut at_bob) = (ann.open(POOL)?, bob.open(POOL)?);
    wait_warning(&mut at_ann, "rockpool pool upgrade")?;
    at_bob.wait_linked("laptop")?;
    let before = history(&bob)?;
    let stale_invite = invite(&ann)?;

    let (code, message) = run_failing(&bob, &["pool", "upgrade", POOL, "--yes"])?;
    assert!(code == Some(4) && message.contains("only an owner"), "{message}");
    let (code, message) = run_failing(&ann, &["pool", "upgrade", POOL])?;
    assert!(code == Some(2) && message.contains("desktop") && !message.contains("lost"), "{message}");
    let upgraded = upgrade(&ann)?;
    assert_eq!((&upgraded["upgraded"], upgraded["members"].as_array().map(Vec::len)), (&json!(true), Some(2)));
    assert_eq!(upgrade(&ann)?["upgraded"], false);

    // The pool is still open on both devices, and Bob's device applies the upgrade automatically.
    ann.must(&["say", "sealed from now on"])?;
    at_bob.wait_message("sealed from now on")?;
    assert_eq!(history(&bob)?[..before.len()], before);
    assert!(store_contains(&bob, OLD_MESSAGE)? && !store_contains(&bob, "sealed from now on")?);

    // The phone was offline, and lacks the account key that the laptop created.
    let mut at_phone = phone.open(POOL)?;
    at_phone.wait_message("sealed from now on")?;
    phone.must(&["say", "the phone follows"])?;
    at_bob.wait_message("the phone follows")?;
    assert_eq!(warnings(&mut at_phone), [""; 0]);

    let cid = fixture.device("cid")?;
    cid.sign_up("cid", "Cid", PASSWORD)?;
    assert_ne!(cid.run_with(&["pool", "join", "-"], &stale_invite)?.code, Some(0));
    cid.must(&["pool", "join", &invite(&phone)?])?;
    let mut at_cid = cid.open(POOL)?;
    wait_until("the whole history on a new member's device", DEADLINE, || {
        (history(&cid).ok()? == history(&ann).ok()?).then_some(())
    })?;

    ann.must(&["pool", "remove", POOL, "bob", "--yes"])?;
    at_bob.wait_for("closed", DEADLINE, |event| event["event"] == "closed")?;
    ann.must(&["say", "without bob"])?;
    at_cid.wait_message("without bob")?;
    assert_eq!(warnings(&mut at_cid), [""; 0]);

    let tablet = fixture.device("tablet")?;
    tablet.link(&ann)?;
    tablet.open(POOL)?.wait_message("without bob")?;
    Ok(())
}

#[test]
fn cluster_cannot_undo_pool_upgrade_or_downgrade_a_pool() -> Result<()> {
    let (fixture, [ann, _, bob]) = Fixture::new()?;
    upgrade(&ann)?;
    close(&bob, bob.open(POOL)?)?;
    fixture.run_operator_sql(
        "DELETE FROM meta.commits; INSERT INTO meta.members (pool_id, account_id, role, joined_at) \
         SELECT pool_id, account_id, 'member', now() FROM meta.pools, meta.accounts WHERE name = 'cove' AND login_name = 'bob'",
    )?;
    wait_warning(&mut bob.open(POOL)?, "holds back")?;
    let (code, message) = run_failing(&bob, &["open", "cove"])?;
    assert!(code == Some(4) && message.contains("--trust-cluster"), "{message}");
    Ok(())
}

#[test]
fn rejects_pool_upgrade_by_owner_added_by_the_cluster() -> Result<()> {
    let (fixture, [_, _, bob]) = Fixture::new()?;
    let eve = fixture.device("eve")?;
    eve.sign_up("eve", "Eve", PASSWORD)?;
    fixture.run_operator_sql(
        "INSERT INTO meta.members (pool_id, account_id, role, joined_at) \
         SELECT pool_id, account_id, 'owner', now() FROM meta.pools, meta.accounts WHERE name = 'reef' AND login_name = 'eve'",
    )?;
    upgrade(&eve)?;
    let (code, message) = run_failing(&bob, &["open", POOL])?;
    assert!(code == Some(4) && message.contains("eve has upgraded reef"), "{message}");
    Ok(())
}

#[test]
fn pool_upgrade_recovers_after_lost_reply() -> Result<()> {
    let (_scene, [ann, ..]) = Fixture::new()?;
    let pool = upgrade(&ann)?["pool_id"].as_str().context("an id")?.to_owned();
    std::fs::remove_file(ann.home.join(format!("{pool}.commits")))?;
    assert_eq!(upgrade(&ann)?["upgraded"], false);
    let mut open = ann.open(POOL)?;
    ann.must(&["say", "sealed from now on"])?;
    assert_eq!(warnings(&mut open), [""; 0]);
    assert!(!store_contains(&ann, "sealed from now on")?);
    Ok(())
}

#[test]
fn old_account_gets_one_account_key_on_first_device_that_needs_it() -> Result<()> {
    let (_scene, [ann, phone, _]) = Fixture::new()?;
    ann.must(&["pool", "create", "lagoon"])?;
    let (code, message) = run_failing(&phone, &["pool", "create", "bay"])?;
    assert!(code == Some(4) && message.contains("device link"), "{message}");
    phone.link(&ann)?;
    phone.must(&["pool", "create", "bay"])?;
    close(&phone, phone.open("lagoon")?)
}
