//! Handlers for requests about this device, its account and the account's other devices.

use rockpool_proto::DeviceId;
use rockpool_proto::meta::v1::DeviceType;
use rockpool_seal::link::LinkCode;
use serde::Deserialize;
use tokio::sync::oneshot;

use super::reply::{AccountView, HomeView, OwnDevice, ServerEvent, ServerReply, ServerValue, SignUpView};
use super::request_context::RequestContext;
use crate::api::{ApiError, ErrorCode};
use crate::client::{DeviceIdentity, ServerAddress};
use crate::operations::{account, device_names, micros_to_ms, parse_id, pools};

/// An account request. Not `Debug`, because it holds passwords.
#[derive(Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(tag = "kind", rename_all = "snake_case")]
#[cfg_attr(test, ts(rename = "AccountRequest"))]
pub(super) enum Request {
    Home,
    Doctor,
    AddServer {
        address: String,
    },
    SignUp(SignUpRequest),
    LogIn {
        login_name: String,
        password: String,
        device_name: String,
    },
    Recover {
        recovery_key: String,
        password: String,
        device_name: String,
    },
    /// Joins a pool as a guest.
    Visit {
        invite: String,
        display_name: String,
        device_name: String,
    },
    LogOut,
    Rename {
        display_name: String,
    },
    ChangePassword {
        old: String,
        new: String,
        end_others: bool,
    },
    NewRecoveryKey {
        password: String,
    },
    /// Emits `link_code`, and replies once an existing device has confirmed it.
    Link {
        device_name: String,
    },
    /// Emits `link_asks`, and waits for `approve_link`.
    ConfirmLink {
        code: String,
    },
    ApproveLink {
        yes: bool,
    },
    Devices,
    RenameDevice {
        device: String,
        name: String,
    },
    RevokeDevice {
        device: String,
    },
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[cfg_attr(test, ts(optional_fields))]
pub(super) struct SignUpRequest {
    login_name: String,
    display_name: String,
    password: String,
    device_name: String,
    invite: Option<String>,
}

pub(super) async fn handle_request(context: &RequestContext, request: Request) -> Result<ServerReply, ApiError> {
    let (host, warn) = (&context.host, &|text: String| context.warn(text));
    match request {
        Request::Home => return Ok(ServerValue::Home(Box::new(read_home_state(context).await?)).into()),
        Request::Doctor => return Ok(ServerValue::Doctor(host.doctor().await?).into()),
        Request::AddServer { address } => host.add_server(&address).await?,
        Request::SignUp(request) => return Ok(ServerValue::SignedUp(sign_up(context, request).await?).into()),
        Request::LogIn { login_name, password, device_name } => {
            host.cluster()?.login(&login_name, &password, &device_identity(context, device_name)?).await?;
            finish_login(context).await?;
        }
        Request::Recover { recovery_key, password, device_name } => {
            let key = account::parse_recovery_key(&recovery_key)?;
            host.cluster()?.recover(&key, &password, &device_identity(context, device_name)?).await?;
            finish_login(context).await?;
        }
        Request::Visit { invite, display_name, device_name } => {
            let (invite, cluster) = (context.parse_invite_and_add_cluster(&invite).await?, host.cluster()?);
            if host.home().session()?.is_none() {
                cluster.join_as_guest(&display_name, &invite.ticket, &device_identity(context, device_name)?).await?;
            }
            return Ok(ServerValue::Pool(pools::remember(host.home(), &cluster.join_by(&invite).await?, warn)).into());
        }
        Request::LogOut => {
            host.cluster()?.logout().await?;
            context.close_open_pool().await;
        }
        Request::Rename { display_name } => _ = host.cluster()?.rename_account(&display_name).await?,
        Request::ChangePassword { old, new, end_others } => {
            host.cluster()?.change_password(&old, &new, end_others).await?;
        }
        Request::NewRecoveryKey { password } => {
            return Ok(ServerValue::RecoveryKey(host.cluster()?.new_recovery_key(&password).await?.text()).into());
        }
        Request::Link { device_name } => link_this_device(context, device_name).await?,
        Request::ConfirmLink { code } => {
            host.cluster()?
                .confirm_link(&account::parse_link_code(&code)?, |name| ask_user_to_approve_device(context, name))
                .await?;
        }
        Request::ApproveLink { yes } => {
            let told = context.approval.lock().take().and_then(|waiting| waiting.send(yes).ok());
            told.ok_or_else(|| {
                ApiError::new(ErrorCode::NotFound, "no new device is waiting for approval. Enter its code again")
            })?;
        }
        Request::Devices => return Ok(ServerValue::Devices(list_devices(context).await?).into()),
        Request::RenameDevice { device, name } => {
            account::rename_device(&host.cluster()?, &parse_id::<DeviceId>(&device)?.0, &name).await?;
        }
        Request::RevokeDevice { device } => {
            let is_this_one = host.home().must_session()?.device_id == device;
            let (cluster, id) = (host.cluster()?, parse_id::<DeviceId>(&device)?);
            account::revoke_device_with_remedies(&cluster, &id.0, context.reload_open_pool(), &|warning| {
                context.warn(warning)
            })
            .await?;
            if is_this_one {
                host.home().forget_session()?;
            }
        }
    }
    Ok(ServerReply::Done)
}

async fn read_home_state(context: &RequestContext) -> Result<HomeView, ApiError> {
    let open_pool = context.open_pool_status().await.map(|status| status.pool_id);
    let (home, about) = (context.host.home(), context.host.about());
    let server = home.server()?.and_then(|server| {
        Some(ServerAddress { address: server.addresses.first()?.clone(), fingerprint: server.fingerprint }.to_string())
    });
    let account = home.session()?.map(|session| AccountView {
        guest: session.is_guest(),
        has_key: home.must_account_keys().is_ok(),
        account_id: session.account_id,
        login_name: session.login_name,
        display_name: session.display_name,
        device_id: session.device_id,
        device_name: session.device_name,
    });
    let pools = if account.is_some() { home.known_pools()? } else { Vec::new() };
    Ok(HomeView {
        tab: about.kind == DeviceType::Browser,
        server,
        account,
        pools,
        open_pool,
        device_name: about.device_name,
        downloads_folder: about.downloads_folder,
        previews_folder: about.previews_folder,
    })
}

pub(super) fn device_identity(context: &RequestContext, name: String) -> Result<DeviceIdentity, ApiError> {
    let about = context.host.about();
    let name = if rockpool_text::trim(&name).is_empty() { about.device_name } else { name };
    Ok(account::identity(&context.host.home().device_secret()?, name, about.kind))
}

/// Gives the device a name of its own, and caches the pool list so that the `home` request can return it.
pub(super) async fn finish_login(context: &RequestContext) -> Result<(), ApiError> {
    let (cluster, suggested) = (context.host.cluster()?, context.host.about().device_name);
    device_names::make_distinct(&cluster, cluster.home().must_session()?, &suggested).await;
    pools::list(&cluster, &|text| context.warn(text)).await.map(drop)
}

async fn sign_up(context: &RequestContext, request: SignUpRequest) -> Result<SignUpView, ApiError> {
    let SignUpRequest { login_name, display_name, password, device_name, invite } = request;
    let invite = match invite.filter(|text| !text.is_empty()) {
        Some(text) => Some(context.parse_invite_and_add_cluster(&text).await?),
        None => None,
    };
    let cluster = context.host.cluster()?;
    let shown = Some(display_name.as_str()).filter(|name| !rockpool_text::trim(name).is_empty());
    let pool = if cluster.home().session()?.is_some() {
        account::ensure_guest(&cluster).await?;
        account::upgrade_with_remedies(&cluster, &login_name, shown, &password, &|warning| context.warn(warning))
            .await?;
        context.reload_open_pool().await;
        match &invite {
            Some(invite) => cluster.join_by(invite).await.map_err(|error| context.warn(error)).ok(),
            None => None,
        }
    } else {
        let (shown, device) = (shown.unwrap_or(&login_name), device_identity(context, device_name)?);
        account::sign_up(&cluster, &login_name, shown, &password, &device, invite.as_ref()).await?.1
    };
    let pool = pool.map(|pool| pools::remember(cluster.home(), &pool, &|text| context.warn(text)));
    // The account exists even if creating a recovery key fails; the page shows a warning.
    let recovery_key = cluster.new_recovery_key(&password).await.ok().map(|key| key.text());
    Ok(SignUpView { recovery_key, pool })
}

async fn link_this_device(context: &RequestContext, device_name: String) -> Result<(), ApiError> {
    let show = |code: &LinkCode| {
        let event = ServerEvent::LinkCode { code: code.text() };
        async move {
            context.send_event(event).await;
            context.caller.gone().await;
        }
    };
    context.host.cluster()?.link(&device_identity(context, device_name)?, show).await?;
    finish_login(context).await
}

/// Asks the page's user to confirm that the new device is theirs.
async fn ask_user_to_approve_device(context: &RequestContext, device_name: String) -> Result<(), ApiError> {
    let (waiting, answer) = oneshot::channel();
    {
        // Allow one pending approval only, so that a yes cannot apply to a different device than the one shown.
        let mut approval = context.approval.lock();
        if approval.as_ref().is_some_and(|earlier| !earlier.is_closed()) {
            return Err(ApiError::new(ErrorCode::Limit, "another new device still waits for your answer"));
        }
        *approval = Some(waiting);
    }
    context.send_event(ServerEvent::LinkAsks { device_name }).await;
    let yes = tokio::select! {
        answer = answer => answer == Ok(true),
        () = context.caller.gone() => false,
    };
    yes.then_some(()).ok_or_else(|| ApiError::new(ErrorCode::Cancelled, "the new device was not approved"))
}

async fn list_devices(context: &RequestContext) -> Result<Vec<OwnDevice>, ApiError> {
    let (devices, own) = (context.host.cluster()?.devices().await?, context.host.home().must_session()?.device_id);
    let views = devices.iter().map(|device| {
        let device_id = hex::encode(&device.device_id);
        OwnDevice {
            this_device: device_id == own,
            device_id,
            name: device.name.clone(),
            kind: account::device_type(device),
            revoked: device.revoked_at_us != 0,
            last_seen_ms: micros_to_ms(device.last_seen_us),
        }
    });
    Ok(views.collect())
}
