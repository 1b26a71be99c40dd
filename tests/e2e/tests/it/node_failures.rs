//! End-to-end tests of failures that an operator can meet. Each must give a helpful message and a distinct exit status,
//! and lose no acknowledged write.

use anyhow::{Context, Result};
use rockpool_e2e::node::http_get;
use rockpool_e2e::process::within;
use rockpool_e2e::{Cluster, Node, Process, SmallDisk, sql, wait_until};
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio_postgres::Client;

/// The time limit within which a node must exit when it refuses to start.
const REFUSAL_DEADLINE: Duration = Duration::from_secs(20);

fn runtime() -> Result<tokio::runtime::Runtime> {
    Ok(tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?)
}

/// Runs a command that must fail, and returns its exit status and output.
fn run_failing(folder: &Path, command: Command) -> Result<(i32, String)> {
    let log = folder.join("refusal.log");
    let _ = std::fs::remove_file(&log);
    let status = Process::start("refused", command, &log, false)?.wait(REFUSAL_DEADLINE)?;
    Ok((status.code().context("it was ended by a signal")?, std::fs::read_to_string(&log)?))
}

#[track_caller]
fn assert_refused(refusal: Result<(i32, String)>, code: i32, sentence: &str) {
    let (found, text) = refusal.expect("the command exits with a message");
    assert!(text.contains(sentence), "{text:?} lacks {sentence:?}");
    assert_eq!(found, code, "{text}");
}

#[test]
fn port_conflict_error_names_the_flag_to_change() -> Result<()> {
    let folder = tempfile::tempdir()?;
    for flag in ["--grpc", "--pg", "--http"] {
        let taken = TcpListener::bind("127.0.0.1:0")?;
        let mut node = Node::new(&folder.path().join("node"))?;
        let address = taken.local_addr()?;
        match flag {
            "--grpc" => node.grpc = address.to_string(),
            "--pg" => node.pg_port = address.port(),
            _ => node.http = address.to_string(),
        }
        let sentence = format!("{address} is in use by another program; choose another address with {flag}");
        assert_refused(run_failing(folder.path(), node.start_command()?), 4, &sentence);
    }
    // The failed starts left the folder usable.
    let mut node = Node::new(&folder.path().join("node"))?;
    node.start(None)?;
    node.wait_ready()
}

#[test]
fn node_restarted_without_flags_reuses_its_addresses() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut node = Node::new(&folder.path().join("node"))?;
    node.start(None)?;
    node.wait_ready()?;
    node.kill9()?;
    let mut command = Command::new(rockpool_e2e::process::binary("rockpool-node")?);
    command.arg("start").arg("--data").arg(&node.data);
    node.process = Some(Process::start("again", command, &node.log, false)?);
    node.wait_ready()
}

#[test]
fn scrub_reports_result_and_fails_for_unreachable_node() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut node = Node::new(&folder.path().join("node"))?;
    node.start(None)?;
    node.wait_ready()?;
    let output = node.run(&["scrub"])?;
    assert!(output.status.success() && output.stdout.ends_with(b"MiB: sound\n"), "{output:?}");
    node.kill9()?;
    let output = node.run(&["scrub"])?;
    assert!(output.status.code() == Some(4) && output.stdout.starts_with(b"n1: not scrubbed"), "{output:?}");
    Ok(())
}

#[test]
fn invalid_setting_error_names_its_line() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let config = folder.path().join("node.toml");
    let start = || -> Result<Command> {
        let mut command = Command::new(rockpool_e2e::process::binary("rockpool-node")?);
        command.arg("start").arg("--data").arg(folder.path().join("data")).arg("--config").arg(&config);
        Ok(command)
    };
    std::fs::write(&config, "# ports\ngrpc = \"127.0.0.1:0\"\ngprc = \"127.0.0.1:0\"\n")?;
    let sentence = "node.toml, line 3: `gprc` is not a setting; did you mean `grpc`?";
    assert_refused(run_failing(folder.path(), start()?), 2, sentence);
    std::fs::write(&config, "grpc = \"127.0.0.1:0\"\npg = \"nowhere\"\n")?;
    assert_refused(run_failing(folder.path(), start()?), 2, "node.toml, line 2: `nowhere` can't be the value of `pg`");
    assert!(!folder.path().join("data").exists(), "bad settings touch nothing");
    Ok(())
}

