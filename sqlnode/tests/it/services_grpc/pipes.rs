//! Tests of the relay's pipes.

use rockpool_proto::internal::meta::v1::relay_client::RelayClient;
use rockpool_proto::internal::meta::v1::{LogoutRequest, PipeMessage, PipeOpen};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Streaming};

use super::support::{Cluster, Login, Node};

struct End(mpsc::Sender<PipeMessage>, Streaming<PipeMessage>);

impl End {
    async fn open(node: &Node, login: &Login, pool: &[u8]) -> Result<End, Code> {
        let ((up, queued), open) =
            (mpsc::channel(1), PipeOpen { pool_id: pool.to_vec().into(), pipe_id: vec![7; 16].into() });
        up.send(PipeMessage { open: Some(open), ..Default::default() }).await.unwrap();
        let down = RelayClient::new(node.channel.clone()).pipe(login.authorized(ReceiverStream::new(queued))).await;
        down.map(|down| End(up, down.into_inner())).map_err(|status| status.code())
    }

    async fn send(&self, data: &'static str) {
        self.0.send(PipeMessage { open: None, data: data.into() }).await.unwrap();
    }

    async fn next(&mut self) -> Option<bytes::Bytes> {
        let message = tokio::time::timeout(std::time::Duration::from_secs(120), self.1.message()).await.unwrap();
        Some(message.ok()??.data)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pipe_joins_two_members_across_nodes_until_one_logs_out() {
    let mut cluster = Cluster::with_members(3).await;
    let without = cluster.start(3).await;
    cluster.relays = true;
    let (one, two) = (cluster.start(1).await, cluster.start(2).await);
    let (ann, bob, eve) = (one.sign_up("ann").await, one.sign_up("bob").await, one.sign_up("eve").await);
    let (pool, eves_pool) = (one.create_pool(&ann, &[&bob]).await, one.create_pool(&eve, &[]).await);
    let mut present = ann.open_stream(&one, &pool).await.unwrap();
    present.until_seated(&ann).await;
    assert_eq!(End::open(&without, &ann, &pool).await.err(), Some(Code::FailedPrecondition));

    let mut anns = End::open(&one, &ann, &pool).await.unwrap();
    assert!(End::open(&one, &eve, &pool).await.is_err(), "no member");
    let eves = End::open(&one, &eve, &eves_pool).await.unwrap();
    eves.send("the same id, in another pool").await;
    let mut bobs = End::open(&two, &bob, &pool).await.unwrap();
    anns.send("ebb").await;
    bobs.send("flood").await;
    assert_eq!(
        [anns.next().await, anns.next().await, bobs.next().await, bobs.next().await].map(Option::unwrap),
        ["", "flood", "", "ebb"]
    );

    one.auth().logout(bob.authorized(LogoutRequest {})).await.unwrap();
    assert_eq!((anns.next().await, bobs.next().await), (None, None));
}
