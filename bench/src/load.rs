//! The one generator of load, whatever it is sent to.
//!
//! The load is a *closed loop*: each connection sends its next statement when the last one was answered. So the latency is
//! a statement's own, and a stall delays what would have been sent meanwhile instead of counting it late: percentiles say
//! nothing of clients that send at a fixed rate (coordinated omission).

use crate::usage::{Cost, Usage};
use anyhow::{Context, Result};
use hdrhistogram::Histogram;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

/// Bytes in the text column of a row.
pub(crate) const ROW_BYTES: usize = 256;
/// How long an answer may stay out before the server is taken to hang.
pub(crate) const ANSWER_MAX: Duration = Duration::from_secs(120);
const WARM_UP_MAX: Duration = Duration::from_secs(1);

/// A connection, and what it does again and again.
pub(crate) trait Operation: Send + 'static {
    /// Does it once and awaits the answer.
    fn once(&mut self) -> impl Future<Output = Result<()>> + Send;
}

/// What one run gave.
pub(crate) struct Run {
    /// Operations a second.
    pub rate: f64,
    /// Microseconds that each took.
    pub times: Histogram<u64>,
    /// What the servers used for `operations`.
    pub cost: Cost,
    /// How many succeeded while `cost` was counted.
    pub operations: u64,
    /// Transactions that failed, where the load goes on after that.
    pub failed: u64,
}

/// Threads that make load: the other half of the cores is the servers'.
pub(crate) fn threads() -> usize {
    std::thread::available_parallelism().map_or(1, |cores| (cores.get() / 2).max(1))
}

/// Where the load runs.
pub(crate) fn runtime() -> Result<Runtime> {
    Ok(tokio::runtime::Builder::new_multi_thread().worker_threads(threads()).enable_all().build()?)
}

/// For how long the load runs uncounted before a run of `time`.
pub(crate) fn warm_up(time: Duration) -> Duration {
    (time / 5).min(WARM_UP_MAX)
}

/// The order of `count` rivals in a round: each round reverses it, so that none drifts with the machine.
pub(crate) fn order(round: u32, count: usize) -> impl Iterator<Item = usize> {
    (0..count).map(move |at| if round % 2 == 1 { count - 1 - at } else { at })
}

/// Keeps all connections busy for `time`, and counts what the processes `servers` use for it.
pub(crate) async fn closed_loop(connections: Vec<impl Operation>, time: Duration, servers: &[u32]) -> Result<Run> {
    let before = Usage::of(servers);
    let start = Instant::now() + warm_up(time);
    let end = start + time;
    let mut workers = JoinSet::new();
    for mut connection in connections {
        workers.spawn(async move {
            let mut times = Histogram::<u64>::new(3)?;
            let (mut all, mut in_time) = (0u64, 0u64);
            loop {
                let began = Instant::now();
                if began >= end {
                    return anyhow::Ok((connection, all, in_time, times));
                }
                connection.once().await?;
                let ended = Instant::now();
                all += 1;
                // The rate counts what ended within the time; the latencies are also of what hangs over either end.
                if ended >= start {
                    in_time += u64::from(ended <= end);
                    times.record((ended - began).as_micros() as u64)?;
                }
            }
        });
    }
    let ended = tokio::time::timeout(time + ANSWER_MAX, workers.join_all()).await.context("the server hangs")?;
    // The connections are still open: PostgreSQL's processes, and their counters, end with them.
    let cost = Usage::at_rest(servers).await.since(&before);
    let mut run = Run { rate: 0.0, times: Histogram::new(3)?, cost, operations: 0, failed: 0 };
    for worker in ended {
        let (_, all, in_time, times) = worker?;
        run.operations += all;
        run.rate += in_time as f64 / time.as_secs_f64();
        run.times.add(times)?;
    }
    Ok(run)
}

/// The text of the row `id`: six bits of chance in each byte, so that no compression takes off more than a quarter.
pub(crate) fn body(id: i64) -> String {
    const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut draw = Draw(id as u64);
    let mut text = String::with_capacity(ROW_BYTES);
    while text.len() < ROW_BYTES {
        text.extend(draw.bits().to_le_bytes().map(|byte| char::from(LETTERS[usize::from(byte % 64)])));
    }
    text
}

/// Chance that is the same in each run: SplitMix64.
pub(crate) struct Draw(pub u64);

impl Draw {
    fn bits(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// A number from 0 to `bound`, without it.
    pub(crate) fn below(&mut self, bound: i64) -> i64 {
        (self.bits() % bound as u64) as i64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    const SELECT_ROWS: i64 = 10_000;

    /// The first version drew from a handful of rows: its multiplier and the number of rows had common factors.
    #[test]
    fn selects_draw_from_all_rows() {
        for connection in 0..64 {
            let mut draw = Draw(connection);
            let drawn: BTreeSet<i64> = (0..SELECT_ROWS * 4).map(|_| draw.below(SELECT_ROWS)).collect();
            assert!(drawn.len() as i64 > SELECT_ROWS * 95 / 100, "connection {connection} drew {} rows", drawn.len());
            assert!(drawn.iter().all(|id| (0..SELECT_ROWS).contains(id)));
        }
    }
}
