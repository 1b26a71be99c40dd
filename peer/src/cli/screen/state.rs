//! The chat as a value: what the open pool and the commands say goes in, [`Effect`]s come out. What keys do to it is in `keys`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ratatui::layout::Size;
use zeroize::Zeroizing;

use super::editor::Editor;
use super::limits::{OUTPUT_BYTES_MAX, REREAD_TICKS};
use super::scroll::Scroll;
use super::transcript::{Tone, Transcript};
use crate::api::{
    ApiError, Event, MemberView, MessageView, OfferView, ProgressView, Reply, ReplyBody, Request, StatusView,
};
use crate::cli::{diverted, print, typed};

/// What a request is for. It comes back with the answers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Purpose {
    News,
    Page,
    Status,
    People,
    Offers,
    Typed,
}

/// What the driver is to do.
pub(super) enum Effect {
    Ask(Purpose, Request),
    /// Give up the request with this number.
    Abort(u64),
    /// Start a command under a number: a line less its slash.
    Run(u64, String),
    Stop(u64),
    /// To the oldest question.
    Answer(Option<Zeroizing<String>>),
    Bell,
    Repaint,
    Suspend,
    Quit,
}

/// What a command wants to know.
pub(super) struct Question {
    pub text: String,
    pub secret: bool,
    pub answer: Zeroizing<String>,
}

#[derive(Default)]
pub(super) struct State {
    pub pool_id: String,
    /// Where this device's page is served, without its ticket.
    pub page: Option<String>,
    pub status: Option<StatusView>,
    pub people: Vec<MemberView>,
    pub offers: Vec<OfferView>,
    /// By offer.
    pub downloads: BTreeMap<String, ProgressView>,
    /// Bytes read and in all of what is about to be offered, by request.
    pub hashing: BTreeMap<u64, (u64, u64)>,
    pub transcript: Transcript,
    pub scroll: Scroll,
    /// The room that the conversation had when it was last drawn.
    pub pane: Size,
    pub editor: Editor,
    pub questions: VecDeque<Question>,
    /// A secret was given and the next may be asked for at once: what is typed meanwhile must not become a message.
    pub between_secrets: bool,
    /// Names of the commands that run, by number.
    pub commands: BTreeMap<u64, String>,
    /// What the last command printed, and whether that alone is shown.
    pub output: String,
    pub copying: bool,
    /// The download that `/yes` begins.
    pub wanted: Option<Request>,
    /// Messages that came while nobody looked, and those of them that mention or whisper.
    pub unread: usize,
    pub unread_for_me: usize,
    pub unfocused: bool,
    /// The members are hidden though there is room, or shown though there is little.
    pub members_toggled: bool,
    pub effects: Vec<Effect>,
    /// Lists to ask for, and those whose answer is awaited.
    stale: BTreeSet<Purpose>,
    awaited: BTreeSet<Purpose>,
    ticks: u64,
}

impl State {
    /// `page` is the whole address of this device's page.
    pub(super) fn new(pool_id: &str, page: Option<&str>) -> State {
        let effects = vec![Effect::Ask(Purpose::News, Request::Subscribe)];
        let mut state = State { pool_id: pool_id.to_owned(), effects, ..State::default() };
        if let Some(url) = page {
            state.page = url.split('/').nth(2).map(str::to_owned);
            state.printed(format!("This device's page (the address works once; /web gives the next):\n{url}"));
        }
        state.read_again();
        state
    }

