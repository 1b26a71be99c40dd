//! The cluster client: node failover, retries and token refresh.
//!
//! A call that never reached a node is tried on the next. A call whose reply was lost is retried only if it is
//! idempotent ([`Cluster::call_idempotent`]); otherwise the caller gets an error and the outcome is unknown.
//!
//! The tokens are refreshed shortly before the access token expires, or when a node rejects it. Several processes share
//! a home and a refresh token works only once, so the refresh runs under the home's session lock. A process that gets
//! the lock second uses the tokens that the first one saved.

use super::authority;
pub(super) use super::errors::status_to_error;
use super::errors::{login_error, overload_pause};
pub(super) use super::identity::DeviceIdentity;
use super::revocation::Standing;
use super::transport::{Channel, Incoming, Transport};
use crate::api::{ApiError, ErrorCode, Remedy};
use crate::home::password_form::trim_password;
use crate::home::{Home, LoginSession, Server};
use n0_future::time::{Duration, SystemTime};
use parking_lot::Mutex;
use rockpool_proto::PoolId;
use rockpool_proto::meta::v1 as meta;
use rockpool_proto::meta::v1::accounts_client::AccountsClient;
use rockpool_proto::meta::v1::auth_client::AuthClient;
use rockpool_proto::meta::v1::devices_client::DevicesClient;
use rockpool_text::trim;
use std::future::Future;
use std::sync::Arc;
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Status};
use zeroize::Zeroizing;

const RPC_TIMEOUT: Duration = Duration::from_secs(15);
/// How often an idempotent call is repeated after a refusal for overload, and the longest pause that is not left to the
/// caller.
const OVERLOAD_RETRIES_MAX: u32 = 2;
const OVERLOAD_PAUSE_MAX: Duration = Duration::from_secs(1);
/// The most node addresses that redirects can accumulate.
const ADDRESSES_MAX: usize = 96;
/// The remaining lifetime below which an access token is refreshed.
const REFRESH_BEFORE_US: i64 = 60_000_000;

/// A client of the cluster. Cheap to clone.
#[derive(Clone)]
pub struct Cluster {
    shared: Arc<Shared>,
}

struct Shared {
    home: Home,
    transport: Box<dyn Transport>,
    state: Mutex<State>,
}

struct State {
    server: Server,
    channel: Option<Channel>,
    doubted_lead_ms: i64,
}

impl Cluster {
    /// Creates a client for the cluster configured in `home`. Connects lazily.
    pub fn new(home: &Home, transport: impl Transport + 'static) -> Result<Cluster, ApiError> {
        let server = home.must_server()?;
        let state = Mutex::new(State { server, channel: None, doubted_lead_ms: 0 });
        Ok(Cluster { shared: Arc::new(Shared { home: home.clone(), transport: Box::new(transport), state }) })
    }

    pub fn home(&self) -> &Home {
        &self.shared.home
    }

    /// Returns how far the time in the last ledger reply was ahead of the one that its node trusts.
    pub(crate) fn doubted_lead_ms(&self) -> i64 {
        self.shared.state.lock().doubted_lead_ms
    }

    pub(super) fn set_doubted_lead_ms(&self, lead_ms: i64) {
        self.shared.state.lock().doubted_lead_ms = lead_ms;
    }

    /// Fetches the cluster's id, node addresses and CA, and stores them for later connections.
    pub async fn describe(&self) -> Result<meta::DescribeReply, ApiError> {
        let reply =
            self.call_unauthenticated(true, |channel| authority::describe(self.home(), channel, self.pinned())).await?;
        if self.home().pending_confirmation().is_some()
            && let Ok(token) = self.access_token(None).await
        {
            self.confirm_authority(&token).await;
        }
        let mut state = self.shared.state.lock();
        if self
            .home()
            .stored_entry_of(&state.server)
            .is_some_and(|stored| stored.fingerprint != state.server.fingerprint)
        {
            // The next connection is verified under the new CA.
            state.channel = None;
        }
        let mut addresses = reply.addresses.clone();
        for known in &state.server.addresses {
            // Retain addresses that the user entered, even if the nodes advertise other names.
            if !addresses.contains(known) && addresses.len() < 32 {
                addresses.push(known.clone());
            }
        }
        let cluster_id = hex::encode(&reply.cluster_id);
        let is_news = addresses.iter().any(|address| !state.server.addresses.contains(address));
        if is_news || cluster_id != state.server.cluster_id {
            state.server.addresses = addresses;
            state.server.cluster_id = cluster_id;
            self.shared.home.save_nodes(&state.server)?;
        }
        Ok(reply)
    }

