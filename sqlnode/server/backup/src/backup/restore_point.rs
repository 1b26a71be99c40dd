//! Finds and verifies the files that restore one point in time: a full backup, and the incremental ones after it.

use futures::{Stream, StreamExt, stream};
use rockpool_cluster::error::StartError;
use rockpool_cluster::identity::ClusterId;
use rockpool_database::clock::{TOLERANCE_MS, Timeline};
use rockpool_database::database::{Environment, SystemEnvironment};
use rockpool_os::memory::budgeted;
use rockpool_runtime::Timestamp;

use super::Progress;
use super::archive::{Archive, MANIFEST_FILE, read_manifest};
use super::encryption::Identities;
use super::error::backup_error;
use super::incremental::{ClusterFacts, IncrementFile, LOG_FOLDER};
use super::inventory::{FullBackup, FullState, Increment, Inventory, Window};
use super::storage::Storage;
use super::time::{RestoreTime, format_time, unix_us};

/// How many files of incremental backups are fetched at once. Most are small, so latency dominates.
const CONCURRENT_READS: usize = 8;

/// What a path or URL holds.
pub enum Source {
    /// One full backup, or nothing.
    Single(Storage),
    /// The folders of one or more clusters with scheduled backups.
    Scheduled(Vec<Storage>),
}

impl Source {
    pub async fn detect(storage: Storage) -> Result<Source, StartError> {
        let listing = storage.list().await?;
        let is_cluster_id = |name: &&String| hex::decode(name).is_ok_and(|id| ClusterId::try_from(&id[..]).is_ok());
        let clusters: Vec<_> = listing.folders.iter().filter(is_cluster_id).map(|name| storage.child(name)).collect();
        Ok(if listing.files.contains_key(MANIFEST_FILE) {
            Source::Single(storage)
        } else if listing.folders.iter().any(|name| FullBackup::parse_folder_name(name).is_some()) {
            Source::Scheduled(vec![storage])
        } else if clusters.is_empty() {
            Source::Single(storage)
        } else {
            Source::Scheduled(clusters)
        })
    }
}

/// The verified backups for a restore.
pub struct RestorePoint<'a> {
    pub base: Archive<'a>,
    /// The last timestamp whose changes are restored.
    pub timestamp: Timestamp,
    pub timeline: Timeline,
    pub increments: Vec<Increment>,
    /// The errors of newer full backups, which were passed over.
    pub skipped: Vec<StartError>,
    pub(super) facts: ClusterFacts,
    pub(super) log: Storage,
    pub(super) identities: &'a Identities,
}

