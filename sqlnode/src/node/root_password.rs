//! Keeps this node's `pgpass` in sync with root's actual password. After `ALTER ROLE root PASSWORD`, only the node that
//! ran it knows the new password, and the others fetch it from their peers. The database stores only a verifier,
//! against which each node checks what it receives.

use rockpool_cluster::cluster::Addresses;
use rockpool_cluster::error::StartError;
use rockpool_database::roles::{self, Verifier};
use rockpool_runtime::NodeId;
use zeroize::Zeroizing;

use super::NodeContext;

/// The number of consecutive password checks that query the other nodes after a mismatch. There are several, since the
/// node with the new password may be slow to answer.
const INITIAL_PEER_QUERY_CHECKS: u32 = 3;
/// After the initial queries for root's new password, the other nodes are queried only once in this many password
/// checks.
const CHECKS_PER_PEER_QUERY: u32 = 60;

/// Tracks whether this node's copy of root's password matches the stored verifier.
#[derive(Default)]
pub(super) struct RootPasswordSync {
    /// The verifier that the local password is known to match.
    matching: Option<String>,
    /// A verifier that the local password does not match, and the number of checks that found no matching password.
    mismatch: Option<(String, u32)>,
}

impl RootPasswordSync {
    /// Compares the local password with the stored verifier, and queries the other nodes on a mismatch.
    pub(super) async fn sync(&mut self, context: &NodeContext, members: &[Addresses]) -> Result<(), StartError> {
        let Some(stored) = roles::root_verifier(&context.database).await? else { return Ok(()) };
        if self.matching.as_ref() == Some(&stored) {
            return Ok(());
        }
        let checks = self.mismatch.take().filter(|(known, _)| *known == stored).map_or(0, |(_, checks)| checks);
        if checks < INITIAL_PEER_QUERY_CHECKS || checks.is_multiple_of(CHECKS_PER_PEER_QUERY) {
            let Some(verifier) = Verifier::parse(&stored) else {
                tracing::error!("root's stored verifier can't be read; run `rockpool-node recover-root`");
                self.mismatch = Some((stored, checks + 1));
                return Ok(());
            };
            if verify_password(&verifier, context.root_password.current()).await
                || fetch_from_peers(context, members, &verifier).await
            {
                self.matching = Some(stored);
                return Ok(());
            }
            if checks + 1 == INITIAL_PEER_QUERY_CHECKS {
                tracing::warn!("root's password was changed, and no member knows the new one; write it into pgpass");
            }
        }
        self.mismatch = Some((stored, checks + 1));
        Ok(())
    }
}

/// Asks the other nodes for a password that matches the verifier, and adopts it.
async fn fetch_from_peers(context: &NodeContext, members: &[Addresses], verifier: &Verifier) -> bool {
    let others = members.iter().map(|member| member.node_id).filter(|node| *node != context.identity.node_id);
    for node in others {
        if let Some(password) = fetch_password(context, node).await
            && verify_password(verifier, password.clone()).await
        {
            match context.root_password.replace(&password) {
                Ok(()) => tracing::info!(from = %node, "root's password was changed; pgpass was updated"),
                Err(error) => tracing::warn!(%error, "root's password was changed and can't be written into pgpass"),
            }
            return true;
        }
    }
    false
}

async fn fetch_password(context: &NodeContext, node: NodeId) -> Option<Zeroizing<String>> {
    context.table.client(node)?.root_password().await.ok()
}

/// Verifies a password on a blocking thread, since the verifier may demand many iterations.
async fn verify_password(verifier: &Verifier, password: Zeroizing<String>) -> bool {
    let verifier = verifier.clone();
    tokio::task::spawn_blocking(move || verifier.accepts(&password)).await.unwrap_or(false)
}
