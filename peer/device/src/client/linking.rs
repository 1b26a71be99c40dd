//! Device linking: exchanges the messages of [`rockpool_seal::link`] through a mailbox on the cluster.
//!
//! The new device sends its id and name; the existing device returns the account's id and secret, and the main settings.

use std::time::Duration;

use n0_future::time::Instant;
use rockpool_proto::limits::{DEVICE_LINK_MESSAGE_BYTES_MAX, DEVICE_LINK_SECONDS};
use rockpool_proto::meta::v1::links_client::LinksClient;
use rockpool_proto::meta::v1::{FinishLinkRequest, LinkState, LinkStep};
use rockpool_proto::{AccountId, DeviceId};
use rockpool_seal::link::{LinkBroken, LinkCode, Newcomer, Protocol, Sponsor};
use rockpool_trust::identity::device_id_of;
use tonic::{Request, Status};
use zeroize::Zeroizing;

use super::Channel;
use super::cluster::{Cluster, DeviceIdentity};
use crate::api::{ApiError, ErrorCode, Remedy};
use crate::home::{LoginSession, random};

/// The initial interval for polling the mailbox. It grows while waiting for the user.
const POLL_INTERVAL_INITIAL: Duration = Duration::from_millis(20);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// How long the existing device waits for the new one, whose reply needs no user input.
const NEW_DEVICE_REPLY_TIMEOUT: Duration = Duration::from_secs(30);
/// What the credentials and the encryption leave of the last message.
const SETTINGS_BYTES: usize = DEVICE_LINK_MESSAGE_BYTES_MAX - 96;

#[derive(Clone, Copy)]
enum Step {
    Begin,
    Answer,
    Reveal,
    Grant(DeviceId),
    Look,
    Cancel,
}

/// One device's handle on the linking mailbox.
struct Mailbox<'a> {
    cluster: &'a Cluster,
    slot: [u8; 32],
    /// The new device's credential for the linking mailbox. The existing device uses its login session instead.
    token: Option<[u8; 32]>,
}

impl From<LinkBroken> for ApiError {
    fn from(broken: LinkBroken) -> ApiError {
        link_failed(ErrorCode::Denied, format!("{broken}. The code is used up"))
    }
}

fn link_failed(code: ErrorCode, cause: impl Into<String>) -> ApiError {
    ApiError::new(code, cause).with_remedy(Remedy::RestartLink, ". Begin again on the new device: rockpool device link")
}

impl Cluster {
    /// Links this new device: shows a code and waits for confirmation, then stores the session and the account key.
    /// Linking is cancelled if `show` completes before the code is entered.
    pub async fn link<F: Future<Output = ()>>(
        &self,
        device: &DeviceIdentity,
        show: impl FnOnce(&LinkCode) -> F,
    ) -> Result<LoginSession, ApiError> {
        let code = LinkCode::new(random()?);
        let deadline = Instant::now() + Duration::from_secs(DEVICE_LINK_SECONDS.into());
        // The other device may be of an earlier release, so both key exchanges are offered.
        let cpace = PendingLink::open(self, Protocol::Cpace, &code).await?;
        let legacy = PendingLink::open(self, Protocol::Legacy, &code).await?;
        let (protocol, answered) = tokio::select! {
            answered = cpace.mailbox.wait_for_next_step(&cpace.opened, deadline) => (Protocol::Cpace, answered),
            answered = legacy.mailbox.wait_for_next_step(&legacy.opened, deadline) => (Protocol::Legacy, answered),
            () = show(&code) => {
                cpace.mailbox.cancel().await;
                legacy.mailbox.cancel().await;
                return Err(ApiError::new(ErrorCode::Cancelled, "the code is no longer shown"));
            }
        };
        // Only one of the two key exchanges continues, so that an attacker gets only one guess at the link code.
        let (PendingLink { mailbox, newcomer, .. }, unused) = match protocol {
            Protocol::Cpace => (cpace, legacy),
            Protocol::Legacy => (legacy, cpace),
        };
        unused.mailbox.cancel().await;
        let introduction = [&device_id_of(&device.signing_key).0, device.name.as_bytes()].concat();
        let (newcomer, reveal) = newcomer.reveal_taking_settings(&answered?.message, &introduction)?;
        let granted = mailbox.wait_for_next_step(&mailbox.send_step(Step::Reveal, &reveal).await?, deadline).await?;
        let credentials = newcomer.accept(&granted.message)?;
        let (account, secret) = credentials.split_first_chunk().ok_or(LinkBroken)?;
        let (secret, settings) = secret.split_first_chunk().ok_or(LinkBroken)?;

        let request = &FinishLinkRequest {
            link: Some(mailbox.base_request()),
            device: Some(device.signed_claim(self.fetch_challenge().await?)),
        };
        let finish = |channel| async move { LinksClient::new(channel).finish(request.clone()).await };
        let login = self.call_unauthenticated(false, finish).await?.into_inner();
        if login.account.as_ref().is_none_or(|named| named.account_id != account[..]) {
            return Err(LinkBroken.into());
        }
        self.home().save_account_secret(AccountId(*account), secret)?;
        self.home().merge_packed_settings(settings)?;
        self.then_renew_ticket(self.store_login(login)).await
    }

