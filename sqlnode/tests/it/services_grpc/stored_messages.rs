//! Ownership, quotas and expiry of saved messages, notices and announcements.

use bytes::Bytes;
use prost::Message as _;
use rockpool_metadata::meta::{stored_messages, sweep};
use rockpool_proto::limits::{KEPT_MESSAGE_BYTES_MAX, SAVED_BYTES_MAX};
use rockpool_proto::meta::v1 as wire;
use rockpool_proto::peer::v1::{Entry, EntryHeader, EntryRef};
use rockpool_proto::{DeviceId, Epoch, PoolId};
use rockpool_trust::{EntryPin, LedgerChange};
use tonic::Code;

use super::support::{Cluster, Login, Node, PASSWORD, TestDevice};

const DAY_US: i64 = 24 * 60 * 60 * 1_000_000;

fn message_ref(pool: &Bytes, author: &Login, counter: u64) -> wire::KeptMessage {
    wire::KeptMessage { pool_id: pool.clone(), entry: Some(EntryRef { device_id: author.device_id().into(), counter }) }
}

fn saved_copy(pool: &Bytes, author: &Login, counter: u64) -> wire::SavedCopy {
    wire::SavedCopy {
        message: Some(message_ref(pool, author, counter)),
        sealed: vec![7; KEPT_MESSAGE_BYTES_MAX].into(),
    }
}

pub(super) fn deposit_request(pool: &Bytes, author: &Login, counter: u64, tagged: &[&Login]) -> wire::DepositRequest {
    let header = EntryHeader { device_id: author.device_id().into(), counter, group_epoch: 1, ..Default::default() };
    wire::DepositRequest {
        pool_id: pool.clone(),
        entry: Some(Entry { header: header.encode_to_vec().into(), body: "sealed".into(), ..Default::default() }),
        notify_account_ids: tagged.iter().map(|it| it.account.account_id.clone()).collect(),
    }
}

/// Returns the numbers of notices and announcements pending for a user.
async fn pending_counts(node: &Node, pool: &Bytes, who: &Login) -> (usize, usize) {
    let request = who.authorized(wire::CollectRequest { pool_id: pool.clone(), lacking: Vec::new() });
    let reply = node.stored_messages_client().collect(request).await.unwrap().into_inner();
    (reply.notices.len(), reply.announcements.len())
}

async fn count_rows(node: &Node, sql: &'static str) -> usize {
    node.database.transaction(|tx| tx.query(sql, &[])).await.unwrap().len()
}

