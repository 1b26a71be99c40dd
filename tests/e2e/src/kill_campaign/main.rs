//! `rockpool-kills`: the command line of the campaign in [`rockpool_e2e::kills`].

use anyhow::{Result, bail};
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
    #[arg(long, default_value_t = 256)]
    mebibytes: u32,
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
    let mut plan = Plan::new(cli.kills, cli.seed);
    (plan.file_bytes, plan.behind_nats) = (u64::from(cli.mebibytes) << 20, !cli.loopback);
    let folder = tempfile::tempdir()?;
    match run(folder.path(), plan) {
        Ok(kills) => println!("no wrong or incomplete file, and nobody blamed, after these kills: {kills:?}"),
        Err(error) => return Err(error.context(format!("the files and logs are in {}", folder.keep().display()))),
    }
    Ok(())
}
