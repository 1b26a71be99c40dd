//! The gRPC service `rockpool.operations.v1.Hosting`: who may use the cluster, and how they reach it.

mod links;

use std::sync::Arc;
use std::time::Duration;

pub use links::{ConsoleCodes, qr_modules};
use rockpool_cluster::cluster::{AuditedCall, LocalNode, MemberTable, require_member};
use rockpool_cluster::identity::Fingerprint;
use rockpool_cluster::listen::LateRelay;
use rockpool_cluster::listen::web::CertificateStatus;
use rockpool_database::audit::AuditLog;
use rockpool_database::database::Database;
use rockpool_metadata::coordinators::Nodes;
use rockpool_metadata::database::Backend;
use rockpool_metadata::meta::model::SignUpRule;
use rockpool_metadata::meta::{policy, sign_up_invites, sign_up_rule};
use rockpool_proto::limits::CLIENT_RPC_BYTES_MAX;
use rockpool_proto::operations::v1::hosting_client::HostingClient;
use rockpool_proto::operations::v1::hosting_server::{Hosting, HostingServer};
use rockpool_proto::operations::v1::{
    Empty, OverviewReply, PolicyChange, PolicyChanges, PolicyReply, PolicyValue, SecretLink, SignUpInviteRequest,
};
use rockpool_runtime::VERSION_8;
use tonic::{Code, Request, Response, Status};

/// How long the overview waits for the database, and a member for another's overview twice that.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
/// For so long, invites may still name the site of a member that has died.
const ADDRESS_POLL_INTERVAL: Duration = Duration::from_secs(3);
const INVITE_USES_MAX: u32 = 10_000;
const INVITE_SECONDS_MAX: u64 = 90 * 86_400;

type Reply<T> = Result<Response<T>, Status>;

/// How users reach this node, as far as its start has fixed that.
pub struct Reach {
    pub web_url: Option<String>,
    /// The site that invites name, unless it is of no use to their devices.
    pub invite_site: Option<String>,
    pub console_url: String,
    pub certificate: Option<CertificateStatus>,
    /// The URLs of the STUN and TURN servers that this node announces to devices.
    pub ice_servers: Vec<String>,
    pub relay: LateRelay,
    pub sign_ups: Option<SignUpRule>,
    pub is_public: bool,
}

#[derive(Clone)]
pub struct HostingService {
    pub node: Arc<dyn LocalNode>,
    pub database: Database,
    pub members: Arc<MemberTable>,
    pub audit: AuditLog,
    pub reach: Arc<Reach>,
    pub console_codes: Arc<ConsoleCodes>,
}

impl HostingService {
    pub fn server(self) -> HostingServer<Self> {
        HostingServer::new(self).max_decoding_message_size(CLIENT_RPC_BYTES_MAX)
    }

    /// Describes this node. `sign_ups` is empty if the database does not answer.
    pub async fn describe(&self) -> OverviewReply {
        let read = self.backend().local_read(|tx| {
            let has_accounts = !tx.query("SELECT account_id FROM meta.accounts LIMIT 1", &[])?.is_empty();
            Ok((sign_up_rule::name(sign_up_rule::in_force(tx, self.reach.sign_ups)?), has_accounts))
        });
        let read = tokio::time::timeout(READ_TIMEOUT, read).await.ok().and_then(Result::ok);
        let (sign_ups, has_accounts) = read.unwrap_or(("", true));
        OverviewReply {
            web_url: self.reach.web_url.clone().unwrap_or_default(),
            device_address: format!("rockpool://{}/#{}", self.address(), self.fingerprint()),
            certificate: self.reach.certificate.as_ref().map(CertificateStatus::to_wire),
            relays: self.reach.relay.get().is_some(),
            is_relay_used_up: self.reach.relay.get().is_some_and(|relay| relay.is_used_up()),
            ice_servers: self.reach.ice_servers.clone(),
            sign_ups: sign_ups.to_owned(),
            has_accounts,
            is_public: self.reach.is_public,
        }
    }

    /// Keeps track of where devices reach the other members, forever.
    pub async fn follow_device_addresses(self) {
        loop {
            let mut site = None;
            for member in self.members.all().iter().filter(|it| it.node_id != self.members.own().node_id) {
                let Some(Ok(overview)) = self.overview_of(member.node_id).await else { continue };
                if let Some(address) = overview.device_address.split('/').nth(2) {
                    self.members.set_device_address(member.node_id, address.to_owned());
                    site = site.or_else(|| Some((links::invite_site(&overview)?, address.to_owned())));
                }
            }
            self.members.set_other_site(site);
            tokio::time::sleep(ADDRESS_POLL_INTERVAL).await;
        }
    }

    async fn overview_of(&self, node: rockpool_proto::NodeId) -> Option<Result<OverviewReply, Status>> {
        let mut client = HostingClient::new(self.members.client(node)?.into_channel());
        Some(tokio::time::timeout(READ_TIMEOUT * 2, client.overview(Empty {})).await.ok()?.map(Response::into_inner))
    }

