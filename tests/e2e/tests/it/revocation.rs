//! End-to-end tests of revoking a device: erasing its keys, and what a copy of them can still do.

use std::os::unix::fs::DirBuilderExt;
use std::time::Duration;

use anyhow::{Context, Result};
use rockpool_e2e::{Device, Node, sql};
use serde_json::Value;

const PASSWORD: &str = "correct horse battery";
const POOL: &str = "reef";
const DEADLINE: Duration = Duration::from_secs(20);
const KEY_FILES: [&str; 2] = ["device.key", "account.key"];

/// Test fixture: one node, and Ann with a pool, a laptop and a phone.
struct Fixture {
    node: Node,
    laptop: Device,
    phone: Device,
    recovery_key: String,
    folder: tempfile::TempDir,
}

impl Fixture {
    fn new() -> Result<Fixture> {
        let folder = tempfile::tempdir()?;
        let mut node = Node::new(&folder.path().join("node"))?;
        node.start(None)?;
        node.wait_ready()?;
        let laptop = Device::new(folder.path(), "laptop", &node.address()?)?;
        let recovery_key = laptop.sign_up("ann", "Ann", PASSWORD)?["recovery_key"].as_str().context("a key")?.into();
        laptop.must(&["pool", "create", POOL])?;
        let phone = Device::new(folder.path(), "phone", &node.address()?)?;
        phone.link(&laptop)?;
        Ok(Fixture { node, laptop, phone, recovery_key, folder })
    }

    fn device(&self, name: &str) -> Result<Device> {
        Device::new(self.folder.path(), name, &self.node.address()?)
    }

    /// Returns a new device that has a copy of the phone's account key.
    fn copy_of_phone(&self) -> Result<Device> {
        let copy = Device::unconfigured(self.folder.path(), "copy");
        std::fs::DirBuilder::new().mode(0o700).create(&copy.home)?;
        for name in ["account.key", "server.json"] {
            std::fs::copy(self.phone.home.join(name), copy.home.join(name))?;
        }
        Ok(copy)
    }
}

fn assert_refused(device: &Device, words: &[&str], why: &str) -> Result<()> {
    let outcome = device.run_with(words, PASSWORD)?;
    assert!(outcome.code == Some(4) && outcome.stdout.contains(why), "{words:?}, {why}: {outcome:?}");
    Ok(())
}

fn key_files(device: &Device) -> [bool; 2] {
    KEY_FILES.map(|name| device.home.join(name).exists())
}

fn say_and_save(device: &Device, text: &str) -> Result<()> {
    let said = device.must(&["say", text])?;
    device.must(&["save", said["id"].as_str().with_context(|| format!("an id in {said}"))?]).map(drop)
}

fn saved_texts(device: &Device) -> Result<Vec<Value>> {
    let listed = device.must(&["saved"])?;
    Ok(listed["saved"].as_array().with_context(|| listed.to_string())?.iter().map(|it| it["text"].clone()).collect())
}

