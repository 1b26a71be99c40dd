//! The gRPC service behind `rockpool-node ca`. Each step is one commit, which every node then follows by itself.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::join_all;
use rockpool_backup::backup::request_full_backup;
use rockpool_cluster::cluster::{AuditedCall, LocalNode, Members, require_member, write_ca_state};
use rockpool_cluster::identity::{CaState, StepError, StoredCertificate, expiry_of};
use rockpool_database::audit::AuditLog;
use rockpool_database::database::{DbError, Refusal, RefusalKind, Tx, time};
use rockpool_metadata::meta::pinned_authorities;
use rockpool_proto::cluster::v1 as wire;
use rockpool_proto::cluster::v1::ca_rotation_server::{CaRotation, CaRotationServer};
use rockpool_proto::limits::CLIENT_RPC_BYTES_MAX;
use rockpool_runtime::VERSION_4;
use tonic::{Request, Response, Status};

use super::credentials::NodeCredentials;
use super::members::{check_ready_to_retire, fetch_reports, send_key};

/// Implements the gRPC service `rockpool.cluster.v1.CaRotation`.
pub struct RotationService {
    pub node: Arc<dyn LocalNode>,
    pub local: Arc<NodeCredentials>,
    pub members: Members,
    pub audit: AuditLog,
}

fn refusal(error: StepError) -> DbError {
    Refusal::new(RefusalKind::FailedPrecondition, error.to_string()).into()
}

fn fingerprint_bytes(certificate: Option<&StoredCertificate>) -> Bytes {
    certificate.map(|certificate| certificate.fingerprint().0.to_vec().into()).unwrap_or_default()
}

impl RotationService {
    pub fn server(self) -> CaRotationServer<Self> {
        CaRotationServer::new(self).max_decoding_message_size(CLIENT_RPC_BYTES_MAX)
    }

    fn begin_call<T>(&self, request: &Request<T>, action: &str, subject: &str) -> Result<AuditedCall, Status> {
        AuditedCall::begin(Some(&self.audit), require_member(&*self.node, request), request, action, subject)
    }

    fn apply_step(
        &self,
        tx: &mut Tx<'_>,
        step: impl FnOnce(CaState) -> Result<CaState, StepError>,
    ) -> Result<(), DbError> {
        let state = step(self.local.read_state(tx)?).map_err(refusal)?;
        write_ca_state(tx, Some(&state))
    }

