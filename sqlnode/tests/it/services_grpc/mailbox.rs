//! Expiry and deletion of a mailbox's rows, and the subscriptions and sending of Web Push.

use bytes::Bytes;
use prost::Message as _;
use rockpool_metadata::administration::change_account;
use rockpool_metadata::database::{count, uuid};
use rockpool_metadata::meta::sweep::sweep;
use rockpool_proto::cluster::v1::subject_change_request::Change;
use rockpool_proto::limits::{MAILBOX_LIFE_MS, MAILBOXES_BYTES_PER_ACCOUNT_MAX, PUSH_SUBSCRIPTIONS_PER_DEVICE_MAX};
use rockpool_proto::meta::v1::{self as wire, ledgers_client::LedgersClient};
use rockpool_proto::meta::v1::{
    mailbox_client::MailboxClient, pictures_client::PicturesClient, push_client::PushClient,
};
use rockpool_proto::peer::v1::{Entry, EntryHeader, EntryKind, EntryRef, Retract};
use rockpool_proto::{AccountId, PoolId};
use rockpool_trust::identity::SigningContext;
use rockpool_trust::{
    AccountKeys, Action, Author, DeviceKeys, InviteId, InviteKey, Ledger, LedgerReply, LedgerRequest, Rekey,
};
use tonic::Code;

use super::support::{Cluster, Login, Node, PASSWORD, PUSH_ORIGIN};

const BODY: &[u8] = b"a sealed body";

/// A pool with a ledger and a mailbox, and Ann's chain in it.
struct Pool<'a> {
    node: &'a Node,
    ann: &'a Login,
    id: PoolId,
    ledger: Ledger,
    counter: u64,
    previous_hash: Bytes,
}

fn keys_of(login: &Login) -> (DeviceKeys, AccountKeys) {
    let (secret, account) = (login.keys.key.to_bytes(), AccountId::try_from(&login.account.account_id[..]).unwrap());
    (DeviceKeys::from_secret(&secret), AccountKeys::new(account, &secret))
}

impl<'a> Pool<'a> {
    async fn create(node: &'a Node, ann: &'a Login, bob: &Login) -> Pool<'a> {
        let key = keys_of(ann).1.public();
        let id = key.pool_id([0; 3]);
        let invite = InviteKey::new(InviteId(id.0), &[1; 16]);
        let mut pool = Pool { node, ann, id, ledger: Ledger::new(id), counter: 0, previous_hash: Bytes::new() };
        let create = wire::CreatePoolRequest { name: "reef".into(), pool_id: pool.id() };
        node.pools().create(ann.authorized(create)).await.unwrap();
        let ticket = ann.authorized(wire::InviteRequest { pool_id: pool.id(), uses: 1, ttl_seconds: 60 });
        let ticket = node.pools().invite(ticket).await.unwrap().into_inner().invite;
        node.pools().join(bob.authorized(wire::JoinRequest { invite: ticket })).await.unwrap();

