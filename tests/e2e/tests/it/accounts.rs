//! End-to-end tests of accounts: device linking, recovery, guests, name changes and key changes.

use std::time::Duration;

use anyhow::{Context, Result};
use rockpool_e2e::{Device, Node, OpenPool, Process, sql, wait_until};
use serde_json::Value;

const PASSWORD: &str = "correct horse battery";
const POOL: &str = "reef";
const DEADLINE: Duration = Duration::from_secs(20);

/// Test fixture: one node, and Ann with a pool.
struct Fixture {
    node: Node,
    ann: Device,
    recovery_key: String,
    folder: tempfile::TempDir,
}

impl Fixture {
    fn new() -> Result<Fixture> {
        let folder = tempfile::tempdir()?;
        let mut node = Node::new(&folder.path().join("node"))?;
        node.start(None)?;
        node.wait_ready()?;
        let ann = Device::new(folder.path(), "laptop", &node.address()?)?;
        let recovery_key = json_string(&ann.sign_up("ann", "Ann", PASSWORD)?["recovery_key"])?;
        ann.must(&["pool", "create", POOL])?;
        Ok(Fixture { node, ann, recovery_key, folder })
    }

    fn device(&self, name: &str) -> Result<Device> {
        Device::new(self.folder.path(), name, &self.node.address()?)
    }

    /// Returns a device that is not configured for any cluster.
    fn unconfigured_device(&self, name: &str) -> Device {
        Device { home: self.folder.path().join(name), name: name.into(), ..self.ann.clone() }
    }

    fn create_invite(&self) -> Result<String> {
        json_string(&self.ann.must(&["pool", "invite", POOL])?["invite"])
    }

    fn add_bob_to_pool(&self) -> Result<Device> {
        let bob = self.device("desktop")?;
        bob.sign_up("bob", "Bob", PASSWORD)?;
        bob.must_with(&["join", "-"], &self.create_invite()?)?;
        Ok(bob)
    }

    fn admit_guests(&self) -> Result<Value> {
        self.ann.must(&["pool", "settings", POOL, "--guests", "yes"])
    }
}

fn json_string(value: &Value) -> Result<String> {
    Ok(value.as_str().with_context(|| format!("{value} is no text"))?.to_owned())
}

fn assert_refused(device: &Device, words: &[&str], input: &str, why: &str) -> Result<()> {
    let outcome = device.run_with(words, input)?;
    assert!(outcome.code != Some(0) && outcome.stdout.contains(why), "{words:?}, {why}: {outcome:?}");
    Ok(())
}

fn run_sql(node: &Node, statements: &str) -> Result<()> {
    tokio::runtime::Runtime::new()?.block_on(async { Ok(sql::connect(node).await?.batch_execute(statements).await?) })
}

/// Sends a message, and returns the author name that the listener displays for it.
fn send_and_get_author_name(device: &Device, words: &str, listener: &mut OpenPool) -> Result<String> {
    device.must(&["say", words])?;
    json_string(&listener.wait_message(words)?["author"])
}

/// Reruns a test in a network namespace with only loopback. Returns false if already inside one, or if none can be
/// created.
fn rerun_without_network(test: &str) -> Result<bool> {
    let inside = || {
        let mut command = rockpool_e2e::namespace::Namespace::unshare_command();
        command.args(["sh", "-c", "ip link set lo up && exec \"$@\"", "sh"]).env("ROCKPOOL_TEST_OFFLINE", "1");
        command
    };
    if std::env::var_os("ROCKPOOL_TEST_OFFLINE").is_some() {
        return Ok(false);
    }
    if !inside().arg("true").output().is_ok_and(|it| it.status.success()) {
        eprintln!("skipped: the network cannot be taken away, so this runs with it");
        return Ok(false);
    }
    let output = inside().arg(std::env::current_exe()?).args(["--exact", test]).output()?;
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(said.contains("ok. 1 passed"), "{said}");
    Ok(true)
}