    /// Returns the fingerprint of the CA under which the current connection was verified.
    fn pinned(&self) -> String {
        self.shared.state.lock().server.fingerprint.clone()
    }

    async fn confirm_authority(&self, token: &str) {
        if self.home().pending_confirmation().is_none() {
            return;
        }
        let confirm = |channel| authority::confirm(self.home(), channel, |it| Authorized::new(token).wrap_request(it));
        if let Err(status) = Box::pin(self.call_with_failover(false, confirm)).await {
            tracing::debug!(%status, "could not confirm the cluster's certificate authority");
        }
    }

    /// Creates an account with this device. With an `invite`, also joins that pool and returns it.
    pub async fn sign_up(
        &self,
        login_name: &str,
        display_name: &str,
        password: &str,
        device: &DeviceIdentity,
        invite: &[u8],
    ) -> Result<(LoginSession, Option<meta::Pool>), ApiError> {
        let challenge = self.fetch_challenge().await?;
        let request = meta::SignUpRequest {
            login_name: trim(login_name).into(),
            display_name: trim(display_name).into(),
            password: trim_password(password).to_string(),
            device: Some(device.signed_claim(challenge)),
            invite: invite.to_vec().into(),
        };
        // Record the pending sign-up locally first. The record survives a lost reply, and a retry that then fails
        // because the name is taken.
        self.home().record_pending_sign_up(login_name)?;
        let mut reply = self
            .call_with_failover(false, |channel| {
                let request = request.clone();
                async move { AuthClient::new(channel).sign_up(request).await.map(|reply| reply.into_inner()) }
            })
            .await
            .map_err(|status| match status.code() {
                // With an invite, `FailedPrecondition` may mean that the invite is no longer valid, rather than that
                // the device's key was rejected.
                Code::FailedPrecondition if invite.is_empty() => login_error(status),
                _ => status_to_error(status),
            })?;
        let pool = reply.pool.take();
        let session = self.store_login(reply).await?;
        self.home().finish_sign_up()?;
        self.renew_ticket().await;
        Ok((session, pool))
    }

    /// Logs this device in, adding it to the account when it is new.
    pub async fn login(
        &self,
        login_name: &str,
        password: &str,
        device: &DeviceIdentity,
    ) -> Result<LoginSession, ApiError> {
        let log_in = |password: Zeroizing<String>| async move {
            let device = Some(device.signed_claim(self.fetch_challenge().await?));
            let request =
                &meta::LoginRequest { login_name: trim(login_name).into(), password: password.to_string(), device };
            self.call_to_log_in(|channel| async move { AuthClient::new(channel).login(request.clone()).await }).await
        };
        let reply = self.with_password(password, log_in).await?.into_inner();
        let (session, home) = (self.store_login(reply).await?, self.home());
        // If this device created the account and is its only device ever, no account key can exist elsewhere.
        if home.has_begun_sign_up(&session.login_name)?
            && home.account_secret(home.account_id()?)?.is_none()
            && self.devices().await?.len() == 1
        {
            home.finish_sign_up()?;
        }
        self.renew_ticket().await;
        Ok(session)
    }

    /// Ends the login session, on the cluster and here.
    pub async fn logout(&self) -> Result<(), ApiError> {
        let ended = self
            .call_idempotent(|channel, request| async move {
                AuthClient::new(channel).logout(request.wrap_request(meta::LogoutRequest {})).await.map(|_| ())
            })
            .await;
        match ended {
            Ok(()) => {}
            Err(error) if error.code == ErrorCode::Denied => {} // the session had already ended
            Err(error) => return Err(error),
        }
        self.shared.home.forget_session()
    }

    /// Returns the account and device of the login session.
    pub async fn who_am_i(&self) -> Result<meta::WhoAmIReply, ApiError> {
        self.call_idempotent(|channel, request| async move {
            AuthClient::new(channel)
                .who_am_i(request.wrap_request(meta::WhoAmIRequest {}))
                .await
                .map(|reply| reply.into_inner())
        })
        .await
    }

    pub async fn devices(&self) -> Result<Vec<meta::Device>, ApiError> {
        let listed = self.call_idempotent(|channel, request| async move {
            let reply = DevicesClient::new(channel).list(request.wrap_request(meta::ListDevicesRequest {})).await?;
            Ok(reply.into_inner().devices)
        });
        let devices = listed.await?;
        // A revocation that this device has seen must come back with it after a restore.
        if devices.iter().any(|device| device.revoked_at_us != 0) {
            self.renew_ticket().await;
        }
        Ok(devices)
    }

