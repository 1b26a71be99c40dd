//! RPCs for the pictures of accounts and pools. A node of an earlier release has no pictures.

use bytes::Bytes;
use rockpool_proto::meta::v1::pictures_client::PicturesClient;
use rockpool_proto::meta::v1::{GetPictureRequest, ListPicturesRequest, ListedPicture, SetPictureRequest};
use rockpool_proto::{AccountId, PoolId};
use tonic::{Code, Response, Status};

use super::Cluster;
use crate::api::ApiError;

impl Cluster {
    /// Sets a pool's picture, or without `pool` the account's. An empty one removes it.
    pub(crate) async fn set_picture(&self, pool: Option<PoolId>, jpeg: &[u8]) -> Result<(), ApiError> {
        self.call_idempotent(|channel, request| async move {
            let message = SetPictureRequest { pool_id: id_or_empty(pool.map(|it| it.0)), jpeg: jpeg.to_vec().into() };
            match PicturesClient::new(channel).set(request.wrap_request(message)).await {
                Err(status) if status.code() == Code::Unimplemented => {
                    Err(Status::failed_precondition("this cluster stores no pictures. Ask its operator to upgrade it"))
                }
                reply => reply.map(drop),
            }
        })
        .await
    }

    pub(crate) async fn pictures(&self, pool: Option<PoolId>) -> Result<Vec<ListedPicture>, ApiError> {
        let reply = self.call_idempotent(|channel, request| async move {
            let message = ListPicturesRequest { pool_id: id_or_empty(pool.map(|it| it.0)) };
            default_if_unimplemented(PicturesClient::new(channel).list(request.wrap_request(message)).await)
        });
        Ok(reply.await?.pictures)
    }

    /// Returns unchecked bytes, which are empty if there is no picture.
    pub(crate) async fn picture(&self, pool: Option<PoolId>, member: Option<AccountId>) -> Result<Bytes, ApiError> {
        let reply = self.call_idempotent(|channel, request| async move {
            let (pool_id, account_id) = (id_or_empty(pool.map(|it| it.0)), id_or_empty(member.map(|it| it.0)));
            let message = GetPictureRequest { pool_id, account_id };
            default_if_unimplemented(PicturesClient::new(channel).get(request.wrap_request(message)).await)
        });
        Ok(reply.await?.jpeg)
    }
}

fn id_or_empty(id: Option<[u8; 16]>) -> Bytes {
    id.map(|id| Bytes::copy_from_slice(&id)).unwrap_or_default()
}

fn default_if_unimplemented<T: Default>(reply: Result<Response<T>, Status>) -> Result<T, Status> {
    match reply {
        Err(status) if status.code() == Code::Unimplemented => Ok(T::default()),
        reply => reply.map(Response::into_inner),
    }
}
