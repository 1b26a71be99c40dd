//! Dispatch of requests to an open pool.

use std::path::PathBuf;

use rockpool_peer_core::{Command, Recipient, Root};
use rockpool_proto::Epoch;
use rockpool_trust::Action;

use super::caller::{Call, Caller, Subscriber};
use super::machine::Pending;
use super::naming::{find_message, find_reader};
use super::open::OpenPool;
use super::{conversation, delivery, map, previews, view, votes, whisper_threads};
use crate::api::{Allowed, ApiError, CaptionedOffer, ErrorCode, Event, Reply, Request};

/// The maximum number of messages per reply.
const HISTORY_MESSAGES_MAX: usize = 1_000;

/// The maximum number of offers per reply.
const OFFERS_PER_REPLY_MAX: usize = 1_000;

/// File requests, which the driver must handle. Each mirrors the [`Request`] of the same name; a `Send` with `to` is a
/// whisper.
#[derive(Debug)]
pub enum FileRequest {
    Send { paths: Vec<PathBuf>, portable: bool, to: Option<Recipient> },
    SendFiltered { paths: Vec<PathBuf>, portable: bool, exclude: Vec<String>, gitignore: bool },
    ListFiles { offer: String, only: Vec<String>, from: u32 },
    GetSelected { offer: String, to: PathBuf, allow: Allowed, only: Vec<String>, replace: bool },
    Contents { offer: String },
    Get { offer: String, to: PathBuf, allow: Allowed },
    Downloads { after: Option<String> },
    DeleteDownload { offer: String },
    Held { offer: String },
    Cancel { offer: String, discard: bool },
}

