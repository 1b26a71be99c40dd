//! Line-mode chat, for screen readers and simple terminals.
//!
//! The user's own messages appear once: the typed line is erased and replaced by the message. If the terminal cannot
//! erase, the line stays and only the message id is printed.

use std::collections::BTreeSet;
use std::io::Write;
use std::time::Duration;

use rockpool_os::terminal::{Mode, supports_cursor_movement};
use rustyline::error::ReadlineError;
use rustyline::{DefaultEditor, ExternalPrinter};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};
use unicode_width::UnicodeWidthStr;

use super::chat_input::{
    ChatInput, INITIAL_HISTORY_MESSAGES, NOTHING_TO_CONFIRM, close_reason_to_result, defer_download, format_reply,
    parse_input,
};
use super::repeats::Repeats;
use super::signals::Signals;
use super::slash::{self, Outcome};
use super::{Context, delivery, line_wrap, print};
use crate::api::{ApiError, ErrorCode, Event, Reply, ReplyBody, Request};
use crate::home::KnownPool;
use crate::local_client::{ReplyReader, RequestWriter};

const PROMPT: &str = "> ";
/// Maximum number of lines queued for printing above the prompt. Further events wait in the daemon.
const TEXTS_QUEUED_MAX: usize = 64;
/// How long to wait for queued lines after the pool closes. Without a prompt the printer would block forever.
const PRINT_FLUSH_TIMEOUT: Duration = Duration::from_millis(500);
/// How long after an own message, and then how often, to check for undelivered ones.
const DELIVERY_CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Restores the terminal mode on drop, since the line-reading thread may still have it in raw mode when the chat ends.
struct Terminal {
    before: Option<Mode>,
}

impl Terminal {
    fn save_current_mode() -> Terminal {
        Terminal { before: Mode::current().ok() }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let Some(before) = self.before.take() else { return };
        // Restore the terminal mode only if a prompt is still active. No prompt follows a line that ended the chat.
        if Mode::current().is_ok_and(|now| !now.has_same_line_editing(&before)) {
            let _ = before.apply();
            // Disable bracketed paste, and start a new line for the shell's prompt.
            let mut out = std::io::stdout();
            let _ = out.write_all(b"\x1b[?2004l\r\n").and_then(|()| out.flush());
        }
    }
}

