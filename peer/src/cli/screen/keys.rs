//! Applies key presses, pasted text and focus changes to the chat state.

use ratatui::crossterm::event::{Event, KeyCode, KeyEvent, KeyModifiers};

use super::complete::{CompletionSources, ListFolder};
use super::limits::{RUNNING_COMMANDS_MAX, TYPED_CHARS_MAX};
use super::scroll::Scroll;
use super::state::{Effect, RequestPurpose, State};
use super::transcript::NoteStyle;
use crate::api::Request;
use crate::cli::chat_input::{self, ChatInput};

const CONTROL: KeyModifiers = KeyModifiers::CONTROL;

const HELP: &str = "  Tab         complete, or the next choice
  Up, Down    what you typed before
  Alt-Enter   a new line in the message
  PgUp, PgDn  scroll; Esc goes to the end
  F2          show or hide the members
  F3          the last links and output, for copying
  Ctrl-C      clear the line, stop a command, leave
  /help       the commands
  Your messages: ○ only here, → passed on, ✓ delivered, ✓✓ read";

impl State {
    pub(super) fn handle_input(&mut self, event: Event, list: ListFolder) {
        let is_typed = matches!(event, Event::Key(_) | Event::Paste(_)) && !self.is_prompt_active();
        match event {
            Event::Key(key) => self.handle_key(key, list),
            Event::Paste(text) if self.is_prompt_active() => self.add_to_answer(&text),
            Event::Paste(text) => self.editor.insert(&text),
            Event::FocusGained => self.unfocused = false,
            Event::FocusLost => self.unfocused = true,
            Event::Resize(..) => self.effects.push(Effect::Repaint),
            Event::Mouse(_) => {}
        }
        if is_typed {
            self.report_typing();
        }
    }

    pub(super) fn is_prompt_active(&self) -> bool {
        self.secret_command.is_some() || !self.questions.is_empty()
    }

    fn handle_key(&mut self, key: KeyEvent, list: ListFolder) {
        self.unfocused = false;
        let screenful = usize::from(self.pane.height).saturating_sub(2).max(1);
        match (key.code, key.modifiers) {
            (code, _) if self.copying || code == KeyCode::F(3) => {
                self.copying = !self.copying;
                self.effects.push(Effect::Repaint);
            }
            (KeyCode::Char('z'), CONTROL) => self.effects.push(Effect::Suspend),
            (KeyCode::Char('l'), CONTROL) => self.effects.push(Effect::Repaint),
            (KeyCode::PageUp, _) => self.scroll.up(&self.transcript, self.pane, screenful),
            (KeyCode::PageDown, _) => self.scroll.down(&self.transcript, self.pane, screenful),
            (KeyCode::F(2), _) => self.members_toggled = !self.members_toggled,
            _ if !self.questions.is_empty() => self.on_prompt_key(key),
            (KeyCode::Char('c'), CONTROL) => self.handle_ctrl_c(),
            _ if self.secret_command.is_some() => {}
            (KeyCode::Char('d'), CONTROL) if self.editor.is_empty() => self.effects.push(Effect::Quit),
            (KeyCode::F(1), _) => {
                self.scroll = Scroll::default();
                self.transcript.add_note(NoteStyle::Output, HELP.into());
            }
            (KeyCode::Esc, _) => (self.scroll, self.editor.completion) = (Scroll::default(), None),
            (KeyCode::Tab | KeyCode::BackTab, _) => {
                let known = CompletionSources {
                    people: &self.people,
                    offers: &self.offers,
                    transcript: &self.transcript,
                    list,
                };
                self.editor.complete(&known, key.code == KeyCode::BackTab);
            }
            (KeyCode::Enter, KeyModifiers::NONE) => self.submit_line(),
            (KeyCode::Enter, _) => self.editor.insert("\n"),
            _ => self.editor.handle_key(key),
        }
    }

    /// Handles Ctrl-C: clears the line, or else stops the latest command, or else stops hashing, or else quits.
    fn handle_ctrl_c(&mut self) {
        if !self.editor.is_empty() {
            self.editor.submit_line();
        } else if let Some(number) = self.commands.keys().next_back() {
            self.effects.push(Effect::Stop(*number));
        } else if let Some((request, _)) = self.hashing.pop_last() {
            self.effects.push(Effect::Abort(request));
        } else {
            self.effects.push(Effect::Quit);
        }
    }

    /// Handles a key while a prompt is open. Answers bypass the editor, which would add them to its history.
    fn on_prompt_key(&mut self, key: KeyEvent) {
        let Some(question) = self.questions.front_mut() else { return };
        match (key.code, key.modifiers) {
            (KeyCode::Enter, _) => {
                self.effects.push(Effect::Answer(self.questions.pop_front().map(|question| question.answer)));
            }
            (KeyCode::Esc, _) | (KeyCode::Char('c' | 'd'), CONTROL) => {
                self.questions.pop_front();
                self.effects.push(Effect::Answer(None));
            }
            (KeyCode::Backspace, _) | (KeyCode::Char('h'), CONTROL) => _ = question.answer.pop(),
            (KeyCode::Char('u'), CONTROL) => question.answer.clear(),
            (KeyCode::Char(c), KeyModifiers::NONE | KeyModifiers::SHIFT) => {
                self.add_to_answer(c.encode_utf8(&mut [0; 4]))
            }
            _ => {}
        }
    }

    fn add_to_answer(&mut self, text: &str) {
        if let Some(question) = self.questions.front_mut() {
            let room = TYPED_CHARS_MAX.saturating_sub(question.answer.chars().count());
            question.answer.extend(text.chars().filter(|c| !c.is_control()).take(room));
        }
    }

    fn submit_line(&mut self) {
        let line = self.editor.submit_line();
        (self.scroll, self.transcript.first_unread) = (Scroll::default(), None);
        if line.starts_with('/') {
            self.output.clear();
        }
        match chat_input::parse_input(&line).resolve_for_pool(&self.pool_id) {
            ChatInput::Nothing => {}
            ChatInput::Quit => self.effects.push(Effect::Quit),
            ChatInput::Help(text) => self.on_output(text),
            ChatInput::Yes => match self.wanted.take() {
                Some(request) => self.queue_request(request),
                None => self.on_output(chat_input::NOTHING_TO_CONFIRM.into()),
            },
            ChatInput::Ask(request) => {
                let request = chat_input::defer_download(request, &mut self.wanted);
                self.queue_request(request);
            }
            ChatInput::Command(_) if self.commands.len() >= RUNNING_COMMANDS_MAX => {
                self.warn("too many commands are running. Ctrl-C stops the last");
            }
            ChatInput::Command(line) => {
                let number = self.commands.keys().next_back().map_or(0, |last| last + 1);
                self.commands.insert(number, line.split_whitespace().next().unwrap_or_default().to_owned());
                self.secret_command = crate::cli::slash::drops_keys(&line).then_some(number);
                self.effects.push(Effect::Run(number, line));
            }
        }
    }

    pub(super) fn queue_request(&mut self, request: Request) {
        self.effects.push(Effect::Ask(RequestPurpose::ChatInput, request));
    }
}