    /// Confirms a link from the existing device. `approve` gets the new device's name before any secret is sent.
    /// Returns the new device's id and name.
    pub async fn confirm_link<F: Future<Output = Result<(), ApiError>>>(
        &self,
        code: &LinkCode,
        approve: impl FnOnce(String) -> F,
    ) -> Result<(DeviceId, String), ApiError> {
        let account = self.account_keys().await?;
        let (mailbox, sponsor, answered) = match self.answer_key_exchange(Protocol::Cpace, code).await {
            // A new device of an earlier release opens no CPace mailbox.
            Err(error) if error.code == ErrorCode::NotFound => self.answer_key_exchange(Protocol::Legacy, code).await?,
            answered => answered?,
        };
        let granted = async {
            let revealed = mailbox.wait_for_next_step(&answered, Instant::now() + NEW_DEVICE_REPLY_TIMEOUT).await?;
            let (sponsor, introduction) = sponsor.check(&answered.commitment, &revealed.message)?;
            let (device, name) = introduction.split_first_chunk().ok_or(LinkBroken)?;
            let (device, name) = (DeviceId(*device), String::from_utf8_lossy(name).into_owned());
            approve(name.clone()).await?;
            // A damaged file of settings must not keep the user from moving to another device.
            let settings = self.home().pack_settings(SETTINGS_BYTES).ok().filter(|_| sponsor.may_add_settings());
            let credentials =
                Zeroizing::new([&account.id().0[..], account.secret(), &settings.unwrap_or_default()].concat());
            mailbox.send_step(Step::Grant(device), &sponsor.grant(&credentials)).await.map(|_| (device, name))
        };
        let granted = granted.await;
        match &granted {
            Ok((device, _)) => self.share_secrets(Some(*device)).await,
            // Cancel so that the new device stops waiting.
            Err(_) => mailbox.cancel().await,
        }
        granted
    }

    /// Answers one key exchange: sends the existing device's public key share to the link code's mailbox.
    async fn answer_key_exchange(
        &self,
        protocol: Protocol,
        code: &LinkCode,
    ) -> Result<(Mailbox<'_>, Sponsor, LinkState), ApiError> {
        let mailbox = Mailbox { cluster: self, slot: code.mailbox(protocol), token: None };
        let (sponsor, answer) = Sponsor::new(protocol, code, random()?);
        let answered = mailbox.send_step(Step::Answer, &answer).await?;
        Ok((mailbox, sponsor, answered))
    }
}

/// A key exchange that the new device has started, and that waits for an answer.
struct PendingLink<'a> {
    mailbox: Mailbox<'a>,
    newcomer: Newcomer,
    opened: LinkState,
}

impl<'a> PendingLink<'a> {
    async fn open(cluster: &'a Cluster, protocol: Protocol, code: &LinkCode) -> Result<PendingLink<'a>, ApiError> {
        let mailbox = Mailbox { cluster, slot: code.mailbox(protocol), token: Some(random()?) };
        let (newcomer, first) = Newcomer::new(protocol, code, random()?);
        let opened = mailbox.send_step(Step::Begin, &first).await?;
        Ok(PendingLink { mailbox, newcomer, opened })
    }
}

impl Mailbox<'_> {
    fn base_request(&self) -> LinkStep {
        let token = self.token.map(Vec::from).unwrap_or_default();
        LinkStep { slot: self.slot.to_vec().into(), token: token.into(), ..LinkStep::default() }
    }

    async fn send_step(&self, step: Step, message: &[u8]) -> Result<LinkState, ApiError> {
        let mut sent = LinkStep { message: message.to_vec().into(), ..self.base_request() };
        if let Step::Grant(device) = step {
            sent.device_id = device.0.to_vec().into();
        }
        match self.token {
            Some(_) => {
                self.cluster
                    .call_unauthenticated(false, |channel| call_step_rpc(channel, step, Request::new(sent.clone())))
                    .await
            }
            None => {
                self.cluster
                    .call_once(|channel, request| call_step_rpc(channel, step, request.wrap_request(sent.clone())))
                    .await
            }
        }
    }

    /// Deletes the linking mailbox. If the call fails, the mailbox expires on its own.
    async fn cancel(&self) {
        self.send_step(Step::Cancel, &[]).await.ok();
    }

    /// Polls the linking mailbox until the other device has sent its next message, tolerating node failures.
    async fn wait_for_next_step(&self, after: &LinkState, deadline: Instant) -> Result<LinkState, ApiError> {
        let mut pause = POLL_INTERVAL_INITIAL;
        while Instant::now() < deadline {
            n0_future::time::sleep(pause).await;
            match self.send_step(Step::Look, &[]).await {
                Ok(state) if state.steps > after.steps => return Ok(state),
                Err(error) if error.code != ErrorCode::Unavailable => return Err(error),
                _ => pause = POLL_INTERVAL_MAX.min(pause * 3 / 2),
            }
        }
        Err(link_failed(ErrorCode::Unavailable, "the other device has not answered in time"))
    }
}

async fn call_step_rpc(channel: Channel, step: Step, request: Request<LinkStep>) -> Result<LinkState, Status> {
    let mut links = LinksClient::new(channel);
    let reply = match step {
        Step::Begin => links.begin(request).await,
        Step::Answer => links.answer(request).await,
        Step::Reveal => links.reveal(request).await,
        Step::Grant(_) => links.grant(request).await,
        Step::Look => links.look(request).await,
        Step::Cancel => links.cancel(request).await,
    };
    Ok(reply?.into_inner())
}