        let sequencer_key = pool.exchange_commits(ann, LedgerRequest::default()).await.sequencer_key;
        let rekey = Rekey {
            mls_commit: None,
            dropped: Vec::new(),
            group_info_hash: *blake3::hash(b"info").as_bytes(),
            key_check: [1; 32],
        };
        for (author, action) in [
            (
                ann,
                Action::Found {
                    pool_name: "reef".into(),
                    sequencer_key,
                    key,
                    login_name: ann.account.login_name.clone(),
                },
            ),
            (ann, invite.offer(1, u64::MAX)),
            (bob, invite.accept(id, &keys_of(bob).1, Some(bob.account.login_name.clone()))),
            (ann, Action::set_mailbox(true)),
            (ann, Action::Rekey(rekey)),
        ] {
            pool.commit(author, action).await;
        }
        pool
    }

    fn id(&self) -> Bytes {
        Bytes::copy_from_slice(&self.id.0)
    }

    async fn exchange_commits(&self, caller: &Login, request: LedgerRequest) -> LedgerReply {
        let request = LedgerRequest { after: self.ledger.epoch(), ..request }.to_wire(self.id);
        let reply = LedgersClient::new(self.node.channel.clone()).exchange(caller.authorized(request)).await;
        LedgerReply::from_wire(reply.unwrap().into_inner()).unwrap()
    }

    async fn commit(&mut self, author: &Login, action: Action) {
        let ((device, account), now_ms) =
            (keys_of(author), self.exchange_commits(author, LedgerRequest::default()).await.now_ms);
        let group_info = if matches!(action, Action::Rekey(_)) { Bytes::from("info") } else { Bytes::new() };
        let commit = self.ledger.draft(Author { device: &device, account: &account }, now_ms, action).ok();
        let reply =
            self.exchange_commits(author, LedgerRequest { commit, group_info, ..LedgerRequest::default() }).await;
        self.ledger.append(&reply.commits[0]).unwrap();
    }

    async fn exchange(&self, caller: &Login, entries: Vec<wire::MailboxEntry>) -> tonic::Result<wire::MailboxReply> {
        let request = caller.authorized(wire::MailboxRequest { pool_id: self.id(), entries, ..Default::default() });
        Ok(MailboxClient::new(self.node.channel.clone()).exchange(request).await?.into_inner())
    }

    /// Stores Ann's next message.
    async fn say(&mut self) {
        assert_eq!(self.try_say().await, wire::MailboxStatus::Open);
    }

    async fn try_say(&mut self) -> wire::MailboxStatus {
        let request =
            wire::MailboxRequest { entries: vec![self.next_entry(EntryKind::Text, BODY)], ..Default::default() };
        self.store(request).await.unwrap()
    }

    /// Returns the entry that continues Ann's chain.
    fn next_entry(&self, kind: EntryKind, body: &[u8]) -> wire::MailboxEntry {
        let header = EntryHeader {
            pool_id: self.id(),
            device_id: self.ann.device_id().into(),
            counter: self.counter + 1,
            previous_hash: self.previous_hash.clone(),
            clock_ms: self.ledger.at_ms(),
            kind: kind.into(),
            body_hash: vec![1; 32].into(),
            group_epoch: self.ledger.last_rekey().epoch.0,
            ..Default::default()
        };
        let header = header.encode_to_vec();
        let signature = keys_of(self.ann).0.sign(SigningContext::LogEntry, &[&header]).to_vec().into();
        let entry = Some(Entry { header: header.into(), signature, body: Bytes::copy_from_slice(body) });
        wire::MailboxEntry { entry, ..Default::default() }
    }

    /// Sends a request of Ann's with one entry, and checks that the entry is stored exactly if the mailbox is open.
    async fn store(&mut self, request: wire::MailboxRequest) -> tonic::Result<wire::MailboxStatus> {
        let request = self.ann.authorized(wire::MailboxRequest { pool_id: self.id(), ..request });
        let reply = MailboxClient::new(self.node.channel.clone()).exchange(request).await?.into_inner();
        let status = reply.status();
        assert_eq!(reply.last, self.counter + u64::from(status == wire::MailboxStatus::Open));
        (self.counter, self.previous_hash) = (reply.last, reply.last_hash);
        Ok(status)
    }

    /// Returns for each stored entry whether it has its body.
    async fn bodies(&self) -> Vec<bool> {
        let sql = "SELECT record FROM meta.mailbox_entries ORDER BY counter";
        let rows = self.node.database.transaction(|tx| tx.query(sql, &[])).await.unwrap();
        rows.iter().map(|row| row.bytes(0).unwrap().windows(BODY.len()).any(|bytes| bytes == BODY)).collect()
    }
}

async fn subscribe(node: &Node, who: &Login, endpoint: String) -> tonic::Result<()> {
    PushClient::new(node.channel.clone()).subscribe(who.authorized(wire::PushSubscription { endpoint })).await.map(drop)
}

async fn count_rows(node: &Node, sql: &'static str) -> usize {
    node.database.transaction(|tx| tx.query(sql, &[])).await.unwrap().len()
}

/// Runs every statement of the `Mailbox` and `Push` services. Returns with two entries in the mailbox.
async fn store_push_and_retract<'a>(cluster: &Cluster, node: &'a Node, ann: &'a Login, bob: &Login) -> Pool<'a> {
    let mut pool = Pool::create(node, ann, bob).await;
    subscribe(node, bob, format!("{PUSH_ORIGIN}/bob")).await.unwrap();
    pool.say().await;
    assert_eq!(cluster.pushes.next().await, format!("{PUSH_ORIGIN}/bob"));
    pool.say().await;
    let entry = Some(EntryRef { device_id: ann.device_id().into(), counter: 1 });
    let retracted = ann.authorized(wire::KeptMessage { pool_id: pool.id(), entry });
    node.stored_messages_client().retract(retracted).await.unwrap();
    assert_eq!(pool.bodies().await, [false, true]);
    let unread = MailboxClient::new(node.channel.clone()).unread(bob.authorized(wire::UnreadRequest {})).await;
    assert_eq!(unread.unwrap().into_inner().pools[0].messages, 1);
    assert_eq!(pool.exchange(bob, Vec::new()).await.unwrap().entries.len(), 2);
    pool
}

