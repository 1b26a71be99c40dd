//! The user's inbox of mentions and announcements. Each is reported once, whether it arrives from a device or from the
//! cluster.
//!
//! The cluster is not trusted. An entry from it counts only if a member's device signed it, and an announcement only if
//! it is exactly the entry that the ledger pins. The cluster's copies are held only in memory, so a retracted one does
//! not reappear.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rockpool_proto::limits::{ANNOUNCEMENTS_PINNED_MAX, NOTICE_LIFE_MS, NOTICES_MAX};
use rockpool_proto::{AccountId, Epoch};
use rockpool_trust::{Announcement, EntryPin};

use super::records::{NoticeRecords, NoticeState};
use crate::api::event::Event;
use crate::api::outbox::Outbox;
use crate::api::stored_messages::{Notice, NoticeReason, StoredNotice};
use crate::entry::{Body, EntryId, FileOffer, Kind, StoredEntry};
use crate::mentions::mentioned_accounts;
use crate::peer::conversation::Conversation;

/// The notices that the cluster stores for this account, and those not yet reported to the user.
#[derive(Debug, Default)]
pub(super) struct Inbox {
    /// The epoch of the newest announcement when notices were last fetched on this connection.
    collected: Option<Epoch>,
    /// Whether nothing has changed since the announcements and the cluster's copies of messages were last processed.
    is_processed: bool,
    /// The notices that the cluster considers unread.
    cluster_unread: BTreeSet<(NoticeReason, EntryId)>,
    cluster_read: BTreeSet<(NoticeReason, EntryId)>,
    /// The cluster's copies of entries that cannot be verified until the ledger knows their authors and epochs.
    unchecked: Vec<(NoticeReason, StoredEntry)>,
    copies: BTreeMap<EntryId, StoredEntry>,
    /// Messages from the current input that mention this account.
    mentions: Vec<Arc<StoredEntry>>,
}

impl Inbox {
    // ---- The cluster -------------------------------------------------------------------------------------------------

    /// Returns whether the notices were fetched on the current connection to the cluster, after the announcement of
    /// epoch `announced` was known.
    pub(super) fn has_collected(&self, announced: Epoch) -> bool {
        self.collected >= Some(announced)
    }

    /// Records a finished fetch, or with `None` that the notices must be fetched again.
    pub(super) fn set_collected(&mut self, announced: Option<Epoch>) {
        self.collected = announced;
    }

    /// Replaces the cached notices with the cluster's current list.
    pub(super) fn replace_notices(&mut self, deposits: &[StoredNotice]) {
        let deposits = &deposits[..deposits.len().min(NOTICES_MAX + ANNOUNCEMENTS_PINNED_MAX)];
        let ids = |read| deposits.iter().filter(|it| it.read == read).map(|it| (it.reason, it.id)).collect();
        (self.cluster_read, self.cluster_unread) = (ids(true), ids(false));
        self.copies.retain(|id, _| deposits.iter().any(|it| it.id == *id));
        self.unchecked = deposits.iter().filter_map(|it| Some((it.reason, it.entry.clone()?))).collect();
    }

    /// Returns the notices that the user has read but the cluster considers unread.
    pub(super) fn newly_read(&self, records: &NoticeRecords) -> Vec<EntryId> {
        let is_read = |reason, id| records.notice_state(reason, id).is_some_and(|state| state.read);
        self.cluster_unread.iter().filter(|(reason, id)| is_read(*reason, *id)).map(|(_, id)| *id).collect()
    }

    pub(super) fn handle_marked_read(&mut self, read: &[EntryId]) {
        self.cluster_unread.retain(|(_, id)| !read.contains(id));
    }

    /// Returns the pinned announcements whose text this device lacks.
    pub(super) fn missing_announcements(&self, conversation: Conversation<'_>) -> Vec<EntryId> {
        pinned(conversation)
            .filter(|it| self.pinned_text(conversation, it.entry).is_none())
            .map(|it| EntryId::from(it.entry))
            .collect()
    }

    // ---- Reading -----------------------------------------------------------------------------------------------------

