//! `rockpool-node recover-root` and `confirm-clock`. Both concern this folder's node, so no other is called.

use clap::{Arg, ArgMatches, Command};
use rockpool_backup::backup::format_time;
use rockpool_cluster::error::StartError;
use rockpool_proto::operations::v1::Empty;
use rockpool_proto::operations::v1::operations_client::OperationsClient;
use tonic::Status;
use tonic::transport::Channel;

use super::folder::KnownNodes;
use super::{block_on, data_folder, print_stdout};

const ROOT_AFTER_HELP: &str = "\
Root becomes a superuser that may log in, without an expiry, limits or settings, and its sessions end. Its objects stay. The \
node must be running, with a majority. The new password is in pgpass, and reaches the other nodes by itself.";

const CLOCK_AFTER_HELP: &str = "\
A single node that was down for over an hour, or whose clock has leapt, delays its deletions for up to a day. This ends the \
wait. Check the host's date first: what has expired by it is deleted.";

pub(super) fn commands(data: Arg) -> [Command; 2] {
    [
        Command::new("recover-root")
            .about("Give the SQL role root its rights back, and a new password")
            .after_help(ROOT_AFTER_HELP)
            .arg(data.clone()),
        Command::new("confirm-clock")
            .about("Tell a node that doubts its clock that the time is right")
            .after_help(CLOCK_AFTER_HELP)
            .arg(data),
    ]
}

pub(super) fn recover_root(matches: &ArgMatches) -> Result<(), StartError> {
    call_own_node(matches, async |mut node| node.recover_root(Empty {}).await)?;
    print_stdout(&format!(
        "Root can log in. Its new password is in {}.\n",
        data_folder(matches).join("pgpass").display()
    ))
}

pub(super) fn confirm_clock(matches: &ArgMatches) -> Result<(), StartError> {
    let reply = call_own_node(matches, async |mut node| node.confirm_clock(Empty {}).await)?;
    print_stdout(&format!("The node trusts its clock, which shows {}.\n", format_time(reply.get_ref().wall_ms)))
}

fn call_own_node<T>(
    matches: &ArgMatches,
    call: impl AsyncFnOnce(OperationsClient<Channel>) -> Result<T, Status>,
) -> Result<T, StartError> {
    let nodes = KnownNodes::read(&data_folder(matches))?;
    block_on(nodes.call_own_node(async |channel| call(OperationsClient::new(channel)).await))
}
