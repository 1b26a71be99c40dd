//! The text that the backup commands print.

use std::path::Path;

use rockpool_backup::backup::{FullState, Inventory, LocalBackup, Manifest, format_time, unix_us};
use rockpool_database::clock::{TOLERANCE_MS, Timeline};
use rockpool_database::database::{Environment, SystemEnvironment};

/// The most damaged places that are listed. Lost tables are always listed in full.
const DAMAGE_LINES_MAX: usize = 10;

pub(super) fn format_mebibytes(bytes: u64) -> String {
    format!("{:.2} MiB", bytes as f64 / f64::from(1 << 20))
}

pub(super) fn format_age(since_us: i64) -> String {
    let minutes = SystemEnvironment.now_us().saturating_sub(since_us) / 60_000_000;
    if minutes < 0 {
        return "in the future by this host's clock".to_owned();
    }
    format!("{} h {} min ago", minutes / 60, minutes % 60)
}

/// Formats milliseconds since 1970 as a time and an age.
pub(super) fn format_moment(wall_ms: u64) -> String {
    format!("{}, {}", format_time(wall_ms), format_age(unix_us(wall_ms)))
}

pub(super) fn describe_manifest(manifest: &Manifest) -> String {
    let summary = &manifest.summary;
    // A full backup has no timeline that would give the time of a timestamp with a lead.
    let taken_ms = summary.taken_at_us.unsigned_abs() / 1_000;
    let last_commit = match summary.timestamp.wall_ms() {
        ms if ms > taken_ms + TOLERANCE_MS => format!("{} or earlier", format_time(taken_ms)),
        ms => format_time(ms),
    };
    let mut text = format!(
        "  cluster      {}\n  timestamp    {}, taken {}\n  last commit  {}\n  data         {}, {} the cluster's keys{}\n  \
         fingerprint  {}\n",
        summary.cluster,
        summary.timestamp.0,
        format_age(summary.taken_at_us),
        last_commit,
        format_mebibytes(manifest.total_record_bytes()),
        if manifest.has_keys() { "with" } else { "without" },
        if manifest.is_encrypted { ", encrypted" } else { "" },
        summary.fingerprint,
    );
    for loss in &manifest.losses {
        text += &format!("  lost         {loss}\n");
    }
    text
}

/// Describes how far a backup from a data folder reaches, and the damage that it met.
pub(super) fn describe_local_backup(backup: &LocalBackup, committed_only: bool) -> String {
    let LocalBackup { report, damaged_ranges, .. } = backup;
    let mut text = format!(
        "  log          up to entry {}; {} entries were replayed from it\n",
        report.last_index.0, report.replayed_entries
    );
    let in_state = damaged_ranges
        .iter()
        .map(|range| format!("{}{}", range.error, if range.is_recovered { " (recovered from the log)" } else { "" }));
    let damage: Vec<_> = report.damage.iter().cloned().chain(in_state).collect();
    for place in damage.iter().take(DAMAGE_LINES_MAX) {
        text += &format!("  damage       {place}\n");
    }
    if damage.len() > DAMAGE_LINES_MAX {
        text += &format!("  damage       in {} more places\n", damage.len() - DAMAGE_LINES_MAX);
    }
    if report.unconfirmed_entries > 0 {
        text += &format!(
            "The node did not know whether its last {} log entries were committed. Clients may have been told so, and \
             the entries are {}.\n",
            report.unconfirmed_entries,
            if committed_only { "left out" } else { "included; --committed-only leaves them out" }
        );
    }
    text + "Other nodes may have later commits: if their folders survive, back them up too and compare the last commit.\n"
}

/// Describes the scheduled backups in a cluster's folder.
pub(super) fn describe_inventory(folder: &Path, inventory: &Inventory, timeline: &Timeline) -> String {
    let mut text = format!("{}\n", folder.display());
    let windows = inventory.windows();
    for window in &windows {
        text += &format!(
            "  restorable   from {} to {}\n",
            format_time(timeline.time_of(window.start)),
            format_moment(timeline.time_of(window.end))
        );
    }
    if windows.is_empty() {
        text += "  restorable   nothing: there is no complete full backup\n";
    } else if inventory.has_lost_latest() {
        text += "  lost         a file is missing, so the backups after that can't be restored\n";
    }
    for full in &inventory.fulls {
        let state = match &full.state {
            FullState::Complete(manifest) => {
                let size = format_mebibytes(manifest.total_record_bytes());
                if manifest.is_encrypted { size + ", encrypted" } else { size }
            }
            FullState::Unfinished => "unfinished".to_owned(),
            FullState::Damaged(reason) => format!("damaged: {reason}"),
        };
        text +=
            &format!("  full         {}  {}  {state}\n", format_time(timeline.time_of(full.timestamp)), full.name());
    }
    let sizes = || inventory.increments.iter().filter(|it| it.is_complete).map(|it| it.bytes);
    text + &format!("  incremental  {} backups, {}\n", sizes().count(), format_mebibytes(sizes().sum()))
}
