//! The `Profiles` service: display names, joining as a guest with only a name, and upgrading a guest to a full account.

use rockpool_proto::meta::v1::{self as wire, profiles_server::Profiles};
use rockpool_proto::{AccountId, PoolId};
use rockpool_types::Value;
use tonic::{Request, Response, Status};

use super::passwordless::client_network;
use super::{Services, pools};
use crate::database::{DbError, Refusal, RefusalKind, Tx, uuid};
use crate::meta::passwords::ClientClass;
use crate::meta::{accounts, guests, invites, validate};
use crate::rate_limits::CallKind;

#[tonic::async_trait]
impl Profiles for Services {
    async fn rename(&self, request: Request<wire::RenameAccountRequest>) -> Result<Response<wire::Account>, Status> {
        let caller = self.authenticate_for(CallKind::Rename, request.metadata()).await?;
        let name = validate::display_name("display name", &request.get_ref().display_name)?;
        let sql = "UPDATE meta.accounts SET display_name = $2 WHERE account_id = $1";
        self.change_profile(caller.account, |tx| {
            tx.execute(sql, &[uuid(&caller.account.0), Value::text(&name)]).map(drop)
        })
        .await
    }

    async fn visit(&self, request: Request<wire::VisitRequest>) -> Result<Response<wire::LoginReply>, Status> {
        let (address, request) = (client_network(&request), request.into_inner());
        let name = validate::display_name("display name", &request.display_name)?;
        let invite = validate::bytes("invite", &request.invite)?;
        let claim = self.verify_device_claim(request.device)?;
        self.must_allow_sign_up(true).await?;
        let environment = self.database().environment();
        self.sign_ups().charge_sign_up(environment.wall_time(), address)?;
        let guest = AccountId(environment.random());
        let entered = self.log_in_device(&claim, address, |tx| {
            let pool = invites::find(tx, &invite)?.pool;
            self.must_admit_guests(tx, pool)?;
            guests::insert_guest(tx, guest, &name, self.passwordless.guest_stay)?;
            Ok((guest, pools::join_with_invite(tx, &invite, guest)?))
        });
        let (login, pool) = entered.await?;
        Ok(Response::new(wire::LoginReply { pool: Some(pool.into()), ..login }))
    }

    async fn upgrade(&self, request: Request<wire::UpgradeGuestRequest>) -> Result<Response<wire::Account>, Status> {
        let caller = self.authenticate_for(CallKind::Password, request.metadata()).await?;
        let login = validate::login_name(&request.get_ref().login_name)?;
        let password = validate::new_password(&request.get_ref().password)?;
        self.must_allow_sign_up(true).await?;
        let permit = self.hasher().acquire_permit(ClientClass::Device, None).await?;
        let hash = self.hasher().hash(permit, &**self.database().environment(), &password).await?;
        self.change_profile(caller.account, |tx| guests::upgrade_to_full_account(tx, caller.account, &login, &hash))
            .await
    }
}

impl Services {
    /// Changes an account's row, and notifies the coordinators of its pools.
    async fn change_profile(
        &self,
        account: AccountId,
        mut change: impl FnMut(&mut Tx<'_>) -> Result<(), DbError> + Send,
    ) -> Result<Response<wire::Account>, Status> {
        let changed = self.database().transaction(|tx| {
            change(tx)?;
            Ok((accounts::account(tx, account)?, accounts::touch_pools(tx, account)?))
        });
        let (account, pools) = changed.await?;
        self.coordinators().refresh(pools);
        Ok(Response::new(account.into()))
    }

    /// Refuses unless the pool's rules admit guests.
    pub(super) fn must_admit_guests(&self, tx: &mut Tx<'_>, pool: PoolId) -> Result<(), DbError> {
        if self.load_ledger(tx, pool)?.rules().admits_guests {
            return Ok(());
        }
        let text = "This pool admits no guests. Sign up with the same invite, or ask its owner to let guests in.";
        Err(Refusal::new(RefusalKind::Forbidden, text).into())
    }
}
