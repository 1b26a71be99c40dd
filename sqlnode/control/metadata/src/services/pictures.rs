//! The `Pictures` service. A picture is visible to those who see its subject's name.

use bytes::Bytes;
use rockpool_proto::limits::PICTURE_BYTES_MAX;
use rockpool_proto::meta::v1::{self as wire, pictures_server::Pictures};
use rockpool_proto::{AccountId, PoolId};
use tonic::{Request, Response, Status};

use super::Services;
use crate::database::{DbError, Refusal, RefusalKind};
use crate::meta::pictures::{self, PictureOf};
use crate::meta::pools::{must_belong, role_of};
use crate::meta::restrictions::{self, Subject};
use crate::meta::{accounts, guests, membership, rights, validate};
use crate::rate_limits::CallKind;

const JPEG_START: &[u8] = b"\xff\xd8\xff";

#[tonic::async_trait]
impl Pictures for Services {
    async fn set(&self, request: Request<wire::SetPictureRequest>) -> Result<Response<wire::SetPictureReply>, Status> {
        let caller = self.authenticate_for(CallKind::Rename, request.metadata()).await?;
        let request = request.into_inner();
        let (pool, jpeg) = (optional_id("pool's id", &request.pool_id)?.map(PoolId), &request.jpeg[..]);
        if jpeg.len() > PICTURE_BYTES_MAX || !(jpeg.is_empty() || jpeg.starts_with(JPEG_START)) {
            let text = format!("A picture is a JPEG of at most {} KiB. Make it smaller.", PICTURE_BYTES_MAX / 1024);
            return Err(DbError::from(Refusal::new(RefusalKind::Invalid, text)).into());
        }
        let stored = self.database().transaction(|tx| {
            guests::must_not_be_guest(tx, caller.account)?;
            if let Some(pool) = pool {
                rights::change_settings(must_belong(tx, pool, caller.account)?)?;
                restrictions::must_be_unrestricted(tx, Subject::Pool(pool))?;
            }
            let of = pool.map_or(PictureOf::Account(caller.account), PictureOf::Pool);
            if jpeg.is_empty() { pictures::delete(tx, of) } else { pictures::set(tx, of, jpeg) }
        });
        stored.await?;
        Ok(Response::new(wire::SetPictureReply {}))
    }

    async fn list(
        &self,
        request: Request<wire::ListPicturesRequest>,
    ) -> Result<Response<wire::ListPicturesReply>, Status> {
        let caller = self.authenticate(request.metadata()).await?;
        let pool = optional_id("pool's id", &request.get_ref().pool_id)?.map(PoolId);
        let listed = self.database().transaction(|tx| {
            let mut subjects = vec![PictureOf::Account(caller.account)];
            subjects.extend(accounts::list_account_pools(tx, caller.account)?.into_iter().map(PictureOf::Pool));
            if let Some(pool) = pool {
                must_belong(tx, pool, caller.account)?;
                let members = membership::roles(tx, pool)?.into_iter().map(|(account, _)| account);
                subjects.extend(members.filter(|account| *account != caller.account).map(PictureOf::Account));
            }
            let mut listed = Vec::new();
            for of in subjects {
                listed.extend(pictures::hash(tx, of)?.map(|hash| listed_picture(of, hash)));
            }
            Ok(listed)
        });
        Ok(Response::new(wire::ListPicturesReply { pictures: listed.await? }))
    }

    async fn get(&self, request: Request<wire::GetPictureRequest>) -> Result<Response<wire::GetPictureReply>, Status> {
        let caller = self.authenticate(request.metadata()).await?;
        let pool = optional_id("pool's id", &request.get_ref().pool_id)?.map(PoolId);
        let account = optional_id("account's id", &request.get_ref().account_id)?.map(AccountId);
        let read = self.database().transaction(|tx| {
            let Some(pool) = pool else { return pictures::jpeg(tx, PictureOf::Account(caller.account)) };
            must_belong(tx, pool, caller.account)?;
            let Some(account) = account else { return pictures::jpeg(tx, PictureOf::Pool(pool)) };
            match role_of(tx, pool, account)? {
                Some(_) => pictures::jpeg(tx, PictureOf::Account(account)),
                None => Ok(None),
            }
        });
        Ok(Response::new(wire::GetPictureReply { jpeg: read.await?.unwrap_or_default().into() }))
    }
}

fn optional_id(what: &str, bytes: &[u8]) -> Result<Option<[u8; 16]>, DbError> {
    if bytes.is_empty() { Ok(None) } else { Ok(Some(validate::bytes(what, bytes)?)) }
}

fn listed_picture(of: PictureOf, hash: Vec<u8>) -> wire::ListedPicture {
    let (id, is_pool) = match of {
        PictureOf::Account(account) => (account.0, false),
        PictureOf::Pool(pool) => (pool.0, true),
    };
    wire::ListedPicture { subject_id: Bytes::copy_from_slice(&id), is_pool, hash: hash.into() }
}