    /// Returns a recorded notice with its text; `None` if it may not be shown.
    pub(super) fn notice(
        &self,
        conversation: Conversation<'_>,
        reason: NoticeReason,
        id: EntryId,
        state: NoticeState,
    ) -> Option<Notice> {
        let (id, text) = match reason {
            NoticeReason::Tagged => match self.mention(conversation, id) {
                Some(entry) => {
                    (id, current_text(conversation, &entry).or_else(|| current_caption(conversation, &entry)))
                }
                // The cluster has dropped its copy, and the message has not arrived.
                None if !self.copies.contains_key(&id)
                    && conversation.log.kind(id).is_none()
                    && !conversation.is_retracted(id) =>
                {
                    (id, None)
                }
                None => return None,
            },
            NoticeReason::Announced => {
                let mut pins = pinned(conversation).map(|it| it.entry).filter(|pin| EntryId::from(*pin) == id);
                // If the announcement was written again, its pinned id now belongs to another message.
                pins.find_map(|pin| {
                    Some((conversation.log.current_id(pin), Some(self.pinned_text(conversation, pin)?)))
                })?
            }
        };
        let is_expired = conversation.log.is_past_retention(id) || conversation.log.awaits_expiry(id);
        let is_gone = is_expired && (text.is_none() || !self.copies.contains_key(&id));
        (!is_gone).then_some(Notice { id, at_ms: state.at_ms, text, read: state.read })
    }

    /// Returns the unretracted entry with this id that mentions the user, or whose unreadable text may. After its author's
    /// rollback, the log and the cluster can have different entries under one id.
    fn mention(&self, conversation: Conversation<'_>, id: EntryId) -> Option<Arc<StoredEntry>> {
        let is_replaced = |entry: &StoredEntry| {
            let mut replaced = self.copies.values().flat_map(|copy| &copy.replaces);
            conversation.log.is_abandoned(entry) || replaced.any(|it| it.hash == entry.hash())
        };
        let copy = self.decrypted_copy(conversation, id);
        let is_other = |entry: &StoredEntry| copy.as_ref().is_some_and(|copy| copy.hash() != entry.hash());
        let may_mention = |entry: &Arc<StoredEntry>| match entry.body {
            Body::Text(_) | Body::FileOffer(_) => is_mentioned_in(conversation, entry),
            _ => matches!(entry.kind, Kind::Text | Kind::FileOffer) && !is_other(entry),
        };
        let entries = conversation.log.entry(id).into_iter().chain(copy.clone()).filter(may_mention);
        let entries = entries.filter(|entry| !is_replaced(entry) && !is_retracted(conversation, entry.pin()));
        entries.min_by_key(|entry| !matches!(entry.body, Body::Text(_) | Body::FileOffer(_)))
    }

    /// Returns the pinned announcements that have not been reported, unless their text will never be readable here.
    pub(super) fn pending_announcements(&self, conversation: Conversation<'_>, records: &NoticeRecords) -> Vec<Notice> {
        let Conversation { membership, log } = conversation;
        let pending = |Announcement { entry: pin, at, .. }: &Announcement| {
            let (id, text) = (log.current_id(*pin), self.pinned_text(conversation, *pin));
            // The cluster drops its copy of a retracted or expired announcement.
            let is_in_cluster = !self.has_collected(at.epoch)
                || self.copies.contains_key(&id)
                || self.unchecked.iter().any(|(_, copy)| copy.id == id);
            let may_arrive = membership.directory().may_read(membership.me(), id.device, at.ms)
                && !is_retracted(conversation, *pin)
                && (log.awaits_body_or_key(id) || (is_in_cluster && id.counter > log.chain_length(id.device)));
            (text.is_some() || may_arrive).then_some(Notice { id, at_ms: at.ms, text, read: false })
        };
        let is_new = |it: &&Announcement| records.notice_state(NoticeReason::Announced, it.entry.into()).is_none();
        pinned(conversation).filter(is_new).filter_map(pending).collect()
    }

    /// Returns an unretracted entry from the log, or else the cluster's copy of it.
    pub(super) fn unretracted_entry(&self, conversation: Conversation<'_>, id: EntryId) -> Option<Arc<StoredEntry>> {
        let entry = conversation
            .log
            .entry(id)
            .filter(|entry| !entry.is_dropped())
            .or_else(|| self.decrypted_copy(conversation, id));
        entry.filter(|_| !conversation.is_retracted(id))
    }

    fn decrypted_copy(&self, conversation: Conversation<'_>, id: EntryId) -> Option<Arc<StoredEntry>> {
        self.copies.get(&id).map(|copy| Arc::new(conversation.log.unseal(copy.clone())))
    }

    /// Returns an announcement's text as it was pinned, ignoring later edits, because that is what a role or a vote
    /// approved.
    fn pinned_text(&self, conversation: Conversation<'_>, pin: EntryPin) -> Option<String> {
        let id = Some(EntryId::from(pin)).filter(|_| !is_retracted(conversation, pin))?;
        let held = conversation.log.entry(id).filter(|_| !conversation.log.awaits_expiry(id));
        held.into_iter().chain(self.decrypted_copy(conversation, id)).find_map(|entry| match &entry.body {
            Body::Text(text) if entry.kind == Kind::Text && entry.pin() == pin => Some(text.text.clone()),
            _ => None,
        })
    }