    /// What is to be done after all that has gone in.
    pub(super) fn take_effects(&mut self) -> Vec<Effect> {
        if self.is_watched() {
            (self.unread, self.unread_for_me) = (0, 0);
        }
        let older = self.scroll.is_near_top(&self.transcript, self.pane);
        self.effects.extend(self.transcript.request(older).map(|request| Effect::Ask(Purpose::Page, request)));
        let lists = [
            (Purpose::Status, Request::Status),
            (Purpose::People, Request::People),
            (Purpose::Offers, Request::Offers),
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
        if self.ticks.is_multiple_of(REREAD_TICKS) {
            self.read_again();
        } else if !self.downloads.is_empty() {
            self.stale.insert(Purpose::Status);
        }
    }

    /// A line in answer to the request with this number.
    pub(super) fn answered(&mut self, id: u64, purpose: Purpose, body: ReplyBody) {
        if !matches!(body, ReplyBody::Event(_)) {
            self.awaited.remove(&purpose);
            self.hashing.remove(&id);
        }
        match (purpose, body) {
            (_, ReplyBody::Event(event)) => self.happened(id, event),
            (Purpose::Page, ReplyBody::Ok(Reply::History(page))) => self.transcript.page(page),
            (Purpose::Page, _) => self.transcript.refused(),
            (Purpose::Status, ReplyBody::Ok(Reply::Status(status))) => self.stands(status),
            (Purpose::People, ReplyBody::Ok(Reply::People(people))) => self.people = people,
            (Purpose::Offers, ReplyBody::Ok(Reply::Offers(offers))) => self.offers = offers,
            // A process of an earlier version lists no people. Those who are present are shown all the same.
            (Purpose::People, _) => {}
            (_, ReplyBody::Ok(reply)) => {
                if let Reply::Downloaded(download) = &reply {
                    self.downloads.remove(&download.offer);
                }
                if let Some(text) = typed::answer(&reply) {
                    self.printed(text);
                }
            }
            (_, ReplyBody::Error(error)) => self.warn(&error.message),
        }
    }

    /// A command has printed this.
    pub(super) fn printed(&mut self, text: String) {
        let plain = diverted::uncoloured(&text);
        // Commands colour nothing but QR codes.
        let tone = if plain == text { Tone::Output } else { Tone::Picture };
        if self.output.len() + plain.len() < OUTPUT_BYTES_MAX {
            self.output.extend([plain.as_str(), "\n"]);
        }
        self.transcript.note(tone, plain);
    }

    pub(super) fn asked(&mut self, text: String, secret: bool) {
        self.between_secrets = false;
        self.questions.push_back(Question { text, secret, answer: Zeroizing::default() });
    }

    /// A command is over.
    pub(super) fn ended(&mut self, number: u64, outcome: Result<(), ApiError>) {
        self.commands.remove(&number);
        self.between_secrets = false;
        self.stale.insert(Purpose::People);
        if let Err(error) = outcome {
            self.warn(&error.message);
        }
    }

    pub(super) fn warn(&mut self, text: &str) {
        self.transcript.note(Tone::Warning, format!("! {}", print::clean_lines(text)));
    }

    fn is_watched(&self) -> bool {
        self.scroll.follows() && !self.unfocused && !self.copying
    }

    fn read_again(&mut self) {
        self.transcript.read_again();
        self.stale.extend([Purpose::Status, Purpose::People, Purpose::Offers]);
    }

    fn stands(&mut self, status: StatusView) {
        self.downloads.retain(|offer, _| status.downloads.contains(offer));
        for offer in &status.downloads {
            self.downloads
                .entry(offer.clone())
                .or_insert_with(|| ProgressView::waiting(offer.clone(), "for its bytes"));
        }
        if self.status.as_ref().is_some_and(|before| before.gaps != status.gaps) {
            self.transcript.read_again();
        }
        self.status = Some(status);
    }

    fn happened(&mut self, id: u64, event: Event) {
        match event {
            Event::Message(message) => self.heard(message),
            Event::Edited(message) => self.changed(message),
            Event::Reacted { message, .. } => self.changed(*message),
            Event::Retracted { message } => self.transcript.change(&message, |message| {
                (message.retracted, message.text, message.marks.reactions) = (true, String::new(), Vec::new());
            }),
            Event::Notice(notice) if self.transcript.find(&notice.id).is_some() => {}
            Event::Hashing { done_bytes, total_bytes, .. } => _ = self.hashing.insert(id, (done_bytes, total_bytes)),
            Event::Progress(progress) => _ = self.downloads.insert(progress.offer.clone(), progress),
            other => self.tell(&other),
        }
    }

    /// Shows the sentence that line mode has for an event, and asks for the lists that it may have changed.
    fn tell(&mut self, event: &Event) {
        match event {
            Event::Skipped { .. } | Event::Retention { .. } => self.read_again(),
            Event::Offer(_) | Event::Withdrawn { .. } => self.stale.extend([Purpose::Offers]),
            Event::Linked(_) | Event::Unlinked(_) | Event::Path { .. } => self.stale.extend([Purpose::Status]),
            _ => {}
        }
        if let Some(text) = print::event(event) {
            self.stale.extend([Purpose::Status, Purpose::People]);
            self.transcript.note(if text.starts_with('!') { Tone::Warning } else { Tone::News }, text);
        }
    }

    fn heard(&mut self, message: MessageView) {
        if !self.is_watched() && !message.from.this_device {
            if self.unread == 0 {
                self.transcript.first_unread = Some(message.id.clone());
            }
            self.unread += 1;
            if message.marks.mentions_me || message.marks.whispered_to.is_some() {
                self.effects.extend((self.unread_for_me == 0).then_some(Effect::Bell));
                self.unread_for_me += 1;
            }
        }
        self.stale.insert(Purpose::Status);
        self.transcript.heard(message);
    }

    fn changed(&mut self, now: MessageView) {
        self.transcript.change(&now.id.clone(), |held| *held = MessageView { gap_before: held.gap_before, ..now });
    }
}
