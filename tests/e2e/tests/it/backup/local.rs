//! `backup --local`: data comes out of a folder whose cluster has no majority, or whose files are damaged.

use super::query_text;
use super::support::{copy_folder, expect, field, flip_bit, list, read_tree, start_node, stop_node};
use anyhow::{Context, Result};
use rockpool_e2e::{Cluster, Node, sql};
use std::fs;
use std::path::{Path, PathBuf};

/// Most of the table file is `big`, which lies between two small tables.
const FILL_SQL: [&str; 4] = [
    "CREATE TABLE early (id int PRIMARY KEY); CREATE TABLE big (id int PRIMARY KEY, filler text);
     CREATE TABLE late (id int PRIMARY KEY, note text)",
    "INSERT INTO early VALUES (1); INSERT INTO big SELECT n, md5(n::text) || md5((-n)::text) FROM generate_series(1, 3000) n",
    "INSERT INTO late VALUES (1, 'marked write, twice so that one lies within a sector: marked write')",
    "INSERT INTO late VALUES (2, 'last write')",
];
const COUNTS_SQL: &str =
    "SELECT concat_ws(' ', (SELECT count(*) FROM early), (SELECT count(*) FROM big), (SELECT count(*) FROM late))";

async fn fill(node: &Node) -> Result<()> {
    let client = sql::connect(node).await?;
    for statements in FILL_SQL {
        client.batch_execute(statements).await?;
    }
    Ok(())
}

/// Restores the backup `name`, and returns the row counts of the three tables.
async fn restored_counts(root: &Path, name: &str, flags: &str) -> Result<String> {
    expect(root, &format!("restore --from {name} --data {name}-restored {flags}"), 0, "new cluster")?;
    let node = start_node(&root.join(format!("{name}-restored")))?;
    query_text(&sql::connect(&node).await?, COUNTS_SQL).await
}

/// Damages a copy of the folder `node`, backs it up as `name`, and checks that the backup changed nothing in it.
fn back_up_damaged(
    root: &Path,
    name: &str,
    damage: impl FnOnce(&Path) -> Result<()>,
    status: i32,
    words: &str,
) -> Result<String> {
    let copy = root.join(format!("{name}-source"));
    copy_folder(&root.join("node"), &copy)?;
    damage(&copy)?;
    let before = read_tree(&copy)?;
    let said = expect(root, &format!("backup --local --data {name}-source --to {name}"), status, words)?;
    assert!(read_tree(&copy)? == before, "{name}: the folder was changed");
    Ok(said)
}

fn flip_bit_in_log(data: &Path, text: &str) -> Result<()> {
    let find = |bytes: &[u8]| bytes.windows(text.len()).position(|window| window == text.as_bytes());
    let log = read_tree(&data.join("store/log"))?;
    let (path, place) =
        log.iter().find_map(|(path, bytes)| Some((path, find(bytes)?))).context("the text in the log")?;
    flip_bit(path, |_| place)
}

fn largest_table_file(data: &Path) -> Result<PathBuf> {
    let files = read_tree(&data.join("store/state"))?.into_iter();
    let tables = files.filter(|(path, _)| path.extension().is_some_and(|extension| extension == "sst"));
    Ok(tables.max_by_key(|(_, bytes)| bytes.len()).context("a table file")?.0)
}

fn flip_bit_in_table_file(data: &Path) -> Result<()> {
    flip_bit(&largest_table_file(data)?, |bytes| bytes.len() / 2)
}

#[tokio::test]
async fn survivor_of_three_gives_every_acknowledged_row_running_or_stopped() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (root, mut cluster) = (folder.path(), Cluster::start(folder.path(), 3)?);
    let mut survivor = cluster.nodes.remove(cluster.leader()?);
    fill(&survivor).await?;
    // The read makes the survivor catch up, in case it has lost the leadership.
    assert_eq!(query_text(&sql::connect(&survivor).await?, COUNTS_SQL).await?, "1 3000 2");
    drop(cluster);
    let data = survivor.data.display().to_string();
    expect(root, &format!("backup --local --data {data} --to running"), 0, "is written")?;
    assert_eq!(restored_counts(root, "running", "").await?, "1 3000 2");

    survivor.kill9()?;
    expect(root, &format!("backup --data {data} --to online"), 4, "add --local")?;
    let before = read_tree(&survivor.data)?;
    let said = expect(root, &format!("backup --local --data {data} --to stopped"), 0, "last commit")?;
    assert!(read_tree(&survivor.data)? == before && !said.contains("; 0 entries were replayed"), "{said}");
    assert_eq!(restored_counts(root, "stopped", "").await?, "1 3000 2");
    Ok(())
}