    // ---- Reporting ---------------------------------------------------------------------------------------------------

    /// Schedules a re-check of the announcements and of the cluster's copies of messages.
    pub(super) fn invalidate(&mut self) {
        self.is_processed = false;
    }

    /// Handles an entry that has just become readable.
    pub(super) fn handle_entry(&mut self, conversation: Conversation<'_>, entry: &Arc<StoredEntry>) {
        if is_mentioned_in(conversation, entry) {
            self.mentions.push(entry.clone());
        }
        if pinned(conversation).any(|it| EntryId::from(it.entry) == entry.id) {
            self.invalidate();
        }
        // The text of a replaced announcement has left the log, and only the cluster's copy matches the pin.
        if pinned(conversation).any(|it| entry.replaces.iter().any(|replaced| replaced.hash.0 == it.entry.hash)) {
            self.collected = None;
        }
    }

    /// Records new mentions and announcements, and emits events for the unread ones.
    pub(super) fn process(
        &mut self,
        wall_ms: u64,
        conversation: Conversation<'_>,
        records: &mut NoticeRecords,
        outbox: &mut Outbox,
    ) {
        if !std::mem::replace(&mut self.is_processed, true) {
            self.verify_copies(conversation);
            self.report_announcements(conversation, records, outbox);
            self.cluster_read.iter().for_each(|(reason, id)| records.mark_notice_read(*reason, *id));
        }
        for entry in std::mem::take(&mut self.mentions) {
            self.report_mention(wall_ms, records, outbox, &entry);
        }
    }

    fn verify_copies(&mut self, conversation: Conversation<'_>) {
        let (membership, directory) = (conversation.membership, conversation.membership.directory());
        let knows_me = directory.member_of(membership.me()).is_some();
        let mut mentioning = Vec::new();
        for (reason, copy) in std::mem::take(&mut self.unchecked) {
            let id = copy.id;
            let knows_epoch = membership.authority().knows_epoch(Epoch(copy.header.group_epoch));
            let Some(author) = directory.device(id.device).filter(|_| knows_epoch && knows_me) else {
                self.unchecked.push((reason, copy));
                continue;
            };
            let is_late = directory.invalid_since_ms(id.device).is_some_and(|since| copy.header.time.ms > since);
            if is_late || !matches!(copy.kind, Kind::Text | Kind::FileOffer) || copy.verify(&author.key).is_err() {
                continue;
            }
            self.copies.insert(id, copy);
            mentioning.extend((reason == NoticeReason::Tagged).then_some(id));
        }
        // The list of mentioned accounts is encrypted with the message. If we can decrypt it, trust that list rather than the
        // cluster's notice.
        let mentions = Vec::from_iter(mentioning.into_iter().filter_map(|id| self.mention(conversation, id)));
        self.mentions.extend(mentions);
    }

    fn report_announcements(&self, conversation: Conversation<'_>, records: &mut NoticeRecords, outbox: &mut Outbox) {
        let pinned: Vec<Announcement> = pinned(conversation).copied().collect();
        for (id, _) in records.notice_states(NoticeReason::Announced) {
            if pinned.iter().all(|it| EntryId::from(it.entry) != id) {
                records.set_notice_state(NoticeReason::Announced, id, None);
            }
        }
        for Announcement { entry, at, .. } in pinned.into_iter().rev() {
            // Wait for the cluster, which knows whether another device has shown the announcement.
            let waits = conversation.membership.is_attached() && !self.has_collected(at.epoch);
            let is_new = records.notice_state(NoticeReason::Announced, entry.into()).is_none();
            if is_new && !waits && self.pinned_text(conversation, entry).is_some() {
                self.report_notice(records, outbox, NoticeReason::Announced, entry.into(), at.ms);
            }
        }
    }

    fn report_mention(&self, wall_ms: u64, records: &mut NoticeRecords, outbox: &mut Outbox, entry: &StoredEntry) {
        let at_ms = entry.shown_ms(wall_ms);
        let has_expired = at_ms.saturating_add(NOTICE_LIFE_MS) < wall_ms;
        if has_expired || records.is_muted() || records.notice_state(NoticeReason::Tagged, entry.id).is_some() {
            return;
        }
        let tracked = records.notice_states(NoticeReason::Tagged);
        match tracked.first().filter(|_| tracked.len() >= NOTICES_MAX) {
            // The mention is older than all tracked notices, so it may already have been reported and evicted.
            Some((id, oldest)) if (at_ms, entry.id) < (oldest.at_ms, *id) => return,
            Some((oldest, _)) => records.set_notice_state(NoticeReason::Tagged, *oldest, None),
            None => {}
        }
        self.report_notice(records, outbox, NoticeReason::Tagged, entry.id, at_ms);
    }

