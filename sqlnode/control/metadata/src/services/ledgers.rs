//! The `Ledgers` service, which orders the commits of each pool's ledger.
//!
//! A node validates a commit by the same rules as devices, so a member cannot wedge a ledger with an invalid one. A
//! commit's changes to members and roles are applied to the tables in the same transaction, so a ban needs no separate
//! call and cannot happen without its votes.

use std::sync::Arc;

use rockpool_proto::PoolId;
use rockpool_proto::internal::convert;
use rockpool_proto::internal::meta::v1::{self as wire, ledgers_server::Ledgers};
use rockpool_trust::{Action, Commit, Ledger, LedgerChange, LedgerReply, LedgerRequest, RuleViolation};
use tonic::{Request, Response, Status};

use super::Services;
use crate::database::{DbError, Refusal, RefusalKind, Tx};
use crate::meta::compat::ledgerless_pools;
use crate::meta::model::{AccountKind, Caller};
use crate::meta::pool_names;
use crate::meta::pools::{former_members, members, must_belong, role_of};
use crate::meta::presence::EndedPresence;
use crate::meta::{
    account_wait, accounts, invites, ledgers, mailbox, membership, recovery_wait, restrictions, stored_messages,
    unlinked_devices, validate,
};
use crate::rate_limits::CallKind;

#[tonic::async_trait]
impl Ledgers for Services {
    async fn exchange(&self, request: Request<wire::LedgerRequest>) -> Result<Response<wire::LedgerReply>, Status> {
        let call = if request.get_ref().commit.is_some() { CallKind::Commit } else { CallKind::Any };
        let caller = self.authenticate_for(call, request.metadata()).await?;
        let (pool, request) = LedgerRequest::from_wire(request.into_inner()).map_err(rule_violation_error)?;
        let sequencer = &self.shared.sequencer;
        let act = request.commit.as_ref().map(Commit::act);
        // No link brings such a commit if its author has not opened the pool, or is cut off.
        let is_setting = act.is_some_and(|act| act.setting().is_some());
        let exchanged = self.database().transaction(|tx| {
            must_belong(tx, pool, caller.account)?;
            let now_ms = u64::try_from(tx.now_us() / 1_000).unwrap_or_default();
            let (mut epoch, mut changes) = (ledgers::last_epoch(tx, pool)?, Vec::new());
            if let Some(commit) = request.commit.as_ref().filter(|commit| commit.epoch() == epoch.next()) {
                must_match_caller(tx, &caller, commit)?;
                let mut ledger = Arc::unwrap_or_clone(self.load_ledger(tx, pool)?);
                if let Some(refusal) = recovery_wait::refuse_commit(tx, pool, &ledger, caller.device)? {
                    return Ok(Err(refusal));
                }
                if waits_with_the_account(tx, pool, &caller, commit)? {
                    account_wait::must_be_over(tx, &self.shared.ledgers, caller.account)?;
                }
                if let Action::Join { invite, .. } = commit.act() {
                    invites::must_have_valid_device(tx, &invite.0)?;
                }
                ledgerless_pools::prepare_upgrade(tx, pool, caller.account, &mut ledger, commit)?;
                unlinked_devices::check_commit(tx, &caller, &ledger, commit)?;
                restrictions::check_commit(tx, pool, commit)?;
                let ordered;
                (ordered, changes) =
                    sequencer.order(&mut ledger, commit, &request.group_info, now_ms).map_err(rule_violation_error)?;
                ledgers::append(tx, pool, &ordered, &request.group_info)?;
                pool_names::follow_ledger(tx, pool, &ledger)?;
                epoch = ordered.epoch();
                changes.iter().try_for_each(|change| stored_messages::follow_ledger(tx, pool, epoch, *change))?;
                if is_setting {
                    accounts::touch_pool(tx, pool)?;
                }
                if is_setting || !changes.is_empty() {
                    mailbox::prune(tx, pool, &ledger)?;
                }
            }
            let reply = LedgerReply {
                commits: ledgers::page(tx, pool, request.after, epoch)?,
                epoch,
                group_info: if request.wants_group_info { ledgers::group_info(tx, pool)? } else { Default::default() },
                now_ms,
                sequencer_key: sequencer.key(),
            };
            let doubted_lead_ms = tx.now_us().saturating_sub(tx.trusted_us()) / 1_000;
            let reply = wire::LedgerReply { doubted_lead_ms, ..convert(&reply.to_wire()) };
            // Apply the commit's membership changes last, because removing the last member deletes the pool.
            let withdrawn = apply_changes(tx, pool, &changes)?;
            Ok(Ok((reply, changes, withdrawn)))
        });
        let (reply, changes, withdrawn) = exchanged.await??;
        if changes.iter().any(|change| matches!(change, LedgerChange::Announced(_))) {
            self.push_to(pool, move |account, _| account != caller.account);
        }
        if is_setting || !changes.is_empty() {
            self.evict_and_refresh(pool, withdrawn);
        }
        Ok(Response::new(reply))
    }