impl OpenPool {
    /// Handles a request, or returns it to the driver if it concerns files. `downloads` are the downloads in progress.
    pub fn handle_call(
        &mut self,
        Call { request, caller }: Call,
        mut downloads: impl Iterator<Item = Root>,
    ) -> Option<(FileRequest, Caller)> {
        let refused = |error| caller.answer(Err(error));
        let peer = &self.machine.peer;
        match request {
            Request::Status => caller.answer(Ok(Reply::Status(self.status(downloads)))),
            Request::Say { text } => {
                self.submit_message_command(conversation::build_text_message(peer, &text).map(Command::Say), caller)
            }
            Request::Whisper { to, text } => {
                self.submit_message_command(conversation::whisper_command(peer, &to, &text), caller)
            }
            Request::WhisperFiles { to, paths } => match find_reader(peer, &to) {
                Ok(to) => return Some((FileRequest::Send { paths, portable: false, to: Some(to) }, caller)),
                Err(error) => refused(error),
            },
            Request::Reply { message, text } => {
                self.submit_message_command(conversation::reply_command(peer, &message, &text), caller)
            }
            Request::Edit { message, text } => {
                self.submit_message_command(conversation::edit_command(peer, &message, &text), caller)
            }
            Request::React { message, sign, remove } => {
                match conversation::reaction_command(peer, &message, sign, remove) {
                    Ok(command) => self.submit_command(command, Pending::React(caller)),
                    Err(error) => refused(error),
                }
            }
            Request::Search(search) => caller.answer(self.read_timeline(|it| it.search(&search))),
            Request::Retract { message } => match find_message(peer, &message) {
                Ok(id) => self.retract_message(id, caller),
                Err(error) => refused(error),
            },
            Request::History { limit, before } => caller.answer(self.read_timeline(|timeline| {
                let messages = timeline.messages_before(before.as_deref())?;
                Ok(Reply::History(newest_that_fit(messages.take(limit.min(HISTORY_MESSAGES_MAX)))))
            })),
            Request::Receipts { message } => caller.answer(delivery::receipts(peer, &message)),
            Request::Undelivered => caller.answer(Ok(Reply::Undelivered(delivery::undelivered_count(peer)))),
            Request::MailboxBusy => caller.answer(Ok(Reply::MailboxBusy(peer.is_mailbox_busy()))),
            Request::MarkRead { message } => self.mark_read(&message, None, caller),
            Request::MarkWhispersRead { with, message } => self.mark_read(&message, Some(&with), caller),
            Request::Typing { active } => self.announce_typing(active, caller),
            Request::Activity => self.watch_activity(caller),
            Request::Privacy { read_marks, typing } => {
                caller.answer(self.change_privacy(read_marks, typing).map(Reply::Privacy));
                self.share_settings();
            }
            Request::Whispers { with, limit, before } => {
                let found = whisper_threads::whispers_with(peer, &with, before.as_deref(), self.machine.now_ms());
                caller
                    .answer(found.map(|it| Reply::History(newest_that_fit(it.take(limit.min(HISTORY_MESSAGES_MAX))))));
            }
            Request::WhisperThreads => {
                caller.answer(Ok(Reply::WhisperThreads(whisper_threads::threads(peer, self.machine.now_ms()))))
            }
            Request::Moderation(request) => self.handle_moderation_request(request, caller),
            Request::Thumbnails { message } => caller.answer(previews::thumbnails(peer, &message)),
            Request::SendCaptioned(offer) => match (self.hold_preview(&offer, &caller), offer) {
                (Err(error), _) => refused(error),
                (Ok(to), CaptionedOffer { paths, portable, exclude, gitignore, .. }) => {
                    let request = match gitignore || !exclude.is_empty() {
                        true => FileRequest::SendFiltered { paths, portable, exclude, gitignore },
                        false => FileRequest::Send { paths, portable, to },
                    };
                    return Some((request, caller));
                }
            },
            Request::Offers => {
                let offers = view::open_offers(&self.machine.peer).into_iter().rev().take(OFFERS_PER_REPLY_MAX);
                let offers =
                    offers.map(|(id, offer)| view::offer_view(&self.machine.peer, id, offer, self.machine.now_ms()));
                caller.answer(Ok(Reply::Offers(newest_that_fit(offers))));
            }
            Request::Send { paths, portable } => {
                return Some((FileRequest::Send { paths, portable, to: None }, caller));
            }
            Request::SendFiltered { paths, portable, exclude, gitignore } => {
                return Some((FileRequest::SendFiltered { paths, portable, exclude, gitignore }, caller));
            }
            Request::ListFiles { offer, only, from } => {
                return Some((FileRequest::ListFiles { offer, only, from }, caller));
            }
            Request::GetSelected { offer, to, allow, only, replace } => {
                return Some((FileRequest::GetSelected { offer, to, allow, only, replace }, caller));
            }
            Request::PastOffers { words, from } => {
                let found = self.read_timeline(|it| newest_that_fit(it.past_offers(&words, from.as_deref())));
                caller.answer(Ok(Reply::PastOffers(found)));
            }
            Request::Uploads => {
                caller.answer(Ok(Reply::Uploads(newest_that_fit(self.upload_views(false).into_iter().rev()))))
            }
            Request::TransferSettings => caller.answer(Ok(self.transfer_settings_reply())),
            Request::LimitRates { upload, download } => caller.answer(self.limit_rates(upload, download)),
            Request::RelayFiles { enabled } => caller.answer(self.set_relaying(enabled)),
            Request::AcceptOffers { from, to, max_bytes } => caller.answer(self.accept_offers(&from, &to, max_bytes)),
            Request::StopAccepting { from } => caller.answer(self.stop_accepting(&from)),
            Request::Mirror { disk_bytes } => caller.answer(self.handle_mirror_request(disk_bytes)),
            Request::Withdraw { offer } => self.withdraw_offer(&offer, caller),
            Request::Contents { offer } => return Some((FileRequest::Contents { offer }, caller)),
            Request::Get { offer, to, allow } => return Some((FileRequest::Get { offer, to, allow }, caller)),
            Request::Downloads { after } => return Some((FileRequest::Downloads { after }, caller)),
            Request::DeleteDownload { offer } => return Some((FileRequest::DeleteDownload { offer }, caller)),
            Request::Held { offer } => return Some((FileRequest::Held { offer }, caller)),
            Request::Prefer { offer, first } => {
                // Look among the running downloads first: a download outlives its offer while other devices have the
                // files.
                let in_flight = downloads.find(|root| root.to_string() == offer);
                match in_flight.map_or_else(|| view::find_offer(peer, &offer).map(|(_, it)| it.manifest_root), Ok) {
                    Ok(root) => self.submit(Command::Prefer { root, first }, caller),
                    Err(error) => refused(error),
                }
            }
            Request::Preferred => {
                caller.answer(Ok(Reply::Preferred(peer.preferred().iter().map(Root::to_string).collect())))
            }
            Request::Map => caller.answer(Ok(Reply::Map(map::build_map_view(peer, &self.paths)))),
            Request::Cancel { offer, discard } => return Some((FileRequest::Cancel { offer, discard }, caller)),
            Request::Remove { person } => match view::find_member(&self.machine.peer, &person) {
                Ok(account) => self.submit_command(Command::Remove(account), Pending::Plain(caller)),
                Err(error) => refused(error),
            },
            Request::Propose { motion } => match votes::resolve_motion(&self.machine.peer, &motion) {
                Ok(motion) => {
                    self.submit_command(Command::Act(Action::Propose(motion)), Pending::Proposal(caller, None))
                }
                Err(error) => refused(error),
            },
            Request::Vote { proposal, yes: true }
                if votes::lacks_proposed_message(&self.machine.peer, Epoch(proposal)) =>
            {
                refused(ApiError::new(
                    ErrorCode::NotFound,
                    "the proposal's message is not on this device. Vote once it has arrived",
                ));
            }
            Request::Vote { proposal, yes } => {
                let proposal = Epoch(proposal);
                self.submit_command(
                    Command::Act(Action::Vote(proposal, yes)),
                    Pending::Proposal(caller, Some(proposal)),
                );
            }
            Request::People => caller.answer(crate::members::of_open_pool(&self.home, peer).map(Reply::People)),
            Request::Proposals => caller
                .answer(Ok(Reply::Proposals(votes::recent_proposal_views(&self.machine.peer, self.machine.now_ms())))),
            Request::Reload => match self.reload_from_home() {
                Ok(keep) => self.submit_command(Command::Keep(keep), Pending::Plain(caller)),
                Err(error) => refused(error),
            },
            Request::Live(request) => self.handle_live_request(request, caller),
            Request::Board(request) => self.handle_board_request(request, caller),
            Request::Kept(request) => self.handle_stored_request(request, caller),
            Request::Subscribe => {
                let mut subscriber = Subscriber::new(caller);
                if subscriber.send_event(&Event::Opened(self.status(downloads)))
                    && self.key_warnings().all(|it| subscriber.send_event(&it))
                {
                    self.clients.add_subscriber(subscriber);
                    self.deliver_stored_warnings();
                    self.deliver_unread_notices();
                }
            }
            Request::Close => {
                self.clients.closers.push(caller);
                self.begin_close("asked", "the pool was closed on this device", Ok(()));
            }
        }
        None
    }

