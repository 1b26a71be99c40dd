//! Libraries that are preloaded into a process to give it another disk than it has. They need no root, and see whatever goes
//! through the C library: Rust's `std`, RocksDB, PostgreSQL.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

/// Variables for [`Command::envs`].
pub type Environment = Vec<(String, String)>;

/// The environment in which every sync of a process, and every write with `O_DSYNC`, takes `delay` longer, and nothing else
/// changes. The library is built in `folder`, which the process's user must be able to read.
pub fn slow_syncs(folder: &Path, delay: Duration) -> Result<Environment> {
    let library = build(folder, "slow", include_str!("slow.c"))?;
    Ok(vec![
        ("LD_PRELOAD".into(), library.display().to_string()),
        ("SYNC_DELAY_MICROS".into(), delay.as_micros().to_string()),
    ])
}

/// Compiles `source`, which may include `real.h` and what lies in `folder`, to a library there.
pub fn build(folder: &Path, name: &str, source: &str) -> Result<PathBuf> {
    std::fs::create_dir_all(folder)?;
    let file = folder.canonicalize()?.join(name).with_extension("c");
    let library = file.with_extension("so");
    std::fs::write(folder.join("real.h"), include_str!("real.h"))?;
    std::fs::write(&file, source)?;
    let mut cc = Command::new("cc");
    cc.args(["-O1", "-shared", "-fPIC", "-pthread", "-o"]).args([&library, &file]).arg("-ldl");
    let output = cc.output().context("can't run cc; `make setup` installs it")?;
    ensure!(output.status.success(), "cc can't build {}:\n{}", file.display(), String::from_utf8_lossy(&output.stderr));
    Ok(library)
}
