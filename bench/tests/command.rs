//! Command-line tests of `rockpool-bench`: argument checks, reports and cleanup.

use anyhow::{Context, Result};
use rockpool_e2e::{Process, wait_until};
use rustix::process::Signal;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

fn bench_command() -> Command {
    Command::new(env!("CARGO_BIN_EXE_rockpool-bench"))
}

/// Returns the processes whose command line contains `folder`.
fn processes_of(folder: &Path) -> Result<Vec<u32>> {
    let name = folder.to_string_lossy();
    let mut found = Vec::new();
    for entry in std::fs::read_dir("/proc")? {
        let path = entry?.path();
        let Some(pid) = path.file_name().and_then(|name| name.to_string_lossy().parse().ok()) else { continue };
        let line = std::fs::read(path.join("cmdline")).unwrap_or_default();
        if String::from_utf8_lossy(&line).contains(&*name) {
            found.push(pid);
        }
    }
    Ok(found)
}

fn entries(folder: &Path) -> Result<Vec<PathBuf>> {
    std::fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect()
}

#[test]
fn interrupt_kills_nodes_and_removes_their_data() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let data = folder.path().join("data");
    let mut command = bench_command();
    command.args(["sql", "--nodes", "1", "--connections", "1", "--seconds", "60", "--data"]).arg(&data);
    let mut process = Process::start("bench", command, &folder.path().join("log"), false)?;
    wait_until("a node's data", Duration::from_secs(30), || {
        let inside = entries(&data).ok()?.pop()?;
        inside.join("sql").join("node1").join("pgpass").exists().then_some(())
    })
    .map_err(|error| process.error_with_log(&error.to_string()))?;
    assert!(!processes_of(&data)?.is_empty(), "its node runs");

    process.signal(Signal::TERM)?;
    let status = process.wait(Duration::from_secs(20))?;
    assert_eq!(status.code(), Some(130), "{}", process.log_tail());
    wait_until("the node's end", Duration::from_secs(10), || processes_of(&data).ok()?.is_empty().then_some(()))?;
    assert_eq!(entries(&data)?, Vec::<PathBuf>::new(), "nothing is left");
    Ok(())
}

#[test]
fn rejects_invalid_arguments_before_starting() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let refused = |words: &[&str], said: &str| -> Result<()> {
        let output = bench_command().current_dir(folder.path()).args(words).output()?;
        let text = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(!output.status.success() && text.contains(said), "{words:?}: {text}");
        assert_eq!(entries(folder.path())?, Vec::<PathBuf>::new(), "{words:?}");
        Ok(())
    };
    refused(&["sql", "--nodes", "0"], "0 is not in 1..=7")?;
    refused(&["sql", "--connections", "1,0"], "0 is not in 1..=1000")?;
    refused(&["sql", "--seconds", "0"], "0 is not in")?;
    refused(&["failover", "--rounds", "0"], "0 is not in")?;
    refused(&["transfer", "--mib", "0"], "0 is not in")?;
    refused(&["transfer", "--against", "scp"], "the rivals are rsync")?;
    refused(&["transfer", "--against", "rockpool:."], ". is not a folder with rockpool and rockpool-node")?;
    refused(&["transfer", "--only", "clean-3"], "the rows are clean-2, clean-30")?;
    refused(&["transfer", "--seconds", "5"], "--against")?;
    refused(&["sql", "--against", "127.0.0.1:5432"], "not a PostgreSQL URL")?;
    refused(&["devices", "--devices", "2000,100"], "a multiple of 16")?;
    refused(&["devices", "--against", "."], ". is neither a rockpool-node program nor a folder with one")?;
    refused(&["idle", "--data", "/proc/nowhere"], "/proc/nowhere can't be measured on")?;
    Ok(())
}

#[test]
fn reports_missing_binaries() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let alone = folder.path().join("rockpool-bench");
    std::fs::copy(env!("CARGO_BIN_EXE_rockpool-bench"), &alone)?;
    let mut command = Command::new(&alone);
    command.arg("idle").current_dir(folder.path()).env_remove("ROCKPOOL_BIN_DIR");
    let output = command.output().context("the copy runs")?;
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && text.contains("rockpool-node is not built. Run: make build"), "{text}");
    assert_eq!(entries(folder.path())?.len(), 1, "nothing but itself");
    Ok(())
}

/// Runs `parts` of the `engine` benchmark with minimal settings and the given `PATH`. Returns the exit status and
/// results.
fn run_engine_benchmark(folder: &Path, parts: &str, path: &str) -> Result<(Option<i32>, Value)> {
    let data = folder.join("data");
    let mut command = bench_command();
    command.args("engine --json --seconds 1 --rounds 1 --connections 3 --kills 1 --rows 9000".split(' '));
    let output =
        command.args(["--only", parts, "--out"]).arg(folder).arg("--data").arg(&data).env("PATH", path).output()?;
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    let results: Value = serde_json::from_slice(&output.stdout).context(said)?;
    assert_eq!(results, serde_json::from_slice::<Value>(&std::fs::read(folder.join("engine.json"))?)?);
    assert_eq!((entries(&data)?, processes_of(&data)?), (vec![], vec![]), "nothing is left");
    Ok((output.status.code(), results))
}

