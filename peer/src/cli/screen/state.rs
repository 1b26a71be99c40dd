//! The chat's state machine: daemon replies and command output go in, [`Effect`]s come out. Key handling is in `keys`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ratatui::layout::Size;
use zeroize::Zeroizing;

use super::activity::Activity;
use super::editor::Editor;
use super::limits::{FULL_RELOAD_TICKS, OUTPUT_BYTES_MAX};
use super::scroll::Scroll;
use super::transcript::{NoteStyle, Transcript};
use crate::api::{
    ApiError, Event, MemberView, MessageView, OfferView, ProgressView, Reply, ReplyBody, Request, StatusView,
    UploadView,
};
use crate::cli::{chat_input, output_redirect, print};

/// A tag on a request that identifies what its replies are for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RequestPurpose {
    News,
    Page,
    Status,
    People,
    Offers,
    Undelivered,
    /// Delivery marks, read marks and typing, which an earlier release's daemon refuses.
    Activity,
    ChatInput,
}

/// An action for the driver to perform.
pub(super) enum Effect {
    Ask(RequestPurpose, Request),
    /// Aborts the request with this id.
    Abort(u64),
    /// Starts a slash command, given its number and its line without the slash.
    Run(u64, String),
    Stop(u64),
    /// Answers the oldest pending prompt; `None` cancels it.
    Answer(Option<Zeroizing<String>>),
    Bell,
    Repaint,
    Suspend,
    Quit,
}

/// A prompt from a running command.
pub(super) struct Question {
    pub text: String,
    pub secret: bool,
    pub answer: Zeroizing<String>,
}

#[derive(Default)]
pub(super) struct State {
    pub pool_id: String,
    /// The host and port of this device's web page, without the login ticket.
    pub page: Option<String>,
    pub status: Option<StatusView>,
    pub people: Vec<MemberView>,
    pub offers: Vec<OfferView>,
    /// Download progress by offer id.
    pub downloads: BTreeMap<String, ProgressView>,
    pub uploads: Vec<UploadView>,
    /// Bytes hashed and total bytes of each offer being prepared, by request id.
    pub hashing: BTreeMap<u64, (u64, u64)>,
    pub transcript: Transcript,
    pub activity: Activity,
    pub scroll: Scroll,
    /// The size of the conversation pane at the last redraw.
    pub pane: Size,
    pub editor: Editor,
    pub questions: VecDeque<Question>,
    /// The running command that may ask for a secret, or switches pools. Keys that miss its prompts must not become a message.
    pub secret_command: Option<u64>,
    /// Names of the running commands, by number.
    pub commands: BTreeMap<u64, String>,
    /// The last command's output, shown alone while `copying` is set.
    pub output: String,
    pub copying: bool,
    /// The download request that `/yes` confirms.
    pub wanted: Option<Request>,
    /// Number of unread messages; `unread_for_me` counts the mentions and whispers among them.
    pub unread: usize,
    pub unread_for_me: usize,
    pub unfocused: bool,
    /// Inverts the member list's default visibility, which depends on the terminal's width.
    pub members_toggled: bool,
    pub effects: Vec<Effect>,
    /// The lists that must be requested from the daemon again; `awaited` holds those with a request in flight.
    stale: BTreeSet<RequestPurpose>,
    awaited: BTreeSet<RequestPurpose>,
    repeats: crate::cli::repeats::Repeats,
    ticks: u64,
}

impl State {
    /// Creates the initial state. `page` is the full URL of this device's web page.
    pub(super) fn new(pool_id: &str, page: Option<&str>) -> State {
        let effects = vec![
            Effect::Ask(RequestPurpose::News, Request::Subscribe),
            Effect::Ask(RequestPurpose::Activity, Request::Activity),
        ];
        let mut state = State { pool_id: pool_id.to_owned(), effects, ..State::default() };
        if let Some(url) = page {
            state.page = url.split('/').nth(2).map(str::to_owned);
            state.on_output(format!("This device's page (the address works once; /web gives the next):\n{url}"));
        }
        state.reload();
        state
    }

