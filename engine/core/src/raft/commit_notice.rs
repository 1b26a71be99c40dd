//! How followers learn the commit index: with the next append or answer, and by a message of its own only after a silence.
//!
//! The library would send each follower an empty append at each commit, which each answers: as many messages again as the
//! entries took. A *notice* is the answer to a question for the read index that nobody asked. The library takes the index
//! from it if it has that entry of that term, and answers nothing. One that is lost is made up for by the next heartbeat.

use ::raft::prelude::{Entry, Message, MessageType};
use ::raft::{Raft, StateRole, Storage};
use rockpool_base::Time;
use std::collections::BTreeMap;

/// What a leader has told whom.
pub(super) struct CommitNotices {
    silence_us: u64,
    told: BTreeMap<u64, u64>,
    /// When those are told who lack something.
    due: Option<Time>,
}

impl CommitNotices {
    pub(super) fn new(silence_us: u64) -> Self {
        CommitNotices { silence_us, told: BTreeMap::new(), due: None }
    }

    /// A message goes out.
    pub(super) fn sent(&mut self, message: &Message) {
        if message.get_msg_type() == MessageType::MsgAppend {
            self.told.insert(message.to, message.commit);
        }
    }

    fn lacks(&self, raft: &Raft<impl Storage>, node: u64) -> bool {
        self.silence_us > 0
            && raft.state == StateRole::Leader
            && node != raft.id
            && self.told.get(&node).is_some_and(|told| *told < raft.raft_log.committed)
    }

    /// Tells a follower now, unless it knows.
    pub(super) fn tell(&mut self, raft: &mut Raft<impl Storage>, to: u64) {
        if self.lacks(raft, to) {
            let index = raft.raft_log.committed;
            self.told.insert(to, index);
            let mut notice = Message { from: raft.id, to, term: raft.term, index, ..Default::default() };
            notice.set_msg_type(MessageType::MsgReadIndexResp);
            notice.set_entries(vec![Entry::default()].into());
            raft.msgs.push(notice);
        }
    }

    /// The library has nothing more to send: the silence begins, or has lasted long enough.
    pub(super) fn rest(&mut self, raft: &mut Raft<impl Storage>, now: Time) {
        self.told.retain(|node, _| raft.prs().get(*node).is_some());
        if !self.told.keys().any(|node| self.lacks(raft, *node)) {
            self.due = None;
        } else if *self.due.get_or_insert(now.plus_us(self.silence_us)) <= now {
            self.due = None;
            for node in self.told.keys().copied().collect::<Vec<_>>() {
                self.tell(raft, node);
            }
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.due
    }
}

/// Whether a message is a notice. It must not overtake the entries that it speaks of.
pub(super) fn is_notice(message: &Message) -> bool {
    message.get_msg_type() == MessageType::MsgReadIndexResp
        && message.get_entries().first().is_some_and(|context| context.data.is_empty())
}
