//! Requests to store messages in the cluster, and to delete them.
//!
//! ```text
//!   save, enclose, mute       one call, whose reply answers the command
//!   announce                  entry -> durable -> Deposit -> commit: the ledger never pins what the cluster lacks
//!   a mention, a retraction   a request, persisted with its entry and retried until the cluster replies, even after a crash
//! ```
//!
//! `inbox` handles what the cluster sends back, and `records` holds the durable state.

mod inbox;
mod lost_retractions;
mod records;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use rockpool_proto::limits::DEPOSITS_PER_ACCOUNT_MAX;
use rockpool_proto::{AccountId, Epoch};
use rockpool_trust::{Action, Motion, RuleViolation};

use self::inbox::{Inbox, mentions_of, recipient_name, recorded_id, text_to_save};
use self::lost_retractions::LostRetractions;
use self::records::{NoticeRecords, PendingRequest};
use super::conversation::Conversation;
use super::links::Links;
use super::presence::Presence;
use super::write_queue::WriteQueue;
use crate::api::call::{Call, CallError, CallId, CallReply};
use crate::api::input::CommandId;
use crate::api::outbox::Outbox;
use crate::api::output::{Refusal, Reply};
use crate::api::stored_messages::{
    Notice, NoticeReason, SavedMessage, StoredMessageCall, StoredMessageCommand, StoredMessageError, StoredMessageReply,
};
use crate::common::local_device::LocalDevice;
use crate::common::record::{Record, View};
use crate::common::rng::Rng;
use crate::common::time::{Now, Time};
use crate::entry::{Body, EntryId, StoredEntry, Text};
use crate::log::MessageLog;

const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(60);
/// The maximum number of stored-message commands that may be waiting for the cluster.
const PENDING_CALLS_MAX: usize = 64;

/// The state that requests about stored messages borrow.
pub(super) struct StoredMessageContext<'a> {
    pub(super) now: Now,
    pub(super) local: &'a LocalDevice,
    pub(super) conversation: Conversation<'a>,
    pub(super) presence: &'a Presence,
    pub(super) links: &'a Links,
    pub(super) write_queue: &'a mut WriteQueue,
    pub(super) outbox: &'a mut Outbox,
}

impl StoredMessageContext<'_> {
    fn absent_among(&self, accounts: &[AccountId]) -> Vec<AccountId> {
        self.presence.absent_among(self.conversation.membership, self.links, accounts)
    }

    /// Returns the counter of our last durable entry.
    fn durable_counter(&self) -> u64 {
        self.conversation.log.have_of(self.local.id)
    }

    /// Returns an entry in the encrypted form that the cluster may store. This is the only way that pool messages reach
    /// the cluster. The cluster could pass the ciphertext to a removed member, so no removed member may ever have known
    /// the entry's key.
    fn ciphertext(&self, id: EntryId) -> Result<Arc<StoredEntry>, Refusal> {
        let Conversation { membership, log } = self.conversation;
        let entry = log.entry(id).filter(|entry| !entry.is_dropped());
        let sealed = entry.and_then(|entry| StoredEntry::from_wire(self.local.pool, entry.to_wire()).ok());
        let sealed = sealed.ok_or(Refusal::NotFound("message"))?;
        let state = membership.authority().require()?;
        let is_safe = state.ledger().is_message_key_safe_since(Epoch(sealed.header.group_epoch))
            && state.has_safe_key(membership.ledger_context(self.now.time, self.local, log))
            && !state.is_forked();
        is_safe.then(|| Arc::new(sealed)).ok_or(StoredMessageError::OldKey.into())
    }
}

/// What to do once the cluster has completed a command's call.
#[derive(Debug)]
enum FollowUp {
    ReplyWithQuota,
    ReplyWithAccounts(Vec<AccountId>),
    Mute(bool),
    Commit(Box<Action>),
}

/// A background call that the peer makes by itself, one at a time.
#[derive(Debug)]
enum BackgroundCall {
    PendingRequest(PendingRequest),
    /// Fetch notices, including the announcements up to this epoch.
    Collect(Epoch),
    MarkRead(Vec<EntryId>),
    RetractAgain(EntryId),
}