    /// Returns the pending effects, including requests for history pages and stale lists.
    pub(super) fn take_effects(&mut self) -> Vec<Effect> {
        if self.is_being_read() {
            (self.unread, self.unread_for_me) = (0, 0);
            let (newest, loaded) = (self.transcript.messages().next_back(), self.transcript.messages().count());
            let read = newest.and_then(|newest| self.activity.read_up_to(&newest.id, loaded));
            self.effects.extend(read.map(|request| Effect::Ask(RequestPurpose::Activity, request)));
        }
        let older = self.scroll.is_near_top(&self.transcript, self.pane);
        self.effects.extend(
            self.transcript.next_history_request(older).map(|request| Effect::Ask(RequestPurpose::Page, request)),
        );
        let lists = [
            (RequestPurpose::Status, Request::Status),
            (RequestPurpose::People, Request::People),
            (RequestPurpose::Offers, Request::Offers),
            (RequestPurpose::Undelivered, Request::Undelivered),
        ];
        for (purpose, request) in lists {
            if self.stale.contains(&purpose) && self.awaited.insert(purpose) {
                self.stale.remove(&purpose);
                self.effects.push(Effect::Ask(purpose, request));
            }
        }
        std::mem::take(&mut self.effects)
    }

    pub(super) fn tick(&mut self) {
        self.ticks += 1;
        if self.ticks.is_multiple_of(FULL_RELOAD_TICKS) {
            self.reload();
        } else if !self.downloads.is_empty() {
            self.stale.insert(RequestPurpose::Status);
        }
    }

    /// Reports whether the user is writing a message. Commands and whispers begin with a slash, and are not reported.
    pub(super) fn report_typing(&mut self) {
        let request = self.activity.typed(self.editor.holds_message(), self.ticks);
        self.effects.extend(request.map(|request| Effect::Ask(RequestPurpose::Activity, request)));
    }

    /// Handles a reply line for request `id`.
    pub(super) fn on_reply(&mut self, id: u64, purpose: RequestPurpose, body: ReplyBody) {
        if !matches!(body, ReplyBody::Event(_)) {
            self.awaited.remove(&purpose);
            self.hashing.remove(&id);
        }
        match (purpose, body) {
            (_, ReplyBody::Event(event)) => self.on_event(id, event),
            (RequestPurpose::Page, ReplyBody::Ok(Reply::History(page))) => self.transcript.merge_history_page(page),
            (RequestPurpose::Page, _) => self.transcript.on_page_error(),
            (RequestPurpose::Status, ReplyBody::Ok(Reply::Status(status))) => self.on_status(status),
            (RequestPurpose::People, ReplyBody::Ok(Reply::People(people))) => self.people = people,
            (RequestPurpose::Offers, ReplyBody::Ok(Reply::Offers(offers))) => self.offers = offers,
            (_, ReplyBody::Ok(Reply::Undelivered(count))) => self.activity.undelivered = count,
            (RequestPurpose::Undelivered | RequestPurpose::Activity, _) => {}
            // Older daemons cannot list members. Online devices are still shown.
            (RequestPurpose::People, _) => {}
            (_, ReplyBody::Ok(reply)) => {
                if let Reply::Downloaded(download) = &reply {
                    self.downloads.remove(&download.offer);
                }
                if let Some(text) = chat_input::format_reply(&reply) {
                    self.on_output(text);
                }
            }
            (_, ReplyBody::Error(error)) => self.warn(&error.message),
        }
    }

    /// Adds a command's output to the transcript.
    pub(super) fn on_output(&mut self, text: String) {
        let plain = output_redirect::strip_colours(&text);
        // The only coloured command output is a QR code.
        let tone = if plain == text { NoteStyle::Output } else { NoteStyle::Picture };
        if self.output.len() + plain.len() < OUTPUT_BYTES_MAX {
            self.output.extend([plain.as_str(), "\n"]);
        }
        self.transcript.add_note(tone, plain);
    }

    /// Returns the links in the messages among the newest `entries`, oldest first.
    pub(super) fn recent_links(&self, entries: usize) -> Vec<&str> {
        let recent = self.transcript.entries.iter().skip(self.transcript.entries.len().saturating_sub(entries));
        let words = recent.filter_map(|entry| entry.message()).flat_map(|message| message.text.split_whitespace());
        words
            .filter_map(|word| word.char_indices().find_map(|(at, _)| crate::cli::line_wrap::link_at(&word[at..])))
            .collect()
    }

    /// Returns what F3 shows: the latest links in the conversation, and the last command's output.
    pub(super) fn text_for_copying(&self) -> String {
        let links = self.recent_links(super::limits::COPYABLE_LINK_ENTRIES);
        let links = links[links.len().saturating_sub(super::limits::COPYABLE_LINKS_MAX)..]
            .iter()
            .map(|link| format!("{link}\n"));
        format!("{}{}\nAny key goes back.", String::from_iter(links), self.output)
    }

