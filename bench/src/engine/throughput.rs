//! Throughput comparisons: which systems run which workload, and the goals.

use super::comparison::{Baseline, PartContext, Target, Workload, WorkloadKind};
use super::etcd::{self, Etcd};
use super::pgbench;
use super::postgres::{self, Postgres};
use super::results::Series;
use super::settings::BaselineSystem;
use crate::server::{self, SqlEndpoint};
use crate::sql::{self, Load, SELECT_ROWS};
use anyhow::{Result, ensure};
use rockpool_e2e::{Cluster, Node, Process, preload};
use std::time::Duration;

/// The insert throughput goals by connection count, as multiples of the rate of PostgreSQL with quorum commit. The
/// other goals are also multiples of a baseline's rate.
const INSERT_RATIO_GOALS: [(u16, f64); 3] = [(1, 1.1), (16, 1.3), (64, 1.5)];
const ETCD_RATIO_GOAL: f64 = 2.5;
const SELECT_RATIO_GOAL: f64 = 0.7;
const SINGLE_SELECT_RATIO_GOAL: f64 = 1.0;
const TPCB_RATIO_GOAL: f64 = 1.0;
const SLOW_SYNC_GOAL: f64 = 1.0;
const FIVE_NODES_GOAL: f64 = 0.7;

/// The number of client connections in the benchmarks that do not vary it.
pub(super) const DEFAULT_CONNECTION_COUNT: usize = 16;
const STANDBYS: usize = 2;
const SYNC_DELAY: Duration = Duration::from_millis(2);
const INSERT_WORKLOAD: WorkloadKind = WorkloadKind::Sql(Load::Insert);

/// Compares inserts with PostgreSQL's quorum commit and with etcd's puts.
pub(super) async fn compare_inserts(context: &mut PartContext<'_>) -> Result<()> {
    let etcd =
        context.settings.against.contains(&BaselineSystem::Etcd).then(|| Etcd::start(&context.folder.join("etcd")));
    let etcd = etcd.transpose()?;
    let cluster = start_rockpool(context, 3).await?;
    let postgres = start_postgres(context, STANDBYS, &[]).await;
    if let Some(etcd) = &etcd {
        etcd.wait_for_leader().await?;
        context.results.report.add_condition("etcd", etcd::describe_version_and_flags()?);
    }
    let workloads = context.settings.connections.iter().map(|&count| Workload {
        what: "inserts".into(),
        work: INSERT_WORKLOAD,
        connections: count.into(),
        ours: rockpool_targets(&cluster, count),
        baselines: vec![
            quorum_baseline(
                postgres.as_ref(),
                INSERT_RATIO_GOALS.iter().find(|goal| goal.0 == count).map(|goal| goal.1),
            ),
            Baseline { name: "etcd", target: etcd.as_ref().map(Target::Etcd), least: Some(ETCD_RATIO_GOAL) },
        ],
    });
    context.compare_workloads("Durable single-row inserts a second", &workloads.collect::<Vec<_>>()).await
}

/// Compares point selects with a standalone PostgreSQL.
pub(super) async fn compare_selects(context: &mut PartContext<'_>) -> Result<()> {
    let cluster = start_rockpool(context, 3).await?;
    let postgres = start_postgres(context, 0, &[]).await;
    let target = postgres.as_ref().map(Target::Postgres);
    let workloads = context.settings.connections.iter().map(|&count| Workload {
        what: "selects".into(),
        work: WorkloadKind::Sql(Load::Select { rows: SELECT_ROWS }),
        connections: count.into(),
        ours: rockpool_targets(&cluster, count),
        baselines: vec![Baseline {
            name: "PostgreSQL alone",
            target,
            least: Some(if count == 1 { SINGLE_SELECT_RATIO_GOAL } else { SELECT_RATIO_GOAL }),
        }],
    });
    context.compare_workloads("Linearizable point selects a second", &workloads.collect::<Vec<_>>()).await
}

/// Runs pgbench at READ COMMITTED (PostgreSQL's default, which has the goal) and at SERIALIZABLE (Rockpool's default).
pub(super) async fn compare_tpcb(context: &mut PartContext<'_>) -> Result<()> {
    postgres::find_program("pgbench")?;
    let scale = context.settings.scale;
    let cluster = Cluster::start(context.folder, 3)?;
    let leader = SqlEndpoint::for_node(&cluster.nodes[cluster.leader()?]);
    pgbench::create_pgbench_tables(context.folder, &leader, scale).await?;
    let postgres = start_postgres(context, STANDBYS, &[]).await;
    if let Some(postgres) = &postgres {
        pgbench::create_pgbench_tables(context.folder, &postgres.place, scale).await?;
        postgres.place.connect().await?.batch_execute("VACUUM (FREEZE, ANALYZE)").await?;
    }
    let flags = format!("scale {scale}; {}; the isolation level by PGOPTIONS", pgbench::FLAGS);
    context.results.report.add_condition("pgbench", flags);
    let workloads =
        [("read committed", Some(TPCB_RATIO_GOAL)), ("serializable", None)].map(|(level, least)| Workload {
            what: format!("TPC-B, {level}"),
            work: WorkloadKind::Tpcb(level),
            connections: DEFAULT_CONNECTION_COUNT,
            ours: vec![Target::Leader(&cluster), Target::Spread(&cluster)],
            baselines: vec![quorum_baseline(postgres.as_ref(), least)],
        });
    context
        .compare_workloads(&format!("pgbench's TPC-B-like transactions a second, scale {scale}"), &workloads)
        .await?;
    pgbench::check_balances(&leader).await
}