    pub(crate) async fn apply_policy(&self, changes: &[PolicyChange]) -> Result<Vec<PolicyValue>, Status> {
        for member in self.members.all().iter().filter(|_| !changes.is_empty()) {
            let what = match self.overview_of(member.node_id).await {
                Some(Ok(_)) => continue,
                Some(Err(status)) if status.code() == Code::Unimplemented => "runs",
                _ if member.node_id == self.members.own().node_id => continue,
                _ if self.node.cluster_version().is_none_or(|version| version >= VERSION_8) => continue,
                _ => "does not answer, and may run",
            };
            let text =
                format!("{} {what} an earlier release, which would ignore the policy; upgrade it", member.node_id);
            return Err(Status::failed_precondition(text));
        }
        let applied = self.backend().transaction(|tx| {
            changes.iter().try_for_each(|change| policy::change(tx, change))?;
            policy::list(tx)
        });
        Ok(applied.await?)
    }

    pub(crate) async fn create_invite(&self, uses: u32, seconds: u64) -> Result<SecretLink, Status> {
        if !(1..=INVITE_USES_MAX).contains(&uses) || !(1..=INVITE_SECONDS_MAX).contains(&seconds) {
            return Err(Status::invalid_argument("an invite has 1 to 10,000 uses, and lasts from a second to 90 days"));
        }
        if self.backend().transaction(|tx| sign_up_rule::in_force(tx, self.reach.sign_ups)).await? == SignUpRule::Closed
        {
            return Err(Status::failed_precondition(
                "sign-ups are closed, also for invites; see `rockpool-node policy`",
            ));
        }
        let (random, expires_at_us) = (self.database.environment().random(), self.after(Duration::from_secs(seconds)));
        let ticket = self.backend().transaction(|tx| sign_up_invites::create(tx, random, uses, expires_at_us)).await?;
        let (site, address) = match (&self.reach.invite_site, Nodes::other_site(&*self.members)) {
            (None, Some((site, address))) => (Some(site), address),
            (own, _) => (own.clone(), self.address()),
        };
        let link = links::invite_link(site.as_deref(), &address, self.fingerprint(), &ticket);
        Ok(SecretLink { link, expires_at_us })
    }

    fn backend(&self) -> &dyn Backend {
        &self.database
    }

    fn after(&self, duration: Duration) -> i64 {
        self.database.environment().now_us().saturating_add(duration.as_micros() as i64)
    }

    fn address(&self) -> String {
        self.members.device_address(self.members.own())
    }

    fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&self.members.tls().authority)
    }

    fn begin_call<T>(&self, request: &Request<T>, action: &str, subject: &str) -> Result<AuditedCall, Status> {
        AuditedCall::begin(Some(&self.audit), require_member(&*self.node, request), request, action, subject)
    }
}

#[tonic::async_trait]
impl Hosting for HostingService {
    async fn overview(&self, request: Request<Empty>) -> Reply<OverviewReply> {
        require_member(&*self.node, &request)?;
        Ok(Response::new(self.describe().await))
    }

    async fn change_policy(&self, request: Request<PolicyChanges>) -> Reply<PolicyReply> {
        require_member(&*self.node, &request)?;
        let changes = &request.get_ref().changes;
        if changes.is_empty() {
            return Ok(Response::new(PolicyReply { values: self.apply_policy(&[]).await? }));
        }
        let described = changes.iter().map(|it| format!("{}={}", it.name, it.value.as_deref().unwrap_or("default")));
        let call = self.begin_call(&request, "policy.change", &Vec::from_iter(described).join(" "))?;
        Ok(Response::new(PolicyReply { values: call.finish(self.apply_policy(changes).await).await? }))
    }

    async fn invite_to_sign_up(&self, request: Request<SignUpInviteRequest>) -> Reply<SecretLink> {
        let SignUpInviteRequest { uses, seconds } = *request.get_ref();
        let call = self.begin_call(&request, "invite.create", &format!("uses={uses}"))?;
        call.finish(self.create_invite(uses, seconds).await).await.map(Response::new)
    }

    async fn end_sign_up_invites(&self, request: Request<Empty>) -> Reply<Empty> {
        let call = self.begin_call(&request, "invite.end", "all")?;
        call.finish(self.backend().transaction(sign_up_invites::end_all).await.map_err(Status::from)).await?;
        Ok(Response::new(Empty {}))
    }

    async fn console_link(&self, request: Request<Empty>) -> Reply<SecretLink> {
        let call = self.begin_call(&request, "console.link", "root")?;
        let code = hex::encode(self.database.environment().random::<16>());
        self.console_codes.add(&code);
        let link = format!("{}#login={code}", self.reach.console_url);
        call.finish(Ok(Response::new(SecretLink { link, expires_at_us: self.after(links::CONSOLE_CODE_LIFETIME) })))
            .await
    }
}
