//! The scheduled backups of one cluster at a destination: which points in time they restore, and which have expired.
//!
//! ```text
//!   CLUSTER/full-TIMESTAMP-ROUND/    full backups
//!   CLUSTER/log/                     incremental backups
//! ```
//!
//! The files themselves are the only record, so no index can disagree with them. Files with other names are ignored.

use std::collections::BTreeMap;

use rockpool_cluster::error::StartError;
use rockpool_database::clock::{PROBATION_MAX_MS, TOLERANCE_MS, Timeline};
use rockpool_runtime::Timestamp;

use super::archive::{MANIFEST_FILE, is_backup_file, read_manifest};
use super::incremental::{IncrementFile, IncrementId, LOG_FOLDER};
use super::manifest::Manifest;
use super::storage::{Listing, Storage, TEMPORARY_SUFFIX};

#[derive(Clone, Debug)]
pub enum FullState {
    /// The manifest is intact, and every file that it lists has the right size.
    Complete(Box<Manifest>),
    /// There is no manifest.
    Unfinished,
    Damaged(String),
}

#[derive(Clone, Debug)]
pub struct FullBackup {
    pub timestamp: Timestamp,
    pub(super) round: u64,
    pub state: FullState,
    /// The names of its files, starting with the manifest.
    pub(super) files: Vec<String>,
}

impl FullBackup {
    pub(super) fn folder_name(timestamp: Timestamp, round: u64) -> String {
        format!("full-{:020}-{round:010}", timestamp.0)
    }

    pub(super) fn parse_folder_name(name: &str) -> Option<(Timestamp, u64)> {
        let (timestamp, round) = name.strip_prefix("full-")?.split_once('-')?;
        let (timestamp, round) = (Timestamp(timestamp.parse().ok()?), round.parse().ok()?);
        (FullBackup::folder_name(timestamp, round) == name).then_some((timestamp, round))
    }

    pub fn name(&self) -> String {
        FullBackup::folder_name(self.timestamp, self.round)
    }

    pub fn manifest(&self) -> Option<&Manifest> {
        match &self.state {
            FullState::Complete(manifest) => Some(manifest),
            FullState::Unfinished | FullState::Damaged(_) => None,
        }
    }
}

#[derive(Clone, Debug)]
pub struct Increment {
    pub(super) id: IncrementId,
    /// The names of its files, in the order of their parts.
    pub(super) files: Vec<String>,
    pub bytes: u64,
    pub is_complete: bool,
}

/// A span of timestamps, including both ends, to each of which a restore is possible.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    pub start: Timestamp,
    pub end: Timestamp,
}

/// The backups at a destination, each kind from the oldest to the newest.
#[derive(Clone, Debug, Default)]
pub struct Inventory {
    pub fulls: Vec<FullBackup>,
    pub increments: Vec<Increment>,
}

impl Inventory {
    /// Lists a cluster's folder, and reads the manifests.
    pub async fn read(storage: &Storage) -> Result<Inventory, StartError> {
        let mut fulls = Vec::new();
        for name in storage.list().await?.folders {
            let Some((timestamp, round)) = FullBackup::parse_folder_name(&name) else { continue };
            let folder = storage.child(&name);
            let listing = folder.list().await?;
            let state = read_full_state(&folder, &listing, timestamp).await?;
            let mut files: Vec<_> = listing.files.into_keys().filter(|name| is_backup_file(name)).collect();
            files.sort_by_key(|name| name != MANIFEST_FILE);
            fulls.push(FullBackup { timestamp, round, state, files });
        }
        Ok(Inventory { fulls, increments: group_increments(storage.child(LOG_FOLDER).list().await?) })
    }

