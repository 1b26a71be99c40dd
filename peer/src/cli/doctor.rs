//! The `doctor` command: prints the results of the checks in [`crate::doctor`].

use clap::Args;

use super::{Context, print};
use crate::api::{ApiError, ErrorCode};
use crate::doctor::{Report, Verdict, examine};
use crate::link::IceServer;

/// The environment variable that lists STUN and TURN servers.
const ICE_SERVERS_ENV_VAR: &str = "ROCKPOOL_ICE_SERVERS";

#[derive(Args, Debug)]
#[command(after_help = "Examples:
  rockpool doctor          checks NAT, relay, bandwidth, CPU, memory, clock, disk and ports
  rockpool doctor --json   one line of JSON, then an error if a requirement is not met

It takes a few seconds and sends up to 8 MiB to the cluster and back. No pool has to be open.
If one is, it also names the members that this device cannot reach.
The exit status is 8 if a requirement is not met, and otherwise 0, also for a weak device.")]
pub(super) struct DoctorArgs {}

/// Returns the ICE servers from the environment, which override the cluster's.
pub(super) fn ice_servers_from_env() -> Result<Vec<IceServer>, ApiError> {
    let text = std::env::var(ICE_SERVERS_ENV_VAR).unwrap_or_default();
    IceServer::parse(&text)
        .map_err(|error| ApiError::new(ErrorCode::Invalid, format!("${ICE_SERVERS_ENV_VAR}: {error}")))
}

pub(super) async fn run(context: &Context) -> Result<(), ApiError> {
    let report = examine(&context.home, ice_servers_from_env()?).await;
    context.print(&report, print_report);
    if report.fit {
        return Ok(());
    }
    let unmet = report.checks.iter().filter(|check| check.verdict == Verdict::NotMet);
    let mut names: Vec<_> = unmet.map(|check| check.name).collect();
    names.dedup();
    Err(ApiError::new(ErrorCode::Limit, format!("not met: {}. See the advice above", names.join(", "))))
}

fn print_report(report: &Report) {
    for check in &report.checks {
        let verdict = match check.verdict {
            Verdict::Met => "met",
            Verdict::Weak => "weak",
            Verdict::NotMet => "NOT MET",
            Verdict::Unknown => "unknown",
        };
        say!("{:<9} {verdict:<8} {}", check.name, print::sanitize_line(&check.found));
        say!("{:18} {}", "", check.means);
        if let Some(advice) = check.advice {
            say!("{:18} to do: {advice}", "");
        }
    }
    if report.weak {
        say!("\nOthers should not depend on this device. Open pools with: rockpool open POOL --weak");
    } else if report.checks.iter().any(|check| check.verdict == Verdict::Weak) {
        say!("\nThis device may not reach every member. See the advice above.");
    } else if report.fit {
        say!("\nThis device is fit.");
    }
}
