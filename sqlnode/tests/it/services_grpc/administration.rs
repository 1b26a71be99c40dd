//! Tests of suspending, limiting, deleting and listing accounts and pools.

use rockpool_metadata::administration::{change_account, change_pool, list_accounts, list_pools, show_pool};
use rockpool_proto::cluster::v1::subject_change_request::Change;
use rockpool_proto::cluster::v1::{NoArguments, QuotaChange, QuotaChanges, SubjectListRequest};
use rockpool_proto::meta::v1 as wire;
use rockpool_proto::peer::v1::EntryRef;
use tonic::{Code, Status};

use super::support::{Cluster, PASSWORD, TestDevice};

fn quota(name: &str, limit: Option<u64>) -> Change {
    Change::SetQuotas(QuotaChanges { changes: vec![QuotaChange { name: name.into(), limit }] })
}

#[track_caller]
fn assert_refused<T>(outcome: Result<T, impl Into<Status>>, code: Code, why: &str) {
    let status = outcome.err().expect("a refusal").into();
    assert!(status.code() == code && status.message().contains(why), "{why}: {status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn suspension_ends_streams_on_another_node_and_resuming_needs_no_login() {
    let (cluster, operator) = Cluster::with_single_node().await;
    let node = cluster.start(2).await;
    let (ann, bob) = (node.sign_up("ann").await, node.sign_up("bob").await);
    let pool = node.create_pool(&ann, &[&bob]).await;
    let mut of_ann = ann.open_stream(&node, &pool).await.unwrap();
    let mut of_bob = bob.open_stream(&node, &pool).await.unwrap();
    of_ann.until_present(&[&ann, &bob]).await;

    change_account(&operator.database, "BOB", &Change::Suspend("spam".into())).await.unwrap();
    assert_eq!(of_bob.until_ended().await, wire::ended::Reason::Expired);
    of_ann.until_present(&[&ann]).await;
    let (denied, why) = (Code::PermissionDenied, "suspended this account (spam)");
    assert_refused(bob.open_stream(&node, &pool).await, denied, why);
    assert_refused(node.login("bob", PASSWORD, &TestDevice::new("phone")).await, denied, why);
    let refresh = wire::RefreshRequest { refresh_token: bob.tokens.refresh_token.clone() };
    assert_refused(node.auth().refresh(refresh).await, denied, why);
    change_account(&operator.database, "bob", &Change::Resume(NoArguments {})).await.unwrap();
    let mut of_bob = bob.open_stream(&node, &pool).await.unwrap();

    change_pool(&operator.database, "Kitchen", &Change::Suspend(String::new())).await.unwrap();
    of_bob.until_ended().await;
    assert_refused(ann.open_stream(&node, &pool).await, denied, "suspended this pool.");
    let invite = wire::InviteRequest { pool_id: pool.clone().into(), ..Default::default() };
    assert_refused(node.pools().invite(ann.authorized(invite)).await, denied, "suspended this pool");
    node.pools().list(ann.authorized(wire::ListPoolsRequest {})).await.unwrap();
    change_pool(&operator.database, &hex::encode(&pool), &Change::Resume(NoArguments {})).await.unwrap();
    let mut of_ann = ann.open_stream(&node, &pool).await.unwrap();

    change_pool(&operator.database, "Kitchen", &Change::Delete(NoArguments {})).await.unwrap();
    of_ann.until_ended().await;
    assert_refused(ann.open_stream(&node, &pool).await, denied, "deleted this pool");
    let again = wire::CreatePoolRequest { name: "Kitchen".into(), pool_id: pool.into() };
    assert_refused(node.pools().create(ann.authorized(again)).await, denied, "deleted this pool");
}

#[tokio::test(flavor = "multi_thread")]
async fn quotas_are_enforced_until_they_are_reset() {
    let (_cluster, node) = Cluster::with_single_node().await;
    let (database, ann, bob) = (&node.database, node.sign_up("ann").await, node.sign_up("bob").await);
    let pool = node.create_pool(&ann, &[]).await;
    for name in ["devices", "pools", "saved_bytes"] {
        change_account(database, "ann", &quota(name, Some(1))).await.unwrap();
    }
    change_pool(database, "Kitchen", &quota("members", Some(1))).await.unwrap();
    let (full, phone) = (Code::ResourceExhausted, TestDevice::new("phone"));
    assert_refused(node.login("ann", PASSWORD, &phone).await, full, "devices: 1");
    let create = wire::CreatePoolRequest { name: "Attic".into(), ..Default::default() };
    assert_refused(node.pools().create(ann.authorized(create)).await, full, "pools: 1");
    let invite = wire::InviteRequest { pool_id: pool.clone().into(), ..Default::default() };
    let invite = node.pools().invite(ann.authorized(invite)).await.unwrap().into_inner().invite;
    let join = async || node.pools().join(bob.authorized(wire::JoinRequest { invite: invite.clone() })).await;
    assert_refused(join().await, full, "members: 1");
    let entry = Some(EntryRef { device_id: ann.device.device_id.clone(), counter: 1 });
    let copy =
        wire::SavedCopy { message: Some(wire::KeptMessage { pool_id: pool.into(), entry }), sealed: "ab".into() };
    let saved = node.stored_messages_client().save(ann.authorized(copy)).await.unwrap().into_inner();
    assert!(saved.full && saved.quota.unwrap().bytes_max == 1);

    assert_refused(change_account(database, "ann", &quota("devices", Some(33))).await, Code::InvalidArgument, "32");
    assert_refused(change_account(database, "ann", &quota("members", None)).await, Code::InvalidArgument, "no such");
    change_account(database, "ann", &quota("devices", None)).await.unwrap();
    change_pool(database, "Kitchen", &quota("members", None)).await.unwrap();
    node.login("ann", PASSWORD, &phone).await.unwrap();
    join().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_an_account_hands_its_pools_on_and_may_be_repeated() {
    let (_cluster, node) = Cluster::with_single_node().await;
    let (database, ann, bob) = (&node.database, node.sign_up("ann").await, node.sign_up("bob").await);
    let (shared, own) = (node.create_pool(&ann, &[&bob]).await, node.create_pool(&ann, &[]).await);
    assert_refused(show_pool(database, "Kitchen").await, Code::InvalidArgument, "several");
    let who_am_i = async || node.auth().who_am_i(ann.authorized(wire::WhoAmIRequest {})).await;
    // A session that an operator ended by hand has no reason.
    let sql = "UPDATE meta.sessions SET ended_at = created_at WHERE device_id = $1";
    let device = [rockpool_sqlnode::database::uuid(&bob.device_id().try_into().unwrap())];
    database.transaction(|tx| tx.execute(sql, &device)).await.unwrap();
    assert_refused(bob.open_stream(&node, &shared).await, Code::Unauthenticated, "Log in again");

    let id = hex::encode(&ann.account.account_id);
    for _ in 0..2 {
        let deleted = change_account(database, &id, &Change::Delete(NoArguments {})).await.unwrap();
        assert!(deleted.pools.is_empty() && deleted.account.unwrap().ended);
    }
    assert_refused(who_am_i().await, Code::Unauthenticated, "was deleted");
    let resume = Change::Resume(NoArguments {});
    assert_refused(change_account(database, &id, &resume).await, Code::FailedPrecondition, "deleted");
    assert_refused(show_pool(database, &hex::encode(own)).await, Code::NotFound, "no pool");
    let members = show_pool(database, "Kitchen").await.unwrap().members;
    assert!(matches!(&members[..], [heir] if heir.name == "bob" && heir.role == "owner"), "{members:?}");
    assert_eq!(list_accounts(database, &Default::default()).await.unwrap().accounts.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_cover_every_match_once() {
    let (_cluster, node) = Cluster::with_single_node().await;
    let (database, ann) = (&node.database, node.sign_up("ann").await);
    let sql = "INSERT INTO meta.accounts (account_id, login_name, login_key, display_name, created_at) \
               SELECT gen_random_uuid(), 'u' || n, 'u' || n, CASE WHEN n % 200 = 0 THEN '100% Zed' ELSE '-' END, now() \
               FROM generate_series(1, 1100) AS n";
    database.transaction(|tx| tx.execute_script(sql)).await.unwrap();
    let mut request = SubjectListRequest { search: "0% zED".into(), limit: 2, ..Default::default() };
    let mut pages = Vec::new();
    while pages.is_empty() || !request.after.is_empty() {
        let page = list_accounts(database, &request).await.unwrap();
        pages.push(Vec::from_iter(page.accounts.into_iter().map(|it| it.login_name)).join(" "));
        request.after = page.next;
    }
    assert_eq!(pages, ["u1000 u200", "u400 u600", "u800"]);

    let mut ids = [node.create_pool(&ann, &[]).await, node.create_pool(&ann, &[]).await];
    ids.sort();
    let first = list_pools(database, &SubjectListRequest { limit: 1, ..Default::default() }).await.unwrap();
    let second = list_pools(database, &SubjectListRequest { after: first.next, ..Default::default() }).await.unwrap();
    assert!(first.pools.iter().chain(&second.pools).map(|it| it.pool_id.to_vec()).eq(ids) && second.next.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_word_in_the_tables_is_an_error() {
    let (_cluster, node) = Cluster::with_single_node().await;
    let ann = node.sign_up("ann").await;
    node.create_pool(&ann, &[]).await;
    let read_all = async || {
        node.pools().list(ann.authorized(wire::ListPoolsRequest {})).await?;
        node.auth().who_am_i(ann.authorized(wire::WhoAmIRequest {})).await
    };
    for (table, column) in [
        ("members", "role"),
        ("pools", "invites_from"),
        ("pools", "history"),
        ("accounts", "kind"),
        ("devices", "kind"),
    ] {
        let reverse = format!("UPDATE meta.{table} SET {column} = reverse({column})");
        node.database.transaction(|tx| tx.execute_script(&reverse)).await.unwrap();
        assert_eq!(read_all().await.err().map(|status| status.code()), Some(Code::Internal), "{reverse}");
        node.database.transaction(|tx| tx.execute_script(&reverse)).await.unwrap();
        read_all().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_invite_of_a_suspended_account_admits_nobody_until_it_is_resumed() {
    let (_cluster, node) = Cluster::with_single_node().await;
    let (ann, bob) = (node.sign_up("ann").await, node.sign_up("bob").await);
    let invite = wire::InviteRequest { pool_id: node.create_pool(&ann, &[]).await.into(), ..Default::default() };
    let invite = node.pools().invite(ann.authorized(invite)).await.unwrap().into_inner().invite;
    let join = async || node.pools().join(bob.authorized(wire::JoinRequest { invite: invite.clone() })).await;
    change_account(&node.database, "ann", &Change::Suspend(String::new())).await.unwrap();
    assert_refused(join().await, Code::FailedPrecondition, "can't invite");
    change_account(&node.database, "ann", &Change::Resume(NoArguments {})).await.unwrap();
    join().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_that_a_foreign_key_forbids_names_it_and_changes_nothing() {
    let (_cluster, node) = Cluster::with_single_node().await;
    let (database, ann) = (&node.database, node.sign_up("ann").await);
    let pool = node.create_pool(&ann, &[]).await;
    let sql = "CREATE TABLE billing (p uuid REFERENCES meta.pools); INSERT INTO billing SELECT pool_id FROM meta.pools";
    database.transaction(|tx| tx.execute_script(sql)).await.unwrap();
    let delete = Change::Delete(NoArguments {});
    assert_refused(change_pool(database, "Kitchen", &delete).await, Code::FailedPrecondition, "billing_p_fkey");
    assert_refused(change_account(database, "ann", &delete).await, Code::FailedPrecondition, "billing_p_fkey");
    ann.open_stream(&node, &pool).await.expect("neither is marked as deleted");
}
