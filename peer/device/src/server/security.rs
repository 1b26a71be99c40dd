//! Handlers for passkeys, and for exporting and deleting the account.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use rockpool_proto::meta::v1::{PasskeyLoginRequest, RegisterPasskeyRequest};
use serde::Deserialize;

use super::account::{device_identity, finish_login};
use super::reply::{PasskeyOptions, PasskeyView, ServerReply, ServerValue};
use super::request_context::RequestContext;
use crate::api::{ApiError, ErrorCode};
use crate::operations::{account, export, micros_to_ms};

/// Not `Debug`, because it holds passwords. WebAuthn's byte strings are in base64.
#[derive(Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(tag = "kind", rename_all = "snake_case")]
#[cfg_attr(test, ts(rename = "SecurityRequest"))]
pub(super) enum Request {
    /// Returns the account's data as JSON text.
    ExportAccount,
    DeleteAccount {
        password: String,
    },
    /// Needs no login.
    PasskeyOptions,
    Passkeys,
    AddPasskey {
        password: String,
        name: String,
        challenge: String,
        client_data: String,
        attestation: String,
    },
    RemovePasskey {
        credential_id: String,
    },
    /// Like `log_in`, this brings no account key.
    LogInWithPasskey {
        challenge: String,
        credential_id: String,
        client_data: String,
        authenticator_data: String,
        signature: String,
        user_handle: String,
    },
}

pub(super) async fn handle_request(context: &RequestContext, request: Request) -> Result<ServerReply, ApiError> {
    let cluster = context.host.cluster()?;
    match request {
        Request::ExportAccount => {
            let data = export::account_data(&cluster).await?;
            return Ok(ServerValue::Export(format!("{data:#}\n")).into());
        }
        Request::DeleteAccount { password } => {
            account::delete(&cluster, &password).await?;
            context.close_open_pool().await;
        }
        Request::PasskeyOptions => {
            let options = cluster.passkey_options().await?;
            let signing_key = device_identity(context, String::new())?.signing_key;
            let view = PasskeyOptions {
                relying_party: options.relying_party,
                challenge: STANDARD.encode(&options.challenge),
                login_challenge: STANDARD.encode([&options.challenge[..], &signing_key[..]].concat()),
                algorithms: options.algorithms,
            };
            return Ok(ServerValue::PasskeyOptions(view).into());
        }
        Request::Passkeys => {
            let views = cluster.passkeys().await?.into_iter().map(|passkey| PasskeyView {
                credential_id: STANDARD.encode(&passkey.credential_id),
                name: passkey.name,
                created_ms: micros_to_ms(passkey.created_at_us),
                used_ms: micros_to_ms(passkey.used_at_us),
            });
            return Ok(ServerValue::Passkeys(views.collect()).into());
        }
        Request::AddPasskey { password, name, challenge, client_data, attestation } => {
            let registration = RegisterPasskeyRequest {
                password,
                name: rockpool_text::trim(&name).into(),
                challenge: decode(&challenge)?,
                client_data_json: decode(&client_data)?,
                attestation_object: decode(&attestation)?,
            };
            cluster.register_passkey(&registration).await?;
        }
        Request::RemovePasskey { credential_id } => cluster.remove_passkey(&decode(&credential_id)?).await?,
        Request::LogInWithPasskey {
            challenge,
            credential_id,
            client_data,
            authenticator_data,
            signature,
            user_handle,
        } => {
            let assertion = PasskeyLoginRequest {
                device: None,
                credential_id: decode(&credential_id)?,
                client_data_json: decode(&client_data)?,
                authenticator_data: decode(&authenticator_data)?,
                signature: decode(&signature)?,
                user_handle: decode(&user_handle)?,
            };
            let device = device_identity(context, String::new())?;
            cluster.log_in_with_passkey(&device, &decode(&challenge)?, assertion).await?;
            finish_login(context).await?;
        }
    }
    Ok(ServerReply::Done)
}

fn decode(base64: &str) -> Result<Bytes, ApiError> {
    let bytes =
        STANDARD.decode(base64).map_err(|_| ApiError::new(ErrorCode::Invalid, "a passkey's field is not base64"));
    bytes.map(Bytes::from)
}