    async fn all_members(
        &self,
        request: Request<wire::MembersRequest>,
    ) -> Result<Response<wire::MembersReply>, Status> {
        let caller = self.authenticate(request.metadata()).await?;
        let pool = PoolId(validate::bytes("pool's id", &request.into_inner().pool_id).map_err(DbError::from)?);
        let read = self.database().transaction(|tx| {
            must_belong(tx, pool, caller.account)?;
            let mut all = former_members(tx, pool)?;
            all.extend(members(tx, pool)?);
            Ok(all)
        });
        Ok(Response::new(wire::MembersReply { members: read.await?.into_values().map(Into::into).collect() }))
    }
}

impl Services {
    /// Returns a pool's ledger as this transaction sees it, or an empty one if the pool has none.
    pub(super) fn load_ledger(&self, tx: &mut Tx<'_>, pool: PoolId) -> Result<Arc<Ledger>, DbError> {
        self.shared.ledgers.of(tx, pool)
    }
}

fn rule_violation_error(breach: RuleViolation) -> DbError {
    let kind = if breach == RuleViolation::Malformed { RefusalKind::Invalid } else { RefusalKind::Forbidden };
    Refusal::new(kind, format!("The pool's ledger rejects the commit: {breach}.")).into()
}

/// Checks what only the cluster can: that a commit uses the caller's own account id and login name, and that a guest
/// identifies as one.
fn must_match_caller(tx: &mut Tx<'_>, caller: &Caller, commit: &Commit) -> Result<(), DbError> {
    if (commit.account(), commit.device().device_id()) != (caller.account, caller.device) {
        return Err(rule_violation_error(RuleViolation::Forged));
    }
    let named = match commit.act() {
        Action::Found { login_name, .. } | Action::Name(login_name) => Some(login_name),
        Action::Join { login_name, .. } => login_name.as_ref(),
        _ => return Ok(()),
    };
    let account = accounts::account(tx, caller.account)?;
    let is_true = named == Some(&account.login_name).filter(|_| account.kind != AccountKind::Guest);
    is_true.then_some(()).ok_or_else(|| rule_violation_error(RuleViolation::NameTaken))
}

/// Returns whether a commit could shut somebody out, or would make a password-only login a linked device.
fn waits_with_the_account(tx: &mut Tx<'_>, pool: PoolId, caller: &Caller, commit: &Commit) -> Result<bool, DbError> {
    let shuts_out = match commit.act() {
        Action::Revoke(other) => {
            *other != caller.device && accounts::device(tx, *other)?.is_some_and(|it| it.revoked_at_us.is_none())
        }
        Action::Remove { account, .. } => role_of(tx, pool, *account)?.is_some() && accounts::is_active(tx, *account)?,
        Action::SetRole(..) | Action::SetKey(_) | Action::Propose(_) => true,
        action => action.setting() == Some(false),
    };
    Ok(shuts_out || unlinked_devices::is_unlinked(tx, caller.device)?)
}

fn apply_changes(tx: &mut Tx<'_>, pool: PoolId, changes: &[LedgerChange]) -> Result<Vec<EndedPresence>, DbError> {
    let mut withdrawn = Vec::new();
    for change in changes {
        match *change {
            LedgerChange::Left(account) if role_of(tx, pool, account)?.is_some() => {
                withdrawn.extend(membership::end(tx, pool, account, None)?)
            }
            LedgerChange::Role(account, role) => membership::set_role(tx, pool, account, role.into())?,
            _ => {}
        }
    }
    Ok(withdrawn)
}
