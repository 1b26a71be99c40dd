//! Tests of what a revoked device's account key can still do, and of confirming a revocation.

use rockpool_metadata::administration::change_account;
use rockpool_proto::AccountId;
use rockpool_proto::cluster::v1::{NoArguments, subject_change_request::Change};
use rockpool_proto::meta::v1::{self as wire, recovery_client::RecoveryClient, revocations_client::RevocationsClient};
use rockpool_trust::AccountKeys;
use rockpool_trust::identity::SigningContext;
use tonic::Code;

use super::support::{Cluster, Login, Node, PASSWORD, TestDevice};

async fn revoke(node: &Node, by: &Login, whom: &Login) {
    let request = wire::RevokeDeviceRequest { device_id: whom.device.device_id.clone() };
    node.devices().revoke(by.authorized(request)).await.unwrap();
}

/// Registers a recovery key for the account key with this `secret`.
async fn register(node: &Node, login: &Login, secret: u8, replaces_account_key: bool) -> Result<(), Code> {
    let keys = AccountKeys::new(AccountId(login.account.account_id[..].try_into().unwrap()), &[secret; 32]);
    let (recovery_key, sealed) = (TestDevice::new("paper").key.verifying_key().to_bytes(), [0; 64]);
    let signature = keys.sign(SigningContext::RecoveryRecord, &[&keys.id().0, &recovery_key, &sealed]);
    let request = wire::RegisterRecoveryRequest {
        password: PASSWORD.into(),
        account_key: keys.public().0.to_vec().into(),
        recovery_key: recovery_key.to_vec().into(),
        sealed_secret: sealed.to_vec().into(),
        signature: signature.to_vec().into(),
        replaces_account_key,
    };
    RecoveryClient::new(node.channel.clone())
        .register(login.authorized(request))
        .await
        .map(drop)
        .map_err(|it| it.code())
}

async fn sync(node: &Node, login: &Login, request: wire::SyncSecretsRequest) -> Result<wire::SyncSecretsReply, Code> {
    let reply = RevocationsClient::new(node.channel.clone()).sync_secrets(login.authorized(request)).await;
    reply.map(tonic::Response::into_inner).map_err(|status| status.code())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_revocation_by_the_account_is_confirmed() {
    let (_cluster, node) = Cluster::with_single_node().await;
    let is_revoked = async |device: &TestDevice| {
        let status = RevocationsClient::new(node.channel.clone()).check(device.signed_claim(&node).await).await;
        status.unwrap().into_inner().revoked_at_us != 0
    };
    let (laptop, phone) = (node.sign_up("ann").await, TestDevice::new("phone"));
    assert!(!is_revoked(&phone).await, "unknown, as after a restore");
    revoke(&node, &laptop, &node.login("ann", PASSWORD, &phone).await.unwrap()).await;
    assert!(is_revoked(&phone).await && !is_revoked(&laptop.keys).await);
    for change in [Change::Suspend(String::new()), Change::Delete(NoArguments {})] {
        change_account(&node.database, "ann", &change).await.unwrap();
        assert!(!is_revoked(&laptop.keys).await, "{change:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn password_and_stolen_key_cannot_become_a_trusted_device() {
    let (_cluster, node) = Cluster::with_single_node().await;
    let laptop = node.sign_up("ann").await;
    register(&node, &laptop, 1, false).await.unwrap();
    let early = node.login("ann", PASSWORD, &TestDevice::new("before the revocation")).await.unwrap();
    revoke(&node, &early, &laptop).await;
    let late = node.login("ann", PASSWORD, &TestDevice::new("after it")).await.unwrap();
    let denied = Code::PermissionDenied;
    for thief in [&early, &late] {
        assert_eq!(sync(&node, thief, Default::default()).await, Err(denied));
        let listed = node.stored_messages_client().list_saved(thief.authorized(wire::ListSavedRequest {})).await;
        assert_eq!(listed.unwrap_err().code(), denied);
        assert_eq!([register(&node, thief, 1, false).await, register(&node, thief, 1, true).await], [Err(denied); 2]);
    }
    // The password can still replace the account's key, but that does not bring the old one back.
    register(&node, &late, 2, true).await.unwrap();
    assert_eq!(register(&node, &late, 1, true).await, Err(denied));
    assert!(sync(&node, &late, Default::default()).await.unwrap().generations.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_two_rotations_wins_and_unlinked_devices_get_no_share() {
    let (_cluster, node) = Cluster::with_single_node().await;
    let laptop = node.sign_up("ann").await;
    let unlinked = node.login("ann", PASSWORD, &TestDevice::new("unlinked")).await.unwrap();
    assert!(!sync(&node, &laptop, Default::default()).await.unwrap().rotation_due);
    revoke(&node, &laptop, &node.login("ann", PASSWORD, &TestDevice::new("phone")).await.unwrap()).await;
    assert!(sync(&node, &laptop, Default::default()).await.unwrap().rotation_due);
    let rotation = |seed: u8| {
        let share = |to: &Login| wire::SecretShare {
            generation: 1,
            recipient_key: to.keys.exchange_key.to_vec().into(),
            wrapped_seed: vec![seed; 80].into(),
        };
        let new_generation = Some(wire::SecretGeneration { number: 1, format: 1, check: vec![seed; 32].into() });
        wire::SyncSecretsRequest { new_generation, shares: vec![share(&laptop), share(&unlinked)] }
    };
    let won = sync(&node, &laptop, rotation(1)).await.unwrap();
    assert!(!won.rotation_due && won.recipients.len() == 1 && won.shares == rotation(1).shares[..1], "{won:?}");
    assert_eq!(sync(&node, &laptop, rotation(2)).await.unwrap(), won);

    let change = wire::ChangePasswordRequest {
        password: PASSWORD.into(),
        new_password: "another password".into(),
        end_other_sessions: false,
    };
    node.accounts().change_password(laptop.authorized(change)).await.unwrap();
    assert_eq!(sync(&node, &unlinked, Default::default()).await, Err(Code::Unauthenticated));
}
