//! `rockpool-node scrub`: has each node verify its data against the other replicas.

use std::io::Write;

use clap::ArgMatches;
use rockpool_cluster::cluster::NodeClient;
use rockpool_cluster::error::StartError;
use rockpool_proto::NodeId;
use rockpool_runtime::ScrubReport;

use super::folder::KnownNodes;
use super::{block_on, data_folder, print_stdout};

pub(super) const AFTER_HELP: &str = "\
Each node in turn reads all its data, verifies the checksums and compares it with the other replicas. Data that is damaged or \
missing on a minority is fetched from the others and reported. A node that finds data lost on a majority stops and names it.

Every node also does this once a day, slowly. Run it after disk trouble, and before you remove a node. The cluster keeps \
serving. Ctrl-C only stops waiting; the current node finishes its check.

The exit status is 0 if every node is intact afterwards.";

pub(super) fn run(matches: &ArgMatches) -> Result<(), StartError> {
    let nodes = KnownNodes::read(&data_folder(matches))?;
    block_on(async {
        let mut first_failure = None;
        for (node, client) in nodes.clients()? {
            let report = run_scrub_on_node(node, &client).await;
            print_stdout(&report.as_ref().map_or_else(
                |error| format!("{node}: not scrubbed: {error}\n"),
                |report| format_report(node, report),
            ))?;
            let unfinished = |_| StartError::Refused(format!("the scrub of {node} did not finish"));
            first_failure = first_failure.or(report.map_or_else(Some, |report| report.failure.map(unfinished)));
        }
        first_failure.map_or(Ok(()), Err)
    })
}

/// Starts a scrub pass on a node and polls until it ends. The node reports progress about once a second.
async fn run_scrub_on_node(node: NodeId, client: &NodeClient) -> Result<ScrubReport, StartError> {
    let mut pass = None;
    loop {
        let (report, ended) = client.scrub(pass).await?;
        if ended {
            return Ok(report);
        }
        pass = Some(report.pass);
        let _ = writeln!(std::io::stderr(), "{node}: {} values, {} MiB so far", report.pairs, report.bytes >> 20);
    }
}

fn format_report(node: NodeId, report: &ScrubReport) -> String {
    let result = match (&report.failure, report.repairs) {
        (Some(why), _) => format!("not finished: {why}"),
        (None, 0) => "sound".to_owned(),
        (None, repairs) => format!("{repairs} repaired, sound now"),
    };
    let head = format!("{node}: {} values, {} MiB: {result}\n", report.pairs, report.bytes >> 20);
    report.findings.iter().fold(head, |text, finding| text + "  " + finding + "\n")
}
