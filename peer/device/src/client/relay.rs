//! Pipes through the cluster's relay.

use rockpool_proto::internal::meta::v1::PipeMessage;
use tokio::sync::mpsc;
use tonic::{Code, Status};

use super::cluster::Authorized;
use super::errors::status_to_error;
use super::{Cluster, IncomingPipe};
use crate::api::{ApiError, ErrorCode};

impl Cluster {
    /// Returns whether the cluster carries links between devices that reach nothing else.
    #[doc(hidden)]
    pub async fn has_relay(&self) -> Result<bool, ApiError> {
        Ok(self.check_relay().await?.0)
    }

    /// Returns the same, and the node's words if an allowance is used up.
    #[doc(hidden)]
    pub async fn check_relay(&self) -> Result<(bool, Option<String>), ApiError> {
        self.call_idempotent(|channel, request| async move {
            let nothing = request.wrap_request(mpsc::channel(1).1);
            match self.transport_and_node().0.pipe(channel, nothing).await {
                Err(status) if status.code() == Code::OutOfRange => Ok((true, Some(status.message().to_owned()))),
                opened => Ok((unless_refused(opened)?.is_some(), None)),
            }
        })
        .await
    }

    /// Opens a pipe, whose first message must be queued. Returns `None` if the cluster or the pool relays nothing.
    pub(crate) async fn open_pipe(
        &self,
        outgoing: mpsc::Receiver<PipeMessage>,
    ) -> Result<Option<IncomingPipe>, ApiError> {
        let (token, (transport, node)) = (self.access_token(None).await?, self.transport_and_node());
        // A connection of its own, so that a transfer delays no message.
        let channel = transport.connect(&node).await.map_err(|why| ApiError::new(ErrorCode::Unavailable, why))?;
        let opened = transport.pipe(channel, Authorized::new(&token).wrap_request(outgoing)).await;
        if opened.as_ref().is_err_and(|status| status.code() == Code::Unauthenticated) {
            // For the next attempt.
            self.access_token(Some(&token)).await?;
        }
        unless_refused(opened).map_err(status_to_error)
    }
}

fn unless_refused(opened: Result<IncomingPipe, Status>) -> Result<Option<IncomingPipe>, Status> {
    match opened {
        Err(status) if matches!(status.code(), Code::FailedPrecondition | Code::Unimplemented) => Ok(None),
        opened => opened.map(Some),
    }
}
