//! End-to-end tests of input as people paste, save and type it, and of following the advice in error messages.

use std::io::Write;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result};
use rockpool_e2e::{Device, Node, process, sql};
use serde_json::{Value, json};

const PASSWORD: &str = "correct horse battery";
const POOL: &str = "Récif";
const DEADLINE: Duration = Duration::from_secs(60);

/// Test fixture: one node, and Ann with a pool.
struct Fixture {
    node: Node,
    ann: Device,
    folder: tempfile::TempDir,
}

impl Fixture {
    fn new() -> Result<Fixture> {
        let folder = tempfile::tempdir()?;
        let mut node = Node::new(&folder.path().join("node"))?;
        node.start(None)?;
        node.wait_ready()?;
        let ann = Device::new(folder.path(), "ann", &node.address()?)?;
        ann.sign_up("ann", "Ann", PASSWORD)?;
        assert_eq!(ann.must(&["pool", "create", &format!("\u{feff} {POOL}\u{200b}\r")])?["name"], POOL);
        Ok(Fixture { node, ann, folder })
    }

    fn new_device(&self, name: &str) -> Device {
        Device::unconfigured(self.folder.path(), name)
    }

    /// Returns a mail that quotes a new invite, wrapped at 72 columns.
    fn invite_by_mail(&self) -> Result<String> {
        let link = string(&self.ann.must(&["pool", "invite", "recif"])?["web_link"])?;
        let lines = Vec::from_iter(link.as_bytes().chunks(72).map(String::from_utf8_lossy));
        Ok(format!("Ann wrote:\r\n\r\n> Join us: <{}>.\r\n", lines.join("\r\n> ")))
    }

    /// Saves a text as Windows PowerShell does, and returns the file's path.
    fn save_as_utf16(&self, name: &str, text: &str) -> Result<String> {
        let path = self.folder.path().join(name);
        std::fs::write(&path, Vec::from_iter(format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes)))?;
        Ok(path.display().to_string())
    }
}

fn string(value: &Value) -> Result<String> {
    value.as_str().map(String::from).with_context(|| format!("{value} is no string"))
}

fn refusal(device: &Device, words: &[&str], input: &str) -> Result<String> {
    string(&device.run_with(words, input)?.json["error"]["message"])
}

#[test]
fn invite_from_mail_names_the_cluster_for_every_command() -> Result<()> {
    let fixture = Fixture::new()?;
    let (bob, mail) = (fixture.new_device("bob"), fixture.invite_by_mail()?);
    assert!(refusal(&bob, &["join"], &mail)?.contains("rockpool signup NAME --invite-file -"));
    let joined = bob.must_with(&["signup", "bob", "--invite-file", "-"], &format!("{mail}{PASSWORD}\n"))?;
    assert_eq!(joined["pool"]["name"], POOL);

    let (cy, mail) = (fixture.new_device("cy"), fixture.invite_by_mail()?);
    cy.must(&["server", "add", &mail])?;
    assert_eq!(cy.must_with(&["signup", "cy", "--device", " desk\u{200e} "], PASSWORD)?["device"], "desk");
    cy.must(&["pool", "join", &fixture.save_as_utf16("invite.txt", &mail)?])?;

    let (dan, mail) = (fixture.new_device("dan"), fixture.invite_by_mail()?);
    assert!(refusal(&dan, &["pool", "join"], &mail)?.contains("rockpool signup NAME"));
    dan.sign_up("dan", "Dan", PASSWORD)?;
    dan.must_with(&["pool", "join"], &mail)?;
    assert_eq!(fixture.ann.must(&["pool", "ls"])?[0]["members"], 4);
    Ok(())
}

#[test]
fn password_from_any_editor_is_the_one_that_is_typed() -> Result<()> {
    let fixture = Fixture::new()?;
    let bob = Device::new(fixture.folder.path(), "bob", &fixture.node.address()?)?;
    let key = string(&bob.must_with(&["signup", "bob"], &format!("\u{feff}{PASSWORD} \r\n"))?["recovery_key"])?;
    bob.log_in("bob", PASSWORD)?;
    let secrets =
        fixture.save_as_utf16("secrets.txt", &format!("Key: {}.\r\n\r\nlow tide é \r\n", key.replace('-', "–")))?;
    bob.must(&["recover", "--secrets-file", &secrets])?;
    bob.log_in("bob", "low tide é")?;
    bob.must(&["login", "bob", "--password-file", &fixture.save_as_utf16("password.txt", "low tide é\r\n")?]).map(drop)
}

#[test]
fn password_that_was_set_with_a_mark_and_a_space_still_works_and_every_try_counts() -> Result<()> {
    let fixture = Fixture::new()?;
    let (ann, verbatim) = (&fixture.ann, format!("\u{feff}{PASSWORD} "));
    // Stores the password as earlier releases set it.
    let (salt, mut hash) = ([7; 16], [0; 32]);
    let params = argon2::Params::new(64, 1, 1, None).map_err(anyhow::Error::msg)?;
    argon2::Argon2::from(params)
        .hash_password_into(verbatim.as_bytes(), &salt, &mut hash)
        .map_err(anyhow::Error::msg)?;
    let (salt, hash) = (hex::encode(salt), hex::encode(hash));
    sql::run_transaction(
        &fixture.node,
        &format!("UPDATE meta.credentials SET memory_kib = 64, passes = 1, salt = '\\x{salt}', hash = '\\x{hash}'"),
    )?;

    ann.log_in("ann", &verbatim)?;
    ann.must_with(&["account", "recovery-key"], &verbatim)?;
    assert!(refusal(ann, &["login", "ann"], PASSWORD)?.contains("wrong"));
    ann.log_in("ann", &verbatim)?;
    for _ in 0..2 {
        assert!(refusal(ann, &["login", "ann"], "a wrong guess ")?.contains("is wrong"));
    }
    let counted = "SELECT 1 / count(*) FROM meta.login_attempts WHERE subject LIKE 'device:%' AND failures = 4";
    sql::run_transaction(&fixture.node, counted).context("each form of a guess counts")?;
    sql::run_transaction(&fixture.node, "DELETE FROM meta.login_attempts")?;
    ann.must_with(&["password"], &format!("{verbatim}\n{verbatim}\n"))?;
    ann.log_in("ann", PASSWORD).map(drop)
}

