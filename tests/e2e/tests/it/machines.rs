//! Nodes on SD cards and on the volumes of containers.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rockpool_e2e::node::http_get;
use rockpool_e2e::process::binary;
use rockpool_e2e::{Device, Node, wait_until};

const DEADLINE: Duration = Duration::from_secs(15);
/// Longer than several heartbeats, backups and garbage collections.
const QUIET_TIME: Duration = Duration::from_secs(4);

fn log_syncs(node: &Node) -> Option<u64> {
    let metrics = http_get(&node.http, "/metrics").ok()?.1;
    metrics.lines().find_map(|line| line.strip_prefix("rockpool_raft_log_syncs_total "))?.parse().ok()
}

#[test]
fn an_idle_pool_causes_no_commit_and_no_backup_until_something_changes() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (mut node, to) = (Node::new(&folder.path().join("node"))?, folder.path().join("backups"));
    node.start_with(&["--keep-versions=5s".to_owned()], None)?;
    node.wait_ready()?;
    let mut schedule = Command::new(binary("rockpool-node")?);
    schedule.args(["backup", "schedule", "--unencrypted", "--every=1s", "--to"]).arg(&to).arg("--data").arg(&node.data);
    let scheduled = schedule.output()?;
    ensure!(scheduled.status.success(), "{scheduled:?}");
    let person = |name| {
        let device = Device::new(folder.path(), name, &node.address()?)?;
        device.sign_up(name, name, "correct horse battery").map(|_| device)
    };
    let (ann, bob) = (person("ann")?, person("bob")?);
    ann.must(&["pool", "create", "reef", "--mailbox", "on"])?;
    let invite = ann.must(&["pool", "invite", "reef"])?;
    bob.must_with(&["pool", "join", "-"], invite["invite"].as_str().context("an invite")?)?;
    let _open = [ann.open("reef")?, bob.open("reef")?];

    let increments = || Some(to.read_dir().ok()?.next()?.ok()?.path().join("log").read_dir().ok()?.count());
    let (mut writes, mut since) = ((0, 0), Instant::now());
    let quiet = wait_until("a time without writes", DEADLINE, || {
        std::thread::sleep(Duration::from_millis(200));
        let counted = (log_syncs(&node)?, increments()?);
        if counted != writes {
            (writes, since) = (counted, Instant::now());
        }
        (since.elapsed() > QUIET_TIME).then_some(())
    });
    quiet.with_context(|| format!("log syncs and incremental backups: {writes:?}"))?;
    node.token()?;
    // The timeout is less than the minute after which an idle cluster writes one anyway.
    wait_until("a backup of the change", Duration::from_secs(7), || increments().filter(|count| *count > writes.1))
        .map(drop)
}

#[test]
fn a_volume_of_the_pods_group_is_accepted_at_each_mount() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut node = Node::new(&folder.path().join("volume"))?;
    fs::create_dir_all(node.data.join("lost+found"))?;
    fs::create_dir_all(node.data.join("store/lost+found/#12"))?;
    // Without the privilege, the user's own group stands in.
    let _ = chown(&node.data, None, Some(54_321));
    for _ in 0..2 {
        ensure!(Command::new("chmod").args(["-R", "g+rwX"]).arg(&node.data).status()?.success());
        fs::set_permissions(&node.data, Permissions::from_mode(0o2775))?;
        node.start(None)?;
        node.wait_ready()?;
        node.token()?;
        assert_eq!(node.pgpass().metadata()?.mode() & 0o777, 0o600);
        node.kill9()?;
    }
    Ok(())
}