#[test]
fn rejects_data_folder_that_is_in_use_foreign_or_wiped() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = Cluster::start(folder.path(), 1)?;
    let first = &cluster.nodes[0];

    // Rejects a second process on a folder that is in use.
    let mut second = Node::new(&first.data)?;
    let pid = first.process.as_ref().context("the node is not running")?.pid();
    let sentence = format!("is in use by another rockpool-node process (process {pid})");
    assert_refused(run_failing(folder.path(), second.start_command()?), 3, &sentence);

    // Rejects a data folder that belongs to another cluster.
    let mut other = Node::new(&folder.path().join("other"))?;
    other.start(None)?;
    other.wait_ready()?;
    other.process.take().context("the node is not running")?.terminate(Duration::from_secs(10))?;
    let mut joins = other.start_command()?;
    let token = folder.path().join("token");
    std::fs::write(&token, first.token()?)?;
    joins.args(["--join", &first.grpc, "--token-file"]).arg(&token);
    assert_refused(run_failing(folder.path(), joins), 3, "the token lets into another cluster");
    // The rejected folder is undamaged.
    other.start(None)?;
    other.wait_ready()?;

    // Rejects a wiped store whose identity has already voted in Raft.
    other.kill9()?;
    for store in ["state", "log"] {
        std::fs::remove_dir_all(other.data.join("store").join(store))?;
    }
    second.data = other.data.clone();
    assert_refused(run_failing(folder.path(), second.start_command()?), 3, "its store is gone");
    Ok(())
}

#[test]
fn sigterm_lets_open_work_finish_and_hands_leadership_over() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::start(folder.path(), 3)?;
    let leader = cluster.leader()?;
    let runtime = runtime()?;
    let at_leader = runtime.block_on(sql::connect(&cluster.nodes[leader]))?;
    runtime.block_on(at_leader.batch_execute("CREATE TABLE drained (id int8 PRIMARY KEY)"))?;
    runtime.block_on(at_leader.batch_execute("BEGIN; INSERT INTO drained VALUES (1)"))?;

    let began = Instant::now();
    let mut stopping = cluster.nodes[leader].process.take().context("the node is not running")?;
    stopping.signal(rustix::process::Signal::TERM)?;
    // The node stops accepting connections and gives up leadership, but keeps running while a transaction is open.
    let port = cluster.nodes[leader].pg_port;
    wait_until("the listener to close", Duration::from_secs(5), || {
        std::net::TcpStream::connect(("127.0.0.1", port)).is_err().then_some(())
    })?;
    let next = cluster.leader()?;
    assert_ne!(next, leader);
    let ended = within(Duration::from_millis(500), || (!stopping.is_running()).then_some(()));
    assert!(ended.is_none(), "the node did not wait for the open transaction");
    runtime.block_on(at_leader.batch_execute("INSERT INTO drained VALUES (2); COMMIT"))?;
    let status = stopping.wait(Duration::from_secs(10))?;
    assert!(status.success(), "{status}: {}", stopping.log_tail());
    assert!(began.elapsed() < Duration::from_secs(10), "{:?}", began.elapsed());

    let at_next = runtime.block_on(sql::connect(&cluster.nodes[next]))?;
    let rows: i64 = runtime.block_on(at_next.query_one("SELECT count(*) FROM drained", &[]))?.get(0);
    assert_eq!(rows, 2);
    Ok(())
}

#[test]
fn sighup_stops_node_gracefully_and_closed_stdout_does_not_panic() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut node = Node::new(&folder.path().join("node"))?;
    node.start(None)?;
    node.wait_ready()?;
    // `status` must succeed without an error message when its standard output is a closed pipe.
    let mut unread = Command::new(rockpool_e2e::process::binary("rockpool-node")?);
    unread.args(["status", "--data"]).arg(&node.data).stdout(std::process::Stdio::piped());
    unread.stderr(std::process::Stdio::piped());
    let mut unread = unread.spawn()?;
    drop(unread.stdout.take());
    let said = unread.wait_with_output()?;
    assert!(said.status.success() && said.stderr.is_empty(), "{}", String::from_utf8_lossy(&said.stderr));

    let mut process = node.process.take().context("the node is not running")?;
    process.signal(rustix::process::Signal::HUP)?;
    let status = process.wait(Duration::from_secs(10))?;
    assert!(status.success(), "{status}: {}", process.log_tail());
    Ok(())
}

