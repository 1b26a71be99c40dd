//! Tests that a node gets out of a full disk by itself. They need the right to mount a small file system.

use anyhow::{Context, Result, ensure};
use rockpool_e2e::node::http_get;
use rockpool_e2e::{Cluster, Node, SmallDisk, sql, wait_until};
use std::io::Write;
use std::path::Path;
use std::time::Duration;
use tokio::runtime::Runtime;

const DISK_BYTES: u64 = 32 << 20;
const ROW_BYTES: usize = 32 << 10;
const EXPECTED: Duration = Duration::from_secs(30);
const DISK_FULL: &str = "53100";

/// A node with a disk of its own. The node is declared first, so that it is stopped before the disk is unmounted.
struct Subject {
    node: Node,
    disk: SmallDisk,
    runtime: Runtime,
}

impl Subject {
    /// Returns `None` if no file system can be mounted.
    fn start(root: &Path) -> Result<Option<Subject>> {
        let disk = SmallDisk::new(&root.join("disk"), DISK_BYTES, DISK_BYTES)?;
        if disk.file_bytes_max().is_some() {
            eprintln!("skipped: no tmpfs can be mounted");
            return Ok(None);
        }
        let mut node = Node::new(&disk.path.join("node"))?;
        node.log = root.join("node.log");
        node.start(None)?;
        node.wait_ready()?;
        let subject =
            Subject { node, disk, runtime: tokio::runtime::Builder::new_current_thread().enable_all().build()? };
        subject.execute("CREATE TABLE heap (id int8 PRIMARY KEY, content bytea); CREATE TABLE notes (id serial)")?;
        Ok(Some(subject))
    }

    fn execute(&self, statements: &str) -> Result<()> {
        self.runtime.block_on(async { Ok(sql::connect(&self.node).await?.batch_execute(statements).await?) })
    }

    /// Runs a command on the node's folder, and returns its output if it succeeds.
    fn command(&self, line: &str) -> Result<String> {
        let mut command = std::process::Command::new(rockpool_e2e::process::binary("rockpool-node")?);
        let output = command.args(line.split(' ')).env("ROCKPOOL_DATA", &self.node.data).output()?;
        ensure!(output.status.success(), "{line}: {output:?}");
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Takes nearly all the space besides the reserve, as another program would.
    fn add_ballast(&self) -> Result<()> {
        let mut file = std::fs::File::create(self.disk.path.join("ballast"))?;
        wait_until("a full disk", EXPECTED, || {
            let free_bytes = rustix::fs::statvfs(&self.disk.path).ok()?.f_bavail as usize * 4096;
            if self.metric("rockpool_disk_full")? == 1 {
                return Some(());
            }
            let reserve_bytes = self.node.data.join("store/reserve").metadata().ok()?.len() as usize;
            file.write_all(&vec![1; (free_bytes + reserve_bytes).saturating_sub(2 << 20).min(free_bytes)]).ok()?;
            None
        })
    }

    fn metric(&self, name: &str) -> Option<u64> {
        let (_, text) = http_get(&self.node.http, "/metrics").ok()?;
        text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
    }

    fn wait_until_full(&self, is_full: bool) -> Result<()> {
        let is_reached = || {
            let (full, reserve_bytes) =
                (self.metric("rockpool_disk_full")?, self.metric("rockpool_disk_reserve_bytes")?);
            (full == u64::from(is_full) && (reserve_bytes == 0) == is_full).then_some(())
        };
        let process = self.node.process.as_ref().context("the node runs")?;
        wait_until(&format!("full = {is_full}"), EXPECTED, is_reached)
            .map_err(|error| process.error_with_log(&error.to_string()))
    }

    /// Inserts incompressible rows until they have been refused for a second, and returns their number.
    fn fill(&self) -> Result<i64> {
        let client = self.runtime.block_on(sql::connect(&self.node))?;
        let (mut content, mut rows, mut refusals) = (vec![0; ROW_BYTES], 0i64, 0);
        let mut insert = || {
            blake3::Hasher::new().update(&rows.to_le_bytes()).finalize_xof().fill(&mut content);
            match self.runtime.block_on(client.execute("INSERT INTO heap VALUES ($1, $2)", &[&rows, &content])) {
                Ok(_) => (rows, refusals) = (rows + 1, 0),
                Err(error) if error.code().is_some_and(|state| state.code() == DISK_FULL) => refusals += 1,
                Err(error) => return Some(Err(error)),
            }
            (refusals == 100).then_some(Ok(rows))
        };
        Ok(wait_until("a full disk", EXPECTED, &mut insert)??)
    }
}

#[test]
fn node_that_filled_its_disk_gets_out_by_drop_truncate_or_delete() -> Result<()> {
    let free_space = |statement: &str| {
        let root = tempfile::tempdir()?;
        let Some(subject) = Subject::start(root.path())? else { return Ok(()) };
        let rows = subject.fill()?;
        ensure!(rows as u64 * ROW_BYTES as u64 > DISK_BYTES * 6 / 10, "{rows} rows: the log took their space");
        subject.execute(statement)?;
        let is_free = || (rustix::fs::statvfs(&subject.disk.path).ok()?.f_bavail * 4096 > DISK_BYTES / 4).then_some(());
        wait_until("the space of the rows", EXPECTED, is_free)?;
        subject.wait_until_full(false)?;
        subject.execute("INSERT INTO notes DEFAULT VALUES")
    };
    std::thread::scope(|scope| {
        let statements = ["DROP TABLE heap", "TRUNCATE heap", "DELETE FROM heap WHERE id < 500"];
        let runs = statements.map(|statement| scope.spawn(move || free_space(statement).context(statement)));
        runs.into_iter().try_for_each(|run| run.join().expect("the thread does not panic"))
    })
}

#[test]
fn node_starts_and_serves_reads_on_a_disk_that_another_program_filled() -> Result<()> {
    let root = tempfile::tempdir()?;
    let Some(mut subject) = Subject::start(root.path())? else { return Ok(()) };
    subject.execute("INSERT INTO heap VALUES (1, 'one')")?;
    subject.node.kill9()?;
    let ballast = subject.disk.path.join("ballast");
    let mut file = std::fs::File::create(&ballast)?;
    while file.write_all(&[1; 4096]).is_ok() {}
    drop(file);

    subject.node.start(None)?;
    subject.wait_until_full(true)?;
    wait_until("a read", EXPECTED, || subject.execute("SELECT 1 / count(*) FROM heap").ok())?;
    let refusal = subject.execute("INSERT INTO heap VALUES (2, 'two')").err().context("the disk is full")?;
    let refusal = refusal.downcast_ref::<tokio_postgres::Error>().and_then(|error| error.as_db_error());
    assert_eq!(refusal.map(|error| error.code().code()), Some(DISK_FULL), "{refusal:?}");
    assert!(
        http_get(&subject.node.http, "/ready").is_ok_and(|(status, text)| status == 503 && text.contains("is full"))
    );

    // Once the released reserve is gone too, a start fails. It must then not promise to go on.
    subject.node.kill9()?;
    let mut file = std::fs::File::options().append(true).open(&ballast)?;
    while file.write_all(&[1; 4096]).is_ok() {}
    drop(file);
    let output = subject.node.start_command()?.output()?;
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(1) && text.contains("is full") && !text.contains("by itself"), "{output:?}");

