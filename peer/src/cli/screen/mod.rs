//! The full-screen chat. This file is the I/O driver; the logic is in `state`.
//!
//! ```text
//!   keys, the open pool, commands  ->  state (transcript, scroll, editor)  ->  effects
//!                                        '->  draw (rows)  ->  terminal
//! ```
//!
//! Slash commands are the CLI's commands. Each runs on its own thread, where it can block on a prompt while the
//! conversation continues. Its output and prompts arrive through [`super::output_redirect`].

mod activity;
mod complete;
mod draw;
mod editor;
mod key_events;
mod keys;
mod limits;
mod repaint;
mod rows;
mod scroll;
mod state;
mod terminal;
mod transcript;

use std::collections::{BTreeMap, VecDeque};
use std::sync::LazyLock;

use ratatui::crossterm::event;
use rockpool_os::signal::JobControl;
use tokio::sync::{Mutex, mpsc};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

use self::limits::{
    COMMAND_CLEANUP_TIMEOUT, FOLDER_NAMES_MAX, KEYS_QUEUED_MAX, REDRAW_INTERVAL_MIN, STORE_WAIT_MAX, TICK_INTERVAL,
};
use self::state::{Effect, RequestPurpose, State};
use self::terminal::Terminal;
use self::transcript::NoteStyle;
use super::output_redirect::{AnswerSender, OutputRedirect, RedirectedOutput};
use super::signals::{self, Signals};
use super::slash::{self, Outcome};
use super::{Context, chat_input, paths};
use crate::api::{ApiError, ErrorCode, Event, ReplyBody, ReplyLine};
use crate::home::KnownPool;
use crate::local_client::{LocalClient, ReplyReader, RequestWriter};

/// The reason why the chat ended.
pub(super) enum ChatEnd {
    /// The user has asked for another pool.
    Switched(KnownPool),
    Left,
    PoolClosed,
}

/// Returns whether to use the full screen: the terminal supports it and line mode was not requested.
pub(super) fn should_use_full_screen(context: &Context, plain: bool) -> bool {
    !context.json && !plain && !is_env_var_set("ROCKPOOL_PLAIN") && terminal::supports_full_screen()
}

fn is_env_var_set(variable: &str) -> bool {
    std::env::var_os(variable).is_some_and(|value| !value.is_empty())
}

/// Runs the chat for the open pool. `page` is the URL of this device's web page, if it is being served.
pub(super) async fn run(context: &Context, pool_id: &str, page: Option<&str>) -> Result<ChatEnd, ApiError> {
    let (events, requests) = LocalClient::connect(&context.home).await?.split();
    let signals = Signals::new()?;
    let mut driver = Driver {
        context,
        terminal: Terminal::enter_full_screen().map_err(terminal_error)?,
        redirect: OutputRedirect::begin(),
        state: State::new(pool_id, page),
        requests,
        purposes: BTreeMap::new(),
        unconfirmed: BTreeMap::new(),
        unsent: Vec::new(),
        has_user_quit: false,
        commands: JoinSet::new(),
        stops: BTreeMap::new(),
        answer_senders: VecDeque::new(),
    };
    // The reader cannot be stopped, so the chat of the next pool takes it over.
    static KEYS: LazyLock<Mutex<mpsc::Receiver<event::Event>>> = LazyLock::new(|| spawn_key_reader().into());
    let mut keys = KEYS.lock().await;
    let end = driver.run_event_loop(events, &mut keys, signals).await;
    let is_cut_off = !driver.has_user_quit;
    if is_cut_off {
        driver.take_remaining_input(&mut keys).await;
    }
    driver.stops.clear();
    driver.answer_senders.clear();
    let _ = timeout(COMMAND_CLEANUP_TIMEOUT, async { while driver.commands.join_next().await.is_some() {} }).await;
    let (unconfirmed, unsent) = (std::mem::take(&mut driver.unconfirmed), std::mem::take(&mut driver.unsent));
    drop(driver);
    unconfirmed.values().for_each(|text| chat_input::print_unsent(text, true));
    if is_cut_off {
        unsent.iter().for_each(|text| chat_input::print_unsent(text, false));
    }
    end
}

fn terminal_error(error: std::io::Error) -> ApiError {
    ApiError::new(ErrorCode::Internal, format!("terminal error: {error}. Try: rockpool open POOL --plain"))
}

