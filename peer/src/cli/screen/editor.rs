//! The line editor, with input history and cycling through Tab completions.

use std::collections::VecDeque;

use ratatui::crossterm::event::{Event, KeyCode, KeyEvent, KeyModifiers};
use ratatui::style::Style;
use ratatui::text::Span;
use tui_input::backend::crossterm::to_input_request;
use tui_input::{Input, InputRequest};
use unicode_width::UnicodeWidthStr;

use super::complete::{self, Candidate, CompletionSources};
use super::limits::{RECALLED_LINES_MAX, TYPED_CHARS_MAX};
use super::rows;

/// The candidates of an active completion, one of which is inserted in the line.
pub(super) struct ActiveCompletion {
    pub choices: Vec<Candidate>,
    pub chosen: usize,
    /// Byte offset at which the completed word starts.
    start: usize,
}

#[derive(Default)]
pub(super) struct Editor {
    input: Input,
    /// Previously entered lines, newest first.
    earlier: VecDeque<String>,
    /// The position in the input history; 0 is the line being typed, which `draft` saves.
    back: usize,
    draft: String,
    pub completion: Option<ActiveCompletion>,
}

impl Editor {
    pub(super) fn is_empty(&self) -> bool {
        self.input.value().is_empty()
    }

    /// Returns whether the line is a message to the pool, not a command.
    pub(super) fn holds_message(&self) -> bool {
        let (before, after) = self.split_at_cursor();
        before.chars().chain(after.chars()).find(|c| !c.is_whitespace()).is_some_and(|first| first != '/')
    }

    pub(super) fn handle_key(&mut self, key: KeyEvent) {
        self.completion = None;
        let request = match (key.code, key.modifiers) {
            (KeyCode::Up, _) => return self.recall_history(self.back + 1),
            (KeyCode::Down, _) => return self.recall_history(self.back.saturating_sub(1)),
            (KeyCode::Char('b') | KeyCode::Left, KeyModifiers::ALT) => Some(InputRequest::GoToPrevWord),
            (KeyCode::Char('f') | KeyCode::Right, KeyModifiers::ALT) => Some(InputRequest::GoToNextWord),
            (KeyCode::Char('d'), KeyModifiers::CONTROL) => Some(InputRequest::DeleteNextChar),
            _ => to_input_request(&Event::Key(key)),
        };
        match request {
            Some(InputRequest::InsertChar(c)) => self.insert(&c.to_string()),
            Some(request) => _ = self.input.handle(request),
            None => {}
        }
    }

    /// Inserts text at the cursor. Line breaks in it do not submit the line.
    pub(super) fn insert(&mut self, text: &str) {
        self.completion = None;
        let room = TYPED_CHARS_MAX.saturating_sub(self.input.value().chars().count());
        let text = text.replace("\r\n", "\n").replace('\r', "\n");
        let text: String = text.chars().filter(|c| !c.is_control() || matches!(c, '\n' | '\t')).take(room).collect();
        self.replace_before_cursor(self.split_at_cursor().0.len(), &text);
    }

    /// Clears the line, adds it to the input history and returns it.
    pub(super) fn submit_line(&mut self) -> String {
        let line = self.input.value_and_reset();
        (self.back, self.completion) = (0, None);
        if !line.trim().is_empty() && self.earlier.front() != Some(&line) {
            self.earlier.push_front(line.clone());
            self.earlier.truncate(RECALLED_LINES_MAX);
        }
        line
    }

    /// Completes the word before the cursor, or cycles to another candidate.
    pub(super) fn complete(&mut self, known: &CompletionSources<'_>, backwards: bool) {
        let completion = match self.completion.take() {
            Some(completion) => {
                let count = completion.choices.len();
                ActiveCompletion {
                    chosen: (completion.chosen + if backwards { count - 1 } else { 1 }) % count,
                    ..completion
                }
            }
            None => {
                let before = self.split_at_cursor().0;
                let (start, choices) = complete::candidates_for_line(before, known);
                // In text that was pasted as keys, dropping the tab would join two numbers.
                let is_text = !before.starts_with('/') && !before[start..].starts_with('@');
                if !backwards && is_text && (choices.is_empty() || before.ends_with('\t')) {
                    return self.insert("\t");
                }
                ActiveCompletion { choices, chosen: 0, start }
            }
        };
        if let Some(choice) = completion.choices.get(completion.chosen) {
            self.replace_before_cursor(completion.start, &choice.text);
        }
        self.completion = Some(completion).filter(|completion| completion.choices.len() > 1);
    }

    /// Returns the input wrapped to `columns`, and the cursor's column and row.
    pub(super) fn wrapped_rows(&self, columns: usize) -> (Vec<String>, (usize, usize)) {
        let before = hard_wrap(self.split_at_cursor().0, columns);
        (hard_wrap(self.input.value(), columns), (before.last().map_or(0, |row| row.width()), before.len() - 1))
    }

    fn recall_history(&mut self, back: usize) {
        if back == self.back || back > self.earlier.len() {
            return;
        }
        if self.back == 0 {
            self.draft = self.input.value().to_owned();
        }
        self.back = back;
        self.input = Input::new(back.checked_sub(1).map_or(&self.draft, |at| &self.earlier[at]).clone());
    }

    /// Splits the line at the cursor.
    fn split_at_cursor(&self) -> (&str, &str) {
        let line = self.input.value();
        line.split_at(line.char_indices().nth(self.input.cursor()).map_or(line.len(), |(at, _)| at))
    }

    /// Replaces the text between byte offset `start` and the cursor.
    fn replace_before_cursor(&mut self, start: usize, text: &str) {
        let (before, after) = self.split_at_cursor();
        let before = format!("{}{text}", &before[..start]);
        let (cursor, line) = (before.chars().count(), before + after);
        self.input = std::mem::take(&mut self.input).with_value(line).with_cursor(cursor);
    }
}

/// Wraps text into at least one row. Breaks inside words, so that text does not jump while typing.
fn hard_wrap(text: &str, columns: usize) -> Vec<String> {
    let mut rows = Vec::new();
    for line in text.split('\n') {
        let (mut row, mut used) = (String::new(), 0);
        for sign in Span::raw(rows::sanitized(line)).styled_graphemes(Style::new()) {
            if used + sign.symbol.width() > columns {
                rows.push(std::mem::take(&mut row));
                used = 0;
            }
            used += sign.symbol.width();
            row.push_str(sign.symbol);
        }
        rows.push(row);
    }
    rows
}
