//! The backup schedule and its status, each stored as JSON in a row of `system.cluster`. They hold no credentials.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use rockpool_cluster::error::StartError;
use rockpool_database::clock::Timeline;
use rockpool_database::database::cluster_rows::{delete_row, read_row, write_row};
use rockpool_database::database::{Database, DbError, Refusal, RefusalKind, Tx, read_timeline};
use rockpool_proto::cluster::v1 as wire;
use rockpool_runtime::Timestamp;
use serde::{Deserialize, Serialize};

use crate::backup::encryption::Recipients;
use crate::backup::error::usage_error;
use crate::backup::storage::Destination;

// The number in a row's name is its format version.
const SCHEDULE_ROW: &str = "backup_schedule_1";
const STATUS_ROW: &str = "backup_status_1";

/// Backups are overdue after two intervals and this long, which covers an election and a retry.
const OVERDUE_GRACE_SECONDS: u64 = 30;
const HOUR_SECONDS: u64 = 3_600;
/// An idle cluster writes one incremental backup in this many intervals, and at least one an hour.
const IDLE_INTERVALS: u64 = 60;
const KEEP_SECONDS_MAX: u64 = 3_650 * 24 * HOUR_SECONDS;
// A survey lists every file and reads every manifest, so their numbers are limited.
const INCREMENTS_MAX: u64 = 1_000_000;
const FULL_BACKUPS_MAX: u64 = 4_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    pub(crate) destination: String,
    pub recipients: Vec<String>,
    pub every_seconds: u64,
    pub(crate) full_every_seconds: u64,
    pub(crate) keep_seconds: u64,
    pub(crate) without_keys: bool,
    /// The round in which this schedule was set. Earlier full backups were taken with other settings.
    pub(super) set_in_round: u64,
}

impl Schedule {
    /// Validates a schedule from a request.
    pub fn from_wire(wire: wire::BackupSchedule) -> Result<Schedule, StartError> {
        let wire::BackupSchedule {
            destination,
            recipients,
            every_seconds,
            full_every_seconds,
            keep_seconds,
            without_keys,
        } = wire;
        let schedule = Schedule {
            destination,
            recipients,
            every_seconds,
            full_every_seconds,
            keep_seconds,
            without_keys,
            set_in_round: 0,
        };
        schedule.validate().map(|_| schedule)
    }

    pub fn to_wire(&self) -> wire::BackupSchedule {
        let Schedule { destination, recipients, every_seconds, full_every_seconds, keep_seconds, without_keys, .. } =
            self.clone();
        wire::BackupSchedule { destination, recipients, every_seconds, full_every_seconds, keep_seconds, without_keys }
    }

    /// Returns the interval of incremental backups while nothing changes.
    pub(super) fn idle_every_ms(&self) -> u64 {
        self.every_seconds.saturating_mul(IDLE_INTERVALS).min(HOUR_SECONDS) * 1_000
    }

    /// Checks the settings, and returns the parsed destination and keys.
    pub(super) fn validate(&self) -> Result<(Destination, Recipients), StartError> {
        let Schedule { every_seconds, full_every_seconds, keep_seconds, .. } = *self;
        let problem = if !(1..=HOUR_SECONDS).contains(&every_seconds) {
            "--every must be from 1s to 1h, because old row versions are kept until they are backed up".to_owned()
        } else if !(every_seconds..=KEEP_SECONDS_MAX).contains(&full_every_seconds) {
            "--full-every must be at least as long as --every, and at most 3650d".to_owned()
        } else if !(1..=KEEP_SECONDS_MAX).contains(&keep_seconds) {
            "--keep must be from 1s to 3650d".to_owned()
        } else if (keep_seconds + full_every_seconds) / every_seconds > INCREMENTS_MAX {
            format!("that would keep over {INCREMENTS_MAX} incremental backups; raise --every, or lower --keep")
        } else if keep_seconds / full_every_seconds > FULL_BACKUPS_MAX {
            format!("that would keep over {FULL_BACKUPS_MAX} full backups; raise --full-every, or lower --keep")
        } else {
            return Ok((Schedule::parse_destination(&self.destination)?, Recipients::new(self.recipients.clone())?));
        };
        Err(usage_error(problem))
    }

