//! Unread messages and their notification, as a state machine.
//!
//! A message is unread if another person wrote it while the window did not have the focus. One notification summarizes
//! the unread messages and is replaced at a limited rate, so a flood or a long sync shows a single one.

use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use crate::notification::{Notification, single_line};
use crate::pool_event::{PoolEvent, Post};
use crate::settings::{NotifyLevel, Settings};
use crate::spoilers::without_spoilers;

/// The wait for related events, such as a message's mention notice.
const BATCH_DELAY: Duration = Duration::from_millis(300);
const NOTIFICATION_INTERVAL_MIN: Duration = Duration::from_secs(2);
const UNREAD_MAX: usize = 1000;
/// Larger counts are shown as "99+".
const COUNT_SHOWN_MAX: usize = 99;
const LINES_MAX: usize = 3;
const NAME_CHARS_MAX: usize = 40;
/// Enough for the marks after an author's name, which must not be cut off.
const AUTHOR_CHARS_MAX: usize = 140;
const TEXT_CHARS_MAX: usize = 160;

#[derive(Default)]
pub(crate) struct Inbox {
    pool: String,
    own_devices: BTreeSet<String>,
    focused: bool,
    /// Oldest first.
    unread: VecDeque<Unread>,
    notify_at: Option<Instant>,
    last_shown_at: Option<Instant>,
    must_withdraw: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Output {
    /// Shows the notification in place of the previous one.
    Show(Notification),
    Withdraw,
}

struct Unread {
    id: String,
    device_id: String,
    author: String,
    text: String,
    kind: Kind,
    notified: bool,
}

/// Why a message matters. Of several reasons, the greatest is shown.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Ordinary,
    Mention,
    Announcement,
    Whisper,
}

impl Inbox {
    pub(crate) fn handle_event(&mut self, now: Instant, event: &PoolEvent) {
        match event {
            PoolEvent::Opened { pool, .. } => {
                let pool = single_line(pool, NAME_CHARS_MAX);
                if std::mem::replace(&mut self.pool, pool) != self.pool {
                    self.remove(|_| true);
                }
            }
            PoolEvent::Message(post) | PoolEvent::Offer(post) => {
                self.add(now, post, if post.whispered_to.is_some() { Kind::Whisper } else { Kind::Ordinary });
            }
            PoolEvent::Notice(post) => self.add(now, post, Kind::Mention),
            PoolEvent::Announcement(post) => self.add(now, post, Kind::Announcement),
            PoolEvent::Edited(post) => {
                if let Some(unread) = self.unread.iter_mut().find(|unread| unread.id == post.id) {
                    unread.text = preview(post);
                }
            }
            PoolEvent::Retracted { message: id } | PoolEvent::Withdrawn { offer: id } => {
                self.remove(|unread| unread.id == *id);
            }
            _ => {}
        }
    }

    pub(crate) fn handle_own_devices(&mut self, devices: BTreeSet<String>) {
        self.remove(|unread| devices.contains(&unread.device_id));
        self.own_devices = devices;
    }

    pub(crate) fn handle_focus(&mut self, focused: bool) {
        self.focused = focused;
        if focused {
            self.remove(|_| true);
        }
    }

    pub(crate) fn poll_output(&mut self, now: Instant, settings: &Settings) -> Option<Output> {
        if std::mem::take(&mut self.must_withdraw) {
            return Some(Output::Withdraw);
        }
        self.notify_at.take_if(|at| *at <= now)?;
        let is_wanted = |unread: &&mut Unread| match settings.notify {
            NotifyLevel::Nothing => false,
            NotifyLevel::Mentions => unread.kind > Kind::Ordinary,
            NotifyLevel::Everything => true,
        };
        let mut wanted: Vec<&mut Unread> = self.unread.iter_mut().filter(is_wanted).collect();
        if wanted.iter().all(|unread| unread.notified) {
            return None;
        }
        wanted.iter_mut().for_each(|unread| unread.notified = true);
        self.last_shown_at = Some(now);
        Some(Output::Show(summarize(&self.pool, &wanted, settings.previews)))
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.notify_at
    }

    /// Returns the number of unread messages as it is shown, or `None` if there are none.
    pub(crate) fn badge(&self) -> Option<String> {
        (!self.unread.is_empty()).then(|| count_text(self.unread.len()))
    }