#[test]
fn full_disk_under_raft_log_pauses_writes_until_space_is_freed() -> Result<()> {
    fill_the_disk(12 << 20, "the Raft log in")
}

/// The disk is large enough for the state store to flush and compact many times before it is full.
#[test]
fn full_disk_under_state_store_pauses_writes_until_space_is_freed() -> Result<()> {
    fill_the_disk(56 << 20, "the state in")
}

fn fill_the_disk(disk_bytes: u64, words: &str) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut disk = SmallDisk::new(&folder.path().join("disk"), disk_bytes, 6 << 20)?;
    let mut node = Node::new(&disk.path.join("node"))?;
    node.log = folder.path().join("node.log");
    node.file_bytes_max = disk.file_bytes_max();
    node.start(None)?;
    node.wait_ready()?;

    let runtime = runtime()?;
    let (filler, other) = (runtime.block_on(sql::connect(&node))?, runtime.block_on(sql::connect(&node))?);
    runtime.block_on(other.batch_execute(
        "CREATE TABLE heap (id int8 PRIMARY KEY, content bytea); CREATE TABLE notes (id int8 PRIMARY KEY)",
    ))?;
    let enough = Arc::new(AtomicBool::new(false));
    let filling = runtime.spawn({
        let enough = enough.clone();
        async move {
            let (mut content, mut id) = (vec![0; 256 << 10], 0i64);
            while id < 4096 && !enough.load(Ordering::SeqCst) {
                blake3::Hasher::new().update(&id.to_le_bytes()).finalize_xof().fill(&mut content);
                match filler.execute("INSERT INTO heap VALUES ($1, $2)", &[&id, &content]).await {
                    Ok(_) => id += 1,
                    // A large row is refused before the disk is full, so smaller ones fill the rest.
                    Err(error) if error.code().is_some_and(|state| state.code() == "53100") => {
                        content.truncate((content.len() / 2).max(16 << 10));
                    }
                    Err(_) => break,
                }
            }
            id
        }
    });
    let is_mounted = node.file_bytes_max.is_none();
    let said = wait_until("the node says that it can't write", Duration::from_secs(30), || {
        let (status, text) = http_get(&node.http, "/ready").ok()?;
        (status == 503 && (text.contains(words) || !is_mounted && text.contains(disk.full_text()))).then_some(text)
    })?;
    assert!(said.contains(disk.full_text()) && said.contains("goes on by itself"), "{said}");
    let mut ids = 0i64..;
    let mut note = || runtime.block_on(other.execute("INSERT INTO notes VALUES ($1)", &[&ids.next()]));
    // A compaction can make the disk full for just a moment, so the filling goes on until a small write is refused.
    let refusal = wait_until("a refused write", Duration::from_secs(30), || note().err())?;
    enough.store(true, Ordering::SeqCst);
    assert_eq!(
        refusal.code().map(|state| state.code()),
        Some(if is_mounted { "53100" } else { "58000" }),
        "{refusal:?}"
    );

    disk.enlarge()?;
    // A file size limit cannot be lifted for a running process, so writes resume only on a mounted disk.
    if is_mounted {
        let mut last = None;
        let resumed = wait_until("writes go on", Duration::from_secs(10), || note().map_err(|it| last = Some(it)).ok());
        resumed.with_context(|| format!("{last:?}\n{}", std::fs::read_to_string(&node.log).unwrap_or_default()))?;
    }
    node.kill9()?;
    let acknowledged = runtime.block_on(filling)?;
    assert!(acknowledged > 0);
    assert!(std::fs::read_to_string(&node.log)?.contains("writes have stopped"));
    node.file_bytes_max = None;
    node.start(None)?;
    node.wait_ready()?;
    let ids: Vec<i64> = runtime.block_on(async {
        let rows = sql::connect(&node).await?.query("SELECT id FROM heap ORDER BY id", &[]).await?;
        anyhow::Ok(rows.iter().map(|row| row.get(0)).collect())
    })?;
    // The last row may have been committed without an acknowledgement.
    assert!(ids.len() as i64 >= acknowledged && ids.len() as i64 <= acknowledged + 1, "{acknowledged}: {ids:?}");
    assert!(ids.iter().zip(0..).all(|(id, wanted)| *id == wanted), "{ids:?}");
    Ok(())
}

