//! The `Parcels` service: files and history for absent devices, whose parts are in a [`PartStore`].

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use rockpool_proto::internal::meta::v1::parcels_server::Parcels;
use rockpool_proto::internal::meta::v1::{Parcel, ParcelPart, ParcelStatus, ParcelsReply, ParcelsRequest};
use rockpool_proto::limits::PARCEL_BYTES_PER_ACCOUNT_MAX;
use rockpool_proto::{DeviceId, PoolId};
use rockpool_trust::mailbox::parcels::{ID_BYTES, is_open_to, may_get, may_put};
use tonic::{Request, Response, Status};

use super::Services;
use crate::database::{Backend, DbError};
use crate::meta::mailbox_usage::ClusterQuota;
use crate::meta::restrictions::{self, Subject};
use crate::meta::{mailbox, parcels, pools, validate};
use crate::rate_limits::CallKind;

/// An account may use the operator's limit divided by this.
const ACCOUNT_SHARE_DIVISOR: u64 = 4;

/// The numbered parts of named uploads. Errors are texts for the operator.
#[tonic::async_trait]
pub trait PartStore: Send + Sync + 'static {
    /// Returns whether every node of the cluster is meant to see this store.
    fn is_shared(&self) -> bool;
    /// Returns the bytes that the medium can still take.
    fn room(&self) -> u64;
    async fn put(&self, upload: &str, index: u32, data: Bytes) -> Result<(), String>;
    async fn get(&self, upload: &str, index: u32) -> Result<Option<Bytes>, String>;
    async fn delete(&self, upload: &str) -> Result<(), String>;
    async fn uploads(&self) -> Result<Vec<String>, String>;
}

pub(super) struct ParcelStorage {
    store: Arc<dyn PartStore>,
    quota: ClusterQuota,
}

fn parse_upload_name(name: &str) -> Option<[[u8; ID_BYTES]; 3]> {
    let ids: Option<Vec<[u8; ID_BYTES]>> =
        name.rsplit_once('-')?.0.split('-').map(|id| hex::decode(id).ok()?.try_into().ok()).collect();
    ids?.try_into().ok()
}

/// Compares the store with the records, and removes from each what the other lacks.
pub async fn reconcile_parts(database: &dyn Backend, store: &dyn PartStore) -> Result<(), String> {
    let (mut unclaimed, mut after, mut outcome) =
        (BTreeSet::from_iter(store.uploads().await?), PoolId([0; 16]), Ok(()));
    while let Some((pool, names)) =
        database.transaction(|tx| parcels::uploads_after(tx, after)).await.map_err(|it| it.to_string())?
    {
        if !store.is_shared() && !names.is_empty() {
            outcome =
                Err("files wait in mailboxes, but no device gets them until all nodes have one --mailbox-files-store"
                    .into());
        }
        let mut lost = BTreeSet::new();
        for name in names {
            // An upload may be newer than the listing.
            if !unclaimed.remove(&name) && store.is_shared() && store.get(&name, 0).await?.is_none() {
                lost.insert(name);
            }
        }
        if !lost.is_empty() {
            database.transaction(|tx| parcels::discard(tx, pool, &lost)).await.map_err(|it| it.to_string())?;
            outcome =
                Err("it lacks uploads, which devices send again. Do all nodes have the same --mailbox-files-store?"
                    .into());
        }
        after = pool;
    }
    // A record precedes its parts, so no upload that is under way is hit.
    for name in unclaimed {
        let Some([pool, id, _]) = parse_upload_name(&name) else { continue };
        let parcel =
            database.transaction(|tx| parcels::find(tx, PoolId(pool), &id)).await.map_err(|it| it.to_string())?;
        if parcel.and_then(|it| parcels::upload_name(PoolId(pool), &it)).as_ref() != Some(&name) {
            outcome = outcome.and(store.delete(&name).await);
        }
    }
    outcome
}

fn store_failure(error: &str) -> Status {
    tracing::warn!(target: crate::log_targets::PARCELS, error, "the store for the mailboxes' files has failed");
    // With `unavailable`, the device would take the whole node for lost.
    Status::resource_exhausted("The cluster's store for files has failed. Tell its operator.")
}

