//! The `Auth` service: signing up, logging in, refreshing tokens and logging out.
//!
//! A login first queues for a hashing permit, in a class that depends on how well the client is known. It then reads
//! the account and counts the attempt in one transaction, hashes the password outside any, and writes in a second one
//! that rechecks what may have changed. A wrong name and a wrong password cannot be distinguished by the response or
//! its timing.

use bytes::Bytes;
use rockpool_proto::AccountId;
use rockpool_proto::meta::v1::{self as wire, auth_server::Auth};
use tonic::{Request, Response, Status};

use super::Services;
use super::login_throttle::{self, ThrottleSubject};
use super::pools;
use crate::coordinators::EndReason;
use crate::database::{Backend, DbError, Refusal, RefusalKind, Tx};
use crate::meta::compat::unsigned_keys;
use crate::meta::model::{Account, Device, DeviceKind, KeyRecord, SessionId};
use crate::meta::passwords::ClientClass;
use crate::meta::secrets::{Challenger, DeviceProof};
use crate::meta::sessions::{self, RefreshOutcome, Tokens};
use crate::meta::{accounts, invites, schema, sign_up_invites, unlinked_devices, validate};
use crate::network::Network;
use crate::rate_limits::CallKind;

#[tonic::async_trait]
impl Auth for Services {
    async fn challenge(
        &self,
        _request: Request<wire::ChallengeRequest>,
    ) -> Result<Response<wire::ChallengeReply>, Status> {
        let challenge = self.challenger().challenge(&**self.database().environment());
        Ok(Response::new(wire::ChallengeReply { challenge: challenge.into() }))
    }

