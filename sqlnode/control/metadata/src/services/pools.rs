//! The `Pools` service: pools, their members and invites.
//!
//! Each call is one transaction, in which `meta::rights` checks permissions, and `meta::membership` and `meta::invites`
//! change the tables. Presences that ended there are then ended at the coordinators immediately.

use bytes::Bytes;
use rockpool_proto::limits::{INVITE_TTL_SECONDS_MAX, INVITE_USES_MAX, POOL_MEMBERS_MAX, POOLS_PER_ACCOUNT_MAX};
use rockpool_proto::meta::v1::{self as wire, pools_server::Pools};
use rockpool_proto::{AccountId, PoolId};
use rockpool_types::Value;
use tonic::{Request, Response, Status};

use super::Services;
use crate::coordinators::EndReason;
use crate::database::{DbError, Refusal, RefusalKind, Tx, time, uuid};
use crate::meta::accounts::touch_pool;
use crate::meta::compat::ledgerless_pools;
use crate::meta::invites::{self, NewInvite};
use crate::meta::model::{Pool, Role};
use crate::meta::pool_names;
use crate::meta::pools::{change_settings, member_count, members, must_belong, pool_of, role_of, settings};
use crate::meta::presence::EndedPresence;
use crate::meta::restrictions::{self, Quota, Subject};
use crate::meta::{account_wait, guests, mailbox, membership, rights, validate};
use crate::rate_limits::CallKind;

/// Default lifetime of an invite.
const INVITE_TTL_SECONDS: u64 = 24 * 60 * 60;

#[tonic::async_trait]
impl Pools for Services {
    async fn create(&self, request: Request<wire::CreatePoolRequest>) -> Result<Response<wire::Pool>, Status> {
        let caller = self.authenticate_for(CallKind::CreatePool, request.metadata()).await?;
        let request = request.into_inner();
        let name = validate::display_name("pool's name", &request.name).map_err(DbError::from)?;
        let id = match &request.pool_id[..] {
            [] => ledgerless_pools::generate_id(&**self.database().environment()),
            chosen => parse_pool_id(chosen)?,
        };
        let made = self.database().transaction(|tx| {
            guests::must_not_be_guest(tx, caller.account)?;
            check_pool_limit(tx, caller.account)?;
            restrictions::must_be_unrestricted(tx, Subject::Pool(id))?;
            if tx.query_opt("SELECT name FROM meta.pools WHERE pool_id = $1", &[uuid(id.as_bytes())])?.is_some() {
                return Err(Refusal::new(RefusalKind::AlreadyExists, "Another pool has that id. Try again.").into());
            }
            let now_us = tx.now_us();
            tx.execute(
                "INSERT INTO meta.pools (pool_id, name, created_by, created_at, change_number) VALUES ($1, $2, $3, $4, 1)",
                &[uuid(id.as_bytes()), Value::text(&name), uuid(caller.account.as_bytes()), time(now_us)],
            )?;
            membership::insert(tx, id, caller.account, Role::Owner, 1)?;
            pool_of(tx, id, caller.account)
        });
        Ok(Response::new(made.await?.into()))
    }

    async fn list(&self, request: Request<wire::ListPoolsRequest>) -> Result<Response<wire::ListPoolsReply>, Status> {
        let caller = self.authenticate(request.metadata()).await?;
        let listed = self.database().transaction(|tx| {
            let rows = tx.query(
                "SELECT m.pool_id FROM meta.members m WHERE m.account_id = $1 ORDER BY m.joined_at, m.pool_id",
                &[uuid(caller.account.as_bytes())],
            )?;
            let mut pools = Vec::new();
            for row in rows {
                let pool = pool_of(tx, PoolId(row.uuid(0)?), caller.account)?;
                let renamed_to = pool_names::renamed_to(tx, pool.id)?.unwrap_or_default();
                pools.push(wire::Pool { renamed_to, ..pool.into() });
            }
            Ok(pools)
        });
        Ok(Response::new(wire::ListPoolsReply { pools: listed.await? }))
    }

