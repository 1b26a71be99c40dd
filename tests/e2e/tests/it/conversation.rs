//! End-to-end tests of whispers, replies, edits, reactions, search and chat commands.

use anyhow::{Context, Result};
use rockpool_e2e::{Cluster, Device, OpenPool, files, process, wait_until};
use serde_json::{Value, json};
use std::io::Write;
use std::process::{Command, Stdio};
use std::time::Duration;

const PASSWORD: &str = "correct horse battery";
const POOL: &str = "reef";
const DEADLINE: Duration = Duration::from_secs(30);

/// Starts a node and creates a pool of the named users, each with a device of the same name.
fn start_pool_with_users<const N: usize>(names: [&str; N]) -> Result<(tempfile::TempDir, Cluster, [Device; N])> {
    let folder = tempfile::tempdir()?;
    let cluster = Cluster::start(folder.path(), 1)?;
    let mut devices: Vec<Device> = Vec::new();
    for name in names {
        let device = Device::new(folder.path(), name, &cluster.address()?)?;
        device.sign_up(name, name, PASSWORD)?;
        match devices.first() {
            None => device.must(&["pool", "create", POOL])?,
            Some(first) => {
                let invite = first.must(&["pool", "invite", POOL])?;
                device.must_with(&["pool", "join", "-"], field(&invite, "invite"))?
            }
        };
        devices.push(device);
    }
    Ok((folder, cluster, devices.try_into().expect("one for each name")))
}

fn field<'a>(value: &'a Value, name: &str) -> &'a str {
    value[name].as_str().unwrap_or_else(|| panic!("no {name} in {value}"))
}

fn message_texts(device: &Device, words: &[&str]) -> Result<Vec<String>> {
    let listed = device.must(words)?;
    Ok(listed.as_array().context("a list")?.iter().map(|message| field(message, "text").to_owned()).collect())
}

fn wait_for_event(at: &mut OpenPool, kind: &str) -> Result<Value> {
    Ok(at.wait_for(kind, DEADLINE, |event| event["event"] == kind)?.1)
}

#[test]
fn whispered_messages_and_files_are_relayed_without_trace_on_the_relay() -> Result<()> {
    const WHISPER_TEXT: &str = "marker-of-the-whisper";
    let (folder, _cluster, [ann, bob, eve]) = start_pool_with_users(["ann", "bob", "eve"])?;
    let (mut at_ann, mut at_eve) = (ann.open(POOL)?, eve.open(POOL)?);
    at_ann.wait_linked("eve")?;
    let sources = tempfile::tempdir()?;
    let (source, to) = (sources.path().join(WHISPER_TEXT), sources.path().join("in"));
    files::generate(&source, 100_000, 1)?;
    let said = ann.must_with(&["whisper", "bob", "-"], WHISPER_TEXT)?;
    let offer = ann.must(&["whisper", "bob/bob", "--file", &source.to_string_lossy()])?;
    assert_eq!(ann.run(&["whisper", "bob/tablet", "hello"])?.code, Some(3));
    ann.must(&["say", "bye"])?;
    at_eve.wait_message("bye")?;
    ann.must(&["close"])?;

    // With Ann offline, Bob can get the whispers only through Eve.
    let mut at_bob = bob.open(POOL)?;
    assert_eq!(at_bob.wait_message(WHISPER_TEXT)?["whispered_to"], "bob");
    assert_eq!(wait_for_event(&mut at_bob, "offer")?["whispered_to"], "bob/bob");
    bob.must(&["reply", field(&said, "id"), "agreed"])?;
    let mut at_ann = ann.open(POOL)?;
    assert_eq!(at_ann.wait_message("agreed")?["whispered_to"], "ann");
    bob.must(&["get", field(&offer, "id"), "--to", &to.to_string_lossy()])?;
    assert_eq!(files::hash(&to.join(WHISPER_TEXT))?, files::hash(&source)?);
    assert!(
        !bob.run(&["export"])?.stdout.contains(WHISPER_TEXT)
            && bob.run(&["export", "--whispers"])?.stdout.contains(WHISPER_TEXT)
    );

    bob.must(&["close"])?;
    let mut at_bob = bob.open(POOL)?;
    at_bob.wait_linked("ann")?;
    assert_eq!(bob.must(&["offers"])?[0]["seeders"], 2, "Bob holds it for Ann's devices, also after a restart");
    assert_eq!((message_texts(&eve, &["history"])?, eve.must(&["offers"])?), (vec!["bye".into()], json!([])));
    assert_eq!(eve.run(&["get", field(&offer, "id")])?.code, Some(3));
    let found = Command::new("grep").args(["-rlF", WHISPER_TEXT, "."]).current_dir(folder.path()).output()?;
    let found = String::from_utf8(found.stdout)?;
    assert!(!found.is_empty(), "the file's name is in the stores of those who have it");
    assert!(found.lines().all(|path| path.starts_with("./ann/") || path.starts_with("./bob/")), "{found}");

    ann.must(&["withdraw", field(&offer, "id")])?;
    assert_eq!(wait_for_event(&mut at_bob, "withdrawn")?["offer"], offer["id"]);
    ann.must(&["retract", field(&said, "id")])?;
    assert_eq!(wait_for_event(&mut at_bob, "retracted")?["message"], said["id"]);
    assert_eq!(message_texts(&bob, &["history"])?, ["bye", "agreed"]);
    Ok(())
}