/// Spawns a thread that prints above the prompt. The line editor handles keys before output, and its printer blocks
/// while an output line is pending. After Enter, that lasts until the next prompt. So the task that handles typed lines
/// must never use this printer.
///
/// Returns the sender for output, and a receiver that resolves once the sender is dropped and everything is printed.
fn spawn_printer(editor: &mut DefaultEditor) -> (mpsc::Sender<String>, oneshot::Receiver<()>) {
    // A terminal without cursor movement has no external printer.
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

/// Runs the line-mode chat: one thread reads lines, another prints events, and this task coordinates them.
pub(super) async fn run_chat(
    context: &Context,
    pool: &KnownPool,
    mut events: ReplyReader,
    mut requests: RequestWriter,
) -> Result<(), ApiError> {
    let no_terminal = |error: ReadlineError| ApiError::new(ErrorCode::Internal, format!("terminal error: {error}"));
    let mut signals = Signals::new()?;
    let _terminal = Terminal::save_current_mode();
    let mut editor = DefaultEditor::new().map_err(no_terminal)?;
    let (texts, printed) = spawn_printer(&mut editor);
    let (erases, pool_id) = (supports_cursor_movement(), pool.pool_id.clone());
    let (lines, mut typed_lines) = mpsc::channel(1);
    std::thread::spawn(move || {
        while let Ok(line) = editor.readline(PROMPT) {
            let _ = editor.add_history_entry(&line);
            let typed = parse_input(&line).resolve_for_pool(&pool_id);
            if erases && echoed_text(&typed).is_some() {
                erase_entered_line(&line);
            }
            // Delay the next prompt until the line is handled, since a command may ask a question.
            let (go_on, dealt_with) = oneshot::channel();
            if lines.blocking_send((typed, go_on)).is_err() || dealt_with.blocking_recv().is_err() {
                return;
            }
        }
    });
    // Request recent history. Messages that arrive as events in the meantime are filtered out of it.
    let first = requests.send(Request::History { limit: INITIAL_HISTORY_MESSAGES, before: None }).await?;
    let mut shown = Some(BTreeSet::new());
    let mut repeats = Repeats::default();
    // A requested download that waits for confirmation after its contents are listed.
    let mut wanted = None;
    // The text of a sent message whose typed line could not be erased.
    let mut unerased_text: Option<String> = None;
    // The last message printed. A typed line shows that the user is there to read it.
    let mut unread: Option<String> = None;
    // The next check for undelivered messages, and their number as last printed.
    let (mut check_at, mut undelivered) = (Some(Instant::now() + DELIVERY_CHECK_INTERVAL), 0);
    // Requests that the user did not type, whose errors are not shown.
    let mut silent = BTreeSet::new();
    // The request of a typed message, and the next prompt, which waits until that is stored.
    let mut storing: Option<(_, oneshot::Sender<()>)> = None;
    let ended = loop {
        let has_prompt = storing.is_none();
        let room = async { if has_prompt { texts.reserve().await.map(Some) } else { Ok(None) } };
        tokio::select! {
            (room, line) = async { (room.await, events.next().await) } => {
                let (Ok(room), Some(line)) = (room, line?) else { break Ok(()) };
                let stored = storing.take_if(|(id, _)| *id == line.id && !matches!(line.body, ReplyBody::Event(_)));
                let text = match line.body {
                    ReplyBody::Ok(Reply::Undelivered(count)) => {
                        silent.remove(&line.id);
                        check_at = check_at.or((count > 0).then(|| Instant::now() + DELIVERY_CHECK_INTERVAL));
                        (std::mem::replace(&mut undelivered, count) != count).then(|| match count {
                            0 => "* no message is only on this device any more".to_owned(),
                            count => format!("* {}", delivery::undelivered_text(count)),
                        })
                    }
                    _ if silent.remove(&line.id) => None,
                    ReplyBody::Event(Event::Closed { reason, text }) => break close_reason_to_result(&reason, text),
                    ReplyBody::Event(event) if repeats.is_repeat(&event) => None,
                    ReplyBody::Event(event) => {
                        match &event {
                            Event::Message(own) | Event::Edited(own) if own.from.this_device => {
                                check_at = Some(Instant::now() + DELIVERY_CHECK_INTERVAL);
                            }
                            Event::Message(message) => unread = Some(message.id.clone()),
                            _ => {}
                        }
                        if let (Event::Message(message), Some(shown)) = (&event, &mut shown) {
                            shown.insert(message.id.clone());
                        }
                        if let Event::Message(own) | Event::Edited(own) = &event
                            && unerased_text.take_if(|words| own.from.this_device && *words == own.text).is_some()
                        {
                            Some(format!("* said as {}", own.marks.short_id))
                        } else {
                            print::format_event(&event)
                        }
                    }
                    ReplyBody::Ok(Reply::History(mut messages)) if line.id == first => {
                        unread = unread.take().or(messages.last().map(|message| message.id.clone()));
                        let shown = shown.take().unwrap_or_default();
                        messages.retain(|message| !shown.contains(&message.id));
                        messages.iter().for_each(|message| _ = repeats.record_message(message));
                        format_reply(&Reply::History(messages))
                    }
                    ReplyBody::Ok(reply) => format_reply(&reply),
                    ReplyBody::Error(error) => Some(format!("! {}", print::sanitize_multiline(&error.message))),
                };
                match (text, room) {
                    (Some(text), Some(room)) => room.send(text),
                    (Some(text), None) => say!("{text}"),
                    (None, _) => {}
                }
                if let Some((_, go_on)) = stored {
                    let _ = go_on.send(());
                }
            }
            line = typed_lines.recv() => {
                let Some((typed, go_on)) = line else { return Ok(()) };
                if let Some(message) = unread.take() {
                    silent.insert(requests.send(Request::MarkRead { message }).await?);
                }
                unerased_text = echoed_text(&typed).filter(|_| !erases).cloned();
                let is_message = echoed_text(&typed).is_some();
                // No prompt is active here, so print directly.
                match typed {
                    ChatInput::Quit => return Ok(()),
                    ChatInput::Nothing => {}
                    ChatInput::Help(text) => say!("{text}"),
                    ChatInput::Yes => match wanted.take() {
                        Some(request) => _ = requests.send(request).await?,
                        None => say!("{NOTHING_TO_CONFIRM}"),
                    },
                    ChatInput::Ask(request) if is_message => {
                        storing = Some((requests.send(request).await?, go_on));
                        continue;
                    }
                    ChatInput::Ask(request) => _ = requests.send(defer_download(request, &mut wanted)).await?,
                    ChatInput::Command(line) => match slash::run(context, &pool.pool_id, &line, &mut signals).await {
                        Ok(Outcome::Done) => {}
                        Ok(Outcome::Ask(request)) => _ = requests.send(request).await?,
                        Ok(Outcome::Quit) => return Ok(()),
                        Err(error) => say!("! {}", print::sanitize_multiline(&error.message)),
                    },
                }
                let _ = go_on.send(());
            }
            () = sleep_until(check_at.unwrap_or_else(Instant::now)), if check_at.is_some() => {
                check_at = None;
                // If the daemon has ended, the reason is still to be read.
                silent.extend(requests.send(Request::Undelivered).await);
            }
            () = signals.next() => return Ok(()),
        }
    };
    drop(texts);
    let _ = tokio::time::timeout(PRINT_FLUSH_TIMEOUT, printed).await;
    ended
}

/// Returns the typed text if it will be echoed back as a message.
fn echoed_text(typed: &ChatInput) -> Option<&String> {
    match typed {
        ChatInput::Ask(
            Request::Say { text }
            | Request::Whisper { text, .. }
            | Request::Reply { text, .. }
            | Request::Edit { text, .. },
        ) => Some(text),
        _ => None,
    }
}

/// Erases the line that was just entered from the terminal.
fn erase_entered_line(line: &str) {
    let columns = line_wrap::terminal_columns().unwrap_or(usize::MAX);
    let rows: usize = format!("{PROMPT}{line}").split('\n').map(|line| line.width() / columns + 1).sum();
    let mut out = std::io::stdout();
    let _ = write!(out, "\x1b[{rows}A\r\x1b[J").and_then(|()| out.flush());
}
