//! TPC-B-like transactions, by PostgreSQL's own `pgbench`.
//!
//! One pgbench talks to one server, so clients that are spread over nodes are several processes. Their logs have a line for
//! each transaction; rate, latencies and cost are all taken from one stretch of time in which all of them run.

use super::postgres::{client, finish};
use crate::load::{ANSWER_MAX, Run};
use crate::server::Place;
use crate::usage::Usage;
use anyhow::{Result, bail};
use hdrhistogram::Histogram;
use rockpool_e2e::Process;
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, SystemTime};

/// The same for every server. A transaction that fails is counted, and not tried again.
pub(super) const FLAGS: &str = "--builtin=tpcb-like --protocol=prepared --no-vacuum --max-tries=1 --log";
/// For connecting and warming up. pgbench takes whole seconds.
const WARM_UP: Duration = Duration::from_secs(1);
/// The servers' counters are read so long before the clients leave.
const MARGIN: Duration = Duration::from_millis(50);
const TELLERS_A_BRANCH: i64 = 10;
const ACCOUNTS_A_BRANCH: i64 = 100_000;

/// Makes what `pgbench -i -s SCALE` makes. That would load all rows in one transaction, which is more than a node takes.
pub(super) async fn initialise(folder: &Path, place: &Place, scale: i64) -> Result<()> {
    let mut tables = client("pgbench", place)?;
    tables.args(["--initialize", "--init-steps=dtp"]);
    finish(tables, folder)?;
    let teller = |at| format!("{}\t{}\t0\t\\N\n", at + 1, at / TELLERS_A_BRANCH + 1);
    let account = |at| format!("{}\t{}\t0\t\n", at + 1, at / ACCOUNTS_A_BRANCH + 1);
    place.copy("pgbench_branches", scale, |at| format!("{}\t0\t\\N\n", at + 1)).await?;
    place.copy("pgbench_tellers", scale * TELLERS_A_BRANCH, teller).await?;
    place.copy("pgbench_accounts", scale * ACCOUNTS_A_BRANCH, account).await
}

/// Fails unless every transaction has changed all four tables or none, and no update was lost.
pub(super) async fn check_balances(place: &Place) -> Result<()> {
    let client = place.connect().await?;
    let mut sums: Vec<i64> = Vec::new();
    let columns = [("history", "delta"), ("branches", "bbalance"), ("tellers", "tbalance"), ("accounts", "abalance")];
    for (table, column) in columns {
        let sum = format!("SELECT coalesce(sum({column}), 0)::int8 FROM pgbench_{table}");
        sums.push(client.query_one(&sum, &[]).await?.try_get(0)?);
    }
    anyhow::ensure!(sums.iter().all(|sum| *sum == sums[0]), "history, branches, tellers and accounts sum to {sums:?}");
    Ok(())
}

/// Runs `clients`, dealt out to `places`, at an isolation `level`.
pub(super) async fn run(
    folder: &Path,
    places: &[Place],
    clients: usize,
    level: &str,
    time: Duration,
    servers: &[u32],
) -> Result<Run> {
    let logs = tempfile::tempdir_in(folder)?;
    let began = tokio::time::Instant::now();
    let mut processes = Vec::new();
    for (number, place) in places.iter().enumerate().take(clients) {
        let mut command = client("pgbench", place)?;
        command.env("PGOPTIONS", format!("-c default_transaction_isolation={}", level.replace(' ', "\\ ")));
        command.current_dir(logs.path()).args(FLAGS.split(' '));
        command.arg(format!("--client={}", (clients - number).div_ceil(places.len())));
        command.arg(format!("--time={}", (WARM_UP + time).as_secs()));
        processes.push(Process::start("pgbench", command, &logs.path().join(format!("output{number}")), false)?);
    }
    tokio::time::sleep_until(began + WARM_UP - MARGIN).await;
    let (start, before) = (SystemTime::UNIX_EPOCH.elapsed()?, Usage::of(servers));
    tokio::time::sleep_until(began + WARM_UP - MARGIN + time).await;
    let (end, cost) = (SystemTime::UNIX_EPOCH.elapsed()?, Usage::of(servers).since(&before));
    let mut run = Run { rate: 0.0, times: Histogram::new(3)?, cost, operations: 0, failed: 0 };
    for process in &mut processes {
        if !process.wait(ANSWER_MAX)?.success() {
            return Err(process.complain("gave up"));
        }
        let log = std::fs::read_to_string(logs.path().join(format!("pgbench_log.{}", process.pid())))?;
        count(&log, start..end, &mut run)?;
    }
    run.rate = run.operations as f64 / end.saturating_sub(start).as_secs_f64();
    Usage::at_rest(servers).await;
    Ok(run)
}

/// Adds a log's transactions that ended `within` a time since 1970, and its failures whenever they were.
fn count(log: &str, within: Range<Duration>, run: &mut Run) -> Result<()> {
    for line in log.lines() {
        match line.split(' ').collect::<Vec<_>>()[..] {
            [_, _, "failed", ..] => run.failed += 1,
            [_, _, took_us, _, seconds, micros] => {
                let ended = Duration::from_secs(seconds.parse()?) + Duration::from_micros(micros.parse()?);
                run.operations += u64::from(within.contains(&ended));
                if ended >= within.start {
                    run.times.record(took_us.parse()?)?;
                }
            }
            _ => bail!("pgbench logged {line:?}, which is not a transaction"),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_count_always_and_never_as_work() -> Result<()> {
        let mut run = Run { rate: 0.0, times: Histogram::new(3)?, cost: Default::default(), operations: 0, failed: 0 };
        let log = "0 1 700 0 9 5\n1 1 failed 0 9 6\n0 2 800 0 10 5\n1 2 failed 0 10 6\n0 3 900 0 11 5\n";
        count(log, Duration::from_secs(10)..Duration::from_secs(11), &mut run)?;
        assert_eq!((run.operations, run.failed, run.times.min(), run.times.max()), (1, 2, 800, 900));
        Ok(())
    }
}
