//! End-to-end tests of signed membership. The malicious cluster is a real node whose tables are edited by its operator.

use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::time::Duration;

use anyhow::{Context, Result};
use rockpool_e2e::{Cluster, Device, OpenPool, sql};
use serde_json::Value;

const PASSWORD: &str = "correct horse battery";
const POOL: &str = "reef";
const SECRET: &str = "the combination is 12-34-56";
const DEADLINE: Duration = Duration::from_secs(30);

/// Test fixture: Ann's pool, with Bob and Cid as members.
struct Fixture {
    cluster: Cluster,
    folder: tempfile::TempDir,
}

impl Fixture {
    fn new() -> Result<(Fixture, [Device; 3])> {
        let folder = tempfile::tempdir()?;
        let fixture = Fixture { cluster: Cluster::start(folder.path(), 1)?, folder };
        let people = [fixture.sign_up_person("ann")?, fixture.sign_up_person("bob")?, fixture.sign_up_person("cid")?];
        people[0].must(&["pool", "create", POOL])?;
        for person in &people[1..] {
            person.must_with(&["pool", "join", "-"], &invite(&people[0])?)?;
        }
        Ok((fixture, people))
    }

    fn device(&self, name: &str) -> Result<Device> {
        Device::new(self.folder.path(), name, &self.cluster.address()?)
    }

    fn sign_up_person(&self, name: &str) -> Result<Device> {
        let device = self.device(name)?;
        device.sign_up(name, name, PASSWORD)?;
        Ok(device)
    }

    /// Runs SQL as the operator, and makes the pool's coordinator reload its members.
    fn run_operator_sql(&self, statements: &str) -> Result<()> {
        let statements = format!("{statements}; UPDATE meta.pools SET change_number = change_number + 1");
        tokio::runtime::Runtime::new()?
            .block_on(async { Ok(sql::connect(&self.cluster.nodes[0]).await?.batch_execute(&statements).await?) })
    }

    fn insert_member_by_sql(&self, name: &str) -> Result<()> {
        self.run_operator_sql(&format!(
            "DELETE FROM meta.former_members; INSERT INTO meta.members (pool_id, account_id, role, joined_at) \
             SELECT pool_id, account_id, 'owner', now() FROM meta.pools, meta.accounts WHERE login_name = '{name}'"
        ))
    }

    /// Has Ann remove Bob, then undoes the removal in the cluster's tables.
    fn remove_bob_and_undo_in_cluster(&self, ann: &Device) -> Result<()> {
        ann.must(&["pool", "remove", POOL, "bob", "--yes"])?;
        self.run_operator_sql("DELETE FROM meta.commits WHERE epoch = (SELECT max(epoch) FROM meta.commits)")?;
        self.insert_member_by_sql("bob")
    }
}

fn invite(by: &Device) -> Result<String> {
    Ok(by.must(&["pool", "invite", POOL])?["invite"].as_str().context("an invite")?.to_owned())
}

fn wait_warning(open: &mut OpenPool, words: &str) -> Result<()> {
    let says = |event: &Value| event["text"].as_str().is_some_and(|text| text.contains(words));
    open.wait_for(words, DEADLINE, |event| event["event"] == "warning" && says(event)).map(drop)
}

fn history_contains_secret(device: &Device) -> Result<bool> {
    Ok(device.must(&["history"])?.to_string().contains(SECRET))
}

/// Opens the pool on all devices, so that each joins the MLS group, then stops them.
fn join_group_on_all(people: [&Device; 3]) -> Result<()> {
    // A device that is alone must join before it can write. Among others it may get the key over a link first.
    for person in people {
        let mut open = person.open(POOL)?;
        person.must(&["say", "alone"])?;
        open.process.terminate(DEADLINE)?;
    }
    let mut open = people.iter().map(|person| person.open(POOL)).collect::<Result<Vec<_>>>()?;
    for person in people {
        person.must(&["say", &person.name])?;
        open.iter_mut().try_for_each(|open| open.wait_message(&person.name).map(drop))?;
    }
    open.iter_mut().try_for_each(|open| open.process.terminate(DEADLINE).map(drop))
}

#[test]
fn member_or_device_added_by_cluster_is_detected_and_reads_nothing() -> Result<()> {
    let (fixture, [ann, bob, _]) = Fixture::new()?;
    let (mut at_ann, mut at_bob) = (ann.open(POOL)?, bob.open(POOL)?);
    ann.must(&["say", SECRET])?;
    at_bob.wait_message(SECRET)?;

    let spy = fixture.sign_up_person("spy")?;
    fixture.insert_member_by_sql("spy")?;
    // The cluster sees passwords, so it can log in a device as Cid and give it an account key of its own choice.
    let double = fixture.device("double")?;
    double.log_in("cid", PASSWORD)?;
    assert_eq!(double.run(&["open", POOL, "--detach"])?.code, Some(4));
    let mut key = std::fs::read(fixture.folder.path().join("cid/account.key"))?;
    key[16..].fill(7);
    std::fs::File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(double.home.join("account.key"))?
        .write_all(&key)?;

    let mut intruders = [spy.open(POOL)?, double.open(POOL)?];
    wait_warning(&mut at_ann, "says that spy belongs")?;
    wait_warning(&mut at_ann, "says that a device of cid belongs")?;
    assert!(!history_contains_secret(&spy)? && !history_contains_secret(&double)?);
    assert!(intruders.iter_mut().flat_map(OpenPool::seen).all(|event| event["event"] != "linked"));
    let members = ann.must(&["pool", "members", POOL])?;
    assert_eq!((&members[3]["login_name"], &members[3]["role"]), (&"spy".into(), &"unsigned".into()));
    Ok(())
}

