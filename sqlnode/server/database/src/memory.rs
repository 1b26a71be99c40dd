//! Parses memory sizes, and detects the memory available to the process.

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
    rockpool_os::memory::total_bytes().and_then(|bytes| usize::try_from(bytes).ok())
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
        assert!(default_sql_memory() >= SQL_MEMORY_BYTES_MIN);
    }
}
