//! Test setup for a pool with a ledger, and the mock cluster that orders its commits.

use std::collections::BTreeSet;
use std::convert::Infallible;

use bytes::Bytes;
use rockpool_proto::PoolId;
use rockpool_proto::meta::v1::{MailboxReply, MailboxRequest};
use rockpool_seal::ExchangeSecret;
use rockpool_trust::mailbox::{MailboxError, PoolMailbox};
use rockpool_trust::{
    AccountKeys, Action, Author, Commit, InviteId, InviteKey, Ledger, LedgerReply, LedgerRequest, Sequencer,
};

use super::{Node, World};
use crate::{DeviceKeys, Input, Secrets};

pub(super) struct MockSequencer {
    pub(super) pool: PoolId,
    sequencer: Sequencer,
    ledger: Ledger,
    commits: Vec<Commit>,
    group_info: Bytes,
}

impl Node {
    pub(crate) fn secrets(&self) -> Secrets {
        let account = AccountKeys::new(self.account, &[self.account.0[0]; 32]);
        Secrets { account, exchange: ExchangeSecret::new(self.keys) }
    }
}

impl World {
    /// Creates a pool that the first device has founded, and that each other account has joined with its first device.
    pub(crate) fn with_ledger(seed: u64, owners: &[u8]) -> World {
        let mut world = World::new(seed, owners);
        let (key, sequencer) = (world.nodes[0].secrets().account.public(), Sequencer::new(&[99; 32]));
        let (pool, invite) = (key.pool_id([0; 3]), InviteKey::new(InviteId([1; 16]), &[1; 16]));
        let name = |node: usize| format!("user{}", owners[node]);
        let found =
            Action::Found { pool_name: "reef".into(), sequencer_key: sequencer.key(), key, login_name: name(0) };
        let mut acts = vec![(0, found), (0, invite.offer(owners.len() as u32, world.wall_ms() + 60_000))];
        let mut joined = BTreeSet::from([owners[0]]);
        for node in (0..owners.len()).filter(|node| joined.insert(owners[*node])) {
            acts.push((node, invite.accept(pool, &world.nodes[node].secrets().account, Some(name(node)))));
        }
        let (mut ledger, mut commits, now_ms) = (Ledger::new(pool), Vec::new(), world.wall_ms());
        for (node, act) in acts {
            let (device, secrets) = (DeviceKeys::from_secret(&world.nodes[node].keys), world.nodes[node].secrets());
            let commit = ledger.draft(Author { device: &device, account: &secrets.account }, now_ms, act).unwrap();
            commits.push(sequencer.order(&mut ledger, &commit, &[], now_ms).unwrap().0);
        }
        world.sequencing = Some(MockSequencer { pool, sequencer, ledger, commits, group_info: Bytes::new() });
        world.owner = Some(0);
        world
    }

    fn sequencer(&self) -> &MockSequencer {
        self.sequencing.as_ref().expect("the pool has a ledger")
    }

    pub(crate) fn pool(&self) -> PoolId {
        self.sequencer().pool
    }

    pub(crate) fn cluster_ledger(&self) -> &Ledger {
        &self.sequencer().ledger
    }

    /// Commits a device's use of an invite, as `pool join` does without opening the pool.
    pub(crate) fn join(&mut self, node: usize, invite: &InviteKey) {
        let (device, account) = (DeviceKeys::from_secret(&self.nodes[node].keys), self.nodes[node].secrets().account);
        let act = invite.accept(self.pool(), &account, Some(format!("user{}", account.id().0[0])));
        let commit = self.cluster_ledger().draft(Author { device: &device, account: &account }, self.wall_ms(), act);
        self.sequence_ledger_request(&LedgerRequest { commit: Some(commit.unwrap()), ..LedgerRequest::default() });
    }

    pub(crate) fn exchange_mailbox(
        &mut self,
        node: usize,
        request: &MailboxRequest,
    ) -> Result<MailboxReply, MailboxError<Infallible>> {
        let (ledger, now_ms, keep_ms) = (self.cluster_ledger().clone(), self.wall_ms(), self.mailbox.keep_ms);
        self.mailbox.calls += 1;
        let tags = self.nodes[node].peer.as_ref().map(|peer| crate::peer::mailbox::head_tags(peer.log(), request));
        let mailbox =
            PoolMailbox::open(&mut self.mailbox, &ledger, now_ms, keep_ms)?.with_head_tags(&tags.unwrap_or_default());
        let mut reply = mailbox.exchange(self.nodes[node].id, request)?.reply;
        if let Some(tamper) = self.mailbox.tamper {
            tamper(&mut reply);
        }
        Ok(reply)
    }

    pub(crate) fn prune_mailbox(&mut self) {
        let (ledger, now_ms, keep_ms) = (self.cluster_ledger().clone(), self.wall_ms(), self.mailbox.keep_ms);
        PoolMailbox::open(&mut self.mailbox, &ledger, now_ms, keep_ms).unwrap().prune().unwrap();
    }

    pub(super) fn sequence_ledger_request(&mut self, request: &LedgerRequest) -> LedgerReply {
        let now_ms = self.wall_ms();
        let it = self.sequencing.as_mut().expect("the pool has a ledger");
        let order = |commit| it.sequencer.order(&mut it.ledger, commit, &request.group_info, now_ms).ok();
        let taken = request.commit.as_ref().and_then(order).map(|(commit, _)| commit);
        if taken.is_some() && !request.group_info.is_empty() {
            it.group_info = request.group_info.clone();
        }
        it.commits.extend(taken.clone());
        let reply = LedgerReply {
            commits: it.commits[request.after.0 as usize..].to_vec(),
            epoch: it.ledger.epoch(),
            group_info: it.group_info.clone(),
            now_ms,
            sequencer_key: it.sequencer.key(),
        };
        if let Some(commit) = taken {
            self.prune_mailbox();
            for node in self.running_nodes() {
                self.schedule_input(30_000, node, Input::Commits(vec![commit.clone()]));
            }
        }
        reply
    }
}