#[test]
fn whisper_of_files_that_the_recipient_offers_too_is_listed() -> Result<()> {
    let (folder, _cluster, [ann, bob]) = start_pool_with_users(["ann", "bob"])?;
    let (mut at_ann, _at_bob) = (ann.open(POOL)?, bob.open(POOL)?);
    at_ann.wait_linked("bob")?;
    let file = folder.path().join("a.txt");
    std::fs::write(&file, "the same")?;
    let own = bob.must(&["send", &file.to_string_lossy()])?;
    let whispered = ann.must(&["whisper", "bob", "--file", &file.to_string_lossy(), "--caption", "for you"])?;
    assert_eq!(own["id"], whispered["id"]);
    wait_until("both offers are listed", DEADLINE, || {
        let offers = bob.must(&["offers"]).ok()?;
        let offers = offers.as_array()?;
        (offers.len() == 2 && offers.iter().any(|offer| offer["caption"] == "for you")).then_some(())
    })
}

#[test]
fn messages_support_replies_edits_reactions_search_and_export() -> Result<()> {
    let (folder, _cluster, [ann, bob]) = start_pool_with_users(["ann", "bob"])?;
    let (mut at_ann, mut at_bob) = (ann.open(POOL)?, bob.open(POOL)?);
    at_ann.wait_linked("bob")?;
    let said = ann.must(&["say", "@Bob, ferry at six?"])?;
    assert_eq!((&said["mentions"], &said["mentions_me"]), (&json!(["bob"]), &json!(false)));
    assert_eq!(at_bob.wait_message("@Bob, ferry at six?")?["mentions_me"], true);
    let short = field(&said, "short_id");
    assert_eq!(bob.run(&["edit", short, "never"])?.code, Some(4));
    assert_eq!(bob.run(&["react", short, "two words"])?.code, Some(2));
    ann.must(&["edit", short, "Ferry at seven?"])?;
    assert_eq!(wait_for_event(&mut at_bob, "edited")?["text"], "Ferry at seven?");
    bob.must(&["react", short, "👍"])?;
    let reactions = json!([{ "sign": "👍", "count": 1, "by": ["bob"] }]);
    assert_eq!(wait_for_event(&mut at_ann, "reacted")?["message"]["reactions"], reactions);
    bob.must(&["reply", field(&said, "id"), "which ferry"])?;
    assert_eq!(at_ann.wait_message("which ferry")?["reply_to"]["id"], said["id"]);

    assert_eq!(message_texts(&bob, &["search", "FERRY"])?, ["Ferry at seven?", "which ferry"]);
    assert_eq!(message_texts(&bob, &["search", "ferry", "--from", "bob"])?, ["which ferry"]);
    assert_eq!(message_texts(&bob, &["search", "--mentions"])?, ["Ferry at seven?"]);
    assert!(message_texts(&bob, &["search", "ferry", "six"])?.is_empty());
    let file = folder.path().join("reef.jsonl").to_string_lossy().into_owned();
    assert_eq!(bob.must(&["export", &file])?["messages"], 2);
    assert_eq!(bob.run(&["export", &file])?.code, Some(2), "nothing is overwritten");
    let lines = std::fs::read_to_string(file)?.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    assert_eq!(Value::Array(lines), bob.must(&["history"])?);
    Ok(())
}

#[test]
fn interactive_chat_runs_commands_and_their_prompts() -> Result<()> {
    let (folder, _cluster, [ann, _bob]) = start_pool_with_users(["ann", "bob"])?;
    let chat = format!("{} --home {} open {POOL} --plain", process::binary("rockpool")?.display(), ann.home.display());
    let screen = folder.path().join("screen");
    // `script` runs the chat in a pseudo-terminal.
    let mut script = Command::new("script");
    script.args(["-qec", &chat, "/dev/null"]).env("TERM", "xterm");
    let (mut script, _guard) = process::spawn(script.stdin(Stdio::piped()).stdout(std::fs::File::create(&screen)?))?;
    let mut keys = script.stdin.take().context("standard input is piped")?;
    let shown = || String::from_utf8_lossy(&std::fs::read(&screen).unwrap_or_default()).into_owned();
    // Types a line, and waits for the expected strings to appear in order.
    let mut types = |line: &str, expected: &[&str]| {
        let from = if line.is_empty() { 0 } else { shown().len() };
        keys.write_all(line.as_bytes())?;
        let all = || expected.iter().try_fold(from, |at, words| Some(at + shown()[at..].find(words)? + words.len()));
        wait_until(line, DEADLINE, all).with_context(shown)
    };
    types("", &["is open", "> "])?;
    types("hello\r", &["<ann, ann> hello", "> "])?;
    types("/whisper bob it's \"so\"\r", &["(whispered to bob) <ann, ann> it's \"so\"", "> "])?;
    types("/search HELLO\r", &["<ann, ann> hello", "> "])?;
    types("/pool members\r", &["owner", "> "])?;
    types("/wisper\r", &["/help", "'whisper'", "> "])?;
    types("/pool remove bob\r", &["[y/N]"])?;
    types("n\r", &["nothing was changed", "> "])?;
    assert_eq!(message_texts(&ann, &["history"])?, ["hello", "it's \"so\""]);
    types("/close\r", &["2 messages are only on this device", "[y/N]"])?;
    types("y\r", &[])?;
    assert!(wait_until("the chat's end", DEADLINE, || script.try_wait().ok()?)?.success());
    Ok(())
}
