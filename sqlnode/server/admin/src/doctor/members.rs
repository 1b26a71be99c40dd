//! Checks each member's name, connection, clock and log, as seen from this host.

use std::time::{Duration, Instant, SystemTime};

use futures::future::join_all;
use rockpool_backup::backup::BackupStatus;
use rockpool_cluster::cluster::{Addresses, NodeClient, NodeReport};
use rockpool_cluster::identity::NodeTls;
use rockpool_database::address::host_of;

use super::finding::{Finding, Level};
use super::safeguards::{check_health, judge_backups};

const DNS_SLOW: Duration = Duration::from_secs(1);
/// Clocks are read to the second, so smaller offsets can't be told from none.
const CLOCK_OFFSET_WARNING: Duration = Duration::from_secs(3);
/// The tolerance of login challenges.
const CLOCK_OFFSET_MAX: Duration = Duration::from_secs(60);

pub async fn check_members(members: &[Addresses], tls: &NodeTls, are_stateless: bool) -> Vec<Finding> {
    let (mut findings, mut reports) = (Vec::new(), Vec::new());
    for (of_member, report) in join_all(members.iter().map(|member| check_member(member, tls))).await {
        findings.extend(of_member);
        reports.extend(report);
    }
    findings.extend(join_all(reports.iter().map(|from| check_paths(from, &reports, tls))).await.into_iter().flatten());
    if !are_stateless {
        let non_voting: Vec<_> = reports.iter().flat_map(NodeReport::permanent_learners).collect();
        let votes = |member: &Addresses| !non_voting.contains(&member.node_id);
        let answering = reports.iter().filter(|report| votes(&report.addresses)).count();
        let majority = judge_majority(answering, members.iter().filter(|member| votes(member)).count());
        if majority.level != Level::Problem
            && let Some(Ok(client)) = reports.first().map(|report| NodeClient::new(&report.addresses.grpc, tls))
        {
            findings.push(judge_backups(BackupStatus::fetch(&client).await));
        }
        findings.push(majority);
    }
    findings
}

/// Names the members that answer here but not to `from`. This host's own node answers here even behind a firewall.
async fn check_paths(from: &NodeReport, answering: &[NodeReport], tls: &NodeTls) -> Vec<Finding> {
    let Ok(client) = NodeClient::new(&from.addresses.grpc, tls) else { return Vec::new() };
    let seen = client.status().await.into_iter().flat_map(|status| status.nodes);
    let failures = seen.filter(|to| answering.iter().any(|it| it.addresses == to.addresses)).filter_map(|to| {
        let Addresses { node_id, grpc, .. } = to.addresses;
        Some(format!("{} can't reach {node_id} at {grpc}: {}", from.addresses.node_id, to.report.err()?))
    });
    failures
        .map(|detail| Finding::new("members", Level::Problem, detail, "Open that port, or correct `advertise`"))
        .collect()
}

/// Returns the findings, and the member's report if it answers.
async fn check_member(member: &Addresses, tls: &NodeTls) -> (Vec<Finding>, Option<NodeReport>) {
    let (node, address) = (member.node_id, &member.grpc);
    let mut findings = Vec::from_iter(check_name(address).await);
    let asked = SystemTime::now();
    let answer = match NodeClient::new(address, tls) {
        Ok(client) => client.report_with_time().await.map(|(report, time)| (report, time, client)),
        Err(error) => Err(error.to_string()),
    };
    match &answer {
        Ok((report, time, client)) => {
            findings.push(judge_store(member, report));
            findings
                .extend(time.map(|time| judge_clock(&node.to_string(), clock_offset(asked, time, SystemTime::now()))));
            findings.extend(check_health(node, client.clone()).await);
        }
        Err(why) => {
            let advice = "Start that node, and open its gRPC port to the other nodes and to itself";
            findings.push(Finding::new("members", Level::Problem, format!("{node} at {address}: {why}"), advice));
        }
    }
    (findings, answer.ok().map(|(report, ..)| report))
}

fn judge_store(member: &Addresses, report: &NodeReport) -> Finding {
    let answers = format!("{} answers at {}", member.node_id, member.grpc);
    if let Some(store) = &report.external_store {
        let detail = format!("{answers}; {}", store.problem.as_deref().unwrap_or("it can use the database"));
        let level = Level::of(store.problem.is_some(), false);
        return Finding::new("members", level, detail, "Check the database, and that node's --store");
    }
    let mean_sync = Duration::from_micros(report.log_sync_us.checked_div(report.log_syncs).unwrap_or(0));
    let detail = format!("{answers}; its log writes take {mean_sync:.1?} on average");
    let level = Level::of(false, mean_sync > Duration::from_millis(25));
    Finding::new("members", level, detail, "Run `rockpool-node doctor` on that host")
}

/// Times the lookup of a `host:port`, unless the host is an IP address.
pub(super) async fn check_name(address: &str) -> Option<Finding> {
    let host = Some(host_of(address)).filter(|host| host.parse::<std::net::IpAddr>().is_err())?;
    let started = Instant::now();
    let advice = "Check the name, and the name servers in /etc/resolv.conf";
    Some(match (rockpool_os::resolve(address).await, started.elapsed()) {
        (Ok(_), took) => {
            Finding::new("dns", Level::of(false, took > DNS_SLOW), format!("{host} resolves in {took:.1?}"), advice)
        }
        (Err(error), _) => Finding::new("dns", Level::Problem, error.to_string(), advice),
    })
}

/// Returns the least offset that explains a remote time, truncated to seconds, between two local ones.
fn clock_offset(asked: SystemTime, remote: SystemTime, answered: SystemTime) -> Duration {
    let behind = asked.duration_since(remote + Duration::from_secs(1));
    remote.duration_since(answered).or(behind).unwrap_or_default()
}

fn judge_clock(node: &str, offset: Duration) -> Finding {
    let detail = match offset.as_secs() {
        0 => format!("{node} agrees with this host to about a second"),
        seconds => format!("{node} and this host differ by {seconds} s"),
    };
    let level = Level::of(offset > CLOCK_OFFSET_MAX, offset > CLOCK_OFFSET_WARNING);
    Finding::new("clock", level, detail, "Run NTP on every node. Logins fail when clocks are a minute apart")
}

fn judge_majority(answering: usize, members: usize) -> Finding {
    let advice = match answering * 2 > members {
        true => "Two nodes fail twice as often as one, since both are needed. Add a third",
        false => "Without a majority the cluster serves nothing. Start each node that does not answer",
    };
    let level = Level::of(answering * 2 <= members, members == 2);
    Finding::new("members", level, format!("{answering} of {members} answer"), advice)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_offset_excludes_the_round_trip_and_the_truncation() {
        let at = |ms| SystemTime::UNIX_EPOCH + Duration::from_millis(ms);
        let offset = |remote| clock_offset(at(100_900), at(remote), at(105_000));
        assert_eq!([100_000, 105_000, 112_000, 30_000].map(|remote| offset(remote).as_millis()), [0, 0, 7_000, 69_900]);
        let levels = [100_000, 112_000, 30_000].map(|remote| judge_clock("n2", offset(remote)).level);
        assert_eq!(levels, [Level::Ok, Level::Warning, Level::Problem]);
    }

    #[test]
    fn half_of_the_members_is_no_majority() {
        let levels = [(1, 1), (2, 3), (2, 2), (1, 2), (1, 3)].map(|(up, all)| judge_majority(up, all).level);
        assert_eq!(levels, [Level::Ok, Level::Ok, Level::Warning, Level::Problem, Level::Problem]);
    }
}
