//! Routes the user's commands.

use rockpool_proto::AccountId;
use rockpool_trust::{Action, Motion};

use crate::api::input::{Command, CommandId, WhisperContent};
use crate::api::output::{Refusal, Reply};
use crate::api::stored_messages::StoredMessageCommand;
use crate::entry::EntryId;
use crate::live::EndReason;
use crate::log::IdUse;
use crate::peer::connections::{ConnectionContext, Connections};
use crate::peer::conversation::Conversation;
use crate::peer::sender::sender;
use crate::peer::{Peer, retention};

impl Peer {
    pub(in crate::peer) fn handle_command(&mut self, id: CommandId, command: Command) {
        if let Some(result) = self.execute_command(id, command).transpose() {
            self.outbox.reply(id, result);
        }
    }

    fn mark_read(&mut self, last: EntryId, with: Option<AccountId>) -> Result<(), Refusal> {
        self.log.place(last).into_iter().for_each(|place| self.person.mark_read(with, place, false));
        self.delivery.mark_read(Conversation { membership: &self.membership, log: &self.log }, last, with)
    }

    /// Passes a command to the part of the peer that handles it. `None` means that the reply comes later, for example
    /// once the entry is durable.
    fn execute_command(&mut self, id: CommandId, command: Command) -> Result<Option<Reply>, Refusal> {
        if target_of(&command).is_some_and(|(target, id_use)| self.log.take_reuse_warning(target, id_use)) {
            return Err(Refusal::NotFound(
                "message any more: its author restored a backup, and the id now names another. Look it up again",
            ));
        }
        let (later, done) = (|()| None, |()| Some(Reply::Done));
        let (now, queue, downloads) = (self.now.time, &mut self.write_queue, &mut self.transfers.downloads);
        let conversation = Conversation { membership: &self.membership, log: &self.log };
        match command {
            _ if self.membership.has_left() => Err(Refusal::Left),
            Command::Say(text) => queue.push(Some(id), conversation.text_body(text, None)?).map(later),
            Command::Whisper { to, what: WhisperContent::Text(text) } => {
                queue.push(Some(id), conversation.text_body(text, Some(to))?).map(later)
            }
            Command::Edit(edit) => queue.push(Some(id), conversation.edit_body(edit)?).map(later),
            Command::React(reaction) => queue.push(Some(id), conversation.reaction_body(reaction)?).map(later),
            Command::MarkRead(message) => self.mark_read(message, None).map(done),
            Command::MarkWhispersRead { with, last } => self.mark_read(last, Some(with)).map(done),
            Command::Typing(active) => {
                let ctx = &mut ConnectionContext { local: &self.local, sender: sender!(self) };
                self.typing.announce(&mut self.connections, ctx, active);
                Ok(Some(Reply::Done))
            }
            Command::Retract(target) | Command::Transfer(crate::TransferCommand::Retract(target)) => {
                queue.push(Some(id), conversation.retraction_body(target)?)?;
                queue.retract_edits(conversation.own_edits(target));
                self.end_offer(target);
                Ok(None)
            }
            Command::SetModeration(on) => queue.push(Some(id), conversation.moderation_body(on)?).map(later),
            Command::Ignore(people) => {
                self.log.set_ignored(people);
                Ok(Some(Reply::Done))
            }
            Command::Keep(age) => {
                retention::set_device_rule(&mut self.log, age);
                Ok(Some(Reply::Done))
            }
            Command::Board(command) => self.with_whiteboard(|board, ctx| board.handle_command(ctx, id, command)),
            Command::Kept(command) => self.with_stored_messages(|stored, ctx| stored.handle_command(ctx, id, command)),
            Command::Live(command) => self.with_broadcasting(|live, ctx| live.handle_command(ctx, id, command)),

            Command::Remove(account) => queue.push(Some(id), self.membership.removal_body(account)?).map(later),
            Command::Act(action) => {
                self.membership.authority_mut().require_mut()?.submit(now, Some(id), action).map(later)
            }

            Command::Offer { manifest, name } => {
                self.with_transfers(|transfers, ctx| transfers.offer(ctx, id, manifest, &name, None, None)).map(later)
            }
            Command::Whisper { to, what: WhisperContent::Files { manifest, name } } => self
                .with_transfers(|transfers, ctx| transfers.offer(ctx, id, manifest, &name, Some(to), None))
                .map(later),
            Command::OfferWithPreview { manifest, name, to, preview } => self
                .with_transfers(|transfers, ctx| transfers.offer(ctx, id, manifest, &name, to, Some(preview)))
                .map(later),
            Command::Withdraw(offer) => {
                self.with_transfers(|transfers, ctx| transfers.withdraw(ctx, id, offer, None)).map(later)
            }

            Command::Unseed(root) => {
                self.with_transfers(|transfers, ctx| transfers.seeding.stop_download(ctx, root));
                Ok(Some(Reply::Done))
            }
            Command::Transfer(command) => {
                self.with_transfers(|transfers, ctx| transfers.handle_command(ctx, id, command))
            }
            Command::Get { offer, journal } => {
                let download = self.with_transfers(|transfers, ctx| transfers.start_download(ctx, offer, journal))?;
                Ok(Some(Reply::Download(download)))
            }
            Command::Pause(download) => downloads.set_paused(now, download, true).map(done),
            Command::Resume(download) => downloads.set_paused(now, download, false).map(done),
            Command::Cancel(download) => downloads.cancel(download).map(done),
            Command::Prefer { root, first } => {
                downloads.set_preferred(root, first);
                Ok(Some(Reply::Done))
            }

            Command::Leave => {
                self.with_broadcasting(|broadcasting, ctx| broadcasting.end(ctx, EndReason::Stopped));
                self.membership.leave();
                self.with_connections(Connections::leave);
                Ok(Some(Reply::Done))
            }
        }
    }
}

/// Returns the message that a command changes, copies or answers.
fn target_of(command: &Command) -> Option<(EntryId, IdUse)> {
    Some(match command {
        Command::Say(text) => (text.reply_to?, IdUse::Reply),
        Command::React(reaction) => (reaction.target, IdUse::React),
        Command::Edit(edit) => (edit.target, IdUse::Edit),
        Command::Retract(id) => (*id, IdUse::Retract),
        Command::Kept(StoredMessageCommand::Save(id)) => (*id, IdUse::Save),
        Command::Kept(StoredMessageCommand::Enclose(id)) => (*id, IdUse::Enclose),
        Command::Act(Action::Propose(Motion::Retract(pin))) => ((*pin).into(), IdUse::Retract),
        Command::Act(Action::Propose(Motion::Announce(pin))) => ((*pin).into(), IdUse::Announce),
        _ => return None,
    })
}