    async fn sign_up(&self, request: Request<wire::SignUpRequest>) -> Result<Response<wire::LoginReply>, Status> {
        let address = request.remote_addr().map(|address| Network::of(address.ip()));
        let request = request.into_inner();
        let login = validate::login_name(&request.login_name).map_err(DbError::from)?;
        let shown = if request.display_name.trim().is_empty() { &login.name } else { &request.display_name };
        let display_name = validate::display_name("display name", shown).map_err(DbError::from)?;
        let password = validate::new_password(&request.password).map_err(DbError::from)?;
        let claim = self.verify_device_claim(request.device).map_err(DbError::from)?;
        let invite = match request.invite.len() {
            0 => None,
            _ => Some(validate::bytes("invite", &request.invite).map_err(DbError::from)?),
        };
        self.must_allow_sign_up(invite.is_some()).await?;
        if let Some(invite) = &invite {
            // Check the invite before hashing the password, so that a forged invite costs no hash.
            let check = |tx: &mut Tx<'_>| match sign_up_invites::is_ticket(invite) {
                true => sign_up_invites::must_be_open(tx, invite),
                false => invites::find(tx, invite).map(drop),
            };
            self.database().transaction(check).await?;
        }
        let environment = self.database().environment();
        self.sign_ups().charge_sign_up(environment.wall_time(), address).map_err(DbError::from)?;
        let permit = self.hasher().acquire_permit(ClientClass::Unknown, address).await?;
        let password = self.hasher().hash(permit, &**environment, &password).await?;
        let account = AccountId(environment.random());
        let session = SessionId(environment.random());
        let tokens = Tokens::fresh(&**environment);
        let made = self.database().transaction(|tx| {
            accounts::insert_account(tx, account, &login, &display_name, &password)?;
            let (device, _) = accounts::admit_device(tx, account, &claim.proof, &claim.name, claim.kind)?;
            sessions::begin_session(tx, session, account, device.id, &tokens, address)?;
            let joined = match &invite {
                Some(invite) if sign_up_invites::is_ticket(invite) => {
                    sign_up_invites::use_once(tx, invite).map(|()| None)?
                }
                Some(invite) => Some(pools::join_with_invite(tx, invite, account)?),
                None => None,
            };
            Ok((accounts::account(tx, account)?, device, joined))
        });
        let (account, device, joined) = made.await?;
        self.coordinators().refresh(joined.iter().map(|pool| pool.id).collect());
        let reply = wire::LoginReply { pool: joined.map(Into::into), ..login_reply(account, device, &tokens) };
        Ok(Response::new(reply))
    }

    async fn login(&self, request: Request<wire::LoginRequest>) -> Result<Response<wire::LoginReply>, Status> {
        let address = request.remote_addr().map(|address| Network::of(address.ip()));
        let request = request.into_inner();
        let login = validate::login_name(&request.login_name).map_err(DbError::from)?;
        let password = validate::password(&request.password).map_err(DbError::from)?;
        let claim = self.verify_device_claim(request.device).map_err(DbError::from)?;

        let asked = self.database().transaction(|tx| {
            let account = accounts::account_to_log_in(tx, &login)?.map(|(id, _)| id);
            let subjects = throttle_subjects(tx, &login, account, &claim.proof, address)?;
            login_throttle::must_not_be_throttled(tx, &subjects)?;
            Ok((account, client_class(tx, &subjects, account, address)?))
        });
        let (account, client_class) = asked.await?;
        if let (Some(account), ClientClass::Device) = (account, client_class) {
            self.charge_rate_limit(CallKind::LogIn, account, claim.proof.id)?;
        }
        let permit = self.hasher().acquire_permit(client_class, address).await?;
        let counted = self.database().transaction(|tx| {
            let found = accounts::account_to_log_in(tx, &login)?;
            let subjects = throttle_subjects(tx, &login, found.as_ref().map(|(id, _)| *id), &claim.proof, address)?;
            login_throttle::count_attempt(tx, &subjects)?;
            Ok((found, subjects))
        });
        let (found, subjects) = counted.await?;
        let hash = found.as_ref().map(|(_, hash)| hash);
        let right = self.hasher().verify(permit, &password, hash).await?;
        let Some((account, checked)) = found.filter(|_| right) else {
            let text =
                "The login name or the password is wrong. Check both; after several wrong tries you will have to wait.";
            return Err(Refusal::new(RefusalKind::Unauthenticated, text).into());
        };

        let environment = self.database().environment();
        let session = SessionId(environment.random());
        let tokens = Tokens::fresh(&**environment);
        let begun = self.database().transaction(|tx| {
            let now = accounts::account_to_log_in(tx, &login)?;
            if now.is_none_or(|(id, hash)| id != account || hash != checked) {
                let text = "The password was changed while you logged in. Try again with the new one.";
                return Err(Refusal::new(RefusalKind::Unauthenticated, text).into());
            }
            login_throttle::refund_attempt(tx, &subjects)?;
            unlinked_devices::mark_if_new(tx, claim.proof.id)?;
            let (device, changed_pools) = accounts::admit_device(tx, account, &claim.proof, &claim.name, claim.kind)?;
            let withdrawn = sessions::begin_session(tx, session, account, device.id, &tokens, address)?;
            Ok((accounts::account(tx, account)?, device, withdrawn, changed_pools))
        });
        let (account, device, withdrawn, changed_pools) = begun.await?;
        self.coordinators().evict_withdrawn(withdrawn, EndReason::Expired);
        self.coordinators().refresh(changed_pools);
        Ok(Response::new(login_reply(account, device, &tokens)))
    }

    async fn refresh(&self, request: Request<wire::RefreshRequest>) -> Result<Response<wire::SessionTokens>, Status> {
        let token = request.into_inner().refresh_token;
        let owner = self.database().transaction(|tx| sessions::of_refresh_token(tx, &token));
        if let Some((account, device)) = owner.await? {
            self.charge_rate_limit(CallKind::Refresh, account, device)?;
        }
        let next = Tokens::fresh(&**self.database().environment());
        match self.database().transaction(|tx| sessions::refresh(tx, &token, &next)).await? {
            RefreshOutcome::Continued => Ok(Response::new(session_tokens(&next))),
            RefreshOutcome::Replayed(withdrawn) => {
                self.coordinators().evict_withdrawn(withdrawn, EndReason::Expired);
                let text = "This refresh token was used before, so somebody else may have it. \
                            Every session that came from it was ended. Log in again.";
                Err(Refusal::new(RefusalKind::Unauthenticated, text).into())
            }
        }
    }

    async fn logout(&self, request: Request<wire::LogoutRequest>) -> Result<Response<wire::LogoutReply>, Status> {
        let caller = self.authenticate(request.metadata()).await?;
        let ended = self.database().transaction(|tx| sessions::end(tx, caller.session, "logged out"));
        let withdrawn = ended.await?;
        self.coordinators().evict_withdrawn(withdrawn, EndReason::Expired);
        Ok(Response::new(wire::LogoutReply {}))
    }

    async fn who_am_i(&self, request: Request<wire::WhoAmIRequest>) -> Result<Response<wire::WhoAmIReply>, Status> {
        let caller = self.authenticate(request.metadata()).await?;
        let read = self.database().transaction(|tx| {
            Ok((accounts::account(tx, caller.account)?, accounts::own_device(tx, caller.account, caller.device)?))
        });
        let (account, device) = read.await?;
        Ok(Response::new(wire::WhoAmIReply { account: Some(account.into()), device: Some(device.into()) }))
    }
}