/// An announcement whose entry is not durable yet.
#[derive(Debug)]
struct PendingAnnouncement {
    propose: bool,
    /// The id of the announcement's entry; `None` while the entry waits in the write queue.
    entry: Option<EntryId>,
}

/// The state of this device's calls about messages stored in the cluster.
#[derive(Debug)]
pub(super) struct StoredMessages {
    records: NoticeRecords,
    inbox: Inbox,
    lost_retractions: LostRetractions,
    rng: Rng,
    announcing: BTreeMap<CommandId, PendingAnnouncement>,
    calls: BTreeMap<CallId, (CommandId, FollowUp)>,
    background_call: Option<(CallId, BackgroundCall)>,
    /// The end of the backoff after an unanswered background call.
    backoff_until: Option<Time>,
    pause: Duration,
}

impl StoredMessages {
    pub(super) fn open(local: &LocalDevice, view: &dyn View) -> StoredMessages {
        StoredMessages {
            records: NoticeRecords::open(view),
            inbox: Inbox::default(),
            lost_retractions: LostRetractions::open(view),
            rng: local.seed.derive_rng("kept"),
            announcing: BTreeMap::new(),
            calls: BTreeMap::new(),
            background_call: None,
            backoff_until: None,
            pause: BACKOFF_MIN,
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.backoff_until.into_iter().chain(self.lost_retractions.poll_timeout()).min()
    }

    /// Takes the records that must be persisted.
    pub(super) fn take_records(&mut self) -> impl Iterator<Item = Record> {
        self.records.take_records().chain(self.lost_retractions.take_records())
    }

    // ---- The inbox ---------------------------------------------------------------------------------------------------

    pub(super) fn is_muted(&self) -> bool {
        self.records.is_muted()
    }

    /// Returns the notices of one kind, oldest first.
    pub(super) fn notices(
        &self,
        conversation: Conversation<'_>,
        reason: NoticeReason,
        only_unread: bool,
    ) -> Vec<Notice> {
        let states = self.records.notice_states(reason).into_iter().filter(|(_, state)| !(only_unread && state.read));
        states.filter_map(|(id, state)| self.inbox.notice(conversation, reason, id, state)).collect()
    }

    pub(super) fn entry_to_save(&self, conversation: Conversation<'_>, id: EntryId) -> Option<Arc<StoredEntry>> {
        self.inbox.unretracted_entry(conversation, id)
    }

    pub(super) fn pending_announcements(&self, conversation: Conversation<'_>) -> Vec<Notice> {
        self.inbox.pending_announcements(conversation, &self.records)
    }

    /// Handles a new connection to the cluster by scheduling a fresh fetch of notices.
    pub(super) fn handle_cluster_connected(&mut self) {
        self.discard_fetch();
        self.inbox.set_collected(None);
        self.backoff_until = None;
    }

    /// Schedules a re-check of the inbox after keys or members changed, since more may now be decrypted or verified.
    pub(super) fn handle_ledger_change(&mut self) {
        self.inbox.invalidate();
    }

    /// Checks whether an entry that has just become readable mentions the user, or is announced.
    pub(super) fn handle_readable_entry(&mut self, conversation: Conversation<'_>, entry: &Arc<StoredEntry>) {
        self.inbox.handle_entry(conversation, entry);
        let Conversation { membership, log } = conversation;
        let target = log.retracted_by(membership.directory(), entry);
        if let Some(target) = target.filter(|it| !self.records.has_request(PendingRequest::Retract(*it))) {
            self.lost_retractions.add(target, entry.id.device == log.local_device_id());
        }
        if let Some(id) = target.or(entry.is_replacement().then_some(entry.id)) {
            self.complete_retraction(conversation, id);
        }
    }

    /// Has the cluster delete the copies under all ids of a retracted message that was written again. A vote, or a device on
    /// the abandoned branch, names only one.
    pub(super) fn complete_retraction(&mut self, conversation: Conversation<'_>, id: EntryId) {
        let (Conversation { membership, log }, request) = (conversation, PendingRequest::Retract(id));
        if membership.authority().allows_stored_messages()
            && !self.records.has_request(request)
            && log.is_retracted_by_author_or_vote(membership.directory(), id)
            && log.entry(id).is_some_and(|entry| entry.is_replacement())
        {
            self.records.add_request(request, 0, Vec::new());
        }
    }

    // ---- Commands ----------------------------------------------------------------------------------------------------

    /// Handles a command about stored messages. `None` means that the reply comes later.
    pub(super) fn handle_command(
        &mut self,
        ctx: &mut StoredMessageContext<'_>,
        id: CommandId,
        command: StoredMessageCommand,
    ) -> Result<Option<Reply>, Refusal> {
        match command {
            StoredMessageCommand::Read(shown) => {
                for (reason, id) in shown {
                    self.records.mark_notice_read(reason, recorded_id(ctx.conversation, reason, id));
                }
                return Ok(Some(Reply::Done));
            }
            _ if let Err(refusal) = ctx.conversation.membership.authority().require() => return Err(refusal),
            _ if self.calls.len() >= PENDING_CALLS_MAX => {
                return Err(Refusal::TooMany { what: "requests that wait for the cluster", max: PENDING_CALLS_MAX });
            }
            StoredMessageCommand::Save(message) => self.save(ctx, id, message)?,
            StoredMessageCommand::Enclose(message) => return self.enclose(ctx, id, message),
            StoredMessageCommand::Announce { text, propose } => self.announce(ctx, id, text, propose)?,
            StoredMessageCommand::Mute(muted) => {
                self.call_for_command(ctx.outbox, id, StoredMessageCall::Mute(muted), FollowUp::Mute(muted))
            }
        }
        Ok(None)
    }

    fn save(&mut self, ctx: &mut StoredMessageContext<'_>, command: CommandId, id: EntryId) -> Result<(), Refusal> {
        let (state, directory) =
            (ctx.conversation.membership.authority().require()?, ctx.conversation.membership.directory());
        let entry = self.inbox.unretracted_entry(ctx.conversation, id).ok_or(Refusal::NotFound("message"))?;
        let saved = SavedMessage {
            pool_name: state.ledger().current_name().to_owned(),
            author: directory.author_of(id.device).unwrap_or_default()
                + ctx.conversation.log.author_mark(directory, id),
            device_name: directory.name_of(id.device).unwrap_or_default(),
            at_ms: entry.shown_ms(ctx.now.wall_ms),
            text: text_to_save(ctx.conversation, &entry).ok_or(Refusal::NotFound("message"))?,
        };
        let account = &state.secrets().account;
        if state.ledger().member(account.id()).is_some_and(|me| me.key != account.public()) {
            // Refuse to save without the account's key, which a device may lack in a pool upgraded to a ledger. No
            // other device could decrypt the saved message.
            return Err(RuleViolation::OtherKey.into());
        }
        let to = ctx.conversation.log.whisper_info(id).map(|whisper| recipient_name(directory, whisper.to));
        let sealed = saved.seal_with_recipient(to, account, ctx.local.pool, id, self.rng.random_bytes());
        self.call_for_command(
            ctx.outbox,
            command,
            StoredMessageCall::Save(id, sealed.into()),
            FollowUp::ReplyWithQuota,
        );
        Ok(())
    }

    fn enclose(
        &mut self,
        ctx: &mut StoredMessageContext<'_>,
        command: CommandId,
        id: EntryId,
    ) -> Result<Option<Reply>, Refusal> {
        let own = ctx.conversation.log.entry(id).filter(|_| ctx.conversation.membership.is_own_account(id.device));
        let entry = own.ok_or(Refusal::NotFound("message of yours"))?;
        let absent = ctx.absent_among(&mentions_of(ctx.conversation, &entry));
        if absent.is_empty() {
            return Ok(Some(Reply::Enclosed(absent)));
        }
        let call = StoredMessageCall::Deposit(ctx.ciphertext(id)?, absent.clone());
        self.call_for_command(ctx.outbox, command, call, FollowUp::ReplyWithAccounts(absent));
        Ok(None)
    }

    /// Starts an announcement. One that is certain to fail is refused before its message is sent.
    fn announce(
        &mut self,
        ctx: &mut StoredMessageContext<'_>,
        command: CommandId,
        text: Text,
        propose: bool,
    ) -> Result<(), Refusal> {
        let state = ctx.conversation.membership.authority().require()?;
        let me = state.ledger().member(state.secrets().account.id());
        let me = me.filter(|_| ctx.conversation.membership.is_attached()).ok_or(CallError::Unavailable)?;
        if !me.is_full_member() {
            return Err(RuleViolation::Guest.into());
        }
        if !propose && me.role < state.ledger().rules().announces_from {
            return Err(StoredMessageError::MayNotAnnounce.into());
        }
        ctx.write_queue.push(Some(command), ctx.conversation.text_body(text, None)?)?;
        self.announcing.insert(command, PendingAnnouncement { propose, entry: None });
        Ok(())
    }

    /// Queues the cluster requests for a newly appended entry, to be persisted with it. Returns the command to answer
    /// once the entry is durable, if any.
    pub(super) fn handle_own_entry(
        &mut self,
        ctx: &mut StoredMessageContext<'_>,
        command: Option<CommandId>,
        entry: &StoredEntry,
    ) -> Option<CommandId> {
        if !ctx.conversation.membership.authority().allows_stored_messages() {
            return command;
        }
        // This call is for the author's account. A moderator's retraction reaches the mailbox as an entry.
        if let Body::Retract(target) = entry.body
            && ctx.conversation.membership.is_own_account(target.device)
        {
            self.records.add_request(PendingRequest::Retract(target), entry.id.counter, Vec::new());
        }
        let absent = ctx.absent_among(&mentions_of(ctx.conversation, entry));
        if !absent.is_empty() && self.records.request_count() < DEPOSITS_PER_ACCOUNT_MAX {
            self.records.add_request(PendingRequest::Notify(entry.id), entry.id.counter, absent);
        }
        let Some(announcing) = self.announcing.get_mut(&command?) else { return command };
        announcing.entry = Some(entry.id);
        None
    }

    /// Returns whether this restore of the cluster is news.
    pub(super) fn handle_restore(&mut self, log: &MessageLog, restore_id: &[u8]) -> bool {
        let is_news = self.lost_retractions.handle_restore(restore_id);
        if is_news {
            log.retraction_targets().for_each(|(id, is_ours)| self.lost_retractions.add(id, is_ours));
        }
        is_news
    }

    /// Returns whether an announcement's entry is still to be read from the log by its id.
    pub(super) fn is_about_to_pin(&self) -> bool {
        self.announcing.values().any(|announcement| announcement.entry.is_some())
    }

    /// Handles the removal of our entries from `first` on. Their replacements queue the requests again.
    pub(super) fn handle_rewind(&mut self, first: EntryId) {
        self.records.drop_requests_from(first);
        self.inbox.set_collected(None);
    }

    // ---- Calls -------------------------------------------------------------------------------------------------------

    /// Stores the announcements that have become durable in the cluster, reports new notices, and makes the next
    /// background call.
    pub(super) fn advance(&mut self, ctx: &mut StoredMessageContext<'_>) {
        self.deposit_announcements(ctx);
        self.inbox.process(ctx.now.wall_ms, ctx.conversation, &mut self.records, ctx.outbox);
        self.backoff_until.take_if(|until| *until <= ctx.now.time);
        self.lost_retractions.advance(ctx.now.time, ctx.conversation.membership.knows_departures());
        let is_free = self.background_call.is_none() && self.backoff_until.is_none();
        let may_call =
            ctx.conversation.membership.is_online() && ctx.conversation.membership.authority().allows_stored_messages();
        if is_free
            && may_call
            && let Some((purpose, call)) = self.next_background_call(ctx)
        {
            self.background_call = Some((self.call(ctx.outbox, call), purpose));
        }
    }

    /// Handles a call's result, if the call is about stored messages. Returns an announcement's command and action once
    /// the cluster holds its message, so that the action can be committed.
    pub(super) fn handle_reply(
        &mut self,
        now: Time,
        outbox: &mut Outbox,
        id: CallId,
        result: &Result<CallReply, CallError>,
    ) -> Option<(CommandId, Action)> {
        let result = match result {
            Ok(CallReply::Kept(reply)) => Ok(reply),
            Err(error) => Err(error.clone()),
            _ => Err(CallError::Unavailable),
        };
        if let Some((_, purpose)) = self.background_call.take_if(|(call, _)| *call == id) {
            self.finish_background_call(now, purpose, result);
            return None;
        }
        let (command, follow_up) = self.calls.remove(&id)?;
        let reply = match (follow_up, result) {
            (_, Err(error)) => Err(error.into()),
            (FollowUp::ReplyWithQuota, Ok(StoredMessageReply::Saved(quota))) => Ok(Reply::Saved(*quota)),
            (FollowUp::ReplyWithQuota, Ok(StoredMessageReply::Full(quota))) => {
                Err(StoredMessageError::Full(*quota).into())
            }
            (FollowUp::ReplyWithQuota, Ok(_)) => Err(CallError::Unavailable.into()),
            (FollowUp::ReplyWithAccounts(absent), Ok(_)) => Ok(Reply::Enclosed(absent)),
            (FollowUp::Mute(muted), Ok(_)) => {
                // Discard any fetch of notices in flight, since its reply would carry the old mute setting.
                self.discard_fetch();
                self.records.set_muted(muted);
                Ok(Reply::Done)
            }
            (FollowUp::Commit(action), Ok(_)) => return Some((command, *action)),
        };
        outbox.reply(command, reply);
        None
    }

    fn call(&mut self, outbox: &mut Outbox, call: StoredMessageCall) -> CallId {
        let id = CallId(self.rng.random_bytes());
        outbox.call(id, Call::Kept(call));
        id
    }

    fn call_for_command(&mut self, outbox: &mut Outbox, command: CommandId, call: StoredMessageCall, then: FollowUp) {
        let id = self.call(outbox, call);
        self.calls.insert(id, (command, then));
    }

    fn discard_fetch(&mut self) {
        self.background_call.take_if(|(_, purpose)| matches!(purpose, BackgroundCall::Collect(_)));
    }

    fn deposit_announcements(&mut self, ctx: &mut StoredMessageContext<'_>) {
        // An announcement that has neither an entry nor a draft was refused by the write queue.
        self.announcing.retain(|command, it| it.entry.is_some() || ctx.write_queue.has_draft_for(*command));
        let durable = ctx.durable_counter();
        let ready = self.announcing.extract_if(.., |_, it| it.entry.is_some_and(|id| id.counter <= durable));
        let ready: Vec<_> = ready.filter_map(|(command, it)| Some((command, it.entry?, it.propose))).collect();
        for (command, id, propose) in ready {
            match ctx.ciphertext(id) {
                Ok(entry) => {
                    let pin = entry.pin();
                    let action = if propose { Action::Propose(Motion::Announce(pin)) } else { Action::Announce(pin) };
                    let call = StoredMessageCall::Deposit(entry, Vec::new());
                    self.call_for_command(ctx.outbox, command, call, FollowUp::Commit(Box::new(action)));
                }
                Err(refusal) => ctx.outbox.reply(command, Err(refusal)),
            }
        }
    }

    fn next_background_call(&mut self, ctx: &StoredMessageContext<'_>) -> Option<(BackgroundCall, StoredMessageCall)> {
        let Conversation { membership, log } = ctx.conversation;
        while let Some((request, tagged)) = self.records.next_request(ctx.durable_counter()) {
            let call = match request {
                // The id may have passed to another entry meanwhile.
                PendingRequest::Retract(id) => {
                    let is_meant =
                        log.kind(id).is_none() || log.is_retracted_by_author_or_vote(membership.directory(), id);
                    is_meant.then_some(StoredMessageCall::Retract(id))
                }
                PendingRequest::Notify(id) => {
                    // Notify only the mentioned members who are still absent. Those who have come online meanwhile get
                    // the message directly.
                    let absent = ctx.absent_among(tagged);
                    let entry = self.inbox.unretracted_entry(ctx.conversation, id).filter(|_| !absent.is_empty());
                    entry.map(|entry| StoredMessageCall::Deposit(Arc::new(entry.without_body()), absent))
                }
            };
            match call {
                Some(call) => return Some((BackgroundCall::PendingRequest(request), call)),
                None => self.records.finish_request(request),
            }
        }
        let announced =
            ctx.conversation.membership.authority().announcements().next_back().map_or(Epoch(0), |it| it.at.epoch);
        if !self.inbox.has_collected(announced) {
            let missing = self.inbox.missing_announcements(ctx.conversation);
            return Some((BackgroundCall::Collect(announced), StoredMessageCall::Collect(missing)));
        }
        let read = self.inbox.newly_read(&self.records);
        if !read.is_empty() {
            return Some((BackgroundCall::MarkRead(read.clone()), StoredMessageCall::MarkRead(read)));
        }
        while let Some(id) = self.lost_retractions.due() {
            // Other members repeat their own.
            let is_our_task =
                membership.is_own_account(id.device) || membership.directory().invalid_since_ms(id.device).is_some();
            // Checked only now, since a retraction can turn out to be a revoked device's.
            if is_our_task && log.is_retracted_by_author(membership.directory(), id) {
                return Some((BackgroundCall::RetractAgain(id), StoredMessageCall::Retract(id)));
            }
            self.lost_retractions.forget(id);
        }
        None
    }

    fn finish_background_call(
        &mut self,
        now: Time,
        call: BackgroundCall,
        result: Result<&StoredMessageReply, CallError>,
    ) {
        let pause = std::mem::replace(&mut self.pause, BACKOFF_MIN);
        match (call, result) {
            (_, Err(CallError::Unavailable)) => {
                (self.backoff_until, self.pause) = (Some(now.after(pause)), (pause * 2).min(BACKOFF_MAX));
            }
            // The cluster refused the retraction, perhaps because the login has expired. Retry after a restart, so that
            // the cluster's copies of the message are deleted.
            (BackgroundCall::PendingRequest(request @ PendingRequest::Retract(_)), Err(_)) => {
                self.records.defer_until_restart(request)
            }
            (BackgroundCall::PendingRequest(request), _) => self.records.finish_request(request),
            (BackgroundCall::RetractAgain(id), result) => self.lost_retractions.handle_reply(now, id, result.is_ok()),
            (BackgroundCall::MarkRead(read), _) => self.inbox.handle_marked_read(&read),
            (BackgroundCall::Collect(announced), result) => {
                if let Ok(StoredMessageReply::Collected { deposits, muted }) = result {
                    self.records.set_muted(*muted);
                    self.inbox.replace_notices(deposits);
                }
                self.inbox.set_collected(Some(announced));
                self.inbox.invalidate();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::record::EmptyView;
    use crate::peer::test_fixture::Fixture;

    #[test]
    fn unanswered_background_calls_back_off_until_the_cluster_is_back() {
        let mut f = Fixture::new();
        let (mut stored, id) = (StoredMessages::open(&f.local, &EmptyView), CallId([1; 16]));
        for pause in [BACKOFF_MIN, 2 * BACKOFF_MIN] {
            stored.background_call = Some((id, BackgroundCall::Collect(Epoch(1))));
            stored.handle_reply(f.now.time, &mut f.outbox, id, &Err(CallError::Unavailable));
            assert_eq!(stored.poll_timeout(), Some(f.now.time.after(pause)));
        }
        stored.handle_cluster_connected();
        assert_eq!(stored.poll_timeout(), None);
    }
}
