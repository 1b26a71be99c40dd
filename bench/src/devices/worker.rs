//! The program inside a worker process: executes orders from standard input on its share of the pools.

use super::accounts::{Account, Latencies, Pool, has_mailboxes};
use super::device::{Route, endpoint};
use super::workers::{Assignment, Census, DEVICES_PER_POOL, Layout, Order, Outcome};
use crate::abuse::raise_descriptor_limit;
use anyhow::{Context, Result};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::net::Ipv4Addr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tonic::transport::Channel;

/// The operations in progress at once, each in another pool.
const CONCURRENCY: usize = 16;
const PASSWORD_CONCURRENCY: usize = 2;
const POOLS_PER_FOUNDER: usize = 25;
/// Every so many pools, one has a mailbox.
const MAILBOX_POOL_STRIDE: usize = 5;
/// The loopback address of the first device, 127.1.0.1.
const FIRST_SOURCE: u32 = 0x7f01_0001;

/// Executes orders until standard input ends.
pub(crate) fn run() -> Result<()> {
    raise_descriptor_limit();
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let mut lines = BufReader::new(tokio::io::stdin()).lines();
        let assignment = lines.next_line().await?.context("a worker is started by `rockpool-bench devices`")?;
        let mut worker = Worker::new(serde_json::from_str(&assignment)?)?;
        while let Some(line) = lines.next_line().await? {
            let outcome = worker.execute(serde_json::from_str(&line)?).await.map_err(|error| format!("{error:#}"));
            println!("{}", serde_json::to_string(&outcome)?);
        }
        anyhow::Ok(())
    })
}

/// Runs operations, `concurrency` at a time, and returns their results in the order in which they ended.
async fn run_all<T>(
    concurrency: usize,
    operations: impl Iterator<Item = impl Future<Output = Result<T>>>,
) -> Result<Vec<T>> {
    stream::iter(operations).buffer_unordered(concurrency).try_collect().await
}

struct Worker {
    network: Network,
    numbers: Range<usize>,
    founders: Vec<Account>,
    pools: Vec<Pool>,
    marked_at: Instant,
}

struct Network {
    authority_pem: Arc<str>,
    addresses: Vec<String>,
    /// One connection to each node, for all calls but the devices' own.
    channels: Vec<Channel>,
}

impl Network {
    fn channel(&self, number: usize) -> &Channel {
        &self.channels[number % self.channels.len()]
    }

    /// Returns how a pool's device connects, or `None` if the layout leaves it offline.
    fn route(&self, layout: Layout, pool: usize, position: usize) -> Option<Route> {
        let device = pool * DEVICES_PER_POOL + position;
        let node = match layout {
            Layout::All => device,
            Layout::OnePerPool if position == 0 => pool,
            Layout::EveryFourthPool if pool.is_multiple_of(4) => pool / 4,
            Layout::OnePerPool | Layout::EveryFourthPool => return None,
        };
        let mut addresses = self.addresses.clone();
        addresses.rotate_left(node % self.addresses.len());
        // Half of a node's devices fail over to each of the other two.
        if (device / self.addresses.len()).is_multiple_of(2) {
            addresses[1..].reverse();
        }
        let source = Ipv4Addr::from(FIRST_SOURCE + device as u32).into();
        Some(Route { authority_pem: Arc::clone(&self.authority_pem), addresses, source })
    }
}

impl Worker {
    fn new(Assignment { authority_pem, addresses, pools }: Assignment) -> Result<Worker> {
        let mut channels = Vec::new();
        for address in &addresses {
            channels.push(endpoint(address, &authority_pem)?.connect_lazy());
        }
        let network = Network { authority_pem: authority_pem.into(), addresses, channels };
        Ok(Worker { network, numbers: pools, founders: Vec::new(), pools: Vec::new(), marked_at: Instant::now() })
    }