    pub async fn rename_device(&self, device_id: &[u8], name: &str) -> Result<meta::Device, ApiError> {
        let message = meta::RenameDeviceRequest { device_id: device_id.to_vec().into(), name: trim(name).into() };
        self.call_idempotent(|channel, request| {
            let message = message.clone();
            async move {
                DevicesClient::new(channel).rename(request.wrap_request(message)).await.map(|reply| reply.into_inner())
            }
        })
        .await
    }

    /// Revokes a device. Idempotent.
    pub async fn revoke_device(&self, device_id: &[u8]) -> Result<meta::Device, ApiError> {
        let message = meta::RevokeDeviceRequest { device_id: device_id.to_vec().into() };
        let revoked = self.call_idempotent(|channel, request| {
            let message = message.clone();
            async move {
                DevicesClient::new(channel).revoke(request.wrap_request(message)).await.map(|reply| reply.into_inner())
            }
        });
        self.then_renew_ticket(revoked).await
    }

    /// Changes the account's password. With `end_others`, also ends the other devices' sessions. Returns the number of
    /// sessions ended.
    pub async fn change_password(&self, old: &str, new: &str, end_others: bool) -> Result<u32, ApiError> {
        if new != old {
            self.home().must_have_room_for_ticket()?;
        }
        let changed = self.with_password(old, |password| async move {
            // Setting the same password again verifies it, and must not change its form.
            let new_password = if new == old { password.to_string() } else { trim_password(new).to_string() };
            let message = &meta::ChangePasswordRequest {
                password: password.to_string(),
                new_password,
                end_other_sessions: end_others,
            };
            self.call_once(|channel, request| async move {
                let reply = AccountsClient::new(channel).change_password(request.wrap_request(message.clone())).await?;
                Ok(reply.into_inner().ended_sessions)
            })
            .await
        });
        self.then_renew_ticket(changed).await
    }

    /// Returns the time and origin of the account's logins, newest first.
    pub async fn logins(&self) -> Result<Vec<meta::AccountLogin>, ApiError> {
        self.call_idempotent(|channel, request| async move {
            let reply = AccountsClient::new(channel).logins(request.wrap_request(meta::LoginsRequest {})).await?;
            Ok(reply.into_inner().logins)
        })
        .await
    }

    /// Permanently deletes the account, and removes the local login session.
    pub async fn delete_account(&self, password: &str) -> Result<(), ApiError> {
        self.with_password(password, |password| async move {
            let message = &meta::DeleteAccountRequest { password: password.to_string() };
            self.call_once(|channel, request| async move {
                AccountsClient::new(channel).delete(request.wrap_request(message.clone())).await.map(drop)
            })
            .await
        })
        .await?;
        self.shared.home.set_account_deleted(true);
        self.shared.home.forget_session()
    }

    /// Opens a signalling stream on the first node that responds. The first message in `outgoing` must be `Open`.
    pub(super) async fn open_signalling_stream(
        &self,
        pool: PoolId,
        outgoing: tokio::sync::mpsc::Receiver<meta::ToCluster>,
    ) -> Result<Incoming, ApiError> {
        let token = self.token_for_stream(pool).await?;
        let channel = self.connect_to_any_node().await?;
        let mut request = Request::new(outgoing);
        add_bearer_token(&mut request, &token);
        let reply = n0_future::time::timeout(RPC_TIMEOUT, self.shared.transport.attach(channel, request)).await;
        match reply {
            Ok(Ok(incoming)) => Ok(incoming),
            Ok(Err(status)) if status.code() == Code::Unauthenticated => {
                // Refresh the token for the caller's next attempt.
                Err(self.renew_token_for_stream(&token).await)
            }
            Ok(Err(status)) => {
                self.switch_node_if_unreachable(&status);
                Err(status_to_error(status))
            }
            Err(_) => {
                self.switch_node();
                Err(ApiError::new(ErrorCode::Unavailable, "the node did not respond in time"))
            }
        }
    }

    /// Refreshes the session's tokens if due. An open stream needs no token, but an unused refresh token expires, and
    /// the stream could then not reconnect.
    pub(super) async fn refresh_session(&self) -> Result<(), ApiError> {
        self.access_token(None).await.map(drop)
    }