    /// Reads the timeline of the newest intact incremental backup. There is none below cluster version 8.
    pub async fn read_timeline(&self, storage: &Storage) -> Result<Option<Timeline>, StartError> {
        let Some(manifest) = self.fulls.iter().find_map(FullBackup::manifest) else { return Ok(None) };
        let mut increments: Vec<_> = self.increments.iter().filter(|increment| increment.is_complete).collect();
        increments.sort_by_key(|increment| increment.id.round);
        for name in increments.iter().rev().filter_map(|increment| increment.files.last()) {
            match IncrementFile::read(&storage.child(LOG_FOLDER), manifest.summary.cluster, name).await {
                // No restore gets past a damaged file, so its times are not needed.
                Err(StartError::Damaged { .. }) => {}
                read => return Ok(read?.timeline),
            }
        }
        Ok(None)
    }

    pub(super) fn complete_fulls(&self) -> impl DoubleEndedIterator<Item = &FullBackup> {
        self.fulls.iter().filter(|full| full.manifest().is_some())
    }

    /// Returns the incremental backups that lead without a gap from `start` towards `end`, and how far they reach.
    pub(super) fn chain(&self, start: Timestamp, end: Timestamp) -> (Vec<&Increment>, Timestamp) {
        let (mut chain, mut reached) = (Vec::new(), start);
        for increment in self.increments.iter().filter(|increment| increment.is_complete) {
            if reached < end && increment.id.after <= reached && reached < increment.id.until {
                chain.push(increment);
                reached = increment.id.until;
            }
        }
        (chain, reached.min(end))
    }

    pub fn windows(&self) -> Vec<Window> {
        let mut windows = Vec::<Window>::new();
        for FullBackup { timestamp: start, .. } in self.complete_fulls() {
            if windows.last().is_none_or(|window| window.end < *start) {
                windows.push(Window { start: *start, end: self.chain(*start, Timestamp::MAX).1 });
            }
        }
        windows
    }

    /// Returns true if a finished backup is later than every window, because a file that it depends on is lost.
    pub fn has_lost_latest(&self) -> bool {
        let end = self.windows().last().map_or(Timestamp::ZERO, |window| window.end);
        let is_lost = |full: &FullBackup| matches!(full.state, FullState::Damaged(_)) && full.timestamp > end;
        let is_cut_off = |increment: &Increment| {
            increment.id.until > end && increment.files.iter().any(|name| name.ends_with("-last"))
        };
        self.fulls.iter().any(is_lost) || self.increments.iter().any(is_cut_off)
    }

    pub(super) fn highest_round(&self) -> u64 {
        let rounds = self.fulls.iter().map(|full| full.round).chain(self.increments.iter().map(|it| it.id.round));
        rounds.max().unwrap_or_default()
    }

    /// Returns the backups that were written in round `first` or later.
    pub(super) fn since_round(&self, first: u64) -> Inventory {
        Inventory {
            fulls: self.fulls.iter().filter(|full| full.round >= first).cloned().collect(),
            increments: self.increments.iter().filter(|it| it.id.round >= first).cloned().collect(),
        }
    }

    /// Returns the length of the recent breaks in the backups' times. Each may be a leap of every clock, so it counts as
    /// age only once backups have run again for as long, or for a day.
    pub(super) fn unproven_ms(&self, timeline: &Timeline, every_ms: u64) -> u64 {
        let ends = self.increments.iter().map(|increment| increment.id.until);
        let mut timestamps: Vec<_> = self.fulls.iter().map(|full| full.timestamp).chain(ends).collect();
        timestamps.sort_unstable();
        let (mut run_ms, mut unproven_ms) = (0_u64, 0_u64);
        for pair in timestamps.windows(2).rev() {
            let step_ms = timeline.time_of(pair[1]).saturating_sub(timeline.time_of(pair[0]));
            let is_break = step_ms > every_ms.saturating_add(TOLERANCE_MS);
            if is_break && run_ms < step_ms.min(PROBATION_MAX_MS.unsigned_abs()) {
                unproven_ms = unproven_ms.saturating_add(step_ms);
            }
            run_ms = run_ms.saturating_add(if is_break { every_ms } else { step_ms });
        }
        unproven_ms
    }