impl<'a> RestorePoint<'a> {
    /// Finds the backups for `at`, or for the latest point, and reads all of them.
    pub async fn find_and_verify(
        storage: Storage,
        at: Option<RestoreTime>,
        identities: &'a Identities,
        progress: Progress<'_>,
    ) -> Result<RestorePoint<'a>, StartError> {
        match Source::detect(storage.clone()).await? {
            Source::Single(storage) => {
                let point = RestorePoint::of_base(&storage, storage.clone(), identities, progress).await?;
                let windows = [Window { start: point.timestamp, end: point.timestamp }];
                choose_timestamp(&windows, &point.timeline, at)
                    .map_err(|reason| backup_error(&storage.path(), reason))?;
                Ok(point)
            }
            Source::Scheduled(clusters) => match &clusters[..] {
                [cluster] => RestorePoint::find_scheduled(cluster, at, identities, progress).await,
                _ => {
                    let reason = "it holds the backups of several clusters; choose one of the folders that \
                                  `rockpool-node backup list` shows";
                    Err(backup_error(&storage.path(), reason))
                }
            },
        }
    }

    async fn of_base(
        cluster: &Storage,
        full: Storage,
        identities: &'a Identities,
        progress: Progress<'_>,
    ) -> Result<RestorePoint<'a>, StartError> {
        if identities.is_empty() && read_manifest(&full).await?.is_encrypted {
            return Err(backup_error(&full.path(), "it is encrypted; name the private key's file with --identity"));
        }
        let base = Archive::open_and_verify(full, identities, progress).await?;
        let summary = base.manifest.summary;
        let facts = ClusterFacts { version: summary.cluster_version, highest_node: summary.highest_node };
        let (increments, skipped, log) = (Vec::new(), Vec::new(), cluster.child(LOG_FOLDER));
        Ok(RestorePoint {
            base,
            timestamp: summary.timestamp,
            timeline: Timeline::default(),
            increments,
            skipped,
            facts,
            log,
            identities,
        })
    }

    async fn find_scheduled(
        cluster: &Storage,
        at: Option<RestoreTime>,
        identities: &'a Identities,
        progress: Progress<'_>,
    ) -> Result<RestorePoint<'a>, StartError> {
        let inventory = Inventory::read(cluster).await?;
        let timeline = match (inventory.read_timeline(cluster).await?, at) {
            (None, Some(RestoreTime::WallMs(ms))) if has_future_timestamps(&inventory) => {
                return Err(backup_error(&cluster.path(), unknown_time_message(&Timeline::default(), ms)));
            }
            (timeline, _) => timeline.unwrap_or_default(),
        };
        let timestamp = choose_timestamp(&inventory.windows(), &timeline, at)
            .map_err(|reason| backup_error(&cluster.path(), reason))?;
        if at.is_none() && inventory.has_lost_latest() {
            return Err(lost_latest_error(cluster, &timeline, timestamp));
        }
        let mut skipped = Vec::new();
        for full in inventory.complete_fulls().rev().filter(|full| full.timestamp <= timestamp) {
            let (chain, reached) = inventory.chain(full.timestamp, timestamp);
            if reached < timestamp {
                break;
            }
            match RestorePoint::of_base(cluster, cluster.child(&full.name()), identities, progress).await {
                Ok(base) => {
                    let increments = chain.into_iter().cloned().collect();
                    let mut point = RestorePoint { timestamp, timeline, increments, skipped, ..base };
                    point.verify_increments(progress).await?;
                    return Ok(point);
                }
                Err(error @ StartError::Damaged { .. }) => skipped.push(error),
                Err(error) => return Err(error),
            }
        }
        Err(skipped.into_iter().next().expect("a window starts at a complete full backup"))
    }

    async fn verify_increments(&mut self, progress: Progress<'_>) -> Result<(), StartError> {
        let (mut facts, mut bytes) = (self.facts, 0);
        let mut files = read_increment_files(&self.log, self.base.manifest.summary.cluster, &self.increments);
        while let Some((increment, file)) = files.next().await {
            let verified = file.and_then(|mut file| Ok((file.body.len() as u64, file.decode(self.identities)?.0)));
            let (size, later) = verified.map_err(|error| match error {
                StartError::Damaged { path, reason } => {
                    let before = increment.id.after.max(self.base.manifest.summary.timestamp);
                    backup_error(&path, format!("{reason}. {}", advise_earlier_point(&self.timeline, before)))
                }
                other => other,
            })?;
            facts.highest_node = facts.highest_node.max(later.highest_node);
            bytes += size;
            progress("of changes verified", bytes);
        }
        drop(files);
        self.facts = facts;
        Ok(())
    }
}

/// Reads the files of incremental backups in order.
pub(super) fn read_increment_files<'a>(
    log: &'a Storage,
    cluster: ClusterId,
    increments: &'a [Increment],
) -> impl Stream<Item = (&'a Increment, Result<IncrementFile, StartError>)> + Unpin {
    let files = increments.iter().flat_map(|increment| increment.files.iter().map(move |name| (increment, name)));
    let reads =
        files.map(move |(increment, name)| async move { (increment, IncrementFile::read(log, cluster, name).await) });
    stream::iter(reads).buffered(budgeted(CONCURRENT_READS))
}

/// Reads every finished backup of a cluster, and returns the first error. Without `identities` it checks only the
/// checksums of encrypted files.
pub async fn verify_scheduled(
    cluster: &Storage,
    inventory: &Inventory,
    timeline: &Timeline,
    identities: &Identities,
    progress: Progress<'_>,
) -> Result<(), StartError> {
    let mut cluster_id = None;
    for full in &inventory.fulls {
        let folder = cluster.child(&full.name());
        match &full.state {
            FullState::Complete(manifest) => {
                Archive::open_and_verify(folder, identities, progress).await?;
                cluster_id = Some(manifest.summary.cluster);
            }
            FullState::Damaged(reason) => return Err(backup_error(&folder.path(), reason)),
            FullState::Unfinished => {}
        }
    }
    let (Some(cluster_id), Some(latest)) = (cluster_id, inventory.windows().pop()) else {
        return Err(backup_error(&cluster.path(), NO_FULL_BACKUP_MESSAGE));
    };
    let complete: Vec<_> = inventory.increments.iter().filter(|increment| increment.is_complete).cloned().collect();
    let (log, mut bytes) = (cluster.child(LOG_FOLDER), 0);
    let mut files = read_increment_files(&log, cluster_id, &complete);
    while let Some((_, file)) = files.next().await {
        let mut file = file?;
        if !file.is_encrypted || !identities.is_empty() {
            file.decode(identities)?;
        }
        bytes += file.body.len() as u64;
        progress("of changes verified", bytes);
    }
    if inventory.has_lost_latest() { Err(lost_latest_error(cluster, timeline, latest.end)) } else { Ok(()) }
}