struct Driver<'a> {
    context: &'a Context,
    terminal: Terminal,
    redirect: OutputRedirect,
    state: State,
    requests: RequestWriter,
    /// The purpose of each request in flight, by request id.
    purposes: BTreeMap<u64, RequestPurpose>,
    /// The texts of the messages in flight, by request id.
    unconfirmed: BTreeMap<u64, String>,
    /// The texts that were refused since the last one was stored.
    unsent: Vec<String>,
    has_user_quit: bool,
    commands: JoinSet<(u64, Result<Outcome, ApiError>)>,
    /// A guard per running command. Dropping it cancels the command, like Ctrl-C.
    stops: BTreeMap<u64, DropGuard>,
    /// The answer channel for each of the state's pending prompts.
    answer_senders: VecDeque<AnswerSender>,
}

impl Driver<'_> {
    async fn run_event_loop(
        &mut self,
        mut events: ReplyReader,
        keys: &mut mpsc::Receiver<event::Event>,
        mut signals: Signals,
    ) -> Result<ChatEnd, ApiError> {
        let mut job = JobControl::listen().map_err(terminal_error)?;
        let mut ticks = interval(TICK_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut next_frame, mut changed) = (Instant::now(), true);
        let mut uploads = super::uploads::watch_active(self.context.home.clone(), TICK_INTERVAL);
        let mut last_stored = Instant::now();
        loop {
            if self.unconfirmed.is_empty() {
                last_stored = Instant::now();
            }
            for effect in self.state.take_effects() {
                if let Some(end) = self.execute_effect(effect).await.map_err(terminal_error)? {
                    return Ok(end);
                }
            }
            tokio::select! {
                () = sleep_until(next_frame), if changed => {
                    self.draw()?;
                    (next_frame, changed) = (Instant::now() + REDRAW_INTERVAL_MIN, false);
                    continue;
                }
                _ = ticks.tick() => {
                    self.state.tick();
                    changed |= self.terminal.was_restored();
                    continue;
                }
                // The next key waits for a message to be stored, so that a burst cannot outrun the pool.
                key = keys.recv(), if self.unconfirmed.is_empty() || last_stored.elapsed() > STORE_WAIT_MAX => match key {
                    Some(key) => self.state.handle_input(key, list_folder),
                    None => return Ok(ChatEnd::Left),
                },
                line = events.next() => match line? {
                    Some(ReplyLine { body: ReplyBody::Event(Event::Closed { reason, text }), .. }) => {
                        return chat_input::close_reason_to_result(&reason, text).map(|()| ChatEnd::PoolClosed);
                    }
                    Some(line) => self.on_reply(line),
                    None => return Ok(ChatEnd::PoolClosed),
                },
                Ok(()) = uploads.changed() => self.state.uploads.clone_from(&uploads.borrow()),
                () = self.redirect.wait_for_output() => self.drain_redirected_output(),
                Some(Ok((number, outcome))) = self.commands.join_next() => match outcome {
                    Ok(Outcome::Open(pool)) => return Ok(ChatEnd::Switched(pool)),
                    outcome => self.on_command_end(number, outcome),
                },
                is_quit = job.next_is_quit() => match is_quit {
                    true => return Ok(ChatEnd::Left),
                    false => self.terminal.resume().map_err(terminal_error)?,
                },
                () = signals.next() => return Ok(ChatEnd::Left),
            }
            changed = true;
        }
    }

    /// Reads what is left of the input, which the shell would otherwise run.
    async fn take_remaining_input(&mut self, keys: &mut mpsc::Receiver<event::Event>) {
        while let Ok(Some(key)) = timeout(chat_input::INPUT_PAUSE, keys.recv()).await {
            self.state.handle_input(key, list_folder);
        }
        for effect in self.state.take_effects() {
            if let Effect::Ask(_, request) = effect {
                self.unsent.extend(chat_input::message_text(&request).cloned());
            }
        }
        self.unsent.push(self.state.editor.submit_line());
    }

    fn draw(&mut self) -> Result<(), ApiError> {
        let Driver { terminal, state, .. } = self;
        if terminal.was_restored() {
            return Err(ApiError::new(ErrorCode::Internal, "the panic above has ended the chat. Please report it"));
        }
        let drawn = match state.copying {
            true => terminal.show_plain_text(&rows::sanitized(&state.text_for_copying())),
            false => terminal.draw(|frame| state.pane = draw::draw(state, frame, !is_env_var_set("NO_COLOR"))),
        };
        drawn.map_err(terminal_error)
    }

    async fn execute_effect(&mut self, effect: Effect) -> std::io::Result<Option<ChatEnd>> {
        match effect {
            Effect::Ask(purpose, request) => {
                let text = chat_input::message_text(&request).cloned();
                match self.requests.send(request).await {
                    Ok(id) => {
                        self.purposes.insert(id, purpose);
                        self.unconfirmed.extend(text.map(|text| (id, text)));
                    }
                    Err(error) => {
                        self.state.warn(&error.message);
                        self.unsent.extend(text);
                    }
                }
            }
            Effect::Abort(id) => {
                self.purposes.remove(&id);
                self.requests.abort(id).await;
            }
            Effect::Run(number, line) => self.spawn_command(number, line),
            Effect::Stop(number) => drop(self.stops.remove(&number)),
            Effect::Answer(answer) => {
                if let Some((answer_sender, answer)) = self.answer_senders.pop_front().zip(answer) {
                    let _ = answer_sender.try_send(answer);
                }
            }
            Effect::Bell => terminal::write_and_flush("\x07")?,
            Effect::Repaint => self.terminal.force_repaint(),
            Effect::Suspend => self.terminal.suspend()?,
            Effect::Quit => {
                self.has_user_quit = true;
                return Ok(Some(ChatEnd::Left));
            }
        }
        Ok(None)
    }

    fn on_reply(&mut self, ReplyLine { id, body }: ReplyLine) {
        match body {
            ReplyBody::Error(_) => self.unsent.extend(self.unconfirmed.remove(&id)),
            ReplyBody::Ok(_) if self.unconfirmed.remove(&id).is_some() => self.unsent.clear(),
            _ => {}
        }
        let purpose = match body {
            ReplyBody::Event(_) => self.purposes.get(&id).copied(),
            _ => self.purposes.remove(&id),
        };
        if let Some(purpose) = purpose {
            self.state.on_reply(id, purpose, body);
        }
    }

    fn spawn_command(&mut self, number: u64, line: String) {
        let (context, pool) = (Context { home: self.context.home.clone(), json: false }, self.state.pool_id.clone());
        let stop = CancellationToken::new();
        self.stops.insert(number, stop.clone().drop_guard());
        let drops_keys = self.state.secret_command == Some(number);
        self.commands.spawn_blocking(move || {
            if drops_keys {
                // Keys that came with the command are dropped meanwhile, even if it fails at once.
                std::thread::sleep(chat_input::INPUT_PAUSE);
            }
            let command = Box::pin(async { slash::run(&context, &pool, &line, &mut Signals::new()?).await });
            (number, tokio::runtime::Handle::current().block_on(signals::CTRL_C_CANCEL_TOKEN.scope(stop, command)))
        });
    }

    fn on_command_end(&mut self, number: u64, outcome: Result<Outcome, ApiError>) {
        // Show the command's output before its outcome.
        self.drain_redirected_output();
        self.stops.remove(&number);
        if let Ok(Outcome::Ask(request)) = &outcome {
            self.state.queue_request(request.clone());
        }
        self.state.on_command_end(number, outcome.map(drop));
    }

    fn drain_redirected_output(&mut self) {
        for said in self.redirect.take_queued() {
            match said {
                RedirectedOutput::Printed(text) => self.state.on_output(text),
                RedirectedOutput::Logged(text) => self.state.transcript.add_note(NoteStyle::News, text),
                RedirectedOutput::Asked { question, secret, answer_sender } => {
                    self.answer_senders.push_back(answer_sender);
                    self.state.on_prompt(question, secret);
                }
            }
        }
    }
}

fn spawn_key_reader() -> mpsc::Receiver<event::Event> {
    let (read, keys) = mpsc::channel(KEYS_QUEUED_MAX);
    std::thread::spawn(move || {
        std::iter::from_fn(|| event::read().ok())
            .filter_map(|event| key_events::normalize(event, rockpool_os::terminal::ALT_GR_IS_CTRL_ALT))
            .all(|event| read.blocking_send(event).is_ok())
    });
    keys
}

fn list_folder(typed: &str) -> Vec<String> {
    let folder = paths::resolve_typed_path(&format!("{typed}.")).ok().and_then(|folder| folder.read_dir().ok());
    let name = |entry: std::fs::DirEntry| {
        Some(entry.file_name().into_string().ok()? + if entry.path().is_dir() { "/" } else { "" })
    };
    folder.into_iter().flatten().take(FOLDER_NAMES_MAX).flatten().filter_map(name).collect()
}
