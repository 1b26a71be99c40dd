//! Backup from a node's data folder alone, without a running node or a majority. It changes no file there.

use std::path::Path;

use rockpool_cluster::cluster::read_members;
use rockpool_cluster::error::StartError;
use rockpool_cluster::identity::{ClusterId, is_being_restored, is_stateless, read_identity};
use rockpool_proto::NodeId;
use rockpool_runtime::{DamagedRange, Salvage, SalvageError, SalvageReport};

use super::archive::{BackupTarget, BackupWriter};
use super::batches::{BatchSender, Batches};
use super::error::backup_error;
use super::losses::CatalogCopy;
use super::manifest::{Manifest, Summary};
use super::time::{format_time, unix_us};
use super::{Progress, records};

/// A backup from a data folder, and what was found while reading it.
pub struct LocalBackup {
    pub manifest: Manifest,
    pub report: SalvageReport,
    pub damaged_ranges: Vec<DamagedRange>,
}

/// Writes everything that can be read in `data` as a backup. Its manifest lists what could not be read.
pub async fn take_local_backup(
    data: &Path,
    committed_only: bool,
    target: &BackupTarget,
    progress: Progress<'_>,
) -> Result<LocalBackup, StartError> {
    if is_stateless(data) {
        return Err(StartError::Foreign(super::external::REFUSAL.to_owned()));
    }
    // A damaged identity file must not withhold the data, which does not depend on it.
    let identity = match read_identity(data) {
        Err(error) if is_being_restored(data) => return Err(error),
        read => read.ok().flatten().map(|record| record.identity),
    };
    let store = data.join("store");
    if let Err(error) = std::fs::read_dir(&store) {
        let advice = "give a node's data folder with --data, and run as its owner";
        return Err(backup_error(&store, format!("{error}; {advice}")));
    }
    let members = read_members(data).unwrap_or_default().into_iter().map(|member| member.node_id);
    let highest_known = members.chain(identity.map(|identity| identity.node_id)).max().unwrap_or(NodeId(1));

    let mut writer = BackupWriter::create(target).await?;
    let written = async {
        let mut batches = Batches::start(move |sender| read_store(&store, committed_only, sender));
        while let Some(batch) = batches.next().await {
            progress("written", writer.append_records(&batch).await?);
        }
        let (report, damaged_ranges, mut losses) = batches.finish().await?;
        let commits_lost = |why| format!("any commits after {}: {why}", format_time(report.last_commit.wall_ms()));
        losses.extend(report.lost_commits.as_ref().map(commits_lost));
        let summary = Summary {
            cluster: identity.map_or(ClusterId([0; 16]), |identity| identity.cluster_id),
            cluster_version: report.version,
            highest_node: report.highest_node.max(highest_known),
            timestamp: report.last_commit,
            taken_at_us: unix_us(report.last_commit.wall_ms()),
            fingerprint: writer.fingerprint(),
        };
        Ok(LocalBackup { manifest: writer.finish(summary, losses).await?, report, damaged_ranges })
    };
    let written = written.await;
    writer.discard_unfinished().await;
    written
}

/// Sends the store's records. Returns the report, the damaged key ranges, and descriptions of the data lost in them.
fn read_store(
    store: &Path,
    committed_only: bool,
    sender: &mut BatchSender,
) -> Result<(SalvageReport, Vec<DamagedRange>, Vec<String>), StartError> {
    const ADVICE: &str = "Try another node's folder, or restore an earlier backup";
    let salvage: Salvage = rockpool_runtime::salvage(store, committed_only).map_err(|error| match error {
        SalvageError::Version(unknown) => StartError::Version(unknown),
        other => backup_error(store, format!("{other}. {ADVICE}")),
    })?;
    let (mut catalog, mut is_empty) = (CatalogCopy::default(), true);
    let damaged_ranges = salvage.scan(|(key, value)| {
        catalog.keep_if_catalog(&key, &value);
        is_empty = false;
        sender.push(|batch| records::append_record(batch, &key, &value))
    })?;
    if is_empty {
        let why = damaged_ranges.first().map_or_else(|| "it is empty".to_owned(), |range| range.error.to_string());
        return Err(backup_error(store, format!("nothing can be read: {why}. {ADVICE}")));
    }
    let losses = catalog.describe_losses(&damaged_ranges);
    Ok((salvage.report().clone(), damaged_ranges, losses))
}
