//! Account management tests: password changes, login history and deletion.

use rockpool_metadata::meta::sweep::sweep;
use rockpool_proto::meta::v1 as wire;
use tonic::Code;

use super::support::{Cluster, PASSWORD, TestDevice, with_bearer_token};

const NEW_PASSWORD: &str = "a longer password";

fn change_password_request(password: &str, end_other_sessions: bool) -> wire::ChangePasswordRequest {
    wire::ChangePasswordRequest { password: password.into(), new_password: NEW_PASSWORD.into(), end_other_sessions }
}

#[tokio::test(flavor = "multi_thread")]
async fn password_change_ends_other_sessions() {
    let cluster = Cluster::new().await;
    let (one, two) = (cluster.start(1).await, cluster.start(2).await);
    let ann = one.sign_up("ann").await;
    let thief = two.login("ann", PASSWORD, &TestDevice::new("thief")).await.unwrap();
    let pool = one.create_pool(&ann, &[]).await;
    let mut stream = thief.open_stream(&two, &pool).await.unwrap();

    let wrong = one
        .accounts()
        .change_password(ann.authorized(change_password_request("not the password", true)))
        .await
        .unwrap_err();
    assert_eq!(wrong.code(), Code::PermissionDenied, "{wrong}");
    let reply = one
        .accounts()
        .change_password(ann.authorized(change_password_request(PASSWORD, true)))
        .await
        .unwrap()
        .into_inner();
    assert_eq!(reply.ended_sessions, 1);
    assert_eq!(stream.until_ended().await, wire::ended::Reason::Expired);
    let refused = two.auth().who_am_i(thief.authorized(wire::WhoAmIRequest {})).await.unwrap_err();
    assert!(refused.message().contains("password was changed"), "{refused}");
    assert_eq!(two.login("ann", PASSWORD, &thief.keys).await.err().unwrap().code(), Code::Unauthenticated);
    one.auth()
        .who_am_i(ann.authorized(wire::WhoAmIRequest {}))
        .await
        .expect("the session that changed the password stays valid");
    two.login("ann", NEW_PASSWORD, &TestDevice::new("phone")).await.expect("the new password works");
}

#[tokio::test(flavor = "multi_thread")]
async fn password_guesses_from_logged_in_device_are_throttled() {
    let (cluster, node) = Cluster::with_single_node().await;
    let ann = node.sign_up("ann").await;
    let guess = async || {
        node.accounts()
            .change_password(ann.authorized(change_password_request("a guess", false)))
            .await
            .unwrap_err()
            .code()
    };
    for _ in 0..5 {
        assert_eq!(guess().await, Code::PermissionDenied);
    }
    cluster.clock.shift_by_us(-20_000_000); // So the delay cannot expire on a slow machine.
    assert_eq!(guess().await, Code::ResourceExhausted);
}

