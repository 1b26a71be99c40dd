//! The short form of `make kills`, on loopback.

use anyhow::Result;
use rockpool_e2e::kills::{Plan, run};

#[test]
fn kills_during_transfers_leave_no_wrong_or_incomplete_file() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let kills = run(folder.path(), Plan::new(6, 1))?;
    assert_eq!(kills.values().sum::<u64>(), 6);
    Ok(())
}