    fn add(&mut self, now: Instant, post: &Post, kind: Kind) {
        if self.focused
            || post.this_device
            || post.retracted
            || post.muted
            || self.own_devices.contains(&post.device_id)
        {
            return;
        }
        if let Some(known) = self.unread.iter_mut().find(|unread| unread.id == post.id) {
            known.kind = known.kind.max(kind);
            if known.text.is_empty() {
                known.text = preview(post);
            }
        } else {
            if self.unread.len() == UNREAD_MAX {
                // Ordinary messages go first, so that a flood does not push out a whisper.
                self.unread.remove(self.unread.iter().position(|it| it.kind == Kind::Ordinary).unwrap_or(0));
            }
            let (id, device_id) = (post.id.clone(), post.device_id.clone());
            let author = single_line(&post.author, AUTHOR_CHARS_MAX);
            self.unread.push_back(Unread { id, device_id, author, text: preview(post), kind, notified: false });
        }
        let earliest = self.last_shown_at.map_or(now, |at| at + NOTIFICATION_INTERVAL_MIN);
        self.notify_at.get_or_insert(earliest.max(now + BATCH_DELAY));
    }

    /// Forgets messages, and withdraws the notification if it may show one of them.
    fn remove(&mut self, matches: impl Fn(&Unread) -> bool) {
        self.must_withdraw |= self.unread.iter().any(|unread| unread.notified && matches(unread));
        self.unread.retain(|unread| !matches(unread));
    }
}

fn preview(post: &Post) -> String {
    match (&post.text, &post.name) {
        (Some(text), _) => single_line(&without_spoilers(text), TEXT_CHARS_MAX),
        (None, Some(name)) => format!("📎 {}", single_line(name, TEXT_CHARS_MAX)),
        (None, None) => String::new(),
    }
}

fn count_text(count: usize) -> String {
    if count > COUNT_SHOWN_MAX { format!("{COUNT_SHOWN_MAX}+") } else { count.to_string() }
}

