//! The worker processes that hold the devices, and the JSON lines by which they are controlled.
//!
//! Each device needs a socket, and one process may not be allowed as many as there are devices.

use anyhow::{Context, Result, anyhow, ensure};
use rockpool_e2e::process::{self, ChildGuard};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::ops::Range;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

pub(super) const DEVICES_PER_POOL: usize = 4;
const POOLS_PER_WORKER_MAX: usize = 1_250;

/// A worker's first line of input.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Assignment {
    pub(super) authority_pem: String,
    pub(super) addresses: Vec<String>,
    /// The numbers of the worker's pools.
    pub(super) pools: Range<usize>,
}

/// One step for a worker, which answers with an [`Outcome`] or an error text.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Order {
    SignUpFounders,
    CreatePools,
    FoundLedgers,
    SignUpGuests,
    OpenMailboxes,
    UseMailboxes,
    LogInFounders,
    Join(Layout),
    Leave,
    /// Each device sends a signal to the next one of its pool.
    Signal,
    /// One device of each pool leaves and joins again.
    Churn,
    /// Starts a new period for [`Census`].
    Mark,
    Count,
}

/// Which devices join, and at which nodes.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Layout {
    /// All devices, at the nodes in turn.
    All,
    /// A quarter of the devices: one of each pool.
    OnePerPool,
    /// A quarter of the devices: all of every fourth pool, at that pool's node.
    EveryFourthPool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Outcome {
    /// The duration of each operation.
    pub(super) latencies_us: Vec<u64>,
    pub(super) census: Census,
}

/// The state of the devices, and what has happened to them since the last [`Order::Mark`].
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Census {
    /// Connected devices, by their node's address.
    pub(super) online: BTreeMap<String, usize>,
    /// Connected devices whose roster has a seat for each device of their pool.
    pub(super) complete: usize,
    /// Devices that lost their stream, by the address of the node at which they were.
    pub(super) broken: BTreeMap<String, usize>,
    /// The same devices, by the reason that they were given.
    pub(super) reasons: BTreeMap<String, usize>,
    /// Devices whose roster lost another device.
    pub(super) saw_departure: usize,
    /// The time from the mark to the last welcome.
    pub(super) last_welcome_ms: u64,
}

impl Outcome {
    fn merge(&mut self, other: Outcome) {
        self.latencies_us.extend(other.latencies_us);
        let (all, part) = (&mut self.census, other.census);
        for (sums, counts) in
            [(&mut all.online, part.online), (&mut all.broken, part.broken), (&mut all.reasons, part.reasons)]
        {
            for (key, count) in counts {
                *sums.entry(key).or_default() += count;
            }
        }
        all.complete += part.complete;
        all.saw_departure += part.saw_departure;
        all.last_welcome_ms = all.last_welcome_ms.max(part.last_welcome_ms);
    }
}

pub(super) struct Workers(Vec<Worker>);

struct Worker {
    child: Child,
    _guard: ChildGuard,
    orders: ChildStdin,
    outcomes: BufReader<ChildStdout>,
}

impl Workers {
    pub(super) fn start(pools: usize, authority_pem: &str, addresses: &[String]) -> Result<Workers> {
        let mut workers = Vec::new();
        for first in (0..pools).step_by(POOLS_PER_WORKER_MAX) {
            let mut command = Command::new(std::env::current_exe()?);
            command.args(["devices", "--worker"]).stdin(Stdio::piped()).stdout(Stdio::piped());
            let (mut child, guard) = process::spawn(&mut command).context("starting a worker")?;
            let orders = child.stdin.take().context("standard input is piped")?;
            let outcomes = BufReader::new(child.stdout.take().context("standard output is piped")?);
            let mut worker = Worker { child, _guard: guard, orders, outcomes };
            worker.send(&Assignment {
                authority_pem: authority_pem.to_owned(),
                addresses: addresses.to_vec(),
                pools: first..pools.min(first + POOLS_PER_WORKER_MAX),
            })?;
            workers.push(worker);
        }
        Ok(Workers(workers))
    }

    /// Has all workers execute an order at the same time. Each operation in a worker has a deadline.
    pub(super) fn execute(&mut self, order: Order) -> Result<Outcome> {
        for worker in &mut self.0 {
            worker.send(&order)?;
        }
        let mut outcome = Outcome::default();
        for worker in &mut self.0 {
            outcome.merge(worker.receive().with_context(|| format!("{order:?}"))?);
        }
        Ok(outcome)
    }
}

impl Worker {
    fn send(&mut self, message: &impl Serialize) -> Result<()> {
        let line = serde_json::to_string(message)?;
        writeln!(self.orders, "{line}").context("a worker has ended")
    }

    fn receive(&mut self) -> Result<Outcome> {
        let mut line = String::new();
        ensure!(self.outcomes.read_line(&mut line)? > 0, "a worker has ended");
        serde_json::from_str::<Result<Outcome, String>>(&line)?.map_err(|why| anyhow!(why))
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