    pub(in crate::backup) fn parse_destination(text: &str) -> Result<Destination, StartError> {
        match Destination::parse(text.as_ref())? {
            Destination::Folder(path) if path.is_relative() => {
                Err(usage_error("the nodes write scheduled backups, so the folder must be an absolute path"))
            }
            destination => Ok(destination),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ScheduleStatus {
    /// A counter of attempts, which is committed before each one writes a file. A file with a higher number is
    /// therefore from a history that this cluster has lost, as after a rollback of its disks.
    pub(super) round: u64,
    /// Backups from before this round are never continued.
    pub(super) first_round: u64,
    /// The latest store timestamp that the destination can restore, or 0.
    pub restorable_until: u64,
    /// When the newest full backup was taken, or 0.
    pub last_full_at_us: i64,
    /// The node that finished the last job.
    pub(crate) node: u64,
    /// The error of each kind of job whose last attempt failed.
    pub errors: BTreeMap<String, String>,
}

/// A cluster's schedule with its status.
#[derive(Clone, Debug)]
pub struct ScheduleState {
    pub schedule: Schedule,
    pub status: ScheduleStatus,
    pub(in crate::backup) timeline: Timeline,
    /// See [`Database::unchanged_since_backup_ms`].
    unchanged_ms: u64,
}

impl ScheduleState {
    /// Reads this node's replica, which needs no majority. Returns `None` if no backups are scheduled.
    pub fn read_stale(database: &Database) -> Result<Option<ScheduleState>, DbError> {
        let state = database.run_in_open_transaction(&mut database.begin_stale()?, read_state)?;
        Ok(state.map(|state| state.seen_by(database)))
    }

    /// Adds what this node knows of the time since the latest backup.
    pub(in crate::backup) fn seen_by(self, database: &Database) -> ScheduleState {
        ScheduleState { unchanged_ms: database.unchanged_since_backup_ms().load(Ordering::Relaxed), ..self }
    }

    /// Returns the time of the latest backup, in milliseconds since 1970, or 0.
    pub(in crate::backup) fn written_ms(&self) -> u64 {
        self.timeline.time_of(Timestamp(self.status.restorable_until))
    }

    /// Returns the latest time whose state the destination can restore, or 0. It moves on while nothing changes, but one
    /// interval behind: a commit may lie between a backup and its record, and the leader needs that long to find it.
    pub fn restorable_ms(&self) -> u64 {
        let written_ms = self.written_ms();
        if self.status.restorable_until == 0 {
            return written_ms;
        }
        let unchanged_ms = self.unchanged_ms.saturating_sub(self.schedule.every_seconds.saturating_mul(1_000));
        unchanged_ms.clamp(written_ms, written_ms.saturating_add(self.schedule.idle_every_ms()))
    }

    /// Returns a line for each failing job, and one if backups are overdue: whatever stops them may also keep the leader
    /// from recording an error.
    pub fn problems(&self, now_us: i64) -> Vec<String> {
        let mut lines: Vec<_> = self.status.errors.iter().map(|(job, error)| format!("{job}: {error}")).collect();
        let age_seconds = (now_us.unsigned_abs() / 1_000).saturating_sub(self.restorable_ms()) / 1_000;
        let due_seconds = self.schedule.every_seconds.saturating_mul(2).saturating_add(OVERDUE_GRACE_SECONDS);
        if self.status.restorable_until > 0 && age_seconds > due_seconds {
            lines.push(format!("overdue: the last backup is {age_seconds} s old"));
        }
        lines
    }

    pub fn unreadable_console_json(error: &DbError) -> serde_json::Value {
        serde_json::json!({
            "destination": "(unknown)",
            "encrypted": false,
            "full_every_seconds": 0,
            "keep_seconds": 0,
            "errors": [error.to_string()],
        })
    }

    /// Returns what the console shows besides the metrics.
    pub fn to_console_json(&self, now_us: i64) -> serde_json::Value {
        serde_json::json!({
            "destination": self.schedule.destination,
            "encrypted": !self.schedule.recipients.is_empty(),
            "full_every_seconds": self.schedule.full_every_seconds,
            "keep_seconds": self.schedule.keep_seconds,
            "errors": self.problems(now_us),
        })
    }
}

pub(in crate::backup) fn read_state(tx: &mut Tx<'_>) -> Result<Option<ScheduleState>, DbError> {
    let Some(schedule) = read_row(tx, SCHEDULE_ROW)? else { return Ok(None) };
    Ok(Some(ScheduleState {
        schedule,
        status: read_row(tx, STATUS_ROW)?.unwrap_or_default(),
        timeline: read_timeline(tx)?,
        unchanged_ms: 0,
    }))
}

/// Replaces or removes the schedule.
pub(in crate::backup) fn set_schedule(tx: &mut Tx<'_>, schedule: Option<&Schedule>) -> Result<(), DbError> {
    let Some(schedule) = schedule else { return delete_row(tx, SCHEDULE_ROW) };
    let before: ScheduleStatus = read_row(tx, STATUS_ROW)?.unwrap_or_default();
    let status = ScheduleStatus { round: before.round + 1, first_round: before.first_round, ..Default::default() };
    write_row(tx, SCHEDULE_ROW, &Schedule { set_in_round: status.round, ..schedule.clone() })?;
    write_row(tx, STATUS_ROW, &status)
}

/// Makes the schedule, if there is one, take a full backup now. Only those hold the cluster's keys.
pub fn request_full_backup(tx: &mut Tx<'_>) -> Result<(), DbError> {
    let Some(ScheduleState { schedule, status, .. }) = read_state(tx)? else { return Ok(()) };
    let round = status.round + 1;
    write_row(tx, SCHEDULE_ROW, &Schedule { set_in_round: round, ..schedule })?;
    write_row(tx, STATUS_ROW, &ScheduleStatus { round, ..status })
}

/// Makes the schedule, if there is one, begin with a full backup that continues none of the earlier ones.
pub fn restart_backup_history(tx: &mut Tx<'_>) -> Result<(), DbError> {
    let Some(ScheduleState { schedule, status, .. }) = read_state(tx)? else { return Ok(()) };
    let round = status.round + 1;
    write_row(tx, SCHEDULE_ROW, &Schedule { set_in_round: round, ..schedule })?;
    write_row(tx, STATUS_ROW, &ScheduleStatus { round, first_round: round, ..Default::default() })
}

/// Removes the schedule and its status.
pub(in crate::backup) fn delete_rows(tx: &mut Tx<'_>) -> Result<(), DbError> {
    [SCHEDULE_ROW, STATUS_ROW].into_iter().try_for_each(|name| delete_row(tx, name))
}

/// Takes the next round's number, also for the last backup of a schedule that has ended.
pub(in crate::backup) fn next_round(tx: &mut Tx<'_>) -> Result<u64, DbError> {
    let mut status: ScheduleStatus = read_row(tx, STATUS_ROW)?.unwrap_or_default();
    status.round += 1;
    write_row(tx, STATUS_ROW, &status).map(|()| status.round)
}

/// Changes and returns the status. Fails if `schedule` is no longer the cluster's.
pub(super) async fn update_status(
    database: &Database,
    schedule: &Schedule,
    change: impl Fn(&mut ScheduleStatus) + Send + Sync,
) -> Result<ScheduleStatus, DbError> {
    let update = |tx: &mut Tx<'_>| {
        let state = read_state(tx)?.filter(|state| state.schedule == *schedule);
        let changed = || Refusal::new(RefusalKind::FailedPrecondition, "the backup schedule was changed");
        let before = state.ok_or_else(changed)?.status;
        let mut status = before.clone();
        change(&mut status);
        if status == before { Ok(status) } else { write_row(tx, STATUS_ROW, &status).map(|()| status) }
    };
    database.transaction(update).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overdue_backups_are_a_problem_without_any_recorded_error() {
        let wire = wire::BackupSchedule {
            destination: "/backups".into(),
            every_seconds: 5,
            full_every_seconds: 60,
            keep_seconds: 60,
            ..Default::default()
        };
        let status = ScheduleStatus { restorable_until: Timestamp::from_wall_ms(100_000).0, ..Default::default() };
        let state = ScheduleState {
            schedule: Schedule::from_wire(wire).unwrap(),
            status,
            timeline: Timeline::default(),
            unchanged_ms: 0,
        };
        assert!(state.problems(140_000_000).is_empty());
        assert_eq!(state.problems(141_000_000), ["overdue: the last backup is 41 s old"]);

        let is_overdue = |unchanged_s: u64, now_s: i64| {
            !ScheduleState { unchanged_ms: unchanged_s * 1_000, ..state.clone() }.problems(now_s * 1_000_000).is_empty()
        };
        assert!(!is_overdue(300, 300), "an idle cluster needs no backup");
        assert!(is_overdue(300, 336), "the change at 300 s is still in no backup");
        assert!(is_overdue(441, 441), "even an idle cluster writes one in 60 intervals");
    }
}