fn summarize(pool: &str, messages: &[&mut Unread], previews: bool) -> Notification {
    let count = match messages.len() {
        1 => "A new message".to_owned(),
        count => format!("{} new messages", count_text(count)),
    };
    let heading = |Unread { author, kind, .. }: &Unread| match kind {
        Kind::Ordinary => author.clone(),
        Kind::Mention => format!("{author} mentioned you"),
        Kind::Announcement => format!("{author} pinned a message"),
        Kind::Whisper => format!("{author} whispered"),
    };
    let (title, body) = match messages {
        _ if !previews => ("Rockpool".to_owned(), count),
        [only] => (format!("{} in {pool}", heading(only)), only.text.clone()),
        _ => {
            let line = |it: &&mut Unread| match it.text.as_str() {
                "" => heading(it),
                text => format!("{}: {text}", heading(it)),
            };
            let lines: Vec<String> = messages[messages.len().saturating_sub(LINES_MAX)..].iter().map(line).collect();
            (format!("{count} in {pool}"), lines.join("\n"))
        }
    };
    Notification { title, body }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Fixture {
        inbox: Inbox,
        settings: Settings,
        now: Instant,
    }

    impl Fixture {
        fn new(level: NotifyLevel) -> Fixture {
            let mut fixture = Fixture { inbox: Inbox::default(), settings: Settings::default(), now: Instant::now() };
            fixture.settings.notify = level;
            fixture.feed([opened("reef")]);
            fixture
        }

        fn feed(&mut self, events: impl IntoIterator<Item = PoolEvent>) {
            events.into_iter().for_each(|event| self.inbox.handle_event(self.now, &event));
        }

        /// Feeds events, advances to the next timeout, and returns the outputs as text.
        fn outputs(&mut self, events: impl IntoIterator<Item = PoolEvent>) -> Vec<String> {
            self.feed(events);
            self.now = self.inbox.poll_timeout().unwrap_or(self.now);
            let text = |output| match output {
                Output::Show(Notification { title, body }) => format!("{title} | {body}"),
                Output::Withdraw => "withdraw".to_owned(),
            };
            std::iter::from_fn(|| self.inbox.poll_output(self.now, &self.settings)).map(text).collect()
        }
    }

    const NONE: [&str; 0] = [];

    fn opened(pool: &str) -> PoolEvent {
        PoolEvent::Opened { pool_id: pool.into(), pool: pool.into() }
    }

    fn post(text: &str) -> Post {
        Post {
            id: text.into(),
            device_id: "b".into(),
            author: "Bob".into(),
            text: Some(text.into()),
            ..Post::default()
        }
    }

    fn message(text: &str) -> PoolEvent {
        PoolEvent::Message(post(text))
    }

    fn whisper(text: &str) -> PoolEvent {
        PoolEvent::Message(Post { whispered_to: Some("ann".into()), ..post(text) })
    }

    #[test]
    fn by_default_only_mentions_whispers_and_announcements_notify() {
        let file = Post { text: None, name: Some("a.txt".into()), whispered_to: Some("ann".into()), ..post("o") };
        for (events, expected) in [
            (vec![message("hi"), PoolEvent::Notice(post("hi"))], "Bob mentioned you in reef | hi"),
            (
                vec![PoolEvent::Notice(Post { text: None, ..post("hi") }), message("hi")],
                "Bob mentioned you in reef | hi",
            ),
            (vec![message("hi"), PoolEvent::Announcement(post("hi"))], "Bob pinned a message in reef | hi"),
            (vec![whisper("hi")], "Bob whispered in reef | hi"),
            (vec![PoolEvent::Offer(file)], "Bob whispered in reef | 📎 a.txt"),
        ] {
            let mut f = Fixture::new(Settings::default().notify);
            assert_eq!(f.outputs([message("ordinary")]), NONE);
            assert_eq!(f.outputs(events), [expected]);
            assert_eq!(f.outputs([message("later")]), NONE);
            assert_eq!(f.inbox.badge().as_deref(), Some("3"));
        }
    }

    #[test]
    fn follows_the_settings() {
        assert_eq!(Fixture::new(NotifyLevel::Nothing).outputs([whisper("hi")]), NONE);
        let mut f = Fixture::new(NotifyLevel::Everything);
        assert_eq!(f.outputs([message("hi")]), ["Bob in reef | hi"]);
        assert_eq!(f.outputs([PoolEvent::Notice(post("hi"))]), NONE);
        f.settings.previews = false;
        assert_eq!(f.outputs([whisper("secret")]), ["Rockpool | 2 new messages"]);
    }

    #[test]
    fn own_messages_are_never_unread() {
        let mut f = Fixture::new(NotifyLevel::Everything);
        f.feed([
            PoolEvent::Message(Post { this_device: true, device_id: "a".into(), ..post("here") }),
            message("early"),
        ]);
        f.inbox.handle_own_devices(BTreeSet::from(["b".to_owned()]));
        assert_eq!(f.outputs([message("late")]), NONE);
        assert_eq!(f.inbox.badge(), None);
    }

    #[test]
    fn muted_authors_and_spoilers_are_not_shown() {
        let mut f = Fixture::new(NotifyLevel::Everything);
        let muted = Post { muted: true, ..post("hi") };
        assert_eq!(f.outputs([PoolEvent::Message(muted.clone()), PoolEvent::Announcement(muted)]), NONE);
        assert_eq!(f.inbox.badge(), None);
        let long = format!("it was ||the butler{}||", "!".repeat(TEXT_CHARS_MAX));
        assert_eq!(f.outputs([message(&long)]), ["Bob in reef | it was (spoiler)"]);
    }

    #[test]
    fn focus_clears_and_suppresses() {
        let mut f = Fixture::new(NotifyLevel::Mentions);
        assert_eq!(f.outputs([whisper("one")]).len(), 1);
        f.inbox.handle_focus(true);
        assert_eq!(f.outputs([whisper("two")]), ["withdraw"]);
        assert_eq!(f.inbox.badge(), None);
        f.inbox.handle_focus(false);
        assert_eq!(f.outputs([whisper("three")]), ["Bob whispered in reef | three"]);
    }

    #[test]
    fn retracted_and_edited_text_is_not_shown_again() {
        let mut f = Fixture::new(NotifyLevel::Everything);
        let retracted = |id: &str| PoolEvent::Retracted { message: id.into() };
        assert_eq!(f.outputs([message("quick"), retracted("quick")]), NONE);
        assert_eq!(f.outputs([message("slow"), message("typo")]).len(), 1);
        assert_eq!(f.outputs([retracted("slow")]), ["withdraw"]);
        let edited = PoolEvent::Edited(Post { id: "typo".into(), ..post("fixed") });
        assert_eq!(f.outputs([edited, message("new")]), ["2 new messages in reef | Bob: fixed\nBob: new"]);
    }

    #[test]
    fn a_flood_is_bounded_summarized_and_keeps_a_whisper() {
        let flood = || (0..2 * UNREAD_MAX).map(|number| message(&number.to_string()));
        let mut f = Fixture::new(NotifyLevel::Everything);
        assert_eq!(f.outputs(flood()), ["99+ new messages in reef | Bob: 1997\nBob: 1998\nBob: 1999"]);
        assert_eq!(f.inbox.unread.len(), UNREAD_MAX);
        f.feed([message("next")]);
        assert_eq!(f.inbox.poll_output(f.now + BATCH_DELAY, &f.settings), None);
        assert_eq!(f.inbox.poll_timeout(), Some(f.now + NOTIFICATION_INTERVAL_MIN));

        let mut f = Fixture::new(NotifyLevel::Mentions);
        assert_eq!(f.outputs([whisper("hi")].into_iter().chain(flood())), ["Bob whispered in reef | hi"]);
    }

    #[test]
    fn the_count_survives_reopening_but_not_a_change_of_pool() {
        let mut f = Fixture::new(NotifyLevel::Mentions);
        f.feed([message("hi"), opened("reef")]);
        assert_eq!(f.inbox.badge().as_deref(), Some("1"));
        f.feed([opened("cove")]);
        assert_eq!(f.inbox.badge(), None);
    }
}