#[test]
fn removal_hidden_by_cluster_is_detected_and_enforced() -> Result<()> {
    let (fixture, [ann, bob, cid]) = Fixture::new()?;
    join_group_on_all([&ann, &bob, &cid])?;
    fixture.remove_bob_and_undo_in_cluster(&ann)?;

    let (_at_bob, mut at_ann) = (bob.open(POOL)?, ann.open(POOL)?);
    wait_warning(&mut at_ann, "holds back")?;
    ann.must(&["say", SECRET])?;
    // According to the cluster, Bob is still a member when Cid connects.
    let mut at_cid = cid.open(POOL)?;
    at_cid.wait_for("the removal", DEADLINE, |event| event["event"] == "member_out" && event["login_name"] == "bob")?;
    wait_warning(&mut at_cid, "holds back")?;
    at_cid.wait_message(SECRET)?;
    cid.must(&["say", &format!("so {SECRET}")])?;
    at_ann.wait_message(&format!("so {SECRET}"))?;
    assert!(!history_contains_secret(&bob)?);
    Ok(())
}

#[test]
fn undelivered_warning_is_shown_to_the_next_client() -> Result<()> {
    let (fixture, [ann, bob, cid]) = Fixture::new()?;
    join_group_on_all([&ann, &bob, &cid])?;
    fixture.remove_bob_and_undo_in_cluster(&ann)?;

    ann.must(&["open", POOL, "--detach"])?;
    // Asking `status` would show the warning, so the test watches the home, where it is stored until then.
    let is_stored =
        || std::fs::read_to_string(ann.home.join("warnings.json")).ok().filter(|it| it.contains("holds back"));
    rockpool_e2e::process::wait_until("the stored warning", DEADLINE, is_stored)?;
    let heard = wait_warning(&mut ann.open(POOL)?, "holds back");
    ann.must(&["close"])?;
    heard
}

#[test]
fn ledger_fork_is_detected_and_blocks_sending() -> Result<()> {
    let (fixture, [ann, bob, cid]) = Fixture::new()?;
    join_group_on_all([&ann, &bob, &cid])?;
    fixture.remove_bob_and_undo_in_cluster(&ann)?;
    // Cid's invite is committed at the same ledger epoch as the hidden removal, which creates a fork.
    invite(&cid)?;

    let (mut at_ann, mut at_cid) = (ann.open(POOL)?, cid.open(POOL)?);
    wait_warning(&mut at_ann, "two different changes")?;
    wait_warning(&mut at_cid, "two different changes")?;
    assert_eq!(cid.run(&["say", SECRET])?.code, Some(4));
    at_ann.process.terminate(DEADLINE)?;
    at_cid.process.terminate(DEADLINE)?;
    let _again = cid.open(POOL)?;
    assert_eq!(cid.run(&["say", SECRET])?.code, Some(4), "the proof outlives a restart");
    Ok(())
}

#[test]
fn members_can_vote_to_retract_message_and_ban_owner() -> Result<()> {
    let (_scene, [ann, bob, cid]) = Fixture::new()?;
    let (mut at_ann, mut at_bob, mut at_cid) = (ann.open(POOL)?, bob.open(POOL)?, cid.open(POOL)?);
    ann.must(&["say", SECRET])?;
    let message = at_bob.wait_message(SECRET)?;
    let proposal = bob.must(&["propose", "retract", message["id"].as_str().context("an id")?])?["number"].to_string();
    assert_eq!(bob.run(&["vote", &proposal, "yes"])?.code, Some(4), "the proposer has already voted");
    assert!(history_contains_secret(&ann)?);
    at_cid.wait_message(SECRET)?;
    at_cid.wait_for("the proposal", DEADLINE, |event| event["event"] == "proposal")?;
    assert_eq!(cid.must(&["vote", &proposal, "yes"])?["outcome"], "passed");
    at_ann.wait_for("the retraction", DEADLINE, |event| event["event"] == "retracted")?;
    assert!(!history_contains_secret(&ann)?);

    let ban = cid.must(&["propose", "ban", "ann"])?["number"].to_string();
    assert_eq!(ann.must(&["vote", &ban, "no"])?["outcome"], "open");
    assert_eq!(bob.must(&["vote", &ban, "yes"])?["outcome"], "passed");
    at_ann.wait_for("the end", DEADLINE, |event| event["event"] == "closed")?;
    assert_eq!(bob.must(&["pool", "show", POOL])?["role"], "owner");
    assert_eq!(ann.run_with(&["pool", "join", "-"], &invite(&bob)?)?.code, Some(4));
    bob.must(&["say", "under a new key"])?;
    at_cid.wait_message("under a new key")?;
    assert_eq!(cid.must(&["proposals"])?.as_array().map(Vec::len), Some(2));
    Ok(())
}

#[test]
fn suspension_rotates_the_group_key_once() -> Result<()> {
    let (fixture, [ann, bob, cid]) = Fixture::new()?;
    let dan = fixture.sign_up_person("dan")?;
    dan.must_with(&["pool", "join", "-"], &invite(&ann)?)?;
    join_group_on_all([&ann, &bob, &cid])?;
    let epoch = |whom| ann.must(&["propose", "ban", whom])?["number"].as_u64().context("a number");
    let mut open = ann.open(POOL)?;
    let before = epoch("cid")?;
    open.process.terminate(std::time::Duration::from_secs(30))?;
    for reporter in [&ann, &cid, &dan] {
        reporter.must(&["report", "bob", "flood", "--pool", POOL])?;
    }
    let _open = ann.open(POOL)?;
    ann.must(&["say", "one"])?;
    assert_eq!(epoch("dan")?, before + 2);
    ann.must(&["say", "two"])?;
    assert_eq!(epoch("bob")?, before + 3);
    Ok(())
}
