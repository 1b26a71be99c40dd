//! The `Resync` service, through which devices return what a restore from a backup has lost. See
//! `docs/decisions/0034-after-restore.md`.
//!
//! On a cluster that was never restored it only issues tickets.

use rockpool_proto::meta::v1::resume_session_reply::Outcome as ResumeOutcome;
use rockpool_proto::meta::v1::return_commits_reply::Outcome;
use rockpool_proto::meta::v1::{self as wire, resync_server::Resync};
use rockpool_proto::{DeviceId, Epoch, PoolId};
use rockpool_trust::{Commit, Handback, Head, Ledger, RuleViolation};
use tonic::{Request, Response, Status};

use super::Services;
use super::auth::VerifiedDevice;
use crate::coordinators::EndReason;
use crate::database::{DbError, Refusal, RefusalKind, Tx, time, uuid};
use crate::meta::model::Role;
use crate::meta::presence::EndedPresence;
use crate::meta::resumed_sessions::{self, Resumption};
use crate::meta::returned_accounts::{self, Effects};
use crate::meta::returned_commits::{self, Appended};
use crate::meta::session_tickets::Ticket;
use crate::meta::{account_wait, accounts, ledgers, pools, recovery_wait, restore, session_tickets, validate};
use crate::rate_limits::CallKind;

#[tonic::async_trait]
impl Resync for Services {
    async fn renew_ticket(
        &self,
        request: Request<wire::RenewTicketRequest>,
    ) -> Result<Response<wire::RenewTicketReply>, Status> {
        let caller = self.authenticate(request.metadata()).await?;
        let previous = self.shared.tickets.open(&request.get_ref().ticket);
        let issued = self.transaction_with_effects(|tx, effects| {
            account_wait::start_timeouts(tx, caller.account)?;
            if let Some(previous) = &previous
                && restore::latest(tx)?.is_some_and(|restore| previous.restore_id != restore.id[..])
            {
                returned_accounts::apply_ticket(tx, previous, effects)?;
                return Ok(None);
            }
            session_tickets::issue(tx, &caller).map(Some)
        });
        let ticket = match issued.await? {
            Some(ticket) => ticket,
            // The new ticket must include the revocations that the previous one has just caused.
            None => self.database().transaction(|tx| session_tickets::issue(tx, &caller)).await?,
        };
        let sealed = self.shared.tickets.seal(self.database().environment().random(), &ticket);
        Ok(Response::new(wire::RenewTicketReply { ticket: sealed, restore_id: ticket.restore_id.clone() }))
    }

    async fn resume_session(
        &self,
        request: Request<wire::ResumeSessionRequest>,
    ) -> Result<Response<wire::ResumeSessionReply>, Status> {
        let request = request.into_inner();
        let claim = self.verify_device_claim(request.device)?;
        let is_holder = |holder: &wire::TicketDevice| holder.signing_key == claim.proof.signing_key[..];
        let ticket = self.shared.tickets.open(&request.ticket).filter(|it| it.device.as_ref().is_some_and(is_holder));
        if request.refresh_token.is_empty() {
            if let Some(ticket) = &ticket {
                self.take_ticket(ticket, &claim).await?;
            }
            return Ok(Response::new(wire::ResumeSessionReply { outcome: ResumeOutcome::Ended.into(), account: None }));
        }
        let is_own = |it: &Commit| it.device().device_id() == claim.proof.id && self.shared.sequencer.has_ordered(it);
        let commit = request.commit.and_then(|commit| Commit::from_wire(commit).ok()).filter(is_own);
        let resumption = Resumption {
            proof: &claim.proof,
            name: &claim.name,
            kind: claim.kind,
            refresh_token: validate::bytes("refresh token", &request.refresh_token)?,
            ticket: ticket.as_ref(),
            commit: commit.as_ref(),
        };
        if let Some(known) = self.database().transaction(|tx| accounts::device(tx, claim.proof.id)).await? {
            self.charge_rate_limit(CallKind::LogIn, known.account, known.id)?;
        }
        let resumed = self.transaction_with_effects(|tx, effects| {
            let outcome = match (resumed_sessions::renew_known_token(tx, &resumption)?, restore::latest(tx)?) {
                (Some(outcome), restore) => {
                    // A device that was logged out since the restore may be the only one that knows of a revocation.
                    if let Some((ticket, restore)) = ticket.as_ref().zip(restore)
                        && ticket.restore_id != restore.id[..]
                    {
                        returned_accounts::apply_ticket(tx, ticket, effects)?;
                    }
                    outcome
                }
                (None, None) => ResumeOutcome::Ended,
                (None, Some(restore)) => {
                    match resumed_sessions::resume(tx, &self.shared.ledgers, restore, &resumption, effects) {
                        // What a suspended account returns is kept, or the operator could not resume it.
                        Err(DbError::Refused(refusal)) if refusal.kind == RefusalKind::Forbidden => {
                            return Ok(Err(refusal));
                        }
                        outcome => outcome?,
                    }
                }
            };
            let device = accounts::device(tx, claim.proof.id)?.filter(|_| outcome == ResumeOutcome::Resumed);
            let account = device.map(|device| accounts::account(tx, device.account)).transpose()?;
            Ok(Ok(wire::ResumeSessionReply { outcome: outcome.into(), account: account.map(Into::into) }))
        });
        Ok(Response::new(resumed.await??))
    }

