//! Time and memory of statements that change every row of a large table. Run it with two sizes: time should grow
//! linearly, and memory not at all.

use crate::engine::postgres::{Postgres, server_can_access};
use crate::report::Report;
use crate::server::{self, SqlEndpoint};
use crate::usage::{peak_resident_mib, wait_until_idle};
use anyhow::{Context, Result, ensure};
use clap::{Args, value_parser};
use futures::SinkExt;
use rockpool_e2e::Cluster;
use std::io::Cursor;
use std::path::Path;
use std::time::Instant;
use tokio_postgres::Client;

/// The benchmark's schema, named so as not to collide with a user's.
const SCHEMA: &str = "rockpool_bench_large";
/// The number of rows in one message of the COPY.
const ROWS_PER_MESSAGE: usize = 1_000;

/// The measured statements in order, and whether each reports all rows as changed.
const STATEMENTS: &[(&str, &str, bool)] = &[
    ("COPY", "COPY source FROM STDIN", true),
    ("INSERT ... SELECT", "INSERT INTO target SELECT * FROM source", true),
    ("UPDATE", "UPDATE target SET amount = amount + 1", true),
    ("CREATE INDEX", "CREATE INDEX ON source (amount)", false),
    ("ADD COLUMN DEFAULT", "ALTER TABLE source ADD COLUMN added int DEFAULT 1", false),
    ("DELETE", "DELETE FROM target", true),
    ("DROP TABLE", "DROP TABLE source", false),
];

#[derive(Args, Debug)]
pub(crate) struct Settings {
    /// How many rows the table has
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u64).range(1..=1_000_000_000))]
    rows: u64,
    /// Also run the statements on `postgres`, a PostgreSQL server that the benchmark starts, or on the server at a URL,
    /// as for `sql`; the schema is rockpool_bench_large
    #[arg(long, value_name = "postgres|URL")]
    against: Option<String>,
}

/// Runs the statements on a new node, and then on the server named by `--against`.
pub(crate) fn run(root: &Path, settings: &Settings, report: &mut Report) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let (mut postgres, rows) = (None, settings.rows);
    let other = match settings.against.as_deref() {
        Some("postgres") => {
            let usable = server_can_access(root.parent().unwrap_or(root))?;
            ensure!(usable, "PostgreSQL's user can't enter {}: choose another folder with --data", root.display());
            Some(postgres.insert(Postgres::start(&root.join("postgres"), 0, &[])?).place.clone())
        }
        url => url.map(|url| SqlEndpoint::Url(url.to_owned())),
    };
    let other = other.map(|place| runtime.block_on(place.connect())).transpose().context("the server of --against")?;
    report.add_condition("large tables", format!("{rows} rows of (bigint primary key, int, 84 bytes of text)"));
    let cluster = Cluster::start(root, 1)?;
    let pid = cluster.nodes[0].process.as_ref().context("the node is not running")?.pid();
    runtime.block_on(async {
        let client = SqlEndpoint::for_node(&cluster.nodes[0]).connect().await?;
        measure(&client, "Rockpool, 1 node", Some(pid), rows, report).await?;
        drop(cluster);
        let Some(client) = other else { return Ok(()) };
        let name = server::add_server_to_report(&client, report).await?;
        measure(&client, &name, None, rows, report).await
    })
}

/// Times each statement. With a node's `pid`, also measures its background work and peak memory.
async fn measure(client: &Client, name: &str, pid: Option<u32>, rows: u64, report: &mut Report) -> Result<()> {
    for statement in [
        format!("DROP SCHEMA IF EXISTS {SCHEMA} CASCADE"),
        format!("CREATE SCHEMA {SCHEMA}"),
        format!("SET search_path = {SCHEMA}"),
        "CREATE TABLE source (id bigint PRIMARY KEY, amount int, filler text)".to_owned(),
        "CREATE TABLE target (id bigint PRIMARY KEY, amount int, filler text)".to_owned(),
    ] {
        client.batch_execute(&statement).await.with_context(|| format!("{statement}, on {name}"))?;
    }
    let mut node_figures = Vec::new();
    for &(what, statement, changes_rows) in STATEMENTS {
        if let Some(pid) = pid {
            std::fs::write(format!("/proc/{pid}/clear_refs"), "5").context("resetting the node's peak memory")?;
        }
        let began = Instant::now();
        let changed = match what {
            "COPY" => copy_rows(client, statement, rows).await,
            _ => client.execute(statement, &[]).await,
        };
        let changed = changed.with_context(|| format!("{what}, on {name}"))?;
        let seconds = began.elapsed().as_secs_f64();
        ensure!(!changes_rows || changed == rows, "{what} changed {changed} of {rows} rows on {name}");
        eprintln!("  {name}: {what} took {seconds:.1} s");
        report.add_figure(&format!("Large tables, {name}"), what, "s", vec![seconds], statement);
        if let Some(pid) = pid {
            let busy = wait_until_idle(pid).await.as_secs_f64();
            node_figures.push((what, busy, peak_resident_mib(pid)?));
        }
    }
    for &(what, busy, _) in &node_figures {
        report.add_figure("Background work of the node afterwards", what, "s", vec![busy], "");
    }
    for &(what, _, peak_mib) in &node_figures {
        report.add_figure("Peak memory of the node", what, "MiB", vec![peak_mib], "");
    }
    Ok(client.batch_execute(&format!("DROP SCHEMA {SCHEMA} CASCADE")).await?)
}

async fn copy_rows(client: &Client, statement: &str, rows: u64) -> Result<u64, tokio_postgres::Error> {
    let mut sink = std::pin::pin!(client.copy_in(statement).await?);
    for first in (0..rows).step_by(ROWS_PER_MESSAGE) {
        let ids = (first..rows).take(ROWS_PER_MESSAGE);
        let text: String = ids.map(|id| format!("{id}\t{}\t{id:084}\n", id * 7_919 % 1_000_003)).collect();
        sink.send(Cursor::new(text)).await?;
    }
    sink.finish().await
}
