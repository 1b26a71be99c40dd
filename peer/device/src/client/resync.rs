//! Returns to a restored cluster what it has lost. See `docs/decisions/0034-after-restore.md`.
//!
//! ```text
//!   access token refused -> Refresh -> token unknown -> ResumeSession -> Refresh
//!   login -> ResumeSession without a token -> the login
//!   new access token -> RenewTicket -> a new restore id -> ReturnCommits for each pool -> the original call
//! ```
//!
//! All of it precedes the device's first other call, so the device never sees its pools as the backup had them.

use rockpool_peer_core::names::sanitize_for_display;
use rockpool_proto::meta::v1::resume_session_reply::Outcome as ResumeOutcome;
use rockpool_proto::meta::v1::return_commits_reply::Outcome;
use rockpool_proto::meta::v1::{self as meta, DeviceType, resync_client::ResyncClient};
use rockpool_proto::{Epoch, PoolId};
use rockpool_trust::{Action, Commit, Head, handback_page};
use tonic::{Code, Status};

use super::cluster::{Authorized, Cluster, status_to_error};
use super::identity::DeviceIdentity;
use super::ledgers::untrusted_reply_error;
use crate::api::{ApiError, ErrorCode, Remedy};
use crate::home::LoginSession;
use crate::home::resync::{PoolFork, token_fingerprint};

/// The cause of the error for a device that the restored cluster does not know.
pub(crate) const UNKNOWN_DEVICE_CAUSE: &str = "the cluster was restored from a backup that does not have this device, \
    which has no proof of its login. It is let in once a member who has seen it in a pool connects";

/// Where a pool stands after this device has returned its commits.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum PoolResync {
    /// The pool accepts new commits, or there is nothing to return.
    Ready,
    Waiting(meta::RecoveryWait),
    /// The cluster has ordered another commit in place of one of ours.
    Forked,
}

impl Cluster {
    /// Renews the session ticket once for each access token. If the cluster was restored since the last renewal,
    /// returns the commits of all pools.
    pub(super) async fn resync_once(&self, token: &str) -> Result<(), Status> {
        match self.home().resync_state().renewed_with == token_fingerprint(token) {
            true => Ok(()),
            false => Box::pin(self.resync(token)).await,
        }
    }

    /// Renews the session ticket after a change to the account. If that fails, the next call to the cluster does it.
    pub(super) async fn renew_ticket(&self) {
        self.home().update_resync_state(|state| state.renewed_with.clear());
        if let Ok(Some(session)) = self.home().session()
            && let Err(status) = self.resync_once(&session.access_token).await
        {
            tracing::debug!(%status, "could not renew the session ticket");
        }
    }

    /// Makes a call that changes the account, and then renews the ticket.
    pub(super) async fn then_renew_ticket<T>(
        &self,
        call: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        let result = call.await?;
        self.home().try_update_resync_state(|_| {}).unwrap_or_else(warn_of_unstored_change);
        self.renew_ticket().await;
        Ok(result)
    }

    /// Returns the access token for a pool's signalling stream, once the cluster has the pool's commits. A device whose
    /// commits conflict with the cluster's stays away, since its proof of the fork would stop all others.
    pub(super) async fn token_for_stream(&self, pool: PoolId) -> Result<String, ApiError> {
        let token = self.access_token(None).await.map_err(retry_if_device_is_unknown)?;
        match self.resync_once(&token).await {
            Err(status) if status.code() == Code::Unauthenticated => Err(self.renew_token_for_stream(&token).await),
            Err(status) => Err(status_to_error(status)),
            Ok(()) => self.must_not_have_diverged(pool).map(|()| token),
        }
    }

    /// Replaces an access token that a node has refused. Returns the error for the failed attempt to open a stream.
    pub(super) async fn renew_token_for_stream(&self, refused: &str) -> ApiError {
        let renewed = ApiError::new(ErrorCode::Unavailable, "the login session was renewed");
        self.access_token(Some(refused)).await.err().map_or(renewed, retry_if_device_is_unknown)
    }

    async fn resync(&self, token: &str) -> Result<(), Status> {
        let (home, before) = (self.home(), self.home().resync_state());
        let request = &meta::RenewTicketRequest { ticket: hex::decode(&before.ticket).unwrap_or_default().into() };
        let renewed = self.call_with_failover(true, |channel| async move {
            ResyncClient::new(channel).renew_ticket(Authorized::new(token).wrap_request(request.clone())).await
        });
        let reply = match renewed.await {
            Ok(reply) => reply.into_inner(),
            // A node of an earlier release issues no tickets.
            Err(status) if status.code() == Code::Unimplemented => {
                home.update_resync_state(|state| state.renewed_with = token_fingerprint(token));
                return Ok(());
            }
            Err(status) => return Err(status),
        };
        let restore_id = hex::encode(&reply.restore_id);
        if !restore_id.is_empty() && restore_id != before.restore_id {
            for pool in home.pools_with_commits().map_err(|error| Status::unavailable(error.message))? {
                let Err(error) = self.return_commits(pool, Some(token)).await else { continue };
                // One pool's damaged copy must not keep the device out of the others.
                if !matches!(error.code, ErrorCode::Invalid | ErrorCode::Damaged | ErrorCode::Disk) {
                    return Err(Status::unavailable(error.message));
                }
                tracing::warn!(%pool, %error, "could not return this pool's commits to the restored cluster");
            }
        }
        home.update_resync_state(|state| {
            (state.ticket, state.restore_id) = (hex::encode(&reply.ticket), restore_id);
            state.renewed_with = token_fingerprint(token);
        });
        Ok(())
    }