    async fn return_commits(
        &self,
        request: Request<wire::ReturnCommitsRequest>,
    ) -> Result<Response<wire::ReturnCommitsReply>, Status> {
        let call = if request.get_ref().commits.is_empty() { CallKind::Any } else { CallKind::Commit };
        let caller = self.authenticate_for(call, request.metadata()).await?;
        let request = request.into_inner();
        let pool = PoolId(validate::bytes("pool's id", &request.pool_id)?);
        let head = Head::from_wire(&request.head.unwrap_or_default()).map_err(invalid_commit_error)?;
        let page: Result<Vec<Commit>, _> = request.commits.into_iter().map(Commit::from_wire).collect();
        let page = page.map_err(invalid_commit_error)?;
        let taken = self.transaction_with_effects(|tx, effects| {
            if restore::latest(tx)?.is_none() {
                let text = "This cluster was never restored from a backup, so it takes no commits back.";
                return Err(Refusal::new(RefusalKind::FailedPrecondition, text).into());
            }
            if !returned_commits::pool_exists(tx, pool)? && (!request.may_create || restore::was_deleted(tx, pool)?) {
                return Ok(None);
            }
            self.take_back(tx, pool, caller.device, head, &page, effects).map(Some)
        });
        let mut reply = wire::ReturnCommitsReply::default();
        let outcome = match taken.await? {
            None => Outcome::NoPool,
            Some(Handback::Level) => Outcome::Level,
            Some(Handback::Needs { after }) => {
                reply.after_epoch = after.0;
                Outcome::NeedsCommits
            }
            Some(Handback::Forked(ours)) => {
                reply.conflict = Some(ours.to_wire());
                Outcome::Forked
            }
        };
        reply.set_outcome(outcome);
        if matches!(outcome, Outcome::Level | Outcome::Forked) {
            // This reads every device's report, so it would make concurrent reports conflict in their transaction.
            let wait = self.database().transaction(|tx| {
                let ledger = self.load_ledger(tx, pool)?;
                let wait = recovery_wait::remaining(tx, pool, &ledger)?;
                Ok(pools::role_of(tx, pool, caller.account)?.and(wait))
            });
            reply.wait = wait.await?;
        }
        Ok(Response::new(reply))
    }

    async fn end_wait(&self, request: Request<wire::EndWaitRequest>) -> Result<Response<wire::EndWaitReply>, Status> {
        let caller = self.authenticate_for(CallKind::Membership, request.metadata()).await?;
        let pool = PoolId(validate::bytes("pool's id", &request.get_ref().pool_id)?);
        let ended = self.database().transaction(|tx| {
            // Admins may not: the wait could be for the very commit that removed them.
            if pools::must_belong(tx, pool, caller.account)? != Role::Owner {
                let text = "Only an owner can end the pool's wait for its devices. Ask one, or the cluster's operator.";
                return Err(Refusal::new(RefusalKind::Forbidden, text).into());
            }
            account_wait::must_have_own_devices(tx, &self.shared.ledgers, caller.account)?;
            restore::end_wait(tx, pool)
        });
        ended.await?;
        Ok(Response::new(wire::EndWaitReply {}))
    }
}

