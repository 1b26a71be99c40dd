//! `make nat`: real devices behind emulated routers, with the node's relay and with coturn. Prints the tables of
//! `docs/internals/nat-lab.md`.
//!
//! The exit status is 0 only if all checks pass; otherwise the logs are kept.

mod doctor;
mod hosts;
mod pairings;
mod quota;
mod recovery;
mod tabs;

use anyhow::{Result, bail};
use clap::{Parser, ValueEnum};
use rockpool_e2e::lab::{Lab, Router, Servers};
use rockpool_e2e::process;
use rustix::process::{Signal, getpid, kill_process};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

const PART_DEADLINE: Duration = Duration::from_secs(30 * 60);

/// Try Rockpool behind every kind of NAT, in network namespaces of its own.
#[derive(Parser, Debug)]
#[command(name = "rockpool-nat")]
struct Args {
    /// Which parts
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "matrix,tabs,proxy,carriers,redirect,addresses,mtu,doctor,recovery,quota"
    )]
    only: Vec<Part>,
    /// Use coturn in place of the node's relay, which earlier releases lack
    #[arg(long)]
    coturn: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Part {
    /// Every pairing of eight kinds of network, in both roles, with the node's relay
    Matrix,
    /// The same with Chromium, beside a native device and beside itself
    Tabs,
    /// A node whose name only the HTTP proxy can resolve
    Proxy,
    /// coturn over UDP, TCP and TLS; IPv6
    Carriers,
    /// A coturn that redirects to another
    Redirect,
    /// Hosts with many addresses, and a host that gains one
    Addresses,
    /// Paths that carry only small packets
    Mtu,
    /// Whether the doctor finds the routers and rates that were set up
    Doctor,
    /// Sleep, another network, a restart of the cluster
    Recovery,
    /// A download that uses up the relay's allowance
    Quota,
    /// Relayed links stay up for 16 minutes, longer than any lifetime that a TURN server grants
    Endurance,
    /// The same with the node's relay
    NodeEndurance,
}

impl Part {
    fn servers(self) -> Servers {
        match self {
            Part::Matrix | Part::Tabs | Part::Mtu | Part::Recovery | Part::Quota | Part::NodeEndurance => {
                Servers::NodeRelay
            }
            Part::Proxy => Servers::NamedNodeRelay,
            Part::Carriers | Part::Addresses | Part::Doctor | Part::Endurance => Servers::WithCoturn,
            Part::Redirect => Servers::RedirectingCoturn,
        }
    }
}

fn main() -> Result<()> {
    let args = Args::parse();
    if let Some(obstacle) = Lab::unsupported_reason() {
        bail!("this needs network namespaces (as root, or by user namespaces), iproute2 and nftables: {obstacle}");
    }
    let folder = tempfile::Builder::new().prefix("rockpool-nat-").tempdir()?.keep();
    let interrupted = folder.clone();
    process::on_interrupt(move || {
        process::remove_folder(&interrupted);
        130
    })?;
    let mut failed = Vec::new();
    for part in args.only {
        println!("\n── {part:?}\n");
        let (started, _watchdog) = (Instant::now(), start_watchdog());
        let servers = match part.servers() {
            Servers::NodeRelay if args.coturn => Servers::WithCoturn,
            servers => servers,
        };
        let mut lab = Lab::start(&folder.join(format!("{part:?}")), servers)?;
        let outcome = match part {
            Part::Matrix => pairings::check_route_for_each_nat_pair(&mut lab),
            Part::Tabs => tabs::check_each_nat_pair(&mut lab),
            Part::Proxy => pairings::check_routes(&mut lab, &[[Router::ProxyOnly; 2]]),
            Part::Carriers => pairings::check_routes(&mut lab, &pairings::CARRIER_PAIRS),
            Part::Redirect => pairings::check_routes(&mut lab, &pairings::CARRIER_PAIRS[..2]),
            Part::Addresses => hosts::check_addresses(&mut lab),
            Part::Mtu => hosts::check_small_mtus(&mut lab),
            Part::Doctor => doctor::check_detected_nat_and_bandwidth(&mut lab),
            Part::Recovery => recovery::check_reconnect_within_ten_seconds(&mut lab),
            Part::Quota => quota::check_stall_and_resumption(&mut lab),
            Part::Endurance | Part::NodeEndurance => pairings::check_turn_allocation_renewal(&mut lab),
        };
        match outcome {
            Ok(()) => println!("\npassed in {:.0?}", started.elapsed()),
            Err(error) => {
                println!("\nFAILED: {error:#}");
                failed.push(part);
            }
        }
    }
    if !failed.is_empty() {
        bail!("{failed:?} failed; the logs are in {}", folder.display());
    }
    process::remove_folder(&folder);
    Ok(())
}

/// Interrupts this program unless the result is dropped in time, because a download on a stalled link never gives up.
fn start_watchdog() -> Sender<()> {
    let (guard, dropped) = channel();
    std::thread::spawn(move || {
        if dropped.recv_timeout(PART_DEADLINE) == Err(RecvTimeoutError::Timeout) {
            println!("\nFAILED: not finished after {PART_DEADLINE:?}");
            let _ = kill_process(getpid(), Signal::INT);
        }
    });
    guard
}

/// Runs `work` on all items in parallel threads, since most of the time is spent waiting.
fn in_parallel<T: Send, R: Send>(
    items: impl IntoIterator<Item = T>,
    work: impl Fn(T) -> Result<R> + Sync,
) -> Result<Vec<R>> {
    std::thread::scope(|scope| {
        let threads = Vec::from_iter(items.into_iter().map(|item| scope.spawn(|| work(item))));
        threads.into_iter().map(|thread| thread.join().unwrap_or_else(|_| bail!("a thread panicked"))).collect()
    })
}