#[tonic::async_trait]
impl Parcels for Services {
    async fn exchange(&self, request: Request<ParcelsRequest>) -> Result<Response<ParcelsReply>, Status> {
        let caller = self.authenticate_for(CallKind::Parcels, request.metadata()).await?;
        let request = request.into_inner();
        let pool = PoolId(validate::bytes("pool's id", &request.pool_id).map_err(DbError::from)?);
        let refusal = |status: ParcelStatus| ParcelsReply { status: status.into(), ..Default::default() };
        let Some(ParcelStorage { store, quota }) = self.parcel_storage() else {
            return Ok(Response::new(refusal(ParcelStatus::NoStore)));
        };
        let begins = request.upload.as_ref().and_then(|it| it.content.as_ref()).is_some_and(|it| it.stored_parts == 0);
        let cluster_room = if begins { quota.room(self.database()).await?.min(store.room()) } else { 0 };
        let exchanged = self.database().transaction(|tx| {
            pools::must_belong(tx, pool, caller.account)?;
            restrictions::must_be_unrestricted(tx, Subject::Pool(pool))?;
            let ledger = self.load_ledger(tx, pool)?;
            if !is_open_to(&ledger, caller.device) {
                return Ok((refusal(ParcelStatus::Off), Default::default()));
            }
            let mut rules = parcels::rules(tx, pool, &ledger)?;
            if begins {
                mailbox::must_be_able_to_date(tx)?;
                let share = PARCEL_BYTES_PER_ACCOUNT_MAX.min(quota.limit_bytes / ACCOUNT_SHARE_DIVISOR);
                rules.account_room = share.saturating_sub(parcels::bytes_of(tx, caller.account)?);
                rules.cluster_room = cluster_room;
            }
            parcels::exchange(tx, pool, &rules, caller.device, &request)
        });
        let (reply, change) = exchanged.await?;
        quota.add(change.added_bytes);
        let store = Arc::clone(store);
        tokio::spawn(async move {
            for name in change.dropped {
                // `reconcile_parts` tries again, and reports a failure.
                let _ = store.delete(&name).await;
            }
        });
        Ok(Response::new(reply))
    }

    async fn put(&self, request: Request<ParcelPart>) -> Result<Response<ParcelPart>, Status> {
        let (store, name) = self.admit_part(&request, may_put).await?;
        let mut part = request.into_inner();
        store.put(&name, part.index, std::mem::take(&mut part.data)).await.map_err(|it| store_failure(&it))?;
        Ok(Response::new(part))
    }

    async fn get(&self, request: Request<ParcelPart>) -> Result<Response<ParcelPart>, Status> {
        let (store, name) = self.admit_part(&request, may_get).await?;
        let data = store.get(&name, request.get_ref().index).await.map_err(|it| store_failure(&it))?;
        Ok(Response::new(ParcelPart { data: data.unwrap_or_default(), ..request.into_inner() }))
    }
}

impl Services {
    /// Lets mailboxes hold parcels, up to `limit_bytes` in the whole cluster.
    #[doc(hidden)]
    pub fn with_part_store(self, store: Arc<dyn PartStore>, limit_bytes: u64) -> Self {
        let quota = ClusterQuota::new(limit_bytes, parcels::SUM_QUERIES);
        Self { parcels: Some(Arc::new(ParcelStorage { store, quota })), ..self }
    }

    fn parcel_storage(&self) -> Option<&ParcelStorage> {
        self.parcels.as_deref().filter(|it| it.quota.limit_bytes > 0 && it.store.is_shared())
    }

    /// Checks a call for a part, and returns where its upload is stored.
    async fn admit_part(
        &self,
        request: &Request<ParcelPart>,
        is_allowed: fn(&Parcel, DeviceId, &ParcelPart) -> bool,
    ) -> Result<(&dyn PartStore, String), Status> {
        let (caller, part) =
            (self.authenticate_for(CallKind::ParcelPart, request.metadata()).await?, request.get_ref());
        let pool = PoolId(validate::bytes("pool's id", &part.pool_id).map_err(DbError::from)?);
        let id: [u8; ID_BYTES] = validate::bytes("parcel's id", &part.id).map_err(DbError::from)?;
        let checked = self.database().transaction(|tx| {
            pools::must_belong(tx, pool, caller.account)?;
            restrictions::must_be_unrestricted(tx, Subject::Pool(pool))?;
            let is_admitted = self.load_ledger(tx, pool)?.admits(caller.device);
            let parcel = parcels::find(tx, pool, &id)?.filter(|it| is_admitted && is_allowed(it, caller.device, part));
            Ok(parcel.and_then(|it| parcels::upload_name(pool, &it)))
        });
        match (checked.await?, self.parcel_storage()) {
            (Some(name), Some(storage)) => Ok((&*storage.store, name)),
            _ => Err(Status::not_found("The mailbox has no such part for this device.")),
        }
    }
}
