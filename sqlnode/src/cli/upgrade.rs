//! `rockpool-node upgrade`: raises the cluster version after a rolling upgrade.

use std::io::Write;

use clap::ArgMatches;
use rockpool_cluster::cluster::Upgrade;
use rockpool_cluster::error::StartError;

use super::folder::KnownNodes;
use super::{block_on, data_folder};

pub(super) fn run(matches: &ArgMatches) -> Result<(), StartError> {
    let check = matches.get_flag("check");
    let nodes = KnownNodes::read(&data_folder(matches))?;
    let Upgrade { from, to } = block_on(nodes.call_any_node(|client| async move { client.upgrade(check).await }))?;
    let message = if from == to {
        format!("The cluster runs version {from}, and no member knows a later one: there is nothing to do.")
    } else if check {
        format!(
            "The cluster runs version {from}, and every member knows version {to}. Without --check it is raised; then earlier \
             releases can't take part any more."
        )
    } else {
        format!("The cluster runs version {to} now. Earlier releases can't take part any more.")
    };
    let _ = writeln!(std::io::stderr(), "{message}");
    Ok(())
}
