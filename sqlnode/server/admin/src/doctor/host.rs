//! Checks the disk and the limits of this host.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

use rockpool_cluster::config::Config;
use rockpool_database::memory::process_memory;
use rustix::process::{Resource, getrlimit};

use super::finding::{Finding, Level};

const SYNC_SAMPLES: usize = 50;
const SYNC_TIME_MAX: Duration = Duration::from_secs(3);
/// Every commit waits for a sync. Above the second bound, syncs take as long as an election timeout.
const SYNC_SLOW: Duration = Duration::from_millis(10);
const SYNC_TOO_SLOW: Duration = Duration::from_millis(250);
const MIB: u64 = 1 << 20;

pub fn check_host(config: &Config) -> Vec<Finding> {
    let open_files = open_files_of_node(&config.data).or(getrlimit(Resource::Nofile).maximum).unwrap_or(u64::MAX);
    let mut findings = vec![judge_syncs(measure_syncs(&config.data)), judge_open_files(open_files)];
    if let Ok(disk) = rustix::fs::statvfs(&config.data) {
        findings.push(judge_free_space(disk.f_bavail.saturating_mul(disk.f_frsize) / MIB));
    }
    findings.extend(process_memory().map(|bytes| judge_memory(bytes as u64 / MIB, config.sql_memory)));
    findings
}

/// Times small synced writes to an unlinked file in the data folder, in ascending order.
fn measure_syncs(folder: &Path) -> io::Result<Vec<Duration>> {
    let path = folder.join(format!("doctor-{}", std::process::id()));
    let file = File::create_new(&path)?;
    std::fs::remove_file(&path)?;
    let (begun, mut samples) = (Instant::now(), Vec::new());
    while samples.len() < SYNC_SAMPLES && begun.elapsed() < SYNC_TIME_MAX {
        let started = Instant::now();
        file.write_all_at(&[samples.len() as u8; 4096], 0)?;
        file.sync_data()?;
        samples.push(started.elapsed());
    }
    samples.sort();
    Ok(samples)
}

fn judge_syncs(samples: io::Result<Vec<Duration>>) -> Finding {
    let (median, slowest) = match &samples {
        Ok(samples) => (samples.get(samples.len() / 2), samples.last()),
        Err(error) => {
            let advice = "Run this as the folder's owner, and check that the disk is neither full nor read-only";
            return Finding::new("disk", Level::Problem, format!("can't write to the data folder: {error}"), advice);
        }
    };
    let (median, slowest) = (median.copied().unwrap_or_default(), slowest.copied().unwrap_or_default());
    let level = Level::of(median > SYNC_TOO_SLOW, median > SYNC_SLOW || slowest > SYNC_TOO_SLOW);
    let detail = format!("a sync takes {median:.1?}, the slowest {slowest:.1?}");
    Finding::new("disk", level, detail, "Every commit waits for a sync. Give the node an SSD of its own")
}

fn judge_free_space(mib: u64) -> Finding {
    let advice = "Free some space or enlarge the disk: a node needs room for its log and for compaction";
    Finding::new("disk", Level::of(mib < 256, mib < 2_048), format!("{mib} MiB are free"), advice)
}

/// Returns the limit on open files of the node that has locked the folder, if it runs.
fn open_files_of_node(folder: &Path) -> Option<u64> {
    let pid: u32 = std::fs::read_to_string(folder.join("LOCK")).ok()?.trim().parse().ok()?;
    std::fs::read_to_string(format!("/proc/{pid}/comm")).ok().filter(|name| name.trim() == "rockpool-node")?;
    let limits = std::fs::read_to_string(format!("/proc/{pid}/limits")).ok()?;
    limits.lines().find_map(|line| line.strip_prefix("Max open files"))?.split_whitespace().next()?.parse().ok()
}

fn judge_open_files(limit: u64) -> Finding {
    let advice = "Each device takes one. Allow 65536 (LimitNOFILE in systemd, `ulimit -Hn` in a shell)";
    Finding::new("limits", Level::of(limit < 1_024, limit < 16_384), format!("{limit} open files"), advice)
}

fn judge_memory(mib: u64, sql_memory: Option<usize>) -> Finding {
    let sql_mib = sql_memory.map_or(0, |bytes| bytes as u64 / MIB);
    let advice = "Give the node 256 MiB or more, and keep sql_memory below half of it, or the kernel may kill the node";
    Finding::new(
        "limits",
        Level::of(sql_mib >= mib, mib < 230 || sql_mib > mib / 2),
        format!("{mib} MiB of memory"),
        advice,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_disks_and_low_limits_are_reported() {
        let syncs = |ms: [u64; 3]| judge_syncs(Ok(ms.map(Duration::from_millis).to_vec())).level;
        let expected = [Level::Ok, Level::Warning, Level::Problem];
        assert_eq!([[1, 2, 40], [1, 2, 900], [1, 300, 900]].map(syncs), expected);
        assert_eq!([65_536, 4_096, 256].map(|limit| judge_open_files(limit).level), expected);
        assert_eq!([9_000, 1_000, 10].map(|mib| judge_free_space(mib).level), expected);
        assert_eq!([None, Some(3 << 30), Some(4 << 30)].map(|sql| judge_memory(4_096, sql).level), expected);
    }

    #[test]
    fn measuring_leaves_no_file_and_a_missing_folder_is_a_problem() {
        let folder = tempfile::tempdir().unwrap();
        assert!(!measure_syncs(folder.path()).unwrap().is_empty());
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
        assert_eq!(judge_syncs(measure_syncs(&folder.path().join("missing"))).level, Level::Problem);
    }
}
