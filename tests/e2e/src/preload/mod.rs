//! `LD_PRELOAD` libraries that change a process's disk or DNS behaviour. They need no root, and intercept all I/O that goes
//! through the C library, including that of Rust's `std`, RocksDB and PostgreSQL.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

/// Environment variables for [`Command::envs`].
pub type Environment = Vec<(String, String)>;

/// Returns environment variables that add `delay` to every sync and every `O_DSYNC` write of a process. The library is
/// built in `folder`, which the process's user must be able to read.
pub fn slow_syncs(folder: &Path, delay: Duration) -> Result<Environment> {
    let library = build(folder, "slow", include_str!("slow.c"))?;
    Ok(vec![
        ("LD_PRELOAD".into(), library.display().to_string()),
        ("SYNC_DELAY_MICROS".into(), delay.as_micros().to_string()),
    ])
}

/// Returns environment variables that make each name under `.test` resolve to 127.0.0.1 after `seconds`.
pub fn slow_dns(folder: &Path, seconds: u32) -> Result<Environment> {
    let library = build(folder, "slow_dns", include_str!("slow_dns.c"))?;
    Ok(vec![("LD_PRELOAD".into(), library.display().to_string()), ("LOOKUP_DELAY_SECONDS".into(), seconds.to_string())])
}

/// Compiles C `source` to a shared library in `folder`. The source may include `real.h` and other files in `folder`.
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
