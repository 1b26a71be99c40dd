//! The calls that make accounts and pools, and those to ledgers and mailboxes.
//!
//! The devices are guests, since hashing a password for each would take most of a run. Each pool has a founder with a
//! password, who never connects to it.

use super::device::{Device, OPERATION_TIMEOUT};
use super::workers::DEVICES_PER_POOL;
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use prost::Message as _;
use rockpool_proto::meta::v1 as meta;
use rockpool_proto::meta::v1::auth_client::AuthClient;
use rockpool_proto::meta::v1::ledgers_client::LedgersClient;
use rockpool_proto::meta::v1::mailbox_client::MailboxClient;
use rockpool_proto::meta::v1::pools_client::PoolsClient;
use rockpool_proto::meta::v1::profiles_client::ProfilesClient;
use rockpool_proto::peer::v1::{Entry, EntryHeader, EntryKind};
use rockpool_proto::{AccountId, PoolId};
use rockpool_trust::identity::SigningContext;
use rockpool_trust::{
    AccountKeys, Action, Author, DeviceKeys, InviteId, InviteKey, Ledger, LedgerReply, LedgerRequest, Rekey, Rules,
    header_hash,
};
use std::cell::RefCell;
use std::time::{Duration, Instant, SystemTime};
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

const PASSWORD: &str = "of a benchmark";
const POOL_NAME: &str = "bench";
const GROUP_INFO: &[u8] = b"the group info of a benchmark";
const MAILBOX_ENTRIES: u64 = 3;
const MAILBOX_BODY_BYTES: usize = 256;
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The durations of the operations of one step.
#[derive(Default)]
pub(super) struct Latencies(pub(super) RefCell<Vec<u64>>);

impl Latencies {
    pub(super) async fn time<T>(&self, operation: impl Future<Output = Result<T>>) -> Result<T> {
        let began = Instant::now();
        let done = operation.await?;
        self.0.borrow_mut().push(began.elapsed().as_micros() as u64);
        Ok(done)
    }
}