    std::fs::remove_file(ballast)?;
    subject.node.start(None)?;
    subject.node.wait_ready()?;
    subject.wait_until_full(false)?;
    subject.execute("INSERT INTO heap VALUES (2, 'two'); SELECT 1 / count(*) FROM heap WHERE id = 1")
}

#[test]
fn a_full_node_is_administered_and_backs_up_a_table_until_it_is_dropped() -> Result<()> {
    let root = tempfile::tempdir()?;
    let Some(subject) = Subject::start(root.path())? else { return Ok(()) };
    let (to, copy) = (root.path().join("to"), root.path().join("copy"));
    subject.execute(
        "CREATE ROLE app LOGIN; INSERT INTO meta.accounts (account_id, login_name, login_key, display_name, created_at)
         VALUES (gen_random_uuid(), 'bob', 'bob', 'Bob', now())",
    )?;
    subject.execute("BEGIN; INSERT INTO heap VALUES (1, 'one'); PREPARE TRANSACTION 'one'")?;
    subject.command(&format!("backup schedule --to {} --unencrypted --every 1h", to.display()))?;
    wait_until("a backup", EXPECTED, || subject.command("backup status").ok().filter(|it| it.contains("up to")))?;
    subject.add_ballast()?;

    subject.command("accounts suspend bob")?;
    subject.execute("ALTER ROLE app NOLOGIN")?;
    assert!(subject.execute("BEGIN; ALTER ROLE app LOGIN; INSERT INTO heap VALUES (2, 'two'); COMMIT").is_err());
    assert!(subject.execute("BEGIN; INSERT INTO heap VALUES (2, 'two'); PREPARE TRANSACTION 'two'").is_err());

    // While the destination fails, early collection goes as far as the last backup, and no further.

    let broken = root.path().join("broken");
    let swap =
        || rustix::fs::renameat_with(rustix::fs::CWD, &broken, rustix::fs::CWD, &to, rustix::fs::RenameFlags::EXCHANGE);
    std::fs::write(&broken, "")?;
    swap()?;
    subject.execute("COMMIT PREPARED 'one'")?;
    let feed = subject.command("changes --until-now")?;
    let checkpoint: serde_json::Value = serde_json::from_str(feed.lines().last().context("a checkpoint")?)?;
    let before_drop = checkpoint["cursor"].as_str().context("a cursor")?;
    subject.execute("DROP TABLE heap")?;
    let is_collected = || subject.command(&format!("changes --until-now --after {before_drop}")).err();
    assert!(rockpool_e2e::process::within(Duration::from_secs(8), is_collected).is_none());
    let names_way_out = |error: &anyhow::Error| error.to_string().contains("schedule --off");
    wait_until("the advice", EXPECTED, || subject.command("backup status").err().filter(names_way_out))?;
    swap()?;
    wait_until("the collection", EXPECTED, is_collected)?;

    subject.command(&format!("restore --from {} --at {before_drop} --data {}", to.display(), copy.display()))?;
    let mut restored = Node::new(&copy)?;
    restored.start(None)?;
    restored.wait_ready()?;
    sql::run_transaction(&restored, "SELECT 1 / count(*) FROM heap")
}

#[test]
fn a_full_leader_hands_over() -> Result<()> {
    let root = tempfile::tempdir()?;
    let Some(subject) = Subject::start(root.path())? else { return Ok(()) };
    let mut other = Node::new(&root.path().join("other"))?;
    other.start(Some((&subject.node.grpc, &subject.node.token()?)))?;
    other.wait_ready()?;
    let others = Cluster { nodes: vec![other] };
    others.wait_voters(2)?;
    subject.add_ballast()?;
    sql::run_transaction(&others.nodes[others.leader()?], "INSERT INTO notes DEFAULT VALUES")
}
