//! The line to the cluster: how long it takes, how much it carries, and what time it is at the other end.

use std::time::{Duration, Instant};

use futures::{StreamExt, TryStreamExt, stream};
use rockpool_proto::limits::BALLAST_BYTES_MAX;

use crate::api::ApiError;
use crate::client::Cluster;

/// Loads double between these, so that a slow line is not kept for long and a metered one gives 8 MiB each way at most.
const LOAD_BYTES_MIN: usize = 32 << 10;
const LOAD_BYTES_MAX: usize = 4 << 20;
/// A load that takes this long says enough.
const LONG_ENOUGH: Duration = Duration::from_millis(1500);
const CALLS_AT_ONCE: usize = 8;

#[derive(Clone, Copy)]
pub(super) enum Direction {
    Up,
    Down,
}

/// The time to a node and back, and the seconds by which this device's clock is ahead of the node's.
pub(super) async fn clock(cluster: &Cluster) -> Result<(Duration, f64), ApiError> {
    // The first call connects.
    cluster.describe().await?;
    let (asked, here_us) = (Instant::now(), jiff::Timestamp::now().as_microsecond());
    let there_us = cluster.describe().await?.now_us;
    let round_trip = asked.elapsed();
    Ok((round_trip, here_us.saturating_sub(there_us) as f64 / 1e6 + round_trip.as_secs_f64() / 2.0))
}

/// What the line carries at least: the better of the last two loads, since a hiccup ends the doubling, too.
pub(super) async fn mbit_per_s(cluster: &Cluster, direction: Direction) -> Result<f64, ApiError> {
    let (mut load, mut before) = (LOAD_BYTES_MIN, 0.0);
    loop {
        let (piece, started) = (load.min(BALLAST_BYTES_MAX), Instant::now());
        let calls = stream::iter(0..load / piece).map(|_| match direction {
            Direction::Up => cluster.carry(piece, 0),
            Direction::Down => cluster.carry(0, piece),
        });
        calls.buffer_unordered(CALLS_AT_ONCE).try_collect::<()>().await?;
        let took = started.elapsed();
        let rate = load as f64 * 8.0 / 1e6 / took.as_secs_f64();
        if took >= LONG_ENOUGH || load >= LOAD_BYTES_MAX {
            return Ok(rate.max(before));
        }
        (load, before) = (2 * load, rate);
    }
}