/// Compares insert throughput while a preloaded library delays each fsync. etcd is excluded because its direct system
/// calls bypass that library.
pub(super) async fn compare_with_slow_fsync(context: &mut PartContext<'_>) -> Result<()> {
    let environment = preload::slow_syncs(context.folder, SYNC_DELAY)?;
    let mut cluster = start_rockpool(context, 3).await?;
    for node in &mut cluster.nodes {
        node.kill9()?;
        let mut command = node.start_command()?;
        command.envs(environment.clone());
        node.process = Some(Process::start("node", command, &node.log, false)?);
    }
    cluster.nodes.iter_mut().try_for_each(Node::wait_ready)?;
    let postgres = start_postgres(context, STANDBYS, &environment).await;
    let workload = Workload {
        what: format!("inserts, syncs +{SYNC_DELAY:?}"),
        work: INSERT_WORKLOAD,
        connections: DEFAULT_CONNECTION_COUNT,
        ours: vec![Target::Spread(&cluster)],
        baselines: vec![quorum_baseline(postgres.as_ref(), Some(SLOW_SYNC_GOAL))],
    };
    let before = context.results.series.len();
    context
        .compare_workloads(&format!("Inserts a second with {SYNC_DELAY:?} added to every sync"), &[workload])
        .await?;
    for Series { who, times, .. } in &context.results.series[before..] {
        let fastest = Duration::from_micros(times.min());
        ensure!(
            times.is_empty() || fastest >= SYNC_DELAY,
            "{who} answered in {fastest:?}, so its syncs were not delayed"
        );
    }
    Ok(())
}

/// Compares inserts on five nodes with inserts on three.
pub(super) async fn compare_five_nodes_with_three(context: &mut PartContext<'_>) -> Result<()> {
    let (five, three) = (start_rockpool(context, 5).await?, start_rockpool(context, 3).await?);
    let baseline = Baseline { name: "three nodes", target: Some(Target::Spread(&three)), least: Some(FIVE_NODES_GOAL) };
    let (ours, baselines) = (vec![Target::Spread(&five)], vec![baseline]);
    let workload = Workload {
        what: "inserts by cluster size".into(),
        work: INSERT_WORKLOAD,
        connections: DEFAULT_CONNECTION_COUNT,
        ours,
        baselines,
    };
    context.compare_workloads("Inserts a second on five nodes and on three", &[workload]).await
}

/// Returns the Rockpool targets for a load. A single connection cannot be spread, so it runs at the leader and at a
/// follower.
fn rockpool_targets(cluster: &Cluster, connections: u16) -> Vec<Target<'_>> {
    match connections {
        1 => vec![Target::Leader(cluster), Target::Follower(cluster)],
        _ => vec![Target::Spread(cluster)],
    }
}

fn quorum_baseline(postgres: Option<&Postgres>, least: Option<f64>) -> Baseline<'_> {
    Baseline { name: "PostgreSQL quorum", target: postgres.map(Target::Postgres), least }
}

/// Starts a Rockpool cluster and fills the benchmark table.
async fn start_rockpool(context: &PartContext<'_>, count: usize) -> Result<Cluster> {
    let folder = context.folder.join(format!("rockpool{count}"));
    std::fs::create_dir(&folder)?;
    let cluster = Cluster::start(&folder, count)?;
    sql::recreate_and_fill_table(&SqlEndpoint::for_node(&cluster.nodes[0]), SELECT_ROWS).await?;
    Ok(cluster)
}

/// Starts PostgreSQL, if requested, and fills the table. If it fails to start, Rockpool is still measured.
async fn start_postgres(
    context: &mut PartContext<'_>,
    standbys: usize,
    environment: &[(String, String)],
) -> Option<Postgres> {
    if !context.settings.against.contains(&BaselineSystem::Postgres) {
        return None;
    }
    let name = format!("PostgreSQL {}", if standbys == 0 { "alone" } else { "quorum" });
    let started = async {
        let postgres = Postgres::start(&context.folder.join("postgres"), standbys, environment)?;
        sql::recreate_and_fill_table(&postgres.place, SELECT_ROWS).await?;
        let client = postgres.place.connect().await?;
        client.batch_execute(&format!("VACUUM (FREEZE, ANALYZE) {}", sql::TABLE)).await?;
        anyhow::Ok((postgres, server::query_version_and_settings(&client).await?))
    };
    let (postgres, said) = started.await.inspect_err(|error| context.results.record_failure(&name, error)).ok()?;
    if context.results.report.conditions().iter().all(|(what, _)| *what != name) {
        let streams = if standbys == 0 { String::new() } else { format!("; {standbys} standbys stream over TLS") };
        context.results.report.add_condition(name, said + &streams);
    }
    Some(postgres)
}