    /// Returns a pool's stored commits, if the cluster was ever restored.
    pub(crate) async fn resync_pool(&self, pool: PoolId) -> Result<PoolResync, ApiError> {
        match self.home().has_seen_restore() {
            true => Box::pin(self.return_commits(pool, None)).await,
            false => Ok(PoolResync::Ready),
        }
    }

    /// Sends the commits that the cluster asks for, until it has all or has found a fork. `token` is set during
    /// [`Cluster::resync_once`], which calls must not reenter.
    async fn return_commits(&self, pool: PoolId, token: Option<&str>) -> Result<PoolResync, ApiError> {
        let (ledger, commits) = self.stored_ledger_and_commits(pool)?;
        let Some(head) = ledger.head(ledger.epoch()) else { return Ok(PoolResync::Ready) };
        // A former member's copy may be of a pool that was deleted before the cluster kept tombstones.
        let may_create = self.home().known_pools().unwrap_or_default().iter().any(|it| it.pool_id == pool.to_string());
        let mut page: &[Commit] = &[];
        // An honest cluster asks for each commit at most twice.
        for _ in 0..2 * commits.len() + 2 {
            let request = meta::ReturnCommitsRequest {
                pool_id: pool.0.to_vec().into(),
                head: Some(head.to_wire()),
                commits: page.iter().map(Commit::to_wire).collect(),
                may_create,
            };
            let reply = self.send_commits(&request, token).await?;
            match reply.outcome() {
                Outcome::NeedsCommits => page = handback_page(&commits, Epoch(reply.after_epoch)),
                Outcome::Level => {
                    // A second restore can end a divergence. The pool's store may still have the proof.
                    if matches!(self.home().fork(pool), Some(PoolFork::Diverged { .. })) {
                        self.home().save_fork(pool, Some(PoolFork::Proved))?;
                    }
                    return Ok(reply.wait.map_or(PoolResync::Ready, PoolResync::Waiting));
                }
                Outcome::NoPool => return Ok(PoolResync::Ready),
                Outcome::Forked => {
                    let theirs = Head::from_wire(&reply.conflict.unwrap_or_default()).map_err(untrusted_reply_error)?;
                    let differs = ledger.head(theirs.epoch).is_some_and(|ours| ours.hash != theirs.hash);
                    if !differs || !ledger.is_genuine(&theirs) {
                        break;
                    }
                    return self
                        .home()
                        .save_fork(pool, Some(PoolFork::diverged_at(&theirs)))
                        .map(|()| PoolResync::Forked);
                }
                Outcome::Unspecified => break,
            }
        }
        Err(untrusted_reply_error("it does not take back changes that it has signed itself"))
    }

    async fn send_commits(
        &self,
        request: &meta::ReturnCommitsRequest,
        token: Option<&str>,
    ) -> Result<meta::ReturnCommitsReply, ApiError> {
        let send = |channel, authorized: Authorized| async move {
            ResyncClient::new(channel).return_commits(authorized.wrap_request(request.clone())).await
        };
        let token = match token {
            Some(token) => token.to_owned(),
            None => self.access_token(None).await?,
        };
        let reply = self.call_with_failover(true, |channel| send(channel, Authorized::new(&token))).await;
        Ok(reply.map_err(status_to_error)?.into_inner())
    }

    /// Refuses to use a pool whose stored commits conflict with the restored cluster's.
    pub(super) fn must_not_have_diverged(&self, pool: PoolId) -> Result<(), ApiError> {
        if !matches!(self.home().fork(pool), Some(PoolFork::Diverged { .. })) {
            return Ok(());
        }
        let cause =
            "the cluster was restored from a backup, and this pool went on without changes that this device has";
        let advice =
            format!(". See what that undoes, and continue, with: rockpool pool resume {:.12}", pool.to_string());
        Err(ApiError::new(ErrorCode::Damaged, cause).with_remedy(Remedy::ResumePool, &advice))
    }