    pub(super) fn on_prompt(&mut self, text: String, secret: bool) {
        self.questions.push_back(Question { text, secret, answer: Zeroizing::default() });
    }

    /// Handles the end of a command.
    pub(super) fn on_command_end(&mut self, number: u64, outcome: Result<(), ApiError>) {
        self.commands.remove(&number);
        self.secret_command.take_if(|it| *it == number);
        self.stale.insert(RequestPurpose::People);
        if let Err(error) = outcome {
            self.warn(&error.message);
        }
    }

    pub(super) fn warn(&mut self, text: &str) {
        self.transcript.add_note(NoteStyle::Warning, format!("! {}", print::sanitize_multiline(text)));
    }

    fn is_being_read(&self) -> bool {
        self.scroll.is_following_newest() && !self.unfocused && !self.copying
    }

    fn reload(&mut self) {
        self.transcript.schedule_reload();
        self.stale.insert(RequestPurpose::Undelivered);
        self.stale.extend([RequestPurpose::Status, RequestPurpose::People, RequestPurpose::Offers]);
    }

    fn on_status(&mut self, status: StatusView) {
        self.downloads.retain(|offer, _| status.downloads.contains(offer));
        for offer in &status.downloads {
            self.downloads
                .entry(offer.clone())
                .or_insert_with(|| ProgressView::waiting(offer.clone(), "for its bytes"));
        }
        if self.status.as_ref().is_some_and(|before| before.gaps != status.gaps) {
            self.transcript.schedule_reload();
        }
        self.status = Some(status);
    }

    fn on_event(&mut self, id: u64, event: Event) {
        if matches!(event, Event::Message(_) | Event::Edited(_) | Event::Retracted { .. } | Event::Delivery { .. }) {
            self.stale.insert(RequestPurpose::Undelivered);
        }
        match event {
            Event::Delivery { messages } => messages.into_iter().for_each(|change| {
                self.transcript.update_message(&change.id, |message| message.marks.delivery = Some(change.delivery));
            }),
            Event::Typing { devices } => self.activity.typists = devices,
            Event::Message(message) => self.on_message(message),
            Event::Edited(message) => self.on_message_changed(message),
            Event::Reacted { message, .. } => self.on_message_changed(*message),
            Event::Retracted { message } => self.transcript.update_message(&message, |message| {
                (message.retracted, message.text, message.marks.reactions) = (true, String::new(), Vec::new());
            }),
            Event::Notice(notice) if self.transcript.find_message(&notice.id).is_some() => {}
            Event::Hashing { done_bytes, total_bytes, .. } => _ = self.hashing.insert(id, (done_bytes, total_bytes)),
            Event::Progress(progress) => _ = self.downloads.insert(progress.offer.clone(), progress),
            other if self.repeats.is_repeat(&other) => {}
            other => self.show_event(&other),
        }
    }

    /// Shows an event with its line-mode text, and marks the lists that it may have changed as stale.
    fn show_event(&mut self, event: &Event) {
        match event {
            Event::Skipped { .. } | Event::Retention { .. } => self.reload(),
            Event::Offer(_) | Event::Withdrawn { .. } => self.stale.extend([RequestPurpose::Offers]),
            Event::Linked(_) | Event::Unlinked(_) | Event::Path { .. } => self.stale.extend([RequestPurpose::Status]),
            _ => {}
        }
        if let Some(text) = print::format_event(event) {
            self.stale.extend([RequestPurpose::Status, RequestPurpose::People]);
            let style = match event {
                Event::Warning { .. }
                | Event::WarningWithRemedy(_)
                | Event::NewDevice(_)
                | Event::KeyChanged(_)
                | Event::Skipped { .. } => NoteStyle::Warning,
                _ => NoteStyle::News,
            };
            self.transcript.add_note(style, text);
        }
    }

    fn on_message(&mut self, message: MessageView) {
        if !self.is_being_read() && !message.from.this_device {
            if self.unread == 0 {
                self.transcript.first_unread = Some(message.id.clone());
            }
            self.unread += 1;
            if !message.marks.muted && (message.marks.mentions_me || message.marks.whispered_to.is_some()) {
                self.effects.extend((self.unread_for_me == 0).then_some(Effect::Bell));
                self.unread_for_me += 1;
            }
        }
        self.stale.insert(RequestPurpose::Status);
        self.transcript.on_message(message);
    }

    fn on_message_changed(&mut self, now: MessageView) {
        self.transcript
            .update_message(&now.id.clone(), |held| *held = MessageView { gap_before: held.gap_before, ..now });
    }
}
