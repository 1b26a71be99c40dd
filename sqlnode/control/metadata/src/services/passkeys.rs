//! The `Passkeys` service. Registering a passkey requires the password; after that the passkey logs in by itself.
//!
//! A challenge is stored only once it has been used successfully. That prevents replay without letting unauthenticated
//! clients fill a table.

use rockpool_proto::AccountId;
use rockpool_proto::limits::PASSKEYS_PER_ACCOUNT_MAX;
use rockpool_proto::meta::v1::{self as wire, passkeys_server::Passkeys};
use rockpool_types::Value;
use tonic::{Request, Response, Status};

use super::Services;
use super::accounts::confirm_password;
use super::passwordless::client_network;
use crate::database::{DbError, Refusal, RefusalKind, Row, Tx, count, time, uuid};
use crate::meta::webauthn::{
    Assertion, COSE_ALG_EDDSA, COSE_ALG_ES256, COSE_ALG_RS256, Credential, PasskeyError, RelyingParty,
};
use crate::meta::{passkeys, unlinked_devices, validate};
use crate::rate_limits::CallKind;

type ListReply = Result<Response<wire::PasskeyList>, Status>;

#[tonic::async_trait]
impl Passkeys for Services {
    async fn options(&self, _: Request<wire::PasskeyOptionsRequest>) -> Result<Response<wire::PasskeyOptions>, Status> {
        Ok(Response::new(wire::PasskeyOptions {
            relying_party: self.relying_party()?.id.clone(),
            challenge: self.challenger().challenge(&**self.database().environment()).into(),
            algorithms: vec![COSE_ALG_EDDSA, COSE_ALG_ES256, COSE_ALG_RS256],
        }))
    }

    async fn register(&self, request: Request<wire::RegisterPasskeyRequest>) -> ListReply {
        let caller = self.authenticate(request.metadata()).await?;
        self.must_not_wait(&caller).await?;
        let request = request.into_inner();
        let name = validate::display_name("passkey's name", &request.name)?;
        self.challenger().verify_challenge(self.database().environment().now_us(), &request.challenge)?;
        let made = self.relying_party()?.verify_registration(
            &request.challenge,
            &request.client_data_json,
            &request.attestation_object,
        );
        let (id, credential) = made.map_err(|why| passkey_refused_error(RefusalKind::Invalid, why))?;
        self.charge_rate_limit(CallKind::Password, caller.account, caller.device)?;
        let checked = self.verify_password(&caller, &request.password).await?;
        let registered = self.database().transaction(|tx| {
            confirm_password(tx, &caller, &checked)?;
            consume_challenge(tx, &request.challenge, RefusalKind::Invalid)?;
            insert_passkey(tx, caller.account, &id, &name, &credential)?;
            passkeys::record_device(tx, credential_id_hash(&id), caller.device)?;
            list_passkeys(tx, caller.account)
        });
        Ok(Response::new(registered.await?))
    }

    async fn login(&self, request: Request<wire::PasskeyLoginRequest>) -> Result<Response<wire::LoginReply>, Status> {
        let (address, request) = (client_network(&request), request.into_inner());
        let party = self.relying_party()?;
        let challenge = request.device.as_ref().map(|device| device.challenge.clone()).unwrap_or_default();
        let claim = self.verify_device_claim(request.device)?;
        let asked = [&challenge[..], &claim.proof.signing_key].concat();
        let assertion = Assertion {
            client_data: &request.client_data_json,
            authenticator_data: &request.authenticator_data,
            signature: &request.signature,
        };
        let rejected = |why| passkey_refused_error(RefusalKind::Unauthenticated, why);
        let entered = self.log_in_device(&claim, address, |tx| {
            let found =
                find_passkey(tx, &request.credential_id)?.filter(|(account, _)| account.0[..] == request.user_handle);
            let (account, credential) = found.ok_or_else(|| rejected(PasskeyError::Signature))?;
            let counter = party.verify_assertion(&asked, &credential, &assertion).map_err(rejected)?;
            consume_challenge(tx, &challenge, RefusalKind::Unauthenticated)?;
            self.charge_rate_limit(CallKind::LogIn, account, claim.proof.id)?;
            tx.execute(
                "UPDATE meta.passkeys SET counter = $2, used_at = $3 WHERE id_hash = $1",
                &[credential_id_hash(&request.credential_id), count(counter), time(tx.now_us())],
            )?;
            unlinked_devices::mark_if_new(tx, claim.proof.id)?;
            Ok((account, ()))
        });
        Ok(Response::new(entered.await?.0))
    }