/// Inserts numbers through one node, reconnecting as needed, and returns those that were acknowledged.
async fn insert_until_stopped(
    node: (std::path::PathBuf, u16),
    first: i64,
    step: i64,
    stop: Arc<AtomicBool>,
) -> Vec<i64> {
    let mut acknowledged = Vec::new();
    let mut client: Option<Client> = None;
    let mut id = first;
    while !stop.load(Ordering::SeqCst) {
        let Some(open) = &client else {
            client = sql::connect_at(&node.0, node.1).await.ok();
            if client.is_none() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            continue;
        };
        match open.execute("INSERT INTO numbers VALUES ($1)", &[&id]).await {
            Ok(_) => acknowledged.push(id),
            // The outcome is unknown, so the number is neither recorded nor reused.
            Err(_) => client = None,
        }
        id += step;
    }
    acknowledged
}

#[test]
fn every_node_killed_in_turn_under_load_loses_no_acknowledged_row() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::start(folder.path(), 3)?;
    let runtime = runtime()?;
    runtime.block_on(async {
        let client = sql::connect(&cluster.nodes[0]).await?;
        client.batch_execute("CREATE TABLE numbers (id int8 PRIMARY KEY)").await?;
        anyhow::Ok(())
    })?;
    let stop = Arc::new(AtomicBool::new(false));
    let nodes = cluster.nodes.iter().map(|node| (node.data.clone(), node.pg_port));
    let writers: Vec<_> =
        nodes.zip(0..).map(|(node, at)| runtime.spawn(insert_until_stopped(node, at, 3, stop.clone()))).collect();

    let count = |node: &Node| -> Option<i64> {
        let counting =
            async { sql::connect(node).await.ok()?.query_one("SELECT count(*) FROM numbers", &[]).await.ok() };
        runtime
            .block_on(async { tokio::time::timeout(Duration::from_secs(5), counting).await.ok()? })
            .map(|row| row.get(0))
    };
    for victim in 0..3 {
        let survivor = (victim + 1) % 3;
        let rows = wait_until("rows", Duration::from_secs(10), || count(&cluster.nodes[survivor]))?;
        cluster.nodes[victim].kill9()?;
        wait_until("rows from the others", Duration::from_secs(20), || {
            count(&cluster.nodes[survivor]).filter(|now| *now > rows + 20)
        })?;
        cluster.nodes[victim].start(None)?;
        cluster.nodes[victim].wait_ready()?;
    }
    // Kills all nodes at once, as in a power failure.
    for node in &mut cluster.nodes {
        node.kill9()?;
    }
    for node in &mut cluster.nodes {
        node.start(None)?;
    }
    for node in &mut cluster.nodes {
        node.wait_ready()?;
    }
    stop.store(true, Ordering::SeqCst);
    let mut acknowledged = Vec::new();
    for writer in writers {
        acknowledged.extend(runtime.block_on(writer)?);
    }
    assert!(acknowledged.len() > 100, "only {} rows were acknowledged", acknowledged.len());
    for node in &cluster.nodes {
        let rows = runtime
            .block_on(async { anyhow::Ok(sql::connect(node).await?.query("SELECT id FROM numbers", &[]).await?) })?;
        let stored: std::collections::BTreeSet<i64> = rows.iter().map(|row| row.get(0)).collect();
        let lost: Vec<_> = acknowledged.iter().filter(|id| !stored.contains(id)).collect();
        assert!(lost.is_empty(), "{} of {} lost: {lost:?}", lost.len(), acknowledged.len());
    }
    Ok(())
}

#[test]
fn node_without_quorum_reports_not_ready_and_recovers() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::start(folder.path(), 3)?;
    cluster.nodes[0].kill9()?;
    cluster.nodes[1].kill9()?;
    let http = cluster.nodes[2].http.clone();
    wait_until("/ready to say no", Duration::from_secs(15), || {
        let (status, text) = rockpool_e2e::node::http_get(&http, "/ready").ok()?;
        (status == 503 && !text.trim().is_empty()).then_some(())
    })?;
    cluster.nodes[0].start(None)?;
    cluster.nodes[0].wait_ready()?;
    cluster.nodes[2].wait_ready()
}