    /// Returns the backups that no restore to `cutoff` or later needs. The newest complete full backup is never among
    /// them.
    pub(super) fn expired(&self, cutoff: Timestamp) -> Inventory {
        let base = self.complete_fulls().rfind(|full| full.timestamp <= cutoff).or(self.complete_fulls().next());
        let (Some(base), Some(newest)) = (base, self.complete_fulls().next_back()) else { return Inventory::default() };
        let is_expired = |full: &&FullBackup| match full.state {
            FullState::Unfinished => full.timestamp < newest.timestamp,
            // A damaged backup is kept for its time, since the operator may be able to repair it.
            FullState::Complete(_) | FullState::Damaged(_) => full.timestamp < base.timestamp.min(cutoff),
        };
        let is_unneeded = |increment: &&Increment| increment.id.until <= base.timestamp.min(cutoff);
        Inventory {
            fulls: self.fulls.iter().filter(is_expired).cloned().collect(),
            increments: self.increments.iter().filter(is_unneeded).cloned().collect(),
        }
    }
}

async fn read_full_state(folder: &Storage, listing: &Listing, timestamp: Timestamp) -> Result<FullState, StartError> {
    if !listing.files.contains_key(MANIFEST_FILE) {
        return Ok(FullState::Unfinished);
    }
    let manifest = match read_manifest(folder).await {
        Err(StartError::Damaged { reason, .. }) => return Ok(FullState::Damaged(format!("{MANIFEST_FILE}: {reason}"))),
        read => read?,
    };
    if let Some(file) = manifest.files().find(|file| listing.files.get(&file.name) != Some(&file.bytes.into())) {
        return Ok(FullState::Damaged(format!("{} is missing or has the wrong size", file.name)));
    }
    if manifest.summary.timestamp != timestamp {
        return Ok(FullState::Damaged("its folder was renamed".to_owned()));
    }
    Ok(FullState::Complete(Box::new(manifest)))
}

fn group_increments(listing: Listing) -> Vec<Increment> {
    let mut increments = BTreeMap::new();
    for (name, bytes) in listing.files {
        let whole_name = name.strip_suffix(TEMPORARY_SUFFIX).unwrap_or(&name);
        let Some((id, part, is_last)) = IncrementId::parse_file_name(whole_name) else { continue };
        let is_last = is_last && whole_name == name;
        let increment =
            increments.entry(id).or_insert(Increment { id, files: Vec::new(), bytes: 0, is_complete: false });
        increment.files.push(name);
        increment.bytes += bytes;
        increment.is_complete = is_last
            && part == increment.files.len() as u64
            && !increment.files.iter().any(|name| name.ends_with(TEMPORARY_SUFFIX));
    }
    increments.into_values().collect()
}

#[cfg(test)]
mod tests {
    use rockpool_base::Rng;
    use rockpool_cluster::identity::ClusterId;
    use rockpool_proto::{ClusterVersion, NodeId};

    use super::*;
    use crate::backup::manifest::Summary;

    fn full(at: u64) -> FullBackup {
        let (timestamp, fingerprint) = (Timestamp(at), blake3::hash(b""));
        let (cluster, cluster_version, highest_node) = (ClusterId([0; 16]), ClusterVersion(3), NodeId(1));
        let summary = Summary { cluster, cluster_version, highest_node, timestamp, taken_at_us: 0, fingerprint };
        let manifest = Manifest { summary, is_encrypted: false, losses: Vec::new(), keys: None, data: Vec::new() };
        FullBackup { timestamp, round: at, state: FullState::Complete(Box::new(manifest)), files: Vec::new() }
    }

    fn name(after: u64, until: u64, part: u64, is_last: bool) -> String {
        IncrementId { after: Timestamp(after), until: Timestamp(until), round: until }.file_name(part, is_last)
    }

