//! `rockpool-kills`: the command line of the campaign in [`rockpool_e2e::kills`].

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use clap::Parser;
use rockpool_e2e::kills::{Plan, run};
use rockpool_e2e::lab::Lab;

/// Kill senders, receivers and relays at random points of real transfers, and check every file.
#[derive(Parser, Debug)]
#[command(name = "rockpool-kills", version, max_term_width = 100)]
struct Cli {
    /// How many times to kill a device
    #[arg(long, default_value_t = 1_000)]
    kills: u64,
    /// The seed of the files, the victims and the points
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The size of the first offer's largest file, in MiB
    #[arg(long, default_value_t = 24, value_parser = clap::value_parser!(u32).range(1..=1024))]
    mebibytes: u32,
    /// How many pools share the kills. They run side by side, with consecutive seeds
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u64).range(1..=64))]
    pools: u64,
    /// Run on loopback instead of behind NATs; no relay is needed then
    #[arg(long)]
    loopback: bool,
}

fn main() -> Result<()> {
    let cli = Cli::parse();
    if !cli.loopback
        && let Some(reason) = Lab::unsupported_reason()
    {
        bail!("this machine cannot emulate NATs ({reason}); install iproute2 and nftables, or use --loopback");
    }
    let run_pool = |pool: u64| {
        let mut plan = Plan::new((cli.kills + pool) / cli.pools, cli.seed.wrapping_add(pool));
        (plan.file_bytes, plan.behind_nats) = (u64::from(cli.mebibytes) << 20, !cli.loopback);
        let folder = tempfile::tempdir()?;
        run(folder.path(), plan).with_context(|| format!("the files and logs are in {}", folder.keep().display()))
    };
    let (mut kills, mut failures) = (BTreeMap::<_, u64>::new(), 0);
    std::thread::scope(|scope| {
        for pool in Vec::from_iter((0..cli.pools).map(|pool| scope.spawn(move || run_pool(pool)))) {
            match pool.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)) {
                Ok(counts) => counts.into_iter().for_each(|(name, count)| *kills.entry(name).or_default() += count),
                Err(error) => {
                    eprintln!("{error:#}");
                    failures += 1;
                }
            }
        }
    });
    ensure!(failures == 0, "{failures} of {} pools failed", cli.pools);
    println!("no wrong or incomplete file, and nobody blamed, after these kills: {kills:?}");
    Ok(())
}
