//! The jobs of scheduled backups. Each may be cancelled at any point, or overlap with a former leader's: its files have
//! names of their own, and count only once the last of them is written.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use rockpool_cluster::cluster::{LocalNode, ServedBackup, read_ca_state};
use rockpool_cluster::error::StartError;
use rockpool_database::database::Database;
use rockpool_database::log_target;
use rockpool_runtime::{Engine, SafePointHold, Timestamp, Transaction, VERSION_8};
use tokio::task::block_in_place;

use super::rows::{Schedule, ScheduleStatus, next_round, read_state, update_status};
use super::scheduler::{Input, Job, Survey};
use crate::backup::archive::{BackupTarget, BackupWriter};
use crate::backup::batches::Batches;
use crate::backup::encryption::Recipients;
use crate::backup::history::BackupHistory;
use crate::backup::incremental::{ClusterFacts, IncrementId, IncrementWriter, LOG_FOLDER, append_change};
use crate::backup::inventory::{FullBackup, Inventory};
use crate::backup::keys::BackupKeys;
use crate::backup::manifest::Summary;
use crate::backup::marker::check_shared;
use crate::backup::records;
use crate::backup::storage::Storage;

/// How long failing backups may delay garbage collection. After that, the next backup has to be a full one.
pub(super) const HOLD_MAX: Duration = Duration::from_secs(6 * 3_600);
const CONCURRENT_DELETIONS: usize = 8;
const FULL_DISK_ADVICE: &str = ". The node's disk is full, and dropped data is freed only once it is backed up, or after \
    `rockpool-node backup schedule --off`";

const EMPTIED_DESTINATION: &str = "it was found without the earlier backups, so new ones were begun. Check that its disk is \
    mounted, then run `rockpool-node backup schedule` again";

/// The parts of a running node that backups use.
#[derive(Clone)]
pub struct BackupNode {
    pub node: Arc<dyn LocalNode>,
    pub engine: Engine,
    pub database: Database,
    pub history: Arc<BackupHistory>,
    pub data_folder: PathBuf,
}

impl BackupNode {
    /// Returns `None` while the node holds no data.
    pub(in crate::backup) fn cluster_facts(&self) -> Option<ClusterFacts> {
        let members = self.node.known_members().into_iter().map(|member| member.node_id);
        let highest_node = members.fold(self.node.identity().node_id, Ord::max);
        Some(ClusterFacts { version: self.node.cluster_version()?, highest_node })
    }
}

fn store_error(error: impl std::fmt::Display) -> StartError {
    StartError::Unfinished(format!("the store can't be read: {error}"))
}

/// Runs the jobs of one schedule.
pub(super) struct Jobs {
    node: BackupNode,
    pub(super) schedule: Schedule,
    /// Keeps the changes after a full backup until an incremental one has got past it.
    full_hold: Mutex<Option<(Timestamp, Instant, SafePointHold)>>,
}

impl Jobs {
    pub(super) fn new(node: BackupNode, schedule: Schedule) -> Jobs {
        Jobs { node, schedule, full_hold: Mutex::default() }
    }

    /// Runs a job, and records its outcome in the schedule's status.
    pub(super) async fn run(&self, job: Job) -> Input {
        self.full_hold.lock().take_if(|(_, since, _)| since.elapsed() > HOLD_MAX);
        let (name, outcome) = match job {
            Job::Survey => ("survey of the destination", self.survey().await.map(Input::Surveyed)),
            Job::Full => ("full backup", self.write_full().await.map(|()| Input::FullWritten)),
            Job::Incremental { after } => (
                "incremental backup",
                self.write_increment(after, false).await.map(|until| Input::IncrementWritten { until }),
            ),
        };
        let increment_end = match outcome {
            Ok(Input::IncrementWritten { until }) => until,
            _ => Timestamp::ZERO,
        };
        self.record_outcome(name, outcome.as_ref().err(), increment_end).await;
        outcome.unwrap_or(Input::Failed(job))
    }

