//! Handlers for saved messages, notices and announcements.
//!
//! A notice counts as read once it is delivered to a client. If the pool is open in the background, it stays unread
//! until the first client connects.

use rockpool_peer_core::{Command, Notice, NoticeReason, Peer, Reply as CoreReply, StoredMessageCommand};
use rockpool_proto::Epoch;
use rockpool_trust::Motion;

use super::caller::{Caller, SendStatus, Subscriber};
use super::conversation::normalize_text;
use super::machine::Pending;
use super::naming::find_message;
use super::open::OpenPool;
use super::view;
use crate::api::{Event, NoticeView, Reply, StoredMessageRequest, StoredMessageView};

impl OpenPool {
    pub(super) fn handle_stored_request(&mut self, request: StoredMessageRequest, caller: Caller) {
        let peer = &self.machine.peer;
        let command = match request {
            StoredMessageRequest::Save { message } => find_message(peer, &message).map(StoredMessageCommand::Save),
            StoredMessageRequest::Enclose { message } => {
                find_message(peer, &message).map(StoredMessageCommand::Enclose)
            }
            StoredMessageRequest::Announce { text, propose } => {
                normalize_text(&text).map(|text| StoredMessageCommand::Announce { text: text.into(), propose })
            }
            StoredMessageRequest::Mute { muted } => Ok(StoredMessageCommand::Mute(muted)),
            StoredMessageRequest::Announcements => return self.list_notices(NoticeReason::Announced, &caller),
            StoredMessageRequest::Notices => return self.list_notices(NoticeReason::Tagged, &caller),
        };
        match command {
            Ok(command) => self.submit_command(Command::Kept(command), Pending::Kept(caller)),
            Err(error) => caller.answer(Err(error)),
        }
    }

    pub(super) fn handle_stored_reply(&self, caller: &Caller, reply: CoreReply) {
        let peer = &self.machine.peer;
        let view = match reply {
            CoreReply::Saved(quota) => Some(StoredMessageView::Saved { quota: quota.into() }),
            CoreReply::Enclosed(absent) => Some(StoredMessageView::Enclosed {
                left_for: absent.into_iter().map(|it| view::person_view(peer, it)).collect(),
            }),
            CoreReply::Committed(epoch) => announcement_at_epoch(peer, epoch),
            _ => None,
        };
        caller.answer(Ok(view.map_or(Reply::Done, Reply::Kept)));
    }

    /// Sends each notice as its own event, since together they may exceed the line limit.
    fn list_notices(&mut self, reason: NoticeReason, caller: &Caller) {
        let peer = &self.machine.peer;
        let mut notices = peer.notices(reason);
        if reason == NoticeReason::Announced {
            notices.extend(peer.pending_announcements());
            notices.sort_by_key(|notice| notice.at_ms);
        }
        notices.retain(|it| reason == NoticeReason::Announced || !view::is_blocked(peer, it.id));
        let handed = notices.into_iter().filter(|it| caller.event(notice_event(peer, reason, it)) == SendStatus::Yes);
        let read = StoredMessageCommand::Read(handed.map(|notice| (reason, notice.id)).collect());
        caller.answer(Ok(Reply::Kept(StoredMessageView::Listed { muted: peer.is_muted() })));
        self.submit_command(Command::Kept(read), Pending::Plain(Caller::nobody()));
    }

    /// Delivers unread notices and announcements to the subscribers, if there are any.
    pub(super) fn deliver_unread_notices(&mut self) {
        self.clients.subscribers.retain_mut(Subscriber::report_dropped_events);
        if self.clients.subscribers.is_empty() {
            return;
        }
        let mut shown = Vec::new();
        for reason in [NoticeReason::Announced, NoticeReason::Tagged] {
            for notice in self.machine.peer.unread(reason) {
                if reason == NoticeReason::Announced || self.machine.peer.ignores(notice.id.device).is_none() {
                    self.clients.publish(notice_event(&self.machine.peer, reason, &notice));
                }
                shown.push((reason, notice.id));
            }
        }
        if !shown.is_empty() {
            self.submit_command(Command::Kept(StoredMessageCommand::Read(shown)), Pending::Plain(Caller::nobody()));
        }
    }
}

fn notice_event(peer: &Peer, reason: NoticeReason, notice: &Notice) -> Event {
    let Notice { id, at_ms, text, read } = notice.clone();
    let edited_since_announced = reason == NoticeReason::Announced && peer.message(id).is_some_and(|it| it.edited);
    let (from, muted) = (view::author_view(peer, id), peer.ignores(id.device).is_some());
    let view = NoticeView { id: view::message_id(id), from, at_ms, text, read, edited_since_announced, muted };
    match reason {
        NoticeReason::Tagged => Event::Notice(view),
        NoticeReason::Announced => Event::Announcement(view),
    }
}

/// Returns the announcement that the commit at `epoch` pinned or proposed.
fn announcement_at_epoch(peer: &Peer, epoch: Epoch) -> Option<StoredMessageView> {
    let ledger = peer.ledger()?;
    let pinned = ledger.announcements().iter().rfind(|it| it.at.epoch == epoch).map(|it| it.entry);
    let proposed = match ledger.proposals().get(&epoch).map(|proposal| proposal.motion) {
        Some(Motion::Announce(entry)) => Some(entry),
        _ => None,
    };
    let id = view::message_id(pinned.or(proposed)?.into());
    Some(StoredMessageView::Announced { id, pinned: pinned.is_some(), proposal: proposed.map(|_| epoch.0) })
}