#[test]
fn engine_benchmark_without_baselines_gives_no_verdict() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (status, results) = run_engine_benchmark(folder.path(), "selects,slow-sync", &std::env::var("PATH")?)?;
    assert_eq!(status, Some(0), "{results:#}");
    let page = std::fs::read_to_string(folder.path().join("engine.md"))?;
    for (at, plot) in ["selects.svg", "slow-sync.svg"].into_iter().enumerate() {
        let (goal, load) = (&results["goals"][at], &results["loads"][at]);
        assert!(goal["ours"]["median"].is_number() && goal["verdict"] == "not measured", "{goal}");
        assert!(load["switches_per_operation"].as_f64() > Some(0.0), "{load}");
        assert!(page.contains(goal["what"].as_str().context("a name")?) && page.contains(plot), "{page}");
        assert!(std::fs::read_to_string(folder.path().join(plot))?.contains("Rockpool over 3 nodes"));
    }
    Ok(())
}

#[test]
fn failed_benchmark_part_does_not_stop_the_others() -> Result<()> {
    let folder = tempfile::tempdir()?;
    // The `slow-sync` benchmark needs a C compiler, so it fails with this `PATH`.
    let (status, results) = run_engine_benchmark(folder.path(), "slow-sync,failover,large", "/nowhere")?;
    assert_eq!((status, results["failures"].as_array().map(Vec::len)), (Some(1), Some(1)), "{results:#}");
    assert!(results["failures"][0].to_string().contains("slow-sync: can't run cc"), "{results:#}");
    let goals = results["goals"].as_array().context("goals")?;
    let ours = |what| goals.iter().find(|goal| goal["what"].to_string().contains(what))?["ours"]["min"].as_f64();
    assert_eq!(ours("lost of"), Some(0.0));
    for what in ["each gap", "loaded and read", "peak", "a follower", "all nodes"] {
        assert!(ours(what) > Some(0.0), "{what}: {results:#}");
    }
    Ok(())
}

#[test]
fn missing_etcd_error_names_its_package() -> Result<()> {
    let output = bench_command().args(["engine", "--against", "etcd"]).env("PATH", "/nowhere").output()?;
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && text.contains("apt-get install etcd-server"), "{text}");
    Ok(())
}

/// The test need not compare the transferred files: the benchmark itself fails if a copy differs from its source.
#[test]
fn transfer_is_compared_with_plain_channel_for_both_packet_sizes() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let output = bench_command()
        .current_dir(folder.path())
        .args(["--json", "transfer", "--mib", "3", "--rounds", "1"])
        .output()?;
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let report: Value = serde_json::from_slice(&output.stdout)?;
    let figures = report["figures"].as_array().context("figures")?;
    let rates = figures.iter().filter(|it| it["unit"] == "Gbit/s" && it["median"].as_f64() > Some(0.0));
    assert_eq!(rates.count(), 6, "{report}");
    Ok(())
}

/// Only lower bounds of time are checked, which a busy machine cannot break.
#[test]
fn transfer_over_emulated_link_obeys_its_rate_and_loss() -> Result<()> {
    if let Some(why) = rockpool_e2e::lab::Network::unsupported_reason() {
        eprintln!("skipped: {why}");
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    let data = folder.path().join("data");
    let mut command = bench_command();
    command.args("--json transfer --against sendme --only loss-30-1 --mib 1 --rounds 1 --seconds 300".split(' '));
    let output = command.arg("--out").arg(folder.path()).arg("--data").arg(&data).output()?;
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let results: Value = serde_json::from_slice(&output.stdout)?;
    let trial = &results["rows"][0]["programs"][0]["rounds"][0];
    assert!(trial["finished"] == true && trial["bytes_by_link"][0].as_u64() > Some(1 << 20), "{trial:#}");
    assert!(trial["mbit_per_s"].as_f64() < Some(100.0) && trial["link"]["lost"].as_u64() > Some(0), "{trial:#}");
    assert!(trial["sender"]["peak_mib"].as_f64() > Some(1.0), "{trial:#}");
    assert_eq!(results["targets"][0]["verdict"], "not measured", "rsync did not run");
    let page = std::fs::read_to_string(folder.path().join("transfer.md"))?;
    assert!(page.contains("no driver for sendme") && page.contains("transfer-loss.svg"), "{page}");
    assert!(std::fs::read_to_string(folder.path().join("transfer-loss.svg"))?.contains("1 % loss"));
    assert_eq!((entries(&data)?, processes_of(&data)?), (vec![], vec![]), "nothing is left");
    Ok(())
}

#[test]
fn devices_benchmark_runs_every_step_and_leaves_nothing_behind() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let data = folder.path().join("data");
    let mut command = bench_command();
    command.args("--json devices --devices 48 --seconds 1".split(' '));
    let output = command.arg("--out").arg(folder.path()).arg("--data").arg(&data).output()?;
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let results: Value = serde_json::from_slice(&output.stdout)?;
    let run = &results["runs"][0];
    let steps = run["steps"].as_array().context("steps")?;
    assert!(steps.len() == 10 && steps.iter().all(|step| step["p99_ms"].as_f64() > Some(0.0)), "{run:#}");
    let goals = results["goals"].as_array().context("goals")?;
    assert!(goals.len() == 11 && goals.iter().all(|goal| goal["this_build"].is_number()), "{results:#}");
    assert!(run["figures"]["broken_elsewhere"] == 0.0 && run["figures"]["departures"] == 0.0, "{run:#}");
    assert!(run["figures"]["broken"].as_f64() > Some(0.0), "the killed node had devices: {run:#}");
    assert!(std::fs::read_to_string(folder.path().join("devices.md"))?.contains("devices-memory.svg"));
    assert!(std::fs::read_to_string(folder.path().join("devices-memory.svg"))?.contains("48 devices"));
    assert_eq!((entries(&data)?, processes_of(&data)?), (vec![], vec![]), "nothing is left");
    Ok(())
}
