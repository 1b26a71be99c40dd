//! Measures the CPU and memory use of this process.

use std::fs;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rockpool_database::memory::process_memory;
use rockpool_proto::cluster::v1::ResourceUsageReply;
use rustix::time::{ClockId, clock_gettime};

/// The shortest period over which CPU use is averaged, however often it is asked for.
const CPU_PERIOD_MIN: Duration = Duration::from_secs(5);

/// Turns readings of the process's total CPU time into the number of cores in use.
struct CpuRate {
    period_start: Instant,
    total_at_start: Duration,
    last_period: Option<f64>,
}

impl CpuRate {
    /// Returns the mean of the last whole period, or of the time so far during the first.
    fn cores(&mut self, now: Instant, total: Duration) -> f64 {
        let elapsed = now.saturating_duration_since(self.period_start);
        let used = total.saturating_sub(self.total_at_start);
        let mean = if elapsed.is_zero() { 0.0 } else { used.div_duration_f64(elapsed) };
        if elapsed >= CPU_PERIOD_MIN {
            *self = CpuRate { period_start: now, total_at_start: total, last_period: Some(mean) };
        }
        self.last_period.unwrap_or(mean)
    }
}

pub(super) struct ResourceMeter(Mutex<CpuRate>);

impl ResourceMeter {
    pub(super) fn start() -> ResourceMeter {
        ResourceMeter(Mutex::new(CpuRate {
            period_start: Instant::now(),
            total_at_start: process_cpu_time(),
            last_period: None,
        }))
    }

    pub(super) fn read(&self) -> ResourceUsageReply {
        let cpu_used_cores = self.0.lock().cores(Instant::now(), process_cpu_time());
        ResourceUsageReply {
            cpu_used_cores,
            cpu_limit_cores: std::thread::available_parallelism().ok().map(|cores| cores.get() as u64),
            memory_bytes: fs::read_to_string("/proc/self/status").ok().and_then(|text| parse_resident_bytes(&text)),
            memory_limit_bytes: process_memory().map(|bytes| bytes as u64),
        }
    }
}

fn process_cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default()
}

fn parse_resident_bytes(status: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()?.checked_mul(1 << 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_use_is_averaged_over_whole_periods() {
        let start = Instant::now();
        let mut rate = CpuRate { period_start: start, total_at_start: Duration::from_secs(1), last_period: None };
        let readings = [(0, 1), (2, 2), (8, 3), (9, 5), (16, 19)]
            .map(|(at, total)| rate.cores(start + Duration::from_secs(at), Duration::from_secs(total)));
        assert_eq!(readings, [0.0, 0.5, 0.25, 0.25, 2.0]);
    }

    #[test]
    fn resident_memory_is_parsed_or_unknown() {
        assert_eq!(parse_resident_bytes("VmHWM:\t 9 kB\nVmRSS:\t    2048 kB\n"), Some(2 << 20));
        assert_eq!(parse_resident_bytes("VmRSS: lots"), None);
    }
}