/// Makes a call, and repeats it while the cluster asks for that.
async fn call_patiently<T, F>(call: impl Fn() -> F) -> Result<T>
where
    F: Future<Output = Result<Response<T>, Status>>,
{
    let attempts = async {
        loop {
            match call().await {
                Err(status) if matches!(status.code(), Code::ResourceExhausted | Code::Aborted | Code::Unavailable) => {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                outcome => break outcome,
            }
        }
    };
    let reply = tokio::time::timeout(OPERATION_TIMEOUT, attempts).await.context("a call kept being refused")?;
    Ok(reply?.into_inner())
}

/// Returns whether the node has the mailbox service, which earlier releases lack.
pub(super) async fn has_mailboxes(channel: &Channel) -> bool {
    let reply = MailboxClient::new(channel.clone()).exchange(meta::MailboxRequest::default()).await;
    !reply.is_err_and(|status| status.code() == Code::Unimplemented)
}

fn random_secret() -> Result<[u8; 32]> {
    let mut secret = [0; 32];
    getrandom::fill(&mut secret).map_err(|error| anyhow::anyhow!("no random bytes: {error}"))?;
    Ok(secret)
}

async fn signed_claim(channel: &Channel, keys: &DeviceKeys) -> Result<Option<meta::DeviceClaim>> {
    let fetch = || async move { AuthClient::new(channel.clone()).challenge(meta::ChallengeRequest {}).await };
    let (challenge, exchange_key) = (call_patiently(fetch).await?.challenge, [9; 32]);
    let signature = keys.sign_exchange_key(1, &exchange_key).to_vec().into();
    Ok(Some(meta::DeviceClaim {
        name: "bench".into(),
        signing_key: keys.public().as_bytes().to_vec().into(),
        proof: keys.registration_proof(&challenge, &exchange_key).to_vec().into(),
        challenge,
        key_record: Some(meta::KeyRecord { number: 1, exchange_key: exchange_key.to_vec().into(), signature }),
        ..meta::DeviceClaim::default()
    }))
}

/// An account with one device that is logged in.
pub(super) struct Account {
    device: DeviceKeys,
    keys: AccountKeys,
    login_name: String,
    bearer: AsciiMetadataValue,
}

impl Account {
    fn new(secret: &[u8; 32], login: &meta::LoginReply) -> Result<Account> {
        let (account, tokens) = login.account.as_ref().zip(login.tokens.as_ref()).context("an account and tokens")?;
        Ok(Account {
            device: DeviceKeys::from_secret(secret),
            keys: AccountKeys::new(AccountId::try_from(&account.account_id[..])?, secret),
            login_name: account.login_name.clone(),
            bearer: format!("Bearer {}", hex::encode(&tokens.access_token)).parse()?,
        })
    }

    pub(super) async fn sign_up(channel: &Channel, login_name: String) -> Result<Account> {
        let secret = random_secret()?;
        let device = signed_claim(channel, &DeviceKeys::from_secret(&secret)).await?;
        let request = &meta::SignUpRequest { login_name, password: PASSWORD.into(), device, ..Default::default() };
        let sign_up = || async move { AuthClient::new(channel.clone()).sign_up(request.clone()).await };
        Account::new(&secret, &call_patiently(sign_up).await?)
    }

    /// Logs in again, which ends the session that the other methods use.
    pub(super) async fn log_in(&self, channel: &Channel) -> Result<()> {
        let device = signed_claim(channel, &self.device).await?;
        let request = &meta::LoginRequest { login_name: self.login_name.clone(), password: PASSWORD.into(), device };
        let log_in = || async move { AuthClient::new(channel.clone()).login(request.clone()).await };
        call_patiently(log_in).await.map(drop)
    }

    fn authorized<T: Clone>(&self, message: &T) -> Request<T> {
        let mut request = Request::new(message.clone());
        request.metadata_mut().insert("authorization", self.bearer.clone());
        request
    }
}

/// A pool and its devices.
pub(super) struct Pool {
    pub(super) number: usize,
    pub(super) id: PoolId,
    pub(super) devices: Vec<Device>,
    guests: Vec<Account>,
    invite: Bytes,
    ledger: LedgerCopy,
}

/// A pool's ledger, and the connection over which it is written.
struct LedgerCopy {
    pool: PoolId,
    channel: Channel,
    ledger: Ledger,
}

impl LedgerCopy {
    async fn exchange(&self, caller: &Account, request: LedgerRequest) -> Result<LedgerReply> {
        let request = &LedgerRequest { after: self.ledger.epoch(), ..request }.to_wire(self.pool);
        let channel = &self.channel;
        let exchange = || async move { LedgersClient::new(channel.clone()).exchange(caller.authorized(request)).await };
        Ok(LedgerReply::from_wire(call_patiently(exchange).await?)?)
    }

    async fn commit(&mut self, author: &Account, action: Action) -> Result<()> {
        let now_ms = SystemTime::UNIX_EPOCH.elapsed()?.as_millis() as u64;
        let group_info = Bytes::from_static(if matches!(action, Action::Rekey(_)) { GROUP_INFO } else { &[] });
        let commit =
            Some(self.ledger.draft(Author { device: &author.device, account: &author.keys }, now_ms, action)?);
        let reply = self.exchange(author, LedgerRequest { commit, group_info, ..LedgerRequest::default() }).await?;
        self.ledger.append(reply.commits.first().context("the commit was not ordered")?)?;
        Ok(())
    }
}

impl Pool {
    /// Creates a pool, and an invite for its devices.
    pub(super) async fn create(channel: &Channel, founder: &Account, number: usize) -> Result<Pool> {
        let [low, middle, high, _] = (number as u32).to_le_bytes();
        let id = founder.keys.public().pool_id([low, middle, high]);
        let pool_id = Bytes::copy_from_slice(&id.0);
        let request = &meta::CreatePoolRequest { name: POOL_NAME.into(), pool_id: pool_id.clone() };
        let create = || async move { PoolsClient::new(channel.clone()).create(founder.authorized(request)).await };
        call_patiently(create).await?;
        let request = &meta::InviteRequest { pool_id, uses: DEVICES_PER_POOL as u32, ttl_seconds: 0 };
        let invite = || async move { PoolsClient::new(channel.clone()).invite(founder.authorized(request)).await };
        let invite = call_patiently(invite).await?.invite;
        let ledger = LedgerCopy { pool: id, channel: channel.clone(), ledger: Ledger::new(id) };
        Ok(Pool { number, id, devices: Vec::new(), guests: Vec::new(), invite, ledger })
    }

    /// Writes the ledger's first commit, and the one that admits guests.
    pub(super) async fn found_ledger(&mut self, founder: &Account, latencies: &Latencies) -> Result<()> {
        let sequencer_key = self.ledger.exchange(founder, LedgerRequest::default()).await?.sequencer_key;
        let (key, login_name) = (founder.keys.public(), founder.login_name.clone());
        let found = Action::Found { pool_name: POOL_NAME.into(), sequencer_key, key, login_name };
        for action in [found, Action::SetRules(Rules { admits_guests: true, ..Rules::default() })] {
            latencies.time(self.ledger.commit(founder, action)).await?;
        }
        Ok(())
    }

    pub(super) async fn sign_up_guest(&mut self) -> Result<()> {
        let (secret, channel) = (random_secret()?, &self.ledger.channel);
        let device = signed_claim(channel, &DeviceKeys::from_secret(&secret)).await?;
        let display_name = format!("Guest {}", self.guests.len() + 1);
        let request = &meta::VisitRequest { display_name, invite: self.invite.clone(), device };
        let visit = || async move { ProfilesClient::new(channel.clone()).visit(request.clone()).await };
        let login = call_patiently(visit).await?;
        self.guests.push(Account::new(&secret, &login)?);
        self.devices.push(Device::new(&login, channel.clone()).await?);
        Ok(())
    }

    /// Writes the commits that admit the first guest to the ledger, and that give the pool a mailbox and a key.
    pub(super) async fn open_mailbox(&mut self, founder: &Account, latencies: &Latencies) -> Result<()> {
        let (guest, invite) = (self.guests.first().context("a guest")?, InviteKey::new(InviteId([1; 16]), &[1; 16]));
        let group_info_hash = *blake3::hash(GROUP_INFO).as_bytes();
        let rekey = Rekey { mls_commit: None, dropped: Vec::new(), group_info_hash, key_check: [1; 32] };
        for (author, action) in [
            (founder, invite.offer(1, u64::MAX)),
            (guest, invite.accept(self.id, &guest.keys, None)),
            (founder, Action::set_mailbox(true)),
            (founder, Action::Rekey(rekey)),
        ] {
            latencies.time(self.ledger.commit(author, action)).await?;
        }
        Ok(())
    }

    /// Stores a few of the founder's entries in the mailbox, one a call, and fetches them as the first guest.
    pub(super) async fn use_mailbox(&self, founder: &Account, latencies: &Latencies) -> Result<()> {
        let (ledger, mut previous_hash) = (&self.ledger.ledger, Bytes::new());
        for counter in 1..=MAILBOX_ENTRIES {
            let header = EntryHeader {
                pool_id: Bytes::copy_from_slice(&self.id.0),
                device_id: Bytes::copy_from_slice(&founder.device.device_id().0),
                counter,
                previous_hash,
                clock_ms: ledger.at_ms(),
                kind: EntryKind::Text.into(),
                body_hash: vec![1; 32].into(),
                group_epoch: ledger.last_rekey().epoch.0,
                ..Default::default()
            };
            let header = header.encode_to_vec();
            previous_hash = header_hash(&header).to_vec().into();
            let signature = founder.device.sign(SigningContext::LogEntry, &[&header]).to_vec().into();
            let entry = Some(Entry { header: header.into(), signature, body: vec![7; MAILBOX_BODY_BYTES].into() });
            let entries = vec![meta::MailboxEntry { entry, ..Default::default() }];
            let reply = latencies.time(self.exchange_with_mailbox(founder, entries)).await?;
            ensure!(reply.last == counter, "the mailbox did not store an entry: {:?}", reply.status());
        }
        let guest = self.guests.first().context("a guest")?;
        let fetched = latencies.time(self.exchange_with_mailbox(guest, Vec::new())).await?.entries.len();
        ensure!(fetched as u64 == MAILBOX_ENTRIES, "the mailbox returned {fetched} of {MAILBOX_ENTRIES} entries");
        Ok(())
    }

    async fn exchange_with_mailbox(
        &self,
        caller: &Account,
        entries: Vec<meta::MailboxEntry>,
    ) -> Result<meta::MailboxReply> {
        let (pool_id, channel) = (Bytes::copy_from_slice(&self.id.0), &self.ledger.channel);
        let request = &meta::MailboxRequest { pool_id, entries, ..Default::default() };
        call_patiently(|| async move { MailboxClient::new(channel.clone()).exchange(caller.authorized(request)).await })
            .await
    }
}