    fn submit_message_command(&mut self, command: Result<Command, ApiError>, caller: Caller) {
        match command {
            Ok(command) => self.submit_command(command, Pending::Say(caller)),
            Err(error) => caller.answer(Err(error)),
        }
    }
}

/// Returns the newest items that fit in one API reply line (at least one), oldest first.
fn newest_that_fit<T: serde::Serialize>(newest_first: impl Iterator<Item = T>) -> Vec<T> {
    let mut listed = view::first_that_fit(newest_first);
    listed.reverse();
    listed
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::LINE_BYTES_MAX;
    use crate::pool::conversation::normalize_text;

    #[test]
    fn normalizes_line_endings_and_rejects_nul() {
        assert_eq!(normalize_text("a\r\nb\rc\td\r\n\r\n"), Ok("a\nb\nc\td".into()));
        assert_eq!(normalize_text("\u{feff}a\n b"), Ok("a\n b".into()));
        assert_eq!(normalize_text("a\0b").unwrap_err().code, ErrorCode::Invalid);
    }

    #[test]
    fn list_is_truncated_to_the_line_limit_but_never_empty() {
        let escaped = "\u{1}".repeat(5_000);
        let listed = newest_that_fit((0..1_000).map(|number| format!("{number} {escaped}")));
        assert!(listed.len() > 1 && listed.len() < 20);
        assert!(serde_json::to_vec(&listed).unwrap().len() < LINE_BYTES_MAX);
        assert!(listed.last().unwrap().starts_with("0 "), "the newest is last");
        assert_eq!(newest_that_fit(std::iter::once("x".repeat(LINE_BYTES_MAX))).len(), 1);
    }
}