#[test]
fn copy_of_a_revoked_device_gains_nothing_while_the_account_keeps_everything() -> Result<()> {
    let fixture = Fixture::new()?;
    let (laptop, phone, offline) = (&fixture.laptop, &fixture.phone, fixture.device("offline")?);
    offline.link(laptop)?;
    let (mut at_laptop, mut at_phone) = (laptop.open(POOL)?, phone.open(POOL)?);
    at_laptop.wait_linked("phone")?;
    say_and_save(laptop, "before")?;
    at_phone.wait_message("before")?;
    laptop.must(&["whisper", "ann/phone", "to my devices"])?;
    at_phone.wait_for("the whisper", DEADLINE, |event| event["text"] == "to my devices")?;
    let (copy, device_key) = (fixture.copy_of_phone()?, std::fs::read(phone.home.join("device.key"))?);

    assert_eq!(laptop.must(&["device", "revoke", "phone"])?["password_changed"], false);
    assert_eq!(at_phone.process.wait(DEADLINE)?.code(), Some(4));
    assert_eq!(key_files(phone), [false; 2]);
    let store = std::fs::read(phone.home.join("store.redb"))?;
    assert!(!store.windows(32).any(|bytes| bytes == &device_key[..32]), "the MLS state holds the signing key");
    assert_refused(phone, &["login", "ann"], "erased its keys")?;
    assert_eq!(key_files(phone), [false; 2]);
    let (archive, restored) =
        (fixture.folder.path().join("phone.age"), Device::unconfigured(fixture.folder.path(), "old"));
    for (device, command) in [(phone, "backup"), (&restored, "restore")] {
        device.must_with(&[command, &archive.to_string_lossy(), "--passphrase-file", "-"], PASSWORD)?;
    }
    assert_refused(&restored, &["open", POOL], "erased its keys")?;
    let history = restored.run(&["history", "--pool", POOL])?.stdout;
    assert!(history.contains("before") && history.contains("to my devices"), "{history}");
    say_and_save(laptop, "after")?;

    copy.log_in("ann", PASSWORD)?;
    for words in [&["saved"][..], &["pool", "invite", POOL], &["account", "recovery-key"]] {
        assert_refused(&copy, words, "no longer accepted")?;
    }
    let linked = fixture.device("accomplice")?.link(&copy);
    assert!(linked.is_err_and(|error| error.to_string().contains("no longer accepted")));

    assert_eq!(saved_texts(&offline)?, ["before", "after"]);
    let (new, recovered) = (fixture.device("new")?, fixture.device("recovered")?);
    new.link(&offline)?;
    recovered.must_with(&["recover"], &format!("{}\n{PASSWORD}\n", fixture.recovery_key))?;
    new.log_in("ann", PASSWORD)?;
    for device in [&new, &recovered] {
        assert_eq!(saved_texts(device)?, ["before", "after"]);
        device.must(&["pool", "invite", POOL])?;
    }

    // Even with the ciphertext, the copied key decrypts only what was saved before the revocation.
    let statements = "DELETE FROM meta.unlinked_devices; DELETE FROM meta.secret_shares";
    sql::run_transaction(&fixture.node, statements)?;
    copy.log_in("ann", PASSWORD)?;
    assert_eq!(saved_texts(&copy)?, ["before"]);
    Ok(())
}

#[test]
fn password_only_login_revokes_and_the_next_save_rotates() -> Result<()> {
    let fixture = Fixture::new()?;
    let (laptop, phone, borrowed) = (&fixture.laptop, &fixture.phone, fixture.device("borrowed")?);
    borrowed.log_in("ann", PASSWORD)?;
    let revoke = ["device", "revoke", "phone", "--passwords-file", "-"];
    let revoked = borrowed.must_with(&revoke, &format!("{PASSWORD}\nanother long password\n"))?;
    assert_eq!(revoked["password_changed"], true);
    assert_refused(&fixture.copy_of_phone()?, &["login", "ann"], "wrong")?;
    assert_refused(phone, &["whoami"], "erased its keys")?;
    assert_eq!(key_files(phone), [false; 2]);

    let _at_laptop = laptop.open(POOL)?;
    say_and_save(laptop, "after")?;
    borrowed.link(laptop)?;
    assert_eq!(saved_texts(&borrowed)?, ["after"]);
    assert_eq!(borrowed.must(&["passkey", "ls"])?, Value::Array(Vec::new()));
    assert_eq!(borrowed.run(&["passkey", "rm", "key ring"])?.code, Some(3));

    borrowed.must(&["device", "revoke", "borrowed"])?;
    assert_eq!((key_files(&borrowed), key_files(laptop)), ([false; 2], [true; 2]));
    Ok(())
}

#[test]
fn device_that_the_cluster_does_not_know_keeps_its_keys() -> Result<()> {
    let fixture = Fixture::new()?;
    let mut at_phone = fixture.phone.open(POOL)?;
    // A pool opens before its stream does.
    at_phone
        .wait_for("the cluster", DEADLINE, |event| event["connected"] == true || event["cluster_connected"] == true)?;
    // The coordinator ends the stream of a device that the tables lack with the same reason as a revoked one's.
    let phone = "device_id IN (SELECT device_id FROM meta.devices WHERE name = 'phone')";
    let tables = ["presence_intervals", "presence", "sessions", "exchange_keys", "devices"];
    let forget = tables.map(|table| format!("DELETE FROM meta.{table} WHERE {phone};")).concat();
    let statements = format!("{forget} UPDATE meta.pools SET change_number = change_number + 1");
    sql::run_transaction(&fixture.node, &statements)?;
    at_phone.wait_for("the hint", DEADLINE, |event| event["event"] == "closed" && event["reason"] == "revoked")?;
    at_phone.process.wait(DEADLINE)?;
    fixture.phone.run(&["whoami"])?;
    assert_eq!(key_files(&fixture.phone), [true; 2]);
    Ok(())
}