impl Services {
    /// Applies the ticket of a device that is about to log in, if it is from before a restore.
    async fn take_ticket(&self, ticket: &Ticket, claim: &VerifiedDevice) -> Result<(), DbError> {
        let taken = self.transaction_with_effects(|tx, effects| {
            if restore::latest(tx)?.is_some_and(|restore| ticket.restore_id != restore.id[..]) {
                let account = resumed_sessions::add_ticket_holder(tx, ticket, &claim.proof, claim.kind, effects)?;
                self.charge_rate_limit(CallKind::Any, account, claim.proof.id)?;
            }
            Ok(())
        });
        taken.await
    }

    /// Verifies and applies one page of a device's commits.
    fn take_back(
        &self,
        tx: &mut Tx<'_>,
        pool: PoolId,
        device: DeviceId,
        head: Head,
        page: &[Commit],
        effects: &mut Effects,
    ) -> Result<Handback, DbError> {
        let append = |before: &Ledger| {
            let mut after = before.clone();
            let taken = self.shared.sequencer.take_back(pool, &mut after, head, page);
            taken.map(|(handback, changes)| (handback, after, changes)).map_err(invalid_commit_error)
        };
        let before = self.load_ledger(tx, pool)?;
        let (handback, after, changes) = append(&before)?;
        // The report comes after the commits, which may begin the pool's wait.
        let is_final = !matches!(handback, Handback::Needs { .. });
        if let Handback::Forked(ours) = handback {
            let before = ledger_before(tx, pool, ours.epoch)?;
            let (_, after, changes) = append(&before)?;
            let branch = Appended { before: &before, after: &after, commits: page, changes: &changes };
            returned_commits::apply_lost_branch(tx, pool, &branch, effects)?;
        } else if after.epoch() > before.epoch() {
            let commits = &page[page.iter().take_while(|commit| before.contains(commit)).count()..];
            returned_commits::apply(
                tx,
                pool,
                &Appended { before: &before, after: &after, commits, changes: &changes },
                effects,
            )?;
        }
        if is_final && after.owner_of(device).is_some() {
            recovery_wait::record_report(tx, pool, device)?;
        }
        Ok(handback)
    }

    /// Runs a transaction that rebuilds tables, completes its [`Effects`], and notifies the coordinators.
    async fn transaction_with_effects<T: Send>(
        &self,
        mut work: impl FnMut(&mut Tx<'_>, &mut Effects) -> Result<T, DbError> + Send,
    ) -> Result<T, DbError> {
        let done = self.database().transaction(|tx| {
            let mut effects = Effects::default();
            let result = work(tx, &mut effects)?;
            Ok((result, revoke_devices(tx, &mut effects)?, effects))
        });
        let (result, revoked, Effects { left, logged_out, changed_pools, .. }) = done.await?;
        for (ended, reason) in
            [(revoked, EndReason::Revoked), (left, EndReason::Left), (logged_out, EndReason::Expired)]
        {
            ended.into_iter().for_each(|ended| self.coordinators().evict_withdrawn(Some(ended), reason));
        }
        self.coordinators().refresh(changed_pools);
        Ok(result)
    }
}

/// Revokes the queued devices as of their original times. Returns the presences that ended.
fn revoke_devices(tx: &mut Tx<'_>, effects: &mut Effects) -> Result<Vec<EndedPresence>, DbError> {
    let mut ended = Vec::new();
    for (id, at_us) in std::mem::take(&mut effects.to_revoke) {
        ended.extend(super::devices::revoke_device(tx, id)?);
        let sql = "UPDATE meta.devices SET revoked_at = $2 WHERE device_id = $1 RETURNING account_id";
        let account = rockpool_proto::AccountId(tx.query_one(sql, &[uuid(&id.0), time(at_us)])?.uuid(0)?);
        effects.changed_pools.extend(accounts::touch_pools(tx, account)?);
    }
    Ok(ended)
}

/// Rebuilds a pool's ledger as it was before an epoch.
fn ledger_before(tx: &mut Tx<'_>, pool: PoolId, epoch: Epoch) -> Result<Ledger, DbError> {
    let (mut ledger, last) = (Ledger::new(pool), Epoch(epoch.0 - 1));
    loop {
        let page = ledgers::page(tx, pool, ledger.epoch(), last)?;
        if page.is_empty() {
            return Ok(ledger);
        }
        page.iter().try_for_each(|commit| ledger.restore(commit).map(drop)).map_err(invalid_commit_error)?;
    }
}

fn invalid_commit_error(violation: RuleViolation) -> DbError {
    Refusal::new(RefusalKind::Invalid, format!("The cluster does not take the commit back: {violation}.")).into()
}
