//! CPU time of queries that read many rows, and of bulk loads, on one node and on one PostgreSQL server.
//!
//! The two servers take turns, and their answers must be equal.

mod tpch;
mod tpch_queries;

use crate::engine::postgres::{Postgres, server_can_access};
use crate::report::{Report, Table};
use crate::server::{self, SqlEndpoint};
use crate::usage::Usage;
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use clap::{Args, value_parser};
use futures::SinkExt;
use rockpool_e2e::Cluster;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, SimpleQueryMessage};

const COLUMNS: &[&str] = &["Rockpool, ms", "PostgreSQL, ms", "ratio"];
/// A query is repeated for at least this long, since CPU time is counted in steps of 10 ms.
const MEASURE_TIME_MIN: Duration = Duration::from_millis(500);
const COPY_MESSAGE_BYTES: usize = 64 * 1024;
const SCALE_MAX: f64 = 10.0;

#[derive(Args, Debug)]
pub(crate) struct Settings {
    /// TPC-H's scale factor: 0.1 has 600,000 line items
    #[arg(long, default_value_t = 0.1, value_parser = parse_scale)]
    scale: f64,
    /// How many rows are loaded, copied, summed and counted
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u64).range(1..=100_000_000))]
    rows: u64,
    /// After how many seconds a query is cancelled
    #[arg(long, default_value_t = 60, value_parser = value_parser!(u64).range(1..=3600), value_name = "SECONDS")]
    timeout: u64,
}

fn parse_scale(text: &str) -> Result<f64, String> {
    let scale = text.trim().parse().ok().filter(|scale| (0.01..=SCALE_MAX).contains(scale));
    scale.ok_or_else(|| format!("a number from 0.01 to {SCALE_MAX} is expected"))
}

struct Server {
    name: &'static str,
    client: Client,
    pid: u32,
}

/// The rows of an answer, sorted. `None` if the query was cancelled.
type Answer = Option<Vec<Vec<Option<String>>>>;

pub(crate) fn run(root: &Path, settings: &Settings, report: &mut Report) -> Result<()> {
    let usable = server_can_access(root.parent().unwrap_or(root))?;
    ensure!(usable, "PostgreSQL's user can't enter {}: choose another folder with --data", root.display());
    let postgres = Postgres::start(&root.join("postgres"), 0, &[])?;
    let cluster = Cluster::start(root, 1)?;
    let node = &cluster.nodes[0];
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    runtime.block_on(async {
        let pid = node.process.as_ref().context("the node is not running")?.pid();
        let servers = [
            Server { name: "Rockpool", client: SqlEndpoint::for_node(node).connect().await?, pid },
            Server { name: "PostgreSQL", client: postgres.place.connect().await?, pid: postgres.processes[0].pid() },
        ];
        server::add_server_to_report(&servers[1].client, report).await?;
        // Both would only add to PostgreSQL's CPU time.
        servers[1].client.batch_execute("SET max_parallel_workers_per_gather = 0; SET jit = off").await?;
        report.add_table(measure_bulk_statements(&servers, settings).await?);
        measure_tpch(&servers, settings, report).await
    })
}

async fn measure_bulk_statements(servers: &[Server; 2], settings: &Settings) -> Result<Table> {
    let mut table = Table::new("CPU time for a table of (bigint primary key, int, short text)", COLUMNS);
    let rows: String = (0..settings.rows).map(|id| format!("{id}|{}|row {id}\n", id * 7_919 % 1_000_003)).collect();
    let (mut copy_ms, mut insert_ms) = ([0.0; 2], [0.0; 2]);
    for (index, server) in servers.iter().enumerate() {
        for name in ["source", "target"] {
            server.execute(&format!("CREATE TABLE {name} (id bigint PRIMARY KEY, amount int, label text)")).await?;
        }
        copy_ms[index] = server.cpu_ms_until_idle(server.copy("source", &rows)).await?;
        insert_ms[index] = server.cpu_ms_until_idle(server.execute("INSERT INTO target SELECT * FROM source")).await?;
        server.execute("VACUUM ANALYZE").await?;
    }
    add_row(&mut table, "COPY", copy_ms);
    add_row(&mut table, "INSERT ... SELECT", insert_ms);
    for aggregate in ["count(*)", "sum(amount)"] {
        let (cpu_ms, ended) = compare(servers, &format!("SELECT {aggregate} FROM target"), settings).await?;
        add_row(&mut table, &label(aggregate, ended), cpu_ms);
    }
    Ok(table)
}