    /// Writes the changes up to now, before the node stops or after the schedule has ended.
    pub(super) async fn finish(&self, after: Timestamp) {
        match self.write_increment(after, true).await {
            Ok(until) => self.record_outcome("incremental backup", None, until).await,
            Err(error) => tracing::warn!(target: log_target!(), %error, "the latest commits are in no backup"),
        }
    }

    async fn record_outcome(&self, name: &str, error: Option<&StartError>, restorable_until: Timestamp) {
        let advice = if self.node.engine.disk_space().full { FULL_DISK_ADVICE } else { "" };
        let error = error.map(|error| format!("{error}{advice}"));
        if let Some(error) = &error {
            tracing::warn!(target: log_target!(), %error, "a scheduled {name} failed; it is tried again");
        }
        let recorded = self.update_status(|status| {
            status.node = self.node.node.identity().node_id.0;
            status.restorable_until = status.restorable_until.max(restorable_until.0);
            match &error {
                Some(error) => status.errors.insert(name.to_owned(), error.clone()),
                None => status.errors.remove(name),
            };
        });
        if let Err(error) = recorded.await {
            tracing::debug!(target: log_target!(), %error, "the status of backups is out of date until the next job");
        }
    }

    async fn update_status(
        &self,
        change: impl Fn(&mut ScheduleStatus) + Send + Sync,
    ) -> Result<ScheduleStatus, StartError> {
        Ok(update_status(&self.node.database, &self.schedule, change).await?)
    }

    /// Opens this cluster's folder at the destination. Each job reopens it, so it sees renewed credentials.
    fn open_destination(&self) -> Result<(Storage, Recipients), StartError> {
        block_in_place(|| {
            let (destination, recipients) = self.schedule.validate()?;
            Ok((Storage::open(&destination)?.child(&self.node.node.identity().cluster_id.to_string()), recipients))
        })
    }

    /// Commits the next round's number, and takes a snapshot after it. The snapshot's timestamp is thus the present
    /// time even in an idle cluster.
    async fn begin_round(&self, is_last: bool) -> Result<(u64, Transaction, ClusterFacts), StartError> {
        let round = if is_last {
            self.node.database.transaction(next_round).await?
        } else {
            self.update_status(|status| status.round += 1).await?.round
        };
        let snapshot = self.node.engine.begin().await.map_err(store_error)?;
        Ok((round, snapshot, self.node.cluster_facts().ok_or_else(|| store_error("it is empty"))?))
    }

    async fn survey(&self) -> Result<Survey, StartError> {
        let (storage, _) = self.open_destination()?;
        let all = Inventory::read(&storage).await?;
        let highest_round = all.highest_round();
        let status = self.update_status(|status| {
            if all.fulls.is_empty() && status.restorable_until > 0 {
                status.errors.insert("destination".to_owned(), EMPTIED_DESTINATION.to_owned());
            }
            if highest_round > status.round {
                status.round = highest_round + 1;
                status.first_round = status.round;
            }
        });
        let own = all.since_round(status.await?.first_round);
        let (windows, last_full) = (own.windows(), own.complete_fulls().next_back());
        let taken_at_us = |full: &FullBackup| full.manifest().map_or(0, |manifest| manifest.summary.taken_at_us);
        self.update_status(|status| {
            status.restorable_until = windows.last().map_or(0, |window| window.end.0);
            status.last_full_at_us = last_full.map_or(0, taken_at_us);
        })
        .await?;

        // Continuing the earliest window that the store still can also closes the gaps after it.
        let safe_point = self.node.engine.safe_point().map_err(store_error)?;
        let continue_after = windows.iter().map(|window| window.end).find(|end| *end >= safe_point);
        if continue_after.is_none() && highest_round > 0 {
            tracing::warn!(target: log_target!(), "the backups at the destination can't be continued without a gap; a full one follows");
        }
        // A destination that forbids deletion must not stop the backups.
        let deleted = self.delete_expired(&storage, &all).await;
        self.record_outcome("deletion of expired backups", deleted.as_ref().err(), Timestamp::ZERO).await;
        self.check_folder_is_shared().await;
        let last_full = last_full.filter(|full| full.round > self.schedule.set_in_round);
        Ok(Survey { continue_after, last_full_ms: last_full.map(|full| taken_at_us(full).unsigned_abs() / 1_000) })
    }

