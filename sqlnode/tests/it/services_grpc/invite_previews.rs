//! Tests of what an invite tells its holder before joining.

use bytes::Bytes;
use rockpool_metadata::database::uuid;
use rockpool_proto::meta::v1::{self as wire, invite_previews_client::InvitePreviewsClient};
use tonic::Code;

use super::support::{Cluster, Node};

async fn preview(node: &Node, invite: Bytes) -> Result<String, Code> {
    let reply = InvitePreviewsClient::new(node.channel.clone()).preview(wire::InvitePreviewRequest { invite }).await;
    reply.map(|reply| reply.into_inner().inviter_login_name).map_err(|status| status.code())
}

#[tokio::test(flavor = "multi_thread")]
async fn preview_needs_the_secret_and_a_pool_that_is_not_suspended() {
    let (_cluster, node) = Cluster::with_single_node().await;
    let ann = node.sign_up("ann").await;
    let pool = node.create_pool(&ann, &[]).await;
    let request = wire::InviteRequest { pool_id: pool.clone().into(), uses: 1, ttl_seconds: 600 };
    let invite = node.pools().invite(ann.authorized(request)).await.unwrap().into_inner().invite;
    assert_eq!(preview(&node, invite.clone()).await, Ok("ann".to_owned()));
    let guessed = [&invite[..16], &[0; 16][..]].concat();
    assert!(preview(&node, guessed.into()).await.is_err());
    assert_eq!(preview(&node, invite.slice(..16)).await, Err(Code::InvalidArgument));

    let suspend =
        "INSERT INTO meta.restrictions (kind, subject, deleted, reason, since) VALUES ('pool', $1, false, '', now())";
    let key = [uuid(&pool[..].try_into().unwrap())];
    node.database.transaction(|tx| tx.execute(suspend, &key)).await.unwrap();
    assert_eq!(preview(&node, invite).await, Err(Code::PermissionDenied));
}
