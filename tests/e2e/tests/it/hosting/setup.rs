use std::fs;
use std::net::TcpListener;
use std::process::Command;

use anyhow::Result;
use rockpool_e2e::node::{READY_DEADLINE, http_get};
use rockpool_e2e::{Node, wait_until};
use rustix::process::{Pid, Signal, kill_process};

use super::{assert_fails, run, sign_up_by, start};

/// Stops the node that `setup` has left in the background.
struct Stopper<'a>(&'a Node);

impl Drop for Stopper<'_> {
    fn drop(&mut self) {
        process_of(self.0).map(|process| kill_process(process, Signal::KILL));
    }
}

fn process_of(node: &Node) -> Option<Pid> {
    Pid::from_raw(fs::read_to_string(node.data.join("LOCK")).ok()?.trim().parse().ok()?)
}

#[test]
fn setup_takes_over_a_node_and_a_failed_change_leaves_it_working() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (folder, node) = (folder.path(), start(&folder.path().join("node"), &["--stun", "off", "--relay", "off"])?);
    let _stopper = Stopper(&node);
    assert!(!fs::read_to_string(&node.log)?.contains("tables were changed"), "a first start lists no migrations");
    assert_fails(run(&node, &["setup", "--lan", &node.web]), "add --relay on or --relay off");
    assert_fails(run(&node, &["setup", "--public", "10.0.0.1", "--relay", "on", "--agree-terms"]), "use --lan");

    let other = fs::File::open(&node.data)?;
    other.lock()?;
    assert_fails(run(&node, &["setup"]), "another setup");
    other.unlock()?;

    let printed = run(&node, &["setup", "--lan", &node.web, "--listen", &node.web, "--relay", "on"])?;
    for line in ["relay        on", "sign-ups     invited", "backups      to ", "#login=", "█"] {
        assert!(printed.contains(line), "{line}: {printed}");
    }
    assert!(fs::read_to_string(&node.log)?.contains("policy.change"), "sign-up closed before the new address opened");
    assert!(http_get(&node.web, "/")?.1.contains("Download the certificate"));
    let ann = sign_up_by(folder, "ann", &printed)?;
    assert_eq!(ann.must(&["server", "show"])?["addresses"], serde_json::json!([node.web]));

    let (process, settings) = (process_of(&node), fs::read(node.data.join("rockpool.toml"))?);
    run(&node, &["policy", "sign_ups=open"])?;
    assert!(run(&node, &["setup"])?.contains("sign-ups     open"));
    assert_eq!(process_of(&node), process);

    let taken = TcpListener::bind("127.0.0.1:0")?;
    assert_fails(run(&node, &["setup", "--listen", &taken.local_addr()?.to_string()]), "in use");
    assert_fails(run(&node, &["setup", "--trusted-proxies", "nginx"]), "IP addresses or networks");
    assert_eq!(fs::read(node.data.join("rockpool.toml"))?, settings);
    run(&node, &["setup", "--email", "first@example.org"])?;
    run(&node, &["setup", "--email", "second@example.org"])?;
    assert_fails(run(&node, &["setup", "--email", "nonsense"]), "an e-mail");
    assert!(run(&node, &["policy"])?.contains("second@example.org"));

    let authority = node.data.join(format!("tls/lan-ca-{}.pem", node.web.split(':').next().unwrap()));
    fs::rename(&authority, folder.join("ca"))?;
    assert!(run(&node, &["setup"])?.contains("The CA is new"));
    let restored = Node::new(&folder.join("restored"))?;
    let [backups, key] = ["-backups", "-backup.key"].map(|ending| format!("{}{ending}", node.data.display()));
    run(&restored, &["restore", "--from", &backups, "--identity", &key])?;
    assert!(fs::read(restored.data.join(authority.strip_prefix(&node.data)?))? == fs::read(&authority)?);
    fs::rename(folder.join("ca"), &authority)?;
    let process = process_of(&node);
    assert!(!run(&node, &["setup"])?.contains("The CA is new"));
    assert_ne!(process_of(&node), process, "the node loads the earlier CA");
    ann.must(&["whoami"]).map(drop)
}

