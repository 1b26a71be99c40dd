//! Ledger reads and writes for commands that run without an open pool.
//!
//! Each commit from the cluster is verified and then stored in the home, where an open pool picks it up.

use n0_future::time::{Duration, Instant};
use std::collections::BTreeMap;

use rockpool_proto::internal::{convert, meta::v1::ledgers_client::LedgersClient};
use rockpool_proto::meta::v1 as meta;
use rockpool_proto::{DeviceId, PoolId};
use rockpool_trust::{Action, Author, Commit, Ledger, LedgerReply, LedgerRequest, RuleViolation, has_ledger};

use super::transport::REPLY_BYTES_MAX;
use super::{Cluster, Invite, ServerAddress, UpgradeEvidence};
use crate::api::{ApiError, ErrorCode};
use crate::home::{UnsignedPool, random};

/// How long to retry a commit while concurrent commits keep taking the next position in the ledger.
const COMMIT_RETRY_TIMEOUT: Duration = Duration::from_secs(30);

/// Drafts the next commit of a ledger, or returns `None` if there is nothing to do.
type Draft<'a> = dyn Fn(&Ledger, Author<'_>, &LedgerReply) -> Option<Result<Commit, RuleViolation>> + Sync + 'a;

/// This device's copy of a ledger.
struct Replica {
    pool: PoolId,
    ledger: Ledger,
    commits: Vec<Commit>,
}

impl Cluster {
    /// Makes a ledger RPC. A restored cluster that turns out to be behind gets its commits back first. Idempotent.
    pub async fn exchange(&self, pool: PoolId, request: &LedgerRequest) -> Result<LedgerReply, ApiError> {
        let reply = self.exchange_once(pool, request).await?;
        if reply.epoch >= request.after || !self.home().has_seen_restore() {
            return Ok(reply);
        }
        self.resync_pool(pool).await?;
        self.must_not_have_diverged(pool)?;
        self.exchange_once(pool, request).await
    }

    async fn exchange_once(&self, pool: PoolId, request: &LedgerRequest) -> Result<LedgerReply, ApiError> {
        let reply = self.call_idempotent(|channel, authorized| {
            let message = authorized.wrap_request(request.to_wire(pool));
            async move { LedgersClient::new(channel).max_decoding_message_size(REPLY_BYTES_MAX).exchange(message).await }
        });
        let reply = reply.await?.into_inner();
        self.set_doubted_lead_ms(reply.doubted_lead_ms);
        LedgerReply::from_wire(convert(&reply)).map_err(untrusted_reply_error)
    }

    /// Returns a pool's up-to-date ledger, or an empty one if the pool has none.
    pub async fn ledger(&self, pool: PoolId) -> Result<Ledger, ApiError> {
        if !self.has_ledger(pool).await? {
            return Ok(Ledger::new(pool));
        }
        let mut replica = self.load_ledger_replica(pool)?;
        self.submit_and_fetch_commits(&mut replica, None).await?;
        Ok(replica.ledger)
    }

    /// Returns a pool's ledger as stored in the home, without calling the cluster.
    pub(crate) fn stored_ledger(&self, pool: PoolId) -> Result<Ledger, ApiError> {
        Ok(self.load_ledger_replica(pool)?.ledger)
    }

    pub(super) fn stored_ledger_and_commits(&self, pool: PoolId) -> Result<(Ledger, Vec<Commit>), ApiError> {
        self.load_ledger_replica(pool).map(|replica| (replica.ledger, replica.commits))
    }

    /// Commits an action to a pool's ledger. Returns `false` if it would change nothing or the pool has no ledger.
    pub async fn act(&self, pool: PoolId, act: Action) -> Result<bool, ApiError> {
        self.act_by(pool, &|_, _| Some(act.clone())).await
    }

    /// Commits an action computed from the current ledger, retrying on conflict. `act` returns `None` if there is
    /// nothing to do.
    pub async fn act_by(
        &self,
        pool: PoolId,
        act: &(dyn Fn(&Ledger, &LedgerReply) -> Option<Action> + Sync),
    ) -> Result<bool, ApiError> {
        let draft: &Draft<'_> =
            &|ledger, author, reply| act(ledger, reply).map(|act| ledger.draft(author, reply.now_ms, act));
        self.commit_drafted(pool, draft).await
    }

    /// Commits a new name to a pool's ledger, unless the pool has that name.
    pub(crate) async fn commit_rename(&self, pool: PoolId, name: &str) -> Result<(), ApiError> {
        let draft: &Draft<'_> = &|ledger, author, reply| Some(ledger.draft_rename(author, reply.now_ms, name));
        self.commit_drafted(pool, draft).await.map(drop)
    }

