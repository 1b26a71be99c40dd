//! CPU time and context switches of running processes, including their threads and descendants, read from `/proc`.

use anyhow::{Context, Result};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// `/proc` counts CPU time in hundredths of a second, regardless of the kernel's tick rate.
const CPU_TICK_US: u64 = 10_000;
/// Processes count as idle when they use at most one tick of CPU time in this interval.
const IDLE_WINDOW: Duration = Duration::from_millis(60);
const IDLE_WAIT_MAX: Duration = Duration::from_secs(2);
/// Background work has ended once a process uses less than a tenth of a core for this long.
const BACKGROUND_WINDOW: Duration = Duration::from_millis(500);
const BACKGROUND_WAIT_MAX: Duration = Duration::from_secs(300);

/// CPU time and context switches used between two readings.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CpuCost {
    /// User and system CPU time, in microseconds.
    pub cpu_us: u64,
    /// Voluntary and involuntary context switches, excluding threads that ended between the readings.
    pub switches: u64,
}

/// One reading of the CPU time and context switch counters.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    ticks: BTreeMap<u32, u64>,
    switches: BTreeMap<u32, u64>,
}

impl Usage {
    /// Reads the counters of the processes in `roots` and all their descendants.
    pub(crate) fn read_process_trees(roots: &[u32]) -> Usage {
        let all: Vec<_> = numeric_dir_entries("/proc").filter_map(|pid| Some((pid, parent_and_ticks(pid)?))).collect();
        let mut usage = Usage::default();
        let mut next: Vec<_> = all.iter().filter(|(pid, _)| roots.contains(pid)).collect();
        while let Some((pid, (_, ticks))) = next.pop() {
            usage.ticks.insert(*pid, *ticks);
            for thread in numeric_dir_entries(&format!("/proc/{pid}/task")) {
                let status = std::fs::read_to_string(format!("/proc/{pid}/task/{thread}/status")).unwrap_or_default();
                let kinds = ["voluntary_ctxt_switches", "nonvoluntary_ctxt_switches"];
                usage.switches.insert(thread, kinds.iter().filter_map(|kind| proc_status_field(&status, kind)).sum());
            }
            next.extend(all.iter().filter(|(_, (parent, _))| parent == pid));
        }
        usage
    }

    /// Reads the CPU counters once the processes are idle, so that deferred work is charged to this system under test
    /// and not to the next.
    pub(crate) async fn read_when_idle(roots: &[u32]) -> Usage {
        let began = Instant::now();
        let mut before = Usage::read_process_trees(roots);
        loop {
            tokio::time::sleep(IDLE_WINDOW).await;
            let now = Usage::read_process_trees(roots);
            if now.since(&before).cpu_us <= CPU_TICK_US || began.elapsed() > IDLE_WAIT_MAX {
                return now;
            }
            before = now;
        }
    }

    /// Returns the usage since an earlier reading.
    pub(crate) fn since(&self, earlier: &Usage) -> CpuCost {
        let grown = |now: &BTreeMap<u32, u64>, then: &BTreeMap<u32, u64>| -> u64 {
            now.iter().map(|(id, count)| count.saturating_sub(then.get(id).copied().unwrap_or(0))).sum()
        };
        CpuCost {
            cpu_us: grown(&self.ticks, &earlier.ticks) * CPU_TICK_US,
            switches: grown(&self.switches, &earlier.switches),
        }
    }
}

/// Waits for a process's background work to end, and returns how long it stayed busy.
pub(crate) async fn wait_until_idle(pid: u32) -> Duration {
    let began = Instant::now();
    loop {
        let (busy, before) = (began.elapsed(), Usage::read_process_trees(&[pid]));
        tokio::time::sleep(BACKGROUND_WINDOW).await;
        let used = Duration::from_micros(Usage::read_process_trees(&[pid]).since(&before).cpu_us);
        if used < BACKGROUND_WINDOW / 10 || busy > BACKGROUND_WAIT_MAX {
            return busy;
        }
    }
}

/// Returns a process's peak resident memory in MiB.
pub(crate) fn peak_resident_mib(pid: u32) -> Result<f64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    Ok(proc_status_field(&status, "VmHWM").context("the process has ended")? as f64 / 1024.0)
}

pub(crate) fn numeric_dir_entries(folder: &str) -> impl Iterator<Item = u32> + use<> {
    std::fs::read_dir(folder).into_iter().flatten().filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
}

/// Returns a process's parent and its CPU time so far, in hundredths of a second.
pub(crate) fn parent_and_ticks(pid: u32) -> Option<(u32, u64)> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let count = |at: usize| fields.get(at)?.parse::<u64>().ok();
    Some((fields.get(1)?.parse().ok()?, count(11)? + count(12)?))
}

fn proc_status_field(status: &str, name: &str) -> Option<u64> {
    status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')?.split_whitespace().next()?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// PostgreSQL does its work in child processes, so their usage must be included.
    #[test]
    fn usage_includes_child_processes_but_not_parents() {
        let mut child = std::process::Command::new("cat").stdin(std::process::Stdio::piped()).spawn().unwrap();
        assert!(Usage::read_process_trees(&[std::process::id()]).switches.contains_key(&child.id()));
        assert_eq!(Usage::read_process_trees(&[child.id()]).ticks.into_keys().collect::<Vec<_>>(), [child.id()]);
        child.wait().unwrap();
    }
}
