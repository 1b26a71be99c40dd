//! The RPC that describes an invite before it is used.

use rockpool_proto::meta::v1::invite_previews_client::InvitePreviewsClient;
use rockpool_proto::meta::v1::{InvitePreviewReply, InvitePreviewRequest};
use tonic::Code;

use super::Cluster;
use crate::api::ApiError;

impl Cluster {
    /// Describes an invite by its ticket, without a login. Returns `None` from a node of an earlier release.
    pub(crate) async fn preview_invite(&self, ticket: &[u8]) -> Result<Option<InvitePreviewReply>, ApiError> {
        self.call_unauthenticated(true, |channel| async move {
            let message = InvitePreviewRequest { invite: ticket.to_vec().into() };
            match InvitePreviewsClient::new(channel).preview(message).await {
                Err(status) if status.code() == Code::Unimplemented => Ok(None),
                reply => reply.map(|reply| Some(reply.into_inner())),
            }
        })
        .await
    }
}