    async fn commit_drafted(&self, pool: PoolId, draft: &Draft<'_>) -> Result<bool, ApiError> {
        if !self.has_ledger(pool).await? {
            return Ok(false);
        }
        let author = Author { device: &self.device_keys()?, account: &self.home().commit_signing_keys(pool)? };
        let (mut replica, begun) = (self.load_ledger_replica(pool)?, Instant::now());
        while begun.elapsed() < COMMIT_RETRY_TIMEOUT {
            let reply = self.submit_and_fetch_commits(&mut replica, None).await?;
            let commit = match draft(&replica.ledger, author, &reply) {
                None | Some(Err(RuleViolation::NothingToDo | RuleViolation::AlreadyMember)) => return Ok(false),
                Some(commit) => commit?,
            };
            self.submit_and_fetch_commits(&mut replica, Some(commit.clone())).await?;
            if replica.ledger.contains(&commit) {
                return Ok(true);
            }
            let [pause_ms] = random()?;
            n0_future::time::sleep(Duration::from_millis(pause_ms.into())).await;
        }
        Err(ApiError::new(
            ErrorCode::Unavailable,
            "the cluster did not accept this change to the pool; nothing was changed. Try again",
        ))
    }

    fn load_ledger_replica(&self, pool: PoolId) -> Result<Replica, ApiError> {
        let (mut ledger, mut commits) = (Ledger::new(pool), self.home().commits(pool)?);
        commits.retain(|commit| ledger.restore(commit).is_ok());
        Ok(Replica { pool, ledger, commits })
    }

    /// Submits `commit`, if any, and fetches all newer commits. Returns the cluster's last reply.
    async fn submit_and_fetch_commits(
        &self,
        replica: &mut Replica,
        mut commit: Option<Commit>,
    ) -> Result<LedgerReply, ApiError> {
        loop {
            let request =
                LedgerRequest { after: replica.ledger.epoch(), commit: commit.take(), ..LedgerRequest::default() };
            let reply = self.exchange(replica.pool, &request).await?;
            self.must_not_have_diverged(replica.pool)?;
            for commit in &reply.commits {
                replica.ledger.append(commit).map_err(untrusted_reply_error)?;
                replica.commits.push(commit.clone());
            }
            if !reply.commits.is_empty() {
                match self.home().save_commits(replica.pool, &replica.commits) {
                    Err(error) if request.commit.is_some_and(|own| replica.ledger.contains(&own)) => {
                        super::resync::warn_of_unstored_change(error);
                    }
                    saved => saved?,
                }
            }
            if reply.epoch == replica.ledger.epoch() {
                return Ok(reply);
            }
            if reply.commits.is_empty() {
                return Err(untrusted_reply_error("it holds back changes that it has signed itself"));
            }
        }
    }

    /// Creates a pool owned by this account.
    pub async fn create_pool(&self, name: &str) -> Result<meta::Pool, ApiError> {
        let id = self.account_keys().await?.public().pool_id(random()?);
        let pool = self.register_pool(&id.0, rockpool_text::trim(name)).await?;
        ensure_pool_id(&pool, id)?;
        self.write_first_commit(id, &pool.name).await?;
        Ok(pool)
    }

    /// Writes the first commit of this account's pool if it is missing, since pool creation may have been interrupted.
    pub async fn write_first_commit(&self, pool: PoolId, name: &str) -> Result<(), ApiError> {
        let (key, login_name) = (self.home().must_account_keys()?.public(), self.home().must_session()?.login_name);
        let found = |ledger: &Ledger, reply: &LedgerReply| {
            let (pool_name, login_name) = (name.to_owned(), login_name.clone());
            ledger.people().is_empty().then_some(Action::Found {
                pool_name,
                sequencer_key: reply.sequencer_key,
                key,
                login_name,
            })
        };
        self.act_by(pool, &found).await.map(drop)
    }

    /// Creates an invite. Also returns its expiry, in microseconds since 1970 UTC.
    pub async fn make_invite(&self, pool: PoolId, uses: u32, ttl: Duration) -> Result<(Invite, i64), ApiError> {
        let (made, server) = (self.invite(&pool.0, uses, ttl).await?, self.home().must_server()?);
        let address = |address: &String| {
            ServerAddress { address: address.clone(), fingerprint: server.fingerprint.clone() }.to_string()
        };
        let ticket = made.invite[..].try_into().map_err(|_| untrusted_reply_error("its invite is malformed"))?;
        let invite = Invite {
            pool,
            ticket,
            server: server.addresses.first().map(address),
            secret: self.new_invite_secret(pool).await?,
            accounts_only: false,
        };
        let expires_at_ms = u64::try_from(made.expires_at_us / 1_000).unwrap_or_default();
        if let Err(error) =
            self.act_by(pool, &|ledger, _| Some(invite.derive_key(ledger).offer(uses, expires_at_ms))).await
        {
            // The invite's ticket was never given out, so revoking it on the cluster only removes it from the list of
            // invites.
            let _ = self.end_invite(&pool.0, &invite.id().0).await;
            return Err(error);
        }
        Ok((invite, made.expires_at_us))
    }