const NO_FULL_BACKUP_MESSAGE: &str = "it holds no complete full backup, so nothing can be restored";

fn advise_earlier_point(timeline: &Timeline, timestamp: Timestamp) -> String {
    format!("To restore the state of {}, add --at {}", format_time(timeline.time_of(timestamp)), timestamp.0)
}

fn lost_latest_error(cluster: &Storage, timeline: &Timeline, reached: Timestamp) -> StartError {
    let advice = advise_earlier_point(timeline, reached);
    backup_error(&cluster.path(), format!("a file is missing, so the newest backups can't be used. {advice}"))
}

/// Returns the timestamp to restore, or the reason that no window has it.
fn choose_timestamp(windows: &[Window], timeline: &Timeline, at: Option<RestoreTime>) -> Result<Timestamp, String> {
    let latest = windows.last().ok_or(NO_FULL_BACKUP_MESSAGE)?;
    let (wanted, wanted_ms) = match at {
        None => return Ok(latest.end),
        Some(RestoreTime::Exact(timestamp)) => (timestamp, timeline.time_of(timestamp)),
        Some(RestoreTime::WallMs(ms)) => (timeline.resolve(ms).ok_or_else(|| unknown_time_message(timeline, ms))?, ms),
    };
    // The end of a window is listed in milliseconds, so that millisecond selects it.
    let is_time = matches!(at, Some(RestoreTime::WallMs(_)));
    let covers = |window: &&Window| {
        window.start <= wanted && (wanted <= window.end || (is_time && wanted.wall_ms() == window.end.wall_ms()))
    };
    windows.iter().rfind(covers).map(|window| wanted.min(window.end)).ok_or_else(|| {
        let time = |timestamp| format_time(timeline.time_of(timestamp));
        let spans = windows.iter().map(|it| format!("from {} to {}", time(it.start), time(it.end)));
        format!(
            "no backup covers {}. A restore is possible {}. Without --at, it goes to the latest of these",
            format_time(wanted_ms),
            spans.collect::<Vec<_>>().join(", and ")
        )
    })
}

fn unknown_time_message(timeline: &Timeline, wall_ms: u64) -> String {
    let candidates: Vec<_> = timeline.candidates(wall_ms).iter().map(|timestamp| timestamp.0.to_string()).collect();
    format!(
        "the commits of {} are not known, because the cluster's clock was wrong or in doubt. Give --at another time, \
         or a timestamp: the nearest by that clock is {}",
        format_time(wall_ms),
        candidates.join(" or ")
    )
}

/// Returns true if timestamps were visibly ahead of the time. Without a timeline, nothing says since when.
fn has_future_timestamps(inventory: &Inventory) -> bool {
    let is_ahead = |timestamp: Timestamp, of_us: i64| unix_us(timestamp.wall_ms().saturating_sub(TOLERANCE_MS)) > of_us;
    let mut summaries = inventory.fulls.iter().filter_map(FullBackup::manifest).map(|manifest| manifest.summary);
    summaries.any(|it| is_ahead(it.timestamp, it.taken_at_us))
        || inventory.windows().iter().any(|window| is_ahead(window.end, SystemEnvironment.now_us()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_time_inside_a_window_is_restored() {
        let at = |ms| Timestamp::from_wall_ms(ms).next();
        let windows = [Window { start: at(10), end: at(20) }, Window { start: at(30), end: at(30) }];
        let choose_timestamp = |windows: &[Window], at| choose_timestamp(windows, &Timeline::default(), at);
        let choose = |ms| choose_timestamp(&windows, Some(RestoreTime::WallMs(ms))).ok().map(Timestamp::wall_ms);
        assert_eq!([9, 10, 20, 21, 29, 30, 31].map(choose), [None, Some(10), Some(20), None, None, Some(30), None]);
        assert_eq!(choose_timestamp(&windows, Some(RestoreTime::WallMs(20))), Ok(at(20)));
        assert!(choose_timestamp(&windows, Some(RestoreTime::Exact(at(20).next()))).is_err());
        assert_eq!(choose_timestamp(&windows, None), Ok(at(30)));
        assert!(choose_timestamp(&[], None).is_err());
    }
}
