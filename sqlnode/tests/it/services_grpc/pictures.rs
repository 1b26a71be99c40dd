//! Tests of who may set and see pictures, and of their deletion.

use rockpool_proto::limits::PICTURE_BYTES_MAX;
use rockpool_proto::meta::v1::{self as wire, pictures_client::PicturesClient};
use tonic::Code;

use super::support::{Cluster, Login, Node, PASSWORD};

const JPEG: &[u8] = b"\xff\xd8\xff a picture";
const NONE: &[u8] = &[];

async fn set(node: &Node, by: &Login, pool: &[u8], jpeg: &[u8]) -> Result<(), Code> {
    let request = by.authorized(wire::SetPictureRequest { pool_id: pool.to_vec().into(), jpeg: jpeg.to_vec().into() });
    PicturesClient::new(node.channel.clone()).set(request).await.map(drop).map_err(|status| status.code())
}

async fn get(node: &Node, by: &Login, pool: &[u8], account: &[u8]) -> Result<Vec<u8>, Code> {
    let request = wire::GetPictureRequest { pool_id: pool.to_vec().into(), account_id: account.to_vec().into() };
    let reply = PicturesClient::new(node.channel.clone()).get(by.authorized(request)).await;
    reply.map(|reply| reply.into_inner().jpeg.to_vec()).map_err(|status| status.code())
}

async fn count_listed(node: &Node, by: &Login, pool: &[u8]) -> Result<usize, Code> {
    let request = by.authorized(wire::ListPicturesRequest { pool_id: pool.to_vec().into() });
    let reply = PicturesClient::new(node.channel.clone()).list(request).await;
    reply.map(|reply| reply.into_inner().pictures.len()).map_err(|status| status.code())
}

#[tokio::test(flavor = "multi_thread")]
async fn pictures_are_bounded_seen_only_by_members_and_deleted_with_their_subject() {
    let (_cluster, node) = Cluster::with_single_node().await;
    let (ann, bob, eve) = (node.sign_up("ann").await, node.sign_up("bob").await, node.sign_up("eve").await);
    let (pool, eves_pool) = (node.create_pool(&ann, &[&bob]).await, node.create_pool(&eve, &[]).await);
    let anns_id = &ann.account.account_id[..];

    let too_large = [JPEG, &vec![0; PICTURE_BYTES_MAX][..]].concat();
    assert_eq!(set(&node, &ann, NONE, &too_large).await, Err(Code::InvalidArgument));
    assert_eq!(set(&node, &ann, NONE, b"<svg/>").await, Err(Code::InvalidArgument));
    assert_eq!(set(&node, &bob, &pool, JPEG).await, Err(Code::PermissionDenied));
    for (by, of) in [(&ann, NONE), (&ann, &pool[..]), (&bob, NONE)] {
        set(&node, by, of, &too_large[..PICTURE_BYTES_MAX]).await.unwrap();
        set(&node, by, of, JPEG).await.unwrap();
    }

    assert_eq!(count_listed(&node, &bob, &pool).await, Ok(3));
    assert_eq!(get(&node, &bob, &pool, anns_id).await, Ok(JPEG.to_vec()));
    assert_eq!(get(&node, &bob, &pool, NONE).await, Ok(JPEG.to_vec()));
    assert_eq!(count_listed(&node, &eve, &pool).await, Err(Code::PermissionDenied));
    assert_eq!(get(&node, &eve, &pool, anns_id).await, Err(Code::PermissionDenied));
    assert_eq!(get(&node, &eve, &eves_pool, anns_id).await, Ok(Vec::new()));
    assert_eq!(get(&node, &eve, NONE, anns_id).await, Ok(Vec::new()));

    set(&node, &bob, NONE, NONE).await.unwrap();
    assert_eq!(count_listed(&node, &bob, &pool).await, Ok(2));
    for login in [&bob, &ann] {
        let delete = wire::DeleteAccountRequest { password: PASSWORD.into() };
        node.accounts().delete(login.authorized(delete)).await.unwrap();
    }
    for sql in ["SELECT count(*) FROM meta.pictures", "SELECT count(*) FROM meta.picture_hashes"] {
        assert_eq!(node.database.transaction(|tx| tx.query_one(sql, &[])?.int(0)).await.unwrap(), 0, "{sql}");
    }
}