    fn report_notice(
        &self,
        records: &mut NoticeRecords,
        outbox: &mut Outbox,
        reason: NoticeReason,
        id: EntryId,
        at_ms: u64,
    ) {
        let read = self.cluster_read.contains(&(reason, id));
        records.set_notice_state(reason, id, Some(NoticeState { at_ms, read }));
        if !read {
            outbox.event(Event::Notice(reason, id));
        }
    }
}

/// Returns the accounts that a public message mentions.
pub(super) fn mentions_of(conversation: Conversation<'_>, entry: &StoredEntry) -> Vec<AccountId> {
    match &entry.body {
        Body::Text(text) if entry.kind == Kind::Text => text.tagged.clone(),
        Body::FileOffer(FileOffer { preview: Some(preview), .. }) if entry.kind == Kind::FileOffer => {
            mentioned_accounts(conversation.membership.directory(), preview.caption())
        }
        _ => Vec::new(),
    }
}

fn current_caption(conversation: Conversation<'_>, entry: &StoredEntry) -> Option<String> {
    conversation.log.offer_as_message(conversation.membership.directory(), entry).map(|message| message.text.text)
}

/// Returns a message's current text, or an offer's name and caption.
pub(super) fn text_to_save(conversation: Conversation<'_>, entry: &StoredEntry) -> Option<String> {
    current_text(conversation, entry).or_else(|| {
        let (name, caption) = (&conversation.log.offer(entry.id)?.name, current_caption(conversation, entry)?);
        Some(format!("[{name}] {caption}").trim_end().to_owned())
    })
}

/// Returns a message's current text, with edits applied.
fn current_text(conversation: Conversation<'_>, entry: &StoredEntry) -> Option<String> {
    conversation.log.message(conversation.membership.directory(), entry).map(|message| message.text.text)
}

/// Formats a whisper's recipient as `bob` or `bob/phone`.
pub(super) fn recipient_name(directory: &crate::Directory, to: crate::Recipient) -> String {
    let (member, device) = match to {
        crate::Recipient::Person(account) => (directory.members().find(|member| member.account == account), None),
        crate::Recipient::Device(id) => (directory.member_of(id), directory.name_of(id)),
    };
    let login = member.map_or("somebody unknown", |member| &member.login_name);
    device.map_or_else(|| login.to_owned(), |device| format!("{login}/{device}"))
}

/// Returns the id under which a notice is recorded, given the id that it was shown with.
pub(super) fn recorded_id(conversation: Conversation<'_>, reason: NoticeReason, shown: EntryId) -> EntryId {
    let mut pins = pinned(conversation).map(|it| it.entry).filter(|_| reason == NoticeReason::Announced);
    pins.find(|pin| conversation.log.current_id(*pin) == shown).map_or(shown, EntryId::from)
}

/// Returns the pinned announcements, newest first.
fn pinned(conversation: Conversation<'_>) -> impl Iterator<Item = &Announcement> {
    conversation.membership.authority().announcements().rev().take(ANNOUNCEMENTS_PINNED_MAX)
}

fn is_retracted(conversation: Conversation<'_>, pin: EntryPin) -> bool {
    !conversation.log.has_other_entry_at(pin) && conversation.is_retracted(conversation.log.current_id(pin))
}

fn is_mentioned_in(conversation: Conversation<'_>, entry: &StoredEntry) -> bool {
    let me = conversation.membership.directory().member_of(conversation.membership.me());
    me.is_some_and(|me| mentions_of(conversation, entry).contains(&me.account))
        && !conversation.membership.is_own_account(entry.id.device)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::Text;
    use crate::peer::test_fixture::{BOB, Fixture, ME, account, text, written_by};

    #[test]
    fn mention_is_reported_once_and_not_while_muted() {
        let (mut f, mut inbox, mut records) = (Fixture::new(), Inbox::default(), NoticeRecords::default());
        let mention = || Body::Text(Text { text: "look".into(), reply_to: None, tagged: vec![account(ME)] });
        let entries = written_by(BOB, [mention(), text("for nobody"), mention()]);
        let conversation = Conversation { membership: &f.membership, log: &f.log };
        for (entry, muted) in [(0, false), (0, false), (1, false), (2, true)] {
            records.set_muted(muted);
            inbox.handle_entry(conversation, &entries[entry]);
            inbox.process(f.now.wall_ms, conversation, &mut records, &mut f.outbox);
        }
        assert!(matches!(f.events()[..], [Event::Notice(NoticeReason::Tagged, id)] if id == entries[0].id));
    }
}
