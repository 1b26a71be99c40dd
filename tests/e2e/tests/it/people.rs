//! End-to-end tests of invite previews, renaming and deleting a pool, pictures and device names.

use anyhow::{Context, Result};
use rockpool_e2e::{Cluster, Device, sql};
use serde_json::{Value, json};

const PASSWORD: &str = "correct horse battery";

/// Ann's pool `reef`, with Bob as a member.
struct Fixture {
    ann: Device,
    bob: Device,
    cluster: Cluster,
    folder: tempfile::TempDir,
}

impl Fixture {
    fn new() -> Result<Fixture> {
        let folder = tempfile::tempdir()?;
        let cluster = Cluster::start(folder.path(), 1)?;
        let ann = Device::new(folder.path(), "ann", &cluster.address()?)?;
        let bob = Device::new(folder.path(), "bob", &cluster.address()?)?;
        ann.sign_up("ann", "Ann", PASSWORD)?;
        bob.sign_up("bob", "Bob", PASSWORD)?;
        ann.must(&["pool", "create", "reef"])?;
        bob.must_with(&["pool", "join", "-"], &invite(&ann, "reef")?)?;
        Ok(Fixture { ann, bob, cluster, folder })
    }

    fn device(&self, name: &str) -> Result<Device> {
        Device::new(self.folder.path(), name, &self.cluster.address()?)
    }

    fn run_operator_sql(&self, statement: &str) -> Result<u64> {
        tokio::runtime::Runtime::new()?
            .block_on(async { Ok(sql::connect(&self.cluster.nodes[0]).await?.execute(statement, &[]).await?) })
    }
}

fn invite(by: &Device, pool: &str) -> Result<String> {
    Ok(by.must(&["pool", "invite", pool])?["invite"].as_str().context("an invite")?.to_owned())
}

/// Returns the values of `key` in a list of objects.
fn column(list: &Value, key: &str) -> Value {
    list.as_array().into_iter().flatten().map(|item| item[key].clone()).collect()
}

fn assert_refused(device: &Device, words: &[&str], input: &str, reason: &str) -> Result<()> {
    let outcome = device.run_with(words, input)?;
    let said = format!("{}{}", outcome.stdout, outcome.stderr);
    assert!(outcome.code != Some(0) && said.contains(reason), "{words:?}: {outcome:?}");
    Ok(())
}

#[test]
fn renamed_pool_has_its_signed_name_in_lists_invites_and_the_log() -> Result<()> {
    let fixture = Fixture::new()?;
    let (ann, bob, cid) = (&fixture.ann, &fixture.bob, &fixture.device("cid")?);
    assert_refused(bob, &["pool", "rename", "reef", "mine"], "", "higher role")?;
    assert_refused(ann, &["pool", "rename", "reef", " "], "", "empty")?;
    ann.must(&["pool", "rename", "reef", "lagoon"])?;
    assert_eq!(column(&bob.must(&["pool", "ls"])?, "name"), json!(["lagoon"]));
    let mut open = bob.open("lagoon")?;
    assert!(open.seen().any(|event| event["event"] == "opened" && event["pool"] == "lagoon"));
    drop(open);
    // Devices of earlier releases compare this name with the ledger's first commit.
    assert_eq!(fixture.run_operator_sql("UPDATE meta.pools SET name = name WHERE name = 'reef'")?, 1);

    let link = invite(ann, "lagoon")?;
    let inviter = json!({ "login_name": "ann", "name": "Ann" });
    assert_eq!(
        cid.must_with(&["join", "-", "--preview"], &link)?,
        json!({ "pool": "lagoon", "members": 2, "inviter": inviter, "admits_guests": false })
    );
    cid.sign_up("cid", "Cid", PASSWORD)?;
    assert_eq!(cid.must_with(&["join", "-"], &link)?["name"], "lagoon");
    assert_eq!(cid.must_with(&["join", "-", "--preview"], &link)?["inviter"], Value::Null);
    assert_refused(&fixture.device("dan")?, &["join", "-", "--preview"], &link, "used up")?;

    assert_eq!(fixture.run_operator_sql("UPDATE meta.pool_names SET name = 'forged'")?, 1);
    assert_eq!(column(&cid.must(&["pool", "ls"])?, "name"), json!(["lagoon"]));

    cid.must(&["pool", "leave", "lagoon"])?;
    ann.must(&["pool", "remove", "lagoon", "bob", "--yes"])?;
    let log = ann.must(&["pool", "log", "lagoon"])?;
    assert_eq!(column(&log["changes"], "what"), json!(["created", "joined", "renamed", "joined", "left", "removed"]));
    assert_eq!(column(&log["changes"], "login_name"), json!(["ann", "bob", "ann", "cid", "cid", "bob"]));

    ann.must(&["pool", "create", "cove"])?;
    assert!(ann.run(&["pool", "rename", "cove", "lagoon"])?.stderr.contains("another of your pools has this name"));
    Ok(())
}