    fn inventory(fulls: impl IntoIterator<Item = u64>, names: impl IntoIterator<Item = String>) -> Inventory {
        let listing = Listing { files: names.into_iter().map(|name| (name, 1)).collect(), ..Listing::default() };
        Inventory { fulls: fulls.into_iter().map(full).collect(), increments: group_increments(listing) }
    }

    fn windows(inventory: &Inventory) -> Vec<(u64, u64)> {
        inventory.windows().iter().map(|window| (window.start.0, window.end.0)).collect()
    }

    #[test]
    fn window_ends_at_a_gap_or_an_incomplete_increment() {
        let chain = [name(5, 20, 1, true), name(20, 30, 1, false), name(20, 30, 2, true), name(25, 40, 1, true)];
        let whole = inventory([10, 22, 50], chain.clone());
        assert_eq!((windows(&whole), whole.has_lost_latest()), (vec![(10, 40), (50, 50)], false));
        for lost in [1, 2] {
            let without = inventory([10], chain.iter().filter(|name| **name != chain[lost]).cloned());
            assert_eq!((windows(&without), without.has_lost_latest()), (vec![(10, 20)], true));
        }
        let in_progress = [chain[0].clone(), chain[1].clone(), chain[2].clone() + TEMPORARY_SUFFIX];
        let in_progress = inventory([10], in_progress);
        assert_eq!((windows(&in_progress), in_progress.has_lost_latest()), (vec![(10, 20)], false));
        assert!(inventory([], ["notes.txt".to_owned(), "5-20-1-1-last".to_owned()]).increments.is_empty());
    }

    #[test]
    fn a_break_counts_as_age_once_backups_have_run_as_long_or_for_a_day() {
        const HOUR_MS: u64 = 3_600_000;
        for (gap, run, unproven) in [(1, 0, 0), (5, 4, 5), (5, 5, 0), (900, 23, 900), (900, 24, 0)] {
            let hours = (1..=3).chain(3 + gap..=3 + gap + run);
            let backups = inventory(hours.map(|hour| Timestamp::from_wall_ms(hour * HOUR_MS).0), []);
            assert_eq!(backups.unproven_ms(&Timeline::default(), HOUR_MS), unproven * HOUR_MS, "{gap}, {run}");
        }
    }

    #[test]
    fn retention_keeps_every_restorable_point_from_the_cutoff_on_and_the_latest() {
        let mut deletions = 0;
        for seed in 0..500 {
            let mut rng = Rng::new(seed, "retention");
            let fulls: Vec<_> = (1..40).filter(|_| rng.below(8) == 0).collect();
            let spans: Vec<_> = (0..40).map(|after| (after, after + rng.below(4))).collect();
            let mut all = inventory(fulls, spans.iter().map(|(after, until)| name(*after, *until, 1, true)));
            for full in &mut all.fulls {
                match rng.below(6) {
                    0 => full.state = FullState::Unfinished,
                    1 => full.state = FullState::Damaged(String::new()),
                    _ => {}
                }
            }
            let cutoff = rng.below(60);
            let (expired, mut kept) = (all.expired(Timestamp(cutoff)), all.clone());
            kept.fulls.retain(|full| expired.fulls.iter().all(|gone| gone.timestamp != full.timestamp));
            kept.increments.retain(|increment| expired.increments.iter().all(|gone| gone.id != increment.id));
            deletions += expired.fulls.len().min(expired.increments.len());
            let points = |of: &Inventory| {
                windows(of).into_iter().flat_map(|(start, end)| start.max(cutoff)..=end).collect::<Vec<_>>()
            };
            assert_eq!(points(&kept), points(&all), "seed {seed}");
            assert_eq!(windows(&kept).last().map(|it| it.1), windows(&all).last().map(|it| it.1), "seed {seed}");
        }
        assert!(deletions > 200);
    }
}