/// A device's validated name, kind and proof of its keys.
pub(super) struct VerifiedDevice {
    pub(super) proof: DeviceProof,
    pub(super) name: String,
    pub(super) kind: DeviceKind,
}

impl Services {
    pub(super) fn verify_device_claim(&self, claim: Option<wire::DeviceClaim>) -> Result<VerifiedDevice, Refusal> {
        let claim = claim.ok_or_else(|| {
            Refusal::new(RefusalKind::Invalid, "The device is missing. Send its name, keys, challenge and proof.")
        })?;
        let kind = claim.r#type().into();
        let name = validate::display_name("device's name", &claim.name)?;
        let signing_key = validate::bytes("device's signing key", &claim.signing_key)?;
        let now_us = self.database().environment().now_us();
        if let Some(proof) = unsigned_keys::verify_claim(self.challenger(), now_us, signing_key, &claim)? {
            return Ok(VerifiedDevice { proof, name, kind });
        }
        let record = claim.key_record.ok_or_else(|| {
            Refusal::new(
                RefusalKind::Invalid,
                "The record of the device's exchange key is missing. Sign one and send it.",
            )
        })?;
        let key_record = KeyRecord {
            number: record.number,
            exchange_key: validate::bytes("device's exchange key", &record.exchange_key)?,
            signature: validate::bytes("signature of the device's exchange key", &record.signature)?,
        };
        let proof = self.challenger().verify(now_us, &claim.challenge, signing_key, key_record, &claim.proof)?;
        Ok(VerifiedDevice { proof, name, kind })
    }
}

/// Returns the throttling counters that a login attempt is charged to.
fn throttle_subjects(
    tx: &mut Tx<'_>,
    login: &validate::LoginName,
    account: Option<AccountId>,
    proof: &DeviceProof,
    address: Option<Network>,
) -> Result<Vec<ThrottleSubject>, DbError> {
    let device = accounts::device(tx, proof.id)?;
    let known = device.is_some_and(|device| Some(device.account) == account && device.revoked_at_us.is_none());
    Ok(if known {
        vec![ThrottleSubject::Device(proof.id)]
    } else {
        vec![ThrottleSubject::Account(login.key.clone()), ThrottleSubject::Address(address)]
    })
}

/// Chooses a login's class in the password hashing queue.
fn client_class(
    tx: &mut Tx<'_>,
    subjects: &[ThrottleSubject],
    account: Option<AccountId>,
    address: Option<Network>,
) -> Result<ClientClass, DbError> {
    if matches!(subjects, [ThrottleSubject::Device(_)]) {
        return Ok(ClientClass::Device);
    }
    let (Some(account), Some(address)) = (account, address) else { return Ok(ClientClass::Unknown) };
    Ok(if sessions::has_logged_in_from(tx, account, address)? { ClientClass::Address } else { ClientClass::Unknown })
}

fn session_tokens(tokens: &Tokens) -> wire::SessionTokens {
    wire::SessionTokens {
        access_token: Bytes::copy_from_slice(&tokens.access),
        refresh_token: Bytes::copy_from_slice(&tokens.refresh),
        access_expires_at_us: tokens.access_expires_us,
        refresh_expires_at_us: tokens.refresh_expires_us,
    }
}

pub(super) fn login_reply(account: Account, device: Device, tokens: &Tokens) -> wire::LoginReply {
    wire::LoginReply {
        account: Some(account.into()),
        device: Some(device.into()),
        tokens: Some(session_tokens(tokens)),
        pool: None,
    }
}

/// Name of the cluster-wide secret that lets any node verify a challenge.
pub(super) const CHALLENGE_SECRET_NAME: &str = "auth.challenge_secret";

/// Creates the challenger from the cluster's shared secret.
pub(super) async fn load_challenger(database: &dyn Backend) -> Result<Challenger, DbError> {
    let secret = schema::cluster_secret(database, CHALLENGE_SECRET_NAME).await?;
    Ok(Challenger::new(secret))
}