#[tokio::test(flavor = "multi_thread")]
async fn account_login_history_lists_every_login() {
    let (_cluster, node) = Cluster::with_single_node().await;
    let ann = node.sign_up("ann").await;
    let phone = node.login("ann", PASSWORD, &TestDevice::new("phone")).await.unwrap();
    let again = node.login("ann", PASSWORD, &phone.keys).await.unwrap();
    node.sign_up("bob").await;
    let logins = node.accounts().logins(again.authorized(wire::LoginsRequest {})).await.unwrap().into_inner().logins;
    let seen: Vec<_> = logins.iter().map(|login| (login.device_id.to_vec(), login.ended_at_us == 0)).collect();
    assert_eq!(seen, [(phone.device_id(), true), (phone.device_id(), false), (ann.device_id(), true)]);
    assert!(logins.iter().all(|login| login.network == "127.0.0.1" && login.at_us > 0), "{logins:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_account_cannot_log_in_and_its_name_stays_reserved() {
    let (_cluster, node) = Cluster::with_single_node().await;
    let (ann, bob) = (node.sign_up("ann").await, node.sign_up("bob").await);
    let pool = node.create_pool(&bob, &[&ann]).await;
    let phone = node.login("ann", PASSWORD, &TestDevice::new("phone")).await.unwrap();
    let mut stream = phone.open_stream(&node, &pool).await.unwrap();
    let delete = |password: &str| wire::DeleteAccountRequest { password: password.into() };

    let wrong = node.accounts().delete(ann.authorized(delete("not the password"))).await.unwrap_err();
    assert_eq!(wrong.code(), Code::PermissionDenied);
    node.accounts().delete(ann.authorized(delete(PASSWORD))).await.unwrap();
    stream.until_ended().await;
    for login in [&ann, &phone] {
        let refused = node.auth().who_am_i(login.authorized(wire::WhoAmIRequest {})).await.unwrap_err();
        assert_eq!(refused.code(), Code::Unauthenticated, "{refused}");
        assert_eq!(node.login("ann", PASSWORD, &login.keys).await.err().unwrap().code(), Code::Unauthenticated);
    }
    let members = node.pools().members(bob.authorized(wire::MembersRequest { pool_id: pool.into() })).await.unwrap();
    assert_eq!(members.into_inner().members.len(), 1);

    let device = Some(TestDevice::new("eve").signed_claim(&node).await);
    let request =
        wire::SignUpRequest { login_name: "Ann".into(), password: PASSWORD.into(), device, ..Default::default() };
    assert_eq!(node.auth().sign_up(request).await.unwrap_err().code(), Code::AlreadyExists);
}

#[tokio::test(flavor = "multi_thread")]
async fn sweep_deletes_expired_sessions_tokens_and_presence_intervals() {
    let (cluster, node) = Cluster::with_single_node().await;
    let ann = node.sign_up("ann").await;
    let pool = node.create_pool(&ann, &[]).await;
    let _stream = ann.open_stream(&node, &pool).await.unwrap();
    let refresh = wire::RefreshRequest { refresh_token: ann.tokens.refresh_token.clone() };
    let tokens = node.auth().refresh(refresh).await.unwrap().into_inner();
    node.auth().logout(with_bearer_token(&tokens.access_token, wire::LogoutRequest {})).await.unwrap();
    let sql = "SELECT (SELECT count(*) FROM meta.spent_refresh_tokens), (SELECT count(*) FROM meta.sessions), \
               (SELECT count(*) FROM meta.presence_intervals)";
    for (days_later, expected) in [(29, [1, 1, 1]), (3, [0, 0, 1]), (365, [0, 0, 0])] {
        cluster.clock.shift_by_us(days_later * 86_400_000_000);
        sweep(&node.database).await.unwrap();
        let row = node.database.transaction(|tx| tx.query_one(sql, &[])).await.unwrap();
        assert_eq!([0, 1, 2].map(|at| row.int(at).unwrap()), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_devices_key_renews_its_login_after_years_unless_somebody_has_ended_it() {
    let (cluster, node) = Cluster::with_single_node().await;
    let (ann, bob, cy) = (node.sign_up("ann").await, node.sign_up("bob").await, node.sign_up("cy").await);
    let refresh = |tokens: &wire::SessionTokens| wire::RefreshRequest { refresh_token: tokens.refresh_token.clone() };
    // Bob never gets this reply.
    node.auth().refresh(refresh(&bob.tokens)).await.unwrap();
    node.auth().logout(cy.authorized(wire::LogoutRequest {})).await.unwrap();
    cluster.clock.shift_by_us(900 * 86_400_000_000);
    sweep(&node.database).await.unwrap();
    for (key, login, is_renewed) in [(&bob, &ann, false), (&ann, &ann, true), (&bob, &bob, true), (&cy, &cy, false)] {
        assert!(node.auth().refresh(refresh(&login.tokens)).await.is_err());
        let (device, refresh_token) = (Some(key.keys.signed_claim(&node).await), login.tokens.refresh_token.clone());
        node.resync()
            .resume_session(wire::ResumeSessionRequest { device, refresh_token, ..Default::default() })
            .await
            .unwrap();
        assert_eq!(node.auth().refresh(refresh(&login.tokens)).await.is_ok(), is_renewed);
    }
}
