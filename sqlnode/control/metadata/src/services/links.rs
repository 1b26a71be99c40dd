//! The `Links` service for linking a new device: the cluster relays four messages that it cannot read, then logs in the
//! device that the existing one authorizes.

use rockpool_proto::DeviceId;
use rockpool_proto::limits::DEVICE_LINK_MESSAGE_BYTES_MAX;
use rockpool_proto::meta::v1::{self as wire, links_server::Links};
use tonic::{Request, Response, Status};

use super::Services;
use super::passwordless::client_network;
use crate::database::{DbError, Refusal, RefusalKind};
use crate::meta::links::{self, HandshakeStep, Link, LinkParty};
use crate::meta::{accounts, unlinked_devices, validate};
use crate::rate_limits::CallKind;

type StateReply = Result<Response<wire::LinkState>, Status>;

#[tonic::async_trait]
impl Links for Services {
    async fn begin(&self, request: Request<wire::LinkStep>) -> StateReply {
        let (address, step) = (client_network(&request), request.get_ref());
        let (slot, token) = (parse_mailbox_slot(step)?, parse_link_token(step)?);
        let commitment: [u8; 32] = validate::bytes("commitment", &step.message)?;
        Ok(link_state_response(
            self.database().transaction(|tx| links::open_mailbox(tx, &slot, &token, &commitment, address)).await?,
        ))
    }

    async fn answer(&self, request: Request<wire::LinkStep>) -> StateReply {
        let caller = self.authenticate_for(CallKind::ConfirmLink, request.metadata()).await?;
        self.must_not_wait(&caller).await?;
        self.database().transaction(|tx| unlinked_devices::must_be_trusted(tx, caller.account, caller.device)).await?;
        self.advance_link(LinkParty::Sponsor(caller.device), HandshakeStep::Answer, request.get_ref(), None).await
    }

    async fn reveal(&self, request: Request<wire::LinkStep>) -> StateReply {
        let newcomer = LinkParty::Newcomer(parse_link_token(request.get_ref())?);
        self.advance_link(newcomer, HandshakeStep::Reveal, request.get_ref(), None).await
    }

    async fn grant(&self, request: Request<wire::LinkStep>) -> StateReply {
        let caller = self.authenticate(request.metadata()).await?;
        let granted = DeviceId(validate::bytes("device's id", &request.get_ref().device_id)?);
        self.advance_link(LinkParty::Sponsor(caller.device), HandshakeStep::Grant, request.get_ref(), Some(granted))
            .await
    }

    async fn finish(&self, request: Request<wire::FinishLinkRequest>) -> Result<Response<wire::LoginReply>, Status> {
        let (address, request) = (client_network(&request), request.into_inner());
        let step = request.link.unwrap_or_default();
        let (slot, token, claim) =
            (parse_mailbox_slot(&step)?, parse_link_token(&step)?, self.verify_device_claim(request.device)?);
        let entered = self.log_in_device(&claim, address, |tx| {
            let link = links::find_mailbox(tx, &slot, LinkParty::Newcomer(token))?;
            let sponsor =
                link.sponsor.filter(|_| link.granted == Some(claim.proof.id)).ok_or_else(links::unknown_link_error)?;
            // Recheck the authorizing device, so that a thief cannot save its grant for use after the stolen device is
            // revoked.
            let sponsor = accounts::device(tx, sponsor)?.filter(|device| device.revoked_at_us.is_none());
            links::delete_mailbox(tx, &slot)?;
            let sponsor = sponsor.ok_or_else(links::unknown_link_error)?;
            unlinked_devices::must_be_trusted(tx, sponsor.account, sponsor.id)?;
            unlinked_devices::mark_linked(tx, claim.proof.id)?;
            Ok((sponsor.account, ()))
        });
        Ok(Response::new(entered.await?.0))
    }

    async fn look(&self, request: Request<wire::LinkStep>) -> StateReply {
        let (slot, party) = (parse_mailbox_slot(request.get_ref())?, self.link_party(&request).await?);
        Ok(link_state_response(self.database().transaction(|tx| links::find_mailbox(tx, &slot, party)).await?))
    }

    async fn cancel(&self, request: Request<wire::LinkStep>) -> StateReply {
        let (slot, party) = (parse_mailbox_slot(request.get_ref())?, self.link_party(&request).await?);
        let ended = self.database().transaction(|tx| {
            let link = links::find_mailbox(tx, &slot, party)?;
            links::delete_mailbox(tx, &slot).map(|()| link)
        });
        Ok(link_state_response(ended.await?))
    }
}

impl Services {
    async fn link_party(&self, request: &Request<wire::LinkStep>) -> Result<LinkParty, DbError> {
        Ok(match request.get_ref().token.is_empty() {
            true => LinkParty::Sponsor(self.authenticate(request.metadata()).await?.device),
            false => LinkParty::Newcomer(parse_link_token(request.get_ref())?),
        })
    }

    async fn advance_link(
        &self,
        party: LinkParty,
        step: HandshakeStep,
        sent: &wire::LinkStep,
        granted: Option<DeviceId>,
    ) -> StateReply {
        if sent.message.len() > DEVICE_LINK_MESSAGE_BYTES_MAX {
            let text =
                format!("A link's message has at most {DEVICE_LINK_MESSAGE_BYTES_MAX} bytes. Use a shorter name.");
            return Err(Refusal::new(RefusalKind::Invalid, text).into());
        }
        let slot = parse_mailbox_slot(sent)?;
        Ok(link_state_response(
            self.database()
                .transaction(|tx| links::record_handshake_step(tx, &slot, party, step, &sent.message, granted))
                .await?,
        ))
    }
}

fn parse_mailbox_slot(step: &wire::LinkStep) -> Result<[u8; 32], Refusal> {
    validate::bytes("link's slot", &step.slot)
}

fn parse_link_token(step: &wire::LinkStep) -> Result<[u8; 32], Refusal> {
    validate::bytes("link's token", &step.token)
}

fn link_state_response(link: Link) -> Response<wire::LinkState> {
    let steps = u32::try_from(link.steps).unwrap_or(u32::MAX);
    Response::new(wire::LinkState { steps, message: link.message.into(), commitment: link.commitment.into() })
}
