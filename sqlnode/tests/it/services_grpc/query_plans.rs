//! Checks that every SQL statement of the services uses an index.
//!
//! A full table scan is slow, and in a serializable transaction it also conflicts with every write to that table.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::Arc;

use parking_lot::Mutex;
use rockpool_proto::meta::v1 as wire;
use rockpool_sql::{SessionInfo, Value};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

use super::support::{Cluster, PASSWORD, TestDevice, with_bearer_token};
use super::test_store::TestStore;

/// A tracing layer that collects the SQL statements that nodes plan.
#[derive(Clone, Default)]
struct PlannedStatements(Arc<Mutex<BTreeSet<String>>>);

impl<S: Subscriber> Layer<S> for PlannedStatements {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        // Skips the test's own queries, which are planned on other threads.
        if std::thread::current().name().is_some_and(|name| name.starts_with("node-")) {
            event.record(&mut self.clone());
        }
    }
}

impl Visit for PlannedStatements {
    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "sql" {
            self.0.lock().insert(value.to_owned());
        }
    }

    fn record_debug(&mut self, _: &Field, _: &dyn Debug) {}
}

#[tokio::test(flavor = "multi_thread")]
async fn service_statements_never_do_a_full_table_scan() {
    let planned = PlannedStatements::default();
    let wanted = Targets::new().with_target("rockpool_sqlnode::database", Level::DEBUG);
    let log = tracing_subscriber::registry().with(planned.clone()).with(wanted);
    tracing::subscriber::set_global_default(log).unwrap();
    let cluster = Cluster::on(TestStore::embedded(1).await);
    let node = cluster.start(1).await;
    let (ann, bob) = (node.sign_up("ann").await, node.sign_up("bob").await);
    let pool = node.create_pool(&ann, &[&bob]).await;
    super::stored_messages::save_and_retract(&node, &ann, &bob).await;
    super::mailbox::use_and_switch_off(&cluster, &node, &ann, &bob).await;
    let mut stream = ann.open_stream(&node, &pool).await.unwrap();
    let _other = ann.open_stream(&node, &node.create_pool(&ann, &[]).await).await.unwrap();
    assert_eq!(stream.until_ended().await, wire::ended::Reason::Fenced);
    let phone = node.login("ann", PASSWORD, &TestDevice::new("phone")).await.unwrap();
    let refresh = wire::RefreshRequest { refresh_token: ann.tokens.refresh_token.clone() };
    let lost = node.auth().refresh(refresh.clone()).await.unwrap().into_inner();
    let arrived = node.auth().refresh(refresh).await.unwrap().into_inner();
    let who = with_bearer_token(&arrived.access_token, wire::WhoAmIRequest {});
    node.auth().who_am_i(who).await.unwrap();
    let replayed = wire::RefreshRequest { refresh_token: lost.refresh_token };
    node.auth().refresh(replayed).await.unwrap_err();
    node.pools().list(phone.authorized(wire::ListPoolsRequest {})).await.unwrap();
    node.devices().list(phone.authorized(wire::ListDevicesRequest {})).await.unwrap();
    let settings = wire::PoolSettings { history: wire::History::All.into(), ..Default::default() };
    let settings = wire::ChangePoolSettingsRequest { pool_id: pool.clone().into(), settings: Some(settings) };
    node.pools().change_settings(phone.authorized(settings)).await.unwrap();
    let invite = wire::InviteRequest { pool_id: pool.clone().into(), uses: 1, ttl_seconds: 60 };
    node.pools().invite(phone.authorized(invite)).await.unwrap();
    let invites = phone.authorized(wire::InvitesRequest { pool_id: pool.clone().into() });
    let invite_id = node.pools().invites(invites).await.unwrap().into_inner().invites[0].invite_id.clone();
    let end = wire::EndInviteRequest { pool_id: pool.clone().into(), invite_id };
    node.pools().end_invite(phone.authorized(end)).await.unwrap();
    let bob_is = bob.account.account_id.clone();
    let role = wire::Role::Admin.into();
    let admin = wire::SetRoleRequest { pool_id: pool.clone().into(), account_id: bob_is.clone(), role };
    node.pools().set_role(phone.authorized(admin)).await.unwrap();
    let remove = || {
        let (pool_id, account_id) = (pool.clone().into(), bob_is.clone());
        phone.authorized(wire::RemoveMemberRequest { pool_id, account_id, left_at_us: 0 })
    };
    node.pools().remove(remove()).await.unwrap();
    node.pools().remove(remove()).await.unwrap();
    node.pools().leave(phone.authorized(wire::LeaveRequest { pool_id: pool.into() })).await.unwrap();
    let revoke = wire::RevokeDeviceRequest { device_id: ann.device.device_id.clone() };
    node.devices().revoke(phone.authorized(revoke)).await.unwrap();
    node.accounts().logins(phone.authorized(wire::LoginsRequest {})).await.unwrap();
    let change = wire::ChangePasswordRequest {
        password: PASSWORD.into(),
        new_password: "another password".into(),
        end_other_sessions: true,
    };
    node.accounts().change_password(phone.authorized(change)).await.unwrap();
    node.auth().logout(phone.authorized(wire::LogoutRequest {})).await.unwrap();
    let delete = wire::DeleteAccountRequest { password: PASSWORD.into() };
    node.accounts().delete(bob.authorized(delete)).await.unwrap();

    let mut store = node.database.begin().await.unwrap();
    let session = SessionInfo::new("root", "rockpool");
    let statements = planned.0.lock().clone();
    assert!(statements.len() > 40, "{}", statements.len());
    let control = "SELECT login_name FROM meta.accounts";
    for sql in statements.iter().map(String::as_str).chain([control]) {
        let parsed = rockpool_sql::parse(&format!("EXPLAIN {sql}")).unwrap();
        let plan = rockpool_sql::prepare(&parsed[0], &store, &session, node.database.caches(), &[]).unwrap();
        let params = vec![Value::Null; plan.params().len()];
        let mut rows: Vec<rockpool_sql::Row> = Vec::new();
        rockpool_sql::execute(&plan, &params, &mut store, &session, &mut rows).unwrap();
        let text: Vec<String> = rows.iter().map(|row| format!("{:?}", row[0])).collect();
        let whole = text.iter().any(|line| line.contains("Full Scan"));
        assert_eq!(whole, sql == control, "{sql}\n{}", text.join("\n"));
    }
}