#[test]
fn only_the_sole_owner_deletes_a_pool() -> Result<()> {
    let fixture = Fixture::new()?;
    let (ann, bob, link) = (&fixture.ann, &fixture.bob, invite(&fixture.bob, "reef")?);
    let delete = ["pool", "delete", "reef", "--yes"];
    assert_refused(bob, &delete, "", "only a pool's owner")?;
    assert_refused(ann, &delete[..3], "", "--yes")?;
    ann.must(&["pool", "role", "reef", "bob", "owner"])?;
    assert_refused(ann, &delete, "", "bob owns this pool too")?;
    bob.must(&["pool", "role", "reef", "bob", "admin"])?;
    let open = ann.open("reef")?;
    ann.must(&["say", "hello"])?;
    ann.must(&["close"])?;
    drop(open);
    ann.must(&["pool", "rename", "reef", "Reef"])?;

    assert_eq!(ann.must(&delete)?["deleted"], true);
    assert_eq!(column(&ann.must(&["pool", "ls", "--local"])?, "name"), json!(["Reef"]));
    assert_eq!(bob.must(&["pool", "ls"])?, json!([]));
    assert_refused(bob, &["join", "-"], &link, "not known")?;
    for table in ["pools", "pool_names"] {
        assert_eq!(fixture.run_operator_sql(&format!("UPDATE meta.{table} SET name = name"))?, 0, "{table}");
    }
    Ok(())
}

#[test]
fn default_device_names_are_numbered_and_a_picture_loses_its_metadata() -> Result<()> {
    let fixture = Fixture::new()?;
    let log_in = |home: &str| -> Result<String> {
        let login = fixture.device(home)?.must_with(&["login", "ann", "--password-file", "-"], PASSWORD)?;
        Ok(login["device"].as_str().context("a device name")?.to_owned())
    };
    let (first, second) = (log_in("one")?, log_in("two")?);
    assert!(second != first && second.ends_with("-2"), "{first}, {second}");
    assert_eq!(log_in("one")?, first);

    let (ann, file) = (&fixture.ann, fixture.folder.path().join("me.jpg"));
    let path = file.to_str().context("a UTF-8 path")?;
    let image: &[u8] = b"\xff\xc0\0\x0b\x08\0\x01\0\x01\x01\x01\x11\0\xff\xda\0\x08\x01\x01\0\0\x3f\0\x07\xff\xd9";
    let mut exported = Vec::new();
    for metadata in [&b""[..], &b"\xff\xe1\0\x06Exif"[..]] {
        std::fs::write(&file, [&b"\xff\xd8"[..], metadata, image].concat())?;
        ann.must(&["picture", path])?;
        exported.push(ann.must(&["account", "export"])?["picture_jpeg_base64"].clone());
    }
    assert!(exported[0].is_string() && exported[0] == exported[1], "{exported:?}");
    assert_refused(&fixture.bob, &["picture", path, "--pool", "reef"], "", "Only owners")?;
    std::fs::write(&file, b"\x89PNG")?;
    assert_refused(ann, &["picture", path], "", "must be a JPEG")?;
    ann.must(&["picture", "--remove"])?;
    assert_eq!(ann.must(&["account", "export"])?["picture_jpeg_base64"], Value::Null);
    Ok(())
}