    /// Joins a pool, both on the cluster and in the ledger. Idempotent.
    pub async fn join_by(&self, invite: &Invite) -> Result<meta::Pool, ApiError> {
        if has_ledger(invite.pool) && !invite.is_for_ledgerless_pool() {
            // Check that this device has the account key before it uses up the invite's ticket.
            self.account_keys().await?;
        }
        let account = self.who_am_i().await?.account.filter(|account| account.kind() != meta::AccountKind::Guest);
        let pool = self.join(&invite.ticket).await?;
        ensure_pool_id(&pool, invite.pool)?;
        self.accept(invite, account.map(|account| account.login_name)).await?;
        Ok(pool)
    }

    /// Joins a pool's ledger after the cluster has accepted the ticket. `login_name` is `None` for a guest.
    pub async fn accept(&self, invite: &Invite, login_name: Option<String>) -> Result<(), ApiError> {
        let pool = invite.pool;
        if invite.is_for_ledgerless_pool() {
            return self.home().add_unsigned_pools([(pool, UnsignedPool::default())]);
        }
        if self.follow_pool_upgrade(pool, UpgradeEvidence::Invite(invite)).await? {
            let keys = self.account_keys().await?;
            self.act_by(pool, &|ledger, _| Some(invite.derive_key(ledger).accept(pool, &keys, login_name.clone())))
                .await?;
        }
        Ok(())
    }

    /// Revokes a device in the ledgers of all the account's pools. Returns the pools where that failed.
    pub async fn revoke_in_pools(&self, device: DeviceId) -> Result<Vec<(String, ApiError)>, ApiError> {
        // Include locally known pools, since the cluster may omit one on purpose.
        let (account, mut names) = (self.home().account_id()?, BTreeMap::new());
        for pool in self.home().pools_with_commits()? {
            let ledger = self.load_ledger_replica(pool)?.ledger;
            names.extend(ledger.member(account).map(|_| (pool, ledger.current_name().to_owned())));
        }
        for pool in self.pools().await? {
            names.insert(PoolId::try_from(&pool.pool_id[..]).map_err(untrusted_reply_error)?, pool.name);
        }
        let mut failed = Vec::new();
        for (pool, name) in names {
            failed.extend(self.act(pool, Action::Revoke(device)).await.err().map(|error| (name, error)));
        }
        Ok(failed)
    }

    /// Leaves every pool ledger in which this device can sign commits, or none if a pool would lose its last owner. An
    /// account deleted only on the cluster would still count in every vote.
    pub async fn leave_all_ledgers(&self) -> Result<(), ApiError> {
        let (device, account) = (self.device_keys()?, self.home().account_id()?);
        let (leave, mut pools) = (Action::Remove { account, since_ms: None }, Vec::new());
        for pool in self.pools().await? {
            let id = PoolId::try_from(&pool.pool_id[..]).map_err(untrusted_reply_error)?;
            let Ok(account) = self.home().commit_signing_keys(id) else { continue };
            let author = Author { device: &device, account: &account };
            match self.ledger(id).await?.draft(author, 0, leave.clone()) {
                Err(breach @ RuleViolation::LastOwner) => {
                    return Err(ApiError::new(ErrorCode::Invalid, format!("{}: {breach}", pool.name)));
                }
                drafted => pools.extend(drafted.ok().map(|_| id)),
            }
        }
        for pool in pools {
            self.act(pool, leave.clone()).await?;
        }
        Ok(())
    }

    /// Leaves a pool, through the ledger if this account is in it.
    pub async fn leave_pool(&self, pool: PoolId) -> Result<(), ApiError> {
        let account = self.home().account_id()?;
        let key = self.home().must_account_keys().ok().map(|keys| keys.public());
        // An upgrade that this device cannot verify must not prevent leaving.
        let ledger = match self.has_ledger(pool).await {
            Err(error) if error.code == ErrorCode::Denied => Ledger::new(pool),
            _ => self.ledger(pool).await?,
        };
        let is_listed = ledger.is_upgraded() && ledger.admits(self.device_keys()?.device_id());
        let can_sign = is_listed || ledger.member(account).is_some_and(|person| Some(person.key) == key);
        match can_sign {
            true => self.act(pool, Action::Remove { account, since_ms: None }).await.map(drop),
            false => self.leave(&pool.0).await,
        }
    }
}

fn ensure_pool_id(pool: &meta::Pool, id: PoolId) -> Result<(), ApiError> {
    (pool.pool_id == id.0[..]).then_some(()).ok_or_else(|| untrusted_reply_error("it returned a different pool"))
}

pub(super) fn untrusted_reply_error(why: impl std::fmt::Display) -> ApiError {
    ApiError::new(
        ErrorCode::Damaged,
        format!("the cluster's data for this pool does not match what its members signed: {why}. Ask its operator"),
    )
}
