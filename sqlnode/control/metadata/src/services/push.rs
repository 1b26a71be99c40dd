//! The `Push` service, and the sending of pushes for the other services.

use std::sync::Arc;

use futures::StreamExt as _;
use rockpool_proto::meta::v1::{self as wire, push_server::Push};
use rockpool_proto::{AccountId, DeviceId, PoolId};
use rockpool_types::Value;
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status};

use super::Services;
use crate::database::{DbError, Refusal, RefusalKind, Tx, time};
use crate::log_targets;
use crate::meta::push_subscriptions::{self, Subscription};
use crate::rate_limits::CallKind;
use crate::web_push::{PushSettings, Pusher, VapidKey, allowed_origin};

/// The number of events for which a node sends pushes at once. Those of further events are dropped.
const EVENTS_IN_FLIGHT_MAX: usize = 256;
/// The number of concurrent requests for one event.
const REQUESTS_PER_EVENT_MAX: usize = 4;
/// How long a push service holds a push for a browser that is offline: a day.
const TTL_SECONDS: u32 = 24 * 60 * 60;

#[tonic::async_trait]
impl Push for Services {
    async fn key(&self, request: Request<wire::PushKeyRequest>) -> Result<Response<wire::PushKeyReply>, Status> {
        self.authenticate_for(CallKind::Push, request.metadata()).await?;
        self.pusher()?;
        let key = self.database().transaction(load_or_create_key).await?;
        Ok(Response::new(wire::PushKeyReply { public_key: key.public_key().to_vec().into() }))
    }

    async fn subscribe(&self, request: Request<wire::PushSubscription>) -> Result<Response<wire::PushDone>, Status> {
        let caller = self.authenticate_for(CallKind::Push, request.metadata()).await?;
        let endpoint = request.into_inner().endpoint;
        if allowed_origin(&endpoint, &self.pusher()?.settings.more_origins).is_none() {
            let text = "This browser's push service is not one that the cluster calls. Its operator can add it with \
                        --push-services.";
            return Err(DbError::from(Refusal::new(RefusalKind::Invalid, text)).into());
        }
        self.database().transaction(|tx| push_subscriptions::add(tx, caller.account, caller.device, &endpoint)).await?;
        Ok(Response::new(wire::PushDone {}))
    }

    async fn unsubscribe(&self, request: Request<wire::PushSubscription>) -> Result<Response<wire::PushDone>, Status> {
        let caller = self.authenticate_for(CallKind::Push, request.metadata()).await?;
        let endpoint = request.into_inner().endpoint;
        // A SQL text cannot hold NUL, and no stored endpoint does.
        if !endpoint.contains('\0') {
            self.database().transaction(|tx| push_subscriptions::delete(tx, caller.device, &endpoint)).await?;
        }
        Ok(Response::new(wire::PushDone {}))
    }
}

impl Services {
    /// Enables Web Push.
    pub fn with_push(self, settings: PushSettings) -> Self {
        let events = Arc::new(Semaphore::new(EVENTS_IN_FLIGHT_MAX));
        Self { pusher: Some(Arc::new(Pusher { settings, events })), ..self }
    }

    fn pusher(&self) -> Result<&Pusher, DbError> {
        let refusal = || Refusal::new(RefusalKind::FailedPrecondition, "This node sends no push notifications.").into();
        self.pusher.as_deref().ok_or_else(refusal)
    }

    /// Wakes the selected devices of a pool's members, in the background. It is best-effort: what waits for a device is
    /// stored either way.
    pub(super) fn push_to(&self, pool: PoolId, select: impl Fn(AccountId, DeviceId) -> bool + Send + Sync + 'static) {
        let Some(pusher) = self.pusher.clone() else { return };
        let Ok(permit) = Arc::clone(&pusher.events).try_acquire_owned() else {
            tracing::warn!(target: log_targets::PUSH, "too many pushes are in flight, so one is dropped");
            return;
        };
        let services = self.clone();
        tokio::spawn(async move {
            let due = services.database().transaction(|tx| {
                let due = push_subscriptions::take_due(tx, pool, &select)?;
                if due.is_empty() {
                    return Ok(None);
                }
                Ok(Some((due, load_or_create_key(tx)?, crate::meta::policy::PUSH_CONTACT.text(tx)?)))
            });
            match due.await {
                Ok(Some((due, key, contact))) => {
                    let contact = contact.as_deref().or(pusher.settings.contact.as_deref());
                    let send = |subscription| services.send_push(&pusher.settings, &key, contact, subscription);
                    futures::stream::iter(due).for_each_concurrent(REQUESTS_PER_EVENT_MAX, send).await;
                }
                Ok(None) => {}
                Err(error) => tracing::warn!(target: log_targets::PUSH, %error, "push subscriptions could not be read"),
            }
            drop(permit);
        });
    }

    async fn send_push(
        &self,
        settings: &PushSettings,
        key: &VapidKey,
        contact: Option<&str>,
        Subscription { device, endpoint }: Subscription,
    ) {
        // The list may have changed since the subscription, or be another node's.
        let Some(origin) = allowed_origin(&endpoint, &settings.more_origins) else { return };
        let now_us = self.database().environment().now_us();
        let Some(authorization) = key.authorization(origin, contact, now_us) else { return };
        // The topic makes the service replace a push that it has not delivered yet.
        let headers = [
            ("authorization", authorization),
            ("ttl", TTL_SECONDS.to_string()),
            ("urgency", "high".to_owned()),
            ("topic", "rockpool".to_owned()),
        ];
        let failure = match settings.transport.post(&endpoint, &headers).await {
            Ok(200..300) => return,
            Ok(404 | 410) => {
                let deleted = self.database().transaction(|tx| push_subscriptions::delete(tx, device, &endpoint));
                let Err(error) = deleted.await else { return };
                error.to_string()
            }
            Ok(status) => format!("status {status}"),
            Err(error) => error,
        };
        // The endpoint's path is a secret, so only its origin is logged.
        tracing::warn!(target: log_targets::PUSH, service = origin, %device, failure, "a push was not delivered");
    }
}

/// Returns the VAPID key that all nodes share, generating it on first use.
fn load_or_create_key(tx: &mut Tx<'_>) -> Result<VapidKey, DbError> {
    let name = Value::text("vapid");
    let pkcs8 = match tx.query_opt("SELECT value FROM system.settings WHERE name = $1", std::slice::from_ref(&name))? {
        Some(row) => row.bytes(0)?.to_vec(),
        None => {
            let fresh = VapidKey::generate().ok_or_else(|| DbError::Fatal("no VAPID key could be generated".into()))?;
            let sql = "INSERT INTO system.settings (name, value, changed_at) VALUES ($1, $2, $3)";
            tx.execute(sql, &[name, Value::bytes(&fresh[..]), time(tx.now_us())])?;
            fresh
        }
    };
    VapidKey::parse(&pkcs8).ok_or_else(|| DbError::Fatal("the VAPID key in system.settings is corrupt".into()))
}