    async fn members(&self, request: Request<wire::MembersRequest>) -> Result<Response<wire::MembersReply>, Status> {
        let caller = self.authenticate(request.metadata()).await?;
        let pool = parse_pool_id(&request.into_inner().pool_id)?;
        let read = self.database().transaction(|tx| {
            must_belong(tx, pool, caller.account)?;
            members(tx, pool)
        });
        let members = read.await?.into_values().map(Into::into).collect();
        Ok(Response::new(wire::MembersReply { members }))
    }

    async fn invite(&self, request: Request<wire::InviteRequest>) -> Result<Response<wire::InviteReply>, Status> {
        let caller = self.authenticate_for(CallKind::Invite, request.metadata()).await?;
        let request = request.into_inner();
        let pool = parse_pool_id(&request.pool_id)?;
        let uses = if request.uses == 0 { 1 } else { request.uses };
        if uses > INVITE_USES_MAX {
            return Err(invalid_request_error(format!(
                "An invite can be used at most {INVITE_USES_MAX} times. Ask for fewer."
            ))
            .into());
        }
        let ttl_seconds = if request.ttl_seconds == 0 { INVITE_TTL_SECONDS } else { request.ttl_seconds };
        if ttl_seconds > INVITE_TTL_SECONDS_MAX {
            let days = INVITE_TTL_SECONDS_MAX / 86_400;
            return Err(invalid_request_error(format!("An invite can live at most {days} days. Ask for less.")).into());
        }
        let ttl_us = i64::try_from(ttl_seconds).unwrap_or(i64::MAX).saturating_mul(1_000_000);
        let environment = self.database().environment();
        let invite = NewInvite { id: environment.random(), secret: environment.random(), uses, ttl_us };
        let made = self.database().transaction(|tx| {
            let role = must_belong(tx, pool, caller.account)?;
            restrictions::must_be_unrestricted(tx, Subject::Pool(pool))?;
            rights::invite(role, &settings(tx, pool)?)?;
            account_wait::must_have_own_devices(tx, &self.shared.ledgers, caller.account)?;
            invites::record_device(tx, &invite.id, caller.device)?;
            invites::insert(tx, pool, caller.account, &invite)
        });
        let expires_at_us = made.await?;
        let invite = Bytes::from([invite.id, invite.secret].concat());
        Ok(Response::new(wire::InviteReply { invite, expires_at_us, uses }))
    }

    async fn join(&self, request: Request<wire::JoinRequest>) -> Result<Response<wire::Pool>, Status> {
        let caller = self.authenticate_for(CallKind::Membership, request.metadata()).await?;
        let invite: [u8; 32] = validate::bytes("invite", &request.into_inner().invite).map_err(DbError::from)?;
        let joined = self.database().transaction(|tx| {
            let pool = join_with_invite(tx, &invite, caller.account)?;
            if guests::is_guest(tx, caller.account)? {
                self.must_admit_guests(tx, pool.id)?;
            }
            if self.load_ledger(tx, pool.id)?.people().get(&caller.account).is_some_and(|person| person.banned) {
                let text = "The members of this pool have banned you. Only another vote of theirs ends that.";
                return Err(Refusal::new(RefusalKind::Forbidden, text).into());
            }
            Ok(pool)
        });
        let joined = joined.await?;
        self.coordinators().refresh(vec![joined.id]);
        Ok(Response::new(joined.into()))
    }

    async fn leave(&self, request: Request<wire::LeaveRequest>) -> Result<Response<wire::LeaveReply>, Status> {
        let caller = self.authenticate_for(CallKind::Membership, request.metadata()).await?;
        self.must_not_wait(&caller).await?;
        let pool = parse_pool_id(&request.into_inner().pool_id)?;
        let left = self.database().transaction(|tx| {
            check_can_leave(tx, pool, caller.account)?;
            membership::end(tx, pool, caller.account, None)
        });
        self.evict_and_refresh(pool, left.await?);
        Ok(Response::new(wire::LeaveReply {}))
    }

