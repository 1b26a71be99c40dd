//! The `InvitePreviews` service. It tells an invite's holder only what joining would tell them.

use rockpool_proto::meta::v1::{self as wire, invite_previews_server::InvitePreviews};
use tonic::{Request, Response, Status};

use super::Services;
use crate::database::DbError;
use crate::meta::pools::pool_of;
use crate::meta::restrictions::{self, Subject};
use crate::meta::{accounts, invites, sign_up_invites, validate};

#[tonic::async_trait]
impl InvitePreviews for Services {
    async fn preview(
        &self,
        request: Request<wire::InvitePreviewRequest>,
    ) -> Result<Response<wire::InvitePreviewReply>, Status> {
        let ticket: [u8; 32] = validate::bytes("invite", &request.get_ref().invite).map_err(DbError::from)?;
        let read = self.database().transaction(|tx| {
            if sign_up_invites::is_ticket(&ticket) {
                return sign_up_invites::must_be_open(tx, &ticket).map(|()| wire::InvitePreviewReply::default());
            }
            let invite = invites::find(tx, &ticket)?;
            invites::must_be_open(tx, &invite)?;
            restrictions::must_be_unrestricted(tx, Subject::Pool(invite.pool))?;
            // An invite ends when its creator leaves, so the creator of an open one is a member.
            let creator = invites::creator(tx, &invite)?;
            let (inviter, pool) = (accounts::account(tx, creator)?, pool_of(tx, invite.pool, creator)?);
            let ledger = self.load_ledger(tx, invite.pool)?;
            Ok(wire::InvitePreviewReply {
                pool_name: ledger.renames().last().map_or(pool.name, |rename| rename.name.clone()),
                member_count: pool.member_count,
                inviter_login_name: inviter.login_name,
                inviter_display_name: inviter.display_name,
                admits_guests: ledger.rules().admits_guests,
            })
        });
        Ok(Response::new(read.await?))
    }
}