    /// Drops the current connection, so that the next call tries another node.
    pub(super) fn switch_node(&self) {
        let mut state = self.shared.state.lock();
        state.channel = None;
        if state.server.addresses.len() > 1 {
            state.server.addresses.rotate_left(1);
        }
    }

    /// Returns the transport, and the address of the node in use.
    pub(super) fn transport_and_node(&self) -> (&dyn Transport, String) {
        (&*self.shared.transport, self.shared.state.lock().server.addresses.first().cloned().unwrap_or_default())
    }

    pub(super) fn can_choose_node(&self) -> bool {
        self.shared.transport.can_choose_node()
    }

    /// Makes the node at `address` the one in use. If it can't be reached, nothing changes.
    pub(super) async fn move_to_node(&self, address: String) -> Result<(), ApiError> {
        let unreachable = |reason: String| ApiError::new(ErrorCode::Unavailable, format!("{address}: {reason}"));
        let channel = self.shared.transport.connect(&address).await.map_err(unreachable)?;
        let mut state = self.shared.state.lock();
        state.channel = Some(channel);
        state.server.addresses.retain(|known| *known != address);
        state.server.addresses.insert(0, address);
        state.server.addresses.truncate(ADDRESSES_MAX);
        if let Err(error) = self.shared.home.save_nodes(&state.server) {
            tracing::debug!(%error, "could not store the cluster's node list");
        }
        Ok(())
    }

    pub(super) async fn fetch_challenge(&self) -> Result<Vec<u8>, ApiError> {
        self.call_unauthenticated(true, |channel| async move {
            let reply = AuthClient::new(channel).challenge(meta::ChallengeRequest {}).await?;
            Ok(reply.into_inner().challenge.to_vec())
        })
        .await
    }

    pub(super) async fn store_login(&self, reply: meta::LoginReply) -> Result<LoginSession, ApiError> {
        let (Some(account), Some(device), Some(tokens)) = (reply.account, reply.device, reply.tokens) else {
            return Err(ApiError::new(
                ErrorCode::Internal,
                "the cluster's answer lacks the account, the device or the tokens",
            ));
        };
        let session = LoginSession {
            account_id: hex::encode(&account.account_id),
            login_name: account.login_name,
            display_name: account.display_name,
            device_id: hex::encode(&device.device_id),
            device_name: device.name,
            access_token: hex::encode(&tokens.access_token),
            refresh_token: hex::encode(&tokens.refresh_token),
            access_expires_at_us: local_expiry_us(tokens.access_expires_at_us),
        };
        let _held = self.shared.home.lock_session().await?;
        self.shared.home.save_session(&session)?;
        Ok(session)
    }

    /// Makes an idempotent call, retrying on other nodes.
    pub(super) async fn call_idempotent<T, F>(&self, call: impl Fn(Channel, Authorized) -> F) -> Result<T, ApiError>
    where
        F: Future<Output = Result<T, Status>>,
    {
        self.call_with_access_token(true, call).await
    }

    /// Makes a non-idempotent call, which is not retried once sent.
    pub(super) async fn call_once<T, F>(&self, call: impl Fn(Channel, Authorized) -> F) -> Result<T, ApiError>
    where
        F: Future<Output = Result<T, Status>>,
    {
        self.call_with_access_token(false, call).await
    }

    async fn call_with_access_token<T, F>(
        &self,
        repeatable: bool,
        call: impl Fn(Channel, Authorized) -> F,
    ) -> Result<T, ApiError>
    where
        F: Future<Output = Result<T, Status>>,
    {
        let mut token = self.access_token(None).await?;
        let (mut is_renewed, mut retries_left) = (false, if repeatable { OVERLOAD_RETRIES_MAX } else { 0 });
        loop {
            let attempt = match self.resync_once(&token).await {
                Ok(()) => self.call_with_failover(repeatable, |channel| call(channel, Authorized::new(&token))).await,
                Err(status) => Err(status),
            };
            match attempt {
                Err(status) if status.code() == Code::Unauthenticated && !is_renewed => {
                    is_renewed = true;
                    token = self.access_token(Some(&token)).await?;
                }
                Ok(reply) => {
                    self.confirm_authority(&token).await;
                    return Ok(reply);
                }
                Err(status) => match overload_pause(&status, getrandom::u64().unwrap_or_default()) {
                    Some(pause) if retries_left > 0 && pause <= OVERLOAD_PAUSE_MAX => {
                        retries_left -= 1;
                        n0_future::time::sleep(pause).await;
                    }
                    _ => return Err(status_to_error(status)),
                },
            }
        }
    }

