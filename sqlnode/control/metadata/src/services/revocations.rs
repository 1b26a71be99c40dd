//! The `Revocations` service: confirms a device's revocation, and stores the rotations of an account's secret.

use rockpool_proto::meta::v1::{self as wire, revocations_server::Revocations};
use tonic::{Request, Response, Status};

use super::Services;
use crate::meta::{accounts, convert, secret_generations};
use crate::rate_limits::CallKind;

#[tonic::async_trait]
impl Revocations for Services {
    async fn check(&self, request: Request<wire::DeviceClaim>) -> Result<Response<wire::RevocationStatus>, Status> {
        let claim = self.verify_device_claim(Some(request.into_inner()))?;
        let status = self.database().transaction(|tx| {
            let revoked = accounts::device(tx, claim.proof.id)?.and_then(|it| Some((it.account, it.revoked_at_us?)));
            Ok(match revoked {
                // Deleting an account revokes its devices too. They keep their keys, because a restore can undo that.
                Some((account, revoked_at_us)) if !accounts::is_closed(tx, account)? => {
                    wire::RevocationStatus { revoked_at_us, account_id: convert::id(&account.0) }
                }
                _ => wire::RevocationStatus::default(),
            })
        });
        Ok(Response::new(status.await?))
    }

    async fn sync_secrets(
        &self,
        request: Request<wire::SyncSecretsRequest>,
    ) -> Result<Response<wire::SyncSecretsReply>, Status> {
        let caller = self.authenticate_for(CallKind::Secrets, request.metadata()).await?;
        let request = request.into_inner();
        Ok(Response::new(self.database().transaction(|tx| secret_generations::sync(tx, &caller, &request)).await?))
    }
}
