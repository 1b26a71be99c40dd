//! Appends this device's entries, and makes all entries durable.
//!
//! ```text
//!   command -> waiting until our own chain is known -> appended -> Persist -> Persisted -> shown, answered, pushed
//! ```
//!
//! No one sees our entry before it is durable, so a crash never produces two entries with one counter. A device with an
//! empty store may have lost it. It writes only after its neighbours and the mailbox have said what they hold of its chain,
//! or after a timeout; so does a device that was restored from a backup. Automatic entries (withdrawals) always wait for
//! that, because any store may be an old copy. If our chain forks anyway, the log adopts the other branch, and the
//! entries that it displaces are written again before any new one.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::conversation::Conversation;
use super::mailbox::Mailbox;
use super::membership::Membership;
use super::person::DueHandover;
use crate::api::event::Warning;
use crate::api::input::CommandId;
use crate::api::outbox::Outbox;
use crate::api::output::{Output, Refusal};
use crate::common::local_device::LocalDevice;
use crate::common::record::Record;
use crate::common::time::{Now, Time};
use crate::entry::{Body, EntryId, Kind, StoredEntry, WithdrawalCause};
use crate::log::MessageLog;
use crate::log::sync::LogSync;
use crate::network::overlay::Overlay;
use crate::transfer::manifest::Manifest;

/// How long a device with an empty store waits for its neighbours' chain heads before it writes.
const CHAIN_HEADS_WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The most entries that may be queued for writing.
const QUEUED_DRAFTS_MAX: usize = 256;

/// The state that writing entries borrows.
pub(super) struct WriteContext<'a> {
    pub(super) now: Now,
    pub(super) local: &'a LocalDevice,
    /// The pool's membership state. It is mutable because a waiting entry may start a key rotation.
    pub(super) membership: &'a mut Membership,
    pub(super) log: &'a mut MessageLog,
    pub(super) overlay: &'a Overlay,
    pub(super) sync: &'a LogSync,
    pub(super) mailbox: &'a Mailbox,
    pub(super) outbox: &'a mut Outbox,
}

/// An entry that is queued for writing.
#[derive(Debug)]
pub(super) struct Draft {
    /// The command to answer; `None` for an entry that the peer writes by itself.
    pub(super) command: Option<CommandId>,
    pub(super) body: Body,
    /// The manifest to start serving, if the entry is a file offer.
    pub(super) manifest: Option<Arc<Manifest>>,
    pub(super) cause: Option<WithdrawalCause>,
}

/// One of our entries, with the command to answer once it is durable.
#[derive(Debug)]
pub(super) struct AppendedEntry {
    pub(super) entry: Arc<StoredEntry>,
    pub(super) command: Option<CommandId>,
}

/// A write that the driver has not confirmed yet.
#[derive(Debug)]
struct Batch {
    sequence: u64,
    entries: Vec<AppendedEntry>,
    /// The length of our chain once this batch is written.
    chain_length: u64,
}

/// The queue of our entries to append, and the write batches in flight.
#[derive(Debug)]
pub(super) struct WriteQueue {
    drafts: VecDeque<Draft>,
    /// Whether our store held entries of ours at startup, so that the user's entries need not wait for chain heads.
    had_own_entries: bool,
    /// The end of the wait for the neighbours' chain heads; `None` once they have arrived or it has timed out.
    heads_deadline: Option<Time>,
    /// Whether we have written since startup or since we adopted a branch. Waiting can then no longer prevent a fork.
    has_written: bool,
    /// Whether the store still has the mark of a restored backup.
    is_marked_restored: bool,
    /// The number of drafts at the front of the queue whose ids refer to a branch that we have abandoned since.
    drafts_to_renumber: usize,
    /// Appended entries for the next write batch.
    appended: Vec<AppendedEntry>,
    batches: VecDeque<Batch>,
}