    /// Makes a call without authentication.
    pub(super) async fn call_unauthenticated<T, F>(
        &self,
        repeatable: bool,
        call: impl Fn(Channel) -> F,
    ) -> Result<T, ApiError>
    where
        F: Future<Output = Result<T, Status>>,
    {
        self.call_with_failover(repeatable, call).await.map_err(status_to_error)
    }

    /// Makes an idempotent call that logs this device in to an existing account.
    pub(super) async fn call_to_log_in<T, F>(&self, call: impl Fn(Channel) -> F) -> Result<T, ApiError>
    where
        F: Future<Output = Result<T, Status>>,
    {
        Box::pin(self.return_ticket()).await?;
        match self.call_with_failover(true, call).await {
            // A suspended or expired account is refused with the same code as a revoked device.
            Err(status) if status.code() == Code::PermissionDenied => match self.erase_keys_if_revoked().await? {
                Standing::NotRevoked => Err(status_to_error(status)),
                Standing::Unknown => Err(login_error(status)),
            },
            outcome => outcome.map_err(login_error),
        }
    }

    pub(super) async fn call_with_failover<T, F>(
        &self,
        repeatable: bool,
        call: impl Fn(Channel) -> F,
    ) -> Result<T, Status>
    where
        F: Future<Output = Result<T, Status>>,
    {
        let rounds = if repeatable { 3 } else { 1 };
        let mut outcome = Err(Status::unavailable("no node was asked"));
        for _ in 0..rounds {
            let channel = match self.connect_to_any_node().await {
                Ok(channel) => channel,
                Err(error) => return Err(Status::unavailable(error.message)),
            };
            outcome = match n0_future::time::timeout(RPC_TIMEOUT, call(channel)).await {
                Ok(outcome) => outcome,
                Err(_) => Err(Status::deadline_exceeded("the node did not respond in time")),
            };
            match &outcome {
                Err(status) if matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded | Code::Aborted) => {
                    self.switch_node_if_unreachable(status);
                }
                _ => return outcome,
            }
        }
        outcome
    }

    fn switch_node_if_unreachable(&self, status: &Status) {
        if matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded | Code::Unknown | Code::Cancelled) {
            self.switch_node();
        }
    }

    /// Returns a connection to the first node in the list that accepts one.
    async fn connect_to_any_node(&self) -> Result<Channel, ApiError> {
        let addresses = {
            let mut state = self.shared.state.lock();
            if let Some(channel) = &state.channel {
                return Ok(channel.clone());
            }
            if let Some(stored) = self.shared.home.stored_entry_of(&state.server) {
                state.server.fingerprint.clone_from(&stored.fingerprint);
                state.server.authority_pem.clone_from(&stored.authority_pem);
                merge_stored_addresses(&mut state.server, stored);
            }
            state.server.addresses.clone()
        };
        let mut reasons = Vec::new();
        for (position, address) in addresses.iter().enumerate() {
            match self.shared.transport.connect(address).await {
                Ok(channel) => {
                    if self.shared.transport.has_seen_new_authority() {
                        let described = Box::pin(authority::describe(self.home(), channel.clone(), self.pinned()));
                        let _ = n0_future::time::timeout(RPC_TIMEOUT, described).await;
                    }
                    let mut state = self.shared.state.lock();
                    if state.server.addresses.get(position) == Some(address) {
                        state.server.addresses.rotate_left(position);
                    }
                    state.channel = Some(channel.clone());
                    return Ok(channel);
                }
                Err(reason) => reasons.push(format!("{address}: {reason}")),
            }
        }
        Err(ApiError::new(
            ErrorCode::Unavailable,
            format!(
                "no node of the cluster can be reached ({}). Chat and transfers on direct links continue; logging \
                 in, joining and inviting wait until it is back",
                reasons.join("; ")
            ),
        ))
    }

    /// Returns an access token that is not about to expire, refreshing it if needed. `refused` is a token that a node
    /// rejected.
    pub(super) async fn access_token(&self, refused: Option<&str>) -> Result<String, ApiError> {
        let usable = |session: &LoginSession| {
            Some(session.access_token.as_str()) != refused
                && session.access_expires_at_us - now_us() > REFRESH_BEFORE_US
        };
        let session = self.shared.home.must_session()?;
        if usable(&session) {
            return Ok(session.access_token);
        }
        let held = self.shared.home.lock_session().await?;
        let mut session = self.shared.home.must_session()?;
        if usable(&session) {
            return Ok(session.access_token);
        }
        let refresh_token = hex::decode(&session.refresh_token).unwrap_or_default();
        let refresh = || {
            self.call_with_failover(false, |channel| {
                let request = meta::RefreshRequest { refresh_token: refresh_token.clone().into() };
                async move { AuthClient::new(channel).refresh(request).await.map(|reply| reply.into_inner()) }
            })
        };
        let mut renewed = refresh().await;
        if renewed.as_ref().is_err_and(|status| status.code() == Code::Unauthenticated)
            && let Some(resumed) = Box::pin(self.resume_session(&session)).await?
        {
            (session, renewed) = (resumed, refresh().await);
        }
        let tokens = match renewed {
            Ok(tokens) => tokens,
            Err(status) if status.code() == Code::Unauthenticated => {
                self.erase_keys_if_revoked().await?;
                // Nodes give the reason only as text.
                if status.message().starts_with("This account was deleted") {
                    self.shared.home.set_account_deleted(true);
                    return Err(Home::deleted_account_error());
                }
                let cause = format!("the login session has ended ({})", status.message());
                let advice = format!(". Run: rockpool login {}", session.login_name);
                return Err(ApiError::new(ErrorCode::Denied, cause).with_remedy(Remedy::LogIn, &advice));
            }
            Err(status) => return Err(status_to_error(status)),
        };
        let session = LoginSession {
            access_token: hex::encode(&tokens.access_token),
            refresh_token: hex::encode(&tokens.refresh_token),
            access_expires_at_us: local_expiry_us(tokens.access_expires_at_us),
            ..session
        };
        self.shared.home.save_session(&session)?;
        drop(held);
        Ok(session.access_token)
    }
}

