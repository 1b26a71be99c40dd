//! RPCs for pools' mailboxes, unread counts and Web Push. All are idempotent.

use bytes::Bytes;
use rockpool_peer_core::{ParcelCall, ParcelReply};
use rockpool_proto::internal::meta::v1::parcels_client::ParcelsClient;
use rockpool_proto::internal::meta::v1::{self as meta, mailbox_client::MailboxClient, push_client::PushClient};
use tonic::{Code, Response, Status};

use super::Cluster;
use super::transport::REPLY_BYTES_MAX;
use crate::api::ApiError;

impl Cluster {
    pub(crate) async fn exchange_mailbox(
        &self,
        message: &meta::MailboxRequest,
    ) -> Result<meta::MailboxReply, ApiError> {
        let reply = self.call_idempotent(|channel, request| async move {
            let mut client = MailboxClient::new(channel).max_decoding_message_size(REPLY_BYTES_MAX);
            client.exchange(request.wrap_request(message.clone())).await.map_err(explain_unimplemented("mailboxes"))
        });
        Ok(reply.await?.into_inner())
    }

    pub(crate) async fn call_parcels(&self, call: &ParcelCall) -> Result<ParcelReply, ApiError> {
        self.call_idempotent(|channel, request| async move {
            let mut client = ParcelsClient::new(channel);
            let part = |reply: Response<meta::ParcelPart>| ParcelReply::Part(reply.into_inner());
            let reply = match call.clone() {
                ParcelCall::Exchange(it) => {
                    client.exchange(request.wrap_request(*it)).await.map(|it| ParcelReply::Exchange(it.into_inner()))
                }
                ParcelCall::Put(it) => client.put(request.wrap_request(it)).await.map(part),
                ParcelCall::Get(it) => client.get(request.wrap_request(it)).await.map(part),
            };
            reply.map_err(explain_unimplemented("files in mailboxes"))
        })
        .await
    }

    /// Returns what waits for this device in each pool. A node of an earlier release counts nothing.
    pub(crate) async fn unread(&self) -> Result<Vec<meta::PoolUnread>, ApiError> {
        self.call_idempotent(|channel, request| async move {
            let mut client = MailboxClient::new(channel).max_decoding_message_size(REPLY_BYTES_MAX);
            match client.unread(request.wrap_request(meta::UnreadRequest {})).await {
                Err(status) if status.code() == Code::Unimplemented => Ok(Vec::new()),
                reply => Ok(reply?.into_inner().pools),
            }
        })
        .await
    }

    /// Returns the cluster's public VAPID key.
    pub(crate) async fn push_key(&self) -> Result<Bytes, ApiError> {
        let reply = self.call_idempotent(|channel, request| async move {
            let reply = PushClient::new(channel).key(request.wrap_request(meta::PushKeyRequest {})).await;
            reply.map_err(explain_unimplemented("push notifications"))
        });
        Ok(reply.await?.into_inner().public_key)
    }

    /// Adds a Web Push subscription of this device, or deletes it.
    pub(crate) async fn set_push_subscription(&self, endpoint: &str, is_wanted: bool) -> Result<(), ApiError> {
        self.call_idempotent(|channel, request| async move {
            let (mut client, endpoint) = (PushClient::new(channel), endpoint.to_owned());
            let message = request.wrap_request(meta::PushSubscription { endpoint });
            let reply = if is_wanted { client.subscribe(message).await } else { client.unsubscribe(message).await };
            reply.map(drop).map_err(explain_unimplemented("push notifications"))
        })
        .await
    }
}

fn explain_unimplemented(feature: &'static str) -> impl Fn(Status) -> Status {
    move |status| match status.code() {
        Code::Unimplemented => Status::failed_precondition(format!(
            "This node does not support {feature} yet. Ask its operator to upgrade it."
        )),
        _ => status,
    }
}