#[test]
fn signing_up_logging_in_linking_and_recovery_need_no_internet() -> Result<()> {
    if rerun_without_network("accounts::signing_up_logging_in_linking_and_recovery_need_no_internet")? {
        return Ok(());
    }
    let fixture = Fixture::new()?;
    // An invite is a ledger commit, which only a device with the account key can write.
    let (phone, invite) = (fixture.device("phone")?, ["pool", "invite", POOL]);
    phone.log_in("ann", PASSWORD)?;
    assert_refused(&phone, &invite, "", "device link")?;
    phone.link(&fixture.ann)?;
    phone.must(&invite)?;

    let (new, recover) = (fixture.device("new")?, ["recover", "--device", "new"]);
    let with = |key: &str| format!("{key}\nanother long password\n");
    assert_refused(&new, &recover, &with(&fixture.recovery_key[1..]), "typo")?;
    assert_eq!(new.must_with(&recover, &with(&fixture.recovery_key))?["login_name"], "ann");
    new.must(&invite)?;
    assert_refused(&phone, &["whoami"], "", "password was changed")?;
    assert_refused(&phone, &["login", "ann"], PASSWORD, "wrong")?;
    phone.log_in("ann", "another long password")?;

    let next = json_string(&phone.must_with(&["account", "recovery-key"], "another long password")?["recovery_key"])?;
    assert_refused(&new, &recover, &with(&fixture.recovery_key), "not known")?;
    new.must_with(&recover, &with(&next))?;
    let export = new.must(&["account", "export"])?;
    assert!(export["devices"][2]["device"] == "new" && export["pools"][0]["name"] == POOL, "{export}");
    Ok(())
}

#[test]
fn device_link_code_works_once_and_wrong_code_fails() -> Result<()> {
    let fixture = Fixture::new()?;
    let (ann, phone) = (&fixture.ann, fixture.device("phone")?);
    let guessed = phone.link_by(|code| {
        // Tries a device link code with the right mailbox and a wrong secret. Of the possible final check characters,
        // all but one are rejected as typos, without using up an attempt.
        let wrong = format!("{}{}", &code[..12], if &code[12..13] == "0" { '1' } else { '0' });
        let mut tries = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"
            .chars()
            .map(|last| ann.run(&["device", "confirm", "--yes", &format!("{wrong}{last}")]));
        let tried =
            tries.find(|outcome| !outcome.as_ref().is_ok_and(|it| it.stdout.contains("typo"))).context("a try")??;
        assert!(tried.stdout.contains("don't have the same code"), "{tried:?}");
        assert_refused(ann, &["device", "confirm", "--yes", code], "", "not known")
    });
    assert!(guessed.is_err_and(|error| error.to_string().contains("called off")));
    assert!(!phone.home.join("account.key").exists() && ann.must(&["device", "ls"])?[1].is_null());

    assert_eq!(phone.link(ann)?["login_name"], "ann");
    let (mut at_ann, _at_phone) = (ann.open(POOL)?, phone.open(POOL)?);
    assert_eq!(send_and_get_author_name(&phone, "from the phone", &mut at_ann)?, "Ann");
    Ok(())
}

#[test]
fn guest_joins_with_name_and_invite_and_keeps_device_on_sign_up() -> Result<()> {
    let fixture = Fixture::new()?;
    let (gus, invite) = (fixture.unconfigured_device("gus"), fixture.create_invite()?);
    assert_refused(&gus, &["join", &invite, "--as", "Gus"], "", "admits no guests")?;
    fixture.admit_guests()?;
    assert_refused(&gus, &["join", &invite, "--as", ""], "", "is empty")?;
    assert_refused(&gus, &["join", &invite, "--as", &"g".repeat(51)], "", "at most 50")?;
    gus.must(&["join", &invite, "--as", "Gus"])?;
    let (mut at_ann, _at_gus) = (fixture.ann.open(POOL)?, gus.open(POOL)?);
    assert!(send_and_get_author_name(&gus, "just looking", &mut at_ann)?.starts_with("Gus"));
    assert_refused(&gus, &["pool", "create", "own"], "", "guest")?;
    assert_refused(&gus, &["pool", "invite", POOL], "", "guest")?;
    fixture.ann.must(&["pool", "create", "private"])?;
    let private = json_string(&fixture.ann.must(&["pool", "invite", "private"])?["invite"])?;
    assert_refused(&gus, &["join", &private], "", "admits no guests")?;

    assert_refused(&gus, &["signup", "ann"], PASSWORD, "is taken")?;
    let (before, after) = (gus.must(&["whoami"])?, gus.must_with(&["signup", "gus"], PASSWORD)?);
    assert!(before["device_id"] == after["device_id"] && after["recovery_key"].is_string(), "{after}");
    assert_eq!(gus.must(&["profile"])?["expires_at_us"], 0);
    gus.must(&["pool", "invite", POOL])?;
    gus.must(&["join", &private])?;
    send_and_get_author_name(&gus, "here to stay", &mut at_ann).map(drop)
}

