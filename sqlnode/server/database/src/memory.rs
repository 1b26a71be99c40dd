//! Parses memory sizes, and detects the memory available to the process.

use std::fs;

/// Size suffixes and their values in bytes.
const SIZE_UNITS: [(&str, usize); 4] = [("kB", 1 << 10), ("MB", 1 << 20), ("GB", 1 << 30), ("B", 1)];
/// The lowest allowed memory limit for SQL sessions.
const SQL_MEMORY_BYTES_MIN: usize = 64 << 20;

/// Parses a size with a unit, such as `512MB`.
pub fn parse_size(value: &str) -> Result<usize, String> {
    let expected = || "a size such as 512MB or 2GB, of 64MB at least, is expected".to_owned();
    parse_bytes(value).filter(|size| *size >= SQL_MEMORY_BYTES_MIN).ok_or_else(expected)
}

/// Parses a number with a unit, such as `64kB`, into bytes.
pub fn parse_bytes(value: &str) -> Option<usize> {
    let digits = value.bytes().take_while(u8::is_ascii_digit).count();
    let (_, unit) = SIZE_UNITS.iter().find(|(name, _)| *name == value[digits..].trim())?;
    value[..digits].parse::<usize>().ok()?.checked_mul(*unit)
}

/// Returns the default memory limit for SQL sessions: a quarter of the memory available to this process.
pub fn default_sql_memory() -> usize {
    (process_memory().unwrap_or_default() / 4).max(SQL_MEMORY_BYTES_MIN)
}

/// Returns the machine's memory, or this process's cgroup limit if that is lower.
pub fn process_memory() -> Option<usize> {
    let machine = fs::read_to_string("/proc/meminfo").ok().and_then(|text| parse_meminfo_total(&text));
    let cgroup = rockpool_os::memory_limit_bytes().and_then(|limit| usize::try_from(limit).ok());
    machine.into_iter().chain(cgroup).min()
}

fn parse_meminfo_total(meminfo: &str) -> Option<usize> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    line.trim().strip_suffix("kB")?.trim().parse::<usize>().ok()?.checked_mul(1 << 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_require_a_unit_and_a_minimum() {
        assert_eq!(parse_size("64MB"), Ok(64 << 20));
        assert_eq!(parse_size("2 GB"), Ok(2 << 30));
        for wrong in ["", "64", "63MB", "1TB", "-1MB", "99999999999999999GB", "lots"] {
            assert!(parse_size(wrong).is_err(), "{wrong}");
        }
        assert_eq!(parse_meminfo_total("MemFree: 1 kB\nMemTotal:       4030464 kB\n"), Some(4_030_464 << 10));
        assert!(default_sql_memory() >= SQL_MEMORY_BYTES_MIN);
    }
}
