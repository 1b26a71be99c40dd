//! Asks the members which CAs they use, hands them keys, and judges whether a rotation can go on.

use std::time::Duration;

use futures::future::join_all;
use rockpool_cluster::cluster::{Addresses, NodeClient, root_cause};
use rockpool_proto::NodeId;
use rockpool_proto::cluster::v1 as wire;
use rockpool_proto::cluster::v1::ca_rotation_client::CaRotationClient;
use tonic::transport::Channel;
use tonic::{Response, Status};

use super::credentials::NodeCredentials;

const CALL_TIMEOUT: Duration = Duration::from_secs(8);

/// How far a member has followed the cluster's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    Unreachable,
    /// Its certificate is not from the current CA.
    Behind,
    /// It uses the current CA, but differs in whether it trusts the old one or has its key.
    Switched,
    UpToDate,
}

/// Compares a member's report with the fingerprints of the cluster's CAs. `previous` and `next` may be empty.
pub fn member_progress(member: &wire::CaMember, current: &[u8], previous: &[u8], next: &[u8]) -> Progress {
    let Some(report) = &member.report else { return Progress::Unreachable };
    let trusted: Vec<&[u8]> = [current, previous].into_iter().filter(|it| !it.is_empty()).collect();
    if report.trusted.first().is_none_or(|first| first != current) {
        Progress::Behind
    } else if report.trusted != trusted || (next.is_empty() && report.keys as usize > trusted.len()) {
        Progress::Switched
    } else {
        Progress::UpToDate
    }
}

/// Refuses to retire the old CA if that would lock out a member. With `force`, an unreachable minority is accepted.
pub(super) fn check_ready_to_retire(members: &[wire::CaMember], current: &[u8], force: bool) -> Result<(), String> {
    let names = |progress| {
        let matching = members.iter().filter(|member| member_progress(member, current, &[], &[]) == progress);
        matching.map(|member| NodeId(member.node_id).to_string()).collect::<Vec<_>>()
    };
    let (behind, unreachable) = (names(Progress::Behind), names(Progress::Unreachable));
    let advice = if !behind.is_empty() {
        format!("{} still uses the old CA. Try again in a few seconds, or look at its log", behind.join(", "))
    } else if unreachable.len() * 2 >= members.len() {
        format!("{} can't be reached, and the others are no majority. Start them first", unreachable.join(", "))
    } else if !unreachable.is_empty() && !force {
        let names = unreachable.join(", ");
        format!("{names} can't be reached, and may lack the new CA. Start or remove it, or lock it out with --force")
    } else {
        return Ok(());
    };
    Err(format!("{advice}. Nothing was changed"))
}

async fn call_member<T, F>(
    local: &NodeCredentials,
    member: &Addresses,
    call: impl FnOnce(CaRotationClient<Channel>) -> F,
) -> Result<T, String>
where
    F: Future<Output = Result<Response<T>, Status>>,
{
    let client = NodeClient::new(&member.grpc, &local.table.tls()).map_err(|error| error.to_string())?;
    match tokio::time::timeout(CALL_TIMEOUT, call(CaRotationClient::new(client.into_channel()))).await {
        Ok(reply) => reply.map(Response::into_inner).map_err(|status| root_cause(&status)),
        Err(_) => Err(format!("no answer within {} s", CALL_TIMEOUT.as_secs())),
    }
}

pub(super) async fn fetch_reports(local: &NodeCredentials, members: &[Addresses]) -> Vec<wire::CaMember> {
    join_all(members.iter().map(|member| fetch_report(local, member))).await
}

pub(super) async fn fetch_report(local: &NodeCredentials, member: &Addresses) -> wire::CaMember {
    let report = if member.node_id == local.table.own().node_id {
        Ok(local.report())
    } else {
        call_member(local, member, |mut client| async move { client.report(wire::CaReportRequest {}).await }).await
    };
    let unreachable = report.as_ref().err().cloned().unwrap_or_default();
    wire::CaMember { node_id: member.node_id.0, grpc: member.grpc.clone(), report: report.ok(), unreachable }
}

/// Hands a key to a member, at its recorded address. Keys are never sent on request, since the holder of a leaked key can
/// make any request.
pub(super) async fn send_key(local: &NodeCredentials, member: &Addresses, key: &[u8]) -> Result<(), String> {
    if member.node_id == local.table.own().node_id {
        return local.follow(Some(key)).await.map(drop).map_err(|status| status.message().to_owned());
    }
    let request = wire::InstallCaKeyRequest { key: key.to_vec().into() };
    call_member(local, member, |mut client| async move { client.install_key(request).await }).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(node_id: u64, trusted: &[&'static str], keys: u32) -> wire::CaMember {
        let report = wire::CaReport { trusted: trusted.iter().map(|it| it.as_bytes().into()).collect(), keys };
        wire::CaMember { node_id, report: (keys > 0).then_some(report), ..Default::default() }
    }

    #[test]
    fn a_member_is_up_to_date_only_once_the_old_key_is_gone() {
        let after_retirement = |trusted, keys| member_progress(&member(1, trusted, keys), b"new", b"", b"");
        assert_eq!(after_retirement(&["old"], 2), Progress::Behind);
        assert_eq!(after_retirement(&["new", "old"], 2), Progress::Switched);
        assert_eq!(after_retirement(&["new"], 2), Progress::Switched);
        assert_eq!(after_retirement(&["new"], 1), Progress::UpToDate);
    }

    #[test]
    fn force_overrides_only_an_unreachable_minority() {
        let (ready, behind, down) = (member(1, &["new", "old"], 2), member(2, &["old"], 1), member(3, &[], 0));
        let check =
            |members: [&wire::CaMember; 3], force| check_ready_to_retire(&members.map(Clone::clone), b"new", force);
        assert_eq!(check([&ready, &ready, &ready], false), Ok(()));
        assert_eq!(check([&ready, &ready, &down], true), Ok(()));
        assert!(check([&ready, &ready, &down], false).unwrap_err().starts_with("n3 can't be reached"));
        assert!(check([&ready, &ready, &behind], true).unwrap_err().starts_with("n2 still uses"));
        assert!(check([&ready, &down, &down], true).unwrap_err().contains("no majority"));
    }
}
