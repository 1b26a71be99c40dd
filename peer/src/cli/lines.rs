//! The chat line by line, for screen readers and simple terminals.
//!
//! What one says is shown once. The typed line gives way to the message; where nothing can be erased it stays, and only the
//! message's id is added.

use std::collections::BTreeSet;
use std::io::Write;
use std::time::Duration;

use rustix::termios::{OptionalActions, Termios, tcgetattr, tcsetattr};
use rustyline::error::ReadlineError;
use rustyline::{DefaultEditor, ExternalPrinter};
use tokio::sync::{mpsc, oneshot};
use unicode_width::UnicodeWidthStr;

use super::signals::Signals;
use super::slash::{self, Outcome};
use super::typed::{FIRST_MESSAGES, NOTHING_ASKED, Typed, answer, closed, listed_first, typed};
use super::{Context, fold, print};
use crate::api::{ApiError, ErrorCode, Event, Reply, ReplyBody, Request};
use crate::home::KnownPool;
use crate::local::{LocalEvents, LocalRequests};

const PROMPT: &str = "> ";
/// Texts that wait for their turn above the prompt. Beyond that, news wait in the open pool's process.
const TEXTS_QUEUED_MAX: usize = 64;
/// How long they may still take when the pool is closed. Without a prompt the printer would wait for good.
const LAST_TEXTS_DEADLINE: Duration = Duration::from_millis(500);

/// Gives the terminal back as it was: the thread that reads lines may hold it in its own mode when the chat ends.
struct Terminal {
    before: Option<Termios>,
}

impl Terminal {
    fn take() -> Terminal {
        Terminal { before: tcgetattr(std::io::stdin()).ok() }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let Some(before) = self.before.take() else { return };
        // Only what a prompt leaves behind is undone; after a line that was answered with the end there is none.
        if tcgetattr(std::io::stdin()).is_ok_and(|now| now.local_modes != before.local_modes) {
            let _ = tcsetattr(std::io::stdin(), OptionalActions::Now, &before);
            // No pasting in brackets any more, and the next prompt is not ours: it gets a line of its own.
            let mut out = std::io::stdout();
            let _ = out.write_all(b"\x1b[?2004l\r\n").and_then(|()| out.flush());
        }
    }
}

/// Prints above the prompt, on a thread of its own. The editor takes keys before texts, and its printer blocks while one
/// text waits; after Enter that lasts until the next prompt. So who deals with typed lines must never be who prints.
///
/// Answers where texts go, and what ends once that is dropped and all are printed.
fn above_the_prompt(editor: &mut DefaultEditor) -> (mpsc::Sender<String>, oneshot::Receiver<()>) {
    // A terminal that can't move its cursor has none.
    let mut printer = editor.create_external_printer().ok();
    let (texts, mut queued) = mpsc::channel::<String>(TEXTS_QUEUED_MAX);
    let (done, printed) = oneshot::channel();
    std::thread::spawn(move || {
        while let Some(text) = queued.blocking_recv() {
            match &mut printer {
                Some(printer) => _ = printer.print(format!("{text}\n")),
                None => say!("{text}"),
            }
        }
        let _ = done.send(());
    });
    (texts, printed)
}