    fn is_to_folder(&self) -> bool {
        !self.schedule.destination.starts_with("s3://")
    }

    /// A node that has lost its mount would back up to its own disk. The backups go on, since that is better than none.
    async fn check_folder_is_shared(&self) {
        let (nodes, destination) = (self.node.node.member_clients(), &self.schedule.destination);
        let is_due = nodes.len() > 1 && self.is_to_folder();
        let error = if is_due { check_shared(&nodes, destination).await.err() } else { None };
        self.record_outcome("check of the destination", error.as_ref(), Timestamp::ZERO).await;
    }

    async fn delete_expired(&self, storage: &Storage, inventory: &Inventory) -> Result<(), StartError> {
        let (clock, timeline) = (self.node.database.environment(), self.node.database.timeline()?);
        let now_ms = clock.fallback_us().unwrap_or(clock.now_us()).max(0).unsigned_abs() / 1_000;
        if clock.holds_deletions() {
            return Ok(());
        }
        // Age is counted from the newest backup, so that nothing expires while backups fail.
        let newest_ms = inventory.windows().last().map_or(0, |window| timeline.time_of(window.end));
        let unproven_ms = inventory.unproven_ms(&timeline, self.schedule.idle_every_ms());
        let newest_ms = newest_ms.saturating_sub(unproven_ms).min(now_ms);
        let cutoff = timeline.certainly_before(newest_ms.saturating_sub(self.schedule.keep_seconds * 1_000));
        let expired = inventory.expired(cutoff);
        for full in expired.fulls {
            let folder = storage.child(&full.name());
            for name in full.files {
                folder.delete(&name).await?;
            }
            folder.delete_if_empty();
        }
        let log = &storage.child(LOG_FOLDER);
        let names: Vec<String> = expired.increments.into_iter().flat_map(|increment| increment.files).collect();
        let delete = move |name: String| async move { log.delete(&name).await };
        stream::iter(names).map(Ok).try_for_each_concurrent(CONCURRENT_DELETIONS, delete).await
    }

    /// Returns the cluster's keys. The folder may be a moment behind a step of a rotation.
    async fn current_keys(&self) -> Result<BackupKeys, StartError> {
        let state = self.node.database.transaction(read_ca_state).await?;
        let mut keys = BackupKeys::read_from_folder(&self.node.data_folder)?;
        if let Some(state) = state {
            let missing = || StartError::Unfinished("this node does not have the key of the new CA yet".to_owned());
            keys.keyring = keys.keyring.follow(&state).ok_or_else(missing)?;
        }
        Ok(keys)
    }