async fn measure_tpch(servers: &[Server; 2], settings: &Settings, report: &mut Report) -> Result<()> {
    report.add_condition("TPC-H scale", settings.scale.to_string());
    let tables = tpch::tables(settings.scale);
    for server in servers {
        eprintln!("  {}: loading TPC-H", server.name);
        server.execute(tpch_queries::SCHEMA).await?;
        for (name, rows) in &tables {
            server.copy(name, rows).await?;
        }
        server.cpu_ms_until_idle(server.execute("VACUUM ANALYZE")).await?;
    }
    let (mut table, mut sum_ms, mut all_ended) = (Table::new("CPU time of TPC-H", COLUMNS), [0.0; 2], true);
    for number in 1..=tpch_queries::QUERIES {
        let query = tpch_queries::query(number, settings.scale).context("there is no such query")?;
        let compared = compare(servers, &query, settings).await;
        let (cpu_ms, ended) = compared.with_context(|| format!("TPC-H query {number}"))?;
        add_row(&mut table, &label(&format!("query {number}"), ended), cpu_ms);
        (sum_ms, all_ended) = ([sum_ms[0] + cpu_ms[0], sum_ms[1] + cpu_ms[1]], all_ended && ended);
    }
    add_row(&mut table, &label("sum", all_ended), sum_ms);
    report.add_table(table);
    Ok(())
}

fn label(what: &str, ended: bool) -> String {
    if ended { what.to_owned() } else { format!("{what} (cancelled: at least)") }
}

fn add_row(table: &mut Table, what: &str, [ours, theirs]: [f64; 2]) {
    eprintln!("  {what}: {ours:.0} ms and {theirs:.0} ms");
    table.add_row(what, vec![ours, theirs, ours / theirs.max(1.0)]);
}

/// Runs a query on both servers. Returns their CPU time for one run, and whether both ended in time.
async fn compare(servers: &[Server; 2], query: &str, settings: &Settings) -> Result<([f64; 2], bool)> {
    let (our_ms, ours) = servers[0].measure_query(query, settings.timeout).await?;
    let (their_ms, theirs) = servers[1].measure_query(query, settings.timeout).await?;
    let Some((ours, theirs)) = ours.zip(theirs) else { return Ok(([our_ms, their_ms], false)) };
    ensure!(ours.len() == theirs.len(), "the answers differ: {} rows and {} rows", ours.len(), theirs.len());
    for (our_row, their_row) in ours.iter().zip(&theirs) {
        ensure!(our_row == their_row, "the answers differ: {our_row:?} and {their_row:?}");
    }
    Ok(([our_ms, their_ms], true))
}

impl Server {
    async fn execute(&self, sql: &str) -> Result<()> {
        self.client.batch_execute(sql).await.with_context(|| format!("{sql}, on {}", self.name))
    }

    async fn copy(&self, table: &str, rows: &str) -> Result<()> {
        let statement = format!("COPY {table} FROM STDIN (DELIMITER '|')");
        let mut sink = std::pin::pin!(self.client.copy_in(&statement).await?);
        for message in rows.as_bytes().chunks(COPY_MESSAGE_BYTES) {
            sink.send(Bytes::copy_from_slice(message)).await?;
        }
        sink.finish().await.map(drop).with_context(|| format!("{statement}, on {}", self.name))
    }

    /// Returns the CPU time of `work`, and of the background work that follows it.
    async fn cpu_ms_until_idle(&self, work: impl Future<Output = Result<()>>) -> Result<f64> {
        let before = Usage::read_when_idle(&[self.pid]).await;
        work.await?;
        crate::usage::wait_until_idle(self.pid).await;
        Ok(Usage::read_process_trees(&[self.pid]).since(&before).cpu_us as f64 / 1e3)
    }

    /// Returns the CPU time of one run of a query, and its answer.
    async fn measure_query(&self, query: &str, timeout_seconds: u64) -> Result<(f64, Answer)> {
        self.execute(&format!("SET statement_timeout = '{timeout_seconds}s'")).await?;
        let (before, began, mut runs) = (Usage::read_when_idle(&[self.pid]).await, Instant::now(), 0.0);
        let answer = loop {
            let answer = self.answer(query).await.with_context(|| format!("on {}", self.name))?;
            runs += 1.0;
            if began.elapsed() >= MEASURE_TIME_MIN {
                break answer;
            }
        };
        let cpu_ms = Usage::read_process_trees(&[self.pid]).since(&before).cpu_us as f64 / 1e3 / runs;
        self.execute("RESET statement_timeout").await?;
        Ok((cpu_ms, answer))
    }

    async fn answer(&self, query: &str) -> Result<Answer> {
        let messages = match self.client.simple_query(query).await {
            Err(error) if error.code() == Some(&SqlState::QUERY_CANCELED) => return Ok(None),
            messages => messages?,
        };
        let mut rows: Vec<Vec<Option<String>>> = Vec::new();
        for message in messages {
            if let SimpleQueryMessage::Row(row) = message {
                rows.push((0..row.len()).map(|column| row.get(column).map(str::to_owned)).collect());
            }
        }
        rows.sort();
        Ok(Some(rows))
    }
}
