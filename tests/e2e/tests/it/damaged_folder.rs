//! Removes, truncates and corrupts each file of a real data folder in turn. A node must then serve every row, or refuse
//! with advice and leave the other files as they were.

use anyhow::{Context, Result, bail, ensure};
use rockpool_e2e::node::{READY_DEADLINE, http_get};
use rockpool_e2e::{Cluster, Node, sql, wait_until};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::runtime::Runtime;

const STOP_DEADLINE: Duration = Duration::from_secs(10);
/// The rows written in each of a folder's runs. Together they fill more than one log segment.
const ROWS_PER_RUN: i64 = 60;
const RUNS: i64 = 3;

/// A folder's content by relative path. A subfolder has none.
type Files = BTreeMap<PathBuf, Option<Vec<u8>>>;

fn read_files(root: &Path) -> Result<Files> {
    let (mut files, mut folders) = (Files::new(), vec![root.to_owned()]);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder)? {
            let path = entry?.path();
            let content = if path.is_dir() { None } else { Some(fs::read(&path)?) };
            folders.extend(content.is_none().then(|| path.clone()));
            files.insert(path.strip_prefix(root)?.to_owned(), content);
        }
    }
    Ok(files)
}

/// Makes `files` the content of a data folder.
fn write_files(root: &Path, files: &Files) -> Result<()> {
    for entry in fs::read_dir(root)? {
        let path = entry?.path();
        if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }?;
    }
    for (path, content) in files {
        content.as_ref().map_or_else(|| fs::create_dir(root.join(path)), |bytes| fs::write(root.join(path), bytes))?;
    }
    Ok(())
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Damage {
    Remove,
    Truncate,
    Corrupt,
}

/// Returns the files after the damage, or `None` if it would change nothing.
fn with_damage(files: &Files, path: &Path, damage: Damage) -> Option<Files> {
    let mut files = files.clone();
    if damage == Damage::Remove {
        files.retain(|other, _| !other.starts_with(path));
        return Some(files);
    }
    let bytes = files.get_mut(path)?.as_mut().filter(|bytes| !bytes.is_empty())?;
    // Aim at the middle of the data, rather than at preallocated zeros.
    let middle = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0) / 2;
    if damage == Damage::Truncate {
        bytes.truncate(middle)
    } else {
        bytes[middle] ^= 0x81
    }
    Some(files)
}

enum Outcome {
    Served(i64),
    /// The exit status and the last line of output.
    Ended(Option<i32>, String),
}

struct Subject {
    node: Node,
    runtime: Runtime,
    /// A folder with intact credentials for SQL clients.
    credentials: PathBuf,
}