    async fn execute(&mut self, order: Order) -> Result<Outcome> {
        let (recorded, mut census) = (Latencies::default(), Census::default());
        let (latencies, network, founders) = (&recorded, &self.network, &self.founders);
        // Neighbouring pools have different founders, so that concurrent calls do not conflict.
        let founder_of = move |pool: usize| &founders[pool % founders.len()];
        let has_mailbox = |pool: &&mut Pool| pool.number.is_multiple_of(MAILBOX_POOL_STRIDE);
        let pools = self.pools.iter_mut();
        match order {
            Order::SignUpFounders => {
                let numbers = self.numbers.clone().step_by(POOLS_PER_FOUNDER);
                let sign_ups =
                    numbers.map(|n| latencies.time(Account::sign_up(network.channel(n), format!("user{n}"))));
                self.founders = run_all(PASSWORD_CONCURRENCY, sign_ups).await?;
            }
            Order::LogInFounders => {
                let logins = founders.iter().enumerate().map(|(n, it)| latencies.time(it.log_in(network.channel(n))));
                run_all(PASSWORD_CONCURRENCY, logins).await?;
            }
            Order::CreatePools => {
                let create = |n: usize| latencies.time(Pool::create(network.channel(n), founder_of(n), n));
                self.pools = run_all(CONCURRENCY, self.numbers.clone().map(create)).await?;
            }
            Order::FoundLedgers => {
                let commits = pools.map(|pool| async move {
                    let founder = founder_of(pool.number);
                    pool.found_ledger(founder, latencies).await
                });
                run_all(CONCURRENCY, commits).await?;
            }
            Order::SignUpGuests => {
                let sign_ups = pools.map(|pool| async move {
                    for _ in 0..DEVICES_PER_POOL {
                        latencies.time(pool.sign_up_guest()).await?;
                    }
                    anyhow::Ok(())
                });
                run_all(CONCURRENCY, sign_ups).await?;
            }
            Order::OpenMailboxes | Order::UseMailboxes if !has_mailboxes(network.channel(0)).await => {}
            Order::OpenMailboxes => {
                let commits = pools.filter(has_mailbox).map(|pool| async move {
                    let founder = founder_of(pool.number);
                    pool.open_mailbox(founder, latencies).await
                });
                run_all(CONCURRENCY, commits).await?;
            }
            Order::UseMailboxes => {
                let exchanges = pools
                    .filter(has_mailbox)
                    .map(|pool| async move { pool.use_mailbox(founder_of(pool.number), latencies).await });
                run_all(CONCURRENCY, exchanges).await?;
            }
            Order::Join(layout) => {
                run_all(CONCURRENCY, pools.map(|pool| join(pool, network, layout, latencies))).await?;
            }
            Order::Leave => {
                let devices = pools.flat_map(|pool| &mut pool.devices);
                stream::iter(devices).for_each_concurrent(CONCURRENCY, |device| device.leave()).await;
            }
            Order::Signal => {
                run_all(CONCURRENCY, pools.map(|pool| exchange_signals(pool, latencies))).await?;
            }
            Order::Churn => {
                run_all(CONCURRENCY, pools.map(|pool| latencies.time(rejoin(pool, network)))).await?;
            }
            Order::Mark => {
                self.marked_at = Instant::now();
                for device in pools.flat_map(|pool| &mut pool.devices) {
                    device.mark();
                }
            }
            Order::Count => {
                for device in pools.flat_map(|pool| &mut pool.devices) {
                    device.add_to_census(self.marked_at, &mut census);
                }
            }
        }
        Ok(Outcome { latencies_us: recorded.0.take(), census })
    }
}

async fn join(pool: &mut Pool, network: &Network, layout: Layout, latencies: &Latencies) -> Result<()> {
    for (position, device) in pool.devices.iter_mut().enumerate() {
        if let Some(route) = network.route(layout, pool.number, position) {
            latencies.time(device.join(pool.id, route)).await?;
        }
    }
    Ok(())
}

async fn exchange_signals(pool: &mut Pool, latencies: &Latencies) -> Result<()> {
    for (from, to) in pool.devices.iter().zip(pool.devices.iter().cycle().skip(1)) {
        latencies.time(from.signal(to)).await?;
    }
    Ok(())
}

async fn rejoin(pool: &mut Pool, network: &Network) -> Result<()> {
    let position = DEVICES_PER_POOL - 1;
    let route = network.route(Layout::All, pool.number, position).context("all devices have a route")?;
    pool.devices[position].leave().await;
    pool.devices[position].join(pool.id, route).await
}
