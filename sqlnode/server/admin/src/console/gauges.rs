//! Converts the console's cluster snapshot and usage counts into gauges. Labels are node ids or fixed words. A value
//! that could not be determined is omitted rather than left stale.

use rockpool_backup::backup::unix_us;
use rockpool_cluster::cluster::{NodeReport, NodeStatus};
use rockpool_database::database::DbError;
use rockpool_database::metrics::GaugeSample;
use rockpool_pgwire::pg::SESSION_STATES;
use rockpool_proto::cluster::v1::ResourceUsageReply;

use super::DataSources;
use super::snapshot::ClusterSnapshot;
use super::usage::{USAGE_METRIC_QUERIES, UsageCounts};
use crate::operations::prepared_times_us;

pub(super) fn collect_gauges(
    snapshot: &ClusterSnapshot,
    usage_counts: Option<&UsageCounts>,
    node: &DataSources,
) -> Vec<GaugeSample> {
    let ready = GaugeSample::unlabelled(
        "ready",
        "1 while this node can do its work",
        Some(snapshot.not_ready.is_none().into()),
    );
    let counts = USAGE_METRIC_QUERIES.iter().enumerate();
    let counts = counts.map(|(at, (name, help, _))| {
        GaugeSample::unlabelled(name, help, usage_counts.map(|usage_counts| usage_counts[at] as f64))
    });
    let all = [ready]
        .into_iter()
        .chain(member_gauges(snapshot))
        .chain(resource_gauges(snapshot))
        .chain(session_gauges(node))
        .chain(clock_gauges(node))
        .chain(relay_gauges(node))
        .chain(prepared_gauges(node))
        .chain(lock_gauges(snapshot, node.now_us()));
    // A stateless node knows nothing of its database's backups, and must not report that there are none.
    let backups = node.database.external().is_none().then(|| backup_gauges(snapshot, node.now_us()));
    all.chain(backups.into_iter().flatten()).chain(counts).collect()
}

fn relay_gauges(node: &DataSources) -> [GaugeSample; 3] {
    let usage = node.hosting.reach.relay.get().map(|relay| relay.usage()).unwrap_or_default();
    [
        GaugeSample::unlabelled("relay_allocations", "TURN allocations at this node", Some(usage.allocations as f64)),
        GaugeSample::unlabelled("relay_pipes", "Devices' ends of pipes at this node", Some(usage.pipes as f64)),
        GaugeSample::unlabelled("relay_bytes", "What this node has relayed since its start", Some(usage.bytes as f64)),
    ]
}

fn micros_to_seconds(us: i64) -> f64 {
    us.max(0) as f64 / 1e6
}

/// Returns the seconds since the earliest of these times, or zero if there are none.
fn seconds_since_earliest(moments_us: impl Iterator<Item = i64>, now_us: i64) -> f64 {
    moments_us.min().map_or(0.0, |since_us| micros_to_seconds(now_us.saturating_sub(since_us)))
}

fn member_gauges(snapshot: &ClusterSnapshot) -> Vec<GaugeSample> {
    let summary = snapshot.status.summary();
    let each = |name, help, value: &dyn Fn(&NodeStatus) -> Option<f64>| {
        let values = snapshot.status.nodes.iter().filter_map(|node| Some((node.addresses.node_id.0, value(node)?)));
        GaugeSample::labelled(name, help, "node", values)
    };
    let reported =
        |name, help, value: fn(&NodeReport) -> f64| each(name, help, &|node| node.report.as_ref().ok().map(value));
    vec![
        each("member_up", "1 for a member that answers this node", &|node| Some(node.report.is_ok().into())),
        each("member_is_leader", "1 for the member that leads", &|node| {
            Some((node.report.is_ok() && summary.leader == Some(node.addresses.node_id)).into())
        }),
        each("member_term", "A member's Raft term", &|node| Some(node.replica()?.term as f64)),
        each("member_lag_entries", "Committed entries that a member has yet to apply", &|node| {
            Some(summary.commit_index.saturating_sub(node.replica()?.applied_index) as f64)
        }),
        each("member_log_sync_seconds", "Mean of a member's latest syncs", &|node| {
            snapshot.sync_seconds.get(&node.addresses.node_id).copied()
        }),
        reported("member_disk_bytes", "What a member's store takes", |it| it.disk_bytes as f64),
        reported("member_disk_free_bytes", "What a member's file system has left", |it| it.disk_free_bytes as f64),
        reported("member_sql_connections", "A member's PostgreSQL connections", |it| it.sql_connections as f64),
        reported("member_start_time_seconds", "When a member started, since 1970", |it| {
            micros_to_seconds(it.started_at_us)
        }),
    ]
}

fn resource_gauges(snapshot: &ClusterSnapshot) -> [GaugeSample; 4] {
    let each = |name, help, value: fn(&ResourceUsageReply) -> Option<f64>| {
        let values = snapshot.resources.iter().filter_map(|(node, usage)| Some((node.0, value(usage)?)));
        GaugeSample::labelled(name, help, "node", values)
    };
    [
        each("member_cpu_used_cores", "Cores that a member has used lately", |it| Some(it.cpu_used_cores)),
        each("member_cpu_limit_cores", "Cores that a member may use", |it| Some(it.cpu_limit_cores? as f64)),
        each("member_memory_bytes", "A member's resident memory", |it| Some(it.memory_bytes? as f64)),
        each("member_memory_limit_bytes", "Memory that a member may use", |it| Some(it.memory_limit_bytes? as f64)),
    ]
}