impl Subject {
    /// Runs a single node several times, and returns it with its files after the last run.
    fn create(root: &Path, killed: bool) -> Result<(Subject, Files)> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let mut node = Node::new(&root.join("node"))?;
        for run in 1..=RUNS {
            node.start(None)?;
            node.wait_ready()?;
            runtime.block_on(async {
                let client = sql::connect(&node).await?;
                client.batch_execute("CREATE TABLE IF NOT EXISTS notes (id int8 PRIMARY KEY, text text)").await?;
                for id in (run - 1) * ROWS_PER_RUN..run * ROWS_PER_RUN {
                    let text = blake3::hash(&id.to_le_bytes()).to_hex().repeat(30);
                    client.execute("INSERT INTO notes VALUES ($1, $2)", &[&id, &text]).await?;
                }
                anyhow::Ok(())
            })?;
            let mut process = node.process.take().context("the node runs")?;
            if killed && run == RUNS { process.kill9()? } else { ensure!(process.terminate(STOP_DEADLINE)?.success()) }
        }
        let credentials = root.join("credentials");
        fs::create_dir(&credentials)?;
        for name in ["pgpass", "ca.crt"] {
            fs::copy(node.data.join(name), credentials.join(name))?;
        }
        let mut files = read_files(&node.data)?;
        // The reserve has no content, and would only make each copy of the folder larger.
        files.insert("store/reserve".into(), Some(vec![0; 2]));
        Ok((Subject { node, runtime, credentials }, files))
    }

    /// Starts the node, counts the rows if it gets that far, and kills it.
    fn start(&mut self) -> Result<Outcome> {
        fs::write(&self.node.log, "")?;
        self.node.start(None)?;
        let mut process = self.node.process.take().context("the node was started")?;
        let count = async || {
            let client = sql::connect_at(&self.credentials, self.node.pg_port).await?;
            anyhow::Ok(client.query_one("SELECT count(*) FROM notes WHERE length(text) = 1920", &[]).await?.get(0))
        };
        let rows = wait_until("the rows or an exit", READY_DEADLINE, || match process.is_running() {
            false => Some(None),
            true if http_get(&self.node.http, "/ready").ok()?.0 == 200 => self.runtime.block_on(count()).ok().map(Some),
            true => None,
        });
        Ok(match rows.map_err(|error| process.error_with_log(&error.to_string()))? {
            Some(rows) => Outcome::Served(rows),
            None => {
                let status = process.wait(STOP_DEADLINE)?.code();
                let output = fs::read_to_string(&self.node.log)?;
                Outcome::Ended(status, output[output.rfind("rockpool-node: ").unwrap_or(0)..].to_owned())
            }
        })
    }

    /// Starts the node twice on a damaged copy of `whole`. Returns the refusal, or `None` if it served every row.
    fn try_damage(&mut self, whole: &Files, damaged: &Files, path: &Path) -> Result<Option<String>> {
        write_files(&self.node.data, damaged)?;
        let text = match [self.start()?, self.start()?] {
            [Outcome::Served(first), Outcome::Served(second)] => {
                ensure!([first, second] == [RUNS * ROWS_PER_RUN; 2], "it served {first} and {second} rows");
                return Ok(None);
            }
            // Invalid settings have an exit status of their own, and the message names the line.
            [Outcome::Ended(Some(2), _), Outcome::Ended(Some(2), text)] if text.contains("rockpool.toml") => text,
            [Outcome::Ended(Some(3), _), Outcome::Ended(Some(3), text)] => text,
            [Outcome::Ended(Some(3), _), Outcome::Ended(status, text)] | [Outcome::Ended(status, text), _] => {
                bail!("a start ended with {status:?}, and the other did not do the same: {text}")
            }
            [Outcome::Served(_), Outcome::Ended(status, text)] => {
                bail!("the second start ended with {status:?}: {text}")
            }
        };
        let mut after = read_files(&self.node.data)?;
        if after != *damaged {
            // Only a read finds a bad block in a table file, and by then the node is running. It must have lost nothing.
            let changed: Vec<_> =
                after.keys().chain(damaged.keys()).filter(|it| after.get(*it) != damaged.get(*it)).collect();
            ensure!(
                path.extension().is_some_and(|it| it == "sst") && damaged.contains_key(path),
                "{changed:?} changed"
            );
            ensure!(after.insert(path.to_owned(), whole[path].clone()).is_some(), "the table file was deleted");
            write_files(&self.node.data, &after)?;
            ensure!(matches!(self.start()?, Outcome::Served(rows) if rows == RUNS * ROWS_PER_RUN), "rows were lost");
        }
        Ok(Some(text))
    }
}

/// Every damage to every file and subfolder in `make test-all`. Otherwise one to each, in a rotation that `turn` shifts.
fn cases(files: &Files, turn: usize) -> Vec<(&PathBuf, Damage)> {
    let mut cases = Vec::new();
    for (index, path) in files.keys().enumerate() {
        let mut damages = vec![Damage::Remove, Damage::Truncate, Damage::Corrupt];
        damages.retain(|damage| with_damage(files, path, *damage).is_some());
        if std::env::var_os("ROCKPOOL_ALL_CASES").is_none() {
            damages = vec![damages[(index + turn) % damages.len()]];
        }
        cases.extend(damages.into_iter().map(|damage| (path, damage)));
    }
    cases
}