/// Calls every method of the `Kept` service. Only Ann can retract her message, which Bob has saved and has a notice of.
pub(super) async fn save_and_retract(node: &Node, ann: &Login, bob: &Login) {
    let (pool, mut kept) = (Bytes::from(node.create_pool(ann, &[bob]).await), node.stored_messages_client());
    let eve = node.sign_up("eve").await;
    kept.save(bob.authorized(saved_copy(&pool, ann, 1))).await.unwrap();
    for _ in 0..2 {
        kept.deposit(ann.authorized(deposit_request(&pool, ann, 1, &[bob, &eve]))).await.unwrap();
    }
    let entries = [1, 9].into_iter().filter_map(|counter| message_ref(&pool, ann, counter).entry).collect();
    kept.mark_read(bob.authorized(wire::MarkReadRequest { pool_id: pool.clone(), entries })).await.unwrap();
    kept.mute(bob.authorized(wire::MuteRequest { pool_id: pool.clone(), muted: true })).await.unwrap();
    kept.deposit(ann.authorized(deposit_request(&pool, ann, 2, &[bob]))).await.unwrap();

    kept.retract(bob.authorized(message_ref(&pool, ann, 1))).await.unwrap_err();
    kept.deposit(bob.authorized(deposit_request(&pool, ann, 3, &[ann]))).await.unwrap_err();
    kept.delete_saved(ann.authorized(message_ref(&pool, ann, 1))).await.unwrap();
    let stranger = eve.authorized(wire::CollectRequest { pool_id: pool.clone(), lacking: Vec::new() });
    assert_eq!(kept.collect(stranger).await.unwrap_err().code(), Code::PermissionDenied);
    let saved = async |who: &Login| {
        node.stored_messages_client()
            .list_saved(who.authorized(wire::ListSavedRequest {}))
            .await
            .unwrap()
            .into_inner()
            .copies
            .len()
    };
    assert_eq!((saved(bob).await, pending_counts(node, &pool, bob).await), (1, (1, 0)));
    assert_eq!((saved(ann).await, pending_counts(node, &pool, ann).await), (0, (0, 0)));

    kept.retract(ann.authorized(message_ref(&pool, ann, 1))).await.unwrap();
    assert_eq!((saved(bob).await, pending_counts(node, &pool, bob).await), (0, (0, 0)));
    assert_eq!(kept.save(bob.authorized(saved_copy(&pool, ann, 1))).await.unwrap_err().code(), Code::NotFound);
    assert_eq!(
        kept.deposit(ann.authorized(deposit_request(&pool, ann, 1, &[]))).await.unwrap_err().code(),
        Code::NotFound
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn only_author_retracts_message_and_late_copies_are_rejected() {
    let (_cluster, node) = Cluster::with_single_node().await;
    save_and_retract(&node, &node.sign_up("ann").await, &node.sign_up("bob").await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn saved_messages_have_quota_outlive_pool_and_are_deleted_with_account() {
    let (_cluster, node) = Cluster::with_single_node().await;
    let ann = node.sign_up("ann").await;
    let pool = Bytes::from(node.create_pool(&ann, &[]).await);
    let fit = SAVED_BYTES_MAX / KEPT_MESSAGE_BYTES_MAX as u64;
    for counter in (1..=fit + 1).chain([1]) {
        let reply = node
            .stored_messages_client()
            .save(ann.authorized(saved_copy(&pool, &ann, counter)))
            .await
            .unwrap()
            .into_inner();
        assert_eq!(reply.full, counter > fit);
    }
    node.stored_messages_client().deposit(ann.authorized(deposit_request(&pool, &ann, 1, &[&ann]))).await.unwrap();
    node.stored_messages_client().retract(ann.authorized(message_ref(&pool, &ann, fit + 1))).await.unwrap();
    node.pools().leave(ann.authorized(wire::LeaveRequest { pool_id: pool })).await.unwrap();
    assert_eq!(count_rows(&node, "SELECT 1 FROM meta.deposits UNION SELECT 2 FROM meta.retractions").await, 0);
    assert_eq!(count_rows(&node, "SELECT 1 FROM meta.saved").await as u64, fit);
    node.accounts().delete(ann.authorized(wire::DeleteAccountRequest { password: PASSWORD.into() })).await.unwrap();
    assert_eq!(count_rows(&node, "SELECT 1 FROM meta.saved").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn notices_expire_after_a_month_but_announcements_remain() {
    let (cluster, node) = Cluster::with_single_node().await;
    let (ann, bob) = (node.sign_up("ann").await, node.sign_up("bob").await);
    let pool = Bytes::from(node.create_pool(&ann, &[&bob]).await);
    node.stored_messages_client().deposit(ann.authorized(deposit_request(&pool, &ann, 1, &[&bob]))).await.unwrap();
    node.stored_messages_client().deposit(ann.authorized(deposit_request(&pool, &ann, 2, &[]))).await.unwrap();
    let pin = EntryPin { device: DeviceId::try_from(&ann.device_id()[..]).unwrap(), counter: 2, hash: [0; 32] };
    let id = PoolId::try_from(&pool[..]).unwrap();
    node.database
        .transaction(|tx| stored_messages::follow_ledger(tx, id, Epoch(3), LedgerChange::Announced(pin)))
        .await
        .unwrap();

    for (days, notices) in [(7, 1), (24, 0)] {
        cluster.clock.shift_by_us(days * DAY_US);
        sweep::sweep(&node.database).await.unwrap();
        let bob = node.login("bob", PASSWORD, &TestDevice::new(&format!("after {days}"))).await.unwrap();
        assert_eq!(pending_counts(&node, &pool, &bob).await, (notices, 1));
        assert_eq!(count_rows(&node, "SELECT 1 FROM meta.deposits").await, 1 + notices);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreadable_deposit_is_an_error() {
    let (_cluster, node) = Cluster::with_single_node().await;
    let (ann, bob) = (node.sign_up("ann").await, node.sign_up("bob").await);
    let (pool_id, mut kept) = (Bytes::from(node.create_pool(&ann, &[&bob]).await), node.stored_messages_client());
    kept.deposit(ann.authorized(deposit_request(&pool_id, &ann, 1, &[&bob]))).await.unwrap();
    let damage = "UPDATE meta.deposits SET entry = decode('ff', 'hex')";
    node.database.transaction(|tx| tx.execute_script(damage)).await.unwrap();
    let collected = kept.collect(bob.authorized(wire::CollectRequest { pool_id, lacking: Vec::new() })).await;
    assert_eq!(collected.unwrap_err().code(), Code::Internal);
}

#[tokio::test(flavor = "multi_thread")]
async fn sweep_deletes_retracted_copies_only_after_the_wait_of_a_restored_pool() {
    let (_cluster, node) = Cluster::with_single_node().await;
    let (ann, bob) = (node.sign_up("ann").await, node.sign_up("bob").await);
    let (pool, mut kept) = (Bytes::from(node.create_pool(&ann, &[&bob]).await), node.stored_messages_client());
    kept.deposit(ann.authorized(deposit_request(&pool, &ann, 101, &[&bob]))).await.unwrap();
    let begin_wait = "INSERT INTO meta.recovering_pools (pool_id) SELECT pool_id FROM meta.pools";
    node.database.transaction(|tx| tx.execute_script(begin_wait)).await.unwrap();
    for counter in 1..=101 {
        kept.retract(ann.authorized(message_ref(&pool, &ann, counter))).await.unwrap();
    }
    for left in [1, 0] {
        sweep::sweep(&node.database).await.unwrap();
        assert_eq!(count_rows(&node, "SELECT 1 FROM meta.deposits").await, left);
        assert_eq!(pending_counts(&node, &pool, &bob).await, (0, 0));
        assert_eq!(kept.save(bob.authorized(saved_copy(&pool, &ann, 1))).await.unwrap_err().code(), Code::NotFound);
        node.database.transaction(|tx| tx.execute_script("DELETE FROM meta.recovering_pools")).await.unwrap();
    }
}