    async fn remove(
        &self,
        request: Request<wire::RemoveMemberRequest>,
    ) -> Result<Response<wire::RemoveMemberReply>, Status> {
        let caller = self.authenticate_for(CallKind::Membership, request.metadata()).await?;
        self.must_not_wait(&caller).await?;
        let request = request.into_inner();
        let (pool, whom) = (parse_pool_id(&request.pool_id)?, parse_account_id(&request.account_id)?);
        let left_at_us = Some(request.left_at_us).filter(|us| *us > 0);
        let removed = self.database().transaction(|tx| {
            let by = must_belong(tx, pool, caller.account)?;
            if whom == caller.account {
                return Err(invalid_request_error("That is you. To go, leave the pool.".into()));
            }
            match role_of(tx, pool, whom)? {
                Some(role) => {
                    rights::remove(by, role)?;
                    membership::end(tx, pool, whom, left_at_us)
                }
                // The member was already removed, so treat this as a retry after a lost reply.
                None if membership::is_former(tx, pool, whom)? => Ok(Vec::new()),
                None => Err(not_a_member_error()),
            }
        });
        self.evict_and_refresh(pool, removed.await?);
        Ok(Response::new(wire::RemoveMemberReply {}))
    }

    async fn set_role(&self, request: Request<wire::SetRoleRequest>) -> Result<Response<wire::SetRoleReply>, Status> {
        let caller = self.authenticate_for(CallKind::Membership, request.metadata()).await?;
        self.must_not_wait(&caller).await?;
        let request = request.into_inner();
        let (pool, whom) = (parse_pool_id(&request.pool_id)?, parse_account_id(&request.account_id)?);
        let to = Role::from_wire(request.role())
            .ok_or_else(|| invalid_request_error("A role is owner, admin or member. Name one of them.".into()))?;
        let changed = self.database().transaction(|tx| {
            let by = must_belong(tx, pool, caller.account)?;
            let from = role_of(tx, pool, whom)?.ok_or_else(not_a_member_error)?;
            if whom == caller.account {
                rights::change_own_role(from, to, &roles_of_others(tx, pool, whom)?)?;
            } else {
                rights::change_role(by, from, to)?;
            }
            if from != to {
                membership::set_role(tx, pool, whom, to)?;
            }
            Ok(())
        });
        changed.await?;
        self.coordinators().refresh(vec![pool]);
        Ok(Response::new(wire::SetRoleReply {}))
    }

    async fn change_settings(
        &self,
        request: Request<wire::ChangePoolSettingsRequest>,
    ) -> Result<Response<wire::Pool>, Status> {
        let caller = self.authenticate_for(CallKind::Membership, request.metadata()).await?;
        let request = request.into_inner();
        let (pool, wanted) = (parse_pool_id(&request.pool_id)?, request.settings.unwrap_or_default());
        let changed = self.database().transaction(|tx| {
            rights::change_settings(must_belong(tx, pool, caller.account)?)?;
            let from = settings(tx, pool)?;
            let to = from.changed(&wanted, tx.now_us());
            if to.retention.is_some_and(|new| from.retention.is_none_or(|old| new.keep_seconds < old.keep_seconds)) {
                account_wait::must_be_over(tx, &self.shared.ledgers, caller.account)?;
            }
            change_settings(tx, pool, to)?;
            if mailbox::has_records(tx, pool)? {
                let ledger = self.load_ledger(tx, pool)?;
                mailbox::prune(tx, pool, &ledger)?;
            }
            invites::revoke_unauthorized(tx, pool)?;
            pool_of(tx, pool, caller.account)
        });
        let changed = changed.await?;
        self.coordinators().refresh(vec![pool]);
        Ok(Response::new(changed.into()))
    }

    async fn invites(&self, request: Request<wire::InvitesRequest>) -> Result<Response<wire::InvitesReply>, Status> {
        let caller = self.authenticate(request.metadata()).await?;
        let pool = parse_pool_id(&request.into_inner().pool_id)?;
        let read = self.database().transaction(|tx| {
            must_belong(tx, pool, caller.account)?;
            invites::open(tx, pool)
        });
        Ok(Response::new(wire::InvitesReply { invites: read.await?.into_iter().map(Into::into).collect() }))
    }

    async fn end_invite(
        &self,
        request: Request<wire::EndInviteRequest>,
    ) -> Result<Response<wire::EndInviteReply>, Status> {
        let caller = self.authenticate(request.metadata()).await?;
        let request = request.into_inner();
        let pool = parse_pool_id(&request.pool_id)?;
        let invite: [u8; 16] = validate::bytes("invite's id", &request.invite_id).map_err(DbError::from)?;
        let ended = self.database().transaction(|tx| {
            let role = must_belong(tx, pool, caller.account)?;
            let Some(made_by) = invites::made_by(tx, pool, &invite)? else {
                let text = "This pool has no such invite. List its invites to see which there are.";
                return Err(Refusal::new(RefusalKind::NotFound, text).into());
            };
            rights::end_invite(role, made_by == caller.account)?;
            invites::end(tx, &invite)
        });
        ended.await?;
        Ok(Response::new(wire::EndInviteReply {}))
    }
}