/// Tries each of the [`cases`]. Returns each one's refusal, if any.
fn try_every_damage(killed: bool) -> Result<Vec<(String, Damage, Option<String>)>> {
    let root = tempfile::tempdir()?;
    let (mut subject, whole) = Subject::create(root.path(), killed)?;
    let rescue = format!("`rockpool-node backup --local --data {} --to BACKUP`", subject.node.data.display());
    let remedies =
        [&rescue, "restore a backup", "write the line", "delete tls/node.pem", "rockpool.toml", "--forget all"];
    let (mut outcomes, mut failures) = (Vec::new(), Vec::new());
    for (path, damage) in cases(&whole, usize::from(killed)) {
        // RocksDB's diagnostic logs are all alike.
        let name = path.display().to_string();
        let Some(damaged) = with_damage(&whole, path, damage).filter(|_| !name.contains("LOG.old")) else { continue };
        match subject.try_damage(&whole, &damaged, path) {
            Ok(Some(text)) if text.contains("join again") || !remedies.iter().any(|remedy| text.contains(remedy)) => {
                failures.push(format!("{damage:?} {name}: no advice for a single node: {text}"));
            }
            Ok(refusal) => outcomes.push((name, damage, refusal)),
            Err(error) => failures.push(format!("{damage:?} {name}: {error:#}")),
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(outcomes)
}

#[track_caller]
fn assert_all(outcomes: &[(String, Damage, Option<String>)], name: &str, is_repaired: bool) {
    let matching: Vec<_> = outcomes.iter().filter(|(path, ..)| path.ends_with(name)).collect();
    assert!(!matching.is_empty(), "there is no {name}");
    assert!(matching.iter().all(|(.., refusal)| refusal.is_none() == is_repaired), "{matching:#?}");
}

#[test]
fn any_damage_to_a_stopped_folder_is_repaired_or_refused_without_loss() -> Result<()> {
    let outcomes = try_every_damage(false)?;
    for name in ["state/CURRENT", "state/IDENTITY", "000000000001.segment", "tls/node.key", "nodes.toml", "reserve"] {
        assert_all(&outcomes, name, true);
    }
    for name in [".sst", "log/head", "store", "store/state", "store/log", "ca.crt", "tls/ca.key"] {
        assert_all(&outcomes, name, false);
    }
    Ok(())
}

#[test]
fn any_damage_to_a_killed_folder_is_repaired_or_refused_without_loss() -> Result<()> {
    assert_all(&try_every_damage(true)?, "state/CURRENT", true);
    Ok(())
}

#[test]
fn losses_that_look_like_a_crash_or_a_new_folder_are_refused() -> Result<()> {
    let root = tempfile::tempdir()?;
    let (mut subject, whole) = Subject::create(root.path(), true)?;
    let mut assert_refused = |damaged: Files, cause: &str| {
        let refusal = subject.try_damage(&whole, &damaged, Path::new(""))?;
        ensure!(refusal.as_ref().is_some_and(|text| text.contains(cause)), "{cause}: {refusal:?}");
        Ok(())
    };

    let mut zeroed = whole.clone();
    let segments = zeroed.iter_mut().filter(|(path, _)| path.extension().is_some_and(|it| it == "segment"));
    let newest =
        segments.filter_map(|(_, bytes)| bytes.as_mut()).rfind(|bytes| bytes[0..4] != [0; 4]).context("no log")?;
    let last = newest.iter().rposition(|byte| *byte != 0).context("the segment is empty")?;
    newest[last / 512 * 512..].fill(0);
    assert_refused(zeroed, "it has lost its last writes")?;

    let mut only_keys = with_damage(&whole, Path::new("store"), Damage::Remove).context("there is a store")?;
    only_keys.remove(Path::new("identity.toml"));
    assert_refused(only_keys, "there is no identity.toml")?;

    let mut renumbered = whole.clone();
    let identity = renumbered.get_mut(Path::new("identity.toml")).and_then(Option::as_mut).context("no identity")?;
    *identity = str::from_utf8(identity)?.replace("node = 1", "node = 3").into();
    assert_refused(renumbered, "says that this is n3")
}

#[test]
fn damaged_member_of_a_larger_cluster_is_told_to_join_again() -> Result<()> {
    let root = tempfile::tempdir()?;
    let mut cluster = Cluster::start(root.path(), 2)?;
    let node = &mut cluster.nodes[1];
    node.kill9()?;
    fs::remove_file(node.data.join("store/log/head"))?;
    let output = node.start_command()?.output()?;
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(3) && text.contains("join again") && !text.contains("--local"), "{output:?}");
    Ok(())
}

/// RocksDB's static destructors abort the process if another thread still uses it. The planted one always does.
#[test]
fn a_refused_start_keeps_its_exit_status_by_running_no_static_destructor() -> Result<()> {
    let root = tempfile::tempdir()?;
    let source = "#include <stdlib.h>\n__attribute__((destructor)) static void planted(void) { abort(); }";
    let library = rockpool_e2e::preload::build(root.path(), "destructor", source)?;
    fs::write(root.path().join("rockpool.toml"), "no setting")?;
    let mut node = std::process::Command::new(rockpool_e2e::process::binary("rockpool-node")?);
    let output = node.args(["start", "--data"]).arg(root.path()).env("LD_PRELOAD", library).output()?;
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    Ok(())
}