/// A chat on a terminal: a thread reads lines, another prints news, this task deals with both.
pub(super) async fn converse(
    context: &Context,
    pool: &KnownPool,
    mut events: LocalEvents,
    mut requests: LocalRequests,
) -> Result<(), ApiError> {
    let no_terminal =
        |error: ReadlineError| ApiError::new(ErrorCode::Internal, format!("the terminal refuses: {error}"));
    let mut told = Signals::new()?;
    let _terminal = Terminal::take();
    let mut editor = DefaultEditor::new().map_err(no_terminal)?;
    let (texts, printed) = above_the_prompt(&mut editor);
    let (erases, pool_id) = (fold::moves_cursor(), pool.pool_id.clone());
    let (lines, mut typed_lines) = mpsc::channel(1);
    std::thread::spawn(move || {
        while let Ok(line) = editor.readline(PROMPT) {
            let _ = editor.add_history_entry(&line);
            let typed = typed(&line).in_pool(&pool_id);
            if erases && words(&typed).is_some() {
                erase(&line);
            }
            // No prompt until the line is dealt with: a command may ask something.
            let (go_on, dealt_with) = oneshot::channel();
            if lines.blocking_send((typed, go_on)).is_err() || dealt_with.blocking_recv().is_err() {
                return;
            }
        }
    });
    // What was said lately, less what has been shown by then as news.
    let first = requests.send(Request::History { limit: FIRST_MESSAGES, before: None }).await?;
    let mut shown = Some(BTreeSet::new());
    // A download that was asked for, and comes once what is in it was seen.
    let mut wanted = None;
    // Words that still stand as they were typed.
    let mut standing: Option<String> = None;
    let ended = loop {
        tokio::select! {
            (room, line) = async { (texts.reserve().await, events.next().await) } => {
                let (Ok(room), Some(line)) = (room, line?) else { break Ok(()) };
                let text = match line.body {
                    ReplyBody::Event(Event::Closed { reason, text }) => break closed(&reason, text),
                    ReplyBody::Event(event) => {
                        if let (Event::Message(message), Some(shown)) = (&event, &mut shown) {
                            shown.insert(message.id.clone());
                        }
                        if let Event::Message(own) | Event::Edited(own) = &event
                            && standing.take_if(|words| own.from.this_device && *words == own.text).is_some()
                        {
                            Some(format!("* said as {}", own.marks.short_id))
                        } else {
                            print::event(&event)
                        }
                    }
                    ReplyBody::Ok(Reply::History(mut messages)) if line.id == first => {
                        let shown = shown.take().unwrap_or_default();
                        messages.retain(|message| !shown.contains(&message.id));
                        answer(&Reply::History(messages))
                    }
                    ReplyBody::Ok(reply) => answer(&reply),
                    ReplyBody::Error(error) => Some(format!("! {}", print::clean_lines(&error.message))),
                };
                if let Some(text) = text {
                    room.send(text);
                }
            }
            line = typed_lines.recv() => {
                let Some((typed, go_on)) = line else { return Ok(()) };
                standing = words(&typed).filter(|_| !erases).cloned();
                // There is no prompt now to print above.
                match typed {
                    Typed::Quit => return Ok(()),
                    Typed::Nothing => {}
                    Typed::Help(text) => say!("{text}"),
                    Typed::Yes => match wanted.take() {
                        Some(request) => _ = requests.send(request).await?,
                        None => say!("{NOTHING_ASKED}"),
                    },
                    Typed::Ask(request) => _ = requests.send(listed_first(request, &mut wanted)).await?,
                    Typed::Command(line) => match slash::run(context, &pool.pool_id, &line, &mut told).await {
                        Ok(Outcome::Done) => {}
                        Ok(Outcome::Ask(request)) => _ = requests.send(request).await?,
                        Ok(Outcome::Quit) => return Ok(()),
                        Err(error) => say!("! {}", print::clean_lines(&error.message)),
                    },
                }
                let _ = go_on.send(());
            }
            () = told.next() => return Ok(()),
        }
    };
    drop(texts);
    let _ = tokio::time::timeout(LAST_TEXTS_DEADLINE, printed).await;
    ended
}

/// The words that will come back as a message.
fn words(typed: &Typed) -> Option<&String> {
    match typed {
        Typed::Ask(
            Request::Say { text }
            | Request::Whisper { text, .. }
            | Request::Reply { text, .. }
            | Request::Edit { text, .. },
        ) => Some(text),
        _ => None,
    }
}

/// Takes the line that was just entered off the terminal.
fn erase(line: &str) {
    let columns = fold::columns().unwrap_or(usize::MAX);
    let rows: usize = format!("{PROMPT}{line}").split('\n').map(|line| line.width() / columns + 1).sum();
    let mut out = std::io::stdout();
    let _ = write!(out, "\x1b[{rows}A\r\x1b[J").and_then(|()| out.flush());
}