/// Uses a mailbox and switches it off.
pub(super) async fn use_and_switch_off(cluster: &Cluster, node: &Node, ann: &Login, bob: &Login) {
    let mut pool = store_push_and_retract(cluster, node, ann, bob).await;
    pool.commit(ann, Action::set_mailbox(false)).await;
    assert!(pool.bodies().await.is_empty());
    assert_eq!(pool.exchange(bob, Vec::new()).await.unwrap().status(), wire::MailboxStatus::Off);
}

#[tokio::test(flavor = "multi_thread")]
async fn sweep_applies_retention_and_expiry() {
    let (cluster, node) = Cluster::with_single_node().await;
    let (ann, bob) = (node.sign_up("ann").await, node.sign_up("bob").await);
    let pool = store_push_and_retract(&cluster, &node, &ann, &bob).await;
    let stranger = pool.exchange(&node.sign_up("eve").await, Vec::new()).await;
    assert_eq!(stranger.unwrap_err().code(), Code::PermissionDenied);

    let retention = Some(wire::Retention { keep_seconds: 3_600, since_us: 0 });
    let settings = Some(wire::PoolSettings { retention, ..Default::default() });
    let change = ann.authorized(wire::ChangePoolSettingsRequest { pool_id: pool.id(), settings });
    node.pools().change_settings(change).await.unwrap();
    assert_eq!(pool.bodies().await, [false, true]);
    for (wait_ms, left) in [(3_600_000, &[false, false][..]), (MAILBOX_LIFE_MS, &[])] {
        cluster.clock.shift_by_us(wait_ms as i64 * 1_000);
        sweep(&node.database).await.unwrap();
        assert_eq!(pool.bodies().await, left);
        assert_eq!(count_rows(&node, "SELECT 1 FROM meta.mailbox_usage").await, usize::from(!left.is_empty()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_accounts_deletes_their_entries_and_subscriptions() {
    let (cluster, node) = Cluster::with_single_node().await;
    let (ann, bob) = (node.sign_up("ann").await, node.sign_up("bob").await);
    let mut pool = store_push_and_retract(&cluster, &node, &ann, &bob).await;
    let delete = |who: &Login| who.authorized(wire::DeleteAccountRequest { password: PASSWORD.into() });
    pool.commit(&ann, Action::SetRole(keys_of(&bob).1.id(), rockpool_trust::Role::Owner)).await;
    node.accounts().delete(delete(&ann)).await.unwrap();
    assert!(pool.bodies().await.is_empty());
    node.accounts().delete(delete(&bob)).await.unwrap();
    let rest = "SELECT 1 FROM meta.mailbox_devices UNION ALL SELECT 1 FROM meta.push_subscriptions \
                UNION ALL SELECT 1 FROM meta.mailbox_usage";
    assert_eq!(count_rows(&node, rest).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn subscriptions_are_bounded_and_only_at_listed_services() {
    let (_cluster, node) = Cluster::with_single_node().await;
    let (ann, mut push) = (node.sign_up("ann").await, PushClient::new(node.channel.clone()));
    let key = push.key(ann.authorized(wire::PushKeyRequest {})).await.unwrap().into_inner();
    assert_eq!(push.key(ann.authorized(wire::PushKeyRequest {})).await.unwrap().into_inner(), key);
    assert_eq!(key.public_key.len(), 65);

    let refused = subscribe(&node, &ann, "https://other.invalid/x".into()).await;
    assert_eq!(refused.unwrap_err().code(), Code::InvalidArgument);
    for number in 0..=PUSH_SUBSCRIPTIONS_PER_DEVICE_MAX {
        subscribe(&node, &ann, format!("{PUSH_ORIGIN}/{number}")).await.unwrap();
    }
    push.unsubscribe(ann.authorized(wire::PushSubscription { endpoint: format!("{PUSH_ORIGIN}/1") })).await.unwrap();
    assert_eq!(count_rows(&node, "SELECT 1 FROM meta.push_subscriptions").await, PUSH_SUBSCRIPTIONS_PER_DEVICE_MAX - 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn pushes_are_coalesced_and_skip_present_devices() {
    let (cluster, node) = Cluster::with_single_node().await;
    let (ann, bob) = (node.sign_up("ann").await, node.sign_up("bob").await);
    let mut pool = store_push_and_retract(&cluster, &node, &ann, &bob).await;
    subscribe(&node, &ann, format!("{PUSH_ORIGIN}/author")).await.unwrap();
    // The push to a new subscription shows that the node has handled the message.
    subscribe(&node, &bob, format!("{PUSH_ORIGIN}/new")).await.unwrap();
    pool.say().await;
    assert_eq!(cluster.pushes.next().await, format!("{PUSH_ORIGIN}/new"));

    // Bob's device has opened another pool since, so both of its subscriptions are due again.
    let _other = bob.open_stream(&node, &node.create_pool(&bob, &[]).await).await.unwrap();
    pool.say().await;
    let mut woken = [cluster.pushes.next().await, cluster.pushes.next().await];
    woken.sort();
    assert_eq!(woken, ["bob", "new"].map(|path| format!("{PUSH_ORIGIN}/{path}")));

    // A second device of Bob's is absent, and is woken for a mention.
    let _present = bob.open_stream(&node, &pool.id.0).await.unwrap();
    let phone = node.login("bob", PASSWORD, &super::support::TestDevice::new("phone")).await.unwrap();
    subscribe(&node, &phone, format!("{PUSH_ORIGIN}/phone")).await.unwrap();
    let mention = super::stored_messages::deposit_request(&pool.id(), &ann, 9, &[&bob]);
    node.stored_messages_client().deposit(ann.authorized(mention)).await.unwrap();
    assert_eq!(cluster.pushes.next().await, format!("{PUSH_ORIGIN}/phone"));
    let pushed_last =
        "SELECT 1 FROM meta.push_subscriptions WHERE pushed_at = (SELECT max(pushed_at) FROM meta.push_subscriptions)";
    assert_eq!(count_rows(&node, pushed_last).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_limit_spans_pools_and_nodes_and_deletion_makes_room() {
    let mut cluster = Cluster::new().await;
    cluster.mailbox_bytes = 4_000;
    let (one, two) = (cluster.start(1).await, cluster.start(2).await);
    let (ann, bob) = (one.sign_up("ann").await, one.sign_up("bob").await);
    let (mut first, mut second) = (Pool::create(&one, &ann, &bob).await, Pool::create(&two, &bob, &ann).await);
    while first.try_say().await == wire::MailboxStatus::Open {
        assert!(first.counter < 8, "an entry counts with more than 500 bytes");
    }
    assert_eq!([first.try_say().await, second.try_say().await], [wire::MailboxStatus::ClusterFull; 2]);
    let fetched = first.exchange(&bob, Vec::new()).await.unwrap().entries;
    assert!(fetched.len() > 1 && fetched.len() as u64 == first.counter);

    first.commit(&ann, Action::set_mailbox(false)).await;
    cluster.clock.shift_by_us(30_000_000);
    second.say().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn account_quota_spans_pools_and_leaves_others_their_room() {
    let (_cluster, node) = Cluster::with_single_node().await;
    let (ann, bob) = (node.sign_up("ann").await, node.sign_up("bob").await);
    let (mut anns, mut bobs) = (Pool::create(&node, &ann, &bob).await, Pool::create(&node, &bob, &ann).await);
    // Ann's whole quota is in use in Bob's pool.
    let row = [uuid(&bobs.id.0), uuid(&keys_of(&ann).0.device_id().0), count(MAILBOXES_BYTES_PER_ACCOUNT_MAX)];
    let sql = "INSERT INTO meta.mailbox_usage (pool_id, device_id, bytes) VALUES ($1, $2, $3)";
    node.database.transaction(|tx| tx.execute(sql, &row)).await.unwrap();
    assert_eq!([anns.try_say().await, bobs.try_say().await], [wire::MailboxStatus::Full, wire::MailboxStatus::Open]);
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_whisper_tags_do_not_inflate_the_unread_reply() {
    let (_cluster, node) = Cluster::with_single_node().await;
    let (ann, bob) = (node.sign_up("ann").await, node.sign_up("bob").await);
    let mut pool = Pool::create(&node, &ann, &bob).await;
    for bytes in [96, 50_000] {
        let entry =
            wire::MailboxEntry { whisper_tags: vec![1; bytes].into(), ..pool.next_entry(EntryKind::Whisper, BODY) };
        pool.store(wire::MailboxRequest { entries: vec![entry], ..Default::default() }).await.unwrap();
    }
    let reply = MailboxClient::new(node.channel.clone()).unread(bob.authorized(wire::UnreadRequest {})).await;
    let unread = reply.unwrap().into_inner().pools.remove(0);
    assert_eq!((unread.whispers.len(), unread.more), (1, true));
}

#[tokio::test(flavor = "multi_thread")]
async fn sweep_deletes_pictures_and_subscriptions_that_an_earlier_release_left_behind() {
    let (_cluster, node) = Cluster::with_single_node().await;
    for name in ["ann", "bob", "cat"] {
        let who = node.sign_up(name).await;
        subscribe(&node, &who, format!("{PUSH_ORIGIN}/{name}")).await.unwrap();
        for pool_id in [Bytes::new(), node.create_pool(&who, &[]).await.into()] {
            let picture = wire::SetPictureRequest { pool_id, jpeg: Bytes::from_static(b"\xff\xd8\xff") };
            PicturesClient::new(node.channel.clone()).set(who.authorized(picture)).await.unwrap();
        }
    }
    for sql in [
        "UPDATE meta.accounts SET login_name = '(deleted)' WHERE login_name = 'bob'",
        "UPDATE meta.devices SET revoked_at = now() WHERE account_id IN (SELECT account_id FROM meta.accounts WHERE login_name = 'cat')",
        "INSERT INTO meta.picture_hashes SELECT 'pool', account_id, ''::bytea FROM meta.accounts WHERE login_name = 'ann'",
    ] {
        assert_eq!(node.database.transaction(|tx| tx.execute(sql, &[])).await.unwrap(), 1, "{sql}");
    }
    sweep(&node.database).await.unwrap();
    assert_eq!(count_rows(&node, "SELECT 1 FROM meta.picture_hashes").await, 5);
    assert_eq!(count_rows(&node, "SELECT 1 FROM meta.pictures").await, 5);
    assert_eq!(count_rows(&node, "SELECT 1 FROM meta.push_subscriptions").await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn moderator_deletes_the_copy_for_a_mentioned_member_but_not_a_whisper() {
    let (_cluster, node) = Cluster::with_single_node().await;
    let (ann, bob) = (node.sign_up("ann").await, node.sign_up("bob").await);
    let mut pool = Pool::create(&node, &ann, &bob).await;
    for (counter, kind) in [(1, EntryKind::Text), (2, EntryKind::Whisper)] {
        let header = EntryHeader {
            device_id: bob.device_id().into(),
            counter,
            kind: kind.into(),
            group_epoch: 1,
            ..Default::default()
        };
        let entry = Some(Entry { header: header.encode_to_vec().into(), body: BODY.into(), ..Default::default() });
        let mention = wire::DepositRequest {
            entry,
            ..super::stored_messages::deposit_request(&pool.id(), &bob, counter, &[&ann])
        };
        node.stored_messages_client().deposit(bob.authorized(mention)).await.unwrap();
    }
    for (on, counter, left) in [(false, 1, 2), (true, 2, 2), (true, 1, 1)] {
        let salted = [vec![0; 16], Retract { device_id: bob.device_id().into(), counter }.encode_to_vec()].concat();
        let (entries, moderation) =
            (vec![pool.next_entry(EntryKind::Retract, &salted)], Some(wire::ModerationSwitch { on, at_ms: 1 }));
        pool.store(wire::MailboxRequest { entries, moderation, ..Default::default() }).await.unwrap();
        assert_eq!(count_rows(&node, "SELECT 1 FROM meta.deposits").await, left);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_suspended_account_gets_no_push() {
    let (cluster, node) = Cluster::with_single_node().await;
    let [ann, bob, cid] = [node.sign_up("ann").await, node.sign_up("bob").await, node.sign_up("cid").await];
    let pool = Bytes::from(node.create_pool(&ann, &[&bob, &cid]).await);
    subscribe(&node, &bob, format!("{PUSH_ORIGIN}/bob")).await.unwrap();
    subscribe(&node, &cid, format!("{PUSH_ORIGIN}/cid")).await.unwrap();
    change_account(&node.database, "bob", &Change::Suspend(String::new())).await.unwrap();
    let mention = super::stored_messages::deposit_request(&pool, &ann, 1, &[&bob, &cid]);
    node.stored_messages_client().deposit(ann.authorized(mention)).await.unwrap();
    assert_eq!(cluster.pushes.next().await, format!("{PUSH_ORIGIN}/cid"));
    assert_eq!(count_rows(&node, "SELECT 1 FROM meta.push_subscriptions WHERE pushed_at IS NOT NULL").await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_pool_does_not_wait_for_a_suspended_account() {
    let (_cluster, node) = Cluster::with_single_node().await;
    let (ann, bob) = (node.sign_up("ann").await, node.sign_up("bob").await);
    let mut pool = Pool::create(&node, &ann, &bob).await;
    change_account(&node.database, "bob", &Change::Suspend(String::new())).await.unwrap();
    let begin_wait = "INSERT INTO meta.recovering_pools (pool_id) SELECT pool_id FROM meta.pools";
    node.database.transaction(|tx| tx.execute_script(begin_wait)).await.unwrap();
    pool.commit(&ann, Action::set_mailbox(false)).await;
    assert_eq!(count_rows(&node, "SELECT 1 FROM meta.recovering_pools").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_expires_on_any_path_while_the_clock_is_in_doubt() {
    let (cluster, node) = Cluster::with_single_node().await;
    let (ann, mut bob) = (node.sign_up("ann").await, node.sign_up("bob").await);
    let pool = store_push_and_retract(&cluster, &node, &ann, &bob).await;
    let make_guest = "INSERT INTO meta.guests SELECT account_id, now() + interval '1 day' FROM meta.accounts \
                      WHERE login_name = 'bob'";
    node.database.transaction(|tx| tx.execute_script(make_guest)).await.unwrap();
    let expire = async |is_doubted| {
        cluster.clock.is_doubted.store(is_doubted, std::sync::atomic::Ordering::SeqCst);
        sweep(&node.database).await.unwrap();
        rockpool_metadata::meta::guests::remove_expired(&node.database).await.unwrap();
        [
            count_rows(&node, "SELECT 1 FROM meta.sessions").await,
            count_rows(&node, "SELECT 1 FROM meta.members").await,
            pool.bodies().await.len(),
        ]
    };
    node.auth().logout(ann.authorized(wire::LogoutRequest {})).await.unwrap();
    cluster.clock.shift_by_us(400 * 86_400_000_000);
    assert_eq!(expire(true).await, [2, 2, 2]);

    let refresh = wire::RefreshRequest { refresh_token: bob.tokens.refresh_token.clone() };
    bob.tokens = node.auth().refresh(refresh).await.unwrap().into_inner();
    assert_eq!(pool.exchange(&bob, Vec::new()).await.unwrap().entries.len(), 2);
    let undatable = pool.exchange(&bob, vec![pool.next_entry(EntryKind::Text, BODY)]).await;
    assert_eq!(undatable.unwrap_err().code(), Code::Unavailable);
    assert_eq!(expire(false).await, [1, 1, 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_night_off_a_mailbox_takes_messages_and_the_sweep_goes_on() {
    let (cluster, node) = Cluster::with_single_node().await;
    cluster.clock.shift_by_us(16 * 3_600_000_000);
    let (ann, bob) = (node.sign_up("ann").await, node.sign_up("bob").await);
    let mut pool = Pool::create(&node, &ann, &bob).await;
    let script = "UPDATE meta.pools SET keep_seconds = 3600, keep_since = now();
        INSERT INTO meta.guests SELECT account_id, now() - interval '2 days' FROM meta.accounts WHERE login_name = 'bob'";
    node.database.transaction(|tx| tx.execute_script(script)).await.unwrap();
    cluster.clock.is_doubted.store(true, std::sync::atomic::Ordering::SeqCst);
    pool.say().await;
    rockpool_metadata::meta::guests::remove_expired(&node.database).await.unwrap();
    assert_eq!(count_rows(&node, "SELECT 1 FROM meta.guests").await, 0);

    cluster.clock.is_doubted.store(false, std::sync::atomic::Ordering::SeqCst);
    sweep(&node.database).await.unwrap();
    assert_eq!(pool.bodies().await, [true]);
}
