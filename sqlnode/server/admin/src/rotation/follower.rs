//! Every node's part in a rotation: it follows the replicated state, hands keys to members that were away, and notices if
//! it was locked out itself.

use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use rockpool_cluster::cluster::{Addresses, MemberTable, describe_anonymously};
use rockpool_cluster::error::StartError;
use rockpool_cluster::identity::Fingerprint;
use rockpool_database::log_target;
use rockpool_metadata::coordinators::Nodes;
use rockpool_proto::meta::v1::DescribeReply;
use rockpool_runtime::Engine;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::Code;

use super::credentials::NodeCredentials;
use super::members::{fetch_report, send_key};

/// How often a node looks at its replica of the state.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How often a node checks the other members during a rotation.
const MEMBER_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// How often a node without a leader asks whether its CA was retired, and how long it waits for the answers.
const LOCKOUT_CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Follows the cluster's rotations until `stop`.
pub async fn follow_rotations(local: Arc<NodeCredentials>, stop: CancellationToken) {
    stop.run_until_cancelled(async { tokio::join!(follow_state(&local), distribute_keys(&local)) }).await;
}

async fn follow_state(local: &NodeCredentials) -> Infallible {
    let (database, mut followed, mut last_error) = (&local.database, None, None);
    loop {
        sleep(POLL_INTERVAL).await;
        // The replica only says when to look. After a restart it may be behind the keyring, so `follow` asks a majority.
        let seen = database.read_snapshot(|tx| local.read_state(tx)).await;
        if !seen.is_ok_and(|state| Some(&state) != followed.as_ref()) {
            continue;
        }
        match local.follow(None).await {
            Ok(state) => (followed, last_error) = (state, None),
            Err(status) if status.code() == Code::Internal && last_error.as_deref() != Some(status.message()) => {
                tracing::warn!(target: log_target!(), error = status.message(), "the cluster's CAs can't be updated here; it is tried again");
                last_error = Some(status.message().to_owned());
            }
            Err(status) => {
                tracing::debug!(target: log_target!(), %status, "the state of the cluster's CAs can't be followed now")
            }
        }
    }
}

async fn distribute_keys(local: &NodeCredentials) -> Infallible {
    loop {
        sleep(MEMBER_CHECK_INTERVAL).await;
        if local.keyring().trusted().count() > 1 {
            join_all(local.table.all().iter().map(|member| send_missing_keys(local, member))).await;
        }
    }
}

/// Offers a member the keys of the CAs that only this node trusts. The member refuses one that was retired meanwhile.
async fn send_missing_keys(local: &NodeCredentials, member: &Addresses) {
    let Some(report) = fetch_report(local, member).await.report else { return };
    let keyring = local.keyring();
    if report.trusted.first().is_some_and(|used| used[..] == keyring.current().fingerprint().0) && report.keys > 1 {
        return;
    }
    // A member without the old key has usually retired it, which this node must learn before it sends anything.
    if !matches!(local.follow(None).await, Ok(Some(state)) if state.previous.is_some()) {
        return;
    }
    for authority in local.keyring().trusted() {
        if let Err(error) = send_key(local, member, authority.key()).await {
            tracing::debug!(target: log_target!(), node = %member.node_id, error, "a member could not be given a CA's key");
        }
    }
}

/// Waits until the other members have retired the CA that this node uses. They refuse its certificate during the
/// handshake, which looks like a lost majority, so it asks them without one.
pub async fn wait_until_locked_out(table: &MemberTable, engine: &Engine, folder: &Path) -> StartError {
    loop {
        sleep(LOCKOUT_CHECK_INTERVAL).await;
        if engine.status().groups.iter().any(|group| group.leader.is_some()) {
            continue;
        }
        let (tls, members) = (table.tls(), table.all());
        let others = members.iter().filter(|member| member.node_id != table.me());
        let asked = others.map(|member| timeout(LOCKOUT_CHECK_INTERVAL, describe_anonymously(&member.grpc, &tls)));
        let mut replies = join_all(asked).await.into_iter().flatten().flatten();
        let own = Fingerprint::of(&table.tls().authority);
        if replies.any(|reply| reply.cluster_id[..] == table.cluster_id() && has_retired(&reply, own)) {
            return locked_out_error(folder);
        }
    }
}

pub fn locked_out_error(folder: &Path) -> StartError {
    StartError::Refused(format!(
        "it retired the CA while this node was away. Copy ca.crt and tls/ca.key from the folder of a running node into \
         the folder {}, and start this node again",
        folder.display()
    ))
}

fn has_retired(reply: &DescribeReply, authority: Fingerprint) -> bool {
    reply.earlier_fingerprints.iter().skip(usize::from(reply.rotating)).any(|earlier| earlier[..] == authority.0)
}