#[test]
fn setup_respects_the_operators_own_schedule() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let node = start(&folder.path().join("node"), &["--stun", "off"])?;
    let _stopper = Stopper(&node);
    let [to, key] = ["far", "my.key"].map(|name| folder.path().join(name).display().to_string());
    let first = [
        "setup",
        "--proxy",
        "https://a.invalid",
        "--listen",
        &node.web,
        "--skip-check",
        "--relay",
        "off",
        "--backup-to",
        &to,
    ];
    assert!(run(&node, &first)?.contains("their key, "));
    let (program, data) = (rockpool_e2e::process::binary("rockpool-node")?, format!("--data={}", node.data.display()));
    let backup = |words: &[&str]| assert!(Command::new(&program).arg("backup").args(words).status().unwrap().success());
    backup(&["keygen", &key]);
    let public = folder.path().join("node-backup.key.pub");
    fs::copy(format!("{key}.pub"), &public)?;
    backup(&["schedule", &data, "--to", &to, "--encrypt-to", &format!("{key}.pub")]);
    assert!(run(&node, &["setup", "--skip-check"])?.contains("Their key is not in"));

    backup(&["schedule", &data, "--off"]);
    let moved = run(&node, &["setup", "--proxy", "https://b.invalid", "--listen", &node.web, "--skip-check"])?;
    assert!(moved.contains("backups      off"), "{moved}");
    assert!(run(&node, &["policy"])?.contains("b.invalid"));
    assert_fails(run(&node, &["setup", "--skip-check", "--backup-to", &to]), "would delete");
    fs::remove_file(&public)?;
    assert!(run(&node, &["setup", "--skip-check", "--backup-to", &format!("{to}2")])?.contains("their key, "));
    assert_fails(run(&node, &["setup", "--skip-check", "--backup-to", &to]), "would delete");
    Ok(())
}

#[test]
fn further_nodes_follow_the_first_and_invites_name_one_that_answers() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (folder, first) = (folder.path(), start(&folder.path().join("first"), &["--stun", "off"])?);
    let stopper = Stopper(&first);
    run(&first, &["setup", "--lan", &first.web, "--listen", &first.web, "--relay", "on", "--backup-to", "off"])?;
    let join = |name: &str| {
        let mut node = Node::new(&folder.join(name))?;
        node.start_with(
            &["--join", &first.grpc, "--web", "off", "--stun", "off"].map(String::from),
            Some(&first.token()?),
        )?;
        node.wait_ready().map(|()| node)
    };
    let (second, third) = (join("second")?, join("third")?);
    let _stopper = Stopper(&third);
    let site = format!("http://{0}/?cluster={0}/", first.web);
    let invite = wait_until("the first node's site", READY_DEADLINE, || {
        run(&second, &["invite"]).ok().filter(|it| it.contains(&site))
    })?;
    let ann = sign_up_by(folder, "ann", &invite)?;
    ann.must(&["pool", "create", "reef"])?;
    assert!(ann.must(&["pool", "invite", "reef"])?.to_string().contains(&site));

    assert!(
        run(&third, &["setup", "--lan", &third.web, "--listen", &third.web, "--relay", "off"])?
            .contains("relay        off")
    );
    assert!(run(&third, &["setup"])?.contains("relay        off"));
    let file = third.data.join("rockpool.toml");
    fs::write(&file, fs::read_to_string(&file)?.replace("relay =", "#relay ="))?;
    assert!(run(&third, &["setup"])?.contains("relay        on"));

    let has_three_voters =
        || second.status().ok().filter(|it| it.to_string().matches(r#""role":"follower""#).count() == 2);
    wait_until("three voters", READY_DEADLINE, has_three_voters)?;
    drop(stopper);
    let made = wait_until("an invite without the dead node", READY_DEADLINE, || {
        // A pool has a limited number of invites.
        std::thread::sleep(std::time::Duration::from_secs(2));
        ann.must(&["pool", "invite", "reef"]).ok().filter(|it| !it.to_string().contains(&first.web))
    })?;
    sign_up_by(folder, "bob", made["invite"].as_str().unwrap()).map(drop)
}
