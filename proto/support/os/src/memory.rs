//! The node's memory budget. Each cache and buffer states its size on a large machine, and gets the same share of that.

use std::sync::LazyLock;

/// With this much memory, everything has its full size.
const AMPLE_BYTES: u64 = 2 << 30;
/// Below this, smaller caches would not save the process.
const SCARCE_BYTES: u64 = 128 << 20;

/// Returns the machine's memory, or this process's cgroup limit if that is lower.
pub fn total_bytes() -> Option<u64> {
    crate::machine::total_memory_bytes()
}

/// Scales a size or a count to the memory that the process had at the first call. The result is at least 1.
pub fn budgeted(full: usize) -> usize {
    static TOTAL_BYTES: LazyLock<Option<u64>> = LazyLock::new(total_bytes);
    scale(full, *TOTAL_BYTES)
}

fn scale(full: usize, total_bytes: Option<u64>) -> usize {
    let total_bytes = total_bytes.unwrap_or(AMPLE_BYTES).clamp(SCARCE_BYTES, AMPLE_BYTES);
    (full as u128 * u128::from(total_bytes)).div_ceil(AMPLE_BYTES.into()).max(1) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_shrink_with_the_memory_and_never_grow() {
        let totals = [Some(0), Some(256 << 20), Some(1 << 30), Some(u64::MAX), None];
        assert_eq!(totals.map(|total| scale(128, total)), [8, 16, 64, 128, 128]);
        assert_eq!(totals.map(|total| scale(2, total)), [1, 1, 1, 2, 2]);
    }
}