fn session_gauges(node: &DataSources) -> [GaugeSample; 3] {
    let sessions = node.pg.sessions();
    let states = SESSION_STATES.map(|state| (state, sessions.iter().filter(|it| it.state == state).count() as f64));
    let oldest = seconds_since_earliest(sessions.iter().filter_map(|it| it.transaction_since_us), node.now_us());
    [
        GaugeSample::labelled("sql_sessions", "Sessions at this node, by what they do", "state", states),
        GaugeSample::unlabelled(
            "sql_oldest_transaction_seconds",
            "Age of the oldest transaction at this node",
            Some(oldest),
        ),
        GaugeSample::unlabelled(
            "sql_connections_limit",
            "Connections that this node takes",
            Some(node.pg.connections_max() as f64),
        ),
    ]
}

fn lock_gauges(snapshot: &ClusterSnapshot, now_us: i64) -> [GaugeSample; 3] {
    let locks = snapshot.locks.as_ref();
    let counts = |waiting: bool| {
        ["row", "advisory"].into_iter().filter_map(move |kind| {
            let alike = locks?.iter().filter(|lock| lock.kind == kind && lock.waits_since_us.is_some() == waiting);
            Some((kind, alike.map(|lock| lock.count).sum::<u32>().into()))
        })
    };
    let wait = locks.map(|locks| seconds_since_earliest(locks.iter().filter_map(|lock| lock.waits_since_us), now_us));
    [
        GaugeSample::labelled("sql_locks_held", "Locks that are held in the cluster", "kind", counts(false)),
        GaugeSample::labelled("sql_locks_awaited", "Locks that are waited for in the cluster", "kind", counts(true)),
        GaugeSample::unlabelled("sql_longest_lock_wait_seconds", "The longest of the present waits for a lock", wait),
    ]
}

fn clock_gauges(node: &DataSources) -> [GaugeSample; 2] {
    let verdict = node.clock.verdict();
    [
        GaugeSample::unlabelled(
            "clock_doubted",
            "1 while this node doubts its clock, and deletes nothing by it",
            Some(verdict.doubt.is_some().into()),
        ),
        GaugeSample::unlabelled(
            "clock_ahead_seconds",
            "How far the host's clock is ahead of the trusted time",
            Some((verdict.ahead_ms / 1_000) as f64),
        ),
    ]
}

fn prepared_gauges(node: &DataSources) -> [GaugeSample; 2] {
    let times = prepared_times_us(&node.database).ok();
    [
        GaugeSample::unlabelled(
            "sql_prepared_transactions",
            "Transactions that wait for COMMIT PREPARED",
            times.as_ref().map(|times| times.len() as f64),
        ),
        GaugeSample::unlabelled(
            "sql_oldest_prepared_transaction_seconds",
            "Age of the oldest prepared transaction",
            times.map(|times| seconds_since_earliest(times.into_iter(), node.now_us())),
        ),
    ]
}

fn backup_gauges(snapshot: &ClusterSnapshot, now_us: i64) -> [GaugeSample; 7] {
    let whole = snapshot.reports().flat_map(|report| &report.backups).filter(|backup| backup.fingerprint.is_some());
    let last = whole.max_by_key(|backup| backup.taken_at_us);
    let scheduled = snapshot.backup_schedule.as_ref().ok().and_then(Option::as_ref);
    let is_unreadable = matches!(snapshot.backup_schedule, Err(DbError::Fatal(_)));
    let restorable_us = scheduled.map_or(0, |it| unix_us(it.restorable_ms()));
    [
        GaugeSample::unlabelled(
            "backup_schedule_interval_seconds",
            "The interval of scheduled incremental backups; 0 without a schedule",
            (!is_unreadable).then(|| scheduled.map_or(0.0, |it| it.schedule.every_seconds as f64)),
        ),
        GaugeSample::unlabelled(
            "backup_schedule_restorable_timestamp_seconds",
            "The latest time that scheduled backups can restore, since 1970; 0 for none",
            Some(micros_to_seconds(restorable_us)),
        ),
        GaugeSample::unlabelled(
            "backup_schedule_full_timestamp_seconds",
            "When the newest scheduled full backup was taken, since 1970; 0 for never",
            Some(micros_to_seconds(scheduled.map_or(0, |it| it.status.last_full_at_us))),
        ),
        GaugeSample::unlabelled(
            "backup_schedule_failing",
            "1 if the last attempt of a scheduled backup job failed, or backups are overdue",
            Some((is_unreadable || scheduled.is_some_and(|it| !it.problems(now_us).is_empty())).into()),
        ),
        GaugeSample::unlabelled(
            "backup_last_timestamp_seconds",
            "When the last good backup was taken, by schedule or of a member that answers, since 1970; 0 for never",
            Some(micros_to_seconds(last.map_or(0, |last| last.taken_at_us).max(restorable_us))),
        ),
        GaugeSample::unlabelled(
            "backup_last_size_bytes",
            "Records in the last whole backup",
            last.map(|last| last.bytes as f64),
        ),
        GaugeSample::unlabelled(
            "backup_last_duration_seconds",
            "How long it took",
            last.map(|last| last.took_us as f64 / 1e6),
        ),
    ]
}