    async fn write_full(&self) -> Result<(), StartError> {
        let (storage, recipients) = self.open_destination()?;
        let keys = if self.schedule.without_keys { None } else { Some(self.current_keys().await?) };
        let (round, snapshot, facts) = self.begin_round(false).await?;
        let (timestamp, identity) = (snapshot.read_timestamp(), self.node.node.identity());
        let hold = self.node.engine.hold_safe_point(timestamp);
        let (began, taken_at_us, mut bytes) = (Instant::now(), self.node.database.environment().now_us(), 0);
        let target =
            BackupTarget { storage: storage.child(&FullBackup::folder_name(timestamp, round)), recipients, keys };
        let mut writer = BackupWriter::create(&target).await?;
        let written = async {
            let mut batches = Batches::start(move |sender| {
                records::scan_store(&snapshot).try_for_each(|records| {
                    let records = records.map_err(store_error)?;
                    sender.push(|batch| batch.extend(records))
                })
            });
            while let Some(batch) = batches.next().await {
                bytes = writer.append_records(&batch).await?;
            }
            batches.finish().await?;
            let summary = Summary {
                cluster: identity.cluster_id,
                cluster_version: facts.version,
                highest_node: facts.highest_node,
                timestamp,
                taken_at_us,
                fingerprint: writer.fingerprint(),
            };
            writer.finish(summary, Vec::new()).await
        };
        let written = written.await;
        writer.discard_unfinished().await;
        target.storage.delete_if_empty();

        let fingerprint = written.as_ref().ok().map(|manifest| manifest.summary.fingerprint.to_string());
        let took_us = u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX);
        let backup = ServedBackup { taken_at_us, by_node: identity.node_id.0, bytes, took_us, fingerprint };
        block_in_place(|| self.node.history.record(backup));
        written?;
        *self.full_hold.lock() = Some((timestamp, Instant::now(), hold));
        tracing::info!(target: log_target!(), bytes, to = %target.storage.path().display(), "a scheduled full backup is written");
        Ok(())
    }

    /// Returns true if the backup that ends at `after` is recent, and nothing but its own record was committed since.
    async fn is_up_to_date(&self, after: Timestamp) -> Result<bool, StartError> {
        let BackupNode { node, engine, database, .. } = &self.node;
        let now_ms = database.environment().now_us().unsigned_abs() / 1_000;
        let is_recent = database.transaction(read_state).await?.is_some_and(|state| {
            let next_age_ms = now_ms.abs_diff(state.written_ms()) + self.schedule.every_seconds * 1_000;
            state.status.restorable_until == after.0 && next_age_ms <= self.schedule.idle_every_ms()
        });
        // Nodes of earlier releases would report the backups as overdue.
        if !is_recent || node.cluster_version() < Some(VERSION_8) {
            return Ok(false);
        }
        let until = engine.begin().await.map_err(store_error)?.read_timestamp();
        let mut changes = engine.changes(after, until).map_err(store_error)?;
        Ok(!changes.needs_scan() && block_in_place(|| changes.iter().nth(1).is_none()))
    }

    /// Writes the changes since `after`, and returns the timestamp that they reach.
    async fn write_increment(&self, after: Timestamp, is_last: bool) -> Result<Timestamp, StartError> {
        // From here on, the schedule's status holds the safe point, and only for a limited time.
        let _full_hold = self.full_hold.lock().take_if(|(timestamp, ..)| *timestamp <= after);
        let (storage, recipients) = self.open_destination()?;
        // The folder alone proves nothing: a write that overlaps with an unmount creates it again.
        let is_full = |name: &String| FullBackup::parse_folder_name(name).is_some();
        if self.is_to_folder() && !storage.list().await?.folders.iter().any(is_full) {
            return Err(StartError::Unfinished(format!("{} is gone. Is its disk mounted?", storage.path().display())));
        }
        if !is_last && self.is_up_to_date(after).await? {
            return Ok(after);
        }
        let (round, until, facts) =
            self.begin_round(is_last).await.map(|(round, it, facts)| (round, it.read_timestamp(), facts))?;
        let mut changes = self.node.engine.changes(after, until).map_err(store_error)?;
        tracing::debug!(target: log_target!(), %after, %until, scans = changes.needs_scan(), "an incremental backup begins");
        let mut writer = IncrementWriter {
            log: storage.child(LOG_FOLDER),
            recipients: &recipients,
            cluster: self.node.node.identity().cluster_id,
            facts,
            timeline: self.node.database.timeline()?,
            id: IncrementId { after, until, round },
            parts_written: 0,
            pending: Vec::new(),
        };
        let written = async {
            let mut batches = Batches::start(move |sender| {
                changes.iter().try_for_each(|change| {
                    let change = change.map_err(store_error)?;
                    sender.push(|batch| append_change(batch, &change))
                })
            });
            while let Some(batch) = batches.next().await {
                writer.append_changes(&batch).await?;
            }
            batches.finish().await?;
            writer.finish().await
        };
        if let Err(error) = written.await {
            writer.discard().await;
            return Err(error);
        }
        Ok(until)
    }
}