    async fn list(&self, request: Request<wire::ListPasskeysRequest>) -> ListReply {
        let caller = self.authenticate(request.metadata()).await?;
        Ok(Response::new(self.database().transaction(|tx| list_passkeys(tx, caller.account)).await?))
    }

    async fn remove(&self, request: Request<wire::RemovePasskeyRequest>) -> ListReply {
        let caller = self.authenticate(request.metadata()).await?;
        self.must_not_wait(&caller).await?;
        let removed = self.database().transaction(|tx| {
            let key = [credential_id_hash(&request.get_ref().credential_id), uuid(&caller.account.0)];
            if tx.execute("DELETE FROM meta.passkeys WHERE id_hash = $1 AND account_id = $2", &key)? == 0 {
                let text = "Your account has no such passkey. List them to see which there are.";
                return Err(Refusal::new(RefusalKind::NotFound, text).into());
            }
            list_passkeys(tx, caller.account)
        });
        Ok(Response::new(removed.await?))
    }
}

impl Services {
    fn relying_party(&self) -> Result<&RelyingParty, Refusal> {
        let text = "There are no passkeys here: the operator has set no `passkey_origin`. Use your password.";
        self.passwordless.passkey_origin.as_ref().ok_or_else(|| Refusal::new(RefusalKind::FailedPrecondition, text))
    }
}

fn passkey_refused_error(kind: RefusalKind, why: PasskeyError) -> DbError {
    Refusal::new(kind, format!("The passkey is refused: {why}. Try again, or use another.")).into()
}

/// Hashes a credential id, which can be up to a kilobyte, into a short table key.
fn credential_id_hash(id: &[u8]) -> Value {
    Value::bytes(blake3::hash(id).as_bytes())
}

fn consume_challenge(tx: &mut Tx<'_>, challenge: &[u8], otherwise: RefusalKind) -> Result<(), DbError> {
    let sql = "INSERT INTO meta.spent_challenges (challenge, spent_at) VALUES ($1, $2) ON CONFLICT DO NOTHING";
    match tx.execute(sql, &[Value::bytes(challenge), time(tx.now_us())])? {
        0 => Err(passkey_refused_error(otherwise, PasskeyError::Challenge)),
        _ => Ok(()),
    }
}

fn insert_passkey(
    tx: &mut Tx<'_>,
    account: AccountId,
    id: &[u8],
    name: &str,
    credential: &Credential,
) -> Result<(), DbError> {
    if find_passkey(tx, id)?.is_some() {
        return Err(Refusal::new(RefusalKind::AlreadyExists, "This passkey is registered already.").into());
    }
    if list_passkeys(tx, account)?.passkeys.len() >= PASSKEYS_PER_ACCOUNT_MAX {
        let text =
            format!("This account has {PASSKEYS_PER_ACCOUNT_MAX} passkeys, which is the most. Remove one first.");
        return Err(Refusal::new(RefusalKind::Exhausted, text).into());
    }
    tx.execute(
        "INSERT INTO meta.passkeys (id_hash, credential_id, account_id, name, algorithm, public_key, counter, created_at) \
         VALUES ($1, $2, $3, $4, $5, $6, $7, $8)",
        &[credential_id_hash(id), Value::bytes(id), uuid(&account.0), Value::text(name), Value::Int4(credential.algorithm),
          Value::bytes(&credential.public_key), count(credential.counter), time(tx.now_us())],
    )?;
    Ok(())
}

fn find_passkey(tx: &mut Tx<'_>, id: &[u8]) -> Result<Option<(AccountId, Credential)>, DbError> {
    let sql = "SELECT account_id, algorithm, public_key, counter FROM meta.passkeys WHERE id_hash = $1";
    let Some(row) = tx.query_opt(sql, &[credential_id_hash(id)])? else { return Ok(None) };
    let credential =
        Credential { algorithm: row.int(1)? as i32, public_key: row.bytes(2)?.to_vec(), counter: row.count(3)? };
    Ok(Some((AccountId(row.uuid(0)?), credential)))
}

fn list_passkeys(tx: &mut Tx<'_>, account: AccountId) -> Result<wire::PasskeyList, DbError> {
    let sql =
        "SELECT credential_id, name, created_at, used_at FROM meta.passkeys WHERE account_id = $1 ORDER BY created_at";
    let passkey = |row: &Row| {
        Ok(wire::Passkey {
            credential_id: row.bytes(0)?.to_vec().into(),
            name: row.text(1)?.to_owned(),
            created_at_us: row.time_us(2)?,
            used_at_us: row.time_us_opt(3)?.unwrap_or_default(),
        })
    };
    let passkeys = tx.query(sql, &[uuid(&account.0)])?.iter().map(passkey).collect::<Result<_, DbError>>()?;
    Ok(wire::PasskeyList { passkeys })
}
