//! `rockpool-node remove`: permanently removes a node from the cluster.

use std::io::Write;

use clap::ArgMatches;
use rockpool_cluster::error::{ConfigError, Origin, StartError};
use rockpool_proto::NodeId;

use super::folder::KnownNodes;
use super::{block_on, data_folder};

pub(super) fn run(matches: &ArgMatches) -> Result<(), StartError> {
    let text = matches.get_one::<String>("node").cloned().unwrap_or_default();
    let number = text.strip_prefix('n').unwrap_or(&text).parse().ok().filter(|id| *id > 0);
    let node = number.map(NodeId).ok_or_else(|| ConfigError::BadValue {
        origin: Origin::Flag("remove".to_owned()),
        key: "NODE",
        value: text,
        reason: "a node's number is expected, as `rockpool-node status` shows it: n2".to_owned(),
    })?;
    let nodes = KnownNodes::read(&data_folder(matches))?;
    block_on(nodes.call_any_node(|client| async move { client.remove_node(node).await }))?;
    let next = "If it runs it stops by itself. Delete its folder: its number is not given again.";
    let _ = writeln!(std::io::stderr(), "{node} is no member any more. {next}");
    Ok(())
}
