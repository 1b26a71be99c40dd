//! Runs the commands of `docs/operating/accounts.md` as written, with a device that has its pool open.

use std::process::{Command, Output, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rockpool_e2e::process::binary;
use rockpool_e2e::{Device, Node};
use serde_json::Value;

const MANUAL: &str = include_str!("../../../../docs/operating/accounts.md");
const PASSWORD: &str = "correct horse battery";
const DEADLINE: Duration = Duration::from_secs(20);

fn run_in_shell(node: &Node, line: &str) -> Result<Output> {
    let mut shell = Command::new("sh");
    shell.args(["-c", &line.replacen("rockpool-node", "\"$0\"", 1)]).arg(binary("rockpool-node")?);
    Ok(shell.env("ROCKPOOL_DATA", &node.data).stdin(Stdio::null()).output()?)
}

fn assert_refused(device: &Device, words: &[&str], why: &str) -> Result<Value> {
    let outcome = device.run_with(words, PASSWORD)?;
    assert!(outcome.code == Some(4) && outcome.stdout.contains(why), "{words:?}, {why}: {outcome:?}");
    Ok(outcome.json)
}

#[test]
fn manual_for_accounts_and_pools_works_as_written() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut node = Node::new(&folder.path().join("node"))?;
    node.start(None)?;
    node.wait_ready()?;
    let [ann, bob] = ["laptop", "desktop"].map(|name| Device::new(folder.path(), name, &node.address()?));
    let (ann, bob) = (ann?, bob?);
    ann.sign_up("ann", "Ann", PASSWORD)?;
    bob.sign_up("bob", "Bob", PASSWORD)?;
    ann.must(&["pool", "create", "reef"])?;
    bob.must_with(&["join", "-"], ann.must(&["pool", "invite", "reef"])?["invite"].as_str().context("an invite")?)?;

    let mut lines = MANUAL.lines().filter(|line| line.starts_with("rockpool-node "));
    let mut next = |expected: &str| -> Result<()> {
        let line = lines.next().context("the manual has another command")?;
        let output = run_in_shell(&node, line)?;
        ensure!(
            output.status.success() && String::from_utf8_lossy(&output.stdout).contains(expected),
            "{line}: {output:?}"
        );
        Ok(())
    };
    let closes_with =
        |why: &'static str| move |event: &Value| event["event"] == "closed" && event.to_string().contains(why);
    ["bob (Bob)", "logged in", "reef", "owner"].into_iter().try_for_each(&mut next)?;

    let mut at_bob = bob.open("reef")?;
    next("is suspended")?;
    at_bob.wait_for("the reason", DEADLINE, closes_with("suspended this account (spam; write to ops@example.org)"))?;
    at_bob.process.wait(DEADLINE)?;
    let refusal = assert_refused(&bob, &["login", "bob"], "suspended this account")?;
    assert!(refusal["error"]["remedy"].is_null(), "nothing suggests starting again as a new device: {refusal}");
    next("is active now")?;
    let mut at_bob = bob.open("reef")?;
    next("is suspended")?;
    at_bob.wait_for("the reason", DEADLINE, closes_with("suspended this pool (under review)"))?;
    next("is active now")?;

    next("has to log in again")?;
    assert_refused(&bob, &["whoami"], "operator ended this session")?;
    bob.log_in("bob", PASSWORD)?;
    ["100000", "32 (default)", "20"].into_iter().try_for_each(&mut next)?;
    let shown: Value = serde_json::from_slice(&run_in_shell(&node, "rockpool-node accounts show bob --json")?.stdout)?;
    assert!(shown["quotas"]["pools"]["limit"] == 5 && shown["pools"][0]["name"] == "reef", "{shown}");

    let unconfirmed = run_in_shell(&node, "rockpool-node accounts delete bob")?;
    assert!(unconfirmed.status.code() == Some(2) && bob.must(&["whoami"]).is_ok(), "{unconfirmed:?}");
    next("is deleted")?;
    assert_refused(&bob, &["whoami"], "was deleted")?;
    assert!(bob.home.join("account.key").exists(), "a restore can undo a deletion, so the keys stay");
    let mut at_ann = ann.open("reef")?;
    next("is deleted")?;
    at_ann.wait_for("the end", DEADLINE, closes_with("deleted this pool"))?;
    assert_eq!(lines.next(), None);
    let log = String::from_utf8(run_in_shell(&node, "rockpool-node audit")?.stdout)?;
    assert!(["account.suspend", "(bob)", "pool.delete"].iter().all(|action| log.contains(action)), "{log}");
    Ok(())
}