/// Wraps a message in a request that carries the access token.
pub(super) struct Authorized {
    token: String,
}

impl Authorized {
    pub(super) fn new(token: &str) -> Authorized {
        Authorized { token: token.to_owned() }
    }

    pub(super) fn wrap_request<T>(self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        add_bearer_token(&mut request, &self.token);
        request
    }
}

fn add_bearer_token<T>(request: &mut Request<T>, token: &str) {
    let mut value: MetadataValue<_> = format!("Bearer {token}").parse().expect("hex is valid in a header");
    value.set_sensitive(true);
    request.metadata_mut().insert("authorization", value);
}

/// Returns when a new token expires by this device's clock. A fast clock would otherwise renew it for every call, until
/// the cluster's rate limit. Guessing late does no harm, since a rejected token is renewed.
fn local_expiry_us(by_cluster_us: i64) -> i64 {
    const USE_MIN_US: i64 = 10 * 60 * 1_000_000;
    by_cluster_us.max(now_us().saturating_add(REFRESH_BEFORE_US + USE_MIN_US))
}

fn now_us() -> i64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_micros()).unwrap_or(i64::MAX)
}

/// Merges in node addresses that another process has stored meanwhile. After a cluster moves, the user runs `server
/// add` again while the process with the open pool is still trying to reconnect.
fn merge_stored_addresses(server: &mut Server, mut stored: Server) {
    if stored.fingerprint == server.fingerprint {
        stored.addresses.retain(|address| !server.addresses.contains(address));
        // New addresses go first, because the known ones are failing.
        server.addresses.splice(0..0, stored.addresses);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(fingerprint: &str, addresses: &[&str]) -> Server {
        Server {
            addresses: addresses.iter().map(|address| address.to_string()).collect(),
            fingerprint: fingerprint.into(),
            authority_pem: String::new(),
            cluster_id: String::new(),
        }
    }

    #[test]
    fn new_token_is_usable_on_a_fast_clock() {
        assert!(local_expiry_us(now_us() - 3_600_000_000) - now_us() > REFRESH_BEFORE_US);
    }

    #[test]
    fn merges_new_addresses_only_for_the_same_cluster() {
        let mut known = server("aa", &["old:1"]);
        merge_stored_addresses(&mut known, server("aa", &["new:1", "old:1"]));
        assert_eq!(known.addresses, ["new:1", "old:1"]);
        merge_stored_addresses(&mut known, server("bb", &["stranger:1"]));
        assert_eq!(known.addresses, ["new:1", "old:1"]);
    }
}
