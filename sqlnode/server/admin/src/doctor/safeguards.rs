//! Checks what the nodes know themselves: doubted clocks, unreadable state, prepared transactions and backups.

use rockpool_backup::backup::{BackupStatus, format_time};
use rockpool_cluster::cluster::{NodeClient, root_cause};
use rockpool_proto::NodeId;
use rockpool_proto::operations::v1::operations_client::OperationsClient;
use rockpool_proto::operations::v1::{Empty, HealthReply};
use tonic::{Code, Status};

use super::finding::{Finding, Level};

const PREPARED_WARNING_SECONDS: u64 = 600;

pub async fn check_health(node: NodeId, client: NodeClient) -> Vec<Finding> {
    match OperationsClient::new(client.into_channel()).health(Empty {}).await {
        Ok(reply) => judge_health(node, reply.into_inner()),
        Err(status) if status.code() == Code::Unimplemented => Vec::new(),
        Err(status) => {
            let detail = format!("{node} does not report its health: {}", root_cause(&status));
            vec![Finding::new("members", Level::Warning, detail, "See that node's log")]
        }
    }
}

fn judge_health(node: NodeId, health: HealthReply) -> Vec<Finding> {
    let unreadable =
        |detail| Finding::new("state", Level::Problem, detail, "Undo the manual change, or copy the row from a backup");
    let mut findings: Vec<_> = health.unreadable.into_iter().map(unreadable).collect();
    if !health.clock_doubt.is_empty() {
        let (level, advice) = if health.clock_disputed {
            (Level::Problem, "Correct the clock that is wrong, and run NTP on every node")
        } else {
            (
                Level::Warning,
                "Correct the clock. If it is right, run `rockpool-node confirm-clock` there, or wait a day",
            )
        };
        findings.push(Finding::new("clock", level, format!("{node}: {}", health.clock_doubt), advice));
    }
    if let Some(seconds) = health.prepared_seconds {
        let detail = format!("a prepared transaction has waited for {} min", seconds / 60);
        let level = Level::of(false, seconds > PREPARED_WARNING_SECONDS);
        findings.push(Finding::new("transactions", level, detail, "Find it in pg_prepared_xacts, and finish it"));
    }
    findings
}

pub(super) fn judge_backups(status: Result<BackupStatus, Status>) -> Finding {
    let (level, detail) = match status {
        Err(status) => (Level::of(status.code() == Code::DataLoss, true), root_cause(&status)),
        Ok(it) if it.reply.schedule.is_none() => (Level::Warning, "no backups are scheduled".to_owned()),
        Ok(it) if !it.reply.errors.is_empty() => (Level::Problem, it.reply.errors.join("; ")),
        Ok(it) if it.reply.restorable_until == 0 => (Level::Warning, "no full backup has finished yet".to_owned()),
        Ok(it) => (Level::Ok, format!("restorable up to {}", format_time(it.restorable_ms))),
    };
    Finding::new("backups", level, detail, "See `rockpool-node backup status` and `backup schedule --help`")
}
