//! Line-mode chat, for screen readers and simple terminals.
//!
//! The user's own messages appear once: the typed line is erased and replaced by the message. If the terminal cannot
//! erase, the line stays and only the message id is printed.

use std::collections::BTreeSet;
use std::time::Duration;

use rockpool_os::terminal::supports_cursor_movement;
use rustyline::error::ReadlineError;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};

use super::chat_input::{
    ChatInput, INITIAL_HISTORY_MESSAGES, INPUT_PAUSE, NOTHING_TO_CONFIRM, close_reason_to_result, defer_download,
    format_reply, print_unsent,
};
use super::line_terminal::{LineTerminal, ModeGuard, TypedLine};
use super::repeats::Repeats;
use super::signals::Signals;
use super::slash::{self, Outcome};
use super::{Context, delivery, print};
use crate::api::{ApiError, ErrorCode, Event, Reply, ReplyBody, Request};
use crate::home::KnownPool;
use crate::local_client::{ReplyReader, RequestWriter};

/// How long to wait for queued lines after the pool closes. Without a prompt the printer would block forever.
const PRINT_FLUSH_TIMEOUT: Duration = Duration::from_millis(500);
/// How long after an own message, and then how often, to check for undelivered ones.
const DELIVERY_CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Runs the line-mode chat: one thread reads lines, another prints events, and this task coordinates them.
/// Returns the pool to switch to, if any.
pub(super) async fn run_chat(
    context: &Context,
    pool: &KnownPool,
    mut events: ReplyReader,
    mut requests: RequestWriter,
) -> Result<Option<KnownPool>, ApiError> {
    let no_terminal = |error: ReadlineError| ApiError::new(ErrorCode::Internal, format!("terminal error: {error}"));
    let mut signals = Signals::new()?;
    let (_mode, erases) = (ModeGuard::new(), supports_cursor_movement());
    let LineTerminal { mut typed_lines, texts, printed } =
        LineTerminal::spawn(pool.pool_id.clone()).map_err(no_terminal)?;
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
    // The request and the line of a typed message, and the next prompt, which waits until that is stored.
    let mut storing: Option<(u64, String, oneshot::Sender<()>)> = None;
    let mut is_closing = false;
    let ended = loop {
        let has_prompt = storing.is_none();
        let room = async { if has_prompt { texts.reserve().await.map(Some) } else { Ok(None) } };
        tokio::select! {
            (room, line) = async { (room.await, events.next().await) } => {
                let (room, line) = match (room, line) {
                    (Ok(room), Ok(Some(line))) => (room, line),
                    (_, ended) => break ended.map(drop),
                };
                let stored = storing.take_if(|it| it.0 == line.id && !matches!(line.body, ReplyBody::Event(_)));
                if let (Some((_, typed, _)), ReplyBody::Error(_)) = (&stored, &line.body) {
                    print_unsent(typed, false);
                }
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
                if let Some((_, _, go_on)) = stored {
                    let _ = go_on.send(());
                }
            }
            line = typed_lines.recv() => {
                let Some(TypedLine { line, input: typed, go_on }) = line else { return Ok(None) };
                if let Some(message) = unread.take() {
                    silent.extend(requests.send(Request::MarkRead { message }).await);
                }
                unerased_text = typed.message_text().filter(|_| !erases).cloned();
                let is_message = typed.message_text().is_some();
                // No prompt is active here, so print directly. If the daemon has ended, the other branch finds out.
                match typed {
                    ChatInput::Quit => return Ok(None),
                    ChatInput::Nothing => {}
                    ChatInput::Help(text) => say!("{text}"),
                    ChatInput::Yes => match wanted.take() {
                        Some(request) => _ = requests.send(request).await,
                        None => say!("{NOTHING_TO_CONFIRM}"),
                    },
                    ChatInput::Ask(_) if is_message && is_closing => print_unsent(&line, false),
                    ChatInput::Ask(request) if is_message => match requests.send(request).await {
                        Ok(id) => {
                            storing = Some((id, line, go_on));
                            continue;
                        }
                        Err(_) => print_unsent(&line, false),
                    },
                    ChatInput::Ask(request) => _ = requests.send(defer_download(request, &mut wanted)).await,
                    ChatInput::Command(line) => match slash::run(context, &pool.pool_id, &line, &mut signals).await {
                        Ok(Outcome::Done) => {}
                        Ok(Outcome::Open(pool)) => return Ok(Some(pool)),
                        // That is `/close`, which takes no more messages.
                        Ok(Outcome::Ask(request)) => is_closing = requests.send(request).await.is_ok(),
                        Ok(Outcome::Quit) => {
                            let _ = go_on.send(());
                            break Ok(());
                        }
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
            () = signals.next() => break Ok(()),
        }
    };
    if let Some((_, line, go_on)) = storing {
        print_unsent(&line, true);
        let _ = go_on.send(());
    }
    // The shell would run what is left of the input.
    while let Ok(Some(TypedLine { line, go_on, .. })) = tokio::time::timeout(INPUT_PAUSE, typed_lines.recv()).await {
        print_unsent(&line, false);
        let _ = go_on.send(());
    }
    drop(texts);
    let _ = tokio::time::timeout(PRINT_FLUSH_TIMEOUT, printed).await;
    ended.map(|()| None)
}