impl WriteQueue {
    pub(super) fn new(now: Time, log: &MessageLog) -> WriteQueue {
        let is_marked_restored = log.is_marked_restored();
        WriteQueue {
            drafts: VecDeque::new(),
            had_own_entries: log.have_of(log.local_device_id()) > 0 && !is_marked_restored,
            heads_deadline: Some(now.after(CHAIN_HEADS_WAIT_TIMEOUT)),
            has_written: false,
            is_marked_restored,
            drafts_to_renumber: 0,
            appended: Vec::new(),
            batches: VecDeque::new(),
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.heads_deadline
    }

    pub(super) fn has_drafts(&self) -> bool {
        !self.drafts.is_empty()
    }

    /// Returns whether the driver has confirmed every write.
    pub(super) fn is_durable(&self) -> bool {
        self.batches.is_empty()
    }

    pub(super) fn has_draft_for(&self, command: CommandId) -> bool {
        self.drafts.iter().any(|draft| draft.command == Some(command))
    }

    // ---- Queueing ----------------------------------------------------------------------------------------------------

    /// Queues an entry. The command, if any, is answered once the entry is durable.
    pub(super) fn push(&mut self, command: Option<CommandId>, body: Body) -> Result<(), Refusal> {
        self.push_draft(Draft { command, body, manifest: None, cause: None })
    }

    pub(super) fn push_draft(&mut self, draft: Draft) -> Result<(), Refusal> {
        if self.drafts.len() >= QUEUED_DRAFTS_MAX {
            return Err(Refusal::TooMany { what: "messages waiting", max: QUEUED_DRAFTS_MAX });
        }
        self.drafts.push_back(draft);
        Ok(())
    }

    /// Retracts each edit of a retracted message explicitly, because some devices cannot read which message an edit
    /// amends.
    pub(super) fn retract_edits(&mut self, edits: impl IntoIterator<Item = EntryId>) {
        for edit in edits {
            // If the queue is full, the devices that can read the edit still erase it.
            let _ = self.push(None, Body::Retract(edit));
        }
    }

    fn refuse_drafts(&mut self, outbox: &mut Outbox, refusal: &Refusal) {
        self.drafts.drain(..).for_each(|draft| outbox.reply(draft.command, Err(refusal.clone())));
    }

    // ---- Appending ---------------------------------------------------------------------------------------------------

    /// Ends the wait for the neighbours' chain heads if it is over. Returns whether the log holds our whole chain, as
    /// far as they know it.
    pub(super) fn check_own_chain(&mut self, ctx: &mut WriteContext<'_>) -> bool {
        let membership = &*ctx.membership;
        self.heads_deadline.take_if(|deadline| {
            // Wait for the chain heads of all neighbours, since any single one may lack the end of our chain.
            let neighbours = ctx.overlay.wanted_links(membership.roster(), ctx.local.id);
            let has_answered = |device| ctx.sync.has_received_heads(device) || membership.is_excluded(device);
            let knows_members = membership.is_attached() && membership.authority().is_current();
            let have_all_answered =
                neighbours.iter().all(|link| has_answered(link.device)) && !ctx.mailbox.is_awaited();
            *deadline <= ctx.now.time || (knows_members && have_all_answered)
        });
        let is_complete = self.heads_deadline.is_none() && !self.is_recovering(ctx);
        if is_complete && ctx.sync.has_received_any_heads() && std::mem::take(&mut self.is_marked_restored) {
            ctx.log.put_record(Record { value: None, ..Record::restored_mark() });
        }
        is_complete
    }

    pub(super) fn has_heard_heads(&self) -> bool {
        self.heads_deadline.is_none()
    }

    /// Returns whether others have entries of ours that we lack, because our store was lost or rolled back.
    fn is_recovering(&self, ctx: &WriteContext<'_>) -> bool {
        ctx.sync.has_found_own_fork()
            || ctx.mailbox.is_recovering(ctx.membership)
            || (!self.has_written && ctx.sync.has_unrecovered_own_entries(ctx.local.id, ctx.log))
    }

    /// Handles the removal of our entries from `first` on.
    pub(super) fn handle_rewind(&mut self, first: EntryId) {
        (self.drafts_to_renumber, self.has_written) = (self.drafts.len(), false);
        for batch in &mut self.batches {
            batch.chain_length = batch.chain_length.min(first.counter - 1);
        }
    }

    /// Writes the displaced entries again, and tells the user. Call it once our whole chain is recovered.
    pub(super) fn replace_displaced(&mut self, ctx: &mut WriteContext<'_>) -> Vec<Arc<StoredEntry>> {
        if !ctx.log.has_displaced() {
            return Vec::new();
        }
        let (membership, local) = (&*ctx.membership, ctx.local);
        let encrypt = |log: &MessageLog, body| Conversation { membership, log }.encrypt_whisper_again(local, body).ok();
        let (entries, renumbering) =
            ctx.log.replace_displaced(&local.keys, membership.directory(), ctx.now.wall_ms, encrypt);
        let stale = self.drafts.iter_mut().take(std::mem::take(&mut self.drafts_to_renumber));
        stale.for_each(|draft| renumbering.apply(&mut draft.body));
        ctx.outbox.warn(Warning::OwnChainForked(renumbering.first_id()));
        entries
    }

    /// Takes the queued entries that may be appended now. If writing has become impossible for good, all are refused.
    pub(super) fn take_ready(&mut self, ctx: &mut WriteContext<'_>) -> VecDeque<Draft> {
        let has_heads = self.heads_deadline.is_none();
        if self.drafts.is_empty()
            || !(has_heads || self.had_own_entries)
            || self.is_recovering(ctx)
            || ctx.log.has_displaced()
        {
            return VecDeque::new();
        }
        let mut ready = VecDeque::new();
        match ctx.membership.may_seal(ctx.now.time, ctx.local, ctx.log) {
            Ok(true) => {
                let drafts = std::mem::take(&mut self.drafts).into_iter();
                (ready, self.drafts) = drafts.partition(|draft| has_heads || draft.command.is_some());
            }
            Ok(false) => {}
            Err(refusal) => self.refuse_drafts(ctx.outbox, &refusal),
        }
        self.has_written |= !ready.is_empty();
        ready
    }

    /// Appends the body of a ready draft to our chain. If that fails, the command is refused.
    pub(super) fn append(
        &mut self,
        ctx: &mut WriteContext<'_>,
        command: Option<CommandId>,
        body: Body,
        cause: Option<WithdrawalCause>,
    ) -> Option<Arc<StoredEntry>> {
        let mut outdated = ctx.log.amendments_dated_after(ctx.membership.directory(), &body);
        let conversation = Conversation { membership: ctx.membership, log: ctx.log };
        if !outdated.is_empty() && conversation.encrypt_whisper(ctx.local, body.clone()).is_err() {
            outdated.clear();
        }
        for id in outdated {
            let retraction = self.append(ctx, None, Body::Retract(id), None);
            self.appended.extend(retraction.map(|entry| AppendedEntry { entry, command: None }));
        }
        self.prepare_next_entry(ctx);
        let directory = ctx.membership.directory();
        let encrypted = Conversation { membership: ctx.membership, log: ctx.log }.encrypt_whisper(ctx.local, body);
        let body = encrypted.map_err(|refusal| ctx.outbox.reply(command, Err(refusal))).ok()?;
        let entry = ctx.log.append_content(&ctx.local.keys, directory, ctx.now.wall_ms, body, None, cause);
        if entry.kind != Kind::Text && !entry.kind.is_board() {
            // Index a whisper, edit or reaction at once, since a retraction may arrive before the entry is durable.
            ctx.log.index_conversation(directory, &entry);
        }
        Some(entry)
    }

    /// Returns whether a handover may be written now. It must not come between an offer and the end of its predecessor,
    /// nor fork the chain of a restored device that has met nobody yet.
    pub(super) fn has_room_for_handover(&mut self, ctx: &mut WriteContext<'_>) -> bool {
        let has_mailbox = ctx.membership.authority().ledger().is_some_and(|it| it.mailbox_since().is_some());
        let is_idle = self.drafts.is_empty() && ctx.log.have_of(ctx.local.id) == ctx.log.chain_length(ctx.local.id);
        let has_asked = ctx.sync.has_received_any_heads() || (has_mailbox && !ctx.mailbox.is_awaited());
        is_idle && !ctx.log.has_displaced() && (self.had_own_entries || self.has_written || has_asked)
    }

    /// Appends handovers, unless they must wait for a key. Call it once our whole chain is recovered.
    pub(super) fn append_handovers(&mut self, ctx: &mut WriteContext<'_>, due: Vec<DueHandover>) {
        if due.is_empty() || ctx.membership.may_seal(ctx.now.time, ctx.local, ctx.log) != Ok(true) {
            return;
        }
        self.has_written = true;
        for DueHandover { content, readers, bytes_min } in due {
            self.prepare_next_entry(ctx);
            let (local, log) = (ctx.local, &mut *ctx.log);
            let id = EntryId { device: local.id, counter: log.chain_length(local.id) + 1 };
            let rng = &mut local.seed.derive_rng(&format!("handover {id} {}", log.rewind_count()));
            let envelope = content.encrypt(local.pool, id, bytes_min, &readers, rng);
            let entry = log.append_handover(&local.keys, ctx.membership.directory(), ctx.now.wall_ms, envelope);
            self.appended.push(AppendedEntry { entry, command: None });
        }
    }

    fn prepare_next_entry(&mut self, ctx: &mut WriteContext<'_>) {
        let directory = ctx.membership.directory();
        // The ledger may pin an id that we used before a rollback. The cluster stores announcements by id, so that id
        // is skipped with an empty entry.
        while is_pinned(
            ctx.membership,
            EntryId { device: ctx.local.id, counter: ctx.log.chain_length(ctx.local.id) + 1 },
        ) {
            let entry = ctx.log.append(&ctx.local.keys, directory, ctx.now.wall_ms, Body::Later);
            self.appended.push(AppendedEntry { entry, command: None });
        }
        let checkpoint = ctx.log.checkpoint_if_near_quota(directory);
        self.drafts.extend(checkpoint.into_iter().map(|body| Draft {
            command: None,
            body,
            manifest: None,
            cause: None,
        }));
    }

    // ---- Persisting --------------------------------------------------------------------------------------------------

    /// Holds an appended entry until [`WriteQueue::pop_durable`] returns it.
    pub(super) fn hold_until_durable(&mut self, appended: AppendedEntry) {
        self.appended.push(appended);
    }

    /// Emits a `Persist` output with all of the log's pending changes.
    pub(super) fn persist(&mut self, log: &mut MessageLog, outbox: &mut Outbox) {
        let Some((sequence, records)) = log.take_batch() else { return };
        let entries = std::mem::take(&mut self.appended);
        self.batches.push_back(Batch { sequence, entries, chain_length: log.chain_length(log.local_device_id()) });
        outbox.push(Output::Persist { sequence, records });
    }

    /// Marks the oldest batch as durable if the writes up to `persisted` include it, and returns our entries in it.
    pub(super) fn pop_durable(&mut self, log: &mut MessageLog, persisted: u64) -> Option<Vec<AppendedEntry>> {
        self.batches.front().filter(|batch| batch.sequence <= persisted)?;
        let batch = self.batches.pop_front()?;
        log.set_durable(batch.chain_length);
        Some(batch.entries)
    }
}

/// Returns whether the ledger has an announcement with this id.
fn is_pinned(membership: &Membership, id: EntryId) -> bool {
    membership.authority().announcements().any(|announcement| EntryId::from(announcement.entry) == id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::test_fixture::{Fixture, text};

    /// Appends the ready drafts, and returns how many there were.
    fn append_ready(f: &mut Fixture, queue: &mut WriteQueue) -> usize {
        let (overlay, sync) = (&Overlay::of(f.membership.roster()), &LogSync::default());
        let Fixture { now, local, membership, log, outbox, .. } = f;
        let mailbox = &Mailbox::new(local, membership);
        let ctx = &mut WriteContext { now: *now, local, membership, log, overlay, sync, mailbox, outbox };
        queue.check_own_chain(ctx);
        let ready = queue.take_ready(ctx);
        let count = ready.len();
        for Draft { command, body, .. } in ready {
            let entry = queue.append(ctx, command, body, None).unwrap();
            queue.hold_until_durable(AppendedEntry { entry, command });
        }
        count
    }

    #[test]
    fn empty_store_waits_for_chain_heads_and_entry_is_released_once_durable() {
        let mut f = Fixture::new();
        let mut queue = f.write_queue();
        queue.push(Some(CommandId(1)), text("hello")).unwrap();
        assert_eq!(append_ready(&mut f, &mut queue), 0);
        f.advance(CHAIN_HEADS_WAIT_TIMEOUT);
        assert_eq!(append_ready(&mut f, &mut queue), 1);

        queue.persist(&mut f.log, &mut f.outbox);
        let [Output::Persist { sequence, .. }] = f.outputs()[..] else { panic!("nothing is persisted") };
        assert_eq!(f.log.have_of(f.local.id), 0);
        assert_eq!(queue.pop_durable(&mut f.log, sequence).unwrap()[0].command, Some(CommandId(1)));
        assert_eq!(f.log.have_of(f.local.id), 1);
    }
}