    /// Lets a pool accept new commits without waiting for more devices. For owners only.
    pub(crate) async fn end_recovery_wait(&self, pool: PoolId) -> Result<(), ApiError> {
        let ended = self.call_idempotent(|channel, authorized| async move {
            let request = authorized.wrap_request(meta::EndWaitRequest { pool_id: pool.0.to_vec().into() });
            ResyncClient::new(channel).end_wait(request).await
        });
        ended.await.map(drop)
    }

    /// Proves this device's key to a cluster that has refused its refresh token, in case a restore has lost that token.
    /// Returns the session if the token is valid again. The caller holds the session lock.
    pub(super) async fn resume_session(&self, session: &LoginSession) -> Result<Option<LoginSession>, ApiError> {
        let (home, state, token) = (self.home(), self.home().resync_state(), token_fingerprint(&session.refresh_token));
        if state.ended_token == token {
            return Ok(None);
        }
        let request = &meta::ResumeSessionRequest {
            commit: self.own_commit()?.map(|commit| commit.to_wire()),
            device: Some(self.own_claim(&session.device_name).await?),
            refresh_token: hex::decode(&session.refresh_token).unwrap_or_default().into(),
            ticket: hex::decode(&state.ticket).unwrap_or_default().into(),
        };
        let resume = |channel| async move { ResyncClient::new(channel).resume_session(request.clone()).await };
        let reply = match self.call_with_failover(true, resume).await {
            Ok(reply) => reply.into_inner(),
            Err(status) if matches!(status.code(), Code::Unimplemented | Code::InvalidArgument) => return Ok(None),
            Err(status) => return Err(status_to_error(status)),
        };
        match (reply.outcome(), reply.account) {
            (ResumeOutcome::Resumed, Some(account)) if hex::encode(&account.account_id) == session.account_id => {
                let resumed = LoginSession { login_name: account.login_name, ..session.clone() };
                if resumed.login_name != session.login_name {
                    let name = sanitize_for_display(&resumed.login_name);
                    tracing::error!("the cluster was restored from a backup, and your login name is now {name}");
                    home.save_session(&resumed)?;
                }
                Ok(Some(resumed))
            }
            (ResumeOutcome::UnknownDevice, _) => {
                if state.unknown_token != token {
                    home.update_resync_state(|state| state.unknown_token = token);
                }
                let advice = format!(
                    ". Or run: rockpool login {}. If that name is unknown too, sign up again with another --home",
                    session.login_name
                );
                Err(ApiError::new(ErrorCode::Denied, UNKNOWN_DEVICE_CAUSE).with_remedy(Remedy::WaitForCluster, &advice))
            }
            _ => {
                home.update_resync_state(|state| state.ended_token = token);
                Ok(None)
            }
        }
    }

    /// Hands in the ticket of an earlier session, so that a restored cluster checks a login against the newest secrets.
    pub(super) async fn return_ticket(&self) -> Result<(), ApiError> {
        let ticket = hex::decode(self.home().resync_state().ticket).unwrap_or_default();
        if ticket.is_empty() {
            return Ok(());
        }
        let device = Some(self.own_claim("logged out").await?);
        let request = &meta::ResumeSessionRequest { device, ticket: ticket.into(), ..Default::default() };
        let resume = |channel| async move { ResyncClient::new(channel).resume_session(request.clone()).await };
        // Earlier releases refuse this. They get the ticket after the login.
        if let Err(status) = self.call_with_failover(true, resume).await {
            tracing::debug!(%status, "could not return the session ticket");
        }
        Ok(())
    }

    async fn own_claim(&self, name: &str) -> Result<meta::DeviceClaim, ApiError> {
        let kind = if cfg!(target_arch = "wasm32") { DeviceType::Browser } else { DeviceType::Desktop };
        let device = DeviceIdentity::of(&self.home().device_secret()?, name.to_owned(), kind);
        Ok(device.signed_claim(self.fetch_challenge().await?))
    }

    /// Returns a commit that this device wrote, preferably the newest that has the account's login name.
    fn own_commit(&self) -> Result<Option<Commit>, ApiError> {
        let (home, me) = (self.home(), self.device_keys()?.device_id());
        let all = home.pools_with_commits()?.into_iter().flat_map(|pool| home.commits(pool).unwrap_or_default());
        let has_name =
            |commit: &Commit| matches!(commit.act(), Action::Found { .. } | Action::Join { .. } | Action::Name(_));
        Ok(all.filter(|commit| commit.device().device_id() == me).max_by_key(|it| (has_name(it), it.at_ms())))
    }
}

/// Keeps a pool open while the restored cluster does not know this device, which another member can change.
fn retry_if_device_is_unknown(error: ApiError) -> ApiError {
    match error.remedy {
        Some(Remedy::WaitForCluster) => ApiError { code: ErrorCode::Unavailable, ..error },
        _ => error,
    }
}

/// Tells the user of a change that the cluster has made, but that this device could not store.
pub(super) fn warn_of_unstored_change(error: ApiError) {
    tracing::error!("the change is made, but a restore of the cluster may undo it: {error}");
}