    async fn rotate_authority(&self) -> Result<(), Status> {
        if self.node.cluster_version().is_none_or(|version| version < VERSION_4) {
            return Err(Status::failed_precondition(format!(
                "rotating the CA needs cluster version {VERSION_4}: upgrade every node, then run `rockpool-node upgrade`"
            )));
        }
        let (local, database) = (&self.local, &self.local.database);
        let missing = || Status::unavailable("this node does not have the current CA's key yet");
        let before = local.follow(None).await?.ok_or_else(missing)?;
        // The suffix tells the cluster's CAs apart by name, which is how clients look for an issuer.
        let suffix = hex::encode(database.environment().random::<4>());
        let generated =
            local.keyring().current().generate_successor(&format!("{} {suffix}", self.members.cluster_id()));
        let (authority, cross) = generated.map_err(|error| Status::internal(error.to_string()))?;
        let (next, cross) = (StoredCertificate(authority.certificate().clone()), StoredCertificate(cross));
        let prepare = |state: CaState| match state.current == before.current {
            true => state.prepare(next.clone()),
            false => Err(StepError::Superseded),
        };
        database.transaction(|tx| self.apply_step(tx, prepare)).await?;

        // Like a commit, the key must be on a majority's disks before anything depends on it.
        let members = self.members.list().await?.0.nodes;
        let sent = join_all(members.iter().map(|member| send_key(local, member, authority.key()))).await;
        let failed = members.iter().zip(sent).filter_map(|(to, sent)| Some(format!("{}: {}", to.node_id, sent.err()?)));
        let failed: Vec<String> = failed.collect();
        if failed.len() * 2 >= members.len() {
            return Err(Status::unavailable(format!(
                "too few members have stored the new key ({}). The CA is unchanged; try again",
                failed.join("; ")
            )));
        }
        let activate = |tx: &mut Tx<'_>| {
            let now_us = tx.now_us();
            self.apply_step(tx, |state| state.activate(next.clone(), cross.clone(), now_us))?;
            request_full_backup(tx)
        };
        Ok(database.transaction(activate).await?)
    }

    async fn retire_authority(&self, force: bool) -> Result<bool, Status> {
        let (local, database) = (&self.local, &self.local.database);
        let before = database.transaction(|tx| local.read_state(tx)).await?;
        if before.clone().retire().map_err(refusal)? == before {
            return Ok(false);
        }
        let members = fetch_reports(local, &self.members.list().await?.0.nodes).await;
        check_ready_to_retire(&members, &before.current.fingerprint().0, force).map_err(Status::failed_precondition)?;
        let retire = |tx: &mut Tx<'_>| {
            self.apply_step(tx, |state| match state.current == before.current {
                true => state.retire(),
                false => Err(StepError::Superseded),
            })?;
            // The holder of the old key could have created any of them.
            tx.execute("DELETE FROM system.join_tokens", &[])?;
            request_full_backup(tx)
        };
        database.transaction(retire).await?;
        Ok(true)
    }

    fn read_status(&self, tx: &mut Tx<'_>) -> Result<wire::CaStatusReply, DbError> {
        let state = self.local.read_state(tx)?;
        let open_tokens = "SELECT count(*) FROM system.join_tokens WHERE expires_at > $1";
        let mut status = wire::CaStatusReply {
            current: fingerprint_bytes(Some(&state.current)),
            previous: fingerprint_bytes(state.previous.as_ref()),
            next: fingerprint_bytes(state.next.as_ref()),
            expires_at_us: expiry_of(&state.current.0).saturating_mul(1_000_000),
            rotated_at_us: state.rotated_at_us,
            join_tokens: tx.query_one(open_tokens, &[time(tx.now_us())])?.count(0)?,
            ..Default::default()
        };
        if state.rotated_at_us > 0 {
            let joined = "SELECT node_id FROM system.nodes WHERE joined_at >= $1 ORDER BY node_id";
            let joined = tx.query(joined, &[time(state.rotated_at_us)])?;
            status.joined_since = joined.iter().map(|row| row.count(0)).collect::<Result<_, _>>()?;
        }
        if !state.chain.is_empty() {
            (status.unconfirmed_devices, status.devices) =
                pinned_authorities::unconfirmed(tx, state.current.fingerprint().0)?;
        }
        Ok(status)
    }
}

#[tonic::async_trait]
impl CaRotation for RotationService {
    async fn status(&self, request: Request<wire::CaStatusRequest>) -> Result<Response<wire::CaStatusReply>, Status> {
        require_member(&*self.node, &request)?;
        let status = self.local.database.transaction(|tx| self.read_status(tx)).await?;
        let members = fetch_reports(&self.local, &self.members.list().await?.0.nodes).await;
        Ok(Response::new(wire::CaStatusReply { members, ..status }))
    }

    async fn rotate(&self, request: Request<wire::RotateCaRequest>) -> Result<Response<wire::RotateCaReply>, Status> {
        let replaced = self.local.keyring().current().fingerprint();
        let call = self.begin_call(&request, "ca.rotate", &format!("the CA {replaced}"))?;
        call.finish(self.rotate_authority().await).await?;
        Ok(Response::new(wire::RotateCaReply {}))
    }

    async fn retire(&self, request: Request<wire::RetireCaRequest>) -> Result<Response<wire::RetireCaReply>, Status> {
        let force = request.get_ref().force;
        let previous = self.local.keyring().state().previous;
        let subject = previous.map_or("the old CA".to_owned(), |previous| format!("the CA {}", previous.fingerprint()));
        let call = self.begin_call(&request, "ca.retire", &if force { subject + ", forced" } else { subject })?;
        let retired = call.finish(self.retire_authority(force).await).await?;
        Ok(Response::new(wire::RetireCaReply { retired }))
    }

    async fn report(&self, request: Request<wire::CaReportRequest>) -> Result<Response<wire::CaReport>, Status> {
        require_member(&*self.node, &request)?;
        Ok(Response::new(self.local.report()))
    }

    async fn install_key(
        &self,
        request: Request<wire::InstallCaKeyRequest>,
    ) -> Result<Response<wire::InstallCaKeyReply>, Status> {
        require_member(&*self.node, &request)?;
        self.local.follow(Some(&request.get_ref().key)).await?;
        Ok(Response::new(wire::InstallCaKeyReply {}))
    }
}