#[tokio::test]
async fn damage_in_either_the_log_or_the_state_loses_nothing() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (root, mut node) = (folder.path(), start_node(&folder.path().join("node"))?);
    fill(&node).await?;
    stop_node(&mut node)?;
    let sound = back_up_damaged(root, "sound", |_| Ok(()), 0, "; 0 entries were replayed")?;
    assert!(!sound.contains("damage"), "{sound}");

    type Damage = fn(&Path) -> Result<()>;
    let cases: [(&str, Damage); 7] = [
        ("oldest-segment", |data| flip_bit(&list(&data.join("store/log"))?[0], |_| 2_000)),
        ("head", |data| Ok(fs::remove_file(data.join("store/log/head"))?)),
        ("table-bit", flip_bit_in_table_file),
        ("table-end", |data| flip_bit(&largest_table_file(data)?, |bytes| bytes.len() - 1)),
        ("table-gone", |data| Ok(fs::remove_file(largest_table_file(data)?)?)),
        ("state-gone", |data| Ok(fs::remove_dir_all(data.join("store/state"))?)),
        ("identity-and-log", |data| {
            fs::write(data.join("identity.toml"), "")?;
            flip_bit_in_log(data, "marked write")
        }),
    ];
    for (name, damage) in cases {
        let said = back_up_damaged(root, name, damage, 0, "  damage ")?;
        assert_eq!(field(&said, "fingerprint")?, field(&sound, "fingerprint")?, "{name}");
    }
    assert_eq!(restored_counts(root, "table-bit", "").await?, "1 3000 2");
    Ok(())
}

#[tokio::test]
async fn lost_rows_and_lost_commits_are_named_and_exit_with_5() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (root, mut node) = (folder.path(), start_node(&folder.path().join("node"))?);
    fill(&node).await?;
    node.kill9()?;
    back_up_damaged(root, "commits", |data| flip_bit_in_log(data, "marked write"), 5, "any commits after")?;
    assert_eq!(restored_counts(root, "commits", "--allow-partial").await?, "1 3000 0");

    node.start(None)?;
    node.wait_ready()?;
    stop_node(&mut node)?;
    let both = |data: &Path| flip_bit_in_log(data, "marked write").and_then(|()| flip_bit_in_table_file(data));
    let said = back_up_damaged(root, "rows", both, 5, "PARTIAL")?;
    let losses: Vec<_> = said.lines().filter_map(|line| line.strip_prefix("  lost ")).map(str::trim).collect();
    assert_eq!(losses, ["rows or index entries of table public.big"]);
    expect(root, "backup verify rows", 5, "public.big")?;
    expect(root, "restore --from rows --data refused", 3, "--allow-partial")?;
    let counts = restored_counts(root, "rows", "--allow-partial").await?;
    let counts: Vec<u32> = counts.split(' ').map(str::parse).collect::<Result<_, _>>()?;
    assert!(matches!(counts[..], [1, 2_800..3_000, 2]), "{counts:?}");

    let nothing = |data: &Path| {
        fs::remove_dir_all(data.join("store/log"))?;
        Ok(fs::remove_dir_all(data.join("store/state"))?)
    };
    back_up_damaged(root, "nothing", nothing, 3, "restore an earlier backup")?;
    Ok(())
}

#[test]
fn destination_that_would_not_be_honoured_is_refused() -> Result<()> {
    let (folder, work) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let node = start_node(&folder.path().join("node"))?;
    let data = node.data.display();
    for to in ["-", "s3://", "s3:/bucket/x", "gs://bucket/x", "file:///x", "me@host:x", "~/x"] {
        for command in ["backup", "backup --local", "backup schedule --unencrypted"] {
            expect(work.path(), &format!("{command} --data {data} --to {to}"), 2, "s3://BUCKET/PREFIX")?;
        }
    }
    expect(work.path(), &format!("backup --local --data {data} --to {data}/inside"), 2, "inside the data folder")?;
    assert_eq!(list(work.path())?, Vec::<PathBuf>::new());
    Ok(())
}