#[test]
fn names_words_reactions_and_options_mean_what_was_typed() -> Result<()> {
    let fixture = Fixture::new()?;
    let (ann, gus) = (&fixture.ann, fixture.new_device("gus"));
    ann.must(&["pool", "settings", POOL, "--guests", "yes"])?;
    gus.must_with(&["join", "--as", "Güs", "--device", "Téléphone"], &fixture.invite_by_mail()?)?;
    let (mut at_ann, mut at_gus) = (ann.open("RECIF")?, gus.open(POOL)?);
    at_ann.wait_linked("Téléphone")?;
    let guest = gus.must(&["whoami"])?["login_name"].clone();

    let text = "请@gus看一下 it’s the Café, Straße 1 @gsu";
    let said = ann.must(&["say", text])?;
    assert_eq!((&said["mentions"], &said["unmatched_mentions"]), (&json!([guest]), &json!(["gsu"])));
    assert_eq!(at_gus.wait_message(text)?["mentions_me"], true);
    assert_eq!(gus.must(&["search", "cafe\u{301}", "it's", "STRASSE", "--from", "ANN"])?[0]["id"], said["id"]);

    let id = string(&said["id"])?;
    gus.must(&["react", &id, "👍\u{fe0f}"])?;
    at_ann.wait_for("the reaction", DEADLINE, |event| event["event"] == "reacted")?;
    let reacted = ann.must(&["react", &id, "👍"])?;
    assert!(reacted["reactions"][0]["count"] == 2 && reacted["unmatched_mentions"].is_null(), "{reacted}");
    // Earlier releases compare the bytes, so the entry itself has the first spelling.
    let is_anns = |event: &Value| event["event"] == "reacted" && event["by"]["author"] == "Ann";
    assert_eq!(at_gus.wait_for("Ann's reaction", DEADLINE, is_anns)?.1["sign"], "👍\u{fe0f}");
    assert_eq!(ann.must(&["edit", &id, "-1", "from", "@gus", "and", "@ann"])?["unmatched_mentions"], json!(["ann"]));

    let whisper = ann.must(&["whisper", "gus/telephone", "psst"])?;
    ann.must(&["save", &string(&whisper["id"])?])?;
    assert_eq!(ann.must(&["saved"])?["saved"][0]["whispered_to"], whisper["whispered_to"]);

    let copied = ann.must(&["say", "@gus", "hi", "--leave-copy"])?;
    assert!(copied["text"] == "@gus hi" && copied["left_for"].is_array(), "{copied}");
    assert_eq!(ann.run(&["announce", "We", "--propose", "meet"])?.code, Some(2));
    Ok(())
}

#[test]
fn advice_to_an_expired_guest_and_for_a_second_account_can_be_followed() -> Result<()> {
    let fixture = Fixture::new()?;
    let gus = fixture.new_device("gus");
    fixture.ann.must(&["pool", "settings", POOL, "--guests", "yes"])?;
    gus.must_with(&["join", "--as", "Gus"], &fixture.invite_by_mail()?)?;
    let expire = |table| format!("UPDATE meta.{table} SET expires_at = expires_at - interval '2 days';");
    sql::run_transaction(&fixture.node, &(expire("accounts") + &expire("guests")))?;
    let mail = fixture.invite_by_mail()?;
    for (device, words, input) in [
        (&gus, &["join"][..], &*mail),
        (&gus, &["signup", "gus"], PASSWORD),
        (&fixture.ann, &["signup", "eve"], PASSWORD),
    ] {
        let advice = refusal(device, words, input)?;
        assert!(advice.contains("another --home") && !advice.contains("Log out"), "{words:?}: {advice}");
    }
    fixture.new_device("gus again").must_with(&["join", "--as", "Gus"], &mail)?;
    let input = format!("{}{PASSWORD}\n", fixture.invite_by_mail()?);
    fixture.new_device("gus for good").must_with(&["signup", "gus", "--invite-file", "-"], &input).map(drop)
}

#[test]
fn invite_is_read_from_a_pipe_that_stays_open() -> Result<()> {
    let fixture = Fixture::new()?;
    let mut command = fixture.new_device("bob").command(&["server", "add", "-"])?;
    let (mut child, _guard) = process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::null()))?;
    let mut pipe = child.stdin.take().context("standard input is piped")?;
    pipe.write_all(fixture.invite_by_mail()?.as_bytes())?;
    assert!(rockpool_e2e::wait_until("the command's end", DEADLINE, || child.try_wait().ok().flatten())?.success());
    Ok(())
}

#[test]
fn node_without_a_web_app_says_how_to_serve_it() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut node = Node::new(&folder.path().join("node"))?;
    node.web = "off".into();
    node.start(None)?;
    node.wait_ready()?;
    let has_advice = || std::fs::read_to_string(&node.log).ok().filter(|log| log.contains("--web HOST:PORT serves it"));
    rockpool_e2e::wait_until("the advice", DEADLINE, has_advice).map(drop)
}