impl Services {
    /// Ends the withdrawn presences at the pool's coordinator, and makes it notify the remaining members.
    pub(super) fn evict_and_refresh(&self, pool: PoolId, withdrawn: Vec<EndedPresence>) {
        for withdrawn in withdrawn {
            self.coordinators().evict_withdrawn(Some(withdrawn), EndReason::Left);
        }
        self.coordinators().refresh(vec![pool]);
    }
}

fn invalid_request_error(text: String) -> DbError {
    Refusal::new(RefusalKind::Invalid, text).into()
}

fn not_a_member_error() -> DbError {
    Refusal::new(RefusalKind::NotFound, "Nobody of that name belongs to this pool. List its members first.").into()
}

fn parse_pool_id(bytes: &[u8]) -> Result<PoolId, DbError> {
    Ok(PoolId(validate::bytes("pool's id", bytes)?))
}

fn parse_account_id(bytes: &[u8]) -> Result<AccountId, DbError> {
    Ok(AccountId(validate::bytes("account's id", bytes)?))
}

/// Refuses a departure that would leave a pool without an owner.
pub(super) fn check_can_leave(tx: &mut Tx<'_>, pool: PoolId, account: AccountId) -> Result<(), DbError> {
    let role = must_belong(tx, pool, account)?;
    Ok(rights::leave(&pool_of(tx, pool, account)?.name, role, &roles_of_others(tx, pool, account)?)?)
}

fn roles_of_others(tx: &mut Tx<'_>, pool: PoolId, account: AccountId) -> Result<Vec<Role>, DbError> {
    let others = membership::roles(tx, pool)?.into_iter().filter(|(other, _)| *other != account);
    Ok(others.map(|(_, role)| role).collect())
}

fn check_pool_limit(tx: &mut Tx<'_>, account: AccountId) -> Result<(), DbError> {
    let sql = "SELECT count(*) FROM meta.members WHERE account_id = $1";
    let pools = tx.query_one(sql, &[uuid(account.as_bytes())])?.count(0)?;
    restrictions::must_be_below_quota(tx, Subject::Account(account), Quota::Pools, pools)?;
    if pools >= POOLS_PER_ACCOUNT_MAX as u64 {
        let text = format!("You belong to {POOLS_PER_ACCOUNT_MAX} pools, which is the most. Leave one first.");
        return Err(Refusal::new(RefusalKind::Exhausted, text).into());
    }
    Ok(())
}

/// Adds an account to the pool that an invite is for.
pub(super) fn join_with_invite(tx: &mut Tx<'_>, invite: &[u8; 32], account: AccountId) -> Result<Pool, DbError> {
    let invite = invites::find(tx, invite)?;
    let pool = invite.pool;
    if role_of(tx, pool, account)?.is_some() {
        return pool_of(tx, pool, account);
    }
    invites::must_be_open(tx, &invite)?;
    invites::must_postdate_departure(tx, &invite, account)?;
    check_pool_limit(tx, account)?;
    restrictions::must_be_unrestricted(tx, Subject::Pool(pool))?;
    let members = member_count(tx, pool)?;
    restrictions::must_be_below_quota(tx, Subject::Pool(pool), Quota::Members, members)?;
    if members >= POOL_MEMBERS_MAX as u64 {
        let text = format!("This pool has {POOL_MEMBERS_MAX} members, which is the most it can have.");
        return Err(Refusal::new(RefusalKind::Exhausted, text).into());
    }
    invites::count_use(tx, &invite)?;
    tx.execute(
        "DELETE FROM meta.former_members WHERE pool_id = $1 AND account_id = $2",
        &[uuid(pool.as_bytes()), uuid(account.as_bytes())],
    )?;
    let since_change = touch_pool(tx, pool)?;
    membership::insert(tx, pool, account, Role::Member, since_change)?;
    pool_of(tx, pool, account)
}