#[test]
fn guest_can_chat_and_is_removed_on_expiry() -> Result<()> {
    let mut fixture = Fixture::new()?;
    fixture.admit_guests()?;
    let (gus, invite) = (fixture.unconfigured_device("gus"), fixture.create_invite()?);
    fixture.node.kill9()?;
    let mut command = fixture.node.start_command()?;
    command.args(["--guest-stay", "90min"]);
    fixture.node.process = Some(Process::start("node", command, &fixture.node.log, false)?);
    fixture.node.wait_ready()?;
    gus.must(&["join", &invite, "--as", "Gus", "--device", "gus"])?;
    let (mut at_ann, mut at_gus) = (fixture.ann.open(POOL)?, gus.open(POOL)?);
    send_and_get_author_name(&gus, "just looking", &mut at_ann)?;

    // Moves the guest's expiry into the past instead of waiting for it.
    let earlier = |table| format!("UPDATE meta.{table} SET expires_at = expires_at - interval '90 minutes';");
    run_sql(&fixture.node, &(earlier("accounts") + &earlier("guests")))?;
    at_gus.wait_for("the end", DEADLINE, |event| event["event"] == "closed")?;
    at_ann.wait_for("the guest's leaving", DEADLINE, |event| event["event"] == "left" && event["device"] == "gus")?;
    assert_refused(&gus, &["open", POOL], "", "that is over")?;
    assert_eq!(fixture.ann.must(&["pool", "ls"])?[0]["members"], 1);
    let is_alone = || fixture.ann.must(&["contact", "ls"]).ok().filter(|others| others[0].is_null());
    wait_until("the owner's device to sign for it", DEADLINE, is_alone).map(drop)
}

#[test]
fn display_name_change_propagates_and_pools_are_listed_offline() -> Result<()> {
    let mut fixture = Fixture::new()?;
    let bob = fixture.add_bob_to_pool()?;
    let (_at_ann, mut at_bob) = (fixture.ann.open(POOL)?, bob.open(POOL)?);
    assert_eq!(send_and_get_author_name(&fixture.ann, "before", &mut at_bob)?, "Ann");
    fixture.ann.must(&["profile", "--name", "Ann Lee"])?;
    let has_it = || bob.must(&["status"]).ok().filter(|status| status["present"].to_string().contains("Ann Lee"));
    wait_until("the new name", Duration::from_secs(2), has_it)?;
    fixture.node.kill9()?;
    assert_eq!(bob.must(&["pool", "ls"])?[0]["name"], POOL);
    Ok(())
}

#[test]
fn changed_contact_key_triggers_warning_until_verified_again() -> Result<()> {
    let fixture = Fixture::new()?;
    let (ann, bob) = (&fixture.ann, fixture.add_bob_to_pool()?);
    let (hers, his) = (ann.must(&["contact", "verify", "bob"])?, bob.must(&["contact", "verify", "ann"])?);
    assert!(hers["words"] == his["own_words"] && hers["qr"] == his["qr"] && hers["state"] == "unverified", "{hers}");
    let by_old_code = ["contact", "verify", "bob", "--matches", &json_string(&his["qr"])?];
    ann.must(&by_old_code)?;
    assert_eq!(ann.must(&["contact", "ls"])?[0]["state"], "verified");

    let new = fixture.device("new")?;
    new.log_in("bob", PASSWORD)?;
    assert_eq!(new.must_with(&["account", "new-key", "--yes"], PASSWORD)?["revoked_devices"], 1);
    assert_refused(&bob, &["whoami"], "", "revoked")?;
    let is_warning = |event: &Value| event["text"].as_str().is_some_and(|text| text.starts_with("KEY CHANGED: bob"));
    let mut at_ann = ann.open(POOL)?;
    ann.must(&["pool", "remove", POOL, "bob", "--yes"])?;
    new.must(&["join", &fixture.create_invite()?])?;
    at_ann.wait_for("a warning at once", DEADLINE, is_warning)?;
    at_ann.process.terminate(DEADLINE)?;
    ann.open(POOL)?.wait_for("a warning at the next opening", DEADLINE, is_warning)?;

    assert_refused(ann, &by_old_code, "", "DIFFER")?;
    assert_eq!(ann.must(&["contact", "ls"])?[0]["state"], "changed");
    let words = json_string(&new.must(&["contact", "verify", "ann"])?["own_words"])?;
    ann.must(&["contact", "verify", "bob", "--matches", &words])?;
    assert_eq!(ann.must(&["contact", "ls"])?[0]["state"], "verified");
    Ok(())
}
